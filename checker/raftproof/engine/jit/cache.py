"""The folder in which machine code is cached. All installations of a user share it.

The folder is named after a hash of numba's version and the source of all kernels. numba alone would detect only a
change of a kernel's own file, and so run it with an older version of a function that it inlines from another file.
RAFTPROOF_CACHE sets another location for such folders.
"""

import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib.metadata import version
from pathlib import Path


@cache
def cache_folder() -> Path | None:
    """Return the cache folder for compiled kernels, None if it is not writable."""
    home = os.environ.get("RAFTPROOF_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or "~/.cache", "raftproof")
    folder = Path(home).expanduser() / f"kernels-{_source_digest()}"
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError:
        return None
    return folder if os.access(folder, os.W_OK) else None


def _source_digest() -> str:
    jit = Path(__file__).parent
    files = [jit / "compiler.py", jit / "kernel.py", *sorted(jit.parent.glob("*/*kernels.py"))]
    sources = [file.read_bytes() for file in files]
    return hashlib.sha256(b"\0".join([version("numba").encode(), *sources])).hexdigest()[:16]


def claim_first_use(mode: str) -> bool:
    """Return whether this is the first search of a mode with this cache. Of several processes, only one gets True."""
    folder = cache_folder()
    if folder is None:
        return True
    try:
        (folder / f"{mode}.used").touch(exist_ok=False)
    except OSError:
        return False
    return True


@contextmanager
def locked(name: str) -> Iterator[None]:
    """Wait until no other process holds the lock of this name, and hold it during the block.

    The lock only saves duplicate work: numba replaces its files atomically. So a system without `flock` needs none.
    """
    folder = cache_folder()
    try:
        import fcntl
    except ImportError:
        folder = None
    if folder is None:
        yield
        return
    with (folder / f"{name}.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
