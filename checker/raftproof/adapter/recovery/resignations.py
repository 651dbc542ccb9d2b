"""Detect a leader that steps down needlessly. The recovery goals miss this bug, because the next leader meets them."""

from collections import defaultdict

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.recovery.quorums import may_be_transferring
from raftproof.oracle.steps import AppendEntriesResponse

ROUTINE_EVENTS = ("deliver", "heartbeat", "propose", "read", "apply", "complete")
"""These events give a leader no reason to step down. Election timeouts and ticks are judged by the schedules."""


def find_needless_resignation(cluster: AdapterCluster, start: int) -> int | None:
    """Return the position of the first such event in a recovery that began at the position `start`.

    The faults before the recovery may have let a leader's lease expire, so only answers within the recovery count.
    """
    newest_term = 0
    answered: dict[tuple[str, int], set[str]] = defaultdict(set)
    for position, executed in enumerate(cluster.executed[start:], start):
        server, term, message = executed.event.server, executed.before.term, executed.message
        newest_term = max(newest_term, term, message.term if message else 0)
        if executed.before.role != "leader" or term < newest_term or executed.event.do not in ROUTINE_EVENTS:
            continue
        steps_down = any(step.state.role != "leader" for step in executed.steps)
        if steps_down and must_stay_leader(cluster, server, term, answered[server, term]):
            return position
        if isinstance(message, AppendEntriesResponse) and message.success and message.term == term:
            answered[server, term].add(message.sender)
    return None


def must_stay_leader(cluster: AdapterCluster, leader: str, term: int, answered: set[str]) -> bool:
    """Check every configuration that the leader has ever stored, because a lagging server may still use an old one."""
    stored = [entry for step in cluster.steps if step.server == leader and step.log for entry in step.log.entries]
    return not may_be_transferring(cluster, term) and all(
        leader in members.voters and members.is_quorum(frozenset({leader, *answered}))
        for members in cluster.configurations([*cluster.committed_log, *stored])
    )
