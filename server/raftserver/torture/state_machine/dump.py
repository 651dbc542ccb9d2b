"""Capture the complete state of an object by reflection."""

import asyncio
import datetime
import enum
import struct
from collections import deque
from collections.abc import Callable, Collection, Iterator
from decimal import Decimal
from functools import cache
from hashlib import sha256
from logging import Logger
from random import Random
from types import (
    AsyncGeneratorType,
    BuiltinFunctionType,
    CoroutineType,
    FunctionType,
    GeneratorType,
    MemberDescriptorType,
    MethodType,
    ModuleType,
    NoneType,
)
from typing import Any, cast

import msgspec

MAX_CACHED = 100_000

POINTER_BYTES = struct.calcsize("P")

IMMUTABLE = (NoneType, bool, int, float, str, bytes, tuple, frozenset)

SUSPENDED = (asyncio.AbstractEventLoop, asyncio.Future, CoroutineType, GeneratorType, AsyncGeneratorType)
"""The types that hold the state of suspended code. We can neither read that state nor leave it out of a comparison."""


class UnreadableError(TypeError):
    """Raised for a value whose state cannot be read. The text names its field."""


class Dumper:
    """Serialises the complete state of an object as JSON, so that states can be compared.

    `ignored_fields` contains names like "Class.field". Sets are sorted, but dicts keep their order because a program
    can depend on it. Two references to one object look like two equal objects. A function is represented by its code
    and the values that it has captured.
    """

    def __init__(self, ignored_fields: Collection[str] = ()) -> None:
        self._ignored_fields = frozenset(ignored_fields)
        self.is_ignored: Callable[[type, str], bool] = cache(self._is_ignored)
        self._enclosing: list[int] = []
        self._field = ""
        self._known: dict[msgspec.Struct, msgspec.Raw] = {}

    def text(self, value: Any, name: str = "the server") -> bytes:
        """Return an object as JSON text. Raises UnreadableError, in which `name` stands for the whole object."""
        self._enclosing.clear()
        self._field = name
        return msgspec.json.encode(self._plain(value))

    def _is_ignored(self, cls: type, field: str) -> bool:
        return any(f"{base.__name__}.{field}" in self._ignored_fields for base in cls.__mro__)

    def _plain(self, value: Any) -> Any:
        if value is None or type(value) in (bool, int, str):
            return value
        if isinstance(value, msgspec.Struct) and value.__struct_config__.cache_hash:
            return self._cached(value)
        if isinstance(value, enum.Enum | Logger) or type(value) in (float, bytes, bytearray):
            return repr(value)
        if isinstance(value, type | ModuleType):
            return value.__name__
        if id(value) in self._enclosing:
            return f"the enclosing object {self._enclosing.index(id(value))}"
        self._enclosing.append(id(value))
        parts = self._parts(value)
        self._enclosing.pop()
        return parts

    def _cached(self, value: msgspec.Struct) -> msgspec.Raw:
        """Serialise an immutable record, using a cache because the same few records occur in most states."""
        if value not in self._known:
            if len(self._known) >= MAX_CACHED:
                self._known.clear()
            self._known[value] = msgspec.Raw(msgspec.json.encode(self._parts(value)))
        return self._known[value]

    def _parts(self, value: Any) -> Any:
        owner = type(value).__name__
        if type(value) is list:
            return self._content(value)
        if type(value) is deque:
            return [f"<deque, maxlen={value.maxlen}>", self._content(value)]
        if type(value) in (tuple, set, frozenset, dict):
            return [f"<{owner}>", self._content(value)]
        parts = {owner: self._content(value)}
        outer_field = self._field
        for name, field in fields_of(value).items():
            if not self.is_ignored(type(value), name):
                label = f"{owner}.{name}"
                self._field = label
                parts[label] = self._plain(field)
        self._field = outer_field
        return parts

    def _content(self, value: Any) -> Any:
        """Return the state that an object has outside its fields, because its class or a base class is written in C."""
        match value:
            case list() | tuple() | deque():
                return [self._plain(item) for item in value]
            case set() | frozenset():
                return sorted(map(self._plain, value), key=msgspec.json.encode)
            case dict():
                return [[self._plain(key), self._plain(item)] for key, item in value.items()]
            case FunctionType():
                captured = [cell.cell_contents for cell in value.__closure__ or ()]
                values = self._plain([captured, value.__defaults__, value.__kwdefaults__])
                return [value.__qualname__, hash_of(repr(list(value.__code__.co_positions())).encode()), values]
            case MethodType() | BuiltinFunctionType():
                return [value.__name__, self._plain(value.__self__)]
            case datetime.date() | datetime.time() | datetime.timedelta() | Decimal():
                return repr(value)
            case Random() if type(value).getstate is Random.getstate:
                return hash_of(repr(value.getstate()).encode())
        if isinstance(value, SUSPENDED):
            raise self._unreadable(value, "it holds suspended code, which cannot be compared")
        return self._pickled(value) if has_native_state(cast(Any, type(value))) else None

    def _pickled(self, value: Any) -> Any:
        """Return the state of a native object as `pickle` sees it. That protocol exists to expose the whole state."""
        advice = "if no step depends on it, add the field to ignored_fields"
        try:
            recipe = value.__reduce_ex__(4)
        except Exception as error:  # a class may refuse with any exception
            raise self._unreadable(value, advice) from error
        if isinstance(recipe, str):
            return recipe
        _, arguments, *others = recipe
        if isinstance(value, BaseException | int | float | str | bytes):  # any other state is in their fields
            return self._plain(arguments)
        if not any(others) and all(isinstance(argument, type) for argument in arguments):
            raise self._unreadable(value, advice)
        return self._plain([arguments, *(list(part) if isinstance(part, Iterator) else part for part in others)])

    def _unreadable(self, value: Any, advice: str) -> UnreadableError:
        return UnreadableError(f"cannot read the {type(value).__name__} in {self._field}: {advice}")


