"""Generated conversations of a client that obeys RFC 9113 and RFC 7541: every call gets its right answer."""

import asyncio
import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from random import Random

import pytest
from google.protobuf.message import Message
from h2.exceptions import StreamClosedError

from raftserver.etcd.api_server import ApiServer
from raftserver.etcd.http2 import frames as h2
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.store.requests import Put
from raftserver.etcd.wire.browser_protection import BrowserPolicy
from raftserver.torture.simulated import virtual_time
from tests.server.etcd.http2.strict_client import Response, StrictClient
from tests.server.etcd.local_backend import LocalBackend
from tests.support.sizes import sized

VALUES = {b"small": b"v", b"large": bytes(range(256)) * 300}
LONG_ORIGIN = f"https://{'a' * 20_000}.example"
"""The server repeats an allowed origin, so this one makes the response's headers larger than a frame."""

STEPS = 60

Fields = list[tuple[str, str]]


@dataclass
class Call:
    """A request, of which `body` is still to be sent, and a function that checks its response."""

    fields: Fields
    body: bytes
    is_right: Callable[[Response], bool]


def head(method: str, path: str, *others: tuple[str, str]) -> Fields:
    return [(":method", method), (":scheme", "http"), (":authority", "localhost"), (":path", path), *others]


def grpc_head(method: str) -> Fields:
    return head("POST", f"/etcdserverpb.{method}", ("content-type", "application/grpc"), ("te", "trailers"))


def framed(message: Message) -> bytes:
    return b"\0" + message.ByteSize().to_bytes(4) + message.SerializeToString()


def messages_in(body: bytes) -> list[bytes]:
    messages = []
    while body:
        end = 5 + int.from_bytes(body[1:5])
        messages.append(body[5:end])
        body = body[end:]
    return messages


def has_status(code: int) -> Callable[[Response], bool]:
    return lambda response: response.fields["grpc-status"] == str(code)


def read(random: Random) -> Call:
    key = random.choice(list(VALUES))

    def is_right(response: Response) -> bool:
        [message] = messages_in(response.body)
        return has_status(0)(response) and rpc.RangeResponse.FromString(message).kvs[0].value == VALUES[key]

    return Call(grpc_head("KV/Range"), framed(rpc.RangeRequest(key=key)), is_right)


def write(random: Random) -> Call:
    return Call(grpc_head("KV/Put"), framed(rpc.PutRequest(key=b"k", value=random.randbytes(20_000))), has_status(0))


def renewals(random: Random) -> Call:
    ids = [random.randrange(1, 1000) for _ in range(random.randrange(4))]

    def is_right(response: Response) -> bool:
        answered = [rpc.LeaseKeepAliveResponse.FromString(message).ID for message in messages_in(response.body)]
        return has_status(0)(response) and answered == ids

    body = b"".join(framed(rpc.LeaseKeepAliveRequest(ID=id)) for id in ids)
    return Call(grpc_head("Lease/LeaseKeepAlive"), body, is_right)


def truncated(random: Random) -> Call:
    method, message = random.choice(
        [
            ("KV/Range", rpc.RangeRequest(key=b"small")),
            ("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=1)),
            ("Watch/Watch", rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"small"))),
        ]
    )
    whole = framed(message)
    before = b"" if method == "KV/Range" else whole * random.randrange(2)
    return Call(grpc_head(method), before + whole[: random.randrange(1, len(whole))], has_status(13))


def unknown_method(random: Random) -> Call:
    """The server answers this call at once, so the rest of the request arrives on a closed stream."""
    name = random.choice(["No/Such", "%" * 6_000, "a " * 300 + "b", " a" * 300])
    return Call(grpc_head(name), bytes(20), has_status(12))


def json_read(random: Random) -> Call:
    body = b'{"key": "c21hbGw="}'
    length = random.choice([[], [("content-length", "19")], [("content-length", "0019")]])
    origin = random.choice(["http://localhost"] * 5 + [LONG_ORIGIN])

    def is_right(response: Response) -> bool:
        return json.loads(response.body)["count"] == "1" and response.fields["access-control-allow-origin"] == origin

    return Call(head("POST", "/v3/kv/range", ("origin", origin), *length), body, is_right)


def page(random: Random) -> Call:
    method, status = random.choice([("GET", "200"), ("HEAD", "405")])
    fields = head(method, "/version", ("cookie", "a=b"), ("cookie", "c=d"), ("te", "Trailers"))
    return Call(fields, b"", lambda response: response.fields[":status"] == status)


