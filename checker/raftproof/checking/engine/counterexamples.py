"""Turns the events that an engine has found into a `Counterexample`, by executing them again in plain Python.

This ensures that the states that a user sees come from the model itself, not from the tables of an engine. The
witness of a `sometimes` property is executed again too, if random walks have found it.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from raftproof.checking.engine.execution import Execution
from raftproof.checking.engine.property_monitor import ARGUMENTS, Monitor
from raftproof.checking.engine.result import Counterexample, Event, GlobalState
from raftproof.checking.engine.semantics import Semantics, Successor, describe, location_of
from raftproof.model import START, Property, PropertyKind
from raftproof.model.properties import RAISED


class FirstViolation(NamedTuple):
    """The first violation in a behaviour: the number of events that lead to it, and the violated property's name."""

    length: int
    name: str


def execute(semantics: Semantics, events: Sequence[Event], start: GlobalState | None = None) -> list[Successor] | None:
    """Execute a sequence of events, and return the result of each event.

    Execution begins in `start`, which defaults to the only initial state. Return None if an event is impossible, or if
    any event except the last raises an exception.
    """
    execution = Execution(semantics, start, with_fair_loss=True)
    executed: list[Successor] = []
    for event in events:
        taken = execution.take(event)
        if taken is None or (executed and executed[-1].error):
            return None
        move = taken.move
        executed.append(Successor(event, move.step, None if move.error else execution.state(), move.error))
    return executed


def first_violation(
    semantics: Semantics, properties: Sequence[Property], executed: Sequence[Successor]
) -> FirstViolation | None:
    """Return the first violation of an `always` property, or the first exception, in a behaviour; otherwise None."""
    monitor = Monitor([checked for checked in properties if checked.kind is PropertyKind.ALWAYS])
    return _evaluate(monitor, semantics, executed)


def _evaluate(monitor: Monitor, semantics: Semantics, executed: Sequence[Successor]) -> FirstViolation | None:
    """Evaluate a monitor's properties along an executed behaviour, and return the first violation, if any."""
    before = semantics.initial()
    broken = monitor.broken_by_start(semantics.first_steps) or monitor.broken_by_state(before, 0)
    if broken is not None:
        return FirstViolation(0, broken)
    for length, (event, step, after, _) in enumerate(executed, 1):
        if after is None:
            return FirstViolation(length, RAISED)
        if step is not None:
            broken = monitor.broken_by_step(event.pid, before.processes[event.pid], event.input, step, length)
        broken = broken or monitor.broken_by_state(after, length)
        if broken is not None:
            return FirstViolation(length, broken)
        before = after
    return None


def witness_depth(semantics: Semantics, wanted: Property, events: Sequence[Event]) -> int | None:
    """Execute events, and return after how many of them a `sometimes` property is met, or None if it never is."""
    monitor = Monitor([wanted])
    _evaluate(monitor, semantics, execute(semantics, events) or [])
    return monitor.witness_depth.get(wanted.name)


def counterexample(
    semantics: Semantics, name: str, events: Sequence[Event], start: GlobalState | None = None
) -> Counterexample:
    """Execute events from `start` or the only initial state; return them as a counterexample to the named property."""
    executed = execute(semantics, events, start) or []
    later_states = [successor.state for successor in executed if successor.state is not None]
    error = executed[-1].error if executed else None
    return Counterexample(
        violated=name,
        states=(start or semantics.initial(), *later_states),
        events=tuple(events),
        steps=tuple(successor.step for successor in executed),
        error=describe(error) if error else None,
        error_location=location_of(error) if error else None,
    )


def explained(
    found: Counterexample, properties: Sequence[Property], semantics: Semantics | None = None
) -> Counterexample:
    """Return the counterexample with an explanation of its last step or state, if the violated property provides one.

    If a process violates a step property at startup, the violation can be explained only if `semantics` is given.
    """
    violated = next((checked for checked in properties if checked.name == found.violated), None)
    if violated is None:
        return found
    if violated.over == "step" and not found.events and semantics:
        return replace(found, explanation=_start_explanation(violated, semantics))
    if violated.explain is None:
        return found
    if violated.over != "step":
        for arguments in ARGUMENTS[violated.over](found.states[-1]):
            if not violated.predicate(*arguments):
                return replace(found, explanation=violated.explanation(*arguments))
        return found
    if not found.steps or found.steps[-1] is None:
        return found
    event = found.events[-1]
    before = found.states[found.length - 1].processes[event.pid]
    return replace(found, explanation=violated.explanation(before, event.input, found.steps[-1]))


def _start_explanation(violated: Property, semantics: Semantics) -> str | None:
    """Explain how a process violates a step property at startup. Return None if no process does."""
    for pid, start in semantics.first_steps:
        if not violated.predicate(start.state, START, start):
            return violated.explanation(start.state, START, start) or f"process {pid} starts with {start}"
    return None
