"""A model of etcd: documents under keys, revisions and transactions.

`raftspec.keyvalue` defines put, get, delete, compare-and-set and list. This module adds the numbers that etcd counts
(see "Revisions", "Key-Value pair" and "Transaction" in the documentation of its API).

A *record* is {"value": ..., "version": ..., "create_revision": ..., "mod_revision": ...}; only the value is required.

| function | key | value | result |
|---|---|---|---|
| get | key | | a record, or null |
| put | key | document | null, or {"previous": record or null} |
| delete | key | | null, or {"deleted": 0 or 1, "previous": ...} |
| cas | key | [expected or null, document] | true, false, or {"succeeded": ..., "previous": ...} |
| list | prefix | | records with their "key", in the order of the keys |
| txn | | {"compare": [...], "success": [...], "failure": [...]} | {"succeeded": ..., "responses": [...]} |
"""

from bisect import bisect_left
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Any, NamedTuple

from msgspec import UNSET

from raftproof.history.events import UNKNOWN, ClientCall, ClientHistory, Operation, with_deadlines, with_unseen_alike
from raftproof.history.models.base import Model, State
from raftproof.history.models.etcd_messages import (
    FIRST_REVISION,
    NUMBERS,
    RESULTS,
    CasResult,
    DeleteResult,
    EtcdRecord,
    InitialStore,
    PutResult,
    converted,
    document_of,
    request_of,
    require_own_fields,
)
from raftproof.history.refusals import Refusal
from raftproof.history.values import MappingItems, ResultAtRevision, text_of, to_hashable
from raftspec import keyvalue as spec

Changes = Mapping[int, Mapping[str, Any]]


@dataclass(frozen=True)
class EtcdStore:
    """The state of the store: its records, sorted by key."""

    revision: int
    records: tuple[tuple[spec.Key, EtcdRecord], ...] = ()


class ExecutedOperation(NamedTuple):
    """An operation of a request, the specification's answer to it, and the records before it."""

    wanted: spec.Operation
    answer: spec.OperationResult
    before: Mapping[spec.Key, EtcdRecord]


