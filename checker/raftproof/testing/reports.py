"""The parts that the failures of a cluster test and of a handler test share."""

from raftproof.common.report.wrapping import text_columns
from raftproof.judging.report.content import ReportRow
from raftproof.testing.integration import example_arguments

PYTEST_MARGIN = len("E       ")


def report_columns() -> int:
    """Return the width of a failure's text, which leaves room for the margin in which pytest marks errors."""
    return text_columns() - PYTEST_MARGIN


def advice_row(name: str, is_unsafe: bool) -> ReportRow:
    """Return what a deviation or a neglected duty means, and how to accept it."""
    option = f'allow=["{name}"]'
    if is_unsafe:
        danger = "The safety proof relies on this rule, so a longer run may violate a property."
        return ReportRow("unsafe", f"{danger} Pass {option} only if your design is safe for another reason.")
    return ReportRow("accept", f"This is safe, but may prevent progress. If it is your design, pass {option}.")


def example_lines(source: str, replaced: type) -> list[str]:
    """Return the end of a failure. The example stays on one line, so that it can be copied without pytest's margin."""
    return [
        "",
        "To keep this case, paste this line above your test:",
        f"@example({example_arguments(source, replaced)})",
    ]
