"""The report on a history or a trace, and the verdict line and the JSON fields that all judges share."""

import textwrap
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import fields
from typing import Any, NamedTuple

from raftproof.common.report.wrapping import keep_verdict_on_screen, text_columns
from raftproof.common.wording import counted, join_lines, name_the_server, printable
from raftproof.judging.judgement import JudgementData, Violation

VERBOSE_HINT = "For the full report, add --verbose."

DURATION_COLUMNS = len(" (999.9 s)")
"""The columns reserved for the duration in a verdict line, so that its wrapping does not depend on the machine."""


class JudgementReport(NamedTuple):
    """The content of the report on a history or a trace.

    `not_covered` names what this kind of check cannot establish. The terminal shows it if the input is accepted.
    """

    judgement: JudgementData
    summary: str
    paragraphs: Sequence[Sequence[str]]
    not_covered: str
    is_brief: bool

    @property
    def body(self) -> list[str]:
        """The lines that follow the headline. Each paragraph starts with an empty line."""
        paragraphs = [list(further_condition_lines(self.judgement)), *self.paragraphs]
        return [line for paragraph in paragraphs if paragraph for line in ("", *paragraph)]


def printed_text(report: JudgementReport) -> str:
    """Return what `print(judgement)` shows."""
    return join_lines([headline_of(report.judgement, report.summary), *report.body])


def terminal_text(report: JudgementReport) -> str:
    """Return what the command prints, wrapped to the terminal."""
    lines = verdict_lines(report.judgement, report.summary)
    for line in report.body:
        lines += hanging_lines(line) or [""]
    if report.judgement.is_accepted:
        lines += hanging_lines(f"Not covered: {report.not_covered}.")
    if report.is_brief:
        lines.append(VERBOSE_HINT)
    return keep_verdict_on_screen("\n".join(lines))


def document_of(judgement: JudgementData) -> dict[str, Any]:
    hidden = ("open_conditions",) if judgement.design else ("open_conditions", "design")
    names = [field.name for field in fields(JudgementData) if field.name not in hidden]
    return {
        **judgement.conclusion.to_dict(),
        **{name: getattr(judgement, name) for name in names},
        "inconclusive_reason": judgement.inconclusive_reason or None,
        "seconds": round(judgement.seconds, 3),
    }


def headline_of(judgement: JudgementData, summary: str) -> str:
    return f"{judgement.verdict.upper()}: {judgement.title}: {summary} ({judgement.seconds:.1f} s)"


def verdict_lines(judgement: JudgementData, summary: str) -> list[str]:
    """Return the headline of a judgement, wrapped to the terminal. The duration is added only if it fits."""
    duration = f" ({judgement.seconds:.1f} s)"
    lines = hanging_lines(headline_of(judgement, summary).removesuffix(duration))
    if len(lines[-1]) + DURATION_COLUMNS <= text_columns():
        lines[-1] += duration
    return lines


def checked_text(judgement: JudgementData) -> str:
    return counted(judgement.checked, judgement.unit.removesuffix("s"))


def passed_text(judgement: JudgementData) -> str:
    """Return the start of the summary for a check that has passed, such as "no violation in 20 events"."""
    checked = checked_text(judgement)
    if judgement.deviations:
        return f"no property is violated in {checked}"
    if judgement.caveats:
        return f"no violation in {checked}"
    return f"{checked} is allowed" if judgement.checked == 1 else f"all {checked} are allowed"


def further_condition_lines(judgement: JudgementData) -> Iterator[str]:
    """Yield report lines with the other reasons for an inconclusive verdict. The headline gives only the first."""
    if len(judgement.open_conditions) > 1 and not judgement.violation:
        yield from titled("Also open", (f"- {condition}" for condition in judgement.open_conditions[1:]))


def stop_lines(judgement: JudgementData, states: Iterable[str]) -> Iterator[str]:
    """Yield where and why the check has stopped early. `states` describes the state at a violation."""
    checked = checked_text(judgement)
    if judgement.violation:
        yield judgement.violation.event
        yield from (f"  {line}" for line in (violation_text(judgement.violation), *states))
        if judgement.checked:
            yield f"  No violation was found in the preceding {checked}."
    elif judgement.open_conditions and judgement.checked:
        yield f"No violation was found in the {checked} that {'was' if judgement.checked == 1 else 'were'} checked."


def scope_lines(judgement: JudgementData) -> Iterator[str]:
    yield f"Checked against {judgement.against}."
    if judgement.assumptions:
        yield from titled("Assuming", (f"- {assumption}" for assumption in judgement.assumptions))


def violation_text(violation: Violation) -> str:
    if violation.precondition:
        return f"This violates the specification: {name_the_server(violation.reason)}."
    # Advice gets no parenthesis or full stop, because it may end with an option to copy, such as "--initial 0".
    reason, _, advice = violation.reason.partition("; ")
    if ": " in reason:
        return f"This violates {violation.requirement} ({reason})" + (f"; {advice}" if advice else ".")
    return f"This violates {violation.requirement}: {violation.reason}"


def titled(title: str, items: Iterable[str]) -> Iterator[str]:
    """Yield a heading and then its items, indented, as lines for a report."""
    yield f"{title}:"
    yield from (f"  {item}" for item in items)


def hanging_lines(line: str) -> list[str]:
    """Wrap a line, and indent its continuation. A long word is never split, because it may be a path."""
    indentation = " " * (len(line) - len(line.lstrip(" ")) + 2)
    return textwrap.wrap(
        printable(line), text_columns(), subsequent_indent=indentation, break_long_words=False, break_on_hyphens=False
    )
