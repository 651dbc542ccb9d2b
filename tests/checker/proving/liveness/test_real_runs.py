"""Real drivers and timers in virtual time meet the assumptions. So their runs are a model of all premises together."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import cache, partial
from itertools import product
from random import Random

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.timers import Timers, TimerState
from raftproof.proving.liveness import assumptions
from raftproof.proving.liveness.argument import election, invariants, leadership, requests
from raftproof.proving.liveness.logic import RUN, RunFact, fact_of
from raftproof.proving.liveness.step_lemmas import STEP_LEMMAS
from raftserver.etcd.store.requests import Put
from raftserver.node import RequestFailedError
from raftserver.node.driver.timers import LoopTimers
from raftserver.node.limits import Limits
from raftserver.torture.simulated.virtual_time import run
from tests.checker.proving.liveness.recorded_run import DELAY, HEARTBEAT_INTERVAL, MS, RecordedRun
from tests.server.node.driver.cluster import TIMING, Nodes
from tests.server.node.driver.virtual_io import MessageConditions
from tests.support.sizes import sized

SAMPLES = 150


async def use(world: Nodes, recording: RecordedRun, seconds: int) -> None:
    """Write and read at each server, twice a second."""

    async def try_it(request: Awaitable[object]) -> None:
        with suppress(RequestFailedError):
            await request

    async with asyncio.TaskGroup() as group:
        for _ in range(2 * seconds):
            for driver in world.up.values():
                group.create_task(try_it(driver.write(Put(b"key", b"value"))))
                group.create_task(try_it(driver.confirm_read()))
            await recording.wait(0.5)


async def leader_fails(world: Nodes, recording: RecordedRun) -> None:
    """Messages get lost, and a follower misses entries that are compacted. Then the leader fails."""
    world.network.conditions = MessageConditions(loss=0.1, duplication=0.1)
    follower = (await world.follower()).state.id
    await recording.wait(0.05)  # for its fsync: the recording cannot take back a step that a crash undoes
    await world.crash(follower)
    await use(world, recording, seconds=2)
    recording.restart(follower)
    await world.crash((await world.leader()).state.id)
    world.network.conditions = MessageConditions(duplication=0.1)
    await recording.stabilize()
    await use(world, recording, seconds=5)


async def followers_fail(world: Nodes, recording: RecordedRun) -> None:
    leader = await world.leader()
    for server in set(world.up) - {leader.state.id}:
        await world.crash(server)
    await recording.stabilize()
    await recording.wait(3)


async def follower_has_a_later_term(world: Nodes, recording: RecordedRun) -> None:
    """Without PreVote, a follower that is cut off gets to a later term. It returns when the leader has failed.

    It draws a long timeout, and the server with the better log two short ones.
    """
    stale = await world.follower()
    world.isolate(stale.state.id)
    await recording.wait(7)
    leader = await world.leader()
    await leader.write(Put(b"key", b"value"))
    await world.crash(leader.state.id)
    await recording.wait(1.1)
    world.heal()
    for driver in world.up.values():
        now, timers = driver._timers._present()
        driver._timers._latest = now, replace(timers, election_in=1.9 if driver is stale else 0.2)
        if driver is not stale:
            driver._timers._draw = lambda: 0.1
    await recording.stabilize()
    await recording.wait(4)


@cache
def recorded(scenario: Callable[[Nodes, RecordedRun], Awaitable[None]], seed: int) -> RecordedRun:
    async def main() -> RecordedRun:
        world = Nodes(
            3, Limits(snapshot_entries=4, catch_up_entries=1, retained_entries=0), seed, pre_vote=seed % 2 == 1
        )
        recording = RecordedRun(world)
        await scenario(world, recording)
        for driver in world.up.values():
            driver.stop()
        await asyncio.gather(*world.tasks.values())
        return recording

    return run(main())


def cases_of(fact: RunFact, recording: RecordedRun) -> Iterator[tuple[int, ...]]:
    """Yield values for the parameters. Each kind of input is as likely; rare ones are tried with all earlier steps."""
    random = Random(0)
    steps_by_kind: dict[int, list[int]] = {}
    for k, step in enumerate(recording.steps):
        steps_by_kind.setdefault(step.input.kind, []).append(k)
    names = [str(variable) for _, variable in fact.variables]
    if fact in assumptions.TIMERS.facts and names[:2] == ["j", "k"]:
        for k, step in enumerate(recording.steps):
            if isinstance(step.input.content, core.ElectionTimeout | core.VoteRequest | core.CheckQuorum):
                yield from product(range(k), [k], *[recording.servers] * (len(names) - 2))
        return
    for _ in range(SAMPLES):
        k = random.choice(random.choice(list(steps_by_kind.values())))
        step = recording.steps[k]
        numbers = (step.after.last_index, step.after.commit_index, step.after.read_round, step.input.request_id)
        choices = {"server": recording.servers, "number": numbers}
        yield tuple(
            step.time if name == "t" else random.choice(choices.get(kind, (k,)))
            for name, (kind, _) in zip(names, fact.variables, strict=True)
        )


def broken(recording: RecordedRun, facts: list[RunFact]) -> dict[str, tuple[int, ...]]:
    violations = {fact.name: recording.violations(fact, cases_of(fact, recording)) for fact in facts}
    return {name: cases[0] for name, cases in violations.items() if cases}


SEEDS = sized([1], plus=[*range(2, 7)])


@pytest.mark.parametrize("seed", SEEDS)
def test_a_run_meets_the_assumptions(seed: int) -> None:
    facts = [fact for assumption in assumptions.ASSUMPTIONS for fact in assumption.facts]
    assert broken(recorded(leader_fails, seed), [*RUN, *facts]) == {}


@pytest.mark.parametrize("seed", SEEDS)
def test_it_satisfies_the_step_lemmas_and_the_statements(seed: int) -> None:
    statements = [
        each
        for each in vars(invariants).values()
        if isinstance(each, RunFact) and "statements" in each.function.__module__
    ]
    assert broken(recorded(leader_fails, seed), [*map(fact_of, STEP_LEMMAS), *statements]) == {}


def test_the_timers_meet_their_assumptions_without_a_quorum() -> None:
    recording = recorded(followers_fail, 1)
    assert any(isinstance(step.given, core.CheckQuorum) for step in recording.steps)
    assert broken(recording, assumptions.TIMERS.facts) == {}


def test_the_theorems_are_about_something() -> None:
    """The run has an undisturbed election, and writes and reads of which the theorems speak."""
    recording = recorded(leader_fails, 1)

    def steps_with(premise: Callable[..., object], kind: type) -> list[int]:
        return [
            k for k, step in enumerate(recording.steps) if isinstance(step.given, kind) and recording.value(premise, k)
        ]

    assert steps_with(election.is_informed, core.ElectionTimeout)
    assert steps_with(leadership.is_unopposed_winner, core.ElectionTimeout)
    writes, reads = (
        steps_with(partial(requests.is_request, kinds=each), each) for each in (core.ClientRequest, core.ReadRequest)
    )
    assert {recording.steps[k].actor for k in writes} == {recording.steps[k].actor for k in reads} == recording.live
    assert all(recording.holds(requests.writes_are_applied, k, server) for k in writes for server in recording.live)
    assert all(recording.holds(requests.reads_are_answered, k) for k in reads)


def test_a_candidate_is_lucky_with_its_second_timeout() -> None:
    """A run in which a leader lasts needs no luck. So this looks at the conclusion of that assumption."""
    recording = recorded(follower_has_a_later_term, 2)
    later = range(recording.stabilization, len(recording.steps))
    first, second = (k for k in later if isinstance(recording.steps[k].given, core.ElectionTimeout))
    assert recording.value(assumptions.is_lucky, first)
    assert [recording.value(leadership.is_unopposed_winner, k) for k in (first, second)] == [False, True]


@pytest.mark.slow
def test_a_timer_that_expires_too_early_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    def reset_to_half(_: Timers, timers: TimerState, draw: float) -> TimerState:
        return replace(timers, election_in=0.4 + 0.2 * draw)

    monkeypatch.setattr(Timers, "reset_election", reset_to_half)
    assert broken(recorded.__wrapped__(followers_fail, 1), assumptions.TIMERS.facts).keys() == {"resets_delay_timeouts"}


@pytest.mark.parametrize(("servers", "seconds"), sized([(2, 1_000)], plus=[(3, 10_000)]))
def test_random_timeouts_give_each_server_two_undisturbed_ones(servers: int, seconds: int) -> None:
    """This is the worst case: no message resets a timer."""
    timeouts: list[tuple[float, int]] = []

    async def main() -> None:
        loop = asyncio.get_running_loop()
        for server in range(servers):

            def note(_: core.Input, server: int = server) -> None:
                timeouts.append((loop.time(), server))

            rules = Raft(servers)
            LoopTimers(
                loop, TIMING, rules, rules.start(server), Random(server), note, lambda: None, pytest.fail
            ).start()
        await asyncio.sleep(seconds)

    run(main())
    before, after = 4 * DELAY / (1_000 * MS), (2 * HEARTBEAT_INTERVAL + 6 * DELAY) / (1_000 * MS)
    lucky = Counter(
        first[1]
        for earlier, first, second, later in zip(timeouts, timeouts[1:], timeouts[2:], timeouts[3:], strict=False)
        if first[1] == second[1] and first[0] - earlier[0] > before and later[0] - second[0] > after
    )
    assert lucky.keys() == set(range(servers))
