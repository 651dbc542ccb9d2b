"""A *turn* is one input to a server, together with all its effects on that server. Duties are checked turn by turn.

With pending writes, a turn lasts until the disk has caught up, because a server may hold back its messages until then.

Most duties are checked only in unambiguous turns, whose effects are known to result from their input. A turn is
ambiguous if a second input arrives before the disk has caught up, or if the input may have been dropped. A turn in
which the server crashes is not checked at all.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from raftproof.judging.adapter.clocks import duration_of
from raftproof.judging.adapter.duties.reported_state import ReportedServer
from raftproof.judging.adapter.duties.run_history import (
    FROM_LEADER,
    RunHistory,
    RunTime,
    SentMessage,
    TrackedRequest,
)
from raftproof.judging.adapter.protocol import ClusterEvent, EventKind
from raftproof.oracle import trace_format as msg

Input = EventKind | type[msg.Message]
"""A request other than "deliver", or the type of a delivered message."""


@dataclass
class ObservedTurn:
    """One input to a server, and the effects of that input.

    Attributes:
        at: When the turn began. The time includes the `duration` of the input.
        received: The delivered message.
        is_repeated: Whether that message has been delivered before.
        has_arrived: Whether the input has certainly reached a running library, even if the turn is ambiguous.
        refused: The clients' requests that the server has refused in this turn.
        replicates_to: The servers to which the server sends entries, a snapshot or a heartbeat.
        begins_campaign: Whether the server asks for pre-votes, or becomes a candidate in a new term.
        is_heartbeat: Whether a leader's heartbeat timer expires.
    """

    event: ClusterEvent
    at: RunTime
    received: SentMessage | None
    is_repeated: bool
    has_arrived: bool
    is_unambiguous: bool
    history: RunHistory
    before: ReportedServer
    after: ReportedServer
    sends: list[msg.Message] = field(default_factory=list)
    refused: list[str] = field(default_factory=list)
    replicates_to: set[str] = field(default_factory=set)
    begins_campaign: bool = False
    stays_leader: bool = False
    is_heartbeat: bool = False

    def __post_init__(self) -> None:
        self.server = self.event.server
        self.sender = self.received.message.sender if self.received else None
        self.input: Input = type(self.received.message) if self.received else self.event.do
        self.duration = duration_of(self.event.do, self.history.clock)

    def add(self, steps: Sequence[msg.TraceStep], after: ReportedServer) -> None:
        """Add newly reported steps to this turn. `after` is the server's state after those steps."""
        self.after = after
        for step in steps:
            self.refused += step.refused
            for message in step.sends:
                self.begins_campaign |= isinstance(message, msg.PreVote)
                self.sends.append(message)
                if isinstance(message, FROM_LEADER):
                    self.replicates_to.add(message.to)
        old, new = self.before.state, after.state
        self.begins_campaign |= new.role != "follower" and new.term > old.term
        self.stays_leader = old.role == new.role == "leader" and old.term == new.term
        self.is_heartbeat = self.input == "heartbeat" or (self.input == "tick" and bool(self.replicates_to))

    @property
    def delivery(self) -> SentMessage:
        """The record of the delivered message. Use this only if the turn's input is a message."""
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
        """The request to which the delivered message responds. None for a duplicate, or a request of another term."""
        request = self.received.cause if self.received and not self.is_repeated else None
        return request if request and request.message.term == self.before.term else None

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
        """The possible targets of a leadership transfer that this input requests; empty if it requests none.

        A forwarded message of unknown origin might request a transfer to any other server.
        """
        if not self.history.has_transfers:
            return []
        if self.request and self.request.event.do == "transfer":
            return [self.request.event.member or ""]
        may_be_forwarded = self.input is msg.Other and not self.delivery.is_explained
        return self.others if may_be_forwarded else []

    def ends_period(self, since_tick: int, ticks: int) -> bool:
        """Return whether a timer that started at `since_tick` and fires every `ticks` ticks would fire in this turn."""
        elapsed = self.at.tick - since_tick
        return elapsed // ticks > (elapsed - self.duration) // ticks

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
