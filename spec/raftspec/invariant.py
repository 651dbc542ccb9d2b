"""Raft's inductive invariant: formulas that are true initially and that every action preserves.

The formulas describe votes, logs, acknowledgements, configurations and reads. The lists after each formula are
patterns: they tell the solver when to instantiate the formula, and do not change its meaning.

"A leader's recorded log" is the ghost variable `leader_log`, which keeps each term's log even after its leader has
crashed or stepped down.
"""

from raftspec import properties
from raftspec.logic import *
from raftspec.raft import *

leader_has = Definition(
    "leader_has",
    (u, t, i),
    all_of(i <= leader_last[u], term_of[leader_log[u, i]] == t),
    "Term u's leader has an entry from term t at index i.",
)
server_has = Definition(
    "server_has",
    (n, t, i),
    all_of(i <= last_index[n], term_of[log[n, i]] == t),
    "Server n has an entry from term t at index i.",
)
kept_until = Definition(
    "kept_until",
    (t, i, u),
    for_all([w], implies(all_of(elected[w], t < w, w <= u), leader_has(w, t, i)), [elected[w]]),
    "Every leader after term t, up to and including term u, has term t's entry at index i.",
)
kept_before = Definition(
    "kept_before",
    (t, i, u),
    for_all([w], implies(all_of(elected[w], t < w, w < u), leader_has(w, t, i)), [elected[w]]),
    "Every leader strictly between terms t and u has term t's entry at index i.",
)
configuration_after = Definition(
    "configuration_after",
    (t, i),
    if_else(i == 0, first_configuration[()], configuration_of[leader_log[t, i]]),
    "The configuration at index i in the log of term t's leader.",
)
change_before = Definition(
    "change_before",
    (t, i),
    if_else(i == 0, 0, changed_at[leader_log[t, i]]),
    "The index of the last membership change up to i in the log of term t's leader.",
)
is_own_change = Definition(
    "is_own_change",
    (t, i),
    all_of(i >= 1, i <= leader_last[t], changed_at[leader_log[t, i]] == i, term_of[leader_log[t, i]] == t),
    "Term t's leader itself appended a membership change at index i.",
)


def comes_from_leader(entry: Expression, index: Expression, latest: Expression) -> Expression:
    """Return the formula: `entry` is from a term up to `latest`, and that term's leader has it at `index`."""
    term = term_of[entry]
    return all_of(
        term >= 1, term <= latest, elected[term], index <= leader_last[term], entry == leader_log[term, index]
    )


ACKNOWLEDGED_ENTRY = (i >= 1, i <= acknowledged[n, t], term_of[leader_log[t, i]] == t)
"""The premises that term t's leader created the entry at index i, and that server n acknowledged it to that leader."""

NUMBERS = (
    proposition(
        "Server States Are Well Formed",
        "Terms and indexes are non-negative, a candidate's term is positive, and no candidate is also a leader.",
        [n],
        all_of(
            current_term[n] >= 0,
            implies(candidate[n], current_term[n] >= 1),
            last_index[n] >= 0,
            commit_index[n] >= 0,
            ~all_of(candidate[n], leader[n]),
        ),
        [current_term[n]],
        [last_index[n]],
        [commit_index[n]],
    ),
    proposition(
        "Term Records Are Well Formed",
        "Leaders are elected only in positive terms. A term without a leader has an empty recorded log.",
        [t],
        all_of(
            leader_last[t] >= 0,
            implies(elected[t], t >= 1),
            implies(~elected[t], leader_last[t] == 0),
        ),
        [leader_last[t]],
        [elected[t]],
    ),
)

