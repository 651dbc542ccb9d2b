"""HTTP/1.1: disconnects during a watch, and pipelined requests."""

import asyncio

import pytest

from tests.server.etcd.api_server import Served, eventually, run
from tests.server.etcd.watch.test_service import streams
from tests.server.etcd.wire.test_client_port import talk
from tests.server.system.abuse.connections import json_request

WATCH = json_request("watch", {"create_request": {"key": "YQ=="}})
VERSION = b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"


@pytest.mark.parametrize("behind", [b"", b"\r\n", VERSION])
def test_a_watch_ends_when_its_client_has_gone(behind: bytes) -> None:
    """Also if the client has sent more data, after which the server used to wait forever."""

    async def scenario(one: Served) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", one.port)
        writer.write(WATCH)
        await reader.readuntil(b"created")
        assert streams()
        writer.write(behind)
        await asyncio.sleep(0.05)
        writer.close()
        await eventually(lambda: not streams())

    run(scenario)


def test_the_response_to_head_has_no_body() -> None:
    """Otherwise the client could not find the next response."""

    async def scenario(one: Served) -> None:
        failures: list[object] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
        answer = await talk(one.port, VERSION.replace(b"GET", b"HEAD") + VERSION, enough=lambda data: b"}" in data)
        assert answer.startswith(b"HTTP/1.1 405")
        assert b"\r\n\r\nHTTP/1.1 200 OK\r\n" in answer
        assert not failures

    run(scenario)


def test_requests_that_wait_for_an_answer_are_not_read() -> None:
    """A client could send more and more; with each answer, more of it was read."""

    async def scenario(one: Served) -> None:
        _, writer = await asyncio.open_connection("127.0.0.1", one.port)
        one.backend.delay = 0.001
        writer.write(json_request("kv/range", {"key": "YQ=="}) * 100_000)
        await eventually(lambda: one.server._connections.http1)
        (connection,) = one.server._connections.http1
        for _ in range(100):
            await asyncio.sleep(0.002)
            unread, _ = connection._http.trailing_data
            assert len(unread) <= 3 * 256 * 1024
        writer.transport.abort()

    run(scenario)
