"""Exact answers about quorum systems, without trying all sets of servers.

The search decides the servers one by one, and keeps only the condition on the remaining ones: `QuorumSystem.given`.
Many choices leave the same condition, such as "11 of these 20", and are continued once. So this is a binary decision
diagram, built level by level. A majority of n servers has about n conditions on a level, instead of 2^n sets.

Distinct weights leave many more conditions, but these differ only in their thresholds. The search for a failure drops
those that are worse in every respect, and probabilities are computed for all thresholds together.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from fractions import Fraction
from heapq import nlargest
from math import prod
from typing import NamedTuple

from raftproof.proving.quorum.domain_hierarchy import LEVELS, Domain, Failure, Loss, Servers, single_servers, with_parts
from raftproof.quorum_rules.systems import ALWAYS, NEVER, QuorumSystem, Weighted, remainder

MAX_STEPS = 100_000_000
"""The work limit of a quorum search, counted in visits of a server in an expression. It takes about twenty seconds."""

STEPS_PER_THRESHOLD = 20
"""The work of adding the probability of one threshold to the next level."""


class SearchLimitError(Exception):
    """A search has taken MAX_STEPS. The answer is "inconclusive"."""


class PartialFailure(NamedTuple):
    """A state of the search for a failure, in which only some servers are decided.

    `failure` has happened so far, `allowed` may still fail, and `rest` says which further servers would be fatal.
    """

    rest: QuorumSystem
    allowed: Loss
    failure: Failure


Chances = dict[tuple[Weighted, ...], dict[int, int]]
"""The probability of each condition, by its parts and then its threshold, as a numerator over a common denominator."""


class QuorumSearch:
    """Answers questions about systems within one limit for all. Each method may raise SearchLimitError."""

    def __init__(self) -> None:
        self.steps = 0

    def _count(self, conditions: int, *systems: QuorumSystem) -> None:
        """Count the work on one level towards MAX_STEPS. Each condition costs its servers, plus an overhead of 20."""
        self._spend(2 * conditions * sum(20 + sum(1 for _ in system.leaves()) for system in systems))

    def _spend(self, steps: int) -> None:
        self.steps += steps
        if self.steps > MAX_STEPS:
            raise SearchLimitError

    def smallest_failure(self, fatal: QuorumSystem, domains: Sequence[Domain], most: Loss) -> Failure | None:
        """Return the smallest failure within a limit whose lost servers are a quorum of `fatal`, if there is one."""
        self._count(1, fatal)
        if is_too_light(most, domains, fatal):
            return None

        def decided(level: list[PartialFailure], domains: Sequence[Domain]) -> list[PartialFailure]:
            for domain in domains:
                self._count(len(level), fatal)
                down = [
                    PartialFailure(rest.given(domain.servers, True), allowed.after(domain.level), failure.plus(domain))
                    for rest, allowed, failure in level
                    if allowed.of(domain.level) and rest is not ALWAYS
                ]
                if domain.parts:
                    up = decided(level, domain.parts)
                else:
                    up = [branch._replace(rest=branch.rest.given(domain.servers, False)) for branch in level]
                level = undominated(smallest_by_condition(up + down))
            return level

        ends = decided([PartialFailure(fatal.given((), True), most, Failure())], domains)
        return min((end.failure for end in ends if end.rest is ALWAYS), key=lambda failure: failure.size, default=None)

    def smallest_quorum(self, system: QuorumSystem) -> Servers | None:
        """Return a quorum with the fewest servers; None if there is no quorum."""
        servers = system.servers
        found = self.smallest_failure(system, single_servers(servers), Loss(servers=len(servers)))
        return None if found is None else found.servers

    def disjoint_quorums(
        self, first: QuorumSystem, second: QuorumSystem, shared: Collection[str] = ()
    ) -> tuple[Servers, Servers] | None:
        """Return a minimal quorum of each system, with no server in common but those in `shared`, if they exist."""
        self._count(1, first, second)
        if not shared and any(are_too_heavy(one, other) for one in required(first) for other in required(second)):
            return None
        # If an unsafe rule has room to spare, a smallest quorum shows it, however many sums the weights have.
        one_quorum = self.smallest_quorum(first)
        if one_quorum is not None and second.given(set(one_quorum) - set(shared), False) is NEVER:
            one_quorum = self._quorum_with_disjoint_partner(first, second, shared)
        if one_quorum is None:
            return None
        return one_quorum, self.smallest_quorum(second.given(set(one_quorum) - set(shared), False)) or ()

    def _quorum_with_disjoint_partner(
        self, first: QuorumSystem, second: QuorumSystem, shared: Collection[str]
    ) -> Servers | None:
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
        return self.smallest_quorum(first.given(servers.keys() - {*chosen_for_first, *shared}, False)) or ()

    def probability(self, fatal: QuorumSystem, domains: Sequence[Domain], risks: Mapping[str, Fraction]) -> Fraction:
        """Return the probability that the lost servers are a quorum of `fatal`.

        `risks` has the probability that each domain or server fails. All failures are independent.
        """

        def denominator(domains: Sequence[Domain]) -> int:
            return prod(risks[domain.name].denominator for domain in with_parts(domains))

        def decided(level: Chances, domains: Sequence[Domain]) -> Chances:
            for domain in domains:
                self._count(len(level), fatal)
                self._spend(STEPS_PER_THRESHOLD * sum(map(len, level.values())))
                fails, whole = risks[domain.name].as_integer_ratio()
                earlier, level = level, {}
                add_chances(level, earlier, domain.servers, True, fails * denominator(domain.parts))
                add_chances(level, decided(earlier, domain.parts), domain.servers, False, whole - fails)
            return level

        start = fatal.given((), True)
        ends = decided({start.parts: {start.threshold: 1}}, domains)
        return Fraction(ends.get(ALWAYS.parts, {}).get(ALWAYS.threshold, 0), denominator(domains))


def is_too_light(loss: Loss, domains: Sequence[Domain], fatal: QuorumSystem) -> bool:
    """Return whether even the heaviest failure domains weigh too little for a loss to be fatal, without a search."""
    weights = fatal.weights
    if weights is None:
        return False
    by_level: dict[str, list[int]] = defaultdict(list)
    for domain in with_parts(domains):
        by_level[domain.level].append(sum(weights[server] for server in domain.servers))
    return sum(sum(nlargest(loss.of(level), by_level[level])) for level in LEVELS) < fatal.threshold


def required(system: QuorumSystem) -> Iterator[QuorumSystem]:
    """Yield a system and the nested ones that each of its quorums satisfies, such as both sides of joint consensus."""
    yield system
    spare = system.total - system.threshold
    for weight, part in system.parts:
        if weight > spare and not isinstance(part, str):
            yield from required(part)


def are_too_heavy(first: QuorumSystem, second: QuorumSystem) -> bool:
    """Return whether two plain thresholds together need more weight than the servers have: the pigeonhole principle."""
    ones = first.weights
    others = second.weights
    return ones is not None and others is not None and (ones | others).total() < first.threshold + second.threshold


def smallest_by_condition(level: Iterable[PartialFailure]) -> list[PartialFailure]:
    """Merge the search states that can continue in the same ways, and keep the one with the fewest lost servers."""
    kept: dict[tuple[QuorumSystem, Loss], PartialFailure] = {}
    for branch in level:
        key = (branch.rest, branch.allowed)
        if branch.rest is not NEVER and (key not in kept or len(branch.failure.lost) < len(kept[key].failure.lost)):
            kept[key] = branch
    return list(kept.values())


def undominated(level: list[PartialFailure]) -> list[PartialFailure]:
    """Drop each search state if another with the same undecided parts needs no more weight, and has lost no more."""
    rivals: dict[tuple[tuple[Weighted, ...], Loss], list[tuple[int, int, int, int]]] = defaultdict(list)
    for index, (rest, allowed, failure) in enumerate(level):
        costs = (len(failure.servers), len(failure.lost), rest.threshold)
        rivals[rest.parts, allowed._replace(servers=0)].append((*costs, index))
    kept = []
    for group in rivals.values():
        # Sorting puts those with fewer single servers first, so that only the other two costs need comparing.
        least_thresholds: dict[int, int] = {}  # by the number of lost servers
        for _, lost, threshold, index in sorted(group):
            if all(fewer > lost or least > threshold for fewer, least in least_thresholds.items()):
                least_thresholds[lost] = threshold
                kept.append(index)
    return [level[index] for index in sorted(kept)]


def add_chances(sums: Chances, level: Chances, servers: Servers, are_lost: bool, factor: int) -> None:
    """Decide `servers` in each condition of `level`, and add its probability, times `factor`, to `sums`."""
    for parts, chances in level.items() if factor else ():
        rest = remainder(parts, servers, are_lost)
        by_threshold = sums.setdefault(rest.parts, {})
        reached = sums.setdefault(ALWAYS.parts, {})
        for threshold, chance in chances.items():
            needed = rest.needed(threshold)
            if needed is not None:
                target = by_threshold if needed else reached
                target[needed] = target.get(needed, 0) + chance * factor
        if rest.parts and not by_threshold:
            del sums[rest.parts]
