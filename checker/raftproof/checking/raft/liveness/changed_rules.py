"""Finds the changed rules that make a step differ from Raft's step for the same state and input.

The specification only forbids steps, so it cannot name the cause of a liveness violation, which is usually an omission.
This module compares with `Raft` or a user's design instead, and restores its methods to learn which overrides matter.
`raftproof.checking.report.wrong_rules` does the same for safety violations.
"""

import inspect
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from copy import copy
from itertools import groupby
from pathlib import Path
from types import MethodType
from typing import Any, NamedTuple, cast

from msgspec.structs import asdict

from raftimpl import description
from raftimpl.additions import is_own_message
from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.design import Design, own_in_write
from raftimpl.timed_design import TimedDesign, TimePassed, TimerExpired
from raftproof.checking.engine.semantics import describe
from raftproof.checking.raft.notation import BOOKKEEPING, RaftLabels
from raftproof.checking.raft.own_timers import TimerStarted, started_in
from raftproof.checking.raft.own_values import without_custom_fields
from raftproof.checking.raft.process import sends_of
from raftproof.common.wording import listed
from raftproof.model import Deliver

LABELS = RaftLabels()

OUTPUT_TEXTS: dict[type, tuple[str, str]] = {
    core.ResetElectionTimer: ("resets its election timer", "does not reset its election timer"),
    core.Apply: ("applies entry {0.index}", "does not apply entry {0.index}"),
    core.Restore: ("restores the snapshot", "does not restore the snapshot"),
    core.ReadReady: ("answers read {0.request_id}", "does not answer read {0.request_id}"),
    core.RefuseNoLeader: ("refuses the request", "does not refuse"),
}
"""For each type of output, the phrase for a server that produces it, and the phrase for one that does not."""

DECLARATIONS = ("state_class", "durable_fields", "messages", "durations", "omits")
"""The attributes with which a design says what it adds to Raft, and what it leaves out."""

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


class Overrides[RuleSet]:
    """The methods and attributes in which `rules` differ from the `standard` rules for the same cluster.

    If the standard is a user's design instead of Raft, `design` is its name.
    """

    def __init__(self, rules: RuleSet, standard: RuleSet, design: str = "") -> None:
        self.design = design
        self._rules = rules
        self._standard = standard
        self.names = [
            name
            for name in dir(standard)
            if not name.startswith("__") and definition_of(rules, name) != definition_of(standard, name)
        ]

    def without(self, names: Iterable[str]) -> RuleSet:
        """Return the rules with the standard definitions of some methods or attributes."""
        return redefined(self._rules, {name: getattr(self._standard, name) for name in names})

    def needed_for(self, is_faulty: Callable[[RuleSet], bool]) -> Overrides[RuleSet]:
        """Return the overrides that remain after undoing every override without which the rules are still faulty."""
        rules = self._rules
        for name in self.names * 2:  # an override that adds a field can go only after those that use the field
            for definition in self._inherited_definitions(name, rules):
                simpler = redefined(rules, {name: definition})
                if is_faulty(simpler):
                    rules = simpler
                    break
        return Overrides(rules, self._standard, self.design)

    def _inherited_definitions(self, name: str, rules: RuleSet) -> Iterator[Any]:
        """Yield the definitions that the current one hides, the standard one first. Mixins may define a rule too."""
        current = definition_of(rules, name)
        added = [base for base in reversed(type(rules).__mro__) if not isinstance(self._standard, base)]
        methods = [vars(base).get(name) for base in added]
        bound = [MethodType(method, rules) for method in methods if inspect.isfunction(method)]
        for value in (getattr(self._standard, name), *bound):
            if getattr(value, "__code__", value) == current:
                return
            yield value

    def locate(self, name: str) -> str:
        """Return a changed rule with its source, such as "MyRaft.may_campaign (my_rules.py:12)"."""
        value = getattr(self._rules, name)
        written = [base for base in type(self._rules).__mro__ if base.__module__ != __name__]  # not by `class_with`
        owners = [base for base in written if name in vars(base)] or written
        owner = next((base for base in owners if vars(base).get(name) is getattr(value, "__func__", value)), owners[0])
        title = f"{owner.__name__}.{name}"
        try:
            source = inspect.unwrap(value) if callable(value) else owner
            file = Path(inspect.getfile(source))
            _, line = inspect.getsourcelines(source)
        except OSError, TypeError:  # defined interactively
            return title
        roots = [root for root in (Path(__file__).parents[4], Path.cwd()) if file.is_relative_to(root)]
        return f"{title} ({file.relative_to(roots[0]) if roots else file}:{line})"

    def describe_effect(self, effect: RuleEffect, occasion: str) -> list[str]:
        """Return lines that name the responsible rules and compare the two steps. `occasion` introduces the step."""
        original = f"the rule of {self.design}" if self.design else "the original rule"
        return [
            f"Changed rule: {listed([self.locate(name) for name in effect.names])}",
            f"  {occasion}:",
            f"  - with this rule, it {effect.actual}",
            f"  - with {original}, it {effect.expected}",
        ]


