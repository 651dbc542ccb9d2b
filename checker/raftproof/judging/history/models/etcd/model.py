"""The sequential model of etcd, which executes each request and checks that the client got the same response."""

from bisect import bisect_left
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import accumulate, islice
from typing import Any

from msgspec import UNSET

from raftproof.common.wording import counted, listed_briefly
from raftproof.judging.history.events import (
    UNKNOWN,
    ClientCall,
    ClientHistory,
    Operation,
    with_deadlines,
    with_unseen_alike,
)
from raftproof.judging.history.failure_reasons import Refusal
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.base import (
    LINEARIZABLE,
    InternalKey,
    KeyAccess,
    Model,
    SearchHints,
    State,
    StepCounter,
)
from raftproof.judging.history.models.etcd.anomalies import first_anomaly
from raftproof.judging.history.models.etcd.facts import Facts
from raftproof.judging.history.models.etcd.hints import RevisionHints
from raftproof.judging.history.models.etcd.lease_anomalies import grants_of_live_leases, uses_of_dead_leases
from raftproof.judging.history.models.etcd.leases import (
    AssumedExpiry,
    ExpiryHints,
    Leases,
    awaited_lease_changes,
    expiries_in,
)
from raftproof.judging.history.models.etcd.messages import (
    EXPIRE,
    FIRST_REVISION,
    NUMBERS,
    RESULTS,
    CasResult,
    DeleteResult,
    EtcdMessages,
    EtcdOperation,
    EtcdRecord,
    InitialStore,
    KeyRange,
    Maintenance,
    PutResult,
    RangeResult,
    converted,
    document_of,
    request_of,
    require_matching_fields,
)
from raftproof.judging.history.models.etcd.record_spans import RecordSpans
from raftproof.judging.history.models.etcd.store import EMPTY, EtcdExecution, EtcdStore
from raftproof.judging.history.values import ResultAtRevision, text_of, to_hashable
from raftspec import keyvalue as spec

Changes = Mapping[int, Mapping[str, Any]]

MAX_SHOWN_RECORDS = 20


