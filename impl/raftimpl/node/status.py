"""A node's health, and its figures for health checks, logs and metrics."""

import asyncio
import math
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from raftimpl.core.types import Role
from raftimpl.node.driver.driver import Driver
from raftimpl.node.driver.work_queue import running_clock
from raftimpl.node.errors import RequestFailedError

READY_ELECTION_TIMEOUTS = 4
"""How long a successful request vouches for a node. Its probes are one timeout apart, so each may take three."""


class PeerStatus(NamedTuple):
    """Another member, as a node sees it.

    Attributes:
        id: That of the `Member`.
        name: Empty if it has never started.
        is_reachable: Whether it is connected to this node. For a leader, it must also have answered within an
            election timeout; so only the leader notices a process that hangs.
        lag: The entries of the log that it has not acknowledged. Only the leader knows that; otherwise it is None.
        differs: Whether the member's copy of the state is known to differ from this node's, or from the majority's.
    """

    id: int
    name: str
    is_reachable: bool
    lag: int | None
    differs: bool = False


class NodeStatus(NamedTuple):
    """A node at one moment. The indexes are those of its log, in which an entry is a batch of commands.

    Attributes:
        role: "leader", "follower", "pre-candidate", "candidate" or "stopped".
        last_index: The last entry that it has.
        commit_index: The last entry that it knows to be committed.
        applied_index: The last entry that its state machine has.
        pending_commands: Its commands that wait for their result.
        leader_changes: The new leaders since its start.
        term: The latest term that it knows.
        is_ready: Whether the node can serve: it has a live leader, and has recently completed a request.
        peers: The other members, ordered by id.
        error: The error that has stopped the node; or why its copy of the state is wrong or in doubt; otherwise None.
        is_diverged: Whether a majority has another copy of the state. The node then refuses requests.
        warning: What else needs attention, if anything: failing snapshots or state hashes, or a backlog that holds up
            new entries.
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

    @property
    def is_stopped(self) -> bool:
        """Whether the node has stopped, which is permanent."""
        return self.role == "stopped"

    @property
    def has_leader(self) -> bool:
        """Another name for `is_ready`: a leader through which no request succeeds does not count."""
        return self.is_ready


class Readiness:
    """Tells whether a node can serve by trying it, as etcd's /readyz does.

    A linearizable read needs a quorum, both directions of the link to the leader, all committed entries, the event loop
    and the state machine. So one test covers a fault in any of them.
    """

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._now = running_clock(asyncio.get_running_loop())
        self._served_at = -math.inf

    @property
    def is_ready(self) -> bool:
        driver = self._driver
        has_served = self._now() - self._served_at < READY_ELECTION_TIMEOUTS * driver.timing.election_timeout
        return (
            has_served and driver.live_leader is not None and not (driver.applier.is_log_full or driver.disk.divergence)
        )

    def on_served(self) -> None:
        self._served_at = self._now()

    async def keep_probing(self) -> None:
        """Make a linearizable read once per election timeout, until cancelled."""
        driver = self._driver
        while True:
            with suppress(RequestFailedError):
                await driver.confirm_read(is_probe=True)
                if on_disk := driver.replica.on_disk:  # a client's query may block the thread
                    await asyncio.wrap_future(on_disk.thread.submit(lambda: None))
                self.on_served()
            await asyncio.sleep(driver.timing.election_timeout)


def status_of(driver: Driver, readiness: Readiness) -> NodeStatus:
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
