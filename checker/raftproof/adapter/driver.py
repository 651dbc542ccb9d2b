"""Drive an adapter through the runs of a plan, and add up their results.

The requests are divided into short runs, each with empty disks and a seed of its own. So a rejected schedule is short
enough to shrink, and a cluster that is stuck wastes only the rest of one run.
"""

import time
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from raftimpl.core.raft import MAX_SERVERS
from raftproof.adapter.cluster import Kind, LockstepRun
from raftproof.adapter.protocol import NO_OPTIONS, Adapter, ClusterOptions, LockstepEvent
from raftproof.adapter.recovery import recovers
from raftproof.adapter.schedules.events import LockstepScheduler
from raftproof.engine.simulation.walks import seed_of_walk
from raftproof.errors import UsageError
from raftproof.judgement import Deviation
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError, UnknownStateError
from raftproof.oracle.trace.guards import allowed_guards

STEPS_OF_A_RUN = 400
"""Requests in a run if the number of runs is not given."""

MAX_REJECTED = 3
"""The most rejected runs for one rule that an outcome keeps: each has to be shrunk."""

ProgressCallback = Callable[[int, float], None]

Play = Callable[[LockstepRun, int, int, Callable[[], bool]], None]
"""Chooses and executes the events of a run, like `play_random_events`."""


