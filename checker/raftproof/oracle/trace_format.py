"""raftproof's own trace format: one line for the cluster, then one for each step. See docs/reference/traces.md.

Messages contain only the fields that the specification uses; a protocol may have more.

The message classes deliberately have the same names as the core's messages: both follow the paper, and a class name is
also the `type` of a message in a trace. They are separate classes so that a change to the core cannot change the
format.
"""

from operator import attrgetter
from typing import Annotated, Any, Literal, get_args

import msgspec

from raftproof.common.saved_files import FileKind
from raftproof.model import Network
from raftspec.universe import VoterSets

FORMAT = FileKind.TRACE.format

Role = Literal["follower", "pre-candidate", "candidate", "leader"]
WriteEvent = Literal["sync", "complete", "fail"]
WRITE_EVENTS = frozenset(get_args(WriteEvent))
StepEvent = Literal[
    "start", "timeout", "heartbeat", "propose", "read", "compact", "transfer", "check_quorum", "receive", "other",
    WriteEvent,
]  # fmt: skip
Number = Annotated[int, msgspec.Meta(ge=0)]
ServerName = Annotated[str, msgspec.Meta(min_length=1)]

NO_INDEX: Any = object()


class TracedEntry(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A log entry: its term and, if recorded, its data as text. Entries are equal if, and only if, these texts are.

    `configuration` has the new members if the entry changes the membership.
    """

    term: Number
    data: str | None = None
    configuration: TraceConfiguration | None = None


term_and_change = attrgetter("term", "configuration")
"""A function that extracts the term and the configuration change from a `TracedEntry`, which a `SpecLog` stores."""


class TraceConfiguration(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The members of a cluster. `outgoing` has the old voters during joint consensus (thesis, 4.3)."""

    voters: frozenset[ServerName] = frozenset()
    outgoing: frozenset[ServerName] = frozenset()
    learners: frozenset[ServerName] = frozenset()

    def is_voter(self, server: str) -> bool:
        return server in self.voters or server in self.outgoing

    def is_quorum(self, servers: frozenset[str]) -> bool:
        """Return whether `servers` form a quorum. Joint consensus needs a majority of both the old and new voters."""
        return bool(self.voters) and VoterSets(self.voters, self.outgoing).is_quorum(servers)

    def has_voters_of(self, other: TraceConfiguration) -> bool:
        return (self.voters, self.outgoing) == (other.voters, other.outgoing)

    def may_lead_to(self, other: TraceConfiguration) -> bool:
        """Return whether a configuration change is allowed: one voter more or less, or into or out of joint consensus.

        A server that has joined and does not know the members yet accepts any change: the leader has checked it.
        """
        if not self.voters:
            return bool(other.voters)
        return VoterSets(self.voters, self.outgoing).may_lead_to(VoterSets(other.voters, other.outgoing))

    def __str__(self) -> str:
        outgoing = f" and {in_braces(self.outgoing)}" if self.outgoing else ""
        learners = f", learners {in_braces(self.learners)}" if self.learners else ""
        return in_braces(self.voters) + outgoing + learners


def in_braces(servers: frozenset[str]) -> str:
    return "{" + ", ".join(sorted(servers)) + "}"


class MessageBase(
    msgspec.Struct, frozen=True, kw_only=True, tag_field="type", omit_defaults=True, forbid_unknown_fields=True
):
    """The fields of all messages. `id` is for the recording program; the judgement ignores it."""

    sender: ServerName = msgspec.field(name="from")
    to: ServerName
    term: Number
    id: str | int | None = None

    def __str__(self) -> str:
        return f"{self.content_text()} from {self.sender} to {self.to}"

    def content_text(self) -> str:
        fields = {"term": self.term} | msgspec.structs.asdict(self)
        if isinstance(self, AppendEntries):
            terms = [entry.term for entry in self.entries]
            fields["entries"] = f"with terms {terms}" if terms else terms
        hidden = {"sender", "to", "id"} | {name for name, value in fields.items() if value in (None, "")}
        if fields.get("commit") == fields.get("commit_term") == 0:  # most votes do not have these fields
            hidden |= {"commit", "commit_term"}
        if isinstance(self, AppendEntriesResponse) and not (self.success or self.index):
            hidden.add("index")
        shown = ", ".join(f"{name} {value}" for name, value in fields.items() if name not in hidden)
        return f"{type(self).__name__}({shown})"


class RequestVote(MessageBase, frozen=True, tag=True):
    """A candidate requests a vote in its term; its log ends at `last_index` with an entry of `last_term`.

    `commit` and `commit_term` may have the index and the term of the last entry that it knows to be committed.
    """

    last_index: Number
    last_term: Number
    commit: Number = 0
    commit_term: Number = 0


class RequestVoteResponse(MessageBase, frozen=True, tag=True):
    """`granted`: the sender votes for the receiver in `term`. `commit` and `commit_term` as in RequestVote."""

    granted: bool
    commit: Number = 0
    commit_term: Number = 0


class PreVote(MessageBase, frozen=True, tag=True):
    """A server asks whether it would get a vote in `term`, which is above its own (thesis, 9.6)."""

    last_index: Number
    last_term: Number
    commit: Number = 0
    commit_term: Number = 0


class PreVoteResponse(MessageBase, frozen=True, tag=True):
    """`granted`: the sender would vote for the receiver in `term`."""

    granted: bool
    commit: Number = 0
    commit_term: Number = 0


class AppendEntries(MessageBase, frozen=True, tag=True):
    """A leader sends its commit index and the entries after `prev_index`."""

    prev_index: Number
    prev_term: Number
    entries: tuple[TracedEntry, ...]
    commit: Number


class AppendEntriesResponse(MessageBase, frozen=True, tag=True):
    """On success, the sender's log matches the receiver's up to `index`. A rejection has no index."""

    success: bool
    index: Number = msgspec.field(default_factory=lambda: NO_INDEX)

    def __post_init__(self) -> None:
        if self.index is NO_INDEX:
            if self.success:
                raise ValueError(
                    'a successful AppendEntriesResponse lacks "index": expected the index up to which the logs match, '
                    "which is the request's prev_index plus the number of its entries"
                )
            msgspec.structs.force_setattr(self, "index", 0)


class Fetch(MessageBase, frozen=True, tag=True):
    """A follower asks for the entries after its entry at `last_index`, which is of `last_term`.

    The request acknowledges the entries up to `last_index` only if the leader's log contains the same entry.
    """

    last_index: Number
    last_term: Number


class Heartbeat(MessageBase, frozen=True, tag=True):
    """A heartbeat without a position in the log: entries up to `commit` are committed, and the receiver has them."""

    commit: Number


class HeartbeatResponse(MessageBase, frozen=True, tag=True):
    """The response to a Heartbeat, without an index."""


class InstallSnapshot(MessageBase, frozen=True, tag=True):
    """A leader sends the state after the entries up to `index`; the last of them is of `index_term`.

    The response is AppendEntriesResponse. `configuration` is the one in force at `index`.
    """

    index: Number
    index_term: Number
    configuration: TraceConfiguration | None = None


class TimeoutNow(MessageBase, frozen=True, tag=True):
    """A leader asks the receiver to start an election at once (thesis, 3.10)."""


class Other(MessageBase, frozen=True, tag=True):
    """Any other message. Except for its term, it must have no effect that is impossible without it.

    There are two exceptions. It may announce a committed entry, with `commit` and `commit_term` as in RequestVote. And
    if it comes from the leader, its receiver may delete entries that the leader does not have.
    """

    what: str = ""
    commit: Number = 0
    commit_term: Number = 0


Message = (
    RequestVote
    | RequestVoteResponse
    | PreVote
    | PreVoteResponse
    | AppendEntries
    | AppendEntriesResponse
    | Fetch
    | Heartbeat
    | HeartbeatResponse
    | InstallSnapshot
    | TimeoutNow
    | Other
)


def acknowledged_index(message: Message) -> int | None:
    """Return the index up to which the sender of `message` guarantees to keep its log, or None if there is none.

    A Fetch that names an entry of an older term is no guarantee: that entry may diverge from the leader's log, and no
    leader may commit it by counting.
    """
    if type(message) is AppendEntriesResponse and message.success:
        return message.index
    if type(message) is Fetch and message.last_term == message.term:
        return message.last_index
    return None


class TraceHeader(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The first line. `servers` has the first configuration; all servers start with an empty log.

    `network` says which faults the messages may have. `configuration_from` says when a server
    begins to use a new configuration: when the entry is "applied" (etcd) or "appended" (thesis). With
    `pending_writes`, a step is not durable at once: each reports its `disk`.
    """

    format: str
    servers: tuple[ServerName, ...]
    learners: tuple[ServerName, ...] = ()
    network: Network = Network.DUPLICATING
    configuration_from: Literal["applied", "appended"] = "applied"
    source: str = ""
    pending_writes: bool = False


class TraceState(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The state of a server after a step. `last` is the last index of its log, `vote` is null without a vote.

    Optional: `match` (on leaders: up to which index each other log is known to match), `votes` (on candidates: the
    servers that have voted for it) and `configuration` (the members that it knows).
    """

    term: Number
    vote: ServerName | None
    role: Role
    commit: Number
    last: Number
    match: dict[ServerName, Number] | None = None
    votes: frozenset[ServerName] | None = None
    configuration: TraceConfiguration | None = None

    @property
    def last_committed(self) -> int:
        """The last entry that the server may apply. A library may store a commit index that is ahead of its log."""
        return min(self.commit, self.last)

    def described(self) -> dict[str, Any]:
        return {
            "term": self.term,
            "vote": self.vote or "none",
            "role": self.role,
            "commit": self.commit,
            "last": self.last,
        }


class LogChange(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The log after a step: its first `keep` entries are unchanged, `entries` follow."""

    keep: Number
    entries: tuple[TracedEntry, ...] = ()


class TraceDisk(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The state that would survive a crash now. `log` is the change since the last reported disk."""

    term: Number
    vote: ServerName | None
    log: LogChange | None = None


class ReadAnswer(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The answer to a linearizable read, from a state machine that has applied the entries up to `applied`."""

    read: str
    applied: Number


class TraceStep(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A step of a server: its input, the state after it, and the sent messages.

    `event` is "start" (also after a crash), "timeout" (it starts an election, for any reason), "heartbeat", "propose"
    (a client request), "read" (with `read`, its name), "compact", "transfer", "check_quorum", "receive" (with
    `message`) or "other". `log` is necessary if the log has changed.

    Optional: `applied` is the change of the state machine, which counts as the list of all entries that it has got. It
    is empty before each start. `answers` are the reads that the step answers. `refused` names the requests of clients
    that the step refuses: a read by its name, a write by its value, and the others as "change" or "transfer".
    `acknowledged` has the values of the writes whose clients the step tells that they are committed.

    With pending writes, `state` and `log` are those in memory. `disk` is necessary if the disk has changed, and
    `pending` is the number of writes whose end the server has not learned. There are three more events: "sync" (a write
    reaches the disk), "complete" (the server learns that) and "fail" (it learns that its writes have failed).

    Two optional fields only explain a step to its reader: `timer` names the timer that has fired, and `failed_call` is
    the request of a remote call that has ended without a reply.

    Only an adapter's response may have `lost_write`: a crash has undone a write before the server sent anything.
    """

    server: ServerName
    event: StepEvent
    state: TraceState
    message: Message | None = None
    log: LogChange | None = None
    sends: tuple[Message, ...] = ()
    applied: LogChange | None = None
    read: str | None = None
    answers: tuple[ReadAnswer, ...] = ()
    refused: tuple[str, ...] = ()
    disk: TraceDisk | None = None
    pending: Number = 0
    timer: str | None = None
    failed_call: Message | None = None
    acknowledged: tuple[str, ...] = ()
    lost_write: bool = False

    def __str__(self) -> str:
        received = f" {self.message.content_text()} from server {self.message.sender}" if self.message else ""
        return f"server {self.server} {EVENTS[self.event]}{received}"


EVENTS: dict[StepEvent, str] = {
    "start": "starts",
    "timeout": "starts an election",
    "heartbeat": "has a heartbeat timeout",
    "propose": "receives a client request",
    "read": "receives a client's read",
    "compact": "compacts its log",
    "transfer": "is asked to transfer its leadership",
    "check_quorum": "has not heard from a quorum",
    "receive": "receives",
    "other": "takes a step without an input",
    "sync": "has a write reach its disk, but is not notified yet",
    "complete": "learns that its oldest write is on its disk",
    "fail": "has a disk error",
}
