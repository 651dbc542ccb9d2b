"""Lemmas about the leader that wins an undisturbed election.

If no member is in a newer term than the winner, the winner's heartbeats prevent all timeouts of its members, and they
ignore other candidates. The winner then leads forever, unless it is not a voter and resigns.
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


def is_unopposed_winner(start: Start) -> Term:
    leads = candidate(start, end_of_election(start)).leads
    return all_of(is_election(start), leads, negation(member_beyond.exists(start)))


@Lemma
def candidate_leads_only_after_winning(start: Start, k: State) -> Claim:
    """The candidate leads only after its victory, and in a newer term than at the start."""
    return Claim(
        [is_election(start), start <= k, candidate(start, k).leads],
        all_of(victory.is_before(start, k), candidate(start, k).term > step(start).before.term),
        induction=k,
        steps=[k - 1],
        by=[
            assumptions.times_are_positive,
            invariants.no_second_campaign_in_a_term,
            invariants.terms_grow,
            step_lemmas.campaigns_when_it_must,
        ],
    )


@Lemma
def winners_win_within_four_delays(start: Start) -> Claim:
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
            candidate_leads_only_after_winning,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            election.candidate_campaigns_once,
            election.elections_end,
            election.votes_arrive_within_four_delays,
            step_lemmas.advances_for_a_reason,
        ],
    )


def is_trouble(start: Start, k: Step) -> Term:
    return all_of(k >= end_of_election(start), any_of(step(k).may_advance, step(k).latest_term > own_term(start)))


@Witness
def trouble(start: Start, p: Server, k: Step) -> Term:
    """Choose the first step after the election in which server p has a reason to campaign, or hears of a newer term."""
    return all_of(actor(k) == p, is_trouble(start, k))


@Witness
def downfall(start: Start, k: Step) -> Term:
    """Choose the first step in which the leader steps down, or a live member may campaign or hears of a newer term."""
    steps_down = all_of(k >= end_of_election(start), negation(step(k).after.leads_in(own_term(start))))
    is_member = all_of(is_live(actor(k)), candidate(start, k).is_member(actor(k)))
    return if_else(actor(k) == actor(start), steps_down, all_of(is_member, is_trouble(start, k)))


def is_in_office(start: Start, k: State) -> Term:
    """Return whether the winner has not stepped down before state k, and none of its live members was disturbed."""
    return all_of(is_unopposed_winner(start), start <= k, negation(downfall.is_before(start, k)))


def is_undisturbed_member(start: Start, k: State, p: Server) -> Term:
    """Return whether a server was a live member at the start, and has had neither a reason to campaign nor news of a
    newer term since the election ended.
    """
    is_member = all_of(is_live(p), step(start).before.is_peer(p))
    return all_of(is_unopposed_winner(start), start <= k, is_member, negation(trouble.is_before(start, p, k)))


@Lemma
def winner_keeps_leading(start: Start, k: State) -> Claim:
    """While the winner is in office, it has led without a break since it won."""
    won = victory(start)
    return Claim(
        [is_in_office(start, k), won < k],
        all_of(invariants.leads_on(won + 1, k, actor(start)), candidate(start, k).leads_in(own_term(start))),
        induction=k,
        by=[winners_win_within_four_delays, invariants.leaders_keep_their_term],
    )


@Lemma
def winner_hears_no_other_leader(start: Start, j: State, k: State) -> Claim:
    """While the winner is in office, it hears no other leader."""
    won = victory(start)
    return Claim(
        [is_in_office(start, k), start <= j, j <= k],
        invariants.hears_no_leader(j, k, actor(start)),
        steps=[STABILIZATION, end_of_election(start), next_leader_message(won + 1, actor(start))],
        by=[
            winner_keeps_leading,
            winners_win_within_four_delays,
            election.only_the_candidate_campaigns,
            election.messages_involve_the_candidate,
            invariants.leaders_keep_their_term,
        ],
    )


@Lemma
def undisturbed_members_are_passive(start: Start, k: State, p: Server) -> Claim:
    """An undisturbed member has not campaigned, and has no newer term than the leader."""
    end_of_election(start)
    return Claim(
        [is_undisturbed_member(start, k, p)],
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
def members_are_undisturbed(start: Start, k: State, p: Server) -> Claim:
    """While the winner is in office, no live member has had a reason to campaign or has heard of a newer term."""
    return Claim(
        [is_in_office(start, k), is_live(p), candidate(start, k).is_peer(p)],
        is_undisturbed_member(start, k, p),
        steps=[STABILIZATION],
        by=[winner_hears_no_other_leader, election.elections_end, invariants.members_stay],
    )


@Lemma
def leader_is_the_latest(start: Start, k: State, p: Server) -> Claim:
    """While the winner is in office, no live server leads a later term."""
    c = actor(start)
    return Claim(
        [is_in_office(start, k), is_live(p), server(k, p).leads],
        server(k, p).term <= own_term(start),
        steps=[STABILIZATION],
        servers=[cluster(k).newest_voter(c)],
        by=[
            undisturbed_members_are_passive,
            winner_hears_no_other_leader,
            winner_keeps_leading,
            members_are_undisturbed,
            winners_win_within_four_delays,
            assumptions.times_are_positive,
            election.only_the_candidate_campaigns,
            election.others_are_passive,
            election.passive_servers_do_not_lead,
            invariants.members_stay,
            invariants.no_later_leader,
            invariants.terms_grow,
        ],
    )


@Lemma
def leaders_bring_no_newer_term(start: Start, k: Step) -> Claim:
    """While the winner is in office, no message with entries or a read index carries a newer term."""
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
def heartbeats_prevent_campaigns(start: Start, j: Step) -> Claim:
    """An undisturbed member that hears a leader stays undisturbed for an election timeout."""
    k = trouble(start, actor(j))
    return Claim(
        [
            is_undisturbed_member(start, j + 1, actor(j)),
            start < j,
            step(j).is_from_leader,
            trouble.exists(start, actor(j)),
            is_in_office(start, k),
        ],
        time(k) >= time(j) + ELECTION_TIMEOUT,
        servers=[actor(j)],
        by=[
            undisturbed_members_are_passive,
            leaders_bring_no_newer_term,
            assumptions.leaders_are_heard,
            assumptions.resets_delay_timeouts,
            assumptions.times_are_positive,
            election.passive_servers_get_no_answers,
            invariants.forwarded_terms_are_old,
            invariants.no_changes_or_transfers_arrive,
            step_lemmas.follows_its_leader,
        ],
    )


def two_heartbeats_before(k: Step) -> Term:
    """Return the time two heartbeat intervals and two message delays before step k."""
    return time(k) - 2 * HEARTBEAT_INTERVAL - 2 * DELAY


@Lemma
def members_stay_undisturbed(start: Start, j: State, p: Server) -> Claim:
    """A member stays undisturbed for at least one more message delay, because it has recently heard the leader."""
    k = trouble(start, p)
    t = two_heartbeats_before(k)
    is_member = all_of(is_in_office(start, j), victory(start) < j, is_live(p), candidate(start, j).is_peer(p))
    return Claim(
        [is_member, trouble.exists(start, p), is_in_office(start, k)],
        time(k) >= time(j) + DELAY,
        steps=[STABILIZATION, invariants.heartbeat(actor(start), p, own_term(start), t)],
        numbers=[t],
        by=[
            undisturbed_members_are_passive,
            heartbeats_prevent_campaigns,
            winner_keeps_leading,
            members_are_undisturbed,
            winners_win_within_four_delays,
            assumptions.election_timeout_is_long,
            election.elections_end,
            invariants.heartbeats_arrive,
        ],
    )


@Lemma
def receivers_are_undisturbed(start: Start, k: Step) -> Claim:
    """The leader's entries reach only undisturbed members. A removed server receives entries only while it answers."""
    sent, p = source(k), actor(k)
    return Claim(
        [is_in_office(start, k), start < k, is_live(p), gets(k, Append), step(k).sender == actor(start)],
        is_undisturbed_member(start, k, p),
        induction=k,
        steps=[STABILIZATION, sent, source(sent)],
        servers=[p],
        by=[
            candidate_leads_only_after_winning,
            heartbeats_prevent_campaigns,
            winner_hears_no_other_leader,
            leaders_bring_no_newer_term,
            members_stay_undisturbed,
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
            undisturbed_members_are_passive,
            winner_keeps_leading,
            leaders_bring_no_newer_term,
            receivers_are_undisturbed,
            winners_win_within_four_delays,
            assumptions.leaders_are_heard,
            assumptions.messages_are_recent,
            assumptions.times_are_positive,
            election.elections_end,
            election.votes_arrive_within_four_delays,
            invariants.forwarded_terms_are_old,
            invariants.no_changes_or_transfers_arrive,
            step_lemmas.requests_describe_the_log,
            step_lemmas.responses_answer_entries,
            step_lemmas.tells_its_term,
            step_lemmas.votes_answer_requests,
        ],
    )


