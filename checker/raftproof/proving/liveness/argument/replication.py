"""A stable leader replicates its log to each live member, in any state of flow control.

The delays matter only in that old messages die out. The ranking function is in `probes_succeed`.
"""

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, negation
from raftproof.proving.liveness import assumptions, step_lemmas
from raftproof.proving.liveness.argument import invariants, stability
from raftproof.proving.liveness.assumptions import (
    DELAY,
    STABILIZATION,
    arrival_of,
    beat,
    first_step_at,
    is_stable,
    is_well_after_stabilization,
    lasting_lead,
    lasting_leader,
    quorum_check,
    snapshot_arrival,
)
from raftproof.proving.liveness.behaviour import Server, State, Step, actor, gets, server, source, step, time
from raftproof.proving.liveness.logic import Claim, Lemma, Witness
from raftproof.proving.liveness.views import PROBE_SENT, REPLICATE, Append, Number, ServerView, is_live

ELECTED = lasting_lead()
LEADER = lasting_leader(ELECTED)
TERM = server(ELECTED, LEADER).term


def leader(k: State) -> ServerView:
    return server(k, LEADER)


@Witness
def single_configuration(k: Step) -> Term:
    return all_of(k > ELECTED, negation(leader(k).is_joint))


SETTLED = if_else(single_configuration.exists(), single_configuration(), ELECTED + 1)
"""The step from which the stable leader's configuration no longer changes."""


def is_peer(p: Server) -> Term:
    """Return whether a server is a live member, and not the leader."""
    return all_of(is_live(p), leader(SETTLED).is_peer(p))


@Lemma
def leader_leads_forever(j: State, k: State) -> Claim:
    """The leader leads its term forever."""
    return Claim(
        [j >= ELECTED, j <= k],
        all_of(
            invariants.leads_on(j, k, LEADER),
            invariants.hears_no_leader(j, k, LEADER),
            leader(j).leads_in(TERM),
            leader(k).leads_in(TERM),
            j >= STABILIZATION,
        ),
        by=[invariants.leaders_keep_their_term, stability.a_leader_lasts],
    )


@Lemma
def configuration_stops_changing(k: State, p: Server) -> Claim:
    """From some step on, the stable leader's configuration never changes."""
    return Claim(
        [k >= SETTLED],
        step_lemmas.has_same_members(leader(SETTLED), leader(k), p),
        steps=[k],
        by=[leader_leads_forever, assumptions.times_are_positive, invariants.members_stay],
    )


@Lemma
def leader_keeps_its_members(k: Step, p: Server) -> Claim:
    """Once the stable leader's configuration is final, each of its steps keeps its term and its members."""
    return Claim(
        [k >= SETTLED, actor(k) == LEADER],
        all_of(
            is_stable(k),
            is_well_after_stabilization(k),
            step(k).before.leads_in(TERM),
            step(k).after.leads_in(TERM),
            negation(step(k).appends_change),
            implies(is_peer(p), step(k).before.is_peer(p)),
        ),
        by=[
            leader_leads_forever,
            configuration_stops_changing,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            invariants.no_changes_or_transfers_arrive,
            step_lemmas.follows_its_leader,
            step_lemmas.members_move_forward,
        ],
    )


@Lemma
def leader_has_a_live_quorum() -> Claim:
    """The stable leader has a live quorum, because it would otherwise step down."""
    check = quorum_check(SETTLED, LEADER)
    return Claim(
        [],
        leader(SETTLED).has_live_quorum,
        steps=[check],
        servers=[step(check).answering_failure],
        by=[
            leader_leads_forever,
            configuration_stops_changing,
            assumptions.leaders_check_their_quorum,
            step_lemmas.finds_no_false_quorum,
            step_lemmas.steps_down_without_quorum,
        ],
    )


def next_beat(k: State, delays: int = 0) -> Term:
    """Return a step in which the leader sends a heartbeat, at least `delays` message delays after step k."""
    return beat(LEADER, time(k) + delays * DELAY)


def is_entries_arrival(k: Step) -> Term:
    """Return whether step k delivers to a live member an Append that the leader sent with its final configuration."""
    return all_of(gets(k, Append), step(k).sender == LEADER, source(k) >= SETTLED, is_peer(actor(k)))


def answer_to(k: Step) -> Term:
    """Return the step in which the leader gets the response to the message of a step."""
    return arrival_of(core.AppendEntriesResponse, k, LEADER)


