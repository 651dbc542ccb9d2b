"""Protection from web pages, which can make a browser send requests to any server that the browser reaches."""

from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from ipaddress import ip_address
from typing import NamedTuple
from urllib.parse import urlsplit

from raftserver.common.net.error_logging import RateLimitedWarning
from raftserver.etcd.wire.http_server import Application, HttpRequest, HttpResponse, plain

CORS_HEADERS = {
    "Access-Control-Allow-Headers": "accept, content-type, authorization",
    "Access-Control-Allow-Methods": "POST, GET, OPTIONS, PUT, DELETE",
}
"""The CORS headers of responses to allowed origins, with the same values as in etcd."""

FOREIGN_HOST = "the Host header is not in --host-whitelist, which prevents DNS rebinding attacks"
FOREIGN_ORIGIN = "the Origin header is not in --cors"


def host_of(request: HttpRequest) -> str:
    return request.headers.get(":authority") or request.headers.get("host", "")


def parse_host(header: str) -> str | None:
    """Return the name or address in a Host header, or None if the header is invalid."""
    with suppress(ValueError):
        parts = urlsplit(f"//{header}")
        if parts.netloc == header and parts.username is None:
            return parts.hostname
    return None


def is_ip_address(header: str) -> bool:
    try:
        ip_address(parse_host(header) or "")
    except ValueError:
        return False
    return True


class BrowserPolicy(NamedTuple):
    """etcd's --host-whitelist and --cors. None allows every host or origin, which is etcd's default.

    `hosts` are in lower case, without ports or brackets. `origins` are spelled as browsers send them.
    """

    hosts: frozenset[str] | None = None
    origins: frozenset[str] | None = None

    def allows_host(self, header: str) -> bool:
        return self.hosts is None or parse_host(header) in self.hosts

    def allows_origin(self, origin: str | None) -> bool:
        """Return whether a request may proceed. Browsers name the origin in every POST and WebSocket request."""
        return self.origins is None or origin is None or origin in self.origins

    def cors_headers(self, origin: str | None) -> dict[str, str]:
        """Return the headers that let a page of an allowed origin read the response."""
        if self.origins is None:
            return CORS_HEADERS | {"Access-Control-Allow-Origin": "*"}
        allowed = CORS_HEADERS | {"Access-Control-Allow-Origin": origin} if origin else {}
        return allowed | {"Vary": "Origin"}


ALLOW_ALL = BrowserPolicy()


class BrowserGuard:
    """Passes to an application only the requests that a policy allows.

    etcd executes a request from another origin, and merely omits the CORS headers. That hides the response from the
    page, but does not stop a write, because browsers send a simple POST or open a WebSocket without a preflight. This
    guard refuses such a request. It makes no exception for the server's own origin, which DNS rebinding can imitate.

    As in etcd, the host is not checked if the listener `has_tls`, because the browser then verifies the server's name.
    Nor is it checked for a request that `allows_any_host` accepts.
    """

    def __init__(
        self,
        application: Application,
        policy: BrowserPolicy,
        has_tls: bool,
        allows_any_host: Callable[[HttpRequest], bool] = lambda _: False,
    ) -> None:
        self._allows_any_host = allows_any_host
        self._application = application
        self._policy = policy._replace(hosts=None) if has_tls else policy
        self._warn_host = RateLimitedWarning(f"refused a request: {FOREIGN_HOST}")
        self._warn_origin = RateLimitedWarning(f"refused a request: {FOREIGN_ORIGIN}")

    async def __call__(self, request: HttpRequest) -> HttpResponse:
        host = host_of(request)
        origin = request.headers.get("origin")
        if not (self._policy.allows_host(host) or self._allows_any_host(request)):
            self._warn_host(host=host)
            return plain(HTTPStatus.MISDIRECTED_REQUEST, FOREIGN_HOST)
        if not self._policy.allows_origin(origin):
            self._warn_origin(origin=origin)
            return plain(HTTPStatus.FORBIDDEN, FOREIGN_ORIGIN)
        response = await self._application(request)
        return response._replace(headers={**self._policy.cors_headers(origin), **response.headers})
