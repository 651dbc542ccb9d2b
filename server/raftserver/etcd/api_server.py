"""The API server, which serves all services, the health checks, /version and /metrics on the client addresses."""

import asyncio
import json
from collections.abc import Sequence
from functools import partial
from http import HTTPStatus

from prometheus_client import generate_latest

from raftimpl import __version__
from raftserver.common.net.certificate_expiry import ExpiryMonitor
from raftserver.common.net.listener import Address
from raftserver.common.net.tls import TlsFiles
from raftserver.etcd.api_methods import DEFAULTS, ApiOptions, LeaderMonitor, methods_of
from raftserver.etcd.backend_interface import Backend
from raftserver.etcd.health_checks import HEALTH_PATHS, answer_health_check, health_methods
from raftserver.etcd.http2.hpack import Headers
from raftserver.etcd.http2.protocol import Stream
from raftserver.etcd.http2.transport import Http2Connection, StreamHandler
from raftserver.etcd.metrics import METRICS_TYPE, Metrics
from raftserver.etcd.proto import election_pb2, lock_pb2
from raftserver.etcd.services.cluster_and_maintenance import (
    ETCD_VERSION,
    AuthService,
    ClusterService,
    MaintenanceService,
)
from raftserver.etcd.services.kv import KVService
from raftserver.etcd.services.lease import LeaseService
from raftserver.etcd.services.lock_and_election import ElectionService, LockService
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.watch.hub import WatchHub
from raftserver.etcd.watch.service import WatchService
from raftserver.etcd.wire.browser_protection import NO_PAGES, BrowserGuard, BrowserPolicy
from raftserver.etcd.wire.connections import Connections
from raftserver.etcd.wire.gateway import JSON, Gateway
from raftserver.etcd.wire.grpc_calls import CALLS, CONTENT_TYPE, end_with_error, unknown_method
from raftserver.etcd.wire.http_server import Http2PageHandler, HttpRequest, HttpResponse, plain

STOP_CHECK_S = 0.01
"""How often a stopping server checks whether all calls have ended."""

VERSIONS = {"etcdserver": ETCD_VERSION, "etcdcluster": "3.5.0", "raftproof": __version__}
"""The etcd versions that clients check, and the version of raftproof."""

PAGES = ("/version", "/metrics", *HEALTH_PATHS)

MAX_MONITORS = 20
"""The most connections to a metrics address (--listen-metrics-urls). They use the reserved file descriptors."""


class ApiServer:
    """Serves gRPC, JSON and HTTP pages on the same addresses.

    `listen` contains hosts and ports; port 0 selects a free one. `browsers` applies to all addresses. Raises OSError
    if a TLS file is invalid.
    """

    def __init__(
        self,
        backend: Backend,
        listen: Sequence[Address],
        tls: TlsFiles | None = None,
        options: ApiOptions = DEFAULTS,
        browsers: BrowserPolicy = NO_PAGES,
    ) -> None:
        self._backend = backend
        self._listen = listen
        self._tls = tls.context() if tls else None
        self._expiry = ExpiryMonitor("client", self._tls)
        self._hub = WatchHub(backend)
        self._monitors: list[Connections] = []
        self._browsers = browsers
        self._guard = BrowserGuard(self._answer, browsers, has_tls=tls is not None, public_paths=HEALTH_PATHS)
        self._connections = Connections(self._guard, self._accept)
        self._connections.budgets.max_body_bytes = 2 * options.max_message_bytes
        kv = KVService(backend, options)
        watch = WatchService(backend, self._hub, options, self._connections.budgets)
        services = (
            kv,
            watch,
            LeaseService(backend),
            ClusterService(backend),
            AuthService(backend),
            MaintenanceService(backend),
        )
        self.methods = [method for service in services for method in methods_of(service)]
        self.methods += methods_of(LockService(backend, kv, watch), lock_pb2)
        self.methods += methods_of(ElectionService(backend, kv, watch), election_pb2)
        for method in self.methods:
            method.max_message_bytes = options.max_message_bytes
        self._by_path = {
            f"/{method.service}/{method.name}".encode(): method for method in self.methods + health_methods(backend)
        }
        self._leader_monitor = LeaderMonitor(backend)
        self._gateway = Gateway(self.methods, self._leader_monitor)
        self._metrics = Metrics(backend, self.methods, self._connections, watch, self._expiry)

    def _accept(self, connection: Http2Connection, stream: Stream, headers: Headers) -> StreamHandler:
        """Return the handler of a request over HTTP/2: gRPC or HTTP pages, by its content type.

        gRPC needs no guard: a browser sends its content type to another origin only after a preflight, which has one.
        """
        if not headers.get(b"content-type", b"").startswith(CONTENT_TYPE):
            return Http2PageHandler(connection, stream, headers, self._guard)
        try:
            method = self._by_path.get(headers[b":path"])
            if method is None:
                raise unknown_method(headers[b":path"])
            return CALLS[method.kind](connection, stream, headers, method, self._leader_monitor)
        except RequestError as refusal:
            end_with_error(stream, refusal)
            return StreamHandler(connection, stream)

    async def _answer(self, request: HttpRequest) -> HttpResponse:
        """Answer a request over HTTP without gRPC: a page, or a call with JSON."""
        if request.method == "OPTIONS":
            return HttpResponse(HTTPStatus.OK)
        return await self._gateway(request) or await self._page(request)

    async def _page(self, request: HttpRequest) -> HttpResponse:
        if request.path not in PAGES:
            return plain(HTTPStatus.NOT_FOUND, "404 page not found")
        if request.method != "GET":
            return plain(HTTPStatus.METHOD_NOT_ALLOWED, headers={"Allow": "GET"})
        if request.path == "/version":
            return HttpResponse(HTTPStatus.OK, json.dumps(VERSIONS, separators=(",", ":")).encode(), JSON)
        if request.path == "/metrics":
            return HttpResponse(HTTPStatus.OK, generate_latest(self._metrics), METRICS_TYPE)
        return await answer_health_check(self._backend, request)

    async def serve_pages(self, address: Address, with_tls: bool) -> None:
        """Serve metrics and health checks at another address, without access to the store. Raises OSError."""
        pages = BrowserGuard(self._page, self._browsers, with_tls, HEALTH_PATHS)
        monitors = Connections(pages, partial(Http2PageHandler, application=pages))
        monitors.max_connections = MAX_MONITORS
        self._monitors.append(monitors)
        await monitors.listen([address], self._tls if with_tls else None)

    async def start(self) -> None:
        """Start listening. Raises OSError if an address is not available."""
        self._expiry.start()
        try:
            await self._connections.listen(self._listen, self._tls)
        except OSError:
            await self.stop(0)
            raise

    @property
    def addresses(self) -> list[Address]:
        return self._connections.listener.addresses

    async def stop(self, grace: float) -> None:
        """Stop accepting connections and calls; abort calls that last longer than `grace` seconds."""
        self._expiry.stop()
        for connections in (self._connections, *self._monitors):
            connections.stop()
        deadline = asyncio.get_running_loop().time() + grace
        while self._connections.known() and asyncio.get_running_loop().time() < deadline:
            await asyncio.sleep(STOP_CHECK_S)
        for connection in self._connections.known():
            connection.close()
        await self._hub.stop()
