"""Compare and print commands in a time that depends only on their size.

`repr` copies the text of a value once for each level around it, which takes seconds for a large and deep command.
"""

import dataclasses
import reprlib
from typing import Any

import msgspec


def fields_of(value: Any) -> dict[str, Any] | None:
    """Return the fields that the `repr` of a record shows, or None for any other value."""
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.asdict(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value) if field.repr}
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        return dict(zip(value._fields, value, strict=True))
    return None


def parts_of(value: Any) -> list[Any] | None:
    """Return the values directly inside a list, tuple, dict or record, or None for any other value."""
    if isinstance(value, dict):
        return [*value, *value.values()]
    if isinstance(value, list | tuple):
        return list(value)
    fields = fields_of(value)
    return None if fields is None else list(fields.values())


def look_alike(first: object, second: object) -> bool:
    """Return whether two values have the same structure, and their innermost values are equal or print alike."""
    pairs = [(first, second)]
    while pairs:
        one, other = pairs.pop()
        parts = parts_of(one)
        other_parts = parts_of(other)
        if parts is None and other_parts is None:
            if one != other and repr(one) != repr(other):
                return False
        elif parts is None or other_parts is None or type(one) is not type(other) or len(parts) != len(other_parts):
            return False
        else:
            pairs += zip(parts, other_parts, strict=True)
    return True


class Abbreviator(reprlib.Repr):
    """Shortens records as `reprlib` shortens lists, without building their whole text first."""

    def repr_instance(self, value: Any, level: int) -> str:
        fields = fields_of(value)
        if fields is None:
            return super().repr_instance(value, level)
        shown = (f"{name}={self.repr1(part, level - 1)}" for name, part in list(fields.items())[: self.maxdict])
        more = ["..."] if len(fields) > self.maxdict else []
        return f"{type(value).__name__}({', '.join([*shown, *more]) if level > 0 else '...'})"


abbreviate = Abbreviator().repr
