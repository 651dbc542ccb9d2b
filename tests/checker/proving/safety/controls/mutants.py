"""Mutants of the specification. The proof must fail for the unsafe ones.

A mutant drops or replaces one guard or assignment of an action, or the intersection of quorums. It lists the invariants
that the changed action no longer preserves, and the safety property that an execution breaks, if there is one;
`tests.checker.proving.safety.controls.counterexamples` returns the execution. Some changes break only the induction, or
nothing at all; `remark` then says why.
"""

from raftspec.logic import FALSE, TRUE, SpecificationError, all_of, if_else
from raftspec.proof import RAFT
from raftspec.raft import (
    acknowledged,
    acknowledgement,
    append_commit,
    append_commit_point,
    append_commit_term,
    append_last,
    append_term,
    candidate,
    commit,
    commit_index,
    commit_point,
    commit_term,
    committed,
    committers,
    current_term,
    e,
    greater,
    i,
    k,
    last,
    last_index,
    last_term,
    leader,
    leader_last,
    leader_log,
    log,
    m,
    match_index,
    n,
    p,
    q,
    request_vote,
    t,
    u,
    voted,
    votes_granted,
    writes,
)
from raftspec.universe import VoterSets
from tests.checker.proving.safety.controls.changing import (
    Mutant,
    mutant,
    with_assignments,
    with_guard,
    without_assignment,
    without_axiom,
    without_guard,
)
from tests.checker.proving.safety.controls.harmless import HARMLESS
from tests.checker.proving.safety.controls.reads import READS

__all__ = ["MUTANTS", "Mutant", "mutant_named"]

TIMEOUT = RAFT.action("Timeout")
REQUEST_VOTE = RAFT.action("RequestVote")
UPDATE_TERM = RAFT.action("UpdateTerm")
HANDLE_REQUEST_VOTE = RAFT.action("HandleRequestVote")
HANDLE_VOTE = RAFT.action("HandleVote")
BECOME_LEADER = RAFT.action("BecomeLeader")
CLIENT_REQUEST = RAFT.action("ClientRequest")
APPEND_ENTRIES = RAFT.action("AppendEntries")
STEP_DOWN = RAFT.action("StepDown")
HANDLE_APPEND_ENTRIES = RAFT.action("HandleAppendEntries")
HANDLE_ACKNOWLEDGEMENT = RAFT.action("HandleAcknowledgement")
ADVANCE_COMMIT_INDEX = RAFT.action("AdvanceCommitIndex")
STEP_ASIDE = RAFT.action("StepAside")
RESTART = RAFT.action("Restart")
LOSE_ENTRIES = RAFT.action("LoseEntries")
REFUSE_APPEND_ENTRIES = RAFT.action("RefuseAppendEntries")
ACKNOWLEDGE_COMMITTED = RAFT.action("AcknowledgeCommitted")
APPLY = RAFT.action("Apply")
TELL_COMMITTED = RAFT.action("TellCommitted")
LEARN_COMMITTED = RAFT.action("LearnCommitted")
CHANGE_CONFIGURATION = RAFT.action("ChangeConfiguration")

UP_TO_DATE = "no-up-to-date-check"
SAME_TERM = "append-from-another-term"
KNEW_AS_MUCH = "know-more-after-restart"


class Halves(VoterSets):
    """A configuration of which half of the voters are a quorum."""

    __slots__ = ()

    def is_quorum(self, servers: frozenset[int]) -> bool:
        return 2 * len(self.voters & servers) >= len(self.voters)


class Union(VoterSets):
    """A configuration of which a majority of all voters is a quorum, even in joint consensus."""

    __slots__ = ()

    def is_quorum(self, servers: frozenset[int]) -> bool:
        return VoterSets(self.voters | self.outgoing).is_quorum(servers)


# Mutants by topic

