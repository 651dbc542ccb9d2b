"""The step lemmas of candidates, voters and leadership."""

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, negation
from raftproof.proving.liveness.step_lemmas.base import Id, safeguard, step_lemma
from raftproof.proving.liveness.views import Append, MessageView, ServerView, StepView, is_live

# Candidates


def lacks_a_vote(state: ServerView) -> Term:
    """Return whether a server has its own vote, but not yet those of all live voters."""
    missing = state.missing_voter
    is_missing = all_of(state.is_live_voter(missing), negation(state.has_vote_of(missing)))
    return all_of(state.has_vote_of(state.id), implies(state.has_live_quorum, is_missing))


def begins_round(step: StepView, peer: Id) -> Term:
    """Return whether a server asks all voters for a pre-vote in its term, or for a vote in the next one."""
    after = step.after
    return all_of(
        after.term == step.latest_term + if_else(after.is_pre_candidate, 0, 1),
        implies(all_of(peer != after.id, step.before.is_voter(peer)), step.sent(core.VoteRequest, peer).exists),
        any_of(after.leads, all_of(after.campaigns, lacks_a_vote(after))),
    )


@step_lemma(core.ElectionTimeout | core.VoteRequest, leads=False)
def campaigns_when_it_must(step: StepView, peer: Id) -> Term:
    """A server campaigns at its timeout if it is a voter, or its removal is not committed; a learner when it refuses a
    log. It asks every voter, and counts itself."""
    return implies(step.must_campaign, begins_round(step, peer))


def stays_out_of_elections(step: StepView) -> Term:
    before = step.before
    has_reason = any_of(before.is_voter(before.id), before.is_removed(before.id), step.asks_learner)
    return all_of(before.is_follower, negation(has_reason), negation(step.input.is_a(core.TimeoutNow)))


@step_lemma(leads=False)
def learners_wait_until_asked(step: StepView) -> Term:
    """A learner starts no campaign of its own accord: only when it refuses a log."""
    return implies(stays_out_of_elections(step), all_of(step.after.is_follower, step.after.term == step.latest_term))


@step_lemma(messages=core.VoteRequest)
def requests_describe_the_log(step: StepView, message: MessageView, to: Id) -> Term:
    """A server asks only voters, only when a round begins, and with the index and the term of its last entry."""
    before, after, given = step.before, step.after, step.input
    follows_pre_vote = all_of(given.is_a(core.PreVoteResponse), negation(after.is_pre_candidate))
    return all_of(
        step.may_advance,
        negation(stays_out_of_elections(step)),
        implies(given.is_a(core.VoteResponse), follows_pre_vote),
        before.is_voter(to),
        message.last_log_index == before.last_index,
        message.last_log_term == before.last_term,
        message.is_a(core.RequestPreVote) == after.is_pre_candidate,
        message.is_transfer == given.is_a(core.TimeoutNow),
    )


def is_grant_for(candidate: ServerView, response: MessageView) -> Term:
    is_right_kind = if_else(
        candidate.is_candidate, response.is_a(core.RequestVoteResponse), response.is_a(core.PreVoteResponse)
    )
    return all_of(is_right_kind, response.is_granted, response.term == candidate.term)


def ends_campaign(step: StepView) -> Term:
    """Return whether the input is a reason to give up a campaign, or to start another one."""
    is_timeout = step.input.is_a(core.ElectionTimeout | core.TimeoutNow)
    return any_of(is_timeout, step.is_from_leader, step.latest_term > step.before.term)


@step_lemma(leads=False)
def counts_votes(step: StepView, peer: Id) -> Term:
    """A campaign continues, and counts each vote. It wins at the latest with the votes of all live voters."""
    before, after = step.before, step.after
    has_vote = any_of(before.has_vote_of(peer), all_of(step.sender == peer, is_grant_for(before, step.input)))
    goes_on = all_of(
        after.role == before.role,
        after.term == before.term,
        implies(has_vote, after.has_vote_of(peer)),
        implies(lacks_a_vote(before), lacks_a_vote(after)),
    )
    is_next_round = all_of(negation(after.is_pre_candidate), begins_round(step, peer))
    wins = all_of(step.input.is_a(core.VoteResponse), if_else(before.is_candidate, after.leads, is_next_round))
    return implies(all_of(before.campaigns, negation(ends_campaign(step))), any_of(goes_on, wins))


