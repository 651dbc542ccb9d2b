"""Slow down the writes of this server's clients, so that a lagging learner can catch up."""

import math
from asyncio import AbstractEventLoop

from raftimpl.core.raft import Raft
from raftimpl.core.types import Log, Role, ServerState
from raftserver.common.json_logging import logger
from raftserver.node.limits import Timing
from raftserver.node.membership import MembershipView, lagging_learner_progress

WRITE_SHARE = 0.25
"""The fraction of a lagging learner's throughput that new entries may use. Catching up takes a third longer."""

RESERVE_SHARE = 0.1
"""The fraction of recent throughput that is reserved for small writes once large ones have used up the budget."""

SMALL_WRITE_SHARE = 0.1
"""The largest fraction of the remaining reserve that one write may take, which leaves room for smaller writes."""

OVERDUE_SHARE = 0.25
"""The fraction of the request timeout after which a throttled write is released with the next batch."""

MAX_SAMPLE_PERIODS = 4
"""For how many election timeouts a learner may be silent before it counts as down and no longer slows writes."""

WARNING_INTERVAL_S = 60.0

ENTRY_OVERHEAD_BYTES = 16
"""The approximate size of an entry's term and framing in a message."""


class CatchUpThrottle:
    """Slows a server's writes while a future voter falls behind: under steady writes, it would never catch up.

    The leader measures what the learner receives, and reports it. The log may grow by `WRITE_SHARE` of that. Each
    server holds the writes of its own clients, because writes cannot overtake each other once they are in batches.

    Nobody knows whether bytes or round trips limit the learner, so writes are held only if they exceed that share both
    in bytes and in entries. Bytes that fill a message count as a full message of entries, because they need a round
    trip too. At least one batch per election timeout remains for each server's clients.

    Held writes are released one by one, the oldest first. Meanwhile, small writes overtake them by using a reserve.

    Attributes:
        learner_rate: The bytes and the entries that the slowest learner receives per second; None if no learner lags.
        holds_writes: Whether the budget is used up for now.
        throttled_s: The total time during which writes were held.
    """

    def __init__(self, loop: AbstractEventLoop, timing: Timing, raft: Raft, state: ServerState) -> None:
        self._loop = loop
        self._timing = timing
        self._entries_per_byte = raft.max_append_entries / raft.max_append_bytes
        self._sample = state  # at least an election timeout old when the next state is compared with it
        self._sample_periods = 0  # the age of `_sample`, in election timeouts
        self._period_began_at = loop.time()
        self._index_before_period = 0
        self._used_bytes = 0
        self._counted_index = 0  # the last entry in `_used_bytes`
        self._admitted_bytes = 0  # of the batch that this iteration is assembling
        self._proposed_bytes = 0  # of this period's earlier batches, which reach a follower's log only later
        self._proposed_entries = 0
        self._has_local_turn = True  # whether the next local batch may contain a large write
        self._reserve_bytes = 0.0
        self._held_at: float | None = None  # when the first write since the last tick was held
        self._warned_at = -math.inf
        self.learner_rate: tuple[float, float] | None = None
        self.holds_writes = False
        self.throttled_s = 0.0

    def admit(self, size: int, waited_s: float) -> bool:
        """Return whether a local write of `size` bytes may join the next batch. If so, charge it to the budget."""
        if self.learner_rate is None:
            return True
        is_due = not self._admitted_bytes or waited_s >= OVERDUE_SHARE * self._timing.request_timeout
        if self._has_local_turn and (is_due or not self._is_used_up()):
            self._admitted_bytes += size
            return True
        return self._admit_from_reserve(size)

    def _admit_from_reserve(self, size: int) -> bool:
        size += ENTRY_OVERHEAD_BYTES
        is_small = size <= SMALL_WRITE_SHARE * self._reserve_bytes
        if is_small:
            self._reserve_bytes -= size
        elif self._held_at is None:
            self._held_at = self._loop.time()
        return is_small

    def on_iteration(self, log: Log) -> None:
        """Charge the entries that an iteration has appended to the budget."""
        if self.learner_rate is None:
            return
        self._used_bytes += bytes_of(log, range(self._counted_index + 1, log.last_index + 1))
        self._counted_index = log.last_index
        if self._admitted_bytes:
            self._has_local_turn = False
            self._proposed_bytes += self._admitted_bytes
            self._proposed_entries += 1
        self._admitted_bytes = 0
        self.holds_writes = self._is_used_up()
        if not self.holds_writes:
            # The turn lasts until it is used, or other servers could take every release before a batch is due here.
            self._has_local_turn = True

    def _is_used_up(self) -> bool:
        assert self.learner_rate is not None
        # The budget is released tick by tick, so that no write waits for most of an election timeout.
        elapsed_s = self._loop.time() - self._period_began_at + self._timing.heartbeat_interval
        share = WRITE_SHARE * elapsed_s
        received_bytes, received_entries = self.learner_rate
        used_bytes = max(self._used_bytes, self._proposed_bytes) + self._admitted_bytes
        appended_entries = self._counted_index - self._index_before_period
        used_entries = max(appended_entries, self._proposed_entries) + (1 if self._admitted_bytes else 0)
        used_capacity = max(used_entries, used_bytes * self._entries_per_byte)
        return used_bytes >= share * received_bytes and used_capacity >= share * received_entries

    def _report_held_writes(self) -> None:
        if self._held_at is None:
            return
        now = self._loop.time()
        self.throttled_s += now - self._held_at
        self._held_at = None
        if now - self._warned_at >= WARNING_INTERVAL_S:
            self._warned_at = now
            logger.warning("this node throttles writes, so that a new member can catch up")

    def on_tick(self, view: MembershipView, state: ServerState) -> None:
        self._report_held_writes()
        if self._loop.time() - self._period_began_at >= self._timing.election_timeout:
            if state.role is Role.LEADER:
                self._measure_learners(view, state)
            else:
                self._take_sample(state)
            self._begin_period(state.log)
        self.on_iteration(state.log)

    def on_leader_report(self, learner_rate: tuple[float, float] | None, log: Log) -> None:
        starts_or_ends = (learner_rate is None) != (self.learner_rate is None)
        self.learner_rate = learner_rate
        if starts_or_ends:
            self._begin_period(log)

    def _begin_period(self, log: Log) -> None:
        if self.learner_rate:
            # A learner that has just replayed a few small entries seems to have almost no bandwidth.
            written_bytes = bytes_of(log, range(self._index_before_period + 1, log.last_index + 1))
            received_bytes = self.learner_rate[0] * self._timing.election_timeout
            self._reserve_bytes = RESERVE_SHARE * max(received_bytes, written_bytes)
        self._used_bytes = 0
        self._proposed_bytes = 0
        self._proposed_entries = 0
        self._counted_index = log.last_index
        self._index_before_period = log.last_index
        self._period_began_at = self._loop.time()
        self._has_local_turn = True
        self.holds_writes = False

    def _measure_learners(self, view: MembershipView, state: ServerState) -> None:
        self._sample_periods += 1
        periods = self._sample_periods
        progress = lagging_learner_progress(view, self._sample, state)
        if self.learner_rate and progress and not any(progress) and periods < MAX_SAMPLE_PERIODS:
            return  # on a narrow link, a single message can take several periods
        seconds = periods * self._timing.election_timeout
        rates = ((bytes_of(state.log, indexes) / seconds, len(indexes) / seconds) for indexes in progress if indexes)
        self.learner_rate = min(rates, default=None)
        self._take_sample(state)

    def _take_sample(self, state: ServerState) -> None:
        self._sample = state
        self._sample_periods = 0


def bytes_of(log: Log, indexes: range) -> int:
    """Return the size of those entries that the log still contains."""
    contained = range(max(indexes.start, log.first_index), min(indexes.stop, log.last_index + 1))
    return sum(len(log.entry_at(index).command or b"") + ENTRY_OVERHEAD_BYTES for index in contained)
