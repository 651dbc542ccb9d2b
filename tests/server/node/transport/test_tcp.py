"""Messages between servers over TCP."""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from unittest.mock import patch

import pytest
from structlog.testing import capture_logs

from raftimpl.core.types import AppendEntries, Entry, InstallSnapshot, Message, RequestVote, Snapshot
from raftserver.common.codec import ENCODER
from raftserver.common.net.listener import max_unidentified
from raftserver.common.net.tls import TlsFiles
from raftserver.etcd.store.machine import StoreMachine
from raftserver.etcd.store.requests import Put
from raftserver.node.errors import DiskError
from raftserver.node.limits import Timing
from raftserver.node.records import Batch, Member
from raftserver.node.replica import Replica
from raftserver.node.storage.identity import Members
from raftserver.node.storage.snapshots import snapshot_name
from raftserver.node.transport import tls
from raftserver.node.transport.dialer import Dialer, ask
from raftserver.node.transport.protocol import (
    MAX_HANDSHAKE_BYTES,
    VERSION,
    ClockedMessage,
    Handshake,
    HandshakeAnswer,
    PeerError,
    decode_answer,
    read_frame,
    write_frame,
)
from raftserver.node.transport.tcp import TcpTransport
from raftserver.torture.processes.ports import free_ports
from tests.server.node.replicas import encode_batch, new_replica
from tests.server.node.storage.directories import membership_view_of

CLUSTER = 0xC1
NAMES = ("s1", "s2")


class Storage:
    """Snapshots in memory."""

    def __init__(self) -> None:
        self.kept: dict[bytes, bytes] = {}
        self.needed_incarnation_id = 1
        self.divergence = None
        self.is_full = False

    async def publish_incarnation_ids(self) -> tuple[int, ...]:
        return (1, 2)

    def incarnation_id_of(self, server: int) -> int:
        return 2

    async def accept_peer(self, server: int, incarnation_ids: Sequence[int]) -> bool:
        if self.is_full:
            raise DiskError("no space left on device")
        return self.needed_incarnation_id in incarnation_ids

    def read_snapshot(self, name: bytes) -> Iterable[bytes]:
        content = self.kept[name]
        return [content[at : at + 1000] for at in range(0, len(content), 1000)]

    async def receive_snapshot[T](
        self, name: bytes, chunks: AsyncIterator[bytes], load: Callable[[Iterable[bytes]], T]
    ) -> T:
        received = [chunk async for chunk in chunks]
        loaded = await asyncio.to_thread(load, received)
        self.kept[name] = b"".join(received)
        return loaded


class Peer:
    """A listener that records all events."""

    is_leaderless = False
    is_restoring = False
    new_machine = StoreMachine
    on_removed = None
    replica = new_replica()
    timing = Timing()
    address: tuple[str, int]

    def __init__(self, dialer: Dialer, transport: TcpTransport, storage: Storage) -> None:
        self.dialer = dialer
        self.transport = transport
        self.storage = storage
        self.received: asyncio.Queue[tuple[int, Message, int]] = asyncio.Queue()
        self.has_capacity = True
        self.distrusted_by: dict[int, str] = {}
        self.heard: list[int] = []
        self.replicas: list[Replica] = []
        self.missed: list[int] = []
        self.failures: list[Exception] = []

    def receive(self, sender: int, message: Message, clock: int, replica: Replica | None = None) -> None:
        self.received.put_nowait((sender, message, clock))
        if replica:
            self.replicas.append(replica)

    def connected(self, peer: int) -> None:
        pass

    def heard_from(self, sender: int) -> None:
        self.heard.append(sender)

    def answer(self, lease: int) -> float | None:
        return {7: 2.5}.get(lease)

    def disconnected(self, sender: int) -> None:
        self.missed.append(sender)

    def fail(self, error: Exception) -> None:
        self.failures.append(error)

    def distrusted(self, by: Mapping[int, str]) -> None:
        self.distrusted_by.update(by)

    async def next(self) -> tuple[int, Message, int]:
        async with asyncio.timeout(10):
            return await self.received.get()


@asynccontextmanager
async def pair(
    cluster_of_second: int = CLUSTER, files: Sequence[TlsFiles | None] = (None, None)
) -> AsyncIterator[tuple[Peer, Peer]]:
    ports = free_ports(2)
    members = tuple(Member(n, n + 1, NAMES[n], (f"http://127.0.0.1:{port}",)) for n, port in enumerate(ports))
    peers = []
    for server, cluster in ((0, CLUSTER), (1, cluster_of_second)):
        storage = Storage()
        urls = (f"http://c{server}:1",)
        dialling = tls.client_context(files[server])
        dialer = Dialer(Members(cluster, server, 2, members), storage, urls, dialling)
        own = files[server]
        transport = TcpTransport(dialer, storage, own.context() if own else None)
        peers.append(Peer(dialer, transport, storage))
    first, second = peers
    for peer, port in zip(peers, ports, strict=True):
        [peer.address] = await peer.transport.listen([("127.0.0.1", port)])
    try:
        for peer in peers:
            peer.transport.start(peer)
            peer.transport.set_membership_view(membership_view_of(peer.dialer.own))
        yield first, second
    finally:
        for peer in peers:
            await peer.transport.close()


