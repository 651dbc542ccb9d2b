"""A safety finding names the changed rule that is wrong, and no other."""

import inspect
from typing import Any

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import always, check_raft
from raftproof.checking.engine import Counterexample
from raftproof.checking.engine.counterexamples import counterexample, execute, first_violation
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.macro_steps import MacroStepRun
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.process import Crash
from raftproof.checking.raft.properties import property_named
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.report.counterexample_text import counterexample_text
from raftproof.checking.report.raft_model_narrator import RaftNarrator

BOUNDS = Bounds(terms=3, crashes=1)


class AsksOnlyItsNeighbour(Raft):
    """Harmless, but it changes the steps of every election."""

    def start_election(self, state: core.ServerState) -> core.Step:
        after, outputs = super().start_election(state)
        skipped = (state.id + 2) % 3
        return core.Step(after, tuple(o for o in outputs if not (isinstance(o, core.Send) and o.to == skipped)))


class IgnoresLogs(Raft):
    def is_log_up_to_date(self, request: core.VoteRequest, log: core.Log) -> bool:
        return True


class PassesOn(Raft):
    def is_log_up_to_date(self, request: core.VoteRequest, log: core.Log) -> bool:
        return super().is_log_up_to_date(request, log)


class ForgetsVote(Raft):
    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        return replace(super().start(server, disk), voted_for=None)


class DislikesS1(Raft):
    """Harmless, but a server that refuses s1 still has its vote for another candidate."""

    def has_vote_for(self, state: core.ServerState, candidate: int) -> bool:
        return candidate != 1 and super().has_vote_for(state, candidate)


def mixed(*bases: type[Raft]) -> type[Raft]:
    return type("Mixed", bases, {})


def new_run(rules: type[Raft]) -> MacroStepRun:
    return MacroStepRun(Semantics(raft_system(BOUNDS, rules)), BOUNDS)


def violation_in(run: MacroStepRun, name: str, rules: type[Raft]) -> Counterexample:
    semantics = run.execution.semantics
    violation = first_violation(
        semantics, [property_named(name, run.bounds, design_of(rules))], execute(semantics, run.events)
    )
    return counterexample(semantics, name, run.events[: violation.length])


def report_of(run: MacroStepRun, name: str, rules: type[Raft]) -> str:
    found = violation_in(run, name, rules)
    return " ".join(
        counterexample_text(found, RaftNarrator(run.bounds, design_of(rules)).counterexample(found)).split()
    )


def lost_entry_report(rules: type[Raft]) -> str:
    run = new_run(rules)
    run.elect(0, (0, 1))
    run.campaign(2, (0, 2))
    run.campaign(2, (0, 2))
    return report_of(run, "Leader Completeness", rules)


def test_a_helper_is_named_with_its_line_and_compared_with_the_original() -> None:
    report = lost_entry_report(IgnoresLogs)
    _, line = inspect.getsourcelines(IgnoresLogs.is_log_up_to_date)
    assert "Changed rule: IgnoresLogs.is_log_up_to_date (" in report
    assert f"test_wrong_rules.py:{line}) In step" in report
    assert "s0 (leader in term 1, log [1:no-op], commit 1) receives RequestVote(term=2" in report
    assert "with this rule, it sends RequestVoteResponse(term=2, vote_granted=True)" in report
    assert "with the original rule, it sends no RequestVoteResponse" in report


@pytest.mark.parametrize("harmless", [AsksOnlyItsNeighbour, PassesOn, ForgetsVote])
@pytest.mark.parametrize("order", [1, -1])
def test_an_override_that_the_violation_does_not_need_is_not_blamed(harmless: type[Raft], order: int) -> None:
    report = lost_entry_report(mixed(*(harmless, IgnoresLogs)[::order]))
    assert "IgnoresLogs.is_log_up_to_date" in report
    assert harmless.__name__ not in report


def test_a_harmless_override_is_not_blamed_although_the_behaviour_needs_it() -> None:
    rules = mixed(DislikesS1, IgnoresLogs)
    run = new_run(rules)
    run.elect(0, (0, 1))
    run.campaign(1, (0, 1))
    run.campaign(2)
    run.campaign(2, (0, 2))
    report = report_of(run, "Leader Completeness", rules)
    assert "IgnoresLogs.is_log_up_to_date" in report
    assert "DislikesS1" not in report


def test_a_forbidden_step_that_the_violation_does_not_need_is_not_the_cause() -> None:
    rules = mixed(ForgetsVote, IgnoresLogs)
    run = new_run(rules)
    run.elect(0, (0, 1))
    run.give(1, Crash())
    run.campaign(2)
    run.campaign(2, (0, 2))
    report = report_of(run, "Leader Completeness", rules)
    assert report.count("✗ Raft forbids this") == 2
    assert "HandleRequestVote requires" in report.partition("Cause:")[2]
    assert "ForgetsVote" not in report


