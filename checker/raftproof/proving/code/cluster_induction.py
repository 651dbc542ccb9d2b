"""Extend the proof from single steps to all executions of a cluster.

`step_theorem` shows that a step keeps its own server related to the specification. This module proves the rest: the
lemmas, that the code's quorums satisfy the specification's axiom, that a step keeps all other servers and all old
messages related, the induction over steps, and what Raft's safety then means for the states of the code.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import product
from typing import Any

import z3

from raftimpl.core import types as core
from raftimpl.core.raft import MAX_SERVERS
from raftproof.proving.code import lemmas
from raftproof.proving.code.assumptions import RECEIVED, SENDER, any_message, any_state
from raftproof.proving.code.custom_classes import MESSAGES
from raftproof.proving.code.refinement_relation import (
    Conditions,
    carried_fields,
    determined_fields,
    is_confirmed,
    message_conditions,
    server_conditions,
)
from raftproof.proving.code.spec_state import (
    CONFIGURATION,
    GREATEST_ID,
    IS_JOINT,
    LOGIC,
    OUTPUT_ACTIONS,
    QUORUMS,
    SERVER,
    TARGET,
    SpecState,
    among,
    is_commit_quorum,
    is_quorum,
    may_follow,
    sets_of,
    voters_are_fixed,
)
from raftproof.proving.interpreter.conversion import arbitrary
from raftproof.proving.interpreter.operators import equal
from raftproof.proving.interpreter.path import path
from raftproof.proving.interpreter.sequences import cardinality, exists, item_at
from raftproof.proving.interpreter.terms import BOOL, INT, Term, all_of, any_of, implies
from raftproof.proving.interpreter.values import RecordValue, Set, set_of
from raftproof.proving.safety.obligations import Encoding, Obligation
from raftproof.proving.safety.z3_encoding import Symbolic
from raftspec import properties, raft
from raftspec.logic import BOOLEAN, FunctionKind, Variable
from raftspec.logic.well_formed import faults
from raftspec.proof import RAFT

ProofPart = Callable[[], None]
"""One part of a proof: a function that starts on a path without facts, and states its goals with `path.require`."""

OTHER = z3.Int("other")


def assume_safety(spec: SpecState, *wanted: properties.RaftProperty) -> None:
    names = [safety_property.name for safety_property in wanted]
    path.assume(*(spec.value(proposition.formula) for proposition in RAFT.safety if proposition.name in names))


# The lemmas


def lemma_parts() -> Iterator[ProofPart]:
    target = TARGET.get()
    encoding = Encoding(target.with_history, Symbolic())
    hypotheses = lemmas.hypotheses_of(target.specification)
    yield history_changes_no_behaviour
    for obligation in lemmas.lemma_obligations(target.specification):
        yield partial(prove_obligation, encoding, hypotheses, obligation)


def history_changes_no_behaviour() -> None:
    target = TARGET.get()
    known = target.specification.functions
    path.require("the specification with history variables is well formed", not faults(target.with_history))
    for old, new in zip(target.specification.actions, target.with_history.actions, strict=True):
        added = [assignment.function for assignment in new.update[len(old.update) :]]
        is_history = all(function.kind is FunctionKind.GHOST and function not in known for function in added)
        is_same = new.guards is old.guards and new.update[: len(old.update)] == old.update
        path.require(f"{new.name} only has more history", is_same and is_history)


def prove_obligation(encoding: Encoding, hypotheses: set[str], obligation: Obligation) -> None:
    posed = encoding.posed(obligation)
    path.assume(*posed.axioms, *(formula for name, formula in posed.hypotheses.items() if name in hypotheses))
    path.require(obligation.key, posed.goal)


# Quorums


def quorum_parts() -> Iterator[ProofPart]:
    for kinds in ((is_quorum, is_quorum), (is_quorum, is_commit_quorum), (is_commit_quorum, is_quorum)):
        yield partial(quorums_intersect, *kinds)


def quorums_intersect(is_earlier: Callable[[Set, Term], Term], is_later: Callable[[Set, Term], Term]) -> None:
    """Prove that the code's definitions of quorums and `may_follow` satisfy the specification's quorum axioms.

    `is_earlier` and `is_later` each define one kind of quorum. A quorum of the first kind must overlap every quorum of
    the second kind, both in the same configuration and in any configuration that may follow it.
    """
    g, h = z3.Consts("g h", CONFIGURATION)
    q = arbitrary(frozenset[int], "q")
    r = arbitrary(frozenset[int], "r")
    path.require(lemmas.IDS_STAY.name, implies(may_follow(g, h), GREATEST_ID(g) <= GREATEST_ID(h)))
    path.assume(is_earlier(q, g), is_later(r, h), any_of(g == h, may_follow(g, h)), *voters_are_fixed())
    if QUORUMS.get().elects is not None:
        path.require(raft.AXIOMS[0].name, any_of(*(all_of(q.has(p), r.has(p)) for p in range(MAX_SERVERS))))
        return
    old = sets_of(g)["voters"]
    new = sets_of(h)["outgoing" if path.fork(all_of(IS_JOINT(h), g != h)) else "voters"]
    assume_sizes_add_up([among(q, old), among(r, new), old, new])
    path.require(raft.AXIOMS[0].name, exists(q, r.has))


def assume_sizes_add_up(sets: list[Set]) -> None:
    """Assume two facts that hold for all finite sets, applied to the regions of the Venn diagram of `sets`.

    The size of a set is the sum of the sizes of its regions. A region of size at least 1 has a member, and a region of
    size at least 2 has two distinct members.
    """
    sizes = {}
    for inside in product((True, False), repeat=len(sets)):
        if any(inside):
            region = set_of(
                lambda x: all_of(*(members.has(x) == is_in for members, is_in in zip(sets, inside, strict=True)))  # noqa: B023
            )
            sizes[inside] = path.unknown("size")
            one = path.unknown("member")
            another = path.unknown("member")
            path.assume(sizes[inside] >= 0, implies(sizes[inside] >= 1, region.has(one)))
            path.assume(implies(sizes[inside] >= 2, all_of(region.has(another), one != another)))
    for position, members in enumerate(sets):
        path.assume(cardinality(members) == sum(size for inside, size in sizes.items() if inside[position]))


# Other servers and old messages


def any_action(spec: SpecState, name: str, n: Term) -> tuple[Term, SpecState]:
    """Return the guard of the action `name`, taken by server `n` with arbitrary parameters, and the state after it."""
    action = TARGET.get().with_history.action(name)
    bindings = {parameter.name: any_value(parameter) for parameter in action.parameters[1:]}
    actor = SpecState(spec.functions, n)
    guard = all_of(*(actor.value(formula, **bindings) for formula in action.preconditions))
    return guard, SpecState(actor.after(action, bindings).functions, spec.n)


def any_value(parameter: Variable) -> Any:
    return arbitrary(frozenset[int], "q") if parameter.sort == raft.QUORUM else LOGIC.constant(parameter)


def require_kept(spec: SpecState, actor: Term, conditions: Callable[[SpecState], Conditions]) -> None:
    """Require that `conditions` hold after any action that the server `actor` can take in the state `spec`."""
    for name in TARGET.get().actions:
        guard, after = any_action(spec, name, actor)
        with path.under(guard):
            path.require(f"{name} keeps the relation", all_of(*(condition for _, condition in conditions(after))))


def same_fields(value: RecordValue, fields: dict[str, Any]) -> Conditions:
    return ((name, equal(value.fields[name], field)) for name, field in fields.items())


def other_servers_stay_related(leads: bool) -> None:
    spec = SpecState()
    state = any_state(spec, leads)
    assume_safety(spec, properties.ELECTION_SAFETY)
    path.assume(OTHER != SERVER)

    def conditions(after: SpecState) -> Conditions:
        yield from same_fields(state, determined_fields(after, state))
        yield from server_conditions(after, state)

    require_kept(spec, OTHER, conditions)


def confirmed_reads_stay_confirmed() -> None:
    spec = SpecState()
    read = arbitrary(core.ConfirmedRead, "read")
    path.assume(is_confirmed(spec, SERVER, read))
    require_kept(spec, OTHER, lambda after: iter([("confirmed", is_confirmed(after, SERVER, read))]))


def messages_stay_justified(cls: type) -> None:
    """Prove that a sent message of class `cls` stays related to the specification's state after any action.

    The server that takes the action may be the sender, the receiver or any other server.
    """
    spec = SpecState()
    message = any_message(spec, cls, SERVER)
    path.assume(*(spec.value(formula) for formula in lemmas.OF_ROUNDS.values()))

    def conditions(after: SpecState) -> Conditions:
        yield from same_fields(message, carried_fields(after, message, RECEIVED))
        yield from message_conditions(after, SENDER, SERVER, message, RECEIVED)

    require_kept(spec, OTHER, conditions)


def outputs_only_add_messages() -> None:
    """Prove that OUTPUT_ACTIONS never make a boolean state function false, as `SpecState.after_outputs` assumes."""
    spec = SpecState()
    target = TARGET.get()
    for name, function in product(filter(target.specification.has_action, OUTPUT_ACTIONS), target.changed_by_outputs):
        if function.result == BOOLEAN:
            at = [path.unknown("argument", LOGIC.sort(sort)) for sort in function.arguments]
            _, after = any_action(spec, name, SERVER)
            stays = implies(spec.functions[function.name](*at), after.functions[function.name](*at))
            path.require(f"{name} only adds to {function.name}", stays)


def frame_parts(own_messages: Iterable[type] = ()) -> Iterator[ProofPart]:
    yield from (partial(other_servers_stay_related, leads) for leads in (False, True))
    yield from (partial(messages_stay_justified, cls) for cls in (*MESSAGES, *own_messages))
    yield confirmed_reads_stay_confirmed
    yield outputs_only_add_messages


# The induction

SPEC, LOCAL, INPUT = map(z3.DeclareSort, ("SpecState", "ServerState", "Input"))
IS_REACHABLE = z3.Function("is_reachable", SPEC, BOOL)
IS_RELATED = z3.Function("is_related", SPEC, INT, LOCAL, BOOL)
IS_JUSTIFIED = z3.Function("is_justified", SPEC, INPUT, BOOL)
"""The predicate that an input is valid: a message related to the specification state, or a correct driver's input."""


