"""Safe rules that lose availability under a lasting fault (`BUGS`), and variants that do not (`HARMLESS`)."""

import math

from msgspec.structs import asdict, replace

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import Raft
from raftimpl.timers import Expiry, Timers, TimerState

# Bugs in the timers


class LearnerSustainsLeaderTimers(Timers):
    """CheckQuorum counts the answers of learners."""

    def has_quorum(self, timers: TimerState, state: core.ServerState) -> bool:
        answers = sum(self.has_answered(timers, peer) for peer in self.raft.peers(state))
        return 1 + answers >= self.raft.quorum(len(self.raft.configuration(state).voters))


class LearnerSustainsLeader(Raft):
    """A leader that hears only a learner never steps down."""

    timers = LearnerSustainsLeaderTimers


class ForgetsOwnAnswerTimers(Timers):
    """CheckQuorum does not count the leader itself."""

    def has_quorum(self, timers: TimerState, state: core.ServerState) -> bool:
        peers = self.raft.peers(state)
        return not peers or self.raft.is_quorum(state, {peer for peer in peers if self.has_answered(timers, peer)})


class ForgetsOwnAnswer(Raft):
    """Each leader of a bare majority steps down after one timeout."""

    timers = ForgetsOwnAnswerTimers


class WatchesOnlyNewVotersTimers(Timers):
    """CheckQuorum ignores the outgoing voters of a joint configuration."""

    def has_quorum(self, timers: TimerState, state: core.ServerState) -> bool:
        voters = self.raft.configuration(state).voters
        answers = sum(voter == state.id or self.has_answered(timers, voter) for voter in voters)
        return answers >= self.raft.quorum(len(voters))


class WatchesOnlyNewVoters(Raft):
    """A leader that hears only the new voters stays, but cannot commit."""

    timers = WatchesOnlyNewVotersTimers


class ExcusesSnapshotReceiverTimers(Timers):
    """A follower that was sent a snapshot counts as busy, not as silent."""

    def has_quorum(self, timers: TimerState, state: core.ServerState) -> bool:
        peers = self.raft.peers(state)
        alive = (peer for peer in peers if self.has_answered(timers, peer) or state.flow[peer] is core.Flow.SNAPSHOT)
        return self.raft.is_quorum(state, {state.id, *alive})


class ExcusesSnapshotReceiver(Raft):
    """An unanswered snapshot keeps a leader without a quorum in office."""

    timers = ExcusesSnapshotReceiverTimers


class NoTimeForFirstAnswerTimers(Timers):
    """A peer that has not answered yet counts as silent for ever."""

    def check_leader(self, timers: TimerState, state: core.ServerState) -> Expiry:
        silences = dict.fromkeys(self.raft.peers(state), math.inf) | dict(timers.silences)
        return super().check_leader(replace(timers, silences=tuple(sorted(silences.items()))), state)


class NoTimeForFirstAnswer(Raft):
    """Each leader steps down at once if a round trip takes longer than a heartbeat interval."""

    timers = NoTimeForFirstAnswerTimers


class ChunkRenewsQuorumTimers(Timers):
    """An acknowledged snapshot chunk ends the silence of all peers."""

    def on_activity(self, timers: TimerState, state: core.ServerState, sender: int, draw: float) -> TimerState:
        if leads(state):
            return replace(timers, silences=tuple((peer, 0) for peer, _ in timers.silences))
        return super().on_activity(timers, state, sender, draw)


class ChunkRenewsQuorum(Raft):
    """A leader without a quorum stays for as long as one transfer lasts."""

    timers = ChunkRenewsQuorumTimers


class DisconnectRestartsWaitTimers(Timers):
    """The short wait after a disconnect replaces an earlier deadline."""

    def on_disconnect(self, timers: TimerState, state: core.ServerState, sender: int, draw: float) -> TimerState:
        if sender == state.leader_id:
            timers = self.reset_election(timers, draw)
        return super().on_disconnect(timers, state, sender, draw)


class DisconnectRestartsWait(Raft):
    """A former leader's flapping connections postpone the election for ever."""

    timers = DisconnectRestartsWaitTimers


class TruncatedJitterTimers(Timers):
    """The random part of the election timeout is rounded down to whole timeouts."""

    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        return super().reset_election(timers, int(draw))


class TruncatedJitter(Raft):
    """Followers that lose their leader together split every vote."""

    timers = TruncatedJitterTimers


class LoyalUntilOwnCampaignTimers(Timers):
    """Stickiness lasts for as long as the core remembers a leader."""

    def hears_leader(self, timers: TimerState, state: core.ServerState) -> bool:
        return state.leader_id is not None


