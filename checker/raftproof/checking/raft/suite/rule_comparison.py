"""Finds out quickly where changed rules answer differently from the standard rules, by comparing them in short runs.

A comparison follows an exploration's tour, or takes a few seeded random runs within its bounds. In each state, the
server also tries its inputs and the messages that were sent to it. Evaluating properties takes far longer than
comparing two answers, so only the steps that differ are judged.

Comparisons only decide the order of the work. No verdict depends on what they find or miss.
"""

import inspect
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import zip_longest
from typing import Any, NamedTuple, cast
from zlib import crc32

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftimpl.design import term_of
from raftproof.checking.engine import Event
from raftproof.checking.engine.execution import Execution, TakenEvent
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.result import GlobalState
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft.coverage.tours import TOURS
from raftproof.checking.raft.liveness.changed_rules import Overrides
from raftproof.checking.raft.liveness.synchrony import LIVENESS, SynchronousCluster
from raftproof.checking.raft.macro_steps import Group, MacroStepRun, kind_of_input
from raftproof.checking.raft.own_values import without_custom_fields
from raftproof.checking.raft.process import (
    NOT_OF_THE_CORE,
    Crash,
    ModelNode,
    at_rest,
    core_input,
)
from raftproof.checking.raft.properties import safety
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME
from raftproof.checking.raft.state_machine import command
from raftproof.checking.raft.suite.explorations import Exploration
from raftproof.checking.raft.suite.sampling import INPUT_WEIGHTS, LazyProcess, SwarmRun
from raftproof.checking.raft.system import raft_system
from raftproof.common.randomness import Rng
from raftproof.common.resource_limits import interrupt_after, without_garbage_collection
from raftproof.model import Deliver
from raftproof.model.properties import RAISED

RUNS_PER_TERM = 2
"""The number of random runs, per term in the bounds, on which changed rules are compared with the standard rules."""

MACRO_STEPS_PER_TERM = 5

DELAY_CHANCE = 0.08
"""The chance that a random run leaves a message in flight, so that it may arrive late."""

MAX_JUDGED = 6
"""The maximum number of steps with the same difference to check for violations. Some rules differ in every step."""

MAX_COMPARISON_S = 5
"""The CPU time after which a comparison of rules is abandoned, on the assumption that a rule never returns."""


class Difference(NamedTuple):
    """A kind of step in which the changed rules answer differently."""

    input: type
    """The class of the message or input; `Crash` for a restart."""
    role: core.Role
    parts: tuple[str, ...]
    """The names of the fields and outputs that differ."""


@dataclass
class Clues:
    """What the comparison of one exploration has seen."""

    reaching: set[type] = field(default_factory=set)
    """The classes of the messages and inputs whose steps have called a changed rule."""
    differences: Counter[Difference] = field(default_factory=Counter)
    forbidden: set[type] = field(default_factory=set)
    """The classes of the messages and inputs whose steps have deviated, or have violated a property."""
    has_violation: bool = False


def compare_rules(
    design: Description, suite: Sequence[Exploration], only: Collection[str] = (), max_seconds: float | None = None
) -> dict[str, Clues]:
    """Compare changed rules with Raft's on random runs of each exploration, until one finds a violation.

    Call this function in a worker, because it sets an alarm, and the rules may change global variables.
    """
    clues = {exploration.name: Clues() for exploration in suite}
    alarm_s = None if max_seconds is None else max_seconds + 1
    with suppress(KeyboardInterrupt), interrupt_after(alarm_s), without_garbage_collection():
        for exploration in (part for part in suite if not part.seeds):
            # The check or the proof reports what is wrong with the rules.
            with interrupt_after(MAX_COMPARISON_S, counts_cpu_time=True), suppress(Exception, SystemExit):
                RuleComparison(exploration, design, only, clues[exploration.name]).run()
            if clues[exploration.name].has_violation:
                break
    return clues


