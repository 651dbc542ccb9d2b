"""Mutants that fail only in a rare situation, even though ordinary situations cover all of their branches."""

from typing import Any

from msgspec.structs import asdict, replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.mutants.catalogue import DERIVED, mutant
from raftspec import properties


@mutant(
    properties.LIVENESS,
    Bounds(terms=1, writes=0, compactions=1, heartbeats=1),
    "Raft paper, Figure 13",
    "HandleAppendEntries",
)
class OnlyFollowersInstall(Raft):
    """A candidate that receives a snapshot steps down and acknowledges the snapshot, but does not install it."""

    def handle_install_snapshot(self, state: core.ServerState, leader: int, request: core.InstallSnapshot) -> core.Step:
        after, outputs = super().handle_install_snapshot(state, leader, request)
        if state.role is not core.Role.FOLLOWER:
            after = replace(after, log=state.log, commit_index=state.commit_index)
        return core.Step(after, outputs)


@mutant(
    properties.LEADER_COMPLETENESS,
    Bounds(terms=2, writes=1, changes=2, candidates={1: 0, 2: 1}, cut=((0, 2),)),
    "Raft thesis, section 4.1",
    "ChangeConfiguration",
)
class WriteHidesPendingChange(Raft):
    """A leader looks for a pending membership change only in its last entry, so a later write hides the change."""

    def may_change(self, state: core.ServerState) -> bool:
        last = state.log.last_index
        is_pending = last > state.commit_index and last in state.log.changes
        return self.has_committed_in_term(state) and not is_pending


class RankedState(core.ServerState, frozen=True):
    """A server with a field of its own."""

    ranking: tuple[int, ...] = ()
    """The followers that are ahead of the quorum. They are meant to be in descending order of match_index."""


class KeepsRanking(Raft):
    """The bookkeeping of `RankingGoesStale`: a follower leaves the ranking when the quorum has caught up with it."""

    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        return RankedState(**asdict(super().start(server, disk)))

    def follower_in_term(self, state: core.ServerState, term: int, voted_for: int | None = None) -> core.ServerState:
        return RankedState(**asdict(super().follower_in_term(state, term, voted_for)))

    def handle(self, state: core.ServerState, input: core.Input) -> core.Step:
        after: Any
        after, outputs = super().handle(state, input)
        if after.ranking:
            held = self.index_held_by_quorum(after)
            after = replace(
                after, ranking=tuple(ranked for ranked in after.ranking if after.match_index[ranked] > held)
            )
        return core.Step(after, outputs)


@mutant(
    properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST,
    Bounds(servers=7, terms=1, writes=1, heartbeats=1, candidates={1: 0}, cut=((0, 4), (0, 5), (0, 6))),
    "openraft #1802",
    "AdvanceCommitIndex",
)
class RankingGoesStale(KeepsRanking):
    """A leader ranks its followers by match_index, but does not update a follower's rank when it advances."""

    def replicating_to(self, leader: Any, follower: int) -> core.ServerState:
        ranking = leader.ranking
        held = leader.match_index
        if follower not in ranking and follower in self.configuration(leader).all_voters:
            place = max((at + 1 for at, ranked in enumerate(ranking) if held[ranked] >= held[follower]), default=0)
            ranking = (*ranking[:place], follower, *ranking[place:])
        return super().replicating_to(replace(leader, ranking=ranking), follower)

    def index_held_by_quorum(self, state: Any) -> int:
        held = super().index_held_by_quorum(state)
        for count, last in enumerate(state.ranking, 1):
            if self.is_quorum(state, {state.id, *state.ranking[:count]}):
                return max(held, int(state.match_index[last]))
        return held


class CachingState(core.ServerState, frozen=True):
    """A server that caches a configuration, for use while its log contains none."""

    members: core.Configuration | None = None


class CachesMembers(Raft):
    """The bookkeeping of `CachedMembersSurviveSnapshot`. On its own, it never fills the cache."""

    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        return CachingState(**asdict(super().start(server, disk)))

    def follower_in_term(self, state: Any, term: int, voted_for: int | None = None) -> core.ServerState:
        return CachingState(**asdict(super().follower_in_term(state, term, voted_for)), members=state.members)

    def configuration(self, state: Any) -> core.Configuration:
        has_configuration = state.log.changes or state.log.snapshot.configuration
        return super().configuration(state) if has_configuration or not state.members else state.members


@mutant(
    properties.DERIVED_STATE_FOLLOWS_THE_LOG,
    Bounds(terms=2, writes=0, changes=1, compactions=1, heartbeats=1, candidates={1: 0, 2: 1}, cut=((0, 2),)),
    "openraft #1808",
    invisible=DERIVED,
)
class CachedMembersSurviveSnapshot(CachesMembers):
    """A snapshot erases an uncommitted membership change, but the server keeps using that configuration."""

    def restored(self, state: core.ServerState, snapshot: core.Snapshot) -> core.ServerState:
        after = super().restored(state, snapshot)
        return replace(after, members=self.configuration(state)) if state.log.changes else after
