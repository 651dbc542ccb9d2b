"""The specification's guards (preconditions): their names for `--allow`, and whether the safety proof needs them.

A guard is needed unless there is evidence that it is not. The evidence is one of these:

- The proof succeeds for a specification without the guard. The guard is then named after the corresponding control in
  tests/checker/proving/safety/controls.
- No invariant of the proof mentions the guard's subject: pre-votes, learners, refusals, and the order and number of
  deliveries.
- Other actions of the specification have the same effect, and the validator takes them: see `ObservedStep`.
"""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from raftproof.common.errors import known_name
from raftproof.oracle.action_sequence import CHANGED_BY, USUAL_ACTION_OF
from raftproof.oracle.actions import ACTIONS, StepViolation
from raftspec import properties


class Guard(NamedTuple):
    """A precondition of one of the specification's actions, such as "only a voter starts an election"."""

    name: str
    """The name for reports and `--allow`. It describes a step that deviates from the guard."""
    action: str
    guard: str
    """The key that identifies this guard in `StepViolation.guard`."""
    is_needed: bool
    """Whether the proof needs it. A step that deviates from a needed guard is unsafe."""


UNCHANGED = "Unchanged Variables"
"""The action name to report when a value changes although no message could have changed it."""

PENDING_WRITES = "Pending Writes"
"""The action name to report when a vote, an acknowledgement or a commit relies on data that is not on disk."""

ANSWER_WRITE = "Answer to a Write"
"""The action name to report when a server acknowledges a client's write, for which the specification has no action."""

UNCOMMITTED_WRITE = "acknowledge-an-uncommitted-write"

UNCONFIRMED_READ = "read-without-a-quorum"
"""The guard that is checked only for an adapter that declares "lease_free_reads"."""

HARMLESS = {
    "Timeout": {"campaign-as-learner": "it is a voter", "campaign-as-leader": "steps aside first"},
    "RequestVote": {"ask-for-votes-as-follower": "it is a candidate"},
    "UpdateTerm": {
        "skip-terms": "some server has started an election in that term",
        "keep-vote-in-a-newer-term": "keeps vote",
        "refuse-in-another-term": "term of a refusal",
    },
    "HandleRequestVote": {"repeat-vote": "repeated"},
    "RequestPreVote": {
        "pre-vote-as-leader": "it does not lead",
        "pre-vote-for-an-old-term": "the term is later",
        "pre-vote-with-another-log": "sent pre_vote_request",
    },
    "HandleRequestPreVote": {
        "grant-pre-vote-for-an-old-term": "the term is not older than the server's",
        "grant-pre-vote-to-any-log": "the log is at least as up to date as the server's",
        "grant-pre-vote-unasked": "sent pre_vote",
    },
    "HandleAppendEntries": {"commit-later": "commits less", "commit-acknowledged-entries": "commits acknowledged"},
    "RefuseAppendEntries": {"refuse-and-keep-entries": "deletes nothing"},
    "HandleAcknowledgement": {"match-index-goes-back": "match index goes back"},
    "LearnCommitted": {"learn-while-leading": "this server does not lead"},
    "Apply": {"report-other-learners": "learners"},
    "Network": {"repeat-or-reorder-messages": "delivery"},
}
"""The guards that the safety proof does not need, as {action: {name for `--allow`: `StepViolation.guard`}}."""

