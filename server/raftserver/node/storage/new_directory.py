"""Create a data directory from existing data, as a restore and a salvage do. An interrupted attempt can be repeated."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace

from raftimpl.core.types import Snapshot
from raftserver.node.errors import DamageError, DiskError
from raftserver.node.storage import wal
from raftserver.node.storage.commit_file import encode_index
from raftserver.node.storage.files import SYSTEM_CALLS, TEMPORARY_SUFFIX, Files, SystemCalls
from raftserver.node.storage.identity import Members, is_new_directory, write_identity
from raftserver.node.storage.incarnations import Incarnations
from raftserver.node.storage.layout import (
    COMMITTED,
    DISPUTED,
    DIVERGED,
    IDENTITY,
    INCARNATIONS,
    MACHINE,
    PEERS,
    SALVAGED,
    SNAPSHOTS,
    SYNCED,
    UNFINISHED,
    WAL,
)
from raftserver.node.storage.locking import acquire_lock
from raftserver.node.storage.snapshots import NAME, Snapshots

# The last index and term in the snapshot with which a restored cluster begins.
RESTORED_INDEX = 1
RESTORED_TERM = 1


@contextmanager
def empty_directory(files: Files, path: Path) -> Iterator[None]:
    """Lock a directory, so that a restore or a salvage can fill it. Raises DiskError if it already contains data.

    The directory is marked as unfinished until the block succeeds. Servers refuse such a directory, which they might
    otherwise mistake for a new one, and the next attempt clears it.
    """
    occupied = DiskError(f"{path} already contains the data of a server: expected an empty or a new directory")
    # Checked before taking the lock, which would change the directory.
    if not (is_new_directory(path, files.system) or UNFINISHED in files.names(path)):
        raise occupied
    with acquire_lock(files, path):
        if UNFINISHED in files.names(path):
            clear_unfinished(files, path)
        if IDENTITY in files.names(path):
            raise occupied
        require_no_data(files, path)
        files.replace(path / UNFINISHED, b"A restore or a salvage has not finished creating this directory.\n")
        yield
        files.remove(path / UNFINISHED)
        files.sync_directory(path)


def clear_unfinished(files: Files, path: Path) -> None:
    """Remove the data that an interrupted restore or salvage has written."""
    for directory in (path / WAL, path / SNAPSHOTS, path):
        for name in files.names(directory):
            if name in (IDENTITY, SALVAGED, DIVERGED, DISPUTED) if directory == path else is_log_or_snapshot(name):
                files.remove(directory / name)
        files.sync_directory(directory)


def is_log_or_snapshot(name: str) -> bool:
    """Return whether a server may have written a file. A linked directory may also contain other people's files."""
    is_snapshot = NAME.fullmatch(os.fsencode(name)) is not None
    return is_snapshot or name.endswith((wal.SEGMENT_SUFFIX, TEMPORARY_SUFFIX))


def restore_directory(
    path: Path, chunks: Iterator[bytes], members_of: Callable[[str], Members], system: SystemCalls = SYSTEM_CALLS
) -> Members:
    """Create the data directory of a server in a new cluster that begins with a snapshot; return the members.

    The snapshot must contain the state after entry RESTORED_INDEX. `members_of` gets its SHA-256 in hexadecimal.
    Raises DiskError if the directory already contains data.
    """
    files = Files(system)
    path = path.absolute()
    with empty_directory(files, path):
        name = Snapshots(files, path / SNAPSHOTS).save(RESTORED_INDEX, chunks)
        checksum = name.decode().partition("-")[2]
        members = replace(members_of(checksum), rules=None)  # a state alone suits any rules
        snapshot = Snapshot(RESTORED_INDEX, RESTORED_TERM, name)
        hard = wal.WalHardState(RESTORED_TERM, None, snapshot, RESTORED_INDEX)
        create_directory(files, path, members, hard)
        return members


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
