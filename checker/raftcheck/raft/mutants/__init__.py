"""Bugs that real implementations of Raft had, each as one changed rule, and harmless changes that must pass."""

from raftcheck.raft.mutants.catalogue import MUTANTS, PROGRESS, Mutant, mutant_named

# The modules fill the catalogue, in this order.
from raftcheck.raft.mutants import safety, contract, progress, harmless  # noqa: F401  # isort: skip

__all__ = ["MUTANTS", "PROGRESS", "Mutant", "mutant_named"]
