"""Shrink a failing schedule to fewer events, faults and servers, by rerunning it on the same adapter.

Few single events of a distributed run can be removed: a vote is needed by its election, and a tick by the other clocks.
So the first passes remove what belongs together: a server with all its events, and an input or a moment of time with
the deliveries that follow from it (Scott et al., "Minimizing Faulty Executions of Distributed Systems", NSDI 2016).
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import chain, combinations, islice
from math import ceil
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.common.delta_debugging import shrink_once
from raftproof.judging.adapter.protocol import BEGIN, MODES, ClusterEvent, DeclaredClock
from raftproof.judging.adapter.record import Executed
from raftproof.judging.adapter.replay import Schedule
from raftproof.judging.adapter.reproductions.ingredients import ingredients_of, without_ingredient
from raftproof.judging.adapter.support import PAUSE_EVENTS
from raftproof.oracle.action_inference import FROM_LEADER
from raftproof.oracle.trace_format import PreVote, RequestVote

Part = set[int]
"""A group of events, by their numbers, that shrinking keeps or removes as a whole."""


class FailingSchedule(NamedTuple):
    """The events that were possible in a replay, up to the failure, and what each of them did."""

    schedule: Schedule
    executed: Sequence[Executed]
    recovery_steps: int
    """For a stall, the number of steps that the liveness test takes before the cluster starts to repeat itself."""


Attempt = Callable[[Schedule], FailingSchedule | None]
"""A function that replays a schedule, and returns None if it no longer fails. It may raise LimitReachedError."""

MIN_MEMBERS = 3
"""The smallest cluster to shrink to. Smaller clusters have bugs of their own, which could replace the original bug."""

EVENTS_PER_CLUSTER_SIZE = 5_000
"""The budget, in replayed events, for the attempts to reproduce a failure with one smaller cluster size."""

OTHER_SEEDS = 6

GROWTH = 1.25
"""The factor between the lengths of the prefixes or suffixes that shrinking tries. Trying all would be quadratic."""

MAX_WINDOW = 4
"""The most consecutive groups of events that shrinking removes at once. An election with one voter has 3 or 4."""


class ScheduleShrinker:
    """Tries simplifications of a failing schedule, and continues from each one that still fails."""

    def __init__(self, failing: FailingSchedule, attempt: Attempt, clock: DeclaredClock | None) -> None:
        """`clock` describes the library's own timers, or is None if the judge fires them."""
        self._failing = failing
        self._clock = clock
        self._attempt = attempt
        self._tried = {self._best}

    @property
    def _best(self) -> Schedule:
        return self._failing.schedule

    @property
    def _executed(self) -> Sequence[Executed]:
        return self._failing.executed

    def run(self) -> Schedule:
        """Return the simplest schedule that is found. Raises LimitReachedError if the budget is spent before."""
        self._improve_by(prefixes)  # each other attempt would replay the whole of a long stall
        self._improve_by(self._without_ticks)
        before = None
        while self._best != before:
            before = self._best
            self._improve_by(self._without_ingredients)
            self._improve_by(prefixes)
            self._improve_by(suffixes)
            self._improve_by(without_kinds)
            self._improve_by(with_fewer_members)
            self._improve_by(self._effective_parts)
            self._remove_parts(self._inputs, self._with_consequences)
            self._improve_by(self._effective_parts)
            self._improve_by(with_fewer_members)
            self._improve_by(simpler_setups)
            self._remove_parts(lambda: parts_of(self._executed), set)
            if self._best == before:  # these passes take many attempts, and gain little
                self._improve_by(self._without_windows)
                self._improve_by(simpler_events)
                self._improve_by(lambda best: chain(*map(with_fewer_members, self._with_other_seeds(best))))
        failing = filter(None, map(self._attempt, self._with_other_seeds(self._best)))
        return min([self._failing, *failing], key=lambda each: each.recovery_steps).schedule

    def _with_other_seeds(self, schedule: Schedule) -> list[Schedule]:
        """Return copies of a stall's schedule with other seeds, so that the library draws other election timeouts.

        These timeouts decide who wins the elections of the liveness test, and after how many attempts.
        """
        seeds = range(OTHER_SEEDS if self._clock and schedule.down is not None else 0)
        return [schedule._replace(setup=schedule.setup._replace(seed=seed)) for seed in seeds]

    def _remove_parts(self, parts: Callable[[], list[Part]], completed: Callable[[set[int]], set[int]]) -> None:
        """Try to remove half of the event groups, then quarters, and so on. `completed` adds back required events."""

        def attempt(kept: Sequence[Part]) -> Schedule | None:
            return self._best if self._improves(self._only(completed(set().union(*kept)))) else None

        for _ in shrink_once(self._best, lambda _: parts(), attempt):
            pass

    def _only(self, numbers: Collection[int]) -> Schedule:
        return self._best._replace(events=tuple(event for event in self._best.events if event.number in numbers))

    def _inputs(self) -> list[Part]:
        return parts_of([each for each in self._executed if each.event.do != "deliver" and not is_idle_interval(each)])

    def _with_consequences(self, inputs: set[int]) -> set[int]:
        """Return the events `inputs`, plus the deliveries that they cause and the idle intervals before all of them."""
        kept = {BEGIN, *inputs}
        for event in self._best.events:
            if event.do == "deliver" and event.source in kept:
                kept.add(event.number)
        return with_idle_intervals(kept, self._executed)

    def _without_windows(self, schedule: Schedule) -> Iterator[Schedule]:
        """Yield schedules that each omit a few consecutive event groups, which halving may never remove together."""
        parts = parts_of(self._executed)
        for size in range(MAX_WINDOW, 1, -1):
            for start in range(len(parts) - size + 1):
                yield self._only(set().union(*parts[:start], *parts[start + size :]))

    def _without_ticks(self, schedule: Schedule) -> Iterator[Schedule]:
        if self._clock and (schedule.setup.options.ticks or any(event.do == "tick" for event in schedule.events)):
            plain = without_clocks(schedule, self._executed)
            yield plain
            events = [*plain.events, *idle_intervals_before_votes(self._executed, self._clock.heartbeat_ticks)]
            yield plain._replace(events=tuple(sorted(events, key=lambda event: event.number)))

    def _without_ingredients(self, schedule: Schedule) -> Iterator[Schedule]:
        """Yield schedules that each omit one kind of unusual event or setting, such as all restarts or snapshots."""
        for ingredient in sorted(ingredients_of(schedule.setup, self._executed, schedule.down)):
            yield without_ingredient(schedule, self._executed, ingredient) or schedule

    def _effective_parts(self, schedule: Schedule) -> Iterator[Schedule]:
        for keeps_responses in (False, True):
            yield self._only(with_idle_intervals(effective_events(self._executed, keeps_responses), self._executed))

    def _improve_by(self, candidates: Callable[[Schedule], Iterator[Schedule]]) -> None:
        while any(map(self._improves, candidates(self._best))):
            pass

    def _improves(self, candidate: Schedule) -> bool:
        if candidate in self._tried:
            return False
        self._tried.add(candidate)
        result = self._attempt(candidate)
        if result is None or complexity(result.schedule) >= complexity(self._best):
            return False
        self._failing = result
        self._tried.add(self._best)
        self._improve_by(self._without_ticks)  # it may succeed only now, and saves more than any other pass
        return True


