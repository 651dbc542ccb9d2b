"""Messages between servers over TCP.

Each server connects to every other server, and sends only on the connections that it has opened. A message is dropped
if there is no connection, or if the receiver is slow to read earlier messages. Raft allows this: the sender retries.

A connection begins with a handshake, which names the cluster and both servers. With TLS, the certificate must be for
the named server or its host. With or without TLS, the receiver then asks the named server, at its configured address,
to confirm the connection, so an attacker who reaches the peer port cannot impersonate a server without controlling its
address. `raftserver.node.transport.admission` defines the conditions, including an exception for servers without a
leader.

After the handshake, each frame carries one message and the sender's logical clock, in MessagePack. Each snapshot uses a
separate connection (see `raftserver.node.transport.snapshot_transfer`), as do a few rare queries.
"""

import asyncio
import socket
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

from msgspec.structs import replace

from raftimpl.core.types import InstallSnapshot, MalformedInputError, Message
from raftserver.common.codec import ENCODER
from raftserver.common.json_logging import logger
from raftserver.common.net.accepted_connections import attach
from raftserver.common.net.certificate_expiry import ExpiryMonitor
from raftserver.common.net.error_logging import RateLimitedWarning, report_failure
from raftserver.common.net.listener import Address, Listener, max_unidentified, oldest_of_busiest_host
from raftserver.common.net.strangers import Stranger, StrangerBudget
from raftserver.common.net.threads import to_thread
from raftserver.common.net.tls import (
    HandshakeLog,
    RenewingContext,
    close_without_waiting,
    drop_tracebacks,
    seconds_until_expiry,
)
from raftserver.node.configuration import parse_url
from raftserver.node.driver.interfaces import Receiver
from raftserver.node.errors import DiskError, StateMachineError
from raftserver.node.membership import MAX_READ_ELECTION_TIMEOUTS, MembershipView
from raftserver.node.records import Member, ReplicaReport
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.transport import admission, protocol
from raftserver.node.transport.dialer import (
    MAX_RETRY_DELAY_S,
    MIN_RETRY_DELAY_S,
    AppliedClusterId,
    Dialer,
    Link,
    detect_broken_network,
    valid_urls,
)
from raftserver.node.transport.snapshot_transfer import SnapshotReceiver, send_snapshot
from raftserver.node.transport.tls import require_certificate_for

MAX_STRANGER_BYTES = 512 << 10
"""The limit for the input of all unidentified TLS connections at the peer port."""

MIN_CAPACITY_WAIT_S = 0.001
"""The first delay before a connection checks again whether a full inbox has room. It is short, because a small inbox
would otherwise drain more slowly than heartbeats and retries arrive, and the backlog would grow forever."""

MAX_GUESTS = 16
"""The most guests that a server remembers. A further guest displaces the oldest one."""

NOT_A_HANDSHAKE = "not a handshake: the other side is not a raftproof server, or uses TLS where none is expected"


class IncomingStream(asyncio.StreamReaderProtocol):
    """The reader and the writer of an accepted connection. The writer exists as soon as TLS is ready."""

    def __init__(self) -> None:
        self.reader = asyncio.StreamReader()
        self.writer: asyncio.StreamWriter | None = None
        super().__init__(self.reader)

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        self.writer = asyncio.StreamWriter(transport, self, self.reader, asyncio.get_running_loop())

    def connection_lost(self, error: Exception | None) -> None:
        drop_tracebacks(error)
        super().connection_lost(error)

    def close(self) -> None:
        if self.writer:
            close_without_waiting(self.writer)
        self.writer = None  # it refers to this object
        drop_tracebacks(self.reader.exception())


