"""The outputs that only a design has: its own messages, and the writes of its durable fields."""

from collections.abc import Iterator
from dataclasses import replace
from functools import reduce

from raftimpl.core import types as core
from raftimpl.description import Description
from raftimpl.design import DesignDisk, DesignPersist, named_values
from raftproof.proving.code.outputs import each_item, has_output, of_class, sent
from raftproof.proving.code.refinement_relation import message_conditions
from raftproof.proving.code.spec_state import SERVER, SpecState
from raftproof.proving.designs import own_messages
from raftproof.proving.interpreter.calls import Interpreter
from raftproof.proving.interpreter.conversion import field_types, has_type
from raftproof.proving.interpreter.operators import equal
from raftproof.proving.interpreter.path import UnsupportedError, path
from raftproof.proving.interpreter.terms import Term, all_of, any_of, as_z3, negation
from raftproof.proving.interpreter.values import ItemRange, Items, RecordValue, Union, Value, cases, kind, merged


def as_core_result(result: Value, design: Description) -> Value:
    """Return a step without its own messages, and without the durable fields in its write."""
    is_step = isinstance(result, RecordValue) and result.cls is core.Step and isinstance(result.outputs, Items)
    if not (is_step and (own_messages(design) or design.durable_fields)):
        return result
    parts = [new for part in result.outputs.parts for new in core_parts(part, design)]
    return result.but(outputs=Items(parts, result.outputs.cls))


def core_parts(part: ItemRange, design: Description) -> Iterator[ItemRange]:
    """Yield the part without the items that send an own message, and with a plain Persist for a DesignPersist."""
    kept = []
    for when, output in cases(part.item):
        if kind(output) is DesignPersist and design.durable_fields:
            kept.append(
                (when, RecordValue(core.Persist, {n: output.fields[n] for n in core.Persist.__struct_fields__}))
            )
        elif kind(output) is core.Send:
            others = (case for case in cases(output.message) if kind(case.value) not in own_messages(design))
            kept += [(all_of(when, condition), output.but(message=message)) for condition, message in others]
        else:
            kept.append((when, output))
    if kept:
        item = reduce(lambda rest, case: merged(case[0], case[1], rest), kept[1:], kept[0][1])
        is_whole = not any(sent(Items([part]), cls) for cls in own_messages(design))
        yield replace(part, item=item, keep=all_of(part.keep, is_whole or any_of(*(when for when, _ in kept))))


def require_own_messages(design: Description, spec: SpecState, result: RecordValue) -> None:
    """Require that own messages follow the write, and are what their receivers assume, apart from the guesses."""
    for cls in own_messages(design):
        for position, part in enumerate(result.outputs.parts):
            is_write = any_of(*(has_output(Items([part]), write) for write in (core.Persist, DesignPersist)))
            for _ in each_item(sent(Items(result.outputs.parts[:position]), cls)):
                path.require("Persist is the first output", negation(is_write), "property")
        for output in each_item(sent(result.outputs, cls)):
            is_typed = all_of(has_type(output.to, int), has_type(output.message, cls))
            path.require(f"a sent {cls.__name__} has the declared types", is_typed)
            if not path.goals:
                (to,) = (number for _, number in cases(output.to) if kind(number) is int)
                for name, condition in message_conditions(spec, SERVER, as_z3(to), output.message, None):
                    path.require(f"a sent {cls.__name__} is justified: {name}", condition)


# Durable fields. The invariant is that the disk is empty, or else a DesignDisk with the values that the server has.


def stored_fields(design: Description, state: Value) -> Value:
    return Interpreter().call(named_values, state, Items([ItemRange(name) for name in design.durable_fields]))


def disk_with(design: Description, disk: RecordValue, state: RecordValue) -> RecordValue:
    """Return a disk that also has the durable fields of a state, if the design has any."""
    return (
        RecordValue(DesignDisk, disk.fields | {"own": stored_fields(design, state)}) if design.durable_fields else disk
    )


def changes_durable_fields(design: Description, before: Value, after: Value) -> Term:
    return bool(design.durable_fields) and negation(equal(stored_fields(design, before), stored_fields(design, after)))


def require_written(design: Description, before: RecordValue, result: RecordValue) -> None:
    """Require that each write has all durable fields, and that a step writes if it changes one."""
    if not design.durable_fields:
        return
    path.require("each write has the durable fields", negation(has_output(result.outputs, core.Persist)))
    is_written = has_output(result.outputs, DesignPersist)
    path.require(
        "a changed durable field is written",
        any_of(is_written, negation(changes_durable_fields(design, before, result.state))),
    )
    for write in each_item(of_class(result.outputs.parts, DesignPersist)):
        path.require("a write has the new values of the durable fields", is_stored(design, write.own, result.state))


def is_stored(design: Description, own: Value, state: Value) -> Term:
    """Return whether `own` has exactly the names and values of a state's durable fields, and of the same types."""
    if isinstance(own, Union) or not (kind(own) is tuple and own.is_explicit):
        raise UnsupportedError("a write whose own fields are not a plain tuple")
    is_same = equal(own, stored_fields(design, state))
    if is_same is False:
        return False
    hints = field_types(cases(state)[0].value.cls)
    pairs = (part.item.parts for part in own.parts)
    return all_of(is_same, *(has_type(value.item, hints[name.item]) for name, value in pairs))
