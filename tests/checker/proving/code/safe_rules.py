# mypy: ignore-errors
# ruff: noqa
"""Variants of Raft that are safe."""

from msgspec.structs import asdict, replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftspec.quorum import greatest_index_held_by

LEADER = core.Role.LEADER


class FlexibleQuorums(Raft):
    """With fixed members, half of an even number of voters commit: each majority that elects has one of them."""

    def configuration_after(self, state, change):
        return None

    def index_held_by_quorum(self, state):
        voters = self.configuration(state).voters
        return greatest_index_held_by((len(voters) + 1) // 2, [state.match_index[voter] for voter in voters])


class FollowersCommit(Raft):
    """Where the leader and one follower are a quorum, that follower commits an entry of the term as it stores it."""

    def configuration_after(self, state, change):
        return None

    def handle_append_entries(self, state, leader, request):
        after, outputs = super().handle_append_entries(state, leader, request)
        response = outputs[0].message
        if response.success and response.index > after.commit_index and self.is_quorum(after, {after.id, leader}):
            if after.log.term_at(response.index) == after.current_term:
                after = replace(after, commit_index=response.index)
        return core.Step(after, outputs)


class PatientState(core.ServerState, frozen=True):
    has_waited: bool = False


class WaitsItsTurn(Raft):
    """Leader priority with a field of its own: all servers but s0 let one election timeout pass."""

    def start(self, server, disk=core.EMPTY_DISK):
        return PatientState(**asdict(super().start(server, disk)))

    def follower_in_term(self, state, term, voted_for=None):
        return PatientState(**asdict(super().follower_in_term(state, term, voted_for)))

    def handle_election_timeout(self, state):
        if state.id > 0 and state.role is core.Role.FOLLOWER and not state.has_waited:
            return core.Step(replace(state, has_waited=True), (core.ResetElectionTimer(),))
        return super().handle_election_timeout(state)


class NoEntryAtElection(Raft):
    """Figure 2 as printed: a new leader sends heartbeats, and no no-op. Reads wait for a commit in its term."""

    def become_leader(self, state):
        leader = replace(state, role=LEADER, leader_id=state.id, votes_granted=frozenset())
        leader = self.with_followers(leader, self.number_of_ids(self.configuration(state)))
        leader = replace(
            leader,
            next_index=core.with_item(leader.next_index, state.id, 0),
            match_index=core.with_item(leader.match_index, state.id, state.log.last_index),
        )
        return core.Step(leader, self.broadcast(leader))

    def start_read(self, state, origin, request_id):
        return super().start_read(state, origin, request_id) if self.has_committed_in_term(state) else core.Step(state)


class StateWithNote(core.ServerState, frozen=True):
    note: int = 0


class HasAnUnusedField(Raft):
    """The field is lost with the next term."""

    def start(self, server, disk=core.EMPTY_DISK):
        return StateWithNote(**asdict(super().start(server, disk)))


class RankedRequest(core.RequestVote, frozen=True):
    priority: int = 0


class VotesByPriority(Raft):
    """An option, and a field in each request for a vote."""

    def __init__(self, *arguments, priority: int = 0, **keywords):
        super().__init__(*arguments, **keywords)
        if not 0 <= priority <= 100:
            raise ValueError(f"invalid priority {priority}")
        self.priority = priority

    def request_votes(self, candidate, request):
        if isinstance(request, core.RequestVote):
            request = RankedRequest(**asdict(request), priority=self.priority)
        return super().request_votes(candidate, request)

    def handle_request_vote(self, state, candidate, request):
        if request.priority < self.priority and request.term == state.current_term:
            return core.Step(state)
        return super().handle_request_vote(state, candidate, request)


class LeaderState(core.ServerState, frozen=True):
    missed: tuple[int, ...] = ()
    target: int | None = None


class OnlyLeadersHaveFields(Raft):
    def become_leader(self, state):
        return super().become_leader(LeaderState(**asdict(state)))

    def handle_check_quorum(self, state):
        if state.role is LEADER:
            state = replace(state, missed=(*state.missed, state.target or 0))
        return super().handle_check_quorum(state)


class ReliesOnItsField(WaitsItsTurn):
    """No leader has waited, but the proof knows only the type of the field."""

    def handle_check_quorum(self, state):
        assert not (state.role is LEADER and state.has_waited)
        return super().handle_check_quorum(state)


class AllElectOneCommits(Raft):
    def configuration_after(self, state, change):
        return None

    def is_quorum(self, state, servers):
        return self.configuration(state).voters <= frozenset(servers)

    def index_held_by_quorum(self, state):
        return max(state.match_index[voter] for voter in self.configuration(state).voters)
