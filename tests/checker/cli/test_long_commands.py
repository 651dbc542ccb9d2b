"""`raftproof mutants`: its reports fit the screen."""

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
