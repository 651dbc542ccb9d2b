"""The queue of inputs that are waiting to be passed to the core."""

from collections import deque
from collections.abc import Iterator

from raftimpl.core import types as core
from raftserver.node.limits import Limits

ClockedInput = tuple[core.Input, int]
"""An input for the core, with the sender's logical clock if it is a message. A plain tuple is cheapest to create."""


class Inbox:
    """A queue of inputs. It accepts every input, so that no timeout is lost; the transport obeys `has_capacity`."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._inputs: deque[ClockedInput] = deque()
        self._bytes = 0  # of all commands received since the queue was last empty: a bound for those still in it
        self._postponed: list[ClockedInput] = []

    def __bool__(self) -> bool:
        return bool(self._inputs)

    @property
    def has_capacity(self) -> bool:
        return len(self._inputs) < self._limits.inputs and self._bytes < self._limits.input_bytes

    def add(self, input: core.Input, clock: int) -> None:
        self._inputs.append((input, clock))
        if isinstance(input, core.Receive):
            self._bytes += bytes_in(input.message)

    def take_inputs(self) -> Iterator[ClockedInput]:
        """Remove and yield one iteration's inputs. Their number is limited, because the outputs wait for all."""
        postponed = self._postponed
        self._postponed = []
        yield from postponed  # first, to keep each sender's order
        for _ in range(min(len(self._inputs), self._limits.inputs)):
            yield self._inputs.popleft()
        if not self._inputs:
            self._bytes = 0

    def postpone(self, input: core.Input, clock: int) -> None:
        """Keep a message for the next iteration. If too many are kept, drop it: its sender retries."""
        if len(self._postponed) < self._limits.inputs:
            self._postponed.append((input, clock))


def bytes_in(message: core.Message) -> int:
    match message:
        case core.AppendEntries(entries=entries):
            return sum(len(entry.command or b"") for entry in entries)
        case core.ForwardedRequest(command=command):
            return len(command or b"")
        case _:
            return 0
