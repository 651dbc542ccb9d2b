"""Types of the core: log, messages, server state, inputs and outputs (Raft paper, Figure 2).

Servers have the ids 0, 1, and so on. Log indexes start at 1; index 0 and term 0 mean "before the first entry" and
"before the first election". "Section" and "Figure" refer to the Raft paper (Ongaro and Ousterhout, "In Search of an
Understandable Consensus Algorithm", extended version), "thesis" to Ongaro's "Consensus: Bridging Theory and Practice".
"""

import enum
from typing import NamedTuple, TypeVar

from msgspec import Struct, field

T = TypeVar("T")


class Value(Struct, frozen=True, cache_hash=True, forbid_unknown_fields=True):
    """Base of all immutable records. Equality and hash cover all fields; subclasses must not override them.

    The checker compares millions of records, so each caches its hash.
    """


class RaftError(Exception):
    """Base of all errors of this package."""


class MalformedInputError(RaftError):
    """An input that no correct peer or driver sends. The state is unchanged. The text names the fault."""


class InvariantViolationError(RaftError):
    """Raft excludes this situation: a bug, a faulty peer, or lost durable state.

    The server must stop, because continuing could spread the damage.
    """


# The members of a cluster (thesis, chapter 4)


def no_servers() -> frozenset[int]:
    """The default of a field that is always encoded. A constant default would be left out, but not an equal set."""
    return frozenset()


class Configuration(Value, frozen=True, omit_defaults=True):
    """The members of a cluster. Only voters elect leaders and commit entries.

    Learners receive entries until they have caught up (thesis 4.2.1). The id of a removed server is never used again: a
    server that returns under its id with an empty disk would have forgotten its vote and its entries.

    In joint consensus (section 6), `voters` are the new voters and `outgoing` the old ones; otherwise it is None,
    and is not encoded: earlier versions refuse unknown fields.
    """

    voters: frozenset[int]
    learners: frozenset[int] = field(default_factory=no_servers)
    removed: frozenset[int] = field(default_factory=no_servers)
    outgoing: frozenset[int] | None = None

    @property
    def voter_sets(self) -> tuple[frozenset[int], ...]:
        """A quorum has a majority of each of these sets."""
        return (self.voters,) if self.outgoing is None else (self.voters, self.outgoing)

    @property
    def all_voters(self) -> frozenset[int]:
        """The voters, with the outgoing ones."""
        return self.voters if self.outgoing is None else self.voters | self.outgoing

    @property
    def members(self) -> frozenset[int]:
        """All voters and the learners."""
        return self.all_voters | self.learners


class Membership(enum.Enum):
    """Whether a server votes, only learns, or was removed."""

    VOTER = "voter"
    LEARNER = "learner"
    REMOVED = "removed"


class Change(Value, frozen=True):
    """A change of the configuration: `server` becomes a voter or a learner, or is removed (thesis 4.1)."""

    server: int
    to: Membership


class JointChange(NamedTuple):
    """A change of any number of voters, by joint consensus (section 6): some become voters, and some are removed.

    It is a tuple, so that decoders can tell it from a Change, which has no tag.
    """

    added: frozenset[int]
    removed: frozenset[int]


# The log (sections 5.3 and 7)


class Entry(Value, frozen=True, omit_defaults=True):
    """A log entry: the term in which a leader received it, and a command for the state machine.

    The core never reads a command. None is the no-op that a new leader appends (section 8). An entry that changes the
    members of the cluster contains the new `configuration`.
    """

    term: int
    command: bytes | None = None
    configuration: Configuration | None = None


class Snapshot(Value, frozen=True):
    """The state machine after the entry at `last_included_index`. It replaces the log up to that entry (section 7).

    The core never reads `content`: the state machine's data, or the name of a file that has it. `configuration` is the
    last one up to that entry, None if it has never changed.
    """

    last_included_index: int = 0
    last_included_term: int = 0
    content: bytes = b""
    configuration: Configuration | None = None


Entries = tuple[Entry, ...]