ELECTIONS = (
    mutant(
        "time-out-while-leading",
        without_guard(TIMEOUT, "time-out-while-leading"),
        "A leader that times out goes into the next term and still leads.",
        ("Server States Are Well Formed", "Leaders Were Elected"),
        "Election Safety",
    ),
    mutant(
        "campaign-in-the-same-term",
        with_assignments(TIMEOUT, current_term[n].becomes(current_term[n])),
        "A server that times out becomes a candidate without a new term.",
        ("Votes Are Remembered",),
        "Election Safety",
    ),
    mutant(
        "keep-counted-votes",
        with_assignments(TIMEOUT, votes_granted[n, p].becomes(TRUE, where=p == n)),
        "A candidate goes on counting the votes of its last election.",
        ("Counted Votes Were Given",),
        "Election Safety",
    ),
    mutant(
        "candidate-may-vote",
        without_assignment(TIMEOUT, voted),
        "A candidate counts its own vote but may still give it to another.",
        ("Votes Are Remembered",),
        "Election Safety",
    ),
    mutant(
        "show-a-longer-log",
        with_assignments(REQUEST_VOTE, request_vote[n, current_term[n], last_index[n] + 1, last_term(n)].becomes(TRUE)),
        "A candidate claims one entry more than it has.",
        ("Requests Show the Log",),
        "Leader Completeness",
    ),
    mutant(
        "show-a-newer-log",
        with_assignments(REQUEST_VOTE, request_vote[n, current_term[n], last_index[n], current_term[n]].becomes(TRUE)),
        "A candidate claims that its last entry is of its own new term.",
        ("Requests Show the Log",),
        "Leader Completeness",
    ),
    mutant(
        "no-up-to-date-check",
        without_guard(HANDLE_REQUEST_VOTE, UP_TO_DATE),
        "A server votes for whoever asks first, whatever its log.",
        ("Candidates Have the Entries of Their Voters",),
        "Leader Completeness",
    ),
    mutant(
        "compare-lengths-only",
        with_guard(HANDLE_REQUEST_VOTE, UP_TO_DATE, i >= last_index[n]),
        "The longer log counts as the newer one, whatever its last term.",
        ("Candidates Have the Entries of Their Voters",),
        "Leader Completeness",
    ),
    mutant(
        "compare-last-terms-only",
        with_guard(HANDLE_REQUEST_VOTE, UP_TO_DATE, u >= last_term(n)),
        "The log with the later last term counts as the newer one; with equal terms the length is not compared.",
        ("Candidates Have the Entries of Their Voters",),
        "Leader Completeness",
    ),
    mutant(
        "vote-unasked",
        without_guard(HANDLE_REQUEST_VOTE, "vote-in-another-term"),
        "A server votes for anyone, asked or not.",
        ("Candidates Have the Entries of Their Voters",),
        "Leader Completeness",
    ),
    mutant(
        "vote-twice",
        without_guard(HANDLE_REQUEST_VOTE, "vote-twice"),
        "A server votes for everyone who asks in its term.",
        ("One Vote per Term", "Votes Are Remembered"),
        "Election Safety",
    ),
    mutant(
        "vote-unrecorded",
        without_assignment(HANDLE_REQUEST_VOTE, voted),
        "A server that votes does not note that it has.",
        ("Votes Are Remembered",),
        "Election Safety",
    ),
    mutant(
        "count-votes-nobody-gave",
        without_guard(HANDLE_VOTE, "count-votes-nobody-gave"),
        "A candidate counts votes that it was not given.",
        ("Counted Votes Were Given",),
        "Election Safety",
    ),
    mutant(
        "count-stale-votes",
        without_guard(HANDLE_VOTE, "count-stale-votes"),
        "A vote counts whatever the term in which it was given.",
        ("Counted Votes Were Given",),
        "Election Safety",
    ),
    mutant(
        "lead-without-candidacy",
        without_guard(BECOME_LEADER, "lead-without-candidacy"),
        "Whoever was given the votes of a quorum once may lead any later term.",
        ("Quorum Voted for the Winner",),
        "Election Safety",
    ),
    mutant(
        "lead-without-a-quorum",
        without_guard(BECOME_LEADER, "lead-without-the-votes"),
        "A candidate leads without votes.",
        ("Quorum Voted for the Winner",),
        "Election Safety",
    ),
    mutant(
        "keep-match-index",
        without_assignment(BECOME_LEADER, match_index),
        "A new leader takes the logs to match as far as they did when it led before.",
        ("Match Index Was Acknowledged",),
        "Leader Completeness",
    ),
    Mutant(
        "half-a-quorum",
        "BecomeLeader",
        "Half of the servers are a quorum: two quorums need not share a server.",
        without_axiom(RAFT, "Quorums Intersect"),
        ("Leaders Were Elected",),
        "Election Safety",
        configurations=(Halves(frozenset({0, 1})),),
    ),
)

