"""Infer the parts of a server's state that adapters do not report, such as its current leader and its timers."""

from dataclasses import dataclass, field

from raftproof.judging.adapter.duties.leader_state import TermInOffice
from raftproof.judging.adapter.duties.run_history import (
    FROM_LEADER,
    VOTES,
    CampaignReason,
    RunTime,
    SentMessage,
)
from raftproof.judging.adapter.duties.turns import ObservedTurn
from raftproof.oracle import trace_format as msg


@dataclass
class Campaign:
    """One round of vote or pre-vote requests, with the responses so far. The server's own vote counts as granted."""

    position: int
    reason: CampaignReason | None
    granted: set[str]
    """The servers whose grant for a request of this round has arrived."""
    maybe_granted: set[str]
    """The servers whose grant may count. This includes late grants for earlier PreVote rounds, which share the term."""
    refused: set[str] = field(default_factory=set)

    def is_granted_by(self, response: SentMessage) -> bool:
        """Return whether a response grants a vote for this campaign, so that the candidate must count it."""
        request = response.cause
        if request is None or request.at.position < self.position or response.message.term > request.message.term:
            return False
        return is_grant(response.message) and response.message.sender not in self.refused


def is_grant(message: msg.Message) -> bool:
    return isinstance(message, VOTES) and message.granted


@dataclass
class ServerMemory:
    """The volatile state of a server that its adapter does not report, such as which leader it follows.

    We infer this state from the server's inputs and outputs since it last started.

    Attributes:
        leader: The leader that the server certainly follows.
        heard_leader: The last time at which the server certainly heard from that leader.
        voted: When the server last granted a vote or began a campaign, if nothing has reset its timer since.
        lease_tick: The last tick at which the server may have heard a leader; None if it has since campaigned.
        timer_tick: The last tick at which the election timer may have been reset.
        campaign: The server's current campaign, if we know which input started it.
    """

    lease_tick: int | None
    timer_tick: int
    leader: str | None = None
    heard_leader: RunTime | None = None
    voted: RunTime | None = None
    campaign: Campaign | None = None
    leadership: TermInOffice | None = None

    def note(self, turn: ObservedTurn) -> None:
        """Update the inferred state after the server has handled an input.

        Check the duties first, because they need the state from before the input.
        """
        self._note_campaign(turn)
        self._note_timers(turn)
        if turn.after.role != "leader":
            self.leadership = None
            return
        if turn.is_elected or self.leadership is None:
            self.leadership = TermInOffice(inherited=turn.before.state.last)
        self.leadership.note(turn)

    def _note_campaign(self, turn: ObservedTurn) -> None:
        if turn.begins_campaign and turn.is_unambiguous:
            self.campaign = Campaign(turn.at.position, self._reason_to_campaign(turn), {turn.server}, {turn.server})
        elif not turn.is_unambiguous or turn.after.term != turn.before.term:
            self.campaign = None
        elif self.campaign and turn.input in VOTES:
            if self.campaign.is_granted_by(turn.delivery):
                self.campaign.granted.add(turn.message.sender)
            (self.campaign.maybe_granted if is_grant(turn.message) else self.campaign.refused).add(turn.message.sender)

    def _reason_to_campaign(self, turn: ObservedTurn) -> CampaignReason | None:
        if turn.input is msg.TimeoutNow:
            return "transfer"
        if turn.input is msg.PreVoteResponse:
            return self.campaign.reason if self.campaign else None
        return "timeout" if turn.duration else None

    def _note_timers(self, turn: ObservedTurn) -> None:
        before, after = turn.before, turn.after
        hears_leader = turn.input in FROM_LEADER and turn.message.term >= before.term
        has_voted = turn.input is msg.RequestVote and any(map(is_grant, turn.sends))
        has_changed = after is not before and (
            (after.term, after.role, after.configurations) != (before.term, before.role, before.configurations)
        )
        if has_changed or not turn.is_unambiguous or turn.begins_campaign or turn.event.do == "timeout":
            self.leader = self.heard_leader = self.voted = None
        if turn.is_unambiguous and hears_leader and after.role == "follower" and turn.sends_to(turn.sender):
            self.leader, self.heard_leader, self.voted = turn.sender, turn.at, None
        elif turn.is_unambiguous and (has_voted or turn.begins_campaign):
            self.voted = turn.at
        if hears_leader or not turn.is_unambiguous or "leader" in (before.role, after.role):
            self.lease_tick = turn.at.tick
        elif turn.begins_campaign:
            self.lease_tick = None
        is_reset = hears_leader or has_voted or has_changed or turn.begins_campaign
        # Only ticks measure the election timer. The other inputs that take time may fire it, or leave it alone.
        if is_reset or turn.input in ("timeout", "heartbeat") or not (turn.is_unambiguous and after.may_campaign):
            self.timer_tick = turn.at.tick
