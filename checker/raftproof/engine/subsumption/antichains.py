"""The kept states of one shard. For each vector, they are an *antichain*: none subsumes another.

`kernels` explains subsumption, and documents the arrays.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from raftproof.engine.subsumption import kernels
from raftproof.engine.subsumption.kernels import (
    INBOX_COUNT,
    KEPT_COUNT,
    NO_STATE,
    SHARDS,
    SUBSUMED_COUNT,
    AntichainArrays,
    SubsumptionScratch,
    SubsumptionSuccessors,
    SubsumptionTables,
)
from raftproof.engine.tables.columns import Array, resized, with_room
from raftproof.engine.tables.miss_kernels import CacheMisses
from raftproof.engine.tables.row_kernels import EMPTY, rehash_rows

INITIAL_ROOM = 64
GROWTH = 1.5


class Arrival(NamedTuple):
    """How the search arrived at a state. Following the parents gives a path from the initial state."""

    vector: int
    """The vector of the state itself."""
    parent: int
    """A reference to the predecessor, `(shard << STATE_BITS) | state`; NO_STATE for the initial state."""
    step: int
    """The step from the predecessor."""
    permutation: int
    """The permutation that was applied after the step, to make the vector least."""


class Antichains:
    """Owns the `AntichainArrays`. An inbox has `words` words.

    `afford` is called with the number of bytes before the arrays grow; it may raise MemoryError.
    """

    def __init__(self, processes: int, words: int, afford: Callable[[int], None]) -> None:
        self._processes = processes
        self._afford = afford
        self._scratch = new_scratch(processes, words)
        self._reported = 0  # the states that `new_vectors` has seen
        self.arrays = AntichainArrays(
            heads=np.full(INITIAL_ROOM, NO_STATE, np.int32),
            nexts=np.zeros(INITIAL_ROOM, np.int32),
            subsumed=np.zeros(INITIAL_ROOM, np.uint8),
            vectors=np.zeros(INITIAL_ROOM, np.int32),
            networks=np.zeros((INITIAL_ROOM, processes), np.int32),
            closures=np.zeros((INITIAL_ROOM, processes), np.int32),
            inboxes=np.zeros((INITIAL_ROOM, words), np.uint64),
            inbox_slots=np.full(2 * INITIAL_ROOM, EMPTY, np.int32),
            parents=np.zeros(INITIAL_ROOM, np.int64),
            steps=np.zeros(INITIAL_ROOM, np.int32),
            permutations=np.zeros(INITIAL_ROOM, np.int32),
            counts=np.zeros(3, np.int64),
        )

    def __len__(self) -> int:
        """Number of states that were ever kept."""
        return int(self.arrays.counts[KEPT_COUNT])

    @property
    def maximal_count(self) -> int:
        return len(self) - int(self.arrays.counts[SUBSUMED_COUNT])

    def maximal(self, states: Array) -> Array:
        """Return those of the states that are not subsumed."""
        maximal: Array = states[self.arrays.subsumed[states] == 0]
        return maximal

    def closure_sizes(self, states: Array) -> Array:
        """Return the number of messages in the closure of each state."""
        inboxes = self.arrays.inboxes[: self.arrays.counts[INBOX_COUNT]]
        inbox_sizes = np.bitwise_count(inboxes).sum(axis=1)
        sizes: Array = inbox_sizes[self.arrays.closures[states]].sum(axis=1)
        return sizes

    def new_vectors(self) -> Array:
        """Return the vectors of all states that were kept since the last call."""
        vectors: Array = self.arrays.vectors[self._reported : len(self)].copy()
        self._reported = len(self)
        return vectors

    def first_state_of(self, vector: int) -> int:
        return int(np.flatnonzero(self.arrays.vectors[: len(self)] == vector)[0])

    def arrival(self, state: int) -> Arrival:
        return Arrival(
            vector=int(self.arrays.vectors[state]),
            parent=int(self.arrays.parents[state]),
            step=int(self.arrays.steps[state]),
            permutation=int(self.arrays.permutations[state]),
        )

    def absorb(
        self, successors: Array, output: SubsumptionSuccessors, tables: SubsumptionTables, misses: CacheMisses
    ) -> None:
        """Keep those of some successors in `output` that are not subsumed. Others may be deferred in `misses`."""
        own_vectors = 1 + len(tables.vectors.rows) // SHARDS
        self.arrays = self.arrays._replace(heads=with_room(self.arrays.heads, own_vectors, fill=NO_STATE))
        done = 0
        while done < len(successors):
            done = kernels.absorb_maximal(self.arrays, successors, done, output, tables, self._scratch, misses)
            if done < len(successors):
                self._grow()

    def widen(self, words: int) -> None:
        """Give each inbox more words."""
        self._resize_inboxes(len(self.arrays.inboxes), words)
        self._scratch = new_scratch(self._processes, words)

    def _grow(self) -> None:
        """Make room for more states if that is lacking, otherwise for more inboxes."""
        kept = self.arrays
        if len(self) < len(kept.vectors):
            rows, words = kept.inboxes.shape
            self._resize_inboxes(int(rows * GROWTH), words)
            return
        by_state = (
            kept.nexts,
            kept.subsumed,
            kept.vectors,
            kept.networks,
            kept.closures,
            kept.parents,
            kept.steps,
            kept.permutations,
        )
        self._afford(int(sum(array.nbytes for array in by_state) * (GROWTH - 1)))
        for array in by_state:
            array.resize((int(len(array) * GROWTH), *array.shape[1:]), refcheck=False)

    def _resize_inboxes(self, rows: int, words: int) -> None:
        self._afford(rows * words * self.arrays.inboxes.itemsize)
        inboxes = resized(self.arrays.inboxes, (rows, words))
        slots = np.full(2 * rows, EMPTY, np.int32)  # never more than half full, so the kernel need not check the load
        rehash_rows(inboxes, slots, int(self.arrays.counts[INBOX_COUNT]))
        self.arrays = self.arrays._replace(inboxes=inboxes, inbox_slots=slots)


def new_scratch(processes: int, words: int) -> SubsumptionScratch:
    return SubsumptionScratch(
        network=np.zeros(processes * words, np.uint64),
        closure=np.zeros(processes * words, np.uint64),
        permuted=np.zeros(processes * words, np.uint64),
        vector=np.zeros(processes + 1, np.int32),
    )
