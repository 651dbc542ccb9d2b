"""The dump of an object is the same exactly if its state is."""

import threading
from collections import deque
from dataclasses import dataclass
from functools import partial
from io import BytesIO
from typing import Any

import pytest

from raftproof.kit.dump import Dumper


class Plain:
    def __init__(self, value: Any) -> None:
        self._private = value


@dataclass(slots=True)
class Slotted:
    value: Any


class Hidden:
    __slots__ = ("__value",)

    def __init__(self, value: int) -> None:
        self.__value = value


class Term(int):
    pass


class Entries(list[int]):
    def __init__(self, offset: int) -> None:
        self.offset = offset


def closure(value: int) -> Any:
    return lambda: value


def ring(value: int) -> Plain:
    outer = Plain([value])
    outer._private.append(outer)
    return outer


VALUES = [
    lambda: 1,
    lambda: True,
    lambda: "1",
    lambda: b"1",
    lambda: 1.5,
    lambda: None,
    lambda: [1, 2],
    lambda: (1, 2),
    lambda: {1, 2},
    lambda: deque([1, 2]),
    lambda: deque([1, 2], maxlen=2),
    lambda: [[1, 2], [3, 4]],
    lambda: {1: 2, 3: 4},
    lambda: {3: 4, 1: 2},
    lambda: {8, 0},
    lambda: Plain(1),
    lambda: Plain(2),
    lambda: Slotted(1),
    lambda: Slotted(Plain(1)),
    *(partial(make, number) for make in (ring, Hidden, Term, Entries, closure) for number in (1, 2)),
    lambda: Plain(1).__init__,
    lambda: Plain(2).__init__,
]


def test_different_states_have_different_dumps() -> None:
    dumps = [Dumper().text(make()) for make in VALUES]
    assert dumps == [Dumper().text(make()) for make in VALUES]
    assert len(set(dumps)) == len(dumps)


def test_the_order_of_a_set_does_not_count() -> None:
    assert list({0, 8}) != list(set((8, 0)))  # noqa: C405
    assert Dumper().text({0, 8}) == Dumper().text(set((8, 0)))  # noqa: C405


def test_a_field_can_be_left_out() -> None:
    dumper = Dumper(["Plain._private"])
    assert dumper.text(Plain(1)) == dumper.text(Plain(threading.Lock()))


@pytest.mark.parametrize("value", [threading.Lock(), BytesIO(b"disk"), partial(print, 1), iter([1]), (x for x in "a")])
def test_an_object_that_cannot_be_read_is_refused(value: Any) -> None:
    with pytest.raises(TypeError, match="cannot read the state of a"):
        Dumper().text(Plain(value))
