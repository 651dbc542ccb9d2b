"""The levels of a check: smaller bounds are explored first, so that a check that is stopped still has an answer.

Every behaviour of a level is also a behaviour of the next level. So a violation at any level is a violation within the
requested bounds, whereas only the last level can show that they hold.
"""

import gc
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import NamedTuple

from raftimpl.core.raft import Raft
from raftproof.budget import INTERRUPTED, Budget, Limit, LimitKind, SearchLimits
from raftproof.engine import Result
from raftproof.engine.case_split import WORKERS_LOST
from raftproof.engine.result import blank_result
from raftproof.errors import UsageError
from raftproof.raft.bounds import MAX_COUNT, Bounds
from raftproof.raft.case_split import RaftCheck
from raftproof.raft.properties import on_request, raft_properties
from raftproof.raft.selection import select_properties
from raftproof.tasks import WorkerLostError

SMALLER_LEVELS = (
    {"terms": 1, "writes": 0, "crashes": 0},
    {"terms": 1, "writes": 1, "crashes": 1},
    {"terms": 2, "writes": 1, "crashes": 1},
)
"""The number of servers never grows: a smaller cluster has other quorums, so its violations may not carry over."""


class LevelResult(NamedTuple):
    """A level that was started, and its result."""

    bounds: Bounds
    result: Result


def plan_levels(problem: RaftCheck, named: Collection[str], only: Sequence[str] = ()) -> list[RaftCheck]:
    """Return the checks to run, ending with `problem`.

    The `named` bounds are the same in all levels. `only` contains the values of --property.
    """
    fixed = {*named, "crashes"} if problem.goes_by_terms else named  # by terms, crashes cost nothing
    full = problem.bounds
    levels = []
    for ceilings in SMALLER_LEVELS:
        bounds = reduce_bounds(full, {name: most for name, most in ceilings.items() if name not in fixed})
        # Only the first crash multiplies the states, so a level that merely has fewer crashes would save too little.
        is_much_smaller = bounds.terms < full.terms or bounds.writes < full.writes or bounds.crashes == 0 < full.crashes
        level = replace(problem, bounds=bounds, traces_code=False)
        if is_much_smaller and level not in levels and has_properties(bounds, only):
            levels.append(level)
    return [*levels, problem]


def has_properties(bounds: Bounds, names: Sequence[str]) -> bool:
    """Return whether these properties apply within the bounds. A level must not hold because it leaves one out."""
    try:
        select_properties([*raft_properties(bounds, Raft), *on_request(bounds)] if names else [], names)
    except UsageError:
        return False
    return True


def reduce_bounds(bounds: Bounds, ceilings: dict[str, int]) -> Bounds:
    """Lower the terms, writes and crashes to their ceilings, as far as the other bounds allow."""
    terms = min(bounds.terms, ceilings.get("terms", MAX_COUNT))
    writes = min(bounds.writes, ceilings.get("writes", MAX_COUNT))
    crashes = min(bounds.crashes, ceilings.get("crashes", MAX_COUNT))
    if bounds.crash_points or bounds.saved_commits or bounds.lost_entries:
        crashes = max(crashes, 1)
    candidates = {term: server for term, server in bounds.candidates.items() if term <= terms}
    return replace(bounds, terms=terms, writes=writes, crashes=crashes, candidates=candidates)


def run_levels(
    plan: Sequence[RaftCheck],
    limits: SearchLimits,
    explore: Callable[[RaftCheck, SearchLimits], Result],
    on_level: Callable[[LevelResult], None],
) -> list[LevelResult]:
    """Explore the levels until a violation, a limit or Ctrl-C. The last level returned has the verdict of the check.

    The limits on time and states are for all levels together.
    """
    budget = Budget(limits, None)
    levels: list[LevelResult] = []
    for problem in plan:
        previous = levels[-1].result if levels else None
        if previous and (previous.deviation or previous.limit) and problem is not plan[-1]:
            continue  # no larger level can hold, so all that remains is to search the full bounds for a violation
        result = explore_level(problem, limits, budget, sum(level.result.states for level in levels), explore)
        if previous and previous.deviation and not (result.counterexample or result.deviation):
            bounds = problem.bounds_containing(previous.deviation)
            result = replace(result, deviation=previous.deviation, bounds=bounds.to_dict())
        levels.append(LevelResult(problem.bounds, result))
        on_level(levels[-1])
        # Depth is not used up: larger bounds may have a violation within the same number of steps.
        if result.counterexample or (result.limit and not result.has_reached(LimitKind.DEPTH)):
            break
    return levels


def explore_level(
    problem: RaftCheck,
    limits: SearchLimits,
    budget: Budget,
    earlier_states: int,
    explore: Callable[[RaftCheck, SearchLimits], Result],
) -> Result:
    """Explore with what the earlier levels have left of the limits. The result names a limit as the user gave it."""
    started = budget.seconds
    states_left = limits.max_states and max(1, limits.max_states - earlier_states)
    try:
        if earlier_states and not gc.isenabled():
            gc.collect()  # otherwise the tables of the previous level would count against the memory limit
        result = explore(problem, replace(budget.remaining_limits(), max_states=states_left))
    except KeyboardInterrupt:
        return result_without_statistics(problem, INTERRUPTED, budget.seconds - started)
    except WorkerLostError:
        return result_without_statistics(problem, WORKERS_LOST, budget.seconds - started)
    for kind, given in ((LimitKind.TIME, limits.max_seconds), (LimitKind.STATES, limits.max_states)):
        if result.has_reached(kind):
            return replace(result, limit=Limit.at(kind, given))
    return result


def result_without_statistics(problem: RaftCheck, limit: Limit, seconds: float) -> Result:
    """Return the result of a level that ended before any search had reported back."""
    blank = blank_result(mode="", complete=False)
    bounds = problem.bounds
    return replace(blank, limit=limit, seconds=seconds, loses_messages=bounds.lossy, bounds=bounds.to_dict())
