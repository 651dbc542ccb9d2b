"""The interface between the API and its backend, which is a Raft node or, in tests, a standalone store."""

import asyncio
from collections.abc import Sequence
from typing import NamedTuple, Protocol

from prometheus_client import Histogram

from raftserver.common.net.certificates import Certificate
from raftserver.etcd.store.requests import Response, Write
from raftserver.etcd.store.store import Store
from raftserver.node.records import Member


class Measurements(NamedTuple):
    """The last index of a server's log, and its counters since it started."""

    last_index: int
    leader_changes: int
    proposals_committed: int
    proposals_applied: int
    proposals_pending: int
    proposals_failed: int
    fsyncs: Histogram
    differing_members: tuple[int, ...] = ()
    """The ids of the members whose data is known to differ from this server's."""
    peer_certificates: tuple[Certificate, ...] = ()
    throttled_s: float = 0.0
    rules: str = "Raft"


class Backend(Protocol):
    """The server behind the API. Only the async methods wait for other servers or the disk.

    The async methods raise RequestError if the request is invalid, if there is no leader, or on timeout.
    """

    member_id: int
    quota_bytes: int
    diverged: asyncio.Event
    """An event that is set while this server's data differs from the majority's. Clients must not see `store` then."""

    @property
    def cluster_id(self) -> int:
        """The cluster's id, which changes once: when a new cluster elects its first leader."""

    @property
    def store(self) -> Store:
        """This server's store, for reading. Installing a snapshot replaces the object."""

    @property
    def raft_term(self) -> int:
        """The server's current Raft term."""

    @property
    def leader(self) -> int:
        """The leader's member id; 0 if none is known."""

    @property
    def is_learner(self) -> bool:
        """Whether this server is a non-voting member, which includes a new server that is still catching up."""

    @property
    def is_unresponsive(self) -> bool:
        """Whether this server does not lead and its reads time out, as when it is cut off or its disk hangs."""

    @property
    def is_disputed(self) -> bool:
        """Whether the servers' data differs, and no majority has decided whether this server's data is right."""

    @property
    def suspects(self) -> tuple[int, ...]:
        """The ids of the members that have diverged or are parties to a dispute, in ascending order."""

    async def write(self, request: Write) -> Response:
        """Replicate a write; return its response once this server has applied it."""

    async def confirm_read(self) -> None:
        """Wait until this server has applied all writes acknowledged before the call (ReadIndex)."""

    def require_reads(self) -> None:
        """Raise RequestError if the server's rules offer its clients no linearizable reads of keys."""

    def read_timeout_cause(self) -> str:
        """Return what the oldest call of `confirm_read` is waiting for."""

    async def move_leader(self, member: int) -> None:
        """Transfer leadership, and wait until the member leads."""

    async def wait_for_change(self, revision: int) -> None:
        """Wait until the store's revision is greater than `revision`."""

    async def remaining_ttl(self, lease: int) -> float:
        """Return the seconds left on a lease, which only the leader knows."""

    def measurements(self) -> Measurements:
        """Return the state of the log, and the counters since the start of the server."""

    def members(self) -> tuple[Member, ...]:
        """Return all members of the cluster, ordered by id, with their committed roles."""

    def client_urls(self, member: Member) -> Sequence[str]:
        """Return a member's client URLs, if it has announced them."""

    async def add_member(self, peer_urls: tuple[str, ...], is_learner: bool) -> Member:
        """Add a learner that has not started yet. Without `is_learner`, it becomes a voter when it has caught up."""

    async def remove_member(self, member: int) -> None:
        """Remove a member. Its id is never used again."""

    async def update_member(self, member: int, peer_urls: tuple[str, ...]) -> None:
        """Change a member's peer URLs."""

    async def promote_member(self, member: int) -> None:
        """Make a learner a voter."""
