"""Random walks: they follow the model, repeat by seed, and shrink counterexamples."""

import os
import subprocess
import sys
from collections.abc import Callable
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from examples.two_phase_commit import PROPERTIES as COMMIT_PROPERTIES
from examples.two_phase_commit import two_phase_commit
from raftproof import (
    DEFER,
    Deliver,
    Network,
    Send,
    Step,
    System,
    always,
    always_step,
    check,
    eventually,
    simulate,
    sometimes,
)
from raftproof.checking.engine import Event, Faults, shrinking
from raftproof.checking.engine.counterexamples import counterexample, execute, first_violation
from raftproof.checking.engine.execution import Execution, kind_of
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.reference_search import ReferenceSearch
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.shrinking import shrink_behaviour
from raftproof.checking.engine.simulation.scheduler import Scheduler
from raftproof.checking.engine.simulation.walks import RandomWalk
from raftproof.common.errors import UsageError
from raftproof.common.randomness import Rng, seed_of_walk
from raftproof.common.resource_limits import SearchLimits
from raftproof.model import Property
from tests.support.models import tables
from tests.support.models.token_ring import PROPERTIES, TOKEN_RETURNS, token_ring
from tests.support.sizes import sized

NETWORKS = st.sampled_from(list(Network)).flatmap(tables.systems)
SEEDS = st.integers(0, 2**32)
ONLY_STARTS = System([tables.TableProcess({(0, "m0"): DEFER}, 2, first=(("others", "m0"),))] * 2)
"""Its only steps are those of the start, which `check` judges before the search."""


def walk_of(system: System, seed: int, steps: int, properties: Any = (), faults: Faults | None = None) -> RandomWalk:
    walk = RandomWalk(Semantics(system), properties, seed, faults or Faults(partitions=0.2), {})
    while len(walk.events) < steps and walk.broken is None and not walk.is_at_its_end:
        walk.step()
    return walk


@settings(max_examples=sized(20, 200))
@given(NETWORKS, SEEDS)
def test_every_step_of_a_walk_is_a_step_of_the_system(system: System, seed: int) -> None:
    """Executed as the explorers execute it, a walk goes through the same states."""
    walk = RandomWalk(Semantics(system), [], seed, Faults(partitions=0.2), {})
    states = []
    while len(walk.events) < 40 and not walk.is_at_its_end:
        before = len(walk.events)
        walk.step()
        if len(walk.events) > before:
            states.append(walk.execution.state())
    executed = execute(Semantics(system), walk.events)
    assert executed is not None
    assert [successor.state for successor in executed] == states


@pytest.mark.slow
@settings(max_examples=sized(20, 200))
@given(NETWORKS, SEEDS)
def test_a_walk_visits_only_reachable_states(system: System, seed: int) -> None:
    reference = ReferenceSearch(system, [], SearchOptions(SearchLimits(max_states=2_000)))
    reference.run()
    if reference.limit is not None:
        return
    walk = walk_of(system, seed, steps=0)
    for _ in range(40):
        assert walk.execution.state() in reference.parents
        walk.step()


@pytest.mark.slow
@settings(max_examples=sized(20, 200))
@given(NETWORKS, tables.properties(), SEEDS)
@example(ONLY_STARTS, [always_step("no step", lambda before, given, step: False)], 0)
def test_the_counterexample_of_a_walk_is_valid_and_minimal(
    system: System, properties: list[Property], seed: int
) -> None:
    """It can be executed, it violates what it says, no event can be omitted; and the reference finds one as well."""
    result = simulate(system, properties, seed=seed, steps=60, walks=3)
    found = result.counterexample
    assert (result.verdict == "violated") == (found is not None)
    if found is None:
        return
    executed = execute(Semantics(system), found.events)
    assert executed is not None
    assert tuple(s.state for s in executed) == found.states[1:]
    relevant = [checked for checked in properties if checked.name == found.violated]
    assert first_violation(Semantics(system), relevant, executed) == (found.length, found.violated)
    for position in range(found.length):
        shorter = execute(Semantics(system), [*found.events[:position], *found.events[position + 1 :]])
        assert shorter is None or first_violation(Semantics(system), relevant, shorter) is None
    reference = check(system, relevant, mode="reference", max_states=4_000)
    assert reference.limit is not None or reference.counterexample is not None


