"""Turn a failed run into a *reproduction*: a short schedule that has been replayed, with an explanation."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from typing import NamedTuple

import msgspec

from raftproof.common.wording import counted
from raftproof.judging.adapter.checks import Checks
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.liveness import FULL_PATIENCE, GOALS_OF_A_LEADER, Stall
from raftproof.judging.adapter.protocol import Adapter, StackFrame, panic_name
from raftproof.judging.adapter.record import RunRecord
from raftproof.judging.adapter.replay import END_OF_RUN, FinishedRun, Schedule, replay
from raftproof.judging.adapter.reproductions.failure_patterns import (
    FailurePattern,
    deviation_kind,
    mistakes_of,
    pattern_of,
)
from raftproof.judging.adapter.reproductions.ingredients import actual_ingredients, without_ingredient
from raftproof.judging.adapter.reproductions.numbered_steps import NumberedStep, number_steps
from raftproof.judging.adapter.reproductions.root_causes import causes_of, find_steps, with_origins
from raftproof.judging.adapter.reproductions.saved_schedules import ALSO_DEVIATES, Mark, SavedSchedule, saved_schedule
from raftproof.judging.adapter.reproductions.shrinking import FailingSchedule, ScheduleShrinker, complexity
from raftproof.judging.campaign.limits import LimitReachedError, SuiteProgress
from raftproof.judging.findings.deduplication import Finding
from raftproof.judging.findings.proof_layers import DeviatingStep, Mistake, ProofLayer, layer_of, may_affect
from raftproof.judging.findings.symptoms import TIMELY_RESPONSES, VALID_RESPONSES, DeviationKind, Symptom
from raftproof.judging.judgement import Deviation, Violation
from raftspec import properties

FALLBACKS = 6
"""How many longer schedules from the shrinking to try, if the shortest one does not fail a replay with all checks."""

FIRST_FINDING_REQUESTS = 200_000
"""The budget in adapter requests for shrinking a report's first finding. A fast adapter needs under a minute for it."""

ENTRIES_PER_REQUEST = 50
"""A message with this many entries takes about as long as a further request, and counts as one during shrinking."""

TURNING_POINT = Mark("This step triggers the stall", "if the faults end before this step, the cluster does not stall")


@dataclass(frozen=True)
class Reproduction:
    """A schedule that reproduces a failure, with everything that a report says about that failure.

    All step numbers are positions in `saved.numbered_steps`, counted from 1.

    Attributes:
        violation: The violated property; for a deviation, the broken precondition of the specification.
        causes: The deviations that a safety violation depends on, or the neglected duty that explains a stall.
            For other failures, the deviations that are connected with them, which is only a suspicion.
        needs: The unusual events and settings of the schedule, such as "a restart".
        saved: The schedule and its steps. For a stall, the steps include the liveness test.
        pattern: The symptom, cause and circumstances by which the same bug is recognized in other runs.
        found_by: The part of the suite that found the failure.
        original_length: The number of events before shrinking; None if it was not shrunk.
        unmet_goal: For a liveness violation, what failed to happen, such as "server 2 does not catch up".
        turning_point: For a liveness violation, the step after which the cluster no longer recovers, if it is known.
        has_ticks: Whether the library ran its timers from clock ticks. Otherwise, the judge chose when they fired.
        promises: The duties, such as sending heartbeats, that the library was declared to meet in this run.
        traceback: For a panic, the calls that led to it, the outermost first.
        obstacle: For a liveness violation, what keeps the cluster from its goal, as a baseline names it.
        evidence: A more precise description of that obstacle, if there is one.
        is_minimal: Whether shrinking has ended before its budget was spent.
        mistakes: The guards of the `causes` that follow from no earlier one, with the kinds of step that broke them.
        kinds: The kind of each step among the `causes`, by its guard.
    """

    symptom: Symptom
    violation: Violation
    causes: tuple[DeviatingStep, ...]
    needs: tuple[str, ...]
    saved: SavedSchedule
    pattern: FailurePattern
    found_by: str
    original_length: int | None = None
    unmet_goal: str = ""
    turning_point: int | None = None
    traceback: tuple[StackFrame, ...] = ()
    obstacle: str = ""
    evidence: str = ""
    is_minimal: bool = False
    has_ticks: bool = False
    promises: frozenset[str] = frozenset()
    mistakes: frozenset[Mistake] = frozenset()
    kinds: Mapping[str, DeviationKind] = field(default_factory=dict)

    @property
    def is_repeated(self) -> bool:
        return self.saved.is_repeated

    @property
    def can_shrink(self) -> bool:
        """Whether shrinking may give a shorter schedule. A hang is never shrunk: each attempt would wait as long."""
        return self.is_repeated and not self.is_minimal and self.symptom.requirement != TIMELY_RESPONSES

    def server_of(self, step: int) -> str:
        return self.saved.numbered_steps[step - 1].server

    @property
    def title(self) -> str:
        """A short title for the report. If the library or the adapter crashed, the title names the source line."""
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
    def places(self) -> dict[str, str]:
        return {mistake.guard: mistake.place for mistake in self.mistakes}


