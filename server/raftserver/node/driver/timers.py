"""Run the pure timers of `raftimpl.timers` on an event loop: read the clock, draw random numbers, schedule checks."""

from asyncio import AbstractEventLoop, TimerHandle
from collections.abc import Callable
from random import Random

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import describe
from raftimpl.timers import Expiry, TimerState
from raftserver.node.limits import Timing

MIN_WAIT_S = 0.001
"""The shortest timer delay. uvloop rounds to milliseconds, so a shorter wait would repeat without time passing."""


class LoopTimers:
    """A node's timers, which enqueue inputs for the core. `Timers` defines the rules and documents the methods.

    `tick` is called about once per heartbeat interval. Any exception stops the timers and is passed to `fail`.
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
        self._rules = describe(type(raft)).timers(raft, timing.heartbeat_interval, timing.election_timeout)
        self._draw = Random(random.getrandbits(64)).random  # each step draws, and `random` may need a system call
        self._enqueue = enqueue
        self._tick = tick
        self._fail = fail
        self._state = state  # a copy of the driver's, renewed by `on_step`
        self._handle: TimerHandle | None = None  # one timer polls all deadlines, so a message schedules nothing
        self._latest = loop.time(), self._rules.start(0)  # one field, so that other threads see a consistent pair

    def start(self) -> None:
        self._latest = self._loop.time(), self._rules.start(self._draw())
        self._check()

    def stop(self) -> None:
        if self._handle:
            self._handle.cancel()

    def _present(self) -> tuple[float, TimerState]:
        """Return the current time, and the state of the timers advanced to that time."""
        then, timers = self._latest
        now = self._loop.time()
        return now, timers if now == then else self._rules.elapse(timers, now - then)

    # Queries. They change nothing, because other threads call them for a node's status.

    @property
    def hears_leader(self) -> bool:
        return self._rules.hears_leader(self._present()[1], self._state)

    @property
    def is_leaderless(self) -> bool:
        return self._rules.is_leaderless(self._present()[1], self._state)

    @property
    def live_leader(self) -> int | None:
        return self._rules.live_leader(self._present()[1], self._state)

    def has_answered(self, peer: int, election_timeouts: float = 1) -> bool:
        return self._rules.has_answered(self._present()[1], peer, election_timeouts)

    def after_queue(self, input: core.Receive) -> core.Receive:
        return self._rules.after_queue(self._present()[1], self._state, input)

    # Events

    def reset_election(self) -> None:
        now, timers = self._present()
        self._latest = now, self._rules.reset_election(timers, self._draw())

    def on_message(self, sender: int, message: core.Message) -> core.Receive:
        """Note that a message has arrived, and return it as an input for the core."""
        now, timers = self._present()
        timers = self._rules.on_message(timers, self._state, sender, message)
        self._latest = now, timers
        return core.Receive(sender, message, self._rules.hears_leader(timers, self._state))

    def on_activity(self, sender: int) -> None:
        now, timers = self._present()
        self._latest = now, self._rules.on_activity(timers, self._state, sender, self._draw())

    def on_disconnect(self, sender: int) -> None:
        now, timers = self._present()
        self._latest = now, self._rules.on_disconnect(timers, self._state, sender, self._draw())

    def on_step(self, input: core.Input, state: core.ServerState) -> None:
        now, timers = self._present()
        self._latest = now, self._rules.on_step(timers, self._state, input, state, self._draw())
        self._state = state

    def on_contradiction(self) -> None:
        now, timers = self._present()
        self._fire(now, self._rules.on_contradiction(timers))

    def _fire(self, now: float, expiry: Expiry) -> None:
        self._latest = now, expiry.timers
        for input in expiry.inputs:
            self._enqueue(input)

    def _check(self) -> None:
        """Enqueue an input for each expired timer, then schedule the next check."""
        try:
            now, timers = self._present()
            expiry = self._rules.check(timers, self._state, self._draw())
            self._fire(now, expiry)
            self._tick()
            self._handle = self._loop.call_later(max(MIN_WAIT_S, expiry.timers.check_in), self._check)
        except Exception as error:  # the event loop would only log it
            self._fail(error)
