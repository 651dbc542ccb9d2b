"""The driver's checks of incoming messages and other inputs, before they reach the core.

`MessageFilter` applies the proved filter, `raftimpl.message_filter`. Only for forwarded requests does it add checks of
its own, because it must decode their commands.
"""

import time

from raftimpl.core import types as core
from raftimpl.message_filter import ReadIds, admit_message
from raftserver.node.errors import DiskError
from raftserver.node.records import ReplicaReport, decode_member_change, decode_voters_change
from raftserver.node.replica import NO_BATCH, BatchNumber, Replica


class MessageFilter:
    """Drops redundant messages before they reach the core. `reads` holds this server's own pending reads."""

    def __init__(self, reads: ReadIds) -> None:
        self._reads = reads
        self._term = 0
        self._appended: dict[int, BatchNumber] = {}  # by sender, the last batch appended as the leader of `_term`

    def admit(self, state: core.ServerState, input: core.Receive, clock: int, replica: Replica) -> bool:
        """Return whether a message must reach the core now. Raises MalformedInputError if it is invalid."""
        is_admitted = admit_message(state, input, clock, time.time_ns(), self._reads)
        message = input.message
        if not (is_admitted and isinstance(message, core.ForwardedRequest)):
            return is_admitted
        if message.change is None:
            return self._admit_batch(state, input.sender, message.command or b"", replica)
        require_valid_change(message.change, message.command or b"")
        return True

    def _admit_batch(self, state: core.ServerState, sender: int, content: bytes, replica: Replica) -> bool:
        """Return whether a forwarded batch can have an effect.

        A follower repeats its batches until it sees them committed. If it lags or commits are slow, these copies alone
        could make the log grow faster than the leader replicates it.
        """
        batch = replica.decode_batch(content)  # a newer sender may know more commands than this server
        if batch.origin != sender:
            raise core.MalformedInputError(f"a forwarded request falsely claims to be from server {batch.origin}")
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
        raise core.MalformedInputError(f"a change of server {change.server} carries the record of server {member}")


def adds_writes(state: core.ServerState, message: core.Message) -> bool:
    """Return whether a message appends entries after a leader's first one. That one is exempt, since reads need it."""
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
