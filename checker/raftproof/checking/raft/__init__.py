"""Raft as a model for the checker: the implementation wrapped as a `System`, with its properties and mutants.

Read `process` first, which runs one server, and then `system`, which joins the servers and records their history.

- The rest of the model: `bounds` limits its size, `symmetry` permutes the servers, `term_by_term` adapts the model to
  the search that explores one term at a time, and `notation` formats states and steps.
- `properties`: the invariants, the refinement of the specification, and reachability. They read states through
  `property_views`. `liveness` has the properties that start their own runs, and `property_selection` finds properties
  by name.
- Variants of the core's rules: `mutants` contains known bugs, and `rules_loader` loads your own.
- `stages` takes a check from its bounds to its verdict. Its callers are the `suite` of small explorations with its
  `coverage`, `mutant_checks`, and the table of `fault_tolerance`.
- Single runs: `walk_runner` takes random events at the rates in `walk_setup`, and `macro_steps` takes whole elections
  and writes.
"""

from typing import TYPE_CHECKING

from raftproof.common.safe_imports import lazy_exports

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
