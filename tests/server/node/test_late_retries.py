"""A retry with an id from `new_request_id` is never applied twice, however late it comes."""

import asyncio
import re
from functools import partial
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from raftimpl.core.types import Entry, Log, Snapshot
from raftserver.common.codec import ENCODER
from raftserver.node import OutcomeUnknownError, Reason, RequestRefusedError, Timing, restore_backup
from raftserver.node.driver.driver import Driver
from raftserver.node.driver.horizon_start import are_upgraded, first_horizon
from raftserver.node.records import BatchWithIds, ClusterId, FirstHorizon, ReplicaReport
from raftserver.node.replica import Replica, from_snapshot
from raftserver.torture.simulated.power_loss_filesystem import MemoryFileSystem
from tests.server.node.simulated import SMALL, Host, Hosts, Items, StoredItems, on_hosts
from tests.server.node.test_request_ids import Positions, known_ids, send

TIMING = Timing(election_timeout=0.3, request_timeout=1.0)
RETENTION_S = 5 * TIMING.request_timeout
OPTIONS = {"limits": SMALL._replace(request_ids=2, retained_entries=1), "timing": TIMING}


async def new_id(host: Host) -> str:
    return await host.process.call(host.node.new_request_id())


async def send_new(host: Host, *commands: Any) -> str:
    """Propose each command with a new id, and return the last id."""
    for command in commands:
        await send(host, command, request_id := await new_id(host))
    return request_id


async def forget_ids(host: Host) -> None:
    await asyncio.sleep(RETENTION_S + 1)
    await send_new(host, 0, 0, 0)


async def assert_unknown(host: Host, command: Any, request_id: str, cause: str = "is too old") -> None:
    with pytest.raises(OutcomeUnknownError, match=cause) as error:
        await send(host, command, request_id)
    assert error.value.reason is Reason.EXPIRED_REQUEST_ID


@pytest.mark.parametrize("is_on_disk", [False, pytest.param(True, marks=pytest.mark.slow)])
@on_hosts
async def test_a_late_retry_counts_once_after_restarts_and_snapshots(hosts: Hosts, is_on_disk: bool) -> None:
    machines = [partial(StoredItems, []) if is_on_disk else Items for _ in range(3)]
    a, b, c = await hosts.begin(*machines[:2], None, **OPTIONS)
    deposit = await send_new(b, "deposit")
    await forget_ids(a)
    await assert_unknown(a, "deposit", deposit)
    await b.restart()  # from its log
    await assert_unknown(b, "deposit", deposit)
    await a.write(*range(30))
    await c.restart(machines[2], **OPTIONS)
    await assert_unknown(c, "deposit", deposit)  # it has no state yet, so the replicas must decide
    assert c.node.driver.state.log.first_index > 10
    await send_new(c, "later")
    for host in hosts:
        assert [item for item in await host.items() if isinstance(item, str)] == ["deposit", "later"]


@on_hosts
async def test_an_id_of_any_age_works_until_a_later_one_is_forgotten(hosts: Hosts) -> None:
    [a] = await hosts.begin(Positions, **OPTIONS)
    await send_new(a, "older", "older")
    unused = await new_id(a)
    await asyncio.sleep(10 * RETENTION_S)
    await send_new(a, "newer", "newer")
    assert len(known_ids(a)) == 2
    assert [await send(a, "x", unused) for _ in range(2)] == [5, 5]


@pytest.mark.slow
@on_hosts
async def test_a_node_that_is_new_or_lags_issues_no_id_that_is_too_old(hosts: Hosts) -> None:
    a, b, c = await hosts.begin(Items, Items, None, **OPTIONS)
    await c.restart(Items, **OPTIONS)
    await send_new(c, "first")
    hosts.network.cut |= {(one, other) for one in "abc" for other in "abc" if "c" in (one, other)}
    await send_new(b, "missed")
    await forget_ids(a)
    with pytest.raises(OutcomeUnknownError):
        await new_id(c)
    hosts.network.heal()
    await c.restart()
    await asyncio.sleep(0.2)
    await send_new(c, "last")
    assert (await a.items())[-1] == "last"


