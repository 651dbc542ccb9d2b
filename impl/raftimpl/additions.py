"""Tells a design's own classes from the core's, in a state, a message or an output."""

from collections.abc import Iterator
from typing import Any

from msgspec import Struct

from raftimpl.core import types as core


def core_class(cls: type) -> type | None:
    """Return the class of the core that `cls` is or extends, or None for a class of the rules' own."""
    bases = (base for base in cls.__mro__ if base.__module__ == core.__name__ and base is not core.Value)
    return next(bases, None)


def is_own_message(message: object) -> bool:
    """Return whether a message is of a kind that the core does not have. A subclass of a core message is not."""
    return not isinstance(message, core.Message)


def added_classes(value: object) -> Iterator[type]:
    """Yield the classes in a state or an output that are not the core's. The contents of own fields do not count."""
    if isinstance(value, core.Send) and not isinstance(value.message, Struct | None):
        yield type(value.message)
    elif isinstance(value, tuple):
        for item in value:
            yield from added_classes(item)
    elif isinstance(value, Struct):
        base: Any = core_class(type(value))
        if base is not type(value):
            yield type(value)
        for name in base.__struct_fields__ if base else ():
            yield from added_classes(getattr(value, name))


def describe_addition(cls: type) -> str:
    """Return an added class in words, such as "Stamped, a subclass of Entry"."""
    base = core_class(cls)
    if base is core.Persist:
        return "its own durable fields"
    return f"{cls.__name__}, a subclass of {base.__name__}" if base else f"its own class {cls.__name__}"
