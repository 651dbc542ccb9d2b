"""Snapshots of the state machine and log compaction (section 7), so that neither log nor disk grows with history.

A leader that finds its snapshot file damaged takes a new snapshot at once, with one exception. After a power failure,
or without the file `committed`, a disk machine can be ahead of the known commit index, and then takes no snapshot until
the next commit. If that commit needs a follower that is waiting for the snapshot, writes stop until another server
returns. The node does not infer a commit from the machine's files, because wrong files would then endanger the log.
"""

import asyncio
import math
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, suppress

from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import Compact, Entry, Log, MalformedInputError, ServerState, Snapshot
from raftserver.common.json_logging import logger
from raftserver.common.time_slicing import Steps
from raftserver.node.disk_machine import OnDisk
from raftserver.node.driver.interfaces import Disk
from raftserver.node.errors import DiskError, StateMachineError
from raftserver.node.limits import Limits, Timing
from raftserver.node.records import decode_envelope
from raftserver.node.replica import NewMachine, Replica, from_snapshot
from raftserver.node.storage.snapshots import snapshot_index

COPIED_BYTES_PER_ENTRY = 16 << 10
"""A state machine on disk waits for its next snapshot until the log has one new entry per this many bytes of its state.

So a large one is copied less often, and the log that accumulates meanwhile takes about 2% of its size in memory.
"""

OVERDUE_USAGE = 2
"""The log size at startup, as a multiple of the usual size, from which the log is compacted right after a snapshot."""

FULL_USAGE = 8
"""The log size at startup, as a multiple of the usual size, from which new entries wait for a compaction. Such a log
shows that the server restarts before it can finish a snapshot."""

MAX_RETRY_ELECTION_TIMEOUTS = 32
"""The longest wait after a failed snapshot. The wait begins at one election timeout, and doubles with each failure."""


