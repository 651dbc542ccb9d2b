"""Weighted voting: a quorum is any set of servers with enough weight.

The check is for one cluster, so all sets of servers are tried. See Gifford, "Weighted Voting for Replicated Data" (SOSP
1979).
"""

import operator
import time
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Any

import numpy as np

from raftproof.errors import UsageError
from raftproof.prove.quorum.rule_sizes import QuorumRule, executed, function_of, require_unambiguous
from raftproof.prove.quorum.theorems import TWO_QUORUMS_SHARE_A_SERVER
from raftproof.prove.results import Outcome, in_words, verdict_of
from raftproof.verdict import Verdict
from raftspec.quorum import fault_tolerance

MAX_SERVERS = 20
MAX_WEIGHT = 10**6
MAX_LISTED = 20

Sums = np.ndarray[tuple[int], np.dtype[np.int64]]
"""A number for each set of servers. Set number s contains server p if bit p of s is 1."""

Pair = tuple[tuple[int, ...], tuple[int, ...]]
"""Two sets of servers."""


@dataclass(frozen=True)
class WeightedQuorums:
    """The quorums under a rule: all sets with at least `threshold` weight.

    `count` is the number of minimal quorums. `minimal` lists at most MOST_LISTED of them, smallest first.
    """

    rule: str
    threshold: int
    count: int
    minimal: tuple[tuple[int, ...], ...]


@dataclass(frozen=True)
class WeightsResult:
    """The result of checking a cluster with weights.

    `verdict` is "proved", "refuted" (`counterexample` has two disjoint quorums) or "vacuous" (all servers together are
    no quorum). `survives` is the number of servers that may fail, in the worst case, so that the others can elect a
    leader and commit. `equal_weights_survive` is that number for a majority of equal servers.
    """

    verdict: Verdict
    weights: tuple[int, ...]
    election: WeightedQuorums
    commit: WeightedQuorums
    outcomes: tuple[Outcome, ...]
    counterexample: Pair | None
    survives: int | None
    equal_weights_survive: int

    @property
    def total(self) -> int:
        return sum(self.weights)


def check_weights(
    weights: Sequence[int],
    rule: QuorumRule | None = None,
    *,
    election_rule: QuorumRule | None = None,
    commit_rule: QuorumRule | None = None,
) -> WeightsResult:
    """Check by trying all sets of servers that quorums intersect as Raft requires.

    A quorum needs at least the weight that the rule returns for n, the total weight; the default is more than half.
    Rules are as in `check_quorum_rule`, but they are only called, so any function will do.

    Args:
        weights: The weight of each server, for at most 20 servers. A server with weight 0 has no vote.
        rule: The rule for both elections and commits.
        election_rule: The rule for elections, instead of `rule`.
        commit_rule: The rule for commits, instead of `rule`.

    Returns:
        The verdict, the minimal quorums, and the number of failures that the cluster survives.

    Raises:
        UsageError: A weight or a rule is invalid, or `rule` is combined with another one.

    Examples:
        >>> result = check_weights([2, 1, 1, 1])
        >>> result.verdict, result.survives
        ('proved', 1)
        >>> check_weights([3, 1, 1, 1], "n // 2").counterexample
        ((0,), (1, 2, 3))
    """
    require_unambiguous(rule, election_rule, commit_rule)
    require_weights(weights)
    sums = weights_of_sets(weights)
    election = quorums_of(weights, sums, election_rule if rule is None else rule)
    commit = quorums_of(weights, sums, commit_rule if rule is None else rule)
    checked = check_intersections(sums, len(weights), election, commit)
    outcomes = tuple(outcome for outcome, _ in checked)
    verdict = verdict_of(outcomes)
    if verdict == "proved" and not (election.count and commit.count):
        verdict = "vacuous"
    return WeightsResult(
        verdict,
        tuple(weights),
        election,
        commit,
        outcomes,
        counterexample=next((pair for _, pair in checked if pair), None),
        survives=survived(weights, max(election.threshold, commit.threshold)),
        equal_weights_survive=fault_tolerance(len(weights)),
    )


def require_weights(weights: Sequence[int]) -> None:
    """Raise UsageError for invalid weights, or too many."""
    if not 1 <= len(weights) <= MAX_SERVERS:
        raise UsageError(
            f"invalid weights: expected one for each of 1 to {MAX_SERVERS} servers, got {len(weights)} weights"
        )
    for weight in weights:
        if not isinstance(weight, int) or isinstance(weight, bool) or not 0 <= weight <= MAX_WEIGHT:
            raise UsageError(f"invalid weight {weight!r}: expected an integer from 0 to {MAX_WEIGHT:,}")
    if not any(weights):
        raise UsageError("invalid weights: all are 0, so nobody has a vote; expected at least one positive weight")


