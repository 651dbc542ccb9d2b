"""Properties are evaluated on every step that the constraint allows, and on no other; they return truth values."""

from typing import Any

import numpy as np
import pytest

from raftimpl.core.raft import Raft
from raftproof import (
    FORBID,
    START,
    Deliver,
    Network,
    Send,
    Step,
    System,
    always,
    always_step,
    check,
    describe,
    eventually,
    leads_to,
    no_deadlock,
    sometimes,
)
from raftproof.checking.explorer.goal_search import find
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.raft import Bounds, raft_system
from raftproof.clients import RecordCalls
from raftproof.common.errors import ModelError
from tests.support.models.small import FunctionConstraint, LookupProcess, every_engine, every_mode, is_violated, run

MOVER = LookupProcess(0, {0: {"go": Step(1)}})
TALKER = LookupProcess(Step(0, (Send(0, "secret"),), ("output",)), MOVER.rules)
NO_SECRET = always_step("No secret", lambda _, __, step: Send(0, "secret") not in step.sends)


@every_engine
def test_the_start_of_a_process_is_a_step(engine: str) -> None:
    result = run(engine, System([MOVER, TALKER]), [NO_SECRET])
    assert result.verdict == "violated"
    assert "At the start: process 1 starts with Step(state=0, sends=(Send(to=0, message='secret'),)" in describe(result)
    assert is_violated(engine, System([TALKER]), [always_step("Silent", lambda _, __, step: not step.outputs)])
    assert not is_violated(engine, System([TALKER]), [sometimes("Starts", lambda _, input, __: input is START, "step")])


@every_engine
def test_a_plain_initial_state_is_not_a_step(engine: str) -> None:
    assert not is_violated(engine, System([MOVER]), [always_step("Grows", lambda before, _, step: step.state > before)])


def test_the_page_shows_a_violation_at_the_start() -> None:
    page = Explorer(System([TALKER]), [NO_SECRET]).page("")
    assert "The initial state breaks No secret" in page.narration.remarks[0]


def test_the_page_does_not_take_messages_in_flight_for_a_start() -> None:
    sender = LookupProcess(0, {0: {"tells": Step(1, (Send(0, "secret"),))}, 1: {"!secret": Step(2)}})
    narrator = Explorer(System([sender]), [NO_SECRET])
    events = check(System([sender]), [always("Early", lambda state: state < 2)]).counterexample.events
    assert "no path leads there" in find(narrator, narrator.address(events), "No secret is violated").text


def cut_link(ghost: int, pid: int, before: Any, input: Any, step: Step) -> Any:
    return FORBID if isinstance(input, Deliver) else ghost + (input == "go" and step.state == 1)


def one_try(tries: int, pid: int, before: Any, input: Any, step: Step) -> Any:
    return FORBID if tries == 1 else 1


def only_changes(ghost: int, pid: int, before: Any, input: Any, step: Step) -> Any:
    return FORBID if step.state == before else ghost


def only_steps(ghost: int, pid: int, before: Any, input: Any, step: Step) -> Any:
    match step:
        case (int(state), _, _) if state != before:
            return ghost
    return FORBID


@pytest.mark.slow
@every_engine
@pytest.mark.parametrize("wrap", [lambda constraint: constraint, RecordCalls])
@pytest.mark.parametrize("permute", [None, lambda value, names: value])
def test_an_exception_counts_only_if_the_constraint_allows_the_input(
    permute: Any, wrap: Any, engine: str, monkeypatch: pytest.MonkeyPatch
) -> None:

    def raises(process: LookupProcess, observe: Any) -> bool:
        return is_violated(engine, System([process] * 2, constraint=wrap(FunctionConstraint(observe)), permute=permute))

    second_try = LookupProcess(0, {0: {"go": Step(1)}, 1: {"go": ValueError()}})
    assert not raises(second_try, one_try)
    assert raises(second_try, lambda tries, *_: FORBID if tries == 2 else tries + 1)
    # These forbid an unchanged state, but nobody knows the state after an exception.
    assert raises(second_try, only_changes)
    assert raises(second_try, only_steps)
    if permute is None:
        assert not raises(LookupProcess(0, {0: {"go": Step(1, (Send(0, "m"),))}, 1: {"!m": ValueError()}}), cut_link)


@every_engine
def test_an_exception_that_is_forbidden_at_first_is_found_later(engine: str) -> None:
    def after_the_other(ghost: int, pid: int, *_: Any) -> Any:
        return FORBID if pid == 0 and not ghost else 1

    system = System(
        [LookupProcess(0, {0: {"fails": ValueError()}}), MOVER], constraint=FunctionConstraint(after_the_other)
    )
    assert [event.input for event in run(engine, system).counterexample.events] == ["go", "fails"]


@pytest.mark.slow
@every_mode
def test_raft_may_raise_on_a_link_that_is_cut(mode: Any) -> None:
    class Guarded(Raft):
        def handle_message(self, state: Any, input: Any) -> Any:
            assert {state.id, input.sender} != {0, 2}
            return super().handle_message(state, input)

    def verdict(cut: tuple[int, int]) -> str:
        bounds = Bounds(terms=1, writes=0, cut=(cut,), candidates={1: 0})
        return check(raft_system(bounds, Guarded), [], mode=mode).verdict

    assert (verdict((0, 2)), verdict((0, 1))) == ("holds", "violated")


@pytest.mark.slow
@every_engine
@pytest.mark.parametrize("answer", [[False], (False, "why"), "no", {False}, [], None, 2, np.array([False, False])])
def test_a_predicate_must_return_a_truth_value(answer: Any, engine: str) -> None:
    for checked in (
        always("p", lambda *_: answer, "cluster"),
        always_step("p", lambda *_: answer),
        sometimes("p", lambda _: answer),
    ):
        with pytest.raises(ModelError, match=r"the predicate of 'p' returned .*: expected True or False"):
            run(engine, System([MOVER]), [checked])


@pytest.mark.parametrize(
    "checked",
    [
        eventually("p", lambda _: [False]),
        eventually("p", lambda state: state == 1, unfair=lambda _: None),
        leads_to("p", lambda _: None, lambda _: True),
        no_deadlock("p", unless=lambda _: [False]),
    ],
)
def test_so_must_goals_triggers_and_unfair(checked: Any) -> None:
    with pytest.raises(ModelError, match="expected True or False"):
        check(System([MOVER], Network.UNORDERED), [checked])


@pytest.mark.parametrize("kind", [int, np.bool_])
def test_values_that_equal_true_or_false_are_truth_values(kind: Any) -> None:
    assert not is_violated("bfs", System([MOVER]), [always("p", lambda state: kind(state < 2))])
    assert is_violated("bfs", System([MOVER]), [always("p", lambda state: kind(state < 1))])
