------------------------------------------------- MODULE Raft --------------------------------------------------

(*
Abstract Raft: the steps that a cluster can take (Raft paper, section 5 and Figure 2; thesis, chapter 4).

The actions cover elections, log replication, commitment, reads, membership changes and crashes, for any
number of servers, terms and entries. The network may lose, duplicate and reorder messages. Index 0 means
"before the first entry", and term 0 "before any election".

Choices that affect only performance are left open: when a server times out, which entries a leader sends,
and how it finds where a follower's log diverges. There is therefore no nextIndex. Refusing a vote is always
allowed, so it needs no action.

Snapshots (section 7) need no extra state, because logs are never compacted here: InstallSnapshot is an
AppendEntries that carries all entries up to a committed index. A server that restarts from a snapshot knows
that those entries are committed. Leadership transfer is a well-timed Timeout, a learner is a server that is
not a voter, and a joining server starts with an empty log.

Every action is durable immediately, with one exception: a leader may replicate uncommitted entries while it
is still writing them (LoseEntries). Losing a disk is outside Raft's assumptions.

Each guard is named after the step that it forbids, such as vote-twice.

On a first reading, treat `configuration(n)` as all servers, and skip ChangeConfiguration. Implementations
differ in when a membership change *counts* (takes effect) on a server: when the entry is appended (thesis),
or when it is applied (etcd). `when_appended` selects the rule, and the proof covers both.

The safety proof consists of an inductive invariant and the consequences that it has in every state.

The invariants (`raftspec.invariant`) are true initially, and every action preserves them. The central ones
say that a server keeps an entry it has acknowledged, and votes only for candidates that have the entry,
unless some later leader lacks it.

Leader Completeness says that no later leader lacks a committed entry. It follows by induction on terms and
indexes. Suppose that all leaders between the commit and some election have the entry. The quorum that
acknowledged the entry and the quorum that voted share a server, so the new leader has the entry too.

Two quorums share a server if their configurations are at most one step apart, which the same induction
shows. A leader appends a membership change only after the previous change is committed. Both leaders
therefore have all changes up to that one, and at most one of them has a further change.

Reads use the same argument. Suppose that later leaders were elected before a read started. The first of
them has a configuration at most one step from that of the leader confirming the read. Some server must then
have voted in the later term and afterwards answered a heartbeat in the earlier term, which is impossible.

This module and its small model for TLC are generated from the specification of raftproof. Functions are
curried. Messages are members of a set if it only matters whether they were sent. Ghost variables are
history for the proof.
*)
EXTENDS Naturals, FiniteSets

CONSTANTS
    Server,
    Quorum,
    Value,
    Voters,
    Message,
    Read,
    WhenAppended,
    MaxTerm,
    MaxIndex

\* Numbers exceed the bounds of TLC's model by one: TLC also checks the states just beyond the bounds, but does
\* not explore their successors.
Term == 0..(MaxTerm + 1)
Index == 0..(MaxIndex + 1)
Configuration == [voters : Voters, outgoing : Voters \cup {{}}]
Entry == [term : Term, value : Value, configuration : Configuration, changed_at : Index]

\* A server that belongs to both quorums.
Common(q, r) == CHOOSE n \in Server : n \in q /\ n \in r

\* Server n is a voter in configuration g.
IsVoter(n, g) == n \in g.voters \cup g.outgoing

\* Quorum q can elect a leader in configuration g. Usually q is a majority of the voters, or in joint consensus
\* of both voter sets.
IsMajority(q, voters) == 2 * Cardinality(q \cap voters) > Cardinality(voters)
IsQuorum(q, g) == IsMajority(q, g.voters) /\ (g.outgoing = {} \/ IsMajority(q, g.outgoing))

\* Quorum q can commit entries and confirm reads in configuration g. This differs from is_quorum only with
\* flexible quorums.
IsCommitQuorum(q, g) == IsQuorum(q, g)

\* Configuration g may be followed by h: at most one voter changes, or joint consensus begins or ends.
MayFollow(g, h) ==
    IF g.outgoing # {} THEN h = [voters |-> g.voters, outgoing |-> {}]
    ELSE IF h.outgoing # {} THEN h.outgoing = g.voters
    ELSE Cardinality((g.voters \ h.voters) \cup (h.voters \ g.voters)) <= 1

\* The initial configuration.
FirstConfiguration == [voters |-> Server, outgoing |-> {}]

