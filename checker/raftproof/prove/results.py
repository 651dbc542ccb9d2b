"""Proof results: one outcome per theorem, and the overall verdict."""

from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from raftproof.verdict import Verdict

MAX_NAMES = 12
"""Larger sets of servers are abbreviated in messages."""


@dataclass(frozen=True)
class TheoremResult:
    """The result of proving one theorem.

    Attributes:
        meaning: The statement of the theorem, in one sentence.
        source: Where the theorem comes from, such as a section of a paper.
        seconds: How long the proof took.
        detail: A message for the user, such as a short counterexample or the reason for an inconclusive verdict.
        counterexample: The counterexample as text, if it is too long for `detail`.
        queries: The number of queries to Z3, or None if they were not counted.
    """

    name: str
    meaning: str
    source: str
    verdict: Verdict
    seconds: float
    detail: str = ""
    counterexample: str = ""
    queries: int | None = None

    def to_dict(self) -> dict[str, Any]:
        """Return this result as a dictionary that can be serialized as JSON."""
        plain = {**asdict(self), "seconds": round(self.seconds, 6)}
        plain["status"] = plain.pop("verdict")  # its key in the schema raftproof/1
        return plain


def verdict_of(outcomes: Iterable[TheoremResult]) -> Verdict:
    """Return the overall verdict of several theorems.

    Args:
        outcomes: The outcomes of the theorems.

    Returns:
        The worst verdict among the theorems, or "inconclusive" if there are no theorems. From worst to best, the
        verdicts are "refuted", "deviates" (the code does not follow the specification), "inconclusive" and "proved".

    Examples:
        >>> verdict_of([])
        'inconclusive'
    """
    found = {outcome.verdict for outcome in outcomes}
    if found & {"refuted", "deviates"}:
        return "refuted" if "refuted" in found else "deviates"
    return "inconclusive" if "inconclusive" in found or not found else "proved"


def in_words(servers: Sequence[int]) -> str:
    """Return a sorted set of servers as text, such as {s0, s1}; large sets are abbreviated."""
    if len(servers) > MAX_NAMES:
        names = [f"s{servers[0]}", f"s{servers[1]}", f"s{servers[2]}", "...", f"s{servers[-1]}"]
    else:
        names = [f"s{server}" for server in servers]
    return "{" + ", ".join(names) + "}"
