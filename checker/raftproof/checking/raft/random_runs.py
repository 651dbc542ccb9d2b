"""Runs the walker with fixed seeds, and turns a violation into a short counterexample within small bounds.

The work is counted in runs, so the result is the same on every machine.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple

from raftimpl.core import types as core
from raftimpl.description import Description
from raftproof.checking.engine import Counterexample, Event
from raftproof.checking.engine.counterexamples import counterexample, execute, explained
from raftproof.checking.engine.execution import MAX_CACHED
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.shrinking import shrink_behaviour
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.process import ModelInput, ModelNode, RaftProcess
from raftproof.checking.raft.system import raft_system
from raftproof.checking.raft.walker import Walker, WalkPlan
from raftproof.common.errors import ModelError, UsageError
from raftproof.common.randomness import Rng, seed_of_walk
from raftproof.common.resource_limits import Budget
from raftproof.model import DEFER, Deferral, Deliver, Property, Step

COUNTS = ("terms", "writes", "reads", "crashes", "heartbeats", "quorum_timeouts", "compactions", "changes", "transfers")
"""The bounds that count events, in the order in which `tightened` lowers them."""

SETTINGS = ("lost_entries", "saved_commits", "crash_points", "batch", "batch_bytes", "lossy", "network")
"""The settings that a walk may have made harsher or odder than its violation needs."""

type PropertiesWithin = Callable[[Bounds], Sequence[Property]]
"""Returns the properties to check. Some depend on the bounds, such as those on the size of messages."""


class Finding(NamedTuple):
    """A behaviour that violates a property, and bounds that contain it."""

    counterexample: Counterexample
    bounds: Bounds


class LazyProcess(RaftProcess):
    """A server that offers its inputs without trying each of them first, which would take most of a run's time.

    The additional inputs have no effect, so every behaviour is also a behaviour of `RaftProcess`.
    """

    def inputs(self, node: ModelNode) -> Iterable[ModelInput]:
        yield from (input for input, _ in self._core_inputs(node))
        yield from self._choices(node)

    def step(self, node: ModelNode, input: ModelInput | Deliver) -> Step | Deferral:
        if isinstance(input, core.ClientRequest | core.TransferLeadership) and not self._matters(node, input):
            return DEFER
        return super().step(node, input)


def plan_walks(bounds: Bounds, design: Description, properties: Sequence[Property], rounds: int) -> WalkPlan:
    semantics = Semantics(raft_system(bounds, design, LazyProcess), MAX_CACHED)
    return WalkPlan(bounds, semantics, Monitor(properties), rounds)


def walks(plans: Iterable[WalkPlan], seeds: range, budget: Budget | None = None) -> Iterator[Walker]:
    """Yield a finished walk for each seed, each with the next of the `plans`. Raises LimitError."""
    steps = 0
    for seed, plan in zip(seeds, plans, strict=False):
        if budget:
            budget.require_within_limits(steps, steps, 0, seeds.stop - seed)
        walker = Walker(plan, Rng(seed_of_walk(seed, 1)))  # the seed itself may have drawn the plan
        walker.walk()
        steps += len(walker.events)
        yield walker


def shrunk(
    events: Sequence[Event], violated: str, bounds: Bounds, design: Description, properties: Sequence[Property]
) -> Finding | None:
    """Return a minimal part of the events that violates the named property within `bounds`, or None if they do not."""
    for process in (LazyProcess, RaftProcess):  # the first shrinks much faster, and `replay` needs the second
        semantics = Semantics(raft_system(bounds, design, process))
        shorter = shrink_behaviour(semantics, properties, violated, events)
        if shorter is None:
            return None
        events = shorter
    return Finding(explained(counterexample(semantics, violated, events), properties), bounds)


def finding_of(walker: Walker, design: Description, properties: PropertiesWithin, mild: Bounds) -> Finding:
    """Return the shrunk violation of a walk, with the least counts, and with the settings of `mild` if it allows."""
    assert walker.violated
    found = shrunk(walker.events, walker.violated, walker.bounds, design, properties(walker.bounds))
    if found is None:
        raise ModelError(f"the rules are not deterministic: a violation of {walker.violated} does not occur again")
    for name in SETTINGS:
        if (milder := replace(found.bounds, **{name: getattr(mild, name)})) != found.bounds:
            found = shrunk(found.counterexample.events, walker.violated, milder, design, properties(milder)) or found
    return found._replace(bounds=tightened(found.bounds, design, found.counterexample.events))


def tightened(bounds: Bounds, design: Description, events: Sequence[Event]) -> Bounds:
    """Return bounds with the least counts that still contain a behaviour."""
    for name in COUNTS:
        for count in range(getattr(bounds, name)):
            fewer: dict[str, Any] = {name: count}
            with suppress(UsageError):  # some flags need at least one event
                smaller = replace(bounds, **fewer)
                if execute(Semantics(raft_system(smaller, design)), events) is not None:
                    bounds = smaller
                    break
    return bounds
