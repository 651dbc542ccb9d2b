"""Represent schedules as plain values, and replay them."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.adapter.cluster import AdapterCluster, Checks
from raftproof.adapter.protocol import Adapter, AdapterError, ClusterEvent, ClusterSetup
from raftproof.adapter.recovery import FULL_PATIENCE, Standstill, recover
from raftproof.oracle.errors import InconclusiveError

END_OF_RUN = (AdapterError, InconclusiveError)
"""After these errors, the cluster has a `violation`, or a deviation that has left its state unknown."""


class Schedule(NamedTuple):
    """The events of a run. If `down` is not None, a recovery without these servers follows."""

    setup: ClusterSetup
    events: tuple[ClusterEvent, ...]
    down: tuple[str, ...] | None = None


class FinishedRun(NamedTuple):
    """A cluster at the end of a run, and the standstill if its recovery has failed."""

    cluster: AdapterCluster
    standstill: Standstill | None = None

    @property
    def schedule(self) -> Schedule:
        """The schedule that repeats it, without the events that were not possible."""
        events = tuple(self.cluster.events)
        if self.standstill is None:
            return Schedule(self.cluster.setup, events)
        return Schedule(self.cluster.setup, events[: self.standstill.start], self.standstill.down)


def replay(
    adapter: Adapter, schedule: Schedule, checks: Checks = "specification", patience: int = FULL_PATIENCE
) -> FinishedRun:
    """Begin a run, and repeat a schedule up to the first violation. Raises the errors of `AdapterCluster()`."""
    cluster = AdapterCluster(adapter, schedule.setup, checks)
    standstill = None
    with suppress(*END_OF_RUN):
        for _ in replayed_events(cluster, schedule.events):
            pass
        if schedule.down is not None:
            standstill = recover(cluster, schedule.down, patience)
    return FinishedRun(cluster, standstill)


def replayed_events(cluster: AdapterCluster, events: Iterable[ClusterEvent]) -> Iterator[None]:
    """Execute those of some events that are possible; yield after each.

    A delivery whose message was not sent is replaced by a similar one: once an event is removed, another one often
    sends the message instead.
    """
    for event in events:
        if cluster.is_stopped:
            return
        if cluster.execute(event) or (event.do == "deliver" and deliver_similar(cluster, event)):
            yield


def deliver_similar(cluster: AdapterCluster, event: ClusterEvent) -> bool:
    for message in reversed(cluster.messages.waiting):
        is_on_link = message.sender == event.sender and message.to == event.server
        if is_on_link and event.message_type in (None, type(message).__name__):
            source, _, position = cluster.messages.origin_of(message)
            return cluster.execute(replace(event, source=source, position=position))
    return False
