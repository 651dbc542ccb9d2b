"""The suite of small explorations that `raftproof check` runs if it is given no bounds.

Read `explorations` first, which defines the suite. `selection` finds explorations by name, `runner` executes them, and
`results` combines their results.

For changed rules, `sampling` adds random runs.
"""

from raftproof.checking.raft.suite.explorations import BY_HAND, SAMPLED, SUITE, Exploration

__all__ = ["BY_HAND", "SAMPLED", "SUITE", "Exploration"]
