"""The search for cycles with exactly one anti-dependency (G-single), which Adya's consistent view, PL-2+, forbids.

Cycles with more anti-dependencies are allowed, so a topological order cannot show that there is no forbidden one. The
graph therefore contains only the ww and wr edges, and each process's order at the level with sessions. Its topological
order suggests an order of each key's writes, and one pass over the graph finds the transactions that then miss a write
on which they depend. Each such cycle rules out a combination of choices, and the backtracking of the base class finds
an order that avoids all known combinations.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from heapq import heappop, heappush
from itertools import chain, count, pairwise

from raftproof.judging.history.events import ClientCall
from raftproof.judging.history.models.base import StepCounter
from raftproof.judging.history.models.transactions.dependencies import (
    DATA_KINDS,
    Conflict,
    Dependency,
    DependencyGraph,
    TimePoint,
    WriteOrder,
)
from raftproof.judging.history.models.transactions.isolation import IsolationLevel
from raftproof.judging.history.models.transactions.versions import Versions

Cycle = tuple[Dependency, ...]
"""A cycle whose first edge is its only anti-dependency."""

EdgesFrom = Mapping[TimePoint, Sequence[Dependency]]

TRANSACTIONS_PER_STEP = 4
"""How many transactions a pass over the graph visits for each step that it is charged."""


class ConsistentViewGraph(DependencyGraph):
    """The dependencies of a history that is checked for a consistent view."""

    def __init__(
        self, calls: Sequence[ClientCall], keys: Sequence[Versions], level: IsolationLevel, count: StepCounter
    ) -> None:
        super().__init__(calls, keys, level, count)
        self._known_cycles: dict[WriteOrder, list[Cycle]] = defaultdict(list)  # by each choice that they need

    def _order_versions(self) -> Conflict | None:
        known = chain.from_iterable(map(self._known_orders, range(len(self._keys))))
        certain = [edge for order in known for edge in self._anti_dependencies(order, None)]
        for cycle in self._cycles_with(certain, guesses=()):
            return Conflict(frozenset(), (cycle,))
        while cycles := list(self._cycles_with(certain, self._suggested_orders())):
            self._count(len(self._rank) // TRANSACTIONS_PER_STEP)
            for cycle in cycles:
                if conflict := self._break(cycle):
                    return conflict
        return None

    def _suggested_orders(self) -> list[WriteOrder]:
        """Return the order of each key's remaining writes in the topological order, as pairs of consecutive writes."""
        return [
            WriteOrder(key, earlier, later)
            for key, writers in enumerate(self._unordered)
            for earlier, later in pairwise(sorted(writers, key=lambda writer: self._rank[self._commit[writer]]))
        ]

    def _cycles_with(self, certain: Iterable[Dependency], guesses: Collection[WriteOrder]) -> Iterator[Cycle]:
        """Yield cycles that exist if the `guesses` are right, at most one for each reader.

        `certain` lists the anti-dependencies that need no guess.
        """
        edges_from: dict[TimePoint, list[Dependency]] = defaultdict(list)
        for edge in chain(self._edges(), *map(self._order_edges, guesses)):
            if edge.kind in (*DATA_KINDS, "process"):  # real time only narrows the search, and forces no read
                edges_from[edge.source].append(edge)
        guessed = (edge for order in guesses for edge in self._anti_dependencies(order, order))
        suspects = [edge for edge in chain(certain, guessed) if self._rank[edge.target] < self._rank[edge.source]]
        for closing in self._closing_edges(suspects, edges_from):
            yield self._shortened((closing, *self._path(closing.target, closing.source, edges_from)))

    def _closing_edges(self, suspects: Sequence[Dependency], edges_from: EdgesFrom) -> Iterator[Dependency]:
        """Yield one anti-dependency of each reader that depends, directly or not, on a writer that it has missed."""
        missed: dict[TimePoint, list[Dependency]] = defaultdict(list)
        for edge in suspects:
            missed[edge.source].append(edge)
        writers = sorted({edge.target for edge in suspects}, key=self._rank.__getitem__)
        bit_of = {writer: bit for bit, writer in enumerate(writers)}
        pasts: dict[TimePoint, int] = {}  # the bit set of the writers from which a path leads to each unvisited point
        for point in sorted(self._rank, key=self._rank.__getitem__):
            past = pasts.pop(point, 0)
            if closing := next((edge for edge in missed.get(point, ()) if past >> bit_of[edge.target] & 1), None):
                yield closing
            if point in bit_of:
                past |= 1 << bit_of[point]
            for edge in edges_from.get(point, ()):
                pasts[edge.target] = pasts.get(edge.target, 0) | past

    def _path(self, start: TimePoint, end: TimePoint, edges_from: EdgesFrom) -> Cycle:
        """Return a path with the fewest guessed edges, and then with the fewest edges (Dijkstra's algorithm)."""
        reached_by: dict[TimePoint, Dependency | None] = {}
        serials = count()
        heap: list[tuple[int, int, int, TimePoint, Dependency | None]] = [(0, 0, next(serials), start, None)]
        while end not in reached_by:
            guesses, length, _, point, last = heappop(heap)
            if point in reached_by:
                continue
            reached_by[point] = last
            for edge in edges_from.get(point, ()):
                if self._rank[edge.target] <= self._rank[end]:
                    heappush(heap, (guesses + bool(edge.choice), length + 1, next(serials), edge.target, edge))
        self._count(len(reached_by))
        path = []
        while last := reached_by[end]:
            path.append(last)
            end = last.source
        return tuple(reversed(path))

    def _shortened(self, cycle: Cycle) -> Cycle:
        """Merge consecutive guesses about one key, so that the cycle rules out every order with the same two ends."""
        edges = [cycle[0]]
        for edge in cycle[1:]:
            last = edges[-1]
            if last.choice and edge.choice and last.key == edge.key and last.source != edge.target:
                choice = last.choice._replace(later=edge.choice.later)
                edges[-1] = Dependency(last.source, edge.target, last.kind, last.key, choice)
            else:
                edges.append(edge)
        return tuple(edges)

    def _break(self, cycle: Cycle) -> Conflict | None:
        """Choose the opposite of a guess that the cycle needs. Return a conflict if every order has a cycle."""
        choices = choices_in(cycle)
        for choice in choices:
            self._known_cycles[choice].append(cycle)
        if all(choice in self._chosen for choice in choices):
            self._retract(next(choice for choice in reversed(self._chosen) if choice in choices))
        # The anti-dependency comes last and so is reversed first: the missed write was probably overwritten.
        for choice in reversed(choices):
            if choice.opposite() in self._chosen:
                break
            if choice not in self._chosen and (conflict := self._choose(choice)):
                return conflict
        return None

    def _try(self, choice: WriteOrder) -> bool:
        self._count(len(self._known_cycles[choice]))
        for cycle in self._known_cycles[choice]:
            others = frozenset(choices_in(cycle)) - {choice}
            if all(other in self._chosen for other in others):
                self._conflicts[choice] = Conflict(others, (cycle,))
                return False
        return super()._try(choice)


def choices_in(cycle: Cycle) -> list[WriteOrder]:
    return [edge.choice for edge in cycle if edge.choice]