class ObservedFailure(NamedTuple):
    """A failure that occurred after `length` events of a run.

    This is much cheaper to build than a `Reproduction`, so it is used until we know that the failure is worth
    reporting.
    """

    run: FinishedRun
    symptom: Symptom
    length: int
    pattern: FailurePattern

    @property
    def is_waived(self) -> bool:
        """Whether this is a deviation that the design allows."""
        return bool(self.symptom.deviation and self.run.record.support.contract.waiver_of(self.symptom.requirement))

    def reproduction(self, found_by: str) -> Reproduction:
        return reproduction_of(self.run, self.symptom, found_by)

    def schedules_without(self, ingredients: Collection[str]) -> list[Schedule]:
        """Return simpler copies of the schedule, to test which circumstances the failure depends on.

        Each copy omits one of `ingredients`, which are kinds of events or settings, such as "a restart".
        """
        record, schedule = self.run.record, self.run.schedule
        if self.symptom.deviation:  # a later step of the same kind may deviate for another reason
            end = max(end for symptom, end in deviation_symptoms(record) if symptom == self.symptom)
            schedule = Schedule(record.setup, tuple(record.events[:end]))
        plainer = (without_ingredient(schedule, record.executed, name) for name in sorted(ingredients))
        return list(dict.fromkeys(filter(None, plainer)))


def failures_in(run: FinishedRun) -> Iterator[ObservedFailure]:
    """Yield the failures of a run: the violation that ended it, if any, and the first deviation of each kind."""
    lengths = {ending: len(run.schedule.events)} if (ending := violation_symptom(run)) else {}
    for symptom, length in deviation_symptoms(run.record):
        lengths.setdefault(symptom, length)
    for symptom, length in lengths.items():
        yield ObservedFailure(run, symptom, length, pattern_of(run, symptom, length))


def violation_symptom(run: FinishedRun) -> Symptom | None:
    violation = run.record.violation
    if violation is None:
        return None
    if run.stall is not None:
        return Symptom("stall", violation.requirement, run.stall.goal)
    if violation.requirement in (VALID_RESPONSES, TIMELY_RESPONSES):
        return Symptom("adapter", violation.requirement)
    if violation.requirement == properties.NO_PANIC.name:
        return Symptom("panic", violation.requirement, panic_name(run.record.failure, run.record.traceback))
    return Symptom("safety", violation.requirement)


