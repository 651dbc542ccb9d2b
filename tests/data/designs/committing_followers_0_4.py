"""The example of committing followers as release 0.4.0 had it: a plain subclass that refuses features by itself."""

from committing_followers_0_4_spec import SPECIFICATION
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.core.types import ServerState, Step


class CommittingFollowers(Raft):
    waivers = {
        "HandleAppendEntries.commit index": "a follower commits before its leader does",
        "A linearizable read is answered": "reads are refused",
        "A follower answers a linearizable read": "reads are refused",
        "Liveness Under Synchrony": "reads are refused",
    }
    specification = SPECIFICATION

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

    def may_write_last(self, disk: core.DurableState, state: ServerState) -> bool:
        """Write before sending, because a follower counts the leader's copy of each entry."""
        return False

    def handle_read_request(
        self, state: ServerState, origin: int, request: core.ReadRequest | core.ReadIndexRequest
    ) -> Step:
        """Refuse ReadIndex, because the leader's commit index may now be behind a follower's."""
        return Step(state)

    def configuration_after(
        self, state: ServerState, change: core.Change | core.JointChange | None
    ) -> core.Configuration | None:
        """Refuse membership changes, because a follower may not know the configuration that its leader uses."""
        return None


class CommitsAnyTerm(CommittingFollowers):
    """Planted bug: a follower also commits entries of earlier terms, which a later leader can overwrite (Figure 8)."""

    def commits_as_follower(self, state: ServerState, leader: int, index: int) -> bool:
        return self.is_quorum(state, {leader, state.id})
