"""Report which of Raft's rules and features an exploration has covered, as text and as JSON."""

from collections.abc import Iterator, Sequence
from typing import Any

from raftproof.checking.raft.coverage.core_branches import Coverage
from raftproof.checking.raft.coverage.situations import REASONS, SituationCount
from raftproof.common.report.model import Block, InlineList, Paragraph, ReportRow
from raftproof.common.wording import counted, listed

MAX_HOLES = 4


def coverage_summary(coverage: Coverage, situations: Sequence[SituationCount], omits_features: bool) -> list[Block]:
    """Return a row that says how much of the core ran. `omits_features` is whether the bounds turn off any feature."""
    branches = sum(not gap.is_whole_rule for gap in coverage.gaps)
    text = f"{coverage.rules_run} of {coverage.rules} Raft rules ran"
    untaken = counted(branches, "branch was", "branches were")
    if omits_features and coverage.rules_run < coverage.rules:
        text += ", because these bounds leave features out"
    else:
        text += f"; within them, {untaken} never taken" if branches else ", and all their branches were taken"
    if holes := sum(len(count.holes) for count in situations):
        text += f"; {counted(holes, 'situation')} on the coverage checklist never occurred"
    return [ReportRow("coverage", text)]


def coverage_blocks(coverage: Coverage, other_advice: str) -> Iterator[Block]:
    """Yield the rules and branches that never ran, grouped by the options that would reach them."""
    rules = f"{coverage.rules_run} of {coverage.rules} Raft rules ran"
    statements = f"{coverage.statements_run} of {coverage.statements} statements"
    rest = ".\nThe following code never ran." if coverage.gaps else ", and every branch"
    yield ReportRow("coverage", f"{rules} ({statements}){rest}")
    for options in sorted({gap.options for gap in coverage.gaps}, key=lambda options: (not options, options)):
        gaps = [gap for gap in coverage.gaps if gap.options == options]
        yield Paragraph(f"Try {options or other_advice} to cover:", "    ")
        yield InlineList([f"{gap.rule}()" for gap in gaps if gap.is_whole_rule], ",", " " * 6)
        for rule in dict.fromkeys(gap.rule for gap in gaps if not gap.is_whole_rule):
            lines = [str(gap.line) for gap in gaps if gap.rule == rule and not gap.is_whole_rule]
            branches = "the branch at line" if len(lines) == 1 else "the branches at lines"
            yield Paragraph(f"{branches} {listed(lines)} in {rule}()", " " * 6)


def situation_blocks(counts: Sequence[SituationCount]) -> Iterator[Block]:
    """Yield how many situations of each kind occurred, and the first few that did not."""
    for position, (kind, expected, holes) in enumerate(counts):
        text = f"{expected - len(holes)} of {expected} {kind}{'; never:' if holes else ''}"
        yield ReportRow("" if position else "reached", text)
        shown = list(holes[:MAX_HOLES])
        if len(holes) > MAX_HOLES:
            shown.append(f"and {len(holes) - MAX_HOLES} more (--json lists them all)")
        yield InlineList(shown, ";", " " * 14)


def coverage_document(coverage: Coverage, situations: Sequence[SituationCount] = ()) -> dict[str, Any]:
    document = coverage._asdict() | {"gaps": [gap._asdict() for gap in coverage.gaps]}
    if situations:
        document |= {"situations": [count._asdict() for count in situations], "unreachable_situations": REASONS}
    return document
