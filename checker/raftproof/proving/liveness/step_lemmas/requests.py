"""The step lemmas of writes, membership changes, reads and transfers."""

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, negation
from raftproof.proving.liveness.step_lemmas.base import Id, has_only_current_reads, step_lemma
from raftproof.proving.liveness.step_lemmas.elections import begins_round
from raftproof.proving.liveness.step_lemmas.replication import is_response_of, stays_with
from raftproof.proving.liveness.views import Forwarded, MessageView, Number, Read, ServerView, StepView, Write

# Requests


@step_lemma(core.ClientRequest | core.ReadRequest, leads=False)
def forwards_requests(step: StepView, peer: Id) -> Term:
    """A follower forwards a client's request to its leader."""
    is_following = all_of(step.before.is_follower, step.before.follows(peer))
    return implies(all_of(is_following, negation(step.is_refused)), step.sent(Forwarded, peer).exists)


@step_lemma(messages=Forwarded)
def forwards_unchanged(step: StepView, message: MessageView, to: Id) -> Term:
    """A server forwards only a client's request, only to its leader, and unchanged."""
    request = step.input
    is_same = if_else(
        message.is_a(core.ForwardedRequest),
        all_of(
            request.is_a(core.ClientRequest),
            message.command == request.command,
            message.has_change == request.has_change,
        ),
        all_of(request.is_a(core.ReadRequest), message.request_id == request.request_id),
    )
    return all_of(is_same, step.before.follows(to), message.term == step.before.term)


def may_change(leader: ServerView) -> Term:
    return all_of(negation(leader.has_pending_change), leader.has_committed_in_term)


@step_lemma(Write, leads=True)
def appends_writes(step: StepView) -> Term:
    """A leader appends a write."""
    before, request = step.before, step.input
    is_appended = all_of(step.after.last_index == before.last_index + 1, step.last_command == request.command)
    return any_of(step.latest_term > before.term, request.has_change, is_appended)


@step_lemma(Write, leads=True)
def appends_changes(step: StepView) -> Term:
    """A leader appends a possible membership change, if it has committed the last one and an entry of its term."""
    before = step.before
    is_ready = all_of(step.latest_term == before.term, may_change(before), negation(before.is_joint))
    return implies(all_of(is_ready, step.is_possible_change), step.appends_change)


@step_lemma(core.HeartbeatTimeout, leads=True)
def leaves_joint_consensus(step: StepView) -> Term:
    """A leader ends joint consensus when it has committed that configuration, and an entry of its term."""
    return implies(all_of(step.before.is_joint, may_change(step.before)), step.appends_change)


# Reads


@step_lemma(leads=True)
def rounds_grow(step: StepView, peer: Id) -> Term:
    """A leader remembers the last round that each member has answered."""
    before, after = step.before, step.after
    remembers = all_of(
        after.read_round >= before.read_round,
        after.acked_round(peer) >= before.acked_round(peer),
        implies(is_response_of(step, peer), after.acked_round(peer) >= step.input.read_round),
    )
    return implies(stays_with(step, peer), remembers)


def is_answered_at(step: StepView, request_id: Number, index: Number) -> Term:
    """Return whether a server answers a read, or waits only until it has committed an index."""
    waits = all_of(step.after.is_confirmed(request_id, index), step.after.commit_index < index)
    return any_of(step.answers(request_id), waits)


def confirms(step: StepView, origin: Id, request_id: Number) -> Term:
    response = step.read_response(origin, request_id)
    last = step.after.last_index
    return if_else(
        origin == step.after.id,
        is_answered_at(step, request_id, last),
        all_of(response.exists, response.request_id == request_id, response.read_index <= last),
    )


def origin_of(step: StepView) -> Term:
    return if_else(step.input.is_a(core.Message), step.sender, step.before.id)


@step_lemma(Read, leads=True)
def starts_reads(step: StepView) -> Term:
    """A leader confirms a read, or keeps it until its current round is answered."""
    origin, request_id = origin_of(step), step.input.request_id
    is_pending = step.after.is_pending(origin, request_id, step.after.read_round)
    return any_of(step.latest_term > step.before.term, confirms(step, origin, request_id), is_pending)


@step_lemma()
def keeps_only_current_reads(step: StepView) -> Term:
    """A leader keeps no read that it cannot confirm. A driver limits the number of pending ones."""
    return implies(has_only_current_reads(step.before), has_only_current_reads(step.after))


@step_lemma(leads=True)
def keeps_reads(step: StepView, peer: Id, request_id: Number, read_round: Number) -> Term:
    """A leader keeps a read until it confirms it, and tells its server."""
    read = (peer, request_id, read_round)
    was_pending = all_of(step.after.leads_in(step.before.term), step.before.is_pending(*read))
    return implies(was_pending, any_of(step.after.is_pending(*read), confirms(step, peer, request_id)))


@step_lemma(core.HeartbeatTimeout, leads=True)
def confirms_reads(step: StepView, peer: Id, request_id: Number, read_round: Number) -> Term:
    """At the latest at a heartbeat timeout, a leader confirms a read whose round all live voters have answered."""
    before = step.before
    voter = before.voter_before(read_round)
    is_missing = all_of(before.is_live_voter(voter), before.acked_round(voter) < read_round)
    is_due = all_of(before.has_live_quorum, negation(is_missing), negation(step.appends_change))
    return implies(is_due, negation(step.after.is_pending(peer, request_id, read_round)))


@step_lemma()
def answers_reads(step: StepView, request_id: Number, index: Number) -> Term:
    """A server keeps a confirmed read, and answers it as soon as its index is committed."""
    response = step.input
    is_told = all_of(
        response.is_a(core.ReadIndexResponse), response.request_id == request_id, response.read_index <= index
    )
    return implies(
        any_of(is_told, step.before.is_confirmed(request_id, index)), is_answered_at(step, request_id, index)
    )


# Transfers


@step_lemma(messages=core.TimeoutNow)
def transfers_on_request(step: StepView, message: MessageView, to: Id) -> Term:
    """A server sends TimeoutNow only if its driver requests a transfer, and only to the target."""
    return all_of(step.input.is_a(core.TransferLeadership), to == step.input.target, step.before.is_voter(to))


@step_lemma(leads=True)
def appends_on_request(step: StepView) -> Term:
    """A leader appends only a write or a change. Otherwise no target of a transfer might ever have its whole log."""
    has_reason = any_of(step.input.is_a(Write), step.appends_change, negation(step.after.leads_in(step.before.term)))
    return any_of(has_reason, step.after.last_index == step.before.last_index)


@step_lemma(core.TransferLeadership, leads=True)
def starts_transfers(step: StepView) -> Term:
    """A leader sends TimeoutNow to a target that has its complete log."""
    before, target = step.before, step.input.target
    is_ready = all_of(target != before.id, before.match_index(target) == before.last_index)
    return implies(is_ready, step.sent(core.TimeoutNow, target).exists)


def must_take_over(step: StepView) -> Term:
    before = step.before
    is_asked = all_of(step.input.is_a(core.TimeoutNow), step.input.term == before.term)
    return all_of(is_asked, before.is_voter(before.id), before.may_campaign)


@step_lemma(core.TimeoutNow, leads=False)
def takes_over(step: StepView, peer: Id) -> Term:
    """A voter that gets TimeoutNow of its term starts an election at once, without a pre-vote."""
    return implies(must_take_over(step), all_of(negation(step.after.is_pre_candidate), begins_round(step, peer)))
