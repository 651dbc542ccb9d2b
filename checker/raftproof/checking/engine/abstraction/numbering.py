"""Numbers for the values of a model, and their images under permutations of the processes.

Images are computed on demand. A table with a column for each permutation would need 5,040 columns for seven processes.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import cache
from typing import Generic, TypeVar

from raftproof.checking.engine.symmetry import Permutation, Symmetry, compose, inverse
from raftproof.checking.engine.tables.interners import Interner
from raftproof.common.errors import ModelError

T = TypeVar("T")

IDENTITY = 0
"""The index of the identity permutation."""


def bits_of(mask: int) -> Iterator[int]:
    """Yield the members of a set of numbers that is stored as a bit mask.

    >>> list(bits_of(mask_of([5, 2])))
    [2, 5]
    """
    while mask:
        lowest = mask & -mask
        yield lowest.bit_length() - 1
        mask ^= lowest


def mask_of(numbers: Iterable[int]) -> int:
    return sum(1 << number for number in set(numbers))


class PermutationGroup:
    """The permutations of a `Symmetry`, by number."""

    def __init__(self, symmetry: Symmetry) -> None:
        self.values = values = symmetry.permutations
        self.number_of = number_of = symmetry.number_of
        self.generators = [number_of[generator] for generator in symmetry.generators]
        self.inverses = [number_of[inverse(permutation)] for permutation in values]
        self.compose: Callable[[int, int], int] = cache(
            lambda second, first: number_of[compose(values[second], values[first])]
        )

    def exchange(self, one: int, other: int) -> int | None:
        """Return the permutation that exchanges two pids, or None if they are not interchangeable."""
        moved = {one: other, other: one}
        return self.number_of.get(tuple(moved.get(pid, pid) for pid in self.values[IDENTITY]))


class Numbering(Generic[T]):
    """Assigns numbers to one kind of value, and caches their images. `permute` applies a permutation to a value."""

    def __init__(
        self, group: PermutationGroup, permute: Callable[[T, Permutation], T], interner: Interner[T] | None = None
    ) -> None:
        interner = Interner() if interner is None else interner
        self.values = interner.values
        self.number = interner.number
        self._group = group
        self._permute = permute
        self._image = cache(self._compute_image)
        self._origins: dict[int, tuple[int, int]] = {}
        self._orbits: dict[int, list[int]] = {}  # by representative

    def permuted(self, number: int, permutation: int) -> int:
        if permutation == IDENTITY:
            return number
        if origin := self._origins.get(number):  # all values of an orbit share the cached images of its representative
            number, first = origin
            permutation = self._group.compose(permutation, first)
        return self._image(number, permutation)

    def origin(self, number: int) -> tuple[int, int]:
        """Return the representative of a value's orbit, and a permutation that leads from there to the value."""
        if number not in self._origins:
            self._add_orbit(number)
        return self._origins[number]

    def orbit(self, number: int) -> list[int]:
        """Return the orbit of a value: its images under all permutations."""
        representative, _ = self.origin(number)
        return self._orbits[representative]

    def _compute_image(self, number: int, permutation: int) -> int:
        return self.number(self._permute(self.values[number], self._group.values[permutation]))

    def _add_orbit(self, representative: int) -> None:
        group = self._group
        reached_by = {representative: IDENTITY}
        orbit = [representative]
        for number in orbit:  # it grows during the loop
            for generator in group.generators:
                permutation = group.compose(generator, reached_by[number])
                image = self._image(representative, permutation)
                if image not in reached_by:
                    reached_by[image] = permutation
                    orbit.append(image)
        # Images are derived by composing permutations, which is right only if the model's `permute` composes too.
        last = orbit[-1]
        for generator in group.generators:
            if self._image(last, generator) != self._image(representative, group.compose(generator, reached_by[last])):
                value = self.values[representative]
                raise ModelError(f"permute is not a permutation: two renamings of {value!r} do not compose")
        self._origins.update({number: (representative, permutation) for number, permutation in reached_by.items()})
        self._orbits[representative] = orbit
