"""Begin and end the runs of a batch, count what they do, and keep the shortest runs that show each failure."""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from contextlib import suppress
from itertools import accumulate
from typing import Any

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.baseline.comparison import new_failures_in
from raftproof.judging.adapter.baseline.file_format import is_accepted
from raftproof.judging.adapter.capabilities import observed_in
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.coverage.inputs import count_inputs
from raftproof.judging.adapter.liveness import LEADER_TEST_CHANCE, live_sets, run_liveness_test
from raftproof.judging.adapter.liveness.neglected_duties import LIVENESS_DUTIES
from raftproof.judging.adapter.protocol import Adapter, ClusterSetup, UnsupportedSetupError
from raftproof.judging.adapter.replay import END_OF_RUN, FinishedRun, Schedule, replay
from raftproof.judging.adapter.reproductions.failure_patterns import FailurePattern, Signature
from raftproof.judging.adapter.reproductions.ingredients import ingredients_of
from raftproof.judging.adapter.reproductions.reproduction import (
    ObservedFailure,
    deviation_symptoms,
    failures_in,
    violation_symptom,
)
from raftproof.judging.adapter.schedules.reigns.player import TriedMoves
from raftproof.judging.adapter.schedules.reigns.theme import Theme
from raftproof.judging.adapter.suite.batches import Batch, BatchResult, Lead
from raftproof.judging.adapter.suite.overtime import TimedAdapter
from raftproof.judging.adapter.suite.run_statistics import statistics_of
from raftproof.judging.adapter.suite.stall_confirmation import SuspectedStall, confirm_stall
from raftproof.judging.adapter.suite.totals import Totals
from raftproof.judging.adapter.suite.triage import MAX_VARIANTS
from raftproof.judging.adapter.wrappers import WrappedAdapter
from raftproof.judging.campaign.limits import OutOfTimeError
from raftproof.judging.findings.symptoms import TIMELY_RESPONSES, VIOLATIONS, Symptom

MAX_LIVENESS_TESTS_PER_DEVIATION = 3
"""How many deviations of each kind in a batch get liveness tests. Even a safe deviation may block progress."""

RECHECKS = 4
"""For each earlier finding, the number of similar runs that a batch keeps for `recheck_known_failures`."""

REQUESTS_PER_PROGRESS = 500

RARE_LEADER_TEST_CHANCE = LEADER_TEST_CHANCE / 3
"""The share of the liveness tests of `end` that also check GOALS_OF_A_LEADER. It is low because these are slow."""


