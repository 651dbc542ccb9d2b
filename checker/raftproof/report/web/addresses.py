"""Executes the behaviour that an address encodes. The address is in the page's URL, so the server has no sessions.

An *address* is the ids of the steps, with dots between them. "2i0" is input 0 of process 2, "m5" the delivery of
message 5, and "x5" its loss. Messages are numbered in the order of sending. If a model has several initial states, the
address begins by selecting an initial state, such as "s7". The default is the first initial state.
"""

from raftproof.engine import Event
from raftproof.engine.semantics import Semantics, describe
from raftproof.errors import UsageError
from raftproof.model import Value
from raftproof.model.process import ActionChoice
from raftproof.report.labels import PlainLabels
from raftproof.report.narration.behaviour import Behaviour, ExecutedEvent


class Cursor:
    """The end of a behaviour that can be continued. Raises UsageError if the steps of `address` are not possible."""

    def __init__(self, semantics: Semantics, address: str = "", start: str = "") -> None:
        self.semantics = semantics
        self.start = start
        self.behaviour = Behaviour(semantics.initial(), semantics.first_steps)
        self.ids: list[str] = []
        self._sorted_from: tuple[Value, ...] = ()
        self._in_order: list[Value] = []
        for id in filter(None, address.split(".")):
            self.take(id)

    @property
    def address(self) -> str:
        return ".".join(filter(None, (self.start, *self.ids)))

    def options(self) -> dict[str, ExecutedEvent]:
        """Return the possible steps by their ids."""
        if self.behaviour.has_raised:
            return {}
        before = self.behaviour.state
        options = {}
        for successor in self.semantics.successors(before):
            error = describe(successor.error) if successor.error else None
            after = successor.state or before
            options[self._id_of(successor.event)] = ExecutedEvent(before, successor.event, successor.step, after, error)
        return options

    def take(self, id: str) -> None:
        """Take a step. Raises UsageError if it is not possible."""
        transition = self.options().get(id)
        if transition is None:
            raise UsageError(f"step {len(self.ids) + 1} of the behaviour is not possible with these rules and bounds")
        self.ids.append(id)
        self.behaviour.append(transition)

    def take_event(self, event: Event) -> None:
        """Take the step of an event. Raises UsageError if it is not possible."""
        self.take(next((id for id, option in self.options().items() if option.event == event), ""))

    def _id_of(self, event: Event) -> str:
        if event.envelope:
            return f"{'x' if event.lost else 'm'}{self.behaviour.number_of(event.envelope)}"
        inputs = self.semantics.inputs(event.pid, self.behaviour.state.processes[event.pid])
        if inputs is not self._sorted_from:
            self._sorted_from = inputs
            self._in_order = sorted(inputs, key=order_of_input)
        return f"{event.pid}i{self._in_order.index(event.input)}"


def order_of_input(input: Value) -> str:
    """Return a key that is the same in each run. The order of a set is not."""
    return f"{input.action!r} {PlainLabels().value(input.state)}" if isinstance(input, ActionChoice) else repr(input)
