"""Plans for a change from one deployment to another. Every configuration on the way is checked.

A new server first catches up as a learner, which changes no quorum. So a plan has only the steps that change voters.
While a step is not committed, either configuration may be in force: their quorums must overlap (thesis 4.1).
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from typing import Any, NamedTuple

from raftproof.errors import UsageError
from raftproof.prove.quorum.deployments import Deployment, Rule, names_servers
from raftproof.prove.quorum.overlaps import QuorumKind, across_a_change, required_overlaps
from raftproof.prove.quorum.search import Failure, Loss, QuorumSearch, SearchLimitError
from raftproof.prove.quorum.survival import (
    SplitQuorums,
    assumptions_of,
    check_overlaps,
    failures_of,
    inability,
    required_losses,
    split_quorums,
    usual_losses,
)
from raftproof.prove.quorum.systems import all_of
from raftproof.verdict import Verdict

JOINT = "joint consensus"

TOO_MANY_ORDERS = "there are too many orders for the search"
NO_RULE_BETWEEN = "no one formula in n gives the quorums before and after, so those in between are unknown"


class Stage(NamedTuple):
    """A step, and the deployment after it. Servers that do not vote yet, or any more, are among its learners."""

    step: str
    deployment: Deployment


class Flaw(NamedTuple):
    """Why a stage is not allowed: in words, and as a failure that it does not survive or as two quorums."""

    text: str
    cause: Failure | SplitQuorums


class ChangePlan(NamedTuple):
    """A way to change. With a `flaw`, its stages end with the one that has it."""

    name: str
    stages: tuple[Stage, ...]
    flaw: Flaw | None = None


@dataclass(frozen=True)
class PlanResult:
    """The result of `plan_change`.

    Attributes:
        verdict: "proved" if a plan has no flaw, "refuted" if there is no such plan, or "inconclusive".
        survive: The losses that every stage must survive.
        plans: Those that were tried, the simplest first. If the first or the last deployment has a flaw, only that one.
        has_no_order: Whether all orders of single changes were tried, and none works.
        inconclusive_reason: For "inconclusive", the reason why other plans were not tried.
    """

    verdict: Verdict
    start: Deployment
    survive: tuple[Loss, ...]
    plans: tuple[ChangePlan, ...]
    has_no_order: bool = False
    inconclusive_reason: str = ""

    @property
    def plan(self) -> ChangePlan | None:
        """The simplest plan without a flaw."""
        return next((plan for plan in self.plans if plan.flaw is None), None)

    @property
    def assumptions(self) -> list[str]:
        """The assumptions of the verdict."""
        return [
            "a new server catches up before it votes, and each step is committed before the next",
            "no other servers join or leave for a while",
            *assumptions_of(self.start),
        ]


def plan_change(
    start: Deployment, end: Deployment, survive: Iterable[Loss | str] | None = None, joint: bool = True
) -> PlanResult:
    """Find a safe order of changes from one deployment to another, or prove that there is none.

    Args:
        start: The deployment before. A server with the same name in both is the same server.
        end: The deployment after.
        survive: The losses that every stage must survive; by default those of a server, a zone and both that the two
            deployments survive.
        joint: Whether the system has joint consensus. etcd's API has only single changes.

    Returns:
        The verdict and the plans: add first, remove first, any other order, and joint consensus.

    Raises:
        UsageError: A loss is invalid, nothing changes, or a server changes its zone.

    Examples:
        >>> from raftproof.prove import read_zones
        >>> three = Deployment(read_zones("1,1,1"))
        >>> [(plan.name, plan.flaw is None) for plan in plan_change(three, three.with_replaced(["s0"])).plans]
        [('add first', False), ('remove first', False), ('joint consensus', True)]
    """
    planner = Planner(start, end)
    plans: list[ChangePlan] = []
    try:
        planner.require(None if survive is None else required_losses(start, survive))
        plans.extend(planner.plans(joint))
    except SearchLimitError:
        planner.inconclusive_reason = TOO_MANY_ORDERS
    is_found = any(plan.flaw is None for plan in plans)
    verdict: Verdict = "proved" if is_found else "inconclusive" if planner.inconclusive_reason else "refuted"
    return PlanResult(verdict, start, planner.losses, tuple(plans), planner.has_no_order, planner.inconclusive_reason)


class Planner:
    """Checks the stages between two deployments. Raises UsageError if they do not belong together."""

    def __init__(self, start: Deployment, end: Deployment) -> None:
        require_related(start, end)
        self.losses: tuple[Loss, ...] = ()
        self.has_no_order = False
        self.inconclusive_reason = ""
        self._start = start
        self._end = end
        self._search = QuorumSearch()
        self._added = [server for server in end.voters if server not in start.voters]
        self._removed = [server for server in start.voters if server not in end.voters]
        self._flaws: dict[object, Flaw | None] = {}
        self._rules = common_rules(start, end)

    def require(self, losses: Sequence[Loss] | None) -> None:
        if losses is None:
            losses = [
                loss
                for loss in usual_losses(self._start)
                if not any(inability(failures_of(self._search, each, loss)) for each in (self._start, self._end))
            ]
        self.losses = tuple(dict.fromkeys(losses))

    def plans(self, joint: bool) -> Iterator[ChangePlan]:
        for name, deployment in (("the first deployment", self._start), ("the last deployment", self._end)):
            if flaw := self._flaw_of(deployment):
                yield ChangePlan(name, (Stage("as it is", deployment),), flaw)
                return
        found = False
        try:
            for plan in chain(self._one_step(joint), self._single_changes()):
                found = found or plan.flaw is None
                yield plan
        except SearchLimitError:
            self.inconclusive_reason = TOO_MANY_ORDERS
            self._search = QuorumSearch()  # joint consensus has only two stages, and gets a limit of its own
        if joint and not found:
            both = {kind: all_of(self._start.quorums[kind], new) for kind, new in self._end.quorums.items()}
            stages = [
                Stage("enter joint consensus", self._with_voters({*self._start.voters, *self._end.voters}, both)),
                Stage("leave joint consensus", self._with_voters(set(self._end.voters), self._end.quorums)),
            ]
            yield self._checked(JOINT, stages)

    def _one_step(self, allows_several: bool) -> Iterator[ChangePlan]:
        """Rules that name servers ask whether they can follow each other directly."""
        is_single = len(self._added) + len(self._removed) <= 1
        is_asked = self._rules is None or (bool(self._end.names_in_rules) and not is_single)
        if is_asked and (is_single or allows_several):
            after = self._with_voters(set(self._end.voters), self._end.quorums)
            yield self._checked(
                "in one step", [Stage("change the rules" if is_single else "change all at once", after)]
            )

    def _single_changes(self) -> Iterator[ChangePlan]:
        if self._rules is None:
            self.inconclusive_reason = NO_RULE_BETWEEN
            return
        orders = {"add first": self._added + self._removed, "remove first": self._removed + self._added}
        if not (self._added and self._removed):
            orders = {"one at a time": self._added + self._removed}
        plans = [self._checked(name, self._stages(order)) for name, order in orders.items()]
        yield from plans
        if all(plan.flaw for plan in plans) and (order := self._safe_order()):
            yield ChangePlan("another order", tuple(filter(None, self._stages(order))))

    def _with_voters(self, voters: set[str], quorums: Any = None) -> Deployment:
        """Return the servers of both deployments, with these voters; by default under their common rules."""
        start = self._start
        end = self._end
        zones = {
            zone: tuple(dict.fromkeys((*start.zones.get(zone, ()), *end.zones.get(zone, ()))))
            for zone in {**start.zones, **end.zones}
        }
        weights = {server: each.weights.get(server, 1) for each in (start, end) for server in each.servers}
        rules = as_arguments(quorums or self._rules or start.quorums)
        witnesses = [server for server in (*start.witnesses, *end.witnesses) if server in voters]
        learners = [server for server in weights if server not in voters]
        return replace(start, zones=zones, weights=weights, witnesses=witnesses, learners=learners, **rules)

    def _stage(self, changed: Sequence[str]) -> Stage | None:
        """Return the stage after the last of some single changes; None if it has no voter that can lead."""
        voters = set(self._start.voters) ^ set(changed)
        if not voters & {*self._start.leaders, *self._end.leaders}:
            return None
        return Stage(f"{'add' if changed[-1] in voters else 'remove'} {changed[-1]}", self._with_voters(voters))

    def _stages(self, order: Sequence[str]) -> Iterator[Stage | None]:
        return (self._stage(order[:length]) for length in range(1, len(order) + 1))

    def _checked(self, name: str, stages: Iterable[Stage | None]) -> ChangePlan:
        done: list[Stage] = []
        for stage in stages:
            if stage is None:
                return ChangePlan(
                    name, tuple(done), Flaw("the next step would remove the last voter with data", Failure())
                )
            flaw = self._flaw_of_step(done[-1].deployment if done else self._start, stage.deployment)
            done.append(stage)
            if flaw:
                return ChangePlan(name, tuple(done), flaw)
        return ChangePlan(name, tuple(done))

    def _safe_order(self) -> list[str] | None:
        """Search depth first. Servers of the same zone, weight and role are alike, so they keep their order."""
        everyone = self._with_voters({*self._start.voters, *self._end.voters})
        zone_of = {server: zone for zone, servers in everyone.zones.items() for server in servers}
        groups: dict[object, list[str]] = {}
        for server in self._added + self._removed:
            traits = (
                zone_of.get(server),
                everyone.weights[server],
                server in everyone.witnesses,
                server in self._added,
            )
            groups.setdefault(traits, []).append(server)
        reached: set[frozenset[str]] = set()

        def continued(order: list[str], now: Deployment) -> list[str] | None:
            reached.add(frozenset(order))
            following = [next((server for server in group if server not in order), None) for group in groups.values()]
            if not any(following):
                return order
            for longer in ([*order, server] for server in following if server):
                stage = None if frozenset(longer) in reached else self._stage(longer)
                is_allowed = stage and not self._flaw_of_step(now, stage.deployment)
                if stage and is_allowed and (found := continued(longer, stage.deployment)):
                    return found
            return None

        found = continued([], self._start)
        self.has_no_order = found is None
        return found

    def _flaw_of_step(self, before: Deployment, after: Deployment) -> Flaw | None:
        if flaw := self._flaw_of(after):
            return flaw
        has_one_rule = all(each.quorums.get("election") == each.quorums.get("commit") for each in (before, after))
        for overlap in across_a_change(required_overlaps(after.quorums, has_one_rule)):
            if split := split_quorums(self._search, overlap, before, after):
                return Flaw(f"before and after it, {split}", split)
        return None

    def _flaw_of(self, deployment: Deployment) -> Flaw | None:
        key = (frozenset(deployment.voters), *deployment.quorums.values())
        if key not in self._flaws:
            self._flaws[key] = next(self._all_flaws(deployment), None)
        return self._flaws[key]

    def _all_flaws(self, deployment: Deployment) -> Iterator[Flaw]:
        for loss in self.losses or [Loss()]:
            if lacking := inability(failures_of(self._search, deployment, loss)):
                yield Flaw(*lacking)
        for _, split in check_overlaps(self._search, deployment):
            if split:
                yield Flaw(str(split), split)


def as_arguments(rules: Mapping[QuorumKind, Rule | None]) -> dict[str, Any]:
    return {"rule": None} | {f"{kind}_rule": rule for kind, rule in rules.items()}


def common_rules(start: Deployment, end: Deployment) -> Mapping[QuorumKind, Rule | None] | None:
    """Return formulas in n that give the quorums of both deployments, and so those in between; None if none do."""

    def fit(rules: Mapping[QuorumKind, Rule | None], deployment: Deployment) -> bool:
        weights = {server: deployment.weights.get(server, 1) for server in deployment.servers}
        made = replace(deployment, weights=weights, **as_arguments(rules)).quorums
        return all(
            (made[kind].threshold, made[kind].weights) == (system.threshold, system.weights)
            for kind, system in deployment.quorums.items()
        )

    if any(start.weights.get(server, 1) != end.weights.get(server, 1) for server in {*start.voters} & {*end.voters}):
        return None
    candidates = (start.rules, end.rules, dict.fromkeys(start.rules, "n // 2 + 1"))
    formulas = (rules for rules in candidates if not any(map(names_servers, rules.values())))
    return next((rules for rules in formulas if fit(rules, start) and fit(rules, end)), None)


def require_related(start: Deployment, end: Deployment) -> None:
    if start.quorums.keys() != end.quorums.keys() or bool(start.zones) != bool(end.zones):
        raise UsageError(
            "invalid change: expected the same kinds of quorums before and after, and zones in both or none"
        )
    before, after = (
        {
            server: (zone, server in each.witnesses)
            for zone, servers in (each.zones or {"": each.servers}).items()
            for server in servers
        }
        for each in (start, end)
    )
    for server in before:
        if before[server] != after.get(server, before[server]):
            raise UsageError(
                f"invalid change: {server} cannot change its zone or become a witness; expected a new name"
            )
    if start.quorums == end.quorums and set(start.voters) == set(end.voters):
        raise UsageError("invalid change: expected other voters or other rules")
