"""An undisturbed election, from its `start` to the next timeout of any live server.

Only the candidate acts. It learns the terms of its voters; and if it knew them before, it wins within four delays.
"""

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, negation
from raftproof.proving.liveness import assumptions, step_lemmas
from raftproof.proving.liveness.argument import invariants, votes
from raftproof.proving.liveness.assumptions import (
    DELAY,
    ELECTION_TIME,
    STABILIZATION,
    arrival_of,
    end_of_election,
    is_undisturbed,
    is_well_after_stabilization,
    next_leader_message,
    next_timeout,
)
from raftproof.proving.liveness.behaviour import Server, Start, State, Step, actor, gets, server, source, step, time
from raftproof.proving.liveness.logic import Claim, Lemma, Witness
from raftproof.proving.liveness.views import Append, Forwarded, ServerView, is_live

Responses = core.VoteResponse | core.AppendEntriesResponse


def candidate(start: Start, k: State) -> ServerView:
    return server(k, actor(start))


def is_other(start: Start, p: Server) -> Term:
    return all_of(is_live(p), p != actor(start))


@Witness
def better_voter(start: Start, p: Server) -> Term:
    return all_of(step(start).before.is_live_voter(p), server(start, p).has_better_log(step(start).before))


def is_election(start: Start) -> Term:
    """Return whether a suitable candidate starts an undisturbed election."""
    is_suitable = all_of(step(start).before.has_live_quorum, negation(better_voter.exists(start)))
    return all_of(
        is_well_after_stabilization(start),
        is_live(actor(start)),
        is_undisturbed(start),
        step(start).must_campaign,
        is_suitable,
    )


# The other servers


@Witness
def next_advance(start: Start, p: Server, k: Step) -> Term:
    return all_of(k > start, actor(k) == p, step(k).may_advance)


def is_passive(start: Start, k: State, p: Server) -> Term:
    """Return whether another live server has had no reason to campaign since the start."""
    return all_of(is_election(start), start <= k, is_other(start, p), negation(next_advance.is_before(start, p, k)))


@Lemma
def passive_servers_do_not_lead(start: Start, k: State, p: Server) -> Claim:
    """A server that has had no reason to campaign since the election began (a passive server) does not lead."""
    return Claim(
        [is_passive(start, k, p)],
        negation(server(k, p).leads),
        induction=k,
        steps=[k - 1],
        by=[
            assumptions.no_crashes,
            assumptions.nobody_leads,
            assumptions.times_are_positive,
            step_lemmas.advances_for_a_reason,
        ],
    )


@Lemma
def passive_servers_only_answer(start: Start, k: Step) -> Claim:
    """A passive server sends only responses, and requests of its clients."""
    return Claim(
        [k > start, is_live(actor(k)), is_passive(start, k, step(k).sender)],
        negation(gets(k, core.VoteRequest | Append | core.ReadIndexResponse)),
        steps=[source(k)],
        servers=[step(k).sender],
        by=[
            passive_servers_do_not_lead,
            assumptions.nothing_is_in_flight,
            step_lemmas.only_leaders_replicate,
            step_lemmas.requests_describe_the_log,
        ],
    )


@Lemma
def passive_servers_get_no_answers(start: Start, k: Step) -> Claim:
    """A passive server receives no responses, because it sends no requests for votes and no entries."""
    return Claim(
        [k > start, is_passive(start, k, actor(k))],
        negation(gets(k, Responses)),
        steps=[source(k)],
        by=[
            passive_servers_only_answer,
            assumptions.messages_are_recent,
            assumptions.nothing_is_in_flight,
            step_lemmas.responses_answer_entries,
            step_lemmas.votes_answer_requests,
        ],
    )


@Witness
def interruption(start: Start, k: Step) -> Term:
    """Choose the first step that gives a live server a reason to campaign, other than a vote for the candidate."""
    is_vote = all_of(actor(k) == actor(start), gets(k, core.VoteResponse))
    return all_of(k > start, is_live(actor(k)), step(k).may_advance, negation(is_vote))


