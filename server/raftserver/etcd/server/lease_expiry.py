"""Lease expiry: the leader keeps time, and revokes expired leases through the log."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from heapq import heappop, heappush
from itertools import islice
from typing import NamedTuple

from raftserver.etcd.store.machine import StoreMachine
from raftserver.etcd.store.requests import LeaseExpire, LeaseResponse
from raftserver.etcd.store.store import Store
from raftserver.node import Node, RequestFailedError

MAX_EXPIRED = 500
"""The most expired leases that the leader revokes per heartbeat interval."""

MIN_STALE_DEADLINES = 1_000
"""How many outdated deadlines the expiry queue may hold, beyond one per lease, before it is rebuilt."""


class Deadline(NamedTuple):
    """The time at which lease `id` expires. The deadline is stale if the lease has been renewed since `renewal`."""

    end: float
    id: int
    renewal: int


class Lessor:
    """Tracks each lease's deadline by the leader's clock. Followers do not track deadlines.

    The leader learns of grants and renewals when it applies them, so no lease ends before the time granted to its
    client. As in etcd, a new leader gives every lease its full time again, because it does not know the old deadlines.
    If the leader has not seen a renewal yet, the store refuses to end the lease (`LeaseExpire`).
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self.on_role_change(Store(), is_leader=False)

    def on_role_change(self, store: Store, is_leader: bool) -> None:
        """Restart every lease's full TTL if this server is now the leader. Otherwise, forget all deadlines."""
        self._store = store
        now = self._clock()
        deadlines = {}
        for id in store.leases() if is_leader else ():
            lease = store.lease(id)
            if lease:
                deadlines[id] = Deadline(now + lease.ttl, id, lease.renewal)
        self._set_deadlines(deadlines)

    def _set_deadlines(self, deadlines: dict[int, Deadline]) -> None:
        self._deadlines = deadlines  # the latest one of each lease; a heap cannot replace an element
        self._queue = sorted(deadlines.values())  # a heap; it may also contain outdated deadlines
        # Rebuilding only at double the size takes amortized logarithmic time.
        self._max_queue = 2 * len(deadlines) + MIN_STALE_DEADLINES

    def on_applied(self, answer: LeaseResponse) -> None:
        """Note a grant or renewal that was applied while this server leads."""
        lease = self._store.lease(answer.id)
        if lease:
            deadline = Deadline(self._clock() + answer.ttl, answer.id, lease.renewal)
            self._deadlines[answer.id] = deadline
            heappush(self._queue, deadline)
            if len(self._queue) > self._max_queue:
                self._set_deadlines({id: kept for id, kept in self._deadlines.items() if self._is_alive(kept)})

    def _is_alive(self, deadline: Deadline) -> bool:
        """Return whether a deadline still applies: its lease exists, and has not been renewed since it was set."""
        lease = self._store.lease(deadline.id)
        return lease is not None and lease.renewal == deadline.renewal

    def remaining(self, id: int) -> float:
        """Return the seconds left on a lease, or 0 if the lease has expired or is unknown."""
        deadline = self._deadlines.get(id)
        return max(0.0, deadline.end - self._clock()) if deadline else 0.0

    def expired(self) -> Iterator[LeaseExpire]:
        """Yield a revocation request for each expired lease. A request is repeated only after `retry_if_alive`."""
        now = self._clock()
        while self._queue and self._queue[0].end <= now:
            deadline = heappop(self._queue)
            if self._is_alive(deadline):
                yield LeaseExpire(deadline.id, deadline.renewal)

    def retry_if_alive(self, request: LeaseExpire) -> None:
        """Handle the end of a request from `expired`: if the lease still exists, try again later."""
        deadline = self._deadlines.get(request.id)
        if deadline and deadline.renewal == request.renewal and self._is_alive(deadline):
            heappush(self._queue, deadline)


class LeaseKeeper:
    """Runs a `Lessor` while the node is the leader. Noticing a leader change late can only lengthen leases."""

    def __init__(self, node: Node[StoreMachine]) -> None:
        self._node = node
        self._lessor = Lessor(asyncio.get_running_loop().time)
        # The term and the machine while it leads; a snapshot replaces the machine.
        self._led: tuple[int, StoreMachine] | None = None

    def remaining(self, id: int) -> float | None:
        """Return the remaining seconds of a lease; None if this server is not the leader, whose clock decides."""
        self._follow_leadership()
        return self._lessor.remaining(id) if self._led else None

    async def expire(self) -> None:
        """Revoke expired leases through the log, until cancelled. A lease survives if a renewal is applied first."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                self._follow_leadership()
                for request in islice(self._lessor.expired(), MAX_EXPIRED):
                    tasks.create_task(self._end(request))
                await asyncio.sleep(self._node.configuration.timing.heartbeat_interval)

    async def _end(self, request: LeaseExpire) -> None:
        with suppress(RequestFailedError):
            await self._node.propose(request)
        self._lessor.retry_if_alive(request)

    def _follow_leadership(self) -> None:
        machine = self._node.machine
        term, _, is_leader = self._node.leadership
        led = (term, machine) if is_leader else None
        if led != self._led:
            self._led = led
            self._lessor.on_role_change(machine.store, is_leader)
            machine.on_lease = self._lessor.on_applied if is_leader else None
