"""Abstract Raft: the steps that a cluster can take (Raft paper, section 5 and Figure 2; thesis, chapter 4).

The actions cover elections, log replication, commitment, reads, membership changes and crashes, for any number of
servers, terms and entries. The network may lose, duplicate and reorder messages. Index 0 means "before the first
entry", and term 0 "before any election".

Choices that affect only performance are left open: when a server times out, which entries a leader sends, and how it
finds where a follower's log diverges. There is therefore no nextIndex. Refusing a vote is always allowed, so it needs
no action.

Snapshots (section 7) need no extra state, because logs are never compacted here: InstallSnapshot is an AppendEntries
that carries all entries up to a committed index. A server that restarts from a snapshot knows that those entries are
committed. Leadership transfer is a well-timed Timeout, a learner is a server that is not a voter, and a joining server
starts with an empty log.

Every action is durable immediately, with one exception: a leader may replicate uncommitted entries while it is still
writing them (LoseEntries). Losing a disk is outside Raft's assumptions.

Each guard is named after the step that it forbids, such as vote-twice.

On a first reading, treat `configuration(n)` as all servers, and skip ChangeConfiguration. Implementations differ in
when a membership change *counts* (takes effect) on a server: when the entry is appended (thesis), or when it is applied
(etcd). `when_appended` selects the rule, and the proof covers both.
"""

from collections.abc import Callable

from raftspec import properties
from raftspec.logic import *

SERVER = Sort("Server")
QUORUM = Sort("Quorum")
ENTRY = Sort("Entry")
MESSAGE = Sort("Message")
TERM = Sort("Term", is_number=True)
INDEX = Sort("Index", is_number=True)
CONFIGURATION = Sort("Configuration")
READ = Sort("Read")

n, p, c, d, v = (Variable(name, SERVER) for name in "npcdv")
q, r = (Variable(name, QUORUM) for name in "qr")
e = Variable("e", ENTRY)
m = Variable("m", MESSAGE)
x = Variable("x", READ)
t, u, w = (Variable(name, TERM) for name in "tuw")
i, j, k = (Variable(name, INDEX) for name in "ijk")
g, h = (Variable(name, CONFIGURATION) for name in "gh")
prev, last, commit = (Variable(name, INDEX) for name in ("prev", "last", "commit"))


def of_kind(kind: FunctionKind) -> Callable[..., Function]:
    """Return a constructor for functions of the given kind. Boolean state functions start out false."""

    def function(
        name: str, arguments: tuple[Sort, ...], result: Sort, meaning: str, initially: int | None = None
    ) -> Function:
        is_false = result == BOOLEAN and kind is not FunctionKind.CONSTANT
        return Function(name, arguments, result, kind, meaning, False if is_false else initially)

    return function


constant, persistent, volatile, message, ghost = map(
    of_kind,
    (FunctionKind.CONSTANT, FunctionKind.PERSISTENT, FunctionKind.VOLATILE, FunctionKind.MESSAGE, FunctionKind.GHOST),
)

# Constants

member = constant("member", (SERVER, QUORUM), BOOLEAN, "Server n belongs to quorum q.")
common = constant("common", (QUORUM, QUORUM), SERVER, "A server that belongs to both quorums.")
term_of = constant("term_of", (ENTRY,), TERM, "The term in which entry e was created.")
is_voter = constant("is_voter", (SERVER, CONFIGURATION), BOOLEAN, "Server n is a voter in configuration g.")
is_quorum = constant(
    "is_quorum",
    (QUORUM, CONFIGURATION),
    BOOLEAN,
    "Quorum q can elect a leader in configuration g. Usually q is a majority of the voters, or in joint consensus of "
    "both voter sets.",
)
is_commit_quorum = constant(
    "is_commit_quorum",
    (QUORUM, CONFIGURATION),
    BOOLEAN,
    "Quorum q can commit entries and confirm reads in configuration g. This differs from is_quorum only with flexible "
    "quorums.",
)
may_follow = constant(
    "may_follow",
    (CONFIGURATION, CONFIGURATION),
    BOOLEAN,
    "Configuration g may be followed by h: at most one voter changes, or joint consensus begins or ends.",
)
first_configuration = constant("first_configuration", (), CONFIGURATION, "The initial configuration.")
configuration_of = constant("configuration_of", (ENTRY,), CONFIGURATION, "The latest configuration as of entry e.")
changed_at = constant("changed_at", (ENTRY,), INDEX, "The index of the latest membership change as of entry e, or 0.")
when_appended = constant(
    "when_appended", (), BOOLEAN, "True if membership changes count once appended; false if once applied."
)

# The state of each server (Figure 2, State)

current_term = persistent("current_term", (SERVER,), TERM, "The latest term that server n has seen.", 0)
voted = persistent("voted", (SERVER,), BOOLEAN, "Server n has voted in its current term.")
voted_for = persistent("voted_for", (SERVER,), SERVER, "The candidate that server n voted for, if any.")
last_index = persistent("last_index", (SERVER,), INDEX, "The index of server n's last log entry.", 0)
log = persistent("log", (SERVER, INDEX), ENTRY, "Server n's entry at index i, from 1 to last_index.")
candidate = volatile("candidate", (SERVER,), BOOLEAN, "Server n is a candidate.")
leader = volatile("leader", (SERVER,), BOOLEAN, "Server n is a leader. Followers are neither candidates nor leaders.")
commit_index = volatile("commit_index", (SERVER,), INDEX, "The highest index that server n knows to be committed.", 0)
applied = volatile("applied", (SERVER,), INDEX, "lastApplied: the highest index that server n has applied.", 0)
votes_granted = volatile("votes_granted", (SERVER, SERVER), BOOLEAN, "Candidate n has received server p's vote.")
match_index = volatile(
    "match_index",
    (SERVER, SERVER),
    INDEX,
    "The index up to which leader n knows that server p's log matches its own.",
    0,
)