@dataclass(frozen=True)
class LockstepPlan:
    """The requests to an adapter. The fields are the arguments of `judge_lockstep`. Raises UsageError."""

    servers: int = 3
    steps: int = 2_000
    seed: int = 0
    runs: int | None = None
    network: Network | None = None
    max_seconds: float | None = None
    shrink_requests: int = 100_000
    """The maximum number of further requests to shrink the rejected schedules."""
    allow: tuple[str, ...] = ()
    strict: bool = False
    spares: int = 0
    options: ClusterOptions = NO_OPTIONS
    goes_on: bool = False
    """Whether more runs follow a rejected one."""

    def __post_init__(self) -> None:
        allowed_guards(self.allow)
        if not 1 <= self.servers <= MAX_SERVERS:
            raise UsageError(f"invalid servers {self.servers}: expected an integer from 1 to {MAX_SERVERS}")
        if self.steps < 1:
            raise UsageError(f"steps is too small: {self.steps}")
        if self.seed < 0:
            raise UsageError(f"seed is too small: {self.seed}")
        if self.number_of_runs < 1:
            raise UsageError(f"runs is too small: {self.runs}")
        if self.number_of_runs > self.steps:
            raise UsageError(f"{self.number_of_runs} runs need at least as many steps, not {self.steps}")

    @property
    def names(self) -> list[str]:
        """The initial members, followed by the spares."""
        return [str(number) for number in range(1, self.servers + self.spares + 1)]

    @property
    def number_of_runs(self) -> int:
        return max(1, self.steps // STEPS_OF_A_RUN) if self.runs is None else self.runs

    def requests_of_run(self, number: int) -> int:
        """Return the share of the steps for a run, counted from 0. The first runs get the remainder."""
        share, remainder = divmod(self.steps, self.number_of_runs)
        return share + 1 if number < remainder else share

    def timer(self) -> Callable[[], bool]:
        """Start the clock; return a function that says whether the time is over."""
        started = time.monotonic()
        return lambda: self.max_seconds is not None and time.monotonic() - started > self.max_seconds

    def begin(self, adapter: Adapter, seed: int) -> LockstepRun:
        """Begin a run. Raises InconclusiveError if the adapter does not respond."""
        return LockstepRun(
            adapter,
            self.names,
            seed,
            self.network,
            spares=self.names[self.servers :],
            allow=self.allow,
            strict=self.strict,
            options=self.options,
        )


class DifferingRun(NamedTuple):
    """The seed and the events of a run with a difference."""

    seed: int
    events: list[LockstepEvent]


class RejectedRun(NamedTuple):
    """A run with a rejection, and where it happened, in words."""

    run: LockstepRun
    place: str
    kind: Kind


@dataclass
class LockstepOutcome:
    """The result of all runs of an adapter."""

    runs: int = 0
    requests: int = 0
    recovery_requests: int = 0
    """Those of the requests that came after the last fault of a run."""
    checked: int = 0
    """The number of judged steps. A request may have none or several."""
    figures: Counter[str] = field(default_factory=Counter)
    unsupported: dict[str, str] = field(default_factory=dict)
    unrecovered: list[int] = field(default_factory=list)
    """The numbers of the runs that did not recover, from 1."""
    last: LockstepRun | None = None
    rejected: list[RejectedRun] = field(default_factory=list)
    """The shortest rejected run of each kind."""
    rejections: int = 0
    """The number of rejected runs, also of those that are not kept."""
    why: str = ""
    """The reason if the runs ended early without a rejection."""
    differences: dict[str, Deviation] = field(default_factory=dict)
    """The deviations from the specification, by the name of the condition."""
    schedules: dict[str, DifferingRun] = field(default_factory=dict)
    """The first run with each of the differences."""

    @property
    def random_requests(self) -> int:
        """The requests that count as the `steps` of the plan."""
        return self.requests - self.recovery_requests

    def add(self, run: LockstepRun, recovery_requests: int = 0) -> None:
        """Add a finished run."""
        self.last = run
        self.runs += 1
        self.requests += run.requests
        self.recovery_requests += recovery_requests
        self.checked += run.validator.checked
        self.figures.update(run.activity.figures)
        self.unsupported.update(run.unsupported)
        for name, found in run.validator.deviations.items():
            if name not in self.differences:
                self.schedules[name] = DifferingRun(run.seed, list(run.events))
            add_difference(self.differences, found, f"run {self.runs}")
        self.keep_if_rejected(run, f"request {run.requests:,} of run {self.runs}")

    def keep_if_rejected(self, run: LockstepRun, place: str) -> None:
        """Keep the shortest runs: they shrink fastest, and have the fewest differences that are not their cause."""
        if run.rejection is None:
            return
        self.rejections += 1
        kept: list[RejectedRun] = []
        for each in sorted([*self.rejected, RejectedRun(run, place, run.kind)], key=lambda each: len(each.run.events)):
            alike = [other.kind for other in kept if other.kind.rule == each.kind.rule]
            if len(alike) < MAX_REJECTED and each.kind not in alike:
                kept.append(each)
        self.rejected = kept


def add_difference(differences: dict[str, Deviation], found: Deviation, run: str) -> None:
    """Count a difference. The place of the first one of its condition also names its run."""
    known = differences.get(found.guard)
    if known is None:
        differences[found.guard] = replace(found, first=replace(found.first, where=f"{found.first.where} of {run}"))
    else:
        differences[found.guard] = replace(known, count=known.count + found.count)


def differs(differences: Mapping[str, Deviation]) -> bool:
    """Return whether there is a difference that is not allowed."""
    return any(not difference.is_allowed for difference in differences.values())


def play_random_events(run: LockstepRun, seed: int, requests: int, is_over: Callable[[], bool]) -> None:
    """Execute random events until the run has this many requests, or is rejected."""
    scheduler = LockstepScheduler(run, seed)
    while run.requests < requests and run.rejection is None and not is_over():
        run.execute(scheduler.next())


def drive(
    adapter: Adapter,
    plan: LockstepPlan,
    progress: ProgressCallback | None = None,
    play: Play = play_random_events,
    outcome: LockstepOutcome | None = None,
) -> LockstepOutcome:
    """Execute all runs, and add them to a new or a given outcome. A rejection ends them, unless the plan goes on."""
    outcome = outcome or LockstepOutcome()
    started = time.monotonic()
    is_over = plan.timer()
    for number in range(plan.number_of_runs):
        if is_over():
            break
        try:
            run = plan.begin(adapter, seed_of_walk(plan.seed, number))
        except InconclusiveError as error:
            outcome.why = str(error)
            break
        complete_run(run, play, plan.requests_of_run(number), outcome, is_over)
        if outcome.why or (outcome.rejected and not plan.goes_on):
            return outcome
        if progress:
            progress(outcome.random_requests, time.monotonic() - started)
    if is_over() and not outcome.why:
        outcome.why = f"time limit reached after {outcome.random_requests:,} of {plan.steps:,} requests"
    return outcome


def complete_run(
    run: LockstepRun, play: Play, requests: int, outcome: LockstepOutcome, is_over: Callable[[], bool]
) -> None:
    """Execute the random requests and the recovery of a new run, and add it to the outcome."""
    recovered = None
    try:
        play(run, run.seed, requests, is_over)
        recovered = recovers(run, is_over)
    except InconclusiveError as error:
        # If a difference has made the state unknown, the answer is "deviates", and the next run can begin.
        is_answered = isinstance(error, UnknownStateError) and differs(run.validator.deviations)
        if not is_answered:
            outcome.why = str(error)
    outcome.add(run, max(0, run.requests - requests))
    if recovered:
        outcome.figures["recoveries"] += 1
    elif recovered is not None:
        outcome.unrecovered.append(outcome.runs)