@safeguard
@step_lemma(core.VoteResponse, leads=False)
def waits_for_a_quorum(step: StepView) -> Term:
    """A pre-candidate raises its term only with the pre-votes of a quorum. Otherwise its new term could end, each time,
    the campaign of a learner that has just refused it."""
    raises_term = all_of(step.before.is_pre_candidate, step.after.term > step.latest_term)
    return implies(raises_term, all_of(is_grant_for(step.before, step.input), step.has_quorum_with_sender))


@safeguard
@step_lemma(leads=False)
def counts_only_granted_pre_votes(step: StepView, peer: Id) -> Term:
    """A pre-candidate counts only itself, and the servers that have granted it a pre-vote."""
    before, after = step.before, step.after
    has_granted = any_of(before.has_vote_of(peer), all_of(step.sender == peer, is_grant_for(before, step.input)))
    is_counted = all_of(after.is_pre_candidate, after.has_vote_of(peer), peer != after.id)
    return implies(is_counted, all_of(before.is_pre_candidate, has_granted))


# Voters


@safeguard
@step_lemma(core.RequestPreVote, messages=core.PreVoteResponse)
def refuses_hopeless_pre_votes(step: StepView, message: MessageView, to: Id) -> Term:
    """A server grants no pre-vote to a log for which it would not vote."""
    return implies(message.is_granted, negation(step.refuses_log))


@step_lemma(core.VoteRequest)
def grants_its_vote(step: StepView) -> Term:
    """A server grants a pre-vote to an up-to-date log, and its vote if that is free. So does a learner."""
    before, request = step.before, step.input
    has_vote = all_of(negation(before.leads), negation(before.has_voted))
    is_free = any_of(request.is_a(core.RequestPreVote), request.term > before.term, has_vote)
    response = step.sent(core.VoteResponse, step.sender)
    return implies(
        all_of(step.is_current_request, negation(step.refuses_log), is_free),
        all_of(response.exists, response.is_granted),
    )


@step_lemma()
def votes_only_on_request(step: StepView) -> Term:
    """A server uses its vote only for itself, or for a candidate that it tells so."""
    before, after = step.before, step.after
    has_voted_before = all_of(before.has_voted, after.term == before.term)
    return implies(after.has_voted, any_of(has_voted_before, step.may_advance, step.grants_vote))


@step_lemma(core.VoteRequest)
def tells_an_old_candidate(step: StepView) -> Term:
    """A server tells a candidate of an old term the newer one."""
    is_old = all_of(step.input.term < step.before.term, negation(step.ignores_candidate))
    return implies(is_old, step.sent(core.VoteResponse, step.sender).exists)


@step_lemma(messages=core.VoteResponse)
def votes_answer_requests(step: StepView, message: MessageView, to: Id) -> Term:
    """A vote or a pre-vote answers a request for one. A learner that campaigns does not answer."""
    request = step.input
    is_right_kind = if_else(
        message.is_a(core.PreVoteResponse), request.is_a(core.RequestPreVote), request.is_a(core.RequestVote)
    )
    return all_of(is_right_kind, to == step.sender, negation(step.asks_learner))


# Leadership


def is_done_leading(state: ServerView) -> Term:
    return all_of(negation(state.is_voter(state.id)), negation(state.has_pending_change), state.has_committed_in_term)


@step_lemma(leads=True)
def keeps_leading(step: StepView) -> Term:
    """A leader steps down only for a newer term, without a quorum, or if it is no voter and has committed."""
    has_reason = any_of(step.latest_term > step.before.term, step.input.is_a(core.CheckQuorum))
    return any_of(has_reason, step.after.leads, is_done_leading(step.after))


