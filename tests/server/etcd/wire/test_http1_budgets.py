"""HTTP/1.1 connections count towards the budgets that all clients share."""

import asyncio
import gc
from collections.abc import Callable
from typing import Any
from weakref import ref

import pytest

from raftserver.etcd.http2 import budgets
from raftserver.etcd.http2.budgets import BudgetName, SharedBudgets
from raftserver.etcd.wire.http_server import HttpConnection, HttpRequest, HttpResponse

MIB = budgets.MIB


class Client:
    """The transport of a connection whose client reads only `reads` bytes."""

    def __init__(self) -> None:
        self.written = b""
        self.reads = 0
        self.is_closed = False
        self.is_reading = True

    def write(self, data: bytes) -> None:
        self.written += data

    def get_write_buffer_size(self) -> int:
        return len(self.written) - self.reads

    def is_closing(self) -> bool:
        return self.is_closed

    def close(self) -> None:
        self.is_closed = True

    abort = close

    def pause_reading(self) -> None:
        self.is_reading = False

    def resume_reading(self) -> None:
        self.is_reading = True


class Server:
    def __init__(self, body: bytes = b"") -> None:
        self.body = body
        self.open: set[HttpConnection] = set()
        self.shared = SharedBudgets(lambda: self.open)

    async def answer(self, request: HttpRequest) -> HttpResponse:
        return HttpResponse(200, self.body)

    def connect(self) -> tuple[Any, HttpConnection]:
        client = Client()
        connection = HttpConnection(self.answer, self.open, self.shared)
        connection.connection_made(client)  # type: ignore[arg-type]
        return client, connection


async def until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(0.001)


def post(size: int) -> bytes:
    return b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % size


def test_the_largest_incomplete_body_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(budgets, "MAX_REQUEST_BYTES", 3 * MIB)

    async def run() -> None:
        server = Server()
        clients = [server.connect() for _ in range(3)]
        for (_, connection), size in zip(clients, (1, 2, 1), strict=True):
            connection.data_received(post(4 * MIB) + bytes(size * MIB))
        await until(lambda: any(client.is_closed for client, _ in clients))
        assert [client.is_closed for client, _ in clients] == [False, True, False]
        assert clients[1][0].written.startswith(b"HTTP/1.1 503 ")
        assert server.shared.exceeded[BudgetName.ALL_REQUEST_BYTES] == 1
        assert server.shared.request_bytes == 2 * MIB
        for _, connection in clients:
            connection.connection_lost(None)
        assert server.shared.request_bytes == 0

    asyncio.run(run())


def test_responses_that_nobody_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(budgets, "MAX_RESPONSE_BYTES", MIB)
    monkeypatch.setattr(budgets, "STUCK_TIMEOUT_S", 0)

    async def run() -> None:
        server = Server(bytes(2 * MIB))
        (stuck, first), (late, second) = server.connect(), server.connect()
        first.data_received(post(0))
        await until(lambda: bool(stuck.written))
        first.pause_writing()
        second.data_received(post(0))
        await until(lambda: bool(late.written) and stuck.is_closed)
        assert late.written.startswith(b"HTTP/1.1 429 ")
        assert stuck.is_closed
        assert server.shared.exceeded[BudgetName.ALL_RESPONSE_BYTES] == 1
        first.connection_lost(None)
        assert server.shared.response_bytes == 0

    asyncio.run(run())


def test_a_connection_reads_no_more_than_it_processes() -> None:
    async def run() -> None:
        client, connection = Server().connect()
        for data in (post(3 * MIB), bytes(MIB)):
            connection.data_received(data)
        assert not client.is_reading
        await until(lambda: client.is_reading)
        assert connection.request_bytes == MIB

    asyncio.run(run())


@pytest.mark.parametrize("is_refused", [False, True])
def test_a_lost_connection_frees_its_request_at_once(is_refused: bool) -> None:
    """Without the garbage collector, which seldom runs in a server."""

    async def run() -> None:
        server = Server()
        client, connection = server.connect()
        connection.data_received(post(3 * MIB) + bytes(MIB))
        await until(lambda: server.shared.request_bytes == MIB)
        if is_refused:
            connection.shut_down(budgets.BudgetExceededError(BudgetName.ALL_REQUEST_BYTES, "0 MiB"))
            assert client.is_closed
        connection.connection_lost(None)
        remains = ref(connection)
        del connection
        await until(lambda: remains() is None)

    gc.disable()
    try:
        asyncio.run(run())
    finally:
        gc.enable()
