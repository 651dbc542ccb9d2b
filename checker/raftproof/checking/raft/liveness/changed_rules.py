"""Finds the changed rules that make a step differ from Raft's step for the same state and input.

The specification only forbids steps, so it cannot name the cause of a liveness violation, which is usually an omission.
This module compares with `Raft` instead, and restores its methods to learn which overrides make the difference.
"""

import inspect
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from copy import copy
from pathlib import Path
from types import MethodType
from typing import Any, Generic, NamedTuple, TypeVar

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.engine.semantics import describe
from raftproof.checking.raft.notation import BOOKKEEPING, RaftLabels
from raftproof.checking.raft.process import sends_of, without_custom_fields
from raftproof.common.wording import listed

LABELS = RaftLabels()

OUTPUT_TEXTS: dict[type, tuple[str, str]] = {
    core.ResetElectionTimer: ("resets its election timer", "does not reset its election timer"),
    core.Apply: ("applies entry {0.index}", "does not apply entry {0.index}"),
    core.Restore: ("restores the snapshot", "does not restore the snapshot"),
    core.ReadReady: ("answers read {0.request_id}", "does not answer read {0.request_id}"),
    core.RefuseNoLeader: ("refuses because it knows no leader", "does not refuse"),
}
"""For each type of output, the phrase for a server that produces it, and the phrase for one that does not."""

RuleSet = TypeVar("RuleSet")
"""The rules of the core, or the rules of the timers."""

StepOrError = core.Step | str
StepFunction = Callable[[Raft], core.Step]


class RuleEffect(NamedTuple):
    """The difference that changed rules make in one step."""

    names: tuple[str, ...]
    """The names of the overridden methods or attributes that cause the difference from the standard rules."""
    actual: str
    """What the server does, such as "sends no RequestVoteResponse to s1". The parts that agree are omitted."""
    expected: str
    """What the server does under the standard rules."""


class Overrides(Generic[RuleSet]):
    """The methods and attributes in which `rules` differ from the `standard` rules for the same cluster."""

    def __init__(self, rules: RuleSet, standard: RuleSet) -> None:
        self._rules = rules
        self._standard = standard
        self.names = [
            name
            for name in dir(standard)
            if not name.startswith("__") and definition_of(rules, name) != definition_of(standard, name)
        ]

    def without(self, names: Iterable[str]) -> RuleSet:
        """Return the rules with the standard definitions of some methods or attributes."""
        restored = copy(self._rules)
        for name in names:
            value = getattr(self._standard, name)
            vars(restored)[name] = MethodType(value.__func__, restored) if inspect.ismethod(value) else value
        return restored

    def locate(self, name: str) -> str:
        """Return a changed rule with its source, such as "MyRaft.may_campaign (my_rules.py:12)"."""
        value = getattr(self._rules, name)
        owner = next((base for base in type(self._rules).__mro__ if name in vars(base)), type(self._rules))
        title = f"{owner.__name__}.{name}"
        try:
            source = inspect.unwrap(value) if callable(value) else owner
            file = Path(inspect.getfile(source))
            _, line = inspect.getsourcelines(source)
        except (OSError, TypeError):  # defined interactively
            return title
        roots = [root for root in (Path(__file__).parents[4], Path.cwd()) if file.is_relative_to(root)]
        return f"{title} ({file.relative_to(roots[0]) if roots else file}:{line})"


class ChangedRules(Overrides[Raft]):
    """Compares the steps of changed rules with the steps of the standard rules."""

    def effect_on(self, take_step: StepFunction) -> RuleEffect | None:
        """Return how a step differs from the standard step, or None if it does not."""
        actual = outcome_of(take_step, self._rules)
        expected = outcome_of(take_step, self._standard)
        if actual == expected:
            return None
        responsible = self.names
        for name in self.names * 2:  # an override may work only after another one, which adds a field, is back
            others = [other for other in responsible if other != name]
            if outcome_of(take_step, self.without(others)) == expected:
                responsible = others
        return RuleEffect(tuple(responsible), contrast(actual, expected), contrast(expected, actual))

    def describe_effect(self, effect: RuleEffect, occasion: str) -> list[str]:
        """Return lines that name the responsible rules and compare the two steps. `occasion` introduces the step."""
        return [
            f"Changed rule: {listed([self.locate(name) for name in effect.names])}",
            f"  {occasion}:",
            f"  - with this rule, it {effect.actual}",
            f"  - with the original rule, it {effect.expected}",
        ]


def definition_of(rules: object, name: str) -> Any:
    value = getattr(rules, name, None)
    return getattr(value, "__code__", value)


def outcome_of(take_step: StepFunction, rules: Raft) -> StepOrError:
    """Return a step without user-defined fields, which would make every step differ from Raft's."""
    try:
        state, outputs = take_step(rules)
        plain = [
            core.Send(output.to, without_custom_fields(output.message)) if isinstance(output, core.Send) else output
            for output in outputs
        ]
        return core.Step(without_custom_fields(state), tuple(sorted(plain, key=lambda output: type(output).__name__)))
    except Exception as error:
        return describe(error)


def contrast(step: StepOrError, other: StepOrError) -> str:
    """Return what a server does in `step` but not in `other`, and what it omits."""
    if isinstance(step, str):
        return f"raises {step}"
    if isinstance(other, str):
        return "raises no exception"
    implied: tuple[type, ...] = (core.Apply,) if step.state.commit_index != other.state.commit_index else ()
    if step.state != other.state and sends_of(step.outputs) != sends_of(other.outputs):
        implied += (core.ResetElectionTimer,)
    extra = [output for output in step.outputs if output not in other.outputs and not isinstance(output, implied)]
    missing = [output for output in other.outputs if output not in step.outputs and not isinstance(output, implied)]
    parts = [*output_texts(extra), *omission_texts(missing, step.outputs)]
    names = [name for name in step.state.__struct_fields__ if getattr(step.state, name) != getattr(other.state, name)]
    if "role" in names or "log" in names:
        names = [name for name in names if name not in BOOKKEEPING]
    if names:
        parts.append("ends with " + ", ".join(f"{n}={LABELS.field(n, getattr(step.state, n))}" for n in names))
    return "; ".join(parts) or f"outputs {LABELS.value(step.outputs)}"


def output_texts(outputs: Iterable[core.Output], lost: Collection[int] = ()) -> Iterator[str]:
    """Yield outputs in words, except for disk writes. Messages to the servers `lost` are marked."""
    receivers = defaultdict(list)
    for output in outputs:
        if isinstance(output, core.Send):
            receivers[output.message].append(f"s{output.to}{' (lost)' if output.to in lost else ''}")
        elif type(output) in OUTPUT_TEXTS:
            yield OUTPUT_TEXTS[type(output)][0].format(output)
    for message, names in receivers.items():
        yield f"sends {LABELS.value(message)} to {listed(names)}"


def omission_texts(missing: Iterable[core.Output], outputs: Iterable[core.Output]) -> Iterator[str]:
    """Yield missing outputs in words. A message is not missing if `outputs` contain it with different fields."""
    sent = {(output.to, type(output.message)) for output in outputs if isinstance(output, core.Send)}
    receivers = defaultdict(list)
    for output in missing:
        if isinstance(output, core.Send) and (output.to, type(output.message)) not in sent:
            receivers[type(output.message).__name__].append(f"s{output.to}")
        elif type(output) in OUTPUT_TEXTS:
            yield OUTPUT_TEXTS[type(output)][1].format(output)
    for kind, names in receivers.items():
        yield f"sends no {kind} to {listed(names, 'or')}"
