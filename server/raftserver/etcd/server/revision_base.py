"""Choose the revision at which a restored or forced cluster continues.

The data of such a cluster cannot tell which revisions clients have seen: writes were lost, and the same data may have
been recovered before. Only the time can, so the new revision is the number of microseconds since 1970. It exceeds all
earlier revisions if the clock has advanced by a microsecond for each revision since the previous recovery.

The servers' clocks differ, so the revision goes through the log, where the first proposal wins.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime

from raftserver.common.json_logging import logger
from raftserver.etcd.store.machine import StoreMachine
from raftserver.etcd.store.requests import RevisionBase
from raftserver.node import Node, RequestFailedError

WallClock = Callable[[], float]
"""Returns the seconds since 1970, like `time.time`."""

EARLIEST_S = datetime(2025, 1, 1, tzinfo=UTC).timestamp()
"""A clock that shows an earlier time has not been set, and would choose a revision below that of earlier recoveries."""

LATEST_S = datetime(2200, 1, 1, tzinfo=UTC).timestamp()
"""Until this time, a base leaves more than 10^15 revisions below 2^53, up to which JavaScript's numbers are exact."""

REVISIONS_PER_S = 1_000_000

# For data that is ahead of the clock. Such skips add up, so they are small enough for thousands of recoveries.
MIN_SKIP = 10**12
SKIP_PER_S = 10_000


def base_at(now_s: float, revision: int) -> int:
    """Return the revision at which a cluster continues whose recovered data ends at `revision`."""
    base = int(now_s * REVISIONS_PER_S)
    if base > revision:
        return base
    # An earlier recovery had a fast clock or a huge --bump-revision. The skip still grows with the time, so that two
    # recoveries of this data differ.
    return revision + MIN_SKIP + int((now_s - EARLIEST_S) * SKIP_PER_S)


async def establish_base(node: Node[StoreMachine], clock: WallClock) -> None:
    """Return as soon as this server's store awaits no new base. Clients must not be served earlier."""
    if not node.machine.store.awaits_base:
        return
    timing = node.configuration.timing
    while node.machine.store.awaits_base:
        now_s = clock()
        if EARLIEST_S <= now_s < LATEST_S:
            logger.info("this cluster was recovered: clients are served as soon as a majority has chosen its revision")
            with suppress(RequestFailedError):
                await node.propose(RevisionBase(base_at(now_s, node.machine.store.revision)))
        else:
            logger.error(
                "set the clock of this machine: a recovered cluster takes its revision from the time, and serves no"
                " clients until then",
                unix_time=int(now_s),
            )
        if node.machine.store.awaits_base:
            await asyncio.sleep(timing.election_timeout)
    logger.info("the recovered cluster has its new revision", revision=node.machine.store.compact_revision)
