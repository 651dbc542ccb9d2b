"""Render a findings report as text for the terminal."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from pathlib import Path
from textwrap import shorten
from typing import Any

from raftproof.common.report.model import ReportRow
from raftproof.common.report.wrapping import text_columns, wrapped
from raftproof.common.wording import counted, join_lines, printable, span
from raftproof.judging.findings.suite_judgement import REST_OF_THE_SUITE, SuiteData
from raftproof.judging.findings.symptoms import VIOLATIONS
from raftproof.judging.report.content import (
    FINDING_NOUNS,
    PAGE_NAME,
    UNFINISHED,
    CoverageSection,
    FindingsReport,
    ShownFinding,
    ShownReproduction,
    suite_summary,
)
from raftproof.judging.report.judgements import (
    VERBOSE_HINT,
    further_condition_lines,
    hanging_lines,
    headline_of,
    verdict_lines,
)
from raftproof.narration.terminal_layout import narration_lines, server_lines

INDENT = "   "

FULL_STEPS = 60
BRIEF_STEPS = 34
MIN_BRIEF_STEPS = 18
"""The fewest steps of a long run that a brief report shows. It starts at BRIEF_STEPS, less two per further finding."""

BRIEF_VARIANTS = 2
BRIEF_TRACEBACK_LINES = 12

MIN_TEXT_COLUMNS = 28
"""The minimum width of a row's text. A label that is too long to leave this much room gets a separate line."""


def report_text(report: FindingsReport, directory: Path | None = None, is_brief: bool = False) -> str:
    """Return the report for the terminal: the verdict, the findings, and what was tested.

    A brief report shows the steps of the first finding only, and summarizes what was tested. The verdict is repeated at
    the end, except in a brief report on an accepted library, which fits on one screen. `directory` is the folder given
    to --save.
    """
    judgement = report.judgement
    columns = text_columns()
    if is_brief and len(minor := judgement.minor_caveats.intersection(judgement.caveats)) > 1:
        major = [caveat for caveat in judgement.caveats if caveat not in minor]
        judgement = replace(judgement, caveats=(*major, f"this report lists {'further ' if major else ''}caveats"))
    verdict = verdict_lines(judgement, suite_summary(judgement))
    blocks = [verdict]
    blocks.append([part for line in further_condition_lines(judgement) for part in hanging_lines(line)])
    blocks.append(list(list_lines(report, is_brief)) if len(report.findings) > 1 else [])
    if is_brief:
        steps = max(MIN_BRIEF_STEPS, BRIEF_STEPS - 2 * len(report.findings[1:]))
        blocks += [list(finding_lines(finding, columns, steps)) for finding in report.findings[:1]]
        blocks.append(list(featured_lines(report, columns, steps)))
    else:
        for finding in report.findings:
            blocks.append(list(finding_lines(finding, columns)))
            blocks += [list(narration_block(name, variant, [], columns)) for name, variant in finding.variants]
    blocks += [list(note_lines(section, columns, is_brief)) for section in report.notes]
    is_rejection = is_brief and judgement.verdict == "reject"
    if report.self_check and not is_rejection:
        blocks.append([report.self_check[0], *row_lines(report.self_check[1], columns)])
    if is_rejection:
        blocks.append(list(rejection_lines(report)))
    elif is_brief:
        blocks.append(list(overview_lines(report)))
    else:
        blocks += [*coverage_blocks(report, columns), list(list_lines(report))]
    if is_brief and judgement.is_accepted:
        blocks = [blocks[0], [line for block in blocks[1:] for line in block] + list(next_steps(report, directory))]
    else:
        blocks.append([*verdict, *next_steps(report, directory)])
    return "\n\n".join(join_lines(block) for block in blocks if block)


def outline_text(judgement: SuiteData[Any]) -> str:
    """Return the verdict on a suite, and one line for each finding."""
    lines = [headline_of(judgement, suite_summary(judgement)), *further_condition_lines(judgement)]
    for number, finding in enumerate(judgement.findings, 1):
        # The title of a liveness violation would repeat the beginning of its reason.
        title = FINDING_NOUNS[finding.kind] if finding.kind == "stall" else finding.title
        lines.append(f"  {number}. {title}: {finding.main.violation.reason}")
    return join_lines(lines)


def findings_text(report: FindingsReport) -> str:
    """Return what `print(judgement)` shows: the outline, the steps to each finding, and any problems of the adapter."""
    judgement = report.judgement
    columns = text_columns()
    blocks = [list(finding_lines(finding, columns, BRIEF_STEPS)) for finding in report.findings]
    if report.self_check and report.self_check[1]:
        blocks.append([report.self_check[0], *row_lines(report.self_check[1], columns)])
    if judgement.is_accepted or not blocks:
        return outline_text(judgement)
    blocks.append([headline_of(judgement, suite_summary(judgement))])
    return "\n\n".join([outline_text(judgement), *map(join_lines, blocks)])


def featured_lines(report: FindingsReport, columns: int, brief_steps: int) -> Iterator[str]:
    """Yield the steps of the reproduction that the user has asked for, unless it is the report's first."""
    for finding in report.findings:
        for label, shown in finding.reproductions.items():
            if shown.found is report.featured and label != "1":
                yield from narration_block(label, shown, [], columns, brief_steps)


