"""A message that a process ignores is delivered. One that it defers stays in the network."""

from collections.abc import Callable
from typing import Any

import pytest

from raftproof import (
    DEFER,
    FORBID,
    Deliver,
    Network,
    Send,
    Step,
    System,
    always,
    always_step,
    check,
    simulate,
    state_graph,
)
from raftproof.checking.engine import Mode
from raftproof.common.errors import ModelError

QUEUES_AND_BAGS = [Network.FIFO, Network.UNORDERED]


class Sender:
    """Sends `hello`, then `bomb`."""

    def initial(self, pid: int) -> str:
        return "before hello"

    def inputs(self, state: str) -> tuple[str, ...]:
        return ("send",)

    def step(self, state: str, input: Any) -> Step | None:
        match state:
            case "before hello":
                return Step("before bomb", (Send(1, "hello"),))
            case "before bomb":
                return Step("done", (Send(1, "bomb"),))
            case _:
                return None


class Receiver:
    """Explodes when a bomb arrives, and handles other messages with a given function."""

    def __init__(self, answer: Callable[[str], Any]) -> None:
        self.answer = answer

    def initial(self, pid: int) -> str:
        return "whole"

    def inputs(self, state: str) -> tuple[str, ...]:
        return ()

    def step(self, state: str, input: Any) -> Any:
        assert isinstance(input, Deliver)
        return Step("exploded") if input.message == "bomb" else self.answer(state)


SAFE = always("Not exploded", lambda state: state != "exploded")


def system(answer: Callable[[str], Any], network: Network, constraint: Any = None) -> System:
    return System([Sender(), Receiver(answer)], network, lossy=False, constraint=constraint)


def ignore(state: str) -> None:
    return None


def change_nothing(state: str) -> Step:
    return Step(state)


def defer(state: str) -> Any:
    return DEFER


@pytest.mark.parametrize("mode", ["reference", "bfs"])
@pytest.mark.parametrize("network", QUEUES_AND_BAGS)
def test_an_ignored_message_makes_way_for_the_next(network: Network, mode: Mode) -> None:
    result = check(system(ignore, network), [SAFE], mode=mode)
    assert result.verdict == "violated"
    everything = check(system(ignore, network), [], mode=mode)
    the_same = check(system(change_nothing, network), [], mode=mode)
    assert (everything.states, everything.transitions) == (the_same.states, the_same.transitions)


@pytest.mark.parametrize("mode", ["reference", "bfs"])
def test_a_deferred_message_stays_and_all_behind_it_wait(mode: Mode) -> None:
    result = check(system(defer, Network.FIFO), [SAFE], mode=mode)
    assert (result.verdict, result.states) == ("holds", 3)
    assert check(system(defer, Network.UNORDERED), [SAFE], mode=mode).verdict == "violated"


def test_random_walks_and_graphs_agree() -> None:
    walked = {
        answer: simulate(system(answer, Network.FIFO), [SAFE], seed=1, steps=50, walks=5).verdict
        for answer in (ignore, change_nothing, defer)
    }
    assert walked == {ignore: "violated", change_nothing: "violated", defer: "not violated"}
    for answer, states in ((ignore, 6), (change_nothing, 6), (defer, 3)):
        assert state_graph(system(answer, Network.FIFO)).number_of_nodes() == states


@pytest.mark.parametrize("mode", ["reference", "bfs", "abstraction"])
def test_properties_see_the_delivery_of_an_ignored_message(mode: Mode) -> None:
    checked = always_step("Never hello", lambda before, input, step: input != Deliver(0, "hello"))
    assert check(system(ignore, Network.DUPLICATING), [checked], mode=mode).verdict == "violated"
    assert check(system(defer, Network.DUPLICATING), [checked], mode=mode).verdict == "holds"


class Without:
    """Allows everything but the delivery of one message."""

    initial = ()

    def __init__(self, message: str) -> None:
        self.message = message

    def observe(self, ghost: Any, pid: int, before: Any, input: Any, step: Step) -> Any:
        return FORBID if input == Deliver(0, self.message) else ghost


@pytest.mark.parametrize("mode", ["reference", "bfs"])
def test_a_constraint_that_forbids_a_delivery_excludes_all_that_needs_it(mode: Mode) -> None:
    """A queue delivers nothing behind a forbidden `hello`, so no allowed behaviour explodes."""
    queue = system(ignore, Network.FIFO, Without("hello"))
    bag = system(ignore, Network.UNORDERED, Without("hello"))
    assert check(queue, [SAFE], mode=mode).verdict == "holds"
    assert check(bag, [SAFE], mode=mode).verdict == "violated"
    assert check(bag, [SAFE], mode=mode).counterexample.events[-1].input == Deliver(0, "bomb")  # type: ignore[union-attr]


class ForgottenReturn:
    """Forbids one input, and lacks a `return` for the others."""

    initial = 0

    def observe(self, ghost: int, pid: int, before: Any, input: Any, step: Step) -> Any:
        return FORBID if input == "never" else None


@pytest.mark.parametrize("mode", ["reference", "bfs", "abstraction"])
def test_a_constraint_without_a_return_forbids_nothing(mode: Mode) -> None:
    with pytest.raises(ModelError, match="the constraint returned None"):
        check(system(ignore, Network.DUPLICATING, ForgottenReturn()), [], mode=mode)
