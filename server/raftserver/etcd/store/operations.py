"""Execute store requests. Based on etcd's etcdserver/apply.go, mvcc/kvstore_txn.go and lease/lessor.go.

The caller commits the changes. If a request raises RequestError, it may have made changes: the caller must roll back.
"""

import operator
from collections.abc import Callable, Iterator
from heapq import merge
from itertools import islice
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple

from raftserver.common.time_slicing import Steps
from raftserver.etcd.store import errors
from raftserver.etcd.store import requests as api
from raftserver.etcd.store.mvcc import STEP, Contents

KEYS_PER_OPERATION = 30
"""The cost of one operation in a transaction, as the number of keys that could be read in the same time."""

KEYS_PER_OLD_KEY = 5
"""The cost of reading a key at an old revision, as the number of current keys that could be read in the same time."""


def work_of(contents: Contents, request: api.Operation) -> int:
    """Return the approximate maximum number of keys that a read or a transaction reads.

    Each operation counts as KEYS_PER_OPERATION keys. Deleted keys do not count: each was counted when it was put.
    """
    if isinstance(request, api.Range):
        keys = contents.max_keys(request.key, request.range_end)
        if request.revision > 0:
            return KEYS_PER_OPERATION + KEYS_PER_OLD_KEY * keys
        limit = _keys_to_fetch(request)
        return KEYS_PER_OPERATION + (keys if limit is None else min(keys, limit))
    if not isinstance(request, api.Txn):
        return KEYS_PER_OPERATION
    conditions = sum(
        KEYS_PER_OPERATION + contents.max_keys(condition.key, condition.range_end) for condition in request.compare
    )
    branches = [
        sum(work_of(contents, operation) for operation in branch) for branch in (request.success, request.failure)
    ]
    return KEYS_PER_OPERATION + conditions + max(branches)


# Writes


def put(contents: Contents, request: api.Put) -> api.PutResponse:
    """Write a key.

    Raises RequestError if its lease is missing, or if `ignore_value` or `ignore_lease` need a missing key.
    """
    _require_lease(contents, request)
    _require_key(contents, request)
    before = contents.current.get(request.key)
    value = before.value if before and request.ignore_value else request.value
    lease = before.lease if before and request.ignore_lease else request.lease
    contents.put(request.key, value, lease)
    return api.PutResponse(contents.newest, before if request.prev_kv else None)


def _require_lease(contents: Contents, request: api.Put) -> None:
    if request.lease and request.lease not in contents.leases:
        raise errors.lease_not_found()


def _require_key(contents: Contents, request: api.Put) -> None:
    if (request.ignore_value or request.ignore_lease) and request.key not in contents.current:
        raise errors.key_not_found()


def delete_range(contents: Contents, request: api.DeleteRange) -> Steps[api.DeleteRangeResponse]:
    before: list[api.StoredKeyValue] = []
    while part := list(islice(contents.current_range(request.key, request.range_end), STEP)):
        for kv in part:
            contents.delete(kv.key)
        before += part
        yield
    return api.DeleteRangeResponse(contents.newest, len(before), tuple(before) if request.prev_kv else ())


def compact(contents: Contents, request: api.Compaction) -> api.EmptyResponse:
    """Remove the versions that were replaced before a revision.

    Raises RequestError for a compacted or future revision.
    """
    if request.revision <= contents.compact_revision:
        raise errors.compacted()
    if request.revision > contents.revision:
        raise errors.future_revision()
    contents.compact(request.revision)
    return api.EmptyResponse(contents.revision)


def grant_lease(contents: Contents, request: api.LeaseGrant) -> api.LeaseResponse:
    contents.leases.grant(request.id, request.ttl)
    return api.LeaseResponse(contents.revision, request.id, contents.leases[request.id].ttl)


def revoke_lease(contents: Contents, request: api.LeaseRevoke | api.LeaseExpire) -> Steps[api.EmptyResponse]:
    """Remove a lease and delete its keys, in order, at one revision.

    Raises RequestError if the lease does not exist.
    """
    if request.id not in contents.leases:
        raise errors.lease_not_found()
    keys = yield from _merge_sort(list(contents.leases[request.id].keys))
    while part := list(islice(keys, STEP)):
        for key in part:
            contents.delete(key)
        yield
    del contents.leases[request.id]
    return api.EmptyResponse(contents.newest)


def keep_lease_alive(contents: Contents, request: api.LeaseKeepAlive) -> api.LeaseResponse:
    """Renew a lease, and return its TTL, or 0 if the lease does not exist. The leader tracks the deadline."""
    lease = contents.leases.get(request.id)
    if lease:
        contents.leases.renew(request.id)
    return api.LeaseResponse(contents.revision, request.id, lease.ttl if lease else 0)


