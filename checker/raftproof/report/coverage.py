"""The coverage of Raft's rules by an exploration, as text and as JSON."""

from collections.abc import Iterator, Sequence
from typing import Any

from raftproof.engine import Result
from raftproof.raft.coverage.situations import REASONS, SituationCount
from raftproof.raft.coverage.source import DIFFERS, Coverage
from raftproof.report.text import row
from raftproof.report.wrapping import wrapped, wrapped_list

MAX_HOLES = 4


def unchecked_rules(result: Result, coverage: Coverage | None) -> str | None:
    """Return a warning if the verdict says nothing about the changed rules, or about a part of them."""
    if any(each.name == DIFFERS and each.verdict == "missing" for each in result.properties):
        return "no explored step differs from Raft's: the changed rules were not checked"
    gaps = coverage.gaps if coverage else ()
    own = dict.fromkeys(gap.rule for gap in gaps if gap.is_own)
    return f"some changed code never ran, and was not checked, in {', '.join(own)}" if own else None


def coverage_lines(coverage: Coverage, other_advice: str) -> Iterator[str]:
    """Yield the parts that never ran, grouped by the options that lead there."""
    rules = f"{coverage.rules_run} of {coverage.rules} rules ran"
    statements = f"{coverage.statements_run} of {coverage.statements} statements"
    rest = ";\nthese rules and branches (rule:line) never did:" if coverage.gaps else ", and every branch"
    yield from row("coverage", f"{rules}, {statements}{rest}")
    for options in sorted({gap.options for gap in coverage.gaps}, key=lambda options: (not options, options)):
        gaps = [gap for gap in coverage.gaps if gap.options == options]
        names = [gap.rule if gap.is_whole_rule else f"{gap.rule}:{gap.line}" for gap in gaps]
        yield from wrapped(options or other_advice, "    try ")
        yield from wrapped_list(names, ",", " " * 6)


def situation_lines(counts: Sequence[SituationCount]) -> Iterator[str]:
    """Yield how many situations of each kind have occurred, and the first holes."""
    for position, (kind, expected, holes) in enumerate(counts):
        text = f"{expected - len(holes)} of {expected} {kind}{'; never:' if holes else ''}"
        yield from row("" if position else "reached", text)
        shown = list(holes[:MAX_HOLES])
        if len(holes) > MAX_HOLES:
            shown.append(f"and {len(holes) - MAX_HOLES} more (--json has all)")
        yield from wrapped_list(shown, ";", " " * 14)


def coverage_document(coverage: Coverage, situations: Sequence[SituationCount] = ()) -> dict[str, Any]:
    document = coverage._asdict() | {"gaps": [gap._asdict() for gap in coverage.gaps]}
    if situations:
        document |= {"situations": [count._asdict() for count in situations], "unreachable_situations": REASONS}
    return document
