"""Executes behaviours, and shrinks those that violate a property by leaving out unnecessary events."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple, TypeVar

from raftproof.engine.behaviour import MAX_CACHED, Execution, Kinds, Taken, kind_of
from raftproof.engine.monitor import ARGUMENTS, Evaluator, Monitor
from raftproof.engine.result import Counterexample, Event, GlobalState
from raftproof.engine.semantics import Semantics, Successor, describe
from raftproof.model import START, Deliver, Envelope, Kind, Network, Property, Step, System
from raftproof.model.properties import RAISED

E = TypeVar("E")
Found = TypeVar("Found")

NEVER_TRUE = "the goal is true in no reachable state: is it misspelt?"


def execute(semantics: Semantics, events: Sequence[Event]) -> list[Successor] | None:
    """Execute events until one raises; return None if one of them is not possible."""
    run = Execution(semantics)
    executed: list[Successor] = []
    for event in events:
        taken = run.take(event)
        if taken is None or (executed and executed[-1].error):
            return None
        step, error = taken.move.step, taken.move.error
        executed.append(Successor(event, step, None if error else run.state(), error))
    return executed


def first_violation(
    semantics: Semantics, properties: Sequence[Property], executed: Sequence[Successor]
) -> tuple[int, str] | None:
    """Return the first violation as (number of events, property name), None if there is none.

    Checks the `always` properties at every state and step, and whether a step raises.
    """
    monitor = Monitor([checked for checked in properties if checked.kind is Kind.ALWAYS])
    before = semantics.initial()
    broken = monitor.broken_by_start(semantics.first_steps) or monitor.broken_by_state(before, 0)
    if broken is not None:
        return 0, broken
    for position, ((pid, input, _), step, after, _) in enumerate(executed, 1):
        if after is None:
            return position, RAISED
        if step is not None:
            broken = monitor.broken_by_step(pid, before.processes[pid], input, step, position)
        broken = broken or monitor.broken_by_state(after, position)
        if broken is not None:
            return position, broken
        before = after
    return None


class Item(NamedTuple):
    """An event of a behaviour that is being shrunk.

    `number` identifies the event permanently. If it delivers a message, `source` says who sent it last: event
    `source[0]`, as its message number `source[1]`.
    """

    number: int
    event: Event
    source: tuple[int, int] | None = None


class Shrinker:
    """Ever shorter behaviours of a system that violate one property.

    Leaving out an event usually affects later ones: terms change, or a message is never sent. So an event that is no
    longer possible is replaced by a similar one: a message by the one that the same event sent now, an input by the
    next of its kind. If there is none, the event is left out too.
    """

    def __init__(self, system: System, properties: Sequence[Property], name: str) -> None:
        self._semantics = Semantics(system, MAX_CACHED)
        self._name = name
        claims = [Evaluator(p) for p in properties if p.name == name and p.kind is Kind.ALWAYS]
        self._steps = [claim.property for claim in claims if claim.property.over == "step"]
        self._states = [claim for claim in claims if claim.property.over != "step"]
        self._starts_broken = Monitor(self._steps).broken_by_start(self._semantics.first_steps) is not None

    def violating(self, items: Sequence[Item]) -> list[Item] | None:
        """Execute items up to the violation; return the effective ones, None without violation."""
        run, kinds = Execution(self._semantics), Kinds(self._semantics)
        sent: dict[tuple[int, int], Envelope] = {}
        source: dict[Envelope, tuple[int, int]] = {}
        done: list[Item] = []
        if self._starts_broken or not self._holds(run):
            return done
        for item in items:
            taken = self._take(run, kinds, sent, item)
            if taken is None:
                continue
            event, step, _, envelopes, error = taken.move
            item = Item(item.number, event, source.get(event.envelope) if event.envelope else None)
            for position, envelope in enumerate(envelopes):
                source[envelope] = (item.number, position)
                sent[item.number, position] = envelope
            is_allowed = step is None or all(claim.predicate(taken.before, event.input, step) for claim in self._steps)
            is_broken = error is not None or not is_allowed or not self._holds(run)
            if taken.changed or is_broken:
                done.append(item)
            if is_broken:
                return done
        return None

    def _take(self, run: Execution, kinds: Kinds, sent: dict[tuple[int, int], Envelope], item: Item) -> Taken | None:
        """Take an event or a similar one; return None if it is impossible or raises unexpectedly."""
        for event in self._alike(run, kinds, sent, item):
            taken = run.take(event)
            if taken is not None and (taken.move.error is None or self._name == RAISED):
                kinds.taken(taken)
                return taken
        return None

    def _alike(
        self, run: Execution, kinds: Kinds, sent: dict[tuple[int, int], Envelope], item: Item
    ) -> Iterator[Event]:
        event = item.event
        now = sent.get(item.source) if item.source else None
        if now is not None and now.to == event.pid:
            yield Event(now.to, Deliver(now.sender, now.message), event.lost)
        yield event
        if event.envelope is None:
            kind = kind_of(event.input)
            inputs = kinds.of(event.pid, run.processes[event.pid]).get(kind)
            if inputs:
                yield Event(event.pid, kinds.next(kind, inputs))

    def _holds(self, run: Execution) -> bool:
        state = run.judged()
        for claim in self._states:
            claim.forget(MAX_CACHED)
            if not claim.is_true_everywhere(state):
                return False
        return True


def shrink_behaviour(
    semantics: Semantics, properties: Sequence[Property], name: str, events: Sequence[Event]
) -> list[Event] | None:
    """Return a minimal part of the events that still violates the named property, None if they do not violate it.

    Ctrl-C ends the search with the shortest result so far.
    """
    shrinker = Shrinker(semantics.system, properties, name)
    items = shrinker.violating([Item(number, event) for number, event in enumerate(events)])
    if items is None:
        return None
    with suppress(KeyboardInterrupt):
        for shorter in shrink(items, list, shrinker.violating):
            items = shorter
    return [item.event for item in items]


def shrink(
    found: Found, events_of: Callable[[Found], Sequence[E]], repeat: Callable[[Sequence[E]], Found | None]
) -> Iterator[Found]:
    """Yield ever shorter behaviours, the last of which needs all its events.

    Tries to leave out large parts first, so it can handle long behaviours. `repeat` executes events and returns the
    behaviour if it still shows the fault; it may leave out events without effect.
    """
    before = len(events_of(found)) + 1
    while len(events_of(found)) < before:
        before = len(events_of(found))
        for size in [before >> shift for shift in range(1, before.bit_length())] or [1]:
            end = len(events_of(found))
            while end > 0:
                start = max(0, end - size)
                shorter = repeat([*events_of(found)[:start], *events_of(found)[end:]])
                if shorter is not None and len(events_of(shorter)) < len(events_of(found)):
                    found = shorter
                    yield found
                end = min(start, len(events_of(found)))


def saturate(semantics: Semantics, events: list[Event]) -> list[Event]:
    """Append all events that only send something new, until none is left."""
    run = Execution(semantics)
    if any(run.take(event) is None for event in events):
        raise RuntimeError("a behaviour that was explored cannot be executed: this is a bug in the checker")
    events = list(events)
    while True:
        state = run.state()
        sending = next((s.event for s in semantics.successors(state) if only_sends(state, s)), None)
        if sending is None:
            return events
        events.append(sending)
        run.take(sending)


def only_sends(before: GlobalState, successor: Successor) -> bool:
    """Return whether a step changes nothing but the network."""
    after = successor.state
    return after is not None and before != after and before[::2] == after[::2]


def counterexample(semantics: Semantics, name: str, events: Sequence[Event]) -> Counterexample:
    """Execute events and return them as a counterexample to the named property."""
    executed = execute(semantics, events) or []
    states = [semantics.initial(), *(s.state for s in executed if s.state is not None)]
    steps: list[Step | None] = [successor.step for successor in executed]
    raised = executed[-1].error if executed else None
    return Counterexample(name, tuple(states), tuple(events), tuple(steps), describe(raised) if raised else None)


def trapped(found: Counterexample, network: Network, has_goal: bool) -> Counterexample:
    """Add the explanation that the goal is unreachable from the last state."""
    loss = "if all messages are lost now, " if network is Network.DUPLICATING else ""
    return replace(found, explanation=f"{loss}the goal can never be reached again" if has_goal else NEVER_TRUE)


def explained(
    found: Counterexample, properties: Sequence[Property], semantics: Semantics | None = None
) -> Counterexample:
    """Add the property's explanation of the last step or state, if it has one.

    Without `semantics`, a violation by the start of a process is not explained.
    """
    claim = next((checked for checked in properties if checked.name == found.violated), None)
    if claim and claim.over == "step" and not found.events and semantics:
        return replace(found, explanation=start_text(claim, semantics))
    if claim is None or claim.explain is None:
        return found
    if claim.over != "step":
        broken = next((each for each in ARGUMENTS[claim.over](found.states[-1]) if not claim.predicate(*each)), None)
        return replace(found, explanation=claim.explanation(*broken)) if broken else found
    if not found.steps or found.steps[-1] is None:
        return found
    pid, input, _ = found.events[-1]
    before = found.states[found.length - 1].processes[pid]
    return replace(found, explanation=claim.explanation(before, input, found.steps[-1]))


def start_text(claim: Property, semantics: Semantics) -> str | None:
    """Return why the start of a process breaks a property of steps."""
    for pid, start in semantics.first_steps:
        if not claim.predicate(start.state, START, start):
            return claim.explanation(start.state, START, start) or f"process {pid} starts with {start}"
    return None
