"""Play one schedule on servers in this process, and find out what is wrong with the run, and what it left untested."""

import re
import threading
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from raftimpl.core.raft import Raft
from raftproof.common.errors import UsageError
from raftproof.common.wording import listed
from raftproof.judging.adapter.baseline.file_format import AcceptedDeviation, entries_for, is_accepted
from raftproof.judging.adapter.capabilities import CAPABILITIES_OF_FEATURE
from raftproof.judging.adapter.duties.timers import time_out
from raftproof.judging.adapter.liveness import NEEDED_REQUESTS
from raftproof.judging.adapter.protocol import AdapterError
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.replay import FinishedRun, replay
from raftproof.judging.adapter.reproductions.reproduction import deviation_symptoms, violation_symptom
from raftproof.judging.adapter.suite.capability_checks import needed_checks, run_capability_checks
from raftproof.judging.adapter.verdict import NO_DATA_RACES, waived_property_caveats
from raftproof.judging.adapter.wrappers import WrappedAdapter
from raftproof.judging.designs import contract_for
from raftproof.judging.findings.symptoms import Symptom
from raftproof.judging.in_process.failures import RunFailure
from raftproof.judging.in_process.mistakes import find_mistakes
from raftproof.judging.in_process.schedules import RandomSchedule, WrittenSchedule
from raftproof.judging.monitors.contract import Contract
from raftproof.kit import Cluster
from raftproof.oracle.errors import InconclusiveError

MIN_EQUAL_ENTRIES = 5
"""How many writes must yield the same data before a test fails. A few equal entries may just be no-ops."""

LAST_CLUSTER: list[Cluster] = []
"""A one-element cache for `cluster_of`. `lru_cache` would refuse a server factory that is not hashable."""

NO_READS = (
    "reads were not tested, so they may be stale: define the methods read and applied, as in "
    "`raftproof docs tutorials/pytest`"
)

NO_TIME_OUT = "late elections were not checked (the duty time-out), because the timers were measured: define timing"

OPTIONAL_FEATURES = {
    "applied": "the state machine (define applied)",
    "compact": "snapshots (define compact)",
    "change": "membership changes (define change)",
}


@dataclass(frozen=True)
class JudgedRun:
    """A finished run, and the deviations that the user accepts."""

    adapter: Cluster
    schedule: RandomSchedule | WrittenSchedule
    run: FinishedRun
    allowed: Sequence[AcceptedDeviation]

    def failure(self) -> RunFailure | None:
        """Return the run's violation, or else its first unsafe deviation or neglected duty, or None."""
        return self._failure_of(self.run)

    def _failure_of(self, run: FinishedRun) -> RunFailure | None:
        return next((RunFailure(self.adapter, run, symptom) for symptom in failures_of(run, self.allowed)), None)

    def deviations(self) -> list[RunFailure]:
        """Return one deviation for each guard. If the run has no `failure`, none of them is unsafe."""
        symptoms = {symptom.requirement: symptom for symptom in symptoms_of(self.run, self.allowed)}
        return [RunFailure(self.adapter, self.run, symptom) for symptom in symptoms.values()]

    def check_features(self) -> RunFailure | None:
        """Return a failure if a feature that the server declares has no effect.

        If the run neglected a duty that belongs to a feature, that feature is tested again in a cluster without faults.
        """
        adapter, cluster = self.run.cluster.adapter, self.run.cluster
        features = needed_checks(cluster.support.can, cluster.record.duty_counts)
        for schedule in run_capability_checks(adapter, cluster.setup, cluster.support.can, features):
            if failure := self._failure_of(replay(adapter, schedule)):
                return failure
        return None

    def open_conditions(self) -> Iterator[str]:
        """Yield the reasons why the run shows nothing, although it has no failure."""
        record = self.run.record
        if record.abandoned_because:
            yield f"the run could not be checked: {record.abandoned_because}"
        for request in NEEDED_REQUESTS:
            if request in record.support.unsupported:
                yield f"the run could not be checked: the server does not support {request!r}"
        if not record.executed:
            yield "the run could not be checked: none of its events was possible"
        # If all entries look alike, an overwritten entry goes unnoticed.
        steps = [step for executed in record.executed if executed.event.do == "propose" for step in executed.steps]
        data = [step.log.entries[-1].data for step in steps if step.log and step.log.entries]
        if len(data) >= MIN_EQUAL_ENTRIES and len(set(data)) == 1:
            yield f"{len(data)} different writes all became entries with the data {data[0]!r}"

    def caveats(self) -> Iterator[str]:
        """Yield what the server gave the run no way to test."""
        support = self.run.record.support
        if "threads" in support.can:
            yield NO_DATA_RACES
        if "read" not in support.can and "reads" not in support.contract.omits:
            yield NO_READS
        if skips_time_out(self.adapter, self.run):
            yield NO_TIME_OUT
        yield from waived_property_caveats(self.run.cluster.checker.deviations.values())
        omitted = {name for feature in support.contract.omits for name in CAPABILITIES_OF_FEATURE.get(feature, ())}
        covered = {*support.can, *omitted, *(["change"] if "change_voters" in support.can else [])}
        if untested := [text for method, text in OPTIONAL_FEATURES.items() if method not in covered]:
            yield f"not tested: {listed(untested)}; see `raftproof docs reference/kits`"
        for request, reason in support.unsupported.items():
            if request in ("propose", "crash"):
                yield f"{request} was not tested: {reason}"

    @property
    def has_committed_write(self) -> bool:
        """Whether an entry with data was committed."""
        return any(entry.data for entry in self.run.record.committed_log)

    @property
    def has_acknowledged_write(self) -> bool:
        """Whether a server has told a client that its write has succeeded."""
        return any(step.acknowledged for step in self.run.record.steps)

    @property
    def skipped_events(self) -> list[int]:
        """The numbers of the events of a script that were not possible."""
        planned = self.schedule.schedule.events if isinstance(self.schedule, WrittenSchedule) else ()
        executed = {event.number for event in self.run.record.events}
        return [event.number for event in planned if event.number not in executed]


