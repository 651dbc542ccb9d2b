"""Recognizes a network that grows without bound, so that a search ends before the memory does."""

from collections.abc import Callable
from itertools import islice

from raftproof.budget import LimitError, Limits
from raftproof.engine.behaviour import Execution
from raftproof.engine.result import Event
from raftproof.engine.semantics import Semantics
from raftproof.engine.shrinking import counterexample
from raftproof.model import Network
from raftproof.model.networks import size

MIN_STATES, MIN_LEVELS, FACTOR = 1_000, 64, 4
"""Growth without new combinations after which a search looks for the cause: in states, or in levels."""

MAX_SUSPICIONS = 4
"""After this number of such growths in a row, no loop is needed as evidence."""

MAX_LOOPS = 300
"""Loops of one path to try, the shortest first."""


class GrowthDetector:
    """Watches the levels of a breadth-first search. `warning` describes the growth, if it was found."""

    def __init__(self, semantics: Semantics, limits: Limits) -> None:
        self._semantics, self._limits = semantics, limits
        self._combinations = self._states = self._depth = self._suspicions = 0
        self.warning: str | None = None

    def on_level(self, combinations: int, states: int, depth: int, fullest: Callable[[], list[Event]]) -> None:
        """Raise LimitError if only the network grows, unless the user has limited the states or the depth.

        `fullest` returns the path to a state of this level with the most messages.
        """
        if self.warning or self._semantics.system.network is Network.DUPLICATING:
            return
        has_grown = states > FACTOR * self._states + MIN_STATES or depth > 2 * self._depth + MIN_LEVELS
        self._suspicions = self._suspicions + has_grown if combinations == self._combinations else 0
        if self._suspicions and has_grown and self._is_growing(fullest()):
            counted = f"{combinations:,} combination{'s' * (combinations != 1)}"
            self.warning = f"{counted} of process states, messages still growing: bound your resends"
            if self._limits.max_states is None and self._limits.max_depth is None:
                raise LimitError("growing network; give max_states or max_depth to explore further")
        if combinations != self._combinations or has_grown:
            self._combinations, self._states, self._depth = combinations, states, depth

    def _is_growing(self, events: list[Event]) -> bool:
        """Return whether a part of the events only adds messages, and can be repeated longer than old messages last."""
        states, network = counterexample(self._semantics, "", events).states, self._semantics.system.network
        sizes = [size(network, state.network) for state in states]
        if self._suspicions >= MAX_SUSPICIONS and sizes[-1] > max(sizes[: len(sizes) * 3 // 4], default=0):
            return True  # queues can grow without any loop
        loops = (
            (end - length, end)
            for length in range(1, len(states))
            for end in range(length, len(states))
            if sizes[end - length] < sizes[end] and states[end - length][::2] == states[end][::2]
        )
        repeated = ([*events[:end], *events[start:end] * (sizes[end] + 2)] for start, end in islice(loops, MAX_LOOPS))
        return any(all(map(Execution(self._semantics).take, each)) for each in repeated)
