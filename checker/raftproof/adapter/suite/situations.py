"""Choose the states from which to run a recovery, and the servers that stay down.

A recovery needs a replay, so only a few of all states can get one. A standstill mostly rests on two servers that wait
for each other. So a state is described by a *feature* for each pair of live servers, and those with the rarest features
come first, as with the coverage of a fuzzer.
"""

import heapq
from collections import Counter
from collections.abc import Hashable, Iterator, Mapping, Sequence
from functools import cache
from itertools import combinations, permutations
from typing import NamedTuple

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import ClusterEvent, EventKind
from raftproof.adapter.recovery import last_position, removed_servers, required_quorums
from raftproof.adapter.replay import Schedule
from raftproof.oracle.steps import TraceConfiguration, TracedEntry

RECOVERY_REQUESTS = 50
"""The usual cost of a recovery, without the replay of its prefix."""

Features = Counter[Hashable]
"""For each feature, the number of recoveries that have begun with it."""

PairFeatures = tuple[tuple[tuple[str, str], Hashable], ...]


class LiveSet(NamedTuple):
    """Servers that must recover. `is_minimal`: they would not have to without any one of them."""

    servers: frozenset[str]
    is_minimal: bool


class Situation(NamedTuple):
    """A state of a cluster, as far as the choice depends on it."""

    pairs: PairFeatures
    leaders: frozenset[str]
    live_sets: tuple[LiveSet, ...]
    blocked: frozenset[LiveSet]
    """The live sets in which no voter has a good enough log to win. Their recovery needs a rule for rare cases."""
    pre_vote: bool

    def features(self, live: LiveSet) -> set[Hashable]:
        context: tuple[int, ...] = (live.is_minimal, self.leaders.isdisjoint(live.servers), min(len(live.servers), 3))
        context += (live in self.blocked, self.pre_vote)
        return {(context, feature) for (a, b), feature in self.pairs if a in live.servers and b in live.servers}


