"""The faults of a simulated cluster. Each is a coroutine that starts the fault, waits, and ends it."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from raftproof.torture.checks import POLL_INTERVAL_S
from raftproof.torture.nemesis import Fault, Kinds
from raftproof.torture.simulated import operators
from raftproof.torture.simulated.cluster import VirtualCluster
from raftproof.torture.simulated.disk import MAX_SYNC_S
from raftproof.torture.simulated.server import VirtualServer


async def with_setting(target: object, name: str, value: float, fault: Fault) -> None:
    """Change an attribute, and later reset it to its default."""
    setattr(target, name, value)
    await asyncio.sleep(fault.seconds)
    setattr(target, name, getattr(type(target), name))


# The network


def network_condition(name: str, greatest: float) -> Callable[[VirtualCluster, Fault], Awaitable[None]]:
    return lambda cluster, fault: with_setting(cluster.network.conditions, name, greatest * fault.amount, fault)


async def cut(cluster: VirtualCluster, fault: Fault) -> None:
    """Cut links. At the end, they are restored, also those of an overlapping cut."""
    hosts = [server.host_name for server in cluster.active]
    links = {(hosts[sender], hosts[receiver]) for sender, receiver in fault.links(cluster.servers)}
    cluster.network.cut |= links
    await asyncio.sleep(fault.seconds)
    cluster.network.cut -= links


async def narrow_link(cluster: VirtualCluster, fault: Fault) -> None:
    """Limit the connections of a server to about the rate that its messages need."""
    host = cluster.active[fault.victim].host_name
    cluster.network.bytes_per_s[host] = 2_000 + 20_000 * fault.amount
    await asyncio.sleep(fault.seconds)
    cluster.network.bytes_per_s.pop(host, None)


async def broken_connections(cluster: VirtualCluster, fault: Fault) -> None:
    if process := cluster.active[fault.victim].process:
        process.close_sockets()


# Processes and disks


async def crash(cluster: VirtualCluster, fault: Fault) -> None:
    await keep_down(cluster, cluster.active[fault.victim], fault)


async def keep_down(cluster: VirtualCluster, server: VirtualServer, fault: Fault) -> None:
    """Kill a process, or let its machine lose power; start it again later."""
    cluster.crash(server, loses_power=fault.amount > 0.3)
    await asyncio.sleep(fault.seconds)
    cluster.note_disagreement()
    cluster.start(server)


async def crash_within_sync(cluster: VirtualCluster, fault: Fault) -> None:
    """Crash a server during its next sync; start it again later."""
    server = cluster.active[fault.victim]
    server.disk.before_next_sync = lambda: cluster.crash(server, loses_power=fault.amount > 0.3)
    await asyncio.sleep(fault.seconds)
    server.disk.before_next_sync = None
    cluster.start(server)


async def clean_restart(cluster: VirtualCluster, fault: Fault) -> None:
    """Stop a server as SIGTERM does, and start it again."""
    server = cluster.active[fault.victim]
    process = server.process
    server.terminate()
    while process and server.process is process:
        await asyncio.sleep(POLL_INTERVAL_S)
    cluster.start(server)


async def quick_restarts(cluster: VirtualCluster, fault: Fault) -> None:
    """Crash and restart a server several times in a row."""
    server = cluster.active[fault.victim]
    for _ in range(4):
        cluster.crash(server)
        cluster.start(server)
        await asyncio.sleep(fault.seconds / 4)


async def power_failure(cluster: VirtualCluster, fault: Fault) -> None:
    """Crash all servers; start them again later, one after another."""
    servers = list(cluster.active)
    for server in servers:
        cluster.crash(server)
    await asyncio.sleep(fault.seconds)
    for server in servers:
        cluster.start(server)
        await asyncio.sleep(0.1)


async def pause(cluster: VirtualCluster, fault: Fault) -> None:
    if process := cluster.active[fault.victim].process:
        process.pause()
        await asyncio.sleep(fault.seconds)
        process.resume()


async def slow_disk(cluster: VirtualCluster, fault: Fault) -> None:
    await with_setting(cluster.active[fault.victim].disk, "max_sync_s", MAX_SYNC_S + fault.amount / 2, fault)


async def full_disk(cluster: VirtualCluster, fault: Fault) -> None:
    await with_setting(cluster.active[fault.victim].disk, "is_full", True, fault)


# Crashes together with random changes of members. A change is so short that they would rarely meet by chance.


async def crash_within_change(cluster: VirtualCluster, fault: Fault) -> None:
    """Crash the leader when it has appended a change."""
    cluster.appended_change.clear()
    operator = asyncio.create_task(operators.any_change(cluster, fault))
    with suppress(TimeoutError):
        await asyncio.wait_for(cluster.appended_change.wait(), cluster.request_timeout_s)
        if cluster.leader:
            await keep_down(cluster, cluster.leader, fault)
    await operator


async def missed_changes(cluster: VirtualCluster, fault: Fault) -> None:
    """Keep a server down while operators work. It hangs first, so the others still count it as connected."""
    server = cluster.active[fault.victim]
    if server.process:
        server.process.pause()
    changes = cluster.random.choice((operators.concurrent_changes, operators.migration, operators.migration))
    operator = asyncio.create_task(changes(cluster, fault._replace(victim=fault.other)))
    await asyncio.sleep(fault.seconds / 2)
    await keep_down(cluster, server, fault._replace(seconds=2 + fault.seconds / 2))
    await operator


# Clocks


async def clock_rate(cluster: VirtualCluster, fault: Fault) -> None:
    """Let a clock run at half to double speed."""
    host = cluster.active[fault.victim].host
    host.set_rate(2 ** (2 * fault.amount - 1))
    await asyncio.sleep(fault.seconds)
    host.set_rate(1.0)


async def clock_jump(cluster: VirtualCluster, fault: Fault) -> None:
    """Set a clock forward by up to three seconds."""
    cluster.active[fault.victim].host.jump(3 * fault.amount)


async def isolation_and_slow_clock(cluster: VirtualCluster, fault: Fault) -> None:
    """Isolate a server with a very slow clock: as leader, it notices late that it has lost leadership."""
    host = cluster.active[fault.victim].host
    host.set_rate(0.2)
    await cut(cluster, fault)
    host.set_rate(1.0)


FAULT_KINDS: Kinds = {
    "loss": (2, network_condition("loss", 0.5)),
    "duplication": (2, network_condition("duplication", 1.0)),
    "reordering": (2, network_condition("reordering_s", 0.4)),
    "delay": (2, network_condition("jitter_s", 0.4)),
    "narrow link": (2, narrow_link),
    "broken connections": (1, broken_connections),
    "one-way cut": (2, cut),
    "cut": (2, cut),
    "isolation": (3, cut),
    "deafness": (1, cut),
    "partition": (2, cut),
    "crash": (3, crash),
    "crash within a sync": (4, crash_within_sync),
    "clean restart": (2, clean_restart),
    "quick restarts": (1, quick_restarts),
    "power failure": (1, power_failure),
    "pause": (3, pause),
    "slow disk": (2, slow_disk),
    "full disk": (1, full_disk),
    "clock rate": (1, clock_rate),
    "clock jump": (1, clock_jump),
    "isolation and slow clock": (2, isolation_and_slow_clock),
    "leadership transfer": (2, operators.transfer),
    "addition": (3, operators.addition),
    "removal": (3, operators.removal),
    "replacement": (3, operators.replacement),
    "migration": (2, operators.migration),
    "new address": (2, operators.move),
    "concurrent changes": (2, operators.concurrent_changes),
    "crash within a change": (6, crash_within_change),
    "missed changes": (5, missed_changes),
    "backup": (3, operators.backup),
}
