"""What an etcd trace lacks excuses only what it could explain: each correct trace has its nearest faulty one."""

from pathlib import Path

import pytest

from tests.checker.judging.trace.corruptions import changed
from tests.checker.judging.trace.etcd_events import going_on, judge_events, parse_events
from tests.checker.judging.trace.shown import Event
from tests.checker.judging.trace.test_etcd_applications import CASES, broken_rule, load, named

BASE = "00-base"
"""Server 1 is elected with the vote of server 2, and commits two entries with it. Server 3 only starts."""


def without(server: str, events: list[Event]) -> list[Event]:
    return [event for event in events if event["nid"] != server]


def with_ready(events: list[Event], **fields: object) -> list[Event]:
    """Return the events and one more, in which the last server reports its state with some changed fields."""
    return [*events, events[-1] | {"name": "Ready", "msg": None, **fields}]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["membership", "joint"])
def test_a_correct_trace_is_not_rejected_whichever_server_it_lacks(name: str, tmp_path: Path) -> None:
    events = parse_events((CASES.parent / "etcd" / f"{name}.ndjson").read_bytes())
    servers = {event["nid"] for event in events}
    assert len(servers) > 3  # some have joined later
    for server in servers:
        assert judge_events(without(server, events), tmp_path).violation is None


def test_a_missing_follower_explains_its_own_messages_but_no_commit_without_them(tmp_path: Path) -> None:
    events = without("2", load(BASE))
    judgement = judge_events(events, tmp_path)
    assert (judgement.verdict, judgement.checked) == ("inconclusive", len(events))
    assert "the events of server 2 are missing" in judgement.inconclusive_reason
    events.remove(named(events, "ReceiveAppendEntriesResponse")[-1])
    assert broken_rule(judge_events(events, tmp_path)) == "AdvanceCommitIndex"


def test_a_server_that_nobody_has_proposed_is_not_missing(tmp_path: Path) -> None:
    events = load("09-change-ok")
    response = named(events, "ReceiveAppendEntriesResponse")[-1] | {key: events[-1][key] for key in ("state", "conf")}
    proposed, stranger = ([*events, changed(response, "msg", "from", sender)] for sender in "45")
    assert judge_events(going_on(proposed), tmp_path).verdict == "inconclusive"
    assert broken_rule(judge_events(going_on(stranger), tmp_path)) == "Network"
    assert judge_events(stranger, tmp_path).verdict == "inconclusive"  # the others may have added it since


def test_only_a_missing_server_explains_a_term_without_an_election(tmp_path: Path) -> None:
    events = load("06e-term2-without-election")
    assert judge_events(without("2", events), tmp_path).verdict == "inconclusive"
    assert broken_rule(judge_events(events, tmp_path)) == "UpdateTerm"


@pytest.mark.parametrize("lacking", ["the leader", "the beginning"])
def test_missing_events_explain_no_second_vote_and_no_second_leader(lacking: str, tmp_path: Path) -> None:
    events = load(BASE)[:-2]  # the last event is one of server 2
    events = without("1", events) if lacking == "the leader" else events[3:]
    assert judge_events(events, tmp_path).verdict == "inconclusive"
    second_vote = with_ready(events, state=events[-1]["state"] | {"vote": "3"})
    assert broken_rule(judge_events(second_vote, tmp_path)) == "One Vote per Term"
    two_leaders = with_ready(with_ready(events, role="StateLeader"), nid="3")
    assert broken_rule(judge_events(two_leaders, tmp_path)) == "Election Safety"


def test_a_crash_explains_a_second_vote_if_the_trace_cannot_show_that_the_first_was_sent(tmp_path: Path) -> None:
    *events, last = without("1", load(BASE))
    second_vote = changed(last, "state", "vote", "3")
    assert judge_events([*events, last, events[0], second_vote], tmp_path).verdict == "inconclusive"


def test_forgotten_disk_contents_explain_a_restart_only_until_a_later_state_is_durable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftproof.judging.trace.etcd.possible_states.MAX_VERSIONS", 2)
    base = load(BASE)
    *events, proposal, append, written = base[:21]
    for last in range(1, 5):
        events += [proposal | {"log": last - 1}, changed(append | {"log": last}, "msg", "index", last)]
    restart = base[0] | {"log": 1}
    assert "too old to be remembered" in judge_events([*events, restart], tmp_path).inconclusive_reason
    events.append(changed(written | {"log": 4}, "msg", "index", 4))
    assert broken_rule(judge_events([*events, restart], tmp_path)) == "Restart"


def test_a_snapshot_may_be_newer_than_the_requested_one_but_must_be_committed(tmp_path: Path) -> None:
    events = load(BASE)
    request = named(events, "SendAppendEntriesRequest")[-1]
    snapshot = request["msg"] | {"type": "MsgSnap", "to": "3", "entries": 1, "index": 0, "logTerm": 0, "commit": 0}
    events.append(events[-1] | {"name": request["name"], "msg": snapshot})
    arrival = events[8] | {"name": "ReceiveAppendEntriesRequest", "msg": snapshot}
    assert judge_events([*events, changed(arrival, "msg", "entries", 2)], tmp_path).is_accepted
    uncommitted = [*events, changed(arrival, "msg", "entries", 3)]
    assert broken_rule(judge_events(going_on(uncommitted), tmp_path)) == "AppendEntries"
    assert judge_events(uncommitted, tmp_path).verdict == "inconclusive"  # the leader may have committed it since


def test_an_entry_without_a_proposal_is_a_guess_and_a_second_one_is_rejected(tmp_path: Path) -> None:
    events = load(BASE)
    append = events[-1] | {"name": "SendAppendEntriesResponse", "msg": events[27]["msg"]}
    one, two = (changed(append | {"log": last}, "msg", "index", last) for last in (3, 4))
    assert judge_events([*events, one], tmp_path).inconclusive_reason.endswith("--allow unrecorded-updates")
    assert judge_events([*events, one], tmp_path, allow=["unrecorded-updates"]).is_accepted
    assert broken_rule(judge_events([*events, two], tmp_path, allow=["unrecorded-updates"])) == "ClientRequest"


def test_a_crash_may_lose_an_entry_only_until_its_acknowledgement_arrives(tmp_path: Path) -> None:
    events = load(BASE)
    restart = events[3] | {"log": 1}  # of server 2, which has sent the acknowledgement of entry 2
    *before, arrival, _ = events
    assert judge_events([*before, restart], tmp_path).is_accepted
    assert broken_rule(judge_events([*before, arrival, restart], tmp_path)) == "Restart"
