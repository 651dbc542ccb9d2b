"""Snapshots of the store: encoding and decoding.

A snapshot contains the oldest known version of each key, and all changes since. Everything else is derived from these.
The format is a stream of length-prefixed MessagePack records, which may be split into pieces of any size.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import merge
from itertools import chain
from typing import Annotated, Any
from zlib import crc32

import msgspec

from raftimpl.core.types import MalformedInputError
from raftserver.common.codec import ENCODER, decoder
from raftserver.common.time_slicing import Steps
from raftserver.etcd.store import errors
from raftserver.etcd.store.mvcc import FIRST_REVISION, NEVER_COMPACTED, Contents, size_of
from raftserver.etcd.store.requests import Int64, KeyEvent, StoredKeyValue

FORMAT = "raftproof store 1"

LENGTH_BYTES = 4
"""The size of the length before each record, an unsigned big-endian number."""

PIECE_BYTES = 256 * 1024
"""Approximate number of bytes to encode at once. A single large value or revision makes a larger piece."""


class SnapshotRecord(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The base of the records in a snapshot. Their order is: a header, marks, bases, changes, an end."""


class SnapshotHeader(SnapshotRecord, frozen=True, tag="Header"):
    """The state of the whole store; `first_revision` is that of the first change.

    Leases are tuples (id, ttl, renewal). `last_renewal` is the greatest `renewal` of any lease so far.
    """

    format: str
    first_revision: Int64
    compact_revision: Int64
    leases: tuple[tuple[Int64, Int64, Int64], ...]
    last_renewal: Int64


class Alarms(SnapshotRecord, frozen=True):
    """The members with an active NOSPACE alarm. This record is omitted if there are no alarms."""

    members: tuple[Annotated[int, msgspec.Meta(ge=0)], ...]


class AwaitsBase(SnapshotRecord, frozen=True):
    """Marks a recovered store that has no new revision yet. Other stores omit this record, which 0.4.0 refuses."""


class Base(SnapshotRecord, frozen=True):
    """Some keys with their versions before the first change, ordered by key."""

    kvs: tuple[StoredKeyValue, ...]


class Written(msgspec.Struct, frozen=True, array_like=True):
    """A put. The revisions and the version follow from the previous version of the key."""

    key: bytes
    value: bytes
    lease: Int64


class RevisionChanges(SnapshotRecord, frozen=True, tag="Changes"):
    """The changes in a run of consecutive revisions. A bare key represents a deletion."""

    revisions: tuple[tuple[Written | bytes, ...], ...]


class End(SnapshotRecord, frozen=True):
    """The last record: the snapshot is complete, and the store is at this revision."""

    revision: int


RECORDS: Any = SnapshotHeader | Alarms | AwaitsBase | Base | RevisionChanges | End
decode_record: Callable[[bytes], SnapshotRecord] = decoder(RECORDS, "invalid snapshot")


def encode_frame(record: SnapshotRecord) -> bytes:
    encoded = ENCODER.encode(record)
    return len(encoded).to_bytes(LENGTH_BYTES) + encoded


def decode_frames(pieces: Iterable[bytes]) -> Iterator[SnapshotRecord]:
    """Yield the records of a stream. Raises MalformedInputError for invalid data."""
    waiting = bytearray()
    for piece in pieces:
        waiting += piece
        position = 0
        while len(waiting) >= (start := position + LENGTH_BYTES):
            end = start + int.from_bytes(waiting[position:start])
            if end > len(waiting):
                break
            yield decode_record(bytes(waiting[start:end]))
            position = end
        del waiting[:position]
    if waiting:
        raise MalformedInputError(f"invalid snapshot: incomplete record of {len(waiting)} bytes at the end")


class StoreSnapshot:
    """A point-in-time view of a store. It can be encoded, even in another thread, while the store changes."""

    def __init__(self, contents: Contents) -> None:
        """Copy the maps and lists of the store, not their immutable content."""
        self.revision = contents.revision
        leases = contents.leases
        self._header = SnapshotHeader(
            FORMAT,
            contents.first_revision,
            contents.compact_revision,
            tuple((id, lease.ttl, lease.renewal) for id, lease in leases.items()),
            leases.last_renewal,
        )
        self._alarms = Alarms(tuple(sorted(contents.alarms)))
        self._awaits_base = contents.awaits_base
        self.keys = list(contents.keys)
        self._deleted = list(contents.deleted)
        self._current = contents.current.copy()
        self._history = contents.history.copy()
        self._uncommitted = contents.uncommitted.copy()  # `current` has the write in progress; these undo it

    def chunks(self) -> Iterator[bytes]:
        """Yield the encoded store in pieces of about PIECE_BYTES. Equal stores have equal encodings."""
        yield encode_frame(self._header)
        if self._alarms.members:
            yield encode_frame(self._alarms)
        if self._awaits_base:
            yield encode_frame(AwaitsBase())
        yield from self._encoded(self._history)
        yield encode_frame(End(self.revision))

    def compared_pieces(self) -> Iterator[bytes]:
        """Yield everything that clients can read, for the comparison of replicas. No write may be in progress.

        Unlike `chunks`, this includes the current versions, which are derived data, and no piece takes long.
        """
        yield encode_frame(self._header) + encode_frame(self._alarms) + encode_frame(End(self.revision))
        history = (kv for events in self._history for event in events for kv in (event.kv, event.prev_kv))
        versions = chain(map(self._current.get, self.keys), history)
        yield from map(ENCODER.encode, _batches(filter(None, versions), size_of))

    def hash(self, revision: int) -> Steps[int]:
        """Return a 32-bit hash of all known versions up to a revision, without leases; 0 means the newest.

        Only comparable between stores with the same compact revision. Takes time proportional to the size of the store.
        Raises RequestError for a compacted or future revision.
        """
        if 0 < revision < self._header.compact_revision:
            raise errors.compacted()
        if revision > self.revision:
            raise errors.future_revision()
        result = 0
        end = (revision or self.revision) + 1
        for piece in self._encoded(self._history[: max(0, end - self._header.first_revision)]):
            result = crc32(piece, result)
            yield
        return result or 1  # clients take 0 for a failure, and that is the CRC of an empty store

    def _encoded(self, history: Sequence[tuple[KeyEvent, ...]]) -> Iterator[bytes]:
        for kvs in _batches(self._base(), size_of):
            yield encode_frame(Base(kvs))
        for revisions in _batches(history, lambda events: sum(size_of(event.kv) for event in events)):
            yield encode_frame(RevisionChanges(tuple(tuple(map(_change, events)) for events in revisions)))

    def _base(self) -> Iterator[StoredKeyValue]:
        before: dict[bytes, StoredKeyValue | None] = {}
        for event in chain(chain.from_iterable(self._history), self._uncommitted):
            before.setdefault(event.kv.key, event.prev_kv)
        for key in merge(self.keys, self._deleted):
            kv = before[key] if key in before else self._current.get(key)
            if kv is not None:
                yield kv


