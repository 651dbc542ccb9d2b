"""Acknowledged writes count for reads and need entries of their own, and gaps in a recording accuse nobody."""

from itertools import combinations
from typing import Any

import pytest

from raftproof import Judgement, judge_trace
from raftproof.judging.trace.acknowledged_writes import MAX_COPIES
from tests.checker.judging.trace.sample_traces import (
    SAMPLES,
    STARTED,
    Record,
    append,
    ask,
    entry,
    file_of,
    gets,
    header,
    log,
    state,
    step,
    success,
    vote,
)

UNCOMMITTED = "acknowledge-an-uncommitted-write"


class Run:
    """A correct run in which a leads term 1 with the vote of b, and to which a test adds steps."""

    def __init__(self) -> None:
        self.entries: list[Record] = []
        self.commit = 0
        self.stored = 0
        self.steps = [
            *STARTED,
            step("a", "timeout", state(1, "a", "candidate", 0, 0), ask("ab", 1)),
            gets(ask("ab", 1), state(1, "a", "follower", 0, 0), vote("ba", 1)),
            gets(vote("ba", 1), state(1, "a", "leader", 0, 0)),
        ]

    @property
    def leader(self) -> Record:
        return state(1, "a", "leader", self.commit, len(self.entries))

    def propose(self, *values: str | None, **more: Any) -> "Run":
        added = log(len(self.entries), *(entry(1, value) for value in values))
        self.entries += added["entries"]
        self.steps.append(step("a", "propose", self.leader, log=added, **more))
        return self

    def replicate(self, last: int, commits: bool = True, **more: Any) -> "Run":
        """Let b store the entries up to `last`, and give its response to the leader."""
        new = self.entries[self.stored : last]
        request = append("ab", 1, (self.stored, min(self.stored, 1)), new, 0)
        self.steps.append(step("a", "heartbeat", self.leader, request))
        self.steps.append(
            gets(request, state(1, "a", "follower", 0, last), success("ba", 1, last), log=log(self.stored, *new))
        )
        self.stored = last
        self.commit = last if commits else self.commit
        self.steps.append(gets(success("ba", 1, last), self.leader, **more))
        return self

    def then(self, event: str = "other", **more: Any) -> "Run":
        self.steps.append(step("a", event, self.leader, **more))
        return self

    def read(self, applied: int) -> "Run":
        self.then("read", read="r")
        return self.then(applied=log(0, *self.entries[:applied]), answers=[{"read": "r", "applied": applied}])

    def fail_over(self, value: str | None, **more: Any) -> "Run":
        """Let b lead term 2 with the vote of c, and commit a new entry after those that it has."""
        last = self.stored + 1
        asked = ask("bc", 2, self.stored, min(self.stored, 1))
        entries = [*self.entries[: self.stored], entry(2, value)]
        request = append("bc", 2, (0, 0), entries, 0)
        self.steps += [
            step("b", "timeout", state(2, "b", "candidate", 0, self.stored), asked),
            gets(asked, state(2, "b", "follower", 0, 0), vote("cb", 2)),
            gets(vote("cb", 2), state(2, "b", "leader", 0, self.stored)),
            step("b", "propose", state(2, "b", "leader", 0, last), request, log=log(self.stored, entries[-1])),
            gets(request, state(2, "b", "follower", 0, last), success("cb", 2, last), log=log(0, *entries)),
            gets(success("cb", 2, last), state(2, "b", "leader", last, last), **more),
        ]
        return self

    def judged(self, without: str = "", **options: Any) -> Judgement:
        return judge_trace([header(), *(each for each in self.steps if each["server"] not in without)], **options)


def outcome(judgement: Judgement) -> tuple[str, ...]:
    """Return the verdict, followed by the violated property or the false guards."""
    if judgement.violation:
        return judgement.verdict, judgement.violation.requirement
    return judgement.verdict, *(deviation.guard for deviation in judgement.deviations)


STALE = ("reject", "Linearizable Reads")
LOST = ("reject", "Acknowledged Writes Are Never Lost")


@pytest.mark.parametrize("commits", [True, False], ids=["after the commit", "before the commit"])
@pytest.mark.parametrize("data", ["w1", "SET key w1"])
def test_a_read_must_include_an_acknowledged_write(data: str, commits: bool) -> None:
    judgement = Run().propose(data).replicate(1, commits, acknowledged=["w1"]).read(applied=0).judged()
    assert outcome(judgement) == STALE
    assert "entry 1 was acknowledged to a client before it began" in str(judgement)


def test_a_read_need_not_include_a_write_that_is_acknowledged_after_it_began() -> None:
    run = Run().propose("w1").then("read", read="r").replicate(1, acknowledged=["w1"])
    assert outcome(run.then(answers=[{"read": "r", "applied": 0}]).judged()) == ("accept",)