VOTES = (
    proposition(
        "Votes Are Remembered",
        "A server remembers its vote in its current term, and has not voted in later terms.",
        [v, t, c],
        implies(
            vote[v, t, c],
            all_of(
                t <= current_term[v],
                t <= current_term[c],
                implies(t == current_term[v], all_of(voted[v], voted_for[v] == c)),
            ),
        ),
        [vote[v, t, c]],
    ),
    proposition(
        properties.ONE_VOTE_PER_TERM.name,
        properties.ONE_VOTE_PER_TERM.meaning,
        [v, t, c, d],
        implies(all_of(vote[v, t, c], vote[v, t, d]), c == d),
        [vote[v, t, c], vote[v, t, d]],
    ),
    proposition(
        "Counted Votes Were Given",
        "A candidate or leader counts only votes cast for it in its current term.",
        [n, v],
        implies(all_of(any_of(candidate[n], leader[n]), votes_granted[n, v]), vote[v, current_term[n], n]),
        [votes_granted[n, v]],
    ),
    proposition(
        "Quorum Voted for the Winner",
        "Every member of a leader's election quorum voted for that leader.",
        [t, v],
        implies(all_of(elected[t], member[v, voters[t]]), vote[v, t, leader_of[t]]),
        [member[v, voters[t]]],
    ),
    proposition(
        "Winners Stop Campaigning",
        "The winner of an election is never again a candidate in that term.",
        [t],
        implies(
            elected[t],
            all_of(
                t <= current_term[leader_of[t]],
                implies(t == current_term[leader_of[t]], ~candidate[leader_of[t]]),
            ),
        ),
        [elected[t]],
    ),
    proposition(
        "Leaders Were Elected",
        "Every leader won the election of its current term.",
        [n],
        implies(leader[n], all_of(elected[current_term[n]], leader_of[current_term[n]] == n)),
        [leader[n]],
    ),
    proposition(
        "Requests Show the Log",
        "A candidate's current vote requests carry the index and term of its last entry.",
        [c, t, i, u],
        implies(
            request_vote[c, t, i, u],
            all_of(
                t <= current_term[c],
                implies(all_of(t == current_term[c], candidate[c]), all_of(i == last_index[c], u == last_term(c))),
            ),
        ),
        [request_vote[c, t, i, u]],
    ),
)

LOGS = (
    proposition(
        "Entries Come From Leaders",
        "Every entry is in the recorded log of the leader that created it.",
        [n, i],
        implies(all_of(i >= 1, i <= last_index[n]), comes_from_leader(log[n, i], i, current_term[n])),
        [log[n, i]],
    ),
    proposition(
        "Logs Are Prefixes of Leaders' Logs",
        "Up to any entry, a server's log equals the log of the leader that created that entry.",
        [n, i, j],
        implies(all_of(j >= 1, j <= i, i <= last_index[n]), log[n, j] == leader_log[term_of[log[n, i]], j]),
        [log[n, i], log[n, j]],
    ),
    proposition(
        "Leaders' Entries Come From Leaders",
        "Every entry in a leader's recorded log is also in the log of the leader that created it.",
        [t, i],
        implies(all_of(i >= 1, i <= leader_last[t]), comes_from_leader(leader_log[t, i], i, t)),
        [leader_log[t, i]],
    ),
    proposition(
        "Leaders' Logs Are Prefixes of Leaders' Logs",
        "Up to any entry, a leader's recorded log equals the log of the leader that created that entry.",
        [t, i, j],
        implies(
            all_of(j >= 1, j <= i, i <= leader_last[t]), leader_log[t, j] == leader_log[term_of[leader_log[t, i]], j]
        ),
        [leader_log[t, i], leader_log[t, j]],
    ),
    proposition(
        "Recorded Log Has the Leader's Length",
        "A current leader's recorded log is as long as its actual log.",
        [n],
        implies(leader[n], leader_last[current_term[n]] == last_index[n]),
        [leader[n]],
    ),
    proposition(
        "Recorded Log Has the Leader's Entries",
        "A current leader's recorded log has the same entries as its actual log.",
        [n, i],
        implies(all_of(leader[n], i >= 1, i <= last_index[n]), leader_log[current_term[n], i] == log[n, i]),
        [leader[n], log[n, i]],
        [leader[n], leader_log[current_term[n], i]],
    ),
    proposition(
        "Messages Come From Leaders",
        "Every AppendEntries comes from its term's leader and describes a range of that leader's log.",
        [m],
        implies(
            append_sent[m],
            all_of(
                elected[append_term[m]],
                leader_of[append_term[m]] == append_leader[m],
                append_prev[m] >= 0,
                append_prev[m] <= append_last[m],
                append_last[m] <= leader_last[append_term[m]],
                implies(
                    append_prev[m] >= 1,
                    append_prev_term[m] == term_of[leader_log[append_term[m], append_prev[m]]],
                ),
            ),
        ),
        [append_sent[m]],
    ),
    proposition(
        "Messages Carry the Leader's Entries",
        "The entries in an AppendEntries match its sender's recorded log.",
        [m, i],
        implies(
            all_of(append_sent[m], append_prev[m] < i, i <= append_last[m]),
            append_entry[m, i] == leader_log[append_term[m], i],
        ),
        [append_entry[m, i]],
        [append_sent[m], leader_log[append_term[m], i]],
    ),
)

