"""The names of consistency levels. Those of transactions are Elle's (see its consistency_model.clj).

These other names are accepted for transactions:

- PL-1, PL-2, PL-2+ and PL-SI mean read-uncommitted, read-committed, consistent-view and snapshot-isolation. The first
  two may have the prefix "strong-", and the first three the prefix "strong-session-".
- PL-3, conflict-serializable, view-serializable, 1SR, repeatable-read and PL-2.99 are checked as serializable.
- sequential and session-serializable are checked as strong-session-serializable.
- PL-SS, strong-serializable and linearizable are checked as strict-serializable.
"""

from collections.abc import Sequence
from difflib import get_close_matches

from raftproof.common.errors import MIN_SIMILARITY, UsageError
from raftproof.common.wording import find_name
from raftproof.judging.history.models.base import LINEARIZABLE, SEQUENTIAL, Model
from raftproof.judging.history.models.transactions import ReadWriteRegister

SYNONYMS = (
    ("strict-serializable", "strong-serializable", "PL-SS", LINEARIZABLE),
    ("strong-session-serializable", "session-serializable", SEQUENTIAL),
    # Clients cannot see the order of conflicting writes, so any order counts, and these notions coincide.
    ("serializable", "conflict-serializable", "view-serializable", "1SR", "PL-3"),
    ("repeatable-read", "PL-2.99"),
    ("snapshot-isolation", "PL-SI"),
    ("strong-session-consistent-view", "strong-session-PL-2+"),
    ("consistent-view", "PL-2+"),
    ("strong-read-committed", "strong-PL-2"),
    ("strong-session-read-committed", "strong-session-PL-2"),
    ("read-committed", "PL-2"),
    ("strong-read-uncommitted", "strong-PL-1"),
    ("strong-session-read-uncommitted", "strong-session-PL-1"),
    ("read-uncommitted", "PL-1"),
)
"""The groups of names that mean the same level."""

UNSUPPORTED = {
    "consistent-view": ("cursor-stability", "PL-CS", "monotonic-view", "PL-2L"),
    "strong-session-consistent-view": ("strong-session-monotonic-view",),
    "snapshot-isolation": (
        "forward-consistent-view",
        "PL-FCV",
        "monotonic-snapshot-read",
        "PL-MSR",
        "monotonic-atomic-view",
        "read-atomic",
        "update-atomic",
        "causal-cerone",
        "parallel-snapshot-isolation",
        "prefix",
    ),
    "serializable": ("update-serializable", "PL-3U"),
    SEQUENTIAL: ("causal", "PRAM", "writes-follow-reads", "monotonic-reads", "monotonic-writes", "read-your-writes"),
}
"""Elle's levels that no model checks, each under the weakest supported level that implies it in Elle's hierarchy."""


def level_named(name: str | None, model: Model) -> str:
    """Return the level of `model` that `name` stands for, by default its first. Raises UsageError if there is none.

    The error never suggests a weaker level, under which a faulty history could be accepted.
    """
    levels = model.consistencies
    if not name:
        return levels[0]
    if level := find_name(name, levels):
        return level
    for synonyms in SYNONYMS:
        if find_name(name, synonyms) and (same := [level for level in levels if level in synonyms]):
            return same[0]
    for stronger, implied in UNSUPPORTED.items():
        if find_name(name, implied) and isinstance(model, ReadWriteRegister):
            raise UsageError(
                f"unsupported consistency {name!r}: the next stronger level is {stronger}. A history that passes it "
                f"also satisfies {name}, but one that fails it may still do so"
            )
    if level := misspelled_level(name, levels):
        raise UsageError(f"unknown consistency {name!r}: did you mean {level!r}?")
    raise UsageError(f"unknown consistency {name!r}: the model {model.name} has {', '.join(levels)}")


def misspelled_level(name: str, levels: Sequence[str]) -> str | None:
    """Return the level of which `name` is a misspelling.

    Each word must be similar, because a level that lacks a word, such as "strong", is a weaker one.
    """
    known = [*levels, *(synonym for synonyms in SYNONYMS for synonym in synonyms)]
    for closest in get_close_matches(name.lower(), known, n=1, cutoff=MIN_SIMILARITY):
        words = name.lower().replace("_", "-").replace(" ", "-").split("-")
        wanted = closest.split("-")
        is_similar = len(words) == len(wanted) and all(
            get_close_matches(word, [other], cutoff=MIN_SIMILARITY) for word, other in zip(words, wanted, strict=True)
        )
        if is_similar and closest in levels:
            return closest
    return None
