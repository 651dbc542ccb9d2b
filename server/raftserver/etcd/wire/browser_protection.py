"""Protection from web pages, which can make a browser send requests to any server that the browser reaches.

A browser names the page's site in the Origin header of every POST and WebSocket request. A page can pose as the
server's own origin by pointing its site's name at the server (DNS rebinding), but the Host header then shows that name.
"""

from collections.abc import Collection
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

FOREIGN_HOST = "the Host header is not one of this server's names: to allow it, add it to --host-whitelist"
FOREIGN_ORIGIN = "the request comes from a web page of another origin: to allow it, add its Origin header to --cors"


def parse_host(header: str) -> str:
    """Return the name or address in a Host header, or "" if the header is invalid."""
    with suppress(ValueError):
        parts = urlsplit(f"//{header}")
        if parts.netloc == header and parts.username is None:
            return (parts.hostname or "").removesuffix(".")
    return ""


def is_ip_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


class BrowserPolicy(NamedTuple):
    """The host names and the foreign origins that a server accepts. None accepts all, like * in etcd's options.

    `hosts` are in lower case, without a port or a final dot. `origins` are spelled as browsers send them.
    """

    hosts: frozenset[str] | None = frozenset()
    origins: frozenset[str] | None = frozenset()

    def allows_host(self, header: str) -> bool:
        """Return whether a Host header rules out DNS rebinding. Only programs omit the header."""
        if self.hosts is None or not header:
            return True
        host = parse_host(header)
        return host == "localhost" or host in self.hosts or is_ip_address(host)

    def lists_origin(self, origin: str | None) -> bool:
        return self.origins is None or origin in self.origins

    def cors_headers(self, origin: str | None) -> dict[str, str]:
        """Return the headers that let a page of a listed origin read the response."""
        if self.origins is None:
            return CORS_HEADERS | {"Access-Control-Allow-Origin": "*"}
        allowed = CORS_HEADERS | {"Access-Control-Allow-Origin": origin} if origin in self.origins else {}
        return allowed | {"Vary": "Origin"}


NO_PAGES = BrowserPolicy()


class BrowserGuard:
    """Passes to an application only the requests that a policy allows, and all those for `public_paths`.

    etcd executes a request from another origin, and merely omits the CORS headers. That hides the response from the
    page, but does not stop a write, because browsers send a simple POST or open a WebSocket without a preflight. This
    guard refuses such a request.

    As in etcd, the host is not checked if the listener `has_tls`, because the browser then verifies the server's name.
    """

    def __init__(
        self, application: Application, policy: BrowserPolicy, has_tls: bool, public_paths: Collection[str] = ()
    ) -> None:
        self._public_paths = public_paths
        self._application = application
        self._has_tls = has_tls
        self._policy = policy
        self._warn_host = RateLimitedWarning(f"refused a request: {FOREIGN_HOST}")
        self._warn_origin = RateLimitedWarning(f"refused a request: {FOREIGN_ORIGIN}")

    async def __call__(self, request: HttpRequest) -> HttpResponse:
        host = request.headers.get(":authority") or request.headers.get("host", "")
        origin = request.headers.get("origin")
        if request.path not in self._public_paths:
            if not (self._has_tls or self._policy.allows_host(host)):
                self._warn_host(host=host)
                return plain(HTTPStatus.MISDIRECTED_REQUEST, FOREIGN_HOST)
            if not (origin is None or self._policy.lists_origin(origin) or self._is_own_origin(origin, host)):
                self._warn_origin(origin=origin)
                return plain(HTTPStatus.FORBIDDEN, FOREIGN_ORIGIN)
        response = await self._application(request)
        return response._replace(headers={**self._policy.cors_headers(origin), **response.headers})

    def _is_own_origin(self, origin: str, host: str) -> bool:
        """Return whether the origin is the server itself, which many WebSocket libraries send.

        The scheme may differ from the listener's, as behind a proxy that ends TLS. But without a port, http names
        port 80, where another program than this TLS server may serve pages.
        """
        scheme, _, authority = origin.lower().partition("://")
        is_same_port = not self._has_tls or host.rpartition(":")[2].isdecimal()
        return authority == host.lower() != "" and (scheme == "https" or (scheme == "http" and is_same_port))
