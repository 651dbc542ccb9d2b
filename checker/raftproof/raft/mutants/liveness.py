"""Mutants that break no safety property, but leave a cluster, a server or a request stuck."""

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.raft.bounds import Bounds
from raftproof.raft.mutants.catalogue import ONLY_LIVENESS, mutant
from raftspec import properties

# Availability: a majority can never commit a write again

PRE_VOTE = Bounds(terms=2, writes=0, pre_vote=True)


@mutant(
    properties.AVAILABILITY, PRE_VOTE, "etcd #8243 and #8501, openraft #1796, rabbitmq/ra #439", invisible=ONLY_LIVENESS
)
class PreVoteKeepsTerm(Raft):
    """A pre-vote does not spread a newer term: the longer log and the later term refuse each other forever."""

    def handle_message(self, state: core.ServerState, input: core.Receive) -> core.Step:
        request = input.message
        if not isinstance(request, core.RequestPreVote):
            return super().handle_message(state, input)
        is_granted = request.term >= state.current_term and self.is_log_up_to_date(request, state.log)
        response = core.Send(input.sender, core.PreVoteResponse(request.term, vote_granted=True))
        return core.Step(state, (response,) if is_granted else ())


@mutant(properties.AVAILABILITY, PRE_VOTE, "canonical/raft #279", invisible=ONLY_LIVENESS)
class PreVoteInOldTerm(Raft):
    """A server does not adopt the newer term of a pre-vote, so it grants no pre-vote that counts."""

    def handle_message(self, state: core.ServerState, input: core.Receive) -> core.Step:
        is_pre_vote = isinstance(input.message, core.RequestPreVote | core.PreVoteResponse)
        is_ignored = is_pre_vote and input.message.term > state.current_term
        return core.Step(state) if is_ignored else super().handle_message(state, input)


@mutant(properties.AVAILABILITY, PRE_VOTE, "hashicorp/raft #606 and #609", invisible=ONLY_LIVENESS)
class StaysWithDeadLeader(Raft):
    """A server refuses pre-votes while it knows a leader, and knows it forever."""

    def request_pre_votes(self, state: core.ServerState) -> core.Step:
        after, outputs = super().request_pre_votes(state)
        return core.Step(replace(after, leader_id=state.leader_id), outputs)

    def handle_request_pre_vote(self, state: core.ServerState, sender: int, request: core.RequestPreVote) -> core.Step:
        return super().handle_request_pre_vote(state, sender, request) if state.leader_id is None else core.Step(state)


@mutant(properties.AVAILABILITY, Bounds(servers=2, terms=2, writes=0), "RaftOS #30", invisible=ONLY_LIVENESS)
class CommitScanStops(Raft):
    """A leader commits nothing while the next entry is of an earlier term."""

    def leader_commit_index(self, state: core.ServerState) -> int:
        is_old = any(entry.term != state.current_term for entry in state.log.after(state.commit_index, 1))
        return state.commit_index if is_old else super().leader_commit_index(state)


@mutant(
    properties.AVAILABILITY,
    Bounds(servers=2, terms=1, writes=0, changes=2, spares=1, learners=True),
    "raft-rs #57, etcd PR #10998",
    invisible=ONLY_LIVENESS,
)
class LearnerRefusesVote(Raft):
    """A server that has not heard of its promotion refuses to vote."""

    def handle_request_vote(self, state: core.ServerState, candidate: int, request: core.RequestVote) -> core.Step:
        is_voter = state.id in self.configuration(state).voters
        return super().handle_request_vote(state, candidate, request) if is_voter else core.Step(state)


LOST_PROMOTION = Bounds(
    writes=0, changes=2, spares=1, learners=True, promotions_only=True, candidates={1: 0, 2: 1}, cut=((0, 2), (2, 3))
)


@mutant(properties.AVAILABILITY, LOST_PROMOTION, "an earlier version of this core", invisible=ONLY_LIVENESS)
class LearnerNeverCampaigns(Raft):
    """A learner with the best log refuses a candidate that needs its vote, and never campaigns itself."""

    def must_campaign(self, state: core.ServerState, request: core.VoteRequest) -> bool:
        return False


@mutant(
    properties.AVAILABILITY,
    Bounds(servers=1, terms=2, writes=0, changes=2, spares=1, crashes=1),
    "an earlier version of this core",
    invisible=ONLY_LIVENESS,
)
class RemovedLeaderNeverCampaigns(Raft):
    """A removed server campaigns only if it is a voter at its commit index, which a restart can lose."""

    def may_campaign(self, state: core.ServerState) -> bool:
        committed = state.log.configuration_at(state.commit_index) or self.first_configuration
        if state.id in self.configuration(state).removed:
            return state.id in committed.all_voters
        return super().may_campaign(state)


# Liveness Under Synchrony: even a synchronous network does not help


@mutant(properties.LIVENESS, Bounds(terms=1, writes=1, compactions=1), "scylladb #9552", invisible=ONLY_LIVENESS)
class RejectBehindSnapshot(Raft):
    """A request that begins inside the snapshot is rejected; the leader ignores that."""

    def log_matches(self, log: core.Log, prev_log_index: int, prev_log_term: int) -> bool:
        is_inside = 0 < prev_log_index < log.snapshot.last_included_index
        return not is_inside and super().log_matches(log, prev_log_index, prev_log_term)

    def conflict_hint(self, log: core.Log, prev_log_index: int) -> tuple[int, int]:
        if prev_log_index < log.snapshot.last_included_index:
            return prev_log_index, 0
        return super().conflict_hint(log, prev_log_index)


@mutant(
    properties.LIVENESS,
    Bounds(servers=1, terms=1, writes=0, changes=1, spares=1, learners=True),
    "etcd #10589",
    invisible=ONLY_LIVENESS,
)
class LearnerReadStaysAtLeader(Raft):
    """The only voter treats every read as its own, so a learner gets no answer."""

    def start_read(self, state: core.ServerState, origin: int, request_id: int) -> core.Step:
        is_alone = self.configuration(state).voters == {state.id}
        return super().start_read(state, state.id if is_alone else origin, request_id)


@mutant(properties.LIVENESS, Bounds(terms=1, writes=0), "etcd #5451", invisible=ONLY_LIVENESS)
class StickinessBlocksTransfer(Raft):
    """Servers that hear a leader also ignore the successor that it has chosen."""

    def ignores_candidate(self, input: core.Receive) -> bool:
        return input.hears_leader and isinstance(input.message, core.VoteRequest)


@mutant(properties.LIVENESS, Bounds(terms=1, writes=0), "noraft #24", invisible=ONLY_LIVENESS)
class FollowsOnlyItsCandidate(Raft):
    """A server that has voted for another one ignores the leader of the term."""

    def handle_append_entries(self, state: core.ServerState, leader: int, request: core.AppendEntries) -> core.Step:
        if request.term == state.current_term and state.voted_for not in (None, leader):
            return core.Step(state)
        return super().handle_append_entries(state, leader, request)


@mutant(
    properties.LIVENESS, Bounds(terms=2, writes=1, candidates={1: 0, 2: 1}), "old-raft-rs #97", invisible=ONLY_LIVENESS
)
class PipelineUndoesBackoff(Raft):
    """Next_index goes back by one, and sending moves it to the end again."""

    def handle_rejection(
        self, state: core.ServerState, follower: int, response: core.AppendEntriesResponse
    ) -> core.Step:
        if not self.counts_rejection(state, follower, response):
            return core.Step(state)
        probing = replace(state, next_index=core.with_item(state.next_index, follower, response.index))
        return core.Step(state, (self.send_append_or_snapshot(probing, follower),))
