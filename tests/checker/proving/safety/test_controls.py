"""The negative controls: each mutant of the specification fails its proof, by a counterexample to induction."""

from collections.abc import Sequence
from dataclasses import replace
from functools import cache

import pytest

from raftproof.proving.safety.counterexample_text import counterexample_text
from raftproof.proving.safety.counterexamples import SMALL, FiniteSearch, UniverseSize
from raftproof.proving.safety.obligations import Obligation, obligations
from raftproof.proving.safety.portfolio import MEDIUM_RLIMIT, SHORT_RLIMIT, Portfolio, load_certificate
from raftspec.logic import Proposition
from raftspec.logic.evaluator import FormulaEvaluator
from raftspec.proof import RAFT
from tests.checker.proving.safety.controls.mutants import MUTANTS, Mutant
from tests.checker.proving.safety.controls.scripts import MORE
from tests.support.sizes import sized

HARMFUL = [mutant for mutant in MUTANTS if mutant.breaks]
HARMLESS = [mutant for mutant in MUTANTS if not mutant.breaks]


def name_of(mutant: Mutant) -> str:
    return mutant.name


def sizes_of(mutant: Mutant) -> Sequence[UniverseSize]:
    """Return the universes in which a counterexample is searched for."""
    configurations = mutant.configurations
    if not configurations:
        # One counterexample needs numbers up to 4, and one a cluster that grows.
        return (*SMALL, UniverseSize(2, 4), UniverseSize(3, 4, 1, 4, MORE))
    return [
        UniverseSize(len(frozenset().union(*configurations[-1])), numbers, 1, 4, configurations) for numbers in (2, 3)
    ]


@cache
def search_in(size: UniverseSize) -> FiniteSearch:
    """Return the search for all mutants: they have the same properties, and the obligations have their actions."""
    return FiniteSearch(RAFT, size)


@cache
def portfolio_with(axioms: tuple[Proposition, ...]) -> Portfolio:
    """Return the prover for all mutants with these axioms."""
    return Portfolio(replace(RAFT, axioms=axioms))


def not_preserved(mutant: Mutant) -> list[Obligation]:
    """Return the obligations that the mutant breaks, without lemmas: it may break these instead."""
    every = obligations(replace(mutant.specification, lemmas={}))
    broken = [
        o for o in every if (o.kind, o.part_of) == ("preserved", mutant.action) and o.proposition.name in mutant.breaks
    ]
    assert len(broken) == len(mutant.breaks)
    return broken


@pytest.mark.slow
@pytest.mark.parametrize(
    "mutant", sized([mutant for mutant in HARMFUL if mutant.name == "vote-twice"], HARMFUL), ids=name_of
)
def test_a_harmful_mutant_has_a_counterexample_to_induction(mutant: Mutant) -> None:
    propositions = not_preserved(mutant)
    found = next(filter(None, (search_in(size).counterexample(propositions) for size in sizes_of(mutant))))
    assert found.action is not None
    assert found.action.name == mutant.action
    assert set(found.broken) & set(mutant.breaks)
    assert f"In this state, {mutant.action}(" in counterexample_text(found)
    evaluator = FormulaEvaluator(mutant.specification, found.universe)
    assert evaluator.broken(mutant.specification.invariants, found.before) == []
    assert evaluator.false_guard(found.action, found.before, found.arguments) is None
    assert evaluator.after(found.action, found.before, found.arguments) == found.after


@pytest.mark.slow
@pytest.mark.parametrize(
    "mutant", sized([mutant for mutant in HARMFUL if mutant.name == "change-two-servers"], HARMFUL), ids=name_of
)
def test_a_harmful_mutant_is_not_proved(mutant: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    """Z3 must not say that what is false is true: neither as it proves the real specification nor in another way."""
    rlimit = sized(100_000, SHORT_RLIMIT)  # most proofs take less
    monkeypatch.setattr("raftproof.proving.safety.portfolio.MEDIUM_RLIMIT", rlimit)
    portfolio = portfolio_with(mutant.specification.axioms)
    known = load_certificate()
    for obligation in not_preserved(mutant):
        stored = known.get(obligation.key)
        assert stored is None or portfolio.replay(obligation, stored) is None
        assert portfolio.search(obligation, rlimit) is None


@pytest.mark.slow
@pytest.mark.parametrize("mutant", HARMLESS, ids=name_of)
def test_a_harmless_mutant_is_proved(mutant: Mutant) -> None:
    """A proof that refuses what is right would refuse for the wrong reasons."""
    portfolio = portfolio_with(RAFT.axioms)
    known = load_certificate()
    for obligation in obligations(mutant.specification):
        if obligation.part_of == mutant.action:
            assert portfolio.replay(obligation, known[obligation.key]) or portfolio.search(obligation, MEDIUM_RLIMIT)
