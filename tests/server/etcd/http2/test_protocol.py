"""Our server's side of HTTP/2 against the client of the library h2: in memory, and over a socket."""

import asyncio
from typing import Any
from unittest.mock import Mock

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.events import (
    ConnectionTerminated,
    DataReceived,
    PingAckReceived,
    ResponseReceived,
    SettingsAcknowledged,
    StreamEnded,
    StreamReset,
    TrailersReceived,
)
from h2.settings import SettingCodes
from hypothesis import given
from hypothesis import strategies as st

from raftserver.etcd.http2 import budgets, protocol
from raftserver.etcd.http2.budgets import SharedBudgets
from raftserver.etcd.http2.frames import MAX_WINDOW, ConnectionFailure, ErrorCode, go_away, reset, window_update
from raftserver.etcd.http2.hpack import Headers, encode
from raftserver.etcd.http2.protocol import Http2Protocol, RequestReceived, Stream
from raftserver.etcd.http2.transport import Http2Connection, StreamHandler

REQUEST = [(":method", "POST"), (":scheme", "http"), (":authority", "a"), (":path", "/b"), ("x-c", "d")]
OK = encode([(b":status", b"200"), (b"a", b"b")])
TRAILERS = encode([(b"grpc-status", b"0")])

PIECE = 10_000


class Connection:
    """A client of h2 and our server, connected in memory."""

    def __init__(self, client_window: int = 65535) -> None:
        self.to_client = bytearray()
        self.shared = SharedBudgets(lambda: ())
        self.server = Http2Protocol(self.to_client.extend, self.shared)
        self.client = H2Connection(H2Configuration(client_side=True, header_encoding="utf-8"))
        self.client.initiate_connection()
        self.client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: client_window})
        self.requests: list[protocol.Event] = []
        self.responses: list[Any] = []
        self.exchange()

    def exchange(self) -> None:
        """Deliver bytes in both directions until there are none. The client reads all data."""
        while (to_server := self.client.data_to_send()) or self.to_client:
            self.server.receive(to_server)
            self.requests += self.server.events()
            events = self.client.receive_data(bytes(self.to_client))
            self.to_client.clear()
            for event in events:
                if isinstance(event, DataReceived):
                    self.client.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            self.responses += events

    def request(self, body: bytes = b"", *, padding: int = 0) -> Stream:
        """Send a request; return the server's stream."""
        id = self.client.get_next_available_stream_id()
        self.client.send_headers(id, REQUEST)
        for start in range(0, len(body), PIECE):
            self.client.send_data(id, body[start : start + PIECE], pad_length=padding)
            self.exchange()
        self.client.end_stream(id)
        self.exchange()
        return self.server.streams[id]

    def of(self, kind: type[Any]) -> list[Any]:
        """Return the client's events of a kind."""
        return [event for event in self.responses if isinstance(event, kind)]


@given(request=st.integers(0, 200_000), response=st.integers(0, 200_000), window=st.integers(2_000, 100_000),
       padding=st.integers(0, 255))  # fmt: skip
