"""The record of a mutant, and the catalogue of all mutants by name."""

import re
from collections.abc import Callable
from dataclasses import dataclass

from raftimpl.core.raft import Raft
from raftproof.errors import unknown_name
from raftproof.raft.bounds import Bounds
from raftspec.properties import RaftProperty


@dataclass(frozen=True)
class Mutant:
    """A changed rule.

    - `violates`: the property that it breaks, None if it is harmless.
    - `bounds`: where a shortest example exists.
    - `source`: the public record of the bug.
    - `refused`: the action of the specification that it claims and that is refused to it.
    - `invisible`: why a harmful one takes only steps that the specification allows.
    """

    name: str
    variant: type[Raft]
    violates: str | None
    bounds: Bounds
    source: str
    refused: str | None = None
    invisible: str = ""

    @property
    def description(self) -> str:
        """The changed rule, in one sentence."""
        return (self.variant.__doc__ or "").splitlines()[0]


READS = "reads are not in the specification"
NEXT_INDEX = "next_index is not in the specification: safety does not depend on it"
OUTPUTS = "timers, limits and the state machine are not in the specification"
PROGRESS = "the specification is about safety, not about progress"

MUTANTS: dict[str, Mutant] = {}


def mutant_named(name: str) -> Mutant:
    """Return the mutant with that name. Raises UsageError if there is none."""
    if name not in MUTANTS:
        raise unknown_name("mutant", name, MUTANTS, "raftproof mutants --list prints all names")
    return MUTANTS[name]


def mutant(
    violates: RaftProperty | None, bounds: Bounds, source: str, refused: str | None = None, invisible: str = ""
) -> Callable[[type[Raft]], type[Raft]]:
    """Add the changed rule to MUTANTS; HalfRoundedUp becomes "half-rounded-up"."""

    def add(variant: type[Raft]) -> type[Raft]:
        name = re.sub("(?<!^)(?=[A-Z])", "-", variant.__name__).lower()
        MUTANTS[name] = Mutant(name, variant, violates.name if violates else None, bounds, source, refused, invisible)
        return variant

    return add
