"""Capture the complete state of an object by reflection."""

import datetime
import enum
from collections import deque
from collections.abc import Collection, Iterator
from decimal import Decimal
from hashlib import sha256
from logging import Logger
from random import Random
from types import BuiltinFunctionType, FunctionType, MemberDescriptorType, MethodType, ModuleType, NoneType
from typing import Any

import msgspec

from raftproof.kit.server import Host

MAX_CACHED = 100_000

IMMUTABLE_TYPE = 1 << 8
"""The flag of classes that are written in C."""

IMMUTABLE = (NoneType, bool, int, float, str, bytes, tuple, frozenset)


class Dumper:
    """Turns objects into JSON values that are equal if the objects are. `left_out` has names like "Class.field".

    Sets are sorted; dicts keep their order, because a program can see it. Two references to one object look like two
    equal objects. Of a function, the name counts, and the variables that it has captured or is bound to.
    """

    def __init__(self, left_out: Collection[str] = ()) -> None:
        self._left_out = frozenset(left_out)
        self._enclosing: list[int] = []
        self._known: dict[msgspec.Struct, msgspec.Raw] = {}

    def text(self, value: Any) -> bytes:
        """Return an object as JSON text. Raises TypeError for one whose state cannot be read."""
        self._enclosing.clear()
        return msgspec.json.encode(self._plain(value))

    def is_left_out(self, cls: type, field: str) -> bool:
        return any(f"{base.__name__}.{field}" in self._left_out for base in cls.__mro__)

    def _plain(self, value: Any) -> Any:
        if value is None or type(value) in (bool, int, str):
            return value
        if isinstance(value, msgspec.Struct) and value.__struct_config__.cache_hash:
            return self._cached(value)
        if isinstance(value, enum.Enum) or type(value) in (float, bytes, bytearray):
            return repr(value)
        if isinstance(value, type | ModuleType):
            return value.__name__
        if isinstance(value, Logger | BaseException):
            return repr(value)
        if isinstance(value, Host):
            return "the host"
        if id(value) in self._enclosing:
            return f"the enclosing object {self._enclosing.index(id(value))}"
        self._enclosing.append(id(value))
        parts = self._parts(value)
        self._enclosing.pop()
        return parts

    def _cached(self, value: msgspec.Struct) -> msgspec.Raw:
        """Return an immutable record. The same few occur in most states."""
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
        for name, field in fields_of(value).items():
            if not self.is_left_out(type(value), name):
                parts[f"{owner}.{name}"] = self._plain(field)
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
                return [value.__qualname__, self._plain([cell.cell_contents for cell in value.__closure__ or ()])]
            case MethodType() | BuiltinFunctionType():
                return [value.__name__, self._plain(value.__self__)]
            case datetime.date() | datetime.time() | datetime.timedelta() | Decimal():
                return repr(value)
            case Random():
                return hash_of(repr(value.getstate()).encode())
        base: Any = next(cls for cls in type(value).__mro__ if cls.__flags__ & IMMUTABLE_TYPE)
        if base in (int, str, bytes, float):
            return base.__repr__(value)
        if base is object or isinstance(value, msgspec.Struct):
            return None
        raise TypeError(f"cannot read the state of a {type(value).__name__}: add its field to left_out")


def fields_of(value: Any) -> dict[str, Any]:
    """Return the attributes of an object, also those in slots, without those that repeat a default of its class."""
    members = (each for cls in type(value).__mro__ if "__slots__" in vars(cls) for each in vars(cls).values())
    slots = [
        each.__name__ for each in members if isinstance(each, MemberDescriptorType) and not each.__name__.endswith("__")
    ]
    fields = {name: getattr(value, name) for name in slots if hasattr(value, name)}
    attributes = sorted(getattr(value, "__dict__", {}).items())  # in which order they were first set is no state
    return fields | {name: field for name, field in attributes if not is_default(type(value), name, field)}


def is_default(cls: type, name: str, field: object) -> bool:
    default = getattr(cls, name, ...)
    return type(field) is type(default) and type(field) in IMMUTABLE and field == default


def hash_of(text: bytes) -> str:
    return sha256(text).hexdigest()


def differing_fields(one: Any, other: Any, name: str) -> Iterator[tuple[str, Any, Any]]:
    """Yield the name of each innermost field that differs, and its two values. `name` is that of the whole."""
    if isinstance(one, dict) and isinstance(other, dict) and one.keys() == other.keys():
        for field in one:
            yield from differing_fields(one[field], other[field], field)
    elif isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
        for a, b in zip(one, other, strict=True):
            yield from differing_fields(a, b, name)
    elif one != other:
        yield name, one, other