@on_hosts
async def test_an_id_is_plain_text_that_must_come_back_unchanged(hosts: Hosts) -> None:
    [a] = await hosts.begin(Positions, limits=SMALL._replace(request_key_lifetime=60))
    request_id = await new_id(a)
    assert re.fullmatch("[a-z0-9-]{1,64}", request_id)
    assert await send(a, "x", type("Header", (str,), {})(request_id)) == await send(a, "x", request_id) == 1
    for changed in (request_id[:-1], f"{request_id}\n", f"{request_id}-2"):
        with pytest.raises(RequestRefusedError, match="expected such an id, unchanged"):
            await send(a, "x", changed)


@on_hosts
async def test_a_restored_cluster_knows_only_the_ids_in_its_backup(hosts: Hosts) -> None:
    [a] = await hosts.begin(Positions, **OPTIONS)
    forgotten = await send_new(a, "forgotten")
    await forget_ids(a)
    saved = await send_new(a, "saved")
    await a.process.call(a.node.backup("/backup"))
    lost = await send_new(a, "lost")
    a.kill()
    await asyncio.sleep(0.1)
    del a.disk.root.entries["data"]
    restore_backup(Path("/backup"), "a", a.peers, "/data", system=MemoryFileSystem(a.disk.root))
    await a.restart()
    assert await send(a, "saved", saved) == 5
    await send_new(a, "new")  # its position is below the old cluster's horizon
    await a.write(*range(20))  # the new log passes the positions of the old ids
    await forget_ids(a)
    for request_id in (forgotten, saved, lost):
        await assert_unknown(a, "again", request_id, "comes from another cluster, or from before a recovery")
    assert "again" not in await a.items()


@pytest.mark.slow
@on_hosts
async def test_a_forced_cluster_keeps_its_horizon_although_it_has_lost_entries(hosts: Hosts) -> None:
    a, b, c = await hosts.begin(*[Positions] * 3, **OPTIONS)
    forgotten = await send_new(a, "forgotten")
    await forget_ids(a)
    kept = await send_new(c, "kept")
    c.kill()
    lost = await send_new(a, *["lost"] * 10)
    a.kill()
    b.kill()
    await c.restart(force_new_cluster=True)
    await asyncio.sleep(3)
    assert await send(c, "kept", kept) == 5
    await assert_unknown(c, "forgotten", forgotten)
    await assert_unknown(c, "lost", lost, "from before a recovery")
    await send_new(c, "new")
    assert await c.items() == ["forgotten", 0, 0, 0, "kept", "new"]


# Replicas


def new_replica(cluster_id: int = 7, keeps_horizon: bool = True) -> Replica:
    replica = Replica(Items)
    apply(replica, ClusterId(cluster_id, keeps_horizon))
    return replica


def apply(replica: Replica, record: object) -> None:
    replica.apply(replica.applied_index + 1, ENCODER.encode(record))


def is_applied(replica: Replica, request_id: str, window: int = 1) -> bool:
    before = len(replica.machine.items)
    apply(replica, BatchWithIds(0, 1, replica.applied_index, ("x",), {0: request_id}, window))
    return len(replica.machine.items) > before


def id_at(replica: Replica, position: int, seed: int = 0) -> str:
    return replica.requests.issue(position, Random(seed))


@pytest.mark.parametrize("seed", range(5))
def test_no_id_is_applied_twice_and_a_fresh_one_always_is(seed: int) -> None:
    random = Random(seed)
    replica = new_replica()
    issued = []
    applied = []
    for _ in range(300):
        lag = random.randrange(min(5, replica.applied_index))
        issued.append(replica.requests.issue(replica.applied_index - lag, random))
        if not lag:
            assert is_applied(replica, issued[-1], window=random.randint(1, 4))
            applied.append(issued[-1])
        if is_applied(replica, request_id := random.choice(issued[-10:]), window=random.randint(1, 4)):
            applied.append(request_id)
        if random.random() < 0.1:
            replica = from_snapshot(replica.to_snapshot(), Items)
    assert len(set(applied)) == len(applied) > 100


