"""Deadlock and liveness, on the explicit graph of all states.

A behaviour is *weakly fair* if it takes every action that stays enabled. The actions are: any input of one process, and
the delivery of one message. Losses are never required. As in TLA+, a step that changes nothing does not count.

A fair behaviour avoids a goal forever if it ends in a strongly connected component without the goal, in which every
action is taken or somewhere disabled (Lichtenstein and Pnueli, "Checking that finite state concurrent programs satisfy
their linear specification", POPL 1985). Fairness tells processes apart, so the graph does not use symmetry.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache
from typing import TypeVar

from raftcheck.explore.limits import Watch
from raftcheck.explore.monitor import Evaluator
from raftcheck.explore.result import Counterexample, Event
from raftcheck.explore.semantics import Semantics
from raftcheck.explore.shorten import NEVER_TRUE, counterexample
from raftcheck.model import Deliver, Kind, Property
from raftcheck.model.properties import truth_value

N = TypeVar("N", bound=Hashable)

Edge = tuple[Event, int]
"""An event, and the number of the state after it."""

WATCH_EVERY = 1024


def shortest_path(
    start: N, edges: Callable[[N], Iterable[tuple[Event, N]]], is_end: Callable[[N], bool]
) -> tuple[list[Event], N] | None:
    """Return the events that lead to the nearest end, and that end; None if there is none."""
    reached_by: dict[N, tuple[Event, N] | None] = {start: None}
    queue = [start]
    for node in queue:  # it grows during the loop
        if is_end(node):
            events, last = [], reached_by[node]
            while last:
                events.append(last[0])
                last = reached_by[last[1]]
            return events[::-1], node
        for event, target in edges(node):
            if target not in reached_by:
                reached_by[target] = event, node
                queue.append(target)
    return None


class Behaviours:
    """All states of a system, numbered from the initial one, and their edges. Its methods raise LimitError."""

    def __init__(self, semantics: Semantics, watch: Watch) -> None:
        self._semantics, self._watch, self._visits = semantics, watch, 0
        self._states = [semantics.initial()]
        self._edges: list[list[Edge]] = []
        numbers = {self._states[0]: 0}
        for source, state in enumerate(self._states):  # it grows during the loop
            self._edges.append([])
            edges = self.edges(source)
            for event, _, after, _ in semantics.successors(state):
                if after is not None and after != state:
                    edges.append((event, numbers.setdefault(after, len(numbers))))
                    if len(numbers) > len(self._states):
                        self._states.append(after)

    def edges(self, state: int) -> list[Edge]:
        self._visits += 1
        if self._visits % WATCH_EVERY == 0:
            self._watch.require_within_limits(len(self._states), self._visits, 0, len(self._states) - len(self._edges))
        return self._edges[state]

    def violation(self, claim: Property) -> Counterexample | None:
        """Return a behaviour that breaks a claim of `no_deadlock`, `eventually` or `leads_to`."""
        if claim.kind is Kind.NO_DEADLOCK:
            return self._deadlock(claim)
        for triggers, goals in self._obligations(claim):
            if lasso := FairSearch(self.edges, claim.unfair).lasso(triggers, goals):
                stem, loop = lasso
                found = counterexample(self._semantics, claim.name, [*stem, *loop])
                text = "the goal is never reached" if any(goals) else NEVER_TRUE
                return replace(found, loop_start=len(stem), explanation=text)
        return None

    def _deadlock(self, claim: Property) -> Counterexample | None:
        is_done = Evaluator(claim).is_true_everywhere
        path = shortest_path(0, self.edges, lambda state: not (self._edges[state] or is_done(self._states[state])))
        found = counterexample(self._semantics, claim.name, path[0]) if path else None
        return found and replace(found, explanation="no process can do anything")

    def _obligations(self, claim: Property) -> Iterator[tuple[Sequence[bool], Sequence[bool]]]:
        """Yield in which states a goal becomes due, and in which it is reached; for each process or pair."""
        goal = Evaluator(claim)
        if claim.trigger is None:
            yield [n == 0 for n in range(len(self._states))], list(map(goal.is_true_somewhere, self._states))
            return
        trigger = Evaluator(replace(claim, judge=claim.trigger))
        triggers = zip(*map(trigger.values, self._states), strict=True)
        goals = zip(*map(goal.values, self._states), strict=True)
        yield from zip(triggers, goals, strict=True)


class FairSearch:
    """Finds weakly fair behaviours in a graph. Inputs for which `unfair` is true are never required."""

    def __init__(self, edges: Callable[[int], list[Edge]], unfair: Callable[[Hashable], bool] | None) -> None:
        self._edges = edges
        self._is_unfair = cache(lambda event: unfair is not None and truth_value(unfair(event.input), "unfair"))

    def lasso(self, triggers: Sequence[bool], goals: Sequence[bool]) -> tuple[list[Event], list[Event]] | None:
        """Return a shortest stem, and a loop, in which no goal follows a trigger. An empty loop stays in its state."""
        components = {state: component for component in self._fair_components(goals) for state in component}

        def edges(node: tuple[int, bool]) -> Iterator[tuple[Event, tuple[int, bool]]]:
            state, is_due = node
            return ((event, (to, (is_due or triggers[to]) and not goals[to])) for event, to in self._edges(state))

        path = shortest_path((0, triggers[0] and not goals[0]), edges, lambda node: node[1] and node[0] in components)
        if path is None:
            return None
        stem, (entry, _) = path
        return stem, self._loop(entry, components[entry])

    def _action(self, event: Event) -> Hashable | None:
        if event.lost or self._is_unfair(event):
            return None
        return event if isinstance(event.input, Deliver) else event.pid

    def _enabled(self, state: int) -> set[Hashable]:
        return {self._action(event) for event, _ in self._edges(state)} - {None}

    def _fair_components(self, goals: Sequence[bool]) -> Iterator[set[int]]:
        import networkx as nx  # slow to import

        graph: nx.DiGraph[int] = nx.DiGraph()
        graph.add_nodes_from(state for state, is_goal in enumerate(goals) if not is_goal)
        graph.add_edges_from((state, to) for state in list(graph) for _, to in self._edges(state) if not goals[to])
        for component in nx.strongly_connected_components(graph):
            taken = {self._action(event) for state in component for event, to in self._edges(state) if to in component}
            if set.intersection(*map(self._enabled, component)) <= taken:
                yield component

    def _loop(self, entry: int, component: set[int]) -> list[Event]:
        """Return a loop that takes or disables each action that is enabled at its entry, the nearest one first."""

        def edges(node: tuple[int, frozenset[Hashable]]) -> Iterator[tuple[Event, tuple[int, frozenset[Hashable]]]]:
            state, due = node
            for event, to in self._edges(state):
                if to in component:
                    yield event, (to, (due & self._enabled(to)) - {self._action(event)})

        def is_progress(node: tuple[int, frozenset[Hashable]]) -> bool:
            return node[1] < due if due else node[0] == entry

        loop, state, due = [], entry, frozenset(self._enabled(entry))
        while due or state != entry:
            path = shortest_path((state, due), edges, is_progress)
            assert path is not None  # the component is fair
            events, (state, due) = path
            loop += events
        return loop
