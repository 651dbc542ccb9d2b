"""The request and response types of the etcd model. docs/reference/histories.md describes their formats.

Unknown fields are errors, because a misspelled field would never be checked and so could hide a violation.
"""

import operator
import sys
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal
from typing import Annotated, Any, Literal, NamedTuple

import msgspec
from msgspec import UNSET, UnsetType

from raftproof.judging.history.events import UNKNOWN, Operation
from raftproof.judging.history.values import ResultAtRevision, from_hashable, text_of
from raftspec import keyvalue as spec

NUMBERS = ("version", "create_revision", "mod_revision")
"""The names of the counters that etcd keeps for each key."""

SIGNS: dict[str, Callable[[Any, Any], bool]] = {
    "=": operator.eq,
    "!=": operator.ne,
    ">": operator.gt,
    "<": operator.lt,
}

EXPIRE = "expire"
"""The function of the operation that stands for the expiry of a lease. A history cannot contain it."""

FIRST_REVISION = 1
"""The revision of an empty store."""

UNROUNDED = Context(prec=MAX_PREC, Emin=MIN_EMIN, Emax=MAX_EMAX)

MAX_DIGITS = 400
"""The maximum number of digits to which an exponent is expanded, because 1e999999999 would exhaust the memory."""


class EtcdRecord(NamedTuple):
    """What etcd stores for a key: its value, version, create_revision, mod_revision and lease.

    A number that does not appear in the history is not tracked, and stays 0.
    """

    document: spec.Document
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    lease: int = 0


class Document(str):
    """The canonical JSON text of a value."""

    __slots__ = ()


Number = Annotated[int, msgspec.Meta(ge=0)]


class Comparison(msgspec.Struct, forbid_unknown_fields=True):
    """A condition of an etcd transaction, such as "the version of key x equals 3"."""

    key: str
    target: Literal["value", "version", "create_revision", "mod_revision"] = "value"
    sign: Literal["=", "!=", ">", "<"] = "="
    value: Any = None

    def __post_init__(self) -> None:
        if self.target == "value" and self.sign not in ("=", "!="):
            raise ValueError("values can only be compared with = and !=")
        self.value = converted(self.value, Document if self.target == "value" else Number)

    def is_true(self, record: EtcdRecord | None) -> bool:
        """Evaluate this condition on a key's value and metadata. `record` is None if the key does not exist.

        A missing key has version 0 and revisions 0, and every comparison of its value is false.
        """
        if self.target == "value":
            return record is not None and SIGNS[self.sign](record.document, self.value)
        return SIGNS[self.sign](getattr(record, self.target) if record else 0, self.value)


class InnerOperation(msgspec.Struct, forbid_unknown_fields=True):
    """An operation in a transaction."""

    f: Literal["get", "put", "delete"]
    key: str
    value: Any = None
    lease: int = 0


class RangeOptions(msgspec.Struct, forbid_unknown_fields=True):
    """The options of a range read: its exclusive `end` (None for no end), and a `limit` (0 for no limit)."""

    end: str | None = None
    limit: Number = 0


class Transaction(msgspec.Struct, forbid_unknown_fields=True):
    """A transaction request, which runs `success` if all comparisons are true, and otherwise `failure`."""

    compare: tuple[Comparison, ...] = ()
    success: tuple[InnerOperation, ...] = ()
    failure: tuple[InnerOperation, ...] = ()


class RecordResult(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """A key's value, version and revisions, as they appear in a response."""

    value: Document
    version: Number | UnsetType = UNSET
    create_revision: Number | UnsetType = UNSET
    mod_revision: Number | UnsetType = UNSET


class ListedRecord(RecordResult, kw_only=True):
    """One entry in a list of key-value pairs: a key with its value, version and revisions."""

    key: str


class RangeRecord(ListedRecord, kw_only=True):
    """A key-value pair that a range read returned. It has no value if the client asked only for keys."""

    value: Document | UnsetType = UNSET  # type: ignore[assignment]


class RangeResult(msgspec.Struct, forbid_unknown_fields=True):
    """The result of a range read. `count` includes the records that were omitted because of the limit."""

    records: tuple[RangeRecord, ...]
    count: Number | UnsetType = UNSET


class InitialStore(msgspec.Struct, forbid_unknown_fields=True):
    """The revision and the key-value pairs that the store held before the history began."""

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
    "range": RangeResult,
    "compact": Literal["compacted", "future"] | None,
    "has_revision": bool | Literal["future"],
    "grant": None,
    "revoke": None,
}


@dataclass(frozen=True)
class LeasedPut(spec.PutDocument):
    """A put whose key is deleted when the lease is revoked or expires."""

    lease: int


class KeyRange(NamedTuple):
    """A request to read all keys in the half-open range [`start`, `end`)."""

    start: str
    end: str | None
    limit: int = 0

    def covers(self, key: str) -> bool:
        return self.start <= key and (self.end is None or key < self.end)


class Maintenance(NamedTuple):
    """An operation without a key, such as a compaction or a lease revocation. `number` is its revision or lease."""

    function: str
    number: int


EtcdOperation = spec.Write | spec.GetDocument | KeyRange | Maintenance


