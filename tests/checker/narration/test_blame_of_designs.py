"""A bug in a subclass of a design is explained against the design, and an innocent subclass is not blamed."""

import json
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from examples.designs.flexiraft import FlexiRaft, TrustsAnyHeartbeat
from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.design import Design, ServerId
from raftproof import check_raft
from raftproof.checking.engine import Counterexample
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.liveness.changed_rules import ChangedRules
from raftproof.checking.raft.macro_steps import MacroStepRun
from raftproof.checking.raft.process import Crash
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.report.counterexample_file import recorded
from raftproof.checking.report.counterexample_text import counterexample_text
from raftproof.checking.report.raft_model_narrator import RaftNarrator
from raftproof.checking.report.wrong_rules import differs_on_purpose
from raftproof.narration.html_page import Page, to_json
from raftproof.narration.records import Cause
from tests.checker.narration.test_wrong_rules import (
    BOUNDS,
    DislikesS1,
    IgnoresLogs,
    new_run,
    violation_in,
)

LOST = "Leader Completeness"
WAIVERS = dict.fromkeys(("AppendEntries.command", "Log Matching", "Majority Storage"), "s2 has no commands")


class NeverLeads(Raft):
    witness_campaigns = False

    def may_campaign(self, state: core.ServerState) -> bool:
        return (state.id != 2 or self.witness_campaigns) and super().may_campaign(state)


class Bare(NeverLeads):
    """A design that declares nothing, although Raft forbids its messages to s2."""

    def send_append_or_snapshot(self, leader: core.ServerState, follower: int) -> core.Send:
        send: Any = super().send_append_or_snapshot(leader, follower)
        bare = tuple(replace(entry, command=None) for entry in send.message.entries)
        return replace(send, message=replace(send.message, entries=bare, leader_commit=0)) if follower == 2 else send


class Declared(Bare):
    waivers = WAIVERS


class Leads(Raft):
    def may_campaign(self, state: core.ServerState) -> bool:
        return Raft.may_campaign(self, state)


class LeadsMixin:
    def may_campaign(self, state: core.ServerState) -> bool:
        return True


class BareThatLeads(Bare):
    may_campaign = Leads.may_campaign


class DeclaredThatLeads(Declared):
    may_campaign = Leads.may_campaign


def derived(*bases: type, **attributes: Any) -> type[Raft]:
    return type("Derived", bases, attributes)


def witness_is_elected(rules: type[Raft]) -> Counterexample:
    run = new_run(rules)
    run.elect(0, (0, 2))
    run.write(0, (0, 2))
    run.campaign(2, (1, 2))
    return violation_in(run, LOST, rules)


def cause_of(found: Counterexample, rules: type[Raft], bounds: Bounds = BOUNDS) -> Cause:
    cause = RaftNarrator(bounds, design_of(rules)).counterexample(found).cause
    assert cause is not None
    return cause


def blamed(cause: Cause) -> list[str]:
    """Return the rules that a cause names, as Class.method."""
    return [
        word for line in cause.changed_rules if line.startswith("Changed") for word in line.split() if is_rule(word)
    ]


def is_rule(word: str) -> bool:
    return "." in word and word.replace(".", "").isidentifier()


@pytest.mark.parametrize(
    ("rules", "rule", "design"),
    [
        (BareThatLeads, "BareThatLeads.may_campaign", "Bare"),
        (DeclaredThatLeads, "DeclaredThatLeads.may_campaign", "Declared"),
        (derived(LeadsMixin, Bare), "LeadsMixin.may_campaign", "Bare"),
        (derived(Leads, Bare), "Leads.may_campaign", "Bare"),
        (derived(Bare, witness_campaigns=True), "Derived.witness_campaigns", "Bare"),
        (derived(Declared, witness_campaigns=property(lambda _: True)), "Derived.witness_campaigns", "Declared"),
        (derived(DeclaredThatLeads), "DeclaredThatLeads.may_campaign", "Declared"),
    ],
)
def test_the_cause_is_the_step_that_the_design_would_not_take(rules: type[Raft], rule: str, design: str) -> None:
    found = witness_is_elected(rules)
    cause = cause_of(found, rules)
    assert blamed(cause) == [rule]
    assert found.events[cause.step - 1][:2] == (2, core.ElectionTimeout())
    assert cause.text == f"{design} would have taken step {cause.step} differently."
    assert cause.changed_rules[-1].startswith(f"  - with the rule of {design}, it sends no RequestVote")


