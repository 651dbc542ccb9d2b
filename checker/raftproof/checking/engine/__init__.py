"""Engines that explore every behaviour of a system. No engine knows Raft.

Read `semantics` first, which computes the successors of a state. Continue with `reference_search` (the simplest
search), `interface` (what all searches provide), `modes` (the order in which they are tried), and `runner` (the
function `check`, which runs them).

- Faster searches: `abstraction`, `subsumption`, and `bfs` with its `tables` and `jit`. They use `symmetry`.
- Properties: `property_monitor` for safety, `liveness` and `fair_cycles` for liveness and deadlock.
- Models of `shared_variables`: `shared_variable_search`.
- After a search: `counterexamples` and `shrinking` replay events with `execution`, `audit` looks for mistakes in the
  model, and `result` defines what a check returns.
- Other ways to explore: `simulation` (random walks), `tour` (along one scripted run), `case_split` (in several
  processes), `graph` (as a graph).
"""

from typing import TYPE_CHECKING

from raftproof.common.resource_limits import Limit, LimitKind, SearchProgress
from raftproof.common.safe_imports import lazy_exports

if TYPE_CHECKING:
    from raftproof.checking.engine.graph import TooManyStatesError
    from raftproof.checking.engine.modes import MODES, Mode
    from raftproof.checking.engine.result import (
        Counterexample,
        Event,
        GlobalState,
        PropertyResult,
        Result,
        Unused,
    )
    from raftproof.checking.engine.runner import check
    from raftproof.checking.engine.simulation.scheduler import Faults
    from raftproof.checking.engine.simulation.walks import SimulatedProperty, Simulation, simulate

__all__ = [
    "MODES",
    "Counterexample",
    "Event",
    "Faults",
    "GlobalState",
    "Limit",
    "LimitKind",
    "Mode",
    "PropertyResult",
    "Result",
    "SearchProgress",
    "SimulatedProperty",
    "Simulation",
    "TooManyStatesError",
    "Unused",
    "check",
    "simulate",
]

__getattr__ = lazy_exports(
    __name__, __all__, ("result", "modes", "runner", "graph", "simulation.scheduler", "simulation.walks")
)
