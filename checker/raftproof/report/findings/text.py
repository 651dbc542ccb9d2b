"""Render a findings report as text for the terminal."""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from raftproof.report.findings.content import PAGE_NAME, FindingsReport, ReportRow, ShownFinding, ShownReproduction
from raftproof.report.wrapping import wrapped
from raftproof.wording import printable

INDENT = "   "

SHOWN_FIRST = 10
SHOWN_LAST = 40
"""The numbers of steps at the two ends of a long schedule."""

MAX_LABEL_WIDTH = 62


def report_text(report: FindingsReport, directory: Path | None = None) -> str:
    """Return the verdict, the findings, and what was tested. `directory` is that of --save."""
    judgement, findings = report.judgement, report.findings
    blocks = [[judgement.headline]]
    if len(findings) > 1:
        blocks[0] += [line for each in findings for line in wrapped(each.main.title, f"{each.number:3}. ")]
    if report.preface:
        blocks.append([report.preface[0], *row_lines(report.preface[1])])
    blocks += [list(finding_lines(each)) for each in findings]
    for title, rows, remark, _ in report.sections:
        blocks.append([f"{title}:", *row_lines(rows), *wrapped(remark, INDENT)])
    if judgement.assumptions:
        blocks.append(wrapped(f"Checked against {judgement.against}. Assuming: {'; '.join(judgement.assumptions)}."))
    blocks.append(list(next_steps(report, directory)))
    if len(findings) > 1 or report.details.get("sampled"):  # the first line has left the screen
        blocks.append([judgement.headline])
    return "\n\n".join("\n".join(map(printable, block)) for block in blocks if block)


def row_lines(rows: Sequence[ReportRow]) -> Iterator[str]:
    width = min(MAX_LABEL_WIDTH, max((len(label) for label, _ in rows), default=0))
    for label, text in rows:
        prefix = f"{INDENT}{label:{width}}  " if width else f"{INDENT}- "
        first, *others = text.splitlines() or [""]
        yield from wrapped(first, prefix)
        for line in others:  # keep the indentation and the numbers of a list
            start = re.match(r" *(\d+\. )?", line)
            assert start
            yield from wrapped(line[start.end() :], INDENT * 2 + start[0])


def finding_lines(finding: ShownFinding) -> Iterator[str]:
    main = finding.main
    yield from wrapped(main.title, f"{finding.number}. ")
    yield from wrapped(main.reason, INDENT)
    yield from row_lines([*main.rows, *(ReportRow(f"also {name}", each.summary) for name, each in finding.variants)])
    yield from schedule_lines(main)
    if main.command:  # on one line, to be copied
        yield f"{INDENT}To repeat it: {main.command}"
    if main.end:
        yield f"{INDENT}At the end (an entry is term:data):"
        for server in main.end:
            yield from wrapped(server, INDENT + "  ", INDENT + "     ")


def schedule_lines(shown: ShownReproduction) -> Iterator[str]:
    folded = sum(not step.text for step in shown.steps[: shown.found.length])
    hidden = range(SHOWN_FIRST, shown.found.length - folded - SHOWN_LAST)
    for position, (number, (text, heading, marks)) in enumerate(shown.numbered_steps):
        if position not in hidden or marks:
            yield from wrapped(heading, INDENT)
            yield from wrapped(text, f"{INDENT}{number:3}. ")
        elif position == hidden.start:
            yield f"{INDENT}     ... the report of --save has all {shown.size}"
        for mark in marks:
            yield from wrapped(mark, f"{INDENT}     ✗ ")
    yield from wrapped(shown.ending, INDENT)


def next_steps(report: FindingsReport, directory: Path | None) -> Iterator[str]:
    first = report.findings[0].main if report.findings else None
    if directory is not None:
        yield f"To see the report: open {directory / PAGE_NAME}"
    if first and first.saved and directory is not None:
        yield f"To repeat finding 1: {report.replay_command(directory / first.file_name('1'))}"
    elif first and first.saved:
        yield "For pictures, and schedules to replay, give --save DIR."
