"""The search of a system that is one state machine: one process, no messages and no constraint.

The other engines execute a step once, and look it up in all the global states that share it. Here no step is shared, so
their tables would only cost time. This search is breadth-first over the states of the process.
"""

from collections.abc import Collection, Sequence

from raftproof.budget import Budget
from raftproof.engine.audit.determinism import Answers, remembered
from raftproof.engine.counterexamples import counterexample
from raftproof.engine.monitor import Monitor
from raftproof.engine.protocol import SearchOptions
from raftproof.engine.reference import STATES_PER_BUDGET_CHECK
from raftproof.engine.result import Counterexample, Event, GlobalState
from raftproof.engine.semantics import Semantics
from raftproof.model import Property, PropertyKind, Step, System, Value
from raftproof.model.properties import RAISED

PID = 0

NO_MESSAGES: frozenset[Value] = frozenset()


def may_be_one_machine(system: System, properties: Sequence[Property]) -> bool:
    """Return whether to try a `DirectSearch`. Only the search shows whether the process sends messages to itself."""
    has_recoverable = any(checked.kind is PropertyKind.RECOVERABLE for checked in properties)
    return len(system.processes) == 1 and system.constraint is None and not has_recoverable


class DirectSearch:
    """An `Engine` with the results of mode "bfs". It gives up with an `inconclusive_reason` at the first message."""

    uses_symmetry = False
    warning = None

    def __init__(self, system: System, properties: Sequence[Property], options: SearchOptions) -> None:
        self.semantics = Semantics(system)
        self.monitor = Monitor(properties)
        self.budget = Budget(options.limits, options.progress)
        self.transitions = 0
        self.stuck = 0
        self.depth = 0
        self.limit: str | None = None
        self.visited_all = False
        self.counterexample: Counterexample | None = None
        self.inconclusive_reason: str | None = None
        self._limits = options.limits
        self._judges_steps = any(checked.over == "step" for checked in properties)
        self._reached_by: dict[Value, tuple[Value, Value] | None] = {}
        """Every state found, with the state and the input that first led to it."""

    def run(self) -> None:
        """Explore until everything is visited, a property is violated, a limit is reached, or a message is sent."""
        start = self.semantics.starts[PID]
        if self._sends(start) or not self._add(start.state, None, 0):
            return
        frontier = [start.state]
        depth = 0
        while frontier:
            if depth == self._limits.max_depth:
                self.limit = f"max_depth={depth}"
                return
            self.depth = depth
            depth += 1  # of the states that this level reaches
            reached: list[Value] = []
            for position, state in enumerate(frontier):
                if position % STATES_PER_BUDGET_CHECK == 0:
                    waiting = len(frontier) - position + len(reached)
                    self.budget.require_within_limits(self.states, self.transitions, depth, waiting)
                if not self._expand(state, depth, reached):
                    return
            frontier = reached
        self.visited_all = True

    def _expand(self, before: Value, depth: int, reached: list[Value]) -> bool:
        """Check the steps of a state, and add its new successors to `reached`. Return whether the search continues."""
        transitions = self.transitions
        for input in self.semantics.inputs(PID, before):
            step = self.semantics.step(PID, before, input)
            if step is None:
                continue
            if isinstance(step, Exception):
                return self._refute(RAISED, before, input)
            if step.sends and self._sends(step):
                return False
            if self._judges_steps and (broken := self.monitor.broken_by_step(PID, before, input, step, depth)):
                return self._refute(broken, before, input)
            after = step.state
            if after == before:
                continue
            self.transitions += 1
            if after not in self._reached_by:
                if not self._add(after, (before, input), depth):
                    return False
                reached.append(after)
        self.stuck += self.transitions == transitions
        return True

    def _add(self, state: Value, reached_by: tuple[Value, Value] | None, depth: int) -> bool:
        """Check a new state. Return whether the search continues."""
        if self.states == self._limits.max_states:
            self.limit = f"max_states={self._limits.max_states}"
            return False
        self._reached_by[state] = reached_by
        broken = self.monitor.broken_by_state(GlobalState((state,), NO_MESSAGES, None), depth)
        return broken is None or self._refute(broken, state)

    def _sends(self, step: Step) -> bool:
        if step.sends:
            self.inconclusive_reason = "the process sends messages"
        return bool(step.sends)

    def _refute(self, name: str, state: Value, *final_input: Value) -> bool:
        """Record the path to a state as the counterexample. Return False: the search ends."""
        inputs = list(final_input)
        while link := self._reached_by[state]:
            state, input = link
            inputs.append(input)
        self.counterexample = counterexample(self.semantics, name, [Event(PID, input) for input in reversed(inputs)])
        return False

    @property
    def states(self) -> int:
        return len(self._reached_by)

    @property
    def all_states(self) -> int:
        return self.states

    @property
    def local_states(self) -> int:
        return self.states

    @property
    def local_vectors(self) -> int:
        return self.states

    @property
    def local_transitions(self) -> int:
        return self.semantics.local_transitions

    @property
    def evaluated_steps(self) -> Collection[tuple[int, Value, Value]]:
        return [call for call, step in self.semantics.cached_steps.items() if isinstance(step, Step)]

    def fingerprints(self) -> bytes:
        return b""

    def verify_symmetry(self) -> None:
        """Do nothing: one process has no symmetry."""

    def answers(self) -> Answers:
        return remembered(self.semantics)
