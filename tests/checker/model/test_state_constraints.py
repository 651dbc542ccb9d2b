"""State constraints of `shared_variables`. `engine/test_fair_cycles.py` compares their liveness with its definition."""

import random
from dataclasses import replace
from functools import partial
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftproof import (
    FORBID,
    ModelError,
    Step,
    System,
    always,
    always_eventually,
    always_step,
    check,
    describe,
    eventually,
    eventually_always,
    no_deadlock,
    shared_variables,
    simulate,
    state_graph,
)
from raftproof.checking.engine import MODES
from raftproof.checking.explorer.goal_search import find
from raftproof.checking.explorer.system_explorer import Explorer
from tests.support.sizes import sized

ANYTHING = [always("Anything", lambda state: True)]
STATES = st.integers(0, 5)
COMPLETE_MODES = pytest.mark.parametrize("mode", ["variables", "reference", "bfs"])


def is_small(count: int) -> bool:
    return count < 3


def counter(initial: Any = 0, constraint: Any = is_small, fairness: Any = "weak") -> System:
    return shared_variables(initial, {"add": lambda count: count + 1}, fairness, constraint=constraint)


def text_of(result: Any) -> str:
    return " ".join(describe(result).split())


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["variables", "reference"])
@settings(max_examples=sized(40, 2_000))
@given(
    graph=st.dictionaries(st.sampled_from("abc"), st.dictionaries(STATES, STATES), min_size=2),
    starts=st.sets(STATES, min_size=1, max_size=3),
    excluded=st.sets(STATES, max_size=3),
    bad=STATES,
)
def test_safety_and_deadlock_match_their_definitions(
    mode: Any, graph: dict[str, dict[int, int]], starts: set[int], excluded: set[int], bad: int
) -> None:
    edges = {(source, to) for action in graph.values() for source, to in action.items() if source != to}
    reached = set(starts)
    for _ in range(6):
        reached |= {to for source, to in edges if source in reached - excluded}
    deadlocks = reached - excluded - {source for source, _ in edges}

    actions = {name: action.get for name, action in graph.items()}
    system = shared_variables(starts, actions, constraint=lambda state: state not in excluded)
    result = check(system, ANYTHING, mode=mode)
    assert (result.states, result.cut_off, result.stuck) == (len(reached), len(reached & excluded), len(deadlocks))
    assert bool(check(system, [always("Good", bad.__ne__)], mode=mode).counterexample) == (bad in reached)
    assert bool(check(system, [no_deadlock()], mode=mode).counterexample) == bool(deadlocks)
    graph = state_graph(system)
    is_cut_off = {graph.states[node].processes[0]: "cut_off" in graph.nodes[node] for node in graph}
    assert is_cut_off == {n: n in excluded for n in reached}


@pytest.mark.parametrize("mode", MODES)
def test_every_mode_checks_the_first_state_beyond_the_constraint_and_no_later_one(mode: Any) -> None:
    system = replace(counter(), abstraction_key=lambda _, count: count)
    result = check(system, [always("Below 4", lambda count: count < 4)], mode=mode)
    assert (result.verdict, result.state_constraint, result.cut_off) == ("holds", "is_small", 1)
    assert not result.stuck
    for checked in (always("Small", is_small), always_step("Stays small", lambda _, __, step: is_small(step.state))):
        found = check(system, [checked], mode=mode).counterexample
        assert found is not None
        assert found.length == 3


@COMPLETE_MODES
def test_a_state_that_is_cut_off_is_no_deadlock(mode: Any) -> None:
    assert check(counter(), [no_deadlock()], mode=mode).verdict == "holds"


@COMPLETE_MODES
@pytest.mark.parametrize("liveness", [eventually, eventually_always, always_eventually])
def test_liveness_is_vacuous_if_every_fair_behaviour_is_cut_off(mode: Any, liveness: Any) -> None:
    negative = [liveness("Negative", lambda count: count < 0)]
    result = check(counter(), negative, mode=mode)
    assert (result.verdict, result.properties[0].verdict) == ("vacuous", "inconclusive")
    assert "'Negative' would hold for any goal" in text_of(result)
    assert check(counter(fairness="none"), negative, mode=mode).verdict == "violated"


def test_the_report_names_the_constraint_and_what_it_omitted() -> None:
    result = check(counter(fairness="none"), [always_eventually("Small", is_small)])
    assert "HOLDS: all properties are true within the state constraint is_small; behaviours beyond it" in text_of(
        result
    )
    assert "from 1 state that violates the state constraint is_small; liveness was checked only" in text_of(result)
    assert "no action changes the state" not in text_of(result)


@pytest.mark.parametrize(
    ("constraint", "name"),
    [(lambda count: count < 3, "at test_state_constraints.py:"), (partial(is_small), "is_small")],
)
def test_a_constraint_without_a_name_is_identified(constraint: Any, name: str) -> None:
    assert str(check(counter(constraint=constraint), ANYTHING).state_constraint).startswith(name)


def test_an_initial_state_beyond_the_constraint_is_checked_but_not_expanded() -> None:
    result = check(counter([10, 0]), ANYTHING)
    assert (result.verdict, result.states, result.cut_off) == ("holds", 5, 2)
    assert check(counter([10, 0]), [always("Not 10", lambda count: count != 10)]).verdict == "violated"


@COMPLETE_MODES
def test_a_constraint_that_excludes_everything_is_vacuous(mode: Any) -> None:
    result = check(counter(10), [*ANYTHING, no_deadlock(), eventually("Small", is_small)], mode=mode)
    assert result.verdict == "vacuous"
    assert "every initial state violates the state constraint" in text_of(result)


def test_a_walk_ends_at_the_constraint() -> None:
    result = simulate(counter([0, 1]), [always("Below 4", lambda count: count < 4)], seed=1)
    assert result.verdict == "not violated"
    assert "behaviours beyond the state constraint is_small were not explored" in text_of(result)
    assert simulate(counter([0, 1]), [always("Small", is_small)], seed=1).verdict == "violated"
    assert simulate(counter(10), ANYTHING, seed=1).verdict == "inconclusive"


def test_the_explorer_names_the_constraint_that_stops_it() -> None:
    explorer = Explorer(counter(), ANYTHING)
    assert not explorer.page("0i0.0i0").notices
    assert "violates the state constraint is_small" in explorer.page("0i0.0i0.0i0").notices[0]
    assert "it stopped at the state constraint is_small" in find(explorer, "", "state.state == 4").text


class TwoSteps:
    initial = 0

    def observe(self, steps: int, pid: int, before: int, input: str, step: Step) -> Any:
        return steps + 1 if steps < 2 else FORBID


def test_an_action_constraint_can_be_added() -> None:
    result = check(replace(counter([0, 1, 2]), constraint=TwoSteps()), ANYTHING)
    assert (result.verdict, result.states, result.cut_off, result.stuck) == ("holds", 8, 1, None)


@pytest.mark.parametrize("mode", ["variables", "reference"])
@pytest.mark.parametrize(
    ("constraint", "error"),
    [
        (lambda count: None, "the state constraint returned None"),
        (lambda count: 1 / (2 - count) > 0, "the state constraint raised ZeroDivisionError"),
        (lambda count: count < 3 and random.random() < 0.9, "deterministic|at the first call"),
    ],
)
def test_an_invalid_constraint_is_refused(mode: Any, constraint: Any, error: str) -> None:
    with pytest.raises(ModelError, match=error):
        check(counter(constraint=constraint), ANYTHING, mode=mode)
