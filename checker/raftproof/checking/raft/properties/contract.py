"""The core's contract with its driver, beyond the specification: outputs, timers, requests and limits.

Each clause of the contract is a function that yields the ways in which one step violates it. `CLAUSES` maps the
descriptions in `raftspec.properties` to these functions. The clauses never call the rules under test, because a changed
rule would always agree with itself.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from msgspec import Struct

from raftimpl.additions import is_own_message
from raftimpl.core import types as core
from raftimpl.core.checks import leads, number_faults
from raftimpl.core.flow import WINDOW
from raftimpl.description import STANDARD, Description
from raftimpl.design import term_of
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.membership import changed, has_majorities, members_in, members_rule, why_impossible
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.own_values import without_custom_fields
from raftproof.checking.raft.process import NOT_OF_THE_CORE, ExtraRequest, ModelNode
from raftproof.checking.raft.state_machine import applied_after, entries_in, whole
from raftproof.common.wording import counted
from raftproof.model import Deliver, Property, always_step
from raftspec import properties

text_of = RaftLabels().value


class CoreCall(Struct, frozen=True):
    """One call of the core's `step` function that no crash interrupts, with the node before and after it."""

    bounds: Bounds
    members_of: Callable[[core.ServerState], core.Configuration]
    before: ModelNode
    sender: int | None
    input: Any
    """The received message if there is a `sender`, and otherwise the timeout or the request."""
    after: ModelNode
    outputs: tuple[core.Output, ...]

    @property
    def members(self) -> core.Configuration:
        """The server's configuration before the step."""
        return self.members_of(self.before.server)

    @property
    def gets_own_message(self) -> bool:
        return self.sender is not None and is_own_message(self.input)

    @property
    def gets_stale_message(self) -> bool:
        """Whether the input is a message of an earlier term. An own message without a term is never known to be."""
        return 0 < term_of(self.input) < self.before.server.current_term

    def sent(self, kind: Any) -> list[Any]:
        """Return the sent messages of a type."""
        return [out.message for out in self.outputs if isinstance(out, core.Send) and isinstance(out.message, kind)]


Clause = Callable[[CoreCall], Iterator[str]]


def applies_in_order(call: CoreCall) -> Iterator[str]:
    for position, output in enumerate(call.outputs):
        if isinstance(output, core.Apply | core.Restore):
            last = len(applied_after(call.before.applied, call.outputs[:position]))
            if isinstance(output, core.Apply) and output.index != last + 1:
                yield f"it applies index {output.index} after index {last}"
            if isinstance(output, core.Restore) and output.snapshot.last_included_index <= last:
                yield f"it restores a snapshot of index {output.snapshot.last_included_index} after index {last}"
    committed = whole(call.after.server.log)[: call.after.server.commit_index]
    if call.after.applied != committed:
        yield f"it has committed {text_of(committed)}, but its state machine has {text_of(call.after.applied)}"


def snapshots_match(call: CoreCall) -> Iterator[str]:
    snapshot = call.after.server.log.snapshot
    if snapshot == call.before.server.log.snapshot:
        return
    entries = entries_in(snapshot.content)
    if not entries or (snapshot.last_included_index, snapshot.last_included_term) != (len(entries), entries[-1].term):
        yield f"its snapshot is {text_of(snapshot)}"
    members = snapshot.configuration or members_in((), call.bounds)
    if members != members_in(entries, call.bounds):
        yield f"its snapshot of {text_of(entries)} has the members {text_of(members)}"