\* Two election quorums share a server if their configurations are equal or one step apart. (section 5.2;
\* thesis, sections 4.1 and 4.3. Proved for every number of servers: "Any two quorums share a server", "Adding
\* or removing one server is safe", "Joint quorums overlap with old, new and joint quorums")
ASSUME QuorumsIntersect ==
    \A q, r \in Quorum, g, h \in Configuration :
          IsQuorum(q, g) /\ IsQuorum(r, h) /\ (g = h \/ MayFollow(g, h))
       => Common(q, r) \in q /\ Common(q, r) \in r

\* An election quorum and a commit quorum share a server if their configurations are equal or one step apart.
\* Two commit quorums may be disjoint. (Howard, Malkhi, Spiegelman, Flexible Paxos, 2016)
ASSUME CommitQuorumsIntersectElectionQuorums ==
    \A q, r \in Quorum, g, h \in Configuration :
          IsQuorum(q, g) /\ IsCommitQuorum(r, h) /\ (g = h \/ MayFollow(g, h) \/ MayFollow(h, g))
       => Common(q, r) \in q /\ Common(q, r) \in r

VARIABLES
    \* Persistent state. Persistent state survives a crash.
    current_term,           \* The latest term that server n has seen.
    voted,                  \* Server n has voted in its current term.
    voted_for,              \* The candidate that server n voted for, if any.
    last_index,             \* The index of server n's last log entry.
    log,                    \* Server n's entry at index i, from 1 to last_index.
    \* Volatile state. A crash resets volatile state.
    candidate,              \* Server n is a candidate.
    leader,                 \* Server n is a leader. Followers are neither candidates nor leaders.
    commit_index,           \* The highest index that server n knows to be committed.
    applied,                \* lastApplied: the highest index that server n has applied.
    votes_granted,          \* Candidate n has received server p's vote.
    match_index,            \* The index up to which leader n knows that server p's log matches its own.
    \* Messages. Sent messages are never removed: each may be received any number of times, in any order, or
    \* never.
    reached,                \* A server has started an election in term t.
    pre_vote_request,       \* Server c requests pre-votes for term t; its final entry has index i and term u.
    pre_vote,               \* Server v would vote for c in term t.
    request_vote,           \* Candidate c requests votes in term t; its final entry has index i and term u.
    vote,                   \* Server v voted for c in term t.
    append_sent,            \* AppendEntries m was sent.
    append_term,            \* The term of message m.
    append_leader,          \* The leader that sent message m.
    append_prev,            \* The prevLogIndex of message m.
    append_prev_term,       \* The prevLogTerm of message m.
    append_last,            \* The index of message m's last entry; prevLogIndex for a heartbeat.
    append_entry,           \* Message m's entry at index i, from prevLogIndex + 1 to append_last.
    append_commit,          \* The leaderCommit of message m.
    acknowledgement,        \* Server p told term t's leader that their logs match up to index i.
    told,                   \* The entry with index i and term u was announced as committed by a server in term t.
    requested,              \* A client has started read x.
    read_index,             \* The read index that term t's leader chose for read x is at most i.
    read_ack,               \* Server p was in term t after read x had started.
    confirmed,              \* Read x may be answered once index i is applied.
    answered,               \* Read x was answered from the state as of index i.
    \* Ghost variables. Ghost variables record history for the proof; the protocol never reads them.
    elected,                \* An election was won in term t.
    leader_of,              \* The leader elected in term t.
    voters,                 \* The quorum that elected term t's leader.
    leader_last,            \* The last log index of term t's leader while in office.
    leader_log,             \* The entry that term t's leader had at index i.
    acknowledged,           \* The highest index that server n acknowledged to term t's leader.
    committed,              \* Term t's leader advanced its commit_index to i.
    committers,             \* The quorum with which term t's leader committed index i.
    commit_term,            \* The term whose leader committed server n's entries up to commit_index.
    commit_point,           \* The index that the leader of commit_term[n] had committed.
    append_commit_term,     \* The commit_term of message m's sender.
    append_commit_point,    \* The commit_point of message m's sender.
    told_commit_term,       \* The commit_term of the server that announced told[i, u, t].
    told_commit_point,      \* The commit_point of the server that announced told[i, u, t].
    elected_then,           \* Term t's leader was elected before read x started.
    committed_then,         \* Term t's leader committed index i before read x started.
    election_last,          \* The last_index of term t's leader when elected.
    election_counted,       \* The index up to which changes counted on term t's leader when elected.
    election_commit_term,   \* The commit_term of term t's leader when elected.
    election_commit_point,  \* The commit_point of term t's leader when elected.
    commit_last,            \* The last_index of term t's leader when it committed i.
    commit_counted,         \* The index up to which changes counted on term t's leader when it committed i.
    earlier_commit_term,    \* The commit_term of term t's leader before it committed i.
    earlier_commit_point,   \* The commit_point of term t's leader before it committed i.
    change_settled          \* The settled index of term t's leader when it appended the change at i.

persistent == <<current_term, voted, voted_for, last_index, log>>
volatile == <<candidate, leader, commit_index, applied, votes_granted, match_index>>
messages == <<reached, pre_vote_request, pre_vote, request_vote, vote, append_sent, append_term,
              append_leader, append_prev, append_prev_term, append_last, append_entry, append_commit,
              acknowledgement, told, requested, read_index, read_ack, confirmed, answered>>
ghosts == <<elected, leader_of, voters, leader_last, leader_log, acknowledged, committed, committers,
            commit_term, commit_point, append_commit_term, append_commit_point, told_commit_term,
            told_commit_point, elected_then, committed_then, election_last, election_counted,
            election_commit_term, election_commit_point, commit_last, commit_counted, earlier_commit_term,
            earlier_commit_point, change_settled>>
vars == <<persistent, volatile, messages, ghosts>>

\* The types of the variables.
TypeOK ==
    /\ current_term \in [Server -> Term]
    /\ voted \in [Server -> BOOLEAN]
    /\ voted_for \in [Server -> Server]
    /\ last_index \in [Server -> Index]
    /\ log \in [Server -> [Index -> Entry]]
    /\ candidate \in [Server -> BOOLEAN]
    /\ leader \in [Server -> BOOLEAN]
    /\ commit_index \in [Server -> Index]
    /\ applied \in [Server -> Index]
    /\ votes_granted \in [Server -> [Server -> BOOLEAN]]
    /\ match_index \in [Server -> [Server -> Index]]
    /\ reached \subseteq Term
    /\ pre_vote_request \subseteq (Server \X Term \X Index \X Term)
    /\ pre_vote \subseteq (Server \X Term \X Server)
    /\ request_vote \subseteq (Server \X Term \X Index \X Term)
    /\ vote \subseteq (Server \X Term \X Server)
    /\ append_sent \subseteq Message
    /\ append_term \in [Message -> Term]
    /\ append_leader \in [Message -> Server]
    /\ append_prev \in [Message -> Index]
    /\ append_prev_term \in [Message -> Term]
    /\ append_last \in [Message -> Index]
    /\ append_entry \in [Message -> [Index -> Entry]]
    /\ append_commit \in [Message -> Index]
    /\ acknowledgement \subseteq (Server \X Term \X Index)
    /\ told \subseteq (Index \X Term \X Term)
    /\ requested \subseteq Read
    /\ read_index \subseteq (Read \X Term \X Index)
    /\ read_ack \subseteq (Server \X Term \X Read)
    /\ confirmed \subseteq (Read \X Index)
    /\ answered \subseteq (Read \X Index)
    /\ elected \in [Term -> BOOLEAN]
    /\ leader_of \in [Term -> Server]
    /\ voters \in [Term -> Quorum]
    /\ leader_last \in [Term -> Index]
    /\ leader_log \in [Term -> [Index -> Entry]]
    /\ acknowledged \in [Server -> [Term -> Index]]
    /\ committed \in [Term -> [Index -> BOOLEAN]]
    /\ committers \in [Term -> [Index -> Quorum]]
    /\ commit_term \in [Server -> Term]
    /\ commit_point \in [Server -> Index]
    /\ append_commit_term \in [Message -> Term]
    /\ append_commit_point \in [Message -> Index]
    /\ told_commit_term \in [Index -> [Term -> [Term -> Term]]]
    /\ told_commit_point \in [Index -> [Term -> [Term -> Index]]]
    /\ elected_then \in [Read -> [Term -> BOOLEAN]]
    /\ committed_then \in [Read -> [Term -> [Index -> BOOLEAN]]]
    /\ election_last \in [Term -> Index]
    /\ election_counted \in [Term -> Index]
    /\ election_commit_term \in [Term -> Term]
    /\ election_commit_point \in [Term -> Index]
    /\ commit_last \in [Term -> [Index -> Index]]
    /\ commit_counted \in [Term -> [Index -> Index]]
    /\ earlier_commit_term \in [Term -> [Index -> Term]]
    /\ earlier_commit_point \in [Term -> [Index -> Index]]
    /\ change_settled \in [Term -> [Index -> Index]]

\* The index up to which membership changes count on server n.
counted(n) == IF WhenAppended THEN last_index[n] ELSE applied[n]

\* The configuration at index i of server n's log.
configuration_at(n, i) == IF i = 0 THEN FirstConfiguration ELSE log[n][i].configuration

\* The configuration in effect on server n.
configuration(n) == configuration_at(n, counted(n))

\* The index of the last membership change in server n's log.
last_change(n) == IF last_index[n] = 0 THEN 0 ELSE log[n][last_index[n]].changed_at

\* The term of server n's last entry.
last_term(n) == IF last_index[n] = 0 THEN 0 ELSE log[n][last_index[n]].term

\* A log ending with index i and term u is at least as up to date as server n's.
is_up_to_date(n, i, u) == last_term(n) < u \/ (u = last_term(n) /\ last_index[n] <= i)

\* The term of server n's entry at index i.
term_at(n, i) == IF i = 0 THEN 0 ELSE log[n][i].term

\* Message m has an entry at index k.
writes(m, k) == k <= append_last[m]

\* The lesser of two indexes.
lesser(i, j) == IF i <= j THEN i ELSE j

\* Message m's leaderCommit, capped at the index of its last entry.
new_commit(m) == lesser(append_commit[m], append_last[m])

\* The greater of two indexes.
greater(i, j) == IF j <= i THEN i ELSE j

\* Server n's settled index: a leader may append a membership change only if the previous one is at or below
\* this index.
settled(n) == IF WhenAppended THEN commit_index[n] ELSE applied[n]

\* Term u's leader has an entry from term t at index i.
leader_has(u, t, i) == i <= leader_last[u] /\ leader_log[u][i].term = t

\* Every leader after term t, up to and including term u, has term t's entry at index i.
kept_until(t, i, u) == \A w \in Term : elected[w] /\ t < w /\ w <= u => leader_has(w, t, i)

\* Server n has an entry from term t at index i.
server_has(n, t, i) == i <= last_index[n] /\ log[n][i].term = t

\* Every leader strictly between terms t and u has term t's entry at index i.
kept_before(t, i, u) == \A w \in Term : elected[w] /\ t < w /\ w < u => leader_has(w, t, i)

\* Term t's leader itself appended a membership change at index i.
is_own_change(t, i) ==
    /\ 1 <= i
    /\ i <= leader_last[t]
    /\ leader_log[t][i].changed_at = i
    /\ leader_log[t][i].term = t

\* The configuration at index i in the log of term t's leader.
configuration_after(t, i) == IF i = 0 THEN FirstConfiguration ELSE leader_log[t][i].configuration

\* The index of the last membership change up to i in the log of term t's leader.
change_before(t, i) == IF i = 0 THEN 0 ELSE leader_log[t][i].changed_at

\* The specification allows any initial value for these variables; for TLC they have a definite one: voted_for,
\* log, append_term, append_leader, append_prev, append_prev_term, append_last, append_entry, append_commit,
\* leader_of, voters, leader_log, committers, commit_term, commit_point, append_commit_term,
\* append_commit_point, told_commit_term, told_commit_point, election_commit_term, election_commit_point,
\* earlier_commit_term, earlier_commit_point.
FirstServer == CHOOSE element \in Server : TRUE
FirstEntry == [term |-> 0, value |-> CHOOSE value \in Value : TRUE, configuration |-> FirstConfiguration, changed_at |-> 0]
FirstQuorum == CHOOSE element \in Quorum : TRUE

Init ==
    /\ current_term = [n \in Server |-> 0]
    /\ voted = [n \in Server |-> FALSE]
    /\ voted_for = [n \in Server |-> FirstServer]
    /\ last_index = [n \in Server |-> 0]
    /\ log = [n \in Server |-> [i \in Index |-> FirstEntry]]
    /\ candidate = [n \in Server |-> FALSE]
    /\ leader = [n \in Server |-> FALSE]
    /\ commit_index = [n \in Server |-> 0]
    /\ applied = [n \in Server |-> 0]
    /\ votes_granted = [n \in Server |-> [p \in Server |-> FALSE]]
    /\ match_index = [n \in Server |-> [p \in Server |-> 0]]
    /\ reached = {}
    /\ pre_vote_request = {}
    /\ pre_vote = {}
    /\ request_vote = {}
    /\ vote = {}
    /\ append_sent = {}
    /\ append_term = [m \in Message |-> 0]
    /\ append_leader = [m \in Message |-> FirstServer]
    /\ append_prev = [m \in Message |-> 0]
    /\ append_prev_term = [m \in Message |-> 0]
    /\ append_last = [m \in Message |-> 0]
    /\ append_entry = [m \in Message |-> [i \in Index |-> FirstEntry]]
    /\ append_commit = [m \in Message |-> 0]
    /\ acknowledgement = {}
    /\ told = {}
    /\ requested = {}
    /\ read_index = {}
    /\ read_ack = {}
    /\ confirmed = {}
    /\ answered = {}
    /\ elected = [t \in Term |-> FALSE]
    /\ leader_of = [t \in Term |-> FirstServer]
    /\ voters = [t \in Term |-> FirstQuorum]
    /\ leader_last = [t \in Term |-> 0]
    /\ leader_log = [t \in Term |-> [i \in Index |-> FirstEntry]]
    /\ acknowledged = [n \in Server |-> [t \in Term |-> 0]]
    /\ committed = [t \in Term |-> [i \in Index |-> FALSE]]
    /\ committers = [t \in Term |-> [i \in Index |-> FirstQuorum]]
    /\ commit_term = [n \in Server |-> 0]
    /\ commit_point = [n \in Server |-> 0]
    /\ append_commit_term = [m \in Message |-> 0]
    /\ append_commit_point = [m \in Message |-> 0]
    /\ told_commit_term = [i \in Index |-> [u \in Term |-> [t \in Term |-> 0]]]
    /\ told_commit_point = [i \in Index |-> [u \in Term |-> [t \in Term |-> 0]]]
    /\ elected_then = [x \in Read |-> [t \in Term |-> FALSE]]
    /\ committed_then = [x \in Read |-> [t \in Term |-> [i \in Index |-> FALSE]]]
    /\ election_last = [t \in Term |-> 0]
    /\ election_counted = [t \in Term |-> 0]
    /\ election_commit_term = [t \in Term |-> 0]
    /\ election_commit_point = [t \in Term |-> 0]
    /\ commit_last = [t \in Term |-> [i \in Index |-> 0]]
    /\ commit_counted = [t \in Term |-> [i \in Index |-> 0]]
    /\ earlier_commit_term = [t \in Term |-> [i \in Index |-> 0]]
    /\ earlier_commit_point = [t \in Term |-> [i \in Index |-> 0]]
    /\ change_settled = [t \in Term |-> [i \in Index |-> 0]]

\* A server times out and starts an election: it increments its term and votes for itself. (section 5.2)
Timeout(n) ==
    \* it does not lead
    /\ ~leader[n]
    \* it is a voter
    /\ WhenAppended \/ IsVoter(n, configuration(n))
    \* its log has at most one change that is not yet in effect
    /\ \A j \in Index : 1 <= j /\ j < last_change(n) => log[n][j].changed_at <= counted(n)
    /\ reached' = reached \cup {current_term[n] + 1}
    /\ current_term' = [current_term EXCEPT ![n] = current_term[n] + 1]
    /\ candidate' = [candidate EXCEPT ![n] = TRUE]
    /\ voted' = [voted EXCEPT ![n] = TRUE]
    /\ voted_for' = [voted_for EXCEPT ![n] = n]
    /\ votes_granted' = [votes_granted EXCEPT ![n] = [p \in Server |-> p = n]]
    /\ vote' = vote \cup {<<n, current_term[n] + 1, n>>}
    /\ UNCHANGED <<last_index, log, leader, commit_index, applied, match_index, pre_vote_request, pre_vote,
                   request_vote, append_sent, append_term, append_leader, append_prev, append_prev_term,
                   append_last, append_entry, append_commit, acknowledgement, told, requested, read_index,
                   read_ack, confirmed, answered, ghosts>>

\* A candidate requests votes, sending the index and term of its last entry. (section 5.2)
RequestVote(n) ==
    \* it is a candidate
    /\ candidate[n]
    /\ request_vote' = request_vote \cup {<<n, current_term[n], last_index[n], last_term(n)>>}
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote_request, pre_vote, vote, append_sent,
                   append_term, append_leader, append_prev, append_prev_term, append_last, append_entry,
                   append_commit, acknowledgement, told, requested, read_index, read_ack, confirmed,
                   answered, ghosts>>

\* A server that sees a newer term adopts it, becomes a follower, and clears its vote. (section 5.1; Figure 2,
\* All Servers)
UpdateTerm(n, t) ==
    \* the term is newer
    /\ current_term[n] < t
    \* some server has started an election in that term
    /\ t \in reached
    /\ current_term' = [current_term EXCEPT ![n] = t]
    /\ candidate' = [candidate EXCEPT ![n] = FALSE]
    /\ leader' = [leader EXCEPT ![n] = FALSE]
    /\ voted' = [voted EXCEPT ![n] = FALSE]
    /\ UNCHANGED <<voted_for, last_index, log, commit_index, applied, votes_granted, match_index, messages,
                   ghosts>>

\* A server votes for at most one candidate per term, and only if the candidate's log is at least as up to date
\* as its own. (section 5.2 and 5.4.1; Figure 2, RequestVote)
HandleRequestVote(n, c, i, u) ==
    \* the request is for the server's current term
    /\ <<c, current_term[n], i, u>> \in request_vote
    \* the candidate's log is at least as up to date as the server's
    /\ is_up_to_date(n, i, u)
    \* the server has not voted for another candidate
    /\ ~voted[n] \/ voted_for[n] = c
    /\ voted' = [voted EXCEPT ![n] = TRUE]
    /\ voted_for' = [voted_for EXCEPT ![n] = c]
    /\ vote' = vote \cup {<<n, current_term[n], c>>}
    /\ UNCHANGED <<current_term, last_index, log, volatile, reached, pre_vote_request, pre_vote,
                   request_vote, append_sent, append_term, append_leader, append_prev, append_prev_term,
                   append_last, append_entry, append_commit, acknowledgement, told, requested, read_index,
                   read_ack, confirmed, answered, ghosts>>

\* A candidate counts a vote cast in its current term. (section 5.2)
HandleVote(n, v, t) ==
    \* the vote is for this server
    /\ <<v, t, n>> \in vote
    \* the vote was cast in the server's current term
    /\ t = current_term[n]
    \* the server is a candidate
    /\ candidate[n]
    /\ votes_granted' = [votes_granted EXCEPT ![n][v] = TRUE]
    /\ UNCHANGED <<persistent, candidate, leader, commit_index, applied, match_index, messages, ghosts>>

\* A candidate with the votes of a quorum becomes the leader of its term. (section 5.2)
BecomeLeader(n, q) ==
    \* it is a candidate
    /\ candidate[n]
    \* every server of a quorum has voted for it
    /\ \A p \in Server : p \in q => votes_granted[n][p]
    \* a quorum of its configuration agrees
    /\ IsQuorum(q, configuration(n))
    /\ candidate' = [candidate EXCEPT ![n] = FALSE]
    /\ leader' = [leader EXCEPT ![n] = TRUE]
    /\ match_index' = [match_index EXCEPT ![n] = [p \in Server |-> IF p = n THEN last_index[n] ELSE 0]]
    /\ elected' = [elected EXCEPT ![current_term[n]] = TRUE]
    /\ leader_of' = [leader_of EXCEPT ![current_term[n]] = n]
    /\ voters' = [voters EXCEPT ![current_term[n]] = q]
    /\ leader_last' = [leader_last EXCEPT ![current_term[n]] = last_index[n]]
    /\ leader_log' = [leader_log EXCEPT ![current_term[n]] = [i \in Index |-> log[n][i]]]
    /\ acknowledged' = [acknowledged EXCEPT ![n][current_term[n]] = last_index[n]]
    /\ election_last' = [election_last EXCEPT ![current_term[n]] = last_index[n]]
    /\ election_counted' = [election_counted EXCEPT ![current_term[n]] = counted(n)]
    /\ election_commit_term' = [election_commit_term EXCEPT ![current_term[n]] = commit_term[n]]
    /\ election_commit_point' = [election_commit_point EXCEPT ![current_term[n]] = commit_point[n]]
    /\ UNCHANGED <<persistent, commit_index, applied, votes_granted, messages, committed, committers,
                   commit_term, commit_point, append_commit_term, append_commit_point, told_commit_term,
                   told_commit_point, elected_then, committed_then, commit_last, commit_counted,
                   earlier_commit_term, earlier_commit_point, change_settled>>

\* A candidate that cannot win, or a leader that cannot reach a quorum, becomes a follower in the same term.
\* (section 5.2; thesis, section 6.2)
StepAside(n) ==
    \* it is a candidate or leads
    /\ candidate[n] \/ leader[n]
    /\ candidate' = [candidate EXCEPT ![n] = FALSE]
    /\ leader' = [leader EXCEPT ![n] = FALSE]
    /\ UNCHANGED <<persistent, commit_index, applied, votes_granted, match_index, messages, ghosts>>

\* A server asks who would vote for it in a later term. (thesis, section 9.6)
RequestPreVote(n, t) ==
    \* it does not lead
    /\ ~leader[n]
    \* the term is later
    /\ current_term[n] < t
    /\ pre_vote_request' = pre_vote_request \cup {<<n, t, last_index[n], last_term(n)>>}
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote, request_vote, vote, append_sent, append_term,
                   append_leader, append_prev, append_prev_term, append_last, append_entry, append_commit,
                   acknowledgement, told, requested, read_index, read_ack, confirmed, answered, ghosts>>

\* A server grants a pre-vote to any server whose log is at least as up to date as its own. (thesis, section
\* 9.6)
HandleRequestPreVote(n, c, t, i, u) ==
    \* the server asks
    /\ <<c, t, i, u>> \in pre_vote_request
    \* the term is not older than the server's
    /\ current_term[n] <= t
    \* the log is at least as up to date as the server's
    /\ is_up_to_date(n, i, u)
    /\ pre_vote' = pre_vote \cup {<<n, t, c>>}
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote_request, request_vote, vote, append_sent,
                   append_term, append_leader, append_prev, append_prev_term, append_last, append_entry,
                   append_commit, acknowledgement, told, requested, read_index, read_ack, confirmed,
                   answered, ghosts>>

\* A leader appends a client's command or a no-op to its log. (section 5.3; Figure 2, Leaders)
ClientRequest(n, e) ==
    \* it leads
    /\ leader[n]
    \* the entry is from the current term
    /\ e.term = current_term[n]
    \* the configuration stays
    /\ e.configuration = configuration_at(n, last_index[n]) /\ e.changed_at = last_change(n)
    /\ last_index' = [last_index EXCEPT ![n] = last_index[n] + 1]
    /\ log' = [log EXCEPT ![n][last_index[n] + 1] = e]
    /\ leader_last' = [leader_last EXCEPT ![current_term[n]] = last_index[n] + 1]
    /\ leader_log' = [leader_log EXCEPT ![current_term[n]][last_index[n] + 1] = e]
    /\ acknowledged' = [acknowledged EXCEPT ![n][current_term[n]] = last_index[n] + 1]
    /\ UNCHANGED <<current_term, voted, voted_for, volatile, messages, elected, leader_of, voters,
                   committed, committers, commit_term, commit_point, append_commit_term,
                   append_commit_point, told_commit_term, told_commit_point, elected_then, committed_then,
                   election_last, election_counted, election_commit_term, election_commit_point,
                   commit_last, commit_counted, earlier_commit_term, earlier_commit_point, change_settled>>

\* A leader sends any range of its log, and a commit index. An empty range is a heartbeat. (section 5.3)
AppendEntries(n, m, prev, last, commit) ==
    \* it leads
    /\ leader[n]
    \* the message is a new one
    /\ m \notin append_sent
    \* the entries are a part of its log
    /\ 0 <= prev /\ prev <= last /\ last <= last_index[n]
    \* the index is at most its commit index
    /\ 0 <= commit /\ commit <= commit_index[n]
    /\ append_sent' = append_sent \cup {m}
    /\ append_term' = [append_term EXCEPT ![m] = current_term[n]]
    /\ append_leader' = [append_leader EXCEPT ![m] = n]
    /\ append_prev' = [append_prev EXCEPT ![m] = prev]
    /\ append_prev_term' = [append_prev_term EXCEPT ![m] = term_at(n, prev)]
    /\ append_last' = [append_last EXCEPT ![m] = last]
    /\ append_entry' = [append_entry EXCEPT ![m] = [i \in Index |->
          IF prev < i /\ i <= last
          THEN log[n][i]
          ELSE append_entry[m][i]]]
    /\ append_commit' = [append_commit EXCEPT ![m] = commit]
    /\ append_commit_term' = [append_commit_term EXCEPT ![m] = commit_term[n]]
    /\ append_commit_point' = [append_commit_point EXCEPT ![m] = commit_point[n]]
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote_request, pre_vote, request_vote, vote,
                   acknowledgement, told, requested, read_index, read_ack, confirmed, answered, elected,
                   leader_of, voters, leader_last, leader_log, acknowledged, committed, committers,
                   commit_term, commit_point, told_commit_term, told_commit_point, elected_then,
                   committed_then, election_last, election_counted, election_commit_term,
                   election_commit_point, commit_last, commit_counted, earlier_commit_term,
                   earlier_commit_point, change_settled>>

