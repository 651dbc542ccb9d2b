"""Lemmas about the leader that wins an undisturbed election.

A winner whose members are not in a newer term is *established*: its heartbeats prevent all timeouts of its members, and
they ignore other candidates. It leads forever, unless it is not a voter and resigns.
"""

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, negation
from raftproof.proving.liveness import assumptions, step_lemmas
from raftproof.proving.liveness.argument import election, invariants
from raftproof.proving.liveness.argument.election import candidate, is_election, is_informed, victory
from raftproof.proving.liveness.assumptions import (
    DELAY,
    ELECTION_TIMEOUT,
    HEARTBEAT_INTERVAL,
    STABILIZATION,
    arrival_of,
    end_of_election,
    end_of_lead,
    lasting_lead,
    lasting_leader,
    next_leader_message,
)
from raftproof.proving.liveness.behaviour import (
    Server,
    Start,
    State,
    Step,
    actor,
    cluster,
    gets,
    server,
    source,
    step,
    time,
)
from raftproof.proving.liveness.logic import Claim, Lemma, Witness
from raftproof.proving.liveness.views import Append, is_live


def own_term(start: Start) -> Term:
    """Return the term of the candidate at the end of the election."""
    return candidate(start, end_of_election(start)).term


@Witness
def member_beyond(start: Start, p: Server) -> Term:
    return all_of(step(start).before.is_peer(p), server(start, p).term > own_term(start))


def is_established(start: Start) -> Term:
    leads = candidate(start, end_of_election(start)).leads
    return all_of(is_election(start), leads, negation(member_beyond.exists(start)))


@Lemma
def first_victory(start: Start, k: State) -> Claim:
    """The candidate leads only after its victory, and in a newer term than at the start."""
    return Claim(
        [is_election(start), start <= k, candidate(start, k).leads],
        all_of(victory.is_before(start, k), candidate(start, k).term > step(start).before.term),
        induction=k,
        steps=[k - 1],
        by=[
            assumptions.times_are_positive,
            invariants.roles_do_not_return,
            invariants.terms_grow,
            step_lemmas.campaigns_when_it_must,
        ],
    )


@Lemma
def victories_are_early(start: Start) -> Claim:
    """A candidate that leads at the end of the election has won within four delays, and has led since."""
    won, end, c = victory(start), end_of_election(start), actor(start)
    return Claim(
        [is_election(start), candidate(start, end).leads],
        all_of(
            victory.exists(start),
            won < end,
            time(won) < time(start) + 4 * DELAY,
            invariants.leads_on(won + 1, end, c),
            step(won).after.term == own_term(start),
        ),
        steps=[election.interruption(start)],
        by=[
            first_victory,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            election.candidate_campaigns_once,
            election.elections_end,
            election.votes_are_early,
            step_lemmas.advances_for_a_reason,
        ],
    )


def is_trouble(start: Start, k: Step) -> Term:
    return all_of(k >= end_of_election(start), any_of(step(k).may_advance, step(k).latest_term > own_term(start)))


@Witness
def trouble(start: Start, p: Server, k: Step) -> Term:
    """After the election, a server has a reason to campaign, or hears of a newer term."""
    return all_of(actor(k) == p, is_trouble(start, k))


@Witness
def downfall(start: Start, k: Step) -> Term:
    """The leader steps down, or one of its live members has trouble."""
    steps_down = all_of(k >= end_of_election(start), negation(step(k).after.leads_in(own_term(start))))
    is_member = all_of(is_live(actor(k)), candidate(start, k).is_member(actor(k)))
    return if_else(actor(k) == actor(start), steps_down, all_of(is_member, is_trouble(start, k)))


def is_in_office(start: Start, k: State) -> Term:
    return all_of(is_established(start), start <= k, negation(downfall.is_before(start, k)))


def is_calm(start: Start, k: State, p: Server) -> Term:
    """Return whether a server was a live member at the start, and has had no trouble since."""
    is_member = all_of(is_live(p), step(start).before.is_peer(p))
    return all_of(is_established(start), start <= k, is_member, negation(trouble.is_before(start, p, k)))


@Lemma
def leader_leads_on(start: Start, k: State) -> Claim:
    """In office, the leader leads from its victory on."""
    won = victory(start)
    return Claim(
        [is_in_office(start, k), won < k],
        all_of(invariants.leads_on(won + 1, k, actor(start)), candidate(start, k).leads_in(own_term(start))),
        induction=k,
        by=[victories_are_early, invariants.leaders_are_left_alone],
    )


@Lemma
def leader_hears_no_other(start: Start, j: State, k: State) -> Claim:
    """In office, it hears no other leader."""
    won = victory(start)
    return Claim(
        [is_in_office(start, k), start <= j, j <= k],
        invariants.is_left_alone(j, k, actor(start)),
        steps=[STABILIZATION, end_of_election(start), next_leader_message(won + 1, actor(start))],
        by=[
            leader_leads_on,
            victories_are_early,
            election.candidate_is_alone,
            election.messages_involve_the_candidate,
            invariants.leaders_are_left_alone,
        ],
    )


