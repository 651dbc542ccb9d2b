"""Clocks stay within the declared drift, and use all of it."""

from copy import deepcopy
from math import floor
from random import Random

import pytest

from raftproof.judging.adapter.clocks import DriftingClocks


def tick_while_possible(clocks: DriftingClocks, server: str) -> int:
    ticks = 0
    while clocks.may_tick(server):
        clocks.tick(server)
        ticks += 1
    return ticks


@pytest.mark.parametrize("drift", [0, 0.125, 0.25, 0.5, 1])
@pytest.mark.parametrize("election_ticks", [3, 5, 10])
def test_the_documented_lease_is_the_longest_safe_one(drift: float, election_ticks: int) -> None:
    clocks = DriftingClocks(["leader", "follower"], drift)
    leader_ticks = 0
    follower_ticks = tick_while_possible(clocks, "follower")
    while follower_ticks < election_ticks:
        clocks.tick("leader")
        leader_ticks += 1
        follower_ticks += tick_while_possible(clocks, "follower")
    assert leader_ticks == floor((election_ticks - 1) / (1 + drift))


@pytest.mark.parametrize("drift", [0, 0.3])
def test_all_clocks_can_always_tick_in_their_order(drift: float) -> None:
    clocks = DriftingClocks("1234", drift)
    random = Random(1)
    for _ in range(200):
        server = random.choice("1234")
        if server not in clocks.order:
            clocks.restart(server)
        elif random.random() < 0.1:
            clocks.stop(server)
        elif clocks.may_tick(server):
            clocks.tick(server)
        copy = deepcopy(clocks)
        for server in clocks.order:
            assert copy.may_tick(server)
            copy.tick(server)
