"""Attempts to get a wrong "proved": rules that can get stuck, many of them beyond the bounds of every exploration.

Each has the input whose step lemmas it must break, and the step lemma.
"""

from collections.abc import Callable

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.core.types import Role, Send, Step
from raftproof.proving.liveness import step_lemmas
from raftproof.proving.liveness.step_lemmas import StepLemma

STUCK: dict[type[Raft], tuple[str, StepLemma]] = {}


def stuck(input: str, lemma: StepLemma) -> Callable[[type[Raft]], type[Raft]]:
    def add(rules: type[Raft]) -> type[Raft]:
        STUCK[rules] = (input, lemma)
        return rules

    return add


# Beyond all bounds


@stuck("HeartbeatTimeout", step_lemmas.heartbeats_send_entries)
class StopsSendingAtIndex100000(Raft):
    def entries_allowed(self, leader, follower):
        return 0 if leader.next_index[follower] >= 100_000 else super().entries_allowed(leader, follower)


@stuck("ElectionTimeout", step_lemmas.campaigns_when_it_must)
class StopsCampaigningInTerm1000(Raft):
    def may_campaign(self, state):
        return state.current_term < 1_000 and super().may_campaign(state)


@stuck("RequestVoteResponse", step_lemmas.counts_votes)
class NeedsAllOfNineVoters(Raft):
    def quorum(self, voters):
        return voters if voters >= 9 else super().quorum(voters)


@stuck("ClientRequest", step_lemmas.appends_writes)
class DropsLargeWrites(Raft):
    def replicate(self, state, command, change=None):
        return Step(state) if len(command or b"") > 1_000 else super().replicate(state, command, change)


@stuck("ReadIndexResponse", step_lemmas.answers_reads)
class LosesOneRead(Raft):
    def handle_read_index_response(self, state, response):
        return Step(state) if response.request_id == 123_456 else super().handle_read_index_response(state, response)


# Rules that hope for an assumption to excuse them: no leader lasts, or no election is undisturbed


@stuck("InstallSnapshot", step_lemmas.advances_for_a_reason)
class CampaignsAfterASnapshot(Raft):
    def restored(self, state, snapshot):
        return replace(super().restored(state, snapshot), current_term=state.current_term + 1)


@stuck("HeartbeatTimeout", step_lemmas.transfers_on_request)
class TransfersAtEveryHeartbeat(Raft):
    def handle_heartbeat_timeout(self, state):
        after, outputs = super().handle_heartbeat_timeout(state)
        if after.role is not Role.LEADER:
            return Step(after, outputs)
        return Step(
            after, outputs + tuple(Send(peer, core.TimeoutNow(after.current_term)) for peer in self.peers(after))
        )


@stuck("Compact", step_lemmas.keeps_leading)
class StepsDownToCompact(Raft):
    def handle_compact(self, state, request):
        return super().handle_compact(self.step_down_in_term(state) if state.role is Role.LEADER else state, request)


@stuck("RequestPreVote", step_lemmas.advances_for_a_reason)
class VotersDuel(Raft):
    """Each refusal starts another campaign, without any timeout."""

    def must_campaign(self, state, request):
        return state.role is Role.FOLLOWER and not self.is_log_up_to_date(request, state.log)


@stuck("ReadRequest", step_lemmas.keeps_the_timer)
class ClientsResetTheTimer(Raft):
    def to_leader(self, state, request):
        return Step(state, (*super().to_leader(state, request).outputs, core.ResetElectionTimer()))


@stuck("RequestPreVote", step_lemmas.advances_for_a_reason)
class HearsEveryCandidate(Raft):
    """A removed server deposes each leader."""

    def ignores_candidate(self, input):
        return False


@stuck("RequestPreVote", step_lemmas.tells_its_term)
class AnswersWithALaterTerm(Raft):
    def handle_request_pre_vote(self, state, sender, request):
        after, outputs = super().handle_request_pre_vote(state, sender, request)
        return Step(after, tuple(Send(sender, replace(each.message, term=after.current_term + 1)) for each in outputs))


@stuck("ElectionTimeout", step_lemmas.campaigns_when_it_must)
class LearnerCampaignsOnlyOnce(Raft):
    def may_campaign(self, state):
        return state.id not in self.configuration(state).learners and super().may_campaign(state)


