"""The lemmas that a proposition rests on are enough to prove it."""

import pytest

from raftproof.proving import prove_raft
from raftproof.proving.safety.dependencies import PropositionId, dependencies_of, restrict
from raftproof.proving.safety.obligations import GUARD, INITIAL_STATE, name_as_known, obligations
from raftproof.proving.safety.portfolio import load_certificate
from raftspec.logic import Specification
from raftspec.proof import RAFT

CERTIFICATE = load_certificate()


def restricted_to(name: str) -> Specification:
    return restrict(RAFT, [PropositionId(name), *dependencies_of(PropositionId(name), RAFT, CERTIFICATE)])


def test_the_closest_lemmas_come_first_and_unrelated_ones_are_omitted() -> None:
    found = dependencies_of(PropositionId("Election Safety"), RAFT, CERTIFICATE)
    assert found[:2] == [PropositionId("Leaders Were Elected"), PropositionId("term has no winner", "BecomeLeader")]
    assert PropositionId("One Vote per Term") in found
    assert not any("Read" in lemma.name for lemma in found)


@pytest.mark.parametrize("name", ["Election Safety", "Linearizable Reads", "Applied Entries Stay"])
def test_every_hypothesis_of_a_stored_proof_is_kept(name: str) -> None:
    specification = restricted_to(name)
    assert specification.axioms == RAFT.axioms
    always = {GUARD, INITIAL_STATE, *(invariant.name for invariant in specification.invariants)}
    for obligation in obligations(specification):
        assert set(CERTIFICATE[obligation.key].support) <= {*always, *map(name_as_known, obligation.known)}


def test_a_lemma_about_votes_needs_no_quorum_overlap() -> None:
    specification = restricted_to("Quorum Voted for the Winner")
    assert specification.axioms == ()
    assert prove_raft(CERTIFICATE, specification).verdict == "proved"


def test_without_a_stored_proof_every_invariant_counts() -> None:
    found = dependencies_of(PropositionId("Terms Never Go Back"), RAFT, {})
    assert {PropositionId(invariant.name) for invariant in RAFT.invariants} <= set(found)


def test_a_missing_dependency_makes_the_proof_fail() -> None:
    assert prove_raft(CERTIFICATE, restrict(RAFT, [PropositionId("Quorum Voted for the Winner")])).verdict != "proved"
