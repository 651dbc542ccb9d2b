"""Clients that exceed a budget lose a call or their connection; others are not affected."""

import asyncio
from collections import Counter
from collections.abc import Iterator

import pytest

from raftserver.etcd.http2 import budgets
from raftserver.etcd.http2 import frames as h2
from raftserver.etcd.http2.budgets import BudgetExceededError, BudgetName, Rate, TokenBucket, Turns
from raftserver.etcd.http2.frames import PREFACE, ErrorCode, Setting, frame, settings, window_update
from raftserver.etcd.http2.protocol import Http2Event, Http2Protocol
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.store.requests import Put
from tests.server.etcd.api_server import Served, eventually, run
from tests.server.etcd.wire.test_client_port import GET, START, call, code_of, ends, frames, request, talk
from tests.server.etcd.wire.test_flow_control import begun, sizes

PING = frame(h2.PING, 0, 0, bytes(8))
PONG = frame(h2.PING, h2.ACK, 0, bytes(8))
CANCEL = ErrorCode.CANCEL
PUT = rpc.PutRequest(key=b"a", value=bytes(50))
BEGIN = request(GET, flags=h2.END_HEADERS)

FLOODS = [
    (PING * 30, BudgetName.CONTROL_FRAMES),
    (settings({}) * 30, BudgetName.CONTROL_FRAMES),
    (frame(h2.PRIORITY, 0, 9, bytes(5)) * 30, BudgetName.CONTROL_FRAMES),
    (frame(99, 0, 0) * 30, BudgetName.CONTROL_FRAMES),
    (BEGIN + frame(h2.DATA, 0, 1) * 30, BudgetName.CONTROL_FRAMES),
    (request(GET, flags=0) + frame(h2.CONTINUATION, 0, 1) * 30, BudgetName.CONTROL_FRAMES),
    (request(GET[:2]) * 30, BudgetName.CONTROL_FRAMES),  # headers on a stream that the server has reset
    (BEGIN + window_update(1, 1) * 30, BudgetName.CONTROL_FRAMES),
    (b"".join(call(id, b"KV/Put", PUT) + h2.reset(id, CANCEL) for id in range(1, 60, 2)), BudgetName.ABANDONED_CALLS),
    (b"".join(request(GET, id, h2.END_HEADERS) + window_update(id, 0) for id in range(1, 60, 2)),
     BudgetName.ABANDONED_CALLS),
    (b"".join(request(GET[:2], id) for id in range(1, 60, 2)), BudgetName.ABANDONED_CALLS),
    (request(GET + [(b"a", b"b")] * 300), BudgetName.HEADERS),
    (frame(h2.HEADERS, h2.END_HEADERS, 1, b"\x82" * 6000), BudgetName.HEADERS),
    (request(GET, flags=0) + frame(h2.CONTINUATION, 0, 1, bytes(16_000)) * 5, BudgetName.HEADERS),
]  # fmt: skip


