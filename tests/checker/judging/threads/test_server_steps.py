"""The roles and terms that are inferred from a run must be true, even if the server's answers are late."""

import pytest

from raftproof.judging.threads.events import RecordedMessage, RecordedState, RunEvent
from raftproof.judging.threads.server_steps import ServerStepBuilder

ELECTION = [
    RunEvent("start"),
    RunEvent("start", server=1),
    RunEvent("state", state=RecordedState(0, -1, 0, 0)),
    RunEvent("state", time=100, state=RecordedState(1, 0, 0, 0)),
    RunEvent("call", time=100, peer=1, call=1, message=RecordedMessage("RequestVote", 1)),
    RunEvent("call", time=200, peer=1, call=2, message=RecordedMessage("AppendEntries", 1)),
]


@pytest.mark.parametrize(("age", "role"), [(150, "leader"), (50, "follower")])
def test_a_leader_steps_down_only_if_it_was_asked_after_its_election(age: int, role: str) -> None:
    answer = RunEvent("leadership", time=300, age=age, term=1)
    assert ServerStepBuilder([*ELECTION, answer], 2).views[0].role == role


def test_a_late_answer_does_not_lower_the_term() -> None:
    answer = RunEvent("leadership", time=300, age=250, term=0)
    assert ServerStepBuilder([RunEvent("unreadable"), *ELECTION, answer], 2).views[0].term == 1


def test_a_reply_shows_the_term_of_a_server_whose_state_is_unreadable() -> None:
    snapshot = [
        RunEvent("call", server=1, call=3, message=RecordedMessage("InstallSnapshot", 2, index=1)),
        RunEvent("deliver", peer=1, call=3),
        RunEvent("reply", peer=1, call=3, message=RecordedMessage("InstallSnapshot", 2)),
    ]
    view = ServerStepBuilder([RunEvent("unreadable"), *ELECTION, *snapshot], 2).views[0]
    assert (view.role, view.term) == ("follower", 2)
