"""Merging mode: explores all states with the same summaries and ghost as one; see docs/design/exploration.md.

A *merged state* has a set of nodes for each process, and the messages of all its states. It stands for every
combination of these nodes, so it includes unreachable states. The merged states grow until no step leaves them. Then
they are an inductive invariant, and a property that is true of them is true of all behaviours (trace partitioning:
Rival and Mauborgne, "The trace partitioning abstract domain", TOPLAS 2007).

The converse is false: a violation or a witness in a merged state may be unreachable. So this search reports no
violations, and accepts witnesses only from real behaviours.

As in `raftproof.engine.tables`, which defines *node*, *notice* and *permutation*, every value is a number. Here
summaries and sets are numbers too. The same few sets occur in many merged states, so functions of them are cached.

`search` has the merged states, `local_search` the steps of one process in one of them, and `evaluator` the properties.
"""
