"""Hand an accepted socket to the event loop, without the read buffer of 256 KiB that asyncio gives a TLS connection."""

import asyncio
from asyncio.sslproto import SSLProtocol
from typing import Any

from raftserver.common.net.strangers import Stranger
from raftserver.common.net.tls import RenewingContext

FIRST_BUFFER_BYTES = 8 << 10
"""The size of a connection's first read buffer. It holds an ordinary hello, or a chain of certificates."""


class FrugalTlsProtocol(SSLProtocol):
    """asyncio's TLS protocol, with a read buffer that grows only once the handshake has finished and much data arrives.

    Attributes:
        handshake: The future that receives the result of the handshake.
    """

    max_size = FIRST_BUFFER_BYTES
    handshake: asyncio.Future[None]

    def buffer_updated(self, nbytes: int) -> None:
        if self.handshake.done() and nbytes == self.max_size:
            self.max_size = min(2 * nbytes, SSLProtocol.max_size)  # type: ignore[misc]
        super().buffer_updated(nbytes)


async def attach(
    protocol: asyncio.Protocol, stranger: Stranger, tls: RenewingContext | None, timeout_s: Any = None
) -> None:
    """Connect a protocol to an accepted socket, after a TLS handshake if `tls` is given. Raises OSError."""
    loop = asyncio.get_running_loop()
    connected = stranger.connected
    context = tls.for_socket(connected, stranger) if tls else None
    # uvloop has its own TLS protocol, whose buffer takes memory only when it is used.
    if context is None or not isinstance(loop, asyncio.SelectorEventLoop):
        await loop.connect_accepted_socket(lambda: protocol, connected, ssl=context, ssl_handshake_timeout=timeout_s)
        return
    handshake = loop.create_future()
    secure = FrugalTlsProtocol(loop, protocol, context, handshake, server_side=True, ssl_handshake_timeout=timeout_s)
    secure.handshake = handshake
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
