"""A specification that is not well formed is refused before anything is proved of it."""

from collections.abc import Mapping
from dataclasses import replace

import pytest

from raftproof.common.errors import ModelError
from raftproof.proving import prove_raft
from raftspec.logic import (
    TRUE,
    Action,
    Definition,
    Derivation,
    Lemma,
    Proposition,
    Specification,
    any_of,
    for_all,
    implies,
)
from raftspec.logic.well_formed import action_faults, faults
from raftspec.proof import RAFT
from raftspec.raft import (
    append_sent,
    current_term,
    e,
    elected,
    last_index,
    leader,
    m,
    match_index,
    n,
    p,
    t,
    term_of,
    voted,
)
from tests.checker.proving.safety.controls.changing import with_guards
from tests.checker.proving.safety.controls.mutants import MUTANTS

TIMEOUT = RAFT.action("Timeout")
RESTART = RAFT.action("Restart")


def with_guard(formula: object) -> Specification:
    return RAFT.with_action(with_guards(TIMEOUT, {"new": formula}))


def with_update(*assignments: object) -> Specification:
    return RAFT.with_action(replace(RESTART, update=(*RESTART.update, *assignments)))


def with_step(formula: object) -> Specification:
    return replace(RAFT, steps=(*RAFT.steps, Proposition("New", formula, "New.")))  # type: ignore[arg-type]


def with_lemmas(*lemmas: Lemma) -> Specification:
    return replace(RAFT, lemmas={"Timeout": lemmas})


NEVER_BACK = Proposition("never back", current_term[n] <= current_term.after[n], "")
NOBODY_LEADS = Proposition("nobody leads", for_all([p], implies(leader[p], ~leader[p])), "")

ILL_FORMED: Mapping[str, tuple[Specification, str]] = {
    "two actions of a name": (
        replace(RAFT, actions=(*RAFT.actions, Action("Restart", "", "", (n,), (), (last_index[n].becomes(0),)))),
        "2 actions are named 'Restart'",
    ),
    "two propositions of a name": (
        replace(RAFT, invariants=(*RAFT.invariants, Proposition("Quorum Voted for the Winner", TRUE, ""))),
        "2 propositions are named 'Quorum Voted for the Winner'",
    ),
    "two lemmas of a name": (
        replace(RAFT, lemmas={"Timeout": (Proposition("a", TRUE, ""), Proposition("a", TRUE, ""))}),
        "2 lemmas of Timeout are named 'a'",
    ),
    "a lemma of nothing": (
        replace(RAFT, lemmas={"TimeOut": (Proposition("a", TRUE, ""),)}),
        "there are lemmas of TimeOut, which is not an action",
    ),
    "a guard that reads a ghost": (
        with_guard(~elected[current_term[n]]),
        "guard 'new' of Timeout reads elected, a history variable of the proof",
    ),
    "a change that reads a ghost": (
        with_update(voted[n].becomes(elected[current_term[n]])),
        "Restart's assignment to voted reads elected, a history variable of the proof",
    ),
    "a free variable in a guard": (with_guard(leader[p]), "guard 'new' of Timeout: the variable p is not bound"),
    "a free variable in a step proposition": (
        with_step(for_all([m], implies(append_sent.after[m], any_of(append_sent[m], leader[n])))),
        "proposition 'New': the variable n is not bound",
    ),
    "a free variable in a definition": (
        with_step(for_all([n], Definition("odd", (n,), leader[p], "")(n))),
        "definition odd: the variable p is not bound",
    ),
    "the diagonal": (
        RAFT.with_action(replace(TIMEOUT, update=(*TIMEOUT.update, match_index[p, p].becomes(0)))),
        "Timeout's assignment to match_index has the same variable twice: "
        "use two variables, and a condition that they are equal",
    ),
    "a constant that changes": (
        with_update(term_of[e].becomes(0)),
        "Restart's assignment to term_of changes a constant",
    ),
    "an axiom about the state": (
        replace(RAFT, axioms=(*RAFT.axioms, Proposition("Nobody", for_all([n], ~leader[n]), ""))),
        "axiom 'Nobody' depends on the state: state it as an invariant, and prove it",
    ),
    "a state that speaks of the next": (
        replace(RAFT, safety=(*RAFT.safety, Proposition("New", for_all([n], leader.after[n]), ""))),
        "proposition 'New' refers to the state after a step",
    ),
    "a step of a derivation with a free variable": (
        replace(RAFT, derived=(Derivation(NOBODY_LEADS, steps=(Proposition("", leader[n], ""),)),)),
        "proposition 'nobody leads': the variable n is not bound",
    ),
    "a derivation about the next state": (
        with_lemmas(Derivation(NOBODY_LEADS, steps=(NEVER_BACK,))),
        "lemma 'nobody leads' of Timeout refers to the state after a step",
    ),
    "a lemma about the next state before a derivation": (
        with_lemmas(NEVER_BACK, Derivation(NOBODY_LEADS)),
        "lemma 'never back' of Timeout refers to the state after a step",
    ),
    "a derivation about a parameter": (
        with_lemmas(Derivation(Proposition("nobody leads", for_all([n], implies(leader[n], ~leader[n])), ""))),
        "lemma 'nobody leads' of Timeout: the variable n is also a parameter of the action",
    ),
    "two parameters of a name": (
        RAFT.with_action(replace(RAFT.action("UpdateTerm"), parameters=(n, n, t))),
        "UpdateTerm has two parameters of the same name",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", ILL_FORMED)
def test_an_ill_formed_specification_is_refused(name: str) -> None:
    specification, says = ILL_FORMED[name]
    assert says in faults(specification)
    with pytest.raises(ModelError, match="invalid specification"):
        prove_raft({}, specification)


def test_the_specification_and_its_mutants_are_well_formed() -> None:
    assert faults(RAFT) == ()
    for mutant in MUTANTS:
        assert list(action_faults(mutant.specification.action(mutant.action))) == [], mutant.name
