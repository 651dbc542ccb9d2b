"""Compiles the kernels of one mode into the cache: `python -m raftproof.engine.precompile subsumption`.

A large search on a new machine starts this program in the background; see `jit/tiering.py`. numba compiles a kernel
for the argument types of its first call, so the simplest way to compile all kernels is to run a small search.
"""

import os
import sys
from typing import Any

from raftproof.engine.checking import MODES, Mode, check
from raftproof.engine.jit.cache import is_compiled, locked, mark_compiled
from raftproof.model import Send, Step, System, recoverable

LAST_STATE = 12


class SampleProcess:
    """A process with enough states and messages to need all kernels."""

    def initial(self, pid: int) -> int:
        return 0

    def inputs(self, state: int) -> tuple[int, ...]:
        return (0, 1) if state < LAST_STATE else ()

    def step(self, state: int, input: Any) -> Step | None:
        return Step(state + 1, (Send(0, (state, input)),)) if isinstance(input, int) else None


def compile_mode(mode: Mode) -> None:
    """Compile the kernels of a mode, unless another process does so first."""
    with locked(mode):
        if is_compiled(mode):
            return
        goals = [recoverable("End", lambda state: state == LAST_STATE)] if mode == "bfs" else []
        if check(System([SampleProcess()]), goals, mode=mode).complete:
            mark_compiled(mode)


if __name__ == "__main__":
    os.environ["RAFTPROOF_KERNELS"] = "compiled"
    for wanted in MODES:
        if wanted in sys.argv[1:]:
            compile_mode(wanted)
