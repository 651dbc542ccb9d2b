"""Abstraction mode: explores all states with the same abstraction keys and ghost as one.

The *key* of a process comes from `System.abstraction_key`. docs/design/exploration.md has the argument for safety.

An *abstract state* has a set of nodes for each process, and the messages of all its states. It stands for every
vector of these nodes, so it includes unreachable states. The abstract states grow until no step leaves them. Then
they are an inductive invariant, and a property that is true of them is true of all behaviours (trace partitioning:
Rival and Mauborgne, "The trace partitioning abstract domain", TOPLAS 2007).

The converse is false: a violation or a witness in an abstract state may be unreachable. So this search reports no
violations, and accepts witnesses only from real behaviours.

As in `raftproof.engine.tables`, which defines *node*, *label* and *permutation*, every value is a number. Here
keys and sets are numbers too. The same few sets occur in many abstract states, so functions of them are cached.

`search` has the abstract states, `local_search` the steps of one process in one of them, and `evaluator` the
properties.
"""
