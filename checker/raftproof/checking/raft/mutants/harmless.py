"""Harmless mutants, which make other legal design choices. They must pass, so they test for false alarms."""

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.mutants.catalogue import mutant


@mutant(None, Bounds(terms=2, writes=0), "a choice that Raft leaves open")
class VoteOnlyOnce(Raft):
    """A voter refuses a repeated request from the candidate that it voted for."""

    def has_vote_for(self, state: core.ServerState, candidate: int) -> bool:
        return state.voted_for is None


@mutant(None, Bounds(terms=3, writes=0, transfers=1), "a choice that Raft leaves open")
class ObeyOldTimeoutNow(Raft):
    """A server obeys a leadership transfer (TimeoutNow) even if the request comes from an earlier term."""

    def obeys_timeout_now(self, state: core.ServerState, request: core.TimeoutNow) -> bool:
        return True


@mutant(None, Bounds(terms=2, writes=0, transfers=1), "Raft thesis, section 3.10")
class TransferToAnyone(Raft):
    """A leader transfers leadership to a lagging follower, which may then lose the election."""

    def may_take_over(self, state: core.ServerState, follower: int) -> bool:
        return True


@mutant(None, Bounds(servers=2, terms=3, writes=1), "Raft paper, section 5.3")
class BackUpOneByOne(Raft):
    """A leader ignores the conflict hint and decreases next_index by one (the paper's simple rule)."""

    def next_index_after_rejection(self, state: core.ServerState, response: core.AppendEntriesResponse) -> int:
        return response.index
