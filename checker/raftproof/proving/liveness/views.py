"""Views: the quantities in a state, a message and a step that liveness depends on.

A step lemma is a formula about views. `step_proofs` computes the views from the code and proves each step lemma. The
rest of the proof, in `argument`, treats the views as uninterpreted functions that are constrained only by the step
lemmas.

Some fields are witnesses, such as `missing_voter`: a server with a property, if there is one. With them, a formula says
"all live voters have voted" without a quantifier.
"""

from collections.abc import Callable
from typing import Annotated, Any, get_args

import z3

from raftimpl.core import types as core
from raftproof.proving.code.theorems import INPUTS
from raftproof.proving.interpreter.terms import FINITE_SET, HAS, Term, all_of, any_of, as_z3, if_else, negation
from raftspec.properties import MAX_MESSAGE_NUMBER

Number = Annotated[Any, "number"]
Truth = Annotated[Any, "truth"]


class Restart:
    """A crash followed by a restart, which the proof treats as one more kind of input."""


KINDS: tuple[type, ...] = (*INPUTS, Restart)

Append = core.AppendEntries | core.InstallSnapshot
Write = core.ClientRequest | core.ForwardedRequest
Read = core.ReadRequest | core.ReadIndexRequest
Forwarded = core.ForwardedRequest | core.ReadIndexRequest

FOLLOWER, PRE_CANDIDATE, CANDIDATE, LEADER = range(len(core.Role))
PROBE, PROBE_SENT, REPLICATE, SNAPSHOT = range(len(core.Flow))

MAX_COUNTER = MAX_MESSAGE_NUMBER - 1_000
"""The assumed upper limit on terms, indexes and read rounds. One step may add a little to them."""


def live_servers() -> Term:
    return z3.Const("live", FINITE_SET)


def is_live(server: Term) -> Term:
    """Return whether a server is live.

    The live servers are those that keep running and can reach each other. They may be any finite set of servers.
    """
    return HAS(live_servers(), as_z3(server))


def classes_of(kinds: Any) -> tuple[type, ...]:
    return get_args(kinds) or (kinds,)


