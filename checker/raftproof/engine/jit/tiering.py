"""Starts a search in plain Python, and switches to machine code when that pays.

On a new machine, another process compiles while the search continues. The moment of the switch changes no result.
RAFTPROOF_KERNELS=compiled or RAFTPROOF_KERNELS=interpreted fixes the way.
"""

import logging
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import numpy as np

from raftproof.budget import Budget
from raftproof.engine.jit.kernel import IS_INTERPRETED, cache_folder
from raftproof.model import Send, Step, System, recoverable

LOAD_AFTER_S, COMPILE_AFTER_S = 0.1, 2.0
"""Processor time in plain Python before machine code is loaded from the cache, or compiled."""

ANNOUNCEMENT = "compiling the explorer, once on this machine; until then the search is slow, and has no time limit"

LOADED: set[str] = set()
"""Modes whose machine code this process has loaded."""


@contextmanager
def interpreting(is_wanted: bool = True) -> Iterator[None]:
    """Run the kernels in a block as plain Python."""
    token = IS_INTERPRETED.set(is_wanted)
    try:
        with np.errstate(over="ignore"):  # hashes overflow on purpose
            yield
    finally:
        IS_INTERPRETED.reset(token)


class Compilation:
    """Decides how the kernels of one search run. The time until they are compiled does not count for `budget`."""

    def __init__(self, mode: str, budget: Budget) -> None:
        self._mode, self._budget = mode, budget
        self._way = os.environ.get("RAFTPROOF_KERNELS")
        self._compiler: subprocess.Popen[bytes] | None = None
        self._start = time.process_time()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Enclose the search. If it ends first, the compiler is stopped; finished kernels stay in the cache."""
        is_slow = self._way not in ("compiled", "interpreted") and self._mode not in LOADED
        if is_slow:
            self._budget.pause()
        try:
            with interpreting(is_slow or self._way == "interpreted"):
                yield
        finally:
            self._budget.resume()
            if self._compiler:
                self._compiler.kill()
                self._compiler.wait()

    def advance(self) -> None:
        """Start the compiler, or switch to machine code, if that is due. Call it between two calls of kernels."""
        spent = time.process_time() - self._start
        if not IS_INTERPRETED.get() or self._way == "interpreted" or spent < LOAD_AFTER_S:
            return
        folder = cache_folder()
        if (folder and (folder / f"{self._mode}.ready").exists()) or (
            self._compiler and self._compiler.poll() is not None
        ):
            self._switch()
        elif not self._compiler and spent >= COMPILE_AFTER_S:
            if not self._budget.note(ANNOUNCEMENT):
                logging.getLogger("raftproof").warning("raftproof: %s", ANNOUNCEMENT)
            if folder:
                self._start_compiler()
            if not self._compiler:
                self._switch()

    def _start_compiler(self) -> None:
        """Start the other process. If it fails, this process compiles, and shows the error."""
        command = [sys.executable, "-P", "-c", f"from {__name__} import compile_mode; compile_mode({self._mode!r})"]
        environment = os.environ | {"RAFTPROOF_KERNELS": "compiled", "PYTHONPATH": os.pathsep.join(sys.path)}
        with suppress(OSError):
            self._compiler = subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL)

    def _switch(self) -> None:
        LOADED.add(self._mode)
        IS_INTERPRETED.set(False)
        self._budget.resume()


class Sample:
    """A process with enough states and messages to need all kernels."""

    def initial(self, pid: int) -> int:
        return 0

    def inputs(self, state: int) -> tuple[int, ...]:
        return (0, 1) if state < 12 else ()

    def step(self, state: int, input: Any) -> Step | None:
        return Step(state + 1, (Send(0, (state, input)),)) if isinstance(input, int) else None


def compile_mode(mode: Any) -> None:
    """Compile the kernels of a mode by using them, and record that in the cache."""
    from raftproof.engine.checking import check

    goals = [recoverable("End", lambda state: state == 12)] if mode == "exact" else []
    if check(System([Sample()]), goals, mode=mode).complete and (folder := cache_folder()):
        (folder / f"{mode}.ready").touch()
