"""The data directory of a server.

    lock           locked by the process that uses the directory
    identity       the cluster and server to which the directory belongs
    epochs         how many times the directory was opened, and its latest incarnation ids
    peers          the latest incarnation ids of the other servers
    wal/           the write-ahead log, in segments
    synced         the position up to which the log is durable
    committed      the index up to which the log is known to be committed
    snapshots/     snapshots of the state machine
    machine/       the files of a state machine on disk
    salvaged       only in a copy of a damaged directory, until it has begun a new cluster
    unfinished     only while a restore or a salvage creates the directory
    forcing        only while `force_new_cluster` changes the directory
    diverged       only while a majority has outvoted the replica
    disputed       only while the replica differs from another one, and no majority has decided
    copied         only while the replica is an unconfirmed copy of a peer's
    removed        only after the server has learned of its removal, until it begins a new cluster

`identity` is written last; a directory without it was never fully created.

Incarnation ids detect a server that has lost data. A new data directory, or an old copy, lacks votes and entries that
other servers rely on, so using it could lose acknowledged writes. To prevent this, a random *incarnation id* is added
each time the directory is opened. The other servers remember the latest incarnation id, and refuse a server that
connects without it.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from concurrent.futures import Executor, Future
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any, TypeVar

from msgspec.structs import replace

from raftimpl.core.types import InvariantViolationError, MalformedInputError, Persist, Value
from raftserver.common.json_logging import logger
from raftserver.node.errors import DamageError, DiskError, RemovedError, StateMachineError
from raftserver.node.records import Member, ReplicaDispute, ReplicaDivergence
from raftserver.node.storage import wal
from raftserver.node.storage.commit_file import CommitFile, encode_index
from raftserver.node.storage.files import (
    FREED_BYTES,
    SYSTEM_CALLS,
    TEMPORARY_SUFFIX,
    File,
    Files,
    SystemCalls,
    WaitingFiles,
    is_missing,
)
from raftserver.node.storage.snapshots import MAX_SNAPSHOT_BYTES, Snapshots, snapshot_index

T = TypeVar("T")

LOCK = "lock"
IDENTITY = "identity"
INCARNATIONS = "epochs"
PEERS = "peers"
WAL = "wal"
SYNCED = "synced"
COMMITTED = "committed"
SNAPSHOTS = "snapshots"
MACHINE = "machine"
SALVAGED = "salvaged"
UNFINISHED = "unfinished"
FORCING = "forcing"
DIVERGED = "diverged"
DISPUTED = "disputed"
COPIED = "copied"
REMOVED = "removed"
MARKERS = (SALVAGED, UNFINISHED, FORCING, DIVERGED, DISPUTED, COPIED, REMOVED)
NAMES = (LOCK, IDENTITY, INCARNATIONS, PEERS, WAL, SYNCED, COMMITTED, SNAPSHOTS, MACHINE, *MARKERS)

LOST_AND_FOUND = "lost+found"
"""A directory that is ignored inside a data directory, because the root of a new file system contains it."""

# The last index and term in the snapshot with which a restored cluster begins.
RESTORED_INDEX = 1
RESTORED_TERM = 1

MAX_INCARNATIONS = 4_096
"""How many incarnation ids a directory keeps. A peer that misses more restarts than this refuses the server."""


class Members(
    Value, frozen=True, forbid_unknown_fields=False, rename={"servers": "members", "initial_size": "founders"}
):
    """The members of a cluster when this server's data directory was created, and this server's number.

    The cluster began with servers 0 to `initial_size` - 1. `generation` counts the uses of `force_new_cluster`. Each
    use removes all other members, even members that the surviving server has never heard of.

    `cluster_id` is derived from the options, so another cluster may have the same value. `unique_id` is random and is
    stored in the log. It is stored here only on a server that joined, which needs the id before it receives the log.

    In this class and the following ones, `rename` keeps the names that earlier versions expect on the wire and on disk.
    """

    cluster_id: int
    number: int
    initial_size: int
    servers: tuple[Member, ...]
    generation: int = 0
    unique_id: int | None = None

    @property
    def me(self) -> Member:
        return next(server for server in self.servers if server.number == self.number)

    def with_me(self, me: Member) -> "Members":
        return replace(self, servers=tuple(me if server.number == self.number else server for server in self.servers))

    @property
    def identity(self) -> wal.Identity:
        return wal.Identity(self.cluster_id, self.me.id)


class Owner(Value, frozen=True, omit_defaults=True, rename={"initial_size": "founders"}):
    """The content of the file `identity`: the format version, the ids in hexadecimal, and the rest of `Members`.

    The members are optional, so that a file in another format is reported as such and not as damaged.
    """

    format: int
    cluster: str
    member: str
    initial_size: int = 0
    members: tuple[Member, ...] = ()
    generation: int = 0
    unique_id: int | None = None

    def __post_init__(self) -> None:
        for digits in (self.cluster, self.member):
            int(digits, 16)  # msgspec turns the ValueError into an error of the file


class Incarnations(Value, frozen=True, rename={"is_published": "is_shown", "incarnation_ids": "marks"}):
    """The file `epochs`: how often the directory was opened, and its latest incarnation ids, oldest first.

    `records` is the number of log records at the last opening: later, there can only be more. An incarnation id that no
    other server has seen is not kept, because a server that fails to start may be restarted very often.
    """

    count: int = 0
    records: int = 0
    is_published: bool = False
    incarnation_ids: tuple[int, ...] = ()

    def opened_again(self, records: int, incarnation_id: int) -> "Incarnations":
        """Return the incarnation ids after another opening, with this number of log records."""
        kept = self.incarnation_ids if self.is_published else self.incarnation_ids[:-1]
        return Incarnations(self.count + 1, records, False, (*kept, incarnation_id)[-MAX_INCARNATIONS:])


class DataDir:
    """A `Disk` (see `raftserver.node.driver.interfaces`) in a data directory. All methods but `append` may take long.

    Log syncs, local snapshots and received snapshots use separate threads, so that they do not block each other. After
    any error, all further calls raise DiskError. The server must then stop, but may be restarted.
    """

    def __init__(self, files: Files, path: Path, lock: File, identity: wal.Identity) -> None:
        """Open an existing, locked directory. All files are read and checked before anything is repaired."""
        self.path = path
        self._files = WaitingFiles(files.system)  # a running server waits for a free descriptor; a start fails at once
        self._lock = lock
        check_owner(files, path / IDENTITY, identity)
        names = files.names(path)
        self.is_salvaged = SALVAGED in names
        self.is_copy = COPIED in names
        self.disputes = read_disputes(files, path / DISPUTED) if DISPUTED in names else ()
        self.divergence = files.read_json(path / DIVERGED, ReplicaDivergence) if DIVERGED in names else None
        self.forced_from = files.read_json(path / FORCING, int) if FORCING in names else None
        """The cluster generation before an unfinished `force_new_cluster`, or None if none is unfinished."""
        incarnations = files.read_json(path / INCARNATIONS, Incarnations)
        self._peer_incarnation_ids = files.read_json(path / PEERS, dict[int, int])
        self._log = wal.WriteAheadLog(files, path / WAL, path / SYNCED, identity)
        self._snapshots = Snapshots(self._files, path / SNAPSHOTS)
        if self._log.records < incarnations.records:
            raise DamageError(
                f"{path / WAL} ends with record {self._log.records}, but had {incarnations.records} when the"
                " directory was last opened: it is an old copy",
                wal.LOST_STATE_ADVICE,
            )
        self._incarnations = incarnations.opened_again(self._log.records, files.system.random.getrandbits(63))
        self.incarnation = self._incarnations.count
        self._incarnations_lock = files.system.new_lock()  # several threads of `_storing` change both files of ids
        self.durable = self._log.recovered.durable
        self._committed = CommitFile(files, path / COMMITTED, self.durable.log.last_index)
        self.commit_index = self._committed.recovered
        self._commit_sync: Future[None] | None = None  # at most one at a time, so a slow disk gets no backlog
        snapshot = self.durable.log.snapshot
        self.snapshot_bytes = self._snapshots.verify(snapshot.content) if snapshot.last_included_index else 0
        with ExitStack() as unless_opened:
            unless_opened.callback(self._log.close)
            unless_opened.callback(self._committed.close)
            # One thread, so that the log's writes and removals stay in order.
            self._syncing = unless_opened.enter_context(files.system.threads(1, "sync"))
            self._storing = unless_opened.enter_context(files.system.threads(4, "snapshots"))
            self._receiving = unless_opened.enter_context(files.system.threads(1, "receive"))
            self.repaired = self._log.repair()
            """A description of the truncated part of the log; "" if nothing was truncated."""
            self._snapshots.keep_only(snapshot.content)
            self._log.discard()
            files.remove_temporary(path)
            # Before any use: batch numbers and read ids must never repeat.
            files.replace_json(path / INCARNATIONS, self._incarnations)
            self._committed.open()
            unless_opened.pop_all()
        self._failure: BaseException | None = None  # final: after a failed fsync, a later success proves nothing

    @classmethod
    def create_or_open(cls, path: Path, members: Members, system: SystemCalls = SYSTEM_CALLS) -> "DataDir":
        """Open a server's data directory, or create it. A new directory records the `members`.

        Raises DiskError if the directory is in use, belongs to another server, or has lost fsynced data, and for any
        error of the operating system.
        """
        files = Files(system)
        path = path.absolute()
        lock = acquire_lock(files, path)
        try:
            if UNFINISHED in files.names(path):
                raise DiskError(f"the restore or salvage that creates {path} was interrupted: run it again")
            if IDENTITY not in files.names(path):
                require_no_data(files, path)
                create_directory(files, path, members)
            return cls(files, path, lock, members.identity)
        except BaseException as error:
            lock.close()
            if isinstance(error, DiskError) and is_missing(error):
                raise DamageError(
                    f"{error}: restore it from an up-to-date copy; do not start the server without it"
                ) from error.__cause__
            raise

    async def publish_incarnation_ids(self) -> tuple[int, ...]:
        """Return this directory's incarnation ids, oldest first, for sending to other servers. Raises DiskError.

        The latest incarnation id is made durable first, because other servers may remember it.
        """
        if not self._incarnations.is_published:
            await self._run(self._storing, self._persist_incarnation_id)
        return self._incarnations.incarnation_ids

    def _persist_incarnation_id(self) -> None:
        with self._incarnations_lock:
            if not self._incarnations.is_published:
                published = replace(self._incarnations, is_published=True)
                self._files.replace_json(self.path / INCARNATIONS, published)
                self._incarnations = published

    @property
    def seen_peers(self) -> frozenset[int]:
        """The numbers of the servers that have ever connected to this one."""
        return frozenset(self._peer_incarnation_ids)

    def incarnation_id_of(self, server: int) -> int | None:
        """Return the latest incarnation id that another server has shown; None if it has never connected."""
        return self._peer_incarnation_ids.get(server)

    async def accept_peer(self, server: int, incarnation_ids: Sequence[int]) -> bool:
        """Return whether a peer's `incarnation_ids` include the one last seen from it. If so, remember its latest.

        Raises DiskError.
        """
        return await self._run(self._storing, self._accept_peer, server, incarnation_ids)

    def _accept_peer(self, server: int, incarnation_ids: Sequence[int]) -> bool:
        with self._incarnations_lock:
            remembered = self._peer_incarnation_ids.get(server)
            if remembered is not None and remembered not in incarnation_ids:
                return False
            if incarnation_ids[-1] != remembered:
                self._peer_incarnation_ids[server] = incarnation_ids[-1]
                self._files.replace_json(self.path / PEERS, self._peer_incarnation_ids)
            return True

    @property
    def records(self) -> int:
        return self._log.records

    def append(self, write: Persist) -> int:
        self._require_usable()
        if write.snapshot is not None and write.snapshot.content not in self._snapshots.names:
            raise InvariantViolationError(
                f"snapshot {write.snapshot.content!r} is not on disk, so the log cannot begin with it"
            )
        return self._log.append(write)

    async def sync(self) -> None:
        self._require_usable()
        if self._log.has_obsolete_segment:  # the rest of `discard_before`
            self._syncing.submit(self._run_guarded, self._log.discard, FREED_BYTES)
        await self._run(self._syncing, self._log.write, self._log.take_batch())

    def record_commit(self, index: int) -> None:
        self._run_guarded(self._committed.write, index)

    def sync_commit(self) -> None:
        self._require_usable()  # an idle server must also notice that work in the background has failed
        if self._committed.is_dirty and (self._commit_sync is None or self._commit_sync.done()):
            self._commit_sync = self._storing.submit(self._run_guarded, self._committed.sync)

    async def sync_commit_now(self) -> None:
        await self._run(self._syncing, self._committed.sync)

    def record_divergence(self, divergence: ReplicaDivergence | None) -> None:
        self.divergence = divergence
        self._syncing.submit(self._run_guarded, self._set_marker, DIVERGED, divergence)

    def record_disputes(self, disputes: tuple[ReplicaDispute, ...]) -> None:
        if disputes != self.disputes:
            self.disputes = disputes
            self._syncing.submit(self._run_guarded, self._set_marker, DISPUTED, disputes or None)

    def record_copy(self, is_copy: bool) -> None:
        if is_copy != self.is_copy:
            self.is_copy = is_copy
            self._syncing.submit(self._run_guarded, self._set_marker, COPIED, is_copy or None)

    def record_removal(self) -> None:
        # Not guarded: this file is worth writing even if the log has failed.
        self._syncing.submit(self._mark_removed)

    def _mark_removed(self) -> None:
        try:
            self._files.create(self.path / REMOVED).close()  # an empty file fits on a full disk
            self._files.sync_directory(self.path)
        except DiskError as error:
            logger.error("this server could not record its removal, and must not be started again", error=str(error))

    def _set_marker(self, name: str, content: object | None) -> None:
        """Durably write one of the MARKERS, or remove it if `content` is None."""
        if content is not None:
            self._files.replace_json(self.path / name, content)
        elif self._files.remove_if_present(self.path / name):
            self._files.sync_directory(self.path)

    def begin_force(self, generation: int) -> None:
        """Record that `force_new_cluster` begins, so that a later start notices if it was interrupted."""
        if self.forced_from is None:
            self._set_marker(FORCING, generation)
            self.forced_from = generation

    def begin_generation(self, members: Members) -> None:
        """Record the next generation of this server, and forget its peers, whose numbers may be used again."""
        write_identity(self._files, self.path, members)
        self._peer_incarnation_ids.clear()
        self._files.replace_json(self.path / PEERS, self._peer_incarnation_ids)

    def end_force(self) -> None:
        """Allow ordinary starts again. The new cluster must be durable, unless the attempt has changed nothing."""
        self._set_marker(SALVAGED, None)
        self._set_marker(REMOVED, None)
        self._set_marker(FORCING, None)

    async def record_members(self, members: Members) -> None:
        """Record new addresses in the identity. Raises DiskError."""
        await self._run(self._storing, write_identity, self._files, self.path, members)

    async def save_snapshot(self, index: int, chunks: Iterator[bytes]) -> bytes:
        return await self._run(self._storing, self._snapshots.save, index, chunks)

    async def receive_snapshot(
        self, name: bytes, chunks: AsyncIterator[bytes], load: Callable[[Iterable[bytes]], T]
    ) -> T:
        """Store a snapshot from another server durably; return the result of `load`.

        `load` gets the bytes in another thread, before the snapshot is renamed to its final name. A snapshot with this
        name may already exist.

        Raises DiskError. Raises MalformedInputError, with nothing stored, for an invalid name, a wrong checksum, more
        than MAX_SNAPSHOT_BYTES, or if `load` raises it.
        """
        snapshot_index(name)  # raises for an invalid name
        writer = self._snapshots.new_writer()
        try:
            async for chunk in chunks:
                if writer.size + len(chunk) > MAX_SNAPSHOT_BYTES:
                    raise MalformedInputError(f"the snapshot is larger than {MAX_SNAPSHOT_BYTES} bytes")
                await self._run(self._receiving, writer.write, chunk)
            return await self._run(self._receiving, writer.load_and_finish, name, load)
        except BaseException:
            if not isinstance(self._failure, ClosedError):  # also after an error, because a full disk needs the space
                self._receiving.submit(writer.discard)
            raise

    def read_snapshot(self, name: bytes) -> Iterator[bytes]:
        return self._snapshots.read(name)

    def open_snapshot(self, name: bytes) -> Iterator[bytes]:
        return self._snapshots.open(name)

    def machine_directory(self) -> Path:
        """Return the directory for a state machine on disk; create it if it is missing. Raises DiskError."""
        self._files.make_directory(self.path / MACHINE)
        return self.path / MACHINE

    def discard_before(self, snapshot: bytes) -> None:
        self._require_usable()
        if self._log.hard.snapshot.content != snapshot:
            raise DiskError(f"{self.path}: snapshot {snapshot!r} is not part of the durable state")
        self._syncing.submit(self._run_guarded, self._log.discard, FREED_BYTES)
        self._storing.submit(self._run_guarded, self._snapshots.remove_before, snapshot)

    def stop_waiting(self) -> None:
        self._files.stop_waiting()

    def close(self) -> None:
        """Finish the running work, then close and unlock the directory. Records that were not synced are lost."""
        if not isinstance(self._failure, ClosedError):
            self._failure = ClosedError(f"{self.path} was closed")
            self.stop_waiting()
            self._syncing.shutdown()
            self._storing.shutdown()
            self._receiving.shutdown()
            with suppress(DiskError):  # the next start would only know an earlier commit index
                self._committed.sync()
            with self._lock, closing(self._committed), closing(self._log):  # an error must not leave others open
                self._snapshots.close()

    def _require_usable(self) -> None:
        if self._failure is not None:
            raise DiskError(f"{self.path} is unusable since an earlier error: {self._failure}") from self._failure

    def _run_guarded(self, work: Callable[..., T], *arguments: object) -> T:
        """Run a disk operation in this thread, and record its failure. Refuse to run it after an earlier failure."""
        if not isinstance(self._failure, ClosedError):
            self._require_usable()
        try:
            return work(*arguments)
        except (MalformedInputError, StateMachineError):  # the disk is not at fault
            raise
        except BaseException as error:
            self._failure = self._failure or error
            raise

    async def _run(self, thread: Executor, work: Callable[..., T], *arguments: object) -> T:
        """Run a disk operation in another thread, and wait for it. It continues even if the wait is cancelled."""
        self._require_usable()
        return await asyncio.shield(asyncio.wrap_future(thread.submit(self._run_guarded, work, *arguments)))


class ClosedError(DiskError):
    """The directory was closed."""


def acquire_lock(files: Files, path: Path) -> File:
    """Lock a data directory, or a new one; return the lock file, which contains the process id.

    Raises DiskError if another process has locked the directory, or if it is not a data directory.
    """
    files.make_directory(path)
    names = files.names(path)
    others = [name for name in names if name.removesuffix(TEMPORARY_SUFFIX) not in (*NAMES, LOST_AND_FOUND)]
    if IDENTITY not in names and others:
        raise DiskError(
            f"{path} is not a data directory, because it contains {others[0]!r}: expected an empty or a new directory"
        )
    lock = files.open(path / LOCK, os.O_RDWR | os.O_CREAT)
    try:
        take_lock(lock)
        lock.truncate(0)
        lock.write(b"%d\n" % files.system.process_id(), 0)
    except BaseException:
        lock.close()
        raise
    return lock


def take_lock(lock: File) -> None:
    """Lock the file `lock` of a data directory. Raises DiskError if the directory is in use."""
    if not lock.lock():
        pid = next(lock.chunks(), b"").strip().decode("ascii", "replace")
        holder = f"process {pid}" if pid.isdecimal() else "another process"
        raise DiskError(
            f"{lock.path.parent} is in use by {holder}: stop that server first, or use another data directory"
        )


def require_no_data(files: Files, path: Path) -> None:
    """Prepare a directory without identity for its first data. Raises DiskError if it contains data."""
    files.make_directory(path / WAL)
    files.make_directory(path / SNAPSHOTS)
    segments = files.names(path / WAL)
    first = "0001.wal"
    has_machine = MACHINE in files.names(path) and files.names(path / MACHINE)
    has_data = (
        has_machine or files.names(path / SNAPSHOTS) or not {first, first + TEMPORARY_SUFFIX}.issuperset(segments)
    )
    if not has_data and first in segments:  # it may contain only its header
        data = memoryview(files.read(path / WAL / first))
        header = wal.record_at(data, 0, 0)
        has_data = bool(header.fault) or header.end < len(data)
    if has_data:
        raise DamageError(
            f"{path / IDENTITY} is missing, but the directory contains data: restore the file; do not start the server"
            " without it",
            "If a salvage or a restore was interrupted, remove the directory and run it again",
        )
    files.sync_parents(path)


def create_directory(files: Files, path: Path, members: Members, hard: wal.WalHardState = wal.EMPTY_STATE) -> None:
    """Create the files of a data directory, the identity last. `hard` is the state with which the log begins."""
    create_files(files, path, members, hard)
    write_identity(files, path, members)


def create_files(files: Files, path: Path, members: Members, hard: wal.WalHardState) -> None:
    """Create all files of a data directory but the identity."""
    wal.create_log(files, path / WAL, path / SYNCED, members.identity, hard)
    files.replace_json(path / INCARNATIONS, Incarnations())
    files.replace_json(path / PEERS, {})
    files.replace(path / COMMITTED, encode_index(0))


def write_identity(files: Files, path: Path, members: Members) -> None:
    owner = Owner(
        wal.FORMAT,
        f"{members.cluster_id:x}",
        f"{members.me.id:x}",
        members.initial_size,
        members.servers,
        members.generation,
        members.unique_id,
    )
    files.replace_json(path / IDENTITY, owner)


def is_new_directory(path: Path, system: SystemCalls) -> bool:
    """Return whether a data directory has yet to be created. Raises DiskError."""
    return not system.isdir(str(path)) or IDENTITY not in Files(system).names(path)


def recorded_members(path: Path, system: SystemCalls = SYSTEM_CALLS) -> Members | None:
    """Return the members in the file `identity`; None for a new directory.

    Also None if the file cannot be read: `DataDir.create_or_open` will report that.
    """
    try:
        owner = Files(system).read_json(path / IDENTITY, Owner)
    except DiskError:
        return None
    numbers = [server.number for server in owner.members if f"{server.id:x}" == owner.member]
    if not numbers:
        return None
    return Members(
        int(owner.cluster, 16), numbers[0], owner.initial_size, owner.members, owner.generation, owner.unique_id
    )


def read_disputes(files: Files, path: Path) -> tuple[ReplicaDispute, ...]:
    """Read the file `disputed`, in which earlier versions stored a single dispute. Raises DiskError."""
    stored: Any = tuple[ReplicaDispute, ...] | ReplicaDispute
    disputes = files.read_json(path, stored)
    return disputes if isinstance(disputes, tuple) else (disputes,)


def require_may_rejoin(path: Path, system: SystemCalls) -> None:
    """Raise RemovedError or DiskError if the directory may only be used to force a new cluster."""
    names = Files(system).names(path)
    if REMOVED in names:
        raise RemovedError(
            f"the server of {path} was removed from its cluster, so it must not start again. To let it join again, add"
            " it as a new member, with a new data directory. To begin a new cluster with its old data, start it once"
            " with `force_new_cluster=True`"
        )
    if SALVAGED in names:
        raise DiskError(
            f"{path} is a salvaged copy, which may lack votes and entries, so it must not join its old cluster: start"
            " it once with `force_new_cluster=True`, then add the other servers as new members"
        )


def read_owner(files: Files, path: Path) -> Owner:
    """Read the `identity` file. Raises DiskError if the file is unreadable or uses a different format version."""
    owner = files.read_json(path, Owner)
    if owner.format != wal.FORMAT:
        raise DiskError(f"{path} has format {owner.format}; this version reads format {wal.FORMAT}")
    return owner


def check_owner(files: Files, path: Path, identity: wal.Identity) -> None:
    """Raise DiskError if a directory belongs to another server, or has another format."""
    owner = read_owner(files, path)
    for kind, found, expected in (
        ("cluster", owner.cluster, f"{identity.cluster:x}"),
        ("member", owner.member, f"{identity.member:x}"),
    ):
        if found != expected:
            raise DiskError(
                f"{path.parent} belongs to {kind} {found}, but this server to {kind} {expected}:"
                " use a separate data directory for each server, and always the same `token`"
            )
