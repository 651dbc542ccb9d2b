"""Check what clients see in a cluster whose design waives a safety property, such as Election Safety.

The other monitors identify an entry by its index and term, and build on each other's results. Once a waived property
is false, neither is sound any more. This monitor compares whole entries instead, and assumes no property. In return,
its memory grows with the logs.
"""

from collections import defaultdict
from collections.abc import Iterable

from raftproof.judging.monitors.acknowledged_writes import contains_value
from raftproof.judging.monitors.cluster_state import ClusterState
from raftproof.oracle import trace_format as msg
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.guards import ANSWER_WRITE, UNCOMMITTED_WRITE
from raftspec import properties


class ClientView:
    """Checks that servers agree on the committed commands, keep acknowledged writes, and answer no stale read."""

    def __init__(self, cluster: ClusterState) -> None:
        self._deviations = cluster.deviations
        self._logs = defaultdict[str, dict[int, msg.TracedEntry]](dict)
        self._commits: dict[str, int] = {}
        self._committed: dict[int, msg.TracedEntry] = {}
        self._applied: dict[int, msg.TracedEntry] = {}
        self._acknowledged: dict[str, set[int]] = {}
        """For each acknowledged write that is not committed yet, the indexes at which it may still be."""
        self._latest = 0
        """The last index that a client may have seen, which every later read must include."""
        self._reads: dict[tuple[str, str], int] = {}

    def check(self, step: msg.TraceStep) -> None:
        """Raise StepViolation if a step shows clients something wrong. Call this for every step from the start."""
        if step.read is not None:
            self._reads[step.server, step.read] = self._latest
        self._note_log(step)
        if step.applied is not None:
            self._note_applied(step.applied)
        for value in filter(None, step.acknowledged):
            self._note_acknowledged(value)
        self._check_losses()
        for answer in step.answers:
            if answer.applied < (needed := self._reads.pop((step.server, answer.read), 0)):
                reason = f"read {answer.read} is answered after entry {answer.applied}, but began after entry {needed}"
                raise StepViolation(properties.LINEARIZABLE_READS.name, reason)

    def _note_log(self, step: msg.TraceStep) -> None:
        log, commit = self._logs[step.server], step.state.last_committed
        checked = self._commits.get(step.server, 0)
        if step.log is not None:
            for index in range(step.log.keep + 1, max(log, default=0) + 1):
                log.pop(index, None)
            log.update(enumerate(step.log.entries, step.log.keep + 1))
            checked = min(checked, step.log.keep)
        elif type(step.message) is msg.InstallSnapshot and commit > checked:
            # A step need not report the entries of a snapshot, so the log is unknown unless it had the last of them.
            has_last_entry = commit in log and log[commit].term == step.message.index_term
            log = self._logs[step.server] = log if has_last_entry else {}
        self._commits[step.server] = commit
        self._note_committed((index, log[index]) for index in range(checked + 1, commit + 1) if index in log)

    def _note_committed(self, entries: Iterable[tuple[int, msg.TracedEntry]]) -> None:
        for index, entry in entries:
            known = self._committed.setdefault(index, entry)
            has_other_data = None not in (entry.data, known.data) and entry.data != known.data  # a witness has no data
            if has_other_data or msg.term_and_change(entry) != msg.term_and_change(known):
                reason = f"entry {index} is {entry_text(entry)}, but {entry_text(known)} was committed or applied there"
                raise StepViolation(properties.STATE_MACHINE_SAFETY.name, reason)
            if entry.data is not None:
                self._committed[index] = entry

    def _note_applied(self, applied: msg.LogChange) -> None:
        for index, entry in enumerate(applied.entries, applied.keep + 1):
            if entry != (known := self._applied.setdefault(index, entry)):
                reason = f"it applies {entry_text(entry)} as entry {index}, but {entry_text(known)} was applied there"
                raise StepViolation(properties.STATE_MACHINE_SAFETY.name, reason)
        self._note_committed(enumerate(applied.entries, applied.keep + 1))
        self._latest = max(self._latest, applied.keep + len(applied.entries))

    def _note_acknowledged(self, value: str) -> None:
        logs = (self._committed, *self._logs.values())
        if indexes := {index for log in logs for index, entry in log.items() if contains_value(entry.data, value)}:
            self._acknowledged.setdefault(value, indexes)
            self._latest = max(self._latest, min(indexes))
        elif any(entry.data for log in logs for entry in log.values()):  # a trace need not record any data
            reason = f"it tells a client that write {value} is committed, but no entry's data contains that value"
            self._deviations.note(StepViolation(ANSWER_WRITE, reason, UNCOMMITTED_WRITE))

    def _check_losses(self) -> None:
        for value, indexes in list(self._acknowledged.items()):
            decided = indexes & self._committed.keys()
            if any(contains_value(self._committed[index].data, value) for index in decided):
                del self._acknowledged[value]
            elif decided == indexes:
                entry = entry_text(self._committed[min(indexes)])
                reason = f"write {value} was acknowledged, but {entry} is committed as entry {min(indexes)}"
                raise StepViolation(properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name, reason)


def entry_text(entry: msg.TracedEntry) -> str:
    content = f"the members {entry.configuration}" if entry.configuration else repr(entry.data or "")
    return f"{content if entry.data or entry.configuration else 'a no-op'} of term {entry.term}"
