"""The mistakes of a first model get a clear message."""

from dataclasses import replace
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftproof import (
    Deliver,
    Network,
    Send,
    Step,
    System,
    VerificationError,
    always,
    assert_holds,
    check,
    describe,
    eventually,
    simulate,
)
from raftproof.checking.engine import Mode
from raftproof.checking.engine.jit.kernel import interpreting
from raftproof.checking.report import PlainLabels
from raftproof.common.errors import ModelError
from raftproof.common.resource_limits import SEARCH_CLOCK, Budget, Limit, LimitKind, SearchLimits
from tests.support.models import tables
from tests.support.models.small import PROCESS_MODES
from tests.support.sizes import sized


class Mine:
    def __init__(self, step: Any = lambda state, input: Step(1), initial: Any = 0, inputs: Any = ("go",)) -> None:
        self.step = step
        self.initial = lambda pid: initial
        self.inputs = lambda state: inputs


def alone(process: Mine, **options: Any) -> System:
    return System([process], abstraction_key=lambda before, state: state, **options)


@pytest.mark.parametrize("mode", PROCESS_MODES)
@pytest.mark.parametrize(
    ("process", "message"),
    [
        (Mine(initial=[]), "Mine.initial(0) returned the state [], which is not hashable"),
        (Mine(lambda *_: Step(({},))), "Mine.step(0, 'go') returned the state ({},), which is not hashable"),
        (Mine(lambda *_: Step(1, [Send(0, [])])), "sends Send(to=0, message=[]), which is not hashable"),
        (Mine(lambda *_: 1), "Mine.step(0, 'go') returned 1: expected Step(state)"),
        (Mine(lambda *_: Step(1, [Send("hello", 0)])), "process 0 sends to 'hello': there is no such process"),
        (Mine(inputs=None), "Mine.inputs(0) returned None: expected a tuple, such as ()"),
        (Mine(inputs=[[]]), "Mine.inputs(0) returned ([],), which is not hashable"),
        (Mine(lambda *_: Step("x")), "the predicate of 'Small' raised TypeError"),
        (Mine(initial=Step(0, [Send(0, (1,)), Send(0, (True,))])), "are equal, but of different types"),
    ],
)
def test_errors_name_the_model(process: Mine, message: str, mode: Mode) -> None:
    with pytest.raises(ModelError) as raised:
        check(alone(process), [always("Small", lambda state: state < 5)], mode=mode)
    assert message in str(raised.value)


@pytest.mark.parametrize("mode", PROCESS_MODES)
def test_a_step_without_return_is_vacuous(mode: Mode) -> None:
    result = check(alone(Mine(lambda *_: None)), [always("Small", lambda state: state < 5)], mode=mode)
    assert result.verdict == "vacuous"
    assert "does `step` return its Step?" in " ".join(describe(result).split())


@pytest.mark.parametrize("mode", PROCESS_MODES)
def test_an_exception_in_a_step_has_its_file_and_line(mode: Mode) -> None:
    def step(state: int, input: str) -> Step:
        return Step(replace(state))  # it raises in the standard library

    result = check(alone(Mine(step)), [], mode=mode)
    location = f"{__file__}:{step.__code__.co_firstlineno + 1}"
    assert result.counterexample.error_location == location
    assert location in describe(result)


@pytest.mark.parametrize("mode", ["bfs", "reference"])
def test_a_misspelt_goal(mode: Mode) -> None:
    result = check(alone(Mine()), [eventually("Done", lambda state: state == "dnoe")], mode=mode)
    assert "the goal is false in every reachable state: is it misspelt?" in " ".join(describe(result).split())


class CountSteps:
    initial = 0

    def observe(self, ghost: int, *_: Any) -> int:
        return ghost + 1


def test_a_counterexample_shows_messages_and_on_request_the_ghost() -> None:
    system = alone(Mine(lambda *_: Step(1, [Send(0, "hi")])), constraint=CountSteps())
    result = check(system, [always("Zero", lambda state: state == 0)])
    with pytest.raises(VerificationError, match=r"1. p0 go \| state: 0 → 1\n +sends 'hi' to p0$"):
        assert_holds(result)
    assert describe(result, ghost=True).endswith("ghost: 0 → 1")


def test_only_the_changed_items_of_a_mapping_are_shown() -> None:
    before = Send(0, {"a": 1, "b": 2})
    after = Send(0, {"a": 1, "b": 3, "c": None})
    assert PlainLabels().changes(before, after) == ["message['b']: 2 → 3", "message['c']: absent → None"]


