"""Random macro steps, with all requests that the adapter knows, and with messages that arrive many steps late.

As with single events, each run leaves out some kinds of steps, so that the others meet more often.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Any, Literal, cast

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import EventKind, Membership, OptionalKind
from raftproof.adapter.schedules.macro_steps import campaign, complete, deliver_until_quiet, replicate, split, step_down
from raftproof.engine.simulation.scheduler import Rng
from raftproof.oracle.steps import Message, TraceConfiguration, TracedEntry

MacroKind = Literal[
    "elect", "replicate", "short term", "bad link", "shuffle", "late", "backlog", "split", "reboot",
    "slow writes", "lost writes", "failed writes", "timeout", "propose", "change", OptionalKind,
]  # fmt: skip

RATES: Mapping[MacroKind, float] = {
    "elect": 3,
    "replicate": 3,
    "short term": 8,
    "bad link": 1.5,
    "propose": 2,
    "late": 2,
    "backlog": 1.5,
    "shuffle": 1,
    "split": 0.5,
    "timeout": 0.7,
    "change": 3,
    "read": 2,
    "compact": 2,
    "reboot": 1,
    "transfer": 0.5,
    "check_quorum": 0.3,
    "change_voters": 2,
    "slow writes": 8,
    "lost writes": 2,
    "failed writes": 1,
}
"""The relative frequencies of the kinds of macro steps."""

IN_EVERY_RUN = ("elect", "replicate")

OF_LEADERS = ("replicate", "bad link", "shuffle", "propose", "change", "change_voters", "transfer", "check_quorum")

OF_WRITERS = ("slow writes", "lost writes", "failed writes")
"""They need a server with pending writes."""

NEW_STALLS_CHANCE = 0.3
"""Before each macro step. A disk must be stalled for several, so that a new leader replaces its pending entries."""

REQUESTS_OF_A_TERM: tuple[EventKind, ...] = ("propose", "change", "change", "change_voters")

PREFIXES = (0, 0, 1, 1, 2, 3, 5)
"""The numbers of deliveries, or of visible changes, after which a macro step may end early."""

MAX_LATE = 4
"""The most old messages in one macro step."""

BAD_LINK_EVENTS = 30

MAX_SHUFFLED_WRITES = 4
SHUFFLED_DELIVERIES = 6
"""The most for each server."""

RARELY = 0.1
"""The relative weight of a server that a group tends to avoid."""


def random_macro_steps(cluster: AdapterCluster, seed: int) -> Iterator[None]:
    """Execute random macro steps without end; yield after each, and within some."""
    steps = RandomMacroSteps(cluster, seed)
    steps.maybe_warm_up()
    while True:
        yield from steps.execute_one()
        yield


def holders_of(cluster: AdapterCluster, entries: list[TracedEntry]) -> list[str]:
    return [server for server in cluster.servers if cluster.logs[server][: len(entries)] == entries]


def random_split(cluster: AdapterCluster, rng: Rng) -> Iterator[None]:
    """Half of the time, one side has the servers with the entries of some log."""
    side = holders_of(cluster, cluster.logs[rng.one_of(cluster.servers)])
    if len(side) == len(cluster.servers) or rng.chance(0.5):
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
        self._patience = self._rng.one_of((1, 1, 1, 3))
        """The attempts without an effect after which a macro step ends. Few libraries need more than one."""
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
        if kind in OF_WRITERS:
            return self._cluster.has_pending_writes
        return self._cluster.supports(kind) and (bool(self._cluster.setup.spares) or not kind.startswith("change"))

    def maybe_warm_up(self) -> None:
        """Some runs begin with a healthy cluster, which may have a learner. By chance, that would take many steps."""
        cluster = self._cluster
        leader = self._rng.one_of(cluster.setup.members)
        if cluster.executed or self._rng.chance(0.5) or not campaign(cluster, leader, cluster.setup.members):
            return
        complete(replicate(cluster, leader, cluster.setup.members, self._patience))
        if cluster.setup.spares and "learners" in cluster.can and self._rng.chance(0.8):
            cluster.execute_at("change", leader, member=cluster.setup.spares[0], to="learner")
            complete(replicate(cluster, leader, cluster.servers, self._patience))

    def execute_one(self) -> Iterator[None]:
        cluster = self._cluster
        rng = self._rng
        if rng.chance(0.15):
            self._laggard = rng.one_of(cluster.servers)
        for server in sorted(cluster.crashed):  # the run may continue a schedule of single events
            cluster.execute_at("restart", server)
        cluster.messages.set_all_aside()
        leaders = cluster.running_leaders()
        kinds = [kind for kind in self._rates if leaders or kind not in OF_LEADERS]
        if cluster.has_pending_writes:
            kinds = [kind for kind in kinds if cluster.writers or kind not in OF_WRITERS]
            self._maybe_stall_other_disks(leaders)
        kind = kinds[rng.weighted([self._rates[kind] for kind in kinds])]
        server = self._actor(kind, leaders)
        if kind == "bad link":  # its most unusual states last only until the next message
            yield from self._bad_link(server)
        else:
            prefix = rng.one_of(PREFIXES) if rng.chance(self._prefix_chance) else None
            complete(islice(self._begin(kind, server), prefix))
        if "read" in cluster.can:
            self._read_at_stale_leaders()

    def _maybe_stall_other_disks(self, leaders: Sequence[str]) -> None:
        rng = self._rng
        servers = self._cluster.servers
        if rng.chance(NEW_STALLS_CHANCE):
            some = [server for server in servers if rng.chance(0.4)]
            self._cluster.stalled = set(rng.one_of(((), leaders[:1], leaders[:1], [rng.one_of(servers)], some)))

    def _actor(self, kind: MacroKind, leaders: Sequence[str]) -> str:
        rng = self._rng
        servers = self._cluster.servers
        if kind in OF_WRITERS:
            return rng.one_of(self._cluster.writers)
        if kind in OF_LEADERS or (kind in ("read", "compact") and leaders and rng.chance(0.7)):
            return rng.one_of(leaders)
        members = self._members_of(leaders[0] if leaders else rng.one_of(servers))
        others = [server for server in servers if server not in leaders and members.is_voter(server)]
        return rng.one_of(others if kind in ("elect", "short term") and others and rng.chance(0.7) else servers)

    def _begin(self, kind: MacroKind, server: str) -> Iterator[object]:
        """Execute the first events of a macro step; return the rest."""
        cluster = self._cluster
        if server not in self._groups or not self._rng.chance(self._same_group_chance):
            self._groups[server] = self._group(server)
        group = self._groups[server]
        composite: dict[MacroKind, Callable[[], Iterator[object]]] = {
            "elect": partial(self._elect, server, group),
            "replicate": partial(self._replicate, server, group),
            "short term": partial(self._short_term, server),
            "shuffle": partial(self._shuffle, server, group),
            "late": self._deliver_late,
            "backlog": self._deliver_backlog,
            "split": partial(random_split, cluster, self._rng),
            "slow writes": partial(self._write_slowly, server, group),
        }
        if kind in composite:
            return composite[kind]()
        if kind in ("reboot", "lost writes"):
            cluster.reboot(server)
        elif kind == "failed writes":
            cluster.execute_at("fail", server)
        else:
            if kind.startswith("change") and self._rng.chance(0.5):  # most leaders refuse it before a commit
                complete(replicate(cluster, server, group, self._patience))
            request = cast(EventKind, kind)
            cluster.execute_at(request, server, **self._arguments(request, server))
        return deliver_until_quiet(cluster, group)

    def _replicate(self, leader: str, group: Sequence[str]) -> Iterator[None]:
        self._cluster.execute_at("heartbeat", leader)
        return replicate(self._cluster, leader, group, self._patience)

    def _elect(self, server: str, group: Sequence[str]) -> Iterator[None]:
        cluster = self._cluster
        step_down(cluster, server)
        if cluster.states[server].role != "leader":
            campaign(cluster, server, group, 1 + self._patience)
        return replicate(cluster, server, group, self._patience) if self._rng.chance(0.4) else iter(())

    def _short_term(self, server: str) -> Iterator[None]:
        """Elect a server, give it one request, and let its entries reach few others. Figure 8 has four such terms."""
        cluster = self._cluster
        rng = self._rng
        voters = self._group(server, is_quorum=True)
        if cluster.states[server].role != "leader" and not campaign(cluster, server, voters, 1 + self._patience):
            return iter(())
        if rng.chance(0.5):
            complete(replicate(cluster, server, self._group(server, is_quorum=True), self._patience))
            kinds: list[EventKind] = [kind for kind in REQUESTS_OF_A_TERM if kind in self._rates]
            kind = rng.one_of(kinds) if kinds else "propose"
            cluster.execute_at(kind, server, **self._arguments(kind, server))
        reached = {rng.one_of(cluster.servers) for _ in range(rng.one_of((0, 0, 1, 1, 1, 2)))} - {server}
        if reached:
            complete(replicate(cluster, server, [server, *sorted(reached)], self._patience))
        return iter(())

    def _write_slowly(self, server: str, group: Sequence[str]) -> Iterator[None]:
        """Complete some writes of a server, one at a time. Its disk may be ahead of its completions."""
        cluster = self._cluster
        rng = self._rng
        cluster.stalled.add(server)
        for _ in range(rng.one_of((0, 0, 0, 2, 3))):
            cluster.execute_at("sync", server)
        for _ in range(1 + rng.below(cluster.pending[server] or 1)):
            cluster.execute_at("complete", server)
            complete(deliver_until_quiet(cluster, group))
            yield

    def _bad_link(self, leader: str) -> Iterator[None]:
        """Let a leader work with a quorum, while the messages of one follower are late, repeated and out of order."""
        cluster = self._cluster
        rng = self._rng
        messages = cluster.messages
        follower = rng.one_of([server for server in cluster.servers if server != leader] or [leader])
        others = [server for server in self._group(leader, is_quorum=True, avoided=follower) if server != follower]
        delivered: list[Message] = []
        for _ in range(BAD_LINK_EVENTS):
            held = [each for each in messages.waiting if {each.sender, each.to} == {leader, follower}]
            match rng.one_of(("propose", "commit", "heartbeat", "compact", "repeat", *["deliver"] * 4)):
                case "propose" | "heartbeat" as do:
                    cluster.execute_at(do, leader)
                case "commit":
                    complete(deliver_until_quiet(cluster, others))
                case "compact":
                    cluster.execute_at("compact", rng.one_of((leader, follower)))
                case "repeat" if delivered:
                    cluster.deliver(rng.one_of(delivered))
                case "deliver" if held:
                    delivered.append(rng.one_of(held))
                    cluster.deliver(delivered[-1])
                    yield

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
            member, to = possible[rng.weighted([1 if to == "removed" else len(voters) for _, to in possible])]
            return {"member": member, "to": to}
        return {}

    def _members_of(self, server: str) -> TraceConfiguration:
        return self._cluster.configurations(self._cluster.logs[server])[-1]

    def _group(self, server: str, is_quorum: bool = False, avoided: str | None = None) -> list[str]:
        """Return a server and some others: mostly a bare majority, because that leaves the most servers behind."""
        cluster = self._cluster
        rng = self._rng
        members = self._members_of(server)
        rare = {avoided or self._laggard}
        if rng.chance(0.7):  # an old leader does harm only as long as it does not learn of a new one
            rare |= {other for other in cluster.servers if cluster.states[other].term > cluster.states[server].term}
            rare |= set(cluster.running_leaders())
        others = [other for other in cluster.servers if other != server]
        ordered = [server]
        while others:
            ordered.append(others.pop(rng.weighted([RARELY if other in rare else 1 for other in others])))
        majority = 1 + len(members.voters) // 2
        if not is_quorum:
            return ordered[: majority + rng.one_of((-1 - rng.below(majority), 0, 0, 0, 0, 1, len(ordered)))] or [server]
        voters = [each for each in ordered if each == server or members.is_voter(each)]
        size = next((size for size in range(1, len(voters)) if members.is_quorum(frozenset(voters[:size]))), None)
        return voters[:size]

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

    def _shuffle(self, leader: str, group: Sequence[str]) -> Iterator[None]:
        """Give a leader a few writes, and deliver some messages in any order. Its followers end up all different."""
        cluster = self._cluster
        rng = self._rng
        for _ in range(1 + rng.below(MAX_SHUFFLED_WRITES)):
            cluster.execute_at("propose", leader)
        if rng.chance(0.6):  # only the responses are out of order
            for message in [each for each in cluster.messages.waiting if each.to in group]:
                cluster.deliver(message)
        for _ in range(rng.below(SHUFFLED_DELIVERIES * len(group))):
            if inside := [each for each in cluster.messages.waiting if each.to in group]:
                cluster.deliver(rng.one_of(inside))
                yield

    def _deliver_late(self) -> Iterator[None]:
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

    def _deliver_backlog(self) -> Iterator[None]:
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
