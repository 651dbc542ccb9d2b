"""The refinement relation, which defines when a server state or a message agrees with a specification state.

The relation is assumed before a step and proved after it. It has two parts. Some fields
(`determined_fields`) are functions of the specification's state. For the other fields, the relation defines named
conditions, which include the invariant of the fields that the specification does not have, such as `next_index`.
"""

from collections.abc import Iterator
from functools import reduce

import z3

from raftimpl.core import types as core
from raftimpl.core.types import Role
from raftimpl.features import Feature
from raftproof.proving.code.spec_state import (
    ENTRY,
    GREATEST_ID,
    READ_OF,
    TARGET,
    SpecState,
    configuration,
    has_action,
    is_id,
    omits,
)
from raftproof.proving.designs import is_own_message
from raftproof.proving.interpreter.operators import equal
from raftproof.proving.interpreter.path import for_all
from raftproof.proving.interpreter.sequences import exists, length
from raftproof.proving.interpreter.terms import BOOL, INT, Term, all_of, any_of, as_z3, if_else, implies, negation
from raftproof.proving.interpreter.values import Bytes, Items, RecordValue, Value, as_range, cases, kind, merged, ranged
from raftspec import raft

Conditions = Iterator[tuple[str, Term]]

IS_NO_OP = z3.Function("is_no_op", ENTRY, BOOL)
COMMAND_SIZE = z3.Function("command_size", ENTRY, INT)
COMMAND = z3.Function("command", ENTRY, INT)

IS_STATE_AT = z3.Function("is_state_at", INT, INT, INT, BOOL)
"""The predicate that bytes (size, content) encode the state machine at a committed index, as Compact promises."""

APPENDS = (core.AppendEntries, core.InstallSnapshot)
"""The message classes that the specification models as AppendEntries."""

FEATURE_OF_MESSAGE = {
    core.InstallSnapshot: Feature.SNAPSHOTS,
    core.ForwardedRequest: Feature.FORWARDING,
    core.ReadIndexRequest: Feature.FORWARDING,
}
"""The messages that no server may send if the design omits a feature, although the actions would justify them."""


def record(cls: type, *fields: Value) -> RecordValue:
    return RecordValue(cls, dict(zip(cls.__struct_fields__, fields, strict=True)))  # type: ignore[attr-defined]


def is_state_at(content: Bytes, index: Term) -> Term:
    return IS_STATE_AT(content.size, content.content, index)


def command(e: Term) -> Value:
    return merged(IS_NO_OP(e), None, Bytes(if_else(COMMAND_SIZE(e) < 0, 0, COMMAND_SIZE(e)), COMMAND(e)))


def entry(spec: SpecState, e: Term, index: Term) -> RecordValue:
    """Return the code's entry for the specification's entry at an index."""
    change = merged(spec.changed_at(e) == index, configuration(spec.configuration_of(e)), None)
    return record(core.Entry, spec.term_of(e), command(e), change)


def snapshot(spec: SpecState, e: Term, index: Term, content: Value) -> RecordValue:
    """Return the snapshot that ends with entry e at an index."""
    members = merged(any_of(index == 0, spec.changed_at(e) == 0), None, configuration(spec.configuration_of(e)))
    return record(core.Snapshot, index, if_else(index == 0, 0, spec.term_of(e)), content, members)


def last_index(log: RecordValue) -> Term:
    return log.snapshot.last_included_index + length(log.entries)


# Servers. A symbolic state is either known to be a leader or known not to be, because a leader's fields differ in form.


def has_role(state: RecordValue, role: Role) -> Term:
    return equal(state.role, role)


def determined_fields(spec: SpecState, state: RecordValue) -> dict[str, Value]:
    """Return the values of the server's fields that the specification state determines, given its role and snapshot."""
    n = spec.n
    compacted = as_z3(state.log.snapshot.last_included_index)
    first = compacted + 1
    end = spec.last + 1
    entries = ranged(first, end, lambda i: entry(spec, spec.log(n, i), i))
    changes = ranged(first, end, lambda i: i, lambda i: spec.changed_at(spec.log(n, i)) == i)
    saved = snapshot(spec, spec.log(n, compacted), compacted, state.log.snapshot.content)
    fields = {
        "id": n,
        "current_term": spec.term,
        "voted_for": merged(spec.voted(n), spec.voted_for(n), None),
        "log": record(core.Log, Items([entries]), saved, Items([changes])),
        "commit_index": spec.commit_index(n),
    }
    if not (has_action(raft.CHOOSE_READ_INDEX) or has_action(raft.ANSWER_READ)):
        # A design without reads never stores one. The solver does not always derive that from `server_conditions`.
        fields |= dict.fromkeys(("pending_reads", "confirmed_reads"), Items([]))
    if state.role is Role.LEADER:
        return fields | {"read_round": spec.rounds(spec.term)}
    return (
        fields
        | {"read_round": 0}
        | dict.fromkeys(("next_index", "match_index", "flow", "acked_round", "pending_reads"), Items([]))
    )


