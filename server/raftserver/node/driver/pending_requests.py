"""Track this server's client requests: writes until they are applied, and reads until they are confirmed."""

import enum
import math
import secrets
from asyncio import AbstractEventLoop, Future
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, NamedTuple

import msgspec

from raftimpl.message_filter import ReadIds
from raftserver.common.codec import ENCODER
from raftserver.node.errors import (
    AlreadyAppliedError,
    ExpiredIdError,
    OutcomeUnknownError,
    Reason,
    RequestFailedError,
    RequestRefusedError,
    ReusedIdError,
)
from raftserver.node.limits import Limits, Timing
from raftserver.node.records import KEEP_ALL, LEADER_SETS_WINDOW, BatchWithIds
from raftserver.node.replica import MAX_INCARNATION_INCREASE, Applied, BatchNumber
from raftserver.node.request_ids import AppliedRequests


class Stage(enum.Enum):
    """How far a pending request has come."""

    QUEUE = enum.auto()  # a write waits for a batch behind others
    ID_ROOM = enum.auto()  # a write's request id does not fit in the table yet
    THROTTLE = enum.auto()  # a write is held for a learner that lags
    COMMIT = enum.auto()  # a write's batch has been proposed
    READ = enum.auto()  # a read waits for its confirmation
    APPLY = enum.auto()  # a request waits for committed entries to be applied


Explain = Callable[[Stage], str]
"""Says what a request is waiting for, or "" if it only waits its turn: see `raftserver.node.driver.timeout_causes`."""

IN_QUEUE = "the command waited behind the earlier commands of this node"
IN_SNAPSHOT = "this node has caught up through a snapshot, which does not contain the command's result"


class ClientWrite(NamedTuple):
    """A client's write; `future` is set to the result, or to an error after `deadline` (by the loop's clock)."""

    future: Future[Any]
    deadline: float
    command: msgspec.Raw
    request_id: str | None

    @property
    def size(self) -> int:
        return len(self.command) + len(self.request_id or "")


class ProposedBatch(NamedTuple):
    """A batch that has been proposed but not yet applied. `content` is the content of its log entry.

    The leader may change the window of request ids at the end of the content, but not the `fixed_start` before it.
    The `on_decided` callbacks run when the batch is applied, or when it can no longer be applied.
    `held_by` is what the writes have waited for before the batch was made at `made_at`.
    """

    sequence: int
    writes: tuple[ClientWrite, ...]
    content: bytes
    fixed_start: bytes
    id_count: int
    on_decided: list[Callable[[], None]]
    made_at: float
    held_by: str

    @property
    def is_abandoned(self) -> bool:
        """Whether one of its writes has timed out, or was cancelled."""
        return any(write.future.done() for write in self.writes)


