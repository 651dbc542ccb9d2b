"""Z3 proofs for every cluster size: quorums, custom quorum rules, and the safety of Raft.

`quorum` proves that quorums intersect. `safety` assumes this, and proves the specification `raftspec` by induction.
`export` prints that specification as Markdown or TLA+.
"""

from raftproof.prove.quorum.rules import DisjointQuorums, RuleResult, check_quorum_rule
from raftproof.prove.quorum.theorems import prove_quorums
from raftproof.prove.quorum.weights import WeightsResult, check_weights
from raftproof.prove.results import Outcome, verdict_of
from raftproof.prove.safety.induction import SafetyProof, prove_raft

__all__ = [
    "DisjointQuorums",
    "Outcome",
    "RuleResult",
    "SafetyProof",
    "WeightsResult",
    "check_quorum_rule",
    "check_weights",
    "prove_quorums",
    "prove_raft",
    "verdict_of",
]
