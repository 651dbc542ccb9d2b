"""Mistakes in a model that would make a verdict empty or wrong: hidden state, a false symmetry, unused parts."""

import enum
from dataclasses import dataclass, replace
from typing import Any, ClassVar, NamedTuple

import pytest

from raftproof import (
    DEFER,
    FORBID,
    Network,
    Send,
    Step,
    System,
    VerificationError,
    always,
    assert_holds,
    check,
    describe,
)
from raftproof.checking.engine import Unused
from raftproof.checking.engine.audit.unused_inputs import group_name
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.report import PlainLabels, result_document
from raftproof.common.errors import ModelError
from raftproof.model.system import labelled
from tests.support.models.small import FunctionConstraint, LookupProcess, every_engine, every_mode, is_violated, run
from tests.support.sizes import sized

# State outside the states

VOTES: dict[str, str] = {}


class Voter:
    def initial(self, pid: int) -> None:
        return None

    def inputs(self, state: Any) -> list[str]:
        return [] if state else ["A", "B"]

    def step(self, state: Any, input: str) -> Step:
        return Step(self.vote_for(input))

    def vote_for(self, candidate: str) -> str:
        return candidate


class InAttribute(Voter):
    vote = ""

    def vote_for(self, candidate: str) -> str:
        self.vote = self.vote or candidate
        return self.vote


class InClass(Voter):
    votes: ClassVar[list[str]] = []

    def vote_for(self, candidate: str) -> str:
        self.votes.extend([] if self.votes else [candidate])
        return self.votes[0]


class InHelper(Voter):
    def __init__(self) -> None:
        self.helper = InAttribute()

    def vote_for(self, candidate: str) -> str:
        return self.helper.vote_for(candidate)


class InGlobal(Voter):
    def vote_for(self, candidate: str) -> str:
        return VOTES.setdefault("vote", candidate)


def in_closure() -> Voter:
    vote = ""

    class InClosure(Voter):
        def vote_for(self, candidate: str) -> str:
            nonlocal vote
            vote = vote or candidate
            return vote

    return InClosure()


AGREEMENT = always("Agreement", lambda a, b: not (a and b) or a == b, "pair")


@pytest.mark.slow
@every_engine
@pytest.mark.parametrize("create", [InAttribute, InClass, InHelper, InGlobal, in_closure])
def test_a_process_that_keeps_state_outside_its_state_is_refused(create: Any, engine: str) -> None:
    system = System([create()] * 2)
    for _ in range(2):
        with pytest.raises(ModelError, match=r"the model changes \S*(?i:vote)\S*: expected all data in states"):
            run(engine, system, [AGREEMENT])


@every_engine
def test_so_is_a_constraint(engine: str) -> None:
    class OnlyTheFirst:
        initial = 0

        def observe(self, ghost: int, pid: int, before: Any, input: str, step: Step) -> Any:
            return ghost if vars(self).setdefault("first", input) == input else FORBID

    with pytest.raises(ModelError, match=r"the model changes OnlyTheFirst\.first"):
        run(engine, System([Voter()] * 2, constraint=OnlyTheFirst()), [AGREEMENT])


@every_engine
def test_a_process_may_have_a_cache_a_counter_and_its_own_pid(engine: str) -> None:
    class Careful(Voter):
        def __init__(self) -> None:
            self.cache: dict[str, str] = {}
            self.calls = 0

        def initial(self, pid: int) -> None:
            self.pid = pid

        def vote_for(self, candidate: str) -> str:
            self.calls += 1
            return self.cache.setdefault(candidate, f"{candidate} of {self.pid}")

    process = Careful()
    assert not is_violated(engine, System([process, Careful()]))
    assert process.cache == {"A": "A of 0", "B": "B of 0"}


# Symmetry


class Follower:
    """Follows another process, then works. It breaks if it is the first of `odd`, and follows the second."""

    def __init__(self, count: int, odd: tuple[int, int] | None) -> None:
        self.count = count
        self.odd = odd

    def initial(self, pid: int) -> tuple[Any, ...]:
        return "new", pid

    def inputs(self, state: Any) -> list[tuple[Any, ...]]:
        if state[0] == "new":
            return [("follows", pid) for pid in range(self.count) if pid != state[1]]
        return [("works",)] if state[0] == "following" else []

    def step(self, state: Any, input: Any) -> Step:
        if state[0] == "new":
            return Step(("following", state[1], input[1]))
        return Step(("broken" if state[1:] == self.odd else "done", state[1]))


def rename(value: Any, names: tuple[int, ...]) -> Any:
    return (value[0], *(names[pid] for pid in value[1:])) if isinstance(value, tuple) else value


def one_follows(count: int, pid: int, before: Any, input: Any, step: Step) -> Any:
    count += input[0] == "follows"
    return count if count <= 1 else FORBID