@pytest.mark.parametrize("value", ["w1", "increment"])
@pytest.mark.parametrize(("answers", "applied", "expected"), [(1, 1, ("accept",)), (2, 1, STALE), (2, 2, ("accept",))])
def test_a_read_includes_one_entry_for_each_acknowledgement_of_a_command(
    value: str, answers: int, applied: int, expected: tuple[str, ...]
) -> None:
    judgement = Run().propose(value, value).replicate(2, acknowledged=[value] * answers).read(applied).judged()
    assert outcome(judgement) == expected
    assert ("commands repeat" in judgement.headline) == (answers == 1)


@pytest.mark.parametrize("data", ["x", "SET x"])
def test_an_earlier_entry_of_the_same_command_excuses_no_acknowledgement(data: str) -> None:
    run = Run().propose(data).replicate(1, acknowledged=["x"]).propose(data, acknowledged=["x"])
    assert outcome(run.judged()) == ("deviates", UNCOMMITTED)
    assert outcome(run.fail_over("y").judged()) == LOST


def test_an_acknowledgement_for_which_no_entry_is_left_is_inconclusive() -> None:
    for run in (
        Run().propose("x").replicate(1, acknowledged=["x", "x"]),
        Run().propose("x").replicate(1, acknowledged=["x"]).then("propose", acknowledged=["x"]),
    ):
        assert outcome(run.judged()) == ("inconclusive",)
        assert "more acknowledgements than entries" in run.judged().headline


def test_a_new_leader_may_answer_again_for_the_entries_that_it_commits() -> None:
    run = Run().propose("x").replicate(1, acknowledged=["x"]).fail_over("y", acknowledged=["x", "y"])
    assert (outcome(run.judged()), run.judged().caveats) == (("accept",), ())


def test_too_many_unanswered_copies_of_a_command_accuse_nobody() -> None:
    run = Run().propose(*["x"] * (MAX_COPIES + 1)).replicate(1, acknowledged=["x"])
    assert outcome(run.judged()) == ("inconclusive",)


@pytest.mark.parametrize("name", SAMPLES)
@pytest.mark.parametrize("strict", [False, True])
def test_a_correct_run_without_some_servers_accuses_nobody(name: str, strict: bool) -> None:
    first, *steps = file_of(name)
    servers = sorted({each["server"] for each in steps})
    for recorded in (subset for size in range(1, len(servers)) for subset in combinations(servers, size)):
        judgement = judge_trace([first, *(each for each in steps if each["server"] in recorded)], strict=strict)
        assert outcome(judgement) in {("accept",), ("inconclusive",)}, recorded
        assert "nothing was recorded for server" in str(judgement)


def test_a_missing_server_may_have_stored_an_acknowledged_write() -> None:
    run = Run().propose("w1", acknowledged=["w1"])
    assert outcome(run.judged()) == ("deviates", UNCOMMITTED)
    assert outcome(run.judged(without="c")) == ("inconclusive",)


def test_a_server_that_starts_later_explains_no_earlier_message() -> None:
    early = gets(ask("ab", 1), state(1, "a", "follower", 0, 0), vote("ba", 1))
    assert "receive-what-nobody-sent" in outcome(judge_trace([header(), STARTED[1], early, STARTED[0]]))


def test_an_acknowledgement_without_data_is_inconclusive() -> None:
    for run in (Run().propose(None), Run().propose("other").propose(None)):
        judgement = run.replicate(len(run.entries), acknowledged=["w1"]).judged()
        assert outcome(judgement) == ("inconclusive",)
        assert '"data"' in judgement.headline


def test_what_the_recorded_steps_prove_is_still_rejected() -> None:
    assert outcome(Run().propose(None).replicate(1, acknowledged=["w1"]).read(applied=0).judged()) == STALE
    assert outcome(Run().propose("w1").replicate(1, acknowledged=["w1"]).read(0).judged(without="b")) == STALE
    assert outcome(Run().propose("w1", acknowledged=["w1"]).fail_over("w2").judged(without="c")) == LOST


def test_a_retry_without_data_may_be_the_acknowledged_write() -> None:
    assert outcome(Run().propose("w1").fail_over(None, acknowledged=["w1"]).judged()) == ("inconclusive",)
    assert outcome(Run().propose("w1").fail_over("w2", acknowledged=["w1"]).judged())[:2] == LOST


def test_an_entry_without_data_may_be_a_write_whatever_the_event_is_called() -> None:
    run = Run().propose("w0").propose(None)
    run.steps[-1]["event"] = "other"
    assert outcome(run.replicate(2, acknowledged=["w1"]).judged()) == ("inconclusive",)


@pytest.mark.parametrize(
    ("data", "values", "verdict"),
    [
        ("set x 1.5", ["set x 1", "set x 1.5"], "inconclusive"),
        ("put row1", ["put row1", "w1"], "inconclusive"),
        ("w1 w12", ["w1", "w12"], "accept"),
    ],
)
def test_one_entry_serves_two_values_only_as_a_batch(data: str, values: list[str], verdict: str) -> None:
    assert Run().propose(data).replicate(1, acknowledged=values).judged().verdict == verdict


def test_a_wrapped_value_is_found_after_many_later_writes() -> None:
    run = Run().propose(*(f"SET v{number}" for number in range(1_002)))
    assert outcome(run.replicate(1_002, acknowledged=["v0"]).judged()) == ("accept",)