def test_a_mutant_is_compared_with_the_rules_that_it_is_applied_to() -> None:
    rules = design_of(f"vote-for-whoever-asks-first+{__name__}:Bare").rules
    run = new_run(rules)
    run.elect(0, (0, 2))
    run.write(0, (0, 2))
    run.campaign(1)
    run.campaign(1, (1, 2))
    cause = cause_of(violation_in(run, LOST, rules), rules)
    assert blamed(cause) == ["VoteForWhoeverAsksFirst.is_log_up_to_date"]
    assert cause.text.startswith(
        f"Bare would have taken step {cause.step} differently. Raft forbids step {cause.step}."
    )


class Picky(IgnoresLogs):
    def has_vote_for(self, state: core.ServerState, candidate: int) -> bool:
        return candidate != 1 and super().has_vote_for(state, candidate)


class Eager(IgnoresLogs):
    """Harmless, but its parent needs two timeouts to reach the same term."""

    def handle_election_timeout(self, state: core.ServerState) -> core.Step:
        if state.id == 2 and state.current_term == 0:
            state = self.start_election(state).state
        return super().handle_election_timeout(state)


def refuses_s1_first(run: MacroStepRun) -> None:
    run.campaign(1, (0, 1))
    run.campaign(2)


@pytest.mark.parametrize(("rules", "prepare"), [(Picky, refuses_s1_first), (Eager, lambda run: None)])
def test_an_innocent_subclass_is_not_blamed_although_the_behaviour_needs_it(
    rules: type[Raft], prepare: Callable[[MacroStepRun], None]
) -> None:
    run = new_run(rules)
    run.elect(0, (0, 1))
    prepare(run)
    run.campaign(2, (0, 2))
    cause = cause_of(violation_in(run, LOST, rules), rules)
    assert blamed(cause) == ["IgnoresLogs.is_log_up_to_date"]
    assert cause.text.startswith("Raft forbids step")


def test_an_innocent_subclass_of_a_buggy_design_is_not_blamed() -> None:
    rules = derived(DislikesS1, DeclaredThatLeads)
    run = new_run(rules)
    run.elect(0, (0, 2))
    run.write(0, (0, 2))
    run.campaign(1, (0, 1))
    run.campaign(2, (1, 2))
    run.campaign(2, (1, 2))
    assert blamed(cause_of(violation_in(run, LOST, rules), rules)) == ["DeclaredThatLeads.may_campaign"]


def test_an_earlier_difference_that_the_violation_does_not_need_is_not_the_cause() -> None:
    run = new_run(BareThatLeads)
    run.campaign(2)
    run.elect(0, (0, 1, 2))
    run.write(0, (0, 1, 2))
    run.campaign(2, (1, 2))
    found = violation_in(run, LOST, BareThatLeads)
    timeouts = [number for number, event in enumerate(found.events, 1) if event[:2] == (2, core.ElectionTimeout())]
    assert cause_of(found, BareThatLeads).step == timeouts[1]


class WrongFromTheStart(Raft):
    waivers = WAIVERS

    def send_append_or_snapshot(self, leader: core.ServerState, follower: int) -> core.Send:
        send: Any = super().send_append_or_snapshot(leader, follower)
        bare = tuple(replace(entry, command=None) for entry in send.message.entries)
        return replace(send, message=replace(send.message, entries=bare)) if follower == 2 else send


def test_a_waived_step_is_not_called_the_cause_of_a_bug_in_the_design_itself() -> None:
    found = witness_is_elected(WrongFromTheStart)
    narration = RaftNarrator(BOUNDS, design_of(WrongFromTheStart)).counterexample(found)
    assert narration.cause is not None
    assert (narration.cause.step, blamed(narration.cause)) == (0, ["WrongFromTheStart.send_append_or_snapshot"])
    assert "cannot tell which rule is wrong" in narration.cause.text
    assert "forbids" not in counterexample_text(found, narration)