@stuck("RequestPreVote", step_lemmas.keeps_the_timer)
class RefusalsResetTheTimer(Raft):
    """The server with the best log never gets two timeouts in a row."""

    def handle_request_pre_vote(self, state, sender, request):
        after, outputs = super().handle_request_pre_vote(state, sender, request)
        return Step(after, outputs or (core.ResetElectionTimer(),))


# Rules that raise the term without a chance to win, and so end the campaign of the learner that could


@stuck("PreVoteResponse", step_lemmas.waits_for_a_quorum)
class HalfOfThePreVotesSuffice(Raft):
    def count_vote(self, state, voter):
        voters = self.configuration(state).voters
        has_half = 2 * len(voters & (state.votes_granted | {voter})) >= len(voters)
        if state.role is Role.PRE_CANDIDATE and voter != state.id and has_half:
            return self.start_election(state)
        return super().count_vote(state, voter)


@stuck("PreVoteResponse", step_lemmas.counts_only_granted_pre_votes)
class CountsOnServerZero(Raft):
    def count_vote(self, state, voter):
        after, outputs = super().count_vote(state, voter)
        votes = after.votes_granted | {0}
        if after.role is Role.PRE_CANDIDATE and not self.is_quorum(after, votes):
            return Step(replace(after, votes_granted=votes), outputs)
        return Step(after, outputs)


@stuck("RequestPreVote", step_lemmas.refuses_hopeless_pre_votes)
class GrantsEveryPreVote(Raft):
    def handle_request_pre_vote(self, state, sender, request):
        return Step(state, (Send(sender, core.PreVoteResponse(state.current_term, vote_granted=True)),))


# The questions of the driver


@stuck("CheckQuorum", step_lemmas.finds_a_live_quorum)
class LeaderFindsNoQuorum(Raft):
    def is_quorum(self, state, servers):
        return state.role is not Role.LEADER and super().is_quorum(state, servers)


@stuck("HeartbeatTimeout", step_lemmas.finds_no_false_quorum)
class LeaderAlwaysFindsAQuorum(Raft):
    def is_quorum(self, state, servers):
        return state.role is Role.LEADER or super().is_quorum(state, servers)


@stuck("Restart", step_lemmas.restarts_as_follower)
class RestartsWithALeader(Raft):
    def start(self, server, disk=core.EMPTY_DISK):
        return replace(super().start(server, disk), leader_id=disk.voted_for)


# A leader lasts, and requests hang


@stuck("AppendEntriesResponse", step_lemmas.commits_in_time)
class WaitsForFailedVoters(Raft):
    def index_held_by_quorum(self, state):
        return min(state.match_index[voter] for voter in self.configuration(state).all_voters)


@stuck("HeartbeatTimeout", step_lemmas.entries_describe_the_log)
class HidesItsCommitIndex(Raft):
    def send_append_or_snapshot(self, leader, follower):
        return super().send_append_or_snapshot(replace(leader, commit_index=0), follower)


@stuck("HeartbeatTimeout", step_lemmas.sends_heartbeats)
class ForgetsLearners(Raft):
    def broadcast(self, leader):
        return tuple(send for send in super().broadcast(leader) if send.to in self.configuration(leader).all_voters)


@stuck("AppendEntriesResponse", step_lemmas.rejections_back_off)
class RetriesTheSameIndex(Raft):
    def next_index_after_rejection(self, state, response):
        return response.index + 1


@stuck("InstallSnapshot", step_lemmas.commit_index_grows)
class NeverRestores(Raft):
    def order_outputs(self, writes, others):
        return (*writes, *(each for each in others if not isinstance(each, core.Restore)))


@stuck("Compact", step_lemmas.remembers_its_leader)
class ForgetsItsLeader(Raft):
    def handle_compact(self, state, request):
        return super().handle_compact(state if state.role is Role.LEADER else replace(state, leader_id=None), request)


@stuck("ClientRequest", step_lemmas.appends_changes)
class RemovesNobody(Raft):
    def configuration_after(self, state, change):
        removes = isinstance(change, core.Change) and change.to is core.Membership.REMOVED
        return None if removes else super().configuration_after(state, change)


@stuck("HeartbeatTimeout", step_lemmas.confirms_reads)
class ReadOutlivesAChange(Raft):
    """An earlier version of the core: only a new answer confirms a read."""

    def handle_heartbeat_timeout(self, state):
        if state.role is Role.LEADER and not self.configuration(state).outgoing:
            return Step(state, self.broadcast(state))
        return super().handle_heartbeat_timeout(state)


