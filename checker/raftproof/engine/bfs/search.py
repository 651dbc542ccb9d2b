"""The BFS: visits every state, breadth first, in compiled code, on all cores.

A state is a pair of numbers: its vector and its network. Each of these is stored once (tree compression, as in
SPIN's COLLAPSE and in LTSmin). `kernels` explains the details, and `tables.search` processes each batch of states.

There is no separate queue. Each shard lists its states in the order of their discovery, so a level is a range in each
list. `levels[d][shard]` is where the states of depth d start. With two shards:

    levels = [[0, 0], [1, 0], [3, 2]]     depth 0: state 0 of shard 0
                                          depth 1: states 1 and 2 of shard 0, states 0 and 1 of shard 1
                                          depth 2: all later states; they are being found

States have no pointers to their parents either, which saves memory in every search. The path to a violation is found
afterwards, by expanding the earlier levels again.
"""

from collections.abc import Callable, Iterator
from copy import copy
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from raftproof.budget import Limit, LimitKind
from raftproof.engine.bfs import kernels
from raftproof.engine.bfs.inboxes import Choices, Inboxes
from raftproof.engine.bfs.kernels import (
    BLOCK,
    ROW_EXTRA_COLUMNS,
    ROW_STABILISER,
    ROW_VECTOR,
    BfsScratch,
    BfsSuccessors,
    BfsTables,
)
from raftproof.engine.bfs.shards import Shard
from raftproof.engine.result import Event, GlobalState
from raftproof.engine.semantics import may_lose
from raftproof.engine.tables.kernels import SUCCESSOR_COUNT
from raftproof.engine.tables.misses import new_misses
from raftproof.engine.tables.search import CHUNKS, Chunk, CompiledSearch
from raftproof.engine.tables.transitions import BrokenStepError
from raftproof.model import System

SHARDS = 8
"""A power of two: the shard of a state is the lowest bits of a hash."""

STATES_PER_CHUNK = 4096


class StateId(NamedTuple):
    """A visited state."""

    shard: int
    number: int
    """Its position in the shard. It changes once, when its level is sorted."""