# All messages sent so far. Each may be handled any number of times, in any order, or never, which models the network.

reached = message("reached", (TERM,), BOOLEAN, "A server has started an election in term t.")
pre_vote_request = message(
    "pre_vote_request",
    (SERVER, TERM, INDEX, TERM),
    BOOLEAN,
    "Server c requests pre-votes for term t; its final entry has index i and term u.",
)
pre_vote = message("pre_vote", (SERVER, TERM, SERVER), BOOLEAN, "Server v would vote for c in term t.")

request_vote = message(
    "request_vote",
    (SERVER, TERM, INDEX, TERM),
    BOOLEAN,
    "Candidate c requests votes in term t; its final entry has index i and term u.",
)
vote = message("vote", (SERVER, TERM, SERVER), BOOLEAN, "Server v voted for c in term t.")
append_sent = message("append_sent", (MESSAGE,), BOOLEAN, "AppendEntries m was sent.")
append_term = message("append_term", (MESSAGE,), TERM, "The term of message m.")
append_leader = message("append_leader", (MESSAGE,), SERVER, "The leader that sent message m.")
append_prev = message("append_prev", (MESSAGE,), INDEX, "The prevLogIndex of message m.")
append_prev_term = message("append_prev_term", (MESSAGE,), TERM, "The prevLogTerm of message m.")
append_last = message(
    "append_last", (MESSAGE,), INDEX, "The index of message m's last entry; prevLogIndex for a heartbeat."
)
append_entry = message(
    "append_entry", (MESSAGE, INDEX), ENTRY, "Message m's entry at index i, from prevLogIndex + 1 to append_last."
)
append_commit = message("append_commit", (MESSAGE,), INDEX, "The leaderCommit of message m.")
acknowledgement = message(
    "acknowledgement",
    (SERVER, TERM, INDEX),
    BOOLEAN,
    "Server p told term t's leader that their logs match up to index i.",
)
told = message(
    "told",
    (INDEX, TERM, TERM),
    BOOLEAN,
    "The entry with index i and term u was announced as committed by a server in term t.",
)
requested = message("requested", (READ,), BOOLEAN, "A client has started read x.")
read_index = message(
    "read_index", (READ, TERM, INDEX), BOOLEAN, "The read index that term t's leader chose for read x is at most i."
)
read_ack = message("read_ack", (SERVER, TERM, READ), BOOLEAN, "Server p was in term t after read x had started.")
confirmed = message("confirmed", (READ, INDEX), BOOLEAN, "Read x may be answered once index i is applied.")
answered = message("answered", (READ, INDEX), BOOLEAN, "Read x was answered from the state as of index i.")

# Ghost variables record history for the proof. The protocol itself never reads them.

elected = ghost("elected", (TERM,), BOOLEAN, "An election was won in term t.")
leader_of = ghost("leader_of", (TERM,), SERVER, "The leader elected in term t.")
voters = ghost("voters", (TERM,), QUORUM, "The quorum that elected term t's leader.")
leader_last = ghost("leader_last", (TERM,), INDEX, "The last log index of term t's leader while in office.", 0)
leader_log = ghost("leader_log", (TERM, INDEX), ENTRY, "The entry that term t's leader had at index i.")
acknowledged = ghost(
    "acknowledged",
    (SERVER, TERM),
    INDEX,
    "The highest index that server n acknowledged to term t's leader.",
    0,
)
committed = ghost("committed", (TERM, INDEX), BOOLEAN, "Term t's leader advanced its commit_index to i.")
committers = ghost("committers", (TERM, INDEX), QUORUM, "The quorum with which term t's leader committed index i.")
commit_term = ghost(
    "commit_term", (SERVER,), TERM, "The term whose leader committed server n's entries up to commit_index."
)
commit_point = ghost("commit_point", (SERVER,), INDEX, "The index that the leader of commit_term[n] had committed.")
append_commit_term = ghost("append_commit_term", (MESSAGE,), TERM, "The commit_term of message m's sender.")
append_commit_point = ghost("append_commit_point", (MESSAGE,), INDEX, "The commit_point of message m's sender.")
told_commit_term = ghost(
    "told_commit_term", (INDEX, TERM, TERM), TERM, "The commit_term of the server that announced told[i, u, t]."
)
told_commit_point = ghost(
    "told_commit_point", (INDEX, TERM, TERM), INDEX, "The commit_point of the server that announced told[i, u, t]."
)
elected_then = ghost("elected_then", (READ, TERM), BOOLEAN, "Term t's leader was elected before read x started.")
committed_then = ghost(
    "committed_then", (READ, TERM, INDEX), BOOLEAN, "Term t's leader committed index i before read x started."
)

# Ghost variables for membership changes. They record which configuration was in effect when the leader of term t was
# elected, committed index i, or appended a change at index i.

