"""A stable leader commits its whole log, and so does each live member. The leader then ends joint consensus."""

from functools import partial

from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, negation
from raftproof.proving.liveness import assumptions, step_lemmas
from raftproof.proving.liveness.argument import invariants, replication
from raftproof.proving.liveness.argument.replication import (
    LEADER,
    SETTLED,
    TERM,
    answer_to,
    fits,
    is_entries_arrival,
    is_peer,
    leader,
    next_beat,
    next_rise,
)
from raftproof.proving.liveness.assumptions import DELAY, arrival_of
from raftproof.proving.liveness.behaviour import Server, State, Step, actor, gets, server, source, step, time
from raftproof.proving.liveness.logic import Claim, Lemma, Witness
from raftproof.proving.liveness.views import Append, Number, Write


@Witness
def catch_up(index: Number, p: Server, k: Step) -> Term:
    return all_of(k >= SETTLED, leader(k).match_index(p) >= index)


@Lemma
def members_catch_up(k: State, p: Server, index: Number) -> Claim:
    """The match_index of a live member reaches each index of the leader's log."""
    return Claim(
        [k >= SETTLED, is_peer(p), index <= leader(k).last_index],
        catch_up.exists(index, p),
        induction=index - leader(k).match_index(p),
        steps=[k, next_rise(k, p) + 1],
        by=[
            replication.leader_leads_forever,
            replication.match_index_rises,
            assumptions.times_are_positive,
            invariants.entries_stay,
        ],
    )


@partial(Witness, key=catch_up)
def slowest(index: Number, p: Server) -> Term:
    return is_peer(p)


def full_replication(k: State) -> Term:
    """Return a state in which all live members have every entry that the leader had in state k."""
    index = leader(k).last_index
    caught_up = catch_up(index, slowest(index))
    return if_else(all_of(slowest.exists(index), caught_up > k), caught_up, k)


@Lemma
def leader_commits(k: State) -> Claim:
    """The leader commits each entry of its log."""
    index, later = leader(k).last_index, full_replication(k)
    voter = leader(later).voter_without(index)
    return Claim(
        [k >= SETTLED],
        all_of(later >= k, leader(later).commit_index >= index),
        steps=[catch_up(index, voter)],
        servers=[voter],
        numbers=[index],
        by=[
            replication.leader_has_a_live_quorum,
            replication.leader_leads_forever,
            replication.match_index_grows,
            members_catch_up,
            replication.configuration_stops_changing,
            assumptions.times_are_positive,
            invariants.entries_stay,
            invariants.step_invariants_hold,
            step_lemmas.leader_is_well_formed,
            step_lemmas.log_is_well_formed,
        ],
    )


@Witness
def commit_at(index: Number, p: Server, k: Step) -> Term:
    """Choose the first step after which server p has committed `index`, once the leader's configuration is final."""
    return all_of(k >= SETTLED, server(k + 1, p).commit_index >= index)


@Lemma
def accepted_entries_commit(k: Step, index: Number) -> Claim:
    """A member that accepts a message commits the entries that it had, and that the leader had committed."""
    p, sent = actor(k), source(k)
    return Claim(
        [is_entries_arrival(k), leader(sent).commit_index >= index, leader(sent).match_index(p) >= index],
        any_of(step(k).after.commit_index >= index, negation(fits(k))),
        steps=[sent, answer_to(k)],
        servers=[p],
        by=[
            replication.fitting_entries_are_accepted,
            replication.leader_keeps_its_members,
            replication.match_index_grows,
            replication.members_answer,
            step_lemmas.accepts_entries,
            step_lemmas.entries_describe_the_log,
        ],
    )


@Lemma
def members_learn_commits(k: State, p: Server, index: Number) -> Claim:
    """A live member that stores a committed entry eventually learns that the entry is committed."""
    h = next_beat(k, delays=2)
    rise = next_rise(h + 1, p)
    return Claim(
        [k >= SETTLED, is_peer(p), leader(k).commit_index >= index, leader(k).match_index(p) >= index],
        commit_at.exists(index, p),
        steps=[SETTLED, h, arrival_of(Append, h, p), rise, rise - 1, source(rise), source(source(rise))],
        numbers=[time(k) + 2 * DELAY],
        by=[
            accepted_entries_commit,
            replication.acknowledgements_answer_entries,
            replication.heartbeats_reach_members,
            replication.leader_keeps_its_members,
            replication.leader_leads_forever,
            replication.match_index_grows,
            replication.match_index_rises,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            invariants.commit_indexes_grow,
            step_lemmas.accepts_entries,
            step_lemmas.entries_describe_the_log,
            step_lemmas.only_leaders_replicate,
            step_lemmas.tracks_match_index,
        ],
    )


