"""The habits and mistakes of real Python Rafts get the right verdict, in their author's terms."""

import threading
import time
import warnings
from random import Random
from typing import Any

import pytest
from hypothesis import find, given, settings

from raftproof import UsageError, judge_adapter
from raftproof.judging.adapter.self_check import LOST_WRITE_ADVICE
from raftproof.judging.in_process.judged_run import NO_READS
from raftproof.kit import Cluster
from raftproof.testing import (
    DeviationWarning,
    HarmlessDeviationWarning,
    RandomSchedule,
    RequestVote,
    assert_follows_raft,
    deliveries,
    schedules,
    script,
)
from raftproof.testing.clusters import NO_ANSWERS
from raftproof.testing.integration import CAVEATS
from tests.checker.judging.adapter.designs.catalogue import DESIGNS
from tests.checker.judging.adapter.designs.templates import LoopAdapter, PlainAdapter
from tests.support.sizes import sized

ELECT = "timeout 1; RequestVote 1->2; RequestVoteResponse 2->1"
WRITE = f"{ELECT}; propose 1; AppendEntries 1->2; AppendEntriesResponse 2->1"


def changed(**members: Any) -> type:
    return type("Changed", (PlainAdapter,), members)


# Acknowledged writes


class AnswersAtOnce(PlainAdapter):
    def propose(self, value):
        if self.raft.propose(value):
            self.host.acknowledge(value)


class AnswersByCounting(PlainAdapter):
    """Answers as soon as a follower has the last entry, in a step that leaves its commit index alone."""

    def propose(self, value):
        super().propose(f"SET x {value}")

    def receive(self, sender, message):
        if message.type == "AppendEntriesResponse" and message.ok and message.position:
            self.host.acknowledge(self.raft.log[message.position - 1].data.split()[-1])
        else:
            super().receive(sender, message)


def test_an_early_answer_is_unsafe_and_its_loss_is_a_violation() -> None:
    with pytest.raises(AssertionError, match=r"outside the proof.*acknowledge-an-uncommitted-write"):
        assert_follows_raft(AnswersAtOnce, script(WRITE))
    with pytest.raises(AssertionError, match=r"(?s)^Acknowledged Writes Are Never Lost.*cause +acknowledge-an-unc"):
        assert_follows_raft(AnswersAtOnce, script(f"{ELECT}; propose 1; recover without 1"))


@pytest.mark.slow
def test_the_self_check_does_not_blame_a_lost_write_on_the_reported_log() -> None:
    result = judge_adapter(AnswersAtOnce, only=["self-check"], workers=1)
    assert not result.is_accepted
    assert {question.advice for question in result.questions if question.answer == "no"} == {LOST_WRITE_ADVICE}


def test_a_leader_may_answer_before_it_raises_its_commit_index() -> None:
    assert_follows_raft(AnswersByCounting, script(WRITE), allow=["commit-in-time"])


def test_a_majority_does_not_commit_an_old_entry_that_a_rival_can_overwrite() -> None:
    figure_8 = f"""{ELECT}; propose 1; timeout 3; timeout 3; RequestVote 3->2; RequestVoteResponse 2->3; propose 3
    crash 1; restart 1; timeout 1; {ELECT}
    AppendEntries 1->2; AppendEntriesResponse 2->1; AppendEntries 1->2; AppendEntriesResponse 2->1"""
    with pytest.raises(AssertionError, match="acknowledge-an-uncommitted-write"):
        assert_follows_raft(AnswersByCounting, script(figure_8))


def test_unreported_answers_are_a_caveat() -> None:
    assert_follows_raft(PlainAdapter, script(WRITE))
    assert NO_ANSWERS not in CAVEATS
    assert_follows_raft(changed(acknowledge=lambda *_: None), script(WRITE))
    assert NO_ANSWERS in CAVEATS


def test_a_green_test_says_that_it_had_no_reads() -> None:
    assert_follows_raft(PlainAdapter, script(WRITE))
    assert NO_READS in CAVEATS


# No false alarms


def test_a_restart_may_undo_what_nothing_has_revealed() -> None:
    events = f"timeout 2; timeout 2; {ELECT}; heartbeat 1; propose 1; crash 1; restart 1; recover"
    assert_follows_raft(DESIGNS["write-before-sending"].build(), script(events))


