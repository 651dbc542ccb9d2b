"""Models with shared variables: one process, whose inputs are the actions."""

import random
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import count
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from raftproof import (
    Deliver,
    ModelError,
    Send,
    Step,
    System,
    UsageError,
    always,
    always_eventually,
    always_step,
    check,
    describe,
    eventually,
    no_deadlock,
    shared_variables,
    sometimes,
    state_graph,
)
from raftproof.checking.engine import TooManyStatesError, modes

STATES = st.integers(0, 6)
ANYTHING = [always("Anything", lambda state: True)]
CALLS: list[int] = []


def follow(edges: dict[int, int], state: int) -> int | None:
    assert edges.get(state) != 6
    return edges.get(state)


@pytest.mark.slow
@given(
    graph=st.dictionaries(st.sampled_from("abc"), st.dictionaries(STATES, STATES)),
    starts=st.sets(STATES, min_size=1, max_size=3),
    bad=STATES,
    kinds=st.sets(st.integers(0, 5)),
    limits=st.fixed_dictionaries({}, optional={"max_states": st.integers(1, 5), "max_depth": st.integers(1, 4)}),
)
@example(graph={"a": {0: 1}}, starts={0}, bad=2, kinds={3, 4, 5}, limits={})
def test_each_mode_has_the_result_of_the_reference(
    graph: dict[str, dict[int, int]], starts: set[int], bad: int, kinds: set[int], limits: dict[str, Any]
) -> None:
    system = shared_variables(starts, {name: partial(follow, edges) for name, edges in graph.items()})
    choices = [
        always("State", lambda state: state != bad),
        always_step("Step", lambda before, input, step: (input, step.state) != ("a", bad)),
        sometimes("Witness", lambda state: state == 2),
        eventually("Goal", lambda state: state == 3),
        no_deadlock(),
        always_eventually("Back", lambda state: state == 0),
    ]
    properties = [choices[kind] for kind in sorted(kinds)]
    bfs = check(system, properties, mode="bfs" if len(starts) == 1 else "reference", **limits)
    reference = check(system, properties, mode="reference")
    default = check(system, properties, **limits)
    assert {bfs.verdict, default.verdict} <= ({reference.verdict, "inconclusive"} if limits else {reference.verdict})
    if bfs.complete and reference.complete:
        assert replace(bfs, mode="reference", seconds=reference.seconds, peak_memory=reference.peak_memory) == reference
    if default.complete and reference.complete:
        assert default.verdict == reference.verdict
        assert (default.states, default.depth, default.unused) == (reference.states, reference.depth, reference.unused)
        assert default.properties == reference.properties


class Echo:
    def initial(self, pid: int) -> str:
        return "new"

    def inputs(self, state: str) -> list[str]:
        return ["call"] if state == "new" else []

    def step(self, state: str, input: Any) -> Step:
        return Step("answered") if isinstance(input, Deliver) else Step("waiting", (Send(0, "hello"),))


def test_messages_of_a_process_to_itself_are_delivered() -> None:
    assert check(System([Echo()]), [always("Silent", lambda state: state != "answered")]).verdict == "violated"


def only_the_first_time(limit: int, state: int) -> int | None:
    CALLS.append(state)
    return limit if state == 0 and len(CALLS) == 1 else None


@pytest.mark.parametrize(
    ("actions", "error"),
    [
        ({"toss": lambda state: random.randrange(3)}, "not deterministic"),
        ({"once": partial(only_the_first_time, 1)}, "not deterministic"),
        ({"int": lambda state: (1,), "bool": lambda state: (True,)}, "equal, but of different types"),
        ({"list": lambda state: [state]}, "not hashable"),
        ({"range": lambda state: range(5)}, "for several states, yield each"),
        ({"values": lambda state: {"a": 1}.values()}, "for several states, yield each"),
    ],
)
def test_invalid_models_are_refused(actions: dict[str, Any], error: str) -> None:
    CALLS.clear()
    with pytest.raises(ModelError, match=error):
        check(shared_variables(0, actions), ANYTHING)


def test_a_guard_is_not_taken_for_a_state() -> None:
    with pytest.raises(ModelError, match="the action down returned False: expected the next state, or None"):
        check(shared_variables(5, {"down": lambda count: count > 4 and count - 1}), ANYTHING)


def test_an_action_that_is_never_enabled_is_listed() -> None:
    result = check(shared_variables(0, {"up": lambda count: min(count + 1, 2), "never": lambda count: None}), ANYTHING)
    assert [each.name for each in result.unused or ()] == ["'never'"]


def test_each_action_is_fair() -> None:
    actions = {"spin": lambda s: (1 - s[0], s[1]), "finish": lambda s: (s[0], "done")}
    system = shared_variables((0, "new"), actions)
    ends = [eventually("Ends", lambda state: state[1] == "done")]
    assert check(system, ends).verdict == "holds"
    assert check(shared_variables((0, "new"), actions, {tuple(actions): "weak"}), ends).verdict == "violated"


