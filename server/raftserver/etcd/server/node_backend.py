"""Implement `raftserver.etcd.backend_interface` on a node, translating failures into etcd's errors."""

from collections.abc import Awaitable, Sequence

from prometheus_client import Histogram

from raftimpl.features import Feature
from raftserver.common.json_logging import logger
from raftserver.etcd.backend_interface import Measurements
from raftserver.etcd.server.lease_expiry import LeaseKeeper
from raftserver.etcd.store import errors
from raftserver.etcd.store.errors import Code, RequestError
from raftserver.etcd.store.machine import StoreMachine
from raftserver.etcd.store.requests import Alarm, Response, Write
from raftserver.etcd.store.store import Store
from raftserver.etcd.store.validation import added_bytes
from raftserver.node import Member, Node, OutcomeUnknownError, Reason, RequestFailedError

DEFAULT_QUOTA_BYTES = 2 * 2**30
"""The storage quota if --quota-backend-bytes is not set. etcd has the same default."""

FSYNC_METRIC = "etcd_disk_wal_fsync_duration_seconds"

FSYNC_BUCKETS_S = [0.001 * 2**power for power in range(14)]
"""The bucket bounds of the fsync duration histogram, which are the same as etcd's."""

ERRORS = {
    Reason.INVALID_COMMAND: errors.invalid_request,
    Reason.TOO_MANY_REQUESTS: errors.too_many_requests,
    Reason.WRONG_LOOP: errors.stopped,
    Reason.DIVERGED: errors.diverged,
    Reason.NOT_LEADER: errors.not_leader,
    Reason.NOT_A_VOTER: errors.bad_leader_transferee,
    Reason.INVALID_URLS: errors.invalid_member_urls,
    Reason.URL_IN_USE: errors.peer_url_exists,
    Reason.UNKNOWN_MEMBER: errors.member_not_found,
    Reason.NOT_A_LEARNER: errors.member_not_learner,
    Reason.LEARNER_BEHIND: errors.learner_not_ready,
    Reason.TOO_MANY_LEARNERS: errors.too_many_learners,
    Reason.TOO_FEW_STARTED: errors.not_enough_started,
    Reason.TOO_FEW_CONNECTED: errors.unhealthy,
    Reason.TIMED_OUT: errors.timed_out,
    Reason.STOPPED: errors.stopped,
    Reason.TRANSFER_TIMED_OUT: errors.transfer_timed_out,
}


def etcd_error(error: RequestFailedError) -> RequestError:
    if error.reason is Reason.OMITTED:  # clients do not retry a request after this code
        return RequestError(Code.UNIMPLEMENTED, f"raftproof: {error}")
    may_take_effect = error.reason is Reason.DIVERGED and isinstance(error, OutcomeUnknownError)
    return errors.stopped() if may_take_effect else ERRORS[error.reason]()


async def with_etcd_errors[T](request: Awaitable[T]) -> T:
    try:
        return await request
    except RequestFailedError as error:
        if error.reason in (Reason.TOO_FEW_STARTED, Reason.TOO_FEW_CONNECTED):  # etcd's error names no member
            logger.warning(f"refused a membership change: {error.detail}")
        raise etcd_error(error) from None


class NodeBackend:
    """The backend of one server. `quota_bytes` is 0 for the default."""

    def __init__(self, node: Node[StoreMachine], quota_bytes: int) -> None:
        self.node = node
        self.member_id = node.configuration.me.id
        self.quota_bytes = quota_bytes or DEFAULT_QUOTA_BYTES
        self.diverged = node.driver.comparison.diverged
        self._leases = LeaseKeeper(node)
        self._failed_proposals = 0
        self._fsyncs = Histogram(FSYNC_METRIC, "Durations of fsyncs.", buckets=FSYNC_BUCKETS_S, registry=None)
        node.set_hooks(answer=self._leases.remaining, on_sync=self._fsyncs.observe)

    @property
    def cluster_id(self) -> int:
        return self.node.cluster_id

    async def write(self, request: Write) -> Response:
        """Replicate a write. If it exceeds this server's quota, raise the alarm for the whole cluster instead."""
        added = added_bytes(request)  # checked before the log: quotas may differ, and applying must be deterministic
        if added and 0 < self.quota_bytes < self.store.size + added:
            if self.member_id not in self.store.alarms:
                await self.write(Alarm(self.member_id, is_active=True))
            raise errors.no_space()
        try:
            result: Response | RequestError = await self.node.propose(request)
        except RequestFailedError as error:
            result = etcd_error(error)
        if isinstance(result, RequestError):
            self._failed_proposals += 1
            raise result
        return result

    async def confirm_read(self) -> None:
        await with_etcd_errors(self.node.inspect())

    def require_reads(self) -> None:
        try:
            self.node.driver.require_features(Feature.READS)
        except RequestFailedError as error:
            raise etcd_error(error) from None

    def read_timeout_cause(self) -> str:
        return self.node.driver.read_timeout_cause()

    @property
    def store(self) -> Store:
        return self.node.machine.store

    async def move_leader(self, member: int) -> None:
        if all(known.id != member for known in self.members()):
            raise errors.bad_leader_transferee()
        await with_etcd_errors(self.node.transfer_leadership(member))

    async def wait_for_change(self, revision: int) -> None:
        while self.store.revision <= revision:
            await self.node.wait_for_change()

    async def expire_leases(self) -> None:
        """Revoke expired leases whenever this server is the leader. Runs until cancelled."""
        await self._leases.expire()

    async def remaining_ttl(self, lease: int) -> float:
        return await with_etcd_errors(self.node.ask_leader(lease))

    @property
    def raft_term(self) -> int:
        return self.node.term

    @property
    def leader(self) -> int:
        leader = self.node.leadership.leader
        return leader.id if leader else 0

    @property
    def is_unresponsive(self) -> bool:
        # No server is ahead of a leader that has its quorum, and a diverged server has its own errors.
        return self.node.readiness.is_unresponsive and self.leader != self.member_id and not self.diverged.is_set()

    @property
    def is_disputed(self) -> bool:
        return self.node.driver.comparison.is_disputed

    @property
    def suspects(self) -> tuple[int, ...]:
        numbers = self.node.driver.comparison.suspects
        return tuple(member.id for member in self.members() if member.number in numbers)

    def measurements(self) -> Measurements:
        status = self.node.status()
        return Measurements(
            last_index=status.last_index,
            leader_changes=status.leader_changes,
            proposals_committed=status.commit_index,
            proposals_applied=status.applied_index,
            proposals_pending=status.pending_commands,
            proposals_failed=self._failed_proposals,
            fsyncs=self._fsyncs,
            differing_members=tuple(peer.id for peer in status.peers if peer.differs),
            peer_certificates=status.certificates,
            throttled_s=status.throttled_s,
            rules=status.rules,
        )

    # Members

    @property
    def is_learner(self) -> bool:
        return self.node.is_learner

    def members(self) -> tuple[Member, ...]:
        return self.node.members()

    def client_urls(self, member: Member) -> Sequence[str]:
        return self.node.client_urls(member)

    async def add_member(self, peer_urls: tuple[str, ...], is_learner: bool) -> Member:
        return await with_etcd_errors(self.node.add_member(*peer_urls, learner=is_learner))

    async def remove_member(self, member: int) -> None:
        await with_etcd_errors(self.node.remove_member(member))

    async def update_member(self, member: int, peer_urls: tuple[str, ...]) -> None:
        await with_etcd_errors(self.node.update_member(member, *peer_urls))

    async def promote_member(self, member: int) -> None:
        await with_etcd_errors(self.node.promote_member(member))