def is_alone(start: Start, k: State) -> Term:
    """Return whether only the candidate has campaigned since the start, and only once."""
    return all_of(is_election(start), start < k, negation(interruption.is_before(start, k)))


@Lemma
def others_are_passive(start: Start, k: State, p: Server) -> Claim:
    """Until the election is interrupted, no live server other than the candidate has a reason to campaign."""
    return Claim([is_alone(start, k), is_other(start, p)], is_passive(start, k, p), by=[])


@Lemma
def messages_involve_the_candidate(start: Start, k: Step) -> Claim:
    """Responses go to the candidate. All other messages come from it, except for forwarded requests."""
    is_new = all_of(source(k) >= start, is_live(step(k).sender), negation(gets(k, core.TimeoutNow)))
    involves = if_else(gets(k, Responses), actor(k) == actor(start), step(k).sender == actor(start))
    return Claim(
        [is_alone(start, k), is_live(actor(k)), gets(k, core.Message), negation(gets(k, Forwarded))],
        all_of(is_new, involves),
        servers=[actor(k), step(k).sender],
        by=[
            others_are_passive,
            passive_servers_get_no_answers,
            passive_servers_only_answer,
            assumptions.messages_are_recent,
            assumptions.nothing_is_in_flight,
            invariants.no_changes_or_transfers_arrive,
        ],
    )


# The candidate


@Lemma
def candidate_hears_no_leader(start: Start, j: State, k: State) -> Claim:
    """The candidate hears no leader."""
    return Claim(
        [is_alone(start, k), start <= j, j <= k],
        invariants.hears_no_leader(j, k, actor(start)),
        by=[messages_involve_the_candidate],
    )


@Lemma
def candidate_campaigns_once(start: Start, j: State, k: State) -> Claim:
    """When its campaign has ended, the candidate starts no other, and does not win later."""
    then, now = candidate(start, j), candidate(start, k)
    return Claim(
        [is_alone(start, k), start < j, j <= k, negation(then.campaigns)],
        all_of(negation(now.campaigns), implies(now.leads, then.leads_in(now.term))),
        induction=k,
        steps=[k - 1],
        by=[assumptions.no_crashes, assumptions.times_are_positive, step_lemmas.advances_for_a_reason],
    )


@Lemma
def candidate_keeps_its_log(start: Start, k: State, p: Server) -> Claim:
    """While it campaigns, the candidate keeps its log and its members."""
    then, now = step(start).before, candidate(start, k)
    return Claim(
        [is_alone(start, k), now.campaigns],
        all_of(now.ends_like(then), step_lemmas.has_same_members(then, now, p)),
        induction=k,
        steps=[k - 1],
        by=[
            candidate_campaigns_once,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.follows_its_leader,
            step_lemmas.members_move_forward,
            step_lemmas.only_leaders_append,
        ],
    )


@Lemma
def votes_are_requested_within_two_delays(start: Start, k: Step) -> Claim:
    """The candidate asks its voters at the start, and again within two delays if it has their pre-votes."""
    request, sent, then = step(k).input, source(k), step(start).before
    is_second = all_of(gets(k, core.RequestVote), step(sent).before.campaigns, time(sent) < time(start) + 2 * DELAY)
    has_log = all_of(request.last_log_index == then.last_index, request.last_log_term == then.last_term)
    return Claim(
        [is_alone(start, k), is_live(actor(k)), gets(k, core.VoteRequest)],
        all_of(any_of(sent == start, is_second), has_log, then.is_voter(actor(k))),
        induction=k,
        steps=[sent, source(sent)],
        servers=[actor(k)],
        by=[
            candidate_keeps_its_log,
            messages_involve_the_candidate,
            assumptions.messages_are_recent,
            step_lemmas.requests_describe_the_log,
            step_lemmas.votes_answer_requests,
        ],
    )