class ChangedRules(Overrides[Raft]):
    """Compares the steps of changed rules with the steps of the standard rules."""

    def knows(self, input: object) -> bool:
        """Return whether the standard rules can take an input at all. If not, they offer nothing to compare with."""
        standard = self._standard
        if isinstance(input, core.Receive | Deliver) and is_own_message(input.message):
            return isinstance(standard, Design) and isinstance(input.message, standard.messages)
        if isinstance(input, TimerExpired):
            return isinstance(standard, TimedDesign) and input.name in standard.durations
        if isinstance(input, TimePassed) and isinstance(self._rules, TimedDesign):
            return isinstance(standard, TimedDesign) and self._rules.durations.keys() <= standard.durations.keys()
        return True

    def effect_on(self, take_step: StepFunction) -> RuleEffect | None:
        """Return how a step differs from the standard step, or None if it does not."""
        actual = self._outcome(take_step, self._rules)
        expected = self._outcome(take_step, self._standard)
        if actual == expected:
            return None
        responsible = self.names
        for name in self.names * 2:  # an override may work only after another one, which adds a field, is back
            others = [other for other in responsible if other != name]
            if self._outcome(take_step, self.without(others)) == expected:
                responsible = others
        return RuleEffect(tuple(responsible), contrast(actual, expected), contrast(expected, actual))

    def effect_of(self, names: Collection[str], take_step: StepFunction) -> RuleEffect | None:
        """Return the difference that some overrides make in a step, even in the order of its outputs, or None."""
        actual = self._ordered_outcome(take_step, self._rules)
        standard = self._ordered_outcome(take_step, self._standard)
        expected = self._ordered_outcome(take_step, self.without(names))
        # The remaining overrides may depend on the restored ones, or repeat their mistake.
        if isinstance(expected, str) or expected == actual:
            expected = standard
        if actual == expected:
            return None
        effect = RuleEffect(tuple(names), contrast(actual, expected), contrast(expected, actual))
        settings = [name for name in names if not callable(getattr(self._standard, name))]
        if settings and effect.actual == effect.expected:  # a timer's duration, for example, matters only later
            return RuleEffect(effect.names, usage_text(self._rules, settings), usage_text(self._standard, settings))
        return effect

    def _outcome(self, take_step: StepFunction, rules: Raft) -> StepOrError:
        return with_sorted_outputs(self._ordered_outcome(take_step, rules))

    def _ordered_outcome(self, take_step: StepFunction, rules: Raft) -> StepOrError:
        """Return a step with the own fields of the design, which is either the standard or derived from `Design`."""
        if not (self.design or isinstance(self._standard, Design)):
            return ordered_outcome_of(take_step, rules)
        design = self._standard if self.design else self._rules
        try:
            state, outputs = take_step(rules)
            known: Any = next(base for base in type(design.start(state.id)).__mro__ if isinstance(state, base))
            return core.Step(known(**{name: getattr(state, name) for name in known.__struct_fields__}), outputs)
        except Exception as error:
            return describe(error)


def comparisons(rules: Raft, standard: Raft) -> list[ChangedRules]:
    """Return the differences of the rules from each design that they are derived from, and lastly from Raft."""
    if type(standard) is not Raft:  # the bounds have replaced the quorum rules, which no base class would know
        return [ChangedRules(rules, standard)]
    design = description.describe(type(rules))
    bases = [base for base in design.lineage if base.design_name and not base.may_be_mixin]
    compared = [ChangedRules(rules, as_instance_of(base.rules, rules), base.design_name) for base in bases]
    if isinstance(rules, Design):
        # Our base class handles the design's fields, messages and timers, and must not get the blame for that.
        declarations = {name: getattr(rules, name) for name in DECLARATIONS if hasattr(rules, name)}
        ours = TimedDesign if design.is_timed else Design
        standard = as_instance_of(type(ours.__name__, (ours,), declarations), standard)
    return [*(changed for changed in compared if changed.names), ChangedRules(rules, standard)]


