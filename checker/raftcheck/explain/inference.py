"""Infer which actions of the specification a step consists of.

The inferred actions are then evaluated. A wrong guess can cause a false rejection but never hide an error, because the
state at the end must be the reported one, and an action must allow every sent message.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from raftcheck.explain import steps as msg
from raftcheck.explain.actions import ActionSequence, Append, Refused
from raftcheck.explain.log import Log, LogEntry
from raftcheck.explain.server import Server
from raftcheck.explain.steps import TraceState, TraceStep

PRE_VOTES = (msg.PreVote, msg.PreVoteResponse)
ABOUT_VOTES = (msg.RequestVote, msg.RequestVoteResponse, *PRE_VOTES)
FROM_LEADER = (msg.AppendEntries, msg.Heartbeat, msg.InstallSnapshot)


Content = Append | int | None
"""The content of a message besides its fields: its entries; for one about votes, the term of its sender."""


def infer_actions(sequence: ActionSequence, step: TraceStep, content: Content, log: Log) -> None:
    """Take the actions that a step consists of. `content` is that of the received message, `log` the reported log."""
    change_term(sequence, step)
    message = step.message
    match message:
        case msg.RequestVote():
            receive_vote_request(sequence, step, message)
        case msg.PreVote():
            receive_pre_vote(sequence, step, message)
        case msg.RequestVoteResponse(granted=True):
            sequence.count_vote(message.sender, message.term)
        case msg.AppendEntriesResponse(success=True):
            sequence.count_acknowledgement(message.sender, message.term, message.index)
    if message is not None and isinstance(content, Append) and content.term == sequence.now.current_term:
        receive_append(sequence, step, message, content)
    if isinstance(message, ABOUT_VOTES) and step.state.commit == message.commit > sequence.now.commit_index:
        i, u, t = message.commit, message.commit_term, content
        sequence.take("LearnCommitted", ("told", (i, u, t)), i=i, u=u, t=t)
    if (sequence.now.candidate or sequence.now.leader) and step.state.role in ("follower", "pre-candidate"):
        while sequence.now.leader and sequence.now.commit_index < step.state.commit:
            commit(sequence, step)  # a leader that is removed steps down when that is committed
        sequence.take("StepAside")  # without a message from a leader
    if step.state.role == "leader":
        act_as_leader(sequence, step, log)
    apply_changes(sequence, step)


def change_term(sequence: ActionSequence, step: TraceStep) -> None:
    """Take UpdateTerm for a newer term, or Timeout if the server has started an election."""
    state, message = step.state, step.message
    is_heard = message is not None and message.term == state.term and not isinstance(message, PRE_VOTES)
    starts = state.vote == sequence.n and state.role in ("candidate", "leader") and not is_heard
    while sequence.now.current_term < state.term:
        if starts and sequence.now.current_term + 1 == state.term:
            apply_changes(sequence, step)
            sequence.take("Timeout")
        else:
            sequence.take("UpdateTerm", t=state.term - 1 if starts else state.term)


# Received messages


def receive_vote_request(sequence: ActionSequence, step: TraceStep, message: msg.RequestVote) -> None:
    """Take HandleRequestVote if the vote changes or is sent. A rejection needs no action."""
    answers = [sent for sent in step.sends if isinstance(sent, msg.RequestVoteResponse) and sent.to == message.sender]
    is_noted = step.state.vote == message.sender and sequence.now.voted_for != message.sender
    if is_noted or any(answer.granted for answer in answers):
        sequence.vote(message.sender, message.term, message.last_index, message.last_term)


def receive_pre_vote(sequence: ActionSequence, step: TraceStep, message: msg.PreVote) -> None:
    """Take HandleRequestPreVote if a vote is promised. A rejection needs no action."""
    if any(isinstance(sent, msg.PreVoteResponse) and sent.granted for sent in step.sends):
        c, t, i, u = message.sender, message.term, message.last_index, message.last_term
        sequence.take("HandleRequestPreVote", ("pre_vote_request", (c, t, i, u)), c=c, t=t, i=i, u=u)


def receive_append(sequence: ActionSequence, step: TraceStep, message: msg.Message, append: Append) -> None:
    """Take the actions of a follower that receives entries: append, acknowledge or reject them."""
    if step.state.role != "candidate":
        sequence.follow_leader(append)
    if sequence.now.candidate or sequence.now.leader:
        return
    answers = [sent for sent in step.sends if isinstance(sent, msg.AppendEntriesResponse) and sent.to == message.sender]
    if isinstance(message, msg.InstallSnapshot):
        append = append.without_known_entries(sequence.now.log)
    last = append.entries.last
    is_changed = step.log is not None or step.state.commit != sequence.now.commit_index
    if step.state.last < append.entries.start or any(not one.success and one.term == append.term for one in answers):
        sequence.take("RefuseAppendEntries", append=append, i=step.state.last)
    elif is_changed or any(answer.success and answer.index == last for answer in answers):
        if not is_changed and last <= sequence.now.commit_index:
            sequence.take("AcknowledgeCommitted", append=append, i=last)
        else:
            sequence.handle(append)
    for answer in answers:
        if answer.success and answer.index > sequence.acknowledged_in(append.term):
            sequence.take("AcknowledgeCommitted", append=append, i=answer.index)


# Actions without a message


def act_as_leader(sequence: ActionSequence, step: TraceStep, log: Log) -> None:
    """Take the actions of a leader: become leader, append entries, commit."""
    if not sequence.now.leader:
        sequence.become_leader()
    if not log.first_difference(sequence.now.log) > sequence.now.log.last:
        reason = f"the leader's log is {sequence.now.log}, but {log} is reported"
        raise Refused("Leader Append-Only", reason, "log")
    for index in range(sequence.now.log.last + 1, log.last + 1):
        entry = log.entry(index)
        if entry.change is not None:
            if sequence.now.commit_index < (committed := min(step.state.commit, index - 1)):
                with suppress(Refused):  # the commit may also need the new configuration
                    sequence.commit(committed)
            apply_changes(sequence, step)  # before a new one is appended
        sequence.append_entry(entry)
    while sequence.now.commit_index < step.state.commit:
        commit(sequence, step)


def commit(sequence: ActionSequence, step: TraceStep) -> None:
    """Advance the commit index to the reported one. If that needs a configuration change in force, commit it first."""
    change = sequence.next_change()
    try:
        sequence.commit(step.state.commit)
    except Refused:
        if not 0 < change <= step.state.commit:
            raise
        if change > sequence.now.commit_index:
            sequence.commit(change)
        sequence.apply_change(change, sequence.now.log.change_at(change))


def apply_changes(sequence: ActionSequence, step: TraceStep) -> None:
    """Apply committed configuration changes up to the reported configuration; all if none is reported."""
    wanted = step.state.configuration
    while sequence.now.configuration != wanted and 0 < (change := sequence.next_change()) <= sequence.now.commit_index:
        sequence.apply_change(change, sequence.now.log.change_at(change))


# The state after the step


def require_equal(sequence: ActionSequence, state: TraceState, log: Log) -> None:
    """Raise Refused unless the actions lead to the reported state."""
    now, members = sequence.now, state.configuration
    role = "follower" if state.role == "pre-candidate" else state.role
    for name, known, shown in (
        ("term", now.current_term, state.term),
        ("vote", now.voted_for, state.vote),
        ("role", now.role, role),
        ("last index", now.log.last, state.last),
        ("log", now.log, log),
        ("commit index", now.commit_index, state.commit),
        ("configuration", now.configuration, now.configuration if members is None else members),
    ):
        if known != shown:
            raise sequence.mismatch(name, known, shown)


def unexplained_counts(sequence: ActionSequence, state: TraceState, matched: Mapping[str, int]) -> Iterator[Refused]:
    """Yield a refusal for votes that were not given, and for match indexes that were not acknowledged or go back.

    Lower values are allowed: a server that knows less can only do less. `matched` has the last match indexes of this
    term.
    """
    now = sequence.now
    if state.votes is not None and not state.votes <= now.votes_granted:
        reason = f"it counts a vote of {', '.join(sorted(state.votes - now.votes_granted))}"
        yield Refused("HandleVote", reason, "votes")
    known = {**dict(now.match_index), sequence.n: now.log.last}
    for follower, index in (state.match or {}).items():
        if index > known.get(follower, 0):
            reason = f"match index {index} of {follower}, which has acknowledged {known.get(follower, 0)}"
            yield Refused("HandleAcknowledgement", reason, "match index")
        if index < matched.get(follower, 0):
            reason = f"the match index of {follower} goes back from {matched[follower]} to {index}"
            yield Refused("HandleAcknowledgement", reason, "match index goes back")


# Sent messages


def content_of(message: msg.Message, sender: Server) -> Content:
    """Return the content of a message; `sender` is the state of its sender."""
    log, n, term = sender.log, message.sender, message.term
    match message:
        case msg.AppendEntries():
            entries = (LogEntry(entry.term, entry.configuration) for entry in message.entries)
            sent = Log(message.prev_index, message.prev_index).followed_by(entries)
            return Append(term, n, message.prev_term, sent, message.commit)
        case msg.Heartbeat(commit=commit):
            return Append(term, n, log.term_at(commit), log.part(commit, commit), commit)
        case msg.InstallSnapshot(index=index):
            return Append(term, n, 0, log.part(0, index), index)
    return sender.current_term if isinstance(message, ABOUT_VOTES) else None


def check_sent(sequence: ActionSequence, message: msg.Message) -> None:
    """Raise Refused unless an action allows a sent message."""
    if isinstance(message, FROM_LEADER):
        sequence = sequence.while_leading()
    term = sequence.now.current_term
    if not isinstance(message, (*PRE_VOTES, msg.Other)) and message.term != term:
        raise Refused("UpdateTerm", f"it sends a message of term {message.term} in term {term}", "term of a message")
    content = content_of(message, sequence.now)
    match message:
        case msg.RequestVote() | msg.RequestVoteResponse() | msg.PreVote() | msg.PreVoteResponse():
            check_vote_message(sequence, message)
        case msg.AppendEntries() if isinstance(content, Append):
            sequence.send(content)
        case msg.Heartbeat():
            sequence.send_heartbeat(message.to, term, message.commit)
        case msg.InstallSnapshot():
            check_snapshot(sequence, message)
        case msg.AppendEntriesResponse(success=True, index=index) if index > sequence.acknowledged_in(term):
            reason = f"it acknowledges index {index}, but its log matches up to {sequence.acknowledged_in(term)}"
            raise Refused("HandleAppendEntries", reason, "acknowledged index")


def check_vote_message(sequence: ActionSequence, message: Any) -> None:
    """Check a request for a vote or pre-vote, or a response, which may be a repeated one."""
    n, term, to = sequence.n, message.term, message.to
    if message.commit or message.commit_term:
        sequence.take("TellCommitted", i=message.commit)
        told = ("told", (message.commit, message.commit_term, sequence.now.current_term))
        sequence.require_sent("TellCommitted", told)
    match message:
        case msg.RequestVote():
            sequence.take("RequestVote")
            sequence.require_sent("RequestVote", ("request_vote", (n, term, message.last_index, message.last_term)))
        case msg.RequestVoteResponse(granted=True) if sequence.now.voted_for != to:
            sequence.require_sent("HandleRequestVote", ("vote", (n, term, to)))
        case msg.PreVote():
            sequence.take("RequestPreVote", t=term)
            request = ("pre_vote_request", (n, term, message.last_index, message.last_term))
            sequence.require_sent("RequestPreVote", request)
        case msg.PreVoteResponse(granted=True):
            sequence.require_sent("HandleRequestPreVote", ("pre_vote", (n, term, to)))


def check_snapshot(sequence: ActionSequence, message: msg.InstallSnapshot) -> None:
    log, index = sequence.now.log, message.index
    if log.term_at(index) != message.index_term:
        reason = f"the entry at {index} has term {log.term_at(index)}, not {message.index_term}"
        raise Refused("AppendEntries", reason, "term of a snapshot")
    changes = (change for at, change in reversed(log.changes) if at <= index)
    known = next(changes, sequence.now.configurations[0][1])
    if message.configuration is not None and message.configuration != known:
        reason = f"the configuration at {index} is {known}, not {message.configuration}"
        raise Refused("Apply", reason, "configuration of a snapshot")
    sequence.send_snapshot(message.term, index)
