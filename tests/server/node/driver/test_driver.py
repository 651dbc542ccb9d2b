"""Nodes with a disk and a network in memory."""

import asyncio
from statistics import median
from unittest.mock import Mock, patch

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.core.types import AppendEntries, AppendEntriesResponse, RequestVoteResponse, Role
from raftserver.etcd.server.lease_expiry import MIN_STALE_DEADLINES, Lessor
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import (
    DeleteRange,
    LeaseExpire,
    LeaseGrant,
    LeaseKeepAlive,
    LeaseResponse,
    LeaseRevoke,
    Put,
    PutResponse,
    Range,
    RangeResponse,
)
from raftserver.etcd.store.store import Store
from raftserver.node import RequestFailedError
from raftserver.node.driver.driver import Driver
from raftserver.node.errors import DiskError
from raftserver.node.limits import Limits
from raftserver.node.membership import removal
from raftserver.node.membership_changes import MemberChanges
from tests.server.node.driver.cluster import TIMING, Nodes, StoreDriver, in_virtual_time, nodes
from tests.server.node.driver.virtual_io import MessageConditions

KEY = b"name"


def value_at(world: Nodes, server: int, key: bytes = KEY) -> bytes | None:
    found = world.up[server].machine.store.read(Range(key))
    assert isinstance(found, RangeResponse)
    return found.kvs[0].value if found.kvs else None


@in_virtual_time
async def test_a_write_at_any_server_reaches_all_servers() -> None:
    async with nodes() as world:
        for server in range(3):
            value = b"from s%d" % server
            answer = await world.up[server].write(Put(KEY, value))
            assert isinstance(answer, PutResponse)
            assert answer.revision == server + 2
            for other in range(3):
                await world.up[other].confirm_read()
                assert value_at(world, other) == value


@in_virtual_time
async def test_concurrent_writes_have_the_same_order_on_all_servers() -> None:
    async with nodes() as world:
        writes = [world.up[0].write(Put(KEY, b"John")), world.up[1].write(Put(KEY, b"Joe"))]
        answers = await asyncio.gather(*writes)
        assert {answer.revision for answer in answers} == {2, 3}
        for server in range(3):
            await world.up[server].confirm_read()
        assert len({value_at(world, server) for server in range(3)}) == 1


@in_virtual_time
async def test_many_clients_share_an_entry_and_an_fsync() -> None:
    async with nodes() as world:
        leader = await world.leader()
        await asyncio.gather(*(node.confirm_read() for node in world.up.values()))
        before = leader.state.log.last_index
        await asyncio.gather(*(leader.write(Put(b"%d" % number)) for number in range(100)))
        assert leader.state.log.last_index - before <= 2
        assert leader.machine.store.revision == 101


@in_virtual_time
async def test_nothing_is_sent_before_it_is_durable() -> None:
    """Granted votes and acknowledged entries must survive a crash."""
    async with nodes() as world:
        sent = 0
        carry = world.network.send

        def watching(sender: int, to: int, message: object, clock: int) -> None:
            nonlocal sent
            disk = world.network.disks[sender]
            if isinstance(message, RequestVoteResponse) and message.vote_granted:
                assert (disk.durable.current_term, disk.durable.voted_for) == (message.term, to)
                sent += 1
            if isinstance(message, AppendEntriesResponse) and message.success:
                assert disk.durable.log.last_index >= message.index
                sent += 1
            carry(sender, to, message, clock)  # type: ignore[arg-type]

        world.network.send = watching  # type: ignore[method-assign]
        leader = await world.leader()
        for number in range(10):
            await leader.write(Put(KEY, b"%d" % number))
        assert sent > 10


@in_virtual_time
async def test_a_leader_sends_before_it_writes_and_commits_afterwards() -> None:
    await write_with_a_hanging_leader(3)


@in_virtual_time
async def test_a_sole_voter_writes_first() -> None:
    await write_with_a_hanging_leader(1)


