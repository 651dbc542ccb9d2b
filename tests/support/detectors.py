"""Which tools detect each harmful mutant of the core.

`.ci/run` finds every mutant once, most of them within their own bounds, and gives a few to each other tool.
`make soak` takes its cases from this table: the suite, the provers and the adapter judge get all mutants that are
declared for them, and the other searches one for each property. The random walks and `torture` try a selection, which
their tests list.
"""

from collections.abc import Iterable
from typing import NamedTuple

from raftproof.checking.raft import MUTANTS

TERMS = frozenset({"terms"})
"""The term-by-term search, without hints. It does not cover reads or liveness, and cannot afford seven servers."""

ABSTRACTION = frozenset({"abstraction"})
"""The abstraction search, which raises an alarm for any safety property."""


ADAPTER_JUDGE = frozenset({"adapter judge"})
"""The default suite of `judge adapter`, which also finds liveness violations."""

ALL = TERMS | ABSTRACTION | ADAPTER_JUDGE


class Detectors(NamedTuple):
    """The tools that detect one mutant."""

    exploration: str
    """An exploration in the suite of `raftproof check` that ends in a violation. Choose a small one."""
    searches: frozenset[str]
    code: str | None = None
    """A theorem of `prove code` that fails."""
    liveness: str | None = None
    """An input whose step lemmas `prove liveness` refutes."""


