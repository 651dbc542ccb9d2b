"""The faults of a simulated etcd cluster: those of any cluster, and the work of operators.

`raftserver.torture.simulated.faults` explains how to add a fault.
"""

import asyncio
from contextlib import suppress

from raftimpl.features import Feature
from raftserver.node.membership_changes import NEEDED_TO_JOIN
from raftserver.torture.etcd import admin_operations
from raftserver.torture.etcd.cluster import VirtualCluster
from raftserver.torture.etcd.foreign_server import foreign_server
from raftserver.torture.nemesis import Fault, FaultKind, FaultKinds
from raftserver.torture.simulated.faults import BASIC_FAULT_KINDS, keep_down
from raftserver.torture.simulated.slow_failing_disk import MAX_SYNC_S

CHANGES_PER_JOIN = 3
"""The number of membership changes by which a server joins: its addition, its name, and its promotion."""

MESSAGES_PER_CHANGE = 6
"""Roughly how many message delays pass between two membership changes of a joining server."""


async def crash_within_change(cluster: VirtualCluster, fault: Fault) -> None:
    """Crash the leader when it has appended a change."""
    operator = asyncio.create_task(admin_operations.any_change(cluster, fault))
    if await are_appended(cluster, 1) and cluster.leader:
        await keep_down(cluster, cluster.leader, fault)
    await operator


async def crash_within_join(cluster: VirtualCluster, fault: Fault) -> None:
    """Add a server. At any step of that join, crash the leader, the newest server, or another one."""
    random = cluster.random
    operator = asyncio.create_task(admin_operations.addition(cluster, fault))
    if await are_appended(cluster, random.randint(1, CHANGES_PER_JOIN)):
        await asyncio.sleep(random.randrange(MESSAGES_PER_CHANGE) * (cluster.network.delay_s() + MAX_SYNC_S / 2))
        victim = random.choice((cluster.leader, cluster.leader, cluster.active[-1], None))
        await keep_down(cluster, victim or random.choice(cluster.active), fault)
    await operator


async def are_appended(cluster: VirtualCluster, changes: int) -> bool:
    """Wait until a leader has appended this number of changes; return False if that takes too long."""
    with suppress(TimeoutError):
        for _ in range(changes):
            cluster.appended_change.clear()
            await asyncio.wait_for(cluster.appended_change.wait(), cluster.request_timeout_s)
        return True
    return False


async def missed_changes(cluster: VirtualCluster, fault: Fault) -> None:
    """Keep a server down while operators work. It hangs first, so the others still count it as connected."""
    server = cluster.active[fault.victim]
    if server.process:
        server.process.pause()
    changes = cluster.random.choice(
        (admin_operations.concurrent_changes, admin_operations.migration, admin_operations.migration)
    )
    operator = asyncio.create_task(changes(cluster, fault._replace(victim=fault.other)))
    await asyncio.sleep(fault.seconds / 2)
    await keep_down(cluster, server, fault._replace(seconds=2 + fault.seconds / 2))
    await operator


FAULT_KINDS: FaultKinds[VirtualCluster] = {
    **BASIC_FAULT_KINDS,
    "leadership transfer": FaultKind(2, admin_operations.transfer, (Feature.TRANSFERS,)),
    "addition": FaultKind(3, admin_operations.addition, NEEDED_TO_JOIN),
    "removal": FaultKind(3, admin_operations.removal, (Feature.CHANGES,)),
    "replacement": FaultKind(3, admin_operations.replacement, NEEDED_TO_JOIN),
    "migration": FaultKind(2, admin_operations.migration, NEEDED_TO_JOIN),
    "joint change": FaultKind(4, admin_operations.joint_change, (*NEEDED_TO_JOIN, Feature.JOINT_CONSENSUS)),
    "new address": FaultKind(2, admin_operations.move, (Feature.CHANGES,)),
    "concurrent changes": FaultKind(2, admin_operations.concurrent_changes, (Feature.CHANGES,)),
    "crash within a change": FaultKind(6, crash_within_change, (Feature.CHANGES,)),
    "crash within a join": FaultKind(4, crash_within_join, NEEDED_TO_JOIN),
    "foreign server": FaultKind(2, foreign_server),
    "missed changes": FaultKind(5, missed_changes, (Feature.CHANGES,)),
    "backup": FaultKind(3, admin_operations.backup),
}
