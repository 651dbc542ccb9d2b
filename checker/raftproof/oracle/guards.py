"""The specification's guards (preconditions): their names for `--allow`, and whether the safety proof needs them.

A guard is needed unless there is evidence that it is not. The evidence is one of these:

- The proof succeeds for a specification without the guard. The guard is then named after the corresponding control in
  tests/checker/proving/safety/controls.
- No invariant of the proof mentions the guard's subject: pre-votes, learners, refusals, and the order and number of
  deliveries.
- Other actions of the specification have the same effect, and the validator takes them: see `ObservedStep`.

Such evidence covers the step itself, but not what a library later does with the state or the messages that the step
leaves behind. So a guard is *harmless* only if these could also occur in a correct cluster, or can affect only the
timing of elections. The other guards that the proof does not need are *neutral*: reports make no claim about them.
"""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from raftproof.common.errors import UsageError, known_name
from raftproof.oracle.action_sequence import CHANGED_BY, USUAL_ACTION_OF
from raftproof.oracle.actions import ACTIONS, ACTIONS_THAT_SEND, MEANINGS, StepViolation
from raftspec import properties


class JudgedGuard(NamedTuple):
    """A guard that the specification names, or a further check of the judge, such as that of an action's effect."""

    name: str
    """The guard's name in reports and in `--allow`. It is phrased as the mistake, such as "vote-twice"."""
    action: str
    is_needed: bool
    """Whether the safety proof relies on this guard, so that a step that breaks it lies outside the proof."""
    is_harmless: bool = False
    """Whether nothing that such a step leaves behind, in memory, on disk or in the network, can endanger safety."""


UNCHANGED = "Unchanged Variables"
"""The action name to report when a value changes although no message could have changed it."""

PENDING_WRITES = "Pending Writes"
"""The action name to report when a vote, an acknowledgement or a commit relies on data that is not on disk."""

ANSWER_WRITE = "Answer to a Write"
"""The action name to report when a server acknowledges a client's write, for which the specification has no action."""

UNCOMMITTED_WRITE = "acknowledge-an-uncommitted-write"

OMITTED_FEATURES = "Omitted Features"
"""The action name to report when a server uses a feature that its design omits."""

SERVED_FEATURE = "use-an-omitted-feature"

NEVER_WAIVED = (UNCOMMITTED_WRITE, SERVED_FEATURE)
"""The guards that no design can waive, because clients would notice, or because the design would contradict itself."""

KEPT_VOTE = "keep-vote-in-a-newer-term"

MISSTATED_ENTRY = ("show-another-log", "send-another-previous-term", "snapshot-of-another-term")
"""The guards that a server breaks if it is wrong about the term of one of its entries, and sends that term."""

UNCONFIRMED_READ = "read-without-a-quorum"
"""The name of the guard that a quorum must confirm each read. It applies only to adapters with "lease_free_reads"."""

HARMLESS = {
    "Timeout": ["campaign-as-leader"],
    "UpdateTerm": ["skip-terms"],
    "RequestPreVote": ["pre-vote-as-leader", "pre-vote-for-an-old-term"],
    "HandleRequestPreVote": ["grant-pre-vote-for-an-old-term", "grant-pre-vote-to-any-log", "grant-pre-vote-unasked"],
    "HandleAppendEntries": ["commit-acknowledged-entries"],
    "RefuseAppendEntries": ["refuse-and-keep-entries"],
    "HandleAcknowledgement": ["match-index-goes-back"],
    "LearnCommitted": ["learn-while-leading"],
}
"""The names of the guards that the safety proof does not need, and whose steps leave nothing harmful, by action."""

NEUTRAL = {
    "Timeout": ["campaign-as-learner"],
    "RequestVote": ["ask-for-votes-as-follower"],
    "UpdateTerm": ["keep-vote-in-a-newer-term", "refuse-in-another-term"],
    "HandleRequestVote": ["repeat-vote"],
    "RequestPreVote": ["pre-vote-with-another-log"],
    "HandleAppendEntries": ["commit-later"],
    "Apply": ["report-other-learners"],
    "Network": ["repeat-or-reorder-messages"],
    OMITTED_FEATURES: [SERVED_FEATURE],
}
"""The names of the other guards that the proof does not need. docs/reference/guards.md gives the risk of each."""

