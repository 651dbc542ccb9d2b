"""The arbitrary options, state and input from which a step starts, and what the proof assumes about them."""

import sys
from collections.abc import Callable, Mapping
from typing import Any

import z3

from raftimpl.core import types as core
from raftimpl.core.checks import MAX_INT64
from raftimpl.core.raft import MAX_SERVERS, Raft
from raftproof.proving.code import lemmas
from raftproof.proving.code.custom_options import Construction, CustomOption
from raftproof.proving.code.refinement_relation import (
    APPENDS,
    carried_fields,
    determined_fields,
    has_role,
    is_confirmed,
    is_state_at,
    last_index,
    message_conditions,
    numbers_in,
    record,
    server_conditions,
)
from raftproof.proving.code.spec_state import (
    ENTRY,
    FIRST,
    MESSAGE,
    OWN_TARGET,
    QUORUMS,
    READ_OF,
    SERVERS,
    TARGET,
    SpecState,
    configuration,
    configurations_are_valid,
    is_id,
)
from raftproof.proving.designs import is_own_message
from raftproof.proving.interpreter.conversion import arbitrary, arbitrary_named, field_types, has_type
from raftproof.proving.interpreter.operators import equal
from raftproof.proving.interpreter.path import for_all, path
from raftproof.proving.interpreter.sequences import exists, length
from raftproof.proving.interpreter.terms import BOOL, CARDINALITY, Term, all_of, negation
from raftproof.proving.interpreter.values import Items, RecordValue, Union, as_range, cases, ranged
from raftspec.logic import Expression

ASSUMPTIONS = {
    "outputs": "the driver executes outputs in order, and a Persist is atomic. The driver postpones the write until "
    "after the other outputs only if may_write_last is true, and finishes it before the next input",
    "messages": "messages arrive unchanged from servers that run these rules, and contain only numbers from 0 to "
    "2^63 - 1",
    "options": "the constructor is given all five options, with the same 1 to 9 initial voters on every server. There "
    "are at most 10,000 server ids, and the number of spares is not negative. A custom option has its declared type",
    "disks": "no server loses its disk, and a server saves only a commit index that it has really reached",
    "reads": "a server never uses a request id twice, not even after a restart",
    "snapshots and transfers": "the driver compacts only applied entries, into a snapshot of their result. It restores "
    "that snapshot after a restart, and transfers leadership only to a voter",
    "imports": "importing the rules patches neither Python nor the prover",
    "constants": "nothing changes the rules, their options, or the constants in their modules",
    "checks at run time": "the run-time checks require_invariants and persist_first are correct. The prover "
    "interprets the other checks, but restates the condition of persist_first instead of reading its code",
}
"""What the proof assumes about the server around the core, by subject. These assumptions are tested, but not proved."""

SENDER = z3.Int("sender")
RECEIVED = z3.Const("received", MESSAGE)

OPTIONS = {
    "servers": SERVERS,
    "max_append_entries": z3.Int("max_append_entries"),
    "max_append_bytes": z3.Int("max_append_bytes"),
    "spares": z3.Int("spares"),
    "pre_vote": z3.Bool("uses_pre_vote"),  # in SMT-LIB, "pre_vote" would clash with the specification's function
}
"""The symbolic arguments of the constructor. `servers` is the same on all servers, but the other options may differ."""


def assume_lemmas(spec: SpecState, *groups: Mapping[str, Expression]) -> None:
    path.assume(*(spec.value(formula, m=RECEIVED) for group in groups for formula in group.values()))


def made_with(
    make: Callable[..., Any], servers: Term, max_append_entries: Term, max_append_bytes: Term, **others: Term
) -> Any:
    """Call a constructor in the way that a server calls it.

    The first three arguments are passed by position, because a subclass may rename these parameters.
    """
    return make(servers, max_append_entries, max_append_bytes, **others)


def any_raft(cls: type[Raft]) -> tuple[RecordValue, dict[str, CustomOption]]:
    """Return a symbolic instance of `cls` with arbitrary valid options, and the custom options that it adds."""
    servers = OPTIONS["servers"]
    path.assume(servers >= 1, servers <= MAX_SERVERS, OPTIONS["max_append_entries"] >= 1)
    first = configuration(FIRST)
    path.assume(for_all(lambda p: first.voters.has(p) == all_of(p >= 0, p < servers)))
    path.assume(*(for_all(lambda p: negation(members.has(p))) for members in (first.learners, first.removed)))  # noqa: B023
    path.assume(equal(first.outgoing, None))
    if QUORUMS.get().fixed_voters:  # the solver cannot derive this size from the members
        path.assume(CARDINALITY(first.voters.name) == servers)
    construction = Construction(cls, OPTIONS)
    rules = made_with(construction.make, **OPTIONS)
    made = construction.attribute(rules, "first_configuration")
    path.require(
        "the first voters are 0 to servers - 1", all_of(has_type(made, core.Configuration), equal(made, first))
    )
    return rules.but(first_configuration=first), construction.options


