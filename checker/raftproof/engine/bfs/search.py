"""The exact search: visits every state, breadth first, in compiled code, on all cores.

A state is a pair of numbers: the combination of process states and ghost, and the network (one inbox per process). Each
is stored once (tree compression, as in SPIN's COLLAPSE and in LTSmin). Batches and shards do not depend on the number
of threads, so results do not either.
"""

from collections.abc import Callable, Iterable, Iterator
from copy import copy
from dataclasses import replace
from itertools import islice
from typing import NamedTuple

import numpy as np

from raftproof.engine.bfs import inbox_kernels, kernels
from raftproof.engine.jit.tiering import interpreting
from raftproof.engine.result import Event, GlobalState
from raftproof.engine.semantics import may_lose
from raftproof.engine.tables.columns import Array, IntegerMap, questions
from raftproof.engine.tables.kernels import CHANGE, OPTIONS, CacheMisses
from raftproof.engine.tables.row_kernels import EMPTY, fill_slots
from raftproof.engine.tables.search import CHUNKS, Chunk, CompiledSearch
from raftproof.engine.tables.transitions import BrokenStepError, Tables
from raftproof.model import Network, System
from raftproof.model.networks import NETWORKS, Contents, after_send

SHARDS = 8
CHUNK = 4096
"""States per chunk."""

GROWTH, GROWTH_IN_PLACE = 1.5, 1.2
"""Growth factors of hash tables, which are rebuilt, and of rows, which grow in place."""


class Found(NamedTuple):
    """A state, given by its shard and its number there."""

    shard: int
    number: int


class ShardTables:
    """The states of one shard, in arrays that grow without a second copy in memory.

    Rows grow in place: numpy leaves that to the allocator, which moves pages instead of bytes. A hash table is rebuilt
    when it grows, but each shard has its own, so growing never needs twice the total memory. `afford` is called before
    allocations; it may raise MemoryError.
    """

    def __init__(self, processes: int, afford: Callable[[int], None]) -> None:
        self._afford = afford
        self._states: Array = np.zeros(256, np.int64)
        self._state_slots: Array = np.full(512, EMPTY, np.int64)
        self._networks: Array = np.zeros((256, processes), np.int32)
        self._network_slots: Array = np.full(512, EMPTY, np.int32)
        self._counts = np.zeros(3, np.int64)
        self._block = np.zeros((kernels.BLOCK, 2), np.int64)

    @property
    def states(self) -> int:
        return int(self._counts[0])

    @property
    def orbits(self) -> int:
        """Number of states, including renamings."""
        return int(self._counts[2])

    def row(self, state: int) -> tuple[int, ...]:
        """Return a state as one row: inboxes by pid, combination."""
        key = int(self._states[state])
        return *(int(inbox) for inbox in self._networks[key & 0xFFFFFFFF]), key >> 32

    def sort(self, first: int) -> None:
        """Sort the states from `first` on by combination, to expand similar ones together."""
        self._states[first : self.states].sort()

    def combination_numbers(self) -> Array:
        return self._states[: self.states] >> 32

    def messages(self, first: int, inbox_lengths: Array) -> Array:
        """Return the number of messages in each state from `first` on."""
        counts: Array = inbox_lengths[self._networks[self._states[first : self.states] & 0xFFFFFFFF]].sum(axis=1)
        return counts

    def index(self) -> Array:
        """Return the number of the state in each slot, for `find`."""
        numbers = np.zeros(self._state_slots.size, np.int32)
        kernels.number_slots(self._states, self.states, self._state_slots, numbers)
        return numbers

    def find(self, rows: Array, index: Array) -> Array:
        """Return the numbers of states given as rows; all must exist."""
        found = np.empty(len(rows), np.int64)
        kernels.find_states(self.arrays(), index, rows, found)
        return found

    def arrays(self) -> kernels.Shard:
        return kernels.Shard(
            self._states, self._state_slots, self._networks, self._network_slots, self._counts, self._block
        )

    def absorb(self, own: int, output: kernels.Output, orbit: int) -> None:
        """Keep the new rows of an output that belong to this shard, number `own`."""
        done, total = 0, int(output.starts[own + 1] - output.starts[own])
        while done < total:
            done = kernels.absorb(self.arrays(), own, output, done, orbit)
            if done < total:
                self._grow()

    def _grow(self) -> None:
        """Grow every array without room for one more block. Raises MemoryError."""
        states, networks = int(self._counts[0]) + kernels.BLOCK, int(self._counts[1]) + kernels.BLOCK
        if states > len(self._states):
            self._states.resize(self._grown(self._states), refcheck=False)
        if networks > len(self._networks):
            size = self._grown(self._networks)
            self._networks.resize((size, self._networks.shape[1]), refcheck=False)
        if states > self._state_slots.size * 7 // 10:
            slots = np.full(self._grown(self._state_slots, anew=True), EMPTY, np.int64)
            kernels.move_states(self._state_slots, slots)
            self._state_slots = slots
        if networks > self._network_slots.size * 7 // 10:
            slots = np.full(self._grown(self._network_slots, anew=True), EMPTY, np.int32)
            fill_slots(self._networks, slots, int(self._counts[1]))
            self._network_slots = slots

    def _grown(self, array: Array, anew: bool = False) -> int:
        """Return the new length of an array that grows in place or is rebuilt. Raises MemoryError."""
        size = int(len(array) * (GROWTH if anew else GROWTH_IN_PLACE))
        self._afford((size if anew else size - len(array)) * array[:1].nbytes)
        return size


