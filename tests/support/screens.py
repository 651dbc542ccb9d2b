"""Checks of what a user sees in a terminal of 80 columns and 24 lines."""

import shlex

import pytest

from raftproof.cli.main import run_program
from raftproof.cli.program import Program
from tests.support.programs import program_of

COLUMNS = 80

LINES = 23
"""The last of the 24 lines holds the next prompt."""


def run_on_screen(
    command: str, capsys: pytest.CaptureFixture[str], columns: int = COLUMNS, program: Program | None = None
) -> tuple[int, str]:
    """Run a command, without its program's name, in a terminal of this width. Return its exit code and stdout."""
    capsys.readouterr()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("COLUMNS", str(columns))
        code = run_program(program or program_of(command), shlex.split(command))
    return code, capsys.readouterr().out


def too_wide(text: str, columns: int = COLUMNS) -> list[str]:
    """Return the lines that the terminal would break. Commands and paths are exempt, because users copy them."""
    lines = [line for line in text.splitlines() if len(line) > columns]
    return [line for line in lines if not any(part in line for part in ("raftproof ", "raftserver ", " /"))]


def last_screen(text: str, columns: int = COLUMNS) -> str:
    """Return the part of an output that is still visible when the command ends."""
    rows = [line[start : start + columns] for line in text.splitlines() for start in range(0, len(line) or 1, columns)]
    return "\n".join(rows[-LINES:])


def assert_fits_the_screen(text: str) -> None:
    assert too_wide(text) == []
    assert last_screen(text).replace("\n", "") == text.replace("\n", ""), f"more than {LINES} lines:\n{text}"
