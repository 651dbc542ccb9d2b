"""Followers that commit an entry as soon as they store it, which saves them a round trip.

Among three voters, the leader and one follower are a majority. The idea was proposed for Zab on ZooKeeper's developer
list (https://www.mail-archive.com/dev@zookeeper.apache.org/msg31553.html). Unlike that proposal, this design still
sends the commit index, so it also works with more voters. It gives up membership changes, ReadIndex and parallel disk
writes, for the reasons that stand in `omits`. The check has the four terms and two rivals of Figure 8.

    raftproof check --rules examples/designs/committing_followers.py:CommittingFollowers --terms 4 \\
        --candidates 1:s0,2:s1,3:s0,4:s1 --writes 0 --batch 1 --crashes 1
    raftproof prove --rules examples/designs/committing_followers.py:CommittingFollowers
"""

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.types import ServerState, Step
from raftimpl.design import Design


class CommittingFollowers(Design):
    omits = (
        "reads",  # the leader's commit index, which ReadIndex uses, may now be behind a follower's
        "membership changes",  # a follower may not know the configuration that its leader uses
        "postponed writes",  # a follower counts the leader's copy of each entry
    )
    waivers = {
        "HandleAppendEntries.commit index": "a follower commits before its leader does",
    }

    def handle_append_entries(self, state: ServerState, leader: int, request: core.AppendEntries) -> Step:
        follower, outputs = super().handle_append_entries(state, leader, request)
        index = request.prev_log_index + len(request.entries)
        is_current = request.term == follower.current_term
        is_stored = is_current and self.log_matches(state.log, request.prev_log_index, request.prev_log_term)
        if is_stored and index > follower.commit_index and self.commits_as_follower(follower, leader, index):
            return Step(replace(follower, commit_index=index), outputs)
        return Step(follower, outputs)

    def commits_as_follower(self, state: ServerState, leader: int, index: int) -> bool:
        """Return whether an entry is committed, given that this follower and its leader store it."""
        return self.is_quorum(state, {leader, state.id}) and state.log.term_at(index) == state.current_term


class CommitsAnyTerm(CommittingFollowers):
    """Planted bug: a follower also commits entries of earlier terms, which a later leader can overwrite (Figure 8)."""

    def commits_as_follower(self, state: ServerState, leader: int, index: int) -> bool:
        return self.is_quorum(state, {leader, state.id})
