"""Traces in our own format: small legal ones are accepted; one change in them is named by the rule that it breaks."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from raftproof import Judgement, judge_trace
from raftproof.cli.main import main
from raftproof.oracle.guards import UNCHANGED
from tests.checker.judging.trace.sample_traces import (
    ABC,
    BEAT,
    CHANGE,
    COMMITMENT,
    FIRST,
    FOUR,
    JOINT_CONSENSUS,
    LEAVE,
    MEMBERSHIP,
    OTHER_CHANGE,
    SAMPLES,
    Record,
    append,
    ask,
    entry,
    file_of,
    gets,
    going_on,
    header,
    log,
    message,
    refusal,
    state,
    step,
    success,
    vote,
)
from tests.conftest import ROOT
from tests.support.sizes import sized

DROPPED = object()


def written(directory: Path, records: Sequence[Record]) -> Path:
    file = directory / "trace.jsonl"
    file.write_text("".join(json.dumps(record) + "\n" for record in records), encoding="utf-8")
    return file


def judged(directory: Path, records: Sequence[Record], **options: Any) -> Judgement:
    return judge_trace(written(directory, records), **options)


def with_change(records: list[Record], place: int, path: str, value: Any) -> list[Record]:
    """The records with one value changed, counted from the last step; `path` are names and numbers with dots."""
    changed: list[Record] = json.loads(json.dumps(records))  # a deep copy would change what records have in common
    *way, name = [int(part) if part.isdigit() else part for part in path.split(".")]
    target: Any = changed[place]
    for part in way:
        target = target[part]
    if value is DROPPED:
        del target[name]
    else:
        target[name] = value
    return changed


@pytest.mark.parametrize("name", SAMPLES)
@pytest.mark.parametrize("network", ["duplicating", "unordered", "fifo"])
def test_legal_steps_are_accepted(name: str, network: str, tmp_path: Path) -> None:
    judgement = judged(tmp_path, file_of(name, network=network))
    assert judgement.is_accepted, str(judgement)
    assert judgement.checked == len(SAMPLES[name])


REFUSED: Record = {"type": "AppendEntriesResponse", "from": "c", "to": "a", "term": 1, "success": False}

CHANGES = [
    # election
    ("election", -3, "state.term", 2, "UpdateTerm", "Terms Never Go Back"),
    ("election", -3, "state.vote", "b", "UpdateTerm", "One Vote per Term"),
    ("election", -3, "state.votes", ["a", "b"], "HandleVote", "deviates"),
    ("election", -3, "state.last", 1, UNCHANGED, "inconclusive"),
    ("election", -3, "sends.0.last_index", 1, "RequestVote", "deviates"),
    ("election", -3, "sends.0.last_term", 1, "RequestVote", "deviates"),
    ("election", -3, "sends.0.term", 2, "UpdateTerm", "deviates"),
    ("election", -2, "state.vote", None, "HandleRequestVote", "One Vote per Term"),
    ("election", -2, "state.vote", "c", "HandleRequestVote", "One Vote per Term"),
    ("election", -2, "sends.0.to", "c", "HandleRequestVote", "One Vote per Term"),
    ("election", -2, "message.last_index", 1, "Network", "deviates"),
    ("election", -2, "state.role", "leader", "BecomeLeader", "Election Safety"),
    ("election", -2, "state.commit", 1, "AdvanceCommitIndex", "deviates"),
    ("election", -1, "message.granted", False, "Network", "deviates"),
    ("election", -1, "state.commit", 1, "AdvanceCommitIndex", "deviates"),
    ("election", -1, "state.match.b", 1, "HandleAcknowledgement", "deviates"),
    ("election", -1, "log.entries.0.term", 2, "ClientRequest", "deviates"),
    ("election", -1, "sends.0.entries.0.term", 2, "AppendEntries", "deviates"),
    ("election", -1, "sends.0.entries.0.data", "other", "Log Matching", "Log Matching"),
    ("election", -1, "sends.0.prev_index", 1, "AppendEntries", "deviates"),
    ("election", -1, "sends.0.prev_term", 1, "AppendEntries", "deviates"),
    ("election", -1, "sends.0.commit", 1, "AppendEntries", "deviates"),
    # commitment
    ("commitment", -3, "log.entries.0.data", "other", "Log Matching", "Log Matching"),
    ("commitment", -3, "log.entries.0.term", 2, "HandleAppendEntries", "Acknowledged Entries Stay"),
    ("commitment", -3, "sends.0.index", 2, "AcknowledgeCommitted", "Acknowledged Entries Stay"),
    ("commitment", -3, "state.commit", 1, "HandleAppendEntries", "deviates"),
    ("commitment", -2, "state.match.b", 2, "HandleAcknowledgement", "deviates"),
    ("commitment", -2, "state.match.c", 1, "HandleAcknowledgement", "deviates"),
    ("commitment", -2, "state.commit", 2, "AdvanceCommitIndex", "deviates"),
    ("commitment", -1, "state.commit", 0, "HandleAppendEntries", "deviates"),
    # truncation
    (
        "truncation",
        -6,
        "sends.0",
        {**REFUSED, "success": True, "index": 2},
        "AcknowledgeCommitted",
        "Acknowledged Entries Stay",
    ),
    ("truncation", -5, "state.vote", "b", "UpdateTerm", "One Vote per Term"),
    ("truncation", -5, "state.last", 1, UNCHANGED, "inconclusive"),
    ("truncation", -2, "log.entries", [], "HandleAppendEntries", "inconclusive"),
    # restart
    ("restart", -2, "state.vote", None, "Restart", "One Vote per Term"),
    ("restart", -2, "state.term", 0, "Restart", "Terms Never Go Back"),
    ("restart", -2, "state.commit", 2, "Restart", "Commit Index Never Goes Back"),
    ("restart", -2, "state.last", 0, "Restart", "Applied Entries Stay"),
    ("restart", -2, "state.role", "candidate", "Restart", "deviates"),
    ("restart", -1, "sends.0.last_index", 0, "RequestVote", "deviates"),
    # snapshot
    ("snapshot", -3, "sends.0.index", 2, "AppendEntries", "deviates"),
    ("snapshot", -3, "sends.0.index_term", 2, "AppendEntries", "deviates"),
    ("snapshot", -2, "state.commit", 0, "HandleAppendEntries", "deviates"),
    ("snapshot", -2, "log.entries.0.term", 2, "HandleAppendEntries", "State Machine Safety"),
    # heartbeat
    ("heartbeat", -2, "sends.0.commit", 2, "AppendEntries", "deviates"),
    ("heartbeat", -2, "sends.0.to", "c", "AppendEntries", "deviates"),
    ("heartbeat", -1, "state.commit", 2, "HandleAppendEntries", "deviates"),
    # pre-vote
    ("pre-vote", -3, "sends.0.term", 0, "RequestPreVote", "deviates"),
    ("pre-vote", -3, "sends.0.last_index", 1, "RequestPreVote", "deviates"),
    ("pre-vote", -2, "sends.0.to", "c", "HandleRequestPreVote", "deviates"),
    ("pre-vote", -2, "sends.0.term", 2, "HandleRequestPreVote", "deviates"),
    ("pre-vote", -2, "state.term", 1, "UpdateTerm", "deviates"),
    # transfer
    ("transfer", -3, "state.term", 3, "UpdateTerm", "Terms Never Go Back"),
    ("transfer", -2, "state.role", "leader", "BecomeLeader", "Election Safety"),
    ("transfer", -1, "message.granted", False, "Network", "deviates"),
    # membership
    ("membership", -4, "state.commit", 2, "AdvanceCommitIndex", "deviates"),
    ("membership", -2, "state.configuration.voters", ["a", "b", "c"], "Apply", "deviates"),
    ("membership", -2, "state.configuration.voters", ["a", "b", "d"], "Apply", "deviates"),
    ("membership", -5, "state.commit", 2, "HandleAppendEntries", "deviates"),
    # joint consensus
    ("joint consensus", -6, "state.commit", 3, "AdvanceCommitIndex", "deviates"),
    ("joint consensus", -6, "state.configuration.outgoing", ["b"], "Apply", "deviates"),
    ("joint consensus", -3, "state.commit", 3, "AdvanceCommitIndex", "deviates"),
    ("joint consensus", -1, "state.configuration.voters", ["a", "b", "c"], "Apply", "deviates"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("name", "place", "path", "value", "rule", "answer"), CHANGES)
def test_a_change_breaks_a_rule(
    name: str, place: int, path: str, value: Any, rule: str, answer: str, tmp_path: Path
) -> None:
    """`rule` is that of the first difference, `answer` the violated property; without one, the verdict."""
    records = with_change(file_of(name), place, path, value)
    require_difference(tmp_path, records, len(SAMPLES[name]) + place, rule, answer)


def require_difference(directory: Path, records: list[Record], steps: int, rule: str, answer: str) -> None:
    """Check that a trace is rejected by `rule` after some steps if judged strictly, and its answer if not."""
    records = going_on(records)
    strict = judged(directory, records, strict=True)
    assert strict.violation is not None
    assert (strict.violation.requirement, strict.checked) == (rule, steps), str(strict)
    judgement = judged(directory, records)
    assert (judgement.violation.requirement if judgement.violation else judgement.verdict) == answer, str(judgement)
    assert answer == "Log Matching" or judgement.deviations[0].first == strict.violation
    assert judgement.checked >= steps


# What is not a change of one step: too few, too many, in another order


LEADS = state(1, "a", "leader", 1, 1)
FOLLOWS = state(1, "a", "follower", 1, 1)

MORE = {
    "a second vote in a term": ([ask_again := step("c", "timeout", state(1, "c", "candidate", 0, 0), ask("cb", 1)),
                                 gets(ask("cb", 1), FOLLOWS, vote("bc", 1))],
        "HandleRequestVote", "One Vote per Term"),
    "a vote that was refused": ([ask_again, gets(ask("cb", 1), state(1, "c", "follower", 1, 1))],
        "HandleRequestVote", "One Vote per Term"),
    "a vote for a log that is behind": (
        [step("c", "timeout", state(1, "c", "candidate", 0, 0)),
         step("c", "timeout", state(2, "c", "candidate", 0, 0), ask("cb", 2)),
         gets(ask("cb", 2), state(2, "c", "follower", 1, 1), vote("bc", 2))], "HandleRequestVote", "deviates"),
    "a term without an election": ([step("b", "other", state(5, None, "follower", 1, 1))], "UpdateTerm", "deviates"),
    "a term that goes back": ([step("b", "other", state(0, None, "follower", 1, 1))],
        "UpdateTerm", "Terms Never Go Back"),
    "a leader without votes": (
        [step("c", "timeout", state(1, "c", "leader", 0, 1), log=log(0, entry(1)))], "BecomeLeader", "Election Safety"),
    "a leader that starts an election": ([step("a", "timeout", state(2, "a", "candidate", 1, 1))],
        "Timeout", "deviates"),
    "a leader that deletes": (
        [step("a", "other", state(1, "a", "leader", 1, 0), log=log(0))], "Leader Append-Only", "Applied Entries Stay"),
    "a follower that appends by itself": (
        [step("b", "propose", state(1, "a", "follower", 1, 2), log=log(1, entry(1)))],
        UNCHANGED, "deviates"),
    "entries of no leader": (
        [step("b", "other", FOLLOWS, append("bc", 1, (0, 0), [FIRST], 1))], "AppendEntries", "deviates"),
    "a heartbeat of no leader": ([step("b", "other", FOLLOWS, message("Heartbeat", "bc", 1, commit=0))],
        "AppendEntries", "deviates"),
    "a snapshot of no leader": (
        [step("b", "other", FOLLOWS, message("InstallSnapshot", "bc", 1, index=1, index_term=1))],
        "AppendEntries", "deviates"),
    "a snapshot of what is not committed": (
        [step("a", "propose", state(1, "a", "leader", 1, 2), log=log(1, entry(1))),
         step("a", "other", state(1, "a", "leader", 1, 2),
              message("InstallSnapshot", "ac", 1, index=2, index_term=1))], "AppendEntries", "deviates"),
    "a message that nobody has sent": ([gets(BEAT, FOLLOWS)], "Network", "deviates"),
    "a request for a vote of no candidate": ([step("b", "other", FOLLOWS, ask("bc", 1, 1, 1))],
        "RequestVote", "deviates"),
    "a vote that nobody has asked for": ([step("b", "other", FOLLOWS, vote("bc", 1))],
        "HandleRequestVote", "One Vote per Term"),
    "an acknowledgement of what it has not": ([step("c", "other", state(1, None, "follower", 0, 0),
                                                    success("ca", 1, 1))],
        "HandleAppendEntries", "Acknowledged Entries Stay"),
    "a refusal of what it has": (
        [gets(append("ab", 1, (1, 1), [], 1), FOLLOWS, refusal("ba", 1))], "RefuseAppendEntries", "deviates"),
    "a match index that goes back": ([step("a", "other", {**LEADS, "match": {"b": 0}})],
        "HandleAcknowledgement", "deviates"),
    "a pre-vote that nobody has asked for": (
        [step("b", "other", FOLLOWS, vote("bc", 2, "PreVoteResponse"))], "HandleRequestPreVote", "deviates"),
    "a leader's pre-vote": ([step("a", "other", LEADS, ask("ab", 2, 1, 1, "PreVote"))], "RequestPreVote", "deviates"),
    "a membership change of no leader": (
        [step("b", "propose", state(1, "a", "follower", 1, 2), log=log(1, CHANGE))], UNCHANGED, "deviates"),
    "a change of what is not committed": (
        [step("a", "propose", state(1, "a", "leader", 1, 2, configuration=FOUR), log=log(1, CHANGE))],
        "Apply", "deviates"),
    "a change of two voters at once": (
        [step("a", "propose", state(1, "a", "leader", 1, 2),
              log=log(1, entry(1, configuration={"voters": ["a", "d"]})))], "ChangeConfiguration", "deviates"),
    "a configuration that was never in force": (
        [step("b", "start", state(1, "a", "follower", 1, 1, configuration=FOUR))], "Restart", "deviates"),
    "a crash that loses an entry": ([step("b", "start", state(1, "a", "follower", 0, 0), log=log(0))],
        "Restart", "Applied Entries Stay"),
}  # fmt: skip
"""Steps after a, the leader of term 1, and b have committed an entry: only the last is impossible."""


@pytest.mark.parametrize("what", MORE)
def test_another_step_breaks_a_rule(what: str, tmp_path: Path) -> None:
    steps, rule, answer = MORE[what]
    records = [header(), *COMMITMENT, *steps]
    require_difference(tmp_path, records, len(COMMITMENT) + len(steps) - 1, rule, answer)


BEHIND = [header(), *COMMITMENT, *MORE["a vote for a log that is behind"][0]]
LEADS_WITHOUT_IT = gets(vote("bc", 2), state(2, "c", "leader", 0, 1), log=log(0, entry(2)))


@pytest.mark.parametrize(
    ("options", "code"),
    [([], 5), (["--strict"], 1), (["--allow", "no-up-to-date-check"], 0), (["--allow", "HandleRequestVote"], 5)],
)
def test_harm_is_found_after_a_difference(options: list[str], code: int, tmp_path: Path) -> None:
    """b votes for c, whose log is behind. The harm is that c leads without a committed entry."""
    assert main(["judge", "trace", str(written(tmp_path, BEHIND)), *options]) == code
    assert main(["judge", "trace", str(written(tmp_path, [*BEHIND, LEADS_WITHOUT_IT])), *options]) == 1


def test_the_harm_is_named_and_the_difference_listed(tmp_path: Path) -> None:
    judgement = judged(tmp_path, [*BEHIND, LEADS_WITHOUT_IT])
    assert judgement.violation is not None
    assert judgement.violation.requirement == "Leader Completeness"
    assert [(one.first.requirement, one.count) for one in judgement.deviations] == [("HandleRequestVote", 1)]


def test_a_state_that_is_unknown_after_a_difference_is_inconclusive(tmp_path: Path) -> None:
    records = [header(), *COMMITMENT, step("b", "other", state(1, "a", "follower", 1, 3))]
    judgement = judged(tmp_path, records, allow=["log-changes-without-entries"])
    assert judgement.verdict == "inconclusive"
    assert "the log of b is unknown: it ends at 3, not at 1" in judgement.inconclusive_reason


def test_a_difference_is_listed_once_and_counted(tmp_path: Path) -> None:
    judgement = judged(tmp_path, [*BEHIND[:-1], *[step("a", "other", LEADS, ask("ab", 2, 1, 1, "PreVote"))] * 3])
    (difference,) = judgement.deviations
    assert (difference.first.requirement, difference.count) == ("RequestPreVote", 3)


def test_an_unknown_rule_is_not_allowed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["judge", "trace", str(written(tmp_path, BEHIND)), "--allow", "Timeouts"]) == 2
    assert "'Timeouts': did you mean 'Timeout'?\n" in capsys.readouterr().err
    etcd = ROOT / "tests/data/traces/cases/00-base.ndjson"
    assert main(["judge", "trace", str(etcd), "--format", "etcd", "--allow", "Timeout"]) == 2
    assert "invalid --allow 'Timeout' for a trace in the etcd format" in capsys.readouterr().err


def test_a_change_while_one_is_in_flight(tmp_path: Path) -> None:
    steps = [step("a", "propose", state(1, "a", "leader", 1, 3), log=log(2, OTHER_CHANGE))]
    judgement = judged(tmp_path, [header(learners=["d"]), *MEMBERSHIP[:-5], *steps], strict=True)
    assert judgement.violation is not None
    assert judgement.violation.requirement == "ChangeConfiguration", str(judgement)


@pytest.mark.parametrize("who", ["b", "d"])
def test_in_joint_consensus_both_majorities_are_needed(who: str, tmp_path: Path) -> None:
    """With a and b there is one of both; a and d are none of the old members."""
    place = next(i for i, one in enumerate(JOINT_CONSENSUS) if one.get("message") == success(who + "a", 1, 3))
    steps = [one for one in JOINT_CONSENSUS[:place] if one["server"] == who or who == "b" or one["server"] != "b"]
    steps = JOINT_CONSENSUS[:place] if who == "d" else steps
    last = gets(success(who + "a", 1, 3), state(1, "a", "leader", 3, 3))
    assert judged(tmp_path, [header(), *steps, last]).verdict == ("accept" if who == "b" else "deviates")
    assert LEAVE["configuration"] != {"voters": ABC}


def test_data_is_the_same_wherever_an_entry_appears(tmp_path: Path) -> None:
    for place, path in ((-3, "log.entries.0.data"), (6, "sends.0.entries.0.data"), (6, "sends.1.entries.0.data")):
        records = with_change(file_of("commitment"), place, path, "other")
        judgement = judged(tmp_path, records)
        assert judgement.violation is not None, path
        assert judgement.violation.requirement == "Log Matching"


AGAIN = [*COMMITMENT, COMMITMENT[-3]]
OVERTAKEN = [
    *COMMITMENT[:-1],
    step("a", "heartbeat", LEADS, BEAT),
    gets(BEAT, FOLLOWS, message("HeartbeatResponse", "ba", 1)),
    COMMITMENT[-1],
]


@pytest.mark.parametrize(
    ("steps", "accepting"),
    [(AGAIN, {"duplicating"}), (OVERTAKEN, {"duplicating", "unordered"})],
    ids=["again", "overtaken"],
)
@pytest.mark.parametrize("network", ["duplicating", "unordered", "fifo"])
def test_networks(steps: list[Record], accepting: set[str], network: str, tmp_path: Path) -> None:
    """A message that arrives twice; one that overtakes another. What the caller says counts, not the header."""
    again = {**steps[-1], "state": FOLLOWS}
    again.pop("log", None)
    for options, more in (({"network": network}, {}), ({}, {"network": network})):
        judgement = judged(tmp_path, [header(**more), *steps[:-1], again], **options)
        assert judgement.is_accepted == (network in accepting), str(judgement)
        if judgement.violation:
            assert judgement.violation.requirement == "Network"


def test_the_example_of_the_document_is_accepted(tmp_path: Path) -> None:
    text = (ROOT / "docs/reference/traces.md").read_text(encoding="utf-8")
    example = text.split("```json\n")[1].split("```")[0]
    file = tmp_path / "example.jsonl"
    file.write_text(example, encoding="utf-8")
    assert judge_trace(file).is_accepted


# What our implementation does, and what it does not


WALK = ["simulate", "--servers", "3", "--walks", "1", "--steps", "3000"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", sized(["1"], plus=["2"]))
def test_simulated_traces_are_accepted(seed: str, tmp_path: Path) -> None:
    file = tmp_path / "walk.jsonl"
    assert main([*WALK, "--seed", seed, "--trace", str(file)]) == 0
    judgement = judge_trace(file)
    assert judgement.is_accepted, str(judgement)
    assert judgement.checked > 3_000


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mutant", "rule"),
    sized(
        [
            ("step-down-clears-vote", UNCHANGED),
            ("half-rounded-down", "BecomeLeader"),
            ("commit-goes-back", "HandleAppendEntries"),
            ("match-goes-back", "HandleAcknowledgement"),
        ],
        plus=[
            ("vote-for-whoever-asks-first", "HandleRequestVote"),
            ("count-old-votes", "BecomeLeader"),
            ("truncate-always", "HandleAppendEntries"),
            ("no-consistency-check", "HandleAppendEntries"),
            ("commit-beyond-match", "HandleAppendEntries"),
        ],
    ),
)
def test_traces_of_mutants_are_not_accepted(mutant: str, rule: str, tmp_path: Path) -> None:
    file = tmp_path / "walk.jsonl"
    codes = (main([*WALK, "--seed", str(seed), "--mutant", mutant, "--trace", str(file)]) for seed in range(1, 21))
    assert 1 in codes  # the first walk that shows the bug
    judgement = judge_trace(file, strict=True)
    assert judgement.violation is not None, str(judgement)
    assert judgement.violation.requirement == rule, str(judgement)
    assert judge_trace(file).verdict in ("reject", "deviates")


@pytest.mark.parametrize("configuration_from", ["applied", "appended"])
@pytest.mark.parametrize(("commit", "answer"), [(2, "accept"), (1, "deviates")])
def test_a_step_may_commit_a_change_and_append_the_next(
    configuration_from: str, commit: int, answer: str, tmp_path: Path
) -> None:
    entered = JOINT_CONSENSUS[: len(COMMITMENT) + 3]
    leaves = gets(success("ba", 1, 2), state(1, "a", "leader", commit, 3), log=log(2, LEAVE))
    judgement = judged(tmp_path, [header(configuration_from=configuration_from), *entered, leaves])
    assert judgement.verdict == answer, str(judgement)


@pytest.mark.parametrize(("applied", "is_violation"), [("w", False), ("x", True)])
def test_the_entries_that_outlast_their_forgotten_term_keep_their_commands(tmp_path, applied, is_violation) -> None:
    """A sole voter's entries reach its disk, but its term does not. So it leads that term again."""
    entries = [entry(1, "w"), entry(1)]

    def of_a(event: str, term: int, role: str, commit: int, last: int, **more: Any) -> Record:
        return step("a", event, state(term, "a" if term else None, role, commit, last), **more)

    records = [
        header(servers=["a"], pending_writes=True),
        of_a("start", 0, "follower", 0, 0, pending=0),
        of_a("timeout", 1, "leader", 0, 1, log=log(0, entries[0]), pending=1),
        of_a("complete", 1, "leader", 0, 1, pending=0, disk={"term": 0, "vote": None, "log": log(0, entries[0])}),
        of_a("start", 0, "follower", 0, 1, pending=0),
        of_a("timeout", 1, "leader", 0, 2, log=log(1, entries[1]), pending=1, disk={"term": 1, "vote": "a"}),
        of_a("complete", 1, "leader", 2, 2, pending=0, disk={"term": 1, "vote": "a", "log": log(1, entries[1])})
        | {"applied": log(0, entry(1, applied), entries[1])},
    ]
    judgement = judged(tmp_path, records)
    assert (judgement.verdict == "reject") == is_violation, str(judgement)
