"""Infer which actions of the specification a step consists of.

The inferred actions are then evaluated. A wrong guess can cause a false rejection but never hide an error, because the
state at the end must be the reported one, and an action must allow every sent message.

A trace does not show up to where a server has applied its log, and the same members can be in force at several indexes.
So a configuration change is applied as late as possible: when an action or the reported members need it. That excludes
no legal step, because the change can still be applied later.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

from raftproof.oracle import steps as msg
from raftproof.oracle.actions import Append, Fact, StepViolation
from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.sequence import ActionSequence
from raftproof.oracle.server import SpecServer
from raftproof.oracle.steps import TraceState, TraceStep
from raftspec import properties

PRE_VOTES = (msg.PreVote, msg.PreVoteResponse)
MAY_TELL_COMMIT = (msg.RequestVote, msg.RequestVoteResponse, *PRE_VOTES, msg.Other)
FROM_LEADER = (msg.AppendEntries, msg.Heartbeat, msg.InstallSnapshot)


Content = Append | int | None
"""The content of a message besides its fields: its entries; for one that may tell a committed entry, the
term of its sender."""


def infer_actions(sequence: ActionSequence, step: TraceStep, content: Content, log: SpecLog) -> None:
    """Take the actions that a step consists of. `content` is that of the received message, `log` the reported log."""
    change_term(sequence, step, log)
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
    if isinstance(message, MAY_TELL_COMMIT) and step.state.commit == message.commit > sequence.now.commit_index:
        told = Fact("told", (message.commit, message.commit_term, content))
        sequence.take("LearnCommitted", told, i=message.commit, u=message.commit_term, t=content)
    if (sequence.now.candidate or sequence.now.leader) and step.state.role in ("follower", "pre-candidate"):
        step_down(sequence, step, log)
    if step.state.role == "leader":
        act_as_leader(sequence, step, log)
    apply_reported(sequence, step, log)


def change_term(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Take UpdateTerm for a newer term, or Timeout if the server has started an election."""
    state = step.state
    message = step.message
    is_heard = message is not None and message.term == state.term and not isinstance(message, PRE_VOTES)
    has_campaigned = state.role in ("candidate", "leader") or has_appended(sequence, step, log)
    starts = state.vote == sequence.n and has_campaigned and not is_heard
    while sequence.now.current_term < state.term:
        if starts and sequence.now.current_term + 1 == state.term:
            apply_for(ActionSequence.time_out, sequence, step, log)
            sequence.time_out()
        else:
            sequence.take("UpdateTerm", t=state.term - 1 if starts else state.term)


