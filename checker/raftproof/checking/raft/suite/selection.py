"""Select the explorations of the suite by the names that a user gives."""

from collections.abc import Collection, Sequence

from raftimpl.description import STANDARD, Description
from raftproof.checking.raft.properties.waivers import waivers_of
from raftproof.checking.raft.suite.explorations import FOR_DESIGNS, SAMPLED, SUITE, WITH_OWN_TIMERS, Exploration
from raftproof.checking.raft.term_by_term import ELECTION_RULES
from raftproof.common.errors import UsageError, known_name

QUORUM_RULES = (*ELECTION_RULES, "quorum", "index_held_by_quorum")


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
    return [*(WITH_OWN_TIMERS if design.is_timed else ()), *SUITE, *(FOR_DESIGNS if is_design else ()), *SAMPLED]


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
    named = [part for part in available if part.name in names or not names]
    chosen = [part for part in named if not properties or {*part.properties, *part.must_reach} & {*properties}]
    checked = {name for exploration in chosen for name in (*exploration.properties, *exploration.must_reach)}
    if unchecked := [name for name in properties if name not in checked]:
        raise UsageError(f"none of these explorations checks {', '.join(unchecked)}: see raftproof check --list")
    return chosen
