"""An extended specification is proved only if it is safe, is not vacuous, and keeps the safety theorems."""

import pydoc
from dataclasses import replace

import pytest

from raftimpl.description import describe
from raftproof import prove_raft
from raftproof.common.errors import ModelError, UsageError
from raftproof.proving.designs import specification_of
from raftproof.proving.results import TheoremResult
from raftproof.proving.safety.execution_search import CLUSTERS
from raftproof.proving.safety.induction import Prover, preservation_name, theorems
from raftproof.proving.safety.non_vacuity import every_action_happens
from raftproof.proving.safety.portfolio import load_certificate
from raftspec.extension import GHOST_INVARIANTS, removed_features
from raftspec.logic import Sort, Specification, SpecificationError
from raftspec.raft import constant
from raftspec.vocabulary import *
from tests.checker.proving.designs import extensions
from tests.checker.proving.designs.extensions import COMMITS_EARLY, CommittingFollowers, with_specification
from tests.support.sizes import sized


def test_the_help_of_prove_raft_is_short() -> None:
    assert len(pydoc.render_doc(prove_raft, renderer=pydoc.plaintext)) < 20_000


@pytest.mark.slow
def test_a_specification_with_one_more_action_is_proved() -> None:
    twin = replace(STEP_ASIDE, name="Resign")
    proof = prove_raft(specification=replace(RAFT, actions=(*RAFT.actions, twin)))
    assert proof.verdict == "proved"
    assert preservation_name("Resign") in [outcome.name for outcome in proof.outcomes]


@pytest.mark.slow
def test_the_specification_of_committing_followers_is_proved() -> None:
    proof = prove_raft(rules=CommittingFollowers)
    assert proof.verdict == "proved"
    assert {theorem.name for theorem in (*RAFT.safety, *RAFT.steps)} <= {outcome.name for outcome in proof.outcomes}
    assert proof.conclusion.claim.endswith("without membership changes, reads and lost entries (postponed writes)")


@pytest.mark.slow
def test_the_action_of_synced_followers_is_safe_and_happens() -> None:
    specification = extensions.SyncedByAnAction.specification
    assert removed_features(specification) == []
    assert preserves(specification, "CommitInSync").verdict == "proved"
    assert every_action_happens(specification).verdict == "proved"


def preserves(specification: Specification, action: str) -> TheoremResult:
    (theorem,) = (theorem for theorem in theorems(specification) if theorem.name == preservation_name(action))
    return Prover(specification, load_certificate(), None).outcome(theorem)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("specification", "broken"),
    sized(
        [(extensions.UNRECORDED_COMMIT, "Commit Index Rests on a Commit")],
        plus=[(extensions.ANY_TERM, "Committed Entries Are of Their Term")],
    ),
)
def test_an_unsafe_action_fails_the_induction(specification: Specification, broken: str) -> None:
    outcome = preserves(specification, "FollowerCommit")
    assert outcome.verdict == "inconclusive"
    assert broken in outcome.counterexample


@pytest.mark.slow
def test_a_failed_induction_shows_the_fact_that_the_missing_invariant_excludes() -> None:
    proof = prove_raft(specification=extensions.MISSING_INVARIANT)
    assert (proof.verdict, proof.outcomes[-1].name) == ("inconclusive", preservation_name("FollowerCommit"))
    _, reason = proof.outcomes[-1].counterexample.split("That breaks\n  Committers Acknowledged: ")
    assert "= 0: the highest index that server s" in reason
    assert "an invariant is missing" in reason


@pytest.mark.slow
def test_contradictory_invariants_are_refuted() -> None:
    proof = prove_raft(specification=extensions.CONTRADICTORY)
    assert (proof.verdict, len(proof.outcomes)) == ("refuted", 1)
    assert "Everybody Leads" in proof.outcomes[0].counterexample


