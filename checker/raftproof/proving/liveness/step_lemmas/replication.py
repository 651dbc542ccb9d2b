"""The step lemmas of replication, flow control and commits."""

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, negation
from raftproof.proving.liveness.step_lemmas.base import Id, step_lemma
from raftproof.proving.liveness.step_lemmas.elections import is_answer
from raftproof.proving.liveness.views import (
    PROBE,
    PROBE_SENT,
    REPLICATE,
    Append,
    MessageView,
    Number,
    ServerView,
    StepView,
)

# Replication: the follower


@step_lemma(messages=core.AppendEntriesResponse)
def responses_answer_entries(step: StepView, message: MessageView, to: Id) -> Term:
    """A follower acknowledges the end of the entries that it has got, or rejects their beginning with another term."""
    request = step.input
    describes = if_else(
        message.is_granted,
        message.index == request.end,
        all_of(message.index == request.prev_log_index, message.conflict_term != request.prev_log_term),
    )
    answers = all_of(describes, message.read_round == request.read_round, message.conflict_term <= message.term)
    return all_of(
        request.is_a(Append), to == step.sender, if_else(step.is_from_leader, answers, negation(is_answer(message)))
    )


@step_lemma(messages=core.AppendEntriesResponse)
def accepts_entries(step: StepView, message: MessageView, to: Id) -> Term:
    """A follower accepts entries that follow acknowledged ones, and commits them up to the leader's commit index."""
    request, commit_index = step.input, step.after.commit_index
    fits = any_of(request.prev_log_index == 0, request.prev_log_index <= step.before.acknowledged(request.term))
    return all_of(
        implies(all_of(step.is_from_leader, fits), message.is_granted),
        implies(message.is_granted, any_of(commit_index >= request.leader_commit, commit_index >= request.end)),
    )


@step_lemma(Append)
def log_ends_with_the_entries(step: StepView) -> Term:
    """The log of a follower ends where it did, or with the entries that it has got."""
    after, request = step.after, step.input
    is_new = all_of(after.last_index == request.end, after.last_term <= request.term)
    return any_of(after.ends_like(step.before), all_of(step.is_from_leader, is_new))


# Replication: the leader and one of its members


def stays_with(step: StepView, peer: Id) -> Term:
    """Return whether a step leaves the server as leader of its term with unchanged members, which include `peer`."""
    return all_of(step.after.leads_in(step.before.term), negation(step.appends_change), step.before.is_peer(peer))


def is_response_of(step: StepView, peer: Id) -> Term:
    response = step.input
    return all_of(response.is_a(core.AppendEntriesResponse), step.sender == peer, response.term == step.before.term)


def is_acknowledged(step: StepView, peer: Id) -> Term:
    return all_of(is_response_of(step, peer), step.input.is_granted)


def is_probing(leader: ServerView, peer: Id) -> Term:
    return any_of(leader.flow(peer) == PROBE, leader.flow(peer) == PROBE_SENT)


def is_aligned(leader: ServerView, peer: Id) -> Term:
    """Return whether the leader's next_index for `peer` directly follows its match_index."""
    return leader.next_index(peer) == leader.match_index(peer) + 1


def awaits(leader: ServerView, peer: Id, prev_log_index: Number) -> Term:
    """Return whether a leader would act on the rejection of a message."""
    is_in_flight = all_of(leader.flow(peer) == REPLICATE, prev_log_index < leader.next_index(peer))
    is_probe = all_of(is_probing(leader, peer), prev_log_index == leader.next_index(peer) - 1)
    return all_of(prev_log_index > leader.match_index(peer), any_of(is_in_flight, is_probe))


def sends_new_entries(step: StepView, peer: Id) -> Term:
    """Return whether a leader sends new entries that the follower cannot reject."""
    message, match = step.sent(Append, peer), step.before.match_index(peer)
    return all_of(message.exists, message.prev_log_index <= match, message.end > match)


def is_heartbeat_for(step: StepView, peer: Id) -> Term:
    return all_of(stays_with(step, peer), negation(step.input.is_sending_snapshot(peer)))


@step_lemma(leads=True)
def tracks_match_index(step: StepView, peer: Id) -> Term:
    """match_index is the greatest acknowledged index."""
    old = step.before.match_index(peer)
    new = if_else(all_of(is_acknowledged(step, peer), step.input.index > old), step.input.index, old)
    return implies(stays_with(step, peer), step.after.match_index(peer) == new)


@step_lemma(leads=True, messages=Append)
def entries_describe_the_log(step: StepView, message: MessageView, to: Id) -> Term:
    """A leader's message has its commit index, its round, and the term of the previous entry. It ends at match_index or
    later, and only there if next_index is there."""
    before, after = step.before, step.after
    prev, match = message.prev_log_index, after.match_index(to)
    is_truthful = all_of(
        prev >= 0,
        prev <= message.end,
        any_of(prev == 0, all_of(prev <= after.last_index, message.prev_log_term == after.term_at(prev))),
        any_of(prev == 0, message.prev_log_term >= 1),
        any_of(message.leader_commit >= before.commit_index, message.leader_commit > match),
        message.read_round >= before.read_round,
        implies(message.is_a(core.InstallSnapshot), all_of(prev == 0, message.end > match)),
        any_of(message.end > match, all_of(message.end == match, is_aligned(after, to))),
    )
    return implies(stays_with(step, to), is_truthful)


