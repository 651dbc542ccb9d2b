"""Leader Stability: timers under which a leader loses its office, although nothing fails."""

from pathlib import Path

import pytest
from msgspec.structs import asdict, replace

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import Raft
from raftimpl.design import Design
from raftimpl.timers import Expiry, Timers, TimerState
from raftproof import check_raft
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.liveness.stability import LEADER_STABILITY, first_loss
from raftproof.checking.raft.liveness.timed_cluster import ModelDriver
from raftproof.checking.raft.suite import SUITE
from raftproof.cli.main import main

ONE_ELECTION = Bounds(terms=1, writes=0, crashes=0, candidates={1: 0})


class QuietState(TimerState, frozen=True):
    quiet_for: float = 0


class QuietTimers(Timers):
    """A new leader keeps the random part of its election timer, and waits that long before its first heartbeat."""

    def start(self, draw: float) -> TimerState:
        return QuietState(**asdict(super().start(draw)))

    def elapse(self, timers: QuietState, duration: float) -> TimerState:
        return replace(super().elapse(timers, duration), quiet_for=max(0, timers.quiet_for - duration))

    def on_step(
        self, timers: TimerState, before: core.ServerState, input: core.Input, after: core.ServerState, draw: float
    ) -> TimerState:
        timers = super().on_step(timers, before, input, after, draw)
        if leads(after) and not leads(before):
            rest = max(0, timers.election_in - self.election_timeout)
            return replace(timers, quiet_for=rest + self.heartbeat_interval)
        return timers

    def check_leader(self, timers: QuietState, state: core.ServerState) -> Expiry:
        if timers.quiet_for > 0:
            return Expiry(replace(timers, check_in=self.heartbeat_interval))
        return super().check_leader(timers, state)


class LateFirstHeartbeat(Raft):
    timers = QuietTimers


def with_heartbeats_every(ticks: int) -> type[Raft]:
    class SlowTimers(Timers):
        def check_leader(self, timers: TimerState, state: core.ServerState) -> Expiry:
            timers, inputs = super().check_leader(timers, state)
            return Expiry(replace(timers, check_in=ticks * self.heartbeat_interval), inputs)

    return type("SlowHeartbeats", (Raft,), {"timers": SlowTimers})


def silent_after_election(ticks: int, sends_its_first_entry: bool = True) -> type[Raft]:
    class SilentTimers(QuietTimers):
        def on_step(self, timers, before, input, after, draw):
            timers = Timers.on_step(self, timers, before, input, after, draw)
            is_elected = leads(after) and not leads(before)
            return replace(timers, quiet_for=ticks * self.heartbeat_interval) if is_elected else timers

    class Silent(Raft):
        timers = SilentTimers

        def become_leader(self, state):
            leader, outputs = super().become_leader(state)
            return core.Step(leader, outputs if sends_its_first_entry else ())

    return Silent


class PrefersFirstServer(Raft):
    def handle_heartbeat_timeout(self, state: core.ServerState) -> core.Step:
        if leads(state) and state.id != 0 and self.may_take_over(state, 0):
            return self.handle_transfer_leadership(state, core.TransferLeadership(0))
        return super().handle_heartbeat_timeout(state)


class Alive(core.Value, frozen=True):
    term: int


class OwnHeartbeats(Design):
    messages = (Alive,)

    def handle_heartbeat_timeout(self, state: core.ServerState) -> core.Step:
        return core.Step(state, tuple(core.Send(peer, Alive(state.current_term)) for peer in self.peers(state)))

    def handle_own_message(self, state: core.ServerState, sender: int, message: Alive) -> core.Step:
        if leads(state) or message.term < state.current_term:
            return core.Step(state)
        return core.Step(self.recognize_leader(state, sender), (core.Send(sender, message), core.ResetElectionTimer()))


class UnansweredHeartbeats(OwnHeartbeats):
    def handle_own_message(self, state: core.ServerState, sender: int, message: Alive) -> core.Step:
        after, outputs = super().handle_own_message(state, sender, message)
        return core.Step(after, outputs[1:])


def loss_in_new_cluster(rules: type[Raft], servers: int = 3, pre_vote: bool = False) -> str | None:
    raft = rules(servers, pre_vote=pre_vote)
    return first_loss(ModelDriver(raft), tuple(map(raft.start, range(servers))))


@pytest.mark.parametrize("rules", [Raft, with_heartbeats_every(5), PrefersFirstServer, OwnHeartbeats])
@pytest.mark.parametrize("pre_vote", [False, True])
def test_correct_timers_keep_the_leader_in_office(rules: type[Raft], pre_vote: bool) -> None:
    assert loss_in_new_cluster(rules, pre_vote=pre_vote) is None


@pytest.mark.parametrize("rules", [LateFirstHeartbeat, with_heartbeats_every(12), UnansweredHeartbeats])
@pytest.mark.parametrize(("servers", "pre_vote"), [(3, False), (5, True)])
def test_late_heartbeats_cost_the_leader_its_office(rules: type[Raft], servers: int, pre_vote: bool) -> None:
    assert "although all servers and links work" in (loss_in_new_cluster(rules, servers, pre_vote) or "")


@pytest.mark.parametrize("sends_its_first_entry", [True, False])
@pytest.mark.parametrize(("ticks", "is_lost"), [(9, False), (10, True)])
def test_a_silence_of_one_election_timeout_is_too_long(ticks: int, is_lost: bool, sends_its_first_entry: bool) -> None:
    assert (loss_in_new_cluster(silent_after_election(ticks, sends_its_first_entry)) is not None) == is_lost


def test_the_explorations_of_the_timers_check_it() -> None:
    checking = [part.name for part in SUITE if LEADER_STABILITY in part.properties]
    assert checking == ["timers without PreVote", "timers of five", "timers and snapshots"]


@pytest.mark.slow
def test_a_verdict_says_that_the_runs_are_sampled() -> None:
    result = check_raft(ONE_ELECTION, rules=with_heartbeats_every(5), properties=["leader-stability"])
    assert result.verdict == "holds"
    assert "Leader Stability is sampled" in result.conclusion.claim


@pytest.mark.slow
def test_the_report_names_one_timing_rule_and_can_be_replayed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    rules = ["--rules", f"{__file__}:LateFirstHeartbeat"]
    options = ["--terms", "1", "--writes", "0", "--property", "leader-stability", "--save", str(tmp_path)]
    assert main(["check", *rules, *options, "--workers", "1"]) == 1
    report = " ".join(capsys.readouterr().out.split())
    assert "Leader Stability is violated: a leader can lose its office" in report
    assert report.count("QuietTimers.") == 1
    assert main(["replay", str(min(tmp_path.glob("*.json"), key=lambda path: len(path.name))), *rules]) == 1
