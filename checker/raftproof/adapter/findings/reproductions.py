"""Turn a failed run into a *reproduction*: a short schedule that has been replayed, with an explanation."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from raftproof.adapter.cluster import AdapterCluster, Executed
from raftproof.adapter.descriptions import EVENT_WORDS, describe_input, describe_result, entries_text
from raftproof.adapter.duties.catalogue import DUTIES
from raftproof.adapter.findings.baseline import deviation_kind
from raftproof.adapter.findings.causes import causes_of, circumstances_of, deviating_steps
from raftproof.adapter.findings.saved import FailedRequest, SavedSchedule, saved_schedule
from raftproof.adapter.protocol import Adapter
from raftproof.adapter.recovery import FULL_PATIENCE
from raftproof.adapter.replay import END_OF_RUN, FinishedRun, Schedule, replay
from raftproof.adapter.shrinking import shrunk, without_clocks
from raftproof.findings.budget import LimitReachedError
from raftproof.findings.causes import DeviatingStep
from raftproof.findings.symptoms import TIMELY_RESPONSES, VALID_RESPONSES, Symptom, without_values
from raftproof.judgement import Violation
from raftspec import properties

MAX_DETAIL_CHARACTERS = 200
OPTION_WEIGHT = 3

OUTDATED = "messages of an older term"
"""If these repeat in a standstill, its cause is that a server does not learn of a newer term."""


class FaultPattern(NamedTuple):
    """The ingredients of a violation, which tell a new bug from another run into a known one.

    A shrunk schedule has only ingredients that it needs. So a run that lacks one of them probably shows another bug.
    The fields are those of `Reproduction`.
    """

    symptom: Symptom
    guards: frozenset[str]
    needs: frozenset[str]
    repeating: frozenset[str]

    def is_explained_by(self, known: Iterable["FaultPattern"]) -> bool:
        """Return whether this violation has the symptom and all ingredients of a known, shrunk one."""
        return any(
            other.symptom == self.symptom
            and other.needs <= self.needs
            and other.repeating <= self.repeating
            and (OUTDATED in other.repeating) == (OUTDATED in self.repeating)
            and (other.guards <= self.guards or self.symptom.kind == "standstill")
            for other in known
        )

    def likeness_to(self, known: Iterable["FaultPattern"]) -> float:
        """Return the largest share of a known violation's ingredients that this one has, if its symptom is the same."""

        def weight(needs: Iterable[str]) -> int:  # few runs have a given option, so it says more about the bug
            return sum(OPTION_WEIGHT if name.startswith("the option") else 1 for name in needs)

        alike = (other for other in known if other.symptom == self.symptom and other.needs)
        return max((weight(other.needs & self.needs) / weight(other.needs) for other in alike), default=0)


@dataclass(frozen=True)
class Reproduction:
    """A schedule that shows a fault.

    Attributes:
        violation: The violated property; for a deviation, the false guard.
        causes: The deviations that a safety violation needs. For other faults, the unsafe ones before it, which may
            have nothing to do with it; for a deviation, also those of its step; for a standstill, also the neglected
            duty that explains it.
        needs: The unusual circumstances of the schedule, such as "a restart".
        requests: Each request and its result in words. For a standstill, those of the recovery are included.
        recovery: The positions among `requests` of the recovery's first request, and of the first that repeats.
        repeating: The types of the messages that repeat in a standstill.
        end: The state of each server after them, in words.
        found_by: The part of the suite.
        original_length: The number of events before shrinking; None if it was not shrunk.
        is_repeated: False if the same requests did not show the fault again.
        unmet_goal: For a liveness violation, what failed to happen, such as "server 2 does not catch up".
        idle_ticks: The position among `requests` and the server of each tick without a visible effect.
    """

    symptom: Symptom
    violation: Violation
    causes: tuple[DeviatingStep, ...]
    needs: tuple[str, ...]
    saved: SavedSchedule
    requests: tuple[str, ...]
    recovery: tuple[int, int] | None
    repeating: frozenset[str]
    end: tuple[str, ...]
    found_by: str
    original_length: int | None = None
    is_repeated: bool = True
    unmet_goal: str = ""
    idle_ticks: tuple[tuple[int, str], ...] = ()

    def server_of(self, request: int) -> str:
        """Return the server that handles the request with this number, from 1. Each text begins with its server."""
        return self.requests[request - 1].partition(" ")[0]

    @property
    def length(self) -> int:
        return len(self.saved.events)

    @property
    def guards(self) -> frozenset[str]:
        return frozenset(cause.deviation.guard for cause in self.causes)

    @property
    def pattern(self) -> FaultPattern:
        return FaultPattern(self.symptom, self.guards, frozenset(self.needs), self.repeating)