@Lemma
def heartbeats_reach_members(t: Number, p: Server) -> Claim:
    """Each heartbeat reaches each live member."""
    h = beat(LEADER, t)
    y = arrival_of(Append, h, p)
    is_beat = all_of(h > SETTLED, t < time(h), actor(h) == LEADER, gets(h, core.HeartbeatTimeout))
    is_same = step(y).input.identity == step(h).sent(Append, p).identity
    return Claim(
        [t >= time(SETTLED)],
        all_of(is_beat, implies(is_peer(p), all_of(is_entries_arrival(y), actor(y) == p, source(y) == h, is_same))),
        steps=[STABILIZATION, h],
        by=[
            leader_keeps_its_members,
            leader_leads_forever,
            assumptions.leaders_have_heartbeats,
            assumptions.messages_arrive,
            step_lemmas.sends_heartbeats,
        ],
    )


@Lemma
def members_answer(k: Step) -> Claim:
    """A member answers each message in the leader's term: a newer one would depose the leader."""
    x = answer_to(k)
    is_response = all_of(
        x > k, source(x) == k, actor(x) == LEADER, gets(x, core.AppendEntriesResponse), step(x).input.term == TERM
    )
    return Claim(
        [is_entries_arrival(k)],
        all_of(is_response, step(k).is_from_leader, step(k).input.term == TERM, time(x) < time(source(k)) + 2 * DELAY),
        steps=[source(k), x],
        by=[
            leader_keeps_its_members,
            assumptions.messages_are_recent,
            assumptions.messages_arrive,
            step_lemmas.adopts_newer_term,
            step_lemmas.follows_its_leader,
            step_lemmas.tells_its_term,
        ],
    )


@Lemma
def match_index_grows(j: State, k: State, p: Server) -> Claim:
    """match_index never decreases."""
    return Claim(
        [j >= SETTLED, j <= k, is_peer(p)],
        leader(j).match_index(p) <= leader(k).match_index(p),
        induction=k,
        steps=[k - 1],
        by=[
            leader_keeps_its_members,
            leader_leads_forever(SETTLED, SETTLED),
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.tracks_match_index,
        ],
    )


def fits(k: Step) -> Term:
    """Return whether the Append received in step k had a prev_log_index of at most match_index when it was sent."""
    return step(k).input.prev_log_index <= leader(source(k)).match_index(actor(k))


@Lemma
def fitting_entries_are_accepted(k: Step) -> Claim:
    """A member accepts entries that begin at match_index, or before it."""
    x, p = answer_to(k), actor(k)
    return Claim(
        [is_entries_arrival(k), fits(k)],
        step(x).input.is_granted,
        steps=[source(k), x],
        servers=[p],
        by=[
            leader_keeps_its_members,
            leader_leads_forever,
            match_index_grows,
            members_answer,
            configuration_stops_changing,
            invariants.match_index_was_acknowledged,
            step_lemmas.accepts_entries,
            step_lemmas.entries_describe_the_log,
        ],
    )


# A member whose match_index is behind. The lemmas assume that it never rises, and the last one refutes this.


@Witness
def next_rise(j: State, p: Server, k: Step) -> Term:
    return all_of(k >= j, leader(k + 1).match_index(p) > leader(j).match_index(p))


def is_stuck(j: State, p: Server) -> Term:
    is_behind = leader(j).match_index(p) < leader(j).last_index
    return all_of(j >= SETTLED, is_peer(p), is_behind, negation(next_rise.exists(j, p)))


@Lemma
def stuck_members_stay_stuck(j: State, k: State, p: Server) -> Claim:
    """A member is stuck if its match_index is behind and never rises. It is then stuck in all later states too."""
    return Claim(
        [is_stuck(j, p), j <= k],
        all_of(is_stuck(k, p), leader(k).match_index(p) == leader(j).match_index(p)),
        steps=[k - 1],
        numbers=[0],
        by=[leader_leads_forever, match_index_grows, assumptions.times_are_positive, invariants.entries_stay],
    )


@Lemma
def accepted_entries_are_old(k: Step) -> Claim:
    """A stuck member accepts only messages without new entries, sent when next_index directly follows match_index."""
    x, p, sent = answer_to(k), actor(k), source(k)
    return Claim(
        [is_entries_arrival(k), is_stuck(sent, p), step(x).input.is_granted],
        all_of(
            step(k).input.end <= leader(sent).match_index(p),
            step_lemmas.is_aligned(leader(sent + 1), p),
            negation(gets(k, core.InstallSnapshot)),
        ),
        steps=[sent, x],
        servers=[p],
        by=[
            leader_keeps_its_members,
            members_answer,
            step_lemmas.entries_describe_the_log,
            step_lemmas.responses_answer_entries,
            step_lemmas.tracks_match_index,
        ],
    )


@Lemma
def stuck_members_get_no_new_entries(k: Step, p: Server) -> Claim:
    """The leader sends a stuck member no new entries that begin within the acknowledged part of the log."""
    y = arrival_of(Append, k, p)
    return Claim(
        [is_stuck(k, p), actor(k) == LEADER],
        negation(step_lemmas.sends_new_entries(step(k), p)),
        steps=[y],
        by=[
            accepted_entries_are_old,
            fitting_entries_are_accepted,
            leader_keeps_its_members,
            assumptions.messages_arrive,
        ],
    )


