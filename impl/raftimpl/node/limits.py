"""Time and size limits of a node."""

from typing import NamedTuple


class Timing(NamedTuple):
    """Times in seconds. Each election timeout is random, between one and two times `election_timeout`.

    `heartbeat_interval` should be several times shorter. `request_timeout` limits how long a client waits; the default
    is etcd's, 5 seconds and two elections. Long work of the state machine runs for `work_slice`, and then leaves
    `work_pause` to all others: a request needs several rounds of the event loop. While a batch of commands is not
    applied yet, the next one collects commands for `batch_interval`.
    """

    heartbeat_interval: float = 0.1
    election_timeout: float = 1.0
    request_timeout: float = 7.0
    work_slice: float = 0.003
    work_pause: float = 0.0006  # uvloop rounds to milliseconds, and 0.0005 to no pause
    batch_interval: float = 0.005


class Limits(NamedTuple):
    """Limits on the queues and batches of a node.

    - `batch_requests`, `batch_bytes`: requests in one log entry
    - `proposed_batches`: such entries of this node that are not applied yet
    - `append_entries`: entries in one AppendEntries message; twice as many may be in flight to a follower
    - `waiting_requests`, `waiting_bytes`: waiting writes; `waiting_requests` also limits the waiting reads, separately
    - `inputs`: inputs to handle before an fsync
    - `input_bytes`: waiting messages of other servers
    - `unapplied_rounds`, `unapplied_bytes`: how far the state machine may fall behind the committed entries before
      the node accepts no new ones. A round contains the entries that were committed together
    - `snapshot_entries`, `snapshot_bytes`: log entries or bytes between snapshots
    - `catch_up_entries`, `catch_up_bytes`: older entries to keep, so that slow followers do not need a whole snapshot
    - `retained_entries`, `retained_bytes`: by how much a leader's log may exceed its usual size while a connected
      follower still needs the entries, as after a snapshot. The limit in bytes is at least the size of the state
    - `request_ids`: how many of the latest request ids the cluster remembers; give all nodes the same number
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
