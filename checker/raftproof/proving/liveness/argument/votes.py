"""An undisturbed round of pre-votes or votes succeeds within two message delays. This also covers transfers."""

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, negation
from raftproof.proving.liveness import assumptions, step_lemmas
from raftproof.proving.liveness.argument import invariants
from raftproof.proving.liveness.assumptions import DELAY, arrival_of, first_step_at, is_stable
from raftproof.proving.liveness.behaviour import Server, Start, State, Step, actor, gets, server, source, step, time
from raftproof.proving.liveness.logic import Claim, Lemma, Witness
from raftproof.proving.liveness.views import is_live


def is_in_round(j: Start, k: State) -> Term:
    """Return whether the server of step j still has the role and the term that it had after it."""
    began, now = step(j).after, server(k, actor(j))
    return all_of(now.role == began.role, now.term == began.term)


@Witness
def end_of_round(j: Start, k: Step) -> Term:
    return all_of(k > j, actor(k) == actor(j), negation(is_in_round(j, k + 1)))


def is_open(j: Start, k: State) -> Term:
    return all_of(j < k, negation(end_of_round.is_before(j, k)))


def is_in_time(j: Start, k: Step) -> Term:
    return time(k) < time(j) + 2 * DELAY


@Witness
def spoiler(j: Start, k: Step) -> Term:
    """Choose the first step that ends the campaign begun in step j, or keeps a voter from voting for its candidate."""
    now, candidate = step(k), step(j).after
    is_rival = all_of(gets(k, core.RequestVote), now.sender != candidate.id)
    is_sticky = all_of(now.hears_leader, negation(gets(j, core.TimeoutNow)))
    is_refused = all_of(gets(k, core.VoteRequest), source(k) == j, any_of(now.refuses_log, is_sticky))
    spoils_vote = any_of(now.may_advance, now.latest_term > candidate.term, is_rival, is_refused)
    spoils = if_else(
        actor(k) == candidate.id, step_lemmas.ends_campaign(now), all_of(candidate.is_live_voter(actor(k)), spoils_vote)
    )
    return all_of(is_open(j, k), is_in_time(j, k), spoils)


@Witness
def newer_voter(j: Start, p: Server) -> Term:
    return all_of(step(j).before.is_live_voter(p), server(j, p).term > step(j).latest_term)


def asks_for_votes(j: Start) -> Term:
    """Return whether the step lemmas require step j to begin a round of votes or pre-votes."""
    now = step(j)
    has_pre_votes = all_of(
        gets(j, core.VoteResponse), now.may_advance, now.before.is_pre_candidate, negation(now.after.is_pre_candidate)
    )
    return all_of(is_stable(j), any_of(now.must_campaign, has_pre_votes, step_lemmas.must_take_over(now)))


def is_fair_round(j: Start) -> Term:
    """Return whether a step begins a round with a live quorum, in which no voter has a reason to refuse."""
    is_unspoilt = negation(any_of(spoiler.exists(j), newer_voter.exists(j)))
    return all_of(asks_for_votes(j), step(j).after.campaigns, step(j).before.has_live_quorum, is_unspoilt)


@Lemma
def candidates_ask_every_voter(j: Start, p: Server) -> Claim:
    """A step that begins a round of votes or pre-votes asks every voter."""
    now = step(j)
    return Claim(
        [asks_for_votes(j)],
        all_of(
            step_lemmas.begins_round(now, p),
            implies(now.after.campaigns, step_lemmas.has_same_members(now.before, now.after, p)),
        ),
        by=[
            assumptions.times_are_positive,
            step_lemmas.campaigns_when_it_must,
            step_lemmas.counts_votes,
            step_lemmas.members_move_forward,
            step_lemmas.only_leaders_append,
            step_lemmas.takes_over,
        ],
    )


def is_running(j: Start, k: State) -> Term:
    """Return whether the fair round of votes begun in step j is still open in state k, and within its time limit."""
    return all_of(is_fair_round(j), is_open(j, k), is_in_time(j, k - 1))


@Lemma
def candidates_wait(j: Start, k: State, p: Server) -> Claim:
    """In an open round, the candidate keeps its members, and lacks the vote of a live voter."""
    now = server(k, actor(j))
    return Claim(
        [is_running(j, k)],
        all_of(is_in_round(j, k), step_lemmas.lacks_a_vote(now), step_lemmas.has_same_members(step(j).before, now, p)),
        induction=k,
        steps=[k - 1, k - 2],
        by=[
            candidates_ask_every_voter,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.counts_votes,
            step_lemmas.members_move_forward,
            step_lemmas.only_leaders_append,
        ],
    )


@Witness
def grant(j: Start, p: Server, k: Step) -> Term:
    """Choose the first step in which server p grants its vote in the round that began in step j."""
    candidate, now = step(j).after, step(k)
    is_asked = if_else(candidate.is_candidate, gets(k, core.RequestVote), gets(k, core.RequestPreVote))
    response = now.sent(core.VoteResponse, candidate.id)
    return all_of(
        k > j, actor(k) == p, is_asked, now.after.term == candidate.term, response.exists, response.is_granted
    )


