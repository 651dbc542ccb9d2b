"""Executes a behaviour of any system, and describes it as a page.

An *address* names a behaviour by its steps, with dots between them. "2i0" is input 0 of process 2, "m5" the delivery of
message 5, and "x5" its loss. Messages are numbered in the order of sending.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from raftproof.engine import Counterexample, Event, GlobalState
from raftproof.engine.behaviour import MAX_CACHED
from raftproof.engine.monitor import ARGUMENTS
from raftproof.engine.semantics import Semantics, Successor, describe
from raftproof.errors import ModelError, UsageError
from raftproof.model import START, Envelope, Kind, Property, System
from raftproof.model.properties import RAISED
from raftproof.report.labels import Labels, PlainLabels, event_text, fields_of
from raftproof.report.text import ending_text
from raftproof.report.web.page import Arrow, Note, Page, PageStep, Picture


class Cursor:
    """A position in a behaviour. `sent` has each message with its step."""

    def __init__(self, semantics: Semantics) -> None:
        self._semantics = semantics
        self.state: GlobalState = semantics.initial()
        self.sent = [(envelope, 0) for envelope in semantics.initial_messages]
        self.ids: list[str] = []
        self.has_raised = False
        self.last_step: tuple[Any, ...] | None = None  # as a predicate over steps gets it

    def options(self) -> dict[str, Successor]:
        """Return the possible steps by their ids."""
        # Of equal messages, the oldest that has not arrived is next. If all have, the last one arrives again.
        arrived = {int(id[1:]) for id in self.ids if id[0] in "mx"}
        numbers: dict[Envelope, int] = {}
        for number, (envelope, _) in enumerate(self.sent):
            if envelope not in numbers or numbers[envelope] in arrived:
                numbers[envelope] = number

        def id_of(event: Event) -> str:
            if event.envelope:
                return f"{'x' if event.lost else 'm'}{numbers[event.envelope]}"
            inputs = self._semantics.inputs(event.pid, self.state.processes[event.pid])
            return f"{event.pid}i{sorted(inputs, key=repr).index(event.input)}"  # a set has another order in each run

        return {} if self.has_raised else {id_of(each.event): each for each in self._semantics.successors(self.state)}

    def take(self, id: str) -> Successor:
        """Take a step. Raises UsageError if it is not possible."""
        taken = self.options().get(id)
        if taken is None:
            raise UsageError(f"step {len(self.ids) + 1} of the behaviour is not possible with these rules and bounds")
        self.ids.append(id)
        self.last_step = taken.step and (self.state.processes[taken.event.pid], taken.event.input, taken.step)
        sends = taken.step.sends if taken.step else ()
        self.sent += [(envelope, len(self.ids)) for envelope in self._semantics.envelopes(taken.event.pid, sends)]
        self.state, self.has_raised = taken.state or self.state, taken.state is None
        return taken


class Narrator:
    """Describes the behaviours of a system by the structure of its values. Subclasses know more."""

    title, footer = "Explore a system", ""
    labels: Labels = PlainLabels()

    def __init__(
        self, system: System, properties: Sequence[Property], draw: Callable[[Any], Any] | None = None
    ) -> None:
        self.semantics = Semantics(system, MAX_CACHED)
        self.names = [self.labels.process(pid) for pid in range(len(system.processes))]
        self._properties, self._draw = properties, draw or (lambda state: state)
        self._claims = [checked for checked in properties if checked.kind is Kind.ALWAYS]

    def cursor(self, address: str) -> Cursor:
        """Return the end of a behaviour. Raises UsageError if it is not possible."""
        cursor = Cursor(self.semantics)
        for id in filter(None, address.split(".")):
            cursor.take(id)
        return cursor

    def address(self, events: Iterable[Event], start: str = "") -> str:
        """Return the address of the behaviour that continues `start` with these events. Raises UsageError."""
        cursor = self.cursor(start)
        for event in events:
            cursor.take(next((id for id, option in cursor.options().items() if option.event == event), ""))
        return ".".join(cursor.ids)

    def page(self, address: str, is_live: bool = True) -> Page:
        """Return a behaviour; if it is live, with the possible next steps. Raises UsageError if it is not possible."""
        cursor = Cursor(self.semantics)
        page = Page(self.title, self.names, list(map(self.picture, cursor.state.processes)), footer=self.footer)
        page.properties = {claim.name: claim.source for claim in self._claims}
        for note in self._notes(cursor.state, None, []):
            page.paragraphs.append(f"The initial state breaks {note.property}. {note.text}")
            del page.properties[note.property]
        for id in filter(None, address.split(".")):
            page.steps.append(self._step(id, cursor.state, cursor.take(id), page.steps))
        page.messages = [Arrow(each.sender, each.to, step, *self.message(each)) for each, step in cursor.sent]
        if is_live:
            options = [self._step(id, cursor.state, each, page.steps) for id, each in cursor.options().items()]
            page.options = sorted(options, key=lambda step: (step.lane, step.message is None, step.message))
            page.goals = self.suggestions()
        else:
            page.title = f"A behaviour of {len(page.steps)} steps"
        self.add_verdict(page)
        return page

    def report(self, found: Counterexample) -> Page:
        """Return a counterexample as a page without a server."""
        page = self.page(self.address(found.events), is_live=False)
        if not (page.steps and any(note.property == found.violated for note in page.steps[-1].notes)):
            page.title, page.paragraphs = f"{found.violated} is violated", [ending_text(found)]
        return page

    def add_verdict(self, page: Page) -> None:
        """Put the last violation into the title. Of several in one step, it is that of the first property."""
        for number, step in reversed(list(enumerate(page.steps, 1))):
            for note in step.notes:
                page.title = f"Step {number} breaks {note.property}"
                page.paragraphs += [note.text] if note.text else []
                return

    def _step(self, id: str, before: GlobalState, taken: Successor, earlier: list[PageStep]) -> PageStep:
        event, after = taken.event, taken.state or before
        text = event_text(self.labels, event).removeprefix(f"{self.names[event.pid]} ")
        shown = PageStep(
            event.pid, "input", text, self.picture(after.processes[event.pid]), id=id, is_key=not event.envelope
        )
        if event.envelope:
            shown.kind, shown.message = "loss" if event.lost else "receive", int(id[1:])
        if taken.error:
            shown.notes = [Note(RAISED, "This step raises an exception", describe(taken.error))]
        else:
            shown.notes = list(self._notes(before, taken, earlier))
        shown.is_minor = (event.lost or after == before) and not shown.notes
        self.add_details(shown, before, taken)
        return shown

    def _notes(self, before: GlobalState, taken: Successor | None, earlier: list[PageStep]) -> Iterator[Note]:
        """Yield the properties that a step breaks, and that held before it. Without a step: those of the state."""
        after = (taken and taken.state) or before
        for claim in self._claims:
            if claim.over == "step" and taken:
                seen = [(before.processes[taken.event.pid], taken.event.input, taken.step)] if taken.step else []
            elif claim.over == "step":
                seen = [(start.state, START, start) for _, start in self.semantics.first_steps]
            else:
                held = not taken or all(claim.predicate(*each) for each in ARGUMENTS[claim.over](before))
                seen = list(ARGUMENTS[claim.over](after)) if held else []
            if broken := next((each for each in seen if not claim.predicate(*each)), None):
                text = claim.explanation(*broken) or (claim.source and f"It requires: {claim.source}")
                yield self.with_evidence(Note(claim.name, f"This step breaks {claim.name}", text), after, earlier)

    # Methods for subclasses

    def values(self, state: Any) -> dict[str, Any]:
        """Return the named values of a process, which conditions can compare."""
        try:
            drawn = self._draw(state)
        except Exception as error:
            raise ModelError(f"draw({state!r}) raised {describe(error)}") from error
        named = drawn if isinstance(drawn, Mapping) else fields_of(drawn) or {"state": drawn}
        return {str(name): value for name, value in named.items()}

    def picture(self, state: Any) -> Picture:
        return Picture("process", 0, fields={name: self.text(value) for name, value in self.values(state).items()})

    def text(self, value: Any) -> str:
        return value if isinstance(value, str) else self.labels.value(value)

    def message(self, envelope: Envelope) -> tuple[int, str]:
        """Return the colour of a message, as a term, and its text."""
        return 1, self.labels.value(envelope.message)

    def add_details(self, shown: PageStep, before: GlobalState, taken: Successor) -> None:
        shown.detail = "; ".join(self.labels.sends(taken.step.sends)) if taken.step else ""

    def with_evidence(self, note: Note, state: GlobalState, earlier: list[PageStep]) -> Note:
        return note

    def goals(self) -> dict[str, Property]:
        """Return the named conditions, each as the claim that it never occurs."""
        witnesses = {p.name: never(p) for p in self._properties if p.kind is Kind.SOMETIMES}
        return witnesses | {f"{claim.name} is violated": claim for claim in self._claims}

    def suggestions(self) -> list[str]:
        return list(self.goals())

    def comparison(self, phrase: str) -> str:
        """Return a part of a condition in the form `p0.field == value`."""
        return phrase

    def check_value(self, field: str, value: Any) -> None:
        """Raise UsageError if a field can never have a value, so that a typing error is not answered with "no way"."""


def never(witness: Property) -> Property:
    return replace(witness, kind=Kind.ALWAYS, judge=lambda *seen: not witness.says(*seen))
