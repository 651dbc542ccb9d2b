"""Election and heartbeat timers for the reference adapter, for runs in which the judge advances clocks tick by tick.

Our Raft core has no timers. It expects the surrounding program to tell it when a timeout occurs.
"""

from random import Random

from raftimpl.core import types as core
from raftproof.judging.adapter.clocks import TimerKind

HEARTBEAT_TICKS = 2
MIN_ELECTION_TICKS = 5
MAX_ELECTION_TICKS = 9

CLOCK = {
    "heartbeat_ticks": HEARTBEAT_TICKS,
    "min_election_ticks": MIN_ELECTION_TICKS,
    "max_election_ticks": MAX_ELECTION_TICKS,
    "max_drift": 0.25,
}


class ReferenceTimers:
    """The timers of one server. All times are in ticks since the server has started."""

    def __init__(self, seed: str) -> None:
        self.now = 0
        self._seed = seed
        self._election_reset_at = 0
        self._followed_until = 0
        self._leader_heard_at = 0  # a restarted server may have heard a leader just before its crash
        self._heard_at: dict[int, int] = {}

    def reset_election(self) -> None:
        self._election_reset_at = self.now

    def note_message(self, state: core.ServerState, sender: int, message: core.Message) -> None:
        if message.term >= state.current_term and not isinstance(message, core.VoteRequest):
            self._heard_at[sender] = self.now
            if isinstance(message, core.AppendEntries | core.InstallSnapshot):
                self._leader_heard_at = self.now

    def hears_leader(self, state: core.ServerState) -> bool:
        """Return whether the server leads, or has heard a leader within the minimum election timeout (thesis 4.2.3)."""
        return state.role is core.Role.LEADER or self.now - self._leader_heard_at < MIN_ELECTION_TICKS

    def advance(self, state: core.ServerState, members: core.Configuration) -> TimerKind | None:
        """Let one tick pass, and return the timer that expires."""
        self.now += 1
        if state.role is core.Role.LEADER:
            self.reset_election()
            if not self.hears_quorum(state, members):
                return "check_quorum"
            return None if self.now % HEARTBEAT_TICKS else "heartbeat"
        self._followed_until = self.now
        timeout = Random(f"{self._seed} {state.current_term}").randint(MIN_ELECTION_TICKS, MAX_ELECTION_TICKS)
        if self.now - self._election_reset_at < timeout:
            return None
        self.reset_election()
        return "timeout"

    def hears_quorum(self, state: core.ServerState, members: core.Configuration) -> bool:
        """Return whether a leader passes CheckQuorum: a quorum has answered within an election timeout (thesis 6.2).

        A leader that was elected less than an election timeout ago always passes.
        """
        oldest = self.now - MAX_ELECTION_TICKS
        heard = {state.id, *(peer for peer, time in self._heard_at.items() if time > oldest)}
        groups = filter(None, (members.voters, members.outgoing))
        return self._followed_until > oldest or all(2 * len(heard & voters) > len(voters) for voters in groups)
