"""Outgoing connections from this server to its peers."""

import asyncio
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from math import inf
from random import Random, SystemRandom
from time import time
from typing import Any, NamedTuple

from msgspec.structs import replace

from raftimpl.core.flow import WINDOW
from raftimpl.core.raft import MAX_APPEND_BYTES
from raftimpl.core.types import Message
from raftserver.common.codec import ENCODER
from raftserver.common.json_logging import logger
from raftserver.common.net.error_logging import RateLimitedWarning, report
from raftserver.common.net.sockets import Resolver, open_connection
from raftserver.common.net.tls import (
    RenewingContext,
    close_without_waiting,
    describe_error,
    drop_tracebacks,
    seconds_until_expiry,
)
from raftserver.node.configuration import parse_url
from raftserver.node.errors import ConfigurationError, DiskError
from raftserver.node.membership import MembershipView
from raftserver.node.records import Member, ReplicaReport
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.storage.identity import Members
from raftserver.node.transport import protocol
from raftserver.node.transport.admission import name_of

MAX_RETRY_DELAY_S = 1.0
MIN_RETRY_DELAY_S = 0.05

NO_INCARNATIONS = (0,)
"""Dummy incarnation ids for handshakes with unverified hosts, which could use the real ids to impersonate us."""

MIN_RENEWAL_WAIT_S = 0.25
"""The shortest time before a connection is replaced because its certificates are about to expire."""

MAX_BUFFERED_BYTES = 2 * WINDOW * MAX_APPEND_BYTES
"""The most bytes queued for one peer before messages are dropped. Flow control keeps log entries below this limit."""

TCP_OPTIONS = {
    "TCP_KEEPIDLE": 2,
    "TCP_KEEPALIVE": 2,  # the same on macOS
    "TCP_KEEPINTVL": 1,
    "TCP_KEEPCNT": 3,
    "TCP_USER_TIMEOUT": 5_000,  # milliseconds for unacknowledged data; only on Linux
}
"""Socket options, where supported, that detect a broken network within seconds instead of TCP's usual minutes."""


def detect_broken_network(writer: asyncio.StreamWriter) -> None:
    """Configure a connection to close soon after a network failure. Raises OSError if it is already closed."""
    connection: socket.socket | None = writer.get_extra_info("socket")
    if connection is None or writer.is_closing():
        raise ConnectionResetError("the connection has ended")
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in TCP_OPTIONS.items():
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


class AppliedClusterId(NamedTuple):
    """The unique cluster id in a server's replica.

    If there is no id, either it is still to come (`is_awaited`), or an earlier version bootstrapped the cluster.
    """

    id: int | None = None
    is_awaited: bool = True


