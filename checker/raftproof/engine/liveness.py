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
from raftproof.engine.counterexamples import NEVER_TRUE, counterexample
from raftproof.engine.monitor import StateEvaluator
from raftproof.engine.result import Counterexample, Event, GlobalState
from raftproof.engine.semantics import Semantics, Successor
from raftproof.model import Deliver, Envelope, Network, Property, PropertyKind
from raftproof.model.properties import truth_value

N = TypeVar("N", bound=Hashable)

Edge = tuple[Event, int]
"""An event, and the number of the state after it."""

Action = Hashable
"""The unit of fairness: a pid for all inputs of that process, or the event of one delivery or resend."""

VISITS_PER_BUDGET_CHECK = 1024


class Vertex(NamedTuple):
    """A state, and its pending messages. Only a DUPLICATING network has any."""

    state: GlobalState
    pending: frozenset[Envelope]


class Lasso(NamedTuple):
    """An endless behaviour: the stem, then the loop again and again. With an empty loop, the last state stays."""

    stem: list[Event]
    loop: list[Event]


class GoalStates(NamedTuple):
    """For each state, by number: whether a goal becomes due there, and whether it is reached there."""

    triggers: Sequence[bool]
    goals: Sequence[bool]


class StemNode(NamedTuple):
    """A state, and whether the path to it has a trigger without a later goal."""

    state: int
    is_due: bool


class LoopNode(NamedTuple):
    """A state, and the actions that the loop up to it has neither taken nor seen disabled."""

    state: int
    due: frozenset[Action]


def shortest_path(
    start: N, edges: Callable[[N], Iterable[tuple[Event, N]]], is_end: Callable[[N], bool]
) -> tuple[list[Event], N] | None:
    """Return the events that lead to the nearest end, and that end; None if there is none."""
    reached_by: dict[N, tuple[Event, N] | None] = {start: None}
    queue = [start]
    for node in queue:  # it grows during the loop
        if is_end(node):
            events = []
            last = reached_by[node]
            while last:
                event, source = last
                events.append(event)
                last = reached_by[source]
            return events[::-1], node
        for event, target in edges(node):
            if target not in reached_by:
                reached_by[target] = event, node
                queue.append(target)
    return None


class Behaviours:
    """The graph of a system: all vertices, numbered from the initial one, and their edges.

    The constructor builds it, and `violation` checks a property on it. Both raise LimitError.
    """

    def __init__(self, semantics: Semantics, budget: Budget) -> None:
        self._semantics = semantics
        self._budget = budget
        self._visits = 0
        self._has_duplicates = semantics.system.network is Network.DUPLICATING
        self._states: list[GlobalState] = []
        self._edges: list[list[Edge]] = []
        self._repeats: set[tuple[int, Event]] = set()
        """The edges, as (source, event), that deliver a duplicate or only send messages again."""
        self._build()

    def _build(self) -> None:
        first, _ = self._start()
        vertices = [first]
        numbers = {first: 0}
        self._states.append(first.state)
        for source, vertex in enumerate(vertices):  # it grows during the loop
            self._edges.append([])
            edges = self.edges(source)
            for successor in self._semantics.successors(vertex.state):
                after, _ = self._after(vertex, successor)
                if after == vertex:
                    continue
                if self._is_repeat(vertex, successor):
                    self._repeats.add((source, successor.event))
                target = numbers.setdefault(after, len(vertices))
                if target == len(vertices):
                    vertices.append(after)
                    self._states.append(after.state)
                edges.append((successor.event, target))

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
            if move and move.step and move.step.state == before and move.ghost == state.ghost and not move.envelopes:
                ignored.append(move.event)
        if ignored:
            pending -= {event.envelope for event in ignored}
        return Vertex(state, pending), ignored

    def _is_repeat(self, vertex: Vertex, successor: Successor) -> bool:
        """Return whether an event delivers a duplicate, or is an input that only sends messages again."""
        envelope = successor.event.envelope
        if envelope:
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
        """Return the edges from a state. Every search of the graph comes here, so this also checks the limits."""
        self._visits += 1
        if self._visits % VISITS_PER_BUDGET_CHECK == 0:
            self._budget.require_within_limits(len(self._states), self._visits, 0, len(self._states) - len(self._edges))
        return self._edges[state]

    def violation(self, checked: Property) -> Counterexample | None:
        """Return a behaviour that violates a property of `no_deadlock`, `eventually` or `leads_to`."""
        if checked.kind is PropertyKind.NO_DEADLOCK:
            return self._deadlock(checked)
        for triggers, goals in self._obligations(checked):
            search = FairSearch(self.edges, checked.unfair, self._repeats, self._semantics.system.fair_inputs)
            lasso = search.lasso(triggers, goals)
            if lasso:
                found = self._counterexample(checked.name, [*lasso.stem, *lasso.loop])
                loop_start = self._counterexample(checked.name, lasso.stem).length
                text = "the goal is never reached" if any(goals) else NEVER_TRUE
                return replace(found, loop_start=loop_start, explanation=text)
        return None

    def _deadlock(self, checked: Property) -> Counterexample | None:
        is_done = StateEvaluator(checked).is_true_everywhere
        path = shortest_path(0, self.edges, lambda state: self._is_stuck(state) and not is_done(self._states[state]))
        if path is None:
            return None
        events, last = path
        has_duplicate = any(self._states[to] != self._states[last] for _, to in self._edges[last])
        text = "no process can do anything" + (", unless a message is duplicated" if has_duplicate else "")
        return replace(self._counterexample(checked.name, events), explanation=text)

    def _is_stuck(self, start: int) -> bool:
        """Return whether the state cannot change without a duplicate. A message that is sent again is none."""

        def edges(state: int) -> Iterator[Edge]:
            for event, to in self.edges(state):
                if not (event.envelope and (state, event) in self._repeats):
                    yield event, to

        return shortest_path(start, edges, lambda state: self._states[state] != self._states[start]) is None

    def _obligations(self, checked: Property) -> Iterator[GoalStates]:
        """Yield the obligation of `eventually`, or those of `leads_to`: one for each process or pair."""
        goal = StateEvaluator(checked)
        if checked.trigger is None:
            is_initial = [number == 0 for number in range(len(self._states))]
            yield GoalStates(is_initial, [goal.is_true_somewhere(state) for state in self._states])
            return
        trigger = StateEvaluator(replace(checked, function=checked.trigger))
        # `values` has a row for each state; `zip` turns the rows into a column for each process or pair.
        trigger_columns = zip(*map(trigger.values, self._states), strict=True)
        goal_columns = zip(*map(goal.values, self._states), strict=True)
        for triggers, goals in zip(trigger_columns, goal_columns, strict=True):
            yield GoalStates(triggers, goals)