class ServerView:
    """The state of a server. A field without a comment has the same meaning as in `ServerState`."""

    id: Number
    term: Number
    role: Number
    has_voted: Truth
    follows: Callable[[Number], Truth]  # whether leader_id is the given server
    commit_index: Number
    last_index: Number
    term_at: Callable[[Number], Number]  # 0 if the entry is compacted, or beyond the log
    acknowledged: Callable[[Number], Number]  # the greatest index that the server has acknowledged in a given term

    # The last configuration in the server's log
    is_voter: Callable[[Number], Truth]
    is_learner: Callable[[Number], Truth]
    is_removed: Callable[[Number], Truth]
    is_joint: Truth
    has_live_quorum: Truth
    last_change: Number  # the log index of the configuration; 0 for the first configuration
    has_left_joint: Truth  # whether the previous configuration is joint

    # As a candidate or a pre-candidate
    has_vote_of: Callable[[Number], Truth]
    missing_voter: Number  # a live voter whose vote the server has not received

    # As a leader
    match_index: Callable[[Number], Number]
    next_index: Callable[[Number], Number]
    flow: Callable[[Number], Number]
    voter_without: Callable[[Number], Number]  # another live voter whose match_index is below a given index
    read_round: Number
    acked_round: Callable[[Number], Number]
    voter_before: Callable[[Number], Number]  # another live voter that has not answered a given read round

    # Reads
    # Whether a read with a given origin and id is pending, in a given round or earlier, with its read index in the log
    is_pending: Callable[[Number, Number, Number], Truth]
    has_future_read: Truth  # whether a pending read belongs to a future round, or has a read index beyond the log
    is_confirmed: Callable[[Number, Number], Truth]  # whether a read id is confirmed at a given index or lower

    @property
    def is_follower(self) -> Term:
        return self.role == FOLLOWER

    @property
    def is_pre_candidate(self) -> Term:
        return self.role == PRE_CANDIDATE

    @property
    def is_candidate(self) -> Term:
        return self.role == CANDIDATE

    @property
    def campaigns(self) -> Term:
        return any_of(self.is_pre_candidate, self.is_candidate)

    @property
    def leads(self) -> Term:
        return self.role == LEADER

    def leads_in(self, term: Term) -> Term:
        return all_of(self.leads, self.term == term)

    @property
    def last_term(self) -> Term:
        return self.term_at(self.last_index)

    def is_ahead_of(self, last_term: Term, last_index: Term) -> Term:
        """Return whether the server's log is more up-to-date than a log with this last entry (section 5.4.1)."""
        return any_of(self.last_term > last_term, all_of(self.last_term == last_term, self.last_index > last_index))

    def has_better_log(self, other: ServerView) -> Term:
        return self.is_ahead_of(other.last_term, other.last_index)

    def ends_like(self, other: ServerView) -> Term:
        return all_of(self.last_index == other.last_index, self.last_term == other.last_term)

    def is_member(self, server: Term) -> Term:
        return any_of(self.is_voter(server), self.is_learner(server))

    def lists(self, server: Term) -> Term:
        return any_of(self.is_member(server), self.is_removed(server))

    def is_peer(self, server: Term) -> Term:
        return all_of(server != self.id, self.is_member(server))

    def is_live_voter(self, server: Term) -> Term:
        """Return whether `server` is a live voter other than this server."""
        return all_of(server != self.id, self.is_voter(server), is_live(server))

    @property
    def has_small_counters(self) -> Term:
        return all_of(*(counter < MAX_COUNTER for counter in (self.term, self.last_index, self.read_round)))

    @property
    def has_pending_change(self) -> Term:
        return self.last_change > self.commit_index

    @property
    def has_committed_in_term(self) -> Term:
        return self.term_at(self.commit_index) == self.term

    @property
    def may_campaign(self) -> Term:
        """Whether an election timeout must make the server start a campaign.

        For a learner, this is true only if the learner is already campaigning.
        """
        is_member = any_of(self.is_voter(self.id), all_of(self.is_learner(self.id), self.campaigns))
        return all_of(negation(self.leads), if_else(self.is_removed(self.id), self.has_pending_change, is_member))


class MessageView:
    """An input or a sent message. A field that the message's class lacks is 0 or false.

    If no such message was sent, `exists` is false. As in the specification, InstallSnapshot is treated as an
    AppendEntries that carries all entries up to a committed index.
    """

    exists: Truth
    kind: Number  # the position of its class in KINDS
    term: Number
    is_granted: Truth  # vote_granted, or success
    is_transfer: Truth
    last_log_index: Number
    last_log_term: Number
    prev_log_index: Number
    prev_log_term: Number
    end: Number  # the index of its last entry; without entries, prev_log_index
    leader_commit: Number
    index: Number
    conflict_term: Number
    read_round: Number
    request_id: Number
    read_index: Number
    command: Number  # different commands have different numbers
    has_change: Truth
    target: Number
    is_plausible: Truth  # whether all its numbers, except request_id, are from 0 to MAX_MESSAGE_NUMBER
    is_sending_snapshot: Callable[[Number], Truth]

    def is_a(self, kinds: Any) -> Term:
        """Return whether the message is an instance of `kinds`, which is a class or a union of classes."""
        return any_of(*(self.kind == KINDS.index(cls) for cls in classes_of(kinds)))


