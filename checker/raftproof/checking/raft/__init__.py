"""Raft as a model for the checker: the implementation wrapped as a `System`, with its properties and mutants.

- The model: `bounds` limits its size, `process` runs one server, `system` joins the servers and records their history,
  and `symmetry` permutes them. `labels` describes their steps.
- `properties`: the invariants, the refinement of the specification, and reachability. `liveness` has the properties
  that start their own runs, and `selection` finds properties by name.
- Variants of the core's rules: `mutants` contains known bugs, and `rules` loads your own.
- `check` has the route that every check takes. Its callers are the `suite` of small explorations with its `coverage`,
  `mutant_checks`, and the table of `fault_tolerance`.
- Instead of a check: random `walks` with the rates of `simulation`.
"""

from typing import TYPE_CHECKING

from raftproof.common.imports import lazy_exports

if TYPE_CHECKING:
    from raftimpl.core.raft import Raft
    from raftproof.checking.raft.bounds import Bounds
    from raftproof.checking.raft.mutants import MUTANTS, Mutant, mutant_named
    from raftproof.checking.raft.notation import RaftLabels
    from raftproof.checking.raft.properties import SAFETY, raft_properties, safety
    from raftproof.checking.raft.stages.pipeline import check_raft
    from raftproof.checking.raft.system import raft_system

__all__ = [
    "MUTANTS",
    "SAFETY",
    "Bounds",
    "Mutant",
    "Raft",
    "RaftLabels",
    "check_raft",
    "mutant_named",
    "raft_properties",
    "raft_system",
    "safety",
]

__getattr__ = lazy_exports(
    __name__, __all__, ("bounds", "system", "notation", "mutants", "properties", "stages.pipeline")
)
