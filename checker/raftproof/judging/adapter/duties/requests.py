"""The duties towards clients: writes, membership changes and reads."""

from collections.abc import Iterator

from raftproof.judging.adapter.duties.definition import Due, Turn, duty
from raftproof.judging.adapter.duties.leader_state import READ_ROUNDS
from raftproof.oracle import trace_format as msg

# Writes


def gets_write(turn: Turn) -> bool:
    """Return whether a leader receives a new write that it has no reason to refuse.

    Valid reasons are a leadership transfer, the removal of the leader or of the forwarding server, and a lost quorum.
    """
    request = turn.request
    if request is None or request.event.do != "propose" or turn.is_repeated or turn.leadership.transfer:
        return False
    are_members = turn.before.is_voter(turn.server) and turn.before.is_member(request.event.server)
    return are_members and turn.leadership.hears_quorum(turn)


def appends_soon(turn: Turn, peer: str | None = None) -> Due:
    """Check that a leader appends the write that it has just received, either in this turn or soon afterwards."""
    assert turn.request is not None
    value = turn.request.event.value

    def appends(later: Turn) -> bool:
        return later.appends_write(value)

    def is_settled(later: Turn) -> bool:
        return appends(later) or value in later.refused or not later.stays_leader

    return Due(appends(turn), peer, is_met_later=appends, is_met_when_read=is_settled)


@duty(
    "leader",
    "propose",
    neglect="leads and is idle, but does not append a write",
    source="Figure 2",
    step_lemmas=("appends_writes",),
)
def append_writes(turn: Turn) -> Iterator[Due]:
    """An idle leader appends a client's write, at the latest after two heartbeat rounds."""
    if gets_write(turn) and turn.before.is_idle and not turn.leadership.was_asked_to_transfer:
        yield appends_soon(turn)


@duty(
    "leader",
    "propose",
    neglect="does not append a write while earlier ones are in flight",
    source="thesis 10.2.2",
    waits_for_disk=False,
)
def pipeline_writes(turn: Turn) -> Iterator[Due]:
    """A leader appends a write at once, even if earlier entries are not yet committed or applied."""
    if gets_write(turn) and not turn.before.is_idle:
        yield Due(turn.appends)


@duty(
    "any",
    "propose",
    neglect="loses a write: it neither appends, forwards nor refuses it",
    source="thesis 6.2",
)
def append_or_refuse_writes(turn: Turn) -> Iterator[Due]:
    """A server appends a client's write, forwards it, or says that it refuses it."""
    if turn.before.is_member(turn.server):
        is_forwarded = any(isinstance(message, msg.Other) for message in turn.sends)
        yield Due(turn.appends or is_forwarded or turn.event.value in turn.refused)


def forwards_request(turn: Turn) -> Iterator[Due]:
    leader = turn.memory.leader
    if leader and turn.before.is_member(turn.server) and turn.before.is_voter(leader):
        yield Due(turn.sends_to(leader, msg.Other), leader)


@duty(
    "other",
    "propose",
    neglect="does not forward a write to its leader, server {peer}",
    source="thesis 6.2",
    step_lemmas=("forwards_requests", "remembers_its_leader"),
)
def forward_writes(turn: Turn) -> Iterator[Due]:
    """A follower forwards a client's write to its leader."""
    yield from forwards_request(turn)


@duty(
    "leader",
    msg.Other,
    neglect="leads and is idle, but does not append the write that server {peer} has forwarded",
    source="thesis 6.2",
    step_lemmas=("appends_writes",),
)
def append_forwarded_writes(turn: Turn) -> Iterator[Due]:
    """An idle leader appends a write that a follower has forwarded in its term."""
    if gets_write(turn) and turn.before.is_idle and turn.request and turn.request.term == turn.before.term:
        yield appends_soon(turn, turn.sender)


# Membership changes


def is_ready(turn: Turn) -> bool:
    """Return whether a leader is idle, has committed an entry of its term, and has recently heard from a quorum."""
    return turn.before.is_idle and turn.leadership.has_committed(turn.before) and turn.leadership.hears_quorum(turn)


