"""The known bugs that lockstep finds, and the limits within which it must find them."""

from typing import NamedTuple


class Found(NamedTuple):
    """How lockstep finds a mutant with seed 1.

    The numbers are upper bounds, so that a change of the scheduler passes unless it finds a bug much later.
    """

    rule: str
    """The action or property from which it differs first."""
    max_requests: int
    max_shortest: int
    """The most requests in the shrunk schedule."""
    violates: str
    """The property that it violates later; "" if lockstep finds none."""
    servers: int = 3
    spares: int = 0


FOUND = {
    "vote-for-whoever-asks-first": Found("HandleRequestVote", 250, 10, "Leader Completeness"),
    "compare-index-only": Found("HandleRequestVote", 250, 15, "Leader Completeness"),
    "compare-term-only": Found("HandleRequestVote", 1_000, 10, "Leader Completeness"),
    "step-down-clears-vote": Found("HandleRequestVote", 100, 10, "One Vote a Term"),
    "count-old-votes": Found("BecomeLeader", 100, 10, "Election Safety"),
    "half-rounded-down": Found("BecomeLeader", 100, 5, "Election Safety"),
    "half-rounded-up": Found("BecomeLeader", 100, 5, "Leader Completeness", servers=4),
    "never-persist-vote": Found("Restart", 100, 5, "Terms Never Go Back"),
    "persist-vote-later": Found("Restart", 500, 5, "One Vote a Term"),
    "send-before-persist": Found("Restart", 250, 10, "Terms Never Go Back"),
    "forget-log": Found("Restart", 250, 10, "Applied Entries Stay"),
    "commit-old-terms": Found("AdvanceCommitIndex", 500, 15, ""),
    "truncate-always": Found("HandleAppendEntries", 1_000, 40, "Acknowledged Entries Stay"),
    "heartbeat-truncates": Found("HandleAppendEntries", 2_000, 10, "Acknowledged Entries Stay"),
    "overwrite-uncommitted": Found("Log Matching", 100, 10, "Log Matching"),
    "no-consistency-check": Found("HandleAppendEntries", 500, 15, "Log Matching"),
    "commit-beyond-match": Found("HandleAppendEntries", 1_000, 15, "State Machine Safety"),
    "commit-goes-back": Found("HandleAppendEntries", 1_000, 15, "Commit Index Never Goes Back"),
    "match-goes-back": Found("HandleAcknowledgement", 1_000, 10, ""),
    "every-rejection-backs-up": Found("No Panic", 2_000, 30, "No Panic"),
    "campaigning-leader-sends-heartbeats": Found("Timeout", 2_000, 10, ""),
    "followers-apply-garbage": Found("State Machine Safety", 100, 10, "State Machine Safety"),
    "change-while-pending": Found("ChangeConfiguration", 2_000, 10, "", spares=2),
    "change-before-own-commit": Found("ChangeConfiguration", 2_000, 10, "", spares=2),
    "members-from-file": Found("BecomeLeader", 500, 15, "Leader Completeness", spares=2),
}