TERMS = (
    mutant(
        "term-goes-back",
        without_guard(UPDATE_TERM, "term-goes-back"),
        "A server takes up any term that it hears of, with a new vote to give.",
        ("Votes Are Remembered",),
        "Terms Never Go Back",
    ),
    mutant(
        "lead-on-in-a-newer-term",
        without_assignment(UPDATE_TERM, leader),
        "A leader that sees a newer term takes it up and still leads.",
        ("Leaders Were Elected",),
        "Election Safety",
    ),
    mutant(
        "stand-on-in-a-newer-term",
        without_assignment(UPDATE_TERM, candidate),
        "A candidate that sees a newer term takes it up and remains a candidate, with its votes.",
        ("Counted Votes Were Given",),
        "Election Safety",
    ),
    mutant(
        "step-down-clears-vote",
        with_assignments(STEP_DOWN, voted[n].becomes(FALSE)),
        "A candidate that follows the leader of its term forgets that it voted for itself.",
        ("Votes Are Remembered",),
        None,
        "The term has its leader already, and whoever voted for that one was no candidate then: a second leader of the "
        "term would need one of these voters.",
    ),
    mutant(
        "follow-clears-vote",
        with_assignments(without_guard(STEP_DOWN, "step-down-again"), voted[n].becomes(FALSE)),
        "Every server that hears of the leader of its term forgets its vote.",
        ("Votes Are Remembered",),
        "Election Safety",
    ),
    mutant(
        "forget-vote-on-restart",
        with_assignments(RESTART, voted[n].becomes(FALSE)),
        "A server that restarts has forgotten its vote.",
        ("Votes Are Remembered",),
        "Election Safety",
    ),
    mutant(
        "forget-term-on-restart",
        with_assignments(RESTART, current_term[n].becomes(0)),
        "A server that restarts begins again in term 0.",
        ("Votes Are Remembered",),
        "Election Safety",
    ),
    mutant(
        "step-aside-clears-vote",
        with_assignments(STEP_ASIDE, voted[n].becomes(FALSE)),
        "A leader that steps down forgets that it voted for itself.",
        ("Votes Are Remembered",),
        "Leaders Hear No Other Leader",
    ),
)

LAST_OR_FIRST = greater(last_index[n], 1)
"""The last index of a log, or 1 if it is empty."""

