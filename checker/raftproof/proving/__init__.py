"""Proves that quorums overlap, that Raft is safe, and that the core is safe and live, for every cluster size.

Read `plan` first. It chooses the `stages` of a proof, which use these packages:

- `quorum` proves that quorums intersect, and checks deployments.
- `safety` assumes that intersection, and proves the specification `raftspec` by induction.
- `code` proves that the Python code refines the specification. `interpreter` executes the code on Z3 terms for it.
- `liveness` proves that a cluster of this code with a live quorum answers all requests.

`report` describes the results. `export` prints the specification as Markdown or TLA+, and `smtlib` exports the queries
of all proofs for another solver.

Each exported name is imported on first use, so that a question about quorums does not load the provers of the code.
"""

from typing import TYPE_CHECKING, Any

from raftproof.common.report import hooks
from raftproof.common.safe_imports import lazy_exports

if TYPE_CHECKING:
    from raftproof.proving.code.theorems import CodeOptions, CodeProof, prove_code
    from raftproof.proving.liveness.theorems import prove_liveness
    from raftproof.proving.quorum.change_plans import PlanResult, plan_change
    from raftproof.proving.quorum.deployments import Deployment, read_zones
    from raftproof.proving.quorum.domain_hierarchy import Loss
    from raftproof.proving.quorum.size_rule_safety import DisjointQuorums, RuleResult, check_quorum_rule
    from raftproof.proving.quorum.smallest_cluster import SmallestResult, smallest_deployment
    from raftproof.proving.quorum.systems import QuorumSystem, all_of, any_of, at_least, majority_of
    from raftproof.proving.quorum.theorems import QuorumProof, prove_quorums
    from raftproof.proving.quorum.zone_survival import DeploymentResult, check_deployment
    from raftproof.proving.results import TheoremResult, conclusion_of
    from raftproof.proving.safety.induction import SafetyProof, prove_raft
    from raftproof.proving.smtlib import CollectedQueries, collect_queries

__all__ = [
    "CodeOptions",
    "CodeProof",
    "CollectedQueries",
    "Deployment",
    "DeploymentResult",
    "DisjointQuorums",
    "Loss",
    "PlanResult",
    "QuorumProof",
    "QuorumSystem",
    "RuleResult",
    "SafetyProof",
    "SmallestResult",
    "TheoremResult",
    "all_of",
    "any_of",
    "at_least",
    "check_deployment",
    "check_quorum_rule",
    "collect_queries",
    "conclusion_of",
    "majority_of",
    "plan_change",
    "prove_code",
    "prove_liveness",
    "prove_quorums",
    "prove_raft",
    "read_zones",
    "smallest_deployment",
]

_MODULES = (
    "results",
    "smtlib",
    "quorum.systems",
    "quorum.domain_hierarchy",
    "quorum.deployments",
    "quorum.zone_survival",
    "quorum.change_plans",
    "quorum.smallest_cluster",
    "quorum.theorems",
    "quorum.size_rule_safety",
    "safety.induction",
    "code.theorems",
    "liveness.theorems",
)
"""The modules that define the exported names, with the slowest to import last."""

__getattr__ = lazy_exports(__name__, __all__, _MODULES)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})


@hooks.PROOF_TEXT.connect
def _proof_text(result: Any) -> str:
    from raftproof.proving.report.api import proof_text

    return proof_text(result)
