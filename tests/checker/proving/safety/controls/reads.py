"""Mutants of the actions for reads."""

from raftspec.logic import TRUE
from raftspec.raft import (
    ACKNOWLEDGE_READS,
    ANSWER_READ,
    CHOOSE_READ_INDEX,
    CONFIRM_READ,
    START_READ,
    current_term,
    n,
    read_ack,
    x,
)
from tests.checker.proving.safety.controls.changing import mutant, with_assignments, without_guard

STALE = "Linearizable Reads"
COVERS_EARLIER_TERMS = ("Read Index Covers Earlier Terms",)
COVERS_ALL_TERMS = ("Confirmed Index Covers All Terms",)

READS = (
    mutant(
        "reuse-a-request-id",
        without_guard(START_READ, "reuse-a-request-id"),
        "A server uses the request id of an earlier read again.",
        COVERS_ALL_TERMS,
        STALE,
    ),
    mutant(
        "choose-as-follower",
        without_guard(CHOOSE_READ_INDEX, "choose-as-follower"),
        "A follower chooses the read index.",
        COVERS_EARLIER_TERMS,
        STALE,
    ),
    mutant(
        "choose-before-the-read",
        without_guard(CHOOSE_READ_INDEX, "choose-before-the-read"),
        "A leader uses an index that it chose before the read.",
        ("Indexed Reads Have Started",),
        STALE,
    ),
    mutant(
        "choose-below-the-commit-index",
        without_guard(CHOOSE_READ_INDEX, "choose-below-the-commit-index"),
        "A leader chooses an earlier entry of its term.",
        COVERS_EARLIER_TERMS,
        STALE,
    ),
    mutant(
        "choose-before-an-own-entry",
        without_guard(CHOOSE_READ_INDEX, "choose-before-an-own-entry"),
        "A new leader chooses its commit index, which may be lower than that of the leader before it.",
        COVERS_EARLIER_TERMS,
        STALE,
    ),
    mutant(
        "acknowledge-future-reads",
        with_assignments(ACKNOWLEDGE_READS, read_ack[n, current_term[n], x].becomes(TRUE)),
        "The answer to a heartbeat also counts for reads that start later.",
        ("Acknowledged Reads Have Started",),
        STALE,
    ),
    mutant(
        "confirm-any-index",
        without_guard(CONFIRM_READ, "confirm-any-index"),
        "A leader confirms another index than it has chosen.",
        COVERS_ALL_TERMS,
        STALE,
    ),
    mutant(
        "confirm-without-answers",
        without_guard(CONFIRM_READ, "confirm-without-answers"),
        "A leader confirms a read without a round of heartbeats.",
        COVERS_ALL_TERMS,
        STALE,
    ),
    mutant(
        "confirm-by-any-quorum",
        without_guard(CONFIRM_READ, "read-without-a-quorum"),
        "A leader confirms a read with a quorum of another configuration.",
        COVERS_ALL_TERMS,
        STALE,
    ),
    mutant(
        "confirm-as-follower",
        without_guard(CONFIRM_READ, "confirm-as-follower"),
        "A follower confirms a read with a quorum of the configuration that it knows.",
        COVERS_ALL_TERMS,
        STALE,
    ),
    mutant(
        "answer-unconfirmed",
        without_guard(ANSWER_READ, "answer-unconfirmed"),
        "A server answers a read without asking the leader.",
        COVERS_ALL_TERMS,
        STALE,
    ),
    mutant(
        "answer-before-applying",
        without_guard(ANSWER_READ, "answer-before-applying"),
        "A server answers a read before it has applied the entry at the read index.",
        COVERS_ALL_TERMS,
        STALE,
    ),
)


READ_ACTIONS = ("StartRead", "ChooseReadIndex", "AcknowledgeReads", "ConfirmRead", "AnswerRead")
