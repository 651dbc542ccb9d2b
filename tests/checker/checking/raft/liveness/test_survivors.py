"""Which survivors are a quorum while the members change."""

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.liveness.survivors import FAILED, has_live_quorum
from raftproof.checking.raft.process import ModelNode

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