def any_state(spec: SpecState, leads: bool) -> RecordValue:
    """Return an arbitrary server state, a leader's if `leads`, that is related to the reachable state `spec`."""
    n = spec.n
    fields = {name: arbitrary(hint, name) for name, hint in field_types(core.ServerState).items() if name != "log"}
    saved = record(core.Snapshot, path.unknown("compacted"), 0, arbitrary(bytes, "content"), None)
    state = RecordValue(core.ServerState, {name: fields.get(name) for name in core.ServerState.__struct_fields__})
    state = with_leadership(state, leads).but(log=record(core.Log, Items([]), saved, Items([])))
    state = state.but(**determined_fields(spec, state))
    path.assume(is_id(n), *configurations_are_valid())
    path.assume(length(state.next_index) <= sys.maxsize)  # true of every Python tuple
    assume_lemmas(spec, lemmas.OF_SERVER, lemmas.OF_ROUNDS, TARGET.get().facts)
    path.assume(*(condition for _, condition in server_conditions(spec, state)))
    path.assume(negation(exists(state.confirmed_reads, lambda read: negation(is_confirmed(spec, n, read)))))
    mention_change(spec, spec.last)
    mention_change(spec, spec.commit_index(n))
    return state


def any_disk() -> RecordValue:
    """Return an arbitrary durable state, which is not assumed to match the state of any server."""
    disk = arbitrary(core.DurableState, "disk")
    log = disk.log
    entries = as_range(log.entries)
    first = log.snapshot.last_included_index + 1

    def is_change(index: Term) -> Term:
        return negation(equal(entries.at(entries.low + index - first).configuration, None))

    changes = ranged(first, last_index(log) + 1, lambda index: index, is_change)
    return disk.but(log=log.but(changes=Items([changes])))  # type: ignore[no-any-return]


def with_leadership(state: RecordValue, leads: bool) -> RecordValue:
    """Assume that the server is a leader if and only if `leads`. Return `state` with only the remaining roles."""
    path.assume(has_role(state, core.Role.LEADER) == leads)
    roles = [case for case in cases(state.role) if (case.value is core.Role.LEADER) == leads]
    return state.but(role=Union(roles) if len(roles) > 1 else roles[0].value)


def mention_change(spec: SpecState, index: Term) -> None:
    """Make the solver instantiate lemmas for the last configuration entry at or before `index` (see `mention`)."""
    mention(spec.log(spec.n, spec.changed_at(spec.log(spec.n, index))))


def mention(*entries: Term) -> None:
    """Add entries to the facts, so that the solver instantiates lemmas for them. This adds no constraint."""
    path.assume(*map(z3.Function("is_mentioned", ENTRY, BOOL), entries))


def any_message(spec: SpecState, cls: type, to: Term) -> RecordValue:
    """Return an arbitrary message of class `cls` from SENDER to `to`, which is assumed to be related to `spec`."""
    message = arbitrary_named(cls, f"the message {cls.__name__}") if is_own_message(cls) else arbitrary(cls, "message")
    message = message.but(**carried_fields(spec, message, RECEIVED))
    path.assume(*(condition for _, condition in message_conditions(spec, SENDER, to, message, RECEIVED)))
    if cls is core.AppendEntries:
        last = spec.append_last(RECEIVED)
        mention(spec.append_entry(RECEIVED, last), spec.log(spec.n, last))
    if cls in APPENDS:
        assume_lemmas(spec, lemmas.OF_MESSAGE, lemmas.OF_SNAPSHOT if cls is core.InstallSnapshot else lemmas.OF_ENTRIES)
    return message  # type: ignore[no-any-return]


def is_never_sent(cls: type) -> bool:
    """Return whether a design has left out the only feature that could justify a message of class `cls`."""
    if TARGET.get() is OWN_TARGET or not issubclass(cls, core.Message):
        return False
    spec = SpecState()
    conditions = message_conditions(spec, SENDER, spec.n, arbitrary(cls, "message"), RECEIVED)
    return any(condition is False for _, condition in conditions)


def any_input(spec: SpecState, cls: type) -> RecordValue:
    """Return an arbitrary input of class `cls` from a correct driver. A message is wrapped in a `Receive`."""
    if cls in (core.ReadRequest, core.ReadIndexRequest):
        assume_lemmas(spec, lemmas.OF_TERMS)
    if issubclass(cls, core.Message) or is_own_message(cls):
        message = any_message(spec, cls, spec.n)
        # The core refuses greater numbers. No term or index grows that far: it would take centuries.
        path.assume(*(number <= MAX_INT64 for number in numbers_in(message) if not is_own_message(cls)))
        return record(core.Receive, SENDER, message, arbitrary(bool, "hears_leader"))
    given = arbitrary(cls, "input")
    if cls is core.Compact:
        index = given.last_included_index
        path.assume(index <= spec.commit_index(spec.n), is_state_at(given.content, index))
        mention_change(spec, index)
    if cls is core.TransferLeadership:
        path.assume(configuration(spec.members).voters.has(given.target))
    if cls is core.ReadRequest:
        path.assume(negation(spec.requested(READ_OF(spec.n, given.request_id))))
    return given  # type: ignore[no-any-return]
