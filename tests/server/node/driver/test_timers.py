"""The driver runs the pure timers of `raftimpl.timers`."""

import asyncio

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.timers import Timers, TimerState
from raftserver.node.limits import Limits
from raftserver.torture.simulated.virtual_time import run
from tests.server.node.driver.cluster import Nodes


def test_a_driver_runs_the_timers_that_its_rules_name() -> None:
    class HastyTimers(Timers):
        def start(self, draw: float) -> TimerState:
            return replace(super().start(draw), election_in=0)

    class HastyRaft(Raft):
        timers = HastyTimers

    async def main() -> None:
        world = Nodes(3, Limits(), 0, pre_vote=False)
        world.cluster = HastyRaft(3)
        driver = world.start(0)
        await asyncio.sleep(0.1)
        assert driver.state.role is core.Role.CANDIDATE
        await world.crash(0)

    run(main())