@pytest.fixture
def small_rates(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(budgets, "CONTROL_FRAMES", Rate(BudgetName.CONTROL_FRAMES, 20, 0, 10))
    monkeypatch.setattr(budgets, "ABANDONED_CALLS", Rate(BudgetName.ABANDONED_CALLS, 10, 0, 1))


def go_away(data: bytes) -> tuple[int, str] | None:
    """Return why the server has ended the connection."""
    for kind, _, _, payload in frames(data):
        if kind == h2.GOAWAY:
            return int.from_bytes(payload[4:8], "big"), payload[8:].decode()
    return None


@pytest.mark.usefixtures("small_rates")
@pytest.mark.parametrize(("data", "budget"), FLOODS, ids=lambda value: repr(value)[:40])
def test_a_flood_ends_the_connection_and_is_counted(data: bytes, budget: BudgetName) -> None:
    async def scenario(one: Served) -> None:
        answer = go_away(await talk(one.port, START + data, enough=go_away))
        assert answer is not None
        assert answer[0] == ErrorCode.ENHANCE_YOUR_CALM
        assert answer[1].startswith(f"{budget}: more than ")
        _, metrics = await one.http("GET", "/metrics")
        assert f'raftproof_client_budget_exceeded_total{{budget="{budget}"}} 1.0' in metrics
        assert metrics.count("budget_exceeded_total{") == len(BudgetName)

    run(scenario)


@pytest.mark.usefixtures("small_rates")
def test_a_client_that_gets_responses_may_send_control_frames() -> None:
    """While grpc-go receives data, it updates windows and measures the bandwidth with pings."""

    async def scenario(one: Served) -> None:
        pieces = [call(id, b"KV/Put", PUT) + PING * 3 + window_update(0, 9) for id in range(1, 60, 2)]
        answer = await talk(one.port, START, *pieces, enough=lambda received: received.count(PONG) == 90)
        assert go_away(answer) is None
        assert one.backend.store.revision == 31

    run(scenario)


def test_tokens_come_back_with_time_and_responses(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 0.0
    monkeypatch.setattr(budgets, "monotonic", lambda: now)
    bucket = TokenBucket(Rate(BudgetName.CONTROL_FRAMES, burst=4, per_second=2, per_response=3))
    bucket.take(0, 4)
    with pytest.raises(BudgetExceededError, match="control_frames: more than 4, and 2 a second"):
        bucket.take(0)
    now = 1.0
    bucket.take(0, 2)
    bucket.take(1, 3)
    now = 100.0
    bucket.take(100, 4)
    with pytest.raises(BudgetExceededError):
        bucket.take(100)


def incomplete(stream: int, size: int) -> bytes:
    """Return a call whose message lacks its last byte."""
    message = b"\0" + size.to_bytes(4, "big") + bytes(size - 1)
    fields = [*GET[1:2], (b":method", b"POST"), (b":path", b"/etcdserverpb.KV/Put"),
              (b"content-type", b"application/grpc")]  # fmt: skip
    parts = [frame(h2.DATA, 0, stream, message[start : start + 16384]) for start in range(0, len(message), 16384)]
    return request(fields, stream, h2.END_HEADERS) + b"".join(parts)


def test_a_call_for_which_there_is_no_memory_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(budgets, "MAX_REQUEST_BYTES_PER_CONNECTION", 250_000)

    async def scenario(one: Served) -> None:
        data = START + incomplete(1, 100_000) + incomplete(3, 100_000) + incomplete(5, 100_000)
        answer = await talk(one.port, data, call(7, b"KV/Put", PUT), enough=ends)
        resets = [(id, payload) for kind, _, id, payload in frames(answer) if kind == h2.RST_STREAM]
        assert resets[0] == (5, ErrorCode.REFUSED_STREAM.to_bytes(4, "big"))
        assert {id for id, _ in resets} == {5}
        assert one.backend.store.revision == 2
        assert one.server._connections.budgets.exceeded[BudgetName.REQUEST_BYTES] == 1
        await eventually(lambda: one.server._connections.budgets.request_bytes == 0)

    run(scenario)


def test_the_connection_that_holds_most_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(budgets, "MAX_REQUEST_BYTES", 250_000)

    async def scenario(one: Served) -> None:
        large, small = [await asyncio.open_connection("127.0.0.1", one.port) for _ in range(2)]
        shared = one.server._connections.budgets
        large[1].write(START + incomplete(1, 150_000))
        await eventually(lambda: shared.request_bytes > 150_000)
        small[1].write(START + incomplete(1, 110_000))
        answer = go_away(await large[0].read())
        assert answer is not None
        assert answer[0] == ErrorCode.ENHANCE_YOUR_CALM
        assert answer[1].startswith("all_request_bytes: ")
        small[1].write(PING)
        await small[0].readuntil(PONG)
        assert 110_000 < shared.request_bytes < 130_000
        small[1].close()
        large[1].close()

    run(scenario)


LATE = [
    (incomplete(1, 100), (h2.RST_STREAM, ErrorCode.ENHANCE_YOUR_CALM)),
    (BEGIN + frame(h2.DATA, 0, 1, b"body"), (h2.RST_STREAM, ErrorCode.ENHANCE_YOUR_CALM)),
    (request(GET, flags=0), (h2.GOAWAY, ErrorCode.ENHANCE_YOUR_CALM)),
    (request(GET)[:-1], (h2.GOAWAY, ErrorCode.ENHANCE_YOUR_CALM)),
    (begun(b"Watch/Watch")[len(START) :], None),
]


@pytest.mark.parametrize(("data", "code"), LATE, ids=lambda value: repr(value)[:40])
def test_a_request_must_arrive_in_time(
    data: bytes, code: tuple[int, int] | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(one: Served) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", one.port)
        writer.write(START + data)
        received = b""
        try:
            async with asyncio.timeout(20 if code else 0.5):
                while not code_of(received):
                    received += await reader.readexactly(1)
        except TimeoutError:
            assert code is None
        assert code_of(received) == code
        assert one.server._connections.budgets.exceeded[BudgetName.REQUEST_TIME] == (code is not None)
        writer.close()

    monkeypatch.setattr("raftserver.etcd.http2.budgets.REQUEST_TIMEOUT_S", 0.1)
    run(scenario)


def test_responses_that_nobody_reads_do_not_fill_the_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """Large responses are refused, and clients that read nothing are disconnected."""
    monkeypatch.setattr(budgets, "MAX_RESPONSE_BYTES", 1_000_000)
    monkeypatch.setattr(budgets, "STUCK_TIMEOUT_S", 0.5)
    read = call(1, b"KV/Range", rpc.RangeRequest(key=b"large"))

    async def scenario(one: Served) -> None:
        one.backend.apply(Put(b"large", bytes(600_000)))
        shared = one.server._connections.budgets
        stuck = []
        for number in range(1, 3):
            stuck.append(await asyncio.open_connection("127.0.0.1", one.port))
            stuck[-1][1].write(PREFACE + settings({Setting.INITIAL_WINDOW_SIZE: 0}) + read)
            await eventually(lambda number=number: shared.response_bytes > number * 600_000)
        answer = await talk(one.port, START + read, enough=ends)
        assert b"etcdserver: too many requests" in answer
        await one.put(b"small")
        await eventually(lambda: shared.response_bytes < 1_000_000)
        assert 0 < shared.exceeded[BudgetName.ALL_RESPONSE_BYTES] <= 2
        wide = START + settings({Setting.INITIAL_WINDOW_SIZE: 2**30}) + window_update(0, 2**30)
        assert sum(sizes(await talk(one.port, wide + read, enough=ends))) > 600_000
        for _, writer in stuck:
            writer.close()

    run(scenario)


def test_connections_take_turns() -> None:
    """A client that sends 1,000 frames at once gets turns of a hundred frames."""

    async def scenario(one: Served) -> None:
        turns: list[int] = []
        events = Http2Protocol.events

        def counted(self: Http2Protocol) -> Iterator[Http2Event]:
            turns.append(id(self))
            return events(self)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Http2Protocol, "events", counted)
            floods = [await asyncio.open_connection("127.0.0.1", one.port) for _ in range(2)]
            for _, writer in floods:
                writer.write(START + PING * 1000)
            for reader, writer in floods:
                for _ in range(1000):
                    await reader.readuntil(PONG)
                writer.close()
        assert min(Counter(turns).values()) >= 1000 // budgets.TURN_FRAMES

    run(scenario)


def test_a_turn_that_fails_is_not_the_last() -> None:
    done: list[int] = []

    async def main() -> None:
        turns = Turns()
        asyncio.get_running_loop().set_exception_handler(lambda *_: done.append(0))
        for number in (1, 2):
            turns.wait(lambda number=number: done.append(number))  # type: ignore[misc]
        turns.wait(lambda: 1 // 0)  # type: ignore[arg-type, return-value]
        turns.wait(lambda: turns.wait(lambda: done.append(4)))
        for _ in range(9):
            await asyncio.sleep(0)

    asyncio.run(main())
    assert done == [1, 2, 0, 4]
