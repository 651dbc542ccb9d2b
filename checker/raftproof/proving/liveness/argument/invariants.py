"""Facts about all runs, and about all times after the stabilization. The other parts of the argument use them."""

from collections.abc import Callable

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, any_of, implies, negation
from raftproof.proving.liveness import assumptions, state_lemmas, step_lemmas
from raftproof.proving.liveness.assumptions import (
    DELAY,
    HEARTBEAT_INTERVAL,
    STABILIZATION,
    arrival_of,
    beat,
    end_of_lead,
    first_step_at,
    is_well_after_stabilization,
    next_leader_message,
)
from raftproof.proving.liveness.behaviour import Server, State, Step, actor, cluster, gets, server, source, step, time
from raftproof.proving.liveness.logic import Claim, Lemma, ProvedFact, RunFact, Witness, variables_of
from raftproof.proving.liveness.views import Append, Forwarded, Number, Restart, is_live


@Lemma
def terms_grow(j: State, k: State, p: Server) -> Claim:
    """The term of a server never decreases."""
    return Claim(
        [j >= 0, j <= k],
        server(j, p).term <= server(k, p).term,
        induction=k,
        steps=[k - 1],
        by=[step_lemmas.adopts_newer_term, step_lemmas.restarts_as_follower],
    )


@Lemma
def no_second_campaign_in_a_term(j: State, k: State, p: Server) -> Claim:
    """Within a term, a server does not become a candidate again, nor the leader."""
    then, now = server(j, p), server(k, p)
    return Claim(
        [j >= 0, j <= k, now.term == then.term],
        all_of(implies(now.is_candidate, then.is_candidate), implies(now.leads, any_of(then.leads, then.is_candidate))),
        induction=k,
        steps=[k - 1],
        by=[terms_grow, step_lemmas.campaigns_once_a_term, step_lemmas.restarts_as_follower],
    )


@Lemma
def step_invariants_hold(k: State, p: Server, index: Number) -> Claim:
    """The invariants of the code are true: each step keeps them."""
    state = server(k, p)
    return Claim(
        [k >= 0],
        all_of(
            step_lemmas.follows_or_is_listed(state),
            step_lemmas.knows_itself(state),
            step_lemmas.has_only_current_reads(state),
            step_lemmas.has_committed_in_time(state, index),
        ),
        induction=k,
        steps=[k - 1],
        by=[
            step_lemmas.commits_in_time,
            step_lemmas.restarts_as_follower,
            step_lemmas.unlisted_servers_only_follow,
            step_lemmas.leaders_know_themselves,
            step_lemmas.keeps_only_current_reads,
        ],
    )


@Lemma
def leaders_are_not_older(k: State, p: Server, q: Server) -> Claim:
    """The leader that a server knows is in its term, or in a later one."""
    return Claim(
        [k >= 0, server(k, p).follows(q)],
        server(k, q).term >= server(k, p).term,
        induction=k,
        steps=[k - 1, source(k - 1)],
        by=[terms_grow, step_lemmas.remembers_its_leader, step_lemmas.restarts_as_follower, step_lemmas.tells_its_term],
    )


@Lemma
def forwarded_terms_are_old(k: Step) -> Claim:
    """A forwarded request brings no newer term."""
    return Claim(
        [gets(k, Forwarded)],
        step(k).input.term <= step(k).before.term,
        steps=[source(k)],
        servers=[actor(k), step(k).sender],
        by=[leaders_are_not_older, terms_grow, step_lemmas.forwards_unchanged],
    )


# The core keeps the restrictions of `specification`


@Lemma
def leaders_forget_no_id(j: State, k: State, p: Server, q: Server) -> Claim:
    """A leader lists each server that it has listed earlier in its term."""
    then = server(j, p)
    return Claim(
        [j >= 0, j <= k, then.leads, then.lists(q), server(k, p).leads_in(then.term)],
        server(k, p).lists(q),
        induction=k,
        steps=[k - 1],
        by=[
            no_second_campaign_in_a_term,
            terms_grow,
            step_lemmas.follows_its_leader,
            step_lemmas.members_move_forward,
            step_lemmas.restarts_as_follower,
        ],
    )


