"""The duties that keep a working leader in office, and replace one that does not work."""

from collections.abc import Iterator

from raftproof.adapter.duties.definition import Due, Turn, duty
from raftproof.adapter.duties.history import RunTime
from raftproof.adapter.duties.leadership import MemberLink

SILENT_HEARTBEATS = 1
"""How many heartbeats a leader may skip for a member, for example because it has just sent that member entries."""

SILENT_CALLS = 2
"""With remote calls, a leader may go without contacting a member for this many heartbeat timeouts per follower."""

QUORUM_CHECK_TIMEOUTS = 2
"""A quorum check may need two election timeouts, because the first one only forgets who has answered."""

# Followers and candidates


@duty(
    "other",
    "tick",
    neglect="does not campaign, although its longest election timeout has passed without a leader",
    source="Figure 2",
    laws=("keeps_the_timer",),
    needs="tick",
)
def time_out(turn: Turn) -> Iterator[Due]:
    """A voter campaigns when the election timeout has passed without a leader's message, a vote or a new term."""
    assert turn.history.clock is not None
    is_overdue = turn.at.tick - turn.memory.timer_tick == turn.history.clock.max_election_ticks + 1
    running = turn.history.views.keys() - turn.history.down
    is_overdue &= turn.before.is_quorum(running) and not turn.memory.was_refused
    if turn.before.may_campaign and (turn.begins_campaign or is_overdue):
        yield Due(turn.begins_campaign or turn.after.role != turn.before.role)


def waits_since(reset: RunTime | None, turn: Turn) -> Iterator[Due]:
    assert turn.history.clock is not None
    may_hurry = turn.memory.excuse == "transfer" or turn.may_be_sole_voter
    if reset and turn.at.tick - reset.tick < turn.history.clock.min_election_ticks and not may_hurry:
        yield Due(not turn.begins_campaign, turn.memory.leader, reset.position)


@duty(
    "other",
    "tick",
    neglect="campaigns, although it has heard its leader, server {peer}, within the shortest election timeout",
    source="Figure 2",
    laws=("follows_its_leader",),
    needs="tick",
)
def wait_after_a_heartbeat(turn: Turn) -> Iterator[Due]:
    """Each message of its leader resets a follower's election timer."""
    leader = turn.history.views.get(turn.memory.leader or "")
    # A follower need not wait for a leader that it knows to be leaving.
    if leader and leader.role == "leader" and leader.term == turn.before.term and turn.before.is_voter(leader.name):
        yield from waits_since(turn.memory.heard_leader, turn)


@duty(
    "other",
    "tick",
    neglect="campaigns, although it has voted or campaigned within the shortest election timeout",
    source="Figure 2",
    is_optional=True,
)
def wait_after_a_vote(turn: Turn) -> Iterator[Due]:
    """A server resets its election timer when it grants a vote, and when it begins a campaign."""
    yield from waits_since(turn.memory.voted, turn)


# Leaders


def is_call_overdue(link: MemberLink, turn: Turn) -> bool:
    """Return whether a heartbeat to a member is overdue, for a library that uses remote calls.

    Such a library may wait for its previous call to end, and may keep a separate heartbeat timer for each member.
    """
    if link.is_waiting:
        return False
    if clock := turn.history.clock:
        return turn.at.tick - max(link.last_sent.tick, link.heard_tick) == clock.min_election_ticks
    return link.silent_heartbeats >= SILENT_CALLS * len(turn.leadership.links)


@duty(
    "leader",
    "heartbeat",
    "tick",
    neglect="leads, but sends nothing to server {peer}",
    source="Figure 2",
    laws=("sends_heartbeats",),
)
def send_heartbeats(turn: Turn) -> Iterator[Due]:
    """A leader keeps sending heartbeats to every member, and more often than the shortest election timeout."""
    clock = turn.history.clock
    if not (turn.stays_leader and turn.is_steady_voter(turn.server)) or turn.appends:
        return
    for peer, link in turn.leadership.links.items():
        if turn.history.makes_calls:
            is_overdue = is_call_overdue(link, turn)
        elif clock:
            is_overdue = turn.at.tick - link.last_sent.tick == clock.min_election_ticks
        else:
            is_overdue = link.silent_heartbeats >= SILENT_HEARTBEATS
        is_sent = peer in turn.replicates_to
        if is_sent or (is_overdue and peer not in turn.history.down and turn.after.is_member(peer)):
            yield Due(is_sent, peer, link.last_sent.position)


@duty(
    "leader",
    neglect="steps down, although a quorum has just answered it",
    source="Figure 2, thesis 6.2",
    laws=("keeps_leading", "finds_a_live_quorum"),
)
def keep_leading(turn: Turn) -> Iterator[Due]:
    """A leader that a quorum answers stays in office, unless it learns of a newer term or hands over."""
    leadership = turn.leadership
    has_newer_term = leadership.may_know_newer_term or (turn.received and turn.message.term > turn.before.term)
    may_transfer = leadership.was_asked_to_transfer or turn.transfer_targets
    is_asked = may_transfer or turn.input in ("timeout", "check_quorum", "unreachable")
    is_asked = is_asked or turn.event.member == turn.server
    if has_newer_term or is_asked or not turn.is_steady_voter(turn.server):
        return
    answered = leadership.answered_by_quorum(turn)
    if answered and leadership.has_lease(turn):
        yield Due(turn.stays_leader, turn.sender, answered.position)


@duty(
    "leader",
    "check_quorum",
    "tick",
    neglect="stays leader, although no quorum has answered it",
    source="thesis 6.2",
    laws=("steps_down_without_quorum", "finds_no_false_quorum"),
    needs="check_quorum",
)
def step_down_without_a_quorum(turn: Turn) -> Iterator[Due]:
    """With CheckQuorum, a leader steps down if no quorum has answered it for an election timeout."""
    leader, clock = turn.before, turn.history.clock
    if len(leader.configurations) > 1 or leader.may_be_quorum({turn.server}):
        return
    if clock is None:
        yield Due(not turn.stays_leader)
        return
    limit = QUORUM_CHECK_TIMEOUTS * clock.max_election_ticks
    ages = {peer: turn.at.tick - link.heard_tick for peer, link in turn.leadership.links.items()}
    is_overdue = limit + 1 in ages.values()
    is_overdue &= not leader.may_be_quorum({turn.server, *(peer for peer, age in ages.items() if age <= limit)})
    if is_overdue or not turn.stays_leader:
        yield Due(not turn.stays_leader)


@duty(
    "leader",
    neglect="stays leader, although it has applied a configuration in which it is no voter",
    source="thesis 4.2.2",
    is_optional=True,
)
def step_down_when_removed(turn: Turn) -> Iterator[Due]:
    """A leader steps down when the entry that removes it from the voters is committed and applied."""
    is_leaving = turn.before.may_be_voter(turn.server) and not turn.after.may_be_voter(turn.server)
    if is_leaving and turn.leadership.has_committed(turn.after):
        yield Due(not turn.stays_leader)
