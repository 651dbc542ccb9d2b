"""The search for models of `shared_variables`.

They have one process and no network, so the tables of the other engines would only cost time. This is a breadth-first
search in plain Python that keeps the whole graph, as numbers. Every kind of property is then decided on that graph.
"""

from array import array
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from functools import cache

from raftproof.budget import Budget, Limit, LimitError, LimitKind
from raftproof.engine.audit.determinism import MAX_COPIED_ITEMS, MIN_CALLS, REMEDY, in_reverse
from raftproof.engine.audit.variables import Variables
from raftproof.engine.counterexamples import counterexample, trapped
from raftproof.engine.fairness import FairSearch, shortest_path
from raftproof.engine.liveness import fair_lasso, with_loop
from raftproof.engine.monitor import Monitor, StateEvaluator
from raftproof.engine.protocol import SearchOptions
from raftproof.engine.result import Counterexample, Event, GlobalState, Unused
from raftproof.engine.semantics import Semantics
from raftproof.errors import ModelError
from raftproof.model import Network, Property, PropertyKind, Step, System, Value
from raftproof.model.actions import SharedVariables, starting_in
from raftproof.model.equality import require_identical
from raftproof.model.process import ActionChoice
from raftproof.model.properties import RAISED, truth_value

STATES_PER_BUDGET_CHECK = 256

MAX_CACHED_VALUES = 10_000
"""Each state is evaluated once, so the monitor's caches would only fill the memory."""

NO_NETWORK: frozenset[Value] = frozenset()


