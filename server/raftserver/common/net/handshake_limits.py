"""Limit the size of what a client sends in a TLS handshake.

OpenSSL accepts messages of 100 KiB and more, and keeps crafted ones in almost 50 times their size until the connection
ends. Python offers no way to lower those limits, so we count the bytes that OpenSSL reads.
"""

import ssl
from hashlib import sha256

MAX_HELLO_BYTES = 7 << 10
"""The limit for a ClientHello. One with a post-quantum key has about 2 KiB, which leaves room for session tickets."""

MAX_CERTIFICATE_BYTES = 32 << 10
"""The limit for all that follows the hello, which is mostly certificates. One with RSA-4096 has about 1.4 KiB."""

RETRY_REQUEST = sha256(b"HelloRetryRequest").digest()
"""The random number by which a server asks for a second hello (RFC 8446, section 4.1.3)."""

SERVER_RANDOM = slice(11, 43)
"""The position of that number in the server's answer, after the headers of record and message, and the version."""


class HandshakeLimit:
    """Counts the input of one handshake at a server."""

    def __init__(self) -> None:
        self._expects_hello = True
        self._flight_bytes = 0

    def count(self, read_bytes: int, answer: bytes) -> None:
        """Note that OpenSSL has read more bytes, and what it has answered. Raises SSLError beyond a limit."""
        self._flight_bytes += read_bytes
        part, limit = ("hello", MAX_HELLO_BYTES) if self._expects_hello else ("certificates", MAX_CERTIFICATE_BYTES)
        if self._flight_bytes > limit:
            raise ssl.SSLError(ssl.SSL_ERROR_SSL, f"too large TLS {part}: expected at most {limit >> 10} KiB")
        if answer and self._expects_hello:
            self._expects_hello = answer[SERVER_RANDOM] == RETRY_REQUEST
            self._flight_bytes = 0
