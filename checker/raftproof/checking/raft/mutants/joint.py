"""Mutants of joint consensus (section 6)."""

from collections.abc import Collection

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.mutants.catalogue import ONLY_LIVENESS, mutant
from raftspec import properties
from raftspec.quorum import greatest_index_held_by

REMOVES_TWO = Bounds(terms=2, writes=0, changes=1, joint=True, candidates={1: 0, 2: 1})


@mutant(properties.LEADER_COMPLETENESS, REMOVES_TWO, "CCF #3948, async-raft #62", "BecomeLeader")
class JointElectionByUnion(Raft):
    """In joint consensus, a candidate needs one overall majority, instead of separate old and new majorities."""

    def is_quorum(self, state: core.ServerState, servers: Collection[int]) -> bool:
        voters = self.configuration(state).all_voters
        return len(voters.intersection(servers)) >= self.quorum(len(voters))


@mutant(properties.LEADER_COMPLETENESS, REMOVES_TWO, "Raft paper, section 6", "AdvanceCommitIndex")
class JointCommitByNewVoters(Raft):
    """In joint consensus, a leader commits an entry without a majority of the old voters."""

    def index_held_by_quorum(self, state: core.ServerState) -> int:
        voters = self.configuration(state).voters
        return greatest_index_held_by(self.quorum(len(voters)), [state.match_index[voter] for voter in voters])


@mutant(properties.LEADER_COMPLETENESS, REMOVES_TWO, "camunda #60086", "ChangeConfiguration")
class LeaveJointEarly(Raft):
    """A leader leaves joint consensus before the joint configuration is committed."""

    def may_change(self, state: core.ServerState) -> bool:
        return bool(self.configuration(state).outgoing) or super().may_change(state)


@mutant(properties.LIVENESS, REMOVES_TWO, "etcd #12136", invisible=ONLY_LIVENESS)
class NewLeaderStaysJoint(Raft):
    """A new leader never finishes a joint consensus that an earlier leader began."""

    def may_change(self, state: core.ServerState) -> bool:
        is_inherited = any(state.log.term_at(index) < state.current_term for index in state.log.changes)
        return super().may_change(state) and not (self.configuration(state).outgoing and is_inherited)


@mutant(
    properties.LIVENESS,
    Bounds(servers=1, terms=1, writes=0, changes=1, spares=1, crashes=1, joint=True),
    "scylladb #10618",
    invisible=ONLY_LIVENESS,
)
class OutgoingVoterAbstains(Raft):
    """In joint consensus, a candidate that is being removed does not count its own vote."""

    def count_vote(self, state: core.ServerState, voter: int) -> core.Step:
        members = self.configuration(state)
        abstains = voter == state.id and voter in members.all_voters - members.voters
        return core.Step(state) if abstains else super().count_vote(state, voter)
