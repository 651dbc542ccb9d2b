"""The dependency graph of transactions, and the search for cycles in it.

An edge says that one moment precedes another. A serializable transaction is one moment. Under snapshot isolation it has
two, its snapshot and its commit, and the writers of a key do not overlap. A history is allowed if the graph has no
cycle for some order of the versions of each key (Adya 1999; Cerone & Gotsman 2016).

Reads do not always show that order. The rest of it is chosen pair by pair, and a choice is undone when it leads to a
cycle (dynamic backtracking, Ginsberg 1993). So an accepted history has an execution, and no anomaly is overlooked.
"""

from bisect import bisect_left
from collections.abc import Hashable, Iterator, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

import networkx as nx

from raftproof.history.models.base import Anomaly, StepCounter
from raftproof.history.transactions import INITIAL, Versions
from raftproof.history.values import short_text

MAX_CYCLES = 6
"""Cycles in a report."""

Moment = tuple[int, int]
"""A position in the history, and a transaction; CLOCK for the moment of a completion in real time."""

CLOCK = 1 << 62

Choice = tuple[int, int, int]
"""The number of a key, and two of its writers in the chosen order."""

REASONS = {
    "wr": "which reads its write of key {}",
    "ww": "which writes key {} after it",
    "rw": "whose write of key {} it does not see",
    "realtime": "which begins after it has completed",
    "process": "which is a later transaction of its process",
}


class Dependency(NamedTuple):
    """An edge: `kind` is in REASONS, or "" within a transaction. It may exist only because of a `choice`."""

    source: Moment
    target: Moment
    kind: str = ""
    key: int = 0
    choice: Choice | None = None


class Conflict(NamedTuple):
    """Why a choice is impossible: together with other `choices`, it leads to one of these cycles."""

    choices: frozenset[Choice]
    cycles: tuple[tuple[Dependency, ...], ...]


