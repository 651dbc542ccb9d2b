"""Availability under a quorum rule: which clusters have a quorum, and how many failures they tolerate."""

from dataclasses import dataclass
from itertools import product
from typing import Any, Literal

import msgspec
import z3

from raftproof.proving.quorum.formulas.symbolic_int import formula
from raftproof.proving.quorum.size_rule_forms import CHECKED_UP_TO, QuorumSizes, least_size, n
from raftproof.proving.smtlib import recording
from raftproof.proving.z3_queries import Query, ask
from raftspec.quorum import fault_tolerance

ROWS = 9
"""Cluster sizes shown in the table of fault tolerance."""

FITTED_UP_TO = 60
MAX_DIVISOR = 6


@dataclass(frozen=True)
class Availability:
    """The cluster sizes in which all servers together form a quorum.

    `sizes` is "all" (proved), "none" (proved), "some", or "inconclusive" (Z3 gave up; all or none of the tested sizes
    have a quorum). `without` lists the sizes without a quorum up to CHECKED_UP_TO, or else the first one above. If
    `from_on` is set, all clusters of at least that size are proved to have a quorum.
    """

    sizes: Literal["all", "some", "none", "inconclusive"]
    without: tuple[int, ...] = ()
    from_on: int | None = None

    def in_words(self) -> str:
        """Return a sentence about the sizes without a quorum; empty if there are none."""
        if self.sizes == "all":
            return ""
        if self.sizes == "none":
            return "No cluster of any size has a quorum, so no leader can be elected or no entry can be committed."
        if not self.without:
            return f"There is a quorum for n <= {CHECKED_UP_TO:,}; Z3 could not decide this for larger clusters."
        first = ", ".join(f"{size:,}" for size in self.without[:5]) + (", ..." if len(self.without) > 5 else "")
        after = f" Every cluster with n >= {self.from_on:,} has a quorum." if self.from_on else ""
        return f"For n = {first}, there is no quorum, so the cluster makes no progress.{after}"


class ToleranceRow(msgspec.Struct, frozen=True, rename={"election": "election_quorum", "commit": "commit_quorum"}):
    """The quorum sizes and tolerated failures of one cluster size. None: there is no quorum.

    `survives` counts the failures that leave both an election quorum and a commit quorum.
    """

    servers: int
    election: int
    commit: int
    elections_survive: int | None
    commits_survive: int | None
    survives: int | None
    majority_survives: int


class Tolerance(msgspec.Struct, frozen=True, rename={"compared": "compared_with_majority"}):
    """The number of failures, in the worst case, that still allow elections and commits.

    `formula` gives this number for every n, if a simple formula was found and proved. `compared` is the proved
    comparison with a majority: "the same" for every n, "never more", or None.
    """

    formula: str | None
    compared: Literal["the same", "never more"] | None
    first_fewer: int | None
    rows: tuple[ToleranceRow, ...]

    def in_words(self) -> str:
        """Return the proved facts in one or two lines."""
        known = f"A cluster of n servers tolerates {self.formula} failures (proved).\n" if self.formula else ""
        if self.compared == "the same":
            return f"{known}This rule tolerates as many failures as a majority does, for every n (proved)."
        if self.compared is None:
            return f"{known}Z3 could not compare this rule's fault tolerance with a majority's for every n."
        size = self.first_fewer
        fewer = f" It first does worse than a majority at n = {size:,}." if size else ""
        return f"{known}This rule never tolerates more failures than a majority does (proved).{fewer}"


def greater(a: Any, b: Any) -> Any:
    return z3.If(a >= b, a, b)


@recording("Cluster sizes with a quorum")
def progress_of(election: QuorumSizes, commit: QuorumSizes) -> Availability:
    exists = greater(election.formula, commit.formula) <= n
    without = tuple(size for size in range(1, CHECKED_UP_TO + 1) if max(election.at(size), commit.at(size)) > size)
    if not without:
        answer = ask(Query("there is a quorum", exists, (n >= 1,), (("n", n),)))
        if answer.verdict == "refuted":
            return Availability("some", (least_size(z3.Not(exists), answer.values["n"]),))
        return Availability("all" if answer.verdict == "proved" else "inconclusive")
    if len(without) == CHECKED_UP_TO:
        answer = ask(Query("there is no quorum", z3.Not(exists), (n >= 1,), (("n", n),)))
        if answer.verdict == "proved":
            return Availability("none", without)
        return Availability("some" if answer.verdict == "refuted" else "inconclusive", without)
    from_on = without[-1] + 1
    answer = ask(Query("there is a quorum from then on", exists, (n >= from_on,)))
    return Availability("some", without, from_on if answer.verdict == "proved" else None)


@recording("Failures that the rules survive")
def tolerance_of(election: QuorumSizes, commit: QuorumSizes, progress: Availability) -> Tolerance:
    """Find how many failures leave an election quorum and a commit quorum."""
    survived = n - greater(greater(election.formula, commit.formula), z3.IntVal(0))
    majority_survives = formula(fault_tolerance, n)
    rows = tuple(row_of(election, commit, servers) for servers in range(1, CHECKED_UP_TO + 1))
    fewer = [row.servers for row in rows if row.survives is None or row.survives < row.majority_survives]
    compared: Literal["the same", "never more"] | None = None
    if not fewer and is_proved(survived == majority_survives):
        compared = "the same"
    elif is_proved(survived <= majority_survives):
        compared = "never more"
    simple = simple_formula(rows, survived) if progress.sizes == "all" else None
    return Tolerance(simple, compared, fewer[0] if fewer else None, rows[:ROWS])


def row_of(election: QuorumSizes, commit: QuorumSizes, servers: int) -> ToleranceRow:
    elections = election.at(servers)
    commits = commit.at(servers)
    return ToleranceRow(
        servers,
        elections,
        commits,
        elections_survive=left_over(servers, elections),
        commits_survive=left_over(servers, commits),
        survives=left_over(servers, max(elections, commits)),
        majority_survives=fault_tolerance(servers),
    )


def left_over(servers: int, needed: int) -> int | None:
    """Return how many servers may fail, or None if even all servers are too few."""
    return servers - max(needed, 0) if needed <= servers else None


def is_proved(formula: Any) -> bool:
    return ask(Query("compared with a majority", formula, (n >= 1,))).verdict == "proved"


def simple_formula(rows: tuple[ToleranceRow, ...], survived: Any) -> str | None:
    """Guess the tolerance as (a n - r) // d from small clusters, simplest first; then prove it for every n."""
    for d in range(1, MAX_DIVISOR + 1):
        for a, r in product(range(d + 1), range(2 * d + 1)):
            if all(row.survives == (a * row.servers - r) // d for row in rows[:FITTED_UP_TO]):
                return written(a, r, d) if is_proved(survived == (a * n - r) / d) else None
    return None


def written(a: int, r: int, d: int) -> str:
    if a == 0:
        return str(-r // d)
    product = "n" if a == 1 else f"{a}*n"
    dividend = f"{product} - {r}" if r else product
    if d == 1:
        return dividend
    return f"({dividend}) // {d}" if r or a > 1 else f"{dividend} // {d}"