def complexity(schedule: Schedule) -> tuple[int, ...]:
    setup = schedule.setup
    faults = sum((event.crash_after is not None) + event.hears_leader for event in schedule.events)
    options = sum(getattr(setup.options, mode) for mode in MODES) + len(setup.options.library)
    timeouts = sum(event.do == "timeout" for event in schedule.events)
    return len(schedule.events), len(setup.servers), len(schedule.down or ()), options, faults, timeouts


def is_idle_interval(executed: Executed) -> bool:
    """Return whether an event only lets a heartbeat interval pass at a server that does not lead."""
    return executed.is_idle and executed.event.do == "heartbeat" and executed.before.role != "leader"


def parts_of(run: Sequence[Executed]) -> list[Part]:
    """Group a run's events for shrinking. A round of ticks or a server's idle period is one group; others are alone."""
    parts: list[Part] = []
    ticked: set[str] = set()
    moment: Part = set()
    idle_periods: dict[str, Part] = {}
    for executed in run:
        server = executed.event.server
        if executed.event.do == "tick":
            if server in ticked:
                ticked, moment = set(), set()
            ticked.add(server)
            part = moment
        elif is_idle_interval(executed):
            part = idle_periods.setdefault(server, set())
        else:
            idle_periods.pop(server, None)
            part = set()
        if not part:
            parts.append(part)
        part.add(executed.event.number)
    return parts


def with_idle_intervals(kept: set[int], run: Sequence[Executed]) -> set[int]:
    """Return the event numbers `kept`, plus the idle intervals that precede each kept event on its server."""
    is_next_kept: dict[str, bool] = {}
    for executed in reversed(run):
        event = executed.event
        if not is_idle_interval(executed):
            is_next_kept[event.server] = event.number in kept
        elif is_next_kept.get(event.server, True):
            kept.add(event.number)
    return kept


def effective_events(run: Sequence[Executed], keeps_responses: bool) -> set[int]:
    """Omit each delivery or heartbeat that changes no reported state, and sends nothing that a kept event receives.

    A response may change what no adapter reports, such as a count of votes, so it can be worth keeping.
    """
    needed = {executed.event.number for executed in run[-1:]}
    for executed in reversed(run):
        event = executed.event
        is_response = keeps_responses and (event.message_type or "").endswith("Response")
        has_effect = any(step.state != executed.before or step.log for step in executed.steps)
        if event.number in needed or event.do not in ("deliver", "heartbeat") or has_effect or is_response:
            needed |= {event.number, event.source}
    return needed


