"""`raftproof demo` computes its verdicts."""

from functools import partial

import pytest

from raftproof.checking.raft import Bounds
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.raft_check import new_check
from raftproof.cli import demo
from tests.checker.cli.test_cli import run
from tests.support.screens import assert_fits_the_screen, run_on_screen

SMALL = Bounds(servers=2, terms=1, writes=1, crashes=1)


def test_a_small_cluster_holds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(demo, "CLUSTERS", [SMALL])
    lines, exit_code = demo.check_cluster()
    assert (exit_code, lines[0].split(":")[0]) == (0, "  HOLDS")
    assert lines[1].startswith("  ✓ Election Safety, ")


def test_a_broken_core_gets_no_check_mark(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(demo, "CLUSTERS", [Bounds(servers=2, terms=1, writes=0), SMALL])
    monkeypatch.setattr(demo, "new_check", lambda bounds: new_check(bounds, design_of("half-rounded-down")))
    lines, exit_code = demo.check_cluster()
    assert (exit_code, lines[0].split(":")[0]) == (1, "  VIOLATED")
    assert "✓" not in "".join(lines)


@pytest.mark.slow
def test_the_faulty_raft_is_rejected_with_cause_and_effect() -> None:
    (verdict, *lines), exit_code = demo.judge_faulty_raft()
    cause, _, effect = " ".join(lines).partition(" effect ")
    assert (exit_code, verdict.split(",")[0]) == (0, "  REJECT")
    assert "by counting replicas" in " ".join(cause.split())
    assert "Leader Completeness" in effect


@pytest.mark.slow
def test_the_whole_demo_fits_the_screen(capsys: pytest.CaptureFixture[str]) -> None:
    code, out = run_on_screen("demo", capsys)
    assert code == 0
    assert_fits_the_screen(out)
    assert "  ✓ 2k+1 servers survive k failures and 2k servers survive k-1 failures\n" in out


@pytest.mark.slow
def test_an_oracle_that_rejects_nothing_fails_the_demo(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(demo, "FAULTY_RAFT", "learner-never-campaigns")  # Figure 8 has no learner
    assert demo.judge_faulty_raft() == (["  ACCEPT: the oracle has not found the bug"], 1)


@pytest.mark.parametrize(("codes", "expected"), [((0, 0, 0), 0), ((0, 3, 0), 3), ((3, 0, 1), 1)])
def test_the_worst_section_decides_the_exit_code(
    codes: tuple[int, ...], expected: int, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name, code in zip(("check_cluster", "prove_theorems", "judge_faulty_raft"), codes, strict=True):
        monkeypatch.setattr(demo, name, partial(demo.Section, [name], code))
    code, out, _ = run(["demo", "--workers", "1"], capsys)
    assert code == expected
    assert out.index("check_cluster") < out.index("prove_theorems") < out.index("raftproof prove ")
