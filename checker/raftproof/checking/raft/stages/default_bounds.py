"""Chooses the bounds that the user has not named, so that a check ends within about a minute.

The choice rests on an estimate from the bounds alone, never on the clock, so it is the same on every machine. A wrong
estimate costs time, but cannot falsify a verdict, which always names its bounds.
"""

import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import product
from typing import Any

from raftimpl.core.raft import MAX_SERVERS
from raftproof.checking.raft.bounds import DECLARATIONS, UNCOUNTED, Bounds
from raftproof.checking.raft.liveness.recovery import RECOVERY
from raftproof.checking.raft.liveness.synchrony import LIVENESS
from raftproof.checking.raft.properties.reachability import may_install_snapshots
from raftproof.checking.raft.stages.levels import has_properties, reduce_bounds
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.model import Network

CHOSEN = ("terms", "writes", "crashes")
"""The bounds whose values `check` chooses so that it ends soon, unless the user has set them."""

QUICK_S = 30
"""The largest estimate of a quick check. It leaves room for the smaller levels, and for a machine half as fast.

The user is told that any other check will be long.
"""

SMALL_CHECK_S = 0.7
"""The CPU time of three servers with two terms and no other event. Each bound multiplies it by its `cost`."""

PROPERTY_FACTORS = {LIVENESS: 2.3, RECOVERY: 6}

EXACT_CHECK_S = {Network.FIFO: 0.4, Network.DUPLICATING: 1, Network.UNORDERED: 16}
"""Like `SMALL_CHECK_S`, but in bfs mode."""


def estimate_seconds(problem: RaftCheck) -> float:
    """Return a rough estimate of a check's CPU time. Far from the measured bounds, it may be wrong many times over."""
    bounds, by_terms = problem.bounds, problem.route.by_terms
    counts = {name: getattr(bounds, name) for name, declared in DECLARATIONS.items() if declared.cost != 1}
    if not bounds.spares:  # only removals are possible, and they soon leave a cluster with few states
        counts["changes"] = min(bounds.changes, max(1, bounds.servers - 2))
    if by_terms:  # only the first event of these kinds costs time, and crashes cost none
        counts |= {name: min(1, counts[name]) for name in UNCOUNTED} | {"crashes": 0}
    # The ordinary search multiplies the outcomes of all elections, so it grows faster with servers and terms.
    server_factor, term_factor = (2, 6.5) if by_terms or bounds.terms == 1 else (8, 20)
    if bounds.servers < 3:  # no server can be left behind, which removes most states
        server_factor = 20
    powers = [
        (server_factor, bounds.servers - 3),
        (term_factor, bounds.terms - 2),
        (0.5, len(bounds.candidates) + len(bounds.cut)),
        *((DECLARATIONS[name].cost, count) for name, count in counts.items()),
    ]
    # Logarithms, because bounds in the thousands would overflow.
    growth = math.exp(min(100, sum(exponent * math.log(factor) for factor, exponent in powers)))
    if problem.mode in (None, "abstraction") and bounds.network is Network.DUPLICATING:
        seconds = SMALL_CHECK_S * growth
    else:  # an exact search also multiplies the sets of messages in flight
        seconds = EXACT_CHECK_S[bounds.network] * growth**2 * (50 if problem.mode == "reference" else 1)
    if bounds.is_symmetric and not problem.symmetry:
        seconds *= math.factorial(bounds.servers) / 2
    return seconds * math.prod(PROPERTY_FACTORS.get(name, 1) for name in problem.properties)


def choose_quick_bounds(problem: RaftCheck, named: Collection[str], only: Sequence[str] = ()) -> Bounds:
    """Return the most useful bounds that are quick to check, or the quickest useful ones if none is.

    The `named` bounds keep their values, and the properties in `only` remain applicable. Changed rules and quorums keep
    all their bounds, because a missed bug is worse than a long check, and the levels find most bugs early.
    """
    full = problem.bounds
    if not problem.design.is_standard or full.has_custom_quorums or set(CHOSEN) <= set(named):
        return full
    choices = [bounds for bounds in alternatives_to(full, named) if has_properties(bounds, only)]
    fewest = min(count_idle_options(bounds) for bounds in choices)
    choices = [bounds for bounds in choices if count_idle_options(bounds) == fewest]
    choices.sort(key=usefulness, reverse=True)

    def seconds(bounds: Bounds) -> float:
        return estimate_seconds(replace(problem, bounds=bounds))

    return next((bounds for bounds in choices if seconds(bounds) <= QUICK_S), min(choices, key=seconds))


def alternatives_to(full: Bounds, named: Collection[str]) -> Iterator[Bounds]:
    """Yield `full` with every smaller value of the unnamed writes and crashes. If members change, a spare may join.

    The terms stay, because most bugs need a change of leader.
    """
    free = [name for name in ("writes", "crashes") if name not in named]
    ranges = [range(getattr(full, name) + 1) for name in free]
    for values in product(*ranges):
        bounds = reduce_bounds(full, dict(zip(free, values, strict=True)))
        yield bounds
        if bounds.changes and "spares" not in named and bounds.all_servers < MAX_SERVERS:
            yield replace(bounds, spares=1)


def count_idle_options(bounds: Bounds) -> int:
    """Return how many of the user's options would have no effect within `bounds`."""
    default = Bounds()
    limits_messages = (bounds.batch, bounds.batch_bytes) != (default.batch, default.batch_bytes)
    are_idle = (
        bounds.compactions and not may_install_snapshots(bounds),
        bounds.forwarding and not (bounds.writes or bounds.reads),
        bounds.learners and not bounds.spares,
        bounds.changes and bounds.all_servers < 2,
        (bounds.lost_entries or limits_messages) and not bounds.writes,
    )
    return sum(map(bool, are_idle))


def usefulness(bounds: Bounds) -> tuple[int, ...]:
    """Return a sort key. The first event of a kind matters more than the second."""
    return bounds.spares, bounds.writes > 0, bounds.crashes > 0, bounds.writes, bounds.crashes


def next_larger_bounds(problem: RaftCheck, named: Collection[str]) -> Bounds | None:
    """Return the bounds with one unnamed bound raised by one, or None if the user has named all that matter."""
    bounds = problem.bounds
    free = [name for name in CHOSEN if name not in named]
    if problem.route.by_terms and bounds.crashes and "crashes" in free:  # they are unlimited already
        free.remove("crashes")
    if not free:
        return None
    name = min(free, key=lambda name: getattr(bounds, name))
    raised: dict[str, Any] = {name: getattr(bounds, name) + 1}
    return replace(bounds, **raised)
