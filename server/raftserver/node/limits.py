"""Time and size limits of a node."""

from typing import NamedTuple

from raftimpl import defaults
from raftserver.node.errors import ConfigurationError


class Timing(NamedTuple):
    """A node's intervals and timeouts, in seconds.

    Attributes:
        heartbeat_interval: The time between heartbeats. It should be several times shorter than `election_timeout`.
        election_timeout: The minimum election timeout. Each timeout is random, between one and two times this value.
        request_timeout: How long a request may take. A good value, as in etcd, is 5 seconds plus two election timeouts.
        work_slice: How long the state machine may work before it pauses to let the node serve other requests.
        work_pause: How long the state machine pauses during a long task, so that the node can serve other requests.
        batch_interval: The minimum time between a node's proposals. Commands that arrive in between are batched into
            one log entry. The node skips this wait if all its earlier commands have been applied.
    """

    heartbeat_interval: float = 0.1
    election_timeout: float = defaults.ELECTION_TIMEOUT_S
    request_timeout: float = 7.0
    work_slice: float = 0.003
    work_pause: float = 0.0006  # uvloop rounds to milliseconds, and 0.0005 to no pause
    batch_interval: float = 0.005


class Limits(NamedTuple):
    """Size limits for a node's batches, queues and log.

    Client requests:

    - `batch_requests`, `batch_bytes`: the node batches commands into one log entry until it reaches either limit.
    - `proposed_batches`: how many batches this node may propose before it must wait for one to be applied.
    - `waiting_requests`: how many writes may be queued. The same limit applies separately to reads.
    - `waiting_bytes`: the maximum total size of the queued writes.

    Request ids (use the same values on all nodes):

    - `request_ids`: how many of the latest request ids the cluster remembers at any age, to answer their retries.
    - `extra_request_ids`: how many more ids it may keep, so that each is remembered for five request timeouts, plus any
      `request_key_lifetime`. Beyond that, commands with new ids wait, and the status has a `warning`. Without such a
      lifetime, the default is enough for 60,000 commands per second. Only the ids that are kept take memory.
    - `request_key_lifetime`: for how many seconds after its first attempt a command may be retried with a key of your
      own, such as a UUID. A later retry may be applied again. With the default, None, such keys are refused, and only
      ids from `Node.new_request_id` are accepted.

    Replication:

    - `append_entries`: the maximum number of entries in one AppendEntries message. Up to twice that many entries may be
      in flight to each follower.
    - `inputs`: how many incoming messages and other events the node may handle with a single fsync.
    - `input_bytes`: the maximum total size of queued messages from other servers.
    - `unapplied_commits`, `unapplied_bytes`: how many commits, and how many bytes, may be waiting for the state
      machine. One commit can cover several entries. At either limit, the node stops accepting new entries.

    Log compaction:

    - `snapshot_entries`, `snapshot_bytes`: how much the log may grow before the node takes the next snapshot.
    - `catch_up_entries`, `catch_up_bytes`: how much of the log to keep after taking a snapshot, so that slow followers
      can catch up without a snapshot transfer.
    - `retained_entries`, `retained_bytes`: how much extra log a leader may keep by postponing compaction while a
      connected follower is still catching up.

    For a large state machine, the node takes snapshots less often and retains more bytes than these limits specify.
    """

    batch_requests: int = 512
    batch_bytes: int = 1 << 20
    proposed_batches: int = 32
    append_entries: int = defaults.APPEND_ENTRIES
    waiting_requests: int = 20_000
    waiting_bytes: int = 128 << 20
    inputs: int = 256
    input_bytes: int = 32 << 20
    unapplied_commits: int = 20_000
    snapshot_entries: int = 10_000
    snapshot_bytes: int = 64 << 20
    catch_up_entries: int = 1_000
    catch_up_bytes: int = 16 << 20
    retained_entries: int = 200_000
    retained_bytes: int = 256 << 20
    request_ids: int = 100_000
    unapplied_bytes: int = 128 << 20
    extra_request_ids: int = 2_000_000
    request_key_lifetime: float | None = None


def valid[Numbers: (Timing, Limits)](numbers: Numbers, kind: type[Numbers]) -> Numbers:
    """Validate and return a `Timing` or a `Limits`. Raises ConfigurationError if a node cannot use the values."""
    if not isinstance(numbers, kind):
        raise ConfigurationError(f"invalid {kind.__name__.lower()} {numbers!r}: expected {kind.__name__}(...)")
    for name, number in numbers._asdict().items():
        if name == "request_key_lifetime":
            if not (number is None or (isinstance(number, float | int) and number is not True and number > 0)):
                raise ConfigurationError(f"invalid {name} {number!r}: expected a number of seconds above 0, or None")
        elif not (isinstance(number, float | int if isinstance(numbers, Timing) else int) and number > 0):
            raise ConfigurationError(f"invalid {name} {number!r}: expected a number above 0")
    if isinstance(numbers, Timing) and numbers.election_timeout < 2 * numbers.heartbeat_interval:
        raise ConfigurationError(f"invalid election_timeout {numbers.election_timeout}: expected 2 heartbeats or more")
    if isinstance(numbers, Limits) and numbers.batch_bytes > Limits().batch_bytes:
        raise ConfigurationError(f"invalid batch_bytes {numbers.batch_bytes}: expected at most {Limits().batch_bytes}")
    return numbers
