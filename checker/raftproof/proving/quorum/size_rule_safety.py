"""Safety and fault tolerance of quorum rules in n, for clusters of every size.

A quorum is any set of at least as many servers as its rule demands. `overlaps` says which quorums must share a server.
Two more requirements are for other protocols:

- Fast quorums: any two of them and any election quorum share a server, so a new leader finds at most one value that
  may have been chosen (Lamport, "Fast Paxos", 2006).
- Byzantine quorums share more servers than may be faulty (Malkhi and Reiter, "Byzantine Quorum Systems", 1998).
"""

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any

import z3

from raftproof.common.errors import UsageError
from raftproof.common.verdict import BaseResult, Conclusion, Verdict
from raftproof.common.wording import counted, listed
from raftproof.proving.quorum.formulas.rule_functions import FLOATS_EXACT_UP_TO
from raftproof.proving.quorum.overlaps import (
    WITHOUT_ELECTIONS,
    Overlap,
    QuorumKind,
    across_a_change,
    required_overlaps,
    rules_by_kind,
)
from raftproof.proving.quorum.size_rule_forms import (
    CHECKED_UP_TO,
    QuorumSizes,
    least_size,
    n,
    require_defined,
    sizes_of,
)
from raftproof.proving.quorum.size_rule_tolerance import Availability, Tolerance, greater, progress_of, tolerance_of
from raftproof.proving.quorum.theorems import sizes_overlap
from raftproof.proving.quorum.zone_survival import FIXED_MEMBERS
from raftproof.proving.results import TheoremResult, conclusion_of, in_words
from raftproof.proving.smtlib import is_recording, record, recording
from raftproof.proving.z3_queries import Query, ask, follow
from raftproof.quorum_rules.sizes import QuorumRule

EQUAL_VOTES = "each server has one vote"
SINGLE_CHANGES = "one server joins or leaves at a time"
NOT_BYZANTINE = "servers may crash, but are not Byzantine"
PURE_FUNCTIONS = "the result of a Python function depends only on the value of n"
EXACT_DIVISION = f"/ in a Python function is exact (its floats give the same sizes for n <= {FLOATS_EXACT_UP_TO:,})"

LISTED_SIZES = 5


@dataclass(frozen=True)
class DisjointQuorums:
    """A counterexample to quorum intersection: two quorums that do not have enough servers in common.

    `first` and `second` are the two quorums, with servers numbered from 0. If `added` is 0, both are quorums of the
    same cluster. If `added` is 1, the counterexample involves adding a server: `first` is a quorum of the old cluster,
    and `second` is a quorum of the enlarged cluster.

    Sharing a server is not always enough. With fast quorums, three quorums must intersect, and `has_third` is true if a
    third quorum contains none of the servers that `first` and `second` share. With Byzantine faults, the overlap is too
    small if all the shared servers could be Byzantine.
    """

    servers: int
    first: range
    second: range
    added: int = 0
    has_third: bool = False

    def in_words(self) -> str:
        """Return the two quorums as text, such as "{s0} and {s1}"."""
        change = f" (after s{self.servers} has joined)" if self.added else ""
        return f"{in_words(self.first)} and {in_words(self.second)}{change}"

    def with_cluster_size(self) -> str:
        """Return a clause that says in which cluster the two quorums occur, and what is wrong with them."""
        cluster = f"a cluster of {counted(self.servers, 'server')}"
        if not self.added:
            return f"in {cluster}, the quorums {self.as_clause()}"
        quorums = f"the old quorum {in_words(self.first)} and the new quorum {in_words(self.second)}"
        return f"when s{self.servers} joins {cluster}, {quorums} are disjoint"

    def as_clause(self) -> str:
        """Return text that says what is wrong with the two quorums, such as "{s0} and {s1} are disjoint"."""
        shared = range(self.second.start, min(self.first.stop, self.second.stop))
        if not shared:
            return f"{self.in_words()} are disjoint"
        reason = "which another fast quorum lacks" if self.has_third else "which may be faulty"
        return f"{self.in_words()} share only {in_words(shared)}, {reason}"