def judge_run(
    adapter: Cluster, schedule: RandomSchedule | WrittenSchedule, allow: Collection[str], rules: type[Raft] | None
) -> JudgedRun:
    """Play a schedule, and check every step. `allow` names the deviations and the neglected duties to accept."""
    __tracebackhide__ = True
    allowed = entries_for(allow)
    run = checked_run(adapter, schedule, contract_for(rules))
    if skips_time_out(adapter, run):
        allowed = entries_for([*allow, time_out.name])
    return JudgedRun(adapter, schedule, run, allowed)


def cluster_of(server: Any) -> Cluster:
    """Return the cluster for a server class. The last one is kept, because measuring an event loop's timers is slow."""
    if isinstance(server, Cluster):
        return server
    if isinstance(server, type) and issubclass(server, Raft):
        return ReferenceAdapter(server, server.__name__)
    if not (LAST_CLUSTER and LAST_CLUSTER[0].new_server is server):
        LAST_CLUSTER[:] = [Cluster(getattr(server, "__name__", "your server"), server)]
    return LAST_CLUSTER[0]


def checked_run(adapter: Cluster, schedule: RandomSchedule | WrittenSchedule, contract: Contract) -> FinishedRun:
    """Run a schedule. Raise UsageError if the result would say more about the adapter than about the library."""
    __tracebackhide__ = True
    adapter.error = None
    threads = set(threading.enumerate())
    try:
        run = schedule.run(WrappedAdapter(adapter, contract))
    except AdapterError as error:  # the run could not begin
        raise mistake_of(adapter, str(error)) from None
    except InconclusiveError as error:
        advice = "Leave a dummy entry 0 out of log(), and keep files in self.host.folder, which is new for each run"
        raise UsageError(f"{error}. {advice}") from None
    symptom = violation_symptom(run)
    if symptom and symptom.kind == "adapter" and run.record.violation:
        mistake = mistake_of(adapter, run.record.violation.reason)
        mistake.add_note(f"This happened when {run.record.violation.event}.")
        raise mistake
    if symptom and symptom.kind == "stall" and (real := set(threading.enumerate()) - threads):
        name = min(type(thread).__name__ for thread in real)
        raise UsageError(f"a server has started a real {name}, which is not simulated: expected a ThreadedServer")
    if symptom and symptom.kind != "panic" and adapter._may_have_event_loop:  # a real clock may be to blame
        with adapter._runtime.patches.refusing_originals():
            replay(run.cluster.adapter, run.schedule, "nothing", patience=1)
    return run


def mistake_of(adapter: Cluster, problem: str) -> BaseException:
    """Return the exception to raise for an invalid adapter response, naming the user's faulty method if possible."""
    if "error" in adapter.response and adapter.error is not None:
        return adapter.error
    plain = re.sub(r"invalid response to (\{.*?\}|\w+): |\. The response: .*", "", problem).replace("`$.", "`")
    return next(find_mistakes(adapter.response), UsageError(re.sub(r"steps\[\d+\]\.", "", plain)))


def skips_time_out(adapter: Cluster, run: FinishedRun) -> bool:
    """Return whether the duty `time-out` goes unchecked, because measured timers may lack an election's back-off."""
    return adapter.measured_timing is not None and time_out.name not in run.record.support.own_promises


def failures_of(run: FinishedRun, allowed: Sequence[AcceptedDeviation]) -> Iterator[Symptom]:
    """Yield the symptoms that fail a test: violations, unsafe deviations and neglected duties."""
    for symptom in symptoms_of(run, allowed):
        deviation = run.cluster.checker.deviations[symptom.requirement] if symptom.deviation else None
        if deviation is None or deviation.is_unsafe or deviation.is_neglect:
            yield symptom


def symptoms_of(run: FinishedRun, allowed: Sequence[AcceptedDeviation]) -> Iterator[Symptom]:
    """Yield the run's violation if it has one, and then its deviations that are not allowed, the unsafe ones first."""
    if violation := violation_symptom(run):
        yield violation
    examples = run.cluster.checker.deviations
    deviations = [symptom for symptom, _ in deviation_symptoms(run.record)]
    for symptom in sorted(deviations, key=lambda symptom: not examples[symptom.requirement].is_unsafe):
        if symptom.deviation and not (examples[symptom.requirement].waiver or is_accepted(symptom.deviation, allowed)):
            yield symptom