def as_instance_of(cls: type[Raft], rules: Raft) -> Raft:
    """Return the rules of another class, with the same settings."""
    other = copy(rules)
    other.__class__ = cls
    return other


def redefined[RuleSet](rules: RuleSet, definitions: Mapping[str, Any]) -> RuleSet:
    """Return a copy of the rules with other methods or attributes. The methods are bound to the copy."""
    result = copy(rules)
    # An instance cannot hide a property, and rules may read their settings from the class.
    settings = {name: value for name, value in definitions.items() if not inspect.isroutine(value)}
    if of_class := {name: value for name, value in settings.items() if hasattr(type(rules), name)}:
        result.__class__ = class_with(type(rules), of_class)
    for name, value in {**vars(rules), **definitions}.items():
        is_rule = inspect.ismethod(value) and (name in definitions or value.__self__ is rules)
        vars(result)[name] = MethodType(value.__func__, result) if is_rule else value
    return result


def class_with[RuleSet](cls: type[RuleSet], attributes: Mapping[str, Any]) -> type[RuleSet]:
    """Return a subclass with other attributes. They are set afterwards, because a design validates them as a whole."""
    subclass = type(cls.__name__, (cls,), {"__module__": __name__})
    for name, value in attributes.items():
        setattr(subclass, name, value)
    return cast(type[RuleSet], subclass)


def definition_of(rules: object, name: str) -> Any:
    value = getattr(rules, name, None)
    return getattr(value, "__code__", value)


def outcome_of(take_step: StepFunction, rules: Raft) -> StepOrError:
    return with_sorted_outputs(ordered_outcome_of(take_step, rules))


def with_sorted_outputs(step: StepOrError) -> StepOrError:
    """Return a step with its outputs sorted by type, because their order matters only in a crash."""
    if isinstance(step, str):
        return step
    return core.Step(step.state, tuple(sorted(step.outputs, key=lambda output: type(output).__name__)))


def ordered_outcome_of(take_step: StepFunction, rules: Raft) -> StepOrError:
    """Return a step without user-defined fields, which would make every step differ from Raft's."""
    try:
        state, outputs = take_step(rules)
        plain = [
            core.Send(output.to, without_custom_fields(output.message)) if isinstance(output, core.Send) else output
            for output in outputs
        ]
        return core.Step(without_custom_fields(state), tuple(plain))
    except Exception as error:
        return describe(error)


def contrast(step: StepOrError, other: StepOrError) -> str:
    """Return what a server does in `step` but not in `other`, and what it omits."""
    if isinstance(step, str):
        return f"raises {step}"
    if isinstance(other, str):
        return "raises no exception"
    implied = implied_outputs(step, other)
    extra = [output for output in step.outputs if output not in other.outputs and kind_of(output) not in implied]
    missing = [output for output in other.outputs if output not in step.outputs and kind_of(output) not in implied]
    # If both steps apply an index, they differ in its entry.
    reapplied = applied_indexes(extra) & applied_indexes(missing)
    rewritten = [output for output in extra if isinstance(output, core.Apply) and output.index in reapplied]
    missing = [output for output in missing if reapplied.isdisjoint(applied_indexes([output]))]
    parts = [f"applies {LABELS.value(output.entry)} at index {output.index}" for output in rewritten]
    parts += output_texts(output for output in extra if output not in rewritten)
    parts += omission_texts(missing, step.outputs)
    names = [name for name, value in asdict(step.state).items() if value != getattr(other.state, name, value)]
    written = {name for write in writes_of(step) + writes_of(other) for name, _ in own_in_write(write)}
    has_same_data = core.durable(step.state) == core.durable(other.state) and written.isdisjoint(names)
    if has_same_data and writes_of(step) != writes_of(other):
        parts.append(", then ".join(sequence_texts(step)) if writes_of(step) else "writes nothing to disk")
    if "role" in names or "log" in names:
        names = [name for name in names if name not in BOOKKEEPING]
    if names:
        fields = (f"{name}={LABELS.field(name, getattr(step.state, name), type(step.state))}" for name in names)
        parts.append(f"ends with {', '.join(fields)}")
    if "log" in names and LABELS.value(step.state.log) == LABELS.value(other.state.log):
        parts.append(f"counts {LABELS.value(removed_servers(step.state))} as removed")  # the notation omits them
    return "; ".join(parts) or ", then ".join(sequence_texts(step)) or "does nothing"


