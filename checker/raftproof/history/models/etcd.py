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

import operator
from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal
from itertools import accumulate
from typing import Annotated, Any, Literal, NamedTuple

import msgspec
from msgspec import UNSET, UnsetType

from raftproof.history.events import UNKNOWN, ClientCall, ClientHistory, Operation
from raftproof.history.models.base import Model, State
from raftproof.history.refusals import Refusal
from raftproof.history.values import Items, ResultAtRevision, from_hashable, text_of, to_hashable
from raftspec import keyvalue as spec

NUMBERS = ("version", "create_revision", "mod_revision")
"""The numbers in a record."""

SIGNS: dict[str, Callable[[Any, Any], bool]] = {
    "=": operator.eq,
    "!=": operator.ne,
    ">": operator.gt,
    "<": operator.lt,
}

FIRST_REVISION = 1
"""The revision of an empty store."""

UNROUNDED = Context(prec=MAX_PREC, Emin=MIN_EMIN, Emax=MAX_EMAX)

MAX_DIGITS = 400
"""Larger decimals keep their exponent: 1e999999999 would fill the memory."""


@dataclass(frozen=True)
class EtcdRecord:
    """A document and its numbers; numbers that the history does not record are 0."""

    document: spec.Document
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0


@dataclass(frozen=True)
class EtcdStore:
    """The state of the store: its records, sorted by key."""

    revision: int
    records: tuple[tuple[spec.Key, EtcdRecord], ...] = ()


class Etcd(Model):
    """Documents under keys with `get`, `put`, `delete`, `cas`, `list` and `txn`.

    `numbers` has those that the history records: "version", "create_revision", "mod_revision", and "revision" for the
    store's revision in results. Other numbers are ignored. A revision counts the writes of all keys, so if one is
    recorded, the keys cannot be judged separately.
    """

    name = "etcd"
    functions = frozenset({"get", "put", "delete", "cas", "list", "txn"})

    def __init__(self, numbers: Iterable[str] = (*NUMBERS, "revision"), initial: EtcdStore | None = None) -> None:
        recorded = frozenset(numbers)
        self._numbers = [name for name in NUMBERS if name in recorded]
        self._counts = bool(recorded - {"version"})
        self._initial = initial
        self.together = "revisions are recorded, which count the writes of all keys" if self._counts else ""

    def initial(self) -> State:
        return self._initial or EtcdStore(FIRST_REVISION if self._counts else 0)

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
        if self._counts or any(isinstance(operation, spec.ListPrefix) for operation in done):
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
        fitted = Etcd(numbers)
        if history.initial is not UNKNOWN:
            fitted = Etcd(numbers, fitted._store_of(history.initial))
        if not fitted.together and any(call.operation.function == "list" for call in history.calls):
            fitted.together = "keys are listed, which reads all of them"
        return fitted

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
        return EtcdStore(store.revision if self._counts else 0, tuple(sorted(records.items())))

    def step(self, state: State, operation: Operation, result: Any) -> State | None:
        assert isinstance(state, EtcdStore)
        request, records = request_of(operation), dict(state.records)
        holds = all(compare.is_true(records.get(compare.key)) for compare in request.compare)
        after, done = state, []
        for wanted in request.success if holds else request.failure:
            before = dict(after.records)
            documents, answer = spec.apply({key: record.document for key, record in before.items()}, wanted)
            done.append((wanted, answer, before))
            if not isinstance(wanted, spec.Get | spec.ListPrefix) and answer.succeeded:
                after = self._written(before, wanted.key, documents, state.revision + self._counts)
        if isinstance(result, ResultAtRevision):
            if result.revision != after.revision:
                return None
            result = result.result
        if result is UNKNOWN:
            return after
        recorded = converted(result, RESULTS[operation.function])
        if operation.function != "txn":
            return after if matches(*done[0], recorded) else None
        if recorded.succeeded is not holds:
            return None
        responses = recorded.responses
        is_possible = responses is UNSET or (
            len(responses) == len(done) and all(matches(*one, item) for one, item in zip(done, responses, strict=True))
        )
        return after if is_possible else None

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
        return (f"the store was empty at first{', at revision 1' if self._counts else ''}",)

    def show(self, state: State) -> str:
        assert isinstance(state, EtcdStore)
        records = ", ".join(
            f"{key} = {record.document}" + "".join(f" {name} {getattr(record, name)}" for name in self._numbers)
            for key, record in state.records
        )
        return (f"revision {state.revision}: " if self._counts else "") + (records or "empty")


