"""Runs the explorations of a suite on workers."""

import gc
import inspect
from collections.abc import Collection, Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace
from importlib import import_module
from itertools import pairwise
from typing import Any, NamedTuple

from raftimpl.description import STANDARD, Description
from raftproof.checking.engine import Mode, ResultData
from raftproof.checking.engine.disposal import free_finished_searches
from raftproof.checking.engine.result import Arc
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.coverage.core_branches import DIFFERS, coverage_of, uncalled_rules
from raftproof.checking.raft.omissions import fitted
from raftproof.checking.raft.process import RaftProcess
from raftproof.checking.raft.rules_loader import code_of
from raftproof.checking.raft.stages.deviations import KnownDeviation, known_deviation
from raftproof.checking.raft.stages.differences import is_survey
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.raft.stages.waived_steps import needed_waivers
from raftproof.checking.raft.suite.explorations import FOR_DESIGNS, Exploration
from raftproof.checking.raft.suite.sampling import SampledCheck
from raftproof.common.capacity import default_memory
from raftproof.common.resource_limits import (
    INTERRUPTED,
    Budget,
    Limit,
    LimitKind,
    SearchLimits,
    interrupt_after,
    without_garbage_collection,
)
from raftproof.common.tasks import Tasks
from raftproof.common.worker_process import EXITS_AFTER_TASK
from raftproof.model.discarded_steps import refuse_discarded_steps

MAX_STATES = 2_000_000
"""The default limit of one exploration: changed rules may have infinitely many states."""

GRACE_S = 5
"""How many seconds after its time limit a worker is interrupted."""

WAVE_ENDS = (2, 10, 41)
"""The indexes in the list of explorations at which a check of changed rules waits for all earlier explorations.

The next wave of explorations then need not follow up the deviations that those have found.

Fixed waves keep the result independent of which worker is faster. A deviation is known only for one cluster size, so
the last wave ends just after the first explorations of two servers.
"""


class SuiteTask(NamedTuple):
    """An exploration of the suite, for a worker."""

    position: int
    problem: RaftCheck
    limits: SearchLimits


def prepare_fork_server() -> None:
    """Preload what all explorations need. No rule may run here, because the user's module may replace it."""
    import_module("raftproof.checking.engine.abstraction.search")
    import_module("coverage")
    inspect.stack()  # coverage.py calls this when it starts, and the first call looks up the files of all modules
    bounds = Bounds()
    refuse_discarded_steps(RaftProcess(bounds.raft(), bounds))  # caches the parsed source code


def run_task(task: SuiteTask) -> ResultData:
    seconds = task.limits.max_seconds
    if EXITS_AFTER_TASK.is_set():
        gc.disable()  # for good, because exiting frees the tables much faster
    # The search looks at the clock only between steps, and a rule may never return.
    with interrupt_after(None if seconds is None else seconds + GRACE_S), without_garbage_collection():
        result = task.problem.check((), **asdict(task.limits), workers=1)
        if not EXITS_AFTER_TASK.is_set():
            free_finished_searches()
    is_alarm = seconds is not None and result.limit == INTERRUPTED
    return replace(result, limit=Limit.at(LimitKind.TIME, seconds)) if is_alarm else result


def run_suite(
    suite: Sequence[Exploration],
    tasks: Tasks,
    design: Description = STANDARD,
    only: Collection[str] = (),
    mode: Mode | None = None,
    symmetry: bool = True,
    limits: SearchLimits | None = None,
) -> Iterator[tuple[Exploration, ResultData | None]]:
    """Explore our own Raft or other rules, and yield each exploration as it ends; with None if its worker died.

    After a violation, only earlier explorations are awaited. So the first violated one does not depend on timing.

    Args:
        suite: The explorations, in the order in which they start. For changed rules, see `plan_waves`.
        tasks: The workers.
        design: The rules under test.
        only: The names of the properties to check, by default all.
        mode: The search that the user has chosen, if any.
        symmetry: Whether to use symmetry reduction.
        limits: The limits of time and memory are for the whole suite, and the others for each exploration.
    """
    limits = limits or SearchLimits()
    # A new process starts with empty caches. But own rules may change global variables, and limits are per process.
    in_new_process = not design.is_standard or limits != SearchLimits()
    width, budget = share_limits(limits, tasks, len(suite))
    run = SuiteRun(design, only, mode, symmetry)
    for wave in plan_waves(suite, design):
        awaited = set(wave)
        run.followed_waivers = tuple(sorted(run.needed_waivers))
        known = {position: run.deviations_known_at(position) for position in wave}
        waiting = (
            SuiteTask(position, run.problem_of(suite[position], known[position]), budget.remaining_limits())
            for position in wave
            if position in awaited
        )
        is_over = False
        for task, found in tasks.completed(run_task, waiting, width, in_new_process):
            result = with_given_time_limit(found, limits)
            if task.position in awaited:
                run.learn_from(task.position, result)
                yield suite[task.position], result
            awaited.discard(task.position)
            if result is not None and (result.counterexample or result.has_reached(LimitKind.TIME)):
                awaited -= set(wave[wave.index(task.position) :])
                is_over = True
            if is_over and not awaited:  # leaving the loop stops the workers, which the next wave could reuse
                break
        if is_over:
            return


