"""Code shared by the bfs and subsumption searches, which expands a batch of states on several threads.

Both searches go level by level. They cut a level into *batches*, and a batch into up to `CHUNKS` *chunks*. For each
batch:

1. *Expand*: each chunk is the task of one thread, which writes its successors to the chunk's own buffer.
2. *Absorb*: each shard of the visited states is the task of one thread, which takes its part of every buffer.
3. *Resolve*: one thread computes the table entries that were missing (see `miss_kernels`).
4. The states that were deferred because of these entries are the next batch, until none is left.

The numbers of chunks and shards are constants, and a shard reads the buffers in a fixed order. So the order of states,
and with it every statistic and counterexample, is the same for any number of threads.
"""

import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from typing import Generic, NamedTuple, Protocol, TypeVar

import numpy as np

from raftproof.budget import Budget, Limit, available_cores
from raftproof.engine.audit.determinism import Answers
from raftproof.engine.audit.growth import GrowthDetector
from raftproof.engine.audit.orbits import verify_symmetric
from raftproof.engine.counterexamples import counterexample
from raftproof.engine.jit.cache import claim_first_use
from raftproof.engine.jit.kernel import interpreting
from raftproof.engine.monitor import Monitor
from raftproof.engine.protocol import SearchOptions
from raftproof.engine.result import Counterexample, Event
from raftproof.engine.semantics import Semantics
from raftproof.engine.shrinking import shrink_behaviour
from raftproof.engine.symmetry import Symmetry
from raftproof.engine.tables.columns import Array
from raftproof.engine.tables.evaluator import VectorEvaluator
from raftproof.engine.tables.kernels import OVERFLOWED, SUCCESSOR_COUNT
from raftproof.engine.tables.miss_kernels import DEFERRED_COUNT, CacheMisses
from raftproof.engine.tables.misses import deferred_items
from raftproof.engine.tables.transitions import BrokenStepError, Tables
from raftproof.engine.tables.vectors import Vectors
from raftproof.model import Property, System, Value

T = TypeVar("T")
R = TypeVar("R")

ANNOUNCEMENT = "compiling {mode} mode; this happens only once on each machine"

CHUNKS = 8
"""Chunks per batch, and so the largest useful number of threads."""

MIN_PARALLEL_STATES = 256
"""With fewer states than this, waking the threads takes longer than running the kernels."""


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
    """Some states of one shard."""

    shard: int
    states: Array
    """int64[]: their numbers in the shard."""


class Successors(Protocol):
    """The buffer for the successors of one chunk. Each search has its own record, with these fields and more."""

    @property
    def sources(self) -> Array:
        """[successor] -> a number for its predecessor. The successors of one state are adjacent."""

    @property
    def counts(self) -> Array:
        """[SUCCESSOR_COUNT or OVERFLOWED]. There is one successor for each transition."""

    @property
    def misses(self) -> CacheMisses:
        """The deferred items are states of the chunk."""


Buffer = TypeVar("Buffer", bound=Successors)


