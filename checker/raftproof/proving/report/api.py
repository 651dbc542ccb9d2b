"""The text that `print` and `describe` show for the result of a proof."""

from raftproof.proving.quorum.change_plans import PlanResult
from raftproof.proving.quorum.size_rule_safety import RuleResult
from raftproof.proving.quorum.smallest_cluster import SmallestResult
from raftproof.proving.quorum.zone_survival import DeploymentResult
from raftproof.proving.report.quorums import deployment_report, plan_report, rule_report, smallest_report
from raftproof.proving.results import ProofResult


def proof_text(result: ProofResult) -> str:
    """Return the report, whose first paragraph is the verdict. It is complete, because Python has no --verbose."""
    match result:
        case RuleResult():
            return rule_report(result, verbose=True).text
        case DeploymentResult():
            return deployment_report(result, verbose=True).text
        case PlanResult():
            return plan_report(result, None, verbose=True).text
        case SmallestResult():
            return smallest_report(result, verbose=True).text

    # This module loads all provers, which a question about quorums does not need.
    from raftproof.proving.report.theorems import theorems_text

    return theorems_text(result)
