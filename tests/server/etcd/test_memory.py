"""The memory of finished calls is freed, even if Python's garbage collector never runs."""

import asyncio
import gc
from collections import Counter
from contextlib import suppress

import grpc

from raftserver.etcd.http2.protocol import Stream
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.wire.grpc_calls import GrpcCall
from raftserver.etcd.wire.http_server import Http2PageHandler
from tests.server.etcd.api_server import Served, eventually, run
from tests.server.etcd.wire.test_client_port import GET, START, ends, request, talk

PUT = rpc.PutRequest(key=b"a", value=bytes(1000))


async def end_calls_in_every_way(one: Served) -> None:
    for _ in range(2):
        await one.call("KV/Put", PUT)
        await one.call("KV/Put", PUT, timeout=60)
        async for _ in one.method("Maintenance/Snapshot", one.channel.unary_stream)(rpc.SnapshotRequest()):
            pass
        watch = await one.watch(rpc.WatchCreateRequest(key=b"a"))
        await watch.read()
        watch.cancel()
        await talk(one.port, START + request(GET), enough=ends)
        with suppress(grpc.aio.AioRpcError):
            one.backend.leader = 0
            await one.call("KV/Put", PUT)
        one.backend.leader = one.backend.member_id
        with suppress(grpc.aio.AioRpcError):
            one.backend.delay = 60
            await one.call("KV/Put", PUT, timeout=0.05)
        canceled = asyncio.ensure_future(one.call("KV/Put", PUT))
        await asyncio.sleep(0.05)
        canceled.cancel()
        one.backend.delay = 0


def left() -> Counter[str]:
    """Count the calls and streams in memory."""
    return Counter(
        type(each).__name__ for each in gc.get_objects() if isinstance(each, GrpcCall | Http2PageHandler | Stream)
    )


def test_ended_calls_are_freed_at_once() -> None:
    async def scenario(one: Served) -> None:
        gc.collect()
        gc.disable()
        try:
            await end_calls_in_every_way(one)
            await eventually(lambda: not left())
        finally:
            gc.enable()

    run(scenario)
