"""Select the explorations of the suite by the names that a user gives."""

from collections.abc import Collection, Sequence

from raftimpl.description import STANDARD, Description
from raftimpl.features import Feature
from raftproof.checking.raft.omissions import without_features
from raftproof.checking.raft.properties.waivers import waivers_of
from raftproof.checking.raft.suite.explorations import (
    BY_HAND,
    FOR_DESIGNS,
    QUICK,
    SAMPLED,
    SNAPSHOTS_AND_CRASHES,
    SUITE,
    WITH_OWN_TIMERS,
    WITH_TIMERS,
    Exploration,
)
from raftproof.checking.raft.term_by_term import ELECTION_RULES
from raftproof.common.errors import UsageError, known_name

QUORUM_RULES = (*ELECTION_RULES, "quorum", "index_held_by_quorum")

SIDE_FEATURES = {Feature.FORWARDING, Feature.CHECK_QUORUM, Feature.POSTPONED_WRITES}
"""The features that many explorations include although they are about something else."""


def suite_property_names(names: Sequence[str]) -> list[str]:
    """Return the names as the suite spells them. Raises UsageError for an unknown name."""
    required = dict.fromkeys(name for exploration in SUITE for name in exploration.properties)
    must_reach = [name for exploration in SUITE for name in exploration.must_reach]
    advice = "expected one of " + ", ".join(required)
    return [known_name("property", name, [*required, *must_reach], advice) for name in names]


def explorations_for(design: Description) -> list[Exploration]:
    """Return the whole suite for some rules: changed rules get sampled runs, and designs more explorations."""
    if design.is_standard:
        return list(SUITE)
    is_design = design.is_user_defined and (waivers_of(design) or design.changes(*QUORUM_RULES))
    suite = [*(WITH_OWN_TIMERS if design.is_timed else ()), *SUITE, *(FOR_DESIGNS if is_design else ()), *SAMPLED]
    return [without_omitted(part, design) for part in suite if not is_about_omitted(part, design)]


def is_about_omitted(part: Exploration, design: Description) -> bool:
    """Return whether an exploration exists for the sake of a feature that the design omits."""
    if part.tour:
        return Feature.CHANGES in design.omits and part.bounds.spares > 0
    is_general = part.seeds or part in (*BY_HAND[:QUICK], *WITH_OWN_TIMERS, *WITH_TIMERS, SNAPSHOTS_AND_CRASHES)
    return not is_general and without_features(part.bounds, design.omits - SIDE_FEATURES) != part.bounds


def without_omitted(part: Exploration, design: Description) -> Exploration:
    fallback = part.fallback and without_features(part.fallback, design.omits)
    return part._replace(bounds=without_features(part.bounds, design.omits), fallback=fallback)


def select_explorations(
    properties: Collection[str], names: Collection[str] = (), design: Description = STANDARD
) -> list[Exploration]:
    """Return the explorations of the suite with one of these properties and names; an empty list allows any.

    An exploration that is named is included even if the suite of `variant` lacks it. Raises UsageError for an unknown
    name, or for a property that none of the explorations checks.
    """
    available = [*WITH_OWN_TIMERS, *SUITE, *FOR_DESIGNS, *SAMPLED] if names else explorations_for(design)
    known = [part.name for part in available]
    names = [known_name("exploration", name, known, "raftproof check --list prints all names") for name in names]
    named = [without_omitted(part, design) for part in available if part.name in names or not names]
    chosen = [part for part in named if not properties or {*part.properties, *part.must_reach} & {*properties}]
    checked = {name for exploration in chosen for name in (*exploration.properties, *exploration.must_reach)}
    if unchecked := [name for name in properties if name not in checked]:
        raise UsageError(f"none of these explorations checks {', '.join(unchecked)}: see raftproof check --list")
    return chosen
