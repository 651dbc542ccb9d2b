"""How a name that the user has typed is matched with the known ones, in the same way for all commands."""

import re
from collections.abc import Iterable
from typing import TypeVar

from raftproof.errors import unknown_name

Name = TypeVar("Name", bound=str)

SEPARATORS = re.compile(r"[\s_.,:'()/-]")
"""The characters that do not distinguish names. Operators do, because a user may name a property "x < 3"."""


def spelling_key(name: str) -> str:
    """Return what all spellings of a name have in common.

    >>> {spelling_key(name) for name in ("Election Safety", "ElectionSafety", "election-safety", "election_safety")}
    {'electionsafety'}
    """
    return SEPARATORS.sub("", name.lower())


def slug_of(name: str) -> str:
    """Return the spelling of a built-in name that needs no quotes in a shell, such as "election-safety"."""
    return "-".join(re.findall("[a-z0-9+]+", name.lower().replace("'", "")))


def find_name(given: str, known: Iterable[Name]) -> Name | None:
    """Return the known name that `given` spells, or None if there is none.

    If several known names differ only in their spelling, `given` must equal one of them.
    """
    key = spelling_key(str(given))
    matches = [name for name in dict.fromkeys(known) if spelling_key(name) == key]
    return matches[0] if len(matches) == 1 else next((name for name in matches if name == given), None)


def known_name(kind: str, given: str, known: Iterable[Name], advice: str = "") -> Name:
    """Return the known name that `given` spells. Otherwise raise the UsageError of `unknown_name`.

    >>> known_name("property", "LeaderAppendOnly", ["Election Safety", "Leader Append-Only"])
    'Leader Append-Only'
    """
    names = list(known)
    found = find_name(given, names)
    if found is None:
        raise unknown_name(kind, given, names, advice)
    return found
