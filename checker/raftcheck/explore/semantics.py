"""The semantics of a System in plain Python: the successors of one global state."""

import math
from collections.abc import Iterator
from typing import NamedTuple

from raftcheck.explore.networks import NETWORKS, Contents, after_drop, after_send, deliverable
from raftcheck.explore.result import Event, GlobalState
from raftcheck.model import DEFER, FORBID, Deliver, Envelope, ModelError, Network, Process, Send, Step, System, Value


class Successor(NamedTuple):
    """A possible event in a state, and its result.

    `step` is None for a lost message. `state` is None if the process raised `error`. If `state` equals the one before,
    the step changed nothing and is not a transition.
    """

    event: Event
    step: Step | None
    state: GlobalState | None
    error: Exception | None = None


class Move(NamedTuple):
    """The result of an input for one process under a ghost."""

    event: Event
    step: Step | None
    ghost: Value = None
    envelopes: tuple[Envelope, ...] = ()
    error: Exception | None = None


class Semantics:
    """Computes the successors of global states. Caches the results of the system's functions.

    Above `max_cached` results, the caches are cleared: long behaviours rarely return to the same state.
    """

    def __init__(self, system: System, max_cached: float = math.inf) -> None:
        self.system = system
        self._network = NETWORKS[system.network]
        self._may_lose = may_lose(system)
        self._max_cached = max_cached
        behaviours = [id(process) for process in system.processes]
        self._same_process = [behaviours.index(behaviour) for behaviour in behaviours]
        self.cached_inputs: dict[tuple[int, Value], tuple[Value, ...]] = {}
        self.cached_steps: dict[tuple[int, Value, Value], Step | Exception | None] = {}
        self.cached_moves: dict[tuple[int, Value, Value, Value], Move | None] = {}
        self._numbers: dict[Envelope, int] = {}
        self._initial: GlobalState | None = None

    @property
    def local_transitions(self) -> int:
        return len(self.cached_steps)

    def initial(self) -> GlobalState:
        if self._initial is None:
            processes = tuple(process.initial(pid) for pid, process in enumerate(self.system.processes))
            scenario = self.system.scenario
            self._initial = GlobalState(processes, frozenset(), scenario.initial if scenario is not None else None)
        return self._initial

    def successors(self, state: GlobalState) -> Iterator[Successor]:
        """Yield all successors of a state, always in the same order."""
        for pid, local in enumerate(state.processes):
            for input in self.inputs(pid, local):
                move = self.move(pid, local, input, state.ghost)
                if move:
                    yield self._after(state, move, state.network)
        for envelope in sorted(deliverable(self._network, state.network), key=self._number):
            to, sender, message = envelope
            input = Deliver(sender, message)
            move = self.move(to, state.processes[to], input, state.ghost)
            if move or self._may_lose:
                remaining = after_drop(self._network, state.network, envelope)
            if move:
                yield self._after(state, move, remaining)
            if self._may_lose:
                yield Successor(Event(to, input, lost=True), None, state._replace(network=remaining))

    def _after(self, state: GlobalState, move: Move, network: Contents) -> Successor:
        """Apply a move to the global state; `network` is without the delivered message."""
        event, step, ghost, envelopes, error = move
        if step is None:
            return Successor(event, None, None, error)
        pid, processes = event.pid, state.processes
        if step.state != processes[pid]:
            processes = (*processes[:pid], step.state, *processes[pid + 1 :])
        if envelopes:
            for envelope in envelopes:
                self._number(envelope)
            network = after_send(self._network, network, envelopes)
        return Successor(event, step, GlobalState(processes, network, ghost))

    def move(self, pid: int, before: Value, input: Value, ghost: Value) -> Move | None:
        """Return the result of an input under a ghost, None if it is disabled or forbidden."""
        key = (pid, before, input, ghost)
        try:
            return self.cached_moves[key]
        except KeyError:
            if len(self.cached_moves) + len(self.cached_inputs) > self._max_cached:
                for cache in (self.cached_inputs, self.cached_steps, self.cached_moves):
                    cache.clear()
            move = self.cached_moves[key] = self._new_move(pid, before, input, ghost)
            return move

    def _new_move(self, pid: int, before: Value, input: Value, ghost: Value) -> Move | None:
        step = self.step(pid, before, input)
        event = Event(pid, input)
        if step is None:
            return None
        if isinstance(step, Exception):
            return Move(event, None, error=step)
        scenario = self.system.scenario
        after = ghost_after(scenario.observe(ghost, pid, before, input, step)) if scenario is not None else None
        if scenario is not None and after is None:
            return None
        return Move(event, step, after, self.envelopes(pid, step.sends))

    def step(self, pid: int, before: Value, input: Value) -> Step | Exception | None:
        """Return the step of a process, None for a disabled input, or the exception it raised."""
        key = (self._same_process[pid], before, input)
        if key not in self.cached_steps:
            self.cached_steps[key] = execute_step(self.system.processes[pid], before, input)
        return self.cached_steps[key]

    def inputs(self, pid: int, local: Value) -> tuple[Value, ...]:
        key = (self._same_process[pid], local)
        if key not in self.cached_inputs:
            self.cached_inputs[key] = execute_inputs(self.system.processes[pid], local)
        return self.cached_inputs[key]

    def envelopes(self, sender: int, sends: tuple[Send, ...]) -> tuple[Envelope, ...]:
        """Return the messages of a sender as envelopes. Raises ModelError for an unknown receiver."""
        for send in sends:
            if not 0 <= send.to < len(self.system.processes):
                raise ModelError(f"process {sender} sends to {send.to!r}: there is no such process")
        return tuple([Envelope(to, sender, message) for to, message in sends])

    def _number(self, envelope: Envelope) -> int:
        """Number envelopes in the order of their first sending, which does not depend on hashes."""
        return self._numbers.setdefault(envelope, len(self._numbers))


