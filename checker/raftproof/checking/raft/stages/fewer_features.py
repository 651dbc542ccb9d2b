"""Cuts a counterexample from a script or a sampled run down to the features that it needs.

Such runs use PreVote, snapshots and transfers to reach their situations. Shrinking cannot remove those steps, because
the later ones depend on them: with PreVote, every election needs pre-votes. So each feature is switched off in turn,
and the same violation is sought without it, first in the same steps and then in random variations of them.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import repeat
from typing import Any

from raftimpl.core import types as core
from raftimpl.description import Description
from raftproof.checking.engine import Counterexample, Event, ResultData
from raftproof.checking.raft.bounds import DECLARATIONS, Bounds
from raftproof.checking.raft.liveness.synchrony import LIVENESS
from raftproof.checking.raft.process import is_delivery
from raftproof.checking.raft.properties import property_named
from raftproof.checking.raft.random_runs import Finding, plan_walks, shrunk, tightened, walks
from raftproof.checking.raft.stages.deviations import ROUNDS, is_deviation, known_deviation
from raftproof.checking.raft.walker import WalkPlan
from raftproof.common.errors import UsageError
from raftproof.common.resource_limits import Budget, LimitError

FEATURES = ("pre_vote", "transfers", "compactions", "changes", "reads", "forwarding", "crashes", "quorum_timeouts")
"""The bounds to switch off, in this order."""

VARIATIONS = 60
"""How many random variations of a counterexample are tried in each smaller set of bounds."""


def with_fewest_features(result: ResultData, design: Description, budget: Budget) -> ResultData:
    """Return a result with a simpler counterexample or deviation, and the least bounds that contain it.

    A limit or Ctrl-C ends the search with the simplest one so far.
    """
    found = result.counterexample or result.deviation
    if found is None:
        return result
    best = Finding(found, Bounds.from_dict(result.bounds))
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
    bounds: Bounds, known: Finding, max_steps: int, design: Description, budget: Budget
) -> Finding | None:
    """Search for the `known` finding within smaller bounds. None proves nothing. Raises LimitError."""
    found = known.counterexample
    if bounds == known.bounds:
        return None
    try:
        properties = [] if found.error else [property_named(found.violated, bounds, design)]
        plan = plan_walks(bounds, design, properties, ROUNDS)
    except UsageError:  # the rules insist on the feature
        return None
    for events in variations(found, plan, budget):
        other = shrunk(events, found.violated, bounds, design, properties)
        if other and other.counterexample.length <= max_steps and is_same_finding(other, known, design):
            return other
    return None


def variations(found: Counterexample, plan: WalkPlan, budget: Budget) -> Iterator[Sequence[Event]]:
    """Yield the events of a counterexample, and then those of its random variations that violate the same property."""
    servers = plan.bounds.all_servers  # without membership changes, there are no spare servers
    events = [substitute(event, plan.bounds) for event in found.events if event.pid < servers]
    yield events
    if found.violated != LIVENESS:  # checking it in every state of every variation would take minutes
        runs = walks(repeat(plan._replace(start=events)), range(VARIATIONS), budget)
        yield from (walker.events for walker in runs if walker.violated == found.violated)


def substitute(event: Event, bounds: Bounds) -> Event:
    """Replace an event that the bounds exclude by the timeout that makes its server send the same messages."""
    input: Any = event.input
    if not bounds.transfers and is_delivery(input, core.TimeoutNow):
        return Event(event.pid, core.ElectionTimeout())
    if not bounds.reads and (isinstance(input, core.ReadRequest) or is_delivery(input, core.ReadIndexRequest)):
        return Event(event.pid, core.HeartbeatTimeout())
    return event


def is_same_finding(one: Finding, other: Finding, design: Description) -> bool:
    """Return whether two violations of a property raise the same exception, or deviate in the same way, if at all."""
    if is_deviation(one.counterexample):
        return known_deviation(*one, design) == known_deviation(*other, design)
    return one.counterexample.error == other.counterexample.error
