"""Raft as a model for the checker: the implementation wrapped as a `System`, with its properties and mutants.

- The model: `bounds` limits its size, `process` runs one server, `system` joins the servers and records their history,
  and `symmetry` permutes them. `labels` describes their steps.
- `properties`: the invariants, the refinement of the specification, and reachability. `selection` finds them by name.
- Variants of the core's rules: `mutants` contains known bugs, `mutant_checks` explores them, and `rules` loads your
  own.
- Ways to check: the `suite` of small explorations with its `coverage`; one large exploration in
  `case_split`; random `walks` with the rates of `simulation`; the table of `fault_tolerance`.
"""

from raftproof.raft.bounds import Bounds
from raftproof.raft.labels import RaftLabels
from raftproof.raft.mutants import MUTANTS, Mutant, mutant_named
from raftproof.raft.properties import SAFETY, raft_properties, safety
from raftproof.raft.system import raft_system

__all__ = [
    "MUTANTS",
    "SAFETY",
    "Bounds",
    "Mutant",
    "RaftLabels",
    "mutant_named",
    "raft_properties",
    "raft_system",
    "safety",
]
