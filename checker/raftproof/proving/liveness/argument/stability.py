"""The lemma that some leader eventually stays in office.

Otherwise, each candidate would commit a new entry and resign, which would require endless membership changes.
"""

from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, negation
from raftproof.proving.liveness import assumptions, step_lemmas
from raftproof.proving.liveness.argument import election, invariants, leadership, learners
from raftproof.proving.liveness.argument.election import candidate, is_election, is_informed
from raftproof.proving.liveness.argument.leadership import member_beyond, resignation
from raftproof.proving.liveness.assumptions import (
    DELAY,
    LAST_CHANGE,
    STABILIZATION,
    end_of_election,
    first_step_at,
    is_well_after_stabilization,
    lasting_lead,
    lucky_start,
    needs_luck,
    next_leader_message,
    next_timeout,
)
from raftproof.proving.liveness.behaviour import Server, Start, State, Step, actor, cluster, server, step, time
from raftproof.proving.liveness.logic import Claim, Lemma, Witness
from raftproof.proving.liveness.views import Number


@Witness
def retirement(start: Start, k: Step) -> Term:
    """Choose the first state in which the candidate is a non-voter, and has committed its changes and a new entry."""
    now = candidate(start, k)
    is_done = all_of(
        negation(now.is_voter(now.id)), negation(now.has_pending_change), now.commit_index > cluster(start).last_commit
    )
    return all_of(invariants.hears_no_leader(start, k, actor(start)), is_done)


@Lemma
def resignations_commit(start: Start) -> Claim:
    """A leader that resigns has committed more than the entries with which it began."""
    after = step(resignation(start)).after
    return Claim(
        [is_election(start), resignation.exists(start)],
        after.commit_index > step(start).before.last_index,
        numbers=[after.commit_index],
        by=[assumptions.times_are_positive, invariants.entries_stay, step_lemmas.log_is_well_formed],
    )


def has_no_lasting_leader(k: State) -> Term:
    return all_of(is_well_after_stabilization(k), negation(lasting_lead.exists()))


@Lemma
def undisturbed_elections_recur(k: State) -> Claim:
    """If no leader lasts, the candidate gets an undisturbed election again and again."""
    start = lucky_start(k)
    c = cluster(start).candidate
    return Claim(
        [has_no_lasting_leader(k)],
        all_of(needs_luck(k), start >= k, actor(start) == c, is_election(start)),
        starts=[start],
        numbers=[0],
        by=[
            assumptions.candidates_are_lucky,
            assumptions.learners_were_never_changed(start, start, c, cluster(start).asker),
            assumptions.nobody_leads,
            assumptions.quorum_is_live,
            assumptions.times_are_positive,
            invariants.candidate_exists,
            invariants.voters_are_not_removed,
            step_lemmas.keeps_the_timer,
            step_lemmas.log_is_well_formed,
        ],
    )


@Lemma
def undisturbed_candidates_catch_up(k: State) -> Claim:
    """By the end of an undisturbed election, the candidate has reached every live member's initial term."""
    start = lucky_start(k)
    return Claim(
        [has_no_lasting_leader(k)],
        negation(member_beyond.exists(start)),
        starts=[start],
        servers=[cluster(start).newest_voter(actor(start))],
        by=[
            undisturbed_elections_recur,
            learners.learners_are_not_newer,
            assumptions.times_are_positive,
            election.candidate_learns_terms,
            election.elections_end,
            invariants.terms_grow,
        ],
    )


