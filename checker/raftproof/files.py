"""Read files that the user names, with a size limit and one-line errors."""

import os
from pathlib import Path

from raftproof.errors import UsageError

MIB = 2**20

MAX_FILE_BYTES = 64 * MIB


def read_file(path: Path, max_bytes: int = MAX_FILE_BYTES) -> bytes:
    """Return the content of a file.

    Raises UsageError if it cannot be read or has more than `max_bytes` bytes.

    The limit also covers endless devices. A FIFO without a writer is empty; one with a writer is read to its end.
    """
    try:
        with open(path, "rb", buffering=0, opener=open_without_waiting) as file:
            content = bytearray()
            while len(content) <= max_bytes:
                part = file.read(MIB)
                if not part:
                    break
                content += part
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror}") from error
    except ValueError as error:  # an invalid path, for example with NUL
        raise UsageError(f"cannot read {str(path)!r}: {error}") from error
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
