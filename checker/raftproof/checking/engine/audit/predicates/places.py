"""A place stands for all values that an expression such as `input.message` can have in a predicate.

A `DeclaredPlace` knows them from type annotations, which are true under any bounds. See also `observed_places`.
"""

import enum
import operator
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from difflib import get_close_matches
from functools import cached_property, lru_cache
from itertools import chain
from types import FunctionType, NoneType, UnionType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

from raftproof.checking import OWN_PACKAGES
from raftproof.checking.engine.audit.predicates.questions import (
    Equals,
    EqualsInstance,
    HasAttribute,
    HasTypeName,
    IsInstance,
    Question,
    label_of,
    text_of,
)
from raftproof.common.wording import listed
from raftproof.model import Deliver, Send
from raftproof.model.equality import is_standard
from raftproof.model.system import DeclaredTypes

MAX_DEPTH = 12
"""How many attributes and items deep a place may be. A loop may go on forever in a recursive type."""

PROCESS_NAME = re.compile(r"(?:[psn]|server|node)?[-_ ]?([0-9]+)", re.IGNORECASE)

ITEMS = "[...]"


class Place(ABC):
    """The values of the expression `path`. A place of an attribute knows its `owner` and its `name`."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.owner: Place | None = None
        self.name = ""
        self._depth = 0
        self._parts: dict[str, Place | None] = {}

    def attribute(self, name: str) -> Place | None:
        """Return the place of an attribute, or None if nothing is known about it."""
        return self._part(f".{name}", lambda path: self._attribute(path, name))

    def item(self, index: int | None = None) -> Place | None:
        """Return the place of one item, or without an index of any item that iteration yields."""
        return self._part(ITEMS if index is None else f"[{index}]", lambda path: self._item(path, index))

    def _part(self, suffix: str, create: Callable[[str], Place | None]) -> Place | None:
        if suffix not in self._parts:
            part = self._parts[suffix] = create(self.path + suffix) if self._depth < MAX_DEPTH else None
            if part is not None:
                part.owner = self
                part.name = suffix.removeprefix(".")
                part._depth = self._depth + 1
        return self._parts[suffix]

    def field_that_allows(self, question: Question) -> Place | None:
        """Return the field that a failed test was probably meant for, such as `input.message` instead of `input`."""
        return next(self.fields_that_allow(question), None)

    def fields_that_allow(self, question: Question) -> Iterator[Place]:
        is_specific = question.is_about_class or isinstance(question.wanted, str | enum.Enum)
        names = ["message"] if isinstance(question, HasTypeName) else self._field_names()
        fields = map(self.attribute, names if is_specific else ())
        return (field for field in fields if field and field.allows(question))

    @property
    @abstractmethod
    def classes(self) -> Collection[type]:
        """The classes of the known values."""

    @abstractmethod
    def allows(self, question: Question) -> bool:
        """Return whether one of the known values may pass a test."""

    @abstractmethod
    def correction(self, question: Question) -> str | None:
        """Return what is right instead of a test that no known value passes, or None if it need not be a mistake."""

    @abstractmethod
    def _attribute(self, path: str, name: str) -> Place | None: ...

    @abstractmethod
    def _item(self, path: str, index: int | None) -> Place | None: ...

    @abstractmethod
    def _field_names(self) -> Iterable[str]: ...


class DeclaredPlace(Place):
    """A place that holds one of the `constants`, or a value of one of the `hints`, which are no unions."""

    def __init__(self, path: str, hints: Sequence[Any], constants: Sequence[Any], types: DeclaredTypes | None) -> None:
        super().__init__(path)
        self.hints = hints
        self.constants = constants
        self._types = types

    @staticmethod
    def of(path: str, hints: Iterable[Any], types: DeclaredTypes | None = None) -> DeclaredPlace | None:
        """Return the place for some annotations, or None if one of them is too vague, like `Any`, or there is none."""
        kinds: dict[Any, None] = {}
        constants: list[Any] = []
        for hint in chain.from_iterable(map(alternatives_in, hints)):
            kind = get_origin(hint) or hint
            if kind is Literal:
                constants += get_args(hint)
            elif kind is NoneType:
                constants.append(None)
            elif not isinstance(kind, type) or kind in (Any, object) or is_interface(kind):
                return None
            elif issubclass(kind, enum.Enum) and len(kind) and not issubclass(kind, enum.Flag):
                constants += kind
            else:
                kinds[hint] = None
        return DeclaredPlace(path, list(kinds), constants, types) if kinds or constants else None

    @cached_property
    def classes(self) -> list[type]:
        """The declared classes and their subclasses, such as the messages to which a variant adds a field."""
        classes = list(dict.fromkeys(get_origin(hint) or hint for hint in self.hints))
        if self._holds_messages:  # a model's rules may add messages, with the same base class as the declared ones
            base = next(base for base in classes[0].__mro__ if all(issubclass(kind, base) for kind in classes))
            classes += filter(is_users, type.__subclasses__(base))
        for kind in classes:  # it grows during the loop
            if not (is_builtin(kind) or issubclass(kind, tuple)):
                classes += type.__subclasses__(kind)
        return classes

    def allows(self, question: Question) -> bool:
        wanted = question.wanted
        if self._holds_pids and type(wanted) is int and wanted < 0:
            return False
        if question.passes_any(self.constants) or any(map(question.may_pass, self.classes)):
            return True
        # A class that the predicate itself names may be a message even without that base class.
        is_new = isinstance(wanted, type) and is_users(wanted) and question.is_about_class
        return is_new and self._holds_messages and not self._namesakes(question)

    def correction(self, question: Question) -> str | None:
        return self.correction_with(question, self.field_that_allows(question))

    def fields_that_allow(self, question: Question) -> Iterator[Place]:
        # A field that is declared as a tuple would allow the class of any named tuple.
        return (field for field in super().fields_that_allow(question) if field.classes != [tuple])

    def correction_with(self, question: Question, field: Place | None) -> str | None:
        """Return the correction of a test, given the field of this place in which it can succeed, if any."""
        wanted = question.wanted
        if isinstance(question, HasAttribute):
            return None if wanted.startswith("_") else self._right_attribute(wanted, field)
        if isinstance(wanted, type) and self.allows(IsInstance(wanted)):
            return "use isinstance"
        if namesakes := self._namesakes(question):
            return f"expected {text_of(namesakes[0])}"
        if int in self.classes and (number := process_number(wanted)) is not None:
            return f"expected the number {number}"
        if bytes in self.classes and type(wanted) is str:
            return f"expected bytes, such as {wanted.encode()!r}"
        if field:
            return f"test {field.path} instead"
        if inner := self._namesake_in_message(question):
            return inner
        kinds = [get_origin(hint) or hint for hint in self.hints]
        names = ["a process number from 0" if kind is int and self._holds_pids else kind.__name__ for kind in kinds]
        return f"expected {listed(list(dict.fromkeys([*names, *map(text_of, self.constants)])), 'or')}"

    def _right_attribute(self, name: str, field: Place | None) -> str | None:
        if field:  # a predicate may try both places
            return None if f".{name}" in field._parts else f"test {field.path} instead"
        names = self.similar_fields(name) or list(self._field_names())
        return f"expected {listed(list(map(repr, names)), 'or')}" if names else None

    def similar_fields(self, name: str) -> list[str]:
        return get_close_matches(name, list(self._field_names()), n=1)

    def _namesake_in_message(self, question: Question) -> str | None:
        message = self.attribute("message")
        namesakes = message._namesakes(question) if isinstance(message, DeclaredPlace) else ()
        return f"test {self.path}.message for {text_of(namesakes[0])} instead" if namesakes else None

    def _namesakes(self, question: Question) -> list[Any]:
        return namesakes_among([*self.constants, *self.classes], question)

    @property
    def _holds_messages(self) -> bool:
        return self._types is not None and set(alternatives_in(self._types.message)) <= set(self.hints)

    @property
    def _holds_pids(self) -> bool:
        field = self.owner if self.name == ITEMS else self
        if field is None or field.owner is None or self._types is None or field.name not in self._types.pid_fields:
            return False
        # A field that the user has added may have such a name by chance.
        return not any(is_users(kind) and field.name in vars(kind) for kind in field.owner.classes)

    def mapped(self, path: str, function: Callable[[Any], Any]) -> Place | None:
        """Return the place of a function's results, such as `str(role)`, if this place has only constants."""
        with suppress(AttributeError):
            return self._part(
                path,
                lambda _: None if self.hints else DeclaredPlace(path, (), list(map(function, self.constants)), None),
            )
        return None

    def result_of_method(self, name: str) -> Place | None:
        """Return the place of the result of a method, according to its annotation."""
        if name in ("lower", "upper"):
            return self.mapped(f"{self.path}.{name}()", operator.methodcaller(name))
        methods = [getattr(kind, name) for kind in self.classes if hasattr(kind, name)]
        return self._part(f".{name}(...)", lambda path: DeclaredPlace.of(path, map(return_hint, methods), self._types))

    def _attribute(self, path: str, name: str) -> Place | None:
        hints = [self._hint(kind, name) for kind in self.classes if HasAttribute(name).may_pass(kind)]
        constants = [getattr(constant, name) for constant in self.constants if hasattr(constant, name)]
        if not hints:
            return DeclaredPlace(path, (), constants, self._types) if constants else None
        place = DeclaredPlace.of(path, hints, self._types)
        if place:
            place.constants = [*place.constants, *constants]
        return place

    def _hint(self, kind: type, name: str) -> Any:
        is_message = name == "message" and issubclass(kind, Deliver | Send)
        return self._types.message if self._types and is_message else attribute_hint(kind, name)

    def _item(self, path: str, index: int | None) -> Place | None:
        hints: list[Any] = []
        for hint in self.hints:
            kind = get_origin(hint) or hint
            if hasattr(kind, "_fields"):
                arguments = tuple(self._hint(kind, name) for name in kind._fields)
            elif kind in (tuple, frozenset, list, set):
                arguments = get_args(hint) or (Any, ...)
            else:
                arguments = (Any, ...) if hasattr(kind, "__iter__") or hasattr(kind, "__getitem__") else ()
            is_fixed = index is not None and issubclass(kind, tuple) and ... not in arguments
            hints += arguments[index:][:1] if is_fixed else [argument for argument in arguments if argument is not ...]
        return DeclaredPlace.of(path, hints, self._types)

    def _field_names(self) -> Iterable[str]:
        return dict.fromkeys(name for kind in self.classes for name in field_hints(kind))


