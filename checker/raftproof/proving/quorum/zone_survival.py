"""Check one deployment: do its quorums overlap, which failures does it survive, and with what probability?"""

import re
import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction
from typing import Literal, NamedTuple

from raftproof.common.errors import UsageError, unknown_name
from raftproof.common.verdict import BaseResult, Conclusion, Verdict
from raftproof.common.wording import listed
from raftproof.proving.quorum.deployments import Deployment
from raftproof.proving.quorum.domain_hierarchy import LEVELS, Failure, Level, Loss, Servers, of_losses, read_loss
from raftproof.proving.quorum.overlaps import WITHOUT_ELECTIONS, Overlap, QuorumKind, required_overlaps
from raftproof.proving.quorum.search import QuorumSearch, SearchLimitError
from raftproof.proving.quorum.smt_encoding import encode_disjoint_quorums, encode_failure
from raftproof.proving.results import (
    ClusterCondition,
    TheoremResult,
    add_cluster_conditions,
    conclusion_of,
)
from raftproof.proving.smtlib import record, recording
from raftproof.quorum_rules.systems import QuorumSystem, all_of, any_of

Ability = Literal["elect", "commit", "read", "write", "durability"]
"""Something that a cluster may lose in a failure. "durability" means that survivors have all acknowledged writes."""

ABILITY_OF: dict[QuorumKind, Ability] = {"election": "elect", "commit": "commit", "read": "read", "write": "write"}

USUAL_LOSSES = (Loss(servers=1), Loss(racks=1), Loss(zones=1), Loss(regions=1), Loss(zones=1, servers=1))

FIXED_MEMBERS = "the members do not change"
ONE_GROUP = "all servers form one Raft group; for a sharded store, give only the replicas of one shard"
CRASH_FAULTS = "a lost server stops and loses its disk, but is not Byzantine; the other servers can reach each other"
INDEPENDENT_FAILURES = "zones and servers fail independently"
NO_SERVER_DOWN = "every server is running before the loss"

QUORUMS_TOO_COMPLEX = "the search reached its limit, because these quorums are too complex"

Probability = Fraction | float | str
"""A probability from 0 to 1, or a text such as "1%". A float stands for its shortest decimal representation."""

Failures = dict[Ability, Failure | None]
"""For each ability, the smallest failure that ends it; None if it survives."""


class SurvivalResult(TheoremResult):
    """Whether a cluster survives a loss. If it does not, the `detail` is a whole sentence."""


class SplitQuorums(NamedTuple):
    """Two quorums that should overlap, but do not."""

    overlap: Overlap
    first: Servers
    second: Servers

    def __str__(self) -> str:
        first, second = ("{" + ", ".join(servers) + "}" for servers in (self.first, self.second))
        relation = "share only witnesses" if set(self.first) & set(self.second) else "are disjoint"
        if self.overlap.first == self.overlap.second:
            return f"the {self.overlap.noun(self.overlap.first)}s {first} and {second} {relation}"
        return f"the {self.overlap.first} quorum {first} and the {self.overlap.second} quorum {second} {relation}"


