"""Read and write files that the user names, with one-line errors."""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile, mkdtemp
from typing import IO

from raftproof.common.errors import UsageError

MIB = 2**20

MAX_FILE_BYTES = 64 * MIB

MAX_SYMBOLIC_LINKS = 40
"""How many links Linux follows in one name before it reports a loop."""


@contextmanager
def reading(path: Path) -> Iterator[IO[bytes]]:
    """Open a file, and raise UsageError if it cannot be read. A FIFO without a writer is empty."""
    if "\0" in str(path):
        raise UsageError(f"cannot read {str(path)!r}: expected a name without NUL")
    try:
        with open(path, "rb", buffering=0, opener=open_without_waiting) as file:
            yield file
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror}") from error


def read_file(path: Path, max_bytes: int = MAX_FILE_BYTES) -> bytes:
    """Return the bytes of a file. For its text, use `line_reader.read_text`.

    Raises UsageError if it cannot be read or has more than `max_bytes` bytes, which also covers endless devices.
    """
    content = bytearray()
    with reading(path) as file:
        while len(content) <= max_bytes and (part := file.read(MIB)):
            content += part
    if len(content) > max_bytes:
        raise UsageError(f"cannot read {path}: it has more than {max_bytes:,} bytes")
    return bytes(content)


def open_without_waiting(path: str, flags: int) -> int:
    """Open a file without waiting for the writer of a FIFO. Reading is blocking."""
    try:
        nonblocking = os.O_NONBLOCK
    except AttributeError:  # a system without FIFOs
        return os.open(path, flags)
    descriptor = os.open(path, flags | nonblocking)
    os.set_blocking(descriptor, True)
    return descriptor


def write_file(path: Path, content: str | bytes) -> None:
    """Write a whole file with `replacing`, and create its directories. Raises UsageError if that fails."""
    with reporting_write_errors(path):
        path.parent.mkdir(parents=True, exist_ok=True)
        with replacing(path) as file:
            file.write(content.encode(errors="replace") if isinstance(content, str) else content)


@contextmanager
def replacing(path: Path) -> Iterator[IO[bytes]]:
    """Open a file for content that replaces the old content atomically, if the block ends without an exception.

    The file keeps its permissions, and a symbolic link keeps pointing to it. A device, a pipe or an open descriptor
    such as /dev/stdout cannot be replaced, and is written directly.

    Raises:
        OSError: The file cannot be written. It is then unchanged.
    """
    descriptor = descriptor_named_by(path)
    if descriptor is not None or is_special_file(path):
        with open(path if descriptor is None else os.dup(descriptor), "wb") as stream:
            yield stream
        return
    target = Path(os.path.realpath(path))
    with draft_of(target) as draft:
        with draft:
            yield draft
            draft.flush()
            os.fsync(draft.fileno())  # or a power failure could leave the name with an empty file
        os.replace(draft.name, target)


@contextmanager
def draft_of(target: Path) -> Iterator[IO[bytes]]:
    """Create a file that can take the place of `target`, which need not exist. Remove it unless the block moves it."""
    try:
        old = target.stat()
        target.open("ab").close()  # renaming alone would also replace a write-protected file
    except FileNotFoundError:
        old = None
    if os.path.ismount(target):
        raise OSError(errno.EBUSY, "a mounted file cannot be replaced safely; mount its directory instead")
    path = target.with_name(f".raftproof-{os.urandom(8).hex()}.tmp")
    try:
        # Nobody may open the draft of a private file before the draft has that file's permissions.
        with open(path, "xb", opener=partial(os.open, mode=0o600 if old else 0o666)) as draft:
            if old:
                copy_permissions(old, path)
            yield draft
    except PermissionError as error:
        if old and error.filename == str(path):
            raise PermissionError(error.errno, f"no permission to replace a file in {path.parent}") from error
        raise
    finally:
        with suppress(OSError):
            path.unlink()


def copy_permissions(old: os.stat_result, path: Path) -> None:
    if hasattr(os, "chown"):
        with suppress(OSError):  # a user may choose among their own groups, but only root may choose the owner
            os.chown(path, -1, old.st_gid)
            os.chown(path, old.st_uid, -1)
    with suppress(PermissionError):  # a file system without modes, such as FAT
        path.chmod(stat.S_IMODE(old.st_mode))


def descriptor_named_by(path: Path) -> int | None:
    """Return the number of the descriptor that a name such as /dev/stdout or /dev/fd/3 stands for, if any.

    If the shell has redirected it to a file, replacing that file would lose all other output to the descriptor.
    """
    for _ in range(MAX_SYMBOLIC_LINKS):
        if path.name.isdecimal() and os.path.realpath(path.parent) == os.path.realpath("/dev/fd"):
            return int(path.name) if path.exists() else None
        if not path.is_symlink():
            break
        path = path.parent / path.readlink()
    return None


def is_special_file(path: Path) -> bool:
    """Return whether a name stands for something like /dev/null or a pipe, where nothing can be replaced."""
    return path.exists() and not path.is_file() and not path.is_dir()


def require_writable(*targets: str | Path | None) -> None:
    """Raise UsageError if a file cannot be written. Changes no file.

    Called before a long run, so that its result is not lost.
    """
    for path in (Path(target) for target in targets if target not in (None, "-")):
        with reporting_write_errors(path):
            if descriptor_named_by(path) is None and not is_special_file(path):  # opening a pipe would end its reader
                try_replacing(Path(os.path.realpath(path)))


def try_replacing(target: Path) -> None:
    with suppress(FileNotFoundError):
        target.stat()  # unlike `exists`, it reports a name that is too long
    first_to_create = next(path for path in (target, *target.parents) if path.parent.exists())
    with draft_of(first_to_create):
        pass


@contextmanager
def reporting_write_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise UsageError(f"cannot write {path}: {error.strerror}") from error


def require_directory(directory: Path | None, option: str) -> None:
    """Create the output directory that an option names. Raises UsageError if no file can be written there."""
    try:
        if directory:
            directory.mkdir(parents=True, exist_ok=True)
            TemporaryFile(dir=directory).close()
    except OSError as error:
        raise UsageError(f"{option}: cannot write to {directory}: {error.strerror}") from error


def temporary_directory(prefix: str, option: str) -> Path:
    """Return a new temporary directory. Raises UsageError, naming the option for another directory, if that fails."""
    try:
        return Path(mkdtemp(prefix=prefix))
    except OSError as error:
        raise UsageError(f"cannot create a temporary directory: {error}; give {option} DIR") from error


def cache_home() -> Path | None:
    """Return raftproof's cache directory, which may not exist yet, or None if the user has no home directory."""
    home = os.environ.get("RAFTPROOF_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or "~/.cache", "raftproof")
    try:
        return Path(home).expanduser().absolute()
    except RuntimeError:
        return None
