"""Harmless changes to the specification, for which the proof must still succeed.

Most of them drop a guard that serves liveness or efficiency. If the proof fails for one, it is too specific.
"""

from raftspec.proof import RAFT
from raftspec.raft import leader, n, voted
from tests.checker.proving.safety.controls.changing import (
    harmless,
    with_guard,
    without_assignment,
    without_guard,
)

APPEND_ENTRIES = RAFT.action("AppendEntries")
HANDLE_ACKNOWLEDGEMENT = RAFT.action("HandleAcknowledgement")
STEP_ASIDE = RAFT.action("StepAside")
STEP_DOWN = RAFT.action("StepDown")

HARMLESS = (
    harmless(
        "campaign-as-learner",
        without_guard(RAFT.action("Timeout"), "campaign-as-learner"),
        "A server that is not a voter campaigns.",
        "It needs the votes of a quorum like any other.",
    ),
    harmless(
        "skip-terms",
        without_guard(RAFT.action("UpdateTerm"), "skip-terms"),
        "A server goes to a term in which nobody has campaigned.",
        "A term without a leader endangers nothing.",
    ),
    harmless(
        "acknowledge-committed-as-candidate",
        with_guard(RAFT.action("AcknowledgeCommitted"), "acknowledge-committed-as-candidate", ~leader[n]),
        "A candidate acknowledges what is committed.",
        "It has these entries.",
    ),
    harmless(
        "learn-while-leading",
        without_guard(RAFT.action("LearnCommitted"), "learn-while-leading"),
        "A leader learns from others what is committed.",
        "Others know what the leader has committed itself, or what was committed in earlier terms.",
    ),
    harmless(
        "ask-for-votes-as-follower",
        without_guard(RAFT.action("RequestVote"), "ask-for-votes-as-follower"),
        "A server that is no candidate asks for votes.",
        "Nobody counts these votes: to become a candidate it goes to a new term.",
    ),
    harmless(
        "count-votes-late",
        without_guard(RAFT.action("HandleVote"), "count-votes-late"),
        "A server counts votes that arrive when it is a candidate no more.",
        "It does not become a candidate of that term again.",
    ),
    harmless(
        "keep-vote-in-a-newer-term",
        without_assignment(RAFT.action("UpdateTerm"), voted),
        "A server that has voted once votes only for that candidate in all later terms.",
        "It votes less often: that delays elections and endangers nothing.",
    ),
    harmless(
        "send-a-message-anew",
        without_guard(APPEND_ENTRIES, "send-a-message-anew"),
        "What a message says is replaced as a whole, after it was sent.",
        "The new message is as true as the old one; that messages do not change is for those who read executions.",
    ),
    harmless(
        "step-down-at-will",
        without_guard(STEP_DOWN, "step-down-at-will"),
        "A candidate gives up without having heard of a leader.",
        "It keeps its term and its vote.",
    ),
    harmless(
        "step-down-for-any-leader",
        without_guard(STEP_DOWN, "step-down-for-any-leader"),
        "A candidate gives up when it hears of the leader of another term.",
        "It keeps its term and its vote.",
    ),
    harmless(
        "step-down-again",
        without_guard(STEP_DOWN, "step-down-again"),
        "A server that is no candidate hears of a leader, and is no candidate.",
        "Nothing changes.",
    ),
    harmless(
        "count-acknowledgements-late",
        without_guard(HANDLE_ACKNOWLEDGEMENT, "count-acknowledgements-late"),
        "A server notes acknowledgements that arrive when it leads no more.",
        "Whoever becomes leader begins anew with its match indexes.",
    ),
    harmless(
        "match-index-goes-back",
        without_guard(HANDLE_ACKNOWLEDGEMENT, "match-index-goes-back"),
        "A leader that gets an old acknowledgement believes it.",
        "It commits later, never too much.",
    ),
    harmless(
        "step-aside-again",
        without_guard(STEP_ASIDE, "step-aside-again"),
        "A follower steps down, and is a follower.",
        "Nothing changes.",
    ),
)
"""Each mutant has a remark that explains why it is safe."""
