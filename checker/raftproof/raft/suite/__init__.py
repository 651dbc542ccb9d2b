"""The default suite of `raftproof check`: `explorations` defines it, `runs` executes it, and `results` sums it up.

`sampling` has the random runs for changed rules.
"""

from raftproof.raft.suite.explorations import BY_HAND, SAMPLED, SUITE, Exploration

__all__ = ["BY_HAND", "SAMPLED", "SUITE", "Exploration"]
