"""The fields and classes that a variant adds to the core's values: which the model supports, and how it reads them.

A variant may add fields to a server's state, to a message and to a disk write, and it may add kinds of message. Any
other addition is a limit of the model, which must end in a ModelError and never in a violation.
"""

from collections.abc import Callable, Iterator
from functools import lru_cache
from types import NoneType, UnionType
from typing import Annotated, Any, Union, get_args, get_origin, get_type_hints

import msgspec
from msgspec import NODEFAULT, Struct
from msgspec.structs import astuple, replace

from raftimpl.additions import added_classes, core_class, describe_addition
from raftimpl.core import types as core
from raftimpl.design import ServerId
from raftproof.common.class_cache import cache_by_class
from raftproof.common.errors import ModelError
from raftproof.model.system import is_hashable

EXTENSIBLE = core.ServerState | core.Message | core.Persist

WHERE_TO_ADD = "add fields only to the state, to a message or to Persist"


@cache_by_class
def own_names(cls: type) -> tuple[str, ...]:
    """Return the fields of a record's class that the core does not define. For an own message, these are all fields."""
    inherited = getattr(core_class(cls), "__struct_fields__", ())
    return tuple(name for name in getattr(cls, "__struct_fields__", ()) if name not in inherited)


def without_custom_fields(value: Any) -> Any:
    """Return a value of a subclass as a value of the core's class. An own message has no such class, and stays."""
    if type(value).__module__ == core.__name__:
        return value
    base: Any = core_class(type(value))
    return base(*(getattr(value, name) for name in base.__struct_fields__)) if base else value


@cache_by_class
def defaults_of(cls: type[Struct]) -> dict[str, Any]:
    """Return the default of each field that has one. Unlike `msgspec.structs.fields`, this resolves no annotation."""
    pairs = zip(reversed(cls.__struct_fields__), reversed(cls.__struct_defaults__), strict=False)
    return {
        name: default.factory() if hasattr(default, "factory") else default
        for name, default in pairs
        if default is not NODEFAULT
    }


def refuse_unsupported(result: Any) -> None:
    """Raise ModelError if the rules have added something to a state or an output that the model cannot represent."""
    message = result.message if isinstance(result, core.Send) else None
    if isinstance(result, Struct) and core_class(type(result)) is None:
        raise ModelError(f"the rules output {type(result).__name__}: expected only the core's kinds of output")
    if message is not None and not isinstance(message, Struct):
        raise ModelError(f"the rules send a {type(message).__name__}: expected a subclass of raftimpl.core.types.Value")
    for cls in added_classes(result):
        if not (issubclass(cls, EXTENSIBLE) or (cls is type(message) and core_class(cls) is None)):
            raise ModelError(f"the checker does not support {describe_addition(cls)}: {WHERE_TO_ADD}")
    record = result if message is None else message
    for name in own_names(type(record)):
        if not is_hashable(value := getattr(record, name)):
            raise ModelError(
                f"the field {type(record).__name__}.{name} is {value!r}: expected an immutable value, such as a tuple "
                "or a frozenset"
            )
    if isinstance(message, Struct) and own_names(type(message)) and not is_hashable(message):
        raise ModelError(f"the message {type(message).__name__} is mutable: derive it from raftimpl.core.types.Value")


def require_types(value: Any, expected: Any) -> None:
    """Raise TypeError unless a result of the core and all its fields have their declared types.

    A rule that returns None by mistake is then reported with a counterexample, instead of crashing a property later.
    Raises ModelError instead if the fault is an addition of the rules that the model does not support.
    """
    try:
        _require_core_types(value, expected)
    except TypeError:
        refuse_unsupported(value)
        raise


@lru_cache(20_000)
def _require_core_types(value: Any, expected: Any) -> None:
    if not isinstance(value, expected):
        raise TypeError(f"the core returns {value!r}: expected {getattr(expected, '__name__', 'an output')}")
    # Own fields may have any type.
    plain = without_custom_fields(value)
    if isinstance(plain, core.Send):
        message = without_custom_fields(plain.message)
        is_own = isinstance(message, msgspec.Struct) and core_class(type(message)) is None
        plain = core.Send(plain.to, core.TimeoutNow(0) if is_own else message)
    try:
        decoded = msgspec.msgpack.decode(msgspec.msgpack.encode(plain), type=type(plain))
    except msgspec.ValidationError as error:
        raise TypeError(f"the core returns an invalid {type(value).__name__}: {error}") from None
    except TypeError:
        return  # msgspec cannot encode a subclass of int or bytes, which behaves like one
    if decoded != plain or not (type(value) is type(plain) or isinstance(value, EXTENSIBLE)):
        refuse_unsupported(value)


# Server ids


Rename = Callable[[Any], Any]
"""A function that gets each `ServerId` and each record of the core in an own field, and returns its replacement."""


def with_own_ids_renamed(record: Any, rename: Rename) -> Any:
    """Return a record in whose own fields the server ids are renamed."""
    cls = type(record)
    changes = {name: renamed_field(cls, name, getattr(record, name), rename) for name in own_names(cls)}
    return replace(record, **changes) if changes else record


def renamed_field(owner: type, name: str, value: Any, rename: Rename) -> Any:
    return _renamed(value, _hints_of(owner).get(name), rename)


@cache_by_class
def _hints_of(cls: type) -> dict[str, Any]:
    try:
        return get_type_hints(cls, include_extras=True)
    except NameError, TypeError:  # an annotation may name a local class
        return {}


def _alternatives(hint: Any) -> Iterator[Any]:
    if get_origin(hint) in (Union, UnionType):
        for alternative in get_args(hint):
            yield from _alternatives(alternative)
    elif hint is not NoneType:
        yield get_args(hint)[0] if get_origin(hint) is Annotated and hint != ServerId else hint


def _renamed(value: Any, hint: Any, rename: Rename) -> Any:
    hints = list(_alternatives(hint))
    if type(value) is int:
        return rename(value) if ServerId in hints else value
    if isinstance(value, Struct):
        return rename(value) if core_class(type(value)) else with_own_ids_renamed(value, rename)
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        named: Any = value
        return named._make(renamed_field(type(value), name, item, rename) for name, item in named._asdict().items())
    if type(value) not in (tuple, frozenset):
        return value
    items = next((get_args(alternative) for alternative in hints if get_origin(alternative) is type(value)), ())
    if len(items) != len(value) or Ellipsis in items:
        items = (items[0] if items else None,) * len(value)
    return type(value)(_renamed(item, item_hint, rename) for item, item_hint in zip(value, items, strict=True))


def has_own_numbers(record: Any) -> bool:
    """Return whether the own fields of a record contain a positive number that is not declared to be a server id."""

    def is_in(value: Any) -> bool:
        if isinstance(value, Struct):
            return any(map(is_in, astuple(value)))
        return any(map(is_in, value)) if isinstance(value, tuple | frozenset) else type(value) is int and value > 0

    unnumbered = with_own_ids_renamed(record, lambda value: None if type(value) is int else value)
    return any(is_in(getattr(unnumbered, name)) for name in own_names(type(record)))
