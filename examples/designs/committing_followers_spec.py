"""The specification of committing followers: one more action than Raft has, and the two invariants that justify it."""

from raftspec.vocabulary import *

now = current_term[n]

FOLLOWER_COMMIT = Action(
    "FollowerCommit",
    "A follower commits an entry from its term that it stores, if it and the leader are a quorum.",
    "ZooKeeper's developer list",
    (n, m, i, q),
    guards=(
        Guard("it is a follower", all_of(~leader[n], ~candidate[n]), name="commit-early-as-leader"),
        Guard("it has heard from its leader", all_of(append_sent[m], append_term[m] == now), name="commit-unasked"),
        Guard("it has acknowledged the entry", acknowledgement[n, now, i], name="commit-unacknowledged"),
        Guard("the entry is new to commit", all_of(commit_index[n] < i, i <= last_index[n]), name="commit-again"),
        Guard("the entry is from the current term", term_of[log[n, i]] == now, name="commit-early-of-old-terms"),
        Guard(
            "only the follower and its leader are counted",
            for_all([p], implies(member[p, q], any_of(p == n, p == append_leader[m])), [member[p, q]]),
            name="count-other-followers",
        ),
        Guard("the two are a quorum", is_commit_quorum[q, configuration(n)], name="commit-early-without-a-quorum"),
    ),
    update=(
        commit_index[n].becomes(i),
        # The ghost variables record the commit for the safety theorems, as in AdvanceCommitIndex.
        commit_term[n].becomes(now),
        commit_point[n].becomes(i),
        committed[now, i].becomes(TRUE),
        committers[now, i].becomes(q),
        commit_last[now, i].becomes(i),
        commit_counted[now, i].becomes(if_else(when_appended[()], i, 0)),
    ),
)

LEADERS_KEEP_WHAT_THEY_SEND = proposition(
    "Leaders Keep What They Send",
    "The leader of a term counts as having acknowledged all entries that it ever had in that term.",
    [t],
    implies(elected[t], acknowledged[leader_of[t], t] >= leader_last[t]),
    [elected[t]],
)
MEMBERS_ARE_FIXED = proposition(
    "Members Are Fixed",
    "No entry changes the members.",
    [t, i],
    implies(all_of(i >= 1, i <= leader_last[t]), changed_at[leader_log[t, i]] == 0),
    [leader_log[t, i]],
)

SPECIFICATION = RAFT.extended(add=[FOLLOWER_COMMIT, LEADERS_KEEP_WHAT_THEY_SEND, MEMBERS_ARE_FIXED])
