"""Answer the handshakes of incoming connections.

A handshake names the cluster and both servers. With TLS, the certificate must be for the named server or its host. With
or without TLS, the receiver then asks the named server, at its configured address, to confirm the connection, so an
attacker who reaches the peer port cannot impersonate a server without controlling its address.
`raftserver.node.transport.admission` defines the conditions, including an exception for servers without a leader.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from raftimpl.core.types import MalformedInputError
from raftserver.common.codec import ENCODER
from raftserver.common.net.error_logging import RateLimitedWarning
from raftserver.common.net.listener import Address
from raftserver.common.net.tls import seconds_until_expiry
from raftserver.node.configuration import parse_url
from raftserver.node.driver.interfaces import Receiver
from raftserver.node.membership import MembershipView
from raftserver.node.records import Member
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.transport import admission, protocol
from raftserver.node.transport.dialer import Dialer, valid_urls
from raftserver.node.transport.snapshot_transfer import SnapshotReceiver
from raftserver.node.transport.tls import require_certificate_for

NOT_A_HANDSHAKE = "not a handshake: the other side is not a raftproof server, or uses TLS where none is expected"


class HandshakeResponder:
    """Decides whether to accept each incoming connection, and tells its sender.

    `on_admitted` is called with a peer, the URL at which it has confirmed its connection, and its client URLs. It may
    still refuse the connection by raising PeerError.
    """

    driver: Receiver
    membership_view: MembershipView

    def __init__(
        self,
        dialer: Dialer,
        directory: DataDir,
        snapshots: SnapshotReceiver,
        on_admitted: Callable[[Member, str, tuple[str, ...]], None],
    ) -> None:
        self._dialer = dialer
        self._directory = directory
        self._snapshots = snapshots
        self._on_admitted = on_admitted
        self._names = dialer.names
        # One for each known server, and one for all unknown ones: a flood must not hide another server's warnings.
        self._warn_refused = defaultdict[int | None, RateLimitedWarning](
            lambda: RateLimitedWarning("refused a connection")
        )

    async def respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> protocol.Handshake | None:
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
            admission.require_same_rules_at_first_start(handshake, own)
            return protocol.HandshakeAnswer(admission=identity)
        initial_member = handshake.initial_member
        if initial_member:
            admission.require_new_initial_member(
                initial_member, handshake.cluster_id, own, self.membership_view, self._seen_servers()
            )
            if handshake.cluster_id == own.cluster_id:
                admission.require_same_rules_at_first_start(handshake, own)
            return protocol.HandshakeAnswer()
        admission.require_same_cluster(handshake, own, self.membership_view)
        if handshake.token_to_confirm is not None:
            self._dialer.require_dialing(handshake.sender, handshake.token_to_confirm)
            return protocol.HandshakeAnswer()
        if not has_met:
            self._require_possible_peer(handshake)
        if handshake.snapshot is not None and (self._snapshots.is_loading or self.driver.is_restoring):
            raise protocol.PeerError(f"{own.me.name} is still loading a snapshot")
        sender = with_certified_urls(self._expected_sender(handshake, has_met), certificate)
        if handshake.question is None:  # the answers to questions are not secret
            await self._admit(sender, handshake)
        return protocol.HandshakeAnswer()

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
        # The sender may have been removed meanwhile.
        admission.require_same_cluster(handshake, self._dialer.own, self.membership_view)
        self._on_admitted(sender, url, handshake.client_urls)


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
