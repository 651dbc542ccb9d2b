"""Limit the number of TLS handshakes at the client port, because each needs a large buffer.

Dropping a handshake for every new connection would be simpler. But when thousands of honest clients reconnect at once,
they would then displace each other, and most would fail. So new connections wait, which takes almost no memory, and
a handshake loses its place only if it has stalled, or if its host has most of the places and another host has none.
"""

import asyncio
import socket
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from math import inf

from raftserver.common.net.listener import oldest_of_busiest_host
from raftserver.etcd.http2 import budgets


@dataclass
class PendingHandshake:
    """A connection whose TLS handshake has not finished."""

    host: str
    start: Callable[[], None]
    waiting_timeout: asyncio.TimerHandle
    has_spoken: bool = False
    turn_ends_at: float = inf
    """When the running handshake may lose its place, in the event loop's time."""


class HandshakeQueue:
    """Decides when the TLS handshake of each connection begins, such that a flooding host delays mainly itself.

    A connection needs no turn until its client has sent something. The next turn goes to the host with the fewest
    running handshakes, and there to the newest connection, whose client is the most likely to be still waiting.
    `on_dropped` is called for each connection that loses its place.
    """

    def __init__(self, on_dropped: Callable[[], None]) -> None:
        self._on_dropped = on_dropped
        self.waiting: dict[socket.socket, PendingHandshake] = {}  # the oldest first
        self._running: dict[socket.socket, PendingHandshake] = {}  # the oldest first
        self._timer: asyncio.TimerHandle | None = None

    def add(self, connected: socket.socket, host: str, start: Callable[[], None]) -> None:
        """Call `start` when it is this connection's turn. The caller must later report the end with `finish`."""
        if len(self.waiting) >= budgets.MAX_WAITING_HANDSHAKES:
            self._drop(oldest_of_busiest_host(hosts_of(self.waiting)))
        loop = asyncio.get_running_loop()
        timeout = loop.call_later(budgets.REQUEST_TIMEOUT_S, self._close_waiting, connected)
        self.waiting[connected] = PendingHandshake(host, start, timeout)
        loop.add_reader(connected, self._on_first_bytes, connected)

    def finish(self, connected: socket.socket) -> None:
        """Note that a handshake has succeeded or failed."""
        if self._running.pop(connected, None):
            self._give_turn()

    def make_room_for(self, host: str) -> bool:
        """Drop a connection of a host that has clearly more unfinished handshakes than this one, if there is any."""
        hosts = hosts_of(self._running | self.waiting)
        counts = Counter(hosts.values())
        if max(counts.values(), default=0) <= counts[host] + 1:
            return False
        self._drop(oldest_of_busiest_host(hosts))
        self._give_turn()
        return True

    def close(self) -> None:
        """Close the connections that still wait."""
        for connected in list(self.waiting):
            self._close_waiting(connected)

    def _on_first_bytes(self, connected: socket.socket) -> None:
        asyncio.get_running_loop().remove_reader(connected)
        self.waiting[connected].has_spoken = True
        self._give_turn()

    def _give_turn(self) -> None:
        """Start at most one handshake, so that requests are served in between, and plan when to try again."""
        loop = asyncio.get_running_loop()
        if self._timer:
            self._timer.cancel()
        ready = [connected for connected, handshake in self.waiting.items() if handshake.has_spoken]
        if not ready:
            return
        running_hosts = hosts_of(self._running)
        turns = Counter(running_hosts.values())
        chosen = min(reversed(ready), key=lambda connected: turns[self.waiting[connected].host])
        if len(self._running) >= budgets.MAX_RUNNING_HANDSHAKES:
            oldest = oldest_of_busiest_host(running_hosts)
            is_unfair = turns[running_hosts[oldest]] > len(self._running) / 2 and not turns[self.waiting[chosen].host]
            if not is_unfair and loop.time() < self._running[oldest].turn_ends_at:
                self._timer = loop.call_at(self._running[oldest].turn_ends_at, self._give_turn)
                return
            self._drop(oldest)
        handshake = self._running[chosen] = self._stop_waiting(chosen)
        handshake.turn_ends_at = loop.time() + budgets.HANDSHAKE_TURN_S
        handshake.start()
        self._timer = loop.call_later(0, self._give_turn)

    def _stop_waiting(self, connected: socket.socket) -> PendingHandshake:
        asyncio.get_running_loop().remove_reader(connected)
        handshake = self.waiting.pop(connected)
        handshake.waiting_timeout.cancel()
        return handshake

    def _close_waiting(self, connected: socket.socket) -> None:
        self._stop_waiting(connected)
        connected.close()

    def _drop(self, connected: socket.socket) -> None:
        if connected in self.waiting:
            self._close_waiting(connected)
        else:
            del self._running[connected]
            with suppress(OSError):  # the client has closed the connection first
                connected.shutdown(socket.SHUT_RDWR)  # the event loop owns the socket, and closes it
        self._on_dropped()


def hosts_of(handshakes: Mapping[socket.socket, PendingHandshake]) -> dict[socket.socket, str]:
    return {connected: handshake.host for connected, handshake in handshakes.items()}
