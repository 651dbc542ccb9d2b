"""Choose the states from which to test recovery, and the states from which further runs continue.

Returning to a state requires a replay, so only a few states can be chosen. Most bugs involve two servers, for example
two that wait for each other. So a state is described by a *feature* for each live server and each pair of them, and the
states with the rarest features come first, as in a coverage-guided fuzzer.

The choice alternates between two levels of detail. *Coarse* features have a few hundred values, so each is tried many
times, with various library options. *Detailed* features have so many values that they would otherwise always be the
rarest.
"""

import heapq
from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from functools import cache
from itertools import chain, combinations, permutations
from typing import NamedTuple

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import ClusterEvent, EventKind
from raftproof.adapter.recovery import last_position, removed_servers, required_quorums
from raftproof.adapter.replay import Schedule
from raftproof.adapter.schedules.novelty import Features, compared, number_of, status_in
from raftproof.oracle.steps import PreVoteResponse, RequestVoteResponse, TraceConfiguration, TracedEntry

RECOVERY_REQUESTS = 50
"""The usual cost of a recovery, without the replay of its prefix."""

FREQUENT_OFFERS = 10
"""A feature counts as offered once for each ranking, or twice if more than this many of the ranked states have it."""

RECENT_EVENTS = 25
"""Adapters do not report pending reads, votes and transfers, so they are inferred from this many of the last events."""

Pair = tuple[str, str]


class LiveSet(NamedTuple):
    """Servers that must recover. `is_minimal`: they would not have to without any one of them."""

    servers: frozenset[str]
    is_minimal: bool


class Situation(NamedTuple):
    """The features of a cluster's state that the choice uses. A server paired with itself stands for it alone."""

    coarse: tuple[tuple[Pair, int], ...]
    electoral: tuple[tuple[Pair, int], ...]
    """Coarse features that matter only without a live leader: whether one server can get the vote of another."""
    detailed: tuple[tuple[Pair, int], ...]
    leaders: frozenset[str]
    live_sets: tuple[LiveSet, ...]
    blocked: frozenset[LiveSet]
    """The live sets in which no voter has a good enough log to win. Their recovery needs a rule for rare cases."""
    pre_vote: bool

    def coarse_features(self, live: LiveSet) -> set[int]:
        servers = live.servers
        has_leader = not self.leaders.isdisjoint(servers)
        context = number_of((live.is_minimal, has_leader, self.pre_vote and not has_leader, live in self.blocked))
        coarse = self.coarse if has_leader else self.coarse + self.electoral
        return {context ^ feature for (one, other), feature in coarse if one in servers and other in servers}

    def detailed_features(self, live: LiveSet) -> set[int]:
        servers = live.servers
        has_leader = not self.leaders.isdisjoint(servers)
        context = number_of((live.is_minimal, has_leader, min(len(servers), 3), live in self.blocked, self.pre_vote))
        return {context ^ feature for (one, other), feature in self.detailed if one in servers and other in servers}


class RecoveryStarts:
    """Collects the situations of some runs.

    `known` counts how often each feature has begun a recovery and, under its complement, how often it was offered.
    """

    def __init__(self, known: Features) -> None:
        self._known = known
        self._prefixes: dict[Situation, Schedule] = {}

    def add(self, cluster: AdapterCluster) -> None:
        """Offer the present state of a cluster, and the states after a restart of its leaders or after snapshots.

        A restart loses a leader's role and often its commit index, and a snapshot the entries that a leader may ask
        about. Many standstills are not possible without one of them.
        """
        leaders = cluster.running_leaders()
        situation_with = ClusterFeatures(cluster).situation_with
        if not self._keep(situation_with(leaders, cluster.snapshots), cluster):
            return
        if leaders and cluster.supports("crash"):
            self._keep(situation_with([], cluster.snapshots), cluster, events_at("crash", leaders, cluster))
        if not cluster.supports("compact"):
            return
        followers = [server for server in cluster.running if server not in leaders]
        for servers in (followers, leaders):
            commits = {server: cluster.states[server].commit for server in servers}
            if compacting := [server for server in servers if commits[server] > cluster.snapshots[server]]:
                compacted = situation_with(leaders, cluster.snapshots | commits)
                self._keep(compacted, cluster, events_at("compact", compacting, cluster))

    def _keep(self, situation: Situation, cluster: AdapterCluster, more: Sequence[ClusterEvent] = ()) -> bool:
        known = self._prefixes.get(situation)
        if known is not None and len(known.events) <= len(cluster.executed) + len(more):
            return False
        self._prefixes[situation] = Schedule(cluster.setup, (*cluster.events, *more))
        return True

    def rarest_first(self) -> Iterator[Schedule]:
        """Yield schedules that end with a recovery. The features of each count as known from then on."""
        levels = self._rank_by(Situation.coarse_features, max), self._rank_by(Situation.detailed_features, sum)
        chosen = set()
        for schedule in chain.from_iterable(zip(*levels, strict=True)):
            if schedule not in chosen:
                chosen.add(schedule)
                yield schedule

    def _rank_by(
        self, features_of: Callable[[Situation, LiveSet], set[int]], combine: Callable[[Iterator[int]], int]
    ) -> Iterator[Schedule]:
        starts = [(each, live, features_of(each, live)) for each in self._prefixes for live in each.live_sets]
        count_of = self._known.get
        # A state that runs seldom reach may not come again, so it goes before a common one that was tried as seldom.
        offers = Counter(chain.from_iterable(features for _, _, features in starts))
        self._known.update({~feature: 1 + (times > FREQUENT_OFFERS) for feature, times in offers.items()})

        def rarity_of(feature: int) -> int:  # an integer, so that a sum does not depend on the order of a set
            return 10**9 // ((1 + count_of(feature, 0)) * (count_of(~feature, 0) + 2 * count_of(feature, 0)))

        def priority(position: int) -> float:
            situation, _, features = starts[position]
            return -combine(map(rarity_of, features)) / (RECOVERY_REQUESTS + len(self._prefixes[situation].events))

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


