"""The public entry points of the adapter judge: `judge_adapter`, `replay_schedule` and `write_baseline`."""

import os
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import cast

from raftimpl.core.raft import MAX_SERVERS, Raft
from raftimpl.description import Description, Tool, describe
from raftproof.checking.raft.rules_loader import require_supported
from raftproof.common.argument_checks import checks_arguments, require_number
from raftproof.common.errors import UsageError, known_name
from raftproof.common.worker_pool import tasks_on
from raftproof.judging.adapter.baseline.comparison import baseline_update, check_entries, patterns_of
from raftproof.judging.adapter.baseline.file_format import Baseline, BaselineUpdate, entries_for, read_baseline
from raftproof.judging.adapter.capabilities import capabilities_of
from raftproof.judging.adapter.child_process import RESPONSE_TIMEOUT_S
from raftproof.judging.adapter.coverage.measurement import measure_coverage
from raftproof.judging.adapter.coverage.recording import CoverageRecording
from raftproof.judging.adapter.coverage.uncovered_code import CodeCoverage
from raftproof.judging.adapter.judge import FinishedSuite, run_suite
from raftproof.judging.adapter.protocol import Adapter, ClusterSetup
from raftproof.judging.adapter.reference.server import ReferenceAdapter, reference_command
from raftproof.judging.adapter.replay import impossible_events, replay
from raftproof.judging.adapter.replay_verdict import judgement_of_replay
from raftproof.judging.adapter.reproductions.reproduction import FIRST_FINDING_REQUESTS, Reproduction, Shrinking
from raftproof.judging.adapter.reproductions.save_folder import read_earlier_findings
from raftproof.judging.adapter.reproductions.saved_schedules import SavedSchedule, read_schedule
from raftproof.judging.adapter.result import AdapterData
from raftproof.judging.adapter.startup import AdapterOrCommand, is_command, require_importable, running
from raftproof.judging.adapter.suite.plan import METHODS, SuitePlan
from raftproof.judging.adapter.tapes.corpus import SavedCorpus
from raftproof.judging.adapter.verdict import judgement_of
from raftproof.judging.adapter.wrappers import WrappedAdapter
from raftproof.judging.api.suites import SuiteJudgement
from raftproof.judging.campaign.limits import Limits, SuiteProgress, require_valid_budget
from raftproof.judging.designs import contract_for
from raftproof.judging.monitors.contract import Contract
from raftproof.judging.monitors.network import network_named
from raftproof.judging.monitors.validator import AGAINST
from raftproof.judging.report.adapters import adapter_report
from raftproof.judging.report.text import findings_text
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError, NoResponseError

Judged = AdapterOrCommand | type[Raft] | Description
"""An adapter, or a design that our reference adapter runs."""

NEEDS_LOCAL_PROCESS = "the adapter must be a command that runs on this machine, without --ray"

MAX_SHRINK_REQUESTS = 10 * FIRST_FINDING_REQUESTS
"""The maximum number of adapter requests that `--replay --shrink` may spend on shrinking a saved schedule."""


@dataclass(frozen=True)
class AdapterJudgement(AdapterData, SuiteJudgement):  # noqa: D101
    __doc__ = AdapterData.__doc__

    def __str__(self) -> str:
        return findings_text(adapter_report(self))


