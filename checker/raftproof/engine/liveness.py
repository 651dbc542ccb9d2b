"""Deadlock and liveness, on the explicit graph of all states.

A behaviour is *weakly fair* if it takes every action that stays enabled. The actions are: any input of one process, and
the delivery of one message. Losses are never required. As in TLA+, a step that changes nothing does not count.

Duplicates are never required either. A DUPLICATING network does not show whether a message has arrived, so the
graph also records the messages that are *pending*: sent, and not delivered since.

A fair behaviour avoids a goal forever if it ends in a strongly connected component without the goal, in which every
action is taken or somewhere disabled (Lichtenstein and Pnueli, "Checking that finite state concurrent programs satisfy
their linear specification", POPL 1985). Fairness tells processes apart, so the graph does not use symmetry.
"""

from collections.abc import Callable, Container, Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache
from typing import NamedTuple, TypeVar

from raftproof.budget import Budget
from raftproof.engine.monitor import Evaluator
from raftproof.engine.result import Counterexample, Event, GlobalState
from raftproof.engine.semantics import Semantics, Successor
from raftproof.engine.shrinking import NEVER_TRUE, counterexample
from raftproof.model import Deliver, Envelope, Kind, Network, Property
from raftproof.model.properties import truth_value

N = TypeVar("N", bound=Hashable)

Edge = tuple[Event, int]
"""An event, and the number of the state after it."""

WATCH_EVERY = 1024


