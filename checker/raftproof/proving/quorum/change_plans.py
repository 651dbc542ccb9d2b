"""Plans for a change from one deployment to another. Every configuration on the way is checked.

A new server first catches up as a learner, which changes no quorum. So a plan contains only the steps that change
voters. While a step is not committed, either configuration may be in force: their quorums must overlap (thesis 4.1).

While a voter is down, a step must not make the quorum depend on a server that it adds. If the new server failed, too,
no quorum would be left to undo the step (etcd's FAQ: "Should I add a member before removing an unhealthy member?").

Among the safe orders, the planner prefers an order that passes etcd's own reconfiguration checks.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from heapq import heappop, heappush
from itertools import chain, count, pairwise
from typing import Any, NamedTuple

from raftproof.common.errors import UsageError
from raftproof.common.verdict import BaseResult, Conclusion
from raftproof.common.wording import listed
from raftproof.proving.quorum.deployments import MAX_SERVERS, PATH, Deployment, Rule, names_servers
from raftproof.proving.quorum.domain_hierarchy import Failure, Loss, of_losses
from raftproof.proving.quorum.etcdctl import EtcdRefusal, MemberRequest, find_refusal, member_requests, refusal_to_add
from raftproof.proving.quorum.overlaps import QuorumKind, across_a_change
from raftproof.proving.quorum.search import QuorumSearch, SearchLimitError
from raftproof.proving.quorum.zone_survival import (
    SplitQuorums,
    assumptions_of,
    describe_effects,
    failures_of,
    inability,
    overlaps_of,
    required_losses,
    split_quorums,
    usual_losses,
)
from raftproof.proving.results import ClusterCondition, add_cluster_conditions
from raftproof.proving.smtlib import is_recording, recording
from raftproof.quorum_rules.systems import all_of

JOINT = "joint consensus"
TEMPORARY = "with temporary servers"

NO_STEP = "without any change"
"""The title of a plan's only stage, if the initial or the target deployment is itself unsafe."""

MAX_STAGES = 10_000
"""The maximum number of intermediate deployments that the search for a safe order of changes may visit."""

TOO_MANY_ORDERS = "there are too many possible orders to search"
NO_RULE_BETWEEN = "no single formula in n fits the old and the new quorums, so the quorums in between are unknown"

NEWER_ETCD_ACCEPTS = "If your etcd is newer, it accepts this plan."

ALL_RUNNING = "every server is running, even a server that is about to be removed"
STEP_BY_STEP = "a new server catches up as a learner, and each step is committed before the next"
NEW_SERVERS_MAY_FAIL = "while a voter is down, a step counts as safe only if the quorum does not depend on a new server"


class Stage(NamedTuple):
    """A step, and the deployment after it. Servers that do not vote yet, or any more, are among its learners."""

    step: str
    deployment: Deployment


class Flaw(NamedTuple):
    """Why a stage is unsafe. The `cause` is a failure that the stage does not survive, or two disjoint quorums."""

    text: str
    cause: Failure | SplitQuorums


class ChangePlan(NamedTuple):
    """A sequence of membership changes. If the plan has a `flaw`, `stages` ends with the unsafe stage."""

    name: str
    stages: tuple[Stage, ...]
    flaw: Flaw | None = None


