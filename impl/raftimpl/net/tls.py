"""TLS with the same options as etcd. Renewed files are used for new connections, without a restart."""

import ssl
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from raftimpl.logs import logger


class TlsFiles(NamedTuple):
    """The paths of a node's TLS files, in PEM format.

    Attributes:
        cert: This node's certificate.
        key: The certificate's private key.
        trusted_ca: The CA used to verify the other end of a connection. If set, that end must present a certificate.
    """

    cert: Path
    key: Path
    trusted_ca: Path | None = None

    def context(self, protocol: Any = ssl.PROTOCOL_TLS_SERVER) -> ssl.SSLContext:
        """Return an SSL context for use with asyncio. The context reloads the TLS files whenever they change.

        By default, the context is for the server side of a connection. For the client side, pass
        `ssl.PROTOCOL_TLS_CLIENT` as `protocol`. Raises OSError if one of the TLS files is invalid.
        """
        return RenewingContext(protocol, self)

    def load(self, protocol: Any) -> ssl.SSLContext:
        """Read the TLS files once, and return an SSL context.

        To get an SSL context that picks up renewed certificates automatically, call `TlsFiles.context` instead.
        """
        context = ssl.SSLContext(protocol)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.load_cert_chain(self.cert, self.key, password="")  # never ask the terminal
        if protocol == ssl.PROTOCOL_TLS_SERVER:
            context.set_alpn_protocols(["h2", "http/1.1"])
        if self.trusted_ca is not None:
            context.load_verify_locations(self.trusted_ca)
            context.verify_mode = ssl.CERT_REQUIRED
        elif protocol == ssl.PROTOCOL_TLS_CLIENT:
            context.load_default_certs()
        return context

    def contents(self) -> list[bytes] | None:
        """Return the contents of the certificate, key and CA files, or None if any file cannot be read."""
        with suppress(OSError):
            return [path.read_bytes() for path in self if path]
        return None


class RenewingContext(ssl.SSLContext):
    """An SSL context that gives each new asyncio connection the most recent valid set of TLS files."""

    def __init__(self, protocol: Any, files: TlsFiles) -> None:
        self._files = files
        self._contents = files.contents()
        self._current = files.load(protocol)

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        contents = self._files.contents()
        if contents != self._contents:
            self._contents = contents
            cert = str(self._files.cert)
            try:
                self._current = self._files.load(self.protocol)
                logger.info("loaded renewed TLS files", cert=cert)
            except OSError as error:
                logger.warning("invalid new TLS files: the old ones stay in use", cert=cert, error=str(error))
        return self._current.wrap_bio(*arguments, **options)