@dataclass(frozen=True)
class DeploymentResultData(BaseResult):
    """What is known about a deployment. The public `DeploymentResult` describes the attributes, and adds the report."""

    deployment: Deployment
    outcomes: list[TheoremResult] = field(default_factory=list)
    counterexample: SplitQuorums | None = None
    failures: dict[Loss, Failures] = field(default_factory=dict)
    resilience: dict[Ability, int] = field(default_factory=dict)
    availability: dict[str, Fraction] = field(default_factory=dict)
    required: tuple[Loss, ...] = ()
    cluster_conditions: tuple[ClusterCondition, ...] = ()

    @property
    def conclusion(self) -> Conclusion:
        """Whether the quorums overlap, and the cluster survives the required outages."""
        return add_cluster_conditions(self.search_conclusion, self.cluster_conditions)

    @property
    def search_conclusion(self) -> Conclusion:
        """The conclusion for the deployment as it is described, which ignores the `cluster_conditions`."""
        deployment = self.deployment
        losses = [loss for loss in self.required if loss != Loss()]
        ability = f"survives the loss {of_losses(losses)}" if losses else "has a quorum"
        claim = f"the quorums overlap, and the cluster {ability}"
        if deployment.down:
            claim += f" while {down_text(deployment)}"
        finished = [outcome for outcome in self.outcomes if outcome != LIMIT_REACHED]
        limits = [QUORUMS_TOO_COMPLEX] if LIMIT_REACHED in self.outcomes else []
        conclusion = conclusion_of(claim, finished, *limits)
        has_quorums = all(system.is_quorum(deployment.servers) for system in deployment.quorums.values())
        return replace(conclusion, outcome="vacuous") if conclusion.is_positive and not has_quorums else conclusion

    @property
    def tolerated_failures(self) -> int | None:
        """The number of servers that can fail without stopping the cluster or losing committed data.

        For example, a cluster of five servers tolerates 2 failures, or 1 if a server is already down. The value is -1
        if the cluster already lacks a quorum or may have lost data. It is None if `check_deployment` gave up before it
        found the answer.
        """
        is_complete = self.resilience.keys() == fatal_sets(self.deployment).keys()
        return min(self.resilience.values()) if is_complete else None

    def survives(self, loss: Loss | str) -> bool:
        """Return whether the cluster keeps working, and keeps all committed data, when servers or zones fail.

        For example, `survives("zone")` asks about losing any one zone, and `survives("2 servers")` about losing any two
        servers. Raises KeyError if that case was not checked. To have it checked, list it in the `survive` argument of
        `check_deployment`.
        """
        return not any(self.failures[read_loss(loss)].values())

    @property
    def assumptions(self) -> list[str]:
        """The assumptions under which the verdict holds."""
        independence = INDEPENDENT_FAILURES if self.availability else None
        running = None if self.deployment.down else NO_SERVER_DOWN
        return list(filter(None, [FIXED_MEMBERS, running, *assumptions_of(self.deployment), independence]))


def assumptions_of(deployment: Deployment) -> Iterator[str]:
    yield CRASH_FAULTS
    yield ONE_GROUP
    if deployment.down:
        yield f"{down_text(deployment)} permanently; only further failures are counted"
    if "write" in deployment.quorums:
        yield WITHOUT_ELECTIONS
    if deployment.witnesses:
        yield "a witness stores no data and never leads, but counts towards a commit, unlike an arbiter"
    if deployment.learners:
        yield "a learner does not count as a copy of the data"


def down_text(deployment: Deployment) -> str:
    if not deployment.down:
        return "all servers are running"
    return f"{listed(list(deployment.down))} {'is' if len(deployment.down) == 1 else 'are'} down"


def examine_deployment(
    deployment: Deployment,
    survive: str | Loss | Collection[Loss | str] = (),
    server_failure: Probability | Mapping[str, Probability] | None = None,
    zone_failure: Probability | Mapping[str, Probability] | None = None,
) -> DeploymentResultData:
    """Implement `raftproof.check_deployment`, which documents the parameters."""
    required = required_losses(deployment, survive)
    risks = (
        None if server_failure is None and zone_failure is None else risks_of(deployment, server_failure, zone_failure)
    )
    result = DeploymentResultData(deployment, required=tuple(required))
    search = QuorumSearch()
    splits = []
    try:
        for outcome, split in check_overlaps(search, deployment):
            result.outcomes.append(outcome)
            splits += [split] if split else []
        if deployment.down:
            outcome, _ = check_survival(search, deployment, Loss(), listed(list(deployment.down)))
            result.outcomes.append(outcome)
        for loss in dict.fromkeys((*usual_losses(deployment), *required)):
            if loss in required:
                outcome, result.failures[loss] = check_survival(search, deployment, loss, str(loss))
                result.outcomes.append(outcome)
            else:
                result.failures[loss] = failures_of(search, deployment, loss)
        for ability, fatal in fatal_sets(deployment).items():
            smallest = search.smallest_quorum(fatal)
            result.resilience[ability] = len(deployment.servers) if smallest is None else len(smallest) - 1
        if risks:
            result.availability.update(availability_of(search, deployment, risks))
    except SearchLimitError:
        result.outcomes.append(LIMIT_REACHED)
    return replace(result, counterexample=splits[0] if splits else None)


LIMIT_REACHED = TheoremResult("The search is complete", "", "", "inconclusive", 0, "it stopped at its step limit")


def missing_levels(deployment: Deployment, loss: Loss) -> list[Level]:
    present = {domain.level for domain in deployment.domains_by_name.values()}
    return [level for level in LEVELS if loss.of(level) and level not in present]


