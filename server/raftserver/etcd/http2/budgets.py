"""Resource budgets for clients. All limits on untrusted connections are defined here.

No request may use unlimited memory, time or CPU. Flow control and backpressure slow down clients that send or request a
lot of data. If a client still exceeds a budget, the server either ends the call, or closes the connection with a GOAWAY
frame that carries the code ENHANCE_YOUR_CALM and the budget's name. /metrics counts these cases.
"""

import asyncio
import enum
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Collection
from time import monotonic, sleep
from typing import NamedTuple, Protocol

from raftserver.etcd.http2.frames import ConnectionFailure, ErrorCode

KIB = 2**10
MIB = 2**20


class BudgetName(enum.StrEnum):
    """Budgets that a client can exceed, by their names in /metrics and in GOAWAY frames."""

    CONTROL_FRAMES = "control_frames"
    ABANDONED_CALLS = "abandoned_calls"
    HEADERS = "headers"
    REQUEST_TIME = "request_time"
    REQUEST_BYTES = "request_bytes"
    ALL_REQUEST_BYTES = "all_request_bytes"
    ALL_RESPONSE_BYTES = "all_response_bytes"


class BudgetExceededError(ConnectionFailure):
    """The client has exceeded a budget; the connection ends."""

    def __init__(self, budget: BudgetName, limit: str) -> None:
        super().__init__(ErrorCode.ENHANCE_YOUR_CALM, f"{budget}: more than {limit}")
        self.budget = budget


# Memory

MAX_RUNNING_HANDSHAKES = 128
"""TLS connections that have not begun a request, each of which takes about 300 KiB. Others wait for their turn."""

MAX_WAITING_HANDSHAKES = 2048
"""Connections that wait for their TLS handshake. A further one displaces the oldest from the host that has the most."""

MAX_STREAMS = 10_000
"""Open streams of a connection. A client may wait for thousands of responses on one."""

STREAM_BYTES = 4 * KIB
"""Memory counted for a stream, in addition to its request."""

STREAM_WINDOW_BYTES = 11 * MIB
"""Flow-control window of a stream: more than the largest request."""

CONNECTION_WINDOW_BYTES = 64 * MIB

MAX_BODY_BYTES = 4 * MIB
"""Size of a request in JSON, unless the server allows larger ones."""

MAX_REQUEST_BYTES_PER_CONNECTION = 64 * MIB
"""Requests in memory, incomplete or in progress. A call beyond the limit is refused; the client may retry it."""

MAX_REQUEST_BYTES = 128 * MIB
"""The same for all connections together. Beyond it, the connection with the most request bytes is closed."""

MAX_RESPONSE_BYTES_PER_CONNECTION = 16 * MIB
"""Responses that the client has not read yet. Beyond the limit, other calls of the connection wait."""

MAX_RESPONSE_BYTES = 128 * MIB
"""The same for all connections together. Beyond it, large responses are refused, and large events wait."""

SMALL_RESPONSE_BYTES = 64 * KIB
"""Responses up to this size are never refused."""

STUCK_TIMEOUT_S = 10.0
"""Time without reading after which a client is closed while MAX_RESPONSE_BYTES is exceeded."""

MAX_UNREAD_BYTES = 64 * KIB
"""Received bytes that may wait for their connection's turn; beyond the limit, the server stops reading."""

MAX_GATHERED_BYTES = 256 * KIB
"""Output to gather before sending. Only sending shows whether the client reads."""

# Headers

MAX_HEADER_BYTES = 64 * KIB
"""The headers of a request, both compressed and decompressed."""

HEADER_FIELD_BYTES = 256
"""Bytes counted for a field, in addition to its name and value. References to the HPACK table put thousands of fields
into few bytes, and each takes time.
"""

# Time

REQUEST_TIMEOUT_S = 60.0
"""Time for a connection to show its protocol, and for a request to arrive completely."""

CLOSE_TIMEOUT_S = 5.0
"""Time for a client to read the remaining bytes of a connection that the server closes."""

# CPU


class Rate(NamedTuple):
    """A rate limit: `burst` events at once, plus `per_second` each second and `per_response` per response."""

    budget: BudgetName
    burst: int
    per_second: int
    per_response: int


CONTROL_FRAMES = Rate(BudgetName.CONTROL_FRAMES, burst=10_000, per_second=100, per_response=10)
"""Frames without a request: pings, settings, priorities, resets, window updates, empty and unknown frames.

Clients send a few for each DATA frame that they receive: two window updates, and a ping that measures bandwidth.
"""

ABANDONED_CALLS = Rate(BudgetName.ABANDONED_CALLS, burst=1_000, per_second=100, per_response=1)
"""Calls that end before their response: reset by the client, or by the server because of a client error."""

TURN_FRAMES = 100
"""Frames of one connection to process before other connections get their turn."""

CONTROL_FRAME_FRAMES = 3
"""A control frame counts as this number of additional frames, so that a flood of them delays others less."""

CALL_FRAMES = 10
"""The start of a call counts as this number of frames."""

ABANDONED_CALL_FRAMES = 20
"""An abandoned call counts as this number of additional frames: its work has to be stopped."""

CHANGED_WINDOWS_PER_FRAME = 20
"""Number of streams whose windows change in the time that one frame takes."""

LONG_STEP_S = 0.001
"""Duration of a step after which `Turns` may pause."""

YIELD_S = 0.000001
"""Pause between turns, so that the disk thread gets the interpreter: the event loop itself releases it too briefly."""


