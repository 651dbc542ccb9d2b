"""Match the events that etcd watches received with the writes in a history.

Most events match an acknowledged write with the same revision. The rest must come from timed-out writes or expired
leases. To check such an event, say "x = 1 at revision 7", the checker adds an artificial serializable read with that
result to the history. The linearizability search must then find a write that produced it. These artificial reads never
appear in reports.
"""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from itertools import count
from typing import Any

from raftproof.common.wording import counted
from raftproof.judging.history.events import ClientCall, ClientHistory, Operation
from raftproof.judging.history.models.etcd import Etcd
from raftproof.judging.history.models.etcd.facts import does_write
from raftproof.judging.history.models.etcd.leases import ExpiryCall, Leases
from raftproof.judging.history.models.etcd.messages import EXPIRE, FIRST_REVISION, LeasedPut
from raftproof.judging.history.models.etcd.record_spans import RecordSpans
from raftproof.judging.history.models.etcd.store import EtcdExecution
from raftproof.judging.history.values import ResultAtRevision, to_hashable
from raftproof.judging.history.watch_streams import PreviousValue, RecordedWatch, WatchDelivery, WatchEvent
from raftproof.judging.history.watches.guarantees import ChangeLog, StoreChange, WatchViolation, last_delivery
from raftproof.judging.judgement import OpenCondition

CHANGING_FUNCTIONS = ("put", "delete", "txn", "grant", "revoke", EXPIRE)


