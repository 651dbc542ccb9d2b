"""Follows a *deviation*, a step that the specification forbids, to a violated property.

A deviation only shows that the rules differ from Raft's. Whether they are unsafe often becomes clear only many steps
later, beyond the bounds in which the step was found. So random continuations of its behaviour are tried, in larger
bounds. They consist of macro steps within a partition: most violations require a whole election by just the right
servers, which single random steps rarely complete.
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.description import Description
from raftproof.checking.engine import Counterexample, Event, ResultData, SimulationData
from raftproof.checking.engine.counterexamples import counterexample, execute, explained
from raftproof.checking.engine.execution import MAX_CACHED, TakenEvent
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.shrinking import shrink_behaviour
from raftproof.checking.raft.bounds import MAX_COUNT, Bounds
from raftproof.checking.raft.liveness.synchrony import LIVENESS, liveness_property
from raftproof.checking.raft.macro_steps import Group, RandomRun, kind_of_input
from raftproof.checking.raft.process import Crash, CrashWithin, HearsLeader
from raftproof.checking.raft.properties import raft_properties, safety
from raftproof.checking.raft.properties.contract import CLAUSES
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME, last_step, refinement_of
from raftproof.checking.raft.properties.waivers import guard_name, waived_names
from raftproof.checking.raft.system import raft_system
from raftproof.common.errors import UsageError
from raftproof.common.randomness import Rng
from raftproof.common.resource_limits import INTERRUPTED, Budget, Limit, LimitError, LimitKind
from raftproof.model import Property, PropertyKind
from raftspec.properties import DERIVED_STATE_FOLLOWS_THE_LOG

CONTINUATIONS = 300
LEADERSHIPS = 3
"""The length of a continuation, as the number of attempts to elect a new leader."""

LIVENESS_CONTINUATIONS = 20
"""The number of short continuations that are checked for liveness, which is slow."""

MORE_EVENTS = {"terms": 6, "writes": 3, "reads": 5, "crashes": 2, "heartbeats": 19, "quorum_timeouts": 4}
"""How much each bound grows."""

MORE_IF_ANY = {"compactions": 2, "changes": 2, "transfers": 1}
"""How much these bounds grow, unless they are 0: events that the deviation did not need would only distract."""

KINDS: Sequence[type] = (
    core.ClientRequest,
    core.ReadRequest,
    core.Change,
    core.Compact,
    core.HeartbeatTimeout,
    core.TransferLeadership,
    Crash,
    CrashWithin,
    HearsLeader,
)
"""The kinds of input that occur between elections. If an input is impossible, an old message arrives instead."""


class Consequence(NamedTuple):
    """A behaviour that violates a property, and bounds that contain it."""

    counterexample: Counterexample
    bounds: Bounds


class KnownDeviation(NamedTuple):
    """A kind of forbidden step, and the size of a cluster in which its continuations have violated nothing.

    Continuations never change that size, and a wrong quorum may be harmless with four servers but not with six.
    """

    kind: str
    servers: int


def is_deviation(found: Counterexample | None) -> bool:
    """Return whether a counterexample ends in a forbidden step, and shows no more than that."""
    return found is not None and found.violated == REFINEMENT_NAME


def kind_of_deviation(step: Sequence[Any], bounds: Bounds, design: Description) -> str:
    """Return the name of a forbidden step's false guard, or else of its action and its wrong effect."""
    violation = refinement_of(bounds, design).violation(*step)
    assert violation is not None
    return guard_name(violation)


def known_deviation(found: Counterexample, bounds: Bounds, design: Description) -> KnownDeviation:
    return KnownDeviation(kind_of_deviation(last_step(found), bounds, design), bounds.servers)


def tolerating(checked: Property, known: Collection[KnownDeviation], bounds: Bounds, design: Description) -> Property:
    """Make the refinement property ignore the deviations that are known for this cluster size.

    Other properties are returned unchanged.
    """
    kinds = {deviation.kind for deviation in known if deviation.servers == bounds.servers}
    if checked.name != REFINEMENT_NAME or not kinds:
        return checked

    def is_allowed_or_known(*step: Any) -> bool:
        return checked.function(*step) or kind_of_deviation(step, bounds, design) in kinds

    return replace(checked, function=is_allowed_or_known)


