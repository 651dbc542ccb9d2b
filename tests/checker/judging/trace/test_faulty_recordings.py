"""A faulty recording of a correct Raft gets an error that names the fault, and no accusation."""

import json
from typing import Any

import pytest

from raftproof import FormatError, judge_trace
from tests.conftest import ROOT

HEADER = {"format": "raftproof/trace/1", "servers": ["a", "b"]}


def step(server: str, event: str, role: str, term: int = 1, commit: int = 0, last: int = 0, **more: Any) -> Any:
    state = {"term": term, "vote": "a" if term else None, "role": role, "commit": commit, "last": last}
    return {"server": server, "event": event, "state": state, **more}


def one_write() -> list[Any]:
    """Return a correct trace. Its steps share each message and entry, so one edit changes all their copies."""
    down, up = {"from": "a", "to": "b", "term": 1}, {"from": "b", "to": "a", "term": 1}
    entries = [{"term": 1, "data": "x"}]
    ask = {"type": "RequestVote", **down, "last_index": 0, "last_term": 0}
    vote = {"type": "RequestVoteResponse", **up, "granted": True}
    append = {"type": "AppendEntries", **down, "prev_index": 0, "prev_term": 0, "entries": entries, "commit": 0}
    done = {"type": "AppendEntriesResponse", **up, "success": True, "index": 1}
    news = [{"type": "Heartbeat", **down, "commit": 1}, {"type": "Other", **down, "commit": 1, "commit_term": 1}]
    log = {"keep": 0, "entries": entries}
    return [
        step("a", "start", "follower", term=0),
        step("b", "start", "follower", term=0),
        step("a", "timeout", "candidate", sends=[ask]),
        step("b", "receive", "follower", message=ask, sends=[vote]),
        step("a", "receive", "leader", message=vote),
        step("a", "propose", "leader", last=1, log=log, sends=[append]),
        step("b", "receive", "follower", last=1, message=append, log=log, sends=[done]),
        step("a", "receive", "leader", commit=1, last=1, message=done, sends=news),
    ]


def test_the_complete_recording_is_accepted() -> None:
    judgement = judge_trace([HEADER, *one_write()])
    assert (judgement.verdict, judgement.caveats) == ("accept", ())


@pytest.mark.parametrize(
    ("line", "message", "field"),
    [(5, 0, "entries"), (5, 0, "commit"), (6, 0, "index"), (7, 0, "commit"), (7, 1, "commit_term")],
)
def test_a_missing_field_is_asked_for_by_name(line: int, message: int, field: str) -> None:
    steps = one_write()
    del steps[line]["sends"][message][field]
    with pytest.raises(FormatError, match=f'[`"]{field}[`"]'):
        judge_trace([HEADER, *steps])


def test_a_missing_log_is_asked_for_by_name() -> None:
    steps = one_write()
    del steps[6]["log"]
    judgement = judge_trace([HEADER, *steps])
    assert (judgement.verdict, 'the field "log"' in judgement.open_conditions[0]) == ("inconclusive", True)


def test_entries_without_data_are_a_caveat() -> None:
    steps = one_write()
    del steps[5]["log"]["entries"][0]["data"]
    assert judge_trace([HEADER, *steps]).caveats == ('no entry has "data", so the commands were not compared',)


def test_a_copy_without_data_is_a_caveat() -> None:
    steps = one_write()
    steps[6]["log"] = {"keep": 0, "entries": [{"term": 1}]}
    (caveat,) = judge_trace([HEADER, *steps]).caveats
    assert 'a copy of entry 1 of term 1 lacks its "data"' in caveat


@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("network", ["duplicating", "fifo"])
def test_concatenated_files_are_out_of_order(strict: bool, reverse: bool, network: str) -> None:
    by_server = sorted(one_write(), key=lambda line: line["server"], reverse=reverse)
    with pytest.raises(FormatError, match="the lines are out of order"):
        judge_trace([HEADER, *by_server], network=network, strict=strict)


def test_concatenated_files_of_etcd_are_out_of_order() -> None:
    lines = [json.loads(line) for line in (ROOT / "tests/data/traces/etcd/joint.ndjson").read_bytes().splitlines()]
    first = next(number for number, line in enumerate(lines) if line["event"]["name"].startswith("Send"))
    with pytest.raises(FormatError, match="the lines are out of order"):
        judge_trace([*lines[:first], *sorted(lines[first:], key=lambda line: line["event"]["nid"])])


def test_a_message_that_was_never_sent_stays_a_finding() -> None:
    steps = one_write()
    del steps[3]["sends"]
    assert [deviation.guard for deviation in judge_trace([HEADER, *steps]).deviations] == ["receive-what-nobody-sent"]


def test_a_header_with_other_names_is_an_error() -> None:
    with pytest.raises(FormatError, match="expected the same names"):
        judge_trace([HEADER | {"servers": ["1", "2"]}, *one_write()])
