"""The duties of a leadership transfer (thesis 3.10)."""

from collections.abc import Iterator

from raftproof.judging.adapter.duties.definition import Due, Turn, duty
from raftproof.judging.adapter.duties.elections import deserves_vote, grants_vote
from raftproof.judging.adapter.duties.requests import appends_soon, forwards_request, gets_write, is_ready
from raftproof.oracle import trace_format as msg

SOURCE = "thesis 3.10"


def successors_of(turn: Turn) -> list[str]:
    return [message.to for message in turn.sends if isinstance(message, msg.TimeoutNow)]


@duty(
    "other",
    "transfer",
    neglect="does not forward a transfer to its leader, server {peer}",
    source="thesis 6.2",
)
def forward_transfers(turn: Turn) -> Iterator[Due]:
    """A follower forwards the request for a transfer to its leader."""
    yield from forwards_request(turn)


@duty(
    "leader",
    "transfer",
    neglect="does not hand over to server {peer}, which has its whole log",
    source=SOURCE,
    step_lemmas=("starts_transfers",),
)
def start_a_transfer(turn: Turn) -> Iterator[Due]:
    """When asked to transfer leadership to a voter that is up to date, an idle leader sends it TimeoutNow."""
    leader, leadership, target = turn.before, turn.leadership, turn.event.member or ""
    is_free = is_ready(turn) and not leadership.transfer
    is_possible = target != turn.server and leader.is_voter(target) and leader.is_voter(turn.server)
    if is_free and is_possible and leadership.match_index(leader, target) == leader.state.last:
        yield Due(turn.sends_to(target, msg.TimeoutNow), target)


@duty(
    "leader",
    msg.AppendEntriesResponse,
    neglect="does not hand over to server {peer}, which has caught up during the transfer",
    source=SOURCE,
)
def finish_a_transfer(turn: Turn) -> Iterator[Due]:
    """A leader sends TimeoutNow as soon as the target of its transfer has caught up."""
    transfer, link = turn.leadership.transfer, turn.leadership.links.get(turn.message.sender)
    if transfer and link and transfer.target == turn.sender and turn.stays_leader:
        known = turn.leadership.match_index(turn.before, turn.message.sender)
        is_possible = turn.is_steady_voter(turn.message.sender) and turn.is_steady_voter(turn.server)
        if is_possible and known < link.acknowledged_after(turn) == turn.after.state.last:
            yield Due(turn.sends_to(turn.sender, msg.TimeoutNow), turn.sender)


@duty(
    "leader",
    "propose",
    neglect="appends a write during its transfer to server {peer}",
    source=SOURCE,
)
def hold_writes_during_a_transfer(turn: Turn) -> Iterator[Due]:
    """A leader appends no writes during a transfer, because the target could otherwise never catch up."""
    transfer = turn.leadership.transfer
    if transfer and transfer.target:
        yield Due(not turn.appends, transfer.target)


@duty(
    "leader",
    "propose",
    neglect="still appends no write, although its transfer has timed out",
    source=SOURCE,
)
def give_up_a_transfer(turn: Turn) -> Iterator[Due]:
    """A leader whose transfer has not ended within an election timeout accepts writes again, or steps down."""
    if gets_write(turn) and turn.before.is_idle and turn.leadership.was_asked_to_transfer:
        yield appends_soon(turn)


@duty(
    "leader",
    neglect="hands over to server {peer}, which is no voter",
    source=SOURCE,
)
def transfer_only_to_voters(turn: Turn) -> Iterator[Due]:
    """A leader sends TimeoutNow only to a voter."""
    for successor in successors_of(turn):
        yield Due(turn.before.may_be_voter(successor) or turn.after.may_be_voter(successor), successor)


@duty(
    "leader",
    neglect="hands over to server {peer}, although nobody has asked for that",
    source=SOURCE,
    step_lemmas=("transfers_on_request",),
)
def transfer_only_on_request(turn: Turn) -> Iterator[Due]:
    """Unless it is leaving the voters, a leader sends TimeoutNow only to the target of a requested transfer."""
    for successor in successors_of(turn) if turn.is_steady_voter(turn.server) else ():
        yield Due(successor in (*turn.leadership.targets, *turn.transfer_targets), successor)


@duty(
    "leader",
    neglect="hands over to server {peer}, which lacks some of its entries",
    source=SOURCE,
    step_lemmas=("starts_transfers",),
)
def transfer_only_when_ready(turn: Turn) -> Iterator[Due]:
    """A leader sends TimeoutNow only to a server that has its whole log."""
    for successor in successors_of(turn) if turn.is_steady_voter(turn.server) else ():
        target = turn.history.views[successor]
        if target.term == turn.before.term and successor not in turn.history.down:
            yield Due(target.log_position >= turn.before.log_position, successor)


@duty(
    "other",
    msg.TimeoutNow,
    neglect="does not start an election, although its leader, server {peer}, has handed over",
    source=SOURCE,
    step_lemmas=("takes_over",),
)
def take_over(turn: Turn) -> Iterator[Due]:
    """A follower that gets TimeoutNow from its leader starts an election at once, without asking for pre-votes."""
    follower = turn.before
    is_current = turn.message.term == follower.term and turn.sender == turn.memory.leader
    if is_current and follower.may_campaign and follower.is_voter(turn.message.sender):
        yield Due(turn.after.term > follower.term, turn.sender)


@duty(
    "other",
    msg.RequestVote,
    neglect="does not vote for server {peer}, to which the leader has handed over",
    source="thesis 4.2.3",
)
def vote_for_a_successor(turn: Turn) -> Iterator[Due]:
    """A voter grants its vote to the target of a transfer, even if it has just heard the old leader."""
    is_successor = turn.delivery.reason == "transfer" and turn.message.term == turn.before.term + 1
    are_voters = turn.before.is_voter(turn.server) and turn.before.is_voter(turn.message.sender)
    if is_successor and are_voters and deserves_vote(turn):
        yield Due(grants_vote(turn), turn.sender)