class Conversation:
    """The calls on one connection, and the steps that its client may take."""

    def __init__(self, server: ApiServer, random: Random) -> None:
        self.client = StrictClient(server, random)
        self.calls: dict[int, Call] = {}
        self.unfinished: list[int] = []
        self._random = random
        self._h2 = self.client.h2

    def begin_call(self) -> None:
        random = self._random
        call = random.choice([read, read, write, renewals, truncated, unknown_method, json_read, page])(random)
        id = self._h2.get_next_available_stream_id()
        is_complete = not call.body and random.random() < 0.5
        self._h2.send_headers(id, call.fields, end_stream=is_complete, priority_weight=random.choice([None, 7]))
        self.calls[id] = call
        self.client.responses[id] = Response()
        if not is_complete:
            self.unfinished.append(id)

    def continue_call(self) -> None:
        if not self.unfinished:
            return
        random = self._random
        id = random.choice(self.unfinished)
        call = self.calls[id]
        size = random.choice([0, 3, 16_000, 16_000])
        data, call.body = call.body[:size], call.body[size:]
        is_head = (":method", "HEAD") in call.fields  # after trailers, h2 would expect a response with a body
        ending = "" if call.body else random.choice(["", "flag", "flag" if is_head else "trailers"])
        with suppress(StreamClosedError):  # the server has answered already
            if self._is_open(id):
                self._h2.send_data(id, data, end_stream=ending == "flag", pad_length=random.choice([None, 0, 9]))
                if ending == "trailers":  # they change the HPACK table, on which later calls depend
                    self._h2.send_headers(id, [("checksum", str(random.randrange(3)))], end_stream=True)
        if ending:
            self.unfinished.remove(id)

    def cancel_call(self) -> None:
        if open_ids := self._open_ids():
            id = self._random.choice(open_ids)
            self._h2.reset_stream(id)
            del self.calls[id]
            self.unfinished = [other for other in self.unfinished if other != id]

    def change_settings(self) -> None:
        choice = self._random.choice
        window = choice([0, 1, 100, h2.DEFAULT_WINDOW, 2**20])
        self.client.change_settings(window, choice([2**14, 2**24 - 1]), choice([0, 100, 4096, 2**16]))

    def change_own_table(self) -> None:
        """Resize the table for requests. The hpack package forgets a change if the next one repeats it."""
        self._h2.encoder.header_table_size = self._random.choice([0, 100, 4096])
        self.begin_call()

    def widen_window(self) -> None:
        self._h2.increment_flow_control_window(
            self._random.choice([1, 1000, 100_000]), self._random.choice([None, *self._open_ids()])
        )

    def ping(self) -> None:
        self.client.unanswered_pings.append(self._random.randbytes(8))
        self._h2.ping(self.client.unanswered_pings[-1])

    def prioritize(self) -> None:
        self._h2.prioritize(self._random.randrange(1, 99, 2), weight=1)

    async def take_step(self) -> None:
        steps = [self.begin_call, self.continue_call] * 3
        steps += [self.cancel_call, self.change_settings, self.change_own_table, self.widen_window]
        self._random.choice([*steps, self.ping, self.prioritize])()
        if self._random.random() < 0.4:
            await self.client.send(share=self._random.choice([1, self._random.random()]))
        if self._random.random() < 0.2:
            self.client.receive()

    async def finish(self) -> None:
        """Complete all requests, and open the windows until all responses have arrived."""
        while self.unfinished:
            self.continue_call()
        self.client.change_settings(2**24, 2**14, 4096)
        self._h2.increment_flow_control_window(2**24)
        for _ in range(100):
            await self.client.send()
            self.client.receive()
            if not (self._open_ids() or self.client.unacknowledged_settings):
                break

    def _is_open(self, id: int) -> bool:
        return id in self._h2.streams and not self._h2.streams[id].closed

    def _open_ids(self) -> list[int]:
        return list(filter(self._is_open, self.calls))


async def converse(seed: int) -> None:
    failures: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
    backend = LocalBackend()
    for key, value in VALUES.items():
        await backend.write(Put(key, value))
    server = ApiServer(backend, [], browsers=BrowserPolicy(origins=frozenset({"http://localhost", LONG_ORIGIN})))
    conversation = Conversation(server, Random(seed))
    client = conversation.client
    await client.send()
    client.receive()
    for _ in range(STEPS):
        await conversation.take_step()
    await conversation.finish()
    for id, call in conversation.calls.items():
        response = client.responses[id]
        assert response.is_complete, f"stream {id} has no complete response"
        assert call.is_right(response), f"stream {id}: {response.fields}"
    assert (client.unanswered_pings, client.unacknowledged_settings, failures) == ([], 0, [])
    assert (client.connection.request_bytes, client.connection.response_bytes) == (0, 0)
    client.connection.connection_lost(None)
    await server.stop(0)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(30, 3_000)))
def test_every_call_of_a_legal_client_gets_its_answer(seed: int) -> None:
    virtual_time.run(converse(seed))