@Lemma
def second_elections_are_informed(start: Start) -> Claim:
    """At the candidate's second timeout, no live member has a newer term, unless the candidate has committed its own
    removal.
    """
    again, c = next_timeout(start), actor(start)
    then = step(start).before
    is_eligible = if_else(then.is_removed(c), then.last_change > cluster(start).last_commit, then.is_voter(c))
    is_timeout = all_of(next_timeout.exists(start), assumptions.times_out(again, c))
    return Claim(
        [
            is_election(start),
            is_eligible,
            cluster(start).last_commit <= then.last_index,
            negation(member_beyond.exists(start)),
            is_timeout,
        ],
        all_of(invariants.hears_no_leader(start, again, c), any_of(is_informed(again), retirement.exists(start))),
        steps=[STABILIZATION, end_of_election(start)],
        starts=[again],
        by=[
            assumptions.no_timer_expires,
            assumptions.nobody_leads,
            assumptions.times_are_positive,
            election.candidate_hears_no_leader,
            election.only_the_candidate_campaigns,
            election.no_voter_overtakes_the_candidate,
            election.terms_come_from_the_candidate,
            invariants.members_stay,
            invariants.terms_grow,
            invariants.voters_are_not_removed,
        ],
    )


@Lemma
def undisturbed_candidates_commit_and_leave(k: State) -> Claim:
    """If no leader lasts, each undisturbed candidate commits a new entry, and is then no longer a voter."""
    start = lucky_start(k)
    again, c = next_timeout(start), actor(start)
    return Claim(
        [has_no_lasting_leader(k)],
        retirement.exists(start),
        steps=[
            STABILIZATION,
            resignation(start) + 1,
            resignation(again) + 1,
            next_leader_message(again, c),
            next_leader_message(start, c),
        ],
        starts=[start, again],
        servers=[election.newer_member(start)],
        numbers=[0],
        by=[
            leadership.unopposed_winners_lead_or_resign,
            leadership.informed_candidates_lead_or_resign,
            undisturbed_candidates_catch_up,
            undisturbed_elections_recur,
            resignations_commit,
            second_elections_are_informed,
            assumptions.candidates_are_lucky,
            assumptions.learners_were_never_changed(start, start, c, cluster(start).asker),
            assumptions.quorum_is_live,
            assumptions.times_are_positive,
            invariants.candidate_exists(start, c, c),
            invariants.entries_stay(start, again, c, 0),
            invariants.voters_are_not_removed,
        ],
    )


@Witness
def committer(k: State, index: Number, p: Server) -> Term:
    return server(k, p).commit_index >= index


@Witness
def first_commit(index: Number, k: Step) -> Term:
    return all_of(is_well_after_stabilization(k), committer.exists(k, index))


@Lemma
def commits_never_end(index: Number) -> Claim:
    """If no leader lasts, every index is eventually committed."""
    late = first_step_at(time(STABILIZATION) + 2 * DELAY)
    earlier = if_else(index <= 0, late, first_commit(index - 1))
    start = lucky_start(earlier)
    retired = retirement(start)
    return Claim(
        [negation(lasting_lead.exists())],
        first_commit.exists(index),
        induction=index,
        steps=[retired],
        starts=[start],
        servers=[committer(earlier, index - 1), committer(retired, index)],
        numbers=[index - 1, time(STABILIZATION) + 2 * DELAY],
        by=[
            undisturbed_candidates_commit_and_leave,
            undisturbed_elections_recur,
            assumptions.quorum_is_live,
            invariants.candidate_exists,
            invariants.commit_indexes_grow,
            invariants.time_passes,
            step_lemmas.log_is_well_formed,
        ],
    )


@Lemma
def a_leader_lasts() -> Claim:
    """Some live server leads forever: when all requested changes are committed, the candidate stays a voter."""
    k = first_commit(LAST_CHANGE)
    start = lucky_start(k)
    return Claim(
        [],
        lasting_lead.exists(),
        steps=[STABILIZATION, retirement(start)],
        starts=[start],
        servers=[committer(k, LAST_CHANGE), cluster(start).asker],
        numbers=[LAST_CHANGE],
        by=[
            commits_never_end,
            undisturbed_candidates_commit_and_leave,
            undisturbed_elections_recur,
            assumptions.no_later_changes,
            assumptions.quorum_is_live,
            assumptions.times_are_positive,
            invariants.candidate_exists,
            invariants.commit_indexes_grow,
            invariants.members_stay,
        ],
    )
