"""The random choice of events in a run, with parameters that change from phase to phase.

Rare behaviour needs several unusual events in a row: an isolated leader appends entries, another leader is elected, the
old one returns with a longer log of an older term. If all faults occurred at all times, this would never happen. So
each phase enables some faults and disables others (Groce et al., "Swarm Testing", ISSTA 2012): one isolates a server,
another delays messages, crashes new leaders, or has no faults at all.

The choices depend only on the seed and the responses of the adapter.
"""

from collections.abc import Mapping
from itertools import permutations
from typing import get_args

from msgspec.structs import replace

from raftproof.conformance.lockstep.message_pool import SentMessage
from raftproof.conformance.lockstep.protocol import EventKind, LockstepEvent, Membership
from raftproof.conformance.lockstep.run import LockstepRun
from raftproof.engine.simulation.scheduler import Rng
from raftproof.model import Network
from raftspec.quorum import majority

SHORTEST_PHASE, LONGEST_PHASE = 10, 80

INPUT_RATES: Mapping[EventKind, float] = {"propose": 1.0, "heartbeat": 0.5, "timeout": 0.1}
"""Relative frequencies of the inputs."""

OLD_MESSAGE_DRAWS = 4
"""Draw this many old messages and repeat the latest: the oldest rarely have an effect."""

MAJORITY_LOSS_FACTOR = 0.2
"""Factor for the probability of a crash that leaves no majority."""

MAX_CRASH_AFTER = 5
"""A server that crashes within a step does so after at most this many effects."""

CHANGE_CHANCE = 0.1
"""Probability that an input changes the members, if there are spare servers."""

RANDOM_INPUT = 0.03
"""Probability of an input for a random server, even one without meaning, such as a heartbeat timeout at a follower."""

MIN_TIMEOUT_RATE = 0.002
"""Minimum rate of election timeouts, so that there always is a next event."""

MAX_WAITING = 60
"""Above this number of waiting messages, the oldest are set aside."""

SAME_CUT = 0.5
"""Probability that the next phase cuts the same links."""

MAX_LEADERLESS_TRIES = 4
"""A phase ends after this many undeliverable messages or new elections without a leader."""


class Phase:
    """The parameters of a phase, which begins after `now` events. Chances are those of the next event."""

    def __init__(self, rng: Rng, run: LockstepRun, now: int) -> None:
        self.until = now + SHORTEST_PHASE + rng.below(LONGEST_PHASE - SHORTEST_PHASE)
        self.loss = rng.one_of((0.0, 0.0, 0.1, 0.4))
        # Chance to deliver an old message: one that was delivered before, or set aside.
        self.repeat_chance = rng.one_of((0.0, 0.05, 0.3))
        # Chance of another event than a delivery while messages wait; without a leader, it is multiplied by the factor.
        self.input_chance = rng.one_of((0.05, 0.1, 0.3, 0.6))
        self.leaderless_factor = rng.one_of((0.05, 0.2, 1.0))
        # Draw some waiting messages and deliver the newest or the oldest: 1 gives a random order, 20 almost that of
        # sending.
        self.newest = rng.chance(0.3)
        self.draws = rng.one_of((1, 2, 6, 20))
        self.crash_within = rng.one_of((0.0, 0.0, 0.02, 0.1)) if run.can_crash_within else 0.0
        self.crash_chance = rng.one_of((0.0, 0.0, 0.005, 0.02, 0.1))
        self.restart_chance = rng.one_of((0.05, 0.1, 0.3))
        self.rates = {kind: rate * rng.one_of((0.0, 0.3, 1.0, 3.0)) for kind, rate in INPUT_RATES.items()}
        # The server with the most election timeouts, and their relative frequency at the others.
        self.favourite = favourite(rng, run)
        self.others_rate = rng.one_of((0.02, 0.3, 1.0))
        # Messages on cut links are held back, or set aside.
        self.cut = cut_links(rng, run, rng.one_of(("none", "none", "apart", "apart", "deaf", "mute", "links")))
        self.holds = rng.chance(0.5)


def favourite(rng: Rng, run: LockstepRun) -> str:
    """Draw a server: often the one with the longest log among those without an entry of the latest term."""
    latest = max(log[-1:] for log in run.logs.values())
    behind = [server for server in run.servers if run.logs[server][-1:] != latest]
    if behind and rng.chance(0.5):
        return max(behind, key=lambda server: len(run.logs[server]))
    return rng.one_of(run.servers)


def cut_links(rng: Rng, run: LockstepRun, kind: str) -> frozenset[tuple[str, str]]:
    """Draw the links to cut: all of a few servers, those to them, those from them, or any.

    Half of the time, the server is a leader.
    """
    leaders, links = run.leaders, list(permutations(run.servers, 2))
    some = {server for server in run.servers if rng.chance(0.3)}
    if leaders and rng.chance(0.5):
        some = {rng.one_of(leaders)}
    match kind:
        case "apart":
            return frozenset(link for link in links if (link[0] in some) != (link[1] in some))
        case "deaf":
            return frozenset(link for link in links if link[1] in some)
        case "mute":
            return frozenset(link for link in links if link[0] in some)
        case "links":
            return frozenset(link for link in links if rng.chance(0.3))
    return frozenset()


