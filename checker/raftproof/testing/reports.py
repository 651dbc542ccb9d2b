"""The parts that the failures of a cluster test and of a handler test share."""

from raftproof.report.findings.content import ReportRow
from raftproof.wrapping import text_columns

PYTEST_MARGIN = len("E       ")


def report_columns() -> int:
    """Return the width of a failure's text, which leaves room for the margin in which pytest marks errors."""
    return text_columns() - PYTEST_MARGIN


def advice_row(name: str, is_unsafe: bool) -> ReportRow:
    """Return what to do about a deviation or a neglected duty. An unsafe one is rarely a design, so none is offered."""
    if is_unsafe:
        return ReportRow("unsafe", "the safety proof relies on this rule, so a longer run may violate a property")
    return ReportRow("accept", f'if this is your design, pass allow=["{name}"]')


def example_lines(source: str) -> list[str]:
    """Return the end of a failure. The example stays on one line, so that it can be copied without pytest's margin."""
    return ["", "To keep this case, paste this line above your test:", f"@example({source})"]
