"""Control another implementation, judge its steps, and explain the result.

A judgement has up to four stages: random runs; the same runs of the reference, to see whether the implementation did
enough; a search for the harm of its differences; and the shrinking of a rejected schedule.
"""

import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from raftproof.adapter.activity import FIGURES, RARE_FIGURES
from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.details import ComparedCount, LockstepDetails, RequestCounts
from raftproof.adapter.driver import LockstepOutcome, LockstepPlan, ProgressCallback, differs, drive
from raftproof.adapter.findings import distinct_findings, finding_of, schedule_in_words, with_findings
from raftproof.adapter.harm_search import HarmSearch
from raftproof.adapter.process import RESPONSE_TIMEOUT_S, AdapterProcess
from raftproof.adapter.protocol import Adapter
from raftproof.adapter.recovery import NEEDED_TO_RECOVER
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.shrinking import SavedSchedule, read_schedule, replay
from raftproof.judgement import Details, Judgement
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.trace.guards import allowed_guards
from raftproof.oracle.trace.network import network_named
from raftproof.oracle.trace.validator import TraceValidator

REQUESTS_NEEDED: Mapping[str, tuple[str, ...]] = {
    "writes taken": ("propose",),
    "membership changes": ("change",),
    "restarts": ("crash", "restart"),
    "elections begun": ("timeout",),
    "reads answered": ("read",),
    "snapshots installed": ("compact",),
    "recoveries": NEEDED_TO_RECOVER,
}
"""The requests that an adapter must support for each figure. Without them, the figure may be 0."""


def judge_lockstep(
    command: str | Sequence[str],
    servers: int = 3,
    steps: int = 2_000,
    seed: int = 0,
    *,
    runs: int | None = None,
    network: Network | str | None = None,
    max_seconds: float | None = None,
    timeout: float = RESPONSE_TIMEOUT_S,
    save: Path | None = None,
    progress: ProgressCallback | None = None,
    allow: Collection[str] = (),
    strict: bool = False,
    spares: int = 0,
) -> Judgement:
    """Drive one cluster of an implementation through random events, and judge each of its steps.

    This takes seconds, and ends at the first rejection. `judge_lockstep_suite` finds more bugs.

    Args:
        command: The command that starts the implementation's adapter: see docs/guides/lockstep.md.
        servers: The number of initial members.
        steps: The number of random requests in all runs together.
        seed: The same seed gives the same requests.
        runs: The number of runs, each with empty disks. By default, one for every 400 requests.
        network: The faults that messages may have. By default, the network that the adapter names.
        max_seconds: End the runs after this time, with the verdict inconclusive.
        timeout: The seconds that one response may take.
        save: A file for the shortest schedule that violates the same property, or leads to the first difference.
        progress: Called after each run, with the number of requests and the seconds.
        allow: The conditions that may be false. The name of an action stands for its harmless conditions.
        strict: Reject the first difference that is not allowed.
        spares: The number of servers that can join. With spares, the members change.

    Returns:
        The judgement, with the verdicts of `judge_trace`. It is also inconclusive if the implementation never does
        something that the reference does, such as committing an entry, or if it does not recover from the faults.

    Raises:
        AdapterError: The adapter breaks the protocol.
        UsageError: An argument is invalid, the command cannot be started, or `save` cannot be written.

    Examples:
        >>> import sys
        >>> adapter = [sys.executable, "-m", "raftproof.adapter.reference"]
        >>> judge_lockstep(adapter, steps=100, seed=1).verdict
        'accept'
    """
    plan = LockstepPlan(
        servers=servers,
        steps=steps,
        seed=seed,
        runs=runs,
        network=network_named(network),
        max_seconds=max_seconds,
        allow=tuple(allowed_guards(allow)),
        strict=strict,
        spares=spares,
    )
    with closing(AdapterProcess(command, timeout)) as adapter:
        return judge_adapter(adapter, plan, save, progress)


def judge_adapter(
    adapter: Adapter, plan: LockstepPlan, save: Path | None = None, progress: ProgressCallback | None = None
) -> Judgement:
    """Judge a running adapter, in this process or in another: see `judge_lockstep`."""
    started = time.monotonic()
    is_over = plan.timer()
    outcome = drive(adapter, plan, progress)
    run = outcome.last
    why = outcome.why
    if run is None:
        return Judgement(f"{adapter.name} in lockstep", 0, "steps", TraceValidator.against, inconclusive_reason=why)
    details = request_details(outcome)

    if not outcome.rejected:
        # The reference is limited in time only if the adapter has ended early: a complete run needs all its figures.
        reference_plan = replace(plan, network=run.network, max_seconds=plan.max_seconds if why else None)
        reference = drive(ReferenceAdapter(), reference_plan)
        missing = missing_figure(outcome, reference, RARE_FIGURES)
        if missing and differs(outcome.differences):
            details = replace(details, not_covered=missing)
        else:
            why = why or missing
        details = replace(details, statistics=figure_details(outcome, reference))

    shortest = None
    if not outcome.rejected and outcome.schedules and not outcome.why:
        search = HarmSearch(adapter, plan, outcome, is_over)
        search.search()
        details = replace(details, search_requests=search.requests)
        if not outcome.rejected and not differs(outcome.differences):
            why = why or search.why
        shortest = search.first_difference()

    findings = distinct_findings(adapter, plan, outcome.rejected, is_over)
    deviating = [] if shortest is None or findings else [finding_of(shortest, "lead to the first deviation")]
    details = with_findings(details, findings or deviating, adapter.name, save)
    return Judgement(
        subject=f"{run.implementation} in lockstep, seed {plan.seed}",
        checked=outcome.checked,
        unit="steps",
        against=TraceValidator.against,
        assumptions=run.validator.assumptions,
        violation=findings[0].rejection if findings else None,
        inconclusive_reason=why,
        details=details,
        seconds=time.monotonic() - started,
        deviations=tuple(outcome.differences.values()),
    )