class LoyalUntilOwnCampaign(Raft):
    """A learner that has missed its promotion never votes after its leader has crashed."""

    timers = LoyalUntilOwnCampaignTimers


class PauseRenewsLoyaltyTimers(Timers):
    """After a pause, a server assumes that it has missed a heartbeat."""

    def after_pause(self, timers: TimerState, duration: float, draw: float) -> TimerState:
        return replace(super().after_pause(timers, duration, draw), leader_silence=0)


class PauseRenewsLoyalty(Raft):
    """A voter that pauses regularly ignores all candidates."""

    timers = PauseRenewsLoyaltyTimers


class DeposedWithoutTimerTimers(Timers):
    """A leader stops its election timer, and a newer term does not start it again."""

    def on_step(
        self, timers: TimerState, before: core.ServerState, input: core.Input, after: core.ServerState, draw: float
    ) -> TimerState:
        timers = super().on_step(timers, before, input, after, draw)
        is_deposed = leads(before) and after.current_term > before.current_term
        return replace(timers, election_in=math.inf) if is_deposed else timers


class DeposedWithoutTimer(Raft):
    """A deposed leader never campaigns, although only its log can win."""

    timers = DeposedWithoutTimerTimers


class HastyRetryTimers(Timers):
    """A candidate repeats its election after a fifth of the usual timeout."""

    def check(self, timers: TimerState, state: core.ServerState, draw: float) -> Expiry:
        if state.role is core.Role.CANDIDATE and timers.election_in > 0.4 * self.election_timeout:
            timers = replace(timers, election_in=0.2 * self.election_timeout * (1 + draw))
        return super().check(timers, state, draw)


class HastyRetry(Raft):
    """On slow links, every vote arrives after its term has ended."""

    timers = HastyRetryTimers


class YieldsToAnyCandidateTimers(Timers):
    """Any vote request, even a refused one, gives its sender the longest timeout to finish."""

    def on_step(
        self, timers: TimerState, before: core.ServerState, input: core.Input, after: core.ServerState, draw: float
    ) -> TimerState:
        timers = super().on_step(timers, before, input, after, draw)
        is_asked = isinstance(input, core.Receive) and isinstance(input.message, core.VoteRequest)
        return self.reset_election(timers, 1) if is_asked and not leads(after) else timers


class YieldsToAnyCandidate(Raft):
    """A candidate that cannot win keeps all other servers from campaigning."""

    timers = YieldsToAnyCandidateTimers


# Bugs in the core


class AdoptsIgnoredTerm(Raft):
    """A server takes the term of a candidate that it ignores, so one that only sends deposes every leader."""

    def handle_message(self, state: core.ServerState, input: core.Receive) -> core.Step:
        if self.ignores_candidate(input) and input.message.term > state.current_term:
            return core.Step(self.follower_in_term(state, input.message.term))
        return super().handle_message(state, input)


class ForcesSecondElection(Raft):
    """A candidate repeats its election like a transfer, which bypasses PreVote and stickiness."""

    def campaign(self, state: core.ServerState) -> core.Step:
        if state.role is core.Role.CANDIDATE:
            return self.start_election(state, is_transfer=True)
        return super().campaign(state)


class FinishesChangeFirst(Raft):
    """A leader ignores CheckQuorum until its membership change is committed."""

    def handle_check_quorum(self, state: core.ServerState) -> core.Step:
        return super().handle_check_quorum(state) if self.is_last_change_committed(state) else core.Step(state)


class OutbidsRivalAtOnce(Raft):
    """A candidate that sees a rival in its term starts the next election without a random wait."""

    def handle_request_vote(self, state: core.ServerState, candidate: int, request: core.RequestVote) -> core.Step:
        if state.role is core.Role.CANDIDATE and request.term == state.current_term:
            return self.start_election(state)
        return super().handle_request_vote(state, candidate, request)


class HandsBackBlindly(Raft):
    """A leader hands over to the preferred server 0, without checking that this server answers."""

    def handle_heartbeat_timeout(self, state: core.ServerState) -> core.Step:
        step = super().handle_heartbeat_timeout(state)
        if leads(state) and 0 in self.peers(state) and self.has_committed_in_term(state):
            return core.Step(step.state, (*step.outputs, core.Send(0, core.TimeoutNow(state.current_term))))
        return step


