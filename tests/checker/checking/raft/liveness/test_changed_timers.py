"""Timers that do not fit into a Markov chain are sampled, instead of getting a wrong answer or none."""

import math
from random import Random

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.timers import Expiry, Timers, TimerState
from raftproof.checking.raft.liveness import markov_chain
from raftproof.checking.raft.liveness.forecast import FaultScenario, Forecaster
from raftproof.checking.raft.liveness.lasting_faults import LastingFault

OWN_RANDOM = Random(0)


class ResigningTimers(Timers):
    def check_election(self, timers: TimerState, draw: float) -> Expiry:
        expiry = super().check_election(timers, draw)
        return Expiry(expiry.timers) if timers.leaderless_for > self.election_timeout / 2 else expiry


class RarelyStoppingTimers(Timers):
    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        is_tried_by_chain = math.isclose(draw * 10 % 1, 0.5)
        return super().reset_election(timers, draw if is_tried_by_chain or draw < 0.5 else math.inf)


class TimersInSeconds(Timers):
    def check_leader(self, timers: TimerState, state: core.ServerState) -> Expiry:
        timers, inputs = super().check_leader(timers, state)
        return Expiry(replace(timers, check_in=2), inputs)


class ImpureTimers(Timers):
    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        return super().reset_election(timers, OWN_RANDOM.random())


class AccumulatingTimers(Timers):
    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        return super().reset_election(timers, draw + 0.13 * timers.election_in / self.election_timeout)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("timers", "outcome"),
    [
        (ResigningTimers, "may not resume"),
        (RarelyStoppingTimers, "may not resume"),
        (TimersInSeconds, "recurring outages"),
        (ImpureTimers, "resumes"),
        (AccumulatingTimers, "resumes"),
    ],
)
def test_random_runs_decide(timers: type[Timers], outcome: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(markov_chain, "MAX_NEW_OUTCOMES", 30_000)
    forecaster = Forecaster(type("Changed", (Raft,), {"timers": timers}), 3, pre_vote=True)
    forecast = forecaster.predict(FaultScenario(3, LastingFault(down=frozenset({0}))), runs=20)
    assert (forecast.outcome, forecast.exact_mean) == (outcome, None)
