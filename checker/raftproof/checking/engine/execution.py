"""Executes one long behaviour, for simulation and shrinking.

`Semantics.successors` copies the network for every step, which suits a search. A behaviour of many thousand events has
a large network and only one successor at a time, so `Execution` changes its state in place.
"""

from typing import NamedTuple

from raftproof.checking.engine.result import Event, GlobalState
from raftproof.checking.engine.semantics import LocalMove, Semantics, may_lose
from raftproof.model import Value
from raftproof.model.networks import NETWORKS
from raftproof.model.process import as_named

MAX_CACHED = 20_000
"""The number of cached results above which the execution of a long behaviour clears its caches."""

MAX_CACHED_INPUT_GROUPS = 200
"""The cache limit of `InputKinds`. It is low because each entry holds all inputs of a process state."""


class TakenEvent(NamedTuple):
    """An executed event: its move, the process's previous state, and whether anything may have changed.

    A move with an error changes nothing, because it has no resulting state.
    """

    move: LocalMove
    before: Value
    changed: bool


class Execution:
    """The state at the end of a behaviour.

    Args:
        semantics: The semantics of the system.
        start: The initial state, if the system has several.
        with_fair_loss: Whether a loss is an event on a lossy DUPLICATING network too. No search needs such events, but
            the counterexamples to liveness and deadlock show them.
    """

    def __init__(self, semantics: Semantics, start: GlobalState | None = None, with_fair_loss: bool = False) -> None:
        self.semantics = semantics
        self.processes, contents, self.ghost = start or semantics.initial()
        self.network = NETWORKS[semantics.system.network](contents)
        self._may_lose = semantics.system.lossy if with_fair_loss else may_lose(semantics.system)

    def take(self, event: Event) -> TakenEvent | None:
        """Take an event; return None if it is not possible."""
        pid = event.pid
        before = self.processes[pid]
        envelope = event.envelope
        move = self._move(event, before)
        if move is None:
            return None
        if move.error is not None:
            return TakenEvent(move, before, changed=False)
        changed = envelope is not None and (self.network.lose if event.lost else self.network.consume)(envelope)
        if move.step is not None and move.step.state != before:
            self.processes = (*self.processes[:pid], move.step.state, *self.processes[pid + 1 :])
            changed = True
        if self.network.send(move.envelopes) or move.ghost != self.ghost:
            changed = True
        self.ghost = move.ghost
        return TakenEvent(move, before, changed)

    def _move(self, event: Event, before: Value) -> LocalMove | None:
        """Return the move for an event, or None if the event is impossible. Losing a message is a move with no step."""
        pid, input, lost = event
        if event.envelope is None:
            is_possible = not lost and input in self.semantics.inputs(pid, before)
        else:
            is_possible = (self._may_lose or not lost) and event.envelope in self.network.deliverable()
        if not is_possible:
            return None
        return LocalMove(event, None, self.ghost) if lost else self.semantics.move(pid, before, input, self.ghost)

    def without_network(self) -> GlobalState:
        """Return the state as properties see it. They never read the network, and copying it is slow."""
        return GlobalState(self.processes, frozenset(), self.ghost)

    def state(self) -> GlobalState:
        return GlobalState(self.processes, self.network.contents(), self.ghost)


class InputKinds:
    """Groups inputs by kind, and remembers which input of each kind was taken last.

    The inputs of one kind are often numbered and must be taken in order, as a client's requests are. So `next` suggests
    the input that follows the one taken last.
    """

    def __init__(self, semantics: Semantics) -> None:
        self._semantics = semantics
        self._grouped: dict[tuple[int, Value], dict[Value, list[Value]]] = {}
        self._next_position: dict[Value, int] = {}

    def by_kind(self, pid: int, local: Value) -> dict[Value, list[Value]]:
        """Return the inputs of process `pid` in state `local`, grouped by kind. Each group keeps its original order."""
        if (pid, local) not in self._grouped:
            if len(self._grouped) > MAX_CACHED_INPUT_GROUPS:
                self._grouped.clear()
            groups: dict[Value, list[Value]] = {}
            for input in self._semantics.inputs(pid, local):
                groups.setdefault(kind_of(input), []).append(input)
            self._grouped[pid, local] = groups
        return self._grouped[pid, local]

    def next(self, kind: Value, inputs: list[Value]) -> Value:
        """Return the item of `inputs` that follows the most recently taken input of this kind."""
        return inputs[self._next_position.get(kind, 0) % len(inputs)]

    def record(self, taken: TakenEvent) -> None:
        """If an event is an input, remember its position, so that `next` returns the following input of its kind."""
        pid, input, _ = taken.move.event
        if taken.move.event.envelope is None:
            kind = kind_of(input)
            self._next_position[kind] = self.by_kind(pid, taken.before)[kind].index(input) + 1


def kind_of(input: Value) -> Value:
    """Return the kind of an input: its type, the first item of a tuple, or a string itself.

    For example, `("put", 3)` has the kind `"put"`. Simulation and shrinking use kinds to choose inputs.
    """
    input = as_named(input)
    if type(input) is tuple and input:
        return kind_of(input[0])
    kind: object = input if isinstance(input, str) else type(input)
    return kind
