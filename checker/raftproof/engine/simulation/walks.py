"""Random walks through systems that are too large to explore; they find violations only."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from hashlib import sha256
from typing import Any, Literal, NamedTuple

from raftproof.budget import Budget, Limits, Progress, peak_memory
from raftproof.engine.audit.determinism import MIN_CALLS, remembered, verify_deterministic
from raftproof.engine.audit.variables import Variables
from raftproof.engine.behaviour import MAX_CACHED, Execution
from raftproof.engine.monitor import Monitor, require_distinct_names
from raftproof.engine.result import Counterexample, Event, GlobalState
from raftproof.engine.semantics import Semantics
from raftproof.engine.shrinking import counterexample, explained, shrink_behaviour
from raftproof.engine.simulation.scheduler import Faults, Scheduler
from raftproof.errors import UsageError
from raftproof.model import Kind, Property, Step, System, Value
from raftproof.model.properties import RAISED
from raftproof.verdict import Verdict

WATCH_EVERY = 64

INTERRUPTED = "interrupted"

MOST_IDLE = 300
"""A walk ends after this many events in a row that changed nothing."""

Measure = Callable[[GlobalState], Mapping[str, int]]
"""Computes figures of a walk from its last state (without the network)."""

Record = Callable[[int, Value, Value, Step], None]
"""Called for each step of a walk with the process, its state before, the input and step."""


class Figure(NamedTuple):
    """A figure over all walks: its sum, and its maximum in one walk."""

    total: int
    greatest: int


@dataclass(frozen=True)
class SimulatedProperty:
    """Result for one property.

    verdict: "violated" or "not violated" for an `always` property, "met" or "never met" for a `sometimes` property.
    `walks` is the number of walks that met it.
    """

    name: str
    kind: Kind
    verdict: Literal["violated", "not violated", "met", "never met"]
    source: str = ""
    walks: int = 0


@dataclass(frozen=True)
class Simulation:
    """Result of a simulation.

    The verdict "not violated" is no proof. The verdict is "inconclusive" if the walks were interrupted, or if a limit
    left no time for a single step.

    - `walks`: walks begun; `ended_early`: those that reached a state where nothing new could happen.
    - `steps`: all events; `changes`: events that changed anything.
    - `walk`: number of the walk that found the violation; `walk_seed`: the seed that makes it the first walk.
    - `found_after`: events of that walk; `counterexample`: the shrunk walk, None after an early Ctrl-C.
    """

    verdict: Verdict
    seed: int
    steps_per_walk: int
    walks: int
    ended_early: int
    steps: int
    changes: int
    limit: str | None
    seconds: float
    peak_memory: int
    figures: Mapping[str, Figure]
    properties: tuple[SimulatedProperty, ...]
    counterexample: Counterexample | None = None
    walk: int | None = None
    walk_seed: int | None = None
    found_after: int | None = None
    bounds: dict[str, Any] = field(default_factory=dict)

    @property
    def steps_per_second(self) -> float:
        """Steps per second, including the time to shrink a violation."""
        return self.steps / self.seconds if self.seconds else 0.0


def simulate(
    system: System,
    properties: Sequence[Property],
    *,
    seed: int,
    steps: int = 1_000,
    walks: int = 20,
    faults: Faults | None = None,
    rates: Mapping[Value, float] | None = None,
    measure: Measure | None = None,
    max_seconds: float | None = None,
    progress: Callable[[Progress], None] | None = None,
    bounds: dict[str, Any] | None = None,
    record: Record | None = None,
) -> Simulation:
    """Walk through a system at random until the first violation; judge every state and step.

    Each of the `walks` starts in the initial state and has at most `steps` events. The same seed gives the same walks.

    - `rates`: how often each kind of input (see `raftproof.engine.behaviour.kind_of`) is drawn, relative to others;
      default 1.
    - `measure`: computes figures of a walk.
    - `max_seconds`: time limit for the walks, but not for shrinking a violation.
    - `progress`: called a few times a second. `states` counts steps so far, `depth` those of the current walk,
      `frontier` the remaining walks.
    - `record`: called for each step of the first walk. `bounds`: copied to the result.

    Raises UsageError for invalid arguments, and if it finds that the model is not deterministic. Ctrl-C ends the walks
    with the verdict "inconclusive"; while a violation is being shrink_behaviour, it returns the shortest one so far.
    """
    refuse_unless_valid(properties, seed, steps, walks)
    simulator = Simulator(system, properties, faults or Faults(), rates or {}, measure)
    budget = Budget(Limits(max_seconds=max_seconds), progress)
    try:
        simulator.run(seed, steps, walks, budget, record)
        simulator.verify_deterministic(MIN_CALLS)
    except KeyboardInterrupt:
        simulator.limit = INTERRUPTED
    except RuntimeError:  # the violation could not be reproduced
        simulator.verify_deterministic()
        raise
    return simulator.result(seed, steps, budget.seconds, bounds or {})


def joined(earlier: Simulation, later: Simulation) -> Simulation:
    """Return the result of two simulations as one; the earlier has found no violation."""
    met, figures = {checked.name: checked.walks for checked in earlier.properties}, dict(earlier.figures)
    for name, (total, greatest) in later.figures.items():
        before = figures.get(name, Figure(0, 0))
        figures[name] = Figure(before.total + total, max(before.greatest, greatest))
    sums = {
        name: getattr(earlier, name) + getattr(later, name) for name in ("walks", "ended_early", "steps", "changes")
    }
    return replace(
        later,
        **sums,
        seed=earlier.seed,
        walk=later.walk and earlier.walks + later.walk,
        figures=figures,
        properties=tuple(
            replace(p, verdict="met", walks=p.walks + met[p.name]) if met.get(p.name) else p for p in later.properties
        ),
    )


def refuse_unless_valid(properties: Sequence[Property], seed: int, steps: int, walks: int) -> None:
    for name, value, least in (("seed", seed, 0), ("steps", steps, 1), ("walks", walks, 1)):
        if type(value) is not int or value < least:
            raise UsageError(f"{name} must be a whole number, at least {least}, not {value!r}")
    require_distinct_names(properties)
    for checked in properties:
        if checked.kind.needs_all_states:
            raise UsageError(f"random walks cannot decide {checked.name!r} ({checked.kind.value}); explore the system")


def seed_of_walk(seed: int, number: int) -> int:
    """Return the seed that repeats walk `number` (from 0) as the first walk of a simulation."""
    if number == 0:
        return seed
    return int.from_bytes(sha256(f"{seed}/{number}".encode()).digest()[:4], "big")


class RandomWalk:
    """One random walk."""

    def __init__(
        self,
        semantics: Semantics,
        properties: Sequence[Property],
        seed: int,
        faults: Faults,
        rates: Mapping[Value, float],
    ) -> None:
        self.seed = seed
        self.run = Execution(semantics)
        self.monitor = Monitor(properties)
        self.events: list[Event] = []
        self.idle = 0
        self.changes = 0
        self.record: Record | None = None
        self._scheduler = Scheduler(semantics.system, self.run, seed, faults, rates)
        self.broken = self.monitor.broken_by_start(semantics.first_steps)
        self.broken = self.broken or self.monitor.broken_by_state(self.run.judged(), 0)

    @property
    def is_at_its_end(self) -> bool:
        """Whether nothing new seems possible."""
        return self.idle > MOST_IDLE

    def step(self) -> None:
        """Take one event and judge it; set `broken` if it violates a property."""
        taken = self._scheduler.take()
        if taken is None:
            self.idle = MOST_IDLE + 1
            return
        pid, input, _ = taken.move.event
        self.events.append(taken.move.event)
        if taken.move.error is not None:
            self.broken = RAISED
            return
        self.idle = 0 if taken.changed else self.idle + 1
        self.changes += taken.changed
        depth = len(self.events)
        if taken.move.step is not None:
            if self.record is not None:
                self.record(pid, taken.before, input, taken.move.step)
            self.broken = self.monitor.broken_by_step(pid, taken.before, input, taken.move.step, depth)
        if self.broken is None:
            self.broken = self.monitor.broken_by_state(self.run.judged(), depth)


class Simulator:
    """Runs the walks and collects their results."""

    def __init__(
        self,
        system: System,
        properties: Sequence[Property],
        faults: Faults,
        rates: Mapping[Value, float],
        measure: Measure | None,
    ) -> None:
        self._properties = tuple(properties)
        self._semantics = Semantics(system, MAX_CACHED)
        self._semantics.initial()  # `initial` may set attributes of a process
        self._variables = Variables(system)
        self._faults, self._rates, self._measure = faults, rates, measure
        self._met: Counter[str] = Counter()
        self._figures: dict[str, Figure] = {}
        self._walk: RandomWalk | None = None
        self._begun = self._steps = self._changes = self._ended_early = 0
        self.limit: str | None = None
        self.counterexample: Counterexample | None = None

    def run(self, seed: int, steps: int, walks: int, budget: Budget, record: Record | None = None) -> None:
        """Walk until all is done, a property is violated, or time is up; record the first walk."""
        while self._begun < walks and self.limit is None:
            walk_seed = seed_of_walk(seed, self._begun)
            self._walk = walk = RandomWalk(self._semantics, self._properties, walk_seed, self._faults, self._rates)
            walk.record = record if self._begun == 0 else None
            self._begun += 1
            try:
                self._go(walk, steps, walks - self._begun, budget)
            finally:
                self._count(walk)
            if walk.broken is not None:
                found = shrink_behaviour(self._semantics, self._properties, walk.broken, walk.events)
                if found is None:
                    raise RuntimeError(f"the walk does not violate {walk.broken!r} again: this is a bug in the checker")
                executed = counterexample(Semantics(self._semantics.system), walk.broken, found)
                self.counterexample = explained(executed, self._properties, self._semantics)
                return

    def verify_deterministic(self, max_calls: int | None = None) -> None:
        """Repeat the cached calls, at most `max_calls` of each function. Raises UsageError."""
        answers = remembered(self._semantics).first(max_calls)
        verify_deterministic(self._semantics, answers, self._variables)

    def _go(self, walk: RandomWalk, steps: int, to_come: int, budget: Budget) -> None:
        while len(walk.events) < steps and walk.broken is None and not walk.is_at_its_end:
            if len(walk.events) % WATCH_EVERY == 0:
                so_far = self._steps + len(walk.events)
                self.limit = budget.limit_reached(so_far, self._changes + walk.changes, len(walk.events), to_come)
                if self.limit is not None:
                    return
                walk.monitor.forget(MAX_CACHED)
            walk.step()

    def _count(self, walk: RandomWalk) -> None:
        self._steps += len(walk.events)
        self._changes += walk.changes
        self._ended_early += walk.is_at_its_end and walk.broken is None
        self._met.update(walk.monitor.witness_depth.keys())
        if self._measure is not None:
            for name, value in self._measure(walk.run.judged()).items():
                total, greatest = self._figures.get(name, (0, 0))
                self._figures[name] = Figure(total + value, max(greatest, value))

    def result(self, seed: int, steps: int, seconds: float, bounds: dict[str, Any]) -> Simulation:
        found = self._walk if self._walk is not None and self._walk.broken is not None else None
        verdict: Verdict = "not violated"
        if found:
            verdict = "violated"
        elif self.limit == INTERRUPTED or not self._steps:
            verdict = "inconclusive"
        return Simulation(
            verdict=verdict,
            seed=seed,
            steps_per_walk=steps,
            walks=self._begun,
            ended_early=self._ended_early,
            steps=self._steps,
            changes=self._changes,
            limit=self.limit,
            seconds=seconds,
            peak_memory=peak_memory(),
            figures=self._figures,
            properties=tuple(self._judged(found.broken if found else None)),
            counterexample=self.counterexample,
            walk=self._begun if found else None,
            walk_seed=found.seed if found else None,
            found_after=len(found.events) if found else None,
            bounds=bounds,
        )

    def _judged(self, violated: str | None) -> Iterator[SimulatedProperty]:
        for checked in self._properties:
            walks = self._met[checked.name]
            if checked.kind is Kind.SOMETIMES:
                yield SimulatedProperty(
                    checked.name, checked.kind, "met" if walks else "never met", checked.source, walks
                )
            else:
                verdict: Literal["violated", "not violated"] = (
                    "violated" if checked.name == violated else "not violated"
                )
                yield SimulatedProperty(checked.name, checked.kind, verdict, checked.source)
        if violated == RAISED:
            yield SimulatedProperty(RAISED, Kind.ALWAYS, "violated")