NEEDED = {
    "Timeout": ["campaign-two-changes-behind"],
    "RequestVote": ["show-another-log"],
    "UpdateTerm": ["send-in-another-term"],
    "HandleRequestVote": [
        "vote-in-another-term",
        "no-up-to-date-check",
        "vote-twice",
        "vote-unasked",
        "wrong-vote-after-a-request",
    ],
    "HandleVote": ["count-votes-nobody-gave"],
    "BecomeLeader": ["lead-without-candidacy", "lead-without-a-quorum"],
    "ClientRequest": ["append-of-any-term"],
    properties.LEADER_APPEND_ONLY.name: ["leader-changes-its-log"],
    "AppendEntries": [
        "append-entries-from-anyone",
        "send-more-than-the-log",
        "claim-more-as-committed",
        "send-another-previous-term",
        "send-other-entries",
        "heartbeat-beyond-match",
        "snapshot-of-another-term",
    ],
    "HandleAppendEntries": [
        "no-previous-entry-check",
        "acknowledge-unmatched-entries",
        "fetch-with-another-log",
        "wrong-log-after-entries",
    ],
    "RefuseAppendEntries": ["refuse-what-matches", "truncate-what-matches", "refuse-and-delete-more"],
    "AcknowledgeCommitted": ["acknowledge-what-is-not-committed"],
    "HandleAcknowledgement": ["count-acknowledgements-nobody-sent"],
    "AdvanceCommitIndex": [
        "commit-what-is-not-there",
        "commit-of-old-terms",
        "commit-without-a-quorum",
        "commit-by-the-members-of-the-entry",
    ],
    "Apply": ["snapshot-of-other-members"],
    "TellCommitted": ["tell-what-is-not-committed", "tell-another-term"],
    "LearnCommitted": ["learn-from-a-later-term", "learn-without-the-entry"],
    "Restart": [
        "know-more-after-restart",
        "apply-more-on-restart",
        "lead-on-after-restart",
        "longer-log-after-restart",
    ],
    "ChangeConfiguration": [
        "change-of-any-term",
        "change-two-servers",
        "change-before-the-last-is-committed",
        "change-before-an-own-commit",
    ],
    "ConfirmRead": [UNCONFIRMED_READ],
    ANSWER_WRITE: [UNCOMMITTED_WRITE],
    PENDING_WRITES: [
        "acknowledge-before-the-write",
        "vote-before-the-write",
        "campaign-before-the-write",
        "lead-before-the-write",
        "count-pending-entries",
        "overwrite-a-promise",
        "write-what-memory-never-had",
    ],
    UNCHANGED: ["vote-changes-without-a-request", "log-changes-without-entries"],
    "Network": ["receive-what-nobody-sent"],
}
"""The names of the guards that the safety proof needs, by action."""

EFFECT_NAMES = {
    ("RequestPreVote", "sent pre_vote_request"): "pre-vote-with-another-log",
    ("HandleRequestPreVote", "sent pre_vote"): "grant-pre-vote-unasked",
    ("RequestVote", "sent request_vote"): "show-another-log",
    ("HandleRequestVote", "sent vote"): "vote-unasked",
    ("HandleRequestVote", "vote"): "wrong-vote-after-a-request",
    (properties.LEADER_APPEND_ONLY.name, "log"): "leader-changes-its-log",
    ("AppendEntries", "append_prev_term"): "send-another-previous-term",
    ("AppendEntries", "append_entry"): "send-other-entries",
    ("HandleAppendEntries", "log"): "wrong-log-after-entries",
    ("TellCommitted", "sent told"): "tell-another-term",
}
"""The names under which a wrong value after an action is reported, by action and variable. Others are generated."""


def effect_name(action: str, value: str) -> str:
    """Return the name under which a wrong value after an action is reported, such as "Restart.log"."""
    value = "log" if value == "last index" else value
    return EFFECT_NAMES.get((action, value), f"{action}.{value.replace(' ', '-')}")


def all_guards() -> Iterator[JudgedGuard]:
    for table in (HARMLESS, NEUTRAL, NEEDED):
        for action, names in table.items():
            yield from (JudgedGuard(name, action, table is NEEDED, table is HARMLESS) for name in names)
    effects = [(action, value) for action, values in CHANGED_BY.items() for value in values]
    effects += [(action, value) for value, action in USUAL_ACTION_OF.items()]
    for action, value in effects:
        yield JudgedGuard(effect_name(action, value), action, True)


GUARDS = {guard.name: guard for guard in all_guards()}

GUARDS_OF_SENDS = frozenset(guard.name for guard in GUARDS.values() if guard.action in ACTIONS_THAT_SEND) | {
    "acknowledge-before-the-write",
    "acknowledge-unmatched-entries",
    "campaign-before-the-write",
    "fetch-with-another-log",
    "lead-before-the-write",
    "refuse-in-another-term",
    "send-in-another-term",
    "vote-before-the-write",
    "vote-in-another-term",
    "vote-unasked",
}
"""The guards that a step breaks by sending a message, which reports then show."""


def guard_of(violation: StepViolation) -> JudgedGuard:
    """Look up the guard (precondition) that `violation` breaks, to get its name and whether safety needs it.

    A guard that this module does not list counts as needed for safety, and `--allow` cannot waive it.
    """
    listed = GUARDS.get(violation.guard) or GUARDS.get(effect_name(violation.action, violation.guard))
    if listed is None and violation.action == violation.guard:  # a property that a design waives
        return JudgedGuard(violation.action, violation.action, True)
    return listed or JudgedGuard(f"{violation.action}: {violation.guard}", violation.action, True)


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
        if given in MEANINGS and given not in (*GUARDS, *other_names):
            raise UsageError(f"the guard {given!r} of the specification cannot be waived: {advice}")
        name = known_name(kind, given, [*GUARDS, *ACTIONS, *HARMLESS, *NEUTRAL, *other_names], advice)
        allowed.update([name] if name in GUARDS else [*HARMLESS.get(name, ()), *NEUTRAL.get(name, ())])
    return frozenset(allowed)
