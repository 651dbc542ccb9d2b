"""The default suite of `raftproof check`: `explorations` defines it, `runs` executes it, and `results` sums it up.

`selection` finds explorations by name.
For changed rules, `rule_comparison` finds out where they differ, `ordering` chooses the explorations that run early,
and `sampling` adds random runs.
"""

from raftproof.checking.raft.suite.explorations import BY_HAND, SAMPLED, SUITE, Exploration

__all__ = ["BY_HAND", "SAMPLED", "SUITE", "Exploration"]