@pytest.mark.parametrize("mode", sized(["abstraction"], plus=["bfs"]))
@pytest.mark.parametrize("count", sized([5], plus=[6]))
def test_every_permutation_of_many_processes_is_verified(count: int, mode: str) -> None:
    symmetric = System([Follower(count, None)] * count, constraint=FunctionConstraint(one_follows), permute=rename)
    assert not is_violated(mode, symmetric)
    for odd in [(1, 2), (2, 0), (3, 4), (4, 2)]:

        def forbids_one(ghost: int, pid: int, before: Any, *rest: Any, odd: Any = odd) -> Any:
            return FORBID if before[1:] == odd else one_follows(ghost, pid, before, *rest)

        for system in (
            replace(symmetric, processes=[Follower(count, odd)] * count),
            replace(symmetric, constraint=FunctionConstraint(forbids_one)),
            replace(symmetric, constraint=labelled(FunctionConstraint(forbids_one))),
        ):
            with pytest.raises(ModelError, match="permute declares the processes interchangeable"):
                run(mode, system)


# Unused inputs and messages


@every_mode
def test_inputs_and_messages_without_any_effect_are_reported(mode: str) -> None:
    process = LookupProcess(
        Step("new", (Send(0, "relase"), Send(0, "ask"), Send(0, "wait"))),
        {
            "new": {"works": Step("done"), "idles": Step("new"), "disabled": None, "crashes": Step("down")},
            "done": {"!release": Step("new"), "!ask": Step("done", (), ("answer",)), "!wait": DEFER, "works": None},
        },
    )
    constraint = FunctionConstraint(lambda ghost, pid, before, input, step: FORBID if input == "crashes" else ghost)
    result = run(mode, System([process], constraint=constraint))
    inputs = [Unused("LookupProcess", "input", name) for name in ("'crashes'", "'disabled'", "'idles'")]
    assert result.verdict == "holds"
    assert result.unused == (
        *inputs,
        Unused("LookupProcess", "message", "'relase'"),
        Unused("LookupProcess", "message", "'wait'"),
    )
    assert "  unused    the input 'crashes' never had an effect on LookupProcess\n" in describe(result)
    assert {"process": "LookupProcess", "role": "message", "name": "'wait'"} in result_document(result, PlainLabels())[
        "unused"
    ]


@every_mode
def test_a_message_is_unused_if_it_always_comes_too_late(mode: str) -> None:
    sender = LookupProcess(
        0,
        {
            0: {"a": Step(2, (Send(1, "a"),)), "waits": Step(1)},
            1: {"b": Step(2, (Send(1, "b"),))},
            2: {"!done": Step(3, (Send(1, "cancel"),))},
        },
    )
    done = Step("done", (Send(0, "done"),))
    receiver = LookupProcess("new", {"new": {"!a": done, "!b": done, "!cancel": Step("cancelled")}})
    assert run(mode, System([sender, receiver])).unused == (Unused("LookupProcess", "message", "'cancel'"),)


class Phase(enum.IntEnum):
    PREPARE = 1


class Tagged(NamedTuple):
    phase: Phase
    ballot: int


@dataclass(frozen=True)
class Vote:
    ballot: int


def test_values_count_by_kind() -> None:
    kinds = map(group_name, ["stop", ("vote", 3), Tagged(Phase.PREPARE, 3), Vote(3), 3])
    assert list(kinds) == ["'stop'", "('vote', ...)", "Tagged(Phase.PREPARE, ...)", "Vote", "int"]


def test_nothing_is_called_unused_after_a_limit_or_in_raft() -> None:
    system = System([LookupProcess(0, {0: {"go": Step(1)}, 1: {"go": Step(2), "idles": None}})])
    assert check(system, [], max_depth=1).unused is None
    assert "unused" not in result_document(check(raft_system(Bounds(servers=1, terms=1)), []), PlainLabels())


@every_mode
@pytest.mark.parametrize("rules", [{}, {0: {"idles": Step(0), "disabled": None, "forbidden": Step(1)}}])
def test_a_model_without_a_transition_is_vacuous(rules: Any, mode: str) -> None:
    constraint = FunctionConstraint(lambda ghost, pid, before, input, step: FORBID if input == "forbidden" else ghost)
    system = System([LookupProcess(0, rules)], constraint=constraint)
    with pytest.raises(VerificationError, match=r"VACUOUS(.|\n)*the model has no transition"):
        assert_holds(run(mode, system, [always("Zero", lambda state: state == 0)]))
    assert is_violated(mode, system, [always("One", lambda state: state == 1)])


@pytest.mark.parametrize("network", Network)
def test_a_step_that_only_sends_is_a_transition(network: Network) -> None:
    process = LookupProcess(Step(0, (Send(0, "ping"),)), {0: {"!ping": Step(0, (Send(0, "pong"),))}})
    system = System([process], network)
    assert check(system, []).verdict == check(system, [], mode="bfs").verdict == "holds"
