"""Comparisons and class tests on abstract values. Each asks the places involved, and records what they answer."""

import enum
from collections.abc import Hashable
from types import CodeType, NoneType
from typing import Any, NamedTuple

from raftproof.checking.engine.audit.predicates.places import DeclaredPlace, EqualsPlace, Place, alternatives_in
from raftproof.checking.engine.audit.predicates.questions import (
    Equals,
    EqualsInstance,
    HasAttribute,
    HasSubstring,
    HasTypeName,
    HasTypeNamePart,
    IsInstance,
    Question,
)
from raftproof.checking.engine.audit.predicates.values import (
    FALSE,
    TRUE,
    UNKNOWN,
    Bag,
    Constant,
    Record,
    TypeOf,
    Value,
    as_record,
    attribute,
    constant,
    item,
    items,
    items_of,
    join,
    only_constant,
    place_of,
)

SCALARS = (NoneType, int, str, bytes, type, enum.Enum)
"""The classes of the constants whose comparisons and truth values are decided at once."""


class Site(NamedTuple):
    """An instruction.

    `variable` is the local variable that was read last for its operands. `helper_arguments` are the places of the
    arguments of its function, if that examines only a part of the input.
    """

    code: CodeType
    offset: int
    line: int
    variable: str = ""
    helper_arguments: tuple[Place | None, ...] = ()


class Answer(NamedTuple):
    """Whether a test can succeed for one alternative of the tested value. `place` is None if that is no place.

    The answers of one `group` belong to one test of the user, which is right if it can succeed anywhere.
    """

    site: Site
    group: Hashable
    question: Question
    place: Place | None
    is_possible: bool
    has_fallback: bool = False
    """Whether the function goes on to use the place, although the test has failed."""