def with_fewer_members(schedule: Schedule) -> Iterator[Schedule]:
    """Yield versions of a schedule for smaller clusters, smallest first, dropping the least active servers first."""
    members, events = schedule.setup.members, schedule.events
    activity = Counter(event.server for event in events)
    by_activity = sorted(members, key=lambda server: (activity[server], -members.index(server)))
    choices = 1 + EVENTS_PER_CLUSTER_SIZE // (1 + len(events))
    for size in range(MIN_MEMBERS, len(members)):
        if size % 2 == 1 or len(members) % 2 == 0:
            removals = list(combinations(by_activity, len(members) - size))
            dropped = (without_servers(schedule, removed) for removed in removals)
            merged = (
                without_servers(schedule, removed, substitute)
                for removed in removals
                for substitute in members
                if substitute not in removed
            )
            yield from islice(chain(dropped, merged), choices)


def prefixes(schedule: Schedule) -> Iterator[Schedule]:
    """Yield versions of a stall's schedule in which the faults end earlier, shortest first.

    A long run has usually passed through several states from which the cluster would not have recovered either.
    """
    length = 1
    while schedule.down is not None and length < len(schedule.events):
        yield schedule._replace(events=schedule.events[:length])
        length = ceil(length * GROWTH)


def suffixes(schedule: Schedule) -> Iterator[Schedule]:
    """Yield shorter versions of the schedule that drop everything before some election timeout, shortest first.

    A bug often needs only the last election or two, so these versions have a good chance of still failing.
    """
    events = schedule.events
    tried = 0
    for length in range(1, len(events)):
        if events[-length].do == "timeout" and length >= GROWTH * tried:
            tried = length
            yield schedule._replace(events=events[-length:])


def without_kinds(schedule: Schedule) -> Iterator[Schedule]:
    """Yield versions without all events of one kind, such as reads, or of one server.

    Membership changes need this pass: a server that takes no steps may still have to be a member.
    """
    events = schedule.events
    for do in dict.fromkeys(event.do for event in events):
        yield schedule._replace(events=tuple(event for event in events if event.do != do))
    for server in dict.fromkeys(event.server for event in events):
        yield schedule._replace(events=tuple(event for event in events if event.server != server))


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


def idle_intervals_before_votes(run: Sequence[Executed], heartbeat_ticks: int) -> Iterator[ClusterEvent]:
    """Yield "heartbeat" events that stand for the time between a leader's last message and a vote request.

    A follower may refuse to vote soon after hearing its leader, so this time matters although nothing happens in it.
    Rounding is always down, because one tick too many could fire an election timer.
    """
    idle_periods: dict[str, list[ClusterEvent]] = defaultdict(list)
    for executed in run:
        message, before = executed.message, executed.before
        idle_period = idle_periods[executed.event.server]
        if executed.is_idle:
            idle_period.append(executed.event)
        elif isinstance(message, PreVote | RequestVote):
            intervals = idle_period[heartbeat_ticks - 1 :: heartbeat_ticks] if before.role == "follower" else []
            yield from (replace(tick, do="heartbeat") for tick in intervals)
            del idle_period[: len(intervals) * heartbeat_ticks]
        is_from_leader = message is not None and type(message) in FROM_LEADER and message.term >= before.term
        if is_from_leader or executed.event.do == "crash" or any(step.state != before for step in executed.steps):
            idle_period.clear()


def simpler_events(schedule: Schedule) -> Iterator[Schedule]:
    events = schedule.events
    for position, event in enumerate(events):
        before, after = events[:position], events[position + 1 :]
        if event.crash_after is not None or event.hears_leader:
            yield schedule._replace(events=(*before, replace(event, crash_after=None, hears_leader=False), *after))
        if event.do == "timeout":  # at a leader that counts ticks, it stands for many heartbeats
            yield schedule._replace(events=(*before, replace(event, do="heartbeat"), *after))
        if event.do == "heartbeat":  # an idle period may be longer than it needs to be
            yield schedule._replace(events=(*before, *after))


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


def without_servers(schedule: Schedule, removed: Sequence[str], substitute: str | None = None) -> Schedule:
    """Return the schedule for a cluster without the given servers. The others are renumbered.

    The events of the removed servers are moved to the server `substitute` if it is given, and are otherwise dropped.
    """
    old = schedule.setup
    kept = [server for server in old.servers if server not in removed]
    members = sum(server in old.members for server in kept)
    setup = old.resized(members, len(kept) - members)
    names = dict(zip(kept, setup.servers, strict=True))
    actors = names | dict.fromkeys(removed, names[substitute]) if substitute else names

    def renamed(servers: Sequence[str]) -> tuple[str, ...]:
        return tuple(names[server] for server in servers if server in names)

    events = tuple(
        replace(
            event,
            server=actors[event.server],
            sender=actors.get(event.sender or ""),
            member=actors.get(event.member or ""),
            add=renamed(event.add),
            remove=renamed(event.remove),
        )
        for event in schedule.events
        if substitute or {event.server, event.sender, event.member}.isdisjoint(removed)
    )
    return Schedule(setup, events, None if schedule.down is None else renamed(schedule.down))
