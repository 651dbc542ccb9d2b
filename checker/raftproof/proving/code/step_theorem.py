"""The theorem about one step: the conditions on its result, on every path of the code.

From a state that is related to a specification state, and for any input:

- the step raises nothing, its result has the declared types, and it passes the checks that a server makes at run time;
- it is a sequence of the specification's actions, and ends in a related state;
- each message that it sends and each read that it answers is justified by these actions;
- a change of term, vote or log is written first, and completely;
- the state machine gets exactly the newly committed entries, in order;
- it keeps its `contract` with the driver: requests, timers, elections and limits;
- it serves no feature that the design omits.

The rules are refuted if a step raises or fails a goal of the kind "property". If only other goals fail, they deviate.
"""

import ast
import re
from collections.abc import Mapping
from dataclasses import replace
from functools import cache
from itertools import chain
from types import FunctionType
from typing import get_type_hints

from raftimpl.core import checks
from raftimpl.core import types as core
from raftimpl.core.flow import count_within
from raftimpl.core.raft import Raft, persisted
from raftimpl.core.types import Role
from raftimpl.description import Description
from raftimpl.design import Design
from raftproof.common.argument_checks import signature_of
from raftproof.proving.code.assumptions import (
    OPTIONS,
    any_disk,
    any_input,
    any_raft,
    any_state,
    assume_lemmas,
    is_never_sent,
    with_leadership,
)
from raftproof.proving.code.contract import SymbolicCall, require_contract
from raftproof.proving.code.custom_classes import MESSAGES, custom_classes
from raftproof.proving.code.custom_fields import CustomFields, core_part, has_negative_number, number_limits
from raftproof.proving.code.custom_options import CustomOption
from raftproof.proving.code.guesses import Guesses
from raftproof.proving.code.knowledge import Knowledge
from raftproof.proving.code.lemmas import OF_TERMS
from raftproof.proving.code.matching_actions import StepExplanation, answer_read, confirm_read
from raftproof.proving.code.outputs import each_item, of_class, sent
from raftproof.proving.code.own_outputs import (
    as_core_result,
    changes_durable_fields,
    disk_with,
    require_own_messages,
    require_written,
    stored_fields,
)
from raftproof.proving.code.refinement_relation import (
    APPENDS,
    carried_fields,
    determined_fields,
    entry,
    has_role,
    is_confirmed,
    last_index,
    message_conditions,
    record,
    server_conditions,
)
from raftproof.proving.code.refusals import require_refusals
from raftproof.proving.code.spec_state import (
    MESSAGE,
    READ_OF,
    SERVER,
    TARGET,
    SpecState,
    configuration,
    configurations_are_valid,
    constant,
    is_id,
)
from raftproof.proving.designs import is_own_message, own_messages
from raftproof.proving.interpreter.calls import Interpreter, Summary
from raftproof.proving.interpreter.conversion import arbitrary, has_type, lifted, narrowed, natural
from raftproof.proving.interpreter.operators import as_set, contains, equal
from raftproof.proving.interpreter.path import Effort, NoValueError, SourceLine, UnsupportedError, for_all, path
from raftproof.proving.interpreter.sequences import count, greater, length, offset, truth
from raftproof.proving.interpreter.source_checks import definition_of
from raftproof.proving.interpreter.terms import BOOL, Term, all_of, any_of, as_z3, if_else, implies, negation
from raftproof.proving.interpreter.values import (
    ASCENDING,
    ItemRange,
    Items,
    RecordValue,
    Union,
    Value,
    cases,
    kind,
    split,
)
from raftspec import raft

NO_GUESSES = Guesses()

MEMBERSHIP_QUERIES = ("configuration", "peers", "is_quorum")
"""The methods of `Raft` that a server calls besides `start`, `step` and `may_write_last`."""