def pattern_of(run: FinishedRun, symptom: Symptom) -> FaultPattern:
    """Return the pattern of the violation that ends a run. This is much faster than `reproduction_of`."""
    cluster, standstill = run
    guards = frozenset(cause.deviation.guard for cause in causes_of(symptom.rule, [cluster.start, *cluster.executed]))
    needs = circumstances_of(cluster.setup, cluster.executed[: standstill.start if standstill else None])
    return FaultPattern(symptom, guards, needs, repeating_types(run))


def violation_symptom(run: FinishedRun) -> Symptom | None:
    violation = run.cluster.violation
    if violation is None:
        return None
    if run.standstill is not None:
        return Symptom("standstill", violation.rule, run.standstill.goal)
    if violation.rule in (VALID_RESPONSES, TIMELY_RESPONSES):
        return Symptom("adapter", violation.rule)
    if violation.rule == properties.NO_PANIC.name:
        return Symptom("panic", violation.rule, without_values(violation.reason)[:MAX_DETAIL_CHARACTERS])
    return Symptom("safety", violation.rule)


def deviation_symptoms(cluster: AdapterCluster) -> Iterator[tuple[Symptom, int]]:
    """Yield each deviation of a run, with the number of events up to it."""
    run = [cluster.start, *cluster.executed] if cluster.validator.deviations or cluster.duties.neglects else []
    for request, deviation in deviating_steps(run):
        kind = deviation_kind(deviation.guard, run[request])
        yield Symptom("deviation", deviation.guard, deviation=kind), request


def schedule_showing(run: FinishedRun, symptom: Symptom) -> Schedule | None:
    """Return the schedule of a run up to a symptom; None if it has none such."""
    if symptom.kind != "deviation":
        return run.schedule if violation_symptom(run) == symptom else None
    end = next((end for found, end in deviation_symptoms(run.cluster) if found == symptom), None)
    return None if end is None else Schedule(run.cluster.setup, tuple(run.cluster.events[:end]))


def shrunk_reproduction(
    adapter: Adapter,
    found: Reproduction,
    max_requests: int,
    must_stop: Callable[[], bool],
    known: Collection[FaultPattern] = (),
) -> Reproduction:
    """Shrink the schedule of a reproduction, and repeat the result with all checks.

    A shorter schedule often shows a more frequent bug with the same symptom. So if no `known` pattern explains the
    original schedule, then none explains the result either.
    """
    symptom = found.symptom
    if symptom.rule == TIMELY_RESPONSES:  # each attempt would wait as long
        return found
    start = found.saved.schedule
    if start.setup.options.ticks:  # most faults do not depend on time, and their schedules are far shorter without it
        with suppress(*END_OF_RUN):
            untimed = without_clocks(start, replay(adapter, start._replace(down=None), "properties").cluster.executed)
            start = schedule_showing(replay(adapter, untimed), symptom) or start
    avoided = [] if found.pattern.is_explained_by(known) else [other for other in known if other.symptom == symptom]
    # A short recovery fails sooner. But a library may only be slow, so the result must be confirmed.
    for patience in (1, FULL_PATIENCE) if symptom.kind == "standstill" else (1,):
        attempts = ShrinkAttempts(adapter, symptom, patience, max_requests, must_stop, avoided)
        with suppress(*END_OF_RUN):
            repeated = replay(adapter, shrunk(start, attempts))
            if schedule_showing(repeated, symptom):
                return replace(reproduction_of(repeated, symptom, found.found_by), original_length=found.length)
    return replace(found, is_repeated=False)


@dataclass
class ShrinkAttempts:
    """Replays the candidates of a shrinker. They are compared with the specification only if their guards matter."""

    adapter: Adapter
    symptom: Symptom
    patience: int
    max_requests: int
    must_stop: Callable[[], bool]
    avoided: Collection[FaultPattern] = ()
    requests: int = 0

    def __call__(self, schedule: Schedule) -> Schedule | None:
        if self.requests >= self.max_requests or self.must_stop():
            raise LimitReachedError
        try:
            is_guard = self.symptom.deviation and self.symptom.rule not in DUTIES
            needs_guards = is_guard or any(pattern.guards for pattern in self.avoided)
            run = replay(self.adapter, schedule, "specification" if needs_guards else "properties", self.patience)
        except END_OF_RUN:  # the adapter may not support a smaller cluster
            self.requests += 1
            return None
        self.requests += len(run.cluster.requests)
        if run.cluster.violation is not None and run.cluster.violation.rule == TIMELY_RESPONSES:
            raise LimitReachedError
        if self.avoided and pattern_of(run, self.symptom).is_explained_by(self.avoided):
            return None
        return schedule_showing(run, self.symptom)


