"""The bounds must not hide an exception in a step that they allow."""

import pytest

from raftimpl.core.raft import Raft
from raftimpl.core.types import ServerState, Step
from raftproof import check
from raftproof.checking.raft import Bounds, raft_system


class FailsToLeaveJoint(Raft):
    def handle_heartbeat_timeout(self, state: ServerState) -> Step:
        if self.configuration(state).outgoing and self.may_change(state):
            raise ArithmeticError
        return super().handle_heartbeat_timeout(state)


@pytest.mark.slow
def test_the_heartbeat_that_ends_joint_consensus_needs_no_bound() -> None:
    bounds = Bounds(terms=1, writes=0, changes=1, joint=True, candidates={1: 0})
    assert check(raft_system(bounds, FailsToLeaveJoint), []).verdict == "violated"