@checks_arguments
def judge_adapter(
    command: Judged,
    *,
    rules: type[Raft] | Description | None = None,
    effort: float = 1.0,
    seed: int = 0,
    servers: int | None = None,
    only: Collection[str] = (),
    network: Network | str | None = None,
    baseline: str | Path | None = None,
    allow: Collection[str] = (),
    coverage: Collection[str] = (),
    lcov: str | None = None,
    earlier: str | Path | None = None,
    corpus: SavedCorpus | None = None,
    checkpoint: Callable[[SavedCorpus], None] | None = None,
    fail_fast: bool = False,
    max_seconds: float | None = None,
    timeout: float = RESPONSE_TIMEOUT_S,
    workers: int | None = None,
    ray: str | None = None,
    progress: Callable[[SuiteProgress], None] = lambda _: None,
) -> AdapterJudgement:
    """Test a Raft library through its adapter.

    An adapter is a small program that lets raftproof drive the library. This function first checks the adapter itself,
    and then tests the library with scripted scenarios and random runs. It also checks that the cluster can recover
    afterwards. If you press Ctrl-C or the adapter fails, the function returns what it has found so far.

    Args:
        command: The command that starts the adapter (see docs/guides/adapter.md). For a Python library, you can
            instead pass your subclass of `raftproof.kit.Server` or `EventLoopServer`, a function that creates a server
            from a `Host`, or a `Cluster`. The servers then run in this process, where `timeout` does not apply. If you
            pass a subclass of `Raft`, our reference adapter runs that design, which is also the default for `rules`.
        rules: The design that the library must follow instead of Raft: a subclass of `Raft`. Its quorums, omitted
            features and waivers apply. A waived step is no finding, but the judge still tries to turn it into one.
        effort: How much testing to do: 2 is twice the default. It is measured in steps, not in time.
        seed: The random seed. The same seed produces the same requests.
        servers: Test only clusters with this many initial members. By default, clusters of 1 to 7 are tested.
        only: The test methods to run, chosen from "self-check", "scripts", "sweep", "random" and "ticks". The
            "sweep" method tries each fault at each step of a few ordinary runs, and "ticks" injects random faults while
            the library's own timers run. By default, all methods run.
        network: The kind of network, which determines the possible message faults. Defaults to the network that the
            adapter declares.
        baseline: A file that lists known findings, which do not affect the verdict; see `write_baseline`.
        allow: The deviations from the specification to accept, by name, such as "campaign-as-learner".
            docs/reference/guards.md lists the names, and explains how to accept a whole group.
        coverage: The library packages whose code coverage should be reported. For a Python adapter, coverage is
            measured only if you pass this argument. A Go adapter must be built with `-cover` to measure coverage.
        lcov: A shell command that prints the library's code coverage as LCOV, for other languages than Python and Go.
            It runs after all adapter processes have ended. See `coverage.sh` in a new adapter project.
        earlier: A folder that `raftproof judge adapter --save` has written. Its findings are replayed first.
        corpus: The `corpus` of an earlier judgement. The random runs then continue from the rare states that it has
            reached, and differ from that judgement's runs even with the same seed.
        checkpoint: Called regularly with the corpus during the random runs. If you save it, a long run that is
            killed loses little.
        fail_fast: Stop at the first violation.
        max_seconds: The time limit. If it is reached before a violation is found, the verdict is inconclusive.
            The judge may overrun it by ten seconds, plus the time that the adapter needs for one response.
        timeout: How long to wait for each response from the adapter, in seconds.
        workers: The number of adapters to run in parallel. For a command, the default is as many as the CPU and memory
            limits allow. Otherwise it is 1.
        ray: The address of a Ray cluster for the workers.
        progress: Called after each batch of runs, and for each new finding.

    Returns:
        The judgement. Its verdict is "reject" if a property is violated, the library fails, or the cluster stalls.

    Raises:
        AdapterError: The adapter cannot begin its first run.
        FormatError: The baseline or an earlier finding is invalid.
        UsageError: An argument is invalid, or the adapter's program cannot be started.

    Examples:
        >>> import sys
        >>> buggy = [sys.executable, "-m", "raftproof.judging.adapter.reference", "--mutant", "commit-old-terms"]
        >>> judgement = judge_adapter(buggy, only=["scripts"], servers=5, workers=1)
        >>> [(finding.requirement, *finding.main.guards) for finding in judgement.findings]
        [('Leader Completeness', 'commit-of-old-terms')]
    """
    started = time.monotonic()
    require_valid_budget(effort, seed, max_seconds)
    if servers is not None:
        require_number("servers", servers, 1, MAX_SERVERS)
    only = [known_name("method", method, METHODS) for method in only]
    setup = ClusterSetup(seed=seed, network=network_named(network))
    methods = tuple(method for method in METHODS if method in only or not only)
    limits = Limits.from_now(fail_fast, max_seconds)
    command, contract = adapter_and_contract(command, rules)
    reviewed = baseline_with(baseline, allow)
    saved = read_earlier_findings(Path(earlier)) if earlier else {}
    if not is_command(command) and workers is None and ray is None:
        workers = 1  # a debugger, a coverage tool or a mock would not see the servers in other processes
    with recording_coverage(coverage, lcov, is_command(command) and ray is None) as recording:
        with running(command, timeout, recording) as adapter, tasks_on(workers, ray) as tasks:
            if not is_command(command) and workers != 1:
                require_importable(adapter)
            try:
                capabilities = capabilities_of(adapter, setup.resized(servers or 3))
            except NoResponseError as error:
                return without_response(
                    adapter, contract, f"{error}; does the adapter flush its output after each line?"
                )
            except InconclusiveError as error:
                return without_response(adapter, contract, f"{error}; see `raftproof docs reference/adapter-protocol`")
            corpus = corpus or SavedCorpus()
            plan = SuitePlan(
                capabilities, setup, servers, effort, methods, reviewed, limits, corpus, checkpoint, saved, contract
            )
            suite = run_suite(adapter, plan, tasks, progress)
        measured = code_coverage_of(suite, recording, adapter.name) if suite.parts or coverage or lcov else None
    data = judgement_of(suite, adapter.name, time.monotonic() - started)
    return AdapterJudgement.of(replace(data, code_coverage=measured))


