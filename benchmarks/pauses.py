"""Compare rules for a process's own pauses, on whole simulated servers: python -m benchmarks.pauses [RUNS [WORD]].

It prints the evidence for docs/server/design.md, or only the rows that contain WORD. The servers have the default
timing, so a second is one election timeout. Server 0 is the first leader.
"""

import asyncio
import logging
import sys
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager, suppress
from random import Random
from statistics import mean
from typing import NamedTuple
from unittest.mock import patch

from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import CheckQuorum
from raftimpl.description import describe
from raftimpl.timers import Timers, TimerState
from raftproof.checking.raft.mutants.timing import TimersForgettingSilences, TimersRestartedByPause
from raftproof.cli.options import parse_directed_cut
from raftserver.etcd.server.process import Build
from raftserver.etcd.store.requests import Put
from raftserver.node.limits import Timing
from raftserver.torture.etcd import host as simulated
from raftserver.torture.etcd.host import VirtualServer, initial_member_options
from raftserver.torture.simulated.faults import pause_for
from raftserver.torture.simulated.host import NAMES
from raftserver.torture.simulated.network import VirtualListener, VirtualNetwork
from raftserver.torture.simulated.slow_failing_disk import SimulatedDataDir
from raftserver.torture.simulated.virtual_time import run
from raftserver.torture.workload import RefusedError, UnknownOutcomeError

MAX_OUTAGE_S = 50
OBSERVED_S = 10


class IgnoresPauses(Timers):
    """The timers keep running during a pause."""

    def after_pause(self, timers: TimerState, duration: float, draw: float) -> TimerState:
        return timers


class RestartsAfterPause(TimersForgettingSilences, TimersRestartedByPause):
    """The election timeout and CheckQuorum start again after a pause."""


class PostponesByPause(Timers):
    """The election timeout and CheckQuorum are postponed by the length of the pause."""

    def after_pause(self, timers: TimerState, duration: float, draw: float) -> TimerState:
        silences = tuple((peer, max(silence - duration, 0)) for peer, silence in timers.silences)
        election_in = min(timers.election_in + duration, 2 * self.election_timeout)
        return replace(timers, election_in=election_in, silences=silences)


class PostponesStickiness(Timers):
    """In addition to the grace period, a pause does not count as the leader's silence."""

    def elapse(self, timers: TimerState, duration: float) -> TimerState:
        later = super().elapse(timers, duration)
        is_pause = -later.check_in > self.election_timeout / 2
        return replace(later, leader_silence=timers.leader_silence) if is_pause else later


PAUSE_RULES = {
    "None": IgnoresPauses,
    "Restart": RestartsAfterPause,
    "Postpone": PostponesByPause,
    "Grace": Timers,
    "Grace, sticky": PostponesStickiness,
}


class PauseScenario(NamedTuple):
    """Servers that pause for `pause_s` of every `period_s`, and the faults that begin meanwhile."""

    pausing: Sequence[int]
    pause_s: float = 0.7
    period_s: float = 1.0
    in_phase: bool = True
    pre_vote: bool = True
    servers: int = 3
    down: Sequence[int] = ()
    cut: str | None = None
    stale: int | None = None
    """A server that has missed a write."""
    resigns: bool = False
    """Whether the leader steps down when the faults begin."""


ALL = (0, 1, 2)

OUTAGES = {
    "The leader fails; all pause together": PauseScenario(ALL, down=[0]),
    "The leader fails; all pause independently": PauseScenario(ALL, in_phase=False, down=[0]),
    "The leader fails; all pause together, no PreVote": PauseScenario(ALL, pre_vote=False, down=[0]),
    "The leader fails; its only possible successor pauses": PauseScenario([1], down=[0], stale=2),
    "A pausing leader only sends": PauseScenario([0], cut="1>0,2>0"),
    "A candidate only sends; the others pause, no PreVote": PauseScenario(
        [0, 1], pre_vote=False, cut="0>2,1>2", resigns=True
    ),
    "3 of 5 are up; a stale one pauses for 1.4 of every 2": PauseScenario([2], 1.4, 2, servers=5, down=[0, 4], stale=2),
}

DISTURBANCES = {
    "A follower pauses once for 3, no PreVote": PauseScenario([1], 3, 100, pre_vote=False),
    "All pause once for 3": PauseScenario(ALL, 3, 100),
    "The leader pauses once for 0.95": PauseScenario([0], 0.95, 100),
    "All pause independently": PauseScenario(ALL, in_phase=False),
    "All pause together for 1.4 of every 2": PauseScenario(ALL, 1.4, 2),
    "One follower is cut from the leader, and the other pauses": PauseScenario([1], cut="0-2"),
}


