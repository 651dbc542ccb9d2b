"""Filter out messages that no correct server could send at this point. The core itself rejects malformed messages.

`raftproof prove liveness` interprets `MessageFilter.admit`, and proves that it admits the messages of correct servers.
"""

import time

from raftimpl.core import types as core
from raftimpl.core.checks import number_faults
from raftimpl.node.driver.pending_requests import PendingReads
from raftimpl.node.errors import DiskError
from raftimpl.node.records import ReplicaReport, decode_member_change, decode_voters_change
from raftimpl.node.replica import NO_BATCH, BatchNumber, Replica

MAX_PENDING_READS = 100
"""Pending ReadIndex requests of one server at the leader. A server repeats a request only if the response is late."""


MAX_NUMBER_IN_1970 = 2**50
NANOSECONDS_PER_NUMBER = 1_000

MAX_NUMBER_AHEAD = 1_000
"""A number may exceed this server's own by this much, even if the clock is wrong."""


def max_number(state: core.ServerState, nanoseconds_since_1970: int) -> int:
    """Return the greatest term or index that a correct server can have reached by now.

    Each election uses one term, each entry one index, so the limit grows faster than any cluster needs. A faulty server
    can neither exhaust the 64 bits, nor raise the numbers so far that servers which were offline refuse them. A limit
    relative to this server's term would allow both. Clocks matter only after a server has sent a false number.
    """
    by_now = MAX_NUMBER_IN_1970 + max(0, nanoseconds_since_1970) // NANOSECONDS_PER_NUMBER
    return max(by_now, state.current_term + MAX_NUMBER_AHEAD, state.log.last_index + MAX_NUMBER_AHEAD)


def require_plausible(state: core.ServerState, input: core.Receive, clock: int) -> None:
    """Raise MalformedInputError if no correct server can have sent the message; `clock` is its sender's."""
    message = input.message
    greatest = max_number(state, time.time_ns())
    for fault in number_faults(message, greatest):
        raise core.MalformedInputError(f"{type(message).__name__}: {fault}")
    if not 0 <= clock <= greatest:
        raise core.MalformedInputError(f"the logical clock {clock} is not from 0 to {greatest}")
    if isinstance(message, core.AppendEntriesResponse):
        is_counted = state.role is core.Role.LEADER and message.term == state.current_term
        if is_counted and message.read_round > state.read_round:
            raise core.MalformedInputError(
                f"a response to round {message.read_round}; the latest is {state.read_round}"
            )


class MessageFilter:
    """Drops redundant messages before they reach the core. `reads` holds this server's own pending reads."""

    def __init__(self, reads: PendingReads) -> None:
        self._reads = reads
        self._term = 0
        self._appended: dict[int, BatchNumber] = {}  # by sender, the last batch appended as the leader of `_term`

    def admit(self, state: core.ServerState, input: core.Receive, clock: int, replica: Replica) -> bool:
        """Return whether the caller must pass a message to the core now. Raises MalformedInputError if it is invalid.

        Messages about reads may be superfluous: a server could fill another one's memory by repeating them.
        """
        require_plausible(state, input, clock)
        match input.message:
            case core.ForwardedRequest(change=None, command=content):
                return self._admit_batch(state, input.sender, content or b"", replica)
            case core.ForwardedRequest(change=change, command=content) if change is not None:
                require_valid_change(change, content or b"")
                return True
            case core.ReadIndexRequest():
                return sum(read.origin == input.sender for read in state.pending_reads) < MAX_PENDING_READS
            case core.ReadIndexResponse(request_id=request_id):
                is_known = any(read.request_id == request_id for read in state.confirmed_reads)
                return self._reads.has_sent(request_id) and not is_known
            case _:
                return True

    def _admit_batch(self, state: core.ServerState, sender: int, content: bytes, replica: Replica) -> bool:
        """Return whether a forwarded batch can have an effect.

        A follower repeats its batches until it sees them committed. If it lags or commits are slow, these copies alone
        could make the log grow faster than the leader replicates it.
        """
        batch = replica.decode_batch(content)  # a newer sender may know more commands than this server
        if batch.origin != sender:
            raise core.MalformedInputError(f"a forwarded request in the name of server {batch.origin}")
        number = (batch.incarnation, batch.sequence)
        if sender in replica.sessions and number <= replica.sessions[sender]:
            return False
        if state.role is not core.Role.LEADER:
            return True  # the core appends nothing, but may learn a newer term
        if self._term != state.current_term:  # another leader may have overwritten the entries of an earlier term
            self._term = state.current_term
            self._appended.clear()
        last_incarnation, last_sequence = self._appended.get(sender, NO_BATCH)
        # A greater incarnation must not block a smaller one, because the replica may ignore the greater as invalid.
        if batch.incarnation == last_incarnation and batch.sequence <= last_sequence:
            return False
        self._appended[sender] = number
        return True


def require_valid_change(change: core.Change | core.JointChange, content: bytes) -> None:
    """Raise MalformedInputError unless a forwarded membership change may be appended with this content."""
    if isinstance(change, core.JointChange):
        decode_voters_change(content)
    elif (member := decode_member_change(content).member.number) != change.server:
        raise core.MalformedInputError(f"a change of server {change.server} with the data of {member}")


def adds_writes(state: core.ServerState, message: core.Message) -> bool:
    """Return whether a message extends the log beyond the leader's first entry, which reads need to be committed."""
    return (
        isinstance(message, core.AppendEntries)
        and message.prev_log_index <= state.log.last_index < message.prev_log_index + len(message.entries)
        and message.term == state.log.last_term
    )


def is_stale_transfer(input: core.Input, log: core.Log, first: core.Configuration) -> bool:
    """Return whether a transfer's target no longer votes. The proof assumes that the core gets no such input."""
    return isinstance(input, core.TransferLeadership) and (
        input.target not in (log.configuration_at(log.last_index) or first).voters
    )


def require_no_lost_entries(state: core.ServerState, sender: int, report: ReplicaReport) -> None:
    """Raise DiskError if this server lacks entries that it has acknowledged to its current leader.

    Within a term, a follower never deletes such entries, so the age of the report does not matter.
    """
    is_from_leader = (sender, report.term) == (state.leader_id, state.current_term)
    if is_from_leader and report.acknowledged_index > state.log.last_index:
        raise DiskError(
            f"this server has acknowledged entry {report.acknowledged_index}, but its log ends at"
            f" {state.log.last_index}: its data directory is an old copy, or its disk has lost fsynced data. Replace"
            " this member (`remove_member`, `add_member`, `join=True`)"
        )