@pytest.mark.parametrize(
    ("lost", "events", "servers"),
    [
        ({"vote": None}, f"{ELECT}; heartbeat 2; crash 2; restart 2", 3),
        ({"term": 0, "vote": None}, "timeout 1; crash 1; restart 1", 3),
        ({"log": ()}, f"{WRITE}; heartbeat 2; crash 2; restart 2", 3),
        ({"log": ()}, "timeout 1; propose 1; crash 1; restart 1", 1),
    ],
)
def test_what_was_revealed_must_survive(lost: dict[str, Any], events: str, servers: int) -> None:
    forgetful = changed(save=lambda self, durable: setattr(self, "disk", durable._replace(**lost)), acknowledge=id)
    with pytest.raises(AssertionError, match="is violated"):
        assert_follows_raft(forgetful, script(events, servers=servers))


class GathersItsReplies(PlainAdapter):
    """Waits for the replies of both followers, and then reads the acknowledgement first."""

    replies = ()

    def receive(self, sender, message):
        if message.type != "AppendEntriesResponse":
            super().receive(sender, message)
            return
        self.replies += ((sender, message),)
        for reply in sorted(self.replies) if len(self.replies) == 2 else ():
            super().receive(*reply)


@pytest.mark.parametrize("order", ["23", "32"])
def test_a_leader_may_commit_and_then_see_a_newer_term_in_one_step(order: str) -> None:
    replies = "".join(f"; AppendEntries 1->{peer}; AppendEntriesResponse {peer}->1" for peer in order)
    events = script(f"{ELECT}; timeout 3; timeout 3; propose 1{replies}")
    assert_follows_raft(GathersItsReplies, events, allow=["adopt-a-newer-term"])


class SharesItsMatch(PlainAdapter):
    def state(self):
        return super().state() | {"match": self.raft.match if self.raft.role == "leader" else None}


class TrustsTheLatestReply(SharesItsMatch):
    def receive(self, sender, message):
        if message.type == "AppendEntriesResponse" and message.ok:
            self.raft.match[sender] = message.position
        super().receive(sender, message)


def test_a_harmless_deviation_is_one_warning() -> None:
    events = script(f"{WRITE}; AppendEntries 1->2; AppendEntriesResponse 2->1")
    with warnings.catch_warnings(record=True, action="default") as caught:
        for _ in range(2):
            assert_follows_raft(TrustsTheLatestReply, events)
    assert [(warning.category, warning.filename) for warning in caught] == [(HarmlessDeviationWarning, __file__)]
    with warnings.catch_warnings(action="error"):
        assert_follows_raft(TrustsTheLatestReply, events, allow=["match-index-goes-back"])
        with pytest.raises(HarmlessDeviationWarning, match="server 1 starts an election"):
            assert_follows_raft(TrustsTheLatestReply, events)


class KeepsItsVote(PlainAdapter):
    def state(self):
        state = super().state()
        self.last_vote = state["vote"] or getattr(self, "last_vote", None)
        return state | {"vote": self.last_vote}


def test_a_warning_calls_a_deviation_harmless_only_if_it_is() -> None:
    with pytest.warns(DeviationWarning, match="^harmless deviation match-index-goes-back"):
        assert_follows_raft(TrustsTheLatestReply, script(f"{WRITE}; AppendEntries 1->2; AppendEntriesResponse 2->1"))
    events = script("timeout 1; timeout 2; timeout 2; RequestVote 1->2; RequestVoteResponse 2->1")
    with warnings.catch_warnings(action="error"), pytest.raises(DeviationWarning) as raised:
        assert_follows_raft(KeepsItsVote, events)
    text = " ".join([raised.exconly(), *raised.value.__notes__])
    assert "deviation keep-vote-in-a-newer-term" in text
    assert "harmless" not in text.lower()
    assert "This is safe" not in text


def test_a_reported_state_is_copied() -> None:
    cluster = Cluster("shares its match", SharesItsMatch)
    cluster.ask({"do": "begin", "servers": ["1"], "seed": 1})
    [step] = cluster.ask({"do": "timeout", "server": "1"})["steps"]
    cluster.members["1"].server.raft.match["2"] = 7
    assert "2" not in step["state"]["match"]


class KeepsItsClocks(LoopAdapter):
    stored = time.perf_counter

    def propose(self, value, clock=time.monotonic, *, other=time.monotonic):
        assert clock() == other() == self.stored() == time.monotonic()


@pytest.mark.slow
def test_a_clock_in_a_default_argument_is_simulated() -> None:
    assert_follows_raft(KeepsItsClocks, script("propose 1"))


