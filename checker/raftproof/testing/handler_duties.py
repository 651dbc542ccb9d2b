"""What Figure 2 of the Raft paper requires of a single step. The specification says only what a step may do.

The judge's duties (`raftproof.judging.adapter.duties`) watch a whole run, in which a library may postpone its work, and
they cannot see nextIndex. These duties need only one step, because a handler returns all the effects of its message. A
duty that exists in both places has the same name in both.

Each function returns whether a step meets its duty. It returns True if the duty does not apply to the step.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from raftproof.oracle import trace_format as msg
from raftproof.testing.records import Figure2Message, State


class HandledMessage(NamedTuple):
    """One step of a handler: a server has received `message` in the state `before`."""

    before: State
    message: Figure2Message
    after: State
    sent: Sequence[msg.Message]

    @property
    def is_current(self) -> bool:
        """Whether the message's term equals the server's term before the step."""
        return self.message.term == self.before.term

    @property
    def answers(self) -> list[msg.Message]:
        """The messages that the server has sent to the sender of `message`."""
        return [message for message in self.sent if message.to == self.message.sender]

    def has_role(self, role: str) -> bool:
        """Return whether the server has a role both before and after the step."""
        return self.before.role == self.after.role == role


def is_quorum(count: int, state: State) -> bool:
    return 2 * count > len(state.servers)


# All servers


def adopt_a_newer_term(step: HandledMessage) -> bool:
    """A server adopts the term of a message that is newer than its own."""
    # A leader may ignore a candidate, because it knows that there is a leader (section 6 of the paper).
    may_ignore = step.before.role == "leader" and isinstance(step.message, msg.RequestVote)
    return step.after.term >= step.message.term or may_ignore


def campaign_for_a_reason(step: HandledMessage) -> bool:
    """A server begins an election only at its election timeout, and never because of a message."""
    return step.after.term <= max(step.before.term, step.message.term)


# Followers


def grant_a_free_vote(step: HandledMessage) -> bool:
    """A server that has not voted for another candidate in the term grants its vote if the log is up to date."""
    voter, request = step.before, step.message
    if not isinstance(request, msg.RequestVote) or request.term < voter.term or request.term > step.after.term:
        return True
    is_free = request.term > voter.term or voter.vote in (None, request.sender)
    is_up_to_date = (request.last_term, request.last_index) >= (voter.term_at(len(voter.log)), len(voter.log))
    is_granted = any(isinstance(answer, msg.RequestVoteResponse) and answer.granted for answer in step.answers)
    return is_granted or not (is_free and is_up_to_date)


def follow_the_leader(step: HandledMessage) -> bool:
    """A server that hears the leader of its term, or of a newer one, becomes its follower and answers."""
    if not isinstance(step.message, msg.AppendEntries) or step.message.term < step.before.term:
        return True
    has_answered = any(isinstance(answer, msg.AppendEntriesResponse) for answer in step.answers)
    return step.after.role == "follower" and has_answered


def acknowledge_all_entries(step: HandledMessage) -> bool:
    """A follower that accepts entries acknowledges all of them, with the index prev_index + len(entries)."""
    request = step.message
    if not isinstance(request, msg.AppendEntries):
        return True
    needed = request.prev_index + len(request.entries)
    if request.prev_index < step.before.commit:  # like etcd, a follower may then answer with just its commit index
        needed = min(needed, step.before.commit)
    responses = [answer for answer in step.answers if isinstance(answer, msg.AppendEntriesResponse)]
    return all(response.index >= needed for response in responses if response.success)


# Candidates


def keep_campaigning(step: HandledMessage) -> bool:
    """A campaign goes on until it is decided, or a leader or a newer term appears."""
    if step.before.role != "candidate" or step.after.role != "follower" or step.message.term > step.before.term:
        return True
    is_refusal = isinstance(step.message, msg.RequestVoteResponse) and not step.message.granted
    is_lost = is_refusal and not is_quorum(len(step.before.peers), step.before)
    return step.is_current and (isinstance(step.message, msg.AppendEntries) or is_lost)


def votes_after(step: HandledMessage) -> set[str]:
    is_vote = isinstance(step.message, msg.RequestVoteResponse) and step.message.granted and step.is_current
    return {*step.before.votes, *([step.message.sender] if is_vote else [])}


def count_votes(step: HandledMessage) -> bool:
    """A candidate keeps the votes that it has, and adds each new one to `votes`."""
    is_same_campaign = step.has_role("candidate") and step.after.term == step.before.term
    return not is_same_campaign or votes_after(step) <= set(step.after.votes)


def win_with_a_quorum(step: HandledMessage) -> bool:
    """With the votes of a quorum, a candidate becomes leader."""
    has_won = step.before.role == "candidate" and is_quorum(len(votes_after(step)), step.before)
    return step.after.role == "leader" or not (has_won and step.is_current)


# Leaders


def keep_leading(step: HandledMessage) -> bool:
    """A leader stays in office, unless it learns of a newer term."""
    return step.before.role != "leader" or step.after.role == "leader" or step.message.term > step.before.term


def keep_next_index_within_the_log(step: HandledMessage) -> bool:
    """For each peer, a leader's `next` is at least 1, and at most the index after its last entry."""
    leader = step.after
    return leader.role != "leader" or all(1 <= leader.next.get(peer, 0) <= len(leader.log) + 1 for peer in leader.peers)


def response_to_leader(step: HandledMessage) -> msg.AppendEntriesResponse | None:
    """Return the step's message if it is an AppendEntries response for a leader's current term, and otherwise None."""
    is_due = step.has_role("leader") and step.is_current
    return step.message if is_due and isinstance(step.message, msg.AppendEntriesResponse) else None


def record_an_acknowledgement(step: HandledMessage) -> bool:
    """When a follower acknowledges new entries, the leader raises `match` to their end, and `next` beyond it."""
    response = response_to_leader(step)
    if response is None or not response.success or response.index <= step.before.match[response.sender]:
        return True
    return step.after.match.get(response.sender, 0) >= response.index < step.after.next.get(response.sender, 0)


def commit_in_time(step: HandledMessage) -> bool:
    """A leader commits the last entry of its term that a quorum has acknowledged. Its own log counts."""
    response, leader = response_to_leader(step), step.before
    if response is None or not response.success or response.index <= leader.match[response.sender]:
        return True
    matches = {**leader.match, response.sender: response.index, leader.name: len(leader.log)}.values()
    replicated = max(index for index in matches if is_quorum(sum(other >= index for other in matches), leader))
    return step.after.commit >= replicated or leader.term_at(replicated) != leader.term


def back_off(step: HandledMessage) -> bool:
    """When a follower rejects entries, the leader lowers `next`, or sends earlier entries at once."""
    response = response_to_leader(step)
    if response is None or response.success:
        return True
    follower = response.sender
    rejected = step.before.next[follower]
    if rejected <= step.before.match[follower] + 1:  # the rejection is late: the follower has accepted entries since
        return True
    retries = [answer.prev_index + 1 for answer in step.answers if isinstance(answer, msg.AppendEntries)]
    return min([step.after.next.get(follower, 0), *retries]) < rejected


STEP_DUTIES: dict[str, Callable[[HandledMessage], bool]] = {
    duty.__name__.replace("_", "-"): duty
    for duty in (
        adopt_a_newer_term,
        campaign_for_a_reason,
        grant_a_free_vote,
        follow_the_leader,
        acknowledge_all_entries,
        keep_campaigning,
        count_votes,
        win_with_a_quorum,
        keep_leading,
        keep_next_index_within_the_log,
        record_an_acknowledgement,
        commit_in_time,
        back_off,
    )
}
