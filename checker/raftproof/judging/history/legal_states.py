"""Find the states that the store could have been in just before an impossible operation.

The search for a linearization skips most of these states, because they cannot change its verdict: for example, those
after a timed-out write that nobody has read. So the history up to the impossible response is searched once more,
without such shortcuts, and with a probe in place of the operation. The probe accepts any state, and remembers it.

A model with an unknown start has vague states, such as "any balances". Such a state may allow the operation's result,
which then contradicts only a concurrent operation. It explains nothing, so the other states are given as examples.
"""

from collections.abc import Callable, Hashable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import Any, NamedTuple

from raftproof.common.resource_limits import Budget, LimitError
from raftproof.judging.history.events import UNKNOWN, ClientCall, Operation, cut
from raftproof.judging.history.explanation import HistoryExplanation, LegalStates
from raftproof.judging.history.linearizability import (
    CONFIGURATIONS_PER_CHECK,
    LinearizationSearch,
    ModelSteps,
    SearchConfiguration,
    TooManyTransitionsError,
)
from raftproof.judging.history.models.base import Model, State
from raftproof.judging.history.models.unknown_start import UnknownStart
from raftproof.judging.history.single_client import take_turns
from raftproof.judging.history.values import distinct

MAX_LISTED_STATES = 10

MAX_EXAMPLES = 5

MIN_STEPS_PER_CALL = 2
"""The search is not begun with fewer steps than this for each operation, because it would hardly ever finish."""

MAX_TRANSITIONS_PER_STEP = 4
"""How many transitions the model may compute for each step that the search is allowed."""

PROBE = object()
"""The result that marks the probe."""


class ProbedState(NamedTuple):
    """A state before the impossible operation as text, and whether the operation's result is possible in that state."""

    text: str
    allows_result: bool

    @staticmethod
    def of(state: State, impossible: ClientCall, model: Model) -> ProbedState:
        return ProbedState(model.show(state), model.step(state, impossible.operation, impossible.result) is not None)


class ProbedModel(Model):
    """A model whose state is a pair: the state of `model`, and the `ProbedState` that the probe found, or None."""

    def __init__(self, model: Model, impossible: ClientCall) -> None:
        self._model = model
        self._impossible = impossible

    def initial(self) -> State:
        return (self._model.initial(), None)

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        before, probed = state
        after = self._model.step(before, operation, UNKNOWN if result is PROBE else result)
        if result is PROBE:  # a request that must be refused, such as acquiring a held lock, has no effect
            return (before if after is None else after, ProbedState.of(before, self._impossible, self._model))
        return None if after is None else (after, probed)

    def is_read(self, operation: Operation, result: Any) -> bool:
        return result is not PROBE and self._model.is_read(operation, result)

    def observable(self, state: Any) -> Hashable:
        # The probe can tell apart even the states that no recorded operation can.
        inner, probed = state
        return (distinct(inner) if probed is None else self._model.observable(inner), probed)


class ProbingSearch(LinearizationSearch):
    """A search that goes on after it has found a linearization."""

    def probed_states(self, max_configurations: int) -> Iterator[ProbedState]:
        """Yield the state at the probe in each linearization. Raises LimitError at a limit of time or memory."""
        for found in islice(self._reachable, max_configurations):
            self.configurations += 1
            if self.configurations % CONFIGURATIONS_PER_CHECK == 0:
                self._budget.require_within_limits(self.configurations, 0, found.position, len(self._known))
            if found.position == len(self._known):
                state: Any = self._steps.states[found.state]
                yield state[1]

    def _known_steps(
        self, before: SearchConfiguration, postpone_unknown: Callable[[SearchConfiguration], None]
    ) -> Iterator[SearchConfiguration]:
        return iter(()) if before.position == len(self._known) else super()._known_steps(before, postpone_unknown)


def find_legal_states(
    impossible: HistoryExplanation, model: Model, budget: Budget, max_steps: int
) -> LegalStates | None:
    """Return all states in which the operation could have run, or a few if there are many or the search is too long.

    Return None if no state is found that rules out the operation's result.
    """
    call = impossible.call
    if isinstance(model, UnknownStart) and model.step(model.initial(), call.operation, call.result) is None:
        return None  # the transaction contradicts itself, whatever the keys held
    # A serializable read has been moved back only as far as its own result requires.
    earliest = min(other.invoked for other in impossible.part.calls) if call.is_stale else call.invoked
    probe = replace(call, result=PROBE, invoked=earliest)
    calls = [
        probe,
        *(other for other in cut(impossible.part.calls, impossible.position) if other.number != call.number),
    ]
    calls.sort(key=lambda other: other.invoked)
    states = set(examples_of(impossible, model))
    has_one_order = take_turns(calls) and all(other.completed is not None for other in calls)
    is_complete = bool(states) and has_one_order
    if not is_complete and len(states) <= MAX_LISTED_STATES and MIN_STEPS_PER_CALL * len(calls) < max_steps:
        steps = ModelSteps(ProbedModel(model, call), MAX_TRANSITIONS_PER_STEP * max_steps)
        search = ProbingSearch(calls, steps, budget)
        with suppress(LimitError, TooManyTransitionsError):
            for state in search.probed_states(max_steps):
                states.add(state)
                if len(states) > MAX_LISTED_STATES:
                    break
            is_complete = len(states) <= MAX_LISTED_STATES and search.configurations < max_steps
    vague = {state.text for state in states if state.allows_result}
    texts = in_order({state.text for state in states} - vague)
    if not texts:
        return None
    if is_complete and not vague:
        return LegalStates(texts, is_complete=True)
    return LegalStates(texts[:MAX_EXAMPLES], is_complete=False)


def examples_of(impossible: HistoryExplanation, model: Model) -> Iterator[ProbedState]:
    """Yield the states that the failed search has reached with all earlier operations, if it got that far."""
    found = impossible.found
    if found.blocked and found.blocked.number == impossible.call.number:
        yield from (ProbedState.of(state, impossible.call, model) for state in found.states(model))


def in_order(texts: set[str]) -> tuple[str, ...]:
    return tuple(sorted(texts, key=lambda text: (len(text), text)))  # so that 9 comes before 10
