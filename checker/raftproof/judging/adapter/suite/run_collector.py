"""Count the runs of a batch, and keep the shortest run for each failure."""

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import Any

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.baseline.comparison import new_failures_in
from raftproof.judging.adapter.baseline.file_format import is_accepted
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.coverage.inputs import count_inputs
from raftproof.judging.adapter.liveness import live_sets
from raftproof.judging.adapter.liveness.neglected_duties import LIVENESS_DUTIES
from raftproof.judging.adapter.protocol import Adapter
from raftproof.judging.adapter.replay import FinishedRun, Schedule, replay
from raftproof.judging.adapter.reproductions.failure_patterns import FailurePattern, Signature
from raftproof.judging.adapter.reproductions.ingredients import ingredients_of
from raftproof.judging.adapter.reproductions.reproduction import (
    ObservedFailure,
    deviation_symptoms,
    failures_in,
    violation_symptom,
)
from raftproof.judging.adapter.suite.results import BatchResult, SuiteBatch
from raftproof.judging.adapter.suite.run_statistics import statistics_of
from raftproof.judging.adapter.suite.stall_confirmation import SuspectedStall, confirm_stall
from raftproof.judging.adapter.suite.triage import MAX_VARIANTS
from raftproof.judging.findings.symptoms import TIMELY_RESPONSES, VIOLATIONS, Symptom
from raftproof.judging.trace.spec_validator import TraceValidator

MAX_LIVENESS_TESTS_PER_DEVIATION = 3
"""How many deviations of each kind in a batch get liveness tests. Even a safe deviation may block progress."""

RECHECKS = 4
"""For each earlier finding, the number of similar runs that a batch keeps for `recheck_known_failures`."""

REQUESTS_PER_PROGRESS = 500


class CountingAdapter:
    """Wraps an adapter in order to count its requests, and to report progress regularly."""

    def __init__(self, adapter: Adapter, result: BatchResult, while_busy: Callable[[], None] | None) -> None:
        self._while_busy = while_busy
        self.name = adapter.name
        self._result = result
        self._ask = adapter.ask

    def ask(self, request: Mapping[str, Any]) -> Any:
        self._result.requests += request["do"] != "play"
        if self._while_busy and self._result.requests % REQUESTS_PER_PROGRESS == 0:
            self._while_busy()
        return self._ask(request)


