"""Select properties by the names that a user gives."""

import re
from collections.abc import Collection, Iterable, Sequence

from raftproof.errors import UsageError, unknown_name
from raftproof.model import Property, PropertyKind
from raftproof.raft.suite import SAMPLED, SUITE, Exploration


def property_name(given: str, known: Collection[str], advice: str) -> str:
    """Return the known name that equals `given`, ignoring case, and with hyphens or underscores for spaces.

    Raises UsageError if no name matches. The message includes the `advice` if no known name is similar.

    >>> property_name("leader-completeness", ["Election Safety", "Leader Completeness"], "")
    'Leader Completeness'
    """
    for name in known:
        if words_of(name) == words_of(given):
            return name
    raise unknown_name("property", given, known, advice)


def words_of(name: str) -> list[str]:
    return re.split(r"[\s_-]+", name.strip().lower())


def select_properties(properties: Iterable[Property], names: Sequence[str] | None) -> list[Property]:
    """Return the named properties, by default all. Raises UsageError for an unknown name.

    Reachability properties are always included, so that nothing holds vacuously.
    """
    known = {each.name: each for each in properties}
    if not names:
        return list(known.values())
    must_reach = [name for name, each in known.items() if each.kind is PropertyKind.SOMETIMES]
    advice = "within these bounds, expected one of " + ", ".join(name for name in known if name not in must_reach)
    wanted = [property_name(name, known, advice) for name in names]
    return [each for name, each in known.items() if name in wanted or name in must_reach]


def suite_property_names(names: Sequence[str]) -> list[str]:
    """Return the names as the suite spells them. Raises UsageError for an unknown name."""
    required = dict.fromkeys(name for exploration in SUITE for name in exploration.properties)
    must_reach = [name for exploration in SUITE for name in exploration.must_reach]
    advice = "expected one of " + ", ".join(required)
    return [property_name(name, [*required, *must_reach], advice) for name in names]


def select_explorations(
    properties: Collection[str], names: Collection[str] = (), has_changed_rules: bool = False
) -> list[Exploration]:
    """Return the explorations of the suite with one of these properties and names; an empty list allows any.

    The sampled runs are included if the rules are changed, or if they are named. Raises UsageError for an unknown name,
    or for a property that none of the explorations checks.
    """
    available = [*SUITE, *SAMPLED] if has_changed_rules or names else SUITE
    known = [each.name for each in available]
    for name in names:
        if name not in known:
            raise unknown_name("exploration", name, known, "raftproof check --list prints all names")
    named = [each for each in available if each.name in names or not names]
    chosen = [each for each in named if not properties or {*each.properties, *each.must_reach} & {*properties}]
    checked = {name for exploration in chosen for name in (*exploration.properties, *exploration.must_reach)}
    if unchecked := [name for name in properties if name not in checked]:
        raise UsageError(f"none of these explorations checks {', '.join(unchecked)}: see raftproof check --list")
    return chosen
