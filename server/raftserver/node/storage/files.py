"""File operations for the data directory. Error messages name the file and say what to do.

Files are created with mode 0600, and are never written through a symbolic link. The directories above a file may be
links, because operators use those to put the data, or only the log, on another disk.

Small files contain one human-readable line of JSON, followed by its CRC-32.
"""

import asyncio
import contextlib
import errno
import os
import stat
import threading
import zlib
from collections.abc import Iterator
from concurrent.futures import Executor
from pathlib import Path
from random import Random, SystemRandom
from typing import Self

import msgspec

from raftserver.common.net.error_logging import RateLimitedWarning
from raftserver.common.net.forks import close_private, open_private
from raftserver.common.net.threads import ThreadPool
from raftserver.node.errors import DamageError, DiskError

IS_UNIX = hasattr(os, "fork")
"""Whether this is a Unix system. Windows cannot run a node, but imports this package for the proofs of the driver."""

if IS_UNIX:
    import fcntl


CHUNK_BYTES = 1 << 20
"""How many bytes are read from a file at a time."""

FREED_BYTES = 16 << 20
"""How much of a deleted file is freed at a time. Freeing gigabytes can block all fsyncs beyond an election timeout."""

MAX_FILE_BYTES = 2 << 30
"""The largest file that is read whole, which exceeds any log segment. A huge sparse file could fill the memory."""

MAX_JSON_FILE_BYTES = 1 << 20
"""The size limit for the JSON files in a data directory: several times the size of the largest file, `epochs`."""

FILE_MODE = 0o600
"""The permissions of new files. Only the server's user may read the stored data."""

TEMPORARY_SUFFIX = ".new"
"""The suffix of files that are being written. They are removed at the next start."""

DESCRIPTOR_RETRY_S = 0.05
"""The pause between two attempts to open a file while no descriptor is free."""

UNSUPPORTED = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOSYS, errno.ENOTTY, errno.EINVAL)
"""The errnos which mean that a file system lacks a kind of sync. Other errors may mean data loss."""

ADVICE = {
    errno.ENOSPC: "free some space on this disk, then start again; no acknowledged write is lost",
    errno.EDQUOT: "raise the disk quota of this user, then start again; no acknowledged write is lost",
    errno.EFBIG: "raise the limit on file sizes (ulimit -f), then start again; no acknowledged write is lost",
    errno.EROFS: "the file system is mounted read-only; mount it read-write, or use another one",
    errno.EACCES: "the server's user must own the data directory and have access to its parent directories",
    errno.EPERM: "the server's user must own the data directory and have access to its parent directories",
    errno.ENOTDIR: "expected the path of a directory, existing or new",
    errno.EEXIST: "expected the path of a directory, existing or new",
    errno.ELOOP: "a file that the server writes must not be a symbolic link; link its directory instead",
    errno.EIO: "the device has failed; replace it",
    errno.EMFILE: "raise the limit on open files (ulimit -n)",
}
"""What to do about an error, by its errno."""


class SystemCalls:
    """The system calls for disks, threads and random numbers. Simulations replace them."""

    random: Random = SystemRandom()

    def threads(self, count: int, name: str) -> Executor:
        """Return a pool of running threads. Raises DiskError."""
        try:
            return ThreadPool(count, name)
        except RuntimeError as error:
            raise DiskError(f"cannot start the threads of the data directory: {error}; see ulimit -u") from error

    def process_id(self) -> int:
        return os.getpid()

    def new_lock(self) -> contextlib.AbstractContextManager[object]:
        return threading.Lock()

    def new_event(self) -> threading.Event:
        return threading.Event()

    def close(self, descriptor: int) -> None:
        with contextlib.suppress(OSError):
            fcntl.flock(descriptor, fcntl.LOCK_UN)  # a child that was just forked may still have a copy
        close_private(descriptor)

    open = staticmethod(open_private)
    ftruncate = staticmethod(os.ftruncate)
    rename = staticmethod(os.rename)
    unlink = staticmethod(os.unlink)
    mkdir = staticmethod(os.mkdir)
    listdir = staticmethod(os.listdir)
    isdir = staticmethod(os.path.isdir)

    def fsync(self, descriptor: int) -> None:
        """Flush a file to stable storage. On macOS that takes F_FULLFSYNC, since fsync stops at the drive's cache."""
        if hasattr(fcntl, "F_FULLFSYNC"):
            try:
                fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
                return
            except OSError as error:
                if error.errno not in UNSUPPORTED:
                    raise
        os.fsync(descriptor)

    def fdatasync(self, descriptor: int) -> None:
        if hasattr(os, "fdatasync") and not hasattr(fcntl, "F_FULLFSYNC"):
            os.fdatasync(descriptor)
        else:
            self.fsync(descriptor)

    def is_regular(self, descriptor: int) -> bool:
        """Return whether an open file is a regular file: not a directory, FIFO, socket or device."""
        return stat.S_ISREG(os.fstat(descriptor).st_mode)

    def unlinked_size(self, descriptor: int) -> int:
        """Return the size of an open file that has no name any more; 0 if it still has a hard link."""
        status = os.fstat(descriptor)
        return 0 if status.st_nlink else status.st_size

    if IS_UNIX:
        pread = staticmethod(os.pread)
        pwrite = staticmethod(os.pwrite)
        flock = staticmethod(fcntl.flock)