@step_lemma(core.HeartbeatTimeout, leads=True)
def heartbeats_probe(step: StepView, peer: Id) -> Term:
    """A heartbeat is accepted, or its rejection counts. It repeats a snapshot whose transfer has ended."""
    prev = step.sent(Append, peer).prev_log_index
    return implies(
        is_heartbeat_for(step, peer), any_of(prev <= step.before.match_index(peer), awaits(step.after, peer, prev))
    )


@step_lemma(core.HeartbeatTimeout, leads=True)
def heartbeats_send_entries(step: StepView, peer: Id) -> Term:
    """If no entries are in flight, a heartbeat has the missing ones, unless a probe is open."""
    before = step.before
    is_behind = all_of(is_aligned(before, peer), before.match_index(peer) < before.last_index)
    is_probe = all_of(
        before.flow(peer) == PROBE_SENT, step.sent(Append, peer).prev_log_index <= before.match_index(peer)
    )
    return implies(all_of(is_heartbeat_for(step, peer), is_behind), any_of(sends_new_entries(step, peer), is_probe))


@step_lemma(core.AppendEntriesResponse, leads=True)
def acknowledgements_end_probes(step: StepView, peer: Id) -> Term:
    """Any acknowledgement ends a probe."""
    has_risen = step.after.match_index(peer) > step.before.match_index(peer)
    has_ended = any_of(has_risen, sends_new_entries(step, peer), step.after.flow(peer) != PROBE_SENT)
    return implies(all_of(stays_with(step, peer), is_acknowledged(step, peer)), has_ended)


def is_conflict_with(step: StepView, peer: Id) -> Term:
    """Return whether a leader gets a rejection that names another term than its own log has there."""
    term = step.before.term_at(step.input.index)
    is_conflict = any_of(term == 0, term != step.input.conflict_term)
    return all_of(is_response_of(step, peer), negation(step.input.is_granted), is_conflict)


@step_lemma(core.AppendEntriesResponse, leads=True)
def rejections_back_off(step: StepView, peer: Id) -> Term:
    """A rejection that counts lowers next_index."""
    before, after, response = step.before, step.after, step.input
    backs_off = all_of(is_probing(after, peer), after.next_index(peer) <= response.index)
    counts = all_of(stays_with(step, peer), is_conflict_with(step, peer), awaits(before, peer, response.index))
    return implies(counts, any_of(backs_off, sends_new_entries(step, peer)))


@step_lemma(leads=True)
def keeps_backing_off(step: StepView, peer: Id) -> Term:
    """Only an acknowledgement undoes a back-off."""
    before, after = step.before, step.after
    probes_on = all_of(is_probing(after, peer), after.next_index(peer) <= before.next_index(peer))
    sends_on = all_of(after.flow(peer) == REPLICATE, after.next_index(peer) >= before.next_index(peer))
    is_kept = all_of(
        implies(is_probing(before, peer), probes_on),
        implies(before.flow(peer) == REPLICATE, any_of(is_probing(after, peer), sends_on)),
    )
    return implies(stays_with(step, peer), any_of(is_kept, is_acknowledged(step, peer), sends_new_entries(step, peer)))


@step_lemma(leads=True)
def stays_aligned(step: StepView, peer: Id) -> Term:
    """next_index leaves match_index, and a probe begins there, only by sending entries."""
    before, after = step.before, step.after
    is_behind = all_of(is_aligned(before, peer), before.match_index(peer) < before.last_index)
    is_kept = all_of(is_aligned(after, peer), implies(after.flow(peer) == PROBE_SENT, before.flow(peer) == PROBE_SENT))
    has_risen = after.match_index(peer) > before.match_index(peer)
    return implies(all_of(stays_with(step, peer), is_behind), any_of(is_kept, has_risen, sends_new_entries(step, peer)))


def has_committed_in_time(state: ServerView, index: Number) -> Term:
    voter = state.voter_without(index)
    is_lacking = all_of(state.is_live_voter(voter), state.match_index(voter) < index)
    is_own = all_of(state.leads, state.has_live_quorum, index <= state.last_index, state.term_at(index) == state.term)
    return implies(is_own, any_of(is_lacking, state.commit_index >= index))


@step_lemma()
def commits_in_time(step: StepView, index: Number) -> Term:
    """A leader commits an entry of its term as soon as all live voters have it."""
    return any_of(
        negation(step.after.leads),
        implies(has_committed_in_time(step.before, index), has_committed_in_time(step.after, index)),
    )