class Etcd(Model):
    """Documents under keys with `get`, `put`, `delete`, `cas`, `list` and `txn`.

    `numbers` has those that the history records: "version", "create_revision", "mod_revision", and "revision" for the
    store's revision in results. Other numbers are ignored. A revision counts the writes of all keys, so if one is
    recorded, the keys cannot be judged separately.

    `likely_changes` has the value that each revision has given to each key, None for a deletion, if the store itself
    has told them. They only guide the search.
    """

    name = "etcd"
    functions = frozenset({"get", "put", "delete", "cas", "list", "txn"})

    def __init__(
        self,
        numbers: Iterable[str] = (*NUMBERS, "revision"),
        initial: EtcdStore | None = None,
        likely_changes: Changes | None = None,
    ) -> None:
        self._likely_changes = likely_changes
        recorded = frozenset(numbers)
        self._numbers = [name for name in NUMBERS if name in recorded]
        self._counts_revisions = bool(recorded - {"version"})
        self._initial = initial
        self.together = "revisions are recorded, which count the writes of all keys" if self._counts_revisions else ""

    def initial(self) -> State:
        return self._initial or EtcdStore(FIRST_REVISION if self._counts_revisions else 0)

    def is_read(self, operation: Operation, result: Any) -> bool:
        return operation.function in ("get", "list")

    def observes(self, call: ClientCall) -> bool:
        if call.is_stale or isinstance(call.result, ResultAtRevision):
            return super().observes(call)
        recorded = converted(call.result, RESULTS[call.operation.function])
        request = request_of(call.operation)
        if call.operation.function != "txn":
            return shows_state(request.success[0], recorded)
        return bool(request.compare) or any(map(shows_state, request.success, recorded.responses or ()))

    def check(self, operation: Operation, result: Any) -> None:
        recorded = result.result if isinstance(result, ResultAtRevision) else result
        try:
            request = request_of(operation)
            if recorded is not UNKNOWN:
                found = converted(recorded, RESULTS[operation.function])
                if operation.function == "txn" and found.responses:
                    require_own_fields(request.success if found.succeeded else request.failure, found.responses)
        except ValueError as error:
            raise ValueError(f"invalid {operation} -> {text_of(recorded)}: {error}") from error

    def keys(self, operation: Operation) -> Iterable[Hashable] | None:
        """Return the keys of an operation; None for all keys if revisions are recorded."""
        request = request_of(operation)
        done = (*request.success, *request.failure)
        if self._counts_revisions or any(isinstance(operation, spec.ListPrefix) for operation in done):
            return None
        return [part.key for part in (*done, *request.compare) if not isinstance(part, spec.ListPrefix)]

    def fitted(self, history: ClientHistory) -> "Etcd":
        """Return the model with the numbers that a history records."""
        numbers: set[str] = set()
        for call in history.calls:
            numbers |= {compare.target for compare in request_of(call.operation).compare} - {"value"}
            recorded = call.result
            if isinstance(recorded, ResultAtRevision):
                numbers.add("revision")
                recorded = recorded.result
            numbers |= set(numbers_in(recorded))
        fitted = Etcd(numbers, None, self._likely_changes)
        if history.initial is not UNKNOWN:
            fitted = Etcd(numbers, fitted._store_of(history.initial), self._likely_changes)
        if not fitted.together and any(call.operation.function == "list" for call in history.calls):
            fitted.together = "keys are listed, which reads all of them"
        return fitted

    def guided(self, calls: Sequence[ClientCall]) -> Model | None:
        return EtcdGuide(self, self._likely_changes) if self._likely_changes and self._counts_revisions else None

    def simplified(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        """The only put of a document precedes the first get that sees it. Unseen documents are all alike."""
        if all(call.completed for call in calls) or any(
            call.operation.function not in ("get", "put") for call in calls
        ):
            return calls
        seen = [(record.value, call) for call in calls if (record := record_in(call))]
        documents = {document for document, _ in seen}

        def written(operation: Operation) -> list[Hashable]:
            return [each.document for each in request_of(operation).success if isinstance(each, spec.PutDocument)]

        calls = with_unseen_alike(calls, ["put"], lambda value: written(Operation("put", "any", value))[0] in documents)
        initial = [record.document for _, record in (self._initial.records if self._initial else ())]
        return with_deadlines(calls, written, seen, initial)

    def refusals(self) -> Mapping[tuple[str, Refusal], Hashable]:
        return {
            ("get", Refusal.NOT_FOUND): None,
            ("delete", Refusal.NOT_FOUND): to_hashable({"deleted": 0}),
            ("cas", Refusal.NOT_FOUND): to_hashable({"succeeded": False, "previous": None}),
            ("cas", Refusal.MISMATCH): False,
        }

    def earliest_positions(self, stale: Sequence[ClientCall], calls: Sequence[ClientCall]) -> Iterator[int]:
        """A read at a revision follows the earlier operations that were answered at lower revisions."""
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
                raise ValueError(f"every record of initial needs {', '.join(lacking)}, because the history records it")
            records[record.key] = EtcdRecord(record.value, **numbers)
        return EtcdStore(store.revision if self._counts_revisions else 0, tuple(sorted(records.items())))

    def step(self, state: State, operation: Operation, result: Any) -> State | None:
        assert isinstance(state, EtcdStore)
        request = request_of(operation)
        records = dict(state.records)
        holds = all(compare.is_true(records.get(compare.key)) for compare in request.compare)
        after, executed = self._execute(state, request.success if holds else request.failure)
        if isinstance(result, ResultAtRevision):
            if result.revision != after.revision:
                return None
            result = result.result
        if result is UNKNOWN:
            return after
        recorded = converted(result, RESULTS[operation.function])
        if operation.function != "txn":
            return after if matches(executed[0], recorded) else None
        if recorded.succeeded is not holds:
            return None
        if recorded.responses is UNSET:
            return after
        is_possible = len(recorded.responses) == len(executed) and all(map(matches, executed, recorded.responses))
        return after if is_possible else None

    def _execute(self, store: EtcdStore, branch: Sequence[spec.Operation]) -> tuple[EtcdStore, list[ExecutedOperation]]:
        """Return the store after the operations of a request, and their answers."""
        revision = store.revision + 1 if self._counts_revisions else store.revision
        executed = []
        for wanted in branch:
            before = dict(store.records)
            documents, answer = spec.apply({key: record.document for key, record in before.items()}, wanted)
            executed.append(ExecutedOperation(wanted, answer, before))
            if not isinstance(wanted, spec.GetDocument | spec.ListPrefix) and answer.succeeded:
                store = self._written(before, wanted.key, documents, revision)
        return store, executed

    def _written(
        self, records: dict[spec.Key, EtcdRecord], key: spec.Key, documents: spec.Store, revision: int
    ) -> EtcdStore:
        """Return the store after a write. All writes of a request have the same revision."""
        if key not in documents:
            left = {name: record for name, record in records.items() if name != key}
        else:
            old = records.get(key, EtcdRecord("", create_revision=revision))
            numbers = {"create_revision": old.create_revision, "mod_revision": revision, "version": old.version + 1}
            new = EtcdRecord(documents[key], **{name: numbers[name] for name in self._numbers})
            left = {**records, key: new}
        return EtcdStore(revision, tuple(sorted(left.items())))

    def assumptions(self) -> tuple[str, ...]:
        if self._initial:
            return ("the store began as described in the history",)
        return (f"the store was empty at first{', at revision 1' if self._counts_revisions else ''}",)

    def show(self, state: State) -> str:
        assert isinstance(state, EtcdStore)
        records = ", ".join(
            f"{key} = {record.document}" + "".join(f" {name} {getattr(record, name)}" for name in self._numbers)
            for key, record in state.records
        )
        return (f"revision {state.revision}: " if self._counts_revisions else "") + (records or "empty")


class EtcdGuide(Model):
    """A store in which each revision makes the known changes."""

    def __init__(self, store: Etcd, changes: Changes) -> None:
        self._store = store
        self._changes = changes

    def initial(self) -> State:
        return self._store.initial()

    def is_read(self, operation: Operation, result: Any) -> bool:
        return self._store.is_read(operation, result)

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        after: Any = self._store.step(state, operation, result)
        if after is None or after.revision == state.revision:
            return after  # type: ignore[no-any-return]
        changed = dict.fromkeys(dict(state.records).keys() - dict(after.records).keys())
        changed |= {key: record.document for key, record in set(after.records) - set(state.records)}
        expected = self._changes.get(after.revision, {})
        is_expected = changed == {key: None if value is None else document_of(value) for key, value in expected.items()}
        return after if is_expected else None


def matches(executed: ExecutedOperation, recorded: Any) -> bool:
    """Return whether a recorded result is possible. Omitted fields are."""
    wanted, answer, before = executed
    match wanted:
        case spec.GetDocument(key):
            return record_matches(before.get(key), recorded)
        case spec.ListPrefix():
            keys = [key for key, _ in answer.documents]
            return [item.key for item in recorded] == keys and all(
                record_matches(before[item.key], item) for item in recorded
            )
    if recorded is None or isinstance(recorded, bool):
        return recorded in (None, answer.succeeded)
    if isinstance(recorded, CasResult) and recorded.succeeded is not answer.succeeded:
        return False
    if isinstance(recorded, DeleteResult) and recorded.deleted not in (UNSET, int(answer.succeeded)):
        return False
    return recorded.previous is UNSET or record_matches(before.get(wanted.key), recorded.previous)


def record_in(call: ClientCall) -> Any:
    """Return the record that a get has read, or that a put has replaced; None or UNSET without one."""
    recorded = call.result.result if isinstance(call.result, ResultAtRevision) else call.result
    found = None if recorded is UNKNOWN else converted(recorded, RESULTS[call.operation.function])
    return found.previous if isinstance(found, PutResult) else found


def shows_state(wanted: spec.Operation, recorded: Any) -> bool:
    """Return whether a result is more than the acknowledgement of a put or a delete."""
    if not isinstance(wanted, spec.PutDocument | spec.DeleteDocument):
        return True
    if isinstance(recorded, DeleteResult) and recorded.deleted is not UNSET:
        return True
    return isinstance(recorded, PutResult) and recorded.previous is not UNSET


def record_matches(record: EtcdRecord | None, recorded: Any) -> bool:
    if record is None or recorded is None:
        return record is recorded
    return recorded.value == record.document and all(
        getattr(recorded, name) in (UNSET, getattr(record, name)) for name in NUMBERS
    )


def numbers_in(value: Any) -> Iterator[str]:
    """Yield the names of the numbers that the records in a result have."""
    match value:
        case MappingItems(pairs):
            names = dict(pairs)
            if "value" in names:
                yield from (name for name in NUMBERS if name in names)
            else:
                yield from numbers_in(tuple(names.values()))
        case tuple():
            for item in value:
                yield from numbers_in(item)
