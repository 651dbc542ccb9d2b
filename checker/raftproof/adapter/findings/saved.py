"""The file format for a schedule and the steps that an implementation took while running it."""

from pathlib import Path
from typing import Any

import msgspec

from raftproof.adapter.cluster import PAUSE_EVENTS
from raftproof.adapter.protocol import NO_OPTIONS, ClusterEvent, ClusterOptions, ClusterSetup
from raftproof.adapter.replay import FinishedRun, Schedule
from raftproof.errors import FormatError
from raftproof.files import write_file
from raftproof.judgement import Violation
from raftproof.model import Network
from raftproof.oracle.steps import TraceHeader, TraceStep
from raftproof.saved_files import FileKind, read_saved

FORMAT = FileKind.ADAPTER_SCHEDULE.format

NEEDED_FIELDS = {"change": ("member", "to"), "transfer": ("member",)}


class FailedRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The last request of a schedule, if no step was reported for it: its server, its input, and its message."""

    server: str
    input: str
    message_id: str | int | None = None


class SavedSchedule(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A schedule, the rule that an adapter broke in it, and the trace. `servers` includes the spares."""

    format: str
    servers: tuple[str, ...]
    network: Network
    seed: int
    events: tuple[ClusterEvent, ...]
    rule: str
    reason: str
    implementation: str = msgspec.field(name="peer")
    header: TraceHeader
    trace: tuple[TraceStep, ...]
    spares: tuple[str, ...] = ()
    options: ClusterOptions = NO_OPTIONS
    requests: tuple[dict[str, Any], ...] = ()
    """The input of this adapter, to repeat the trace without raftproof. A replay uses only the `events`."""
    failed: FailedRequest | None = None

    down: tuple[str, ...] | None = None
    """For a standstill: the servers without which the recovery runs, after the `events`."""
    recovery_start: int | None = None
    loop_start: int | None = None
    """The numbers of steps in the trace before the recovery, and before those that repeat."""

    @property
    def schedule(self) -> Schedule:
        members = tuple(server for server in self.servers if server not in self.spares)
        return Schedule(
            ClusterSetup(members, self.spares, self.options, self.seed, self.network), self.events, self.down
        )


def saved_schedule(run: FinishedRun, end: int, violation: Violation, failed: FailedRequest | None) -> SavedSchedule:
    """Return the first `end` events of a run."""
    cluster, standstill = run
    setup = cluster.setup
    pauses = sum(event.do in PAUSE_EVENTS for event in cluster.events[:end])

    def steps_before(event: int) -> int:
        return len(cluster.steps) - sum(len(executed.steps) for executed in cluster.executed[event:])

    return SavedSchedule(
        format=FORMAT,
        servers=setup.servers,
        network=cluster.network,
        seed=setup.seed,
        events=run.schedule.events[:end],
        rule=violation.rule,
        reason=violation.reason,
        implementation=cluster.implementation,
        header=cluster.header,
        trace=tuple(cluster.steps[: steps_before(end)]),
        spares=setup.spares,
        options=setup.options,
        requests=tuple(cluster.requests[: 1 + end - pauses]),
        failed=failed,
        down=standstill.down if standstill else None,
        recovery_start=steps_before(standstill.start) if standstill else None,
        loop_start=steps_before(standstill.loop.start) if standstill else None,
    )


def write_schedule(saved: msgspec.Struct, path: Path) -> None:
    """Write a schedule of any kind. Raises UsageError."""
    write_file(path, msgspec.json.format(msgspec.json.encode(saved), indent=1).decode() + "\n")


def read_schedule(path: Path) -> SavedSchedule:
    """Read a file. Raises UsageError if it cannot be read, FormatError if it is invalid."""
    saved = read_saved(path, FileKind.ADAPTER_SCHEDULE, SavedSchedule)
    for server in (*saved.servers, *saved.spares):
        if not server.isprintable():  # a newline would add lines to every part of the report
            raise FormatError(str(path), 0, f"invalid server name {server!r}: expected printable characters")
    known = (*saved.servers, *saved.spares, None)
    for event in saved.events:
        for name in (event.server, event.sender, event.member, *event.add, *event.remove):
            if name not in known:
                text = f"event {event.number} names server {name!r}, which is not in `servers`"
                raise FormatError(str(path), 0, text)
        for name in NEEDED_FIELDS.get(event.do, ()):
            if getattr(event, name) is None:
                raise FormatError(str(path), 0, f"event {event.number} is a {event.do}: expected its `{name}`")
    return saved