@Lemma
def stuck_members_get_no_snapshot(j: State, k: Step, p: Server) -> Claim:
    """After one message delay, the leader is no longer sending a snapshot to a stuck member."""
    y = snapshot_arrival(k, p)
    return Claim(
        [is_stuck(j, p), time(k) >= time(j) + DELAY, actor(k) == LEADER, gets(k, core.HeartbeatTimeout)],
        step_lemmas.is_heartbeat_for(step(k), p),
        steps=[y, source(y)],
        by=[
            accepted_entries_are_old,
            fitting_entries_are_accepted,
            leader_keeps_its_members,
            stuck_members_stay_stuck,
            assumptions.messages_are_recent,
            assumptions.snapshots_are_sent_until_they_arrive,
            assumptions.times_are_positive,
            step_lemmas.entries_describe_the_log,
            step_lemmas.leader_is_well_formed,
        ],
    )


@Lemma
def next_index_stays_at_match_index(j: State, k: State, p: Server) -> Claim:
    """If a stuck member's next_index directly follows its match_index, it stays there, and no probe begins."""
    return Claim(
        [is_stuck(j, p), j <= k, step_lemmas.is_aligned(leader(j), p)],
        all_of(
            step_lemmas.is_aligned(leader(k), p),
            implies(leader(k).flow(p) == PROBE_SENT, leader(j).flow(p) == PROBE_SENT),
        ),
        induction=k,
        steps=[k - 1],
        by=[
            leader_keeps_its_members,
            leader_leads_forever(SETTLED, SETTLED),
            stuck_members_get_no_new_entries,
            stuck_members_stay_stuck,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.stays_aligned,
        ],
    )


@Lemma
def probes_stay_open(j: State, p: Server) -> Claim:
    """If a stuck member's next_index directly follows its match_index, a probe is open: otherwise a heartbeat would
    send the missing entries.
    """
    h = next_beat(j, delays=1)
    return Claim(
        [is_stuck(j, p), step_lemmas.is_aligned(leader(j), p)],
        all_of(leader(j).flow(p) == PROBE_SENT, step(h).sent(Append, p).prev_log_index <= leader(h).match_index(p)),
        steps=[h],
        numbers=[time(j) + DELAY],
        by=[
            next_index_stays_at_match_index,
            heartbeats_reach_members,
            stuck_members_get_no_new_entries,
            stuck_members_get_no_snapshot,
            stuck_members_stay_stuck,
            assumptions.times_are_positive,
            step_lemmas.campaigns_once_a_term,
            step_lemmas.counts_votes,
            step_lemmas.heartbeats_send_entries,
        ],
    )


@Lemma
def stuck_next_index_is_too_high(j: State, p: Server) -> Claim:
    """A stuck member's next_index never directly follows its match_index, because a heartbeat would end the probe."""
    h = next_beat(j, delays=1)
    y = arrival_of(Append, h, p)
    return Claim(
        [is_stuck(j, p)],
        negation(step_lemmas.is_aligned(leader(j), p)),
        steps=[h, y, answer_to(y)],
        numbers=[time(j) + DELAY],
        by=[
            next_index_stays_at_match_index,
            heartbeats_reach_members,
            fitting_entries_are_accepted,
            leader_keeps_its_members,
            members_answer,
            stuck_members_get_no_new_entries,
            probes_stay_open,
            stuck_members_stay_stuck,
            assumptions.times_are_positive,
            step_lemmas.acknowledgements_end_probes,
        ],
    )


@Lemma
def acknowledgements_answer_entries(j: State, k: Step) -> Claim:
    """After two delays, each acknowledgement answers a message that was sent since."""
    y, p = source(k), step(k).sender
    return Claim(
        [
            j >= SETTLED,
            time(k) >= time(j) + 2 * DELAY,
            actor(k) == LEADER,
            is_peer(p),
            step_lemmas.is_acknowledged(step(k), p),
        ],
        all_of(is_entries_arrival(y), source(y) >= j, step(k).input.index == step(y).input.end),
        steps=[STABILIZATION, y, source(y)],
        by=[
            leader_keeps_its_members,
            assumptions.messages_are_recent,
            assumptions.times_are_positive,
            step_lemmas.responses_answer_entries,
        ],
    )