class RuleComparison:
    """Compares the two sets of rules within the bounds of one exploration, and records the outcome in `clues`."""

    def __init__(self, exploration: Exploration, design: Description, only: Collection[str], clues: Clues) -> None:
        self.bounds = bounds = exploration.bounds
        self.semantics = Semantics(raft_system(bounds, design, LazyProcess))
        self._tour = exploration.tour
        self._clues = clues
        self._monitor = Monitor([checked for checked in safety(bounds, design) if checked.name in only or not only])
        self._checks_liveness = LIVENESS in exploration.also and (LIVENESS in only or not only)
        self._synchronous = SynchronousCluster(bounds, bounds.raft(design))
        self._tried: set[object] = set()
        self._has_called_changed_rule = False
        self._has_changed_attribute = False
        self._standard = bounds.raft()
        self._changed = bounds.raft(design)
        for name in Overrides(self._changed, self._standard).names:
            if inspect.isroutine(rule := getattr(self._changed, name)):
                vars(self._changed)[name] = partial(self._call_changed_rule, rule)
            else:
                self._has_changed_attribute = True

    def _call_changed_rule(self, rule: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
        self._has_called_changed_rule = True
        return rule(*arguments, **keywords)

    def run(self) -> None:
        if self._tour:
            TOURS[self._tour].drive(ComparisonRun(self, Rng(0)))
            return
        for number in range(RUNS_PER_TERM * self.bounds.terms):
            run = ComparisonRun(self, Rng(crc32(f"{self.bounds.as_options()} {number}".encode())))
            run.go_through_terms()
            if self._checks_liveness and (number == 0 or self._clues.differences):
                self._judge_liveness(run.execution.processes)
            if self._clues.has_violation:
                return

    def _judge_liveness(self, nodes: Any) -> None:
        if self._synchronous.stuck_reason(tuple(map(at_rest, nodes))):
            self._clues.has_violation = True

    def try_inputs(self, execution: Execution, pid: int, inputs: Iterable[Any]) -> None:
        """Compare a server's answers to some inputs, without changing its state."""
        node: Any = execution.processes[pid]
        for input in inputs:
            key = similarity_key(node, input) if self._tour else (node, input)
            if key not in self._tried and not is_out_of_turn(input, execution.ghost):
                self._tried.add(key)
                if difference := self._compare(node, input):
                    self._judge(execution, pid, input, difference)

    def _compare(self, node: ModelNode, input: Any) -> Difference | None:
        self._has_called_changed_rule = False
        actual = answer_of(self._changed, node, input)
        if not (self._has_called_changed_rule or self._has_changed_attribute):
            return None
        kind = type(without_custom_fields(input.message) if isinstance(input, Deliver) else input)
        self._clues.reaching.add(kind)
        expected = answer_of(self._standard, node, input)
        parts = () if actual == expected else differing_parts(actual, expected)
        return Difference(kind, node.server.role, parts) if parts else None

    def _judge(self, execution: Execution, pid: int, input: Any, difference: Difference) -> None:
        clues = self._clues
        if clues.differences[difference] >= MAX_JUDGED:
            return
        nodes = execution.processes
        move = self.semantics.move(pid, nodes[pid], input, execution.ghost)
        if move is None:  # the step is beyond the bounds
            return
        clues.differences[difference] += 1
        broken: str | None = RAISED
        if move.step is not None:
            after = GlobalState((*nodes[:pid], move.step.state, *nodes[pid + 1 :]), frozenset(), move.ghost)
            broken = self._monitor.broken_by_state(after, 0)
            broken = broken or self._monitor.evaluate_step(nodes[pid], input, move.step, 0)
            if self._checks_liveness and clues.differences[difference] == 1:
                self._judge_liveness(after.processes)
        if broken:
            clues.forbidden.add(difference.input)
            clues.has_violation |= broken != REFINEMENT_NAME


def similarity_key(node: ModelNode, input: Any) -> object:
    """Return a key that similar steps share. A tour has too many requests and stale messages to try them all."""
    server = node.server
    if kind_of_input(input) is core.Change:
        return (server.log, server.commit_index, input) if server.role is core.Role.LEADER else server.role
    if isinstance(input, Deliver) and 0 < term_of(input.message) < server.current_term:
        return server.id, server.role, server.current_term, type(input.message)
    if isinstance(input, core.TransferLeadership | core.Compact):
        return server.role, server.log, input
    return node, input


def is_out_of_turn(input: Any, history: Any) -> bool:
    """Return whether an input is a write or a read with another number than the next, which the bounds forbid."""
    if isinstance(input, core.ClientRequest):
        return input.command not in (None, command(history.writes + 1))
    return isinstance(input, core.ReadRequest) and input.request_id != len(history.reads) + 1


def answer_of(rules: Raft, node: ModelNode, input: Any) -> core.Step | None:
    """Return the core's step for an input of the model; None if the core raises an exception or never sees it."""
    try:
        if isinstance(input, Crash):
            return core.Step(rules.start(node.server.id, node.disk))
        return None if isinstance(input, NOT_OF_THE_CORE) else rules.step(node.server, core_input(node, input))
    except Exception:
        return None


def differing_parts(actual: core.Step | None, expected: core.Step | None) -> tuple[str, ...]:
    """Return the names of the fields and outputs that differ. User-defined fields do not count."""
    if actual is None or expected is None:
        return ("exception",)
    state, outputs = actual
    names = [
        name for name in core.ServerState.__struct_fields__ if getattr(state, name) != getattr(expected.state, name)
    ]
    for output, other in zip_longest(map(plain_output, outputs), map(plain_output, expected.outputs)):
        if output != other:
            return (*names, type(output).__name__, type(other).__name__)
    return tuple(names)


def plain_output(output: core.Output) -> core.Output:
    if isinstance(output, core.Send):
        return core.Send(output.to, without_custom_fields(output.message))
    return cast(core.Output, without_custom_fields(output))


class ComparisonRun(SwarmRun):
    """One run of the changed rules, which shows each new state and message to a comparison."""

    def __init__(self, comparison: RuleComparison, rng: Rng) -> None:
        super().__init__(comparison.semantics, comparison.bounds, Monitor([]), rng)
        self._comparison = comparison
        self._delays_messages = False
        self._inboxes: dict[int, dict[Deliver, None]] = defaultdict(dict)
        for pid, node in enumerate(self.execution.processes):
            comparison.try_inputs(self.execution, pid, comparison.semantics.inputs(pid, node))

    def take(self, event: Event) -> TakenEvent | None:
        if self._delays_messages and event.envelope and self._rng.chance(DELAY_CHANCE):
            return None
        execution = self.execution
        taken = MacroStepRun.take(self, event)  # the comparison judges the steps
        if taken and taken.changed:
            for to, sender, message in taken.move.envelopes:
                delivery = Deliver(sender, message)
                self._inboxes[to][delivery] = None
                self._comparison.try_inputs(execution, to, [delivery])
            node = execution.processes[event.pid]
            if node != taken.before:
                inputs = execution.semantics.inputs(event.pid, node)
                self._comparison.try_inputs(execution, event.pid, [*inputs, *self._inboxes[event.pid]])
        return taken

    def go_through_terms(self) -> None:
        """Elect a leader for each term, and let it work. Elections at random times would waste the few terms."""
        rng = self._rng
        for term in range(1, self.bounds.terms + 1):
            leader = self.bounds.candidates.get(term, rng.below(self.bounds.servers))
            group = self._servers if rng.chance(0.4) else self._group(leader)
            earlier = len(self.sent)
            self._delays_messages = False
            self._win(leader, group if rng.chance(0.3) else self._servers)
            self._delays_messages = True
            if rng.chance(0.8):
                self.deliver([envelope for envelope in list(self.sent)[earlier:] if envelope.to in group], group)
            for _ in range(MACRO_STEPS_PER_TERM):
                pid = leader if rng.chance(0.7) else rng.one_of(self._servers)
                self._any_macro_step(pid, rng.one_of((group, group, self._servers, ())))

    def _any_macro_step(self, pid: int, among: Group) -> None:
        inputs = self.execution.semantics.inputs(pid, self.execution.processes[pid])
        offered = dict.fromkeys([Deliver, *map(kind_of_input, inputs)])
        kinds = [kind for kind in offered if kind is not core.ElectionTimeout]
        kind = kinds[self._rng.weighted([INPUT_WEIGHTS.get(kind, 1) for kind in kinds])]
        if kind is core.Change:
            self._change(pid, among)
        else:
            self._give_random(pid, kind, among)
