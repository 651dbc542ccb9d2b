"""Fits the bounds to a design: they lose the features that it omits, and name the drift if it has timers."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from raftimpl.description import Description
from raftimpl.features import Feature
from raftproof.checking.raft.bounds import DECLARATIONS, DEFAULTS, Bounds
from raftproof.checking.raft.own_timers import with_drift
from raftproof.common.wording import listed

BOUNDS_OF = {
    Feature.READS: ("reads",),
    Feature.SNAPSHOTS: ("compactions",),
    Feature.CHANGES: ("changes",),
    Feature.LEARNERS: ("learners", "promotions_only"),
    Feature.JOINT_CONSENSUS: ("joint", "replacements_only"),
    Feature.TRANSFERS: ("transfers",),
    Feature.FORWARDING: ("forwarding",),
    Feature.PRE_VOTE: ("pre_vote",),
    Feature.CHECK_QUORUM: ("quorum_timeouts",),
    Feature.POSTPONED_WRITES: ("lost_entries",),
}


def fitted(bounds: Bounds, design: Description) -> Bounds:
    """Return the bounds within which a design is checked. Raises UsageError for a drift without timers."""
    return with_drift(without_features(bounds, design.omits), design)


def bounds_of(features: Collection[Feature]) -> list[str]:
    """Return the names of the bounds that turn some features on, and of the options that need those bounds."""
    names = {name for feature in features for name in BOUNDS_OF[feature]}
    return [name for name, declared in DECLARATIONS.items() if name in names or declared.needs in names]


def without_features(bounds: Bounds, features: Collection[Feature]) -> Bounds:
    off: dict[str, Any] = {name: DEFAULTS[name] for name in bounds_of(features) if getattr(bounds, name)}
    if "spares" in off:
        off["candidates"] = {term: pid for term, pid in bounds.candidates.items() if pid < bounds.servers}
        off["cut"] = tuple(link for link in bounds.cut if max(link) < bounds.servers)
    return replace(bounds, **off) if off else bounds


def omissions_clause(design: Description) -> str:
    """Return the words that qualify a verdict, or no text if the design omits nothing."""
    return f"without {listed(design.omitted_names, 'or')}, " if design.omits else ""