def keeps(n: Term, before: Term, after: Term) -> Term:
    """Return whether a change by server `n` from `before` to `after` preserves reachability and the relation.

    If `before` is reachable, `after` must be reachable too. Every other server and every message that was related to
    `before` must still be related to `after`.
    """
    other = z3.Int("other")
    local = z3.Const("local", LOCAL)
    message = z3.Const("message", INPUT)
    is_still_related = implies(all_of(other != n, IS_RELATED(before, other, local)), IS_RELATED(after, other, local))
    is_still_justified = implies(IS_JUSTIFIED(before, message), IS_JUSTIFIED(after, message))
    is_kept = all_of(
        IS_REACHABLE(after), z3.ForAll([other, local], is_still_related), z3.ForAll([message], is_still_justified)
    )
    return implies(IS_REACHABLE(before), is_kept)


def sequences_keep() -> None:
    """Prove by induction that a sequence of one server's actions disturbs no other server and no message.

    `keeps` defines this, and `frame_parts` proves it for single actions.
    """
    first, second, third = z3.Consts("first second third", SPEC)
    path.require("no action", keeps(SERVER, first, first))
    path.assume(keeps(SERVER, first, second), keeps(SERVER, second, third))
    path.require("one more action", keeps(SERVER, first, third))


def is_refined(spec: Term, servers: Callable[[Term], Term], is_sent: Callable[[Term], Term]) -> Term:
    """Return the invariant of a cluster: one reachable state is related to all servers and all sent messages."""
    n = z3.Int("server")
    message = z3.Const("message", INPUT)
    servers_are_related = z3.ForAll([n], IS_RELATED(spec, n, servers(n)))
    return all_of(
        IS_REACHABLE(spec),
        servers_are_related,
        z3.ForAll([message], implies(is_sent(message), IS_JUSTIFIED(spec, message))),
    )


