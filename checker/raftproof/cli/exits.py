"""Exit codes."""

USAGE_ERROR = 2
INCONCLUSIVE = 3
INTERNAL_ERROR = 70
INTERRUPTED_BY_TYPER = 130

EXIT_CODES = {
    **dict.fromkeys(("holds", "not violated", "proved", "accept"), 0),
    **dict.fromkeys(("violated", "refuted", "reject"), 1),
    "inconclusive": INCONCLUSIVE,
    "vacuous": 4,
    "differs": 5,
}
"""The exit code for each verdict of all commands."""