@Lemma
def receivers_are_listed(k: Step) -> Claim:
    """A leader sends entries only to servers that it lists."""
    sent = source(k)
    earlier = source(sent)
    return Claim(
        [gets(k, Append)],
        step(sent).after.lists(actor(k)),
        induction=k,
        steps=[sent, earlier, source(earlier)],
        servers=[actor(k), actor(sent)],
        by=[
            leaders_forget_no_id,
            no_second_campaign_in_a_term,
            step_lemmas.advances_for_a_reason,
            step_lemmas.members_move_forward,
            step_lemmas.only_leaders_replicate,
            step_lemmas.responses_answer_entries,
            step_lemmas.tells_its_term,
        ],
    )


@Lemma
def core_is_restricted(k: Step, p: Server) -> Claim:
    """Each step satisfies the guards and the axiom that the restricted specification adds."""
    now = step(k)
    is_change = all_of(negation(gets(k, Restart)), negation(now.is_from_leader), now.appends_change)
    return Claim(
        [k >= 0],
        all_of(
            implies(gets(k, Append), step(source(k)).after.lists(actor(k))),
            negation(step_lemmas.appends_while_unlisted(now)),
            implies(all_of(gets(k, Restart), now.before.leads), now.after.lists(actor(k))),
            implies(is_change, step_lemmas.may_follow(now.before, now.after, p)),
        ),
        servers=[actor(k)],
        numbers=[0],
        by=[
            receivers_are_listed,
            step_invariants_hold,
            step_lemmas.members_move_forward,
            step_lemmas.restarts_with_its_members,
            step_lemmas.unlisted_servers_only_follow,
        ],
    )


def in_each_state(statement: Callable[..., Term]) -> RunFact:
    def claim(k: State, p: Server, q: Server) -> Term:
        return implies(k >= 0, statement(cluster(k), p, q))

    return ProvedFact(statement, variables_of(claim), claim, [core_is_restricted])


candidate_exists = in_each_state(state_lemmas.candidate_exists)
voters_know_all_leaders = in_each_state(state_lemmas.voters_know_all_leaders)
leaders_were_elected = in_each_state(state_lemmas.leaders_were_elected)
voters_are_not_removed = in_each_state(state_lemmas.voters_are_not_removed)
one_leader_a_term = in_each_state(state_lemmas.one_leader_a_term)
no_later_leader = in_each_state(state_lemmas.no_later_leader)
leader_has_committed_entries = in_each_state(state_lemmas.leader_has_committed_entries)
match_index_was_acknowledged = in_each_state(state_lemmas.match_index_was_acknowledged)
fixed_members_need_a_majority = in_each_state(state_lemmas.fixed_members_need_a_majority)

# After the stabilization


@Lemma
def time_passes(t: Number) -> Claim:
    """For every point in time, the run has a step at that time or later."""
    return Claim(
        [],
        first_step_at.exists(t),
        steps=[STABILIZATION, beat(0, t)],
        servers=[0],
        by=[assumptions.leaders_have_heartbeats, assumptions.times_are_positive],
    )


@Lemma
def no_changes_or_transfers_arrive(k: Step) -> Claim:
    """Soon after the stabilization, no transfer and no membership change is in flight."""
    given = step(k).input
    is_order = any_of(
        gets(k, core.TimeoutNow),
        all_of(gets(k, core.VoteRequest), given.is_transfer),
        all_of(gets(k, core.ClientRequest | core.ForwardedRequest), given.has_change),
    )
    return Claim(
        [is_well_after_stabilization(k), is_live(actor(k))],
        negation(is_order),
        steps=[STABILIZATION, source(k), source(source(k))],
        by=[
            assumptions.messages_are_recent,
            assumptions.no_more_requests,
            step_lemmas.forwards_unchanged,
            step_lemmas.requests_describe_the_log,
            step_lemmas.transfers_on_request,
        ],
    )


@Lemma
def commit_indexes_grow(j: State, k: State, p: Server) -> Claim:
    """The commit index of a live server never decreases."""
    return Claim(
        [j >= STABILIZATION, j <= k, is_live(p)],
        server(j, p).commit_index <= server(k, p).commit_index,
        induction=k,
        steps=[k - 1],
        numbers=[0],
        by=[assumptions.no_crashes, assumptions.times_are_positive, step_lemmas.commit_index_grows],
    )


