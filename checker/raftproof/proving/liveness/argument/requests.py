"""Under a stable leader, each live member applies the writes of its clients, and answers their reads."""

from typing import Any

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, if_else, implies, negation
from raftproof.proving.liveness import assumptions, step_lemmas
from raftproof.proving.liveness.argument import commits, invariants, replication
from raftproof.proving.liveness.argument.commits import commit_at, is_connected
from raftproof.proving.liveness.argument.replication import LEADER, SETTLED, TERM, is_peer, leader, next_beat
from raftproof.proving.liveness.assumptions import (
    DELAY,
    HEARTBEAT_INTERVAL,
    arrival,
    arrival_of,
    beat,
    first_step_at,
    is_stable,
)
from raftproof.proving.liveness.behaviour import Server, State, Step, actor, gets, server, source, step, time
from raftproof.proving.liveness.logic import Claim, Lemma, Witness
from raftproof.proving.liveness.views import Append, Forwarded, Number, Read, Write, is_live

LOOK_BACK = HEARTBEAT_INTERVAL + DELAY
"""A duration within which the leader always sends a heartbeat that also arrives."""


def last_heartbeat(k: State, p: Server) -> Term:
    """Return a step shortly before a state, in which a member hears the leader."""
    return arrival_of(Append, beat(LEADER, time(k) - LOOK_BACK), p)


def is_ready(k: State, intervals: int = 2) -> Term:
    """Return whether state k is at least `intervals` times LOOK_BACK after the leader's configuration became final."""
    return time(k) >= time(SETTLED) + intervals * LOOK_BACK


@Lemma
def members_hear_the_leader(k: State, p: Server) -> Claim:
    """Each live member has heard the leader a short time ago."""
    y = last_heartbeat(k, p)
    is_heard = all_of(replication.is_entries_arrival(y), actor(y) == p, step(y).is_from_leader, is_stable(y))
    return Claim(
        [is_ready(k, intervals=1), is_peer(p)],
        all_of(is_heard, y < k, time(y) > time(k) - LOOK_BACK),
        steps=[y, source(y)],
        numbers=[time(k) - LOOK_BACK],
        by=[
            assumptions.leaders_have_heartbeats,
            assumptions.messages_are_recent,
            replication.heartbeats_reach_members,
            replication.leader_leads_forever,
            replication.members_answer,
        ],
    )


@Lemma
def members_have_the_leaders_term(k: State, p: Server) -> Claim:
    """Each live member is in the stable leader's term."""
    y, later = last_heartbeat(k, p), arrival_of(Append, next_beat(k), p)
    return Claim(
        [is_ready(k, intervals=1), is_peer(p)],
        server(k, p).term == TERM,
        steps=[y, later, source(later)],
        numbers=[time(k)],
        by=[
            members_hear_the_leader,
            invariants.terms_grow,
            step_lemmas.advances_for_a_reason,
            replication.heartbeats_reach_members,
            replication.members_answer,
        ],
    )


@Lemma
def members_keep_following(k: Step) -> Claim:
    """No step makes a member stop following the stable leader: its timer does not expire, and it ignores candidates."""
    p, now = actor(k), step(k)
    return Claim(
        [is_ready(k, intervals=1), is_peer(p), now.before.is_follower, now.before.follows(LEADER)],
        all_of(now.after.is_follower, now.after.follows(LEADER)),
        steps=[last_heartbeat(k, p), source(k)],
        servers=[p, now.sender],
        by=[
            members_have_the_leaders_term,
            members_hear_the_leader,
            assumptions.election_timeout_is_long,
            assumptions.leaders_are_heard,
            assumptions.messages_are_recent,
            assumptions.no_crashes,
            assumptions.resets_delay_timeouts,
            assumptions.times_are_positive,
            invariants.no_changes_or_transfers_arrive,
            invariants.one_leader_a_term,
            step_lemmas.advances_for_a_reason,
            step_lemmas.follows_its_leader,
            step_lemmas.only_leaders_replicate,
            step_lemmas.remembers_its_leader,
            step_lemmas.tells_its_term,
            replication.leader_leads_forever,
        ],
    )