def knows_itself(state: ServerView) -> Term:
    return implies(state.leads, state.follows(state.id))


@step_lemma()
def leaders_know_themselves(step: StepView) -> Term:
    """A leader is its own leader_id. A driver gives no requests to a server without one."""
    return implies(knows_itself(step.before), knows_itself(step.after))


@step_lemma(core.CheckQuorum, leads=True)
def finds_a_live_quorum(step: StepView) -> Term:
    """If all live voters have answered a leader, and they are a quorum, the rules say so."""
    silent = step.silent_voter
    is_silent = all_of(step.before.is_live_voter(silent), negation(step.has_answered(silent)))
    return any_of(step.finds_quorum, negation(step.before.has_live_quorum), is_silent)


@step_lemma(core.HeartbeatTimeout, leads=True)
def finds_no_false_quorum(step: StepView) -> Term:
    """If those that have answered a leader are no quorum, the rules say so."""
    failure = step.answering_failure
    counts_failure = all_of(negation(is_live(failure)), any_of(step.has_answered(failure), failure == step.before.id))
    return implies(step.finds_quorum, any_of(step.before.has_live_quorum, counts_failure))


@step_lemma(core.CheckQuorum, leads=True)
def steps_down_without_quorum(step: StepView) -> Term:
    """A leader that no quorum has answered steps down."""
    return negation(step.after.leads)


@step_lemma(core.HeartbeatTimeout, leads=True)
def sends_heartbeats(step: StepView, peer: Id) -> Term:
    """At a heartbeat timeout, a leader sends each member a message, unless it ends joint consensus."""
    return any_of(step.appends_change, implies(step.before.is_peer(peer), step.sent(Append, peer).exists))


def is_answer(response: MessageView) -> Term:
    """Return whether a message is an AppendEntriesResponse that succeeds or names an index, not only a term."""
    return all_of(response.is_a(core.AppendEntriesResponse), any_of(response.is_granted, response.index > 0))


@step_lemma(messages=Append | core.ReadIndexResponse)
def only_leaders_replicate(step: StepView, message: MessageView, to: Id) -> Term:
    """Only a leader sends entries or a read index. Entries go to its members, and to servers that have answered."""
    before, after, given = step.before, step.after, step.input
    has_answered = all_of(is_answer(given), to == step.sender, before.leads_in(given.term), after.term == given.term)
    is_from_log = all_of(message.end <= after.last_index, after.last_term == after.term)
    return all_of(
        any_of(after.leads, before.leads_in(after.term)),
        implies(message.is_a(Append), all_of(is_from_log, any_of(after.is_member(to), has_answered))),
    )


@step_lemma(Append)
def follows_its_leader(step: StepView) -> Term:
    """A server that hears a leader follows it, and resets its election timer. It answers an old leader, too."""
    after = step.after
    follows = all_of(after.is_follower, after.follows(step.sender), step.resets_timer)
    return all_of(
        step.sent(core.AppendEntriesResponse, step.sender).exists,
        implies(step.is_from_leader, all_of(follows, negation(step.before.leads_in(step.input.term)))),
    )


@step_lemma()
def remembers_its_leader(step: StepView, peer: Id) -> Term:
    """A follower keeps its leader until the term changes, or it campaigns. It learns of a leader only by hearing it."""
    before, after = step.before, step.after
    is_as_before = all_of(before.follows(peer), after.term == before.term)
    is_heard = all_of(step.is_from_leader, peer == step.sender, after.term == step.input.term)
    is_undisturbed = all_of(before.is_follower, negation(any_of(step.may_advance, step.is_from_leader)))
    return all_of(
        implies(after.follows(peer), any_of(is_as_before, is_heard, peer == after.id)),
        implies(all_of(is_as_before, is_undisturbed), after.follows(peer)),
    )
