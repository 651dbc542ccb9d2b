"""A run of library nodes: phases of random faults, each followed by a check that a majority makes progress.

A liveness check that first heals everything misses the bugs in which a lasting fault keeps a working majority from
serving. So, as in the liveness mode of TigerBeetle's simulator, only a random majority is healed.
"""

import asyncio
from collections.abc import Sequence
from random import Random

from raftimpl.description import Description
from raftserver.common.json_logging import logger
from raftserver.node.api import Parts
from raftserver.torture.library.cluster import LEDGER_TIMING, LedgerCluster
from raftserver.torture.library.faults import FAULT_KINDS, MINORITY_FAULTS, TOLERATED_FAULTS
from raftserver.torture.library.late_retries import retry_after_retention
from raftserver.torture.library.repairs import LedgerImage, check_repairs, take_images
from raftserver.torture.library.replica_divergence import check_disputes
from raftserver.torture.nemesis import Fault, schedule
from raftserver.torture.promises import can_add_members, tolerated_failures, tolerates_cuts
from raftserver.torture.simulated.library_cluster import PATIENCE_S, NodeSetup
from raftserver.torture.simulated.limits import draw_file_sizes, draw_limits

PHASES = 4
PHASE_S = 2.0

REQUESTS_PER_S = 16

SETTLING_S = 0.1
"""Time for the lasting faults to take effect before progress is checked."""

MAX_LOADED_CHECK_S = 5.0
"""How long background clients keep sending during a progress check. Their load must end eventually, because a throttled
cluster with tiny limits can commit so slowly that every request times out."""

LASTING_S = 3 * PATIENCE_S
"""The duration of a fault that outlasts a check of progress."""

DISK_MACHINE_PROBABILITY = 0.7


def draw_faults(seed: str, servers: int, count: int) -> tuple[Fault, ...]:
    """Return the faults of all phases. Their times do not count the checks between the phases."""
    return schedule(f"{seed}/library", servers, PHASES * PHASE_S, count, FAULT_KINDS)


async def run_library(
    seed: str, servers: int, design: Description, parts: Parts, faults: Sequence[Fault]
) -> LedgerCluster:
    """Run the phases, the repairs and the disputes. Return the first cluster, which has all violations."""
    random = Random(f"{seed}/library")
    is_on_disk = random.random() < DISK_MACHINE_PROBABILITY
    setup = NodeSetup(parts, draw_limits(random), draw_file_sizes(random), LEDGER_TIMING, design)
    logger.info("limits", **setup.limits._asdict(), **setup.file_sizes._asdict(), is_on_disk=is_on_disk)
    cluster = LedgerCluster(f"{seed}/library", servers, setup, is_on_disk)
    images: list[LedgerImage] = []
    async with cluster.running():
        cluster.end_faults()
        imaging = cluster.spawn(take_images(cluster, images))
        await run_phases(cluster, faults)
        imaging.cancel()
        await cluster.require_liveness()
        await retry_after_retention(cluster)
    if images and not cluster.violations:
        await check_repairs(cluster, images)
    if servers > 1 and can_add_members(design) and not cluster.violations:  # a dispute ends with a replacement
        await check_disputes(cluster)
    return cluster


async def run_phases(cluster: LedgerCluster, faults: Sequence[Fault]) -> None:
    active: list[asyncio.Task[object]] = []

    def end_faults() -> None:
        logger.warning("the faults end")
        while active:
            active.pop().cancel()
        cluster.end_faults()

    for number in range(PHASES):
        clients = cluster.spawn(cluster.send_requests(cluster.requests, REQUESTS_PER_S, PHASE_S + MAX_LOADED_CHECK_S))
        due = [fault._replace(at=fault.at % PHASE_S) for fault in faults if fault.at // PHASE_S == number]
        active += [cluster.spawn(cluster.inject(fault, FAULT_KINDS)) for fault in due]
        await asyncio.sleep(PHASE_S)
        end_faults()

        repair_irreplaceable_files(cluster)
        minority = draw_minority(cluster)
        lasting = draw_lasting_faults(cluster, minority)
        active += [cluster.spawn(cluster.inject(fault, FAULT_KINDS)) for fault in lasting]
        await asyncio.sleep(SETTLING_S)
        majority = [host for position, host in enumerate(cluster.active) if position not in minority]
        situation = " and ".join(f"{fault.kind} (s{fault.victim})" for fault in lasting)
        await cluster.require_service(majority, "progress", f"during {situation}")
        clients.cancel()
        cluster.counts["majorities under lasting faults"] += 1
        if cluster.random.random() < 0.5:  # otherwise, the minority falls far behind during the next phase
            end_faults()
    end_faults()


def repair_irreplaceable_files(cluster: LedgerCluster) -> None:
    """Repair the files of each node whose disk machine is ahead of its commit index.

    Such a node cannot replace a damaged snapshot before the next commit, so it is not a healthy member of a majority.
    """
    for host in cluster.active:
        on_disk = host.node.driver.replica.on_disk if host.node and host.is_serving else None
        if on_disk and on_disk.is_ahead and host.disk.damage:
            host.disk.damage.clear()
            cluster.counts["repairs of irreplaceable files"] += 1


def draw_minority(cluster: LedgerCluster) -> list[int]:
    """Return the positions of as many nodes as may fail. Like other faults, it aims at the leader half of the time."""
    positions = cluster.random.sample(range(cluster.servers), cluster.servers)
    if cluster.random.random() < 0.5:
        positions.sort(key=lambda position: position != cluster.leader)
    return positions[: tolerated_failures(cluster.setup.design, cluster.servers)]


def draw_lasting_faults(cluster: LedgerCluster, minority: Sequence[int]) -> list[Fault]:
    """Return a severe fault for each node of a minority, and a mild fault that may hit any node."""
    random = cluster.random

    def draw(kinds: Sequence[str], victim: int) -> Fault:
        return Fault(0.0, random.choice(kinds), victim, random.randrange(cluster.servers), LASTING_S, random.random())

    kinds = MINORITY_FAULTS if tolerates_cuts(cluster.setup.design) else ("crash", "pause", "isolation")
    severe = [draw(kinds, victim) for victim in minority]
    return [*severe, draw(TOLERATED_FAULTS, random.randrange(cluster.servers))]
