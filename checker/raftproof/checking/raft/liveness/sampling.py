"""Random runs of a cluster under a lasting fault."""

from collections.abc import Callable
from random import Random
from typing import NamedTuple

from raftimpl.core import types as core
from raftimpl.timers import TimerState
from raftproof.checking.raft.liveness.timed_cluster import Reaction, Servers, TimedCluster, TimedEvent, TimedState

STEADY_TIMEOUTS = 4
"""How many election timeouts writes must stay possible for a run to count as recovered. Each timer can expire twice."""


class SampledRun(NamedTuple):
    """The outcome of a run. Times are in election timeouts since the fault began."""

    first_write: float | None
    """When the first write was committed; None if no write was."""
    recovery: float | None
    """When the last outage ended; None if the outages did not end within the horizon."""
    outages: int
    """How often writes stopped again after they had resumed."""
    servers: Servers
    """The states of the servers at the end of the run."""


def sample_run(
    cluster: TimedCluster,
    start: Servers,
    random: Random,
    horizon_timeouts: float,
    *,
    writes: int = 1,
    steady_timeouts: float = STEADY_TIMEOUTS,
    observe: Callable[[core.ServerState, Reaction], None] | None = None,
) -> SampledRun:
    """Run a cluster until it has recovered, or up to the horizon.

    Args:
        cluster: The rules and the fault.
        start: The state of each server when the fault begins. No message is in flight.
        random: The source of the election timeouts.
        horizon_timeouts: The election timeouts after which a run that has not recovered is given up.
        writes: The number of writes that each leader gets, one in each tick.
        steady_timeouts: For how long writes must remain possible.
        observe: Called with the state of a server before each event, and its reaction.
    """
    driver = cluster.driver
    per_timeout = driver.ticks_per_timeout

    def react(
        server: core.ServerState, timers: TimerState, event: TimedEvent
    ) -> list[tuple[float, Reaction, TimerState]]:
        timers, inputs = driver.run_timers(server, timers, event, random.random(), writes)
        reaction, timers = driver.run_core(server, timers, inputs, random.random())
        if observe:
            observe(server, reaction)
        return [(1.0, reaction, timers)]

    state = TimedState(start, tuple(driver.start(server, random.random()) for server in start))
    resumptions: list[float] = []
    ticks = available_ticks = 0
    while available_ticks or ticks < horizon_timeouts * per_timeout:
        ((_, state),) = cluster.tick(state, react)
        ticks += 1
        available_ticks = available_ticks + 1 if cluster.is_available(state.servers) else 0
        if available_ticks == 1:
            resumptions.append(ticks / per_timeout)
        if available_ticks > steady_timeouts * per_timeout:
            driver.require_pure_timers()
            return SampledRun(resumptions[0], resumptions[-1], len(resumptions) - 1, state.servers)
    driver.require_pure_timers()
    return SampledRun(resumptions[0] if resumptions else None, None, len(resumptions), state.servers)
