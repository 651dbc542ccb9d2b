"""Judges many combinations at once, calling each predicate once per distinct argument."""

from collections.abc import Callable, Iterator, Sequence
from itertools import permutations
from math import prod
from typing import Any, NamedTuple

import numpy as np

from raftproof.engine.monitor import Monitor
from raftproof.engine.symmetry import inverse
from raftproof.engine.tables.columns import Array, Column, ExactInterner, Interner
from raftproof.engine.tables.transitions import Tables
from raftproof.model import Kind, Property, Value
from raftproof.model.system import require_hashable

BATCH = 1 << 17


class Broken(NamedTuple):
    """A broken property, and the position of a combination that breaks it."""

    name: str
    row: int


class View:
    """One view of a property, applied to every value. Values and results are numbered; identical ones share a number.

    `renamed` has the numbers of all renamings of each value. If the view of two values is equal under every renaming,
    they share a *signature*, and only one of them needs to be judged.
    """

    def __init__(self, value: Callable[[int], Value], view: Callable[[Any], Any] | None, renamed: Column) -> None:
        self._value, self._view, self._renamed = value, view, renamed
        self._seen: Interner[Any] = ExactInterner()
        self._signatures: Interner[bytes] = Interner()
        self._number_of, self._signature_of = Column(), Column()
        self._representatives: dict[int, int] = {}

    def catch_up(self) -> None:
        if self._view is None:
            return
        first, count = self._number_of.count, self._renamed.count
        for value in range(first, count):
            seen = self._view(self._value(value))
            require_hashable(seen, "the view of a property")
            self._number_of.append(self._seen.number(seen))
        for numbers in self._number_of.array[self._renamed.array[first:count]]:
            self._signature_of.append(self._signatures.number(numbers.tobytes()))

    def signatures(self, values: Array) -> Array:
        signatures: Array = values if self._view is None else self._signature_of.array[values]
        return signatures

    def representative(self, value: int) -> int:
        """Return the same value for all values with one signature."""
        if self._view is None:
            return value
        if value >= self._signature_of.count:
            self.catch_up()
        return self._representatives.setdefault(self._signature_of.array.item(value), value)

    def seen(self, value: int) -> Any:
        return self._value(value) if self._view is None else self._seen.values[self._number_of.array[value]]

    def number(self, value: int) -> int:
        return value if self._view is None else int(self._number_of.array[value])


class PropertyEvaluator:
    """One property of process states, with the cached results of its predicate."""

    def __init__(self, checked: Property, tables: Tables) -> None:
        self.property = checked
        self._tables, self._renamings = tables, range(len(tables.symmetry.permutations))
        self.states = View(lambda node: tables.nodes.values[node][1], checked.view, tables.renamed_nodes)
        self.ghosts = View(tables.ghosts.values.__getitem__, checked.ghost_view, tables.renamed_ghosts)
        self._done: set[bytes] = set()
        self._said: dict[tuple[int, ...], bool] = {}

    def first_that_is(self, wanted: bool, rows: Array) -> int | None:
        """Return a new row for which the predicate is `wanted` under some renaming, if any."""
        self.states.catch_up()
        self.ghosts.catch_up()
        for arguments in self._arguments(rows):
            if self.property.over == "cluster":
                states, ghosts = self.states.signatures(arguments[:, :-1]), self.ghosts.signatures(arguments[:, -1:])
                signatures = np.concatenate([states, ghosts], axis=1)
            else:
                signatures = self.states.signatures(arguments)
            for position in first_of_each(signatures):
                key = signatures[position].tobytes()
                if key not in self._done:
                    self._done.add(key)
                    if self.is_ever(wanted, arguments[position].tolist()):
                        return int(position)
        return None

    def _arguments(self, rows: Array) -> Iterator[Array]:
        match self.property.over:
            case "process":
                for pid in range(rows.shape[1] - 1):
                    yield rows[:, [pid]]
            case "pair":
                for pair in permutations(range(rows.shape[1] - 1), 2):
                    yield rows[:, pair]
            case "cluster":
                yield rows

    def is_ever(self, wanted: bool, argument: Sequence[int]) -> bool:
        """Return whether the predicate is `wanted` for some nodes (and a ghost) under any renaming."""
        return any(self._says(self._renamed(argument, renaming)) is wanted for renaming in self._renamings)

    def _renamed(self, argument: Sequence[int], renaming: int) -> list[int]:
        nodes, ghosts = self._tables.renamed_nodes.array, self._tables.renamed_ghosts.array
        if self.property.over != "cluster":
            return [nodes.item(node, renaming) for node in argument]
        pids = inverse(self._tables.symmetry.permutations[renaming])
        return [*[nodes.item(argument[pid], renaming) for pid in pids], ghosts.item(argument[-1], renaming)]

    def _says(self, argument: list[int]) -> bool:
        states, ghosts = (argument[:-1], argument[-1:]) if self.property.over == "cluster" else (argument, [])
        key = (*map(self.states.number, states), *map(self.ghosts.number, ghosts))
        if key not in self._said:
            seen = tuple(map(self.states.seen, states))
            given = (seen, self.ghosts.seen(ghosts[0])) if ghosts else seen
            self._said[key] = self.property.says(*given)
        return self._said[key]


class CombinationEvaluator:
    """Judges combinations under all renamings, as predicates may depend on names."""

    def __init__(self, tables: Tables, monitor: Monitor) -> None:
        self._monitor = monitor
        self._judges = [PropertyEvaluator(checked, tables) for checked in monitor.state_properties]

    def judge(self, combinations: Array, depth: int) -> Broken | None:
        """Judge combinations, given as rows; return one that breaks a property, if any."""
        for first in range(0, len(combinations), BATCH):
            rows = combinations[first : first + BATCH]
            for judge in self._judges:
                name = judge.property.name
                if judge.property.kind is Kind.ALWAYS:
                    row = judge.first_that_is(False, rows)
                    if row is not None:
                        return Broken(name, first + row)
                elif name not in self._monitor.witness_depth and judge.first_that_is(True, rows) is not None:
                    self._monitor.witness_depth[name] = depth
        return None


def first_of_each(rows: Array) -> Array:
    """Return the positions where distinct rows first occur, in order."""
    most = [int(column.max()) + 1 for column in rows.T]
    if prod(most) >= 2**63:
        return np.sort(np.unique(rows, axis=0, return_index=True)[1])
    keys = np.zeros(len(rows), np.int64)
    for column, base in zip(rows.T, most, strict=True):
        keys = keys * base + column
    if prod(most) > 16 * len(rows):
        return np.sort(np.unique(keys, return_index=True)[1])
    first = np.full(prod(most), len(rows))  # few possible keys need no sorting of all rows
    np.minimum.at(first, keys, np.arange(len(rows)))
    return np.sort(first[first < len(rows)])
