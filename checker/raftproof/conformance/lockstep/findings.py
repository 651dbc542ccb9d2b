"""Findings: short schedules that break a rule. One bug shows in many runs, so findings of one kind are merged."""

import shlex
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import zip_longest
from pathlib import Path
from typing import Any

from raftproof.conformance.lockstep.driver import LockstepPlan, RejectedRun
from raftproof.conformance.lockstep.protocol import Adapter
from raftproof.conformance.lockstep.run import Kind, LockstepRun
from raftproof.conformance.lockstep.schedules import SavedSchedule, ScheduleShrinker, schedule_of, write_schedule
from raftproof.judgement import Judgement, Violation
from raftproof.wording import counted

# The numbers of requests that a report shows at the two ends of a long schedule.
SHOWN_FIRST = 10
SHOWN_LAST = 30


@dataclass(frozen=True)
class Finding:
    """A schedule that ends with a rejection, as plain values.

    `details` are the lines of the report about it.
    """

    rejection: Violation
    kind: Kind
    schedule: SavedSchedule
    details: dict[str, str]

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
    details = {"found": f"{place}; shrunk in {counted(shrinker.runs, 'run')}"}
    if run is None:
        details["repeated"] = "no, the same requests did not break the rule again: the adapter is not deterministic"
    length = "perhaps not all are necessary" if shrinker.is_exhausted else "none of them can be left out"
    finding = finding_of(run or found, f"break the rule; {length}")
    where = f"{place}; request {len(finding.schedule.events):,} of the shortest schedule"
    return replace(finding, rejection=replace(finding.rejection, where=where), details=details | finding.details)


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


def findings_in_words(findings: Sequence[Finding], command: str, save: Path | None) -> dict[str, Any]:
    """Save the schedules if there is a file for them. Return the first one in words, and a summary of the others."""
    if not findings:
        return {}
    first, *others = findings
    details: dict[str, Any] = kind_in_words(first.kind) if others else {}
    details |= first.details
    for number, finding in enumerate(others, 2):
        details[f"finding {number} of {len(findings)}"] = summary(finding)
    if save:
        for number, finding in enumerate(findings, 1):
            write_schedule(finding.schedule, file_of_finding(save, number))
        files = f"{save}, and the others as {file_of_finding(save, 2).name} and so on" if others else save
        again = shlex.join(["raftproof", "judge", "lockstep", "--replay", str(save), "--adapter", command])
        details["saved"] = f"{files}; to run it again: {again}"
    elif others:
        details["their schedules"] = "--save FILE writes and draws them"
    return details


def file_of_finding(save: Path, number: int) -> Path:
    return save if number == 1 else save.with_stem(f"{save.stem}-{number}")


def saved_files(judgement: Judgement, save: Path) -> list[Path]:
    """Return the files that a judgement has written."""
    further = sum(name.startswith("finding ") for name in judgement.details)
    return [file_of_finding(save, number) for number in range(1, 2 + further)] if "saved" in judgement.details else []


def summary(finding: Finding) -> tuple[str, ...]:
    found = finding.rejection
    lines = (found.event, f"breaks {found.rule}: {found.reason}", f"found by {found.where}")
    return (*lines, *(f"{name}: {text}" for name, text in kind_in_words(finding.kind).items()))


def kind_in_words(kind: Kind) -> dict[str, str]:
    return {name: ", ".join(words) for name, words in (("cause", kind.causes), ("with", kind.needs)) if words}


def schedule_in_words(run: LockstepRun, effect: str) -> dict[str, str]:
    """Return the schedule in words, one line for each event, without the middle of a long one."""
    descriptions = run.descriptions
    lines = [(f"  {number}", descriptions[event.number]) for number, event in enumerate(run.events, 1)]
    if len(lines) > SHOWN_FIRST + 1 + SHOWN_LAST:
        numbers = f"  {SHOWN_FIRST + 1} to {len(lines) - SHOWN_LAST}"
        lines[SHOWN_FIRST:-SHOWN_LAST] = [(numbers, "not shown; the file of --save has all requests")]
    return {"schedule": f"{len(run.events)} requests that {effect}", **dict(lines)}