@stuck("TransferLeadership", step_lemmas.starts_transfers)
class NeverTransfers(Raft):
    def may_take_over(self, state, follower):
        return False


@stuck("TransferLeadership", step_lemmas.appends_on_request)
class AppendsToSpoilATransfer(Raft):
    def handle_transfer_leadership(self, state, request):
        appended = self.replicate(state, None) if state.role is Role.LEADER else Step(state)
        return Step(appended.state, super().handle_transfer_leadership(state, request).outputs)


@stuck("RequestVoteResponse", step_lemmas.leaders_know_themselves)
class LeadsWithoutKnowingIt(Raft):
    """Its driver would hold back the requests of its own clients."""

    def with_followers(self, leader, id_count):
        return replace(super().with_followers(leader, id_count), leader_id=None)


@stuck("TransferLeadership", step_lemmas.transfers_on_request)
class TransfersToEveryone(Raft):
    def handle_transfer_leadership(self, state, request):
        if state.role is not Role.LEADER:
            return Step(state)
        return Step(state, tuple(Send(peer, core.TimeoutNow(state.current_term)) for peer in self.peers(state)))


# Rules whose messages a driver refuses


@stuck("ReadRequest", step_lemmas.keeps_only_current_reads)
class LeaksPendingReads(Raft):
    def start_read(self, state, origin, request_id):
        after, outputs = super().start_read(state, origin, request_id)
        leak = core.PendingRead(request_id, origin, after.read_round + 10**9, self.read_index(state))
        return Step(replace(after, pending_reads=(*after.pending_reads, leak)), outputs)


@stuck("AppendEntries", step_lemmas.sends_plausible_numbers)
class RejectsWithAnImplausibleTerm(Raft):
    def conflict_hint(self, log, prev_log_index):
        index, term = super().conflict_hint(log, prev_log_index)
        return index, term or 2**62


class ChangesItsResponses(Raft):
    """The base of rules that define `changed_response`."""

    def handle_append_entries(self, state, leader, request):
        after, outputs = super().handle_append_entries(state, leader, request)
        return Step(after, (Send(leader, self.changed_response(outputs[0].message, request)), *outputs[1:]))


@stuck("AppendEntries", step_lemmas.sends_plausible_numbers)
class SaysNoConflict(ChangesItsResponses):
    def changed_response(self, response, request):
        return replace(response, conflict_index=2**63 - 1) if response.success else response


@stuck("AppendEntries", step_lemmas.sends_plausible_numbers)
class SaysNoConflictByMinusOne(ChangesItsResponses):
    def changed_response(self, response, request):
        return replace(response, conflict_term=-1) if response.success else response


@stuck("AppendEntries", step_lemmas.sends_no_future_round)
class AnswersTheNextRound(ChangesItsResponses):
    def changed_response(self, response, request):
        return replace(response, read_round=request.read_round + 1)


@stuck("TransferLeadership", step_lemmas.sends_no_future_round)
class AnnouncesTheNextRound(Raft):
    def send_append_or_snapshot(self, leader, follower):
        return super().send_append_or_snapshot(replace(leader, read_round=leader.read_round + 1), follower)


@stuck("ReadRequest", step_lemmas.sends_plausible_numbers)
class SkipsManyRounds(Raft):
    """No single step exceeds the limit from a small state, but a few hundred reads do."""

    def start_read(self, state, origin, request_id):
        return super().start_read(replace(state, read_round=state.read_round + 2**42), origin, request_id)


@stuck("ReadIndexRequest", step_lemmas.sends_no_future_read_index)
class SendsAProvisionalReadIndex(Raft):
    """The follower's driver drops the real response, so the read waits for further writes."""

    def start_read(self, state, origin, request_id):
        after, outputs = super().start_read(state, origin, request_id)
        response = core.ReadIndexResponse(state.current_term, request_id, state.log.last_index + 1)
        return Step(after, outputs if origin == state.id else (Send(origin, response), *outputs))


class TimeoutWithDeadline(core.TimeoutNow, frozen=True):
    deadline: int | None = None


@stuck("TransferLeadership", step_lemmas.sends_plausible_numbers)
class TransfersWithoutDeadline(Raft):
    def handle_transfer_leadership(self, state, request):
        if state.role is Role.LEADER and request.target != state.id and self.may_take_over(state, request.target):
            return Step(state, (Send(request.target, TimeoutWithDeadline(state.current_term, 2**62)),))
        return super().handle_transfer_leadership(state, request)
