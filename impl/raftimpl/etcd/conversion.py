"""Conversion between protobuf messages and the requests and responses of the store."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Any

from msgspec.structs import asdict

from raftimpl.etcd.proto import mvcc_pb2 as mvcc
from raftimpl.etcd.proto import rpc_pb2 as rpc
from raftimpl.etcd.service import MAX_NESTED_TXNS, nested_too_deep
from raftimpl.store import errors
from raftimpl.store import requests as store
from raftimpl.store.contents import Steps

# Requests


def range_request(message: rpc.RangeRequest) -> store.Range:
    """Return the range request. As in etcd, an unknown sort order or target means the default."""
    return store.Range(
        message.key,
        message.range_end,
        message.limit,
        message.revision,
        SORT_ORDERS.get(message.sort_order, store.SortOrder.NONE),
        SORT_TARGETS.get(message.sort_target, store.SortTarget.KEY),
        message.serializable,
        message.keys_only,
        message.count_only,
        message.min_mod_revision,
        message.max_mod_revision,
        message.min_create_revision,
        message.max_create_revision,
    )


SORT_ORDERS = {int(order): order for order in store.SortOrder}
SORT_TARGETS = {int(target): target for target in store.SortTarget}


def put_request(message: rpc.PutRequest) -> store.Put:
    return store.Put(
        message.key, message.value, message.lease, message.prev_kv, message.ignore_value, message.ignore_lease
    )


def delete_range_request(message: rpc.DeleteRangeRequest) -> store.DeleteRange:
    return store.DeleteRange(message.key, message.range_end, message.prev_kv)


def txn_request(message: rpc.TxnRequest, most: int, level: int = 1) -> store.Txn:
    """Return the transaction at a nesting level.

    Raises RequestError for an invalid operation, more than `most` operations in a list, and too many levels. These
    limits are checked first, as converting a message with a million operations would take long.
    """
    count = max(len(message.compare), len(message.success), len(message.failure))
    if count > most:
        raise errors.too_many_operations()
    if level > MAX_NESTED_TXNS:
        raise nested_too_deep()
    return store.Txn(
        tuple(map(compare, message.compare)),
        tuple(operation(each, most - count, level) for each in message.success),
        tuple(operation(each, most - count, level) for each in message.failure),
    )


MAX_NESTED_OPERATIONS = 3_000
"""Operations in a transaction, including those of nested transactions, unless --max-txn-ops allows more."""


def count_operations(message: rpc.TxnRequest, max_txn_ops: int) -> int:
    """Return the number of operations, including those of nested transactions. Raises RequestError for too many."""
    most = max(MAX_NESTED_OPERATIONS, 2 * max_txn_ops)
    count = sum(1 for _ in islice(all_operations(message), most + 1))
    if count > most:
        raise errors.too_many_operations()
    return count


def all_operations(message: rpc.TxnRequest) -> Iterator[rpc.RequestOp]:
    for each in chain(message.success, message.failure):
        yield each
        if each.HasField("request_txn"):
            yield from all_operations(each.request_txn)


OPERATIONS: dict[str, Callable[[Any], store.Operation]] = {
    "request_range": range_request,
    "request_put": put_request,
    "request_delete_range": delete_range_request,
}


def operation(message: rpc.RequestOp, most: int, level: int) -> store.Operation:
    """Return an operation of a transaction. If it is missing, the error has the same misleading text as in etcd."""
    name = message.WhichOneof("request")
    if name is None:
        raise errors.key_not_found()
    if name == "request_txn":
        return txn_request(message.request_txn, most, level + 1)
    return OPERATIONS[name](getattr(message, name))


def compare(message: rpc.Compare) -> store.Compare:
    """Return the condition. Its target selects the field of the operand; unset means 0 or empty."""
    try:
        result, target = store.CompareResult(message.result), store.CompareTarget(message.target)
    except ValueError:
        text = "raftproof: unknown target or result of a comparison"
        raise errors.RequestError(errors.Code.INVALID_ARGUMENT, text) from None
    return store.Compare(result, target, message.key, getattr(message, store.FIELDS[target.name]), message.range_end)


# Responses


def key_value(kv: store.KeyValue) -> mvcc.KeyValue:
    return mvcc.KeyValue(**asdict(kv))  # the fields have the same names


def event(change: store.Event, with_prev_kv: bool) -> mvcc.Event:
    return mvcc.Event(
        type=mvcc.Event.DELETE if change.is_deletion else mvcc.Event.PUT,
        kv=key_value(change.kv),
        prev_kv=key_value(change.prev_kv) if with_prev_kv and change.prev_kv else None,
    )


STEP_KEYS = 50
"""Keys to convert in one step, which takes about 0.15 ms."""


def response_message(response: store.Response, header: rpc.ResponseHeader) -> Steps[Any]:
    _, message_type, fill = RESPONSES[type(response)]
    message = message_type(header=header)
    yield from fill(message, response)
    return message


def fill_key_values(field: Any, kvs: Sequence[store.KeyValue]) -> Steps[None]:
    for start in range(0, len(kvs), STEP_KEYS):
        field.extend(map(key_value, kvs[start : start + STEP_KEYS]))
        yield


def fill_range_response(message: rpc.RangeResponse, response: store.RangeResponse) -> Steps[None]:
    message.more, message.count = response.more, response.count
    yield from fill_key_values(message.kvs, response.kvs)


def fill_put_response(message: rpc.PutResponse, response: store.PutResponse) -> Iterable[None]:
    if response.prev_kv is not None:
        message.prev_kv.CopyFrom(key_value(response.prev_kv))
    return ()  # this is the most frequent response, and a generator would take longer


def fill_delete_range_response(message: rpc.DeleteRangeResponse, response: store.DeleteRangeResponse) -> Steps[None]:
    message.deleted = response.deleted
    yield from fill_key_values(message.prev_kvs, response.prev_kvs)


def fill_txn_response(message: rpc.TxnResponse, response: store.TxnResponse) -> Steps[None]:
    """Set the responses to the operations. Their headers contain only the revision."""
    message.succeeded = response.succeeded
    for each in response.responses:
        field, _, fill = RESPONSES[type(each)]
        inner = getattr(message.responses.add(), field)
        inner.header.revision = each.revision
        yield from fill(inner, each)


RESPONSES: dict[type, tuple[str, type[Any], Callable[[Any, Any], Iterable[None]]]] = {
    store.RangeResponse: ("response_range", rpc.RangeResponse, fill_range_response),
    store.PutResponse: ("response_put", rpc.PutResponse, fill_put_response),
    store.DeleteRangeResponse: ("response_delete_range", rpc.DeleteRangeResponse, fill_delete_range_response),
    store.TxnResponse: ("response_txn", rpc.TxnResponse, fill_txn_response),
}
"""By type of response: its field in a transaction's response, its message, and the function that sets the fields."""