def on_a_loop(test: Callable[[], Awaitable[None]]) -> Callable[[], None]:
    def wrapped() -> None:
        async def main() -> None:
            async with asyncio.timeout(30):
                await test()

        asyncio.run(main())

    wrapped.__name__ = test.__name__
    return wrapped


async def sent_until_received(
    sender: Peer, receiver: Peer, message: Message, clock: int = 7
) -> tuple[int, Message, int]:
    """Send a message repeatedly until it is received: it is dropped while there is no connection."""
    while receiver.received.empty():
        sender.transport.send(receiver.dialer.own.number, message, clock)
        await asyncio.sleep(0.01)
    return await receiver.next()


@on_a_loop
async def test_messages_arrive_unchanged_in_both_directions() -> None:
    async with pair() as (first, second):
        assert await sent_until_received(first, second, RequestVote(3, 2, 1)) == (0, RequestVote(3, 2, 1), 7)
        large = AppendEntries(3, 2, 1, tuple(Entry(3, b"x" * 100_000) for _ in range(30)))
        assert await sent_until_received(second, first, large, 9) == (1, large, 9)


@on_a_loop
async def test_client_urls_are_announced_to_other_servers() -> None:
    async with pair() as (first, second):
        await sent_until_received(first, second, RequestVote(1, 0, 0))
        assert second.transport.client_urls == {0: ("http://c0:1",)}


def snapshot_of(replica: Replica) -> tuple[bytes, bytes]:
    """Return the name and the content of a snapshot."""
    content = b"".join(replica.to_snapshot())
    return snapshot_name(replica.applied_index, hashlib.sha256(content).hexdigest()), content


@on_a_loop
async def test_a_snapshot_is_sent_before_its_message_and_reports_progress() -> None:
    async with pair() as (first, second):
        replica = new_replica()
        replica.apply(1, encode_batch(Batch(0, 1, 1, (Put(b"a", b"x" * 9_500),))))
        name, content = snapshot_of(replica)
        first.storage.kept[name] = content
        message = InstallSnapshot(3, Snapshot(1, 2, name))
        first.transport.send(1, message, 4)
        first.transport.send(1, message, 4)  # one is enough
        assert await second.next() == (0, message, 4)
        assert second.storage.kept == first.storage.kept
        assert [snapshot_of(each) for each in second.replicas] == [(name, content)]
        await asyncio.sleep(0.05)
        assert second.heard == [0] * 10, "for each piece"
        assert first.heard[:10] == [1] * 10
        assert second.received.empty()


GARBAGE = b"%016x-%s" % (1, hashlib.sha256(b"garbage").hexdigest().encode())


@pytest.mark.parametrize(
    ("name", "content", "message", "text"),
    [
        (GARBAGE, b"garbage", InstallSnapshot(3, Snapshot(1, 2, GARBAGE)), "invalid snapshot"),
        (
            *snapshot_of(new_replica()),
            InstallSnapshot(3, Snapshot(9, 2, snapshot_of(new_replica())[0])),
            "does not install it",
        ),
        (*snapshot_of(new_replica()), InstallSnapshot(3, Snapshot(0, 0, GARBAGE)), "does not install it"),
        (*snapshot_of(new_replica()), RequestVote(3, 2, 1), "does not install it"),
    ],
    ids=["garbage", "another index", "another name", "another message"],
)
def test_an_invalid_snapshot_is_refused_with_the_reason(
    name: bytes, content: bytes, message: Message, text: str
) -> None:
    async def main() -> None:
        async with pair() as (first, second):
            reader, writer = await first.dialer.dial(1, snapshot=name)
            for frame in (content, b"", ENCODER.encode(ClockedMessage(1, message))):
                write_frame(writer, frame)
            while not (answer := await read_frame(reader)):
                pass
            assert text in answer.decode()
            assert await reader.read() == b""
            writer.close()
            assert second.received.empty()

    with capture_logs() as logs:
        asyncio.run(main())
    [line] = [line for line in logs if line["event"].startswith("a server has sent an invalid message")]
    assert line["peer"] == "s1"
    assert text in line["reason"]


