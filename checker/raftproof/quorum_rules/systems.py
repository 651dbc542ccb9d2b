"""Quorum systems as nested thresholds: a minimum weight of some servers, or of other systems.

Majorities, weights (Gifford, "Weighted Voting for Replicated Data", 1979), joint consensus, ZooKeeper's groups and
grids are all of this form. See Whittaker et al., "Read-Write Quorum Systems Made Practical" (2021).
"""

import keyword
from bisect import bisect_left
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from functools import lru_cache

import msgspec

from raftspec import quorum

type Part = str | QuorumSystem
"""A member of a quorum system: the name of a server, or a nested system."""

type Weighted = tuple[int, Part]

MAX_SUMMED_PARTS = 14


class QuorumSystem(msgspec.Struct, frozen=True, cache_hash=True):
    """A rule that says which sets of servers are quorums, such as "a majority of a, b and c".

    Build a quorum system with `at_least`, `majority_of`, `all_of` or `any_of`. Each server has a number of votes,
    called its weight. A set of servers is a quorum if their votes add up to at least `threshold`.

    Quorum systems can be nested, as in "a majority in two out of three data centers". Each data center then votes like
    a single server: it votes yes if a quorum of its own servers does.

    Examples:
        >>> joint = all_of(majority_of("a", "b", "c"), majority_of("b", "c", "d"))
        >>> joint.is_quorum({"b", "c"}), joint.is_quorum({"a", "b"})
        (True, False)
        >>> print(at_least(3, (2, "a"), "b", "c", "d"))
        majority(2*a, b, c, d)
    """

    threshold: int
    parts: tuple[Weighted, ...]

    @property
    def total(self) -> int:
        """The sum of the weights of this system's parts. Each part is a server or a nested quorum system."""
        return sum(weight for weight, _ in self.parts)

    @property
    def servers(self) -> tuple[str, ...]:
        """The names of all servers in this quorum system, without duplicates, in the order in which they were given."""
        return tuple(dict.fromkeys(self.leaves()))

    @property
    def weights(self) -> Counter[str] | None:
        """The weight of each server, or None if this quorum system contains nested quorum systems."""
        weights: Counter[str] = Counter()
        for weight, part in self.parts:
            if not isinstance(part, str):
                return None
            weights[part] += weight
        return weights

    def leaves(self) -> Iterator[str]:
        """Yield the names of the servers in this system and in its nested systems, including duplicates."""
        for _, part in self.parts:
            yield from [part] if isinstance(part, str) else part.leaves()

    def is_quorum(self, servers: Collection[str]) -> bool:
        """Return whether the given servers include a quorum."""
        return self.given(servers, True) is ALWAYS

    def given(self, servers: Collection[str], are_in: bool) -> QuorumSystem:
        """Return the votes that are still needed after `servers` have voted, as a new quorum system.

        `are_in` is True if they all voted yes, or False if they all voted no. For example, if this system requires a
        majority of "a", "b" and "c", then `given({"a"}, True)` requires either "b" or "c".

        If the vote is already decided, the result is one of two constants: `ALWAYS` if a quorum has been reached, or
        `NEVER` if a quorum has become impossible.
        """
        rest = remainder(self.parts, servers, are_in)
        threshold = rest.needed(self.threshold)
        if threshold is None:
            return NEVER
        return QuorumSystem(threshold, rest.parts) if threshold else ALWAYS

    def dual(self) -> QuorumSystem:
        """Return the dual quorum system, whose quorums are the sets of servers that can block this system.

        A blocking set shares a server with every quorum of this system. So if all servers in a blocking set fail, the
        remaining servers cannot form a quorum.
        """
        parts = tuple((weight, part if isinstance(part, str) else part.dual()) for weight, part in self.parts)
        return QuorumSystem(self.total - self.threshold + 1, parts)

    def renamed(self, names: Mapping[str, str]) -> QuorumSystem:
        """Return a copy of this quorum system with some servers renamed. `names` maps old names to new names."""
        parts = tuple(
            (weight, names.get(part, part) if isinstance(part, str) else part.renamed(names))
            for weight, part in self.parts
        )
        return QuorumSystem(self.threshold, parts)

    def __str__(self) -> str:
        """Return an expression that can be given as a rule."""
        if not self.parts and self.threshold > 0:  # `at_least` drops the parts of weight 0
            return "no_votes()"
        parts = [f"{weight}*{text_of(part)}" if weight != 1 else text_of(part) for weight, part in self.parts]
        functions = {1: "any", self.total: "all"}
        if self.total > 2:
            functions[quorum.majority(self.total)] = "majority"
        if self.threshold in functions:
            return f"{functions[self.threshold]}({', '.join(parts)})"
        return f"at_least({', '.join([str(self.threshold), *parts])})"


