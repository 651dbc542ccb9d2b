"""The timers of a node: election timeouts, heartbeats, and the leader's check that a quorum answers."""

import math
from asyncio import AbstractEventLoop, TimerHandle
from collections.abc import Callable
from random import Random

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.node.limits import Timing

DISCONNECTED_LEADER_TIMEOUT = 0.3, 1.0
"""The rest of an election timeout after the leader's connection has ended: a random part in this range.

The leader has most likely crashed. If not, it connects again at once. Timeouts may have any length (section 5.6): short
ones at worst cause an unnecessary election.
"""

LEADERLESS_ELECTION_TIMEOUTS = 3
"""Time without a leader after which a server stops trusting its membership view. An ordinary election ends sooner."""


class LoopTimers:
    """The timers of one node. They enqueue inputs for the core.

    `tick` is called about once a heartbeat interval, `fail` with any exception, which stops the timers.
    """

    def __init__(
        self,
        loop: AbstractEventLoop,
        timing: Timing,
        raft: Raft,
        state: core.ServerState,
        random: Random,
        enqueue: Callable[[core.Input], None],
        tick: Callable[[], None],
        fail: Callable[[Exception], None],
    ) -> None:
        self._loop = loop
        self._timing = timing
        self._raft = raft
        self._random = random
        self._enqueue = enqueue
        self._tick = tick
        self._fail = fail
        self._state = state  # a copy of the driver's, renewed by `on_step`
        self._handle: TimerHandle | None = None  # one timer polls all deadlines, so a message only changes a number
        self._election_due = 0.0
        self._next_check = math.inf  # when `_check` is due; a much later call shows that this process was paused
        # By peer. `_has_quorum` adds a missing one, which so gets a full timeout.
        self._last_heard: dict[int, float] = {}
        self._leader_heard = -math.inf  # set when a message arrives: its wait in the inbox is not the leader's silence
        self._has_lost_quorum = False  # the core learns that only in its next round, which a hanging disk delays
        self._leaderless_s = 0.0  # a sum of planned waits, not a difference of times, so pauses do not count

    def start(self) -> None:
        self.reset_election()
        self._check()

    def stop(self) -> None:
        if self._handle:
            self._handle.cancel()

    def reset_election(self) -> None:
        """Start a new, randomly chosen election timeout (section 5.2)."""
        self._election_due = self._loop.time() + self._timing.election_timeout * (1 + self._random.random())

    @property
    def hears_leader(self) -> bool:
        """Whether this server leads, or has heard from a leader within the minimum election timeout (thesis 4.2.3)."""
        return self._is_leader or self._loop.time() - self._leader_heard < self._timing.election_timeout

    @property
    def is_leaderless(self) -> bool:
        """Whether this server has heard no leader for longer than an election takes. Its own pauses do not count."""
        return (
            not self.hears_leader and self._leaderless_s > LEADERLESS_ELECTION_TIMEOUTS * self._timing.election_timeout
        )

    @property
    def live_leader(self) -> int | None:
        """The leader, unless it has long been silent, or is this server and has lost its quorum.

        The core remembers such a leader if this server is a learner, or if its rounds wait for a hanging disk.
        """
        is_lost = self._has_lost_quorum if self._is_leader else self.is_leaderless
        return None if is_lost else self._state.leader_id

    def has_answered(self, peer: int, election_timeouts: float = 1) -> bool:
        """Whether a follower has answered within some time. That begins anew with a new leader, and when it joins."""
        now = self._loop.time()
        return self._last_heard.get(peer, now) >= now - election_timeouts * self._timing.election_timeout

    def on_received(self, sender: int, message: core.Message) -> None:
        """Note that a message has arrived, which may wait before it is processed."""
        if sender == self._state.leader_id and isinstance(message, core.AppendEntries | core.InstallSnapshot):
            self._leader_heard = self._loop.time()

    def heard_from(self, sender: int) -> None:
        """Note that a server is alive, for example during a snapshot transfer. Only the leader delays an election."""
        self._last_heard[sender] = self._loop.time()
        if self._state.leader_id == sender:
            self.reset_election()

    def disconnected(self, sender: int) -> None:
        """Note that the connection from a server has ended. A live leader reconnects within a few heartbeats."""
        if self._state.leader_id == sender:
            self._leader_heard = -math.inf
            timeout = self._timing.election_timeout * self._random.uniform(*DISCONNECTED_LEADER_TIMEOUT)
            self._election_due = min(self._election_due, self._loop.time() + timeout)

    @property
    def _is_leader(self) -> bool:
        return self._state.role is core.Role.LEADER

    def on_step(self, input: core.Input, state: core.ServerState) -> None:
        was_leader = self._is_leader
        if state.leader_id not in (None, state.id, self._state.leader_id):
            self._leader_heard = self._loop.time()  # when its first message arrived, it was not known to lead
        self._state = state
        if self._is_leader and not was_leader:
            self._has_lost_quorum = False
            self._last_heard.clear()
        if was_leader and not self._is_leader:
            self.reset_election()
        if isinstance(input, core.Receive) and isinstance(input.message, core.AppendEntriesResponse):
            self._last_heard[input.sender] = self._loop.time()

    def _has_quorum(self) -> bool:
        """Return whether a quorum has answered this leader within an election timeout (thesis 6.2)."""
        peers = self._raft.peers(self._state)
        for peer in peers:
            self._last_heard.setdefault(peer, self._loop.time())
        return self._raft.is_quorum(self._state, {self._state.id, *filter(self.has_answered, peers)})

    def _after_pause(self, seconds: float) -> None:
        """Postpone each deadline by the length of this process's own pause, during which it could not read messages.

        Restarting the timers instead would keep a process that pauses regularly from ever reaching a timeout.
        """
        now = self._loop.time()
        self._election_due = min(self._election_due + seconds, now + 2 * self._timing.election_timeout)
        self._last_heard = {peer: min(heard + seconds, now) for peer, heard in self._last_heard.items()}

    def _check(self) -> None:
        """Enqueue an input for each expired timer, then schedule the next check."""
        now = self._loop.time()
        timing = self._timing
        try:
            if now - self._next_check > timing.election_timeout / 2:
                self._after_pause(now - self._next_check)
            if self._is_leader:
                self._enqueue(core.HeartbeatTimeout())
                if not self._has_quorum():
                    self._has_lost_quorum = True
                    self._enqueue(core.CheckQuorum())
            elif now >= self._election_due:
                self.reset_election()
                self._enqueue(core.ElectionTimeout())
            self._tick()
        except Exception as error:  # the event loop would only log it
            self._fail(error)
            return
        wait = timing.heartbeat_interval
        if not self._is_leader:
            wait = max(0.001, min(wait, self._election_due - now))
        self._leaderless_s = 0.0 if self.hears_leader else self._leaderless_s + wait
        self._next_check = now + wait
        self._handle = self._loop.call_later(wait, self._check)
