"""The names of the duties, which the adapter judge checks: see `raftproof.judging.adapter.duties`.

A design may waive a duty, so the tools that cannot import the judge must know these names too.
"""

ELECTION_DUTIES = (
    "campaign-at-timeout", "campaign-for-a-reason", "ask-before-a-new-term", "apply-changes-before-campaigning",
    "ask-all-voters", "win-with-a-quorum", "wait-for-pre-votes", "keep-campaigning", "grant-a-free-vote",
    "vote-as-a-learner", "vote-for-an-unknown-server", "ignore-disruptive-servers", "adopt-a-newer-term",
    "answer-an-old-leader", "answer-an-old-candidate",
)  # fmt: skip

TIMER_DUTIES = (
    "time-out", "wait-after-a-heartbeat", "wait-after-a-vote", "send-heartbeats", "keep-leading",
    "step-down-without-a-quorum", "step-down-when-removed",
)  # fmt: skip

REPLICATION_DUTIES = (
    "follow-the-leader", "follow-an-unknown-leader", "acknowledge-all-entries", "announce-the-election",
    "begin-with-a-no-op", "back-off", "replicate-in-time", "commit-in-time", "send-entries-at-once",
    "send-commits-at-once", "send-committed-changes-at-once",
)  # fmt: skip

REQUEST_DUTIES = (
    "append-writes", "pipeline-writes", "append-or-refuse-writes", "forward-writes", "append-forwarded-writes",
    "accept-a-change", "forward-reads", "serve-reads", "serve-early-reads", "serve-late-reads",
)  # fmt: skip

TRANSFER_DUTIES = (
    "forward-transfers", "start-a-transfer", "finish-a-transfer", "hold-writes-during-a-transfer", "give-up-a-transfer",
    "transfer-only-to-voters", "transfer-only-on-request", "transfer-only-when-ready", "take-over",
    "vote-for-a-successor",
)  # fmt: skip

DUTY_NAMES = (*ELECTION_DUTIES, *TIMER_DUTIES, *REPLICATION_DUTIES, *REQUEST_DUTIES, *TRANSFER_DUTIES)
