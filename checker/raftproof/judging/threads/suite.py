"""Runs many seeds on all cores, and then shrinks a failing run for each kind of failure.

The budget counts simulated operations rather than seconds, and the seeds are always batched in the same way. The result
is therefore the same for any number of workers.
"""

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import islice, takewhile

from raftproof.common.wording import counted
from raftproof.common.worker_pool import Tasks
from raftproof.judging.findings.budget import SuiteProgress
from raftproof.judging.findings.symptoms import Symptom
from raftproof.judging.threads.generator import FaultKind, schedule_for
from raftproof.judging.threads.monitor import RunViolation, violations_in
from raftproof.judging.threads.program import Program, SimulatedRun
from raftproof.judging.threads.reproductions import (
    FAULTS,
    FEATURES,
    USUAL_DELAYS,
    Candidate,
    RunReproduction,
    repeated,
    shrunk_further,
    shrunk_reproduction,
)
from raftproof.judging.threads.schedules import FaultSchedule
from raftproof.judging.threads.shrinking import SHORT_LIVENESS_TEST, pinned, with_liveness_limit

# Budgets, in scheduling points (see `SimulatedRun.work`). A core does about a million per second.
SEARCH_WORK = 50_000_000
SEARCH_WORK_WITH_FINDINGS = 40_000_000
SHRINK_WORK = 6_000_000
MIN_SHRINK_WORK = 500_000
FIRST_FINDING_WORK = 20_000_000
BATCH_WORK = 200_000

BATCHES_PER_PASS = 24
REPEAT_EVERY = 16
MAX_SHRUNK_SYMPTOMS = 10
MAX_ATTEMPTS = 3
"""The maximum number of failing runs to shrink for each symptom."""
SHORT_NARRATION = 40
"""The length, in steps, from which a reproduction counts as long, so that another failing run is shrunk as well."""

ACTIVITIES = {
    "crash": "crashes",
    "snapshot": "snapshots",
    "transfer": "transfers",
    "accept": "accepted commands",
    "vote": "votes",
}
FAULT_NAMES = {
    "lose": "lost messages",
    "delay": "late messages",
    "pause": "pauses",
    "fail": "failed writes",
    "hang": "hanging writes",
}


@dataclass(frozen=True)
class ThreadsPlan:
    """The options of a suite. If `runs` is set, it fixes the number of runs instead of `effort`."""

    fault_kinds: frozenset[FaultKind]
    first_seed: int = 1
    runs: int | None = None
    effort: float = 1.0
    servers: int | None = None
    fail_fast: bool = False
    deadline: float | None = None
    """When the suite must stop, as a value of `time.time()`, or None for no time limit."""
    tells_indexes: bool = False

    @property
    def is_late(self) -> bool:
        return self.deadline is not None and time.time() > self.deadline


@dataclass
class RunTotals:
    """The combined statistics and failures of several runs."""

    runs: Counter[str] = field(default_factory=Counter)
    """The number of runs of each scenario."""
    statistics: Counter[str] = field(default_factory=Counter)
    work: int = 0
    microseconds: int = 0
    repeated_runs: int = 0
    candidates: list[Candidate] = field(default_factory=list)
    cluster_sizes: set[int] = field(default_factory=set)
    open_conditions: dict[int, str] = field(default_factory=dict)
    """Maps the seed of each inconclusive run to the reason why it is inconclusive."""

    def add(self, other: "RunTotals") -> None:
        self.runs += other.runs
        self.statistics += other.statistics
        self.work += other.work
        self.microseconds += other.microseconds
        self.repeated_runs += other.repeated_runs
        self.candidates += other.candidates
        self.cluster_sizes |= other.cluster_sizes
        self.open_conditions |= other.open_conditions


NOT_REPEATED = "the run is not reproducible; does the code use real time, files, sockets or the addresses of pointers?"
VIOLATION_NOT_REPEATED = f"a property was violated, but {NOT_REPEATED}"


