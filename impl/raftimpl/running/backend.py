"""A node as the backend of the etcd API (`raftimpl.etcd.backend`). Translates etcd's member ids to server numbers."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from raftimpl.core.types import Membership, Role
from raftimpl.etcd.backend import Measurements
from raftimpl.running.configuration import ConfigurationError, ServerConfiguration, id_of, url_of
from raftimpl.running.node import Node
from raftimpl.store import errors
from raftimpl.store.checks import added_bytes
from raftimpl.store.errors import RequestError
from raftimpl.store.requests import Alarm, Member, Response, Write
from raftimpl.store.store import Store
from raftspec.quorum import majority

DEFAULT_QUOTA_BYTES = 2 * 2**30
"""As in etcd."""

READY_PART = 0.9
"""A learner may be promoted if it has this part of the leader's log, as in etcd."""


class NodeBackend:
    """The backend of one server. `client_urls` are the URLs that other servers have announced for their clients.

    `ask_ttl` asks another server for the remaining seconds of a lease; None if it does not answer or is not the leader.
    `is_connected` tells whether another server is connected to this one. They identify servers by number.
    """

    def __init__(
        self,
        configuration: ServerConfiguration,
        node: Node,
        client_urls: Mapping[int, Sequence[str]],
        ask_ttl: Callable[[int, int], Awaitable[float | None]],
        is_connected: Callable[[int], bool] = lambda _: True,
    ) -> None:
        self.cluster_id = configuration.members.cluster_id
        self.member_id = configuration.me.id
        self._configuration, self._node, self._client_urls = configuration, node, client_urls
        self._ask_ttl, self._is_connected = ask_ttl, is_connected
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
                        seconds = await self._ask_ttl(leader, lease)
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
        known = None if leader is None else self._node.members().get(leader)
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
        return self._node.state.id not in self._node.raft.configuration(self._node.state).voters

    def members(self) -> tuple[Member, ...]:
        return tuple(sorted(self._node.members().values(), key=lambda member: member.id))

    def client_urls(self, member: Member) -> Sequence[str]:
        if member.id == self.member_id:
            return tuple(map(str, self._configuration.client_urls))
        return self._client_urls.get(member.number, ())

    async def add_member(self, peer_urls: tuple[str, ...], is_learner: bool) -> Member:
        """Add a member under a new number; try again if another member gets that number first."""
        require_valid(peer_urls)
        member_id = id_of(*sorted(peer_urls), str(time.time_ns()))
        while True:
            self._require_quorum_after_addition(is_learner)
            self._require_unused(peer_urls, None)
            if is_learner and any(member.is_learner for member in self.members()):
                raise errors.too_many_learners()
            number = self._node.raft.number_of_ids(self._node.raft.configuration(self._node.state))
            member = Member(number, member_id, "", peer_urls, is_learner)
            await self._node.change_member(member, Membership.LEARNER)
            if self._node.members().get(number) == member:
                return member

    async def remove_member(self, member: int) -> None:
        removed = self._member(member)
        self._require_quorum_after_removal(removed)
        await self._node.change_member(removed, Membership.REMOVED)

    async def update_member(self, member: int, peer_urls: tuple[str, ...]) -> None:
        require_valid(peer_urls)
        self._require_unused(peer_urls, member)
        await self._update(member, peer_urls=peer_urls)

    async def promote_member(self, member: int) -> None:
        """Make a learner a voter as soon as it has caught up, which the leader knows."""
        learner, state = self._member(member), self._node.state
        match = state.match_index[learner.number] if state.role is Role.LEADER else state.log.last_index
        if not learner.name or match < READY_PART * state.log.last_index:
            raise errors.learner_not_ready()
        if not learner.is_learner:
            raise errors.member_not_learner()
        await self._update(member, is_learner=False)

    async def announce_name(self) -> None:
        """Tell the other members this server's name once it has joined, as etcd does."""
        me = self._configuration.me
        while me.number >= self._configuration.members.founders:
            if me.number in self._node.machine.members:
                with suppress(RequestError):
                    await self._update(me.id, name=me.name)
                    return
            await asyncio.sleep(self._configuration.timing.heartbeat_interval)

    async def _update(self, member: int, **values: Any) -> None:
        """Change the data of a member; try again if another change comes first."""
        while (known := self._member(member)) != (updated := replace(known, **values)):
            await self._node.change_member(updated, Membership.LEARNER)  # a voter remains one

    def _member(self, member: int) -> Member:
        for known in self.members():
            if known.id == member:
                return known
        raise errors.member_not_found()

    def _require_unused(self, peer_urls: tuple[str, ...], by: int | None) -> None:
        """Raise RequestError if a member other than `by` has one of these URLs."""
        if any(set(member.peer_urls) & set(peer_urls) for member in self.members() if member.id != by):
            raise errors.peer_url_exists()

    # Changes that could cost the quorum are refused, as by etcd's --strict-reconfig-check

    def _require_quorum_after_addition(self, is_learner: bool) -> None:
        voters = [member for member in self.members() if not member.is_learner]
        started = sum(bool(member.name) for member in voters)
        if not self._configuration.options.strict_reconfig_check:
            return
        if not is_learner and not started == len(voters) == 1 and started < majority(len(voters) + 1):
            raise errors.not_enough_started()
        if len(voters) > 1 and self._connected(voters) < majority(len(voters) + 1):
            raise errors.unhealthy()

    def _require_quorum_after_removal(self, removed: Member) -> None:
        voters = [member for member in self.members() if not member.is_learner]
        left = [member for member in voters if member != removed]
        if removed.is_learner or not self._configuration.options.strict_reconfig_check:
            return
        if sum(bool(member.name) for member in left) < majority(max(1, len(left))):
            raise errors.not_enough_started()
        if self._connected([removed]) and self._connected(voters) - 1 < majority(len(left)):
            raise errors.unhealthy()

    def _connected(self, members: Iterable[Member]) -> int:
        """Return how many of these members are this server, or connected to it."""
        return sum(member.id == self.member_id or self._is_connected(member.number) for member in members)


def require_valid(peer_urls: tuple[str, ...]) -> None:
    try:
        for url in peer_urls:
            url_of("peer-urls", url)
    except ConfigurationError:
        raise errors.invalid_member_urls() from None
    if not peer_urls:
        raise errors.invalid_member_urls()