KINDS = {
    Network.DUPLICATING: inbox_kernels.SET,
    Network.UNORDERED: inbox_kernels.MULTISET,
    Network.FIFO: inbox_kernels.QUEUES,
}


class NetworkTables:
    """All known inboxes, and the results of operations on them."""

    def __init__(self, network: Network, tables: Tables) -> None:
        self._network, self._tables = network, tables
        self._starts, self.lengths = np.zeros(256, np.int64), np.zeros(256, np.int32)
        self._items, self._slots = np.zeros(1024, np.int32), np.full(512, EMPTY, np.int32)
        self._operations = IntegerMap()
        self._counts = np.zeros(3, np.int64)
        inbox_kernels.number_of(self.arrays(), np.zeros(1, np.int32), 0)
        tables.answers[CHANGE] = self._answer

    def arrays(self) -> inbox_kernels.Inboxes:
        return inbox_kernels.Inboxes(
            KINDS[self._network],
            self._tables.senders.array,
            self._tables.renamed_messages.array,
            self._starts,
            self.lengths,
            self._items,
            self._slots,
            self._operations.keys,
            self._operations.values,
            self._counts,
        )

    def _answer(self, operations: Array) -> None:
        done = 0
        while done < len(operations):
            longest = int(self.lengths[: self._counts[0]].max()) + 1
            self._make_room(longest)
            done = inbox_kernels.perform(self.arrays(), operations, done, np.empty(longest + 1, np.int32))

    def _make_room(self, longest: int) -> None:
        inboxes, items, operations = (int(count) for count in self._counts)
        if inboxes + 1 >= len(self._starts):
            self._starts.resize(2 * len(self._starts), refcheck=False)
            self.lengths.resize(2 * len(self.lengths), refcheck=False)
        if items + 2 * (longest + 1) >= len(self._items):
            self._items.resize(2 * len(self._items) + 2 * longest, refcheck=False)
        if inboxes * 10 > self._slots.size * 6:
            self._slots = np.full(2 * self._slots.size, EMPTY, np.int32)
            inbox_kernels.fill_inbox_slots(self.arrays())
        self._operations.count = operations
        self._operations.reserve()

    def inboxes(self, messages: Iterable[int]) -> Array:
        """Return the inbox of each process after these messages were sent."""
        inboxes = np.zeros(len(self._tables.semantics.system.processes), np.int32)
        for message in messages:
            to = self._tables.receivers.array[message]
            with interpreting():
                key = inbox_kernels.operation(inboxes[to], message, inbox_kernels.ADD)
                self._answer(np.array([key]))
                inboxes[to] = self._operations[key]
        return inboxes

    def contents(self, inboxes: Iterable[int]) -> Contents:
        envelopes = [
            self._tables.messages.values[message]
            for inbox in inboxes
            for message in self._items[self._starts[inbox] : self._starts[inbox] + self.lengths[inbox]]
        ]
        return after_send(NETWORKS[self._network], frozenset(), envelopes)


