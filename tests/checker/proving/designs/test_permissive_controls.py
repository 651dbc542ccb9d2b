"""Each part of the permissive specification is there for a reason: the proof fails if it is weakened."""

from dataclasses import replace

import pytest

from raftproof.checking.raft.mutants import MUTANTS
from raftproof.common.tasks import Tasks
from raftproof.proving.api.code import prove_quietly
from raftproof.proving.code.guesses import guesses_about
from raftproof.proving.code.theorems import CodeOptions, prove_theorem
from raftproof.proving.safety.counterexamples import LARGE, SMALL, find_counterexample
from raftproof.proving.safety.induction import prove_specification
from raftproof.proving.safety.obligations import Obligation, obligations
from raftproof.proving.stages import RulesStage
from raftspec import permissive as p
from raftspec.logic import all_of, free_variables, proposition
from raftspec.raft import LOSE_ENTRIES, acknowledged, elected, i, leader_last, u, w
from tests.checker.proving.code.test_theorems import THEOREM_OF
from tests.checker.proving.designs import plain_designs as plain
from tests.checker.proving.designs.test_permissive import HEARTBEAT, permissive
from tests.support.sizes import sized

BROKEN_BY = {
    (p.SKIP_TERMS, "skip-back"): "Votes Are Remembered",
    (p.KNOW_ACKNOWLEDGED, "know-unacknowledged"): "Match Index Was Acknowledged",
    (p.KNOW_COMMITTED, "know-what-is-not-committed"): "Commit Index Rests on a Commit",
    (p.KNOW_COMMITTED, "know-the-future"): "Commit Index Rests on a Commit",
    (p.KNOW_COMMITTED, "know-less"): "Applied Is Committed",
    (p.KNOW_COMMITTED, "know-another-entry"): "Committed Entries Are the Leader's",
    (p.KNOW_COMMITTED, "know-roughly"): "Leaders Record Their Commit Point",
    (p.QUORUM_STORES, "store-nothing"): "Committed Entries Are of Their Term",
    (p.QUORUM_STORES, "store-old-terms"): "Committed Entries Are of Their Term",
    (p.QUORUM_STORES, "store-unacknowledged"): "Committers Acknowledged",
    (p.QUORUM_STORES, "store-without-a-quorum"): "Committers Are a Quorum",
}
"""The invariant that fails without a guard. The other two guards of KnowAcknowledged only keep Raft's habits."""


def has_counterexample(specification, goals) -> bool:
    assert goals
    return any(find_counterexample(specification, goals, size) for size in (SMALL, LARGE))


def breaks(specification, action: str, invariant: str) -> bool:
    key = f"preserved/{action}/{invariant}"
    return has_counterexample(specification, [goal for goal in obligations(specification) if goal.key == key])


@pytest.mark.slow
@pytest.mark.parametrize("specification", sized([p.WITH_QUORUM_STORES], plus=[p.PERMISSIVE]))
def test_the_specification_its_lemmas_and_its_stable_facts_are_proved(specification) -> None:
    proof = prove_specification(specification=specification)
    assert proof.verdict == "proved"
    assert {part.name for part in p.LEMMAS} | {f"Stable: {name}" for name in p.FACTS} < {o.name for o in proof.outcomes}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "guard"), sized(list(BROKEN_BY)[:2], BROKEN_BY), ids=lambda one: getattr(one, "name", one)
)
def test_an_action_without_a_guard_breaks_an_invariant(action, guard: str) -> None:
    weak = p.WITH_QUORUM_STORES.with_action(action.extended(remove=[guard]))
    assert breaks(weak, action.name, BROKEN_BY[action, guard])


@pytest.mark.slow
def test_a_commit_before_the_leaders_breaks_reads_and_postponed_writes() -> None:
    assert breaks(p.PERMISSIVE.extended(add=[p.QUORUM_STORES]), "QuorumStores", "Leaders Know Their Commits")
    assert breaks(p.WITH_QUORUM_STORES.extended(add=[LOSE_ENTRIES]), "LoseEntries", p.LEADERS_KEEP.name)


@pytest.mark.slow
@pytest.mark.parametrize(
    "lemma", sized(p.LEMMAS[:2], (*p.LEMMAS, *p.LEMMAS_WITHOUT_QUORUM_STORES)), ids=lambda lemma: lemma.name
)
def test_a_lemma_without_its_premises_is_false(lemma) -> None:
    body = lemma.formula.body
    premise, conclusion = body.operands
    if not free_variables(premise):  # it has none, so take those of its conclusions
        conclusion = all_of(elected[u], acknowledged[p.p, u] <= leader_last[u])
    bare = proposition(lemma.name, "", free_variables(conclusion).values(), conclusion)
    assert has_counterexample(replace(p.WITH_QUORUM_STORES, safety=(bare,)), [Obligation("follows", bare)])


@pytest.mark.slow
def test_a_leaders_own_acknowledgement_is_not_stable() -> None:
    stays = p.stability_of("acknowledgement", p.StableFact((i, p.p, w), i <= acknowledged[p.p, w], ""))
    assert has_counterexample(replace(p.PERMISSIVE, steps=(stays,)), [Obligation("step", stays, LOSE_ENTRIES)])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("facts", "rules", "theorem"),
    sized(
        [(["election"], plain.EtcdHeartbeats, HEARTBEAT)],
        plus=[
            (["committed index"], plain.EtcdHeartbeats, HEARTBEAT),
            (["acknowledgement"], plain.OwnAnswers, "Own message Stored"),
            (["vote"], plain.OwnAnswers, "Own message Ballot"),
            (["committed entry", "leader's entry"], plain.CommitOnVote, "RequestVoteResponse"),
            (["leader's entry", "acknowledgement"], plain.AcceptedTerm, "AppendEntries"),
        ],
    ),
)
def test_a_design_needs_its_facts(facts: list[str], rules, theorem: str) -> None:
    design = permissive(rules)
    guesses = guesses_about(design)
    fewer = guesses._replace(open=tuple(guess for guess in guesses.open if guess.fact not in facts))
    for given, verdict in ((fewer, "inconclusive"), (guesses, "proved")):
        stage = RulesStage("code", [theorem], design, CodeOptions())
        stage.guesses = given
        prove_quietly(stage, None, Tasks())
        assert stage.verdict == verdict


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["compact-uncommitted"], THEOREM_OF))
def test_no_unsafe_mutant_refines_the_permissive_specification(name: str) -> None:
    design = permissive(MUTANTS[name].variant)
    guesses = guesses_about(design)
    while (result := prove_theorem(design, CodeOptions(), THEOREM_OF[name], guesses, is_first_try=True)).revision:
        guesses = result.revision
    assert result.verdict != "proved"
