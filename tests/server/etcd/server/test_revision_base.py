"""A restored or forced cluster continues at a revision that no client has seen, however often it is recovered."""

import asyncio
from collections.abc import Iterable
from io import BytesIO

import pytest
from msgspec.structs import replace

from raftimpl.core.types import MalformedInputError
from raftserver.etcd.server.backups import restore
from raftserver.etcd.server.revision_base import EARLIEST_S, LATEST_S, base_at
from raftserver.etcd.store import snapshots
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import LeaseExpire, LeaseGrant, Put, RevisionBase
from raftserver.etcd.store.store import Store
from raftserver.torture.etcd.host import initial_member_options
from raftserver.torture.etcd.restore_checks import save_snapshot
from raftserver.torture.simulated.power_loss_filesystem import MemoryFileSystem
from tests.server.etcd.server.machines import Machines, on_machines, until
from tests.server.etcd.server.test_backups import saved
from tests.server.etcd.store.helpers import all_at, store_after

YEAR_S = 365 * 86_400


def example() -> Store:
    return store_after(Put(b"kept"), LeaseGrant(7, 2), Put(b"leased", lease=7))


BACKUP = saved(example())


def start_restored(cluster: Machines, backup: bytes, numbers: Iterable[int] = range(3), servers: int = 3) -> None:
    for number in numbers:
        options = initial_member_options(servers)[number]
        cluster.start(number, options)
        restore(BytesIO(backup), options, system=MemoryFileSystem(cluster[number].disk.root))  # it has not run yet


def store_of(cluster: Machines, number: int) -> Store:
    return cluster.node(number).replica.machine.store


async def first_revisions(cluster: Machines) -> set[int]:
    """Return the oldest revisions that the servers show to their first clients."""

    async def first_revision(number: int) -> int:
        await until(lambda: cluster[number].is_serving)
        return store_of(cluster, number).compact_revision

    return set(await asyncio.gather(*map(first_revision, cluster)))


async def write_and_stop(cluster: Machines) -> int:
    """Return the last revision that a client has seen."""
    await cluster.put(0, b"lost")
    cluster.kill(*cluster)
    await asyncio.sleep(1)
    return store_of(cluster, 0).revision


@pytest.mark.parametrize("earlier_bump", [0, 10**12, 3 * 10**12, 2**52], ids=["none", "0.4.0", "0.4.0 thrice", "huge"])
def test_each_restore_of_a_backup_begins_after_all_revisions_of_the_last(earlier_bump: int) -> None:
    store = example().at_later_revision(earlier_bump)
    backup = saved(store)

    @on_machines
    async def scenario(cluster: Machines) -> None:
        seen = store.revision + 10**9  # the writes that the backup lacks
        for _ in range(3):
            start_restored(cluster, backup, [0], servers=1)
            [base] = await first_revisions(cluster)
            assert seen < base < 2**53
            assert all_at(store_of(cluster, 0)) == all_at(store)
            seen = await write_and_stop(cluster)
            assert seen == base + 1

    scenario()


@on_machines
async def test_old_and_new_backups_are_restored_in_any_order(cluster: Machines) -> None:
    backups = [BACKUP]
    seen = 0
    for generation in (0, 1, 0, 2, 1):
        start_restored(cluster, backups[generation], [0], servers=1)
        [base] = await first_revisions(cluster)
        assert base > seen
        backups.append(await cluster[0].call(save_snapshot))
        seen = await write_and_stop(cluster)


@on_machines
async def test_each_forced_start_of_a_copy_begins_after_all_revisions_of_the_last(cluster: Machines) -> None:
    await cluster.bootstrap(1)
    seen = await write_and_stop(cluster)
    copy = cluster[0].disk.root.copy()
    cluster[0].options = replace(cluster[0].options, force_new_cluster=True)
    for _ in range(3):
        cluster[0].disk.root = copy.copy()
        cluster[0].start()
        [base] = await first_revisions(cluster)
        assert base > seen
        seen = await write_and_stop(cluster)