class SymbolicStep:
    """Records the symbolic state `before` a step, its input (`given`) and its `result` on the current path.

    The values include custom fields, so that `counterexamples` can build a concrete example. `given` is None for a
    start.
    """

    def __init__(self, design: Description, guesses: Guesses = NO_GUESSES) -> None:
        self.design = design
        self.guesses = guesses
        self.custom_classes = custom_classes(design)
        self.forget()

    def forget(self) -> None:
        self.before: RecordValue | None = None
        self.given: RecordValue | None = None
        self.result: RecordValue | None = None
        self.added_actions: list[str] = []
        self.guessed_arguments: dict[str, dict[str, Term]] = {}
        self.custom_options: dict[str, CustomOption] = {}
        self.custom_fields = CustomFields(self.custom_classes)

    def any_rules(self) -> RecordValue:
        if self.design.is_user_defined:  # Raft's own code needs no such assumption
            path.assume(OPTIONS["spares"] >= 0)
        rules, self.custom_options = any_raft(self.design.rules)
        return rules

    def knowledge(self, spec: SpecState) -> Knowledge | None:
        """Assume the needed guesses about `before` and `given`, if the specification is the permissive one."""
        return Knowledge(self.guesses, spec, self.before, self.given) if self.design.is_permissive else None

    def checked(self, what: str, result: Value, cls: type) -> Value:
        """Require that `result` and all its components have the types that `cls` declares.

        Return the result without its custom fields.
        """
        path.place = SourceLine()
        return with_type(what, self.custom_fields.removed(as_core_result(result, self.design)), cls)


def interpreter_for(rules: type[Raft], summaries: Mapping[object, Summary] | None = None) -> Interpreter:
    """Return an interpreter for a class, in which `summaries` override or extend SUMMARIES.

    The interpreter forks in functions that build a Step, a Log, a Persist or a new Configuration, because merging such
    values produces formulas that are hard for the solver.
    """

    @cache
    def forks(function: FunctionType) -> bool:
        rule = getattr(Raft, function.__name__, function)  # a changed rule may have no annotations
        returned = definition_of(rule if isinstance(rule, FunctionType) else function).returns
        if returned is None or re.search(r"\b(Step|Log|Persist)\b", ast.unparse(returned)) or makes_a_log(function):
            return True
        return "Configuration | None" in ast.unparse(returned) and not function.__qualname__.startswith("Log.")

    def makes_a_log(function: FunctionType) -> bool:
        """Return whether a rule or a function that it names, also indirectly, returns a log."""
        named = [function]
        for caller in named:  # grows meanwhile
            found = [getattr(rules, name, caller.__globals__.get(name)) for name in caller.__code__.co_names]
            named += [other for other in found if isinstance(other, FunctionType) and other not in named]
        return any(signature_of(reached).return_annotation is core.Log for reached in named)

    return Interpreter(forks, {**SUMMARIES, **(summaries or {})})


def any_number(result: Value, *_: Value) -> Value:
    """Replace an integer result by an arbitrary integer, because safety does not depend on the size of a batch."""
    return for_examples(path.unknown("number"), result) if is_number(result) else result


def any_batch_size(result: Value, entries: Value, *_: Value) -> Value:
    """Replace a batch size by an arbitrary number from 1 to `len(entries)`, or by 0 if there are no entries.

    `result` is returned unchanged unless it is provably in that range.
    """
    size = length(entries)
    if not (is_number(result) and path.proves(any_of(result == size, all_of(result >= 1, result <= size)))):
        return result
    omitted = natural("omitted")
    return for_examples(if_else(omitted < size, size - omitted, size), result)


def is_number(value: Value) -> bool:
    return not isinstance(value, Union) and kind(value) is int


def for_examples(summary: Term, result: Term) -> Term:
    """Return `summary`, which is a simpler term that a proof uses in place of a function's real `result`.

    The two are known to be equal only when the prover searches for a concrete input to run on CPython.
    """
    path.describe_for_examples(implies(all_of(*path.guards), summary == result))
    return summary


def simple_members(members: Value, *_: Value) -> Value:
    """Simplify `members` if it provably equals the configuration before the step.

    In that case, return the specification's term for that configuration, which is easier for the solver.
    """
    before = configuration(SpecState().members)
    is_before = all_of(has_type(members, core.Configuration), equal(members, before))
    return before if path.proves(is_before, Effort.QUICK) else members


