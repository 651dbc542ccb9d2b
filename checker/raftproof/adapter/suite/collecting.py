"""Count the runs of a batch, and keep the shortest run for each fault."""

import time
from collections.abc import Callable, Hashable, Mapping
from typing import Any

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.coverage.inputs import count_inputs
from raftproof.adapter.duties.catalogue import DUTIES
from raftproof.adapter.findings.baseline import is_accepted
from raftproof.adapter.findings.patterns import circumstances_of, pattern_of
from raftproof.adapter.findings.reproductions import deviation_symptoms, reproduction_of, violation_symptom
from raftproof.adapter.protocol import Adapter
from raftproof.adapter.recovery import FULL_PATIENCE, live_sets
from raftproof.adapter.recovery.neglects import DUTIES_OF_A_RECOVERY
from raftproof.adapter.replay import FinishedRun, Schedule, replay
from raftproof.adapter.suite.activity import statistics_of
from raftproof.adapter.suite.results import BatchResult, SuiteBatch
from raftproof.engine.simulation.scheduler import Rng
from raftproof.findings.symptoms import TIMELY_RESPONSES, VIOLATIONS, Symptom
from raftproof.oracle.trace.validator import TraceValidator

MAX_RECOVERIES_AFTER_DEVIATION = 3
"""For each kind of deviation in a batch: a step that is harmless for safety may still stop a server."""

SECOND_LOOK_CHANCE = 0.05
"""The chance to confirm a standstill that looks known. A long run may have a known bug's ingredients by coincidence."""

REQUESTS_PER_PROGRESS = 500

MAX_SHRUNK_ALIKE = 2
"""The most runs with one signature that are shrunk."""


