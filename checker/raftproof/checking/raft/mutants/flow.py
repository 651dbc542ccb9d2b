"""Mutants of flow control: they send too much, or stop sending."""

from collections.abc import Collection

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.mutants.catalogue import NEXT_INDEX, ONLY_LIVENESS, mutant
from raftspec import properties

SNAPSHOT = Bounds(terms=1, writes=0, compactions=1, heartbeats=2, candidates={1: 0})


@mutant(
    properties.LEADERS_DO_NOT_FLOOD_FOLLOWERS,
    Bounds(servers=2, terms=1, writes=1),
    "an earlier bug in this implementation, which stalled followers on slow links",
    invisible=NEXT_INDEX,
)
class RepeatUnacknowledged(Raft):
    """A leader resends unacknowledged entries in every AppendEntries."""

    def after_sending(self, state: core.ServerState, outputs: tuple[core.Output, ...]) -> core.ServerState:
        return state


@mutant(
    properties.LEADERS_DO_NOT_FLOOD_FOLLOWERS,
    Bounds(servers=2, terms=1, writes=3, batch=1),
    "etcd PR #14633",
    invisible=NEXT_INDEX,
)
class FullWindowLeaks(Raft):
    """A leader keeps sending entries, one at a time, after it has reached the limit on unacknowledged entries."""

    def entries_allowed(self, leader: core.ServerState, follower: int) -> int:
        return max(super().entries_allowed(leader, follower), int(leader.flow[follower] is core.Flow.REPLICATE))


@mutant(properties.LEADERS_DO_NOT_FLOOD_FOLLOWERS, SNAPSHOT, "redpanda PR #3245", invisible=NEXT_INDEX)
class SnapshotAtEveryHeartbeat(Raft):
    """A leader resends a snapshot with each heartbeat, although an earlier copy is still in flight."""

    def retrying_snapshots(self, state: core.ServerState, under_way: Collection[int]) -> core.ServerState:
        return super().retrying_snapshots(state, ())


@mutant(properties.LIVENESS, SNAPSHOT, "dgraph #2698", invisible=ONLY_LIVENESS)
class LostSnapshotIsNeverRepeated(Raft):
    """A leader waits forever for the acknowledgement of a snapshot that was lost."""

    def retrying_snapshots(self, state: core.ServerState, under_way: Collection[int]) -> core.ServerState:
        return state


@mutant(properties.LIVENESS, Bounds(servers=2, terms=1, writes=0), "etcd raft PR #52", invisible=ONLY_LIVENESS)
class HeartbeatEndsNoProbe(Raft):
    """A leader ignores heartbeat responses that show no progress, so it never resends a lost AppendEntries."""

    def handle_acknowledgement(
        self, state: core.ServerState, follower: int, response: core.AppendEntriesResponse
    ) -> core.Step:
        is_new = response.index > state.match_index[follower]
        return super().handle_acknowledgement(state, follower, response) if is_new else core.Step(state)
