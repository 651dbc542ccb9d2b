"""Random macro steps, with all requests that the adapter knows, and with messages that arrive many steps late.

As with single events, each run leaves out some kinds of steps, so that the others meet more often.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Literal

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import EventKind, Membership, OptionalKind
from raftproof.adapter.schedules.macro_steps import campaign, complete, deliver_until_quiet, replicate, split, step_down
from raftproof.engine.simulation.scheduler import Rng
from raftproof.oracle.steps import Message, TraceConfiguration

MacroKind = Literal[
    "elect", "replicate", "late", "backlog", "shuffle", "split", "reboot", "timeout", "propose", "change", OptionalKind
]

RATES: Mapping[MacroKind, float] = {
    "elect": 3,
    "replicate": 3,
    "propose": 2,
    "late": 2,
    "backlog": 1.5,
    "shuffle": 1.5,
    "split": 0.7,
    "timeout": 0.7,
    "change": 3,
    "read": 2,
    "compact": 2,
    "reboot": 1,
    "transfer": 0.5,
    "check_quorum": 0.3,
    "change_voters": 2,
}
"""The relative frequencies of the kinds of macro steps."""

IN_EVERY_RUN = ("elect", "replicate")

OF_LEADERS = ("replicate", "shuffle", "propose", "change", "change_voters", "transfer", "check_quorum")

PREFIXES = (0, 0, 1, 1, 2, 3, 5)
"""The numbers of deliveries, or of visible changes, after which a macro step may end early."""

MAX_LATE = 4
"""The most old messages in one macro step."""

MAX_SHUFFLED_WRITES = 3
SHUFFLED_DELIVERIES = 6
"""The most for each server."""

RARELY = 0.1
"""The relative weight of a server that a group tends to avoid."""


def random_macro_steps(cluster: AdapterCluster, seed: int) -> Iterator[None]:
    """Execute random macro steps without end; yield after each."""
    steps = RandomMacroSteps(cluster, seed)
    while True:
        steps.execute_one()
        yield


def random_split(cluster: AdapterCluster, rng: Rng) -> Iterator[None]:
    side = [server for server in cluster.servers if rng.chance(0.5)]
    changes: tuple[EventKind | None, ...] = (None, "change", "change_voters") if cluster.setup.spares else (None,)
    return split(cluster, side, rng.one_of(changes))


class RandomMacroSteps:
    """Chooses the macro steps of a run. Messages that leave the group of a step are set aside."""

    def __init__(self, cluster: AdapterCluster, seed: int) -> None:
        self._cluster = cluster
        self._rng = Rng(seed)
        self._prefix_chance = self._rng.one_of((0.1, 0.4, 0.8))
        self._laggard = self._rng.one_of(cluster.servers)
        """It is in few groups, so that it needs a snapshot later, or is elected with an old log."""
        self._stale_terms: set[int] = set()
        self._groups: dict[str, list[str]] = {}
        self._same_group_chance = self._rng.one_of((0.0, 0.5, 0.8))
        """A server that keeps its group leaves the others far behind."""
        self._rates = {
            kind: rate
            for kind, rate in RATES.items()
            if self._is_possible(kind) and (kind in IN_EVERY_RUN or self._rng.chance(0.8 if kind == "change" else 0.6))
        }

    def _is_possible(self, kind: MacroKind) -> bool:
        return self._cluster.supports(kind) and (bool(self._cluster.setup.spares) or not kind.startswith("change"))

    def execute_one(self) -> None:
        cluster = self._cluster
        rng = self._rng
        if rng.chance(0.15):
            self._laggard = rng.one_of(cluster.servers)
        for server in sorted(cluster.crashed):  # the run may continue a schedule of single events
            cluster.execute_at("restart", server)
        cluster.messages.set_all_aside()
        leaders = cluster.running_leaders()
        kinds = [kind for kind in self._rates if leaders or kind not in OF_LEADERS]
        kind = kinds[rng.weighted([self._rates[kind] for kind in kinds])]
        prefix = rng.one_of(PREFIXES) if rng.chance(self._prefix_chance) else None
        complete(islice(self._begin(kind, self._actor(kind, leaders)), prefix))
        if "read" in cluster.can:
            self._read_at_stale_leaders()

    def _actor(self, kind: MacroKind, leaders: Sequence[str]) -> str:
        rng = self._rng
        servers = self._cluster.servers
        if kind in OF_LEADERS or (kind in ("read", "compact") and leaders and rng.chance(0.7)):
            return rng.one_of(leaders)
        members = self._members_of(leaders[0] if leaders else rng.one_of(servers))
        others = [server for server in servers if server not in leaders and members.is_voter(server)]
        return rng.one_of(others if kind == "elect" and others and rng.chance(0.7) else servers)

    def _begin(self, kind: MacroKind, server: str) -> Iterator[object]:
        """Execute the first events of a macro step; return the rest."""
        cluster = self._cluster
        if server not in self._groups or not self._rng.chance(self._same_group_chance):
            self._groups[server] = self._group(server)
        group = self._groups[server]
        match kind:
            case "late":
                return self._deliver_late()
            case "backlog":
                return self._deliver_backlog()
            case "split":
                return random_split(cluster, self._rng)
            case "shuffle":
                return self._shuffle(server)
            case "reboot":
                cluster.reboot(server)
            case "elect":
                return self._elect(server, group)
            case "replicate":
                cluster.execute_at("heartbeat", server)
                return replicate(cluster, server, group)
            case _:
                if kind.startswith("change") and self._rng.chance(0.5):  # most leaders refuse it before a commit
                    complete(replicate(cluster, server, group))
                cluster.execute_at(kind, server, **self._arguments(kind, server))
        return deliver_until_quiet(cluster, group)

    def _elect(self, server: str, group: Sequence[str]) -> Iterator[None]:
        cluster = self._cluster
        step_down(cluster, server)
        if cluster.states[server].role != "leader":
            campaign(cluster, server, group)
        return replicate(cluster, server, group) if self._rng.chance(0.4) else iter(())

    def _arguments(self, kind: EventKind, server: str) -> dict[str, Any]:
        cluster = self._cluster
        rng = self._rng
        configurations = cluster.configurations(cluster.logs[server])
        voters = configurations[-1].voters
        if kind == "transfer":
            return {"member": rng.one_of(sorted(voters) or [server])}
        if kind == "change_voters":
            moved = {member for member, _ in changes(configurations, cluster.servers, False) if rng.chance(0.5)}
            return {"add": tuple(sorted(moved - voters)), "remove": tuple(sorted(moved & voters))}
        if kind == "change":
            possible = list(changes(configurations, cluster.servers, "learners" in cluster.can)) or [(server, "voter")]
            # There are more ways to remove a server than to add one.
            member, to = possible[rng.weighted([1 if to == "removed" else 2 for _, to in possible])]
            return {"member": member, "to": to}
        return {}

    def _members_of(self, server: str) -> TraceConfiguration:
        return self._cluster.configurations(self._cluster.logs[server])[-1]

    def _group(self, server: str) -> list[str]:
        """Return a server and some others: mostly a bare majority, because that leaves the most servers behind."""
        cluster = self._cluster
        rng = self._rng
        majority = 1 + len(self._members_of(server).voters) // 2
        size = majority + rng.one_of((-1 - rng.below(majority), 0, 0, 0, 0, 1, len(cluster.servers)))
        avoided = {self._laggard}
        if rng.chance(0.7):  # an old leader does harm only as long as it does not learn of a new one
            avoided |= {other for other in cluster.servers if cluster.states[other].term > cluster.states[server].term}
            avoided |= set(cluster.running_leaders())
        group = [server]
        others = [other for other in cluster.servers if other != server]
        while others and len(group) < size:
            group.append(others.pop(rng.weighted([RARELY if other in avoided else 1 for other in others])))
        return group

    def _read_at_stale_leaders(self) -> None:
        """Read at each leader that has missed a commit. It reaches all servers that do not know better."""
        cluster = self._cluster
        for leader in cluster.running_leaders():
            state = cluster.states[leader]
            if state.commit < len(cluster.committed_log) and state.term not in self._stale_terms:
                self._stale_terms.add(state.term)
                cluster.messages.set_all_aside()
                cluster.execute_at("read", leader)
                unaware = [server for server in cluster.servers if cluster.states[server].term <= state.term]
                complete(deliver_until_quiet(cluster, unaware))

    def _shuffle(self, leader: str) -> Iterator[None]:
        """Give a leader a few writes, and deliver some messages in any order. Its followers end up all different."""
        cluster = self._cluster
        rng = self._rng
        waiting = cluster.messages.waiting
        for _ in range(rng.below(MAX_SHUFFLED_WRITES + 1)):
            cluster.execute_at("propose", leader)
        cluster.execute_at("heartbeat", leader)
        for _ in range(rng.below(SHUFFLED_DELIVERIES * len(cluster.servers))):
            if waiting:
                cluster.deliver(rng.one_of(waiting))
                yield

    def _deliver_late(self) -> Iterator[Message]:
        """Deliver some old messages. Rare types, such as snapshots, are chosen as often as others."""
        cluster = self._cluster
        rng = self._rng
        old = cluster.messages.old
        if not old:
            return iter(())
        wanted = rng.one_of(list(dict.fromkeys(map(type, old))))
        candidates = [message for message in old if type(message) is wanted]
        late = [rng.one_of(candidates) for _ in range(1 + rng.below(MAX_LATE))]
        for message in late:
            cluster.deliver(message)
        return deliver_until_quiet(cluster, (late[-1].sender, late[-1].to))

    def _deliver_backlog(self) -> Iterator[Message]:
        """Deliver the messages that a link has held back, in their order, as a connection does that was stalled."""
        cluster = self._cluster
        held = [message for message in cluster.messages.old if message.id not in cluster.messages.delivered]
        if not held:
            return iter(())
        chosen = self._rng.one_of(held)
        link = (chosen.sender, chosen.to)
        backlog = sorted((each for each in held if (each.sender, each.to) == link), key=cluster.messages.origin_of)
        for message in backlog[-2 * MAX_LATE :]:
            cluster.deliver(message)
        return deliver_until_quiet(cluster, link)


def changes(
    configurations: Sequence[TraceConfiguration], servers: Sequence[str], with_learners: bool
) -> Iterator[tuple[str, Membership]]:
    """Yield the changes that a careful operator may request, after these configurations.

    A server only moves from learner to voter to removed, and the last voter stays.
    """
    now = configurations[-1]
    for server in servers:
        if now.is_voter(server) or server in now.learners:
            if now.voters != {server}:
                yield server, "removed"
            if server in now.learners:
                yield server, "voter"
        elif not any(earlier.is_voter(server) or server in earlier.learners for earlier in configurations):
            yield server, "voter"
            if with_learners:
                yield server, "learner"