def expire_lease(contents: Contents, request: api.LeaseExpire) -> Steps[api.EmptyResponse]:
    """Remove an expired lease. Do nothing if the lease was renewed or no longer exists."""
    lease = contents.leases.get(request.id)
    if not lease or lease.renewal != request.renewal:
        return api.EmptyResponse(contents.revision)
    return (yield from revoke_lease(contents, request))


def alarm(contents: Contents, request: api.Alarm) -> api.EmptyResponse:
    contents.alarms = contents.alarms | {request.member} if request.is_active else contents.alarms - {request.member}
    return api.EmptyResponse(contents.revision)


def set_base(contents: Contents, request: api.RevisionBase) -> api.EmptyResponse:
    if contents.awaits_base and request.revision > contents.revision:
        contents.revision = request.revision
        contents.set_compact_revision(request.revision)
        contents.awaits_base = False
    return api.EmptyResponse(contents.revision)


SMALL_WRITES: dict[type, Callable[[Contents, Any], Any]] = {
    api.Put: put,
    api.Alarm: alarm,
    api.RevisionBase: set_base,
    api.Compaction: compact,
    api.LeaseGrant: grant_lease,
    api.LeaseKeepAlive: keep_lease_alive,
}

DELETIONS: dict[type, Callable[[Contents, Any], Steps[Any]]] = {
    api.DeleteRange: delete_range,
    api.LeaseRevoke: revoke_lease,
    api.LeaseExpire: expire_lease,
}
"""The handlers of the requests that delete keys. They run in steps, because one request can delete many keys."""


def write(contents: Contents, request: api.Write, with_reads: bool = True) -> Steps[Any]:
    """Execute any write, and return its response. No other write may happen between the steps."""
    small = SMALL_WRITES.get(type(request))
    if small:
        return small(contents, request)
    if isinstance(request, api.Txn):
        return (yield from run_transaction(contents, request, with_reads=with_reads))
    return (yield from DELETIONS[type(request)](contents, request))


# Ranges

bounds_of = attrgetter("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision")
"""Returns the minimum and maximum mod and create revisions by which a range request filters; 0 means no filter."""


def read_range(contents: Contents, request: api.Range, newest: int) -> Steps[api.RangeResponse]:
    """Return the response to a range request, at the newest revision or at the requested one.

    Raises RequestError for a compacted or future revision. `count` is the number of all keys in the range, regardless
    of filters and the limit.
    """
    revision = readable_revision(contents, request.revision, newest)
    kvs, count = yield from contents.range_at(request.key, request.range_end, revision, _keys_to_fetch(request))
    if any(bounds_of(request)):
        min_mod, max_mod, min_create, max_create = bounds_of(request)
        found: list[api.StoredKeyValue] = []
        for start in range(0, len(kvs), STEP):
            found += [
                kv
                for kv in kvs[start : start + STEP]
                if min_mod <= kv.mod_revision <= (max_mod or inf)
                and min_create <= kv.create_revision <= (max_create or inf)
            ]
            yield
        kvs = found
    kvs = yield from _sorted(request, kvs)
    more = 0 < request.limit < len(kvs)
    if more:
        del kvs[request.limit :]
    if request.keys_only:
        kvs = yield from _collected(
            api.StoredKeyValue(kv.key, kv.create_revision, kv.mod_revision, kv.version, b"", kv.lease) for kv in kvs
        )
    return api.RangeResponse(newest, tuple(kvs), more, count)


def readable_revision(contents: Contents, revision: int, newest: int) -> int:
    """Return the revision to read at; 0 means the newest. Raises RequestError if it is compacted or in the future."""
    if revision > newest:
        raise errors.future_revision()
    if revision <= 0:
        return newest
    if revision < contents.compact_revision:
        raise errors.compacted()
    return revision


def _keys_to_fetch(request: api.Range) -> int | None:
    """Return how many keys a range request must read, or None for all. One key beyond the limit determines `more`.

    As in etcd, this also holds if a sort target but no sort order is given: the first keys are fetched, then sorted.
    """
    if request.count_only:
        return 0
    if request.limit <= 0 or request.sort_order is not api.SortOrder.NONE or any(bounds_of(request)):
        return None
    return request.limit + 1


def _sorted(request: api.Range, kvs: list[api.StoredKeyValue]) -> Steps[list[api.StoredKeyValue]]:
    """Sort key-value pairs that are in the order of their keys.

    Equal ones keep that order, also when descending. With a limit, return only one more than the limit.
    """
    if request.sort_target is api.SortTarget.KEY and request.sort_order is not api.SortOrder.DESCEND:
        return kvs
    key = attrgetter(api.FIELDS[request.sort_target.name])
    is_reverse = request.sort_order is api.SortOrder.DESCEND
    in_order = yield from _merge_sort(kvs, key, is_reverse)
    most = min(request.limit, len(kvs)) + 1 if request.limit > 0 else None
    return (yield from _collected(islice(in_order, most)))