@dataclass(frozen=True)
class RuleResultData(BaseResult):
    """What is known about a quorum rule. The public `RuleResult` describes the attributes, and adds the report."""

    rules: Mapping[str, str]
    outcomes: tuple[TheoremResult, ...]
    counterexample: DisjointQuorums | None
    without_empty: DisjointQuorums | None
    progress: Availability
    tolerance: Tolerance | None
    same_rule: bool
    fixed_members: bool
    byzantine: str | None = None
    checked_up_to: int = CHECKED_UP_TO
    other_progress: tuple[Availability, ...] = ()
    has_functions: bool = False
    uses_floats: bool = False
    breaks_raft: bool = False

    @property
    def overlap_clause(self) -> str:
        """A clause such as "quorums of size n // 2 + 1 overlap", which does not say in which clusters."""
        return f"{self.quorums_text} {'overlap in a correct server' if self.byzantine else 'overlap'}"

    @property
    def quorums_text(self) -> str:
        """The rules in words, such as "quorums of size n // 2 + 1"."""
        rules = {f"{kind} quorums": text for kind, text in self.rules.items()}
        if self.same_rule:
            rules = {"quorums": rules.pop("election quorums")} | rules
            del rules["commit quorums"]
        return listed([f"{kind} of size {text}" for kind, text in rules.items()])

    @property
    def conclusion(self) -> Conclusion:
        """Whether the quorums overlap in clusters of every size."""
        members = " with fixed members" if self.fixed_members else ", even while a server joins or leaves"
        overlap = conclusion_of(f"{self.overlap_clause} in clusters of every size n{members}", self.outcomes)
        if overlap.verdict == "refuted":
            return overlap
        tried = f"{self.checked_up_to:,}"
        if overlap.open_conditions:
            condition = f"Z3 could not decide whether the quorums overlap for n > {tried}"
            return Conclusion(overlap.claim, "proved", (condition,), f"{self.overlap_clause} for n <= {tried}")
        progress = (self.progress, *self.other_progress)
        if any(availability.sizes == "none" for availability in progress):
            return replace(overlap, outcome="vacuous")
        if any(availability.sizes == "inconclusive" and availability.without for availability in progress):
            return overlap.with_open(
                f"no cluster with n <= {tried} can form a quorum, and Z3 could not decide whether a larger cluster can"
            )
        return overlap

    @property
    def assumptions(self) -> list[str]:
        """The assumptions of the verdict."""
        changes = FIXED_MEMBERS if self.fixed_members else SINGLE_CHANGES
        faults = f"at most {self.byzantine} servers are Byzantine" if self.byzantine else NOT_BYZANTINE
        elections = [WITHOUT_ELECTIONS] if "write" in self.rules else []
        functions = [PURE_FUNCTIONS] if self.has_functions else []
        return [EQUAL_VOTES, changes, faults, *elections, *functions, *([EXACT_DIVISION] if self.uses_floats else [])]


@dataclass(frozen=True)
class Requirement:
    """The requirement that a `first` quorum of n servers overlaps a `second` quorum of n + `added` servers.

    If `faulty` is set, the quorums must share more servers than may be Byzantine. If `has_third` is set, every other
    `second` quorum must contain one of the shared servers. `is_about_reads` says that one of them is a read quorum.
    """

    name: str
    meaning: str
    source: str
    first: QuorumSizes
    second: QuorumSizes
    added: int = 0
    faulty: QuorumSizes | None = None
    has_third: bool = False
    is_about_reads: bool = False

    @property
    def is_about_raft(self) -> bool:
        return not (self.is_about_reads or self.faulty or self.has_third)

    def disjoint_quorums(self, servers: int, least: int = 0) -> DisjointQuorums | None:
        """Return two quorums that share too few servers, each of at least `least`, if a cluster has them."""
        a = max(self.first.at(servers), least)
        b = max(self.second.at(servers + self.added), least)
        too_few = servers - b if self.has_third else max(self.faulty.at(servers), 0) if self.faulty else 0
        shared = max(a + b - servers - self.added, 0)
        if a <= servers and b <= servers + self.added and shared <= too_few:
            return DisjointQuorums(servers, range(a), range(a - shared, a - shared + b), self.added, self.has_third)
        return None

    @property
    def may_be_disjoint(self) -> Any:
        """The condition of `disjoint_quorums` as a formula in n."""
        a = greater(self.first.formula, 0)
        b = greater(self.second.of(n + self.added), 0)
        too_few = n - b if self.has_third else greater(self.faulty.formula, 0) if self.faulty else 0
        return z3.And(a <= n, b <= n + self.added, a + b - n - self.added <= too_few)

    def counterexamples(self, least: int = 0) -> Iterator[DisjointQuorums]:
        """Yield a counterexample for each unsafe cluster size up to CHECKED_UP_TO.

        Both quorums contain at least `least` servers, so by default a quorum may be empty.
        """
        return filter(None, (self.disjoint_quorums(servers, least) for servers in range(1, CHECKED_UP_TO + 1)))


