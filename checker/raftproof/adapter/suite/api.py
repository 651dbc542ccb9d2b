"""`judge_lockstep_suite`: run the parts that an adapter can follow, and join their results into one judgement."""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from raftproof.adapter.api import missing_figure
from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.details import LockstepDetails, details_of
from raftproof.adapter.driver import LockstepOutcome, LockstepPlan, add_difference, drive
from raftproof.adapter.findings import shortest_of_each_kind, with_findings
from raftproof.adapter.process import RESPONSE_TIMEOUT_S, AdapterProcess
from raftproof.adapter.protocol import Adapter, AdapterError
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.suite.parts import SIZES, Part, PartResult, abilities_of, parts_for, run_part
from raftproof.budget import available_cores
from raftproof.errors import UsageError
from raftproof.judgement import Deviation, Judgement
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.trace.guards import allowed_guards
from raftproof.oracle.trace.network import network_named
from raftproof.oracle.trace.validator import TraceValidator
from raftproof.tasks import LocalTasks, WorkerLostError

MAX_EFFORT = 1_000

WANTED = (
    "change",
    "learners",
    "compact",
    "read",
    "transfer",
    "check_quorum",
    "pre_vote",
    "hears_leader",
    "batch",
    "crash_after",
    "applied",
)
"""The capabilities without which the suite tests less. The report names those that the adapter lacks."""

RunParts = Callable[[Sequence[Part], float | None], Iterator[PartResult]]
"""Runs parts until a deadline, and yields their results in any order."""


def judge_lockstep_suite(
    command: str | Sequence[str],
    seed: int = 0,
    *,
    servers: int | None = None,
    effort: float = 1.0,
    network: Network | str | None = None,
    allow: Collection[str] = (),
    strict: bool = False,
    max_seconds: float | None = None,
    timeout: float = RESPONSE_TIMEOUT_S,
    workers: int | None = None,
    save: Path | None = None,
    progress: Callable[[str], None] = lambda _: None,
) -> Judgement:
    """Test an implementation with classic schedules, random runs and a directed search, and list its distinct bugs.

    Args:
        command: The command that starts the implementation's adapter: see docs/guides/lockstep.md.
        seed: The same seed gives the same requests.
        servers: The only number of initial members. By default, there are clusters of 3, 4 and 5.
        effort: A factor for the number of requests. With 1, there are up to 250,000.
        network: The faults that messages may have. By default, the network that the adapter names.
        allow: The conditions that may be false. The name of an action stands for its harmless conditions.
        strict: Reject each difference that is not allowed.
        max_seconds: Stop after this time, with the verdict inconclusive unless something was rejected.
        timeout: The seconds that one response may take.
        workers: The number of adapters that run at a time. By default, one for each core.
        save: A file for the schedule of the first finding. The next one gets "-2" before the suffix, and so on.
        progress: Called after each part, with a line about it.

    Returns:
        The judgement, with the verdicts of `judge_lockstep`. Its rejection is the finding with the shortest schedule;
        `details` lists all findings, and the result of each part.

    Raises:
        RaftproofError: The adapter breaks the protocol.
        UsageError: An argument is invalid, the command cannot be started, or `save` cannot be written.

    Examples:
        >>> import sys
        >>> adapter = [sys.executable, "-m", "raftproof.adapter.reference"]
        >>> buggy = [*adapter, "--mutant", "commit-old-terms"]
        >>> judge_lockstep_suite(buggy, servers=5, effort=0.001, workers=1).violation.rule
        'Leader Completeness'
    """
    if not 0 < effort <= MAX_EFFORT:
        raise UsageError(f"invalid effort {effort}: expected more than 0, and at most {MAX_EFFORT:,}")
    if workers is not None and workers < 1:
        raise UsageError(f"workers is too small: {workers}")
    sizes = SIZES if servers is None else (servers,)
    common = LockstepPlan(
        servers=sizes[0],
        seed=seed,
        network=network_named(network),
        max_seconds=max_seconds,
        allow=tuple(allowed_guards(allow)),
        strict=strict,
    )
    width = workers or available_cores()
    with closing(AdapterProcess(command, timeout)) as adapter:
        run_parts = partial(run_here, adapter) if width == 1 else partial(run_in_workers, command, timeout, width)
        return judge_suite_on(adapter, common, sizes, effort, run_parts, save, progress)


