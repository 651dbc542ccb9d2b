"""The default suite of `raftproof check`: `explorations` defines it, `runs` executes it, and `results` sums it up."""

from raftproof.raft.suite.explorations import BY_HAND, SUITE, Exploration

__all__ = ["BY_HAND", "SUITE", "Exploration"]