def examine_rule(
    rule: QuorumRule | None = None,
    *,
    election_rule: QuorumRule | None = None,
    commit_rule: QuorumRule | None = None,
    read_rule: QuorumRule | None = None,
    write_rule: QuorumRule | None = None,
    fast_rule: QuorumRule | None = None,
    byzantine: QuorumRule | None = None,
    fixed_members: bool = False,
) -> RuleResultData:
    """Implement `raftproof.check_quorum_rule`, which documents the parameters."""
    if fast_rule is not None and (byzantine is not None or write_rule is not None):
        raise UsageError("conflicting rules: fast quorums require elections, and exclude Byzantine servers")
    given = rules_by_kind(rule, election_rule, commit_rule, read_rule, write_rule)
    sizes = {kind: sizes_of(given_rule) for kind, given_rule in given.items()}
    fast = None if fast_rule is None else sizes_of(fast_rule)
    faulty = None if byzantine is None else sizes_of(byzantine, is_maximum=True)
    first, second, *_ = sizes.values()
    same_rule = "election" in sizes and bool(first.formula.eq(second.formula))
    fixed_members = bool(fixed_members or fast or faulty or "write" in sizes)
    overlaps = required_overlaps(sizes, same_rule)
    wanted = [requirement(overlap, sizes, faulty) for overlap in overlaps]
    wanted += [fast_requirement(first, fast)] if fast else []
    wanted += [] if fixed_members else [change_requirement(overlap, sizes) for overlap in across_a_change(overlaps)]
    inconclusive_reasons = [require_defined(size) for size in (*sizes.values(), fast, faulty) if size]
    examined = [examine(required, max(inconclusive_reasons)) for required in wanted]
    outcomes = tuple(outcome for outcome, _ in examined)
    refuted = [required for required, outcome in zip(wanted, outcomes, strict=True) if outcome.verdict == "refuted"]
    found = min((pair for _, pair in examined if pair), key=lambda pair: (pair.added, pair.servers), default=None)
    progress = progress_of(first, second)
    result = RuleResultData(
        {str(kind): size.text for kind, size in sizes.items()} | ({"fast": fast.text} if fast else {}),
        outcomes,
        counterexample=found,
        without_empty=smallest_without_empty(wanted, found),
        progress=progress,
        tolerance=None,
        same_rule=same_rule,
        has_functions=any(map(callable, given.values())),
        fixed_members=fixed_members,
        byzantine=faulty.text if faulty else None,
        other_progress=tuple(progress_of(other, other) for other in (sizes.get("read"), fast) if other and not found),
        uses_floats=any(size.uses_floats for size in (*sizes.values(), fast, faulty) if size),
        breaks_raft=any(required.is_about_raft for required in refuted),
    )
    if result.verdict in ("refuted", "vacuous"):
        return result
    return replace(result, tolerance=tolerance_of(first, second, progress))


def requirement(overlap: Overlap, sizes: Mapping[QuorumKind, QuorumSizes], faulty: QuorumSizes | None) -> Requirement:
    first = sizes[overlap.first]
    second = sizes[overlap.second]
    sets = f"any set of at least {first.text} of n servers and any of at least {second.text}"
    meaning = f"For every n >= 1, {sets} share a server, so {overlap.reason}."
    wanted = Requirement(overlap.name, meaning, overlap.source, first, second, is_about_reads=overlap.is_about_reads)
    if faulty is None:
        return wanted
    name = f"{overlap.subject} share a correct server"
    meaning = f"For every n >= 1, {sets} share more than {faulty.text} servers."
    return replace(wanted, name=name, meaning=meaning, source="Malkhi, Reiter, Byzantine Quorum Systems", faulty=faulty)


