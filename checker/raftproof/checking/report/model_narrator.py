"""Narrates the behaviours of any model, by the structure of its values."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from raftproof.checking.engine import Counterexample, GlobalState
from raftproof.checking.engine.property_monitor import ARGUMENTS
from raftproof.checking.engine.semantics import describe
from raftproof.checking.report.behaviour import Behaviour, ExecutedEvent, SentEnvelope
from raftproof.checking.report.labels import Labels, PlainLabels, differences, fields_of, input_text
from raftproof.common.errors import ModelError
from raftproof.model import START, Property, PropertyKind, Step
from raftproof.model.properties import RAISED
from raftproof.narration.records import NarratedStep, Narration, Note, ShownDesign, ShownMessage, ShownState

Draw = Callable[[Any], str | Mapping[str, Any]]
"""A function that renders the state of a process for display, as text or as named values."""

Arguments = tuple[Any, ...]
"""The arguments of one call of a property's predicate."""


class Narrator:
    """Narrates behaviours. A subclass that knows the model overrides the methods at the end.

    The invariants among `properties` are evaluated in every step, so that each fault is noted where it happens. With
    `ghost`, the changes of the constraint's ghost are among the effects of a step.
    """

    footer = ""
    design: ShownDesign | None = None

    def __init__(
        self,
        properties: Sequence[Property] = (),
        labels: Labels | None = None,
        draw: Draw | None = None,
        ghost: bool = False,
    ) -> None:
        self.labels = labels or PlainLabels()
        self.invariants = [checked for checked in properties if checked.kind is PropertyKind.ALWAYS]
        self._draw = draw
        self._shows_ghost = ghost

    def behaviour(self, behaviour: Behaviour, title: str = "") -> Narration:
        """Narrate a behaviour. If it breaks an invariant, the title says so; otherwise it is `title`."""
        narration = self._without_verdict(behaviour, title)
        self.conclude(narration, behaviour)
        return narration

    def conclude(self, narration: Narration, behaviour: Behaviour) -> None:
        """Add the verdict on the last faulty step, if any, to a narration that contains all steps of the behaviour."""
        for number in range(len(narration.steps), 0, -1):
            if narration.steps[number - 1].notes:
                self.add_verdict(narration, number)
                break

    def counterexample(
        self, found: Counterexample, source: str = "", first_steps: Sequence[tuple[int, Step]] = ()
    ) -> Narration:
        """Narrate a counterexample. `source` describes its property, which need not be one of the narrator's."""
        narration = self._without_verdict(Behaviour.of(found, first_steps), f"{found.violated} is violated")
        if found.loop_start is not None or not narration.steps:  # no single step is at fault
            narration.explanation = f"{ending_of(found)}: {found.explanation or 'the property is false'}"
            narration.violated = found.violated
            narration.properties.setdefault(found.violated, source)
            if found.loop_start is not None and found.loop_start < found.length:
                narration.mark_loop(found.loop_start, "This loop repeats forever")
            return narration
        last = narration.steps[-1]
        note = next((note for note in last.notes if note.property == found.violated), None)
        if note is None:
            note = breaks(found.violated, found.explanation, source)
            self.add_evidence(note, found.states[-1], narration.steps[:-1])
        last.notes = [note, *(other for other in last.notes if other is not note)]
        if note.property != RAISED:
            narration.properties.setdefault(note.property, source)
        self.add_verdict(narration, found.length)
        return narration

    def step(self, transition: ExecutedEvent, message: int | None, earlier: Sequence[NarratedStep]) -> NarratedStep:
        """Narrate a transition that receives message number `message`, and follows the steps `earlier`."""
        event = transition.event
        state = transition.after.processes[event.pid]
        text = input_text(self.labels, event)
        told = NarratedStep(event.pid, "input", text, text, self.state(state), message=message)
        if event.envelope is None:
            told.is_key = True
        else:
            told.kind = "loss" if event.lost else "receive"
        if transition.error is None:
            told.changes = self.labels.changes(transition.before.processes[event.pid], state)
            told.effects = self._effects(transition)
            told.notes = list(self._notes(transition, earlier))
        else:
            told.changes = [f"raises {transition.error}"]
            if transition.error_location:
                told.changes.append(f"at {transition.error_location}")
            told.notes = [Note(RAISED, "This step raises an exception", transition.error)]
        told.is_minor = (event.lost or transition.after == transition.before) and not told.notes
        self.add_details(told, transition, earlier)
        return told

    def opening(self, behaviour: Behaviour, title: str) -> Narration:
        """Narrate only the initial state of a behaviour, without steps or messages."""
        processes = behaviour.start.processes
        narration = Narration(
            title,
            lanes=[self.labels.process(pid) for pid in range(len(processes))],
            start=[self.state(state) for state in processes],
            footer=self.footer,
            design=self.design,
        )
        for invariant in self.invariants:
            note = note_if_false(invariant, arguments_at_start(invariant, behaviour))
            if note is None:
                narration.properties[invariant.name] = invariant.source
            else:
                narration.remarks.append(f"The initial state breaks {note.property}. {note.text}")
        return narration

    def _without_verdict(self, behaviour: Behaviour, title: str) -> Narration:
        narration = self.opening(behaviour, title)
        narration.messages = [self.message(sent) for sent in behaviour.sent]
        for transition, message in zip(behaviour.transitions, behaviour.received, strict=True):
            narration.steps.append(self.step(transition, message, narration.steps))
        return narration

    def _effects(self, transition: ExecutedEvent) -> list[str]:
        if transition.step is None:
            return []
        effects = self.labels.sends(transition.step.sends)
        if self._shows_ghost:
            for path, old, new in differences(transition.before.ghost, transition.after.ghost, "ghost"):
                effects.append(f"{path}: {self.labels.value(old)} → {self.labels.value(new)}")
        return effects

    def _notes(self, transition: ExecutedEvent, earlier: Sequence[NarratedStep]) -> Iterator[Note]:
        for invariant in self.invariants:
            note = note_if_false(invariant, arguments_after(invariant, transition))
            if note is not None:
                self.add_evidence(note, transition.after, earlier)
                yield note

    # Methods for subclasses

    def values(self, state: Any) -> dict[str, Any]:
        """Return the named values of a process, which the page shows and its conditions compare."""
        try:
            drawn = self._draw(state) if self._draw else state
        except Exception as error:
            raise ModelError(f"draw({state!r}) raised {describe(error)}") from error
        named = drawn if isinstance(drawn, Mapping) else fields_of(drawn) or {"state": drawn}
        return {str(name): value for name, value in named.items()}

    def text(self, value: Any) -> str:
        # A subclass of str could not be saved as JSON.
        return str(value) if isinstance(value, str) else self.labels.value(value)

    def state(self, state: Any) -> ShownState:
        fields = {name: self.text(value) for name, value in self.values(state).items()}
        return ShownState("process", term=0, fields=fields)

    def message(self, sent: SentEnvelope) -> ShownMessage:
        to, sender, message = sent.envelope
        return ShownMessage(sender, to, sent.step, term=1, text=self.labels.value(message))

    def add_details(self, told: NarratedStep, transition: ExecutedEvent, earlier: Sequence[NarratedStep]) -> None:
        """Improve a step, for example by a better sentence."""

    def add_evidence(self, note: Note, state: GlobalState, earlier: Sequence[NarratedStep]) -> None:
        """Improve the note on a property that is false in `state`."""

    def add_verdict(self, narration: Narration, number: int) -> None:
        """Set title and explanation to the first fault of step `number`."""
        note = narration.steps[number - 1].notes[0]
        narration.title = f"Step {number} breaks {note.property}"
        narration.explanation = note.text


