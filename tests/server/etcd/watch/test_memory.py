"""Watches whose clients do not read stay within the budget of all responses, and lose no event."""

import asyncio

import pytest

from raftserver.etcd import protobuf_conversion
from raftserver.etcd.http2 import budgets
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.store.requests import Put
from raftserver.etcd.watch.hub import WatchHub
from raftserver.etcd.watch.service import WatchService
from raftserver.etcd.wire.gateway import one_by_one
from tests.server.etcd.local_backend import LocalBackend
from tests.server.node.driver.cluster import in_virtual_time

WATCHES = 50
VALUE_BYTES = 100_000


def test_events_are_not_copied_beyond_the_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    copies = []
    convert = protobuf_conversion.event
    monkeypatch.setattr(protobuf_conversion, "event", lambda *event: copies.append(event) or convert(*event))
    monkeypatch.setattr(budgets, "MAX_RESPONSE_BYTES", 5 * VALUE_BYTES)

    @in_virtual_time
    async def scenario() -> None:
        backend = LocalBackend()
        shared = budgets.SharedBudgets(list)
        service = WatchService(backend, WatchHub(backend), budgets=shared)
        reads = asyncio.Event()
        revisions = [[] for _ in range(WATCHES)]

        async def client(received: list[int]) -> None:
            create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"a"))
            async for response in service.watch(one_by_one([create])):
                for event in response.events:
                    await reads.wait()
                    received.append(event.kv.mod_revision)

        clients = [asyncio.create_task(client(received)) for received in revisions]
        await asyncio.sleep(1)
        for _ in range(3):
            backend.apply(Put(b"a", bytes(VALUE_BYTES)))
        await asyncio.sleep(1)
        assert len(copies) == 5
        reads.set()
        await asyncio.sleep(1)
        assert revisions == [[2, 3, 4]] * WATCHES
        assert shared.response_bytes == 0
        assert not any(task.done() for task in clients)

    scenario()
