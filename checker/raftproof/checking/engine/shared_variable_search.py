"""The search for models of `shared_variables`.

These models have one process and no network, so the tables of the other engines would only cost time. This is a
breadth-first search in plain Python that keeps the whole graph, as numbers. Every kind of property is then decided on
that graph.
"""

from array import array
from collections.abc import Collection, Sequence
from functools import cache

from raftproof.checking.engine.audit.determinism import REMEDY, ActionCalls, Answers
from raftproof.checking.engine.counterexamples import counterexample
from raftproof.checking.engine.fair_cycles import FairSearch, shortest_path
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.liveness import Behaviours
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.result import Counterexample, Event, GiveUpReason, GlobalState
from raftproof.checking.engine.semantics import Semantics
from raftproof.common.errors import ModelError, UsageError
from raftproof.common.resource_limits import Budget, Limit, LimitError, LimitKind
from raftproof.model import Property, Step, System, Value
from raftproof.model.actions import variables_of
from raftproof.model.equality import require_identical
from raftproof.model.process import ActionChoice
from raftproof.model.properties import RAISED, truth_value

STATES_PER_BUDGET_CHECK = 256

MAX_CACHED_VALUES = 10_000
"""The size limit of the property monitor's caches. Each state is evaluated only once, so larger ones would not help."""

NO_NETWORK: frozenset[Value] = frozenset()


def is_plain_variables(system: System) -> bool:
    """Return whether a system is an unmodified `shared_variables` model, which variables mode requires.

    In particular, this mode cannot apply an action constraint.
    """
    return (
        variables_of(system) is not None and system.fair_inputs and system.constraint is None and system.permute is None
    )