class TokenBucket:
    """Limits the rate of events on one connection."""

    __slots__ = ("_rate", "_refilled_at", "_responses", "_tokens")

    def __init__(self, rate: Rate) -> None:
        self._rate = rate
        self._tokens = rate.burst
        self._refilled_at = monotonic()
        self._responses = 0

    def take(self, responses: int, tokens: int = 1) -> None:
        """Take tokens; `responses` is the number sent so far. Raises BudgetExceededError."""
        if self._tokens < tokens:
            rate = self._rate
            now = monotonic()
            earned = (now - self._refilled_at) * rate.per_second + (responses - self._responses) * rate.per_response
            self._tokens = min(rate.burst, self._tokens + int(earned))
            self._refilled_at = now
            self._responses = responses
            if self._tokens < tokens:
                raise BudgetExceededError(rate.budget, f"{rate.burst}, and {rate.per_second} a second")
        self._tokens -= tokens


class Turns:
    """Calls functions one after the other, each in a separate iteration of the event loop.

    A function that takes more than LONG_STEP_S is followed by a pause of `pause_ratio` times its duration.
    """

    def __init__(self, pause_ratio: float = 0) -> None:
        self._pause_ratio = pause_ratio
        self._waiting: deque[Callable[[], object]] = deque()

    def wait(self, proceed: Callable[[], object]) -> None:
        self._waiting.append(proceed)
        if len(self._waiting) == 1:
            asyncio.get_running_loop().call_soon(self._call_next)

    def _call_next(self) -> None:
        began = asyncio.get_running_loop().time()
        try:
            self._waiting[0]()
        finally:
            if self._pause_ratio:
                asyncio.get_running_loop().call_soon(self._pause, began)  # after the slice of a task that was woken
            else:
                sleep(YIELD_S)
                self._end_turn()

    def _pause(self, began: float) -> None:
        elapsed = asyncio.get_running_loop().time() - began
        if elapsed > LONG_STEP_S:
            asyncio.get_running_loop().call_later(self._pause_ratio * elapsed, self._end_turn)
        else:
            self._end_turn()

    def _end_turn(self) -> None:
        self._waiting.popleft()
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._call_next)


class LimitedConnection(Protocol):
    """A connection that holds memory for its client."""

    @property
    def request_bytes(self) -> int:
        """The size of requests in memory."""

    @property
    def response_bytes(self) -> int:
        """The size of responses that the client has not read yet."""

    def bytes_read(self) -> int:
        """Return a number that grows as the client, or the kernel's send buffer, takes bytes."""

    def shut_down(self, failure: BudgetExceededError) -> None:
        """Send the reason to the client, close the connection, and free its memory."""


class SharedBudgets:
    """The memory and scheduling budgets that all connections share. `exceeded` counts violations of each budget."""

    def __init__(self, connections: Callable[[], Collection[LimitedConnection]]) -> None:
        self.request_bytes = 0
        self.response_bytes = 0
        self.exceeded = Counter(dict.fromkeys(BudgetName, 0))
        self.max_body_bytes = MAX_BODY_BYTES
        self.turns = Turns()
        self._connections = connections
        self._stuck_check: asyncio.TimerHandle | None = None
        self._reserving = asyncio.Lock()
        self._memory_freed = asyncio.Event()

    def check_requests(self) -> None:
        """If requests exceed their budget, close the connection with the most request bytes."""
        if self.request_bytes > MAX_REQUEST_BYTES:
            largest = max(self._connections(), key=lambda connection: connection.request_bytes)
            limit = f"{MAX_REQUEST_BYTES // MIB} MiB, and this connection holds most"
            largest.shut_down(BudgetExceededError(BudgetName.ALL_REQUEST_BYTES, limit))

    def count_responses(self, more: int) -> None:
        self.response_bytes += more
        if more > 0 and self.response_bytes > MAX_RESPONSE_BYTES:
            self._watch_stuck()
        if more < 0:
            self._memory_freed.set()

    async def reserve(self, size: int, turn: Callable[[], Awaitable[None]]) -> None:
        """Reserve memory for a response before it is built. While the budget is exceeded, callers wait in order.

        Only the first of them waits for a `turn`, so that other large work is not queued behind all of them.
        """
        async with self._reserving:
            await turn()
            while self.response_bytes > MAX_RESPONSE_BYTES:
                self._memory_freed.clear()
                await self._memory_freed.wait()
            self.count_responses(size)

    def may_send(self, size: int) -> bool:
        """Return whether there is memory to hold a response of `size` bytes, even if the client is slow to read it."""
        return size <= SMALL_RESPONSE_BYTES or self.response_bytes <= MAX_RESPONSE_BYTES

    def _watch_stuck(self) -> None:
        """After STUCK_TIMEOUT_S, close stuck connections if the budget is still exceeded."""
        if self._stuck_check is None:
            before = {client: client.bytes_read() for client in self._connections() if client.response_bytes}
            loop = asyncio.get_running_loop()
            self._stuck_check = loop.call_later(STUCK_TIMEOUT_S, self._close_stuck, before)

    def _close_stuck(self, before: dict[LimitedConnection, int]) -> None:
        self._stuck_check = None
        limit = f"{MAX_RESPONSE_BYTES // MIB} MiB, and this client reads nothing"
        still_open = set(self._connections())
        stuck = [client for client in before if client in still_open and client.bytes_read() == before[client]]
        for connection in sorted(stuck, key=lambda client: client.response_bytes, reverse=True):
            if self.response_bytes > MAX_RESPONSE_BYTES or self._reserving.locked():
                connection.shut_down(BudgetExceededError(BudgetName.ALL_RESPONSE_BYTES, limit))
        if self.response_bytes > MAX_RESPONSE_BYTES:
            self._watch_stuck()