@pytest.mark.parametrize("mode", ["bfs", "reference"])
def test_stuck_states_are_counted(mode: Mode) -> None:
    result = check(alone(Mine(lambda state, input: Step(state or input), inputs=(1, 2, 3))), [], mode=mode)
    assert "3 states where no process can take a step" in describe(result)


@pytest.mark.parametrize("mode", ["bfs", "reference"])
@pytest.mark.parametrize("network", [Network.UNORDERED, Network.FIFO])
@pytest.mark.parametrize("inputs", [["a"], ["a", "b", "c"]])
def test_endless_resends_end_the_search(inputs: list[str], network: Network, mode: Mode) -> None:
    process = Mine(
        lambda state, input: None if isinstance(input, Deliver) else Step(1 - state, [Send(0, input)]), 0, inputs
    )
    result = check(alone(process, network=network), [], mode=mode)
    assert result.verdict == "inconclusive"
    assert "2 combinations of process states, but the set of messages keeps growing" in describe(result)


@pytest.mark.parametrize("mode", sized(["reference"], plus=["bfs"]))
def test_a_network_that_grows_long_but_not_for_ever_is_explored(mode: Mode) -> None:
    def split(state: int, input: Deliver) -> Step:
        return Step(0, [Send(0, input.message - 1)] * 2 if input.message > 0 else [])

    system = alone(Mine(split, Step(0, [Send(0, 7)]), ()), network=Network.FIFO, lossy=False)
    assert check(system, [], mode=mode).verdict == "holds"


def test_a_long_chain_of_replies_is_left_to_the_next_search(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.checking.engine.abstraction.states.MAX_EXCHANGES", 20)
    process = Mine(lambda state, input: Step(0, [Send(0, min(input.message + 1, 30))]), Step(0, [Send(0, 0)]), ())
    result = check(alone(process), [], mode="abstraction")
    assert (result.verdict, result.mode) == ("holds", "reference")


@pytest.mark.slow
def test_a_queue_that_grows_without_a_loop() -> None:
    echo = Mine(
        lambda _, input: Step(0, [Send(0, m) for m in {"a": "ab", "b": "a"}[input.message]]),
        Step(0, [Send(0, "a")]),
        (),
    )
    assert "bound your resends" in check(alone(echo, network=Network.FIFO, lossy=False), []).warning


@pytest.mark.parametrize("mode", ["bfs", "abstraction"])
@pytest.mark.parametrize("bad", [(1, 1, 0, 0, 1, 0, 0), (0, 0, 1, 1, 0, 0, 1)])
def test_a_property_may_name_some_of_many_symmetric_processes(bad: tuple[int, ...], mode: Mode) -> None:
    system = replace(alone(Mine()), processes=[Mine()] * 4 + [Mine()] * 3, permute=lambda value, names: value)
    assert check(system, [always("p", lambda states, _: states != bad, "cluster")], mode=mode).verdict == "violated"


def test_messages_of_the_start_arrive_in_every_engine() -> None:
    system = alone(Mine(initial=Step(0, [Send(0, "hi")]), inputs=()))
    properties = [always("Zero", (0).__eq__)]
    results = [simulate(system, properties, seed=1), *(check(system, properties, mode=mode) for mode in PROCESS_MODES)]
    assert {result.counterexample.length for result in results} == {1}


@settings(max_examples=sized(10, 300))
@given(st.sampled_from(list(Network)).flatmap(tables.systems), tables.properties())
def test_interpreted_kernels_have_the_results_of_machine_code(system: System, properties: Any) -> None:
    def run() -> Any:
        result = check(system, properties, mode="bfs", max_states=100, workers=1)
        return replace(result, seconds=0, peak_memory=0)

    compiled = run()
    with interpreting():
        assert run() == compiled


def test_compiling_does_not_count_for_max_seconds() -> None:
    with patch("time.monotonic", return_value=1.0) as clock, patch.object(SEARCH_CLOCK, "_stopped_s", 0.0):
        budget = Budget(SearchLimits(max_seconds=10), None)
        with SEARCH_CLOCK.stopped(), SEARCH_CLOCK.stopped():
            clock.return_value += 100
        assert budget.limit_reached(0, 0, 0, 0) is None
        clock.return_value += 10
        assert budget.limit_reached(0, 0, 0, 0) == Limit(LimitKind.TIME, "max_seconds=10")
