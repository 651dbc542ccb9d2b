"""Swarm testing: each run enables a few features, and uses them heavily (Groce et al., ISSTA 2012).

Features suppress each other. A restart empties the queue that a burst of writes was about to overflow, and a snapshot
replaces the entries that were about to conflict. So a run that uses everything a little reaches few extreme states.

This module defines which inputs a deployment can give to a library. All random schedulers draw their inputs from here.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Literal, TypeVar

from msgspec.structs import replace

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import ClusterEvent, ClusterOptions, DeclaredOptions, EventKind, Membership
from raftproof.engine.simulation.scheduler import Rng
from raftproof.oracle.steps import Message, Other, TraceConfiguration

T = TypeVar("T")

INPUT_RATES: Mapping[EventKind, float] = {
    "propose": 2,
    "read": 2,
    "compact": 2,
    "change": 3,
    "change_voters": 2,
    "transfer": 1,
    "timeout": 1,
    "heartbeat": 0.5,
    "check_quorum": 0.3,
    "crash": 1,
}
"""The relative frequencies of the inputs, before a run has chosen its features."""

AT_LEADER_CHANCES: Mapping[EventKind, float] = {
    "read": 0.5,
    "compact": 0.7,
    "crash": 0.4,
    "timeout": 0.0,
    "change": 1.0,
    "change_voters": 1.0,
}
AT_LEADER_CHANCE = 0.85
"""The chance that an input is aimed at a leader, unless listed above. Other servers may forward it, or mishandle it."""

DENSITIES = (0.3, 0.5, 0.8)
"""A run draws one of these as the chance that it enables a feature."""

HEAVY_USE = 4
"""The factor for the frequency of a run's favourite feature."""

MAX_OLD_MESSAGES = 4
REPLAY_LENGTHS = (4, 8, 16)

ChangeKind = Literal["addition", "promotion", "demotion", "removal"]

CHANGE_RATES: Mapping[ChangeKind, float] = {"addition": 2, "promotion": 3, "demotion": 1, "removal": 2}


def draw_options(base: ClusterOptions, can: Collection[str], declared: DeclaredOptions, rng: Rng) -> ClusterOptions:
    """Draw the modes and the library options of a run. Options suppress each other too, so most keep their default."""
    density = rng.one_of((0.0, 0.2, 0.3, 0.6))
    return replace(
        base,
        batch=1 if "batch" in can and rng.chance(0.5) else None,
        pre_vote="pre_vote" in can and rng.chance(0.35),
        lagging_apply="apply" in can and rng.chance(0.25),
        library=tuple(
            (name, rng.one_of(values[1:]))
            for name, values in sorted(declared.items())
            if len(values) > 1 and rng.chance(density)
        ),
    )


def possible_changes(
    configuration: TraceConfiguration, servers: Sequence[str], with_learners: bool
) -> Iterator[tuple[ChangeKind, str, Membership]]:
    """Yield each change of a single server that leaves a voter. An addition may bring back a removed server."""
    for server in servers:
        if server in configuration.learners:
            yield "promotion", server, "voter"
            yield "removal", server, "removed"
        elif not configuration.is_voter(server):
            yield "addition", server, "voter"
            if with_learners:
                yield "addition", server, "learner"
        elif configuration.voters != {server}:
            yield "removal", server, "removed"
            if with_learners:
                yield "demotion", server, "learner"


