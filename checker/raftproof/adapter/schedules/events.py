"""Choose the events of a run at random, with parameters that change from phase to phase.

Rare behaviour needs several unusual events in a row: an isolated leader appends entries, another leader is elected, the
old one returns with a longer log of an older term. If all faults occurred at all times, this would never happen. So
each phase enables some faults and disables others (Groce et al., "Swarm Testing", ISSTA 2012): one isolates a server,
another delays messages, crashes new leaders, or has no faults at all.

The choices depend only on the seed and the responses of the adapter.

The simulator's scheduler (`raftproof.engine.simulation.scheduler`) uses the same idea, and the two share `Rng`. They do
not share their parameters: the simulator knows nothing of Raft and draws one profile for a long walk. Here every
request is a round trip to another process, so faults aim at leaders and stale logs, and change within a run.
"""

from collections.abc import Iterator, Mapping
from itertools import permutations
from typing import Literal, NamedTuple

from msgspec.structs import replace

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import ClusterEvent, EventKind
from raftproof.adapter.schedules.swarm import Swarm
from raftproof.engine.simulation.scheduler import Rng
from raftproof.model import Network
from raftproof.oracle.steps import Message, PreVote, RequestVote
from raftspec.quorum import majority

# The length of a phase, in events.
SHORTEST_PHASE = 10
LONGEST_PHASE = 80

INPUT_RATES: Mapping[EventKind, float] = {"propose": 1.0, "heartbeat": 0.5, "timeout": 0.1}
"""Relative frequencies of the inputs."""

WRITE_KINDS: tuple[EventKind, ...] = ("complete", "sync", "fail")

HEARS_LEADER_CHANCE = 0.2
"""With PreVote: the probability that the receiver of a vote request has heard from a leader recently."""

OLD_MESSAGE_DRAWS = 4
"""Draw this many old messages and repeat the latest: the oldest rarely have an effect."""

MAJORITY_LOSS_FACTOR = 0.2
"""Factor for the probability of a crash that leaves no majority."""

MAX_CRASH_AFTER = 5
"""A server that crashes within a step does so after at most this many effects."""

RANDOM_INPUT_CHANCE = 0.03
"""Probability of an input for a random server, even one without meaning, such as a heartbeat timeout at a follower."""

MIN_TIMEOUT_RATE = 0.002
"""Minimum rate of election timeouts, so that there always is a next event."""

MAX_WAITING = 60
"""Above this number of waiting messages, the oldest are set aside."""

SAME_CUT_CHANCE = 0.5
"""Probability that the next phase cuts the same links."""

EVENTS_BETWEEN_YIELDS = 10

MAX_LEADERLESS_TRIES = 4
"""A phase ends after this many undeliverable messages or new elections without a leader."""


Cut = Literal["none", "partition", "inbound", "outbound", "random links"]

CUTS: tuple[Cut, ...] = ("none", "none", "partition", "partition", "inbound", "outbound", "random links")
"""The kinds of cuts that a phase draws from; a repeated one is more likely."""


class FaultPhase:
    """The random parameters of a phase that begins after `now` events. Chances are those of the next event."""

    def __init__(self, rng: Rng, cluster: AdapterCluster, now: int) -> None:
        self.until = now + SHORTEST_PHASE + rng.below(LONGEST_PHASE - SHORTEST_PHASE)
        """The number of the first event of the next phase."""

        self.loss_chance = rng.one_of((0.0, 0.0, 0.1, 0.4))
        self.repeat_chance = rng.one_of((0.0, 0.05, 0.3))
        """The chance to deliver an old message: one that was delivered before, or set aside."""
        self.input_chance = rng.one_of((0.05, 0.1, 0.3, 0.6))
        """The chance of another event than a delivery while messages wait."""
        self.leaderless_factor = rng.one_of((0.05, 0.2, 1.0))
        """A factor for `input_chance` while there is no leader: a low one lets elections finish."""
        self.prefers_newest = rng.chance(0.3)
        self.draws = rng.one_of((1, 2, 6, 20))
        """Of this many random waiting messages, the newest or the oldest is delivered. 1 gives a random order."""

        self.crash_within_chance = rng.one_of((0.0, 0.0, 0.02, 0.1)) if "crash_after" in cluster.can else 0.0
        self.crash_chance = rng.one_of((0.0, 0.0, 0.005, 0.02, 0.1))
        self.restart_chance = rng.one_of((0.05, 0.1, 0.3))

        self.rates = {kind: rate * rng.one_of((0.0, 0.3, 1.0, 3.0)) for kind, rate in INPUT_RATES.items()}
        self.favourite = favourite(rng, cluster)
        """The server with the most election timeouts."""
        self.others_rate = rng.one_of((0.02, 0.3, 1.0))
        """The frequency of election timeouts at the other servers, relative to the favourite."""

        self.cut = cut_links(rng, cluster, rng.one_of(CUTS))
        self.holds_messages = rng.chance(0.5)
        """Whether messages on cut links keep waiting; otherwise they are set aside."""

        self.swarm_chance = rng.one_of((0.05, 0.2, 0.6))
        """The chance that an input is one of the run's features, rather than a write or a timeout."""

        self.apply_chances = draw_speeds(rng, cluster) if cluster.setup.options.lagging_apply else {}
        """For each server, the chance that its state machine applies a waiting entry."""

        self.write_chances = draw_speeds(rng, cluster) if cluster.has_pending_writes else {}
        """For each server, the chance that something happens to its pending writes."""
        self.write_rates = [1, rng.one_of((0, 0, 1)), rng.one_of((0, 0, 0.05))] if self.write_chances else []
        """The relative frequencies of WRITE_KINDS."""