async def write_with_a_hanging_leader(servers: int) -> None:
    """The followers get the entry, but no server applies it before the leader's disk has it."""
    async with nodes(servers) as world:
        leader = await world.leader()
        await leader.write(Put(KEY, b"old"))
        await asyncio.sleep(TIMING.election_timeout)
        durable = leader.state.log.last_index
        may_finish = asyncio.Event()
        sync = leader.disk.sync

        async def hanging() -> None:
            await may_finish.wait()
            await sync()

        with patch.object(leader.disk, "sync", hanging):
            write = asyncio.create_task(leader.write(Put(KEY, b"new")))
            await asyncio.sleep(TIMING.election_timeout / 2)
            others = [disk for server, disk in world.network.disks.items() if server != leader.state.id]
            assert [disk.durable.log.last_index for disk in others] == [durable + 1] * (servers - 1)
            assert [value_at(world, server) for server in world.up] == [b"old"] * servers
            may_finish.set()
            await write
        assert value_at(world, leader.state.id) == b"new"


@in_virtual_time
async def test_writes_continue_after_a_leader_crash_and_none_is_lost() -> None:
    async with nodes() as world:
        leader = await world.leader()
        await leader.write(Put(KEY, b"kept"))
        began = asyncio.get_running_loop().time()
        await world.crash(leader.state.id)
        await next(iter(world.up.values())).write(Put(b"next", b"x"))
        assert asyncio.get_running_loop().time() - began < 5 * leader.timing.election_timeout


async def seconds_without_a_leader(seed: int, dies: bool) -> float:
    """Crash or isolate the leader; return how long a write at another server then takes."""
    async with nodes(seed=seed) as world:
        leader = await world.leader()
        await leader.write(Put(KEY))
        began = asyncio.get_running_loop().time()
        if dies:
            await world.crash(leader.state.id)
        else:
            world.isolate(leader.state.id)
        other = next(node for node in world.up.values() if node is not leader)
        await other.write(Put(KEY))
        return asyncio.get_running_loop().time() - began


@pytest.mark.slow
@in_virtual_time
async def test_a_crashed_leader_is_replaced_sooner_than_a_silent_one() -> None:
    dead = [await seconds_without_a_leader(seed, dies=True) for seed in range(11)]
    silent = [await seconds_without_a_leader(seed, dies=False) for seed in range(11)]
    assert median(dead) < TIMING.election_timeout < median(silent)
    assert min(dead) > TIMING.heartbeat_interval  # so that a leader that has only lost its connection can reconnect


@in_virtual_time
async def test_a_pending_write_is_applied_once_when_the_leader_crashes() -> None:
    for seed in range(10):
        async with nodes(seed=seed) as world:
            follower = await world.follower()
            leader = await world.leader()
            await follower.write(Put(KEY))
            writing = asyncio.create_task(follower.write(Put(KEY)))
            await asyncio.sleep(world.random.uniform(0, 0.01))
            await world.crash(leader.state.id)
            answer = await writing
            assert answer.revision == 3
            assert follower.machine.store.revision == 3


@in_virtual_time
async def test_batches_that_overtake_each_other_apply_each_write_once() -> None:
    async with nodes(limits=Limits(batch_requests=1)) as world:
        follower = await world.follower()
        world.network.conditions = MessageConditions(loss=0.05, duplication=0.2, max_delay_s=0.02)
        answers = await asyncio.gather(*(follower.write(Put(KEY)) for _ in range(30)))
        assert sorted(answer.revision for answer in answers) == list(range(2, 32))
        _, batches = follower.replica.sessions[follower.state.id]
        assert batches > 30, "some were overtaken, and their writes got a new batch"
        await asyncio.sleep(5)
        assert {node.machine.store.revision for node in world.up.values()} == {31}