class CountingAdapter(WrappedAdapter):
    """Wraps an adapter in order to count its requests, and to report progress regularly."""

    def __init__(self, adapter: Adapter, totals: Totals, while_busy: Callable[[], None] | None) -> None:
        super().__init__(adapter)
        self._while_busy = while_busy
        self._totals = totals

    def ask(self, request: Mapping[str, Any]) -> Any:
        self._totals.requests += request["do"] != "play"
        if self._while_busy and self._totals.requests % REQUESTS_PER_PROGRESS == 0:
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

    def __init__(self, adapter: Adapter, batch: Batch, while_busy: Callable[[], None] | None = None) -> None:
        self.batch = batch
        self.result = BatchResult(batch.name, batch.method)
        self.totals = self.result.totals
        self.adapter = CountingAdapter(TimedAdapter(adapter, batch.limits), self.totals, while_busy)
        self.rng = Rng(batch.seed)
        self.found_by = batch.name
        self.rechecks: dict[FailurePattern, list[list[Schedule]]] = defaultdict(list)
        self.after_deviations: list[Schedule] = []
        self.unsafe_starts: dict[tuple[str, str, Hashable], tuple[tuple[int, int], Schedule]] = {}
        self.harmful_guards: set[str] = set()
        self.after_notes: dict[str, list[Schedule]] = {}
        self.has_violation = False
        self.tried_moves: TriedMoves = Counter()
        self._escalated: Counter[Symptom] = Counter()
        self._failures: dict[Signature, list[ObservedFailure]] = defaultdict(list)

    def may_go_on(self, cost: float = float("inf")) -> bool:
        """Return whether the batch may start another run. `cost` is the limit on its total number of requests."""
        is_done = self.totals.is_silent or (self.batch.limits.fail_fast and self.has_violation)
        return self.totals.cost < cost and not is_done and not self.batch.limits.is_late()

    def begin(self, setup: ClusterSetup) -> AdapterCluster | None:
        """Start a new cluster. If the adapter refuses its size, record that and return None; other runs go on."""
        try:
            return AdapterCluster(self.adapter, setup)
        except UnsupportedSetupError as error:
            self.totals.refused_sizes[len(setup.members), len(setup.spares)] = error.reason
            return None

    def end(self, cluster: AdapterCluster, liveness_chance: float = 1, down: Collection[str] = ()) -> None:
        """Collect a run, perhaps after a liveness test, which also reveals requests that a server never finishes."""
        stall = None
        is_chosen = liveness_chance == 1 or self.rng.chance(liveness_chance)
        if is_chosen and cluster.record.violation is None and not cluster.record.abandoned_because:
            self.totals.liveness_tests += 1
            tests_leader = self.rng.chance(RARE_LEADER_TEST_CHANCE)
            with suppress(*END_OF_RUN):
                stall = run_liveness_test(cluster, sorted(down), patience=1, tests_leader=tests_leader)
        self.add_run(FinishedRun(cluster, stall))

    def describe_failures(self) -> None:
        self.result.failures = [
            failure.reproduction(self.found_by) for alike in self._failures.values() for failure in alike
        ]

    def is_new(self, failure: ObservedFailure) -> bool:
        """Return whether a failure must be reported, because the user's baseline does not cover it."""
        kind = failure.symptom.deviation
        return not (
            failure.is_waived
            or failure.pattern.find_match(self.batch.knowledge.known)
            or (kind and is_accepted(kind, self.batch.knowledge.accepted))
        )

    @property
    def leads(self) -> list[Lead]:
        """The leads of this batch and of earlier ones, without those whose harm has been shown."""
        shown = self.harmful_guards.union(
            *(one.guards for one in self.batch.knowledge.shrunk if one.symptom.kind == "safety")
        )
        return [lead for lead in (*self.batch.knowledge.leads, *self.result.leads) if lead.guard not in shown]

    def note_leads(self, cluster: AdapterCluster, theme: Theme) -> None:
        """Remember the theme of some reigns, if they have deviated in a way that is new or only waived."""
        for guard, deviation in cluster.checker.deviations.items():
            is_followed = deviation.waiver or guard in self.totals.new_deviations
            if is_followed and not (deviation.is_neglect or deviation.is_harmless):
                self.result.leads.append(Lead(guard, theme, cluster.setup, len(cluster.record.requests)))

    def add_run(self, run: FinishedRun) -> None:
        """Collect the failures of a fully checked run, and include the run in the batch's statistics."""
        self.totals.runs += 1
        self.totals.cluster_sizes.add(len(run.record.setup.members))
        self.totals.abandoned_runs += bool(run.record.abandoned_because)
        self.totals.statistics += statistics_of(run.record)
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
            if self.batch.limits.fail_fast:
                stalls, self.result.suspected_stalls = self.result.suspected_stalls, []
                self.confirm_stalls(stalls)
        elif run.cluster.checker.validator.only_safety:
            repeated = replay(self.adapter, run.schedule)
            self.add(repeated if violation_symptom(repeated) == symptom else run)
        else:
            self.add(run)

    def confirm_stalls(self, stalls: Iterable[SuspectedStall]) -> None:
        """Replay suspected stalls with a long liveness test, until one of them turns out to be a new violation."""
        for stall in stalls:
            if self.has_violation or self.totals.is_silent:
                return
            self.found_by = stall.found_by
            try:
                open_condition = confirm_stall(self.adapter, stall, self.add)
            except OutOfTimeError:
                open_condition = f"a cluster may have stalled in {stall.found_by}, but no time was left to confirm that"
            if open_condition:
                self.totals.open_conditions.setdefault("stall", open_condition)

    def add(self, run: FinishedRun, is_confirmed: bool = True) -> None:
        """Add a run to the batch's totals, and keep those of its failures that the user's baseline does not cover.

        A slow but correct library can fail a short liveness test. After such a test, pass `is_confirmed=False`, so that
        a stall is queued for a longer test instead of being reported.
        """
        self._add_steps(run)
        self._follow_waived_violation(run)
        unsafe: set[str] = set()
        for failure in failures_in(run):
            symptom = failure.symptom
            if known := failure.pattern.find_match(self.batch.knowledge.known):
                self.totals.matches[known] += 1
                self.totals.shortened_runs += symptom.kind in ("safety", "panic")
                self._keep_for_recheck(failure, known)
                continue
            if symptom.deviation:
                self._prepare_escalation(failure, unsafe)
                if failure.is_waived or is_accepted(symptom.deviation, self.batch.knowledge.accepted):
                    continue
            self._add_new(failure, is_confirmed or symptom.kind != "stall")

    def _follow_waived_violation(self, run: FinishedRun) -> None:
        """Test liveness from the event that has violated a waived property, which often lets clients see the harm.

        Without the waiver, the run would be a finding, so this test does not wait for a share of the budget.
        """
        validator = run.cluster.checker.validator
        if validator.waived_violation is None or run.record.violation or self.has_violation:
            return
        steps = accumulate(len(executed.steps) for executed in (run.record.start, *run.record.executed))
        length = next(length for length, total in enumerate(steps) if total >= validator.waived_step)
        start = Schedule(run.record.setup, tuple(run.record.events[:length]), ())
        self.totals.liveness_tests += 1
        continued = replay(self.adapter, start, patience=1, tests_leader=False)
        if continued.record.violation:
            self.confirm_and_add(continued)

    def add_with_rechecks(self, run: FinishedRun) -> None:
        """Collect any new failures from the replay of a bug that was saved earlier.

        A known bug can hide a new one, so simplified versions of the run are checked too. Unlike `add`, this method
        does not count the replay as another occurrence of the known bug.
        """
        self._add_steps(run)
        for failure in new_failures_in(run, self.batch.knowledge.accepted, self.batch.knowledge.known):
            self._add_new(failure, is_confirmed=True)

    def _add_new(self, failure: ObservedFailure, is_confirmed: bool) -> None:
        symptom, pattern = failure.symptom, failure.pattern
        self.has_violation |= is_confirmed and symptom.kind in VIOLATIONS
        self.totals.is_silent |= symptom.requirement == TIMELY_RESPONSES
        if symptom.deviation:
            self.totals.new_deviations.add(symptom.requirement)
        if symptom.kind == "safety":
            self.harmful_guards |= pattern.guards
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

        `unsafe` collects the names of this run's deviations that may endanger safety, and is updated here.
        """
        cluster, requirement = failure.run.cluster, failure.symptom.requirement
        self._escalated[failure.symptom] += 1
        if self._escalated[failure.symptom] <= MAX_LIVENESS_TESTS_PER_DEVIATION:
            self.after_deviations += liveness_tests_after(cluster, failure.length, requirement)
        example = self.totals.examples[requirement]
        may_harm = not (example.is_harmless or example.is_neglect)
        if example.is_unsafe or (may_harm and (failure.is_waived or self.is_new(failure))):
            unsafe.add(requirement)
            for symptom, length in deviation_symptoms(cluster.record):
                if symptom == failure.symptom:
                    self.add_unsafe_start(requirement, unsafe, cluster, length)

    def _add_steps(self, run: FinishedRun) -> None:
        cluster = run.cluster
        totals = self.totals
        totals.unsupported |= cluster.support.unsupported
        totals.observed |= observed_in(cluster.record)
        totals.inputs.update(count_inputs(cluster.record))
        totals.examples = cluster.checker.deviations | totals.examples
        totals.duties.update(cluster.record.duty_counts)
        totals.promises |= cluster.support.promises
        totals.steps += cluster.checker.validator.checked
        totals.queue_steps += cluster.checker.validator.queue_steps
        totals.deviations.update(filter(None, (symptom.deviation for symptom, _ in deviation_symptoms(cluster.record))))
        self._note_unpromised(cluster)

    def _note_unpromised(self, cluster: AdapterCluster) -> None:
        """Queue a liveness test from the point at which a server omitted an optional action, such as granting a vote.

        An action (a duty) is optional unless the adapter declares that the library performs it. Omitting it is then no
        bug in itself, but may leave the cluster stuck. Only the first omission of each kind is tested.
        """
        for neglect in cluster.record.neglects:
            name = neglect.duty.name
            if not neglect.is_promised and neglect.duty in LIVENESS_DUTIES and name not in self.after_notes:
                self.after_notes[name] = liveness_tests_after(cluster, neglect.position + 1, name)

    def add_unsafe_start(self, guard: str, unsafe: set[str], cluster: AdapterCluster, length: int) -> None:
        """Remember the first `length` events of a run as a starting point in the search for a safety violation.

        In the last of these events, a server has broken `guard`, a precondition that Raft's safety relies on. The
        events are not kept if we have a simpler starting point, or if they would probably lead to a known violation.
        """
        deviating = [cluster.record.start, *cluster.record.executed][length]
        key = (guard, deviating.event.server, deviating.steps[-1].state.configuration)
        rank = (len(unsafe), length)  # another unsafe deviation would compete for the first violation
        if key in self.unsafe_starts and self.unsafe_starts[key][0] <= rank:
            return
        needs = ingredients_of(cluster.setup, cluster.record.executed[:length])
        patterns = (*self.batch.knowledge.known, *self.batch.knowledge.shrunk)
        caused = (known for known in patterns if known.symptom.kind == "safety" and guard in known.cause)
        if not any(known.needs <= needs and known.cause <= unsafe for known in caused):
            self.unsafe_starts[key] = rank, Schedule(cluster.setup, tuple(cluster.record.events[:length]))


def liveness_tests_after(cluster: AdapterCluster, length: int, requirement: str) -> list[Schedule]:
    """Return up to three schedules that test whether a deviation from the specification can leave the cluster stuck.

    The first replays the run up to the deviation (`length` events), and tests liveness with all servers up.

    If the deviation is an omission, such as a vote that was not granted, other servers could make up for it. So the
    other two schedules keep only a minimal quorum alive, including the offending server. One tests liveness from just
    after the omission, and one from just before it.
    """
    events = tuple(cluster.record.events[:length])
    schedules = [Schedule(cluster.setup, events, ())]
    for neglect in cluster.record.neglects:
        if (neglect.position + 1, neglect.duty.name) == (length, requirement):
            needed = {neglect.event.server, neglect.peer or neglect.event.server}
            quorum = next(live_sets(cluster.record, needed.issubset), frozenset(cluster.servers))
            down = tuple(server for server in cluster.servers if server not in quorum)
            schedules += [Schedule(cluster.setup, events[:end], down) for end in (length, length - 1)]
    return list(dict.fromkeys(schedules))[:3]
