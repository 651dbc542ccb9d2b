"""The part of an adapter's report that says which duties were tested, and how often."""

from collections.abc import Iterator
from typing import Any

from raftproof.adapter.duties.catalogue import DUTIES
from raftproof.adapter.duties.monitor import DutyCounts
from raftproof.adapter.verdict import AdapterJudgement
from raftproof.report.findings.content import CoverageSection, ReportRow
from raftproof.wording import counted, listed_briefly


def times_due(name: str, counts: DutyCounts, applies: bool = True) -> int:
    return counts[name, applies, True] + counts[name, applies, False]


def times_neglected(name: str, counts: DutyCounts, applies: bool = True) -> str:
    return f"{counts[name, applies, False]:,} of {counted(times_due(name, counts, applies), 'time')}"


def outcome_text(name: str, counts: DutyCounts, applies: bool) -> str:
    if counts[name, applies, False]:
        return f"{'neglected' if applies else 'not met'} {times_neglected(name, counts, applies)}"
    return f"met {counted(counts[name, applies, True], 'time')}"


def duty_summary(judgement: AdapterJudgement) -> Iterator[str]:
    counts = judgement.duty_counts
    if due := [name for name in DUTIES if times_due(name, counts)]:
        total = counted(sum(times_due(name, counts) for name in due), "time")
        idle = f" Never due: {listed_briefly(judgement.idle_duties, most=3)}." if judgement.idle_duties else ""
        yield f"Duties: {len(due)} of {len(due) + len(judgement.idle_duties)} fell due, {total} in all.{idle}"


def duty_sections(judgement: AdapterJudgement) -> Iterator[CoverageSection]:
    counts = judgement.duty_counts
    if rows := [ReportRow(name, outcome_text(name, counts, True)) for name in DUTIES if times_due(name, counts)]:
        yield CoverageSection("Duties", rows)
    if rows := [ReportRow(name, DUTIES[name].demand) for name in judgement.idle_duties]:
        yield CoverageSection("Duties that never fell due", rows, "These were not tested. A higher --effort may help.")
    unpromised = [name for name, duty in DUTIES.items() if duty.is_optional and times_due(name, counts, False)]
    if rows := [ReportRow(name, outcome_text(name, counts, False)) for name in unpromised]:
        advice = "Promise those that the library means to fulfil: `raftproof docs reference/duties` explains how."
        yield CoverageSection("Optional duties in runs that did not promise them", rows, advice)


def duty_details(judgement: AdapterJudgement) -> list[dict[str, Any]]:
    """Return the counts of each duty that applied to some run, for JSON."""
    counts = judgement.duty_counts
    names = [name for name in DUTIES if times_due(name, counts) or name in judgement.idle_duties]
    return [{"duty": name, "due": times_due(name, counts), "neglected": counts[name, True, False]} for name in names]