def test_a_step_that_the_design_has_not_waived_is_the_cause_of_its_own_bug() -> None:
    rules = derived(Bare, waivers=WAIVERS, is_log_up_to_date=IgnoresLogs.is_log_up_to_date)
    run = new_run(rules)
    run.elect(0, (0, 2))
    run.campaign(1)
    run.campaign(1, (1, 2))
    cause = cause_of(violation_in(run, LOST, rules), rules)
    assert blamed(cause) == ["Derived.is_log_up_to_date"]
    assert "HandleRequestVote requires" in cause.text


class Promised(core.ServerState, frozen=True):
    promise: tuple[int, ServerId] | None = None


class Promises:
    """A mixin that decides on votes by a field of its own."""

    state_class: Any = Promised
    waivers = {"vote-twice": "the promise replaces the vote", "One Vote per Term": "the promise replaces the vote"}

    def has_vote_for(self, state: Any, candidate: int) -> bool:
        is_promised = state.promise and state.promise[0] == state.current_term and state.promise[1] != candidate
        return state.voted_for != state.id and not is_promised

    def handle_request_vote(self, state: Any, candidate: int, request: core.RequestVote) -> core.Step:
        after, outputs = super().handle_request_vote(state, candidate, request)  # type: ignore[misc]
        return core.Step(self.promising(after, candidate) if after.voted_for == candidate else after, outputs)

    def promising(self, state: core.ServerState, candidate: int) -> core.ServerState:
        return replace(state, promise=(state.current_term, candidate))


class Promising(Promises, Design):
    durable_fields = ("promise",)


def cause_of_two_leaders(rules: type[Raft]) -> Cause:
    run = new_run(rules)
    run.campaign(0, (0, 1))
    run.give(1, Crash())
    run.campaign(2, (1, 2))
    return cause_of(violation_in(run, "Election Safety", rules), rules)


@pytest.mark.parametrize(
    ("change", "comparison"),
    [
        ({"promising": lambda self, state, candidate: state}, "it ends with promise=[1 s0]"),
        ({"durable_fields": ()}, "promise=[1 s0]"),
    ],
)
def test_a_bug_in_an_own_helper_or_field_is_shown_with_that_field(change: dict[str, Any], comparison: str) -> None:
    cause = cause_of_two_leaders(derived(Promising, **change))
    assert (cause.step, blamed(cause)) == (2, [f"Derived.{name}" for name in change])
    assert comparison in cause.changed_rules[-1]


def test_a_design_that_has_never_made_its_field_durable_is_told_that_a_change_may_be_missing() -> None:
    cause = cause_of_two_leaders(derived(Promises, Design))
    assert (cause.step, blamed(cause)) == (0, ["Promises.has_vote_for"])
    assert "another change is missing" in cause.text


def cause_of_skipped_region(rules: type[Raft]) -> Cause:
    bounds = Bounds(servers=4, terms=3, writes=0)
    run = MacroStepRun(Semantics(raft_system(bounds, rules)), bounds)
    run.campaign(3, (0, 1, 3))
    run.deliver(run.messages(core.AppendEntries, 3, 0))
    run.campaign(0, (0, 3))
    run.deliver(run.messages(core.AppendEntries, 0, 2))
    run.campaign(2, (1, 2))
    return cause_of(violation_in(run, LOST, rules), rules, bounds)


def test_the_quorums_of_flexiraft_are_not_blamed_for_its_planted_bug() -> None:
    cause = cause_of_skipped_region(TrustsAnyHeartbeat)
    assert (cause.step, blamed(cause)) == (10, ["TrustsAnyHeartbeat.knows_leader"])
    assert "it ends with last_leader=s0" in cause.changed_rules[-2]


def test_a_design_with_a_bug_is_not_accused_of_its_intended_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FlexiRaft, "knows_leader", TrustsAnyHeartbeat.knows_leader)
    cause = cause_of_skipped_region(FlexiRaft)
    assert cause.step == 0
    assert cause.text.startswith("FlexiRaft differs from Raft on purpose")
    assert "FlexiRaft.handle" in blamed(cause)
    assert "last_leader=s3" in " ".join(cause.changed_rules)