class StepView:
    """A step of a server."""

    before: ServerView
    after: ServerView
    input: MessageView
    sender: Number
    hears_leader: Truth
    has_quorum_with_sender: Truth  # whether the server, the sender and the earlier votes are a quorum
    is_refused: Truth  # whether the input is a client's request that needs reads or forwarding, which the design omits
    is_possible_change: Truth  # whether the input requests a membership change that is valid in the configuration

    # Outputs
    sent: Callable[[Any, Number], MessageView]  # a message of the given classes sent to a given server
    read_response: Callable[[Number, Number], MessageView]  # a ReadIndexResponse, by receiver and request id
    resets_timer: Truth
    applies: Callable[[Number], Truth]  # whether the state machine gets an index, as an entry or in a snapshot
    answers: Callable[[Number], Truth]  # whether there is a ReadReady for a request id
    last_command: Number  # the command of the last entry, if the log has grown

    # The driver of a leader asks the rules whether the servers that have answered recently form a quorum
    has_answered: Callable[[Number], Truth]
    finds_quorum: Truth
    silent_voter: Number  # another live voter that has not answered
    answering_failure: Number  # a server that has answered, but is not live

    @property
    def ignores_candidate(self) -> Term:
        """Whether the server ignores a vote request because it has recently heard from a leader (thesis 4.2.3).

        A vote request that is part of a leadership transfer is never ignored.
        """
        return all_of(self.input.is_a(core.VoteRequest), self.hears_leader, negation(self.input.is_transfer))

    @property
    def latest_term(self) -> Term:
        """The server's term, or the input's term if that is newer and the server does not ignore the input."""
        is_newer = all_of(self.input.is_a(core.Message), self.input.term > self.before.term)
        return if_else(all_of(is_newer, negation(self.ignores_candidate)), self.input.term, self.before.term)

    @property
    def is_from_leader(self) -> Term:
        """Whether the server receives entries, a heartbeat or a snapshot from its current term or a later term."""
        return all_of(self.input.is_a(Append), self.input.term >= self.before.term)

    @property
    def refuses_log(self) -> Term:
        return self.before.is_ahead_of(self.input.last_log_term, self.input.last_log_index)

    @property
    def is_current_request(self) -> Term:
        is_heard = all_of(self.input.is_a(core.VoteRequest), negation(self.ignores_candidate))
        return all_of(is_heard, self.input.term >= self.before.term)

    @property
    def grants_vote(self) -> Term:
        response = self.sent(core.VoteResponse, self.sender)
        return all_of(self.input.is_a(core.RequestVote), response.exists, response.is_granted)

    @property
    def asks_learner(self) -> Term:
        """Whether the server is a learner, and is asked to vote for a candidate with a less up-to-date log."""
        is_learner = all_of(self.before.is_follower, self.before.is_learner(self.before.id))
        return all_of(self.is_current_request, is_learner, self.refuses_log)

    @property
    def must_campaign(self) -> Term:
        return any_of(all_of(self.input.is_a(core.ElectionTimeout), self.before.may_campaign), self.asks_learner)

    @property
    def may_advance(self) -> Term:
        """Whether the input is a reason to start a campaign, or to go on to its next stage."""
        given = self.input
        return any_of(
            all_of(given.is_a(core.ElectionTimeout), negation(self.before.leads)),
            given.is_a(core.TimeoutNow),
            self.asks_learner,
            all_of(given.is_a(core.VoteResponse), self.before.campaigns, given.term <= self.before.term),
        )

    @property
    def appends_change(self) -> Term:
        """Whether the step appends a configuration. The value is meaningless if `is_from_leader` is true."""
        return self.after.last_change > self.before.last_index


class ClusterView:
    """A reachable state of all servers. `specification` defines its fields."""

    server: Callable[[Number], ServerView]
    last_commit: Number  # the greatest index that any leader has committed
    quorum_is_live: Truth  # whether the last committed configuration and each pending one have a live quorum
    asker: Number  # the live voter of the last committed configuration that has the most up-to-date log
    candidate: Number  # the server with the most up-to-date log among the asker and the asker's live voters
    newest_voter: Callable[[Number], Number]  # the live voter with the greatest term in a server's configuration
    has_had_leader: Callable[[Number], Truth]  # whether any server has won the election of a term

    has_fixed_members: Truth  # whether no leader has appended a change
    majority_is_live: Truth  # whether a majority of the initial voters is live
    commit_term: Callable[[Number], Number]  # the term in which a server's commit index was committed
    failed_committer: Callable[[Number], Number]  # a non-live member of the quorum behind a server's commit index
