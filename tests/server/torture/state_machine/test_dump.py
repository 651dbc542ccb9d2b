"""The dump of an object is the same exactly if its state is."""

import asyncio
import threading
from array import array
from collections import deque
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from io import BytesIO
from typing import Any

import pytest
from google.protobuf.wrappers_pb2 import StringValue

from raftserver.torture.state_machine.dump import Dumper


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


def test_a_field_can_be_ignored() -> None:
    dumper = Dumper(["Plain._private"])
    assert dumper.text(Plain(1)) == dumper.text(Plain(threading.Lock()))


@pytest.mark.parametrize("value", [threading.Lock(), memoryview(b"disk"), (x for x in "a"), threading.local()])
def test_an_object_that_cannot_be_read_is_refused_with_its_field(value: Any) -> None:
    with pytest.raises(TypeError, match=r"cannot read the \w+ in Slotted.value: "):
        Dumper().text(Plain([Plain(1), Slotted({"key": value})]))


def with_attribute(value: Any, attribute: str) -> Any:
    value.attribute = attribute
    return value


NATIVE_STATES: dict[str, Callable[[str], Any]] = {
    "a protobuf message": lambda text: StringValue(value=text),
    "a buffer": lambda text: BytesIO(text.encode()),
    "a partial function": lambda text: partial(print, text),
    "an iterator": lambda text: iter([text]),
    "an array": lambda text: array("b", text.encode()),
    "a default argument": lambda text: lambda value=text: value,
    "the code of a lambda": lambda text: (lambda: 1) if text == "a" else (lambda: 2),
    "an attribute of an exception": lambda text: with_attribute(ValueError("the same"), text),
    "an attribute of a function": lambda text: with_attribute(lambda: None, text),
}


@pytest.mark.parametrize("make", NATIVE_STATES.values(), ids=NATIVE_STATES)
def test_state_outside_the_fields_counts(make: Callable[[str], Any]) -> None:
    assert Dumper().text(make("a")) == Dumper().text(make("a")) != Dumper().text(make("b"))


def test_the_advice_for_a_task_is_not_to_leave_it_out() -> None:
    with closing(asyncio.new_event_loop()) as loop, pytest.raises(TypeError, match="it holds suspended code"):
        Dumper().text(Plain(loop.create_future()))
