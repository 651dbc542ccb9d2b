"""Chooses the next event of a random walk: new messages first, inputs by kind, and faults at rates of the walk's own.

Walks with different rates find more than similar ones (Groce et al., "Swarm Testing", ISSTA 2012). All choices use only
`Random.random` and never the order of a set, so the same seed gives the same walk everywhere.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from random import Random
from typing import NamedTuple, TypeVar

from raftproof.engine.behaviour import Execution, Kinds, Taken
from raftproof.engine.result import Event
from raftproof.engine.semantics import may_lose
from raftproof.errors import UsageError
from raftproof.model import Deliver, Envelope, Network, System, Value

T = TypeVar("T")


@dataclass(frozen=True)
class Faults:
    """Maximum rates of network faults; each walk uses a fraction of each.

    - loss: probability that a message is lost instead of delivered.
    - repeats: probability that the next event delivers an old or seemingly lost message again.
    - partitions: probability, per event, that a partition splits the processes into two random groups for a while.
    """

    loss: float = 0.3
    repeats: float = 0.2
    partitions: float = 0.01

    def __post_init__(self) -> None:
        for name in ("loss", "repeats", "partitions"):
            if not 0 <= getattr(self, name) <= 1:
                raise UsageError(f"{name} is a chance, from 0 to 1, not {getattr(self, name)}")


PARTS = (0.0, 0.03, 0.2, 1.0)
"""Fractions of a `Faults` rate that a walk may use."""

INPUTS = (0.02, 0.05, 0.1, 0.3)
"""Probability of taking an input while messages wait; low values let messages arrive."""

FACTORS = (0.1, 0.5, 1.0, 3.0)
"""Factors by which a walk may change the rate of a kind of input."""

DRAWS = (1, 2, 6)
"""Number of waiting messages to draw, of which the oldest is delivered (1: any order)."""

SHORTEST_PARTITION, LONGEST_PARTITION = 10, 200

MOST_WAITING, MOST_OLD = 1_000, 1_000
"""Number of messages that a walk remembers on a network that never removes them."""

TRIES = 60
"""Number of impossible events to draw in a row before the walk ends."""


class SwarmProfile(NamedTuple):
    """Random parameters that distinguish one walk from another."""

    loss: float
    repeats: float
    partitions: float
    inputs: float
    draws: int


class Rng:
    """Random choices that are the same in all versions of Python."""

    def __init__(self, seed: int) -> None:
        self._random = Random(seed)

    def chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def below(self, end: int) -> int:
        return int(self._random.random() * end)

    def one_of(self, choices: Sequence[T]) -> T:
        return choices[self.below(len(choices))]

    def weighted(self, weights: Sequence[float]) -> int:
        return self._random.choices(range(len(weights)), weights)[0]


class MessagePool:
    """The messages that a walk may deliver: waiting ones in sending order, and some old ones.

    On a set, old messages can always be delivered again, and a lost message is simply an old one.
    """

    def __init__(self, network: Network) -> None:
        self.waiting: list[Envelope] = []
        self.old: list[Envelope] = []
        self._vanishes = network is not Network.DUPLICATING
        self._in_order = network is Network.FIFO

    def send(self, envelopes: Sequence[Envelope], rng: Rng) -> None:
        self.waiting.extend(envelopes)
        while len(self.waiting) > MOST_WAITING and not self._vanishes:
            self.gone(0, rng)

    def draw(self, rng: Rng, draws: int) -> int:
        """Return the position of a deliverable message; at least one must be waiting."""
        position = min(rng.below(len(self.waiting)) for _ in range(draws))
        if self._in_order:
            link = self.waiting[position][:2]
            return next(earlier for earlier, envelope in enumerate(self.waiting) if envelope[:2] == link)
        return position

    def gone(self, position: int, rng: Rng) -> None:
        """Record that a waiting message was delivered or lost."""
        envelope = self.waiting.pop(position)
        if self._vanishes:
            return
        if len(self.old) < MOST_OLD:
            self.old.append(envelope)
        else:
            self.old[rng.below(MOST_OLD)] = envelope


class Scheduler:
    """Chooses the events of one walk."""

    def __init__(self, system: System, run: Execution, seed: int, faults: Faults, rates: Mapping[Value, float]) -> None:
        self._run = run
        self._rng = Rng(seed)
        self._profile = SwarmProfile(
            loss=faults.loss * self._rng.one_of(PARTS),
            repeats=faults.repeats * self._rng.one_of(PARTS),
            partitions=faults.partitions * self._rng.one_of(PARTS),
            inputs=self._rng.one_of(INPUTS),
            draws=self._rng.one_of(DRAWS),
        )
        self._base_rates = rates
        self._rates: dict[Value, float] = {}
        self._kinds = Kinds(run.semantics)
        self._pool = MessagePool(system.network)
        self._pool.send(run.semantics.initial_messages, self._rng)
        self._loses_by_event = may_lose(system)
        self._loses_in_silence = system.network is Network.DUPLICATING
        self._group: list[bool] | None = None
        self._until = 0
        self._now = 0

    def take(self) -> Taken | None:
        """Take the next event of the walk; return None if no possible event was found."""
        self._now += 1
        self._partition()
        for _ in range(TRIES):
            for event, position in self._proposals():
                taken = self._run.take(event)
                if taken is not None:
                    self._note(taken, position)
                    return taken
        return None

    def _partition(self) -> None:
        if self._group is not None and self._now >= self._until:
            self._group = None
        if self._group is None and self._rng.chance(self._profile.partitions):
            self._group = [self._rng.chance(0.5) for _ in self._run.processes]
            self._until = self._now + SHORTEST_PARTITION + self._rng.below(LONGEST_PARTITION - SHORTEST_PARTITION)

    def _arrives(self, envelope: Envelope) -> bool:
        return self._group is None or self._group[envelope.to] == self._group[envelope.sender]

    def _proposals(self) -> Iterator[tuple[Event, int | None]]:
        """Yield candidate events, of which one is taken, with the positions of waiting messages."""
        rng, pool = self._rng, self._pool
        if pool.old and rng.chance(self._profile.repeats):
            yield from self._repeat()
        elif pool.waiting and not rng.chance(self._profile.inputs):
            yield from self._deliver()
        else:
            yield from self._input()
            if not pool.waiting and pool.old:
                yield from self._repeat()

    def _repeat(self) -> Iterator[tuple[Event, int | None]]:
        envelope = self._rng.one_of(self._pool.old)
        if self._arrives(envelope):
            yield Event(envelope.to, Deliver(envelope.sender, envelope.message)), None

    def _deliver(self) -> Iterator[tuple[Event, int | None]]:
        """Deliver or lose a waiting message; messages across a partition are lost."""
        position = self._pool.draw(self._rng, self._profile.draws)
        envelope = self._pool.waiting[position]
        arrives = self._arrives(envelope)
        is_lost = not arrives or self._rng.chance(self._profile.loss)
        delivery = Event(envelope.to, Deliver(envelope.sender, envelope.message))
        if is_lost and self._loses_in_silence:
            self._pool.gone(position, self._rng)
        elif is_lost and self._loses_by_event:
            yield delivery._replace(lost=True), position
        elif arrives:
            yield delivery, position
            if self._loses_in_silence:  # do not retry it as a new message: something forbids it now
                self._pool.gone(position, self._rng)

    def _input(self) -> Iterator[tuple[Event, int | None]]:
        """Draw a process and a kind of input, then any input of that kind or the next in order."""
        choices = [
            (pid, kind, inputs)
            for pid, local in enumerate(self._run.processes)
            for kind, inputs in self._kinds.of(pid, local).items()
        ]
        if choices:
            chosen = self._rng.weighted([self._rate(kind) for _, kind, _ in choices])
            pid, kind, inputs = choices[chosen]
            yield Event(pid, self._rng.one_of(inputs)), None
            yield Event(pid, self._kinds.next(kind, inputs)), None

    def _rate(self, kind: Value) -> float:
        if kind not in self._rates:
            self._rates[kind] = self._base_rates.get(kind, 1.0) * self._rng.one_of(FACTORS)
        return self._rates[kind]

    def _note(self, taken: Taken, position: int | None) -> None:
        if position is not None:
            self._pool.gone(position, self._rng)
        self._kinds.taken(taken)
        self._pool.send(taken.move.envelopes, self._rng)
