"""Runs the course's own tests in virtual time with many seeds, so that a flaky failure is reproducible by its seed."""

import re
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec

from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import UsageError
from raftproof.common.wording import counted
from raftproof.common.worker_pool import Tasks, tasks_on
from raftproof.judging.findings.budget import SuiteProgress
from raftproof.judging.findings.deduplication import Finding
from raftproof.judging.findings.proof_layers import DeviatingStep, Mistake
from raftproof.judging.findings.suite_judgement import SkippedPart, SuiteJudgement
from raftproof.judging.findings.symptoms import Symptom, without_values
from raftproof.judging.judgement import Violation
from raftproof.judging.threads.api import Progress, built, require_valid_suite
from raftproof.judging.threads.goruntime.overlay import Overlay
from raftproof.judging.threads.goruntime.process import run_program
from raftproof.judging.threads.lab.solution import SOURCES, LabFolder, find_lab, lab_overlay, source_of
from raftproof.judging.threads.program import (
    MAX_OUTPUT_BYTES,
    WORK_AT_A_LIMIT,
    Program,
    busy_place,
    failure_in,
    folders_in,
)
from raftproof.judging.threads.schedules import SECOND
from raftproof.judging.threads.suite import NOT_REPEATED

BUDGET = 100_000_000
"""The default amount of testing, as a number of scheduling points (lock, channel and sleep operations)."""

MIN_BATCH_RUNS = 24
"""The minimum number of runs that are handed to the workers between two checks of the budget."""

COURSE_FILES = ("test_test.go", "raft_test.go")

ENTRY = """\
package {package}

import (
	raftproofTesting "testing"

	raftproofLab "raftproof/lab"
{imports})

func TestRaftproof(t *raftproofTesting.T) {{
{setup}	raftproofLab.RunCourseTest(t, map[string]func(*raftproofTesting.T){{{tests}}})
}}
"""

PROCESS_IMPORTS = '\traftproofProcesses "raftproof/processes"\n\traftproofTester "{tester}"\n'
PROCESS_SETUP = "\traftproofProcesses.Main = func(args []string) { raftproofTester.InitDaemon(args, NewRfsrv) }\n"

LAST_LINE = re.compile(rb'\x1e(\{"outcome".*)\n')


class LastLine(msgspec.Struct):
    """The summary that go/lab/course.go prints as the last line of a run."""

    outcome: Literal["passes", "fails", "hangs", "limit"]
    time: int
    work: int


class CourseRun(NamedTuple):
    """The result of running one of the course's tests with one seed.

    If the test failed, `message` says why. A run can also be inconclusive, for example because it reached a limit.
    """

    test: str
    seed: int
    message: str = ""
    open_condition: str = ""
    microseconds: int = 0
    work: int = 0
    output: bytes = b""


@dataclass(frozen=True)
class CourseFailure:
    """One way in which a test fails, with all seeds that reproduce the failure.

    Failures whose messages differ only in their numbers count as the same failure.
    """

    test: str
    message: str
    seeds: tuple[int, ...]

    causes: tuple[DeviatingStep, ...] = ()
    guards = frozenset[str]()
    mistakes = frozenset[Mistake]()
    needs: tuple[str, ...] = ()
    obstacle = ""
    length = 0
    is_repeated = True
    unmet_goal = ""

    @property
    def symptom(self) -> Symptom:
        return Symptom("panic", self.test)

    @property
    def violation(self) -> Violation:
        return Violation(f"seed {self.seeds[0]}", self.test, self.test, self.message)


@dataclass(frozen=True)
class CourseJudgement(SuiteJudgement[CourseFailure]):
    """The result of `run_course_tests`, which runs the official tests of the MIT Raft lab.

    Attributes:
        checked: The total number of test runs.
        runs: Maps the name of each test to its results, one per run. The results do not include the printed output.
        log: The printed output, if you ran a single test once. Otherwise empty.
    """

    runs: Mapping[str, Sequence[CourseRun]] = field(default_factory=dict)
    log: bytes = b""


