"""judge_lockstep: control another implementation and judge its steps."""

import shlex
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import Any, NamedTuple

from raftimpl.core.raft import MAX_SERVERS
from raftproof.conformance.errors import InconclusiveError, UnknownStateError
from raftproof.conformance.lockstep.adapter import RESPONSE_TIMEOUT_S, AdapterProcess
from raftproof.conformance.lockstep.protocol import Adapter, LockstepEvent
from raftproof.conformance.lockstep.reference_adapter import ReferenceAdapter
from raftproof.conformance.lockstep.run import FIGURES, NEEDED_TO_RECOVER, LockstepRun, recovers
from raftproof.conformance.lockstep.scheduler import EventChooser
from raftproof.conformance.lockstep.schedules import (
    SavedSchedule,
    ScheduleShrinker,
    read_schedule,
    replay,
    schedule_of,
    write_schedule,
)
from raftproof.conformance.trace.conditions import CONDITIONS, allowed_conditions
from raftproof.conformance.trace.network import network_named
from raftproof.conformance.trace.validator import TraceValidator
from raftproof.engine.simulation.walks import seed_of_walk
from raftproof.errors import UsageError
from raftproof.judgement import Difference, Judgement, Rejection
from raftproof.model import Network

STEPS_OF_A_RUN = 400
"""Requests in a run if the number of runs is not given."""

CONTINUATION = 50
"""Number of random requests after the shortest schedule that leads to a difference."""

SHOWN_FIRST, SHOWN_LAST = 10, 30
"""Number of requests that a report shows at both ends of a long schedule."""

EXCUSES: Mapping[str, tuple[str, ...]] = {
    "client entries taken": ("propose",),
    "membership changes": ("change",),
    "restarts": ("crash", "restart"),
    "elections begun": ("timeout",),
    "recoveries": NEEDED_TO_RECOVER,
}
"""The requests that an adapter must support for each figure. Without them, the figure may be 0."""

ProgressCallback = Callable[[int, float], None]


