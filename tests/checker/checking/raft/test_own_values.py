"""A variant's own fields and messages are checked like the core's, and what the model lacks is never a violation."""

import json
from pathlib import Path
from typing import NamedTuple

import pytest
from msgspec.structs import asdict, replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.design import Design, ServerId
from raftproof import check
from raftproof.checking.engine import Event
from raftproof.checking.engine.counterexamples import counterexample
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.symmetry import AsymmetryError
from raftproof.checking.raft import Bounds, raft_properties, raft_system
from raftproof.checking.raft.liveness.markov_chain import UnsuitableTimersError, close_term_gaps
from raftproof.checking.raft.liveness.synchrony import SynchronousCluster
from raftproof.checking.raft.liveness.timed_cluster import TimedState
from raftproof.checking.raft.macro_steps import MacroStepRun
from raftproof.checking.raft.process import Crash, CrashWithin
from raftproof.checking.raft.properties import safety
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.symmetry import permute_server
from raftproof.checking.report import counterexample_file
from raftproof.common.errors import ModelError
from raftproof.model import Deliver, PropertyKind
from raftspec import properties
from tests.support.fortification import (
    CommitsOnSupport,
    ForgetsToPersist,
    Fortification,
    Fortified,
    Fortify,
    SupportIsVolatile,
)

SMALL = Bounds(servers=2, terms=1, writes=0, crashes=1, candidates={1: 0})


def violated(rules: type[Raft], bounds: Bounds = SMALL, only: str | None = None) -> str | None:
    checked = [one for one in safety(bounds, rules) if one.kind is PropertyKind.ALWAYS and only in (None, one.name)]
    result = check(raft_system(bounds, rules), checked, mode="reference", symmetry=False)
    assert result.counterexample or result.complete
    return result.counterexample and result.counterexample.violated


def after_election(rules: type[Raft], bounds: Bounds = SMALL) -> MacroStepRun:
    """Return a run in which s0 is elected. Its first entry has not arrived, but its own messages have."""
    run = MacroStepRun(Semantics(raft_system(bounds, rules)), bounds)
    run.campaign(0, range(bounds.servers))
    return run


def sends_when_elected(*outputs: object) -> type[Raft]:
    class Sends(Raft):
        def become_leader(self, state):
            leader, usual = super().become_leader(state)
            return core.Step(leader, (*usual, *outputs))

    return Sends


# Durable fields


class Remembering(core.ServerState, frozen=True):
    has_met_leader: bool = False


class Write(core.Persist, frozen=True):
    has_met_leader: bool = False


class RemembersByHand(Raft):
    def start(self, server, disk=core.EMPTY_DISK):
        has_met_leader = getattr(disk, "has_met_leader", False)
        return Remembering(**asdict(super().start(server, disk)), has_met_leader=has_met_leader)

    def follower_in_term(self, state, term, voted_for=None):
        return replace(state, **asdict(super().follower_in_term(state, term, voted_for)))

    def step_down_in_term(self, state):
        return replace(super().step_down_in_term(state), has_met_leader=True)

    def durable_writes(self, before, after):
        writes = super().durable_writes(before, after)
        if not writes and before.has_met_leader != after.has_met_leader:
            writes = (core.Persist(after.current_term, after.voted_for, after.log.last_index + 1),)
        return tuple(Write(**asdict(write), has_met_leader=after.has_met_leader) for write in writes)


class WritesOnlyWithOtherChanges(RemembersByHand):
    def durable_writes(self, before, after):
        return super().durable_writes(before, after) if core.durable(before) != core.durable(after) else ()


class WritesLast(Fortification):
    def order_outputs(self, writes, others):
        return (
            (*others, *writes)
            if writes and not writes[0].entries and dict(writes[0].own)["supports"] == 0
            else (*writes, *others)
        )


STEPS_DOWN = Bounds(servers=1, terms=1, writes=0, crashes=1, quorum_timeouts=1)