@Lemma
def members_follow_after_a_message(j: Step, k: State) -> Claim:
    """Once a member has received a message from the stable leader, it follows that leader forever."""
    state = server(k, actor(j))
    return Claim(
        [is_ready(j, intervals=1), replication.is_entries_arrival(j), j < k],
        all_of(state.is_follower, state.follows(LEADER)),
        induction=k,
        steps=[k - 1],
        servers=[actor(j)],
        by=[members_keep_following, step_lemmas.follows_its_leader, replication.members_answer],
    )


@Lemma
def members_follow(k: State, p: Server) -> Claim:
    """Each live member follows the leader."""
    return Claim(
        [is_ready(k), is_peer(p)],
        all_of(server(k, p).is_follower, server(k, p).follows(LEADER), server(k, p).term == TERM),
        steps=[last_heartbeat(k, p)],
        by=[
            members_have_the_leaders_term,
            members_follow_after_a_message,
            members_hear_the_leader,
            assumptions.times_are_positive,
        ],
    )


@Lemma
def all_know_the_leader(k: State, p: Server) -> Claim:
    """The leader and each live member know who leads. Their drivers wait for this before they give a request."""
    return Claim(
        [is_ready(k), is_connected(p)],
        all_of(leader(k).leads, server(k, p).follows(LEADER)),
        steps=[SETTLED],
        numbers=[0],
        by=[
            members_follow,
            invariants.step_invariants_hold,
            replication.leader_leads_forever,
            assumptions.times_are_positive,
        ],
    )


def is_request(k: Step, kinds: Any) -> Term:
    return all_of(is_ready(k), is_connected(actor(k)), gets(k, kinds), negation(step(k).is_refused))


def at_leader(k: Step) -> Term:
    """Return the step in which the request of a client reaches the leader."""
    return if_else(actor(k) == LEADER, k, arrival_of(Forwarded, k, LEADER))


@Lemma
def requests_reach_the_leader(k: Step) -> Claim:
    """A request reaches the leader unchanged."""
    x = at_leader(k)
    request, received = step(k).input, step(x).input
    is_write = all_of(gets(x, Write), received.command == request.command, negation(received.has_change))
    is_read = all_of(
        gets(x, Read), received.request_id == request.request_id, step_lemmas.origin_of(step(x)) == actor(k)
    )
    return Claim(
        [is_request(k, core.ClientRequest | core.ReadRequest)],
        all_of(
            x >= k,
            k >= SETTLED,
            actor(x) == LEADER,
            step(x).latest_term == TERM,
            if_else(gets(k, core.ClientRequest), is_write, is_read),
        ),
        steps=[x],
        servers=[actor(k)],
        by=[
            members_follow,
            assumptions.messages_arrive,
            assumptions.times_are_positive,
            invariants.no_changes_or_transfers_arrive,
            step_lemmas.forwards_requests,
            step_lemmas.forwards_unchanged,
            replication.leader_leads_forever,
        ],
    )


# Writes


@Lemma
def commits_are_in_the_log(k: State, p: Server) -> Claim:
    """No live member has committed more than the leader's log."""
    return Claim(
        [is_ready(k), is_connected(p)],
        server(k, p).commit_index <= leader(k).last_index,
        by=[
            members_have_the_leaders_term,
            assumptions.times_are_positive,
            invariants.leader_has_committed_entries,
            replication.leader_leads_forever,
        ],
    )


@Lemma
def commits_are_applied(k: State, p: Server, index: Number) -> Claim:
    """A server that commits a new entry gives it to its state machine."""
    z = commit_at(index, p)
    return Claim(
        [k >= SETTLED, is_live(p), server(k, p).commit_index < index, commit_at.exists(index, p)],
        all_of(z >= k, actor(z) == p, step(z).applies(index)),
        steps=[z - 1],
        by=[
            assumptions.no_crashes,
            invariants.commit_indexes_grow,
            step_lemmas.commit_index_grows,
            replication.leader_leads_forever,
        ],
    )


