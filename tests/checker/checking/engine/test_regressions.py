"""Systems for which an explorer once wrongly reported "holds", or nearly did."""

from typing import Any, NamedTuple

import pytest

from raftproof import FORBID, Deliver, Send, Step, System, always, always_step, check, sometimes
from raftproof.common.errors import ModelError, UsageError
from tests.support.exact import abstract_vectors, reachable_vectors
from tests.support.sizes import sized

MODES = ["reference", "abstraction"]


class Lamp(NamedTuple):
    pid: int
    on: bool


class Lamps:
    """Whoever goes on tells the others; a message puts a lamp out."""

    def initial(self, pid: int) -> Lamp:
        return Lamp(pid, False)

    def inputs(self, lamp: Lamp) -> tuple[str, ...]:
        return ("on",)

    def step(self, lamp: Lamp, input: Any) -> Step | None:
        if isinstance(input, Deliver):
            return Step(Lamp(lamp.pid, False)) if lamp.on else None
        others = tuple(Send(pid, "m") for pid in range(3) if pid != lamp.pid)
        return None if lamp.on else Step(Lamp(lamp.pid, True), others)


class Switches(NamedTuple):
    ons: int = 0
    last: int | None = None
    offs: int = 0


class Twice:
    """Allows two lamps on and two out, and remembers whose doing the last was."""

    initial = Switches()

    def observe(self, ghost: Switches, pid: int, before: Lamp, input: Any, step: Step) -> Any:
        if isinstance(input, Deliver):
            return FORBID if ghost.offs >= 2 else Switches(ghost.ons, input.sender, ghost.offs + 1)
        return FORBID if ghost.ons >= 2 else Switches(ghost.ons + 1, pid, ghost.offs)


def rename(value: Any, permutation: tuple[int, ...]) -> Any:
    if isinstance(value, Lamp):
        return Lamp(permutation[value.pid], value.on)
    if isinstance(value, Switches):
        return value._replace(last=None if value.last is None else permutation[value.last])
    return value


def test_messages_of_a_renamed_network_are_delivered() -> None:
    """A stabiliser may rename a kept network to one whose messages were never looked at in that configuration."""
    system = System([Lamps()] * 3, constraint=Twice(), permute=rename)
    checked = always("never all out", lambda s, g: any(x.on for x in s) or (g.ons, g.offs) != (2, 2), over="cluster")
    results = [
        check(system, [checked], mode="reference"),
        check(system, [checked], mode="abstraction"),
        check(system, [checked], mode="abstraction", symmetry=False),
    ]
    assert [result.verdict for result in results] == ["violated"] * 3
    assert abstract_vectors(system) >= reachable_vectors(system)


class Names(NamedTuple):
    pid: int
    at: int


class Counter:
    """Counts to 2; a process named in `odd` counts by two."""

    def __init__(self, odd: int | None = None) -> None:
        self.odd = odd

    def initial(self, pid: int) -> Names:
        return Names(pid, 0)

    def inputs(self, state: Names) -> tuple[str, ...]:
        return ("go",) if state.at < 2 else ()

    def step(self, state: Names, input: Any) -> Step | None:
        return Step(Names(state.pid, state.at + (2 if state.pid == self.odd else 1)))


def rename_names(value: Any, permutation: tuple[int, ...]) -> Any:
    match value:
        case Names(pid, at):
            return Names(permutation[pid], at)
        case (int(pid),):
            return (permutation[pid],)
        case _:
            return value


class OnlyOne:
    """Allows the steps of whoever moves first."""

    initial = ("nobody",)

    def observe(self, ghost: Any, pid: int, before: Names, input: Any, step: Step) -> Any:
        return (pid,) if ghost in {("nobody",), (pid,)} else FORBID


@pytest.mark.slow
@pytest.mark.parametrize("processes", sized([2, 3, 4], plus=[5]))
@pytest.mark.parametrize("pid", [0, 1, 2, 3, 4])
def test_a_predicate_may_tell_the_processes_apart(processes: int, pid: int) -> None:
    if pid >= processes:
        return
    system = System([Counter()] * processes, permute=rename_names)
    for checked in (
        always("a state", lambda states, _: states[pid].at < 2, over="cluster"),
        always("a process", lambda state: (state.pid, state.at) != (pid, 2)),
        always_step("a step", lambda before, input, step: (before.pid, before.at) != (pid, 1)),
    ):
        result = check(system, [checked], mode="abstraction")
        assert result.verdict == "violated"
        assert result.counterexample is not None
        assert result.counterexample.length == 2
    # Only one process ever moves, so no permutation of its second step is ever executed itself.
    system = System([Counter()] * processes, constraint=OnlyOne(), permute=rename_names)
    checked = always_step("a step", lambda before, input, step: (before.pid, before.at) != (pid, 1))
    assert check(system, [checked], mode="abstraction").verdict == "violated"
    seen = sometimes("a step", lambda before, input, step: (before.pid, before.at) == (pid, 1), over="step")
    assert check(system, [seen], mode="abstraction").verdict == "holds"


@pytest.mark.slow
@pytest.mark.parametrize("processes", [3, 4, 5, 6])
def test_one_process_that_differs_is_no_symmetry(processes: int) -> None:
    for odd in range(processes):
        with pytest.raises(ModelError, match="once the processes are renamed"):
            check(System([Counter(odd)] * processes, permute=rename_names), [], mode="abstraction")


@pytest.mark.parametrize("mode", MODES)
def test_properties_may_come_from_a_generator(mode: Any) -> None:
    properties = (checked for checked in [always("small", lambda state: state.at < 2)])
    assert check(System([Counter()]), properties, mode=mode).verdict == "violated"  # type: ignore[arg-type]


