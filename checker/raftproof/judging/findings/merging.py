"""Merge reproductions into one finding per cause, since one bug can fail many runs and violate several properties."""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar, get_args

from raftproof.judging.findings.proof_layers import DeviatingStep
from raftproof.judging.findings.symptoms import TIMELY_RESPONSES, VIOLATIONS, FaultClass, Symptom
from raftproof.judging.judgement import Violation
from raftspec import properties

MAX_VARIANTS = 8

MAX_READABLE_REQUESTS = 40

REQUESTS_PER_CIRCUMSTANCE = 10
"""A reader suspects each circumstance of a schedule. So one that needs fewer is better, even if it is longer."""

MOST_HARMFUL = [
    properties.STATE_MACHINE_SAFETY.name,
    properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name,
    properties.LEADER_COMPLETENESS.name,
    properties.APPLIED_ENTRIES_STAY.name,
    properties.ELECTION_SAFETY.name,
    properties.LINEARIZABLE_READS.name,
    properties.LOG_MATCHING.name,
]
"""The safety violations that lose data or mislead clients, in the order of a report. The others may only lead there."""


class AnyReproduction(Protocol):
    """The part of a `Reproduction` that merging needs. The judge of threads has its own kind."""

    @property
    def symptom(self) -> Symptom: ...
    @property
    def violation(self) -> Violation: ...
    @property
    def causes(self) -> tuple[DeviatingStep, ...]: ...
    @property
    def guards(self) -> frozenset[str]: ...
    @property
    def needs(self) -> tuple[str, ...]: ...
    @property
    def obstacle(self) -> str: ...
    @property
    def length(self) -> int: ...
    @property
    def is_repeated(self) -> bool: ...
    @property
    def unmet_goal(self) -> str: ...


R = TypeVar("R", bound=AnyReproduction)


@dataclass(frozen=True)
class Finding(Generic[R]):
    """A cause, with its best reproduction. The `variants` show other effects of it, or need other circumstances."""

    main: R
    variants: tuple[R, ...] = ()

    @property
    def kind(self) -> FaultClass:
        return self.main.symptom.kind

    @property
    def reproductions(self) -> tuple[R, ...]:
        return self.main, *self.variants

    @property
    def is_unsafe(self) -> bool:
        """For a deviation: whether the proof needs its guard."""
        return any(cause.deviation.is_unsafe for cause in self.main.causes if cause.deviation.guard == self.requirement)

    @property
    def is_neglect(self) -> bool:
        """For a deviation: whether it is a neglected duty."""
        return any(
            cause.deviation.is_neglect for cause in self.main.causes if cause.deviation.guard == self.requirement
        )

    @property
    def requirement(self) -> str:
        return self.main.symptom.requirement

    @property
    def title(self) -> str:
        if self.is_neglect:
            return f"neglected duty: {self.requirement}"
        if self.kind == "deviation":
            return f"{'unsafe' if self.is_unsafe else 'harmless'} deviation: {self.requirement}"
        if self.kind == "adapter":
            return (
                "no response in time"
                if self.requirement == TIMELY_RESPONSES
                else "a response does not fit the protocol"
            )
        if self.kind == "stall":
            return f"liveness violation: {self.main.unmet_goal}"
        return "the library fails" if self.kind == "panic" else f"{self.requirement} is violated"


def merge_findings(reproductions: Iterable[R]) -> list[Finding[R]]:
    """Return the findings, the most severe first."""
    ordered = sorted(reproductions, key=severity)
    violations = [each for each in ordered if each.symptom.kind != "deviation"]
    groups: dict[Hashable, list[R]] = defaultdict(list)
    owners: dict[str, Hashable] = {}  # for each guard, the first group that names it
    for each in violations:
        key = cause_key(each, ordered)
        groups[key].append(each)
        for guard in key if isinstance(key, frozenset) else ():
            owners.setdefault(guard, key)
    listed = set(owners)
    # A deviation that precedes a stall or a panic is probably the same bug. That is not certain, so its own
    # schedule stays in the report, as a variant.
    for key, group in groups.items():
        for guard in group[0].guards if group[0].symptom.kind in ("panic", "stall") else ():
            owners.setdefault(guard, key)
    for each in ordered[len(violations) :]:
        guard = each.symptom.requirement
        if guard not in listed:
            listed.add(guard)
            # A deviation that only appears with or after another one is probably its effect.
            candidates = (owners[other] for other in (guard, *sorted(each.guards)) if other in owners)
            owners[guard] = next((key for key in candidates if not hides(groups[key][0], each)), guard)
            groups[owners[guard]].append(each)
        elif Finding(each).is_neglect:  # under other circumstances, it may be another bug
            groups[owners[guard]].append(each)
    findings = [finding_of(group, key) for key, group in groups.items()]
    return sorted(findings, key=rank)