@on_a_loop
async def test_an_install_snapshot_message_without_snapshot_ends_the_connection() -> None:
    async with pair() as (first, second):
        await sent_until_received(first, second, RequestVote(1, 0, 0))
        first.transport._links[1].send(1, InstallSnapshot(3, Snapshot(1, 2, GARBAGE)))
        while not second.missed:
            await asyncio.sleep(0.01)
        while not second.received.empty():
            assert second.received.get_nowait()[1] == RequestVote(1, 0, 0)
        assert (await sent_until_received(first, second, RequestVote(2, 0, 0)))[1] == RequestVote(2, 0, 0)


@on_a_loop
async def test_a_broken_connection_is_opened_again() -> None:
    async with pair() as (first, second):
        await sent_until_received(first, second, RequestVote(1, 0, 0))
        for task in list(second.transport._incoming.acceptor._open):
            task.cancel()
        while not second.received.empty():
            second.received.get_nowait()
        await asyncio.sleep(0.05)
        assert (await sent_until_received(first, second, RequestVote(2, 0, 0)))[1] == RequestVote(2, 0, 0)


@on_a_loop
async def test_the_end_of_a_connection_is_reported() -> None:
    async with pair() as (first, second):
        await sent_until_received(first, second, RequestVote(1, 0, 0))
        assert second.missed == []
        await first.transport.close()
        async with asyncio.timeout(10):
            while not second.missed:
                await asyncio.sleep(0.01)
        assert second.missed == [0]


@on_a_loop
async def test_messages_wait_while_the_listener_has_no_capacity() -> None:
    async with pair() as (first, second):
        await sent_until_received(first, second, RequestVote(1, 0, 0))
        second.has_capacity = False
        for term in range(2, 50):
            first.transport.send(1, RequestVote(term, 0, 0), 7)
        await asyncio.sleep(0.2)
        assert second.received.qsize() <= 2
        second.has_capacity = True
        while (await second.next())[1].term < 49:
            pass


@on_a_loop
async def test_the_remaining_time_of_a_lease_is_sent() -> None:
    async with pair() as (first, second):
        assert await first.transport.ask(1, 7) == 2.5
        assert await first.transport.ask(1, 8) is None
        await second.transport.close()
        assert await first.transport.ask(1, 7) is None