@in_virtual_time
async def test_without_a_quorum_requests_time_out_and_the_leader_steps_down() -> None:
    async with nodes() as world:
        leader = await world.leader()
        await leader.write(Put(KEY, b"old"))
        for server in [server for server in world.up if server != leader.state.id]:
            await world.crash(server)
        for request in (leader.write(Put(KEY, b"new")), leader.backend.confirm_read()):
            with pytest.raises(RequestError, match="etcdserver: request timed out"):
                await request
        assert leader.state.role is not Role.LEADER
        assert leader.state.leader_id is None
        assert value_at(world, leader.state.id) == b"old"


@in_virtual_time
async def test_an_isolated_leader_confirms_no_read() -> None:
    async with nodes() as world:
        old = await world.leader()
        await old.write(Put(KEY, b"old"))
        world.isolate(old.state.id)
        reading = asyncio.create_task(old.confirm_read())
        others = set(world.up) - {old.state.id}
        new = await world.leader(others)
        await new.write(Put(KEY, b"new"))
        assert not reading.done()
        world.heal()
        await reading
        assert value_at(world, old.state.id) == b"new"


@in_virtual_time
async def test_a_slow_follower_gets_a_snapshot() -> None:
    async with nodes(limits=Limits(snapshot_entries=20, catch_up_entries=2)) as world:
        behind = await world.follower()
        leader = await world.leader()
        world.isolate(behind.state.id)
        await asyncio.sleep(3)  # until the leader no longer waits for it
        for number in range(100):
            await leader.write(Put(b"%d" % (number % 7), b"%d" % number))
        assert leader.state.log.first_index > behind.state.log.last_index + 1
        assert len(leader.state.log.entries) < 60
        world.heal()
        await behind.confirm_read()
        assert behind.machine.store.hash() == leader.machine.store.hash()


@in_virtual_time
async def test_a_restarted_server_starts_from_its_snapshot() -> None:
    async with nodes(limits=Limits(snapshot_entries=20, catch_up_entries=2)) as world:
        leader = await world.leader()
        for number in range(100):
            await leader.write(Put(b"%d" % (number % 7), b"%d" % number))
        server = leader.state.id
        await world.crash(server)
        again = world.start(server)
        assert again.replica.applied_index > 20
        await again.confirm_read()
        assert again.machine.store.revision == 101


@in_virtual_time
async def test_a_server_never_uses_the_id_of_a_read_again() -> None:
    """The proof of linearizable reads assumes this."""
    ids = []

    class Recording(Raft):
        def handle(self, state: core.ServerState, input: core.Input) -> core.Step:
            if isinstance(input, core.ReadRequest):
                ids.append(input.request_id)
            return super().handle(state, input)

    async with nodes() as world:
        world.cluster = Recording(3)
        for _ in range(4):
            await world.crash(0)
            again = world.start(0)
            for _ in range(3):
                await again.confirm_read()
    assert len(set(ids)) == len(ids) >= 12


@in_virtual_time
async def test_a_lease_ends_after_its_time_and_not_before() -> None:
    async with nodes() as world:
        loop = asyncio.get_running_loop()
        node = world.up[0]
        granted = await node.write(LeaseGrant(id=7, ttl=3))
        assert isinstance(granted, LeaseResponse)
        began = loop.time()
        await node.write(Put(KEY, b"x", lease=7))
        await asyncio.sleep(2)
        await node.write(LeaseKeepAlive(id=7))
        while value_at(world, 0):
            await asyncio.sleep(0.05)
        assert 5 <= loop.time() - began < 6.5


@in_virtual_time
async def test_a_new_leader_gives_leases_their_full_time() -> None:
    async with nodes() as world:
        leader = await world.leader()
        await leader.write(LeaseGrant(id=7, ttl=3))
        await leader.write(Put(KEY, b"x", lease=7))
        await asyncio.sleep(2.5)
        await world.crash(leader.state.id)
        new = await world.leader()
        began = asyncio.get_running_loop().time()
        while value_at(world, new.state.id):
            await asyncio.sleep(0.05)
        assert asyncio.get_running_loop().time() - began > 2.5


