"""Published designs in plain Python, without a formula. Each is followed by its unsafe twins."""

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.core.types import ResetElectionTimer, Role, Send, ServerState, Step, Value
from raftimpl.design import Design


class VoteWithCommit(core.RequestVoteResponse, frozen=True):
    commit_index: int = 0
    commit_term: int = 0


class CommitOnVote(Design):
    """As in raft-rs, the answer to a candidate names the voter's last committed entry."""

    def handle_request_vote(self, state, candidate, request):
        voter, outputs = super().handle_request_vote(state, candidate, request)
        return Step(voter, tuple(self.with_commit(voter, output) for output in outputs))

    def with_commit(self, voter, output):
        if not isinstance(output, Send):
            return output
        reply, index = output.message, voter.commit_index
        return Send(output.to, VoteWithCommit(reply.term, reply.vote_granted, index, voter.log.term_at(index)))

    def handle_vote_response(self, state, voter, response):
        if isinstance(response, VoteWithCommit) and state.role is not Role.LEADER and self.has_commit(state, response):
            state = replace(state, commit_index=response.commit_index)
        return super().handle_vote_response(state, voter, response)

    def has_commit(self, state, response):
        index = response.commit_index
        return index > state.commit_index and state.log.has_entry(index, response.commit_term)


class CommitOnVoteByIndex(CommitOnVote):
    def has_commit(self, state, response):
        return state.commit_index < response.commit_index <= state.log.last_index


class Heartbeat(Value, frozen=True):
    term: int
    commit: int


class EtcdHeartbeats(Design):
    """As in etcd, a heartbeat carries a commit index that the follower takes without looking at its log."""

    messages = (Heartbeat,)

    def handle_heartbeat_timeout(self, state):
        leader, outputs = super().handle_heartbeat_timeout(state)
        if state.role is not Role.LEADER:
            return Step(leader, outputs)
        beats = tuple(Send(to, Heartbeat(state.current_term, self.commit_for(state, to))) for to in self.peers(state))
        return Step(leader, outputs + beats)

    def commit_for(self, leader, follower):
        return min(leader.match_index[follower], leader.commit_index)

    def handle_own_message(self, state, sender, message):
        if message.term < state.current_term:
            return Step(state)
        follower = self.recognize_leader(state, sender)
        return Step(replace(follower, commit_index=max(state.commit_index, message.commit)), (ResetElectionTimer(),))


class UncappedHeartbeats(EtcdHeartbeats):
    def commit_for(self, leader, follower):
        return leader.commit_index

    def handle_own_message(self, state, sender, message):
        capped = replace(message, commit=min(message.commit, state.log.last_index))
        return super().handle_own_message(state, sender, capped)


class UncappedLater(UncappedHeartbeats):
    """No random run gets this far, so the guess that the receiver has the entries survives."""

    def commit_for(self, leader, follower):
        is_late = leader.current_term > 1_000
        return leader.commit_index if is_late else min(leader.match_index[follower], leader.commit_index)


class Accepting(ServerState, frozen=True):
    acc_term: int = 0


class AcceptedTerm(Design):
    """After CockroachDB's accTerm: a durable field says which leader's log the server's log is a prefix of."""

    state_class = Accepting
    durable_fields = ("acc_term",)

    def handle_append_entries(self, state, leader, request):
        follower, outputs = super().handle_append_entries(state, leader, request)
        follower = replace(follower, acc_term=self.accepted_term(state, follower, request))
        index = min(request.leader_commit, follower.log.last_index)
        if request.term == follower.current_term == follower.acc_term and index > follower.commit_index:
            return Step(replace(follower, commit_index=index), outputs)
        return Step(follower, outputs)

    def accepted_term(self, before, after, request) -> int:
        is_current = request.term == after.current_term
        is_accepted = is_current and self.log_matches(before.log, request.prev_log_index, request.prev_log_term)
        return request.term if is_accepted and self.syncs(after, request) else after.acc_term

    def syncs(self, follower, request) -> bool:
        return request.prev_log_index + len(request.entries) == follower.log.last_index


class SyncsOnAnyAppend(AcceptedTerm):
    def syncs(self, follower, request) -> bool:
        return True


class Counting(ServerState, frozen=True):
    checks: int = 0


class CountsChecks(Design):
    """Changes a durable field in a step that changes nothing else, and tells the others."""

    state_class = Counting
    durable_fields = ("checks",)
    messages = (Heartbeat,)

    def handle_check_quorum(self, state):
        after, outputs = super().handle_check_quorum(replace(state, checks=state.checks + 1))
        return Step(after, (*outputs, *(Send(to, Heartbeat(0, after.checks)) for to in self.peers(state))))


class WritesOnlyWithTheCore(CountsChecks):
    def durable_writes(self, before, after):
        return () if core.durable(before) == core.durable(after) else super().durable_writes(before, after)