\* A candidate that receives AppendEntries from the leader of its term becomes a follower, and keeps its vote.
\* (section 5.2; Figure 2, Candidates)
StepDown(n, m) ==
    \* AppendEntries was sent
    /\ m \in append_sent
    \* the message is from the server's current term
    /\ append_term[m] = current_term[n]
    \* the server is a candidate
    /\ candidate[n]
    /\ candidate' = [candidate EXCEPT ![n] = FALSE]
    /\ UNCHANGED <<persistent, leader, commit_index, applied, votes_granted, match_index, messages, ghosts>>

\* A follower that passes the consistency check deletes conflicting entries and appends missing ones. Index k is
\* the first conflicting or missing entry, or else the index after the message's last entry. (section 5.3;
\* Figure 2, AppendEntries)
HandleAppendEntries(n, m, k) ==
    \* AppendEntries was sent
    /\ m \in append_sent
    \* the message is from the server's current term
    /\ append_term[m] = current_term[n]
    \* the server is a follower
    /\ ~leader[n] /\ ~candidate[n]
    \* its log has the entry before the new ones
    /\ append_prev[m] = 0 \/ (append_prev[m] <= last_index[n] /\ log[n][append_prev[m]].term = append_prev_term[m])
    \* k is one of the new indexes, or the next
    /\ append_prev[m] < k /\ k <= append_last[m] + 1
    \* before k the log has the message's entries
    /\ \A j \in Index :
          append_prev[m] < j /\ j < k => j <= last_index[n] /\ log[n][j].term = append_entry[m][j].term
    \* at k the message or the log ends, or their terms differ
    /\ k = append_last[m] + 1 \/ last_index[n] < k \/ log[n][k].term # append_entry[m][k].term
    /\ last_index' = [last_index EXCEPT ![n] = IF writes(m, k) THEN append_last[m] ELSE last_index[n]]
    /\ log' = [log EXCEPT ![n] = [j \in Index |->
          IF writes(m, k) /\ k <= j /\ j <= append_last[m]
          THEN append_entry[m][j]
          ELSE log[n][j]]]
    /\ commit_index' = [commit_index EXCEPT ![n] = greater(commit_index[n], new_commit(m))]
    /\ acknowledgement' = acknowledgement \cup {<<n, current_term[n], append_last[m]>>}
    /\ commit_term' = [commit_term EXCEPT ![n] =
          IF commit_index[n] < new_commit(m)
          THEN append_commit_term[m]
          ELSE commit_term[n]]
    /\ commit_point' = [commit_point EXCEPT ![n] =
          IF commit_index[n] < new_commit(m)
          THEN append_commit_point[m]
          ELSE commit_point[n]]
    /\ acknowledged' = [acknowledged EXCEPT ![n][current_term[n]] =
          greater(acknowledged[n][current_term[n]], append_last[m])]
    /\ UNCHANGED <<current_term, voted, voted_for, candidate, leader, applied, votes_granted, match_index,
                   reached, pre_vote_request, pre_vote, request_vote, vote, append_sent, append_term,
                   append_leader, append_prev, append_prev_term, append_last, append_entry, append_commit,
                   told, requested, read_index, read_ack, confirmed, answered, elected, leader_of, voters,
                   leader_last, leader_log, committed, committers, append_commit_term, append_commit_point,
                   told_commit_term, told_commit_point, elected_then, committed_then, election_last,
                   election_counted, election_commit_term, election_commit_point, commit_last,
                   commit_counted, earlier_commit_term, earlier_commit_point, change_settled>>