class PendingWrites:
    """The pending writes of this server's clients. Batches of them become log entries.

    Several batches may be `proposed` at a time. A batch that may have been lost is proposed again with the same number,
    so it is applied only once. A batch that a later batch has overtaken is never applied, so its writes move to a new
    batch.

    An abandoned batch is never proposed again, but it may still be in a log or in the network. An empty batch
    settles its outcome: once the empty batch is applied, all earlier batches are either applied or overtaken. Each
    run of the server begins with an empty batch to settle the batches of earlier runs. `latest` is the last applied
    batch from those runs.

    Attributes:
        explain: Gives the detail of a timeout's error.
    """

    def __init__(
        self,
        loop: AbstractEventLoop,
        origin: int,
        incarnation: int,
        latest: BatchNumber,
        limits: Limits,
        timing: Timing,
    ) -> None:
        self._loop = loop
        self._limits = limits
        self._timing = timing
        self.origin = origin
        self.explain: Explain = lambda _: ""
        self._incarnation = incarnation  # with the sequence number, it orders all batches of this server
        self._sequence = 0  # of the last batch that was made
        self._queued: deque[ClientWrite] = deque()  # the writes that wait for a batch, the oldest first
        self._queued_bytes = 0  # the size of all commands in `_queued`
        self._is_held = False  # the throttle has admitted no queued write; ask again after a new write or a tick
        self._lacks_room = False  # in the last attempt to make a batch, a request id did not fit in the table
        self._is_throttled = False  # in that attempt, the throttle held a write
        self._last_obstacle = (-math.inf, "")  # when the oldest queued write was last seen held up, and by what
        self._last_batch_at = -math.inf
        self.proposed: deque[ProposedBatch] = deque()  # by ascending sequence number
        self._proposed_count = 0  # of writes; other threads read it, and must not iterate over `proposed`
        self._committed_sequence = 0  # of the last batch that is committed, although perhaps not applied yet
        self.on_restored(latest)
        self._add_batch([])  # settles the batches of earlier runs

    def add(self, command: msgspec.Raw, request_id: str | None = None) -> Future[Any]:
        """Add a write. Raises RequestRefusedError if too many are pending."""
        is_full = len(self._queued) >= self._limits.waiting_requests
        if is_full or self._queued_bytes >= self._limits.waiting_bytes:
            raise RequestRefusedError(Reason.TOO_MANY_REQUESTS)
        future: Future[Any] = self._loop.create_future()
        deadline = self._loop.time() + self._timing.request_timeout
        self._queued.append(ClientWrite(future, deadline, command, request_id))
        self._queued_bytes += len(command)
        self._is_held = False
        return future

    def _pop(self) -> ClientWrite:
        write = self._queued.popleft()
        self._queued_bytes -= len(write.command)
        return write

    def _put_back(self, writes: list[ClientWrite]) -> None:
        self._queued.extendleft(reversed(writes))  # in front: `_expire_queued` expects the oldest writes there
        self._queued_bytes += sum(len(write.command) for write in writes)

    @property
    def next_batch_at(self) -> float | None:
        """When `next_batch` will return a batch, or None if no write is ready or too many batches are in flight."""
        if not self._queued or self._is_held or len(self.proposed) >= self._limits.proposed_batches:
            return None
        return self._last_batch_at + self._timing.batch_interval if self.proposed else -math.inf

    def next_batch(self, admit: Callable[[int, float], bool], applied: AppliedRequests) -> bytes | None:
        """Return the content of the next entry to propose; None if there is none now.

        `admit` receives each write's size and the seconds that it has waited. A write that is not admitted keeps its
        place in the queue. Later writes may overtake it, because all queued writes are concurrent. A write with
        a new request id waits in the same way while the `applied` requests have no room for it.
        """
        due = self.next_batch_at
        if due is None or due > self._loop.time():
            return None
        self._expire_queued()  # after a pause of the process, the timer may not have run yet
        writes: list[ClientWrite] = []
        kept_ids = applied.young + sum(batch.id_count for batch in self.proposed)
        room = self._limits.request_ids + self._limits.extra_request_ids - kept_ids
        latest_deadline = self._loop.time() + self._timing.request_timeout

        def take(write: ClientWrite) -> bool:
            nonlocal room
            needs_room = write.request_id is not None and (room > 0 or write.request_id not in applied.records)
            if needs_room and room <= 0:
                self._lacks_room = True
                return False
            if not admit(write.size, latest_deadline - write.deadline):
                self._is_throttled = True
                return False
            room -= needs_room
            return True

        self._lacks_room = self._is_throttled = False
        held = self._fill_batch(writes, take, start=0)
        if held == self._limits.batch_requests:
            # Trying every write each time would be too slow, but a new small one, such as a lease renewal, must pass.
            self._fill_batch(writes, take, start=max(held, len(self._queued) - held))
        if not writes:
            self._is_held = held > 0
            return None
        self._last_batch_at = self._loop.time()
        return self._add_batch(writes)

    def _fill_batch(self, writes: list[ClientWrite], take: Callable[[ClientWrite], bool], start: int) -> int:
        """Move admitted writes from position `start` of the queue to `writes`. Return how many were held instead."""
        held: list[ClientWrite] = []
        size = sum(write.size for write in writes)
        self._queued.rotate(-start)
        for _ in range(len(self._queued) - start):
            if max(len(writes), len(held)) >= self._limits.batch_requests or size >= self._limits.batch_bytes:
                break
            write = self._pop()
            if write.future.done():  # it was abandoned
                continue
            if take(write):
                writes.append(write)
                size += write.size
            else:
                held.append(write)
        self._put_back(held)
        self._queued.rotate(start)
        return len(held)

    def _add_batch(self, writes: list[ClientWrite]) -> bytes:
        self._sequence += 1
        commands = tuple(write.command for write in writes)
        ids = {position: write.request_id for position, write in enumerate(writes) if write.request_id is not None}
        if ids:
            ids[LEADER_SETS_WINDOW] = ""
        batch = BatchWithIds(self.origin, self._incarnation, self._sequence, commands, ids, KEEP_ALL)
        content = ENCODER.encode(batch.as_sent())
        fixed_start = content.removesuffix(ENCODER.encode(KEEP_ALL)) if ids else content
        now = self._loop.time()
        self.proposed.append(
            ProposedBatch(self._sequence, tuple(writes), content, fixed_start, batch.id_count, [], now, self._held_by())
        )
        self._proposed_count += len(writes)
        return content

    def batches_to_repeat(self) -> list[bytes]:
        """Return the entries to propose again if all batches may be lost. The last entry settles abandoned batches."""
        self.expire()
        if self.proposed and self.proposed[-1].is_abandoned:
            self._add_batch([])
        # Repeating batches that only wait for a slow state machine would fill the log of every server.
        uncommitted = (batch for batch in self.proposed if batch.sequence > self._committed_sequence)
        return [batch.content for batch in uncommitted if not batch.is_abandoned]

    def when_outcomes_are_final(self, callback: Callable[[], None]) -> None:
        """Call `callback` once every write abandoned so far either has been applied or can no longer be applied."""
        for batch in reversed(self.proposed):
            if batch.is_abandoned or not batch.writes:
                batch.on_decided.append(callback)
                return
        callback()

    def add_barrier(self, callback: Callable[[], None]) -> bytes:
        """Return an empty batch to propose, and call `callback` once it or a later batch is applied (thesis 6.4)."""
        content = self._add_batch([])
        self.proposed[-1].on_decided.append(callback)
        return content

    @property
    def has_open_outcomes(self) -> bool:
        """Whether a confirmed read waits in `when_outcomes_are_final`."""
        return any(batch.on_decided for batch in self.proposed)

    def on_committed(self, content: bytes | None) -> bool:
        """Note that a log entry is committed; return whether clients of this server wait for its results."""
        for batch in self.proposed:
            if content and content.startswith(batch.fixed_start):
                self._committed_sequence = max(self._committed_sequence, batch.sequence)
                return True
        return False

    def on_applied(self, applied: Applied, content: bytes | None) -> None:
        """Answer the clients that wait for a batch, if this server proposed the batch."""
        if applied.origin != self.origin or applied.is_repeated:
            return
        overtaken = self._take_up_to((applied.incarnation, applied.sequence))
        if overtaken and content and content.startswith(overtaken[-1].fixed_start):
            for write, result in zip(overtaken.pop().writes, applied.results, strict=True):
                if not write.future.done():
                    answer(write.future, result)
        if overtaken:
            self._put_back([write for batch in overtaken for write in batch.writes])
            # The writes that the throttle holds may be older than these, and must expire first.
            self._queued = deque(sorted(self._queued, key=lambda write: write.deadline))

    def on_restored(self, latest: BatchNumber) -> None:
        """Handle a snapshot that may contain this server's batches up to `latest`. Their results are unknown."""
        for batch in self._take_up_to(latest):
            refuse((write.future for write in batch.writes), Reason.TIMED_OUT, IN_SNAPSHOT)

    def _take_up_to(self, latest: BatchNumber) -> list[ProposedBatch]:
        """Remove and return the proposed batches up to number `latest`, which can no longer be applied after it.

        If `latest` is beyond our own numbers, another server has used our name, and the replica would drop our batches
        as duplicates. Then jump to a higher incarnation, at random, because an earlier run may have done the same.
        """
        taken = []
        while self.proposed and (self._incarnation, self.proposed[0].sequence) <= latest:
            taken.append(self.proposed.popleft())
            self._proposed_count -= len(taken[-1].writes)
            for callback in taken[-1].on_decided:
                callback()
        incarnation, _ = latest
        if latest > (self._incarnation, self._sequence):
            self._incarnation = incarnation + 1 + secrets.randbelow(MAX_INCARNATION_INCREASE // 2)
            self._sequence = 0
            self._committed_sequence = 0
        return taken

    def _proposed_writes(self) -> Iterator[ClientWrite]:
        return (write for batch in self.proposed for write in batch.writes)

    def expire(self) -> None:
        self._is_held = False
        self._expire_queued()
        now = self._loop.time()
        if self._queued and (obstacle := self.explain(self._stage_of(self._queued[0]))):
            self._last_obstacle = now, obstacle
        for batch in self.proposed:
            if expired := [write for write in batch.writes if write.deadline <= now and not write.future.done()]:
                was_mostly_queued = expired[0].deadline - batch.made_at < self._timing.request_timeout / 2
                cause = batch.held_by if was_mostly_queued else self.explain(self._progress_of(batch))
                refuse((write.future for write in expired), Reason.TIMED_OUT, cause)

    def _expire_queued(self) -> None:
        causes: dict[Stage, str] = {}
        while self._queued and self._queued[0].deadline <= self._loop.time():
            stage = self._stage_of(write := self._pop())
            if stage not in causes:
                causes[stage] = self.explain(stage) or self._held_by()
            refuse([write.future], Reason.TIMED_OUT, causes[stage])

    def _held_by(self) -> str:
        """Return why an old write is still queued although nothing holds it now. An obstacle may just have ended."""
        seen_at, obstacle = self._last_obstacle
        return obstacle if self._loop.time() - seen_at < self._timing.request_timeout / 2 else IN_QUEUE

    def _stage_of(self, queued: ClientWrite) -> Stage:
        if len(self.proposed) >= self._limits.proposed_batches:
            oldest = self.proposed[0]
            is_stuck = self._loop.time() - oldest.made_at >= self._timing.request_timeout / 2
            return self._progress_of(oldest) if is_stuck else Stage.QUEUE
        if self._lacks_room and queued.request_id is not None:
            return Stage.ID_ROOM
        return Stage.THROTTLE if self._is_throttled else Stage.QUEUE

    def _progress_of(self, batch: ProposedBatch) -> Stage:
        return Stage.APPLY if batch.sequence <= self._committed_sequence else Stage.COMMIT

    def refuse_queued(self, reason: Reason, detail: str) -> None:
        """Refuse the writes that are in no batch, and so have had no effect."""
        while self._queued:
            refuse([self._pop().future], reason, detail, RequestRefusedError)

    def refuse_all(self, reason: Reason, detail: str) -> None:
        refuse((write.future for write in (*self._queued, *self._proposed_writes())), reason, detail)
        self._queued.clear()
        self._queued_bytes = 0

    def __len__(self) -> int:
        return len(self._queued) + self._proposed_count


class ClientRead(NamedTuple):
    """A client's read. The answer to ReadIndex request `request_id`, or to a later one, confirms it."""

    future: Future[None]
    deadline: float
    request_id: int


def first_read_id(server: int, incarnation: int) -> int:
    """Return the first id of a run's ReadIndex requests. Each run of a server has its own range of 2^35 ids."""
    return ((server % 16) << 59) | (incarnation << 35)


READS_PER_ITERATION = 50
"""How many confirmed reads are released per iteration of the event loop: a few milliseconds of work."""


class PendingReads(ReadIds):
    """The pending linearizable reads of this server's clients.

    One ReadIndex request confirms all reads that began before it. If its answer is late, another request is sent, and
    the answer to either counts. `first_id` is the id of the first request; ids must never be reused (see
    `raftimpl.core.types.ReadRequest`).
    """

    def __init__(self, loop: AbstractEventLoop, first_id: int, timing: Timing, limits: Limits) -> None:
        super().__init__(first_id)
        self._loop = loop
        self._timing = timing
        self._limits = limits
        self._waiting: list[ClientRead] = []
        self._health_check: Future[None] | None = None  # the node's own read, which must not displace a client's
        self._requested_at = -math.inf

    def add(self, is_health_check: bool = False) -> Future[None]:
        """Add a read; its future is set when the read is confirmed. Raises RequestRefusedError if too many wait."""
        has_health_check = self._health_check is not None and not self._health_check.done()
        if not is_health_check and len(self._waiting) - has_health_check >= self._limits.waiting_requests:
            raise RequestRefusedError(Reason.TOO_MANY_REQUESTS)
        future: Future[None] = self._loop.create_future()
        if is_health_check:
            self._health_check = future
        self._waiting.append(ClientRead(future, self._loop.time() + self._timing.request_timeout, self._next_id))
        return future

    def next_read_index_request(self) -> int | None:
        """Return the id of a ReadIndex request to send now, or None if none is needed or the last is not overdue."""
        now = self._loop.time()
        is_late = now - self._requested_at > 2 * self._timing.heartbeat_interval
        is_pending = any(read.request_id < self._next_id for read in self._waiting)
        if not self._waiting or (is_pending and not is_late):
            return None
        self._requested_at = now
        self._next_id += 1
        return self._next_id - 1

    def on_confirmed(self, request_id: int) -> None:
        """Release the reads that began before the ReadIndex request with this id."""
        self._release(iter([read.future for read in self._waiting if read.request_id <= request_id]))
        self._waiting = [read for read in self._waiting if read.request_id > request_id]

    def _release(self, futures: Iterator[Future[None]]) -> None:
        """Let some reads continue in this iteration of the event loop, and the others in the next ones.

        A client may have thousands of reads waiting; all at once would delay everyone else.
        """
        released = [*islice(futures, READS_PER_ITERATION)]
        for future in released:
            if not future.done():
                future.set_result(None)
        if len(released) == READS_PER_ITERATION:
            self._loop.call_soon(self._release, futures)

    def request_again(self) -> None:
        """Send the next request at once: the last one may not have reached a leader."""
        self._requested_at = -math.inf

    def expire(self, explain: Callable[[], str]) -> None:
        now = self._loop.time()
        if expired := [read.future for read in self._waiting if read.deadline <= now]:
            refuse(expired, Reason.TIMED_OUT, explain())
        self._waiting = [read for read in self._waiting if not read.future.done()]

    def refuse_all(self, reason: Reason, detail: str, error: type[RequestFailedError] = OutcomeUnknownError) -> None:
        refuse((read.future for read in self._waiting), reason, detail, error)
        self._waiting.clear()


def answer(future: Future[Any], result: object) -> None:
    if isinstance(result, (AlreadyAppliedError, ExpiredIdError, ReusedIdError)):
        future.set_exception(result)
    else:
        future.set_result(result)


def refuse(
    futures: Iterable[Future[Any]],
    reason: Reason,
    detail: str = "",
    error: type[RequestFailedError] = OutcomeUnknownError,
) -> None:
    for future in futures:
        if not future.done():
            future.set_exception(error(reason, detail))