@Lemma
def writes_are_applied(k: Step, p: Server) -> Claim:
    """A write at a live member is appended to the leader's log, and each live member applies that entry."""
    x = at_leader(k)
    index = step(x).after.last_index
    z = commit_at(index, p)
    is_appended = all_of(
        actor(x) == LEADER, index == step(x).before.last_index + 1, step(x).last_command == step(k).input.command
    )
    return Claim(
        [is_request(k, core.ClientRequest), is_connected(p)],
        all_of(is_appended, z >= x, actor(z) == p, step(z).applies(index)),
        steps=[x],
        numbers=[index],
        by=[
            commits_are_applied,
            commits_are_in_the_log,
            requests_reach_the_leader,
            step_lemmas.appends_writes,
            replication.leader_keeps_its_members,
            commits.members_commit,
        ],
    )


# Reads


@Witness
def confirmation(j: Step, p: Server, request_id: Number, k: Step) -> Term:
    return all_of(k >= j, actor(k) == LEADER, step_lemmas.confirms(step(k), p, request_id))


def confirmation_of(j: Step) -> tuple[Term, Term, Term]:
    """Return the arguments of `confirmation` for the read that reaches the leader in a step."""
    return j, step_lemmas.origin_of(step(j)), step(j).input.request_id


@Lemma
def reads_stay_pending(j: State, k: State, p: Server, request_id: Number, read_round: Number) -> Claim:
    """The leader keeps a read until it confirms it."""
    read = (p, request_id, read_round)
    return Claim(
        [j >= SETTLED, j <= k, leader(j).is_pending(*read), negation(confirmation.is_before(j, p, request_id, k))],
        leader(k).is_pending(*read),
        induction=k,
        steps=[k - 1],
        by=[
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.keeps_reads,
            replication.leader_leads_forever,
        ],
    )


@Lemma
def read_rounds_never_decrease(j: State, k: State, p: Server) -> Claim:
    """Neither the leader's read round nor the last round that a member has answered ever decreases."""
    then, now = leader(j), leader(k)
    return Claim(
        [j >= SETTLED, j <= k, is_peer(p)],
        all_of(then.read_round <= now.read_round, then.acked_round(p) <= now.acked_round(p)),
        induction=k,
        steps=[k - 1],
        by=[
            assumptions.no_crashes,
            assumptions.times_are_positive,
            step_lemmas.rounds_grow,
            replication.leader_keeps_its_members,
            replication.leader_leads_forever,
        ],
    )


def after_round(j: State) -> Term:
    """Return a state in which all live members have answered a later heartbeat."""
    return first_step_at(time(next_beat(j)) + 2 * DELAY)


@Lemma
def rounds_are_answered(j: State, p: Server) -> Claim:
    """By answering the next heartbeat, each live member acknowledges the leader's current round of reads."""
    h = next_beat(j)
    y = arrival_of(Append, h, p)
    return Claim(
        [j >= SETTLED],
        all_of(after_round(j) > j, implies(is_peer(p), leader(after_round(j)).acked_round(p) >= leader(j).read_round)),
        steps=[h, y, replication.answer_to(y)],
        numbers=[time(j), time(h) + 2 * DELAY],
        by=[
            read_rounds_never_decrease,
            assumptions.times_are_positive,
            invariants.time_passes,
            step_lemmas.entries_describe_the_log,
            step_lemmas.responses_answer_entries,
            step_lemmas.rounds_grow,
            replication.heartbeats_reach_members,
            replication.leader_keeps_its_members,
            replication.members_answer,
        ],
    )


@Lemma
def pending_reads_are_confirmed(j: State, p: Server, request_id: Number) -> Claim:
    """The stable leader confirms each pending read, even a read from before a membership change."""
    read_round, later = leader(j).read_round, after_round(j)
    h = next_beat(later)
    voter = leader(h).voter_before(read_round)
    return Claim(
        [j >= SETTLED, leader(j).is_pending(p, request_id, read_round)],
        confirmation.exists(j, p, request_id),
        steps=[h],
        numbers=[read_round],
        by=[
            reads_stay_pending(j, h + 1, p, request_id, read_round),
            rounds_are_answered(j, voter),
            read_rounds_never_decrease(later, h, voter),
            step_lemmas.confirms_reads,
            replication.heartbeats_reach_members(time(later), voter),
            replication.leader_has_a_live_quorum,
            replication.leader_keeps_its_members(h, voter),
            replication.configuration_stops_changing(h, voter),
        ],
    )


