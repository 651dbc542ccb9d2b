"""The questions about deployments in zones, and their results."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from raftproof.common.argument_checks import checks_arguments
from raftproof.proving.api.base import ProofResult
from raftproof.proving.quorum.change_plans import PlanResultData, search_plans
from raftproof.proving.quorum.deployments import Deployment
from raftproof.proving.quorum.domain_hierarchy import Loss
from raftproof.proving.quorum.smallest_cluster import SmallestResultData, search_smallest
from raftproof.proving.quorum.zone_survival import DeploymentResultData, Probability, examine_deployment
from raftproof.quorum_rules.sizes import QuorumRule


@dataclass(frozen=True)
class DeploymentResult(DeploymentResultData, ProofResult):
    """The result of `check_deployment`: whether a cluster's quorums overlap, and which outages the cluster survives.

    An outage can cost the cluster any of three abilities: electing a leader ("elect"), committing entries ("commit")
    and keeping committed data ("durability"). If you defined read and write quorums, "read" and "write" are abilities
    too. An ability survives only if it does so whatever the logs contain. If elections and commits have different
    quorums, "commit" says only that a commit quorum remains, so a cluster that has lost its leader needs "elect" too.

    The `verdict` is one of the following:

    - "proved": the quorums overlap, and the cluster survives the required outages.
    - "refuted": at least one of those checks failed.
    - "vacuous": even all servers together do not form a quorum.
    - "inconclusive": the search reached its limit, so the attributes are incomplete, or `cluster_conditions` are open.

    Attributes:
        required: The outages that the cluster must survive, as `Loss` objects. For example, `Loss(zones=1)` means
            that any one zone fails.
        outcomes: The result of each individual check.
        counterexample: Two quorums that should overlap but do not, or None.
        failures: Examples of the outages that the cluster does not survive. For instance,
            `failures[Loss(zones=1)]["elect"]` names a zone whose failure prevents elections, or is None if there is no
            such zone.
        resilience: For each ability, the number of server failures tolerated. `resilience["commit"] == 2` means that
            the cluster can still commit after any two servers fail. The value is -1 if the ability is already lost,
            for example because you marked too many servers as down.
        availability: For each ability, such as "elect" or "commit", the probability that it works, given your failure
            probabilities. The extra key "serve" gives the probability that all operations work at once. With
            witnesses, these are lower bounds, because a failure that may block an election counts as an outage.
        cluster_conditions: The reasons why the result may be false for the real cluster that the deployment describes.
    """

    def __str__(self) -> str:
        from raftproof.proving.report.quorum.deployments import deployment_report

        return deployment_report(self, verbose=True).text


@checks_arguments
def check_deployment(
    deployment: Deployment,
    survive: str | Loss | Collection[Loss | str] = (),
    server_failure: Probability | Mapping[str, Probability] | None = None,
    zone_failure: Probability | Mapping[str, Probability] | None = None,
) -> DeploymentResult:
    """Check that the quorums of a deployment overlap, and find out which failures it survives.

    Args:
        deployment: The servers, their zones, and the quorum rules.
        survive: The failures that the deployment must survive, such as "zone" (any one zone is lost), "zone+server" (a
            zone and one more server are lost) or "2 servers".
        server_failure: The probability that a server is down: one value for all servers, or a mapping by name.
        zone_failure: The probability that a whole zone is down: one value for all zones, or a mapping by name. The
            mapping may also name regions and racks. If you pass `zone_failure` or `server_failure`, the result includes
            the deployment's availability.

    Returns:
        The verdict, and which failures the deployment survives. Even if you omit `survive`, the result covers
        "server", "rack", "zone", "region" and "zone+server", where these apply to the deployment.

    Raises:
        UsageError: An entry of `survive` or a probability is invalid.

    Examples:
        >>> from raftproof.proving import read_zones
        >>> result = check_deployment(Deployment(read_zones("2,2,1")), survive=["zone"], server_failure=0.1)
        >>> result.verdict, result.survives("zone+server"), float(result.availability["serve"])
        ('proved', False, 0.99144)
    """
    data = examine_deployment(deployment, survive, server_failure, zone_failure)
    return DeploymentResult(**vars(data))


@dataclass(frozen=True)
class PlanResult(PlanResultData, ProofResult):
    """The result of `plan_change`, which searches for a plan: a sequence of steps that changes a cluster's members.

    The `verdict` is "proved" if a safe plan exists, "refuted" if none exists, and "inconclusive" if the search could
    not decide. For etcd, the verdict is also "inconclusive" if etcd may refuse the plan. If the members were read from
    `etcdctl member list`, "refuted" can also mean that etcd would refuse every safe plan.

    Attributes:
        survive: The failures that the cluster must survive at every stage of the change, such as losing any one zone.
        plans: The plans that were tried, simplest first. If the initial or the target cluster is itself unsafe, there
            is only one item, and its `flaw` says why.
        has_no_order: True if adding and removing the servers one at a time is unsafe in every order.
        inconclusive_reason: Why the search gave up, if it did.
        temporary: The zones that have room for a temporary server during the change. For example, `("east", "east")`
            allows two temporary servers in the zone "east".
        etcd_refuses_all: True if safe plans exist, but each of them would be refused by at least one version of etcd.
        is_for_etcd: Whether etcd has to accept the plan, because joint consensus was ruled out or etcd's members were
            given.
        cluster_conditions: The reasons why the result may be false for the real cluster that `start` describes.
    """

    def __str__(self) -> str:
        from raftproof.proving.report.quorum.plans import plan_report

        return plan_report(self, None, verbose=True).text


@checks_arguments
def plan_change(
    start: Deployment,
    end: Deployment,
    survive: str | Loss | Collection[Loss | str] | None = None,
    joint: bool = True,
    temporary: Sequence[str] | None = None,
) -> PlanResult:
    """Find a safe sequence of membership changes from one deployment to another, or prove that none exists.

    Args:
        start: The current deployment, including which servers are down. Servers in the two deployments are matched by
            name.
        end: The target deployment.
        survive: The failures that the cluster must survive at every stage of the change, such as "zone" (any one zone
            fails) or "2 servers". The default list is "server", "rack", "zone", "region" and "zone+server", minus any
            failure that `start` or `end` cannot survive.
        joint: Whether a plan may use joint consensus. Pass False for etcd, whose API supports only single-server
            changes. The verdict is then "proved" only if etcd also accepts every step of the plan.
        temporary: The zones in which the plan may add a temporary server, as a last resort. For example,
            `["east", "east"]` allows two temporary servers in the zone "east", which may be a new zone. The default
            allows one in each zone of `start` and `end`.

    Returns:
        A result with the `verdict`, the safe `plan` if one was found, and all the `plans` that were tried.

    Raises:
        UsageError: An item of `survive` is invalid, `start` and `end` are the same, or a server is in a different zone
            in `end` than in `start`.

    Examples:
        >>> from raftproof.proving import read_zones
        >>> three = Deployment(read_zones("1,1,1"))
        >>> [(plan.name, plan.flaw is None) for plan in plan_change(three, three.with_replaced(["s0"])).plans]
        [('add first', False), ('remove first', False), ('joint consensus', True)]
        >>> broken = Deployment(three.zones, down=["s0"])
        >>> [stage.step for stage in plan_change(broken, broken.with_replaced(["s0"])).plan.stages]
        ['remove s0', 'add s3 in z0']
    """
    data = search_plans(start, end, survive, joint, temporary)
    return PlanResult(**vars(data))


@dataclass(frozen=True)
class SmallestResult(SmallestResultData, ProofResult):
    """The result of `smallest_deployment`.

    `placements` shows how the number of servers that you need depends on the number of zones. The first item is the
    smallest deployment in one zone, the second item is the smallest deployment in at most two zones, and so on.
    """

    def __str__(self) -> str:
        from raftproof.proving.report.quorum.smallest import smallest_report

        return smallest_report(self, verbose=True).text


@checks_arguments
def smallest_deployment(
    survive: str | Loss | Collection[Loss | str],
    max_zones: int = 5,
    rule: QuorumRule | None = None,
    *,
    election_rule: QuorumRule | None = None,
    commit_rule: QuorumRule | None = None,
    read_rule: QuorumRule | None = None,
    write_rule: QuorumRule | None = None,
) -> SmallestResult:
    """Find how many servers you need, and in how many zones, to survive the given failures.

    The search considers only deployments whose quorums overlap, as safety requires.

    Args:
        survive: The failures to survive. For example, "zone+server" is the loss of a zone and of one more server.
        max_zones: The maximum number of zones to use.
        rule: The quorum size for elections and commits, as a formula in n, the number of servers. Defaults to a
            majority.
        election_rule: The quorum size for elections, as a formula such as "n - 1". Cannot be combined with `rule`.
        commit_rule: The quorum rule for commits. Cannot be combined with `rule`.
        read_rule: The rule for quorum reads, in which a client asks a quorum of servers and takes the newest value.
        write_rule: The quorum rule for writes, if you are checking a leaderless store such as Dynamo instead of Raft.

    Returns:
        A result with one entry in `placements` for each zone limit, from 1 to `max_zones`. Each entry gives the fewest
        servers needed, or has the verdict "refuted" if no cluster size works.

    Raises:
        UsageError: A quorum rule or an item of `survive` is invalid.

    Examples:
        >>> [placement.sizes for placement in smallest_deployment(["zone+server"], max_zones=4).placements]
        [(), (), (3, 3, 3), (2, 2, 2, 1)]
    """
    data = search_smallest(
        survive,
        max_zones,
        rule,
        election_rule=election_rule,
        commit_rule=commit_rule,
        read_rule=read_rule,
        write_rule=write_rule,
    )
    return SmallestResult(**vars(data))