class BfsSearch(CompiledSearch[BfsSuccessors]):
    """The `Engine` of the mode "bfs", without `recoverable` properties; `recovery` adds these."""

    mode = "bfs"

    def _prepare(self, system: System) -> None:
        self._inboxes = Inboxes(system.network, self.tables)
        self._choices = Choices(may_lose(system), self.tables, self._inboxes)
        self._outputs = [self._new_output(STATES_PER_CHUNK * 16) for _ in range(CHUNKS)]
        self._evaluated = 0  # the properties have seen the vectors below this number
        self._forget_states()

    def _forget_states(self) -> None:
        self.shards = [Shard(self._processes, self.budget.afford) for _ in range(SHARDS)]
        self.levels = [[0] * SHARDS]
        self.transitions = 0
        self.depth = 0

    # Statistics

    @property
    def states(self) -> int:
        """Number of visited states; with symmetry, the permutations of a state count once."""
        return sum(shard.states for shard in self.shards)

    @property
    def all_states(self) -> int:
        return sum(shard.all_states for shard in self.shards)

    @property
    def local_transitions(self) -> int:
        return self.tables.local_transitions if self.symmetry.is_used else self.semantics.local_transitions

    @property
    def local_states(self) -> int:
        """Number of distinct process states; with symmetry, including permutations."""
        stored_nodes = np.unique(self.vectors.rows[:, :-1])
        nodes = np.unique(self.tables.permuted_nodes.array[stored_nodes])
        return len({self.tables.nodes.values[node][1] for node in nodes})

    @property
    def _queued(self) -> int:
        """Number of states in the level that is being found."""
        return self.states - sum(self.levels[-1])

    # Levels

    def _search(self) -> None:
        vector = self._initial_vector()
        network = self._inboxes.network_with(self._initial_messages())
        # Every permutation leaves the initial state unchanged; `_initial_vector` has verified that.
        kernels.write_initial(vector, network, len(self.symmetry.permutations), self._outputs[0])
        self._absorb(self._outputs[:1])
        self._evaluate_new_vectors()
        if self.counterexample is None:
            self._explore_levels()

    def _explore_levels(self) -> None:
        while self._queued:
            depth = len(self.levels) - 1
            if depth == self.limits.max_depth:
                self.limit = Limit.at(LimitKind.DEPTH, self.limits.max_depth)
                return
            self.depth = depth
            self.levels.append([shard.states for shard in self.shards])
            self._sort_level()
            self.growth.on_level(self.local_vectors, self.states, depth, self._path_to_fullest)
            for batch in batches(self.levels[depth], self.levels[depth + 1]):
                self._explore_batch(batch)
                if self.counterexample is None:
                    self._evaluate_new_vectors()
                if self.counterexample is None:
                    self.limit = self.budget.limit_reached(self.states, self.transitions, depth, self._queued)
                if self.limit is not None or self.counterexample is not None:
                    return
        self.visited_all = True

    def after_loss(self) -> "BfsSearch":
        """Run and return a search of all behaviours after the loss of all messages in any visited state.

        It shares this search's tables. Its initial states are all vectors, each with an empty network.
        """
        search = copy(self)
        search._forget_states()
        search.visited_all = False
        search.limits = replace(self.limits, max_depth=None)
        search._absorb_all_vectors()
        search._explore_levels()
        return search

    def _absorb_all_vectors(self) -> None:
        """Add each vector with an empty network."""
        output = self._outputs[0]
        stabiliser_sizes = self.vectors.stabiliser_sizes
        for first in range(0, len(stabiliser_sizes), len(output.rows)):
            count = min(len(stabiliser_sizes) - first, len(output.rows))
            # Write one state, and repeat it. All have the same network, so the same hash and shard.
            kernels.write_initial(first, self._inboxes.network_with([]), len(self.symmetry.permutations), output)
            output.rows[:count] = output.rows[0]
            output.rows[:count, self._processes + ROW_VECTOR] = np.arange(first, first + count)
            output.rows[:count, self._processes + ROW_STABILISER] = stabiliser_sizes[first : first + count]
            output.hashes[:count] = output.hashes[0]
            output.by_shard[:count] = np.arange(count)
            output.shard_starts[:] *= count  # from 0, ..., 0, 1, ..., 1
            output.counts[SUCCESSOR_COUNT] = count
            self._absorb([output])

    # One batch

    def _expander(self) -> Callable[[Chunk, BfsSuccessors], None]:
        tables = BfsTables(
            local=self.tables.arrays(),
            inboxes=self._inboxes.arrays(),
            choices=self._choices.arrays(),
            vectors=self.vectors.arrays(),
        )

        def expand(chunk: Chunk, output: BfsSuccessors) -> None:
            shard = self.shards[chunk.shard].arrays()
            kernels.expand_states(shard.states, shard.networks, chunk.shard, chunk.states, tables, output)

        return expand

    def _sort_level(self) -> None:
        """States with the same vector read the same table entries, so sorting them helps the processor's cache."""
        starts = self.levels[self.depth]
        self._threads.map(
            lambda shard: self.shards[shard].sort(starts[shard]), range(SHARDS), self.states - sum(starts)
        )

    def _absorb(self, outputs: list[BfsSuccessors]) -> None:
        def absorb_into(shard: int) -> None:
            for output in outputs:
                self.shards[shard].absorb(shard, output, len(self.symmetry.permutations))

        self._threads.map(absorb_into, range(SHARDS), states=sum(output.counts[SUCCESSOR_COUNT] for output in outputs))

    def _new_output(self, size: int) -> BfsSuccessors:
        processes = self._processes
        scratch = BfsScratch(
            before=np.zeros(processes, np.int32),
            after=np.zeros(processes, np.int32),
            aligned=np.zeros(processes, np.int32),
            candidate=np.zeros(processes, np.int32),
            least=np.zeros(processes, np.int32),
            vector=np.zeros(processes + 1, np.int32),
            spans=np.zeros((BLOCK, processes), np.int64),
        )
        return BfsSuccessors(
            rows=np.zeros((size, processes + ROW_EXTRA_COLUMNS), np.int32),
            hashes=np.zeros(size, np.uint64),
            sources=np.zeros(size, np.int32),
            by_shard=np.zeros(size, np.int32),
            shard_starts=np.zeros(SHARDS + 1, np.int64),
            counts=np.zeros(2, np.int64),
            misses=new_misses(max_misses=STATES_PER_CHUNK * 4, max_deferred=STATES_PER_CHUNK),
            scratch=scratch,
        )

    # Violations

    def _evaluate_new_vectors(self) -> None:
        """Evaluate the properties on the vectors that are new since the last call; report a broken invariant."""
        depth = len(self.levels) - 1
        rows = self.vectors.rows[self._evaluated :]
        broken = self._evaluator.evaluate(rows, depth)
        if broken is None:
            self._evaluated += len(rows)
        else:
            self._report_at(broken.name, self._state_with(self._evaluated + broken.row), depth)

    def _state_with(self, vector: int) -> StateId:
        for shard_number, shard in enumerate(self.shards):
            states = np.flatnonzero(shard.vector_numbers() == vector)
            if len(states):
                return StateId(shard_number, int(states[0]))
        raise RuntimeError("no state has a vector: this is a bug in the checker")

    def _report_broken_step(self, error: BrokenStepError, deferred: list[Chunk]) -> None:
        pid, _ = self.tables.nodes.values[error.node]
        for shard, states in deferred:
            vectors = self.shards[shard].vector_numbers()[states]
            has_node = self.vectors.rows[vectors, pid] == error.node
            for number in states[has_node]:
                candidate = StateId(shard, int(number))
                successors = self.semantics.successors(self.state(candidate))
                if any(successor.event == Event(pid, error.input) for successor in successors):
                    self._report_at(error.name, candidate, self.depth)
                    return
        raise RuntimeError(f"no state has the step that violates {error.name!r}: this is a bug in the checker")

    def _report_at(self, name: str, target: StateId, depth: int) -> None:
        """Report the path to a state as the counterexample; for a property of steps, with one step more."""
        events, last = self.path_to(target, depth)
        longer = [[*events, successor.event] for successor in self.semantics.successors(last)]
        self._report(name, [events, *longer])

    # Paths

    def state(self, state: StateId) -> GlobalState:
        *network, vector = self.shards[state.shard].row(state.number)
        processes, ghost = self.tables.vector(self.vectors.rows[vector])
        return GlobalState(processes, self._inboxes.contents(network), ghost)

    def path_to(self, target: StateId, depth: int) -> tuple[list[Event], GlobalState]:
        """Return the events of a shortest path to a state of a depth, and its end: that state, or a permutation."""
        backwards = [target]
        for earlier in reversed(range(depth)):
            backwards.append(self._predecessor(backwards[-1], earlier))
        # Each stored state has its own permutation, so together they are not a behaviour. Execute the model from the
        # start, and take a step to any permutation of the next stored state.
        events = []
        current = self.semantics.initial()
        for stored in reversed(backwards[:-1]):
            wanted = self.state(stored)
            orbit = {self.symmetry.state(wanted, permutation) for permutation in self.symmetry.permutations}
            successor = next(each for each in self.semantics.successors(current) if each.state in orbit)
            assert successor.state is not None
            events.append(successor.event)
            current = successor.state
        return events, current

    def _predecessor(self, target: StateId, depth: int) -> StateId:
        """Find a state of a depth that leads to `target` in one step, by expanding that level again."""
        row = np.array(self.shards[target.shard].row(target.number), np.int32)
        for batch in batches(self.levels[depth], self.levels[depth + 1]):
            for chunk, output in zip(batch, self.expand(batch), strict=True):
                successors = output.rows[: output.counts[SUCCESSOR_COUNT], : len(row)]
                matches = np.flatnonzero((successors == row).all(axis=1))
                if len(matches):
                    return StateId(chunk.shard, int(chunk.states[output.sources[matches[0]]]))
        raise RuntimeError("a state has no predecessor: this is a bug in the checker")

    def _path_to_fullest(self) -> list[Event]:
        """Return the path to a state of the current level that has the most messages in flight."""
        starts = self.levels[self.depth]
        counts = [self.shards[shard].message_counts(starts[shard], self._inboxes.lengths) for shard in range(SHARDS)]
        fullest = max(range(SHARDS), key=lambda shard: counts[shard].max(initial=-1))
        events, _ = self.path_to(StateId(fullest, starts[fullest] + int(counts[fullest].argmax())), self.depth)
        return events


def batches(starts: list[int], stops: list[int]) -> Iterator[list[Chunk]]:
    """Yield the states from `starts[shard]` to `stops[shard]` of all shards, in batches of chunks.

    Each batch mixes chunks of all shards. Successors often stay in the shard of their source, so this gives every
    thread something to absorb.
    """
    longest = max(stop - start for start, stop in zip(starts, stops, strict=True))
    batch = []
    for offset in range(0, longest, STATES_PER_CHUNK):
        for shard in range(SHARDS):
            first = starts[shard] + offset
            if first < stops[shard]:
                batch.append(Chunk(shard, np.arange(first, min(first + STATES_PER_CHUNK, stops[shard]))))
            if len(batch) == CHUNKS:
                yield batch
                batch = []
    if batch:
        yield batch
