"""The order of an accepted history is confirmed, so a search that accepts too much cannot cause exit code 0."""

from collections.abc import Callable
from dataclasses import replace
from itertools import permutations
from random import Random
from typing import Any

import pytest

from raftproof import judge_history
from raftproof.cli import main
from raftproof.cli.exit_codes import INTERNAL_ERROR
from raftproof.judging.history import Operation, linearizability
from raftproof.judging.history.linearizability import IMPOSSIBLE, Effect, LinearizationSearch
from raftproof.judging.history.single_client import Replay
from raftproof.judging.history.unique_values import UniqueValues
from raftproof.judging.history.witness import is_linearization
from tests.checker.judging.history.brute import is_linearizable
from tests.checker.judging.history.simulated import WORLDS, World, faulty, simulated
from tests.conftest import ROOT
from tests.support.sizes import sized

STALE_READ = ROOT / "tests/data/histories/stale-read.log"

Plant = Callable[[pytest.MonkeyPatch], None]


def accept_when_stuck(patch: pytest.MonkeyPatch) -> None:
    give_up = LinearizationSearch._not_linearizable
    patch.setattr(LinearizationSearch, "_not_linearizable", lambda search: replace(give_up(search), linearizable=True))


def ignore_results(patch: pytest.MonkeyPatch) -> None:
    step = Effect.__missing__

    def step_or_stay(effect: Effect, before: int) -> int:
        if step(effect, before) == IMPOSSIBLE:
            effect[before] = before
        return effect[before]

    patch.setattr(Effect, "__missing__", step_or_stay)


def ignore_real_time(patch: pytest.MonkeyPatch) -> None:
    opened = linearizability.opened_operations
    patch.setattr(
        linearizability, "opened_operations", lambda known: opened([replace(call, invoked=0) for call in known])
    )


def trust_a_wrong_shortcut(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(UniqueValues, "linearization", lambda *_, **__: [])
    resume = LinearizationSearch.resume

    def only_shortcuts(search: LinearizationSearch, limit: float) -> Any:
        return resume(search, 0 if search._by_unique_values else limit)

    patch.setattr(LinearizationSearch, "resume", only_shortcuts)


def replay_without_looking(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(linearizability, "replay", lambda calls, *_: Replay(list(calls), (), None))


def stop_without_a_reason(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("raftproof.judging.history.judge.search_all", lambda *_: [])


SEARCH_BUGS = [accept_when_stuck, ignore_results, ignore_real_time, trust_a_wrong_shortcut]


@pytest.mark.parametrize("plant", [*SEARCH_BUGS, replay_without_looking, stop_without_a_reason])
def test_a_search_that_accepts_too_much_is_an_internal_error(plant: Plant, monkeypatch: pytest.MonkeyPatch) -> None:
    assert main(["judge", "history", str(STALE_READ)]) == 1
    monkeypatch.setattr(linearizability, "replay", lambda *_: None)  # or this history would need no search
    plant(monkeypatch)
    assert main(["judge", "history", str(STALE_READ)]) == INTERNAL_ERROR


def with_unique_values(world: World, read: str, write: str) -> World:
    """Return a world with only reads and writes of new values, to which the shortcut for registers applies."""

    def ask(random: Random) -> Operation:
        return random.choice([Operation(read, "a"), Operation(write, "a", str(random.random()))])

    return replace(world, ask=ask)


def answer_without_revision(state: Any, operation: Operation) -> Any:
    """Answer as etcd. With the revision of each response, most violations would be found before the search."""
    return WORLDS["etcd"].answer(state, operation).result


SEARCHED = {**WORLDS, "etcd": replace(WORLDS["etcd"], answer=answer_without_revision)}

PLANTED = [
    *(
        pytest.param(world, plant, id=f"{name}-{plant.__name__}")
        for name, world in SEARCHED.items()
        for plant in (accept_when_stuck, ignore_results, ignore_real_time)
    ),
    *(
        pytest.param(with_unique_values(WORLDS[name], *functions), trust_a_wrong_shortcut, id=f"{name}-shortcut")
        for name, functions in (("register", ("read", "write")), ("keyvalue", ("get", "put")))
    ),
]


@pytest.mark.slow
@pytest.mark.parametrize(("world", "plant"), PLANTED)
def test_no_planted_bug_turns_a_rejection_into_an_acceptance(world: World, plant: Plant) -> None:
    refusals = []
    for seed in range(sized(80, 400)):
        events = simulated(world, Random(seed), 8, 3, broken=0.3)
        if judge_history(events, model=world.model, shrink=False).verdict != "reject":
            continue
        with pytest.MonkeyPatch.context() as patch:
            plant(patch)
            try:
                assert judge_history(events, model=world.model, shrink=False).verdict != "accept"
            except RuntimeError as error:
                refusals.append(str(error))
    assert refusals, "the planted bug never reached the witness"
    assert all("not a linearization" in refusal for refusal in refusals)


@pytest.mark.parametrize("seed", range(10))
def test_some_order_is_confirmed_exactly_if_the_history_is_linearizable(seed: int) -> None:
    world = WORLDS["register"]
    judgement = judge_history(faulty(world, Random(seed), 5, 3), model=world.model)
    calls = judgement.history.calls
    orders = (order for length in range(len(calls) + 1) for order in permutations(calls, length))
    is_confirmed = any(is_linearization(order, calls, judgement.model) for order in orders)
    assert is_confirmed == is_linearizable(judgement.model, calls)


def test_an_order_may_neither_repeat_nor_invent_nor_alter_an_operation() -> None:
    judgement = judge_history(STALE_READ)
    calls = judgement.history.calls
    write = calls[0]
    assert is_linearization([write], [write], judgement.model)
    assert not is_linearization([write, write], [write], judgement.model)
    assert not is_linearization([write, calls[1]], [write], judgement.model)
    assert not is_linearization([replace(call, result=write.operation.value) for call in calls], calls, judgement.model)
