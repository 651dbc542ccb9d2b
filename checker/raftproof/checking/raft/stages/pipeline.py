"""The stages that every check of Raft goes through, from its bounds to its verdict.

`raftproof check`, the suite, `raftproof mutants` and `check_raft` all use this pipeline. So does the safety check of
each row of `raftproof fault-tolerance`, although its cells list their states with the engine directly.

A check first gets its `Route`, which says whether it goes term by term, and which bounds its search covers. Then each
stage calls the next one. This module has stages 1 and 2, which divide the work, and `raft_check` has the others:

1. **Levels** (`run_levels`). If the user has left some bounds unset, smaller bounds are explored first. Each set of
   bounds is a *level*. The check ends when it finds a violation, or reaches any limit other than the depth limit.
   If a finding exceeds a bound that the user has named, the level is explored again within the named bounds.
2. **Cases** (`run_cases`). A large level is divided into independent parts, which run on workers. Each *case* fixes the
   terms in which some events occur. A case that runs out of memory is divided again.
3. **Deviations** (`check_case`). If the search finds a step that the specification forbids, `follow_deviation` looks
   for a violation after it. The finding then loses the features of a script that it does not need, and gets
   its headline. If nothing is violated, `follow_waived_steps` looks beyond each step that a design has waived.
4. **Symmetry** (`search_case`). If the rules treat the servers differently, the search is repeated without symmetry.
5. **Searches**. The route leads to `search_by_terms`, to `search_by_order_of_timers` for a design with timers, or
   directly to the usual searches of `raftproof.checking.engine.modes`.

The suite and `raftproof mutants` set all their bounds, and run each exploration on a single worker. Their checks
therefore have only one level and one case, and start at stage 3.
"""

import gc
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from raftproof.checking.engine import ResultData
from raftproof.checking.engine.case_split import WHOLE, WORKERS_LOST, CaseSplit
from raftproof.checking.engine.disposal import free_finished_searches
from raftproof.checking.engine.result import blank_result
from raftproof.checking.raft.bounds import ANY, Bounds
from raftproof.checking.raft.coverage.result import RaftResult, with_coverage
from raftproof.checking.raft.longer_runs import LongerRun, longer_run_of
from raftproof.checking.raft.stages.levels import smaller_levels
from raftproof.checking.raft.stages.raft_check import RaftCheck, bounds_containing
from raftproof.common.capacity import default_memory
from raftproof.common.resource_limits import (
    INTERRUPTED,
    Budget,
    Limit,
    LimitKind,
    SearchLimits,
    SearchProgress,
)
from raftproof.common.tasks import Tasks, WorkerLostError
from raftproof.model import Network

LARGE_SIZE = 24
"""A search is divided among the cores if servers * terms * log entries is at least this. The default bounds give 18.

Each case starts a process and repeats the states that it shares with others, so dividing a smaller search gains
nothing.
"""


ShowProgress = Callable[[SearchProgress], None]


class LevelResult(NamedTuple):
    """The bounds of a level, and the result of exploring it, which may be incomplete."""

    bounds: Bounds
    result: RaftResult


@dataclass(frozen=True)
class Resources:
    """The limits, workers and storage that a check may use.

    Attributes:
        limits: The limits of the search. The limits on time and states apply to all levels together.
        tasks: The workers that explore cases.
        threads: The number of threads for a search in this process. By default, there is one for each core.
        cases: The minimum number of cases for the last level, if the user has chosen it.
        checkpoint: The directory in which finished cases are saved.
        is_distributed: Whether the workers run on other machines.
    """

    limits: SearchLimits = field(default_factory=SearchLimits)
    tasks: Tasks = field(default_factory=Tasks)
    threads: int | None = None
    cases: int | None = None
    checkpoint: Path | None = None
    is_distributed: bool = False


class CheckObserver:
    """Receives the progress of a check. This class ignores it all, and the command line has a subclass that prints."""

    def searching(self) -> AbstractContextManager[ShowProgress | None]:
        """Return a context manager that surrounds a search in this process, and provides its progress callback."""
        return nullcontext()

    def on_note(self, text: str) -> None:
        """Receive a progress message, such as the outcome of a case that has finished."""

    def on_level(self, level: LevelResult) -> None:
        """Receive the result of a level that has just ended."""


# 1. Levels


def plan_levels(problem: RaftCheck, named: Collection[str], only: Sequence[str] = ()) -> list[RaftCheck]:
    """Return checks with growing bounds, ending with `problem`. Bounds that the user has `named` stay the same."""
    by_terms = problem.route.by_terms
    fixed = {*named, "crashes"} if by_terms else named  # term by term, crashes cost nothing
    level = replace(problem, traces_code=False, may_go_by_terms=by_terms, follows_waivers=False)
    return [*(replace(level, bounds=bounds) for bounds in smaller_levels(problem.bounds, fixed, only)), problem]