async def lives_until(world: Nodes, server: int, time: float) -> None:
    """Check until shortly before a time that a key exists."""
    loop = asyncio.get_running_loop()
    while loop.time() < time - 0.05:
        assert value_at(world, server), f"gone {time - loop.time():.2f} s too early"
        await asyncio.sleep(0.02)


async def goes_away(world: Nodes, server: int) -> None:
    while value_at(world, server):
        await asyncio.sleep(0.05)


async def renew(node: StoreDriver) -> float:
    """Renew the lease; return the earliest time at which it may expire."""
    began = asyncio.get_running_loop().time()
    answer = await node.write(LeaseKeepAlive(id=7))
    assert isinstance(answer, LeaseResponse)
    assert answer.ttl == 3
    return began + answer.ttl


@in_virtual_time
async def test_a_deposed_leader_does_not_end_a_renewed_lease() -> None:
    async with nodes() as world:
        old = await world.leader()
        await old.write(LeaseGrant(id=7, ttl=3))
        await old.write(Put(KEY, b"x", lease=7))
        await asyncio.sleep(2.5)
        world.isolate(old.state.id)
        new = await world.leader(set(world.up) - {old.state.id})
        await renew(new)
        while not old.pending:  # it is over by the old leader's clock
            await asyncio.sleep(0.05)
        end = await renew(new)
        world.heal()
        await lives_until(world, new.state.id, end)
        assert not old.pending
        await goes_away(world, new.state.id)


@in_virtual_time
async def test_a_renewal_applied_after_the_leaders_deadline_counts() -> None:
    """The renewal is in the log before the deadline, but applied later, because the network is slow."""
    async with nodes() as world:
        follower = await world.follower()
        leader = await world.leader()
        await leader.write(LeaseGrant(id=7, ttl=3))
        await leader.write(Put(KEY, b"x", lease=7))
        world.network.conditions.min_delay_s = world.network.conditions.max_delay_s = 0.3
        await asyncio.sleep(leader.answer(7) - 0.4)
        renewing = asyncio.create_task(renew(follower))
        while not leader.pending:  # the request that ends the lease
            assert not renewing.done()
            await asyncio.sleep(0.02)
        end = await renewing
        await lives_until(world, leader.state.id, end)
        await goes_away(world, leader.state.id)


@in_virtual_time
async def test_a_lease_granted_again_expires_again() -> None:
    async with nodes(servers=1) as world:
        node = await world.leader()
        for _ in range(2):
            began = asyncio.get_running_loop().time()
            await node.write(LeaseGrant(id=7, ttl=3))
            await node.write(Put(KEY, b"x", lease=7))
            async with asyncio.timeout(10):
                await goes_away(world, 0)
            assert asyncio.get_running_loop().time() - began >= 3


@in_virtual_time
async def test_a_lease_granted_again_has_its_full_time() -> None:
    async with nodes() as world:
        follower = await world.follower()
        leader = await world.leader()
        await leader.write(LeaseGrant(id=7, ttl=3))
        world.network.conditions.min_delay_s = world.network.conditions.max_delay_s = 0.3
        await asyncio.sleep(leader.answer(7) - 0.4)
        began = asyncio.get_running_loop().time()
        writes = (LeaseRevoke(7), LeaseGrant(7, ttl=3), Put(KEY, b"x", lease=7))
        await asyncio.gather(*map(follower.write, writes))
        await lives_until(world, follower.state.id, began + 3)
        await goes_away(world, leader.state.id)