@pytest.mark.slow
def test_an_action_with_a_false_guard_is_vacuous() -> None:
    outcome = every_action_happens(extensions.FALSE_GUARD)
    assert outcome.verdict == "vacuous"
    assert "the guard 'beyond-the-log' of FollowerCommit" in outcome.detail


@pytest.mark.slow
def test_an_action_that_no_execution_enables_is_not_proved(monkeypatch: pytest.MonkeyPatch) -> None:

    monkeypatch.setattr("raftproof.proving.safety.non_vacuity.CLUSTERS", [CLUSTERS[0]._replace(walks=10)])
    outcome = every_action_happens(extensions.UNREACHABLE_GUARD)
    assert outcome.verdict == "inconclusive"
    assert "the guard 'unreached' of Late" in outcome.detail


ANYTHING = proposition("Anything", "", [n], n == n)
FORGETS_A_READ = Action("Forget", "", "", (n, x), (), (answered[x, 0].becomes(FALSE),))

WEAKER = {
    "removes or replaces the safety property": replace(COMMITS_EARLY, safety=RAFT.safety[1:]),
    "removes or replaces the safety property 'Leader Append-Only'": replace(RAFT, steps=RAFT.steps[1:]),
    "replaces the safety property 'Election Safety'": replace(
        RAFT, safety=(replace(ANYTHING, name="Election Safety"), *RAFT.safety[1:])
    ),
    "adds the axiom 'Anything'": replace(RAFT, axioms=(*RAFT.axioms, ANYTHING)),
    "replaces the invariant 'Applied Is Committed'": RAFT.extended(
        replace=[replace(ANYTHING, name="Applied Is Committed")]
    ),
    **{f"replaces the invariant {name!r}, without": RAFT.extended(remove=[name]) for name in GHOST_INVARIANTS},
    "removes the action Restart": RAFT.extended(remove=[RESTART]),
    "Forget changes how answered is assigned": RAFT.extended(add=[FORGETS_A_READ]),
    "StartRead changes how committed_then is assigned": RAFT.extended(
        replace=[START_READ.extended(add=[committed_then[x, t, i].becomes(FALSE)])]
    ),
    "adds the constant": RAFT.extended(add=[constant("is_special", (SERVER,), BOOLEAN, "")]),
    "has a new sort": RAFT.extended(add=[ghost("colour", (SERVER,), Sort("Colour"), "")]),
    "is used, but is not one of": RAFT.extended(
        add=[proposition("Calm", "", [n], ghost("calm", (SERVER,), BOOLEAN, "")[n])]
    ),
    "reads elected, a history variable": RAFT.extended(
        replace=[TIMEOUT.extended(add=[Guard("", ~elected[current_term[n]], "peeks")])]
    ),
    "expected the result of RAFT.extended": "Raft",
}


@pytest.mark.parametrize("words", WEAKER)
def test_a_design_cannot_weaken_the_theorems(words: str) -> None:
    with pytest.raises(ModelError, match=words):
        specification_of(describe(with_specification(CommittingFollowers, WEAKER[words])))


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"remove": ["Log Matching"]}, "the axioms and safety properties always stay"),
        ({"remove": ["Quorums Intersect"]}, "the axioms and safety properties always stay"),
        ({"remove": ["Timeuot"]}, "no action or invariant has that name"),
        ({"remove": "Timeout"}, "expected a list"),
        ({"add": [TIMEOUT]}, "rename it, or use `replace`"),
        ({"add": [leader[n]]}, "expected Action or Proposition"),
        ({"replace": [replace(ANYTHING, name="Timeout")]}, "cannot replace 'Timeout' by a Proposition"),
    ],
)
def test_a_wrong_change_is_an_error(changes: dict[str, object], words: str) -> None:
    with pytest.raises(SpecificationError, match=words):
        RAFT.extended(**changes)


def test_rules_without_a_specification_are_not_passed_off_as_proved() -> None:
    with pytest.raises(UsageError, match="no `specification` of its own"):
        prove_raft(rules=CommittingFollowers.__base__)
