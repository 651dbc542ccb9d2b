"""Long histories with timeouts are decided, and each shortcut for them agrees with trying all orders."""

from collections.abc import Callable, Sequence
from itertools import count
from pathlib import Path
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftproof import judge_history
from raftproof.common.resource_limits import Budget, SearchLimits
from raftproof.judging.history import ClientCall, Model, Operation, Register, explanation, linearizability
from raftproof.judging.history.events import cut
from raftproof.judging.history.models.etcd import Etcd
from raftproof.judging.history.models.transactions import MultiRegister
from raftproof.judging.history.models.workloads import Queue
from tests.checker.judging.history.brute import is_legal, is_linearizable
from tests.checker.judging.history.long_histories import Shape
from tests.checker.judging.history.models.test_workloads import simulated as simulated_workload
from tests.checker.judging.history.simulated import WORLDS, World, calls_of, event, faulty
from tests.support.sizes import sized

KINDS = [
    "register",
    "unique",
    "unique-cas",
    "keyvalue",
    "etcd",
    "counter",
    "queue",
    "bank",
    "list-append",
    "rw-register",
]

SEEDS = st.integers(0, 2**32)


@pytest.mark.slow
@pytest.mark.parametrize("kind", sized([case for case in KINDS if case not in ("bank", "counter")], KINDS))
def test_a_valid_history_needs_few_configurations(kind: str, tmp_path: Path) -> None:
    shape = Shape(kind, 2_000, clients=10, timeouts=0.02)
    (tmp_path / "history").write_text(shape.text())
    assert judge_history(tmp_path / "history", model=shape.model, max_configurations=60_000).verdict == "accept"


@pytest.mark.slow
@pytest.mark.parametrize("kind", sized(["register", "counter", "queue"], plus=["unique", "unique-cas", "bank"]))
def test_a_late_fault_is_found(kind: str, tmp_path: Path) -> None:
    shape = Shape(kind, 2_000, clients=10, timeouts=0.02, fault=0.9)
    (tmp_path / "history").write_text(shape.text())
    judgement = judge_history(tmp_path / "history", model=shape.model, max_configurations=60_000, shrink=False)
    assert judgement.impossible is not None
    assert judgement.impossible.completion_line > 3_500


def test_a_useless_initial_value_costs_no_search(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """With a written value as the initial one, values are no longer unique, and a whole search would be needed."""
    (tmp_path / "history").write_text(Shape("unique", 1_000, clients=20, timeouts=0.02, fault=0.9).text())
    limits = []

    def search(calls: Any, steps: Any, budget: Any, limit: int) -> linearizability.SearchResult:
        limits.append(limit)
        return linearizability.search(calls, steps, budget, limit)

    monkeypatch.setattr(explanation, "search", search)
    assert judge_history(tmp_path / "history").verdict == "reject"
    assert max(limits) <= explanation.MAX_TRIAL_STEPS


def with_fresh_values(world: World, ask: Callable[[Random, int], Operation]) -> World:
    fresh = count(1)
    return World(world.model, lambda random: ask(random, next(fresh)), world.answer, lambda random: random.randrange(6))


def ask_unique(random: Random, fresh: int) -> Operation:
    return random.choice([Operation("read"), Operation("write", None, fresh)])


def ask_unique_cas(random: Random, fresh: int) -> Operation:
    return random.choice([ask_unique(random, fresh)] * 2 + [Operation("cas", None, (random.randrange(fresh), fresh))])


def ask_etcd(random: Random, fresh: int) -> Operation:
    key = random.choice("ab")
    return random.choice([Operation("get", key), Operation("put", key, random.choice([fresh, fresh, 0]))])


def ask_queue(random: Random, fresh: int) -> Operation:
    return random.choice([Operation("enqueue", None, fresh), Operation("dequeue")])


def answer_queue(state: dict[str, Any], operation: Operation) -> Any:
    elements = state.get("", ())
    state[""] = (*elements, operation.value) if operation.function == "enqueue" else elements[1:]
    return elements[0] if elements and operation.function == "dequeue" else None


def world_of(kind: str) -> World:
    asks = {"unique": ask_unique, "unique-cas": ask_unique_cas, "etcd": ask_etcd, "queue": ask_queue}
    worlds = WORLDS | {"queue": World(Queue(()), lambda _: Operation(""), answer_queue, lambda _: None)}
    return with_fresh_values(worlds.get(kind, WORLDS["register"]), asks[kind]) if kind in asks else WORLDS[kind]


def faulty_calls(kind: str, seed: int, size: int) -> list[ClientCall]:
    return calls_of(faulty(world_of(kind), Random(seed), size, processes=3))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["register", "unique", "unique-cas", "keyvalue", "etcd", "queue"])
