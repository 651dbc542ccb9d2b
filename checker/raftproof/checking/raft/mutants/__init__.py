"""Mutants: bugs from real Raft implementations, each as one changed rule, and harmless changes that must pass.

Read `catalogue` first, which defines how a mutant is declared. The other modules contain the mutants, by topic.
"""

# The modules fill the catalogue, in this order.
from raftproof.checking.raft.mutants import safety  # noqa: F401  # isort: skip
from raftproof.checking.raft.mutants import rare_situations  # noqa: F401  # isort: skip
from raftproof.checking.raft.mutants import contract  # noqa: F401  # isort: skip
from raftproof.checking.raft.mutants import liveness  # noqa: F401  # isort: skip
from raftproof.checking.raft.mutants import joint  # noqa: F401  # isort: skip
from raftproof.checking.raft.mutants import flow  # noqa: F401  # isort: skip
from raftproof.checking.raft.mutants import timing  # noqa: F401  # isort: skip
from raftproof.checking.raft.mutants import harmless  # noqa: F401  # isort: skip
from raftproof.checking.raft.mutants.catalogue import MUTANTS, ONLY_LIVENESS, Mutant, mutant_named

__all__ = ["MUTANTS", "ONLY_LIVENESS", "Mutant", "mutant_named"]


def __getattr__(name: str) -> type:
    """Return a mutant, so that `--rules raftproof.checking.raft.mutants:ForgetLog` needs no other module."""
    for mutant in MUTANTS.values():
        if mutant.variant.__name__ == name:
            return mutant.variant
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
