"""What lockstep finds: for each known bug, with which seed, after how many requests, and how short it gets."""

from typing import NamedTuple


class Found(NamedTuple):
    """The rule from which a mutant differs first in a cluster of so many servers, after how many requests of seed 1.

    `shortest` is the length of the shrunk schedule, `promise` the promise that is broken later, "" if none is.
    """

    rule: str
    requests: int
    shortest: int
    promise: str
    servers: int = 3
    spares: int = 0


FOUND = {
    "vote-for-whoever-asks-first": Found("HandleRequestVote", 116, 5, "Leader Completeness"),
    "compare-index-only": Found("HandleRequestVote", 116, 12, "Leader Completeness"),
    "compare-term-only": Found("HandleRequestVote", 556, 8, "Leader Completeness"),
    "step-down-clears-vote": Found("HandleRequestVote", 60, 4, "One Vote a Term"),
    "count-old-votes": Found("BecomeLeader", 16, 4, "Election Safety"),
    "half-rounded-down": Found("BecomeLeader", 1, 1, "Election Safety"),
    "half-rounded-up": Found("BecomeLeader", 22, 3, "Leader Completeness", servers=4),
    "never-persist-vote": Found("Restart", 23, 3, "Terms Never Go Back"),
    "persist-vote-later": Found("Restart", 202, 3, "One Vote a Term"),
    "send-before-persist": Found("Restart", 83, 5, "Terms Never Go Back"),
    "forget-log": Found("Leader Append-Only", 79, 4, "Leader Append-Only"),
    "commit-old-terms": Found("AdvanceCommitIndex", 271, 13, ""),
    "truncate-always": Found("HandleAppendEntries", 348, 6, "Acknowledged Entries Stay"),
    "heartbeat-truncates": Found("HandleAppendEntries", 671, 8, "Acknowledged Entries Stay"),
    "overwrite-uncommitted": Found("Log Matching", 27, 5, "Log Matching"),
    "no-consistency-check": Found("HandleAppendEntries", 267, 12, "Log Matching"),
    "commit-beyond-match": Found("HandleAppendEntries", 395, 10, "State Machine Safety"),
    "commit-goes-back": Found("HandleAppendEntries", 441, 9, "Commit Index Never Goes Back"),
    "match-goes-back": Found("HandleAcknowledgement", 590, 8, ""),
    "every-rejection-backs-up": Found("No Panic", 1070, 21, "No Panic"),
    "campaigning-leader-sends-heartbeats": Found("Timeout", 1112, 4, ""),
    "change-while-pending": Found("ChangeConfiguration", 1021, 7, "", spares=2),
    "change-before-own-commit": Found("ChangeConfiguration", 1979, 4, "", spares=2),
    "members-from-file": Found("BecomeLeader", 243, 11, "Leader Completeness", spares=2),
}