class Options:
    """The options of all known pairs of a node and an inbox."""

    def __init__(self, lossy: bool, tables: Tables, networks: NetworkTables) -> None:
        self._lossy, self._tables, self._networks = lossy, tables, networks
        self._lists = IntegerMap(np.int64)
        self._items: Array = np.zeros((1024, 2), np.int32)
        self._counts = np.zeros(2, np.int64)
        tables.answers[OPTIONS] = self._answer

    def arrays(self) -> inbox_kernels.Options:
        return inbox_kernels.Options(self._lists.keys, self._lists.values, self._items, self._counts)

    def _answer(self, keys: Array) -> None:

        def enter(keys: Array, first: int, questions: CacheMisses) -> int:
            local, inboxes = self._tables.local(), self._networks.arrays()
            return int(inbox_kernels.enter_options(keys, first, local, inboxes, self._lossy, self.arrays(), questions))

        self._tables.enter_all(keys, enter, self._make_room)

    def _make_room(self, key: int) -> None:
        most = int(self._tables.input_counts.array[key >> 32]) + 2 * int(self._networks.lengths[key & 0xFFFFFFFF])
        if most >> inbox_kernels.COUNT_BITS:
            raise MemoryError
        while self._counts[0] + most > len(self._items):
            self._items.resize((2 * len(self._items), 2), refcheck=False)
        self._lists.count = int(self._counts[1])
        self._lists.reserve()


