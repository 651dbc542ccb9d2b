"""Mutants that break no safety property, but leave a cluster, a server or a request stuck."""

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.mutants.catalogue import ONLY_LIVENESS, mutant
from raftspec import properties

# A majority can never commit a write again

PRE_VOTE = Bounds(terms=2, writes=0, pre_vote=True)


@mutant(
    properties.RECOVERY, PRE_VOTE, "etcd #8243 and #8501, openraft #1796, rabbitmq/ra #439", invisible=ONLY_LIVENESS
)
class PreVoteKeepsTerm(Raft):
    """Servers do not learn newer terms during PreVote, so two servers can refuse each other's pre-votes forever."""

    def handle_message(self, state: core.ServerState, input: core.Receive) -> core.Step:
        request = input.message
        if not isinstance(request, core.RequestPreVote):
            return super().handle_message(state, input)
        is_granted = request.term >= state.current_term and self.is_log_up_to_date(request, state.log)
        response = core.Send(input.sender, core.PreVoteResponse(request.term, vote_granted=True))
        return core.Step(state, (response,) if is_granted else ())


@mutant(properties.RECOVERY, PRE_VOTE, "canonical/raft #279", invisible=ONLY_LIVENESS)
class PreVoteInOldTerm(Raft):
    """A server stays in its old term when a PreVote message shows that the sender is already in a newer term."""

    def handle_message(self, state: core.ServerState, input: core.Receive) -> core.Step:
        is_pre_vote = isinstance(input.message, core.RequestPreVote | core.PreVoteResponse)
        is_ignored = is_pre_vote and input.message.term > state.current_term
        return core.Step(state) if is_ignored else super().handle_message(state, input)


@mutant(properties.RECOVERY, PRE_VOTE, "hashicorp/raft #606 and #609", invisible=ONLY_LIVENESS)
class StaysWithDeadLeader(Raft):
    """A server never forgets a failed leader, and so refuses pre-votes forever."""

    def request_pre_votes(self, state: core.ServerState) -> core.Step:
        after, outputs = super().request_pre_votes(state)
        return core.Step(replace(after, leader_id=state.leader_id), outputs)

    def handle_request_pre_vote(self, state: core.ServerState, sender: int, request: core.RequestPreVote) -> core.Step:
        return super().handle_request_pre_vote(state, sender, request) if state.leader_id is None else core.Step(state)


@mutant(properties.LIVENESS, Bounds(servers=2, terms=2, writes=0), "RaftOS #30", invisible=ONLY_LIVENESS)
class CommitScanStops(Raft):
    """A leader never commits anything if its first uncommitted entry is from an earlier term."""

    def leader_commit_index(self, state: core.ServerState) -> int:
        is_old = any(entry.term != state.current_term for entry in state.log.after(state.commit_index, 1))
        return state.commit_index if is_old else super().leader_commit_index(state)


@mutant(
    properties.RECOVERY,
    Bounds(servers=2, terms=1, writes=0, changes=2, spares=1, learners=True),
    "raft-rs #57, etcd PR #10998",
    invisible=ONLY_LIVENESS,
)
class LearnerRefusesVote(Raft):
    """A promoted learner refuses to vote until it has heard of its promotion."""

    def handle_request_vote(self, state: core.ServerState, candidate: int, request: core.RequestVote) -> core.Step:
        is_voter = state.id in self.configuration(state).voters
        return super().handle_request_vote(state, candidate, request) if is_voter else core.Step(state)


LOST_PROMOTION = Bounds(
    writes=0, changes=2, spares=1, learners=True, promotions_only=True, candidates={1: 0, 2: 1}, cut=((0, 2), (2, 3))
)


@mutant(properties.RECOVERY, LOST_PROMOTION, "an earlier version of this implementation", invisible=ONLY_LIVENESS)
class LearnerNeverCampaigns(Raft):
    """A learner whose promotion is pending can block every other candidate, but never starts an election itself."""

    def must_campaign(self, state: core.ServerState, request: core.VoteRequest) -> bool:
        return False


@mutant(
    properties.LIVENESS,
    Bounds(servers=1, terms=2, writes=0, changes=2, spares=1, crashes=1),
    "an earlier version of this implementation",
    invisible=ONLY_LIVENESS,
)
class RemovedLeaderNeverCampaigns(Raft):
    """A server that is being removed may stop campaigning after a restart, although the cluster still needs it."""

    def may_campaign(self, state: core.ServerState) -> bool:
        committed = state.log.configuration_at(state.commit_index) or self.first_configuration
        if state.id in self.configuration(state).removed:
            return state.id in committed.all_voters
        return super().may_campaign(state)


# Liveness Under Synchrony: even a synchronous network does not help


@mutant(properties.LIVENESS, Bounds(terms=1, writes=1, compactions=1), "scylladb #9552", invisible=ONLY_LIVENESS)
class RejectBehindSnapshot(Raft):
    """A follower rejects an AppendEntries that starts in the compacted part of its log, and never catches up."""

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
    """A leader that is the only voter never replies to the reads that a learner forwards to it."""

    def start_read(self, state: core.ServerState, origin: int, request_id: int) -> core.Step:
        is_alone = self.configuration(state).voters == {state.id}
        return super().start_read(state, state.id if is_alone else origin, request_id)


@mutant(properties.LIVENESS, Bounds(terms=1, writes=0), "etcd #5451", invisible=ONLY_LIVENESS)
class StickinessBlocksTransfer(Raft):
    """Servers that have recently heard from a leader ignore vote requests, even during a leadership transfer."""

    def ignores_candidate(self, input: core.Receive) -> bool:
        return input.hears_leader and isinstance(input.message, core.VoteRequest)


@mutant(properties.LIVENESS, Bounds(terms=1, writes=0), "noraft #24", invisible=ONLY_LIVENESS)
class FollowsOnlyItsCandidate(Raft):
    """A server that voted for a losing candidate ignores the leader that won the election."""

    def handle_append_entries(self, state: core.ServerState, leader: int, request: core.AppendEntries) -> core.Step:
        if request.term == state.current_term and state.voted_for not in (None, leader):
            return core.Step(state)
        return super().handle_append_entries(state, leader, request)


@mutant(
    properties.LIVENESS, Bounds(terms=2, writes=1, candidates={1: 0, 2: 1}), "old-raft-rs #97", invisible=ONLY_LIVENESS
)
class PipelineUndoesBackoff(Raft):
    """A leader forgets that it has lowered next_index, so a follower that is far behind never catches up."""

    def handle_rejection(
        self, state: core.ServerState, follower: int, response: core.AppendEntriesResponse
    ) -> core.Step:
        if not self.counts_rejection(state, follower, response):
            return core.Step(state)
        probing = replace(state, next_index=core.with_item(state.next_index, follower, response.index))
        return core.Step(state, (self.send_append_or_snapshot(probing, follower),))