REPLICATION = (
    mutant(
        "append-as-follower",
        without_guard(CLIENT_REQUEST, "append-as-follower"),
        "Every server appends what a client asks for, as if it led its term.",
        ("Entries Come From Leaders",),
        "Log Matching",
    ),
    mutant(
        "append-of-any-term",
        without_guard(CLIENT_REQUEST, "append-of-any-term"),
        "A leader appends entries that carry another term than its own.",
        ("Leaders' Entries Come From Leaders",),
        "Log Matching",
    ),
    mutant(
        "leader-drops-uncommitted",
        with_assignments(
            CLIENT_REQUEST,
            last_index[n].becomes(commit_index[n] + 1),
            log[n, commit_index[n] + 1].becomes(e),
            leader_last[current_term[n]].becomes(commit_index[n] + 1),
            leader_log[current_term[n], commit_index[n] + 1].becomes(e),
            acknowledged[n, current_term[n]].becomes(commit_index[n] + 1),
        ),
        "A leader appends after what it knows as committed, and drops the rest of its log.",
        ("Entries Come From Leaders",),
        "Leader Append-Only",
    ),
    mutant(
        "leader-overwrites-its-last-entry",
        with_assignments(
            CLIENT_REQUEST,
            last_index[n].becomes(LAST_OR_FIRST),
            log[n, LAST_OR_FIRST].becomes(e),
            leader_last[current_term[n]].becomes(LAST_OR_FIRST),
            leader_log[current_term[n], LAST_OR_FIRST].becomes(e),
            acknowledged[n, current_term[n]].becomes(LAST_OR_FIRST),
        ),
        "A leader puts an entry in the place of its last one.",
        ("Entries Come From Leaders",),
        "Committed Entries Stay",
    ),
    mutant(
        "append-entries-from-anyone",
        without_guard(APPEND_ENTRIES, "append-entries-from-anyone"),
        "Every server sends AppendEntries about its own log.",
        ("Messages Come From Leaders",),
        "Leaders Hear No Other Leader",
    ),
    mutant(
        "send-more-than-the-log",
        without_guard(APPEND_ENTRIES, "send-more-than-the-log"),
        "A leader sends entries from behind the end of its log.",
        ("Messages Come From Leaders",),
        "Log Matching",
    ),
    mutant(
        "claim-more-as-committed",
        without_guard(APPEND_ENTRIES, "claim-more-as-committed"),
        "A leader tells its followers that everything is committed.",
        ("Messages' Commit Index Rests on a Commit",),
        "Leader Has Committed Entries",
    ),
    mutant(
        "append-what-nobody-sent",
        without_guard(HANDLE_APPEND_ENTRIES, "append-what-nobody-sent"),
        "A follower appends entries that no leader sent.",
        ("Entries Come From Leaders",),
        "Log Matching",
    ),
    mutant(
        "append-from-stale-leaders",
        with_guard(HANDLE_APPEND_ENTRIES, SAME_TERM, append_term[m] <= current_term[n]),
        "A follower accepts AppendEntries of earlier terms.",
        ("Acknowledged Entries Exist",),
        "Applied Entries Stay",
    ),
    mutant(
        "append-without-the-newer-term",
        with_guard(HANDLE_APPEND_ENTRIES, SAME_TERM, append_term[m] >= current_term[n]),
        "A follower accepts AppendEntries of a newer term and stays in its own.",
        ("Entries Come From Leaders",),
        "Leader Has Committed Entries",
    ),
    mutant(
        "append-as-candidate",
        without_guard(HANDLE_APPEND_ENTRIES, "append-as-candidate"),
        "A candidate accepts AppendEntries and remains a candidate.",
        ("Requests Show the Log",),
        None,
        "The term has its leader already, so that the candidate cannot win the votes of a quorum any more.",
    ),
    mutant(
        "no-previous-entry-check",
        without_guard(HANDLE_APPEND_ENTRIES, "no-previous-entry-check"),
        "A follower appends entries without having the one before them.",
        ("Logs Are Prefixes of Leaders' Logs",),
        "Log Matching",
    ),
    mutant(
        "write-from-anywhere",
        without_guard(HANDLE_APPEND_ENTRIES, "write-from-anywhere"),
        "A follower may write entries from the one before the message's on, or from an earlier one.",
        ("Entries Come From Leaders",),
        None,
        "In an execution these are the leader's entries too; the induction knows only of those after the previous one.",
    ),
    mutant(
        "skip-conflicts",
        without_guard(HANDLE_APPEND_ENTRIES, "skip-conflicts"),
        "A follower appends the last of the message's entries and does not look at those before.",
        ("Logs Are Prefixes of Leaders' Logs",),
        "Log Matching",
    ),
    mutant(
        "truncate-without-conflict",
        without_guard(HANDLE_APPEND_ENTRIES, "truncate-without-conflict"),
        "A follower that has the message's entries writes them again, and drops what comes after them.",
        ("Servers Keep Acknowledged Entries",),
        "Leader Completeness",
    ),
    mutant(
        "always-truncate",
        with_assignments(HANDLE_APPEND_ENTRIES, last_index[n].becomes(append_last[m])),
        "After AppendEntries a follower's log ends where the message does.",
        ("Servers Keep Acknowledged Entries",),
        "Leader Completeness",
    ),
    mutant(
        "never-truncate",
        with_assignments(HANDLE_APPEND_ENTRIES, last_index[n].becomes(greater(last_index[n], append_last[m]))),
        "A follower overwrites what conflicts and keeps what comes after it.",
        ("Logs Are Prefixes of Leaders' Logs",),
        "Log Matching",
    ),
    mutant(
        "forget-log-on-restart",
        with_assignments(RESTART, last_index[n].becomes(0)),
        "A server that restarts has lost its log.",
        ("Servers Keep Acknowledged Entries",),
        "Leader Completeness",
    ),
    mutant(
        "lose-committed-entries",
        without_guard(LOSE_ENTRIES, "lose-committed-entries"),
        "A leader commits an entry that it has not written yet, and crashes.",
        ("Committers Acknowledged",),
        "Leader Completeness",
    ),
    mutant(
        "lose-entries-of-earlier-terms",
        without_guard(LOSE_ENTRIES, "lose-entries-of-earlier-terms"),
        "A leader crashes, and loses an entry that it has acknowledged to an earlier one.",
        ("Servers Keep Acknowledged Entries",),
        "Leader Completeness",
    ),
    mutant(
        "lose-entries-as-follower",
        without_guard(LOSE_ENTRIES, "lose-entries-as-follower"),
        "A follower crashes, and loses an entry that it has acknowledged.",
        ("Acknowledgements Are Kept",),
        "Leader Completeness",
    ),
    mutant(
        "gain-entries-in-a-crash",
        with_guard(LOSE_ENTRIES, "gain-entries-in-a-crash", last >= 0),
        "A leader crashes, and its log is longer than before.",
        ("Entries Come From Leaders",),
        None,
        "What an execution leaves behind a leader's log is of earlier terms; the induction does not know that.",
    ),
    mutant(
        "keep-only-the-snapshot-on-restart",
        with_assignments(RESTART, last_index[n].becomes(commit)),
        "A server that restarts has the entries for which its snapshot stands, and has lost those after it.",
        ("Servers Keep Acknowledged Entries",),
        "Leader Completeness",
    ),
)

