"""Check Linearizable Reads: a response must include every entry that any server had applied when the read began."""

from collections import OrderedDict

from raftproof.judging.trace.network import MAX_REMEMBERED
from raftproof.judging.trace.properties import violation
from raftproof.oracle.errors import InconclusiveError, MalformedStepError
from raftproof.oracle.trace_format import TraceStep
from raftspec import properties


class LinearizableReads:
    """Checks that no read returns stale data. The steps of all servers must be given in real-time order."""

    def __init__(self) -> None:
        self._most_applied = 0
        self._needed = OrderedDict[tuple[str, str], int]()
        """For each server and read name, the number of applied entries that the answer must reflect."""
        self._has_forgotten = False

    def check(self, step: TraceStep, applied: int) -> None:
        """Raise StepViolation if `step` answers a read with stale data.

        `applied` is the number of entries that the step's server has applied.
        """
        if step.read is not None:
            self._needed[step.server, step.read] = self._most_applied
            if len(self._needed) > MAX_REMEMBERED:
                self._needed.popitem(last=False)
                self._has_forgotten = True
        self._most_applied = max(self._most_applied, applied)
        for answer in step.answers:
            # A server may relay an answer from another server's state machine.
            if answer.applied > self._most_applied:
                raise MalformedStepError(
                    f'an answer has the entries up to {answer.applied}, but the field "applied" has reported only '
                    f"{self._most_applied} on any server"
                )
            needed = self._needed.get((step.server, answer.read))
            if needed is None and self._has_forgotten:
                raise InconclusiveError(f"read {answer.read} is not among the last {MAX_REMEMBERED:,}; it may be older")
            if needed is None:
                raise self._unrequested_answer(step.server, answer.read)
            if answer.applied < needed:
                reason = (
                    f"read {answer.read} is answered after entry {answer.applied}, "
                    f"but entry {needed} was applied before it began"
                )
                raise violation(properties.LINEARIZABLE_READS, reason)
            self._needed[step.server, answer.read] = 0  # the client ignores further answers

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