class Comparisons:
    """The tests of one instruction. A test that cannot succeed returns FALSE, so the code behind it is skipped."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.answers: list[Answer] = []

    def is_instance(self, subject: Value, classes: Value) -> Value:
        results = []
        for part in classes:
            if isinstance(part, Record) and part.kind is tuple:
                results += [self.is_instance(subject, field) for field in part.fields]
            elif isinstance(part, Constant):
                results += [self._is_instance(subject, kind, part.variable) for kind in alternatives_in(part.value)]
            else:
                results.append(UNKNOWN)
        return any_of(results)

    def _is_instance(self, subject: Value, kind: Any, variable: str) -> Value:
        return self._ask(subject, IsInstance(kind), variable) if isinstance(kind, type) else UNKNOWN

    def has_attribute(self, subject: Value, name: Value) -> Value:
        if not isinstance(only_constant(name), str):
            return UNKNOWN
        return self._ask(subject, HasAttribute(name[0].value), name[0].variable)

    def contains(self, collection: Value, element: Value) -> Value:
        if has_only_constants(collection) or is_type_name(collection):
            return self.has_substring(collection, element)
        members = tuple(member for part in collection for member in items_of(part))
        result = self.equals(element, members)
        return FALSE if result == FALSE else UNKNOWN

    def has_substring(self, text: Value, part: Value) -> Value:
        """Test a value such as a role for a part of its name."""
        if type(only_constant(part)) is not str:
            return UNKNOWN
        if is_type_name(text):
            return self._ask((text[0].place,), HasTypeNamePart(part[0].value), part[0].variable)
        return self._ask(text, HasSubstring(part[0].value), part[0].variable) if has_only_constants(text) else UNKNOWN

    def looks_up(self, table: Value, key: Value) -> None:
        """Test a key as `table.get(key)` does. A table may have more keys than one place needs."""
        first = len(self.answers)
        self.contains(table, key)
        self.answers[first:] = [answer._replace(group=self.site[:2]) for answer in self.answers[first:]]

    def overlaps(self, one: Value, other: Value) -> None:
        """Compare the members of two sets."""
        self.equals(items(one), items(other))

    def equals(self, one: Value, other: Value, kind: type[Question] = Equals) -> Value:
        """Return `one == other`, or with the kind `Is`, `one is other`."""
        if has_place(one) and has_place(other):
            if (
                len(one) == len(other) == 1
                and isinstance(one[0], DeclaredPlace)
                and isinstance(other[0], DeclaredPlace)
            ):
                self._ask(one, EqualsPlace(other[0]), group=self.site[:2])
            return UNKNOWN
        subject, wanted = (other, one) if has_place(other) or is_constant(one) else (one, other)
        if UNKNOWN[0] in wanted:
            return UNKNOWN
        return any_of([self._equals(subject, part, kind) for part in wanted])

    def _equals(self, subject: Value, wanted: Any, kind: type[Question]) -> Value:
        if isinstance(wanted, Constant) and wanted.value is None:  # a needless test for None hides nothing
            self.answers += [Answer(self.site, None, kind(None), place_of(part), is_possible=True) for part in subject]
            return constant(subject[0].value is None) if len(subject) == 1 and is_constant(subject) else UNKNOWN
        if any(isinstance(part, TypeOf) for part in subject):
            return self._type_equals(subject, wanted)
        wanted = as_record(wanted) if kind is Equals else wanted
        if isinstance(wanted, Record):
            return self._equals_record(subject, wanted)
        collection = wanted.kind if isinstance(wanted, Bag) else type(getattr(wanted, "value", None))
        if collection in (list, set, frozenset):
            self._ask(subject, EqualsInstance(collection))
            self.overlaps(subject, (wanted,))
            return UNKNOWN
        return self._ask(subject, kind(wanted.value), wanted.variable) if isinstance(wanted, Constant) else UNKNOWN

    def _type_equals(self, subject: Value, wanted: Any) -> Value:
        results = []
        for part in subject:
            if not isinstance(part, TypeOf):
                results.append(self._equals((part,), wanted, Equals))
            elif isinstance(only_constant((wanted,)), str if part.question is HasTypeName else type):
                results.append(self._ask((part.place,), part.question(wanted.value), wanted.variable))
            else:
                results.append(UNKNOWN)
        return any_of(results)

    def _equals_record(self, subject: Value, wanted: Record) -> Value:
        variable = next((part.variable for field in wanted.fields for part in field if isinstance(part, Constant)), "")
        if self._ask(subject, EqualsInstance(wanted.kind), variable) == FALSE:
            return FALSE
        for index, field in enumerate(wanted.fields):
            actual = item(subject, index) if issubclass(wanted.kind, tuple) else attribute(subject, wanted.names[index])
            if self.equals(actual, field) == FALSE:
                return FALSE
        return UNKNOWN

    def _ask(self, subject: Value, question: Question, variable: str = "", group: Hashable = None) -> Value:
        # A class that a helper or a closure takes as a parameter may be tried in several places.
        group = group or (variable or self.site[:2], id(question.wanted))
        results = []
        for part in subject:
            if place := place_of(part):
                results.append(UNKNOWN if place.allows(question) else FALSE)
            elif isinstance(part, Constant) and isinstance(part.value, SCALARS):
                results.append(TRUE if question.passes(part.value) else FALSE)
            else:
                results.append(UNKNOWN)
            self.answers.append(Answer(self.site, group, question, place, is_possible=results[-1] != FALSE))
        return join(*results) or UNKNOWN


def any_of(results: list[Value]) -> Value:
    """Return the result of trying several alternatives, of which either one or all apply."""
    return results[0] if results and all(result == results[0] for result in results) else UNKNOWN


def has_place(value: Value) -> bool:
    return any(isinstance(part, Place | TypeOf) for part in value)


def has_only_constants(value: Value) -> bool:
    """Return whether a value is a place whose few values are all declared, such as a role."""
    return len(value) == 1 and isinstance(value[0], DeclaredPlace) and not value[0].hints


def is_type_name(value: Value) -> bool:
    return len(value) == 1 and isinstance(value[0], TypeOf) and value[0].question is HasTypeName


def is_constant(value: Value) -> bool:
    return all(isinstance(part, Constant) for part in value)


def truth_of(value: Value) -> bool | None:
    """Return whether a value is certainly true or certainly false, or None if that is not known."""
    if not all(isinstance(part, Constant) and isinstance(part.value, SCALARS) for part in value):
        return None
    truths = {bool(part.value) for part in value}
    return truths.pop() if len(truths) == 1 else None


def negated(value: Value) -> Value:
    truth = truth_of(value)
    return UNKNOWN if truth is None else constant(not truth)
