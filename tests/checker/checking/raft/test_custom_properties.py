"""`check_raft` decides a user's property exactly, although the property knows nothing of the search's reductions."""

from typing import Any

import pytest

from raftimpl.core import Role
from raftproof import (
    Bounds,
    Property,
    UsageError,
    always,
    always_step,
    check,
    check_raft,
    describe,
    eventually,
    raft_system,
    sometimes,
    state_graph,
)
from raftproof.checking.raft import mutant_named
from tests.support.sizes import sized

SMALL = Bounds(servers=2, terms=1, writes=0)
COMMITS_ITS_LOG = always("Commits its log", lambda node: node.server.commit_index <= node.server.log.last_index)


def avoids(vector: Any) -> Property:
    return always("Avoids a state", lambda nodes, history: (nodes, history) != vector, over="cluster")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bounds", "stride"),
    sized(
        [(Bounds(servers=2, terms=1, writes=0, crashes=1), 9)],
        plus=[(Bounds(servers=2, terms=2, writes=0, crashes=1), 23), (Bounds(servers=3, terms=1, writes=0), 7)],
    ),
)
def test_a_predicate_can_single_out_any_reachable_state(bounds: Bounds, stride: int) -> None:
    """Such a predicate is not symmetric, and reads every field that a search might merge or record differently."""
    vectors = list(dict.fromkeys(state.vector for state in state_graph(bounds, symmetry=False).states))
    for vector in vectors[::-stride]:
        found = check_raft(bounds, properties=[avoids(vector)]).counterexample
        assert found is not None
        assert found.states[-1].vector == vector


@pytest.mark.parametrize("server", [0, 1])
def test_a_property_of_steps_can_name_a_server(server: int) -> None:
    never_leads = always_step("Never leads", lambda before, _, step: step.state.server.leader_id != server)
    assert check_raft(SMALL, properties=[never_leads]).verdict == "violated"


def test_the_crashes_of_the_bounds_are_counted() -> None:
    crashes_once = always("Crashes once", lambda nodes, history: history.crashes <= 1, over="cluster")
    verdicts = [check_raft(SMALL, properties=[crashes_once], crashes=crashes).verdict for crashes in (1, 2)]
    assert verdicts == ["holds", "violated"]


def test_custom_properties_replace_the_default_and_mix_with_names() -> None:
    def invariants(*properties: str | Property) -> list[str]:
        result = check_raft(SMALL, properties=properties)
        assert result.verdict == "holds"
        return [checked.name for checked in result.properties if checked.kind is COMMITS_ITS_LOG.kind]

    assert invariants(COMMITS_ITS_LOG) == ["Commits its log"]
    assert invariants("log-matching", COMMITS_ITS_LOG) == ["Commits its log", "Log Matching"]


def test_a_named_property_is_still_checked_with_other_rules() -> None:
    rules = mutant_named("half-rounded-down").variant
    result = check_raft(SMALL, rules, properties=[COMMITS_ITS_LOG, "Election Safety"])
    assert describe(result).startswith("VIOLATED: Election Safety")


def test_other_kinds_of_property() -> None:
    second_term = sometimes("Second term", lambda node: node.server.current_term == 2)
    assert check_raft(SMALL, properties=[second_term]).verdict == "vacuous"
    elects = eventually("Elects", lambda node: node.server.role is Role.LEADER)
    assert check_raft(SMALL, properties=[elects]).verdict == check(raft_system(SMALL), [elects]).verdict == "violated"


def test_liveness_may_assume_reliable_delivery() -> None:
    elects = eventually("Elects", lambda node: node.server.role is Role.LEADER)
    results = [check_raft(SMALL, properties=[elects], candidates={1: 0}, lossy=lossy) for lossy in (True, False)]
    assert [result.verdict for result in results] == ["violated", "holds"]
    assert "s1 never gets RequestVote" in describe(results[0])
    assert "duplicating network (may repeat or reorder messages)" in " ".join(describe(results[1]).split())


@pytest.mark.parametrize("name", ["Election Safety", "Linearizable Reads"])
def test_the_name_of_a_built_in_property_is_refused(name: str) -> None:
    with pytest.raises(UsageError, match="is the name of a built-in property"):
        check_raft(SMALL, properties=[always(name, lambda node: True)])
