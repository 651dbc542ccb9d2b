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


class FrugalTlsProtocol(SSLProtocol):
    """asyncio's TLS protocol, with a read buffer that grows only once the handshake has finished and much data arrives.

    Attributes:
        handshake: The future that receives the result of the handshake.
        on_costly: Called if an unfinished handshake may take much more memory than usual.
    """

    max_size = FIRST_BUFFER_BYTES
    handshake: asyncio.Future[None]
    on_costly: Callable[[], None]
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
        if not self.handshake.done() and self._may_have_announced_more():
            self.on_costly()

    def _may_have_announced_more(self) -> bool:
        """Return whether the client has sent more than one ordinary hello, or only a part of it.

        As soon as OpenSSL has read the header of a message, it allocates the announced length, up to 128 KiB.
        """
        end_of_record = 5 + int.from_bytes(self._header[3:5])
        end_of_message = HEADER_BYTES + int.from_bytes(self._header[6:9])
        return self._received >= HEADER_BYTES and not self._received == end_of_record == end_of_message


async def attach(
    protocol: asyncio.Protocol,
    connected: socket.socket,
    tls: RenewingContext | None,
    timeout_s: Any = None,
    on_costly: Callable[[], None] = lambda: None,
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
    secure.handshake, secure.on_costly = handshake, on_costly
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
