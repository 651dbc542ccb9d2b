"""Lets a check that has stopped at a difference from Raft go on, to find all other differences."""

import sys
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from raftimpl.description import Description
from raftproof.checking.engine import ResultData
from raftproof.checking.raft.stages.differences import Differences, first_differences, survey_of, surveyed_differences
from raftproof.cli.check.options import CheckOptions
from raftproof.common.errors import ModelError
from raftproof.common.resource_limits import SearchLimits
from raftproof.common.tasks import Tasks, WorkerLostError
from raftproof.common.worker_pool import tasks_on

Search = Callable[[Description, Tasks, SearchLimits], ResultData]


def all_differences(result: ResultData, options: CheckOptions, search: Search) -> Differences:
    """Return the differences of the design. `search` repeats the check, in the time that `result` has left."""
    first = first_differences(result, options.design)
    limits = options.limits
    if limits.max_seconds is not None:
        if result.seconds >= limits.max_seconds:
            return first
        limits = replace(limits, max_seconds=limits.max_seconds - result.seconds)
    if first.is_complete or not first.waivers or options.only or result.limit:
        return first
    print("check: looking for all other differences from Raft; Ctrl-C shows the report now", file=sys.stderr)
    # The verdict is known, so nothing that goes wrong from here on may hide it.
    with suppress(KeyboardInterrupt, ModelError, WorkerLostError), tasks_on(options.workers, options.ray) as tasks:
        return surveyed_differences(first, search(survey_of(options.design), tasks, limits), options.design)
    return first
