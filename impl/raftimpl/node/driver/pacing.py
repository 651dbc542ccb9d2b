"""Decide when the driver proposes writes: batching, retries, and throttling for a slow learner."""

from asyncio import AbstractEventLoop, TimerHandle
from collections.abc import Callable

from raftimpl.core.types import Log, ServerState
from raftimpl.node.limits import Timing
from raftimpl.node.membership import MembershipView, lagging_learner_progress

MIN_WAIT_S = 0.0001
"""A timer without any delay could fire again and again before it is due by the clock."""

WRITE_SHARE = 0.25
"""The part of a lagging learner's throughput that new entries may use, so catching up takes about a third longer."""

ENTRY_OVERHEAD_BYTES = 16
"""About the size of an entry's term and framing in a message."""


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

    In each election timeout, the leader may append `WRITE_SHARE` of what the learner received in the previous one. It
    cannot know whether bytes or round trips limit the learner, so it holds writes only if they exceed that share both
    in bytes and in entries. Small writes then pass while the learner receives large ones, and a few large writes while
    it receives many small ones. At least one round per election timeout remains for the clients.

    Attributes:
        holds_writes: Whether the budget is used up for now.
    """

    def __init__(self, loop: AbstractEventLoop, timing: Timing, state: ServerState) -> None:
        self._loop = loop
        self._timing = timing
        self._sample = state  # at least an election timeout old when the next state is compared with it
        self._sampled_at = loop.time()
        self._received: tuple[int, int] | None = None  # bytes and entries before `_sample`; None if no learner lags
        self._used_bytes = 0
        self._counted_index = 0  # the last entry in `_used_bytes`
        self.holds_writes = False

    def on_round(self, log: Log) -> None:
        """Charge the entries that a round has appended to the budget."""
        if self._received is None:
            return
        self._used_bytes += bytes_of(log, range(self._counted_index + 1, log.last_index + 1))
        self._counted_index = log.last_index
        # The budget is released tick by tick, so that no write waits for most of an election timeout.
        elapsed_s = self._loop.time() - self._sampled_at + self._timing.heartbeat_interval
        share = WRITE_SHARE * elapsed_s / self._timing.election_timeout
        received_bytes, received_entries = self._received
        used_entries = log.last_index - self._sample.log.last_index
        self.holds_writes = self._used_bytes >= share * received_bytes and used_entries >= share * received_entries

    def on_tick(self, view: MembershipView, state: ServerState) -> None:
        if self._loop.time() - self._sampled_at >= self._timing.election_timeout:
            progress = lagging_learner_progress(view, self._sample, state)
            self._received = min(((bytes_of(state.log, indexes), len(indexes)) for indexes in progress), default=None)
            self._used_bytes = 0
            self._counted_index = state.log.last_index
            self._sample = state
            self._sampled_at = self._loop.time()
            self.holds_writes = False
        self.on_round(state.log)


def bytes_of(log: Log, indexes: range) -> int:
    """Return the size of those entries that the log still contains."""
    contained = range(max(indexes.start, log.first_index), min(indexes.stop, log.last_index + 1))
    return sum(len(log.entry_at(index).command or b"") + ENTRY_OVERHEAD_BYTES for index in contained)
