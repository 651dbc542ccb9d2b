"""The duties that bring entries to the followers, and commit them."""

from collections.abc import Iterator
from functools import partial

from raftproof.judging.adapter.duties.definition import Due, Turn, duty
from raftproof.judging.adapter.duties.run_history import FROM_LEADER
from raftproof.oracle import trace_format as msg

STUCK_ROUNDS = 4
"""How many heartbeat rounds without message loss a leader gets to make progress with a lagging follower."""

# Followers


@duty(
    "other",
    msg.AppendEntries,
    msg.Heartbeat,
    neglect="does not follow and answer server {peer}, the leader of term {0}",
    source="Figure 2",
    step_lemmas=("follows_its_leader",),
)
def follow_the_leader(turn: Turn) -> Iterator[Due]:
    """A member that hears the leader of its term, or of a newer one, becomes its follower and answers."""
    are_members = turn.before.is_member(turn.server) and turn.before.is_member(turn.message.sender)
    if turn.message.term >= turn.before.term and are_members:
        is_following = turn.after.role == "follower" and turn.sends_to(turn.sender)
        yield Due(is_following, turn.sender, values=(turn.message.term,))


@duty(
    "other",
    msg.AppendEntries,
    msg.Heartbeat,
    neglect="does not follow and answer its leader, server {peer}, of whose addition it has not heard",
    source="thesis 4.1",
    step_lemmas=("follows_its_leader",),
)
def follow_an_unknown_leader(turn: Turn) -> Iterator[Due]:
    """A server follows and answers a leader even if that leader's addition is not in the server's log yet."""
    if turn.message.term >= turn.before.term and turn.before.is_unknown(turn.message.sender):
        yield Due(turn.after.role == "follower" and turn.sends_to(turn.sender), turn.sender)


@duty(
    "other",
    msg.AppendEntries,
    neglect="acknowledges only index {0}, although it has stored the entries of server {peer} up to index {1}",
    source="Figure 2",
    step_lemmas=("responses_answer_entries",),
)
def acknowledge_all_entries(turn: Turn) -> Iterator[Due]:
    """A follower that accepts entries acknowledges all of them."""
    request = turn.message
    assert isinstance(request, msg.AppendEntries)
    responses = [response for response in turn.sends if isinstance(response, msg.AppendEntriesResponse)]
    end = request.prev_index + len(request.entries)
    is_stored = request.entries and turn.after.log_position == (request.entries[-1].term, end)
    # A follower may answer a request that begins among its committed entries with just its commit index.
    is_new = request.term == turn.after.term and request.prev_index >= turn.before.state.commit
    if is_stored and is_new and responses and responses[-1].success:
        yield Due(responses[-1].index >= end, turn.sender, values=(responses[-1].index, end))


# Leaders


@duty(
    "other",
    neglect="becomes leader without telling server {peer}",
    source="Figure 2",
)
def announce_the_election(turn: Turn) -> Iterator[Due]:
    """A new leader sends a message to every member at once."""
    if turn.is_elected:
        yield from (Due(peer in turn.replicates_to, peer) for peer in turn.others if turn.after.is_member(peer))


@duty(
    "other",
    neglect="becomes leader without appending an entry of its term",
    source="section 8",
)
def begin_with_a_no_op(turn: Turn) -> Iterator[Due]:
    """A new leader appends an entry at once, because that commits the entries of earlier terms."""
    if turn.is_elected:
        yield Due(turn.appends)


@duty(
    "leader",
    neglect="sends server {peer} a request with prevLogIndex {0}, although that server has rejected prevLogIndex {1}",
    source="Figure 2",
    step_lemmas=("rejections_back_off", "keeps_backing_off", "heartbeats_probe"),
)
def back_off(turn: Turn) -> Iterator[Due]:
    """When a follower has rejected the latest entries, the leader continues with earlier ones, or with a snapshot."""
    for peer, link in turn.leadership.links.items():
        rejected = link.rejected_after(turn) if peer in turn.replicates_to and not link.has_snapshot else None
        if rejected and rejected > max(link.confirmed, turn.leadership.match_index(turn.after, peer)):
            requests = [sent for sent in turn.sends if sent.to == peer and isinstance(sent, msg.AppendEntries)]
            for request in requests[:1]:
                is_met_late = partial(leaves_rejected_index, peer, rejected)
                values = (request.prev_index, rejected)
                yield Due(request.prev_index < rejected, peer, is_met_when_read=is_met_late, values=values)