def adapter_and_contract(judged: Judged, rules: type[Raft] | Description | None) -> tuple[AdapterOrCommand, Contract]:
    """Return what to run, and what to judge it against. Raises UsageError if a design does not suit the judge."""
    if not (isinstance(judged, Description) or (isinstance(judged, type) and issubclass(judged, Raft))):
        return cast(AdapterOrCommand, judged), contract_for(rules)
    design = describe(judged)
    require_supported(Tool.REFERENCE_ADAPTER, design)
    adapter = reference_command(design) if design.name else ReferenceAdapter(design.rules)
    return adapter, replace(contract_for(rules or design), is_run_by_reference=True)


@contextmanager
def recording_coverage(
    packages: Collection[str], lcov: str | None, is_possible: bool
) -> Iterator[CoverageRecording | None]:
    if (packages or lcov) and not is_possible:
        raise UsageError(f"cannot use {'--lcov' if lcov else '--coverage'}: {NEEDS_LOCAL_PROCESS}")
    if packages and lcov:
        raise UsageError("cannot use --coverage with --lcov: let the command of --lcov select the library's files")
    if lcov is not None and not lcov.strip():
        raise UsageError(f"invalid --lcov {lcov!r}: expected a shell command that prints LCOV")
    if lcov and os.path.isfile(lcov) and not os.access(lcov, os.X_OK):
        raise UsageError(f"invalid --lcov {lcov!r}: expected a shell command that prints LCOV, not a file")
    if not all(packages):
        raise UsageError(f"invalid --coverage {packages!r}: expected a list of package names")
    with TemporaryDirectory(prefix="raftproof-coverage-", ignore_cleanup_errors=True) as directory:
        yield CoverageRecording(Path(directory), tuple(packages), lcov) if is_possible else None


def code_coverage_of(suite: FinishedSuite, recording: CoverageRecording | None, command: str) -> CodeCoverage:
    if recording is None:
        return CodeCoverage(not_measured=NEEDS_LOCAL_PROCESS)
    if not suite.early_end:  # otherwise, busy adapters were killed before they could write their data
        with suppress(KeyboardInterrupt):
            return measure_coverage(recording, command)
    return CodeCoverage(not_measured="the suite ended early")


