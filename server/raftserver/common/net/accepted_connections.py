"""Hand an accepted socket to the event loop, without the read buffer of 256 KiB that asyncio gives a TLS connection."""

import asyncio
import socket
from asyncio.sslproto import SSLProtocol
from collections.abc import Callable
from typing import Any

from raftserver.common.net.tls import RenewingContext

FIRST_BUFFER_BYTES = 8 << 10
"""The size of a connection's first read buffer. It holds an ordinary hello, or a chain of certificates."""

HEADER_BYTES = 9
"""The length of the headers of a TLS record and of its first handshake message. Each announces a length."""

# What a connection may take, as measured with OpenSSL 3.0.
IDLE_BYTES = 56 << 10
HANDSHAKE_BYTES = 100 << 10
ANNOUNCED_BYTES = 128 << 10
"""OpenSSL allocates the length that a message's header announces, up to this limit, before the message arrives."""
BYTES_PER_RECEIVED_BYTE = 40
"""OpenSSL parses a hello that lists thousands of empty names into so much more memory."""


class FrugalTlsProtocol(SSLProtocol):
    """asyncio's TLS protocol, with a read buffer that grows only once the handshake has finished and much data arrives.

    Attributes:
        handshake: The future that receives the result of the handshake.
        charge: Called with the most bytes that the unfinished handshake may take, whenever that number grows.
    """

    max_size = FIRST_BUFFER_BYTES
    handshake: asyncio.Future[None]
    charge: Callable[[int], None]
    _header = b""
    _received = 0

    def buffer_updated(self, nbytes: int) -> None:
        if self.handshake.done():
            if nbytes == self.max_size:
                self.max_size = min(2 * nbytes, SSLProtocol.max_size)  # type: ignore[misc]
            super().buffer_updated(nbytes)
            return
        self._header = (self._header + self.get_buffer(nbytes)[:nbytes])[:HEADER_BYTES]
        self._received += nbytes
        super().buffer_updated(nbytes)
        if not self.handshake.done():
            announced = ANNOUNCED_BYTES if self._may_have_announced_more() else 0
            self.charge(HANDSHAKE_BYTES + announced + BYTES_PER_RECEIVED_BYTE * self._received)

    def _may_have_announced_more(self) -> bool:
        """Return whether the client has sent a part of a hello, or more than one whole hello."""
        end_of_record = 5 + int.from_bytes(self._header[3:5])
        end_of_message = HEADER_BYTES + int.from_bytes(self._header[6:9])
        return self._received >= HEADER_BYTES and not self._received == end_of_record == end_of_message


async def attach(
    protocol: asyncio.Protocol,
    connected: socket.socket,
    tls: RenewingContext | None,
    charge: Callable[[int], None],
    timeout_s: Any = None,
) -> None:
    """Connect a protocol to an accepted socket, after a TLS handshake if `tls` is given. Raises OSError."""
    loop = asyncio.get_running_loop()
    context = tls.for_socket(connected) if tls else None
    # uvloop has its own TLS protocol, whose buffer takes memory only when it is used.
    if context is None or not isinstance(loop, asyncio.SelectorEventLoop):
        await loop.connect_accepted_socket(lambda: protocol, connected, ssl=context, ssl_handshake_timeout=timeout_s)
        return
    handshake = loop.create_future()
    secure = FrugalTlsProtocol(loop, protocol, context, handshake, server_side=True, ssl_handshake_timeout=timeout_s)
    secure.handshake, secure.charge = handshake, charge
    try:
        transport, _ = await loop.connect_accepted_socket(lambda: secure, connected)
    except BaseException:
        handshake.cancel()  # otherwise asyncio would log its error
        raise
    try:
        await handshake
    except BaseException:
        transport.abort()
        raise