def timer_follows_leader(call: CoreCall) -> Iterator[str]:
    before = call.before.server
    after = call.after.server
    is_of_leader = isinstance(call.input, core.AppendEntries | core.InstallSnapshot)
    hears_leader = is_of_leader and call.input.term >= before.current_term
    if hears_leader and after.leader_id != call.sender:
        yield "it hears from its leader, but does not remember which server that is"
    if core.ResetElectionTimer() not in call.outputs:
        if hears_leader:
            yield "it hears from its leader, but does not reset its election timer"
        has_new_vote = (after.current_term, after.voted_for) != (before.current_term, before.voted_for)
        if has_new_vote and call.sender is not None and after.voted_for == call.sender:
            yield "it votes, but does not reset its election timer"
        if after.current_term > before.current_term and call.sent(core.RequestVote):
            yield "it starts an election, but does not reset its election timer"
    elif after == before and not (hears_leader or leads(before)):
        # An input that changes nothing can recur forever, and so keep the only electable server from campaigning.
        is_own_affair = isinstance(call.input, core.ElectionTimeout | core.ReadIndexResponse)
        may_be_heartbeat = call.gets_own_message and not call.gets_stale_message
        votes = any(vote.vote_granted for vote in call.sent(core.RequestVoteResponse))
        if not (is_own_affair or may_be_heartbeat or votes):
            yield "it resets its election timer, although it neither hears from its leader nor votes"


def no_disruption(call: CoreCall) -> Iterator[str]:
    before = call.before.server
    after = call.after.server
    is_transfer = isinstance(call.input, core.RequestVote) and call.input.is_transfer
    if call.before.hears_leader and isinstance(call.input, core.VoteRequest) and not is_transfer:
        grants = any(vote.vote_granted for vote in call.sent(core.VoteResponse))
        if grants or allegiance(after) != allegiance(before) or call.sent(core.VoteRequest | core.TimeoutNow):
            yield "it has recently heard from a leader, but does not ignore the candidate"
    if leads(before) and not leads(after) and not may_depose(call):
        yield "it stops leading, although it has heard of no newer term"
    if after.current_term == before.current_term or isinstance(call.input, core.TimeoutNow):
        return
    for request in call.sent(core.RequestVote):
        if leads(before):
            yield "it starts an election although it is the leader"
        if request.is_transfer:
            yield "it wrongly claims that the leader asked it to start an election"
        if call.bounds.pre_vote and not has_won_pre_vote(call):
            yield "it starts an election without the pre-votes of a majority"


def allegiance(server: core.ServerState) -> tuple[object, ...]:
    return server.current_term, server.role, server.leader_id, server.voted_for


def may_depose(call: CoreCall) -> bool:
    """Return whether the input may make a leader step down.

    A vote request or response may do so only if its term is newer than the leader's. A forwarded request may do so in
    any term. Any other message must have at least the leader's term, if it has a term.
    """
    if call.sender is None:
        return True
    term = call.before.server.current_term
    if isinstance(call.input, core.ForwardedRequest):  # whatever its term, it may commit the leader's removal
        return True
    if call.gets_own_message:
        return not call.gets_stale_message
    is_about_votes = isinstance(call.input, core.VoteRequest | core.VoteResponse)
    return bool(call.input.term > term if is_about_votes else call.input.term >= term)


def has_won_pre_vote(call: CoreCall) -> bool:
    """Return whether the server has the pre-votes of a quorum, counting its own and any that it is just receiving."""
    before = call.before.server
    granted: set[int | None] = {before.id}
    is_granted = without_custom_fields(call.input) == core.PreVoteResponse(before.current_term, True)
    if before.role is core.Role.PRE_CANDIDATE and is_granted:
        granted |= {call.sender, *before.votes_granted}
    return has_majorities(granted, call.members)