def run_levels(
    plan: Sequence[RaftCheck], resources: Resources, observer: CheckObserver | None = None
) -> list[LevelResult]:
    """Explore the levels in order, and stop early at a violation, a limit or Ctrl-C.

    Returns the results of the explored levels. The last result contains the verdict of the whole check.
    """
    observer = observer or CheckObserver()
    budget = Budget(resources.limits, None)
    levels: list[LevelResult] = []
    longer_run: LongerRun | None = None
    spent_states = 0

    def explore(level: RaftCheck, is_last: bool) -> ResultData:
        nonlocal spent_states
        run = partial(run_cases, replace(level, keeps_to_named=longer_run is not None), resources, observer, is_last)
        result = within_remaining_limits(run, level.bounds, resources.limits, budget, spent_states)
        spent_states += result.states
        return result

    for problem in plan:
        previous = levels[-1].result if levels else None
        is_last = problem is plan[-1]
        if previous is not None and (previous.deviation or previous.limit) and not is_last:
            continue  # no larger level can hold, so all that remains is to search the full bounds for a violation
        result = explore(problem, is_last)
        if found := longer_run_of(result, problem.bounds, problem.named, problem.design):
            longer_run = found
            if result.limit == INTERRUPTED:
                result = result_without_statistics(problem.bounds, INTERRUPTED, result.seconds)
            else:
                observer.on_note(f"{found.clause}; searching again within the bounds")
                result = explore(problem, is_last)
        if previous is not None and previous.deviation and not (result.counterexample or result.deviation):
            bounds = bounds_containing(previous.deviation, problem)
            result = replace(result, deviation=previous.deviation, bounds=bounds.to_dict())
        covered = with_coverage(result, problem.bounds, problem.design)
        levels.append(LevelResult(problem.bounds, as_answer(covered, plan[-1], longer_run)))
        observer.on_level(levels[-1])
        # Unlike time, depth is not used up: larger bounds may have a violation within the same number of steps.
        if result.counterexample or (result.limit and not result.has_reached(LimitKind.DEPTH)):
            break
    return levels


def as_answer(result: RaftResult, problem: RaftCheck, longer_run: LongerRun | None) -> RaftResult:
    """Add the longer run to a result. Without a finding, put "any" back into the bounds that cover it."""
    if longer_run and longer_run.adds_to(result):
        result = replace(result, longer_run=longer_run)
    if result.counterexample or result.deviation or result.narrowings:
        return result
    return replace(result, bounds=result.bounds | dict.fromkeys(problem.unlimited, ANY))


def within_remaining_limits(
    explore: Callable[[SearchLimits], ResultData],
    bounds: Bounds,
    limits: SearchLimits,
    budget: Budget,
    earlier_states: int,
) -> ResultData:
    """Call `explore` with the time and the states that the earlier levels have left, and return its result.

    If the search reaches one of these limits, the result reports the user's original limit instead of the remainder.
    """
    started = budget.seconds
    states_left = limits.max_states and max(1, limits.max_states - earlier_states)
    try:
        if earlier_states and not gc.isenabled():
            free_finished_searches()  # otherwise the tables of the previous level would count against the memory limit
            gc.collect()
        result = explore(replace(budget.remaining_limits(), max_states=states_left))
    except KeyboardInterrupt:
        return result_without_statistics(bounds, INTERRUPTED, budget.seconds - started)
    except WorkerLostError:
        return result_without_statistics(bounds, WORKERS_LOST, budget.seconds - started)
    for kind, given in ((LimitKind.TIME, limits.max_seconds), (LimitKind.STATES, limits.max_states)):
        if result.has_reached(kind):
            return replace(result, limit=Limit.at(kind, given))
    return result


def result_without_statistics(bounds: Bounds, limit: Limit, seconds: float) -> ResultData:
    """Return the result of a level that ended before any search had reported back."""
    blank = blank_result(mode="", complete=False)
    return replace(blank, limit=limit, seconds=seconds, loses_messages=bounds.lossy, bounds=bounds.to_dict())


# 2. Cases


def run_cases(
    level: RaftCheck, resources: Resources, observer: CheckObserver, is_last: bool, limits: SearchLimits
) -> ResultData:
    """Explore one level, either in this process or divided into cases that run on workers."""
    tasks = resources.tasks
    # A single case would leave nothing to resume or to distribute.
    wants_cases = bool(resources.checkpoint or resources.is_distributed)
    # Each case would get the whole of `max_states`, and the verdict would then depend on the number of cores.
    uses_cores = tasks.width > 1 and limits.max_states is None
    cases = 2 if (wants_cases or uses_cores) and is_worth_dividing(level) else 1
    if is_last:
        cases = resources.cases or (2 if wants_cases else cases)
    runs_here = cases == 1 and not (wants_cases or resources.cases or limits.max_memory)
    if limits.max_memory is None and tasks.shares_memory:
        limits = replace(limits, max_memory=default_memory())
    if runs_here:
        with observer.searching() as progress:
            return level.check(WHOLE, workers=resources.threads, progress=progress, **asdict(limits))
    return CaseSplit(level, tasks, limits, resources.checkpoint, observer.on_note).run(cases)


def is_worth_dividing(level: RaftCheck) -> bool:
    """Return whether a search is large and would otherwise use only one core. bfs mode has its own threads."""
    bounds = level.bounds
    if bounds.candidates:  # fixed candidates make a search far smaller than its numbers suggest
        return False
    uses_abstraction = level.mode in (None, "abstraction") and bounds.network is Network.DUPLICATING
    entries = bounds.writes + bounds.changes
    divides_well = entries > 0 and bounds.terms > 1  # a case fixes the term of each entry
    size = bounds.all_servers * bounds.terms * (entries + 1)  # one more for the no-op of a leader
    return uses_abstraction and divides_well and size >= LARGE_SIZE and bool(level.parts(WHOLE))