SUMMARIES: dict[object, Summary] = {count_within: any_number, Raft.configuration: simple_members}
"""The functions whose results the interpreter replaces by simpler terms, after running them and checking the result."""


def step(seen: SymbolicStep, leads: bool, cls: type) -> None:
    """Require all conditions of one step, for an input or message of class `cls`. The server is a leader if `leads`."""
    if is_never_sent(cls):
        return
    interpreter = interpreter_for(seen.design.rules)
    spec = SpecState()
    rules = seen.any_rules()
    before = any_state(spec, leads)
    seen.before = seen.custom_fields.added(before)
    given = any_input(spec, cls)
    seen.given = seen.custom_fields.added(given)
    given = core_part(seen.given) if is_own_message(cls) else given
    knowledge = seen.knowledge(spec)
    seen.result = interpreter.call(interpreter.attribute(rules, "step"), seen.before, seen.given)
    result = seen.checked("the result", seen.result, core.Step)
    after = leading_or_not(result.state)
    outputs = result.outputs
    members = configuration(spec.members)

    explanation = StepExplanation(spec, given, after, outputs, knowledge)
    seen.added_actions, seen.guessed_arguments = explanation.design.taken, explanation.design.guessed
    explanation.take_actions()
    path.set_aside("ranked")  # later goals rarely need to know how the commit index was computed
    require_outputs_justified(spec, after, outputs)
    require_own_messages(seen.design, spec, seen.result)
    spec = spec.after_outputs()
    is_following = any_of(has_role(after, Role.FOLLOWER), has_role(after, Role.PRE_CANDIDATE))
    spec.take("StepAside", all_of(is_following, any_of(spec.leader(SERVER), spec.candidate(SERVER))))
    require_related(spec, after)
    with path.properties():
        require_applied(spec, before.commit_index, after, outputs)
        simple = after.but(**determined_fields(spec, after))  # proved equal by now, and much easier for the solver
        changes_own = bool(seen.design.durable_fields) and changes_durable_fields(
            seen.design, seen.before, seen.result.state
        )
        require_durable(interpreter, before, after, simple, outputs, changes_own)
        require_written(seen.design, seen.before, seen.result)
    call = SymbolicCall(before, members, given, after, outputs, explanation.appended)
    require_contract(call)
    require_refusals(call)
    for name, holds in checks.INVARIANTS.items():
        if holds is not checks.persist_first:  # it compares lists of all outputs; `require_durable` says the same
            is_kept = truth(interpreter.call(holds, before, result.but(state=simple)))
            path.place = SourceLine()
            path.require(f"the check at run time: {name}", is_kept)
    require_natural_numbers(seen)
    if knowledge and seen.guesses.needed:
        messages = {*chain.from_iterable(seen.custom_classes[cls] for cls in MESSAGES), *own_messages(seen.design)}
        knowledge.require_guesses(seen.result.state, seen.result.outputs, sorted(messages, key=repr))


def require_natural_numbers(seen: SymbolicStep) -> None:
    """Require that the custom integer fields of sent messages are not negative.

    The requirement is waived if a custom option or field already contained a negative number before the step.

    The proof assumes that received numbers are in range, because `Raft.step` refuses a message with an out-of-range
    number before a handler sees it. An overridden `step` could see such a message, so in that case every sent number
    must be in range.
    """
    given = [*seen.custom_fields.values.values(), *(option.value for option in seen.custom_options.values())]
    for name, is_sent, value in seen.custom_fields.sent_numbers:
        is_natural, has_64_bits = (implies(is_sent, limit) for limit in number_limits(value))
        if seen.design.rules.step not in (Raft.step, Design.step) or seen.design.changes(
            "is_own_input", "is_own_message"
        ):
            subject = f"a custom `step`, if a sent {name} may be negative or have more than 63 bits"
            path.require(subject, all_of(is_natural, has_64_bits), "support")
        path.require(f"a sent {name} is not negative", any_of(is_natural, *map(has_negative_number, given)))


