"""The keys and their versions since the last compaction (multi-version concurrency control), and the leases.

`current` contains the latest version of each key. Older versions are in the history: each change contains the previous
version, and each key has a list of its changes, so a binary search finds its version at any revision. A compaction
removes the oldest changes.

A write to many keys takes many steps, and reads can run between those steps. Because reads use `revision`, they do not
see the write's uncommitted changes.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from heapq import merge
from itertools import islice
from operator import attrgetter

import msgspec
from sortedcontainers import SortedList

from raftserver.common.time_slicing import Steps
from raftserver.etcd.store import errors
from raftserver.etcd.store.requests import KeyEvent, StoredKeyValue

FIRST_REVISION = 1
"""The revision of an empty store."""

NEVER_COMPACTED = -1
"""The compact revision of a store without compactions, as in etcd."""

VERSION_OVERHEAD_BYTES = 200
"""Approximate memory of a version, in addition to its key and value, in bytes."""

MIN_TTL_S = 2
"""The shortest TTL that a lease is granted. It equals etcd's default minimum: 1.5 election timeouts, rounded up."""

MAX_TTL_S = 9_000_000_000
"""The longest TTL that a lease may have, as in etcd."""

STEP = 200
"""How many keys or revisions a long operation processes before it yields, which takes at most about 0.2 ms."""

mod_revision = attrgetter("kv.mod_revision")


class Lease(msgspec.Struct):
    """A lease: its TTL in seconds, the number of its last grant or renewal, and its keys.

    A key belongs to at most one lease, which its latest put determines.
    """

    ttl: int
    renewal: int
    keys: set[bytes]


class Leases(dict[int, Lease]):
    """The leases by id, the oldest first.

    All grants and renewals are numbered together, so that the numbers differ even if an id is granted again. The store
    measures no time: the leader decides when a lease expires.
    """

    last_renewal = 0
    """The sequence number of the most recent grant or renewal of any lease."""

    def grant(self, id: int, ttl: int) -> None:
        """Create a lease with a TTL of at least MIN_TTL_S.

        Raises RequestError if the id is 0 or exists, or if the TTL is too large.
        """
        if id == 0:
            raise errors.lease_not_found()
        if ttl > MAX_TTL_S:
            raise errors.lease_ttl_too_large()
        if id in self:
            raise errors.lease_exists()
        self[id] = Lease(max(ttl, MIN_TTL_S), 0, set())
        self.renew(id)

    def renew(self, id: int) -> None:
        self.last_renewal += 1
        self[id].renewal = self.last_renewal

    def move(self, key: bytes, before: int, after: int) -> None:
        """Move a key from one lease to another. 0 and leases that no longer exist are ignored."""
        if before in self:
            self[before].keys.discard(key)
        if after in self:
            self[after].keys.add(key)


