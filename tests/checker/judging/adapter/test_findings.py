"""One finding for each cause, and only the guards that a violation needs as its causes."""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

import msgspec
import pytest

from raftimpl.core.types import ServerState, Step
from raftproof import AdapterJudgement, ScriptedCluster, replay_schedule
from raftproof.checking.raft import MUTANTS
from raftproof.common.report.model import ReportRow
from raftproof.judging.adapter.protocol import ClusterEvent, ClusterSetup
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.replay import Schedule
from raftproof.judging.adapter.reproductions.reproduction import Reproduction, shrunk_reproduction
from raftproof.judging.adapter.result import SampledPart
from raftproof.judging.adapter.suite.batches import BatchResult
from raftproof.judging.adapter.suite.triage import FailureTriage
from raftproof.judging.findings.deduplication import Finding, merge_findings
from raftproof.judging.findings.proof_layers import DeviatingStep, Mistake
from raftproof.judging.findings.symptoms import FailureClass, Symptom
from raftproof.judging.judgement import Deviation, Violation
from raftproof.judging.report.adapters import adapter_report, deviation_facts, harm_fact
from raftproof.judging.report.text import list_lines, report_text
from tests.checker.judging.adapter.adapters import (
    Ask,
    Changed,
    mutant,
    replayed,
    sampled,
    schedule_of,
    two_halves,
    two_leaders,
)
from tests.support.seeds import discover
from tests.support.sizes import sized

GUARD = "lead-without-a-quorum"


def with_bugs(*names: str) -> ReferenceAdapter:
    return ReferenceAdapter(type("Buggy", tuple(MUTANTS[name].variant for name in names), {}))


def a_late_vote(cluster: ScriptedCluster) -> None:
    cluster.ask("timeout", "1")
    cluster.pass_on("1", "2")
    late = cluster.take("2", "1")
    cluster.ask("timeout", "1")
    cluster.waiting.clear()
    cluster.elect("2", "23")
    cluster.deliver(late[0])


@pytest.mark.parametrize(
    ("name", "servers", "script", "needs"),
    [
        ("half-rounded-up", "1234", two_halves, "an even number of voters"),
        ("count-old-votes", "123", a_late_vote, "a message of an older term"),
    ],
)
def test_two_ways_to_miscount_votes_differ(
    name: str, servers: str, script: Callable[[ScriptedCluster], None], needs: str
) -> None:
    (finding,) = replayed(mutant(name), schedule_of(script, mutant(name), servers)).findings
    assert (finding.requirement, finding.main.guards) == ("Election Safety", {"lead-without-a-quorum"})
    assert finding.main.needs == (needs,)


def test_an_unrelated_unsafe_deviation_is_no_cause() -> None:
    adapter = with_bugs("count-old-votes", "vote-for-whoever-asks-first")

    def elect_a_stale_log_then_two(cluster: ScriptedCluster) -> None:
        cluster.elect("3", "23")
        cluster.waiting.clear()
        cluster.ask("timeout", "1")
        cluster.ask("timeout", "1")
        cluster.pass_on("1", "3")  # 3 votes for a shorter log
        late = cluster.take("3", "1")
        cluster.ask("timeout", "1")
        cluster.ask("timeout", "2")
        cluster.waiting.clear()
        cluster.ask("timeout", "2")
        cluster.waiting = cluster.link("2", "3")
        cluster.exchange("2", "3")
        cluster.deliver(late[-1])

    judgement = replayed(adapter, schedule_of(elect_a_stale_log_then_two, adapter))
    assert {each.guard for each in judgement.deviations if each.is_unsafe} == {
        "no-up-to-date-check",
        "lead-without-a-quorum",
    }
    assert (judgement.findings[0].requirement, judgement.findings[0].main.guards) == (
        "Election Safety",
        {"lead-without-a-quorum"},
    )
    assert {each.requirement for each in judgement.findings[1:]} == {"no-up-to-date-check"}


class ResumesOffice(MUTANTS["half-rounded-up"].variant):
    """A second bug that breaks the same guard: a server that has voted needs no votes at its next timeout."""

    needs_votes = True

    def handle_election_timeout(self, state: ServerState) -> Step:
        self.needs_votes = state.voted_for is None
        try:
            return super().handle_election_timeout(state)
        finally:
            self.needs_votes = True

    def quorum(self, voters: int) -> int:
        return super().quorum(voters) if self.needs_votes else 1