@Lemma
def votes_arrive_within_four_delays(start: Start, k: Step) -> Claim:
    """The candidate receives votes only from its voters, and only within four message delays of the start."""
    return Claim(
        [is_alone(start, k), is_live(actor(k)), gets(k, core.VoteResponse)],
        all_of(time(k) < time(start) + 4 * DELAY, source(k) > start, step(start).before.is_voter(step(k).sender)),
        steps=[source(k)],
        by=[
            messages_involve_the_candidate,
            votes_are_requested_within_two_delays,
            assumptions.messages_are_recent,
            step_lemmas.votes_answer_requests,
        ],
    )


@Lemma
def entries_go_to_members(start: Start, k: Step) -> Claim:
    """The candidate sends entries only to those that were its members at the start, until it hears another leader."""
    sent, c = source(k), actor(start)
    return Claim(
        [
            is_election(start),
            invariants.hears_no_leader(start, k, c),
            k > start,
            is_live(actor(k)),
            gets(k, Append),
            step(k).sender == c,
        ],
        step(start).before.is_member(actor(k)),
        induction=k,
        steps=[sent, source(sent)],
        servers=[actor(k)],
        by=[
            assumptions.nothing_is_in_flight,
            invariants.members_stay,
            step_lemmas.only_leaders_replicate,
            step_lemmas.responses_answer_entries,
        ],
    )


# The logs and the terms of the others


@Lemma
def no_voter_overtakes_the_candidate(start: Start, k: State, p: Server) -> Claim:
    """No live voter's log becomes more up-to-date than the candidate's log."""
    return Claim(
        [is_alone(start, k), step(start).before.is_live_voter(p)],
        negation(server(k, p).has_better_log(candidate(start, k))),
        induction=k,
        steps=[k - 1, source(k - 1)],
        numbers=[0],
        by=[
            candidate_hears_no_leader,
            messages_involve_the_candidate,
            others_are_passive,
            passive_servers_do_not_lead,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            invariants.entries_stay,
            step_lemmas.log_ends_with_the_entries,
            step_lemmas.only_leaders_append,
            step_lemmas.only_leaders_replicate,
            step_lemmas.tells_its_term,
        ],
    )


@Lemma
def only_leaders_change_logs(start: Start, j: State, k: State, p: Server) -> Claim:
    """The log of another server changes only if it hears a leader."""
    return Claim(
        [is_alone(start, k), start <= j, is_other(start, p), invariants.hears_no_leader(j, k, p)],
        server(k, p).ends_like(server(j, p)),
        induction=k,
        steps=[k - 1],
        by=[
            others_are_passive,
            passive_servers_do_not_lead,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.only_leaders_append,
        ],
    )


@Lemma
def only_timers_interrupt(start: Start) -> Claim:
    """Only a timeout interrupts an election. A learner that is ahead of a request has just heard the new leader."""
    k = interruption(start)
    heard = next_leader_message(source(k), actor(k))
    return Claim(
        [is_election(start), interruption.exists(start)],
        gets(k, core.ElectionTimeout),
        steps=[source(k), heard],
        servers=[actor(k)],
        by=[
            no_voter_overtakes_the_candidate,
            messages_involve_the_candidate,
            only_leaders_change_logs,
            votes_are_requested_within_two_delays,
            assumptions.election_timeout_is_long,
            assumptions.leaders_are_heard,
            assumptions.messages_are_recent,
            assumptions.times_are_positive,
            step_lemmas.follows_its_leader,
            step_lemmas.requests_describe_the_log,
        ],
    )


@Lemma
def only_the_candidate_campaigns(start: Start, k: State) -> Claim:
    """Only the candidate campaigns until the next timeout, which does not occur before the election ends."""
    is_early = any_of(k <= end_of_election(start), all_of(next_timeout.exists(start), k <= next_timeout(start)))
    return Claim(
        [is_election(start), start < k, is_early],
        is_alone(start, k),
        by=[only_timers_interrupt, assumptions.no_timer_expires],
    )


