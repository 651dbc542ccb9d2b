"""The tests that a predicate applies to a value, such as `isinstance(value, Send)` or `value == "done"`."""

import dataclasses
import enum
import re
from abc import ABC, abstractmethod
from collections.abc import Sequence
from collections.abc import Set as AbstractSet
from numbers import Number
from types import FunctionType
from typing import Any

from raftproof.model.equality import is_standard

COMPARABLE: tuple[Any, ...] = (Number, str, bytes | bytearray, tuple, AbstractSet)
"""The groups of classes whose instances can equal each other."""

SYNONYMS = {"Receive": "Deliver"}


class Question(ABC):
    """A test of a value against something `wanted`, such as a class or a constant."""

    is_about_class = True
    """Whether all values of one class give the same answer."""

    def __init__(self, wanted: Any) -> None:
        self.wanted = wanted

    def passes(self, value: Any) -> bool:
        return self.may_pass(type(value))

    def passes_any(self, values: Sequence[Any]) -> bool:
        return any(map(self.passes, values))

    @abstractmethod
    def may_pass(self, kind: type) -> bool:
        """Return whether some value that is declared to be of this class passes the test."""

    @abstractmethod
    def __str__(self) -> str:
        """Return the test as the rest of a sentence that begins with the tested value."""


class IsInstance(Question):
    """`isinstance(value, wanted)`, or a class pattern."""

    def passes(self, value: Any) -> bool:
        try:
            return isinstance(value, self.wanted)
        except TypeError:  # such as for `Any`; the search reports that if the predicate gets here
            return True

    def may_pass(self, kind: type) -> bool:
        try:
            return issubclass(kind, self.wanted) or issubclass(self.wanted, kind)
        except TypeError:  # a protocol with attributes can judge only instances
            return True

    def __str__(self) -> str:
        return f"is an instance of {text_of(self.wanted)}"


class HasType(Question):
    """`type(value) is wanted`."""

    def passes(self, value: Any) -> bool:
        return type(value) is self.wanted

    def may_pass(self, kind: type) -> bool:
        return kind in self.wanted.__mro__

    def __str__(self) -> str:
        return f"has exactly the type {text_of(self.wanted)}"


class HasTypeName(Question):
    """`type(value).__name__ == wanted`."""

    def passes(self, value: Any) -> bool:
        return bool(type(value).__name__ == self.wanted)

    def may_pass(self, kind: type) -> bool:
        return kind.__name__ == self.wanted or kind in (tuple, frozenset)  # their subclasses are not listed

    def __str__(self) -> str:
        return f"has a type named {self.wanted!r}"


class HasTypeNamePart(HasTypeName):
    """`wanted in type(value).__name__`, which `startswith` and `endswith` imply."""

    def passes(self, value: Any) -> bool:
        return self.wanted in type(value).__name__

    def may_pass(self, kind: type) -> bool:
        return self.wanted in kind.__name__ or super().may_pass(kind)

    def __str__(self) -> str:
        return f"has a type whose name contains {self.wanted!r}"


class HasAttribute(Question):
    """`hasattr(value, wanted)`, or `getattr` with a default."""

    def passes(self, value: Any) -> bool:
        return self.may_pass(type(value)) or self.wanted in getattr(value, "__dict__", ())

    def may_pass(self, kind: type) -> bool:
        is_field = self.wanted in getattr(kind, "__dataclass_fields__", ())
        return is_field or hasattr(kind, self.wanted) or any("__getattr__" in vars(base) for base in kind.__mro__)

    def __str__(self) -> str:
        return f"has the attribute {self.wanted!r}"


class EqualsInstance(Question):
    """`value == wanted(...)`, whatever the arguments are."""

    def may_pass(self, kind: type) -> bool:
        return are_comparable(kind, self.wanted)

    def __str__(self) -> str:
        return f"equals an instance of {text_of(self.wanted)}"


class Equals(Question):
    """`value == wanted`."""

    is_about_class = False

    def passes(self, value: Any) -> bool:
        return self.passes_any([value])

    def passes_any(self, values: Sequence[Any]) -> bool:
        try:
            return self.wanted in values
        except Exception:  # a user's `__eq__` may expect only the values that the predicate lets through
            return True

    def may_pass(self, kind: type) -> bool:
        return are_comparable(kind, type(self.wanted))

    def __str__(self) -> str:
        return f"equals {'the class ' * isinstance(self.wanted, type)}{text_of(self.wanted)}"


class Is(Question):
    """`value is wanted`."""

    is_about_class = False

    def passes(self, value: Any) -> bool:
        return value is self.wanted

    def may_pass(self, kind: type) -> bool:
        return kind in type(self.wanted).__mro__

    def __str__(self) -> str:
        return f"is {'the class ' * isinstance(self.wanted, type)}{text_of(self.wanted)}"


class HasSubstring(Question):
    """`wanted in value` for strings, which `startswith` and `endswith` imply."""

    is_about_class = False

    def passes(self, value: Any) -> bool:
        return not isinstance(value, str) or self.wanted in value

    def may_pass(self, kind: type) -> bool:
        return True

    def __str__(self) -> str:
        return f"contains {self.wanted!r}"


def are_comparable(one: type, other: type) -> bool:
    """Return whether instances of two classes can be equal."""
    if one in other.__mro__ or other in one.__mro__ or has_own_equality(one) or has_own_equality(other):
        return True
    return any(issubclass(one, group) and issubclass(other, group) for group in COMPARABLE)


def has_own_equality(kind: type) -> bool:
    """Return whether a class has an `__eq__` that somebody has written, and that may therefore accept anything."""
    method = kind.__eq__
    if not isinstance(method, FunctionType):
        return False
    return not (dataclasses.is_dataclass(kind) and method.__code__.co_filename == "<string>")


def label_of(value: Any) -> str | None:
    """Return the name of a class, a member of an enum or a string, without what people are apt to spell differently."""
    if isinstance(value, type):
        name = SYNONYMS.get(value.__name__, value.__name__)
    elif isinstance(value, enum.Enum):
        name = value.name or ""
    elif isinstance(value, bytes):
        name = value.decode("latin-1")
    else:
        name = value if isinstance(value, str) else ""
    return re.sub("[-_ ]", "", name).casefold() or None


def text_of(value: Any) -> str:
    """Return a class or a constant as the user would write it. A class has its module, since two may share a name."""
    if isinstance(value, enum.Enum):
        member = f"{type(value).__name__}.{value.name}"
        return f"{member} ({value.value!r})" if isinstance(value, str) else member
    if not isinstance(value, type):
        return repr(value)
    if value.__module__ == "builtins" or is_standard(value):
        return value.__name__
    return f"{value.__module__}.{value.__name__}"