class EventChooser:
    """Chooses the events of a run."""

    def __init__(self, run: LockstepRun, seed: int) -> None:
        self._run, self._rng = run, Rng(seed)
        self._now, self._leaderless_tries = run.next_number - 1, 0
        self._phase = Phase(self._rng, run, self._now)

    def next(self) -> LockstepEvent:
        """Return the next event. It may have no effect."""
        self._now += 1
        if self._now >= self._phase.until or self._leaderless_tries > MAX_LEADERLESS_TRIES:
            before, keeps_cut = self._phase, not self._leaderless_tries and self._rng.chance(SAME_CUT)
            self._phase, self._leaderless_tries = Phase(self._rng, self._run, self._now), 0
            if keeps_cut:
                self._phase.cut, self._phase.holds = before.cut, before.holds
        messages = self._run.messages
        while len(messages.waiting) > MAX_WAITING:
            messages.set_aside(messages.waiting[0])
        crash = self._crash()
        if crash is not None:
            return crash
        event = self._repeat() or self._deliver() or self._input()
        if self._rng.chance(self._phase.crash_within):
            event = replace(event, crash_after=1 + self._rng.below(MAX_CRASH_AFTER - 1))
        return event

    def _crash(self) -> LockstepEvent | None:
        """Maybe crash or restart a server; half of the crashes hit a leader."""
        rng, run = self._rng, self._run
        up, down = run.up, sorted(run.down, key=run.servers.index)
        if down and (not up or rng.chance(self._phase.restart_chance)):
            return LockstepEvent(self._now, "restart", rng.one_of(down))
        factor = 1.0 if len(up) > majority(len(run.servers)) else MAJORITY_LOSS_FACTOR
        if rng.chance(self._phase.crash_chance * factor):
            leaders = run.leaders
            return LockstepEvent(self._now, "crash", rng.one_of(leaders if leaders and rng.chance(0.5) else up))
        return None

    def _repeat(self) -> LockstepEvent | None:
        """Maybe deliver an old message: a duplicate, or one that was set aside."""
        old, rng = self._run.messages.old, self._rng
        if old and rng.chance(self._phase.repeat_chance):
            sent = old[max(rng.below(len(old)) for _ in range(OLD_MESSAGE_DRAWS))]
            return sent.delivery(self._now) if self._arrives(sent) else None
        return None

    def _deliver(self) -> LockstepEvent | None:
        """Maybe deliver a waiting message."""
        leaders = self._run.leaders
        if self._rng.chance(self._phase.input_chance * (1.0 if leaders else self._phase.leaderless_factor)):
            return None
        sent = self._draw()
        self._leaderless_tries += sent is None and not leaders
        return None if sent is None else sent.delivery(self._now)

    def _arrives(self, sent: SentMessage) -> bool:
        return sent.message.to in self._run.up and sent.link not in self._phase.cut

    def _draw(self) -> SentMessage | None:
        """Draw a waiting message that can be delivered; some are set aside on the way."""
        messages, rng = self._run.messages, self._rng
        for _ in range(len(messages.waiting)):
            if not messages.waiting:
                return None
            drawn = [rng.below(len(messages.waiting)) for _ in range(self._phase.draws)]
            sent = messages.waiting[max(drawn) if self._phase.newest else min(drawn)]
            if messages.network is Network.FIFO:
                sent = next(other for other in messages.waiting if other.link == sent.link)
            if rng.chance(self._phase.loss):
                messages.set_aside(sent)
            elif self._arrives(sent):
                return sent
            elif not self._phase.holds:
                messages.set_aside(sent)
        return None

    def _input(self) -> LockstepEvent:
        """Draw an input other than a message, mostly one that fits the role of the server."""
        rng, run, phase = self._rng, self._run, self._phase
        up = run.up
        if run.spares and run.leaders and rng.chance(CHANGE_CHANCE):
            member, to = rng.one_of(run.servers), rng.one_of(get_args(Membership))
            return LockstepEvent(self._now, "change", run.leaders[0], member=member, to=to)
        if rng.chance(RANDOM_INPUT):
            return LockstepEvent(self._now, rng.one_of(tuple(INPUT_RATES)), rng.one_of(up))
        choices: list[tuple[EventKind, str, float]] = []
        for server in up:
            if run.states[server].role == "leader":
                choices += [(kind, server, phase.rates[kind]) for kind in ("propose", "heartbeat")]
            else:
                others_rate = 1.0 if server == phase.favourite else phase.others_rate
                choices.append(("timeout", server, phase.rates["timeout"] * others_rate + MIN_TIMEOUT_RATE))
        if not sum(rate for _, _, rate in choices):
            return LockstepEvent(self._now, "heartbeat", rng.one_of(up))
        kind, server, _ = choices[rng.weighted([rate for _, _, rate in choices])]
        self._leaderless_tries += kind == "timeout" and not run.leaders
        return LockstepEvent(self._now, kind, server)
