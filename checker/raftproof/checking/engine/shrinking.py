"""Shrinks a behaviour that violates a property, by removing events as long as the violation still occurs.

`raftproof.common.delta_debugging` proposes shorter behaviours, and `SequenceShrinker` executes them on the model.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from raftproof.checking.engine.execution import MAX_CACHED, Execution, InputKinds, TakenEvent, kind_of
from raftproof.checking.engine.property_monitor import Monitor, StateEvaluator
from raftproof.checking.engine.result import Event
from raftproof.checking.engine.semantics import Semantics
from raftproof.common.delta_debugging import shrink
from raftproof.model import Envelope, Property, PropertyKind, System
from raftproof.model.properties import RAISED


def shrink_behaviour(
    semantics: Semantics, properties: Sequence[Property], name: str, events: Sequence[Event]
) -> list[Event] | None:
    """Return a minimal part of the events that still violates the named property, None if they do not violate it.

    Ctrl-C ends the search with the shortest result so far.
    """
    shrinker = SequenceShrinker(semantics.system, properties, name)
    shortest = shrinker.violating([NumberedEvent(number, event) for number, event in enumerate(events)])
    if shortest is None:
        return None
    with suppress(KeyboardInterrupt):
        # Replacing messages shrinks most, but may lose a violation that the original messages keep. So they come last.
        for repeat in (shrinker.violating, shrinker.violating_with_same_messages):
            for shorter in shrink(shortest, list, repeat):
                shortest = shorter
    return [item.event for item in shortest]


class SendPosition(NamedTuple):
    """Where a message comes from: the number of the event that sent it, and its position among that event's sends."""

    event_number: int
    position: int


class NumberedEvent(NamedTuple):
    """An event of a behaviour that is being shrunk."""

    number: int
    """The event's position in the original behaviour, which identifies it while other events are removed."""

    event: Event
    origin: SendPosition | None = None
    """For a delivery or a loss, the event that most recently sent the message."""


class SequenceShrinker:
    """Executes parts of a behaviour, to see whether they still violate one property.

    Removing an event usually affects later ones: terms change, or a message is never sent. So an event that is no
    longer possible is replaced by a similar one: a message by the one that the same event sent now, an input by the
    next of its kind. If there is none, the event is removed too.
    """

    def __init__(self, system: System, properties: Sequence[Property], name: str) -> None:
        self._semantics = Semantics(system, MAX_CACHED)
        self._name = name
        named = [checked for checked in properties if checked.name == name and checked.kind is PropertyKind.ALWAYS]
        self._step_properties = [checked for checked in named if checked.over == "step"]
        self._invariants = [StateEvaluator(checked) for checked in named if checked.over != "step"]
        self._start_violates = Monitor(self._step_properties).broken_by_start(self._semantics.first_steps) is not None

    def violating(self, items: Sequence[NumberedEvent]) -> list[NumberedEvent] | None:
        """Execute events up to the violation; return those that had an effect, None if there is no violation."""
        execution = Execution(self._semantics)
        if self._start_violates or not self._state_holds(execution):
            return []
        kinds = InputKinds(self._semantics)
        sent: dict[SendPosition, Envelope] = {}
        origins: dict[Envelope, SendPosition] = {}
        effective: list[NumberedEvent] = []
        for item in items:
            taken = self._take_first(execution, _similar_events(item, execution, kinds, sent))
            if taken is None:
                continue
            kinds.record(taken)
            event = taken.move.event
            executed = NumberedEvent(item.number, event, origins.get(event.envelope) if event.envelope else None)
            for position, envelope in enumerate(taken.move.envelopes):
                origin = SendPosition(item.number, position)
                origins[envelope] = origin
                sent[origin] = envelope
            if not (self._step_holds(taken) and self._state_holds(execution)):
                return [*effective, executed]
            if taken.changed:
                effective.append(executed)
        return None

    def violating_with_same_messages(self, items: Sequence[NumberedEvent]) -> list[NumberedEvent] | None:
        """Do as `violating` does, but replace no message by the one that its sender sends now."""
        return self.violating([item._replace(origin=None) for item in items])

    def _take_first(self, execution: Execution, events: Iterator[Event]) -> TakenEvent | None:
        """Execute the first possible one of `events`. Skip events that raise, unless the violation is an exception."""
        for event in events:
            taken = execution.take(event)
            if taken is not None and (taken.move.error is None or self._name == RAISED):
                return taken
        return None

    def _step_holds(self, taken: TakenEvent) -> bool:
        move = taken.move
        if move.step is None:
            return move.error is None
        return all(checked.predicate(taken.before, move.event.input, move.step) for checked in self._step_properties)

    def _state_holds(self, execution: Execution) -> bool:
        state = execution.without_network()
        for invariant in self._invariants:
            invariant.forget(MAX_CACHED)
            if not invariant.is_true_everywhere(state):
                return False
        return True


def _similar_events(
    item: NumberedEvent, execution: Execution, kinds: InputKinds, sent: dict[SendPosition, Envelope]
) -> Iterator[Event]:
    """Yield the events that may stand for an event of the original behaviour, the best first."""
    event = item.event
    sent_now = sent.get(item.origin) if item.origin else None
    if sent_now is not None and sent_now.to == event.pid:
        yield Event.delivery(sent_now, lost=event.lost)
    yield event
    if event.envelope is None:
        kind = kind_of(event.input)
        inputs = kinds.by_kind(event.pid, execution.processes[event.pid]).get(kind)
        if inputs:
            yield Event(event.pid, kinds.next(kind, inputs))
