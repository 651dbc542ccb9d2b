"""An API server for tests, and its clients."""

import asyncio
import gc
import http.client
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

import grpc
from google.protobuf.message import Message

from raftserver.common.net.tls import TlsFiles
from raftserver.etcd.api_server import ApiServer
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.wire.browser_protection import NO_PAGES, BrowserPolicy
from tests.server.etcd.local_backend import LocalBackend

RESPONSES = {
    "KV/Compact": rpc.CompactionResponse,
    "Lease/LeaseTimeToLive": rpc.LeaseTimeToLiveResponse,
}
"""Where the name of a method does not tell the type of its response."""


class Served(NamedTuple):
    """A server, and a channel to it."""

    backend: LocalBackend
    server: ApiServer
    channel: grpc.aio.Channel

    @property
    def port(self) -> int:
        return self.server.addresses[0][1]

    async def call(self, name: str, request: Message, **options: Any) -> Any:
        """Call a unary method, as "KV/Put"."""
        return await self.method(name, self.channel.unary_unary)(request, **options)

    def method(self, name: str, kind: Callable[..., Any]) -> Any:
        """Return the client function for a method of this kind."""
        response = RESPONSES.get(name) or getattr(rpc, f"{name.partition('/')[2]}Response")
        return kind(f"/etcdserverpb.{name}", lambda message: message.SerializeToString(), response.FromString)

    async def watch(self, *creations: rpc.WatchCreateRequest, **options: Any) -> Any:
        """Open a stream of watches, and return the call."""
        call = self.method("Watch/Watch", self.channel.stream_stream)(**options)
        for creation in creations:
            await call.write(rpc.WatchRequest(create_request=creation))
        return call

    async def http(self, method: str, path: str, body: str | bytes = b"") -> tuple[int, str]:
        """Send a request of HTTP; return status and body."""
        return await asyncio.to_thread(http_request, self.port, method, path, body)

    async def put(self, key: bytes, value: bytes = b"", **options: Any) -> rpc.PutResponse:
        """Write a key."""
        response = await self.call("KV/Put", rpc.PutRequest(key=key, value=value, **options))
        assert isinstance(response, rpc.PutResponse)
        return response


def http_request(port: int, method: str, path: str, body: str | bytes = b"") -> tuple[int, str]:
    """Send one request of HTTP, and return status and body."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except http.client.RemoteDisconnected:
        return 0, "closed the connection"
    finally:
        connection.close()


@asynccontextmanager
async def served(tls: TlsFiles | None = None, browsers: BrowserPolicy = NO_PAGES) -> AsyncIterator[Served]:
    """Run a server while the context lasts; no task may be left then."""
    before = asyncio.all_tasks()
    backend = LocalBackend()
    server = ApiServer(backend, [("127.0.0.1", 0)], tls, browsers=browsers)
    await server.start()
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{server.addresses[0][1]}") as channel:
            yield Served(backend, server, channel)
    finally:
        await server.stop(0)
    await eventually(lambda: not [task for task in asyncio.all_tasks() - before if "serve" not in repr(task)])


async def eventually(holds: Callable[[], object]) -> None:
    """Wait until something is so. The limit ends a test that hangs; a busy machine must not reach it."""
    async with asyncio.timeout(60):
        while not holds():
            await asyncio.sleep(0.01)


def run(scenario: Callable[[Served], Awaitable[None]]) -> None:
    """Run a scenario with a server of its own."""

    async def whole() -> None:
        async with served() as one:
            await scenario(one)

    asyncio.run(whole())


async def refusal(call: Awaitable[object]) -> tuple[grpc.StatusCode, str]:
    """Return the code and the text with which a call is refused."""
    try:
        await call
    except grpc.aio.AioRpcError as error:
        return error.code(), error.details() or ""
    raise AssertionError("the call was answered")


def lines_executed(work: Callable[[], object]) -> int:
    """Return how many lines of Python some work takes."""
    lines = 0

    def trace(*_: object) -> object:
        nonlocal lines
        lines += 1
        return trace

    before = sys.gettrace()
    gc.disable()  # Hypothesis has the garbage collector call functions in Python, whose lines would count
    sys.settrace(trace)  # type: ignore[arg-type]
    try:
        work()
    finally:
        sys.settrace(before)
        gc.enable()
    return lines