def test_a_raft_with_only_elections_must_elect_a_leader() -> None:
    unsupported = {"propose": "only elections"}
    for seed in range(3):
        assert_follows_raft(changed(unsupported=unsupported), RandomSchedule(seed))
    assert "propose was not tested: only elections" in CAVEATS
    with pytest.raises(AssertionError, match="no leader is elected"):
        assert_follows_raft(changed(unsupported=unsupported, send=lambda *_: None), script("propose 1; recover"))


# Errors in the user's terms


@pytest.mark.parametrize(
    ("method", "change", "text"),
    [
        ("state", lambda state: state | {"role": "FOLLOWER"}, """role 'FOLLOWER': expected "follower","""),
        ("state", lambda state: state | {"commit": -1}, "commit -1: expected a whole number"),
        ("state", lambda state: state | {"vote": state["vote"] and "-1"}, "vote '-1': expected None or one of"),
        ("state", lambda state: state | {"leader": 1}, "the unknown key 'leader'"),
        ("state", lambda state: state | {"votes": ["n1"]}, "votes .*n1.*: expected only the names"),
        ("state", lambda state: state | {"match": {"n2": 0}}, "match .*n2.*: expected only the names"),
        ("log", lambda log: [entry | {"data": b"w1"} for entry in log], "data b'w1': expected a string"),
        ("state", lambda _: None, "None: expected a dict"),
        ("log", lambda log: [entry | {"data": 7} for entry in log], "data 7: expected a string"),
        ("log", lambda log: [(1, "x") for _ in log], "expected a dict"),
        ("describe", lambda sent: sent | {"type": "vote"}, "the type 'vote': expected RequestVote"),
        ("describe", lambda sent: {key: sent[key] for key in sent.keys() - {"index"}}, 'no "index"'),
        ("describe", lambda sent: sent | {"prev_index": -1} if "entries" in sent else sent, "next index"),
    ],
)
def test_an_invalid_value_is_named_with_its_method(method: str, change: Any, text: str) -> None:
    server = changed(**{method: lambda *given: change(getattr(PlainAdapter, method)(*given))})
    with pytest.raises((UsageError, AssertionError), match=rf"^{method}\(\) .*{text}") as raised:
        assert_follows_raft(server, script(WRITE))
    assert "steps" not in str(raised.value)


@pytest.mark.parametrize(
    ("members", "text"),
    [
        ({"can": ("batches",)}, "`can` contains 'batches'"),
        ({"can": ("tick",), "tick": print}, "expected the method advance_clock"),
        ({"tick": print}, r"never calls .*\.tick: expected advance_clock"),
        ({"unsupported": ["crash"]}, "expected a dict"),
        ({"unsupported": {"crashes": "no disk"}}, "did you mean 'crash'"),
    ],
)
def test_an_invalid_declaration_is_named(members: dict[str, Any], text: str) -> None:
    with pytest.raises(UsageError, match=text):
        assert_follows_raft(changed(**members), script(WRITE))


def test_an_unknown_event_lists_both_kinds_of_heartbeat() -> None:
    with pytest.raises(UsageError, match=r" heartbeat, .* Heartbeat, "):
        script("foo 1")


def test_a_real_thread_is_no_liveness_violation() -> None:
    timer = threading.Timer(1000, print)
    try:
        with pytest.raises(UsageError, match=r"a real Timer.*expected a ThreadedServer"):
            assert_follows_raft(changed(timeout=lambda _: timer.is_alive() or timer.start()), script("recover"))
    finally:
        timer.cancel()


def test_schedules_take_several_sizes() -> None:
    assert (
        find(
            schedules(servers=[5, 3]), lambda schedule: schedule.servers != 3, settings=settings(phases=["generate"])
        ).servers
        == 5
    )
    with pytest.raises(UsageError, match="invalid servers 0"):
        schedules(servers=range(3))


@pytest.mark.slow
def test_a_delivery_shrinks_to_a_small_state() -> None:
    def is_wanted(delivery):
        return delivery.state.role == "candidate" and delivery.message.term > delivery.state.term

    options = settings(max_examples=1000, database=None, phases=["generate", "shrink"])
    for seed in range(sized(1, 20)):
        assert len(find(deliveries(RequestVote), is_wanted, settings=options, random=Random(seed)).state.log) <= 2


@pytest.mark.slow
def test_a_failing_delivery_is_printed_as_itself() -> None:
    @settings(database=None, phases=["generate"])
    @given(deliveries(RequestVote))
    def fails(delivery):
        raise AssertionError

    with pytest.raises(AssertionError) as raised:
        fails()
    assert "delivery=Delivery(State(" in raised.value.__notes__[0]
