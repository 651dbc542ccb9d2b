"""The specification of Raft: the implementation calls it, the checker and the proofs check it.

Read `raft` first: the actions and the safety properties, in the language of `logic`. `invariant` and `proof` are the
argument for its safety, and `universe` has finite clusters on which it can be executed. `properties` is the catalogue
of all property names. `quorum` and `keyvalue` are plain Python.
"""

__version__ = "0.1.0"
