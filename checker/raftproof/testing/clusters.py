"""Test a whole cluster: run one schedule, check every step, and explain a failure step by step."""

import io
import re
import sys
import threading
import warnings
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import redirect_stdout
from dataclasses import replace
from typing import Any
from weakref import WeakSet

from raftimpl.core.raft import Raft
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import UsageError
from raftproof.common.report.model import ReportRow
from raftproof.common.wording import listed, listed_briefly
from raftproof.judging.adapter.api import judgement_of_replay
from raftproof.judging.adapter.baseline.file_format import AcceptedDeviation, entries_for, is_accepted
from raftproof.judging.adapter.duties.elections import campaign_at_timeout
from raftproof.judging.adapter.duties.timers import time_out
from raftproof.judging.adapter.liveness import NEEDED_REQUESTS
from raftproof.judging.adapter.protocol import AdapterError
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.replay import FinishedRun, replay
from raftproof.judging.adapter.reproductions.reproduction import (
    Reproduction,
    Shrinking,
    deviation_symptoms,
    find_turning_point,
    reproduction_of,
    schedule_showing,
    violation_symptom,
)
from raftproof.judging.adapter.suite.capability_checks import needed_checks, run_capability_checks
from raftproof.judging.adapter.verdict import NO_DATA_RACES
from raftproof.judging.findings.symptoms import REPLAY, Symptom
from raftproof.judging.report.adapters import shown_reproduction
from raftproof.judging.report.text import narration_block
from raftproof.kit import Cluster, Host, Server
from raftproof.kit.python.failures import is_interruption
from raftproof.narration.terminal_layout import SEE_THE_PAGE
from raftproof.oracle.errors import InconclusiveError
from raftproof.testing.cluster_schedules import DEFAULT_SEED, RandomSchedule, WrittenSchedule, as_script
from raftproof.testing.integration import CAVEATS, UNREPORTED_FAILURE, is_reported
from raftproof.testing.mistakes import find_mistakes
from raftproof.testing.reports import advice_row, example_lines, report_columns

Tested = type[Server] | Callable[[Host], Server] | type[Raft] | Cluster

MAX_SHRINKING_REQUESTS = 100_000
"""The maximum number of server inputs to spend on shrinking a failed run. They take up to a minute."""

MAX_SHRINKING_CALLBACKS = 400_000
"""The same limit for the callbacks of timers, tasks and threads. An input causes a few, or hundreds if threads poll."""

RUNS_WITHOUT_TICKS = 50
"""How many runs without ticks try to reproduce a failure from a run with ticks, because they shrink better."""

MIN_EQUAL_ENTRIES = 5
"""How many writes must yield the same data before a test fails. A few equal entries may just be no-ops."""

LAST_CLUSTER: list[Cluster] = []
"""A one-element cache for `cluster_of`. `lru_cache` would refuse a server factory that is not hashable."""

ROWS_OF_A_SUITE = ("found by", "occurs", "neglected", "unsafe", "accept")
"""The report rows that a pytest failure omits, because they refer to a whole suite or to command-line options."""


NO_ANSWERS = "the answers to writes were not checked, because no server called host.acknowledge"
NO_READS = (
    "reads were not tested, so they may be stale: define the methods read and applied, as in "
    "`raftproof docs guides/python-threads`"
)
NO_TIME_OUT = "late elections were not checked (the duty time-out), because the timers were measured: define timing"
OPTIONAL_FEATURES = {
    "applied": "the state machine (define applied)",
    "compact": "snapshots (define compact)",
    "change": "membership changes (define change)",
}

ACKNOWLEDGING_CLUSTERS = WeakSet[Cluster]()


class HarmlessDeviationWarning(UserWarning):
    """A server takes a step that the specification does not allow, but that cannot break safety."""


