"""The explorer's view of any system: the page of each address, and the conditions that it can search for."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

from raftproof.engine import Counterexample, Event
from raftproof.engine.behaviour import MAX_CACHED
from raftproof.engine.semantics import Semantics
from raftproof.errors import UsageError
from raftproof.model import Property, PropertyKind, Step, System
from raftproof.model.actions import starting_in, variables_of
from raftproof.report.labels import labels_for
from raftproof.report.narration.behaviour import Behaviour
from raftproof.report.narration.narrator import Narrator
from raftproof.report.narration.records import NarratedStep, Narration
from raftproof.report.web.addresses import Cursor
from raftproof.report.web.page import Page
from raftproof.wording import counted


class Explorer:
    """Executes and narrates the behaviours of a system. A subclass that knows it overrides the methods at the end."""

    title = "Explore a system"

    def __init__(self, system: System, properties: Sequence[Property], narrator: Narrator | None = None) -> None:
        variables = variables_of(system)
        self._system = system
        self._starts = variables.starts if variables and variables.starts[1:] else ()
        self.semantics = Semantics(starting_in(system, self._starts[0]) if self._starts else system, MAX_CACHED)
        self.narrator = narrator or Narrator(properties, labels_for(system))
        self.names = [self.narrator.labels.process(pid) or "state" for pid in range(len(system.processes))]
        self._has_liveness = any(each.kind is PropertyKind.LIVENESS for each in properties)
        self._reachability = [each for each in properties if each.kind is PropertyKind.SOMETIMES]

    def cursor(self, address: str) -> Cursor:
        """Return the end of a behaviour. Raises UsageError if it is not possible."""
        if not self._starts:
            return Cursor(self.semantics, address)
        start, _, steps = (address if address.startswith("s") else f"s0.{address}").partition(".")
        if not (re.fullmatch("s[0-9]{1,9}", start) and int(start[1:]) < len(self._starts)):
            raise UsageError(f"invalid initial state {start!r}: expected s0 to s{len(self._starts) - 1}")
        return Cursor(Semantics(starting_in(self._system, self._starts[int(start[1:])])), steps, start)

    def address_of(self, found: Counterexample) -> str:
        """Return the address of a counterexample. Raises UsageError if it is one of another system."""
        first = found.states[0].processes[0]
        return self.address(found.events, f"s{self._starts.index(first)}" if first in self._starts else "")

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
            return Page(self._narration(behaviour, f"A behaviour of {counted(len(cursor.ids), 'step')}"))
        narration = self._narration(behaviour, self.title)
        options = {}
        for id, transition in cursor.options().items():
            envelope = transition.event.envelope
            message = None if envelope is None else behaviour.number_of(envelope)
            options[id] = self.narrator.step(transition, message, narration.steps)
        in_order = sorted(options, key=lambda id: order_of_option(options[id]))
        choices = {id: options[id] for id in in_order}
        return Page(narration, cursor.ids, choices, self.suggestions(), cursor.start, len(self._starts))

    def _narration(self, behaviour: Behaviour, title: str) -> Narration:
        """Narrate a behaviour. With liveness, mark the steps by which it has returned to an earlier state."""
        narration = self.narrator.behaviour(behaviour, title)
        earlier = [each.before for each in behaviour.transitions]
        if self._has_liveness and behaviour.state in earlier and not behaviour.has_raised:
            narration.mark_loop(earlier.index(behaviour.state), "This loop returns to its first state")
        return narration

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


def first_steps_of(system: System) -> Sequence[tuple[int, Step]]:
    return Semantics(system).first_steps


def order_of_option(step: NarratedStep) -> tuple[int, bool, int]:
    """Sort by process; for each, messages from the oldest, then other inputs."""
    return step.lane, step.message is None, step.message or 0


def never(situation: Property) -> Property:
    return replace(situation, kind=PropertyKind.ALWAYS, function=lambda *seen: not situation.says(*seen))
