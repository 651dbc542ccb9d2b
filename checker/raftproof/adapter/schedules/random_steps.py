"""Random macro steps: elections and replication within random groups, mixed with the inputs of a run's `Swarm`.

Macro steps make progress with few requests, but deliver messages in order. So a run may also *interrupt* them: before
any delivery, an old message can return, an input can arrive, or the message can be lost.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice, takewhile
from operator import eq
from typing import Literal

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import EventKind
from raftproof.adapter.schedules.macro_steps import campaign, complete, deliver_until_quiet, replicate, split, step_down
from raftproof.adapter.schedules.novelty import Features, draw_novel_event
from raftproof.adapter.schedules.swarm import Swarm
from raftproof.engine.simulation.scheduler import Rng
from raftproof.oracle.steps import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    Message,
    RequestVoteResponse,
    TraceConfiguration,
    TracedEntry,
)

MacroKind = Literal[
    "elect", "replicate", "input", "short term", "bad link", "shuffle", "late",
    "slow writes", "lost writes", "failed writes", "slow apply",
]  # fmt: skip

BASIC_RATES: Mapping[MacroKind, float] = {"elect": 2, "replicate": 3}
"""The relative frequencies of the macro steps that every run uses."""

OPTIONAL_RATES: Mapping[MacroKind, float] = {
    "short term": 6,
    "bad link": 1.5,
    "late": 2.5,
    "shuffle": 1.5,
}
"""The relative frequencies of the macro steps from which a run selects."""

WRITE_RATES: Mapping[MacroKind, float] = {"slow writes": 8, "lost writes": 2, "failed writes": 1}
"""The relative frequencies of the macro steps that need a server with pending writes."""

OF_LEADERS = ("replicate", "bad link", "shuffle")

Interruption = Literal["old message", "input", "loss"]

INTERRUPTION_RATES: Mapping[Interruption, float] = {"old message": 1, "input": 2, "loss": 1}

INTERRUPTION_CHANCES = (0.0, 0.0, 0.05, 0.15)
"""A run draws one of these as the chance that a delivery is interrupted."""

NOVELTY_CHANCES = (0.0, 0.3, 1.0)
"""A run draws one of these as the chance to look for a novel event after a macro step."""

LOSSY_TYPES = (AppendEntriesResponse, AppendEntriesResponse, AppendEntries, InstallSnapshot, RequestVoteResponse)
LOSSY_RUN_CHANCE = 0.3
"""Such a run holds back many messages of one type, like a link that is slow in one direction, or for large messages."""

EAGER_COMPACTION_CHANCE = 0.4
"""The share of runs with compaction whose leaders compact whenever that leaves a server in need of a snapshot."""

DOOMED_WRITES = (0, 0, 2, 5)
"""A run draws one of these as the most writes that a leader appends just before it is replaced, so logs diverge."""

MAX_INTERRUPTIONS = 6
"""The limit for one macro step. Interruptions cause further messages, so the step might otherwise never end."""

BURSTS = (1, 1, 1, 1, 2, 3)
WRITE_BURSTS = (1, 1, 2, 3, 5, 10)
"""How many inputs of one kind arrive before any message does. Bursts fill queues and windows, and split votes."""

NEW_STALLS_CHANCE = 0.3
"""Before each macro step. A disk must be stalled for several, so that a new leader replaces its pending entries."""

REQUESTS_OF_A_TERM: tuple[EventKind, ...] = ("propose", "change", "change", "change_voters")

PREFIXES = (0, 0, 1, 1, 2, 3, 5)
"""The numbers of deliveries, or of visible changes, after which a macro step may end early."""

BAD_LINK_EVENTS = 30

MAX_SHUFFLED_WRITES = 4
SHUFFLED_DELIVERIES = 6
"""The most for each server."""

RARELY = 0.1
"""The relative weight of a server that a group tends to avoid."""


def random_macro_steps(cluster: AdapterCluster, seed: int, tried: Features | None = None) -> Iterator[None]:
    """Execute random macro steps without end; yield after each, and within some.

    With `tried`, which counts the novel events of earlier runs, such an event may follow a macro step.
    """
    steps = RandomMacroSteps(cluster, seed)
    steps.maybe_warm_up()
    while True:
        yield from steps.execute_one()
        yield
        if tried is not None:
            yield from steps.maybe_execute_novel_event(tried)


def holders_of(cluster: AdapterCluster, entries: list[TracedEntry]) -> list[str]:
    return [server for server in cluster.servers if cluster.logs[server][: len(entries)] == entries]


def common_length(one: Sequence[TracedEntry], other: Sequence[TracedEntry]) -> int:
    return sum(takewhile(bool, map(eq, one, other)))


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
        self._swarm = swarm = Swarm(cluster, self._rng)
        self._rates = {**BASIC_RATES, **swarm.select(OPTIONAL_RATES, heavy_use=1.5)}
        self._rates["input"] = sum(swarm.input_rates.values()) * self._rng.one_of((0.4, 1, 2))
        if cluster.has_pending_writes:
            self._rates |= swarm.select(WRITE_RATES, heavy_use=1)
        if cluster.setup.options.lagging_apply:
            self._rates["slow apply"] = 2
        self._interruption_rates = swarm.select(INTERRUPTION_RATES)
        self._interruption_chance = self._rng.one_of(INTERRUPTION_CHANCES)
        self._novelty_chance = self._rng.one_of(NOVELTY_CHANCES)
        self._doomed_writes = self._rng.one_of(DOOMED_WRITES)
        self._lossy_type = self._rng.one_of(LOSSY_TYPES) if self._rng.chance(LOSSY_RUN_CHANCE) else None
        self._compacts_eagerly = "compact" in swarm.input_rates and self._rng.chance(EAGER_COMPACTION_CHANCE)
        self._interruptions = 0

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
        if cluster.has_pending_writes and rng.chance(NEW_STALLS_CHANCE):
            cluster.stalled = self._swarm.draw_slow_servers()
        if cluster.setup.options.lagging_apply and rng.chance(NEW_STALLS_CHANCE):
            cluster.lagging = self._swarm.draw_slow_servers()
        kind = self._draw_kind()
        server = self._draw_actor(kind)
        if kind == "bad link":  # its most unusual states last only until the next message
            yield from self._bad_link(server)
        else:
            yield from self._execute_interrupted(kind, server)
        if self._compacts_eagerly:
            self._compact_at_leaders()
        if "read" in cluster.can:
            self._read_at_stale_leaders()

    def maybe_execute_novel_event(self, tried: Features) -> Iterator[None]:
        """Execute an event that is new for the state of its server, if any, and often let its effects spread."""
        cluster = self._cluster
        rng = self._rng
        if rng.chance(self._novelty_chance) and (event := draw_novel_event(cluster, tried, rng)):
            cluster.messages.set_all_aside()
            cluster.execute(event)
            yield
            if rng.chance(0.7):
                complete(deliver_until_quiet(cluster, rng.one_of((cluster.servers, self._group(event.server)))))

    def _execute_interrupted(self, kind: MacroKind, server: str) -> Iterator[None]:
        """Execute a macro step or a prefix of it. Yield at each new commit, which the other servers do not know yet."""
        cluster = self._cluster
        prefix = self._rng.one_of(PREFIXES) if self._rng.chance(self._prefix_chance) else None
        committed = len(cluster.committed_log)
        self._interruptions = 0
        cluster.interruption = self._maybe_interrupt
        for _ in islice(self._begin(kind, server), prefix):
            if len(cluster.committed_log) > committed:
                committed = len(cluster.committed_log)
                cluster.interruption = None  # the caller may end the run here, and begin a recovery
                yield
                cluster.interruption = self._maybe_interrupt
        cluster.interruption = None

    def _draw_kind(self) -> MacroKind:
        cluster = self._cluster
        rates = {kind: rate for kind, rate in self._rates.items() if kind not in WRITE_RATES or cluster.writers}
        if not cluster.running_leaders():
            rates = {kind: rate for kind, rate in rates.items() if kind not in OF_LEADERS}
            rates["input"] /= 4  # most inputs have no effect without a leader
        return self._swarm.draw(rates)

    def _draw_actor(self, kind: MacroKind) -> str:
        rng = self._rng
        servers = self._cluster.servers
        leaders = self._cluster.running_leaders()
        if kind in WRITE_RATES:
            return rng.one_of(self._cluster.writers)
        if kind in OF_LEADERS:
            return rng.one_of(leaders)
        if kind == "slow apply":
            return rng.one_of(list(filter(self._cluster.has_unapplied_entries, servers)) or servers)
        members = self._members_of(leaders[0] if leaders else rng.one_of(servers))
        others = [server for server in servers if server not in leaders and members.is_voter(server)]
        return rng.one_of(others if kind in ("elect", "short term") and others and rng.chance(0.7) else servers)

    def _begin(self, kind: MacroKind, server: str) -> Iterator[object]:
        """Execute the first events of a macro step; return the rest."""
        if kind == "input":
            return self._send_burst()
        if kind in ("elect", "short term"):
            self._write_at_doomed_leader(server)
        group = self._usual_group(server)
        macro_steps: dict[MacroKind, Callable[[], Iterator[object]]] = {
            "elect": partial(self._elect, server, group),
            "replicate": partial(self._replicate, server, group),
            "short term": partial(self._short_term, server),
            "shuffle": partial(self._shuffle, server, group),
            "late": self._deliver_late,
            "slow writes": partial(self._write_slowly, server, group),
            "lost writes": partial(self._send_and_settle, "crash", server, group),
            "failed writes": partial(self._send_and_settle, "fail", server, group),
            "slow apply": partial(self._send_and_settle, "apply", server, group),
        }
        return macro_steps[kind]()

    # Inputs

    def _send(self, kind: EventKind | None = None, server: str | None = None) -> None:
        event = self._swarm.draw_input(kind, server)
        self._cluster.execute(event)
        if event.do == "crash":  # to the others, a server outside their group is as good as down
            self._cluster.execute_at("restart", event.server)

    def _send_and_settle(self, kind: EventKind, server: str, group: Sequence[str]) -> Iterator[None]:
        self._send(kind, server)
        return deliver_until_quiet(self._cluster, group)

    def _send_burst(self) -> Iterator[None]:
        """Send one or more inputs of one kind, and deliver the resulting messages within a group."""
        cluster = self._cluster
        rng = self._rng
        kind = self._swarm.draw(self._swarm.input_rates)
        server = self._swarm.draw_server(kind)
        group = self._usual_group(server)
        leaders = cluster.running_leaders()
        if leaders and server not in leaders and kind != "timeout":  # the server may forward the input
            group = list(dict.fromkeys([server, *self._usual_group(rng.one_of(leaders))]))
        if kind in ("change", "change_voters", "read") and leaders and rng.chance(0.5):
            # Most leaders refuse or postpone these inputs until they have committed an entry of their own term.
            complete(replicate(cluster, server if server in leaders else leaders[0], group, self._patience))
        self._send(kind, server)
        for _ in range(rng.one_of(WRITE_BURSTS if kind == "propose" else BURSTS) - 1):
            self._send(kind, server if kind in ("propose", "change", "change_voters") else rng.one_of(group))
        if kind != "propose" and server in leaders and rng.chance(0.2):  # clients do not pause for an operator
            self._send("propose", server)
        return deliver_until_quiet(cluster, group)

    def _write_at_doomed_leader(self, successor: str) -> None:
        cluster = self._cluster
        leader = next(iter(cluster.running_leaders()), successor)
        if leader != successor and cluster.states[leader].last - cluster.states[leader].commit < self._doomed_writes:
            for _ in range(self._rng.below(1 + self._doomed_writes)):
                cluster.execute_at("propose", leader)
            cluster.messages.set_all_aside()

    def _compact_at_leaders(self) -> None:
        cluster = self._cluster
        for leader in cluster.running_leaders():
            compactable = range(cluster.snapshots[leader], cluster.states[leader].commit)
            if any(common_length(cluster.logs[leader], log) in compactable for log in cluster.logs.values()):
                cluster.execute_at("compact", leader)

    def _maybe_interrupt(self, message: Message) -> bool:
        """Maybe let something happen just before a message arrives. Return False if the message is lost."""
        if type(message) is self._lossy_type and self._rng.chance(0.6 if self._lossy_type is InstallSnapshot else 0.3):
            return False
        if self._interruptions >= MAX_INTERRUPTIONS or not self._rng.chance(self._interruption_chance):
            return True
        self._interruptions += 1
        interruption = self._swarm.draw(self._interruption_rates)
        if interruption == "input":
            self._send(server=self._rng.one_of((None, message.to, message.sender)))
        elif interruption == "old message":
            for old in self._swarm.draw_old_messages(message.to):
                self._cluster.deliver(old)
        return interruption != "loss"

    # Macro steps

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
            kinds: list[EventKind] = [kind for kind in REQUESTS_OF_A_TERM if kind in self._swarm.input_rates]
            self._send(rng.one_of(kinds) if kinds else "propose", server)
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

    def _usual_group(self, server: str) -> list[str]:
        if server not in self._groups or not self._rng.chance(self._same_group_chance):
            self._groups[server] = self._group(server)
        return self._groups[server]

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
        if is_quorum:
            ordered = [other for other in ordered if other == server or members.is_voter(other)]
        sizes = (size for size in range(1, len(ordered)) if members.is_quorum(frozenset(ordered[:size])))
        size = next(sizes, len(ordered))
        if not is_quorum:
            size += rng.one_of((-1 - rng.below(size), 0, 0, 0, 0, 1, len(ordered)))
        return ordered[: max(1, size)]

    def _read_at_stale_leaders(self) -> None:
        """Read through each leader that has missed a commit, because such a read is the most likely to be stale.

        The leader then hears everything that could mislead it: its old messages, and the servers that know no better.
        """
        cluster = self._cluster
        for leader in cluster.running_leaders():
            state = cluster.states[leader]
            is_due = state.term not in self._stale_terms or self._rng.chance(0.1)
            if state.commit < len(cluster.committed_log) and is_due:
                self._stale_terms.add(state.term)
                cluster.messages.set_all_aside()
                unaware = [server for server in cluster.servers if cluster.states[server].term <= state.term]
                cluster.execute_at("read", leader)
                if "read" in self._swarm.input_rates:
                    cluster.execute_at("read", self._rng.one_of(unaware))
                    for message in self._swarm.draw_replay(leader):
                        cluster.deliver(message)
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
        """Deliver some old messages, and the responses to the last one."""
        cluster = self._cluster
        if self._rng.chance(0.4):
            late = self._swarm.draw_replay(self._rng.one_of(cluster.servers))
        else:
            late = self._swarm.draw_old_messages()
        if not late:
            return iter(())
        for message in late:
            cluster.deliver(message)
        return deliver_until_quiet(cluster, (late[-1].sender, late[-1].to))