@settings(max_examples=sized(80, 2_000))
@given(SEEDS, st.integers(3, 6))
def test_the_verdict_is_that_of_brute_force(kind: str, seed: int, size: int) -> None:
    """With a first turn of no size, the shortcuts are asked after a few configurations."""
    events = faulty(world_of(kind), Random(seed), size, processes=3)
    model = world_of(kind).model
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(linearizability, "FIRST_TURN_SIZE", 1)
        patch.setattr(linearizability, "GREEDY_STEPS", seed % 4)
        judgement = judge_history(events, model=model)
    parts = {call.operation.key if kind == "keyvalue" else None for call in judgement.history.calls}
    calls = [[call for call in judgement.history.calls if key in (None, call.operation.key)] for key in parts]
    assert (judgement.verdict != "reject") == all(is_linearizable(model, each) for each in calls)


@pytest.mark.slow
@settings(max_examples=sized(300, 3_000))
@given(SEEDS, st.integers(3, 7))
def test_unique_values(seed: int, size: int) -> None:
    calls = faulty_calls("unique", seed, size)
    assert_decides(Register(), calls)


@pytest.mark.slow
@settings(max_examples=sized(300, 3_000))
@given(SEEDS, st.integers(3, 6))
def test_unique_values_in_transactions(seed: int, size: int) -> None:
    events = list(simulated_workload("rw-register", Random(seed), size, faults=0.3))
    assert_decides(MultiRegister(), judge_history(events, model="multi-register", shrink=False).history.calls)


def assert_decides(model: Model, calls: Sequence[ClientCall]) -> None:
    decision = model.decide_by_unique_values(calls, lambda _: None)
    assert decision is not None
    order, blocked = decision
    assert (blocked is None) == is_linearizable(model, calls)
    if blocked:
        before, after = (list(cut(calls, until)) for until in (blocked.end - 1, blocked.end))
        assert is_linearizable(model, before)
        assert not is_linearizable(model, after)
    else:
        assert is_legal(model, order)
        assert {call for call in calls if call.completed} <= {*order}
        assert not any(b.completed and b.end < a.invoked for at, a in enumerate(order) for b in order[at:])


@pytest.mark.parametrize(("max_seconds", "linearizable"), [(None, True), (0, None)])
def test_the_shortcut_for_transactions_obeys_the_time_limit(max_seconds: int | None, linearizable: bool | None) -> None:
    events = list(simulated_workload("rw-register", Random(1), 300, faults=0))
    calls = judge_history(events, model="multi-register").history.calls
    budget = Budget(SearchLimits(max_seconds=max_seconds), progress=None)
    search = linearizability.LinearizationSearch(calls, linearizability.ModelSteps(MultiRegister()), budget)
    result = search.with_shortcuts(linearizability.SearchResult(None, []))
    assert result.linearizable is linearizable
    assert ("max_seconds" in result.inconclusive_reason) == (linearizable is None)


def test_transactions_that_repeat_a_value_are_left_to_the_search() -> None:
    write = Operation("txn", value=(("w", 0, 1),))
    calls = calls_of([event(kind, 0, write, write.value) for _ in range(2) for kind in ("invoke", "ok")])
    assert MultiRegister().decide_by_unique_values(calls[:1], lambda _: None)
    assert MultiRegister().decide_by_unique_values(calls, lambda _: None) is None


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["register", "unique-cas"])
@settings(max_examples=sized(300, 3_000))
@given(SEEDS)
def test_a_plainly_stale_read_has_no_linearization(kind: str, seed: int) -> None:
    calls = faulty_calls(kind, seed, 6)
    simplified = Register().simplified(calls)
    if any(Register().is_plainly_stale(call, simplified) for call in simplified if call.completed):
        assert not is_linearizable(Register(), calls)


@pytest.mark.slow
@settings(max_examples=sized(300, 3_000))
@given(SEEDS, st.integers(6, 14))
def test_a_queue_without_a_search_agrees_with_the_search(seed: int, size: int) -> None:
    class Searched(Queue):
        def fitted(self, history: Any) -> Queue:
            return self

    events = faulty(world_of("queue"), Random(seed), size, processes=4)
    assert judge_history(events, model="queue").verdict == judge_history(events, model=Searched(())).verdict


@given(SEEDS)
def test_wrong_hints_change_no_verdict(seed: int) -> None:
    events = faulty(world_of("etcd"), Random(seed), 5, processes=3)
    hinted = Etcd(likely_changes={2: {"a": 1}, 3: {"b": 2}})
    assert judge_history(events, model=hinted).verdict == judge_history(events, model="etcd").verdict
