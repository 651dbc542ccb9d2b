"""Custom fields, which user-defined rules add to the state and to messages by subclassing.

Unless `knowledge` adds an invariant, a custom field may hold any value of its type before a step, and must still have
that type afterwards. The rules receive records that include the custom fields, but all other conditions of
the proof concern only the core's fields.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import reduce
from typing import Any

from raftimpl.core import types as core
from raftimpl.core.checks import MAX_INT64
from raftproof.proving.code.custom_classes import EXTENSIBLE, CustomClasses, core_class
from raftproof.proving.code.refinement_relation import has_role
from raftproof.proving.designs import is_own_message
from raftproof.proving.interpreter.conversion import arbitrary_named, field_names, field_types, has_type
from raftproof.proving.interpreter.path import UnsupportedError, path
from raftproof.proving.interpreter.sequences import exists
from raftproof.proving.interpreter.terms import BOOL, Term, all_of, any_of, implies
from raftproof.proving.interpreter.values import Items, RecordValue, Union, Value, cases, kind, merged


def custom_types(cls: type) -> dict[str, Any]:
    """Return the types of the fields that a subclass adds, or of an own message. Raises UnsupportedError."""
    usual = ("term",) if is_own_message(cls) else field_types(core_class(cls))
    names = [name for name in field_names(cls) or () if name not in usual]
    try:
        return {name: field_types(cls)[name] for name in names}
    except NameError as error:
        raise UnsupportedError(f"the types of the fields {', '.join(names)} of {cls.__name__}: {error}") from None


class CustomFields:
    """The custom fields of the state and the messages on the current path.

    Attributes:
        values: The value of each custom field before the step, by a name such as "PatientState.has_waited".
        choices: The classes that this path chose for the state and the message, where several were possible.
        sent_numbers: For each custom field of an outgoing message: its name, whether it is sent, and its value.
    """

    def __init__(self, classes: CustomClasses) -> None:
        self.values: dict[str, Value] = {}
        self.choices: list[type] = []
        self.sent_numbers: list[tuple[str, Term, Value]] = []
        self._classes = classes
        self._symbols: dict[str, range] = {}
        self._first_fact = 0

    def _possible(self, record: RecordValue) -> dict[type, Term]:
        """Return the classes that a state or a message may have, each with its condition."""
        if not issubclass(record.cls, core.ServerState):
            return dict.fromkeys(self._classes.get(core_class(record.cls), ()), True)
        classes = dict.fromkeys(cls for role in core.Role for cls in self._classes[role])
        roles = {cls: [role for role in core.Role if cls in self._classes[role]] for cls in classes}
        conditions = {
            cls: len(its) == len(core.Role) or any_of(*(has_role(record, role) for role in its))
            for cls, its in roles.items()
        }
        return {cls: condition for cls, condition in conditions.items() if condition is not False}

    # Before the step

    def added(self, record: RecordValue) -> RecordValue:
        """Return a state or an input with arbitrary custom fields added. The path forks for each possible class."""
        if record.cls is core.Receive:
            return record.but(message=self.added(record.message))
        possible = self._possible(record) or {record.cls: True}
        *others, last = possible
        cls = next((other for other in others if path.fork(path.unknown("has_class", BOOL))), last)
        path.assume(possible[cls])
        self.choices += [cls] if others else []
        fields = dict(record.fields)
        for field, hint in custom_types(cls).items():
            name = f"{cls.__name__}.{field}"
            first = path.name_count
            fields[field] = self.values[name] = arbitrary_named(hint, f"the field {name}")
            self._symbols[name] = path.names_since(first)
            if issubclass(cls, core.Message):  # the core drops a message whose numbers are out of range
                path.assume(*number_limits(fields[field]))
        self._first_fact = len(path.facts)
        return RecordValue(cls, {name: fields[name] for name in field_names(cls) or ()})

    def influencing(self, formulas: Iterable[Term]) -> list[str]:
        """Return the names of the custom fields on which the formulas, or the branches taken on this path, depend."""
        relevant = [*formulas, *path.facts[self._first_fact :]]
        return [name for name, symbols in self._symbols.items() if path.depends_on(relevant, symbols)]

    # After the step

    def removed(self, result: Value) -> Value:
        """Require that a result has the expected classes and well-typed custom fields, and return its `core_part`."""
        for condition, record in self._unusual_records(result):
            name = record.cls.__name__
            is_expected = self._possible(record).get(record.cls, False)
            own = [
                field for field in record.fields if field not in getattr(record.cls.__base__, "__struct_fields__", ())
            ]
            fields = f", with the fields {', '.join(own)}" if not is_of_core(record.cls) and own else ""
            path.require(f"a result of class {name}{fields}, in this place", implies(condition, is_expected), "support")
            for field, hint in custom_types(record.cls).items() if issubclass(record.cls, EXTENSIBLE) else ():
                arbitrary_named(hint, f"the field {name}.{field}")  # `has_type` only knows the types that this accepts
                value = record.fields[field]
                is_typed = implies(condition, has_type(value, hint))
                path.require(f"the field {name}.{field} may get a value of another type", is_typed, "support")
                if issubclass(record.cls, core.Message):
                    self.sent_numbers.append((f"{name}.{field}", condition, value))
        return core_part(result)

    def _unusual_records(self, value: Value) -> Iterator[tuple[Term, RecordValue]]:
        """Yield each record in a value whose class must be checked, with the condition that the record exists."""
        for condition, alternative in cases(value):
            if isinstance(alternative, RecordValue) and alternative.cls is not dict:
                possible = self._possible(alternative) or {alternative.cls: True}
                if not is_of_core(alternative.cls) or possible.get(alternative.cls) is not True:
                    yield condition, alternative
                for field in core_fields(alternative).values():
                    yield from ((all_of(condition, inner), found) for inner, found in self._unusual_records(field))
            for part in alternative.parts if isinstance(alternative, Items) else ():
                if any(self._unusual_records(part.item)):
                    x = None if part.is_single else path.unknown("position")
                    has, item = (part.keep, part.item) if part.is_single else (part.has(x), part.at(x))
                    yield from ((all_of(condition, has, inner), found) for inner, found in self._unusual_records(item))


def is_of_core(cls: type) -> bool:
    return getattr(core, cls.__name__, None) is cls


def core_fields(record: RecordValue) -> dict[str, Value]:
    base = core_class(record.cls)
    return record.fields if base is record.cls else {name: record.fields[name] for name in field_names(base) or ()}


def core_part(value: Value) -> Value:
    """Return a value with each state and message converted to its core class, which drops the custom fields."""
    match value:
        case RecordValue():
            fields = {name: core_part(field) for name, field in core_fields(value).items()}
            return RecordValue(core_class(value.cls), fields)
        case Items():
            return Items(
                [replace(part, item=core_part(part.item)) for part in value.parts], value.cls, value.sorted_order
            )
        case Union():
            new = [case._replace(value=core_part(case.value)) for case in value.cases]
            if len({kind(case.value) for case in new}) == len(new):
                return Union(new)
            return reduce(lambda rest, case: merged(case.condition, case.value, rest), new[1:], new[0].value)
    return value


def number_limits(field: Value, greatest: int = MAX_INT64) -> tuple[Term, Term]:
    """Return two formulas, which say that an integer field is at least 0 and that it is at most `greatest`.

    The default for `greatest` is the limit that `check_input` enforces.
    """
    numbers = [case for case in cases(field) if kind(case.value) is int]
    low = all_of(*(implies(condition, number >= 0) for condition, number in numbers))
    return low, all_of(*(implies(condition, number <= greatest) for condition, number in numbers))


def has_negative_number(value: Value) -> Term:
    match value:
        case Union():
            return any_of(
                *(all_of(condition, has_negative_number(alternative)) for condition, alternative in value.cases)
            )
        case RecordValue():
            return any_of(*map(has_negative_number, value.fields.values()))
        case Items():
            return exists(value, has_negative_number)
    return kind(value) is int and value < 0