def usual_losses(deployment: Deployment) -> list[Loss]:
    return [loss for loss in USUAL_LOSSES if not missing_levels(deployment, loss)]


def required_losses(deployment: Deployment, survive: str | Loss | Iterable[Loss | str]) -> list[Loss]:
    losses = [read_loss(loss) for loss in ([survive] if isinstance(survive, str | Loss) else survive)]
    for loss in losses:
        for level in missing_levels(deployment, loss):
            hint = "" if level == "zone" else "; name them as in eu/a=2 for regions, or eu/a/r1=2 for racks"
            raise UsageError(f"invalid loss to survive: the deployment has no {level}s{hint}")
    return losses


def overlaps_of(*deployments: Deployment) -> list[Overlap]:
    """Return the overlaps that deployments with the same kinds of quorums require."""
    return required_overlaps(deployments[0].quorums, all(deployment.has_one_rule for deployment in deployments))


def check_overlaps(search: QuorumSearch, deployment: Deployment) -> Iterator[tuple[TheoremResult, SplitQuorums | None]]:
    for overlap in overlaps_of(deployment):
        started = time.perf_counter()
        with recording(overlap.name):
            split = split_quorums(search, overlap, deployment, deployment)
        verdict: Verdict = "refuted" if split else "proved"
        seconds = time.perf_counter() - started
        yield (
            TheoremResult(overlap.name, f"So {overlap.reason}.", overlap.source, verdict, seconds, str(split or "")),
            split,
        )


def split_quorums(search: QuorumSearch, overlap: Overlap, one: Deployment, other: Deployment) -> SplitQuorums | None:
    """Return a quorum of each deployment such that the two fail to overlap, or None if all such pairs overlap.

    Sharing a witness is not enough for a read quorum, because a witness stores no data.
    """
    useless = {*one.witnesses, *other.witnesses} if "read" in (overlap.first, overlap.second) else ()
    first = one.usable_quorums[overlap.first]
    second = other.usable_quorums[overlap.second]
    pair = search.disjoint_quorums(first, second, useless)
    record(encode_disjoint_quorums(first, second, useless), "unsat" if pair is None else "sat", overlap.name)
    return pair and SplitQuorums(overlap, *pair)


def fatal_sets(deployment: Deployment) -> dict[Ability, QuorumSystem]:
    """Return for each ability the sets of servers whose loss ends it, as the quorums of a system."""
    quorums = deployment.usable_quorums
    # A loss ends an ability exactly if it meets every quorum. Those sets are the quorums of the dual system, so the
    # same searches answer questions about quorums and about failures.
    fatal = {ABILITY_OF[kind]: system.dual() for kind, system in quorums.items()}
    if deployment.witnesses and "election" in quorums:
        # A lost leader may have sent its last entry only to the witnesses, which then vote for no other server (section
        # 5.4.1). While every possible leader runs, one of them has the most up-to-date log.
        needs_witnesses = quorums["election"].given(deployment.witnesses, False).dual()
        blocked = all_of(any_of(*deployment.leaders), needs_witnesses)
        fatal["elect"] = any_of(fatal["elect"], blocked)
        if deployment.has_one_rule:
            fatal["commit"] = fatal["elect"]
    # A write may be on just one quorum, and its witnesses have no copy.
    acknowledging = quorums["write" if "write" in quorums else "commit"]
    fatal["durability"] = acknowledging.given(deployment.witnesses, True)
    return {ability: system.given(deployment.down, True) for ability, system in fatal.items()}


def failures_of(search: QuorumSearch, deployment: Deployment, loss: Loss) -> Failures:
    fatal = fatal_sets(deployment)
    found = {system: search.smallest_failure(system, deployment.domains, loss) for system in set(fatal.values())}
    for ability, system in fatal.items():
        record(encode_failure(system, deployment.domains, loss), "unsat" if found[system] is None else "sat", ability)
    return {ability: found[system] for ability, system in fatal.items()}


def inability(deployment: Deployment, failures: Failures) -> tuple[str, Failure] | None:
    """Return a description of the smallest failure, and that failure. Return None if the cluster survives."""
    smallest = min(filter(None, failures.values()), key=lambda failure: failure.size, default=None)
    if smallest is None:
        return None
    when = f"without {listed((*smallest.zones, *smallest.servers))}, " if smallest.lost else ""
    return when + describe_effects(deployment, failures, smallest), smallest


