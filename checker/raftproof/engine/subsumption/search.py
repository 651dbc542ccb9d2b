"""The subsumption search: of the states that differ only in their networks, it keeps those with maximal networks.

A duplicating network never removes a message, so a state with more messages can do all that one with fewer can. Of
these three states with the same vector, the first is *subsumed* by the second, and is dropped:

    {vote}      {vote, append}      {vote, reject}

The search still reaches every vector, and no property reads the network. So the verdicts are those of a full
search. Such systems are called well-structured (Abdulla et al., "General decidability theorems for infinite-state
systems", LICS 1996).

Far more states are subsumed if messages that no longer matter do not count. The set of such messages is only a guess
(`relevance`), so the search runs in *rounds*. Each round starts from the initial state, and goes level by level. The
search ends with the first round whose guess is confirmed. A violation is real in any round.

`kernels` describes how one successor is processed, `tables.search` processes each batch, and docs/design/exploration.md
explains why the search is sound.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from itertools import count
from typing import NamedTuple

import numpy as np

from raftproof.budget import Limit, LimitError, LimitKind
from raftproof.engine.counterexamples import saturate
from raftproof.engine.result import Event
from raftproof.engine.subsumption import kernels
from raftproof.engine.subsumption.antichains import Antichains, Arrival
from raftproof.engine.subsumption.bit_kernels import WORD_BITS
from raftproof.engine.subsumption.effects import Effects
from raftproof.engine.subsumption.kernels import (
    NO_STATE,
    SHARDS,
    STATE_BITS,
    STATE_MASK,
    MessageBits,
    SubsumptionSuccessors,
    SubsumptionTables,
)
from raftproof.engine.subsumption.relevance import Relevance
from raftproof.engine.symmetry import Permutation, compose, inverse
from raftproof.engine.tables.columns import Array, Column, resized
from raftproof.engine.tables.kernels import SUCCESSOR_COUNT, UNKNOWN
from raftproof.engine.tables.miss_kernels import CacheMisses
from raftproof.engine.tables.misses import deferred_items, new_misses
from raftproof.engine.tables.search import CHUNKS, Chunk, CompiledSearch
from raftproof.engine.tables.transitions import BrokenStepError, Tables
from raftproof.errors import UsageError
from raftproof.model import Network, Property, System, Value

STATES_PER_BATCH = 2048

FIRST_GUESS_AT = 256
"""In the first round, the guess is renewed at this many kept states..."""

GUESS_AGAIN_FACTOR = 4
"""...and then whenever their number has grown by this factor."""

MAX_QUICK_ATTEMPTS = 100
"""Attempts to absorb one batch, after which each further attempt checks the limits."""

MAX_ATTEMPTS = 10_000
"""Attempts to absorb one batch, after which a search without `max_states` gives up."""


class Frontier(NamedTuple):
    """The states of one level, in the order of their expansion, as two arrays of equal length."""

    shards: Array
    states: Array


class Pending(NamedTuple):
    """Successors in one buffer that one shard has yet to absorb."""

    shard: int
    output: int
    """The position of the buffer in `_outputs`. Widening replaces the buffers, so this is not the buffer itself."""
    successors: Array


class SubsumptionSearch(CompiledSearch[SubsumptionSuccessors]):
    """The `Engine` of the mode "subsumption"."""

    mode = "subsumption"

    all_states = None
    """The number of states including permutations; unknown in this search."""

    def _prepare(self, system: System) -> None:
        refuse_unless_valid(system, self.monitor.properties, "subsumption")
        self.rounds = 0
        self._effects = Effects(self.tables)
        self._relevance = Relevance(self.tables, self._effects, self._threads)
        self._is_evaluated = Column(dtype=np.bool_)  # [vector] -> whether the properties have seen it
        self._words = 1  # of an inbox
        self._forget_states()

    def _forget_states(self) -> None:
        """Prepare a new round. The tables stay, so the model is not called again for the same arguments."""
        self._shards = [Antichains(self._processes, self._words, self.budget.afford) for _ in range(SHARDS)]
        self._outputs = [self._new_output(4 * STATES_PER_BATCH) for _ in range(CHUNKS)]
        self._level_starts = [0] * SHARDS  # by shard: its first state of the level that is being found
        self.transitions = 0
        self.depth = 0
        self.stuck = 0

    # Results

    @property
    def states(self) -> int:
        return sum(shard.maximal_count for shard in self._shards)

    @property
    def local_transitions(self) -> int:
        """Number of distinct (process state, input) pairs executed, including in advance."""
        return self.tables.local_transitions + self._effects.executed

    @property
    def local_states(self) -> int:
        """Number of distinct process states; with symmetry, including permutations."""
        return len({state for _, state in self.tables.nodes.values})

    @property
    def probed_once(self) -> Sequence[tuple[int, Value, Value]]:
        return self._effects.probed_once

    def configurations(self) -> Iterator[tuple[tuple[Value, ...], Value]]:
        """Yield the process states and ghost of each vector; with symmetry, one per orbit."""
        return map(self.tables.vector, self.vectors.rows)

    # Rounds and levels

    def _search(self) -> None:
        while not (self.visited_all or self.limit or self.counterexample):
            self._explore_round()

    def _explore_round(self) -> None:
        """Explore everything once, and set `visited_all` if the guess is confirmed."""
        self.rounds += 1
        self.budget.round = self.rounds
        self._forget_states()
        if self._relevance.is_stale():
            self._relevance.renew()
        next_guess_at = FIRST_GUESS_AT
        has_one_guess = True
        self._absorb_initial_state()
        for depth in count():
            self.depth = depth
            frontier = self._next_frontier()
            if self.counterexample or not len(frontier.states):
                break
            if depth == self.limits.max_depth:
                self.limit = Limit.at(LimitKind.DEPTH, depth)
            for batch in batches(frontier):
                if self.limit is None:
                    queued = sum(map(len, self._shards)) - sum(self._level_starts)
                    self.limit = self.budget.limit_reached(self.states, self.transitions, depth, queued)
                if self.limit or self.counterexample:
                    return
                # Earlier batches may have subsumed some of these states.
                self._explore_batch([Chunk(shard, self._shards[shard].maximal(states)) for shard, states in batch])
                # The first guess knows no step, and ignores no message. A whole round with it would be too large.
                if self.rounds == 1 and self.states >= next_guess_at and self._relevance.is_stale():
                    self._relevance.renew()
                    has_one_guess = False
                    next_guess_at = GUESS_AGAIN_FACTOR * self.states
        self.depth -= 1  # the last level was empty
        # Only the current guess can be confirmed, so a round that used several does not count.
        if has_one_guess and not self.counterexample:
            self.visited_all = not self._relevance.is_stale() or self._relevance.confirm()

    def _absorb_initial_state(self) -> None:
        vector = self._initial_vector()
        messages = self._initial_messages()
        bits = self._subsumption_tables().message_bits.bits[messages]
        output = self._outputs[0]
        output.vectors[0] = vector
        output.networks[0] = 0
        for bit in bits.tolist():
            output.networks[0, bit // WORD_BITS] |= np.uint64(1 << (bit % WORD_BITS))
        output.sources[0] = NO_STATE
        output.counts[SUCCESSOR_COUNT] = 1
        self.tables.depth = 0
        self._absorb([output])

    def _next_frontier(self) -> Frontier:
        """Return the maximal states that are new since the last call.

        Those with the most messages come first: their successors are the most likely to subsume others.
        """
        shards = []
        states = []
        sizes = []
        for number, shard in enumerate(self._shards):
            new = shard.maximal(np.arange(self._level_starts[number], len(shard)))
            self._level_starts[number] = len(shard)
            shards.append(np.full(len(new), number))
            states.append(new)
            sizes.append(shard.closure_sizes(new).astype(np.int64))
        order = np.argsort(-np.concatenate(sizes), kind="stable")
        return Frontier(np.concatenate(shards)[order], np.concatenate(states)[order])

    # Expanding

    def _subsumption_tables(self) -> SubsumptionTables:
        """Return all tables for kernels. First widen the networks, if new messages have no bit yet."""
        needed_words = math.ceil(self.tables.max_places / WORD_BITS)
        if needed_words > self._words:
            self._widen(needed_words + needed_words // 2)
        return SubsumptionTables(
            local=self.tables.arrays(),
            vectors=self.vectors.arrays(),
            message_bits=message_bits(self.tables, self._words),
            relevance=self._relevance.arrays(),
        )

    def _widen(self, words: int) -> None:
        self._relevance.widen(words)
        for shard in self._shards:
            shard.widen(words)
        for number, output in enumerate(self._outputs):
            self._outputs[number] = output._replace(networks=widened(output.networks, self._processes, words))
        self._words = words

    def _expander(self) -> Callable[[Chunk, SubsumptionSuccessors], None]:
        tables = self._subsumption_tables()

        def expand(chunk: Chunk, output: SubsumptionSuccessors) -> None:
            network = np.zeros(self._processes * self._words, np.uint64)
            kernels.expand_kept(self._shards[chunk.shard].arrays, chunk.shard, chunk.states, tables, output, network)

        return expand

    def _new_output(self, size: int) -> SubsumptionSuccessors:
        return SubsumptionSuccessors(
            vectors=np.zeros(size, np.int32),
            networks=np.zeros((size, self._processes * self._words), np.uint64),
            sources=np.zeros(size, np.int64),
            steps=np.zeros(size, np.int32),
            permutations=np.zeros(size, np.int32),
            counts=np.zeros(2, np.int64),
            misses=new_misses(max_misses=4 * STATES_PER_BATCH, max_deferred=STATES_PER_BATCH),
        )

    # Absorbing

    def _absorb(self, outputs: list[SubsumptionSuccessors]) -> None:
        """Keep the maximal successors, and evaluate the properties on their vectors.

        Unlike in the BFS, absorbing has cache misses of its own: it takes the steps that only send.
        """
        owners = [output.vectors[: output.counts[SUCCESSOR_COUNT]] % SHARDS for output in outputs]
        pending = []
        for shard in range(SHARDS):
            pending += [Pending(shard, number, np.flatnonzero(owner == shard)) for number, owner in enumerate(owners)]
        for attempt in count(1):
            pending = [part for part in pending if len(part.successors)]
            if self.counterexample or not pending:
                break
            if attempt > MAX_QUICK_ATTEMPTS:
                self._limit_replies(attempt)
            pending = self._try_to_absorb(pending)
        if not self.counterexample:
            self._evaluate_new_vectors()

    def _try_to_absorb(self, pending: list[Pending]) -> list[Pending]:
        """Absorb successors, resolve the misses, and return the successors that were deferred."""
        tables = self._subsumption_tables()
        attempts: list[tuple[Pending, CacheMisses]] = []
        for part in pending:
            size = len(part.successors)
            attempts.append((part, new_misses(max_misses=4 * size + 16, max_deferred=size)))

        def absorb_into(shard: int) -> None:
            for part, misses in attempts:
                if part.shard == shard:
                    self._shards[shard].absorb(part.successors, self._outputs[part.output], tables, misses)

        self._threads.map(absorb_into, range(SHARDS), states=sum(len(part.successors) for part in pending))
        deferred = [part._replace(successors=deferred_items(misses)) for part, misses in attempts]
        try:
            self.tables.resolve(misses for _, misses in attempts)
        except BrokenStepError as error:
            self._report_step_after(error, list(self._arrivals_of(deferred)))
        return deferred

    def _limit_replies(self, attempt: int) -> None:
        """Check the limits while replies cause new replies, perhaps forever. Raises LimitError."""
        self.budget.require_within_limits(self.states + attempt, self.transitions, self.depth, 0)
        if attempt > MAX_ATTEMPTS and self.limits.max_states is None:
            text = "the set of messages keeps growing while no process changes: bound your resends"
            raise LimitError(Limit(LimitKind.GROWING_NETWORK, text))

    # Violations

    def _evaluate_new_vectors(self) -> None:
        vectors = np.unique(np.concatenate([shard.new_vectors() for shard in self._shards]))
        self._is_evaluated.reserve(len(self.vectors))
        vectors = vectors[~self._is_evaluated.array[vectors]]
        self._is_evaluated.array[vectors] = True
        broken = self._evaluator.evaluate(self.vectors.rows[vectors], self.tables.depth)
        if broken is not None:
            vector = int(vectors[broken.row])
            shard = self._shards[vector % SHARDS]
            events, _ = self._path_to(shard.arrival(shard.first_state_of(vector)))
            self._report(broken.name, [events])

    def _report_broken_step(self, error: BrokenStepError, deferred: list[Chunk]) -> None:
        arrivals = []
        for shard, states in deferred:
            arrivals += [self._shards[shard].arrival(state) for state in states]
        self._report_step_after(error, arrivals)

    def _report_step_after(self, error: BrokenStepError, arrivals: list[Arrival]) -> None:
        """Report a violating step, which is possible in one of these states.

        If one of them breaks an invariant itself, report that instead: the step is only a consequence.
        """
        vectors = np.array([arrival.vector for arrival in arrivals])
        broken = self._evaluator.evaluate(self.vectors.rows[vectors], self.tables.depth)
        if broken is not None:
            events, _ = self._path_to(arrivals[broken.row])
            self._report(broken.name, [events])
            return
        pid, _ = self.tables.nodes.values[error.node]

        def candidates() -> Iterator[list[Event]]:
            for arrival in arrivals:
                if self.vectors.rows[arrival.vector, pid] == error.node:
                    events, names = self._path_to(arrival)
                    yield self._followed_by(events, Event(pid, error.input), names)

        self._report(error.name, candidates())

    def _arrivals_of(self, pending: list[Pending]) -> Iterator[Arrival]:
        for part in pending:
            output = self._outputs[part.output]
            for successor in part.successors:
                yield Arrival(
                    vector=int(output.vectors[successor]),
                    parent=int(output.sources[successor]),
                    step=int(output.steps[successor]),
                    permutation=int(output.permutations[successor]),
                )

    def _path_to(self, arrival: Arrival) -> tuple[list[Event], Permutation]:
        """Return the events that lead to a state, and the permutation from its stored names to those of the events.

        The search permuted the state after each step. A behaviour keeps its names, so these permutations are undone.
        """
        backwards = []
        while arrival.parent != NO_STATE:
            backwards.append(arrival)
            arrival = self._shards[arrival.parent >> STATE_BITS].arrival(arrival.parent & STATE_MASK)
        events: list[Event] = []
        names = self.symmetry.permutations[0]
        for arrival in reversed(backwards):
            executed = self.tables.executed(arrival.step)
            events = self._followed_by(events, Event(executed.pid, executed.input), names)
            names = compose(names, inverse(self.symmetry.permutations[arrival.permutation]))
        return events, names

    def _followed_by(self, events: list[Event], event: Event, names: Permutation) -> list[Event]:
        """Append an event, after all steps that only send: the search does not record those."""
        return [*saturate(self.semantics, events), self.symmetry.event(event, names)]


def batches(frontier: Frontier) -> Iterator[list[Chunk]]:
    """Yield the states in batches, each with at most one chunk per shard."""
    for first in range(0, len(frontier.states), STATES_PER_BATCH):
        shards = frontier.shards[first : first + STATES_PER_BATCH]
        states = frontier.states[first : first + STATES_PER_BATCH]
        yield [Chunk(shard, states[shards == shard]) for shard in np.unique(shards).tolist()]


def message_bits(tables: Tables, words: int) -> MessageBits:
    """Return the bit of each known message, in networks with `words` words for each receiver."""
    message_count = len(tables.messages)
    inbox_bits = words * WORD_BITS
    bits = tables.receivers.array[:message_count] * inbox_bits + tables.places.array[:message_count]
    messages = np.full(len(tables.semantics.system.processes) * inbox_bits, UNKNOWN, np.int32)
    messages[bits] = np.arange(message_count)
    return MessageBits(bits, messages, tables.permuted_messages.array)


def widened(networks: Array, processes: int, words: int) -> Array:
    """Return the same networks with more words for each receiver."""
    rows = len(networks)
    inboxes = networks.reshape(rows, processes, -1)
    return resized(inboxes, (rows, processes, words)).reshape(rows, -1)


def refuse_unless_valid(system: System, properties: Sequence[Property], mode: str) -> None:
    """Raise UsageError if a mode that skips states cannot check this system or these properties."""
    if system.network is not Network.DUPLICATING:
        raise UsageError(
            f'{mode} mode needs a network whose messages never go away, not {system.network.value}; use mode="bfs"'
        )
    for checked in properties:
        if checked.kind.needs_all_states:
            raise UsageError(f'{mode} mode cannot decide {checked.name!r} ({checked.kind.value}); use mode="bfs"')
