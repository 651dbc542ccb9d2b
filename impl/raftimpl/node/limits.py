"""Time and size limits of a node."""

from typing import NamedTuple


class Timing(NamedTuple):
    """A node's intervals and timeouts, in seconds.

    Attributes:
        heartbeat_interval: The time between heartbeats. It should be several times shorter than `election_timeout`.
        election_timeout: The minimum election timeout. Each timeout is random, between one and two times this value.
        request_timeout: How long a request may take. The default, as in etcd, is 5 seconds plus two election timeouts.
        work_slice: How long the state machine may work on a long task before it yields to the event loop.
        work_pause: How long the state machine pauses after each `work_slice`. The pause gives other requests time to
            finish, because a request needs several iterations of the event loop.
        batch_interval: The minimum time between two batches of commands that this node proposes. The node does not wait
            if all of its earlier batches have been applied.
    """

    heartbeat_interval: float = 0.1
    election_timeout: float = 1.0
    request_timeout: float = 7.0
    work_slice: float = 0.003
    work_pause: float = 0.0006  # uvloop rounds to milliseconds, and 0.0005 to no pause
    batch_interval: float = 0.005


class Limits(NamedTuple):
    """Size limits for a node's batches, queues and log.

    - `batch_requests`, `batch_bytes`: the maximum size of a batch, which is the group of requests in one log entry.
    - `proposed_batches`: how many batches this node may propose before it must wait for one to be applied.
    - `append_entries`: the maximum number of entries in one AppendEntries message. Up to twice that many entries may be
      in flight to each follower.
    - `waiting_requests`: how many writes may be queued. The same limit applies separately to reads.
    - `waiting_bytes`: the maximum total size of the queued writes.
    - `inputs`: the maximum number of events, such as messages and timeouts, that the node handles as a group. The node
      writes the changes from the whole group to disk with one fsync.
    - `input_bytes`: the maximum total size of queued messages from other servers.
    - `unapplied_rounds`, `unapplied_bytes`: how much committed data may be waiting to be applied, measured in rounds
      and in bytes. A round is a group of entries that were committed together. When either limit is reached, the node
      stops accepting new entries.
    - `snapshot_entries`, `snapshot_bytes`: how much the log may grow before the node takes the next snapshot.
    - `catch_up_entries`, `catch_up_bytes`: how much of the log to keep after taking a snapshot, so that slow followers
      can catch up without a snapshot transfer.
    - `retained_entries`, `retained_bytes`: how far a leader lets its log grow beyond the snapshot limits while a
      connected follower is catching up, for example after the follower has received a snapshot. If the state machine's
      size in bytes exceeds `retained_bytes`, the leader uses that size as the limit instead.
    - `request_ids`: how many recent request ids the cluster remembers. Use the same value on all nodes.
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