def test_ending_a_lease_is_retried_until_it_succeeds() -> None:
    now = 0.0
    store = Store()
    lessor = Lessor(lambda: now)
    lessor.on_role_change(store, is_leader=True)
    lessor.on_applied(store.apply(LeaseGrant(id=7, ttl=3)))
    now = 2.9
    assert list(lessor.expired()) == []
    now = 3.0
    assert list(lessor.expired()) == [LeaseExpire(7, 1)]
    assert list(lessor.expired()) == []
    lessor.retry_if_alive(LeaseExpire(7, 1))  # and was refused
    assert list(lessor.expired()) == [LeaseExpire(7, 1)]
    lessor.on_applied(store.apply(LeaseKeepAlive(id=7)))
    lessor.retry_if_alive(LeaseExpire(7, 1))
    assert list(lessor.expired()) == []
    now = 6.0
    assert list(lessor.expired()) == [LeaseExpire(7, 2)]
    store.apply(LeaseExpire(7, 2))
    lessor.retry_if_alive(LeaseExpire(7, 2))
    assert list(lessor.expired()) == []


def test_deadlines_are_removed_with_their_leases() -> None:
    now = 0.0
    store = Store()
    lessor = Lessor(lambda: now)
    lessor.on_role_change(store, is_leader=True)
    for id in range(1, 20_000):
        lessor.on_applied(store.apply(LeaseGrant(id, ttl=86_400)))
        if id % 10:
            store.apply(LeaseRevoke(id))
        else:
            lessor.on_applied(store.apply(LeaseKeepAlive(id)))
    assert len(lessor._deadlines) <= len(lessor._queue) <= 2 * len(store.leases()) + MIN_STALE_DEADLINES
    now = 86_400
    assert {request.id for request in lessor.expired()} == set(store.leases())


@in_virtual_time
async def test_leadership_is_transferred() -> None:
    async with nodes() as world:
        leader = await world.leader()
        target = next(server for server in world.up if server != leader.state.id)
        writing = [asyncio.create_task(leader.write(Put(b"%d" % number))) for number in range(20)]
        await leader.move_leader(target)
        assert (await world.leader()).state.id == target
        await asyncio.gather(*writing)
        with pytest.raises(RequestFailedError, match="not the leader"):
            await leader.move_leader(target)


@in_virtual_time
async def test_the_core_gets_no_transfer_to_a_server_whose_removal_has_begun() -> None:
    """The proof of the code assumes this."""
    async with nodes() as world:
        leader = await world.leader()
        await leader.write(Put(KEY))
        target = (leader.state.id + 1) % 3
        world.isolate(leader.state.id)
        changes = MemberChanges(leader.backend.node.configuration, leader, leader.transport)
        removing = asyncio.create_task(changes._propose(removal(leader.membership_view, target + 1)))
        await asyncio.sleep(TIMING.heartbeat_interval)
        with patch.object(leader.raft, "step", wraps=leader.raft.step) as step:
            for each in (target, leader.state.id):
                leader.enqueue(core.TransferLeadership(each))
            await asyncio.sleep(TIMING.heartbeat_interval)
        removing.cancel()
        transfers = [call.args[1] for call in step.call_args_list if isinstance(call.args[1], core.TransferLeadership)]
        assert transfers == [core.TransferLeadership(leader.state.id)]


async def write_all_the_time(node: StoreDriver) -> None:
    while True:
        await node.write(Put(KEY))


@pytest.mark.slow
@in_virtual_time
async def test_leadership_is_transferred_while_others_forward_writes() -> None:
    for seed in range(10):
        async with nodes(seed=seed) as world:
            leader = await world.leader()
            others = [node for node in world.up.values() if node is not leader]
            writers = [asyncio.create_task(write_all_the_time(node)) for node in others for _ in range(10)]
            await asyncio.sleep(0.5)
            began = asyncio.get_running_loop().time()
            await leader.move_leader(others[0].state.id)
            assert asyncio.get_running_loop().time() - began < 3 * leader.timing.heartbeat_interval
            await asyncio.sleep(0.5)
            assert not any(writer.done() for writer in writers)
            for writer in writers:
                writer.cancel()


@in_virtual_time
async def test_leadership_cannot_be_transferred_to_a_crashed_server() -> None:
    async with nodes() as world:
        leader = await world.leader()
        target = next(server for server in world.up if server != leader.state.id)
        await world.crash(target)
        with pytest.raises(RequestFailedError, match="no other node has become the leader"):
            await leader.move_leader(target)
        await leader.write(Put(KEY))


