"""The inductive invariant of Raft: true initially, and preserved by every action.

The formulas describe votes, logs, acknowledgements, configurations and reads. Their patterns help the solver and do not
change their meaning.
"""

from raftspec import properties
from raftspec.logic import *
from raftspec.raft import *

leader_has = Definition(
    "leader_has",
    (u, t, i),
    all_of(i <= leader_last[u], term_of[leader_log[u, i]] == t),
    "The leader of term u has the entry of term t at index i.",
)
server_has = Definition(
    "server_has",
    (n, t, i),
    all_of(i <= last_index[n], term_of[log[n, i]] == t),
    "Server n has the entry of term t at index i.",
)
kept_until = Definition(
    "kept_until",
    (t, i, u),
    for_all([w], implies(all_of(elected[w], t < w, w <= u), leader_has(w, t, i)), [elected[w]]),
    "Every leader of a term after t up to u has the entry of term t at index i.",
)
kept_before = Definition(
    "kept_before",
    (t, i, u),
    for_all([w], implies(all_of(elected[w], t < w, w < u), leader_has(w, t, i)), [elected[w]]),
    "Every leader of a term between t and u has the entry of term t at index i.",
)
configuration_after = Definition(
    "configuration_after",
    (t, i),
    if_else(i == 0, first_configuration[()], configuration_of[leader_log[t, i]]),
    "The configuration of the leader of term t at an index of its log.",
)
change_before = Definition(
    "change_before",
    (t, i),
    if_else(i == 0, 0, changed_at[leader_log[t, i]]),
    "The index of the last configuration change there, up to index i.",
)
is_own_change = Definition(
    "is_own_change",
    (t, i),
    all_of(i >= 1, i <= leader_last[t], changed_at[leader_log[t, i]] == i, term_of[leader_log[t, i]] == t),
    "The leader of term t has appended a configuration change at index i.",
)


def comes_from_leader(entry: Expression, index: Expression, latest: Expression) -> Expression:
    """The leader of the entry's term has it at the same index. The term is at most `latest`."""
    term = term_of[entry]
    return all_of(
        term >= 1, term <= latest, elected[term], index <= leader_last[term], entry == leader_log[term, index]
    )


ACKNOWLEDGED_ENTRY = (i >= 1, i <= acknowledged[n, t], term_of[leader_log[t, i]] == t)
"""Server n has acknowledged the entry at index i to the leader of term t, which appended it."""