def recoveries_after(cluster: AdapterCluster, length: int, rule: str) -> list[Schedule]:
    """Return the recoveries that test whether a deviation in the first `length` events can stop the cluster.

    Other servers make up for a neglected duty. So its recovery has only a quorum that needs the negligent server, and
    begins also just before the neglect, so that the duty can fall due again.
    """
    events = tuple(cluster.events[:length])
    schedules = [Schedule(cluster.setup, events, ())]
    for neglect in cluster.duties.neglects:
        if (neglect.position + 1, neglect.duty.name) == (length, rule):
            needed = {neglect.event.server, neglect.peer or neglect.event.server}
            quorums = (live.servers for live in live_sets_of(cluster) if needed <= live.servers)
            quorum = min(quorums, key=len, default=frozenset(cluster.servers))
            down = tuple(server for server in cluster.servers if server not in quorum)
            schedules += [Schedule(cluster.setup, events[:end], down) for end in (length, length - 1)]
    return list(dict.fromkeys(schedules))[:3]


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


class ClusterFeatures:
    """The features of the present state of a cluster, apart from those of its leaders and snapshots."""

    def __init__(self, cluster: AdapterCluster) -> None:
        self._cluster = cluster
        states = cluster.states
        in_use = {server: cluster.configurations(log, states[server].commit) for server, log in cluster.logs.items()}
        latest = {server: configurations[-1] for server, configurations in in_use.items()}
        positions = {server: last_position(log) for server, log in cluster.logs.items()}
        self._servers = {server: (states[server].role, status_in(latest[server], server)) for server in states}
        self._changes = {server: (bool(latest[server].outgoing), len(in_use[server]) > 1) for server in states}
        self._relations = {
            (one, other): (
                status_in(latest[one], other),
                self._servers[other][1],
                compared(states[one].term, states[other].term),
                compared(positions[one], positions[other]),
                have_conflict(cluster.logs[one], cluster.logs[other]),
            )
            for one, other in permutations(cluster.servers, 2)
        }
        self._committed = {server: configurations[0] for server, configurations in in_use.items()}
        self._electoral = tuple(
            (pair, number_of(feature))
            for pair, (status, own_status, terms, logs, _) in self._relations.items()
            if logs > 0
            for feature in (("terms", terms), (self._servers[pair[0]][1], status, own_status))
        )
        self._pending = [(pair, number_of(feature)) for pair, feature in pending_features(cluster)]
        self._live_sets = live_sets_of(cluster)
        is_changing = len(set(latest.values())) > 1
        self._blocked = frozenset(
            live for live in self._live_sets if is_changing and not has_candidate(live.servers, latest, positions)
        )

    def situation_with(self, leaders: Sequence[str], snapshots: Mapping[str, int]) -> Situation:
        cluster = self._cluster
        states = cluster.states
        coarse = list(self._pending)
        detailed = []
        for server, own in self._servers.items():
            feature: Hashable = (own, self._changes[server], server in leaders)
            detailed.append(((server, server), number_of(feature)))
            has_work = states[server].commit < states[server].last
            leading = (feature, has_work, len(self._committed[server].voters) == 1) if server in leaders else own
            coarse.append(((server, server), number_of(leading)))
        for (one, other), relation in self._relations.items():
            detail = replication_feature(cluster, one, other, snapshots) if one in leaders else self._servers[one]
            detailed.append(((one, other), number_of((relation, detail))))
            if one in leaders:
                coarse += [((one, other), number_of(each)) for each in self._follower_features(one, other, snapshots)]
        pre_vote = cluster.setup.options.pre_vote
        return Situation(
            tuple(coarse),
            self._electoral,
            tuple(detailed),
            frozenset(leaders),
            self._live_sets,
            self._blocked,
            pre_vote,
        )

    def _follower_features(self, leader: str, follower: str, snapshots: Mapping[str, int]) -> Iterator[Hashable]:
        """Yield what a follower has missed of the membership, and what makes it hard to bring its log up to date."""
        states = self._cluster.states
        terms = compared(states[leader].term, states[follower].term)
        if terms < 0:  # the follower deposes the leader at once
            yield "newer term", states[follower].role, compared(states[leader].last, states[follower].last)
            return
        needs_snapshot = states[follower].last < snapshots[leader]
        yield (
            status_in(self._committed[leader], follower),
            status_in(self._committed[follower], follower),
            needs_snapshot,
        )
        is_compacted_ahead = (states[leader].match or {}).get(follower, 0) < snapshots[follower]
        yield (
            needs_snapshot,
            is_compacted_ahead,
            have_conflict(self._cluster.logs[leader], self._cluster.logs[follower]),
        )