COMMITMENT = (
    proposition(
        "Acknowledged Entries Exist",
        "A server acknowledges only entries that the leader has, and only in terms that the server has reached.",
        [n, t],
        implies(
            acknowledged[n, t] >= 1, all_of(t <= current_term[n], elected[t], acknowledged[n, t] <= leader_last[t])
        ),
        [acknowledged[n, t]],
    ),
    proposition(
        "Leader Acknowledges Itself",
        "A leader counts as having acknowledged its whole log.",
        [n],
        implies(leader[n], acknowledged[n, current_term[n]] >= last_index[n]),
        [leader[n]],
    ),
    proposition(
        "Acknowledgements Are Kept",
        "The ghost variable acknowledged covers every acknowledgement message.",
        [n, t, i],
        implies(acknowledgement[n, t, i], i <= acknowledged[n, t]),
        [acknowledgement[n, t, i]],
    ),
    proposition(
        "Leaders Send No Acknowledgement",
        "Acknowledgements exist only in terms with a leader, and never come from a server still leading that term.",
        [n, t, i],
        implies(acknowledgement[n, t, i], all_of(elected[t], ~all_of(leader[n], t == current_term[n]))),
        [acknowledgement[n, t, i]],
    ),
    proposition(
        "Match Index Was Acknowledged",
        "A follower has acknowledged all entries up to the leader's match index for it.",
        [n, p],
        implies(all_of(leader[n], match_index[n, p] >= 1), match_index[n, p] <= acknowledged[p, current_term[n]]),
        [match_index[n, p]],
    ),
    proposition(
        "Servers Keep Acknowledged Entries",
        "A server that acknowledged an entry in the entry's own term still has it, unless a later leader lacks it.",
        [n, t, i],
        implies(all_of(*ACKNOWLEDGED_ENTRY, kept_until(t, i, current_term[n])), server_has(n, t, i)),
        [acknowledged[n, t], leader_log[t, i]],
    ),
    proposition(
        "Candidates Have the Entries of Their Voters",
        "If a server acknowledged an entry in the entry's own term and later voted for a candidate, the candidate has "
        "the entry, unless a later leader lacks it.",
        [n, c, t, i],
        implies(
            all_of(
                vote[n, current_term[c], c],
                candidate[c],
                t < current_term[c],
                *ACKNOWLEDGED_ENTRY,
                kept_until(t, i, current_term[c]),
            ),
            server_has(c, t, i),
        ),
        [vote[n, current_term[c], c], acknowledged[n, t], leader_log[t, i]],
    ),
    proposition(
        "Leaders Have the Entries of Their Voters",
        "If a server acknowledged an entry in the entry's own term and later helped elect a leader, that leader has "
        "the entry, unless an intermediate leader lacks it.",
        [n, u, t, i],
        implies(
            all_of(elected[u], member[n, voters[u]], t < u, *ACKNOWLEDGED_ENTRY, kept_before(t, i, u)),
            leader_has(u, t, i),
        ),
        [member[n, voters[u]], acknowledged[n, t], leader_log[t, i]],
    ),
    proposition(
        "Committed Entries Are of Their Term",
        "A leader directly commits only entries from its own term.",
        [t, i],
        implies(committed[t, i], all_of(elected[t], i >= 1, i <= leader_last[t], term_of[leader_log[t, i]] == t)),
        [committed[t, i]],
    ),
    proposition(
        "Committers Acknowledged",
        "Every member of the quorum that committed an entry has acknowledged it.",
        [t, i, n],
        implies(all_of(committed[t, i], member[n, committers[t, i]]), i <= acknowledged[n, t]),
        [committed[t, i], member[n, committers[t, i]]],
    ),
    proposition(
        "Commit Index Rests on a Commit",
        "A server has all entries up to its commit index, and a leader of its current or an earlier term committed "
        "them.",
        [n],
        implies(
            commit_index[n] >= 1,
            all_of(
                committed[commit_term[n], commit_point[n]],
                commit_index[n] <= commit_point[n],
                commit_index[n] <= last_index[n],
                commit_term[n] <= current_term[n],
            ),
        ),
        [commit_index[n]],
    ),
    proposition(
        "Committed Entries Are the Leader's",
        "Up to its commit index, a server has the entries of the leader that committed them.",
        [n, j],
        implies(all_of(j >= 1, j <= commit_index[n]), log[n, j] == leader_log[commit_term[n], j]),
        [commit_index[n], log[n, j]],
    ),
    proposition(
        "Messages' Commit Index Rests on a Commit",
        "The entries up to a message's leaderCommit were committed in the message's term or earlier.",
        [m],
        implies(
            all_of(append_sent[m], append_commit[m] >= 1),
            all_of(
                committed[append_commit_term[m], append_commit_point[m]],
                append_commit[m] <= append_commit_point[m],
                append_commit_term[m] <= append_term[m],
            ),
        ),
        [append_sent[m]],
    ),
)

