"""Infer which actions of the specification a step consists of.

The inferred actions are then evaluated. A wrong guess can cause a false rejection but never hide an error, because the
state at the end must be the reported one, and an action must allow every sent message.

A trace does not show how far a server has applied its log, and the same members can be in force at several indexes.
So a configuration change is applied as late as possible: when an action or the reported members need it. That excludes
no legal step, because the change can still be applied later.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, NamedTuple

from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_sequence import ActionSequence
from raftproof.oracle.actions import Append, Fact, StepViolation
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer
from raftproof.oracle.trace_format import TraceState, TraceStep, term_and_change
from raftspec import properties

PRE_VOTES = (msg.PreVote, msg.PreVoteResponse)

# Every step passes through this module. It compares `type(message)`: `match` and `isinstance` are several times slower.
MAY_TELL_COMMIT = frozenset([msg.RequestVote, msg.RequestVoteResponse, *PRE_VOTES, msg.Other])
FROM_LEADER = frozenset([msg.AppendEntries, msg.Heartbeat, msg.InstallSnapshot])
OF_ANY_TERM = frozenset([*PRE_VOTES, msg.Other])


class LeaderNotice(NamedTuple):
    """What a follower can learn from a leader's custom message: the leader's term, and its log when elected."""

    term: int
    log: SpecLog

    @classmethod
    def from_leader(cls, leader: SpecServer) -> LeaderNotice:
        log = leader.log
        has_own_entries = log.term_at(log.last) == leader.current_term
        return cls(leader.current_term, log.cut(log.firsts[-1] - 1) if has_own_entries else log)

    def lacks(self, index: int, term: int) -> bool:
        """Return whether the leader has never had, and will never have, an entry of `term` at `index`."""
        return term < self.term and not self.log.contains(index, term)


Content = Append | LeaderNotice | int | None
"""What the oracle knows about a message beyond its fields.

This is an `Append` or a `LeaderNotice` for a message from a leader, or else the sender's term for a message that may
announce a commit index.
"""


def infer_actions(sequence: ActionSequence, step: TraceStep, content: Content, log: SpecLog) -> None:
    """Take the actions that explain `step`.

    `content` is the `Content` of the received message, and `log` is the log that the step reports.
    """
    state = step.state
    if state.term > sequence.now.current_term:
        if sequence.now.leader and state.commit > sequence.now.commit_index and type(step.message) not in FROM_LEADER:
            commit_before_new_term(sequence, step)
        change_term(sequence, step, log)
    if step.message is not None:
        receive(sequence, step, step.message, content)
    if state.role == "leader":
        act_as_leader(sequence, step, log)
    elif state.role != "candidate" and (sequence.now.candidate or sequence.now.leader):
        step_down(sequence, step, log)
    if sequence.now.log.changes:
        apply_reported(sequence, step, log)


def commit_before_new_term(sequence: ActionSequence, step: TraceStep) -> None:
    """Commit if the leader may. It can read several replies at once, and only a later one may show the newer term."""
    reply = step.message
    if type(reply) is msg.AppendEntriesResponse and reply.success and reply.term == sequence.now.current_term:
        sequence.count_acknowledgement(reply.sender, reply.term, reply.index)
    if step.state.commit <= sequence.now.log.last and can_commit(sequence, step.state.commit):
        sequence.commit(step.state.commit)


def change_term(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Take UpdateTerm for a newer term, or Timeout if the server has started an election."""
    state = step.state
    # A server that cannot write its own vote may give up its campaign within the same step.
    is_prompted = type(step.message) is msg.TimeoutNow or getattr(step.message, "granted", False)
    starts = (
        state.vote == sequence.n
        and not is_term_received(step)
        and (state.role in ("candidate", "leader") or is_prompted or has_appended(sequence, step, log))
    )
    while sequence.now.current_term < state.term:
        if starts and sequence.now.current_term + 1 == state.term:
            apply_for(ActionSequence.time_out, sequence, step, log)
            sequence.time_out()
        else:
            sequence.update_term(state.term - 1 if starts else state.term)


def is_term_received(step: TraceStep) -> bool:
    """Return whether `step` receives a message and ends in that message's term. Pre-vote messages do not count."""
    message = step.message
    return message is not None and message.term == step.state.term and type(message) not in PRE_VOTES


