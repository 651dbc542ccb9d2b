"""The proofs about quorums in clusters of every size, and their results."""

from dataclasses import dataclass

from raftproof.common.argument_checks import checks_arguments
from raftproof.common.verdict import Conclusion
from raftproof.proving.api.base import ProofResult
from raftproof.proving.quorum.size_rule_safety import RuleResultData, examine_rule
from raftproof.proving.quorum.theorems import CLAIM, THEOREMS
from raftproof.proving.results import TheoremResult, conclusion_of
from raftproof.quorum_rules.sizes import QuorumRule


@dataclass(frozen=True)
class QuorumProof(ProofResult):
    """The result of `prove_quorums`. `outcomes` has the result of each theorem."""

    outcomes: tuple[TheoremResult, ...]

    @property
    def conclusion(self) -> Conclusion:
        """The overall conclusion, whose verdict is "proved" only if every theorem was proved."""
        return conclusion_of(CLAIM, self.outcomes)

    def __str__(self) -> str:
        from raftproof.proving.report.theorems import theorems_text

        return theorems_text("quorum", self.conclusion, self.outcomes)


@checks_arguments
def prove_quorums() -> QuorumProof:
    """Prove the theorems about `raftspec.quorum`, for example that any two quorums share a server.

    Returns:
        The overall verdict, and the outcome of each theorem.

    Examples:
        >>> verdicts = {outcome.name: outcome.verdict for outcome in prove_quorums().outcomes}
        >>> verdicts["Any two quorums share a server"]
        'proved'
    """
    return QuorumProof(tuple(theorem.prove() for theorem in THEOREMS))


@dataclass(frozen=True)
class RuleResult(RuleResultData, ProofResult):
    """The result of checking a quorum rule.

    The `verdict` is "proved" if the rule is safe for every cluster size, and "refuted" if it is not. It is "vacuous" if
    the rule is safe only because no cluster can form a quorum. It is "inconclusive" if Z3 gave up, and trying each
    cluster size up to `checked_up_to` did not decide the question either.

    Attributes:
        rules: Maps each kind of quorum to its rule, as a string.
        counterexample: Two quorums that do not overlap enough, from the smallest unsafe cluster that was found. If that
            cluster has more than `checked_up_to` servers, a smaller unsafe cluster may exist. A counterexample that
            involves a membership change is reported only if no other counterexample was found.
        without_empty: The smallest counterexample in which neither quorum is empty. This attribute is set only if
            `counterexample` contains an empty quorum. Only clusters of up to `checked_up_to` servers are searched.
        progress: The cluster sizes at which progress is possible. To make progress, a cluster must be able to form both
            an election quorum and a commit quorum (in a leaderless store, a read quorum and a write quorum).
        tolerance: How many servers may fail while the cluster can still make progress. None if the verdict is "refuted"
            or "vacuous".
        byzantine: The formula for the maximum number of Byzantine servers, or None if no server is Byzantine.
        other_progress: Like `progress`, for the read quorums and the fast quorums, if there are any.
        has_functions: Whether a rule was given as a Python function, so that `rules` contains only its name.
        uses_floats: Whether a rule is a Python function that computes with floats. See `assumptions`.
        breaks_raft: Whether an overlap is refuted that our Raft relies on, so that the model checker can show the harm.
    """

    def __str__(self) -> str:
        from raftproof.proving.report.quorum.rules import rule_report

        return rule_report(self, verbose=True).text


@checks_arguments
def check_quorum_rule(
    rule: QuorumRule | None = None,
    *,
    election_rule: QuorumRule | None = None,
    commit_rule: QuorumRule | None = None,
    read_rule: QuorumRule | None = None,
    write_rule: QuorumRule | None = None,
    fast_rule: QuorumRule | None = None,
    byzantine: QuorumRule | None = None,
    fixed_members: bool = False,
) -> RuleResult:
    """Prove that quorums intersect as Raft requires, or find the smallest counterexample.

    Each rule is a formula for the quorum size in a cluster of n servers. Write the formula as a string such as
    "n // 2 + 1" or "ceil((n + 1) / 2)", or as a Python function. Both may use + - * / // % >>, comparisons, if, min,
    max, int, math.ceil and math.floor. Fractions in a string are exact; a function is refused if its result may depend
    on the rounding errors of floats. The default quorum is a majority.

    Args:
        rule: The rule for both elections and commits.
        election_rule: The quorum rule for elections. Cannot be combined with `rule`.
        commit_rule: The quorum rule for commits. Cannot be combined with `rule`.
        read_rule: The rule for quorum reads, if the system uses them. In a quorum read, a client asks a quorum of
            servers and takes the newest copy.
        write_rule: The quorum rule for writes, if you are checking a leaderless store such as Dynamo instead of Raft.
        fast_rule: The rule for fast quorums, which accept a value without a leader.
        byzantine: The maximum number of Byzantine servers in a cluster of n servers, such as "(n - 1) // 3".
        fixed_members: Assume that no server is ever added or removed, so that quorums need not intersect across a
            membership change. Passing `write_rule`, `fast_rule` or `byzantine` also turns this option on.

    Returns:
        One verdict that covers every cluster size n >= 1. If the rules are unsafe, the result contains the smallest
        counterexample. If the rules are proved safe, the result says how many servers may fail.

    Raises:
        UsageError: A rule is invalid or divides by zero for some n >= 1, or the rules are incompatible.

    Examples:
        >>> check_quorum_rule("n // 2 + 1").verdict
        'proved'
        >>> half = check_quorum_rule("(n + 1) // 2")
        >>> half.verdict, half.counterexample.in_words()
        ('refuted', '{s0} and {s1}')
    """
    data = examine_rule(
        rule,
        election_rule=election_rule,
        commit_rule=commit_rule,
        read_rule=read_rule,
        write_rule=write_rule,
        fast_rule=fast_rule,
        byzantine=byzantine,
        fixed_members=fixed_members,
    )
    return RuleResult(**vars(data))
