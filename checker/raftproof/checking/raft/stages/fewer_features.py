"""Cuts a counterexample from a script down to the features that it needs.

A script uses PreVote, snapshots and transfers to reach its situations. Shrinking cannot remove those steps, because
the later ones depend on them: with PreVote, every election needs pre-votes. So each feature is switched off in turn,
and the same violation is sought without it, first in the same steps and then in random variations of them.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from raftimpl.core import types as core
from raftimpl.description import Description
from raftproof.checking.engine import Counterexample, Event, ResultData
from raftproof.checking.engine.counterexamples import counterexample, explained
from raftproof.checking.engine.execution import MAX_CACHED
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.shrinking import shrink_behaviour
from raftproof.checking.raft.bounds import DECLARATIONS, Bounds
from raftproof.checking.raft.liveness.synchrony import LIVENESS
from raftproof.checking.raft.process import is_delivery
from raftproof.checking.raft.properties import property_named
from raftproof.checking.raft.stages.deviations import (
    LEADERSHIPS,
    Consequence,
    Continuation,
    is_deviation,
    known_deviation,
    tightened,
)
from raftproof.checking.raft.system import raft_system
from raftproof.common.errors import UsageError
from raftproof.common.randomness import Rng
from raftproof.common.resource_limits import Budget, LimitError
from raftproof.model import Property

FEATURES = ("pre_vote", "transfers", "compactions", "changes", "reads", "forwarding", "crashes", "quorum_timeouts")
"""The bounds to switch off, in this order."""

VARIATIONS = 60
"""How many random variations of a counterexample are tried in each smaller set of bounds."""


def with_fewest_features(result: ResultData, design: Description, budget: Budget) -> ResultData:
    """Return the result of a script with a simpler counterexample or deviation, and the least bounds that contain it.

    A limit or Ctrl-C ends the search with the simplest one so far.
    """
    found = result.counterexample or result.deviation
    if found is None:
        return result
    best = Consequence(found, Bounds.from_dict(result.bounds))
    with suppress(LimitError, KeyboardInterrupt):
        for name in () if result.limit else FEATURES:
            best = same_finding_within(switched_off(name, best.bounds), best, found.length, design, budget) or best
    bounds = tightened(best.bounds, design, best.counterexample.events).to_dict()
    if result.counterexample:
        return replace(result, counterexample=best.counterexample, bounds=bounds, depth=best.counterexample.length)
    return replace(result, deviation=best.counterexample, bounds=bounds)


def switched_off(feature: str, bounds: Bounds) -> Bounds:
    """Return the bounds without a feature, and without the options that need it."""
    names = [name for name, declared in DECLARATIONS.items() if feature in (name, declared.needs)]
    off: dict[str, Any] = {name: type(getattr(bounds, name))() for name in names}
    return replace(bounds, **off)


def same_finding_within(
    bounds: Bounds, known: Consequence, max_steps: int, design: Description, budget: Budget
) -> Consequence | None:
    """Search for the `known` finding within smaller bounds. None proves nothing. Raises LimitError."""
    found = known.counterexample
    if bounds == known.bounds:
        return None
    try:
        semantics = Semantics(raft_system(bounds, design), MAX_CACHED)
    except UsageError:  # the rules insist on the feature
        return None
    properties = [] if found.error else [property_named(found.violated, bounds, design)]
    for events in variations(found, semantics, bounds, properties, budget):
        if shortest := shrink_behaviour(semantics, properties, found.violated, events):
            other = Consequence(explained(counterexample(semantics, found.violated, shortest), properties), bounds)
            if len(shortest) <= max_steps and is_same_finding(other, known, design):
                return other
    return None


def variations(
    found: Counterexample, semantics: Semantics, bounds: Bounds, properties: Sequence[Property], budget: Budget
) -> Iterator[Sequence[Event]]:
    """Yield the events of a counterexample, and then those of its random variations that violate the same property."""
    servers = len(semantics.system.processes)  # without membership changes, there are no spare servers
    events = [substitute(event, bounds) for event in found.events if event.pid < servers]
    yield events
    if found.violated == LIVENESS:  # checking it in every state of every variation would take minutes
        return
    for seed in range(VARIATIONS):
        budget.require_within_limits(0, 0, 0, VARIATIONS - seed)
        run = Continuation(semantics, bounds, Monitor(properties), events, Rng(seed))
        run.go_on(LEADERSHIPS)
        if run.violated == found.violated:
            yield run.events


def substitute(event: Event, bounds: Bounds) -> Event:
    """Replace an event that the bounds exclude by the timeout that makes its server send the same messages."""
    input: Any = event.input
    if not bounds.transfers and is_delivery(input, core.TimeoutNow):
        return Event(event.pid, core.ElectionTimeout())
    if not bounds.reads and (isinstance(input, core.ReadRequest) or is_delivery(input, core.ReadIndexRequest)):
        return Event(event.pid, core.HeartbeatTimeout())
    return event


def is_same_finding(one: Consequence, other: Consequence, design: Description) -> bool:
    """Return whether two violations of a property raise the same exception, or deviate in the same way, if at all."""
    if is_deviation(one.counterexample):
        return known_deviation(*one, design) == known_deviation(*other, design)
    return one.counterexample.error == other.counterexample.error