election_last = ghost("election_last", (TERM,), INDEX, "The last_index of term t's leader when elected.", 0)
election_counted = ghost(
    "election_counted", (TERM,), INDEX, "The index up to which changes counted on term t's leader when elected.", 0
)
election_commit_term = ghost("election_commit_term", (TERM,), TERM, "The commit_term of term t's leader when elected.")
election_commit_point = ghost(
    "election_commit_point", (TERM,), INDEX, "The commit_point of term t's leader when elected."
)
commit_last = ghost("commit_last", (TERM, INDEX), INDEX, "The last_index of term t's leader when it committed i.", 0)
commit_counted = ghost(
    "commit_counted",
    (TERM, INDEX),
    INDEX,
    "The index up to which changes counted on term t's leader when it committed i.",
    0,
)
earlier_commit_term = ghost(
    "earlier_commit_term", (TERM, INDEX), TERM, "The commit_term of term t's leader before it committed i."
)
earlier_commit_point = ghost(
    "earlier_commit_point", (TERM, INDEX), INDEX, "The commit_point of term t's leader before it committed i."
)
change_settled = ghost(
    "change_settled", (TERM, INDEX), INDEX, "The settled index of term t's leader when it appended the change at i.", 0
)

# Definitions

last_term = Definition(
    "last_term",
    (n,),
    if_else(last_index[n] == 0, 0, term_of[log[n, last_index[n]]]),
    "The term of server n's last entry.",
)
term_at = Definition(
    "term_at", (n, i), if_else(i == 0, 0, term_of[log[n, i]]), "The term of server n's entry at index i."
)
is_up_to_date = Definition(
    "is_up_to_date",
    (n, i, u),
    any_of(u > last_term(n), all_of(u == last_term(n), i >= last_index[n])),
    "A log ending with index i and term u is at least as up to date as server n's.",
)
greater = Definition("greater", (i, j), if_else(i >= j, i, j), "The greater of two indexes.")
lesser = Definition("lesser", (i, j), if_else(i <= j, i, j), "The lesser of two indexes.")
configuration_at = Definition(
    "configuration_at",
    (n, i),
    if_else(i == 0, first_configuration[()], configuration_of[log[n, i]]),
    "The configuration at index i of server n's log.",
)
counted = Definition(
    "counted",
    (n,),
    if_else(when_appended[()], last_index[n], applied[n]),
    "The index up to which membership changes count on server n.",
)
configuration = Definition(
    "configuration", (n,), configuration_at(n, counted(n)), "The configuration in effect on server n."
)
last_change = Definition(
    "last_change",
    (n,),
    if_else(last_index[n] == 0, 0, changed_at[log[n, last_index[n]]]),
    "The index of the last membership change in server n's log.",
)

# Elections (sections 5.2 and 5.4.1)

TIMEOUT = Action(
    "Timeout",
    "A server times out and starts an election: it increments its term and votes for itself.",
    "section 5.2",
    (n,),
    guards=(
        Guard("it does not lead", ~leader[n], name="time-out-while-leading"),
        Guard("it is a voter", any_of(when_appended[()], is_voter[n, configuration(n)]), name="campaign-as-learner"),
        Guard(
            "its log has at most one change that is not yet in effect",
            for_all([j], implies(all_of(j >= 1, j < last_change(n)), changed_at[log[n, j]] <= counted(n)), [log[n, j]]),
            name="campaign-two-changes-behind",
        ),
    ),
    update=(
        reached[current_term[n] + 1].becomes(TRUE),
        current_term[n].becomes(current_term[n] + 1),
        candidate[n].becomes(TRUE),
        voted[n].becomes(TRUE),
        voted_for[n].becomes(n),
        votes_granted[n, p].becomes(p == n),
        vote[n, current_term[n] + 1, n].becomes(TRUE),
    ),
)
REQUEST_VOTE = Action(
    "RequestVote",
    "A candidate requests votes, sending the index and term of its last entry.",
    "section 5.2",
    (n,),
    guards=(Guard("it is a candidate", candidate[n], name="ask-for-votes-as-follower"),),
    update=(request_vote[n, current_term[n], last_index[n], last_term(n)].becomes(TRUE),),
)
UPDATE_TERM = Action(
    "UpdateTerm",
    "A server that sees a newer term adopts it, becomes a follower, and clears its vote.",
    "section 5.1; Figure 2, All Servers",
    (n, t),
    guards=(
        Guard("the term is newer", t > current_term[n], name="term-goes-back"),
        Guard("some server has started an election in that term", reached[t], name="skip-terms"),
    ),
    update=(
        current_term[n].becomes(t),
        candidate[n].becomes(FALSE),
        leader[n].becomes(FALSE),
        voted[n].becomes(FALSE),
    ),
)
HANDLE_REQUEST_VOTE = Action(
    "HandleRequestVote",
    "A server votes for at most one candidate per term, and only if the candidate's log is at least as up to date as "
    "its own.",
    "section 5.2 and 5.4.1; Figure 2, RequestVote",
    (n, c, i, u),
    guards=(
        Guard(
            "the request is for the server's current term",
            request_vote[c, current_term[n], i, u],
            name="vote-in-another-term",
        ),
        Guard(
            "the candidate's log is at least as up to date as the server's",
            is_up_to_date(n, i, u),
            name="no-up-to-date-check",
        ),
        Guard(
            "the server has not voted for another candidate", any_of(~voted[n], voted_for[n] == c), name="vote-twice"
        ),
    ),
    update=(
        voted[n].becomes(TRUE),
        voted_for[n].becomes(c),
        vote[n, current_term[n], c].becomes(TRUE),
    ),
)
HANDLE_VOTE = Action(
    "HandleVote",
    "A candidate counts a vote cast in its current term.",
    "section 5.2",
    (n, v, t),
    guards=(
        Guard("the vote is for this server", vote[v, t, n], name="count-votes-nobody-gave"),
        Guard("the vote was cast in the server's current term", t == current_term[n], name="count-stale-votes"),
        Guard("the server is a candidate", candidate[n], name="count-votes-late"),
    ),
    update=(votes_granted[n, v].becomes(TRUE),),
)
BECOME_LEADER = Action(
    "BecomeLeader",
    "A candidate with the votes of a quorum becomes the leader of its term.",
    "section 5.2",
    (n, q),
    guards=(
        Guard("it is a candidate", candidate[n], name="lead-without-candidacy"),
        Guard(
            "every server of a quorum has voted for it",
            for_all([p], implies(member[p, q], votes_granted[n, p]), [member[p, q]]),
            name="lead-without-the-votes",
        ),
        Guard("a quorum of its configuration agrees", is_quorum[q, configuration(n)], name="lead-without-a-quorum"),
    ),
    update=(
        candidate[n].becomes(FALSE),
        leader[n].becomes(TRUE),
        match_index[n, p].becomes(if_else(p == n, last_index[n], 0)),
        elected[current_term[n]].becomes(TRUE),
        leader_of[current_term[n]].becomes(n),
        voters[current_term[n]].becomes(q),
        leader_last[current_term[n]].becomes(last_index[n]),
        leader_log[current_term[n], i].becomes(log[n, i]),
        acknowledged[n, current_term[n]].becomes(last_index[n]),
        election_last[current_term[n]].becomes(last_index[n]),
        election_counted[current_term[n]].becomes(counted(n)),
        election_commit_term[current_term[n]].becomes(commit_term[n]),
        election_commit_point[current_term[n]].becomes(commit_point[n]),
    ),
)
STEP_ASIDE = Action(
    "StepAside",
    "A candidate that cannot win, or a leader that cannot reach a quorum, becomes a follower in the same term.",
    "section 5.2; thesis, section 6.2",
    (n,),
    guards=(Guard("it is a candidate or leads", any_of(candidate[n], leader[n]), name="step-aside-again"),),
    update=(candidate[n].becomes(FALSE), leader[n].becomes(FALSE)),
)