@settings(max_examples=sized(10, 100))
@given(NETWORKS, st.lists(st.tuples(st.integers(0, 99), st.booleans()), max_size=25))
def test_an_execution_takes_the_same_steps_as_the_semantics(system: System, choices: list[tuple[int, bool]]) -> None:
    """In place or as plain values: the same events are possible and lead to the same states."""
    semantics = Semantics(system)
    run = Execution(Semantics(system))
    state = semantics.initial()
    for choice, is_lost in choices:
        possible = [successor.event for successor in semantics.successors(state)]
        if not possible:
            return
        event = possible[choice % len(possible)]
        for tried in (event._replace(lost=is_lost), event):
            successor = next((other for other in semantics.successors(state) if other.event == tried), None)
            taken = run.take(tried)
            assert (successor is None) == (taken is None)
            if successor is None or taken is None:
                continue
            assert successor.state is not None
            assert taken.changed or successor.state == state
            state = successor.state
            assert run.state() == state


def test_the_same_seed_gives_the_same_walk() -> None:
    system = two_phase_commit(3)
    assert walk_of(system, 7, 300).events == walk_of(system, 7, 300).events
    assert walk_of(system, 7, 300).events != walk_of(system, 8, 300).events


def test_each_walk_can_be_repeated_alone() -> None:
    system = two_phase_commit(2, needed=1)
    properties = COMMIT_PROPERTIES
    for seed in range(20):
        found = simulate(system, properties, seed=seed, steps=12, walks=30)
        if found.walk is not None and found.walk > 1:
            break
    assert found.walk is not None
    assert found.walk > 1
    assert found.walk_seed == seed_of_walk(seed, found.walk - 1)
    alone = simulate(system, properties, seed=found.walk_seed, steps=12, walks=1)
    assert alone.counterexample == found.counterexample
    assert alone.found_after == found.found_after


PRINT_A_WALK = """
from raftproof.checking.engine.simulation.scheduler import Faults
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.simulation.walks import RandomWalk
from raftproof.checking.raft import Bounds, raft_system
walk = RandomWalk(Semantics(raft_system(Bounds(servers=5, terms=9, writes=9, crashes=9))), [], 5, Faults(), {})
for _ in range(400):
    walk.step()
print(walk.events)
"""


@pytest.mark.slow
def test_a_walk_does_not_depend_on_hashes() -> None:
    printed = {
        subprocess.run(
            [sys.executable, "-c", PRINT_A_WALK],
            capture_output=True,
            text=True,
            check=True,
            env={**os.environ, "PYTHONHASHSEED": seed},
        ).stdout
        for seed in ("1", "2", "3")
    }
    assert len(printed) == 1
    assert len(printed.pop()) > 10_000


def test_the_dice_are_the_same_everywhere() -> None:
    """Numbers written down once: a change would give every seed another walk."""
    rng = Rng(1)
    assert [rng.below(100) for _ in range(8)] == [13, 84, 76, 25, 49, 44, 65, 78]
    assert [rng.weighted([1, 0, 3]) for _ in range(8)] == [0, 0, 2, 2, 2, 0, 2, 2]
    assert seed_of_walk(1, 0) == 1
    assert seed_of_walk(1, 1) == 624_792_847


# Faults


def chat(processes: int, network: Network = Network.DUPLICATING, lossy: bool = True) -> System:
    """Processes that number what they say to all others, forever."""

    class Chatter:
        def initial(self, pid: int) -> tuple[int, int]:
            return (pid, 0)

        def inputs(self, state: tuple[int, int]) -> list[str]:
            return ["say"]

        def step(self, state: tuple[int, int], input: Any) -> Step:
            pid, said = state
            if isinstance(input, Deliver):
                return Step(state)
            others = (other for other in range(processes) if other != pid)
            return Step((pid, said + 1), tuple(Send(other, said + 1) for other in others))

    return System([Chatter()] * processes, network, lossy)


def deliveries(walk: RandomWalk) -> list[Event]:
    return [event for event in walk.events if event.envelope is not None and not event.lost]


