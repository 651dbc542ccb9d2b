"""The task that reads new events from the store on behalf of all watches on a server."""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from typing import NamedTuple

from raftserver.common.net.error_logging import report_failure
from raftserver.etcd.backend_interface import Backend
from raftserver.etcd.fairness import Pace, in_slices
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import KeyEvent
from raftserver.etcd.watch.index import Watcher, WatchIndex, indexed

EVENTS_PER_TURN = 1000
"""Roughly how many events the hub reads from the store before it yields to other requests."""

WATCHES_AT_ONCE = 10
"""How many watches are notified of a revision without interruption. The rest are notified in time slices."""


class SyncWaiter(NamedTuple):
    """A function to call, with the last revision sent, as soon as the hub has sent `revision`."""

    revision: int
    report: Callable[[int], None]


class WatchHub:
    """Sends new events to the watches that are up to date; others catch up in `WatchStream`.

    `revision` is the latest revision that the hub has sent or is sending.
    """

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._index = WatchIndex()
        # This task runs only while there are watches, so that writes cost nothing here without any.
        self._following: asyncio.Task[None] | None = None
        self._waiters: deque[SyncWaiter] = deque()  # by ascending revision
        self.revision = backend.store.revision
        self._synced = self.revision
        """The last revision that was sent to all of the hub's watches. It lags behind `revision` during a delivery."""

    def join(self, watcher: Watcher) -> bool:
        """Add a watch if it has received all events up to `revision`. Return whether the watch was added."""
        if self._following is None:
            self.revision = self._backend.store.revision
            self._synced = self.revision
        if watcher.next_revision <= self.revision:
            return False
        self._index.add(watcher)
        if self._following is None:
            self._following = asyncio.ensure_future(self._follow())
            self._following.add_done_callback(report_failure)
        return True

    def leave(self, watcher: Watcher) -> None:
        self._index.discard(watcher)
        if not self._index and self._following is not None:
            self._following.cancel()
            self._following = None
            self._synced = self._backend.store.revision
            self._report()

    def when_synced(self, report: Callable[[int], None]) -> None:
        """Call `report` with the current revision, once the hub's watches have received exactly the events up to it."""
        revision = self._backend.store.revision
        if self._following is None or self._synced >= revision:
            report(revision)
        else:
            self._waiters.append(SyncWaiter(revision, report))

    def _report(self) -> None:
        """Call the `when_synced` callbacks whose revision has now been sent to all watches."""
        while self._waiters and self._waiters[0].revision <= self._synced:
            self._waiters.popleft().report(self._synced)

    async def _follow(self) -> None:
        while True:
            await self._backend.wait_for_change(self.revision)
            while changes := await self._next_changes():
                for revision, events in changes:
                    await self._notify(revision, events)
                await asyncio.sleep(0)

    async def _next_changes(self) -> Sequence[tuple[int, Sequence[KeyEvent]]]:
        try:
            return self._backend.store.changes(self.revision + 1, EVENTS_PER_TURN)
        except RequestError:
            await self._leave_behind()
            return ()

    async def _notify(self, revision: int, events: Sequence[KeyEvent]) -> None:
        """Send a revision's events to the watches. Watches that start later do not get them."""
        self.revision = revision
        batch = await in_slices(indexed(events))
        pace = Pace()
        for number, watcher in enumerate(await self._index.matching_any(events, pace)):
            if number >= WATCHES_AT_ONCE:
                await pace.step()
            if revision >= watcher.next_revision:
                await watcher.stream.notify(watcher, revision, batch)
        self._synced = revision
        self._report()

    async def _leave_behind(self) -> None:
        """Let all watches catch up on their own, as their next events have been compacted.

        This happens only after a very large number of changes in one turn, or when a snapshot replaces the store.
        """
        missed = self.revision + 1
        self.revision = self._backend.store.revision
        pace = Pace()
        for watcher in list(self._index):
            await pace.step()
            watcher.stream.fall_behind(watcher, max(watcher.next_revision, missed))
        self._synced = self.revision
        self._report()

    async def stop(self) -> None:
        if self._following is not None:
            self._following.cancel()
            await asyncio.gather(self._following, return_exceptions=True)
            self._following = None