COMMITMENT = (
    mutant(
        "commit-without-min",
        with_assignments(
            HANDLE_APPEND_ENTRIES,
            commit_index[n].becomes(greater(commit_index[n], append_commit[m])),
            commit_term[n].becomes(if_else(append_commit[m] > commit_index[n], append_commit_term[m], commit_term[n])),
            commit_point[n].becomes(
                if_else(append_commit[m] > commit_index[n], append_commit_point[m], commit_point[n])
            ),
        ),
        "A follower takes over the leader's commit index, though its log may not reach it or not match so far.",
        ("Commit Index Rests on a Commit",),
        "State Machine Safety",
    ),
    mutant(
        "acknowledge-the-whole-log",
        with_assignments(
            HANDLE_APPEND_ENTRIES,
            acknowledgement[n, current_term[n], if_else(writes(m, k), append_last[m], last_index[n])].becomes(TRUE),
        ),
        "A follower acknowledges its whole log, not only what the message showed to match.",
        ("Acknowledgements Are Kept",),
        "Leader Completeness",
    ),
    mutant(
        "count-acknowledgements-nobody-sent",
        without_guard(HANDLE_ACKNOWLEDGEMENT, "count-acknowledgements-nobody-sent"),
        "A leader takes for granted that what it sends arrives.",
        ("Match Index Was Acknowledged",),
        "Leader Completeness",
    ),
    mutant(
        "count-stale-acknowledgements",
        without_guard(HANDLE_ACKNOWLEDGEMENT, "count-stale-acknowledgements"),
        "An acknowledgement counts whatever the term in which it was given.",
        ("Match Index Was Acknowledged",),
        "Leader Completeness",
    ),
    mutant(
        "commit-as-follower",
        without_guard(ADVANCE_COMMIT_INDEX, "commit-as-follower"),
        "A server that led once goes on committing by what it knew then.",
        ("Committers Acknowledged",),
        "Leader Completeness",
    ),
    mutant(
        "commit-what-is-not-there",
        without_guard(ADVANCE_COMMIT_INDEX, "commit-what-is-not-there"),
        "A leader commits an entry from behind the end of its log.",
        ("Committed Entries Are of Their Term",),
        None,
        "What an execution leaves behind the end of a log is of earlier terms; the induction does not know that.",
    ),
    mutant(
        "commit-of-old-terms",
        without_guard(ADVANCE_COMMIT_INDEX, "commit-of-old-terms"),
        "A leader commits what a quorum has, though it is of an earlier term (Figure 8).",
        ("Committed Entries Are of Their Term",),
        "Leader Completeness",
    ),
    mutant(
        "commit-without-a-quorum",
        without_guard(ADVANCE_COMMIT_INDEX, "commit-without-acknowledgements"),
        "A leader commits an entry that only it has.",
        ("Committers Acknowledged",),
        "Commits Agree",
    ),
    mutant(
        "commit-one-too-many",
        with_assignments(
            ADVANCE_COMMIT_INDEX,
            commit_index[n].becomes(i + 1),
            commit_point[n].becomes(i + 1),
            committed[current_term[n], i + 1].becomes(TRUE),
            committers[current_term[n], i + 1].becomes(q),
        ),
        "A leader commits the entry after the one that a quorum has.",
        ("Committers Acknowledged",),
        "State Machine Safety",
    ),
    mutant(
        "commit-index-goes-back",
        with_guard(ADVANCE_COMMIT_INDEX, "commit-index-goes-back", i >= 1),
        "A leader that commits an entry forgets that it has committed later ones.",
        ("Applied Is Committed",),
        None,
        "What is committed stays so; it is known later.",
    ),
    mutant(
        "know-more-after-restart",
        without_guard(RESTART, KNEW_AS_MUCH),
        "A server that restarts takes anything for committed.",
        ("Commit Index Rests on a Commit",),
        "State Machine Safety",
    ),
    mutant(
        "know-the-whole-log-after-restart",
        with_guard(RESTART, KNEW_AS_MUCH, all_of(commit >= 0, commit <= last_index[n])),
        "A server that restarts takes entries of its log for committed, as if a snapshot might stand for any of them.",
        ("Commit Index Rests on a Commit",),
        "State Machine Safety",
    ),
)

