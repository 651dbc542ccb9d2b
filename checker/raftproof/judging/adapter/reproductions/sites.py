"""Decide which kinds of step a library probably handles with the same code, so that they share one finding.

Two bugs can break one guard, such as a leader that commits at a write and a wrong count of acknowledgements. Only the
kinds of their steps tell them apart. But one bug also shows in many kinds of step: a function that builds a wrong
message runs after every input, and a server of any role handles a newer leader's entries as a follower.
"""

from raftproof.judging.findings.symptoms import DeviationKind
from raftproof.oracle.guards import GUARDS

OF_ANY_INPUT = frozenset(
    ["snapshot-of-other-members", "count-pending-entries"]
    + [
        guard.name
        for guard in GUARDS.values()
        if guard.action in ("Timeout", "RequestVote", "AppendEntries", "TellCommitted")
    ]
)
"""The guards of decisions that depend on the server's state alone, whichever input has prompted them."""

CAMPAIGNS = ("a timer", "TimeoutNow", "PreVoteResponse")
CHANGES = ("change", "change_voters")
APPENDS = (*CAMPAIGNS, *CHANGES, "RequestVoteResponse", "propose")

ALIKE_INPUTS = {
    "UpdateTerm": CAMPAIGNS,
    "BecomeLeader": CAMPAIGNS,
    "AdvanceCommitIndex": APPENDS,
    "ChangeConfiguration": CHANGES,
    "ConfirmRead": ("AppendEntriesResponse", "HeartbeatResponse", "Other", "a timer"),
}
"""For some actions, the inputs after which libraries usually call one function, such as the one that commits."""

FROM_LEADER = ("AppendEntries", "Heartbeat", "InstallSnapshot")

SAVED_BY_EACH_ROLE = ("Restart.vote", "Restart.log")
"""The values that a follower saves in one place, and a candidate or a leader in another."""


def site_of(kind: DeviationKind) -> tuple[str, ...]:
    """Return a key that is equal for the kinds of step in which a guard is probably broken by the same code."""
    guard, role, input, message_term = kind
    action = GUARDS[guard].action if guard in GUARDS else ""
    role = "follower" if role == "pre-candidate" else role
    # A server adopts a newer term before it handles the message, so only an older term is another kind of input.
    age = "older" if message_term == "older" else ""
    if guard in OF_ANY_INPUT:
        return ()
    alike = ALIKE_INPUTS.get(action, ())
    if input in alike and not (alike == CAMPAIGNS and role == "leader"):  # a leader handles these inputs elsewhere
        return (age,)
    if input == "restart":
        return (input, "campaigned" if role != "follower" and guard in SAVED_BY_EACH_ROLE else "")
    is_about_role = action == "BecomeLeader" or guard == "UpdateTerm.role"
    is_handled_alike = message_term in ("older", "newer") or input in FROM_LEADER
    return (input, age, "follower" if is_handled_alike and not is_about_role else role)
