"""A finding shows the message that matters, and its words follow from what happened in the run."""

import pytest

from raftproof.judging.adapter import ScriptedCluster
from raftproof.judging.adapter.baseline.file_format import KnownFinding
from raftproof.judging.adapter.protocol import Adapter, ClusterEvent, ClusterSetup
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.replay import Schedule, replay
from raftproof.judging.adapter.reproductions.failure_patterns import pattern_of
from raftproof.judging.findings.symptoms import Symptom
from raftproof.judging.report.adapters import adapter_report
from raftproof.judging.report.text import report_text
from raftproof.testing import script
from tests.checker.judging.adapter.adapters import Changed, lying, mutant, replayed


def report_of(adapter: Adapter, schedule: Schedule) -> str:
    return " ".join(report_text(adapter_report(replayed(adapter, schedule))).split())


def test_a_counted_vote_of_an_old_term_has_its_term() -> None:
    events = script("timeout 1; RequestVote 1->2; timeout 1; RequestVoteResponse 2->1").schedule
    assert "after a vote from server 2, sent in the old term 1" in report_of(mutant("count-old-votes"), events)


def test_a_message_that_escapes_before_a_crash_is_named() -> None:
    events = (ClusterEvent(1, "timeout", "1", crash_after=2), ClusterEvent(2, "restart", "1"))
    report = report_of(lying("forget-term"), Schedule(ClusterSetup(), events))
    assert "before the crash, it sends a vote request in term 1 to server 2" in report


def test_a_wrong_message_is_named() -> None:
    def votes_unasked(request, ask):
        response = ask(request)
        if request["do"] == "timeout":
            vote = {"type": "RequestVoteResponse", "from": "1", "to": "3", "term": 1, "granted": True, "id": "wrong"}
            response["steps"][0]["sends"] = [vote]
        return response

    assert "it sends a vote in term 1 to server 3" in report_of(Changed(votes_unasked), script("timeout 1").schedule)


@pytest.mark.parametrize(("member", "has_learner"), [("3", False), ("4", True)])
def test_a_learner_is_an_ingredient_only_if_there_is_one(member: str, has_learner: bool) -> None:
    """Our Raft does not demote voters. An entry of version 0.2.0 lists the request, and must still match."""
    cluster = ScriptedCluster(ReferenceAdapter(), "123", spares="4")
    cluster.elect("1", "123")
    cluster.replicate("1", "123")
    cluster.ask("change", "1", member=member, to="learner")
    run = replay(ReferenceAdapter(), Schedule(cluster.setup, tuple(cluster.events)))
    failure = pattern_of(run, Symptom("panic", "No Panic"), len(cluster.events))
    assert ("a learner" in failure.needs, "a demotion" in failure.needs) == (has_learner, False)
    old_needs = ("a learner",) if has_learner else ("a demotion", "a learner")
    assert KnownFinding("No Panic", tuple(failure.cause), old_needs, schedule="").describes(failure)


@pytest.mark.parametrize(("events", "word"), [("", "cut off"), ("crash 3; ", "down")])
def test_an_absent_server_is_down_only_if_it_has_crashed(events: str, word: str) -> None:
    deaf = Changed(lambda request, ask: {"steps": []} if request["do"] == "deliver" else ask(request))
    report = report_of(deaf, script(f"{events}recover without 3").schedule)
    assert f"with server 3 {word}," in report
    assert f"a server that stays {word}" in report
    assert ("down" in report) == (word == "down")
