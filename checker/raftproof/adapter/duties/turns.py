"""A *turn* is one input to a server, together with all its effects on that server. Duties are rules about turns.

With pending writes, a turn lasts until the disk has caught up, because a server may hold back its messages until then.
A turn is *clear* if its effects are known to result from its input. A turn is not clear if a second input arrives
before the disk has caught up, if the server crashes, or if the input may have been dropped. Few duties fall due in such
a turn.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from raftproof.adapter.duties.history import (
    FROM_LEADER,
    VOTE_REQUESTS,
    RunHistory,
    RunTime,
    SentMessage,
    TrackedRequest,
)
from raftproof.adapter.duties.views import ReportedServer
from raftproof.adapter.protocol import ClusterEvent, EventKind
from raftproof.oracle import steps as msg

Input = EventKind | type[msg.Message]
"""A request other than "deliver", or the type of a delivered message."""


@dataclass
class ObservedTurn:
    """One input to a server, and the effects of that input.

    Attributes:
        at: When the turn began. If the input is a tick, the time includes that tick.
        received: The delivered message.
        is_repeated: Whether that message has been delivered before.
        has_arrived: Whether the input has certainly reached a running library, even if the turn is not clear.
        refused: The clients' requests that the server has refused in this turn.
        replicates_to: The servers to which the server sends entries, a snapshot or a heartbeat.
        begins_campaign: Whether the server asks for votes or pre-votes, or elects itself.
        asks_again: Whether the server sends another vote request for a campaign that began earlier.
        is_heartbeat: Whether a leader's heartbeat timer expires.
    """

    event: ClusterEvent
    at: RunTime
    received: SentMessage | None
    is_repeated: bool
    has_arrived: bool
    is_clear: bool
    history: RunHistory
    before: ReportedServer
    after: ReportedServer
    sends: list[msg.Message] = field(default_factory=list)
    refused: list[str] = field(default_factory=list)
    replicates_to: set[str] = field(default_factory=set)
    begins_campaign: bool = False
    asks_again: bool = False
    stays_leader: bool = False
    is_heartbeat: bool = False

    def __post_init__(self) -> None:
        self.server = self.event.server
        self.sender = self.received.message.sender if self.received else None
        self.input: Input = type(self.received.message) if self.received else self.event.do

    def add(self, steps: Sequence[msg.TraceStep], after: ReportedServer) -> None:
        """Add the effects of one of the turn's events."""
        self.after = after
        for step in steps:
            self.refused += step.refused
            if self._continues_campaign(step):
                self.asks_again = True
            elif any(isinstance(message, VOTE_REQUESTS) for message in step.sends):
                self.begins_campaign = True
            for message in step.sends:
                self.sends.append(message)
                if isinstance(message, FROM_LEADER):
                    self.replicates_to.add(message.to)
        old, new = self.before.state, after.state
        self.begins_campaign |= new.role != "follower" and new.term > old.term
        self.stays_leader = old.role == new.role == "leader" and old.term == new.term
        self.is_heartbeat = self.input == "heartbeat" or (self.input == "tick" and bool(self.replicates_to))

    def _continues_campaign(self, step: msg.TraceStep) -> bool:
        """Return whether a library that uses remote calls merely repeats a vote request, or asks the next voter."""
        history, before = self.history, self.before.state
        if not history.makes_calls or (step.state.term, step.state.role) != (before.term, before.role):
            return False
        asks_one = sum(isinstance(message, VOTE_REQUESTS) for message in step.sends) == 1
        has_campaigned = history.campaigned[self.server] > history.started[self.server]
        return asks_one and has_campaigned and (step.failed_call is not None or len(self.others) > 1)

    @property
    def delivery(self) -> SentMessage:
        """The record of the delivered message, for a duty whose inputs are all messages."""
        assert self.received is not None
        return self.received

    @property
    def message(self) -> msg.Message:
        return self.delivery.message

    @property
    def others(self) -> list[str]:
        return [server for server in self.history.views if server != self.server]

    @property
    def request(self) -> TrackedRequest | None:
        """The write, read or transfer that the server gets: from a client, or forwarded by another server."""
        if self.event.do in ("propose", "read", "transfer"):
            return TrackedRequest(self.event, self.at.position, self.before.term)
        return self.received.request if self.received else None

    @property
    def answered_request(self) -> SentMessage | None:
        """The request that the delivered message answers, unless the server may have given up waiting for it."""
        request = self.received.cause if self.received and not self.is_repeated else None
        if request is None or request.at.position < self.history.timed_out[self.server]:
            return None
        return request if request.message.term == self.before.term else None

    @property
    def is_answer_in_order(self) -> bool:
        """Whether the delivered message answers the server's only outstanding request to that peer in this term.

        A library that makes remote calls may ignore any other response, or keep it until the earlier calls have ended.
        """
        if self.answered_request is None:
            return False
        history, peer = self.history, self.message.sender
        since = history.started[self.server]
        answered = {sent.cause for sent in history.sent_since(since, peer, self.server) if sent.is_handled}
        kinds = FROM_LEADER if self.before.role == "leader" else VOTE_REQUESTS
        unanswered = [
            sent
            for sent in history.sent_since(since, self.server, peer)
            if isinstance(sent.message, kinds) and sent.message.term == self.before.term
            if sent.at.position < self.at.position and sent not in answered
        ]
        return unanswered == [self.answered_request]

    @property
    def is_answer_overtaken(self) -> bool:
        """Whether the peer's answer to a later request arrived before this answer.

        In that case, the call that this message answers may have timed out.
        """
        request = self.answered_request
        if request is None:
            return False
        answers = self.history.sent_since(request.at.position, self.message.sender, self.server)
        return any(sent.is_handled and sent.cause and sent.cause.at > request.at for sent in answers)

    @property
    def is_elected(self) -> bool:
        return self.after.role == "leader" and not self.stays_leader

    @property
    def may_be_sole_voter(self) -> bool:
        """Whether the server may be a quorum by itself, and so needs no pre-votes and no election timeout."""
        return self.before.may_be_quorum({self.server}) or self.after.may_be_quorum({self.server})

    @property
    def appends(self) -> bool:
        return self.after.state.last > self.before.state.last

    @property
    def transfer_targets(self) -> list[str]:
        """The servers to which this turn's input may be asking the server to transfer leadership."""
        if not self.history.has_transfers:
            return []
        if self.request and self.request.event.do == "transfer":
            return [self.request.event.member or ""]
        may_be_forwarded = self.input is msg.Other and not self.delivery.is_explained
        return self.others if may_be_forwarded else []

    def begins_round_for(self, peer: str) -> bool:
        """Return whether the leader's heartbeat timer for `peer` expires in this turn.

        In a run with ticks, the leader may have a separate timer for each member.
        """
        return self.event.do == "heartbeat" or (self.event.do == "tick" and peer in self.replicates_to)

    def sends_to(self, server: str | None, kinds: type | tuple[type, ...] = msg.MessageBase) -> bool:
        return any(message.to == server and isinstance(message, kinds) for message in self.sends)

    def is_steady_voter(self, server: str) -> bool:
        """Return whether a server is a voter both before and after the turn."""
        return self.before.is_voter(server) and self.after.is_voter(server)
