"""Every watch receives all its events in order, however slowly its client reads; no progress overtakes them."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from raftserver.etcd.api_methods import ApiOptions
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.store.requests import DeleteRange, KeyEvent, Put, Txn, Write
from raftserver.etcd.watch import hub as watch_hub
from raftserver.etcd.watch import stream as watch_stream
from raftserver.etcd.watch.hub import WatchHub
from raftserver.etcd.watch.index import Watcher, WatchIndex
from raftserver.etcd.watch.service import WatchService
from raftserver.etcd.watch.stream import WatchStream
from tests.server.etcd.api_server import eventually, lines_executed
from tests.server.etcd.local_backend import LocalBackend

KEYS = [b"a", b"b", b"c", b"d"]

keys = st.sampled_from(KEYS)
writes = st.one_of(
    st.builds(Put, keys, st.binary(max_size=2)),
    st.builds(DeleteRange, keys, st.sampled_from([b"", b"c", b"\0"])),
    st.builds(
        lambda put, deleted: Txn(success=tuple(put) + ((DeleteRange(deleted),) if deleted else ())),
        st.lists(st.builds(Put, st.sampled_from([b"a", b"b"])), max_size=2, unique_by=lambda each: each.key),
        st.sampled_from([None, b"c", b"d"]),
    ),
)


class Ask(NamedTuple):
    """Create a watch when so many writes have happened."""

    key: bytes
    range_end: bytes
    start: int
    filters: list[int]


asks = st.builds(Ask, keys, st.sampled_from([b"", b"zz", b"\0"]), st.integers(0, 12), st.sampled_from([[], [0], [1]]))
steps = st.lists(st.one_of(writes, asks, st.integers(1, 5), st.none()), max_size=30)


class Client:
    """Asks for watches and reads responses one by one; records the events of each watch."""

    def __init__(self, backend: LocalBackend, progress_interval_s: float = 0) -> None:
        options = ApiOptions(progress_interval_s=progress_interval_s)
        self.backend = backend
        self.requests: asyncio.Queue[rpc.WatchRequest] = asyncio.Queue()
        self.responses = WatchService(backend, WatchHub(backend), options).watch(self._requests())
        self.heard: dict[int, list[tuple[int, bytes, int]]] = {}
        self.asked: list[tuple[Ask, int]] = []
        self.progress = 0
        self.resume_after: dict[int, int] = {}

    async def _requests(self) -> AsyncIterator[rpc.WatchRequest]:
        while True:
            yield await self.requests.get()

    async def read(self) -> bool:
        """Read a response if one comes without delay."""
        try:
            async with asyncio.timeout(0.001):
                response = await asyncio.shield(self._next())
        except TimeoutError:
            return False
        self.note(response)
        return True

    def _next(self) -> asyncio.Future[rpc.WatchResponse]:
        if not hasattr(self, "_reading") or self._reading.done():
            self._reading = asyncio.ensure_future(anext(self.responses))
        return self._reading

    def note(self, response: rpc.WatchResponse) -> None:
        if response.watch_id == -1:
            self.progress = response.header.revision
        if response.events:
            assert response.events[0].kv.mod_revision > self.resume_after.get(response.watch_id, 0), "overtaken"
            self.resume_after[response.watch_id] = response.events[-1].kv.mod_revision
        elif not response.created:
            for id in self.resume_after if response.watch_id == -1 else [response.watch_id]:
                assert response.header.revision >= self.resume_after[id], "a client would get events twice, or early"
                self.resume_after[id] = response.header.revision
        heard = self.heard.setdefault(response.watch_id, [])
        heard += [(event.kv.mod_revision, event.kv.key, event.type) for event in response.events]

    async def finish(self) -> None:
        """Read until all events up to now have arrived."""
        self.requests.put_nowait(rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()))
        async with asyncio.timeout(60):
            while self.progress < self.backend.store.revision:
                self.note(await self._next())
        await self.responses.aclose()


def wanted(ask: Ask, first: int, history: list[KeyEvent]) -> list[tuple[int, bytes, int]]:
    """Return the events that a watch must receive, by looking at every event."""
    return [
        (event.kv.mod_revision, event.kv.key, int(event.is_deletion))
        for event in history
        if event.kv.mod_revision >= first
        and (event.kv.key == ask.key if not ask.range_end else ask.key <= event.kv.key)
        and (ask.range_end in (b"", b"\0") or event.kv.key < ask.range_end)
        and int(event.is_deletion) not in ask.filters
    ]


async def play(script: list[Write | Ask | int | None]) -> None:
    backend = LocalBackend()
    client = Client(backend)
    for step in script:
        if isinstance(step, Ask):
            client.requests.put_nowait(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(
                key=step.key, range_end=step.range_end, start_revision=step.start, filters=step.filters,
                progress_notify=True)))  # fmt: skip
            while len(client.asked) not in client.heard:
                client.note(await client._next())
            client.resume_after[len(client.asked)] = step.start - 1
            client.asked.append((step, step.start or backend.store.revision + 1))
        elif step is None:
            client.requests.put_nowait(rpc.WatchRequest(progress_request={}))
        elif isinstance(step, int):
            for _ in range(step):
                await asyncio.sleep(0)
        else:
            backend.apply(step)
    while any(first > backend.store.revision + 1 for _, first in client.asked):
        backend.apply(Put(b"d"))
    while len(client.asked) and client.progress == backend.store.revision:
        backend.apply(Put(b"d"))
    await client.finish()
    history = [event for _, events in backend.store.changes(2, 10_000) for event in events]
    for id, (ask, first) in enumerate(client.asked):
        assert client.heard[id] == wanted(ask, first, history)


@pytest.mark.parametrize(("waiting", "at_once"), [(2 * 1024 * 1024, 1000), (1, 1000), (500, 2), (1, 1)])
@given(script=steps)
@example(script=[Ask(b"a", b"", 9, []), None, 5, 5])
def test_every_watch_receives_its_part_of_the_history(
    script: list[Write | Ask | int | None], waiting: int, at_once: int
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(watch_stream, "MAX_QUEUE_BYTES", waiting)
        patch.setattr(watch_stream, "EVENTS_PER_TURN", at_once)
        patch.setattr(watch_hub, "EVENTS_PER_TURN", at_once)
        asyncio.run(play(script))


def test_watches_of_other_keys_cost_a_change_nothing() -> None:
    def lines_of_search(watches: int) -> int:
        index = WatchIndex()
        for n in range(watches):
            index.add(Watcher(None, n, b"key %d" % n, b"", 1))  # type: ignore[arg-type]
        found: list[Watcher] = []
        lines = lines_executed(lambda: found.extend(index.matching(b"key 7")))
        assert [watcher.id for watcher in found] == [7]
        return lines

    assert lines_of_search(10_000) == lines_of_search(10)


@pytest.mark.slow
@pytest.mark.parametrize("start", [0, 1])
def test_others_have_their_turn_while_many_watches_are_notified(start: int) -> None:
    """Of a change that happens, or of one that was missed."""
    watches = 2000
    told = [0]
    send = WatchStream._send_events

    def counted(*arguments: Any) -> None:
        told[-1] += 1
        send(*arguments)

    async def count_rounds() -> None:
        while True:
            told.append(0)
            await asyncio.sleep(0)

    async def scenario() -> None:
        backend = LocalBackend()
        client = Client(backend, progress_interval_s=600)  # at 0, each pass of the loop would visit all watches
        counting = asyncio.ensure_future(count_rounds())
        if start:
            backend.apply(Put(b"a"))
        for number in range(watches):
            creation = rpc.WatchCreateRequest(key=b"a", range_end=b"b%d" % number, start_revision=start)
            client.requests.put_nowait(rpc.WatchRequest(create_request=creation))
        while len(client.heard) < watches:
            client.note(await client._next())
        if not start:
            backend.apply(Put(b"a"))
        await eventually(lambda: sum(told) == watches)
        counting.cancel()
        await client.finish()
        assert set(map(tuple, client.heard.values())) == {((2, b"a", 0),), ()}  # () is the progress

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(WatchStream, "_send_events", counted)
        asyncio.run(scenario())
    assert max(told) < watches / 10


def test_progress_waits_for_watches_that_fall_behind_only_now() -> None:
    """The server has not come round to its watches yet, and there is no room for all of them."""

    async def scenario() -> None:
        backend = LocalBackend()
        backend.wait_for_change = lambda _: asyncio.sleep(0.05)  # type: ignore[method-assign]
        client = Client(backend)
        for _ in range(3):
            client.requests.put_nowait(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"a")))
            client.note(await client._next())
        await asyncio.sleep(0)
        backend.store.apply(Put(b"a"))
        await client.finish()
        assert [client.heard[id] for id in range(3)] == [[(2, b"a", 0)]] * 3

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(watch_stream, "MAX_QUEUE_BYTES", 500)
        asyncio.run(scenario())


def test_progress_is_not_sent_where_events_were() -> None:
    async def scenario() -> None:
        backend = LocalBackend()
        hub = WatchHub(backend)
        stream = WatchStream(backend, hub)
        for id, wants_progress in ((0, True), (1, False)):
            watcher = Watcher(stream, id, b"a", b"", 2)
            watcher.wants_progress = wants_progress
            stream.add(watcher)
        sent = stream._queue
        sent.clear()
        backend.apply(Put(b"a"))
        hub.when_synced(stream.send_progress)
        await eventually(lambda: len(sent) == 2)
        assert [(each.message.watch_id, len(each.events)) for each in sent] == [(0, 1), (1, 1)]
        hub.when_synced(stream.send_progress)
        assert [(each.message.watch_id, each.message.header.revision) for each in sent][2:] == [(0, 2)]
        stream.close()
        await hub.stop()

    asyncio.run(scenario())
