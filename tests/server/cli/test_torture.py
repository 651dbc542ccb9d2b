"""`raftserver torture`: its report fits the screen, and Ctrl-C keeps the results."""

import json
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import pytest

from raftserver.cli.main import main
from raftserver.torture.runs import TorturePlan, TortureRun
from raftserver.torture.violations import TortureViolation
from tests.support.screens import assert_fits_the_screen, run_on_screen

Capture = pytest.CaptureFixture[str]

TORTURE = "torture --simulated --seed 1 --workers 1"

PASSES: list[TortureViolation] = []
LOSES_A_WRITE = [TortureViolation("history", "a write was lost")]


def fake_runs(monkeypatch: pytest.MonkeyPatch, results: Sequence[list[TortureViolation]]) -> None:
    """Replace the simulation by runs with these violations. The next run is interrupted by Ctrl-C."""
    remaining = list(results)

    def torture(plan: TorturePlan, directory: Path, max_violations: int | None) -> TortureRun:
        if not remaining:
            raise KeyboardInterrupt
        puts, faults = Counter(put=5), Counter(crash=2)
        return TortureRun(plan.seed, plan.command, directory, remaining.pop(0), puts, faults=faults, successes=puts)

    monkeypatch.setattr("raftserver.torture.series.torture", torture)


def test_the_torture_report_fits_the_screen(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    fake_runs(monkeypatch, [PASSES] * 30)
    code, out = run_on_screen(f"{TORTURE} --runs 30 --cut 0-1", capsys)
    assert code == 0
    assert_fits_the_screen(out)
    assert "Not covered: " in out


def test_ctrl_c_keeps_the_finished_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    fake_runs(monkeypatch, [PASSES, PASSES])
    assert main([*TORTURE.split(), "--json", str(tmp_path / "report.json")]) == 3
    out, err = capsys.readouterr()
    assert out.startswith("INCONCLUSIVE: interrupted after 2 runs without a violation")
    assert "seed 2: not violated" in err
    document = json.loads((tmp_path / "report.json").read_text())
    assert (document["verdict"], [run["seed"] for run in document["runs"]]) == ("inconclusive", [1, 2])


def test_ctrl_c_while_shrinking_keeps_the_violation(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    fake_runs(monkeypatch, [PASSES, LOSES_A_WRITE])
    code, out = run_on_screen(TORTURE, capsys)
    assert code == 1
    assert out.startswith("VIOLATED: seed 2 fails the 'history' check")
    assert "raftserver torture --simulated" in out
    assert "Logs and recordings" not in out


def test_a_mutant_that_serves_an_omitted_feature_is_refused(capsys: Capture) -> None:
    rules = "tests.server.torture.test_designs:Bare"
    assert main([*TORTURE.split(), "--mutant", "asks-one-first", "--rules", rules]) == 2
    assert "but still serves that feature" in capsys.readouterr().err
