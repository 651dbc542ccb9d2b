"""Repeats a counterexample, or single steps of it, with other rules. `wrong_rules` draws the conclusions."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import repeat
from typing import Any, cast

import msgspec

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftproof.checking.engine import Counterexample
from raftproof.checking.engine.counterexamples import counterexample
from raftproof.checking.engine.execution import MAX_CACHED
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.shrinking import NumberedEvent, SequenceShrinker
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.changed_rules import outcome_of
from raftproof.checking.raft.process import ExtraRequest, ModelNode, RaftProcess
from raftproof.checking.raft.properties.derived_state import derived_state_property_for
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME, last_step
from raftproof.checking.raft.random_runs import walks
from raftproof.checking.raft.stages.deviations import kind_of_deviation
from raftproof.checking.raft.system import raft_system
from raftproof.checking.raft.walker import WalkPlan
from raftproof.checking.report.behaviour import Behaviour, ExecutedEvent
from raftproof.checking.report.model_narrator import arguments_after, note_if_false
from raftproof.common.errors import ModelError
from raftproof.model import Property, System
from raftproof.model.properties import RAISED

CANNOT_JUDGE = (ModelError, msgspec.ValidationError)
"""What the model raises if rules reach a state that it cannot handle, as they may when only some are restored."""

MAX_OMISSIONS = 4
"""The most steps that a replay tries to leave out, one at a time."""

SIMILAR_RUNS = 30
"""The number of random variations of a counterexample in which to look for its violation under other rules."""


class RuleExperiments:
    """Executes a counterexample of the `variant` again. The `invariants` judge its steps.

    Attributes:
        rules: The rules that took the steps.
        transitions: The steps.
        can_replay: Whether the violation can be reproduced at all. A user-defined property cannot be evaluated here.
    """

    def __init__(
        self, found: Counterexample, bounds: Bounds, design: Description, invariants: Sequence[Property]
    ) -> None:
        self.found = found
        self.bounds = bounds
        self.rules = bounds.raft(design)
        self.transitions = Behaviour.of(found).transitions
        self.design = design
        self._invariants = invariants
        numbered = [NumberedEvent(number, event) for number, event in enumerate(found.events, 1)]
        events = self._violating(RaftProcess(self.rules, bounds), numbered)
        self.can_replay = events is not None
        self._events = events or []

    def violates(self, rules: Raft) -> bool:
        """Return whether the behaviour leads to the same violation under other rules.

        A harmless change may only have refused something, such as a vote. The other rules accept it and so take another
        course, but they reach the violation if that message is lost. So the steps that differ may be left out.
        """
        process = RaftProcess(rules, self.bounds)
        return any(self._violating(process, events) is not None for events in self._variations(rules))

    def violates_if_mended(self, number: int, rules: Raft) -> bool:
        """Return whether the violation remains if other rules take only one step, or if that step is left out."""
        process = SwitchingProcess(self.rules, self.bounds, rules, self.transitions[number - 1])
        variations = (self._events, self._without({number}))
        return any(self._violating(process, events) is not None for events in variations)

    def violates_if_others_are_mended(self, number: int, rules: Raft) -> bool:
        """Return whether the violation remains if other rules take all steps but one."""
        process = SwitchingProcess(rules, self.bounds, self.rules, self.transitions[number - 1])
        return self._violating(process, self._events) is not None

    def violates_in_similar_run(self, rules: Raft) -> bool:
        """Return whether other rules violate the property in a random variation of the behaviour.

        This finds a violation that a harmless change has only reached sooner, for example with an extra message. The
        answer is the same in every run, and False proves nothing.
        """
        # More kinds of event could reveal another bug, which would not clear the change. Heartbeats only resend.
        bounds = replace(self.bounds, heartbeats=max(self.bounds.heartbeats, len(self._events)))
        events = [item.event for item in self._events]
        try:
            semantics = Semantics(system_of(RaftProcess(rules, bounds)), MAX_CACHED)
            monitor = Monitor(self._violated_property(rules))
            plan = WalkPlan(bounds, semantics, monitor, rounds=2, start=events)
            runs = walks(repeat(plan), range(SIMILAR_RUNS if monitor.properties else 0))
            return any(walker.violated == self.found.violated for walker in runs)
        except CANNOT_JUDGE:
            return False

    def faults(self, transition: ExecutedEvent, rules: Raft) -> set[str]:
        """Repeat a step, and return its exception, or else its false guard and the properties that it breaks.

        The properties of the whole cluster do not count, because they often break in a step that is correct in itself.
        """
        local = [checked for checked in self._invariants_for(rules) if checked.over in ("step", "process")]
        try:
            semantics = Semantics(system_of(RaftProcess(rules, self.bounds)))
            repeated = counterexample(semantics, "", [transition.event], transition.before)
            if repeated.error or not repeated.steps:
                return {repeated.error} if repeated.error else set()
            again = transition._replace(step=repeated.steps[0], after=repeated.states[1])
            names = {checked.name for checked in local if note_if_false(checked, arguments_after(checked, again))}
            return {self._guard_of(last_step(repeated)) if name == REFINEMENT_NAME else name for name in names}
        except CANNOT_JUDGE:
            return set()

    def _variations(self, rules: Raft) -> Iterator[list[NumberedEvent]]:
        yield self._events
        differing = [item.number for item in self._events if self._differs(self.transitions[item.number - 1], rules)]
        yield from (self._without({number}) for number in differing[:MAX_OMISSIONS])
        if len(differing) > 1:
            yield self._without(set(differing))

    def _differs(self, transition: ExecutedEvent, rules: Raft) -> bool:
        take_step = partial(step_with, self.bounds, transition)
        return transition.step is not None and outcome_of(take_step, rules) != outcome_of(take_step, self.rules)

    def _without(self, numbers: set[int]) -> list[NumberedEvent]:
        return [item for item in self._events if item.number not in numbers]

    def _violating(self, process: RaftProcess, events: Sequence[NumberedEvent]) -> list[NumberedEvent] | None:
        """Execute the events, or similar ones, and return those that lead to the same violation, or None."""
        found = self.found
        try:
            system = system_of(process)
            shrinker = SequenceShrinker(system, self._violated_property(process.raft), found.violated)
            taken = shrinker.violating(events) or shrinker.violating_with_same_messages(events)
            if taken and found.violated == RAISED:  # restoring only some rules can cause a different exception
                error = counterexample(Semantics(system), RAISED, [item.event for item in taken]).error
                return taken if error == found.error else None
        except CANNOT_JUDGE:
            return None
        return taken

    def _violated_property(self, rules: Raft) -> list[Property]:
        """Return the violated property, if it is known. A deviation recurs only if the same guard is false."""
        named = [checked for checked in self._invariants_for(rules) if checked.name == self.found.violated]
        if self.found.violated != REFINEMENT_NAME or not named or named[0].function(*last_step(self.found)):
            return named
        guard = self._guard_of(last_step(self.found))
        return [replace(named[0], function=lambda *step: named[0].function(*step) or self._guard_of(step) != guard)]

    def _guard_of(self, step: Sequence[Any]) -> str:
        return kind_of_deviation(step, self.bounds, self.design)

    def _invariants_for(self, rules: Raft) -> list[Property]:
        """Return the invariants. One of them restarts servers, and must do that with the rules of the experiment."""
        derived = derived_state_property_for(self.bounds, lambda: rules)
        return [derived if checked.name == derived.name else checked for checked in self._invariants]


class SwitchingProcess(RaftProcess):
    """A server that follows `raft`, except that it takes the step of one `transition` with `other` rules."""

    def __init__(self, raft: Raft, bounds: Bounds, other: Raft, transition: ExecutedEvent) -> None:
        super().__init__(raft, bounds)
        self._other = RaftProcess(other, bounds)
        self._occasion = (node_before(transition).server, transition.event.input)

    def step(self, node: ModelNode, input: Any) -> Any:
        return self._other.step(node, input) if (node.server, input) == self._occasion else super().step(node, input)


def system_of(process: RaftProcess) -> System:
    return replace(raft_system(process.bounds), processes=[process] * process.bounds.all_servers)


def node_before(transition: ExecutedEvent) -> ModelNode:
    return cast(ModelNode, transition.before.processes[transition.event.pid])


def step_with(bounds: Bounds, transition: ExecutedEvent, rules: Raft) -> core.Step:
    """Repeat a step with other rules, and without any crash within it."""
    node = msgspec.structs.replace(node_before(transition), crash_after=None)
    input: Any = transition.event.input
    step: Any = RaftProcess(rules, bounds).step(node, input.request if isinstance(input, ExtraRequest) else input)
    return core.Step(step.state.server, step.outputs)
