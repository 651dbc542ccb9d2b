"""Format the judgement on a history or a trace for the terminal, and the verdict line that all judges share."""

import textwrap

from raftproof.common.report.wrapping import keep_verdict_on_screen, text_columns
from raftproof.common.wording import printable
from raftproof.judging.judgement import Judgement

VERBOSE_HINT = "For the full report, add --verbose."

DURATION_COLUMNS = len(" (999.9 s)")
"""The columns reserved for the duration in a verdict line, so that its wrapping does not depend on the machine."""


def judgement_text(judgement: Judgement, not_covered: str, is_brief: bool) -> str:
    """Return the report on a history or a trace, wrapped to the terminal.

    If the input is accepted, the report adds `not_covered`, which names what this kind of check cannot establish.
    """
    lines = verdict_lines(judgement)
    for line in judgement.body_lines(is_brief):
        lines += hanging_lines(line) or [""]
    if judgement.is_accepted:
        lines += hanging_lines(f"Not covered: {not_covered}.")
    if is_brief:
        lines.append(VERBOSE_HINT)
    return keep_verdict_on_screen("\n".join(lines))


def verdict_lines(judgement: Judgement) -> list[str]:
    """Return the headline of a judgement, wrapped to the terminal. The duration is added only if it fits."""
    duration = f" ({judgement.seconds:.1f} s)"
    lines = hanging_lines(judgement.headline.removesuffix(duration))
    if len(lines[-1]) + DURATION_COLUMNS <= text_columns():
        lines[-1] += duration
    return lines


def hanging_lines(line: str) -> list[str]:
    """Wrap a line, and indent its continuation. A long word is never split, because it may be a path."""
    indentation = " " * (len(line) - len(line.lstrip(" ")) + 2)
    return textwrap.wrap(
        printable(line), text_columns(), subsequent_indent=indentation, break_long_words=False, break_on_hyphens=False
    )
