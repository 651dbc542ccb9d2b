"""The BFS: visits every state, breadth first, in compiled code, on all cores.

A state is a pair of numbers: its vector and its network. Each of these is stored once (tree compression, as in
SPIN's COLLAPSE and in LTSmin). `kernels` explains the details, and `batches` how threads share the work.

There is no separate queue. Each shard lists its states in the order of their discovery, so a level is a range in each
list. `levels[d][shard]` is where the states of depth d start. With two shards:

    levels = [[0, 0], [1, 0], [3, 2]]     depth 0: state 0 of shard 0
                                          depth 1: states 1 and 2 of shard 0, states 0 and 1 of shard 1
                                          depth 2: all later states; they are being found

States have no pointers to their parents either, which saves memory in every search. The path to a violation is found
afterwards, by expanding the earlier levels again.
"""

import logging
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import chain
from typing import NamedTuple

import numpy as np

from raftproof.checking.engine.audit.determinism import Answers
from raftproof.checking.engine.audit.network_growth import GrowthDetector
from raftproof.checking.engine.audit.symmetry_check import verify_symmetric
from raftproof.checking.engine.bfs import kernels
from raftproof.checking.engine.bfs.batches import CHUNKS, STATES_PER_CHUNK, Buffers, Chunk, Threads
from raftproof.checking.engine.bfs.inboxes import Choices, Inboxes
from raftproof.checking.engine.bfs.kernels import (
    LISTED_COUNT,
    NETWORK,
    SHARDS,
    SOURCE,
    STUCK_COUNT,
    SUCCESSOR_COUNT,
    BfsOutput,
    BfsTables,
)
from raftproof.checking.engine.bfs.shards import Shard
from raftproof.checking.engine.counterexamples import counterexample, renamed_behaviours
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.jit.cache import claim_announcement
from raftproof.checking.engine.jit.kernel import interpreting
from raftproof.checking.engine.normal_forms import NormalForms
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.result import MANY_NETWORKS, Counterexample, Event, GiveUpReason, GlobalState
from raftproof.checking.engine.semantics import Semantics, may_lose
from raftproof.checking.engine.shrinking import shrink_behaviour
from raftproof.checking.engine.symmetry import MAX_COMPILED_PERMUTATIONS, Symmetry
from raftproof.checking.engine.tables.cache_misses import deferred_items, keys_by_kind
from raftproof.checking.engine.tables.evaluator import VectorEvaluator
from raftproof.checking.engine.tables.kernels import UNKNOWN, VECTOR
from raftproof.checking.engine.tables.miss_kernels import DEFERRED_COUNT
from raftproof.checking.engine.tables.transitions import BrokenStepError, Tables
from raftproof.checking.engine.tables.vectors import Vectors
from raftproof.common.resource_limits import Budget, Limit, LimitKind
from raftproof.model import Property, System, Value


class StateId(NamedTuple):
    """A visited state."""

    shard: int
    number: int
    """The state's position in the shard. The position changes once, when the state's level is sorted."""


