"""The dependency graph of transactions, and the search for cycles in it.

An edge says that one moment precedes another. A serializable transaction is one moment. Under snapshot isolation it has
two, its snapshot and its commit, and the writers of a key do not overlap. A history is allowed if the graph has no
cycle for some order of the versions of each key (Adya 1999; Cerone & Gotsman 2016).

Reads do not always show that order. The rest of it is chosen pair by pair, and a choice is undone when it leads to a
cycle (dynamic backtracking, Ginsberg 1993). So an accepted history has an execution, and no anomaly is overlooked.
"""

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

import networkx as nx

from raftproof.history.events import ClientCall
from raftproof.history.models.base import Anomaly, DependencyCycle, Precedence, StepCounter
from raftproof.history.models.transactions.versions import INITIAL, Versions
from raftproof.history.values import short_text

MAX_CYCLES = 6
"""Cycles in a report."""

MAX_CLOSING_EDGES = 100
"""To report a short cycle, the shortest ones through this many edges are compared."""

CLOCK = 1 << 62
"""In place of a transaction: the real time just after a completion. It sorts after all transactions."""

REASONS = {
    "wr": "which reads its write of key {}",
    "ww": "which writes key {} after it",
    "rw": "whose write of key {} it does not see",
    "realtime": "which begins after it has completed",
    "process": "which is a later transaction of its process",
}


class Moment(NamedTuple):
    """A node: the snapshot or the commit of a transaction, or a tick of the CLOCK.

    `position` is the event in the history near which it probably happened. The search starts with that order.
    """

    position: int
    transaction: int


class WriteOrder(NamedTuple):
    """Two writers of a key, in an order. `key` is an index in the list of keys."""

    key: int
    earlier: int
    later: int

    def opposite(self) -> "WriteOrder":
        return WriteOrder(self.key, self.later, self.earlier)


class Dependency(NamedTuple):
    """An edge: `kind` is in REASONS, or "" within a transaction. It may exist only because of a `choice`."""

    source: Moment
    target: Moment
    kind: str = ""
    key: int = 0
    choice: WriteOrder | None = None


class Conflict(NamedTuple):
    """Why a choice is impossible: together with other `choices`, it leads to one of these cycles."""

    choices: frozenset[WriteOrder]
    cycles: tuple[tuple[Dependency, ...], ...]


