"""Decide when Raft guarantees progress: which servers form the necessary quorums, and which leader must stay."""

from collections.abc import Callable, Collection, Iterator
from itertools import combinations, pairwise

from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.schedules.macro_steps import last_position
from raftproof.oracle import trace_format as msg


def removed_servers(cluster: AdapterCluster) -> set[str]:
    """Return the servers whose removal is committed. An operator shuts them down, so they count as down."""
    *earlier, now = cluster.configurations(cluster.committed_log)
    return {server for configuration in earlier for server in members_of(configuration)} - members_of(now)


def once_removed_servers(cluster: AdapterCluster) -> set[str]:
    """Return the servers that a committed entry has removed, including those that have been added again since."""
    changes = pairwise(map(members_of, cluster.configurations(cluster.committed_log)))
    return {server for before, after in changes for server in before - after}


def members_of(configuration: msg.TraceConfiguration) -> frozenset[str]:
    return configuration.voters | configuration.outgoing | configuration.learners


def configurations_in_use(cluster: AdapterCluster, server: str) -> set[msg.TraceConfiguration]:
    """Return the configurations that a server may still be using.

    These are the last configuration that the server knows to be committed, all later configurations in its log, and the
    configuration that it reports.
    """
    state = cluster.states[server]
    used = set(cluster.configurations(cluster.logs[server], since=state.commit))
    return used | {state.configuration} if state.configuration and state.configuration.voters else used


def required_quorums(cluster: AdapterCluster, live: Collection[str]) -> set[msg.TraceConfiguration]:
    """Return all configurations that may still be in use. Raft guarantees progress only with a quorum of each."""
    committed = cluster.configurations(cluster.committed_log)[-1]
    if not cluster.setup.spares and not any(entry.configuration for log in cluster.logs.values() for entry in log):
        return {committed}
    used = {server: configurations_in_use(cluster, server) for server in live}
    members = {
        member for configuration in (committed, *set().union(*used.values())) for member in members_of(configuration)
    }
    return {committed}.union(*(configurations for server, configurations in used.items() if server in members))


def must_recover(cluster: AdapterCluster, live: frozenset[str]) -> bool:
    return all(configuration.is_quorum(live) for configuration in required_quorums(cluster, live))


def live_sets(cluster: AdapterCluster, fits: Callable[[frozenset[str]], bool] = bool) -> Iterator[frozenset[str]]:
    """Yield each set of servers with which Raft guarantees progress even if all others are down, smallest first.

    Sets for which `fits` returns False are skipped.
    """
    present = sorted(set(cluster.servers) - removed_servers(cluster))
    subsets = (frozenset(servers) for size in range(len(present)) for servers in combinations(present, 1 + size))
    committed = cluster.configurations(cluster.committed_log)[-1]
    return (live for live in subsets if committed.is_quorum(live) and fits(live) and must_recover(cluster, live))


def find_blocked_set(cluster: AdapterCluster) -> frozenset[str] | None:
    """Find a quorum in which an election is unusually hard, so that a liveness test can keep only that quorum alive.

    During a membership change, servers can disagree about who the voters are. We look for a quorum in which no server
    can win under the latest configuration in its own log: either it is not a voter there, or too few voters would
    accept its log. Returns None if there is no such quorum.
    """
    latest = {server: cluster.configurations(log)[-1] for server, log in cluster.logs.items()}
    positions = {server: last_position(log) for server, log in cluster.logs.items()}

    def can_win(server: str, live: frozenset[str]) -> bool:
        voters = frozenset(other for other in live if positions[other] <= positions[server])
        return latest[server].is_voter(server) and latest[server].is_quorum(voters)

    if len(set(latest.values())) == 1:
        return None
    return next(live_sets(cluster, lambda live: not any(can_win(server, live) for server in live)), None)


def lasting_voters(cluster: AdapterCluster, leader: str) -> frozenset[str]:
    """Return the leader's voters, without those that an unfinished membership change adds, removes or demotes."""
    return frozenset.intersection(*(configuration.voters for configuration in configurations_in_use(cluster, leader)))


def is_established(cluster: AdapterCluster, server: str, live: Collection[str]) -> bool:
    """Return whether a server is a leader that has no reason to step down.

    It must not be in the process of being removed or demoted, and no live server may have a newer term.
    """
    state = cluster.states[server]
    is_newest = state.role == "leader" and all(cluster.states[other].term <= state.term for other in live)
    return is_newest and server in lasting_voters(cluster, server)


def may_be_transferring(cluster: AdapterCluster, term: int) -> bool:
    """Return whether the leader of `term` may have been asked to transfer leadership, directly or via a follower."""
    return any(executed.event.do == "transfer" and executed.before.term == term for executed in cluster.executed)