def deviation_symptoms(record: RunRecord) -> Iterator[tuple[Symptom, int]]:
    """Yield the symptom of each deviation in a run, with the number of events up to that deviation."""
    run = [record.start, *record.executed] if record.step_deviations or record.neglects else []
    # An ignored input tells bugs apart, whereas its deadline may end at any kind of event.
    ignored = {
        (neglect.position + 1, neglect.duty.name): record.executed[neglect.unread_since]
        for neglect in record.neglects
        if neglect.unread_since is not None
    }
    for request, executed in enumerate(run):
        for deviation in executed.deviations:
            kind = deviation_kind(deviation.guard, ignored.get((request, deviation.guard), executed))
            yield Symptom("deviation", deviation.guard, deviation=kind), request


def schedule_showing(run: FinishedRun, symptom: Symptom) -> Schedule | None:
    """Return the run's schedule up to the event that shows `symptom`, or None if the run does not show it."""
    if symptom.kind != "deviation":
        return run.schedule if violation_symptom(run) == symptom else None
    end = next((end for found, end in deviation_symptoms(run.record) if found == symptom), None)
    return None if end is None else Schedule(run.record.setup, tuple(run.record.events[:end]))


def shrunk_reproduction(
    adapter: Adapter,
    found: Reproduction,
    max_requests: int,
    must_stop: Callable[[], bool],
    known: Collection[FailurePattern] = (),
    keeps_pattern: bool = False,
) -> Reproduction:
    """Shrink the schedule of a reproduction; see `Shrinking` for the arguments."""
    shrinking = Shrinking(adapter, found, max_requests, must_stop, known, keeps_pattern)
    shrinking.run()
    return shrinking.result()


