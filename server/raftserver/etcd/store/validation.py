"""Request validation that does not depend on the store's contents. As in etcd, it runs before a request is proposed.

Based on etcd's api/v3rpc/key.go: checkRangeRequest, checkPutRequest, checkTxnRequest, checkIntervals.
"""

from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate
from operator import itemgetter

from raftserver.etcd.store import errors
from raftserver.etcd.store.mvcc import VERSION_OVERHEAD_BYTES
from raftserver.etcd.store.requests import DeleteRange, LeaseGrant, Operation, Put, Range, Txn, Write

# Limits of a transaction. They are equal on all servers; --max-txn-ops only limits the requests to one of them.
MAX_OPERATIONS = 16_384
MAX_NESTING = 128


def check(request: Write | Range) -> None:
    """Raise RequestError for an invalid request. Compactions and leases are checked against the store only.

    The length of a transaction is that of the longest of its three lists. The operations of nested transactions count
    too.
    """
    if isinstance(request, Put):
        if not request.key:
            raise errors.empty_key()
        if request.ignore_value and request.value:
            raise errors.value_provided()
        if request.ignore_lease and request.lease:
            raise errors.lease_provided()
    elif isinstance(request, Txn):
        _check_operations(request, MAX_OPERATIONS)
        # Only after the number of operations is checked.
        _check_keys_written(request.success)
        _check_keys_written(request.failure)
    elif isinstance(request, Range | DeleteRange) and not request.key:
        raise errors.empty_key()


def added_bytes(request: Write | Range) -> int:
    """Return an upper bound on the bytes that a request adds to the store, which is 0 for reads and deletions."""
    if isinstance(request, Put):
        return len(request.key) + len(request.value) + VERSION_OVERHEAD_BYTES
    if isinstance(request, Txn):
        return max(sum(map(added_bytes, branch)) for branch in (request.success, request.failure))
    return VERSION_OVERHEAD_BYTES if isinstance(request, LeaseGrant) else 0


def is_read_only(request: Txn) -> bool:
    return all(
        isinstance(operation, Range) or (isinstance(operation, Txn) and is_read_only(operation))
        for operations in (request.success, request.failure)
        for operation in operations
    )


def _check_operations(request: Txn, limit: int, level: int = 0) -> None:
    count = max(len(request.compare), len(request.success), len(request.failure))
    if count > limit or level > MAX_NESTING:
        raise errors.too_many_operations()
    if not all(compare.key for compare in request.compare):
        raise errors.empty_key()
    for operation in (*request.success, *request.failure):
        if isinstance(operation, Txn):
            _check_operations(operation, limit - count, level + 1)
        else:
            check(operation)


class Deletions:
    """The ranges that a list of operations deletes.

    As in etcd, a range without an end (`range_end` b"\\0") counts as empty: a transaction may put a key and delete all
    keys from that key on.
    """

    def __init__(self) -> None:
        self.ranges: list[tuple[bytes, bytes]] = []
        self._furthest: list[bytes] = []
        """The running maximum of the sorted ranges' ends, so that a binary search tells if a key is covered."""

    def add(self, ranges: Sequence[tuple[bytes, bytes]]) -> None:
        """Add ranges, as pairs of first key and `range_end`."""
        if ranges:
            self.ranges = sorted([*self.ranges, *ranges])
            self._furthest = list(accumulate((end for _, end in self.ranges), max))

    def __contains__(self, key: bytes) -> bool:
        before = bisect_right(self.ranges, key, key=itemgetter(0))
        return before > 0 and self._furthest[before - 1] > key


def _check_keys_written(operations: Sequence[Operation]) -> tuple[set[bytes], Deletions]:
    """Return the keys that operations put and the ranges that they delete. Raise RequestError if they overlap.

    As in etcd, a put in one nested transaction and a deletion in a later one are not compared.
    """
    deleted = Deletions()
    deleted.add(
        [
            (delete.key, delete.range_end or delete.key + b"\0")
            for delete in operations
            if isinstance(delete, DeleteRange)
        ]
    )
    put: set[bytes] = set()
    for operation in operations:
        if isinstance(operation, Txn):
            keys_then, deleted_then = _check_keys_written(operation.success)
            keys_else, deleted_else = _check_keys_written(operation.failure)
            _add_keys(put, keys_then | keys_else, deleted)
            deleted.add(deleted_then.ranges + deleted_else.ranges)
    for operation in operations:
        if isinstance(operation, Put):
            _add_keys(put, {operation.key}, deleted)
    return put, deleted


def _add_keys(put: set[bytes], keys: set[bytes], deleted: Deletions) -> None:
    if not put.isdisjoint(keys) or any(key in deleted for key in keys):
        raise errors.duplicate_key()
    put |= keys
