"""Say what a request was waiting for when it timed out, so that its error does not blame a quorum that works."""

import asyncio
import math
from collections.abc import Callable

from raftimpl.core.raft import Raft
from raftimpl.core.types import ServerState
from raftserver.node.driver.applier import Applier
from raftserver.node.driver.interfaces import Transport
from raftserver.node.driver.pending_requests import Stage
from raftserver.node.driver.replica_comparison import ReplicaComparison
from raftserver.node.driver.work_queue import running_clock
from raftserver.node.limits import Timing

NO_QUORUM = "no quorum has answered in time"

OWN_CAUSES = {
    Stage.QUEUE: "",
    Stage.ID_ROOM: "the command waited for room in the table of request ids; see `Limits.extra_request_ids`",
    Stage.THROTTLE: "the command was held back so that a new member can catch up",
    Stage.APPLY: "the request waited for this node's state machine to apply committed commands",
}
"""The stages in which a request needs nothing from other servers."""


class TimeoutCauses:
    """Observes one server to explain its timeouts.

    `state` returns the core's latest state, `live_leader` the leader that the server hears from, and `is_transferring`
    whether the server hands over its leadership.
    """

    def __init__(
        self,
        raft: Raft,
        applier: Applier,
        comparison: ReplicaComparison,
        transport: Transport,
        timing: Timing,
        state: Callable[[], ServerState],
        live_leader: Callable[[], int | None],
        is_transferring: Callable[[], bool],
    ) -> None:
        self._now = running_clock(asyncio.get_running_loop())
        self._raft = raft
        self._applier = applier
        self._comparison = comparison
        self._transport = transport
        self._long_s = timing.request_timeout / 2  # a delay that accounts for most of a timeout
        self._interval_s = timing.heartbeat_interval
        self._state = state
        self._live_leader = live_leader
        self._is_transferring = is_transferring
        self._ticked_at = math.inf
        self._sync_began_at = math.inf
        self._delay = (-math.inf, "")  # when the last long delay of the whole server ended, and its description

    def on_tick(self) -> None:
        self._note_pause()
        self._ticked_at = self._now()

    def on_sync_begin(self) -> None:
        self._sync_began_at = self._now()

    def on_sync_end(self) -> None:
        self._note_pause()
        self._note_slow_disk()
        self._sync_began_at = math.inf

    def _note_pause(self) -> None:
        if self._now() - self._ticked_at - self._interval_s >= self._long_s:
            self._delay = self._now(), "this node's event loop was blocked, or its process was paused"
            self._sync_began_at = max(self._sync_began_at, self._now())  # the disk may have answered long ago

    def _note_slow_disk(self) -> None:
        if self._now() - self._sync_began_at >= self._long_s / 2:  # a request may wait for several fsyncs in a row
            self._delay = self._now(), "the request waited for this node's disk"

    def explain(self, stage: Stage) -> str:
        """Return what a request in this stage is waiting for, or an empty string if it only waits its turn."""
        self._note_pause()
        self._note_slow_disk()
        ended_at, delay = self._delay
        if self._now() - ended_at < self._long_s:
            return delay
        if stage is Stage.APPLY or self._applier.is_behind or self._applier.queued_restores:
            return OWN_CAUSES[Stage.APPLY]
        if stage is not Stage.READ and (obstacle := self._obstacle_to_writes()):
            return obstacle
        leader = self._live_leader()
        if leader is None:
            return f"{NO_QUORUM}, and this node knows of no leader"
        if stage in OWN_CAUSES:
            return OWN_CAUSES[stage]
        if leader == self._state().id:
            return NO_QUORUM
        return "the request waited for the leader's answer, or for this node to receive the leader's log"

    def _obstacle_to_writes(self) -> str:
        if self._applier.is_log_full:
            return "the command waited for a snapshot, because this node's log is full"
        if self._is_transferring():
            return "the command was held back during a transfer of the leadership"
        state = self._state()
        reports = self._comparison.reports
        overloaded = {peer for peer in reports if reports[peer].is_overloaded and self._transport.is_connected(peer)}
        voters = self._raft.configuration(state).all_voters
        if state.leader_id in overloaded or not self._raft.is_quorum(state, voters - overloaded):
            return "the command waited for the state machines or the snapshots of other nodes, which have fallen behind"
        return ""
