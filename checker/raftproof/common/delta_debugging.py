"""Shrink any failing sequence of events (Zeller and Hildebrandt, IEEE TSE 2002)."""

from collections.abc import Callable, Iterator, Sequence
from typing import TypeVar

E = TypeVar("E")
Found = TypeVar("Found")


def shrink(
    found: Found, events_of: Callable[[Found], Sequence[E]], repeat: Callable[[Sequence[E]], Found | None]
) -> Iterator[Found]:
    """Yield ever shorter behaviours, the last of which needs all its events.

    Tries to leave out large parts first, so it can handle long behaviours. `repeat` executes events and returns the
    behaviour if it still shows the fault; it may leave out events without effect.
    """
    while True:
        length = len(events_of(found))
        for size in _part_sizes(length):
            end = len(events_of(found))
            while end > 0:
                start = max(0, end - size)
                events = events_of(found)
                shorter = repeat([*events[:start], *events[end:]])
                if shorter is not None and len(events_of(shorter)) < len(events):
                    found = shorter
                    yield found
                end = min(start, len(events_of(found)))
        if len(events_of(found)) == length:
            return


def _part_sizes(length: int) -> list[int]:
    """Return half of a length, a quarter, and so on down to 1."""
    return [length >> shift for shift in range(1, length.bit_length())] or [1]
