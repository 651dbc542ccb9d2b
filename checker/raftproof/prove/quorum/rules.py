"""Safety and fault tolerance of custom quorum rules, for clusters of every size.

Required intersections (a quorum is any set of at least as many servers as its rule demands):

- *Any two election quorums.* A server votes once per term. If two leaders were elected in one term, their quorums would
  be disjoint, against Election Safety (Raft paper, section 5.2, Figure 3). Flexible Paxos does not need this, because
  each ballot belongs to one proposer; in Raft all servers compete for the same terms.
- *Any election quorum and any commit quorum.* Some voter for a new leader must have all committed entries, so that the
  log comparison excludes candidates without them: Leader Completeness (sections 5.4.1 and 5.4.3). For the same reason,
  a leader that asks a commit quorum before it answers a read reaches a voter of any newer leader.
- *Two commit quorums may be disjoint.* Entries committed by two leaders agree because the second leader was elected by
  a quorum that intersects the first one's commit quorum; entries committed by one leader are in one log. See Howard,
  Malkhi and Spiegelman, "Flexible Paxos: Quorum Intersection Revisited" (OPODIS 2016).
- *The same between n and n + 1 servers.* While a server is added or removed, some servers use the old members and
  others the new ones (thesis 4.1). Committing with half of an even cluster is only safe with fixed members.

With one rule for both, any two quorums must intersect. A small commit quorum has a price: committed entries may be on
that few disks only.
"""

import time
from dataclasses import dataclass
from typing import Any

import z3

from raftproof.errors import UsageError
from raftproof.prove.queries import Query, ask, follow
from raftproof.prove.quorum.rule_sizes import (
    CHECKED_UP_TO,
    QuorumRule,
    QuorumSizes,
    least_size,
    n,
    require_defined,
    require_unambiguous,
    sizes_of,
)
from raftproof.prove.quorum.rule_tolerance import Availability, Tolerance, greater, progress_of, tolerance_of
from raftproof.prove.quorum.theorems import TWO_QUORUMS_SHARE_A_SERVER, sizes_overlap
from raftproof.prove.results import Outcome, in_words, verdict_of
from raftproof.verdict import Verdict
from raftproof.wording import counted


@dataclass(frozen=True)
class DisjointQuorums:
    """Two disjoint quorums of a cluster. Servers are numbered from 0.

    `second` is a quorum after the addition of `added` servers, 0 or 1.
    """

    servers: int
    first: range
    second: range
    added: int = 0

    def in_words(self) -> str:
        """Return the two sets as text."""
        change = f" (after s{self.servers} has joined)" if self.added else ""
        return f"{in_words(self.first)} and {in_words(self.second)}{change}"


@dataclass(frozen=True)
class RuleResult:
    """The result of checking a quorum rule.

    `verdict` is "proved" (safe for every n >= 1), "refuted", "inconclusive" (Z3 gave up, and there is no counterexample
    for n <= `checked_up_to`) or "vacuous" (safe only because no cluster has a quorum). `counterexample` is from the
    smallest unsafe cluster (above `checked_up_to`: the smallest that Z3 finds). If one of its quorums is empty,
    `without_empty` is the smallest counterexample with non-empty quorums up to `checked_up_to`, if any. `tolerance` is
    None if the verdict is "refuted" or "vacuous". A counterexample has a change of members only if it needs one.
    """

    verdict: Verdict
    election: str
    commit: str
    outcomes: tuple[Outcome, ...]
    counterexample: DisjointQuorums | None
    without_empty: DisjointQuorums | None
    progress: Availability
    tolerance: Tolerance | None
    same_rule: bool
    fixed_members: bool
    checked_up_to: int = CHECKED_UP_TO


@dataclass(frozen=True)
class Requirement:
    """Two rules whose quorums must intersect: `first` for n servers, `second` for these and `added` more."""

    name: str
    meaning: str
    source: str
    first: QuorumSizes
    second: QuorumSizes
    added: int = 0

    def disjoint_quorums(self, servers: int, least: int = 0) -> DisjointQuorums | None:
        """Return two disjoint quorums, each of at least `least` servers, if a cluster has them."""
        a = max(self.first.at(servers), least)
        b = max(self.second.at(servers + self.added), least)
        if a <= servers and a + b <= servers + self.added:
            return DisjointQuorums(servers, range(a), range(a, a + b), self.added)
        return None

    @property
    def may_be_disjoint(self) -> Any:
        """The condition of `disjoint_quorums` as a formula in n."""
        a = greater(self.first.formula, 0)
        b = greater(self.second.of(n + self.added), 0)
        return z3.And(a <= n, a + b <= n + self.added)


