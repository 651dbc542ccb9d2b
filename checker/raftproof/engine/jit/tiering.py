"""Starts a search in plain Python, and switches to machine code when that saves time.

A small search ends before numba could even be imported. A larger one loads the machine code from the cache. On a new
machine, another process fills the cache while the search continues. The moment of the switch changes no result.

RAFTPROOF_KERNELS=compiled or RAFTPROOF_KERNELS=interpreted turns the switch off.
"""

import logging
import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

import numpy as np

from raftproof.budget import Budget
from raftproof.engine.jit.cache import cache_folder, is_compiled
from raftproof.engine.jit.kernel import IS_INTERPRETED

LOAD_AFTER_S = 0.1
"""Processor time in plain Python before machine code is loaded from the cache."""

COMPILE_AFTER_S = 2.0
"""Processor time in plain Python before machine code is compiled, if the cache does not have it."""

ANNOUNCEMENT = "compiling the explorer, once on this machine; until then the search is slow, and has no time limit"

LOADED: set[str] = set()
"""Modes whose machine code this process has loaded."""


@contextmanager
def interpreting(enabled: bool = True) -> Iterator[None]:
    """Run the kernels in a block as plain Python."""
    token = IS_INTERPRETED.set(enabled)
    try:
        with np.errstate(over="ignore"):  # hashes overflow on purpose
            yield
    finally:
        IS_INTERPRETED.reset(token)


class Compilation:
    """Decides how the kernels of one search run. The time until they are compiled does not count for `budget`."""

    def __init__(self, mode: str, budget: Budget) -> None:
        self._mode = mode
        self._budget = budget
        self._forced = os.environ.get("RAFTPROOF_KERNELS")
        self._compiler: subprocess.Popen[bytes] | None = None
        self._start = time.process_time()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run a search in this block. Its time limit is paused until the switch to machine code."""
        will_switch = self._forced not in ("compiled", "interpreted") and self._mode not in LOADED
        if will_switch:
            self._budget.pause()
        try:
            with interpreting(will_switch or self._forced == "interpreted"):
                yield
        finally:
            self._budget.resume()

    def advance(self) -> None:
        """Start the compiler, or switch to machine code, if that is due. Call it between two calls of kernels."""
        cpu_time_s = time.process_time() - self._start
        if not IS_INTERPRETED.get() or self._forced == "interpreted" or cpu_time_s < LOAD_AFTER_S:
            return
        # If the compiler has failed, or cannot start, the switch compiles in this process, which shows the error.
        compiler_has_ended = self._compiler is not None and self._compiler.poll() is not None
        if is_compiled(self._mode) or compiler_has_ended:
            self._switch()
        elif self._compiler is None and cpu_time_s >= COMPILE_AFTER_S:
            if not self._budget.note(ANNOUNCEMENT):
                logging.getLogger("raftproof").warning("raftproof: %s", ANNOUNCEMENT)
            self._compiler = start_compiler(self._mode)
            if self._compiler is None:
                self._switch()

    def _switch(self) -> None:
        LOADED.add(self._mode)
        IS_INTERPRETED.set(False)
        self._budget.resume()


def start_compiler(mode: str) -> subprocess.Popen[bytes] | None:
    """Start a process that compiles the kernels of a mode into the cache; return None if that is impossible.

    The process outlives the search, and this program too. Otherwise a user whose searches are shorter than the
    compilation would pay for a part of it in run after run. It shares no stream with this program, so a pipe that reads
    our output does not wait for it, and it has its own session, so Ctrl-C does not reach it.
    """
    if cache_folder() is None:
        return None
    try:
        compiler = subprocess.Popen(
            [sys.executable, "-P", "-m", "raftproof.engine.precompile", mode],
            env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
    except OSError:
        return None
    threading.Thread(target=compiler.wait, daemon=True).start()  # leaves no zombie
    return compiler
