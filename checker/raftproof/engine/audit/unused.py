"""Finds the inputs and messages that never had an effect: a misspelt name, a missing handler, too small a bound.

A step has an effect if it changes the state of its process, sends a message or has an output. Values count by kind,
because most protocols rightly ignore some messages of each kind, such as late ones.
"""

import dataclasses
import enum
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any

from msgspec import Struct
from msgspec.structs import astuple

from raftproof.engine.result import Unused
from raftproof.engine.semantics import Semantics, execute_step
from raftproof.model import START, Deliver, Envelope, Step, Value


class Usage:
    """The inputs and messages of a complete search.

    `states` has each (pid, state) that was reached, `steps` each (pid, state, input) that the scenario has allowed.
    """

    def __init__(
        self, semantics: Semantics, states: Sequence[tuple[int, Value]], steps: Iterable[tuple[Any, ...]]
    ) -> None:
        self._processes = semantics.system.processes
        self._offered: set[Unused] = set()
        """The kinds of inputs that some state offers."""
        self._sent = set(semantics.initial_messages)
        self._effective: set[Unused] = set()
        """The kinds of inputs and messages that had an effect."""
        self._states_after: dict[int, dict[Value, set[Value]]] = defaultdict(lambda: defaultdict(set))
        """By pid and state: that state, and those to which the explored deliveries lead from it."""
        for pid, state in states:
            self._offered.update(self._kind(pid, input) for input in semantics.inputs(pid, state))
            self._states_after[pid][state].add(state)
        for pid, before, input in steps:
            step = None if input is START else semantics.step(pid, before, input)
            if isinstance(step, Step) and has_effect(before, step):
                self._effective.add(self._kind(pid, input))
                self._sent.update(semantics.envelopes(pid, step.sends))
                if isinstance(input, Deliver):
                    self._states_after[pid][before].add(step.state)

    def unused(self, skips_deliveries: bool) -> tuple[Unused, ...]:
        """Return the kinds without any effect.

        Covering mode `skips_deliveries` that have the same effect as others. Then a kind in doubt is not reported.
        """
        by_kind: dict[Unused, list[Envelope]] = {kind: [] for kind in self._offered}
        for envelope in self._sent:
            kind = self._kind(envelope.to, Deliver(envelope.sender, envelope.message))
            by_kind.setdefault(kind, []).append(envelope)
        return tuple(
            kind
            for kind in sorted(by_kind.keys() - self._effective)
            if not (skips_deliveries and any(map(self._may_be_skipped, by_kind[kind])))
        )

    def _may_be_skipped(self, envelope: Envelope) -> bool:
        """Return whether a message has an effect that covering mode may have left to another message."""
        to, sender, message = envelope
        for before, known in self._states_after[to].items():
            step = execute_step(self._processes[to], before, Deliver(sender, message))
            if isinstance(step, Step) and has_effect(before, step) and step.state in known:
                return True
        return False

    def _kind(self, pid: int, input: Value) -> Unused:
        process = type(self._processes[pid]).__name__
        if isinstance(input, Deliver):
            return Unused(process, "message", kind_text(input.message))
        return Unused(process, "input", kind_text(input))


def has_effect(before: Value, step: Step) -> bool:
    return bool(step.sends or step.outputs) or step.state != before


def kind_text(value: Any) -> str:
    """Return the kind of a value: a string or an enum itself; otherwise its type, and a first field that is one."""
    if isinstance(value, enum.Enum):
        return f"{type(value).__name__}.{value.name}"
    if isinstance(value, str | bytes | None):
        return repr(value)
    fields = field_values(value)
    if not (fields and isinstance(fields[0], str | enum.Enum)):
        return type(value).__name__
    name = "" if type(value) is tuple else type(value).__name__
    return f"{name}({kind_text(fields[0])}{', ...' if len(fields) > 1 else ''})"


def field_values(value: Any) -> Sequence[Any]:
    if isinstance(value, Struct):
        return astuple(value)
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    return value if isinstance(value, tuple) else ()
