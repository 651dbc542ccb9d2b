"""The model has the core's whole contract: its outputs, all inputs of a driver, and progress."""

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import check
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.mutants.contract import without
from raftproof.checking.raft.properties import property_named
from raftproof.checking.raft.rules_loader import design_of
from tests.checker.proving.liveness.stuck_rules import AnswersTheNextRound, SaysNoConflict
from tests.support.sizes import sized


class AppliesTwice(Raft):
    def order_outputs(self, writes, others):
        return (*writes, *others, *(output for output in others if isinstance(output, core.Apply)))


class AnswersBeforeApplying(Raft):
    def order_outputs(self, writes, others):
        return (*writes, *sorted(others, key=lambda output: not isinstance(output, core.ReadReady)))


class SnapshotHasCurrentTerm(Raft):
    def handle_compact(self, state, request):
        log = super().handle_compact(state, request).state.log
        snapshot = replace(log.snapshot, last_included_term=state.current_term)
        return core.Step(replace(state, log=replace(log, snapshot=snapshot)))


class VoteKeepsTimer(Raft):
    def handle_request_vote(self, state, candidate, request):
        return without(super().handle_request_vote(state, candidate, request), core.ResetElectionTimer)


class ElectionKeepsTimer(Raft):
    def start_election(self, state, is_transfer=False):
        return without(super().start_election(state, is_transfer), core.ResetElectionTimer)


class RefusalResetsTimer(Raft):
    def handle_request_vote(self, state, candidate, request):
        after, outputs = super().handle_request_vote(state, candidate, request)
        return core.Step(after, (*outputs, core.ResetElectionTimer()))


class ForgetsItsLeader(Raft):
    def recognize_leader(self, state, leader):
        return replace(super().recognize_leader(state, leader), leader_id=None)


class NeverSticky(Raft):
    def ignores_candidate(self, input):
        return False


class SkipsPreVote(Raft):
    def request_pre_votes(self, state):
        return self.start_election(state)


class FollowerSendsHeartbeats(Raft):
    def handle_heartbeat_timeout(self, state):
        if state.role is core.Role.LEADER or not state.current_term:
            return super().handle_heartbeat_timeout(state)
        return core.Step(state, (core.Send(1 - state.id, core.AppendEntries(state.current_term, 0, 0)),))


class CandidateAppends(Raft):
    def handle_client_request(self, state, request):
        if state.role is core.Role.CANDIDATE:
            return core.Step(replace(state, log=state.log.extended((core.Entry(state.current_term, request.command),))))
        return super().handle_client_request(state, request)


class DropsCommand(Raft):
    def replicate(self, state, command, change=None):
        return super().replicate(state, None, change)


class NeverUpdatesMembers(Raft):
    def configuration_after(self, state, change):
        after = super().configuration_after(state, change)
        return None if after == self.configuration(state) else after


class IgnoresOldSnapshot(Raft):
    """The old leader never learns the newer term."""

    def handle_install_snapshot(self, state, leader, request):
        is_old = request.term < state.current_term
        return core.Step(state) if is_old else super().handle_install_snapshot(state, leader, request)


class NeverTransfers(Raft):
    def may_take_over(self, state, follower):
        return False


TWO = Bounds(servers=2, terms=1, writes=0)
ONE_THEN_OTHER = {1: 0, 2: 1}
TIMER = "Election Timer Is Reset Correctly"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variant", "name", "bounds"),
    sized(
        [
            (AppliesTwice, "Applies Committed Entries in Order", TWO),
            (SnapshotHasCurrentTerm, "Snapshots Match Their Entries", Bounds(servers=2, writes=0, compactions=1)),
            (VoteKeepsTimer, TIMER, TWO),
            (ElectionKeepsTimer, TIMER, TWO),
            (RefusalResetsTimer, TIMER, TWO),
            (ForgetsItsLeader, TIMER, TWO),
            (NeverSticky, "No Disruptive Election", Bounds(servers=2, terms=1, writes=0, pre_vote=True)),
            (SkipsPreVote, "No Disruptive Election", Bounds(servers=2, terms=1, writes=0, pre_vote=True)),
            (FollowerSendsHeartbeats, "Refines the Specification", Bounds(servers=2, terms=1, writes=0, heartbeats=1)),
            (CandidateAppends, "Refines the Specification", Bounds(servers=2, terms=1)),
            (DropsCommand, "Requests Are Executed Faithfully", Bounds(servers=2, terms=1)),
            (SaysNoConflict, "Messages Keep Their Limits", TWO),
            (AnswersTheNextRound, "Messages Keep Their Limits", TWO),
            (NeverUpdatesMembers, "Liveness Under Synchrony", TWO),
            (NeverTransfers, "Liveness Under Synchrony", TWO),
        ],
        plus=[
            (AnswersBeforeApplying, "Linearizable Reads", Bounds(terms=1, writes=0, reads=1, forwarding=True)),
            (
                IgnoresOldSnapshot,
                "Liveness Under Synchrony",
                Bounds(writes=0, compactions=1, candidates=ONE_THEN_OTHER),
            ),
        ],
    ),
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_a_breach_violates_its_property_and_raft_does_not(variant: type[Raft], name: str, bounds: Bounds) -> None:
    found = check(raft_system(bounds, variant), [property_named(name, bounds, design_of(variant))]).counterexample
    assert found is not None
    assert found.violated == name
    assert check(raft_system(bounds), [property_named(name, bounds)]).verdict == "holds"


def test_a_leaders_first_entry_is_not_mistaken_for_a_vote() -> None:
    """A candidate that has also voted for its last voter changes its durable state on winning, but casts no vote."""

    class VotesTwice(Raft):
        def has_vote_for(self, state, candidate):
            return True

    properties = [property_named(name, TWO, design_of(VotesTwice)) for name in (TIMER, "Election Safety")]
    found = check(raft_system(TWO, VotesTwice), properties, mode="reference").counterexample
    assert found is not None
    assert found.violated == "Election Safety"
