"""Finds the changed rules that are to blame for a safety violation or a deviation.

The rules are compared with their base classes, the nearest first, so that a design is not blamed for a bug in its
subclass. That an override has an effect does not make it wrong, so experiments decide:

1. The whole behaviour is repeated with the rules of the base class. If the property is still violated, the subclass is
   innocent, and the base class is compared with its own. Single overrides are cleared in the same way. The subclass is
   also cleared if its base class violates the property in a similar behaviour.
2. A harmless override can still be needed to reach the situation. So each step that is faulty in itself, such as a step
   that the specification forbids, is repeated too, and the blame goes to the overrides that make it faulty.
3. Without such a step, the blame goes to all overrides that the first experiment has left.

A class that adds waivers, or derives directly from `Design`, differs from its base class on purpose. Unless it takes a
faulty step that it has not waived, nothing tells its mistake from its intention, and the report only lists the rules
that the violation needs.
"""

from collections.abc import Collection, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import NamedTuple

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description, describe
from raftimpl.description.lineage import BaseClass, is_ours
from raftproof.checking.raft.liveness.changed_rules import (
    LABELS,
    ChangedRules,
    Overrides,
    StepFunction,
    removed_servers,
)
from raftproof.checking.raft.process import Crash, ModelNode
from raftproof.checking.raft.properties.waivers import waived_names
from raftproof.checking.report.behaviour import ExecutedEvent
from raftproof.checking.report.rule_experiments import RuleExperiments, node_before, step_with
from raftproof.common.errors import UsageError
from raftproof.common.wording import listed
from raftspec.properties import DERIVED_STATE_FOLLOWS_THE_LOG

DECLARATIONS = ("state_class", "messages")
"""The attributes of a design that decide nothing, and without which its rules cannot run."""

MAX_MENDED_STEPS = 10
"""The most steps of one rule that are tested for whether the violation needs them."""


class WrongRule(NamedTuple):
    """The step in which some overrides go wrong, or 0 for the first start, and lines that show the difference."""

    step: int
    names: Sequence[str]
    lines: list[str]


class Blame(NamedTuple):
    """The rules to blame for a violation.

    Attributes:
        wrong: The rules, the most likely cause first.
        design: The name of the base class with which they are compared, or no text for the standard rules.
        excused: The numbers of the steps that would be just as faulty under that design.
        intended_by: The name of a design, if `wrong` cannot tell its mistake from its intended changes.
    """

    wrong: list[WrongRule]
    design: str
    excused: Collection[int] = ()
    intended_by: str = ""


class RuleCall(NamedTuple):
    """A call of the rules that can be repeated with other rules, and the phrase that introduces it in a report."""

    occasion: str
    take_step: StepFunction


def find_blame(experiments: RuleExperiments) -> Blame | None:
    """Return the rules to blame; None if the standard rules fail in the same way, or if nothing is known."""
    subclass = experiments.rules
    fallback = None
    settings = None
    for base in describe(type(subclass)).lineage:
        try:
            layer = Layer(experiments, subclass, base)
        except UsageError:  # the base class is abstract
            continue
        if base.may_be_mixin and layer.faulty:  # it may take faulty steps too, which the next comparison would name
            continue
        subclass = layer.base_rules
        blame = layer.blame()
        if blame is None:
            continue
        if settings:
            # The settings may only expose a bug in a class between them and the design. Then both are named.
            is_within_design = blame.design and waived_names(describe(base.rules)) == waived_names(experiments.design)
            is_suspect = is_within_design and not layer.faulty
            return blame._replace(wrong=blame.wrong + settings.wrong) if is_suspect else settings
        if blame.design and experiments.violates_in_similar_run(layer.restored):
            fallback = fallback or blame
        elif blame.design and layer.changes_only_settings and not (layer.faulty or blame.intended_by):
            settings = blame
        else:
            return blame
    return settings or fallback