def reproduction_of(run: FinishedRun, symptom: Symptom, found_by: str) -> Reproduction:
    """Describe a run up to a symptom."""
    cluster, standstill = run
    if symptom.kind == "deviation":
        standstill = None
        end = next(end for found, end in deviation_symptoms(cluster) if found == symptom)
    else:
        end = standstill.loop.stop if standstill else len(cluster.executed)
    shown = cluster.executed[:end]
    before_recovery = shown[: standstill.start] if standstill else shown
    failed = None
    if symptom.kind == "deviation":
        steps = deviating_steps([cluster.start, *shown])
        own = next(step for step in reversed(steps) if step.deviation.guard == symptom.rule)
        violation = own.deviation.first
        causes = tuple(step for step in steps if step.request == own.request or step.deviation.is_unsafe)
    else:
        assert cluster.violation is not None
        violation = cluster.violation
        causes = () if symptom.kind == "adapter" else causes_of(symptom.rule, [cluster.start, *shown])
        if standstill and (neglect := standstill.cause):
            causes += (DeviatingStep(neglect.position + 1, cluster.deviation_of(neglect)),)
    # A server often neglects a duty by doing nothing, and then the adapter reports no step.
    if symptom.kind in ("panic", "adapter") or (symptom.rule in DUTIES and not shown[-1].steps):
        last = shown[-1]
        input = describe_input(last.event, last.message)
        failed = FailedRequest(last.event.server, input, last.message.id if last.message else None)
    needs = circumstances_of(cluster.setup, before_recovery)
    return Reproduction(
        symptom,
        violation,
        causes,
        tuple(sorted(needs)),
        saved_schedule(FinishedRun(cluster, standstill), end, violation, failed),
        tuple(map(request_in_words, shown)),
        standstill and (standstill.start, standstill.loop.start),
        repeating_types(FinishedRun(cluster, standstill)),
        tuple(map(partial(server_in_words, cluster, shown), cluster.servers)),
        found_by,
        unmet_goal=standstill.unmet_goal if standstill else "",
        idle_ticks=tuple(
            (position, executed.event.server)
            for position, executed in enumerate(shown[:-1] if failed else shown)
            if executed.event.do == "tick" and not executed.steps
        ),
    )


def repeating_types(run: FinishedRun) -> frozenset[str]:
    loop = [run.cluster.executed[position] for position in (run.standstill.loop if run.standstill else ())]
    delivered = [(executed.message, executed.before.term) for executed in loop if executed.message]
    outdated = [OUTDATED] if any(0 < message.term < term for message, term in delivered) else []
    return frozenset(filter(None, (executed.event.message_type for executed in loop))).union(outdated)


def request_in_words(executed: Executed) -> str:
    befores = [executed.before, *(step.state for step in executed.steps)]
    results = filter(None, map(describe_result, executed.steps, befores))
    timer = f" and {EVENT_WORDS[executed.fired_timer]}" if executed.fired_timer else ""
    input = describe_input(executed.event, executed.message, peer_prefix="server ")
    return " -> ".join([f"{executed.event.server} {input}{timer}", *results])


def server_in_words(cluster: AdapterCluster, shown: Sequence[Executed], server: str) -> str:
    """Return the state of a server after the shown events. In a standstill, the cluster has gone on."""
    later = [executed for executed in cluster.executed[len(shown) :] if executed.event.server == server]
    state = later[0].before if later else cluster.states[server]
    role = "crashed" if server in cluster.crashed else state.role
    log = list(cluster.logs[server])
    if any(step.log and step.log.keep < state.last for executed in later for step in executed.steps):
        changes = (step.log for executed in (cluster.start, *shown) for step in executed.steps if step.server == server)
        for change in filter(None, changes):  # restore the entries that were overwritten later
            log[change.keep :] = change.entries
    return f"{server}: {role}, term {state.term}, commit {state.commit}, log {entries_text(log[: state.last])}"
