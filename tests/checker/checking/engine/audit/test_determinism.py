"""A model that is not deterministic gets an error, not a verdict."""

import collections
import random
import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count
from typing import Any

import pytest

from raftimpl.core.raft import Raft
from raftimpl.core.types import DurableState
from raftproof import Deliver, Network, Send, Step, System, always, check, simulate
from raftproof.checking.engine import Mode
from raftproof.checking.engine.audit.determinism import in_reverse
from raftproof.checking.raft.process import ModelNode
from raftproof.common.errors import ModelError

MODES: list[Mode] = ["reference", "bfs", "abstraction"]


class Model:
    """One input, whose step is as given."""

    def __init__(self, step: Callable[[Any], Any], start: Callable[[], Any] = lambda: 0) -> None:
        self.start = start
        self.answer = step

    def initial(self, pid: int) -> Any:
        return self.start()

    def inputs(self, state: Any) -> tuple[str, ...]:
        return ("go",)

    def step(self, state: Any, input: Any) -> Any:
        return None if isinstance(input, Deliver) else self.answer(state)


calls = count()

THREE = frozenset({"one", "two", "three"})


@dataclass(unsafe_hash=True)
class Tally:
    number: int = 0


class Plain:
    """A state that equals only itself."""

    def __init__(self) -> None:
        self.number = 0


def changed_in_place(state: Any) -> Step:
    state.number = min(state.number + 1, 3)
    return Step(state)


