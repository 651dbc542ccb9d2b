"""The outcome of a write that has timed out or was cancelled becomes final, and a request id makes a retry safe."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

import pytest

from raftimpl.core.types import AppendEntries, ForwardedRequest, Message
from raftserver.etcd.store.requests import Put
from raftserver.node import AlreadyAppliedError, Limits, OutcomeUnknownError
from tests.server.etcd.store.helpers import all_at
from tests.server.node.driver.cluster import TIMING, Nodes, StoreDriver, in_virtual_time, nodes
from tests.server.node.driver.virtual_io import MessageConditions


def versions(node: StoreDriver) -> dict[bytes, int]:
    """Return how often each key was written."""
    return {kv.key: kv.version for kv in all_at(node.machine.store)}


def hold_back(world: Nodes, is_held: Callable[[Message], bool]) -> Callable[[], None]:
    """Keep some messages in the network; return the function that delivers them, and ends this."""
    carry = world.network.send
    held = []

    def send(sender: int, to: int, message: Message, clock: int) -> None:
        if is_held(message):
            held.append((sender, to, message, clock))
        else:
            carry(sender, to, message, clock)

    def deliver() -> None:
        world.network.send = carry
        for each in held:
            carry(*each)

    world.network.send = send
    return deliver


def forwards(key: bytes) -> Callable[[Message], bool]:
    return lambda message: isinstance(message, ForwardedRequest) and key in message.command


async def settled_follower(world: Nodes) -> StoreDriver:
    follower = await world.follower()
    await asyncio.gather(*(node.confirm_read() for node in world.up.values()))
    return follower


async def abandon(node: StoreDriver, key: bytes, how: str) -> None:
    with pytest.raises((OutcomeUnknownError, TimeoutError)):
        await asyncio.wait_for(node.propose(Put(key)), 0.5 if how == "cancel" else None)


@pytest.mark.slow
@pytest.mark.parametrize("how", ["timeout", "cancel"])
@pytest.mark.parametrize("role", ["follower", "leader"])
def test_an_abandoned_write_does_not_return_after_a_partition(role: str, how: str) -> None:
    @in_virtual_time
    async def scenario() -> None:
        async with nodes() as world:
            follower = await settled_follower(world)
            node = follower if role == "follower" else await world.leader()
            world.isolate(node.state.id)
            await abandon(node, b"old", how)
            other = await world.leader(set(world.up) - {node.state.id})
            await other.write(Put(b"new"))
            await asyncio.sleep(30)
            world.heal()
            await asyncio.sleep(10)
            await node.write(Put(b"after"))
            assert versions(node) == {b"new": 1, b"after": 1}

    scenario()


@pytest.mark.parametrize("how", ["timeout", "cancel", "crash"])
def test_a_write_that_a_later_read_has_not_seen_is_never_applied(how: str) -> None:
    @in_virtual_time
    async def scenario() -> None:
        async with nodes() as world:
            node = await settled_follower(world)
            deliver = hold_back(world, forwards(b"late"))
            if how == "crash":
                writing = asyncio.gather(node.propose(Put(b"late")), return_exceptions=True)
                await asyncio.sleep(0.1)
                await world.crash(node.state.id)
                await writing
                node = world.start(node.state.id)
            else:
                await abandon(node, b"late", how)
            await node.confirm_read()
            deliver()
            await asyncio.sleep(1)
            assert [versions(each) for each in world.up.values()] == [{}] * 3

    scenario()


@in_virtual_time
async def test_a_read_waits_for_an_abandoned_write_that_only_the_leader_has() -> None:
    async with nodes() as world:
        await settled_follower(world)
        leader = await world.leader()
        deliver = hold_back(world, lambda message: isinstance(message, AppendEntries) and bool(message.entries))
        await abandon(leader, b"late", "cancel")
        asyncio.get_running_loop().call_later(0.3, deliver)  # heartbeats confirm the read before that
        await leader.confirm_read()
        assert versions(leader) == {b"late": 1}


@in_virtual_time
async def test_the_other_writes_of_abandoned_batches_are_applied_once() -> None:
    """The abandoned batches also take all places for batches."""
    async with nodes(limits=Limits(proposed_batches=2)) as world:
        node = await settled_follower(world)
        hold_back(world, forwards(b"cancelled"))
        kept = []
        for number in range(2):
            cancelled = node.propose(Put(b"cancelled"))
            kept.append(node.propose(Put(b"kept %d" % number)))
            await asyncio.sleep(0.1)
            cancelled.cancel()
        await asyncio.gather(*kept)
        assert versions(node) == {b"kept 0": 1, b"kept 1": 1}


@in_virtual_time
async def test_reads_are_answered_while_clients_keep_cancelling() -> None:
    async def keep_cancelling() -> None:
        while True:
            write = node.propose(Put(b"impatient"))
            await asyncio.sleep(0.01)
            write.cancel()

    async with nodes() as world:
        node = await settled_follower(world)
        world.network.conditions = MessageConditions(min_delay_s=0.02, max_delay_s=0.02)
        cancelling = asyncio.create_task(keep_cancelling())
        await asyncio.sleep(0.1)
        assert await node.measure_read() < TIMING.election_timeout / 2
        cancelling.cancel()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_retries_with_a_request_id_are_applied_once_under_faults(seed: int) -> None:
    async def new_request_id(world: Nodes) -> str:
        while await (node := world.random.choice(list(world.up.values()))).measure_read() is None:
            pass
        return node.issue_request_id()

    async def client(world: Nodes, name: int) -> int:
        """Write some keys, each until it is known to be applied; return the number of attempts."""
        attempts = 0
        for key in (f"{name}/{number}" for number in range(10)):
            request_id = await new_request_id(world)
            with suppress(AlreadyAppliedError):
                while True:
                    attempts += 1
                    node = world.random.choice(list(world.up.values()))
                    with suppress(OutcomeUnknownError, TimeoutError):
                        outcome = node.propose(Put(key.encode()), request_id)
                        await asyncio.wait_for(outcome, world.random.choice((0.01, 0.5)))
                        break
        return attempts

    @in_virtual_time
    async def scenario() -> None:
        async with nodes(limits=Limits(snapshot_entries=5, catch_up_entries=1, retained_entries=1), seed=seed) as world:
            world.network.conditions = MessageConditions(loss=0.1, duplication=0.2, max_delay_s=0.02)
            clients = asyncio.gather(*(client(world, name) for name in range(3)))
            while not clients.done():
                server = world.random.randrange(3)
                await world.crash(server)
                await asyncio.sleep(1)
                world.start(server)
                await asyncio.sleep(2)
            assert sum(await clients) > 40  # for 30 keys
            world.network.conditions = MessageConditions()
            for node in world.up.values():
                while await node.measure_read() is None:
                    pass
                assert list(versions(node).values()) == [1] * 30

    scenario()


@in_virtual_time
async def test_an_own_write_within_a_received_snapshot_is_not_proposed_again() -> None:
    """The node never applies the write's entry, so its next batch would otherwise seem to have overtaken the write."""
    async with nodes(limits=Limits(snapshot_entries=4, catch_up_entries=1, retained_entries=1)) as world:
        follower = await settled_follower(world)
        leader = await world.leader()
        world.network.cut.add((leader.state.id, follower.state.id))
        own = follower.propose(Put(b"own"))
        for _ in range(20):
            await leader.write(Put(b"other"))
        assert leader.state.log.first_index > follower.state.log.last_index + 2
        world.heal()
        await follower.confirm_read()
        await follower.write(Put(b"next"))
        with pytest.raises(OutcomeUnknownError, match="caught up through a snapshot"):
            await own
        assert versions(follower)[b"own"] == 1
