"""Runs the explorations of a suite on workers."""

import gc
import signal
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import asdict, replace
from typing import Any, NamedTuple, Protocol

from raftproof.budget import INTERRUPTED, Budget, Limit, LimitKind, SearchLimits, default_memory
from raftproof.engine import Mode, Result
from raftproof.engine.case_split import MIN_CASE_BYTES, Case
from raftproof.engine.checking import without_garbage_collection
from raftproof.engine.result import Arc
from raftproof.raft.case_split import RaftCheck
from raftproof.raft.coverage.source import DIFFERS, coverage_of
from raftproof.raft.rules import code_of, variant_named
from raftproof.raft.suite.explorations import Exploration
from raftproof.raft.suite.sampling import SampledCheck
from raftproof.tasks import Tasks

MAX_STATES = 2_000_000
"""The default limit of one exploration: changed rules may have infinitely many states."""

GRACE_S = 5
"""A worker is interrupted this long after the limit of time."""

MAX_ALARM_S = 10**8


class Checkable(Protocol):
    """An exploration as plain values, for a worker."""

    def check(self, case: Case, **options: Any) -> Result:
        """Explore; `options` are the limits and the workers of `raftproof.check`."""


class SuiteTask(NamedTuple):
    """An exploration of the suite, for a worker."""

    position: int
    problem: Checkable
    limits: SearchLimits


def run_task(task: SuiteTask) -> Result:
    seconds = task.limits.max_seconds
    if seconds is not None:  # the search looks at the clock only between steps, and a rule may never return
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        signal.setitimer(signal.ITIMER_REAL, min(seconds, MAX_ALARM_S) + GRACE_S)
    with without_garbage_collection():
        result = task.problem.check((), **asdict(task.limits), workers=1)
        # The tables are all in the youngest generation. A full collection would also scan the caches of earlier tasks.
        gc.collect(0)
    is_alarm = seconds is not None and result.limit == INTERRUPTED
    return replace(result, limit=Limit.at(LimitKind.TIME, seconds)) if is_alarm else result


def run_suite(
    suite: Sequence[Exploration],
    tasks: Tasks,
    variant: str | None = None,
    only: Collection[str] = (),
    mode: Mode | None = None,
    symmetry: bool = True,
    limits: SearchLimits | None = None,
) -> Iterator[tuple[Exploration, Result | None]]:
    """Explore our own Raft, or other rules: see `run_explorations`.

    `only` has the names of the properties to check, by default all.
    """
    must_differ = variant is not None
    # Coverage executes each step a second time, under a tracer. Once no gap is left, that can add nothing.
    has_gaps = True
    arcs: set[Arc] = set()

    def problem_of(part: Exploration) -> Checkable:
        names = [name for name in part.properties if name in only or not only]
        if part.seeds:  # they cannot make up for changed rules that no exploration has executed
            return SampledCheck(part.bounds, variant, tuple(names), None, False, code_of(variant), seeds=part.seeds)
        names += [*part.must_reach, DIFFERS] if must_differ else part.must_reach
        problem = RaftCheck(part.bounds, variant, tuple(names), mode, symmetry, code_of(variant), has_gaps, part.tour)
        if problem.goes_by_terms:
            return replace(problem, fallback=part.fallback)
        return replace(problem, bounds=part.restricted().bounds)

    # A new process must import everything. But own rules may change global variables, and limits are per process.
    in_new_process = variant is not None or limits not in (None, SearchLimits())
    for part, result in run_explorations(suite, tasks, problem_of, limits, in_new_process):
        if result and any(each.name == DIFFERS and each.verdict == "holds" for each in result.properties):
            must_differ = False
        if result and has_gaps and not result.arcs <= arcs:
            arcs |= result.arcs
            has_gaps = bool(coverage_of(arcs, variant_named(variant)).gaps)
        yield part, result


def run_explorations(
    suite: Sequence[Exploration],
    tasks: Tasks,
    problem_of: Callable[[Exploration], Checkable],
    limits: SearchLimits | None,
    in_new_process: bool = True,
) -> Iterator[tuple[Exploration, Result | None]]:
    """Yield each exploration as it ends, with its result; None if its worker died.

    After a violation, only earlier explorations are awaited. So the first violated one does not depend on timing.
    The limits of time and memory are for the whole suite.
    """
    limits = limits or SearchLimits()
    width = min(tasks.width, len(suite))
    memory = limits.max_memory or default_memory()
    if tasks.shares_memory and memory:
        width = max(1, min(width, memory // MIN_CASE_BYTES))
        limits = replace(limits, max_memory=memory // width)
    budget = Budget(replace(limits, max_states=limits.max_states or MAX_STATES), None)
    awaited = set(range(len(suite)))
    waiting = (
        SuiteTask(position, problem_of(part), budget.remaining_limits())
        for position, part in enumerate(suite)
        if position in awaited
    )
    for task, found in tasks.completed(run_task, waiting, width, in_new_process):
        # A task has only the time that was left.
        result = (
            replace(found, limit=Limit.at(LimitKind.TIME, limits.max_seconds))
            if found and found.has_reached(LimitKind.TIME)
            else found
        )
        if task.position in awaited:
            yield suite[task.position], result
        awaited.discard(task.position)
        if result and (result.counterexample or result.has_reached(LimitKind.TIME)):
            awaited -= set(range(task.position, len(suite)))
        if not awaited:
            return
