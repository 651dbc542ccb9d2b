"""Automatic compaction of the store's history, like etcd's --auto-compaction-retention."""

import asyncio
from collections import deque
from contextlib import suppress
from typing import NamedTuple

from raftserver.etcd.store.machine import StoreMachine
from raftserver.etcd.store.requests import Compaction
from raftserver.node import Node, RequestFailedError

MIN_INTERVAL_S = 0.1
MAX_INTERVAL_S = 300.0


class Retention(NamedTuple):
    """How much history automatic compaction keeps: a duration, a number of revisions, or all if neither is set."""

    seconds: float = 0
    revisions: int = 0


class Sample(NamedTuple):
    """The store's revision at a time of the event loop's clock."""

    time: float
    revision: int


async def compact_regularly(node: Node[StoreMachine], retention: Retention) -> None:
    """Compact the history that is not retained, while this server leads.

    That happens ten times in the retained period, and at least every five minutes. Followers record their revisions
    too, so that a new leader continues at once.
    """
    loop = asyncio.get_running_loop()
    interval_s = max(MIN_INTERVAL_S, min(retention.seconds / 10 or MAX_INTERVAL_S, MAX_INTERVAL_S))
    samples: deque[Sample] = deque()
    oldest = 0  # the revision to compact at; 0 until a sample is old enough
    while any(retention):
        samples.append(Sample(loop.time(), node.machine.store.revision))
        while samples and samples[0].time <= loop.time() - retention.seconds:
            oldest = samples.popleft().revision - retention.revisions
        if node.leadership.is_leader and oldest > max(1, node.machine.store.compact_revision):
            with suppress(RequestFailedError):  # there is no quorum: the next iteration tries again
                await node.propose(Compaction(oldest))
        await asyncio.sleep(interval_s)
