"""Followers that take the leader's commit index from any AppendEntries, once their log is in sync with the leader's.

In the paper, a follower commits only up to the last entry of the request, because its later entries may differ from
the leader's. They cannot differ if its last entry is from the leader's term. CockroachDB's Raft relies on this since
"raft: advance commit index safely" (https://github.com/cockroachdb/cockroach/pull/122690).

Simplified: CockroachDB also counts a follower as in sync once it has accepted any append from the leader, which needs
a further field. This design keeps all features of Raft.

    raftproof check --rules examples/designs/synced_followers.py:SyncedFollowers --terms 2 --writes 1 \\
        --heartbeats 1 --crashes any
    raftproof prove --rules examples/designs/synced_followers.py:SyncedFollowers
"""

from msgspec.structs import replace

from raftimpl.core import AppendEntries, Raft, ServerState, Step


class SyncedFollowers(Raft):
    """A follower whose log is a prefix of the leader's commits as much of it as the leader has."""

    waivers = {
        "HandleAppendEntries.commit index": "a follower in sync also commits entries after the request's last",
        "AdvanceCommitIndex.commit index": "a follower in sync also commits when it refuses the request",
    }

    def handle_append_entries(self, state: ServerState, leader: int, request: AppendEntries) -> Step:
        follower, outputs = super().handle_append_entries(state, leader, request)
        index = min(request.leader_commit, follower.log.last_index)
        if request.term == follower.current_term and index > follower.commit_index and self.is_in_sync(follower):
            return Step(replace(follower, commit_index=index), outputs)
        return Step(follower, outputs)

    def is_in_sync(self, state: ServerState) -> bool:
        """Return whether the log is known to be a prefix of the current leader's (Log Matching)."""
        return state.log.last_term == state.current_term


class AlwaysInSync(SyncedFollowers):
    """Planted bug: a follower takes the commit index although its log may still end with another leader's entries."""

    def is_in_sync(self, state: ServerState) -> bool:
        return True
