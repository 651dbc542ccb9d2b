"""Chooses the next event of a random walk: new messages first, inputs by kind, and faults at per-walk rates.

Varying the rates between walks finds more bugs (Groce et al., "Swarm Testing", ISSTA 2012). All choices use only
`Random.random` and never the order of a set, so the same seed gives the same walk everywhere.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import NamedTuple

from raftproof.checking.engine.execution import Execution, InputKinds, TakenEvent
from raftproof.checking.engine.result import Event
from raftproof.checking.engine.semantics import may_lose
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import UsageError
from raftproof.common.randomness import Rng
from raftproof.model import Envelope, Network, System, Value


@checks_arguments
@dataclass(frozen=True)
class Faults:
    """Upper limits for the rates of network faults in a simulation.

    Each random walk picks its own fault rates, which do not exceed these limits.

    - loss: probability that a message is lost instead of delivered.
    - repeats: probability that the next event delivers a message that was already delivered or lost earlier.
    - partitions: probability, per event, that a partition splits the processes into two random groups for a while.
    """

    loss: float = 0.3
    repeats: float = 0.2
    partitions: float = 0.01

    def __post_init__(self) -> None:
        for name, chance in asdict(self).items():
            if not 0 <= chance <= 1:
                raise UsageError(f"{name} must be a probability from 0 to 1, not {chance}")


FAULT_FRACTIONS = (0.0, 0.03, 0.2, 1.0)
"""The factors by which a walk may scale each rate in `Faults`. Each walk draws one factor per kind of fault."""

INPUT_CHANCES = (0.02, 0.05, 0.1, 0.3)
"""Probabilities of taking an input while messages are waiting. Each walk draws one; low values favour deliveries."""

RATE_FACTORS = (0.1, 0.5, 1.0, 3.0)
"""Factors by which a walk may change the rate of a kind of input."""

DRAW_COUNTS = (1, 2, 6)
"""The possible values of `SwarmProfile.draws`, which controls reordering. With 1, messages arrive in any order."""

MIN_PARTITION_EVENTS = 10
MAX_PARTITION_EVENTS = 200

MAX_WAITING = 1_000
MAX_OLD = 1_000
"""The maximum number of delivered or lost messages that a walk keeps, in order to deliver them again as duplicates."""

MAX_TRIES = 60
"""The number of consecutive impossible events after which a walk ends."""


class SwarmProfile(NamedTuple):
    """The random parameters of one walk. `Faults` describes the first three fields."""

    loss: float
    repeats: float
    partitions: float
    inputs: float
    """The probability of taking an input while messages wait."""

    draws: int
    """How many waiting messages are drawn at random for one delivery. The oldest of them is delivered."""


class ProposedEvent(NamedTuple):
    """An event that the scheduler would like to take. It may be impossible, or forbidden by the constraint."""

    event: Event
    position: int | None = None
    """The position of the event's message among the waiting messages, or None for an input or a duplicate."""


class MessagePool:
    """The messages that a walk may deliver: those in flight, in the order of sending, and some old ones.

    A duplicating network can always deliver an old message again, so a lost message simply counts as old.
    """

    def __init__(self, network: Network) -> None:
        self.waiting: list[Envelope] = []
        self.old: list[Envelope] = []
        self._delivers_once = network is not Network.DUPLICATING
        self._in_order = network is Network.FIFO

    def send(self, envelopes: Sequence[Envelope], rng: Rng) -> None:
        self.waiting.extend(envelopes)
        while len(self.waiting) > MAX_WAITING and not self._delivers_once:
            self.gone(0, rng)

    def draw(self, rng: Rng, draws: int) -> int:
        """Return the position of a deliverable message; at least one must be waiting."""
        position = min(rng.below(len(self.waiting)) for _ in range(draws))
        if self._in_order:
            link = self.waiting[position].link
            return next(earlier for earlier, envelope in enumerate(self.waiting) if envelope.link == link)
        return position

    def gone(self, position: int, rng: Rng) -> None:
        """Record that a waiting message was delivered or lost."""
        envelope = self.waiting.pop(position)
        if self._delivers_once:
            return
        if len(self.old) < MAX_OLD:
            self.old.append(envelope)
        else:
            self.old[rng.below(MAX_OLD)] = envelope


