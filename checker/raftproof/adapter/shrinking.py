"""Schedules that break a rule: repeat them, shrink them, and save them to files."""

from collections.abc import Callable, Sequence
from operator import attrgetter
from pathlib import Path
from typing import Any

import msgspec

from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.protocol import NO_OPTIONS, AdapterError, ClusterOptions, LockstepEvent
from raftproof.engine.shrinking import shrink
from raftproof.errors import FormatError, UsageError
from raftproof.files import read_file
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.steps import TraceHeader, TraceStep
from raftspec.properties import FORMER_NAMES

FORMAT = "raftproof/lockstep/1"

Begin = Callable[[], LockstepRun]
"""Begins a new run with empty disks."""


def replay(begin: Begin, events: Sequence[LockstepEvent]) -> LockstepRun:
    """Begin a run and repeat events up to the first rejection.

    A delivery whose message was not sent is replaced by another on the same link: once an event is removed, a later one
    often sends the message instead.
    """
    run = begin()
    for event in events:
        if run.rejection is not None:
            break
        if event.do == "deliver" and run.messages.find(event) is None:
            link = (event.sender, event.server)
            sent = next((sent for sent in run.messages.waiting if sent.link == link), None)
            if sent is None:
                continue
            event = sent.delivery(event.number)
        run.execute(event)
    return run


class ScheduleShrinker:
    """Shrinks a schedule that breaks a rule, by further runs of the same adapter.

    `runs` and `requests` count them.
    """

    def __init__(self, begin: Begin, rule: str, max_requests: int, is_over: Callable[[], bool] = lambda: False) -> None:
        self._is_over = is_over
        self._begin = begin
        self._rule = rule
        self._max_requests = max_requests
        self.runs = 0
        self.requests = 0

    @property
    def is_exhausted(self) -> bool:
        """Whether the limit of requests or of time is reached."""
        return self.requests >= self._max_requests or self._is_over()

    def shrink(self, events: Sequence[LockstepEvent]) -> LockstepRun | None:
        """Return a run from which no event can be removed, or the shortest within the limits.

        None if the events do not break the rule again: the adapter is not deterministic.
        """
        run = self._repeat(events)
        if run is not None:
            for shorter in shrink(run, attrgetter("events"), self._repeat_within_limit):
                run = shorter
        return run

    def _repeat_within_limit(self, events: Sequence[LockstepEvent]) -> LockstepRun | None:
        return None if self.is_exhausted else self._repeat(events)

    def _repeat(self, events: Sequence[LockstepEvent]) -> LockstepRun | None:
        """Repeat events without the impossible ones; return the run if it breaks the rule."""
        run = self._broken_run(events)
        if run is not None and len(run.effective) < len(run.events):
            # An event without a visible effect may still be needed, for example to advance a clock.
            return self._broken_run(run.effective) or run
        return run

    def _broken_run(self, events: Sequence[LockstepEvent]) -> LockstepRun | None:
        self.runs += 1
        self.requests += 1 + len(events)
        try:
            run = replay(self._begin, events)
        except (AdapterError, InconclusiveError):  # neither confirms nor refutes the violation
            return None
        return run if run.rejection is not None and run.rejection.rule == self._rule else None


class SavedSchedule(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A schedule, the rule that an adapter broke in it, and the trace."""

    format: str
    servers: tuple[str, ...]
    network: Network
    seed: int
    events: tuple[LockstepEvent, ...]
    rule: str
    reason: str
    implementation: str = msgspec.field(name="peer")
    header: TraceHeader
    trace: tuple[TraceStep, ...]
    spares: tuple[str, ...] = ()
    options: ClusterOptions = NO_OPTIONS
    requests: tuple[dict[str, Any], ...] = ()
    """The input of this adapter, to repeat the schedule without raftproof. A replay uses only the `events`."""


def schedule_of(run: LockstepRun) -> SavedSchedule:
    found = run.rejection
    assert found is not None
    return SavedSchedule(
        format=FORMAT,
        servers=run.servers,
        network=run.network,
        seed=run.seed,
        events=tuple(run.events),
        rule=found.rule,
        reason=found.reason,
        implementation=run.implementation,
        header=run.header,
        trace=tuple(run.trace),
        spares=run.spares,
        options=run.options,
        requests=tuple(run.asked),
    )


def write_schedule(saved: SavedSchedule, path: Path) -> None:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(msgspec.json.format(msgspec.json.encode(saved), indent=1) + b"\n")
    except OSError as error:
        raise UsageError(f"cannot write {path}: {error.strerror}") from error


def read_schedule(path: Path) -> SavedSchedule:
    """Read a file. Raises UsageError if it cannot be read, FormatError if it is invalid."""
    try:
        saved = msgspec.json.decode(read_file(path), type=SavedSchedule)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise FormatError(str(path), 0, f"invalid lockstep schedule: {error}") from error
    if saved.format != FORMAT:
        raise FormatError(str(path), 0, f"the format is {saved.format!r}, expected {FORMAT!r}")
    known = (*saved.servers, *saved.spares, None)
    for event in saved.events:
        for name in (event.server, event.sender, event.member, *event.add, *event.remove):
            if name not in known:
                text = f"event {event.number} names server {name!r}, which is not in `servers`"
                raise FormatError(str(path), 0, text)
    return msgspec.structs.replace(saved, rule=FORMER_NAMES.get(saved.rule, saved.rule))