class Contents:
    """All keys and leases. `commit` makes the changes since the last commit visible, as one revision."""

    def __init__(self, revision: int = FIRST_REVISION) -> None:
        self.revision = revision
        self.compact_revision = NEVER_COMPACTED
        self.size = 0  # of all versions that are not compacted, with the uncommitted ones
        self.obsolete_size = 0
        """The bytes in `size` of versions replaced at the compact revision. They count as free space in the quota."""
        self.current: dict[bytes, StoredKeyValue] = {}
        # The keys of `current`, for ranges; a dict is faster for single keys.
        self.keys: SortedList[bytes] = SortedList()
        self.deleted: SortedList[bytes] = SortedList()
        """The keys that are deleted now, but still exist at some revision that has not been compacted."""
        self.history: list[tuple[KeyEvent, ...]] = []
        """The changes of each uncompacted revision, oldest first, ending with those of `revision`."""
        self.leases = Leases()
        self.alarms: frozenset[int] = frozenset()
        self.awaits_base = False
        """Whether the store was recovered, and has no new revision yet. Its history is then empty."""
        # Oldest first, with the uncommitted ones. A key without any is the same at all readable revisions.
        self._changes_of: dict[bytes, list[KeyEvent]] = {}
        # The same changes, but of all keys, and only those that alter the number of keys.
        self._creations_and_deletions: list[KeyEvent] = []
        self.uncommitted: list[KeyEvent] = []
        """The changes of the write in progress."""
        self.garbage: list[tuple[KeyEvent, ...]] = []
        """The changes of compacted revisions, which no read can reach, until `collect_garbage` frees them."""
        self._freed_bytes = array("q")  # for each revision in the history: the bytes that its compaction frees
        self._uncommitted_freed_bytes = 0

    @property
    def newest(self) -> int:
        """The newest readable revision, including uncommitted changes."""
        return self.revision + 1 if self.uncommitted else self.revision

    @property
    def first_revision(self) -> int:
        """The oldest revision whose changes are known."""
        return self.revision + 1 - len(self.history)

    # Changing

    def put(self, key: bytes, value: bytes, lease: int) -> None:
        revision = self.revision + 1
        before = self.current.get(key)
        if before is None:
            after = StoredKeyValue(key, revision, revision, 1, value, lease)
        else:
            after = StoredKeyValue(before.key, before.create_revision, revision, before.version + 1, value, lease)
        self._change(KeyEvent(after, False, before))

    def delete(self, key: bytes) -> None:
        before = self.current[key]
        self._change(KeyEvent(StoredKeyValue(before.key, 0, self.revision + 1, 0), True, before))

    def commit(self) -> None:
        """Commit the changes since the last commit, if any, as the next revision."""
        if self.uncommitted:
            self.history.append(tuple(self.uncommitted))
            self.uncommitted.clear()
            self._freed_bytes.append(self._uncommitted_freed_bytes)
            self._uncommitted_freed_bytes = 0
            self.revision += 1

    def roll_back(self) -> Steps[None]:
        self._uncommitted_freed_bytes = 0
        while self.uncommitted:
            if len(self.uncommitted) % STEP == 0:
                yield
            event = self.uncommitted.pop()
            if creates_or_deletes(event):
                self._creations_and_deletions.pop()
            key = event.kv.key
            changes = self._changes_of[key]
            changes.pop()
            if not changes:
                del self._changes_of[key]
            self.size -= size_of(event.kv)
            self._replace(key, None if event.is_deletion else event.kv, event.prev_kv)

    def restore(self, kv: StoredKeyValue) -> None:
        """Add a version from before the first change in the history."""
        self.size += size_of(kv)
        self._replace(kv.key, None, kv)

    def compact(self, revision: int) -> None:
        """Make the versions that were replaced before a revision unreadable; `collect_garbage` frees their memory.

        The changes of the revision itself remain, so that a watch can start there.
        """
        count = max(0, revision - self.first_revision)
        self.garbage += self.history[:count]
        self.size -= sum(self._freed_bytes[:count])
        del self.history[:count]
        del self._freed_bytes[:count]
        del self._creations_and_deletions[: bisect_left(self._creations_and_deletions, revision, key=mod_revision)]
        self.set_compact_revision(revision)

    def collect_garbage(self) -> Steps[None]:
        """Free the memory of compacted versions. The store may change between the steps."""
        while self.garbage:
            events = list(self.garbage.pop())  # a list, so that a large revision is also freed step by step
            while events:
                self._forget_compacted_changes(events.pop().kv.key)
                if len(events) % STEP == 0:
                    yield

    def _forget_compacted_changes(self, key: bytes) -> None:
        changes = self._changes_of.get(key)
        if changes is None:
            return
        del changes[: bisect_left(changes, self.first_revision, key=mod_revision)]
        if not changes:
            del self._changes_of[key]
            self.deleted.discard(key)

    def set_compact_revision(self, revision: int) -> None:
        """Set the compact revision, and count the versions that this revision replaced as free space.

        This ensures that deleting keys and then compacting at that revision frees space.
        """
        self.compact_revision = revision
        is_known = self.history and self.first_revision == revision
        self.obsolete_size = self._freed_bytes[0] if is_known else 0

    def _change(self, event: KeyEvent) -> None:
        key = event.kv.key
        self._changes_of.setdefault(key, []).append(event)
        self.uncommitted.append(event)
        if creates_or_deletes(event):
            self._creations_and_deletions.append(event)
        self._uncommitted_freed_bytes += freed_by(event)
        self.size += size_of(event.kv)
        self._replace(key, event.prev_kv, None if event.is_deletion else event.kv)

    def _replace(self, key: bytes, before: StoredKeyValue | None, after: StoredKeyValue | None) -> None:
        """Replace the current version of a key. None means that the key does not exist."""
        if after is None:
            del self.current[key]
            self.keys.remove(key)
            if key in self._changes_of:
                self.deleted.add(key)
        else:
            self.current[key] = after
            if before is None:
                self.keys.add(key)
                self.deleted.discard(key)
        lease_before = before.lease if before else 0
        lease_after = after.lease if after else 0
        if lease_before != lease_after:
            self.leases.move(key, lease_before, lease_after)

    # Reading

    def at(self, key: bytes, revision: int) -> StoredKeyValue | None:
        """Return a key's version at a revision that is not compacted; None if the key did not exist."""
        changes = self._changes_of.get(key)
        if changes is None or revision >= self.newest:
            return self.current.get(key)
        position = bisect_right(changes, revision, key=mod_revision)
        if position == 0:
            return changes[0].prev_kv
        event = changes[position - 1]
        return None if event.is_deletion else event.kv

    def current_range(self, key: bytes, range_end: bytes) -> Iterator[StoredKeyValue]:
        """Iterate over the current versions of the keys in a range. The store must not change meanwhile."""
        if not range_end:
            return iter([self.current[key]] if key in self.current else [])
        return map(self.current.__getitem__, self.keys.islice(*self._slice(self.keys, key, range_end)))

    def committed_range(self, key: bytes, range_end: bytes) -> Iterator[StoredKeyValue]:
        """Like `current_range`, but without the changes of the write in progress."""
        if not self.uncommitted:
            return self.current_range(key, range_end)
        range_end = range_end or key + b"\0"
        keys = merge(*(key_set.islice(*self._slice(key_set, key, range_end)) for key_set in (self.keys, self.deleted)))
        return (kv for candidate in keys if (kv := self.at(candidate, self.revision)))

    def max_keys(self, key: bytes, range_end: bytes) -> int:
        """Return an upper bound on the number of keys in a range, at any readable revision; fast."""
        if not range_end:
            return 1
        slices = [self._slice(keys, key, range_end) for keys in (self.keys, self.deleted)]
        return sum(end - start for start, end in slices)

    def range_at(
        self, key: bytes, range_end: bytes, revision: int, limit: int | None
    ) -> Steps[tuple[list[StoredKeyValue], int]]:
        """Return at most `limit` keys of a range at a revision, and the total number of keys in the range.

        The store may change between the steps. Raises RequestError if the revision is compacted meanwhile.

        At the newest revision, the time is proportional to the number of returned keys. At an older revision, the
        method also reads either every key in the range or every later creation and deletion, whichever is fewer.
        """
        if not range_end:
            kv = self.at(key, revision)
            if kv is None:
                return [], 0
            return ([] if limit == 0 else [kv]), 1
        count = yield from self._count(key, range_end, revision)
        wanted = count  # without a count, all keys are visited to count them
        if count is not None and limit is not None:
            wanted = min(count, limit)
        kvs: list[StoredKeyValue] = []
        seen = 0
        while wanted is None or len(kvs) < wanted:
            part = self._next_keys(key, range_end, revision, STEP if wanted is None else wanted - len(kvs))
            if not part:
                break
            found = [kv for candidate in part if (kv := self.at(candidate, revision))]
            kvs += found if limit is None else found[: limit - len(kvs)]
            seen += len(found)
            key = part[-1] + b"\0"
            yield
        return kvs, (seen if count is None else count)

    def _next_keys(self, key: bytes, range_end: bytes, revision: int, wanted: int) -> list[bytes]:
        """Return the next keys that may have existed at a revision.

        Raises RequestError if the revision is compacted.
        """
        if revision < self.compact_revision:
            raise errors.compacted()
        start, end = self._slice(self.keys, key, range_end)
        if revision >= self.newest:
            return list(self.keys.islice(start, min(end, start + STEP, start + wanted)))
        keys = self.keys.islice(start, min(end, start + STEP))
        start, end = self._slice(self.deleted, key, range_end)
        return list(islice(merge(keys, self.deleted.islice(start, min(end, start + STEP))), STEP))

    def _count(self, key: bytes, range_end: bytes, revision: int) -> Steps[int | None]:
        """Return the number of keys at a revision; None if looking at each key is faster."""
        start, end = self._slice(self.keys, key, range_end)
        count = end - start
        if revision >= self.newest:
            return count
        first = bisect_right(self._creations_and_deletions, revision, key=mod_revision)
        if len(self._creations_and_deletions) - first > self.max_keys(key, range_end):
            return None
        for number, event in enumerate(self._creations_and_deletions[first:]):
            if key <= event.kv.key and (event.kv.key < range_end or range_end == b"\0"):
                count += 1 if event.is_deletion else -1
            if number % STEP == STEP - 1:
                yield
        return count

    @staticmethod
    def _slice(keys: SortedList[bytes], key: bytes, range_end: bytes) -> tuple[int, int]:
        start = keys.bisect_left(key)
        end = len(keys) if range_end == b"\0" else keys.bisect_left(range_end)
        return start, max(start, end)


def creates_or_deletes(event: KeyEvent) -> bool:
    return event.is_deletion or event.prev_kv is None


def freed_by(event: KeyEvent) -> int:
    """Return how many bytes are freed when a change is compacted."""
    return (size_of(event.prev_kv) if event.prev_kv else 0) + (size_of(event.kv) if event.is_deletion else 0)


def size_of(kv: StoredKeyValue) -> int:
    return len(kv.key) + len(kv.value) + VERSION_OVERHEAD_BYTES