def _merge_sort(items: list[Any], key: Any = None, reverse: bool = False) -> Steps[Iterator[Any]]:
    """Like `sorted`, but sort short runs in steps, and return an iterator that merges them."""
    runs = []
    for start in range(0, len(items), STEP):
        runs.append(sorted(items[start : start + STEP], key=key, reverse=reverse))
        yield
    return iter(merge(*runs, key=key, reverse=reverse))


def _collected(kvs: Iterator[api.StoredKeyValue]) -> Steps[list[api.StoredKeyValue]]:
    result: list[api.StoredKeyValue] = []
    while part := list(islice(kvs, STEP)):
        result += part
        yield
    return result


# Transactions: conditions, then operations, atomically at one revision. All conditions, also those of nested
# transactions, refer to the state before the outer transaction.


class TxnBranch(NamedTuple):
    """The selected branch of a transaction: whether the conditions hold, and the operations to execute."""

    succeeded: bool
    steps: tuple[api.Range | api.Put | api.DeleteRange | TxnBranch, ...]


def run_transaction(
    contents: Contents, request: api.Txn, newest: int | None = None, with_reads: bool = True
) -> Steps[api.TxnResponse]:
    """Execute a transaction.

    Raises RequestError if an operation is refused; the caller must then roll back. Between the steps of a transaction
    that only reads, the store may change; `newest` is the revision at its start. Without `with_reads`, the ranges
    return no keys: they change nothing, and can take long.

    Like etcd, check the puts first, then the ranges. etcd crashes if an operation fails after these checks (for
    example, a put that keeps the value of a key which the transaction has deleted); here the transaction is refused.
    """
    branch = _choose(contents, request)
    operations = list(_operations(branch))
    for operation in operations:
        if isinstance(operation, api.Put):
            _require_key(contents, operation)
            _require_lease(contents, operation)
    for operation in operations:
        if isinstance(operation, api.Range) and operation.revision:
            readable_revision(contents, operation.revision, contents.revision)
            if operation.revision < contents.compact_revision:  # as in etcd, also for a negative one
                raise errors.compacted()
    responses = yield from _execute(contents, branch, newest, with_reads)
    return api.TxnResponse(newest or contents.newest, branch.succeeded, responses)


def _choose(contents: Contents, request: api.Txn) -> TxnBranch:
    succeeded = all(_holds(contents, compare) for compare in request.compare)
    steps = request.success if succeeded else request.failure
    return TxnBranch(succeeded, tuple(_choose(contents, step) if isinstance(step, api.Txn) else step for step in steps))


def _operations(branch: TxnBranch) -> Iterator[api.Range | api.Put | api.DeleteRange]:
    for step in branch.steps:
        if isinstance(step, TxnBranch):
            yield from _operations(step)
        else:
            yield step


def _execute(
    contents: Contents, branch: TxnBranch, newest: int | None, with_reads: bool
) -> Steps[tuple[api.OperationResponse, ...]]:
    responses: list[api.OperationResponse] = []
    for step in branch.steps:
        if isinstance(step, TxnBranch):
            # In etcd, the response of a nested transaction has no revision.
            inner = yield from _execute(contents, step, newest, with_reads)
            responses.append(api.TxnResponse(0, step.succeeded, inner))
        elif not isinstance(step, api.Range):
            responses.append((yield from write(contents, step)))
        elif with_reads:
            responses.append((yield from read_range(contents, step, newest or contents.newest)))
        else:
            responses.append(api.RangeResponse(0))
        yield
    return tuple(responses)


# Conditions

COMPARISONS: dict[api.CompareResult, Callable[[Any, Any], bool]] = {
    api.CompareResult.EQUAL: operator.eq,
    api.CompareResult.GREATER: operator.gt,
    api.CompareResult.LESS: operator.lt,
    api.CompareResult.NOT_EQUAL: operator.ne,
}

ABSENT = api.StoredKeyValue(b"", 0, 0, 0)


def _holds(contents: Contents, compare: api.Compare) -> bool:
    """Return whether a condition holds for every key in its range.

    For a range without keys, all numbers are 0, and no condition on a value holds. As in etcd, an operand of the wrong
    type counts as 0 or empty.
    """
    expected = bytes if compare.target is api.CompareTarget.VALUE else int
    given = compare.value if isinstance(compare.value, expected) else expected()
    holds = COMPARISONS[compare.result]
    found = attrgetter(api.FIELDS[compare.target.name])
    kvs = contents.committed_range(compare.key, compare.range_end)
    first = next(kvs, None)
    if first is None:
        return compare.target is not api.CompareTarget.VALUE and holds(found(ABSENT), given)
    return holds(found(first), given) and all(holds(found(kv), given) for kv in kvs)