def test_foreign_ids_and_forgotten_keys_do_not_raise_the_horizon() -> None:
    replica = new_replica()
    assert not is_applied(replica, id_at(replica, replica.applied_index + 1))
    assert not any(is_applied(replica, id_at(new_replica(cluster_id), 1)) for cluster_id in (6, 8))
    assert all(is_applied(replica, key) for key in ("a", "z", "a", "z"))
    assert is_applied(replica, id_at(replica, 1))


# Upgrades


def test_until_the_first_horizon_replicas_act_like_the_previous_release() -> None:
    replica = new_replica(keeps_horizon=False)
    first = id_at(replica, 1)
    assert all(is_applied(replica, request_id) for request_id in (first, id_at(replica, 2), first, id_at(replica, 3)))
    for copy in (replica, from_snapshot(replica.to_snapshot(), Items)):
        assert copy.requests.answer_too_old(first)  # so an upgraded node would not have proposed it


@pytest.mark.parametrize(("record", "horizon"), [(FirstHorizon(2, 2), 2), (FirstHorizon(1, 3), 5)])
def test_the_first_horizon_covers_all_forgotten_ids_on_every_replica(record: FirstHorizon, horizon: int) -> None:
    replica = new_replica(keeps_horizon=False)
    for position in (1, 2, 3):
        is_applied(replica, id_at(replica, position), window=2)
    for copy in (from_snapshot(replica.to_snapshot(), Items), replica):
        apply(copy, record)
        apply(copy, FirstHorizon(5, 0))  # of a later leader
        assert not is_applied(copy, id_at(copy, horizon - 1, seed=1), window=9)
        assert is_applied(copy, id_at(copy, horizon, seed=1), window=9)


def test_the_first_horizon_goes_back_as_far_as_the_ids_are_remembered() -> None:
    entry = Entry(1, ENCODER.encode(BatchWithIds(0, 1, 1, ("x", "y"), {0: "a", 1: "b"})))
    log = Log((entry, Entry(1), entry, entry), Snapshot(10, 1))
    horizons = [first_horizon(log, remembered_ids) for remembered_ids in (1, 5, 6)]
    assert horizons == [FirstHorizon(14, 0), FirstHorizon(11, 4), FirstHorizon(10, 6)]


def test_a_silent_member_counts_as_old_if_any_server_has_met_it() -> None:
    def with_report(seen_by_peer: set[int]) -> bool:
        return are_upgraded({1, 2}, {1: Mock(keeps_horizon=True, seen_peers=seen_by_peer)}, frozenset({1}))

    assert (with_report({0}), with_report({0, 2})) == (True, False)


@pytest.mark.slow
@on_hosts
async def test_the_horizon_begins_when_the_last_member_is_upgraded(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    receive_report = Driver.receive_report
    old = {0, 1, 2}

    def receive_from_old(driver: Driver, sender: int, report: ReplicaReport) -> None:
        receive_report(driver, sender, replace(report, keeps_horizon=sender not in old))

    def keep_horizon() -> list[bool]:
        return [host.node.driver.replica.requests.keeps_horizon for host in hosts]

    monkeypatch.setattr(Driver, "receive_report", receive_from_old)
    a, b, _ = await hosts.begin(*[Positions] * 3, **OPTIONS)
    deposit = await send_new(a, "deposit")
    old = {2}
    await forget_ids(a)
    await assert_unknown(a, "deposit", deposit)
    under_way = await new_id(b)
    await send_new(a, "other")
    assert keep_horizon() == [False] * 3
    old = set()
    await asyncio.sleep(2)
    assert keep_horizon() == [True] * 3
    await assert_unknown(b, "deposit", deposit)
    assert await send(b, "under way", under_way) == 6