@dataclass(frozen=True)
class PlanResultData(BaseResult):
    """The plans for a change. The public `PlanResult` describes the attributes, and adds the report."""

    start: Deployment
    end: Deployment
    survive: tuple[Loss, ...]
    plans: tuple[ChangePlan, ...]
    has_no_order: bool = False
    inconclusive_reason: str = ""
    temporary: tuple[str, ...] = ()
    etcd_refuses_all: bool = False
    is_for_etcd: bool = False
    cluster_conditions: tuple[ClusterCondition, ...] = ()

    @property
    def conclusion(self) -> Conclusion:
        """Whether there is a safe plan that the cluster can carry out."""
        return add_cluster_conditions(self.search_conclusion, self.conditions)

    @property
    def search_conclusion(self) -> Conclusion:
        """The conclusion for the deployments as they are described, which ignores the `conditions`."""
        claim = f"there is a safe plan during which {self.goal_clause}"
        if self.plan is None and self.inconclusive_reason:
            return Conclusion(claim, "proved", (f"no plan was found, but one may exist: {self.inconclusive_reason}",))
        refusal = self.etcd_refusal(self.plan)
        is_refused = self.start.members and self.etcd_refuses_all and refusal and not refusal.only_older_versions
        return Conclusion(claim, "refuted" if self.plan is None or is_refused else "proved")

    @property
    def conditions(self) -> tuple[ClusterCondition, ...]:
        """The `cluster_conditions`, and the reasons why etcd may not carry out the plan."""
        is_relevant = self.is_for_etcd and self.search_conclusion.is_positive
        return (*self.cluster_conditions, *(self._etcd_conditions() if is_relevant else ()))

    def _etcd_conditions(self) -> Iterator[ClusterCondition]:
        requests = self.etcd_requests(self.plan)
        if refusal := self.etcd_refusal(self.plan):
            remedy = f"{refusal.remedy} {NEWER_ETCD_ACCEPTS}" if refusal.only_older_versions else refusal.remedy
            yield ClusterCondition(f"by default, {refusal.reason}", remedy)
        if self.start.members and not requests:
            yield ClusterCondition(
                "etcd cannot run this plan, because it changes only majorities, one server at a time"
            )

    @property
    def goal_clause(self) -> str:
        """What must be true during a plan, such as "the cluster always keeps its quorum"."""
        goal = f"can always survive {self.required_losses_text}" if self.survive else "always keeps its quorum"
        return f"the cluster {goal}"

    @property
    def required_losses_text(self) -> str:
        """The losses in `survive` in words, such as "the loss of a zone"."""
        return f"the {'further ' if self.start.down else ''}loss {of_losses(self.survive)}"

    @property
    def plan(self) -> ChangePlan | None:
        """The simplest safe plan, or None if there is none."""
        return next((plan for plan in self.plans if plan.flaw is None), None)

    def etcd_requests(self, plan: ChangePlan | None) -> list[MemberRequest]:
        """Return the etcd API requests that carry out `plan`, a plan for changing the cluster's membership.

        The list is empty if the plan is None, is unsafe, or needs a change that etcd's API does not offer.
        """
        if plan is None or plan.flaw:
            return []
        return member_requests(self.start, [stage.deployment for stage in plan.stages], self.end)

    def etcd_refusal(self, plan: ChangePlan | None) -> EtcdRefusal | None:
        """Return why etcd would reject a step of this membership change, even though the plan is safe.

        Returns None if etcd would accept every step. Also returns None for a plan that is unsafe, or that etcd's API
        cannot express.
        """
        return find_refusal(self.etcd_requests(plan), self.start)

    @property
    def assumptions(self) -> list[str]:
        """The assumptions of the verdict."""
        assumptions = [STEP_BY_STEP]
        if not self.start.down:
            assumptions.insert(0, ALL_RUNNING)
        else:
            assumptions.append(NEW_SERVERS_MAY_FAIL)
        if not self.search_conclusion.is_positive:
            places = listed([f"one in {zone}" if zone else "one" for zone in self.temporary] or ["none"])
            assumptions.append(f"temporary servers that a plan may use: {places}")
        return [*assumptions, *assumptions_of(self.start)]


def search_plans(
    start: Deployment,
    end: Deployment,
    survive: str | Loss | Collection[Loss | str] | None = None,
    joint: bool = True,
    temporary: Sequence[str] | None = None,
) -> PlanResultData:
    """Implement `raftproof.plan_change`, which documents the parameters."""
    require_related(start, end)
    end = replace(end, down=[server for server in start.down if server in end.servers])
    zones = tuple({**start.zones, **end.zones} or [""]) if temporary is None else tuple(temporary)
    example = start.zone_of(start.servers[0])
    for zone in zones:
        if not re.fullmatch(PATH if example else "", zone) or zone.count("/") != example.count("/"):
            raise UsageError(
                f"invalid zone {zone!r} for a temporary server: expected "
                + (f"a name such as {example}" if example else "no zone")
            )
    planner = Planner(start, end, zones)
    plans: list[ChangePlan] = []
    try:
        planner.require(None if survive is None else required_losses(start, survive))
        plans.extend(planner.plans(joint))
    except SearchLimitError:
        planner.inconclusive_reason = TOO_MANY_ORDERS
    reason = planner.inconclusive_reason
    is_for_etcd = not joint or bool(start.members)
    result = PlanResultData(
        start, end, planner.losses, tuple(plans), planner.has_no_order, reason, zones, is_for_etcd=is_for_etcd
    )
    if result.etcd_refusal(result.plan):
        result = replan_for_etcd(result)
    if result.plan:
        record_plan(start, result.plan, result.survive)
    return result


