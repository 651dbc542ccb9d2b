"""Random schedules as *tapes*: lists of operations that are relative to the state of the cluster.

An operation says "propose at the newest leader" or "deliver up to five messages", so any list of operations is a legal
schedule, and a tape can be written, cut and extended without a cluster. docs/reference/tapes.md describes the format.

- `operations` defines the format, and `interpreter` its meaning.
- `generator` writes tapes. `features` describes the states that a tape reaches, and `corpus` keeps the rare ones.
- `kits` lets an adapter play tapes in its own process, and `suspicions` selects the tapes that the oracle must judge.
"""
