"""Pending requests of this server's clients: writes until they are applied, reads until they are confirmed."""

import math
import secrets
from asyncio import AbstractEventLoop, Future
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, NamedTuple

import msgspec

from raftimpl.codec import ENCODER
from raftimpl.server.config.limits import Limits, Timing
from raftimpl.store.errors import RequestError, timed_out, too_many_requests
from raftimpl.store.machine import MAX_INCARNATION_INCREASE, Applied, Batch, BatchNumber, encode_batch
from raftimpl.store.requests import Response, Write


class ClientWrite(NamedTuple):
    """A client's write; `future` is set to the result, or to an error after `deadline` (by the loop's clock)."""

    future: Future[Any]
    deadline: float
    request: msgspec.Raw


class PendingWrites:
    """The pending writes of this server's clients. Batches of them become log entries.

    Only one batch at a time is proposed. If it may have been lost, it is proposed again with the same number: the state
    machine applies it once, and writes keep their order.
    """

    def __init__(self, loop: AbstractEventLoop, origin: int, incarnation: int, limits: Limits, timeout: float) -> None:
        self._loop = loop
        self._limits = limits
        self._timeout = timeout
        self._origin = origin
        self._incarnation = incarnation
        self._sequence = 0
        self._queued: deque[ClientWrite] = deque()
        self._queued_bytes = 0
        self._proposed: tuple[ClientWrite, ...] = ()
        self.command: bytes | None = None
        """The proposed batch, encoded."""

    def add(self, request: Write) -> Future[Response]:
        """Add a write. Raises RequestError if too many are pending."""
        is_full = len(self._queued) >= self._limits.waiting_requests
        if is_full or self._queued_bytes >= self._limits.waiting_bytes:
            raise too_many_requests()
        future: Future[Response] = self._loop.create_future()
        encoded = msgspec.Raw(ENCODER.encode(request))
        self._queued.append(ClientWrite(future, self._loop.time() + self._timeout, encoded))
        self._queued_bytes += len(encoded)
        return future

    def _pop(self) -> ClientWrite:
        write = self._queued.popleft()
        self._queued_bytes -= len(write.request)
        return write

    def next_batch(self) -> bytes | None:
        """Return the next command to propose; None if one is already proposed, or no write is pending."""
        if self.command is not None:
            return None
        proposed: list[ClientWrite] = []
        size = 0
        while self._queued and len(proposed) < self._limits.batch_requests and size < self._limits.batch_bytes:
            write = self._pop()
            if not write.future.done():  # otherwise, it has timed out
                proposed.append(write)
                size += len(write.request)
        self._proposed = tuple(proposed)
        if proposed:
            self._number_command()
        return self.command

    def on_applied(self, applied: Applied) -> None:
        """Answer the clients of the proposed batch, if that batch was applied."""
        if applied.origin == self._origin:
            self._advance_incarnation(applied.incarnation)
        is_ours = (applied.origin, applied.incarnation) == (self._origin, self._incarnation)
        if not is_ours or self.command is None or applied.sequence != self._sequence or applied.is_repeated:
            return
        for write, answer in zip(self._proposed, applied.answers, strict=True):
            if isinstance(answer, RequestError):
                refuse([write.future], answer)
            elif not write.future.done():
                write.future.set_result(answer)
        self.command = None
        self._proposed = ()

    def _advance_incarnation(self, incarnation: int) -> None:
        """Exceed the incarnation that another server has used under this server's name.

        Otherwise the state machine would treat all later batches as repeated. The pending batch has not been applied,
        or it would have been answered, so it can be proposed again under a new number. The new incarnation is random,
        because an earlier run of this server may have done the same.
        """
        if incarnation > self._incarnation:
            self._incarnation = incarnation + 1 + secrets.randbelow(MAX_INCARNATION_INCREASE // 2)
            self._sequence = 0
            if self.command is not None:
                self._number_command()

    def _number_command(self) -> None:
        self._sequence += 1
        requests: Any = tuple(write.request for write in self._proposed)
        self.command = encode_batch(Batch(self._origin, self._incarnation, self._sequence, requests))

    def on_restored(self, latest: BatchNumber) -> None:
        """Handle a snapshot that contains this server's batches up to `latest`.

        The results of these batches are unknown, so their clients get a timeout error.
        """
        if self.command is not None and latest >= (self._incarnation, self._sequence):
            refuse((write.future for write in self._proposed), timed_out())
            self.command = None
            self._proposed = ()
        incarnation, _ = latest
        self._advance_incarnation(incarnation)

    def expire(self) -> None:
        now = self._loop.time()
        while self._queued and self._queued[0].deadline <= now:
            refuse([self._pop().future], timed_out())
        refuse((write.future for write in self._proposed if write.deadline <= now), timed_out())

    def refuse_all(self, error: RequestError) -> None:
        refuse((write.future for write in (*self._queued, *self._proposed)), error)
        self._queued.clear()
        self._queued_bytes = 0

    def __len__(self) -> int:
        return len(self._queued) + len(self._proposed)


class ClientRead(NamedTuple):
    """A client's read. The answer to ReadIndex request `request_id`, or to a later one, confirms it."""

    future: Future[None]
    deadline: float
    request_id: int


def first_read_id(server: int, incarnation: int) -> int:
    """Return the first id of a run's ReadIndex requests. Each run of a server has its own range of 2^35 ids."""
    return ((server % 16) << 59) | (incarnation << 35)


READS_PER_ROUND = 50
"""Reads that continue in one round of the event loop: some milliseconds of work."""


class PendingReads:
    """The pending linearizable reads of this server's clients.

    One ReadIndex request confirms all reads that began before it. If its answer is late, another request is sent, and
    the answer to either counts. `first_id` is the id of the first request; ids must never be reused (see
    `raftimpl.core.types.ReadRequest`).
    """

    def __init__(self, loop: AbstractEventLoop, first_id: int, timing: Timing, limits: Limits) -> None:
        self._loop = loop
        self._timing = timing
        self._limits = limits
        self._first_id = first_id
        self._next_id = first_id
        self._waiting: list[ClientRead] = []
        self._requested_at = -math.inf

    def add(self) -> Future[None]:
        """Add a read; its future is set when the read is confirmed. Raises RequestError if too many are pending."""
        if len(self._waiting) >= self._limits.waiting_requests:
            raise too_many_requests()
        future: Future[None] = self._loop.create_future()
        self._waiting.append(ClientRead(future, self._loop.time() + self._timing.request_timeout, self._next_id))
        return future

    def next_read_index_request(self) -> int | None:
        """Return the id of a ReadIndex request to send now; None if no read needs one, or the last is not late yet."""
        now = self._loop.time()
        is_late = now - self._requested_at > 2 * self._timing.heartbeat_interval
        is_pending = any(read.request_id < self._next_id for read in self._waiting)
        if not self._waiting or (is_pending and not is_late):
            return None
        self._requested_at = now
        self._next_id += 1
        return self._next_id - 1

    def has_sent(self, request_id: int) -> bool:
        return self._first_id <= request_id < self._next_id

    def on_confirmed(self, request_id: int) -> None:
        """Let the reads continue that began before the request with this id."""
        self._release(iter([read.future for read in self._waiting if read.request_id <= request_id]))
        self._waiting = [read for read in self._waiting if read.request_id > request_id]

    def _release(self, futures: Iterator[Future[None]]) -> None:
        """Let some reads continue in this round of the event loop, and the others in the next ones.

        A client may have thousands of reads waiting; all at once would delay everyone else.
        """
        released = [*islice(futures, READS_PER_ROUND)]
        for future in released:
            if not future.done():
                future.set_result(None)
        if len(released) == READS_PER_ROUND:
            self._loop.call_soon(self._release, futures)

    def request_again(self) -> None:
        """Send the next request at once: the last one may not have reached a leader."""
        self._requested_at = -math.inf

    def expire(self) -> None:
        now = self._loop.time()
        refuse((read.future for read in self._waiting if read.deadline <= now), timed_out())
        self._waiting = [read for read in self._waiting if not read.future.done()]

    def refuse_all(self, error: RequestError) -> None:
        refuse((read.future for read in self._waiting), error)
        self._waiting.clear()


def refuse(futures: Iterable[Future[Any]], error: RequestError) -> None:
    for future in futures:
        if not future.done():
            future.set_exception(error)
