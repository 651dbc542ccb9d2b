"""The directory in which machine code is cached. All installations belonging to one user share it.

The directory is named after a hash of the compiler's version and settings, and of the source of all kernels, because a
kernel contains the functions that it calls in other files. RAFTPROOF_CACHE sets another location for such directories.

The cache only saves time, so no failure to read, write or lock it is an error.
"""

import hashlib
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from importlib.metadata import version
from pathlib import Path

from raftproof.common.files import cache_home, replacing

DIGEST_BYTES = hashlib.sha256().digest_size

VARIABLES_WITHOUT_EFFECT = ("NUMBA_CACHE_DIR", "NUMBA_DISABLE_JIT", "NUMBA_NUM_THREADS", "NUMBA_THREADING_LAYER")
"""The common variables of numba that do not change our code. Others may, such as NUMBA_OPT and NUMBA_BOUNDSCHECK."""

ANNOUNCEMENT = "compiling bfs mode; this happens only once on each machine"
ANNOUNCEMENT_WITHOUT_CACHE = "compiling bfs mode; to do that only once, set RAFTPROOF_CACHE to a writable directory"


@cache
def cache_directory() -> Path | None:
    """Return the cache directory for compiled kernels, which may be read-only, or None if it cannot be created."""
    home = cache_home()
    if home is None:
        return None
    directory = home / f"kernels-{_source_digest()}"
    try:
        directory.mkdir(parents=True, exist_ok=True)
    except OSError:
        return None
    return directory


def _source_digest() -> str:
    jit = Path(__file__).parent
    files = [*sorted(jit.glob("*.py")), *sorted(jit.parent.glob("*/*kernels.py"))]
    sources = [file.read_bytes() for file in files]
    names = sorted(name for name in os.environ if name.startswith("NUMBA_") and name not in VARIABLES_WITHOUT_EFFECT)
    compiler = version("numba"), version("llvmlite"), [(name, os.environ[name]) for name in names]
    return hashlib.sha256(b"\0".join([ascii(compiler).encode(), *sources])).hexdigest()[:16]


def claim_announcement() -> str | None:
    """Return what to tell the user if no search has used this cache yet. Of several processes, only one is told."""
    directory = cache_directory()
    if directory is None:
        return ANNOUNCEMENT_WITHOUT_CACHE
    try:
        (directory / "bfs.used").touch(exist_ok=False)
    except FileExistsError:
        return None
    except OSError:
        return ANNOUNCEMENT_WITHOUT_CACHE
    return ANNOUNCEMENT


def read_cached(name: str) -> bytes | None:
    """Return what `write_cached` has stored under a name, or None if it is missing or damaged."""
    directory = cache_directory()
    try:
        stored = b"" if directory is None else (directory / name).read_bytes()
    except OSError:
        return None
    digest, contents = stored[:DIGEST_BYTES], stored[DIGEST_BYTES:]
    return contents if digest == hashlib.sha256(contents).digest() else None


def write_cached(name: str, contents: bytes) -> None:
    """Store bytes with their hash, if the disk allows. Running a part of some machine code would crash the process."""
    directory = cache_directory()
    if directory is not None:
        with suppress(OSError), replacing(directory / name) as file:
            file.write(hashlib.sha256(contents).digest() + contents)


@contextmanager
def locked(name: str) -> Iterator[None]:
    """Wait until no other process holds the lock of this name, and hold it during the block.

    The lock only saves duplicate work, so the block runs without it in a read-only cache, or where `flock` is missing.
    """
    directory = cache_directory()
    with ExitStack() as lock:
        if directory is not None:
            with suppress(ImportError, OSError):
                import fcntl

                fcntl.flock(lock.enter_context((directory / f"{name}.lock").open("wb")), fcntl.LOCK_EX)
        yield