@checks_arguments
def assert_follows_raft(
    server: Tested, schedule: RandomSchedule | WrittenSchedule, *, allow: Collection[str] = ()
) -> None:
    """Run a cluster of your servers through a schedule, in this process, and fail if the cluster does not follow Raft.

    Every step must be allowed by the specification, keep the safety properties, and meet the promised duties: those
    that the server's `promises` returns, and the common ones in docs/reference/duties.md. After the faults of
    most random schedules, the cluster must recover. A failure shows the shrunk schedule step by step, names its cause,
    and ends with an `@example` that repeats it. A harmless deviation is only a `HarmlessDeviationWarning`, which
    `pytest -W error` turns into a failure.

    Args:
        server: Your subclass of `raftproof.kit.Server`, `EventLoopServer` or `ThreadedServer`, or a function that takes
            a `Host` and returns such a server. `raftproof.Raft` or a subclass tests the reference with those rules.
        schedule: A schedule from the strategy `schedules`, or from `script`.
        allow: The names of the deviations and neglected duties to accept, as a failure prints them. A violated property
            cannot be accepted.

    Raises:
        AssertionError: The cluster has violated a property, deviated from the specification, or stalled.
        Exception: If your server raises an exception, that exception is raised again, with the steps as a note. So
            `pytest --pdb` stops in your code.
        UsageError: An argument is invalid, a method returns an invalid value, or a server escapes the simulation.

    Examples:
        >>> from raftproof.testing import script
        >>> class QuorumOfOne(Raft):
        ...     def quorum(self, voters):
        ...         return 1
        >>> assert_follows_raft(Raft, script("timeout 1; timeout 2"))
        >>> assert_follows_raft(QuorumOfOne, script("timeout 1; timeout 2"))
        Traceback (most recent call last):
        AssertionError: Election Safety is violated
        ...
    """
    __tracebackhide__ = True
    adapter = cluster_of(server)
    try:
        with adapter._own_random_state():  # otherwise each request would swap that state, which is slow
            check_schedule(adapter, schedule, allow)
    except BaseException as error:
        if is_interruption(error) and UNREPORTED_FAILURE:
            error.add_note(
                f"\nBefore it was interrupted, the test had found this failure:\n\n{UNREPORTED_FAILURE.pop()}"
            )
        raise


def check_schedule(adapter: Cluster, schedule: RandomSchedule | WrittenSchedule, allow: Collection[str]) -> None:
    __tracebackhide__ = True
    allowed = entries_for(allow)
    run = checked_run(adapter, schedule)
    if skips_time_out(adapter, run):
        allowed = entries_for([*allow, time_out.name])
    symptom = next(failures_of(run, allowed), None)
    if symptom is None:
        require_working_features(adapter, run, allowed)
        adapter.close()
        require_complete(run)
        require_distinct_data(run)
        note_caveats(adapter, run)
        if isinstance(schedule, WrittenSchedule):
            note_skipped_events(schedule, run)
        warn_of_deviations(adapter, run, allowed, schedule)
        return
    report = report_of(adapter, run, symptom, schedule)
    # The cluster is not closed, so that a debugger finds the servers as they were. The next run closes it.
    if symptom.kind == "panic" and adapter.error is not None:
        adapter.error.add_note(report)
        raise adapter.error
    raise AssertionError(report)


def skips_time_out(adapter: Cluster, run: FinishedRun) -> bool:
    """Return whether the duty `time-out` goes unchecked, because measured timers may lack an election's back-off."""
    return adapter.measured_timing is not None and time_out.name not in run.cluster.own_promises


def checked_run(adapter: Cluster, schedule: RandomSchedule | WrittenSchedule) -> FinishedRun:
    """Run a schedule. Raise UsageError if the result would say more about the adapter than about the library."""
    __tracebackhide__ = True
    adapter.error = None
    threads = set(threading.enumerate())
    try:
        run = schedule.run(adapter)
    except AdapterError as error:  # the run could not begin
        raise mistake_of(adapter, str(error)) from None
    except InconclusiveError as error:
        advice = "Leave a dummy entry 0 out of log(), and keep files in self.host.folder, which is new for each run"
        raise UsageError(f"{error}. {advice}") from None
    symptom = violation_symptom(run)
    if symptom and symptom.kind == "adapter" and run.cluster.violation:
        mistake = mistake_of(adapter, run.cluster.violation.reason)
        mistake.add_note(f"This happened when {run.cluster.violation.event}.")
        raise mistake
    if symptom and symptom.kind == "stall" and (real := set(threading.enumerate()) - threads):
        name = min(type(thread).__name__ for thread in real)
        raise UsageError(f"a server has started a real {name}, which is not simulated: expected a ThreadedServer")
    if symptom and symptom.kind != "panic" and adapter._may_have_event_loop:  # a real clock may be to blame
        with adapter._runtime.patches.refusing_originals():
            replay(adapter, run.schedule, "nothing", patience=1)
    return run


