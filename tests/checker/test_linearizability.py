"""Linearizability as a property of models."""

from itertools import combinations, permutations
from math import inf
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftcheck import FORBID, ModelError, Network, Step, System, explore
from raftcheck.linearizability import (
    Client,
    Invoke,
    RecordCalls,
    Register,
    Return,
    answered,
    has_linearization,
    linearizable,
    with_output,
)
from tests.conftest import cases

events = st.tuples(
    st.integers(0, 2), st.sampled_from(["read", "write"]), st.sampled_from([None, 1, 2]), st.sampled_from("aab")
)


def is_legal(order: tuple[dict[str, Any], ...]) -> bool:
    values: dict[str, Any] = {}
    for call in order:
        if call["function"] == "write":
            values[call["key"]] = call["value"]
        elif call["end"] < inf and values.get(call["key"]) != call["result"]:
            return False
    return all(earlier["start"] < later["end"] for earlier, later in combinations(order, 2))


@settings(max_examples=cases(2_000))
@given(st.lists(events, min_size=4, max_size=9))
def test_the_verdict_is_that_of_trying_every_order(history: list[tuple[int, str, Any, str]]) -> None:
    recorded, calls, open_calls = (), [], {}
    for time, (pid, function, value, key) in enumerate(history):
        if pid in open_calls:
            open_calls.pop(pid).update(end=time, result=value)
            recorded = with_output(recorded, pid, Return(value))
        else:
            open_calls[pid] = {"start": time, "end": inf, "function": function, "value": value, "key": key}
            calls.append(open_calls[pid])
            recorded = with_output(recorded, pid, Invoke(function, value if function == "write" else None, key))
    assert has_linearization(Register(), recorded) == any(map(is_legal, permutations(calls)))


class Cell:
    def initial(self, pid: int) -> None:
        return None

    def inputs(self, state: Any) -> tuple[()]:
        return ()

    def step(self, state: Any, input: Any) -> Step:
        request = input.message
        return Step(request.value or state, (request.answer(state),))


class NoSecondCell:
    initial = ()

    def observe(self, ghost: Any, pid: int, *_: Any) -> Any:
        return FORBID if pid == 1 else ghost


def verdict(reader: Client, scenario: Any) -> str:
    system = System([Cell(), Cell(), Client((0, "write", 1)), reader], Network.UNORDERED, scenario=scenario)
    return explore(system, [linearizable(Register()), answered("read")]).verdict


def test_a_read_that_begins_after_a_write_must_see_it() -> None:
    assert verdict(Client((0, "read")), RecordCalls()) == "holds"
    assert verdict(Client((1, "read")), RecordCalls()) == "violated"
    assert verdict(Client((1, "read"), eager=True), RecordCalls()) == "holds"
    assert verdict(Client((1, "read")), RecordCalls(NoSecondCell())) == "vacuous"


def test_mistakes_are_named() -> None:
    with pytest.raises(ModelError, match="scenario=RecordCalls"):
        verdict(Client((1, "read")), None)
    with pytest.raises(ModelError, match="no function 'get': expected cas, read, write"):
        verdict(Client((0, "get")), RecordCalls())
    with pytest.raises(ModelError, match="for a key, give None"):
        verdict(Client((0, "read", "k")), RecordCalls())
    assert explore(System([Cell()], scenario=RecordCalls()), [linearizable(Register())]).verdict == "vacuous"
    with pytest.raises(ModelError, match="without an open operation"):
        with_output((), 0, Return())