NEEDED = {
    "Timeout": {"campaign-two-changes-behind": "its log has at most one change that is not yet in effect"},
    "RequestVote": {"show-another-log": "sent request_vote"},
    "UpdateTerm": {"send-in-another-term": "term of a message"},
    "HandleRequestVote": {
        "vote-in-another-term": "the request is for the server's current term",
        "no-up-to-date-check": "the candidate's log is at least as up to date as the server's",
        "vote-twice": "the server has not voted for another candidate",
        "vote-unasked": "sent vote",
        "wrong-vote-after-a-request": "vote",
    },
    "HandleVote": {"count-votes-nobody-gave": "votes"},
    "BecomeLeader": {
        "lead-without-candidacy": "it is a candidate",
        "lead-without-a-quorum": "a quorum of its configuration agrees",
    },
    "ClientRequest": {"append-of-any-term": "the entry is from the current term"},
    properties.LEADER_APPEND_ONLY.name: {"leader-changes-its-log": "log"},
    "AppendEntries": {
        "append-entries-from-anyone": "it leads",
        "send-more-than-the-log": "the entries are a part of its log",
        "claim-more-as-committed": "the index is at most its commit index",
        "send-another-previous-term": "append_prev_term",
        "send-other-entries": "append_entry",
        "heartbeat-beyond-match": "heartbeat",
        "snapshot-of-another-term": "term of a snapshot",
    },
    "HandleAppendEntries": {
        "no-previous-entry-check": "its log has the entry before the new ones",
        "acknowledge-unmatched-entries": "acknowledged index",
        "fetch-with-another-log": "fetched position",
        "wrong-log-after-entries": "log",
    },
    "RefuseAppendEntries": {
        "refuse-what-matches": "its log lacks the entry before the new ones",
        "truncate-what-matches": "the leader lacks the deleted entries",
        "refuse-and-delete-more": "it deletes only the conflicting suffix, if anything",
    },
    "AcknowledgeCommitted": {"acknowledge-what-is-not-committed": "it knows that those entries are committed"},
    "HandleAcknowledgement": {"count-acknowledgements-nobody-sent": "match index"},
    "AdvanceCommitIndex": {
        "commit-what-is-not-there": "the leader has the entry",
        "commit-of-old-terms": "the entry is from the leader's current term",
        "commit-without-a-quorum": "a quorum of its configuration agrees",
        "commit-by-the-members-of-the-entry": "members of entry",
    },
    "Apply": {"snapshot-of-other-members": "configuration of a snapshot"},
    "TellCommitted": {
        "tell-what-is-not-committed": "it knows that the entry is committed",
        "tell-another-term": "sent told",
    },
    "LearnCommitted": {
        "learn-from-a-later-term": "the announcement is not from a later term",
        "learn-without-the-entry": "it has the entry",
    },
    "Restart": {
        "know-more-after-restart": "the new commit index is at most the old one",
        "apply-more-on-restart": "it has applied nothing beyond the new commit index",
        "lead-on-after-restart": "leads on",
        "longer-log-after-restart": "longer log",
    },
    "ChangeConfiguration": {
        "change-of-any-term": "the entry is from the current term",
        "change-two-servers": "the new configuration may directly follow the old one",
        "change-before-the-last-is-committed": "the previous change is settled",
        "change-before-an-own-commit": "where changes count at once, an entry of the leader's term is committed",
    },
    "ConfirmRead": {UNCONFIRMED_READ: "confirmed"},
    ANSWER_WRITE: {UNCOMMITTED_WRITE: "committed"},
    PENDING_WRITES: {
        "acknowledge-before-the-write": "acknowledgement",
        "vote-before-the-write": "vote",
        "campaign-before-the-write": "campaign",
        "lead-before-the-write": "lead",
        "count-pending-entries": "commit",
        "overwrite-a-promise": "taken back",
        "write-what-memory-never-had": "invented",
    },
    UNCHANGED: {"vote-changes-without-a-request": "vote", "log-changes-without-entries": "log"},
    "Network": {"receive-what-nobody-sent": "never sent"},
}
"""The guards that the safety proof needs, in the same form as `HARMLESS`."""


EFFECT_NAMES = {
    "HandleRequestVote.vote": "wrong-vote-after-a-request",
    "HandleAppendEntries.log": "wrong-log-after-entries",
}
"""Clearer names for two generated guards, which users could otherwise confuse with the `UNCHANGED` guards."""


def all_guards() -> Iterator[Guard]:
    for table, is_needed in ((HARMLESS, False), (NEEDED, True)):
        for action, guards in table.items():
            yield from (Guard(name, action, guard, is_needed) for name, guard in guards.items())
    # The effect of an action is a guard, too: Restart.log says that a restart keeps the log.
    effects = [(action, value) for action, values in CHANGED_BY.items() for value in values]
    effects += [(action, value) for value, action in USUAL_ACTION_OF.items()]
    for action, value in effects:
        name = f"{action}.{'log' if value == 'last index' else value.replace(' ', '-')}"
        yield Guard(EFFECT_NAMES.get(name, name), action, value, True)


GUARDS = {guard.name: guard for guard in all_guards()}

BY_GUARD = {(guard.action, guard.guard): guard for guard in all_guards()}


def guard_of(violation: StepViolation) -> Guard:
    """Look up the guard (precondition) that `violation` breaks, to get its name and whether safety needs it.

    A guard that this module does not list counts as needed for safety, and `--allow` cannot waive it.
    """
    unnamed = Guard(f"{violation.action}: {violation.guard}", violation.action, violation.guard, True)
    return BY_GUARD.get((violation.action, violation.guard), unnamed)


def allowed_guards(names: Collection[str], other_names: Collection[str] = ()) -> frozenset[str]:
    """Return the names of the guards (preconditions) whose violation the user tolerates with `--allow`.

    Each of `names` is a guard, or an action such as "Timeout". An action stands for those of its guards that safety
    does not depend on.

    Raises UsageError for an unknown name. The error may suggest one of `other_names`, which the caller also accepts.
    """
    allowed: set[str] = set()
    if isinstance(names, str):
        names = [names]
    kind = "guard, action or duty" if other_names else "guard or action"
    advice = "`raftproof docs reference/guards` lists the names for --allow"
    for given in names:
        name = known_name(kind, given, [*GUARDS, *ACTIONS, *HARMLESS, *other_names], advice)
        allowed.update([name] if name in GUARDS else HARMLESS.get(name, ()))
    return frozenset(allowed)
