"""Finds the names in a user's rules that nothing reads. Python accepts a misspelled override without a word."""

from collections.abc import Iterator
from difflib import get_close_matches
from inspect import unwrap
from types import CodeType

from raftimpl.core.raft import Raft
from raftimpl.description.lineage import is_ours
from raftimpl.timed_design import TimedDesign

READ_BY_THE_TOOLS = ("waivers", "omits", "specification", "timers")

SIMILARITY = 0.75


def idle_names(rules: type[Raft]) -> Iterator[str]:
    """Yield a warning for each name that overrides nothing, that no method uses, and that resembles one of ours."""
    own = [base for base in rules.__mro__ if not is_ours(base) and base is not object]
    inherited = {name for base in rules.__mro__ if is_ours(base) for name in vars(base)}
    definitions = [(base, name, value) for base in own for name, value in vars(base).items() if name[0] != "_"]
    used = {name for base in own for value in vars(base).values() for name in names_in(value)}
    for base, name, _ in definitions:
        if name in {*inherited, *used, *READ_BY_THE_TOOLS}:
            continue
        if owner := next((design for design in reversed(TimedDesign.__mro__) if name in vars(design)), None):
            yield f"{base.__name__}.{name} has no effect: derive the class from {owner.__module__}.{owner.__name__}"
        elif similar := get_close_matches(name, sorted({*inherited, *READ_BY_THE_TOOLS}), 1, SIMILARITY):
            yield f"{base.__name__}.{name} overrides nothing, and no method uses it: did you mean {similar[0]}?"


def names_in(value: object) -> Iterator[str]:
    """Yield the names that a method or a property uses, also in its inner functions."""
    function = getattr(value, "fget", None) or getattr(value, "func", value)
    code = getattr(unwrap(function), "__code__", None) if callable(function) else function
    if isinstance(code, CodeType):
        yield from code.co_names
        for constant in code.co_consts:
            yield from names_in(constant)