TOLD = (
    mutant(
        "tell-what-is-not-committed",
        without_guard(TELL_COMMITTED, "tell-what-is-not-committed"),
        "A server tells that an entry is committed, though it does not know.",
        ("Reported Commits Are Committed",),
        "Leader Has Committed Entries",
    ),
    mutant(
        "learn-what-nobody-told",
        without_guard(LEARN_COMMITTED, "learn-what-nobody-told"),
        "A server takes its entries for committed.",
        ("Commit Index Rests on a Commit",),
        "Leader Has Committed Entries",
    ),
    mutant(
        "learn-from-a-later-term",
        with_guard(LEARN_COMMITTED, "learn-from-a-later-term", t >= 0),
        "A server learns from one in a later term that an entry is committed, and stays in its term.",
        ("Commit Index Rests on a Commit",),
        "Applied Entries Stay",
    ),
    mutant(
        "learn-less",
        without_guard(LEARN_COMMITTED, "learn-less"),
        "A server that learns that an entry is committed forgets that later ones are.",
        ("Applied Is Committed",),
        None,
        "What is committed stays so; it is known later.",
    ),
    mutant(
        "learn-without-the-entry",
        without_guard(LEARN_COMMITTED, "learn-without-the-entry"),
        "A server learns that an entry is committed, and takes its own at that index for it.",
        ("Commit Index Rests on a Commit",),
        "State Machine Safety",
    ),
    mutant(
        "acknowledge-what-is-not-committed",
        without_guard(ACKNOWLEDGE_COMMITTED, "acknowledge-what-is-not-committed"),
        "A follower that gets old entries acknowledges any others.",
        ("Servers Keep Acknowledged Entries",),
        "Leader Completeness",
    ),
    mutant(
        "acknowledge-unasked",
        without_guard(ACKNOWLEDGE_COMMITTED, "acknowledge-unasked"),
        "A server acknowledges what is committed in a term that has no leader yet.",
        ("Acknowledged Entries Exist",),
        None,
        "Whoever leads the term has these entries.",
    ),
    mutant(
        "acknowledge-to-stale-leaders",
        without_guard(ACKNOWLEDGE_COMMITTED, "acknowledge-to-stale-leaders"),
        "A server that hears from a leader of another term acknowledges what is committed, in its own term.",
        ("Acknowledged Entries Exist",),
        None,
        "Whoever leads the term has these entries.",
    ),
)

