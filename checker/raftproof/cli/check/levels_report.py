"""The progress of `raftproof check` with bounds, and its final report with the command lines to try next."""

import shlex
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from typing import Any

import typer

from raftimpl.description import Description
from raftproof.checking.engine import Mode, ResultData
from raftproof.checking.engine.case_split import Case
from raftproof.checking.raft.bounds import MAX_COUNT, UNCOUNTED, Bounds
from raftproof.checking.raft.liveness.continuations import CONTINUING_PROPERTIES
from raftproof.checking.raft.stages.differences import Differences
from raftproof.checking.raft.stages.pipeline import CheckObserver, LevelResult, ShowProgress, plan_levels
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.report.commands.levels import (
    level_line,
    level_words,
    requested_words,
)
from raftproof.checking.report.commands.raft_check import ReportOptions, deviation_notice, result_report
from raftproof.cli.check.options import CheckOptions
from raftproof.cli.progress import progress_on_stderr
from raftproof.common.errors import UsageError
from raftproof.common.report.model import Paragraph, Report
from raftproof.common.report.wrapping import wrapped
from raftproof.common.resource_limits import LimitKind
from raftproof.common.wording import find_name

EXACT_MODE: Mode = "abstraction"
"""The --mode to suggest for checking exactly the given bounds, instead of any number of crashes and other events."""


class CheckWithProgress(RaftCheck):
    """A check whose cases report their progress from their own processes."""

    def check(self, case: Case, **options: Any) -> ResultData:
        if "progress" in options:  # the caller has a status line, and a second one would print into it
            return super().check(case, **options)
        with progress_on_stderr(f"check ({self.name(case)})", may_redraw=False) as progress:
            return super().check(case, progress=progress, **options)


class LevelPrinter(CheckObserver):
    """Shows the progress of a check on stderr. With `echo`, it also prints a line for each level."""

    def __init__(self, echo: Callable[[str], None] | None, last_bounds: Bounds, design: Description) -> None:
        self._echo = echo
        self._last_bounds = last_bounds
        self._design = design

    def searching(self) -> AbstractContextManager[ShowProgress | None]:
        return progress_on_stderr("check")

    def on_note(self, text: str) -> None:
        typer.echo("\n".join(wrapped(text, "check: ")), err=True)

    def on_level(self, level: LevelResult) -> None:
        if self._echo:
            self._echo(level_line(level))
            if level.result.verdict == "deviates" and level.bounds != self._last_bounds:
                self._echo(deviation_notice(level.result, self._design))


def levels_report(
    problem: RaftCheck,
    levels: Sequence[LevelResult],
    options: CheckOptions,
    larger: Bounds | None,
    differences: Differences,
) -> Report:
    """Return the report of the last level that was checked. If it holds, suggest the `larger` bounds to try next."""
    last = levels[-1]
    shown = ReportOptions(options.design, options.save, options.verbose, requested_words(problem), differences)
    requested = problem.as_requested
    report = result_report(last.result, last.bounds if last.result.narrowings else requested(last.bounds), shown)
    largest = next((level for level in reversed(levels) if level.result.conclusion.is_positive), None)
    report.document |= {
        "requested_bounds": requested(problem.bounds).to_dict(),
        "largest_bounds_that_hold": requested(largest.bounds).to_dict() if largest else None,
        "levels": [
            {
                "bounds": requested(bounds).to_dict(),
                "verdict": result.verdict,
                "abstract": result.is_abstract,
                "states": result.states,
                "seconds": round(result.seconds, 3),
            }
            for bounds, result in levels
        ],
    }
    if last.result.verdict == "inconclusive" and last.result.complete:
        report.add_section(*undecided_bounds_advice(last.bounds, options))
    elif last.result.verdict == "inconclusive":
        known = f"So far, the properties hold for {level_words(largest)}." if largest else "No check was completed."
        report.add_section(Paragraph(known), *advice_lines(problem, levels, options))
    elif larger and last.result.conclusion.is_positive and not last.result.longer_run:
        report.ending += [
            "The next larger check takes several times as long:",
            f"  {check_command(requested(larger), options)}",
        ]
    return report


def advice_lines(problem: RaftCheck, levels: Sequence[LevelResult], options: CheckOptions) -> list[str]:
    """Return the commands to suggest after the last level stopped early, unwrapped so that users can copy them."""
    bounds, result = levels[-1]
    stopped = replace(problem, bounds=bounds)
    repeated = check_command(problem.as_requested(bounds), options)
    lines = []
    if len(levels) == 1 and (smaller := smaller_bounds(stopped, options.only)):
        lines += ["To check smaller bounds:", f"  {check_command(problem.as_requested(smaller), options)}"]
    if result.has_reached(LimitKind.MEMORY):
        if options.limits.max_memory is None and result.cases == 1 and stopped.parts(()):
            lines += [
                "To split the search until it fits in memory:",
                f"  {repeated} --cases 2",
            ]
    elif options.checkpoint:
        lines.append(f"To continue from {options.checkpoint}, repeat the command with a higher limit or none.")
    else:
        lines += [
            "To repeat the unfinished check without a limit:",
            f"  {repeated}",
        ]
    if command := simulate_command(problem.bounds, options):
        lines += ["To look for violations in random walks:", f"  {command}"]
    return lines


def simulate_command(bounds: Bounds, options: CheckOptions) -> str | None:
    """Return the command that checks the same rules and properties in random walks; None if walks cannot check them."""
    if any(find_name(name, CONTINUING_PROPERTIES) for name in options.only):
        return None
    unrestricted = replace(bounds, candidates={}, cut=())  # `simulate` has neither option, and so allows more
    # `simulate` has other defaults, so a bound such as --reads 0 must be repeated.
    words = unrestricted.as_arguments(also=sorted(options.named_bounds - {"candidates", "cut"}))
    return shlex.join(["raftproof", "simulate", *words, *options.arguments_for("mutant", "rules", "properties")])


def undecided_bounds_advice(bounds: Bounds, options: CheckOptions) -> list[str]:
    """Return the commands to suggest when a term-by-term search could decide only smaller bounds than requested."""
    exact = replace(options, mode_name=EXACT_MODE)
    counts = {name: getattr(bounds, name) for name in UNCOUNTED}
    more_events: dict[str, Any] = {name: min(count + 1, MAX_COUNT) for name, count in counts.items() if count}
    remedy = "give a number in place of `any`" if options.named_bounds else f"add --mode {EXACT_MODE} to your command"
    return [
        "To look for a violation beyond the bounds that were checked:",
        f"  {check_command(replace(bounds, **more_events), exact)}",
        f"To check only the smaller bounds, {remedy}.",
    ]


def smaller_bounds(problem: RaftCheck, only: Sequence[str]) -> Bounds | None:
    """Return bounds to suggest if those that the user named are too large; None if there is no obvious choice."""
    *smaller, _ = plan_levels(problem, named=(), only=only)
    if smaller:
        return smaller[-1].bounds
    with suppress(UsageError):  # another bound may name the last server
        return replace(problem.bounds, servers=problem.bounds.servers - 1)
    return None


def check_command(bounds: Bounds, options: CheckOptions) -> str:
    """Return the command that checks the same rules and properties in the same way, within other bounds."""
    return options.command_with(*bounds.as_arguments())