def ending_of(found: Counterexample) -> str:
    """Return the part of a counterexample that violates the property, as the beginning of a sentence."""
    if found.loop_start is None:
        return f"Step {found.length}" if found.length else "At the start"
    if found.loop_start + 1 == found.length:
        return f"Step {found.length} repeats forever"
    if found.loop_start < found.length:
        return f"Steps {found.loop_start + 1} to {found.length} repeat forever"
    return "Nothing more happens"


def breaks(name: str, explanation: str | None, source: str) -> Note:
    """Return the note that a step breaks a property. Without an explanation, it quotes the property's source."""
    requirement = f"The property says “{source}”" if source else ""
    return Note(name, f"This step breaks {name}", explanation or requirement)


def note_if_false(invariant: Property, calls: Sequence[Arguments]) -> Note | None:
    for arguments in calls:
        if not invariant.predicate(*arguments):
            return breaks(invariant.name, invariant.explanation(*arguments), invariant.source)
    return None


def arguments_at_start(invariant: Property, behaviour: Behaviour) -> list[Arguments]:
    if invariant.over == "step":
        return [(start.state, START, start) for _, start in behaviour.first_steps]
    return list(ARGUMENTS[invariant.over](behaviour.start))


def arguments_after(invariant: Property, transition: ExecutedEvent) -> list[Arguments]:
    """Return the arguments with which to evaluate an invariant after a transition; none if it was already false."""
    if invariant.over == "step":
        pid, input, _ = transition.event
        return [] if transition.step is None else [(transition.before.processes[pid], input, transition.step)]
    if transition.after == transition.before:
        return []
    arguments_in = ARGUMENTS[invariant.over]
    has_held = all(invariant.predicate(*arguments) for arguments in arguments_in(transition.before))
    return list(arguments_in(transition.after)) if has_held else []
