"""The public entry points of the lab judge: `judge_lab` and `replay_lab`."""

from collections.abc import Collection, Mapping
from functools import partial
from pathlib import Path

from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import unknown_name
from raftproof.judging.threads.api import Progress, judge_program, replay_program
from raftproof.judging.threads.lab.solution import build_lab
from raftproof.judging.threads.verdict import ThreadsJudgement

WITHOUT_BY_PART = {"A": ["writes", "crashes", "snapshots"], "B": ["crashes", "snapshots"], "C": ["snapshots"], "D": []}


def faults_beyond(part: str) -> list[str]:
    """Return the kinds of faults to omit when testing the MIT lab only up to `part`, such as crashes before part C.

    Raises UsageError for an unknown part.
    """
    if part.upper() not in WITHOUT_BY_PART:
        raise unknown_name("part", part.upper(), WITHOUT_BY_PART)
    return WITHOUT_BY_PART[part.upper()]


@checks_arguments
def judge_lab(
    folder: str | Path,
    *,
    part: str = "D",
    fields: Mapping[str, str] | None = None,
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
    """Test an unmodified solution of the MIT 6.824 / 6.5840 Raft lab under reproducible random faults.

    Args:
        folder: The folder that contains raft.go, or the root of the course's repository.
        part: The last part of the lab to test: "A" (elections), "B" (log), "C" (persistence) or "D" (snapshots).
        fields: The names that the solution uses for Raft's state variables, such as `{"term": "epoch"}`. The possible
            keys are "term", "vote", "commit" and "log". You need this only if the solution uses unusual names.
        effort: A multiplier for the amount of testing. For example, `effort=2` tests twice as much as the default.
        runs: The number of simulated runs. This overrides `effort`.
        seed: Seed for the first run; later runs use `seed + 1`, `seed + 2`, and so on.
        servers: The cluster size. By default, clusters of 3, 4 and 5 servers are tested.
        without: The kinds of faults to skip, such as "pauses". For the full list, see `judge_threads`.
        fail_fast: Stop after the first batch of runs that finds a violation.
        max_seconds: The time limit. If time runs out before a bug is found, the verdict is inconclusive.
        workers: The number of processes. By default, as many as the CPU and memory limits allow.
        progress: Called with a status line while the suite runs.

    Returns:
        The judgement. Its verdict is "reject" if the tests found a failure. If they found none, but a run was not
        reproducible or reached a limit, the verdict is "inconclusive".

    Raises:
        BuildError: The solution does not compile.
        ToolchainError: Go is missing, or not a supported release.
        UsageError: An argument is invalid, or the folder does not contain the lab.

    Examples:
        >>> judge_lab("src/raft1", part="B", runs=100).verdict  # doctest: +SKIP
        'accept'
    """
    return judge_program(
        partial(build_lab, fields=fields),
        folder,
        effort=effort,
        runs=runs,
        seed=seed,
        servers=servers,
        without=[*faults_beyond(part), *without],
        fail_fast=fail_fast,
        max_seconds=max_seconds,
        workers=workers,
        progress=progress,
    )


@checks_arguments
def replay_lab(
    folder: str | Path,
    schedule: str | Path,
    *,
    fields: Mapping[str, str] | None = None,
    progress: Progress = lambda _: None,
) -> ThreadsJudgement:
    """Replay a saved test run on a solution of the MIT 6.824 / 6.5840 Raft lab.

    If you have changed the Go code since the schedule was saved, the replay may differ from the original run. Adding or
    removing debug output does not affect the replay.

    Args:
        folder: The folder that contains raft.go, or the root of the course's repository.
        schedule: A file written by `raftproof judge lab --save`.
        fields: The names that the solution uses for Raft's state variables, such as `{"term": "epoch"}`. The possible
            keys are "term", "vote", "commit" and "log". You need this only if the solution uses unusual names.
        progress: Called with a status line while the solution is built.

    Returns:
        The judgement, including the run's `log`. If the run has no violation, the verdict is inconclusive, because a
        single run cannot show that a bug is fixed.

    Raises:
        BuildError: The solution does not compile.
        FormatError: The schedule is invalid.
        ToolchainError: Go is missing, or not a supported release.

    Examples:
        >>> replay_lab("src/raft1", "found/finding-1-election-safety.json").verdict  # doctest: +SKIP
        'reject'
    """
    return replay_program(partial(build_lab, fields=fields), folder, schedule, progress)
