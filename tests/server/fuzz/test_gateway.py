"""HTTP/1.1 and JSON: any input gives a valid response, or a documented refusal."""

import asyncio
from typing import Any

import pytest

from raftserver.etcd.http2.budgets import SharedBudgets
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.wire.gateway import text_of
from raftserver.etcd.wire.http_server import HttpConnection, HttpRequest, HttpResponse
from raftserver.etcd.wire.json_codec import InvalidJsonError, all_from_json
from tests.support.fuzzing import fuzz

MESSAGES = {
    rpc.RangeRequest: b'{"key":"YQ==","range_end":[98,0],"limit":"5","sort_order":"ASCEND","sortTarget":1,"x":true}',
    rpc.TxnRequest: b'{"compare":[{"key":"YQ==","target":"MOD","mod_revision":"-7","result":0}],"success":['
    b'{"request_put":{"key":"YQ==","value":"Yg=="}},'
    b'{"request_txn":{"failure":[{"request_range":{"key":"YQ=="}}]}}],"x":[1e9,null]}',
    rpc.WatchRequest: b' {"create_request":{"key":"YQ==","filters":["NOPUT",1]}}\n{"cancel_request":{"watch_id":1}}{}',
}

HEAD = b"POST /v3/kv/put?a=b HTTP/1.1\r\nHost: localhost\r\n"
REQUESTS = (
    HEAD + b"Content-Length: 15\r\nExpect: 100-continue\r\n\r\n" + b'{"key": "YQ=="}',
    HEAD + b"Transfer-Encoding: chunked\r\n\r\n5;a=b\r\n12345\r\n1\r\n6\r\n0\r\nA: b\r\n\r\nGET / HTTP/1.0\r\n\r\n",
    b"GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nUpgrade: h2c\r\n\r\n" * 2,
)


@pytest.mark.slow
def test_json_messages() -> None:
    for kind, text in MESSAGES.items():

        def read(data: bytes, kind: Any = kind) -> None:
            for message in all_from_json(kind, text_of(data)):
                message.SerializeToString()

        fuzz(read, [text], (InvalidJsonError, RequestError))


class Recorder(asyncio.Transport):
    """Records the bytes that a connection writes."""

    def __init__(self) -> None:
        super().__init__()
        self.written = b""
        self.is_closed = False

    def write(self, data: Any) -> None:
        self.written += data

    def is_closing(self) -> bool:
        return self.is_closed

    def close(self) -> None:
        self.is_closed = True

    def abort(self) -> None:
        self.is_closed = True

    def pause_reading(self) -> None:
        pass

    def resume_reading(self) -> None:
        pass


async def answer(request: HttpRequest) -> HttpResponse:
    return HttpResponse(200, request.body)


async def served(data: bytes) -> None:
    """Send bytes in two parts; raise exceptions that the server reports as internal errors."""
    failures: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
    transport = Recorder()
    connection = HttpConnection(answer, set(), SharedBudgets(lambda: ()))
    connection.connection_made(transport)
    for part in (data[: len(data) // 2], data[len(data) // 2 :]):
        if part and not transport.is_closed:
            connection.data_received(part)
        for _ in range(10):
            await asyncio.sleep(0)
    connection.connection_lost(None)
    assert not failures, failures
    assert not transport.written or transport.written.startswith(b"HTTP/1.1 ")


def test_http1_requests() -> None:
    with asyncio.Runner() as runner:
        fuzz(lambda data: runner.run(served(data)), REQUESTS, ())