def hides(main: R, deviation: R) -> bool:
    """Return whether a deviation is unsafe, and would be listed as a variant of one that is not."""
    return main.symptom.kind == "deviation" and Finding(deviation).is_unsafe and not Finding(main).is_unsafe


def rank(finding: Finding[R]) -> tuple[int, int, bool, bool]:
    harm = MOST_HARMFUL.index(finding.requirement) if finding.requirement in MOST_HARMFUL else len(MOST_HARMFUL)
    return severity(finding.main)[0], harm, not finding.is_unsafe, not finding.is_neglect


def severity(reproduction: AnyReproduction) -> tuple[int, bool, bool, int, int]:
    kind = get_args(FaultClass).index(reproduction.symptom.kind)
    effort = reproduction.length + REQUESTS_PER_CIRCUMSTANCE * len(reproduction.needs)
    # A stall has only suspects, so having fewer of them does not make up for a schedule that nobody can read.
    is_long_stall = reproduction.symptom.kind == "stall" and reproduction.length > MAX_READABLE_REQUESTS
    return kind, not reproduction.is_repeated, is_long_stall, len(reproduction.guards), effort


def cause_key(reproduction: AnyReproduction, others: Sequence[AnyReproduction]) -> Hashable:
    """Return the fewest of a reproduction's guards that are known to cause a safety violation; else its symptom.

    A stall needs no deviation. Nor does a panic, which is taken for the effect of a known cause only if it never
    occurs without one.
    """
    known = [other for other in others if other.symptom.kind == "safety" and other.guards]

    def causes_in(each: AnyReproduction) -> list[frozenset[str]]:
        return [cause.guards for cause in known if cause.guards <= each.guards and explains(cause, each, others)]

    symptom = reproduction.symptom
    alike = [other for other in others if other.symptom == symptom]
    if symptom.kind == "safety" or (symptom.kind == "panic" and all(map(causes_in, alike))):
        return min(causes_in(reproduction), key=len, default=symptom)
    return (symptom, reproduction.obstacle) if reproduction.obstacle else symptom


def explains(cause: AnyReproduction, effect: AnyReproduction, others: Sequence[AnyReproduction]) -> bool:
    """Return whether the guards of one violation suffice for another, which has them too.

    They do not if it violates another property, and has a further guard that is a bug of its own: one that is also
    false without them, but has no other violation.
    """
    if cause.symptom == effect.symptom:
        return True
    apart = [other for other in others if other.guards.isdisjoint(cause.guards)]
    independent = {guard for other in apart for guard in other.guards}
    listed = {guard for other in apart if other.symptom.kind == "safety" for guard in other.guards}
    return effect.guards.isdisjoint(independent - listed)


def neglects_in(reproduction: AnyReproduction) -> set[str]:
    return {cause.deviation.guard for cause in reproduction.causes if cause.deviation.is_neglect}


def finding_of(group: Sequence[R], key: Hashable) -> Finding[R]:
    """Keep a reproduction only if none with the same symptom needs fewer circumstances."""
    main = next((each for each in group if each.guards == key), group[0])
    kept = [main]
    for each in sorted(group, key=lambda each: (len(each.needs), each.length)):
        is_caused_alike = each.symptom.kind not in VIOLATIONS or each.guards <= main.guards
        alike = [other for other in kept if other.symptom.broad == each.symptom.broad]
        if each.symptom.kind == "stall":  # stalls that neglect different duties are probably different bugs
            alike = [other for other in alike if neglects_in(other) == neglects_in(each)]
        if not alike or (is_caused_alike and not any(set(other.needs) <= set(each.needs) for other in alike)):
            kept.append(each)
    violations = [each for each in kept[1:] if each.symptom.kind != "deviation"]
    deviations = [each for each in kept[1:] if each.symptom.kind == "deviation"]
    return Finding(main, (*violations[:MAX_VARIANTS], *deviations))
