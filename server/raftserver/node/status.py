"""A node's status and readiness, for health checks, logs and metrics."""

import asyncio
import math
from collections.abc import Iterator
from typing import NamedTuple

from raftimpl.core.types import Role
from raftimpl.features import Feature
from raftserver.common.net.certificates import Certificate
from raftserver.node.driver.driver import Driver
from raftserver.node.driver.work_queue import running_clock
from raftserver.node.errors import RequestFailedError
from raftserver.node.storage.identity import STANDARD_RULES

READY_ELECTION_TIMEOUTS = 4
"""How long a node counts as ready after a successful request, in election timeouts.

Health checks are one timeout apart, so each check may take up to three timeouts.
"""


class PeerStatus(NamedTuple):
    """The status of another member, as seen from this node.

    Attributes:
        id: The peer's `Member.id`.
        name: The peer's name, or an empty string if the peer has never started.
        is_reachable: Whether the peer is connected to this node. If this node is the leader, the peer must also have
            responded within the last election timeout. Followers do not check for responses, so they report a hung peer
            as reachable.
        lag: The number of log entries that the peer has not acknowledged, or None if this node is not the leader.
        differs: Whether checksums have shown that the peer's state differs from this node's or from the majority's.
    """

    id: int
    name: str
    is_reachable: bool
    lag: int | None
    differs: bool = False


class NodeStatus(NamedTuple):
    """A node's status at one point in time.

    The indexes below refer to log entries, not to commands. One entry can hold several commands.

    Attributes:
        role: "leader", "follower", "pre-candidate", "candidate" or "stopped".
        last_index: The index of the last entry in the node's log.
        commit_index: The index of the last entry that the node knows to be committed.
        applied_index: The index of the last entry applied to the state machine.
        pending_commands: The number of commands proposed on this node that are waiting for a result.
        leader_changes: The number of new leaders that the node has seen since it started.
        term: The latest term that the node has seen.
        is_ready: Whether the node can serve requests: it knows a live leader, and a read or write has recently
            succeeded. The node makes periodic test reads, so it stays ready even without clients.
        peers: The other members, ordered by id.
        error: An error message, or None. It is set if an error has stopped the node. It is also set if the nodes' state
            machines disagree and this node's copy could be the wrong one.
        is_diverged: Whether this node's state machine is known to differ from the majority's. If so, the node refuses
            requests.
        warning: A message about a non-fatal problem, such as a failed snapshot or a slow state machine, or None.
        is_disputed: Whether the nodes' state machines differ, and no majority has decided whether this node's copy is
            right. The node keeps serving, but refuses backups.
        certificates: The TLS certificates and authorities that the node has loaded. Each has a `file`, a `subject`, and
            the Unix times `valid_from` and `expires_at`.
        throttled_s: For how many seconds in total this node has held back writes so that a new member could catch up.
        rules: The name of the class of the node's rules. If they omit reads or forwarding, the node makes no test
            reads, and `is_ready` only says that it knows a live leader.
    """

    role: str
    last_index: int
    commit_index: int
    applied_index: int
    pending_commands: int
    leader_changes: int
    term: int
    is_ready: bool
    peers: tuple[PeerStatus, ...]
    error: str | None
    is_diverged: bool = False
    warning: str | None = None
    is_disputed: bool = False
    certificates: tuple[Certificate, ...] = ()
    throttled_s: float = 0.0
    rules: str = STANDARD_RULES

    @property
    def is_stopped(self) -> bool:
        """Whether the node has stopped, which is permanent."""
        return self.role == "stopped"


class Readiness:
    """Checks whether a node can serve requests by performing a read, as etcd's /readyz does.

    A linearizable read needs a quorum, both directions of the link to the leader, all committed entries, the event loop
    and the state machine, so a single health check detects a fault in any of them.
    """

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._now = running_clock(asyncio.get_running_loop())
        self._served_at = -math.inf
        self._current_at = -math.inf  # the replica has all entries that were committed before this time
        self.is_unresponsive = False  # a health check has failed, and no request has succeeded since then

    @property
    def is_ready(self) -> bool:
        driver = self._driver
        is_hindered = driver.live_leader is None or driver.applier.is_log_full or driver.disk.divergence
        is_recent = self._now() - self._served_at < READY_ELECTION_TIMEOUTS * driver.timing.election_timeout
        return is_recent and not is_hindered

    @property
    def is_up_to_date(self) -> bool:
        """Whether the replica lags the cluster by less than a request timeout. Any thread may ask."""
        return self._now() - self._current_at < self._driver.timing.request_timeout

    async def catch_up(self, is_health_check: bool = False) -> None:
        """Wait until the replica has all entries that are committed now. Raises RequestFailedError."""
        began = self._now()
        await self._driver.confirm_read(is_health_check)
        self._current_at = max(self._current_at, began)

    def on_served(self) -> None:
        self._served_at = self._now()
        self.is_unresponsive = False

    async def keep_checking(self) -> None:
        """Make a linearizable read once per election timeout, until cancelled."""
        driver = self._driver
        if driver.design.lacks_reads or Feature.FORWARDING in driver.design.omits:
            await self._keep_watching_leader()
        while True:
            try:
                await self.catch_up(is_health_check=True)
            except RequestFailedError:
                self.is_unresponsive = True
                await asyncio.sleep(driver.timing.heartbeat_interval)  # so that the end of the fault is noticed at once
                continue
            if on_disk := driver.replica.on_disk:  # a client's query may block the thread
                await asyncio.wrap_future(on_disk.thread.submit(lambda: None))
            self.on_served()
            await asyncio.sleep(driver.timing.election_timeout)

    async def _keep_watching_leader(self) -> None:
        """Check only that there is a leader, because test reads would fill the log or be refused."""
        while True:
            if self._driver.live_leader is None:
                self.is_unresponsive = True
            else:
                self.on_served()
            await asyncio.sleep(self._driver.timing.heartbeat_interval)


def status_of(driver: Driver, readiness: Readiness, certificates: tuple[Certificate, ...]) -> NodeStatus:
    """Return the status. Any thread may call this: the state and the view are immutable values."""
    applied_index = driver.replica.applied_index  # first, so that it is not above the commit index
    state = driver.state
    is_deposed = state.role is Role.LEADER and driver.live_leader is None
    role = Role.FOLLOWER if is_deposed else state.role
    return NodeStatus(
        role.value if driver.is_running else "stopped",
        state.log.last_index,
        state.commit_index,
        applied_index,
        driver.pending,
        driver.leader_changes,
        state.current_term,
        readiness.is_ready,
        tuple(peers_of(driver)),
        driver.reason_to_stop or driver.comparison.problem or None,
        driver.comparison.diverged.is_set(),
        driver.applier.warning or None,
        driver.comparison.is_disputed,
        certificates,
        driver.throttle.throttled_s,
        driver.design.public_name,
    )


def peers_of(driver: Driver) -> Iterator[PeerStatus]:
    state = driver.state
    leads = driver.is_running and state.leader_id == state.id
    for member in driver.membership_view.listed():
        peer = member.number
        if peer != state.id:
            is_connected = driver.is_running and driver.transport.is_connected(peer)
            matched = state.match_index[peer] if peer < len(state.match_index) else 0
            lag = state.log.last_index - matched if leads else None
            is_reachable = is_connected and (not leads or driver.has_answered(peer))
            yield PeerStatus(member.id, member.name, is_reachable, lag, peer in driver.comparison.differing)
