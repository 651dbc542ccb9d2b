"""The file format for a failed run: the schedule of events that reproduces it, and what the servers did."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from raftproof.common.errors import FormatError
from raftproof.common.files import write_file
from raftproof.common.saved_files import FileKind, read_saved
from raftproof.common.wording import counted
from raftproof.judging.adapter.protocol import NO_OPTIONS, ClusterEvent, ClusterOptions, ClusterSetup
from raftproof.judging.adapter.record import RunRecord
from raftproof.judging.adapter.replay import FinishedRun, Schedule
from raftproof.judging.adapter.reproductions.numbered_steps import NumberedStep, number_steps, steps_until
from raftproof.judging.adapter.schedule_labels import describe_input, describe_result, describe_step
from raftproof.judging.adapter.support import PAUSE_EVENTS
from raftproof.judging.findings.symptoms import TIMELY_RESPONSES, VALID_RESPONSES
from raftproof.judging.judgement import Violation
from raftproof.model import Network
from raftproof.oracle.trace_format import TraceHeader, TraceStep
from raftspec.properties import NO_PANIC

FORMAT = FileKind.ADAPTER_SCHEDULE.format

SILENT_EVENTS = ("crash", *PAUSE_EVENTS)
"""The kinds of event for which adapters never report a step."""

FAILURE_REQUIREMENTS = (NO_PANIC.name, VALID_RESPONSES, TIMELY_RESPONSES)

STEPS_AT_EACH_END = 12

ALSO_DEVIATES = "This step also deviates"
"""The start of the mark for deviations that are no cause of the finding."""

NEEDED_FIELDS = {"change": ("member", "to"), "transfer": ("member",), "unreachable": ("member",)}


class Mark(NamedTuple):
    """A note that a report shows beside a wrong step: a title such as "Raft forbids this", and an explanation."""

    title: str
    text: str


class SavedStep(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """One numbered step of a saved schedule, with the texts that a report shows for it.

    Attributes:
        input: The server's input, in words.
        message_id: The delivered message, if the adapter has reported no step.
        is_reported: Whether the adapter reported this step, so that the trace has a matching record.
        remark: The end of the step's sentence, for facts that the trace does not show.
    """

    server: str
    input: str
    message_id: str | int | None = None
    is_reported: bool = False
    remark: str = ""
    crashes: bool = False
    marks: tuple[Mark, ...] = ()


class StoredSchedule(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    """The fields of a saved schedule that are needed to replay it.

    `servers` lists all servers, and `spares` those that are not initial members. A schedule may end with a liveness
    test, in which faults stop and the cluster must make progress. `down` lists the servers that stay down during that
    test, and is None if there is no test.
    """

    servers: tuple[str, ...]
    spares: tuple[str, ...] = ()
    network: Network
    seed: int
    options: ClusterOptions = NO_OPTIONS
    promises: tuple[str, ...] = ()
    down: tuple[str, ...] | None = None
    events: tuple[ClusterEvent, ...]

    @property
    def schedule(self) -> Schedule:
        members = tuple(server for server in self.servers if server not in self.spares)
        setup = ClusterSetup(members, self.spares, self.options, self.seed, self.network, self.promises)
        return Schedule(setup, self.events, self.down)


class SavedSchedule(StoredSchedule, frozen=True):
    """The content of a schedule file: the events, the requirement that the library broke, and the resulting trace."""

    format: str
    requirement: str
    reason: str
    implementation: str = msgspec.field(name="peer")
    header: TraceHeader
    trace: tuple[TraceStep, ...]
    numbered_steps: tuple[SavedStep, ...]
    requests: tuple[dict[str, Any], ...] = ()
    """The raw requests that the adapter received, to repeat the run without raftproof. A replay uses `events`."""
    design: str | None = None
    """The design that the run was judged against, if that differs from Raft: its `--rules`, or its class's name."""
    is_repeated: bool = True
    """Whether the failure occurred again when the same requests were replayed."""
    liveness_test_start: int | None = None
    loop_start: int | None = None
    """For a stall, how many `numbered_steps` precede the loop that the stuck cluster keeps repeating."""

    @property
    def absent(self) -> dict[str, list[str]]:
        """The servers that take no part in the liveness test, under "down" if they have crashed, or else "cut off"."""
        has_crashed = {step.server: step.crashes for step in self.numbered_steps}
        absent: dict[str, list[str]] = {}
        for server in self.down or ():
            absent.setdefault("down" if has_crashed.get(server) else "cut off", []).append(server)
        return absent

    @property
    def later_steps(self) -> list[TraceStep]:
        """The trace without each server's initial startup, which reports do not show."""
        first = {step.server: position for position, step in reversed(list(enumerate(self.trace)))}
        return [step for position, step in enumerate(self.trace) if position != first[step.server]]