def leaves_rejected_index(peer: str, rejected: int, turn: Turn) -> bool:
    """Return whether a leader now sends `peer` entries from before the `rejected` index, or no longer needs to."""
    if not turn.stays_leader or peer not in turn.leadership.links or turn.leadership.links[peer].confirmed >= rejected:
        return True
    return any(sent.to == peer and getattr(sent, "prev_index", rejected) < rejected for sent in turn.sends)


@duty(
    "leader",
    "heartbeat",
    "tick",
    neglect=f"brings server {{peer}} no further in {STUCK_ROUNDS} heartbeat rounds in which no message is lost",
    source="Figure 2",
    step_lemmas=("heartbeats_send_entries", "acknowledgements_end_probes", "stays_aligned", "accepts_entries"),
)
def replicate_in_time(turn: Turn) -> Iterator[Due]:
    """As long as no message is lost, a member whose log or commit index is behind keeps catching up."""
    for peer, link in turn.leadership.links.items():
        if link.progress is not None and turn.begins_round_for(peer) and link.was_lossless(turn, peer):
            has_moved = link.progress_of(turn, peer) != link.progress
            if has_moved or link.stuck_rounds + 1 == STUCK_ROUNDS:
                yield Due(has_moved, peer)


@duty(
    "leader",
    "heartbeat",
    "tick",
    neglect="leaves its commit index at {0}, although a quorum has acknowledged entry {1}, which is of its own term",
    source="Figure 2",
    step_lemmas=("commits_in_time", "tracks_match_index"),
)
def commit_in_time(turn: Turn) -> Iterator[Due]:
    """A leader commits an entry of its term that a quorum has acknowledged, at the latest at its next heartbeat."""
    leader, leadership = turn.before, turn.leadership
    if turn.is_heartbeat and turn.stays_leader and len(leader.configurations) == 1 and leader.is_voter(turn.server):
        matches = {peer: leadership.match_index(leader, peer) for peer in leadership.links}
        matches[turn.server] = leader.state.last
        for index in sorted(set(matches.values()), reverse=True):
            if index > leadership.inherited and leader.is_quorum([peer for peer in matches if matches[peer] >= index]):
                is_met_late = partial(commits_or_steps_down, index)
                values = (turn.after.state.commit, index)
                yield Due(turn.after.state.commit >= index, is_met_when_read=is_met_late, values=values)
                return


def commits_or_steps_down(index: int, turn: Turn) -> bool:
    return turn.after.state.commit >= index or not turn.stays_leader


def tells_waiting_members(turn: Turn) -> Iterator[Due]:
    """Check that the leader immediately sends a message to each member that is up to date.

    A member is up to date if it has acknowledged the leader's whole log, and no request to it is in flight.
    """
    if turn.stays_leader and turn.is_steady_voter(turn.server):
        for peer, link in turn.leadership.links.items():
            if link.is_up_to_date(turn) and turn.after.is_member(peer):
                yield Due(turn.sends_to(peer, FROM_LEADER), peer)


@duty(
    "leader",
    "propose",
    neglect="does not send a new entry to server {peer}, which has all earlier ones",
    source="section 5.3",
)
def send_entries_at_once(turn: Turn) -> Iterator[Due]:
    """A leader sends a new entry to the members that are up to date, without waiting for a heartbeat."""
    if turn.appends:
        yield from tells_waiting_members(turn)


@duty(
    "leader",
    msg.AppendEntriesResponse,
    neglect="does not tell server {peer} its new commit index",
    source="thesis 10.2",
)
def send_commits_at_once(turn: Turn) -> Iterator[Due]:
    """A leader sends a new commit index to the members that are up to date, without waiting for a heartbeat."""
    if turn.after.state.commit > turn.before.state.commit:
        yield from tells_waiting_members(turn)


@duty(
    "leader",
    msg.AppendEntriesResponse,
    neglect="does not tell server {peer} that a membership change is committed",
    source="thesis 4.1",
)
def send_committed_changes_at_once(turn: Turn) -> Iterator[Due]:
    """A leader that commits a membership change tells the up-to-date members, without waiting for a heartbeat."""
    if turn.after.has_change_in(turn.before.state.commit, turn.after.state.commit):
        yield from tells_waiting_members(turn)