@Lemma
def leader_finds_its_quorum(start: Start, k: Step) -> Claim:
    """The winner never steps down for lack of a quorum, because all live voters answer in time."""
    c, silent, t = actor(start), step(k).silent_voter, two_heartbeats_before(k)
    heard = invariants.heartbeat(c, silent, own_term(start), t)
    return Claim(
        [is_in_office(start, k), k >= end_of_election(start), actor(k) == c],
        negation(gets(k, core.CheckQuorum)),
        steps=[victory(start), heard, arrival_of(core.AppendEntriesResponse, heard, c)],
        servers=[silent],
        by=[
            candidate_leads_only_after_winning,
            winner_hears_no_other_leader(start, start, k),
            winner_keeps_leading,
            winners_win_within_four_delays,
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
    """Choose the first step in which the elected candidate steps down as a non-voter, having heard no other leader."""
    is_new = step(k).after.term > step(start).before.term
    return all_of(
        actor(k) == actor(start),
        invariants.hears_no_leader(start, k + 1, actor(start)),
        is_new,
        step_lemmas.is_done_leading(step(k).after),
    )


@Lemma
def unopposed_winners_lead_or_resign(start: Start) -> Claim:
    """A winner whose members are not in a newer term leads forever, or resigns."""
    end, fall = end_of_election(start), downfall(start)
    return Claim(
        [is_unopposed_winner(start)],
        any_of(lasting_lead.exists(), resignation.exists(start)),
        steps=[STABILIZATION, fall, end_of_lead(end, actor(start)), end, trouble(start, actor(fall))],
        servers=[actor(fall), lasting_leader(end)],
        by=[
            candidate_leads_only_after_winning,
            leader_finds_its_quorum,
            leader_hears_no_newer_term,
            winner_hears_no_other_leader,
            winner_keeps_leading,
            members_stay_undisturbed,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            election.elections_end,
            invariants.no_changes_or_transfers_arrive,
            step_lemmas.advances_for_a_reason,
            step_lemmas.follows_its_leader,
            step_lemmas.keeps_leading,
        ],
    )


@Lemma
def informed_candidates_lead_or_resign(start: Start) -> Claim:
    """An informed candidate leads forever, or resigns."""
    won, end = victory(start), end_of_election(start)
    lost = end_of_lead(won + 1, actor(start))
    return Claim(
        [is_informed(start)],
        any_of(lasting_lead.exists(), resignation.exists(start)),
        steps=[STABILIZATION, won, end, end - 1, lost],
        servers=[member_beyond(start), step(lost).silent_voter],
        by=[
            unopposed_winners_lead_or_resign,
            candidate_leads_only_after_winning,
            assumptions.election_timeout_is_long,
            assumptions.leaders_wait_for_answers,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            election.candidate_hears_no_leader(start, start, lost + 1),
            election.candidate_hears_no_newer_term,
            election.elections_end,
            election.informed_candidates_win,
            invariants.leaders_keep_their_term,
            invariants.members_stay(start, lost, actor(start), actor(start)),
            invariants.no_changes_or_transfers_arrive,
            invariants.terms_grow,
            step_lemmas.adopts_newer_term,
            step_lemmas.advances_for_a_reason,
            step_lemmas.finds_a_live_quorum,
            step_lemmas.keeps_leading,
        ],
    )
