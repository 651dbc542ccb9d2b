"""Limit the memory that strangers take at a port. A stranger is a TLS connection that is not known to be honest yet."""

import socket
from collections import Counter, OrderedDict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from raftserver.common.net.error_logging import RateLimitedWarning
from raftserver.common.net.handshake_cost import ANNOUNCED_BYTES, IDLE_BYTES, MEMORY_PER_RECEIVED_BYTE, HandshakeCost


class ByHost(dict[str, OrderedDict[socket.socket, None]]):
    """The connections of each host that has any, the oldest first."""

    def add(self, host: str, connected: socket.socket) -> None:
        self.setdefault(host, OrderedDict())[connected] = None

    def discard(self, host: str, connected: socket.socket) -> None:
        if connected in self.get(host, ()):
            del self[host][connected]
            if not self[host]:
                del self[host]


def disconnect(connected: socket.socket) -> None:
    with suppress(OSError):  # the client has closed the connection first
        connected.shutdown(socket.SHUT_RDWR)  # the event loop owns the socket, and closes it


class StrangerMemory:
    """The memory that unverified connections take. Beyond `max_bytes`, the host with the most loses its oldest.

    Attributes:
        strangers: The connections that are charged for memory.
        dropped: The number of connections that were dropped.
    """

    def __init__(self, max_bytes: int) -> None:
        self.strangers: dict[socket.socket, Stranger] = {}
        self.dropped = 0
        self._free_bytes = max_bytes
        self._connections = ByHost()
        self._bytes_by_host = Counter[str]()
        self._warn = RateLimitedWarning("a connection was dropped: unverified TLS connections take too much memory")

    def charge(self, stranger: "Stranger", size: int) -> None:
        """Note how many bytes a connection may take now, or 0 to forget it. Drop connections until the rest fit."""
        self._resize(stranger, size)
        while self._free_bytes < 0:
            [(busiest, _)] = self._bytes_by_host.most_common(1)
            self.strangers[next(iter(self._connections[busiest]))].drop()
            self.dropped += 1
            self._warn()

    def _resize(self, stranger: "Stranger", size: int) -> None:
        connected, host = stranger.connected, stranger.host
        self._free_bytes -= size - stranger.size
        self._bytes_by_host[host] += size - stranger.size
        stranger.size = size
        if size:
            self.strangers[connected] = stranger
            self._connections.add(host, connected)
        else:
            self.strangers.pop(connected, None)
            self._connections.discard(host, connected)
        if host not in self._connections:
            del self._bytes_by_host[host]


@dataclass
class Stranger:
    """An accepted connection, which is charged for the memory of its TLS state until its `release`.

    Attributes:
        size: The bytes for which the connection is charged now.
        free_tls: Frees the TLS state at once. None while there is no such state, and after the release.
    """

    memory: StrangerMemory
    connected: socket.socket
    host: str
    size: int = 0
    free_tls: Callable[[], None] | None = None
    cost: HandshakeCost = field(default_factory=HandshakeCost)
    _kept_bytes: int = 0

    def on_handshake_waiting(self, trusted_bytes: int) -> None:
        self.cost.trusted_bytes = trusted_bytes
        # The last flight leaves nothing behind unless it has a certificate, and may arrive together with a request.
        self._kept_bytes = self.cost.of_input
        self._charge(self.cost.while_waiting)

    def on_handshake_finished(self, is_verified: bool) -> None:
        if is_verified:
            self.release()
        else:
            self._charge(IDLE_BYTES + self._kept_bytes)

    def on_data(self, unread_bytes: int) -> None:
        """Charge for input after the handshake. Buffers keep their largest size, and it may announce a new hello."""
        buffers = ANNOUNCED_BYTES + MEMORY_PER_RECEIVED_BYTE * unread_bytes
        self._charge(max(self.size, IDLE_BYTES + self._kept_bytes + buffers))

    def release(self) -> None:
        """End the charge for good, because the connection has ended or is no longer a stranger."""
        self._charge(0)
        self.free_tls = None

    def drop(self) -> None:
        """Free the connection's memory now. The event loop would first let all other handshakes grow once more."""
        assert self.free_tls is not None
        self.free_tls()
        self.release()
        disconnect(self.connected)

    def _charge(self, size: int) -> None:
        if self.free_tls is not None:
            self.memory.charge(self, size)