# Requests and results


class Document(str):
    """The canonical JSON text of a value."""

    __slots__ = ()


Number = Annotated[int, msgspec.Meta(ge=0)]


class Comparison(msgspec.Struct, forbid_unknown_fields=True):
    """A comparison in a transaction: a field of a record, an operator and an operand."""

    key: str
    target: Literal["value", "version", "create_revision", "mod_revision"] = "value"
    sign: Literal["=", "!=", ">", "<"] = "="
    value: Any = None

    def __post_init__(self) -> None:
        if self.target == "value" and self.sign not in ("=", "!="):
            raise ValueError("values can only be compared with = and !=")
        self.value = converted(self.value, Document if self.target == "value" else Number)

    def is_true(self, record: EtcdRecord | None) -> bool:
        """Return whether the comparison is true. For an absent key, all numbers are 0 and no value is equal."""
        if self.target == "value":
            return record is not None and SIGNS[self.sign](record.document, self.value)
        return SIGNS[self.sign](getattr(record, self.target) if record else 0, self.value)


class InnerOperation(msgspec.Struct, forbid_unknown_fields=True):
    """An operation in a transaction."""

    f: Literal["get", "put", "delete"]
    key: str
    value: Any = None


class Transaction(msgspec.Struct, forbid_unknown_fields=True):
    """The operations if all comparisons are true, and those if not."""

    compare: tuple[Comparison, ...] = ()
    success: tuple[InnerOperation, ...] = ()
    failure: tuple[InnerOperation, ...] = ()


