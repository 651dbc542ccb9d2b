"""Growable arrays and maps that compiled code reads, and the answers to its questions."""

import math
from collections.abc import Iterable, Sequence
from itertools import zip_longest
from typing import Any, Generic, TypeVar

import numpy as np

from raftproof.engine.tables.kernels import CLOSE, CacheMisses
from raftproof.engine.tables.row_kernels import EMPTY, get, move_entries, put
from raftproof.model.equality import is_identical

Array = np.ndarray[Any, np.dtype[Any]]
T = TypeVar("T")

MOST_CELLS = 2**31
"""Limit for one table: 8 GiB."""


class Interner(Generic[T]):
    """A bijection between the known values and 0, 1, 2, ..., in the order of their first occurrence."""

    def __init__(self) -> None:
        self.values: list[T] = []
        self._numbers: dict[T, int] = {}

    def number(self, value: T) -> int:
        """Return the number of a value, adding it if it is new."""
        number = self._numbers.setdefault(value, len(self.values))
        if number == len(self.values):
            self.values.append(value)
        return number

    def known(self, value: T) -> int:
        """Return the number of a value, -1 if it is unknown."""
        return self._numbers.get(value, -1)

    def __contains__(self, value: T) -> bool:
        return value in self._numbers

    def __len__(self) -> int:
        return len(self.values)


class ExactInterner(Interner[T]):
    """An interner in which equal values get different numbers, unless they are identical."""

    def __init__(self) -> None:
        super().__init__()
        self._equal: dict[T, list[int]] = {}

    def number(self, value: T) -> int:
        number = self.known(value)
        if number < 0:
            number = len(self.values)
            self._equal.setdefault(value, []).append(number)
            self.values.append(value)
        return number

    def known(self, value: T) -> int:
        for number in self._equal.get(value, ()):
            if is_identical(self.values[number], value):
                return number
        return -1

    def __contains__(self, value: T) -> bool:
        return self.known(value) >= 0


class Column:
    """A growable array of numbers or rows. `array` has room beyond `count`, filled with `fill`."""

    def __init__(self, width: int | None = None, dtype: Any = np.int32, fill: int = 0) -> None:
        self._fill = fill
        self.array: Array = np.full(16 if width is None else (16, width), fill, dtype)
        self.count = 0

    def append(self, value: Any) -> int:
        if self.count == len(self.array):
            self.reserve(self.count + 1)
        self.array[self.count] = value
        self.count += 1
        return self.count - 1

    def reserve(self, count: int) -> None:
        if count > len(self.array):
            self.array = with_room(self.array, count, fill=self._fill)

    def widen(self, width: int) -> None:
        self.array = resized(self.array, (len(self.array), width), self._fill)


def with_room(array: Array, *least: int, fill: int = 0) -> Array:
    """Return an array, or a larger copy if it is shorter than `least` along the first dimensions.

    A dimension that is too short at least doubles. Raises MemoryError for an array that is too large.
    """
    shape = [old if new <= old else max(new, 2 * old) for old, new in zip_longest(array.shape, least, fillvalue=0)]
    if math.prod(shape) > MOST_CELLS:
        raise MemoryError
    return array if tuple(shape) == array.shape else resized(array, shape, fill)


def resized(array: Array, shape: Sequence[int], fill: int = 0) -> Array:
    larger: Array = np.full(shape, fill, array.dtype)
    larger[tuple(map(slice, array.shape))] = array
    return larger


class IntegerMap:
    """A map from integers below 2**63 to numbers of a given type, readable by compiled code."""

    def __init__(self, dtype: Any = np.int32) -> None:
        self.keys: Array = np.full(64, EMPTY, np.int64)
        self.values: Array = np.zeros(64, dtype)
        self.count = 0

    def __getitem__(self, key: int) -> int:
        return int(get(self.keys, self.values, np.int64(key)))

    def add(self, key: int, value: int) -> None:
        self.reserve()
        put(self.keys, self.values, np.int64(key), value)
        self.count += 1

    def reserve(self) -> None:
        if (self.count + 1) * 10 > self.keys.size * 6:
            keys = np.full(2 * self.keys.size, EMPTY, np.int64)
            values = np.zeros(2 * self.keys.size, self.values.dtype)
            move_entries(self.keys, self.values, keys, values)
            self.keys, self.values = keys, values


def questions(room: int, waiting: int) -> CacheMisses:
    """Return empty space for `room` questions and `waiting` items that wait for answers."""
    return CacheMisses(np.zeros((room, 2), np.int64), np.zeros(waiting, np.int64), np.zeros(2, np.int64))


def waiting(asked: CacheMisses) -> Array:
    items: Array = asked.waiting[: asked.counts[1]].copy()
    return items


def distinct(numbers: Array) -> Array:
    """Return the distinct numbers in order. For keys, sorting is several times as fast as `np.unique`."""
    ordered = np.sort(numbers)
    return np.concatenate([ordered[:1], ordered[1:][ordered[1:] != ordered[:-1]]])


def by_kind(asked: Iterable[CacheMisses]) -> list[tuple[int, Array]]:
    """Return the distinct questions of each kind, in order."""
    all_asked = np.concatenate([each.asked[: each.counts[0]] for each in asked])
    kinds = [(kind, distinct(all_asked[all_asked[:, 0] == kind, 1])) for kind in range(CLOSE + 1)]
    return [(kind, about) for kind, about in kinds if len(about)]