def test_a_rule_that_runs_at_a_restart_is_blamed_for_a_later_violation() -> None:
    run = new_run(ForgetsVote)
    run.campaign(0, (0, 1))
    run.give(1, Crash())
    run.campaign(2, (1, 2))
    report = report_of(run, "Election Safety", ForgetsVote)
    assert "Changed rule: ForgetsVote.start" in report
    assert "In step 4, s1 (follower in term 1, voted for s0) crashes" in report
    assert "with the original rule, it ends with voted_for=s0" in report


def test_two_wrong_rules_are_both_named_if_the_violation_needs_both() -> None:
    rules = mixed(ForgetsVote, IgnoresLogs)
    run = new_run(rules)
    run.elect(0, (0, 1))
    run.give(1, Crash())
    run.campaign(2, (1, 2))
    report = report_of(run, "Election Safety", rules)
    assert report.index("ForgetsVote.start") < report.index("IgnoresLogs.is_log_up_to_date")


@pytest.mark.parametrize(
    ("mutant", "actual"),
    [
        ("never-persist-vote", "writes term 0 and no vote to disk, then sends RequestVote"),
        ("send-before-persist", "sends RequestVote, then writes term 1 and a vote for s0 to disk"),
    ],
)
def test_a_rule_of_persistence_is_compared_by_its_writes_and_their_order(mutant: str, actual: str) -> None:
    report = " ".join(str(check_raft(rules=MUTANTS[mutant].variant, terms=1, writes=0)).split())
    assert f"with this rule, it {actual} -" in report
    assert "with the original rule, it writes term 1 and a vote for s0 to disk, then sends RequestVote" in report


def test_an_exception_is_blamed_on_the_rule_that_raises_it() -> None:
    class Raises(AsksOnlyItsNeighbour):
        def quorum(self, voters: int) -> int:
            raise KeyError(voters)

    report = str(check_raft(rules=Raises, terms=1, writes=0))
    assert "Changed rule: Raises.quorum" in report
    assert "start_election" not in report


def test_no_rule_is_blamed_for_a_property_that_raft_violates_too() -> None:
    def follows(node: Any) -> bool:
        return node.server.role is not core.Role.LEADER

    report = str(check_raft(rules=AsksOnlyItsNeighbour, properties=[always("No leader", follows)], terms=1, writes=0))
    assert "No leader is violated" in report
    assert "Changed rule" not in report


def test_a_candidate_that_does_not_record_its_own_vote_is_told_so() -> None:
    class ForgetsOwnVote(Raft):
        def start_election(self, state: core.ServerState) -> core.Step:
            after, outputs = super().start_election(state)
            return core.Step(replace(after, voted_for=None), outputs)

    run = new_run(ForgetsOwnVote)
    run.campaign(0)
    report = report_of(run, "Refines the Specification", ForgetsOwnVote)
    assert "vote should be s0, but it is none, although a candidate votes for itself" in report
    assert "UpdateTerm" not in report


class RevivesServers(Raft):
    def configuration_after(self, state: core.ServerState, change: Any) -> core.Configuration | None:
        members = self.configuration(state)
        if change and change.to is core.Membership.VOTER and change.server in members.removed:
            return core.Configuration(members.voters | {change.server})
        return super().configuration_after(state, change)


class ForgetsRemovals(Raft):
    def configuration_after(self, state: core.ServerState, change: Any) -> core.Configuration | None:
        members = super().configuration_after(state, change)
        return members and replace(members, removed=frozenset())


@pytest.mark.parametrize(
    ("rules", "phrases"),
    [
        (RevivesServers, ["it accepts a change that adds a removed server again", "counts s2 as removed) is"]),
        (ForgetsRemovals, ["with the removed servers {} instead of {2}", "counts {} as", "counts {2} as removed"]),
    ],
)
def test_a_wrong_change_says_which_servers_are_removed(rules: type[Raft], phrases: list[str]) -> None:
    bounds = Bounds(terms=1, changes=2)
    run = MacroStepRun(Semantics(raft_system(bounds, rules)), bounds)
    run.elect(0, (0, 1))
    run.change(0, core.Change(2, core.Membership.REMOVED), (0, 1))
    run.change(0, core.Change(2, core.Membership.VOTER))
    report = report_of(run, "Requests Are Executed Faithfully", rules)
    assert [phrase for phrase in phrases if phrase not in report] == []


def test_a_wrong_applied_entry_is_shown() -> None:
    rules = MUTANTS["followers-apply-garbage"].variant
    run = new_run(rules)
    run.elect(0, (0, 1))
    report = report_of(run, "State Machine Safety", rules)
    assert "it applies 1:garbage at index 1 - with the original rule, it applies 1:no-op at index 1" in report
