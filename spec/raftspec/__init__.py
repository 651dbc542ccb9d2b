"""The formal specification of Raft, against which the implementation is model-checked and proved.

Read `raft` first. It defines the actions and safety properties in the formula language of `logic`. `invariant` and
`proof` contain the safety proof, and `universe` defines small clusters on which the specification can be executed.
`properties` is the catalogue of named properties. `quorum` (quorum sizes) and `keyvalue` (the key-value store's
semantics) are plain Python. A design that differs from Raft extends the specification with the names in `vocabulary`,
within the limits that `extension` sets. Most designs need not, because `permissive` already allows their steps.
"""

from raftspec.quorum import fault_tolerance, majority

__all__ = ["fault_tolerance", "majority"]

__version__ = "0.4.0"
