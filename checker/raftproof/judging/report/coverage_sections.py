"""The sections of an adapter's report that list the inputs that were never sent and the code that never ran."""

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import get_args

from raftproof.common.report.model import ReportRow
from raftproof.common.wording import counted
from raftproof.judging.adapter.coverage.inputs import UnseenInput, UnseenReason
from raftproof.judging.adapter.coverage.uncovered_code import CodeCoverage, CodeGap
from raftproof.judging.report.content import CoverageSection, SourceExcerpt, SourceListing

CODE_TITLE = "Library code that never ran"
BRANCHES = ("branch", "condition")

MAX_FILES = 5
MAX_NAMES = 4


def unseen_input_sections(unseen: Sequence[UnseenInput]) -> Iterator[CoverageSection]:
    groups: dict[str, dict[str, list[str]]] = {reason: {} for reason in get_args(UnseenReason)}
    for kind, reason, detail in unseen:
        groups[reason].setdefault(detail, []).append(kind)
    rows = [
        ReportRow("" if position else reason, (f"{detail}: " if detail else "") + ", ".join(kinds))
        for reason, by_detail in groups.items()
        for position, (detail, kinds) in enumerate(by_detail.items())
    ]
    remark = '"Not drawn" means that no sampled run contained the input. Try the whole suite, or more --effort.'
    if rows:
        yield CoverageSection("Inputs never sent", rows, remark if groups["not drawn"] else "")


def unseen_code_summary(coverage: CodeCoverage) -> str:
    if coverage.not_measured:
        return "The library's code coverage was not measured."
    caveat = " (the measurement is incomplete)" if coverage.is_only_main or coverage.lost_processes else ""
    return f"{CODE_TITLE}: {describe_totals(coverage)}{caveat}."


def describe_totals(coverage: CodeCoverage) -> str:
    return (
        f"{coverage.functions - coverage.functions_run:,} of {counted(coverage.functions, 'function')} and "
        f"{coverage.statements - coverage.statements_run:,} of {counted(coverage.statements, 'statement')}"
    )


def unseen_code_section(coverage: CodeCoverage) -> CoverageSection:
    """Return the section on library code that never ran: a summary in rows, and full listings for the HTML page."""
    if coverage.not_measured:
        return CoverageSection(CODE_TITLE, [ReportRow("not measured", coverage.not_measured)])
    totals = f"{describe_totals(coverage)} in {coverage.root} ({coverage.tool})"
    by_file = {file: list(gaps) for file, gaps in groupby(coverage.gaps, key=lambda gap: gap.file)}
    # Branches come first: an uncalled function is often just a part of the API that the adapter does not need.
    files = sorted(by_file, key=lambda file: (-len(of_kind(by_file[file], *BRANCHES)), -len(by_file[file])))
    rows = [ReportRow(file, text) for file in files if (text := summarize_file(by_file[file]))]
    if len(rows) > MAX_FILES:
        rows[MAX_FILES:] = [ReportRow("and", counted(len(rows) - MAX_FILES, "more file"))]
    if coverage.is_only_main:
        advice = "if the library is elsewhere, build with -coverpkg=.,LIBRARY/..."
        rows.append(ReportRow("warning", f"only the package main was measured; {advice}"))
    if coverage.lost_processes:
        lost = counted(coverage.lost_processes, "adapter process", "adapter processes")
        rows.append(ReportRow("warning", f"{lost} ended without writing data, so some of this code may have run"))
    remark = "The HTML report (--save) and --json list every gap with its source lines." if files else ""
    listings = [file_listing(file, by_file[file]) for file in files]
    return CoverageSection(CODE_TITLE, [ReportRow("in total", totals), *rows], remark, listings)


def of_kind(gaps: Sequence[CodeGap], *kinds: str) -> list[CodeGap]:
    return [gap for gap in gaps if gap.kind in kinds]


def summarize_file(gaps: Sequence[CodeGap]) -> str:
    lines: dict[str, list[str]] = {}
    for gap in of_kind(gaps, *BRANCHES):
        lines.setdefault(gap.function, []).append(str(gap.line))
    places = [f"{name} ({first_few(lines[name])})" for name in sorted(lines, key=lambda name: -len(lines[name]))]
    uncalled = [gap.function for gap in sorted(of_kind(gaps, "function"), key=lambda gap: gap.line - gap.end_line)]
    parts = {"branches in": places, "never called:": uncalled}
    return "; ".join(f"{label} {first_few(names)}" for label, names in parts.items() if names)


def first_few(names: Sequence[str]) -> str:
    return ", ".join(names[:MAX_NAMES]) + (f" and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else "")


def file_listing(file: str, gaps: Sequence[CodeGap]) -> SourceListing:
    branches, functions, assertions = of_kind(gaps, *BRANCHES), of_kind(gaps, "function"), of_kind(gaps, "assertion")
    sizes = [
        (branches, "branch", "branches"),
        (functions, "function", "functions"),
        (assertions, "assertion", "assertions"),
    ]
    summary = ", ".join(counted(len(own), singular, plural) for own, singular, plural in sizes if own)
    rows = [
        ReportRow(label, ", ".join(f"{gap.function} ({gap.line})" for gap in own))
        for label, own in (("never called", functions), ("assertions not reached", assertions))
        if own
    ]
    return SourceListing(
        f"{file}: {summary}", rows, [SourceExcerpt(caption_of(gap), gap.excerpt, gap.line) for gap in branches]
    )


def caption_of(gap: CodeGap) -> str:
    lines = f"line {gap.line}" if gap.line == gap.end_line else f"lines {gap.line} to {gap.end_line}"
    return f"{gap.function}, {lines}" + (": only one outcome occurred" if gap.kind == "condition" else "")