def walks(system: System, faults: Faults) -> list[RandomWalk]:
    return [walk_of(system, seed, 1_000, faults=faults) for seed in range(sized(5, 30))]


def unheard(walk: RandomWalk, processes: int) -> int:
    """Return how many messages never arrived."""
    said = sum(event.envelope is None for event in walk.events) * (processes - 1)
    return said - len({event.envelope for event in deliveries(walk)})


@pytest.mark.slow
def test_messages_arrive_are_lost_repeated_and_reordered() -> None:
    calm = walks(chat(3), Faults(0, 0, 0))
    assert all(len(set(deliveries(walk))) == len(deliveries(walk)) for walk in calm)
    assert max(unheard(walk, 3) for walk in calm if len(deliveries(walk)) > 550) < 100
    lossy = walks(chat(3), Faults(loss=1, repeats=0, partitions=0))
    assert min(len(deliveries(walk)) for walk in lossy) == 0
    repeating = walks(chat(3), Faults(loss=0, repeats=1, partitions=0))
    assert any(len(set(deliveries(walk))) < len(deliveries(walk)) / 2 for walk in repeating)
    heard = [event.input.message for event in deliveries(calm[0]) if event[0] == 0 and event.input.sender == 1]  # type: ignore[union-attr]
    assert heard != sorted(heard)  # type: ignore[type-var]


@pytest.mark.slow
@pytest.mark.parametrize("network", [Network.UNORDERED, Network.FIFO])
def test_on_other_networks_a_loss_is_an_event_and_nothing_is_repeated(network: Network) -> None:
    for lossy in (True, False):
        found = walks(chat(3, network, lossy), Faults(loss=1, repeats=1, partitions=0.5))
        assert any(event.lost for walk in found for event in walk.events) is lossy
        for walk in found:
            assert len(set(deliveries(walk))) == len(deliveries(walk))


def test_nothing_crosses_a_partition() -> None:
    system = chat(4)
    run = Execution(Semantics(system))
    scheduler = Scheduler(system, run, 1, Faults(), {})
    scheduler._side = [True, True, False, False]
    scheduler._heals_at = 500
    crossing = []
    for now in range(1_000):
        taken = scheduler.take()
        assert taken is not None
        envelope = taken.move.event.envelope
        if envelope is not None and {envelope.to, envelope.sender} not in ({0, 1}, {2, 3}):
            crossing.append(now)
    assert crossing
    assert min(crossing) >= 499


@pytest.mark.slow
def test_partitions_come_and_go() -> None:
    spans = set()
    for seed in range(30):
        run = Execution(Semantics(chat(4)))
        scheduler = Scheduler(chat(4), run, seed, Faults(partitions=0.05), {})
        split = []
        for _ in range(600):
            scheduler.take()
            split.append(scheduler._side is not None)
        spans.add((any(split), all(split[-1:])))
    assert {any_split for any_split, _ in spans} == {True, False}
    assert (True, False) in spans


# Inputs


@pytest.mark.slow
def test_inputs_are_drawn_by_kind() -> None:
    """A kind of two hundred inputs is no likelier than a kind of one; numbered ones that need their order go on."""

    class Numbered:
        def initial(self, pid: int) -> tuple[int, int]:
            return (0, 0)

        def inputs(self, state: Any) -> list[Any]:
            return [*(("number", n) for n in range(200)), "other"]

        def step(self, state: tuple[int, int], input: Any) -> Step | None:
            done, others = state
            if input == "other":
                return Step((done, others + 1))
            return Step((done + 1, others)) if input[1] == done else None

    system = System([Numbered()])
    ends = [walk_of(system, seed, 500).execution.processes[0] for seed in range(4)]
    assert sum(done for done, _ in ends) > 400  # type: ignore[misc]
    assert sum(others for _, others in ends) > 400  # type: ignore[misc]


@pytest.mark.parametrize(
    ("input", "kind"),
    [("go", "go"), (("lend", 1), "lend"), (7, int), ((), tuple), (Event(0, "x"), Event), ((("a", 1), 2), "a")],
)
def test_the_kind_of_an_input(input: Any, kind: Any) -> None:
    assert kind_of(input) == kind