def requests_are_executed_faithfully(call: CoreCall) -> Iterator[str]:
    after = call.after.server
    match call.input:
        case core.CheckQuorum() if leads(after):
            yield "it remains leader although it has not heard from a quorum"
        case core.Compact(index) if after.log.snapshot.last_included_index < index:
            yield f"it does not compact its log up to index {index}"
        case core.ClientRequest(command, change) | core.ForwardedRequest(_, command, change):
            requested = core.Entry(after.current_term, command, changed(call.members, change) if change else None)
            appended = whole(after.log)[call.before.server.log.last_index :]
            if appended and appended != (requested,):
                reason = change and why_impossible(call.members, change)
                yield f"it accepts a change that {reason}" if reason else wrong_entry_text(appended, requested)
            if appended and core.RefuseNoLeader() in call.outputs:
                yield "it refuses a request, but still acts on it"
        case core.HeartbeatTimeout():
            old = call.members
            new = core.Configuration(old.voters, old.learners, old.removed | (old.all_voters - old.voters))
            appended = whole(after.log)[call.before.server.log.last_index :]
            if appended and (appended != (core.Entry(after.current_term, None, new),) or not old.outgoing):
                yield f"it appends {text_of(appended)}, which is not the end of joint consensus"


def wrong_entry_text(appended: core.Entries, requested: core.Entry) -> str:
    """Compare what a leader appends with the request. The notation of an entry omits the removed servers."""
    text = f"it appends {text_of(appended)} instead of {text_of(requested)}"
    actual, wanted = appended[-1].configuration, requested.configuration
    if actual and wanted and actual.removed != wanted.removed:
        return f"{text}, with the removed servers {text_of(actual.removed)} instead of {text_of(wanted.removed)}"
    return text


def reads_count_current_answers(call: CoreCall) -> Iterator[str]:
    before = call.before.server
    after = call.after.server
    is_answer = isinstance(call.input, core.AppendEntriesResponse) and call.input.term == after.current_term
    known = dict(enumerate(before.acked_round)) if before.current_term == after.current_term else {}
    for server, acked in enumerate(after.acked_round):
        answered = call.input.read_round if is_answer and server == call.sender else 0
        if server != after.id and acked > max(known.get(server, 0), answered):
            yield f"it counts heartbeat round {acked} for s{server}, which has not answered it in this term"


def messages_within_limits(call: CoreCall) -> Iterator[str]:
    for request in call.sent(core.AppendEntries):
        if exceeds_limits(request.entries, call.bounds):
            entries = counted(len(request.entries), "entry", "entries")
            yield f"it sends {entries} with {counted(size_of(request.entries), 'byte')} in one message"
    for message in call.sent(core.Message):
        for fault in number_faults(message, properties.MAX_MESSAGE_NUMBER):
            yield f"a driver may refuse its {type(message).__name__}: {fault}"
        if isinstance(message, core.LogMessage) and message.read_round > latest_round(call, message.term):
            yield f"it sends read round {message.read_round}, but does not know that this round has started"


def latest_round(call: CoreCall, term: int) -> int:
    """Return the latest read round that the server knows of in `term`.

    The server may have started that round itself, or may learn of it from the leader's message in this step.
    """
    is_heard = isinstance(call.input, core.AppendEntries | core.InstallSnapshot) and call.input.term == term
    return max(call.before.server.read_round, call.after.server.read_round, call.input.read_round if is_heard else 0)


def exceeds_limits(entries: core.Entries, bounds: Bounds, messages: int = 1) -> bool:
    """Return whether the entries are too many or too large to fit into the given number of messages.

    A single entry is never too large.
    """
    is_too_large = len(entries) > 1 and size_of(entries) > messages * bounds.batch_bytes
    return is_too_large or len(entries) > messages * bounds.batch


def size_of(entries: core.Entries) -> int:
    return sum(len(entry.command or b"") for entry in entries)


def leaders_do_not_flood_followers(call: CoreCall) -> Iterator[str]:
    """Yield the ways in which a leader resends data needlessly, or has too much data in flight to a follower.

    This clause also requires each step to record its messages in `next_index` and `flow`. So it can rely on these
    fields to tell what earlier steps have sent.
    """
    before = call.before.server
    after = call.after.server
    if not (leads(before) and leads(after)):
        return
    sent = [output for output in call.outputs if isinstance(output, core.Send)]
    for to in range(len(before.flow)):
        messages = [send.message for send in sent if send.to == to]
        has_news = call.sender == to and isinstance(call.input, core.AppendEntriesResponse)
        if not has_news and after.next_index[to] < before.next_index[to]:
            yield f"it will resend entries to s{to}, although s{to} has not rejected any"
        for message in messages:
            yield from (f"it sends s{to} {fault}" for fault in repetitions(call, to, message))
        if after.flow[to] is core.Flow.REPLICATE and after.next_index[to] > before.next_index[to]:
            in_flight = whole(after.log)[after.match_index[to] : after.next_index[to] - 1]
            if exceeds_limits(in_flight, call.bounds, WINDOW):
                yield f"it has {text_of(in_flight)} in flight to s{to}: more than {WINDOW} full messages"


