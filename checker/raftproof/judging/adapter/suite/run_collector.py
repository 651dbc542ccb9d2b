"""Collect statistics on a batch of test runs, and keep the shortest runs that show each failure."""

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import Any

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.baseline.comparison import new_failures_in
from raftproof.judging.adapter.baseline.file_format import is_accepted
from raftproof.judging.adapter.capabilities import observed_in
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
    """Collects the statistics and failures of all runs in a batch, and the runs that deserve further testing.

    Attributes:
        found_by: The name of the test that has found the failures, for the report.
        has_violation: Whether a run has shown a violation that the baseline does not list.
        rechecks: For each earlier finding, simplified versions of some runs that resemble it.
        after_deviations: The liveness tests that test whether the deviations so far can stop the cluster.
        after_notes: The queued liveness tests for each optional duty that a server has neglected.
        unsafe_starts: The simplest schedules that end in an unsafe deviation, each with its rank. There is one for
            each combination of guard, server and configuration.
        harmful_guards: The specification's preconditions (guards) that were broken in a run with a safety violation.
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
        self.result.cluster_sizes.add(len(run.cluster.setup.members))
        self.result.abandoned_runs += bool(run.cluster.abandoned_because)
        self.result.statistics += statistics_of(run.cluster)
        self.confirm_and_add(run)

    def confirm_and_add(self, run: FinishedRun) -> None:
        """Collect a run's failures, and arrange a second look at those that only a quick check has found.

        If the run failed while only the safety properties were checked, it is replayed now against the whole
        specification. If it failed a short liveness test, it is queued for a longer one. With `fail_fast`, that test
        runs at once.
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
        """Add a run to the batch's totals, and keep those of its failures that the user's baseline does not cover.

        A slow but correct library can fail a short liveness test. After such a test, pass `is_confirmed=False`, so that
        a stall is queued for a longer test instead of being reported.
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
        """Collect any new failures from the replay of a bug that was saved earlier.

        A known bug can hide a new one, so simplified versions of the run are checked too. Unlike `add`, this method
        does not count the replay as another occurrence of the known bug.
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
        """Remember a run up to its deviation from the specification, to test later whether that can do real harm.

        `unsafe` collects the names of this run's deviations that endanger safety, and is updated here.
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
        result.observed |= observed_in(cluster)
        result.inputs.update(count_inputs(cluster))
        result.examples = cluster.deviations | result.examples
        result.duties.update(cluster.duties.counts)
        result.promises |= cluster.promises
        result.steps += cluster.validator.checked
        result.queue_steps += cluster.validator.queue_steps
        result.deviations.update(filter(None, (symptom.deviation for symptom, _ in deviation_symptoms(cluster))))
        self._note_unpromised(cluster)

    def _note_unpromised(self, cluster: AdapterCluster) -> None:
        """Queue a liveness test from the point at which a server omitted an optional action, such as granting a vote.

        An action (a duty) is optional unless the adapter declares that the library performs it. Omitting it is then no
        bug in itself, but may leave the cluster stuck. Only the first omission of each kind is tested.
        """
        for neglect in cluster.duties.neglects:
            name = neglect.duty.name
            if not neglect.is_promised and neglect.duty in LIVENESS_DUTIES and name not in self.after_notes:
                self.after_notes[name] = liveness_tests_after(cluster, neglect.position + 1, name)

    def add_unsafe_start(self, guard: str, unsafe: set[str], cluster: AdapterCluster, length: int) -> None:
        """Remember the first `length` events of a run as a starting point in the search for a safety violation.

        In the last of these events, a server has broken `guard`, a precondition that Raft's safety relies on. The
        events are not kept if we have a simpler starting point, or if they would probably lead to a known violation.
        """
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
    """Return up to three schedules that test whether a deviation from the specification can leave the cluster stuck.

    The first replays the run up to the deviation (`length` events), and tests liveness with all servers up.

    If the deviation is an omission, such as a vote that was not granted, other servers could make up for it. So the
    other two schedules keep only a minimal quorum alive, including the offending server. One tests liveness from just
    after the omission, and one from just before it.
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