def saved_schedule(
    run: FinishedRun, end: int, violation: Violation, steps: Sequence[NumberedStep], marks: Mapping[int, Sequence[Mark]]
) -> SavedSchedule:
    """Convert the first `end` events of a run to the file format. `marks` contains annotations by step number."""
    record, stall = run.record, run.stall
    setup, design = record.setup, record.support.contract.design
    requests = [*record.request_counts, len(record.requests)][end]
    has_failed = violation.requirement in FAILURE_REQUIREMENTS
    saved_steps = [
        saved_step(step, marks.get(step.number, ()), has_failed and step is steps[-1]) for step in steps if step.number
    ]
    return SavedSchedule(
        format=FORMAT,
        servers=setup.servers,
        network=record.support.network,
        seed=setup.seed,
        events=run.schedule.events[:end],
        requirement=violation.requirement,
        reason=violation.reason,
        implementation=record.support.implementation,
        header=record.support.header,
        trace=tuple(step.reported for step in steps if step.reported),
        design=(design.rules or design.name) if design and record.support.contract.differs_from_raft else None,
        spares=setup.spares,
        options=setup.options,
        promises=setup.promises,
        requests=tuple(record.requests[:requests]),
        numbered_steps=tuple(saved_steps),
        down=stall.down if stall else None,
        liveness_test_start=steps_until(steps, stall.start) if stall else None,
        loop_start=steps_until(steps, stall.loop.start) if stall else None,
    )


def saved_step(step: NumberedStep, marks: Sequence[Mark], has_failed: bool) -> SavedStep:
    event, message = step.executed.event, step.executed.message
    recovered = step.executed.interrupted.steps if step.executed.interrupted else ()
    if step.reported and any(step.reported is earlier for earlier in recovered):
        remark = ", before its crash, as its disk shows"
        return SavedStep(
            step.server, describe_step(step.reported), is_reported=True, remark=remark, crashes=True, marks=tuple(marks)
        )
    reported: Sequence[TraceStep | None] = step.executed.steps[len(recovered) :] or (None,)
    # A request's own step comes first. Its further steps, and those of a timer, have their own inputs.
    is_own = step.request > 0 and step.reported is reported[0] and event.do != "tick"
    if event.do == "tick" and not step.reported and not has_failed:
        input = f"does nothing for {counted(step.idle_ticks + 1, 'tick')}"
        return SavedStep(step.server, input, crashes=event.crash_after is not None, marks=tuple(marks))
    if step.reported and (not is_own or step.reported.timer or step.reported.failed_call):
        input = describe_step(step.reported)
    else:
        input = describe_input(replace(event, crash_after=None, hears_leader=False), message, peer_prefix="server ")
    crashes_within = event.crash_after is not None and step.reported is reported[-1]
    remarks = {
        "again": is_own and step.executed.is_duplicate,
        "just after hearing from a leader": is_own and event.hears_leader,
        f"after {counted(step.idle_ticks + 1, 'tick')}": event.do == "tick" and step.idle_ticks > 0,
        f"after {counted(step.quiet_ticks, 'quiet tick')}": step.quiet_ticks > 0,
        "with no visible effect": not (step.reported or has_failed or crashes_within or event.do in SILENT_EVENTS),
        f"but crashes during this step, {crash_point(event.crash_after or 0)}": crashes_within,
    }
    return SavedStep(
        step.server,
        input,
        message.id if message and not step.reported else None,
        is_reported=step.reported is not None,
        remark="".join(f", {remark}" for remark, applies in remarks.items() if applies),
        crashes=event.do == "crash" or crashes_within,
        marks=tuple(marks),
    )