def run_batch(program: Program, plan: ThreadsPlan, known: frozenset[Symptom], seeds: range) -> RunTotals:
    """Run the schedule of each seed, and return the combined results.

    To check that runs are reproducible, some are executed twice: a sample, and each run that fails in a way that is not
    in `known`.
    """
    totals = RunTotals()
    for seed in takewhile(lambda _: not plan.is_late, seeds):
        part, schedule = schedule_for(seed, plan.fault_kinds, plan.servers)
        # A stall is expensive to watch, and may be frequent. Only one of a new kind is watched to its end.
        run = program.run(with_liveness_limit(schedule, SHORT_LIVENESS_TEST))
        violations = violations_in(run)
        if any(violation.symptom.kind == "stall" and violation.symptom not in known for violation in violations):
            totals.work += run.work
            run = program.run(schedule)
            violations = violations_in(run)
        totals.add(RunTotals(Counter([part]), Counter(activities_in(run)), run.work, run.events[-1].time))
        totals.cluster_sizes.add(schedule.servers)
        symptoms = {violation.symptom for violation in violations}
        if run.limit:
            totals.open_conditions[seed] = run.limit
        elif symptoms - known or (seed - plan.first_seed) % REPEAT_EVERY == 0:
            totals.add(RunTotals(work=run.work, repeated_runs=1))
            if not run.repeats(program.run(run.schedule)):
                totals.open_conditions[seed] = VIOLATION_NOT_REPEATED if violations else NOT_REPEATED
                continue
        known |= symptoms
        totals.candidates += [
            candidate_of(run, violation, schedule, f"{part}, seed {seed}") for violation in violations
        ]
    return totals


def activities_in(run: SimulatedRun) -> Iterator[str]:
    committed = 0
    restarted = set()
    for event in run.events:
        if event.kind == "apply" and event.index > committed:
            committed = event.index
            yield "commits"
            yield from ["commits found on disks"] if event.stored_on else ()
        elif event.is_leader:
            yield "elections"
        elif event.kind in ACTIVITIES:
            yield ACTIVITIES[event.kind]
        elif event.fault and event.fault.kind in FAULT_NAMES:
            yield FAULT_NAMES[event.fault.kind]
        elif event.kind == "restore" and (event.server, event.time) not in restarted:
            yield "restored snapshots"
        elif event.kind == "start":
            restarted.add((event.server, event.time))


def candidate_of(run: SimulatedRun, violation: RunViolation, schedule: FaultSchedule, found_by: str) -> Candidate:
    faults = pinned(run, violation.position).faults
    is_harsh = run.schedule.servers % 2 == 0 or any(
        fault.kind == "pause" or (fault.kind == "delay" and not 0 < fault.duration <= USUAL_DELAYS[fault.at])
        for fault in faults
    )
    features = frozenset(FEATURES[event.kind] for event in run.events[: violation.position] if event.kind in FEATURES)
    features |= {FAULTS["fail"] for fault in faults if fault.kind == "fail"}
    return Candidate((is_harsh, schedule.servers, violation.position), violation.symptom, schedule, found_by, features)


def shrink_work(effort: float, symptoms: int) -> int:
    """Return how many simulated operations may be spent on shrinking one failing run.

    `symptoms` is the number of different failures found. They share the budget, so that all shrinking together costs
    about as much as the search did.
    """
    share = int(SEARCH_WORK_WITH_FINDINGS * effort) // (2 * max(symptoms, 1))
    return max(MIN_SHRINK_WORK, min(share, SHRINK_WORK))