@Lemma
def calm_servers_are_passive(start: Start, k: State, p: Server) -> Claim:
    """A calm server has not campaigned, and has no newer term than the leader."""
    end_of_election(start)
    return Claim(
        [is_calm(start, k, p)],
        all_of(election.is_passive(start, k, p), server(k, p).term <= own_term(start)),
        induction=k,
        steps=[k - 1],
        by=[
            assumptions.no_crashes,
            assumptions.times_are_positive,
            election.elections_end,
            election.others_are_passive,
            election.terms_come_from_the_candidate,
            invariants.terms_grow,
            step_lemmas.advances_for_a_reason,
        ],
    )


@Lemma
def members_are_calm(start: Start, k: State, p: Server) -> Claim:
    """In office, all live members are calm."""
    return Claim(
        [is_in_office(start, k), is_live(p), candidate(start, k).is_peer(p)],
        is_calm(start, k, p),
        steps=[STABILIZATION],
        by=[leader_hears_no_other, election.elections_end, invariants.members_stay],
    )


@Lemma
def leader_is_the_latest(start: Start, k: State, p: Server) -> Claim:
    """So no live server leads a later term."""
    c = actor(start)
    return Claim(
        [is_in_office(start, k), is_live(p), server(k, p).leads],
        server(k, p).term <= own_term(start),
        steps=[STABILIZATION],
        servers=[cluster(k).newest_voter(c)],
        by=[
            calm_servers_are_passive,
            leader_hears_no_other,
            leader_leads_on,
            members_are_calm,
            victories_are_early,
            assumptions.times_are_positive,
            election.candidate_is_alone,
            election.others_are_passive,
            election.passive_servers_do_not_lead,
            invariants.members_stay,
            invariants.no_later_leader,
            invariants.terms_grow,
        ],
    )


@Lemma
def leaders_bring_no_newer_term(start: Start, k: Step) -> Claim:
    """So entries and read indexes bring no newer term."""
    return Claim(
        [is_in_office(start, k), start < k, is_live(actor(k)), gets(k, Append | core.ReadIndexResponse)],
        step(k).input.term <= own_term(start),
        steps=[source(k)],
        servers=[step(k).sender],
        by=[
            leader_is_the_latest,
            assumptions.messages_are_recent,
            assumptions.nothing_is_in_flight,
            step_lemmas.only_leaders_replicate,
            step_lemmas.tells_its_term,
        ],
    )


@Lemma
def heartbeats_keep_calm(start: Start, j: Step) -> Claim:
    """A calm server that hears a leader has no trouble for an election timeout."""
    k = trouble(start, actor(j))
    return Claim(
        [
            is_calm(start, j + 1, actor(j)),
            start < j,
            step(j).is_from_leader,
            trouble.exists(start, actor(j)),
            is_in_office(start, k),
        ],
        time(k) >= time(j) + ELECTION_TIMEOUT,
        servers=[actor(j)],
        by=[
            calm_servers_are_passive,
            leaders_bring_no_newer_term,
            assumptions.leaders_are_heard,
            assumptions.resets_delay_timeouts,
            assumptions.times_are_positive,
            election.passive_servers_get_no_answers,
            invariants.forwarded_terms_are_old,
            invariants.no_orders_arrive,
            step_lemmas.follows_its_leader,
        ],
    )


def two_heartbeats_before(k: Step) -> Term:
    """Return a time after which a heartbeat is sent that is answered before a step."""
    return time(k) - 2 * HEARTBEAT_INTERVAL - 2 * DELAY


@Lemma
def members_stay_calm(start: Start, j: State, p: Server) -> Claim:
    """A member has no trouble within a delay: it has heard the leader."""
    k = trouble(start, p)
    t = two_heartbeats_before(k)
    is_member = all_of(is_in_office(start, j), victory(start) < j, is_live(p), candidate(start, j).is_peer(p))
    return Claim(
        [is_member, trouble.exists(start, p), is_in_office(start, k)],
        time(k) >= time(j) + DELAY,
        steps=[STABILIZATION, invariants.heartbeat(actor(start), p, own_term(start), t)],
        numbers=[t],
        by=[
            calm_servers_are_passive,
            heartbeats_keep_calm,
            leader_leads_on,
            members_are_calm,
            victories_are_early,
            assumptions.election_timeout_is_long,
            election.elections_end,
            invariants.heartbeats_arrive,
        ],
    )


@Lemma
def receivers_are_calm(start: Start, k: Step) -> Claim:
    """The leader's entries reach only calm servers. One that it has removed gets them only while it answers."""
    sent, p = source(k), actor(k)
    return Claim(
        [is_in_office(start, k), start < k, is_live(p), gets(k, Append), step(k).sender == actor(start)],
        is_calm(start, k, p),
        induction=k,
        steps=[STABILIZATION, sent, source(sent)],
        servers=[p],
        by=[
            first_victory,
            heartbeats_keep_calm,
            leader_hears_no_other,
            leaders_bring_no_newer_term,
            members_stay_calm,
            assumptions.election_timeout_is_long,
            assumptions.messages_are_recent,
            assumptions.times_are_positive,
            election.elections_end,
            election.entries_go_to_members,
            step_lemmas.only_leaders_replicate,
            step_lemmas.responses_answer_entries,
        ],
    )