REFUSALS = (
    mutant(
        "refuse-what-nobody-sent",
        without_guard(REFUSE_APPEND_ENTRIES, "refuse-what-nobody-sent"),
        "A follower deletes entries though no leader has others.",
        ("Servers Keep Acknowledged Entries",),
        "Leader Completeness",
    ),
    mutant(
        "refuse-stale-leaders",
        without_guard(REFUSE_APPEND_ENTRIES, "refuse-stale-leaders"),
        "A follower deletes entries that a leader of an earlier term did not have.",
        ("Servers Keep Acknowledged Entries",),
        "Leader Completeness",
    ),
    mutant(
        "refuse-as-candidate",
        without_guard(REFUSE_APPEND_ENTRIES, "refuse-as-candidate"),
        "A candidate deletes entries that the leader does not have, and remains a candidate.",
        ("Requests Show the Log",),
        None,
        "The term has its leader already, so that the candidate cannot win the votes of a quorum any more.",
    ),
    mutant(
        "refuse-what-matches",
        without_guard(REFUSE_APPEND_ENTRIES, "refuse-what-matches"),
        "A follower deletes an entry that the leader has.",
        ("Servers Keep Acknowledged Entries",),
        "Leader Completeness",
    ),
    mutant(
        "refuse-and-delete-more",
        without_guard(REFUSE_APPEND_ENTRIES, "refuse-and-delete-more"),
        "A follower that lacks an entry deletes those before it, too.",
        ("Servers Keep Acknowledged Entries",),
        "Leader Completeness",
    ),
)

