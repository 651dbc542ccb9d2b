"""Select properties by the names that a user gives."""

import re
from collections.abc import Collection, Iterable, Sequence

from raftproof.errors import unknown_name
from raftproof.model import Property, PropertyKind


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


def select_properties(properties: Iterable[Property], names: Sequence[str | Property] | None) -> list[Property]:
    """Return the named properties, by default all. Raises UsageError for an unknown name.

    Reachability properties are always included, so that nothing holds vacuously. A `Property` among the `names` is
    the user's own: it selects none of `properties`.
    """
    known = {each.name: each for each in properties}
    if not names:
        return list(known.values())
    must_reach = [name for name, each in known.items() if each.kind is PropertyKind.SOMETIMES]
    advice = "within these bounds, expected one of " + ", ".join(name for name in known if name not in must_reach)
    wanted = [property_name(name, known, advice) for name in names if isinstance(name, str)]
    return [each for name, each in known.items() if name in wanted or name in must_reach]