class VariablesSearch:
    """One search. Its attributes are those of an `Engine`. An *edge* is a position in `_actions` and `_targets`."""

    def __init__(
        self, system: System, process: SharedVariables, properties: Sequence[Property], options: SearchOptions
    ) -> None:
        self.monitor = Monitor(properties)
        self.budget = Budget(options.limits, options.progress)
        self.limit: Limit | None = None
        self.counterexample: Counterexample | None = None
        self.visited_all = False
        self.depth = 0
        self.states: list[Value] = []
        """In the order in which they were found; the initial ones are first."""
        self.system = system
        self._process = process
        self._limits = options.limits
        self._checks_steps = any(each.over == "step" for each in properties)
        self._numbers: dict[Value, int] = {}
        self._actions = array("i")
        self._targets = array("q")
        self._first_edge = array("q", [0])
        """The edges of an expanded state n begin at this position, and end at that of n + 1."""
        self._visits = 0

    @property
    def transitions(self) -> int:
        return len(self._targets)

    @property
    def stuck(self) -> int:
        return sum(not self._edges_from(number) for number in range(self._expanded))

    @property
    def unused(self) -> tuple[Unused, ...]:
        used = set(self._actions)
        names = (name for action, name in enumerate(self._process.names) if action not in used)
        return tuple(sorted(Unused(type(self._process).__name__, "input", repr(name)) for name in names))

    @property
    def _expanded(self) -> int:
        return len(self._first_edge) - 1

    def run(self) -> None:
        """Explore, verify determinism, and decide the properties. Raises LimitError and ModelError."""
        variables = Variables(self.system)
        self._explore()
        if self.system.repeats_calls:
            self._verify_deterministic(variables)
        if self.visited_all:
            self.budget.round += 1
            for checked in self.monitor.properties:
                if checked.kind.needs_all_states and not self.counterexample:
                    self.counterexample = self._violation(checked)

    # Safety

    def _explore(self) -> None:
        for start in self._process.starts:
            if len(self.states) % STATES_PER_BUDGET_CHECK == 0:
                self._require_budget()
            if broken := self._add(start):
                self.counterexample = self._behaviour(broken, len(self.states) - 1, [])
                return
        level_end = len(self.states)
        while self._expanded < len(self.states) and not self.counterexample:
            if self._expanded == level_end:
                self.depth += 1
                level_end = len(self.states)
            if self.depth == self._limits.max_depth:
                raise LimitError(Limit.at(LimitKind.DEPTH, self.depth))
            if self._expanded % STATES_PER_BUDGET_CHECK == 0:
                self._require_budget()
                self.monitor.forget(MAX_CACHED_VALUES)
            self._expand(self._expanded)
        self.visited_all = self.counterexample is None

    def _require_budget(self) -> None:
        waiting = len(self.states) - self._expanded
        self.budget.require_within_limits(len(self.states), self.transitions, self.depth, waiting)

    def _add(self, state: Value) -> str | None:
        """Add a new state; return the invariant that it breaks."""
        if len(self.states) == self._limits.max_states:
            raise LimitError(Limit.at(LimitKind.STATES, len(self.states)))
        depth = self.depth + (len(self.states) >= len(self._process.starts))
        self._numbers[state] = len(self.states)
        self.states.append(state)
        return self.monitor.broken_by_state(whole(state), depth)

    def _expand(self, source: int) -> None:
        before = self.states[source]
        for action, name in enumerate(self._process.names):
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
        """Add an edge, unless it changes nothing; return the property that the step or its new state breaks."""
        broken = None
        if self._checks_steps:
            name = self._process.names[action]
            broken = self.monitor.broken_by_step(0, self.states[source], name, Step(after), self.depth + 1)
        target = self._numbers.get(after)
        if target is None:
            target = len(self.states)
            broken = broken or self._add(after)
        else:
            require_identical("states", self.states[target], after)
        if target != source and not broken:
            self._actions.append(action)
            self._targets.append(target)
        return broken

    # The graph

    def _edges_from(self, state: int) -> range:
        return range(self._first_edge[state], self._first_edge[state + 1]) if state < self._expanded else range(0)

    def _edges(self, state: int) -> list[tuple[int, int]]:
        """Return each edge with its target. Every search of the graph comes here, so this also checks the limits."""
        self._visits += 1
        if self._visits % (16 * STATES_PER_BUDGET_CHECK) == 0 and self.visited_all:
            self._require_budget()
        return [(edge, self._targets[edge]) for edge in self._edges_from(state)]

    def _path_to(self, state: int, violated: str, *last: tuple[str, Value]) -> Counterexample:
        path = shortest_path(range(len(self._process.starts)), self._edges, state.__eq__)
        assert path is not None
        return self._behaviour(violated, path.start, path.labels, *last)

    def _behaviour(self, violated: str, start: int, edges: Sequence[int], *last: tuple[str, Value]) -> Counterexample:
        """Execute some edges again, and perhaps a last action with its successor."""
        steps = [(self._process.names[self._actions[edge]], self.states[self._targets[edge]]) for edge in edges]
        semantics = Semantics(starting_in(self.system, self.states[start]))
        state = self.states[start]
        events = []
        for name, after in (*steps, *last):
            events.append(Event(0, name if name in semantics.inputs(0, state) else ActionChoice(name, after)))
            state = after
        found = counterexample(semantics, violated, events)
        ends_alike = bool(found.error) if violated == RAISED else found.states[-1] == whole(state)
        if len(found.steps) != len(events) or not ends_alike:
            raise ModelError(f"an action is not deterministic: the path to {state!r} does not repeat. Hint: {REMEDY}")
        return found

    def explored_steps(self) -> list[tuple[int, Value, Value]]:
        return [(0, state, name) for state in self.states for name in self._process.names]

    # The properties of the whole graph

    def _violation(self, checked: Property) -> Counterexample | None:
        if checked.kind is PropertyKind.LIVENESS:
            found = fair_lasso(self._fair_search(checked), checked, [whole(state) for state in self.states])
            if found is None:
                return None
            lasso, explanation = found
            behaviour = self._behaviour(checked.name, lasso.start, [*lasso.stem, *lasso.loop])
            return with_loop(behaviour, len(lasso.stem), explanation)
        evaluator = StateEvaluator(checked)
        if checked.kind is PropertyKind.NO_DEADLOCK:
            stuck = (number for number in range(len(self.states)) if not self._edges_from(number))
            bad = next((each for each in stuck if not evaluator.is_true_everywhere(whole(self.states[each]))), None)
            text = "no action changes the state"
            return None if bad is None else replace(self._path_to(bad, checked.name), explanation=text)
        goals = [number for number, state in enumerate(self.states) if evaluator.is_true_somewhere(whole(state))]
        trap = min(set(range(len(self.states))) - self._ancestors(goals), default=None)
        return None if trap is None else trapped(self._path_to(trap, checked.name), Network.FIFO, bool(goals))

    def _fair_search(self, checked: Property) -> FairSearch[int]:
        fair = self._process.fair

        @cache
        def conditions_of(action: int) -> Collection[int]:
            name = self._process.names[action]
            if checked.unfair and truth_value(checked.unfair(name), "unfair"):
                return ()
            return [number for number, condition in enumerate(fair) if name in condition.names]

        strong = {number for number, condition in enumerate(fair) if condition.is_strong}
        starts = range(len(self._process.starts))
        return FairSearch(starts, self._edges, lambda _, edge: conditions_of(self._actions[edge]), strong)

    def _ancestors(self, states: list[int]) -> set[int]:
        predecessors: list[list[int]] = [[] for _ in self.states]
        for source in range(len(self.states)):
            for _, target in self._edges(source):
                predecessors[target].append(source)
        found = set(states)
        unexplored = list(states)
        while unexplored:
            new = set(predecessors[unexplored.pop()]) - found
            found |= new
            unexplored += new
        return found

    # Determinism: see `audit.determinism`

    def _verify_deterministic(self, variables: Variables) -> None:
        for _ in range(max(1, MIN_CALLS // (1 + self._expanded * len(self._process.names)))):
            self._repeat(self._expanded, lambda: None)
        changes = list(variables.changes())
        if not changes:
            return

        def reset() -> None:
            for change in changes:
                change.set_to_first()

        try:
            self._repeat(min(self._expanded, MAX_COPIED_ITEMS // sum(change.size for change in changes)), reset)
        except ModelError as error:
            reset()
            names = ", ".join(dict.fromkeys(map(str, changes)))
            raise ModelError(f"the model changes {names}: expected all data in states; {error}") from error
        for change in changes:
            change.set_to_last()

    def _repeat(self, states: int, prepare: Callable[[], None]) -> None:
        """Take the actions of the first states again, in reverse order. Raises ModelError if a result differs."""
        for source in reversed(range(states)):
            if source % STATES_PER_BUDGET_CHECK == 0 and self.visited_all:
                self._require_budget()
            first = {(self._actions[edge], self._targets[edge]) for edge in self._edges_from(source)}
            again = set(self._edges_again(source, prepare))
            if again != first:
                name = self._process.names[min(again ^ first)[0]]
                raise ModelError(
                    f"the action {name} is not deterministic: in the state {self.states[source]!r}, a second call has"
                    f" another result. For a choice, yield each alternative. Hint: {REMEDY}"
                )

    def _edges_again(self, source: int, prepare: Callable[[], None]) -> Iterator[tuple[int, int]]:
        state = in_reverse(self.states[source])
        for action, name in enumerate(self._process.names):
            prepare()
            try:
                targets = [self._numbers.get(after, -1) for after in self._process.successors(name, state)]
            except (MemoryError, ModelError):
                raise
            except Exception:
                targets = [-1]
            for target in targets:
                if target != source:
                    yield action, target


def whole(state: Value) -> GlobalState:
    return GlobalState((state,), NO_NETWORK, None)