class BfsSearch:
    """The `Engine` of the mode "bfs"."""

    def __init__(self, system: System, properties: Sequence[Property], options: SearchOptions) -> None:
        self.semantics = Semantics(system)
        self.monitor = Monitor(properties)
        self.symmetry = Symmetry(system, options.symmetry, MAX_COMPILED_PERMUTATIONS)
        self.limits = options.limits
        self.budget = Budget(options.limits, options.progress)
        self.growth = GrowthDetector(self.semantics, options.limits)
        self.tables = Tables(self.semantics, self.symmetry, self.monitor)
        self.vectors = Vectors(self.tables)
        self.levels = [[0] * SHARDS]
        self.transitions = 0
        self.depth = 0
        self.stuck = 0
        self.limit: Limit | None = None
        self.visited_all = False
        self.counterexample: Counterexample | None = None
        self.give_up_reason: GiveUpReason | None = None
        self._processes = len(system.processes)
        self._evaluator = VectorEvaluator(self.tables, self.vectors, self.monitor, self.budget.require_time_left)
        self._tells_names_apart = self.monitor.steps_tell_names_apart
        self._threads = Threads(options.workers)
        self._options = options
        self._max_networks = options.max_networks_per_vector
        self._deferred_limit: Limit | None = None
        with interpreting():  # compile nothing until `run` has announced the compilation
            self._inboxes = Inboxes(system.network, self.tables)
            self._choices = Choices(may_lose(system), self.tables, self._inboxes)
            self._buffers = Buffers(self._processes, STATES_PER_CHUNK * 4)
            self.shards = [Shard(self._processes, self.budget.afford) for _ in range(SHARDS)]

    def run(self) -> None:
        """Explore until everything is visited, a property is violated, or a limit is reached.

        After KeyboardInterrupt, LimitError or MemoryError, the results so far can still be read.
        """
        if (announcement := claim_announcement()) and not self.budget.note(announcement):
            logging.getLogger("raftproof").warning("raftproof: %s", announcement)
        if self.limit is None:
            with closing(self._threads):
                self._search()
        if self._max_networks and self.limit and self.limit.kind in (LimitKind.STATES, LimitKind.DEPTH):
            # A search that merges states may finish within the same limit.
            self.give_up_reason = GiveUpReason(f"bfs mode has reached {self.limit}")
            self._deferred_limit, self.limit = self.limit, None

    def persevere(self) -> None:
        """Prepare a search that has given up to continue, this time until it has a verdict or reaches a limit."""
        self._max_networks = None
        self.give_up_reason = None
        self.limit = self._deferred_limit
        self._threads = Threads(self._options.workers)

    # Results; `Engine` documents them

    @property
    def local_vectors(self) -> int:
        return int(self.vectors.orbit_sizes().sum())

    @property
    def uses_symmetry(self) -> bool:
        return self.symmetry.is_used

    @property
    def evaluated_steps(self) -> Collection[tuple[int, Value, Value]]:
        return self.tables.monitor.evaluated_steps

    @property
    def warning(self) -> str | None:
        return self.growth.warning

    def fingerprints(self) -> bytes:
        return self.vectors.fingerprints()

    def verify_symmetry(self) -> None:
        verify_symmetric(self.semantics, self.symmetry, self.answers(), self.budget.require_time_left)

    def answers(self) -> Answers:
        return self.tables.calls()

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
        numbering = self.tables.local_states
        local_states = np.unique(self.vectors.rows[:, :-1]).tolist()
        if self.symmetry.is_used:
            representatives = {numbering.origin(local_state)[0] for local_state in local_states}
            local_states = chain.from_iterable(map(numbering.orbit, representatives))
        return len({numbering.values[local_state][1] for local_state in local_states})

    @property
    def _queued(self) -> int:
        """The number of states found so far for the next level of the search."""
        return self.states - sum(self.levels[-1])

    # Levels

    def _search(self) -> None:
        if not self.states:
            self._store_initial_state()
        if self.counterexample is None:
            self._explore_levels()

    def _store_initial_state(self) -> None:
        initial = self.semantics.initial()
        self.symmetry.verify_initial(initial)  # so every permutation leaves the initial state unchanged
        local_states = [self.tables.local_state(pid, state) for pid, state in enumerate(initial.processes)]
        vector = self.vectors.number_initial([*local_states, self.tables.ghost(initial.ghost)])
        network = self._inboxes.network_with(list(map(self.tables.message, self.semantics.initial_messages)))
        kernels.write_initial(vector, network, self.symmetry.count, self._buffers.outputs[0].successors)
        self._absorb(chunks=1, successors=1)
        self._evaluate_new_vectors()

    @property
    def _has_many_networks(self) -> bool:
        """Whether so many states share a vector that merging them should be faster, even in plain Python."""
        is_large = self.transitions > (self._options.max_events or 0)
        return bool(self._max_networks and is_large and self.states > self._max_networks * len(self.vectors))

    def _explore_levels(self) -> None:
        while self._queued:
            depth = len(self.levels) - 1
            if depth == self.limits.max_depth:
                self.limit = Limit.at(LimitKind.DEPTH, self.limits.max_depth)
                return
            if self._has_many_networks:
                self.give_up_reason = MANY_NETWORKS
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
        self._evaluator.evaluate_postponed()
        if self._tells_names_apart and not self.semantics.system.audit:  # otherwise `check` does this
            self.verify_symmetry()
        self.visited_all = True

    # One batch

    def _explore_batch(self, batch: list[Chunk]) -> None:
        """Expand a batch of states and store their successors, retrying states after their cache misses are filled."""
        self.tables.depth = self.depth + 1
        self.vectors.limit_cached_moves(self.states)
        while batch and not self.counterexample:
            outputs = self.expand(batch)
            deferred = [
                Chunk(chunk.shard, deferred_items(output.misses))
                for chunk, output in zip(batch, outputs, strict=True)
                if output.misses.counts[DEFERRED_COUNT]
            ]
            missed = keys_by_kind(output.misses for output in outputs) if deferred else {}
            self._finish_successors(batch, outputs)
            counts = self._buffers.successors.counts[: len(batch)].sum(axis=0).tolist()
            self.transitions += counts[SUCCESSOR_COUNT]
            self.stuck += counts[STUCK_COUNT]
            self._absorb(len(batch), counts[SUCCESSOR_COUNT])
            try:
                self.tables.resolve(missed)
            except BrokenStepError as error:
                self._report_broken_step(error, deferred)
            batch = deferred

    def _arrays(self) -> BfsTables:
        return BfsTables(self.tables.arrays(), self._inboxes.arrays(), self._choices.arrays(), self.vectors.arrays())

    def expand(self, batch: list[Chunk]) -> list[BfsOutput]:
        """Return the output of each chunk, which `_finish_successors` must complete. The next call overwrites them."""
        tables = self._arrays()
        overflowed = []

        def expand_chunk(number: int) -> None:
            chunk = batch[number]
            shard = self.shards[chunk.shard].arrays()
            output = self._buffers.outputs[number]
            if not kernels.expand_states(shard.states, shard.networks, chunk.shard, chunk.states, tables, output):
                overflowed.append(number)

        while True:
            self._threads.run(expand_chunk, range(len(batch)), states=sum(len(chunk.states) for chunk in batch))
            if not overflowed:
                return self._buffers.outputs[: len(batch)]
            # A kernel cannot grow its buffer. Expanding changes no table, so it can simply start again.
            overflowed.clear()
            self._buffers = Buffers(self._processes, self._buffers.size * 3 // 2 + 1)

    def _finish_successors(self, batch: list[Chunk], outputs: list[BfsOutput]) -> None:
        """Give each successor its vector, and with symmetry its canonical network. This overwrites the cache misses."""
        for output in outputs:
            self.vectors.add_moves(output.moves, int(output.successors.counts[LISTED_COUNT]))
        if not self.symmetry.is_used:
            return
        unfinished = set(range(len(batch)))

        def canonicalise(tables: BfsTables, number: int) -> None:
            networks = self.shards[batch[number].shard].arrays().networks
            if kernels.canonicalise_networks(networks, tables, outputs[number]):
                unfinished.remove(number)

        while True:
            successors = sum(outputs[number].successors.counts[SUCCESSOR_COUNT] for number in unfinished)
            self._threads.run(partial(canonicalise, self._arrays()), unfinished, successors)
            if not unfinished:
                return
            self.tables.resolve(keys_by_kind(outputs[number].misses for number in unfinished))

    def _sort_level(self) -> None:
        """Sort the current level by vector, so that consecutive states read table entries that are already cached."""
        starts = self.levels[self.depth]
        self._threads.run(
            lambda shard: self.shards[shard].sort(starts[shard]), range(SHARDS), self.states - sum(starts)
        )

    def _absorb(self, chunks: int, successors: int) -> None:
        def absorb_into(shard: int) -> None:
            self.shards[shard].absorb(shard, self._buffers.successors, chunks, self.symmetry.count)

        if successors:
            self._threads.run(absorb_into, range(SHARDS), successors)

    # Violations

    def _evaluate_new_vectors(self) -> None:
        """Evaluate the properties on the vectors that are new since the last call; report a broken invariant."""
        depth = len(self.levels) - 1
        if broken := self._evaluator.evaluate_new_vectors(depth):
            self._report_at(broken.name, self._state_with(broken.vector), depth)

    def _state_with(self, vector: int) -> StateId:
        for shard_number, shard in enumerate(self.shards):
            states = np.flatnonzero(shard.vector_numbers() == vector)
            if len(states):
                return StateId(shard_number, int(states[0]))
        raise RuntimeError("no stored state has the vector that was looked up: this is a bug in the checker")

    def _report_broken_step(self, error: BrokenStepError, deferred: list[Chunk]) -> None:
        """Find a deferred state in which the violating step is enabled, and report the path through that step."""
        pid, _ = self.tables.local_states.values[error.local_state]
        for shard, states in deferred:
            vectors = self.shards[shard].vector_numbers()[states]
            has_local_state = self.vectors.rows[vectors, pid] == error.local_state
            for number in states[has_local_state]:
                candidate = StateId(shard, int(number))
                successors = self.semantics.successors(self.state(candidate))
                if any(successor.event == Event(pid, error.input) for successor in successors):
                    self._report_at(error.name, candidate, self.depth)
                    return
        raise self._replay_error(f"no stored state enables the step that violates {error.name!r}")

    def _report_at(self, name: str, target: StateId, depth: int) -> None:
        """Report the path to a state as the counterexample. For a step property, the violating step is appended."""
        events, last = self.path_to(target, depth)
        longer = [[*events, successor.event] for successor in self.semantics.successors(last)]
        self._report(name, [events, *longer])

    def _report(self, name: str, candidates: Iterable[list[Event]]) -> None:
        """Shrink the first candidate path that violates the property `name`, and record it as the counterexample.

        The search knows its states only up to symmetry, so a path may violate the property only after its processes are
        renamed. Each candidate is therefore tried under other names too.
        """
        for events in candidates:
            for permuted in renamed_behaviours(self.semantics, self.symmetry, self.monitor.properties, name, events):
                shrunk = shrink_behaviour(self.semantics, self.monitor.properties, name, permuted)
                if shrunk is not None:
                    self.counterexample = counterexample(self.semantics, name, shrunk)
                    return
        raise self._replay_error(f"the counterexample does not violate {name!r} when replayed")

    def _replay_error(self, text: str) -> RuntimeError:
        """Return the error for a stored path that the model does not repeat, unless a false symmetry explains it."""
        self.verify_symmetry()
        return RuntimeError(f"{text}: this is a bug in the checker")

    # Paths

    def state(self, state: StateId) -> GlobalState:
        *network, vector = self.shards[state.shard].row(state.number)
        processes, ghost = self.tables.vector(self.vectors.rows[vector])
        return GlobalState(processes, self._inboxes.contents(network), ghost)

    def path_to(self, target: StateId, depth: int) -> tuple[list[Event], GlobalState]:
        """Return the events of a shortest path to `target`, which lies at `depth`, and the state that they lead to.

        With symmetry, that state may be a permutation of `target`.
        """
        backwards = [target]
        for earlier in reversed(range(depth)):
            backwards.append(self._predecessor(backwards[-1], earlier))
        # Each stored state has its own permutation, so together they are not a behaviour. Execute the model from the
        # start, and take a step to any permutation of the next stored state.
        events = []
        current = self.semantics.initial()
        for stored in reversed(backwards[:-1]):
            event, current = self._step_towards(current, self.state(stored))
            events.append(event)
        return events, current

    def _step_towards(self, current: GlobalState, wanted: GlobalState) -> tuple[Event, GlobalState]:
        """Return an event that leads from a state to a permutation of `wanted`, and the state after that event."""
        forms = NormalForms(self.symmetry, self.symmetry.state, self.tables.colours)
        forms.add(forms.sort(wanted))
        for event, _, state, _ in self.semantics.successors(current):
            if state is not None and forms.find(forms.sort(state)) is not None:
                return event, state
        raise self._replay_error("no step leads to the next stored state")

    def _predecessor(self, target: StateId, depth: int) -> StateId:
        """Return a state at `depth` that leads to `target` in one step, by expanding that level again."""
        *network, vector = self.shards[target.shard].row(target.number)
        for batch in batches(self.levels[depth], self.levels[depth + 1]):
            outputs = self.expand(batch)
            self._finish_successors(batch, outputs)
            for chunk, (successors, *_) in zip(batch, outputs, strict=True):
                rows = successors.rows[: successors.counts[SUCCESSOR_COUNT]]
                candidates = np.flatnonzero(rows[:, VECTOR] == vector)
                numbers = rows[candidates, NETWORK]
                unchanged = self.shards[chunk.shard].arrays().networks[numbers]
                networks = np.where((numbers == UNKNOWN)[:, None], successors.networks[candidates], unchanged)
                matches = candidates[(networks == network).all(axis=1)]
                if len(matches):
                    return StateId(chunk.shard, int(chunk.states[rows[matches[0], SOURCE]]))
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