def test_rates_are_kept() -> None:
    class Two:
        def initial(self, pid: int) -> tuple[int, int]:
            return (0, 0)

        def inputs(self, state: Any) -> list[str]:
            return ["rare", "often"]

        def step(self, state: tuple[int, int], input: Any) -> Step:
            rare, often = state
            return Step((rare + 1, often) if input == "rare" else (rare, often + 1))

    statistics = simulate(
        System([Two()]),
        [],
        seed=1,
        steps=500,
        walks=10,
        rates={"rare": 0.01},
        measure=lambda state: dict(zip(("rare", "often"), state.processes[0], strict=True)),  # type: ignore[arg-type]
    ).statistics
    assert 0 < statistics["rare"].total < statistics["often"].total / 10
    assert statistics["often"].greatest <= 500


# End of a walk


def test_a_walk_that_has_nothing_left_to_do_ends() -> None:
    found = simulate(two_phase_commit(2), COMMIT_PROPERTIES, seed=1, steps=100_000, walks=10)
    assert (found.verdict, found.walks, found.ended_early) == ("not violated", 10, 10)
    assert found.steps < 10_000
    met = {checked.name: checked.walks for checked in found.properties if checked.verdict == "met"}
    assert set(met) <= {"All commit", "All abort"}
    assert all(0 < walks <= 10 for walks in met.values())


def test_an_unreached_situation_is_reported() -> None:
    found = simulate(chat(2), [sometimes("never", lambda state: False)], seed=1, steps=50, walks=2)
    assert [(p.name, p.verdict, p.walks) for p in found.properties] == [("never", "never met", 0)]
    assert found.verdict == "not violated"


def test_time_is_a_limit() -> None:
    found = simulate(chat(3), [], seed=1, steps=10**9, walks=10, max_seconds=0.3)
    assert (found.verdict, str(found.limit), found.walks) == ("not violated", "max_seconds=0.3", 1)
    assert found.steps > 100
    assert simulate(chat(3), [], seed=1, max_seconds=0).verdict == "inconclusive"


def interrupt(*_: Any) -> bool:
    raise KeyboardInterrupt


def test_ctrl_c_ends_the_walks_with_the_statistics_so_far(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.modules["raftproof.common.resource_limits"], "PROGRESS_SECONDS", 0.0)
    seen = []

    def progress(statistics: Any) -> None:
        seen.append(statistics)
        if len(seen) == 5:
            raise KeyboardInterrupt

    found = simulate(chat(3), [], seed=1, steps=1_000, walks=10, progress=progress)
    assert (found.verdict, str(found.limit)) == ("inconclusive", "interrupted")
    assert found.steps == seen[-1].states > 0
    assert [statistics.depth for statistics in seen] == sorted(statistics.depth for statistics in seen)


def test_ctrl_c_while_a_violation_is_shrunk_keeps_the_shortest_so_far(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shrinking, "shrink", interrupt)
    properties = [always("few", lambda state: state[1] < 5)]
    found = simulate(chat(3), properties, seed=1, steps=1_000)
    assert found.verdict == "violated"
    assert found.counterexample is not None
    assert found.counterexample.length > 5
    monkeypatch.setattr(shrinking.SequenceShrinker, "violating", interrupt)
    found = simulate(chat(3), properties, seed=1, steps=1_000)
    assert (found.verdict, str(found.limit), found.counterexample) == ("violated", "interrupted", None)


def test_a_step_that_raises_is_a_violation() -> None:
    class Fragile:
        def initial(self, pid: int) -> int:
            return 0

        def inputs(self, state: int) -> list[str]:
            return ["go", "stay"]

        def step(self, state: int, input: Any) -> Step:
            if state == 3:
                raise ArithmeticError("too many")
            return Step(state + (input == "go"))

    found = simulate(System([Fragile()]), [], seed=1, steps=100)
    assert found.counterexample is not None
    assert (found.counterexample.violated, found.counterexample.error) == ("No Exception", "ArithmeticError: too many")
    assert found.counterexample.length == 4
    assert [(p.name, p.verdict) for p in found.properties] == [("No Exception", "violated")]


def test_an_initial_state_may_be_at_fault() -> None:
    found = simulate(chat(2), [always("none", lambda state: False)], seed=1)
    assert found.counterexample is not None
    assert (found.counterexample.length, found.steps) == (0, 0)