@dataclass(frozen=True)
class LockstepPlan:
    """The requests to an adapter: `steps` in total, in `runs` runs that begin with empty disks.

    `network` is the kind of network; None means the one that the adapter names. The runs end after `max_seconds`. A
    rejected schedule is shortened with at most `shrink_requests` further requests. The adapter may differ from the
    conditions in `allow`; if `strict`, the first other difference is rejected. With `spares`, the members change: this
    number of servers can join.
    """

    servers: int = 3
    steps: int = 2_000
    seed: int = 0
    runs: int | None = None
    network: Network | None = None
    max_seconds: float | None = None
    shrink_requests: int = 100_000
    allow: tuple[str, ...] = ()
    strict: bool = False
    spares: int = 0

    def __post_init__(self) -> None:
        allowed_conditions(self.allow)
        if not 1 <= self.servers <= MAX_SERVERS:
            raise UsageError(f"servers must be from 1 to {MAX_SERVERS}, not {self.servers}")
        for name, value in (("steps", self.steps), ("seed", self.seed + 1), ("runs", self.number_of_runs)):
            if value < 1:
                raise UsageError(f"{name} is too small: {getattr(self, name)}")
        if self.number_of_runs > self.steps:
            raise UsageError(f"{self.number_of_runs} runs need at least as many steps, not {self.steps}")

    @property
    def number_of_runs(self) -> int:
        return max(1, self.steps // STEPS_OF_A_RUN) if self.runs is None else self.runs

    def timer(self) -> Callable[[], bool]:
        """Return a function that says whether the time is over."""
        started = time.monotonic()
        return lambda: self.max_seconds is not None and time.monotonic() - started > self.max_seconds

    def begin(self, adapter: Adapter, seed: int) -> LockstepRun:
        """Begin a run. Raises InconclusiveError if the adapter does not respond."""
        names = [str(number) for number in range(1, self.servers + self.spares + 1)]
        spares = names[self.servers :]
        return LockstepRun(adapter, names, seed, self.network, spares=spares, allow=self.allow, strict=self.strict)


class DifferingRun(NamedTuple):
    """The seed and the events of a run with a difference."""

    seed: int
    events: list[LockstepEvent]


@dataclass
class LockstepOutcome:
    """The result of all runs of an adapter, or of the reference.

    `requests` counts all requests, `recovery_requests` those after the last fault of a run, `checked` the judged steps.
    `unrecovered` has the numbers of the runs that did not recover. `last` is the last run. `differences` are those from
    the specification, and `schedules` has the first run with each of them; both by the name of the condition.
    """

    runs: int = 0
    requests: int = 0
    checked: int = 0
    figures: Counter[str] = field(default_factory=Counter)
    unsupported: dict[str, str] = field(default_factory=dict)
    recovery_requests: int = 0
    unrecovered: list[int] = field(default_factory=list)
    last: LockstepRun | None = None
    why: str = ""
    differences: dict[str, Difference] = field(default_factory=dict)
    schedules: dict[str, DifferingRun] = field(default_factory=dict)

    @property
    def random_requests(self) -> int:
        """The requests that count as the `steps` of the plan."""
        return self.requests - self.recovery_requests

    def add(self, run: LockstepRun, faulty_requests: int) -> None:
        """Add a run, of which the first requests had faults."""
        self.requests += run.requests
        self.recovery_requests += max(0, run.requests - faulty_requests)
        self.checked += run.validator.checked
        self.figures.update(run.figures)
        self.unsupported.update(run.unsupported)
        for name, found in run.validator.differences.items():
            first = replace(found.first, where=f"{found.first.where} of run {self.runs}")
            known = self.differences.setdefault(name, replace(found, first=first, count=0))
            self.differences[name] = replace(known, count=known.count + found.count)
            self.schedules.setdefault(name, DifferingRun(run.seed, list(run.events)))


def differs(differences: Mapping[str, Difference]) -> bool:
    """Return whether there is a difference that is not allowed."""
    return any(not difference.is_allowed for difference in differences.values())


def judge_lockstep(
    command: str | Sequence[str],
    servers: int = 3,
    steps: int = 2_000,
    seed: int = 0,
    *,
    runs: int | None = None,
    network: Network | str | None = None,
    max_seconds: float | None = None,
    timeout: float = RESPONSE_TIMEOUT_S,
    save: Path | None = None,
    progress: ProgressCallback | None = None,
    allow: Collection[str] = (),
    strict: bool = False,
    spares: int = 0,
) -> Judgement:
    """Send `steps` requests to an adapter and judge each of its steps. The same seed gives the same requests.

    `command` starts the adapter's adapter (docs/guides/lockstep.md); `timeout` is the timeout for one response.
    `save` is a file for the shortest schedule that breaks the same promise, or leads to the first difference. `allow`
    and `strict` are those of `judge_trace`. With `spares`, the members change, and this number of servers can join.
    `progress` is called with the number of requests and the seconds. Raises AdapterError for an adapter that breaks the
    protocol, UsageError for invalid arguments.
    """
    network = network_named(network)
    allowed = tuple(allowed_conditions(allow))
    plan = LockstepPlan(servers, steps, seed, runs, network, max_seconds, allow=allowed, strict=strict, spares=spares)
    with closing(AdapterProcess(command, timeout)) as adapter:
        return judge_adapter(adapter, plan, save, progress)


def drive(adapter: Adapter, plan: LockstepPlan, progress: ProgressCallback | None = None) -> LockstepOutcome:
    """Execute all runs, or those up to the first rejection."""
    outcome, started, is_over = LockstepOutcome(), time.monotonic(), plan.timer()
    runs = plan.number_of_runs
    for number in range(runs):
        if is_over():
            break
        seed, requests = seed_of_walk(plan.seed, number), plan.steps // runs + (number < plan.steps % runs)
        try:
            outcome.last = run = plan.begin(adapter, seed)
        except InconclusiveError as error:
            outcome.why = str(error)
            break
        outcome.runs += 1
        try:
            recovered = execute(run, seed, requests, is_over)
            run.figures["recoveries"] += recovered is True
            if recovered is False:
                outcome.unrecovered.append(outcome.runs)
        except InconclusiveError as error:
            is_answered = isinstance(error, UnknownStateError) and differs(run.validator.differences)
            if not is_answered:
                outcome.why = str(error)
        outcome.add(run, requests)
        if run.rejection is not None or outcome.why:
            return outcome
        if progress:
            progress(outcome.random_requests, time.monotonic() - started)
    if is_over() and not outcome.why:
        outcome.why = f"time limit reached after {outcome.random_requests:,} of {plan.steps:,} requests"
    return outcome


def execute(run: LockstepRun, seed: int, requests: int, is_over: Callable[[], bool]) -> bool | None:
    """Execute random events up to the first rejection. Return whether the servers recover then, None if unknown."""
    chooser = EventChooser(run, seed)
    while run.requests < requests and run.rejection is None and not is_over():
        run.execute(chooser.next())
    return None if run.rejection or is_over() else recovers(run, is_over)


def judge_adapter(
    adapter: Adapter, plan: LockstepPlan, save: Path | None = None, progress: ProgressCallback | None = None
) -> Judgement:
    """Judge a running adapter, in this process or in another: see `judge_lockstep`."""
    started, is_over = time.monotonic(), plan.timer()
    outcome = drive(adapter, plan, progress)
    run, why = outcome.last, outcome.why
    if run is None:
        return Judgement(f"{adapter.name} in lockstep", 0, "steps", TraceValidator.against, why=why)
    recovery = f"and {outcome.recovery_requests:,} more to recover"
    details = {"requests": f"{outcome.random_requests:,} in {outcome.runs} runs, {recovery}"}
    details |= {f"left out, because it is not supported: {do}": reason for do, reason in outcome.unsupported.items()}
    place, rejection = f"request {run.requests:,} of run {outcome.runs}", None
    if run.rejection is None:
        time_of_reference = plan.max_seconds if why else None
        reference = drive(ReferenceAdapter(), replace(plan, network=run.network, max_seconds=time_of_reference))
        missing = missing_figure(outcome, reference)
        if missing and differs(outcome.differences):
            details["not covered"] = missing
        else:
            why = why or missing
        for figure in filter(reference.figures.get, FIGURES):
            details[figure] = f"{outcome.figures[figure]:,} (the reference: {reference.figures[figure]:,})"
    if run.rejection is None and outcome.schedules and not outcome.why:
        search = HarmSearch(adapter, plan, outcome)
        run = search.broken_run(is_over) or run
        place = f"request {search.requests:,} of a search that began with the differences"
        details["search for a broken promise"] = f"{search.requests:,} further requests"
        if run.rejection is None and not differs(outcome.differences):
            why = why or search.why
        if run.rejection is None and (shortest := search.first_difference()):
            details |= saved_schedule(shortest, adapter, save, "lead to the first difference")
    if run.rejection is not None:
        rejection, schedule = shrink_rejection(run, place, plan, adapter, save)
        details |= schedule
    return Judgement(
        f"{run.implementation} in lockstep, seed {plan.seed}",
        outcome.checked,
        "steps",
        TraceValidator.against,
        run.validator.assumptions,
        rejection,
        why,
        details,
        time.monotonic() - started,
        tuple(outcome.differences.values()),
    )


class HarmSearch:
    """Looks for a schedule in which a difference leads to a broken promise.

    It also begins at allowed differences, and adds new differences to the outcome. `requests` counts the requests after
    the differences. `why` is the reason if the search is incomplete.
    """

    def __init__(self, adapter: Adapter, plan: LockstepPlan, outcome: LockstepOutcome) -> None:
        self._adapter = adapter
        self._plan = plan
        self._differences = outcome.differences
        self.requests = 0
        self.why = ""
        found = {name: self._shrink(name, run) for name, run in outcome.schedules.items()}
        self._shortest = {name: run for name, run in found.items() if run is not None}
        if len(self._shortest) < len(found):
            self.why = "the search for a broken promise cannot repeat a difference: the adapter is not deterministic"

    def _shrink(self, name: str, run: DifferingRun) -> LockstepRun | None:
        """Return the shortest run that ends with a difference from a condition."""
        plan = replace(self._plan, strict=True, allow=tuple(CONDITIONS.keys() - {name}))
        rule = self._differences[name].first.rule
        return ScheduleShrinker(lambda: plan.begin(self._adapter, run.seed), rule, plan.shrink_requests).shrink(
            run.events
        )

    def first_difference(self) -> LockstepRun | None:
        """Return the shortest run up to the first difference that is not allowed; an unsafe one if there is one."""
        names = [name for name in self._shortest if not self._differences[name].is_allowed]
        unsafe = [name for name in names if self._differences[name].is_unsafe]
        return next((self._shortest[name] for name in unsafe or names), None)

    def broken_run(self, is_over: Callable[[], bool]) -> LockstepRun | None:
        """Continue the shortest runs at random; return the first one that is rejected."""
        for number, start in zip(range(self._plan.steps // CONTINUATION), cycle(self._shortest.values())):
            with suppress(InconclusiveError):  # neither confirms nor refutes a violation
                run = replay(partial(self._plan.begin, self._adapter, start.seed), start.events)
                self._continue(run, seed_of_walk(self._plan.seed, number), is_over)
                if run.rejection is not None:
                    return run
            if is_over():
                self.why = "time limit reached in the search for a broken promise"
                break
        return None

    def _continue(self, run: LockstepRun, seed: int, is_over: Callable[[], bool]) -> None:
        before = run.requests
        try:
            execute(run, seed, before + CONTINUATION, is_over)
        finally:
            self.requests += run.requests - before
            for name, found in run.validator.differences.items():
                first = replace(found.first, where=f"{found.first.where} of a run of the search")
                self._differences.setdefault(name, replace(found, first=first))


def missing_figure(outcome: LockstepOutcome, reference: LockstepOutcome) -> str:
    """Return the first figure and the first recovery that only the reference achieved; "" if there is none."""
    figures = [
        f"{figure}: 0, but {reference.figures[figure]:,} for the reference; "
        "all steps are allowed, but do not cover this"
        for figure in FIGURES
        if reference.figures[figure] and not outcome.figures[figure]
        if not any(do in outcome.unsupported for do in EXCUSES.get(figure, ()))
    ]
    recoveries = [
        f"run {number} does not recover: at the limit of rounds or requests without faults, some servers "
        "have not committed a new entry, unlike in the reference; all steps are allowed"
        for number in outcome.unrecovered
        if number not in reference.unrecovered
    ]
    return ". Also, ".join(figures[:1] + recoveries[:1])


def shrink_rejection(
    found: LockstepRun, place: str, plan: LockstepPlan, adapter: Adapter, save: Path | None
) -> tuple[Rejection, dict[str, Any]]:
    """Shrink the rejected schedule. Return the rejection at its end, and the details for the report."""
    assert found.rejection is not None
    shrinker = ScheduleShrinker(lambda: plan.begin(adapter, found.seed), found.rejection.rule, plan.shrink_requests)
    run = shrinker.shrink(found.events)
    details = {"found": f"{place}; shrunk in {shrinker.runs:,} runs"}
    if run is None:
        details["repeated"] = "no, the same requests did not break the rule again: the adapter is not deterministic"
        run = found
    length = "none of them can be left out" if not shrinker.ended else "perhaps not all are necessary"
    details.update(saved_schedule(run, adapter, save, f"break the rule; {length}"))
    assert run.rejection is not None
    return replace(run.rejection, where=f"{place}; request {len(run.events):,} of the shortest schedule"), details


def saved_schedule(run: LockstepRun, adapter: Adapter, save: Path | None, effect: str) -> dict[str, str]:
    """Save a schedule if there is a file for it; return it in words."""
    details = schedule_in_words(run, effect)
    if save:
        write_schedule(schedule_of(run), save)
        command = shlex.join(["raftproof", "judge", "lockstep", "--replay", str(save), "--adapter", adapter.name])
        details["saved"] = f"{save}; to run it again: {command}"
    return details


def schedule_in_words(run: LockstepRun, effect: str) -> dict[str, str]:
    """Return the schedule in words, one line for each event, without the middle of a long one."""
    lines = [(f"  {number}", run.descriptions[event.number]) for number, event in enumerate(run.events, 1)]
    if len(lines) > SHOWN_FIRST + 1 + SHOWN_LAST:
        numbers = f"  {SHOWN_FIRST + 1} to {len(lines) - SHOWN_LAST}"
        lines[SHOWN_FIRST:-SHOWN_LAST] = [(numbers, "not shown; the file of --save has all requests")]
    return {"schedule": f"{len(run.events)} requests that {effect}", **dict(lines)}


def replay_lockstep(
    command: str | Sequence[str],
    file: Path,
    *,
    timeout: float = RESPONSE_TIMEOUT_S,
    allow: Collection[str] = (),
    strict: bool = False,
) -> Judgement:
    """Repeat a saved schedule, on the same adapter or on another."""
    allow = allowed_conditions(allow)
    with closing(AdapterProcess(command, timeout)) as adapter:
        return replay_adapter(adapter, read_schedule(file), str(file), allow, strict)


def replay_adapter(
    adapter: Adapter, schedule: SavedSchedule, name: str, allow: Collection[str] = (), strict: bool = False
) -> Judgement:
    """Repeat the events of a schedule, without those that are not possible.

    The answer is inconclusive if the adapter does not respond, or if no rule is broken but some events were not
    possible.
    """
    started = time.monotonic()
    begin = partial(
        LockstepRun,
        adapter,
        schedule.servers,
        schedule.seed,
        schedule.network,
        spares=schedule.spares,
        allow=allow,
        strict=strict,
    )
    try:
        run = replay(begin, schedule.events)
    except InconclusiveError as error:
        return Judgement(f"{adapter.name}, {name} repeated", 0, "steps", TraceValidator.against, why=str(error))
    impossible, why = len(schedule.events) - len(run.events), ""
    if impossible and run.rejection is None and not differs(run.validator.differences):
        why = f"{impossible} of its {len(schedule.events)} requests were not possible or had no effect"
    is_found = run.rejection or run.validator.differences
    return Judgement(
        f"{run.implementation}, {name} repeated",
        run.validator.checked,
        "steps",
        TraceValidator.against,
        run.validator.assumptions,
        run.rejection,
        why,
        schedule_in_words(run, "lead to this") if is_found else {},
        time.monotonic() - started,
        tuple(run.validator.differences.values()),
    )