def ghost_after(answer: Value) -> Value | None:
    """Return the scenario's ghost after a step, None if it forbids the step.

    Raises ModelError if it returned None: a forgotten `return` would forbid every step, and every property would hold.
    """
    if answer is None:
        raise ModelError("the scenario returned None after a step: return the ghost, or FORBID to exclude the step")
    return None if answer is FORBID else answer


def may_lose(system: System) -> bool:
    """Return whether losing a message is an event. On a set, it is just never delivered."""
    return system.lossy and system.network is not Network.LOSSY_DUPLICATING


def execute_inputs(process: Process, state: Value) -> tuple[Value, ...]:
    """Return the inputs of a process. Raises ModelError for a text instead of a tuple."""
    inputs = process.inputs(state)
    if isinstance(inputs, str | bytes):
        raise ModelError(f"the inputs in state {state!r} are {inputs!r}: expected a tuple, such as ({inputs!r},)")
    return tuple(inputs)


def execute_step(process: Process, before: Value, input: Value) -> Step | Exception | None:
    """Return the process's step for an input, or the exception that it raised.

    None means that the input is disabled or the message deferred. If the process ignores a delivery, return a step that
    changes nothing. Sends and outputs are tuples, so they can be read more than once. Raises ModelError if a sent item
    is not a Send.
    """
    try:
        step = process.step(before, input)
        if step is None:
            return Step(before) if isinstance(input, Deliver) else None
        if step is DEFER:
            return None
        sends = tuple(step.sends)
        result = Step(step.state, sends, tuple(step.outputs))
    except MemoryError:
        raise
    except Exception as error:
        return without_traceback(error)
    for send in sends:
        if not isinstance(send, Send):
            raise ModelError(f"a step sends {send!r}: expected a tuple of Send(to, message)")
    return result


def without_traceback(error: Exception) -> Exception:
    """Return the exception without its traceback.

    A traceback keeps the frames of the search alive, with all their tables.
    """
    error.__cause__ = error.__context__ = None
    return error.with_traceback(None)


def describe(error: Exception) -> str:
    return f"{type(error).__name__}: {error}"
