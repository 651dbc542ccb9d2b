"""The state of etcd's store, and the effect of a request on it."""

from bisect import bisect_left
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from raftproof.judging.history.models.etcd.messages import (
    EXPIRE,
    EtcdOperation,
    EtcdRecord,
    EtcdRequest,
    KeyRange,
    LeasedPut,
    Maintenance,
)
from raftspec import keyvalue as spec

Writes = Mapping[spec.Key, EtcdRecord | None]
"""Maps each written key to its new record, or to None if the key is deleted."""


@dataclass(frozen=True, slots=True)
class EtcdStore:
    """An immutable state of etcd's store: the sorted keys, and the record of each key.

    Attributes:
        revision: The current revision, or 0 if revisions are not counted.
        compacted: The revisions before this one are gone.
        revoked: The leases that a client has revoked.
        expired: The leases that have expired.
        digest: The hash of the records. It is updated with each write, so that hashing a large store is cheap.
    """

    revision: int
    digest: int = 0
    compacted: int = -1
    revoked: frozenset[int] = frozenset()
    expired: frozenset[int] = frozenset()
    keys: tuple[spec.Key, ...] = ()
    records: tuple[EtcdRecord, ...] = ()

    def __hash__(self) -> int:
        return hash((self.revision, self.digest, self.compacted, self.revoked, self.expired))

    def has_ended(self, lease: int) -> bool:
        return lease in self.revoked or lease in self.expired

    def get(self, key: spec.Key) -> EtcdRecord | None:
        at = bisect_left(self.keys, key)
        return self.records[at] if at < len(self.keys) and self.keys[at] == key else None

    def positions(self, wanted: KeyRange) -> range:
        """Return the indexes in the sorted tuple `self.keys` of the keys that the range read `wanted` covers."""
        end = len(self.keys) if wanted.end is None else bisect_left(self.keys, wanted.end)
        return range(bisect_left(self.keys, wanted.start), end)

    def after(self, writes: Writes, revision: int) -> "EtcdStore":
        keys, records, digest = self.keys, self.records, self.digest
        for key, new in writes.items():
            at = bisect_left(keys, key)
            old = self.get(key)
            end = at + (old is not None)
            records = records[:at] + ((new,) if new else ()) + records[end:]
            if not (old and new):
                keys = keys[:at] + ((key,) if new else ()) + keys[end:]
            digest ^= hash((key, old)) ^ hash((key, new))
        return EtcdStore(revision, digest, self.compacted, self.revoked, self.expired, keys, records)


@dataclass(slots=True)
class EtcdExecution:
    """Executes one request on a store, and holds the outcome. All writes of a request share one revision.

    Attributes:
        store: The store before `writes` are applied.
        numbers: The names of the counters to maintain, such as "version".
        regranted: The lease ids that the history grants again. A grant of any other id is its first use.
        succeeded: Whether all comparisons are true.
        branch: The operations that were executed.
        answers: For each executed operation, whether it succeeded and the key's previous record. A `Maintenance`
            operation has just its result.
        is_refused: Whether the request has no effect, because its lease has ended.
    """

    store: EtcdStore
    numbers: Sequence[str]
    regranted: Collection[int] = ()
    succeeded: bool = True
    branch: Sequence[EtcdOperation] = ()
    answers: list[Any] = field(default_factory=list)
    writes: dict[spec.Key, EtcdRecord | None] = field(default_factory=dict)
    is_refused: bool = False

    def run(self, request: EtcdRequest) -> "EtcdExecution":
        store = self.store
        self.succeeded = all(compare.is_true(store.get(compare.key)) for compare in request.compare)
        self.branch = request.success if self.succeeded else request.failure
        self.is_refused = any(isinstance(inner, LeasedPut) and store.has_ended(inner.lease) for inner in self.branch)
        for wanted in () if self.is_refused else self.branch:
            if isinstance(wanted, KeyRange):
                self.answers.append(None)
            else:
                self.answers.append(self._maintain(wanted) if isinstance(wanted, Maintenance) else self._apply(wanted))
        return self

    def after(self, counts_revisions: bool) -> EtcdStore:
        return self.store.after(self.writes, self.store.revision + counts_revisions) if self.writes else self.store

    def _apply(self, wanted: spec.Write | spec.GetDocument) -> tuple[bool, EtcdRecord | None]:
        key = wanted.key
        old = self.writes[key] if key in self.writes else self.store.get(key)
        documents, answer = spec.apply({key: old.document} if old else {}, wanted)
        if answer.succeeded and not isinstance(wanted, spec.GetDocument):
            lease = wanted.lease if isinstance(wanted, LeasedPut) else 0
            self.writes[key] = self._record(old, documents[key], lease) if documents else None
        return answer.succeeded, old

    def _record(self, old: EtcdRecord | None, document: spec.Document, lease: int) -> EtcdRecord:
        revision = self.store.revision + 1
        numbers = {
            "create_revision": old.create_revision if old else revision,
            "mod_revision": revision,
            "version": old.version + 1 if old else 1,
        }
        return EtcdRecord(document, lease=lease, **{name: numbers[name] for name in self.numbers})

    def _maintain(self, wanted: Maintenance) -> Any:
        store = self.store
        function, number = wanted
        if function == "has_revision":
            return "future" if number > store.revision else number >= store.compacted
        if function == "compact":
            if not store.compacted < number <= store.revision:
                return "future" if number > store.revision else "compacted"
            self.store = replace(store, compacted=number)
        elif function == "grant" and number in self.regranted:
            self.store = replace(store, revoked=store.revoked - {number}, expired=store.expired - {number})
        elif function in ("revoke", EXPIRE) and number:
            self._end_lease(number, is_expiry=function == EXPIRE)
        return None

    def _end_lease(self, lease: int, is_expiry: bool) -> None:
        store = self.store
        self.writes = {key: None for key, old in zip(store.keys, store.records, strict=True) if old.lease == lease}
        if lease in store.expired:  # etcd answers "requested lease not found"
            self.is_refused = True
        elif not is_expiry:
            self.store = replace(store, revoked=store.revoked | {lease})
        elif self.writes:  # otherwise the expiry explains nothing
            self.store = replace(store, expired=store.expired | {lease})
