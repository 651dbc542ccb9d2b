"""Batches of states, and the threads that process them.

The search cuts each level into batches, and a batch into up to `CHUNKS` chunks. For each batch:

1. One thread expands each chunk, and writes the successors of its states to the chunk's own buffer.
2. One thread for each shard of the visited states absorbs that shard's new states from all buffers.
3. A single thread resolves the cache misses, by computing the missing table entries (see `tables.miss_kernels`).
4. The states that were deferred because of these entries are the next batch, until none is left.

The numbers of chunks and shards are constants, and a shard reads the buffers in a fixed order. So the order of states,
and with it every statistic and counterexample, is the same for any number of threads.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from typing import NamedTuple, TypeVar

import numpy as np

from raftproof.checking.engine.bfs.kernels import BfsSuccessors
from raftproof.checking.engine.tables.growable_arrays import Array
from raftproof.checking.engine.tables.kernels import SUCCESSOR_COUNT
from raftproof.checking.engine.tables.miss_kernels import DEFERRED_COUNT
from raftproof.common.capacity import available_cores

T = TypeVar("T")
R = TypeVar("R")

CHUNKS = 8
"""The number of chunks in a batch, which is also the largest useful number of threads."""

MIN_PARALLEL_STATES = 256
"""The smallest batch, in states, that runs on several threads. For fewer, waking the threads takes too long."""


class Threads:
    """A pool of `workers` threads (None: one per core). Compiled kernels run without the interpreter's lock."""

    def __init__(self, workers: int | None) -> None:
        self._workers = min(workers or available_cores(), CHUNKS)
        self._executor = ThreadPoolExecutor(self._workers)

    def map(self, task: Callable[[T], R], items: Sequence[T], states: int) -> list[R]:
        """Return the result of a task for each item. When this returns or raises, no task is running.

        `states` is the number of states that the tasks process in total.
        """
        if self._workers == 1 or len(items) <= 1 or states < MIN_PARALLEL_STATES:
            return [task(item) for item in items]
        futures = [self._executor.submit(task, item) for item in items]
        try:
            return [future.result() for future in futures]
        finally:
            # Wait even after an exception: the statistics are read from tables that the threads may still be changing.
            for future in futures:
                future.cancel()
            wait(futures)

    def close(self) -> None:
        self._executor.shutdown(wait=False, cancel_futures=True)


class Chunk(NamedTuple):
    """The states that one thread expands in one task. All belong to the same shard."""

    shard: int
    states: Array
    """int64[]: the number of each state within the shard."""


def count_stuck(chunk: Chunk, output: BfsSuccessors) -> int:
    """Return how many of a chunk's expanded states have no successor. Deferred states are not counted."""
    expanded = len(chunk.states) - int(output.misses.counts[DEFERRED_COUNT])
    sources = output.sources[: output.counts[SUCCESSOR_COUNT]]
    if len(sources) == 0:
        return expanded
    distinct_sources = 1 + int(np.count_nonzero(sources[1:] != sources[:-1]))
    return expanded - distinct_sources