class Etcd(Model):
    """A model of etcd, with reads, writes, ranges, transactions, compaction, and leases.

    `numbers` lists the metadata to check: any of "version", "create_revision", "mod_revision" and the response header's
    "revision". All keys share one revision counter, so if revisions are checked, the history cannot be split by key.

    `likely_changes` optionally speeds up the search with the store's account of what it did. It maps each revision to
    the changed keys and their new values (None for a deletion). The verdict does not rely on it.
    """

    name = "etcd"
    functions = frozenset(RESULTS)

    def __init__(
        self,
        numbers: Iterable[str] = (*NUMBERS, "revision"),
        initial: EtcdStore | None = None,
        likely_changes: Changes | None = None,
    ) -> None:
        self.messages = EtcdMessages()
        self._likely_changes = likely_changes
        recorded = frozenset(numbers)
        self._numbers = [name for name in NUMBERS if name in recorded]
        self._counts_revisions = bool(recorded - {"version"})
        self._is_initial_given = initial is not None
        self._initial = initial or EtcdStore(FIRST_REVISION if self._counts_revisions else 0)
        self._leases: Leases | None = None  # known only in a fitted model
        self._has_lasting_leases = False
        self.search_cost = 8 if self._counts_revisions else 1
        self.together = "the history records revisions, which all keys share" if self._counts_revisions else ""

    def initial(self) -> EtcdStore:
        return self._initial

    @property
    def _regranted(self) -> Collection[Any]:
        return self._leases.regranted if self._leases else ()

    def is_read(self, operation: Operation, result: Any) -> bool:
        if operation.function == "grant":
            return not operation.value
        if operation.function != "txn":
            return operation.function in ("get", "list", "range", "has_revision")
        request = self.messages.request(operation)
        response = self.messages.response(operation, result)
        branches = (request.success, request.failure)
        possible = branches if response is None else [branches[not response.succeeded]]
        return all(isinstance(inner, spec.GetDocument) for branch in possible for inner in branch)

    def can_go_first(self, operation: Operation, result: Any) -> bool:
        if operation.function == "grant":  # only another grant needs the id to be free
            return operation.value not in self._regranted
        return self.is_read(operation, result)

    def may_write(self, operation: Operation) -> bool:
        return operation.function != "grant" and super().may_write(operation)

    def observable(self, state: State) -> Hashable:
        return state

    def observes(self, call: ClientCall) -> bool:
        if call.is_stale or isinstance(call.result, ResultAtRevision):
            return super().observes(call)
        request = self.messages.request(call.operation)
        response: Any = self.messages.response(call.operation, call.result)
        return bool(request.compare) or any(map(shows_state, request.success, response.results or (), strict=False))

    def key_access(self, call: ClientCall) -> KeyAccess:
        request = self.messages.request(call.operation)
        response: Any = self.messages.response(call.operation, call.result)
        branch = request.success if response.succeeded else request.failure
        steps = zip(branch, response.results or [None] * len(branch), strict=False)
        shown: list[Any] = [*request.compare, *(wanted for wanted, recorded in steps if shows_state(wanted, recorded))]
        return KeyAccess(
            read=[wanted.key for wanted in shown if not isinstance(wanted, KeyRange)],
            written=[wanted.key for wanted in branch if isinstance(wanted, spec.PutDocument | spec.DeleteDocument)],
            spans=[wanted for wanted in shown if isinstance(wanted, KeyRange)],
        )

    def check(self, operation: Operation, result: Any) -> None:
        try:
            request = self.messages.request(operation)
            response = self.messages.response(operation, result)
            if operation.function == "txn" and response and response.results:
                require_matching_fields(request.success if response.succeeded else request.failure, response.results)
        except ValueError as error:
            recorded = result.result if isinstance(result, ResultAtRevision) else result
            raise ValueError(f"invalid {operation} -> {text_of(recorded)}: {error}") from error

    def keys(self, operation: Operation) -> Iterable[Hashable] | None:
        """Return the keys that an operation touches, or None if the history cannot be split by key.

        The result is None for operations such as range reads and compactions. It is also None whenever revisions are
        checked, because all keys share one revision counter.
        """
        if self._leases and not self._counts_revisions and operation.function in ("grant", "revoke", EXPIRE):
            return [*sorted(self._leases.keys.get(operation.value, ())), InternalKey(operation.value)]
        request = self.messages.request(operation)
        parts: list[Any] = [*request.success, *request.failure, *request.compare]
        if self._counts_revisions or any(isinstance(part, KeyRange | Maintenance) for part in parts):
            return None
        return [part.key for part in parts]

    def fitted(self, history: ClientHistory) -> Etcd:
        """Return an etcd model for `history`, which tracks versions and revisions only if the history has them."""
        numbers: set[str] = set()
        for call in history.calls:
            numbers |= {compare.target for compare in self.messages.request(call.operation).compare} - {"value"}
            response = self.messages.response(call.operation, call.result)
            if call.operation.function in ("compact", "has_revision") or (response and response.revision is not None):
                numbers.add("revision")
            for record in records_in(response.results or ()) if response else ():
                numbers.update(name for name in NUMBERS if getattr(record, name, UNSET) is not UNSET)
        for watch in history.watches:
            numbers |= {"revision", "mod_revision"}
            if "version" not in numbers and any(event.previous and event.previous.version for event in watch.events):
                numbers.add("version")
        fitted = Etcd(numbers, None, self._likely_changes)
        if history.initial is not UNKNOWN:
            fitted = Etcd(numbers, fitted._store_of(history.initial), self._likely_changes)
        if not fitted.together and any(call.operation.function in ("list", "range") for call in history.calls):
            fitted.together = "the history contains range reads, which can involve any key"
        fitted._leases = Leases(history, self.messages)
        fitted._has_lasting_leases = history.has_lasting_leases
        for lease in fitted._leases.older:
            fitted._initial = replace(fitted._initial, granted=fitted._initial.granted.put(lease, True))
        # The converted messages go with the history, so that this model can be used for many.
        fitted.messages, self.messages = self.messages, EtcdMessages()
        return fitted

    def assumed_calls(self, history: ClientHistory) -> Sequence[ClientCall]:
        """Return the expiries of leases. If only watches can show an expiry, `WatchEvidence` finds them instead."""
        if self._leases is None or self._has_lasting_leases:
            return ()
        return self._leases.expiries(history.calls, self.messages)

    def expiries_in(self, order: Sequence[ClientCall]) -> Iterable[AssumedExpiry]:
        """Return the expiries that take effect if the operations run in this order."""
        has_expiries = self._regranted or any(call.is_assumed for call in order)
        return expiries_in(self._executions(order)) if has_expiries else ()

    def _executions(self, order: Sequence[ClientCall]) -> Iterator[tuple[ClientCall, EtcdExecution]]:
        store = self.initial()
        for call in order:
            execution = self.execute(store, call.operation)
            store = execution.after(self._counts_revisions)
            yield call, execution

    def without_assumed_limits(self, state: Any) -> EtcdStore:
        expired = EMPTY
        for lease in self._regranted:
            expired = expired.put(lease, state.expired.get(lease))
        return replace(state, expired=expired)  # type: ignore[no-any-return]

    def anomalies(self, calls: Sequence[ClientCall], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        if consistency != LINEARIZABLE:
            return
        found: list[Anomaly] = []
        if self._leases and self._leases.keys:
            found += islice(uses_of_dead_leases(calls, self.messages, self._leases.older), 1)
        if self._counts_revisions:
            record_spans = self.record_spans(calls)
            found += filter(None, [first_anomaly(record_spans)])
            if self._regranted:
                found += grants_of_live_leases(record_spans, self.messages)
        yield from sorted(found, key=lambda anomaly: anomaly.last_call.end)

    def hints(self, calls: Sequence[ClientCall]) -> SearchHints | None:
        if all(call.completed is not None for call in calls):
            return None
        if self._counts_revisions:
            grants = (call for call in calls if call.operation.function == "grant" and call.operation.value)
            has_changes = self._regranted or any(call.completed is None for call in grants)
            lease_changes = partial(awaited_lease_changes, self.messages) if has_changes else None
            return RevisionHints(self.record_spans(calls), self.execute, lease_changes)
        has_expiries = any(call.is_assumed for call in calls)
        return ExpiryHints(self.messages, self.step, "version" in self._numbers) if has_expiries else None

    def record_spans(self, calls: Sequence[ClientCall]) -> RecordSpans:
        return RecordSpans(Facts(calls, self.messages), self.initial())

    def guided(self, calls: Sequence[ClientCall]) -> Model | None:
        return EtcdGuide(self, self._is_likely) if self._likely_changes and self._counts_revisions else None

    def _is_likely(self, execution: EtcdExecution) -> bool:
        changed = {key: new and new.document for key, new in execution.writes.items()}
        expected = (self._likely_changes or {}).get(execution.store.revision + 1, {})
        return changed == {key: None if value is None else document_of(value) for key, value in expected.items()}

    def simplified(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        """Return an equivalent history that is faster to search, by simplifying the puts that timed out.

        Timed-out puts whose values no client saw all get the same value, which makes them interchangeable.

        A history of only gets and puts, without revisions, is simplified further. If a get returned a value that only
        one timed-out put wrote, that put is treated as complete by the end of the get.
        """
        if all(call.completed for call in calls):
            return calls
        if self._leases and self._leases.lives:
            calls = self._leases.with_early_grants(self._leases.with_late_expiries(calls, self.messages))
        requests = [self.messages.request(call.operation) for call in calls]
        responses = ((self.messages.response(call.operation, call.result), call) for call in calls)
        seen = [
            (record.value, call)
            for response, call in responses
            if response
            for record in records_in(response.results or ())
        ]
        documents = {document for document, _ in seen}
        documents |= {compare.value for request in requests for compare in request.compare}
        documents |= {getattr(request.success[0], "expected", None) for request in requests if request.success}

        def written(operation: Operation) -> list[Hashable]:
            return [inner.document for inner in request_of(operation).success if isinstance(inner, spec.PutDocument)]

        calls = with_unseen_alike(calls, ["put"], lambda value: written(Operation("put", "any", value))[0] in documents)
        if self._counts_revisions or any(call.operation.function not in ("get", "put") for call in calls):
            return calls  # with revisions, the hints do more than deadlines
        return with_deadlines(calls, written, seen, [record.document for _, record in self.initial().records.items()])

    def is_plainly_stale(self, call: ClientCall, calls: Sequence[ClientCall]) -> bool:
        """Return whether a get has returned a value that the store never began with, and that no request writes."""
        response = self.messages.response(call.operation, call.result)
        if call.operation.function != "get" or response is None:
            return False
        requests = (self.messages.request(other.operation) for other in calls)
        parts = (part for request in requests for part in (*request.success, *request.failure))
        documents = {part.document for part in parts if isinstance(part, spec.PutDocument | spec.CompareAndSet)}
        documents.update(record.document for _, record in self.initial().records.items())
        return any(record.value not in documents for record in records_in(response.results or ()))

    def refusals(self) -> Mapping[tuple[str, Refusal], Hashable]:
        return {
            ("get", Refusal.NOT_FOUND): None,
            ("delete", Refusal.NOT_FOUND): to_hashable({"deleted": 0}),
            ("cas", Refusal.NOT_FOUND): to_hashable({"succeeded": False, "previous": None}),
            ("cas", Refusal.MISMATCH): False,
        }

    def earliest_positions(self, stale: Sequence[ClientCall], calls: Sequence[ClientCall]) -> Iterator[int]:
        """Yield, for each serializable read in `stale`, how far back in the history it may be linearized.

        Such a read may return old data, but the revision in its response limits how old. A read at revision 7, for
        example, cannot be placed before an operation that returned revision 6.
        """
        answered: list[Any] = [
            call for call in calls if isinstance(call.result, ResultAtRevision) and not call.is_stale
        ]
        answered.sort(key=lambda call: call.completed)
        revisions = list(accumulate((call.result.revision for call in answered), max))
        for read in stale:
            lower = bisect_left(revisions, read.result.revision) if isinstance(read.result, ResultAtRevision) else 0
            earlier = bisect_left(answered, read.invoked, hi=lower, key=lambda call: call.completed)
            yield answered[earlier - 1].invoked if earlier else -1

    def _store_of(self, initial: Any) -> EtcdStore:
        store: InitialStore = converted(initial, InitialStore)
        records = {}
        for record in store.records:
            if record.key in records:
                raise ValueError(f"the key {text_of(record.key)} has two records")
            numbers = {name: getattr(record, name) for name in self._numbers}
            lacking = [name for name, number in numbers.items() if number is UNSET]
            if lacking:
                raise ValueError(f"every initial record needs {', '.join(lacking)}, because the history records it")
            revisions = [number for name, number in numbers.items() if name != "version"]
            if 0 in numbers.values() or max(revisions, default=0) > store.revision:
                raise ValueError(
                    f"{text_of(record.key)}: expected versions from 1, and revisions from 1 to {store.revision}"
                )
            records[record.key] = EtcdRecord(record.value, **numbers)
        return EtcdStore(0).after(records, store.revision if self._counts_revisions else 0)

    def execute(self, store: EtcdStore, operation: Operation) -> EtcdExecution:
        return EtcdExecution(store, self._numbers, self._has_lasting_leases).run(self.messages.request(operation))

    def step(self, state: Any, operation: Operation, result: Any) -> EtcdStore | None:
        response = self.messages.response(operation, result)
        revision = response and response.revision
        if revision is not None and revision - state.revision not in (0, 1):
            return None
        done = self.execute(state, operation)
        if response is None:
            return done.after(self._counts_revisions)
        if done.is_refused or done.succeeded is not response.succeeded:
            return None
        if revision not in (None, state.revision + bool(done.writes and self._counts_revisions)):
            return None
        if response.results is not None and not (
            len(response.results) == len(done.branch)
            and all(
                matches(state, *outcome) for outcome in zip(done.branch, done.answers, response.results, strict=True)
            )
        ):
            return None
        return done.after(self._counts_revisions)

    def assumptions(self) -> tuple[str, ...]:
        start = f"the store started empty{', at revision 1' if self._counts_revisions else ''}"
        assumptions = ["the store began as described in the history" if self._is_initial_given else start]
        if self._leases and self._leases.lives and not self._has_lasting_leases:
            assumptions.append("a lease may expire at any time, which deletes all its keys at once")
        if self._leases and self._leases.older:
            assumptions.append("a lease whose grant is not recorded was granted before the history began")
        return tuple(assumptions)

    def caveats(self, history: ClientHistory, consistency: str) -> Iterator[str]:
        if self._leases and self._leases.older:
            yield f"{counted(len(self._leases.older), 'lease was', 'leases were')} used without a recorded grant"

    def show(self, state: State) -> str:
        assert isinstance(state, EtcdStore)
        records = ", ".join(
            f"{key} = {record.document}"
            + "".join(f" {name} {getattr(record, name)}" for name in self._numbers)
            + (f" lease {record.lease}" if record.lease else "")
            for key, record in islice(state.records.items(), MAX_SHOWN_RECORDS)
        )
        records += ", ..." if len(state.records) > MAX_SHOWN_RECORDS else ""
        text = (f"revision {state.revision}: " if self._counts_revisions else "") + (records or "empty")
        if state.compacted >= 0:
            text += f" (compacted at {state.compacted})"
        if self._leases and self._leases.keys:
            live = [str(lease) for lease, _ in state.granted.items() if state.is_live(lease)]
            text += f" (possibly live leases: {listed_briefly(live)})" if live else " (no live lease)"
        return text


class EtcdGuide(Model):
    """A stricter etcd model that steers the search towards an expected order of writes, such as one a watch reported.

    It allows a write only if the callback `is_expected` returns True for it.
    """

    def __init__(self, store: Etcd, is_expected: Callable[[EtcdExecution], bool]) -> None:
        self._store = store
        self._is_expected = is_expected

    def initial(self) -> State:
        return self._store.initial()

    def is_read(self, operation: Operation, result: Any) -> bool:
        return self._store.is_read(operation, result)

    def can_go_first(self, operation: Operation, result: Any) -> bool:
        return self._store.can_go_first(operation, result)

    def hints(self, calls: Sequence[ClientCall]) -> SearchHints | None:
        return self._store.hints(calls)

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        after = self._store.step(state, operation, result)
        if after is None or after.revision == state.revision:
            return after
        return after if self._is_expected(self._store.execute(state, operation)) else None


def matches(store: EtcdStore, wanted: EtcdOperation, answer: Any, recorded: Any) -> bool:
    """Return whether the result that the client received (`recorded`) agrees with the model's (`answer`).

    `wanted` is the request. Fields that the history omits are not compared.
    """
    if isinstance(wanted, KeyRange):
        return range_matches(store, wanted, recorded)
    if isinstance(wanted, Maintenance):
        return bool(answer == recorded)
    succeeded, before = answer
    if isinstance(wanted, spec.GetDocument):
        return record_matches(before, recorded) and (recorded is None or recorded.value is not UNSET)
    if recorded is None or isinstance(recorded, bool):
        return recorded in (None, succeeded)
    if isinstance(recorded, CasResult) and recorded.succeeded is not succeeded:
        return False
    if isinstance(recorded, DeleteResult) and recorded.deleted not in (UNSET, int(succeeded)):
        return False
    return recorded.previous is UNSET or record_matches(before, recorded.previous)


def range_matches(store: EtcdStore, wanted: KeyRange, recorded: RangeResult) -> bool:
    count = store.count(wanted)
    return (
        recorded.count in (UNSET, count)
        and len(recorded.records) == min(count, wanted.limit or count)
        and all(
            key == item.key and record_matches(record, item)
            for item, (key, record) in zip(recorded.records, store.covered(wanted), strict=False)
        )
    )


def record_matches(record: EtcdRecord | None, recorded: Any) -> bool:
    if record is None or recorded is None:
        return record is recorded
    return (
        recorded.value in (record.document, UNSET)
        and recorded.mod_revision in (record.mod_revision, UNSET)
        and recorded.version in (record.version, UNSET)
        and recorded.create_revision in (record.create_revision, UNSET)
    )


def shows_state(wanted: EtcdOperation, recorded: Any) -> bool:
    """Return whether a result reveals something about the store's contents, unlike a plain acknowledgement."""
    if isinstance(wanted, Maintenance):
        return False
    if not isinstance(wanted, spec.PutDocument | spec.DeleteDocument):
        return True
    if isinstance(recorded, DeleteResult) and recorded.deleted is not UNSET:
        return True
    return isinstance(recorded, PutResult) and recorded.previous is not UNSET


def records_in(results: Iterable[Any]) -> Iterator[Any]:
    """Yield every key-value pair in `results`: those that reads returned, and the previous values of written keys."""
    for result in results:
        if isinstance(result, RangeResult):
            yield from result.records
        if getattr(result, "value", UNSET) is not UNSET:
            yield result
        if getattr(result, "previous", None):
            yield result.previous
