"""Map each message that etcd's raft sends to the action of the Raft specification that may send it."""

from typing import NamedTuple

from raftproof.common.wording import counted
from raftproof.judging.trace.etcd.events import NO_VOTE, EtcdMessage
from raftproof.judging.trace.etcd.possible_states import PendingMessage, require_bounded_copy
from raftproof.oracle.action_sequence import ActionSequence
from raftproof.oracle.actions import Append, Fact, StepViolation


def send_request(sequence: ActionSequence, message: EtcdMessage) -> Append | None:
    """Check that the specification lets the server send this request, by taking the action that sends it.

    Return the equivalent AppendEntries for a MsgApp, MsgHeartbeat or MsgSnap, and None for a MsgVote.
    """
    log = sequence.now.log
    term = message.term
    index = message.index
    match message.type:
        case "MsgVote":
            sequence.take("RequestVote")
            if Fact("request_vote", (sequence.n, term, index, message.log_term)) not in sequence.sent_facts:
                raise StepViolation(
                    "RequestVote", f"the sender's log ends at {log.last} in term {log.term_at(log.last)}"
                )
            return None
        case "MsgHeartbeat":
            return sequence.send_heartbeat(message.to, term, message.commit)
        case "MsgSnap":
            return sequence.send_snapshot(term, message.entries)
    entries = log.part(index, index + message.entries)
    if entries.last != index + message.entries:
        raise StepViolation(
            "AppendEntries", f"the log {log} lacks the {counted(message.entries, 'entry', 'entries')} after {index}"
        )
    require_bounded_copy(entries)
    return sequence.send(Append(term, sequence.n, message.log_term, entries, message.commit))


def respond(sequence: ActionSequence, message: EtcdMessage, pending: PendingMessage | None) -> PendingMessage | None:
    """Check that the specification lets the server answer the request `pending` with `message`.

    Return `pending` if the request may still be handled later, or None if this response finishes it.
    """
    if message.type == "MsgVoteResp" and message.to == sequence.n:
        if message.reject or sequence.now.voted_for != sequence.n or not sequence.now.candidate:
            raise StepViolation("Timeout", "it votes for itself but is not a candidate with that vote")
        return pending
    if pending is None or pending.message.source != message.to or pending.message.type not in ANSWERED_BY[message.type]:
        received = pending.message if pending else "nothing"
        raise StepViolation("Network", f"it responds to {message.to}, but has received {received}")
    match message.type:
        case "MsgVoteResp" if not message.reject:
            pending.vote(sequence)
        case "MsgAppResp":
            return acknowledge(sequence, message, pending)
        case "MsgHeartbeatResp" if pending.message.term == sequence.now.current_term:
            pending.handle(sequence)
    return None


def acknowledge(sequence: ActionSequence, message: EtcdMessage, pending: PendingMessage) -> PendingMessage | None:
    """Check that the specification lets a follower accept or reject the request `pending` with this MsgAppResp.

    Return `pending` if the request may still be handled later, or None if this response finishes it.
    """
    if pending.append is None or (not message.reject and message.index == 0):
        return pending
    append = pending.contents(sequence.now.log)
    index = message.index
    if message.reject:
        if index != append.entries.start:
            raise StepViolation("RefuseAppendEntries", f"it rejects index {index}, not {append.entries.start}")
        sequence.take("RefuseAppendEntries", append=append, i=sequence.now.log.last)
    elif index == append.entries.last and not append.entries.start < index <= sequence.now.commit_index:
        sequence.handle(append)
    elif index > sequence.acknowledged_in(message.term):
        sequence.take("AcknowledgeCommitted", append=append, i=index)
    return None


ANSWERED_BY = {
    "MsgVoteResp": ("MsgVote",),
    "MsgAppResp": ("MsgApp", "MsgHeartbeat", "MsgSnap"),
    "MsgHeartbeatResp": ("MsgHeartbeat",),
}
"""Maps each type of response to the types of requests that it can answer."""


class MessageType(NamedTuple):
    """For one type of etcd message: the specification's action that sends it, and the fields that it may set."""

    action: str
    fields: tuple[str, ...]


MESSAGE_TYPES = {
    "MsgVote": MessageType("RequestVote", ("index", "log_term")),
    "MsgVoteResp": MessageType("HandleRequestVote", ("reject",)),
    "MsgApp": MessageType("AppendEntries", ("entries", "log_term", "index", "commit")),
    "MsgHeartbeat": MessageType("AppendEntries", ("commit",)),
    "MsgSnap": MessageType("AppendEntries", ("entries",)),
    "MsgAppResp": MessageType("HandleAppendEntries", ("index", "reject")),
    "MsgHeartbeatResp": MessageType("HandleAppendEntries", ()),
}


def require_fields(message: EtcdMessage, commit: int) -> None:
    """Raise StepViolation if a message sets a field that its type does not use.

    As exceptions, a MsgAppResp may carry the sender's commit index, and a rejection may tell the leader where to
    continue.
    """
    action, used = MESSAGE_TYPES[message.type]
    if message.reject:
        used = (*used, "log_term", "hint")
    if message.type == "MsgAppResp" and message.commit == commit:
        used = (*used, "commit")
    for name in ("entries", "log_term", "index", "commit", "vote", "reject", "hint"):
        value = getattr(message, name)
        if value not in (0, NO_VOTE) and name not in used:
            raise StepViolation(action, f"unexpected {name} {value} in a {message.type}")