class Layer:
    """The overrides that a `subclass` adds to a base class. The subclass may itself be a base of the checked rules.

    Attributes:
        base_rules: The base class, configured for the same cluster.
        restored: The checked rules with all methods and attributes of the base class.
        faulty: The overrides that make a step faulty, each with the first such step.
    """

    def __init__(self, experiments: RuleExperiments, subclass: Raft, base: BaseClass) -> None:
        """Raise UsageError if the base class cannot run on its own."""
        self._experiments = experiments
        self._subclass = subclass
        self._design = base.design_name
        self.base_rules = experiments.bounds.raft(base.rules)
        self._changed = ChangedRules(experiments.rules, self.base_rules, self._design)
        self.restored = self._changed.without(self._changed.names)
        self._require_concrete()
        added = set(Overrides(subclass, self.base_rules).names).difference(DECLARATIONS)
        self._needed: Overrides[Raft] = self._changed
        self._suspects: list[str] = []
        self.faulty: list[WrongRule] = []
        if not added or (experiments.can_replay and experiments.violates(self.restored)):
            return
        if experiments.can_replay:  # otherwise only faulty steps are evidence
            self._needed = self._changed.needed_for(experiments.violates)
            self._suspects = [name for name in self._needed.names if name in added]
        self.faulty = [wrong for wrong in self._causes_of_faulty_steps() if not added.isdisjoint(wrong.names)]

    @property
    def changes_only_settings(self) -> bool:
        return not any(map(self._is_rule, self._suspects))

    def blame(self) -> Blame | None:
        """Return the overrides of this layer that the violation needs, if there are any."""
        if self.faulty and not self._design:
            return Blame(self.faulty, "")
        if self.faulty:
            wrong = [self._first_needed_step(faulty) for faulty in self.faulty]
            return Blame(sorted(wrong), self._design, self._excused_steps())
        if not self._suspects:
            return None
        wrong = sorted(self._effects(), key=lambda rule: (not any(map(self._is_rule, rule.names)), rule.step))
        is_intended = differs_on_purpose(describe(type(self._subclass)), describe(type(self.base_rules)))
        unseen = [name for name in self._suspects if not any(name in rule.names for rule in wrong)]
        if unseen and (is_intended or not wrong):
            located = listed([self._needed.locate(name) for name in unseen])
            wrong.append(WrongRule(0, unseen, [f"Changed rule: {located}", "  No single step shows the effect."]))
        intended_by = type(self._subclass).__name__ if is_intended else ""
        return Blame(wrong, self._design, self._excused_steps(), intended_by)

    def _require_concrete(self) -> None:
        for number in range(len(self._experiments.transitions) + 1) if self._design else ():
            for call in self._calls(number):
                effect = self._changed.effect_of(self._changed.names, call.take_step)
                if effect and effect.expected.startswith(f"raises {NotImplementedError.__name__}"):
                    raise UsageError(f"{self._design} is abstract")

    def _is_rule(self, name: str) -> bool:
        return callable(getattr(self._subclass, name, None))

    def _causes_of_faulty_steps(self) -> Iterator[WrongRule]:
        """Yield each override that makes a step faulty, with the first such step."""
        experiments = self._experiments
        blamed: set[str] = set()
        for number, transition in enumerate(experiments.transitions, 1):
            # The exception that guards the core's own invariants is usually the result of an earlier mistake.
            if (blamed and transition.error) or not (faults := self._added_faults(transition)):
                continue
            guilty = self._needed.needed_for(partial(self._has_any_fault, transition, faults))
            names = [name for name in guilty.names if name not in DECLARATIONS]
            if set(names) <= blamed or not self._has_any_fault(transition, faults, guilty.without(())):
                continue
            if wrong := self._described(guilty, names, number):
                blamed.update(names)
                yield wrong

    def _added_faults(self, transition: ExecutedEvent) -> set[str]:
        """Return the faults of a step that it would not have under the base class."""
        faults = self._experiments.faults(transition, self._experiments.rules)
        return faults and faults - self._experiments.faults(transition, self.restored)

    def _has_any_fault(self, transition: ExecutedEvent, faults: set[str], rules: Raft) -> bool:
        return not faults.isdisjoint(self._experiments.faults(transition, rules))

    def _excused_steps(self) -> list[int]:
        steps = enumerate(self._experiments.transitions, 1) if self._design else ()
        return [number for number, transition in steps if not self._added_faults(transition)]

    def _first_needed_step(self, faulty: WrongRule) -> WrongRule:
        """Return an earlier step of the same overrides if the violation needs one, and otherwise the faulty step."""
        differing = [number for number in self._differing_steps(faulty.names) if number < faulty.step]
        first = self._first_that_matters(faulty.names, differing)
        return faulty if first is None else self._described(self._needed, faulty.names, first) or faulty

    def _effects(self) -> Iterator[WrongRule]:
        """Yield each suspect with the first step that matters to the violation, or else with its last effect."""
        steps: dict[Sequence[str], list[int]] = {}
        alone = self._alone(self._suspects)
        for number in range(len(self._experiments.transitions) + 1):
            for call in self._calls(number):
                if effect := alone.effect_on(call.take_step):
                    steps.setdefault(effect.names, []).append(number)
        blamed: set[str] = set()
        for names, numbers in steps.items():
            if set(names) <= blamed:
                continue
            first = self._first_that_matters(names, numbers)
            if wrong := self._described(self._needed, names, numbers[-1] if first is None else first):
                blamed.update(names)
                yield wrong

    def _alone(self, names: Sequence[str]) -> ChangedRules:
        """Return the comparison of the needed overrides with the same rules, but for these names."""
        return ChangedRules(self._needed.without(()), self._needed.without(names), self._design)

    def _differing_steps(self, names: Sequence[str]) -> Iterator[int]:
        alone = self._alone(names)
        for number in range(1, len(self._experiments.transitions) + 1):
            if any(alone.effect_of(names, call.take_step) for call in self._calls(number)):
                yield number

    def _first_that_matters(self, names: Sequence[str], numbers: Sequence[int]) -> int | None:
        """Return the first of these steps in which some overrides are necessary for the violation, or else enough."""
        experiments = self._experiments
        mended = self._changed.without(names)
        steps = [number for number in numbers if number and experiments.can_replay][:MAX_MENDED_STEPS]
        necessary = (number for number in steps if not experiments.violates_if_mended(number, mended))
        sufficient = (number for number in steps if experiments.violates_if_others_are_mended(number, mended))
        return next(chain(necessary, sufficient), None)

    def _described(self, overrides: Overrides[Raft], names: Sequence[str], number: int) -> WrongRule | None:
        for call in self._calls(number):
            if effect := self._changed.effect_of(names, call.take_step):
                return WrongRule(number, names, overrides.describe_effect(effect, call.occasion))
        return None

    def _calls(self, number: int) -> Iterator[RuleCall]:
        """Yield the calls of the rules in a step. A restart is a second call, after a crash or for a property."""
        bounds, transitions = self._experiments.bounds, self._experiments.transitions
        if number == 0:
            for pid in range(bounds.all_servers):
                yield RuleCall(f"When s{pid} starts for the first time", partial(first_start, pid))
            return
        transition = transitions[number - 1]
        event, node = transition.event, node_before(transition)
        if transition.step is None and transition.error is None:  # a lost message, or an outage in the explorer
            return
        occasion = f"In step {number}, s{event.pid} ({state_text(node)}) {LABELS.input(event.input)}"
        yield RuleCall(occasion, partial(step_with, bounds, transition))
        is_stale = self._experiments.found.violated == DERIVED_STATE_FOLLOWS_THE_LOG.name and number == len(transitions)
        if is_stale or node.crash_after is not None:
            crash = transition._replace(before=transition.after, event=event._replace(input=Crash()))
            yield RuleCall(f"When s{event.pid} restarts after step {number}", partial(step_with, bounds, crash))


def differs_on_purpose(design: Description, base: Description) -> bool:
    """Return whether a class declares that it differs from a base class: by new waivers, or by being the design."""
    return not waived_names(design) <= waived_names(base) or (is_ours(base.rules) and design.is_declared)


def first_start(pid: int, rules: Raft) -> core.Step:
    return core.Step(rules.start(pid))


def state_text(node: ModelNode) -> str:
    """Return the parts of a server's state on which most rules depend, except for those that are still empty."""
    server = node.server
    parts = [f"{server.role.value} in term {server.current_term}"]
    if server.role is core.Role.FOLLOWER and server.voted_for is not None:
        parts.append(f"voted for s{server.voted_for}")
    if server.log.last_index:
        parts += [f"log {LABELS.value(server.log)}", f"commit {server.commit_index}"]
    if removed := removed_servers(server):
        parts.append(f"counts {listed([LABELS.process(pid) for pid in sorted(removed)])} as removed")
    if node.hears_leader:
        parts.append("has just heard from a leader")
    return ", ".join(parts)