class Dialer:
    """Connects the server with the identity `own` to the contacts in its membership view, and to guests.

    A guest is a server that was admitted at a URL which the membership view lacks (see
    `raftserver.node.transport.admission`).

    `client_urls` are this server's URLs for clients. `given_urls` are the peer URLs in its options, by name; they are
    tried after those in the membership view, because all members may have moved. `distrusted` is called with
    `distrusted_by`: the servers that do not trust this data directory, and their reasons.
    """

    def __init__(
        self,
        own: Members,
        directory: DataDir,
        client_urls: tuple[str, ...],
        tls: RenewingContext | None = None,
        random: Random | None = None,
        given_urls: Mapping[str, tuple[str, ...]] | None = None,
    ) -> None:
        self.peers: dict[int, Member] = {}
        """The other servers by number, each with its valid URLs. The next connection attempt uses the first URL."""
        self.guests: dict[int, Member] = {}
        """The guests by number, the oldest first, each with the URL at which it was admitted."""
        self.names: dict[int, str] = {}
        """The names of all known servers by number, removed ones included."""
        self._own = own
        self._me = own.me  # as announced in handshakes: with the URLs at which others may know this server
        self._contacts: dict[int, Member] = {}  # the servers of the membership view; `peers` are these and the guests
        self._directory = directory
        self._client_urls = client_urls
        self._given_urls = given_urls or {}
        self.tls = tls
        self.resolver = Resolver()
        self._random = random or SystemRandom()
        self._dialing: dict[int, int] = {}  # token -> the server to connect to
        self.expires_at: dict[int, float] = {}
        """For each peer, the Unix time at which a certificate of its latest connection expires, or infinity."""
        self.distrusted_by: dict[int, str] = {}
        self.distrusted: Callable[[Mapping[int, str]], None] = lambda _: None
        self.removed: Callable[[], None] = lambda: None
        self.fail: Callable[[Exception], None] = lambda _: None
        """A callback that stops this server after an error in its data directory."""
        self.applied_cluster_id: Callable[[], AppliedClusterId] = AppliedClusterId
        """A callback that returns the replica's cluster id, which may be set after startup or by a snapshot."""

    @property
    def own(self) -> Members:
        """The identity of this server, with the unique id of its cluster if it knows that by now."""
        return replace(self._own, unique_id=self._own.unique_id or self.applied_cluster_id().id)

    def set_membership_view(self, view: MembershipView) -> None:
        """Use the contacts in a membership view. A guest becomes a regular peer once the view contains its URL."""
        contacts = view.contacts()
        listed = contacts.pop(self._own.number, self._own.me)
        self._me = replace(self._own.me, peer_urls=(*self._own.me.peer_urls[:1], *listed.peer_urls))
        before = self._contacts
        self._contacts = {
            number: replace(member, peer_urls=member.peer_urls + self._given_urls.get(member.name, ()))
            for number, member in contacts.items()
        }
        for number, guest in list(self.guests.items()):
            if number in view.configuration.removed or self.is_known_at(number, guest.peer_urls[0]):
                del self.guests[number]
        for number in (*self.peers, *self._contacts):
            if self._contacts.get(number) != before.get(number) or number in view.configuration.removed:
                self._update_peer(number)

    def is_known_at(self, number: int, url: str) -> bool:
        return number in self._contacts and url in self._contacts[number].peer_urls

    def _update_peer(self, number: int, *first_urls: str) -> None:
        records = [source[number] for source in (self.guests, self._contacts) if number in source]
        if not records:
            self.peers.pop(number, None)
            return
        member = replace(records[-1], peer_urls=(*first_urls, *(url for record in records for url in record.peer_urls)))
        self.names[number] = name_of(member)
        self.peers[number] = replace(member, peer_urls=valid_urls(member))

    def _handshake(self, to: int, incarnation_ids: tuple[int, ...], **fields: Any) -> protocol.Handshake:
        own = self._own
        fields |= {"generation": own.generation, "rules": own.rules}
        return protocol.Handshake(protocol.VERSION, own.cluster_id, own.number, to, incarnation_ids, **fields)

    def new_token(self) -> int:
        return self._random.getrandbits(63)

    async def dial(self, to: int, **purpose: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect to a server. `purpose` sets the `Handshake` fields that say what the connection is for.

        Raises the errors in NO_CONNECTION; PeerError if the server refuses.
        """
        peer = self.peers.get(to)
        if peer is None or not peer.peer_urls:
            raise protocol.PeerError(f"server {to} has no known address")
        try:
            incarnation_ids = await self._directory.publish_incarnation_ids()
        except DiskError as error:
            self.fail(error)
            raise
        token = self.new_token()
        incarnation_id = self._directory.incarnation_id_of(to)
        proof = None if incarnation_id is None else protocol.IncarnationProof(incarnation_id, token)
        handshake = self._handshake(
            to,
            incarnation_ids,
            client_urls=self._client_urls,
            token=token,
            member=self._me,
            unique_id=self.own.unique_id,
            awaits_id=self.applied_cluster_id().is_awaited,
            challenge=proof.challenge if proof else None,
            **purpose,
        )
        url, *other_urls = peer.peer_urls
        self._dialing[token] = to
        try:
            reader, writer, answer = await shake_hands(url, handshake, self.tls, self.resolver)
            if answer.refusal:
                close_without_waiting(writer)
            self._require_accepted(handshake, answer, is_verified=proof is not None and answer.proof == proof.response)
        except protocol.NO_CONNECTION:
            if self.peers.get(to) is peer:
                self.peers[to] = replace(peer, peer_urls=(*other_urls, url))  # the next attempt tries another URL
            raise
        finally:
            del self._dialing[token]
        self.expires_at[to] = time() + min(seconds_until_expiry(writer), answer.expires_in_s)
        return reader, writer

    def _require_accepted(
        self, handshake: protocol.Handshake, answer: protocol.HandshakeAnswer, is_verified: bool
    ) -> None:
        """Raise PeerError if a peer refused our handshake. Only a verified member's refusal can stop this server."""
        if handshake.question is None:  # otherwise, the directory is not checked
            self.distrusted_by.pop(handshake.to, None)
        if is_verified and answer.is_removed:
            self.removed()
        elif is_verified and answer.is_distrusted:
            self.distrusted_by[handshake.to] = answer.refusal
            self.distrusted(self.distrusted_by)
        if answer.refusal:
            raise protocol.PeerError(answer.refusal)

    async def confirm(self, sender: Member, token: int) -> str:
        """Return the first URL of a server at which it confirms that it is opening the connection with this token.

        All URLs are tried at once, because an old URL may not respond in time. Raises PeerError if none confirms.
        """
        question = self._handshake(sender.number, NO_INCARNATIONS, token_to_confirm=token)

        async def ask_in_time(url: str) -> protocol.HandshakeAnswer:
            with suppress(TimeoutError):  # the limit includes the name lookup, because the sender is waiting
                async with asyncio.timeout(protocol.CONFIRMATION_TIMEOUT_S):
                    return await ask(url, question, self.tls, self.resolver)
            return protocol.HandshakeAnswer("no answer in time")

        answers = {url: asyncio.create_task(ask_in_time(url)) for url in sender.peer_urls}
        reasons = []
        try:
            for url, answer in answers.items():
                refusal = (await answer).refusal
                if not refusal:
                    return url
                reasons.append(f"{name_of(sender)} at {url} does not confirm this connection: {refusal}")
        finally:
            for answer in answers.values():
                answer.cancel()
        raise protocol.PeerError("; ".join(reasons))

    def found_at(self, sender: Member, url: str) -> None:
        """Connect to an admitted server at the URL where it has confirmed its connection."""
        if not self.is_known_at(sender.number, url):
            self.guests[sender.number] = replace(sender, peer_urls=(url,))
        self._update_peer(sender.number, url)

    def forget_guest(self, number: int) -> None:
        del self.guests[number]
        self.distrusted_by.pop(number, None)
        self._update_peer(number)

    def require_dialing(self, to: int, token: int) -> None:
        """Raise PeerError unless this server is opening a connection to server `to` with this token."""
        if self._dialing.get(token) != to:
            raise protocol.PeerError(f"{self._own.me.name} has not opened this connection")


def valid_urls(member: Member) -> tuple[str, ...]:
    """Return the valid peer URLs of a member. Others are ignored, because a faulty server can add them."""
    valid = []
    for text in dict.fromkeys(member.peer_urls):
        with suppress(ConfigurationError):
            parse_url("URL", text)
            valid.append(text)
    return tuple(valid)


async def shake_hands(
    url: str, handshake: protocol.Handshake, tls: RenewingContext | None, resolver: Resolver
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter, protocol.HandshakeAnswer]:
    """Connect to a server, and return the connection with the answer. Raises the errors in NO_CONNECTION."""
    address = parse_url("URL", url)
    addresses = await resolver.addresses(address.host, address.port)  # a slow lookup must not shorten the handshake
    try:
        async with asyncio.timeout(protocol.HANDSHAKE_TIMEOUT_S):
            reader, writer = await open_connection(address.host, address.port, addresses, tls)
            try:
                with suppress(OSError):  # if the connection has ended, reading gives the reason, such as a TLS alert
                    detect_broken_network(writer)
                protocol.write_frame(writer, ENCODER.encode(handshake))
                encoded = await protocol.read_frame(reader, max_bytes=protocol.MAX_HANDSHAKE_BYTES)
                return reader, writer, protocol.decode_answer(encoded)
            except BaseException:
                close_without_waiting(writer)
                raise
    except protocol.NO_CONNECTION as error:
        drop_tracebacks(error)
        if not isinstance(error, (asyncio.IncompleteReadError, ConnectionResetError, BrokenPipeError)):
            raise
        raise ConnectionResetError(
            "the server closed the connection during the handshake: see its log, and check that both servers use TLS"
            " or neither does"
        ) from error


async def ask(
    url: str, question: protocol.Handshake, tls: RenewingContext | None, resolver: Resolver | None = None
) -> protocol.HandshakeAnswer:
    """Send a handshake, return the answer, and close the connection. Network errors are returned as refusals."""
    try:
        _, writer, answer = await shake_hands(url, question, tls, resolver or Resolver())
    except protocol.NO_CONNECTION as error:
        return protocol.HandshakeAnswer(describe_error(error) if str(error) else "no answer in time")
    close_without_waiting(writer)
    return answer


class Link:
    """A connection for messages to one server. It is opened again whenever it ends.

    With TLS, a connection ends when a certificate of either side expires, and a follower that loses the connection from
    its leader soon starts an election. So the link opens a replacement, which picks up renewed certificates, whenever
    half of the remaining time has passed. If that fails, the old connection stays in use.
    """

    def __init__(self, dialer: Dialer, peer: int, on_connected: Callable[[int], None]) -> None:
        self._on_connected = on_connected
        self._dialer = dialer
        self._peer = peer
        self._writer: asyncio.StreamWriter | None = None
        self._expires_at = inf
        self._warn = RateLimitedWarning("cannot connect to a server")
        self.task = asyncio.get_running_loop().create_task(self._keep_connected())

    @property
    def has_capacity(self) -> bool:
        return self._writer is not None and self._writer.transport.get_write_buffer_size() < MAX_BUFFERED_BYTES

    def send(self, clock: int, message: Message | ReplicaReport | protocol.Question | protocol.Reply) -> None:
        """Send a message, or drop it if there is no connection or the buffer is full."""
        if self._writer is not None and self.has_capacity:
            protocol.write_frame(self._writer, ENCODER.encode(protocol.ClockedMessage(clock, message)))

    async def _keep_connected(self) -> None:
        delay = MIN_RETRY_DELAY_S
        while member := self._dialer.peers.get(self._peer):
            try:
                if reader := await self._open(member):
                    logger.info("connected to a server", peer=name_of(member))
                    delay = MIN_RETRY_DELAY_S
                    while await self._wait_for_renewal(reader):
                        reader = await self._open(member) or reader
            except Exception as unexpected:  # without this task, the server would never be connected again
                report(unexpected)
            finally:
                self._close()
            await asyncio.sleep(delay)
            delay = min(2 * delay, MAX_RETRY_DELAY_S)

    async def _open(self, member: Member) -> asyncio.StreamReader | None:
        """Open a connection in place of the current one, and return its reader. Log a failure, and return None."""
        try:
            reader, writer = await self._dialer.dial(self._peer)
        except protocol.NO_CONNECTION as error:
            self._warn(peer=name_of(member), urls=sorted(member.peer_urls), error=describe_error(error))
            return None
        self._close()
        self._writer = writer
        self._expires_at = self._dialer.expires_at[self._peer]
        self._warn.reset()
        self._on_connected(self._peer)
        return reader

    async def _wait_for_renewal(self, reader: asyncio.StreamReader) -> bool:
        """Return True when the connection should be replaced, or False as soon as it ends."""
        wait_s = (self._expires_at - time()) / 2
        try:
            async with asyncio.timeout(wait_s if MIN_RENEWAL_WAIT_S < wait_s < inf else None):
                with suppress(OSError):
                    await reader.read(1)  # the other server sends nothing, so this waits for the end
        except TimeoutError:
            return True
        drop_tracebacks(reader.exception())
        return False

    def _close(self) -> None:
        if self._writer is not None:
            self._writer.close()
            self._writer = None
