"""Mutants under which some order of timeouts would still commit a write, but the timers never produce that order."""

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.timers import Timers, TimerState
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.mutants.catalogue import ONLY_LIVENESS, mutant
from raftproof.checking.raft.mutants.liveness import LOST_PROMOTION
from raftspec import properties

TWO_ELECTIONS = Bounds(writes=0, pre_vote=True, candidates={1: 0, 2: 1})

OWN_HISTORY = "an earlier version of this implementation"


class TimersResetByChunks(Timers):
    """The timers of `ChunksDelayElections`."""

    def on_activity(self, timers: TimerState, state: core.ServerState, sender: int, draw: float) -> TimerState:
        if state.leader_id is None:
            return self.reset_election(timers, draw)
        return super().on_activity(timers, state, sender, draw)


@mutant(properties.RECOVERY, TWO_ELECTIONS, OWN_HISTORY, invisible=ONLY_LIVENESS)
class ChunksDelayElections(Raft):
    """A former leader that is still sending a snapshot resets its election timer after every chunk."""

    timers = TimersResetByChunks


class TimersRestartedByPause(Timers):
    """The timers of `PauseRestartsElectionTimer`."""

    def after_pause(self, timers: TimerState, duration: float, draw: float) -> TimerState:
        return self.reset_election(timers, draw)


@mutant(properties.RECOVERY, TWO_ELECTIONS, OWN_HISTORY, invisible=ONLY_LIVENESS)
class PauseRestartsElectionTimer(Raft):
    """Each process pause restarts a server's election timer, so a frequently paused server never campaigns."""

    timers = TimersRestartedByPause


class TimersForgettingSilences(Timers):
    """The timers of `PauseRestartsQuorumTimer`."""

    def after_pause(self, timers: TimerState, duration: float, draw: float) -> TimerState:
        return replace(super().after_pause(timers, duration, draw), silences=())


@mutant(properties.RECOVERY, TWO_ELECTIONS, OWN_HISTORY, invisible=ONLY_LIVENESS)
class PauseRestartsQuorumTimer(Raft):
    """Each process pause restarts a leader's CheckQuorum timer, so a frequently paused leader never steps down."""

    timers = TimersForgettingSilences


@mutant(
    properties.RECOVERY,
    LOST_PROMOTION,
    "a case that an earlier version of our liveness proof overlooked",
    invisible=ONLY_LIVENESS,
)
class AsksOneFirst(Raft):
    """A server starts an election after one pre-vote instead of a majority, and so disrupts other candidates."""

    def campaign(self, state: core.ServerState) -> core.Step:
        return self.start_election(state) if self.is_quorum(state, {state.id}) else self.request_pre_votes(state)

    def count_vote(self, state: core.ServerState, voter: int) -> core.Step:
        if not self.pre_vote and state.role is core.Role.PRE_CANDIDATE and voter != state.id:
            return self.start_election(state)
        return super().count_vote(state, voter)
