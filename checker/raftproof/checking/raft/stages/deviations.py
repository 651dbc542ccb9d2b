"""Follows a *deviation*, a step that the specification forbids, to a violated property.

A deviation only shows that the rules differ from Raft's. Whether they are unsafe often becomes clear only many steps
later, beyond the bounds in which the step was found. So the walker continues its behaviour, in larger bounds.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from itertools import cycle
from typing import Any, NamedTuple

from raftimpl.description import Description
from raftproof.checking.engine import Counterexample, ResultData, SimulationData
from raftproof.checking.raft.bounds import MAX_COUNT, Bounds
from raftproof.checking.raft.liveness.synchrony import LIVENESS, liveness_property
from raftproof.checking.raft.properties import raft_properties, safety
from raftproof.checking.raft.properties.contract import CLAUSES
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME, last_step, refinement_of
from raftproof.checking.raft.properties.waivers import guard_name, waived_names
from raftproof.checking.raft.random_runs import Finding, PropertiesWithin, finding_of, plan_walks, walks
from raftproof.common.resource_limits import INTERRUPTED, Budget, Limit, LimitError, LimitKind
from raftproof.model import Property, PropertyKind
from raftspec.properties import DERIVED_STATE_FOLLOWS_THE_LOG

CONTINUATIONS = 300
ROUNDS = 4
"""The length of a continuation."""

LIVENESS_CONTINUATIONS = 20
"""The number of continuations of one round that are checked for liveness, which is slow."""

MORE_EVENTS = {"terms": 14, "writes": 10, "reads": 5, "crashes": 2, "heartbeats": 19, "quorum_timeouts": 4}
"""How much each bound grows."""

MORE_IF_ANY = {"compactions": 2, "changes": 2, "transfers": 1}
"""How much these bounds grow, unless they are 0: events that the deviation did not need would only distract."""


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


def enlarged(bounds: Bounds, kept: Collection[str]) -> tuple[Bounds, Bounds]:
    """Return two larger bounds for the continuations, with free elections and all links. The `kept` bounds stay."""

    def changed(base: Bounds, **values: Any) -> Bounds:
        return replace(base, **{name: value for name, value in values.items() if name not in kept})

    more = MORE_EVENTS | {name: count for name, count in MORE_IF_ANY.items() if getattr(bounds, name)}
    counts = {name: min(getattr(bounds, name) + count, MAX_COUNT) for name, count in more.items()}
    larger = changed(bounds, candidates={}, cut=(), **counts)
    # If a message has room for the leader's no-op, no entry of an earlier term ever arrives alone, as in Figure 8.
    return larger, changed(larger, batch=1, lost_entries=larger.crashes > 0)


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
) -> Finding | None:
    """Search for a violation of one of the named properties after a deviation. Raises LimitError."""
    settings = enlarged(bounds, kept)
    properties = partial(harms, bounds, design=design, names=names)
    found = violation_after([deviation], settings, design, properties, CONTINUATIONS, ROUNDS, budget)
    if not found and (wants_all(bounds, design, names) or LIVENESS in names) and LIVENESS not in waived_names(design):

        def liveness(larger: Bounds) -> list[Property]:
            return [liveness_property(larger, design)]

        return violation_after([deviation], settings[:1], design, liveness, LIVENESS_CONTINUATIONS, 1, budget)
    return found


def violation_after(
    starts: Sequence[Counterexample],
    settings: Sequence[Bounds],
    design: Description,
    properties: PropertiesWithin,
    runs: int,
    rounds: int,
    budget: Budget,
) -> Finding | None:
    """Continue each of the `starts` within each of the `settings` in turn, of which the first is the mildest.

    The result is shrunk, and is the same in every run. None proves nothing. Raises LimitError.
    """
    plans = [plan_walks(bounds, design, properties(bounds), rounds) for bounds in settings]
    in_turn = cycle(plan._replace(start=start.events) for start in starts for plan in plans)
    violating = next((walker for walker in walks(in_turn, range(runs), budget) if walker.violated), None)
    return finding_of(violating, design, properties, settings[0]) if violating else None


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