class WatchEvidence:
    """Works out which events a history's watches should have received, and which timed-out writes they observed.

    Attributes:
        recorded: The revisions that the history covers, up to the highest one in any response to an operation.
        expiries: The expiries of the leases of which a watch has seen a key disappear.
        implied_reads: Artificial reads that return what a watch event showed, each mapped to that event.
    """

    def __init__(self, history: ClientHistory, model: Etcd) -> None:
        self._history = history
        self._model = model
        self._answered = [
            (call, call.result.revision)
            for call in history.calls
            if isinstance(call.result, ResultAtRevision) and not call.is_stale
        ]
        self._acknowledged: dict[int, ClientCall] = {}
        self._last_writes: dict[str, int] = {}
        for call, revision in self._answered:
            for write in self._writes_of(call):
                self._acknowledged[revision] = call
                self._last_writes[write.key] = max(revision, self._last_writes.get(write.key, 0))
        last = max((revision for _, revision in self._answered), default=0)
        self.recorded = range(model.initial().revision + 1, last + 1)
        self._unacknowledged = self._find_unacknowledged()
        self.expiries = list(self._find_expiries())
        self.implied_reads = self._create_implied_reads()

    def _writes_of(self, call: ClientCall) -> list[Any]:
        if call.operation.function not in ("put", "delete", "txn"):
            return []
        request = self._model.messages.request(call.operation)
        response: Any = self._model.messages.response(call.operation, call.result)
        branch = request.success if response.succeeded else request.failure
        return [inner for inner, result in zip(branch, response.results, strict=True) if does_write(inner, result)]

    def _find_unacknowledged(self) -> dict[WatchEvent, WatchDelivery]:
        """Find the watch events whose revision matches no acknowledged write, for example because the write timed out.

        Several watches may receive the same event. The result maps each event to the first time that a watch received
        it.
        """
        first: dict[WatchEvent, WatchDelivery] = {}
        for watch in self._history.watches:
            for batch in watch.batches:
                for event in batch.events:
                    if event.revision not in self._acknowledged and (
                        event not in first or batch.position < first[event].batch.position
                    ):
                        first[event] = WatchDelivery(watch, batch, event)
        return first

    def _find_expiries(self) -> Iterator[ClientCall]:
        deletions = defaultdict(list)
        for event, delivery in self._unacknowledged.items():
            if event.value is None and event.revision in self.recorded:
                deletions[event.key].append(delivery)
        # A lease that a client revoked successfully had not expired, but its id may have had other leases.
        unrevoked = Leases(self._history, self._model.messages).lives if deletions else Counter()
        unrevoked.subtract(call.operation.value for call, _ in self._answered if call.operation.function == "revoke")
        numbers = count(len(self._history.calls))
        for call in self._history.calls if deletions else ():
            request = self._model.messages.request(call.operation)
            for put in (*request.success, *request.failure):
                if not isinstance(put, LeasedPut) or unrevoked[put.lease] <= 0:
                    continue
                if any(deletion.batch.position > call.invoked for deletion in deletions[put.key]):
                    unrevoked[put.lease] -= 1
                    yield ExpiryCall.after(call, put.lease, next(numbers))

    def _create_implied_reads(self) -> dict[ClientCall, WatchDelivery]:
        facts: dict[tuple[str, str | None, int], WatchDelivery] = {}
        for event, delivery in sorted(self._unacknowledged.items(), key=lambda item: item[1].batch.position):
            if event.revision in self.recorded:
                facts.setdefault((event.key, event.value, event.revision), delivery)
        reads = []
        first_number = len(self._history.calls) + len(self.expiries)
        for number, ((key, value, revision), (watch, batch, _)) in enumerate(facts.items(), first_number):
            record = value and to_hashable({"value": json.loads(value), "mod_revision": revision})
            get, result, at = Operation("get", key), ResultAtRevision(record, revision), batch.position
            reads.append(ClientCall(number, watch.client, get, result, at, at, watch.line, is_stale=True))
        for read, position in zip(reads, self._model.earliest_positions(reads, self._history.calls), strict=False):
            read.invoked = position
        return dict(zip(reads, facts.values(), strict=True))

    def calls_until(self, revision: int) -> list[ClientCall]:
        """Return the operations to linearize in order to check the watch events up to `revision`.

        These are the history's operations, possible lease expiries, and artificial reads. Each artificial read stands
        for a watch event, and forces the linearization to contain the change that the watch saw.
        """
        implied_reads = [call for call, delivery in self.implied_reads.items() if delivery.revision <= revision]
        return sorted([*self._history.calls, *self.expiries, *implied_reads], key=lambda call: call.invoked)

    def replay(self, order: Iterable[ClientCall]) -> ChangeLog:
        """Execute the operations in `order`, and return the changes that watches should then have received."""
        store = self._model.initial()
        changes: list[StoreChange] = []
        for call in order:
            if call.operation.function in CHANGING_FUNCTIONS and store.revision + 1 in self.recorded:
                execution = self._model.execute(store, call.operation)
                changes += changes_of(execution, call)
                store = execution.after(counts_revisions=True)
        unrecorded = (
            change for change in self._watched_changes().values() if change.event.revision not in self.recorded
        )
        return ChangeLog([*changes, *unrecorded])

    def certain_changes(self) -> ChangeLog:
        """Return the changes that the store certainly made, because a response or a watch shows them."""
        record_spans = self._model.record_spans(self.calls_until(0))
        changes = self._watched_changes()
        for revision in record_spans.written_at.keys() - self._acknowledged.keys():
            for key in sorted(record_spans.written_at[revision]):
                span = next(record_spans.spans_from(key, revision))
                if span.record and span.record.document:
                    event = known_event(record_spans, revision, key, span.record.document)
                    changes[revision, key] = StoreChange(event, span.calls[-1], is_ordered=False)
        for revision, call in self._acknowledged.items():
            for write in self._writes_of(call):
                event = known_event(record_spans, revision, write.key, getattr(write, "document", None))
                changes[revision, write.key] = StoreChange(event, call)
        return ChangeLog(changes.values())

    def _watched_changes(self) -> dict[tuple[int, str], StoreChange]:
        return {
            (event.revision, event.key): StoreChange(event, delivery, is_ordered=False)
            for event, delivery in reversed(self._unacknowledged.items())
            if event.revision > FIRST_REVISION
        }

    def check_real_time(self) -> WatchViolation | None:
        """Check that the revision does not go back after a watch response. Return the violation, or None.

        Once a watch has received revision 7, for example, no operation that begins later may find the store at revision
        6.
        """
        lowest = [float("inf")] * (self._history.events + 1)  # by position: the lowest revision that later calls found
        found_by = {}
        for call, revision in self._answered:
            lowest[call.invoked] = revision - (self._acknowledged.get(revision) is call)
            found_by[lowest[call.invoked]] = call
        for position in reversed(range(self._history.events)):
            lowest[position] = min(lowest[position], lowest[position + 1])
        for watch in self._history.watches:
            for batch in watch.batches:
                if batch.revision > (found := lowest[batch.position]):
                    reason = f"an operation that began after this response found the store at revision {found}"
                    delivery = last_delivery(watch, batch)
                    return WatchViolation("real-time", reason, batch.revision, delivery, (found_by[found],))
        return None

    def _ends_early(self, watch: RecordedWatch) -> bool:
        """Return whether a watched key was written after the last response that the watch received.

        The history does not show whether such a watch was closed or lost its events.
        """
        end = max(watch.start, watch.revisions.stop)
        if not watch.is_prefix:
            return 0 < end <= self._last_writes.get(watch.key, 0)
        return any(0 < end <= revision and watch.covers(key) for key, revision in reversed(self._last_writes.items()))

    def caveats(self) -> Iterator[str]:
        """Yield caveats about the watches of an accepted history, such as "no watch received an event"."""
        watches = self._history.watches
        if not any(watch.events for watch in watches):
            yield "no watch received an event"
        elif early := sum(map(self._ends_early, watches)):
            yield f"{counted(early, 'watch', 'watches')} ended before the last write of a watched key"
        if unanchored := sum(not watch.start for watch in watches if watch.batches):
            yield f"the start of {counted(unanchored, 'watch', 'watches')} from revision 0 could not be checked"

    def allowable_conditions(self) -> Iterator[OpenCondition]:
        """Yield the reasons why some watch responses cannot be checked.

        For example, a watch may report a revision beyond the last one in the history. That could be a bug, or the test
        may have ended before it logged its last writes. The verdict is then inconclusive, unless the user allows
        "unchecked-watches".
        """
        watches = self._history.watches
        lacks_writes = "if the test ended without recording its last writes"
        if unrecorded := sum(revision not in self.recorded for revision, _ in self._watched_changes()):
            subject = counted(unrecorded, "watch event")
            text = f"{subject} beyond the recorded revisions could not be matched with writes"
            yield OpenCondition("unchecked-watches", text, lacks_writes)
        bookmarks = (batch.revision for watch in watches for batch in watch.batches if not batch.events)
        if ahead := sum(revision >= self.recorded.stop for revision in bookmarks):
            text = f"{counted(ahead, 'progress notification')} beyond the recorded revisions could not be checked"
            yield OpenCondition("unchecked-watches", text, lacks_writes)
        # etcd omits a previous value that is compacted, and it may compact without the request of a recorded client.
        if lacking := self._count_missing_previous_values():
            text = f"no recorded compaction explains {counted(lacking, 'missing previous value')}"
            yield OpenCondition("unchecked-watches", text, "if the test compacts in other ways")

    def _count_missing_previous_values(self) -> int:
        """Count the events that lack their previous value, although no compaction had begun that could remove it."""
        compactions: list[Any] = [
            call for call in self._history.calls if call.operation.function == "compact" and call.result != "future"
        ]
        missing = 0
        for watch in self._history.watches:
            for batch in watch.batches if watch.wants_previous else ():
                if lacking := [event for event in batch.events if event.existed and not event.previous]:
                    requested = (call.operation.value for call in compactions if call.invoked < batch.position)
                    compacted = max(requested, default=0)
                    missing += sum(event.revision > compacted for event in lacking)
        return missing


def changes_of(execution: EtcdExecution, call: ClientCall | None) -> Iterator[StoreChange]:
    store = execution.store
    for key, new in execution.writes.items():
        old = store.get(key)
        previous = PreviousValue(old.document, old.mod_revision, old.version or None) if old else None
        yield StoreChange(WatchEvent(store.revision + 1, key, new.document if new else None, bool(old), previous), call)


def known_event(record_spans: RecordSpans, revision: int, key: str, value: str | None) -> WatchEvent:
    """Return the watch event that a write should cause, including whatever is known about the previous value."""
    span = next(record_spans.spans_from(key, revision - 1), None)
    if span is None or span.first >= revision:
        return WatchEvent(revision, key, value)
    old = span.record
    previous = PreviousValue(old.document, old.mod_revision, old.version) if old else None
    return WatchEvent(revision, key, value, bool(old), previous)
