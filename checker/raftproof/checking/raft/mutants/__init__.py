"""Mutants: bugs from real Raft implementations, each as one changed rule, and harmless changes that must pass."""

# The modules fill the catalogue, in this order.
from raftproof.checking.raft.mutants import safety, situations, contract, liveness, joint, flow, timing, harmless  # noqa: F401  # isort: skip
from raftproof.checking.raft.mutants.catalogue import MUTANTS, ONLY_LIVENESS, Mutant, mutant_named

__all__ = ["MUTANTS", "ONLY_LIVENESS", "Mutant", "mutant_named"]


def __getattr__(name: str) -> type:
    """Return a mutant, so that `--rules raftproof.checking.raft.mutants:ForgetLog` needs no other module."""
    for mutant in MUTANTS.values():
        if mutant.variant.__name__ == name:
            return mutant.variant
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