def list_lines(report: FindingsReport, is_brief: bool = False) -> Iterator[str]:
    if report.findings:
        yield "Findings, the most severe first:"
    # One bug may break a guard in a dozen kinds of steps, which must not fill the first screen.
    for title, neighbours in groupby(report.findings, key=lambda finding: finding.main.title):
        first, *others = neighbours
        if is_brief and first.kind == "deviation" and others:
            numbers = span(first.number, others[-1].number)
            yield from wrapped(f"{title} ({1 + len(others)} kinds of steps)", f"{numbers:>3}. ")
        else:
            yield from (line for finding in (first, *others) for line in list_item(finding))


def list_item(finding: ShownFinding) -> Iterable[str]:
    # Without a cause, only the symptom connects the variants, so they may be other bugs.
    may_differ = finding.variants and finding.kind in ("panic", "stall")
    variants = f"; {counted(len(finding.variants), 'variant')}" if may_differ else ""
    return wrapped(printable(f"{finding.main.title} ({finding.outline}{variants})"), f"{finding.number:3}. ")


def note_lines(section: CoverageSection, columns: int, is_brief: bool) -> Iterator[str]:
    """Yield the lines of a section about known or earlier findings. A brief report cuts each row to one line."""
    yield f"{section.title}:"
    width = max(len(row.label) for row in section.facts)
    room = max(MIN_TEXT_COLUMNS, columns - len(INDENT) - width - 2)
    cut = [ReportRow(label, shorten(text.partition("\n")[0], room, placeholder="...")) for label, text in section.facts]
    yield from row_lines(cut if is_brief else section.facts, columns)
    yield from wrapped(section.remark, INDENT, columns=columns) if section.remark else ()


def rejection_lines(report: FindingsReport) -> Iterator[str]:
    """Yield the closing remarks of a brief report that rejects a library.

    They warn if the bug may be in the adapter rather than the library, or if the suite ended early.
    """
    if report.self_check and report.self_check[1]:
        doubt = ", or the adapter has a mistake" if report.has_own_adapter else ""
        yield from hanging_lines(f"{report.self_check[0]} The findings may explain that{doubt}.")
    for name, reason in report.judgement.skipped:
        if name == REST_OF_THE_SUITE:
            yield from hanging_lines(f"The suite has ended early ({reason}), so there may be more findings.")
    has_more = len(report.findings) > 1 or any(finding.variants for finding in report.findings)
    yield "For all steps, and for what was tested, add --verbose." if has_more else VERBOSE_HINT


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


def finding_lines(finding: ShownFinding, columns: int, brief_steps: int | None = None) -> Iterator[str]:
    """Yield the lines that describe a finding and the steps that lead to it.

    For a brief report, pass `brief_steps`: only about that many steps are then shown, with fewer details.
    """
    variants = [ReportRow(f"also {name}", variant.summary) for name, variant in finding.variants]
    if brief_steps is not None and len(variants) > BRIEF_VARIANTS:
        variants[BRIEF_VARIANTS - 1 :] = [ReportRow("also", f"{len(variants) - BRIEF_VARIANTS + 1} more variants")]
    return narration_block(str(finding.number), finding.main, variants, columns, brief_steps)


def narration_block(
    name: str, shown: ShownReproduction, variants: Sequence[ReportRow], columns: int, brief_steps: int | None = None
) -> Iterator[str]:
    is_brief = brief_steps is not None
    # These texts quote the library's errors, in which a newline could forge a line of the report.
    yield from wrapped(printable(shown.title), name and f"{name}. ", columns=columns)
    yield from wrapped(printable(shown.reason), INDENT, columns=columns)
    rows = [*shown.loop, *shown.rows, *([UNFINISHED] if shown.is_unfinished else []), *variants]
    yield from row_lines([ReportRow(label, printable(text)) for label, text in rows], columns)
    if shown.narration:
        yield from narration_lines(shown.narration, brief_steps or FULL_STEPS, columns, is_brief)
    if shown.traceback:  # unwrapped, so that a terminal can open the files
        yield f"{INDENT}Traceback (most recent call last):"
        yield from (f"{INDENT}  {line}" for line in shown.traceback[-BRIEF_TRACEBACK_LINES if is_brief else 0 :])
    elif shown.narration and shown.found.symptom.kind in VIOLATIONS:
        yield from (f"  {line}" for line in server_lines(shown.narration, columns=columns - 2))
    if shown.command:  # on one line, to be copied
        yield f"{INDENT}To repeat it: {shown.command}"


def next_steps(report: FindingsReport, directory: Path | None) -> Iterator[str]:
    first = report.findings[0].main if report.findings else None
    if directory is not None:
        yield f"To see the report: open {directory / PAGE_NAME}"
    if first and first.saved and directory is not None:
        yield f"To repeat finding 1: {report.replay_command(directory / first.file_name('1'))}"
        if first.is_unfinished:
            yield f"To shrink it further: {report.replay_command(directory / first.file_name('1'), '--shrink')}"
    elif first and first.saved:
        yield "To step through the findings in a browser, and to replay them, add --save DIR."