@Lemma
def terms_come_from_the_candidate(start: Start, k: State, p: Server) -> Claim:
    """Another server keeps its term, or has at most the candidate's."""
    term = server(k, p).term
    return Claim(
        [is_alone(start, k), is_other(start, p)],
        any_of(term <= server(start, p).term, term <= candidate(start, k).term),
        induction=k,
        steps=[k - 1, source(k - 1)],
        by=[
            messages_involve_the_candidate,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            invariants.forwarded_terms_are_old,
            invariants.terms_grow,
            step_lemmas.advances_for_a_reason,
            step_lemmas.tells_its_term,
        ],
    )


@Lemma
def elections_end(start: Start) -> Claim:
    """The time allowed for an undisturbed election passes without an interruption."""
    end = end_of_election(start)
    return Claim(
        [is_election(start)],
        all_of(
            is_alone(start, end), time(end) >= time(start) + ELECTION_TIME, time(end - 1) < time(start) + ELECTION_TIME
        ),
        steps=[end - 1],
        numbers=[time(start) + ELECTION_TIME],
        by=[only_the_candidate_campaigns, assumptions.times_are_positive, invariants.time_passes],
    )


@Lemma
def candidate_learns_terms(start: Start, p: Server) -> Claim:
    """At the end, the candidate has at least the term that a live voter had at the start."""
    asked = arrival_of(core.VoteRequest, start, p)
    heard = next_leader_message(start, p)
    return Claim(
        [is_election(start), step(start).before.is_live_voter(p)],
        server(start, p).term <= candidate(start, end_of_election(start)).term,
        steps=[STABILIZATION, asked, arrival_of(core.VoteResponse, asked, actor(start)), heard, source(heard)],
        by=[
            elections_end,
            messages_involve_the_candidate,
            others_are_passive,
            passive_servers_do_not_lead,
            assumptions.messages_are_recent,
            assumptions.messages_arrive,
            assumptions.nothing_is_in_flight,
            assumptions.times_are_positive,
            invariants.terms_grow,
            step_lemmas.adopts_newer_term,
            step_lemmas.campaigns_when_it_must,
            step_lemmas.tells_an_old_candidate,
            step_lemmas.tells_its_term,
        ],
    )


# A candidate that knows the terms of its members


@Witness
def newer_member(start: Start, p: Server) -> Term:
    return all_of(step(start).before.is_peer(p), server(start, p).term > step(start).latest_term)


def is_informed(start: Start) -> Term:
    """Return whether an undisturbed election starts while no live member has a newer term than the candidate."""
    return all_of(is_election(start), negation(newer_member.exists(start)))


@Lemma
def members_have_no_newer_term(start: Start, k: State, p: Server) -> Claim:
    """If no live member starts with a newer term than the candidate (an informed candidate), none gets one."""
    return Claim(
        [is_informed(start), is_alone(start, k), is_live(p), step(start).before.is_peer(p)],
        server(k, p).term <= candidate(start, k).term,
        by=[
            terms_come_from_the_candidate,
            assumptions.times_are_positive,
            invariants.terms_grow,
            step_lemmas.adopts_newer_term,
        ],
    )


@Lemma
def candidate_hears_no_newer_term(start: Start, k: Step) -> Claim:
    """An informed candidate hears of no newer term during its election."""
    return Claim(
        [is_informed(start), is_alone(start, k), actor(k) == actor(start)],
        step(k).latest_term == step(k).before.term,
        steps=[source(k)],
        servers=[step(k).sender],
        by=[
            candidate_hears_no_leader,
            entries_go_to_members,
            members_have_no_newer_term,
            messages_involve_the_candidate,
            votes_arrive_within_four_delays,
            assumptions.times_are_positive,
            invariants.forwarded_terms_are_old,
            invariants.terms_grow,
            step_lemmas.responses_answer_entries,
            step_lemmas.tells_its_term,
        ],
    )


