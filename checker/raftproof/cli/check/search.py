"""Runs one level of a check: in this process, or divided into cases on workers."""

from dataclasses import asdict, replace
from typing import Any

import typer

from raftproof.budget import SearchLimits, default_memory
from raftproof.cli.check.options import CheckOptions
from raftproof.cli.progress import progress_on_stderr
from raftproof.engine import Result
from raftproof.engine.case_split import WHOLE, Case, CaseSplit
from raftproof.model import Network
from raftproof.raft.case_split import RaftCheck
from raftproof.tasks import Tasks
from raftproof.wrapping import wrapped

LARGE_SIZE = 24
"""From this product of servers, terms and log entries, a search is divided among the cores. The defaults have 18.

Cases repeat the states that they share, and each starts a process, so dividing a smaller search gains nothing.
"""


class CheckWithProgress(RaftCheck):
    """A check whose cases report their progress from their own processes."""

    def check(self, case: Case, **options: Any) -> Result:
        with progress_on_stderr(f"check ({self.name(case)})", may_redraw=False) as progress:
            options.setdefault("progress", progress)
            return super().check(case, **options)


def search_level(
    requested: RaftCheck, options: CheckOptions, tasks: Tasks, level: RaftCheck, limits: SearchLimits
) -> Result:
    """Explore a level of the requested check."""
    # A single case would leave nothing to resume or to distribute.
    wants_cases = bool(options.checkpoint or options.ray)
    # Each case would get the whole of --max-states, and the verdict would then depend on the number of cores.
    uses_cores = tasks.width > 1 and limits.max_states is None
    cases = 2 if (wants_cases or uses_cores) and is_worth_dividing(level) else 1
    if level is requested:
        cases = options.cases or (2 if wants_cases else cases)
    runs_here = cases == 1 and not (wants_cases or options.cases or limits.max_memory)
    if limits.max_memory is None and tasks.shares_memory:
        limits = replace(limits, max_memory=default_memory())
    if runs_here:
        with progress_on_stderr("check") as progress:
            return level.check(WHOLE, workers=options.workers, progress=progress, **asdict(limits))
    return CaseSplit(level, tasks, limits, options.checkpoint, print_note).run(cases)


def is_worth_dividing(level: RaftCheck) -> bool:
    """Return whether a search is large, and would use only one core. The compiled modes have threads of their own."""
    bounds = level.bounds
    if bounds.candidates:  # fixed candidates make a search far smaller than its numbers suggest
        return False
    uses_abstraction = level.mode in (None, "abstraction") and bounds.network is Network.DUPLICATING
    entries = bounds.writes + bounds.changes
    divides_well = entries > 0 and bounds.terms > 1  # a case fixes the term of each entry
    size = bounds.all_servers * bounds.terms * (entries + 1)  # one more for the no-op of a leader
    return uses_abstraction and divides_well and size >= LARGE_SIZE and bool(level.parts(WHOLE))


def print_note(text: str) -> None:
    typer.echo("\n".join(wrapped(text, "check: ")), err=True)