def plan_waves(suite: Sequence[Exploration], design: Description) -> list[Sequence[int]]:
    """Return each position in the suite once, in waves.

    The first wave is quick, and finds the most common bugs with the shortest counterexamples. An extra wave follows it:
    one batch of sampled runs, which tries all features within seconds, and the explorations that only designs get.
    """
    ends = () if design.is_standard else WAVE_ENDS
    first, *later = (range(len(suite))[start:end] for start, end in pairwise((0, *ends, len(suite))))
    rest = range(len(first), len(suite))
    early = [position for position in rest if suite[position].seeds][:1]
    early += [position for position in rest if suite[position] in FOR_DESIGNS]
    return [first, early, *([position for position in wave if position not in early] for wave in later)]


def share_limits(limits: SearchLimits, tasks: Tasks, explorations: int) -> tuple[int, Budget]:
    """Return how many explorations may run at a time, and a budget with each exploration's share of the limits."""
    total = limits.max_memory or (default_memory() if tasks.shares_memory else None)
    width, memory = tasks.share_memory(total, explorations)
    return width, Budget(replace(limits, max_memory=memory, max_states=limits.max_states or MAX_STATES), None)


def with_given_time_limit(result: ResultData | None, limits: SearchLimits) -> ResultData | None:
    """Return a timed-out result with the user's time limit in place of the remaining time that its task was given."""
    if result is not None and result.has_reached(LimitKind.TIME):
        return replace(result, limit=Limit.at(LimitKind.TIME, limits.max_seconds))
    return result


@dataclass
class SuiteRun:
    """Turns explorations into checks, and spares them the work that earlier ones have done.

    Attributes:
        deviations: The deviations that need not be followed up again, by the position of their exploration.
        needed_waivers: The waived steps that explorations have followed up.
        followed_waivers: Those of the earlier waves, which the present one need not follow up again.
        has_differed: Whether a step of the changed rules has differed from ours, so that the suite is not vacuous.
        covered: The parts of the rules that have run.
        has_gaps: Whether some part has not. Measuring that executes each step a second time, under a tracer.
    """

    design: Description
    only: Collection[str]
    mode: Mode | None
    symmetry: bool
    deviations: dict[int, KnownDeviation] = field(default_factory=dict)
    needed_waivers: set[KnownDeviation] = field(default_factory=set)
    followed_waivers: tuple[KnownDeviation, ...] = ()
    has_differed: bool = False
    covered: set[Arc | str] = field(default_factory=set)
    has_gaps: bool = True

    def deviations_known_at(self, position: int) -> list[KnownDeviation]:
        """Return the deviations that the exploration at a position may ignore, because earlier waves followed them up.

        Only the regular order counts. If a later exploration has merely run early, its deviations are not ignored,
        because they might do harm in this exploration.
        """
        start = max(end for end in (0, *WAVE_ENDS) if end <= position)
        return sorted({deviation for found_at, deviation in self.deviations.items() if found_at < start})

    def problem_of(self, part: Exploration, known: Collection[KnownDeviation]) -> RaftCheck:
        names = tuple(name for name in part.properties if name in self.only or not self.only)
        # Each sampled run draws its own size.
        relevant = tuple(deviation for deviation in known if part.seeds or deviation.servers == part.bounds.servers)
        common: dict[str, Any] = {"code": code_of(self.design), "known_deviations": relevant}
        if part.seeds:  # they cannot make up for changed rules that no exploration has executed
            return SampledCheck(part.bounds, self.design, names, None, False, seeds=part.seeds, **common)
        names += part.must_reach if self.design.is_standard or self.has_differed else (*part.must_reach, DIFFERS)
        problem = RaftCheck(part.bounds, self.design, names, self.mode, self.symmetry, **common)
        problem = replace(problem, traces_code=self.has_gaps, tour=part.tour, followed_waivers=self.followed_waivers)
        if is_survey(self.design):  # its result is a union, which does not depend on the order of the explorations
            problem = replace(problem, traces_code=False, followed_waivers=tuple(self.needed_waivers))
        problem = problem.with_any_numbers().with_fallback(part.fallback)
        return replace(problem, bounds=fitted(problem.bounds, self.design))

    def learn_from(self, position: int, result: ResultData | None) -> None:
        if result is None:
            return
        if result.complete and result.bounds:
            self.needed_waivers.update(needed_waivers(result, result.bounds["servers"]))
        if result.deviation:
            bounds = Bounds.from_dict(result.bounds)
            self.deviations[position] = known_deviation(result.deviation, bounds, self.design)
        self.has_differed |= any(
            checked.name == DIFFERS and checked.verdict == "holds" for checked in result.properties
        )
        if self.has_gaps and not result.covered <= self.covered:
            self.covered |= result.covered
            design = self.design
            arcs = [item for item in self.covered if not isinstance(item, str)]
            self.has_gaps = bool(uncalled_rules(self.covered, design) or coverage_of(arcs, design).gaps)