@Lemma
def voters_hear_no_leader(start: Start, k: State, p: Server) -> Claim:
    """While the candidate campaigns, no server hears a leader."""
    heard = next_leader_message(start, p)
    return Claim(
        [is_alone(start, k), candidate(start, k).campaigns, is_other(start, p)],
        invariants.hears_no_leader(start, k, p),
        steps=[source(heard)],
        by=[candidate_campaigns_once, messages_involve_the_candidate, step_lemmas.only_leaders_replicate],
    )


def is_own_round(start: Start, j: Start) -> Term:
    """Return whether the candidate begins a round of votes in step j of its election, and does not win at once."""
    is_early = all_of(start <= j, time(j) < time(start) + 2 * DELAY, any_of(j == start, step(j).before.campaigns))
    return all_of(is_early, actor(j) == actor(start), votes.asks_for_votes(j), step(j).after.campaigns)


@Lemma
def voters_do_not_refuse(start: Start, k: Step) -> Claim:
    """While the candidate campaigns, no voter refuses its log, or ignores it."""
    return Claim(
        [is_alone(start, k), candidate(start, k).campaigns, is_live(actor(k)), gets(k, core.VoteRequest)],
        negation(any_of(step(k).refuses_log, step(k).hears_leader)),
        servers=[actor(k)],
        by=[
            messages_involve_the_candidate,
            only_leaders_change_logs,
            others_are_passive,
            passive_servers_do_not_lead,
            votes_are_requested_within_two_delays,
            voters_hear_no_leader,
            assumptions.nothing_is_in_flight,
        ],
    )


@Lemma
def inputs_bring_no_newer_term(start: Start, k: Step) -> Claim:
    """No input gives a member a newer term than that of an informed candidate."""
    return Claim(
        [is_informed(start), is_alone(start, k), is_live(actor(k)), step(start).before.is_peer(actor(k))],
        step(k).latest_term <= candidate(start, k).term,
        steps=[source(k)],
        servers=[actor(k)],
        by=[
            members_have_no_newer_term,
            messages_involve_the_candidate,
            assumptions.times_are_positive,
            invariants.forwarded_terms_are_old,
            invariants.terms_grow,
            step_lemmas.tells_its_term,
        ],
    )


@Lemma
def open_rounds_keep_role_and_term(start: Start, j: Start, k: State) -> Claim:
    """The candidate keeps its role and its term until one of its steps ends the round of votes."""
    return Claim(
        [is_election(start), votes.is_open(j, k), j >= start],
        votes.is_in_round(j, k),
        induction=k,
        steps=[k - 1],
        by=[assumptions.times_are_positive],
    )


@Lemma
def rounds_are_fair(start: Start, j: Start) -> Claim:
    """When an informed candidate asks for votes, no voter has a reason to refuse."""
    k = votes.spoiler(j)
    return Claim(
        [is_informed(start), is_own_round(start, j)],
        votes.is_fair_round(j),
        steps=[STABILIZATION, end_of_election(start), interruption(start)],
        servers=[actor(k)],
        by=[
            candidate_hears_no_newer_term,
            candidate_keeps_its_log,
            elections_end,
            inputs_bring_no_newer_term,
            members_have_no_newer_term,
            messages_involve_the_candidate,
            open_rounds_keep_role_and_term,
            voters_do_not_refuse,
            assumptions.times_are_positive,
        ],
    )


@Witness
def victory(start: Start, k: Step) -> Term:
    return all_of(k >= start, actor(k) == actor(start), step(k).after.leads)


@Lemma
def informed_candidates_win(start: Start) -> Claim:
    """An informed candidate leads within four delays."""
    second = votes.end_of_round(start)
    return Claim(
        [is_informed(start)],
        all_of(victory.exists(start), time(victory(start)) < time(start) + 4 * DELAY),
        steps=[votes.end_of_round(second)],
        starts=[second],
        by=[
            rounds_are_fair,
            assumptions.times_are_positive,
            votes.candidates_ask_every_voter,
            votes.fair_rounds_succeed,
        ],
    )
