"""Recognizes a network that grows without bound, so that a search stops before it runs out of memory.

A process that may resend a message forever gives a multiset or a queue infinitely many states. The symptom is that the
search grows, but finds no new vector of local states. Some finite models have that symptom too, so the detector then
looks for evidence: a loop that only adds messages.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import islice

from raftproof.checking.engine.counterexamples import counterexample
from raftproof.checking.engine.execution import Execution
from raftproof.checking.engine.result import Event, GlobalState
from raftproof.checking.engine.semantics import Semantics
from raftproof.common.resource_limits import Limit, LimitError, LimitKind, SearchLimits
from raftproof.common.wording import counted
from raftproof.model import Network
from raftproof.model.networks import size

STATES_FACTOR = 4
MIN_STATES = 1_000
"""The search counts as grown once it has STATES_FACTOR * n + MIN_STATES states, where n is the last recorded count."""

LEVELS_FACTOR = 2
MIN_LEVELS = 64
"""The search also counts as grown beyond depth LEVELS_FACTOR * d + MIN_LEVELS, where d is the last recorded depth."""

MAX_FRUITLESS_GROWTHS = 4
"""How often the search may grow without a new vector before a growing network alone is reported as unbounded."""

MAX_LOOPS = 300
"""The maximum number of loops in one path that are tested for adding messages without bound."""


class GrowthDetector:
    """Watches the levels of a breadth-first search. `warning` describes the growth, if it was found."""

    def __init__(self, semantics: Semantics, limits: SearchLimits) -> None:
        self._semantics = semantics
        self._limits = limits
        self._fruitless_growths = 0
        # The size of the search when it last grew, or found a new vector.
        self._vectors = 0
        self._states = 0
        self._depth = 0
        self.warning: str | None = None

    def on_level(self, vectors: int, states: int, depth: int, path_to_fullest: Callable[[], list[Event]]) -> None:
        """Raise LimitError if only the network grows, unless the user has limited the states or the depth.

        `path_to_fullest` returns the path to a state of this level with the most messages.
        """
        if self.warning or self._semantics.system.network is Network.DUPLICATING:
            return
        has_grown = (
            states > STATES_FACTOR * self._states + MIN_STATES or depth > LEVELS_FACTOR * self._depth + MIN_LEVELS
        )
        if vectors != self._vectors:
            self._fruitless_growths = 0
        elif has_grown:
            self._fruitless_growths += 1
            if self._is_growing(path_to_fullest()):
                self._warn(vectors)
        else:
            return
        self._vectors = vectors
        self._states = states
        self._depth = depth

    def _warn(self, vectors: int) -> None:
        found = counted(vectors, "combination")
        self.warning = f"{found} of process states, but the set of messages keeps growing: bound your resends"
        if self._limits.max_states is None and self._limits.max_depth is None:
            text = "the number of messages in flight keeps growing; give max_states or max_depth to explore further"
            raise LimitError(Limit(LimitKind.GROWING_NETWORK, text))

    def _is_growing(self, events: list[Event]) -> bool:
        """Return whether a path shows unbounded growth of the network, as in a repeatable loop that adds messages."""
        states = counterexample(self._semantics, "", events).states
        sizes = [size(self._semantics.system.network, state.network) for state in states]
        early_sizes = sizes[: len(sizes) * 3 // 4]
        if self._fruitless_growths >= MAX_FRUITLESS_GROWTHS and sizes[-1] > max(early_sizes, default=0):
            return True  # queues can grow without any loop
        for start, end in islice(_growing_loops(states, sizes), MAX_LOOPS):
            # Repeat the loop more often than there are messages, so that it cannot live on those sent before it.
            repeated = events[:end] + events[start:end] * (sizes[end] + 2)
            execution = Execution(self._semantics)
            if all(execution.take(event) for event in repeated):
                return True
        return False


def _growing_loops(states: Sequence[GlobalState], sizes: Sequence[int]) -> Iterator[tuple[int, int]]:
    """Yield the start and end of each part of a path that returns to its vector with more messages."""
    for length in range(1, len(states)):
        for start in range(len(states) - length):
            end = start + length
            if sizes[start] < sizes[end] and states[start].vector == states[end].vector:
                yield start, end
