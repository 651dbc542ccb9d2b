"""Group failed runs by their cause, so that a report shows each bug once, as one finding."""

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Protocol, get_args

from raftproof.judging.findings.proof_layers import DeviatingStep, Mistake
from raftproof.judging.findings.symptoms import TIMELY_RESPONSES, VIOLATIONS, FailureClass, Symptom
from raftproof.judging.judgement import Deviation, Violation
from raftproof.oracle.guards import MISSTATED_ENTRY
from raftspec import properties

MAX_VARIANTS = 8

MAX_READABLE_REQUESTS = 40

REQUESTS_PER_CIRCUMSTANCE = 10
"""When reproductions are ranked, each unusual circumstance, such as a restart, costs as much as this many requests.

A reader must consider each circumstance as a possible cause, so a longer but plainer schedule is easier to debug.
"""

MOST_HARMFUL = [
    properties.STATE_MACHINE_SAFETY.name,
    properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name,
    properties.LEADER_COMPLETENESS.name,
    properties.APPLIED_ENTRIES_STAY.name,
    properties.ELECTION_SAFETY.name,
    properties.LINEARIZABLE_READS.name,
    properties.LOG_MATCHING.name,
]
"""Reports list these violations first, in this order, because they lose data or mislead clients."""


class AnyReproduction(Protocol):
    """What this module needs to know about a failed run, whether it comes from `judge adapter` or `judge threads`."""

    @property
    def symptom(self) -> Symptom: ...
    @property
    def violation(self) -> Violation: ...
    @property
    def causes(self) -> tuple[DeviatingStep, ...]: ...
    @property
    def guards(self) -> frozenset[str]: ...
    @property
    def mistakes(self) -> frozenset[Mistake]: ...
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


@dataclass(frozen=True)
class Finding[R: AnyReproduction]:
    """A *finding* is one bug in a judge's report, with the failed runs that reproduce it.

    `main` is the best reproduction. The `variants` show other effects of the same bug, or other ways to trigger it.
    """

    main: R
    variants: tuple[R, ...] = ()

    @property
    def kind(self) -> FailureClass:
        return self.main.symptom.kind

    @property
    def reproductions(self) -> tuple[R, ...]:
        return self.main, *self.variants

    @property
    def deviation(self) -> Deviation | None:
        """The deviation from the specification that this finding reports, or None if it reports something else."""
        deviations = (cause.deviation for cause in reversed(self.main.causes))  # its origin may break the same guard
        return next((deviation for deviation in deviations if deviation.guard == self.requirement), None)

    @property
    def is_unsafe(self) -> bool:
        """Whether this finding is a deviation from the specification that could lead to a safety violation."""
        return self.deviation is not None and self.deviation.is_unsafe

    @property
    def is_neglect(self) -> bool:
        """Whether this finding is that a server omitted an action that Raft requires, such as sending heartbeats."""
        return self.deviation is not None and self.deviation.is_neglect

    @property
    def requirement(self) -> str:
        return self.main.symptom.requirement

    @property
    def mistakes(self) -> frozenset[Mistake]:
        """The mistakes that this finding reports. A stall or a panic has only suspects, and so reports none."""
        if self.kind == "deviation":
            return frozenset([own_mistake(self.main)])
        return self.main.mistakes if self.kind == "safety" else frozenset()

    @property
    def title(self) -> str:
        if self.kind == "deviation":
            return self.deviation.title if self.deviation else f"deviation: {self.requirement}"
        if self.kind == "adapter":
            return (
                "no response in time"
                if self.requirement == TIMELY_RESPONSES
                else "a response does not fit the protocol"
            )
        if self.kind == "stall":
            return f"liveness violation: {self.main.unmet_goal}"
        return "the library fails" if self.kind == "panic" else f"{self.requirement} is violated"