ALWAYS = QuorumSystem(0, ())
NEVER = QuorumSystem(1, ())


class Remainder(msgspec.Struct):
    """The undecided `parts` of a system after some votes, their `total` weight, and the weight `gained`."""

    parts: tuple[Weighted, ...]
    total: int
    gained: int

    def needed(self, threshold: int) -> int | None:
        """Return the weight that is still needed to reach the original threshold; None if it is out of reach."""
        threshold -= self.gained
        if threshold <= 0:
            return 0
        if self.total < threshold:
            return None
        if len(self.parts) <= MAX_SUMMED_PARTS and self.total > 2 ** len(self.parts):
            # With large weights, most thresholds mean the same as the next sum. The search should see that.
            sums = subset_sums(tuple(weight for weight, _ in self.parts))
            return sums[bisect_left(sums, threshold)]
        return threshold


def remainder(parts: tuple[Weighted, ...], servers: Collection[str], are_in: bool) -> Remainder:
    """Do the part of `QuorumSystem.given` that is the same for all thresholds."""
    gained = total = 0
    undecided = []
    for weight, part in parts:
        if not isinstance(part, str):
            part = part.given(servers, are_in)
        elif part in servers:
            part = ALWAYS if are_in else NEVER
        if part is ALWAYS:
            gained += weight
        elif part is not NEVER:
            undecided.append((weight, part))
            total += weight
    return Remainder(tuple(undecided), total, gained)


@lru_cache(maxsize=256)
def subset_sums(weights: tuple[int, ...]) -> list[int]:
    sums = {0}
    for weight in weights:
        sums |= {subtotal + weight for subtotal in sums}
    return sorted(sums)


def text_of(part: Part) -> str:
    is_plain = not isinstance(part, str) or (part.isidentifier() and not keyword.iskeyword(part))
    return str(part) if is_plain else repr(part)


def at_least(threshold: int, *parts: Part | Weighted) -> QuorumSystem:
    """Return a quorum system that requires at least `threshold` votes from the given servers or nested quorum systems.

    By default, each server or nested system has one vote. To give server "a" two votes, pass `(2, "a")`.
    """
    weighted = (part if isinstance(part, tuple) else (1, part) for part in parts)
    return QuorumSystem(threshold, tuple((weight, part) for weight, part in weighted if weight > 0))


def majority_of(*parts: Part | Weighted) -> QuorumSystem:
    """Return a quorum system that requires a majority, by weight, of the given servers or nested quorum systems."""
    return at_least(quorum.majority(any_of(*parts).total), *parts)


def all_of(*parts: Part | Weighted) -> QuorumSystem:
    """Return a quorum system that requires all the given servers or nested quorum systems.

    For example, joint consensus is `all_of(majority_of(*old), majority_of(*new))`. If you pass no arguments, the
    resulting system has no quorum.
    """
    return at_least(max(1, any_of(*parts).total), *parts)


def any_of(*parts: Part | Weighted) -> QuorumSystem:
    """Return a quorum system that requires any one of `parts`. Each part is a server or another quorum system."""
    return at_least(1, *parts)