@in_virtual_time
async def test_a_full_disk_stops_the_node_and_its_clients_get_errors() -> None:
    async with nodes(servers=1) as world:
        node = await world.leader()
        world.network.disks[0].is_full = True
        with pytest.raises(RequestError, match="etcdserver: server stopped"):
            await node.write(Put(KEY))
        with pytest.raises(DiskError, match="no space left"):
            await world.tasks[0]


@in_virtual_time
async def test_an_exception_in_a_timer_stops_the_node() -> None:
    async with nodes(servers=1) as world:
        node = await world.leader()
        node.disk.sync_commit = Mock(side_effect=RuntimeError("a bug"))  # type: ignore[method-assign]
        with pytest.raises(RuntimeError, match="a bug"):
            async with asyncio.timeout(5):
                await world.tasks[0]


@in_virtual_time
async def test_too_many_waiting_writes_are_refused() -> None:
    for bound in (Limits(waiting_requests=10), Limits(waiting_bytes=10_000)):
        async with nodes(limits=bound._replace(batch_requests=1)) as world:
            node = await world.leader()
            for _ in range(2):  # the limit applies to pending ones only
                before = node.machine.store.revision
                writes = (node.write(Put(KEY, bytes(1000))) for _ in range(20))
                results = await asyncio.gather(*writes, return_exceptions=True)
                refused = [result for result in results if isinstance(result, RequestError)]
                assert {error.text for error in refused} == {"etcdserver: too many requests"}
                assert 9 <= len(refused) <= 10
                assert node.machine.store.revision == before + 20 - len(refused)


@in_virtual_time
async def test_too_many_waiting_reads_are_refused() -> None:
    async with nodes(limits=Limits(waiting_requests=10)) as world:
        follower = await world.follower()
        for _ in range(2):  # the limit applies to pending ones only
            results = await asyncio.gather(
                *(follower.backend.confirm_read() for _ in range(15)), return_exceptions=True
            )
            refused = [result for result in results if isinstance(result, RequestError)]
            assert {error.text for error in refused} == {"etcdserver: too many requests"}
            assert len(refused) == 5


@in_virtual_time
async def test_reads_are_answered_over_a_slow_network() -> None:
    """A repeated ReadIndex request must not invalidate the first one."""
    async with nodes() as world:
        follower = await world.follower()
        world.network.conditions.min_delay_s = world.network.conditions.max_delay_s = 0.3
        began = asyncio.get_running_loop().time()
        await follower.confirm_read()
        assert asyncio.get_running_loop().time() - began < 2


@in_virtual_time
async def test_a_read_is_not_confirmed_by_the_answer_to_an_earlier_question() -> None:
    async with nodes() as world:
        old = await world.leader()
        await old.write(Put(KEY, b"old"))
        first = asyncio.create_task(old.confirm_read())
        await first
        world.isolate(old.state.id)
        new = await world.leader(set(world.up) - {old.state.id})
        await new.write(Put(KEY, b"new"))
        second = asyncio.create_task(old.confirm_read())
        await asyncio.sleep(0.05)
        assert not second.done()
        world.heal()
        await second
        assert value_at(world, old.state.id) == b"new"


@in_virtual_time
async def test_a_deposed_leader_waits_for_an_election_timeout() -> None:
    async with nodes() as world:
        leader = await world.leader()
        await asyncio.sleep(5)
        world.isolate(leader.state.id)
        deposed = asyncio.get_running_loop().time()
        leader.receive((leader.state.id + 1) % 3, RequestVoteResponse(leader.state.current_term + 5, False))
        while leader.state.role is not Role.CANDIDATE:
            await asyncio.sleep(0.01)
        assert asyncio.get_running_loop().time() - deposed >= leader.timing.election_timeout


