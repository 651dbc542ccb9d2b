"""`--allow` waives one guard and nothing else; the first line says whether the proof needs it."""

import json
import re
from pathlib import Path

import pytest

from raftproof.cli.main import main
from raftproof.common.errors import UsageError
from raftproof.oracle.actions import ACTIONS, MEANINGS
from raftproof.oracle.guards import (
    EFFECT_NAMES,
    GUARDS,
    HARMLESS,
    KEPT_VOTE,
    NEEDED,
    NEUTRAL,
    SERVED_FEATURE,
    UNCOMMITTED_WRITE,
    JudgedGuard,
    allowed_guards,
)
from raftproof.pytest_plugin import Judge
from raftspec.proof import RAFT
from tests.checker.judging.monitors.test_steps import BEHIND, judged, written
from tests.checker.judging.trace.sample_traces import (
    ABC,
    CHANGE,
    COMMITMENT,
    ELECTION,
    FIRST,
    FOUR,
    SECOND,
    STARTED,
    Record,
    append,
    ask,
    entry,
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
from tests.checker.proving.safety.controls.mutants import MUTANTS
from tests.conftest import ROOT
from tests.spec.test_specification import CLAIMED, changed_guards

OF_SPECIFICATION = [one for one in GUARDS.values() if one.name in MEANINGS]


def test_every_listed_guard_is_named_by_the_specification_or_by_the_judge() -> None:
    """Otherwise a renamed guard would silently become an unknown, unsafe one."""
    files = [
        file for folder in ("oracle", "judging/monitors") for file in (ROOT / "checker/raftproof" / folder).glob("*.py")
    ]
    source = "".join(file.read_text(encoding="utf-8") for file in files if file.name != "guards.py")
    known = {*MEANINGS, *EFFECT_NAMES.values(), KEPT_VOTE, SERVED_FEATURE, UNCOMMITTED_WRITE}
    listed = [name for table in (HARMLESS, NEUTRAL, NEEDED) for names in table.values() for name in names]
    assert [name for name in listed if name not in known and f'"{name}"' not in source] == []


@pytest.mark.parametrize("guard", OF_SPECIFICATION, ids=lambda guard: guard.name)
def test_a_guard_is_needed_if_the_proof_fails_without_it(guard: JudgedGuard) -> None:
    action = RAFT.action(guard.action)
    controls = [mutant for mutant in MUTANTS if guard.name in changed_guards(mutant.specification, action)]
    assert controls or action not in CLAIMED
    assert guard.is_needed == any(mutant.breaks for mutant in controls)


def test_a_guard_agrees_with_the_control_of_its_name() -> None:
    for mutant in MUTANTS:
        if mutant.name in GUARDS:
            guard = GUARDS[mutant.name]
            assert (guard.action, guard.is_needed) == (mutant.action, bool(mutant.breaks)), mutant.name


def test_the_document_names_every_guard_once() -> None:
    text = (ROOT / "docs/reference/guards.md").read_text(encoding="utf-8")
    _, *sections = re.split("## (?:Harmless|Neutral|Unsafe)", text.partition("## Duties")[0])
    for table, section in zip((HARMLESS, NEUTRAL, NEEDED), sections, strict=True):
        listed = [line.split("`")[1] for line in section.splitlines() if line.startswith("| `")]
        assert sorted(listed) == sorted(name for names in table.values() for name in names)


LEADS = state(1, "a", "leader", 1, 1)
FOLLOWS = state(1, "a", "follower", 1, 1)
LEARNER = [header(learners=["d"]), *STARTED, step("d", "start", state(0, None, "follower", 0, 0))]
COMMITTED = [header(), *COMMITMENT]
PROBE = append("ab", 1, (0, 0), [], 1)
OF_LATER = append("ab", 1, (1, 1), [SECOND], 1)
KEEPS_VOTE = [
    *COMMITTED,
    step("a", "start", state(1, "a", "follower", 0, 1)),
    step("a", "timeout", state(2, "a", "candidate", 0, 1), ask("ab", 2, 1, 1)),
    step("b", "other", state(2, "a", "follower", 1, 1)),
]
OLD_TERM = [
    header(),
    *ELECTION,
    step("a", "start", state(1, "a", "follower", 0, 1)),
    step("a", "timeout", state(2, "a", "candidate", 0, 1), ask("ab", 2, 1, 1)),
    gets(ask("ab", 2, 1, 1), state(2, "a", "follower", 0, 0), vote("ba", 2)),
    gets(vote("ba", 2), state(2, "a", "leader", 0, 1), append("ab", 2, (0, 0), [FIRST], 0)),
]
"""a leads term 2, and alone has an entry of term 1."""

STEPS: dict[str, tuple[list[Record], list[str]]] = {
    "a learner campaigns": (
        [*LEARNER, step("d", "timeout", state(1, "d", "candidate", 0, 0))], ["campaign-as-learner"]),
    "a learner leads without a vote and commits alone": (
        [*LEARNER, step("d", "timeout", state(1, "d", "leader", 1, 1), log=log(0, FIRST))],
        ["campaign-as-learner", "lead-without-a-quorum", "commit-without-a-quorum"]),
    "a learner campaigns with an entry from nowhere": (
        [*LEARNER, step("d", "timeout", state(1, "d", "candidate", 1, 1), log=log(0, FIRST))],
        ["campaign-as-learner", "log-changes-without-entries", "AdvanceCommitIndex.commit-index"]),
    "a leader campaigns": (
        [*COMMITTED, step("a", "timeout", state(2, "a", "candidate", 1, 1))], ["campaign-as-leader"]),
    "the only voter campaigns as leader, and sends in the new term": (
        [header(servers=["a"]), STARTED[0], step("a", "timeout", state(1, "a", "leader", 0, 0)),
         step("a", "timeout", state(2, "a", "leader", 0, 0), append("ab", 2, (0, 0), [], 0))], ["campaign-as-leader"]),
    "a leader goes on in the next term": (
        [*COMMITTED, step("a", "timeout", state(2, "a", "leader", 1, 1))],
        ["campaign-as-leader", "lead-without-a-quorum"]),
    "a skipped term with a vote that nobody asked for": (
        [*COMMITTED, step("b", "other", state(7, "c", "follower", 1, 1))], ["skip-terms", "UpdateTerm.vote"]),
    "a follower asks for votes with another log": (
        [*COMMITTED, step("b", "other", FOLLOWS, ask("bc", 1, 9, 1))],
        ["ask-for-votes-as-follower", "show-another-log"]),
    "a vote is repeated": (
        [*COMMITTED, gets(ask("ab", 1), FOLLOWS, vote("ba", 1))], ["repeat-vote"]),
    "a vote is kept": (KEEPS_VOTE, ["keep-vote-in-a-newer-term"]),
    "a kept vote is sent unasked": (
        [*KEEPS_VOTE, step("b", "other", state(2, "a", "follower", 1, 1), vote("ba", 2))],
        ["keep-vote-in-a-newer-term", "vote-unasked"]),
    "a kept vote is sent for an old request": (
        [*KEEPS_VOTE, gets(ask("ab", 1), state(2, "a", "follower", 1, 1), vote("ba", 2))],
        ["keep-vote-in-a-newer-term", "vote-in-another-term", "no-up-to-date-check"]),
    "a refusal of another term": (
        [*COMMITTED, step("b", "other", FOLLOWS, refusal("ba", 0))], ["refuse-in-another-term"]),
    "a refusal that deletes nothing": (
        [*COMMITTED, gets(append("ab", 1, (1, 1), [], 1), FOLLOWS, refusal("ba", 1))], ["refuse-and-keep-entries"]),
    "a refusal that deletes a matching entry": (
        [header(), *ELECTION,
         gets(append("ab", 1, (0, 0), [FIRST], 0), state(1, "a", "follower", 0, 1), log=log(0, FIRST)),
         step("a", "heartbeat", state(1, "a", "leader", 0, 1), append("ab", 1, (1, 1), [], 0)),
         gets(append("ab", 1, (1, 1), [], 0), state(1, "a", "follower", 0, 0), refusal("ba", 1), log=log(0))],
        ["refuse-what-matches"]),
    "a follower commits later": (
        [*COMMITTED[:-1], gets(append("ab", 1, (1, 1), [], 1), state(1, "a", "follower", 0, 1), success("ba", 1, 1))],
        ["commit-later"]),
    "a follower commits an entry that it has acknowledged": (
        [*COMMITTED[:-1], step("a", "heartbeat", LEADS, PROBE), gets(PROBE, FOLLOWS)], ["commit-acknowledged-entries"]),
    "a follower commits more than the leader": (
        [*COMMITTED, step("a", "propose", state(1, "a", "leader", 1, 2), OF_LATER, log=log(1, SECOND)),
         gets(OF_LATER, state(1, "a", "follower", 2, 2), log=log(1, SECOND))],
        ["HandleAppendEntries.commit-index"]),
    "a commit of an old term": (
        [*OLD_TERM,
         gets(append("ab", 2, (0, 0), [FIRST], 0), state(2, "a", "follower", 0, 1), success("ba", 2, 1),
              log=log(0, FIRST)),
         gets(success("ba", 2, 1), state(2, "a", "leader", 1, 1))],
        ["commit-of-old-terms"]),
    "a commit of an old term without a quorum": (
        [*OLD_TERM, step("a", "other", state(2, "a", "leader", 1, 1))],
        ["commit-of-old-terms", "commit-without-a-quorum"]),
    "a commit by the members before a change": (
        [header(configuration_from="appended"), *COMMITMENT,
         step("a", "propose", state(1, "a", "leader", 1, 3), OF_LATER, log=log(1, SECOND, CHANGE)),
         gets(OF_LATER, state(1, "a", "follower", 1, 2), success("ba", 1, 2), log=log(1, SECOND)),
         gets(success("ba", 1, 2), state(1, "a", "leader", 2, 3))],
        ["commit-by-the-members-of-the-entry"]),
    "an early change of two voters": (
        [header(configuration_from="appended"), *ELECTION,
         step("a", "propose", state(1, "a", "leader", 0, 2), log=log(1, entry(1, configuration={"voters": ["a"]})))],
        ["change-two-servers", "change-before-an-own-commit"]),
    "one match index goes back, another is invented": (
        [*COMMITTED, step("a", "other", {**LEADS, "match": {"b": 0, "c": 1}})],
        ["match-index-goes-back", "count-acknowledgements-nobody-sent"]),
    "a message with two faults": (
        [*COMMITTED, step("a", "heartbeat", LEADS, append("ab", 1, (1, 5), [], 2))],
        ["claim-more-as-committed", "send-another-previous-term"]),
    "a snapshot with three faults": (
        [*COMMITTED,
         step("a", "other", LEADS, message("InstallSnapshot", "ac", 1, index=1, index_term=2, configuration=FOUR)),
         step("a", "other", LEADS, message("Heartbeat", "ac", 1, commit=1))],
        ["snapshot-of-another-term", "snapshot-of-other-members", "heartbeat-beyond-match"]),
    "a leader goes on after its restart": ([*COMMITTED, step("a", "start", LEADS)], ["lead-on-after-restart"]),
    "a candidate restarts as leader": (
        [header(), *ELECTION[:4], step("a", "start", state(1, "a", "leader", 0, 0))], ["Restart.role"]),
    "a restart commits the log and leads on": (
        [header(), *ELECTION, step("a", "start", LEADS)], ["lead-on-after-restart", "commit-without-a-quorum"]),
    "a restart finds another entry": (
        [*COMMITTED, step("b", "start", state(1, "a", "follower", 1, 2), log=log(1, SECOND))],
        ["longer-log-after-restart"]),
    "a restart loses an entry": (
        [header(), *ELECTION, step("a", "other", state(1, "a", "follower", 0, 1)),
         step("a", "start", state(1, "a", "follower", 0, 0), log=log(0))], ["Restart.log"]),
    "other learners": (
        [*COMMITTED, step("b", "other", {**FOLLOWS, "configuration": {"voters": ABC, "learners": ["d"]}})],
        ["report-other-learners"]),
    "other voters, and a commit by them": (
        [header(), *ELECTION, step("a", "other", state(1, "a", "leader", 0, 1, configuration={"voters": ["a"]})),
         step("a", "other", {**LEADS, "configuration": {"voters": ["a"]}})],
        ["Apply.configuration", "commit-without-a-quorum"]),
    "a follower forgets its vote": (
        [header(), *ELECTION, step("c", "timeout", state(1, "c", "candidate", 0, 0)),
         step("c", "other", state(1, None, "follower", 0, 0))], ["vote-changes-without-a-request"]),
    "a commit by an invented match index": (
        [header(), *ELECTION, step("a", "other", {**LEADS, "match": {"b": 1}})],
        ["count-acknowledgements-nobody-sent"]),
    "a commit that even the invented match index does not allow": (
        [header(servers=[*ABC, "d", "e"]), *ELECTION, step("a", "other", {**LEADS, "match": {"b": 1}})],
        ["lead-without-a-quorum", "commit-without-a-quorum", "count-acknowledgements-nobody-sent"]),
    "a victory by an invented vote": (
        [header(), *ELECTION[:4], step("a", "other", state(1, "a", "leader", 0, 0, votes=["a", "b"]))],
        ["count-votes-nobody-gave"]),
    "entries of another term": (
        [*COMMITTED, step("a", "heartbeat", LEADS, append("ab", 2, (1, 1), [], 1))], ["send-in-another-term"]),
    "a request for votes of another term": (
        [header(), *STARTED, step("a", "timeout", state(1, "a", "candidate", 0, 0), ask("ab", 2))],
        ["send-in-another-term"]),
    "entries after the end of the log": (
        [*COMMITTED, step("a", "heartbeat", LEADS, append("ab", 1, (2, 1), [SECOND], 1))], ["send-more-than-the-log"]),
    "a new leader replaces an entry": (
        [*OLD_TERM[:-1], gets(vote("ba", 2), state(2, "a", "leader", 0, 1), log=log(0, entry(2)))],
        ["leader-changes-its-log"]),
    "a message arrives twice": (
        [header(network="unordered"), *COMMITMENT, COMMITMENT[-1]], ["repeat-or-reorder-messages"]),
    "a message was never sent": (
        [header(network="fifo"), *ELECTION, gets(success("ca", 1, 1), LEADS)], ["receive-what-nobody-sent"]),
}  # fmt: skip
"""Traces that violate no property, and all guards from which they deviate."""


@pytest.mark.slow
@pytest.mark.parametrize("what", STEPS)
def test_each_false_guard_must_be_allowed(what: str, tmp_path: Path) -> None:
    records, names = STEPS[what]
    records = going_on(records)
    judgement = judged(tmp_path, records, allow=names, strict=True)
    assert judgement.is_accepted, str(judgement)
    assert [deviation.guard for deviation in judgement.deviations] == names
    for name in names:
        others = GUARDS.keys() - {name}
        assert judged(tmp_path, records, allow=others).verdict == "deviates", name
        assert judged(tmp_path, records, allow=others, strict=True).verdict == "reject", name


@pytest.mark.slow
@pytest.mark.parametrize("what", STEPS)
def test_actions_stand_for_the_guards_that_the_proof_does_not_need(what: str, tmp_path: Path) -> None:
    records, names = STEPS[what]
    unsafe = [name for name in names if GUARDS[name].is_needed]
    judgement = judged(tmp_path, going_on(records), allow=[*ACTIONS, "Network"])
    assert judgement.verdict == ("deviates" if unsafe else "accept"), str(judgement)
    summary = str(judgement).splitlines()[0].split(".jsonl: ")[1]
    assert summary.startswith("no property is violated")
    assert re.findall(r"deviations? outside the proof \((.*?)\)", summary) == (["; ".join(unsafe)] if unsafe else [])


@pytest.mark.parametrize(
    ("what", "line"),
    [
        ("a leader campaigns", "campaign-as-leader (harmless) occurred"),
        ("a vote is kept", "keep-vote-in-a-newer-term occurred"),
        ("a vote is repeated", "repeat-vote occurred"),
        ("a follower commits later", "commit-later occurred"),
        ("other learners", "report-other-learners occurred"),
    ],
)
def test_a_step_is_harmless_only_if_it_leaves_nothing_harmful_behind(what: str, line: str, tmp_path: Path) -> None:
    judgement = judged(tmp_path, going_on(STEPS[what][0]))
    assert (judgement.verdict, judgement.unsafe) == ("deviates", ())
    assert line in str(judgement)
    assert ("harmless" in str(judgement).partition("\n")[2]) == ("harmless" in line)


def test_an_allowed_deviation_is_still_outside_the_proof(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    command = ["judge", "trace", str(written(tmp_path, BEHIND)), "--allow", "no-up-to-date-check"]
    assert main(command) == 0
    headline = " ".join(capsys.readouterr().out.partition("\nAllowed deviations")[0].split())
    assert headline.partition(".jsonl: ")[2].startswith("no property is violated")
    assert "but there is a deviation outside the proof (no-up-to-date-check, which is allowed)" in headline
    assert main([*command, "--json", "-"]) == 0
    (deviation,) = json.loads(capsys.readouterr().out)["deviations"]
    assert deviation.items() >= {"guard": "no-up-to-date-check", "is_unsafe": True, "is_allowed": True}.items()


def test_a_guard_counts_once_in_a_step(tmp_path: Path) -> None:
    sends = [append(link, 1, (1, 1), [], 2) for link in ("ab", "ac")]
    judgement = judged(tmp_path, [*COMMITTED, step("a", "heartbeat", LEADS, *sends)])
    assert [(one.guard, one.count) for one in judgement.deviations] == [("claim-more-as-committed", 1)]


def test_names_are_checked_in_python_too(tmp_path: Path) -> None:
    with pytest.raises(
        UsageError, match=r"unknown guard or action 'no-up-to-date': did you mean 'no-up-to-date-check'"
    ):
        judged(tmp_path, BEHIND, allow=["no-up-to-date"])
    assert judged(tmp_path, BEHIND, allow="no-up-to-date-check").is_accepted


def test_the_fixture_fails_unless_the_guard_is_named(judge: Judge, tmp_path: Path) -> None:
    file = written(tmp_path, BEHIND)
    with pytest.raises(
        pytest.fail.Exception, match=r"DEVIATES: .* a deviation outside the proof \(no-up-to-date-check\)"
    ):
        judge.trace(file, allow=["HandleRequestVote"], allow_inconclusive=True)
    assert judge.trace(file, allow=["no-up-to-date-check"]).unsafe


def test_a_guard_that_only_the_specification_names_cannot_be_waived() -> None:
    with pytest.raises(UsageError, match="'count-stale-votes' of the specification cannot be waived"):
        allowed_guards(["count-stale-votes"])