def resume_office(cluster: ScriptedCluster) -> None:
    cluster.elect("1", "123")
    cluster.ask("timeout", "2")


def resume_office_twice(cluster: ScriptedCluster) -> None:
    resume_office(cluster)
    cluster.ask("timeout", "3")


def half_of_the_votes(cluster: ScriptedCluster) -> None:
    cluster.elect("1", "12")


@pytest.mark.parametrize("resuming", [resume_office, resume_office_twice])
@pytest.mark.parametrize("miscounting", [half_of_the_votes, two_halves])
def test_two_bugs_that_break_one_guard_are_two_findings(
    resuming: Callable[[ScriptedCluster], None], miscounting: Callable[[ScriptedCluster], None]
) -> None:
    """Each bug appears as a deviation or as a violation. The run on four servers needs all that the other run needs."""
    adapter = ReferenceAdapter(ResumesOffice)
    triage = FailureTriage()
    triage.shrunk += replayed(adapter, schedule_of(resuming, adapter, "123")).reproductions
    later = replayed(adapter, schedule_of(miscounting, adapter, "1234")).reproductions
    triage.take_failures(BatchResult("a replay", failures=list(later)))
    findings = [finding for finding in merge_findings(triage.reproductions) if GUARD in finding.main.guards]
    places = ["a candidate at RequestVoteResponse", "a follower at a timer"]
    assert sorted(finding.main.places[GUARD] for finding in findings) == places
    violations = (resuming is resume_office_twice) + (miscounting is two_halves)
    assert [finding.kind for finding in findings].count("safety") == violations
    text = " ".join(line.strip() for line in brief_list(findings))
    assert "(2 kinds of steps)" in text or all(place in text for place in places)


def test_a_replay_shows_the_steps_of_its_own_finding_beside_a_more_severe_one() -> None:
    def vote_for_a_stale_log(cluster: ScriptedCluster) -> None:
        cluster.elect("1", "12")
        cluster.replicate("1", "12")
        cluster.ask("timeout", "3")
        cluster.ask("timeout", "3")
        cluster.pass_on("3", "2")

    one, both = mutant("vote-for-whoever-asks-first"), with_bugs("vote-for-whoever-asks-first", "half-rounded-up")
    (finding,) = replayed(one, schedule_of(vote_for_a_stale_log, one, "123")).findings
    saved = msgspec.structs.replace(finding.main.saved, servers=("1", "2", "3", "4"))
    judgement = replay_schedule(both, saved)
    assert judgement.findings[0].requirement == GUARD
    assert "Raft forbids this (no-up-to-date-check)" in report_text(adapter_report(judgement), is_brief=True)


def brief_list(findings: Sequence[Finding[Reproduction]]) -> list[str]:
    """Return the lines with which a brief report lists some findings."""
    report = adapter_report(AdapterJudgement("", 0, "", "", findings=tuple(findings)))
    return list(list_lines(report, is_brief=True))


def test_a_guard_that_is_broken_in_many_kinds_of_steps_takes_one_line_of_the_list() -> None:
    adapter = mutant("half-rounded-up")
    (finding,) = replayed(adapter, schedule_of(half_of_the_votes, adapter, "1234")).findings
    reproductions = [replace(finding.main, mistakes=frozenset([Mistake(GUARD, (input,))])) for input in "abcdefgh"]
    reproductions.insert(3, replace(found("deviation", "skip-terms", "s"), saved=finding.main.saved))
    _, folded, _ = brief_list(merge_findings(reproductions))
    assert folded == f"1-8. deviation outside the proof: {GUARD} (8 kinds of steps)"


def found(kind: FailureClass, rule: str, guards: str = "", detail: str = "", needs: str = "") -> Reproduction:
    """Return a reproduction with a guard, and a circumstance, for each character."""
    violation = Violation("", "", rule, "")
    causes = tuple(DeviatingStep(1, Deviation(violation, guard, is_unsafe=True)) for guard in guards)
    symptom, mistakes = Symptom(kind, rule, detail), frozenset(map(Mistake, guards))
    return Reproduction(symptom, violation, causes, tuple(needs), two_leaders(), frozenset(), "", mistakes=mistakes)


