"""Follows a *tour*, which is one long scripted run, and checks every one-step detour from it.

An exhaustive search cannot reach a state that is a hundred steps deep. A tour can, and in each state of the tour, each
process gets every input and every message that was sent to it so far. A tour proves nothing about other behaviours.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from raftproof.checking.engine.counterexamples import counterexample
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.reference_search import ReferenceSearch
from raftproof.checking.engine.result import Event, GlobalState
from raftproof.checking.engine.semantics import LocalMove, Semantics
from raftproof.checking.engine.shrinking import shrink_behaviour
from raftproof.common.errors import UsageError
from raftproof.common.resource_limits import Limit, LimitError, LimitKind
from raftproof.model import Deliver, Network, Property, System, Value
from raftproof.model.properties import RAISED


class Tour(NamedTuple):
    """A behaviour to follow, on a duplicating network."""

    events: Callable[[Semantics], Sequence[Event]]
    """A function that returns the events of the tour. Each event must be possible after the earlier ones."""

    is_choice: Callable[[Value], bool] = lambda _: False
    """Returns whether an input only sets a condition for its process's next step. A detour then includes that step."""


class TourSearch(ReferenceSearch):
    """The `Engine` for a tour. Its states have no network: all share the messages of the tour so far."""

    def __init__(self, system: System, properties: Sequence[Property], options: SearchOptions, tour: Tour) -> None:
        if system.network is not Network.DUPLICATING or any(checked.kind.needs_all_states for checked in properties):
            raise UsageError("a tour needs a duplicating network, and can check only invariants and reachability")
        super().__init__(system, properties, options)
        self._tour = tour
        self._inboxes: dict[int, dict[Deliver, None]] = defaultdict(dict)
        self._offered: dict[tuple[int, Value], int] = {}
        """For each process and each of its states, how many messages of its inbox were already tried in that state."""

    def _search(self) -> None:
        for broken, events in self._violations():
            shortest = shrink_behaviour(self.semantics, self.monitor.properties, broken, events)
            self.counterexample = counterexample(self.semantics, broken, shortest or events)
            return

    def _violations(self) -> Iterator[tuple[str, list[Event]]]:
        """Yield the name of each violated property, with the events that lead there. Raises LimitError."""
        state = self.semantics.initial()._replace(network=frozenset())
        if broken := self.monitor.broken_by_state(state, 0):
            yield broken, []
        sent = tuple(self.semantics.initial_messages)
        path: list[Event] = []
        for event in (*self._tour.events(self.semantics), None):
            self.budget.require_within_limits(self.states, self.transitions, self.depth, 0)
            if self.depth == self.limits.max_depth:
                raise LimitError(Limit.at(LimitKind.DEPTH, self.depth))
            for to, sender, message in sent:
                self._inboxes[to][Deliver(sender, message)] = None
            for pid in range(len(state.processes)):
                yield from self._detours(state, pid, path)
            if event is not None:
                move = self.semantics.move(event.pid, state.processes[event.pid], event.input, state.ghost)
                assert move is not None, f"the tour has an impossible event: {event}"
                path = [*path, event]
                self.depth = len(path)
                sent = move.envelopes
                state, broken = self._checked(state, move)
                if broken:
                    yield broken, path

    def _detours(self, state: GlobalState, pid: int, path: list[Event]) -> Iterator[tuple[str, list[Event]]]:
        """Try each input and message that a process has not received in this state yet, and yield the violations."""
        local = state.processes[pid]
        inbox = self._inboxes[pid]
        offered = self._offered.get((pid, local))
        if offered == len(inbox):
            return
        self._offered[pid, local] = len(inbox)
        inputs = [
            input for input in self.semantics.inputs(pid, local) if offered is None or self._tour.is_choice(input)
        ]
        for input in (*inputs, *list(inbox)[offered:]):
            move = self.semantics.move(pid, local, input, state.ghost)
            if move is not None:
                after, broken = self._checked(state, move)
                if broken:
                    yield broken, [*path, move.event]
                elif self._tour.is_choice(input):
                    yield from self._detours(after, pid, [*path, move.event])

    def _checked(self, state: GlobalState, move: LocalMove) -> tuple[GlobalState, str | None]:
        """Return the state after a move, and the first property that the move violates."""
        if move.step is None:
            return state, RAISED
        pid, input, _ = move.event
        processes = (*state.processes[:pid], move.step.state, *state.processes[pid + 1 :])
        after = GlobalState(processes, state.network, move.ghost)
        self.parents.setdefault(after, state)
        self.transitions += after != state
        broken = self.monitor.broken_by_step(pid, state.processes[pid], input, move.step, self.depth)
        return after, broken or self.monitor.broken_by_state(after, self.depth)
