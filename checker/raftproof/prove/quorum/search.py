"""Exact answers about quorum systems, without trying all sets of servers.

The search decides the servers one by one, and keeps only the condition on the remaining ones: `QuorumSystem.given`.
Many choices leave the same condition, such as "11 of these 20", and are continued once. So this is a binary decision
diagram, built level by level. A majority of n servers has about n conditions on a level, instead of 2^n sets.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from fractions import Fraction
from heapq import nlargest
from typing import NamedTuple

from raftproof.prove.quorum.systems import ALWAYS, NEVER, QuorumSystem

MAX_STEPS = 100_000_000
"""The limit of a search, in visits of a server in an expression: about twenty seconds."""

Servers = tuple[str, ...]


class SearchLimitError(Exception):
    """A search has taken MAX_STEPS. The answer is "inconclusive"."""


class Loss(NamedTuple):
    """A kind of failure: at most `zones` whole zones, and `servers` other servers."""

    zones: int = 0
    servers: int = 0

    def __str__(self) -> str:
        counts = {"zone": self.zones, "server": self.servers}
        words = [f"a {noun}" if count == 1 else f"{count} {noun}s" for noun, count in counts.items() if count]
        return " and ".join(words) or "nothing"


class Failure(NamedTuple):
    """Whole `zones` and other `servers` that fail. `lost` has all their servers."""

    zones: tuple[str, ...] = ()
    servers: Servers = ()
    lost: Servers = ()

    @property
    def size(self) -> tuple[int, int, int]:
        """Fewer causes are a smaller failure; then fewer lost servers, then fewer zones."""
        return len(self.zones) + len(self.servers), len(self.lost), len(self.zones)

    def __str__(self) -> str:
        return ", ".join((*self.zones, *self.servers)) or "nothing"


class QuorumSearch:
    """Answers questions about systems within one limit for all. Each method may raise SearchLimitError."""

    def __init__(self) -> None:
        self.steps = 0

    def _count(self, conditions: int, *systems: QuorumSystem) -> None:
        """Count the work on one level. A condition costs as much as twenty servers, apart from its own."""
        self.steps += 2 * conditions * sum(20 + sum(1 for _ in system.leaves()) for system in systems)
        if self.steps > MAX_STEPS:
            raise SearchLimitError

    def smallest_failure(self, fatal: QuorumSystem, zones: Mapping[str, Sequence[str]], most: Loss) -> Failure | None:
        """Return the smallest failure within a limit whose lost servers are a quorum of `fatal`, if there is one."""
        self._count(1, fatal)
        if is_too_light(most, zones, fatal):
            return None
        level = smallest_by_condition([(fatal.given((), True), Failure())])
        for zone, servers in zones.items():
            self._count(len(level), fatal)
            without_zone = [
                (
                    rest.given(servers, True),
                    failure._replace(zones=(*failure.zones, zone), lost=(*failure.lost, *servers)),
                )
                for rest, failure in level
                if len(failure.zones) < most.zones
            ]
            for server in servers:
                self._count(len(level), fatal)
                one = (server,)
                down = [
                    (rest.given(one, True), Failure(failure.zones, failure.servers + one, failure.lost + one))
                    for rest, failure in level
                    if len(failure.servers) < most.servers and rest is not ALWAYS
                ]
                up = [(rest.given(one, False), failure) for rest, failure in level]
                level = smallest_by_condition(up + down)
            level = smallest_by_condition(level + without_zone)
        return min((failure for rest, failure in level if rest is ALWAYS), key=lambda each: each.size, default=None)

    def smallest_quorum(self, system: QuorumSystem) -> Servers | None:
        """Return a quorum with the fewest servers; None if there is no quorum."""
        servers = system.servers
        found = self.smallest_failure(system, {"": servers}, Loss(servers=len(servers)))
        return None if found is None else found.servers

    def disjoint_quorums(
        self, first: QuorumSystem, second: QuorumSystem, shared: Collection[str] = ()
    ) -> tuple[Servers, Servers] | None:
        """Return a minimal quorum of each system, with no server in common but those in `shared`, if they exist."""
        self._count(1, first, second)
        if not shared and are_too_heavy(first, second):
            return None
        level: dict[tuple[QuorumSystem, QuorumSystem], Servers]
        level = {(first.given(shared, True), second.given(shared, True)): ()}
        servers = dict.fromkeys((*first.servers, *second.servers))
        for server in servers:
            self._count(len(level), first, second)
            one = (server,)
            earlier, level = level, {}
            for (a, b), chosen in earlier.items():
                for is_in_first in (True, False):
                    rest = (a.given(one, is_in_first), b.given(one, not is_in_first))
                    more = chosen + one if is_in_first else chosen
                    if NEVER not in rest and (rest not in level or len(more) < len(level[rest])):
                        level[rest] = more
        chosen_for_first = level.get((ALWAYS, ALWAYS))
        if chosen_for_first is None:
            return None
        one_quorum = self.smallest_quorum(first.given(servers.keys() - {*chosen_for_first, *shared}, False)) or ()
        return one_quorum, self.smallest_quorum(second.given(set(one_quorum) - set(shared), False)) or ()

    def probability(self, fatal: QuorumSystem, zones: Sequence["ZoneRisk"]) -> Fraction:
        """Return the probability that the lost servers are a quorum of `fatal`. All failures are independent."""
        level = {fatal.given((), True): Fraction(1)}
        for zone in zones:
            without_zone = [(rest.given(zone.servers, True), p * zone.probability) for rest, p in level.items()]
            level = {rest: p * (1 - zone.probability) for rest, p in level.items()}
            for server, fails in zone.servers.items():
                self._count(len(level), fatal)
                down = [(rest.given((server,), True), p * fails) for rest, p in level.items()]
                up = [(rest.given((server,), False), p * (1 - fails)) for rest, p in level.items()]
                level = summed_by_condition(down + up)
            level = summed_by_condition([*level.items(), *without_zone])
        return level.get(ALWAYS, Fraction(0))


class ZoneRisk(NamedTuple):
    """The probability that a zone is down as a whole, and otherwise that of each server."""

    probability: Fraction
    servers: Mapping[str, Fraction]


def is_too_light(loss: Loss, zones: Mapping[str, Sequence[str]], fatal: QuorumSystem) -> bool:
    """Return whether even the heaviest zones and the heaviest servers together stay below a plain threshold."""
    weights = fatal.weights
    if weights is None:
        return False
    of_zones = (sum(weights[server] for server in servers) for servers in zones.values())
    return sum(nlargest(loss.zones, of_zones) + nlargest(loss.servers, weights.values())) < fatal.threshold


def are_too_heavy(first: QuorumSystem, second: QuorumSystem) -> bool:
    """Return whether two plain thresholds together need more weight than the servers have: the pigeonhole principle."""
    ones = first.weights
    others = second.weights
    return ones is not None and others is not None and (ones | others).total() < first.threshold + second.threshold


def smallest_by_condition(level: Iterable[tuple[QuorumSystem, Failure]]) -> list[tuple[QuorumSystem, Failure]]:
    """Keep the first smallest of the failures that can continue in the same ways."""
    kept: dict[tuple[QuorumSystem, int, int], Failure] = {}
    for rest, failure in level:
        key = (rest, len(failure.zones), len(failure.servers))
        if rest is not NEVER and (key not in kept or len(failure.lost) < len(kept[key].lost)):
            kept[key] = failure
    return [(rest, failure) for (rest, _, _), failure in kept.items()]


def summed_by_condition(level: Iterable[tuple[QuorumSystem, Fraction]]) -> dict[QuorumSystem, Fraction]:
    sums: dict[QuorumSystem, Fraction] = defaultdict(Fraction)
    for rest, probability in level:
        if probability and rest is not NEVER:
            sums[rest] += probability
    return sums