def hears_no_leader(j: State, k: State, p: Server) -> Term:
    """Return whether a live server hears no leader from one state to a later one."""
    return all_of(is_well_after_stabilization(j), j <= k, is_live(p), negation(next_leader_message.is_before(j, p, k)))


@Lemma
def entries_stay(j: State, k: State, p: Server, index: Number) -> Claim:
    """While a server hears no leader, its log only grows."""
    then, now = server(j, p), server(k, p)
    is_kept = any_of(now.term_at(index) == then.term_at(index), now.term_at(index) == 0)
    return Claim(
        [hears_no_leader(j, k, p)],
        all_of(
            now.last_index >= then.last_index,
            now.last_term >= then.last_term,
            implies(index <= then.last_index, is_kept),
        ),
        induction=k,
        steps=[k - 1],
        by=[assumptions.no_crashes, assumptions.times_are_positive, step_lemmas.keeps_its_entries],
    )


@Lemma
def members_stay(j: State, k: State, p: Server, q: Server) -> Claim:
    """While a server hears no leader, its members stay, except that it may end joint consensus."""
    then, now = server(j, p), server(k, p)
    has_left = all_of(step_lemmas.ends_joint(then, now, q), now.last_change > then.last_index)
    return Claim(
        [hears_no_leader(j, k, p)],
        any_of(step_lemmas.has_same_members(then, now, q), has_left),
        induction=k,
        steps=[k - 1],
        numbers=[0],
        by=[
            entries_stay,
            no_changes_or_transfers_arrive,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.members_move_forward,
        ],
    )


def leads_on(j: State, k: State, p: Server) -> Term:
    """Return whether a live server leads from one state to a later one."""
    return all_of(
        is_well_after_stabilization(j), j <= k, is_live(p), server(j, p).leads, negation(end_of_lead.is_before(j, p, k))
    )


@Lemma
def leaders_keep_their_term(j: State, k: State, p: Server) -> Claim:
    """A leader keeps its term, and hears no other leader."""
    return Claim(
        [leads_on(j, k, p)],
        all_of(server(k, p).leads_in(server(j, p).term), hears_no_leader(j, k, p)),
        steps=[k - 1],
        by=[assumptions.times_are_positive, step_lemmas.follows_its_leader],
    )


@Lemma
def leadership_is_continuous(j: State, i: State, k: State, p: Server) -> Claim:
    """A server that leads from one state to another does so from each state in between."""
    return Claim(
        [leads_on(j, k, p), j <= i, i <= k], all_of(leads_on(j, i, p), leads_on(i, k, p)), by=[leaders_keep_their_term]
    )


@Witness
def heartbeat(p: Server, q: Server, term: Number, t: Number, k: Step) -> Term:
    """Choose the first step after time t in which server q receives an Append from p, the leader of `term`."""
    is_from_leader = all_of(gets(k, Append), step(k).sender == p, step(k).input.term == term)
    return all_of(actor(k) == q, is_from_leader, time(k) > t)


@Lemma
def heartbeats_arrive(j: Step, k: State, q: Server, t: Number) -> Claim:
    """A live member gets a message of its leader in any two heartbeat intervals; one may end joint consensus."""
    p = actor(j)
    first = beat(p, t)
    second = beat(p, time(first))
    y = heartbeat(p, q, step(j).after.term, t)
    return Claim(
        [
            is_well_after_stabilization(j),
            leads_on(j + 1, k, p),
            time(j) <= t,
            t + 2 * HEARTBEAT_INTERVAL <= time(k),
            is_live(q),
            server(k, p).is_peer(q),
        ],
        all_of(heartbeat.exists(p, q, step(j).after.term, t), time(y) < t + 2 * HEARTBEAT_INTERVAL + DELAY),
        steps=[STABILIZATION, first, second, arrival_of(Append, first, q), arrival_of(Append, second, q)],
        servers=[p],
        numbers=[time(first)],
        by=[
            leaders_keep_their_term,
            leadership_is_continuous(first + 1, second, k, p),
            leadership_is_continuous(j + 1, first + 1, k, p),
            members_stay(first + 1, second, p, q),
            members_stay(second, k, p, q),
            assumptions.leaders_have_heartbeats,
            assumptions.messages_are_recent,
            assumptions.messages_arrive,
            step_lemmas.members_move_forward,
            step_lemmas.sends_heartbeats,
            step_lemmas.tells_its_term,
        ],
    )
