"""Check Linearizable Reads: an answer includes every entry that was applied or acknowledged when its read began."""

from collections import OrderedDict
from typing import NamedTuple

from raftproof.judging.monitors.cluster_state import ClusterState
from raftproof.judging.monitors.network import MAX_REMEMBERED
from raftproof.judging.monitors.properties import violation
from raftproof.oracle.errors import InconclusiveError, MalformedStepError
from raftproof.oracle.safety import violates_linearizable_reads
from raftproof.oracle.server_state import SpecServer
from raftproof.oracle.trace_format import TraceStep
from raftspec import properties


class NeededEntry(NamedTuple):
    """The last entry that the answer to a read must include, and what had happened to it before the read began."""

    at: int
    because: str = "applied"


class LinearizableReads:
    """Checks that no read returns stale data. The steps of all servers must be given in real-time order."""

    def __init__(self, cluster: ClusterState) -> None:
        self._cluster = cluster
        self._most_applied = 0
        self._needed = OrderedDict[tuple[str, str], NeededEntry]()
        """For each server and pending read, the log entry that the answer must include in order to be linearizable."""
        self._has_forgotten = False

    def check(self, before: SpecServer, step: TraceStep, after: SpecServer) -> None:
        if step.read is not None:
            self._begin_read(step.server, step.read)
        if step.applied is not None:
            self._most_applied = max(self._most_applied, self._cluster.properties.applied_by(step.server))
        if step.answers:
            self._check_answers(step)

    def _begin_read(self, server: str, read: str) -> None:
        acknowledged = self._cluster.client_writes.last_index
        if acknowledged > self._most_applied:
            self._needed[server, read] = NeededEntry(acknowledged, "acknowledged to a client")
        else:
            self._needed[server, read] = NeededEntry(self._most_applied)
        if len(self._needed) > MAX_REMEMBERED:
            self._needed.popitem(last=False)
            self._has_forgotten = True

    def _check_answers(self, step: TraceStep) -> None:
        # A server may relay an answer from another server's state machine, whose steps may be missing.
        missing = self._cluster.missing
        is_unknown = any(answer.applied > self._most_applied for answer in step.answers)
        if relays := missing.relays_to(step.server) if is_unknown else None:
            missing.excuse(self._cluster.current.where, relays)
        for answer in step.answers:
            if answer.applied > self._most_applied and not relays:
                raise MalformedStepError(
                    f'a read returns the entries up to {answer.applied}, but the field "applied" has reported only '
                    f"{self._most_applied} on any server"
                )
            needed = self._needed.get((step.server, answer.read))
            if needed is None and self._has_forgotten:
                raise InconclusiveError(
                    f"read {answer.read} is unknown, or older than the last {MAX_REMEMBERED:,} reads"
                )
            if needed is None:
                raise self._unrequested_answer(step.server, answer.read)
            if violates_linearizable_reads(answer.applied, needed.at):
                reason = (
                    f"read {answer.read} is answered after entry {answer.applied}, "
                    f"but entry {needed.at} was {needed.because} before it began"
                )
                raise violation(properties.LINEARIZABLE_READS, reason)
            self._most_applied = max(self._most_applied, answer.applied)
            self._needed[step.server, answer.read] = NeededEntry(0)  # the client ignores further answers

    def _unrequested_answer(self, server: str, read: str) -> Exception:
        """Return the error to raise when `server` answers a read that no client sent to it.

        If a client sent that read to another server, the library has answered it in the wrong place, which is a
        violation. If no client sent it at all, the trace is malformed.
        """
        origin = next((origin for origin, name in self._needed if name == read), None)
        if origin is None:
            return MalformedStepError(f"{server} answers the read {read!r}, which it has not received")
        reason = f"read {read} is answered at server {server}, but its client asked server {origin}"
        return violation(properties.LINEARIZABLE_READS, reason)
