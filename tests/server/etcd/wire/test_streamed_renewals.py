"""Lease renewals that a client streams in the body of one HTTP request are answered as they arrive."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing

import pytest

from raftserver.etcd.http2 import budgets
from raftserver.etcd.http2 import frames as h2
from raftserver.etcd.proto import rpc_pb2 as rpc
from tests.server.etcd.api_server import Served, run
from tests.server.etcd.wire.test_client_port import START, request

RENEWAL = b'{"ID": "7"}'
RENEWED = b'"TTL":"60"'

HTTP2_HEADERS = [
    (b":method", b"POST"),
    (b":scheme", b"http"),
    (b":path", b"/v3/lease/keepalive"),
    (b":authority", b"localhost"),
]


class Stream:
    """An open request, over HTTP/1.1 or HTTP/2."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, version: int) -> None:
        self.received = b""
        self._reader = reader
        self._writer = writer
        self._version = version
        head = b"POST /v3/lease/keepalive HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n"
        writer.write(head if version == 1 else START + request(HTTP2_HEADERS, flags=h2.END_HEADERS))

    def send(self, piece: bytes) -> None:
        """Send a piece of the body. An empty one ends it."""
        chunk = b"%x\r\n%s\r\n" % (len(piece), piece)
        self._writer.write(chunk if self._version == 1 else h2.frame(h2.DATA, 0 if piece else h2.END_STREAM, 1, piece))

    async def wait_for(self, text: bytes, times: int = 1) -> None:
        async with asyncio.timeout(60):
            while self.received.count(text) < times:
                data = await self._reader.read(10_000)
                assert data, self.received
                self.received += data


@asynccontextmanager
async def open_stream(one: Served, version: int) -> AsyncIterator[Stream]:
    await one.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=7, TTL=60))
    reader, writer = await asyncio.open_connection("127.0.0.1", one.port)
    with closing(writer):
        yield Stream(reader, writer, version)


each_version = pytest.mark.parametrize("version", [1, 2])


@each_version
def test_each_renewal_is_answered_before_the_body_ends(version: int) -> None:
    async def scenario(one: Served) -> None:
        async with open_stream(one, version) as stream:
            stream.send(RENEWAL + b"\n" + RENEWAL[:5])
            await stream.wait_for(RENEWED)
            stream.send(RENEWAL[5:] + b' null {"unknown": {"a": "}"}, "ID": 7}')
            await stream.wait_for(RENEWED, times=3)
            stream.send(b"")
            await stream.wait_for(b"\r\n0\r\n\r\n" if version == 1 else h2.frame(h2.DATA, h2.END_STREAM, 1, b""))
            assert b"error" not in stream.received

    run(scenario)


@each_version
@pytest.mark.parametrize(
    "pieces", [[b"junk" + RENEWAL], [b'{"ID": x}', RENEWAL], [RENEWAL[:5], b""], [b'{"', *[b"x" * 10_000] * 2]]
)
def test_an_invalid_renewal_ends_the_stream_with_an_error(version: int, pieces: list[bytes]) -> None:
    async def scenario(one: Served) -> None:
        async with open_stream(one, version) as stream:
            stream.send(RENEWAL)
            await stream.wait_for(RENEWED)
            for piece in pieces:
                stream.send(piece)
            await stream.wait_for(b"invalid JSON")

    run(scenario)


@each_version
def test_a_client_that_leaves_ends_its_stream(version: int) -> None:
    """`run` fails if a task is left."""

    async def scenario(one: Served) -> None:
        async with open_stream(one, version) as stream:
            stream.send(RENEWAL)
            await stream.wait_for(RENEWED)

    run(scenario)


def test_a_stream_without_a_renewal_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(one: Served) -> None:
        async with open_stream(one, 1) as stream:
            monkeypatch.setattr(budgets, "REQUEST_TIMEOUT_S", 0.05)
            with pytest.raises((AssertionError, ConnectionError)):
                await stream.wait_for(b"HTTP")

    run(scenario)
