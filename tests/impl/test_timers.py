"""The pure timers, with a heartbeat interval of 1 and an election timeout of 10."""

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.timers import Timers, TimerState

RAFT = Raft(3)
RULES = Timers(RAFT, heartbeat_interval=1, election_timeout=10)
STARTED = RAFT.start(0)
FOLLOWER = replace(STARTED, current_term=1, leader_id=1)
LEADER = replace(STARTED, current_term=1, leader_id=0, role=core.Role.LEADER)
HEARTBEAT = core.AppendEntries(1, 0, 0)
ANSWER = core.Receive(1, core.AppendEntriesResponse(1, success=True, index=0))

both_roles = pytest.mark.parametrize("state", [FOLLOWER, LEADER], ids=["follower", "leader"])


def checked(state: core.ServerState, draw: float = 0) -> TimerState:
    return RULES.check(RULES.start(draw), state, draw).timers


def after_ticks(timers: TimerState, state: core.ServerState, ticks: int) -> TimerState:
    for _ in range(ticks):
        timers = RULES.check(RULES.elapse(timers, 1), state, 0).timers
    return timers


def time_to_expiry(timers: TimerState, state: core.ServerState, pause: float = 0, draw: float = 0) -> float:
    """Return the time until an election or CheckQuorum, if each check is late by `pause`."""
    time = 0.0
    for _ in range(100):
        wait = max(timers.check_in, 0) + pause
        time += wait
        timers, inputs = RULES.check(RULES.elapse(timers, wait), state, draw)
        if core.ElectionTimeout() in inputs or core.CheckQuorum() in inputs:
            return time
    pytest.fail("the timers never expire")


@pytest.mark.parametrize(("draw", "time"), [(0, 10), (0.25, 12.5), (1, 20)])
def test_the_draw_chooses_between_one_and_two_election_timeouts(draw: float, time: float) -> None:
    assert time_to_expiry(RULES.start(draw), STARTED) == time


def test_a_leader_steps_down_a_timeout_after_the_last_answer_of_a_quorum() -> None:
    timers = after_ticks(checked(LEADER), LEADER, 7)
    assert time_to_expiry(timers, LEADER) == 4
    assert time_to_expiry(RULES.on_step(timers, LEADER, ANSWER, LEADER, 0), LEADER) == 11
    assert time_to_expiry(RULES.on_activity(timers, LEADER, 2, 0), LEADER) == 11


def test_a_deposed_leader_forgets_its_term_of_office() -> None:
    timers = after_ticks(checked(LEADER), LEADER, 11)
    assert RULES.live_leader(timers, LEADER) is None
    assert RULES.on_step(timers, LEADER, core.CheckQuorum(), STARTED, 0) == replace(RULES.start(0), check_in=1)


def test_only_the_leader_makes_a_follower_sticky_and_only_for_a_timeout() -> None:
    assert not RULES.hears_leader(RULES.on_message(checked(FOLLOWER), FOLLOWER, 2, HEARTBEAT), FOLLOWER)
    timers = RULES.on_message(checked(FOLLOWER), FOLLOWER, 1, HEARTBEAT)
    assert [RULES.hears_leader(RULES.elapse(timers, time), FOLLOWER) for time in (9, 10)] == [True, False]


def test_a_new_leader_prevents_a_vote_that_waits_in_the_queue() -> None:
    request = core.Receive(2, core.RequestVote(2, 0, 0))
    timers = checked(STARTED)
    assert not RULES.after_queue(timers, STARTED, request).hears_leader
    timers = RULES.on_step(timers, STARTED, core.Receive(1, HEARTBEAT), FOLLOWER, 0)
    assert RULES.after_queue(timers, FOLLOWER, request).hears_leader


@pytest.mark.parametrize(("state", "sender", "time"), [(FOLLOWER, 1, 10), (FOLLOWER, 2, 3), (STARTED, 1, 3)])
def test_only_the_activity_of_the_leader_delays_an_election(state: core.ServerState, sender: int, time: int) -> None:
    timers = after_ticks(checked(state), state, 7)
    assert time_to_expiry(RULES.on_activity(timers, state, sender, 0), state) == time


def test_a_disconnected_leader_hastens_the_election_and_never_delays_it() -> None:
    timers = RULES.on_message(checked(FOLLOWER), FOLLOWER, 1, HEARTBEAT)
    assert RULES.on_disconnect(timers, FOLLOWER, 2, 0) == timers
    timers = RULES.on_disconnect(timers, FOLLOWER, 1, 0)
    assert not RULES.hears_leader(timers, FOLLOWER)
    assert time_to_expiry(RULES.on_disconnect(timers, FOLLOWER, 1, 1), FOLLOWER) == 3


@both_roles
@pytest.mark.parametrize(("draw", "grace"), [(0, 1), (1, 3)])
def test_a_long_pause_is_followed_by_a_grace_period(state: core.ServerState, draw: float, grace: int) -> None:
    assert time_to_expiry(RULES.elapse(checked(state), 100), state, draw=draw) == grace


@both_roles
def test_regular_pauses_extend_a_timeout_only_once(state: core.ServerState) -> None:
    assert time_to_expiry(checked(state), state, pause=7) == 3 * 8


@both_roles
def test_a_sign_of_life_renews_the_right_to_a_grace_period(state: core.ServerState) -> None:
    timers = RULES.check(RULES.elapse(checked(state), 100), state, 0).timers
    timers = RULES.on_activity(timers, state, 1, 0)
    assert time_to_expiry(RULES.elapse(after_ticks(timers, state, 1), 100), state) == 1


def test_without_a_leader_the_draw_decides_whether_there_is_a_grace_period() -> None:
    timers = RULES.elapse(checked(STARTED), 100)
    assert [time_to_expiry(timers, STARTED, draw=draw) for draw in (0.25, 0.75)] == [0, 2.5]


def test_a_timeout_that_starts_between_a_pause_and_the_check_keeps_its_random_length() -> None:
    timers = RULES.reset_election(RULES.elapse(checked(FOLLOWER), 100), 0.5)
    assert time_to_expiry(timers, FOLLOWER) == 15


def test_a_pause_does_not_make_a_server_leaderless() -> None:
    timers = after_ticks(RULES.elapse(checked(FOLLOWER), 100), FOLLOWER, 1)
    assert RULES.live_leader(timers, FOLLOWER) == 1
    assert RULES.live_leader(after_ticks(timers, FOLLOWER, 30), FOLLOWER) is None


@both_roles
def test_the_timers_of_an_isolated_server_repeat(state: core.ServerState) -> None:
    timers = after_ticks(checked(state), state, 50)
    assert after_ticks(timers, state, 10) == timers
