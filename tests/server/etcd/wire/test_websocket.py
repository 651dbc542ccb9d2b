"""Watches and renewals over WebSocket, with the library websockets as an independent client."""

import asyncio
import json
from typing import Any

import pytest
from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import InvalidStatus

from raftserver.etcd.proto import rpc_pb2 as rpc
from tests.server.etcd.api_server import Served, run


def opened(one: Served, path: str = "watch") -> connect:
    return connect(f"ws://127.0.0.1:{one.port}/v3/{path}", proxy=None)


async def received(socket: ClientConnection) -> Any:
    return json.loads(await asyncio.wait_for(socket.recv(), 60))


def test_watches_are_added_to_an_open_stream() -> None:
    async def scenario(one: Served) -> None:
        async with opened(one) as socket:
            await socket.send('{"create_request":{"key":"YQ=="}}')
            assert (await received(socket))["result"]["created"]
            await (await socket.ping())
            await socket.send([b'{"create_request":', b'{"key":"Yg=="}}'])  # binary, in two fragments
            assert (await received(socket))["result"]["watch_id"] == "1"
            for key, encoded in (b"b", "Yg=="), (b"a", "YQ=="):
                await one.put(key)
                assert (await received(socket))["result"]["events"][0]["kv"]["key"] == encoded
        assert socket.close_code == 1000

    run(scenario)


def test_a_lease_is_renewed_many_times() -> None:
    async def scenario(one: Served) -> None:
        await one.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=7, TTL=600))
        async with opened(one, "lease/keepalive") as socket:
            for _ in range(200):
                await socket.send('{"ID":7}')
            assert {(await received(socket))["result"]["TTL"] for _ in range(200)} == {"600"}

    run(scenario)


@pytest.mark.parametrize("path", ["watch", "lease/keepalive"])
def test_invalid_input_ends_the_stream(path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftserver.etcd.api_methods.ApiOptions.max_message_bytes", 50)

    async def scenario(one: Served) -> None:
        async with opened(one, path) as no_json, opened(one, path) as large, opened(one, path) as unmasked:
            await no_json.send("{x")
            assert (await received(no_json))["error"]["http_code"] == 400
            await large.send(" " * 101)
            unmasked.transport.write(b"\x81\x02{}")
            for socket, code in (no_json, 1000), (large, 1009), (unmasked, 1002):
                await asyncio.wait_for(socket.wait_closed(), 60)
                assert socket.close_code == code

    run(scenario)


def test_other_paths_and_invalid_handshakes_are_refused() -> None:
    async def scenario(one: Served) -> None:
        with pytest.raises(InvalidStatus, match="405"):
            await opened(one, "kv/put")
        for headers in b"", b"Connection: \xff\r\n", b"Connection: Upgrade\r\nSec-WebSocket-Version: 13\r\n":
            reader, writer = await asyncio.open_connection("127.0.0.1", one.port)
            writer.write(b"GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\n%b\r\n" % headers)
            assert b"400 Bad Request: invalid WebSocket handshake" in await reader.read()
            writer.close()

    run(scenario)
