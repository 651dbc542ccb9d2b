"""The common parts of the searches in compiled code."""

from collections.abc import Callable, Collection, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from functools import reduce
from hashlib import blake2b
from typing import Any, NamedTuple, TypeVar

import msgspec
import numpy as np

from raftproof.budget import Budget, available_cores
from raftproof.engine.audit.determinism import Answers
from raftproof.engine.audit.growth import GrowthDetector
from raftproof.engine.audit.orbits import verify_symmetric
from raftproof.engine.counterexamples import counterexample
from raftproof.engine.jit.kernel import IS_INTERPRETED
from raftproof.engine.jit.tiering import Compilation, interpreting
from raftproof.engine.monitor import Monitor
from raftproof.engine.protocol import SearchOptions
from raftproof.engine.result import Counterexample, Event
from raftproof.engine.semantics import Semantics
from raftproof.engine.shrinking import shrink_behaviour
from raftproof.engine.symmetry import Symmetry
from raftproof.engine.tables import kernels
from raftproof.engine.tables.columns import Array, IntegerMap, waiting
from raftproof.engine.tables.evaluator import CombinationEvaluator
from raftproof.engine.tables.kernels import MOVE, CacheMisses
from raftproof.engine.tables.row_kernels import EMPTY, fill_slots
from raftproof.engine.tables.transitions import BrokenStepError, Tables
from raftproof.model import Property, System, Value

T = TypeVar("T")
R = TypeVar("R")

CHUNKS = 8
"""Chunks of states per batch; a chunk is the work of one thread."""


class Threads:
    """A pool of `workers` threads (None: one per core). Compiled code runs without the interpreter's lock."""

    def __init__(self, workers: int | None) -> None:
        self._workers = min(workers or available_cores(), CHUNKS)
        self._executor = ThreadPoolExecutor(self._workers)

    def each(self, items: Sequence[T], task: Callable[[T], R]) -> list[R]:
        """Return the results of a task for each item, computed on all threads."""
        if self._workers == 1 or len(items) <= 1 or IS_INTERPRETED.get():
            return [task(item) for item in items]
        tasks = [self._executor.submit(task, item) for item in items]
        try:
            return [running.result() for running in tasks]
        finally:
            # Wait even after an exception: threads may still be changing the tables.
            for running in tasks:
                running.cancel()
            wait(tasks)

    def close(self) -> None:
        self._executor.shutdown(wait=False, cancel_futures=True)