GROUPS = {
    "one cause, two properties": ([("safety", "A", "a"), ("safety", "B", "a")], [["A", "B"]]),
    "two causes, one property": ([("safety", "A", "a"), ("safety", "A", "b")], [["A"], ["A"]]),
    "a cause with one more guard": ([("safety", "B", "ab"), ("safety", "A", "a")], [["A", "B"]]),
    "a deviation and its harm": ([("deviation", "a", "a"), ("safety", "A", "a")], [["A"]]),
    "an unrelated deviation": ([("deviation", "b", "b"), ("safety", "A", "a")], [["A"], ["b"]]),
    "two deviations in one step": ([("deviation", "a", "a"), ("deviation", "b", "ab")], [["a", "b"]]),
    "the same panic twice": ([("panic", "P", "", "x"), ("panic", "P", "", "x")], [["P"]]),
    "a stall after a deviation": ([("deviation", "a", "a"), ("stall", "L", "a")], [["L"], ["a"]]),
    "a panic after a deviation": ([("deviation", "a", "a"), ("panic", "P", "a", "x")], [["P"], ["a"]]),
    "a stall that needs no deviation": (
        [("deviation", "a", "a"), ("stall", "L", "a"), ("stall", "L")],
        [["L"], ["a"]],
    ),
    "two panics": ([("panic", "P", "", "x"), ("panic", "P", "", "y")], [["P"], ["P"]]),
    "a panic that needs no guard": ([("panic", "P", "a", "x"), ("panic", "P", "", "x")], [["P"]]),
    "a stall after a bug": ([("safety", "A", "a"), ("stall", "L", "a", "read")], [["A"], ["L"]]),
    "a second bug beside a frequent one": (
        [("safety", "A", "a"), ("safety", "B", "ab"), ("deviation", "b", "b")],
        [["A"], ["B"]],
    ),
    "two stalls": ([("stall", "A", "", "election"), ("stall", "L", "", "read")], [["A"], ["L"]]),
    "other circumstances": ([("safety", "A", "a", "", "r"), ("safety", "A", "a", "", "s")], [["A", "A"]]),
    "more circumstances": ([("safety", "A", "a", "", "r"), ("safety", "A", "a", "", "rs")], [["A"]]),
    "the most severe first": ([("stall", "L"), ("panic", "P"), ("safety", "A")], [["A"], ["P"], ["L"]]),
}
"""The arguments of some reproductions, and the rules of each finding's reproductions."""


@pytest.mark.parametrize(("reproductions", "rules"), GROUPS.values(), ids=GROUPS)
def test_reproductions_are_merged_by_their_cause(reproductions: list[tuple[str, ...]], rules: list[list[str]]) -> None:
    findings = merge_findings(found(*each) for each in reproductions)
    assert [[each.symptom.requirement for each in finding.reproductions] for finding in findings] == rules


def test_an_unsafe_deviation_in_a_later_step_is_a_finding_of_its_own() -> None:
    both = found("deviation", "b", "ab")
    later = dataclasses.replace(both, causes=(both.causes[0], both.causes[1]._replace(step=2)))
    assert [finding.requirement for finding in merge_findings([found("safety", "A", "a"), later])] == ["A", "b"]


def test_a_deviation_names_the_stall_that_follows_it() -> None:
    deviation = found("deviation", "a", "a")
    findings = merge_findings([deviation, found("stall", "L", "a")])
    rows = dict(deviation_facts(deviation, AdapterJudgement("", 0, "", "", findings=tuple(findings))))
    assert rows["proof"] == "this step lies outside our safety proof; it precedes finding 1"