SYSTEM_CALLS = SystemCalls()


@contextlib.contextmanager
def disk_errors(action: str, path: Path) -> Iterator[None]:
    """Turn an OSError into a DiskError that names the action and the file, and says what to do."""
    try:
        yield
    except OSError as error:
        advice = ADVICE.get(error.errno or 0)
        raise DiskError(f"cannot {action} {path}: {error.strerror}" + (f"; {advice}" if advice else "")) from error


def open_for_owner(path: str, flags: int) -> int:
    """Open a file with the protection of the files in a data directory. Pass this to `open` as its `opener`."""
    return os.open(path, flags | os.O_NOFOLLOW, FILE_MODE)


def lacks_descriptor(error: DiskError) -> bool:
    """Return whether a file was not opened because the process or the system has no free descriptor."""
    return isinstance(error.__cause__, OSError) and error.__cause__.errno in (errno.EMFILE, errno.ENFILE)


def is_missing(error: DiskError) -> bool:
    return isinstance(error.__cause__, FileNotFoundError)


def is_link(error: DiskError) -> bool:
    """Return whether a file was not opened for writing because it is a symbolic link."""
    return isinstance(error.__cause__, OSError) and error.__cause__.errno == errno.ELOOP


class File:
    """An open file. All methods raise DiskError."""

    def __init__(self, system: SystemCalls, path: Path, flags: int, action: str) -> None:
        self._system = system
        self.path = path
        if flags & (os.O_RDWR | os.O_WRONLY):
            flags |= os.O_NOFOLLOW  # whoever planted a link could make this process overwrite any file of its user
        with disk_errors(action, path):  # O_NONBLOCK, because opening a FIFO would wait for a writer
            self._descriptor = system.open(str(path), flags | os.O_CLOEXEC | os.O_NONBLOCK, FILE_MODE)
        if not flags & os.O_DIRECTORY and not system.is_regular(self._descriptor):
            self.close()
            raise DamageError(
                f"{path} is not a regular file, but a directory, a FIFO, a socket or a device",
                "If it has replaced the server's own file, restore that file; do not start the server without it",
            )

    def write(self, data: bytes, offset: int) -> None:
        with disk_errors("write to", self.path):
            written = 0
            while written < len(data):
                rest = memoryview(data)[written:] if written else data
                written += self._system.pwrite(self._descriptor, rest, offset + written)

    def chunks(self, offset: int = 0) -> Iterator[bytes]:
        while True:
            with disk_errors("read", self.path):
                chunk = self._system.pread(self._descriptor, CHUNK_BYTES, offset)
            if not chunk:
                return
            offset += len(chunk)
            yield chunk

    def truncate(self, size: int) -> None:
        with disk_errors("truncate", self.path):
            self._system.ftruncate(self._descriptor, size)

    def shrink_gradually(self) -> None:
        """Free the space of a removed file in parts, before `close` frees the rest."""
        with disk_errors("truncate", self.path):
            sizes = range(self._system.unlinked_size(self._descriptor) - FREED_BYTES, 0, -FREED_BYTES)
        for size in sizes:
            self.truncate(size)
            self.sync()

    def sync_data(self) -> None:
        with disk_errors("sync", self.path):
            self._system.fdatasync(self._descriptor)

    def sync(self) -> None:
        """Make the data and metadata of the file durable (fsync). For its name, use `Files.sync_directory`."""
        with disk_errors("sync", self.path):
            self._system.fsync(self._descriptor)

    def lock(self) -> bool:
        """Lock the file exclusively. Return whether that succeeded."""
        with disk_errors("lock", self.path):
            try:
                self._system.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return False
        return True

    def close(self) -> None:
        descriptor = self._descriptor
        self._descriptor = -1
        if descriptor >= 0:
            with disk_errors("close", self.path):
                self._system.close(descriptor)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Files:
    """Operations on whole files and directories. All methods raise DiskError."""

    def __init__(self, system: SystemCalls = SYSTEM_CALLS) -> None:
        if not IS_UNIX:
            raise DiskError("a data directory needs a Unix system: on Windows, use WSL")
        self.system = system
        self._process = os.getpid()

    def _require_same_process(self, path: Path) -> None:
        """Keep a forked child, which does not have the lock, away from the files of its parent."""
        if os.getpid() != self._process:
            raise DiskError(f"{path} belongs to process {self._process}: start the node after the fork")

    def create(self, path: Path) -> File:
        return self.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC, "create")

    def open(self, path: Path, flags: int = os.O_RDWR, action: str = "open") -> File:
        """Open a file. `action` is the verb that error messages use for the operation."""
        self._require_same_process(path)
        return File(self.system, path, flags, action)

    def read(self, path: Path, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        """Return the content of a file. Raises DiskError if it is longer than `max_bytes`."""
        content = bytearray()
        with self.open(path, os.O_RDONLY, "read") as file:
            if next(file.chunks(max_bytes), None):
                raise DamageError(f"{path} is damaged: expected at most {max_bytes} bytes")
            for chunk in file.chunks():
                content += chunk
        return bytes(content)

    def replace(self, path: Path, content: bytes) -> None:
        """Replace the content of a file, durably and atomically."""
        with self.replacing(path, path.with_name(path.name + TEMPORARY_SUFFIX)) as file:
            file.write(content, 0)

    @contextlib.contextmanager
    def replacing(self, path: Path, unfinished: Path) -> Iterator[File]:
        """Create the file `unfinished`. If the block succeeds, that file replaces `path`, durably and atomically."""
        with self.create(unfinished) as file:
            yield file
            file.sync()
        self.rename(unfinished, path)
        self.sync_directory(path.parent)

    def read_json[T](self, path: Path, kind: type[T]) -> T:
        """Return the value in a small file. Raises DiskError if the file is unreadable or damaged."""
        line, _, checksum = self.read(path, MAX_JSON_FILE_BYTES).partition(b"\n")
        try:
            if checksum != b"%08x\n" % zlib.crc32(line):
                raise msgspec.DecodeError("the checksum does not match")
            return msgspec.json.decode(line, type=kind)
        except msgspec.DecodeError as error:
            advice = "Restore an undamaged copy of this file; do not start the server without it"
            raise DamageError(f"{path} is damaged: {error}", advice) from error

    def replace_json(self, path: Path, value: object) -> None:
        line = msgspec.json.encode(value)
        self.replace(path, b"%s\n%08x\n" % (line, zlib.crc32(line)))

    def rename(self, old: Path, new: Path) -> None:
        """Rename a file within its directory; durable after `sync_directory`."""
        self._require_same_process(new)
        with disk_errors("rename to", new):
            self.system.rename(str(old), str(new))

    def remove(self, path: Path) -> None:
        self._require_same_process(path)
        with disk_errors("remove", path):
            self.system.unlink(str(path))

    def remove_if_present(self, path: Path) -> bool:
        """Remove a file, and return whether it existed. Unlike listing its directory, this needs no descriptor."""
        try:
            self.remove(path)
        except DiskError as error:
            if is_missing(error):
                return False
            raise
        return True

    def remove_temporary(self, directory: Path) -> None:
        """Remove the unfinished files in a directory; durable after `sync_directory`."""
        for name in self.names(directory):
            if name.endswith(TEMPORARY_SUFFIX):
                self.remove(directory / name)

    def names(self, directory: Path) -> list[str]:
        with disk_errors("list", directory):
            return sorted(self.system.listdir(str(directory)))

    def make_directory(self, path: Path) -> None:
        """Create a directory and its missing parents; durable after `sync_parents`."""
        if self.system.isdir(str(path)):
            return
        if path.parent != path:
            self.make_directory(path.parent)
        with disk_errors("create", path):
            self.system.mkdir(str(path), 0o700)

    def sync_parents(self, path: Path) -> None:
        """Make the names in a directory and in all its parents durable.

        Parents in which this user cannot have created anything are skipped: unreadable ones, and those on a file system
        that cannot sync, which must be another one than the directory's.
        """
        self.sync_directory(path)
        for directory in path.parents:
            try:
                self.sync_directory(directory)
            except DiskError as error:
                if getattr(error.__cause__, "errno", 0) not in (errno.EACCES, errno.EPERM, errno.EROFS, *UNSUPPORTED):
                    raise

    def sync_directory(self, path: Path) -> None:
        """Make the names in a directory durable."""
        with self.open_directory(path) as directory:
            directory.sync()

    def open_directory(self, path: Path) -> File:
        return self.open(path, os.O_RDONLY | os.O_DIRECTORY)


class WaitingFiles(Files):
    """`Files` that wait for a free descriptor, in case the application has temporarily used them all.

    A call from an event loop never waits, because that loop may have to run before any descriptor is closed.
    """

    def __init__(self, system: SystemCalls) -> None:
        super().__init__(system)
        self._stopped = system.new_event()
        self._warn = RateLimitedWarning("waiting for a free file descriptor")

    def open(self, path: Path, flags: int = os.O_RDWR, action: str = "open") -> File:
        while True:
            try:
                return super().open(path, flags, action)
            except DiskError as error:
                if not lacks_descriptor(error) or is_in_event_loop() or self._stopped.wait(DESCRIPTOR_RETRY_S):
                    raise
                self._warn(error=str(error))

    def stop_waiting(self) -> None:
        self._stopped.set()


def is_in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