class Swarm:
    """The features of one run, and the random inputs that use them.

    Attributes:
        input_rates: The relative frequency of each input that the run enables.
    """

    def __init__(self, cluster: AdapterCluster, rng: Rng) -> None:
        self._cluster = cluster
        self._rng = rng
        self._density = rng.one_of(DENSITIES)
        supported = {kind: rate for kind, rate in INPUT_RATES.items() if cluster.supports(kind)}
        changes = {kind: supported.pop(kind) for kind in list(supported) if kind.startswith("change")}
        self.input_rates = self.select(supported or INPUT_RATES)
        if cluster.setup.spares and changes:  # the purpose of a spare server is to change the membership
            self.input_rates |= self.select(changes, heavy_use=1)
        self._change_rates = self.select(CHANGE_RATES, heavy_use=1)

    def select(self, rates: Mapping[T, float], heavy_use: float = HEAVY_USE) -> dict[T, float]:
        """Return the frequencies of a random subset of features, one of which is the run's favourite."""
        favourite = list(rates)[self._rng.weighted(list(rates.values()))]
        enabled = {feature: rate for feature, rate in rates.items() if self._rng.chance(self._density)}
        return enabled | {favourite: heavy_use * rates[favourite]}

    def draw(self, rates: Mapping[T, float]) -> T:
        """Draw one key of a table of relative frequencies."""
        return list(rates)[self._rng.weighted(list(rates.values()))]

    # Inputs

    def draw_input(self, kind: EventKind | None = None, server: str | None = None) -> ClusterEvent:
        """Return an input as the cluster's next event. The kind and the server are drawn unless they are given.

        A membership change goes to a leader if there is one, since only its configuration is up to date.
        """
        kind = kind or self.draw(self.input_rates)
        if server is None or (kind.startswith("change") and self._cluster.states[server].role != "leader"):
            server = self.draw_server(kind)
        return ClusterEvent(self._cluster.next_number, kind, server, **self._draw_arguments(kind, server))

    def draw_server(self, kind: EventKind) -> str:
        """Draw the server that receives an input."""
        cluster = self._cluster
        leaders = cluster.running_leaders()
        is_at_leader = leaders and self._rng.chance(AT_LEADER_CHANCES.get(kind, AT_LEADER_CHANCE))
        return self._rng.one_of(leaders if is_at_leader else cluster.running or cluster.servers)

    def _draw_arguments(self, kind: EventKind, server: str) -> dict[str, Any]:
        if kind not in ("transfer", "change", "change_voters"):
            return {}
        cluster = self._cluster
        rng = self._rng
        configuration = cluster.configurations(cluster.logs[server])[-1]
        voters = configuration.voters
        if kind == "transfer":
            successors = sorted(voters - {server})
            return {"member": rng.one_of(successors if successors and rng.chance(0.7) else cluster.servers)}
        if kind == "change_voters":
            moved = {member for member in cluster.servers if rng.chance(0.4)} or {rng.one_of(cluster.servers)}
            if moved == voters:
                moved.remove(rng.one_of(sorted(voters)))
            return {"add": tuple(sorted(moved - voters)), "remove": tuple(sorted(moved & voters))}
        possible: dict[ChangeKind, list[dict[str, Any]]] = defaultdict(list)
        for change, member, to in possible_changes(configuration, cluster.servers, "learners" in cluster.can):
            possible[change].append({"member": member, "to": to})
        if not possible:
            return {"member": server, "to": "voter"}
        # A disabled kind of change stays possible, because the enabled kinds soon run out of servers.
        return rng.one_of(possible[self.draw({change: self._change_rates.get(change, 0.3) for change in possible})])

    # Old messages

    def draw_old_messages(self, receiver: str | None = None) -> list[Message]:
        """Draw a few late or repeated messages of one type. Rare types, such as snapshots, are as likely as others."""
        by_type: dict[object, list[Message]] = defaultdict(list)
        for message in self._cluster.messages.old:
            if receiver in (None, message.to):
                by_type[message.what if type(message) is Other else type(message)].append(message)
        if not by_type:
            return []
        candidates = self._rng.one_of(list(by_type.values()))
        return [self._rng.one_of(candidates) for _ in range(1 + self._rng.below(MAX_OLD_MESSAGES))]

    def draw_replay(self, receiver: str) -> list[Message]:
        """Draw a stretch of a server's old messages, in the order of sending, as a retrying transport repeats them.

        Messages of a later term are left out, because they would make the server ignore all the others.
        """
        messages = self._cluster.messages
        term = self._cluster.states[receiver].term
        inbox = [message for message in messages.old if message.to == receiver and message.term <= term]
        inbox.sort(key=messages.origin_of)
        length = self._rng.one_of(REPLAY_LENGTHS)
        start = max(0, min(self._rng.below(len(inbox)), len(inbox) - length))
        return inbox[start : start + length]

    # Slow servers

    def draw_slow_servers(self) -> set[str]:
        """Draw the servers whose disks, or whose state machines, make no progress for a while."""
        rng = self._rng
        servers = self._cluster.servers
        leader = self._cluster.running_leaders()[:1]
        followers = [server for server in servers if server not in leader]
        some = [server for server in servers if rng.chance(0.4)]
        return set(rng.one_of(((), leader, leader, [rng.one_of(servers)], [rng.one_of(servers)], followers, some)))
