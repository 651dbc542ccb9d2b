"""Bugs that need an unusual combination of bounds. They were written before the sampled runs, to measure them."""

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft


class OversizedEntryAfterSnapshotIsNeverSent(Raft):
    """The exception for an entry above the byte limit is missing right after a snapshot."""

    def entries_from(self, log, next_index, limit):
        term, entries = super().entries_from(log, next_index, limit)
        is_oversized = bool(entries) and len(entries[0].command or b"") > self.max_append_bytes
        return term, () if is_oversized and 1 < next_index == log.first_index else entries


class FullBatchCommitsTheWholeLog(Raft):
    """A follower takes a full message of several entries to mean that its whole log matches."""

    def handle_append_entries(self, state, leader, request):
        after, outputs = super().handle_append_entries(state, leader, request)
        is_accepted = any(isinstance(sent, core.Send) and sent.message.success for sent in outputs)
        if is_accepted and len(request.entries) == self.max_append_entries > 1:
            after = replace(
                after, commit_index=max(after.commit_index, min(request.leader_commit, after.log.last_index))
            )
        return core.Step(after, outputs)


class LearnerThatIsFarBehindGetsNothing(Raft):
    """A learner that needs more than three messages waits for a snapshot, which nobody takes."""

    def entries_allowed(self, leader, follower):
        missing = leader.log.last_index - leader.match_index[follower]
        is_learner = follower in self.configuration(leader).learners
        return 0 if is_learner and missing > 3 * self.max_append_entries else super().entries_allowed(leader, follower)


class JointSnapshotForgetsLearners(Raft):
    def compacted_log(self, log, index, content):
        members = log.configuration_at(index)
        if members and members.outgoing:
            members = replace(members, learners=frozenset())
        return log.compacted_to(core.Snapshot(index, log.term_at(index), content, members))


class HintSkipsAWholeBatch(Raft):
    """After a long conflict, the leader backs up too little, and repeats the same probe."""

    def next_index_after_rejection(self, state, response):
        next_index = super().next_index_after_rejection(state, response)
        is_long = response.conflict_term and response.index - next_index >= 2
        return response.index + 1 if is_long else next_index


class ThirdPendingReadIsDropped(Raft):
    def start_read(self, state, origin, request_id):
        if len(state.pending_reads) >= 2 and origin != state.id:
            return core.Step(state, (core.Send(origin, core.ReadIndexResponse(state.current_term, request_id, 0)),))
        return super().start_read(state, origin, request_id)


class FifthTermForgetsTheVote(Raft):
    def start(self, server, disk=core.EMPTY_DISK):
        return super().start(server, replace(disk, voted_for=None) if disk.current_term >= 5 else disk)


class SecondSnapshotDropsTheSuffix(Raft):
    def installed_log(self, log, snapshot):
        return core.Log((), snapshot) if log.snapshot.last_included_index else super().installed_log(log, snapshot)


class RemovedServersCountForTheQuorum(Raft):
    """From the second removal on, the quorum is computed from all servers that were ever members."""

    def is_quorum(self, state, servers):
        members = self.configuration(state)
        if len(members.removed) >= 2:
            return len(members.voters.intersection(servers)) >= self.quorum(len(members.voters | members.removed))
        return super().is_quorum(state, servers)


class PreCandidateWithASnapshotAndAChangeNeverWins(Raft):
    def counts_vote(self, state, response):
        is_stuck = state.role is core.Role.PRE_CANDIDATE and state.log.snapshot.configuration and state.log.changes
        return not is_stuck and super().counts_vote(state, response)


class ChangeAfterAFullMessageIsNeverSent(Raft):
    """With a tiny byte limit, a membership change that follows a write is omitted of every message."""

    def entries_from(self, log, next_index, limit):
        term, entries = super().entries_from(log, next_index, limit)
        previous = log.after(next_index - 2, 1) if next_index > log.first_index else ()
        follows_full = bool(previous) and len(previous[0].command or b"") >= self.max_append_bytes
        return term, () if follows_full and entries and entries[0].configuration and log.changes[0] > 2 else entries


class SixVotersCommitWithThreeDuringAChange(Raft):
    def index_held_by_quorum(self, state):
        voters = self.configuration(state).voters
        if len(voters) == 6 and state.log.changes:
            return sorted(state.match_index[voter] for voter in voters)[3]
        return super().index_held_by_quorum(state)
