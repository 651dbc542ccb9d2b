"""Guarantees to the clients of a cluster, with disks and a network in memory."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from itertools import compress

import pytest

from raftimpl.core.types import AppendEntries, ClientRequest, Entry, ForwardedRequest, InvariantViolationError, Role
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.server.node_backend import NodeBackend
from raftserver.etcd.services.cluster_and_maintenance import MaintenanceService
from raftserver.etcd.services.kv import KVService
from raftserver.etcd.services.lease import MAX_RENEWALS, LeaseService
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import (
    Compare,
    CompareResult,
    CompareTarget,
    LeaseGrant,
    Put,
    StoredKeyValue,
    Txn,
    TxnResponse,
)
from raftserver.node.limits import Limits
from raftserver.node.records import Batch
from tests.server.etcd.store.helpers import all_at
from tests.server.node.driver.cluster import Nodes, in_virtual_time, nodes
from tests.server.node.replicas import encode_batch

KEY = b"name"


def contents(world: Nodes, server: int) -> dict[bytes, bytes]:
    return {kv.key: kv.value for kv in all_at(world.up[server].machine.store)}


def backend(world: Nodes, server: int) -> NodeBackend:
    """Return the backend of a server for the API."""
    return world.up[server].backend


def isolate_all(world: Nodes) -> None:
    for server in world.up:
        world.isolate(server)


def holders(world: Nodes, index: int) -> set[int]:
    """Return the servers whose disk contains the log up to an index."""
    return {server for server, disk in world.network.disks.items() if disk.durable.log.last_index >= index}


@in_virtual_time
async def test_a_write_is_acknowledged_when_a_majority_has_stored_it() -> None:
    async with nodes() as world:
        leader = await world.leader()
        follower = await world.follower()
        (third,) = set(world.up) - {leader.state.id, follower.state.id}
        world.isolate(third)
        for node in (leader, follower):
            await node.write(Put(KEY, b"x"))
            assert holders(world, node.replica.applied_index) == {leader.state.id, follower.state.id}
        assert contents(world, third) == {}
        world.heal()
        await world.up[third].confirm_read()
        assert len({node.machine.store.hash() for node in world.up.values()}) == 1


@in_virtual_time
async def test_serializable_reads_are_answered_from_the_local_store() -> None:
    async with nodes() as world:
        behind = await world.follower()
        leader = await world.leader()
        await behind.write(Put(KEY, b"old"))
        world.isolate(behind.state.id)
        await leader.write(Put(KEY, b"new"))
        api = KVService(backend(world, behind.state.id))
        began = asyncio.get_running_loop().time()
        linearizable = asyncio.create_task(api.range(rpc.RangeRequest(key=KEY)))
        local = await api.range(rpc.RangeRequest(key=KEY, serializable=True))
        assert (local.kvs[0].value, local.header.revision) == (b"old", 2)
        assert asyncio.get_running_loop().time() == began
        await asyncio.sleep(1)
        assert not linearizable.done()
        world.heal()
        found = await linearizable
        assert (found.kvs[0].value, found.header.revision) == (b"new", 3)


@in_virtual_time
async def test_losing_one_of_three_servers_loses_no_write() -> None:
    for lost in range(3):
        async with nodes(seed=lost) as world:
            written = {b"key %d" % server: b"%d" % server for server in range(3)}
            for server, (key, value) in enumerate(written.items()):
                await world.up[server].write(Put(key, value))
            for server in range(3):
                await world.crash(server)
            for server in {0, 1, 2} - {lost}:
                world.start(server)
            for server, node in world.up.items():
                await node.confirm_read()
                assert contents(world, server) == written


@in_virtual_time
async def test_one_of_two_conflicting_writes_succeeds() -> None:
    is_absent = Compare(CompareResult.EQUAL, CompareTarget.VERSION, KEY, 0)
    async with nodes() as world:
        values = (b"John", b"Joe", b"Jane")
        writes = [world.up[server].write(Txn((is_absent,), (Put(KEY, value),))) for server, value in enumerate(values)]
        answers = await asyncio.gather(*writes)
        succeeded = [isinstance(answer, TxnResponse) and answer.succeeded for answer in answers]
        (winner,) = compress(values, succeeded)
        for server, node in world.up.items():
            await node.confirm_read()
            assert contents(world, server) == {KEY: winner}


@in_virtual_time
async def test_documents_under_different_keys_are_independent() -> None:
    async with nodes() as world:
        for server, (key, value) in enumerate([(b"a", b"1"), (b"b", b"2"), (b"b", b"3")]):
            await world.up[server].write(Put(key, value))
        for node in world.up.values():
            await node.confirm_read()
            assert all_at(node.machine.store) == (
                StoredKeyValue(b"a", 2, 2, 1, b"1"),
                StoredKeyValue(b"b", 3, 4, 2, b"3"),
            )


@in_virtual_time
async def test_a_duplicated_forwarded_request_is_applied_once() -> None:
    async with nodes() as world:
        follower = await world.follower()
        leader = await world.leader()
        carry = world.network.send

        def twice(sender: int, to: int, message: object, clock: int) -> None:
            for _ in range(1 + isinstance(message, ForwardedRequest)):
                carry(sender, to, message, clock)  # type: ignore[arg-type]

        world.network.send = twice  # type: ignore[method-assign]
        answer = await follower.write(Put(KEY, b"x"))
        await asyncio.sleep(1)
        (batch,) = (command for command in commands(leader.state.log.entries) if KEY in command)
        leader.enqueue(ClientRequest(batch))  # the leader of a later term may append a second copy
        await asyncio.sleep(1)
        assert [*commands(leader.state.log.entries)].count(batch) == 2
        assert answer.revision == 2
        assert [node.machine.store.revision for node in world.up.values()] == [2, 2, 2]


def commands(entries: tuple[Entry, ...]) -> Iterator[bytes]:
    return (entry.command for entry in entries if entry.command is not None)


@in_virtual_time
async def test_without_a_known_leader_requests_time_out() -> None:
    async with nodes() as world:
        isolate_all(world)
        node = world.up[0]
        status = await MaintenanceService(backend(world, 0)).status(rpc.StatusRequest())
        assert (status.leader, list(status.errors)) == (0, ["etcdserver: no leader"])
        for request in (node.write(Put(KEY, b"refused")), node.backend.confirm_read()):
            began = asyncio.get_running_loop().time()
            with pytest.raises(RequestError, match="etcdserver: request timed out"):
                await request
            waited = asyncio.get_running_loop().time() - began
            assert node.timing.request_timeout <= waited <= node.timing.request_timeout + 1
        waiting = asyncio.create_task(node.write(Put(KEY, b"waited")))
        await asyncio.sleep(1)
        assert not waiting.done()
        world.heal()
        assert (await waiting).revision == 2
        assert contents(world, 0) == {KEY: b"waited"}


@in_virtual_time
async def test_a_write_cancelled_before_its_proposal_has_no_effect() -> None:
    async with nodes() as world:
        isolate_all(world)
        writing = asyncio.create_task(world.up[0].write(Put(KEY, b"given up")))
        await asyncio.sleep(1)
        writing.cancel()
        world.heal()
        assert (await world.up[0].write(Put(b"next"))).revision == 2
        assert contents(world, 0) == {b"next": b""}


@in_virtual_time
async def test_a_write_cancelled_after_its_proposal_takes_effect() -> None:
    async with nodes() as world:
        leader = await world.leader()
        asked = [asyncio.create_task(leader.write(Put(KEY, b"x"))), asyncio.create_task(leader.confirm_read())]
        before = leader.state.log.last_index
        while leader.state.log.last_index == before:
            await asyncio.sleep(0.0001)
        assert not any(task.done() for task in asked)
        for task in asked:
            task.cancel()
        assert (await leader.write(Put(b"next"))).revision == 3
        await leader.confirm_read()
        assert contents(world, leader.state.id) == {KEY: b"x", b"next": b""}


@in_virtual_time
async def test_all_servers_skip_invalid_batches() -> None:
    async with nodes() as world:
        leader = await world.leader()
        leader.enqueue(ClientRequest(b"nonsense"))
        assert (await leader.write(Put(KEY))).revision == 2
        assert b"nonsense" in commands(leader.state.log.entries)
        for node in world.up.values():
            await node.confirm_read()
            assert node.machine.store.revision == 2


@in_virtual_time
async def test_a_leader_that_would_overwrite_committed_entries_is_refused() -> None:
    async with nodes() as world:
        follower = await world.follower()
        leader = await world.leader()
        await follower.write(Put(KEY, b"kept"))
        follower.receive(leader.state.id, AppendEntries(99, 0, 0, (Entry(99),)))
        await asyncio.sleep(1)
        [(refusing, refused, reason)] = world.network.refused
        assert (refusing, refused) == (follower.state.id, leader.state.id)
        assert "Committed Entries Stay" in reason
        assert (await leader.write(Put(KEY, b"next"))).revision == 3
        await follower.confirm_read()
        assert contents(world, follower.state.id) == {KEY: b"next"}


@in_virtual_time
async def test_a_second_leader_of_the_same_term_causes_an_election() -> None:
    async with nodes() as world:
        follower = await world.follower()
        leader = await world.leader()
        term = leader.state.current_term
        leader.receive(follower.state.id, AppendEntries(term, 0, 0))
        while leader.state.role is Role.LEADER and leader.state.current_term == term:
            await asyncio.sleep(0.01)
        assert "both leaders" in world.network.refused[0][2]
        assert (await follower.write(Put(KEY))).revision == 2


@in_virtual_time
async def test_a_contradiction_stops_a_server_under_test() -> None:
    async with nodes() as world:
        follower = await world.follower()
        leader = await world.leader()
        await follower.write(Put(KEY, b"kept"))
        follower.stops_at_contradictions = True
        follower.receive(leader.state.id, AppendEntries(99, 0, 0, (Entry(99),)))
        with pytest.raises(InvariantViolationError, match="Committed Entries Stay"):
            await world.tasks[follower.state.id]


@in_virtual_time
async def test_every_server_returns_the_lease_time_of_the_leader() -> None:
    async with nodes() as world:
        leader = await world.leader()
        follower = await world.follower()
        await leader.write(LeaseGrant(id=7, ttl=10))
        await asyncio.sleep(4)
        server = follower.state.id
        await world.crash(server)
        world.start(server)
        await world.up[server].confirm_read()
        seconds_left = [await backend(world, each).remaining_ttl(7) for each in world.up]
        assert all(5 < seconds < 6.1 for seconds in seconds_left)
        assert max(seconds_left) - min(seconds_left) < 0.01


@in_virtual_time
async def test_without_a_leader_the_time_of_a_lease_is_unknown() -> None:
    async with nodes() as world:
        leader = await world.leader()
        follower = await world.follower()
        await leader.write(LeaseGrant(id=7, ttl=100))
        isolate_all(world)
        await asyncio.sleep(5)
        with pytest.raises(RequestError, match="request timed out"):
            await backend(world, follower.state.id).remaining_ttl(7)


@in_virtual_time
async def test_many_renewals_of_one_stream_share_few_entries() -> None:
    """A client renews all its leases on one stream. They must not need a log entry each."""

    async def requests() -> AsyncIterator[rpc.LeaseKeepAliveRequest]:
        for id in ids:
            yield rpc.LeaseKeepAliveRequest(ID=id)

    async with nodes() as world:
        node = await world.follower()
        await node.write(LeaseGrant(7, 100))
        ids = [7, 8, *range(100, 100 + 2 * MAX_RENEWALS), 7]
        before = node.replica.applied_index
        answers = [
            (each.ID, each.TTL) async for each in LeaseService(backend(world, node.state.id)).keep_alive(requests())
        ]
        assert answers == [(id, 100 if id == 7 else 0) for id in ids]
        assert node.replica.applied_index - before < 20


@in_virtual_time
async def test_a_server_exceeds_batch_numbers_forged_in_its_name() -> None:
    """Otherwise all writes of its clients would be treated as repeated."""
    async with nodes() as world:
        follower = await world.follower()
        leader = await world.leader()
        await follower.write(Put(KEY))
        forged = encode_batch(Batch(follower.state.id, 2**32, 2**60, (Put(b"forged"),)))
        leader.enqueue(ClientRequest(forged))
        await leader.write(Put(b"after"))
        assert (await follower.write(Put(KEY, b"1"))).revision == 5
        await world.crash(follower.state.id)
        again = world.start(follower.state.id)
        assert (await again.write(Put(KEY, b"2"))).revision == 6


@in_virtual_time
async def test_a_request_forwarded_for_another_server_is_refused() -> None:
    async with nodes() as world:
        follower = await world.follower()
        leader = await world.leader()
        [other] = set(world.up) - {follower.state.id, leader.state.id}
        for command, reason in (
            (encode_batch(Batch(other, 1, 9, (Put(KEY),))), "claims to be from server"),
            (b"nonsense", "invalid batch"),
        ):
            leader.receive(follower.state.id, ForwardedRequest(leader.state.current_term, command))
            await asyncio.sleep(0.1)
            assert reason in world.network.refused[-1][2]
        assert (await world.up[other].write(Put(KEY))).revision == 2


@in_virtual_time
async def test_messages_wait_while_the_input_queue_is_full() -> None:
    async with nodes(limits=Limits(input_bytes=1_000)) as world:
        follower = await world.follower()
        leader = await world.leader()
        request = ForwardedRequest(1, bytes(600))
        leader.receive(follower.state.id, request)
        assert leader.has_capacity
        leader.receive(follower.state.id, request)
        assert not leader.has_capacity
        await asyncio.sleep(0.1)
        assert leader.has_capacity


@in_virtual_time
async def test_a_commit_index_is_recorded_only_after_its_entries_are_durable() -> None:
    """After a crash in between, the log would end before the commit index, and be refused as an old copy."""
    async with nodes() as world:
        follower = await world.follower()
        leader = await world.leader()
        disk = world.network.disks[follower.state.id]
        recorded_and_durable = []
        disk.record_commit = lambda index: recorded_and_durable.append((index, disk.durable.log.last_index))
        world.isolate(follower.state.id)
        await leader.write(Put(b"missed"))
        world.heal()  # the entry and its commit now arrive in one message
        await follower.confirm_read()
        assert recorded_and_durable
        assert all(recorded <= durable for recorded, durable in recorded_and_durable)
