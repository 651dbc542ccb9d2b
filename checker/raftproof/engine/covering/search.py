"""The covering search: keeps only states with maximal networks; see docs/design/exploration.md.

Such systems are called well-structured (Abdulla et al., "General decidability theorems for infinite-state systems",
LICS 1996). Batches and shards do not depend on the number of threads, so results do not either.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import count
from typing import NamedTuple

import numpy as np

from raftproof.budget import LimitError
from raftproof.engine.counterexamples import saturate
from raftproof.engine.covering import kernels
from raftproof.engine.covering.kernels import SHARDS
from raftproof.engine.covering.relevance import Effects, Relevance
from raftproof.engine.result import Event
from raftproof.engine.symmetry import Permutation, compose, inverse
from raftproof.engine.tables.columns import Array, Column, questions, resized, waiting, with_room
from raftproof.engine.tables.kernels import CacheMisses
from raftproof.engine.tables.row_kernels import EMPTY, WORD, fill_slots
from raftproof.engine.tables.search import CHUNKS, Chunk, CompiledSearch
from raftproof.engine.tables.transitions import BrokenStepError
from raftproof.errors import UsageError
from raftproof.model import Network, Property, System, Value

CHUNK = 512
"""States per chunk."""

FIRST_GUESS_AT = 256
GUESS_AGAIN = 4
"""Guess relevance first at this many kept states, then at every growth by this factor."""

MAX_QUICK_ATTEMPTS, MAX_ATTEMPTS = 100, 10_000
"""Rounds of questions about one batch, after which the limits are checked, and after which the search gives up."""

NOWHERE = -1

GROWTH = 1.5


class Place(NamedTuple):
    """A state found by the search: its combination, and the parent (shard << 40 | state), step and renaming."""

    combination: int
    parent: int
    step: int
    renaming: int


class Antichains:
    """The uncovered states of each combination in one shard.

    A network has `words` words per process. `afford` is called with the number of bytes before arrays grow.
    """

    def __init__(self, processes: int, words: int, afford: Callable[[int], None]) -> None:
        self._processes, self._afford = processes, afford
        self._heads: Array = np.full(64, kernels.NOBODY, np.int32)
        self._counts = np.zeros(3, np.int64)
        self._told = 0
        self.columns = {
            name: np.zeros(64, dtype)
            for name, dtype in (
                ("nexts", np.int32),
                ("combinations", np.int32),
                ("parents", np.int64),
                ("steps", np.int32),
                ("renamings", np.int32),
                ("covered", np.uint8),
            )
        }
        self.columns |= {name: np.zeros((64, processes), np.int32) for name in ("networks", "closures")}
        self._inboxes: Array = np.zeros((64, words), np.uint64)
        self._slots: Array = np.full(128, EMPTY, np.int32)
        self._work = scratch(processes, words)

    def __len__(self) -> int:
        """Number of states ever kept."""
        return int(self._counts[0])

    @property
    def uncovered(self) -> int:
        return int(self._counts[0] - self._counts[1])

    def arrays(self) -> kernels.Kept:
        return kernels.Kept(
            heads=self._heads, counts=self._counts, inboxes=self._inboxes, slots=self._slots, **self.columns
        )

    def since(self, first: int) -> tuple[Array, Array]:
        """Return the uncovered states from `first` on, and their numbers of messages in flight."""
        states = first + np.flatnonzero(self.columns["covered"][first : len(self)] == 0)
        sizes = np.bitwise_count(self._inboxes[: self._counts[2]]).sum(axis=1)
        return states, sizes[self.columns["closures"][states]].sum(axis=1)

    def is_covered(self, states: Array) -> Array:
        covered: Array = self.columns["covered"][states] != 0
        return covered

    def new_combinations(self) -> Array:
        """Return the combinations of all states kept since the last call."""
        combinations: Array = self.columns["combinations"][self._told : len(self)].copy()
        self._told = len(self)
        return combinations

    def place(self, state: int) -> Place:
        return Place(*(int(self.columns[name][state]) for name in ("combinations", "parents", "steps", "renamings")))

    def absorb(self, todo: Array, output: kernels.Output, model: kernels.Model, asked: CacheMisses) -> None:
        """Keep the uncovered rows of an output; rows with missing answers wait in `asked`."""
        combinations = 1 + model.combinations.ties.size // kernels.SHARDS
        self._heads = with_room(self._heads, combinations, fill=kernels.NOBODY)
        done = 0
        while done < len(todo):
            done = kernels.absorb(self.arrays(), todo, done, output, model, self._work, asked)
            if done < len(todo):
                self._grow()

    def _grow(self) -> None:
        if len(self) < len(self.columns["steps"]):
            self._resize_inboxes(int(len(self._inboxes) * GROWTH), self._inboxes.shape[1])
            return
        self._afford(int(sum(column.nbytes for column in self.columns.values()) * (GROWTH - 1)))
        for column in self.columns.values():
            column.resize((int(len(column) * GROWTH), *column.shape[1:]), refcheck=False)

    def _resize_inboxes(self, rows: int, words: int) -> None:
        self._afford(rows * words * self._inboxes.itemsize)
        self._inboxes, self._slots = resized(self._inboxes, (rows, words)), np.full(2 * rows, EMPTY, np.int32)
        fill_slots(self._inboxes, self._slots, int(self._counts[2]))

    def widen(self, words: int) -> None:
        self._resize_inboxes(len(self._inboxes), words)
        self._work = scratch(self._processes, words)


def widened(networks: Array, processes: int, words: int) -> Array:
    rows = len(networks)
    wide = resized(networks.reshape(rows, processes, -1), (rows, processes, words))
    return wide.reshape(rows, -1)


def scratch(processes: int, words: int) -> kernels.Work:
    network, closure, renamed = (np.zeros(processes * words, np.uint64) for _ in range(3))
    return kernels.Work(network, closure, renamed, np.zeros(processes + 1, np.int32))


class CoveringSearch(CompiledSearch):
    """One covering search. Read the results from its fields after `run`."""

    mode = "covering"

    def _prepare(self, system: System) -> None:
        refuse_unless_valid(system, self.monitor.properties, "covering")
        self.rounds = 0
        self._effects = Effects(self.semantics, self.symmetry, self.monitor, self.tables)
        self._relevance = Relevance(system, self.tables, self._effects, self._threads.each)
        self._is_judged = Column(dtype=np.bool_)
        self._words = 1
        self._new_round()

    all_states = None
    """The number of states including renamings; unknown in this search."""

    @property
    def states(self) -> int:
        return sum(shard.uncovered for shard in self._shards)

    @property
    def local_transitions(self) -> int:
        """Number of distinct (process state, input) pairs executed, including in advance."""
        return self.tables.local_transitions + self._effects.executed

    @property
    def local_states(self) -> int:
        """Number of distinct process states; with symmetry, including renamings."""
        return len({state for _, state in self.tables.nodes.values})

    @property
    def probed_once(self) -> Sequence[tuple[int, Value, Value]]:
        return self._effects.probed_once

    def configurations(self) -> Iterator[tuple[tuple[Value, ...], Value]]:
        """Yield the process states and ghost of each combination; with symmetry, one per orbit."""
        return map(self.tables.combination, self.combinations.rows)

    def _search(self) -> None:
        while not (self.visited_all or self.limit or self.counterexample):
            self._explore_round()

    # One round

    def _new_round(self) -> None:
        self._shards = [Antichains(self._processes, self._words, self.budget.afford) for _ in range(SHARDS)]
        self._outputs = [self._new_output(CHUNK * 16) for _ in range(CHUNKS)]
        self._level = [0] * SHARDS
        self.transitions = self.depth = self.stuck = 0

    def _explore_round(self) -> None:
        """Explore everything once; in the first round, renew the guess as the search grows."""
        self.rounds = self.budget.round = self.rounds + 1
        self._new_round()
        if self._relevance.is_stale():
            self._relevance.refresh(self._words)
        guess_at, has_guessed_meanwhile = FIRST_GUESS_AT, False
        self._begin()
        for self.depth in count():
            frontier = self._next_level()
            if self.counterexample or not frontier:
                break
            if self.depth == self.limits.max_depth:
                self.limit = f"max_depth={self.depth}"
            for batch in batches(frontier):
                if self.limit is None:
                    unseen = sum(len(shard) - done for shard, done in zip(self._shards, self._level, strict=True))
                    self.limit = self.budget.limit_reached(self.states, self.transitions, self.depth, unseen)
                if self.limit or self.counterexample:
                    return
                self._expand_batch(batch)
                if self.rounds == 1 and self.states >= guess_at and self._relevance.is_stale():
                    self._relevance.refresh(self._words)
                    has_guessed_meanwhile = True
                    guess_at = GUESS_AGAIN * self.states
        self.depth -= 1
        # The round counts only if it used a single guess, and everything seen confirms it.
        self.visited_all = not (self.counterexample or has_guessed_meanwhile) and (
            not self._relevance.is_stale() or self._relevance.settle()
        )

    def _begin(self) -> None:
        combination, messages = self._initial_combination(), self._initial_messages()
        bits = self._model().mail.bits[messages]
        output = self._outputs[0]
        output.combinations[0], output.networks[0] = combination, 0
        for bit in bits.tolist():
            output.networks[0, bit // WORD] |= np.uint64(1 << bit % WORD)
        output.sources[0], output.counts[0] = NOWHERE, 1
        self.tables.depth = 0
        self._absorb([output])

    def _next_level(self) -> list[tuple[int, int]]:
        """Return the new uncovered states as (shard, number), those with most messages first."""
        found = []
        for number, shard in enumerate(self._shards):
            states, under_way = shard.since(self._level[number])
            self._level[number] = len(shard)
            found += [(-int(bits), number, int(state)) for state, bits in zip(states, under_way, strict=True)]
        return [(shard, state) for _, shard, state in sorted(found)]

    # One batch

    def _expand_batch(self, batch: list[Chunk]) -> None:
        super()._expand_batch(
            [Chunk(shard, states[~self._shards[shard].is_covered(states)]) for shard, states in batch]
        )

    def _model(self) -> kernels.Model:
        """Return all tables for compiled code; widen the networks first if necessary."""
        words = 1 + (self.tables.most_places - 1) // WORD if self.tables.most_places else 1
        if words > self._words:
            self._widen(words + words // 2)
        mail = self.tables.mail(self._words)
        closures = self._relevance.arrays()
        return kernels.Model(self.tables.local(), self.combinations.arrays(), mail, closures)

    def _widen(self, words: int) -> None:
        self._relevance.widen(words)
        for shard in self._shards:
            shard.widen(words)
        for number, output in enumerate(self._outputs):
            self._outputs[number] = output._replace(networks=widened(output.networks, self._processes, words))
        self._words = words

    def _expansion(self) -> Callable[[Chunk, kernels.Output], None]:
        model = self._model()

        def expand(chunk: Chunk, output: kernels.Output) -> None:
            network = np.zeros(self._processes * self._words, np.uint64)
            kernels.expand(self._shards[chunk.shard].arrays(), chunk.shard, chunk.states, model, output, network)

        return expand

    def _absorb(self, outputs: list[kernels.Output]) -> None:
        """Add the new states to their shards, then judge new combinations."""
        todo = [[np.zeros(0, np.int64)] * len(outputs) for _ in range(SHARDS)]
        for number, output in enumerate(outputs):
            shards = output.combinations[: output.counts[0]] % SHARDS
            for shard in range(SHARDS):
                todo[shard][number] = np.flatnonzero(shards == shard)
        for attempt in count(1):
            if self.counterexample or not any(len(rows) for own in todo for rows in own):
                break
            self._compilation.advance()
            if attempt > MAX_QUICK_ATTEMPTS:
                self._limit_replies(attempt)
            todo = self._absorb_rows(outputs, todo)
        if not self.counterexample:
            self._judge_new()

    def _limit_replies(self, attempt: int) -> None:
        """Check the limits while processes answer each other with new messages, perhaps forever. Raises LimitError."""
        self.budget.require_within_limits(self.states + attempt, self.transitions, self.depth, 0)
        if attempt > MAX_ATTEMPTS and self.limits.max_states is None:
            raise LimitError("messages still growing in one combination of process states: bound your resends")

    def _absorb_rows(self, outputs: list[kernels.Output], todo: list[list[Array]]) -> list[list[Array]]:
        """Absorb rows, given by shard and output; answer questions and return the rows to retry."""
        asked = [[questions(4 * len(rows) + 16, len(rows)) for rows in own] for own in todo]
        model = self._model()
        outputs = self._outputs[: len(outputs)]  # networks may have become wider

        def absorb_own(shard: int) -> None:
            for output, rows, own in zip(outputs, todo[shard], asked[shard], strict=True):
                if len(rows):
                    self._shards[shard].absorb(rows, output, model, own)

        self._threads.each(range(SHARDS), absorb_own)
        todo = [[waiting(each) for each in own] for own in asked]
        try:
            self.tables.answer(each for own in asked for each in own)
        except BrokenStepError as error:
            self._found_step_at(error, [*self._row_places(todo)])
        return todo

    def _new_output(self, rows: int) -> kernels.Output:
        return kernels.Output(
            np.zeros(rows, np.int32),
            np.zeros((rows, self._processes * self._words), np.uint64),
            np.zeros(rows, np.int64),
            np.zeros(rows, np.int32),
            np.zeros(rows, np.int32),
            np.zeros(3, np.int64),
            questions(CHUNK * 16, CHUNK * CHUNKS),
        )

    # Counterexamples

    def _judge_new(self) -> None:
        depth = self.tables.depth
        combinations = np.unique(np.concatenate([shard.new_combinations() for shard in self._shards]))
        self._is_judged.reserve(len(self.combinations))
        combinations = combinations[~self._is_judged.array[combinations]]
        self._is_judged.array[combinations] = True
        broken = self._judge.judge(self.combinations.rows[combinations], depth)
        if broken is not None:
            combination = int(combinations[broken.row])
            shard = self._shards[combination % SHARDS]
            state = np.flatnonzero(shard.columns["combinations"][: len(shard)] == combination)[0]
            self._found(broken.name, [self._events_to(shard.place(state))[0]])

    def _found_step(self, error: BrokenStepError, waiting: list[Chunk]) -> None:
        self._found_step_at(error, [self._shards[shard].place(state) for shard, states in waiting for state in states])

    def _found_step_at(self, error: BrokenStepError, places: list[Place]) -> None:
        """Find a place where the violating step is possible.

        If such a state itself breaks a property, report that instead: the step is only a consequence.
        """
        combinations = np.array([place.combination for place in places])
        broken = self._judge.judge(self.combinations.rows[combinations], self.tables.depth)
        if broken is not None:
            self._found(broken.name, [self._events_to(places[broken.row])[0]])
            return
        pid, _ = self.tables.nodes.values[error.node]
        possible = (place for place in places if self.combinations.rows[place.combination, pid] == error.node)
        paths = map(self._events_to, possible)
        event = Event(pid, error.input)
        self._found(error.name, (self._followed_by(events, event, names) for events, names in paths))

    def _row_places(self, todo: list[list[Array]]) -> Iterator[Place]:
        for own in todo:
            for output, rows in zip(self._outputs, own, strict=False):
                columns = output.combinations, output.sources, output.steps, output.renamings
                for row in rows:
                    yield Place(*(int(column[row]) for column in columns))

    def _events_to(self, place: Place) -> tuple[list[Event], Permutation]:
        """Return the events that lead to a place, and the renaming to their process names."""
        places = []
        while place.parent != NOWHERE:
            places.append(place)
            place = self._shards[place.parent >> 40].place(place.parent & (1 << 40) - 1)
        events: list[Event] = []
        names = self.symmetry.permutations[0]
        for place in reversed(places):
            pid, _, input, _ = self.tables.executed(place.step)
            events = self._followed_by(events, Event(pid, input), names)
            names = compose(names, inverse(self.symmetry.permutations[place.renaming]))
        return events, names

    def _followed_by(self, events: list[Event], event: Event, names: Permutation) -> list[Event]:
        """Append an event, after all steps that only send: the search does not record those."""
        return [*saturate(self.semantics, events), self.symmetry.event(event, names)]


def batches(frontier: list[tuple[int, int]]) -> Iterator[list[Chunk]]:
    """Yield states, given as (shard, number), in batches with one chunk per shard."""
    size = CHUNK * CHUNKS // 2
    for first in range(0, len(frontier), size):
        chosen = frontier[first : first + size]
        chunks = (
            Chunk(number, np.array([state for shard, state in chosen if shard == number], np.int64))
            for number in range(SHARDS)
        )
        yield [chunk for chunk in chunks if len(chunk.states)]


def refuse_unless_valid(system: System, properties: Sequence[Property], mode: str) -> None:
    if system.network is not Network.DUPLICATING:
        raise UsageError(
            f'{mode} mode needs a network whose messages never go away, not {system.network.value}; use mode="exact"'
        )
    for checked in properties:
        if checked.kind.needs_all_states:
            raise UsageError(f'{mode} mode cannot decide {checked.name!r} ({checked.kind.value}); use mode="exact"')