@dataclass
class Shrinking:
    """Replays ever simpler schedules, to find the simplest one that still shows a failure.

    To save time, steps are checked against the specification only if that is needed to recognize the failure.

    Attributes:
        known: The bugs that were found before. Removing events can turn a schedule for a rare bug into one for a common
            bug with the same symptom, so a schedule is rejected if it shows one of these that the original did not.
        keeps_pattern: Whether the failure must keep its cause, and the schedule must gain no new kind of unusual event,
            such as a duplicated message. Stalls are always shrunk in this way.
        progress: Called with a status line after each replay.
    """

    adapter: Adapter
    found: Reproduction
    max_requests: int
    must_stop: Callable[[], bool]
    known: Collection[FailurePattern] = ()
    keeps_pattern: bool = False
    progress: Callable[[SuiteProgress], None] = lambda _: None

    def __post_init__(self) -> None:
        pattern = self.found.pattern
        alike = (other for other in self.known if other.symptom == pattern.symptom)
        self._avoided = [other for other in alike if not pattern.find_match([other])]
        self.keeps_pattern |= self.found.symptom.kind == "stall"
        self.requests = 0
        self.is_interrupted = False
        self._successes = [self.found.saved.schedule]
        self._simplest: Schedule | None = None  # until shrinking has finished
        self._patience = 1
        self._replay_in_full = lru_cache(maxsize=1)(partial(replay, self.adapter))

    def run(self) -> None:
        if self.found.symptom.requirement != TIMELY_RESPONSES:
            with suppress(LimitReachedError, *END_OF_RUN):
                simplest = self._shrink(self.found.saved.schedule)
                while self._becomes_more_patient(simplest):
                    simplest = self._shrink(self._shortest_failing())
                self._simplest = simplest

    def _shrink(self, schedule: Schedule) -> Schedule:
        record = replay(self.adapter, schedule._replace(down=None), "nothing").record
        failing = FailingSchedule(schedule, record.executed, len(self.found.saved.numbered_steps))
        clock = record.support.clock if record.support.has_ticks else None
        return ScheduleShrinker(failing, self._attempt, clock).run()

    def _becomes_more_patient(self, simplest: Schedule) -> bool:
        """Lengthen the liveness test of later attempts if the cluster is merely slow after `simplest`, and say so.

        Shrinking has then lost the stall on its way, and would otherwise have to report a much longer schedule.
        """
        if self.found.symptom.kind != "stall" or self._patience == FULL_PATIENCE:
            return False
        if self._schedule_with_failure(self._replay_in_full(simplest)):
            return False
        self._patience = min(FULL_PATIENCE, 2 * self._patience)
        while self._patience < FULL_PATIENCE and self._attempt(simplest):
            self._patience = min(FULL_PATIENCE, 2 * self._patience)
        return True

    def _shortest_failing(self) -> Schedule:
        """Return a short one of the earlier successes that still fails, and forget the others."""
        original = self.found.saved.schedule
        candidates = self._fallbacks()
        self._successes = [original]
        return next(filter(self._attempt, candidates), original)

    def _fallbacks(self) -> list[Schedule]:
        simplest_first = sorted(self._successes, key=complexity)
        return simplest_first[:: 1 + len(simplest_first) // FALLBACKS]

    def run_until_interrupted(self) -> Reproduction:
        """Shrink, and return the result. The first Ctrl-C only ends the shrinking, and sets `is_interrupted`."""
        with suppress(KeyboardInterrupt):
            self.run()
            return self.result()
        self.is_interrupted = True
        return self.result()

    def result(self) -> Reproduction:
        """Return the simplest reproduction so far. This also works after `run` was interrupted.

        The attempts use quick checks, such as a short liveness test that a slow library may fail. So the result is the
        simplest schedule that also fails a replay with all checks.
        """
        found = self.found
        if found.symptom.requirement == TIMELY_RESPONSES:
            return found
        candidates = [self._simplest, *self._fallbacks(), found.saved.schedule]
        with suppress(*END_OF_RUN):
            for schedule in dict.fromkeys(filter(None, candidates)):
                repeated = self._replay_in_full(schedule)
                if self._schedule_with_failure(repeated):
                    turning_point = find_turning_point(repeated) if self._simplest else None
                    result = reproduction_of(repeated, found.symptom, found.found_by, turning_point)
                    length = found.original_length or found.length
                    return replace(result, original_length=length, is_minimal=self._simplest is not None)
        return replace(found, saved=msgspec.structs.replace(found.saved, is_repeated=False))

    def _attempt(self, schedule: Schedule) -> FailingSchedule | None:
        if self.requests >= self.max_requests or self.must_stop():
            raise LimitReachedError
        symptom = self.found.symptom
        has_guards = symptom.kind != "stall" and symptom.requirement not in DUTIES
        needs_guards = has_guards and (symptom.deviation or self._avoided or self.keeps_pattern)
        checks: Checks = "specification" if needs_guards else "properties"
        try:
            run = replay(
                self.adapter, schedule, checks, self._patience, tests_leader=symptom.detail in GOALS_OF_A_LEADER
            )
        except END_OF_RUN:  # the adapter may not support a smaller cluster
            self.requests += 1
            return None
        sent = run.record.messages.sent
        self.requests += len(run.record.requests)
        self.requests += sum(len(getattr(message, "entries", ())) // ENTRIES_PER_REQUEST for message in sent)
        if run.record.violation is not None and run.record.violation.requirement == TIMELY_RESPONSES:
            raise LimitReachedError
        showing = self._schedule_with_failure(run)
        if showing:
            self._successes.append(showing)
        shortest = min(self._successes, key=lambda success: len(success.events))
        size = f"{counted(len(shortest.events), 'request')} on {counted(len(shortest.setup.servers), 'server')}"
        self.progress(SuiteProgress(f"shrinking: {size} so far; Ctrl-C reports them"))
        executed = run.record.executed
        recovery = executed[run.stall.start : run.stall.loop.start] if run.stall else ()
        return showing and FailingSchedule(
            showing, executed[: len(showing.events)], sum(not each.is_idle for each in recovery)
        )

    def _schedule_with_failure(self, run: FinishedRun) -> Schedule | None:
        """Return the run's schedule up to the failure being shrunk, or None if the run does not show the same bug."""
        showing = schedule_showing(run, self.found.symptom)
        if showing and (self._avoided or self.keeps_pattern):
            pattern = pattern_of(run, self.found.symptom, len(showing.events))
            is_changed = self.keeps_pattern and not self.found.pattern.find_match([pattern])
            if is_changed or pattern.find_match(self._avoided):
                return None
        return showing


def find_turning_point(run: FinishedRun) -> int | None:
    """Return the number of the event after which the cluster can no longer recover, even if all faults end.

    It is found by a binary search over the prefixes of the schedule. Returns None if the run does not stall, or if even
    an empty schedule stalls.
    """
    schedule = run.schedule

    def stalls(length: int) -> bool:
        prefix = schedule._replace(events=schedule.events[:length])
        return replay(run.cluster.adapter, prefix).record.violation is not None

    recovering, stalling = 0, len(schedule.events)
    with suppress(*END_OF_RUN):
        if run.stall is not None and stalling and not stalls(0):
            length = stalling - 1  # in a shrunk schedule, it is nearly always the last request
            while recovering < length:
                recovering, stalling = (recovering, length) if stalls(length) else (length, stalling)
                length = (recovering + stalling) // 2
            return stalling
    return None


def reproduction_of(
    run: FinishedRun, symptom: Symptom, found_by: str, turning_request: int | None = None
) -> Reproduction:
    """Build the `Reproduction` of a symptom that a run shows, without shrinking the run.

    For a stall, `turning_request` is the request that triggers it, as `find_turning_point` returns it.
    """
    record = run.record
    if symptom.kind == "deviation":
        run = run._replace(stall=None)
        end = next(end for found, end in deviation_symptoms(record) if found == symptom)
    else:
        end = run.stall.loop.stop if run.stall else len(record.executed)
    steps = number_steps(record, end, run.stall)
    if symptom.kind == "deviation":  # the request may have further steps
        last = next(
            step
            for step in reversed(steps)
            if symptom.requirement in (deviation.guard for deviation in step.deviations)
        )
        steps = steps[: steps.index(last) + 1]
        violation = next(deviation.first for deviation in last.deviations if deviation.guard == symptom.requirement)
    else:
        assert record.violation is not None
        violation = record.violation
    stall = run.stall
    if symptom.kind == "safety":
        causes = causes_of(symptom.requirement, steps, record.support.can)
    else:
        causes = suspects_in(steps, symptom, stall)
    if symptom.kind in ("panic", "stall"):
        causes += tuple(suspect for suspect in wrong_members_in(run, steps) if suspect not in causes)
    causes = with_origins(causes, steps)
    executed = {step.number: step.executed for step in steps}
    marks = marks_in(steps, symptom, causes)
    turning_point = None
    if stall and turning_request:  # after idle ticks, the next step shows their effect
        turning_point = next((step.number for step in steps if turning_request <= step.request <= stall.start), None)
        marks[turning_point or 0].append(TURNING_POINT)
    length = stall.start if stall else end
    return Reproduction(
        symptom,
        violation if stall else replace(violation, where=f"step {steps[-1].number:,}"),
        causes,
        tuple(sorted(actual_ingredients(run, end))),
        saved_schedule(run, end, violation, steps, marks),
        pattern_of(run, symptom, length),
        found_by,
        unmet_goal=stall.unmet_goal if stall else "",
        turning_point=turning_point,
        traceback=record.traceback if symptom.kind == "panic" else (),
        obstacle=stall.obstacle if stall else "",
        evidence=stall.evidence if stall else "",
        has_ticks=record.support.has_ticks,
        promises=record.support.promises,
        mistakes=mistakes_of(causes, steps),
        kinds={one.guard: deviation_kind(one.guard, executed[step]) for step, one in causes if not one.is_neglect},
    )


def wrong_members_in(run: FinishedRun, steps: Sequence[NumberedStep]) -> list[DeviatingStep]:
    """Return the first step since which a server has had wrong members: any server in a stall, or the failing one."""
    wrong = run.cluster.checker.validator.cluster.divergences.members
    servers = wrong.keys() if run.stall else wrong.keys() & {step.server for step in steps[-1:]}
    return find_steps([origin for server in servers if (origin := wrong[server].origin)], steps)[:1]


def suspects_in(steps: Sequence[NumberedStep], symptom: Symptom, stall: Stall | None) -> tuple[DeviatingStep, ...]:
    """Return the deviations that may have caused a failure other than a safety violation, such as a stall or a panic.

    That a deviation happened earlier is not enough. For a stall, it must be among the steps that repeat, or have given
    a server its final log. For a panic, it must have given the failing server its entries, or the message on which it
    fails. A repeated one is listed once.
    """
    neglect = stall.cause if stall else None
    last = steps[-1]
    final_logs = {step.server: step.log for step in steps}
    received = {step.executed.message for step in steps if step.server == last.server}

    def is_suspect(step: NumberedStep, deviation: Deviation) -> bool:
        if not may_affect(deviation, symptom.requirement):
            return False
        if symptom.kind == "deviation":
            return step is last or (deviation.is_unsafe and step.server == last.server)
        if deviation.is_neglect:
            return neglect is not None and (neglect.duty.name, neglect.position + 1) == (deviation.guard, step.request)
        if stall:  # even a step that is harmless for safety can keep a cluster from recovering
            is_in_loop = step.request > stall.loop.start or (step is last and step.request > stall.start)
            leaves_log = layer_of(deviation) == ProofLayer.LOGS and step.old_log != step.log == final_logs[step.server]
            return neglect is None and (is_in_loop or leaves_log)
        is_near = step.server == last.server or not received.isdisjoint(step.sends)
        is_connected = last.executed.message in step.sends or (is_near and layer_of(deviation) > ProofLayer.ELECTIONS)
        return symptom.kind == "panic" and deviation.is_unsafe and (is_connected or step.request == last.request)

    first: dict[str, DeviatingStep] = {}
    for step in steps:
        for deviation in step.deviations:
            if is_suspect(step, deviation) and (deviation.guard not in first or deviation.guard == symptom.requirement):
                first[deviation.guard] = DeviatingStep(step.number, deviation)
    if neglect and neglect.duty.name not in first:  # it fell due only after the steps that are shown
        reason = Violation("", "", neglect.duty.name, str(neglect))
        first[neglect.duty.name] = DeviatingStep(0, Deviation(reason, neglect.duty.name, False, is_neglect=True))
    return tuple(first.values())


def marks_in(steps: Sequence[NumberedStep], symptom: Symptom, causes: Sequence[DeviatingStep]) -> dict[int, list[Mark]]:
    """Return the notes that a report shows beside wrong steps, such as "Raft forbids this", by step number.

    The `causes` of the failure always get a note. So does every deviation from the specification in the step that
    violates safety. Other deviations get a note only if they endanger safety, and only the first time.
    """
    marks: dict[int, list[Mark]] = defaultdict(list)
    caused_by = {cause.deviation.guard for cause in causes}
    marked: set[str] = set()
    for step in steps:
        is_last = step is steps[-1] and symptom.kind == "safety"
        others = []
        for deviation in step.deviations:
            guard = deviation.guard
            if DeviatingStep(step.number, deviation) in causes or (is_last and guard in caused_by):
                title = (
                    f"This step neglects the duty {guard}" if deviation.is_neglect else f"Raft forbids this ({guard})"
                )
                marks[step.number].append(Mark(title, deviation.first.reason))
            elif not deviation.is_neglect and (is_last or (deviation.is_unsafe and guard not in marked)):
                others.append(deviation)
            marked.add(guard)
        if others:
            title = f"{ALSO_DEVIATES} ({', '.join(deviation.guard for deviation in others)})"
            marks[step.number].append(Mark(title, "; ".join(other.first.reason for other in others)))
    return marks
