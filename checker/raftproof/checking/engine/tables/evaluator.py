"""Evaluates state properties on many vectors at once, with as few calls of their predicates as possible.

No property reads the network, so vectors are enough. Three filters then reduce the calls, which are slow:

1. A property over one process or a pair reads only some columns of a vector. Many vectors agree in them.
2. A property may have a *view*, which extracts the relevant part of a state. With the view `(role, term)`, all local
   states that differ only in their logs are the same to the property.
3. The result of the predicate is cached for each argument.

A stored vector stands for all its permutations, and a predicate may tell processes apart by name. So each argument
is evaluated under every permutation.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import permutations
from math import prod
from typing import Any, NamedTuple

import numpy as np

from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.symmetry import inverse
from raftproof.checking.engine.tables.growable_arrays import Array, Column
from raftproof.checking.engine.tables.interners import ExactInterner, Interner
from raftproof.checking.engine.tables.transitions import Tables
from raftproof.model import Property, PropertyKind, Value
from raftproof.model.system import require_hashable

BATCH_ROWS = 1 << 17
"""The number of vectors that are evaluated at once. It limits the size of temporary arrays."""


class BrokenInvariant(NamedTuple):
    """An invariant that is false in a vector."""

    name: str
    row: int
    """The position of the vector among those that were evaluated."""


class ViewTable:
    """Stores the results of applying a property's view to a list of items: either all local states or all ghosts.

    The property cannot tell two items apart if their views are identical under every permutation. Such items form an
    equivalence class, and the property is evaluated for only one of them. If the property has no view, each item is its
    own view, and is alone in its class.
    """

    def __init__(self, value_of: Callable[[int], Value], view: Callable[[Any], Any] | None, permuted: Column) -> None:
        self._value_of = value_of
        self._view = view
        self._permuted = permuted  # [item, permutation] -> item; it grows with the search
        self._views: Interner[Any] = ExactInterner()
        self._view_numbers = Column()  # [item] -> number in `_views`
        self._classes: Interner[bytes] = Interner()
        self._class_numbers = Column()  # [item] -> number in `_classes`

    def catch_up(self) -> None:
        """Apply the view to the items that are new since the last call."""
        if self._view is None:
            return
        first = self._view_numbers.count
        end = self._permuted.count
        for item in range(first, end):
            viewed = self._view(self._value_of(item))
            require_hashable(viewed, "the view of a property")
            self._view_numbers.append(self._views.number(viewed))
        for view_numbers in self._view_numbers.array[self._permuted.array[first:end]]:
            self._class_numbers.append(self._classes.number(view_numbers.tobytes()))

    def classes(self, items: Array) -> Array:
        classes: Array = items if self._view is None else self._class_numbers.array[items]
        return classes

    def value(self, item: int) -> Any:
        """Return the process state or ghost with this number, after the property's view function was applied to it."""
        return self._value_of(item) if self._view is None else self._views.values[self._view_numbers.array[item]]

    def values(self, items: Array) -> Iterator[Any]:
        """Return the view of each item. Most items occur many times, so each distinct item is looked up only once."""
        numbers = items.tolist()
        return map({item: self.value(item) for item in set(numbers)}.__getitem__, numbers)

    def number(self, item: int) -> int:
        """Return a number that is equal for items with identical views."""
        return item if self._view is None else int(self._view_numbers.array[item])