def has_appended(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> bool:
    """Return whether a step adds an entry of its term that no leader has sent. Then the server has led in between."""
    is_new = log.last > sequence.now.log.last and log.term_at(log.last) == step.state.term
    return is_new and not isinstance(step.message, FROM_LEADER)


# Received messages


def receive_vote_request(sequence: ActionSequence, step: TraceStep, message: msg.RequestVote) -> None:
    """Take HandleRequestVote if the vote changes or is sent. A rejection needs no action."""
    answers = [sent for sent in step.sends if isinstance(sent, msg.RequestVoteResponse) and sent.to == message.sender]
    is_noted = step.state.vote == message.sender and sequence.now.voted_for != message.sender
    if is_noted or any(answer.granted for answer in answers):
        sequence.vote(message.sender, message.term, message.last_index, message.last_term)


def receive_pre_vote(sequence: ActionSequence, step: TraceStep, message: msg.PreVote) -> None:
    """Take HandleRequestPreVote if a pre-vote is granted. A rejection needs no action."""
    if any(isinstance(sent, msg.PreVoteResponse) and sent.granted for sent in step.sends):
        request = Fact("pre_vote_request", (message.sender, message.term, message.last_index, message.last_term))
        sequence.take(
            "HandleRequestPreVote", request, c=message.sender, t=message.term, i=message.last_index, u=message.last_term
        )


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
    is_refused = any(not answer.success and answer.term == append.term for answer in answers)
    if is_refused or step.state.last < append.entries.start:
        sequence.refuse_entries(append, step.state.last)
    elif is_changed or any(answer.success and answer.index == last for answer in answers):
        if not is_changed and last <= sequence.now.commit_index:
            sequence.take("AcknowledgeCommitted", append=append, i=last)
        else:
            sequence.handle(append)
    for answer in answers:
        if answer.success and answer.index > sequence.acknowledged_in(append.term):
            sequence.take("AcknowledgeCommitted", append=append, i=answer.index)


# Actions without a message


def step_down(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Become a follower without a message from a leader. A removed leader first appends or commits its removal.

    A candidate may even win, append and step down in one step.
    """
    if (sequence.now.leader and log.last > sequence.now.log.last) or has_appended(sequence, step, log):
        act_as_leader(sequence, step, log)
    elif sequence.now.leader:
        commit(sequence, step, log)
    sequence.take("StepAside")


def act_as_leader(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Take the actions of a leader: become leader, append entries, commit."""
    if not sequence.now.leader:
        apply_for(ActionSequence.become_leader, sequence, step, log)
        sequence.become_leader()
    if log.first_difference(sequence.now.log) <= sequence.now.log.last:
        reason = f"the leader's log is {sequence.now.log}, but {log} is reported"
        sequence.deviate(StepViolation(properties.LEADER_APPEND_ONLY.name, reason, "log"))
        return
    for index in range(sequence.now.log.last + 1, log.last + 1):
        entry = log.entry(index)
        if entry.change is not None:
            settle(sequence, step, log)
            apply_for(partial(ActionSequence.append_entry, entry=entry), sequence, step, log)
        sequence.append_entry(entry)
    commit(sequence, step, log)


def commit(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Advance the commit index to the reported one."""
    if sequence.now.commit_index < step.state.commit:
        prepare_commit(sequence, step, log, step.state.commit)
        sequence.commit(step.state.commit)


def settle(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Commit entries before a change is appended, if possible: the reported commit may need the new configuration."""
    known = sequence.now.log
    highest = min(step.state.commit, known.last)
    lowest = own_entry_from(sequence, known.last_change(known.last))
    for index in (highest, lowest):
        if sequence.now.commit_index < index <= highest:
            prepare_commit(sequence, step, log, index)
            if can_commit(sequence, index):
                sequence.commit(index)


def prepare_commit(sequence: ActionSequence, step: TraceStep, log: SpecLog, index: int) -> None:
    """Commit and apply the configuration changes that must be in force before an index can be committed."""
    for change in changes_to_apply(sequence, step, log):
        if change > index or can_commit(sequence, index):
            return
        if change > sequence.now.commit_index:
            lowest = own_entry_from(sequence, change)
            if lowest >= index or not can_commit(sequence, lowest):
                return
            sequence.commit(lowest)
        sequence.apply_change(change, sequence.now.log.change_at(change))


def can_commit(sequence: ActionSequence, index: int) -> bool:
    return sequence.allows(partial(ActionSequence.commit, index=index))


def own_entry_from(sequence: ActionSequence, index: int) -> int:
    """Return the first index, from this one on, in the last term of the log: a leader commits only its own entries."""
    return max((index, *sequence.now.log.firsts[-1:]))


# Configuration changes that count when they are applied


def changes_to_apply(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> Iterator[int]:
    """Yield the index of the next change, as long as the reported state allows that it is applied in this step.

    The caller applies each change before it asks for the next one.
    """
    reported = step.state.configuration
    while True:
        change = sequence.next_change()
        if not 0 < change <= step.state.commit:
            return
        later = (members for index, members in log.changes if change <= index <= step.state.commit)
        if reported is not None and not any(map(reported.has_voters_of, later)):
            return
        yield change


def apply_for(
    action: Callable[[ActionSequence], None], sequence: ActionSequence, step: TraceStep, log: SpecLog
) -> None:
    """Apply committed changes until an action is possible."""
    for change in changes_to_apply(sequence, step, log):
        if change > sequence.now.commit_index or sequence.allows(action):
            return
        sequence.apply_change(change, sequence.now.log.change_at(change))


def apply_reported(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Apply committed changes until the reported configuration is in force."""
    for change in changes_to_apply(sequence, step, log):
        if change > sequence.now.commit_index or step.state.configuration in (None, sequence.now.configuration):
            return
        sequence.apply_change(change, sequence.now.log.change_at(change))


# The state after the step


def require_equal(sequence: ActionSequence, state: TraceState, log: SpecLog) -> None:
    """Raise StepViolation unless the actions lead to the reported state."""
    for violation in unexplained_values(sequence, state, log):
        raise violation


def unexplained_values(sequence: ActionSequence, state: TraceState, log: SpecLog) -> Iterator[StepViolation]:
    """Yield a refusal for each reported value to which the actions do not lead."""
    now = sequence.now
    members = state.configuration
    role = "follower" if state.role == "pre-candidate" else state.role
    for name, known, shown in (
        ("term", now.current_term, state.term),
        ("vote", now.voted_for, state.vote),
        ("role", now.role, role),
        ("log", now.log, log) if now.log.last == state.last else ("last index", now.log.last, state.last),
        ("commit index", now.commit_index, state.commit),
        ("configuration", now.configuration, now.configuration if members is None else members),
    ):
        if known != shown:
            yield sequence.mismatch(name, known, shown)


def unexplained_counts(
    sequence: ActionSequence, state: TraceState, matched: Mapping[str, int]
) -> Iterator[StepViolation]:
    """Yield a refusal for votes that were not given, and for match indexes that were not acknowledged or go back.

    Lower values are allowed: a server that knows less can only do less. `matched` has the last match indexes of this
    term.
    """
    now = sequence.now
    if state.votes is not None and not state.votes <= now.votes_granted:
        reason = f"it counts a vote of {', '.join(sorted(state.votes - now.votes_granted))}"
        yield StepViolation("HandleVote", reason, "votes")
    known = {**dict(now.match_index), sequence.n: now.log.last}
    for follower, index in (state.match or {}).items():
        if index > known.get(follower, 0):
            reason = f"match index {index} of {follower}, which has acknowledged {known.get(follower, 0)}"
            yield StepViolation("HandleAcknowledgement", reason, "match index")
        if index < matched.get(follower, 0):
            reason = f"the match index of {follower} goes back from {matched[follower]} to {index}"
            yield StepViolation("HandleAcknowledgement", reason, "match index goes back")


# Sent messages


def content_of(message: msg.Message, sender: SpecServer) -> Content:
    """Return the content of a message; `sender` is the state of its sender."""
    log = sender.log
    leader = message.sender
    term = message.term
    match message:
        case msg.AppendEntries():
            entries = (LogEntry(entry.term, entry.configuration) for entry in message.entries)
            sent = SpecLog(message.prev_index, message.prev_index).followed_by(entries)
            return Append(term, leader, message.prev_term, sent, message.commit)
        case msg.Heartbeat(commit=commit):
            return Append(term, leader, log.term_at(commit), log.part(commit, commit), commit)
        case msg.InstallSnapshot(index=index):
            return Append(term, leader, 0, log.part(0, index), index)
        case msg.Other(commit=0):
            return None  # with a term, equal messages would count as different ones
    return sender.current_term if isinstance(message, MAY_TELL_COMMIT) else None


def check_sent(sequence: ActionSequence, message: msg.Message) -> None:
    """Check that an action allows a sent message."""
    leads_term = sequence.now.leader and message.term == sequence.now.current_term
    if isinstance(message, FROM_LEADER) and not leads_term:
        sequence = sequence.while_leading()
    term = sequence.now.current_term
    if not isinstance(message, (*PRE_VOTES, msg.Other)) and message.term != term:
        guard = "term of a refusal" if is_refusal(message) else "term of a message"
        sequence.deviate(
            StepViolation("UpdateTerm", f"it sends a message of term {message.term} in term {term}", guard)
        )
    if isinstance(message, MAY_TELL_COMMIT) and (message.commit or message.commit_term):
        sequence.take("TellCommitted", i=message.commit)
        sequence.require_sent("TellCommitted", Fact("told", (message.commit, message.commit_term, term)))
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
            sequence.deviate(StepViolation("HandleAppendEntries", reason, "acknowledged index"))


def is_refusal(message: msg.Message) -> bool:
    match message:
        case msg.RequestVoteResponse(granted=False) | msg.AppendEntriesResponse(success=False):
            return True
    return False


def check_vote_message(sequence: ActionSequence, message: Any) -> None:
    """Check a request for a vote or pre-vote, or a response, which may be a repeated one."""
    n = sequence.n
    term = message.term
    to = message.to
    match message:
        case msg.RequestVote():
            sequence.take("RequestVote")
            sequence.require_sent("RequestVote", Fact("request_vote", (n, term, message.last_index, message.last_term)))
        case msg.RequestVoteResponse(granted=True) if sequence.now.voted_for != to or sequence.now.is_vote_kept:
            sequence.require_sent("HandleRequestVote", Fact("vote", (n, term, to)))
        case msg.PreVote():
            sequence.take("RequestPreVote", t=term)
            request = Fact("pre_vote_request", (n, term, message.last_index, message.last_term))
            sequence.require_sent("RequestPreVote", request)
        case msg.PreVoteResponse(granted=True):
            sequence.require_sent("HandleRequestPreVote", Fact("pre_vote", (n, term, to)))


def check_snapshot(sequence: ActionSequence, message: msg.InstallSnapshot) -> None:
    """Check that a sent snapshot has the term and the members of the sender's log at its index."""
    log = sequence.now.log
    index = message.index
    if log.term_at(index) != message.index_term:
        reason = f"the entry at {index} has term {log.term_at(index)}, not {message.index_term}"
        sequence.deviate(StepViolation("AppendEntries", reason, "term of a snapshot"))
    known = sequence.now.configuration_at(log.last_change(index))
    if message.configuration is not None and message.configuration != known:
        reason = f"the configuration at {index} is {known}, not {message.configuration}"
        sequence.deviate(StepViolation("Apply", reason, "configuration of a snapshot"))
    sequence.send_snapshot(message.term, index)
