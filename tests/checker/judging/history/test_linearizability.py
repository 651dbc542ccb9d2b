"""The search is exact, and stays small where it can."""

from dataclasses import replace

import pytest

from raftproof.common.resource_limits import Budget, SearchLimits
from raftproof.judging.history import ClientCall, ClientEvent, KeyValue, Register
from raftproof.judging.history.key_groups import parts_of
from raftproof.judging.history.linearizability import ModelSteps, SearchResult, search, search_all
from tests.checker.judging.history.simulated import calls_of

NO_LIMIT = Budget(SearchLimits(), None)


def invoked(process: int, function: str, value: object = None, result: object = None) -> list[ClientEvent]:
    return [ClientEvent("invoke", process, function, value=value), ClientEvent("ok", process, function, result=result)]  # type: ignore[arg-type]


def found(events: list[ClientEvent], model: Register | KeyValue | None = None) -> SearchResult:
    return search(calls_of(events), ModelSteps(model or Register()), NO_LIMIT, max_configurations=20_000)


def unknown_writes(count: int) -> list[ClientEvent]:
    return [ClientEvent("invoke", number, "write", value=number) for number in range(count)]


@pytest.mark.parametrize("count", [10, 60])
def test_unknown_writes_that_are_not_needed_are_not_combined(count: int) -> None:
    """A write replaces what was there, so one of unknown outcome is enough to explain any state."""
    events = [*unknown_writes(count), *invoked(100, "write", 100), *invoked(101, "read", result=-1)]
    result = found(events)
    assert result.linearizable is False
    assert result.configurations <= 4 * count + 4


@pytest.mark.parametrize("count", [5, 40])
def test_unknown_operations_that_ask_the_same_are_interchangeable(count: int) -> None:
    events = [ClientEvent("invoke", number, "append", value="x") for number in range(count)]
    assert found([*events, *invoked(100, "get", result="x" * count)], KeyValue()).configurations <= 3 * count
    assert found([*events, *invoked(100, "get", result="x" * (count + 1))], KeyValue()).linearizable is False


@pytest.mark.parametrize("count", [5, 40])
def test_reads_in_flight_together_are_not_ordered(count: int) -> None:
    events = [ClientEvent("invoke", number, "read") for number in range(count)]
    events += [ClientEvent("ok", number, "read", result=None) for number in range(count)]
    result = found([*events, *invoked(100, "read", result=7)])
    assert result.linearizable is False
    assert result.configurations <= count + 2


def test_a_sequential_history_needs_one_configuration_per_operation() -> None:
    events = [event for number in range(3000) for event in invoked(number % 3, "write", number)]
    result = found([*events, *invoked(9, "read", result=2999)])
    assert result.linearizable is True
    assert result.configurations == 3002
    assert len(result.order) == 3001


def test_more_than_a_word_of_operations_at_once() -> None:
    events: list[ClientEvent] = [ClientEvent("invoke", number, "append", value=f"{number},") for number in range(70)]
    events += [ClientEvent("ok", number, "append") for number in range(70)]
    text = "".join(f"{number}," for number in range(70))
    assert found([*events, *invoked(100, "get", result=text)], KeyValue()).linearizable is True


def test_a_hard_group_does_not_hide_an_impossible_one() -> None:
    hard = [ClientEvent("invoke", number, "append", "hard", chr(97 + number)) for number in range(14)]
    hard += [ClientEvent("invoke", 50, "get", "hard"), ClientEvent("ok", 50, "get", "hard", result="nmlkjihgfedcbaa")]
    wrong = [ClientEvent("invoke", 60, "get", "wrong"), ClientEvent("ok", 60, "get", "wrong", result="x")]
    model = KeyValue()
    parts = parts_of(model, calls_of([*hard, *wrong]))
    assert [part.keys for part in parts] == [("hard",), ("wrong",)]
    results = search_all([part.calls for part in parts], ModelSteps(model), Budget(SearchLimits(max_seconds=20), None))
    assert [result.linearizable for result in results] == [None, False]


def test_a_limit_of_configurations() -> None:
    calls: list[ClientCall] = calls_of(
        [
            *[ClientEvent("invoke", number, "append", value=chr(97 + number)) for number in range(12)],
            *invoked(50, "get", result="lkjihgfedcbaa"),
        ]
    )
    limited = search(calls, ModelSteps(KeyValue()), NO_LIMIT, max_configurations=1000)
    assert limited.linearizable is None
    assert limited.inconclusive_reason == "max_configurations=1000"


@pytest.mark.slow
def test_groups_share_a_limit_of_configurations() -> None:
    """Easy keys are decided, however long the hard ones take."""
    hard = [ClientEvent("invoke", number, "append", key, chr(97 + number % 50)) for key in "ab" for number in range(12)]
    easy = [ClientEvent("invoke", 50, "get", "easy"), ClientEvent("ok", 50, "get", "easy", result=None)]
    wrong = [
        event
        for key in "ab"
        for event in (ClientEvent("invoke", 60, "get", key), ClientEvent("ok", 60, "get", key, result="lkjihgfedcbaa"))
    ]
    calls = calls_of([replace(event, process=(event.key, event.process)) for event in [*hard, *easy, *wrong]])
    groups = [part.calls for part in parts_of(KeyValue(), calls)]
    results = search_all(groups, ModelSteps(KeyValue()), NO_LIMIT, max_configurations=40_000)
    assert [result.linearizable for result in results] == [None, None, True]
    assert {result.inconclusive_reason for result in results[:2]} == {"max_configurations=40000"}
    assert 40_000 <= sum(result.configurations for result in results) <= 40_010
