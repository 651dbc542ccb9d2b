"""Findings: short schedules that break a rule. One bug shows in many runs, so findings of one kind are merged."""

import shlex
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import zip_longest
from pathlib import Path

from raftproof.adapter.cluster import Kind, LockstepRun
from raftproof.adapter.details import FindingDetails, LockstepDetails, ScheduleDetails, details_of
from raftproof.adapter.driver import LockstepPlan, RejectedRun
from raftproof.adapter.protocol import Adapter
from raftproof.adapter.shrinking import SavedSchedule, ScheduleShrinker, schedule_of, write_schedule
from raftproof.judgement import Judgement, Violation


@dataclass(frozen=True)
class Finding:
    """A schedule that ends with a rejection, as plain values.

    `details` has the schedule in words.
    """

    rejection: Violation
    kind: Kind
    schedule: SavedSchedule
    details: ScheduleDetails

    def within(self, part: str) -> "Finding":
        """Return the finding with a place that also names a part of the suite."""
        return replace(self, rejection=replace(self.rejection, where=f"{part}: {self.rejection.where}"))


def finding_of(run: LockstepRun, effect: str) -> Finding:
    """Return the finding of a rejected run. `effect` continues "N requests that"."""
    assert run.rejection is not None
    return Finding(run.rejection, run.kind, schedule_of(run), schedule_in_words(run, effect))


def distinct_findings(
    adapter: Adapter, plan: LockstepPlan, rejected: Iterable[RejectedRun], is_over: Callable[[], bool]
) -> list[Finding]:
    """Shrink rejected runs. They share the plan's requests for that, or a library with many bugs would take hours."""
    findings = []
    requests = plan.shrink_requests
    for each in in_turns(rejected):
        begin = partial(plan.begin, adapter, each.run.seed)
        shrinker = ScheduleShrinker(begin, each.kind.rule, requests, is_over)
        findings.append(shrunk_finding(shrinker, each))
        requests -= shrinker.requests
    return shortest_of_each_kind(findings)


def in_turns(rejected: Iterable[RejectedRun]) -> Iterator[RejectedRun]:
    """Yield the first run of each rule, then the second of each, and so on."""
    by_rule: dict[str, list[RejectedRun]] = defaultdict(list)
    for each in rejected:
        by_rule[each.kind.rule].append(each)
    for turn in zip_longest(*by_rule.values()):
        yield from filter(None, turn)


def shrunk_finding(shrinker: ScheduleShrinker, rejected: RejectedRun) -> Finding:
    found, place, _ = rejected
    run = shrinker.shrink(found.events)
    length = "perhaps not all are necessary" if shrinker.is_exhausted else "none of them can be left out"
    finding = finding_of(run or found, f"break the rule; {length}")
    where = f"{place}; request {len(finding.schedule.events):,} of the shortest schedule"
    details = replace(finding.details, found_in=place, shrink_runs=shrinker.runs, is_repeatable=run is not None)
    return replace(finding, rejection=replace(finding.rejection, where=where), details=details)


def shortest_of_each_kind(findings: Iterable[Finding]) -> list[Finding]:
    """Return one finding of each kind, the shortest first. Leave out those that only add to another."""
    shortest: dict[Kind, Finding] = {}
    for finding in sorted(findings, key=lambda finding: len(finding.schedule.events)):
        shortest.setdefault(finding.kind, finding)
    return [finding for kind, finding in shortest.items() if not any(adds_to(kind, other) for other in shortest)]


def adds_to(kind: Kind, other: Kind) -> bool:
    """Return whether a kind has all causes and needs of another, and more.

    A kind without causes does not stand for one with causes: they may be different bugs.
    """
    if kind == other or (kind.rule, kind.reason) != (other.rule, other.reason) or (kind.causes and not other.causes):
        return False
    return set(other.causes) <= set(kind.causes) and set(other.needs) <= set(kind.needs)


def with_findings(
    details: LockstepDetails, findings: Sequence[Finding], command: str, save: Path | None
) -> LockstepDetails:
    """Add the findings to the details. Save their schedules, if there is a file for them."""
    listed = tuple(FindingDetails(each.rejection, each.kind.causes, each.kind.needs, each.details) for each in findings)
    if not (save and findings):
        return replace(details, findings=listed)
    files = [file_of_finding(save, number) for number in range(1, len(findings) + 1)]
    for finding, file in zip(findings, files, strict=True):
        write_schedule(finding.schedule, file)
    again = shlex.join(["raftproof", "judge", "lockstep", "--replay", str(save), "--adapter", command])
    return replace(details, findings=listed, saved=tuple(map(str, files)), replay_command=again)


def file_of_finding(save: Path, number: int) -> Path:
    return save if number == 1 else save.with_stem(f"{save.stem}-{number}")


def saved_files(judgement: Judgement) -> list[Path]:
    """Return the files that a judgement has written."""
    return [Path(file) for file in details_of(judgement).saved]


def schedule_in_words(run: LockstepRun, effect: str) -> ScheduleDetails:
    return ScheduleDetails(tuple(run.descriptions[event.number] for event in run.events), effect)
