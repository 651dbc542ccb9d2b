"""Time and size limits of a node."""

from typing import NamedTuple


class Timing(NamedTuple):
    """A node's intervals and timeouts, in seconds.

    Attributes:
        heartbeat_interval: The time between heartbeats. It should be several times shorter than `election_timeout`.
        election_timeout: The minimum election timeout. Each timeout is random, between one and two times this value.
        request_timeout: How long a request may take. The default, as in etcd, is 5 seconds plus two election timeouts.
        work_slice: How long the state machine may work on a long task before it yields to the event loop.
        work_pause: The pause between work slices. The pause gives other requests time to finish, because a request
            needs several iterations of the event loop.
        batch_interval: How long a new batch collects commands while an earlier batch is still waiting to be applied.
    """

    heartbeat_interval: float = 0.1
    election_timeout: float = 1.0
    request_timeout: float = 7.0
    work_slice: float = 0.003
    work_pause: float = 0.0006  # uvloop rounds to milliseconds, and 0.0005 to no pause
    batch_interval: float = 0.005


class Limits(NamedTuple):
    """Size limits for a node's batches, queues and log.

    - `batch_requests`, `batch_bytes`: the maximum size of a batch, which is the group of requests in one log entry
    - `proposed_batches`: how many of this node's batches may be proposed but not yet applied
    - `append_entries`: the maximum number of entries in one AppendEntries message. Up to twice that many entries may be
      in flight to each follower
    - `waiting_requests`, `waiting_bytes`: the maximum number and total size of pending writes; `waiting_requests` also
      limits pending reads, which are counted separately
    - `inputs`: the maximum number of inputs, such as messages and timeouts, that the node handles before an fsync
    - `input_bytes`: the maximum total size of queued messages from other servers
    - `unapplied_rounds`, `unapplied_bytes`: how far the state machine may fall behind the commit index before the node
      stops accepting new entries. A round is a group of entries that were committed together
    - `snapshot_entries`, `snapshot_bytes`: how much the log grows between snapshots
    - `catch_up_entries`, `catch_up_bytes`: how much of the log to keep after taking a snapshot, so that slow followers
      can catch up without a snapshot transfer
    - `retained_entries`, `retained_bytes`: how much extra log a leader keeps for a connected follower that is still
      catching up, such as a follower that has just received a snapshot. If the state is larger than `retained_bytes`,
      the size of the state is used as the limit instead
    - `request_ids`: how many recent request ids the cluster remembers; use the same value on all nodes
    """

    batch_requests: int = 512
    batch_bytes: int = 1 << 20
    proposed_batches: int = 32
    append_entries: int = 128
    waiting_requests: int = 20_000
    waiting_bytes: int = 128 << 20
    inputs: int = 256
    input_bytes: int = 32 << 20
    unapplied_rounds: int = 20_000
    snapshot_entries: int = 10_000
    snapshot_bytes: int = 64 << 20
    catch_up_entries: int = 1_000
    catch_up_bytes: int = 16 << 20
    retained_entries: int = 200_000
    retained_bytes: int = 256 << 20
    request_ids: int = 100_000
    unapplied_bytes: int = 128 << 20