class WeightedInput(NamedTuple):
    """A possible input, and its relative frequency."""

    kind: EventKind
    server: str
    rate: float


def favourite(rng: Rng, cluster: AdapterCluster) -> str:
    """Draw a server: often the one with the longest log among those without an entry of the latest term.

    Such a server is the one that a wrong comparison of logs would elect.
    """
    last_terms = {server: log[-1].term if log else 0 for server, log in cluster.logs.items()}
    behind = [server for server, term in last_terms.items() if term < max(last_terms.values())]
    if behind and rng.chance(0.5):
        return max(behind, key=lambda server: len(cluster.logs[server]))
    return rng.one_of(cluster.servers)


def draw_speeds(rng: Rng, cluster: AdapterCluster) -> dict[str, float]:
    """Draw the chance that each disk or state machine makes progress. One is slow or stalled, often a leader's."""
    chances = dict.fromkeys(cluster.servers, rng.one_of((0.3, 0.9)))
    chances[rng.one_of([*cluster.running_leaders() * 2, *cluster.servers])] = rng.one_of((0.0, 0.03, 0.1))
    return chances


def cut_links(rng: Rng, cluster: AdapterCluster, kind: Cut) -> frozenset[tuple[str, str]]:
    """Draw the links to cut: all of a few servers, those to them, those from them, or any.

    Half of the time, the server is a leader.
    """
    leaders = cluster.running_leaders()
    links = list(permutations(cluster.servers, 2))
    some = {server for server in cluster.servers if rng.chance(0.3)}
    if leaders and rng.chance(0.5):
        some = {rng.one_of(leaders)}
    match kind:
        case "partition":
            return frozenset((sender, to) for sender, to in links if (sender in some) != (to in some))
        case "inbound":
            return frozenset((sender, to) for sender, to in links if to in some)
        case "outbound":
            return frozenset((sender, to) for sender, to in links if sender in some)
        case "random links":
            return frozenset(link for link in links if rng.chance(0.3))
    return frozenset()


def random_events(cluster: AdapterCluster, seed: int) -> Iterator[None]:
    """Execute random events without end; yield after each few."""
    scheduler = EventScheduler(cluster, seed)
    while True:
        for _ in range(EVENTS_BETWEEN_YIELDS):
            cluster.execute(scheduler.next())
        yield