class DependencyGraph:
    """The committed transactions. One of unknown outcome has committed if a write of it was read."""

    def __init__(self, calls: Sequence[ClientCall], keys: Sequence[Versions], level: str, count: StepCounter) -> None:
        self._calls = calls
        self._keys = keys
        self._level = level
        self._count = count
        read_writers = {writer for versions in keys for writer in (*versions.ordered, *versions.readers)}
        self._commit = {
            number: Moment(call.completed or call.invoked + 1, number)
            for number, call in enumerate(calls)
            if call.completed or number in read_writers
        }
        self._start = self._commit
        self._graph: Any = nx.MultiDiGraph()
        self._graph.add_nodes_from(self._commit.values())
        if level.endswith("snapshot-isolation"):
            self._start = {number: Moment(calls[number].invoked, number) for number in self._commit}
            for number in self._commit:
                self._add(Dependency(self._start[number], self._commit[number]))
        # For each key, the committed writers whose order no read shows.
        self._unordered = [sorted((each.writes.keys() & self._commit.keys()) - set(each.ordered)) for each in keys]
        self._rank: dict[Moment, int] = {}  # a topological order of the graph
        self._chosen: dict[WriteOrder, None] = {}  # a set that keeps the order in which they were chosen
        self._conflicts: dict[WriteOrder, Conflict] = {}  # the choices that are ruled out

    def anomaly(self, max_staleness: int | None) -> Anomaly | None:
        """Return an anomaly if there is one. A cycle that does not depend on time is preferred. Call this only once.

        `max_staleness` adds a condition: a transaction follows those that completed this many events before it began.
        """
        for edges in (self._data_edges(), self._time_edges(max_staleness)):
            for edge in edges:
                self._add(edge)
            cycle = self._short_cycle()
            if cycle:
                return self._anomaly([cycle])
        conflict = self._order_versions()
        return self._anomaly(conflict.cycles) if conflict else None

    # Edges

    def _add(self, edge: Dependency) -> None:
        self._count(1)
        self._graph.add_edge(edge.source, edge.target, edge)

    def _data_edges(self) -> Iterator[Dependency]:
        """Yield the edges that follow from the reads."""
        for key, versions in enumerate(self._keys):
            known_orders = list(pairwise(versions.ordered))
            known_orders += [(versions.ordered[-1], later) for later in self._unordered[key]]
            for writer, readers in versions.readers.items():
                if writer == INITIAL:
                    continue
                for reader in readers:
                    yield Dependency(self._commit[writer], self._start[reader], "wr", key)
                    if reader in versions.writes and reader != writer:
                        known_orders.append((writer, reader))
            for earlier, later in known_orders:
                yield from self._order_edges(WriteOrder(key, earlier, later), is_known=True)

    def _order_edges(self, order: WriteOrder, is_known: bool = False) -> Iterator[Dependency]:
        """Yield the edges to the later writer: from the earlier one, and from the readers of the earlier version."""
        key, earlier, later = order
        choice = None if is_known else order
        if earlier != INITIAL:
            yield Dependency(self._commit[earlier], self._start[later], "ww", key, choice)
        for reader in self._keys[key].readers.get(earlier, ()):
            if reader != later:
                yield Dependency(self._start[reader], self._commit[later], "rw", key, choice)

    def _time_edges(self, max_staleness: int | None) -> Iterator[Dependency]:
        if "session" in self._level:
            yield from self._process_edges()
        if max_staleness is not None:
            yield from self._realtime_edges(max_staleness)

    def _process_edges(self) -> Iterator[Dependency]:
        latest_commit: dict[Hashable, Moment] = {}
        for number, start in self._start.items():
            call = self._calls[number]
            if call.process in latest_commit:
                yield Dependency(latest_commit[call.process], start, "process")
            if call.completed:
                latest_commit[call.process] = self._commit[number]

    def _realtime_edges(self, max_staleness: int) -> Iterator[Dependency]:
        """Yield edges that put each transaction after those that completed before it.

        Direct edges would be quadratic in number. So each commit precedes a tick of the clock, each tick the next one,
        and each transaction follows the last tick before its invocation.
        """
        commits = sorted(moment for number, moment in self._commit.items() if self._calls[number].completed)
        ticks = [Moment(commit.position, CLOCK) for commit in commits]
        for tick, next_tick in pairwise(ticks):
            yield Dependency(tick, next_tick)
        for commit, tick in zip(commits, ticks, strict=True):
            yield Dependency(commit, tick)
        for number, start in self._start.items():
            passed = bisect_left(ticks, Moment(self._calls[number].invoked - max_staleness, 0))
            if passed:
                yield Dependency(ticks[passed - 1], start, "realtime")

    # The order of versions

    def _order_versions(self) -> Conflict | None:
        """Choose orders of writes until the order of the moments is an execution. Return a conflict if none is."""
        self._rank = {moment: rank for rank, moment in enumerate(nx.lexicographical_topological_sort(self._graph))}
        is_execution = False
        while not is_execution:
            is_execution = True
            for choice in self._contradicted():
                is_execution = False
                conflict = self._choose(choice)
                if conflict:
                    return conflict
        return None

    def _contradicted(self) -> Iterator[WriteOrder]:
        """Yield consecutive versions whose edges disagree with the current order of all moments."""
        rank = self._rank
        for key, writers in enumerate(self._unordered):
            self._count(len(writers) // 16)  # sorting a writer is far less work than adding an edge
            for earlier, later in pairwise(sorted(writers, key=lambda writer: rank[self._commit[writer]])):
                order = WriteOrder(key, earlier, later)
                disagrees = any(rank[edge.source] > rank[edge.target] for edge in self._order_edges(order))
                if disagrees and order.opposite() not in self._chosen:
                    yield order

    def _choose(self, choice: WriteOrder) -> Conflict | None:
        """Make a choice or its opposite, or else reverse an earlier one. Return a conflict that no choice avoids."""
        while True:
            for option in (choice, choice.opposite()):
                if option not in self._conflicts and self._try(option):
                    return None
            one = self._conflicts[choice]
            other = self._conflicts[choice.opposite()]
            causes = one.choices | other.choices
            cycles = (one.cycles + other.cycles)[: MAX_CYCLES + 1]  # one more shows that the list is incomplete
            if not causes:
                return Conflict(causes, cycles)
            # Undo only the latest cause. The choices after it, and the conflicts that do not depend on it, stay.
            choice = next(each for each in reversed(self._chosen) if each in causes)
            self._undo(choice)
            self._count(1 + len(self._conflicts) // 64)
            self._conflicts = {each: why for each, why in self._conflicts.items() if choice not in why.choices}
            self._conflicts[choice] = Conflict(causes - {choice}, cycles)

    def _try(self, choice: WriteOrder) -> bool:
        """Add the edges of a choice. If one closes a cycle, record the conflict instead, and return False."""
        self._chosen[choice] = None
        for edge in self._order_edges(choice):
            if not self._reorder(edge):
                cycle = self._cycle(edge)
                causes = frozenset(each.choice for each in cycle if each.choice)
                self._conflicts[choice] = Conflict(causes - {choice}, (cycle,))
                self._undo(choice)
                return False
            self._add(edge)
        return True

    def _undo(self, choice: WriteOrder) -> None:
        del self._chosen[choice]
        self._graph.remove_edges_from((edge.source, edge.target, edge) for edge in self._order_edges(choice))

    def _reorder(self, edge: Dependency) -> bool:
        """Change the order of the moments for a new edge; False if it closes a cycle (Pearce & Kelly 2006)."""
        if self._rank[edge.source] < self._rank[edge.target]:
            return True
        affected = range(self._rank[edge.target], self._rank[edge.source] + 1)
        after = self._reachable(edge.target, self._graph.successors, affected)
        if edge.source in after:
            return False
        before = self._reachable(edge.source, self._graph.predecessors, affected)
        moved = sorted(before, key=self._rank.__getitem__) + sorted(after, key=self._rank.__getitem__)
        free_ranks = sorted(self._rank[moment] for moment in moved)
        self._rank.update(zip(moved, free_ranks, strict=True))
        return True

    def _reachable(self, start: Moment, neighbours: Callable[[Moment], Iterable[Moment]], ranks: range) -> set[Moment]:
        found = {start}
        frontier = {start}
        while frontier:
            frontier = {other for each in frontier for other in neighbours(each) if self._rank[other] in ranks} - found
            found |= frontier
        self._count(len(found))
        return found

    # Reports

    def _short_cycle(self) -> tuple[Dependency, ...] | None:
        """Return a cycle that is easy to read: a short one, with few anti-dependencies. None if there is no cycle."""
        components = [each for each in nx.strongly_connected_components(self._graph) if len(each) > 1]
        components += [{moment} for moment in nx.nodes_with_selfloops(self._graph)]
        if not components:
            return None
        smallest = self._graph.subgraph(min(components, key=len))
        cycles = [self._cycle(edge) for _, _, edge in sorted(smallest.edges(keys=True))[:MAX_CLOSING_EDGES]]
        return min(cycles, key=lambda cycle: (len(cycle), sum(edge.kind == "rw" for edge in cycle)))

    def _cycle(self, closing: Dependency) -> tuple[Dependency, ...]:
        """Return a shortest cycle through an edge. Of parallel edges, it prefers those that need no choice."""
        cycle = [closing]
        for source, target in pairwise(nx.shortest_path(self._graph, closing.target, closing.source)):
            cycle.append(min(self._graph[source][target], key=lambda edge: (bool(edge.choice), edge.kind == "rw")))
        return tuple(cycle)

    def _anomaly(self, cycles: Sequence[Sequence[Dependency]]) -> Anomaly:
        shown = tuple(map(self._between_transactions, cycles[:MAX_CYCLES]))
        calls = {edge.later.number: edge.later for cycle in shown for edge in cycle.edges}
        reason = "the dependencies form a cycle"
        if len(cycles) > 1:
            reason += " for every order of the writes"
        names = " or ".join(sorted(set(map(name_of_cycle, cycles))))
        return Anomaly(names, reason, tuple(calls.values()), shown, has_more_cycles=len(cycles) > MAX_CYCLES)

    def _between_transactions(self, cycle: Sequence[Dependency]) -> DependencyCycle:
        """Return a cycle without the clock, and without the edges within a transaction."""
        edges = [edge for edge in cycle if edge.kind]
        precedences = []
        for previous, edge in pairwise([edges[-1], *edges]):
            reason = REASONS[edge.kind].format(short_text(self._keys[edge.key].key))
            if edge.choice:
                reason += " (in this order of the writes)"
            earlier = self._calls[previous.target.transaction]
            later = self._calls[edge.target.transaction]
            precedences.append(Precedence(earlier, later, edge.kind, reason))
        return DependencyCycle(name_of_cycle(edges), tuple(precedences))


def name_of_cycle(cycle: Sequence[Dependency]) -> str:
    """Return Adya's name for a cycle, with Elle's suffix if it needs real time or the order of a process."""
    kinds = [edge.kind for edge in cycle if edge.kind]
    if kinds.count("rw") > 1:
        has_adjacent = ("rw", "rw") in pairwise([*kinds, kinds[0]])
        name = "G2-item" if has_adjacent else "G-nonadjacent"
    elif "rw" in kinds:
        name = "G-single"
    elif "wr" in kinds:
        name = "G1c"
    else:
        name = "G0"
    return "-".join([name, *{"realtime", "process"}.intersection(kinds)])