def describe_run(record: RunRecord) -> tuple[str, ...]:
    """Describe a run in numbered lines, for an error message. The middle of a long run is omitted."""
    has_failed = record.violation is not None and record.violation.requirement in FAILURE_REQUIREMENTS
    steps = [step for step in number_steps(record, len(record.executed)) if step.number]
    lines = []
    for step in steps:
        saved = saved_step(step, (), has_failed and step is steps[-1])
        result = describe_result(step.reported, step.before) if step.reported else ""
        lines.append(f"{step.number}. server {step.server} {saved.input}{saved.remark}{result and f': {result}'}")
    if (omitted := len(lines) - 2 * STEPS_AT_EACH_END) > 1:
        lines[STEPS_AT_EACH_END:-STEPS_AT_EACH_END] = [f"... {omitted:,} steps"]
    return tuple(lines)


def crash_point(effects: int) -> str:
    if not effects:
        return "before it writes or sends anything"
    return f"after at most {counted(effects, 'disk write or message', 'disk writes or messages')}"


def write_schedule(saved: msgspec.Struct, path: Path) -> None:
    """Write a schedule of the adapter judge or the threads judge as JSON. Raises UsageError."""
    write_file(path, msgspec.json.format(msgspec.json.encode(saved), indent=1).decode() + "\n")


def read_schedule(path: Path) -> SavedSchedule:
    """Read a saved schedule. Raises UsageError if the file cannot be read, and FormatError if it is invalid."""
    saved = read_saved(path, FileKind.ADAPTER_SCHEDULE, SavedSchedule)
    if problem := problem_of_schedule(saved.schedule) or problem_of_steps(saved):
        raise FormatError(str(path), 0, problem)
    return saved


def problem_of_schedule(schedule: Schedule) -> str:
    """Return why a schedule from a file cannot be replayed; "" if it can."""
    servers = schedule.setup.servers
    if not schedule.setup.members:
        return "expected at least one server that is not a spare"
    if len(set(servers)) < len(servers):
        return "`servers` names a server twice"
    for server in servers:
        if not server.isprintable():  # a newline would add lines to every part of the report
            return f"invalid server name {server!r}: expected printable characters"
    if unknown := set(schedule.down or ()).difference(servers):
        return f"`down` names server {min(unknown)!r}, which is not in `servers`"
    return problem_of_events(schedule.events, servers)


def problem_of_events(events: Sequence[ClusterEvent], servers: Sequence[str]) -> str:
    for event in events:
        for name in (event.server, event.sender, event.member, *event.add, *event.remove):
            if name not in (*servers, None):
                return f"event {event.number} names server {name!r}, which is not in `servers`"
        for name in NEEDED_FIELDS.get(event.do, ()):
            if getattr(event, name) is None:
                return f"event {event.number} lacks the field `{name}`, which every {event.do} event needs"
    return ""


def problem_of_steps(saved: SavedSchedule) -> str:
    """Check that a file's steps agree with its servers and its trace. Return the problem, or "" if there is none."""
    steps = saved.numbered_steps
    if unknown := {*(step.server for step in saved.trace), *(step.server for step in steps)} - {*saved.servers}:
        return f"a step names server {min(unknown)!r}, which is not in `servers`"
    if [step.server for step in steps if step.is_reported] != [step.server for step in saved.later_steps]:
        return "the reported steps in `numbered_steps` do not match the steps in `trace`"
    return ""