def restart(seen: SymbolicStep, leads: bool, has_written: bool = True) -> None:
    """Require that a crashed server restarts in a related state, even if its driver has saved a commit index.

    If `has_written` is false, the server is a leader that crashed before it had written its latest entries.
    """
    interpreter = interpreter_for(seen.design.rules)
    spec = SpecState()
    rules = seen.any_rules()
    before = any_state(spec, leads)
    seen.before = seen.custom_fields.added(before)
    knowledge = seen.knowledge(spec)
    if not has_written:
        before = after_a_loss(interpreter, spec, before)
        seen.before = seen.before.but(log=before.log)
    disk = disk_with(seen.design, durable(before), seen.before)
    seen.result = interpreter.call(interpreter.attribute(rules, "start"), SERVER, disk)
    state = seen.checked("the state after a restart", seen.result, core.ServerState)
    with path.properties():
        require_fields("a server restarts with the state on its disk: ", durable(state), durable(before).fields)
        has_lost = changes_durable_fields(seen.design, seen.before, seen.result)
        path.require("a server restarts with the durable fields on its disk", negation(has_lost))
    restored = before.log.snapshot.last_included_index  # the driver gives its state machine the snapshot
    saved = path.unknown("saved_commit_index")  # and the entries up to this index
    path.assume(saved <= before.commit_index)
    state = state.but(commit_index=greater(state.commit_index, saved))
    spec.take("Restart", commit=state.commit_index, i=greater(restored, saved))
    require_related(spec, leading_or_not(state))
    path.require("a server that restarts has no confirmed read", negation(truth(state.confirmed_reads)))
    if knowledge:
        whole = split(seen.result, lambda started: started.but(commit_index=state.commit_index))
        knowledge.require_guesses(whole, Items([]), ())


def after_a_loss(interpreter: Interpreter, spec: SpecState, leader: RecordValue) -> RecordValue:
    """Take the action LoseEntries with any index that its guards allow; return the leader with its shortened log."""
    last = path.unknown("last")
    guards = TARGET.get().specification.action(raft.LOSE_ENTRIES.name).preconditions
    path.assume(*(spec.value(guard, last=last) for guard in guards))
    spec.take(raft.LOSE_ENTRIES.name, last=last)
    return up_to(interpreter, leader, last)


def up_to(interpreter: Interpreter, state: RecordValue, last: Term) -> RecordValue:
    return state.but(log=interpreter.call(interpreter.attribute(state.log, "up_to"), last))


def writing_last(seen: SymbolicStep, leads: bool) -> None:
    """Require that a write can be postponed safely whenever `may_write_last` returns true.

    A crash at any point of the postponed write must correspond to the action LoseEntries.
    """
    interpreter = interpreter_for(seen.design.rules)
    spec = SpecState()
    rules = seen.any_rules()
    state = any_state(spec, leads)
    assume_lemmas(spec, OF_TERMS)
    seen.before = seen.custom_fields.added(state)
    seen.given = disk = any_disk()
    if seen.design.durable_fields and path.fork(path.unknown("has_written", BOOL)):
        seen.given = disk_with(seen.design, disk, CustomFields(seen.custom_classes).added(state))
    elif seen.design.durable_fields:
        seen.given = disk = lifted(core.EMPTY_DISK)
    seen.result = interpreter.call(interpreter.attribute(rules, "may_write_last"), seen.given, seen.before)
    if not path.fork(with_type("the result of may_write_last", seen.result, bool)):
        return
    if seen.design.durable_fields:
        has_all = "own" in seen.given.fields and equal(seen.given.own, stored_fields(seen.design, seen.before))
        path.require("no write of a durable field is postponed", has_all)
    written = last_index(disk.log)
    last = path.unknown("last")
    path.assume(written <= last, any_of(last == written, last < spec.last))
    spec.take(raft.LOSE_ENTRIES.name, last=last)
    without_new_entries = up_to(interpreter, state, written)
    path.place = SourceLine()
    require_fields("the disk lacks only these entries: ", disk, durable(without_new_entries).fields)


