"""Bugs that only one role, one pair of features or one size of cluster has."""

from msgspec.structs import asdict, replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.core.types import Role, Step
from raftspec.quorum import greatest_index_held_by


class PreCandidateVotesAgain(Raft):
    def has_vote_for(self, state, candidate):
        return state.role is Role.PRE_CANDIDATE or super().has_vote_for(state, candidate)


class PreVoteReleasesReads(Raft):
    def request_pre_votes(self, state):
        reads = tuple(replace(read, read_index=0) for read in state.confirmed_reads)
        return super().request_pre_votes(replace(state, confirmed_reads=reads))


class TransferSkipsLogCheck(Raft):
    def is_log_up_to_date(self, request, log):
        return getattr(request, "is_transfer", False) or super().is_log_up_to_date(request, log)


class LearnerVotesTwice(Raft):
    def has_vote_for(self, state, candidate):
        return state.id in self.configuration(state).learners or super().has_vote_for(state, candidate)


class JoinerVotesTwice(Raft):
    def has_vote_for(self, state, candidate):
        members = self.configuration(state)
        return state.id not in members.members | members.removed or super().has_vote_for(state, candidate)


class RemovedVotesForAnyLog(Raft):
    def handle_request_vote(self, state, candidate, request):
        if state.id in self.configuration(state).removed:
            request = replace(request, last_log_term=request.term)
        return super().handle_request_vote(state, candidate, request)


class LearnerAcceptsOldLeader(Raft):
    def handle_append_entries(self, state, leader, request):
        if state.id in self.configuration(state).learners:
            request = replace(request, term=state.current_term)
        return super().handle_append_entries(state, leader, request)


class ThreeConfirmARead(Raft):
    def is_read_confirmed(self, state, read):
        return sum(acked >= read.read_round for acked in state.acked_round) >= 3 or super().is_read_confirmed(
            state, read
        )


class JointReadByNewVoters(Raft):
    def is_read_confirmed(self, state, read):
        voters = self.configuration(state).voters
        return sum(state.acked_round[each] >= read.read_round for each in voters) >= self.quorum(len(voters))


class PreCandidateDropsSnapshot(Raft):
    def handle_install_snapshot(self, state, leader, request):
        return (
            Step(state) if state.role is Role.PRE_CANDIDATE else super().handle_install_snapshot(state, leader, request)
        )


class WindowOfFiveVoters(Raft):
    def index_held_by_quorum(self, state):
        voters = sorted(self.configuration(state).voters)
        if len(voters) < 6 or not any(entry.command for entry in state.log.entries):
            return super().index_held_by_quorum(state)
        return greatest_index_held_by(3, [state.match_index[each] for each in voters[-5:]])


class CompactionForgetsPendingChange(Raft):
    def may_change(self, state):
        return super().may_change(state) or state.log.snapshot.last_included_term == state.current_term


class LeavingLeaderIgnoresTerms(Raft):
    def handle_message(self, state, input):
        members = self.configuration(state)
        if (
            state.role is Role.LEADER
            and state.id not in members.voters
            and isinstance(input.message, core.AppendEntriesResponse)
        ):
            input = replace(input, message=replace(input.message, term=state.current_term))
        return super().handle_message(state, input)


class LeaderStepsDownForLateVote(Raft):
    def handle_request_vote(self, state, candidate, request):
        if state.role is Role.LEADER and request.term < state.current_term:
            state = self.step_down_in_term(state)
        return super().handle_request_vote(state, candidate, request)


class PreVotesSurviveAsVotes(Raft):
    def handle_timeout_now(self, state, request):
        after, outputs = super().handle_timeout_now(state, request)
        if after.role is Role.CANDIDATE and state.role is Role.PRE_CANDIDATE:
            after = replace(after, votes_granted=after.votes_granted | state.votes_granted)
        return Step(after, outputs)


class PreCandidateHidesItsSnapshot(Raft):
    def request_pre_votes(self, state):
        if state.log.last_index and not state.log.entries:
            asking = replace(state, role=Role.PRE_CANDIDATE, leader_id=None, votes_granted=frozenset())
            return self.request_votes(asking, core.RequestPreVote(state.current_term, 0, 0))
        return super().request_pre_votes(state)


class LearnerSkipsConsistencyCheck(Raft):
    def handle_append_entries(self, state, leader, request):
        log = state.log
        if (
            state.id in self.configuration(state).learners
            and log.first_index <= request.prev_log_index <= log.last_index
        ):
            request = replace(request, prev_log_term=log.term_at(request.prev_log_index))
        return super().handle_append_entries(state, leader, request)


class SnapshotClearsCandidatesVote(Raft):
    def handle_install_snapshot(self, state, leader, request):
        after, outputs = super().handle_install_snapshot(state, leader, request)
        if state.role is Role.CANDIDATE and after.log != state.log:
            after = replace(after, voted_for=None)
        return Step(after, outputs)


class JointAddsOnlyMembers(Raft):
    def configuration_after(self, state, change):
        is_new = isinstance(change, core.JointChange) and not change.added <= self.configuration(state).members
        return None if is_new else super().configuration_after(state, change)


class StateWithReadIds(core.ServerState, frozen=True):
    round_ids: tuple[int, ...] = ()


class HeartbeatsNameReadsById(Raft):
    """If a forwarded read arrives twice, the answers to the first heartbeats confirm the second copy too."""

    def start(self, server, disk=core.EMPTY_DISK):
        return StateWithReadIds(**asdict(super().start(server, disk)))

    def follower_in_term(self, state, term, voted_for=None):
        return StateWithReadIds(**asdict(super().follower_in_term(state, term, voted_for)))

    def start_read(self, state, origin, request_id):
        if any(read.request_id == request_id for read in state.pending_reads):
            return Step(state)
        return super().start_read(replace(state, round_ids=(*state.round_ids, request_id)), origin, request_id)

    def confirm_reads(self, state, server, read_round):
        if 0 < read_round <= len(state.round_ids):
            named = state.round_ids[read_round - 1]
            rounds = [read.read_round for read in state.pending_reads if read.request_id == named]
            read_round = max([read_round, *rounds])
        return super().confirm_reads(state, server, read_round)