@on_machines
async def test_servers_with_different_clocks_agree_also_after_restarts_and_with_new_members(cluster: Machines) -> None:
    start_restored(cluster, BACKUP)
    for number, server in cluster.items():
        server.epoch_s += number * YEAR_S
    [base] = await first_revisions(cluster)
    await cluster.put(0)
    for server in cluster.values():
        server.lose_power()
        server.epoch_s += YEAR_S
        server.start()
    assert await first_revisions(cluster) == {base}
    await cluster.put(0)
    await cluster.grow("s3")
    await cluster.put(3)
    assert await first_revisions(cluster) == {base}


@on_machines
async def test_no_client_is_served_until_a_majority_has_the_base(cluster: Machines) -> None:
    start_restored(cluster, BACKUP, [0])
    await asyncio.sleep(5)
    assert (cluster[0].is_serving, cluster[0].error) == (False, None)
    start_restored(cluster, BACKUP, [1])
    [base] = await first_revisions(cluster)
    assert base >= EARLIEST_S * 10**6


@pytest.mark.parametrize("epoch_s", [0, EARLIEST_S - YEAR_S, LATEST_S])
def test_a_server_waits_until_its_clock_is_set(epoch_s: float) -> None:
    @on_machines
    async def scenario(cluster: Machines) -> None:
        start_restored(cluster, BACKUP, [0], servers=1)
        cluster[0].epoch_s = epoch_s
        await asyncio.sleep(5)
        assert not cluster[0].is_serving
        assert all_at(store_of(cluster, 0)) == all_at(example()), "the lease has expired, but gets no revision yet"
        cluster[0].epoch_s = EARLIEST_S
        [base] = await first_revisions(cluster)
        await until(lambda: not store_of(cluster, 0).leases())
        assert store_of(cluster, 0).revision == base + 1

    scenario()


@on_machines
async def test_one_server_with_a_set_clock_is_enough(cluster: Machines) -> None:
    start_restored(cluster, BACKUP)
    cluster[0].epoch_s = cluster[1].epoch_s = 0
    [base] = await first_revisions(cluster)
    assert base >= EARLIEST_S * 10**6


@pytest.mark.parametrize(("first_s", "step_s"), [(EARLIEST_S, 1), (LATEST_S - 5001, 1), (EARLIEST_S + YEAR_S, 0)])
def test_thousands_of_recoveries_stay_below_2_to_the_53_even_if_the_clock_stands_still(
    first_s: float, step_s: float
) -> None:
    revision = 1
    for number in range(5000):
        base = base_at(first_s + number * step_s, revision)
        assert revision < base < 2**53
        revision = base + 1000


def test_a_recovered_store_takes_only_the_first_base_and_no_write_before_it() -> None:
    store = example().recovered()
    for write in (Put(b"early"), LeaseExpire(7, 1)):
        with pytest.raises(RequestError, match="no new revision yet"):
            store.apply(write)
    assert [store.apply(RevisionBase(base)).revision for base in (2, 3, 100, 200, 50)] == [3, 3, 100, 100, 100]
    assert (store.apply(Put(b"late")).revision, store.compact_revision) == (101, 100)
    assert example().apply(RevisionBase(100)).revision == 3


def test_only_a_store_that_awaits_its_base_has_a_record_that_old_servers_refuse() -> None:
    def marks(store: Store) -> int:
        return list(snapshots.decode_frames(store.to_snapshot().chunks())).count(snapshots.AwaitsBase())

    store = example().recovered()
    assert marks(store) == 1
    store.apply(RevisionBase(100))
    assert marks(store) == marks(example()) == 0


@pytest.mark.parametrize("position", [1, -1])
def test_a_snapshot_with_a_history_cannot_await_a_base(position: int) -> None:
    records = list(snapshots.decode_frames(example().to_snapshot().chunks()))
    records.insert(position, snapshots.AwaitsBase())
    with pytest.raises(MalformedInputError, match="unexpected"):
        snapshots.from_records(iter(records))