def induction_premises() -> tuple[dict[str, Term], Term]:
    """Return the named premises about a step or restart of SERVER, and the goal that the invariant holds afterwards."""
    before, after = z3.Consts("before after", SPEC)
    servers = z3.Function("state_of", INT, LOCAL)
    is_sent = z3.Function("is_sent", INPUT, BOOL)
    is_output = z3.Function("is_output", INPUT, BOOL)
    given, message = z3.Consts("given message", INPUT)
    result = z3.Const("result", LOCAL)
    step = implies(
        all_of(IS_REACHABLE(before), IS_RELATED(before, SERVER, servers(SERVER)), IS_JUSTIFIED(before, given)),
        all_of(
            IS_RELATED(after, SERVER, result),
            z3.ForAll([message], implies(is_output(message), IS_JUSTIFIED(after, message))),
        ),
    )
    premises = {
        "the induction hypothesis": is_refined(before, servers, is_sent),
        "the input was sent, or comes from the driver": any_of(is_sent(given), IS_JUSTIFIED(before, given)),
        "the theorem about one step": step,
        "its actions keep the rest": keeps(SERVER, before, after),
    }
    goal = is_refined(
        after, lambda n: z3.If(n == SERVER, result, servers(n)), lambda sent: any_of(is_sent(sent), is_output(sent))
    )
    return premises, goal


def every_step_refines() -> None:
    premises, goal = induction_premises()
    path.assume(*premises.values())
    path.require("a step keeps the invariant", goal)


def the_start_refines() -> None:
    initial = z3.Const("initial", SPEC)
    started = z3.Function("started", INT, LOCAL)
    path.assume(IS_REACHABLE(initial), z3.ForAll([SERVER], IS_RELATED(initial, SERVER, started(SERVER))))
    path.require("new servers satisfy the invariant", is_refined(initial, started, lambda _: False))


# The safety of the code


def one_leader_a_term() -> None:
    one = any_state(SpecState(), leads=True)
    other = any_state(SpecState(n=OTHER), leads=True)
    assume_safety(SpecState(), properties.ELECTION_SAFETY)
    path.require(properties.ELECTION_SAFETY.name, implies(one.current_term == other.current_term, one.id == other.id))


def same_committed_entries(leading: tuple[bool, ...]) -> None:
    states = [any_state(SpecState(n=n), leads) for n, leads in zip((SERVER, OTHER), leading, strict=True)]
    assume_safety(SpecState(), properties.STATE_MACHINE_SAFETY)
    index = path.unknown("index")
    entries = []
    for state in states:
        compacted = state.log.snapshot.last_included_index
        path.assume(compacted < index, index <= state.commit_index)
        entries.append(item_at(state.log.entries, index - compacted - 1))
    path.require(properties.STATE_MACHINE_SAFETY.name, equal(*entries))


def safety_parts() -> Iterator[ProofPart]:
    yield one_leader_a_term
    yield from (partial(same_committed_entries, leading) for leading in product((False, True), repeat=2))