class EventScheduler:
    """Chooses the events of a run."""

    def __init__(self, cluster: AdapterCluster, seed: int) -> None:
        self._cluster = cluster
        self._rng = Rng(seed)
        self._swarm = Swarm(cluster, self._rng)
        self._now = cluster.next_number - 1
        self._leaderless_tries = 0
        self._phase = FaultPhase(self._rng, cluster, self._now)

    def next(self) -> ClusterEvent:
        """Return the next event. It may have no effect."""
        self._now += 1
        if self._now >= self._phase.until or self._leaderless_tries > MAX_LEADERLESS_TRIES:
            self._begin_phase()
        messages = self._cluster.messages
        while len(messages.waiting) > MAX_WAITING:
            messages.set_aside(messages.waiting[0])
        crash = self._crash()
        if crash is not None:
            return crash
        event = self._write() or self._apply() or self._repeat() or self._deliver() or self._input()
        if self._is_vote_request(event) and self._rng.chance(HEARS_LEADER_CHANCE):
            event = replace(event, hears_leader=True)
        if event.do != "crash" and self._rng.chance(self._phase.crash_within_chance):
            event = replace(event, crash_after=1 + self._rng.below(MAX_CRASH_AFTER - 1))
        return event

    def _is_vote_request(self, event: ClusterEvent) -> bool:
        sent = (
            self._cluster.messages.find(event)
            if self._cluster.setup.options.pre_vote and event.do == "deliver"
            else None
        )
        return sent is not None and isinstance(sent, RequestVote | PreVote)

    def _begin_phase(self) -> None:
        before = self._phase
        # A cut that may have prevented an election is not kept.
        keeps_cut = self._leaderless_tries == 0 and self._rng.chance(SAME_CUT_CHANCE)
        self._phase = FaultPhase(self._rng, self._cluster, self._now)
        self._leaderless_tries = 0
        if keeps_cut:
            self._phase.cut = before.cut
            self._phase.holds_messages = before.holds_messages

    def _crash(self) -> ClusterEvent | None:
        """Maybe crash or restart a server; half of the crashes hit a leader."""
        rng = self._rng
        cluster = self._cluster
        up = cluster.running
        down = sorted(cluster.crashed, key=cluster.servers.index)
        if down and (not up or rng.chance(self._phase.restart_chance)):
            return ClusterEvent(self._now, "restart", rng.one_of(down))
        factor = 1.0 if len(up) > majority(len(cluster.servers)) else MAJORITY_LOSS_FACTOR
        if rng.chance(self._phase.crash_chance * factor):
            leaders = cluster.running_leaders()
            targets = leaders if leaders and rng.chance(0.5) else up
            return ClusterEvent(self._now, "crash", rng.one_of(targets))
        return None

    def _write(self) -> ClusterEvent | None:
        """Maybe let a pending write reach its disk, complete, or fail."""
        phase = self._phase
        for server in self._cluster.writers if phase.write_chances else ():
            if self._rng.chance(phase.write_chances[server]):
                return ClusterEvent(self._now, WRITE_KINDS[self._rng.weighted(phase.write_rates)], server)
        return None

    def _apply(self) -> ClusterEvent | None:
        """Maybe let a lagging state machine advance."""
        cluster = self._cluster
        for server, chance in self._phase.apply_chances.items():
            # Half the chance, because a request has no effect while the entry waits for a stalled disk.
            if server not in cluster.crashed and cluster.has_unapplied_entries(server) and self._rng.chance(chance / 2):
                return ClusterEvent(self._now, "apply", server)
        return None

    def _repeat(self) -> ClusterEvent | None:
        """Maybe deliver an old message: a duplicate, or one that was set aside."""
        old = self._cluster.messages.old
        rng = self._rng
        if old and rng.chance(self._phase.repeat_chance):
            sent = old[max(rng.below(len(old)) for _ in range(OLD_MESSAGE_DRAWS))]
            if rng.chance(0.3):
                sent = self._swarm.draw_old_messages()[0]
            return self._delivery(sent) if self._arrives(sent) else None
        return None

    def _deliver(self) -> ClusterEvent | None:
        """Maybe deliver a waiting message."""
        leaders = self._cluster.running_leaders()
        if self._rng.chance(self._phase.input_chance * (1.0 if leaders else self._phase.leaderless_factor)):
            return None
        sent = self._draw()
        if sent is None and not leaders:
            self._leaderless_tries += 1
        return None if sent is None else self._delivery(sent)

    def _delivery(self, message: Message) -> ClusterEvent:
        return self._cluster.messages.delivery(message, self._now)

    def _arrives(self, sent: Message) -> bool:
        return sent.to not in self._cluster.crashed and (sent.sender, sent.to) not in self._phase.cut

    def _draw(self) -> Message | None:
        """Draw a waiting message that can be delivered; some are set aside on the way."""
        messages = self._cluster.messages
        rng = self._rng
        for _ in range(len(messages.waiting)):
            if not messages.waiting:
                return None
            drawn = [rng.below(len(messages.waiting)) for _ in range(self._phase.draws)]
            sent = messages.waiting[max(drawn) if self._phase.prefers_newest else min(drawn)]
            if messages.network is Network.FIFO:
                sent = next(other for other in messages.waiting if (other.sender, other.to) == (sent.sender, sent.to))
            if rng.chance(self._phase.loss_chance):
                messages.set_aside(sent)
            elif self._arrives(sent):
                return sent
            elif not self._phase.holds_messages:
                messages.set_aside(sent)
        return None

    def _input(self) -> ClusterEvent:
        """Draw an input other than a message, mostly one that fits the role of the server."""
        rng = self._rng
        cluster = self._cluster
        up = cluster.running
        if rng.chance(self._phase.swarm_chance * (1.0 if cluster.running_leaders() else 0.25)):
            return replace(self._swarm.draw_input(), number=self._now)
        if rng.chance(RANDOM_INPUT_CHANCE):
            return ClusterEvent(self._now, rng.one_of(tuple(INPUT_RATES)), rng.one_of(up))
        choices = self._fitting_inputs()
        rates = [choice.rate for choice in choices]
        if not any(rates):
            return ClusterEvent(self._now, "heartbeat", rng.one_of(up))
        chosen = choices[rng.weighted(rates)]
        if chosen.kind == "timeout" and not cluster.running_leaders():
            self._leaderless_tries += 1
        return ClusterEvent(self._now, chosen.kind, chosen.server)

    def _fitting_inputs(self) -> list[WeightedInput]:
        """Return proposals and heartbeats for the leaders, and election timeouts for the other running servers."""
        phase = self._phase
        inputs = []
        for server in self._cluster.running:
            if self._cluster.states[server].role == "leader":
                inputs.append(WeightedInput("propose", server, phase.rates["propose"]))
                inputs.append(WeightedInput("heartbeat", server, phase.rates["heartbeat"]))
            else:
                factor = 1.0 if server == phase.favourite else phase.others_rate
                inputs.append(WeightedInput("timeout", server, phase.rates["timeout"] * factor + MIN_TIMEOUT_RATE))
        return inputs
