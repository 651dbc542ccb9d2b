"""The store: etcd's data model. Its state depends only on the applied requests, so it is equal on all servers.

The store is not thread-safe. Responses and snapshots do not change once they have been returned.
"""

from collections.abc import Sequence
from typing import Any

from raftserver.common.time_slicing import Steps, result_of
from raftserver.etcd.store import errors, operations
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.mvcc import Contents, Lease
from raftserver.etcd.store.requests import (
    KeyEvent,
    Range,
    RangeResponse,
    Response,
    RevisionBase,
    Txn,
    TxnResponse,
    Write,
)
from raftserver.etcd.store.snapshots import StoreSnapshot
from raftserver.etcd.store.validation import added_bytes, check, is_read_only


class Store:
    """All versions of all keys since the last compaction, and the leases."""

    def __init__(self, contents: Contents | None = None) -> None:
        self._contents = contents or Contents()

    @property
    def revision(self) -> int:
        """The revision of the last change; 1 if there was none."""
        return self._contents.revision

    @property
    def compact_revision(self) -> int:
        """The oldest readable revision; -1 if nothing was compacted."""
        return self._contents.compact_revision

    @property
    def size(self) -> int:
        """The approximate size of the store in bytes, including the readable history."""
        return self._contents.size - self._contents.obsolete_size

    @property
    def alarms(self) -> frozenset[int]:
        """The ids of the members whose alarm NOSPACE is active."""
        return self._contents.alarms

    @property
    def awaits_base(self) -> bool:
        """Whether the store was `recovered`, and refuses all writes until a `RevisionBase`."""
        return self._contents.awaits_base

    def apply(self, request: Write, with_reads: bool = True) -> Response:
        """Apply a write without interruption; see `apply_in_steps`."""
        response = result_of(self.apply_in_steps(request, with_reads))
        result_of(self.collect_garbage())
        return response

    def apply_in_steps(self, request: Write, with_reads: bool = True) -> Steps[Response]:
        """Apply a write. Raises RequestError if it is refused; then nothing changes.

        Between the steps, no other write may start, and readers see the store as it was before.
        Without `with_reads`, the ranges of a transaction are not read: no client waits for the results.
        """
        check(request)
        if self._contents.awaits_base and not isinstance(request, RevisionBase):
            raise errors.awaits_base()  # the next revision may be that of a lost write
        # Alarms are in the log, so all servers refuse the same writes.
        if self._contents.alarms and added_bytes(request):
            raise errors.no_space()
        try:
            response: Response = yield from operations.write(self._contents, request, with_reads)
        except RequestError:
            yield from self._contents.roll_back()
            raise
        self._contents.commit()
        return response

    @property
    def has_garbage(self) -> bool:
        return bool(self._contents.garbage)

    def collect_garbage(self) -> Steps[None]:
        """Free the memory of compacted versions. Reads and writes may happen between the steps."""
        return self._contents.collect_garbage()

    def read(self, request: Range | Txn) -> RangeResponse | TxnResponse:
        """Return the response to a request that only reads (`is_read_only`). Raises RequestError if it is refused."""
        return result_of(self.read_in_steps(request))

    def read_in_steps(self, request: Range | Txn) -> Steps[RangeResponse | TxnResponse]:
        """Return the response to a request that only reads, as of the revision at its start.

        The store may change between the steps. Raises RequestError if the request is refused.
        """
        check(request)
        if isinstance(request, Txn) and not is_read_only(request):
            raise TypeError("expected a transaction without writes")
        read: Any = operations.read_range if isinstance(request, Range) else operations.run_transaction
        while True:
            newest = self._contents.revision
            try:
                return (yield from read(self._contents, request, newest))  # type: ignore[no-any-return]
            except RequestError:
                if newest >= self._contents.compact_revision:
                    raise
                # The revision was compacted meanwhile: start again, at the newest one unless the request names one.

    def work_of(self, request: Range | Txn) -> int:
        """Return the approximate maximum number of keys that a request will read; fast."""
        return operations.work_of(self._contents, request)

    def changes(self, from_revision: int, limit: int) -> Sequence[tuple[int, Sequence[KeyEvent]]]:
        """Return about `limit` changes from `from_revision` on, grouped by revision. Revisions are never split.

        If there are any changes, at least one revision is returned. Every event contains the previous version of its
        key. Takes time proportional to the result. Raises RequestError if the revision is compacted; the changes of the
        compact revision itself are still known.
        """
        if from_revision < self.compact_revision:
            raise errors.compacted()
        start = max(from_revision, self._contents.first_revision)
        position = start - self._contents.first_revision
        result: list[tuple[int, Sequence[KeyEvent]]] = []
        count = 0
        for revision, events in enumerate(self._contents.history[position : position + max(1, limit)], start):
            count += len(events)
            if result and count > limit:
                break
            result.append((revision, events))
        return result

    def lease(self, id: int) -> Lease | None:
        return self._contents.leases.get(id)

    def keys_of_lease(self, id: int) -> list[bytes]:
        """Return the sorted keys of a lease, without the changes of the write in progress."""
        contents = self._contents
        keys = contents.leases[id].keys if id in contents.leases else set()
        changed = {event.kv.key for event in contents.uncommitted}
        versions = (contents.at(key, contents.revision) for key in changed)
        before = {kv.key for kv in versions if kv and kv.lease == id}
        return sorted((keys - changed) | before)

    def leases(self) -> Sequence[int]:
        return tuple(self._contents.leases)

    def hash(self, revision: int = 0) -> int:
        """Return the hash of all keys up to a revision, as `StoreSnapshot.hash` does."""
        return result_of(self.to_snapshot().hash(revision))

    def at_later_revision(self, increase: int) -> Store:
        """Move the keys and leases to a new store, which is at a later revision and compacted there.

        Clients that have seen lost revisions then notice that they must read everything again.
        """
        later = Contents(self.revision + increase)
        later.compact_revision = later.revision
        later.leases = self._contents.leases
        for key in self._contents.keys:
            later.restore(self._contents.current[key])
        return Store(later)

    def recovered(self) -> Store:
        """Move the keys and leases to a new store without history, whose next revision a `RevisionBase` decides."""
        store = self.at_later_revision(0)
        store._contents.awaits_base = True
        return store

    def to_snapshot(self) -> StoreSnapshot:
        """Return the current state, to be encoded while the store changes. Takes about 0.1 us per key."""
        return StoreSnapshot(self._contents)