def baseline_with(file: str | Path | None, allow: Collection[str]) -> Baseline:
    baseline = read_baseline(Path(file)) if file else Baseline()
    return Baseline(baseline.known, (*baseline.accept, *entries_for(allow)))


def without_response(adapter: Adapter, contract: Contract, reason: str) -> AdapterJudgement:
    return AdapterJudgement(
        adapter.name,
        0,
        "steps",
        AGAINST,
        open_conditions=(reason,),
        design=contract.design,
        command=adapter.name,
        contract=contract,
    )


@checks_arguments
def replay_schedule(
    command: Judged,
    schedule: str | Path | SavedSchedule,
    *,
    rules: type[Raft] | Description | None = None,
    baseline: str | Path | None = None,
    allow: Collection[str] = (),
    timeout: float = RESPONSE_TIMEOUT_S,
    shrink: bool = False,
    progress: Callable[[SuiteProgress], None] = lambda _: None,
) -> AdapterJudgement:
    """Replay a saved schedule (a sequence of events, such as timeouts and message deliveries) on a Raft library.

    Use this to reproduce a failure, or to try the same events on another library. If the original failure was a stuck
    cluster, the replay ends by checking whether the cluster recovers.

    Args:
        command: The command that starts the adapter, the program that connects the library to raftproof. You can also
            pass a server class or a design, which runs in this process; see `judge_adapter`.
        schedule: A file written by `raftproof judge adapter --save`, or a saved schedule from the result of
            `judge_adapter`, such as `judgement.findings[0].main.saved`.
        rules: The design to judge against; see `judge_adapter`. A schedule that was saved with a design needs one.
        baseline: A file that lists known findings, which do not affect the verdict; see `write_baseline`.
        allow: The deviations from the specification to accept, such as "campaign-as-learner", in addition to those in
            `baseline`. docs/reference/guards.md lists the names.
        timeout: How long to wait for each response from the adapter, in seconds.
        shrink: If the schedule still shows its finding, shrink it further, and judge the result. Ctrl-C ends the
            shrinking, and you get the shortest schedule so far.
        progress: Called with a status line while the schedule is shrunk.

    Returns:
        The judgement. If the library could replay only some of the events, and nothing went wrong, the verdict is
        "inconclusive" rather than "accept".

    Raises:
        AdapterError: The adapter cannot begin the run.
        FormatError: The schedule file or the baseline is invalid.
        UsageError: An argument is invalid, or the adapter's program cannot be started.

    Examples:
        >>> import sys
        >>> reference = [sys.executable, "-m", "raftproof.judging.adapter.reference"]
        >>> buggy = [*reference, "--mutant", "half-rounded-up"]
        >>> saved = judge_adapter(buggy, only=["scripts"], servers=4, workers=1).findings[0].main.saved
        >>> replay_schedule(buggy, saved).verdict, replay_schedule(reference, saved).violation
        ('reject', None)
    """
    started = time.monotonic()
    reviewed = baseline_with(baseline, allow)
    saved = schedule if isinstance(schedule, SavedSchedule) else read_schedule(Path(schedule))
    command, contract = adapter_and_contract(command, rules)
    if saved.design and not contract.design:  # a file must never decide which code is imported
        advice = "name that design with --rules, or else raftproof:Raft"
        raise UsageError(f"the schedule was judged against the design {saved.design!r}: {advice}")
    with running(command, timeout) as started_adapter:
        adapter = WrappedAdapter(started_adapter, contract)
        try:
            entries = [checked for checked, _ in check_entries(adapter, reviewed.known)]
            run = replay(adapter, saved.schedule)
        except InconclusiveError as error:
            return without_response(adapter, contract, str(error))
        judgement = judgement_of_replay(run, reviewed.accept, entries)
        found = next((found for found in judgement.reproductions if is_saved_in(found, saved)), None)
        if shrink and found:
            known = patterns_of(entries)
            shrinking = Shrinking(adapter, found, MAX_SHRINK_REQUESTS, lambda: False, known, progress=progress)
            if (shrunk := shrinking.run_until_interrupted()).original_length is not None:
                saved, run = shrunk.saved, replay(adapter, shrunk.saved.schedule)
                judgement = judgement_of_replay(run, reviewed.accept, entries, shrunk)
    impossible = impossible_events(saved.schedule, run)
    if impossible and judgement.verdict == "accept":
        reason = f"{impossible} of the schedule's {len(saved.events)} requests were not possible"
        judgement = replace(judgement, open_conditions=(reason,))
    elif saved.down is not None and run.record.violation and not run.stall and judgement.verdict == "accept":
        judgement = replace(judgement, open_conditions=("a known finding has ended the liveness test early",))
    elif (reason := run.record.abandoned_because) and judgement.verdict == "accept":
        judgement = replace(judgement, open_conditions=(f"the replay could not be finished: {reason}",))
    replayed = next((found for found in judgement.reproductions if is_saved_in(found, saved)), None)
    seconds = time.monotonic() - started
    return AdapterJudgement.of(replace(judgement, command=adapter.name, seconds=seconds, replayed=replayed))


