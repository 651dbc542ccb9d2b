"""Makes the machine code of kernels with numba.

All installations on a machine share the cache, and of several processes that need a kernel one compiles it.
"""

import functools
import hashlib
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numba
from llvmlite import ir
from numba.core import cgutils, types
from numba.core.caching import UserProvidedCacheLocator
from numba.core.registry import cpu_target
from numba.extending import intrinsic

from raftproof.checking.engine.jit.cache import cache_directory, locked
from raftproof.common.resource_limits import SEARCH_CLOCK

Function = Callable[..., Any]

CACHE = cache_directory()

# No kernel is passed as a function pointer, so compiling a C wrapper for it would only take time.
OPTIONS: dict[str, object] = {"error_model": "numpy", "no_cfunc_wrapper": True}
if hasattr(cpu_target.options, "_nrt"):  # a private option: without it, the kernels count references and are slower
    OPTIONS["_nrt"] = False


class CacheLocator(UserProvidedCacheLocator):  # type: ignore[misc]
    """Lets numba cache a kernel under its source, not under its file's path and time: installations share it."""

    def __init__(self, function: Function, file: str) -> None:
        super().__init__(function, file)
        self._source = Path(file)

    @classmethod
    def from_function(cls, function: Function, file: str) -> "CacheLocator":
        return cls(function, file)

    def get_cache_path(self) -> str:
        return str(CACHE)

    def get_source_stamp(self) -> bytes:
        return hashlib.sha256(self._source.read_bytes()).digest()


def cached(function: Function) -> Function:
    """Return a function that is compiled on its first call, or loaded from the cache."""
    if CACHE is None:
        return numba.njit(function, nogil=True, **OPTIONS)  # type: ignore[no-any-return]
    # The setting is global, so it is changed only for this call: the user's program may use numba too.
    others = numba.config.CACHE_LOCATOR_CLASSES
    numba.config.CACHE_LOCATOR_CLASSES = f"{__name__}.{CacheLocator.__name__}"
    try:
        compiled: Any = numba.njit(function, cache=True, nogil=True, **OPTIONS)
    finally:
        numba.config.CACHE_LOCATOR_CLASSES = others
    compiled.compile = one_at_a_time(compiled.compile, f"{function.__module__}.{function.__name__}")
    return compiled  # type: ignore[no-any-return]


COMPILING = threading.RLock()


def one_at_a_time(compile_or_load: Function, lock: str) -> Function:
    """Wrap a compile function in a lock, so that one process compiles a kernel while the others wait to load it.

    A kernel's compilation asks for those that it calls. So a thread that waits for a file must not hold what another
    thread of the process needs: only one thread is here at a time.
    """

    @functools.wraps(compile_or_load)
    def compile_alone(signature: object) -> object:
        with COMPILING, SEARCH_CLOCK.stopped(), locked(lock):
            return compile_or_load(signature)

    return compile_alone


def inlined(function: Function) -> Function:
    """Return a function that only kernels may call. LLVM inlines it, whereas numba would compile it for each call."""
    compiled: Function = numba.njit(function, forceinline=True, no_cpython_wrapper=True, **OPTIONS)
    return compiled


def inlined_prefetch() -> Function:
    return inlined(lambda array, position: prefetch(array, position))


@intrinsic
def prefetch(typing_context, array, position):
    """Emit the processor's prefetch instruction for `array[position]`, which numba does not offer."""
    del typing_context

    def generate(context, builder, signature, arguments):
        start = context.make_array(signature.args[0])(context, builder, arguments[0]).data
        address = builder.bitcast(builder.gep(start, [arguments[1]]), ir.IntType(8).as_pointer())
        number = ir.IntType(32)
        fetch = ir.FunctionType(ir.VoidType(), [address.type, number, number, number])
        function = cgutils.get_or_insert_function(builder.module, fetch, "llvm.prefetch.p0")
        for_reading = number(0)
        keep_longest = number(3)
        data = number(1)
        builder.call(function, [address, for_reading, keep_longest, data])
        return context.get_dummy_value()

    return types.void(array, position), generate