def enlarged(bounds: Bounds, kept: Collection[str]) -> Bounds:
    """Return larger bounds for the continuations, with free elections and all links. The `kept` bounds stay."""
    more = MORE_EVENTS | {name: count for name, count in MORE_IF_ANY.items() if getattr(bounds, name)}
    counts: dict[str, Any] = {name: min(getattr(bounds, name) + count, MAX_COUNT) for name, count in more.items()}
    larger: dict[str, Any] = counts | {"candidates": {}, "cut": ()}
    return replace(bounds, **{name: value for name, value in larger.items() if name not in kept})


def tightened(bounds: Bounds, design: Description, events: Sequence[Event]) -> Bounds:
    """Return bounds with the least counts that still contain a behaviour."""
    for name in (*MORE_EVENTS, *MORE_IF_ANY):
        for count in range(getattr(bounds, name)):
            fewer: dict[str, Any] = {name: count}
            with suppress(UsageError):  # some flags need at least one event
                smaller = replace(bounds, **fewer)
                if execute(Semantics(raft_system(smaller, design)), events) is not None:
                    bounds = smaller
                    break
    return bounds


def has_deviation_to_follow(result: ResultData | SimulationData) -> bool:
    """Return whether a search has ended at a deviation. If it checks nothing else, that is already its answer."""
    invariants = [checked for checked in result.properties if checked.kind is PropertyKind.ALWAYS]
    return is_deviation(result.counterexample) and len(invariants) > 1


def follow_deviation[R: (ResultData, SimulationData)](
    first: R,
    design: Description,
    names: Collection[str],
    kept: Collection[str],
    budget: Budget,
    search_others: Callable[[float | None], R],
    property_result: Callable[[str, PropertyKind, Any], Any],
) -> R:
    """Search for a violation after a deviation, for `check` and for `simulate`.

    Random continuations come first. If they violate nothing, the search is repeated without the refinement property. If
    that finds no violation either, the returned result reports the deviation.

    Args:
        first: The result whose counterexample is the deviation.
        design: The rules that have deviated.
        names: The names of the checked properties.
        kept: The names of the bounds that the continuations must not exceed.
        budget: The time and the memory for everything that remains.
        search_others: Repeats the search without the refinement property, within a number of seconds.
        property_result: The class of the items in `first.properties`.
    """
    deviation = first.counterexample
    assert deviation is not None
    try:
        found = consequence_of(deviation, Bounds.from_dict(first.bounds), design, names, kept, budget)
    except (LimitError, KeyboardInterrupt) as error:
        limit = error.limit if isinstance(error, LimitError) else INTERRUPTED
        return replace(first, counterexample=None, deviation=deviation, limit=limit, properties=())
    if found:
        violated = property_result(found.counterexample.violated, PropertyKind.ALWAYS, "violated")
        return replace(
            first, counterexample=found.counterexample, bounds=found.bounds.to_dict(), properties=(violated,)
        )
    result = in_remaining_time(search_others, budget)
    return result if result.verdict == "violated" else replace(result, deviation=deviation, bounds=first.bounds)


def in_remaining_time[R: (ResultData, SimulationData)](search: Callable[[float | None], R], budget: Budget) -> R:
    """Run a second search in the time that is left. If that runs out, the result names the user's whole limit."""
    result = search(budget.remaining_limits().max_seconds)
    if result.limit and result.limit.kind is LimitKind.TIME:
        return replace(result, limit=Limit.at(LimitKind.TIME, budget.limits.max_seconds))
    return result


def consequence_of(
    deviation: Counterexample,
    bounds: Bounds,
    design: Description,
    names: Collection[str],
    kept: Collection[str],
    budget: Budget,
) -> Consequence | None:
    """Search for a violation of one of the named properties after a deviation. Raises LimitError.

    The result is shrunk, and is the same in every run. None proves nothing.
    """
    larger = enlarged(bounds, kept)
    semantics = Semantics(raft_system(larger, design), MAX_CACHED)
    searches = [(Monitor(harms(bounds, larger, design, names)), CONTINUATIONS, LEADERSHIPS)]
    if (wants_all(bounds, design, names) or LIVENESS in names) and LIVENESS not in waived_names(design):
        searches.append((Monitor([liveness_property(larger, design)]), LIVENESS_CONTINUATIONS, 0))
    for monitor, count, leaderships in searches:
        for seed in range(count):
            budget.require_within_limits(0, 0, 0, count - seed)
            run = Continuation(semantics, larger, monitor, deviation.events, Rng(seed))
            run.go_on(leaderships)
            if run.violated:
                shortest = shrink_behaviour(semantics, monitor.properties, run.violated, run.events)
                found = counterexample(semantics, run.violated, run.events if shortest is None else shortest)
                return Consequence(explained(found, monitor.properties), tightened(larger, design, found.events))
    return None