class Log(Value, frozen=True):
    """A snapshot and the entries after it. Compaction does not change the index of an entry."""

    entries: Entries = ()
    snapshot: Snapshot = Snapshot()
    changes: tuple[int, ...] = ()  # the indexes of the entries that change the configuration

    @property
    def first_index(self) -> int:
        """Index of the first entry after the snapshot, even if there is no such entry yet."""
        return self.snapshot.last_included_index + 1

    @property
    def last_index(self) -> int:
        """Index of the last entry; 0 for an empty log."""
        return self.snapshot.last_included_index + len(self.entries)

    @property
    def last_term(self) -> int:
        """Term of the last entry; 0 for an empty log."""
        return self.term_at(self.last_index)

    def entry_at(self, index: int) -> Entry:
        """Return the entry at an index. Raises IndexError if it is compacted, or beyond the log."""
        if index < self.first_index:
            raise IndexError(f"entry {index} is compacted: the log starts at {self.first_index}")
        return self.entries[index - self.first_index]

    def term_at(self, index: int) -> int:
        """Return the term of the entry at an index; 0 for index 0. Raises IndexError if it is unknown."""
        if index == self.snapshot.last_included_index:
            return self.snapshot.last_included_term
        return self.entry_at(index).term

    def has_entry(self, index: int, term: int) -> bool:
        """Return whether the log contains an entry with that index and term; every log contains (0, 0).

        Raises IndexError if the entry at that index is compacted.
        """
        return index <= self.last_index and self.term_at(index) == term

    def after(self, index: int, limit: int) -> Entries:
        """Return at most `limit` entries after the one at `index`."""
        start = index + 1 - self.first_index
        return self.entries[start : start + limit]

    def up_to(self, index: int) -> "Log":
        """Return the log without the entries after `index`."""
        changes = tuple(change for change in self.changes if change <= index)
        return Log(self.entries[: index + 1 - self.first_index], self.snapshot, changes)

    def extended(self, entries: Entries) -> "Log":
        """Return the log with `entries` appended."""
        new = tuple(index for index, entry in enumerate(entries, self.last_index + 1) if entry.configuration)
        return Log(self.entries + entries, self.snapshot, self.changes + new)

    def compacted_to(self, snapshot: Snapshot) -> "Log":
        """Return the log with a later snapshot instead of the entries up to its last included index."""
        last = snapshot.last_included_index
        return Log(self.entries[last + 1 - self.first_index :], snapshot, tuple(i for i in self.changes if i > last))

    def configuration_at(self, index: int) -> Configuration | None:
        """Return the last configuration up to `index`; None if it has never changed."""
        last = max((change for change in self.changes if change <= index), default=0)
        return self.entry_at(last).configuration if last else self.snapshot.configuration

    def first_index_of_term(self, term: int) -> int | None:
        """Return the index of the first entry of a term after the snapshot; None if there is none."""
        return next((index for index, entry in enumerate(self.entries, self.first_index) if entry.term == term), None)

    def last_index_of_term(self, term: int, at_most: int) -> int | None:
        """Return the index of the last entry of a term up to `at_most`; None if there is none."""
        known = range(min(at_most, self.last_index), max(self.snapshot.last_included_index, 1) - 1, -1)
        return next((index for index in known if self.term_at(index) == term), None)


EMPTY_LOG = Log()


# Messages. They have no candidateId or leaderId, because the transport tells the receiver who sent a message.


class RequestVote(Value, frozen=True, tag=True):
    """A candidate requests a vote (section 5.2)."""

    term: int
    last_log_index: int
    last_log_term: int
    is_transfer: bool = False  # the leader itself has requested this election (thesis 4.2.3)


class RequestVoteResponse(Value, frozen=True, tag=True):
    """The response to RequestVote."""

    term: int
    vote_granted: bool


class RequestPreVote(Value, frozen=True, tag=True):
    """A server asks who would vote for it in the term after `term`, before it starts an election (thesis 9.6)."""

    term: int
    last_log_index: int
    last_log_term: int


class PreVoteResponse(Value, frozen=True, tag=True):
    """The response to RequestPreVote. Unlike a vote, it promises nothing."""

    term: int
    vote_granted: bool


class AppendEntries(Value, frozen=True, tag=True):
    """A leader replicates entries; without entries it is a heartbeat (section 5.3).

    `leader_commit` is the leader's commit index, which can be beyond these entries. `read_round` is the number of the
    last heartbeat round that a linearizable read has started (thesis 6.4); 0 without reads.
    """

    term: int
    prev_log_index: int
    prev_log_term: int
    entries: Entries = ()
    leader_commit: int = 0
    read_round: int = 0