def membership_queries(seen: SymbolicStep, leads: bool) -> None:
    """Require that each method in MEMBERSHIP_QUERIES returns its declared type and never raises an exception.

    Side effects need no check, because the interpreter supports only code that has none.
    """
    interpreter = interpreter_for(seen.design.rules)
    rules = seen.any_rules()
    state = seen.custom_fields.added(any_state(SpecState(), leads))
    servers = as_set(arbitrary(frozenset[int], "servers"), set)
    for name in MEMBERSHIP_QUERIES:
        arguments = (state, servers) if name == "is_quorum" else (state,)
        answer = interpreter.call(interpreter.attribute(rules, name), *arguments)
        with_type(f"the result of {name}", answer, get_type_hints(getattr(Raft, name))["return"])


def first_start(seen: SymbolicStep) -> None:
    """Require that a new server starts in a state that is related to the specification's initial state."""
    interpreter = interpreter_for(seen.design.rules)
    rules = seen.any_rules()
    path.assume(is_id(SERVER), *configurations_are_valid())
    target = TARGET.get()
    initial = {
        function.name: constant(as_z3(function.initially))
        for function in target.with_history.state
        if function.initially is not None
    }
    for disk in ((), (lifted(core.EMPTY_DISK),)):
        result = interpreter.call(interpreter.attribute(rules, "start"), SERVER, *disk)
        state = seen.checked("the first state", result, core.ServerState)
        spec = SpecState({**target.functions, **initial})
        require_related(spec, leading_or_not(state))
        path.require("a new server has no confirmed read", negation(truth(state.confirmed_reads)))
        if knowledge := seen.knowledge(spec):
            knowledge.require_guesses(result, Items([]), ())
        if seen.design.durable_fields:  # then `restart` also covers a server that has never written
            empty = lifted(core.EMPTY_DISK)
            for other in (empty, disk_with(seen.design, empty, result)):
                again = interpreter.call(interpreter.attribute(rules, "start"), SERVER, other)
                path.require("an empty disk stands for the first values of the durable fields", equal(again, result))


def durable(state: RecordValue) -> RecordValue:
    return record(core.DurableState, state.current_term, state.voted_for, state.log)


def leading_or_not(state: RecordValue) -> RecordValue:
    return with_leadership(state, path.fork(has_role(state, Role.LEADER)))


def with_type(what: str, value: Value, cls: type) -> Value:
    """Require that `value` and all its components have the declared types.

    Return the value without the union cases that do not fit those types.
    """
    path.place = SourceLine()
    goals = len(path.goals)
    path.require(f"{what} has the declared types", has_type(value, cls))
    if len(path.goals) > goals:
        raise NoValueError  # the remaining conditions are meaningless for a value of the wrong type
    return narrowed(value, cls)


def require_fields(what: str, actual: RecordValue, expected: dict[str, Value]) -> None:
    for name, value in expected.items():
        if kind(value) is core.Log:
            require_fields(f"{what}log.", actual.fields[name], value.fields)
        else:
            path.require(f"{what}{name}", equal(actual.fields[name], value))


def require_related(spec: SpecState, state: RecordValue) -> None:
    require_fields("the new state is that of the specification: ", state, determined_fields(spec, state))
    for name, condition in server_conditions(spec, state):
        path.require(f"the new state is that of the specification: {name}", condition)


# Outputs


def require_outputs_justified(spec: SpecState, after: RecordValue, outputs: Items) -> None:
    """Require that actions of the specification justify each sent message, confirmed read and answered read.

    A step may have any number of these outputs, so each output is justified on its own. The proof for one output starts
    from a state in which the actions for the other outputs may already have been taken (see `SpecState.after_outputs`).
    """
    for cls in MESSAGES:
        for output in each_item(sent(outputs, cls)):
            require_sent(spec.after_outputs(), output.to, output.message)
    for read in each_item(after.confirmed_reads.parts):
        later = spec.after_outputs()
        confirm_read(later, READ_OF(SERVER, read.request_id), read.read_index)
        path.require("a confirmed read has a confirmed index", is_confirmed(later, SERVER, read))
    for answer in each_item(of_class(outputs.parts, core.ReadReady)):
        answer_read(spec.after_outputs(), READ_OF(SERVER, answer.request_id))