class RecoveryStarts:
    """Collects the situations of some runs. `known` counts the features of earlier recoveries, and is updated."""

    def __init__(self, known: Features) -> None:
        self._known = known
        self._prefixes: dict[Situation, Schedule] = {}

    def add(self, cluster: AdapterCluster) -> None:
        """Offer the present state of a cluster, that after a restart of its leaders, and that after snapshots
        of their followers.

        A restart loses a leader's role and often its commit index, and a snapshot the entries that a leader may ask
        about. Many standstills are not possible without one of them.
        """
        leaders = cluster.running_leaders()
        if not self._keep(situation_of(cluster, leaders, cluster.snapshots), cluster):
            return
        if leaders and cluster.supports("crash"):
            self._keep(situation_of(cluster, [], cluster.snapshots), cluster, events_at("crash", leaders, cluster))
        commits = {server: cluster.states[server].commit for server in cluster.running if server not in leaders}
        compacting = [server for server, commit in commits.items() if commit > cluster.snapshots[server]]
        if leaders and compacting and cluster.supports("compact"):
            compacted = situation_of(cluster, leaders, cluster.snapshots | commits)
            self._keep(compacted, cluster, events_at("compact", compacting, cluster))

    def _keep(self, situation: Situation, cluster: AdapterCluster, more: Sequence[ClusterEvent] = ()) -> bool:
        known = self._prefixes.get(situation)
        if known is not None and len(known.events) <= len(cluster.executed) + len(more):
            return False
        self._prefixes[situation] = Schedule(cluster.setup, (*cluster.events, *more))
        return True

    def rarest_first(self) -> Iterator[Schedule]:
        """Yield schedules that end with a recovery. The features of each count as known from then on."""
        starts = [(each, live, each.features(live)) for each in self._prefixes for live in each.live_sets]

        def priority(position: int) -> float:
            situation, _, features = starts[position]
            return -self._rarity(features) / (RECOVERY_REQUESTS + len(self._prefixes[situation].events))

        queue = [(priority(position), position) for position in range(len(starts))]
        heapq.heapify(queue)
        while queue:
            _, position = heapq.heappop(queue)
            now = priority(position)  # the rarity can only have fallen
            if queue and now > queue[0][0]:
                heapq.heappush(queue, (now, position))
                continue
            situation, live, features = starts[position]
            self._known.update(features)
            prefix = self._prefixes[situation]
            yield prefix._replace(down=tuple(server for server in prefix.setup.servers if server not in live.servers))

    def _rarity(self, features: set[Hashable]) -> int:
        # Integers, so that the sum does not depend on the order of a set.
        return sum(1_000_000 // (1 + self._known[each]) ** 2 for each in features)


def events_at(do: EventKind, servers: Sequence[str], cluster: AdapterCluster) -> list[ClusterEvent]:
    return [ClusterEvent(number, do, server) for number, server in enumerate(servers, cluster.next_number)]


def live_sets_of(cluster: AdapterCluster) -> tuple[LiveSet, ...]:
    """Return all servers, and all that remain without a minority."""
    servers = frozenset(cluster.servers) - removed_servers(cluster)
    return live_sets(servers, frozenset(required_quorums(cluster, servers)))


@cache
def live_sets(servers: frozenset[str], configurations: frozenset[TraceConfiguration]) -> tuple[LiveSet, ...]:
    def is_enough(live: frozenset[str]) -> bool:
        return all(configuration.is_quorum(live) for configuration in configurations)

    subsets = (frozenset(each) for size in range(len(servers), 0, -1) for each in combinations(sorted(servers), size))
    return tuple(LiveSet(live, not any(is_enough(live - {one}) for one in live)) for live in subsets if is_enough(live))


def situation_of(cluster: AdapterCluster, leaders: Sequence[str], snapshots: Mapping[str, int]) -> Situation:
    """Return the situation of a cluster if it had these leaders and snapshots."""
    configurations = {server: cluster.configurations(log)[-1] for server, log in cluster.logs.items()}
    pairs: list[tuple[tuple[str, str], Hashable]] = []
    for server, state in cluster.states.items():
        is_settled = len(cluster.configurations(cluster.logs[server], since=state.commit)) == 1
        own = configurations[server]
        pairs.append(
            ((server, server), (state.role, server in leaders, status_in(own, server), bool(own.outgoing), is_settled))
        )
    for one, other in permutations(cluster.servers, 2):
        status = (status_in(configurations[one], other), status_in(configurations[other], other))
        order = compared(cluster.states[one].term, cluster.states[other].term)
        logs = log_relation(cluster.logs[one], cluster.logs[other])
        if one in leaders:
            detail = replication_feature(cluster, one, other, snapshots)
        else:
            detail = (cluster.states[one].role, status_in(configurations[one], one))
        pairs.append(((one, other), (status, order, logs, detail)))
    all_live = live_sets_of(cluster)
    is_changing = len(set(configurations.values())) > 1
    blocked = [live for live in all_live if is_changing and not has_candidate(cluster, configurations, live.servers)]
    return Situation(tuple(pairs), frozenset(leaders), all_live, frozenset(blocked), cluster.setup.options.pre_vote)


def has_candidate(
    cluster: AdapterCluster, configurations: Mapping[str, TraceConfiguration], live: frozenset[str]
) -> bool:
    """Return whether one of some servers is a voter in its own configuration, and can get a quorum of it."""
    positions = {server: last_position(cluster.logs[server]) for server in live}
    for server, position in positions.items():
        voters = frozenset(other for other in live if positions[other] <= position)
        if configurations[server].is_voter(server) and configurations[server].is_quorum(voters):
            return True
    return False


def replication_feature(cluster: AdapterCluster, leader: str, follower: str, snapshots: Mapping[str, int]) -> Hashable:
    """A leader's progress for a follower is hidden. But the last messages between them tell much of it."""
    messages = cluster.messages
    latest = [messages.latest.get(link) for link in ((leader, follower), (follower, leader))]
    last_messages = tuple(each and (type(each).__name__, each.id in messages.delivered) for each in latest)
    state = cluster.states[follower]
    match = (cluster.states[leader].match or {}).get(follower, 0)
    positions = (state.last < snapshots[leader], match > 0, match < snapshots[follower])
    return state.role, state.vote in (None, leader), last_messages, positions


def status_in(configuration: TraceConfiguration, server: str) -> str:
    if server in configuration.voters:
        return "voter"
    if server in configuration.outgoing:
        return "outgoing"
    return "learner" if server in configuration.learners else "none"


def compared(one: int, other: int) -> int:
    return (one > other) - (one < other)


def log_relation(one: Sequence[TracedEntry], other: Sequence[TracedEntry]) -> tuple[int, bool]:
    """Return which log is more up to date, and whether they conflict."""
    common = min(len(one), len(other))
    conflict = common > 0 and one[common - 1].term != other[common - 1].term
    mine, theirs = last_position(one), last_position(other)
    return (mine > theirs) - (mine < theirs), conflict