class Vertex(NamedTuple):
    """A state, and its pending messages. Only a DUPLICATING network has any."""

    state: GlobalState
    pending: frozenset[Envelope]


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

    def __init__(self, semantics: Semantics, budget: Budget) -> None:
        self._semantics, self._budget, self._visits = semantics, budget, 0
        self._has_duplicates = semantics.system.network is Network.DUPLICATING
        self._edges: list[list[Edge]] = []
        self._repeats: set[tuple[int, Event]] = set()
        first, _ = self._start()
        vertices = [first]
        numbers = {first: 0}
        self._states = [first.state]
        for source, vertex in enumerate(vertices):  # it grows during the loop
            self._edges.append([])
            edges = self.edges(source)
            for successor in semantics.successors(vertex.state):
                after, _ = self._after(vertex, successor)
                if after == vertex:
                    continue
                if self._is_repeat(vertex, successor):
                    self._repeats.add((source, successor.event))
                edges.append((successor.event, numbers.setdefault(after, len(numbers))))
                if len(numbers) > len(vertices):
                    vertices.append(after)
                    self._states.append(after.state)

    def _start(self) -> tuple[Vertex, list[Event]]:
        pending = self._semantics.initial_messages if self._has_duplicates else ()
        return self._without_ignored(self._semantics.initial(), frozenset(pending))

    def _after(self, vertex: Vertex, successor: Successor) -> tuple[Vertex, list[Event]]:
        """Return the vertex after an event, and the deliveries that are ignored there."""
        event, step, state, _ = successor
        # A duplicate that changes nothing could only make more messages pending, which never helps to avoid a goal.
        if state is None or (state == vertex.state and event.envelope and event.envelope not in vertex.pending):
            return vertex, []
        if not self._has_duplicates or step is None:
            return Vertex(state, vertex.pending), []
        sent = self._semantics.envelopes(event.pid, step.sends)
        return self._without_ignored(state, (vertex.pending - {event.envelope}).union(sent))

    def _without_ignored(self, state: GlobalState, pending: frozenset[Envelope]) -> tuple[Vertex, list[Event]]:
        """Deliver the pending messages that have no effect now; return the vertex and these deliveries.

        This is their worst moment, because a duplicate may still come later. It also keeps the graph small.
        """
        ignored = []
        for to, sender, message in pending:
            before = state.processes[to]
            move = self._semantics.move(to, before, Deliver(sender, message), state.ghost)
            if move and move.step and (move.step.state, move.ghost, move.envelopes) == (before, state.ghost, ()):
                ignored.append(move.event)
        return Vertex(state, pending - {event.envelope for event in ignored} if ignored else pending), ignored

    def _is_repeat(self, vertex: Vertex, successor: Successor) -> bool:
        """Return whether an event delivers a duplicate, or is an input that only sends messages again."""
        if envelope := successor.event.envelope:
            return self._has_duplicates and envelope not in vertex.pending
        return successor.state == vertex.state

    def _counterexample(self, name: str, events: Sequence[Event]) -> Counterexample:
        """Return a path as a counterexample, with the ignored deliveries that the graph leaves out."""
        vertex, ignored = self._start()
        shown = sorted(ignored, key=repr)
        for event in events:
            successor = next(each for each in self._semantics.successors(vertex.state) if each.event == event)
            vertex, ignored = self._after(vertex, successor)
            shown += [event, *sorted(ignored, key=repr)]
        return counterexample(self._semantics, name, shown)

    def edges(self, state: int) -> list[Edge]:
        self._visits += 1
        if self._visits % WATCH_EVERY == 0:
            self._budget.require_within_limits(len(self._states), self._visits, 0, len(self._states) - len(self._edges))
        return self._edges[state]

    def violation(self, claim: Property) -> Counterexample | None:
        """Return a behaviour that breaks a claim of `no_deadlock`, `eventually` or `leads_to`."""
        if claim.kind is Kind.NO_DEADLOCK:
            return self._deadlock(claim)
        for triggers, goals in self._obligations(claim):
            if lasso := FairSearch(self.edges, claim.unfair, self._repeats).lasso(triggers, goals):
                stem, loop = lasso
                found = self._counterexample(claim.name, [*stem, *loop])
                text = "the goal is never reached" if any(goals) else NEVER_TRUE
                return replace(found, loop_start=self._counterexample(claim.name, stem).length, explanation=text)
        return None

    def _deadlock(self, claim: Property) -> Counterexample | None:
        is_done = Evaluator(claim).is_true_everywhere
        path = shortest_path(0, self.edges, lambda state: self._is_stuck(state) and not is_done(self._states[state]))
        if path is None:
            return None
        events, last = path
        has_duplicate = any(self._states[to] != self._states[last] for _, to in self._edges[last])
        text = "no process can do anything" + (", unless a message is duplicated" if has_duplicate else "")
        return replace(self._counterexample(claim.name, events), explanation=text)

    def _is_stuck(self, start: int) -> bool:
        """Return whether the state cannot change without a duplicate. A message that is sent again is none."""

        def edges(state: int) -> Iterator[Edge]:
            for event, to in self.edges(state):
                if not (event.envelope and (state, event) in self._repeats):
                    yield event, to

        return shortest_path(start, edges, lambda state: self._states[state] != self._states[start]) is None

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
    """Finds weakly fair behaviours in a graph. Inputs for which `unfair` is true are never required.

    `repeats` has the edges, as (state, event), that deliver a duplicate or only send messages again.
    """

    def __init__(
        self,
        edges: Callable[[int], list[Edge]],
        unfair: Callable[[Hashable], bool] | None,
        repeats: Container[tuple[int, Event]] = (),
    ) -> None:
        self._edges = edges
        self._repeats = repeats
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

    def _action(self, state: int, event: Event) -> Hashable | None:
        if event.lost or self._is_unfair(event):
            return None
        if (state, event) in self._repeats:
            # A resend is an action of its own, so that a process cannot avoid its other inputs by resending forever.
            return None if isinstance(event.input, Deliver) else event
        return event if isinstance(event.input, Deliver) else event.pid

    def _enabled(self, state: int) -> set[Hashable]:
        return {self._action(state, event) for event, _ in self._edges(state)} - {None}

    def _fair_components(self, goals: Sequence[bool]) -> Iterator[set[int]]:
        import networkx as nx  # slow to import

        graph: nx.DiGraph[int] = nx.DiGraph()
        graph.add_nodes_from(state for state, is_goal in enumerate(goals) if not is_goal)
        graph.add_edges_from((state, to) for state in list(graph) for _, to in self._edges(state) if not goals[to])
        for component in nx.strongly_connected_components(graph):
            taken = {
                self._action(state, event) for state in component for event, to in self._edges(state) if to in component
            }
            if set.intersection(*map(self._enabled, component)) <= taken:
                yield component

    def _loop(self, entry: int, component: set[int]) -> list[Event]:
        """Return a loop that takes or disables each action that is enabled at its entry, the nearest one first."""

        def edges(node: tuple[int, frozenset[Hashable]]) -> Iterator[tuple[Event, tuple[int, frozenset[Hashable]]]]:
            state, due = node
            for event, to in self._edges(state):
                if to in component:
                    yield event, (to, (due & self._enabled(to)) - {self._action(state, event)})

        def is_progress(node: tuple[int, frozenset[Hashable]]) -> bool:
            return node[1] < due if due else node[0] == entry

        loop, state, due = [], entry, frozenset(self._enabled(entry))
        while due or state != entry:
            path = shortest_path((state, due), edges, is_progress)
            assert path is not None  # the component is fair
            events, (state, due) = path
            loop += events
        return loop