\* A follower that fails the consistency check rejects the message. It may delete a conflicting entry at
\* prevLogIndex and all later entries; i is its new last index. (section 5.3; Figure 2, AppendEntries)
RefuseAppendEntries(n, m, i) ==
    \* AppendEntries was sent
    /\ m \in append_sent
    \* the sender leads the server's term
    /\ append_term[m] = current_term[n]
    \* the server is a follower
    /\ ~leader[n] /\ ~candidate[n]
    \* its log lacks the entry before the new ones
    /\ 1 <= append_prev[m] /\ (last_index[n] < append_prev[m] \/ log[n][append_prev[m]].term # append_prev_term[m])
    \* it deletes only the conflicting suffix, if anything
    /\ i = last_index[n] \/ (append_prev[m] <= last_index[n] /\ i + 1 = append_prev[m])
    /\ last_index' = [last_index EXCEPT ![n] = i]
    /\ UNCHANGED <<current_term, voted, voted_for, log, volatile, messages, ghosts>>

\* A follower may answer a stale message by acknowledging entries it knows are committed, because the leader
\* must have them too. (section 5.4)
AcknowledgeCommitted(n, m, i) ==
    \* AppendEntries was sent
    /\ m \in append_sent
    \* the sender leads the server's term
    /\ append_term[m] = current_term[n]
    \* the server is a follower
    /\ ~leader[n] /\ ~candidate[n]
    \* it knows that those entries are committed
    /\ 0 <= i /\ i <= commit_index[n]
    /\ acknowledgement' = acknowledgement \cup {<<n, current_term[n], i>>}
    /\ acknowledged' = [acknowledged EXCEPT ![n][current_term[n]] = greater(acknowledged[n][current_term[n]], i)]
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote_request, pre_vote, request_vote, vote,
                   append_sent, append_term, append_leader, append_prev, append_prev_term, append_last,
                   append_entry, append_commit, told, requested, read_index, read_ack, confirmed, answered,
                   elected, leader_of, voters, leader_last, leader_log, committed, committers, commit_term,
                   commit_point, append_commit_term, append_commit_point, told_commit_term,
                   told_commit_point, elected_then, committed_then, election_last, election_counted,
                   election_commit_term, election_commit_point, commit_last, commit_counted,
                   earlier_commit_term, earlier_commit_point, change_settled>>

\* A leader advances the match index of a follower that has acknowledged entries. (section 5.3; Figure 2,
\* Leaders)
HandleAcknowledgement(n, p, i, u) ==
    \* it leads
    /\ leader[n]
    \* the follower has acknowledged this index
    /\ <<p, u, i>> \in acknowledgement
    \* the acknowledgement is from the leader's current term
    /\ u = current_term[n]
    \* the match index advances
    /\ match_index[n][p] < i
    /\ match_index' = [match_index EXCEPT ![n][p] = i]
    /\ UNCHANGED <<persistent, candidate, leader, commit_index, applied, votes_granted, messages, ghosts>>

\* A leader commits an entry from its own term that a quorum stores, and with it all earlier entries. (section
\* 5.3 and 5.4.2; Figure 2, Leaders)
AdvanceCommitIndex(n, i, q) ==
    \* it leads
    /\ leader[n]
    \* the commit index advances
    /\ commit_index[n] < i
    \* the leader has the entry
    /\ i <= last_index[n]
    \* the entry is from the leader's current term
    /\ log[n][i].term = current_term[n]
    \* every server of a quorum has it
    /\ \A p \in Server : p \in q => p = n \/ i <= match_index[n][p]
    \* a quorum of its configuration agrees
    /\ IsCommitQuorum(q, configuration(n))
    /\ commit_index' = [commit_index EXCEPT ![n] = i]
    /\ commit_term' = [commit_term EXCEPT ![n] = current_term[n]]
    /\ commit_point' = [commit_point EXCEPT ![n] = i]
    /\ committed' = [committed EXCEPT ![current_term[n]][i] = TRUE]
    /\ committers' = [committers EXCEPT ![current_term[n]][i] = q]
    /\ commit_last' = [commit_last EXCEPT ![current_term[n]][i] = last_index[n]]
    /\ commit_counted' = [commit_counted EXCEPT ![current_term[n]][i] = counted(n)]
    /\ earlier_commit_term' = [earlier_commit_term EXCEPT ![current_term[n]][i] = commit_term[n]]
    /\ earlier_commit_point' = [earlier_commit_point EXCEPT ![current_term[n]][i] = commit_point[n]]
    /\ UNCHANGED <<persistent, candidate, leader, applied, votes_granted, match_index, messages, elected,
                   leader_of, voters, leader_last, leader_log, acknowledged, append_commit_term,
                   append_commit_point, told_commit_term, told_commit_point, elected_then, committed_then,
                   election_last, election_counted, election_commit_term, election_commit_point,
                   change_settled>>

\* A server applies entries that it knows to be committed. (section 5.3; Figure 2, All Servers)
Apply(n, i) ==
    \* it has not applied them
    /\ applied[n] < i
    \* it knows them to be committed
    /\ i <= commit_index[n]
    /\ applied' = [applied EXCEPT ![n] = i]
    /\ UNCHANGED <<persistent, candidate, leader, commit_index, votes_granted, match_index, messages,
                   ghosts>>

\* A server announces the index and term of a committed entry, for example in a heartbeat or vote. (etcd/raft,
\* where heartbeats carry a commit index only; raft-rs, where votes do)
TellCommitted(n, i) ==
    \* it knows that the entry is committed
    /\ 1 <= i /\ i <= commit_index[n]
    /\ told' = told \cup {<<i, log[n][i].term, current_term[n]>>}
    /\ told_commit_term' = [told_commit_term EXCEPT ![i][log[n][i].term][current_term[n]] = commit_term[n]]
    /\ told_commit_point' = [told_commit_point EXCEPT ![i][log[n][i].term][current_term[n]] = commit_point[n]]
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote_request, pre_vote, request_vote, vote,
                   append_sent, append_term, append_leader, append_prev, append_prev_term, append_last,
                   append_entry, append_commit, acknowledgement, requested, read_index, read_ack, confirmed,
                   answered, elected, leader_of, voters, leader_last, leader_log, acknowledged, committed,
                   committers, commit_term, commit_point, append_commit_term, append_commit_point,
                   elected_then, committed_then, election_last, election_counted, election_commit_term,
                   election_commit_point, commit_last, commit_counted, earlier_commit_term,
                   earlier_commit_point, change_settled>>

\* A server learns that one of its entries is committed. It must ignore announcements from later terms, because
\* the leader of an intermediate term could still make it delete the entry. (section 5.3, Log Matching: it has
\* all that were committed with the entry)
LearnCommitted(n, i, u, t) ==
    \* a server has announced the commit
    /\ <<i, u, t>> \in told
    \* the announcement is not from a later term
    /\ t <= current_term[n]
    \* this server does not lead
    /\ ~leader[n]
    \* the commit index advances
    /\ commit_index[n] < i
    \* it has the entry
    /\ i <= last_index[n] /\ log[n][i].term = u
    /\ commit_index' = [commit_index EXCEPT ![n] = i]
    /\ commit_term' = [commit_term EXCEPT ![n] = told_commit_term[i][u][t]]
    /\ commit_point' = [commit_point EXCEPT ![n] = told_commit_point[i][u][t]]
    /\ UNCHANGED <<persistent, candidate, leader, applied, votes_granted, match_index, messages, elected,
                   leader_of, voters, leader_last, leader_log, acknowledged, committed, committers,
                   append_commit_term, append_commit_point, told_commit_term, told_commit_point,
                   elected_then, committed_then, election_last, election_counted, election_commit_term,
                   election_commit_point, commit_last, commit_counted, earlier_commit_term,
                   earlier_commit_point, change_settled>>

\* A client starts a read. The server must never reuse the request id, even after a restart. (thesis, section
\* 6.4)
StartRead(n, x) ==
    \* the read is a new one
    /\ x \notin requested
    /\ requested' = requested \cup {x}
    /\ elected_then' = [elected_then EXCEPT ![x] = [t \in Term |-> elected[t]]]
    /\ committed_then' = [committed_then EXCEPT ![x] = [t \in Term |-> [i \in Index |-> committed[t][i]]]]
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote_request, pre_vote, request_vote, vote,
                   append_sent, append_term, append_leader, append_prev, append_prev_term, append_last,
                   append_entry, append_commit, acknowledgement, told, read_index, read_ack, confirmed,
                   answered, elected, leader_of, voters, leader_last, leader_log, acknowledged, committed,
                   committers, commit_term, commit_point, append_commit_term, append_commit_point,
                   told_commit_term, told_commit_point, election_last, election_counted,
                   election_commit_term, election_commit_point, commit_last, commit_counted,
                   earlier_commit_term, earlier_commit_point, change_settled>>

\* A leader chooses the index that must be applied before a read is answered. The entry there must be from its
\* own term, so that it follows everything that earlier leaders committed. (thesis, section 6.4, steps 1 and 2)
ChooseReadIndex(n, x, i) ==
    \* it leads
    /\ leader[n]
    \* the read has started
    /\ x \in requested
    \* the index is at least its commit index
    /\ commit_index[n] <= i
    \* the entry at that index is from the current term
    /\ 1 <= i /\ i <= last_index[n] /\ log[n][i].term = current_term[n]
    /\ read_index' = read_index \cup {<<x, current_term[n], j>> : j \in {j \in Index : i <= j}}
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote_request, pre_vote, request_vote, vote,
                   append_sent, append_term, append_leader, append_prev, append_prev_term, append_last,
                   append_entry, append_commit, acknowledgement, told, requested, read_ack, confirmed,
                   answered, ghosts>>

\* A server answers a heartbeat, which confirms its term for all reads started so far. (thesis, section 6.4,
\* step 3)
AcknowledgeReads(n) ==
    /\ read_ack' = read_ack \cup {<<n, current_term[n], x>> : x \in {x \in Read : x \in requested}}
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote_request, pre_vote, request_vote, vote,
                   append_sent, append_term, append_leader, append_prev, append_prev_term, append_last,
                   append_entry, append_commit, acknowledgement, told, requested, read_index, confirmed,
                   answered, ghosts>>

\* A leader confirms a read index, because a quorum was still in its term after the read started. (thesis,
\* section 6.4, step 3)
ConfirmRead(n, x, k, q) ==
    \* it leads
    /\ leader[n]
    \* it has chosen this index
    /\ <<x, current_term[n], k>> \in read_index
    \* every server of a quorum has answered since the read started
    /\ \A p \in Server : p \in q => p = n \/ <<p, current_term[n], x>> \in read_ack
    \* a quorum of its configuration agrees
    /\ IsCommitQuorum(q, configuration(n))
    /\ confirmed' = confirmed \cup {<<x, k>>}
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote_request, pre_vote, request_vote, vote,
                   append_sent, append_term, append_leader, append_prev, append_prev_term, append_last,
                   append_entry, append_commit, acknowledgement, told, requested, read_index, read_ack,
                   answered, ghosts>>

\* A server that has applied the entry at a confirmed read index answers the read from its state machine.
\* (thesis, section 6.4, steps 4 and 5)
AnswerRead(n, x, k) ==
    \* a leader has confirmed the index
    /\ <<x, k>> \in confirmed
    \* the server has applied it
    /\ k <= applied[n]
    /\ answered' = answered \cup {<<x, applied[n]>>}
    /\ UNCHANGED <<persistent, volatile, reached, pre_vote_request, pre_vote, request_vote, vote,
                   append_sent, append_term, append_leader, append_prev, append_prev_term, append_last,
                   append_entry, append_commit, acknowledgement, told, requested, read_index, read_ack,
                   confirmed, ghosts>>

\* A server crashes and restarts as a follower, keeping its term, vote and log. Its commit index may fall back
\* to any earlier value, such as the end of its snapshot, and it reapplies the later entries. (Figure 2, State;
\* section 7)
Restart(n, commit, i) ==
    \* the new commit index is at most the old one
    /\ 0 <= commit /\ commit <= commit_index[n]
    \* it has applied nothing beyond the new commit index
    /\ 0 <= i /\ i <= commit
    /\ candidate' = [candidate EXCEPT ![n] = FALSE]
    /\ leader' = [leader EXCEPT ![n] = FALSE]
    /\ commit_index' = [commit_index EXCEPT ![n] = commit]
    /\ applied' = [applied EXCEPT ![n] = i]
    /\ votes_granted' = [votes_granted EXCEPT ![n] = [p \in Server |-> FALSE]]
    /\ match_index' = [match_index EXCEPT ![n] = [p \in Server |-> 0]]
    /\ UNCHANGED <<persistent, messages, ghosts>>

\* A leader crashes while writing new entries that it may already have sent, and loses them. Restart follows.
\* (thesis, section 10.2.1)
LoseEntries(n, last) ==
    \* it leads
    /\ leader[n]
    \* it loses the entries after this index
    /\ 0 <= last /\ last < last_index[n]
    \* the lost entries are from its current term
    /\ log[n][last + 1].term = current_term[n]
    \* it has committed none of them
    /\ commit_index[n] <= last
    /\ leader' = [leader EXCEPT ![n] = FALSE]
    /\ last_index' = [last_index EXCEPT ![n] = last]
    /\ acknowledged' = [acknowledged EXCEPT ![n][current_term[n]] = last]
    /\ UNCHANGED <<current_term, voted, voted_for, log, candidate, commit_index, applied, votes_granted,
                   match_index, messages, elected, leader_of, voters, leader_last, leader_log, committed,
                   committers, commit_term, commit_point, append_commit_term, append_commit_point,
                   told_commit_term, told_commit_point, elected_then, committed_then, election_last,
                   election_counted, election_commit_term, election_commit_point, commit_last,
                   commit_counted, earlier_commit_term, earlier_commit_point, change_settled>>

\* A leader appends a membership change, once the previous change is settled. (thesis, sections 4.1 and 4.3; the
\* last guard is the correction of 2015)
ChangeConfiguration(n, e) ==
    \* it leads
    /\ leader[n]
    \* the entry is from the current term
    /\ e.term = current_term[n]
    \* the entry changes the configuration
    /\ e.changed_at = last_index[n] + 1
    \* the new configuration may directly follow the old one
    /\ MayFollow(configuration(n), e.configuration)
    \* the previous change is settled
    /\ last_change(n) <= settled(n)
    \* an entry of the leader's term is committed, if changes count at once
    /\ ~WhenAppended \/ (1 <= commit_index[n] /\ log[n][commit_index[n]].term = current_term[n])
    /\ last_index' = [last_index EXCEPT ![n] = last_index[n] + 1]
    /\ log' = [log EXCEPT ![n][last_index[n] + 1] = e]
    /\ leader_last' = [leader_last EXCEPT ![current_term[n]] = last_index[n] + 1]
    /\ leader_log' = [leader_log EXCEPT ![current_term[n]][last_index[n] + 1] = e]
    /\ acknowledged' = [acknowledged EXCEPT ![n][current_term[n]] = last_index[n] + 1]
    /\ change_settled' = [change_settled EXCEPT ![current_term[n]][last_index[n] + 1] = settled(n)]
    /\ UNCHANGED <<current_term, voted, voted_for, volatile, messages, elected, leader_of, voters,
                   committed, committers, commit_term, commit_point, append_commit_term,
                   append_commit_point, told_commit_term, told_commit_point, elected_then, committed_then,
                   election_last, election_counted, election_commit_term, election_commit_point,
                   commit_last, commit_counted, earlier_commit_term, earlier_commit_point>>

Next ==
    \/ \E n \in Server : Timeout(n)
    \/ \E n \in Server : RequestVote(n)
    \/ \E n \in Server, t \in Term : UpdateTerm(n, t)
    \/ \E n, c \in Server, i \in Index, u \in Term : HandleRequestVote(n, c, i, u)
    \/ \E n, v \in Server, t \in Term : HandleVote(n, v, t)
    \/ \E n \in Server, q \in Quorum : BecomeLeader(n, q)
    \/ \E n \in Server : StepAside(n)
    \/ \E n \in Server, t \in Term : RequestPreVote(n, t)
    \/ \E n, c \in Server, t \in Term, i \in Index, u \in Term : HandleRequestPreVote(n, c, t, i, u)
    \/ \E n \in Server, e \in Entry : ClientRequest(n, e)
    \/ \E n \in Server, m \in Message, prev, last, commit \in Index : AppendEntries(n, m, prev, last, commit)
    \/ \E n \in Server, m \in Message : StepDown(n, m)
    \/ \E n \in Server, m \in Message, k \in Index : HandleAppendEntries(n, m, k)
    \/ \E n \in Server, m \in Message, i \in Index : RefuseAppendEntries(n, m, i)
    \/ \E n \in Server, m \in Message, i \in Index : AcknowledgeCommitted(n, m, i)
    \/ \E n, p \in Server, i \in Index, u \in Term : HandleAcknowledgement(n, p, i, u)
    \/ \E n \in Server, i \in Index, q \in Quorum : AdvanceCommitIndex(n, i, q)
    \/ \E n \in Server, i \in Index : Apply(n, i)
    \/ \E n \in Server, i \in Index : TellCommitted(n, i)
    \/ \E n \in Server, i \in Index, u, t \in Term : LearnCommitted(n, i, u, t)
    \/ \E n \in Server, x \in Read : StartRead(n, x)
    \/ \E n \in Server, x \in Read, i \in Index : ChooseReadIndex(n, x, i)
    \/ \E n \in Server : AcknowledgeReads(n)
    \/ \E n \in Server, x \in Read, k \in Index, q \in Quorum : ConfirmRead(n, x, k, q)
    \/ \E n \in Server, x \in Read, k \in Index : AnswerRead(n, x, k)
    \/ \E n \in Server, commit, i \in Index : Restart(n, commit, i)
    \/ \E n \in Server, last \in Index : LoseEntries(n, last)
    \/ \E n \in Server, e \in Entry : ChangeConfiguration(n, e)

Spec == Init /\ [][Next]_vars

\* Safety. These guarantees hold in every reachable state.

\* At most one leader is elected in a term. (Figure 3; section 5.2)
ElectionSafety == \A n, p \in Server : leader[n] /\ leader[p] /\ current_term[n] = current_term[p] => n = p

\* If two logs have an entry with the same index and term, they are identical up to that index. (Figure 3;
\* section 5.3)
LogMatching ==
    \A n, p \in Server, i, j \in Index :
          1 <= j /\ j <= i /\ i <= last_index[n] /\ i <= last_index[p] /\ log[n][i].term = log[p][i].term
       => log[n][j] = log[p][j]

\* An entry committed in a term is in the logs of the leaders of all later terms. (Figure 3; section 5.4)
LeaderCompleteness ==
    \A t, u \in Term, i, j \in Index :
          committed[t][i] /\ elected[u] /\ t < u /\ 1 <= j /\ j <= i
       => i <= leader_last[u] /\ leader_log[u][j] = leader_log[t][j]

\* No two servers apply different entries at an index. (Figure 3; section 5.4.3)
StateMachineSafety ==
    \A n, p \in Server, i \in Index :
          1 <= i /\ i <= commit_index[n] /\ i <= commit_index[p]
       => i <= last_index[n] /\ i <= last_index[p] /\ log[n][i] = log[p][i]

\* A leader has every entry that any server in the same or an earlier term knows to be committed. (section 5.4)
LeaderHasCommittedEntries ==
    \A n, p \in Server, i \in Index :
          leader[n] /\ 1 <= i /\ i <= commit_index[p] /\ current_term[p] <= current_term[n]
       => i <= last_index[n] /\ log[n][i] = log[p][i]

\* The leaders of any two terms have committed the same entries, up to the lower of their commit indexes.
\* (section 5.4)
CommitsAgree ==
    \A t, u \in Term, i, k, j \in Index :
       committed[t][i] /\ committed[u][k] /\ 1 <= j /\ j <= i /\ j <= k => leader_log[t][j] = leader_log[u][j]

\* A leader never receives AppendEntries from another server in the same term. (section 5.2)
LeadersHearNoOtherLeader ==
    \A n \in Server, m \in Message :
       leader[n] /\ m \in append_sent /\ append_term[m] = current_term[n] => append_leader[m] = n

\* A linearizable read sees every write that was acknowledged before it began. (thesis 6.4)
LinearizableReads ==
    \A x \in Read, j \in Index, t \in Term, i \in Index :
       <<x, j>> \in answered /\ committed_then[x][t][i] => i <= j

\* Steps. These properties hold for every step.

\* A leader never overwrites or deletes entries of its log. (Figure 3; section 5.3)
LeaderAppendOnly ==
    [][\A n \in Server, i \in Index :
             leader[n] /\ leader'[n] /\ current_term[n] = current_term'[n] /\ 1 <= i /\ i <= last_index[n]
          => i <= last_index'[n] /\ log'[n][i] = log[n][i]]_vars

\* current_term increases monotonically. (Figure 2, State)
TermsNeverGoBack == [][\A n \in Server : current_term[n] <= current_term'[n]]_vars

\* A committed entry stays committed. (section 5.4)
CommittedEntriesStay ==
    [][\A t \in Term, i, j \in Index :
          committed[t][i] /\ 1 <= j /\ j <= i => committed'[t][i] /\ leader_log'[t][j] = leader_log[t][j]]_vars

\* No server deletes or overwrites applied entries. (section 5.4)
AppliedEntriesStay ==
    [][\A n \in Server, i \in Index :
          1 <= i /\ i <= commit_index[n] => i <= last_index'[n] /\ log'[n][i] = log[n][i]]_vars

\* Invariants. These formulas hold initially, are preserved by every action, and imply the safety properties.

\* Terms and indexes are non-negative, a candidate's term is positive, and no candidate is also a leader.
ServerStatesAreWellFormed ==
    \A n \in Server :
       /\ 0 <= current_term[n]
       /\ (candidate[n] => 1 <= current_term[n])
       /\ 0 <= last_index[n]
       /\ 0 <= commit_index[n]
       /\ ~(candidate[n] /\ leader[n])

\* Leaders are elected only in positive terms. A term without a leader has an empty recorded log.
TermRecordsAreWellFormed ==
    \A t \in Term : 0 <= leader_last[t] /\ (elected[t] => 1 <= t) /\ (~elected[t] => leader_last[t] = 0)

\* A server remembers its vote in its current term, and has not voted in later terms.
VotesAreRemembered ==
    \A v \in Server, t \in Term, c \in Server :
          <<v, t, c>> \in vote
       => t <= current_term[v] /\ t <= current_term[c] /\ (t = current_term[v] => voted[v] /\ voted_for[v] = c)

\* No server votes for two candidates in a term.
OneVotePerTerm ==
    \A v \in Server, t \in Term, c, d \in Server : <<v, t, c>> \in vote /\ <<v, t, d>> \in vote => c = d

\* A candidate or leader counts only votes cast for it in its current term.
CountedVotesWereGiven ==
    \A n, v \in Server :
       (candidate[n] \/ leader[n]) /\ votes_granted[n][v] => <<v, current_term[n], n>> \in vote

\* Every member of a leader's election quorum voted for that leader.
QuorumVotedForTheWinner ==
    \A t \in Term, v \in Server : elected[t] /\ v \in voters[t] => <<v, t, leader_of[t]>> \in vote

\* The winner of an election is never again a candidate in that term.
WinnersStopCampaigning ==
    \A t \in Term :
          elected[t]
       => t <= current_term[leader_of[t]] /\ (t = current_term[leader_of[t]] => ~candidate[leader_of[t]])

\* Every leader won the election of its current term.
LeadersWereElected ==
    \A n \in Server : leader[n] => elected[current_term[n]] /\ leader_of[current_term[n]] = n

\* A candidate's current vote requests carry the index and term of its last entry.
RequestsShowTheLog ==
    \A c \in Server, t \in Term, i \in Index, u \in Term :
          <<c, t, i, u>> \in request_vote
       => t <= current_term[c] /\ (t = current_term[c] /\ candidate[c] => i = last_index[c] /\ u = last_term(c))

\* Every entry is in the recorded log of the leader that created it.
EntriesComeFromLeaders ==
    \A n \in Server, i \in Index :
          1 <= i /\ i <= last_index[n]
       => /\ 1 <= log[n][i].term
          /\ log[n][i].term <= current_term[n]
          /\ elected[log[n][i].term]
          /\ i <= leader_last[log[n][i].term]
          /\ log[n][i] = leader_log[log[n][i].term][i]

\* Up to any entry, a server's log equals the log of the leader that created that entry.
LogsArePrefixesOfLeadersLogs ==
    \A n \in Server, i, j \in Index :
       1 <= j /\ j <= i /\ i <= last_index[n] => log[n][j] = leader_log[log[n][i].term][j]

\* Every entry in a leader's recorded log is also in the log of the leader that created it.
LeadersEntriesComeFromLeaders ==
    \A t \in Term, i \in Index :
          1 <= i /\ i <= leader_last[t]
       => /\ 1 <= leader_log[t][i].term
          /\ leader_log[t][i].term <= t
          /\ elected[leader_log[t][i].term]
          /\ i <= leader_last[leader_log[t][i].term]
          /\ leader_log[t][i] = leader_log[leader_log[t][i].term][i]

\* Up to any entry, a leader's recorded log equals the log of the leader that created that entry.
LeadersLogsArePrefixesOfLeadersLogs ==
    \A t \in Term, i, j \in Index :
       1 <= j /\ j <= i /\ i <= leader_last[t] => leader_log[t][j] = leader_log[leader_log[t][i].term][j]

\* A current leader's recorded log is as long as its actual log.
RecordedLogHasTheLeadersLength ==
    \A n \in Server : leader[n] => leader_last[current_term[n]] = last_index[n]

\* A current leader's recorded log has the same entries as its actual log.
RecordedLogHasTheLeadersEntries ==
    \A n \in Server, i \in Index :
       leader[n] /\ 1 <= i /\ i <= last_index[n] => leader_log[current_term[n]][i] = log[n][i]

\* Every AppendEntries comes from its term's leader and describes a range of that leader's log.
MessagesComeFromLeaders ==
    \A m \in Message :
          m \in append_sent
       => /\ elected[append_term[m]]
          /\ leader_of[append_term[m]] = append_leader[m]
          /\ 0 <= append_prev[m]
          /\ append_prev[m] <= append_last[m]
          /\ append_last[m] <= leader_last[append_term[m]]
          /\ (1 <= append_prev[m] => append_prev_term[m] = leader_log[append_term[m]][append_prev[m]].term)

\* The entries in an AppendEntries match its sender's recorded log.
MessagesCarryTheLeadersEntries ==
    \A m \in Message, i \in Index :
          m \in append_sent /\ append_prev[m] < i /\ i <= append_last[m]
       => append_entry[m][i] = leader_log[append_term[m]][i]

\* A server acknowledges only entries that the leader has, and only in terms that the server has reached.
AcknowledgedEntriesExist ==
    \A n \in Server, t \in Term :
       1 <= acknowledged[n][t] => t <= current_term[n] /\ elected[t] /\ acknowledged[n][t] <= leader_last[t]

\* A leader counts as having acknowledged its whole log.
LeaderAcknowledgesItself == \A n \in Server : leader[n] => last_index[n] <= acknowledged[n][current_term[n]]

\* The ghost variable acknowledged covers every acknowledgement message.
AcknowledgementsAreKept ==
    \A n \in Server, t \in Term, i \in Index : <<n, t, i>> \in acknowledgement => i <= acknowledged[n][t]

\* Acknowledgements exist only in terms with a leader, and never come from a server still leading that term.
LeadersSendNoAcknowledgement ==
    \A n \in Server, t \in Term, i \in Index :
       <<n, t, i>> \in acknowledgement => elected[t] /\ ~(leader[n] /\ t = current_term[n])

\* A follower has acknowledged all entries up to the leader's match index for it.
MatchIndexWasAcknowledged ==
    \A n, p \in Server :
       leader[n] /\ 1 <= match_index[n][p] => match_index[n][p] <= acknowledged[p][current_term[n]]

\* A server that acknowledged an entry in the entry's own term still has it, unless a later leader lacks it.
ServersKeepAcknowledgedEntries ==
    \A n \in Server, t \in Term, i \in Index :
          1 <= i /\ i <= acknowledged[n][t] /\ leader_log[t][i].term = t /\ kept_until(t, i, current_term[n])
       => server_has(n, t, i)

\* If a server acknowledged an entry in the entry's own term and later voted for a candidate, the candidate has
\* the entry, unless a later leader lacks it.
CandidatesHaveTheEntriesOfTheirVoters ==
    \A n, c \in Server, t \in Term, i \in Index :
          /\ <<n, current_term[c], c>> \in vote
          /\ candidate[c]
          /\ t < current_term[c]
          /\ 1 <= i
          /\ i <= acknowledged[n][t]
          /\ leader_log[t][i].term = t
          /\ kept_until(t, i, current_term[c])
       => server_has(c, t, i)

\* If a server acknowledged an entry in the entry's own term and later helped elect a leader, that leader has
\* the entry, unless an intermediate leader lacks it.
LeadersHaveTheEntriesOfTheirVoters ==
    \A n \in Server, u, t \in Term, i \in Index :
          /\ elected[u]
          /\ n \in voters[u]
          /\ t < u
          /\ 1 <= i
          /\ i <= acknowledged[n][t]
          /\ leader_log[t][i].term = t
          /\ kept_before(t, i, u)
       => leader_has(u, t, i)

\* A leader directly commits only entries from its own term.
CommittedEntriesAreOfTheirTerm ==
    \A t \in Term, i \in Index :
       committed[t][i] => elected[t] /\ 1 <= i /\ i <= leader_last[t] /\ leader_log[t][i].term = t

\* Every member of the quorum that committed an entry has acknowledged it.
CommittersAcknowledged ==
    \A t \in Term, i \in Index, n \in Server :
       committed[t][i] /\ n \in committers[t][i] => i <= acknowledged[n][t]

\* A server has all entries up to its commit index, and a leader of its current or an earlier term committed
\* them.
CommitIndexRestsOnACommit ==
    \A n \in Server :
          1 <= commit_index[n]
       => /\ committed[commit_term[n]][commit_point[n]]
          /\ commit_index[n] <= commit_point[n]
          /\ commit_index[n] <= last_index[n]
          /\ commit_term[n] <= current_term[n]

\* Up to its commit index, a server has the entries of the leader that committed them.
CommittedEntriesAreTheLeaders ==
    \A n \in Server, j \in Index : 1 <= j /\ j <= commit_index[n] => log[n][j] = leader_log[commit_term[n]][j]

\* The entries up to a message's leaderCommit were committed in the message's term or earlier.
MessagesCommitIndexRestsOnACommit ==
    \A m \in Message :
          m \in append_sent /\ 1 <= append_commit[m]
       => /\ committed[append_commit_term[m]][append_commit_point[m]]
          /\ append_commit[m] <= append_commit_point[m]
          /\ append_commit_term[m] <= append_term[m]

\* All of a candidate's entries are from earlier terms.
CandidatesEntriesAreOlder ==
    \A n \in Server, i \in Index :
       candidate[n] /\ 1 <= i /\ i <= last_index[n] => log[n][i].term < current_term[n]

\* A leader's log consists of the older entries it had when elected, followed by entries from its own term.
LeadersStartWhereTheyWereElected ==
    \A t \in Term, i \in Index :
          elected[t] /\ 1 <= i /\ i <= leader_last[t]
       => \/ (i <= election_last[t] /\ leader_log[t][i].term < t)
          \/ (election_last[t] < i /\ leader_log[t][i].term = t)

\* An entry's changed_at is at most its index. If changed_at is 0, the entry has the initial configuration.
EntriesKnowTheLastChange ==
    \A t \in Term, i \in Index :
          1 <= i /\ i <= leader_last[t]
       => /\ 0 <= leader_log[t][i].changed_at
          /\ leader_log[t][i].changed_at <= i
          /\ (leader_log[t][i].changed_at = 0 => leader_log[t][i].configuration = FirstConfiguration)

\* The configuration stays the same between membership changes.
ConfigurationsStayBetweenChanges ==
    \A t \in Term, i, j \in Index :
          1 <= j /\ j <= i /\ i <= leader_last[t] /\ leader_log[t][i].changed_at <= j
       => /\ leader_log[t][j].changed_at = leader_log[t][i].changed_at
          /\ leader_log[t][j].configuration = leader_log[t][i].configuration

\* A server has applied only entries that it knows to be committed.
AppliedIsCommitted == \A n \in Server : 0 <= applied[n] /\ applied[n] <= commit_index[n]

\* In a candidate's or leader's log, at most one membership change does not count yet.
AtMostOneChangeIsPending ==
    \A n \in Server, j \in Index :
       (candidate[n] \/ leader[n]) /\ 1 <= j /\ j < last_change(n) => log[n][j].changed_at <= counted(n)

\* If a leader advanced its commit index itself, its commit_point equals that index.
LeadersRecordTheirCommitPoint ==
    \A n \in Server :
          leader[n] /\ 1 <= commit_index[n] /\ commit_term[n] = current_term[n]
       => commit_point[n] = commit_index[n]

\* A new configuration is one step from its leader's settled configuration. If changes count once appended, that
\* leader had already committed an entry from its term.
ConfigurationsChangeByOneStep ==
    \A t \in Term, i \in Index :
          is_own_change(t, i)
       => /\ 0 <= change_settled[t][i]
          /\ change_settled[t][i] < i
          /\ MayFollow(configuration_after(t, change_settled[t][i]), leader_log[t][i].configuration)
          /\ (WhenAppended => committed[t][change_settled[t][i]])

\* When a leader appended a membership change, all earlier changes in its log were settled.
EarlierChangesWereSettled ==
    \A t \in Term, i, j \in Index :
       is_own_change(t, i) /\ 1 <= j /\ j < i => leader_log[t][j].changed_at <= change_settled[t][i]

\* After appending a membership change, a leader commits only indexes above its settled index at that time.
ChangesComeBeforeLaterCommits ==
    \A t \in Term, i, j \in Index :
       committed[t][i] /\ is_own_change(t, j) /\ j <= commit_last[t][i] => change_settled[t][j] < i

\* A leader's commit index is at least the settled index at which it appended any membership change.
SettledIsCommitted ==
    \A n \in Server, i \in Index :
       leader[n] /\ is_own_change(current_term[n], i) => change_settled[current_term[n]][i] <= commit_index[n]

\* A leader was elected by a quorum of the configuration in effect on it. If changes count once applied, an
\* earlier leader had committed that configuration.
VotersAreAQuorum ==
    \A t \in Term :
          elected[t]
       => /\ 0 <= election_last[t]
          /\ election_last[t] <= leader_last[t]
          /\ 0 <= election_counted[t]
          /\ election_counted[t] <= election_last[t]
          /\ IsQuorum(voters[t], configuration_after(t, election_counted[t]))
          /\ (WhenAppended => election_counted[t] = election_last[t])
          /\    ~WhenAppended /\ 1 <= election_counted[t]
             => /\ committed[election_commit_term[t]][election_commit_point[t]]
                /\ election_commit_term[t] < t
                /\ election_counted[t] <= election_commit_point[t]
                /\ leader_log[election_commit_term[t]][election_counted[t]] = leader_log[t][election_counted[t]]

\* When a leader was elected, at most one membership change in its log did not count yet.
AtMostOneChangeWasPendingAtAnElection ==
    \A t \in Term, j \in Index :
          elected[t] /\ 1 <= j /\ j < change_before(t, election_last[t])
       => leader_log[t][j].changed_at <= election_counted[t]

\* An entry was committed by a quorum of the leader's configuration. If changes count once applied, that
\* configuration was committed earlier.
CommittersAreAQuorum ==
    \A t \in Term, i \in Index :
          committed[t][i]
       => /\ i <= commit_last[t][i]
          /\ commit_last[t][i] <= leader_last[t]
          /\ 0 <= commit_counted[t][i]
          /\ commit_counted[t][i] <= commit_last[t][i]
          /\ IsCommitQuorum(committers[t][i], configuration_after(t, commit_counted[t][i]))
          /\ (WhenAppended => commit_counted[t][i] = commit_last[t][i])
          /\    ~WhenAppended /\ 1 <= commit_counted[t][i]
             => /\ commit_counted[t][i] < i
                /\ committed[earlier_commit_term[t][i]][earlier_commit_point[t][i]]
                /\ earlier_commit_term[t][i] <= t
                /\ commit_counted[t][i] <= earlier_commit_point[t][i]
                /\ (earlier_commit_term[t][i] = t => earlier_commit_point[t][i] < i)
                /\ leader_log[earlier_commit_term[t][i]][commit_counted[t][i]] = leader_log[t][commit_counted[t][i]]

\* When a leader committed an entry, at most one membership change in its log did not count yet.
AtMostOneChangeWasPendingAtACommit ==
    \A t \in Term, i, j \in Index :
          committed[t][i] /\ 1 <= j /\ j < change_before(t, commit_last[t][i])
       => leader_log[t][j].changed_at <= commit_counted[t][i]

\* An entry announced as committed was committed in the announcer's term or earlier.
ReportedCommitsAreCommitted ==
    \A i \in Index, u, t \in Term :
          <<i, u, t>> \in told
       => /\ 1 <= i
          /\ committed[told_commit_term[i][u][t]][told_commit_point[i][u][t]]
          /\ i <= told_commit_point[i][u][t]
          /\ told_commit_term[i][u][t] <= t
          /\ leader_log[told_commit_term[i][u][t]][i].term = u

\* If a leader was elected before a read started, so were the leaders that created its last entry and committed
\* its applied entries.
ReadsRecordEarlierElections ==
    \A x \in Read, u \in Term :
          elected_then[x][u]
       => /\ elected[u]
          /\ (1 <= election_last[u] => elected_then[x][leader_log[u][election_last[u]].term])
          /\ (~WhenAppended /\ 1 <= election_counted[u] => elected_then[x][election_commit_term[u]])

\* An entry committed before a read started is still committed, by a leader that was elected before the read.
ReadsRecordEarlierCommits ==
    \A x \in Read, t \in Term, i \in Index : committed_then[x][t][i] => committed[t][i] /\ elected_then[x][t]

\* Only a read that has started has a read index.
IndexedReadsHaveStarted ==
    \A x \in Read, t \in Term, i \in Index : <<x, t, i>> \in read_index => x \in requested

\* Only a read that has started is confirmed or answered.
ConfirmedReadsHaveStarted ==
    \A x \in Read, i \in Index : <<x, i>> \in confirmed \/ <<x, i>> \in answered => x \in requested

\* A heartbeat response counts only for reads that have started.
AcknowledgedReadsHaveStarted ==
    \A v \in Server, t \in Term, x \in Read : <<v, t, x>> \in read_ack => x \in requested

\* A server that helped elect a leader before a read started cannot acknowledge that read in an earlier term.
VotersReportTheirTerm ==
    \A x \in Read, u \in Term, v \in Server, t \in Term :
       elected_then[x][u] /\ v \in voters[u] /\ <<v, t, x>> \in read_ack => u <= t

\* A leader's commit index is at least every index that it has committed in its term.
LeadersKnowTheirCommits ==
    \A n \in Server, t \in Term, i \in Index :
       leader[n] /\ committed[t][i] /\ t = current_term[n] => i <= commit_index[n]

\* A read index covers every index committed before the read, in the choosing leader's term or earlier.
ReadIndexCoversEarlierTerms ==
    \A x \in Read, u \in Term, j \in Index, t \in Term, i \in Index :
       <<x, u, j>> \in read_index /\ committed_then[x][t][i] /\ t <= u => i <= j

\* A read is confirmed and answered at an index that covers everything committed before the read.
ConfirmedIndexCoversAllTerms ==
    \A x \in Read, j \in Index, t \in Term, i \in Index :
       (<<x, j>> \in confirmed \/ <<x, j>> \in answered) /\ committed_then[x][t][i] => i <= j

\* Derived properties. These properties follow from the invariants, by induction on terms and indexes.

\* An entry that a leader committed is in the logs of all later leaders.
LaterLeadersHaveCommittedEntries ==
    \A t \in Term, i \in Index, u \in Term : committed[t][i] /\ elected[u] /\ t < u => leader_has(u, t, i)

\* The leader that committed an entry and all later leaders have that same entry at its index.
LeadersHaveTheSameEntry ==
    \A t \in Term, i \in Index, u \in Term :
       committed[t][i] /\ elected[u] /\ t <= u => i <= leader_last[u] /\ leader_log[u][i] = leader_log[t][i]

Safety ==
    /\ ElectionSafety
    /\ LogMatching
    /\ LeaderCompleteness
    /\ StateMachineSafety
    /\ LeaderHasCommittedEntries
    /\ CommitsAgree
    /\ LeadersHearNoOtherLeader
    /\ LinearizableReads

\* The inductive invariant.
Inv ==
    /\ ServerStatesAreWellFormed
    /\ TermRecordsAreWellFormed
    /\ VotesAreRemembered
    /\ OneVotePerTerm
    /\ CountedVotesWereGiven
    /\ QuorumVotedForTheWinner
    /\ WinnersStopCampaigning
    /\ LeadersWereElected
    /\ RequestsShowTheLog
    /\ EntriesComeFromLeaders
    /\ LogsArePrefixesOfLeadersLogs
    /\ LeadersEntriesComeFromLeaders
    /\ LeadersLogsArePrefixesOfLeadersLogs
    /\ RecordedLogHasTheLeadersLength
    /\ RecordedLogHasTheLeadersEntries
    /\ MessagesComeFromLeaders
    /\ MessagesCarryTheLeadersEntries
    /\ AcknowledgedEntriesExist
    /\ LeaderAcknowledgesItself
    /\ AcknowledgementsAreKept
    /\ LeadersSendNoAcknowledgement
    /\ MatchIndexWasAcknowledged
    /\ ServersKeepAcknowledgedEntries
    /\ CandidatesHaveTheEntriesOfTheirVoters
    /\ LeadersHaveTheEntriesOfTheirVoters
    /\ CommittedEntriesAreOfTheirTerm
    /\ CommittersAcknowledged
    /\ CommitIndexRestsOnACommit
    /\ CommittedEntriesAreTheLeaders
    /\ MessagesCommitIndexRestsOnACommit
    /\ CandidatesEntriesAreOlder
    /\ LeadersStartWhereTheyWereElected
    /\ EntriesKnowTheLastChange
    /\ ConfigurationsStayBetweenChanges
    /\ AppliedIsCommitted
    /\ AtMostOneChangeIsPending
    /\ LeadersRecordTheirCommitPoint
    /\ ConfigurationsChangeByOneStep
    /\ EarlierChangesWereSettled
    /\ ChangesComeBeforeLaterCommits
    /\ SettledIsCommitted
    /\ VotersAreAQuorum
    /\ AtMostOneChangeWasPendingAtAnElection
    /\ CommittersAreAQuorum
    /\ AtMostOneChangeWasPendingAtACommit
    /\ ReportedCommitsAreCommitted
    /\ ReadsRecordEarlierElections
    /\ ReadsRecordEarlierCommits
    /\ IndexedReadsHaveStarted
    /\ ConfirmedReadsHaveStarted
    /\ AcknowledgedReadsHaveStarted
    /\ VotersReportTheirTerm
    /\ LeadersKnowTheirCommits
    /\ ReadIndexCoversEarlierTerms
    /\ ConfirmedIndexCoversAllTerms

\* For TLC: it explores no successors of states beyond these bounds.
WithinBounds ==
    /\ \A n \in Server : current_term[n] <= MaxTerm
    /\ \A n \in Server : last_index[n] <= MaxIndex
    /\ \A n \in Server : commit_index[n] <= MaxIndex
    /\ \A n \in Server : applied[n] <= MaxIndex
    /\ \A n, p \in Server : match_index[n][p] <= MaxIndex

\* Without this constraint, small models take TLC hours, too.
WithoutHints ==
    /\ pre_vote_request = {}
    /\ pre_vote = {}
    /\ told = {}

================================================================================================================
