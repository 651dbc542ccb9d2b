"""Select the explorations of the suite by the names that a user gives."""

from collections.abc import Collection, Sequence

from raftproof.checking.raft.suite.explorations import SAMPLED, SUITE, Exploration
from raftproof.common.errors import UsageError, known_name


def suite_property_names(names: Sequence[str]) -> list[str]:
    """Return the names as the suite spells them. Raises UsageError for an unknown name."""
    required = dict.fromkeys(name for exploration in SUITE for name in exploration.properties)
    must_reach = [name for exploration in SUITE for name in exploration.must_reach]
    advice = "expected one of " + ", ".join(required)
    return [known_name("property", name, [*required, *must_reach], advice) for name in names]


def select_explorations(
    properties: Collection[str], names: Collection[str] = (), has_changed_rules: bool = False
) -> list[Exploration]:
    """Return the explorations of the suite with one of these properties and names; an empty list allows any.

    The sampled runs are included if the rules are changed, or if they are named. Raises UsageError for an unknown name,
    or for a property that none of the explorations checks.
    """
    available = [*SUITE, *SAMPLED] if has_changed_rules or names else SUITE
    known = [part.name for part in available]
    names = [known_name("exploration", name, known, "raftproof check --list prints all names") for name in names]
    named = [part for part in available if part.name in names or not names]
    chosen = [part for part in named if not properties or {*part.properties, *part.must_reach} & {*properties}]
    checked = {name for exploration in chosen for name in (*exploration.properties, *exploration.must_reach)}
    if unchecked := [name for name in properties if name not in checked]:
        raise UsageError(f"none of these explorations checks {', '.join(unchecked)}: see raftproof check --list")
    return chosen
