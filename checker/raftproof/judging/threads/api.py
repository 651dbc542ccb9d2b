"""`judge_threads` and `replay_threads`, and the implementation that they share with the lab judge."""

import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import UsageError, known_name
from raftproof.common.wording import listed
from raftproof.common.worker_pool import require_valid_workers, tasks_on
from raftproof.judging.findings.budget import SuiteProgress, require_valid_budget
from raftproof.judging.findings.deduplication import merge_findings
from raftproof.judging.findings.suite_judgement import SkippedPart
from raftproof.judging.findings.symptoms import REPLAY
from raftproof.judging.threads.generator import FAULT_KINDS, FaultKind
from raftproof.judging.threads.monitor import violations_in
from raftproof.judging.threads.program import Program, build_simulation
from raftproof.judging.threads.reproductions import detailed_run, read_saved_run, reproduction_of, shrunk_further
from raftproof.judging.threads.schedules import MAX_SERVERS, FaultSchedule
from raftproof.judging.threads.suite import FIRST_FINDING_WORK, NOT_REPEATED, ThreadsPlan, ThreadsSuite
from raftproof.judging.threads.verdict import AGAINST, ASSUMPTIONS, ThreadsJudgement, findings_of, judgement_of

MAX_RUNS = 10_000_000

OPTIONAL: tuple[FaultKind, ...] = ("snapshots", "transfers", "disk-faults")
"""The kinds of faults that are injected only if the library declares that it supports them."""

Progress = Callable[[SuiteProgress], None]
Builder = Callable[[Path, Path], Program]
"""A function that compiles the Go code in a folder (first argument) into an output directory (second argument)."""


@checks_arguments
def judge_threads(
    folder: str | Path,
    *,
    effort: float = 1.0,
    runs: int | None = None,
    seed: int = 1,
    servers: int | None = None,
    without: Collection[str] = (),
    fail_fast: bool = False,
    max_seconds: float | None = None,
    workers: int | None = None,
    progress: Progress = lambda _: None,
) -> ThreadsJudgement:
    """Test a Raft implementation that uses goroutines, by injecting reproducible random faults.

    Each failing run is shrunk to a short sequence of steps that reproduces the failure. If you press Ctrl-C, the
    function returns what it has found so far.

    Args:
        folder: The folder of a Go main package that calls simulation.Main; see docs/guides/threads.md.
        effort: A multiplier for the amount of testing. For example, `effort=2` tests twice as much as the default.
        runs: The number of simulated runs. This overrides `effort`.
        seed: Seed for the first run; later runs use `seed + 1`, `seed + 2`, and so on.
        servers: The cluster size. By default, clusters of 3, 4 and 5 servers are tested.
        without: The kinds of faults or inputs to leave out: "writes" (client commands), "crashes", "snapshots",
            "pauses" (one goroutine stalls), "late-requests" (RPC requests arrive up to 2 s late), "held-replies"
            (replies are handled several terms late), "transfers" (leadership transfers) or "disk-faults" (disk
            writes fail or hang).
        fail_fast: Stop after the first batch of runs that finds a violation.
        max_seconds: The time limit. If it expires before a failure is found, the verdict is inconclusive.
        workers: The number of processes. By default, as many as the CPU and memory limits allow.
        progress: Called with a status line while the suite runs.

    Returns:
        The judgement. If no failure was found, but a run was not reproducible or reached a limit, the verdict is
        "inconclusive".

    Raises:
        BuildError: The Go package in `folder` does not compile.
        ToolchainError: Go is missing, or not a supported release.
        UsageError: An argument is invalid.

    Examples:
        >>> judge_threads("checker/raftproof/kit/templates/go_threads", runs=20).verdict  # doctest: +SKIP
        'accept'
    """
    return judge_program(
        build_simulation,
        folder,
        effort=effort,
        runs=runs,
        seed=seed,
        servers=servers,
        without=without,
        fail_fast=fail_fast,
        max_seconds=max_seconds,
        workers=workers,
        progress=progress,
    )


