"""Reports show the real fields and counts, and both they and the runs have a bounded length."""

from collections.abc import Mapping
from itertools import count
from typing import Any

from raftproof.adapter.api import judge_adapter
from raftproof.adapter.driver import LockstepPlan
from raftproof.adapter.findings import schedule_in_words
from raftproof.adapter.recovery import recovers
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.shrinking import schedule_of
from raftproof.oracle import steps as msg
from tests.checker.adapter.lockstep.adapters import Ask, Changed, lying


def test_messages_have_no_invented_fields() -> None:
    link: dict[str, Any] = {"sender": "1", "to": "2", "term": 1}
    for message, fields in (
        (msg.RequestVote(0, 0, **link), "last_index 0, last_term 0"),
        (msg.PreVoteResponse(False, **link), "granted False"),
        (msg.RequestVoteResponse(True, 3, 1, **link), "granted True, commit 3, commit_term 1"),
        (msg.AppendEntriesResponse(False, **link), "success False"),
        (msg.AppendEntriesResponse(True, **link), "success True, index 0"),
        (msg.Heartbeat(**link), "commit 0"),
    ):
        assert f"(term 1, {fields})" in str(message)


def test_a_long_schedule_is_cut_in_the_report_only() -> None:
    run = LockstepPlan().begin(lying("forget-term"), 1)
    for _ in range(98):
        run.execute_at("timeout", "1")
    run.execute_at("crash", "1")
    run.execute_at("restart", "1")
    names = [line.partition(":")[0].strip() for line in schedule_in_words(run, "lead to this").lines()]
    assert names == ["schedule", *map(str, range(1, 11)), "11 to 70", *map(str, range(71, 101))]
    assert len(schedule_of(run).events) == 100


def test_the_report_has_the_requested_number_of_requests() -> None:
    asked = []
    adapter = Changed(lambda request, ask: asked.append(request["do"]) or ask(request))
    report = str(judge_adapter(adapter, LockstepPlan(steps=301, runs=2)))
    assert f"\nrequests: 301 in 2 runs, and {len(asked) - asked.count('begin') - 301} more to recover\n" in report


def test_a_rejection_names_the_last_line_of_its_schedule() -> None:
    judgement = judge_adapter(lying("forget-term"), LockstepPlan(seed=1))
    assert len(judgement.details.findings[0].schedule.requests) == 2
    assert "; request 2 of the shortest schedule" in str(judgement)


def test_endless_messages_end_the_recovery() -> None:
    ids = count()
    state = {"term": 0, "vote": None, "role": "follower", "commit": 0, "last": 0}

    def chatter(request: Mapping[str, Any], ask: Ask) -> Any:
        if request["do"] == "begin":
            return ask(request)
        server = request.get("server", "1")
        message = {"type": "Other", "id": next(ids), "from": server, "to": "1", "term": 0}
        return {"steps": [{"server": server, "event": "other", "state": state, "sends": [message]}]}

    run = LockstepPlan().begin(Changed(chatter), 1)
    assert recovers(run) is False
    assert 1_200 <= run.requests < 1_400


def test_the_time_limit_ends_the_recovery() -> None:
    run = LockstepPlan().begin(ReferenceAdapter(), 1)
    assert recovers(run, is_over=lambda: run.requests > 0) is None
