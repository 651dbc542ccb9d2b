"""Time and size limits of a node."""

from typing import NamedTuple


class Timing(NamedTuple):
    """Times in seconds. Each election timeout is random, between one and two times `election_timeout`.

    `heartbeat_interval` should be several times shorter. `request_timeout` limits how long a client waits; the default
    is etcd's, 5 seconds and two elections. Long work of the state machine runs for `work_slice`, and then leaves
    `work_pause` to all others: a request needs several rounds of the event loop.
    """

    heartbeat_interval: float = 0.1
    election_timeout: float = 1.0
    request_timeout: float = 7.0
    work_slice: float = 0.003
    work_pause: float = 0.0005


class Retention(NamedTuple):
    """The history that automatic compaction keeps: a time or a number of revisions. With neither, it keeps all."""

    seconds: float = 0
    revisions: int = 0


class Limits(NamedTuple):
    """Limits on the queues and batches of a node.

    - `batch_requests`, `batch_bytes`: requests in one log entry
    - `append_entries`: entries in one AppendEntries message
    - `waiting_requests`, `waiting_bytes`: waiting writes; `waiting_requests` also limits the waiting reads, separately
    - `inputs`: inputs to handle before an fsync
    - `input_bytes`: waiting messages of other servers
    - `unapplied_rounds`: rounds whose committed entries wait for the state machine
    - `expired_leases`: leases to end in one heartbeat interval
    - `snapshot_entries`, `snapshot_bytes`: log entries or bytes between snapshots
    - `catch_up_entries`, `catch_up_bytes`: older entries to keep, so that slow followers do not need a whole snapshot
    """

    batch_requests: int = 512
    batch_bytes: int = 1 << 20
    append_entries: int = 32
    waiting_requests: int = 20_000
    waiting_bytes: int = 128 << 20
    inputs: int = 256
    input_bytes: int = 32 << 20
    unapplied_rounds: int = 1_000
    expired_leases: int = 500
    snapshot_entries: int = 10_000
    snapshot_bytes: int = 64 << 20
    catch_up_entries: int = 1_000
    catch_up_bytes: int = 16 << 20