@cache
def has_native_state(cls: type) -> bool:
    """Return whether instances of a class may hold state in C that their attributes do not show.

    Python has no flag for this, so we check whether an instance is larger than its slots require.
    """
    if issubclass(cls, msgspec.Struct):
        return False
    pointers = len(slots_of(cast(Any, cls))) + (cls.__dictoffset__ > 0) + (cls.__weakrefoffset__ > 0)
    return cls.__itemsize__ > 0 or cls.__basicsize__ > object.__basicsize__ + POINTER_BYTES * pointers


@cache
def slots_of(cls: type) -> list[str]:
    members = (member for base in cls.__mro__ if "__slots__" in vars(base) for member in vars(base).values())
    names = (member.__name__ for member in members if isinstance(member, MemberDescriptorType))
    return [name for name in names if not name.endswith("__")]  # msgspec keeps a cached hash in such a slot


def fields_of(value: Any) -> dict[str, Any]:
    """Return an object's attributes, including its slots. Attributes that equal their class default are omitted."""
    fields = {name: getattr(value, name) for name in slots_of(cast(Any, type(value))) if hasattr(value, name)}
    attributes = sorted(vars(value).items()) if type(value).__dictoffset__ else []  # their order is no state
    return fields | {name: field for name, field in attributes if not is_default(type(value), name, field)}


def is_default(cls: type, name: str, field: object) -> bool:
    default = getattr(cls, name, ...)
    return type(field) is type(default) and type(field) in IMMUTABLE and field == default


def hash_of(text: bytes) -> str:
    return sha256(text).hexdigest()


def differing_fields(one: Any, other: Any, name: str) -> Iterator[tuple[str, Any, Any]]:
    """Compare two dumps, and yield each differing field's name and its two values. `name` labels the top level."""
    if isinstance(one, dict) and isinstance(other, dict) and one.keys() == other.keys():
        for field in one:
            yield from differing_fields(one[field], other[field], field)
    elif isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
        for a, b in zip(one, other, strict=True):
            yield from differing_fields(a, b, name)
    elif one != other:
        yield name, one, other
