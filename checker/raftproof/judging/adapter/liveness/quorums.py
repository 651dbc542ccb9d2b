"""Decide when Raft guarantees progress: which servers form the necessary quorums, and which leader must stay."""

from collections.abc import Callable, Collection, Iterator
from itertools import combinations, pairwise

from raftproof.judging.adapter.record import RunRecord
from raftproof.judging.adapter.schedules.macro_steps import last_position
from raftproof.oracle import trace_format as msg
from raftspec import properties


def removed_servers(record: RunRecord) -> set[str]:
    """Return the servers whose removal is committed. An operator shuts them down, so they count as down."""
    *earlier, now = record.configurations(record.committed_log)
    return {server for configuration in earlier for server in members_of(configuration)} - members_of(now)


def once_removed_servers(record: RunRecord) -> set[str]:
    """Return the servers that a committed entry has removed, including those that have been added again since."""
    changes = pairwise(map(members_of, record.configurations(record.committed_log)))
    return {server for before, after in changes for server in before - after}


def members_of(configuration: msg.TraceConfiguration) -> frozenset[str]:
    return configuration.voters | configuration.outgoing | configuration.learners


def configurations_in_use(record: RunRecord, server: str) -> set[msg.TraceConfiguration]:
    """Return the configurations that a server may still be using.

    These are the last configuration that the server knows to be committed, all later configurations in its log, and the
    configuration that it reports.
    """
    state = record.states[server]
    used = set(record.configurations(record.logs[server], since=state.commit))
    return used | {state.configuration} if state.configuration and state.configuration.voters else used


def required_quorums(record: RunRecord, live: Collection[str]) -> set[msg.TraceConfiguration]:
    """Return all configurations that may still be in use. Raft guarantees progress only with a quorum of each."""
    committed = record.configurations(record.committed_log)[-1]
    if not record.setup.spares and not any(entry.configuration for log in record.logs.values() for entry in log):
        return {committed}
    used = {server: configurations_in_use(record, server) for server in live}
    members = {
        member for configuration in (committed, *set().union(*used.values())) for member in members_of(configuration)
    }
    return {committed}.union(*(configurations for server, configurations in used.items() if server in members))


def must_recover(record: RunRecord, live: frozenset[str]) -> bool:
    """Return whether the contract guarantees progress while only the `live` servers run."""
    contract = record.support.contract
    configurations = required_quorums(record, live)
    if properties.RECOVERY.name in contract.waived or properties.AVAILABILITY.name in contract.waived:
        return all(members_of(configuration) <= live for configuration in configurations)
    return all(contract.quorums.elects(live, configuration) for configuration in configurations)


def live_sets(record: RunRecord, fits: Callable[[frozenset[str]], bool] = bool) -> Iterator[frozenset[str]]:
    """Yield each set of servers with which Raft guarantees progress even if all others are down, smallest first.

    Sets for which `fits` returns False are skipped.
    """
    present = sorted(set(record.servers) - removed_servers(record))
    subsets = (frozenset(servers) for size in range(len(present)) for servers in combinations(present, 1 + size))
    committed = record.configurations(record.committed_log)[-1]
    return (live for live in subsets if committed.is_quorum(live) and fits(live) and must_recover(record, live))


def find_blocked_set(record: RunRecord) -> frozenset[str] | None:
    """Find a quorum in which an election is unusually hard, so that a liveness test can keep only that quorum alive.

    During a membership change, servers can disagree about who the voters are. We look for a quorum in which no server
    can win under the latest configuration in its own log: either it is not a voter there, or too few voters would
    accept its log. Returns None if there is no such quorum.
    """
    latest = {server: record.configurations(log)[-1] for server, log in record.logs.items()}
    positions = {server: last_position(log) for server, log in record.logs.items()}

    def can_win(server: str, live: frozenset[str]) -> bool:
        voters = frozenset(other for other in live if positions[other] <= positions[server])
        return latest[server].is_voter(server) and latest[server].is_quorum(voters)

    if len(set(latest.values())) == 1:
        return None
    return next(live_sets(record, lambda live: not any(can_win(server, live) for server in live)), None)


def lasting_voters(record: RunRecord, leader: str) -> frozenset[str]:
    """Return the leader's voters, without those that an unfinished membership change adds, removes or demotes."""
    return frozenset.intersection(*(configuration.voters for configuration in configurations_in_use(record, leader)))


def is_established(record: RunRecord, server: str, live: Collection[str]) -> bool:
    """Return whether a server is a leader that has no reason to step down.

    It must not be in the process of being removed or demoted, and no live server may have a newer term.
    """
    state = record.states[server]
    is_newest = state.role == "leader" and all(record.states[other].term <= state.term for other in live)
    return is_newest and server in lasting_voters(record, server)


def may_be_transferring(record: RunRecord, term: int) -> bool:
    """Return whether the leader of `term` may have been asked to transfer leadership, directly or via a follower."""
    return any(executed.event.do == "transfer" and executed.before.term == term for executed in record.executed)
