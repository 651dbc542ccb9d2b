"""Snapshots that fail, are damaged or are slow neither stop the cluster nor let its log grow without bound."""

import asyncio
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from raftserver.node import Limits, OutcomeUnknownError, StateMachineError
from raftserver.node.storage.data_dir import DataDir
from tests.server.etcd.server.machines import until
from tests.server.node.simulated import SMALL, Host, Hosts, Items, StoredItems, on_hosts
from tests.server.node.test_api import Cluster, with_cluster


def log_length(host: Host) -> int:
    return len(host.node.driver.state.log.entries)


def block_machine(host: Host) -> Future[None]:
    """Keep a node's machine from doing anything until the returned future is set."""
    released: Future[None] = Future()
    host.node.driver.applier.run_between_entries(iter([released]))
    return released


def damage_snapshots(host: Host, damage: str) -> None:
    for name in host.files.listing("/data/snapshots"):
        path = f"/data/snapshots/{name}"
        if damage == "deleted":
            host.files.remove(path)
        else:
            host.files.put(path, host.files.content(path)[:-1] + b"?")


class Varying(Items):
    """Two snapshots of one state differ, and so do the names of their files."""

    numbers = count()

    def snapshot(self) -> bytes:
        return super().snapshot() + b" " * next(self.numbers)


@pytest.mark.slow
@pytest.mark.parametrize("damage", ["changed", "deleted"])
@on_hosts
async def test_a_leader_replaces_a_damaged_snapshot(hosts: Hosts, damage: str) -> None:
    a, b, c = await hosts.begin(Varying, Varying, Varying)
    c.kill()
    await asyncio.sleep(3)
    await a.write(*range(25))
    b.kill()
    await asyncio.sleep(1)
    damage_snapshots(a, damage)
    first = a.node.driver.state.log.snapshot
    a.node.driver.on_damaged_snapshot(first.content)
    await until(lambda: a.node.driver.state.log.snapshot != first)
    await asyncio.sleep(1)
    damage_snapshots(a, damage)  # without a quorum, the next snapshot cannot have a later index
    await c.restart()
    await asyncio.wait_for(a.write("x"), 20)
    await a.restart()
    assert await a.items() == await c.items() == [*range(25), "x"]


@pytest.mark.parametrize("kind", [Items, StoredItems])
@on_hosts
async def test_a_failed_snapshot_is_repeated_until_the_log_is_full(hosts: Hosts, kind: Any) -> None:
    class Locked(kind):
        is_locked = True

        def snapshot(self) -> Any:
            if self.is_locked:
                raise OSError("locked by a reader")
            return super().snapshot()

    (a,) = await hosts.begin(
        Locked if kind is Items else partial(Locked, []), limits=SMALL._replace(retained_entries=5)
    )
    with capture_logs() as logs:
        await a.write(*range(30))
    assert [log["event"] for log in logs].count("failed to take a snapshot") == 1
    assert "locked by a reader" in a.status.warning
    Locked.is_locked = False
    await asyncio.wait_for(until(lambda: log_length(a) == 0), 5)
    Locked.is_locked = True
    await a.write(*range(50))
    await until(lambda: a.error)
    assert "locked by a reader" in str(a.error)


@pytest.fixture
def slow_snapshots(monkeypatch: pytest.MonkeyPatch) -> None:
    save = DataDir.save_snapshot

    async def save_slowly(*arguments: Any) -> bytes:
        await asyncio.sleep(10)
        return await save(*arguments)

    monkeypatch.setattr(DataDir, "save_snapshot", save_slowly)


@on_hosts
async def test_full_logs_hold_writes_but_not_elections_or_reads(hosts: Hosts, slow_snapshots: None) -> None:
    a, b, c = await hosts.begin(limits=SMALL._replace(retained_entries=1))
    while not a.status.warning:
        await a.write("x")
    await asyncio.sleep(0.5)
    assert b.status.warning == c.status.warning == "new entries wait for a snapshot"
    a.kill()
    await asyncio.wait_for(b.items(), 5)
    assert b.status.warning
    await b.write("y")


@pytest.mark.slow
@pytest.mark.parametrize(
    "limits", [Limits(snapshot_entries=5, catch_up_entries=1), Limits(snapshot_bytes=100, catch_up_bytes=25)]
)
@on_hosts
async def test_runs_that_are_shorter_than_a_snapshot_keep_the_log_bounded(
    hosts: Hosts, slow_snapshots: None, limits: Limits
) -> None:
    (a,) = await hosts.begin(Items, limits=limits)
    for _ in range(25):
        await a.write("x" * 20, "y" * 20)
        assert log_length(a) < 60
        await a.restart()
    assert len(await a.items()) == 50


@pytest.mark.slow
@pytest.mark.parametrize("limit", [{"unapplied_commits": 30}, {"unapplied_bytes": 400}])
@on_hosts
async def test_a_leader_whose_machine_hangs_hands_over_and_stops_its_log(hosts: Hosts, limit: dict[str, int]) -> None:
    a, b, _ = await hosts.begin(limits=SMALL._replace(**limit))
    released = block_machine(a)
    for number in range(100):
        await b.propose(number)
    assert a.status.role == "follower"
    assert log_length(a) < 60
    released.set_result(None)
    assert await a.items() == list(range(100))


@on_hosts
async def test_a_follower_whose_machine_hangs_does_not_repeat_committed_commands(hosts: Hosts) -> None:
    a, b, _ = await hosts.begin(limits=Limits())
    block_machine(b)
    with pytest.raises(OutcomeUnknownError):
        await b.propose("once")
    assert sum(b"once" in (entry.command or b"") for entry in a.node.driver.state.log.entries) == 1


@with_cluster("a")
async def test_a_stop_abandons_an_endless_snapshot(cluster: Cluster) -> None:
    has_begun = threading.Event()

    class Endless(StoredItems):
        def snapshot(self) -> Iterator[bytes]:
            has_begun.set()
            while True:
                time.sleep(0.001)
                yield b""

    node = await cluster.start("a", partial(Endless, []))
    while not has_begun.is_set():
        await node.propose(1)
    await node.stop()
    assert not list((cluster.directory / "a/snapshots").iterdir())


class RollsBack(StoredItems):
    def __init__(self, directory: Path) -> None:
        super().__init__([], directory)

    def apply(self, item: Any, index: int) -> None:
        """Refuse the command, and forget to store its index."""


@with_cluster("a")
async def test_a_backup_that_could_not_be_restored_is_refused(cluster: Cluster) -> None:
    node = await cluster.start("a", RollsBack)
    await node.propose(1)
    with pytest.raises(StateMachineError, match="reports index 0 after command 1"):
        await node.backup(cluster.directory / "backup")
    assert not list(cluster.directory.glob("backup*"))
    await node.propose(2)