def is_connected(p: Server) -> Term:
    """Return whether a server is the leader, or a live member."""
    return any_of(p == LEADER, is_peer(p))


@Lemma
def members_commit(k: State, p: Server) -> Claim:
    """The leader and each live member commit each entry of the leader's log."""
    index, later = leader(k).last_index, full_replication(k)
    return Claim(
        [k >= SETTLED, is_connected(p)],
        commit_at.exists(index, p),
        steps=[later, catch_up(index, p)],
        numbers=[index],
        by=[
            leader_commits,
            replication.leader_leads_forever,
            replication.match_index_grows,
            members_catch_up,
            members_learn_commits,
            assumptions.times_are_positive,
            invariants.commit_indexes_grow,
        ],
    )


@Lemma
def new_entries_have_the_leaders_term(k: State, index: Number) -> Claim:
    """Once its configuration is final, the stable leader's last entry and all later entries are from its term."""
    return Claim(
        [k >= SETTLED, index >= leader(SETTLED).last_index],
        any_of(leader(k).term_at(index) == TERM, leader(k).term_at(index) == 0),
        induction=k,
        steps=[k - 1],
        by=[
            replication.leader_leads_forever,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.follows_its_leader,
            step_lemmas.keeps_its_entries,
            step_lemmas.leader_is_well_formed,
            step_lemmas.log_is_well_formed,
        ],
    )


@Lemma
def leader_may_change_members(k: State) -> Claim:
    """The stable leader may change the members once it has committed the log in which its members became final."""
    now = leader(k)
    return Claim(
        [k >= full_replication(SETTLED)],
        step_lemmas.may_change(now),
        numbers=[now.commit_index],
        by=[
            leader_commits,
            replication.leader_leads_forever,
            replication.configuration_stops_changing,
            new_entries_have_the_leaders_term,
            assumptions.times_are_positive,
            invariants.commit_indexes_grow,
            step_lemmas.leader_is_well_formed,
            step_lemmas.log_is_well_formed,
        ],
    )


@Lemma
def joint_consensus_ends() -> Claim:
    """The leader ends joint consensus."""
    h = next_beat(full_replication(SETTLED))
    return Claim(
        [],
        negation(leader(SETTLED).is_joint),
        steps=[h],
        numbers=[time(full_replication(SETTLED))],
        by=[
            replication.heartbeats_reach_members,
            replication.leader_keeps_its_members,
            leader_may_change_members,
            step_lemmas.leaves_joint_consensus,
        ],
    )


# Before a transfer, the driver holds back writes


@Witness
def next_write(j: State, k: Step) -> Term:
    return all_of(k >= j, actor(k) == LEADER, gets(k, Write))


@Lemma
def log_grows_only_by_writes(j: State, k: State) -> Claim:
    """Without writes, the stable leader's log does not grow."""
    return Claim(
        [j >= SETTLED, j <= k, negation(next_write.exists(j))],
        leader(k).last_index == leader(j).last_index,
        induction=k,
        steps=[k - 1],
        by=[
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.appends_on_request,
            replication.leader_keeps_its_members,
            replication.leader_leads_forever,
        ],
    )


@Lemma
def members_get_the_whole_log(j: State, k: State, p: Server) -> Claim:
    """While writes pause, each live member receives the leader's whole log, and can then take over."""
    index = leader(j).last_index
    return Claim(
        [j >= SETTLED, j <= k, negation(next_write.exists(j)), is_peer(p)],
        all_of(
            catch_up.exists(index, p),
            implies(catch_up(index, p) <= k, leader(k).match_index(p) == leader(k).last_index),
        ),
        numbers=[index],
        by=[
            log_grows_only_by_writes,
            members_catch_up,
            step_lemmas.leader_is_well_formed,
            replication.leader_leads_forever,
            replication.match_index_grows,
            replication.configuration_stops_changing,
        ],
    )
