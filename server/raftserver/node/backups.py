"""Back up the replicated state, and create a new cluster from a backup.

A backup file consists of a line that identifies the format, a snapshot, and the SHA-256 of both.
"""

import asyncio
import hashlib
import os
from collections.abc import Generator, Iterator, Mapping
from contextlib import closing, suppress
from itertools import chain
from pathlib import Path

from raftimpl.core.types import MalformedInputError
from raftserver.common.cancellation import shielded
from raftserver.common.json_logging import logger
from raftserver.common.net.threads import to_thread
from raftserver.common.time_slicing import Steps, split
from raftserver.node.bootstrap import peer_urls
from raftserver.node.configuration import initial_members
from raftserver.node.driver.driver import Driver
from raftserver.node.errors import DiskError, Reason, RequestRefusedError, StateMachineError
from raftserver.node.records import SessionsWithDigests
from raftserver.node.replica import encoded_header, split_snapshot
from raftserver.node.storage.files import SYSTEM_CALLS, TEMPORARY_SUFFIX, File, Files, SystemCalls
from raftserver.node.storage.identity import Members
from raftserver.node.storage.new_directory import RESTORED_INDEX, restore_directory
from raftserver.node.storage.snapshots import SYNC_BYTES

FORMAT = b"raftimpl backup 1\n"

HASH_BYTES = hashlib.sha256().digest_size


async def back_up(driver: Driver, path: Path, system: SystemCalls, allow_disputed: bool) -> None:
    """Write a backup with all commands that are committed now: see `Node.backup`."""
    await driver.confirm_read()
    snapshot: asyncio.Future[Generator[bytes]] = asyncio.get_running_loop().create_future()

    def attempt() -> Steps[None]:
        yield
        if driver.replica.may_snapshot and not snapshot.done():
            try:
                require_trusted_state(driver, allow_disputed)  # now, because a dispute may have begun during the wait
                snapshot.set_result(driver.replica.to_snapshot())
            except (RequestRefusedError, StateMachineError) as error:  # only the backup fails: it changes no state
                snapshot.set_exception(error)

    try:
        while not snapshot.done():
            driver.require_serving()
            driver.applier.run_between_entries(attempt())
            await asyncio.wait([snapshot], timeout=driver.timing.heartbeat_interval)
    finally:
        # A disk machine takes no other snapshot until this one has been read, so a cancellation must not abandon it.
        if not snapshot.cancel():
            writing = asyncio.ensure_future(to_thread(lambda: write_backup(Files(system), path, snapshot.result())))
            # After a cancellation nobody awaits the task, and asyncio would log its error as never retrieved.
            writing.add_done_callback(lambda done: done.cancelled() or done.exception())
    try:
        await shielded(writing)
    except DiskError, StateMachineError:
        driver.require_running()  # a disk machine ends its snapshot when the node stops
        raise


def require_trusted_state(driver: Driver, allow_disputed: bool) -> None:
    """Raise RequestRefusedError if a backup could contain a wrong state without its caller knowing."""
    driver.require_serving()
    comparison = driver.comparison
    if comparison.is_disputed and not allow_disputed:
        raise RequestRefusedError(Reason.DISPUTED, comparison.problem)
    if comparison.is_disputed:
        logger.warning("backing up a disputed state", error=comparison.problem)


def write_backup(files: Files, path: Path, snapshot: Generator[bytes]) -> None:
    """Write a backup durably. On failure, raises DiskError and leaves any existing file at `path` intact."""
    unique = files.system.random.randbytes(4).hex()  # others may write the same backup
    unfinished = path.parent / f"{path.name}.{unique}{TEMPORARY_SUFFIX}"
    header = next(snapshot)  # only a generator that has begun passes `close` on
    checksum = hashlib.sha256()
    size = 0
    try:
        with closing(snapshot), files.replacing(path, unfinished) as file:
            for piece in chain((FORMAT, header), snapshot):
                file.write(piece, size)
                checksum.update(piece)
                size += len(piece)
                if size % SYNC_BYTES < len(piece):
                    file.sync_data()
            file.write(checksum.digest(), size)
    except BaseException:
        with suppress(DiskError):
            files.remove(unfinished)
        raise


def restore_backup(
    file: str | os.PathLike[str],
    name: str,
    peers: Mapping[str, str],
    data_dir: str | os.PathLike[str],
    *,
    token: str = "",
    system: SystemCalls = SYSTEM_CALLS,
) -> None:
    """Create the data directory for one node of a new cluster, from a file that `Node.backup` wrote.

    Restore every node of the new cluster from the same file, and then start the nodes. The new cluster refuses
    connections from the old cluster's nodes. Request ids are restored from the backup, so the new cluster still
    recognizes a retry of a command that the backup contains.

    Args:
        file: The path of the backup file.
        name: The name of the node to restore, which must be a key of `peers`.
        peers: Maps the name of each member of the new cluster to its URL. The members may differ from the old
            cluster's.
        data_dir: The data directory to create. If the directory exists, it must be empty.
        token: A name for the new cluster, as in `Node.start`. Use a different token for each cluster that you restore
            from the same file.
        system: The interface to the file system. Pass this argument only to use a simulated file system.

    Raises:
        ConfigurationError: An argument is invalid.
        DiskError: The file is damaged or is not a backup, or `data_dir` already contains data.
    """
    urls = peer_urls(name, peers)

    def members_of(checksum: str) -> Members:
        return initial_members("peers", urls, name, f"{token}{checksum}")

    members_of("")  # an invalid argument must not leave a half-made directory
    with Files(system).open(Path(file), os.O_RDONLY, "read") as backup:
        for _ in verified_snapshot(backup):
            pass
        try:
            header, state = split_snapshot(verified_snapshot(backup))
        except MalformedInputError as error:
            raise DiskError(f"{file} is damaged: {error}") from error
        new_header = SessionsWithDigests(RESTORED_INDEX, (), requests=header.requests, digests=header.digests)
        restore_directory(Path(data_dir), chain((encoded_header(new_header.as_stored()),), state), members_of, system)


def verified_snapshot(backup: File) -> Iterator[bytes]:
    """Yield the snapshot in a backup, in pieces. A checksum mismatch raises DiskError only after the last piece."""
    start, chunks = split(backup.chunks(), len(FORMAT))
    if start != FORMAT:
        raise DiskError(f"{backup.path} is not a backup: expected a file written by `Node.backup`")
    checksum = hashlib.sha256(FORMAT)
    end = b""
    for chunk in chunks:
        joined = end + chunk
        piece, end = joined[:-HASH_BYTES], joined[-HASH_BYTES:]
        checksum.update(piece)
        yield piece
    if end != checksum.digest():
        raise DiskError(f"{backup.path} is damaged or incomplete: its content does not match the SHA-256 at its end")
