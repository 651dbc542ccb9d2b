"""Values that are equal in Python, but behave differently, are told apart or refused."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from enum import IntEnum
from functools import cached_property
from pathlib import PurePath
from typing import Any, NamedTuple

import pytest
from msgspec import Struct

from raftproof import FORBID, Deliver, LabelledConstraint, Send, Step, System, always, always_step, check
from raftproof.common.errors import ModelError
from raftproof.model.equality import is_identical
from tests.support.models.small import FunctionConstraint, LookupProcess, every_engine, is_violated, run


class Candidate(NamedTuple):
    term: int


class Leader(NamedTuple):
    term: int


class Order(IntEnum):
    FIRST = 1


@dataclass(frozen=True, order=True)
class Proposal:
    ballot: int
    value: Any = field(compare=False)


@dataclass(frozen=True)
class HashedProposal:
    value: str = field(compare=False, hash=True)


class AlwaysEqual:
    __slots__ = ()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, AlwaysEqual)

    def __hash__(self) -> int:
        return 0


class WithDict(AlwaysEqual):
    def __init__(self, value: Any) -> None:
        self.value = value


class WithSlots(AlwaysEqual):
    __slots__ = ("__value",)

    def __init__(self, value: Any) -> None:
        self.__value = value


class Record(Struct, frozen=True):
    value: Any


class FrozenMap(Mapping[Any, Any]):
    def __init__(self, *pairs: tuple[Any, Any]) -> None:
        self._pairs = pairs

    def __getitem__(self, key: Any) -> Any:
        return dict(self._pairs)[key]

    def __iter__(self) -> Iterator[Any]:
        return iter(dict(self._pairs))

    def __len__(self) -> int:
        return len(self._pairs)

    def __hash__(self) -> int:
        return hash(frozenset(self._pairs))


@dataclass(frozen=True)
class Log:
    entries: tuple[int, ...]

    @cached_property
    def last(self) -> int:
        return self.entries[-1]


EQUAL: dict[str, Callable[[], tuple[Any, Any]]] = {
    "int and bool": lambda: (1, True),
    "int and float": lambda: (1000, float("1000")),
    "enum and int": lambda: (Order.FIRST, 1),
    "decimals": lambda: (Decimal("1.0"), Decimal("1.00")),
    "named tuples": lambda: (Candidate(1), Leader(1)),
    "in a set": lambda: (frozenset({Candidate(1)}), frozenset({Leader(1)})),
    "in a struct": lambda: (Record((0,)), Record((False,))),
    "in a mapping": lambda: (FrozenMap(("a", 1)), FrozenMap(("a", True))),
    "field without compare": lambda: (Proposal(1, "A"), Proposal(1, "B")),
    "list without compare": lambda: (Proposal(1, ["A"]), Proposal(1, ["A", "B"])),
    "own __eq__": lambda: (WithDict("A"), WithDict("B")),
    "own __eq__ and slots": lambda: (WithSlots("A"), WithSlots("B")),
}

every_pair = pytest.mark.parametrize("pair", [make() for make in EQUAL.values()], ids=list(EQUAL))
some_pairs = pytest.mark.parametrize("pair", [(1, True), EQUAL["named tuples"](), EQUAL["field without compare"]()])

CHOOSER = LookupProcess("new", {"new": {"first": Step(0), "second": Step(1)}})


def assert_refused(noun: str, engine: str, system: System) -> None:
    with pytest.raises(ModelError, match=f"the {noun} .* are equal, but of different types or contents"):
        run(engine, system)


@pytest.mark.parametrize("name", EQUAL)
def test_only_copies_are_identical(name: str) -> None:
    one, other = EQUAL[name]()
    assert one == other
    assert not is_identical(one, other)
    assert is_identical((one, other), EQUAL[name]())


def test_caches_and_layout_are_not_contents() -> None:
    log = Log((1, 2))
    path = PurePath("a/b")
    assert (log.last, str(path)) == (2, "a/b")
    assert is_identical((log, path), (Log((1, 2)), PurePath("a/b")))
    assert is_identical(FrozenMap((1, 2), (3, 4)), FrozenMap((3, 4), (1, 2)))


@pytest.mark.slow
@every_engine
@every_pair
def test_equal_states_are_refused(pair: tuple[Any, Any], engine: str) -> None:
    process = LookupProcess("new", {"new": {"first": Step(pair[0]), "second": Step(pair[1])}})
    assert_refused("states", engine, System([process] * 2))


@every_engine
def test_a_change_that_only_the_hash_shows_is_refused(engine: str) -> None:
    start = HashedProposal("A")
    assert_refused("states", engine, System([LookupProcess(start, {start: {"go": Step(HashedProposal("B"))}})]))
    constraint = FunctionConstraint(lambda *_: HashedProposal("B"), start)
    assert_refused("ghosts", engine, System([CHOOSER], constraint=constraint))


@every_engine
@some_pairs
def test_equal_messages_inputs_and_ghosts_are_refused(pair: tuple[Any, Any], engine: str) -> None:
    sender = LookupProcess(0, {number: {"go": Step(number + 1, (Send(0, pair[number]),))} for number in range(2)})
    assert_refused("messages", engine, System([sender]))

    class EqualInputs(LookupProcess):
        def inputs(self, state: Any) -> Any:
            return pair

        def step(self, state: Any, input: Any) -> None:
            return None

    assert_refused("inputs", engine, System([EqualInputs(0, {})]))
    constraint = FunctionConstraint(lambda ghost, pid, before, input, step: pair[step.state], "none")
    assert_refused("ghosts", engine, System([CHOOSER], constraint=constraint))


@pytest.mark.slow
@every_engine
@every_pair
def test_equal_views_are_told_apart(pair: tuple[Any, Any], engine: str) -> None:
    system = System([LookupProcess(0, {0: {"go": Step(1)}})] * 2, constraint=FunctionConstraint(lambda *_: 1))
    second = pair[1]
    for checked in (
        always("one at most", lambda a, b: not (a is second and b is second), "pair", view=pair.__getitem__),
        always("ghost", lambda _, ghost: ghost is not second, "cluster", view=bool, ghost_view=pair.__getitem__),
    ):
        assert is_violated(engine, system, [checked])


@every_engine
@some_pairs
def test_equal_labels_outputs_and_summaries_hide_no_violation(pair: tuple[Any, Any], engine: str) -> None:
    class Second(LabelledConstraint):
        initial = "not seen"

        def label(self, pid: int, before: Any, input: Any, step: Step) -> Any:
            return step.outputs

        def update(self, ghost: Any, label: Any) -> Any:
            return "seen" if label[0] is pair[1] else ghost

    process = LookupProcess(0, {0: {"first": Step(1, (), pair[:1]), "second": Step(1, (), pair[1:])}})
    system = System([process], constraint=Second(), abstraction_key=lambda _, state: pair[state])
    assert is_violated(engine, system, [always("ghost", lambda _, ghost: ghost != "seen", "cluster")])
    assert is_violated(engine, system, [always_step("output", lambda _, __, step: step.outputs[0] is not pair[1])])


@pytest.mark.parametrize("results", [(Step(1), Step(True)), (Step(0), Step(False))])
def test_abstraction_mode_does_not_take_one_message_for_another(results: Any) -> None:
    sender = LookupProcess(
        "new",
        {
            "new": {"a": Step("done", (Send(1, "a"),)), "waits": Step("late")},
            "late": {"b": Step("done", (Send(1, "b"),))},
        },
    )
    assert_refused(
        "states", "abstraction", System([sender, LookupProcess(0, {0: {"!a": results[0], "!b": results[1]}})])
    )


def test_a_permute_that_changes_a_type_is_refused() -> None:
    class Server(LookupProcess):
        def initial(self, pid: int) -> Any:
            return Leader(pid)

    system = System([Server(None, {})] * 2, permute=lambda state, names: state and (names[state[0]],))
    with pytest.raises(ModelError, match="are equal, but of different types"):
        check(system, [], mode="bfs")


@every_engine
def test_values_that_are_never_compared_may_be_equal(engine: str) -> None:
    class Lamp:
        def initial(self, pid: int) -> bool:
            return False

        def inputs(self, is_on: bool) -> list[int]:
            return [0, 1]

        def step(self, is_on: bool, input: Any) -> Step | None:
            return None if isinstance(input, Deliver) else Step(input == 1, (Send(1, 1.0),))

    def one_crash(crashes: int, pid: int, before: Any, input: Any, step: Step) -> Any:
        crashes += input == 0
        return crashes if crashes <= 1 else FORBID

    counter = LookupProcess(0, {0: {"!1.0": Step(1, (Send(0, True),))}})
    system = System([Lamp(), counter], constraint=FunctionConstraint(one_crash))
    assert not is_violated(engine, system, [always("types", lambda s, _: list(map(type, s)) == [bool, int], "cluster")])
    assert is_violated(engine, system, [always("not the number", lambda state: repr(state) != "1")])