def require_sent(spec: SpecState, to: Term, message: RecordValue) -> None:
    m = path.unknown("message", MESSAGE)
    if message.cls in APPENDS:
        path.assume(negation(spec.append_sent(m)))  # an unused m exists, because only finitely many were sent
    if message.cls is core.AppendEntries:
        prev = message.prev_log_index
        spec.take("AppendEntries", m=m, prev=prev, last=prev + length(message.entries), commit=message.leader_commit)
    if message.cls is core.InstallSnapshot:
        index = message.snapshot.last_included_index
        spec.take("AppendEntries", m=m, prev=0, last=index, commit=index)
    if message.cls is core.ReadIndexResponse:
        confirm_read(spec, READ_OF(to, message.request_id), message.read_index)
    what = f"a sent {message.cls.__name__} is justified: "
    require_fields(what, message, carried_fields(spec, message, m))
    for name, condition in message_conditions(spec, SERVER, as_z3(to), message, m):
        path.require(what + name, condition)


def require_durable(
    interpreter: Interpreter,
    before: RecordValue,
    after: RecordValue,
    simple: RecordValue,
    outputs: Items,
    changes_own: Term,
) -> None:
    """Require that only the first output may be a Persist, and that the disk then holds the new durable state.

    `simple` equals `after`, but is expressed in the specification's terms, which are easier for the solver.
    """
    disk = durable(before)
    for position, part in enumerate(outputs.parts):
        for write in of_class([part], core.Persist):
            if not write.is_single:
                raise UnsupportedError("a Persist output that is created in a loop")
            if path.fork(write.keep):
                path.require("Persist is the first output", negation(truth(Items(outputs.parts[:position]))))
                path.require("Persist writes a change", any_of(changes_own, negation(equal(disk, durable(after)))))
                for has_snapshot, saved in cases(write.item.snapshot):
                    is_empty = saved is not None and saved.last_included_index < 1
                    path.require("Persist has no empty snapshot", negation(all_of(has_snapshot, is_empty)))
                disk = interpreter.call(persisted, disk, write.item)
                path.place = SourceLine()
                is_in_log = all_of(
                    write.item.first_index > disk.log.snapshot.last_included_index,
                    write.item.first_index + length(write.item.entries) == last_index(disk.log) + 1,
                )
                path.require("Persist.first_index is in the log", is_in_log)
    require_fields("the disk has the new state: ", disk, durable(simple).fields)


def require_applied(spec: SpecState, applied: Term, after: RecordValue, outputs: Items) -> None:
    """Require that the state machine gets the committed entries once and in order, or a snapshot of them."""
    commit = spec.commit_index(SERVER)
    for part in outputs.parts:
        restores, applies, answers = (of_class([part], cls) for cls in (core.Restore, core.Apply, core.ReadReady))
        if not part.is_single and (restores or (applies and answers)):
            raise UnsupportedError("a loop that outputs Restore, or both Apply and ReadReady")
        for _ in each_item(answers):
            path.require("ReadReady comes after all Apply outputs", applied == commit)
        for restore in restores:
            index = restore.item.snapshot.last_included_index
            is_own = all_of(index > applied, equal(restore.item.snapshot, after.log.snapshot))
            path.require("Restore has the log's snapshot, and is a step forward", implies(restore.keep, is_own))
            applied = if_else(restore.keep, index, applied)
        for apply in applies:
            applied = require_in_order(replace(apply, item=apply.item.index), applied, commit)
            for output in each_item([apply]):
                committed = entry(spec, spec.log(SERVER, output.index), output.index)
                path.require(
                    "Apply has the committed entry", all_of(output.index <= commit, equal(output.entry, committed))
                )
    path.require("the state machine gets all committed entries", applied == commit)


def require_in_order(indexes: ItemRange, applied: Term, commit: Term) -> Term:
    """Require that the indexes of some Apply outputs follow `applied` without a gap; return the last applied index."""
    if not indexes.is_single and (offset(indexes) is None or indexes.order != ASCENDING):
        path.require("Apply outputs are in order", count(indexes) == 0)
    last = applied + count(indexes) if indexes.is_single or indexes.is_full_range else commit
    is_exact = for_all(lambda i: contains(Items([indexes]), i) == all_of(applied < i, i <= last))
    path.require("Apply outputs are in order", all_of(last >= applied, is_exact))
    return last