@pytest.mark.parametrize("name", ["", "  ", "No Exception"])
def test_a_property_needs_a_name_of_its_own(name: str) -> None:
    with pytest.raises(UsageError, match="a property cannot be named"):
        always(name, lambda state: True)


class Confusable:
    """Has the input (1, "w"), and gets "w" from process 1, which is something else."""

    def initial(self, pid: int) -> Names:
        return Names(pid, 0)

    def inputs(self, state: Names) -> tuple[Any, ...]:
        return ((1, "w"),) if state.pid == 0 else ("send",)

    def step(self, state: Names, input: Any) -> Step | None:
        if isinstance(input, Deliver):
            return Step(Names(state.pid, 9))
        return Step(state, (Send(0, "w"),)) if input == "send" else Step(state)


@pytest.mark.parametrize("mode", MODES)
def test_a_delivery_is_no_tuple(mode: Any) -> None:
    result = check(System([Confusable()] * 2), [always("never 9", lambda state: state.at != 9)], mode=mode)
    assert result.verdict == "violated"


class Watcher:
    """A constraint that forbids nothing and whose ghost is as it is given."""

    def __init__(self, initial: Any) -> None:
        self.initial = initial

    def __bool__(self) -> bool:
        return False

    def observe(self, ghost: Any, pid: int, before: Any, input: Any, step: Step) -> Any:
        return FORBID if step.state.at > 1 else ghost  # type: ignore[attr-defined]


@pytest.mark.parametrize("mode", MODES)
def test_a_constraint_counts_even_if_it_is_falsy_and_its_ghost_cannot_be_none(mode: Any) -> None:
    with pytest.raises(ModelError, match="ghost cannot be None"):
        System([Counter()], constraint=Watcher(None))
    result = check(System([Counter()], constraint=Watcher(())), [], mode=mode)
    assert (result.verdict, result.states) == ("holds", 2)


class Lazy(Counter):
    def step(self, state: Names, input: Any) -> Step | None:
        if isinstance(input, Deliver):
            return Step(Names(state.pid, 9))
        return Step(state, (Send(to, "m") for to in (0, 1)))  # type: ignore[arg-type]


@pytest.mark.parametrize("mode", MODES)
def test_sends_may_come_from_a_generator(mode: Any) -> None:
    result = check(System([Lazy()] * 2), [always("never 9", lambda state: state.at != 9)], mode=mode)
    assert result.verdict == "violated"


class Sender:
    """Sends one of many messages each time, so that many networks are incomparable; the other end needs all."""

    def initial(self, pid: int) -> frozenset[int]:
        return frozenset()

    def inputs(self, state: frozenset[int]) -> Any:
        return range(6)

    def step(self, state: frozenset[int], input: Any) -> Step | None:
        if isinstance(input, Deliver):
            return Step(state | {input.message})
        return Step(state, (Send(1, input),))


class Limited:
    """Allows `sends` inputs in all."""

    def __init__(self, sends: int) -> None:
        self.initial = 0
        self.sends = sends

    def observe(self, ghost: int, pid: int, before: Any, input: Any, step: Step) -> Any:
        if isinstance(input, Deliver):
            return ghost
        return ghost + 1 if ghost < self.sends else FORBID


@pytest.mark.slow
def test_each_of_many_networks_of_one_vector_is_explored() -> None:
    """After 3 of 6 messages there are 20 networks for one vector; each leads somewhere else."""
    system = System([Sender()] * 2, constraint=Limited(3))
    for wanted in (frozenset({0, 1, 2}), frozenset({3, 4, 5}), frozenset({0, 2, 4})):
        assert check(system, [sometimes("gets them", wanted.__eq__)], mode="abstraction").verdict == "holds"


@pytest.mark.parametrize("mode", [*MODES, "bfs"])
@pytest.mark.parametrize(
    "predicate",
    [
        lambda state: (number < 2 for number in [state.at]),
        lambda state: lambda: state.at < 2,
        lambda state: (2).__gt__(str(state.at)),  # type: ignore[operator]
    ],
)
def test_a_predicate_that_answers_something_always_true_is_refused(predicate: Any, mode: Any) -> None:
    for checked in (
        always("small", predicate),
        always_step("small", lambda before, input, step: predicate(step.state)),
    ):
        with pytest.raises(ModelError, match=r"the predicate of 'small' returned .*expected True or False"):
            check(System([Counter()]), [checked], mode=mode)


class Mover:
    """Goes from a to b to c, and knows its pid."""

    def initial(self, pid: int) -> tuple[int, str]:
        return pid, "a"

    def inputs(self, state: tuple[int, str]) -> tuple[str, ...]:
        return () if state[1] == "c" else ("go",)

    def step(self, state: tuple[int, str], input: Any) -> Step:
        return Step((state[0], {"a": "b", "b": "c"}[state[1]]))


@pytest.mark.parametrize("mode", [*MODES, "bfs"])
@pytest.mark.parametrize("pid", range(3))
def test_a_property_that_is_wrongly_declared_symmetric_is_still_judged(pid: int, mode: Any) -> None:
    """Only one of three equivalent steps is explored; the predicate is false for another one."""

    def permute(value: Any, permutation: tuple[int, ...]) -> Any:
        return (permutation[value[0]], value[1]) if isinstance(value, tuple) else value

    system = System([Mover()] * 3, constraint=Limited(2), permute=permute)
    checked = always_step("never leaves b", lambda before, input, step: before != (pid, "b"), symmetric=True)
    assert check(system, [checked], mode=mode).verdict == "violated"