# PreVote: before an election, a server may ask whether it would win. These actions change no server's state.

REQUEST_PRE_VOTE = Action(
    "RequestPreVote",
    "A server asks who would vote for it in a later term.",
    "thesis, section 9.6",
    (n, t),
    guards=(
        Guard("it does not lead", ~leader[n], name="pre-vote-as-leader"),
        Guard("the term is later", t > current_term[n], name="pre-vote-for-an-old-term"),
    ),
    update=(pre_vote_request[n, t, last_index[n], last_term(n)].becomes(TRUE),),
)
HANDLE_REQUEST_PRE_VOTE = Action(
    "HandleRequestPreVote",
    "A server grants a pre-vote to any server whose log is at least as up to date as its own.",
    "thesis, section 9.6",
    (n, c, t, i, u),
    guards=(
        Guard("the server asks", pre_vote_request[c, t, i, u], name="grant-pre-vote-unasked"),
        Guard("the term is not older than the server's", t >= current_term[n], name="grant-pre-vote-for-an-old-term"),
        Guard(
            "the log is at least as up to date as the server's",
            is_up_to_date(n, i, u),
            name="grant-pre-vote-to-any-log",
        ),
    ),
    update=(pre_vote[n, t, c].becomes(TRUE),),
)

# Log replication (section 5.3)

