"""Client requests, in both the store's format and the history format."""

from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple

from raftserver.etcd.store import requests as store
from raftserver.etcd.store.requests import (
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    Put,
    Range,
    StoredKeyValue,
    Txn,
    Write,
)

KEYS = ("key/a", "key/b", "key/c", "key/d")
"""The keys that clients read and write. There are only a few, so that requests conflict."""

PREFIX = "key/"
PREFIX_END = "key0"
"""The first key after all keys with the prefix."""

SIGNS = {
    "=": CompareResult.EQUAL,
    ">": CompareResult.GREATER,
    "<": CompareResult.LESS,
    "!=": CompareResult.NOT_EQUAL,
}

TARGETS = {store.FIELDS[target.name]: target for target in CompareTarget}

Json = Any


class ClientOperation(NamedTuple):
    """An operation in the form of a history (`function`, `key`, `value`) and of the store (`request`)."""

    function: str
    key: str | None
    value: Json
    request: Write | Range

    @property
    def is_stale(self) -> bool:
        """Return whether the operation is a serializable read, which may return old data."""
        return isinstance(self.request, Range) and self.request.serializable


def get(key: str, is_stale: bool = False) -> ClientOperation:
    return ClientOperation("get", key, None, Range(key.encode(), serializable=is_stale))


def get_all(is_stale: bool = False) -> ClientOperation:
    request = Range(PREFIX.encode(), PREFIX_END.encode(), serializable=is_stale)
    return ClientOperation("list", PREFIX, None, request)


def put(key: str, value: str, lease: int = 0) -> ClientOperation:
    return ClientOperation("put", key, value, Put(key.encode(), value.encode(), lease, prev_kv=True))


def delete(key: str) -> ClientOperation:
    return ClientOperation("delete", key, None, DeleteRange(key.encode(), prev_kv=True))


def compare_and_set(key: str, old: str | None, new: str) -> ClientOperation:
    """Write a key if it has the value `old`, or if it does not exist (None)."""
    if old is None:  # the create revision of a missing key is 0
        condition = Compare(CompareResult.EQUAL, CompareTarget.CREATE, key.encode(), 0)
    else:
        condition = Compare(CompareResult.EQUAL, CompareTarget.VALUE, key.encode(), old.encode())
    return ClientOperation("cas", key, [old, new], Txn((condition,), (Put(key.encode(), new.encode()),), ()))


def txn(condition: Json, success: list[Json], failure: list[Json]) -> ClientOperation:
    """Return a transaction that is given in the form of histories."""
    operand = condition["value"].encode() if condition["target"] == "value" else condition["value"]
    compare = Compare(SIGNS[condition["sign"]], TARGETS[condition["target"]], condition["key"].encode(), operand)
    request = Txn((compare,), tuple(map(inner_request, success)), tuple(map(inner_request, failure)))
    value = {"compare": [condition], "success": success, "failure": failure}
    return ClientOperation("txn", None, value, request)


def inner_request(one: Json) -> Any:
    """Return an operation of a transaction in the form of the store."""
    match one["f"]:
        case "get":
            return get(one["key"]).request
        case "put":
            return put(one["key"], one["value"]).request
    return delete(one["key"]).request


def random_txn(random: Random, new_value: Callable[[], str]) -> ClientOperation:
    """Compare a random key, then read, write or delete one or two keys. `new_value` returns unique values."""

    def branch() -> list[Json]:
        keys = random.sample(KEYS, random.randint(1, 2))  # etcd refuses to write a key twice
        operations = []
        for key in keys:
            operation = {"f": random.choice(("get", "put", "put", "delete")), "key": key}
            if operation["f"] == "put":
                operation["value"] = new_value()
            operations.append(operation)
        return operations

    target = random.choice(("version", "mod_revision", "create_revision"))
    sign = random.choice(tuple(SIGNS))
    number = random.randrange(3 if target == "version" else 60)
    return txn({"key": random.choice(KEYS), "target": target, "sign": sign, "value": number}, branch(), branch())


def kv_json(kv: StoredKeyValue | None) -> Json:
    """Return a key-value pair in the form of histories."""
    if kv is None:
        return None
    return {
        "value": kv.value.decode(),
        "version": kv.version,
        "create_revision": kv.create_revision,
        "mod_revision": kv.mod_revision,
    }


def result_of(function: str, value: Json, response: Any) -> Json:
    """Return the response to an operation in the form of histories."""
    match function:
        case "get":
            return kv_json(next(iter(response.kvs), None))
        case "list":
            return [{"key": kv.key.decode(), **kv_json(kv)} for kv in response.kvs]
        case "put":
            return {"previous": kv_json(response.prev_kv)}
        case "delete":
            return {"deleted": response.deleted, "previous": kv_json(next(iter(response.prev_kvs), None))}
        case "cas":
            return response.succeeded
    branch = value["success" if response.succeeded else "failure"]  # a transaction
    results = [result_of(one["f"], None, inner) for one, inner in zip(branch, response.responses, strict=True)]
    return {"succeeded": response.succeeded, "responses": results}


def written_keys(operation: ClientOperation, result: Json) -> dict[str, str | None]:
    """Return the keys that an acknowledged operation has written, with their values; None for a deletion."""
    match operation.function:
        case "put":
            return {str(operation.key): operation.value}
        case "delete":
            return {str(operation.key): None} if result["deleted"] else {}
        case "cas":
            return {str(operation.key): operation.value[1]} if result else {}
        case "txn":
            branch = operation.value["success" if result["succeeded"] else "failure"]
            return {
                one["key"]: one.get("value")
                for one, response in zip(branch, result["responses"], strict=True)
                if one["f"] == "put" or (one["f"] == "delete" and response["deleted"])
            }
    return {}
