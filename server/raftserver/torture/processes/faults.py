"""The faults of a cluster of processes. Each is a coroutine that starts the fault, waits, and ends it.

Faults overlap in time, so each fault must cope with a server that another fault has killed, paused or locked.
"""

import asyncio
import signal
from contextlib import suppress
from pathlib import Path
from random import Random

from raftimpl.features import Feature
from raftserver.node.membership_changes import NEEDED_TO_JOIN
from raftserver.torture.nemesis import Fault, FaultKind, FaultKinds
from raftserver.torture.processes.cluster import RealCluster, tail_of
from raftserver.torture.promises import tolerated_failures


async def kill(cluster: RealCluster, fault: Fault) -> None:
    """Kill one process, or all (kill -9); start them again later."""
    servers = range(cluster.servers) if fault.kind == "kill all" else [fault.victim]
    for server in servers:
        await cluster.kill(server)
    await asyncio.sleep(fault.seconds)
    for server in servers:
        await cluster.start(server)


async def pause(cluster: RealCluster, fault: Fault) -> None:
    """Stop a process for a while (SIGSTOP, SIGCONT)."""
    cluster.signal(fault.victim, signal.SIGSTOP)
    await asyncio.sleep(fault.seconds)
    cluster.signal(fault.victim, signal.SIGCONT)


async def transfer(cluster: RealCluster, fault: Fault) -> None:
    leader = await cluster.leader()
    other = fault.other if fault.other != leader else (fault.other + 1) % cluster.servers
    if leader is not None and leader != other:
        status = await cluster.ask(other, "maintenance/status", 1)
        member = status["header"]["member_id"] if status else 0
        if await cluster.ask(leader, "maintenance/transfer-leadership", 3, targetID=member) is None:
            cluster.counts["transfers that failed"] += 1


async def cut(cluster: RealCluster, fault: Fault) -> None:
    """Block links; for half of the faults, also end their connections."""
    proxies = cluster.proxies_of(fault)
    for proxy in proxies:
        proxy.is_blocked = True
        if fault.amount > 0.5:
            proxy.reset()
    await asyncio.sleep(fault.seconds)
    for proxy in proxies:
        proxy.is_blocked = False


async def slow_links(cluster: RealCluster, fault: Fault) -> None:
    """Add latency to all links of a server, or limit them to a few kilobytes per second."""
    proxies = cluster.proxies_of(fault)
    for proxy in proxies:
        if fault.kind == "delay":
            proxy.delay_s = 0.3 * fault.amount
        else:
            proxy.bytes_per_s = int(4_000 + 60_000 * fault.amount)
    await asyncio.sleep(fault.seconds)
    for proxy in proxies:
        proxy.delay_s = 0.0
        proxy.bytes_per_s = 0


async def broken_connections(cluster: RealCluster, fault: Fault) -> None:
    """End all connections of a server; it can reconnect at once."""
    for proxy in cluster.proxies_of(fault):
        proxy.reset()


async def full_disk(cluster: RealCluster, fault: Fault) -> None:
    """Fill the disk of a server, so that it stops; start it again when there is space."""
    disk = cluster.disks[fault.victim]
    if not disk.has_own_file_system:
        cluster.counts["faults skipped: no file system of its own"] += 1
        return
    cluster.may_stop.add(fault.victim)
    await asyncio.to_thread(disk.fill)
    await asyncio.sleep(fault.seconds)
    disk.free()
    await asyncio.sleep(1.0)
    cluster.may_stop.discard(fault.victim)
    await cluster.start(fault.victim)


async def torn_tail(cluster: RealCluster, fault: Fault) -> None:
    """Kill a server and append random bytes to its log, as if the power had failed during a write."""
    async with cluster.keep_down(fault.victim) as synced:
        if synced:
            garbage = Random(f"{fault.amount}").randbytes(int(1 + 200 * fault.amount))
            with suppress(OSError), synced.path.open("ab", buffering=0) as log:  # its disk may be full at the same time
                log.write(garbage)
    await asyncio.sleep(fault.seconds)
    await cluster.start(fault.victim)


async def damaged_log(cluster: RealCluster, fault: Fault) -> None:
    """Kill a server and damage a byte of its fsynced log: it must refuse to start. Then repair the byte."""
    server = fault.victim
    async with cluster.keep_down(server) as synced:
        if synced:
            offset = int(fault.amount * (synced.length - 1))
            cluster.may_stop.add(server)
            flip_bit(synced.path, offset)
            try:
                await expect_refusal(cluster, server, synced.path, offset)
            finally:
                flip_bit(synced.path, offset)
                cluster.may_stop.discard(server)
    await asyncio.sleep(fault.seconds)
    await cluster.start(server)


async def expect_refusal(cluster: RealCluster, server: int, damaged: Path, offset: int) -> None:
    """Start a server with a damaged file. It must exit, and name the file in its log."""
    process = await cluster.force_start(server)
    with suppress(TimeoutError):
        await asyncio.wait_for(process.wait(), cluster.liveness_timeout_s)
    has_exited = process.returncode is not None
    log = tail_of(cluster.log_of(server))
    if not has_exited or damaged.name not in log:
        text = f"byte {offset} of {damaged} was damaged, and the server did not report it: {log}"
        cluster.report("damaged logs", text)
    cluster.counts["damage refused"] += int(has_exited)
    await cluster.force_kill(server)


async def replacement(cluster: RealCluster, fault: Fault) -> None:
    """Kill a server permanently; a new member takes its place. Only if all servers vote, and one at a time."""
    if not tolerated_failures(cluster.design, cluster.servers) or cluster.is_replacing:
        return
    cluster.is_replacing = True
    statuses = await cluster.ask_all("maintenance/status")
    status = statuses[fault.victim]
    if status and not any(answer is None or answer.get("isLearner") for answer in statuses):
        async with cluster.keep_down(fault.victim) as synced:
            if synced:
                await cluster.replace(fault.victim, status["header"]["member_id"])
    await asyncio.sleep(fault.seconds)
    await cluster.start(fault.victim)
    cluster.is_replacing = False


def flip_bit(path: Path, offset: int) -> None:
    """Invert a bit of a byte in a file; a second call restores it."""
    with path.open("r+b") as file:
        file.seek(offset)
        (value,) = file.read(1)
        file.seek(offset)
        file.write(bytes([value ^ 0x20]))


FAULT_KINDS: FaultKinds[RealCluster] = {
    "kill": FaultKind(4, kill),
    "kill all": FaultKind(1, kill),
    "pause": FaultKind(3, pause),
    "leadership transfer": FaultKind(2, transfer, (Feature.TRANSFERS,)),
    "replacement": FaultKind(4, replacement, NEEDED_TO_JOIN),
    "one-way cut": FaultKind(2, cut),
    "cut": FaultKind(2, cut),
    "isolation": FaultKind(3, cut),
    "delay": FaultKind(2, slow_links),
    "slow links": FaultKind(1, slow_links),
    "broken connections": FaultKind(1, broken_connections),
    "full disk": FaultKind(2, full_disk),
    "torn tail": FaultKind(2, torn_tail),
    "damaged log": FaultKind(2, damaged_log),
}