def is_saved_in(found: Reproduction, saved: SavedSchedule) -> bool:
    """Return whether a replay shows the same failure that the schedule file records, rather than a different one."""
    if found.saved.requirement != saved.requirement:
        return False
    marks = (mark for step in saved.numbered_steps[-1:] for mark in step.marks)  # only they name a deviation's guard
    return found.symptom.kind != "deviation" or any(found.symptom.requirement in mark.title for mark in marks)


@checks_arguments
def write_baseline(
    command: Judged, judgement: AdapterJudgement, file: str | Path, *, timeout: float = RESPONSE_TIMEOUT_S
) -> int:
    """Add the findings of a judgement to a baseline, so that later runs fail only for new ones.

    Each entry gets a shrunk schedule, so this function runs the adapter again. A failure of the adapter, such as a
    missing response, gets no entry, and neither does a finding whose schedule does not fail again.

    Args:
        command: The adapter that was judged; see `judge_adapter`.
        judgement: The result of `judge_adapter` or `replay_schedule`. Its design applies to the entries too.
        file: The baseline, which need not exist. Its entries and comments stay as they are, except that an undecided
            entry gets a new schedule if it describes one of the findings.
        timeout: How long to wait for each response from the adapter, in seconds.

    Returns:
        The number of new and renewed entries. Review each new entry, and give its reason (see docs/guides/adapter.md).

    Raises:
        AdapterError: The adapter cannot begin a run.
        FormatError: The file exists, but is not a valid baseline.
        UsageError: The file cannot be written, or the adapter's program cannot be started.

    Examples:
        >>> import sys, tempfile
        >>> buggy = [sys.executable, "-m", "raftproof.judging.adapter.reference", "--mutant", "half-rounded-up"]
        >>> judgement = judge_adapter(buggy, only=["scripts"], servers=4, fail_fast=True, workers=1)
        >>> with tempfile.TemporaryDirectory() as folder:
        ...     added = write_baseline(buggy, judgement, f"{folder}/baseline.toml")
        ...     replay_schedule(buggy, judgement.findings[0].main.saved, baseline=f"{folder}/baseline.toml").verdict
        'accept'
    """
    from raftproof.judging.adapter.baseline.editing import update_baseline  # tomlkit is slow to import

    old = baseline_with(file if Path(file).is_file() else None, allow=())
    update = BaselineUpdate([], {})
    if judgement.reproductions:
        with running(adapter_and_contract(command, None)[0], timeout) as adapter:
            reviewed = Baseline(old.known, old.accept + judgement.accepted)
            update = baseline_update(WrappedAdapter(adapter, judgement.contract), judgement.reproductions, reviewed)
    update_baseline(Path(file), update)
    return len(update.added) + len(update.renewed)
