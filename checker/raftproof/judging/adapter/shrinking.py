"""Shrink a failing schedule to fewer events, faults and servers, by rerunning it on the same adapter."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress

from msgspec.structs import replace

from raftproof.common.delta_debugging import shrink
from raftproof.judging.adapter.cluster import PAUSE_EVENTS, Executed
from raftproof.judging.adapter.protocol import MODES, ClusterEvent
from raftproof.judging.adapter.replay import Schedule
from raftproof.judging.findings.budget import LimitReachedError

Attempt = Callable[[Schedule], Schedule | None]
"""Replays a schedule. If it still fails, returns the events that were possible, up to the failure."""

MIN_MEMBERS = 3

BASIC_EVENTS = ("timeout", "heartbeat", "tick", "deliver", "propose", "complete")

SUFFIX_GROWTH = 1.25
"""Each suffix is this much longer than the previous one, because trying all of them would take quadratic time."""

MAX_WINDOW = 4
"""An election with one voter, or a write with its acknowledgement, has three or four events."""


def shrunk(schedule: Schedule, attempt: Attempt) -> Schedule:
    """Simplify a failing schedule as far as possible. If the budget runs out, return the simplest version so far."""
    shrinker = ScheduleShrinker(schedule, attempt)
    with suppress(LimitReachedError):
        shrinker.run()
    return shrinker.best


class ScheduleShrinker:
    """Tries simplifications of a failing schedule, and keeps the simplest version that still fails in `best`."""

    def __init__(self, schedule: Schedule, attempt: Attempt) -> None:
        self.best = schedule
        self._attempt = attempt
        self._tried: set[Schedule] = set()

    def run(self) -> None:
        before = None
        while self.best != before:
            before = self.best
            self._improve_by(suffixes)
            self._improve_by(without_kinds)
            if self.best.setup.options.ticks:  # few ticks can be removed, and trying them may use up the budget
                self._improve_by(simpler_setups)
            for _ in shrink(self.best, lambda schedule: schedule.events, self._try_events):
                pass
            self._improve_by(simpler_setups)
            self._improve_by(without_windows)
            self._improve_by(simpler_events)

    def _try_events(self, events: Sequence[ClusterEvent]) -> Schedule | None:
        return self.best if self._improves(self.best._replace(events=tuple(events))) else None

    def _improve_by(self, candidates: Callable[[Schedule], Iterator[Schedule]]) -> None:
        while any(map(self._improves, candidates(self.best))):
            pass

    def _improves(self, candidate: Schedule) -> bool:
        if candidate in self._tried:
            return False
        self._tried.add(candidate)
        result = self._attempt(candidate)
        if result is None or complexity(result) >= complexity(self.best):
            return False
        self.best = result
        return True


def complexity(schedule: Schedule) -> tuple[int, ...]:
    setup = schedule.setup
    faults = sum((event.crash_after is not None) + event.hears_leader for event in schedule.events)
    options = sum(getattr(setup.options, mode) for mode in MODES) + len(setup.options.library)
    return len(schedule.events), len(setup.servers), len(schedule.down or ()), options, faults


def suffixes(schedule: Schedule) -> Iterator[Schedule]:
    """Yield shorter versions of the schedule that drop everything before some election timeout, shortest first.

    A bug often needs only the last election or two, so these versions have a good chance of still failing.
    """
    events = schedule.events
    tried = 0
    for length in range(1, len(events)):
        if events[-length].do == "timeout" and length >= SUFFIX_GROWTH * tried:
            tried = length
            yield schedule._replace(events=events[-length:])


def without_clocks(schedule: Schedule, run: Sequence[Executed]) -> Schedule:
    """Shorten a schedule by replacing its many clock ticks with explicit timer events.

    A tick that fired a timer becomes an event such as "timeout" or "heartbeat". A tick that made an RPC fail becomes an
    "unreachable" event. All other ticks are dropped. `run` shows what each tick did.
    """
    events = []
    for executed in run:
        calls = [step.failed_call for step in executed.steps if step.failed_call and executed.event.do == "tick"]
        events += [replace(executed.event, do="unreachable", member=call.to) for call in calls]
        events.append(replace(executed.event, do=executed.fired_timer or executed.event.do))
    setup = schedule.setup._replace(options=replace(schedule.setup.options, ticks=False))
    return Schedule(setup, tuple(event for event in events if event.do not in ("tick", *PAUSE_EVENTS)), schedule.down)


def without_kinds(schedule: Schedule) -> Iterator[Schedule]:
    """Yield shorter versions of the schedule that omit all events of one kind (such as reads) or of one server.

    Most bugs need only basic events, such as timeouts, proposals and deliveries. So we first try to omit all other
    kinds at once.
    """
    events = schedule.events
    for kept in (BASIC_EVENTS, (*BASIC_EVENTS, "crash", "restart", *(event.do for event in events[-1:]))):
        if any(event.do not in kept for event in events):
            yield schedule._replace(events=tuple(event for event in events if event.do in kept))
    for do in dict.fromkeys(event.do for event in events):
        yield schedule._replace(events=tuple(event for event in events if event.do != do))
    for server in dict.fromkeys(event.server for event in events):
        yield schedule._replace(events=tuple(event for event in events if event.server != server))


def without_windows(schedule: Schedule) -> Iterator[Schedule]:
    """Yield every version of the schedule that omits a few consecutive events.

    This complements delta debugging, which cuts only at the boundaries of its chunks.
    """
    events = schedule.events
    for size in range(MAX_WINDOW, 1, -1):
        for start in range(len(events) - size + 1):
            yield schedule._replace(events=events[:start] + events[start + size :])


def simpler_events(schedule: Schedule) -> Iterator[Schedule]:
    events = schedule.events
    for position, event in enumerate(events):
        if event.crash_after is not None or event.hears_leader:
            plain = replace(event, crash_after=None, hears_leader=False)
            yield schedule._replace(events=(*events[:position], plain, *events[position + 1 :]))


def simpler_setups(schedule: Schedule) -> Iterator[Schedule]:
    setup = schedule.setup
    down = schedule.down or ()
    for option in ("lagging_apply", "pending_writes", "pre_vote"):
        if getattr(setup.options, option):
            yield schedule._replace(setup=setup._replace(options=replace(setup.options, **{option: False})))
    for drawn in setup.options.library:
        others = tuple(other for other in setup.options.library if other != drawn)
        yield schedule._replace(setup=setup._replace(options=replace(setup.options, library=others)))
    for server in down:
        yield schedule._replace(down=tuple(other for other in down if other != server))
    named = {name for event in schedule.events for name in (event.server, event.member, *event.add, *event.remove)}
    unused = [server for server in setup.servers if server not in named]
    yield from (without_servers(schedule, [server]) for server in unused if server in setup.spares)
    # Even and tiny clusters have bugs of their own, for which a shrunk schedule must not give up the original one.
    members = [server for server in unused if server in setup.members]
    if len(members) >= 2 and len(setup.members) >= MIN_MEMBERS + 2:
        yield without_servers(schedule, members[-2:])


def without_servers(schedule: Schedule, removed: Sequence[str]) -> Schedule:
    """Return the schedule for a cluster without the given servers. The remaining servers are renumbered."""
    old = schedule.setup
    kept = [server for server in old.servers if server not in removed]
    members = sum(server in old.members for server in kept)
    setup = old.resized(members, len(kept) - members)
    names = dict(zip(kept, setup.servers, strict=True))

    def renamed(servers: Sequence[str]) -> tuple[str, ...]:
        return tuple(names[server] for server in servers if server in names)

    events = tuple(
        replace(
            event,
            server=names[event.server],
            sender=names.get(event.sender or ""),
            member=names.get(event.member or ""),
            add=renamed(event.add),
            remove=renamed(event.remove),
        )
        for event in schedule.events
    )
    return Schedule(setup, events, None if schedule.down is None else renamed(schedule.down))