def judge_suite_on(
    adapter: Adapter,
    common: LockstepPlan,
    sizes: Sequence[int] = SIZES,
    effort: float = 1.0,
    run_parts: RunParts | None = None,
    save: Path | None = None,
    progress: Callable[[str], None] = lambda _: None,
) -> Judgement:
    """Like `judge_lockstep_suite`, for a running adapter. By default, it also runs all parts."""
    started = time.monotonic()
    deadline = None if common.max_seconds is None else time.time() + common.max_seconds
    try:
        first = common.begin(adapter, common.seed)
        can = abilities_of(adapter, common)
    except InconclusiveError as error:
        return Judgement(
            f"{adapter.name} in lockstep", 0, "steps", TraceValidator.against, inconclusive_reason=str(error)
        )
    parts = parts_for(can, common, sizes, effort)
    results: dict[Part, PartResult] = {}
    for result in (run_parts or partial(run_here, adapter))(parts, deadline):
        results[result.part] = result
        progress(f"{len(results)} of {len(parts)}: {result.part}: {result.summary}")
    judgement = Judgement(
        subject=f"{first.implementation} in lockstep, seed {common.seed}",
        checked=sum(result.checked for result in results.values()),
        unit="steps",
        against=TraceValidator.against,
        assumptions=first.validator.assumptions,
        seconds=time.monotonic() - started,
    )
    ordered = [results[part] for part in parts]
    judgement = with_results(judgement, ordered, can, adapter.name, save)
    if judgement.verdict in ("reject", "inconclusive"):
        return judgement
    missing = too_little(ordered, first, replace(common, spares=int("change" in can), max_seconds=None))
    if missing and judgement.verdict == "deviates":
        return replace(judgement, details=replace(details_of(judgement), not_covered=missing))
    return replace(judgement, inconclusive_reason=missing)


def too_little(results: Sequence[PartResult], first: LockstepRun, plan: LockstepPlan) -> str:
    """Return a run that is stuck, or a figure that only the reference achieves; "" if there is none."""
    total = LockstepOutcome(last=first)
    for result in results:
        if result.is_stuck:
            return f"{result.part}: {result.summary}; all steps are allowed"
        total.figures += result.figures
        total.unsupported |= result.unsupported
    return missing_figure(total, drive(ReferenceAdapter(), replace(plan, network=first.network)))


def run_here(adapter: Adapter, parts: Sequence[Part], deadline: float | None) -> Iterator[PartResult]:
    return (run_part(adapter, part, deadline) for part in parts)


def run_in_workers(
    command: str | Sequence[str], timeout: float, width: int, parts: Sequence[Part], deadline: float | None
) -> Iterator[PartResult]:
    # Scripts take no time, and may have an answer at once. Long parts are next, so that the workers end together.
    ordered = sorted(parts, key=lambda part: (part.method != "script", -part.plan.steps))
    for part, result in LocalTasks(width).completed(partial(run_alone, command, timeout, deadline), ordered, width):
        if result is None:
            raise WorkerLostError(f"the worker for {part} has died")
        yield result


def run_alone(command: str | Sequence[str], timeout: float, deadline: float | None, part: Part) -> PartResult:
    with closing(AdapterProcess(command, timeout)) as adapter:
        return run_part(adapter, part, deadline)


def with_results(
    judgement: Judgement, results: Sequence[PartResult], can: Collection[str], command: str, save: Path | None
) -> Judgement:
    """Add the findings, the differences and the summaries of all parts."""
    differences: dict[str, Deviation] = {}
    for result in results:
        for difference in result.differences.values():
            add_difference(differences, difference, str(result.part))
    findings = shortest_of_each_kind(found.within(str(each.part)) for each in results for found in each.findings)
    failed = next((result for result in results if result.error), None)
    if failed and not findings:
        raise AdapterError(f"{failed.error} (in {failed.part}; --servers N tests only one size)")
    first_differences = [result.first_difference for result in results if result.first_difference]
    first_differences.sort(key=lambda finding: not finding.kind.causes)  # unsafe ones first
    lacking = [name for name in WANTED if name not in can]
    lacking += sorted({do for result in results for do in result.unsupported} - {*lacking})
    details = LockstepDetails(
        parts=tuple(f"{result.part}: {result.summary}" for result in results),
        lacking=tuple(lacking),
        unfollowed=tuple(str(result.part) for result in results if result.unfollowed),
    )
    details = with_findings(details, findings or first_differences[:1], command, save)
    return replace(
        judgement,
        violation=findings[0].rejection if findings else None,
        inconclusive_reason=""
        if findings
        else next((f"{result.part}: {result.why}" for result in results if result.why), ""),
        details=details,
        deviations=tuple(differences.values()),
    )