def fast_requirement(election: QuorumSizes, fast: QuorumSizes) -> Requirement:
    name = "Any election quorum and any two fast quorums share a server"
    meaning = f"For every n >= 1, any set of at least {election.text} servers and any two of {fast.text} share one."
    return Requirement(name, meaning, "Lamport, Fast Paxos, 2006", election, fast, has_third=True)


def change_requirement(overlap: Overlap, sizes: Mapping[QuorumKind, QuorumSizes]) -> Requirement:
    smaller, larger = overlap.noun(overlap.first), overlap.noun(overlap.second)
    return Requirement(
        f"When a server joins, any old {smaller} overlaps any new {larger}",
        "For every n >= 1, the quorums share a server when a cluster grows from n to n + 1 servers, or shrinks back.",
        "Ongaro's thesis, section 4.1",
        sizes[overlap.first],
        sizes[overlap.second],
        added=1,
        is_about_reads=overlap.is_about_reads,
    )


def examine(wanted: Requirement, unsure: str) -> tuple[TheoremResult, DisjointQuorums | None]:
    """Execute the rules for small clusters, then ask Z3 about all sizes.

    If `unsure` says why a rule may be undefined for some n, the result is "inconclusive" instead of "proved".
    """
    started = time.perf_counter()
    executed = list(islice(wanted.counterexamples(), LISTED_SIZES + 1))
    pair = executed[0] if executed else None
    verdict: Verdict = "refuted"
    if pair is None:
        with recording(wanted.name):
            if wanted.added or wanted.faulty or wanted.has_third:
                finding = ask(Query(wanted.name, z3.Not(wanted.may_be_disjoint), (n >= 1,), (("n", n),)))
            else:
                finding = follow(sizes_overlap(wanted.first.of, wanted.second.of))
        verdict = finding.verdict
        detail = finding.detail
        if verdict == "refuted":
            pair = smallest_by_solver(wanted, finding.values["n"])
        elif unsure and verdict == "proved":
            verdict = "inconclusive"
            detail = f"Z3 could not decide whether the rule is defined for every n ({unsure})"
    else:
        with recording(wanted.name):
            if is_recording():
                record((n == pair.servers, wanted.may_be_disjoint), "sat", pair.as_clause())
    if pair is not None:
        sizes = [f"{other.servers:,}" for other in executed[1:LISTED_SIZES]] + ["..."] * (len(executed) > LISTED_SIZES)
        detail = pair.with_cluster_size()
        detail += f"; this also happens for cluster sizes {', '.join(sizes)}" if sizes else ""
    elif verdict == "inconclusive":
        detail = f"{detail}; true for n <= {CHECKED_UP_TO:,}"
    return TheoremResult(
        wanted.name, wanted.meaning, wanted.source, verdict, time.perf_counter() - started, detail
    ), pair


def smallest_by_solver(wanted: Requirement, known: int) -> DisjointQuorums:
    """Return the counterexample with the fewest servers, given that a cluster of `known` servers is unsafe."""
    servers = least_size(wanted.may_be_disjoint, known)
    pair = wanted.disjoint_quorums(servers)
    if pair is None:
        raise UsageError(
            f"invalid rule: its formula gives disjoint quorums for n = {servers}, but calling it does not; "
            "expected the same result for an integer and a symbolic n"
        )
    return pair


def smallest_without_empty(wanted: list[Requirement], found: DisjointQuorums | None) -> DisjointQuorums | None:
    """Return the smallest counterexample without empty quorums, if `found` has an empty one."""
    if found is None or (found.first and found.second):
        return None
    pairs = [next(required.counterexamples(least=1), None) for required in wanted]
    return min((pair for pair in pairs if pair), key=lambda pair: (pair.added, pair.servers), default=None)