def mistake_of(adapter: Cluster, problem: str) -> BaseException:
    """Return the exception to raise for an invalid adapter response, naming the user's faulty method if possible."""
    if "error" in adapter.response and adapter.error is not None:
        return adapter.error
    plain = re.sub(r"invalid response to (\{.*?\}|\w+): |\. The response: .*", "", problem).replace("`$.", "`")
    return next(find_mistakes(adapter.response), UsageError(re.sub(r"steps\[\d+\]\.", "", plain)))


def report_of(adapter: Cluster, run: FinishedRun, symptom: Symptom, schedule: RandomSchedule | WrittenSchedule) -> str:
    __tracebackhide__ = True
    summary = "\n".join([headline_of(run, symptom), *example_lines(repr(schedule), type(schedule))])
    UNREPORTED_FAILURE[:] = [summary]
    if isinstance(schedule, RandomSchedule):
        if not is_reported():
            return symptom.requirement
        # This line is all that remains if a time limit kills the process.
        print(f"Shrinking {schedule!r}, which fails: {headline_of(run, symptom)}", file=sys.stderr)
    with redirect_stdout(io.StringIO()):  # what the library prints in further runs would bury the report
        if isinstance(schedule, WrittenSchedule):
            report = narrate(adapter, run, symptom)
        else:
            report = shrink_and_narrate(adapter, run, symptom, schedule)
    UNREPORTED_FAILURE.clear()
    return report


def headline_of(run: FinishedRun, symptom: Symptom) -> str:
    """Return one line that says what is wrong with a run. Unlike `narrate`, this needs no further runs."""
    shown = shown_reproduction(reproduction_of(run, symptom, REPLAY), judgement_of_replay(run, ()))
    return f"{shown.title}: {shown.reason}"


def failures_of(run: FinishedRun, allowed: Sequence[AcceptedDeviation]) -> Iterator[Symptom]:
    """Yield the symptoms that fail a test: all but the harmless deviations."""
    for symptom in symptoms_of(run, allowed):
        deviation = run.cluster.deviations[symptom.requirement] if symptom.deviation else None
        if deviation is None or deviation.is_unsafe or deviation.is_neglect:
            yield symptom


def warn_of_deviations(
    adapter: Cluster, run: FinishedRun, allowed: Sequence[AcceptedDeviation], schedule: RandomSchedule | WrittenSchedule
) -> None:
    """Warn of each kind of harmless deviation. The text is the same in every run, so pytest shows it once."""
    __tracebackhide__ = True
    for name, symptom in {symptom.requirement: symptom for symptom in symptoms_of(run, allowed)}.items():
        text = f'harmless deviation {name}: run with -W error to see the steps, or pass allow=["{name}"]'
        try:
            warnings.warn(text, HarmlessDeviationWarning, stacklevel=5)
        except HarmlessDeviationWarning as warning:
            warning.add_note(report_of(adapter, run, symptom, schedule))
            raise


def note_caveats(adapter: Cluster, run: FinishedRun) -> None:
    cluster = run.cluster
    if "threads" in cluster.can:
        CAVEATS[NO_DATA_RACES] = None
    if "read" not in cluster.can:
        CAVEATS[NO_READS] = None
    if skips_time_out(adapter, run):
        CAVEATS[NO_TIME_OUT] = None
    if untested := [feature for method, feature in OPTIONAL_FEATURES.items() if method not in cluster.can]:
        CAVEATS[f"not tested: {listed(untested)}; see `raftproof docs reference/kits`"] = None
    for request, reason in cluster.unsupported.items():
        if request in ("propose", "crash"):
            CAVEATS[f"{request} was not tested: {reason}"] = None
    if any(step.acknowledged for step in cluster.steps):
        ACKNOWLEDGING_CLUSTERS.add(adapter)
        CAVEATS.pop(NO_ANSWERS, None)
    elif adapter not in ACKNOWLEDGING_CLUSTERS and any(entry.data for entry in cluster.committed_log):
        CAVEATS[NO_ANSWERS] = None