def merge_findings[R: AnyReproduction](reproductions: Iterable[R]) -> list[Finding[R]]:
    """Group the reproductions by their cause, and return one finding per group, the most severe first."""
    ordered = sorted(reproductions, key=severity)
    violations = [found for found in ordered if found.symptom.kind != "deviation"]
    groups: dict[Hashable, list[R]] = defaultdict(list)
    owners: dict[Mistake, Hashable] = {}  # for each mistake, the first group that names it
    for found in violations:
        key = cause_key(found, ordered)
        groups[key].append(found)
        for mistake in key if isinstance(key, frozenset) else ():
            owners.setdefault(mistake, key)
    listed = set(owners)
    # A deviation that precedes a stall or a panic is probably the same bug. That is not certain, so its own
    # schedule stays in the report, as a variant.
    for key, group in groups.items():
        for mistake in group[0].mistakes if group[0].symptom.kind in ("panic", "stall") else ():
            owners.setdefault(mistake, key)
    deviations = sorted(
        ordered[len(violations) :], key=lambda found: (is_inherited(found), not Finding(found).is_unsafe)
    )
    linked = link_misstatements(deviations, listed)
    for found in deviations:
        mistake = linked.get(own_mistake(found), own_mistake(found))
        if mistake not in listed:
            listed.add(mistake)
            # A deviation that only appears with or after another one is probably its effect.
            candidates = (owners[other] for other in (mistake, *sorted(found.mistakes)) if other in owners)
            owners[mistake] = next((key for key in candidates if not hides(groups[key][0], found)), mistake)
            groups[owners[mistake]].append(found)
        elif Finding(found).is_neglect or mistake.guard != found.symptom.requirement:
            # Under other circumstances, a neglect may be another bug. An inherited deviation shows a further effect.
            groups[owners[mistake]].append(found)
    findings = [finding_of(group, key) for key, group in groups.items()]
    return with_deviations_together(sorted(findings, key=rank))


def link_misstatements(deviations: Sequence[AnyReproduction], harmful: Collection[Mistake]) -> dict[Mistake, Mistake]:
    """Map the mistakes that come from one wrong belief about an entry's term to one of them, if possible a harmful one.

    Such a belief first shows in another kind of message in each run. But if one run misstates an entry in the same way
    in two kinds of message, that is hardly the work of two bugs.
    """
    linked: set[Mistake] = set()
    for found in filter(is_inherited, deviations):
        if found.symptom.requirement in MISSTATED_ENTRY:
            linked |= {own_mistake(found), Mistake(found.symptom.requirement)}
    return {mistake: min(linked.intersection(harmful) or linked) for mistake in linked}


def with_deviations_together[R: AnyReproduction](findings: Sequence[Finding[R]]) -> list[Finding[R]]:
    """Move each deviation behind the first one that breaks the same guard, so that a list can show them in one line."""
    groups: dict[Hashable, list[Finding[R]]] = defaultdict(list)
    for position, finding in enumerate(findings):
        groups[finding.requirement if finding.kind == "deviation" else position].append(finding)
    return [finding for group in groups.values() for finding in group]


def is_inherited(deviation: AnyReproduction) -> bool:
    """Return whether a deviation only acts on the wrong state that an earlier one has left behind."""
    own = Finding(deviation).deviation
    return own is not None and own.origin is not None


def own_mistake(deviation: AnyReproduction) -> Mistake:
    """Return the mistake that a deviation's run is meant to show, or its origin. The run may contain others too."""
    own = Finding(deviation).deviation
    guard = own.origin.guard if own and own.origin else deviation.symptom.requirement
    return next((mistake for mistake in deviation.mistakes if mistake.guard == guard), Mistake(guard))


def hides[R: AnyReproduction](main: R, deviation: R) -> bool:
    """Return whether listing an unsafe `deviation` as a variant of the finding `main` would hide a separate bug.

    It counts as the same bug only if the deviating step also makes a mistake for which `main` is reported as unsafe.
    """
    guard = deviation.symptom.requirement
    own_steps = {cause.step for cause in deviation.causes if cause.deviation.guard == guard}
    guards = {cause.deviation.guard for cause in deviation.causes if cause.step in own_steps}
    simultaneous = {own_mistake(deviation), *(mistake for mistake in deviation.mistakes if mistake.guard in guards)}
    if main.symptom.kind == "safety":
        is_same_mistake = not simultaneous.isdisjoint(main.mistakes)
    else:
        is_same_mistake = Finding(main).is_unsafe and own_mistake(main) in simultaneous
    return Finding(deviation).is_unsafe and not is_same_mistake


def rank[R: AnyReproduction](finding: Finding[R]) -> tuple[int, int, bool, bool]:
    """Return a sort key that puts the most severe findings first."""
    harm = MOST_HARMFUL.index(finding.requirement) if finding.requirement in MOST_HARMFUL else len(MOST_HARMFUL)
    return severity(finding.main)[0], harm, not finding.is_unsafe, not finding.is_neglect


