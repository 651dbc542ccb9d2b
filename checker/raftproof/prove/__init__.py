"""Z3 proofs for every cluster size: quorums, custom quorum rules, the safety of Raft, and the core's code.

`quorum` proves that quorums intersect. `safety` assumes this, and proves the specification `raftspec` by induction.
`code` proves that the Python code refines that specification. `export` prints it as Markdown or TLA+.
"""

from raftproof.prove.code.theorems import CodeOptions, CodeProof, prove_code
from raftproof.prove.quorum.rules import DisjointQuorums, RuleResult, check_quorum_rule
from raftproof.prove.quorum.theorems import prove_quorums
from raftproof.prove.quorum.weights import WeightsResult, check_weights
from raftproof.prove.results import Outcome, verdict_of
from raftproof.prove.safety.induction import SafetyProof, prove_raft

__all__ = [
    "CodeOptions",
    "CodeProof",
    "DisjointQuorums",
    "Outcome",
    "RuleResult",
    "SafetyProof",
    "WeightsResult",
    "check_quorum_rule",
    "check_weights",
    "prove_code",
    "prove_quorums",
    "prove_raft",
    "verdict_of",
]