@checks_arguments
def run_course_tests(
    folder: str | Path,
    *,
    tests: str = "",
    effort: float = 1.0,
    runs: int | None = None,
    seed: int = 1,
    fail_fast: bool = False,
    max_seconds: float | None = None,
    workers: int | None = None,
    progress: Progress = lambda _: None,
) -> CourseJudgement:
    """Run the official tests of the MIT 6.824 / 6.5840 Raft lab on your solution.

    The tests run in virtual time, so you can reproduce a failure by running the test again with the same seed.

    Args:
        folder: The folder that contains raft.go, or the root of the course's repository.
        tests: A regular expression that selects tests by name. By default, all tests run.
        effort: A multiplier for the amount of testing. For example, `effort=2` tests twice as much as the default.
            The amount does not depend on the speed of your computer.
        runs: How many times to run each test, with a different seed each time. This overrides `effort`.
        seed: Seed for the first run of each test; later runs use `seed + 1`, `seed + 2`, and so on.
        fail_fast: Stop at the first failed test.
        max_seconds: The time limit. If time runs out and no test has failed, the verdict is inconclusive.
        workers: The number of worker processes. The default is one per CPU core.
        progress: Called with a status line after each run.

    Returns:
        The judgement, with one finding for each distinct failure of a test.

    Raises:
        BuildError: The solution does not compile.
        ToolchainError: Go is missing, or not a supported release.
        UsageError: An argument is invalid, or the folder does not contain the lab.

    Examples:
        >>> run_course_tests("src/raft1", tests="Figure8", runs=200).verdict  # doctest: +SKIP
        'accept'
    """
    require_valid_suite(effort, runs, seed, max_seconds, workers)
    lab = find_lab(Path(folder))
    names = tests_in(lab, tests)
    with (
        built(lab.path, lambda _, into: build_tests(lab, names, into), progress) as program,
        tasks_on(workers) as tasks,
    ):
        started = time.monotonic()
        if len(names) == runs == 1:
            results, early_end = [repeated_run(program, (names[0], seed), keeps_output=True)], ""
        else:
            deadline = None if max_seconds is None else started + max_seconds
            suite = CourseSuite(program, names, runs, effort * BUDGET, fail_fast, deadline)
            early_end = suite.run(tasks, seed, progress)
            results = suite.results
    total = len(tests_in(lab, ""))
    caveats = (f"only {len(names)} of {total} tests ran",) if len(names) < total else ()
    return replace(judgement_of(str(folder), results, early_end, time.monotonic() - started), caveats=caveats)


def tests_in(lab: LabFolder, pattern: str) -> list[str]:
    source = "".join(lab.sources.get(name, "") for name in COURSE_FILES)
    names: list[str] = re.findall(r"(?m)^func (Test\w+)\(\w+ \*testing\.T\)", source)
    if not names:
        raise UsageError(f"{lab.path} has none of the course's tests: expected them in {' or '.join(COURSE_FILES)}")
    try:
        chosen = [pattern] if pattern in names else [name for name in names if re.search(pattern, name)]
    except re.error as error:
        raise UsageError(f"invalid --test {pattern!r}: {error}") from error
    if not chosen:
        raise UsageError(f"invalid --test {pattern!r}: expected a regular expression for names such as {names[0]}")
    return chosen


def build_tests(lab: LabFolder, names: Sequence[str], directory: Path) -> Program:
    overlay = lab_overlay()
    imports = setup = ""
    tester = re.search(r'"([^"\n]*/tester1)"', lab.sources.get("server.go", ""))
    if tester and "func NewRfsrv(" in lab.sources["server.go"]:
        replace_processes(overlay, lab.directory_of(overlay, tester[1]))
        imports, setup = PROCESS_IMPORTS.format(tester=tester[1]), PROCESS_SETUP
    table = ", ".join(f'"{name}": {name}' for name in names)
    entry = ENTRY.format(package=lab.package, imports=imports, setup=setup, tests=table)
    return Program((*lab.build(overlay, entry, directory), "-test.v"), folders=folders_in(lab.path))


def replace_processes(overlay: Overlay, tester: Path) -> None:
    """Patch the course's 2026 tester so that it runs all servers in one process, where we control the time."""
    overlay.add_package(SOURCES / "processes")
    for file in tester.rglob("*.go"):
        text, count = re.subn(r'(?m)^\t"(?:os/)?(exec|net)"(?=\r?$)', r'\t\1 "raftproof/processes"', source_of(file))
        if count:
            overlay.replace(file, text)


