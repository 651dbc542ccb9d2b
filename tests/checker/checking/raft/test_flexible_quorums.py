"""The checker accepts flexible quorums that overlap, and no others."""

from itertools import product

import pytest

from raftimpl.core.raft import Raft
from raftimpl.description.quorums import FlexibleQuorums, flexible_quorums
from raftproof import check
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.properties import on_request, safety
from raftproof.checking.raft.rules_loader import design_of
from raftspec.quorum import majority
from tests.checker.proving.code import safe_rules, wrong_extensions
from tests.support.sizes import sized


@pytest.mark.parametrize(
    ("variant", "servers", "verdict"),
    sized(
        [
            (safe_rules.FlexibleQuorums, 2, "holds"),
            (wrong_extensions.LessThanHalfCommits, 3, "violated"),
            (wrong_extensions.HalfElectsToo, 2, "violated"),
            (wrong_extensions.HalfCommitsWhileMembersChange, 2, "violated"),
        ],
        plus=[(safe_rules.AllElectOneCommits, 3, "holds")],
    ),
)
def test_an_exploration(variant: type[Raft], servers: int, verdict: str) -> None:
    bounds = Bounds(servers=servers, terms=1, writes=0, reads=1, candidates={1: 0})
    properties = (*safety(bounds, variant), *(on_request(bounds, design_of(variant)) if verdict == "holds" else ()))
    assert check(raft_system(bounds, variant), properties).verdict == verdict


def test_all_mutants_are_judged_by_majorities() -> None:
    assert [name for name, each in MUTANTS.items() if flexible_quorums(each.variant)] == []


def test_commit_quorums_overlap_election_quorums_one_change_apart() -> None:
    counts = range(1, 7)
    for sizes in product(*(range(majority(voters), voters + 1) for voters in counts)):
        quorums = FlexibleQuorums(sizes, fixed_voters=False)
        for one, other in product(counts, counts):
            assert abs(one - other) > 1 or quorums.election_size(one) + quorums.commit_size(other) > max(one, other)