DETECTORS = {
    "vote-for-whoever-asks-first": Detectors("elections", ALL, code="RequestVote"),
    "compare-index-only": Detectors("script: voter", ALL, code="RequestVote"),
    "compare-term-only": Detectors("new leader", ALL, code="RequestVote"),
    "step-down-clears-vote": Detectors("elections", ALL, code="InstallSnapshot"),
    "count-old-votes": Detectors("elections", ALL, code="RequestVoteResponse"),
    "half-rounded-down": Detectors("elections", ALL, code="RequestVoteResponse"),
    "half-rounded-up": Detectors("late transfer", ALL, code="RequestVoteResponse"),
    "sticky-server-grants-votes": Detectors("PreVote", ALL, code="RequestVote"),
    "never-persist-vote": Detectors("elections", ALL, code="RequestVote"),
    "persist-vote-later": Detectors("crash points", ALL, code="RequestVote"),
    "send-before-persist": Detectors("crash points", ALL, code="RequestVote"),
    "forget-log": Detectors("elections", ALL, code="RequestVote"),
    "commit-unwritten-entries": Detectors("one server", TERMS | ABSTRACTION, code="Postponed writes are safe"),
    "commit-old-terms": Detectors("Figure 8", ALL, code="AppendEntriesResponse"),
    "truncate-always": Detectors("new leader", ALL, code="AppendEntries"),
    "heartbeat-truncates": Detectors("replication", ALL, code="AppendEntries"),
    "overwrite-uncommitted": Detectors("replication", ALL, code="ClientRequest"),
    "no-consistency-check": Detectors("script: voter", ALL, code="AppendEntries"),
    "count-old-refusals": Detectors("new leader", TERMS | ABSTRACTION, code="AppendEntriesResponse"),
    "commit-beyond-match": Detectors("snapshots", ALL, code="AppendEntries"),
    "commit-goes-back": Detectors("elections", ALL, code="AppendEntries"),
    "match-goes-back": Detectors("replication", TERMS | ABSTRACTION, code="AppendEntriesResponse"),
    "every-rejection-backs-up": Detectors("elections", TERMS | ABSTRACTION, code="AppendEntriesResponse"),
    "last-term-of-no-entry": Detectors("script: voter", ALL, code="RequestVote"),
    "append-behind-snapshot": Detectors("snapshots", ALL, code="AppendEntries"),
    "snapshot-one-too-late": Detectors("snapshots", ALL, code="HeartbeatTimeout"),
    "snapshot-sets-term": Detectors("snapshots and elections", ALL, code="InstallSnapshot"),
    "snapshot-drops-suffix": Detectors("snapshots and elections", ALL, code="InstallSnapshot"),
    "install-stale-snapshot": Detectors("snapshots", ALL, code="InstallSnapshot"),
    "compact-uncommitted": Detectors("snapshots", ALL, code="Compact"),
    "forget-snapshot": Detectors("one server", ALL, code="Start"),
    "snapshot-keeps-conflict": Detectors("script: voter", ALL, code="InstallSnapshot"),
    "change-while-pending": Detectors("members", ALL, code="ClientRequest"),
    "change-before-own-commit": Detectors("script: competing changes", ALL, code="ClientRequest"),
    "count-learners": Detectors("learners", ALL, code="AppendEntriesResponse"),
    "members-from-file": Detectors("members from a snapshot", ALL, code="RequestVoteResponse"),
    "snapshot-has-uncommitted-members": Detectors("members from a snapshot", ALL, code="Compact"),
    "snapshot-keeps-old-members": Detectors("members and snapshots", ALL, code="InstallSnapshot"),
    "step-aside-clears-vote": Detectors("one server", ALL, code="CheckQuorum"),
    "read-before-own-commit": Detectors("reads", ALL - TERMS, code="ReadRequest"),
    "late-heartbeat-confirms": Detectors("reads", ALL - TERMS, code="ReadRequest"),
    "read-without-confirming": Detectors("reads", ALL - TERMS, code="ReadRequest"),
    "learner-confirms-leader": Detectors("members and reads", ALL - TERMS, code="ReadRequest"),
    "read-locally-without-leader": Detectors("reads", ALL - TERMS, code="ReadRequest"),
    "only-followers-install": Detectors(
        "script: voter", ADAPTER_JUDGE, code="InstallSnapshot", liveness="InstallSnapshot"
    ),
    "write-hides-pending-change": Detectors("script: removed leader", ALL, code="ClientRequest"),
    "ranking-goes-stale": Detectors("writes with 7 voters", ALL - TERMS, code="CheckQuorum"),
    "followers-apply-garbage": Detectors("elections", ALL, code="AppendEntries"),
    "snapshot-not-restored": Detectors("snapshots", ALL, code="InstallSnapshot"),
    "never-reset-timer": Detectors("elections", TERMS | ABSTRACTION, code="RequestVote", liveness="AppendEntries"),
    "rejection-keeps-timer": Detectors(
        "elections", TERMS | ABSTRACTION, code="AppendEntries", liveness="AppendEntries"
    ),
    "campaigning-leader-sends-heartbeats": Detectors("elections", TERMS | ABSTRACTION, code="ElectionTimeout"),
    "steps-down-for-pre-vote": Detectors("PreVote", TERMS | ABSTRACTION, code="RequestPreVote"),
    "isolated-leader-stays": Detectors("one server", TERMS | ABSTRACTION, code="CheckQuorum", liveness="CheckQuorum"),
    "old-term-confirms-read": Detectors("reads in two terms", ABSTRACTION, code="AppendEntriesResponse"),
    "unlimited-batch": Detectors("replication", TERMS | ABSTRACTION, code="HeartbeatTimeout"),
    "pre-vote-keeps-term": Detectors("PreVote", ADAPTER_JUDGE, liveness="RequestPreVote"),
    "pre-vote-in-old-term": Detectors("PreVote", ADAPTER_JUDGE, liveness="RequestPreVote"),
    "stays-with-dead-leader": Detectors("PreVote", ADAPTER_JUDGE, liveness="RequestPreVote"),
    "commit-scan-stops": Detectors("new leader", ADAPTER_JUDGE, liveness="RequestVoteResponse"),
    "learner-refuses-vote": Detectors("script: outgoing leader", ADAPTER_JUDGE, liveness="RequestVote"),
    "learner-never-campaigns": Detectors("script: leading learner", ADAPTER_JUDGE, liveness="RequestVote"),
    "removed-leader-never-campaigns": Detectors("a removal and a restart", ADAPTER_JUDGE, liveness="ElectionTimeout"),
    "reject-behind-snapshot": Detectors("snapshots", ADAPTER_JUDGE, liveness="AppendEntries"),
    "learner-read-stays-at-leader": Detectors("learners", ADAPTER_JUDGE, liveness="ReadIndexRequest"),
    "stickiness-blocks-transfer": Detectors("PreVote", ADAPTER_JUDGE, liveness="RequestVote"),
    "follows-only-its-candidate": Detectors("liveness", ADAPTER_JUDGE, liveness="AppendEntries"),
    "pipeline-undoes-backoff": Detectors("new leader", ADAPTER_JUDGE, liveness="AppendEntriesResponse"),
    "joint-election-by-union": Detectors("PreVote + joint", ALL, code="RequestVoteResponse"),
    "joint-commit-by-new-voters": Detectors("script: joint consensus", ALL, code="AppendEntriesResponse"),
    "leave-joint-early": Detectors("joint elections", ALL, code="HeartbeatTimeout"),
    "new-leader-stays-joint": Detectors("joint consensus", ADAPTER_JUDGE, liveness="HeartbeatTimeout"),
    "outgoing-voter-abstains": Detectors("joint consensus", ADAPTER_JUDGE, liveness="ElectionTimeout"),
    "repeat-unacknowledged": Detectors("replication", TERMS | ABSTRACTION),
    "full-window-leaks": Detectors("flow control", TERMS | ABSTRACTION),
    "snapshot-at-every-heartbeat": Detectors("lost snapshots", TERMS | ABSTRACTION),
    "lost-snapshot-is-never-repeated": Detectors("snapshots", ADAPTER_JUDGE, liveness="HeartbeatTimeout"),
    "heartbeat-ends-no-probe": Detectors("liveness", ADAPTER_JUDGE, liveness="AppendEntriesResponse"),
    "cached-members-survive-snapshot": Detectors("script: stale removed", TERMS | ABSTRACTION, code="RequestVote"),
    "chunks-delay-elections": Detectors("PreVote", frozenset()),
    "pause-restarts-election-timer": Detectors("PreVote", frozenset()),
    "pause-restarts-quorum-timer": Detectors("PreVote", frozenset()),
    "asks-one-first": Detectors("a promotion is undone", frozenset(), liveness="PreVoteResponse"),
}

# Exploring these mutants takes long, so in the small size only a prover catches them.
LEFT_TO_CODE_PROOF = ("snapshot-drops-suffix", "snapshot-keeps-old-members", "change-before-own-commit")
LEFT_TO_LIVENESS_PROOF = (
    "pre-vote-keeps-term",
    "pre-vote-in-old-term",
    "stays-with-dead-leader",
    "asks-one-first",
    "learner-refuses-vote",
)


def mutants_detected_by(search: frozenset[str]) -> list[str]:
    return [name for name, detectors in DETECTORS.items() if search <= detectors.searches]


def one_per_property(names: Iterable[str]) -> list[str]:
    """Return the first of the named mutants for each property that they violate."""
    chosen: dict[str | None, str] = {}
    for name in names:
        chosen.setdefault(MUTANTS[name].violates, name)
    return list(chosen.values())