def run_once(program: Program, test: str, seed: int) -> CourseRun:
    variables = {"RAFTPROOF_TEST": test, "RAFTPROOF_SEED": str(seed)}
    result = run_program(program.command, variables=variables, folders=program.folders)
    run = CourseRun(test, seed, output=LAST_LINE.sub(b"", result.output[-MAX_OUTPUT_BYTES:]))
    line = LAST_LINE.search(result.output[-1_000:])
    if result.limit:
        return run._replace(open_condition=result.limit + busy_place(result.output), work=WORK_AT_A_LIMIT)
    if line is None:
        return run._replace(message=failure_in(result), work=BUDGET // 1_000)
    last = msgspec.json.decode(line[1], type=LastLine)
    run = run._replace(microseconds=last.time, work=last.work)
    if last.outcome == "fails":
        # t.Fatalf indents its place; the tester since 2025 prints its own line.
        messages = re.findall(r"(?m)^(?: +(?=\w+\.go:\d+: )|Fatal: )(.+)", run.output.decode(errors="replace"))
        return run._replace(message=messages[0][:200] if messages else "the test fails")
    if last.outcome == "hangs":
        return run._replace(message=f"the test has not ended after {last.time // SECOND} s")
    return run._replace(open_condition="the run exceeds its work limit") if last.outcome == "limit" else run


def repeated_run(program: Program, case: tuple[str, int], keeps_output: bool = False) -> CourseRun:
    """Run a test with a seed, and repeat a failing run to confirm that it is reproducible.

    The result is inconclusive unless the second run fails in the same way at the same virtual time.
    """
    run = run_once(program, *case)
    if run.message:
        again = run_once(program, *case)
        if (without_values(again.message), again.microseconds) != (without_values(run.message), run.microseconds):
            run = run._replace(message="", open_condition=NOT_REPEATED)
    return run if keeps_output else run._replace(output=b"")


@dataclass
class CourseSuite:
    """Runs the selected tests with successive seeds.

    `seeds` is the number of seeds to try. If it is None, the suite continues until the budget `max_work` is spent.
    """

    program: Program
    names: Sequence[str]
    seeds: int | None
    max_work: float
    fail_fast: bool
    deadline: float | None
    results: list[CourseRun] = field(default_factory=list)

    def run(self, tasks: Tasks, seed: int, progress: Progress) -> str:
        """Run the tests, starting with `seed`. Return why the suite stopped early, or "" if it finished."""
        end = 2**63 if self.seeds is None else seed + self.seeds
        try:
            while self._done() < 1:
                seeds = range(seed, min(end, seed - (-MIN_BATCH_RUNS // len(self.names))))
                seed = seeds.stop
                cases = [(name, next_seed) for next_seed in seeds for name in self.names]
                for case, run in tasks.completed(partial(repeated_run, self.program), cases, in_new_process=False):
                    self._add(run or CourseRun(*case, open_condition="its worker was lost"), progress)
                    if self.deadline is not None and time.monotonic() > self.deadline:
                        return "--max-seconds was reached"
                    if self.fail_fast and self.results[-1].message:
                        return "--fail-fast"
        except KeyboardInterrupt:
            return "interrupted"
        return ""

    def _done(self) -> float:
        if self.seeds is None:
            return sum(run.work + 3_000 for run in self.results) / self.max_work
        return len(self.results) / (self.seeds * len(self.names))

    def _add(self, run: CourseRun, progress: Progress) -> None:
        if run.message and not any(earlier.test == run.test and earlier.message for earlier in self.results):
            progress(SuiteProgress(f"{run.test} fails with seed {run.seed}", is_news=True))
        self.results.append(run)
        progress(SuiteProgress(f"{min(self._done(), 1):.0%}: {counted(len(self.results), 'run')}"))


def judgement_of(subject: str, results: Sequence[CourseRun], early_end: str, seconds: float) -> CourseJudgement:
    runs = defaultdict(list)
    failures = defaultdict(list)
    undecided = defaultdict(list)
    for run in sorted(results, key=lambda run: (run.test, run.seed)):
        runs[run.test].append(run._replace(output=b""))
        if run.message:
            failures[run.test, without_values(run.message)].append(run)
        elif run.open_condition:
            undecided[run.test, run.open_condition].append(run.seed)
    findings = tuple(
        Finding(CourseFailure(own[0].test, own[0].message, tuple(run.seed for run in own))) for own in failures.values()
    )
    skipped = [SkippedPart("the rest of the runs", early_end)] if early_end else []
    for (test, open_condition), seeds in undecided.items():
        skipped.append(SkippedPart(f"{test} with {counted(len(seeds), 'seed')}, first {seeds[0]}", open_condition))
    return CourseJudgement(
        subject=subject,
        checked=len(results),
        unit="runs",
        against="the course's own tests",
        assumptions=("computation takes almost no time",),
        violation=findings[0].main.violation if findings else None,
        open_conditions=tuple(map(str, skipped)),
        has_unconfirmed_violation=any(run.open_condition == NOT_REPEATED for run in results),
        seconds=seconds,
        findings=findings,
        skipped=tuple(skipped),
        runs=dict(runs),
        log=results[0].output if len(results) == 1 else b"",
    )
