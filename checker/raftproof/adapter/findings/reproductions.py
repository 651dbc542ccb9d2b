"""Turn a failed run into a *reproduction*: a short schedule that has been replayed, with an explanation."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import PurePath

from raftproof.adapter.cluster import AdapterCluster, Checks
from raftproof.adapter.duties.catalogue import DUTIES
from raftproof.adapter.findings.baseline import deviation_kind
from raftproof.adapter.findings.causes import causes_of
from raftproof.adapter.findings.patterns import FaultPattern, circumstances_of, pattern_of, repeating_types
from raftproof.adapter.findings.saved import Mark, SavedSchedule, saved_schedule
from raftproof.adapter.findings.story import StoryStep, story_of
from raftproof.adapter.protocol import Adapter, StackFrame
from raftproof.adapter.recovery import FULL_PATIENCE, GOALS_OF_A_LEADER, Standstill
from raftproof.adapter.replay import END_OF_RUN, FinishedRun, Schedule, replay
from raftproof.adapter.shrinking import shrunk, without_clocks
from raftproof.findings.budget import LimitReachedError
from raftproof.findings.causes import DeviatingStep, may_affect
from raftproof.findings.merging import Finding
from raftproof.findings.symptoms import TIMELY_RESPONSES, VALID_RESPONSES, Symptom, without_values
from raftproof.judgement import Deviation, Violation, unmet_requirement
from raftspec import properties

MAX_DETAIL_CHARACTERS = 200

MAX_READABLE_EVENTS = 40

TURNING_POINT = Mark("This step triggers the stall", "if the faults end before this step, the cluster does not stall")


@dataclass(frozen=True)
class Reproduction:
    """A schedule that shows a fault. All step numbers are positions in `saved.steps`, counted from 1.

    Attributes:
        violation: The violated property; for a deviation, the false guard.
        causes: The deviations that a safety violation depends on, or the neglected duty that explains a standstill.
            For all faults but safety violations, also the earlier deviations that are only suspects.
        needs: The unusual circumstances of the schedule, such as "a restart".
        saved: The schedule and its steps. For a standstill, the steps include the recovery.
        repeating: The types of the messages that repeat in a standstill.
        found_by: The part of the suite.
        original_length: The number of events before shrinking; None if it was not shrunk.
        is_repeated: False if the same requests did not show the fault again.
        unmet_goal: For a liveness violation, what failed to happen, such as "server 2 does not catch up".
        turning_point: For a liveness violation, the step after which the cluster no longer recovers, if it is known.
        has_ticks: Whether the library's own timers ran. Otherwise, a liveness violation rests on the judge's timers.
        promises: The duties that were promised for the run.
        traceback: For a failure, the calls that led to it, the outermost first.
        suspects: The guards of its `pattern`.
    """

    symptom: Symptom
    violation: Violation
    causes: tuple[DeviatingStep, ...]
    needs: tuple[str, ...]
    saved: SavedSchedule
    repeating: frozenset[str]
    found_by: str
    original_length: int | None = None
    is_repeated: bool = True
    unmet_goal: str = ""
    turning_point: int | None = None
    traceback: tuple[StackFrame, ...] = ()
    suspects: frozenset[str] = frozenset()
    has_ticks: bool = False
    promises: frozenset[str] = frozenset()

    def server_of(self, step: int) -> str:
        return self.saved.steps[step - 1].server

    @property
    def title(self) -> str:
        """The symptom in a few words. That of a failure names its line."""
        if not self.traceback:
            return Finding(self).title
        innermost = self.traceback[-1]
        caller = next((frame for frame in reversed(self.traceback) if not frame.in_adapter), None)
        if caller is innermost:
            return f"the library fails at {innermost.place}"
        called = f", called by the library at {caller.place}" if caller else ""
        return f"the adapter fails at {innermost.place}{called}"

    @property
    def length(self) -> int:
        return len(self.saved.events)

    @property
    def guards(self) -> frozenset[str]:
        return frozenset(cause.deviation.guard for cause in self.causes)

    @property
    def pattern(self) -> FaultPattern:
        return FaultPattern(self.symptom, self.suspects, frozenset(self.needs), self.repeating)


def violation_symptom(run: FinishedRun) -> Symptom | None:
    violation = run.cluster.violation
    if violation is None:
        return None
    if run.standstill is not None:
        return Symptom("standstill", violation.rule, run.standstill.goal)
    if violation.rule in (VALID_RESPONSES, TIMELY_RESPONSES):
        return Symptom("adapter", violation.rule)
    if violation.rule == properties.NO_PANIC.name:
        places = [f"in {frame.function or PurePath(frame.file).name}" for frame in run.cluster.traceback[-1:]]
        return Symptom(
            "panic", violation.rule, " ".join([without_values(violation.reason)[:MAX_DETAIL_CHARACTERS], *places])
        )
    return Symptom("safety", violation.rule)


def deviation_symptoms(cluster: AdapterCluster) -> Iterator[tuple[Symptom, int]]:
    """Yield each deviation of a run, with the number of events up to it."""
    run = [cluster.start, *cluster.executed] if cluster.validator.deviations or cluster.duties.neglects else []
    for request, executed in enumerate(run):
        for deviation in executed.deviations:
            yield Symptom("deviation", deviation.guard, deviation=deviation_kind(deviation.guard, executed)), request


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
    max_requests_if_long: int = 0,
) -> Reproduction:
    """Shrink the schedule of a reproduction, and repeat the result with all checks.

    A shorter schedule often shows a more frequent bug with the same symptom. So if no `known` pattern explains the
    original schedule, then none explains the result either.

    While the schedule is too long to read, the limit is `max_requests_if_long`, if that is higher.
    """
    symptom = found.symptom
    if symptom.rule == TIMELY_RESPONSES:  # each attempt would wait as long
        return found
    start = found.saved.schedule
    # Most faults do not depend on time, and their schedules are far shorter without it.
    if start.setup.options.ticks or any(event.do == "tick" for event in start.events):
        with suppress(*END_OF_RUN):
            untimed = without_clocks(start, replay(adapter, start._replace(down=None), "properties").cluster.executed)
            start = schedule_showing(replay(adapter, untimed), symptom) or start
    avoided = [] if found.pattern.is_explained_by(known) else [other for other in known if other.symptom == symptom]
    # A short recovery fails sooner. But a library may only be slow, so the result must be confirmed.
    for patience in (1, FULL_PATIENCE) if symptom.kind == "standstill" else (1,):
        attempts = ShrinkAttempts(
            adapter, symptom, patience, max_requests, must_stop, avoided, max_requests_if_long, len(start.events)
        )
        with suppress(*END_OF_RUN):
            repeated = replay(adapter, shrunk(start, attempts))
            if schedule_showing(repeated, symptom):
                result = reproduction_of(repeated, symptom, found.found_by, find_turning_point(repeated))
                return replace(result, original_length=found.length)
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
    max_requests_if_long: int = 0
    shortest: int = 0
    requests: int = 0

    def __call__(self, schedule: Schedule) -> Schedule | None:
        is_extended = self.shortest > MAX_READABLE_EVENTS and self.requests < self.max_requests_if_long
        if (self.requests >= self.max_requests and not is_extended) or self.must_stop():
            raise LimitReachedError
        try:
            is_guard = self.symptom.deviation and self.symptom.rule not in DUTIES
            needs_guards = is_guard or any(pattern.guards for pattern in self.avoided)
            checks: Checks = "specification" if needs_guards else "properties"
            run = replay(
                self.adapter, schedule, checks, self.patience, tests_leader=self.symptom.detail in GOALS_OF_A_LEADER
            )
        except END_OF_RUN:  # the adapter may not support a smaller cluster
            self.requests += 1
            return None
        self.requests += len(run.cluster.requests)
        if run.cluster.violation is not None and run.cluster.violation.rule == TIMELY_RESPONSES:
            raise LimitReachedError
        if self.avoided and pattern_of(run, self.symptom).is_explained_by(self.avoided):
            return None
        if showing := schedule_showing(run, self.symptom):
            self.shortest = min(self.shortest, len(showing.events))
        return showing


def find_turning_point(run: FinishedRun) -> int | None:
    """Return the number of the request that makes a cluster stall, by replaying the prefixes of its schedule.

    Returns None if the run has no standstill, or if the cluster stalls without any request.
    """
    schedule = run.schedule

    def stalls(length: int) -> bool:
        prefix = schedule._replace(events=schedule.events[:length])
        return replay(run.cluster.adapter, prefix).cluster.violation is not None

    recovering, stalling = 0, len(schedule.events)
    with suppress(*END_OF_RUN):
        if run.standstill is not None and stalling and not stalls(0):
            length = stalling - 1  # in a shrunk schedule, it is nearly always the last request
            while recovering < length:
                recovering, stalling = (recovering, length) if stalls(length) else (length, stalling)
                length = (recovering + stalling) // 2
            return stalling
    return None


def reproduction_of(
    run: FinishedRun, symptom: Symptom, found_by: str, turning_request: int | None = None
) -> Reproduction:
    """Describe a run up to a symptom. `turning_request` is the result of `find_turning_point`."""
    cluster = run.cluster
    if symptom.kind == "deviation":
        run = FinishedRun(cluster)
        end = next(end for found, end in deviation_symptoms(cluster) if found == symptom)
    else:
        end = run.standstill.loop.stop if run.standstill else len(cluster.executed)
    story = story_of(cluster, end, run.standstill)
    if symptom.kind == "deviation":  # the request may have further steps
        last = next(step for step in reversed(story) if symptom.rule in (each.guard for each in step.deviations))
        story = story[: story.index(last) + 1]
        violation = next(each.first for each in last.deviations if each.guard == symptom.rule)
    else:
        assert cluster.violation is not None
        violation = cluster.violation
    standstill = run.standstill
    is_safety = symptom.kind == "safety"
    causes = causes_of(symptom.rule, story, cluster.can) if is_safety else suspects_in(story, symptom, standstill)
    marks = marks_in(story, symptom, causes)
    turning_point = None
    if turning_request:  # after idle ticks, the next step shows their effect
        turning_point = next((step.number for step in story if step.request >= turning_request), None)
        marks[turning_point or 0].append(TURNING_POINT)
    return Reproduction(
        symptom,
        violation if standstill else replace(violation, where=f"step {story[-1].number:,}"),
        causes,
        tuple(sorted(circumstances_of(cluster.setup, cluster.executed[: standstill.start if standstill else end]))),
        saved_schedule(run, end, violation, story, marks),
        repeating_types(run),
        found_by,
        unmet_goal=standstill.unmet_goal if standstill else "",
        turning_point=turning_point,
        traceback=cluster.traceback if symptom.kind == "panic" else (),
        suspects=pattern_of(run, symptom).guards,
        has_ticks=cluster.has_ticks,
        promises=cluster.promises,
    )


def suspects_in(
    story: Sequence[StoryStep], symptom: Symptom, standstill: Standstill | None
) -> tuple[DeviatingStep, ...]:
    """Return the first step with each deviation that may explain a fault other than a safety violation."""
    neglect = standstill.cause if standstill else None

    def is_suspect(step: StoryStep, deviation: Deviation) -> bool:
        if not may_affect(deviation, symptom.rule):
            return False
        if symptom.kind == "deviation":
            return step is story[-1] or (deviation.is_unsafe and step.server == story[-1].server)
        if deviation.is_neglect:
            return neglect is not None and (neglect.duty.name, neglect.position + 1) == (deviation.guard, step.request)
        if standstill:  # even a step that is harmless for safety can keep a cluster from recovering
            return step.request > standstill.start and neglect is None
        return symptom.kind != "adapter" and deviation.is_unsafe

    first: dict[str, DeviatingStep] = {}
    for step in story:
        for deviation in step.deviations:
            if is_suspect(step, deviation) and (deviation.guard not in first or deviation.guard == symptom.rule):
                first[deviation.guard] = DeviatingStep(step.number, deviation)
    if neglect and neglect.duty.name not in first:  # it fell due only after the steps that are shown
        reason = Violation("", "", neglect.duty.name, str(neglect))
        first[neglect.duty.name] = DeviatingStep(0, Deviation(reason, neglect.duty.name, False, is_neglect=True))
    return tuple(first.values())


def marks_in(story: Sequence[StoryStep], symptom: Symptom, causes: Sequence[DeviatingStep]) -> dict[int, list[Mark]]:
    """Mark the causes, the false guards of a violating step, and the first step with each other unsafe deviation."""
    marks: dict[int, list[Mark]] = defaultdict(list)
    caused_by = {cause.deviation.guard for cause in causes}
    marked: set[str] = set()
    for step in story:
        is_last = step is story[-1] and symptom.kind == "safety"
        others = []
        for deviation in step.deviations:
            guard = deviation.guard
            if DeviatingStep(step.number, deviation) in causes or (is_last and guard in caused_by):
                title = (
                    f"This step neglects the duty {guard}" if deviation.is_neglect else f"Raft forbids this ({guard})"
                )
                marks[step.number].append(Mark(title, explanation_of(deviation)))
            elif not deviation.is_neglect and (is_last or (deviation.is_unsafe and guard not in marked)):
                others.append(deviation)
            marked.add(guard)
        if others:
            title = f"This step also deviates ({', '.join(deviation.guard for deviation in others)})"
            marks[step.number].append(Mark(title, "; ".join(map(explanation_of, others))))
    return marks


def explanation_of(deviation: Deviation) -> str:
    return unmet_requirement(deviation.first) or deviation.first.reason
