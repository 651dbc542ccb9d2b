"""The timers of one server, as pure functions: elections, heartbeats, stickiness and CheckQuorum.

Like the core, the timers read no clock and draw no random numbers. The driver (`raftserver.node`, or the checker) keeps
a `TimerState`, reports how much time has passed, and supplies each `draw`: a uniformly random number from 0 to 1.
Durations have the same unit as `election_timeout`, which is seconds in a real server.

To try another rule, override its method in a subclass, and name the subclass in your rules:

    class MyRaft(Raft):
        timers = MyTimers
"""

from typing import NamedTuple

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import Raft

MIN_TIMEOUTS_AFTER_DISCONNECT = 0.3
"""The shortest wait for an election after the leader's connection has ended, in election timeouts.

The leader has most likely crashed. If not, it connects again at once. Timeouts may have any length (section 5.6): short
ones at worst cause an unnecessary election.
"""

MAX_GRACE_HEARTBEATS = 3
"""The longest grace period after a pause, in heartbeat intervals. The shortest is one interval."""

LEADERLESS_ELECTION_TIMEOUTS = 3
"""Time without a leader after which a server stops trusting its membership view. An ordinary election ends sooner."""

MAX_SILENCE_ELECTION_TIMEOUTS = 2
"""The longest silence of a follower that `has_answered` can measure."""


class TimerState(core.Value, frozen=True):
    """The timers of a server, relative to the present.

    A duration stops growing once no rule can tell it from a longer one, so that the checker has finitely many states.
    """

    election_in: float
    """Time until the election timeout. For a leader, this is only the rest of its grace period after a pause."""
    leader_silence: float
    """Time since the last message from the leader arrived."""
    check_in: float = 0
    """Time until the driver must call `check`. It becomes negative while the process is paused."""
    silences: tuple[tuple[int, float], ...] = ()
    """A leader's peers in the order of their ids, each with the time since its last answer."""
    has_lost_quorum: bool = False
    """Whether this leader was told to step down. A hanging disk may keep the core from doing so at once."""
    has_had_grace: bool = False
    """Whether a pause has already extended the current timeout."""
    leaderless_for: float = 0
    """Time without a leader, not counting pauses. It never affects the inputs of the core."""


class Expiry(NamedTuple):
    """The timers after a check, and the core's input for each timer that has expired."""

    timers: TimerState
    inputs: tuple[core.Input, ...] = ()


