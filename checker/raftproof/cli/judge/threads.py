"""`raftproof judge lab` and `judge threads`: run a Go Raft with goroutines in virtual time, and list its bugs."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from raftproof.cli import options as o
from raftproof.cli.exits import exit_code
from raftproof.cli.judge import findings as f
from raftproof.cli.judge.findings import SUITE
from raftproof.cli.output import print_text
from raftproof.cli.progress import status_on_stderr
from raftproof.common.errors import UsageError
from raftproof.judging.report.content import FindingsReport
from raftproof.judging.report.course_tests import course_report
from raftproof.judging.report.narrators.threads import log_lines
from raftproof.judging.report.threads import threads_report
from raftproof.judging.threads.api import Builder, Progress, judge_program, replay_program
from raftproof.judging.threads.generator import FAULT_KINDS
from raftproof.judging.threads.lab import build_lab
from raftproof.judging.threads.lab.api import faults_beyond
from raftproof.judging.threads.lab.course_tests import run_course_tests
from raftproof.judging.threads.program import build_simulation

COURSE = o.OptionGroup("The course's own tests instead of the suite")


LAB_FOLDER = typer.Argument(
    metavar="FOLDER", help="The folder that contains raft.go, or the root of the course's repository."
)
MAIN_FOLDER = typer.Argument(
    metavar="FOLDER",
    help="The folder of a Go main package that calls simulation.Main; see `raftproof docs guides/threads`.",
)
PART = SUITE.option("A|B|C|D", "Test the lab only up to this part: A elections, B log, C persistence, D snapshots.")
FIELD = o.OUTPUT.option(
    "VAR=NAME",
    "Tell raftproof which struct field holds your term, vote, commit index or log (repeatable). For example, "
    "vote=ballot says that the vote is in the field `ballot`. You need this option only if a report asks for it.",
)
RUN_COURSE = COURSE.flag("Run the course's own tests in virtual time, with many seeds.", "--course")
TEST = COURSE.option("REGEX", "With --course, run only the tests whose names match, such as Figure8 or 3C.")

EffortOption = Annotated[
    float,
    SUITE.option(
        "FACTOR",
        "Multiply the amount of testing by FACTOR, such as 10. The amount is measured in simulated work, not in "
        "seconds.",
    ),
]
RunsOption = Annotated[
    int | None,
    SUITE.option("N", "Do exactly N runs, each with its own seed. By default, --effort determines the number of runs."),
]
SeedOption = Annotated[int, SUITE.option("N", "The seed of the first run; later runs use N+1, N+2, and so on.")]
ServersOption = Annotated[int | None, SUITE.option("N", "Test only clusters of N servers. [default: 3, 4 and 5]")]
WithoutOption = Annotated[
    list[str] | None,
    SUITE.option(
        "KIND",
        f"Leave out this kind of fault or input (repeatable): {', '.join(FAULT_KINDS)}. The less obvious kinds are "
        "`writes` (client commands), `pauses` (one goroutine stalls), `late-requests` (RPC requests arrive up to 2 s "
        "late), `held-replies` (replies are handled several terms late) and `transfers` (leadership transfers). "
        "You cannot turn off partitions, lost messages, or reply delays of up to 2 s.",
    ),
]
LogOption = Annotated[
    bool,
    o.OUTPUT.flag(
        "Print every event, together with your code's debug output. This works only for a single run, for example with "
        "--replay.",
        "--log",
    ),
]

OF_THE_SEARCH = ["effort", "runs", "seed", "servers", "without", "part", "fail_fast", "max_seconds"]
CONFLICTS = {
    "replay": [*OF_THE_SEARCH, "course"],
    "course": ["servers", "without", "part", "field"],
    "runs": ["effort"],
}


def lab(
    context: typer.Context,
    folder: Annotated[Path, LAB_FOLDER],
    part: Annotated[str, PART] = "D",
    fail_fast: f.FailFastOption = False,
    effort: EffortOption = 1.0,
    runs: RunsOption = None,
    seed: SeedOption = 1,
    servers: ServersOption = None,
    without: WithoutOption = None,
    replay: f.ReplayOption = None,
    field: Annotated[list[str] | None, FIELD] = None,
    course: Annotated[bool, RUN_COURSE] = False,
    test: Annotated[str | None, TEST] = None,
    save: f.SaveReportOption = None,
    log: LogOption = False,
    json: o.JsonOption = None,
    junit: f.JunitOption = None,
    verbose: o.VerboseOption = False,
    max_seconds: o.MaxSecondsOption = None,
    workers: o.WorkersOption = None,
) -> int:
    """Find the bugs in a solution to the MIT 6.824 / 6.5840 Raft lab (2018 to 2026).

    Your code runs unchanged in virtual time, and every run is reproducible from its seed. raftproof injects partitions,
    delayed and lost messages, crashes and snapshots. It also pauses goroutines when they use a lock. raftproof does not
    modify your folder.

    Each finding is reproduced, shrunk to a few faults, and reported with file names and line numbers. The suite takes
    about a minute on two cores, and needs Go 1.26 or 1.27. `raftproof docs tutorials/lab` explains the findings.

    This command builds and runs the code in FOLDER with your user's rights. There is no sandbox: that code can read,
    change and send your files. Run code that you do not trust, such as a student's submission, in a container or
    virtual machine that has no network and none of your files.

    Exit codes:
      0  accept: no problems found in these runs
      1  reject: a property is violated, a server fails, or a majority does not recover
      2  invalid options, or a folder that is not a lab or does not build
      3  inconclusive: Ctrl-C, a limit, or a run that is not reproducible

    Examples:
      raftproof judge lab src/raft1 --save found
      raftproof judge lab src/raft1 --part B --fail-fast
      raftproof judge lab src/raft1 --replay found/finding-1-election-safety.json --log
      raftproof judge lab src/raft1 --course --test Figure8 --runs 200
    """
    is_single = replay is not None or (course and runs == 1 and test is not None)
    prepare(context, save, replay, json, junit, is_log_valid=is_single or not log)
    if test is not None and not course:
        raise UsageError("--test selects among the course's tests: add --course")
    omitted = [*faults_beyond(part), *(without or ())]
    search: dict[str, Any] = {"effort": effort, "runs": runs, "seed": seed, "fail_fast": fail_fast}
    search |= {"max_seconds": max_seconds, "workers": workers}
    if not course:
        build = partial(build_lab, fields=dict(map(parse_field, field or ())))
        code, report = simulate("lab", folder, build, replay, log, json, servers=servers, without=omitted, **search)
        command = [*report.command, *(f"--field={text}" for text in field or ())]
        f.print_reports(replace(report, command=command), save, json, junit, verbose)
        return code
    with progress_line("lab") as progress:
        judgement = run_course_tests(folder, tests=test or "", progress=progress, **search)
    code = exit_code(judgement.conclusion)
    if log:
        print_log(judgement.log.decode(errors="replace").splitlines(), json)
    f.print_reports(course_report(judgement, ["raftproof", "judge", "lab", str(folder)]), save, json, junit, verbose)
    return code


def threads(
    context: typer.Context,
    folder: Annotated[Path, MAIN_FOLDER],
    fail_fast: f.FailFastOption = False,
    effort: EffortOption = 1.0,
    runs: RunsOption = None,
    seed: SeedOption = 1,
    servers: ServersOption = None,
    without: WithoutOption = None,
    replay: f.ReplayOption = None,
    save: f.SaveReportOption = None,
    log: LogOption = False,
    json: o.JsonOption = None,
    junit: f.JunitOption = None,
    verbose: o.VerboseOption = False,
    max_seconds: o.MaxSecondsOption = None,
    workers: o.WorkersOption = None,
) -> int:
    """Find the races in any Go Raft library that uses goroutines, locks and sleeps.

    The library runs unchanged in virtual time, and every run is reproducible from its seed. You write a small Go
    program that provides the library's transport, disk and state machine. raftproof injects partitions, delayed and
    lost messages, crashes and snapshots. It also pauses goroutines when they use a lock or a channel.

    Each finding is reproduced, shrunk to a few faults, and reported with file names and line numbers. The suite takes
    about a minute on two cores, and needs Go 1.26 or 1.27.

    This command builds and runs the code in FOLDER with your user's rights. There is no sandbox: that code can read,
    change and send your files. Run code that you do not trust, such as a stranger's library, in a container or virtual
    machine that has no network and none of your files.

    Exit codes:
      0  accept: no problems found in these runs
      1  reject: a property is violated, a server fails, or a majority does not recover
      2  invalid options, or a folder that does not build
      3  inconclusive: Ctrl-C, a limit, or a run that is not reproducible

    Examples:
      raftproof judge threads my_raft
      raftproof judge threads my_raft --effort 5 --save found
      raftproof judge threads my_raft --replay found/finding-1-state-machine-safety.json --log
    """
    prepare(context, save, replay, json, junit, is_log_valid=replay is not None or not log)
    search: dict[str, Any] = {"effort": effort, "runs": runs, "seed": seed, "fail_fast": fail_fast}
    search |= {"max_seconds": max_seconds, "workers": workers, "servers": servers, "without": without or ()}
    code, report = simulate("threads", folder, build_simulation, replay, log, json, **search)
    f.print_reports(report, save, json, junit, verbose)
    return code


def parse_field(text: str) -> tuple[str, str]:
    variable, _, name = text.partition("=")
    if not name:
        raise UsageError(f"invalid --field {text!r}: expected a variable and its field, such as vote=ballot")
    return variable, name


def prepare(
    context: typer.Context,
    save: Path | None,
    replay: Path | None,
    json: str | None,
    junit: Path | None,
    is_log_valid: bool,
) -> None:
    f.require_no_conflicts(f.given_options(context), CONFLICTS)
    if not is_log_valid:
        raise UsageError("--log is for a single run: add --replay FILE, or --course --test NAME --runs 1")
    f.require_outputs(save, replay, {"--json": json, "--junit": junit})
    f.keep_findings_on_sigterm()


@contextmanager
def progress_line(name: str) -> Iterator[Progress]:
    with status_on_stderr(f"judge {name}") as status:
        yield lambda progress: (status.announce if progress.is_news else status.show)(progress.text)


def simulate(
    name: str, folder: Path, build: Builder, replay: Path | None, log: bool, json: str | None, **search: Any
) -> tuple[int, FindingsReport]:
    """Judge a program, or replay one of its runs. Return the exit code and the report."""
    with progress_line(name) as progress:
        if replay is None:
            judgement = judge_program(build, folder, progress=progress, **search)
        else:
            judgement = replay_program(build, folder, replay, progress)
    code = exit_code(judgement.conclusion)
    if log:
        print_log(log_lines(judgement.log), json)
    return code, threads_report(judgement, ["raftproof", "judge", name, str(folder)], is_lab=name == "lab")


def print_log(lines: Iterable[str], json: str | None) -> None:
    print_text("".join(f"{line}\n" for line in lines), json)
