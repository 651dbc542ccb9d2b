"""The whole state of an object, found by reflection."""

import enum
from collections import deque
from collections.abc import Collection, Mapping
from hashlib import sha256
from types import BuiltinFunctionType, FunctionType, MethodType, ModuleType
from typing import Any

import msgspec

from raftproof.conformance.kit.server import Host

MAX_CACHED = 100_000


class Dumper:
    """Turns objects into JSON values that are equal if the objects are. `left_out` has names like "Class.field".

    Sets are sorted; dicts keep their order, because a program can see it. Two references to one object look like two
    equal objects. Of a function, only the name counts.
    """

    def __init__(self, left_out: Collection[str] = ()) -> None:
        self._left_out = frozenset(left_out)
        self._enclosing: list[int] = []
        self._known: dict[msgspec.Struct, msgspec.Raw] = {}

    def text(self, value: Any) -> bytes:
        """Return an object as JSON text. Raises TypeError for one whose state cannot be read."""
        self._enclosing.clear()
        return msgspec.json.encode(self._plain(value))

    def _plain(self, value: Any) -> Any:
        if value is None or type(value) in (bool, int, str):
            return value
        if isinstance(value, msgspec.Struct) and value.__struct_config__.cache_hash:
            return self._cached(value)
        if isinstance(value, enum.Enum | float | bytes | bytearray):
            return repr(value)
        if isinstance(value, type | FunctionType | BuiltinFunctionType | MethodType | ModuleType):
            return value.__name__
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
        if isinstance(value, list | tuple | deque):
            return [self._plain(item) for item in value]
        if isinstance(value, set | frozenset):
            return sorted(map(self._plain, value), key=msgspec.json.encode)
        if isinstance(value, Mapping):
            return [[self._plain(key), self._plain(item)] for key, item in value.items()]
        owner = type(value).__name__
        parts = {"": owner}
        for name, field in fields_of(value).items():
            if not (isinstance(field, Host) or f"{owner}.{name}" in self._left_out):
                parts[f"{owner}.{name}"] = self._plain(field)
        return parts


def fields_of(value: Any) -> dict[str, Any]:
    slots = [name for cls in type(value).__mro__ for name in vars(cls).get("__slots__", ())]
    if not (slots or hasattr(value, "__dict__") or isinstance(value, msgspec.Struct)):
        raise TypeError(f"cannot read the state of a {type(value).__name__}: add its field to left_out")
    fields = {name: getattr(value, name) for name in slots if not name.startswith("__") and hasattr(value, name)}
    return fields | getattr(value, "__dict__", {})


def hash_of(text: bytes) -> str:
    return sha256(text).hexdigest()