def pending_features(cluster: AdapterCluster) -> Iterator[tuple[Pair, Hashable]]:
    """Yield features for the work that servers have begun and not finished: reads, elections, transfers and applies."""
    states = cluster.states
    reads = dict.fromkeys(cluster.servers, 0)
    exchanges: dict[Pair, Hashable] = {}
    for event, before, message, _, steps, _ in cluster.executed[max(0, len(cluster.executed) - RECENT_EVENTS) :]:
        server = event.server
        if event.do == "read" or reads[server]:
            settled = sum(len(step.answers) + sum(name.startswith("r") for name in step.refused) for step in steps)
            reads[server] = max(0, reads[server] + (event.do == "read") - settled)
        if event.do == "transfer" and event.member and before.term == states[server].term:
            exchanges[server, event.member] = "transfer"
        elif isinstance(message, RequestVoteResponse | PreVoteResponse) and "candidate" in states[server].role:
            exchanges[server, message.sender] = message.granted
    for (one, other), exchange in exchanges.items():
        is_ahead = compared(states[one].term, states[other].term), states[one].last > states[other].last
        yield (one, other), (exchange, states[one].role, is_ahead)
    for server, state in states.items():
        if reads[server]:
            yield (server, server), ("reads", reads[server] > 1, state.role, state.commit < len(cluster.committed_log))
        if cluster.has_unapplied_entries(server):
            unapplied = cluster.logs[server][cluster.applied[server] : state.commit]
            changes = sum(entry.configuration is not None for entry in unapplied)
            yield (server, server), ("unapplied changes", min(changes, 2), state.role)


def has_candidate(
    live: frozenset[str], configurations: Mapping[str, TraceConfiguration], positions: Mapping[str, tuple[int, int]]
) -> bool:
    """Return whether one of some servers is a voter in its own configuration, and can get a quorum of it."""
    for server in live:
        voters = frozenset(other for other in live if positions[other] <= positions[server])
        if configurations[server].is_voter(server) and configurations[server].is_quorum(voters):
            return True
    return False


def replication_feature(cluster: AdapterCluster, leader: str, follower: str, snapshots: Mapping[str, int]) -> Hashable:
    """A leader's progress for a follower is hidden. But the last messages between them tell much of it."""
    messages = cluster.messages
    request = messages.latest.get((leader, follower))
    response = messages.last_arrived.get((follower, leader))
    is_pending = messages.latest.get((follower, leader)) is not response
    is_refused = getattr(response, "success", True) is False
    last_messages = (
        type(request).__name__,
        request is messages.last_arrived.get((leader, follower)),
        is_pending,
        is_refused,
    )
    state = cluster.states[follower]
    match = (cluster.states[leader].match or {}).get(follower, 0)
    positions = (state.last < snapshots[leader], match > 0, match < snapshots[follower])
    return state.role, state.vote in (None, leader), last_messages, positions


def have_conflict(one: Sequence[TracedEntry], other: Sequence[TracedEntry]) -> bool:
    common = min(len(one), len(other))
    return common > 0 and one[common - 1].term != other[common - 1].term
