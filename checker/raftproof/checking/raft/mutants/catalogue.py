"""The record that describes a mutant, and the catalogue of all mutants by name."""

import re
from collections.abc import Callable
from dataclasses import dataclass

from raftimpl.core.raft import Raft
from raftproof.checking.raft.bounds import Bounds
from raftproof.common.errors import known_name
from raftproof.common.wording import listed_briefly, spelling_key
from raftspec.properties import RaftProperty


@dataclass(frozen=True)
class Mutant:
    """A variant of Raft with a changed rule: either a known bug or a harmless design choice.

    Examples:
        >>> mutant = mutant_named("commit-old-terms")
        >>> mutant.violates, mutant.action
        ('Leader Completeness', 'AdvanceCommitIndex')
    """

    name: str
    variant: type[Raft]
    """The subclass of `Raft` with the changed rule."""
    violates: str | None
    """The name of the property that the mutant violates, or None if the mutant is harmless."""
    bounds: Bounds
    """The bounds to use when checking this mutant. If the mutant has a bug, a check within these bounds finds it."""
    source: str
    """Where the bug was reported, such as an issue or a paper."""
    action: str | None = None
    """The name of the specification's action, such as "AdvanceCommitIndex", at which the mutant first deviates."""
    invisible: str = ""
    """An explanation of why a refinement check cannot detect this mutant's bug.

    Some mutants have a bug even though the specification allows every step that they take. For all other mutants, this
    field is the empty string.
    """

    @property
    def description(self) -> str:
        """The changed rule, in one sentence."""
        return (self.variant.__doc__ or "").splitlines()[0]


# The reasons for `invisible`
NEXT_INDEX = "the specification does not model next_index or flow control"
OUTPUTS = "the specification does not model timers, message sizes or the state machine"
DERIVED = "the bounds end before the server acts on its stale configuration"
ONLY_LIVENESS = "the specification describes only safety, not liveness"

MIN_TOPIC_LENGTH = 4
"""The minimum length of a search word for mutants, because shorter words occur in unrelated descriptions by chance."""

MUTANTS: dict[str, Mutant] = {}


def mutant_named(name: str) -> Mutant:
    """Look up a mutant in the catalogue by name.

    Args:
        name: The mutant's name, as printed by `raftproof mutants --list`.

    Returns:
        The mutant. Pass its `bounds` and its `variant` to `raft_system`.

    Raises:
        UsageError: No mutant has this name.

    Examples:
        >>> mutant_named("forget-log").description
        'The log is kept in memory only.'
    """
    if name in MUTANTS:
        return MUTANTS[name]
    advice = suggest_by_topic(name) or "raftproof mutants --list prints all names"
    return MUTANTS[known_name("mutant", name, MUTANTS, advice)]


def suggest_by_topic(words: str) -> str:
    """Return a suggestion of the mutants whose name or description contains some words; "" if there is none.

    >>> suggest_by_topic("figure8")
    "did you mean 'commit-old-terms'?"
    """
    key = spelling_key(str(words))
    found = [repr(name) for name, known in MUTANTS.items() if key in spelling_key(f"{name} {known.description}")]
    return f"did you mean {listed_briefly(found, 'or')}?" if found and len(key) >= MIN_TOPIC_LENGTH else ""


def mutant(
    violates: RaftProperty | None, bounds: Bounds, source: str, action: str | None = None, invisible: str = ""
) -> Callable[[type[Raft]], type[Raft]]:
    """Add the changed rule to MUTANTS; HalfRoundedUp becomes "half-rounded-up"."""

    def add(variant: type[Raft]) -> type[Raft]:
        name = re.sub("(?<!^)(?=[A-Z])", "-", variant.__name__).lower()
        variant.__mutant__ = name  # type: ignore[attr-defined]  # a lineage never takes a mutant for the design
        MUTANTS[name] = Mutant(name, variant, violates.name if violates else None, bounds, source, action, invisible)
        return variant

    return add
