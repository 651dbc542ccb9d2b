"""The requests and results of the model `etcd`, as types. The docstring of `etcd` has their forms.

Unknown fields are errors: a misspelled one would never be compared, and so could hide a fault.
"""

import operator
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal
from typing import Annotated, Any, Literal, NamedTuple

import msgspec
from msgspec import UNSET, UnsetType

from raftproof.history.events import Operation
from raftproof.history.values import from_hashable, text_of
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


class EtcdRequest(NamedTuple):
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
        function = {spec.GetDocument: "get", spec.PutDocument: "put", spec.DeleteDocument: "delete"}[type(wanted)]
        own = {"get": RecordResult, "put": PutResult, "delete": DeleteResult}[function].__struct_fields__
        for name in InnerResult.__struct_fields__:
            if name not in own and getattr(response, name, UNSET) is not UNSET:
                raise ValueError(f"the response to {function} has no field `{name}`")


def request_of(operation: Operation) -> EtcdRequest:
    """Return the request of an operation. Raises ValueError if it is invalid."""
    if operation.function != "txn":
        return EtcdRequest((), (single_of(operation.function, operation.key, operation.value),))
    transaction: Transaction = converted(operation.value, Transaction)
    success, failure = (
        tuple(single_of(inner.f, inner.key, inner.value) for inner in inners)
        for inners in (transaction.success, transaction.failure)
    )
    return EtcdRequest(transaction.compare, success, failure)


def single_of(function: str, key: Hashable, value: Any) -> spec.Operation:
    """Return an operation of the specification. Raises ValueError if it is invalid."""
    if not isinstance(key, str):
        raise ValueError(f"{function} needs a string as its key, not {text_of(key)}")
    if value is not None and function in ("get", "delete", "list"):
        raise ValueError(f"expected no value of {function}, not {text_of(value)}")
    match function:
        case "get":
            return spec.GetDocument(key)
        case "put":
            return spec.PutDocument(key, converted(value, Document))
        case "delete":
            return spec.DeleteDocument(key)
        case "list":
            return spec.ListPrefix(key)
    if not (isinstance(value, tuple) and len(value) == 2):
        raise ValueError(f"cas needs [expected, new], not {text_of(value)}")
    return spec.CompareAndSet(key, *converted(value, tuple[Document | None, Document]))
