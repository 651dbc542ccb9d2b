"""The figures of a node for health checks, logs and metrics."""

from collections.abc import Iterator
from typing import NamedTuple

from raftimpl.node.driver.driver import Driver


class PeerStatus(NamedTuple):
    """Another member, as a node sees it.

    Attributes:
        id: That of the `Member`.
        name: Empty if it has never started.
        is_reachable: Whether it is connected to this node. For a leader, it must also have answered within an
            election timeout; so only the leader notices a process that hangs.
        lag: The entries of the log that it has not acknowledged. Only the leader knows that; otherwise it is None.
    """

    id: int
    name: str
    is_reachable: bool
    lag: int | None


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
        has_leader: Whether it runs, and knows the leader of that term. This is the test for readiness.
        peers: The other members, ordered by id.
        error: The error that has stopped it, if any.
    """

    role: str
    last_index: int
    commit_index: int
    applied_index: int
    pending_commands: int
    leader_changes: int
    term: int
    has_leader: bool
    peers: tuple[PeerStatus, ...]
    error: str | None

    @property
    def is_stopped(self) -> bool:
        """Whether the node has stopped, which is permanent."""
        return self.role == "stopped"


def status_of(driver: Driver) -> NodeStatus:
    """Return the status. Any thread may call this: the state and the view are immutable values."""
    applied_index = driver.replica.applied_index  # first, so that it is not above the commit index
    state = driver.state
    is_running = driver.is_running
    return NodeStatus(
        state.role.value if is_running else "stopped",
        state.log.last_index,
        state.commit_index,
        applied_index,
        driver.pending,
        driver.leader_changes,
        state.current_term,
        is_running and state.leader_id is not None,
        tuple(peers_of(driver)),
        driver.reason_to_stop or None,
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
            yield PeerStatus(member.id, member.name, is_connected and (not leads or driver.has_answered(peer)), lag)