class Acceptor:
    """Listens, calls `serve` for each connection, then closes it. With `tls`, all connections must use it.

    A connection is unidentified until this server has verified its certificate or its sender. Unidentified connections
    must not take the file descriptors and memory that the disk and the other servers need, nor block a server that
    reconnects.
    """

    def __init__(
        self,
        serve: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]],
        tls: RenewingContext | None,
        listener: type[Listener],
    ) -> None:
        self._serve = serve
        self._tls = tls
        self._handshake_log = HandshakeLog("peer")
        self._strangers = StrangerBudget(MAX_STRANGER_BYTES)
        self._listener = listener(self._accept, "cannot accept connections from other servers")
        self.start = self._listener.start
        self._open: dict[asyncio.Task[None], Stranger] = {}  # ordered, so that simulations repeat
        self._unidentified: dict[asyncio.Task[None], str] = {}  # the remote host of each, the oldest first

    async def listen(self, addresses: Iterable[Address]) -> list[Address]:
        """Listen at these addresses; connections wait until `start`.

        Return the addresses, with the ports chosen for 0. Raises OSError.
        """
        for address in addresses:
            await self._listener.bind(*address)
        return self._listener.addresses

    def identify(self, task: Any) -> None:
        self._unidentified.pop(task, None)
        if stranger := self._open.get(task):
            stranger.release()

    async def close(self) -> None:
        self._listener.close()
        await asyncio.sleep(0)  # a task that is cancelled before it starts does not close its connection
        tasks = list(self._open)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _accept(self, connected: socket.socket, remote: Address) -> None:
        if len(self._unidentified) >= max_unidentified():
            oldest = oldest_of_busiest_host(self._unidentified)
            del self._unidentified[oldest]
            asyncio.get_running_loop().call_soon(oldest.cancel)  # it closes its connection only once it has started
        stranger = Stranger(self._strangers, connected, remote[0])
        task = asyncio.get_running_loop().create_task(self._handle(stranger, remote))
        self._open[task] = stranger
        self._unidentified[task] = remote[0]
        for done in (report_failure, self.identify, self._open.pop):
            task.add_done_callback(done)

    async def _handle(self, stranger: Stranger, remote: Address) -> None:
        stream = IncomingStream()
        timeout = protocol.HANDSHAKE_TIMEOUT_S if self._tls else None
        try:
            await attach(stream, stranger, self._tls, timeout)
            assert stream.writer is not None
            if stream.writer.get_extra_info("peercert"):
                self.identify(asyncio.current_task())
            with suppress(OSError):
                await self._serve(stream.reader, stream.writer)
        except OSError as error:
            self._handshake_log.log_failure(remote, error)
            drop_tracebacks(error)
        finally:
            if stream.writer is None:  # otherwise the event loop still watches the socket, and closes it
                stranger.connected.close()
            stream.close()