CONFIGURATIONS = (
    proposition(
        "Candidates' Entries Are Older",
        "All of a candidate's entries are from earlier terms.",
        [n, i],
        implies(all_of(candidate[n], i >= 1, i <= last_index[n]), term_of[log[n, i]] < current_term[n]),
        [candidate[n], log[n, i]],
    ),
    proposition(
        "Leaders Start Where They Were Elected",
        "A leader's log consists of the older entries it had when elected, followed by entries from its own term.",
        [t, i],
        implies(
            all_of(elected[t], i >= 1, i <= leader_last[t]),
            any_of(
                all_of(i <= election_last[t], term_of[leader_log[t, i]] < t),
                all_of(election_last[t] < i, term_of[leader_log[t, i]] == t),
            ),
        ),
        [elected[t], leader_log[t, i]],
    ),
    proposition(
        "Entries Know the Last Change",
        "An entry's changed_at is at most its index. If changed_at is 0, the entry has the initial configuration.",
        [t, i],
        implies(
            all_of(i >= 1, i <= leader_last[t]),
            all_of(
                changed_at[leader_log[t, i]] >= 0,
                changed_at[leader_log[t, i]] <= i,
                implies(
                    changed_at[leader_log[t, i]] == 0, configuration_of[leader_log[t, i]] == first_configuration[()]
                ),
            ),
        ),
        [leader_log[t, i]],
    ),
    proposition(
        "Configurations Stay Between Changes",
        "The configuration stays the same between membership changes.",
        [t, i, j],
        implies(
            all_of(j >= 1, j <= i, i <= leader_last[t], changed_at[leader_log[t, i]] <= j),
            all_of(
                changed_at[leader_log[t, j]] == changed_at[leader_log[t, i]],
                configuration_of[leader_log[t, j]] == configuration_of[leader_log[t, i]],
            ),
        ),
        [leader_log[t, i], leader_log[t, j]],
    ),
    proposition(
        "Applied Is Committed",
        "A server has applied only entries that it knows to be committed.",
        [n],
        all_of(applied[n] >= 0, applied[n] <= commit_index[n]),
        [applied[n]],
    ),
    proposition(
        "At Most One Change Is Pending",
        "In a candidate's or leader's log, at most one membership change does not count yet.",
        [n, j],
        implies(
            all_of(any_of(candidate[n], leader[n]), j >= 1, j < last_change(n)), changed_at[log[n, j]] <= counted(n)
        ),
        [candidate[n], log[n, j]],
        [leader[n], log[n, j]],
    ),
    proposition(
        "Leaders Record Their Commit Point",
        "If a leader advanced its commit index itself, its commit_point equals that index.",
        [n],
        implies(
            all_of(leader[n], commit_index[n] >= 1, commit_term[n] == current_term[n]),
            commit_point[n] == commit_index[n],
        ),
        [leader[n]],
    ),
    proposition(
        "Configurations Change by One Step",
        "A new configuration is one step from its leader's settled configuration. If changes count once appended, that "
        "leader had already committed an entry from its term.",
        [t, i],
        implies(
            is_own_change(t, i),
            all_of(
                change_settled[t, i] >= 0,
                change_settled[t, i] < i,
                may_follow[configuration_after(t, change_settled[t, i]), configuration_of[leader_log[t, i]]],
                implies(when_appended[()], committed[t, change_settled[t, i]]),
            ),
        ),
        [changed_at[leader_log[t, i]]],
    ),
    proposition(
        "Earlier Changes Were Settled",
        "When a leader appended a membership change, all earlier changes in its log were settled.",
        [t, i, j],
        implies(all_of(is_own_change(t, i), j >= 1, j < i), changed_at[leader_log[t, j]] <= change_settled[t, i]),
        [changed_at[leader_log[t, i]], leader_log[t, j]],
    ),
    proposition(
        "Changes Come Before Later Commits",
        "After appending a membership change, a leader commits only indexes above its settled index at that time.",
        [t, i, j],
        implies(all_of(committed[t, i], is_own_change(t, j), j <= commit_last[t, i]), change_settled[t, j] < i),
        [committed[t, i], changed_at[leader_log[t, j]]],
    ),
    proposition(
        "Settled Is Committed",
        "A leader's commit index is at least the settled index at which it appended any membership change.",
        [n, i],
        implies(
            all_of(leader[n], is_own_change(current_term[n], i)), change_settled[current_term[n], i] <= commit_index[n]
        ),
        [leader[n], log[n, i]],
    ),
    proposition(
        "Voters Are a Quorum",
        "A leader was elected by a quorum of the configuration in effect on it. If changes count once applied, an "
        "earlier leader had committed that configuration.",
        [t],
        implies(
            elected[t],
            all_of(
                election_last[t] >= 0,
                election_last[t] <= leader_last[t],
                election_counted[t] >= 0,
                election_counted[t] <= election_last[t],
                is_quorum[voters[t], configuration_after(t, election_counted[t])],
                implies(when_appended[()], election_counted[t] == election_last[t]),
                implies(
                    all_of(~when_appended[()], election_counted[t] >= 1),
                    all_of(
                        committed[election_commit_term[t], election_commit_point[t]],
                        election_commit_term[t] < t,
                        election_counted[t] <= election_commit_point[t],
                        leader_log[election_commit_term[t], election_counted[t]] == leader_log[t, election_counted[t]],
                    ),
                ),
            ),
        ),
        [elected[t]],
    ),
    proposition(
        "At Most One Change Was Pending at an Election",
        "When a leader was elected, at most one membership change in its log did not count yet.",
        [t, j],
        implies(
            all_of(elected[t], j >= 1, j < change_before(t, election_last[t])),
            changed_at[leader_log[t, j]] <= election_counted[t],
        ),
        [elected[t], leader_log[t, j]],
    ),
    proposition(
        "Committers Are a Quorum",
        "An entry was committed by a quorum of the leader's configuration. If changes count once applied, that "
        "configuration was committed earlier.",
        [t, i],
        implies(
            committed[t, i],
            all_of(
                i <= commit_last[t, i],
                commit_last[t, i] <= leader_last[t],
                commit_counted[t, i] >= 0,
                commit_counted[t, i] <= commit_last[t, i],
                is_commit_quorum[committers[t, i], configuration_after(t, commit_counted[t, i])],
                implies(when_appended[()], commit_counted[t, i] == commit_last[t, i]),
                implies(
                    all_of(~when_appended[()], commit_counted[t, i] >= 1),
                    all_of(
                        commit_counted[t, i] < i,
                        committed[earlier_commit_term[t, i], earlier_commit_point[t, i]],
                        earlier_commit_term[t, i] <= t,
                        commit_counted[t, i] <= earlier_commit_point[t, i],
                        implies(earlier_commit_term[t, i] == t, earlier_commit_point[t, i] < i),
                        leader_log[earlier_commit_term[t, i], commit_counted[t, i]]
                        == leader_log[t, commit_counted[t, i]],
                    ),
                ),
            ),
        ),
        [committed[t, i]],
    ),
    proposition(
        "At Most One Change Was Pending at a Commit",
        "When a leader committed an entry, at most one membership change in its log did not count yet.",
        [t, i, j],
        implies(
            all_of(committed[t, i], j >= 1, j < change_before(t, commit_last[t, i])),
            changed_at[leader_log[t, j]] <= commit_counted[t, i],
        ),
        [committed[t, i], leader_log[t, j]],
    ),
    proposition(
        "Reported Commits Are Committed",
        "An entry announced as committed was committed in the announcer's term or earlier.",
        [i, u, t],
        implies(
            told[i, u, t],
            all_of(
                i >= 1,
                committed[told_commit_term[i, u, t], told_commit_point[i, u, t]],
                i <= told_commit_point[i, u, t],
                told_commit_term[i, u, t] <= t,
                term_of[leader_log[told_commit_term[i, u, t], i]] == u,
            ),
        ),
        [told[i, u, t]],
    ),
)