def wants_all(bounds: Bounds, design: Description, names: Collection[str]) -> bool:
    """Return whether `names` include every safety property that applies within the bounds."""
    of_bounds = raft_properties(bounds, design)
    return all(checked.name in names for checked in of_bounds if checked.kind is PropertyKind.ALWAYS)


def harms(bounds: Bounds, larger: Bounds, design: Description, names: Collection[str]) -> list[Property]:
    """Return the properties that continuations check within `larger`, for a check of `names` within `bounds`."""
    # A clause of the contract or a stale configuration would also end the search before any harm is done.
    skipped = {REFINEMENT_NAME, DERIVED_STATE_FOLLOWS_THE_LOG.name, *(clause.name for clause in CLAUSES)}
    is_complete = wants_all(bounds, design, names)  # the larger bounds have reads, and so one more property
    wanted = (checked for checked in safety(larger, design) if is_complete or checked.name in names)
    return [checked for checked in wanted if checked.name not in skipped]


class Continuation(RandomRun):
    """A deviation, followed by random macro steps. It ends at the first violation."""

    def __init__(
        self, semantics: Semantics, bounds: Bounds, monitor: Monitor, deviation: Sequence[Event], rng: Rng
    ) -> None:
        super().__init__(semantics, bounds, monitor, rng)
        self._deviation = deviation
        # The kinds of input that led to one wrong step are likely to lead to another.
        self._suspects = [kind for event in deviation if (kind := kind_of_input(event.input)) in KINDS]

    def go_on(self, leaderships: int) -> None:
        """Replay the deviation, let the current leaders handle some inputs, and then elect other leaders."""
        self._deviate(is_interrupted=leaderships > 0 and self._rng.chance(0.5))
        self._work()
        for _ in range(leaderships):
            pid = self._rng.one_of(self._servers)
            self._win(pid, self._group(pid) if self._rng.chance(0.5) else self._servers)
            self._work()

    def _deviate(self, is_interrupted: bool) -> None:
        """Take the events of the deviation, or similar ones: the shortest wrong behaviour is often harmless."""
        rng = self._rng
        varies = rng.chance(0.5)
        length = len(self._deviation)
        interruption = max(rng.below(length), rng.below(length)) if is_interrupted else None
        taken = None
        for position, event in enumerate(self._deviation):
            if position == interruption:
                waiting = self._deviation[position:] if rng.chance(0.5) else [event]
                self._commit_without({event.pid for event in waiting})
            is_varied = varies and kind_of_input(event.input) is core.Change
            taken = (None if is_varied else self.take(event)) or self._take_similar(event)
        if taken and rng.chance(0.5):  # a wrong message does harm only if it arrives
            self.deliver(taken.move.envelopes)

    def _take_similar(self, event: Event) -> TakenEvent | None:
        """Take the last message of the same type on the same link, or any input of the same kind."""
        if event.envelope:
            to, sender, message = event.envelope
            similar = [Event.delivery(envelope) for envelope in self.messages(type(message), sender, to)[-1:]]
        else:
            similar = [Event(event.pid, input) for input in self._inputs(event.pid, kind_of_input(event.input))]
        return self.take(self._rng.one_of(similar)) if similar else None

    def _commit_without(self, absent: Group) -> None:
        """Let the other servers try to commit a write, under their leader or a new one."""
        group = [pid for pid in self._servers if pid not in absent]
        if group:
            pid = self._rng.one_of([pid for pid in group if leads(self.server(pid))] or group)
            if not leads(self.server(pid)):
                self._win(pid, group)
            self.write(pid, group)
            self.heartbeat(pid, group)

    def _work(self) -> None:
        """Give some inputs, mostly to leaders. Then let each leader replicate to a part of the cluster."""
        rng = self._rng
        servers = self._servers
        groups = {pid: self._group(pid) for pid in servers}
        leaders = [pid for pid in servers if leads(self.server(pid))]
        for _ in range(rng.below(4)):
            pid = rng.one_of(leaders if leaders and rng.chance(0.7) else servers)
            kind = rng.one_of(self._suspects if self._suspects and rng.chance(0.5) else KINDS)
            self._give_random(pid, kind, groups[pid] if rng.chance(0.6) else ())
        for pid in leaders:
            if rng.chance(0.7):
                self.heartbeat(pid, groups[pid])
        if core.ReadRequest in self._suspects:  # a read can be stale only after a later commit
            for pid in sorted(leaders, key=lambda pid: self.server(pid).current_term)[:-1]:
                self.read(pid, self._group(pid))
