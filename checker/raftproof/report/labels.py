"""The exact notation of a model's values: processes, states, inputs and messages. A model may provide its own labels.

Labels show one value at a time. `narration` builds the account of a whole behaviour from them.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from typing import Any, Protocol

import msgspec

from raftproof.engine import Event
from raftproof.model import Deliver, Send


class Labels(Protocol):
    """The functions that reports need from a model. By default, they show values as Python does."""

    def process(self, pid: int) -> str:
        """Return the name of a process."""
        return f"p{pid}"

    def value(self, value: Any) -> str:
        """Return a message or any other value as short text."""
        if isinstance(value, frozenset):
            return "{" + ", ".join(sorted(map(self.value, value))) + "}"
        return value.name if isinstance(value, Enum) else repr(value)

    def state(self, state: Any) -> str:
        """Return the state of a process as short text; different states have different texts."""
        return self.value(state)

    def input(self, input: Any) -> str:
        """Return an input as the rest of a sentence that begins with the process."""
        if isinstance(input, Deliver):
            return f"receives {self.value(input.message)} from {self.process(input.sender)}"
        return input if isinstance(input, str) else self.value(input)

    def sends(self, sends: Sequence[Send]) -> list[str]:
        """Return the messages of a step, one text for each distinct message."""
        receivers: dict[str, list[str]] = {}
        for to, message in sends:
            receivers.setdefault(self.value(message), []).append(self.process(to))
        return [f"sends {message} to {', '.join(names)}" for message, names in receivers.items()]

    def changes(self, before: Any, after: Any) -> list[str]:
        """Return the differences between two states of a process, one text per difference."""
        return [f"{path}: {self.value(old)} → {self.value(new)}" for path, old, new in differences(before, after)]


class PlainLabels(Labels):
    """Labels for any model."""


def input_text(labels: Labels, event: Event) -> str:
    """Return an event as the rest of a sentence that begins with its process."""
    if event.lost and isinstance(event.input, Deliver):
        return f"never gets {labels.value(event.input.message)} from {labels.process(event.input.sender)}: it is lost"
    return labels.input(event.input)


def event_text(labels: Labels, event: Event) -> str:
    """Return an event as a sentence without a full stop."""
    return f"{labels.process(event.pid)} {input_text(labels, event)}"


def printable(text: str) -> str:
    """Return text with escapes for unprintable characters, some of which XML does not allow."""
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in text)


def fields_of(value: Any) -> dict[str, Any] | None:
    """Return the fields of a Struct, named tuple or dataclass, None for any other value."""
    if isinstance(value, msgspec.Struct):
        return {name: getattr(value, name) for name in value.__struct_fields__}
    names = getattr(value, "_fields", None) or getattr(value, "__dataclass_fields__", None)
    if names is not None and not isinstance(value, type):
        return {name: getattr(value, name) for name in names}
    return None


class Absent:
    """The value of a key that a mapping does not have."""

    def __repr__(self) -> str:
        return "absent"


ABSENT = Absent()


def differences(before: Any, after: Any, path: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Yield (path, old, new) for every differing field, including those of nested records and mappings."""
    if before == after:
        return
    if isinstance(before, Mapping) and isinstance(after, Mapping):
        for key in {**before, **after}:
            yield from differences(before.get(key, ABSENT), after.get(key, ABSENT), f"{path or 'state'}[{key!r}]")
        return
    old = fields_of(before)
    new = fields_of(after)
    if old is None or new is None or type(before) is not type(after):
        yield path or "state", before, after
        return
    for name in old:
        yield from differences(old[name], new[name], f"{path}.{name}" if path else name)