def is_blocked_by_witness(deployment: Deployment, ability: Ability, failure: Failure) -> bool:
    """Return whether a failure that ends an ability leaves a quorum for it, which happens only with witnesses."""
    running = {*deployment.servers} - {*deployment.down, *failure.lost}
    quorums = deployment.usable_quorums
    return any(ABILITY_OF[kind] == ability and system.is_quorum(running) for kind, system in quorums.items())


def describe_effects(deployment: Deployment, failures: Failures, cause: Failure) -> str:
    """Return a clause such as "the cluster has no quorum" about the abilities that one of the failures ends."""
    ended = [ability for ability, failure in failures.items() if failure == cause]
    blocked = [ability for ability in ended if is_blocked_by_witness(deployment, ability, cause)]
    verbs = [ability for ability in ended if ability not in ("durability", *blocked)]
    effects = [f"cannot {listed(verbs, 'or')}"] if verbs else []
    if {*verbs} == failures.keys() - {"durability"}:
        effects = ["has no quorum"]
    if "durability" in ended:
        effects.append("may lose data")
    if blocked and "elect" not in verbs:
        effects.append("may elect no leader, because a witness can have the newest log")
    return f"the cluster {' and '.join(effects)}"


def check_survival(
    search: QuorumSearch, deployment: Deployment, loss: Loss, loss_text: str
) -> tuple[TheoremResult, Failures]:
    name = f"The cluster survives the loss of {loss_text}"
    started = time.perf_counter()
    with recording(name):
        failures = failures_of(search, deployment, loss)
    seconds = time.perf_counter() - started
    meaning = "The remaining servers can form every kind of quorum, and store every acknowledged write."
    detail, failure = inability(deployment, failures) or ("", None)
    if failure and deployment.down:
        causes = listed((*deployment.down, *failure.zones, *failure.servers))
        detail = f"without {causes}, {describe_effects(deployment, failures, failure)}"
    return SurvivalResult(name, meaning, "", "refuted" if failure else "proved", seconds, detail), failures


def availability_of(search: QuorumSearch, deployment: Deployment, risks: Mapping[str, Fraction]) -> dict[str, Fraction]:
    fatal = fatal_sets(deployment)
    stopping = dict.fromkeys(system for ability, system in fatal.items() if ability != "durability")
    outage = any_of(*stopping) if len(stopping) > 1 else next(iter(stopping))
    systems: dict[str, QuorumSystem] = {"serve": outage, **{str(name): fatal[name] for name in fatal}}
    found = {system: 1 - search.probability(system, deployment.domains, risks) for system in set(systems.values())}
    return {name: found[system] for name, system in systems.items()}


def risks_of(
    deployment: Deployment,
    server_failure: Probability | Mapping[str, Probability] | None,
    zone_failure: Probability | Mapping[str, Probability] | None,
) -> dict[str, Fraction]:
    if zone_failure is not None and not deployment.zones:
        raise UsageError("invalid probability of a zone's failure: the deployment has no zones")
    domains = deployment.domains_by_name.values()
    if not isinstance(zone_failure, Mapping):
        zone_failure = {domain.name: zone_failure or 0 for domain in domains if domain.level == "zone"}
    if not isinstance(server_failure, Mapping):
        server_failure = dict.fromkeys(deployment.servers, server_failure or 0)
    of_zones = probabilities("zone", [domain.name for domain in domains if domain.parts], zone_failure)
    return probabilities("server", deployment.servers, server_failure) | of_zones


def probabilities(kind: str, names: Sequence[str], given: Mapping[str, Probability]) -> dict[str, Fraction]:
    for name in given:
        if name not in names:
            raise unknown_name(kind, name, names)
    return {name: read_probability(given.get(name, 0)) for name in names}


def read_probability(value: Probability) -> Fraction:
    """Parse a probability such as 0.001 or "0.1%". Raises UsageError.

    The number of digits is limited, because an exact product grows by that many digits for each server.
    """
    found = re.fullmatch(r"([0-9]{0,3}\.?[0-9]{1,20}(?:e-[0-9]{1,2})?|[0-9]{1,20}/[1-9][0-9]{0,19})(%?)", str(value))
    probability = Fraction(found[1]) / (100 if found[2] else 1) if found else None
    if probability is None or probability > 1:
        raise UsageError(f"invalid probability {str(value)!r}: expected a number from 0 to 1, such as 0.001 or 0.1%")
    return probability
