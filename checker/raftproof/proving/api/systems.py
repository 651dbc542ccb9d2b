"""The constructors of quorum systems, from which a user builds the rule of a `Deployment`."""

from raftproof.quorum_rules.systems import QuorumSystem, all_of, any_of, at_least, majority_of

__all__ = ["QuorumSystem", "all_of", "any_of", "at_least", "majority_of"]
