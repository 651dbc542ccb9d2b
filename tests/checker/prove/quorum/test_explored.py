"""What is proved about rules, against exploring the implementation with them."""

from collections.abc import Iterable

import pytest

from raftimpl.core.raft import Raft
from raftimpl.core.types import ServerState
from raftproof import check
from raftproof.prove import check_quorum_rule
from raftproof.prove.quorum.rule_text import RuleText
from raftproof.raft import Bounds, raft_properties, raft_system
from raftspec.quorum import greatest_index_held_by

LEFT_OUT = {
    "Acknowledged Writes Are Never Lost",  # it asks for copies on a majority of disks, whatever the rule
    "Refines the Specification",  # there a quorum is a majority
    "A conflicting suffix is truncated",  # if all must vote, there is never a conflict
}


def with_quorums(election: int, commit: int) -> type[Raft]:
    """Return Raft with other quorums."""

    class Quorums(Raft):
        def is_quorum(self, state: ServerState, servers: Iterable[int]) -> bool:
            return len(set(servers)) >= election

        def index_held_by_quorum(self, state: ServerState) -> int:
            return greatest_index_held_by(commit, state.match_index)

    return Quorums


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("election", "commit", "violates"),
    [
        ("n", "1", None),
        ("n // 2 + 1", "n - n // 2", None),
        ("1", "n", "Election Safety"),
        ("n // 2 + 1", "n // 2", "Leader Completeness"),
    ],
)
def test_three_servers(election: str, commit: str, violates: str | None) -> None:
    proof = check_quorum_rule(fixed_members=True, election_rule=election, commit_rule=commit)
    sizes = RuleText(election)(3), RuleText(commit)(3)
    bounds = Bounds(servers=3, terms=2, entries=0, crashes=0, reads=1)
    properties = tuple(each for each in raft_properties(bounds) if each.name not in LEFT_OUT)
    if violates:
        properties = tuple(each for each in properties if each.name == violates)
    result = check(raft_system(bounds, with_quorums(*sizes)), properties)
    found = result.counterexample
    assert (found and found.violated) == violates
    assert result.verdict == ("violated" if violates else "holds")
    assert proof.verdict == ("refuted" if violates else "proved")
