"""Rules with custom options, fields and quorums: safe ones are proved, or deviate, and wrong ones are not proved."""

import pickle
from contextvars import copy_context
from operator import attrgetter

import pytest

from raftimpl.core.raft import Raft
from raftimpl.description import STANDARD, describe
from raftproof.proving import CodeOptions, prove_code
from raftproof.proving.code import cluster_induction, spec_state
from raftproof.proving.code.quorums import with_quorum_rules
from raftproof.proving.liveness.theorems import prove_theorem as prove_step_lemmas
from tests.checker.proving.code import safe_rules as safe
from tests.checker.proving.code.test_theorems import is_proved, result_of
from tests.checker.proving.code.wrong_extensions import WRONG
from tests.support.sizes import sized

name_of = attrgetter("__name__")


@pytest.mark.parametrize(
    ("variant", "theorem"),
    sized(
        [(safe.WaitsItsTurn, "Start"), (safe.FlexibleQuorums, "The counted quorums overlap")],
        plus=[
            (safe.HasAnUnusedField, "CheckQuorum"),
            (safe.OnlyLeadersHaveFields, "CheckQuorum"),
            (safe.OnlyLeadersHaveFields, "RequestVoteResponse"),
            (safe.VotesByPriority, "RequestVote"),
            (safe.VotesByPriority, "ElectionTimeout"),
            (safe.AllElectOneCommits, "RequestVoteResponse"),
            (safe.AllElectOneCommits, "AppendEntriesResponse"),
        ],
    ),
)
def test_a_theorem_about_safe_rules(variant: type[Raft], theorem: str) -> None:
    result = result_of(variant, theorem)
    assert (result.outcome.verdict, result.outcome.detail) == ("proved", "")
    assert result.extensions


@pytest.mark.slow
def test_the_whole_proof_with_flexible_quorums() -> None:
    proof = prove_code(safe.FlexibleQuorums)
    assert [(each.name, each.detail) for each in proof.outcomes if each.verdict != "proved"] == []
    assert proof.verdict == "proved"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("election", "commit", "fixed_members", "verdict"),
    sized(
        [("n - n // 4", "n // 4 + 1", True, "proved")],
        plus=[
            ("n // 2 + 1 if n < 10 else n", "n // 2 + 1 if n < 10 else 1", True, "proved"),
            ("n // 2 + 2", "n // 2 + 2", False, "proved"),
            ("n", "min(n, 2)", False, "proved"),
            ("ceil((N+1)/2)", "int(n/2) + 1", False, "proved"),
            ("n", "1", False, "deviates"),
        ],
    ),
)
def test_the_core_with_formulas(election: str, commit: str, fixed_members: bool, verdict: str) -> None:
    outcome = result_of(with_quorum_rules(STANDARD, election, commit, fixed_members), "RequestVoteResponse").outcome
    assert outcome.verdict == verdict, outcome.detail


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variant", "theorem"),
    sized([(safe.NoEntryAtElection, "RequestVoteResponse")], plus=[(safe.FollowersCommit, "AppendEntries")]),
)
def test_rules_that_are_safe_for_another_reason_deviate(variant: type[Raft], theorem: str) -> None:
    outcome = result_of(variant, theorem).outcome
    assert outcome.verdict == "deviates", outcome.detail


@pytest.mark.slow
@pytest.mark.parametrize(
    "variant",
    sized(
        [
            rules
            for rules in WRONG
            if rules.__name__ in ("InheritedOption", "UntypedOption", "OptionInKeywords", "FieldLeavesItsType")
        ],
        WRONG,
    ),
)
def test_a_wrong_extension_is_not_proved(variant: type[Raft]) -> None:
    theorem, verdict, words = WRONG[variant]
    result = result_of(variant, theorem)
    assert result.outcome.verdict == verdict, result.outcome.detail
    assert words in f"{result.outcome.detail} {result.refutation and result.refutation.replay.options}"


@pytest.mark.slow
def test_an_unreachable_value_of_a_field_refutes_nothing() -> None:
    result = result_of(safe.ReliesOnItsField, "CheckQuorum")
    assert result.refutation
    assert (result.outcome.verdict, result.refutation.rests_on) == ("inconclusive", ("PatientState.has_waited",))


@pytest.mark.parametrize(
    ("variant", "theorem", "verdict", "words"),
    sized(
        [(safe.FlexibleQuorums, "Progress despite failures", "inconclusive", "flexible quorums")],
        plus=[
            (safe.HasAnUnusedField, "Step lemmas for ElectionTimeout", "proved", ""),
            (safe.VotesByPriority, "Step lemmas for ElectionTimeout", "proved", ""),
            (safe.WaitsItsTurn, "Step lemmas for ElectionTimeout", "inconclusive", "PatientState.has_waited"),
        ],
    ),
)
def test_liveness(variant: type[Raft], theorem: str, verdict: str, words: str) -> None:
    outcome = prove_step_lemmas(describe(variant), CodeOptions(), theorem).outcome
    assert (outcome.verdict, words in outcome.detail) == (verdict, True), outcome.detail


@pytest.mark.slow
def test_the_sizes_for_fixed_voters_need_fixed_voters(monkeypatch: pytest.MonkeyPatch) -> None:
    def overlaps() -> list[bool]:
        spec_state.QUORUMS.set(spec_state.Quorums(spec_state.VOTER_COUNT / 2 + 1, fixed_voters=True))
        return list(map(is_proved, cluster_induction.quorum_parts()))

    monkeypatch.setattr("raftproof.proving.interpreter.path.ATTEMPTS", ())
    monkeypatch.setattr(cluster_induction, "voters_are_fixed", list)
    assert copy_context().run(overlaps) == [True, False, False]


def test_rules_with_quorum_formulas_can_leave_a_worker() -> None:
    rules = pickle.loads(pickle.dumps(with_quorum_rules(STANDARD, "n - n // 4", None)(5)))
    assert (rules.quorum(5), rules.first_configuration) == (4, Raft(5).first_configuration)
