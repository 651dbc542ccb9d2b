"""Retry commands long after their first attempts, when the nodes may have forgotten their request ids."""

import asyncio

from raftserver.node.driver.request_window import RETENTION_REQUEST_TIMEOUTS
from raftserver.torture.library.cluster import LedgerCluster

RETRIES = 4


async def retry_after_retention(cluster: LedgerCluster) -> None:
    """Let a healthy cluster forget as many ids as its limits allow, restart a node, and retry earlier commands."""
    timing = cluster.setup.timing
    await asyncio.sleep(RETENTION_REQUEST_TIMEOUTS * timing.request_timeout + timing.election_timeout)
    await cluster.write_with_id(cluster.random.choice(cluster.active))  # only a new id makes the nodes forget old ones
    restarted = cluster.random.choice(cluster.active)
    restarted.kill()
    await cluster.require_liveness()
    await retry_earlier_commands(cluster)


async def retry_earlier_commands(cluster: LedgerCluster) -> None:
    """Retry random commands at healthy nodes. Raises FailedCheckError if the ledger then contains one twice."""
    if hosts := cluster.supervised:
        for _ in range(RETRIES):
            await cluster.retry_late(cluster.random.choice(hosts))
        await cluster.read(cluster.random.choice(hosts))
