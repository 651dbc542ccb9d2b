"""Read and write files that the user names, with one-line errors."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryFile, mkdtemp
from typing import IO

from raftproof.common.errors import UsageError

MIB = 2**20

MAX_FILE_BYTES = 64 * MIB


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


def write_file(path: Path, text: str) -> None:
    """Write a text file and create its directories. Raises UsageError if that fails."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8", errors="replace")
    except OSError as error:
        raise UsageError(f"cannot write {path}: {error.strerror}") from error


def require_writable(*targets: str | Path | None) -> None:
    """Raise UsageError if a file cannot be written. Changes no file.

    Called before a long run, so that its result is not lost.
    """
    for path in (Path(target) for target in targets if target not in (None, "-")):
        try:
            try_writing(path)
        except OSError as error:
            raise UsageError(f"cannot write {path}: {error.strerror}") from error


def try_writing(path: Path) -> None:
    try:
        path.stat()  # unlike `exists`, it reports a name that is too long
    except FileNotFoundError:
        directory = next(parent for parent in path.parents if parent.exists())
        TemporaryFile(dir=directory).close()
    if path.is_file() or path.is_dir():  # do not open a pipe: its reader would see the end of the file
        path.open("a", encoding="utf-8").close()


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