def replan_for_etcd(result: PlanResultData) -> PlanResultData:
    """Search for a safe order that etcd accepts. If there is none, keep the plan, which other systems can run."""
    planner = Planner(result.start, result.end, result.temporary, obeys_etcd=True)
    planner.require(result.survive)
    try:
        plans = tuple(planner.plans(joint=False))
    except SearchLimitError:
        return result
    other = replace(result, plans=plans, has_no_order=planner.has_no_order)
    if other.plan and not other.etcd_refusal(other.plan):
        return other
    return replace(result, etcd_refuses_all=not planner.inconclusive_reason)


def record_plan(start: Deployment, plan: ChangePlan, losses: Sequence[Loss]) -> None:
    """Repeat the checks of the chosen plan for `--smtlib`, without the many stages that the planner has rejected."""
    with recording(f"Every stage of the plan is safe ({plan.name})"):
        if not is_recording():
            return
        deployments = [start, *(stage.deployment for stage in plan.stages)]
        for deployment in deployments:
            for loss in losses or [Loss()]:
                failures_of(QuorumSearch(), deployment, loss)
            for overlap in overlaps_of(deployment):
                split_quorums(QuorumSearch(), overlap, deployment, deployment)
        for before, after in pairwise(deployments):
            for overlap in across_a_change(overlaps_of(before, after)):
                split_quorums(QuorumSearch(), overlap, before, after)