def reproduce(program: Program, work: int, candidates: list[Candidate]) -> list[RunReproduction]:
    """Shrink some of the runs that fail in the same way, and return their best reproductions.

    After the most promising run, another run is shrunk only if it may give a shorter result or reveal a different bug.
    """
    best: dict[frozenset[str], RunReproduction] = {}  # by the features that it needs

    def is_promising(candidate: Candidate) -> bool:
        return not any(needs <= candidate.features and known.length < SHORT_NARRATION for needs, known in best.items())

    # The first candidate has the mildest faults. If it stays long, the shortest runs are the best second chance.
    ordered = [*candidates[:1], *sorted(candidates[1:], key=lambda candidate: candidate.rank[-1])]
    for attempt, candidate in enumerate(islice(filter(is_promising, ordered), MAX_ATTEMPTS), 1):
        if found := shrunk_reproduction(program, candidate, work // attempt):
            rivals = (best.get(found.features, found), found)
            best[found.features] = min(
                rivals, key=lambda rival: (max(rival.length, SHORT_NARRATION), len(rival.harsh_needs), rival.length)
            )
    return list(best.values())


class ThreadsSuite:
    """Searches for failing runs and shrinks them, as a `ThreadsPlan` specifies.

    If the suite stops early, for example after Ctrl-C, it keeps its results so far, and `early_end` says why.
    """

    def __init__(self, program: Program, plan: ThreadsPlan, progress: Callable[[SuiteProgress], None]) -> None:
        self.plan = plan
        self.totals = RunTotals()
        self.reproductions: dict[Symptom, list[RunReproduction]] = {}
        """The reproductions of each symptom. An empty list means that the symptom could not be reproduced."""
        self.early_end = ""
        self._program = program
        self._progress = progress

    def run(self, tasks: Tasks) -> None:
        try:
            self._search(tasks)
            if not self.plan.is_late:
                self._shrink(tasks)
        except KeyboardInterrupt:
            self.early_end = "interrupted"
        for symptom, candidates in self.candidates().items():
            if symptom not in self.reproductions:
                found = (repeated(self._program, run.schedule, run) for run in candidates[:MAX_ATTEMPTS])
                self.reproductions[symptom] = list(islice(filter(None, found), 1))

    def shrink_to_the_end(self, found: RunReproduction) -> None:
        """Shrink one of the `reproductions` further, with a fixed budget that does not depend on --effort."""
        if not (found.is_minimal or self.plan.is_late or self.early_end == "interrupted"):
            alike = self.reproductions[found.symptom]
            with suppress(KeyboardInterrupt):  # even a second Ctrl-C must not lose the report
                alike[alike.index(found)] = shrunk_further(self._program, found, FIRST_FINDING_WORK, self._progress)

    def candidates(self) -> dict[Symptom, list[Candidate]]:
        """Group the failing runs by symptom, with the best candidates for shrinking first."""
        found = defaultdict(list)
        for candidate in sorted(self.totals.candidates, key=lambda candidate: (candidate.rank, candidate.found_by)):
            found[candidate.symptom].append(candidate)
        return found

    def _done(self) -> float:
        """Return the progress of the search as a fraction, where 1 means finished."""
        if self.plan.runs is not None:
            return self.totals.runs.total() / self.plan.runs
        budget = SEARCH_WORK_WITH_FINDINGS if self.totals.candidates else SEARCH_WORK
        return self.totals.work / (budget * self.plan.effort)

    def _search(self, tasks: Tasks) -> None:
        plan, totals = self.plan, self.totals
        seed = plan.first_seed
        end = 2**63 if plan.runs is None else seed + plan.runs
        while self._done() < 1 and seed < end and not self.early_end:
            runs, done_before = totals.runs.total(), self._done()
            size = max(1, BATCH_WORK * runs // totals.work) if runs else 1
            batches = [range(first, min(first + size, end)) for first in range(seed, end, size)[:BATCHES_PER_PASS]]
            seed = batches[-1].stop
            work = partial(
                run_batch, self._program, plan, frozenset(candidate.symptom for candidate in totals.candidates)
            )
            for finished, (seeds, result) in enumerate(tasks.completed(work, batches, in_new_process=False), 1):
                self._add(result or RunTotals(open_conditions={seeds.start: "its worker was lost"}))
                # A pass runs to its end even if the budget is spent earlier, so 100% must wait for its last batch.
                self._show_progress(min(self._done(), 1 - (1 - done_before) * (1 - finished / len(batches))))
                if self._done() > 2:  # the runs are far more expensive than expected, as with an endless loop
                    break
            if plan.is_late:
                self.early_end = "--max-seconds was reached"
            elif plan.fail_fast and totals.candidates:
                self.early_end = "--fail-fast"

    def _add(self, result: RunTotals) -> None:
        known = {candidate.symptom for candidate in self.totals.candidates}
        self.totals.add(result)
        for symptom in dict.fromkeys(
            candidate.symptom for candidate in result.candidates if candidate.symptom not in known
        ):
            detail = symptom.detail and f" ({symptom.detail})"
            self._progress(SuiteProgress(f"found: {symptom.requirement} is violated{detail}", is_news=True))

    def _show_progress(self, done: float) -> None:
        runs = counted(self.totals.runs.total(), "run")
        self._progress(SuiteProgress(f"{int(100 * done)}%: {runs}, {len(self.totals.candidates):,} violations"))

    def _shrink(self, tasks: Tasks) -> None:
        groups = list(self.candidates().values())[:MAX_SHRUNK_SYMPTOMS]
        self._progress(SuiteProgress(f"shrinking {counted(len(groups), 'schedule')}"))
        work = partial(reproduce, self._program, shrink_work(self.plan.effort, len(groups)))
        for group, found in tasks.completed(work, groups, in_new_process=False):
            if found:
                self.reproductions[group[0].symptom] = found
            self._progress(SuiteProgress(f"shrinking: {len(self.reproductions)} of {len(groups)} done"))