APPEND = (
    last_index[n].becomes(last_index[n] + 1),
    log[n, last_index[n] + 1].becomes(e),
    leader_last[current_term[n]].becomes(last_index[n] + 1),
    leader_log[current_term[n], last_index[n] + 1].becomes(e),
    acknowledged[n, current_term[n]].becomes(last_index[n] + 1),
)
CLIENT_REQUEST = Action(
    "ClientRequest",
    "A leader appends a client's command or a no-op to its log.",
    "section 5.3; Figure 2, Leaders",
    (n, e),
    guards=(
        Guard("it leads", leader[n], name="append-as-follower"),
        Guard("the entry is from the current term", term_of[e] == current_term[n], name="append-of-any-term"),
        Guard(
            "the configuration stays",
            all_of(configuration_of[e] == configuration_at(n, last_index[n]), changed_at[e] == last_change(n)),
            name="change-as-a-command",
        ),
    ),
    update=APPEND,
)
APPEND_ENTRIES = Action(
    "AppendEntries",
    "A leader sends any range of its log, and a commit index. An empty range is a heartbeat.",
    "section 5.3",
    (n, m, prev, last, commit),
    guards=(
        Guard("it leads", leader[n], name="append-entries-from-anyone"),
        Guard("the message is a new one", ~append_sent[m], name="send-a-message-anew"),
        Guard(
            "the entries are a part of its log",
            all_of(prev >= 0, prev <= last, last <= last_index[n]),
            name="send-more-than-the-log",
        ),
        Guard(
            "the index is at most its commit index",
            all_of(commit >= 0, commit <= commit_index[n]),
            name="claim-more-as-committed",
        ),
    ),
    update=(
        append_sent[m].becomes(TRUE),
        append_term[m].becomes(current_term[n]),
        append_leader[m].becomes(n),
        append_prev[m].becomes(prev),
        append_prev_term[m].becomes(term_at(n, prev)),
        append_last[m].becomes(last),
        append_entry[m, i].becomes(log[n, i], where=all_of(prev < i, i <= last)),
        append_commit[m].becomes(commit),
        append_commit_term[m].becomes(commit_term[n]),
        append_commit_point[m].becomes(commit_point[n]),
    ),
)
STEP_DOWN = Action(
    "StepDown",
    "A candidate that receives AppendEntries from the leader of its term becomes a follower, and keeps its vote.",
    "section 5.2; Figure 2, Candidates",
    (n, m),
    guards=(
        Guard("AppendEntries was sent", append_sent[m], name="step-down-at-will"),
        Guard(
            "the message is from the server's current term",
            append_term[m] == current_term[n],
            name="step-down-for-any-leader",
        ),
        Guard("the server is a candidate", candidate[n], name="step-down-again"),
    ),
    update=(candidate[n].becomes(FALSE),),
)
writes = Definition("writes", (m, k), k <= append_last[m], "Message m has an entry at index k.")
new_commit = Definition(
    "new_commit",
    (m,),
    lesser(append_commit[m], append_last[m]),
    "Message m's leaderCommit, capped at the index of its last entry.",
)
HANDLE_APPEND_ENTRIES = Action(
    "HandleAppendEntries",
    "A follower that passes the consistency check deletes conflicting entries and appends missing ones. Index k is the "
    "first conflicting or missing entry, or else the index after the message's last entry.",
    "section 5.3; Figure 2, AppendEntries",
    (n, m, k),
    guards=(
        Guard("AppendEntries was sent", append_sent[m], name="append-what-nobody-sent"),
        Guard(
            "the message is from the server's current term",
            append_term[m] == current_term[n],
            name="append-from-another-term",
        ),
        Guard("the server is a follower", all_of(~leader[n], ~candidate[n]), name="append-as-candidate"),
        Guard(
            "its log has the entry before the new ones",
            any_of(
                append_prev[m] == 0,
                all_of(append_prev[m] <= last_index[n], term_of[log[n, append_prev[m]]] == append_prev_term[m]),
            ),
            name="no-previous-entry-check",
        ),
        Guard(
            "k is one of the new indexes, or the next",
            all_of(append_prev[m] < k, k <= append_last[m] + 1),
            name="write-from-anywhere",
        ),
        Guard(
            "before k the log has the message's entries",
            for_all(
                [j],
                implies(
                    all_of(append_prev[m] < j, j < k),
                    all_of(j <= last_index[n], term_of[log[n, j]] == term_of[append_entry[m, j]]),
                ),
                [append_entry[m, j]],
                [log[n, j]],
            ),
            name="skip-conflicts",
        ),
        Guard(
            "at k the message or the log ends, or their terms differ",
            any_of(
                k == append_last[m] + 1,
                k > last_index[n],
                ~(term_of[log[n, k]] == term_of[append_entry[m, k]]),
            ),
            name="truncate-without-conflict",
        ),
    ),
    update=(
        last_index[n].becomes(if_else(writes(m, k), append_last[m], last_index[n])),
        log[n, j].becomes(append_entry[m, j], where=all_of(writes(m, k), k <= j, j <= append_last[m])),
        commit_index[n].becomes(greater(commit_index[n], new_commit(m))),
        acknowledgement[n, current_term[n], append_last[m]].becomes(TRUE),
        commit_term[n].becomes(if_else(new_commit(m) > commit_index[n], append_commit_term[m], commit_term[n])),
        commit_point[n].becomes(if_else(new_commit(m) > commit_index[n], append_commit_point[m], commit_point[n])),
        acknowledged[n, current_term[n]].becomes(greater(acknowledged[n, current_term[n]], append_last[m])),
    ),
)
REFUSE_APPEND_ENTRIES = Action(
    "RefuseAppendEntries",
    "A follower that fails the consistency check rejects the message. It may delete a conflicting entry at "
    "prevLogIndex and all later entries; i is its new last index.",
    "section 5.3; Figure 2, AppendEntries",
    (n, m, i),
    guards=(
        Guard("AppendEntries was sent", append_sent[m], name="refuse-what-nobody-sent"),
        Guard("the sender leads the server's term", append_term[m] == current_term[n], name="refuse-stale-leaders"),
        Guard("the server is a follower", all_of(~leader[n], ~candidate[n]), name="refuse-as-candidate"),
        Guard(
            "its log lacks the entry before the new ones",
            all_of(
                append_prev[m] >= 1,
                any_of(append_prev[m] > last_index[n], ~(term_of[log[n, append_prev[m]]] == append_prev_term[m])),
            ),
            name="refuse-what-matches",
        ),
        Guard(
            "it deletes only the conflicting suffix, if anything",
            any_of(i == last_index[n], all_of(append_prev[m] <= last_index[n], i + 1 == append_prev[m])),
            name="refuse-and-delete-more",
        ),
    ),
    update=(last_index[n].becomes(i),),
)
ACKNOWLEDGE_COMMITTED = Action(
    "AcknowledgeCommitted",
    "A follower may answer a stale message by acknowledging entries it knows are committed, because the leader must "
    "have them too.",
    "section 5.4",
    (n, m, i),
    guards=(
        Guard("AppendEntries was sent", append_sent[m], name="acknowledge-unasked"),
        Guard(
            "the sender leads the server's term", append_term[m] == current_term[n], name="acknowledge-to-stale-leaders"
        ),
        Guard("the server is a follower", all_of(~leader[n], ~candidate[n]), name="acknowledge-committed-as-candidate"),
        Guard(
            "it knows that those entries are committed",
            all_of(i >= 0, i <= commit_index[n]),
            name="acknowledge-what-is-not-committed",
        ),
    ),
    update=(
        acknowledgement[n, current_term[n], i].becomes(TRUE),
        acknowledged[n, current_term[n]].becomes(greater(acknowledged[n, current_term[n]], i)),
    ),
)
HANDLE_ACKNOWLEDGEMENT = Action(
    "HandleAcknowledgement",
    "A leader advances the match index of a follower that has acknowledged entries.",
    "section 5.3; Figure 2, Leaders",
    (n, p, i, u),
    guards=(
        Guard("it leads", leader[n], name="count-acknowledgements-late"),
        Guard(
            "the follower has acknowledged this index",
            acknowledgement[p, u, i],
            name="count-acknowledgements-nobody-sent",
        ),
        Guard(
            "the acknowledgement is from the leader's current term",
            u == current_term[n],
            name="count-stale-acknowledgements",
        ),
        Guard("the match index advances", i > match_index[n, p], name="match-index-goes-back"),
    ),
    update=(match_index[n, p].becomes(i),),
)
ADVANCE_COMMIT_INDEX = Action(
    "AdvanceCommitIndex",
    "A leader commits an entry from its own term that a quorum stores, and with it all earlier entries.",
    "section 5.3 and 5.4.2; Figure 2, Leaders",
    (n, i, q),
    guards=(
        Guard("it leads", leader[n], name="commit-as-follower"),
        Guard("the commit index advances", i > commit_index[n], name="commit-index-goes-back"),
        Guard("the leader has the entry", i <= last_index[n], name="commit-what-is-not-there"),
        Guard(
            "the entry is from the leader's current term",
            term_of[log[n, i]] == current_term[n],
            name="commit-of-old-terms",
        ),
        Guard(
            "every server of a quorum has it",
            for_all([p], implies(member[p, q], any_of(p == n, match_index[n, p] >= i)), [member[p, q]]),
            name="commit-without-acknowledgements",
        ),
        Guard(
            "a quorum of its configuration agrees",
            is_commit_quorum[q, configuration(n)],
            name="commit-without-a-quorum",
        ),
    ),
    update=(
        commit_index[n].becomes(i),
        commit_term[n].becomes(current_term[n]),
        commit_point[n].becomes(i),
        committed[current_term[n], i].becomes(TRUE),
        committers[current_term[n], i].becomes(q),
        commit_last[current_term[n], i].becomes(last_index[n]),
        commit_counted[current_term[n], i].becomes(counted(n)),
        earlier_commit_term[current_term[n], i].becomes(commit_term[n]),
        earlier_commit_point[current_term[n], i].becomes(commit_point[n]),
    ),
)
APPLY = Action(
    "Apply",
    "A server applies entries that it knows to be committed.",
    "section 5.3; Figure 2, All Servers",
    (n, i),
    guards=(
        Guard("it has not applied them", applied[n] < i, name="applied-goes-back"),
        Guard("it knows them to be committed", i <= commit_index[n], name="apply-what-is-not-committed"),
    ),
    update=(applied[n].becomes(i),),
)
TELL_COMMITTED = Action(
    "TellCommitted",
    "A server announces the index and term of a committed entry, for example in a heartbeat or vote.",
    "etcd/raft, where heartbeats carry a commit index only; raft-rs, where votes do",
    (n, i),
    guards=(
        Guard(
            "it knows that the entry is committed",
            all_of(i >= 1, i <= commit_index[n]),
            name="tell-what-is-not-committed",
        ),
    ),
    update=(
        told[i, term_of[log[n, i]], current_term[n]].becomes(TRUE),
        told_commit_term[i, term_of[log[n, i]], current_term[n]].becomes(commit_term[n]),
        told_commit_point[i, term_of[log[n, i]], current_term[n]].becomes(commit_point[n]),
    ),
)
LEARN_COMMITTED = Action(
    "LearnCommitted",
    "A server learns that one of its entries is committed. It must ignore announcements from later terms, because the "
    "leader of an intermediate term could still make it delete the entry.",
    "section 5.3, Log Matching: it has all that were committed with the entry",
    (n, i, u, t),
    guards=(
        Guard("a server has announced the commit", told[i, u, t], name="learn-what-nobody-told"),
        Guard("the announcement is not from a later term", t <= current_term[n], name="learn-from-a-later-term"),
        Guard("this server does not lead", ~leader[n], name="learn-while-leading"),
        Guard("the commit index advances", i > commit_index[n], name="learn-less"),
        Guard("it has the entry", all_of(i <= last_index[n], term_of[log[n, i]] == u), name="learn-without-the-entry"),
    ),
    update=(
        commit_index[n].becomes(i),
        commit_term[n].becomes(told_commit_term[i, u, t]),
        commit_point[n].becomes(told_commit_point[i, u, t]),
    ),
)

