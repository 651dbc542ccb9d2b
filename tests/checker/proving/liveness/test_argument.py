"""The argument is checked by Z3, it can fail, and it needs each step lemma and each assumption."""

from collections.abc import Iterable
from graphlib import CycleError

import pytest
import z3

from raftimpl.description import STANDARD
from raftproof.proving import CodeOptions
from raftproof.proving.interpreter.path import path
from raftproof.proving.interpreter.terms import as_z3
from raftproof.proving.liveness import assumptions, theorems
from raftproof.proving.liveness.argument import tolerance, votes
from raftproof.proving.liveness.behaviour import Server, State, server
from raftproof.proving.liveness.logic import Claim, Lemma, RunFact, fact_of, needed_for
from raftproof.proving.liveness.step_lemmas import SAFEGUARDS, STEP_LEMMAS
from raftproof.proving.liveness.theorems import CONCLUSIONS, prove_theorem
from tests.support.sizes import sized

ASSUMED = [fact for assumption in assumptions.ASSUMPTIONS for fact in assumption.facts]


def all_lemmas() -> list[Lemma]:
    facts = needed_for(*(lemma for _, lemmas in CONCLUSIONS.values() for lemma in lemmas))
    return [fact for fact in facts if isinstance(fact, Lemma)]


def has_counterexample(formulas: Iterable[object]) -> bool:
    """Return whether Z3 has satisfied all instances of some formulas. Reaching its limit is not enough."""
    solver = path.solver(rlimit=20_000_000)
    solver.add(*map(as_z3, formulas))
    answer = solver.check()
    return answer == z3.sat or (answer == z3.unknown and "incomplete" in solver.reason_unknown())


def is_proved(lemma: Lemma) -> bool:
    return not [goal for _ in path.explore(lemma.prove) for goal in path.goals]


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    [
        "The core obeys the restricted specification",
        "Numbers in messages stay in range",
        "No learner is ahead of all voters",
        "Progress despite failures",
    ],
)
def test_a_part_of_the_argument(name: str) -> None:
    outcome = prove_theorem(STANDARD, CodeOptions(), name).outcome
    assert (outcome.verdict, outcome.detail) == ("proved", "")


NAMES = [
    *(lemma.formula.__name__ for lemma in STEP_LEMMAS if lemma not in SAFEGUARDS),
    *(fact.name for fact in ASSUMED),
]


@pytest.mark.parametrize("name", sized(["adopts_newer_term"], NAMES))
def test_a_step_lemma_or_an_assumption_is_needed(name: str) -> None:
    (fact,) = (each for each in (*map(fact_of, STEP_LEMMAS), *ASSUMED) if each.name == name)
    users = (lemma for lemma in all_lemmas() if fact in lemma.premises)
    assert any(has_counterexample([*each.hypotheses([fact]), z3.Not(each.proof.formula)]) for each in users)


@pytest.mark.slow
def test_no_lemma_has_premises_that_contradict_each_other() -> None:
    lemmas = list(all_lemmas())[:: sized(12, 1)]
    contradictory = [each.name for each in lemmas if not has_counterexample([*each.hypotheses(), *each.proof.given])]
    assert contradictory == []


def test_transfers_do_not_assume_that_there_are_none() -> None:
    assert not set(needed_for(votes.transfers_succeed)) & set(assumptions.FINITELY_MANY_CHANGES.facts)


def test_the_corollary_does_not_assume_what_it_derives() -> None:
    used = needed_for(tolerance.failures_are_tolerated, tolerance.one_more_failure_stops_commits)
    assert not set(used) & {assumptions.quorum_is_live, *tolerance.IMPLIED}


@pytest.mark.slow
def test_an_induction_proves_nothing_false() -> None:
    @Lemma
    def terms_stay(k: State, p: Server) -> Claim:
        return Claim([k >= 0], server(k, p).term == server(0, p).term, induction=k, steps=[k - 1, k + 1], by=[])

    @Lemma
    def descends_forever(k: State) -> Claim:
        return Claim([], False, induction=k, steps=[k - 1], by=[])

    assert not is_proved(terms_stay)
    assert not is_proved(descends_forever)


def test_a_circular_argument_is_refused() -> None:
    @Lemma
    def one() -> Claim:
        return Claim([], False, by=[other()])

    @Lemma
    def other() -> Claim:
        return Claim([], False, by=[one])

    with pytest.raises(CycleError):
        needed_for(one)


def test_nothing_is_assumed_silently(monkeypatch: pytest.MonkeyPatch) -> None:
    @RunFact
    def all_is_well() -> bool:
        return False

    @Lemma
    def anything() -> Claim:
        return Claim([], False, by=[all_is_well])

    monkeypatch.setitem(theorems.CONCLUSIONS, "The core obeys the restricted specification", ("", (anything,)))
    outcome = prove_theorem(STANDARD, CodeOptions(), "The core obeys the restricted specification").outcome
    assert outcome.verdict == "inconclusive"
    assert "all_is_well is proved or assumed" in outcome.detail
