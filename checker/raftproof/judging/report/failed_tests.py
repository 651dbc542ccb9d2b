"""The message of a failed test in `raftproof.testing`: a brief report on one run, or on one step."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from raftproof.common.report.model import ReportRow
from raftproof.common.report.wrapping import wrapped
from raftproof.common.wording import sentence
from raftproof.judging.adapter.duties.elections import campaign_at_timeout
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.verdict import NO_DATA_RACES
from raftproof.judging.judgement import JudgedDesign
from raftproof.judging.report.adapters import NEUTRAL_MEANS, reason_of, shown_reproduction
from raftproof.judging.report.designs import waiver_advice
from raftproof.judging.report.text import INDENT, narration_block, row_lines
from raftproof.narration.terminal_layout import SEE_THE_PAGE
from raftproof.oracle.guards import GUARDS, NEVER_WAIVED


def run_headline(found: Reproduction) -> str:
    return f"{found.title}: {reason_of(found)}"


def run_text(
    found: Reproduction,
    waiting: Mapping[str, Sequence[str]] | None,
    timing: Sequence[float] | None,
    columns: int,
    design: JudgedDesign | None,
) -> str:
    """Describe a failed run as `raftproof judge adapter` does, but without the traceback, which pytest shows itself.

    `waiting` lists the places at which each server's threads wait, and is None if the servers have no threads. `timing`
    is None unless the library's timers were measured.
    """
    shown = shown_reproduction(found, judgement=None)
    kind, requirement = found.symptom.kind, found.symptom.requirement
    rows = list(shown.rows)
    if timing and (kind == "stall" or requirement == campaign_at_timeout.name):
        seconds = ", ".join(f"{value:.2g}" for value in timing)
        advice = f"were measured. If they are longer, correct timing = LibraryTiming({seconds})"
        rows.append(ReportRow("timers", advice))
    if waiting is not None:  # for a stall, the threads may be the cause, so they come first
        rows = [*thread_rows(waiting), *rows] if kind == "stall" else [*rows, *thread_rows(waiting)]
    if kind == "deviation":
        rows.append(advice_row(requirement))
        if design and requirement not in NEVER_WAIVED:
            rows.append(ReportRow("waive", f"Or declare it for all tools: {waiver_advice(design.name, requirement)}."))
    lines = narration_block("", replace(shown, rows=rows, traceback=()), [], columns)
    return "\n".join(line.removesuffix(SEE_THE_PAGE) for line in lines)


def thread_rows(waiting: Mapping[str, Sequence[str]]) -> Iterator[ReportRow]:
    for name, places in waiting.items():
        if places:
            yield ReportRow(f"server {name}", f"has threads that wait at {', '.join(places)}")
    yield ReportRow("note", NO_DATA_RACES)


def step_lines(title: str, reason: str, rows: Sequence[ReportRow], columns: int) -> list[str]:
    return [title, *wrapped(reason, INDENT, columns=columns), *row_lines(rows, columns)]


def advice_row(name: str) -> ReportRow:
    """Return what a deviation or a neglected duty means, and how to accept it."""
    option = f'allow=["{name}"]'
    guard = GUARDS.get(name)
    if guard is None:
        meaning = "This may prevent progress."
    elif guard.is_needed:
        danger = "This step lies outside our safety proof. It shows no harm by itself, but a longer run may."
        return ReportRow("proof", f"{danger} Pass {option} only if your design is safe for another reason.")
    else:
        meaning = "This is safe, but may prevent progress." if guard.is_harmless else sentence(NEUTRAL_MEANS)
    return ReportRow("accept", f"{meaning} If it is your design, pass {option}.")