MEMBERSHIP = (
    mutant(
        "campaign-two-changes-behind",
        without_guard(TIMEOUT, "campaign-two-changes-behind"),
        "A server campaigns that has not applied two changes of its log.",
        ("At Most One Change Is Pending",),
        "Election Safety",
    ),
    mutant(
        "elect-by-any-quorum",
        without_guard(BECOME_LEADER, "lead-without-a-quorum"),
        "A candidate leads with the votes of a quorum of another configuration.",
        ("Voters Are a Quorum",),
        "Election Safety",
    ),
    Mutant(
        "elect-by-the-union",
        "BecomeLeader",
        "In joint consensus a majority of all voters is enough, instead of one of the old and one of the new ones.",
        without_axiom(RAFT, "Quorums Intersect"),
        ("Leaders Were Elected",),
        "Election Safety",
        configurations=(Union(frozenset({0})), Union(frozenset({1, 2}), frozenset({0}))),
    ),
    mutant(
        "commit-by-any-quorum",
        without_guard(ADVANCE_COMMIT_INDEX, "commit-without-a-quorum"),
        "A leader commits an entry that a quorum of another configuration has.",
        ("Committers Are a Quorum",),
        "Leader Completeness",
    ),
    mutant(
        "change-as-a-command",
        without_guard(CLIENT_REQUEST, "change-as-a-command"),
        "A leader appends a configuration change like any command.",
        ("Configurations Change by One Step",),
        "Leader Completeness",
    ),
    mutant(
        "change-as-follower",
        without_guard(CHANGE_CONFIGURATION, "change-as-follower"),
        "Every server changes the configuration, as if it led its term.",
        ("Entries Come From Leaders",),
        "Log Matching",
    ),
    mutant(
        "change-of-any-term",
        without_guard(CHANGE_CONFIGURATION, "change-of-any-term"),
        "A leader appends a change that carries another term than its own.",
        ("Leaders' Entries Come From Leaders",),
        "Log Matching",
    ),
    mutant(
        "change-unseen",
        without_guard(CHANGE_CONFIGURATION, "change-unseen"),
        "A leader appends a change that is not marked as one, and the next before that is committed.",
        ("Entries Know the Last Change",),
        "Leader Completeness",
    ),
    mutant(
        "change-two-servers",
        without_guard(CHANGE_CONFIGURATION, "change-two-servers"),
        "A leader removes two servers at a time.",
        ("Configurations Change by One Step",),
        "Leader Completeness",
    ),
    mutant(
        "change-before-the-last-is-committed",
        without_guard(CHANGE_CONFIGURATION, "change-before-the-last-is-committed"),
        "A leader removes a second server while the removal of the first is not committed.",
        ("Earlier Changes Were Settled",),
        "Leader Completeness",
    ),
    mutant(
        "change-before-an-own-commit",
        without_guard(CHANGE_CONFIGURATION, "change-before-an-own-commit"),
        "A leader changes the configuration before it has committed an entry of its term (the bug of 2015).",
        ("Configurations Change by One Step",),
        "Leader Completeness",
    ),
    mutant(
        "apply-what-is-not-committed",
        without_guard(APPLY, "apply-what-is-not-committed"),
        "A server applies entries that are not committed.",
        ("Applied Is Committed",),
        "Leader Completeness",
    ),
    mutant(
        "applied-goes-back",
        with_guard(APPLY, "applied-goes-back", i >= 0),
        "A leader goes back to a configuration that it had applied before.",
        ("At Most One Change Is Pending",),
        "Leader Completeness",
    ),
    mutant(
        "apply-more-on-restart",
        without_guard(RESTART, "apply-more-on-restart"),
        "A server that restarts takes entries for applied that are not committed.",
        ("Applied Is Committed",),
        "Election Safety",
    ),
    mutant(
        "lead-on-after-restart",
        without_assignment(RESTART, leader),
        "A leader that restarts still leads its term, with the configuration of its snapshot.",
        ("At Most One Change Is Pending",),
        "Leader Completeness",
    ),
)

MUTANTS = (*ELECTIONS, *TERMS, *REPLICATION, *COMMITMENT, *TOLD, *REFUSALS, *MEMBERSHIP, *READS, *HARMLESS)
"""All mutants: first those for which the proof fails, then the harmless ones."""


def mutant_named(name: str) -> Mutant:
    """Return the mutant with that name. Raises SpecificationError if there is none."""
    for one in MUTANTS:
        if one.name == name:
            return one
    raise SpecificationError(f"there is no mutant {name!r}; there are: {', '.join(one.name for one in MUTANTS)}")
