"""Limit the number of TLS handshakes at the client port.

Dropping a handshake for every new connection would be simpler. But when thousands of honest clients reconnect at once,
they would then displace each other, and most would fail. So new connections wait, which takes almost no memory, and a
handshake loses its place only if it has stalled, or if its host has most of the places and another host has few.

A waiting connection must also cost little time. Otherwise a flood would fill the kernel's queue, in which all hosts
wait alike. So the work for a connection never depends on how many others its host has opened.
"""

import asyncio
import socket
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from math import inf

from raftserver.common.net.error_logging import RateLimitedWarning
from raftserver.common.net.listener import oldest_of_busiest_host
from raftserver.common.net.strangers import ByHost, StrangerBudget, disconnect

WAITING_TIMEOUT_S = 60.0

TURN_S = 2.0
"""How long a TLS handshake may run before it can be dropped in favour of a waiting connection."""


@dataclass
class PendingHandshake:
    """A connection whose TLS handshake has not finished."""

    host: str
    start: Callable[[], None]
    waiting_timeout: asyncio.TimerHandle
    turn_ends_at: float = inf
    """The event loop time after which this handshake can be dropped in favour of a waiting connection."""


class HandshakeQueue:
    """Decides when the TLS handshake of each connection begins, such that a flooding host delays mainly itself.

    A connection needs no turn until its client has sent something. The next turn goes to the host with the fewest
    running handshakes, and there to the newest connection, whose client is the most likely to be still waiting. Beyond
    `max_waiting`, a new connection displaces the oldest from the host that has the most.

    Attributes:
        waiting: The connections whose handshake has not begun.
        dropped: The number of connections that have lost their place.
    """

    def __init__(self, max_running: int, max_waiting: int, budget: StrangerBudget, max_running_bytes: int) -> None:
        self.waiting: dict[socket.socket, PendingHandshake] = {}
        self.dropped = 0
        self._max_running = max_running
        self._budget = budget
        self._max_running_bytes = max_running_bytes
        self._max_waiting = max_waiting
        self._waiting_by_host = ByHost()
        self._ready_by_host = ByHost()  # the waiting connections that have sent something
        self._running: dict[socket.socket, PendingHandshake] = {}  # the oldest first
        self._next_turn: asyncio.Handle | None = None
        self._warn = RateLimitedWarning("a connection was dropped: there are too many unfinished TLS handshakes")

    def add(self, connected: socket.socket, host: str, start: Callable[[], None]) -> None:
        """Call `start` when it is this connection's turn. The caller must later report the end with `finish`."""
        if len(self.waiting) >= self._max_waiting:
            of_busiest_host = max(self._waiting_by_host.values(), key=len)
            self._drop(next(iter(of_busiest_host)))
        loop = asyncio.get_running_loop()
        timeout = loop.call_later(WAITING_TIMEOUT_S, self._close_waiting, connected)
        self.waiting[connected] = PendingHandshake(host, start, timeout)
        self._waiting_by_host.add(host, connected)
        loop.add_reader(connected.fileno(), self._on_first_bytes, connected)

    def finish(self, connected: socket.socket) -> None:
        """Free a connection's handshake slot, because the connection has ended or is past its handshake."""
        if self._running.pop(connected, None):
            self._give_turn_soon()

    def make_room_for(self, host: str) -> bool:
        """Drop a connection of a host that has clearly more unfinished handshakes than this one, if there is any."""
        counts = Counter(handshake.host for handshake in self._running.values())
        counts.update({other: len(connections) for other, connections in self._waiting_by_host.items()})
        busiest = max(counts, key=counts.__getitem__, default=host)
        if counts[busiest] <= counts[host] + 1:
            return False
        running = (connected for connected, handshake in self._running.items() if handshake.host == busiest)
        self._drop(next(iter(self._waiting_by_host.get(busiest) or running)))
        return True

    def close(self) -> None:
        """Close the connections that still wait."""
        for connected in list(self.waiting):
            self._close_waiting(connected)

    def _on_first_bytes(self, connected: socket.socket) -> None:
        asyncio.get_running_loop().remove_reader(connected.fileno())
        self._ready_by_host.add(self.waiting[connected].host, connected)
        self._give_turn_soon()

    def _give_turn_soon(self) -> None:
        if self._next_turn:
            self._next_turn.cancel()
        self._next_turn = asyncio.get_running_loop().call_soon(self._give_turn)

    def _give_turn(self) -> None:
        """Start the next waiting handshake, and schedule another attempt. Starting one leaves time for requests."""
        if not self._ready_by_host:
            return
        loop = asyncio.get_running_loop()
        hosts = {connected: handshake.host for connected, handshake in self._running.items()}
        turns = Counter(hosts.values())
        host = min(reversed(self._ready_by_host), key=turns.__getitem__)
        strangers = self._budget.strangers
        running_bytes = sum(strangers[connected].size for connected in hosts if connected in strangers)
        if len(hosts) >= self._max_running or running_bytes >= self._max_running_bytes:
            oldest = oldest_of_busiest_host(hosts)
            is_unfair = turns[hosts[oldest]] > len(hosts) / 2 and turns[host] < len(hosts) / 4
            if not is_unfair and loop.time() < self._running[oldest].turn_ends_at:
                self._next_turn = loop.call_at(self._running[oldest].turn_ends_at, self._give_turn)
                return
            self._drop(oldest)
        newest = next(reversed(self._ready_by_host[host]))
        handshake = self._running[newest] = self._stop_waiting(newest)
        handshake.turn_ends_at = loop.time() + TURN_S
        handshake.start()
        self._give_turn_soon()

    def _stop_waiting(self, connected: socket.socket) -> PendingHandshake:
        asyncio.get_running_loop().remove_reader(connected.fileno())
        handshake = self.waiting.pop(connected)
        handshake.waiting_timeout.cancel()
        self._waiting_by_host.discard(handshake.host, connected)
        self._ready_by_host.discard(handshake.host, connected)
        return handshake

    def _close_waiting(self, connected: socket.socket) -> None:
        self._stop_waiting(connected)
        connected.close()

    def _drop(self, connected: socket.socket) -> None:
        if connected in self.waiting:
            self._close_waiting(connected)
        else:
            self.finish(connected)
            disconnect(connected)
        self.dropped += 1
        self._warn()