class ExactSearch(CompiledSearch):
    """One exact search. Read the results from its fields after `run`."""

    mode = "exact"

    def _prepare(self, system: System) -> None:
        self._networks = NetworkTables(system.network, self.tables)
        self._options = Options(may_lose(system), self.tables, self._networks)
        self._forget_states()
        self._outputs = [self._new_output(CHUNK * 16) for _ in range(CHUNKS)]
        self._judged = 0

    def _forget_states(self) -> None:
        self.shards = [ShardTables(self._processes, self.budget.afford) for _ in range(SHARDS)]
        self.levels = [[0] * SHARDS]
        self.transitions = self.depth = 0

    @property
    def states(self) -> int:
        """Number of visited states; with symmetry, renamings of a state count once."""
        return sum(shard.states for shard in self.shards)

    @property
    def all_states(self) -> int:
        return sum(shard.orbits for shard in self.shards)

    def _search(self) -> None:
        self._begin()
        if not self._judge_new():
            self._explore_levels()

    def _explore_levels(self) -> None:
        while any(done < shard.states for done, shard in zip(self.levels[-1], self.shards, strict=True)):
            if len(self.levels) - 1 == self.limits.max_depth:
                self.limit = f"max_depth={self.limits.max_depth}"
                return
            first = self.levels[-1]
            self.levels.append([shard.states for shard in self.shards])
            self.depth = len(self.levels) - 2
            # Sorted states use the processor's cache better.
            self._threads.each(range(SHARDS), lambda number: self.shards[number].sort(self.levels[-2][number]))
            self.growth.on_level(self.local_tuples, self.states, self.depth, self._path_to_fullest)
            for batch in batches(first, self.levels[-1]):
                self._expand_batch(batch)
                if self.counterexample is None:
                    waiting_states = self.states - sum(self.levels[-1])
                    self.limit = self.budget.limit_reached(self.states, self.transitions, self.depth, waiting_states)
                if self.limit is not None or self.counterexample is not None:
                    return
        self.visited_all = True

    def _begin(self) -> None:
        combination, inboxes = self._initial_combination(), self._networks.inboxes(self._initial_messages())
        kernels.write_initial(combination, inboxes, len(self.symmetry.permutations), self._outputs[0])
        self._absorb(self._outputs[:1])

    def _path_to_fullest(self) -> list[Event]:
        """Return the path to a state of the last level that has the most messages."""
        level = len(self.levels) - 2
        sizes = [
            s.messages(first, self._networks.lengths) for s, first in zip(self.shards, self.levels[level], strict=True)
        ]
        shard = max(range(SHARDS), key=lambda number: sizes[number].max(initial=-1))
        return self.path_to(Found(shard, self.levels[level][shard] + int(sizes[shard].argmax())), level)[0]

    def after_loss(self) -> "ExactSearch":
        """Return a search of all behaviours after the loss of all messages in any visited state.

        It shares this search's tables. Its initial states are all combinations, each with an empty network.
        """
        search = copy(self)
        search._forget_states()
        search.visited_all = False
        search.limits = replace(self.limits, max_depth=None)
        search._absorb_combinations()
        search._explore_levels()
        return search

    def _absorb_combinations(self) -> None:
        """Add all combinations with an empty network; they all belong to the same shard."""
        output, orbit = self._outputs[0], len(self.symmetry.permutations)
        ties = self.combinations.ties
        for first in range(0, len(ties), len(output.rows)):
            count = min(len(ties) - first, len(output.rows))
            kernels.write_initial(first, self._networks.inboxes([]), orbit, output)
            output.rows[:count] = output.rows[0]
            output.rows[:count, self._processes] = np.arange(first, first + count)
            output.rows[:count, self._processes + 2] = ties[first : first + count]
            output.hashes[:count] = output.hashes[0]
            output.order[:count] = np.arange(count)
            output.starts[:] *= count
            output.counts[0] = count
            self._absorb([output])

    # One level

    def _expand_batch(self, batch: list[Chunk]) -> None:
        super()._expand_batch(batch)
        if not self.counterexample:
            self._judge_new()

    def _expansion(self) -> Callable[[Chunk, kernels.Output], None]:
        networks, options = self._networks.arrays(), self._options.arrays()
        model = kernels.Model(self.tables.local(), networks, options, self.combinations.arrays())

        def expand(chunk: Chunk, output: kernels.Output) -> None:
            shard = self.shards[chunk.shard].arrays()
            kernels.expand(shard.states, shard.networks, chunk.shard, chunk.states, model, output)

        return expand

    def _absorb(self, outputs: list[kernels.Output]) -> None:
        orbit = len(self.symmetry.permutations)

        def absorb_own(number: int) -> None:
            for output in outputs:
                self.shards[number].absorb(number, output, orbit)

        self._threads.each(range(SHARDS), absorb_own)

    def _new_output(self, rows: int) -> kernels.Output:
        before, after, first, renamed, best = np.zeros((5, self._processes), np.int32)
        return kernels.Output(
            np.zeros((rows, self._processes + 3), np.int32),
            np.zeros(rows, np.uint64),
            np.zeros(rows, np.int32),
            np.zeros(rows, np.int32),
            np.zeros(SHARDS + 1, np.int64),
            questions(CHUNK * 4, CHUNK),
            np.zeros(3, np.int64),
            kernels.Work(before, after, first, renamed, best, np.zeros(self._processes + 1, np.int32)),
            np.zeros((kernels.BLOCK, self._processes), np.int64),
        )

    # Judging

    def _judge_new(self) -> bool:
        """Judge the combinations that are new since the last call; return whether one is broken."""
        new = self.combinations.rows[self._judged :]
        broken = self._judge.judge(new, len(self.levels) - 1)
        if broken is not None:
            self._found_at(broken.name, self._state_of(self._judged + broken.row), len(self.levels) - 1)
            return True
        self._judged += len(new)
        return False

    def _state_of(self, combination: int) -> Found:
        for number, shard in enumerate(self.shards):
            states = np.flatnonzero(shard.combination_numbers() == combination)
            if len(states):
                return Found(number, int(states[0]))
        raise RuntimeError("no state has a combination: this is a bug in the checker")

    def _found_step(self, error: BrokenStepError, waiting: list[Chunk]) -> None:
        pid, _ = self.tables.nodes.values[error.node]
        for shard, states in waiting:
            combinations = self.shards[shard].combination_numbers()[states]
            for state in states[self.combinations.rows[combinations, pid] == error.node]:
                at = Found(shard, int(state))
                successors = self.semantics.successors(self.state(at))
                if any(successor.event == Event(pid, error.input) for successor in successors):
                    self._found_at(error.name, at, len(self.levels) - 2)
                    return
        raise RuntimeError(f"no state has the step that violates {error.name!r}: this is a bug in the checker")

    def _found_at(self, name: str, at: Found, level: int) -> None:
        """Report the path to a state, or one step more, as the counterexample."""
        events, last = self.path_to(at, level)
        self._found(name, (events, *([*events, successor.event] for successor in self.semantics.successors(last))))

    def state(self, at: Found) -> GlobalState:
        *inboxes, combination = self.shards[at.shard].row(at.number)
        processes, ghost = self.tables.combination(self.combinations.rows[combination])
        return GlobalState(processes, self._networks.contents(inboxes), ghost)

    def path_to(self, at: Found, level: int) -> tuple[list[Event], GlobalState]:
        """Return events on a shortest path to a state of a level, and the state reached: this state or a renaming."""
        path = [at]
        for earlier in reversed(range(level)):
            path.append(self._predecessor(path[-1], earlier))
        events, state = [], self.semantics.initial()
        for following in reversed(path[:-1]):
            wanted = self.state(following)
            alike = {self.symmetry.state(wanted, names) for names in self.symmetry.permutations}
            event, after = next((s.event, s.state) for s in self.semantics.successors(state) if s.state in alike)
            events.append(event)
            state = after or state
        return events, state

    def _predecessor(self, at: Found, level: int) -> Found:
        """Find a state of the level that leads to `at` in one step, by expanding the level again."""
        row = np.array(self.shards[at.shard].row(at.number), np.int32)
        for batch in batches(self.levels[level], self.levels[level + 1]):
            for chunk, output in zip(batch, self.expand(batch), strict=True):
                matches = (output.rows[: output.counts[0], : len(row)] == row).all(axis=1)
                if matches.any():
                    return Found(chunk.shard, int(chunk.states[output.sources[int(np.argmax(matches))]]))
        raise RuntimeError("a state has no predecessor: this is a bug in the checker")

    # Figures

    @property
    def local_transitions(self) -> int:
        return self.tables.local_transitions if self.symmetry.is_used else self.semantics.local_transitions

    @property
    def local_states(self) -> int:
        """Number of distinct process states; with symmetry, including renamings."""
        nodes = np.unique(self.tables.renamed_nodes.array[np.unique(self.combinations.rows[:, :-1])])
        return len({self.tables.nodes.values[node][1] for node in nodes})


def batches(first: list[int], last: list[int]) -> Iterator[list[Chunk]]:
    """Yield the states from `first` to `last` of each shard, in batches of chunks.

    Each batch mixes chunks of all shards. Successors often stay in the shard of their source, so this gives every
    thread something to absorb.
    """
    most = max(stop - begin for begin, stop in zip(first, last, strict=True))
    chunks = (
        Chunk(shard, np.arange(begin + done, min(begin + done + CHUNK, stop)))
        for done in range(0, most, CHUNK)
        for shard, (begin, stop) in enumerate(zip(first, last, strict=True))
        if begin + done < stop
    )
    while batch := list(islice(chunks, CHUNKS)):
        yield batch