def test_fairness_does_not_choose_among_the_successors_of_an_action() -> None:
    def toss(coin: tuple[bool, str]) -> Iterator[tuple[bool, str]]:
        yield from ((not coin[0], side) for side in ("heads", "tails"))

    heads = [eventually("Heads", lambda coin: coin[1] == "heads")]
    for fairness in ("weak", "strong"):
        result = check(shared_variables((False, "tails"), {"toss": toss}, fairness), heads)
        assert (result.verdict, result.states) == ("violated", 4)


@pytest.mark.parametrize(
    ("initial", "states"),
    [
        ([1, 2, 2], 2),
        ({1, 2, 3}, 3),
        (range(4), 4),
        ({"a": 1, "b": 2}.values(), 2),
        ((1, 2), 1),
        (frozenset({1, 2}), 1),
    ],
)
def test_several_initial_states(initial: Any, states: int) -> None:
    assert check(shared_variables(initial, {}), ANYTHING).states == states


TWO_STARTS = shared_variables([0, 10], {"up": lambda count: count + 1 if 10 <= count < 12 else None})


@pytest.mark.parametrize("mode", ["variables", "reference"])
@pytest.mark.parametrize(
    "checked", [always("Small", lambda count: count < 12), no_deadlock("Done", lambda count: count == 0)]
)
def test_a_counterexample_may_begin_in_any_initial_state(checked: Any, mode: Any) -> None:
    assert check(TWO_STARTS, ANYTHING, mode=mode).verdict == "holds"  # although the first state has no transition
    found = check(TWO_STARTS, [checked], mode=mode).counterexample
    assert found is not None
    assert [state.processes[0] for state in found.states] == [10, 11, 12]


def test_the_state_graph_contains_all_initial_states() -> None:
    graph = state_graph(TWO_STARTS, max_states=4)
    assert [is_initial for _, is_initial in graph.nodes(data="initial")] == [True, True, False, False]
    assert list(graph.edges()) == [(1, 2), (2, 3)]
    with pytest.raises(TooManyStatesError):
        state_graph(TWO_STARTS, max_states=3)


@pytest.mark.parametrize("mode", ["bfs", "abstraction"])
def test_no_mode_explores_only_the_first_initial_state(mode: Any) -> None:
    with pytest.raises(UsageError, match="has 2 initial states"):
        check(replace(TWO_STARTS, abstraction_key=lambda _, count: count), ANYTHING, mode=mode)


def test_reference_mode_decides_where_variables_mode_does_not_apply(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(modes, "MAX_REFERENCE_EVENTS", 1)
    modified = replace(TWO_STARTS, fair_inputs=False)
    result = check(modified, ANYTHING)
    assert (result.mode, result.verdict, result.states) == ("reference", "holds", 4)
    for system in (modified, System([Echo()])):
        with pytest.raises(UsageError, match="variables mode needs"):
            check(system, ANYTHING, mode="variables")


@pytest.mark.parametrize(
    ("initial", "fairness", "error"),
    [
        ([], "weak", "there is no initial state"),
        ([([1],)], "weak", "invalid initial state"),
        (count(), "weak", "`initial`"),
        (0, "fair", "invalid fairness 'fair'"),
        (0, {"tock": "weak"}, "action in `fairness`: 'tock'"),
    ],
)
@pytest.mark.usefixtures("few_alternatives")
def test_invalid_arguments_are_refused(initial: Any, fairness: Any, error: str) -> None:
    with pytest.raises(ModelError, match=error):
        shared_variables(initial, {"tick": lambda state: state}, fairness)


@pytest.fixture
def few_alternatives(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.model.actions.MAX_ALTERNATIVES", 1_000)


@pytest.mark.usefixtures("few_alternatives")
def test_an_endless_choice_is_refused() -> None:
    with pytest.raises(ModelError, match="any"):
        check(shared_variables(0, {"any": lambda state: (number for number in count())}), ANYTHING)


def test_nested_sets_are_shown_as_people_write_them() -> None:
    empty, full = (frozenset[int](), frozenset[int]()), (frozenset[int](), frozenset({1}))
    system = shared_variables(empty, {"flip": lambda sets: full if sets == empty else empty})
    text = describe(check(system, [eventually("The first is filled", lambda sets: bool(sets[0]))]))
    assert "{} → {1}" in text
    assert "frozenset" not in text


def test_the_time_limit_ends_the_determinism_audit(monkeypatch: pytest.MonkeyPatch) -> None:
    # The search reads this clock only a few times, but the audit repeats a thousand calls.
    monkeypatch.setattr("raftproof.common.resource_limits.SEARCH_CLOCK.now", count().__next__)
    result = check(shared_variables(0, {"flip": lambda bit: 1 - bit}), [], max_seconds=100)
    assert (result.verdict, str(result.limit), result.states) == ("inconclusive", "max_seconds=100", 2)