@Lemma
def no_read_waits_for_the_future(k: State) -> Claim:
    """No pending read waits for a future round or an index beyond the log, so no read stays pending forever."""
    return Claim(
        [k >= SETTLED],
        negation(leader(k).has_future_read),
        by=[
            invariants.step_invariants_hold(k, LEADER, 0),
            replication.leader_leads_forever(SETTLED, k),
            assumptions.times_are_positive,
        ],
    )


@Lemma
def reads_are_confirmed(j: Step) -> Claim:
    """The stable leader confirms each read that reaches it."""
    _, origin, request_id = confirmation_of(j)
    return Claim(
        [j >= SETTLED, actor(j) == LEADER, gets(j, Read), step(j).latest_term == TERM],
        confirmation.exists(j, origin, request_id),
        steps=[confirmation(j + 1, origin, request_id)],
        by=[
            pending_reads_are_confirmed(j + 1, origin, request_id),
            step_lemmas.starts_reads,
            replication.leader_keeps_its_members(j, origin),
        ],
    )


@Witness
def answer(j: Step, p: Server, request_id: Number, k: Step) -> Term:
    return all_of(k >= j, actor(k) == p, step(k).answers(request_id))


@Lemma
def confirmed_reads_wait(j: Step, k: State, request_id: Number, index: Number) -> Claim:
    """Until it is answered, a confirmed read waits for its index."""
    p = actor(j)
    return Claim(
        [
            is_stable(j),
            step_lemmas.is_answered_at(step(j), request_id, index),
            j < k,
            negation(answer.is_before(j, p, request_id, k)),
        ],
        all_of(server(k, p).is_confirmed(request_id, index), server(k, p).commit_index < index),
        induction=k,
        steps=[k - 1],
        servers=[p],
        by=[assumptions.no_crashes, assumptions.times_are_positive, step_lemmas.answers_reads],
    )


def answer_to_read(k: Step) -> tuple[Term, Term, Term]:
    """Return the step in which the server of a read learns its index, with the other arguments of `answer`."""
    p, request_id = actor(k), step(k).input.request_id
    z = confirmation(*confirmation_of(at_leader(k)))
    return if_else(p == LEADER, z, arrival(step(z).read_response(p, request_id), z, p)), p, request_id


@Lemma
def servers_learn_the_index(k: Step) -> Claim:
    """The server of a read learns an index in the leader's log."""
    z = confirmation(*confirmation_of(at_leader(k)))
    y, p, request_id = answer_to_read(k)
    index = step(z).after.last_index
    return Claim(
        [is_request(k, core.ReadRequest)],
        all_of(
            z >= SETTLED,
            y >= k,
            actor(y) == p,
            actor(z) == LEADER,
            is_stable(y),
            step_lemmas.is_answered_at(step(y), request_id, index),
        ),
        steps=[at_leader(k), y],
        servers=[p],
        numbers=[request_id, index],
        by=[
            reads_are_confirmed,
            requests_reach_the_leader,
            assumptions.read_responses_arrive,
            step_lemmas.answers_reads,
            replication.leader_keeps_its_members,
        ],
    )


@Lemma
def reads_are_answered(k: Step) -> Claim:
    """A live member answers each read."""
    z = confirmation(*confirmation_of(at_leader(k)))
    y, p, request_id = read = answer_to_read(k)
    index = step(z).after.last_index
    committed = commit_at(index, p) + 1
    later = if_else(committed > y, committed, y + 1)
    return Claim(
        [is_request(k, core.ReadRequest)],
        all_of(y >= k, answer.exists(*read)),
        by=[
            confirmed_reads_wait(y, later, request_id, index),
            servers_learn_the_index(k),
            invariants.commit_indexes_grow(committed, later, p),
            replication.leader_leads_forever(SETTLED, SETTLED),
            commits.members_commit(z + 1, p),
        ],
    )


@Lemma
def changes_are_appended(k: Step) -> Claim:
    """A leader that has committed its last change and an entry of its term appends a possible membership change."""
    now = step(k)
    is_ready = all_of(now.before.leads, step_lemmas.may_change(now.before), negation(now.before.is_joint))
    return Claim(
        [gets(k, Write), is_ready, now.latest_term == now.before.term, now.is_possible_change],
        now.appends_change,
        by=[step_lemmas.appends_changes],
    )