def server_conditions(spec: SpecState, state: RecordValue) -> Conditions:
    """Yield the named conditions that relate a server to `spec`, besides `determined_fields` and `is_confirmed`."""
    n = spec.n
    is_candidate = has_role(state, Role.CANDIDATE)
    is_follower = has_role(state, Role.FOLLOWER)
    leads = state.role is Role.LEADER
    compacted = state.log.snapshot.last_included_index
    content = state.log.snapshot.content
    commit = spec.commit_index(n)
    yield "its role", all_of(spec.leader(n) == leads, spec.candidate(n) == is_candidate)
    yield "it has applied all committed entries", spec.applied(n) == commit
    yield "its snapshot is committed", all_of(compacted >= 0, compacted <= commit, compacted <= spec.last)
    if omits(Feature.SNAPSHOTS):
        yield "the class refuses snapshots, which the design leaves out", compacted == 0
    yield "the content of its snapshot", if_else(compacted == 0, content.size == 0, is_state_at(content, compacted))
    yield "its term has had an election", any_of(spec.term == 0, spec.reached(spec.term))
    is_pending = spec.value(raft.last_change(raft.n)) > commit
    is_learner = configuration(spec.members).learners.has(n)
    has_committed_as_leader = all_of(leads, commit > 0, spec.term_of(spec.log(n, commit)) == spec.term)
    yield (
        "a server that is not a voter campaigns or leads only until a commit",
        any_of(
            TARGET.get().is_permissive,  # only liveness needs this
            is_follower,
            spec.is_voter(n, spec.members),
            is_pending,
            all_of(is_learner, negation(has_committed_as_leader)),
        ),
    )
    if leads:
        yield from leader_conditions(spec, state)
        return
    knows_another = all_of(negation(equal(state.leader_id, n)), spec.term > 0)
    yield "leader_id is another server", any_of(equal(state.leader_id, None), knows_another)
    yield "a candidate has joined", any_of(is_follower, n <= GREATEST_ID(spec.members))
    votes = state.votes_granted
    yield "votes_granted", for_all(lambda p: implies(is_candidate, votes.has(p) == spec.votes_granted(n, p)))


def by_server(numbers: Items, p: Term) -> Term:
    whole = as_range(numbers)
    return whole.at(whole.low + p)


def leader_conditions(spec: SpecState, state: RecordValue) -> Conditions:
    n = spec.n
    count = length(state.match_index)

    def is_follower(p: Term) -> Term:
        return all_of(p >= 0, p < count, p != n)

    def has_match_index(p: Term) -> Term:
        return any_of(p == n, spec.match_index(n, p) == if_else(is_follower(p), by_server(state.match_index, p), 0))

    def has_next_index(p: Term) -> Term:
        match = by_server(state.match_index, p)
        following = by_server(state.next_index, p)
        return implies(is_follower(p), all_of(match >= 0, match < following, following <= spec.last + 1))

    def has_answered(p: Term) -> Term:
        return implies(is_follower(p), by_server(state.acked_round, p) <= spec.answered_round(p, spec.term))

    def has_index(read: RecordValue) -> Term:
        x = READ_OF(read.origin, read.request_id)
        return all_of(read.read_index >= 0, spec.read_index(x, spec.term, read.read_index))

    def has_round(read: RecordValue) -> Term:
        first_round = spec.round_of(spec.term, READ_OF(read.origin, read.request_id))
        return all_of(first_round >= 1, first_round <= read.read_round)

    yield "its last entry is of its term", all_of(spec.last >= 1, spec.term_of(spec.log(n, spec.last)) == spec.term)
    others = (state.next_index, state.flow, state.acked_round)
    yield "its tuples have one length", all_of(*(length(per_server) == count for per_server in others))
    yield "its tuples have a place for each id", all_of(n < count, GREATEST_ID(spec.members) < count)
    yield "match_index", for_all(has_match_index)
    yield "its own match_index is its last index", by_server(state.match_index, n) == spec.last
    yield "next_index follows match_index", for_all(has_next_index)
    yield "acked_round has only answers in its term", for_all(has_answered)
    for name, holds in (("has an index that ChooseReadIndex allows", has_index), ("waits for a new round", has_round)):
        yield f"a pending read {name}", negation(exists(state.pending_reads, lambda read: negation(holds(read))))  # noqa: B023


