"""The dependency graph of transactions, and the search for cycles in it.

The nodes are points in time, and an edge says that one point precedes another. A serializable transaction happens at a
single point. Under snapshot isolation, a transaction has two points, its snapshot and its commit, and the writers of a
key must not overlap. A history is allowed if the writes of each key can be ordered so that the graph has no cycle (Adya
1999; Cerone & Gotsman 2016). Read committed ignores anti-dependencies (rw), and read uncommitted considers only the
order of the writes.

Reads do not always show that order. The remaining order is chosen pair by pair, and a choice is undone when it leads to
a cycle (dynamic backtracking, Ginsberg 1993). So an accepted history has an execution, and no anomaly is overlooked.
"""

from bisect import bisect_left
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence
from heapq import heapify, heappop, heappush
from itertools import chain, pairwise
from typing import NamedTuple

import msgspec

from raftproof.judging.history.events import ClientCall
from raftproof.judging.history.models.anomaly import Anomaly, DependencyCycle, Precedence
from raftproof.judging.history.models.base import StepCounter
from raftproof.judging.history.models.transactions.isolation import Isolation, IsolationLevel
from raftproof.judging.history.models.transactions.versions import INITIAL, Versions
from raftproof.judging.history.values import short_text

MAX_CYCLES = 6

MAX_CLOSING_EDGES = 100
"""How many edges are tried as starting points when looking for a short cycle to report."""

CLOCK = 1 << 62
"""A dummy transaction number for the nodes that represent real time. It sorts after all real transactions."""

DATA_KINDS = ("wr", "ww", "rw")
KINDS = (*DATA_KINDS, "realtime", "process")


class TimePoint(msgspec.Struct, frozen=True, order=True, cache_hash=True, gc=False):
    """A node of the dependency graph: the moment at which a transaction starts or commits.

    `transaction` is the transaction's number, or `CLOCK` for the helper nodes that `_realtime_edges` adds. `position`
    says roughly where the moment lies in the history, which gives the search a first guess at the order of the nodes.
    """

    position: int
    transaction: int


class WriteOrder(NamedTuple):
    """The statement that transaction `earlier` wrote a key before `later` did. `key` indexes the list of keys."""

    key: int
    earlier: int
    later: int

    def opposite(self) -> WriteOrder:
        return WriteOrder(self.key, self.later, self.earlier)


class Dependency(msgspec.Struct, frozen=True, gc=False):
    """An edge of the dependency graph, which says that `source` happens before `target`.

    `kind` is the type of dependency, such as "ww", "wr" or "rw", or "" for an auxiliary edge. Where the order of two
    writes is unknown, the search guesses it. If this edge follows from such a guess, `choice` is that guess.
    """

    source: TimePoint
    target: TimePoint
    kind: str = ""
    key: int = 0
    choice: WriteOrder | None = None


class Conflict(NamedTuple):
    """The reason why a guess about the order of two writes failed, which tells the search what to backtrack over.

    Together with the earlier guesses in `choices`, the guess leads to one of the dependency cycles in `cycles`.
    """

    choices: frozenset[WriteOrder]
    cycles: tuple[tuple[Dependency, ...], ...]