def test_a_class_declares_a_difference_by_new_waivers_or_by_deriving_from_design() -> None:
    assert differs_on_purpose(design_of(Declared), design_of(Bare))
    assert differs_on_purpose(design_of(derived(Design)), design_of(Design))
    assert not differs_on_purpose(design_of(Bare), design_of(Raft))
    assert not differs_on_purpose(design_of(TrustsAnyHeartbeat), design_of(FlexiRaft))


def test_a_setting_is_shown_with_its_values_if_the_two_steps_read_the_same() -> None:
    def take_step(rules: Any) -> core.Step:
        alarm: Any = ("alarm", rules.patience)  # an output for which reports have no words
        return core.Step(rules.start(0), (alarm,))

    changed = ChangedRules(BOUNDS.raft(derived(Raft, patience=2)), BOUNDS.raft(derived(Raft, patience=1)), "Patient")
    assert changed.effect_of(["patience"], take_step) == (("patience",), "uses patience=2", "uses patience=1")


def test_an_abstract_base_class_is_not_taken_for_the_design() -> None:
    class Template(Raft):
        def is_log_up_to_date(self, request: core.VoteRequest, log: core.Log) -> bool:
            raise NotImplementedError

    rules = derived(Template, is_log_up_to_date=IgnoresLogs.is_log_up_to_date)
    run = new_run(rules)
    run.elect(0, (0, 1))
    run.campaign(2)
    run.campaign(2, (0, 2))
    assert "with the original rule, it sends no" in cause_of(violation_in(run, LOST, rules), rules).changed_rules[-1]


def test_the_text_the_file_the_page_and_the_explorer_have_the_same_cause() -> None:
    variant = f"{__name__}:DeclaredThatLeads"
    found = witness_is_elected(DeclaredThatLeads)
    narration = RaftNarrator(BOUNDS, design_of(variant)).counterexample(found)
    explorer = RaftExplorer(BOUNDS, design_of(variant), focus=LOST)
    live = json.loads(to_json(explorer.page(explorer.address_of(found))))["cause"]
    assert (
        live
        == json.loads(to_json(Page(narration)))["cause"]
        == recorded(found, BOUNDS, design_of(variant), "test")["cause"]
    )
    assert "DeclaredThatLeads.may_campaign" in live["changed_rules"][0]
    assert live["text"] in counterexample_text(found, narration)


def test_the_explorer_finds_the_cause_beyond_its_bounds_and_after_an_outage() -> None:
    explorer = RaftExplorer(Bounds(terms=1, writes=0), design_of(f"{__name__}:DeclaredThatLeads"), focus=LOST)
    found = witness_is_elected(DeclaredThatLeads)
    cause = explorer.page(f"d1.d1.{explorer.address_of(found)}").narration.cause
    assert cause is not None
    assert (cause.step, blamed(cause)) == (
        cause_of(found, DeclaredThatLeads).step + 2,
        ["DeclaredThatLeads.may_campaign"],
    )


class NeverVotes(Raft):
    def has_vote_for(self, state: core.ServerState, candidate: int) -> bool:
        return False


class AsksTwice(Raft):
    def handle_election_timeout(self, state: core.ServerState) -> core.Step:
        after, outputs = super().handle_election_timeout(state)
        return core.Step(after, (*outputs, *(output for output in outputs if isinstance(output, core.Send))))


@pytest.mark.parametrize(
    ("design", "comparison"),
    [(AsksTwice, "the rule of AsksTwice"), (NeverLeads, "the original rule")],  # a transfer to s2 never ends
)
def test_a_stuck_run_is_compared_with_the_design_if_that_recovers(design: type[Raft], comparison: str) -> None:
    rules = derived(design, has_vote_for=NeverVotes.has_vote_for)
    report = " ".join(str(check_raft(rules=rules, terms=1, writes=0, properties=["Liveness Under Synchrony"])).split())
    assert "Changed rule: Derived.has_vote_for" in report
    assert f"with {comparison}, it sends RequestVoteResponse" in report
    assert "handle_election_timeout" not in report
