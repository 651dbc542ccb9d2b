"""Announce the expiry of a node's certificates and authorities, in the log and as a metric.

Connections end with their certificates, so a cluster whose certificates were issued together stops when they expire.
"""

import asyncio
from datetime import UTC, datetime
from time import time

from raftserver.common.json_logging import logger
from raftserver.common.net.certificates import Certificate
from raftserver.common.net.tls import CLOCK_CHECK_S, RenewingContext

WARNING_PERIOD_S = 30 * 24 * 3600

WARNING_SHARE = 1 / 4
"""The largest fraction of a certificate's lifetime during which its expiry causes warnings. Without this limit, a
short-lived certificate would cause warnings even if it is renewed in time."""

REPEAT_INTERVAL_S = 3600

EXPIRES_SOON = "a certificate expires soon: renew it, or the connections that depend on it will fail"
HAS_EXPIRED = "a certificate has expired: renew it, or remove it if it is no longer needed"


class ExpiryMonitor:
    """Warns about the certificates that some contexts have loaded. `port` is "client" or "peer"."""

    def __init__(self, port: str, *contexts: RenewingContext | None) -> None:
        self._port = port
        self._contexts = [context for context in contexts if context]
        self._warned_at: dict[tuple[Certificate, str], float] = {}
        self._timer: asyncio.TimerHandle | None = None

    @property
    def certificates(self) -> tuple[Certificate, ...]:
        """The certificates in use. Any thread may read them."""
        return tuple(sorted({certificate for context in self._contexts for certificate in context.certificates}))

    def start(self) -> None:
        """Check now, and then regularly until `stop`."""
        if self._contexts:
            self._timer = asyncio.get_running_loop().call_later(CLOCK_CHECK_S, self.start)
            self.check()

    def stop(self) -> None:
        if self._timer:
            self._timer.cancel()

    def check(self) -> None:
        for context in self._contexts:
            context.reload_if_changed()  # a renewal must end the warnings even if nobody connects
        now = time()
        self._warned_at = {key: then for key, then in self._warned_at.items() if 0 <= now - then < REPEAT_INTERVAL_S}
        for certificate in self.certificates:
            warning = choose_warning(certificate, now)
            if warning and (certificate, warning) not in self._warned_at:
                self._warned_at[certificate, warning] = now
                date = datetime.fromtimestamp(certificate.expires_at, UTC).isoformat()
                logger.warning(
                    warning, port=self._port, file=certificate.file, subject=certificate.subject, expiry=date
                )


def choose_warning(certificate: Certificate, now: float) -> str | None:
    remaining_s = certificate.expires_at - now
    if remaining_s <= 0:
        return HAS_EXPIRED
    lifetime_s = certificate.expires_at - certificate.valid_from
    return EXPIRES_SOON if remaining_s <= min(WARNING_PERIOD_S, WARNING_SHARE * lifetime_s) else None