def appends_change(turn: Turn) -> bool:
    return turn.after.has_change_in(turn.before.state.last, turn.after.state.last)


def is_plain_change(turn: Turn) -> bool:
    """Return whether a membership change is so ordinary that we expect a leader to accept it.

    Such a change only adds new servers, promotes learners or removes followers. A removal must leave at least two
    voters. If the library has learners, a new server must join as a learner (thesis 4.2.1).
    """
    event, leader = turn.event, turn.before
    (members,) = leader.configurations
    named = {event.member} if event.member else set()
    removed = named if event.to == "removed" else set(event.remove)
    added = set(event.add) if event.to in (None, "removed") else named
    is_usual_role = event.to == "learner" or "learners" not in turn.history.can
    may_add = set(filter(leader.is_unknown, turn.others)) if is_usual_role else members.learners
    may_remove = (members.voters | members.learners) - {turn.server}
    voters = (members.voters | (set() if event.to == "learner" else added)) - removed
    has_voters = (len(voters) >= 2 or not removed) and turn.server in members.voters and not members.outgoing
    return bool(added or removed) and added <= may_add and removed <= may_remove and has_voters


@duty(
    "leader",
    "change",
    "change_voters",
    neglect="leads and is idle, but does not accept a membership change",
    source="thesis 4.1",
    step_lemmas=("appends_changes",),
)
def accept_a_change(turn: Turn) -> Iterator[Due]:
    """An idle leader whose members are up to date accepts a change that adds, promotes or removes another server."""
    leader, leadership = turn.before, turn.leadership
    is_busy = leadership.transfer or len(leader.configurations) > 1
    if is_busy or not (is_ready(turn) and is_plain_change(turn)):
        return
    if all(leadership.match_index(leader, peer) == leader.state.last for peer in leadership.links):
        yield Due(appends_change(turn), turn.event.member, is_met_later=appends_change)


# Reads


@duty(
    "other",
    "read",
    neglect="does not forward a read to its leader, server {peer}",
    source="thesis 6.4",
    step_lemmas=("forwards_requests",),
)
def forward_reads(turn: Turn) -> Iterator[Due]:
    """A follower asks its leader for the index of a client's read."""
    yield from forwards_request(turn)


def settles_reads(turn: Turn, kind: str) -> Iterator[Due]:
    """Check that the leader answers or refuses each pending read within a few heartbeat rounds.

    `kind` selects the reads: "early" ones arrived before the leader had committed an entry of its term, "late" ones
    were forwarded in an earlier term, and all others are "usual".
    """
    reads = [read for read in turn.leadership.reads if read.kind == kind]
    if reads and turn.stays_leader and turn.is_steady_voter(turn.server):
        answered = turn.leadership.answered_without_loss(turn)
        for read in reads:
            if read.is_settled(turn) or read.is_overdue(turn, answered):
                yield Due(read.is_settled(turn), read.request.event.server)


LOST_READ = f"at server {{peer}} is neither answered nor refused after {READ_ROUNDS} heartbeat rounds with a quorum"


@duty(
    "leader",
    neglect=f"stays leader, but a read {LOST_READ}",
    source="thesis 6.4",
    step_lemmas=("starts_reads", "keeps_reads", "confirms_reads", "answers_reads", "rounds_grow"),
)
def serve_reads(turn: Turn) -> Iterator[Due]:
    """A leader answers or refuses each read, provided that it stays leader and keeps hearing from a quorum."""
    yield from settles_reads(turn, "usual")


@duty(
    "leader",
    neglect=f"stays leader, but a read that came before its first commit {LOST_READ}",
    source="thesis 6.4",
    step_lemmas=("starts_reads",),
)
def serve_early_reads(turn: Turn) -> Iterator[Due]:
    """A new leader keeps a read until it has committed an entry of its term, or refuses the read."""
    yield from settles_reads(turn, "early")


@duty(
    "leader",
    neglect=f"stays leader, but a read that was forwarded in an earlier term {LOST_READ}",
    source="thesis 6.4",
)
def serve_late_reads(turn: Turn) -> Iterator[Due]:
    """A leader serves a read that a follower has forwarded to it in an earlier term."""
    yield from settles_reads(turn, "late")