def usage_text(rules: Raft, settings: Iterable[str]) -> str:
    return f"uses {listed([f'{name}={getattr(rules, name)!r}' for name in settings])}"


def applied_indexes(outputs: Iterable[core.Output]) -> set[int]:
    return {output.index for output in outputs if isinstance(output, core.Apply)}


def removed_servers(server: core.ServerState) -> frozenset[int]:
    members = server.log.configuration_at(server.log.last_index)
    return members.removed if members else frozenset()


def implied_outputs(step: core.Step, other: core.Step) -> set[type]:
    """Return the kinds of outputs and messages that differ only as a result of another difference between two steps."""
    implied: set[type] = set()
    if step.state.commit_index != other.state.commit_index:
        implied |= {core.Apply, core.AppendEntries}
    if (step.state.role is core.Role.LEADER) != (other.state.role is core.Role.LEADER):
        implied.add(core.AppendEntries)
    if step.state != other.state and sends_of(step.outputs) != sends_of(other.outputs):
        implied.add(core.ResetElectionTimer)
    return implied


def kind_of(output: core.Output) -> type:
    return type(output.message if isinstance(output, core.Send) else output)


def writes_of(step: core.Step) -> list[core.Persist]:
    return [output for output in step.outputs if isinstance(output, core.Persist)]


def sequence_texts(step: core.Step) -> Iterator[str]:
    """Yield a step's outputs in their order, with the content of disk writes but not of messages."""
    outputs = (output for output in step.outputs if type(output) is not core.ResetElectionTimer)
    for kind, group in groupby(outputs, type):
        if kind is core.Send:
            yield f"sends {listed(sorted({kind_of(output).__name__ for output in group}))}"
        elif issubclass(kind, core.Persist):
            yield from (write_text(cast(core.Persist, output), type(step.state)) for output in group)
        else:
            yield from output_texts(group)


def write_text(write: core.Persist, state_class: type) -> str:
    parts = [f"term {write.current_term}", "no vote" if write.voted_for is None else f"a vote for s{write.voted_for}"]
    if write.snapshot:
        parts.append(f"the snapshot {LABELS.value(write.snapshot)}")
    if write.entries:
        parts.append(f"{LABELS.value(write.entries)} from index {write.first_index}")
    parts += [f"{name}={LABELS.field(name, value, state_class)}" for name, value in own_in_write(write)]
    return f"writes {listed(parts)} to disk"


def output_texts(outputs: Iterable[core.Output], lost: Collection[int] = ()) -> Iterator[str]:
    """Yield outputs in words, except for disk writes. Messages to the servers `lost` are marked."""
    receivers = defaultdict(list)
    for output in outputs:
        if isinstance(output, core.Send):
            receivers[output.message].append(f"s{output.to}{' (lost)' if output.to in lost else ''}")
        elif isinstance(output, TimerStarted):
            yield f"starts its timer {LABELS.value(output.timer)}"
        elif type(output) in OUTPUT_TEXTS:
            yield OUTPUT_TEXTS[type(output)][0].format(output)
    for message, names in receivers.items():
        yield f"sends {LABELS.value(message)} to {listed(names)}"


def omission_texts(missing: Iterable[core.Output], outputs: Sequence[core.Output]) -> Iterator[str]:
    """Yield missing outputs in words. A message is not missing if `outputs` contain it with different fields."""
    sent = {(output.to, type(output.message)) for output in outputs if isinstance(output, core.Send)}
    receivers = defaultdict(list)
    for output in missing:
        if isinstance(output, core.Send) and (output.to, type(output.message)) not in sent:
            receivers[type(output.message).__name__].append(f"s{output.to}")
        elif isinstance(output, TimerStarted) and output.timer not in [start.timer for start in started_in(outputs)]:
            yield f"does not start its timer {LABELS.value(output.timer)}"
        elif type(output) in OUTPUT_TEXTS:
            yield OUTPUT_TEXTS[type(output)][1].format(output)
    for kind, names in receivers.items():
        yield f"sends no {kind} to {listed(names, 'or')}"
