"""`raftproof mutants`: its reports fit the screen."""

from typing import Any

import pytest

from raftproof.checking.raft.mutants import MUTANTS
from tests.support.screens import assert_fits_the_screen, run_on_screen, too_wide

Capture = pytest.CaptureFixture[str]


def test_the_list_of_mutants_follows_the_width(capsys: Capture) -> None:
    _, out = run_on_screen("mutants --list", capsys)
    assert too_wide(out) == []
    assert [paragraph.split()[0] for paragraph in out.split("\n\n")] == list(MUTANTS)


@pytest.mark.slow
def test_only_a_verbose_report_shows_the_counterexample(capsys: Capture) -> None:
    _, short = run_on_screen("mutants half-rounded-down", capsys)
    _, full = run_on_screen("mutants half-rounded-down --verbose", capsys)
    assert_fits_the_screen(short)
    assert ("election timeout" in short, "election timeout" in full) == (False, True)
    assert short.splitlines()[-1] == full.splitlines()[-1] == "HOLDS: the checker caught 1 planted bug, as expected."


@pytest.mark.parametrize(
    ("command", "work"), [("check", "check.command.collect_results"), ("prove", "prove.command.run_stages")]
)
def test_a_bare_command_says_at_once_that_it_takes_minutes(
    command: str, work: str, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    def show_the_opening(*arguments: Any) -> None:
        if command == "prove":
            reporter, _, show = arguments
            show(reporter.opening_lines())
        raise KeyboardInterrupt

    monkeypatch.setattr(f"raftproof.cli.{work}", show_the_opening)
    code, out = run_on_screen(command, capsys)
    opening = " ".join(out.splitlines()[:2])
    assert (code, "minutes" in opening, f"raftproof {command} " in opening) == (3, True, True)