class EqualsPlace(Question):
    """`value == other`, where `wanted` is the place of the other value."""

    def passes(self, value: Any) -> bool:
        return bool(self.wanted.allows(Equals(value)))

    def may_pass(self, kind: type) -> bool:
        return bool(self.wanted.allows(EqualsInstance(kind)))

    def __str__(self) -> str:
        return f"equals {self.wanted.path}"


def namesakes_among(candidates: Iterable[Any], question: Question) -> list[Any]:
    """Return the classes or constants that have nearly the name of what a test looks for, but are something else."""
    label = label_of(question.wanted)
    namesakes = [candidate for candidate in candidates if label and label_of(candidate) == label]
    return [] if any(namesake is question.wanted for namesake in namesakes) else namesakes


def process_number(value: Any) -> int | None:
    """Return the number in a process's name as reports write it, such as "s0"; None for any other value."""
    match = PROCESS_NAME.fullmatch(value) if type(value) is str else None
    return int(match[1]) if match else None


def is_builtin(value: Any) -> bool:
    return isinstance(value, type) and value.__module__ == "builtins"


def is_users(kind: type) -> bool:
    return kind.__module__.partition(".")[0] not in (*OWN_PACKAGES, "builtins") and not is_standard(kind)


def is_interface(kind: type) -> bool:
    """Return whether a class's instances need not derive from it, as with `Hashable` or a protocol."""
    return kind.__module__ in ("collections.abc", "numbers") or getattr(kind, "_is_protocol", False)


def alternatives_in(hint: Any) -> Iterator[Any]:
    """Yield the members of a union, or of a tuple of classes as `isinstance` takes it."""
    if type(hint) is tuple or get_origin(hint) in (Union, UnionType):
        for member in hint if type(hint) is tuple else get_args(hint):
            yield from alternatives_in(member)
    else:
        yield hint


@lru_cache(maxsize=1024)
def field_hints(owner: Any) -> dict[str, Any]:
    """Return the annotations of a class or a function; none if they name something that cannot be found."""
    try:
        return get_type_hints(owner)
    except Exception:  # an annotation is an arbitrary expression
        return {}


def attribute_hint(kind: type, name: str) -> Any:
    member = getattr(kind, name, None)
    return return_hint(member.fget) if isinstance(member, property) else field_hints(kind).get(name, Any)


def return_hint(function: Any) -> Any:
    return field_hints(function).get("return", Any) if isinstance(function, FunctionType) else Any