class CountingAdapter:
    """Counts the requests to another adapter in a batch's result."""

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
    """The state that all runs of a batch share.

    Attributes:
        patience: The patience of recoveries. One that fails is long, so once a standstill is known, only a standstill
            that looks new is repeated with the full patience.
        after_deviations: The recoveries that test whether the deviations so far can stop the cluster.
        after_notes: Likewise, the recoveries for each neglected duty that is not promised.
        unsafe_starts: The simplest schedule and its rank, for each unsafe guard and the members with which it was
            false.
        harmful_guards: The guards that were false in a run with a safety violation.
    """

    def __init__(self, adapter: Adapter, batch: SuiteBatch, while_busy: Callable[[], None] | None = None) -> None:
        self.batch = batch
        self.result = BatchResult(batch.part)
        self.adapter = CountingAdapter(adapter, self.result, while_busy)
        self.rng = Rng(batch.seed)
        self._known = batch.knowledge.patterns
        self.patience = 1 if any(known.symptom.kind == "standstill" for known in self._known) else FULL_PATIENCE
        self.after_deviations: list[Schedule] = []
        self.unsafe_starts: dict[tuple[str, str, Hashable], tuple[tuple[int, int], Schedule]] = {}
        self.harmful_guards: set[str] = set()
        self.after_notes: dict[str, list[Schedule]] = {}
        self.has_violation = False
        self._faults: dict[Hashable, tuple[int, FinishedRun, Symptom]] = {}
        """For each signature, the shortest run, and the length of its schedule."""

    def is_late(self) -> bool:
        return self.batch.deadline is not None and time.time() > self.batch.deadline

    def may_go_on(self, cost: float) -> bool:
        """Return whether the batch may begin another run, if it may use this many requests in total."""
        is_done = self.result.is_silent or (self.batch.fail_fast and self.has_violation)
        return self.result.cost < cost and not is_done and not self.is_late()

    def describe_faults(self, found_by: str) -> None:
        for signature, (_, run, symptom) in self._faults.items():
            self.result.faults[signature] = reproduction_of(run, symptom, found_by)

    def add_run(self, run: FinishedRun) -> None:
        """Collect a run that was compared with the specification, and count it as one of its part."""
        self.result.runs += 1
        self.result.abandoned_runs += bool(run.cluster.abandoned_because)
        self.result.statistics += statistics_of(run.cluster)
        self.confirm_and_add(run)

    def confirm_and_add(self, run: FinishedRun) -> None:
        """Collect a run that may have taken a shortcut: a short recovery, or no comparison with the specification.

        If such a run ends in a violation that may be new, it is repeated without the shortcut.
        """
        symptom = violation_symptom(run)
        if symptom is None or symptom.kind not in VIOLATIONS:
            self.add(run)
        elif symptom.kind == "standstill" and self.patience < FULL_PATIENCE:
            if pattern_of(run, symptom).is_explained_by(self._known) and not self.rng.chance(SECOND_LOOK_CHANCE):
                self._add_steps(run)
            else:
                self.add(replay(self.adapter, run.schedule))
        elif symptom.kind != "standstill" and not isinstance(run.cluster.validator, TraceValidator):
            repeated = replay(self.adapter, run.schedule)
            self.add(repeated if violation_symptom(repeated) == symptom else run)
        else:
            self.add(run)

    def add(self, run: FinishedRun) -> None:
        """Count the deviations of a run, and keep it if it is the shortest with some fault.

        Runs with the same *signature* probably show the same bug, so only a few of them are shrunk.
        """
        self._add_steps(run)
        if (ending := violation_symptom(run)) is None:
            return
        cluster = run.cluster
        self.has_violation |= ending.kind in VIOLATIONS
        self.result.is_silent |= ending.rule == TIMELY_RESPONSES
        schedule = run.schedule
        pattern = pattern_of(run, ending)
        if ending.kind == "safety":
            self.harmful_guards |= pattern.guards
        last = cluster.executed[-1].event if cluster.executed and not run.standstill else None
        shape = (last and last.do, last and last.message_type, len(cluster.setup.members), bool(schedule.down))
        # A run that all shrunk runs fail to explain needs a signature that none of them had.
        is_known = pattern.is_explained_by(self._known)
        novelty = None if is_known else sum(known.symptom == ending for known in self._known)
        self._keep((ending, shape, pattern.guards, pattern.repeating, novelty), len(schedule.events), run, ending)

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
        self._note_unpromised(cluster)
        unsafe: set[str] = set()
        for symptom, length in deviation_symptoms(cluster):
            assert symptom.deviation is not None
            result.deviations[symptom.deviation] += 1
            if result.deviations[symptom.deviation] <= MAX_RECOVERIES_AFTER_DEVIATION:
                self.after_deviations += recoveries_after(cluster, length, symptom.rule)
            if not is_accepted(symptom.deviation, self.batch.baseline):
                # An option may make a library neglect a duty by design, which must not hide a bug in the same duty.
                has_options = symptom.rule in DUTIES and bool(cluster.setup.options.library)
                self._keep((symptom.rule, has_options), length, run, symptom)
            if result.examples[symptom.rule].is_unsafe:
                unsafe.add(symptom.rule)
                self.add_unsafe_start(symptom.rule, unsafe, cluster, length)

    def _note_unpromised(self, cluster: AdapterCluster) -> None:
        """Keep the first neglect of each duty that is not promised, but that a recovery may need."""
        for neglect in cluster.duties.neglects:
            name = neglect.duty.name
            if not neglect.is_promised and neglect.duty in DUTIES_OF_A_RECOVERY and name not in self.after_notes:
                self.after_notes[name] = recoveries_after(cluster, neglect.position + 1, name)

    def add_unsafe_start(self, guard: str, unsafe: set[str], cluster: AdapterCluster, length: int) -> None:
        """Keep a run up to an unsafe deviation, unless it has all ingredients of a known violation of that guard."""
        if cluster.setup.options.ticks:  # the search fires timers directly, which such a run does not allow
            return
        deviating = [cluster.start, *cluster.executed][length]
        key = (guard, deviating.event.server, deviating.steps[-1].state.configuration)
        rank = (len(unsafe), length)  # another unsafe deviation would compete for the first violation
        if key in self.unsafe_starts and self.unsafe_starts[key][0] <= rank:
            return
        needs = circumstances_of(cluster.setup, cluster.executed[:length])
        caused = (known for known in self._known if known.symptom.kind == "safety" and guard in known.guards)
        if not any(known.needs <= needs and known.guards <= unsafe for known in caused):
            self.unsafe_starts[key] = rank, Schedule(cluster.setup, tuple(cluster.events[:length]))

    def _keep(self, signature: Hashable, length: int, run: FinishedRun, symptom: Symptom) -> None:
        is_new = self.batch.knowledge.shrunk[signature] < MAX_SHRUNK_ALIKE
        if is_new and (signature not in self._faults or length < self._faults[signature][0]):
            self._faults[signature] = (length, run, symptom)


def recoveries_after(cluster: AdapterCluster, length: int, rule: str) -> list[Schedule]:
    """Return the recoveries that test whether a deviation in the first `length` events can stop the cluster.

    Other servers make up for a neglected duty. So its recovery has only a quorum that needs the negligent server, and
    begins also just before the neglect, so that the duty can fall due again.
    """
    events = tuple(cluster.events[:length])
    schedules = [Schedule(cluster.setup, events, ())]
    for neglect in cluster.duties.neglects:
        if (neglect.position + 1, neglect.duty.name) == (length, rule):
            needed = {neglect.event.server, neglect.peer or neglect.event.server}
            quorum = next(live_sets(cluster, needed.issubset), frozenset(cluster.servers))
            down = tuple(server for server in cluster.servers if server not in quorum)
            schedules += [Schedule(cluster.setup, events[:end], down) for end in (length, length - 1)]
    return list(dict.fromkeys(schedules))[:3]
