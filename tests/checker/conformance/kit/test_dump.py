"""The dump of an object is the same exactly if its state is."""

import threading
from collections import deque
from dataclasses import dataclass
from typing import Any

import pytest

from raftproof.conformance.kit.dump import Dumper


class Plain:
    def __init__(self, value: Any) -> None:
        self._private = value


@dataclass(slots=True)
class Slotted:
    value: Any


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
    lambda: deque([1, 2]),
    lambda: {1: 2, 3: 4},
    lambda: {3: 4, 1: 2},
    lambda: {8, 0},
    lambda: Plain(1),
    lambda: Plain(2),
    lambda: Slotted(1),
    lambda: Slotted(Plain(1)),
    lambda: ring(1),
    lambda: ring(2),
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


def test_an_object_that_cannot_be_read_is_refused() -> None:
    with pytest.raises(TypeError, match="cannot read the state of a lock"):
        Dumper().text(Plain(threading.Lock()))
