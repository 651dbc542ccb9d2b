"""The property Recovery finds outages of each kind, explains them, and says how much it has decided."""

import json
import math
from pathlib import Path

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.timers import Timers, TimerState
from raftproof import ModelError
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.liveness import markov_chain
from raftproof.checking.raft.liveness.recovery import RecoveryMonitor
from raftproof.checking.raft.liveness.recovery_survey import RecoverySurvey
from raftproof.checking.raft.rules_loader import design_of
from raftproof.cli.main import main

TWO_SERVERS = ("check", "--servers", "2", "--terms", "1", "--writes", "0", "--crashes", "0", "--workers", "1")


class SleepingTimers(Timers):
    def elapse(self, timers: TimerState, duration: float) -> TimerState:
        return timers


class SluggishTimers(Timers):
    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        return super().reset_election(timers, 25 + draw)


class DemandingTimers(Timers):
    def has_quorum(self, timers: TimerState, state: core.ServerState) -> bool:
        return all(self.has_answered(timers, peer) for peer in self.raft.peers(state))


class RaisingTimers(Timers):
    def has_quorum(self, timers: TimerState, state: core.ServerState) -> bool:
        raise ValueError("no quorum rule")


class UnluckyTimers(Timers):
    """The chains try these draws, but a random run never hits them."""

    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        return super().reset_election(timers, math.inf if draw in (0.5, 0.95) else draw)


class MutatingTimers(Timers):
    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        self.election_timeout *= 1.0001
        return super().reset_election(timers, draw)


class PatientTimers(Timers):
    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        return super().reset_election(timers, 2 * draw)


class Patient(Raft):
    timers = PatientTimers


class WithoutTimers(Raft):
    timers = None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("timers", "outcome", "rule"),
    [
        (SleepingTimers, "writes do not resume within 300 election timeouts", "elapse"),
        (SluggishTimers, "writes resume only after 2", "reset_election"),
        (DemandingTimers, "writes stop again and again", "has_quorum"),
        (RaisingTimers, "a run ends with ValueError: no quorum rule", "has_quorum"),
        (UnluckyTimers, "writes can stop forever", "reset_election"),
    ],
)
def test_a_violation_names_its_outcome_and_the_changed_rule(timers: type[Timers], outcome: str, rule: str) -> None:
    rules = type("Changed", (Raft,), {"timers": timers})
    explanation = RecoveryMonitor(Bounds(pre_vote=True), design_of(rules)).explain(
        tuple(map(Raft(3).start, range(3))), ()
    )
    assert explanation is not None
    assert outcome in explanation.splitlines()[0]
    assert f"Changed timing rule: {timers.__name__}.{rule} (" in explanation


@pytest.mark.slow
def test_timers_that_change_their_own_attributes_are_refused() -> None:
    rules = type("Changed", (Raft,), {"timers": MutatingTimers})
    with pytest.raises(ModelError, match=r"the timers changed self\.election_timeout"):
        RecoveryMonitor(Bounds(pre_vote=True), design_of(rules)).explain(tuple(map(Raft(3).start, range(3))), ())


@pytest.mark.slow
def test_the_verdict_counts_exact_and_sampled_cases(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    report = tmp_path / "report.json"
    assert main([*TWO_SERVERS, "--property", "recovery", "--rules", f"{__name__}:Patient", "--json", str(report)]) == 0
    out, err = capsys.readouterr()
    counts = json.loads(report.read_text(encoding="utf-8"))["counts"]
    assert "NOT VIOLATED: no property is violated within the bounds, where Recovery is sampled" in " ".join(out.split())
    assert f"{counts['exact_cases']} fault scenarios checked exhaustively" in out
    assert f"{counts['sampled_cases']} more by random runs" in out
    assert "overrides no method" not in err


def test_a_check_that_does_not_run_the_changed_timers_is_vacuous() -> None:
    assert main([*TWO_SERVERS, "--rules", f"{__name__}:Patient"]) == 4


def test_invalid_timers_are_refused(capsys: pytest.CaptureFixture[str]) -> None:
    assert main([*TWO_SERVERS, "--rules", f"{__name__}:WithoutTimers"]) == 2
    assert "expected a subclass of raftimpl.timers.Timers" in capsys.readouterr().err


def test_a_chain_that_is_too_large_counts_as_sampled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(markov_chain, "MAX_NEW_STATES", 1)
    survey = RecoverySurvey(Raft(2), random_faults=0)
    assert survey.find_failure(tuple(map(Raft(2).start, range(2))), lambda group, _: len(group) == 2) is None
    assert survey.counts.exact_cases == 0 < survey.counts.oversized_chains <= survey.counts.sampled_cases