def check_timers_late(driver: Driver, seconds: float) -> None:
    then, timers = driver._timers._latest
    driver._timers.stop()
    driver._timers._latest = then - seconds, timers
    driver._timers._check()


@in_virtual_time
async def test_a_delayed_leader_reads_responses_before_it_steps_down() -> None:
    async with nodes() as world:
        leader = await world.leader()
        term = leader.state.current_term
        check_timers_late(leader, 10)
        await asyncio.sleep(0.5)
        assert (leader.state.role, leader.state.current_term) == (Role.LEADER, term)


@in_virtual_time
async def test_a_delayed_follower_reads_heartbeats_before_it_starts_an_election() -> None:
    async with nodes() as world:
        follower = await world.follower()
        await follower.write(Put(KEY))
        check_timers_late(follower, 10)
        await asyncio.sleep(0.5)
        assert follower.state.role is Role.FOLLOWER


@in_virtual_time
async def test_many_missing_entries_are_sent_in_pieces() -> None:
    async with nodes() as world:
        behind = await world.follower()
        leader = await world.leader()
        largest = 0
        carry = world.network.send

        def watching(sender: int, to: int, message: object, clock: int) -> None:
            nonlocal largest
            if isinstance(message, AppendEntries):
                largest = max(largest, sum(len(entry.command or b"") for entry in message.entries))
            carry(sender, to, message, clock)  # type: ignore[arg-type]

        world.isolate(behind.state.id)
        for number in range(20):
            await leader.write(Put(b"%d" % number, b"x" * 300_000))
        world.network.send = watching  # type: ignore[method-assign]
        world.heal()
        await behind.confirm_read()
        assert behind.machine.store.revision == 21
        assert 300_000 < largest < 1_100_000


@in_virtual_time
async def test_the_log_is_also_compacted_by_size() -> None:
    limits = Limits(snapshot_bytes=100_000, catch_up_bytes=20_000)
    async with nodes(limits=limits) as world:
        leader = await world.leader()
        for _ in range(100):
            await leader.write(Put(KEY, b"x" * 10_000))
        assert len(leader.state.log.entries) < 30


@pytest.mark.slow
def test_heartbeats_and_reads_continue_during_a_large_deletion(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each step of the deletion takes half an election timeout here."""
    monkeypatch.setattr("tests.server.node.driver.cluster.TIMING", TIMING._replace(work_slice=0, work_pause=0.5))

    @in_virtual_time
    async def scenario() -> None:
        async with nodes() as world:
            leader = await world.leader()
            await asyncio.sleep(10)  # the first entries of a cluster are slow, too
            await asyncio.gather(*(leader.write(Put(b"%d" % number, b"x")) for number in range(2_000)))
            term = leader.state.current_term
            deleting = asyncio.create_task(leader.write(DeleteRange(b"0", b"a")))
            await asyncio.sleep(3)
            assert leader.machine.store.read(Range(b"0", b"a", count_only=True)).count == 2_000
            await leader.confirm_read()
            assert value_at(world, leader.state.id, b"999") is None
            assert (await deleting).deleted == 2_000
            assert {node.state.current_term for node in world.up.values()} == {term}

    scenario()


@in_virtual_time
async def test_the_first_message_of_a_leader_makes_a_follower_ignore_candidates() -> None:
    """The proof of liveness assumes this, also of a request that waits in the inbox behind that message."""
    async with nodes() as world:
        world.isolate(0)
        follower = world.up[0]
        follower.receive(1, AppendEntries(term=1, prev_log_index=0, prev_log_term=0))
        follower.receive(2, core.RequestVote(term=5, last_log_index=0, last_log_term=0))
        await asyncio.sleep(TIMING.heartbeat_interval)
        follower.receive(2, core.RequestVote(term=6, last_log_index=0, last_log_term=0))
        await asyncio.sleep(TIMING.heartbeat_interval)
        assert (follower.state.current_term, follower.state.leader_id) == (1, 1)