class WritesTheOldValue(CountsChecks):
    def durable_writes(self, before, after):
        writes = super().durable_writes(before, after)
        return tuple(replace(write, own=(("checks", before.checks),)) for write in writes)


class SendsBeforeWriting(CountsChecks):
    def order_outputs(self, writes, others):
        first = tuple(output for output in others if isinstance(output, Send))
        return (*first, *writes, *(output for output in others if not isinstance(output, Send)))


class ForgetsAtRestart(CountsChecks):
    def start(self, server, disk=core.EMPTY_DISK):
        return replace(super().start(server, disk), checks=0)


class PostponesOwnWrites(CountsChecks):
    def may_write_last(self, disk, state):
        return super().may_write_last(core.DurableState(disk.current_term, disk.voted_for, disk.log), state)


class Waiting(ServerState, frozen=True):
    target: int = 100
    waited: bool = False


class Priorities(Design):
    """After SOFAJRaft: a server campaigns only when its priority reaches a target, which decays while no one leads."""

    state_class = Waiting

    def priority(self, server):
        return 100 if server == 0 else 80

    def handle_election_timeout(self, state):
        if state.role is Role.FOLLOWER and self.priority(state.id) < state.target:
            if not state.waited:
                return Step(replace(state, waited=True), (ResetElectionTimer(),))
            state = replace(state, waited=False, target=max(1, state.target - max(10, state.target // 5)))
            if self.priority(state.id) < state.target:
                return Step(state, (ResetElectionTimer(),))
        return super().handle_election_timeout(state)

    def recognize_leader(self, state, leader):
        return replace(super().recognize_leader(state, leader), target=100, waited=False)


class PriorityBeatsTheLog(Priorities):
    def handle_request_vote(self, state, candidate, request):
        if self.priority(candidate) > self.priority(state.id):
            request = replace(request, last_log_index=state.log.last_index, last_log_term=state.log.last_term)
        return super().handle_request_vote(state, candidate, request)


class Weighted(Design):
    """As in ZooKeeper, a quorum has more than half of the voters' weight."""

    omits = ("membership changes",)

    def weight(self, server):
        return 2 if server == 0 else 1

    def is_enough(self, held, total):
        return 2 * held > total

    def is_quorum(self, state, servers):
        voters = self.configuration(state).voters
        held = sum(self.weight(voter) for voter in voters if voter in servers)
        return self.is_enough(held, sum(self.weight(voter) for voter in voters))

    def index_held_by_quorum(self, state):
        voters = self.configuration(state).voters
        held = (
            index
            for index in state.match_index
            if self.is_quorum(state, {voter for voter in voters if state.match_index[voter] >= index})
        )
        return max(held, default=0)


class HalfTheWeight(Weighted):
    def is_enough(self, held, total):
        return 2 * held >= total


class CommitsByCount(Weighted):
    """A majority without the heavy server commits, although that server elects itself alone."""

    def weight(self, server):
        return 5 if server == 0 else 1

    def index_held_by_quorum(self, state):
        return Raft.index_held_by_quorum(self, state)


class OwnTerms(Raft):
    """As in openraft, a server campaigns only in the terms that it owns."""

    def start_election(self, state, is_transfer=False):
        before_own = (state.current_term // 10_000 + 1) * 10_000 + state.id
        return super().start_election(replace(state, current_term=before_own), is_transfer)


class Ballot(Value, frozen=True):
    term: int


class Stored(Value, frozen=True):
    term: int
    index: int


class OwnAnswers(Design):
    """Repeats each granted vote and each acknowledgement in a message of its own, which counts like the original."""

    messages = (Ballot, Stored)

    def handle_request_vote(self, state, candidate, request):
        voter, outputs = super().handle_request_vote(state, candidate, request)
        is_granted = request.term == state.current_term and self.has_vote_for(state, candidate)
        if is_granted and self.is_log_up_to_date(request, state.log):
            return Step(voter, (*outputs, Send(candidate, Ballot(request.term))))
        return Step(voter, outputs)

    def handle_append_entries(self, state, leader, request):
        follower, outputs = super().handle_append_entries(state, leader, request)
        is_current = request.term == state.current_term
        if is_current and self.log_matches(state.log, request.prev_log_index, request.prev_log_term):
            stored = Stored(request.term, request.prev_log_index + len(request.entries))
            return Step(follower, (*outputs, Send(leader, stored)))
        return Step(follower, outputs)

    def handle_own_message(self, state, sender, message):
        if isinstance(message, Ballot):
            return self.handle_vote_response(state, sender, core.RequestVoteResponse(message.term, True))
        response = core.AppendEntriesResponse(message.term, success=True, index=message.index)
        return self.handle_append_entries_response(state, sender, response)
