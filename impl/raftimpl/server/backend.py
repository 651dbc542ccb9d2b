"""A node as the backend of the etcd API (`raftimpl.etcd.backend`). Translates etcd's member ids to server numbers."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress

from msgspec.structs import replace

from raftimpl.etcd.backend import Measurements
from raftimpl.server import membership
from raftimpl.server.config.options import ConfigurationError, ServerConfiguration, url_of
from raftimpl.server.logs import logger
from raftimpl.server.membership import Proposal, Roster
from raftimpl.server.node.node import Node
from raftimpl.server.transport.tcp import TcpTransport
from raftimpl.store import errors
from raftimpl.store.checks import added_bytes
from raftimpl.store.errors import RequestError
from raftimpl.store.requests import Alarm, LeaseKeepAlive, Member, Response, Write
from raftimpl.store.store import Store

DEFAULT_QUOTA_BYTES = 2 * 2**30
"""As in etcd."""


class NodeBackend:
    """The backend of one server."""

    def __init__(self, configuration: ServerConfiguration, node: Node, transport: TcpTransport) -> None:
        self.cluster_id = configuration.members.cluster_id
        self.member_id = configuration.me.id
        self._configuration = configuration
        self._node = node
        self._transport = transport
        self.confirm_read = node.confirm_read
        self.quota_bytes = configuration.options.quota_backend_bytes or DEFAULT_QUOTA_BYTES

    async def write(self, request: Write) -> Response:
        """Replicate a write. If it exceeds this server's quota, raise the alarm for the whole cluster instead."""
        added = added_bytes(request)
        if added and 0 < self.quota_bytes < self.store.size + added:
            if self.member_id not in self.store.alarms:
                await self._node.write(Alarm(self.member_id, is_active=True))
            raise errors.no_space()
        return await self._node.write(request)

    @property
    def store(self) -> Store:
        return self._node.machine.store

    async def move_leader(self, member: int) -> None:
        numbers = [known.number for known in self.members() if known.id == member and not known.is_learner]
        if not numbers:
            raise errors.bad_leader_transferee()
        await self._node.move_leader(numbers[0])

    async def wait_for_change(self, revision: int) -> None:
        while self.store.revision <= revision:
            await self._node.wait_for_change()

    async def remaining_ttl(self, lease: int) -> float:
        timing = self._configuration.timing
        try:
            async with asyncio.timeout(timing.request_timeout):
                while True:
                    leader = self._node.state.leader_id
                    if leader is None or leader == self._configuration.me.number:
                        seconds = self._node.remaining_ttl(lease)
                    else:
                        seconds = await self._transport.remaining_ttl(leader, lease)
                    if seconds is not None:
                        return seconds
                    await asyncio.sleep(timing.heartbeat_interval)
        except TimeoutError:
            raise errors.timed_out() from None

    @property
    def raft_term(self) -> int:
        return self._node.state.current_term

    @property
    def leader(self) -> int:
        leader = self._node.state.leader_id
        known = None if leader is None else self._node.roster.members.get(leader)
        return known.id if known else 0

    def measurements(self) -> Measurements:
        node = self._node
        return Measurements(
            last_index=node.state.log.last_index,
            leader_changes=node.leader_changes,
            proposals_committed=node.state.commit_index,
            proposals_applied=node.machine.applied_index,
            proposals_pending=node.pending,
            proposals_failed=node.failed_proposals,
            fsyncs=node.fsyncs,
        )

    # Members

    @property
    def is_learner(self) -> bool:
        return self._node.state.id not in self._node.roster.configuration.voters

    def members(self) -> tuple[Member, ...]:
        return self._node.roster.listed()

    def client_urls(self, member: Member) -> Sequence[str]:
        if member.id == self.member_id:
            return tuple(map(str, self._configuration.client_urls))
        return self._transport.client_urls.get(member.number, ())

    async def add_member(self, peer_urls: tuple[str, ...], is_learner: bool) -> Member:
        require_valid(peer_urls)
        id = self._node.random.randrange(1, 2**64)
        added = await self._change(lambda roster: membership.addition(roster, id, peer_urls, is_learner))
        return replace(added, is_learner=True)

    async def remove_member(self, member: int) -> None:
        await self._change(lambda roster: membership.removal(roster, member))

    async def update_member(self, member: int, peer_urls: tuple[str, ...]) -> None:
        require_valid(peer_urls)
        await self._change(lambda roster: membership.update(roster, member, peer_urls))

    async def promote_member(self, member: int) -> None:
        if member == self.member_id:
            read_s = await self._node.measure_read()
        else:
            await self.confirm_read()  # this server may not have applied the addition yet
            read_s = await self._transport.measure_read(self._node.roster.with_id(member).number)
        election_timeout_s = self._node.timing.election_timeout
        await self._change(lambda roster: membership.promotion(roster, member, read_s, election_timeout_s))

    async def publish_start(self) -> None:
        """Begin a session by a write without effect. It tells servers that never meet this one that it has run."""
        while self._node.state.id not in self._node.machine.sessions:
            with suppress(RequestError):
                await self.confirm_read()  # without a leader, the write would count as a failed proposal
                await self._node.write(LeaseKeepAlive(id=0))
            await asyncio.sleep(self._node.timing.heartbeat_interval)

    async def complete_join(self) -> None:
        """Publish the name of a new server. Then request its promotion, unless it was added to remain a learner."""
        me = self._configuration.me
        while True:
            published = self._node.machine.members.get(me.number)
            with suppress(RequestError):
                if published and published.name != me.name:
                    await self._change(lambda roster: membership.naming(roster, me.id, me.name))
                elif not self.is_learner:
                    return
                elif published and not published.is_learner:
                    await self.promote_member(me.id)
                    logger.info("this server has caught up, and is a voter now")
            await asyncio.sleep(self._node.timing.heartbeat_interval)

    async def _change(self, decide: Callable[[Roster], Proposal]) -> Member:
        """Decide on a change, and commit it; decide again if another change comes first. Return the changed member.

        Raises RequestError. After a timeout the change may still take effect, after a refusal it never does.
        """
        try:
            async with asyncio.timeout(self._node.timing.request_timeout):
                while True:
                    await self.confirm_read()
                    roster = self._node.roster
                    proposal = decide(roster)
                    if self._configuration.options.strict_reconfig_check:
                        connected = {roster.me, *filter(self._transport.is_connected, roster.members)}
                        membership.require_quorum_after(roster, proposal, connected)
                    if await self._node.change_member(proposal):
                        return proposal.member
        except TimeoutError:
            raise errors.timed_out() from None


def require_valid(peer_urls: tuple[str, ...]) -> None:
    try:
        for url in peer_urls:
            url_of("peer-urls", url)
    except ConfigurationError:
        raise errors.invalid_member_urls() from None
    if not peer_urls:
        raise errors.invalid_member_urls()