def severity(reproduction: AnyReproduction) -> tuple[int, bool, bool, int, int]:
    """Return a sort key that puts the most severe kinds of failure first, and then the simplest reproductions."""
    kind = get_args(FailureClass).index(reproduction.symptom.kind)
    effort = reproduction.length + REQUESTS_PER_CIRCUMSTANCE * len(reproduction.needs)
    # A stall has only suspects, so having fewer of them does not make up for a schedule that nobody can read.
    is_long_stall = reproduction.symptom.kind == "stall" and reproduction.length > MAX_READABLE_REQUESTS
    return kind, not reproduction.is_repeated, is_long_stall, len(reproduction.guards), effort


def cause_key(reproduction: AnyReproduction, others: Sequence[AnyReproduction]) -> Hashable:
    """Return a key that stands for the bug behind a failed run. Runs with equal keys are reported as one finding.

    For a safety violation, the key is the set of its mistakes: the specification's preconditions (guards) that the run
    broke, each with the code that probably did it. If another run violates safety with only some of these
    mistakes, that smaller set is used, so that both runs share a key.

    A panic gets such a key too, if every run with that panic can be traced to the cause of a safety violation. All
    other runs are grouped by what went wrong, and stalls also by what blocks the cluster.
    """
    known = [other for other in others if other.symptom.kind == "safety" and other.guards]

    def causes_in(effect: AnyReproduction) -> list[frozenset[Mistake]]:
        included = (cause for cause in known if cause.mistakes <= effect.mistakes)
        return [cause.mistakes for cause in included if explains(cause, effect, others)]

    symptom = reproduction.symptom
    alike = [other for other in others if other.symptom == symptom]
    if symptom.kind == "safety" or (symptom.kind == "panic" and all(map(causes_in, alike))):
        return min(causes_in(reproduction), key=len, default=symptom)
    return (symptom, reproduction.obstacle) if reproduction.obstacle else symptom


def explains(cause: AnyReproduction, effect: AnyReproduction, others: Sequence[AnyReproduction]) -> bool:
    """Return whether the failed run `effect` can be attributed to the same bug as the failed run `cause`.

    Call this only if `effect` breaks every precondition of the specification that `cause` breaks. The answer is then
    normally yes.

    The exception keeps a second bug from being hidden. Suppose that `cause` breaks precondition A, while `effect`
    breaks A and B and fails in a different way. If one of the `others` breaks B without A, then B is a separate bug. So
    the answer is no, unless such a run already reports B as the cause of a safety violation.
    """
    if cause.symptom == effect.symptom:
        return True
    apart = [other for other in others if other.mistakes.isdisjoint(cause.mistakes)]
    independent = {mistake for other in apart for mistake in other.mistakes}
    listed = {mistake for other in apart if other.symptom.kind == "safety" for mistake in other.mistakes}
    return effect.mistakes.isdisjoint(independent - listed)


def neglects_in(reproduction: AnyReproduction) -> set[str]:
    return {cause.deviation.guard for cause in reproduction.causes if cause.deviation.is_neglect}


def finding_of[R: AnyReproduction](group: Sequence[R], key: Hashable) -> Finding[R]:
    """Build a finding from reproductions with the same cause, and drop those that add nothing for the reader.

    For example, a reproduction is dropped if another one shows the same symptom under simpler circumstances.
    """
    main = next((found for found in group if found.mistakes == key), group[0])
    if main.symptom.kind == "deviation" and not Finding(main).is_unsafe:  # its effect must not look milder than it is
        main = next((found for found in group if Finding(found).is_unsafe), main)
    kept = [main]
    for found in sorted(group, key=lambda found: (len(found.needs), found.length)):
        is_caused_alike = found.symptom.kind not in VIOLATIONS or found.mistakes <= main.mistakes
        alike = [other for other in kept if other.symptom.broad == found.symptom.broad]
        if found.symptom.kind == "stall":  # stalls that neglect different duties are probably different bugs
            alike = [other for other in alike if neglects_in(other) == neglects_in(found)]
        if not alike or (is_caused_alike and not any(set(other.needs) <= set(found.needs) for other in alike)):
            kept.append(found)
    violations = [found for found in kept[1:] if found.symptom.kind != "deviation"]
    deviations = [found for found in kept[1:] if found.symptom.kind == "deviation"]
    return Finding(main, (*violations[:MAX_VARIANTS], *deviations))