# Linearizable reads without log entries: ReadIndex (thesis, section 6.4)

START_READ = Action(
    "StartRead",
    "A client starts a read. The server must never reuse the request id, even after a restart.",
    "thesis, section 6.4",
    (n, x),
    guards=(Guard("the read is a new one", ~requested[x], name="reuse-a-request-id"),),
    update=(
        requested[x].becomes(TRUE),
        elected_then[x, t].becomes(elected[t]),
        committed_then[x, t, i].becomes(committed[t, i]),
    ),
)
CHOOSE_READ_INDEX = Action(
    "ChooseReadIndex",
    "A leader chooses the index that must be applied before a read is answered. The entry there must be from its own "
    "term, so that it follows everything that earlier leaders committed.",
    "thesis, section 6.4, steps 1 and 2",
    (n, x, i),
    guards=(
        Guard("it leads", leader[n], name="choose-as-follower"),
        Guard("the read has started", requested[x], name="choose-before-the-read"),
        Guard("the index is at least its commit index", i >= commit_index[n], name="choose-below-the-commit-index"),
        Guard(
            "the entry at that index is from the current term",
            all_of(i >= 1, i <= last_index[n], term_of[log[n, i]] == current_term[n]),
            name="choose-before-an-own-entry",
        ),
    ),
    update=(read_index[x, current_term[n], j].becomes(TRUE, where=j >= i),),
)
ACKNOWLEDGE_READS = Action(
    "AcknowledgeReads",
    "A server answers a heartbeat, which confirms its term for all reads started so far.",
    "thesis, section 6.4, step 3",
    (n,),
    guards=(),
    update=(read_ack[n, current_term[n], x].becomes(TRUE, where=requested[x]),),
)
CONFIRM_READ = Action(
    "ConfirmRead",
    "A leader confirms a read index, because a quorum was still in its term after the read started.",
    "thesis, section 6.4, step 3",
    (n, x, k, q),
    guards=(
        Guard("it leads", leader[n], name="confirm-as-follower"),
        Guard("it has chosen this index", read_index[x, current_term[n], k], name="confirm-any-index"),
        Guard(
            "every server of a quorum has answered since the read started",
            for_all([p], implies(member[p, q], any_of(p == n, read_ack[p, current_term[n], x])), [member[p, q]]),
            name="confirm-without-answers",
        ),
        Guard(
            "a quorum of its configuration agrees", is_commit_quorum[q, configuration(n)], name="read-without-a-quorum"
        ),
    ),
    update=(confirmed[x, k].becomes(TRUE),),
)
ANSWER_READ = Action(
    "AnswerRead",
    "A server that has applied the entry at a confirmed read index answers the read from its state machine.",
    "thesis, section 6.4, steps 4 and 5",
    (n, x, k),
    guards=(
        Guard("a leader has confirmed the index", confirmed[x, k], name="answer-unconfirmed"),
        Guard("the server has applied it", k <= applied[n], name="answer-before-applying"),
    ),
    update=(answered[x, applied[n]].becomes(TRUE),),
)