class Snapshotter:
    """Saves snapshots in the background, then compacts the log.

    The log is compacted only after `catch_up_entries` more entries: followers that lag less than that need no snapshot.
    A leader waits longer for a follower that is catching up, within `retained_entries` and `retained_bytes`. Otherwise,
    a follower that is slow to install a snapshot would find the subsequent entries already compacted, and would need
    one snapshot after another.

    If snapshots are too slow, or restarts keep interrupting them, the log becomes full: see `is_log_full`.

    While `is_state_in_doubt`, the log is retained too. Such a state then does not replace the history from which
    this server can be rebuilt, and from which another server can compute a deciding checksum.

    Unless the rules compact their logs (`compacts`), no snapshot is taken, and the log grows without limit.
    """

    def __init__(self, disk: Disk, timing: Timing, limits: Limits, replica: Replica, compacts: bool) -> None:
        self._compacts = compacts
        log = disk.durable.log
        applied = log.up_to(replica.applied_index).entries
        self._now = asyncio.get_running_loop().time
        self._disk = disk
        self._timing = timing
        self._limits = limits
        self._saved_index = log.snapshot.last_included_index  # of the latest snapshot on disk, own or received
        self._bytes = sum(len(entry.command or b"") for entry in applied)  # since the last snapshot was started
        self._earlier_bytes = 0  # in the log before that
        self._task: asyncio.Task[bytes] | None = None  # at most one snapshot is being saved, or is `_ready`
        self._task_index = 0  # the last entry in that snapshot
        self._ready: Compact | None = None  # saved, but the log still has its entries
        self._installed = log.snapshot  # the log's snapshot as last seen: a change lets the disk remove older files
        self._is_damaged = False  # whether the file of the `_installed` snapshot is unreadable
        self._is_stopping = False
        self.is_state_in_doubt = False
        self._retry_at = -math.inf
        self._retry_timeouts = 1
        # A start discards snapshots that the log does not use yet, so short runs might never compact it.
        usage = self._log_usage(replica, limits.catch_up_entries, limits.catch_up_bytes)
        self._usage_at_start = 0.0 if disk.divergence or disk.disputes else usage  # 0 again after a compaction
        self.error = ""
        """The error message of the last snapshot, or an empty string if that snapshot succeeded."""

    @property
    def _is_overdue(self) -> bool:
        return self._usage_at_start >= OVERDUE_USAGE

    def is_log_full(self, replica: Replica) -> bool:
        """Return whether new entries must wait for a compaction.

        That is the case if the log was far too long at the start, or has twice the size that a leader retains.
        """
        if not self._compacts:
            return False
        if replica.on_disk and replica.on_disk.is_ahead:  # it needs further commits before it can take a snapshot
            return False
        return self._usage_at_start >= FULL_USAGE or self._retained_usage(replica) >= 2

    def on_applied(self, entry: Entry, replica: Replica) -> None:
        self._bytes += len(entry.command or b"")
        self.start_if_due(replica)

    def on_damaged(self, name: bytes) -> None:
        """Replace an unreadable snapshot as soon as possible, because a follower is waiting for it."""
        self._is_damaged |= name == self._installed.content

    def on_restored(self, snapshot: Snapshot) -> None:
        self._saved_index = snapshot.last_included_index
        self._bytes = 0
        self._earlier_bytes = 0
        self._ready = None

    def start_if_due(self, replica: Replica) -> None:
        """Start a snapshot if it is time. The machine must not be in the middle of an entry."""
        if self._task or self._ready or not (self._compacts and self._is_due(replica)):
            return
        if self._is_stopping or self._now() < self._retry_at or not replica.may_snapshot:
            return
        self._task_index = replica.applied_index
        self._earlier_bytes = self._bytes
        self._bytes = 0
        try:
            pieces = self._until_stopped(replica.to_snapshot())
        except StateMachineError as error:
            self._on_failure(error, replica)
        else:
            self._task = asyncio.create_task(self._disk.save_snapshot(self._task_index, pieces))

    def _is_due(self, replica: Replica) -> bool:
        is_large = self._bytes >= self._bytes_between_snapshots(replica)
        is_long = replica.applied_index - self._saved_index >= self._entries_between_snapshots(replica)
        keeps_log = self.is_state_in_doubt and self._retained_usage(replica) < 1
        return ((is_large or is_long) and not keeps_log) or self._is_damaged or self._is_overdue

    def _until_stopped(self, pieces: Generator[bytes]) -> Iterator[bytes]:
        with closing(pieces):
            for piece in pieces:
                if self._is_stopping:  # the next start would delete the snapshot anyway
                    raise StateMachineError("the node has stopped")
                yield piece

    def _on_failure(self, error: StateMachineError, replica: Replica) -> None:
        """Schedule a retry of a failed snapshot, with backoff. Raise the error instead if the log is full."""
        self._bytes += self._earlier_bytes
        self._earlier_bytes = 0
        self._usage_at_start = 0.0
        self.error = str(error)
        if self.is_log_full(replica):
            raise error
        wait_s = self._retry_timeouts * self._timing.election_timeout
        logger.warning("failed to take a snapshot", error=str(error), retry_in_s=wait_s)
        self._retry_at = self._now() + wait_s
        self._retry_timeouts = min(2 * self._retry_timeouts, MAX_RETRY_ELECTION_TIMEOUTS)

    def next_compaction(self, state: ServerState, replica: Replica, is_needed: Callable[[int], bool]) -> Compact | None:
        """Return the input that compacts the log, if it is time. Raises DiskError and StateMachineError.

        `is_needed` tells whether a follower still needs the entry at an index.
        """
        if state.log.snapshot != self._installed:
            self._installed = state.log.snapshot
            self._disk.discard_before(self._installed.content)
        if self._task is not None and self._task.done():
            self._on_finished(self._task, replica)
        ready = self._ready
        if ready is None:
            return None
        if self._retained_usage(replica) >= 1:
            if is_needed(ready.last_included_index):
                logger.warning("the log has reached its limit, so a follower that is far behind needs another snapshot")
        elif not (self._is_damaged or self._is_overdue):
            later_entries = replica.applied_index - ready.last_included_index
            is_recent = later_entries < self._limits.catch_up_entries and self._bytes < self._limits.catch_up_bytes
            if is_recent or self.is_state_in_doubt or is_needed(ready.last_included_index):
                return None
        self._ready = None
        self._earlier_bytes = 0
        self._is_damaged = False
        self._usage_at_start = 0.0
        return ready

    def _on_finished(self, task: asyncio.Task[bytes], replica: Replica) -> None:
        self._task = None
        try:
            content = task.result()
        except StateMachineError as error:
            self._on_failure(error, replica)
            return
        self.error = ""
        self._retry_timeouts = 1
        if self._task_index >= self._saved_index:  # otherwise, a later snapshot was received meanwhile
            self._saved_index = self._task_index
            self._ready = Compact(self._task_index, content)

    def _bytes_between_snapshots(self, replica: Replica) -> int:
        # A snapshot copies the whole state. At fixed distances, filling a machine would take quadratic time.
        return max(self._limits.snapshot_bytes, replica.stepped.size // 4)

    def _entries_between_snapshots(self, replica: Replica) -> int:
        size = (replica.on_disk.size_on_disk or self._disk.snapshot_bytes) if replica.on_disk else 0
        return max(self._limits.snapshot_entries, size // COPIED_BYTES_PER_ENTRY)

    def _retained_usage(self, replica: Replica) -> float:
        # Up to the size of the state, entries are cheaper to send than another snapshot.
        retained_bytes = max(self._limits.retained_bytes, replica.stepped.size)
        return self._log_usage(replica, self._limits.retained_entries, retained_bytes)

    def _log_usage(self, replica: Replica, extra_entries: int, extra_bytes: int) -> float:
        """Return the size of the applied log, as a fraction of the distance between snapshots plus an allowance."""
        entries = replica.applied_index - self._installed.last_included_index
        return max(
            entries / (self._entries_between_snapshots(replica) + extra_entries),
            (self._earlier_bytes + self._bytes) / (self._bytes_between_snapshots(replica) + extra_bytes),
        )

    def stop(self) -> None:
        """Abandon a running snapshot at its next piece. Closing the disk waits for that."""
        self._is_stopping = True
        if self._task is not None:
            self._task.cancel()  # for a task that has failed already, this also silences asyncio's warning


def state_from_disk(raft: Raft, server: int, disk: Disk) -> ServerState:
    """Return the state of a server that starts, with the commit index that it has recorded.

    Raft may forget the commit index, but clients would then see old data until there is a leader.
    """
    started = raft.start(server, disk.durable)
    return replace(started, commit_index=max(started.commit_index, disk.commit_index or 0))


def replica_from_disk(disk: Disk, index: int, new_machine: NewMachine) -> Replica:
    """Return the replica of the snapshot on disk, with the entries up to `index` applied.

    Raises DiskError and StateMachineError.
    """
    log = disk.durable.log
    name = log.snapshot.content
    try:
        replica = load_replica(name, disk.read_snapshot(name), new_machine) if name else Replica(new_machine)
    except MalformedInputError as error:
        raise DiskError(f"this version cannot read the snapshot at the beginning of the log: {error}") from error
    for at in range(log.first_index, index + 1):
        entry = log.entry_at(at)
        replica.apply(at, entry.command, is_awaited=False, configuration=entry.configuration)
    if replica.on_disk and replica.on_disk.is_ahead:
        require_own_files(replica.on_disk, log, index)
    return replica


def require_own_files(on_disk: OnDisk, log: Log, index: int) -> None:
    """Raise DiskError if a disk machine is ahead of the log, because it would skip commands that it never applied."""
    most = on_disk.index
    for at in range(index + 1, log.last_index + 1):
        with suppress(MalformedInputError):
            most += len(decode_envelope(log.entry_at(at).command or b"").commands)
    if on_disk.thread.applied > most:
        raise DiskError(
            f"the machine has applied {on_disk.thread.applied} commands, but the log has only {most}: its files belong"
            f" to another data directory. Delete them, and restart with its files in {on_disk.thread.directory}"
        )


def load_in_steps(
    name: bytes, source: Replica | Iterable[bytes], old: Replica, new_machine: NewMachine
) -> Steps[Replica]:
    """Return the replacement for a replica, loading it in the state machine's thread unless it is already loaded."""
    if isinstance(source, Replica):
        return source
    if old.on_disk is None:
        return load_replica(name, source, new_machine)
    yield old.on_disk.thread.streamed
    return (yield from old.on_disk.thread.in_steps(load_replica, name, source, new_machine))


def load_replica(name: bytes, chunks: Iterable[bytes], new_machine: NewMachine) -> Replica:
    """Return the replica of a snapshot.

    Raises MalformedInputError if it is invalid, or if its index is not the one in the name.
    """
    replica = from_snapshot(chunks, new_machine)
    if replica.applied_index != snapshot_index(name):
        raise MalformedInputError(f"invalid snapshot {name.decode()}: its last entry is {replica.applied_index}")
    for origin, (incarnation, sequence) in replica.sessions.items():
        if not (0 <= origin < 2**63 and 0 <= incarnation < 2**63 and 0 <= sequence < 2**63):
            raise MalformedInputError(f"invalid batch number {incarnation}/{sequence} of server {origin}")
    return replica