@pytest.mark.slow
def test_design_holds_with_crash_points_and_lost_entries() -> None:
    bounds = Bounds(servers=2, terms=1, writes=0, crashes=1, candidates={1: 0}, crash_points=True, lost_entries=True)
    assert violated(Fortification, bounds) is None


def test_durable_field_survives_a_crash_and_a_volatile_one_does_not() -> None:
    run = after_election(Fortification)
    assert (run.server(1).supports, run.server(0).supporters) == (0, {1})
    run.give(1, Crash())
    assert run.server(1).supports == 0
    run = after_election(SupportIsVolatile)
    run.give(1, Crash())
    assert (run.server(1).current_term, run.server(1).supports) == (1, None)


@pytest.mark.parametrize(("rules", "forgets"), [("SupportIsVolatile", True), ("Fortification", False)])
def test_a_report_names_the_own_field_that_a_crash_loses(rules: str, forgets: bool) -> None:
    run = after_election(globals()[rules])
    run.give(1, Crash())
    found = counterexample(run.execution.semantics, properties.ELECTION_SAFETY.name, run.events)
    crash = counterexample_file.narrated(found, run.bounds, design_of(f"tests.support.fortification:{rules}")).steps[-1]
    assert crash.text.endswith("; it forgets supports=s0") is forgets


def test_field_in_a_subclass_of_persist_survives_a_crash() -> None:
    run = after_election(RemembersByHand, STEPS_DOWN)
    run.give(0, core.CheckQuorum())
    run.give(0, Crash())
    assert run.server(0).has_met_leader
    assert violated(RemembersByHand, STEPS_DOWN) is None


@pytest.mark.parametrize("name", [properties.PERSIST_FIRST.name, properties.DISK_HOLDS_DURABLE_STATE.name])
@pytest.mark.parametrize(("rules", "bounds"), [(ForgetsToPersist, SMALL), (WritesOnlyWithOtherChanges, STEPS_DOWN)])
def test_unwritten_field_is_found(rules: type[Raft], bounds: Bounds, name: str) -> None:
    assert violated(rules, bounds, name) == name


def test_crash_point_loses_a_field_that_is_written_after_the_answer() -> None:
    bounds = Bounds(servers=2, terms=1, writes=0, crashes=1, candidates={1: 0}, crash_points=True)
    run = MacroStepRun(Semantics(raft_system(bounds, WritesLast)), bounds)
    run.give(0, core.ElectionTimeout(), (0, 1), until=lambda: run.server(0).role is core.Role.LEADER)
    run.give(1, CrashWithin(1))
    assert run.give(1, Deliver(0, Fortify(1, 0)))
    assert run.server(1).supports is None
    assert violated(WritesLast) == properties.PERSIST_FIRST.name


class SupportsItself(Fortification):
    def become_leader(self, state):
        return super().become_leader(replace(state, supports=state.id))


@pytest.mark.parametrize(("rules", "losses"), [(Fortification, {0, 1, 2}), (SupportsItself, {0, 1})])
def test_crash_loses_entries_unless_they_were_written_with_an_own_field(rules: type[Raft], losses: set[int]) -> None:
    run = after_election(rules, Bounds(servers=2, terms=1, writes=1, crashes=1, lost_entries=True))
    run.write(0)
    inputs = run.execution.semantics.inputs(0, run.execution.processes[0])
    assert {input.lost_entries for input in inputs if isinstance(input, Crash)} == losses


class QuorumFromDisk(Fortification):
    def is_quorum(self, state, servers):
        return super().is_quorum(state, servers) or (state.role is core.Role.FOLLOWER and state.supports in servers)


def test_restarted_copy_has_the_durable_fields() -> None:
    assert violated(QuorumFromDisk, only=properties.DERIVED_STATE_FOLLOWS_THE_LOG.name) is None


# Own messages


class Hello(core.Value, frozen=True):
    term: int = 1