class CompiledSearch(ABC, Generic[Buffer]):
    """The common part of the bfs and the subsumption `Engine`. Subclasses define how states are stored."""

    mode: str

    def __init__(self, system: System, properties: Sequence[Property], options: SearchOptions) -> None:
        self.semantics = Semantics(system)
        self.monitor = Monitor(properties)
        self.symmetry = Symmetry(system, options.symmetry, self.monitor.steps_tell_names_apart)
        self.limits = options.limits
        self.budget = Budget(options.limits, options.progress)
        self.growth = GrowthDetector(self.semantics, options.limits)
        self.tables = Tables(self.semantics, self.symmetry, self.monitor)
        self.vectors = Vectors(self.tables)
        self.transitions = 0
        self.depth = 0
        self.stuck = 0
        self.limit: Limit | None = None
        self.visited_all = False
        self.counterexample: Counterexample | None = None
        self.inconclusive_reason: str | None = None
        self._processes = len(system.processes)
        self._evaluator = VectorEvaluator(self.tables, self.monitor)
        self._threads = Threads(options.workers)
        self._outputs: list[Buffer] = []  # one for each chunk of a batch; all batches reuse them
        with interpreting():  # nothing is compiled before `run` has announced it
            self._prepare(system)

    def run(self) -> None:
        """Explore until everything is visited, a property is violated, or a limit is reached.

        After KeyboardInterrupt, LimitError or MemoryError, the results so far can still be read.
        """
        if claim_first_use(self.mode):
            announcement = ANNOUNCEMENT.format(mode=self.mode)
            if not self.budget.note(announcement):
                logging.getLogger("raftproof").warning("raftproof: %s", announcement)
        with closing(self._threads):
            self._search()

    # Results; `Engine` documents them

    @property
    def local_vectors(self) -> int:
        return int(self.vectors.orbit_sizes.sum())

    @property
    def uses_symmetry(self) -> bool:
        return self.symmetry.is_used

    @property
    def evaluated_steps(self) -> Collection[tuple[int, Value, Value]]:
        return self.tables.monitor.evaluated_steps

    @property
    def warning(self) -> str | None:
        return self.growth.warning

    @property
    def probed_once(self) -> Sequence[tuple[int, Value, Value]]:
        """The deliveries that were executed under only one permutation, as (pid, state, input)."""
        return ()

    def fingerprints(self) -> bytes:
        return self.vectors.fingerprints()

    def verify_symmetry(self) -> None:
        verify_symmetric(self.semantics, self.symmetry, self.answers(), self.probed_once)

    def answers(self) -> Answers:
        return self.tables.calls()

    # Defined by each search

    @abstractmethod
    def _prepare(self, system: System) -> None:
        """Create the tables of this kind of search, and `_outputs`."""

    @abstractmethod
    def _search(self) -> None:
        """Explore, and set the results."""

    @abstractmethod
    def _new_output(self, size: int) -> Buffer:
        """Return a buffer with room for `size` successors."""

    @abstractmethod
    def _expander(self) -> Callable[[Chunk, Buffer], None]:
        """Return a function that writes the successors of a chunk to a buffer. Several threads call it at once."""

    @abstractmethod
    def _absorb(self, outputs: list[Buffer]) -> None:
        """Store the new states among the successors."""

    @abstractmethod
    def _report_broken_step(self, error: BrokenStepError, deferred: list[Chunk]) -> None:
        """Set the counterexample. The violating step is possible in one of the deferred states."""

    # Used by each search

    def _initial_vector(self) -> int:
        initial = self.semantics.initial()
        self.symmetry.verify_initial(initial)
        nodes = [self.tables.node(pid, state) for pid, state in enumerate(initial.processes)]
        return self.vectors.number([*nodes, self.tables.ghost(initial.ghost)])

    def _initial_messages(self) -> list[int]:
        return [self.tables.message(envelope) for envelope in self.semantics.initial_messages]

    def _explore_batch(self, batch: list[Chunk]) -> None:
        """Expand, absorb and resolve, until every state of the batch is expanded or there is a counterexample."""
        self.tables.depth = self.depth + 1
        while batch and not self.counterexample:
            outputs = self.expand(batch)
            deferred = []
            for chunk, output in zip(batch, outputs, strict=True):
                self.transitions += int(output.counts[SUCCESSOR_COUNT])
                self.stuck += count_stuck(chunk, output)
                if output.misses.counts[DEFERRED_COUNT]:
                    deferred.append(Chunk(chunk.shard, deferred_items(output.misses)))
            self._absorb(outputs)
            try:
                self.tables.resolve(output.misses for output in outputs)
            except BrokenStepError as error:
                self._report_broken_step(error, deferred)
            batch = deferred

    def expand(self, batch: list[Chunk]) -> list[Buffer]:
        """Return the successors of each chunk. The next call overwrites them."""
        expand = self._expander()

        def expand_chunk(number: int) -> None:
            expand(batch[number], self._outputs[number])
            # A kernel cannot grow its buffer. Expanding changes no table, so it can simply start again.
            while self._outputs[number].counts[OVERFLOWED]:
                self._outputs[number] = self._new_output(2 * len(self._outputs[number].sources))
                expand(batch[number], self._outputs[number])

        self._threads.map(expand_chunk, range(len(batch)), states=sum(len(chunk.states) for chunk in batch))
        return self._outputs[: len(batch)]

    def _report(self, name: str, candidates: Iterable[list[Event]]) -> None:
        """Shrink the first candidate that violates a property, and record it as the counterexample.

        The search knows its states only up to symmetry, and the property may be violated under other names only. So
        each candidate is tried under every permutation.
        """
        for events in candidates:
            for permutation in self.symmetry.permutations:
                permuted = [self.symmetry.event(event, permutation) for event in events]
                shrunk = shrink_behaviour(self.semantics, self.monitor.properties, name, permuted)
                if shrunk is not None:
                    self.counterexample = counterexample(self.semantics, name, shrunk)
                    return
        raise RuntimeError(f"the behaviour found to violate {name!r} does not: this is a bug in the checker")


def count_stuck(chunk: Chunk, output: Successors) -> int:
    """Return the number of states in a chunk that were expanded, and have no successor."""
    expanded = len(chunk.states) - int(output.misses.counts[DEFERRED_COUNT])
    sources = output.sources[: output.counts[SUCCESSOR_COUNT]]
    if len(sources) == 0:
        return expanded
    distinct_sources = 1 + int(np.count_nonzero(sources[1:] != sources[:-1]))
    return expanded - distinct_sources
