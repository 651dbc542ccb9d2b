"""What earlier turns have shown about a server, but no step reports: whom it follows, who has answered it, and so on.

Some facts make a duty fall due, and others excuse a server. A fact of the first kind is kept only if it is certain, and
a fact of the second kind as soon as it is possible. So a turn that is not clear can only excuse.
"""

from dataclasses import dataclass, field

from raftproof.adapter.duties.history import (
    FROM_LEADER,
    VOTE_REQUESTS,
    VOTES,
    CampaignReason,
    RunTime,
    SentMessage,
)
from raftproof.adapter.duties.leadership import TermInOffice
from raftproof.adapter.duties.turns import ObservedTurn
from raftproof.oracle import steps as msg


@dataclass
class Campaign:
    """One round of asking for votes or pre-votes. Each set includes the server itself if it counts in its favour."""

    position: int
    reason: CampaignReason | None
    granted: set[str]
    """The servers whose answer to a request of this round has arrived, and was a grant."""
    maybe_granted: set[str]
    """A late grant for an earlier round may count, too: with PreVote, the rounds have the same term."""
    refused: set[str] = field(default_factory=set)
    may_have_expired: bool = False
    """Whether a heartbeat interval has passed, after which a library that makes remote calls may have ended them."""

    def is_granted_by(self, response: SentMessage) -> bool:
        """Return whether a response is a grant that the server has to count."""
        request = response.cause
        if request is None or request.at.position < self.position or response.message.term > request.message.term:
            return False
        return is_grant(response.message) and response.message.sender not in self.refused and not self.may_have_expired


def is_grant(message: msg.Message) -> bool:
    return isinstance(message, VOTES) and message.granted


@dataclass
class ServerMemory:
    """A server since its last start.

    Attributes:
        leader: The leader that it certainly follows.
        heard_leader: When it has certainly heard that leader last.
        voted: When it has last granted a vote or begun a campaign, if that is the last thing to reset its timer.
        lease_tick: When it may last have heard any leader; None if it has certainly campaigned since.
        timer_tick: When its election timer may last have been reset.
        excuse: Why it may begin a campaign at any input. A library may put one off, say, until it has a connection.
        was_refused: Whether a voter has refused it since it last asked. It may then give better candidates more time.
        campaign: Its present campaign, if that began with the usual requests for votes.
    """

    lease_tick: int | None
    timer_tick: int
    leader: str | None = None
    heard_leader: RunTime | None = None
    voted: RunTime | None = None
    excuse: CampaignReason | None = None
    was_refused: bool = False
    campaign: Campaign | None = None
    leadership: TermInOffice | None = None

    def note(self, turn: ObservedTurn) -> None:
        """Add a turn, after its duties have been checked."""
        self._note_campaign(turn)
        self._note_timers(turn)
        if turn.after.role != "leader":
            self.leadership = None
            return
        if turn.is_elected or self.leadership is None:
            self.leadership = TermInOffice(inherited=turn.before.state.last)
        self.leadership.note(turn)

    def _note_campaign(self, turn: ObservedTurn) -> None:
        if turn.input is msg.TimeoutNow or (turn.input is msg.Other and turn.history.has_transfers):
            self.excuse = "transfer"
        elif turn.event.do == "timeout" or not turn.is_clear:
            self.excuse = self.excuse or "timeout"
        self.was_refused |= turn.input in VOTES and not is_grant(turn.message)
        if turn.begins_campaign and turn.is_clear:
            campaign = Campaign(turn.at.position, self._reason_to_campaign(turn), {turn.server}, {turn.server})
            is_usual = any(isinstance(message, VOTE_REQUESTS) for message in turn.sends)
            self.campaign, self.excuse, self.was_refused = campaign if is_usual else None, None, False
        elif not turn.is_clear or turn.after.term != turn.before.term:
            self.campaign = None
        elif self.campaign and (turn.input == "heartbeat" or turn.asks_again):
            self.campaign.may_have_expired = True
        elif self.campaign and turn.input in VOTES:
            if self.campaign.is_granted_by(turn.delivery):
                self.campaign.granted.add(turn.message.sender)
            (self.campaign.maybe_granted if is_grant(turn.message) else self.campaign.refused).add(turn.message.sender)

    def _reason_to_campaign(self, turn: ObservedTurn) -> CampaignReason | None:
        if turn.input is msg.TimeoutNow:
            return "transfer"
        if turn.input is msg.PreVoteResponse:
            return self.campaign.reason if self.campaign else None
        return "timeout" if turn.event.do in ("timeout", "tick") and self.excuse != "transfer" else None

    def _note_timers(self, turn: ObservedTurn) -> None:
        before, after = turn.before, turn.after
        hears_leader = turn.input in FROM_LEADER and turn.message.term >= before.term
        has_voted = turn.input is msg.RequestVote and any(map(is_grant, turn.sends))
        has_changed = after is not before and (
            (after.term, after.role, after.configurations) != (before.term, before.role, before.configurations)
        )
        if has_changed or not turn.is_clear or turn.begins_campaign or turn.event.do == "timeout":
            self.leader = self.heard_leader = self.voted = None
        if turn.is_clear and hears_leader and after.role == "follower" and turn.sends_to(turn.sender):
            self.leader, self.heard_leader, self.voted = turn.sender, turn.at, None
        elif turn.is_clear and (has_voted or turn.begins_campaign):
            self.voted = turn.at
        if hears_leader or not turn.is_clear or "leader" in (before.role, after.role):
            self.lease_tick = turn.at.tick
        elif turn.begins_campaign:
            self.lease_tick = None
        is_reset = hears_leader or has_voted or has_changed or turn.begins_campaign or turn.asks_again
        if is_reset or not (turn.is_clear and after.may_campaign):
            self.timer_tick = turn.at.tick