class Nudge(core.Value, frozen=True):
    read_round: int = 7  # the name means nothing to the checker


class IgnoresByHand(sends_when_elected(core.Send(1, Hello()), core.Send(1, Nudge()), core.Send(0, Nudge()))):
    def step(self, state, input):
        is_own = isinstance(input, core.Receive) and isinstance(input.message, Hello | Nudge)
        return core.Step(state) if is_own else super().step(state, input)


class CampaignsWhenNudged(Design, sends_when_elected(core.Send(1, Nudge()))):
    messages = (Nudge,)

    def handle_own_message(self, state, sender, message):
        return core.Step(state) if state.role is core.Role.LEADER else self.start_election(state)


class StaleFortifyResetsTimer(Fortification):
    def handle_own_message(self, state, sender, message):
        after, outputs = super().handle_own_message(state, sender, message)
        return core.Step(after, (*outputs, core.ResetElectionTimer()) if isinstance(message, Fortify) else outputs)


def test_ignored_messages_with_and_without_a_term_violate_nothing() -> None:
    assert violated(IgnoresByHand) is None


def test_effect_of_an_own_message_must_refine_the_specification() -> None:
    name = properties.REFINES_THE_SPECIFICATION.name
    assert violated(CommitsOnSupport, only=name) == name


def test_campaign_after_an_own_message_stays_within_the_bounds() -> None:
    assert after_election(CampaignsWhenNudged).server(1).current_term == 1
    assert after_election(CampaignsWhenNudged, Bounds(servers=2, terms=2, writes=0)).server(1).current_term == 2


@pytest.mark.slow
def test_only_a_current_own_message_may_reset_the_election_timer() -> None:
    bounds = Bounds(servers=2, terms=2, writes=0, crashes=0, candidates={1: 0, 2: 1})
    name = properties.ELECTION_TIMER_IS_RESET_CORRECTLY.name
    assert violated(Fortification, bounds, name) is None
    assert violated(StaleFortifyResetsTimer, bounds, name) == name


class WaitsForSupport(Fortification):
    def handle_client_request(self, state, request):
        is_ready = state.role is not core.Role.LEADER or state.supporters
        return super().handle_client_request(state, request) if is_ready else core.Step(state)


def test_liveness_runs_deliver_own_messages() -> None:
    rules = SMALL.raft(WaitsForSupport)
    nodes = Semantics(raft_system(SMALL, WaitsForSupport)).initial().processes
    assert SynchronousCluster(SMALL, rules).stuck_reason(nodes) is None


def test_markov_chain_does_not_renumber_terms_beside_an_own_number() -> None:
    class Knowing(Fortified, frozen=True):
        known_term: int = 0

    def closed(server: core.ServerState) -> int:
        return close_term_gaps(TimedState((server,), (frozenset(),)), [0]).servers[0].current_term

    assert closed(Knowing(0, current_term=5, supports=2)) == 1
    with pytest.raises(UnsuitableTimersError):
        closed(Knowing(0, current_term=5, known_term=4))


# Symmetry


class Promise(NamedTuple):
    term: int
    to: ServerId


class Nested(core.ServerState, frozen=True):
    promise: Promise | None = None
    pairs: frozenset[tuple[ServerId, int]] = frozenset()
    nobody: ServerId = -1


def test_only_declared_ids_are_renamed() -> None:
    renamed = permute_server(Nested(0, promise=Promise(1, 1), pairs=frozenset({(0, 0)})), (1, 0))
    assert renamed == Nested(1, promise=Promise(1, 0), pairs=frozenset({(1, 0)}))


class Untyped(core.ServerState, frozen=True):
    supports: int | None = None
    supporters: frozenset[int] = frozenset()


class HasUndeclaredIds(Fortification):
    state_class = Untyped


