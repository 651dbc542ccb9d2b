"""Liveness of shared variables against its definition: on small graphs, every set of states is tried as a loop."""

from functools import partial
from itertools import combinations, pairwise
from typing import Any, NamedTuple

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftproof import (
    Property,
    System,
    always_eventually,
    check,
    eventually,
    eventually_always,
    leads_to,
    shared_variables,
)
from raftproof.model.process import as_named
from tests.support.sizes import sized

STATES = frozenset(range(5))
NAMES = ("a", "b", "c", "d")
Edge = tuple[int, str, int]


class Model(NamedTuple):
    starts: frozenset[int]
    edges: frozenset[Edge]
    fairness: dict[Any, Any]
    excluded: frozenset[int] = frozenset()
    """The states that violate the state constraint."""

    def system(self) -> System:
        def successors(name: str, state: int) -> Any:
            yield from sorted(to for source, action, to in self.edges if (source, action) == (state, name))

        actions = {name: partial(successors, name) for name in NAMES}
        constraint = (STATES - self.excluded).__contains__ if self.excluded else None
        return shared_variables(sorted(self.starts), actions, self.fairness, constraint=constraint)

    def reachable(self, starts: frozenset[int], within: frozenset[int] = STATES) -> frozenset[int]:
        within -= self.excluded
        for _ in STATES:
            starts = (starts | {to for source, _, to in self.edges if source in starts & within}) & within
        return starts

    def is_fair(self, states: set[int] | frozenset[int], taken: list[Edge]) -> bool:
        """Return whether it is fair to visit just these states, and take just these steps, again and again."""
        for names, kind in self.fairness.items():
            enabled = {source for source, name, to in self.edges if name in names and source != to}
            is_due = {"none": False, "weak": states <= enabled, "strong": bool(states & enabled)}[kind]
            if is_due and not any(name in names and source != to for source, name, to in taken):
                return False
        return True

    def fair_loops(self, within: frozenset[int]) -> list[frozenset[int]]:
        subsets = (frozenset(each) for size in STATES for each in combinations(within, size + 1))
        return [
            states
            for states in subsets
            if all(self.reachable(frozenset({state}), states) == states for state in states)
            and self.is_fair(states, [edge for edge in self.edges if {edge[0], edge[2]} <= states])
        ]


states = st.sampled_from(sorted(STATES))
subsets = st.frozensets(states, max_size=3)
models = st.builds(
    Model,
    st.frozensets(states, min_size=1, max_size=2),
    st.frozensets(st.tuples(states, st.sampled_from(NAMES), states), min_size=4, max_size=14),
    st.dictionaries(
        st.sampled_from([*NAMES, ("a", "b"), NAMES]), st.sampled_from(["none", "weak", "strong", "strong"]), min_size=2
    ),
    st.just(frozenset()) | subsets,
)
MODES = pytest.mark.parametrize("mode", [None, "reference"])


def fair_behaviour(model: Model, checked: Property, mode: Any) -> tuple[list[int], list[int]] | None:
    """Return the states of the counterexample and of its loop, after verifying that it is a fair behaviour."""
    found = check(model.system(), [checked], mode=mode).counterexample
    if found is None:
        return None
    path: list[Any] = [state.processes[0] for state in found.states]
    names: list[Any] = [as_named(event.input) for event in found.events]
    steps = [(source, name, to) for name, (source, to) in zip(names, pairwise(path), strict=True)]
    loop = path[found.loop_start :]
    assert path[0] in model.starts
    assert set(steps) <= model.edges
    assert model.excluded.isdisjoint(path)
    assert loop[0] == loop[-1]
    assert model.is_fair(set(loop), steps[found.loop_start :])
    return path, loop


@pytest.mark.slow
@MODES
@settings(max_examples=sized(40, 2_000))
@given(models, subsets, subsets)
def test_leads_to(mode: str, model: Model, triggers: frozenset[int], goals: frozenset[int]) -> None:
    due = model.reachable(model.reachable(model.starts) & triggers, STATES - goals)
    found = fair_behaviour(model, leads_to("p", triggers.__contains__, goals.__contains__), mode)
    assert bool(found) == bool(model.fair_loops(due))
    if found:
        path, loop = found
        assert any(state in triggers and goals.isdisjoint(path[n:] + loop) for n, state in enumerate(path))


@pytest.mark.slow
@MODES
@settings(max_examples=sized(40, 2_000))
@given(models, subsets)
def test_eventually(mode: str, model: Model, goals: frozenset[int]) -> None:
    found = fair_behaviour(model, eventually("p", goals.__contains__), mode)
    assert bool(found) == bool(model.fair_loops(model.reachable(model.starts, STATES - goals)))
    assert not found or goals.isdisjoint(found[0])


@pytest.mark.slow
@MODES
@settings(max_examples=sized(40, 2_000))
@given(models, subsets)
def test_eventually_always(mode: str, model: Model, bad: frozenset[int]) -> None:
    found = fair_behaviour(model, eventually_always("p", lambda state: state not in bad), mode)
    assert bool(found) == any(loop & bad for loop in model.fair_loops(model.reachable(model.starts)))
    assert not found or not bad.isdisjoint(found[1])


@pytest.mark.slow
@MODES
@settings(max_examples=sized(40, 2_000))
@given(models, subsets)
def test_always_eventually(mode: str, model: Model, goals: frozenset[int]) -> None:
    found = fair_behaviour(model, always_eventually("p", goals.__contains__), mode)
    assert bool(found) == bool(model.fair_loops(model.reachable(model.starts) - goals))
    assert not found or goals.isdisjoint(found[1])


@pytest.mark.slow
@MODES
@settings(max_examples=sized(40, 2_000))
@given(models, subsets, subsets)
def test_liveness_holds_only_if_a_fair_behaviour_satisfies_the_constraint(
    mode: Any, model: Model, triggers: frozenset[int], goals: frozenset[int]
) -> None:
    after_a_trigger = model.reachable(model.reachable(model.starts) & triggers)
    has_transition = any(source in model.starts - model.excluded and source != to for source, _, to in model.edges)
    verdict = check(model.system(), [leads_to("p", triggers.__contains__, goals.__contains__)], mode=mode).verdict
    if verdict != "violated":
        assert verdict == ("holds" if has_transition and model.fair_loops(after_a_trigger) else "vacuous")


@MODES
@pytest.mark.parametrize(("goal", "verdict"), [(0, "violated"), (1, "holds")])
def test_the_last_state_of_a_behaviour_recurs_forever(mode: Any, goal: int, verdict: str) -> None:
    model = Model(frozenset({0}), frozenset({(0, "a", 1)}), {"a": "weak"})
    assert check(model.system(), [always_eventually("p", lambda state: state == goal)], mode=mode).verdict == verdict


@MODES
@pytest.mark.parametrize(("kind", "verdict"), [("none", "violated"), ("weak", "violated"), ("strong", "holds")])
def test_an_action_that_is_enabled_now_and_then_needs_strong_fairness(mode: Any, kind: str, verdict: str) -> None:
    model = Model(frozenset({0}), frozenset({(0, "a", 1), (1, "a", 0), (1, "b", 2)}), {"a": "weak", "b": kind})
    assert check(model.system(), [eventually("p", lambda state: state == 2)], mode=mode).verdict == verdict
