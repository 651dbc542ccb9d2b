"""The sections of an adapter's report that list the inputs that were never sent and the code that never ran."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import get_args

from raftproof.common.report.model import ReportRow
from raftproof.common.wording import counted, listed
from raftproof.judging.adapter.coverage.inputs import UnseenInput, UnseenReason
from raftproof.judging.adapter.coverage.uncovered_code import CodeCoverage, CodeGap
from raftproof.judging.report.content import CoverageSection, SourceExcerpt, SourceListing

CODE_TITLE = "Library code that never ran"
BRANCHES = ("branch", "condition")

MAX_FUNCTIONS = 10
MAX_FILES = 5
MAX_NAMES = 4
MAX_BRIEF_NAMES = 2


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
    names = [gap.function for gap in of_kind(coverage.gaps, "function")]
    largest = f"{first_few(names, MAX_BRIEF_NAMES)}; in total, " if names else ""
    return f"{CODE_TITLE}: {largest}{describe_totals(coverage)}{caveat}."


def describe_totals(coverage: CodeCoverage) -> str:
    return (
        f"{coverage.functions - coverage.functions_run:,} of {counted(coverage.functions, 'function')} and "
        f"{coverage.statements - coverage.statements_run:,} of {counted(coverage.statements, coverage.unit)}"
    )


def unseen_code_section(coverage: CodeCoverage) -> CoverageSection:
    """Return the section on library code that never ran: a summary in rows, and full listings for the HTML page.

    Whole functions come first, because a large one is usually a feature that the adapter does not use.
    """
    if coverage.not_measured:
        return CoverageSection(CODE_TITLE, [ReportRow("not measured", coverage.not_measured)])
    functions = [
        ReportRow(counted(gap.statements, coverage.unit), f"{gap.function} ({gap.file}:{gap.line})")
        for gap in of_kind(coverage.gaps, "function")
    ]
    by_file = defaultdict(list)
    for gap in of_kind(coverage.gaps, *BRANCHES, "assertion"):
        by_file[gap.file].append(gap)
    files = sorted(by_file, key=lambda file: -len(of_kind(by_file[file], *BRANCHES)))
    branches = [f"{file}: {places}" for file in files if (places := summarize_branches(by_file[file]))]
    rows = functions[:MAX_FUNCTIONS]
    if len(functions) > MAX_FUNCTIONS:
        rows.append(ReportRow("and", counted(len(functions) - MAX_FUNCTIONS, "more function")))
    if len(branches) > MAX_FILES:
        branches[MAX_FILES:] = [f"and in {counted(len(branches) - MAX_FILES, 'more file')}"]
    rows += [ReportRow("" if position else "branches", text) for position, text in enumerate(branches)]
    rows.append(ReportRow("in total", f"{describe_totals(coverage)} in {coverage.root} ({coverage.tool})"))
    rows += measurement_rows(coverage)
    listings = [file_listing(file, by_file[file]) for file in files]
    if len(functions) > MAX_FUNCTIONS:
        listings.insert(0, SourceListing(f"All {len(functions):,} functions that never ran", functions, []))
    remark = "The HTML report (--save) and --json list every gap." if coverage.gaps else ""
    return CoverageSection(CODE_TITLE, rows, remark, listings)


def measurement_rows(coverage: CodeCoverage) -> Iterator[ReportRow]:
    """Yield the rows that say what the figures leave out, and why they may be wrong."""
    if counts := Counter(coverage.left_out.values()):
        parts = [
            counted(count, "generated file") if reason == "generated" else f"{counted(count, 'file')} of the {reason}"
            for reason, count in sorted(counts.items())
        ]
        yield ReportRow("left out", listed(parts))
    if coverage.is_only_main:
        advice = "if the library is elsewhere, build with -coverpkg=.,LIBRARY/..."
        yield ReportRow("warning", f"only the package main was measured; {advice}")
    if coverage.lost_processes:
        lost = counted(coverage.lost_processes, "adapter process", "adapter processes")
        yield ReportRow("warning", f"{lost} ended before writing data, so some of this code may have run")
    if coverage.without_source:
        doubt = "so generated code and the adapter may be listed"
        yield ReportRow("warning", f"found no source of {first_few(coverage.without_source)}, {doubt}")


def of_kind(gaps: Sequence[CodeGap], *kinds: str) -> list[CodeGap]:
    return [gap for gap in gaps if gap.kind in kinds]


def summarize_branches(gaps: Sequence[CodeGap]) -> str:
    lines: dict[str, list[str]] = {}
    for gap in of_kind(gaps, *BRANCHES):
        lines.setdefault(gap.function, []).append(str(gap.line))
    names = sorted(lines, key=lambda name: -len(lines[name]))
    return first_few([f"{name} ({first_few(lines[name])})" for name in names])


def first_few(names: Sequence[str], most: int = MAX_NAMES) -> str:
    return ", ".join(names[:most]) + (f" and {len(names) - most} more" if len(names) > most else "")


def file_listing(file: str, gaps: Sequence[CodeGap]) -> SourceListing:
    branches = of_kind(gaps, *BRANCHES)
    assertions = of_kind(gaps, "assertion")
    sizes = [(branches, "branch", "branches"), (assertions, "assertion", "assertions")]
    summary = ", ".join(counted(len(own), singular, plural) for own, singular, plural in sizes if own)
    places = ", ".join(f"{gap.function} ({gap.line})" for gap in assertions)
    rows = [ReportRow("assertions not reached", places)] if assertions else []
    return SourceListing(
        f"{file}: {summary}", rows, [SourceExcerpt(caption_of(gap), gap.excerpt, gap.line) for gap in branches]
    )


def caption_of(gap: CodeGap) -> str:
    lines = f"line {gap.line}" if gap.line == gap.end_line else f"lines {gap.line} to {gap.end_line}"
    return f"{gap.function}, {lines}" + (": only one outcome occurred" if gap.kind == "condition" else "")
