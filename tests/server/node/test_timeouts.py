"""The error of a request that times out names what the request was waiting for."""

import asyncio
from collections.abc import Awaitable
from concurrent.futures import Future
from functools import partial
from typing import Any

import pytest

from raftimpl.core.types import ClientRequest
from raftserver.etcd.health_checks import failure_of
from raftserver.etcd.server.node_backend import NodeBackend
from raftserver.etcd.store.machine import StoreMachine
from raftserver.node import OutcomeUnknownError, Reason, Timing
from raftserver.node.driver.pending_requests import IN_QUEUE, Stage
from raftserver.node.driver.timeout_causes import NO_QUORUM, OWN_CAUSES
from tests.server.node.simulated import SMALL, Host, Hosts, Items, StoredItems, on_hosts
from tests.server.node.test_late_retries import send_new

TIMING = Timing(election_timeout=0.3, request_timeout=1.0)
PATIENT = TIMING._replace(election_timeout=1.5)
"""With this timing, a request times out before a node gives up its leader."""


async def cause_of(request: Awaitable[Any]) -> str:
    with pytest.raises(OutcomeUnknownError) as error:
        await request
    assert error.value.reason is Reason.TIMED_OUT
    assert ("quorum" in str(error.value)) == error.value.detail.startswith(NO_QUORUM)
    return error.value.detail


async def cause_at(host: Host) -> str:
    """Return the cause that both a write and a read report."""
    [cause] = set(await asyncio.gather(cause_of(host.propose("x")), cause_of(host.items())))
    return cause


@on_hosts
async def test_a_write_that_waits_for_room_names_the_limit_on_request_ids(hosts: Hosts) -> None:
    [a] = await hosts.begin(Items, limits=SMALL._replace(request_ids=2, extra_request_ids=2), timing=TIMING)
    await send_new(a, *range(4))
    assert "`Limits.extra_request_ids`" in await cause_of(send_new(a, 4))
    assert a.status.is_ready


@on_hosts
async def test_a_write_that_leaves_the_queue_just_before_its_timeout_names_what_has_held_it(hosts: Hosts) -> None:
    a, b = await hosts.begin(Items, Items, timing=TIMING)
    throttle = a.node.driver.throttle
    throttle.admit = lambda *_: False
    write = asyncio.ensure_future(cause_of(a.propose("x")))
    await asyncio.sleep(0.8)
    b.process.pause()
    del throttle.admit
    assert "a new member can catch up" in await write
    assert a.status.pending_commands == 1


@on_hosts
async def test_a_lost_quorum_is_named(hosts: Hosts) -> None:
    a, b = await hosts.begin(Items, Items, timing=TIMING)
    b.kill()
    assert await cause_at(a) == f"{NO_QUORUM}, and this node knows of no leader"


@pytest.mark.parametrize(("leader", "cause"), [(0, "the leader's answer"), (1, NO_QUORUM)])
@on_hosts
async def test_only_the_leader_knows_that_no_quorum_answers(hosts: Hosts, leader: int, cause: str) -> None:
    a, b = await hosts.begin(Items, Items)
    await b.restart(timing=PATIENT)
    await asyncio.sleep(3)
    await hosts.lead(hosts[leader])
    a.process.pause()
    assert cause in await cause_at(b)


@on_hosts
async def test_a_write_that_is_not_held_but_has_too_many_before_it_names_the_queue(hosts: Hosts) -> None:
    limits = SMALL._replace(batch_requests=1, proposed_batches=1, snapshot_entries=10_000)
    a, _ = await hosts.begin(Items, Items, limits=limits, timing=TIMING)
    hosts.network.distance_s = 0.02
    results = await asyncio.gather(*map(a.propose, range(50)), return_exceptions=True)
    assert {error.detail for error in results if error} == {IN_QUEUE}


@on_hosts
async def test_a_hanging_disk_is_named(hosts: Hosts) -> None:
    [a] = await hosts.begin(Items, timing=TIMING)
    a.disk.is_hanging = True
    assert "this node's disk" in await cause_at(a)
    a.disk.heal()


@on_hosts
async def test_a_pause_is_named(hosts: Hosts) -> None:
    [a] = await hosts.begin(Items, timing=TIMING)
    a.disk.before_next_sync = a.process.pause
    write = asyncio.ensure_future(cause_of(a.propose("x")))
    await asyncio.sleep(2)
    a.process.resume()
    assert "its process was paused" in await write


@pytest.mark.parametrize("proposed_batches", [1, 32])
@on_hosts
async def test_a_slow_state_machine_is_named(hosts: Hosts, proposed_batches: int) -> None:
    limits = SMALL._replace(proposed_batches=proposed_batches)
    [a] = await hosts.begin(partial(StoredItems, []), limits=limits, timing=TIMING)
    a.disk.max_machine_call_s = 1_000
    for _ in range(2):
        assert "this node's state machine" in await cause_of(a.propose("x"))
    assert "this node's state machine" in await cause_of(a.items())


@on_hosts
async def test_an_overloaded_leader_is_named_by_its_follower(hosts: Hosts) -> None:
    machines = [partial(StoredItems, []) for _ in range(2)]
    a, b = await hosts.begin(*machines, limits=SMALL._replace(unapplied_commits=1), timing=TIMING)
    a.disk.max_machine_call_s = 1_000
    a.node.resign = partial(asyncio.sleep, 0)
    await b.propose("first")
    assert "of other nodes, which have fallen behind" in await cause_of(b.propose("x"))


@on_hosts
async def test_a_transfer_of_the_leadership_is_named(hosts: Hosts) -> None:
    a, _, c = await hosts.begin(*[Items] * 3, timing=TIMING._replace(election_timeout=0.6, request_timeout=1.1))
    c.kill()
    transfer = asyncio.ensure_future(a.process.call(a.node.transfer_leadership("c")))
    assert "a transfer of the leadership" in await cause_of(a.propose("x"))
    await asyncio.gather(transfer, return_exceptions=True)


@on_hosts
async def test_a_membership_change_names_what_it_waits_for(hosts: Hosts) -> None:
    [a] = await hosts.begin(Items, timing=TIMING)
    a.node.driver._is_stale_change = lambda input: isinstance(input, ClientRequest)  # only reads succeed
    await a.items()
    assert await cause_of(a.process.call(a.node.add_member("http://b:1"))) == NO_QUORUM


@on_hosts
async def test_a_health_probe_does_not_blame_the_quorum_for_a_busy_machine(hosts: Hosts) -> None:
    [a] = await hosts.begin(Items)
    await a.restart(StoreMachine)
    await a.process.call(a.node.read())
    a.node.driver.applier.run_between_entries(iter([Future()]))

    async def probe() -> str | None:
        return await failure_of(NodeBackend(a.node, 0), "linearizable_read")

    assert await a.process.call(probe()) == f"a read has timed out: {OWN_CAUSES[Stage.APPLY]}"