def has_appended(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> bool:
    """Return whether `step` appends an entry of the current term without receiving a message from a leader.

    Such an entry shows that the server itself has been the leader.
    """
    is_new = log.last > sequence.now.log.last and log.term_at(log.last) == step.state.term
    return is_new and type(step.message) not in FROM_LEADER


# Received messages


def receive(sequence: ActionSequence, step: TraceStep, message: Any, content: Content) -> None:
    kind = type(message)
    if type(content) is Append:
        if content.term == sequence.now.current_term:
            receive_append(sequence, step, message, content)
    elif kind is msg.AppendEntriesResponse and message.success:
        sequence.count_acknowledgement(message.sender, message.term, message.index)
    elif kind is msg.Fetch and sequence.now.log.contains(message.last_index, message.last_term):
        sequence.count_acknowledgement(message.sender, message.term, message.last_index)
    elif kind is msg.RequestVote:
        receive_vote_request(sequence, step, message)
    elif kind is msg.PreVote:
        receive_pre_vote(sequence, step, message)
    elif kind is msg.RequestVoteResponse and message.granted:
        sequence.count_vote(message.sender, message.term)
    if kind in MAY_TELL_COMMIT and step.state.commit == message.commit > sequence.now.commit_index:
        term = content.term if type(content) is LeaderNotice else content
        told = Fact("told", (message.commit, message.commit_term, term))
        sequence.take("LearnCommitted", told, i=message.commit, u=message.commit_term, t=term)


def receive_vote_request(sequence: ActionSequence, step: TraceStep, message: msg.RequestVote) -> None:
    """Take HandleRequestVote if the server records or sends a vote for the candidate. A rejection needs no action."""
    votes = step.state.vote == message.sender and sequence.now.voted_for != message.sender
    for sent in step.sends:
        if type(sent) is msg.RequestVoteResponse and sent.granted and sent.to == message.sender:
            votes = True
    if votes:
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
    state = step.state
    if state.role != "candidate" and sequence.now.candidate:
        sequence.follow_leader(append)
    now = sequence.now
    if now.candidate or now.leader:
        return
    if type(message) is msg.InstallSnapshot:
        append = append.without_known_entries(now.log)
    acknowledged, is_refused = responses_to(append, step)
    if not (type(message) is msg.AppendEntries and sequence.handle_part(append, acknowledged, is_refused)):
        handle_whole(sequence, step, append, acknowledged, is_refused)
    for index in acknowledged:
        if index > sequence.acknowledged_in(append.term):
            sequence.take("AcknowledgeCommitted", append=append, i=index)


def handle_whole(
    sequence: ActionSequence, step: TraceStep, append: Append, acknowledged: list[int], is_refused: bool
) -> None:
    """Take the action of a follower that accepts or refuses a request as a whole, if the step shows either."""
    state, now, last = step.state, sequence.now, append.entries.last
    has_committed = state.commit != now.commit_index or state.last_committed > now.last_committed
    if is_refused or state.last < append.entries.start:
        sequence.refuse_entries(append, state.last)
    elif step.log is not None or has_committed or (last in acknowledged and last > now.last_committed):
        sequence.handle(append)
    elif last in acknowledged:
        sequence.take("AcknowledgeCommitted", append=append, i=last)


def responses_to(append: Append, step: TraceStep) -> tuple[list[int], bool]:
    """Return the indexes that a step acknowledges to the leader, and whether it refuses entries."""
    acknowledged = []
    is_refused = False
    for sent in step.sends:
        if type(sent) is msg.AppendEntriesResponse and sent.to == append.leader:
            if sent.success:
                acknowledged.append(sent.index)
            elif sent.term == append.term:
                is_refused = True
    return acknowledged, is_refused


# Actions without a message


def step_down(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Take the actions of a leader or candidate that becomes a follower without a message from a leader.

    A leader that is being removed may first append or commit the entry that removes it. A candidate may even win its
    election, append entries and step down, all in one step.
    """
    if (sequence.now.leader and log.last > sequence.now.log.last) or has_appended(sequence, step, log):
        act_as_leader(sequence, step, log)
    elif sequence.now.leader:
        commit(sequence, step, log)
    sequence.take("StepAside")


def act_as_leader(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Take the actions of a leader: become leader, append entries, commit."""
    if not sequence.now.leader:
        if not sequence.now.candidate:
            sequence.lead_as_follower()
        apply_for(ActionSequence.become_leader, sequence, step, log)
        sequence.become_leader()
    if log is sequence.now.log:
        commit(sequence, step, log)
        return
    kept = log.common_with(sequence.now.log)
    if kept < sequence.now.log.last:
        reason = f"the leader's log should be {sequence.now.log}, but it is {log}"
        sequence.deviate(StepViolation(properties.LEADER_APPEND_ONLY.name, reason, "log"))
        sequence.truncate(kept)
    for index in range(sequence.now.log.last + 1, log.last + 1):
        entry = log.entry(index)
        if entry.change is not None:
            settle(sequence, step, log)
            apply_for(partial(ActionSequence.append_entry, entry=entry), sequence, step, log)
        sequence.append_entry(entry)
    commit(sequence, step, log)


def commit(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Take the actions that advance the leader's commit index to the value that `step` reports."""
    if sequence.now.commit_index < step.state.commit:
        prepare_commit(sequence, step, log, step.state.commit)
        sequence.commit(step.state.commit)


def settle(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> None:
    """Advance the leader's commit index as far as possible before it appends a configuration change.

    The commit index that the step reports may still be out of reach, because it may need the new configuration.
    """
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
    """Return the lowest index that a leader can commit directly in order to commit the entry at `index`.

    A leader commits only entries of its own term, so the result is never before the start of the log's last term.
    """
    return max((index, *sequence.now.log.firsts[-1:]))


# Configuration changes that take effect when they are applied


def changes_to_apply(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> Iterable[int]:
    """Yield the index of each unapplied configuration change that this step may have applied.

    The reported state determines which changes qualify. The caller must apply each change before it asks for the next.
    """
    return applicable_changes(sequence, step, log) if sequence.next_change() else ()


def applicable_changes(sequence: ActionSequence, step: TraceStep, log: SpecLog) -> Iterator[int]:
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
    """Apply committed membership changes, one at a time, until the specification allows `action`."""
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


def unexplained_values(sequence: ActionSequence, state: TraceState, log: SpecLog) -> Iterator[StepViolation]:
    """Yield a violation for each value that the server reported, but the specification's actions do not produce."""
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


def unexplained_counts(sequence: ActionSequence, state: TraceState, matched: Mapping[str, int]) -> list[StepViolation]:
    """Return the violations in the votes and match indexes that a server reports.

    A server must not count a vote that it has not received. A match index must not exceed what the follower has
    acknowledged, and must not decrease. `matched` contains the match indexes that the server last reported in this
    term.

    A server may report less than it has received, because a server that knows less can only do less.
    """
    now = sequence.now
    violations = []
    if state.votes is not None and not state.votes <= now.votes_granted:
        reason = f"it counts a vote of {', '.join(sorted(state.votes - now.votes_granted))} without a valid response"
        violations.append(StepViolation("HandleVote", reason, "count-votes-nobody-gave"))
    if not state.match:
        return violations
    known = dict(now.match_index)
    known[sequence.n] = max(now.log.last, known.get(sequence.n, 0))  # more only if that was already reported
    for follower, index in state.match.items():
        if index and index > known.get(follower, 0):
            reason = (
                f"its match index for {follower} is {index}, but {follower} has acknowledged {known.get(follower, 0)}"
                " in this term"
            )
            violations.append(StepViolation("HandleAcknowledgement", reason, "count-acknowledgements-nobody-sent"))
        if follower in matched and index < matched[follower]:
            reason = f"the match index of {follower} goes back from {matched[follower]} to {index}"
            violations.append(StepViolation("HandleAcknowledgement", reason, "match-index-goes-back"))
    return violations


# Sent messages


def content_of(message: Any, sender: SpecServer) -> Content:
    """Return the `Content` of a message, given the state of the server that sends it."""
    kind = type(message)
    if kind is msg.AppendEntries:
        entries = SpecLog(message.prev_index, message.prev_index)
        if message.entries:
            entries = entries.followed_by(map(term_and_change, message.entries))
        return Append(message.term, message.sender, message.prev_term, entries, message.commit)
    if kind in MAY_TELL_COMMIT:
        # Recording the sender's term would make equal messages of type Other look different.
        return None if kind is msg.Other and not message.commit else sender.current_term
    if kind is msg.Heartbeat:
        commit = message.commit
        return Append(message.term, message.sender, sender.log.term_at(commit), sender.log.part(commit, commit), commit)
    if kind is msg.InstallSnapshot:
        return Append(message.term, message.sender, 0, sender.log.part(0, message.index), message.index)
    return None


def check_sent(sequence: ActionSequence, message: Any, content: Content = None) -> None:
    """Check that an action allows the server to send `message`. If `content` is omitted, it is computed as needed."""
    kind = type(message)
    term = sequence.now.current_term
    if kind in FROM_LEADER and not (sequence.now.leader and message.term == term):
        sequence = sequence.while_leading()
        term = sequence.now.current_term
    if message.term != term and kind not in OF_ANY_TERM:
        guard = "refuse-in-another-term" if is_refusal(message) else "send-in-another-term"
        sequence.deviate(
            StepViolation("UpdateTerm", f"it sends a message of term {message.term} in term {term}", guard)
        )
    if kind is msg.AppendEntries:
        append = content or content_of(message, sequence.now)
        assert isinstance(append, Append)
        sequence.send(append)
    elif kind is msg.AppendEntriesResponse or kind is msg.Fetch:
        check_position(sequence, message)
    elif kind in MAY_TELL_COMMIT:
        if message.commit or message.commit_term:
            sequence.take("TellCommitted", i=message.commit)
            sequence.require_sent("TellCommitted", Fact("told", (message.commit, message.commit_term, term)))
        check_vote_message(sequence, message)
    elif kind is msg.Heartbeat:
        sequence.send_heartbeat(message.to, term, message.commit)
    elif kind is msg.InstallSnapshot:
        check_snapshot(sequence, message)


def check_position(sequence: ActionSequence, message: msg.AppendEntriesResponse | msg.Fetch) -> None:
    """Check that the log position in a follower's acknowledgement or Fetch is true."""
    if type(message) is msg.AppendEntriesResponse:
        matched = sequence.acknowledged_in(sequence.now.current_term)
        if message.success and message.index > matched:
            reason = (
                f"it acknowledges index {message.index} to server {message.to} in term {message.term}, but its "
                f"log is known to match that of the term's leader only up to index {matched}"
            )
            sequence.deviate(StepViolation("HandleAppendEntries", reason, "acknowledge-unmatched-entries"))
    elif type(message) is msg.Fetch and not sequence.now.log.contains(message.last_index, message.last_term):
        entry = f"entry {message.last_index} of term {message.last_term}"
        reason = f"it fetches the entries after {entry}, but its log is {sequence.now.log}"
        sequence.deviate(StepViolation("HandleAppendEntries", reason, "fetch-with-another-log"))


def is_refusal(message: msg.Message) -> bool:
    match message:
        case msg.RequestVoteResponse(granted=False) | msg.AppendEntriesResponse(success=False):
            return True
    return False


def check_vote_message(sequence: ActionSequence, message: Any) -> None:
    """Check that an action allows a sent vote or pre-vote message. A server may repeat a vote that it already gave."""
    n = sequence.n
    term = message.term
    kind = type(message)
    if kind is msg.RequestVote:
        sequence.take("RequestVote")
        # `check_sent` has already reported a wrong term, so the server's own term is used here.
        request = Fact("request_vote", (n, sequence.now.current_term, message.last_index, message.last_term))
        sequence.require_sent("RequestVote", request)
    elif kind is msg.RequestVoteResponse:
        if message.granted and (sequence.now.voted_for != message.to or sequence.now.is_vote_kept):
            sequence.require_sent("HandleRequestVote", Fact("vote", (n, term, message.to)))
    elif kind is msg.PreVote:
        sequence.take("RequestPreVote", t=term)
        request = Fact("pre_vote_request", (n, term, message.last_index, message.last_term))
        sequence.require_sent("RequestPreVote", request)
    elif kind is msg.PreVoteResponse and message.granted:
        sequence.require_sent("HandleRequestPreVote", Fact("pre_vote", (n, term, message.to)))


def check_snapshot(sequence: ActionSequence, message: msg.InstallSnapshot) -> None:
    """Check that a sent snapshot has the term and the members of the sender's log at its index."""
    log = sequence.now.log
    index = message.index
    if log.term_at(index) != message.index_term:
        reason = f"the entry at {index} has term {log.term_at(index)}, not {message.index_term}"
        sequence.deviate(StepViolation("AppendEntries", reason, "snapshot-of-another-term"))
    known = sequence.now.configuration_at(log.last_change(index))
    if message.configuration is not None and message.configuration != known:
        reason = f"it sends a snapshot with the members {message.configuration}, but at index {index} they are {known}"
        sequence.deviate(StepViolation("Apply", reason, "snapshot-of-other-members"))
    sequence.send_snapshot(message.term, index)