# Failures

RESTART = Action(
    "Restart",
    "A server crashes and restarts as a follower, keeping its term, vote and log. Its commit index may fall back to "
    "any earlier value, such as the end of its snapshot, and it reapplies the later entries.",
    "Figure 2, State; section 7",
    (n, commit, i),
    guards=(
        Guard(
            "the new commit index is at most the old one",
            all_of(commit >= 0, commit <= commit_index[n]),
            name="know-more-after-restart",
        ),
        Guard(
            "it has applied nothing beyond the new commit index",
            all_of(i >= 0, i <= commit),
            name="apply-more-on-restart",
        ),
    ),
    update=(
        candidate[n].becomes(FALSE),
        leader[n].becomes(FALSE),
        commit_index[n].becomes(commit),
        applied[n].becomes(i),
        votes_granted[n, p].becomes(FALSE),
        match_index[n, p].becomes(0),
    ),
)
LOSE_ENTRIES = Action(
    "LoseEntries",
    "A leader crashes while writing new entries that it may already have sent, and loses them. Restart follows.",
    "thesis, section 10.2.1",
    (n, last),
    guards=(
        Guard("it leads", leader[n], name="lose-entries-as-follower"),
        Guard(
            "it loses the entries after this index",
            all_of(last >= 0, last < last_index[n]),
            name="gain-entries-in-a-crash",
        ),
        Guard(
            "the lost entries are from its current term",
            term_of[log[n, last + 1]] == current_term[n],
            name="lose-entries-of-earlier-terms",
        ),
        Guard("it has committed none of them", commit_index[n] <= last, name="lose-committed-entries"),
    ),
    update=(leader[n].becomes(FALSE), last_index[n].becomes(last), acknowledged[n, current_term[n]].becomes(last)),
)

# Membership changes (thesis, chapter 4)

settled = Definition(
    "settled",
    (n,),
    if_else(when_appended[()], commit_index[n], applied[n]),
    "Server n's settled index: a leader may append a membership change only if the previous one is at or below this "
    "index.",
)
CHANGE_CONFIGURATION = Action(
    "ChangeConfiguration",
    "A leader appends a membership change, once the previous change is settled.",
    "thesis, sections 4.1 and 4.3; the last guard is the correction of 2015",
    (n, e),
    guards=(
        Guard("it leads", leader[n], name="change-as-follower"),
        Guard("the entry is from the current term", term_of[e] == current_term[n], name="change-of-any-term"),
        Guard("the entry changes the configuration", changed_at[e] == last_index[n] + 1, name="change-unseen"),
        Guard(
            "the new configuration may directly follow the old one",
            may_follow[configuration(n), configuration_of[e]],
            name="change-two-servers",
        ),
        Guard(
            "the previous change is settled", last_change(n) <= settled(n), name="change-before-the-last-is-committed"
        ),
        Guard(
            "an entry of the leader's term is committed, if changes count at once",
            any_of(
                ~when_appended[()], all_of(commit_index[n] >= 1, term_of[log[n, commit_index[n]]] == current_term[n])
            ),
            name="change-before-an-own-commit",
        ),
    ),
    update=(*APPEND, change_settled[current_term[n], last_index[n] + 1].becomes(settled(n))),
)