class DependencyGraph:
    """The dependencies between the committed transactions of a history.

    A transaction of unknown outcome counts as committed if one of its writes was read.
    """

    def __init__(
        self, calls: Sequence[ClientCall], keys: Sequence[Versions], level: IsolationLevel, count: StepCounter
    ) -> None:
        self._calls = calls
        self._keys = keys
        self._level = level
        self._count = count
        read_writers = {writer for versions in keys for writer in (*versions.ordered, *versions.readers)}
        self._commit = {
            number: TimePoint(call.completed or call.invoked + 1, number)
            for number, call in enumerate(calls)
            if call.completed or number in read_writers
        }
        self._start = self._commit
        # Lists of edges: networkx takes several times the time and the memory.
        self._edges_from: dict[TimePoint, list[Dependency]] = defaultdict(list)
        self._edges_to: dict[TimePoint, list[Dependency]] = defaultdict(list)  # empty until the first choice
        if level.isolation is Isolation.SNAPSHOT:
            self._start = {number: TimePoint(calls[number].invoked, number) for number in self._commit}
            count(len(self._commit))
            self._add_all(Dependency(self._start[number], commit) for number, commit in self._commit.items())
        # For each key, the committed writers whose order no read shows.
        self._unordered = [
            sorted((versions.writes.keys() & self._commit.keys()) - set(versions.ordered)) for versions in keys
        ]
        self._rank: dict[TimePoint, int] = {}  # a topological order of the graph
        self._chosen: dict[WriteOrder, None] = {}  # a set that keeps the order in which they were chosen
        self._conflicts: dict[WriteOrder, Conflict] = {}  # the choices that are ruled out

    def anomaly(self, max_staleness: int | None) -> Anomaly | None:
        """Search for a dependency cycle, and return it as an anomaly, or None. Call this method only once.

        `max_staleness` adds real-time order. With 0, a transaction must follow all those that completed before it
        began. With n, it may miss those that completed in the last n events. With None, real time is ignored. If there
        is a choice, a cycle of only ww, wr and rw edges is reported.
        """
        self._add_all(self._data_edges())
        self._add_all(self._time_edges(max_staleness))
        if not self._sort():
            cycle = self._short_cycle(DATA_KINDS) or self._short_cycle(KINDS)
            assert cycle is not None
            return self._anomaly([cycle])
        if self._level.isolation <= Isolation.READ_COMMITTED:
            return None  # the other writes may have the order of the points
        conflict = self._order_versions()
        return self._anomaly(conflict.cycles) if conflict else None

    def execution(self) -> list[ClientCall]:
        """Return the committed transactions in the order of their commits, after `anomaly` has found none."""
        return [self._calls[number] for number in sorted(self._commit, key=lambda n: self._rank[self._commit[n]])]

    # Edges

    def _add(self, edge: Dependency) -> None:
        """Add an edge that follows from a guess about the order of two writes, counting it towards the search limit."""
        self._count(1)
        self._edges_from[edge.source].append(edge)
        self._edges_to[edge.target].append(edge)

    def _add_all(self, edges: Iterable[Dependency]) -> None:
        """Add edges that follow directly from the history, before the search starts guessing the order of writes.

        They do not count towards the search limit, because their number is only linear in the size of the history.
        """
        for edge in edges:
            self._edges_from[edge.source].append(edge)

    def _edges(self) -> Iterator[Dependency]:
        return chain.from_iterable(self._edges_from.values())

    def _data_edges(self) -> Iterator[Dependency]:
        """Yield the data dependencies (wr, ww and rw) that follow from the values that transactions read."""
        for key, versions in enumerate(self._keys):
            if self._level.isolation is not Isolation.READ_UNCOMMITTED:
                for writer, reader in versions.writers_and_readers():
                    yield Dependency(self._commit[writer], self._start[reader], "wr", key)
            for order in self._known_orders(key):
                yield from self._order_edges(order, is_known=True)

    def _known_orders(self, key: int) -> Iterator[WriteOrder]:
        """Yield the orders of a key's writes that the reads reveal."""
        versions = self._keys[key]
        yield from (WriteOrder(key, earlier, later) for earlier, later in pairwise(versions.ordered))
        yield from (WriteOrder(key, versions.ordered[-1], later) for later in self._unordered[key])
        # Even a dirty read comes after its write, so the reader's own write comes later still (Elle's :wfr-keys?).
        for writer, reader in versions.writers_and_readers():
            if reader in versions.writes and reader != writer:
                yield WriteOrder(key, writer, reader)

    def _order_edges(self, order: WriteOrder, is_known: bool = False) -> Iterator[Dependency]:
        """Yield the edges that an order of two writes implies.

        The later writer must follow the earlier writer (ww), and everyone who read the earlier value (rw).
        """
        key, earlier, later = order
        choice = None if is_known else order
        if earlier != INITIAL:
            yield Dependency(self._commit[earlier], self._start[later], "ww", key, choice)
        if self._level.isolation >= Isolation.SNAPSHOT:
            yield from self._anti_dependencies(order, choice)

    def _anti_dependencies(self, order: WriteOrder, choice: WriteOrder | None) -> Iterator[Dependency]:
        key, earlier, later = order
        for reader in self._keys[key].readers.get(earlier, ()):
            if reader != later:
                yield Dependency(self._start[reader], self._commit[later], "rw", key, choice)

    def _time_edges(self, max_staleness: int | None) -> Iterator[Dependency]:
        if self._level.order == "process":
            yield from self._process_edges()
        if max_staleness is not None:
            yield from self._realtime_edges(max_staleness)

    def _process_edges(self) -> Iterator[Dependency]:
        latest_commit: dict[Hashable, TimePoint] = {}
        for number, start in self._start.items():
            call = self._calls[number]
            if call.process in latest_commit:
                yield Dependency(latest_commit[call.process], start, "process")
            if call.completed:
                latest_commit[call.process] = self._commit[number]

    def _realtime_edges(self, max_staleness: int) -> Iterator[Dependency]:
        """Yield the real-time edges, which put each transaction after those that completed before it began.

        An edge for every such pair would take quadratic space. Instead, the graph gets a chain of extra nodes that act
        as clock ticks, and the order is expressed as a path: commit -> tick -> ... -> tick -> later transaction.
        """
        commits = sorted(point for number, point in self._commit.items() if self._calls[number].completed)
        ticks = [TimePoint(commit.position, CLOCK) for commit in commits]
        for tick, next_tick in pairwise(ticks):
            yield Dependency(tick, next_tick)
        for commit, tick in zip(commits, ticks, strict=True):
            yield Dependency(commit, tick)
        for number, start in self._start.items():
            passed = bisect_left(ticks, TimePoint(self._calls[number].invoked - max_staleness, 0))
            if passed:
                yield Dependency(ticks[passed - 1], start, "realtime")

    # The order of versions

    def _sort(self) -> bool:
        """Sort the nodes topologically, preferring history order (Kahn's algorithm).

        Return False if there is a cycle.
        """
        waiting = Counter(edge.target for edge in self._edges())
        ready = list({point for point in chain(self._commit.values(), self._edges_from) if point not in waiting})
        heapify(ready)
        while ready:
            point = heappop(ready)
            self._rank[point] = len(self._rank)
            for edge in self._edges_from[point]:
                waiting[edge.target] -= 1
                if not waiting[edge.target]:
                    heappush(ready, edge.target)
        return not any(waiting.values())

    def _order_versions(self) -> Conflict | None:
        """Search for an order of each key's writes that leaves the dependency graph free of cycles.

        Return None if there is such an order. Otherwise, return a `Conflict` with the cycles that rule out every order.
        """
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
        """Yield the pairs of writes to a key whose order the search must decide next.

        The graph's current topological order suggests an order for each key's writes, which in turn implies ww and rw
        edges. Two consecutive writes are yielded if one of their edges would point backwards in the topological order.
        """
        rank = self._rank
        for key, writers in enumerate(self._unordered):
            self._count(len(writers) // 16)  # sorting a writer is far less work than adding an edge
            for earlier, later in pairwise(sorted(writers, key=lambda writer: rank[self._commit[writer]])):
                order = WriteOrder(key, earlier, later)
                disagrees = any(rank[edge.source] > rank[edge.target] for edge in self._order_edges(order))
                if disagrees and order.opposite() not in self._chosen:
                    yield order

    def _choose(self, choice: WriteOrder) -> Conflict | None:
        """Order two writes without creating a cycle, trying `choice` first and then its opposite.

        If both fail, backtrack over earlier choices. Return None on success, or a conflict if a cycle is unavoidable.
        """
        if not self._edges_to:  # only choices follow edges backwards, and many histories need none
            for edge in self._edges():
                self._edges_to[edge.target].append(edge)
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
            choice = next(chosen for chosen in reversed(self._chosen) if chosen in causes)
            self._retract(choice)
            self._conflicts[choice] = Conflict(causes - {choice}, cycles)

    def _retract(self, choice: WriteOrder) -> None:
        """Undo a choice, and forget the conflicts that rest on it."""
        self._undo(choice)
        self._count(1 + len(self._conflicts) // 64)
        self._conflicts = {order: why for order, why in self._conflicts.items() if choice not in why.choices}

    def _try(self, choice: WriteOrder) -> bool:
        """Try to order two writes as `choice` says. If that creates a cycle, record why and return False."""
        self._chosen[choice] = None
        for edge in self._order_edges(choice):
            if not self._reorder(edge):
                cycle = self._cycle(edge)
                causes = frozenset(link.choice for link in cycle if link.choice)
                self._conflicts[choice] = Conflict(causes - {choice}, (cycle,))
                self._undo(choice)
                return False
            self._add(edge)
        return True

    def _undo(self, choice: WriteOrder) -> None:
        del self._chosen[choice]
        for edge in self._order_edges(choice):
            if edge in self._edges_from[edge.source]:
                self._edges_from[edge.source].remove(edge)
                self._edges_to[edge.target].remove(edge)

    def _reorder(self, edge: Dependency) -> bool:
        """Update the topological order for a new edge (Pearce & Kelly 2006). Return False if it closes a cycle."""
        if self._rank[edge.source] < self._rank[edge.target]:
            return True
        affected = range(self._rank[edge.target], self._rank[edge.source] + 1)
        after = self._reachable(edge.target, affected, is_forward=True)
        if edge.source in after:
            return False
        before = self._reachable(edge.source, affected, is_forward=False)
        moved = sorted(before, key=self._rank.__getitem__) + sorted(after, key=self._rank.__getitem__)
        free_ranks = sorted(self._rank[point] for point in moved)
        self._rank.update(zip(moved, free_ranks, strict=True))
        return True

    def _reachable(self, start: TimePoint, ranks: range, is_forward: bool) -> set[TimePoint]:
        edges = self._edges_from if is_forward else self._edges_to
        found = {start}
        frontier = {start}
        while frontier:
            neighbours = {edge.target if is_forward else edge.source for node in frontier for edge in edges[node]}
            frontier = {point for point in neighbours - found if self._rank[point] in ranks}
            found |= frontier
        self._count(len(found))
        return found

    # Reports

    def _short_cycle(self, kinds: Collection[str]) -> tuple[Dependency, ...] | None:
        """Return a cycle that uses only these `kinds` of edges, or None if there is none.

        Short cycles with few anti-dependencies are preferred, because they are easier to understand.
        """
        import networkx as nx  # slow to import

        unranked = (point for point in self._edges_from if point not in self._rank)
        edges = [edge for point in unranked for edge in self._edges_from[point] if edge.kind in ("", *kinds)]
        graph = nx.DiGraph((edge.source, edge.target) for edge in edges)
        components = [component for component in nx.strongly_connected_components(graph) if len(component) > 1]
        components += [{point} for point in nx.nodes_with_selfloops(graph)]
        if not components:
            return None
        smallest = min(components, key=lambda component: (len(component), min(component)))
        inside = [edge for edge in edges if edge.source in smallest and edge.target in smallest]
        allowed = set(inside)
        closing = sorted(inside, key=lambda edge: (edge.source, edge.target, edge.kind))[:MAX_CLOSING_EDGES]
        cycles = [self._cycle(edge, allowed) for edge in closing]
        return min(cycles, key=lambda cycle: (len(cycle), sum(edge.kind == "rw" for edge in cycle)))

    def _cycle(self, closing: Dependency, allowed: Collection[Dependency] | None = None) -> tuple[Dependency, ...]:
        """Return a shortest cycle that contains the edge `closing`.

        Edges that follow directly from the history are preferred to those that rest on a guessed order of writes.
        """
        reached_by = {closing.target: closing}
        frontier = deque([closing.target])
        while closing.source not in reached_by:
            for edge in sorted(
                self._edges_from[frontier.popleft()], key=lambda link: (bool(link.choice), link.kind == "rw")
            ):
                is_useful = edge in allowed if allowed else self._rank[edge.target] <= self._rank[closing.source]
                if is_useful and edge.target not in reached_by:
                    reached_by[edge.target] = edge
                    frontier.append(edge.target)
        path = []
        point = closing.source
        while point != closing.target:
            path.append(reached_by[point])
            point = path[-1].source
        return (closing, *reversed(path))

    def _anomaly(self, cycles: Sequence[Sequence[Dependency]]) -> Anomaly:
        shown = tuple(map(self._between_transactions, cycles[:MAX_CYCLES]))
        calls = {edge.later.number: edge.later for cycle in shown for edge in cycle.edges}
        reason = "the dependencies form a cycle"
        if len(cycles) > 1:
            reason += " for every order of the writes"
        names = " or ".join(sorted(set(map(name_of_cycle, cycles))))
        return Anomaly(names, reason, tuple(calls.values()), shown, has_more_cycles=len(cycles) > MAX_CYCLES)

    def _between_transactions(self, cycle: Sequence[Dependency]) -> DependencyCycle:
        """Convert a cycle for the report, keeping only the dependencies from one transaction to another."""
        edges = [edge for edge in cycle if edge.kind]
        precedences = []
        for previous, edge in pairwise([edges[-1], *edges]):
            earlier = self._calls[previous.target.transaction]
            later = self._calls[edge.target.transaction]
            precedences.append(Precedence(earlier, later, edge.kind, self._write_of(edge), edge.choice is not None))
        return DependencyCycle(name_of_cycle(edges), tuple(precedences))

    def _write_of(self, edge: Dependency) -> str:
        """Describe the write that causes an edge, as in "append of 2 to key :x". Return "" if no write causes it."""
        if edge.kind not in DATA_KINDS:
            return ""
        versions = self._keys[edge.key]
        writer = edge.source if edge.kind == "wr" else edge.target
        value = versions.writes[writer.transaction][-1]
        return f"{versions.write_noun} of {short_text(value)} to key {short_text(versions.key)}"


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
