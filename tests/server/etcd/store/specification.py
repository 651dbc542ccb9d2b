"""The operations of the specification, translated to requests to the store."""

from typing import Any

from raftserver.etcd.store.requests import (
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    Put,
    Range,
    StoredKeyValue,
    Txn,
)
from raftserver.etcd.store.store import Store
from raftspec import keyvalue


def compare_and_set(key: bytes, expected: str | None, document: str) -> Txn:
    if expected is None:
        condition = Compare(CompareResult.EQUAL, CompareTarget.VERSION, key, 0)
    else:
        condition = Compare(CompareResult.EQUAL, CompareTarget.VALUE, key, expected.encode())
    return Txn((condition,), (Put(key, document.encode(), prev_kv=True),), (Range(key),))


def carry_out(store: Store, operation: keyvalue.Operation) -> keyvalue.OperationResult:
    """Execute an operation; return the store's response as a result of the specification."""
    response: Any
    match operation:
        case keyvalue.PutDocument(key, document):
            response = store.apply(Put(key.encode(), document.encode(), prev_kv=True))
            return keyvalue.OperationResult(True, documents(response.prev_kv))
        case keyvalue.DeleteDocument(key):
            response = store.apply(DeleteRange(key.encode(), prev_kv=True))
            return keyvalue.OperationResult(response.deleted > 0, documents(*response.prev_kvs))
        case keyvalue.CompareAndSet(key, expected, document):
            response = store.apply(compare_and_set(key.encode(), expected, document))
            (inner,) = response.responses
            found = documents(inner.prev_kv) if response.succeeded else documents(*inner.kvs)
            return keyvalue.OperationResult(response.succeeded, found)
        case keyvalue.GetDocument(key):
            response = store.read(Range(key.encode()))
            return keyvalue.OperationResult(response.count > 0, documents(*response.kvs))
        case keyvalue.ListPrefix(prefix):
            start = prefix.encode()
            end = start[:-1] + bytes([start[-1] + 1]) if start else b"\0"
            return keyvalue.OperationResult(True, documents(*store.read(Range(start or b"\0", end)).kvs))


def documents(*kvs: StoredKeyValue | None) -> tuple[tuple[str, str], ...]:
    """Return the existing keys with their documents."""
    return tuple((kv.key.decode(), kv.value.decode()) for kv in kvs if kv)
