"""The suite of `raftproof check`: its `explorations`, their `runs` on workers, and the sum of their `results`."""

from raftproof.raft.suite.explorations import BY_HAND, SUITE, Exploration

__all__ = ["BY_HAND", "SUITE", "Exploration"]