def cluster_of(server: Any) -> Cluster:
    """Return the cluster for a server class. The last one is kept, because measuring an event loop's timers is slow."""
    if isinstance(server, Cluster):
        return server
    if isinstance(server, type) and issubclass(server, Raft):
        return ReferenceAdapter(server, server.__name__)
    if not (LAST_CLUSTER and LAST_CLUSTER[0].new_server is server):
        LAST_CLUSTER[:] = [Cluster(getattr(server, "__name__", "your server"), server)]
    return LAST_CLUSTER[0]


def symptoms_of(run: FinishedRun, allowed: Sequence[AcceptedDeviation]) -> Iterator[Symptom]:
    """Yield the run's violation if it has one, and then its deviations that are not allowed, the unsafe ones first."""
    if violation := violation_symptom(run):
        yield violation
    examples = run.cluster.deviations
    deviations = [symptom for symptom, _ in deviation_symptoms(run.cluster)]
    for symptom in sorted(deviations, key=lambda symptom: not examples[symptom.requirement].is_unsafe):
        if symptom.deviation and not is_accepted(symptom.deviation, allowed):
            yield symptom


def require_working_features(adapter: Cluster, run: FinishedRun, allowed: Sequence[AcceptedDeviation]) -> None:
    """Fail if a feature that the server declares has no effect.

    If the run neglected a duty that belongs to a feature, that feature is tested again in a cluster without faults.
    """
    __tracebackhide__ = True
    cluster = run.cluster
    features = needed_checks(cluster.can, cluster.duties.counts)
    for schedule in run_capability_checks(adapter, cluster.setup, cluster.can, features):
        trial = replay(adapter, schedule)
        for symptom in failures_of(trial, allowed):
            raise AssertionError(f"a declared feature has no effect: {narrate(adapter, trial, symptom)}")


def require_complete(run: FinishedRun) -> None:
    """Fail if a run found nothing only because it could not be checked, or because nothing happened in it."""
    __tracebackhide__ = True
    cluster = run.cluster
    if cluster.abandoned_because:
        raise AssertionError(f"the run could not be checked: {cluster.abandoned_because}")
    for request in NEEDED_REQUESTS:
        if request in cluster.unsupported:
            raise AssertionError(f"the run could not be checked: the server does not support {request!r}")
    if not cluster.executed:
        raise AssertionError("the run could not be checked: none of its events was possible")


def require_distinct_data(run: FinishedRun) -> None:
    """Fail if all writes yield entries with the same data, because an overwritten entry would then go unnoticed."""
    __tracebackhide__ = True
    steps = [step for executed in run.cluster.executed if executed.event.do == "propose" for step in executed.steps]
    data = [step.log.entries[-1].data for step in steps if step.log and step.log.entries]
    if len(data) >= MIN_EQUAL_ENTRIES and len(set(data)) == 1:
        raise AssertionError(f"{len(data)} different writes all became entries with the data {data[0]!r}")


def note_skipped_events(schedule: WrittenSchedule, run: FinishedRun) -> None:
    executed = {event.number for event in run.cluster.events}
    if skipped := [str(event.number) for event in schedule.schedule.events if event.number not in executed]:
        CAVEATS[f"these events of a script were not possible: {listed_briefly(skipped)}"] = None


def shrink_and_narrate(adapter: Cluster, run: FinishedRun, symptom: Symptom, schedule: RandomSchedule) -> str:
    """Shrink a failed run, and return the failure message. An interruption gets the shortest run found so far."""
    error = adapter.error
    last_callback = adapter.callbacks + MAX_SHRINKING_CALLBACKS

    def must_stop() -> bool:
        return adapter.callbacks >= last_callback

    found = reproduction_of(plainest_run(adapter, run, symptom, schedule, must_stop), symptom, REPLAY)
    shrinking = Shrinking(adapter, found, MAX_SHRINKING_REQUESTS, must_stop)
    try:
        shrinking.run()
    except BaseException as stop:
        if is_interruption(stop):
            UNREPORTED_FAILURE[:] = [shrunk_report(adapter, shrinking.result(), run) or UNREPORTED_FAILURE[0]]
        raise
    found = shrinking.result()
    if report := shrunk_report(adapter, found, run):
        return report
    adapter.error = error
    warning = [] if found.is_repeated else ["A replay did not fail in the same way. Is the server deterministic?"]
    return "\n".join([narrate(adapter, run, symptom), *warning, *example_lines(repr(schedule), RandomSchedule)])


