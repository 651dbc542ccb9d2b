"""Kernels: functions that run as machine code, or as plain Python while that is not worth loading.

Both ways give the same results on the same arrays. So a kernel must not rely on numba to widen an int32.

Machine code is cached on disk, in a folder that is named after the source of all kernels. So a kernel never runs with
an older version of another that it calls. RAFTPROOF_CACHE sets another location for such folders.
"""

import hashlib
import os
from collections.abc import Callable
from contextvars import ContextVar
from functools import cache, cached_property
from importlib.metadata import version
from pathlib import Path
from typing import Any

Function = Callable[..., Any]

IS_INTERPRETED = ContextVar("IS_INTERPRETED", default=False)
"""Whether this thread runs kernels as plain Python; see `raftproof.engine.jit.tiering`."""


@cache
def cache_folder() -> Path | None:
    """Return the cache folder for compiled kernels, None if it is not writable."""
    # numba notices only a change of a kernel's own file, not of the functions that it inlines from others.
    jit = Path(__file__).parent
    sources = [source.read_bytes() for source in sorted([*jit.glob("*.py"), *jit.parent.glob("*/*kernels.py")])]
    digest = hashlib.sha256(b"\0".join([version("numba").encode(), *sources])).hexdigest()[:16]
    home = os.environ.get("RAFTPROOF_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or "~/.cache", "raftproof")
    folder = Path(home).expanduser() / f"kernels-{digest}"
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError:
        return None
    return folder if os.access(folder, os.W_OK) else None


class Kernel:
    """A function and its machine code. `how` names the function of the module `compiler` that makes the code."""

    def __init__(self, function: Function, how: str) -> None:
        self._function, self._how = function, how

    @cached_property
    def _compiled(self) -> Any:
        from raftproof.engine.jit import compiler  # importing numba is slow

        return getattr(compiler, self._how)(self._function)

    def __call__(self, *arguments: Any) -> Any:
        return (self._function if IS_INTERPRETED.get() else self._compiled)(*arguments)

    def __getattr__(self, name: str) -> Any:
        """Let numba treat this object as the compiled function, when another kernel calls it."""
        if name.startswith("__") or name == "_compiled":
            raise AttributeError(name)
        return getattr(self._compiled, name)


def kernel(function: Function) -> Function:
    """Compile a function on its first call, or load it from the cache. It runs without the interpreter's lock.

    The function must not create arrays. Reference counting is off, because it takes longer than the kernels' own work.
    Pass all arrays as arguments.
    """
    return Kernel(function, "cached")


def inline(function: Function) -> Function:
    """Inline a function into the kernels that call it.

    A real call passes all arrays of its arguments one by one, which takes longer than the function itself.
    """
    return Kernel(function, "inlined")


read_ahead = Kernel(lambda array, position: None, "prefetching")
"""Prefetch `array[position]` (the position in the flattened array) without waiting for it."""