@Lemma
def stuck_members_stop_acknowledging(j: State, k: Step, p: Server) -> Claim:
    """After two message delays, the leader receives no more acknowledgements from a stuck member."""
    y = source(k)
    return Claim(
        [is_stuck(j, p), time(k) >= time(j) + 2 * DELAY, actor(k) == LEADER],
        negation(step_lemmas.is_acknowledged(step(k), p)),
        steps=[y, source(y)],
        by=[
            acknowledgements_answer_entries,
            leader_keeps_its_members,
            stuck_next_index_is_too_high,
            stuck_members_stay_stuck,
            assumptions.times_are_positive,
            step_lemmas.entries_describe_the_log,
            step_lemmas.tracks_match_index,
        ],
    )


def is_rejecting(j: State, k: State, p: Server) -> Term:
    return all_of(is_stuck(j, p), time(k) >= time(j) + 2 * DELAY)


@Lemma
def backing_off_is_never_undone(j: State, i: State, k: State, p: Server) -> Claim:
    """Once a stuck member stops acknowledging, a leader that probes it keeps probing, and never raises next_index."""
    then, now = leader(i), leader(k)
    probes_on = all_of(step_lemmas.is_probing(now, p), now.next_index(p) <= then.next_index(p))
    sends_on = all_of(now.flow(p) == REPLICATE, now.next_index(p) >= then.next_index(p))
    return Claim(
        [is_rejecting(j, i, p), i <= k],
        all_of(
            implies(step_lemmas.is_probing(then, p), probes_on),
            implies(then.flow(p) == REPLICATE, any_of(step_lemmas.is_probing(now, p), sends_on)),
        ),
        induction=k,
        steps=[k - 1],
        by=[
            stuck_members_stop_acknowledging,
            leader_keeps_its_members,
            leader_leads_forever(SETTLED, SETTLED),
            stuck_members_get_no_new_entries,
            stuck_members_stay_stuck,
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.keeps_backing_off,
        ],
    )


def next_answer(k: State, p: Server) -> Term:
    return answer_to(arrival_of(Append, next_beat(k), p))


@Lemma
def heartbeats_are_rejected(j: State, k: State, p: Server) -> Claim:
    """A stuck member rejects the next heartbeat with a conflicting term, and the leader awaits that response."""
    h = next_beat(k)
    y = arrival_of(Append, h, p)
    x = answer_to(y)
    response = step(x).input
    is_rejection = all_of(k < h, h < x, actor(x) == LEADER, step_lemmas.is_conflict_with(step(x), p))
    return Claim(
        [is_rejecting(j, k, p)],
        all_of(is_rejection, step_lemmas.awaits(leader(h + 1), p, response.index)),
        steps=[SETTLED, h, y, x],
        numbers=[time(k), response.index],
        by=[
            stuck_members_stop_acknowledging,
            heartbeats_reach_members,
            fitting_entries_are_accepted,
            leader_leads_forever,
            members_answer,
            stuck_members_get_no_snapshot,
            assumptions.times_are_positive,
            invariants.entries_stay,
            step_lemmas.accepts_entries,
            step_lemmas.entries_describe_the_log,
            step_lemmas.heartbeats_probe,
            step_lemmas.responses_answer_entries,
        ],
    )


@Lemma
def rejections_lower_next_index(j: State, k: State, p: Server) -> Claim:
    """After a stuck member's rejection, the leader probes. If it was already probing, it does so at a lower index."""
    h, x = next_beat(k), next_answer(k, p)
    is_lower = implies(step_lemmas.is_probing(leader(k), p), leader(x + 1).next_index(p) < leader(k).next_index(p))
    return Claim(
        [is_rejecting(j, k, p)],
        all_of(x > k, step_lemmas.is_probing(leader(x + 1), p), is_lower),
        steps=[h, x],
        by=[
            backing_off_is_never_undone,
            heartbeats_are_rejected,
            leader_keeps_its_members,
            stuck_members_get_no_new_entries,
            stuck_members_stay_stuck,
            assumptions.times_are_positive,
            step_lemmas.rejections_back_off,
        ],
    )


@Lemma
def probes_succeed(j: State, k: State, p: Server) -> Claim:
    """The leader cannot keep probing a stuck member, because next_index cannot fall forever."""
    return Claim(
        [is_rejecting(j, k, p)],
        negation(step_lemmas.is_probing(leader(k), p)),
        induction=leader(k).next_index(p),
        steps=[next_answer(k, p)],
        by=[
            leader_leads_forever,
            configuration_stops_changing,
            rejections_lower_next_index,
            assumptions.times_are_positive,
            step_lemmas.leader_is_well_formed,
        ],
    )


@Lemma
def match_index_rises(j: State, p: Server) -> Claim:
    """If the match_index of a live member is behind the leader's log, it rises."""
    k = first_step_at(time(j) + 2 * DELAY)
    return Claim(
        [],
        negation(is_stuck(j, p)),
        steps=[next_answer(k, p)],
        numbers=[time(j) + 2 * DELAY],
        by=[probes_succeed, rejections_lower_next_index, invariants.time_passes],
    )