def repetitions(call: CoreCall, to: int, message: core.Message) -> Iterator[str]:
    """Yield a fault if a leader's message needlessly repeats data, or if the leader fails to record it as in flight."""
    before = call.before.server
    after = call.after.server
    is_answer = call.sender == to and isinstance(call.input, core.AppendEntriesResponse)
    if isinstance(message, core.InstallSnapshot):
        has_ended = isinstance(call.input, core.HeartbeatTimeout) and to not in call.input.snapshots_under_way
        if before.flow[to] is core.Flow.SNAPSHOT and not has_ended:
            yield "a snapshot while one is in flight"
        if after.flow[to] is not core.Flow.SNAPSHOT:
            yield "a snapshot without recording that it is in flight"
    elif isinstance(message, core.AppendEntries) and message.entries:
        is_rejected = is_answer and not call.input.success and call.input.index > before.match_index[to]
        is_waiting = before.flow[to] is core.Flow.PROBE_SENT and not is_answer
        if is_waiting or (message.prev_log_index + 1 < before.next_index[to] and not is_rejected):
            yield f"entry {message.prev_log_index + 1} again, although it is not known to be lost"
        is_in_flight = after.next_index[to] > message.prev_log_index + len(message.entries)
        if not (is_in_flight or after.flow[to] is core.Flow.PROBE_SENT):
            yield "entries without recording that they are in flight"


CLAUSES: dict[properties.RaftProperty, Clause] = {
    properties.APPLIES_COMMITTED_ENTRIES_IN_ORDER: applies_in_order,
    properties.SNAPSHOTS_MATCH_THEIR_ENTRIES: snapshots_match,
    properties.ELECTION_TIMER_IS_RESET_CORRECTLY: timer_follows_leader,
    properties.NO_DISRUPTIVE_ELECTION: no_disruption,
    properties.REQUESTS_ARE_EXECUTED_FAITHFULLY: requests_are_executed_faithfully,
    properties.ONLY_CURRENT_ANSWERS_CONFIRM_READS: reads_count_current_answers,
    properties.MESSAGES_KEEP_THEIR_LIMITS: messages_within_limits,
    properties.LEADERS_DO_NOT_FLOOD_FOLLOWERS: leaders_do_not_flood_followers,
}


def contract_properties(bounds: Bounds, design: Description = STANDARD) -> list[Property]:
    return [property_of(entry, clause, bounds, design) for entry, clause in CLAUSES.items()]


def property_of(entry: properties.RaftProperty, clause: Clause, bounds: Bounds, design: Description) -> Property:
    call_of = partial(CoreCall, bounds, members_rule(bounds, design))

    def fault(before: ModelNode, input: Any, step: Any) -> str | None:
        if before.crash_after is not None:
            return None
        if isinstance(input, Deliver):
            return next(clause(call_of(before, input.sender, input.message, step.state, step.outputs)), None)
        if isinstance(input, ExtraRequest) and clause is requests_are_executed_faithfully:
            return next((answer.fault for answer in step.outputs), None)
        if isinstance(input, NOT_OF_THE_CORE):
            return None
        return next(clause(call_of(before, None, input, step.state, step.outputs)), None)

    def holds(before: ModelNode, input: Any, step: Any) -> bool:
        return fault(before, input, step) is None

    return always_step(entry.name, holds, source=entry.description, symmetric=True, explain=fault)
