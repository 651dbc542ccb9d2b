"""Helpers for the failure messages of both cluster tests and handler tests."""

from raftproof.common.report.model import ReportRow
from raftproof.common.report.wrapping import text_columns
from raftproof.testing.integration import example_arguments

PYTEST_MARGIN = len("E       ")


def report_columns() -> int:
    """Return the width of a failure's text, which leaves room for the margin in which pytest marks errors."""
    return text_columns() - PYTEST_MARGIN


def advice_row(name: str, is_unsafe: bool) -> ReportRow:
    """Return what a deviation or a neglected duty means, and how to accept it."""
    option = f'allow=["{name}"]'
    if is_unsafe:
        danger = "The safety proof excludes such steps, so a longer run may violate a property."
        return ReportRow("unsafe", f"{danger} Pass {option} only if your design is safe for another reason.")
    return ReportRow("accept", f"This is safe, but may prevent progress. If it is your design, pass {option}.")


def example_lines(source: str, replaced: type) -> list[str]:
    """Return the lines that offer an `@example` to paste. It is not wrapped, so copying it omits pytest's margin."""
    return [
        "",
        "To keep this case, paste this line above your test:",
        f"@example({example_arguments(source, replaced)})",
    ]
