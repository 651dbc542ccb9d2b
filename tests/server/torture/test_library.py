"""The checks of simulated library nodes notice wrong answers, and each operation works on a healthy cluster."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from raftserver.node.api import Parts
from raftserver.torture.library.cluster import LEDGER_TIMING, LedgerCluster
from raftserver.torture.library.faults import back_up, delete
from raftserver.torture.library.ledger import Observations
from raftserver.torture.library.repairs import OPERATIONS, RepairScenario, take_images
from raftserver.torture.simulated.library_cluster import NodeSetup
from raftserver.torture.simulated.limits import LIMITS, FileSizes
from raftserver.torture.simulated.virtual_time import run
from raftserver.torture.violations import FailedCheckError


@pytest.mark.parametrize(
    ("ledger", "problem"),
    [
        ("c2", "command 1 is c2 at b, but a client has seen c1"),
        ("", "returns 0 commands, after 1 were acknowledged"),
        ("c1 c9", "c9, which was refused"),
        ("c1 r2 r3 r4 c1", "c1 was applied twice"),
        ("c1 r2 r3 c4 r2", "r2 was applied twice"),
    ],
)
def test_a_wrong_read_is_a_violation(ledger: str, problem: str) -> None:
    observed = Observations(excluded=frozenset({"c9"}))
    observed.on_written("a", "c1", 1, length_before=0)
    with pytest.raises(FailedCheckError, match=problem):
        observed.on_read("b", ledger.split(), observed.length)


def test_a_write_before_an_acknowledged_one_is_a_violation() -> None:
    with pytest.raises(FailedCheckError, match="gets position 1"):
        Observations().on_written("a", "c1", 1, length_before=2)


def failed_checks(scenario: Callable[[LedgerCluster], Awaitable[None]]) -> list[str]:
    """Run a scenario on three nodes that have served requests."""

    async def main() -> list[str]:
        cluster = LedgerCluster("test", 3, NodeSetup(Parts(), LIMITS, FileSizes(600), LEDGER_TIMING), is_on_disk=True)
        async with cluster.running():
            await cluster.require_liveness()
            await scenario(cluster)
        return [violation.check for violation in cluster.violations]

    return run(main())


def test_a_disk_that_does_not_open_at_the_end_is_a_violation() -> None:
    async def scenario(cluster: LedgerCluster) -> None:
        delete(cluster.active[0], "synced")

    assert failed_checks(scenario) == ["disks"]


def test_an_alarm_without_a_reason_in_the_faults_is_a_violation() -> None:
    async def scenario(cluster: LedgerCluster) -> None:
        ledger = cluster.active[0].node.driver.replica.machine
        ledger.store = ledger.store[::-1]
        await cluster.require_soon(lambda: cluster.violations, "test", "no violation")

    assert failed_checks(scenario) == ["replicas"]


def test_a_call_that_never_returns_is_a_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(cluster: LedgerCluster) -> None:
        monkeypatch.setattr("raftserver.torture.simulated.library_cluster.PATIENCE_S", 2)
        cluster.spawn(cluster.active[0].call(lambda _: asyncio.Event().wait()))
        await cluster.require_liveness()

    assert failed_checks(scenario) == ["calls"]


@pytest.mark.parametrize("name", OPERATIONS)
def test_an_operation_succeeds(name: str) -> None:
    async def scenario(cluster: LedgerCluster) -> None:
        images = []
        await back_up(cluster, cluster.active[0])
        cluster.spawn(take_images(cluster, images))
        await cluster.require_soon(lambda: images, "test", "no image")
        for host in cluster.active:
            host.kill()
        assert await RepairScenario(cluster, images[-1], images[0]).run(OPERATIONS[name]) == []

    assert failed_checks(scenario) == []