class PropertyEvaluator:
    """One property of states, with the cached results of its predicate.

    The argument of each call is a part of a vector: one local state, two local states, or all local states and the
    ghost.
    """

    def __init__(self, checked: Property, tables: Tables) -> None:
        self.property = checked
        self.states = ViewTable(
            lambda local_state: tables.local_states.values[local_state][1], checked.view, tables.permuted_local_states
        )
        self.ghosts = ViewTable(lambda ghost: tables.ghosts.values[ghost], checked.ghost_view, tables.permuted_ghosts)
        self._tables = tables
        self._permutations = range(len(tables.symmetry.permutations))
        self._evaluated: set[bytes] = set()  # the classes of arguments
        self._results: dict[tuple[int, ...], bool] = {}  # the numbers of an argument's views -> result
        has_views = checked.view is not None or checked.ghost_view is not None
        self._reads_whole_rows = checked.over == "cluster" and not has_views and len(self._permutations) == 1

    def find_row(self, wanted: bool, rows: Array) -> int | None:
        """Return the position in `rows` of a vector for which the predicate returns `wanted`, or None if there is none.

        Arguments that were evaluated in an earlier call are skipped.
        """
        if self._reads_whole_rows:
            return self._find_whole_row(wanted, rows)
        self.states.catch_up()
        self.ghosts.catch_up()
        for arguments in self._arguments(rows):
            classes = self._classes(arguments)
            for position in first_occurrences(classes):
                key = classes[position].tobytes()
                if key not in self._evaluated:
                    self._evaluated.add(key)
                    if self._is_ever(wanted, arguments[position].tolist()):
                        return int(position)
        return None

    def _find_whole_row(self, wanted: bool, rows: Array) -> int | None:
        """Implement `find_row` for a property of the whole cluster, when there is no view and no symmetry.

        Every vector is then a distinct argument, so filtering out repeated arguments would save nothing.
        """
        states = zip(*(self.states.values(column) for column in rows.T[:-1]), strict=True)
        for position, result in enumerate(map(self.property.says, states, self.ghosts.values(rows[:, -1]))):
            if result is wanted:
                return position
        return None

    def _is_ever(self, wanted: bool, argument: Sequence[int]) -> bool:
        """Return whether the predicate returns `wanted` for at least one permutation of an argument."""
        return any(self._result(self._permuted(argument, permutation)) is wanted for permutation in self._permutations)

    def _arguments(self, rows: Array) -> Iterator[Array]:
        """Yield the columns of `rows` that the predicate reads together.

        Depending on the property's scope, these are the column of each process, the two columns of each ordered pair,
        or all columns at once.
        """
        pids = range(rows.shape[1] - 1)
        match self.property.over:
            case "process":
                for pid in pids:
                    yield rows[:, [pid]]
            case "pair":
                for pair in permutations(pids, 2):
                    yield rows[:, pair]
            case "cluster":
                yield rows

    def _classes(self, arguments: Array) -> Array:
        if self.property.over != "cluster":
            return self.states.classes(arguments)
        of_local_states = self.states.classes(arguments[:, :-1])
        of_ghosts = self.ghosts.classes(arguments[:, -1:])
        return np.concatenate([of_local_states, of_ghosts], axis=1)

    def _permuted(self, argument: Sequence[int], permutation: int) -> list[int]:
        permuted_local_states = self._tables.permuted_local_states.array
        if self.property.over != "cluster":
            return [permuted_local_states.item(local_state, permutation) for local_state in argument]
        # The local states of a cluster are in the order of their pids, so they also change places.
        old_pids = inverse(self._tables.symmetry.permutations[permutation])
        local_states = [permuted_local_states.item(argument[pid], permutation) for pid in old_pids]
        return [*local_states, self._tables.permuted_ghosts.array.item(argument[-1], permutation)]

    def _result(self, argument: list[int]) -> bool:
        if self.property.over == "cluster":
            *local_states, ghost = argument
            key = (*map(self.states.number, local_states), self.ghosts.number(ghost))
            if key not in self._results:
                states = tuple(map(self.states.value, local_states))
                self._results[key] = self.property.says(states, self.ghosts.value(ghost))
        else:
            key = tuple(map(self.states.number, argument))
            if key not in self._results:
                self._results[key] = self.property.says(*map(self.states.value, argument))
        return self._results[key]


class VectorEvaluator:
    """Evaluates all state properties: the invariants, and the `sometimes` properties, whose witnesses it records."""

    def __init__(self, tables: Tables, monitor: Monitor) -> None:
        self._monitor = monitor
        self._evaluators = [PropertyEvaluator(checked, tables) for checked in monitor.state_properties]

    def evaluate(self, rows: Array, depth: int) -> BrokenInvariant | None:
        """Evaluate the properties on vectors that were found at `depth`. Return the first broken invariant, or None."""
        for first in range(0, len(rows), BATCH_ROWS):
            batch = rows[first : first + BATCH_ROWS]
            for evaluator in self._evaluators:
                name = evaluator.property.name
                if evaluator.property.kind is PropertyKind.ALWAYS:
                    row = evaluator.find_row(False, batch)
                    if row is not None:
                        return BrokenInvariant(name, first + row)
                elif name not in self._monitor.witness_depth and evaluator.find_row(True, batch) is not None:
                    self._monitor.witness_depth[name] = depth
        return None


def first_occurrences(rows: Array) -> Array:
    """Return the position at which each distinct row first occurs, in increasing order.

    >>> first_occurrences(np.array([[3, 1], [3, 1], [0, 2], [3, 1]])).tolist()
    [0, 2]
    """
    # Sorting rows is slow. So each row becomes one integer if possible: its items are the digits, in mixed bases.
    bases = [int(column.max()) + 1 for column in rows.T]
    possible_keys = prod(bases)
    if possible_keys >= 2**63:
        _, positions = np.unique(rows, axis=0, return_index=True)
        return np.sort(positions)
    keys = np.zeros(len(rows), np.int64)
    for column, base in zip(rows.T, bases, strict=True):
        keys = keys * base + column
    if possible_keys > 16 * len(rows):
        _, positions = np.unique(keys, return_index=True)
        return np.sort(positions)
    # With few possible keys, a table with an entry for each saves sorting the keys too.
    first = np.full(possible_keys, len(rows))
    np.minimum.at(first, keys, np.arange(len(rows)))
    return np.sort(first[first < len(rows)])
