"""Raft for the checker: the implementation as a System, its properties, its mutants.

- The model: `bounds` limits it, `process` runs one server, `system` joins the servers and records their history, and
  `symmetry` permutes them. `labels` puts their steps into words.
- `properties`: the invariants, the refinement of the specification, and reachability. `selection` finds them by name.
- Other rules than the core's: `mutants` has known bugs, `mutant_checks` explores them, and `rules` loads your own.
- Ways to check: the `suite` of small explorations with its `suite_results` and its `coverage`; one large exploration in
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
