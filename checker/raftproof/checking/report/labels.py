"""The exact notation of a model's values: processes, states, inputs and messages. A model may provide its own labels.

Labels show one value at a time. `model_narrator` builds the account of a whole behaviour from them.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from typing import Any, Protocol

import msgspec

from raftproof.checking.engine import Event, GlobalState
from raftproof.common.wording import printable
from raftproof.model import Deliver, Network, Send, System
from raftproof.model.actions import variables_of
from raftproof.model.process import as_named


class Labels(Protocol):
    """Formats a model's states, inputs and messages as text for reports.

    Every method has a default implementation, so a subclass needs to override only the methods that it wants to change.
    """

    def process(self, pid: int) -> str:
        """Return the name of a process."""
        return f"p{pid}"

    def value(self, value: Any) -> str:
        """Return a message or any other value as short text."""
        if isinstance(value, frozenset):
            return "{" + ", ".join(sorted(map(self.value, value))) + "}"
        if isinstance(value, Enum):
            return value.name
        text = repr(value)
        fields = fields_of(value)
        if fields and text.endswith(f"({', '.join(f'{name}={field!r}' for name, field in fields.items())})"):
            return (
                f"{type(value).__name__}({', '.join(f'{name}={self.value(field)}' for name, field in fields.items())})"
            )
        if type(value) is tuple:
            return f"({', '.join(map(self.value, value))}{',' * (len(value) == 1)})"
        return text

    def state(self, state: Any) -> str:
        """Format the state of a process as a short string. Different states must produce different strings."""
        return self.value(state)

    def input(self, input: Any) -> str:
        """Describe an input as a phrase that follows the process's name, such as "receives Ping from p0"."""
        if isinstance(input, Deliver):
            return f"receives {self.value(input.message)} from {self.process(input.sender)}"
        named = as_named(input)
        return str(named) if isinstance(named, str) else self.value(named)

    def sends(self, sends: Sequence[Send]) -> list[str]:
        """Describe the messages that a step sends. Each string describes one message and lists all its receivers."""
        receivers: dict[str, list[str]] = {}
        for to, message in sends:
            receivers.setdefault(self.value(message), []).append(self.process(to))
        return [f"sends {message} to {', '.join(names)}" for message, names in receivers.items()]

    def changes(self, before: Any, after: Any) -> list[str]:
        """Describe the differences between two states of a process, with one string for each difference."""
        return [f"{path}: {self.value(old)} → {self.value(new)}" for path, old, new in differences(before, after)]


class PlainLabels(Labels):
    """The default `Labels`, which can display the states, inputs and messages of any model."""


class ActionLabels(PlainLabels):
    """Labels for shared variables. Their only process is not a part of the user's model, so it has no name."""

    def process(self, pid: int) -> str:
        return ""

    def changes(self, before: Any, after: Any) -> list[str]:
        """Name the changed items of a tuple, which usually has one for each thread."""
        found = differences(before, after, by_item=True)
        return [f"{path}: {self.value(old)} → {self.value(new)}" for path, old, new in found]


def labels_for(system: System) -> Labels:
    return ActionLabels() if variables_of(system) else PlainLabels()


def input_text(labels: Labels, event: Event) -> str:
    """Return an event as the rest of a sentence that begins with its process."""
    if event.lost and isinstance(event.input, Deliver):
        return f"never gets {labels.value(event.input.message)} from {labels.process(event.input.sender)}: it is lost"
    return labels.input(event.input)


def event_text(labels: Labels, event: Event) -> str:
    """Return an event as a sentence without a full stop."""
    return f"{labels.process(event.pid)} {input_text(labels, event)}".lstrip()


def messages_in_flight(network: Network, state: GlobalState, labels: Labels) -> list[str]:
    """Return the messages in flight as texts, one per message or per queue."""
    texts = []
    for item in state.network:
        if network is Network.DUPLICATING:
            to, sender, message = item
            shown = labels.value(message)
        elif network is Network.UNORDERED:
            (to, sender, message), many = item
            shown = labels.value(message) + (f" ({many} times)" if many > 1 else "")
        else:
            (to, sender), messages = item
            shown = ", then ".join(map(labels.value, messages))
        texts.append(printable(f"{labels.process(sender)} → {labels.process(to)}: {shown}"))
    return sorted(texts)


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


def differences(before: Any, after: Any, path: str = "", by_item: bool = False) -> Iterator[tuple[str, Any, Any]]:
    """Yield (path, old, new) for every differing field, including those of nested records and mappings.

    With `by_item`, the items of two plain tuples of the same length count as fields, too.
    """
    if before == after:
        return
    if isinstance(before, Mapping) and isinstance(after, Mapping):
        for key in {**before, **after}:
            yield from differences(before.get(key, ABSENT), after.get(key, ABSENT), f"{path or 'state'}[{key!r}]")
        return
    if by_item and type(before) is type(after) is tuple and len(before) == len(after):
        for position, (old_item, new_item) in enumerate(zip(before, after, strict=True)):
            yield from differences(old_item, new_item, f"{path or 'state'}[{position}]", by_item)
        return
    old = fields_of(before)
    new = fields_of(after)
    if old is None or new is None or type(before) is not type(after):
        yield path or "state", before, after
        return
    for name in old:
        yield from differences(old[name], new[name], f"{path}.{name}" if path else name, by_item)