def judge_program(
    build: Builder,
    folder: str | Path,
    *,
    effort: float,
    runs: int | None,
    seed: int,
    servers: int | None,
    without: Collection[str],
    fail_fast: bool,
    max_seconds: float | None,
    workers: int | None,
    progress: Progress,
) -> ThreadsJudgement:
    """Implement `judge_threads` and `judge_lab`, which differ in how they build the folder."""
    require_valid_suite(effort, runs, seed, max_seconds, workers)
    if servers is not None and not 2 <= servers <= MAX_SERVERS:
        raise UsageError(f"invalid servers {servers}: expected 2 to {MAX_SERVERS}")
    without = [known_name("kind of fault", name, FAULT_KINDS) for name in without]
    with built(Path(folder), build, progress) as program, tasks_on(workers) as tasks:
        started = time.monotonic()
        header = program.run(FaultSchedule(servers=1, seed=0, steps=())).events[0]
        lacking = [kind for kind in OPTIONAL if kind not in header.features]
        fault_kinds = frozenset(kind for kind in FAULT_KINDS if kind not in (*without, *lacking))
        deadline = None if max_seconds is None else time.time() + max_seconds
        plan = ThreadsPlan(fault_kinds, seed, runs, effort, servers, fail_fast, deadline, "indexes" in header.features)
        suite = ThreadsSuite(program, plan, progress)
        suite.run(tasks)
        for first in findings_of(suite)[:1]:
            suite.shrink_to_the_end(first.main)
    skipped = list(program.skipped)
    if "snapshots" in lacking and "snapshots" not in (*without, *(part.name for part in skipped)):
        skipped.append(SkippedPart("snapshots", "the simulation does not support them"))
    if "disk-faults" in lacking and "disk-faults" not in without and build is build_simulation:  # a lab's disk has none
        skipped.append(SkippedPart("failing writes", "call Host.Write, and set HasDiskFaults"))
    if without:
        skipped.append(SkippedPart(listed(sorted(without)), "excluded by the options"))
    if servers is not None:
        skipped.append(SkippedPart(f"clusters that do not have {servers} servers"))
    return judgement_of(suite, header.library or str(folder), skipped, time.monotonic() - started)


def require_valid_suite(effort: float, runs: int | None, seed: int, seconds: float | None, workers: int | None) -> None:
    require_valid_budget(effort, seed, seconds)
    require_valid_workers(workers)
    if runs is not None and not 1 <= runs <= MAX_RUNS:
        raise UsageError(f"invalid runs {runs}: expected 1 to {MAX_RUNS:,}")
    if seed >= 2**62:
        raise UsageError(f"invalid seed {seed}: expected 0 to {2**62 - 1}")


@contextmanager
def built(folder: Path, build: Builder, progress: Progress) -> Iterator[Program]:
    with TemporaryDirectory(prefix="raftproof-program-") as directory:
        progress(SuiteProgress("building (the first build also compiles Go's runtime: about 30 s)"))
        yield build(folder, Path(directory))


@checks_arguments
def replay_threads(
    folder: str | Path, schedule: str | Path, *, progress: Progress = lambda _: None
) -> ThreadsJudgement:
    """Replay a saved schedule on a goroutine-based Go implementation of Raft.

    If you have changed the Go code since the schedule was saved, the replay may differ from the original run. Adding or
    removing debug output does not affect the replay.

    Args:
        folder: The folder of a Go main package that calls simulation.Main.
        schedule: A file written by `raftproof judge threads --save`.
        progress: Called with a status line while the program is built.

    Returns:
        The judgement, including the run's `log`. If the run has no violation, the verdict is inconclusive, because a
        single run cannot show that a bug is fixed.

    Raises:
        FormatError: The schedule is invalid.
        BuildError: The Go package in `folder` does not compile.
        ToolchainError: Go is missing, or not a supported release.

    Examples:
        >>> replay_threads("my_raft", "found/finding-1-election-safety.json").verdict  # doctest: +SKIP
        'reject'
    """
    return replay_program(build_simulation, folder, schedule, progress)


def replay_program(
    build: Builder, folder: str | Path, schedule: str | Path, progress: Progress, shrink: bool = False
) -> ThreadsJudgement:
    """Implement `replay_threads` and `replay_lab`, which differ in how they build the folder."""
    saved = read_saved_run(Path(schedule))
    with built(Path(folder), build, progress) as program:
        started = time.monotonic()
        run = detailed_run(program, saved.schedule)
        failures = [reproduction_of(run, violation, REPLAY) for violation in violations_in(run)] if run else []
        found = next((found for found in failures if found.symptom.requirement == saved.requirement), None)
        if shrink and found:
            shrunk = shrunk_further(program, found, 10 * FIRST_FINDING_WORK, progress)
            failures[failures.index(found)] = shrunk
            run = detailed_run(program, shrunk.schedule)
    skipped = (SkippedPart("all other schedules", "after changing the code, run without --replay"),)
    judgement = ThreadsJudgement(f"{folder} (replay)", 1, "runs", AGAINST, ASSUMPTIONS, skipped=skipped)
    if run is None:
        return replace(judgement, open_conditions=(NOT_REPEATED,))
    findings = tuple(merge_findings(failures))
    reason = (
        f"this run does not violate {saved.requirement}; either the bug is fixed, or the changed code ran differently"
    )
    return replace(
        judgement,
        violation=findings[0].main.violation if findings else None,
        open_conditions=() if findings else (run.limit or reason,),
        findings=findings,
        seconds=time.monotonic() - started,
        log=run.output,
    )