@pytest.mark.parametrize(
    ("request_", "text"),
    [
        (lambda: simulate(chat(2), [], seed=-1), "seed must be a whole number, at least 0, not -1"),
        (lambda: simulate(chat(2), [], seed=1, steps=0), "steps must be a whole number, at least 1"),
        (lambda: simulate(chat(2), [], seed=1, walks=0), "walks must be a whole number, at least 1"),
        (lambda: simulate(chat(2), [], seed=1.5), "invalid seed 1.5"),  # type: ignore[arg-type]
        (lambda: simulate(chat(2), [], seed=1, max_seconds=-1), "max_seconds must be at least 0"),
        (lambda: simulate(chat(2), [PROPERTIES[0], PROPERTIES[0]], seed=1), "the same name"),
        (lambda: simulate(token_ring(2, Network.FIFO, False), [TOKEN_RETURNS], seed=1), "liveness.; use check"),
        (lambda: simulate(chat(2), [eventually("x", lambda s: True)], seed=1), "cannot decide 'x'"),
        (lambda: Faults(loss=2), "loss must be a probability from 0 to 1, not 2"),
    ],
)
def test_an_invalid_simulation_raises_usage_error(request_: Callable[[], Any], text: str) -> None:
    with pytest.raises(UsageError, match=text):
        request_()


# Shrinking


@pytest.mark.slow
def test_a_long_walk_is_shrunk_in_few_executions() -> None:
    """Thousands of events, of which twenty matter."""
    properties = [always("few", lambda states, ghost: states[0][1] + states[3][1] < 20, over="cluster")]
    system = chat(4)
    events = [event for event in walk_of(system, 3, 6_000).events if event.pid in (1, 2) or event.envelope]
    events += [Event(0, "say")] * 20
    with patch.object(Execution, "take", autospec=True, side_effect=Execution.take) as take:
        short = shrink_behaviour(Semantics(system), properties, "few", events)
    assert len(short) == 20
    assert counterexample(Semantics(system), "few", short).length == 20
    assert len(events) < take.call_count < 5 * len(events)


def test_an_event_that_is_no_longer_possible_is_replaced_by_its_like() -> None:
    """The count goes round ten times before the second process hears of it: nine of the rounds are not needed."""

    class Clock:
        def initial(self, pid: int) -> int:
            return 0

        def inputs(self, state: int) -> list[tuple[str, int]]:
            return [("tick", number) for number in range(50)]

        def step(self, state: int, input: Any) -> Step | None:
            if isinstance(input, Deliver):
                return Step(state + 100)
            return Step(state + 1, (Send(1, state + 1),)) if input[1] == state else None

    system = System([Clock(), Clock()])
    events = [Event(0, ("tick", number)) for number in range(40)] + [Event(1, Deliver(0, 40))]
    properties = [always("unheard", lambda state: state < 100)]
    assert shrink_behaviour(Semantics(system), properties, "unheard", events) == [
        Event(0, ("tick", 0)),
        Event(1, Deliver(0, 1)),
    ]


def test_an_event_is_omitted_also_where_replacing_a_later_one_would_lose_the_violation() -> None:
    """Without the flip, process 0 says "no" where it said "yes". But its "yes" from the start is still there."""

    class Flipper:
        def initial(self, pid: int) -> Step:
            return Step("no", (Send(1, "yes"),)) if pid == 0 else Step("waiting")

        def inputs(self, state: str) -> list[str]:
            return ["flip", "say"] if state in ("no", "yes") else []

        def step(self, state: str, input: Any) -> Step:
            if isinstance(input, Deliver):
                return Step(f"heard {input.message}")
            return Step("yes") if input == "flip" else Step("said", (Send(1, state),))

    semantics = Semantics(System([Flipper(), Flipper()]))
    properties = [always("not both", lambda states, ghost: states != ("said", "heard yes"), over="cluster")]
    flip, say, hear = Event(0, "flip"), Event(0, "say"), Event(1, Deliver(0, "yes"))
    assert shrink_behaviour(semantics, properties, "not both", [flip, say, hear]) == [say, hear]