class TcpTransport:
    """Sends and receives messages over TCP. With `tls`, all incoming connections must use it.

    Each server has at most one incoming connection for messages and one for a snapshot.
    """

    driver: Receiver
    membership_view: MembershipView

    def __init__(
        self,
        dialer: Dialer,
        directory: DataDir,
        tls: RenewingContext | None = None,
        listener: type[Listener] = Listener,
    ) -> None:
        self._dialer = dialer
        self._directory = directory
        self._names = dialer.names
        self._acceptor = Acceptor(self.serve, tls, listener)
        self.listen = self._acceptor.listen
        self.expiry = ExpiryMonitor("peer", tls, dialer.tls)
        self.client_urls: dict[int, tuple[str, ...]] = {}
        self._links: dict[int, Link] = {}  # one for each of the dialer's peers: see `_connect`
        # At most one for each peer; the core repeats no snapshot while it runs.
        self._snapshot_tasks: dict[int, asyncio.Task[None]] = {}
        self._snapshot_receiver = SnapshotReceiver(directory)
        self._asked: dict[int, asyncio.Future[float | None]] = {}  # the open questions, by their tokens
        self._incoming: dict[tuple[int, str], asyncio.Task[None]] = {}
        """The task that reads each incoming connection, by sender and purpose ("messages" or "snapshot")."""
        # One for each known server, and one for all unknown ones: a flood must not hide another server's warnings.
        self._warn_refused = defaultdict[int | None, RateLimitedWarning](
            lambda: RateLimitedWarning("refused a connection")
        )
        self._warn_invalid = defaultdict[int, RateLimitedWarning](
            lambda: RateLimitedWarning("a server has sent an invalid message; its connection is closed")
        )

    def start(self, driver: Receiver) -> None:
        self.driver = driver
        self._dialer.distrusted = driver.distrusted
        self._dialer.removed = driver.on_removed
        self._dialer.fail = driver.fail
        self._dialer.applied_cluster_id = lambda: AppliedClusterId(
            driver.replica.cluster_id, driver.replica.awaits_cluster_id
        )
        self._acceptor.start()
        self.expiry.start()

    def set_membership_view(self, view: MembershipView) -> None:
        self.membership_view = view
        self._dialer.set_membership_view(view)
        self._connect()

    def _connect(self) -> None:
        """Connect to new members, and end the connections of removed ones."""
        peers = self._dialer.peers
        for gone in self._links.keys() - peers.keys():
            self._disconnect(gone)
        for peer in peers.keys() - self._links.keys():
            self._links[peer] = Link(self._dialer, peer, self.driver.connected)

    def _disconnect(self, peer: int) -> None:
        self._links.pop(peer).task.cancel()
        self.client_urls.pop(peer, None)
        if peer in self._snapshot_tasks:
            self._snapshot_tasks[peer].cancel()
        for (sender, _), task in self._incoming.items():
            if sender == peer:
                task.cancel()

    @property
    def guests(self) -> Collection[int]:
        return self._dialer.guests

    def forget_guest(self, guest: int) -> None:
        url = self._dialer.guests[guest].peer_urls[0]
        logger.info("forgot a server that was admitted at an unknown address", peer=self._names[guest], url=url)
        self._dialer.forget_guest(guest)
        self._disconnect(guest)
        self._connect()

    def refuse(self, sender: int, reason: str) -> None:
        self._warn_invalid[sender](peer=self._names[sender], reason=reason)
        task = self._incoming.get((sender, "messages"))
        if task:
            task.cancel()

    def is_connected(self, peer: int) -> bool:
        return (peer, "messages") in self._incoming

    async def close(self) -> None:
        self.expiry.stop()
        await self._acceptor.close()  # first, because an admission adds a link
        tasks = [*self._snapshot_tasks.values(), *(link.task for link in self._links.values())]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        self._dialer.resolver.close()

    # Sending

    def send(self, to: int, message: Message, clock: int) -> None:
        if to not in self._links:  # it was removed
            return
        if not isinstance(message, InstallSnapshot):
            self._links[to].send(clock, message)
        elif to not in self._snapshot_tasks:
            task = asyncio.get_running_loop().create_task(self._send_snapshot(to, message, clock))
            self._snapshot_tasks[to] = task
            task.add_done_callback(lambda _: self._snapshot_tasks.pop(to))

    def accepts_report(self, to: int) -> bool:
        return to in self._links and self._links[to].has_capacity and self._dialer.answers[to].accepts_reports

    def send_report(self, to: int, report: ReplicaReport) -> None:
        self._links[to].send(0, report)

    def snapshots_in_flight(self) -> tuple[int, ...]:
        return tuple(sorted(self._snapshot_tasks))

    async def _send_snapshot(self, to: int, message: InstallSnapshot, clock: int) -> None:
        name = message.snapshot.content
        try:
            reader, writer = await self._dialer.dial(to, snapshot=name)
        except protocol.NO_CONNECTION:
            # Meanwhile, the follower gets heartbeats. Otherwise each of them would be replaced by another attempt.
            await asyncio.sleep(self.driver.timing.election_timeout / 2)
            return
        try:
            with closing(writer):
                chunks = await to_thread(self._directory.read_snapshot, name)
                last = protocol.ClockedMessage(clock, message)
                await send_snapshot(chunks, last, reader, writer, lambda: self._on_chunk_acknowledged(to))
        except (OSError, EOFError, protocol.PeerError, DiskError) as error:
            logger.warning("failed to send a snapshot", to=self._names[to], error=str(error) or type(error).__name__)
            if isinstance(error, DiskError):
                self.driver.on_damaged_snapshot(name)
            await asyncio.sleep(MAX_RETRY_DELAY_S)
        else:
            logger.info("sent a snapshot", to=self._names[to], index=message.snapshot.last_included_index)
            await asyncio.sleep(MIN_RETRY_DELAY_S)  # an earlier version closes the connection before it responds

    def _on_chunk_acknowledged(self, to: int) -> None:
        if self._directory.divergence:
            raise protocol.PeerError("this server has diverged since the transfer began")
        self.driver.heard_from(to)

    async def ask(self, to: int, question: int) -> float | None:
        """Return a server's `answer` to a question; None if it has none, or does not respond."""
        link = self._links.get(to)
        if not (link and link.has_capacity and self._dialer.answers[to].accepts_questions):
            return await self._ask_seconds(to, protocol.HANDSHAKE_TIMEOUT_S, question=question)
        token = self._dialer.new_token()
        self._asked[token] = asyncio.get_running_loop().create_future()
        try:
            link.send(0, protocol.Question(token, question))
            await asyncio.wait([self._asked[token]], timeout=self.driver.timing.election_timeout)  # it may be lost
            return self._asked[token].result() if self._asked[token].done() else None
        finally:
            del self._asked[token]

    async def measure_read(self, to: int) -> float | None:
        """Ask a peer how many seconds a linearizable read takes there. Return None if it does not answer in time."""
        timeout_s = 2 * MAX_READ_ELECTION_TIMEOUTS * self.driver.timing.election_timeout  # half of it to connect
        # The receiver looks at `measures_read` only in a handshake that asks a question.
        return await self._ask_seconds(to, timeout_s, measures_read=True, question=0)

    async def _ask_seconds(self, to: int, timeout_s: float, **purpose: Any) -> float | None:
        try:
            async with asyncio.timeout(timeout_s):
                reader, writer = await self._dialer.dial(to, **purpose)
                with closing(writer):
                    encoded = await protocol.read_frame(reader, max_bytes=protocol.MAX_HANDSHAKE_BYTES)
            return protocol.decode_seconds(encoded)
        except protocol.NO_CONNECTION:
            return None

    # Receiving

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Identify the server that has connected, then receive until the connection ends."""
        try:
            detect_broken_network(writer)
            handshake = await self._identify(reader, writer)
            if handshake is None or handshake.token_to_confirm is not None or handshake.is_first_start:
                return
            if handshake.question is not None:
                driver = self.driver
                seconds = await driver.measure_read() if handshake.measures_read else driver.answer(handshake.question)
                protocol.write_frame(writer, ENCODER.encode(seconds))
                await writer.drain()
            elif handshake.snapshot is not None:
                with self._replace_connection(handshake.sender, "snapshot"):
                    await self._receive_snapshot(handshake.sender, handshake.snapshot, reader, writer)
            else:
                with self._replace_connection(handshake.sender, "messages"):
                    await self._receive_messages(handshake.sender, reader)
        except (DiskError, StateMachineError) as error:
            self.driver.fail(error)  # otherwise, this server would refuse all connections until its next write
        except (OSError, EOFError, TimeoutError) as error:
            logger.debug("a connection ended", error=str(error) or type(error).__name__)

    @contextmanager
    def _replace_connection(self, sender: int, purpose: str) -> Iterator[None]:
        """End the server's earlier connection for the same purpose: the server has given it up."""
        task = asyncio.current_task()
        assert task is not None
        earlier = self._incoming.get((sender, purpose))
        if earlier:
            earlier.cancel()
        self._incoming[sender, purpose] = task
        self._acceptor.identify(task)
        try:
            yield
        finally:
            if self._incoming.get((sender, purpose)) is task:
                del self._incoming[sender, purpose]

    async def _identify(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> protocol.Handshake | None:
        """Answer a handshake; return it if the connection is accepted."""
        sender = None
        proof = None
        remote = writer.get_extra_info("peername")  # uvloop may raise once the connection has ended
        async with asyncio.timeout(protocol.HANDSHAKE_TIMEOUT_S):
            try:
                encoded = await protocol.read_frame(reader, max_bytes=protocol.MAX_HANDSHAKE_BYTES)
            except protocol.FrameError:
                self._log_refusal(None, remote, NOT_A_HANDSHAKE)
                return None
            try:
                with suppress(MalformedInputError):
                    sender = protocol.decode_version(encoded).sender
                handshake = protocol.read_handshake(encoded, self._names)
                certificate = writer.get_extra_info("peercert")
                if handshake.challenge is not None:
                    proof = admission.proof_for(handshake, await self._directory.publish_incarnation_ids())
                answer = await self._answer(handshake, certificate, has_met=proof is not None)
                answer = replace(answer, expires_in_s=seconds_until_expiry(writer))
            except protocol.PeerError as error:
                answer = protocol.refusal_of(error)
                self._log_refusal(sender, remote, str(error))
            protocol.write_frame(writer, ENCODER.encode(replace(answer, proof=proof)))
            await writer.drain()
        return None if answer.refusal else handshake

    def _log_refusal(self, sender: int | None, remote: Address | None, reason: str) -> None:
        if sender in self._names:
            self._warn_refused[sender](remote, peer=self._names[sender], reason=reason)
        else:
            self._warn_refused[None](remote, peer="unknown", reason=reason)

    async def _answer(self, handshake: protocol.Handshake, certificate: Any, has_met: bool) -> protocol.HandshakeAnswer:
        """Return the answer to a handshake that is accepted. Raises PeerError, with the reason, for others.

        `has_met` is whether the sender has shown that it knows an incarnation id of this server.
        """
        own = self._dialer.own
        if handshake.joins_at is not None:
            if await self.driver.measure_read() is None:
                raise protocol.PeerError(f"{own.me.name} does not reach a quorum")
            identity = admission.admit_joiner(
                handshake.joins_at, self._dialer.own, self.membership_view, self._seen_servers()
            )
            return protocol.HandshakeAnswer(admission=identity)
        initial_member = handshake.initial_member
        if initial_member:
            admission.require_new_initial_member(
                initial_member, handshake.cluster_id, own, self.membership_view, self._seen_servers()
            )
            return protocol.HandshakeAnswer()
        admission.require_same_cluster(handshake, own, self.membership_view)
        if handshake.token_to_confirm is not None:
            self._dialer.require_dialing(handshake.sender, handshake.token_to_confirm)
            return protocol.HandshakeAnswer()
        if not has_met:
            self._require_possible_peer(handshake)
        if handshake.snapshot is not None and (self._snapshot_receiver.is_loading or self.driver.is_restoring):
            raise protocol.PeerError(f"{own.me.name} is still loading a snapshot")
        sender = with_certified_urls(self._expected_sender(handshake, has_met), certificate)
        if handshake.question is None:  # the answers to questions are not secret
            await self._admit(sender, handshake)
        return protocol.HandshakeAnswer(accepts_reports=True, accepts_questions=True)

    def _require_possible_peer(self, handshake: protocol.Handshake) -> None:
        """Raise PeerError if a sender that knows none of our incarnation ids evidently belongs to another cluster."""
        own = self._dialer.own
        if handshake.challenge is not None:
            sender = admission.sender_name(handshake, self.membership_view)
            raise protocol.PeerError(
                f"{sender} has seen {own.me.name} with another data directory, or with a newer state of this one:"
                " they belong to different clusters, or one has lost votes or entries"
            )
        # If we have met the sender before, its incarnation ids will tell.
        if self._directory.incarnation_id_of(handshake.sender) is None:
            admission.require_same_kind_of_id(handshake, own, self._dialer.applied_cluster_id().is_awaited)

    def _seen_servers(self) -> frozenset[int]:
        return self._directory.seen_peers.union(self.driver.replica.sessions)

    def _expected_sender(self, handshake: protocol.Handshake, has_met: bool) -> Member:
        admits_guest = self.driver.is_leaderless and admission.may_be_guest(handshake, self._dialer.own, has_met)
        return admission.expected_sender(handshake, self._dialer.peers.get(handshake.sender), admits_guest)

    async def _admit(self, sender: Member, handshake: protocol.Handshake) -> None:
        """Raise PeerError, with the reason, unless the connection is the sender's, and its data directory is intact."""
        url = await self._dialer.confirm(sender, handshake.token)
        name = admission.name_of(sender)
        me = self._dialer.own.me.name
        # Recording an unknown guest's incarnation ids would lock out the real member with its number permanently.
        is_unknown_guest = (
            not self._dialer.is_known_at(sender.number, url)
            and self._directory.incarnation_id_of(sender.number) is None
        )
        if not (is_unknown_guest or await self._directory.accept_peer(sender.number, handshake.incarnation_ids)):
            raise protocol.DistrustedError(  # the directory of this server may also be the old copy
                f"{me} has seen {name} with another data directory, or with a newer state of this one: {name} or {me}"
                " has an old data directory, and has lost votes or entries. Stop that server, and restore its directory"
                " or replace the server"
            )
        if sender.number in self._dialer.distrusted_by:  # messages would go in one direction only
            raise protocol.PeerError(
                f"{name} does not trust the data directory of {me}, so {me} does not listen to {name}"
            )
        admission.require_same_cluster(
            handshake, self._dialer.own, self.membership_view
        )  # it may have been removed meanwhile
        self._use_url(sender, url)
        self.client_urls[sender.number] = handshake.client_urls

    def _use_url(self, sender: Member, url: str) -> None:
        """Adopt the URL at which a peer confirmed its connection. Refuse an unknown URL if there is a leader now."""
        dialer = self._dialer
        known = dialer.peers.get(sender.number)
        if known is None or url not in known.peer_urls:
            name = admission.name_of(sender)
            if not self.driver.is_leaderless:  # the confirmation has taken time
                raise protocol.PeerError(f"{name} is not known at {url}")
            logger.warning("admitted a server at an unknown address, because there is no leader", peer=name, url=url)
        if sender.number in dialer.guests and url not in dialer.guests[sender.number].peer_urls:
            self.forget_guest(sender.number)
        dialer.found_at(sender, url)
        for oldest in list(dialer.guests)[:-MAX_GUESTS]:
            self.forget_guest(oldest)
        self._connect()

    async def _receive_messages(self, sender: int, reader: asyncio.StreamReader) -> None:
        try:
            while sender not in self._dialer.distrusted_by:
                encoded = await protocol.read_frame(reader, lambda: self.driver.heard_from(sender))
                self._dispatch(sender, protocol.decode_message(encoded))
                if not self.driver.has_capacity:
                    await self._wait_for_capacity(sender)
        except MalformedInputError as error:
            self._warn_invalid[sender](peer=self._names[sender], reason=str(error))
        finally:
            if self._incoming.get((sender, "messages")) is asyncio.current_task():
                self.driver.disconnected(sender)

    def _dispatch(self, sender: int, received: protocol.ClockedMessage) -> None:
        match message := received.message:
            case InstallSnapshot():
                raise MalformedInputError("InstallSnapshot came without its snapshot")
            case ReplicaReport():
                self.driver.receive_report(sender, message)
            case protocol.Question():
                if link := self._links.get(sender):
                    link.send(0, protocol.Reply(message.token, self.driver.answer(message.question)))
            case protocol.Reply():
                if message.token in self._asked and not self._asked[message.token].done():
                    self._asked[message.token].set_result(message.seconds)
            case _:
                self.driver.receive(sender, message, received.clock)

    async def _wait_for_capacity(self, sender: int) -> None:
        """Stop reading a connection while the driver is busy. TCP fills up, and then the sender drops messages."""
        delay_s = MIN_CAPACITY_WAIT_S
        while not self.driver.has_capacity:
            await asyncio.sleep(delay_s)
            # A long silence is this server's own doing. A short wait must not count as a sign of life, or any message
            # of a deposed leader, even a request for a pre-vote, would restart the election timer.
            if delay_s == MIN_RETRY_DELAY_S:
                self.driver.heard_from(sender)
            delay_s = min(2 * delay_s, MIN_RETRY_DELAY_S)

    async def _receive_snapshot(
        self, sender: int, name: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        try:
            await self._snapshot_receiver.receive(sender, name, reader, writer, self.driver)
        except MalformedInputError as error:
            self._warn_invalid[sender](peer=self._names[sender], reason=str(error))
            protocol.write_frame(writer, str(error).encode()[: protocol.MAX_HANDSHAKE_BYTES])


def with_certified_urls(sender: Member, certificate: Any) -> Member:
    """Return `sender` with only the URLs that its certificate permits. Raises PeerError if no URL is left."""
    urls = []
    refusal = protocol.PeerError(f"{admission.name_of(sender)} has no valid peer URL")
    for url in valid_urls(sender):
        try:
            require_certificate_for(certificate, admission.name_of(sender), parse_url("URL", url).host)
            urls.append(url)
        except protocol.PeerError as error:
            refusal = error
    if not urls:
        raise refusal
    return replace(sender, peer_urls=tuple(urls))