@pytest.mark.parametrize(
    ("cause", "row"),
    [
        ("a", ("unsafe", "a step that breaks this guard causes finding 1")),
        ("b", ("proof", "this step lies outside our safety proof; no violation in 1,200 runs is traced to it")),
        ("", ("proof", "this step lies outside our safety proof; 1,200 runs showed no harm from it")),
    ],
)
def test_a_deviation_is_called_unsafe_only_if_it_has_done_harm(cause: str, row: tuple[str, str]) -> None:
    deviation = found("deviation", "a", "a")
    findings = (*(Finding(found("safety", "A", guard)) for guard in cause), Finding(deviation))
    sampled = (SampledPart("scripts", 200, 0, 0), SampledPart("random", 1_000, 0, 0))
    judgement = AdapterJudgement("", 0, "", "", findings=findings, sampled=sampled)
    assert harm_fact(deviation, judgement) == ReportRow(*row)


def test_a_repeatable_reproduction_is_the_main_one() -> None:
    once = found("safety", "A", "a")
    once = replace(once, saved=msgspec.structs.replace(once.saved, is_repeated=False))
    (finding,) = merge_findings([once, found("safety", "B", "a")])
    assert finding.requirement == "B"


@pytest.mark.slow
@pytest.mark.parametrize(
    "bugs",
    sized(
        [("compare-term-only",)],
        plus=[
            ("forget-log",),
            ("compare-term-only", "read-locally-without-leader"),
        ],
    ),
    ids=" and ".join,
)
def test_the_suite_has_one_finding_for_each_bug_and_kind_of_step(bugs: tuple[str, ...]) -> None:
    def find_causes(seed: int) -> list[Finding[Reproduction]]:
        findings = sampled(with_bugs(*bugs), 20_000, seed=seed).findings
        return [finding for finding in findings if finding.kind != "deviation" or finding.is_unsafe]

    def violated_guards(findings: list[Finding[Reproduction]]) -> set[frozenset[str]]:
        return {finding.main.guards for finding in findings if finding.kind == "safety"}

    # A seed may miss a bug, but it must not report one twice for the same kind of step.
    findings = discover(find_causes, lambda findings: len(violated_guards(findings)) >= len(bugs))
    mistakes = [mistake for finding in findings for mistake in finding.mistakes]
    assert len({mistake.guard for mistake in mistakes}) == len(bugs)
    assert len(set(mistakes)) == len(findings)


@pytest.mark.slow
def test_a_wrong_quorum_is_listed_for_elections_reads_and_commits_on_the_first_screen(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def lists_all_guards(findings: Sequence[Finding[Reproduction]]) -> bool:
        guards = {mistake.guard for finding in findings for mistake in finding.mistakes}
        return guards >= {GUARD, "read-without-a-quorum", "commit-without-a-quorum"}

    monkeypatch.setenv("COLUMNS", "80")
    findings = discover(lambda seed: sampled(mutant("half-rounded-down"), 20_000, seed=seed).findings, lists_all_guards)
    assert len(brief_list(findings)) <= 20


def test_the_title_of_a_liveness_violation_does_not_depend_on_its_reason() -> None:
    (finding,) = merge_findings([replace(found("stall", "Liveness"), unmet_goal="1 stays in joint consensus")])
    assert finding.title == "liveness violation: 1 stays in joint consensus"


def test_a_rare_bug_does_not_shrink_into_a_known_one() -> None:
    """A read fails before the first election, and also after a restart."""
    seen: list[str] = []

    def fail_at_reads(request: Mapping[str, Any], ask: Ask) -> Any:
        seen[:] = [] if request["do"] == "begin" else [*seen, request["do"]]
        fails = request["do"] == "read" and ("restart" in seen or "timeout" not in seen)
        return {"error": "boom"} if fails else ask(request)

    def run(*requests: str) -> Reproduction:
        events = tuple(ClusterEvent(number, do, "1") for number, do in enumerate(requests, 1))
        return replayed(adapter, Schedule(ClusterSetup(("1",)), events)).findings[0].main

    adapter = Changed(fail_at_reads)
    frequent, rare = run("read"), run("crash", "restart", "timeout", "heartbeat", "read")
    assert not rare.pattern.find_match([frequent.pattern])
    assert shrunk_reproduction(adapter, rare, 1_000, lambda: False).pattern == frequent.pattern
    kept = shrunk_reproduction(adapter, rare, 1_000, lambda: False, [frequent.pattern])
    assert [event.do for event in kept.saved.events] == ["crash", "restart", "timeout", "read"]
