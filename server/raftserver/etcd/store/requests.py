"""The store's request and response types, named as in etcd's v3 API.

Keys and values are bytes. A `range_end` of b"" selects a single key, and b"\\0" selects all keys from `key` on. Any
other value selects the keys from `key` up to, but not including, `range_end`.

The empty store is at revision 1, and revision 0 in a request means the latest revision. A response's `revision` is the
store's revision at the time of the response. Lease ids are signed 64-bit numbers, where 0 means no lease.

Requests are immutable, and are stored in log entries as MessagePack.
"""

import enum
from collections.abc import Sequence
from typing import Annotated

import msgspec

Int64 = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]
"""A signed 64-bit integer, as in etcd's API. A larger value from a faulty server could not be sent to clients."""


class SortOrder(enum.IntEnum):
    """The sort order of a range; NONE is by key."""

    NONE = 0
    ASCEND = 1
    DESCEND = 2


class SortTarget(enum.IntEnum):
    """The field to sort by."""

    KEY = 0
    VERSION = 1
    CREATE = 2
    MOD = 3
    VALUE = 4


class CompareResult(enum.IntEnum):
    """The operator of a transaction's condition."""

    EQUAL = 0
    GREATER = 1
    LESS = 2
    NOT_EQUAL = 3


class CompareTarget(enum.IntEnum):
    """The field in a transaction's condition."""

    VERSION = 0
    CREATE = 1
    MOD = 2
    VALUE = 3
    LEASE = 4


FIELDS = {
    "KEY": "key",
    "VERSION": "version",
    "CREATE": "create_revision",
    "MOD": "mod_revision",
    "VALUE": "value",
    "LEASE": "lease",
}
"""The fields of StoredKeyValue by their names in SortTarget and CompareTarget."""


class StoreMessage(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Base class for requests and responses. Tags are stored on disk, so a renamed class must keep its old tag."""


# Requests


class Range(StoreMessage, frozen=True):
    """Read the keys in a range at a revision. A limit or bound of 0 means none."""

    key: bytes
    range_end: bytes = b""
    limit: int = 0
    revision: int = 0
    sort_order: SortOrder = SortOrder.NONE
    sort_target: SortTarget = SortTarget.KEY
    serializable: bool = False
    keys_only: bool = False
    count_only: bool = False
    min_mod_revision: int = 0
    max_mod_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0


class Put(StoreMessage, frozen=True):
    """Write a key. `ignore_value` and `ignore_lease` keep an existing key's current value and lease, respectively."""

    key: bytes
    value: bytes = b""
    lease: int = 0
    prev_kv: bool = False
    ignore_value: bool = False
    ignore_lease: bool = False


class DeleteRange(StoreMessage, frozen=True):
    """Delete the keys in a range."""

    key: bytes
    range_end: bytes = b""
    prev_kv: bool = False


class Compare(StoreMessage, frozen=True):
    """A condition on a key, or on every key in a range. `value` is bytes for VALUE, otherwise a number."""

    result: CompareResult
    target: CompareTarget
    key: bytes
    value: bytes | int
    range_end: bytes = b""


class Txn(StoreMessage, frozen=True):
    """Execute `success` if all conditions hold, and `failure` otherwise. All changes share one revision."""

    compare: tuple[Compare, ...] = ()
    success: tuple[Range | Put | DeleteRange | Txn, ...] = ()
    failure: tuple[Range | Put | DeleteRange | Txn, ...] = ()


class Compaction(StoreMessage, frozen=True, tag="Compact"):
    """Remove the versions that were replaced before a revision. The revision itself remains readable."""

    revision: int


class LeaseGrant(StoreMessage, frozen=True):
    """Create a lease that expires after `ttl` seconds unless it is renewed. The `id` must not be 0."""

    id: Int64
    ttl: Int64


class LeaseRevoke(StoreMessage, frozen=True):
    """Remove a lease and delete its keys."""

    id: int


class LeaseKeepAlive(StoreMessage, frozen=True):
    """Renew a lease, which restarts its TTL."""

    id: int


class LeaseExpire(StoreMessage, frozen=True):
    """Remove a lease like `LeaseRevoke`, unless it was renewed since `renewal` (see `mvcc.Lease`).

    Only leaders send this, when a lease expires by their clock. A renewal may precede it in the log, and then its
    client was told that the lease is alive.
    """

    id: int
    renewal: int


class Alarm(StoreMessage, frozen=True):
    """Activate or deactivate a member's NOSPACE alarm. While any alarm is active, writes that add data are refused."""

    member: Annotated[int, msgspec.Meta(ge=0)]
    is_active: bool


class RevisionBase(StoreMessage, frozen=True):
    """Continue at a later revision, if the store awaits that after a recovery. Only the first such request counts.

    Version 0.4.0 would skip this request, but never gets it: it refuses the snapshot with which such a log begins.
    """

    revision: Int64


Operation = Range | Put | DeleteRange | Txn
LeaseWrite = LeaseGrant | LeaseRevoke | LeaseKeepAlive | LeaseExpire
Write = Put | DeleteRange | Txn | Compaction | LeaseWrite | Alarm | RevisionBase

# Responses


class StoredKeyValue(StoreMessage, frozen=True, gc=False, tag="KeyValue"):
    """A version of a key. `version` is the number of changes since the creation of the key."""

    key: bytes
    create_revision: int
    mod_revision: int
    version: int
    value: bytes = b""
    lease: int = 0


class RangeResponse(StoreMessage, frozen=True):
    """Up to `limit` keys, with a flag for whether there are more, and the total number of keys in the range."""

    revision: int
    kvs: Sequence[StoredKeyValue] = ()
    more: bool = False
    count: int = 0


class PutResponse(StoreMessage, frozen=True):
    """The previous version of the key, if requested."""

    revision: int
    prev_kv: StoredKeyValue | None = None


class DeleteRangeResponse(StoreMessage, frozen=True):
    """The number of deleted keys, and their last versions, if requested."""

    revision: int
    deleted: int = 0
    prev_kvs: Sequence[StoredKeyValue] = ()


class TxnResponse(StoreMessage, frozen=True):
    """Whether the conditions held, and the responses to the executed operations."""

    revision: int
    succeeded: bool
    responses: Sequence[RangeResponse | PutResponse | DeleteRangeResponse | TxnResponse] = ()


class LeaseResponse(StoreMessage, frozen=True):
    """The granted or renewed lease. Its TTL is 0 if it does not exist."""

    revision: int
    id: int
    ttl: int


class EmptyResponse(StoreMessage, frozen=True):
    """The response to a compaction, and to the end of a lease."""

    revision: int


OperationResponse = RangeResponse | PutResponse | DeleteRangeResponse | TxnResponse
Response = OperationResponse | LeaseResponse | EmptyResponse


class KeyEvent(StoreMessage, frozen=True, gc=False):
    """A change of a key. For a deletion, `kv` contains only the key and the revision."""

    kv: StoredKeyValue
    is_deletion: bool = False
    prev_kv: StoredKeyValue | None = None