def check_quorum_rule(
    rule: QuorumRule | None = None,
    *,
    election_rule: QuorumRule | None = None,
    commit_rule: QuorumRule | None = None,
    fixed_members: bool = False,
) -> RuleResult:
    """Prove that quorums intersect as Raft requires, or find the smallest counterexample.

    A rule returns the quorum size for n servers. It is a text such as "n // 2 + 1", or a Python function that uses only
    + - * // and %. A missing rule is a majority.

    Args:
        rule: The rule for both elections and commits.
        election_rule: The rule for elections, instead of `rule`.
        commit_rule: The rule for commits, instead of `rule`.
        fixed_members: Do not require that quorums also intersect while one server is added or removed.

    Returns:
        The verdict for every n >= 1, with the smallest counterexample or the fault tolerance.

    Raises:
        UsageError: A rule is invalid or divides by zero for some n >= 1, or `rule` is combined with another one.

    Examples:
        >>> check_quorum_rule("n // 2 + 1").verdict
        'proved'
        >>> half = check_quorum_rule("(n + 1) // 2")
        >>> half.verdict, half.counterexample.in_words()
        ('refuted', '{s0} and {s1}')
    """
    require_unambiguous(rule, election_rule, commit_rule)
    election = sizes_of(election_rule if rule is None else rule)
    commit = election if rule is not None else sizes_of(commit_rule)
    wanted = requirements(election, commit)
    if not fixed_members:
        wanted += requirements_of_changes(election, commit)
    unsure = require_defined(election) or require_defined(commit)
    examined = [examine(requirement, unsure) for requirement in wanted]
    outcomes = tuple(outcome for outcome, _ in examined)
    found = min((pair for _, pair in examined if pair), key=lambda pair: (pair.added, pair.servers), default=None)
    progress = progress_of(election, commit)
    verdict = verdict_of(outcomes)
    if verdict == "proved" and progress.sizes == "none":
        verdict = "vacuous"
    return RuleResult(
        verdict,
        election.text,
        commit.text,
        outcomes,
        counterexample=found,
        without_empty=smallest_without_empty(wanted, found),
        progress=progress,
        tolerance=None if verdict in ("refuted", "vacuous") else tolerance_of(election, commit, progress),
        same_rule=is_same(election, commit),
        fixed_members=fixed_members,
    )


def is_same(election: QuorumSizes, commit: QuorumSizes) -> bool:
    return bool(election.formula.eq(commit.formula))


def requirements(election: QuorumSizes, commit: QuorumSizes) -> tuple[Requirement, ...]:
    if is_same(election, commit):
        meaning = f"For every n >= 1, any two sets of at least {election.text} of n servers share a server."
        return (Requirement(TWO_QUORUMS_SHARE_A_SERVER, meaning, "Raft paper, section 5.4.3", election, commit),)
    return (
        Requirement(
            "Any two election quorums share a server",
            f"For every n >= 1, any two sets of at least {election.text} of n servers share a server, so a term has "
            "one leader (Election Safety).",
            "Raft paper, section 5.2",
            election,
            election,
        ),
        Requirement(
            "Any election quorum and any commit quorum share a server",
            f"For every n >= 1, any set of at least {election.text} of n servers and any of at least {commit.text} "
            "share a server, so a new leader has all committed entries (Leader Completeness).",
            "Raft paper, section 5.4.3; Howard, Malkhi, Spiegelman, Flexible Paxos, 2016",
            election,
            commit,
        ),
    )


def requirements_of_changes(election: QuorumSizes, commit: QuorumSizes) -> tuple[Requirement, ...]:
    rules = {"quorum": election, "election quorum": election, "commit quorum": commit}
    pairs = [
        ("election quorum", "election quorum"),
        ("election quorum", "commit quorum"),
        ("commit quorum", "election quorum"),
    ]
    return tuple(
        Requirement(
            f"Any {smaller} of n servers and any {larger} of n + 1 share a server",
            "For every n >= 1, this holds if the larger cluster has the same servers and one more.",
            "Ongaro's thesis, section 4.1",
            rules[smaller],
            rules[larger],
            added=1,
        )
        for smaller, larger in ([("quorum", "quorum")] if is_same(election, commit) else pairs)
    )


def examine(wanted: Requirement, unsure: str) -> tuple[Outcome, DisjointQuorums | None]:
    """Execute the rules for small clusters, then ask Z3 about all sizes.

    If `unsure` says why a rule may be undefined for some n, the result is "inconclusive" instead of "proved".
    """
    started = time.perf_counter()
    pair = smallest_executed(wanted, 0)
    verdict: Verdict = "refuted"
    if pair is None:
        if wanted.added:
            finding = ask(Query(wanted.name, z3.Not(wanted.may_be_disjoint), (n >= 1,), (("n", n),)))
        else:
            finding = follow(sizes_overlap(wanted.first.of, wanted.second.of))
        verdict = finding.verdict
        detail = finding.detail
        if verdict == "refuted":
            pair = smallest_by_solver(wanted, finding.values["n"])
        elif unsure and verdict == "proved":
            verdict = "inconclusive"
            detail = f"Z3 does not know whether the rule has a value for every n ({unsure})"
    if pair is not None:
        detail = f"of {counted(pair.servers, 'server')}, {pair.in_words()} are quorums"
    elif verdict == "inconclusive":
        detail = f"{detail}; true for n <= {CHECKED_UP_TO:,}"
    return Outcome(wanted.name, wanted.meaning, wanted.source, verdict, time.perf_counter() - started, detail), pair


def smallest_executed(wanted: Requirement, least: int) -> DisjointQuorums | None:
    """Return two disjoint quorums of the smallest such cluster up to CHECKED_UP_TO.

    Each has at least `least` servers. With 0, a quorum may be empty if the rule allows it.
    """
    for servers in range(1, CHECKED_UP_TO + 1):
        pair = wanted.disjoint_quorums(servers, least)
        if pair:
            return pair
    return None


def smallest_by_solver(wanted: Requirement, known: int) -> DisjointQuorums:
    """Return two disjoint quorums of the smallest such cluster; `known` is the size of one."""
    servers = least_size(wanted.may_be_disjoint, known)
    pair = wanted.disjoint_quorums(servers)
    if pair is None:
        raise UsageError(
            f"invalid rule: its formula gives disjoint quorums for n = {servers}, but calling it does not; "
            "expected the same result for an integer and a symbolic n"
        )
    return pair


def smallest_without_empty(wanted: tuple[Requirement, ...], found: DisjointQuorums | None) -> DisjointQuorums | None:
    """Return the smallest counterexample without empty quorums, if `found` has an empty one."""
    if found is None or (found.first and found.second):
        return None
    pairs = [smallest_executed(requirement, 1) for requirement in wanted]
    return min((pair for pair in pairs if pair), key=lambda pair: (pair.added, pair.servers), default=None)