class RunCollector:
    """Collects the statistics and failures of all runs in a batch, and the schedules that are worth following up.

    Attributes:
        found_by: The part of the suite that gets the credit for the failures.
        has_violation: Whether a run has shown a violation that the baseline does not list.
        rechecks: For each earlier finding, simplified versions of some runs that resemble it.
        after_deviations: The liveness tests that test whether the deviations so far can stop the cluster.
        after_notes: Likewise, the liveness tests for each neglected duty that is not promised.
        unsafe_starts: The simplest schedules that end in an unsafe deviation, each with its rank. There is one for
            each combination of guard, server and configuration.
        harmful_guards: The guards that were false in a run with a safety violation.
    """

    def __init__(self, adapter: Adapter, batch: SuiteBatch, while_busy: Callable[[], None] | None = None) -> None:
        self.batch = batch
        self.result = BatchResult(batch.part)
        self.adapter = CountingAdapter(adapter, self.result, while_busy)
        self.rng = Rng(batch.seed)
        self.found_by = str(batch.part)
        self.rechecks: dict[FailurePattern, list[list[Schedule]]] = defaultdict(list)
        self.after_deviations: list[Schedule] = []
        self.unsafe_starts: dict[tuple[str, str, Hashable], tuple[tuple[int, int], Schedule]] = {}
        self.harmful_guards: set[str] = set()
        self.after_notes: dict[str, list[Schedule]] = {}
        self.has_violation = False
        self._escalated: Counter[Symptom] = Counter()
        self._failures: dict[Signature, list[ObservedFailure]] = defaultdict(list)

    def is_late(self) -> bool:
        return self.batch.deadline is not None and time.time() > self.batch.deadline

    def may_go_on(self, cost: float) -> bool:
        """Return whether the batch may start another run. `cost` is the limit on its total number of requests."""
        is_done = self.result.is_silent or (self.batch.fail_fast and self.has_violation)
        return self.result.cost < cost and not is_done and not self.is_late()

    def describe_failures(self) -> None:
        self.result.failures = [
            failure.reproduction(self.found_by) for alike in self._failures.values() for failure in alike
        ]

    def is_new(self, failure: ObservedFailure) -> bool:
        """Return whether a failure must be reported, because the user's baseline does not cover it."""
        kind = failure.symptom.deviation
        return not (
            failure.pattern.find_match(self.batch.knowledge.known) or (kind and is_accepted(kind, self.batch.accepted))
        )

    def add_run(self, run: FinishedRun) -> None:
        """Collect the failures of a fully checked run, and include the run in the batch's statistics."""
        self.result.runs += 1
        self.result.abandoned_runs += bool(run.cluster.abandoned_because)
        self.result.statistics += statistics_of(run.cluster)
        self.confirm_and_add(run)

    def confirm_and_add(self, run: FinishedRun) -> None:
        """Collect a run that was checked only quickly, and see to it that its violation is confirmed.

        A failed run that was not compared with the specification is replayed at once with all checks. Confirming a
        stall is expensive, so stalls are saved for later, unless the user wants to stop at the first violation.
        """
        symptom = violation_symptom(run)
        if symptom is None or symptom.kind not in VIOLATIONS:
            self.add(run)
        elif symptom.kind == "stall":
            self.add(run, is_confirmed=False)
            if self.batch.fail_fast:
                stalls, self.result.suspected_stalls = self.result.suspected_stalls, []
                self.confirm_stalls(stalls)
        elif not isinstance(run.cluster.validator, TraceValidator):
            repeated = replay(self.adapter, run.schedule)
            self.add(repeated if violation_symptom(repeated) == symptom else run)
        else:
            self.add(run)

    def confirm_stalls(self, stalls: Iterable[SuspectedStall]) -> None:
        """Replay suspected stalls with a long liveness test, until one of them turns out to be a new violation."""
        for stall in stalls:
            if self.has_violation or self.result.is_silent or self.is_late():
                return
            self.found_by = stall.found_by
            if open_condition := confirm_stall(self.adapter, stall, self.add):
                self.result.open_conditions.setdefault("stall", open_condition)

    def add(self, run: FinishedRun, is_confirmed: bool = True) -> None:
        """Count the steps of a run, and keep its new failures.

        Pass `is_confirmed=False` if the run's liveness test was a short one. A stall is then kept only as a suspect.
        """
        self._add_steps(run)
        unsafe: set[str] = set()
        for failure in failures_in(run):
            symptom = failure.symptom
            if known := failure.pattern.find_match(self.batch.knowledge.known):
                self.result.matches[known] += 1
                self.result.shortened_runs += symptom.kind in ("safety", "panic")
                self._keep_for_recheck(failure, known)
                continue
            if symptom.deviation:
                self._prepare_escalation(failure, unsafe)
                if is_accepted(symptom.deviation, self.batch.accepted):
                    continue
            self._add_new(failure, is_confirmed or symptom.kind != "stall")

    def add_with_rechecks(self, run: FinishedRun) -> None:
        """Collect the new failures of a replayed finding, including those that appear in simplified versions of it.

        Unlike `add`, this method does not count the run as another occurrence of a known finding.
        """
        self._add_steps(run)
        for failure in new_failures_in(run, self.batch.accepted, self.batch.knowledge.known):
            self._add_new(failure, is_confirmed=True)

    def _add_new(self, failure: ObservedFailure, is_confirmed: bool) -> None:
        symptom, pattern = failure.symptom, failure.pattern
        self.has_violation |= is_confirmed and symptom.kind in VIOLATIONS
        self.result.is_silent |= symptom.requirement == TIMELY_RESPONSES
        if symptom.deviation:
            self.result.new_deviations.add(symptom.requirement)
        if symptom.kind == "safety":
            self.harmful_guards |= pattern.cause
        if shrunk := pattern.find_match(self.batch.knowledge.shrunk):
            self._keep_for_recheck(failure, shrunk)
        elif not is_confirmed:
            self.result.suspected_stalls.append(SuspectedStall(pattern, failure.run.schedule, self.found_by))
        else:
            kept: list[ObservedFailure] = []
            for candidate in sorted([*self._failures[pattern.signature], failure], key=lambda other: other.length):
                if not candidate.pattern.find_match(shorter.pattern for shorter in kept):
                    kept.append(candidate)
            self._failures[pattern.signature] = kept[: 1 if symptom.deviation else MAX_VARIANTS]

    def _keep_for_recheck(self, failure: ObservedFailure, match: FailurePattern) -> None:
        if len(self.rechecks[match]) < RECHECKS:
            self.rechecks[match].append(failure.schedules_without(match.needs))

    def _prepare_escalation(self, failure: ObservedFailure, unsafe: set[str]) -> None:
        """Remember the run up to a deviation, so that the batch can later try to extend it to a violation.

        If the deviation is unsafe, its guard is added to `unsafe`, the set of such guards in this run.
        """
        cluster, requirement = failure.run.cluster, failure.symptom.requirement
        self._escalated[failure.symptom] += 1
        if self._escalated[failure.symptom] <= MAX_LIVENESS_TESTS_PER_DEVIATION:
            self.after_deviations += liveness_tests_after(cluster, failure.length, requirement)
        if self.result.examples[requirement].is_unsafe:
            unsafe.add(requirement)
            for symptom, length in deviation_symptoms(cluster):
                if symptom == failure.symptom:
                    self.add_unsafe_start(requirement, unsafe, cluster, length)

    def _add_steps(self, run: FinishedRun) -> None:
        cluster = run.cluster
        result = self.result
        result.unsupported |= cluster.unsupported
        result.inputs.update(count_inputs(cluster))
        result.examples = cluster.deviations | result.examples
        result.duties.update(cluster.duties.counts)
        result.promises |= cluster.promises
        result.steps += cluster.validator.checked
        result.queue_steps += cluster.validator.queue_steps
        result.deviations.update(filter(None, (symptom.deviation for symptom, _ in deviation_symptoms(cluster))))
        self._note_unpromised(cluster)

    def _note_unpromised(self, cluster: AdapterCluster) -> None:
        """Plan liveness tests for duties that the library has skipped without having promised them.

        Skipping such a duty is allowed, but it may still block progress. Only the first case of each duty is tested.
        """
        for neglect in cluster.duties.neglects:
            name = neglect.duty.name
            if not neglect.is_promised and neglect.duty in LIVENESS_DUTIES and name not in self.after_notes:
                self.after_notes[name] = liveness_tests_after(cluster, neglect.position + 1, name)

    def add_unsafe_start(self, guard: str, unsafe: set[str], cluster: AdapterCluster, length: int) -> None:
        """Remember the first `length` events of a run as a starting point in the search for a safety violation.

        These events end in an unsafe deviation from `guard`. They are not kept if we have a simpler starting point, or
        if they would probably lead to a violation that has been found already.
        """
        if cluster.setup.options.ticks:  # the search fires timers directly, which such a run does not allow
            return
        deviating = [cluster.start, *cluster.executed][length]
        key = (guard, deviating.event.server, deviating.steps[-1].state.configuration)
        rank = (len(unsafe), length)  # another unsafe deviation would compete for the first violation
        if key in self.unsafe_starts and self.unsafe_starts[key][0] <= rank:
            return
        needs = ingredients_of(cluster.setup, cluster.executed[:length])
        patterns = (*self.batch.knowledge.known, *self.batch.knowledge.shrunk)
        caused = (known for known in patterns if known.symptom.kind == "safety" and guard in known.cause)
        if not any(known.needs <= needs and known.cause <= unsafe for known in caused):
            self.unsafe_starts[key] = rank, Schedule(cluster.setup, tuple(cluster.events[:length]))


def liveness_tests_after(cluster: AdapterCluster, length: int, requirement: str) -> list[Schedule]:
    """Return schedules that test whether the deviation in the run's first `length` events can stall the cluster.

    If a server has neglected a duty, other servers could make up for it. So two further schedules keep only a smallest
    quorum with that server alive. One starts its liveness test just after the neglect, and the other just before it.
    """
    events = tuple(cluster.events[:length])
    schedules = [Schedule(cluster.setup, events, ())]
    for neglect in cluster.duties.neglects:
        if (neglect.position + 1, neglect.duty.name) == (length, requirement):
            needed = {neglect.event.server, neglect.peer or neglect.event.server}
            quorum = next(live_sets(cluster, needed.issubset), frozenset(cluster.servers))
            down = tuple(server for server in cluster.servers if server not in quorum)
            schedules += [Schedule(cluster.setup, events[:end], down) for end in (length, length - 1)]
    return list(dict.fromkeys(schedules))[:3]