def is_confirmed(spec: SpecState, server: Term, read: RecordValue) -> Term:
    """Return whether a leader has confirmed the read index in `read`, for a read that began at `server`.

    `read` is a ConfirmedRead or a ReadIndexResponse.
    """
    return spec.confirmed(READ_OF(server, read.request_id), read.read_index)


# Messages


def carried_fields(spec: SpecState, message: RecordValue, m: Term) -> dict[str, Value]:
    """Return the values of a message's fields that are determined by `m`, an AppendEntries of the specification."""
    prev = spec.append_prev(m)
    last = spec.append_last(m)
    if message.cls is core.InstallSnapshot:
        return {"snapshot": snapshot(spec, spec.append_entry(m, last), last, message.snapshot.content)}
    if message.cls is not core.AppendEntries:
        return {}
    return {
        "prev_log_index": prev,
        "prev_log_term": spec.append_prev_term(m),
        "entries": Items([ranged(prev + 1, last + 1, lambda i: entry(spec, spec.append_entry(m, i), i))]),
        "leader_commit": spec.append_commit(m),
    }


def term_in(message: RecordValue) -> Term:
    """Return the term of a message, or 0 if it has none."""
    numbers = (case for case in cases(message.fields.get("term")) if kind(case.value) is int)
    return reduce(lambda rest, case: if_else(case.condition, case.value, rest), numbers, 0)


def numbers_in(message: RecordValue) -> list[Term]:
    fields = message.fields | (message.snapshot.fields if message.cls is core.InstallSnapshot else {})
    return [value for name, value in fields.items() if kind(value) is int and name != "request_id"]


def message_conditions(spec: SpecState, sender: Term, to: Term, message: RecordValue, m: Term) -> Conditions:
    """Yield the named conditions that relate a message in the network to `spec`, besides `carried_fields`."""
    if not is_own_message(message.cls):
        yield from core_message_conditions(spec, sender, to, message, m)
        return
    t = as_z3(term_in(message))
    yield "it goes to another server", all_of(is_id(sender), sender != to)
    yield "its term has had an election", any_of(t <= 0, spec.reached(t))


def core_message_conditions(spec: SpecState, sender: Term, to: Term, message: RecordValue, m: Term) -> Conditions:
    cls = message.cls
    t = as_z3(message.term)
    if cls in FEATURE_OF_MESSAGE and omits(FEATURE_OF_MESSAGE[cls]):
        yield f"the class refuses {FEATURE_OF_MESSAGE[cls]}, which the design leaves out", False
    yield "it goes to another server", all_of(is_id(sender), sender != to)
    yield "no number is negative", all_of(*(number >= 0 for number in numbers_in(message)))
    yield (
        "its term has had an election",
        if_else(t == 0, cls in (core.RequestPreVote, core.PreVoteResponse), spec.reached(t)),
    )
    if cls in (core.RequestVote, core.RequestPreVote):
        i = message.last_log_index
        u = message.last_log_term
        yield "its last entry is possible", all_of((i == 0) == (u == 0), u <= t)
        is_real = cls is core.RequestVote
        asks = spec.request_vote(sender, t, i, u) if is_real else spec.pre_vote_request(sender, t + 1, i, u)
        yield "the sender asks with this term and this log", asks
    if cls is core.RequestVoteResponse:
        yield "the sender has given this vote", implies(message.vote_granted, spec.vote(sender, t, to))
    if cls is core.PreVoteResponse:
        yield "the sender has given this pre-vote", implies(message.vote_granted, spec.pre_vote(sender, t + 1, to))
    if cls is core.AppendEntriesResponse:
        has_hint = all_of(message.conflict_index >= 1, message.conflict_index <= message.index)
        yield "the sender has these entries", implies(message.success, spec.acknowledgement(sender, t, message.index))
        yield "conflict_index is in range", any_of(message.success, message.index == 0, has_hint)
        yield "the sender has answered this round", message.read_round <= spec.answered_round(sender, t)
    if cls in APPENDS:
        yield (
            "the leader has sent it",
            all_of(spec.append_sent(m), spec.append_term(m) == t, spec.append_leader(m) == sender),
        )
        yield "index 0 has term 0", implies(spec.append_prev(m) == 0, spec.append_prev_term(m) == 0)
        yield "its round has started", message.read_round <= spec.rounds(t)
    if cls is core.InstallSnapshot:
        last = spec.append_last(m)
        yield "it is a committed prefix", all_of(spec.append_prev(m) == 0, last >= 1, spec.append_commit(m) == last)
        yield "the content of its snapshot", is_state_at(message.snapshot.content, last)
    if cls is core.ReadIndexRequest:
        yield "the read has started", spec.requested(READ_OF(sender, message.request_id))
    if cls is core.ReadIndexResponse:
        yield "the index is confirmed", is_confirmed(spec, to, message)
