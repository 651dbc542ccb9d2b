"""Handles the snapshots that an application creates, whose contents an etcd trace does not show."""

from msgspec.structs import replace

from raftproof.common.wording import counted
from raftproof.judging.trace.etcd.events import EtcdEvent, EtcdMessage
from raftproof.oracle.actions import Append, StepViolation
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer

INITIAL_TERM = 1
"""A placeholder for the term of the initial snapshot, which the trace reveals only in later messages.

The real term affects no guard, because every non-empty log begins with this snapshot.
"""


class ApplicationSnapshots:
    """Works out which log entries each snapshot covers. `initial` is the snapshot that the cluster started from."""

    def __init__(self) -> None:
        self.initial = SpecLog()
        self._initial_term: int | None = None
        self._senders: dict[int, SpecServer] = {}
        """For each term in which a snapshot was sent, the latest state of that term's leader."""

    def first_log(self, event: EtcdEvent, committed: SpecLog, *, is_cluster_new: bool) -> SpecLog:
        """Return the log of a server that first starts from a snapshot.

        Raises InconclusiveError if the trace does not reveal which entries the server starts with.
        """
        if event.state.commit == event.log:  # InitState has the index of the snapshot as its commit index
            if is_cluster_new and not self.initial.last:
                self.initial = SpecLog(0, event.log, (1,), (INITIAL_TERM,))
            if event.log == self.initial.last:
                return self.initial
            if self.initial.last < event.log <= committed.last:
                return committed.cut(event.log)
        raise InconclusiveError(
            f"server {event.nid} starts with a log of {counted(event.log, 'entry', 'entries')} of unknown terms"
        )

    def normalize(self, event: EtcdEvent) -> EtcdEvent:
        """Return `event` with the term of the cluster's initial snapshot replaced by `INITIAL_TERM`.

        The trace does not show that term at the start, so our copies of the logs use a placeholder. Later messages
        carry the real term, and must be rewritten to match. Raises StepViolation if two of them disagree about it.
        """
        message = event.msg
        if not (message and 0 < message.index == self.initial.last and message.type in ("MsgVote", "MsgApp")):
            return event
        if self._initial_term not in (None, message.log_term):
            reason = f"the initial snapshot has term {message.log_term}, but had term {self._initial_term} before"
            raise StepViolation("Bootstrap", reason)
        self._initial_term = message.log_term
        return replace(event, msg=replace(message, log_term=INITIAL_TERM))

    def note_leader(self, event: EtcdEvent, leader: SpecServer) -> None:
        if leader.current_term in self._senders or (event.msg and event.msg.type == "MsgSnap"):
            self._senders[leader.current_term] = leader

    def received(self, message: EtcdMessage) -> Append:
        """Return the log entries that a received snapshot covers.

        Raises StepViolation unless the leader has committed them.
        """
        leader = self._senders[message.term]
        index = message.entries
        if not self.initial.last <= index <= leader.commit_index:
            reason = f"the leader has no snapshot at {index}: it has committed up to {leader.commit_index}"
            raise StepViolation("AppendEntries", reason)
        return Append(message.term, message.source, 0, leader.log.cut(index), index)


def without_snapshot(message: EtcdMessage) -> EtcdMessage:
    """Return `message` without its snapshot index, so that sent and received messages can be compared.

    The application may send a different snapshot than the one that the library asked for.
    """
    return replace(message, entries=0) if message.type == "MsgSnap" else message