class FairSearch:
    """Finds weakly fair behaviours in a graph. Inputs for which `unfair` is true are never required.

    `repeats` has the edges, as (state, event), that deliver a duplicate or only send messages again. With
    `fair_inputs`, each input is an action of its own.
    """

    def __init__(
        self,
        edges: Callable[[int], list[Edge]],
        unfair: Callable[[Hashable], bool] | None,
        repeats: Container[tuple[int, Event]] = (),
        fair_inputs: bool = False,
    ) -> None:
        self._fair_inputs = fair_inputs
        self._edges = edges
        self._repeats = repeats
        self._is_unfair = cache(lambda event: unfair is not None and truth_value(unfair(event.input), "unfair"))

    def lasso(self, triggers: Sequence[bool], goals: Sequence[bool]) -> Lasso | None:
        """Return a fair behaviour in which no goal follows a trigger, with a shortest stem; None if there is none."""
        component_of: dict[int, set[int]] = {}
        for component in self._fair_components(goals):
            component_of.update(dict.fromkeys(component, component))

        def node_at(state: int, was_due: bool) -> StemNode:
            return StemNode(state, is_due=(was_due or triggers[state]) and not goals[state])

        def edges(node: StemNode) -> Iterator[tuple[Event, StemNode]]:
            for event, to in self._edges(node.state):
                yield event, node_at(to, node.is_due)

        path = shortest_path(node_at(0, False), edges, lambda node: node.is_due and node.state in component_of)
        if path is None:
            return None
        stem, entry = path
        return Lasso(stem, self._loop(entry.state, component_of[entry.state]))

    def _action(self, state: int, event: Event) -> Action | None:
        """Return the action that an edge takes, None if fairness never requires it."""
        if event.lost or self._is_unfair(event):
            return None
        if (state, event) in self._repeats:
            # A resend is an action of its own, so that a process cannot avoid its other inputs by resending forever.
            return None if isinstance(event.input, Deliver) else event
        return event if self._fair_inputs or isinstance(event.input, Deliver) else event.pid

    def _enabled(self, state: int) -> set[Action]:
        return {self._action(state, event) for event, _ in self._edges(state)} - {None}

    def _fair_components(self, goals: Sequence[bool]) -> Iterator[set[int]]:
        """Yield the strongly connected components without a goal in which a fair behaviour can stay forever."""
        import networkx as nx  # slow to import

        graph: nx.DiGraph[int] = nx.DiGraph()
        without_goal = [state for state, is_goal in enumerate(goals) if not is_goal]
        graph.add_nodes_from(without_goal)
        for state in without_goal:
            graph.add_edges_from((state, to) for _, to in self._edges(state) if not goals[to])
        for component in nx.strongly_connected_components(graph):
            taken: set[Action] = set()
            for state in component:
                taken.update(self._action(state, event) for event, to in self._edges(state) if to in component)
            always_enabled = set.intersection(*map(self._enabled, component))
            if always_enabled <= taken:
                yield component

    def _loop(self, entry: int, component: set[int]) -> list[Event]:
        """Return a loop that takes or disables each action that is enabled at its entry, the nearest one first."""

        def edges(node: LoopNode) -> Iterator[tuple[Event, LoopNode]]:
            for event, to in self._edges(node.state):
                if to in component:
                    due = (node.due & self._enabled(to)) - {self._action(node.state, event)}
                    yield event, LoopNode(to, due)

        def is_progress(node: LoopNode) -> bool:
            """Return whether fewer actions are due than now; or, if none is due, whether the loop is closed."""
            return node.due < current.due if current.due else node.state == entry

        loop: list[Event] = []
        current = LoopNode(entry, frozenset(self._enabled(entry)))
        while current.due or current.state != entry:
            path = shortest_path(current, edges, is_progress)
            assert path is not None  # the component is fair
            events, current = path
            loop += events
        return loop