@Lemma
def leader_hears_no_newer_term(start: Start, k: Step) -> Claim:
    """After the election, the leader hears of no newer term."""
    sent = source(k)
    return Claim(
        [is_in_office(start, k), k >= end_of_election(start), actor(k) == actor(start)],
        step(k).latest_term == own_term(start),
        steps=[sent, source(sent), election.interruption(start)],
        servers=[step(k).sender],
        by=[
            calm_servers_are_passive,
            leader_leads_on,
            leaders_bring_no_newer_term,
            receivers_are_calm,
            victories_are_early,
            assumptions.leaders_are_heard,
            assumptions.messages_are_recent,
            assumptions.times_are_positive,
            election.elections_end,
            election.votes_are_early,
            invariants.forwarded_terms_are_old,
            invariants.no_orders_arrive,
            step_lemmas.requests_describe_the_log,
            step_lemmas.responses_answer_entries,
            step_lemmas.tells_its_term,
            step_lemmas.votes_answer_requests,
        ],
    )


@Lemma
def leader_finds_its_quorum(start: Start, k: Step) -> Claim:
    """Its driver does not make it step down: all live voters answer in time."""
    c, silent, t = actor(start), step(k).silent_voter, two_heartbeats_before(k)
    heard = invariants.heartbeat(c, silent, own_term(start), t)
    return Claim(
        [is_in_office(start, k), k >= end_of_election(start), actor(k) == c],
        negation(gets(k, core.CheckQuorum)),
        steps=[victory(start), heard, arrival_of(core.AppendEntriesResponse, heard, c)],
        servers=[silent],
        by=[
            first_victory,
            leader_hears_no_other(start, start, k),
            leader_leads_on,
            victories_are_early,
            assumptions.election_timeout_is_long,
            assumptions.leaders_wait_for_answers,
            assumptions.messages_are_recent,
            assumptions.messages_arrive,
            election.elections_end,
            invariants.heartbeats_arrive(victory(start), k, silent, t),
            invariants.members_stay(start, k, c, silent),
            step_lemmas.finds_a_live_quorum,
            step_lemmas.follows_its_leader,
        ],
    )


# Leaders that resign


@Witness
def resignation(start: Start, k: Step) -> Term:
    """The candidate steps down because it is no voter, and has committed. It has heard no other leader."""
    is_new = step(k).after.term > step(start).before.term
    return all_of(
        actor(k) == actor(start),
        invariants.is_left_alone(start, k + 1, actor(start)),
        is_new,
        step_lemmas.is_done_leading(step(k).after),
    )


@Lemma
def established_leaders_last(start: Start) -> Claim:
    """An established leader leads forever, or resigns."""
    end, fall = end_of_election(start), downfall(start)
    return Claim(
        [is_established(start)],
        any_of(lasting_lead.exists(), resignation.exists(start)),
        steps=[STABILIZATION, fall, end_of_lead(end, actor(start)), end, trouble(start, actor(fall))],
        servers=[actor(fall), lasting_leader(end)],
        by=[
            first_victory,
            leader_finds_its_quorum,
            leader_hears_no_newer_term,
            leader_hears_no_other,
            leader_leads_on,
            members_stay_calm,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            election.elections_end,
            invariants.no_orders_arrive,
            step_lemmas.advances_for_a_reason,
            step_lemmas.follows_its_leader,
            step_lemmas.keeps_leading,
        ],
    )


@Lemma
def informed_candidates_last(start: Start) -> Claim:
    """An informed candidate leads forever, or resigns."""
    won, end = victory(start), end_of_election(start)
    lost = end_of_lead(won + 1, actor(start))
    return Claim(
        [is_informed(start)],
        any_of(lasting_lead.exists(), resignation.exists(start)),
        steps=[STABILIZATION, won, end, end - 1, lost],
        servers=[member_beyond(start), step(lost).silent_voter],
        by=[
            established_leaders_last,
            first_victory,
            assumptions.election_timeout_is_long,
            assumptions.leaders_wait_for_answers,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            election.candidate_hears_no_leader(start, start, lost + 1),
            election.candidate_hears_no_newer_term,
            election.elections_end,
            election.informed_candidates_win,
            invariants.leaders_are_left_alone,
            invariants.members_stay(start, lost, actor(start), actor(start)),
            invariants.no_orders_arrive,
            invariants.terms_grow,
            step_lemmas.adopts_newer_term,
            step_lemmas.advances_for_a_reason,
            step_lemmas.finds_a_live_quorum,
            step_lemmas.keeps_leading,
        ],
    )
