"""The trace judge takes a design as the contract. What clients see is checked even after a waived property is false."""

import json

import pytest

from raftproof import judge_trace
from raftproof.common.errors import UsageError
from tests.checker.cli.test_cli import run
from tests.checker.judging.against_designs.designs import HERE, WAIVES_ALL, CommitsWithHalf, waiving
from tests.checker.judging.trace import steady
from tests.checker.judging.trace.sample_traces import COMMITMENT, STARTED, entry, header, log, state, step


def leads(server, term, data, commit=0, **more):
    return step(server, "timeout", state(term, server, "leader", commit, 1), log=log(0, entry(term, data)), **more)


TWO_LEADERS = [header(), *STARTED, leads("a", 1, "w1"), leads("b", 1, "w2")]
A_COMMITS = step("a", "other", state(1, "a", "leader", 1, 1), applied=log(0, entry(1, "w1")))
B_COMMITS = step("b", "other", state(1, "b", "leader", 1, 1))
A_ACKNOWLEDGES = step("a", "other", state(1, "a", "leader", 0, 1), acknowledged=["w1"])


def b_reads(applied):
    return step("b", "read", state(1, "b", "leader", 0, 1), read="r", answers=[{"read": "r", "applied": applied}])


def test_a_waived_property_is_a_caveat():
    assert judge_trace(TWO_LEADERS).verdict == "reject"
    judgement = judge_trace([*TWO_LEADERS, b_reads(0), A_COMMITS, A_ACKNOWLEDGES], rules=WAIVES_ALL, strict=True)
    assert judgement.verdict == "accept"
    assert "only what clients see was checked after step 5" in judgement.headline


@pytest.mark.parametrize(
    ("steps", "violated"),
    [
        ([A_COMMITS, B_COMMITS], "State Machine Safety"),
        (
            [A_COMMITS, step("c", "other", state(0, None, "follower", 0, 0), applied=log(0, entry(1)))],
            "State Machine Safety",
        ),
        ([A_ACKNOWLEDGES, B_COMMITS], "Acknowledged Writes Are Never Lost"),
        ([A_COMMITS, b_reads(0)], "Linearizable Reads"),
        ([A_ACKNOWLEDGES, b_reads(0)], "Linearizable Reads"),
    ],
)
def test_entries_of_the_same_index_and_term_are_still_told_apart(steps, violated):
    assert judge_trace([*TWO_LEADERS, *steps], rules=WAIVES_ALL).violation.requirement == violated


def test_no_waiver_covers_the_acknowledgement_of_a_write_that_nobody_has():
    judgement = judge_trace([*TWO_LEADERS, A_ACKNOWLEDGES | {"acknowledged": ["w3"]}], rules=WAIVES_ALL)
    assert [one.guard for one in judgement.deviations if not one.is_allowed] == ["acknowledge-an-uncommitted-write"]


def test_a_waiver_covers_only_its_own_guard():
    trace = [header(), *STARTED, leads("a", 1, "w1")]
    assert judge_trace(trace, rules=waiving("commit-without-a-quorum")).verdict == "deviates"
    for name in ("lead-without-a-quorum", "BecomeLeader", "Refines the Specification"):
        judgement = judge_trace(trace, rules=waiving(name))
        assert judgement.verdict == "accept"
        assert f"waived: {name}: a test (1 step)" in str(judgement)


def test_two_of_four_servers_commit_with_flexible_quorums(capsys, tmp_path):
    fourth = [step("d", "start", state(0, None, "follower", 0, 0))]
    trace = [header(servers=list("abcd")), *fourth, *COMMITMENT]
    trace += [step(name, "other", state(0, None, "follower", 0, 0)) for name in "cd"]
    as_raft = {deviation.guard for deviation in judge_trace(trace).deviations}
    assert as_raft - {one.guard for one in judge_trace(trace, rules=CommitsWithHalf).deviations} == {
        "commit-without-a-quorum"
    }

    (tmp_path / "trace").write_text("".join(json.dumps(record) + "\n" for record in trace))
    command = ["judge", "trace", str(tmp_path / "trace"), "--rules", f"{HERE}:CommitsWithHalf", "--json", "-"]
    report = json.loads(run(command, capsys)[1])
    assert [deviation["guard"] for deviation in report["deviations"]] == ["lead-without-a-quorum"]
    assert (report["design"]["omits"], report["design"]["quorums"]["4"]) == (["membership changes"], [3, 2])


def test_a_trace_of_etcd_is_refused_with_a_design():
    with pytest.raises(UsageError, match="cannot judge a trace in the etcd format against Waiving"):
        judge_trace([json.loads(next(steady.lines()))], "etcd", rules=waiving("skip-terms"))
