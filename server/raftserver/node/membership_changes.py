"""Carry out membership changes, from request to commit. `raftserver.node.membership` decides which are allowed.

- A change is appended only if the members have not changed since it was validated, so that concurrent or delayed
  requests cannot bypass the checks.
- A learner is promoted only right after it has completed a linearizable read, which shows that it is alive and has all
  committed entries.
- While a future voter lags, the log grows by about a quarter of what the learner receives, so that it catches up under
  heavy writes. Each server may still propose one batch per election timeout, which can outpace a very slow learner.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from raftimpl.core.types import Change, JointChange, Membership
from raftimpl.features import Feature
from raftserver.common.json_logging import logger
from raftserver.node import membership
from raftserver.node.configuration import NodeConfiguration, parse_url
from raftserver.node.driver.driver import Driver
from raftserver.node.driver.pending_changes import request_for
from raftserver.node.errors import (
    ConfigurationError,
    DiskError,
    OutcomeUnknownError,
    Reason,
    RequestFailedError,
    RequestRefusedError,
)
from raftserver.node.membership import MembershipView, Proposal
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.transport.tcp import TcpTransport

NEEDED_TO_JOIN = (Feature.CHANGES, Feature.LEARNERS, Feature.FORWARDING)
"""A new member begins as a learner, and itself asks the leader to publish its name and to promote it."""

IN_SNAPSHOT = "this node has caught up through a snapshot, which does not tell whether it contains the change"


class MemberChanges:
    """Requests membership changes through one node. The async methods raise RequestFailedError."""

    def __init__(self, configuration: NodeConfiguration, driver: Driver, transport: TcpTransport) -> None:
        self._configuration = configuration
        self._driver = driver
        self._transport = transport

    async def commit[Decision: (Proposal, JointChange)](self, decide: Callable[[MembershipView], Decision]) -> Decision:
        """Commit and return the change that `decide` produces. If another change commits first, call `decide` again."""
        driver = self._driver
        driver.require_features(Feature.CHANGES)
        async with self._in_time():
            while True:
                await driver.confirm_read()  # a decision on an old view would only be dropped by the leader
                await self._end_of_joint_consensus()
                view = driver.membership_view
                change = decide(view)
                if self._configuration.keeps_quorum:
                    connected = {view.me} | {peer for peer in view.members if self._transport.is_connected(peer)}
                    membership.require_quorum_after(view, change, connected)
                if await self._propose(change):
                    await self._end_of_joint_consensus()
                    return change

    async def _propose(self, proposal: Proposal | JointChange) -> bool:
        """Propose a change that was decided on the current membership view; return True when it is committed.

        Return False if another change is committed first: this one then never takes effect. The caller limits the time.
        """
        driver = self._driver
        request = request_for(proposal, driver.replica.last_change, driver.random.getrandbits(63))
        with driver.pending_changes.awaiting(request) as outcome:
            while not (outcome.done() or driver.is_stopping):
                if Feature.FORWARDING in driver.design.omits and not driver.is_leader:
                    raise OutcomeUnknownError(Reason.NOT_LEADER, "it has lost its office during the change")
                driver.enqueue(request)  # again after a timeout: the leader drops a second copy as stale
                await asyncio.wait([outcome], timeout=driver.timing.election_timeout)
        removed = driver.membership_view.configuration.removed
        if request.change in [Change(server, Membership.REMOVED) for server in removed]:
            return True  # a follower never gets the entry that removes it: see `Driver.on_removed`
        if outcome.cancelled() or not outcome.done():
            if driver.is_stopping:
                raise OutcomeUnknownError(Reason.STOPPED)
            raise OutcomeUnknownError(Reason.TIMED_OUT, IN_SNAPSHOT)
        return outcome.result()

    async def publish_move(self, directory: DataDir) -> None:
        """Put the new URLs of this server into the list of members, unless an operator has changed them meanwhile."""
        me = self._configuration.me

        def published_urls() -> tuple[str, ...]:
            published = self._driver.replica.members.get(me.number)
            return published.peer_urls if published else ()

        def decide(view: MembershipView) -> Proposal:
            return membership.move(view, me.id, me.peer_urls)

        if not self._driver.design.omits.isdisjoint((Feature.CHANGES, Feature.FORWARDING)):
            logger.warning("the rules cannot tell the cluster this server's new address: give it to all other servers")
            with suppress(DiskError):
                await directory.record_members(self._configuration.members)
            return
        at_start = published_urls()
        while not self._driver.is_stopping:
            with suppress(RequestFailedError, DiskError):  # the driver stops at an error of the disk
                await self._driver.confirm_read()
                if published_urls() == at_start and set(at_start) != set(me.peer_urls):
                    await self.commit(decide)
                    logger.info("told the cluster the new address of this server", urls=me.peer_urls)
                await directory.record_members(self._configuration.members)
                return
            await asyncio.sleep(self._driver.timing.heartbeat_interval)

    async def measure_read(self, member: int | str) -> float | None:
        """Return how many seconds a linearizable read takes on a member, or None if the read fails."""
        me = self._configuration.me
        if member in (me.id, me.name):
            return await self._driver.measure_read()
        await self._driver.confirm_read()  # this server may not have applied the addition yet
        return await self._transport.measure_read(self._driver.membership_view.find(member).number)

    async def _end_of_joint_consensus(self) -> None:
        """Wait until the configuration is not joint, as far as this server knows."""
        while self._driver.membership_view.configuration.outgoing:
            if self._driver.is_stopping:
                raise OutcomeUnknownError(Reason.STOPPED)
            await self._driver.wait_for_change()

    @asynccontextmanager
    async def _in_time(self) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(self._driver.timing.request_timeout):
                yield
        except TimeoutError:
            raise OutcomeUnknownError(Reason.TIMED_OUT, self._driver.timeout_cause()) from None


def valid_urls(*urls: str) -> tuple[str, ...]:
    """Return a member's peer URLs in canonical form. Raises RequestRefusedError if they are invalid."""
    try:
        valid = tuple(str(parse_url("URL", url)) for url in urls)
    except ConfigurationError as error:
        raise RequestRefusedError(Reason.INVALID_URLS, str(error)) from None
    if not urls:
        raise RequestRefusedError(Reason.INVALID_URLS, "expected at least one URL")
    return valid