async def write(server: VirtualServer) -> None:
    while True:
        with suppress(RefusedError, UnknownOutcomeError):
            await server.call(lambda api: api.write(Put(b"key")))
            return
        await asyncio.sleep(0.05)


async def keep_pausing(server: VirtualServer, scenario: PauseScenario, random: Random) -> None:
    await asyncio.sleep(0 if scenario.in_phase else random.uniform(0, scenario.period_s))
    while True:
        await pause_for(server, scenario.pause_s)
        await asyncio.sleep(scenario.period_s - scenario.pause_s)


@asynccontextmanager
async def disturbed(scenario: PauseScenario, rules: type[Raft], seed: int) -> AsyncIterator[list[VirtualServer]]:
    """Yield the servers at the moment when the scenario's faults begin, with the leader first."""
    random = Random(seed)
    network = VirtualNetwork(random)
    build = Build(directory=SimulatedDataDir, listener=VirtualListener)
    members = initial_member_options(scenario.servers, pre_vote=scenario.pre_vote)
    servers = [VirtualServer(options, build, network, str(seed), describe(rules)) for options in members]
    for server in servers:
        server.start()
    for server in servers:
        await write(server)
    servers.sort(key=lambda server: not (server.latest and server.latest.driver.is_leader))
    await asyncio.sleep(random.random())
    if scenario.stale is not None:
        network.cut = {(servers[0].name, servers[scenario.stale].name)}
        await write(servers[0])
    pauses = [asyncio.create_task(keep_pausing(servers[index], scenario, random)) for index in scenario.pausing]
    await asyncio.sleep(random.uniform(0, 0.9))
    network.cut = {(servers[one].name, servers[other].name) for one, other in parse_directed_cut(scenario.cut, NAMES)}
    for index in scenario.down:
        servers[index].kill(unnoticed_s=MAX_OUTAGE_S)
    if scenario.resigns and servers[0].latest:
        servers[0].latest.driver.enqueue(CheckQuorum())
    yield servers
    for task in pauses:
        task.cancel()
    for server in servers:
        server.kill()
    await asyncio.sleep(1)


def last_term(servers: Sequence[VirtualServer]) -> int:
    return max(server.latest.driver.state.log.last_term for server in servers if server.latest)


async def measure_outage(scenario: PauseScenario, rules: type[Raft], seed: int) -> float:
    """Return the time from the fault until a write succeeds under a new leader."""
    now = asyncio.get_running_loop().time
    async with disturbed(scenario, rules, seed) as servers:
        began, term = now(), last_term(servers)
        with suppress(TimeoutError):
            async with asyncio.timeout(MAX_OUTAGE_S):
                while last_term(servers) == term:
                    await asyncio.sleep(0.01)
                await write(servers[1])
        return now() - began


async def measure_disturbance(scenario: PauseScenario, rules: type[Raft], seed: int) -> float:
    """Return 100 if the leader loses its leadership, and otherwise 0, so that the mean is a percentage."""
    async with disturbed(scenario, rules, seed) as servers:
        term, leader = last_term(servers), servers[0].latest
        await asyncio.sleep(OBSERVED_S)
        return 0 if leader and leader.driver.is_leader and last_term(servers) == term else 100


def print_row(
    name: str, scenario: PauseScenario, measure: Callable[..., Coroutine[None, None, float]], runs: int
) -> None:
    variants = [type("Rules", (Raft,), {"timers": timers}) for timers in PAUSE_RULES.values()]
    means = [mean(run(measure(scenario, rules, seed)) for seed in range(runs)) for rules in variants]
    print(f"| {name} |", *(f"{round(value, 1):g} |" for value in means), flush=True)


def main(runs: str = "20", word: str = "") -> None:
    logging.disable(logging.CRITICAL)
    for title, scenarios, measure in (
        ("Election timeouts until a new leader commits", OUTAGES, measure_outage),
        ("Percentage of runs with a needless election", DISTURBANCES, measure_disturbance),
    ):
        print(f"\n| {title} | {' | '.join(PAUSE_RULES)} |\n|---|{'--:|' * len(PAUSE_RULES)}")
        for name, scenario in scenarios.items():
            if word in name:
                print_row(name, scenario, measure, int(runs))


if __name__ == "__main__":
    with patch.multiple(simulated, TIMING=Timing(), SLOW_MACHINE_PROBABILITY=0):
        main(*sys.argv[1:])
