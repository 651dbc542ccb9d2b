"""The explorer's view of any system: the page of each address, and the conditions that it can search for."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

from raftproof.engine import Event
from raftproof.engine.behaviour import MAX_CACHED
from raftproof.engine.semantics import Semantics
from raftproof.model import Property, PropertyKind, System
from raftproof.report.narration.narrator import Narrator
from raftproof.report.narration.records import NarratedStep
from raftproof.report.web.addresses import Cursor
from raftproof.report.web.page import Page
from raftproof.wording import counted


class Explorer:
    """Executes and narrates the behaviours of a system. A subclass that knows it overrides the methods at the end."""

    title = "Explore a system"

    def __init__(self, system: System, properties: Sequence[Property], narrator: Narrator | None = None) -> None:
        self.semantics = Semantics(system, MAX_CACHED)
        self.narrator = narrator or Narrator(properties)
        self.names = [self.narrator.labels.process(pid) for pid in range(len(system.processes))]
        self._reachability = [each for each in properties if each.kind is PropertyKind.SOMETIMES]

    def cursor(self, address: str) -> Cursor:
        """Return the end of a behaviour. Raises UsageError if it is not possible."""
        return Cursor(self.semantics, address)

    def address(self, events: Iterable[Event], start: str = "") -> str:
        """Return the address of the behaviour that continues `start` with these events. Raises UsageError."""
        cursor = self.cursor(start)
        for event in events:
            cursor.take_event(event)
        return cursor.address

    def page(self, address: str, is_live: bool = True) -> Page:
        """Return a behaviour; if it is live, with the possible next steps. Raises UsageError if it is not possible."""
        cursor = self.cursor(address)
        behaviour = cursor.behaviour
        if not is_live:
            return Page(self.narrator.behaviour(behaviour, f"A behaviour of {counted(len(cursor.ids), 'step')}"))
        narration = self.narrator.behaviour(behaviour, self.title)
        options = {}
        for id, transition in cursor.options().items():
            envelope = transition.event.envelope
            message = None if envelope is None else behaviour.number_of(envelope)
            options[id] = self.narrator.step(transition, message, narration.steps)
        in_order = sorted(options, key=lambda id: order_of_option(options[id]))
        return Page(narration, cursor.ids, {id: options[id] for id in in_order}, self.suggestions())

    # Methods for subclasses

    def goals(self) -> dict[str, Property]:
        """Return the named conditions, each as the invariant that it never occurs."""
        situations = {situation.name: never(situation) for situation in self._reachability}
        return situations | {f"{invariant.name} is violated": invariant for invariant in self.narrator.invariants}

    def suggestions(self) -> list[str]:
        return list(self.goals())

    def comparison(self, phrase: str) -> str:
        """Return a part of a condition in the form `p0.field == value`."""
        return phrase

    def assumption(self) -> str:
        """Return a sentence to follow the answer "no path", if that needs one."""
        return ""

    def check_value(self, field: str, value: Any) -> None:
        """Raise UsageError if a field can never have a value, so that a typing error is not answered with "no path"."""


def order_of_option(step: NarratedStep) -> tuple[int, bool, int]:
    """Sort by process; for each, messages from the oldest, then other inputs."""
    return step.lane, step.message is None, step.message or 0


def never(situation: Property) -> Property:
    return replace(situation, kind=PropertyKind.ALWAYS, function=lambda *seen: not situation.says(*seen))