class Planner:
    """Checks the stages between two deployments. With `obeys_etcd`, a step that etcd refuses is a flaw."""

    def __init__(self, start: Deployment, end: Deployment, temporary: Sequence[str], obeys_etcd: bool = False) -> None:
        self.losses: tuple[Loss, ...] = ()
        self.has_no_order = False
        self.inconclusive_reason = ""
        self._start = start
        self._end = end
        self._search = QuorumSearch()
        self._added = [server for server in end.voters if server not in start.voters]
        self._removed = [server for server in start.voters if server not in end.voters]
        self._added.sort(key=lambda server: server not in start.learners)  # etcd allows one learner at a time
        self._failed = [server for server in self._removed if server in start.down]
        self._obeys_etcd = obeys_etcd
        self._flaws: dict[object, Flaw | None] = {}
        self._rules = common_rules(start, end)
        self._temporary = temporary
        self._spares: dict[str, str] = {}
        """Maps each temporary server that the plan may add to its zone."""

    def require(self, losses: Sequence[Loss] | None) -> None:
        if losses is None:
            losses = [
                loss
                for loss in usual_losses(self._start)
                if not any(
                    any(failures_of(self._search, deployment, loss).values()) for deployment in (self._start, self._end)
                )
            ]
        self.losses = tuple(dict.fromkeys(losses))

    def plans(self, joint: bool) -> Iterator[ChangePlan]:
        for name, deployment in (("the first deployment", self._start), ("the last deployment", self._end)):
            if flaw := self._flaw_of(deployment):
                yield ChangePlan(name, (Stage(NO_STEP, deployment),), flaw)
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
            joined = self._with_voters({*self._start.voters, *self._end.voters}, both)
            stages = [
                Stage(f"enter joint consensus{arrivals_text(self._added, joined)}", joined),
                Stage("leave joint consensus", self._with_voters(set(self._end.voters), self._end.quorums)),
            ]
            plan = self._checked(JOINT, stages)
            found = plan.flaw is None
            yield plan
        if self.has_no_order and not found:
            yield from self._with_temporary_servers()

    def _one_step(self, allows_several: bool) -> Iterator[ChangePlan]:
        """Yield a plan that makes the whole change at once, if the new rules name servers or no formula fits both."""
        is_single = len(self._added) + len(self._removed) <= 1
        is_asked = self._rules is None or (bool(self._end.names_in_rules) and not is_single)
        if is_asked and (is_single or allows_several):
            after = self._with_voters(set(self._end.voters), self._end.quorums)
            step = "change the rules" if is_single else "change all at once"
            yield self._checked("in one step", [Stage(step + arrivals_text(self._added, after), after)])

    def _single_changes(self) -> Iterator[ChangePlan]:
        if self._rules is None:
            self.inconclusive_reason = NO_RULE_BETWEEN
            return
        running = [server for server in self._removed if server not in self._failed]
        removed = self._failed + running
        orders = {"add first": self._added + removed, "remove first": removed + self._added}
        if not (self._added and removed):
            orders = {"one at a time" if self._added or removed else "change only learners": self._added + removed}
        elif self._failed and running:
            orders = {"remove failed servers first": self._failed + self._added + running}
        elif self._failed:
            orders = dict(reversed(orders.items()))
        plans = [self._checked(name, self._stages(order)) for name, order in orders.items()]
        yield from plans
        if all(plan.flaw for plan in plans):
            order = self._safe_order()
            self.has_no_order = order is None
            if order is not None:
                yield self._checked("another order", self._stages(order))

    def _with_temporary_servers(self) -> Iterator[ChangePlan]:
        used = {*self._start.domains_by_name, *self._end.domains_by_name}
        if len({*self._start.servers, *self._end.servers}) + len(self._temporary) > MAX_SERVERS:
            raise SearchLimitError
        names = [name for number in range(len(used) + len(self._temporary)) if (name := f"temp{number}") not in used]
        self._spares = dict(zip(names, self._temporary, strict=False))
        if order := self._safe_order():
            renamed = dict(
                zip(dict.fromkeys(server for server in order if server in self._spares), names, strict=False)
            )
            self._spares = {new: self._spares[old] for old, new in renamed.items()}
            self._flaws.clear()
            yield self._checked(TEMPORARY, self._stages([renamed.get(server, server) for server in order]))

    def _with_voters(self, voters: set[str], quorums: Any = None) -> Deployment:
        """Return an intermediate deployment with these voters. Its quorum rules default to those both ends share."""
        start = self._start
        end = self._end
        zones = {
            zone: tuple(dict.fromkeys((*start.zones.get(zone, ()), *end.zones.get(zone, ()))))
            for zone in {**start.zones, **end.zones}
        }
        weights = {
            server: deployment.weights.get(server, 1) for deployment in (start, end) for server in deployment.servers
        }
        for server, zone in self._spares.items():
            weights[server] = 1
            zones |= {zone: (*zones.get(zone, ()), server)} if zone else {}
        rules = as_arguments(quorums or self._rules or start.quorums)
        witnesses = [server for server in (*start.witnesses, *end.witnesses) if server in voters]
        learners = [server for server in weights if server not in voters]
        return replace(start, zones=zones, weights=weights, witnesses=witnesses, learners=learners, **rules)

    def _stage(self, changed: Sequence[str]) -> Stage | None:
        """Return the stage after adding or removing the `changed` servers in order, or None if no voter can lead."""
        voters = set(self._start.voters)
        for server in changed:
            voters ^= {server}
        if not voters & {*self._start.leaders, *self._end.leaders, *self._spares}:
            return None
        after = self._with_voters(voters)
        if server not in voters:
            return Stage(f"remove {server}", after)
        return Stage(f"promote {server}" if server in self._start.learners else f"add {placed(server, after)}", after)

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
        """Return single changes that add the fewest temporary servers; None if there is no safe order.

        This is Dijkstra's algorithm, in which all other steps are free. Among equals, it goes depth first.
        """
        groups = self._groups()
        goal = frozenset(self._added + self._removed)
        ages = count()
        waiting: list[tuple[int, int, list[str], frozenset[str], Deployment]] = [(0, 0, [], frozenset(), self._start)]
        reached = set()
        while waiting:
            cost, _, order, changed, before = heappop(waiting)
            if changed in reached:
                continue
            stage = self._stage(order) if order else Stage("", self._start)
            if stage is None or (order and self._flaw_of_step(before, stage.deployment)):
                continue
            if changed == goal:
                return order
            reached.add(changed)
            if len(reached) > MAX_STAGES:
                raise SearchLimitError
            following = (next((server for server in group if server not in changed), "") for group in groups)
            for server in reversed([*filter(None, following), *self._spares]):
                more = server in self._spares and server not in changed
                heappush(waiting, (cost + more, -next(ages), [*order, server], changed ^ {server}, stage.deployment))
        return None

    def _groups(self) -> Iterable[list[str]]:
        """Group the interchangeable servers that join or leave, so that the search tries one order per group."""
        everyone = self._with_voters({*self._start.voters, *self._end.voters})
        groups: dict[object, list[str]] = {}
        for server in dict.fromkeys(self._failed + self._added + self._removed):
            roles = (
                server in servers for servers in (everyone.witnesses, everyone.down, self._added, self._start.learners)
            )
            groups.setdefault((everyone.zone_of(server), everyone.weights[server], *roles), []).append(server)
        return groups.values()

    def _flaw_of_step(self, before: Deployment, after: Deployment) -> Flaw | None:
        if flaw := self._flaw_of(after) or self._dependence(before, after) or self._refusal(before, after):
            return flaw
        for overlap in across_a_change(overlaps_of(before, after)):
            if split := split_quorums(self._search, overlap, before, after):
                return Flaw(f"across this step, {split}", split)
        return None

    def _refusal(self, before: Deployment, after: Deployment) -> Flaw | None:
        if not self._obeys_etcd:
            return None
        waiting = {*self._end.servers} - {*before.voters}
        learners = [server for server in self._start.learners if server in waiting]
        for server in {*after.voters} - {*before.voters, *learners}:
            if refusal := refusal_to_add(server, before.voters, learners, self._start):
                return Flaw(f"this step is safe, but {refusal.reason}", Failure())
        return None

    def _dependence(self, before: Deployment, after: Deployment) -> Flaw | None:
        """Return a flaw if a voter is down, and the step makes the quorum depend on a server that it adds."""
        new = tuple(server for server in after.voters if server not in before.voters)
        running = {*after.voters} - {*after.down, *new}
        if {*after.down} & {*after.voters} and not all(q.is_quorum(running) for q in after.usable_quorums.values()):
            fails = f"{listed(new)} {'fails or does' if len(new) == 1 else 'fail or do'} not start"
            return Flaw(
                f"if {fails}, the cluster loses its quorum and cannot undo this step", Failure(servers=new, lost=new)
            )
        return None

    def _flaw_of(self, deployment: Deployment) -> Flaw | None:
        key = (frozenset(deployment.voters), *deployment.quorums.values())
        if key not in self._flaws:
            self._flaws[key] = next(self._all_flaws(deployment), None)
        return self._flaws[key]

    def _all_flaws(self, deployment: Deployment) -> Iterator[Flaw]:
        for loss in self.losses or [Loss()]:
            failures = failures_of(self._search, deployment, loss)
            if lacking := inability(deployment, failures):
                text, failure = lacking
                if failure.lost:
                    names = (*failure.zones, *failure.servers)
                    verb = "fails" if len(names) == 1 else "fail"
                    text = f"if {listed(names)} {verb} next, {describe_effects(deployment, failures, failure)}"
                yield Flaw(text, failure)
        for overlap in overlaps_of(deployment):
            if split := split_quorums(self._search, overlap, deployment, deployment):
                yield Flaw(str(split), split)