class VariablesSearch(Behaviours[int]):
    """The `Engine` of mode "variables". Edges are identified by their positions in `_actions` and `_targets`."""

    give_up_reason: GiveUpReason | None = None
    warning = None
    uses_symmetry = False
    evaluated_steps = ()
    """The evaluated calls of `Process.step`. There are none, because this search calls the actions directly."""

    def __init__(self, system: System, properties: Sequence[Property], options: SearchOptions) -> None:
        process = variables_of(system)
        if process is None or not is_plain_variables(system):
            raise UsageError("variables mode needs an unmodified model of `shared_variables`: leave out the mode")
        self.semantics = Semantics(system)
        self.starts = range(len(process.starts))
        self.monitor = Monitor(properties)
        self.budget = Budget(options.limits, options.progress)
        self.limit: Limit | None = None
        self.counterexample: Counterexample | None = None
        self.visited_all = False
        self.depth = 0
        self._states: list[Value] = []
        """All states in the order in which they were found, beginning with the initial states."""
        self._process = process
        self._limits = options.limits
        self._checks_steps = any(checked.over == "step" for checked in properties)
        self._numbers: dict[Value, int] = {}
        self._actions = array("i")
        self._targets = array("q")
        self._first_edge = array("q", [0])
        """The edges of an expanded state n are `range(_first_edge[n], _first_edge[n + 1])`."""
        self._visits = 0

    @property
    def states(self) -> int:
        return len(self._states)

    @property
    def transitions(self) -> int:
        return len(self._targets)

    # With one process, no network and no symmetry, these statistics coincide.
    all_states = states
    local_states = states
    local_vectors = states
    local_transitions = transitions

    @property
    def stuck(self) -> int:
        return sum(map(self._is_stuck, range(self._expanded)))

    @property
    def _expanded(self) -> int:
        return len(self._first_edge) - 1

    def fingerprints(self) -> bytes:
        return b""

    def verify_symmetry(self) -> None:
        """Do nothing: this search uses no symmetry."""

    def answers(self) -> Answers:
        def transitions(state: Value) -> set[tuple[str, Value]]:
            return set(map(self._transition, self._edges_from(self._numbers[state])))

        return Answers((), (), (), ActionCalls(self._process.names, self._states[: self._expanded], transitions))

    # Safety

    def run(self) -> None:
        """Explore every state, or stop at the first violation. Raises LimitError and ModelError."""
        for start in self._process.starts:
            if self.states % STATES_PER_BUDGET_CHECK == 0:
                self._require_budget()
            if broken := self._add(start):
                self.counterexample = self._replay(broken, self.states - 1, [])
                return
        level_end = self.states
        while self._expanded < self.states and not self.counterexample:
            if self._expanded == level_end:
                self.depth += 1
                level_end = self.states
            if self.depth == self._limits.max_depth:
                raise LimitError(Limit.at(LimitKind.DEPTH, self.depth))
            if self._expanded % STATES_PER_BUDGET_CHECK == 0:
                self._require_budget()
                self.monitor.forget(MAX_CACHED_VALUES)
            self._expand(self._expanded)
        self.visited_all = self.counterexample is None

    def _require_budget(self) -> None:
        waiting = self.states - self._expanded
        self.budget.require_within_limits(self.states, self.transitions, self.depth, waiting)

    def _add(self, state: Value) -> str | None:
        """Add a new state, and return the name of the first invariant that it violates, if any."""
        if self.states == self._limits.max_states:
            raise LimitError(Limit.at(LimitKind.STATES, self.states))
        depth = self.depth + (self.states >= len(self._process.starts))
        self._numbers[state] = self.states
        self._states.append(state)
        return self.monitor.broken_by_state(whole(state), depth)

    def _expand(self, source: int) -> None:
        before = self._states[source]
        names = () if self._process.is_cut_off(before) else self._process.names
        for action, name in enumerate(names):
            try:
                successors = self._process.successors(name, before)
            except (MemoryError, ModelError):
                raise
            except Exception:
                self.counterexample = self._path_to(source, RAISED, (name, None))
                return
            for after in successors:
                if broken := self._take(source, action, after):
                    self.counterexample = self._path_to(source, broken, (name, after))
                    return
        self._first_edge.append(len(self._targets))

    def _take(self, source: int, action: int, after: Value) -> str | None:
        """Add the edge from `source` to the state `after`, unless the step changes nothing.

        If the step or a new state violates a property, return the property's name instead of adding the edge.
        """
        broken = None
        if self._checks_steps:
            name = self._process.names[action]
            broken = self.monitor.broken_by_step(0, self._states[source], name, Step(after), self.depth + 1)
        target = self._numbers.get(after)
        if target is None:
            target = self.states
            broken = broken or self._add(after)
        else:
            require_identical("states", self._states[target], after)
        if target != source and not broken:
            self._actions.append(action)
            self._targets.append(target)
        return broken

    # The graph

    def _edges_from(self, state: int) -> range:
        return range(self._first_edge[state], self._first_edge[state + 1]) if state < self._expanded else range(0)

    def edges(self, state: int) -> list[tuple[int, int]]:
        """Return each edge with its target. Every search of the graph comes here, so this also checks the limits."""
        self._visits += 1
        if self._visits % (16 * STATES_PER_BUDGET_CHECK) == 0 and self.visited_all:
            self._require_budget()
        return [(edge, self._targets[edge]) for edge in self._edges_from(state)]

    def _path_to(self, state: int, violated: str, *last: tuple[str, Value]) -> Counterexample:
        path = shortest_path(self.starts, self.edges, state.__eq__)
        assert path is not None
        return self._replay(violated, path.start, path.labels, *last)

    def _transition(self, edge: int) -> tuple[str, Value]:
        """Return the action of an edge, and the state after it."""
        return self._process.names[self._actions[edge]], self._states[self._targets[edge]]

    def _replay(self, name: str, start: int, path: Sequence[int], *last: tuple[str, Value]) -> Counterexample:
        """Execute a path again, and return it as a counterexample to the named property.

        `last` contains any further steps to execute after the path, as (action, successor) pairs.
        """
        state = self._states[start]
        events = []
        for action, after in (*map(self._transition, path), *last):
            is_choice = action not in self.semantics.inputs(0, state)
            events.append(Event(0, ActionChoice(action, after) if is_choice else action))
            state = after
        found = counterexample(self.semantics, name, events, whole(self._states[start]))
        ends_alike = bool(found.error) if name == RAISED else found.states[-1] == whole(state)
        if len(found.steps) != len(events) or not ends_alike:
            raise ModelError(f"an action is not deterministic: the path to {state!r} does not repeat. Hint: {REMEDY}")
        return found

    # The properties of the whole graph

    def _global_states(self) -> Sequence[GlobalState]:
        return [whole(state) for state in self._states]

    def _is_stuck(self, start: int) -> bool:
        return not self._edges_from(start)

    def _fair_search(self, checked: Property) -> FairSearch[int]:
        fair = self._process.fair

        @cache
        def conditions_of(action: int) -> Collection[int]:
            name = self._process.names[action]
            if checked.unfair and truth_value(checked.unfair(name), "unfair"):
                return ()
            return [number for number, condition in enumerate(fair) if name in condition.names]

        strong = {number for number, condition in enumerate(fair) if condition.is_strong}
        return FairSearch(
            self.starts, self.edges, lambda _, edge: conditions_of(self._actions[edge]), strong, self._cut_off
        )


def whole(state: Value) -> GlobalState:
    """Wrap the values of the shared variables in a global state with one process, no messages and no ghost."""
    return GlobalState((state,), NO_NETWORK, None)
