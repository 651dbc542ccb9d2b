"""Decide when the driver proposes writes: batching, retries, and throttling for a slow learner."""

from asyncio import AbstractEventLoop, TimerHandle
from collections.abc import Callable

from raftimpl.core.types import ServerState
from raftimpl.node.limits import Timing
from raftimpl.node.membership import MembershipView, lagging_learner_progress

MIN_WAIT_S = 0.0001
"""A timer without any delay could fire again and again before it is due by the clock."""

WRITE_SHARE = 0.25
"""The part of a lagging learner's throughput that new entries may use, so catching up takes about a third longer."""


class BatchTimer:
    """Calls `wake` when the next batch is due. Without it, the batch would wait for another input or the next tick."""

    def __init__(self, loop: AbstractEventLoop, wake: Callable[[], None]) -> None:
        self._loop = loop
        self._wake = wake
        self._handle: TimerHandle | None = None

    def set(self, due: float | None) -> None:
        """Start the timer, unless it runs already. If it fires too early, the round that follows sets it again."""
        if due is not None and self._handle is None:
            self._handle = self._loop.call_later(max(MIN_WAIT_S, due - self._loop.time()), self._fire)

    def _fire(self) -> None:
        self._handle = None
        self._wake()


class BatchRetry:
    """Decides when to resend batches that may have been lost. Proposals are not acknowledged, so this is a heuristic.

    A needless retry is safe, because the replica applies each batch once.
    """

    def __init__(self, loop: AbstractEventLoop, timing: Timing) -> None:
        self._loop = loop
        self._timing = timing
        self._proposed_at = 0.0  # of the latest proposal: once that is applied, the earlier batches are decided too
        self._is_due = False

    def on_proposed(self) -> None:
        self._proposed_at = self._loop.time()

    def on_new_leader(self) -> None:
        self._is_due = True

    def on_tick(self, is_leader: bool) -> None:
        # A leader has its own batches in its log. Only a follower's message to the leader can be lost.
        if not is_leader and self._loop.time() - self._proposed_at > self._timing.election_timeout:
            self._is_due = True

    def take(self) -> bool:
        """Return whether a retry is due, and clear that flag. The caller must then perform the retry."""
        is_due = self._is_due
        self._is_due = False
        return is_due


class CatchUpThrottle:
    """Slows a leader's writes while a future voter falls behind: under steady writes, it would never catch up.

    The leader then appends new entries in only one round per tick. Batches grow meanwhile, so it needs fewer entries.
    Even that can be too fast, so the leader skips ticks once it has appended `WRITE_SHARE` of what the learner received
    in the previous election timeout. At least one round per election timeout remains for the clients.
    """

    def __init__(self, loop: AbstractEventLoop, timing: Timing, state: ServerState) -> None:
        self._loop = loop
        self._timing = timing
        self._sample = state  # at least an election timeout old when the next state is compared with it
        self._sampled_at = loop.time()
        self._is_active = False  # the result of the last comparison
        self._allowed_entries = 0  # since `_sample`, while the throttle is active
        self._skips_tick = False
        self.holds_writes = False

    def on_round(self) -> None:
        """Note that a round has had its chance to append entries."""
        self.holds_writes = self._is_active

    def release(self) -> None:
        """Let the next round append entries, unless the allowance is used up."""
        self.holds_writes = self._skips_tick

    def on_tick(self, view: MembershipView, state: ServerState) -> None:
        if self._loop.time() - self._sampled_at >= self._timing.election_timeout:
            progress = lagging_learner_progress(view, self._sample, state)
            self._is_active = bool(progress)
            self._allowed_entries = max(1, int(WRITE_SHARE * min(progress, default=0)))
            self._sample = state
            self._sampled_at = self._loop.time()
        appended = state.log.last_index - self._sample.log.last_index
        self._skips_tick = self._is_active and appended >= self._allowed_entries