def weights_of_sets(weights: Sequence[int]) -> Sums:
    """Return the weight of every set. Each server doubles the table: the sets without it, then those with it."""
    sums = np.zeros(1, np.int64)
    for weight in weights:
        sums = np.concatenate([sums, sums + weight])
    return sums


def lightest_of_sets(weights: Sequence[int]) -> Sums:
    """Return the least weight of a server in every set; for the empty set, a huge number."""
    lightest = np.full(1, MAX_WEIGHT * MAX_SERVERS * 2, np.int64)
    for weight in weights:
        lightest = np.concatenate([lightest, np.minimum(lightest, weight)])
    return lightest


def quorums_of(weights: Sequence[int], sums: Sums, rule: QuorumRule | None) -> WeightedQuorums:
    """Return the quorums under a rule. A quorum is minimal if it needs its lightest server."""
    compute, text = function_of(rule)
    threshold = executed(compute, text, sum(weights))
    bounded = within(sums, threshold)
    minimal = (sums >= bounded) & (sums - lightest_of_sets(weights) < bounded)
    numbers = by_size(np.flatnonzero(minimal), len(weights))
    return WeightedQuorums(text, threshold, len(numbers), tuple(members(number) for number in numbers[:MAX_LISTED]))


def within(sums: Sums, threshold: int) -> int:
    """Return an equivalent threshold that fits into 64 bits."""
    return max(min(threshold, int(sums[-1]) + 1), 0)


def by_size(numbers: Any, servers: int) -> Any:
    """Sort set numbers by the size of the sets, then by their first servers."""
    order = weights_of_sets([1 << (servers - 1 - server) for server in range(servers)])
    return numbers[np.lexsort((-order[numbers], np.bitwise_count(numbers)))]


def members(number: Any) -> tuple[int, ...]:
    return tuple(server for server in range(MAX_SERVERS) if (int(number) >> server) & 1)


def check_intersections(
    sums: Sums, servers: int, election: WeightedQuorums, commit: WeightedQuorums
) -> list[tuple[Outcome, Pair | None]]:
    """Check all required intersections; `raftproof.prove.quorum.rules` explains them."""
    heavy = f"sets of weight {election.threshold:,} or more"
    if election.threshold == commit.threshold:
        wanted = [(TWO_QUORUMS_SHARE_A_SERVER, f"Any two {heavy} share a server.", commit)]
    else:
        other = f"any set of weight {commit.threshold:,} or more"
        wanted = [
            ("Any two election quorums share a server", f"Any two {heavy} share a server.", election),
            (
                "Any election quorum and any commit quorum share a server",
                f"Any set of weight {election.threshold:,} or more and {other} share a server.",
                commit,
            ),
        ]
    checked = []
    for name, meaning, second in wanted:
        started = time.perf_counter()
        pair = disjoint(sums, servers, election.threshold, second.threshold)
        detail = (
            f"{in_words(pair[0])} and {in_words(pair[1])} are quorums" if pair else f"all {len(sums):,} sets were tried"
        )
        verdict: Verdict = "refuted" if pair else "proved"
        source = "Gifford, Weighted Voting for Replicated Data, 1979"
        checked.append((Outcome(name, meaning, source, verdict, time.perf_counter() - started, detail), pair))
    return checked


def disjoint(sums: Sums, servers: int, first: int, second: int) -> Pair | None:
    """Return two small disjoint sets that reach these weights, if they exist.

    In that case, some set reaches the first weight and its complement the second. The complement of a set is at the
    mirrored position in `sums`.
    """
    first = within(sums, first)
    second = within(sums, second)
    found = by_size(np.flatnonzero((sums >= first) & (sums[::-1] >= second)), servers)
    if not len(found):
        return None
    apart = (np.arange(len(sums)) & found[0]) == 0
    other = by_size(np.flatnonzero(apart & (sums >= second)), servers)
    return members(found[0]), members(other[0])


def survived(weights: Sequence[int], needed: int) -> int | None:
    """Return how many servers may fail in the worst case; None if there is no quorum at all."""
    left = accumulate(sorted(weights, reverse=True), operator.sub, initial=sum(weights))
    return max((failures for failures, weight in enumerate(left) if weight >= needed), default=None)