def request_details(outcome: LockstepOutcome) -> LockstepDetails:
    requests = RequestCounts(outcome.runs, outcome.random_requests, outcome.recovery_requests)
    return LockstepDetails(requests, dict(outcome.unsupported))


def figure_details(outcome: LockstepOutcome, reference: LockstepOutcome) -> dict[str, ComparedCount]:
    return {
        figure.replace(" ", "_"): ComparedCount(outcome.figures[figure], reference.figures[figure])
        for figure in FIGURES
        if reference.figures[figure]
    }


def missing_figure(outcome: LockstepOutcome, reference: LockstepOutcome, excused: Collection[str] = ()) -> str:
    """Return the first figure and the first recovery that only the reference achieved; "" if there is none."""
    reasons = []
    lacking = {*outcome.unsupported, *(outcome.last.undeclared if outcome.last else ())}
    for figure in FIGURES:
        is_supported = lacking.isdisjoint(REQUESTS_NEEDED.get(figure, ()))
        if is_supported and figure not in excused and reference.figures[figure] and not outcome.figures[figure]:
            reasons.append(
                f"{figure}: 0, but {reference.figures[figure]:,} for the reference; "
                "all steps are allowed, but do not cover this"
            )
            break
    unrecovered = [number for number in outcome.unrecovered if number not in reference.unrecovered]
    if unrecovered:
        reasons.append(
            f"run {unrecovered[0]} does not recover: at the limit of rounds or requests without faults, some servers "
            "have not committed a new entry, unlike in the reference; all steps are allowed"
        )
    return ". Also, ".join(reasons)


def replay_lockstep(
    command: str | Sequence[str],
    file: Path,
    *,
    timeout: float = RESPONSE_TIMEOUT_S,
    allow: Collection[str] = (),
    strict: bool = False,
) -> Judgement:
    """Repeat a saved schedule, on the same implementation or on another.

    Args:
        command: The command that starts the adapter.
        file: The schedule, as written by `judge_lockstep` with `save`.
        timeout: The seconds that one response may take.
        allow: The conditions that may be false.
        strict: Reject the first difference that is not allowed.

    Returns:
        The judgement. It is inconclusive if nothing is wrong, but some requests were not possible: then the
        implementation has not met the situation of the schedule.

    Raises:
        AdapterError: The adapter breaks the protocol.
        FormatError: The file is not a valid schedule.
        UsageError: An argument is invalid, or the command cannot be started.

    Examples:
        Save a short schedule of a known bug, and repeat it.

        >>> import sys, tempfile
        >>> adapter = [sys.executable, "-m", "raftproof.adapter.reference"]
        >>> buggy = [*adapter, "--mutant", "half-rounded-down"]
        >>> with tempfile.TemporaryDirectory() as directory:
        ...     file = Path(directory, "schedule.json")
        ...     found = judge_lockstep(buggy, seed=1, strict=True, save=file)
        ...     repeated = replay_lockstep(buggy, file, strict=True)
        >>> found.violation.rule, repeated.violation.rule
        ('BecomeLeader', 'BecomeLeader')
    """
    allow = allowed_guards(allow)
    with closing(AdapterProcess(command, timeout)) as adapter:
        return replay_adapter(adapter, read_schedule(file), str(file), allow, strict)


def replay_adapter(
    adapter: Adapter, schedule: SavedSchedule, name: str, allow: Collection[str] = (), strict: bool = False
) -> Judgement:
    """Repeat the events of a schedule, without those that are not possible.

    The answer is inconclusive if the adapter does not respond, or if no rule is broken but some events were not
    possible.
    """
    started = time.monotonic()
    begin = partial(
        LockstepRun,
        adapter,
        schedule.servers,
        schedule.seed,
        schedule.network,
        spares=schedule.spares,
        options=schedule.options,
        allow=allow,
        strict=strict,
    )
    try:
        run = replay(begin, schedule.events)
    except InconclusiveError as error:
        return Judgement(
            f"{adapter.name}, {name} repeated", 0, "steps", TraceValidator.against, inconclusive_reason=str(error)
        )
    impossible = len(schedule.events) - len(run.effective)
    why = ""
    if impossible and run.rejection is None and not differs(run.validator.deviations):
        why = f"{impossible} of its {len(schedule.events)} requests were not possible or had no effect"
    is_found = run.rejection or run.validator.deviations
    return Judgement(
        subject=f"{run.implementation}, {name} repeated",
        checked=run.validator.checked,
        unit="steps",
        against=TraceValidator.against,
        assumptions=run.validator.assumptions,
        violation=run.rejection,
        inconclusive_reason=why,
        details=schedule_in_words(run, "lead to this") if is_found else Details(),
        seconds=time.monotonic() - started,
        deviations=tuple(run.validator.deviations.values()),
    )