@pytest.mark.parametrize("is_full", [False, True], ids=["free link", "full link"])
def test_questions_need_new_connections_only_if_the_link_is_full(
    is_full: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        async with pair() as (first, second):
            await sent_until_received(first, second, RequestVote(1, 0, 0))
            await sent_until_received(second, first, RequestVote(1, 0, 0))
            first.timing = Timing(election_timeout=1000)
            if is_full:
                monkeypatch.setattr("raftserver.node.transport.dialer.MAX_BUFFERED_BYTES", 0)
            with patch.object(first.dialer, "dial", wraps=first.dialer.dial) as dial:
                answers = await asyncio.gather(*(first.transport.ask(1, lease) for lease in [7, 8] * 10))
            assert answers == [2.5, None] * 10
            assert (dial.call_count, first.transport._asked) == (20 * is_full, {})

    asyncio.run(scenario())


@on_a_loop
async def test_an_answer_tells_the_previous_release_to_send_reports_and_questions() -> None:
    async with pair() as (first, _):
        question = Handshake(VERSION, CLUSTER, 0, 1, (1,), question=7)
        answer = await ask(first.dialer.peers[1].peer_urls[0], question, tls=None)
        assert answer == HandshakeAnswer()


REFUSED: list[tuple[Handshake, str]] = [
    (
        Handshake(VERSION + 1, CLUSTER, 0, 1, (1,)),
        "s1 has the incompatible version 2 of the peer protocol: expected 1; run the same version of raftproof on all"
        " servers",
    ),
    (
        Handshake(VERSION, 0xBAD, 0, 1, (1,)),
        "this server belongs to cluster c1, not bad: all servers need the same `token` and initial members, and must be"
        " restored from the same backup or all be new",
    ),
    (Handshake(VERSION, CLUSTER, 0, 2, (1,)), "this is s2, but s1 wanted to connect to server 2"),
    (Handshake(VERSION, CLUSTER, 5, 1, (1,)), "server 5 is not known as a member yet"),
    (
        Handshake(VERSION, CLUSTER, 0, 1, (1,), token=7),
        "s1 at http://{}:{} does not confirm this connection: s1 has not opened this connection",
    ),
]


@pytest.mark.parametrize(("handshake", "text"), REFUSED, ids=lambda value: str(value)[:40])
def test_invalid_handshakes_are_refused_with_the_reason(handshake: Handshake, text: str) -> None:
    async def main() -> None:
        async with pair() as (first, second):
            host, port = second.address
            reader, writer = await asyncio.open_connection(host, port)
            write_frame(writer, ENCODER.encode(handshake))
            assert decode_answer(await read_frame(reader)) == HandshakeAnswer(text.format(*first.address))
            writer.close()

    asyncio.run(main())


@on_a_loop
async def test_a_token_is_valid_for_one_server() -> None:
    """Otherwise a member could impersonate another one that is connecting to it."""
    async with pair() as (first, _):
        first.dialer._dialing[7] = 2
        with pytest.raises(PeerError, match="s1 has not opened this connection"):
            first.dialer.require_dialing(1, 7)
        first.dialer.require_dialing(2, 7)


@on_a_loop
async def test_unidentified_connections_cannot_block_a_server() -> None:
    """Neither a connected server nor a new one is blocked by many unidentified connections."""
    async with pair() as (first, second):
        await sent_until_received(first, second, RequestVote(1, 0, 0))
        address = second.address
        idle = [await asyncio.open_connection(*address) for _ in range(max_unidentified() + 1)]
        assert await idle[0][0].read() == b"", "the oldest is dropped"
        assert len(second.transport._incoming.acceptor._unidentified) == max_unidentified()
        assert (await sent_until_received(first, second, RequestVote(2, 0, 0)))[1] == RequestVote(2, 0, 0)
        second.transport.refuse(0, "a test")
        while not second.missed:
            await asyncio.sleep(0.01)
        while not second.received.empty():
            second.received.get_nowait()
        assert (await sent_until_received(first, second, RequestVote(3, 0, 0)))[1] == RequestVote(3, 0, 0)
        for _, each in idle:
            each.close()


def test_an_incomplete_handshake_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftserver.node.transport.protocol.HANDSHAKE_TIMEOUT_S", 0.1)

    async def main() -> None:
        async with pair() as (_, second):
            reader, writer = await asyncio.open_connection(*second.address)
            writer.write(b"\0\0")
            assert await reader.read() == b""
            writer.close()

    asyncio.run(main())


@on_a_loop
async def test_a_too_long_handshake_ends_the_connection() -> None:
    async with pair() as (_, second):
        reader, writer = await asyncio.open_connection(*second.address)
        writer.write((MAX_HANDSHAKE_BYTES + 1).to_bytes(4))
        assert await reader.read() == b""
        writer.close()


@on_a_loop
async def test_servers_do_not_exchange_messages_if_one_has_lost_state() -> None:
    async with pair() as (first, second):
        second.storage.needed_incarnation_id = 3
        async with asyncio.timeout(10):
            while not first.distrusted_by:
                await asyncio.sleep(0.01)
        assert first.distrusted_by[1].startswith("s2 has seen s1 with another data directory, or with a newer state")
        assert second.distrusted_by == {}
        for _ in range(100):
            first.transport.send(1, RequestVote(1, 0, 0), 7)
            second.transport.send(0, RequestVote(1, 0, 0), 7)
            await asyncio.sleep(0.01)
        assert second.received.empty()
        assert first.received.qsize() < 100, "it must not accept messages any more"
        with pytest.raises(PeerError, match="s2 does not trust the data directory of s1, so s1 does not listen to s2"):
            await second.dialer.dial(0)
        second.storage.needed_incarnation_id = 1
        assert await sent_until_received(first, second, RequestVote(2, 0, 0))
        while first.received.qsize():
            first.received.get_nowait()
        assert await sent_until_received(second, first, RequestVote(2, 0, 0))


@on_a_loop
async def test_a_server_that_cannot_record_a_peer_stops() -> None:
    """It could not accept any connection, and a follower without messages would not notice that."""
    async with pair() as (first, second):
        second.storage.is_full = True
        async with asyncio.timeout(10):
            while not second.failures:
                with suppress(OSError, EOFError):
                    await first.dialer.dial(1)
        assert "no space left" in str(second.failures[0])


@on_a_loop
async def test_a_server_of_another_cluster_is_refused() -> None:
    async with pair(cluster_of_second=0xC2) as (first, _):
        with pytest.raises(PeerError, match="this server belongs to cluster c2, not c1"):
            await first.dialer.dial(1)


@on_a_loop
async def test_garbage_ends_only_its_connection() -> None:
    async with pair() as (first, second):
        host, port = second.address
        for garbage in (b"GET / HTTP/1.1\r\n\r\n", b"\0\0\0\4junk", b"\xff" * 8):
            reader, writer = await asyncio.open_connection(host, port)
            writer.write(garbage)
            await reader.read()
            writer.close()
        assert (await sent_until_received(first, second, RequestVote(1, 0, 0)))[0] == 0