class AppendEntriesResponse(Value, frozen=True, tag=True):
    """The response to AppendEntries and InstallSnapshot.

    On success, `index` is the last index at which the follower's log is known to match the leader's. If the log does
    not contain the previous entry, `index` is prev_log_index, and the other fields let the leader skip a whole term
    (section 5.3): `conflict_term` is the term of the follower's entry there (0: no entry), `conflict_index` the first
    index of that term (without an entry, the index after the follower's last). A response to a leader of an old term
    contains only the new term.
    """

    term: int
    success: bool
    index: int = 0
    conflict_index: int = 0
    conflict_term: int = 0
    read_round: int = 0


class InstallSnapshot(Value, frozen=True, tag=True):
    """A leader sends its snapshot to a follower that needs compacted entries (Figure 13).

    The snapshot is sent as a whole; the transport may divide it. The response is an AppendEntriesResponse.
    """

    term: int
    snapshot: Snapshot
    read_round: int = 0


class TimeoutNow(Value, frozen=True, tag=True):
    """A leader asks a follower to start an election immediately, and so to replace it (thesis 3.10)."""

    term: int


class ForwardedRequest(Value, frozen=True, tag=True):
    """A follower forwards a client's request to the leader (thesis 6.2)."""

    term: int
    command: bytes | None
    change: Change | JointChange | None = None


class ReadIndexRequest(Value, frozen=True, tag=True):
    """A follower asks the leader for the read index of a linearizable read (thesis 6.4)."""

    term: int
    request_id: int


class ReadIndexResponse(Value, frozen=True, tag=True):
    """The follower may answer the read when it has applied the entry at `read_index`."""

    term: int
    request_id: int
    read_index: int


VoteRequest = RequestVote | RequestPreVote
VoteResponse = RequestVoteResponse | PreVoteResponse
LogMessage = AppendEntries | AppendEntriesResponse | InstallSnapshot
ClientMessage = ForwardedRequest | ReadIndexRequest | ReadIndexResponse
Message = VoteRequest | VoteResponse | LogMessage | ClientMessage | TimeoutNow


# The state of a server (Figure 2, State)


class Role(enum.Enum):
    """The role of a server in its term (section 5.1). A pre-candidate asks whether it would win an election."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class Flow(enum.Enum):
    """How a leader sends entries to a follower (thesis 10.2.2). In each state, it sends heartbeats.

    - PROBE: it does not know where their logs match. It sends one message, from next_index on
    - PROBE_SENT: it waits for the response
    - REPLICATE: the logs match. It sends new entries at once, as long as few are in flight
    - SNAPSHOT: it has sent its snapshot, and waits for the acknowledgement
    """

    PROBE = "probe"
    PROBE_SENT = "probe-sent"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class DurableState(Value, frozen=True):
    """State that survives a crash (Figure 2, "persistent state on all servers")."""

    current_term: int = 0
    voted_for: int | None = None
    log: Log = EMPTY_LOG


EMPTY_DISK = DurableState()


class PendingRead(Value, frozen=True):
    """A read at the leader that waits until a quorum has answered heartbeat round `read_round`.

    A client of the server `origin` sent it. That server may answer when it has applied the entry at `read_index`.
    """

    request_id: int
    origin: int
    read_round: int
    read_index: int


class ConfirmedRead(Value, frozen=True):
    """A read that waits until this server has applied the entry at `read_index`."""

    request_id: int
    read_index: int


class ServerState(Value, frozen=True):
    """The complete state of one server.

    There is no last_applied: each step applies the entries that it commits, so last_applied equals `commit_index`.
    """

    id: int

    # Persistent on all servers
    current_term: int = 0
    voted_for: int | None = None
    log: Log = EMPTY_LOG

    # Volatile on all servers
    role: Role = Role.FOLLOWER
    commit_index: int = 0
    leader_id: int | None = None  # the leader of current_term, if known
    confirmed_reads: tuple[ConfirmedRead, ...] = ()

    # Volatile on candidates and pre-candidates
    votes_granted: frozenset[int] = frozenset()

    # Volatile on leaders; the tuples have one item for each server id, and are empty on other servers
    next_index: tuple[int, ...] = ()  # 0 for the leader itself
    match_index: tuple[int, ...] = ()  # the last log index for the leader itself
    flow: tuple[Flow, ...] = ()
    read_round: int = 0  # the last heartbeat round that a read has started
    acked_round: tuple[int, ...] = ()  # the last read_round that each server has answered in this term
    pending_reads: tuple[PendingRead, ...] = ()


def durable(state: ServerState) -> DurableState:
    """Return the part of a server's state that must survive a crash."""
    return DurableState(state.current_term, state.voted_for, state.log)


