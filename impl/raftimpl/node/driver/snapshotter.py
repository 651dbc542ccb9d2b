"""Snapshots of the state machine and log compaction (section 7), so that neither log nor disk grows with history."""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress

from raftimpl.core.types import Compact, Entry, Log, MalformedInputError, ServerState, Snapshot
from raftimpl.logs import logger
from raftimpl.node.disk_machine import OnDisk
from raftimpl.node.driver.interfaces import Disk
from raftimpl.node.errors import DiskError
from raftimpl.node.limits import Limits
from raftimpl.node.records import decode_envelope
from raftimpl.node.replica import NewMachine, Replica, from_snapshot
from raftimpl.node.storage.snapshots import snapshot_index
from raftimpl.steps import Steps

COPIED_BYTES_PER_ENTRY = 16 << 10
"""A large machine on disk gets fewer snapshots. The log that waits meanwhile takes about 2% of its size in memory."""


class Snapshotter:
    """Saves snapshots in the background, then compacts the log.

    The log is compacted only after `catch_up_entries` more entries: followers that lag less than that need no snapshot.
    A leader waits longer for a follower that is catching up, within `retained_entries` and `retained_bytes`. Otherwise
    a follower that takes long for a snapshot would find the entries after it gone, and need the next one, for ever.
    """

    def __init__(self, disk: Disk, limits: Limits, latest: Snapshot) -> None:
        self._disk = disk
        self._limits = limits
        self._saved_index = latest.last_included_index  # of the latest snapshot on disk, own or received
        self._bytes = 0  # in the log since the last snapshot was started
        self._earlier_bytes = 0  # in the log before that
        self._task: asyncio.Task[bytes] | None = None  # at most one snapshot is being saved, or is `_ready`
        self._task_index = 0  # the last entry in that snapshot
        self._ready: Compact | None = None  # saved, but the log still has its entries
        self._installed = latest  # the log's snapshot as last seen: a change lets the disk remove older files

    def on_applied(self, entry: Entry, replica: Replica) -> None:
        """Start a snapshot if it is time. At other moments, the machine may be in the middle of an entry."""
        self._bytes += len(entry.command or b"")
        is_large = self._bytes >= self._bytes_between_snapshots(replica)
        is_long = replica.applied_index - self._saved_index >= self._entries_between_snapshots(replica)
        if self._task is None and self._ready is None and (is_large or is_long) and replica.may_snapshot:
            self._task_index = replica.applied_index
            self._earlier_bytes = self._bytes
            self._bytes = 0
            self._task = asyncio.create_task(self._disk.save_snapshot(self._task_index, replica.to_snapshot()))

    def _bytes_between_snapshots(self, replica: Replica) -> int:
        # A snapshot copies the whole state. At fixed distances, filling a machine would take quadratic time.
        return max(self._limits.snapshot_bytes, replica.stepped.size // 4)

    def _entries_between_snapshots(self, replica: Replica) -> int:
        size = replica.on_disk.size_on_disk if replica.on_disk else 0
        return max(self._limits.snapshot_entries, size // COPIED_BYTES_PER_ENTRY)

    def on_restored(self, snapshot: Snapshot) -> None:
        self._saved_index = snapshot.last_included_index
        self._bytes = 0
        self._ready = None

    def next_compaction(self, state: ServerState, replica: Replica, is_needed: Callable[[int], bool]) -> Compact | None:
        """Return the input that compacts the log, if it is time. Raises DiskError if the last snapshot failed.

        `is_needed` tells whether a follower still needs the entry at an index.
        """
        if state.log.snapshot != self._installed:
            self._installed = state.log.snapshot
            self._disk.discard_before(self._installed.content)
        if self._task is not None and self._task.done():
            content = self._task.result()
            self._task = None
            if self._task_index >= self._saved_index:  # otherwise, a later snapshot was received meanwhile
                self._saved_index = self._task_index
                self._ready = Compact(self._task_index, content)
        ready = self._ready
        if ready is None:
            return None
        later_entries = replica.applied_index - ready.last_included_index
        if later_entries < self._limits.catch_up_entries and self._bytes < self._limits.catch_up_bytes:
            return None
        if is_needed(ready.last_included_index):
            if self._may_retain(state, replica):
                return None
            logger.warning("the log has reached its limit, so a follower that is far behind needs another snapshot")
        self._ready = None
        return ready

    def _may_retain(self, state: ServerState, replica: Replica) -> bool:
        limits = self._limits
        extra_entries = len(state.log.entries) - self._entries_between_snapshots(replica)
        extra_bytes = self._earlier_bytes + self._bytes - self._bytes_between_snapshots(replica)
        # Up to the size of the state, entries are cheaper to send than another snapshot.
        max_bytes = max(limits.retained_bytes, replica.stepped.size)
        return extra_entries < limits.retained_entries and extra_bytes < max_bytes

    async def finish(self) -> None:
        if self._task is not None:
            await asyncio.gather(self._task, return_exceptions=True)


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
    """Raise DiskError if a machine has more commands than the log, so that it would skip some that it lacks."""
    most = on_disk.index
    for at in range(index + 1, log.last_index + 1):
        with suppress(MalformedInputError):
            most += len(decode_envelope(log.entry_at(at).command or b"").commands)
    if on_disk.thread.applied > most:
        raise DiskError(
            f"the machine has applied {on_disk.thread.applied} commands, but the log has only {most}: its files belong"
            f" to another data directory. Keep them in {on_disk.thread.directory}; delete them, and start again"
        )


def load_in_steps(
    name: bytes, source: Replica | Iterable[bytes], old: Replica, new_machine: NewMachine
) -> Steps[Replica]:
    """Return the replica that replaces an old one. Unless it is loaded already, the thread of the machine loads it."""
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