CHANCE = {
    "random": Model(lambda state: Step(int(random.random() < 0.5))),
    "time": Model(lambda state: Step(time.perf_counter_ns() // 1_000 % 2)),
    "a counter": Model(lambda state: Step(next(calls) % 3)),
    "the order of a set": Model(lambda state: Step(next(iter(state)) if state == THREE else state), lambda: THREE),
    "the order of a set inside": Model(
        lambda state: Step((0, next(iter(state[1])))) if state[0] else None, lambda: (1, THREE)
    ),
    "where it starts": Model(lambda state: None, lambda: next(calls) % 2),
}


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("name", CHANCE)
def test_a_model_that_depends_on_chance_gets_no_verdict(name: str, mode: Mode) -> None:
    with pytest.raises(ModelError, match=r"is not deterministic|starts in"):
        check(System([CHANCE[name]]), [], mode=mode)


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("state", [Tally, Plain])
def test_a_state_that_is_changed_in_place_gets_no_verdict(state: Callable[[], Any], mode: Mode) -> None:
    one = state()
    with pytest.raises(ModelError, match="changes its state in place"):
        check(System([Model(changed_in_place, lambda: one)]), [always("Small", lambda s: s.number < 2)], mode=mode)


@pytest.mark.parametrize("mode", MODES)
def test_the_error_names_process_state_input_and_both_results(mode: Mode) -> None:
    calls = count()
    with pytest.raises(ModelError) as caught:
        check(System([Model(lambda state: Step(7 if next(calls) else 0))]), [], mode=mode)
    text = (
        "process 0 is not deterministic. State: 0. Input: 'go'. First result: state 0. Second result: state 7. Hint: "
    )
    assert str(caught.value).startswith(text)


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_a_violation_that_cannot_be_repeated_is_no_bug_of_the_checker(mode: Mode) -> None:
    for _ in range(5):
        calls = count()
        model = Model(lambda state, calls=calls: Step(0 if next(calls) else 1))  # type: ignore[misc]
        with pytest.raises(ModelError, match="is not deterministic"):
            check(System([model]), [always("Zero", lambda state: state == 0)], mode=mode)


def test_a_random_walk_that_cannot_be_repeated_says_so() -> None:
    calls = count()
    model = Model(lambda state: Step(0 if next(calls) else 1))
    with pytest.raises(ModelError, match="is not deterministic"):
        simulate(System([model]), [always("Zero", lambda state: state == 0)], seed=1, steps=5, walks=1)


class Chance:
    """A constraint whose ghost depends on chance."""

    initial = 0

    def observe(self, ghost: int, pid: int, before: Any, input: Any, step: Step) -> int:
        return next(calls) % 2


@pytest.mark.parametrize("mode", MODES)
def test_a_constraint_must_be_deterministic_too(mode: Mode) -> None:
    with pytest.raises(ModelError, match="the constraint is not deterministic"):
        check(System([Model(lambda state: Step(state))], constraint=Chance()), [], mode=mode)


@pytest.mark.parametrize("mode", ["reference", "bfs"])
@pytest.mark.parametrize("network", Network)
def test_the_order_in_which_messages_are_sent_to_different_processes_does_not_matter(network: Any, mode: Mode) -> None:
    model = Model(
        lambda state: Step((), tuple(Send(pid, "m") for pid in state)) if state else None, lambda: frozenset({0, 1, 2})
    )
    assert check(System([model] * 3, network, lossy=False), [], mode=mode).verdict == "holds"


def test_values_in_reverse_are_equal() -> None:
    state = (1, THREE, ModelNode(Raft(3).start(0), DurableState()), Tally(3), Deliver(0, THREE))
    again = in_reverse(state)
    assert (again, hash(again)) == (state, hash(state))
    assert list(again[1]) == list(again[4].message) == list(THREE)[::-1]


class Sender:
    """Sends one of two messages."""

    def initial(self, pid: int) -> int:
        return 0

    def inputs(self, state: int) -> tuple[str, ...]:
        return ("lock", "ask") if state == 0 else ()

    def step(self, state: int, input: Any) -> Step | None:
        return None if isinstance(input, Deliver) else Step(1, (Send(1, input),))


class Counter:
    """Counts to 20, unless it is locked, and to 40 if it is; counts its steps."""

    def __init__(self) -> None:
        self.calls = collections.Counter[Any]()

    def initial(self, pid: int) -> tuple[bool, int]:
        return False, 0

    def inputs(self, state: tuple[bool, int]) -> tuple[str, ...]:
        return ("count",) if state[1] < 20 + 20 * state[0] else ()

    def step(self, state: tuple[bool, int], input: Any) -> Step | None:
        self.calls[state, input] += 1
        if isinstance(input, Deliver):
            return Step((True, state[1])) if input.message == "lock" else None
        return Step((state[0], state[1] + 1))


@pytest.mark.parametrize("mode", MODES)
def test_every_step_is_repeated(mode: Mode) -> None:
    receiver = Counter()
    check(System([Sender(), receiver]), [], mode=mode)
    assert min(receiver.calls.values()) > 1


class KnowsItsPid(Model):
    """A process that remembers the last pid for which it was started."""

    def initial(self, pid: int) -> str:
        self.pid = pid
        return "follower"


@pytest.mark.parametrize("mode", MODES)
def test_a_shared_process_that_remembers_its_pid_gets_no_verdict(mode: Mode) -> None:
    process = KnowsItsPid(lambda state: Step("leader") if process.pid == 0 else None)
    with pytest.raises(ModelError, match="is not deterministic"):
        check(System([process] * 2), [always("No Leader", lambda state: state != "leader")], mode=mode)


@pytest.mark.parametrize("mode", MODES)
def test_a_missing_comma_is_an_error(mode: Mode) -> None:
    """`("crash")` is a text, and `(Send(0, "x"))` a Send: not tuples."""

    class Inputs(Model):
        def inputs(self, state: Any) -> Any:
            return "crash"

    with pytest.raises(ModelError, match=r"expected a tuple, such as \('crash',\)"):
        check(System([Inputs(lambda state: None)]), [], mode=mode)
    sends: Any = Send(0, "x")
    with pytest.raises(ModelError, match="expected a tuple of Send"):
        check(System([Model(lambda state: Step(state, sends))]), [], mode=mode)
