"""Any bytes on an HTTP/2 connection lead to responses or a GOAWAY, and all memory is freed."""

import asyncio

from raftserver.etcd.api_methods import ApiMethod, CallKind
from raftserver.etcd.api_server import ApiServer
from raftserver.etcd.http2 import budgets
from raftserver.etcd.http2 import frames as h2
from raftserver.etcd.http2.budgets import BudgetExceededError
from raftserver.etcd.http2.frames import Setting, frame, settings, window_update
from raftserver.etcd.http2.hpack import HeaderDecoder, HeaderError
from raftserver.etcd.http2.transport import Http2Connection
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.wire.grpc_calls import MessageReader
from tests.server.etcd.local_backend import LocalBackend
from tests.server.etcd.wire.test_client_port import GET, START, FakeTransport, call, request
from tests.support.fuzzing import fuzz

PUT = call(1, b"KV/Put", rpc.PutRequest(key=b"a", value=bytes(100)))
WATCH = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"a"))

CONNECTIONS = [
    START + PUT + call(3, b"KV/Range", rpc.RangeRequest(key=b"a")) + h2.reset(3, h2.ErrorCode.CANCEL),
    START + settings({Setting.INITIAL_WINDOW_SIZE: 0}) + request(GET) + window_update(1, 5) + window_update(0, 5),
    START + call(1, b"Watch/Watch", WATCH) + frame(h2.PING, 0, 0, bytes(8)) + PUT.replace(b"\0\1", b"\0\3"),
    START + request(GET, flags=h2.END_STREAM) + frame(h2.CONTINUATION, h2.END_HEADERS, 1) + PUT,
]

MESSAGE = b"\0\0\0\0\5\n\1a\x12\0"


class Transport(FakeTransport):
    def get_write_buffer_size(self) -> int:
        return 0


def test_connections() -> None:
    server = ApiServer(LocalBackend(), [])
    shared = server._connections.budgets

    async def serve(data: bytes) -> None:
        failures: list[object] = []
        server._backend.diverged = asyncio.Event()  # an event belongs to one loop, and each input gets a new loop
        asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
        connection = Http2Connection(server._accept, server._connections.http2, shared)
        connection.connection_made(Transport())
        for start in range(0, len(data), 1000):
            connection.data_received(data[start : start + 1000])
            assert 0 <= connection.request_bytes < budgets.MAX_REQUEST_BYTES_PER_CONNECTION + 2**20
        for _ in range(20):
            await asyncio.sleep(0)
        connection.connection_lost(None)
        await asyncio.sleep(0)
        assert not failures
        assert (connection.request_bytes, connection.response_bytes) == (0, 0)
        assert (shared.request_bytes, shared.response_bytes) == (0, 0)

    fuzz(lambda data: asyncio.run(serve(data)), CONNECTIONS, ())


def test_header_blocks() -> None:
    blocks = [request(GET)[h2.HEAD_BYTES :], b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff",
              b"\x3f\xe1\x1f\x40\1a\1b\xbe"]  # fmt: skip
    fuzz(lambda data: HeaderDecoder().decode(data), blocks, (HeaderError, BudgetExceededError))


def test_grpc_messages() -> None:
    def read(data: bytes) -> None:
        reader = MessageReader(ApiMethod("KV", "Put", CallKind.UNARY, rpc.PutRequest, print))
        for start in range(0, len(data), 7):
            reader.feed(data[start : start + 7])
            while reader.next():
                pass

    fuzz(read, [MESSAGE, MESSAGE * 3], (RequestError,))