@pytest.mark.slow
def test_symmetry_is_used_for_declared_ids_and_refused_for_others() -> None:
    bounds = Bounds(servers=2, terms=1, writes=0, crashes=0)
    assert check(raft_system(bounds, Fortification), [], mode="abstraction").symmetry
    with pytest.raises(AsymmetryError):
        check(raft_system(bounds, HasUndeclaredIds), [], mode="abstraction")


# Limits of the model


class Stamped(core.Entry, frozen=True):
    stamp: int = 0


class Urgent(core.Send, frozen=True):
    pass


class Pair(NamedTuple):
    term: int


class Listing(core.Value, frozen=True):
    items: list[int]


def appends(entry: core.Entry) -> type[Raft]:
    class Appends(Raft):
        def append(self, state, _):
            return super().append(state, entry)

    return Appends


class WrapsSnapshots(Raft):
    def compacted_log(self, log, index, content):
        return super().compacted_log(log, index, b"v2" + content)


@pytest.mark.parametrize(
    ("rules", "reason"),
    [
        (appends(Stamped(1)), "Stamped, a subclass of Entry"),
        (appends(Stamped(1, stamp=3)), "Stamped, a subclass of Entry"),
        (sends_when_elected(Urgent(1, core.TimeoutNow(1))), "Urgent, a subclass of Send"),
        (sends_when_elected(Hello()), "the rules output Hello"),
        (sends_when_elected(core.Send(1, Pair(1))), "the rules send a Pair"),
        (sends_when_elected(core.Send(1, Listing([1]))), r"the field Listing.items is \[1\]"),
        (sends_when_elected(core.Send(1, Hello())), "list the message in their attribute `messages`"),
        (WrapsSnapshots, "changed the content of a snapshot"),
    ],
)
def test_unsupported_addition_is_refused(rules: type[Raft], reason: str) -> None:
    with pytest.raises(ModelError, match=reason):
        violated(rules, Bounds(servers=2, terms=1, writes=0, crashes=0, compactions=1, candidates={1: 0}))


@pytest.mark.parametrize("output", [None, core.Send(1, None), core.Send(1, core.TimeoutNow(None))])
def test_invalid_output_is_still_a_violation(output: object) -> None:
    assert violated(sends_when_elected(output)) is not None


def test_liveness_run_does_not_call_an_unsupported_addition_stuck() -> None:
    rules = appends(Stamped(1))
    nodes = Semantics(raft_system(SMALL, rules)).initial().processes
    with pytest.raises(ModelError):
        SynchronousCluster(SMALL, SMALL.raft(rules)).stuck_reason(nodes)


# Reports


@pytest.mark.slow
def test_saved_counterexample_shows_and_replays_own_messages(tmp_path: Path) -> None:
    rules = f"{CommitsOnSupport.__module__}:CommitsOnSupport"
    name = properties.REFINES_THE_SPECIFICATION.name
    checked = [one for one in raft_properties(SMALL) if one.name == name]
    found = check(raft_system(SMALL, CommitsOnSupport), checked, mode="reference").counterexample
    narration = counterexample_file.narrated(found, SMALL, design_of(rules))
    assert "Fortify(term=1, leader=s0)" in [message.text for message in narration.messages]
    assert narration.steps[3].changes[-1] == "supports: none → s0"
    assert narration.final_states()[1].own == {"supports": "s0", "supporters": "{}"}

    path = tmp_path / "found.json"
    path.write_text(json.dumps(counterexample_file.recorded(found, SMALL, design_of(rules), "0")))
    saved = counterexample_file.load(path)
    replayed = counterexample_file.replay(saved, rules)
    assert (replayed.violated, list(replayed.found.events)) == (name, list(found.events))
    assert Event(1, Deliver(0, Fortify(1, 0))) in found.events
    assert counterexample_file.replay(saved, rules.replace("CommitsOnSupport", "Fortification")).violated is None
    assert counterexample_file.replay(saved, "raftimpl.core:Raft").impossible == 4