# Inputs. Time is an input, too: the driver has the timers.


class ElectionTimeout(Value, frozen=True, tag=True):
    """The server has not heard from a leader for an election timeout (section 5.2)."""


class HeartbeatTimeout(Value, frozen=True, tag=True, omit_defaults=True):
    """It is time for heartbeats; only a leader reacts."""

    snapshots_under_way: tuple[int, ...] = ()  # the servers to which the driver is still sending a snapshot


class Receive(Value, frozen=True, tag=True):
    """A message has arrived. The transport guarantees that `sender` has sent it."""

    sender: int
    message: Message
    hears_leader: bool = False  # whether the server leads, or has recently heard from a leader (thesis 4.2.3)


class ClientRequest(Value, frozen=True, tag=True):
    """A client of this server requests to replicate a command, and perhaps to change the configuration."""

    command: bytes | None
    change: Change | JointChange | None = None  # if the configuration cannot change now, the request has no effect


class ReadRequest(Value, frozen=True, tag=True):
    """A client of this server requests a linearizable read.

    A server must never use a `request_id` twice, not even after a restart: an old response would confirm this read.
    """

    request_id: int


class CheckQuorum(Value, frozen=True, tag=True):
    """The leader has not heard from a quorum for an election timeout (thesis 6.2); only a leader reacts."""


class Compact(Value, frozen=True, tag=True):
    """The driver has saved a snapshot of the state machine after the entry at `last_included_index` (section 7).

    `content` is that of the Snapshot. It must already be durable.
    """

    last_included_index: int
    content: bytes


class TransferLeadership(Value, frozen=True, tag=True):
    """The leader should transfer its leadership (thesis 3.10).

    If the target lacks entries, it gets them first, and the request must be repeated.
    """

    target: int


Timeout = ElectionTimeout | HeartbeatTimeout | CheckQuorum
Input = Timeout | Receive | ClientRequest | ReadRequest | Compact | TransferLeadership


# Outputs. The driver must execute them in order; a Persist must be on disk before it continues, unless the rule
# `may_write_last` allows otherwise.


class Persist(Value, frozen=True, tag=True):
    """Write to disk atomically.

    First, a `snapshot` replaces the log up to its last included index. Then `entries` replace all durable entries from
    `first_index` on.
    """

    current_term: int
    voted_for: int | None
    first_index: int
    entries: Entries = ()
    snapshot: Snapshot | None = None


class Send(Value, frozen=True, tag=True):
    """Send a message. It may be lost, duplicated, delayed and reordered."""

    to: int
    message: Message


class ResetElectionTimer(Value, frozen=True, tag=True):
    """Restart the election timer with a new random timeout."""


class Apply(Value, frozen=True, tag=True):
    """Apply the committed entry at `index` to the state machine; the result is the response to the client."""

    index: int
    entry: Entry


class Restore(Value, frozen=True, tag=True):
    """Replace the state machine by the content of a snapshot."""

    snapshot: Snapshot


class ReadReady(Value, frozen=True, tag=True):
    """Answer a read now, after the earlier Apply outputs."""

    request_id: int


class RefuseNoLeader(Value, frozen=True, tag=True):
    """Refuse the client's request: this server knows no leader. The request has had no effect."""


Output = Persist | Send | ResetElectionTimer | Restore | Apply | ReadReady | RefuseNoLeader


class Step(NamedTuple):
    """The result of a step: the next state, and outputs in the order of their execution."""

    state: ServerState
    outputs: tuple[Output, ...] = ()


def with_item(values: tuple[T, ...], position: int, value: T) -> tuple[T, ...]:
    """Return `values` with the item at `position` replaced."""
    return (*values[:position], value, *values[position + 1 :])
