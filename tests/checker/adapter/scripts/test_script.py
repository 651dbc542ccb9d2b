"""Schedules by hand, and Figure 8: its harm is found, and an adapter that cannot follow it is never accepted."""

from collections.abc import Mapping
from typing import Any

import pytest

from raftproof.adapter import ScriptedCluster, judge_script
from raftproof.adapter import reference as reference_adapter
from raftproof.adapter.protocol import AdapterError
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.scripts.api import judge_script_on
from raftproof.errors import UsageError
from raftproof.oracle.errors import InconclusiveError
from raftproof.raft.rules import variant_named
from tests.checker.adapter.lockstep.adapters import COMMAND, Ask, Changed, lying
from tests.support.marks import thorough_except


def committing_old_terms() -> ReferenceAdapter:
    return ReferenceAdapter(variant_named("commit-old-terms"))


def responding(do: str, response: dict[str, Any]) -> Changed:
    """Return the reference, but with a fixed response to one kind of request."""
    return Changed(lambda request, ask: response if request["do"] == do else ask(request))


def test_an_election_stops_when_it_is_won_and_leaves_other_messages_waiting() -> None:
    cluster = ScriptedCluster(ReferenceAdapter())
    cluster.elect("1", "12")
    assert cluster.leaders() == {"1": 1}
    assert cluster.logs["2"] == []
    assert [type(message).__name__ for message in cluster.link("1", "3")] == ["RequestVote", "AppendEntries"]


def test_a_minority_elects_no_leader() -> None:
    with pytest.raises(InconclusiveError, match="server 1 is not elected"):
        ScriptedCluster(ReferenceAdapter(), "12345").elect("1", "12")


def test_a_flood_of_messages_ends_the_script(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.adapter.scripts.cluster.MAX_DELIVERIES", 2)
    with pytest.raises(InconclusiveError, match="still send messages"):
        ScriptedCluster(ReferenceAdapter()).elect("1", "123")


@pytest.mark.parametrize("judged", [True, False])
def test_a_cluster_runs_on_after_a_violation(judged: bool) -> None:
    cluster = ScriptedCluster(lying("forget-term"), judged=judged)
    cluster.elect("1", "12")
    cluster.reboot("2")
    cluster.replicate("1", "13", "a")
    assert len(cluster.committed("3")) == 2
    assert (cluster.rejection is not None) == judged


def test_figure_8_accepts_the_reference() -> None:
    judgement = judge_script_on(ReferenceAdapter(), "figure-8")
    assert judgement.is_accepted, str(judgement)
    assert [stage.note[:3] for stage in judgement.details.stages] == ["(a)", "(b)", "(c)", "(d)"]


@pytest.mark.parametrize("allow", [(), ("commit-of-old-terms",)])
def test_figure_8_shows_the_harm_of_committing_old_terms(allow: tuple[str, ...]) -> None:
    judgement = judge_script_on(committing_old_terms(), "figure-8", allow)
    assert judgement.verdict == "reject"
    assert judgement.violation.rule == "Leader Completeness"
    assert [difference.guard for difference in judgement.deviations] == ["commit-of-old-terms"]


@pytest.mark.parametrize("batch", thorough_except(range(1, 9), 1, 8))
def test_figure_8_accepts_the_bug_with_no_size_of_messages(batch: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """The log has five old entries. A message with room for more also has the no-op of the new term."""
    monkeypatch.setattr(reference_adapter, "BATCH", batch)
    assert judge_script_on(committing_old_terms(), "figure-8").verdict == "reject"  # it is asked for single entries

    monkeypatch.setattr(reference_adapter.ReferenceServer, "can", ())
    judgement = judge_script_on(committing_old_terms(), "figure-8")
    assert judgement.verdict == ("reject" if batch <= 5 else "inconclusive")
    assert (
        batch <= 5
        or "acknowledges no old entry unless it also gets one of the new term" in judgement.inconclusive_reason
    )


@pytest.mark.parametrize(
    ("do", "response", "reason"),
    [
        ("timeout", {"steps": []}, "server 1 is not elected"),
        ("deliver", {"steps": []}, "server 1 is not elected"),
        ("propose", {"unsupported": "no clients"}, "does not support propose: no clients"),
    ],
)
def test_figure_8_is_inconclusive_if_the_adapter_cannot_follow(do: str, response: dict[str, Any], reason: str) -> None:
    judgement = judge_script_on(responding(do, response), "figure-8")
    assert judgement.verdict == "inconclusive"
    assert reason in judgement.inconclusive_reason


def test_figure_8_is_inconclusive_if_nothing_is_overwritten() -> None:
    is_last_stage = False

    def lose_the_last_stage(request: Mapping[str, Any], ask: Ask) -> Any:
        nonlocal is_last_stage
        is_last_stage |= request.get("value") == "d"
        return {"steps": []} if is_last_stage else ask(request)

    judgement = judge_script_on(Changed(lose_the_last_stage), "figure-8")
    assert "does not overwrite" in judgement.inconclusive_reason


def test_a_failure_of_the_library_is_rejected() -> None:
    rejection = judge_script_on(responding("heartbeat", {"error": "boom"}), "figure-8").violation
    assert (rejection.rule, rejection.reason) == ("No Panic", "boom")


def test_a_step_of_an_unknown_server_is_an_error_of_the_adapter() -> None:
    state = {"term": 0, "vote": None, "role": "follower", "commit": 0, "last": 0}
    adapter = responding("timeout", {"steps": [{"server": "9", "event": "other", "state": state}]})
    with pytest.raises(AdapterError, match="unknown server '9'"):
        judge_script_on(adapter, "figure-8")


def test_an_unknown_script_gets_a_suggestion() -> None:
    with pytest.raises(UsageError, match="did you mean 'figure-8'"):
        judge_script(COMMAND, "figure8")