ACTIONS = tuple(value for value in [*vars().values()] if isinstance(value, Action))

FUNCTIONS = tuple(value for value in [*vars().values()] if isinstance(value, Function))

AXIOMS = (
    proposition(
        "Quorums Intersect",
        "Two election quorums share a server if their configurations are equal or one step apart.",
        [q, r, g, h],
        implies(
            all_of(is_quorum[q, g], is_quorum[r, h], any_of(g == h, may_follow[g, h])),
            all_of(member[common[q, r], q], member[common[q, r], r]),
        ),
        [is_quorum[q, g], is_quorum[r, h]],
        source="section 5.2; thesis, sections 4.1 and 4.3. Proved for every number of servers: "
        '"Any two quorums share a server", "Adding or removing one server is safe", '
        '"Joint quorums overlap with old, new and joint quorums"',
    ),
    proposition(
        "Commit Quorums Intersect Election Quorums",
        "An election quorum and a commit quorum share a server if their configurations are equal or one step apart. "
        "Two commit quorums may be disjoint.",
        [q, r, g, h],
        implies(
            all_of(is_quorum[q, g], is_commit_quorum[r, h], any_of(g == h, may_follow[g, h], may_follow[h, g])),
            all_of(member[common[q, r], q], member[common[q, r], r]),
        ),
        [is_quorum[q, g], is_commit_quorum[r, h]],
        source="Howard, Malkhi, Spiegelman, Flexible Paxos, 2016",
    ),
)
"""The proof's only assumptions about quorums."""

# Safety properties (Figure 3). SAFETY must hold in every state, and STEPS for every pair of consecutive states.


def formalize(entry: properties.RaftProperty, variables: list[Variable], body: Expression) -> Proposition:
    """Attach a formula to a property from the catalogue. `body` must hold for all values of `variables`."""
    return proposition(entry.name, entry.meaning, variables, body, source=entry.source)


SAFETY = (
    formalize(
        properties.ELECTION_SAFETY,
        [n, p],
        implies(all_of(leader[n], leader[p], current_term[n] == current_term[p]), n == p),
    ),
    formalize(
        properties.LOG_MATCHING,
        [n, p, i, j],
        implies(
            all_of(j >= 1, j <= i, i <= last_index[n], i <= last_index[p], term_of[log[n, i]] == term_of[log[p, i]]),
            log[n, j] == log[p, j],
        ),
    ),
    formalize(
        properties.LEADER_COMPLETENESS,
        [t, u, i, j],
        implies(
            all_of(committed[t, i], elected[u], t < u, j >= 1, j <= i),
            all_of(i <= leader_last[u], leader_log[u, j] == leader_log[t, j]),
        ),
    ),
    formalize(
        properties.STATE_MACHINE_SAFETY,
        [n, p, i],
        implies(
            all_of(i >= 1, i <= commit_index[n], i <= commit_index[p]),
            all_of(i <= last_index[n], i <= last_index[p], log[n, i] == log[p, i]),
        ),
    ),
    formalize(
        properties.LEADER_HAS_COMMITTED_ENTRIES,
        [n, p, i],
        implies(
            all_of(leader[n], i >= 1, i <= commit_index[p], current_term[p] <= current_term[n]),
            all_of(i <= last_index[n], log[n, i] == log[p, i]),
        ),
    ),
    formalize(
        properties.COMMITS_AGREE,
        [t, u, i, k, j],
        implies(all_of(committed[t, i], committed[u, k], j >= 1, j <= i, j <= k), leader_log[t, j] == leader_log[u, j]),
    ),
    formalize(
        properties.LEADERS_HEAR_NO_OTHER_LEADER,
        [n, m],
        implies(all_of(leader[n], append_sent[m], append_term[m] == current_term[n]), append_leader[m] == n),
    ),
    formalize(
        properties.LINEARIZABLE_READS,
        [x, j, t, i],
        implies(all_of(answered[x, j], committed_then[x, t, i]), i <= j),
    ),
)
STEPS = (
    formalize(
        properties.LEADER_APPEND_ONLY,
        [n, i],
        implies(
            all_of(leader[n], leader.after[n], current_term[n] == current_term.after[n], i >= 1, i <= last_index[n]),
            all_of(i <= last_index.after[n], log.after[n, i] == log[n, i]),
        ),
    ),
    formalize(
        properties.TERMS_NEVER_GO_BACK,
        [n],
        current_term[n] <= current_term.after[n],
    ),
    formalize(
        properties.COMMITTED_ENTRIES_STAY,
        [t, i, j],
        implies(
            all_of(committed[t, i], j >= 1, j <= i),
            all_of(committed.after[t, i], leader_log.after[t, j] == leader_log[t, j]),
        ),
    ),
    formalize(
        properties.APPLIED_ENTRIES_STAY,
        [n, i],
        implies(all_of(i >= 1, i <= commit_index[n]), all_of(i <= last_index.after[n], log.after[n, i] == log[n, i])),
    ),
)
