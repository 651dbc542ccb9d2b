"""Read the backup files that `etcdctl snapshot save` writes, and create a new cluster from them."""

import hashlib
import os
from collections.abc import Iterator
from functools import partial
from typing import BinaryIO

from raftimpl.core.types import MalformedInputError
from raftserver.etcd.server.config.options import ServerOptions, data_dir_of, members_of
from raftserver.etcd.services.cluster_and_maintenance import PAGE_BYTES
from raftserver.etcd.store.machine import StoreMachine
from raftserver.etcd.store.snapshots import FORMAT, End, SnapshotRecord, decode_frames, from_records
from raftserver.etcd.store.store import Store
from raftserver.node.errors import ConfigurationError
from raftserver.node.replica import Replica
from raftserver.node.storage.files import CHUNK_BYTES, SYSTEM_CALLS, SystemCalls
from raftserver.node.storage.identity import Members
from raftserver.node.storage.new_directory import RESTORED_INDEX, restore_directory
from raftserver.node.storage.snapshots import MAX_SNAPSHOT_BYTES

HASH_BYTES = hashlib.sha256().digest_size

FORMAT_END = 64
"""How many bytes at the start of a backup are searched for the name of its format."""

BBOLT_MAGIC = bytes.fromhex("edda0ced")
BBOLT_MAGIC_OFFSET = 16

MAX_REVISION = 2**62


def read_backup(file: BinaryIO, skip_hash_check: bool = False) -> Store:
    """Return the store in a backup.

    The whole file is verified before it is decoded. Raises OSError, and MalformedInputError for an invalid file.
    """
    size = file.seek(0, os.SEEK_END)
    has_hash = size % PAGE_BYTES == HASH_BYTES
    end = size - HASH_BYTES if has_hash else size
    file.seek(0)
    start = file.read(FORMAT_END)
    if not start:
        raise MalformedInputError(f"{file.name} is empty: expected a file from `etcdctl snapshot save`")
    if start.startswith(BBOLT_MAGIC, BBOLT_MAGIC_OFFSET):
        raise MalformedInputError(
            f"{file.name} is a database of etcd (bbolt): expected a snapshot of a raftproof server; raftproof reads no"
            " others"
        )
    if FORMAT.encode() not in start:
        raise MalformedInputError(
            f"{file.name} is not a snapshot, or is damaged at the beginning: expected the format {FORMAT!r}"
        )
    if size > MAX_SNAPSHOT_BYTES:
        raise MalformedInputError(f"{file.name} has {size} bytes: expected at most {MAX_SNAPSHOT_BYTES}")
    if not skip_hash_check:
        if not has_hash:
            raise MalformedInputError(
                f"{file.name} is incomplete: expected a SHA-256 at the end; --skip-hash-check accepts a file without it"
            )
        found = hashlib.sha256()
        for piece in pieces(file, end):
            found.update(piece)
        if found.digest() != file.read(HASH_BYTES):
            raise MalformedInputError(f"{file.name} is damaged: its content does not match the SHA-256 at its end")
    try:
        return Store(from_records(without_padding(decode_frames(pieces(file, end)))))
    except MalformedInputError as error:
        raise MalformedInputError(f"{file.name} is damaged: {error}") from error


def pieces(file: BinaryIO, end: int) -> Iterator[bytes]:
    """Yield the bytes of a file up to an offset."""
    file.seek(0)
    while piece := file.read(min(CHUNK_BYTES, end - file.tell())):
        yield piece


def without_padding(records: Iterator[SnapshotRecord]) -> Iterator[SnapshotRecord]:
    for record in records:
        yield record
        if isinstance(record, End):
            return


def restore(
    file: BinaryIO,
    options: ServerOptions,
    skip_hash_check: bool = False,
    bump_revision: int | None = None,
    system: SystemCalls = SYSTEM_CALLS,
) -> tuple[int, Members]:
    """Create the data directory of one server of a new cluster that begins with the store in a backup.

    Nothing else of the old cluster remains: neither its log nor its sessions. All servers of the new cluster must be
    restored in the same way. Without `bump_revision`, they choose a new revision when they start; with 0, they keep the
    backup's revisions.

    Returns the backup's revision and the new members. Raises the errors of `read_backup`, ConfigurationError for
    invalid options, and DiskError if the directory already contains data.
    """
    members_of(options)  # raises for invalid options
    store = read_backup(file, skip_hash_check)
    replica = Replica(StoreMachine)
    replica.machine.store = store.recovered() if bump_revision is None else bumped(store, bump_revision)
    replica.applied_index = RESTORED_INDEX
    members = restore_directory(data_dir_of(options), replica.to_snapshot(), partial(members_of, options), system)
    return store.revision, members


def bumped(store: Store, increase: int) -> Store:
    most = MAX_REVISION - store.revision
    if not 0 <= increase <= most:
        raise ConfigurationError(f"invalid --bump-revision {increase}: expected 0 to {most}")
    return store.at_later_revision(increase) if increase else store
