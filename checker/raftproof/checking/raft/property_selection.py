"""Select properties by the names that a user gives."""

from collections.abc import Iterable, Sequence

from raftproof.common.errors import known_name
from raftproof.model import Property, PropertyKind


def select_properties(properties: Iterable[Property], names: Sequence[str | Property] | None) -> list[Property]:
    """Return the named properties, by default all. Raises UsageError for an unknown name.

    Reachability properties are always included, so that nothing holds vacuously. A `Property` among the `names` is
    the user's own: it selects none of `properties`.
    """
    known = {checked.name: checked for checked in properties}
    if not names:
        return list(known.values())
    must_reach = [name for name, checked in known.items() if checked.kind is PropertyKind.SOMETIMES]
    advice = "within these bounds, expected one of " + ", ".join(name for name in known if name not in must_reach)
    wanted = [known_name("property", name, known, advice) for name in names if isinstance(name, str)]
    return [checked for name, checked in known.items() if name in wanted or name in must_reach]