READS = (
    proposition(
        "Reads Record Earlier Elections",
        "If a leader was elected before a read started, so were the leaders that created its last entry and committed "
        "its applied entries.",
        [x, u],
        implies(
            elected_then[x, u],
            all_of(
                elected[u],
                implies(election_last[u] >= 1, elected_then[x, term_of[leader_log[u, election_last[u]]]]),
                implies(all_of(~when_appended[()], election_counted[u] >= 1), elected_then[x, election_commit_term[u]]),
            ),
        ),
        [elected_then[x, u]],
    ),
    proposition(
        "Reads Record Earlier Commits",
        "An entry committed before a read started is still committed, by a leader that was elected before the read.",
        [x, t, i],
        implies(committed_then[x, t, i], all_of(committed[t, i], elected_then[x, t])),
        [committed_then[x, t, i]],
    ),
    proposition(
        "Indexed Reads Have Started",
        "Only a read that has started has a read index.",
        [x, t, i],
        implies(read_index[x, t, i], requested[x]),
        [read_index[x, t, i]],
    ),
    proposition(
        "Confirmed Reads Have Started",
        "Only a read that has started is confirmed or answered.",
        [x, i],
        implies(any_of(confirmed[x, i], answered[x, i]), requested[x]),
        [confirmed[x, i]],
        [answered[x, i]],
    ),
    proposition(
        "Acknowledged Reads Have Started",
        "A heartbeat response counts only for reads that have started.",
        [v, t, x],
        implies(read_ack[v, t, x], requested[x]),
        [read_ack[v, t, x]],
    ),
    proposition(
        "Voters Report Their Term",
        "A server that helped elect a leader before a read started cannot acknowledge that read in an earlier term.",
        [x, u, v, t],
        implies(all_of(elected_then[x, u], member[v, voters[u]], read_ack[v, t, x]), u <= t),
        [elected_then[x, u], member[v, voters[u]], read_ack[v, t, x]],
    ),
    proposition(
        "Leaders Know Their Commits",
        "A leader's commit index is at least every index that it has committed in its term.",
        [n, t, i],
        implies(all_of(leader[n], committed[t, i], t == current_term[n]), i <= commit_index[n]),
        [leader[n], committed[t, i]],
    ),
    proposition(
        "Read Index Covers Earlier Terms",
        "A read index covers every index committed before the read, in the choosing leader's term or earlier.",
        [x, u, j, t, i],
        implies(all_of(read_index[x, u, j], committed_then[x, t, i], t <= u), i <= j),
        [read_index[x, u, j], committed_then[x, t, i]],
    ),
    proposition(
        "Confirmed Index Covers All Terms",
        "A read is confirmed and answered at an index that covers everything committed before the read.",
        [x, j, t, i],
        implies(all_of(any_of(confirmed[x, j], answered[x, j]), committed_then[x, t, i]), i <= j),
        [confirmed[x, j], committed_then[x, t, i]],
        [answered[x, j], committed_then[x, t, i]],
    ),
)

INVARIANTS = NUMBERS + VOTES + LOGS + COMMITMENT + CONFIGURATIONS + READS
"""The inductive invariant: the conjunction of all formulas above."""
