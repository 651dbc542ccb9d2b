from .code.theorems import CodeOptions as CodeOptions, CodeProof as CodeProof, prove_code as prove_code
from .liveness.theorems import prove_liveness as prove_liveness
from .quorum.change_plans import PlanResult as PlanResult, plan_change as plan_change
from .quorum.deployments import Deployment as Deployment, read_zones as read_zones
from .quorum.domain_hierarchy import Loss as Loss
from .quorum.size_rule_safety import (
    DisjointQuorums as DisjointQuorums,
    RuleResult as RuleResult,
    check_quorum_rule as check_quorum_rule,
)
from .quorum.smallest_cluster import SmallestResult as SmallestResult, smallest_deployment as smallest_deployment
from .quorum.systems import (
    QuorumSystem as QuorumSystem,
    all_of as all_of,
    any_of as any_of,
    at_least as at_least,
    majority_of as majority_of,
)
from .quorum.theorems import QuorumProof as QuorumProof, prove_quorums as prove_quorums
from .quorum.zone_survival import DeploymentResult as DeploymentResult, check_deployment as check_deployment
from .results import TheoremResult as TheoremResult, conclusion_of as conclusion_of
from .safety.induction import SafetyProof as SafetyProof, prove_raft as prove_raft
from .smtlib import CollectedQueries as CollectedQueries, collect_queries as collect_queries