def test_bodies_of_any_size_pass_any_window(request: int, response: int, window: int, padding: int) -> None:
    connection = Connection(client_window=window)
    stream = connection.request(bytes(request), padding=padding)
    (begun,) = [event for event in connection.requests if isinstance(event, RequestReceived)]
    assert begun.headers == {name.encode(): value.encode() for name, value in REQUEST}
    data = [event.data for event in connection.requests if isinstance(event, protocol.DataReceived)]
    assert b"".join(data) == bytes(request)
    assert stream.is_client_done

    body = bytes(range(256)) * (response // 256)
    stream.send_head(OK)
    stream.send(body)
    stream.end(TRAILERS)
    connection.exchange()
    assert [event.headers for event in connection.of(ResponseReceived)] == [[(":status", "200"), ("a", "b")]]
    assert b"".join(event.data for event in connection.of(DataReceived)) == body
    assert [event.headers for event in connection.of(TrailersReceived)] == [[("grpc-status", "0")]]
    assert len(connection.of(StreamEnded)) == 1
    assert not connection.server.streams
    assert (connection.shared.request_bytes, connection.shared.response_bytes) == (0, 0)


def test_streams_share_the_connection() -> None:
    connection = Connection()
    streams = [connection.request() for _ in range(5)]
    for stream in streams:
        stream.send_head(OK)
        stream.send(bytes(50_000))
        stream.end()
    connection.exchange()
    assert sum(len(event.data) for event in connection.of(DataReceived)) == 250_000
    assert {event.stream_id for event in connection.of(StreamEnded)} == {stream.id for stream in streams}


def test_either_side_can_reset_a_stream() -> None:
    connection = Connection()
    first = connection.request()
    second = connection.request()
    connection.client.reset_stream(first.id, ErrorCodes.CANCEL)
    second.abort(ErrorCode.REFUSED_STREAM)
    connection.exchange()
    assert connection.requests[-1] == protocol.StreamReset(first)
    assert [(event.stream_id, event.error_code) for event in connection.of(StreamReset)] == [
        (second.id, ErrorCodes.REFUSED_STREAM)
    ]
    assert not connection.server.streams


def test_pings_and_settings_are_acknowledged() -> None:
    connection = Connection()
    connection.client.ping(b"12345678")
    connection.client.update_settings({SettingCodes.MAX_FRAME_SIZE: 100_000})
    connection.exchange()
    assert [event.ping_data for event in connection.of(PingAckReceived)] == [b"12345678"]
    assert connection.of(SettingsAcknowledged)
    assert connection.server.frame_bytes == 100_000


def test_no_requests_are_accepted_after_go_away() -> None:
    connection = Connection()
    connection.server.go_away()
    connection.client.send_headers(1, REQUEST, end_stream=True)
    connection.server.receive(connection.client.data_to_send())
    assert list(connection.server.events()) == []
    assert connection.to_client.endswith(reset(1, ErrorCode.REFUSED_STREAM))


def test_a_second_go_away_names_no_later_stream() -> None:
    connection = Connection()
    connection.request()
    connection.server.go_away()
    connection.client.send_headers(3, REQUEST, end_stream=True)
    connection.server.receive(connection.client.data_to_send())
    assert list(connection.server.events()) == []
    connection.server.go_away()
    assert connection.to_client.endswith(go_away(1, ErrorCode.NO_ERROR))


def test_settings_apply_before_the_frames_that_follow_them() -> None:
    connection = Connection(client_window=MAX_WINDOW)
    stream = connection.request()
    connection.client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 0})
    connection.server.receive(connection.client.data_to_send() + window_update(stream.id, 100))
    assert list(connection.server.events()) == []
    assert stream.window == 100


@pytest.mark.parametrize(("has_started", "code"), [(False, "REFUSED_STREAM"), (True, "ENHANCE_YOUR_CALM")])
def test_only_a_call_without_effect_is_refused(has_started: bool, code: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A gRPC call starts with its message, which may arrive before the frame that ends the request."""
    connection = Connection()
    connection.client.send_headers(1, REQUEST)
    connection.exchange()

    async def start() -> None:
        StreamHandler(Mock(), connection.server.streams[1]).start(asyncio.sleep(0))

    if has_started:
        asyncio.run(start())
    monkeypatch.setattr(budgets, "MAX_REQUEST_BYTES_PER_CONNECTION", 0)
    connection.client.end_stream(1)
    connection.exchange()
    assert [event.error_code.name for event in connection.of(StreamReset)] == [code]


def test_a_violation_of_the_protocol_ends_the_connection() -> None:
    connection = Connection()
    connection.server.receive(connection.client.data_to_send() + b"\0\0\0\5\0\0\0\0\1")  # PUSH_PROMISE
    with pytest.raises(ConnectionFailure, match="PUSH_PROMISE") as failure:
        list(connection.server.events())
    assert failure.value.code is ErrorCode.PROTOCOL_ERROR


class Echo(StreamHandler):
    """Responds with the body of the request."""

    def __init__(self, connection: Http2Connection, stream: Stream, _: Headers) -> None:
        super().__init__(connection, stream)
        stream.send_head(OK)

    def receive(self, data: bytes) -> None:
        self.stream.acknowledge(len(data))
        self.stream.send(data)

    def finish(self) -> None:
        self.stream.end()


def test_over_a_socket() -> None:
    async def scenario() -> bytes:
        connections: set[Http2Connection] = set()
        shared = SharedBudgets(lambda: connections)
        loop = asyncio.get_running_loop()
        server = await loop.create_server(lambda: Http2Connection(Echo, connections, shared), "127.0.0.1", 0)
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        client = H2Connection(H2Configuration(client_side=True))
        client.initiate_connection()
        client.send_headers(1, REQUEST)
        client.send_data(1, b"Hello", end_stream=True)
        received = b""
        while True:
            writer.write(client.data_to_send())
            for event in client.receive_data(await reader.read(65536)):
                if isinstance(event, DataReceived):
                    received += event.data
                elif isinstance(event, StreamEnded):
                    (connection,) = connections
                    connection.stop()
                    assert ConnectionTerminated in map(type, client.receive_data(await reader.read()))
                    writer.close()
                    server.close()
                    return received

    assert asyncio.run(scenario()) == b"Hello"
