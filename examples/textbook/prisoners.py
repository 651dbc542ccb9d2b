"""The prisoners and the two switches, a puzzle.

Prisoners visit a room one at a time, and must flip one of two switches, whose initial positions are unknown. One
prisoner is the counter. Every other prisoner raises the first switch twice, and the counter lowers it.
"""

from functools import partial
from itertools import product
from typing import NamedTuple

from raftproof import always, eventually, shared_variables

PRISONERS = 4


class Room(NamedTuple):
    signal: bool
    other: bool
    raised: tuple = (0,) * (PRISONERS - 1)
    count: int = 0


def counter_visits(room):
    return room._replace(signal=False, count=room.count + 1) if room.signal else room._replace(other=not room.other)


def visits(me, room):
    if room.signal or room.raised[me] == 2:
        return room._replace(other=not room.other)
    return room._replace(signal=True, raised=tuple(times + (each == me) for each, times in enumerate(room.raised)))


def announces(room):
    return room.count == 2 * (PRISONERS - 1)


SYSTEM = shared_variables(
    [Room(*switches) for switches in product((False, True), repeat=2)],
    {"the counter visits": counter_visits} | {f"{me} visits": partial(visits, me) for me in range(PRISONERS - 1)},
)
PROPERTIES = [
    always("The announcement is true", lambda room: all(room.raised) or not announces(room)),
    eventually("They are freed", announces),
]