class DependencyGraph:
    """The committed transactions. One of unknown outcome has committed if a write of it was read."""

    def __init__(self, calls: Sequence[Any], keys: Sequence[Versions], level: str, count: StepCounter) -> None:
        self._calls, self._keys, self._level, self._count = calls, keys, level, count
        read = {writer for versions in keys for writer in (*versions.ordered, *versions.readers)}
        ends = {n: call.completed or call.invoked + 1 for n, call in enumerate(calls) if call.completed or n in read}
        self._commit = self._start = {number: (end, number) for number, end in ends.items()}
        self._unordered = [sorted((versions.writes.keys() & ends.keys()) - {*versions.ordered}) for versions in keys]
        self._graph: Any = nx.MultiDiGraph()
        self._graph.add_nodes_from(self._commit.values())
        if level.endswith("snapshot-isolation"):
            self._start = {number: (calls[number].invoked, number) for number in ends}
            for number in ends:
                self._add(Dependency(self._start[number], self._commit[number]))
        self._rank: dict[Moment, int] = {}
        self._chosen: dict[Choice, None] = {}
        self._conflicts: dict[Choice, Conflict] = {}

    def anomalies(self, max_staleness: int | None = None) -> Iterator[Anomaly]:
        """Yield an anomaly if there is one. A cycle that does not depend on time is preferred.

        `max_staleness` adds a condition: a transaction follows those that completed this many events before it began.
        """
        for edges in (self._data_edges(), self._time_edges(max_staleness)):
            for edge in edges:
                self._add(edge)
            cyclic = [part for part in nx.strongly_connected_components(self._graph) if len(part) > 1]
            if cyclic := cyclic + [{moment} for moment in nx.nodes_with_selfloops(self._graph)]:
                closing = sorted(self._graph.subgraph(min(cyclic, key=len)).edges(keys=True))[:100]
                cycles = [self._cycle(edge) for *_, edge in closing]
                yield self._anomaly([min(cycles, key=lambda cycle: (len(cycle), sum(e.kind == "rw" for e in cycle)))])
                return
        self._rank = {moment: rank for rank, moment in enumerate(nx.lexicographical_topological_sort(self._graph))}
        is_execution = False
        while not is_execution:
            is_execution = True
            for choice in self._contradicted():
                is_execution = False
                if conflict := self._choose(choice):
                    yield self._anomaly(conflict.cycles)
                    return

    # Edges

    def _add(self, edge: Dependency) -> None:
        self._count(1)
        self._graph.add_edge(edge.source, edge.target, edge)

    def _data_edges(self) -> Iterator[Dependency]:
        for key, versions in enumerate(self._keys):
            pairs = [*pairwise(versions.ordered), *((versions.ordered[-1], later) for later in self._unordered[key])]
            for writer, readers in versions.readers.items():
                for reader in readers if writer != INITIAL else ():
                    yield Dependency(self._commit[writer], self._start[reader], "wr", key)
                    if reader in versions.writes and reader != writer:
                        pairs.append((writer, reader))
            for earlier, later in pairs:
                yield from self._order_edges((key, earlier, later), is_known=True)

    def _order_edges(self, order: Choice, is_known: bool = False) -> Iterator[Dependency]:
        (key, earlier, later), choice = order, None if is_known else order
        if earlier != INITIAL:
            yield Dependency(self._commit[earlier], self._start[later], "ww", key, choice)
        for reader in self._keys[key].readers.get(earlier, ()):
            if reader != later:
                yield Dependency(self._start[reader], self._commit[later], "rw", key, choice)

    def _time_edges(self, max_staleness: int | None) -> Iterator[Dependency]:
        if "session" in self._level:
            latest: dict[Hashable, Moment] = {}
            for number, start in self._start.items():
                if (call := self._calls[number]).process in latest:
                    yield Dependency(latest[call.process], start, "process")
                if call.completed:
                    latest[call.process] = self._commit[number]
        if max_staleness is not None:
            commits = sorted(moment for number, moment in self._commit.items() if self._calls[number].completed)
            clock = [(position, CLOCK) for position, _ in commits]
            yield from (Dependency(*pair) for pair in (*pairwise(clock), *zip(commits, clock, strict=True)))
            for number, start in self._start.items():
                if passed := bisect_left(clock, (self._calls[number].invoked - max_staleness, 0)):
                    yield Dependency(clock[passed - 1], start, "realtime")

    # The order of versions

    def _contradicted(self) -> Iterator[Choice]:
        """Yield consecutive versions whose edges disagree with the current order of all moments."""
        rank = self._rank
        for key, writers in enumerate(self._unordered):
            self._count(len(writers) // 16)
            for earlier, later in pairwise(sorted(writers, key=lambda writer: rank[self._commit[writer]])):
                edges = self._order_edges((key, earlier, later))
                if (key, later, earlier) not in self._chosen and any(rank[e.source] > rank[e.target] for e in edges):
                    yield key, earlier, later

    def _choose(self, choice: Choice) -> Conflict | None:
        """Make a choice or its opposite, or else reverse an earlier one. Return a conflict that no choice avoids."""
        while True:
            both = choice, (choice[0], choice[2], choice[1])
            if any(each not in self._conflicts and self._try(each) for each in both):
                return None
            one, other = (self._conflicts[each] for each in both)
            causes, cycles = one.choices | other.choices, (one.cycles + other.cycles)[: MAX_CYCLES + 1]
            if not causes:
                return Conflict(causes, cycles)
            choice = next(each for each in reversed(self._chosen) if each in causes)
            self._undo(choice)
            self._count(1 + len(self._conflicts) // 64)
            self._conflicts = {each: why for each, why in self._conflicts.items() if choice not in why.choices}
            self._conflicts[choice] = Conflict(causes - {choice}, cycles)

    def _try(self, choice: Choice) -> bool:
        self._chosen[choice] = None
        for edge in self._order_edges(choice):
            if not self._reorder(edge):
                cycle = self._cycle(edge)
                self._conflicts[choice] = Conflict(frozenset(e.choice for e in cycle if e.choice) - {choice}, (cycle,))
                self._undo(choice)
                return False
            self._add(edge)
        return True

    def _undo(self, choice: Choice) -> None:
        del self._chosen[choice]
        self._graph.remove_edges_from((edge.source, edge.target, edge) for edge in self._order_edges(choice))

    def _reorder(self, edge: Dependency) -> bool:
        """Change the order of the moments for a new edge; False if it closes a cycle (Pearce & Kelly 2006)."""
        low, high = self._rank[edge.target], self._rank[edge.source]
        if high < low:
            return True
        after = self._reachable(edge.target, self._graph.successors, range(low, high + 1))
        if edge.source in after:
            return False
        before = self._reachable(edge.source, self._graph.predecessors, range(low, high + 1))
        moved = [moment for part in (before, after) for moment in sorted(part, key=self._rank.__getitem__)]
        self._rank.update(zip(moved, sorted(self._rank[moment] for moment in moved), strict=True))
        return True

    def _reachable(self, start: Moment, neighbours: Any, ranks: range) -> set[Moment]:
        found, level = {start}, {start}
        while level := {other for each in level for other in neighbours(each) if self._rank[other] in ranks} - found:
            found |= level
        self._count(len(found))
        return found

    # Reports

    def _cycle(self, closing: Dependency) -> tuple[Dependency, ...]:
        path = nx.shortest_path(self._graph, closing.target, closing.source)
        parallel = [self._graph[source][target] for source, target in pairwise(path)]
        return closing, *(min(edges, key=lambda edge: (bool(edge.choice), edge.kind == "rw")) for edges in parallel)

    def _anomaly(self, cycles: Sequence[Sequence[Dependency]]) -> Anomaly:
        lines, calls = list[str](), {}
        for cycle in cycles[:MAX_CYCLES]:
            edges = [edge for edge in cycle if edge.kind]
            lines += [f"{'or' if lines else 'either'} {name_of_cycle(edges)}:"] if len(cycles) > 1 else []
            for previous, edge in pairwise([edges[-1], *edges]):
                earlier, later = self._calls[previous.target[1]], self._calls[edge.target[1]]
                calls[later.number] = later
                reason = REASONS[edge.kind].format(short_text(self._keys[edge.key].key))
                assumed = " (in this order of the writes)" if edge.choice else ""
                lines.append(f"line {earlier.line} precedes line {later.line}, {reason}{assumed}")
        reason = "the dependencies form a cycle" + (" for every order of the writes" if len(cycles) > 1 else "")
        names = " or ".join(sorted(set(map(name_of_cycle, cycles))))
        return Anomaly(names, reason, tuple(calls.values()), (*lines, *["..."] * (len(cycles) > MAX_CYCLES)))


def name_of_cycle(cycle: Sequence[Dependency]) -> str:
    kinds = [edge.kind for edge in cycle if edge.kind]
    if kinds.count("rw") > 1:
        name = "G2-item" if ("rw", "rw") in pairwise(kinds * 2) else "G-nonadjacent"
    else:
        name = "G-single" if "rw" in kinds else "G1c" if "wr" in kinds else "G0"
    return "-".join([name, *{"realtime", "process"}.intersection(kinds)])
