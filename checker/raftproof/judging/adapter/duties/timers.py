"""The duties that keep a working leader in office, and replace one that does not work."""

from collections.abc import Iterator

from raftproof.judging.adapter.duties.definition import Due, Turn, duty
from raftproof.judging.adapter.duties.run_history import RunTime

QUORUM_CHECK_TIMEOUTS = 2
"""How many election timeouts CheckQuorum may take. It needs two, because the first only resets the active followers."""

# Followers and candidates


@duty(
    "other",
    "tick",
    neglect="does not campaign, although its longest election timeout of {0} ticks has passed without a leader",
    source="Figure 2",
    step_lemmas=("keeps_the_timer",),
)
def time_out(turn: Turn) -> Iterator[Due]:
    """A voter campaigns when the election timeout has passed without a leader's message, a vote or a new term."""
    is_overdue = turn.ends_period(turn.memory.timer_tick, turn.history.clock.max_election_ticks + 1)
    if turn.before.may_campaign and (turn.begins_campaign or is_overdue):
        yield Due(turn.begins_campaign or turn.is_elected, values=(turn.history.clock.max_election_ticks,))


def waits_since(reset: RunTime | None, turn: Turn) -> Iterator[Due]:
    """Check that the server does not campaign within the shortest election timeout after its timer was reset."""
    shortest = turn.history.clock.min_election_ticks
    if reset and (waited := turn.at.tick - reset.tick) < shortest and not turn.may_be_sole_voter:
        yield Due(not turn.begins_campaign, turn.memory.leader, values=(waited, shortest))


@duty(
    "other",
    "tick",
    neglect="campaigns at tick {0} after hearing its leader, server {peer}, but the shortest election timeout is {1}",
    source="Figure 2",
    step_lemmas=("follows_its_leader",),
)
def wait_after_a_heartbeat(turn: Turn) -> Iterator[Due]:
    """Each message of its leader resets a follower's election timer."""
    yield from waits_since(turn.memory.heard_leader, turn)


@duty(
    "other",
    "tick",
    neglect="campaigns at tick {0} after it has voted or campaigned, but the shortest election timeout is {1}",
    source="Figure 2",
)
def wait_after_a_vote(turn: Turn) -> Iterator[Due]:
    """A server resets its election timer when it grants a vote, and when it begins a campaign."""
    yield from waits_since(turn.memory.voted, turn)


# Leaders


@duty(
    "leader",
    "heartbeat",
    "tick",
    neglect="leads, but sends nothing to server {peer}",
    source="Figure 2",
    step_lemmas=("sends_heartbeats",),
)
def send_heartbeats(turn: Turn) -> Iterator[Due]:
    """A leader keeps sending heartbeats to every member, and more often than the shortest election timeout."""
    if turn.stays_leader and turn.is_steady_voter(turn.server):
        for peer, link in turn.leadership.links.items():
            is_overdue = turn.ends_period(link.sent_tick, turn.history.clock.min_election_ticks)
            if peer in turn.replicates_to or (is_overdue and turn.after.is_member(peer)):
                yield Due(peer in turn.replicates_to, peer)


@duty(
    "leader",
    neglect="steps down, although a quorum has just answered it",
    source="Figure 2, thesis 6.2",
    step_lemmas=("keeps_leading", "finds_a_live_quorum"),
)
def keep_leading(turn: Turn) -> Iterator[Due]:
    """A leader that hears from a quorum stays leader, unless it learns of a newer term or transfers leadership."""
    leadership = turn.leadership
    has_newer_term = turn.received and turn.message.term > turn.before.term
    hands_over = leadership.was_asked_to_transfer or turn.transfer_targets or not turn.is_steady_voter(turn.server)
    if leadership.hears_quorum(turn) and not (has_newer_term or hands_over):
        yield Due(turn.stays_leader, turn.sender)


@duty(
    "leader",
    "check_quorum",
    "tick",
    neglect="stays leader, although no quorum has answered it",
    source="thesis 6.2",
    step_lemmas=("steps_down_without_quorum", "finds_no_false_quorum"),
)
def step_down_without_a_quorum(turn: Turn) -> Iterator[Due]:
    """With CheckQuorum, a leader steps down if no quorum has answered it for an election timeout."""
    leader, clock = turn.before, turn.history.clock
    if len(leader.configurations) > 1 or leader.may_be_quorum({turn.server}):
        return
    if turn.input == "check_quorum":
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
)
def step_down_when_removed(turn: Turn) -> Iterator[Due]:
    """A leader steps down when the entry that removes it from the voters is committed and applied."""
    is_leaving = turn.before.may_be_voter(turn.server) and not turn.after.may_be_voter(turn.server)
    if is_leaving and turn.leadership.has_committed(turn.after):
        yield Due(not turn.stays_leader)