def shrunk_report(adapter: Cluster, found: Reproduction, run: FinishedRun) -> str | None:
    """Return the steps of a shrunk run and an `@example` that repeats them, or None if they fail unlike `run`."""
    example = as_script(adapter, found.saved.schedule)
    # The narration comes from the script itself, which shows that the script fails when it is pasted.
    short_run = example.run(adapter)
    # Hypothesis calls a test flaky if it raises an exception at another line than before.
    is_alike = short_run.cluster.traceback[-1:] == run.cluster.traceback[-1:]
    if not (is_alike and schedule_showing(short_run, found.symptom)):
        return None
    told = violation_symptom(short_run) or found.symptom  # shrinking a deviation may have turned it into a violation
    limit = ["Shrinking has ended early, so a shorter run may fail too."] if found.can_shrink else []
    return "\n".join([narrate(adapter, short_run, told), *limit, *example_lines(repr(example), RandomSchedule)])


def plainest_run(
    adapter: Cluster, run: FinishedRun, symptom: Symptom, schedule: RandomSchedule, must_stop: Callable[[], bool]
) -> FinishedRun:
    """Return a run with the same symptom that is a better start for shrinking, or else `run` itself.

    A run with ticks shrinks badly, because few ticks can be removed. But most bugs do not depend on time.
    """
    if run.cluster.setup.options.ticks:
        seeds = range(schedule.seed, schedule.seed + RUNS_WITHOUT_TICKS)
        others = (replace(schedule, seed=seed).run(adapter, may_tick=False) for seed in seeds if not must_stop())
        run = next((other for other in others if schedule_showing(other, symptom)), run)
    with_default_seed = replay(adapter, run.schedule._replace(setup=run.cluster.setup._replace(seed=DEFAULT_SEED)))
    return with_default_seed if schedule_showing(with_default_seed, symptom) else run


def narrate(adapter: Cluster, run: FinishedRun, symptom: Symptom) -> str:
    """Describe a failure as `raftproof judge adapter` does, but without the traceback, which pytest shows itself."""
    threads = list(thread_rows(run))  # before further runs replace the servers
    found = reproduction_of(run, symptom, REPLAY, find_turning_point(run))
    shown = shown_reproduction(found, judgement_of_replay(run, ()))
    loop = [row for row in shown.rows if row.label in ("repeats", "and")]
    others = [row for row in shown.rows if row not in loop and row.label not in ROWS_OF_A_SUITE]
    if (timing := adapter.measured_timing) and (run.stall or symptom.requirement == campaign_at_timeout.name):
        seconds = ", ".join(f"{value:.2g}" for value in timing)
        others.append(
            ReportRow("timers", f"were measured. If they are longer, correct timing = LibraryTiming({seconds})")
        )
    shown = replace(shown, rows=[*loop, *threads, *others] if run.stall else [*others, *threads], traceback=())
    if symptom.kind == "deviation":
        deviation = next(cause.deviation for cause in found.causes if cause.deviation.guard == symptom.requirement)
        rows = [*shown.rows, advice_row(symptom.requirement, deviation.is_unsafe)]
        shown = replace(shown, rows=rows)
    return "\n".join(line.removesuffix(SEE_THE_PAGE) for line in narration_block("", shown, [], report_columns()))


def thread_rows(run: FinishedRun) -> Iterator[ReportRow]:
    """For a stall, yield where the threads wait, which reveals a deadlock between servers or a lost signal."""
    if "threads" in run.cluster.can:
        members: dict[str, Any] = getattr(run.cluster.adapter, "members", {}) if run.stall else {}
        for name, member in members.items():
            if member.waiting_places:
                yield ReportRow(f"server {name}", f"has threads that wait at {', '.join(member.waiting_places)}")
        yield ReportRow("note", NO_DATA_RACES)