class Combinations:
    """Numbers all known combinations of process states and ghost, each under its least name."""

    def __init__(self, symmetry: Symmetry, tables: Tables) -> None:
        self._symmetry, self._tables = symmetry, tables
        width = len(symmetry.permutations[0]) + 1
        self._rows: Array = np.zeros((256, width), np.int32)
        self._slots: Array = np.full(1024, EMPTY, np.int32)
        self._ties: Array = np.zeros(256, np.int32)
        self._moves = IntegerMap(np.int64)
        self._counts = np.zeros(2, np.int64)
        self._scratch = np.zeros((3, width), np.int32)
        tables.answers[MOVE] = self._answer

    def __len__(self) -> int:
        return int(self._counts[0])

    @property
    def rows(self) -> Array:
        """Nodes by pid and ghost of every combination."""
        return self._rows[: len(self)]

    @property
    def ties(self) -> Array:
        """For each combination, the number of renamings that do not change it."""
        return self._ties[: len(self)]

    def fingerprints(self) -> bytes:
        """Return a hash of each combination, equal in all processes and for all its renamings, and their number."""
        encode, tables = msgspec.msgpack.Encoder(order="deterministic", enc_hook=repr).encode, self._tables
        nodes, ghosts = (
            np.frombuffer(b"".join(blake2b(encode(value), digest_size=8).digest() for value in each.values), "<u8")
            for each in (tables.nodes, tables.ghosts)
        )
        renamings = len(self._symmetry.permutations)
        hashes = (
            nodes[tables.renamed_nodes.array[self.rows[:, :-1], renaming]].sum(axis=1)
            + ghosts[tables.renamed_ghosts.array[self.rows[:, -1], renaming]]
            for renaming in range(renamings)
        )
        return np.stack([reduce(np.minimum, hashes), (renamings // self.ties).astype("<u8")], axis=1).tobytes()

    def number(self, row: Sequence[int]) -> int:
        """Return the number of the least renaming of a combination."""
        self._make_room()
        found = kernels.enter(self._tables.local(), self.arrays(), np.array(row, np.int32))
        return int(found) >> kernels.RENAMING_BITS

    def arrays(self) -> kernels.Combinations:
        moves = self._moves
        return kernels.Combinations(
            self._rows, self._slots, self._ties, moves.keys, moves.values, self._counts, self._scratch
        )

    def _answer(self, moves: Array) -> None:

        def enter(moves: Array, first: int, questions: CacheMisses) -> int:
            return int(kernels.enter_moves(moves, first, self._tables.local(), self.arrays(), questions))

        self._tables.enter_all(moves, enter, self._make_room)

    def _make_room(self, _: int = 0) -> None:
        combinations = len(self)
        if combinations >= len(self._rows):
            self._rows.resize((2 * len(self._rows), self._rows.shape[1]), refcheck=False)
            self._ties.resize(2 * len(self._ties), refcheck=False)
        if combinations * 10 >= self._slots.size * 6:
            self._slots = np.full(2 * self._slots.size, EMPTY, np.int32)
            fill_slots(self._rows, self._slots, combinations)
        self._moves.count = int(self._counts[1])
        self._moves.reserve()


class Chunk(NamedTuple):
    """States of one shard, by number."""

    shard: int
    states: Array


class CompiledSearch:
    """The common part of the exact and the covering `Engine`.

    Subclasses define how to expand a chunk, how to keep the states found, and what to do about a broken step.
    """

    mode: str

    def __init__(self, system: System, properties: Sequence[Property], options: SearchOptions) -> None:
        self.semantics = Semantics(system)
        self.monitor = Monitor(properties)
        self.symmetry = Symmetry(system, options.symmetry, self.monitor.steps_tell_names_apart)
        self.limits = options.limits
        self.budget = Budget(options.limits, options.progress)
        self.growth = GrowthDetector(self.semantics, options.limits)
        self.tables = Tables(self.semantics, self.symmetry, self.monitor)
        self.combinations = Combinations(self.symmetry, self.tables)
        self.transitions = self.depth = self.stuck = 0
        self.limit: str | None = None
        self.visited_all = False
        self.counterexample: Counterexample | None = None
        self.inconclusive_reason: str | None = None
        self._processes = len(system.processes)
        self._judge = CombinationEvaluator(self.tables, self.monitor)
        self._threads = Threads(options.workers)
        self._outputs: list[Any] = []
        self._compilation = Compilation(self.mode, self.budget)
        with interpreting():
            self._prepare(system)

    def run(self) -> None:
        """Explore until everything is visited, a property is violated, or a limit is reached.

        After KeyboardInterrupt, LimitError or MemoryError, the results so far can still be read.
        """
        with self._compilation.running(), closing(self._threads):
            self._search()

    def _search(self) -> None:
        raise NotImplementedError

    def _prepare(self, system: System) -> None:
        """Create the tables of this kind of search."""
        raise NotImplementedError

    @property
    def local_tuples(self) -> int:
        """Number of distinct combinations of process states and ghost, including renamings."""
        return int((len(self.symmetry.permutations) // self.combinations.ties).sum())

    @property
    def uses_symmetry(self) -> bool:
        return self.symmetry.is_used

    @property
    def judged_steps(self) -> Collection[tuple[int, Value, Value]]:
        return self.tables.monitor.judged_steps

    @property
    def warning(self) -> str | None:
        return self.growth.warning

    @property
    def probed_once(self) -> Sequence[tuple[int, Value, Value]]:
        """The deliveries that were executed under only one permutation, as (pid, state, input)."""
        return ()

    def fingerprints(self) -> bytes:
        return self.combinations.fingerprints()

    def verify_symmetry(self) -> None:
        verify_symmetric(self.semantics, self.symmetry, self.answers(), self.probed_once)

    def answers(self) -> Answers:
        return self.tables.calls()

    def _initial_combination(self) -> int:
        initial = self.semantics.initial()
        self.symmetry.verify_initial(initial)
        nodes = [self.tables.node(pid, state) for pid, state in enumerate(initial.processes)]
        return self.combinations.number([*nodes, self.tables.ghost(initial.ghost)])

    def _initial_messages(self) -> list[int]:
        return [self.tables.message(envelope) for envelope in self.semantics.initial_messages]

    def _expand_batch(self, batch: list[Chunk]) -> None:
        """Expand states and keep the new ones; repeat for states that had to wait for answers."""
        self.tables.depth = self.depth + 1
        while batch and not self.counterexample:
            outputs = self.expand(batch)
            self.transitions += sum(int(output.counts[1]) for output in outputs)
            for chunk, output in zip(batch, outputs, strict=True):
                sources = output.sources[: output.counts[0]]  # equal ones are adjacent
                moving = np.count_nonzero(sources[1:] != sources[:-1]) + bool(len(sources))
                self.stuck += int(len(chunk.states) - output.questions.counts[1] - moving)
            self._absorb(outputs)
            batch = [
                Chunk(chunk.shard, waiting(output.questions))
                for chunk, output in zip(batch, outputs, strict=True)
                if output.questions.counts[1]
            ]
            try:
                self.tables.answer(output.questions for output in outputs)
            except BrokenStepError as error:
                self._found_step(error, batch)

    def expand(self, batch: list[Chunk]) -> list[Any]:
        """Return the successors of the states of each chunk."""
        self._compilation.advance()
        expand = self._expansion()

        def expand_chunk(number: int) -> None:
            while True:
                output = self._outputs[number]
                expand(batch[number], output)
                if not output.counts[2]:
                    return
                self._outputs[number] = self._new_output(2 * len(output[0]))

        self._threads.each(range(len(batch)), expand_chunk)
        return self._outputs[: len(batch)]

    def _expansion(self) -> Callable[[Chunk, Any], None]:
        """Return a function that writes the successors of a chunk to an output."""
        raise NotImplementedError

    def _new_output(self, rows: int) -> Any:
        raise NotImplementedError

    def _absorb(self, outputs: list[Any]) -> None:
        raise NotImplementedError

    def _found_step(self, error: BrokenStepError, waiting: list[Chunk]) -> None:
        """Find a waiting state in which the violating step is possible."""
        raise NotImplementedError

    def _found(self, name: str, candidates: Iterable[list[Event]]) -> None:
        """Record the first behaviour that violates a property, perhaps with other names, as the counterexample."""
        for events in candidates:
            for names in self.symmetry.permutations:
                named = [self.symmetry.event(event, names) for event in events]
                found = shrink_behaviour(self.semantics, self.monitor.properties, name, named)
                if found is not None:
                    self.counterexample = counterexample(self.semantics, name, found)
                    return
        raise RuntimeError(f"the behaviour found to violate {name!r} does not: this is a bug in the checker")
