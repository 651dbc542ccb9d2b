"""The h2 package as a client that checks all it receives, and whose frames are rewritten in every legal way."""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from random import Random

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.settings import SettingCodes

from raftserver.etcd.api_server import ApiServer
from raftserver.etcd.http2 import frames as h2
from raftserver.etcd.http2.transport import Http2Connection
from tests.server.etcd.wire.test_client_port import FakeTransport, frames

DEFINED_FLAGS = {
    h2.DATA: h2.END_STREAM | h2.PADDED,
    h2.HEADERS: h2.END_STREAM | h2.END_HEADERS | h2.PADDED | h2.WITH_PRIORITY,
    h2.CONTINUATION: h2.END_HEADERS,
    h2.SETTINGS: h2.ACK,
    h2.PING: h2.ACK,
}
"""A receiver must ignore all other flags (RFC 9113, section 4.1)."""

RESERVED_BIT = 1 << 31


def rewritten(data: bytes, random: Random) -> Iterator[bytes]:
    """Yield frames that mean the same as those in `data`, with the variations that h2 itself never sends."""
    for kind, flags, id, payload in frames(data):
        if kind != h2.CONTINUATION and random.random() < 0.1:
            yield h2.frame(random.randrange(0x20, 0xF0), random.randrange(256), id, random.randbytes(3))
        for part_kind, part_flags, part in split_headers(kind, flags, payload, random):
            undefined = random.choice([0, random.randrange(256)]) & ~DEFINED_FLAGS.get(part_kind, 0)
            yield h2.frame(part_kind, part_flags | undefined, id | random.choice([0, RESERVED_BIT]), part)


def split_headers(kind: int, flags: int, payload: bytes, random: Random) -> list[tuple[int, int, bytes]]:
    """Return a frame's type, flags and payload. Sometimes pad HEADERS, and split it into perhaps empty parts."""
    if kind != h2.HEADERS or not flags & h2.END_HEADERS or len(payload) > 10_000 or random.random() < 0.5:
        return [(kind, flags, payload)]
    start = 5 if flags & h2.WITH_PRIORITY else 0
    first, second = sorted(random.choice([start, random.randint(start, len(payload)), len(payload)]) for _ in range(2))
    padding = random.choice([0, 255])
    return [
        (h2.HEADERS, flags & ~h2.END_HEADERS | h2.PADDED, bytes([padding]) + payload[:first] + bytes(padding)),
        (h2.CONTINUATION, 0, payload[first:second]),
        (h2.CONTINUATION, h2.END_HEADERS, payload[second:]),
    ]


@dataclass
class Response:
    """What the client has received on a stream. `fields` contains both the headers and the trailers."""

    fields: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    is_complete: bool = False


class Transport(FakeTransport):
    def get_write_buffer_size(self) -> int:
        return 0

    def pause_reading(self) -> None:
        pass

    resume_reading = pause_reading


class StrictClient:
    """A connection in memory, whose bytes travel only in `send` and `receive`, so that frames can cross."""

    def __init__(self, server: ApiServer, random: Random) -> None:
        self.h2 = H2Connection(H2Configuration(client_side=True, header_encoding="utf-8"))
        self.responses: dict[int, Response] = {}
        self.unanswered_pings: list[bytes] = []
        self.unacknowledged_settings = 1
        self.connection = Http2Connection(server._accept, server._connections.http2, server._connections.budgets)
        self._random = random
        self._transport = Transport()
        self._reset_by_server: set[int] = set()
        self._unsent = b""
        self.connection.connection_made(self._transport)
        self.h2.initiate_connection()
        self.connection.data_received(self.h2.data_to_send())

    def change_settings(self, window: int, frame_bytes: int, table_bytes: int) -> None:
        """Send all settings at once, because h2 applies one pending value of each for every acknowledgement."""
        self.unacknowledged_settings += 1
        self.h2.update_settings(
            {
                SettingCodes.INITIAL_WINDOW_SIZE: window,
                SettingCodes.MAX_FRAME_SIZE: frame_bytes,
                SettingCodes.HEADER_TABLE_SIZE: table_bytes,
            }
        )

    async def send(self, share: float = 1) -> None:
        """Deliver a share of the client's bytes, and let the server work."""
        self._unsent += b"".join(rewritten(self.h2.data_to_send(), self._random))
        size = int(share * len(self._unsent))
        self.connection.data_received(self._unsent[:size])
        self._unsent = self._unsent[size:]
        for _ in range(10):
            await asyncio.sleep(0)

    def receive(self) -> None:
        """Deliver the server's frames one by one, because h2 applies a new frame size only to the next call."""
        received, self._transport.sent = self._transport.sent, b""
        for kind, flags, id, payload in frames(received):
            assert kind != h2.GOAWAY, payload
            assert id not in self._reset_by_server, f"a frame of type {kind} follows the reset of stream {id}"
            if kind == h2.RST_STREAM:
                assert payload == bytes(4), f"stream {id} was reset with the error {payload.hex()}"
                self._reset_by_server.add(id)
            for event in self.h2.receive_data(h2.frame(kind, flags, id, payload)):
                self._record(event)

    def _record(self, event: events.Event) -> None:
        if isinstance(event, events.ResponseReceived | events.TrailersReceived):
            self.responses[event.stream_id].fields.update(event.headers)
        elif isinstance(event, events.DataReceived):
            self.responses[event.stream_id].body += event.data
        elif isinstance(event, events.StreamEnded):
            self.responses[event.stream_id].is_complete = True
        elif isinstance(event, events.PingAckReceived):
            assert event.ping_data == self.unanswered_pings.pop(0)
        elif isinstance(event, events.SettingsAcknowledged):
            self.unacknowledged_settings -= 1