def _change(event: KeyEvent) -> Written | bytes:
    return event.kv.key if event.is_deletion else Written(event.kv.key, event.kv.value, event.kv.lease)


def _batches[T](items: Iterable[T], size_of: Callable[[T], int]) -> Iterator[tuple[T, ...]]:
    """Yield the items in tuples of about PIECE_BYTES."""
    batch: list[T] = []
    size = 0
    for item in items:
        batch.append(item)
        size += size_of(item)
        if size >= PIECE_BYTES:
            yield tuple(batch)
            batch.clear()
            size = 0
    if batch:
        yield tuple(batch)


def from_records(stream: Iterator[SnapshotRecord]) -> Contents:
    """Return the store for the records of a snapshot.

    Raises MalformedInputError for invalid records, including a state that no sequence of requests could produce.
    """
    header = next(stream, None)
    if not isinstance(header, SnapshotHeader) or header.format != FORMAT:
        raise MalformedInputError(f"invalid snapshot: expected a header with format {FORMAT!r}")
    renewals = {renewal for _, _, renewal in header.leases}
    if len(renewals) < len(header.leases) or not all(0 < renewal <= header.last_renewal for renewal in renewals):
        raise MalformedInputError("invalid snapshot: the renewals of leases are not unique, or too large")
    contents = Contents(header.first_revision - 1)
    try:
        for id, ttl, renewal in header.leases:
            contents.leases.grant(id, ttl)
            contents.leases[id].renewal = renewal
        contents.leases.last_renewal = header.last_renewal
        _fill(contents, stream)
    except (KeyError, errors.RequestError) as error:
        raise MalformedInputError(f"invalid snapshot: {error!r}") from error
    contents.set_compact_revision(header.compact_revision)
    if not NEVER_COMPACTED <= header.compact_revision <= contents.revision or contents.first_revision <= FIRST_REVISION:
        raise MalformedInputError(
            f"invalid snapshot: compacted at revision {header.compact_revision} of {contents.revision}"
        )
    for kv in contents.current.values():
        if kv.lease and kv.lease not in contents.leases:
            raise MalformedInputError(f"invalid snapshot: key {kv.key!r} has the missing lease {kv.lease}")
    return contents


def _fill(contents: Contents, stream: Iterator[SnapshotRecord]) -> None:
    for record in stream:
        match record:
            case Alarms(members):
                contents.alarms = frozenset(members)
            case AwaitsBase() if not contents.history:
                contents.awaits_base = True
            case Base(kvs):
                for kv in kvs:
                    _restore(contents, kv)
            case RevisionChanges(revisions) if not contents.awaits_base:
                for changes in revisions:
                    _repeat(contents, changes)
            case End(revision) if revision == contents.revision and next(stream, None) is None:
                return
            case _:
                raise MalformedInputError(
                    f"invalid snapshot: unexpected {type(record).__name__} at revision {contents.revision}"
                )
    raise MalformedInputError(f"invalid snapshot: incomplete after revision {contents.revision}")


def _restore(contents: Contents, kv: StoredKeyValue) -> None:
    if contents.history or (contents.keys and contents.keys[-1] >= kv.key):
        raise MalformedInputError(f"invalid snapshot: key {kv.key!r} is out of order")
    created = kv.create_revision
    changed = kv.mod_revision
    if not (FIRST_REVISION < created <= changed <= contents.revision and 1 <= kv.version <= changed - created + 1):
        raise MalformedInputError(
            f"invalid snapshot: key {kv.key!r} has version {kv.version}, created at revision {created} and changed at"
            f" {changed} of {contents.revision}"
        )
    contents.restore(kv)


def _repeat(contents: Contents, changes: tuple[Written | bytes, ...]) -> None:
    if not changes:
        raise MalformedInputError(f"invalid snapshot: no changes at revision {contents.revision + 1}")
    for change in changes:
        if isinstance(change, Written):
            contents.put(change.key, change.value, change.lease)
        else:
            contents.delete(change)
    contents.commit()