class Timers:
    """The timing rules of a server that runs `raft`. Instances are immutable."""

    def __init__(self, raft: Raft, heartbeat_interval: float, election_timeout: float) -> None:
        self.raft = raft
        self.heartbeat_interval = heartbeat_interval
        self.election_timeout = election_timeout

    def start(self, draw: float) -> TimerState:
        """Return the timers of a server that has just started, and has heard no leader yet."""
        return self.reset_election(TimerState(election_in=0, leader_silence=self.election_timeout), draw)

    # The passing of time

    def elapse(self, timers: TimerState, duration: float) -> TimerState:
        """Let time pass. A timer that runs out has no effect before the next `check`."""
        leader_silence = timers.leader_silence + duration
        return replace(  # this runs for every message, so it avoids calls such as `min`
            timers,
            election_in=timers.election_in - duration,
            leader_silence=leader_silence if leader_silence < self.election_timeout else self.election_timeout,
            check_in=timers.check_in - duration,
            silences=timers.silences and tuple([(peer, silence + duration) for peer, silence in timers.silences]),
        )

    def check(self, timers: TimerState, state: core.ServerState, draw: float) -> Expiry:
        """Fire the timers that have run out, and set `check_in`. A much delayed check reveals a pause."""
        if -timers.check_in > self.election_timeout / 2:
            # Without a leader to wait for, half of the servers forgo their grace period. Otherwise, servers that pause
            # together would also campaign together whenever their grace periods end within the next pause.
            if state.leader_id is None and timers.election_in <= 0 and draw < 1 / 2:
                timers = replace(timers, has_had_grace=True)
            timers = self.after_pause(timers, -timers.check_in, draw)
        timers, inputs = self.check_leader(timers, state) if leads(state) else self.check_election(timers, draw)
        leaderless_for = 0 if self.hears_leader(timers, state) else timers.leaderless_for + timers.check_in
        longest = (LEADERLESS_ELECTION_TIMEOUTS + 1) * self.election_timeout
        return Expiry(replace(timers, leaderless_for=min(leaderless_for, longest)), inputs)

    def after_pause(self, timers: TimerState, duration: float, draw: float) -> TimerState:
        """Grant a short grace period after this process's own pause, in which it can read the waiting messages.

        Each timeout is extended only once, so that it also expires in a process that pauses regularly. The length is
        random, because servers that wake together would split the vote. benchmarks/pauses.py compares alternatives.
        """
        grace = self.heartbeat_interval * (1 + (MAX_GRACE_HEARTBEATS - 1) * draw)
        if timers.has_had_grace or timers.election_in >= grace:
            return timers
        return replace(timers, election_in=grace, has_had_grace=True)

    # Election timeouts (section 5.2)

    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        """Start a new election timeout of a random length, so that split votes are rare (section 5.2)."""
        return replace(timers, election_in=self.election_timeout + self.election_timeout * draw, has_had_grace=False)

    def check_election(self, timers: TimerState, draw: float) -> Expiry:
        """Fire the election timeout if it has run out (Figure 2, Followers and Candidates)."""
        inputs: tuple[core.Input, ...] = ()
        if timers.election_in <= 0:
            timers, inputs = self.reset_election(timers, draw), (core.ElectionTimeout(),)
        return Expiry(replace(timers, check_in=min(self.heartbeat_interval, timers.election_in)), inputs)

    # Heartbeats, and CheckQuorum (thesis 6.2)

    def check_leader(self, timers: TimerState, state: core.ServerState) -> Expiry:
        """Send heartbeats, and step down if no quorum answers. A new peer gets a full timeout for its first answer."""
        longest = MAX_SILENCE_ELECTION_TIMEOUTS * self.election_timeout + self.heartbeat_interval
        known = dict.fromkeys(self.raft.peers(state), 0.0) | dict(timers.silences)
        silences = tuple((peer, min(known[peer], longest)) for peer in sorted(known))
        timers = replace(timers, check_in=self.heartbeat_interval, silences=silences)
        if self.has_quorum(timers, state):
            return Expiry(replace(timers, election_in=0, has_had_grace=False), (core.HeartbeatTimeout(),))
        if timers.has_had_grace and timers.election_in > 0:
            return Expiry(timers, (core.HeartbeatTimeout(),))
        timers = replace(timers, election_in=0, has_lost_quorum=True)
        return Expiry(timers, (core.HeartbeatTimeout(), core.CheckQuorum()))

    def has_quorum(self, timers: TimerState, state: core.ServerState) -> bool:
        """Whether a quorum has answered this leader within an election timeout (thesis 6.2)."""
        answering = (peer for peer in self.raft.peers(state) if self.has_answered(timers, peer))
        return self.raft.is_quorum(state, {state.id, *answering})

    def has_answered(self, timers: TimerState, peer: int, election_timeouts: float = 1) -> bool:
        """Whether a peer has answered this leader within `election_timeouts` timeouts, or has not had that long yet."""
        return dict(timers.silences).get(peer, 0) <= election_timeouts * self.election_timeout

    def note_answer(self, timers: TimerState, peer: int) -> TimerState:
        """Record that a peer has answered this leader, which resets the peer's silence timer."""
        return replace(timers, silences=tuple(sorted((dict(timers.silences) | {peer: 0}).items())))

    # Stickiness (thesis 4.2.3)

    def hears_leader(self, timers: TimerState, state: core.ServerState) -> bool:
        """Whether this server leads, or has heard from a leader within the minimum election timeout (thesis 4.2.3)."""
        return leads(state) or timers.leader_silence < self.election_timeout

    def after_queue(self, timers: TimerState, state: core.ServerState, input: core.Receive) -> core.Receive:
        """Update a vote request that has waited in a queue: a leader that was heard meanwhile also prevents a vote."""
        if isinstance(input.message, core.VoteRequest) and self.hears_leader(timers, state):
            return replace(input, hears_leader=True)
        return input

    def is_leaderless(self, timers: TimerState, state: core.ServerState) -> bool:
        """Whether this server has heard no leader for longer than an election takes."""
        is_long = timers.leaderless_for > LEADERLESS_ELECTION_TIMEOUTS * self.election_timeout
        return is_long and not self.hears_leader(timers, state)

    def live_leader(self, timers: TimerState, state: core.ServerState) -> int | None:
        """Return the leader, or None if it has long been silent, or if this server leads but has lost its quorum.

        The core remembers such a leader if this server is a learner, or if its driver waits for a hanging disk.
        """
        is_lost = timers.has_lost_quorum if leads(state) else self.is_leaderless(timers, state)
        return None if is_lost else state.leader_id

    # Events

    def on_message(self, timers: TimerState, state: core.ServerState, sender: int, message: core.Message) -> TimerState:
        """Record a message's arrival, so that the time it spends in a queue does not count as leader silence."""
        is_from_leader = sender == state.leader_id and isinstance(message, core.AppendEntries | core.InstallSnapshot)
        return replace(timers, leader_silence=0) if is_from_leader else timers

    def on_activity(self, timers: TimerState, state: core.ServerState, sender: int, draw: float) -> TimerState:
        """Note a sign of life that the core does not see. Only the leader's activity delays an election.

        Examples are a snapshot chunk, a part of a long message, and entries that were dropped because the log is full.
        """
        if leads(state):
            return self.note_answer(timers, sender)
        return self.reset_election(timers, draw) if sender == state.leader_id else timers

    def on_disconnect(self, timers: TimerState, state: core.ServerState, sender: int, draw: float) -> TimerState:
        """Note that the connection from a server has ended. If that server is the leader, the election comes sooner."""
        if sender != state.leader_id:
            return timers
        wait = self.election_timeout * (MIN_TIMEOUTS_AFTER_DISCONNECT + (1 - MIN_TIMEOUTS_AFTER_DISCONNECT) * draw)
        return replace(timers, leader_silence=self.election_timeout, election_in=min(timers.election_in, wait))

    def on_contradiction(self, timers: TimerState) -> Expiry:
        """Step down after a message that contradicts this server's state, because its sender may be a second leader."""
        return Expiry(timers, (core.CheckQuorum(),))

    def on_step(
        self, timers: TimerState, before: core.ServerState, input: core.Input, after: core.ServerState, draw: float
    ) -> TimerState:
        """Note a step of the core. For the output ResetElectionTimer, the driver also calls `reset_election`."""
        if after.leader_id not in (None, after.id, before.leader_id):
            timers = replace(timers, leader_silence=0)  # when its first message arrived, it was not known to lead
        if leads(before) and not leads(after):
            return self.reset_election(replace(timers, silences=(), has_lost_quorum=False), draw)
        if leads(after) and isinstance(input, core.Receive) and isinstance(input.message, core.AppendEntriesResponse):
            return self.note_answer(timers, input.sender)
        return timers


def timers_of(rules: type[Raft]) -> type[Timers]:
    """Return the timing rules for a `Raft` class: its `timers` attribute, or `Timers` by default."""
    return getattr(rules, "timers", Timers)
