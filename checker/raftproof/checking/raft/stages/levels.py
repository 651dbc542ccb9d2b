"""The levels of a check: smaller bounds are explored first, so that a check that is stopped still has an answer.

Every behaviour of a level is also a behaviour of the next level. So a violation at any level is a violation within the
requested bounds, whereas only the last level can show that they hold.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any

from raftimpl.core.raft import Raft
from raftproof.checking.raft.bounds import DECLARATIONS, Bounds
from raftproof.checking.raft.properties import on_request, raft_properties
from raftproof.checking.raft.property_selection import select_properties
from raftproof.common.errors import UsageError

SMALLER_LEVELS = (
    {"terms": 1, "writes": 0, "crashes": 0},
    {"terms": 1, "writes": 1, "crashes": 1},
    {"terms": 2, "writes": 1, "crashes": 1},
)
"""The ceilings on the bounds of each smaller level.

All levels have the same servers, because a smaller cluster has other quorums, so its violations may not carry over.
"""


def smaller_levels(full: Bounds, fixed: Collection[str], only: Sequence[str]) -> list[Bounds]:
    """Return the bounds to explore before `full`, the smallest first.

    Args:
        full: The bounds that the user wants to check.
        fixed: The names of the bounds that are the same in all levels.
        only: The names of the properties that the user has chosen, if any.
    """
    levels = []
    for ceilings in SMALLER_LEVELS:
        bounds = reduce_bounds(full, {name: most for name, most in ceilings.items() if name not in fixed})
        # Only the first crash multiplies the states, so a level that merely has fewer crashes would save too little.
        is_much_smaller = bounds.terms < full.terms or bounds.writes < full.writes or bounds.crashes == 0 < full.crashes
        if is_much_smaller and bounds not in levels and has_properties(bounds, only):
            levels.append(bounds)
    return levels


def has_properties(bounds: Bounds, names: Sequence[str]) -> bool:
    """Return whether these properties apply within the bounds. A level must not hold because it leaves one out."""
    try:
        select_properties([*raft_properties(bounds, Raft), *on_request(bounds)] if names else [], names)
    except UsageError:
        return False
    return True


def reduce_bounds(bounds: Bounds, ceilings: dict[str, int]) -> Bounds:
    """Lower the terms, writes and crashes to their ceilings, as far as the other bounds allow."""
    needed = {DECLARATIONS[name].needs for name in bounds.changed}
    lower: dict[str, Any] = {
        name: min(getattr(bounds, name), max(most, int(name in needed))) for name, most in ceilings.items()
    }
    terms = lower.get("terms", bounds.terms)
    return replace(bounds, candidates={term: pid for term, pid in bounds.candidates.items() if term <= terms}, **lower)