class EtcdRequest(NamedTuple):
    """Any request, expressed as a transaction. A single operation is a transaction without comparisons."""

    compare: tuple[Comparison, ...]
    success: tuple[EtcdOperation, ...]
    failure: tuple[EtcdOperation, ...] = ()


class EtcdResponse(NamedTuple):
    """Any response, expressed as the result of a transaction.

    Attributes:
        revision: The store's revision after the request, or None if it is not recorded.
        succeeded: Whether all comparisons were true.
        results: The result of each executed operation, or None if these are not recorded.
    """

    revision: int | None
    succeeded: bool
    results: tuple[Any, ...] | None


class EtcdMessages:
    """Parses the requests and results of a history, and caches them.

    The cache is keyed by object identity, because equality would confuse 1 with True.
    """

    def __init__(self) -> None:
        self._requests: dict[int, tuple[Operation, EtcdRequest]] = {}
        self._responses: dict[tuple[str, int], tuple[Any, EtcdResponse]] = {}

    def request(self, operation: Operation) -> EtcdRequest:
        """Return the parsed request of an operation. Raises ValueError if it is invalid."""
        if id(operation) not in self._requests:
            self._requests[id(operation)] = operation, request_of(operation)
        return self._requests[id(operation)][1]

    def response(self, operation: Operation, result: Any) -> EtcdResponse | None:
        """Return the parsed response, or None if the result is unknown. Raises ValueError if it is invalid."""
        if result is UNKNOWN:
            return None
        key = (operation.function, id(result))
        if key not in self._responses:
            self._responses[key] = result, response_of(operation.function, result)
        return self._responses[key][1]


def converted(value: Any, kind: Any) -> Any:
    """Convert a value from a history to the type `kind`. Raises ValueError if it does not fit."""
    return msgspec.convert(from_hashable(value), kind, dec_hook=lambda kind, value: kind(document_of(value)))


def document_of(value: Any) -> spec.Document:
    """Return a value as canonical JSON text, so that equal values, such as 1.0 and 1, have the same text."""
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


def require_matching_fields(branch: Sequence[EtcdOperation], responses: Sequence[InnerResult | None]) -> None:
    """Raise ValueError if a response in a transaction has a field that does not belong to its operation.

    An example is `deleted` in the response to a get. Such a field would never be checked.
    """
    if len(branch) != len(responses):
        return  # a wrong result, not an invalid one
    for wanted, response in zip(branch, responses, strict=True):
        function = {spec.GetDocument: "get", spec.DeleteDocument: "delete"}.get(type(wanted), "put")
        own = {"get": RecordResult, "put": PutResult, "delete": DeleteResult}[function].__struct_fields__
        for name in InnerResult.__struct_fields__:
            if name not in own and getattr(response, name, UNSET) is not UNSET:
                raise ValueError(f"the response to {function} has no field `{name}`")


def response_of(function: str, result: Any) -> EtcdResponse:
    revision, result = (result.revision, result.result) if isinstance(result, ResultAtRevision) else (None, result)
    found = converted(result, RESULTS[function])
    if function == "txn":
        return EtcdResponse(revision, found.succeeded, None if found.responses is UNSET else found.responses)
    return EtcdResponse(revision, True, (RangeResult(found) if function == "list" else found,))


def request_of(operation: Operation) -> EtcdRequest:
    if operation.function != "txn":
        return EtcdRequest((), (single_of(operation.function, operation.key, operation.value),))
    transaction: Transaction = converted(operation.value, Transaction)
    success, failure = (tuple(map(inner_of, inners)) for inners in (transaction.success, transaction.failure))
    return EtcdRequest(transaction.compare, success, failure)


def inner_of(inner: InnerOperation) -> EtcdOperation:
    if inner.lease and inner.f != "put":
        raise ValueError(f"only a put may have a lease, not a {inner.f}")
    if inner.lease:
        return LeasedPut(inner.key, converted(inner.value, Document), inner.lease)
    return single_of(inner.f, inner.key, inner.value)


def single_of(function: str, key: Hashable, value: Any) -> EtcdOperation:
    if function in ("compact", "has_revision", "grant", "revoke", EXPIRE):
        if key is not None:
            raise ValueError(f"{function} takes no key, but has {text_of(key)}")
        return Maintenance(function, converted(value, int))
    if not isinstance(key, str):
        raise ValueError(f"{function} needs a string as its key, not {text_of(key)}")
    if value is not None and function in ("get", "delete", "list"):
        raise ValueError(f"{function} takes no value, but has {text_of(value)}")
    return keyed_of(function, key, value)


def keyed_of(function: str, key: str, value: Any) -> EtcdOperation:
    match function:
        case "get":
            return spec.GetDocument(key)
        case "put":
            return spec.PutDocument(key, converted(value, Document))
        case "delete":
            return spec.DeleteDocument(key)
        case "list":
            stem = key.rstrip(chr(sys.maxunicode))
            return KeyRange(key, stem[:-1] + chr(ord(stem[-1]) + 1) if stem else None)
        case "range":
            options: RangeOptions = converted(value, RangeOptions)
            return KeyRange(key, options.end, options.limit)
    if not (isinstance(value, tuple) and len(value) == 2):
        raise ValueError(f"cas needs [expected, new], not {text_of(value)}")
    return spec.CompareAndSet(key, *converted(value, tuple[Document | None, Document]))