@Lemma
def votes_stay_free(j: Start, k: State, p: Server) -> Claim:
    """In an open round, no voter gets to a later term, leads the candidate's, or votes for another."""
    candidate, voter = step(j).after, server(k, p)
    is_free = any_of(voter.term < candidate.term, all_of(negation(voter.leads), negation(voter.has_voted)))
    return Claim(
        [is_running(j, k), step(j).before.is_live_voter(p)],
        all_of(
            voter.term <= candidate.term, implies(candidate.is_candidate, any_of(is_free, grant.is_before(j, p, k)))
        ),
        induction=k,
        steps=[k - 1, k - 2],
        by=[
            candidates_ask_every_voter,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.advances_for_a_reason,
            step_lemmas.votes_only_on_request,
        ],
    )


@Lemma
def voters_grant(j: Start, p: Server) -> Claim:
    """If the round is still open when a voter gets the request, it grants its vote within one delay."""
    asked = arrival_of(core.VoteRequest, j, p)
    return Claim(
        [is_fair_round(j), step(j).before.is_live_voter(p), is_open(j, asked)],
        all_of(grant.exists(j, p), time(grant(j, p)) < time(j) + DELAY),
        steps=[asked, asked - 1],
        by=[
            candidates_ask_every_voter,
            votes_stay_free,
            assumptions.messages_are_recent,
            assumptions.messages_arrive,
            step_lemmas.advances_for_a_reason,
            step_lemmas.grants_its_vote,
            step_lemmas.requests_describe_the_log,
            step_lemmas.tells_its_term,
        ],
    )


def vote_arrival(j: Start, p: Server) -> Term:
    return arrival_of(core.VoteResponse, grant(j, p), actor(j))


@Lemma
def votes_are_counted(j: Start, k: State, p: Server) -> Claim:
    """In an open round, the candidate has each vote that has arrived."""
    return Claim(
        [is_running(j, k), is_live(p), grant.exists(j, p), vote_arrival(j, p) < k],
        server(k, actor(j)).has_vote_of(p),
        induction=k,
        steps=[k - 1, k - 2],
        by=[
            candidates_wait,
            assumptions.messages_arrive,
            assumptions.no_crashes,
            step_lemmas.counts_votes,
            step_lemmas.tells_its_term,
            step_lemmas.votes_answer_requests,
        ],
    )


@Lemma
def fair_rounds_end(j: Start) -> Claim:
    """A fair round ends within two delays."""
    late = first_step_at(time(j) + 2 * DELAY)
    missing = server(late, actor(j)).missing_voter
    return Claim(
        [is_fair_round(j)],
        all_of(end_of_round.exists(j), is_in_time(j, end_of_round(j))),
        steps=[late - 1, arrival_of(core.VoteRequest, j, missing), vote_arrival(j, missing)],
        servers=[missing],
        numbers=[time(j) + 2 * DELAY],
        by=[
            candidates_wait,
            candidates_ask_every_voter,
            voters_grant,
            votes_are_counted,
            assumptions.messages_are_recent,
            assumptions.messages_arrive,
            assumptions.times_are_positive,
            invariants.time_passes,
        ],
    )


@Lemma
def fair_rounds_succeed(j: Start) -> Claim:
    """After a fair round of votes, the candidate leads. After a fair round of pre-votes, it asks for votes."""
    end = end_of_round(j)
    wins = if_else(
        step(j).after.is_candidate,
        step(end).after.leads,
        all_of(asks_for_votes(end), negation(step(end).after.is_pre_candidate)),
    )
    return Claim(
        [is_fair_round(j)],
        all_of(end_of_round.exists(j), is_in_time(j, end), gets(end, core.VoteResponse), is_in_round(j, end), wins),
        steps=[end - 1],
        by=[candidates_wait, fair_rounds_end, assumptions.no_crashes, step_lemmas.counts_votes],
    )


@Lemma
def transfers_succeed(k: Step) -> Claim:
    """A target with the leader's log leads within three delays, unless a step is a `spoiler`."""
    leader, target = step(k).before, step(k).input.target
    j = arrival_of(core.TimeoutNow, k, target)
    successor = server(j, target)
    is_requested = all_of(is_stable(k), gets(k, core.TransferLeadership), leader.leads, leader.is_live_voter(target))
    is_voter = all_of(
        successor.term == step(k).after.term,
        successor.is_voter(target),
        negation(successor.leads),
        successor.has_live_quorum,
    )
    end = if_else(step(j).after.leads, j, end_of_round(j))
    return Claim(
        [
            is_requested,
            leader.match_index(target) == leader.last_index,
            is_voter,
            negation(spoiler.exists(j)),
            negation(newer_voter.exists(j)),
        ],
        all_of(actor(end) == target, step(end).after.leads, end > k, time(end) < time(k) + 3 * DELAY),
        starts=[j],
        servers=[target],
        by=[
            fair_rounds_succeed,
            assumptions.messages_are_recent,
            assumptions.messages_arrive,
            invariants.voters_are_not_removed,
            step_lemmas.starts_transfers,
            step_lemmas.takes_over,
            step_lemmas.tells_its_term,
        ],
    )


@Lemma
def only_targets_take_over(k: Step) -> Claim:
    """Only the target of a leadership transfer receives TimeoutNow, so a transfer does not create its own rival."""
    is_target = all_of(gets(source(k), core.TransferLeadership), step(source(k)).input.target == actor(k))
    return Claim([gets(k, core.TimeoutNow)], is_target, by=[step_lemmas.transfers_on_request])