class HoldsWritesForSnapshot(Raft):
    """A leader takes no writes while it sends a snapshot, so that the follower can catch up."""

    def handle_client_request(
        self, state: core.ServerState, request: core.ClientRequest | core.ForwardedRequest
    ) -> core.Step:
        if leads(state) and any(state.flow[peer] is core.Flow.SNAPSHOT for peer in self.peers(state)):
            return core.Step(state)
        return super().handle_client_request(state, request)


# Harmless variants


class WiderTimeoutsTimers(Timers):
    """An election timeout lasts from 1 to 3 times the minimum."""

    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        return super().reset_election(timers, 2 * draw)


class WiderTimeouts(Raft):
    """Elections come later, and split less often."""

    timers = WiderTimeoutsTimers


class HalfCreditForPauseTimers(Timers):
    """Deadlines are postponed by half the length of a pause."""

    def after_pause(self, timers: TimerState, duration: float, draw: float) -> TimerState:
        return super().after_pause(timers, duration / 2, draw)


class HalfCreditForPause(Raft):
    """A pausing server reaches its timeouts sooner."""

    timers = HalfCreditForPauseTimers


class CountedTimeoutsState(TimerState, frozen=True):
    """Timers that also count up to two election timeouts since a leader was last known."""

    failures: int = 0


class CappedBackoffTimers(Timers):
    """Each failed election widens the random range, to at most twice its size."""

    def start(self, draw: float) -> TimerState:
        timers = TimerState(election_in=0, leader_silence=self.election_timeout)
        return self.reset_election(CountedTimeoutsState(**asdict(timers)), draw)

    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        assert isinstance(timers, CountedTimeoutsState)
        return super().reset_election(timers, draw * (1 + timers.failures / 2))

    def on_step(
        self, timers: TimerState, before: core.ServerState, input: core.Input, after: core.ServerState, draw: float
    ) -> TimerState:
        timers = super().on_step(timers, before, input, after, draw)
        assert isinstance(timers, CountedTimeoutsState)
        failures = min(timers.failures + isinstance(input, core.ElectionTimeout), 2)
        return replace(timers, failures=failures if after.leader_id is None else 0)


class CappedBackoff(Raft):
    """Repeated elections slow down, within a bound."""

    timers = CappedBackoffTimers


class LowIdsFirstTimers(Timers):
    """A follower waits a tenth of a timeout longer for each lower id, up to four."""

    def check(self, timers: TimerState, state: core.ServerState, draw: float) -> Expiry:
        if state.role is not core.Role.FOLLOWER:
            return super().check(timers, state, draw)
        extra = min(state.id, 4) * self.election_timeout / 10
        timers, inputs = super().check(replace(timers, election_in=timers.election_in + extra), state, draw)
        return Expiry(timers if inputs else replace(timers, election_in=timers.election_in - extra), inputs)


class LowIdsFirst(Raft):
    """Servers with low ids are more likely to lead, but each can win."""

    timers = LowIdsFirstTimers


class PatientQuorumCheckTimers(Timers):
    """CheckQuorum waits two election timeouts for answers."""

    def has_quorum(self, timers: TimerState, state: core.ServerState) -> bool:
        answering = (peer for peer in self.raft.peers(state) if self.has_answered(timers, peer, 2))
        return self.raft.is_quorum(state, {state.id, *answering})


class PatientQuorumCheck(Raft):
    """A leader without a quorum steps down one timeout later."""

    timers = PatientQuorumCheckTimers


class UnmovedByDisconnectTimers(Timers):
    """The end of a connection has no effect."""

    def on_disconnect(self, timers: TimerState, state: core.ServerState, sender: int, draw: float) -> TimerState:
        return timers


class UnmovedByDisconnect(Raft):
    """Only the election timeout reveals a crashed leader."""

    timers = UnmovedByDisconnectTimers


BUGS: list[type[Raft]] = [
    LearnerSustainsLeader,
    ForgetsOwnAnswer,
    WatchesOnlyNewVoters,
    ExcusesSnapshotReceiver,
    NoTimeForFirstAnswer,
    ChunkRenewsQuorum,
    DisconnectRestartsWait,
    TruncatedJitter,
    LoyalUntilOwnCampaign,
    PauseRenewsLoyalty,
    DeposedWithoutTimer,
    HastyRetry,
    YieldsToAnyCandidate,
    AdoptsIgnoredTerm,
    ForcesSecondElection,
    FinishesChangeFirst,
    OutbidsRivalAtOnce,
    HandsBackBlindly,
    HoldsWritesForSnapshot,
]

HARMLESS: list[type[Raft]] = [
    WiderTimeouts,
    HalfCreditForPause,
    CappedBackoff,
    LowIdsFirst,
    PatientQuorumCheck,
    UnmovedByDisconnect,
]
