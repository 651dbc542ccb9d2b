"""Render a findings report as text for the terminal."""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from raftproof.report.findings.content import PAGE_NAME, FindingsReport, ReportRow, ShownFinding, ShownReproduction
from raftproof.report.findings.judgements import VERBOSE_HINT, hanging_lines, verdict_lines
from raftproof.wording import join_lines
from raftproof.wrapping import text_columns, wrapped

INDENT = "   "

SHOWN_FIRST = 10
SHOWN_LAST = 40
"""How many steps are shown at the beginning and at the end of a long schedule."""

MIN_TEXT_COLUMNS = 28
"""A label that would leave less room than this for the text of its row gets a line of its own."""


def report_text(report: FindingsReport, directory: Path | None = None, is_brief: bool = False) -> str:
    """Return the verdict, the findings, and what was tested. `directory` is the target of --save.

    A brief report shows all findings, but only summarizes what was tested. Every report but a brief "accept" may be
    longer than the screen, so it ends with the list of findings and the verdict again.
    """
    judgement = report.judgement
    columns = text_columns()
    blocks = [verdict_lines(judgement)]
    blocks.append([part for line in judgement.further_condition_lines() for part in hanging_lines(line)])
    if report.preface:
        blocks.append([report.preface[0], *row_lines(report.preface[1], columns)])
    blocks += [list(finding_lines(finding, columns)) for finding in report.findings]
    if is_brief:
        blocks.append(list(overview_lines(report)))
    else:
        blocks += coverage_blocks(report, columns)
    if is_brief and judgement.is_accepted:
        blocks = [blocks[0], [line for block in blocks[1:] for line in block] + list(next_steps(report, directory))]
    else:
        titles = [line for finding in report.findings for line in wrapped(finding.main.title, f"{finding.number:3}. ")]
        blocks.append(["Findings:", *titles] if titles else [])
        blocks.append([*verdict_lines(judgement), *next_steps(report, directory)])
    return "\n\n".join(join_lines(block) for block in blocks if block)


def overview_lines(report: FindingsReport) -> Iterator[str]:
    assumptions = report.judgement.assumptions
    for text in [*report.overview, f"Assuming: {'; '.join(assumptions)}." if assumptions else ""]:
        for line in text.split("\n"):
            yield from hanging_lines(line)
    yield VERBOSE_HINT


def coverage_blocks(report: FindingsReport, columns: int) -> Iterator[list[str]]:
    for section in report.sections:
        yield [f"{section.title}:", *row_lines(section.facts, columns), *wrapped(section.remark, INDENT)]
    judgement = report.judgement
    if judgement.assumptions:
        yield wrapped(f"Checked against {judgement.against}. Assuming: {'; '.join(judgement.assumptions)}.")


def row_lines(rows: Sequence[ReportRow], columns: int) -> Iterator[str]:
    max_width = columns - len(INDENT) - 2 - MIN_TEXT_COLUMNS
    width = min(max_width, max((len(label) for label, _ in rows), default=0))
    for label, text in rows:
        if len(label) > width:
            yield from wrapped(label, INDENT, columns=columns)
        prefix = f"{INDENT}{label if len(label) <= width else '':{width}}  " if width else f"{INDENT}- "
        first, *others = text.split("\n")
        yield from wrapped(first, prefix, columns=columns)
        for line in others:  # keep the indentation and the numbers of a list
            start = re.match(r" *(\d+\. )?", line)
            assert start
            yield from wrapped(line[start.end() :], INDENT * 2 + start[0], columns=columns)


def finding_lines(finding: ShownFinding, columns: int) -> Iterator[str]:
    main = finding.main
    yield from wrapped(main.title, f"{finding.number}. ", columns=columns)
    yield from wrapped(main.reason, INDENT, columns=columns)
    variants = [ReportRow(f"also {name}", variant.summary) for name, variant in finding.variants]
    yield from row_lines([*main.rows, *variants], columns)
    yield from schedule_lines(main, columns)
    if main.command:  # on one line, to be copied
        yield f"{INDENT}To repeat it: {main.command}"
    if main.end:
        yield f"{INDENT}At the end (log entries are shown as term:data):"
        for server in main.end:
            yield from wrapped(server, INDENT + "  ", INDENT + "     ", columns)


def schedule_lines(shown: ShownReproduction, columns: int) -> Iterator[str]:
    folded = sum(not step.text for step in shown.steps[: shown.found.length])
    hidden = range(SHOWN_FIRST, shown.found.length - folded - SHOWN_LAST)
    for position, (number, (text, heading, marks)) in enumerate(shown.numbered_steps):
        if position not in hidden or marks:
            yield from wrapped(heading, INDENT, columns=columns)
            yield from wrapped(text, f"{INDENT}{number:3}. ", columns=columns)
        elif position == hidden.start:
            yield f"{INDENT}     ... the HTML report (--save) shows all {shown.size}"
        for mark in marks:
            yield from wrapped(mark, f"{INDENT}     ✗ ", columns=columns)
    yield from wrapped(shown.ending, INDENT, columns=columns)


def next_steps(report: FindingsReport, directory: Path | None) -> Iterator[str]:
    first = report.findings[0].main if report.findings else None
    if directory is not None:
        yield f"To see the report: open {directory / PAGE_NAME}"
    if first and first.saved and directory is not None:
        yield f"To repeat finding 1: {report.replay_command(directory / first.file_name('1'))}"
    elif first and first.saved:
        yield "To get pictures and replayable schedules, add --save DIR."
