"""TLS with the same options as etcd. Renewed files are used for new connections, without a restart."""

import ssl
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from raftimpl.logs import logger


class TlsFiles(NamedTuple):
    """PEM files: this server's certificate and key, and the CA of the other side, which then needs a certificate."""

    cert: Path
    key: Path
    trusted_ca: Path | None = None

    def context(self, protocol: Any = ssl.PROTOCOL_TLS_SERVER) -> ssl.SSLContext:
        """Return a context for asyncio, by default that of a server. Raises OSError for an invalid file."""
        return RenewingContext(protocol, self)

    def load(self, protocol: Any) -> ssl.SSLContext:
        """Return a context with the current files; unlike that of `context`, it never reads them again."""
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
        """Return the bytes of the files; None if one cannot be read."""
        with suppress(OSError):
            return [path.read_bytes() for path in self if path]
        return None


class RenewingContext(ssl.SSLContext):
    """Gives each new connection of asyncio the context of the last files that were valid together."""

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