class Scheduler:
    """Chooses the events of one walk."""

    def __init__(
        self, system: System, execution: Execution, seed: int, faults: Faults, rates: Mapping[Value, float]
    ) -> None:
        self._execution = execution
        self._rng = Rng(seed)
        self._profile = SwarmProfile(
            loss=faults.loss * self._rng.one_of(FAULT_FRACTIONS),
            repeats=faults.repeats * self._rng.one_of(FAULT_FRACTIONS),
            partitions=faults.partitions * self._rng.one_of(FAULT_FRACTIONS),
            inputs=self._rng.one_of(INPUT_CHANCES),
            draws=self._rng.one_of(DRAW_COUNTS),
        )
        self._base_rates = rates
        self._rates: dict[Value, float] = {}
        self._kinds = InputKinds(execution.semantics)
        self._pool = MessagePool(system.network)
        self._pool.send(execution.semantics.initial_messages, self._rng)
        # On a DUPLICATING network a loss is no event: the message is just not delivered, for now.
        self._loses_by_event = may_lose(system)
        self._loses_without_event = system.has_fair_loss
        self._has_duplicates = system.network is Network.DUPLICATING
        self._side: list[bool] | None = None
        """For each process, the side of the current network partition that it is on."""
        self._heals_at = 0
        self._now = 0

    def take(self) -> TakenEvent | None:
        """Take the next event of the walk; return None if no possible event was found."""
        self._now += 1
        self._update_partition()
        for _ in range(MAX_TRIES):
            for event, position in self._proposals():
                taken = self._execution.take(event)
                if taken is not None:
                    self._record(taken, position)
                    return taken
        return None

    def _update_partition(self) -> None:
        if self._side is not None and self._now >= self._heals_at:
            self._side = None
        if self._side is None and self._rng.chance(self._profile.partitions):
            self._side = [self._rng.chance(0.5) for _ in self._execution.processes]
            self._heals_at = (
                self._now + MIN_PARTITION_EVENTS + self._rng.below(MAX_PARTITION_EVENTS - MIN_PARTITION_EVENTS)
            )

    def _arrives(self, envelope: Envelope) -> bool:
        return self._side is None or self._side[envelope.to] == self._side[envelope.sender]

    def _proposals(self) -> Iterator[ProposedEvent]:
        """Yield events to try. The code after each `yield` runs only if that event was impossible."""
        rng = self._rng
        pool = self._pool
        if pool.old and rng.chance(self._profile.repeats):
            yield from self._repeat()
        elif pool.waiting and not rng.chance(self._profile.inputs):
            yield from self._deliver()
        else:
            yield from self._input()
            if not pool.waiting and pool.old:
                yield from self._repeat()

    def _repeat(self) -> Iterator[ProposedEvent]:
        envelope = self._rng.one_of(self._pool.old)
        if self._arrives(envelope):
            yield ProposedEvent(Event.delivery(envelope))

    def _deliver(self) -> Iterator[ProposedEvent]:
        """Deliver or lose a waiting message; messages across a partition are lost."""
        position = self._pool.draw(self._rng, self._profile.draws)
        envelope = self._pool.waiting[position]
        arrives = self._arrives(envelope)
        is_lost = not arrives or self._rng.chance(self._profile.loss)
        if is_lost and self._loses_without_event:
            self._pool.gone(position, self._rng)
        elif is_lost and self._loses_by_event:
            yield ProposedEvent(Event.delivery(envelope, lost=True), position)
        elif arrives:
            yield ProposedEvent(Event.delivery(envelope), position)
            if self._has_duplicates:  # do not retry it as a new message: something forbids it now
                self._pool.gone(position, self._rng)

    def _input(self) -> Iterator[ProposedEvent]:
        """Propose a random input of a random process and kind, and as a fallback the next input of that kind."""
        choices = [
            (pid, kind, inputs)
            for pid, local in enumerate(self._execution.processes)
            for kind, inputs in self._kinds.by_kind(pid, local).items()
        ]
        if choices:
            chosen = self._rng.weighted([self._rate(kind) for _, kind, _ in choices])
            pid, kind, inputs = choices[chosen]
            yield ProposedEvent(Event(pid, self._rng.one_of(inputs)))
            yield ProposedEvent(Event(pid, self._kinds.next(kind, inputs)))

    def _rate(self, kind: Value) -> float:
        """Return this walk's rate of a kind of input. It is drawn on first use: kinds are not known in advance."""
        if kind not in self._rates:
            self._rates[kind] = self._base_rates.get(kind, 1.0) * self._rng.one_of(RATE_FACTORS)
        return self._rates[kind]

    def _record(self, taken: TakenEvent, position: int | None) -> None:
        if position is not None:
            self._pool.gone(position, self._rng)
        self._kinds.record(taken)
        self._pool.send(taken.move.envelopes, self._rng)