def placed(server: str, deployment: Deployment) -> str:
    zone = deployment.zone_of(server)
    return f"{server} in {zone}" if zone else server


def arrivals_text(servers: Sequence[str], deployment: Deployment) -> str:
    return f", adding {listed([placed(server, deployment) for server in servers])}" if servers else ""


def as_arguments(rules: Mapping[QuorumKind, Rule | None]) -> dict[str, Any]:
    return {"rule": None} | {f"{kind}_rule": rule for kind, rule in rules.items()}


def common_rules(start: Deployment, end: Deployment) -> Mapping[QuorumKind, Rule | None] | None:
    """Return quorum rules for the stages between two deployments: formulas in n that fit both, or else None."""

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
    if start.quorums.keys() != end.quorums.keys() or usual_losses(start) != usual_losses(end):
        raise UsageError(
            "invalid change: expected the same kinds of quorums and of domains before and after: zones in both or none"
        )
    before, after = (
        {
            server: (zone, server in deployment.witnesses)
            for zone, servers in (deployment.zones or {"": deployment.servers}).items()
            for server in servers
        }
        for deployment in (start, end)
    )
    for server in before:
        if before[server] != after.get(server, before[server]):
            raise UsageError(
                f"invalid change: {server} cannot change its zone or become a witness; expected a new name"
            )
    for server in {*start.down} & {*end.voters} - {*start.voters}:
        raise UsageError(f"invalid change: {server} is down, so it cannot catch up and become a voter")
    if start.quorums == end.quorums and ({*start.voters}, {*start.servers}) == ({*end.voters}, {*end.servers}):
        raise UsageError("invalid change: nothing would change; expected different voters, learners or rules")