class RecordResult(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """A record in a result."""

    value: Document
    version: Number | UnsetType = UNSET
    create_revision: Number | UnsetType = UNSET
    mod_revision: Number | UnsetType = UNSET


class ListedRecord(RecordResult, kw_only=True):
    """A record with its key."""

    key: str


class InitialStore(msgspec.Struct, forbid_unknown_fields=True):
    """The initial store of a history."""

    revision: Number = FIRST_REVISION
    records: tuple[ListedRecord, ...] = ()


class PutResult(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """The result of a put."""

    previous: RecordResult | UnsetType | None = UNSET


class DeleteResult(PutResult, kw_only=True):
    """The result of a delete."""

    deleted: Number | UnsetType = UNSET


class CasResult(PutResult, kw_only=True):
    """The result of a compare-and-set."""

    succeeded: bool


class InnerResult(DeleteResult, kw_only=True):
    """The result of an operation in a transaction."""

    value: Document | UnsetType = UNSET
    version: Number | UnsetType = UNSET
    create_revision: Number | UnsetType = UNSET
    mod_revision: Number | UnsetType = UNSET


class TransactionResult(msgspec.Struct, forbid_unknown_fields=True):
    """The result of a transaction."""

    succeeded: bool
    responses: tuple[InnerResult | None, ...] | UnsetType = UNSET


RESULTS: dict[str, Any] = {
    "get": RecordResult | None,
    "put": PutResult | None,
    "delete": DeleteResult | None,
    "cas": bool | CasResult,
    "list": tuple[ListedRecord, ...],
    "txn": TransactionResult,
}


class Request(NamedTuple):
    """A transaction. Other requests are transactions without comparisons."""

    compare: tuple[Comparison, ...]
    success: tuple[spec.Operation, ...]
    failure: tuple[spec.Operation, ...] = ()


def converted(value: Any, kind: Any) -> Any:
    """Return a value of a history as a type. Raises ValueError if it is invalid."""
    return msgspec.convert(from_hashable(value), kind, dec_hook=lambda kind, value: kind(document_of(value)))


def document_of(value: Any) -> spec.Document:
    """Return the canonical text of a value. As in the other models, 1.0 is 1, and a decimal keeps all its digits."""
    match value:
        case list():
            return f"[{','.join(map(document_of, value))}]"
        case dict() if all(isinstance(key, str) for key in value):
            return "{" + ",".join(f"{spec.document(key)}:{document_of(value[key])}" for key in sorted(value)) + "}"
        case float() if value.is_integer():
            return str(int(value))
        case Decimal() if value.is_finite():
            is_whole = value.adjusted() < MAX_DIGITS and value == value.to_integral_value()
            return str(int(value) if is_whole else value.normalize(UNROUNDED))
    return spec.document(value)


def require_own_fields(branch: Sequence[spec.Operation], responses: Sequence[InnerResult | None]) -> None:
    """Raise ValueError if a response in a transaction has a field of another function, which nothing would compare."""
    if len(branch) != len(responses):
        return  # a wrong result, not an invalid one
    for wanted, response in zip(branch, responses, strict=True):
        function = type(wanted).__name__.lower()
        own = {"get": RecordResult, "put": PutResult, "delete": DeleteResult}[function].__struct_fields__
        for name in InnerResult.__struct_fields__:
            if name not in own and getattr(response, name, UNSET) is not UNSET:
                raise ValueError(f"the response to {function} has no field `{name}`")


def request_of(operation: Operation) -> Request:
    """Return the request of an operation. Raises ValueError if it is invalid."""
    if operation.function != "txn":
        return Request((), (single_of(operation.function, operation.key, operation.value),))
    transaction: Transaction = converted(operation.value, Transaction)
    success, failure = (
        tuple(single_of(inner.f, inner.key, inner.value) for inner in inners)
        for inners in (transaction.success, transaction.failure)
    )
    return Request(transaction.compare, success, failure)


def single_of(function: str, key: Hashable, value: Any) -> spec.Operation:
    """Return an operation of the specification. Raises ValueError if it is invalid."""
    if not isinstance(key, str):
        raise ValueError(f"{function} needs a string as its key, not {text_of(key)}")
    if value is not None and function in ("get", "delete", "list"):
        raise ValueError(f"expected no value of {function}, not {text_of(value)}")
    match function:
        case "get":
            return spec.Get(key)
        case "put":
            return spec.Put(key, converted(value, Document))
        case "delete":
            return spec.Delete(key)
        case "list":
            return spec.ListPrefix(key)
    if not (isinstance(value, tuple) and len(value) == 2):
        raise ValueError(f"cas needs [expected, new], not {text_of(value)}")
    return spec.CompareAndSet(key, *converted(value, tuple[Document | None, Document]))


def matches(wanted: spec.Operation, answer: spec.Result, before: Mapping[spec.Key, EtcdRecord], recorded: Any) -> bool:
    """Return whether a result is possible. Omitted fields are."""
    match wanted:
        case spec.Get(key):
            return record_matches(before.get(key), recorded)
        case spec.ListPrefix():
            keys = [key for key, _ in answer.documents]
            return [item.key for item in recorded] == keys and all(
                record_matches(before[item.key], item) for item in recorded
            )
    if recorded is None or isinstance(recorded, bool):
        return recorded in (None, answer.succeeded)
    return (
        getattr(recorded, "succeeded", answer.succeeded) is answer.succeeded
        and getattr(recorded, "deleted", UNSET) in (UNSET, answer.succeeded)
        and (recorded.previous is UNSET or record_matches(before.get(wanted.key), recorded.previous))
    )


def shows_state(wanted: spec.Operation, recorded: Any) -> bool:
    """Return whether a result is more than the acknowledgement of a put or a delete."""
    if not isinstance(wanted, spec.Put | spec.Delete):
        return True
    return any(getattr(recorded, name, UNSET) is not UNSET for name in ("previous", "deleted"))


def record_matches(record: EtcdRecord | None, recorded: Any) -> bool:
    if record is None or recorded is None:
        return record is recorded
    return recorded.value == record.document and all(
        getattr(recorded, name) in (UNSET, getattr(record, name)) for name in NUMBERS
    )


def numbers_in(value: Any) -> Iterator[str]:
    match value:
        case Items(pairs):
            names = dict(pairs)
            if "value" in names:
                yield from (name for name in NUMBERS if name in names)
            else:
                yield from numbers_in(tuple(names.values()))
        case tuple():
            for item in value:
                yield from numbers_in(item)
