"""Conversion between protobuf messages and the store's requests and responses."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Any, NamedTuple

from msgspec.structs import asdict

from raftserver.common.time_slicing import Steps
from raftserver.etcd.api_methods import MAX_NESTED_TXNS, nested_too_deep
from raftserver.etcd.proto import mvcc_pb2 as mvcc
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.store import errors
from raftserver.etcd.store import requests as store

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


def txn_request(message: rpc.TxnRequest, max_operations: int, level: int = 1) -> store.Txn:
    """Convert a transaction that is nested `level` levels deep.

    Raises RequestError for an invalid operation, more than `max_operations` operations in a list, and too many levels.
    These limits are checked first, as converting a message with a million operations would take long.
    """
    count = max(len(message.compare), len(message.success), len(message.failure))
    if count > max_operations:
        raise errors.too_many_operations()
    if level > MAX_NESTED_TXNS:
        raise nested_too_deep()
    return store.Txn(
        tuple(map(compare, message.compare)),
        tuple(operation(child, max_operations - count, level) for child in message.success),
        tuple(operation(child, max_operations - count, level) for child in message.failure),
    )


MAX_NESTED_OPERATIONS = 3_000
"""The most operations in a transaction, counting nested transactions. A large --max-txn-ops raises this limit."""


def count_operations(message: rpc.TxnRequest, max_txn_ops: int) -> int:
    """Return the number of operations, including those of nested transactions. Raises RequestError for too many."""
    max_operations = max(MAX_NESTED_OPERATIONS, 2 * max_txn_ops)
    count = sum(1 for _ in islice(all_operations(message), max_operations + 1))
    if count > max_operations:
        raise errors.too_many_operations()
    return count


def all_operations(message: rpc.TxnRequest) -> Iterator[rpc.RequestOp]:
    for child in chain(message.success, message.failure):
        yield child
        if child.HasField("request_txn"):
            yield from all_operations(child.request_txn)


def operation(message: rpc.RequestOp, max_operations: int, level: int) -> store.Operation:
    """Convert one operation of a transaction. An empty operation fails with the same misleading message as in etcd."""
    name = message.WhichOneof("request")
    if name is None:
        raise errors.key_not_found()
    if name == "request_range":
        return range_request(message.request_range)
    if name == "request_put":
        return put_request(message.request_put)
    if name == "request_delete_range":
        return delete_range_request(message.request_delete_range)
    return txn_request(message.request_txn, max_operations, level + 1)


def compare(message: rpc.Compare) -> store.Compare:
    """Convert a comparison. Its target selects which field holds the operand; an unset field means 0 or empty."""
    try:
        result = store.CompareResult(message.result)
        target = store.CompareTarget(message.target)
    except ValueError:
        text = "raftproof: unknown target or result of a comparison"
        raise errors.RequestError(errors.Code.INVALID_ARGUMENT, text) from None
    return store.Compare(result, target, message.key, getattr(message, store.FIELDS[target.name]), message.range_end)


# Responses


def key_value(kv: store.StoredKeyValue) -> mvcc.KeyValue:
    return mvcc.KeyValue(**asdict(kv))  # the fields have the same names


def event(change: store.KeyEvent, with_prev_kv: bool) -> mvcc.Event:
    return mvcc.Event(
        type=mvcc.Event.DELETE if change.is_deletion else mvcc.Event.PUT,
        kv=key_value(change.kv),
        prev_kv=key_value(change.prev_kv) if with_prev_kv and change.prev_kv else None,
    )


STEP_KEYS = 50
"""How many keys are converted to protobuf in one step, which takes about 0.15 ms."""


def response_message(response: store.Response, header: rpc.ResponseHeader) -> Steps[Any]:
    conversion = RESPONSES[type(response)]
    message = conversion.message_type(header=header)
    yield from conversion.fill(message, response)
    return message


def fill_key_values(field: Any, kvs: Sequence[store.StoredKeyValue]) -> Steps[None]:
    for start in range(0, len(kvs), STEP_KEYS):
        field.extend(map(key_value, kvs[start : start + STEP_KEYS]))
        yield


def fill_range_response(message: rpc.RangeResponse, response: store.RangeResponse) -> Steps[None]:
    message.more = response.more
    message.count = response.count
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
    for result in response.responses:
        conversion = RESPONSES[type(result)]
        inner = getattr(message.responses.add(), conversion.txn_field)
        inner.header.revision = result.revision
        yield from conversion.fill(inner, result)


class ResponseConversion(NamedTuple):
    """How to convert one type of the store's responses."""

    txn_field: str
    """The field of `rpc.ResponseOp` that holds this type of response inside a transaction's response."""
    message_type: type[Any]
    fill: Callable[[Any, Any], Iterable[None]]
    """A generator function that copies the fields of a store response into its protobuf message, in steps."""


RESPONSES: dict[type, ResponseConversion] = {
    store.RangeResponse: ResponseConversion("response_range", rpc.RangeResponse, fill_range_response),
    store.PutResponse: ResponseConversion("response_put", rpc.PutResponse, fill_put_response),
    store.DeleteRangeResponse: ResponseConversion(
        "response_delete_range", rpc.DeleteRangeResponse, fill_delete_range_response
    ),
    store.TxnResponse: ResponseConversion("response_txn", rpc.TxnResponse, fill_txn_response),
}
