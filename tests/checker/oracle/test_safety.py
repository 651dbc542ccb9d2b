"""The predicates that the checker and the judges share, on both sides of each boundary."""

import pytest

from raftproof.oracle.safety import violates_election_safety, violates_linearizable_reads, violates_one_vote_per_term


@pytest.mark.parametrize(("other", "is_violated"), [((2, 1), True), ((2, 0), False), ((3, 1), False)])
def test_only_another_leader_of_the_same_term_violates_election_safety(other, is_violated):
    assert violates_election_safety((2, 0), other) == is_violated


@pytest.mark.parametrize(
    ("earlier", "later", "is_violated"),
    [
        ((2, 0), (2, 1), True),
        ((2, 0), (2, None), True),
        ((2, 0), (2, 0), False),
        ((2, 0), (3, 1), False),
        ((2, None), (2, 1), False),
    ],
)
def test_a_vote_binds_a_server_for_its_term(earlier, later, is_violated):
    assert violates_one_vote_per_term(earlier, later) == is_violated


def test_a_read_must_reach_the_last_acknowledged_entry():
    assert [violates_linearizable_reads(index, 2) for index in (1, 2, 3)] == [True, False, False]
