from .api.code import CodeProof as CodeProof, prove_code as prove_code
from .api.deployments import (
    DeploymentResult as DeploymentResult,
    PlanResult as PlanResult,
    SmallestResult as SmallestResult,
    check_deployment as check_deployment,
    plan_change as plan_change,
    smallest_deployment as smallest_deployment,
)
from .api.liveness import prove_liveness as prove_liveness
from .api.quorums import (
    QuorumProof as QuorumProof,
    RuleResult as RuleResult,
    check_quorum_rule as check_quorum_rule,
    prove_quorums as prove_quorums,
)
from .api.safety import SafetyProof as SafetyProof, prove_raft as prove_raft
from .api.systems import (
    QuorumSystem as QuorumSystem,
    all_of as all_of,
    any_of as any_of,
    at_least as at_least,
    majority_of as majority_of,
)
from .code.theorems import CodeOptions as CodeOptions
from .quorum.deployments import Deployment as Deployment, read_zones as read_zones
from .quorum.domain_hierarchy import Loss as Loss
from .quorum.size_rule_safety import DisjointQuorums as DisjointQuorums
from .results import TheoremResult as TheoremResult, conclusion_of as conclusion_of
from .smtlib import CollectedQueries as CollectedQueries, collect_queries as collect_queries