NUMBERS = (
    proposition(
        "Server Numbers",
        "Terms and indexes are not negative, candidates have a term, and no server is candidate and leader at once.",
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
        "Term Numbers",
        "Elections are won in terms from 1 on; the leader's log of another term is empty.",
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
        "A candidate or leader counts only votes given to it in its term.",
        [n, v],
        implies(all_of(any_of(candidate[n], leader[n]), votes_granted[n, v]), vote[v, current_term[n], n]),
        [votes_granted[n, v]],
    ),
    proposition(
        "Voters Voted",
        "The quorum that elected a leader voted for it.",
        [t, v],
        implies(all_of(elected[t], member[v, voters[t]]), vote[v, t, leader_of[t]]),
        [member[v, voters[t]]],
    ),
    proposition(
        "Winners Move On",
        "The winner of an election is no longer a candidate of that term. It may be in a later term.",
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
        "A leader is the one that won the election of its term.",
        [n],
        implies(leader[n], all_of(elected[current_term[n]], leader_of[current_term[n]] == n)),
        [leader[n]],
    ),
    proposition(
        "Requests Show the Log",
        "The vote requests of a candidate in its current term have the index and term of its last entry.",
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
        "Every entry is also in the log of the leader of the entry's term.",
        [n, i],
        implies(all_of(i >= 1, i <= last_index[n]), comes_from_leader(log[n, i], i, current_term[n])),
        [log[n, i]],
    ),
    proposition(
        "Logs Are Prefixes of Leaders' Logs",
        "Up to an entry of a term, a log equals the log of that term's leader.",
        [n, i, j],
        implies(all_of(j >= 1, j <= i, i <= last_index[n]), log[n, j] == leader_log[term_of[log[n, i]], j]),
        [log[n, i], log[n, j]],
    ),
    proposition(
        "Leaders' Entries Come From Leaders",
        "An entry of a leader's log comes from the leader of the entry's own term.",
        [t, i],
        implies(all_of(i >= 1, i <= leader_last[t]), comes_from_leader(leader_log[t, i], i, t)),
        [leader_log[t, i]],
    ),
    proposition(
        "Leaders' Logs Are Prefixes of Leaders' Logs",
        "Up to an entry of a term, a leader's log equals the log of that term's leader.",
        [t, i, j],
        implies(
            all_of(j >= 1, j <= i, i <= leader_last[t]), leader_log[t, j] == leader_log[term_of[leader_log[t, i]], j]
        ),
        [leader_log[t, i], leader_log[t, j]],
    ),
    proposition(
        "Leader's Log Ends There",
        "The recorded log of a leader is as long as its log.",
        [n],
        implies(leader[n], leader_last[current_term[n]] == last_index[n]),
        [leader[n]],
    ),
    proposition(
        "Leader's Log Is That",
        "The recorded log of a leader has the entries of its log.",
        [n, i],
        implies(all_of(leader[n], i >= 1, i <= last_index[n]), leader_log[current_term[n], i] == log[n, i]),
        [leader[n], log[n, i]],
        [leader[n], leader_log[current_term[n], i]],
    ),
    proposition(
        "Messages Come From Leaders",
        "AppendEntries was sent by the leader of its term, about a part of its log.",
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
        "The entries of AppendEntries are those of the leader's log.",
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
        "Acknowledged Is There",
        "Entries acknowledged in a term are in the log of its leader; the term is no later than the server's.",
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
        "No acknowledgement claims more than the server has acknowledged.",
        [n, t, i],
        implies(acknowledgement[n, t, i], i <= acknowledged[n, t]),
        [acknowledgement[n, t, i]],
    ),
    proposition(
        "Leaders Send No Acknowledgement",
        "An acknowledgement is of a term that has a leader, and does not come from a server that still leads it.",
        [n, t, i],
        implies(acknowledgement[n, t, i], all_of(elected[t], ~all_of(leader[n], t == current_term[n]))),
        [acknowledgement[n, t, i]],
    ),
    proposition(
        "Match Index Was Acknowledged",
        "The follower has acknowledged all entries up to the match index.",
        [n, p],
        implies(all_of(leader[n], match_index[n, p] >= 1), match_index[n, p] <= acknowledged[p, current_term[n]]),
        [match_index[n, p]],
    ),
    proposition(
        "Servers Keep Acknowledged Entries",
        "A server that has acknowledged an entry of a term still has it, unless a later leader lacks it.",
        [n, t, i],
        implies(all_of(*ACKNOWLEDGED_ENTRY, kept_until(t, i, current_term[n])), server_has(n, t, i)),
        [acknowledged[n, t], leader_log[t, i]],
    ),
    proposition(
        "Candidates Have the Entries of Their Voters",
        "If a server that has acknowledged an entry votes for a candidate, the candidate has the entry, unless a later "
        "leader lacks it.",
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
        "If a server that has acknowledged an entry elected a leader, the leader has the entry, unless a leader in "
        "between lacks it.",
        [n, u, t, i],
        implies(
            all_of(elected[u], member[n, voters[u]], t < u, *ACKNOWLEDGED_ENTRY, kept_before(t, i, u)),
            leader_has(u, t, i),
        ),
        [member[n, voters[u]], acknowledged[n, t], leader_log[t, i]],
    ),
    proposition(
        "Committed Entries Are of Their Term",
        "A leader commits entries of its log and of its term.",
        [t, i],
        implies(committed[t, i], all_of(elected[t], i >= 1, i <= leader_last[t], term_of[leader_log[t, i]] == t)),
        [committed[t, i]],
    ),
    proposition(
        "Committers Acknowledged",
        "The quorum by which an entry was committed has acknowledged it.",
        [t, i, n],
        implies(all_of(committed[t, i], member[n, committers[t, i]]), i <= acknowledged[n, t]),
        [committed[t, i], member[n, committers[t, i]]],
    ),
    proposition(
        "Commit Index Rests on a Commit",
        "The entries up to commit_index were committed by a leader of no later term, and are in the server's log.",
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
        "The entries up to leaderCommit were committed by a leader of no later term.",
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
        "A candidate has no entries of its term.",
        [n, i],
        implies(all_of(candidate[n], i >= 1, i <= last_index[n]), term_of[log[n, i]] < current_term[n]),
        [candidate[n], log[n, i]],
    ),
    proposition(
        "Leaders Start Where They Were Elected",
        "A leader has older entries up to where its log ended at the election, and then entries of its term.",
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
        "The last change up to an entry is not after it; without one, the first configuration remains.",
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
        "Configurations Last",
        "From a change on, the configuration stays until the next one.",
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
        "One Change Ahead",
        "Of the changes in the log of a candidate or leader, at most one does not count yet.",
        [n, j],
        implies(
            all_of(any_of(candidate[n], leader[n]), j >= 1, j < last_change(n)), changed_at[log[n, j]] <= counted(n)
        ),
        [candidate[n], log[n, j]],
        [leader[n], log[n, j]],
    ),
    proposition(
        "Own Commits",
        "If a leader has advanced its commit index itself, it has committed everything up to there.",
        [n],
        implies(
            all_of(leader[n], commit_index[n] >= 1, commit_term[n] == current_term[n]),
            commit_point[n] == commit_index[n],
        ),
        [leader[n]],
    ),
    proposition(
        "One Step",
        "A change is one step from the configuration that was settled for its leader. Where changes count at once, "
        "that leader had committed an entry of its term.",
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
        "No Change Between",
        "The configuration that was settled then was the last one in the leader's log.",
        [t, i, j],
        implies(all_of(is_own_change(t, i), j >= 1, j < i), changed_at[leader_log[t, j]] <= change_settled[t, i]),
        [changed_at[leader_log[t, i]], leader_log[t, j]],
    ),
    proposition(
        "Changes Come Before Later Commits",
        "A leader's settled index when it appends a change is below all indexes that it commits afterwards.",
        [t, i, j],
        implies(all_of(committed[t, i], is_own_change(t, j), j <= commit_last[t, i]), change_settled[t, j] < i),
        [committed[t, i], changed_at[leader_log[t, j]]],
    ),
    proposition(
        "Settled Is Committed",
        "A leader's commit index does not go below its settled index when it appended a change.",
        [n, i],
        implies(
            all_of(leader[n], is_own_change(current_term[n], i)), change_settled[current_term[n], i] <= commit_index[n]
        ),
        [leader[n], log[n, i]],
    ),
    proposition(
        "Voters Are a Quorum",
        "A leader was elected by a quorum of the configuration that counted for it. If that was applied, an earlier "
        "leader had committed it.",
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
        "One Change Ahead at the Election",
        "Of the changes in the log of a leader at its election, at most one did not count.",
        [t, j],
        implies(
            all_of(elected[t], j >= 1, j < change_before(t, election_last[t])),
            changed_at[leader_log[t, j]] <= election_counted[t],
        ),
        [elected[t], leader_log[t, j]],
    ),
    proposition(
        "Committers Are a Quorum",
        "An entry was committed by a quorum of the configuration that counted for the leader. If that was applied, it "
        "was committed before.",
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
        "One Change Ahead at the Commit",
        "Of the changes in the log of a leader that commits an entry, at most one does not count.",
        [t, i, j],
        implies(
            all_of(committed[t, i], j >= 1, j < change_before(t, commit_last[t, i])),
            changed_at[leader_log[t, j]] <= commit_counted[t, i],
        ),
        [committed[t, i], leader_log[t, j]],
    ),
    proposition(
        "Reported Commits Are Committed",
        "If a server reports that an entry is committed, a leader of no later term has committed it.",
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
        "Elected Then",
        "If a leader was elected before a read started, so were the leaders that its last and its applied entries "
        "come from.",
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
        "Committed Then",
        "An entry that was committed before a read started is committed, by a leader that was elected by then.",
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
        "A heartbeat counts only for reads that have started.",
        [v, t, x],
        implies(read_ack[v, t, x], requested[x]),
        [read_ack[v, t, x]],
    ),
    proposition(
        "Voters Report Their Term",
        "A server that has elected a leader before a read started answers for that read in no earlier term.",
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
        "A read index is at least every index that was committed before the read, up to the term of its leader.",
        [x, u, j, t, i],
        implies(all_of(read_index[x, u, j], committed_then[x, t, i], t <= u), i <= j),
        [read_index[x, u, j], committed_then[x, t, i]],
    ),
    proposition(
        "Confirmed Index Covers All Terms",
        "A confirmed index, and the index of an answer, is at least every index that was committed before the read.",
        [x, j, t, i],
        implies(all_of(any_of(confirmed[x, j], answered[x, j]), committed_then[x, t, i]), i <= j),
        [confirmed[x, j], committed_then[x, t, i]],
        [answered[x, j], committed_then[x, t, i]],
    ),
)

INVARIANTS = NUMBERS + VOTES + LOGS + COMMITMENT + CONFIGURATIONS + READS
"""The inductive invariant. The patterns of its formulas help the solver and do not change their meaning."""
