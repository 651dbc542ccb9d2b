"""The property Availability blames only live quorums, and all of them."""

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import check
from raftproof.raft import Bounds, raft_system
from raftproof.raft.process import ModelNode
from raftproof.raft.properties.availability import (
    FAILED,
    Continuations,
    SynchronousContinuations,
    availability_property,
    has_live_quorum,
)
from tests.checker.raft.test_fault_tolerance import AllElect, situations
from tests.support.marks import thorough


def verdict_of(bounds: Bounds, variant: type[Raft] = Raft) -> str:
    return check(raft_system(bounds, variant), [availability_property(bounds, variant)]).verdict


def test_removed_servers_with_stale_logs_are_not_blamed() -> None:
    assert verdict_of(Bounds(servers=3, terms=1, writes=0, changes=2, candidates={1: 0})) == "holds"


def test_a_state_in_which_nobody_campaigns_is_a_violation() -> None:
    class NobodyCampaigns(Raft):
        def may_campaign(self, state: core.ServerState) -> bool:
            return False

    assert verdict_of(Bounds(servers=1, terms=1, writes=0), NobodyCampaigns) == "violated"


NO_OP = core.Entry(1)
ADDS_S3 = core.Entry(1, None, core.Configuration(frozenset({0, 1, 2, 3})))
REPLACES_TWO = core.Entry(1, None, core.Configuration(frozenset({0, 3, 4}), outgoing=frozenset({0, 1, 2})))
LATER = core.Entry(2)


@pytest.mark.parametrize(
    ("logs", "committed", "expected"),
    [
        ({0: (NO_OP,), 1: ()}, (NO_OP,), True),
        ({0: (NO_OP,), 3: ()}, (NO_OP,), False),
        ({0: (NO_OP, ADDS_S3), 1: ()}, (NO_OP,), False),
        ({0: (NO_OP, ADDS_S3), 1: (), 3: ()}, (NO_OP,), True),
        ({0: (NO_OP, ADDS_S3), 1: (NO_OP, LATER)}, (NO_OP, LATER), True),
        ({0: (NO_OP,), 1: (NO_OP,)}, (NO_OP, ADDS_S3), False),
        ({0: (NO_OP, REPLACES_TWO), 3: ()}, (NO_OP, REPLACES_TWO), False),
    ],
    ids=["majority", "stranger", "pending", "both", "stale", "committed elsewhere", "joint"],
)
def test_a_live_quorum(logs: dict[int, core.Entries], committed: core.Entries, expected: bool) -> None:
    def node(pid: int) -> ModelNode:
        disk = core.DurableState(2, None, core.EMPTY_LOG.extended(logs[pid]))
        return ModelNode(Raft(3).start(pid, disk), disk)

    situation = tuple(node(pid) if pid in logs else FAILED for pid in range(5))
    assert has_live_quorum(situation, committed, Bounds()) == expected


@pytest.mark.parametrize("variant", [thorough(Raft), AllElect])
def test_the_synchronous_search_agrees_with_the_complete_one(variant: type[Raft]) -> None:
    bounds = Bounds(servers=3, terms=1, writes=0)
    synchronous = SynchronousContinuations(bounds, variant)
    complete = Continuations(bounds, variant, lambda: None)
    for situation in situations(bounds, variant):
        assert synchronous.finds_write(situation) == (complete.search(situation) is not None)
