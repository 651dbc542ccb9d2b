"""The state of etcd's store, and the effect of a request on it."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice, takewhile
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
from raftproof.judging.history.models.persistent.sorted_map import SortedMap
from raftspec import keyvalue as spec

Writes = Mapping[spec.Key, EtcdRecord | None]
"""Maps each written key to its new record, or to None if the key is deleted."""

EMPTY: SortedMap[Any, Any] = SortedMap()


@dataclass(slots=True)
class EtcdStore:
    """A state of etcd's store. It is never changed, but a frozen dataclass would take much longer to create.

    Attributes:
        revision: The current revision, or 0 if revisions are not counted.
        compacted: The revisions before this one are gone.
        granted: The leases that were granted and that no client has revoked since.
        expired: The granted leases that have expired.
        records: The record of each key.
        attached: The pairs of a lease and one of its keys, so that the end of a lease need not visit all records.
    """

    revision: int
    compacted: int = -1
    granted: SortedMap[int, bool] = EMPTY
    expired: SortedMap[int, bool] = EMPTY
    records: SortedMap[spec.Key, EtcdRecord] = EMPTY
    attached: SortedMap[tuple[int, spec.Key], bool] = EMPTY

    def __hash__(self) -> int:
        return hash((self.revision, self.compacted, self.records, self.granted, self.expired))

    def is_live(self, lease: int) -> bool:
        return bool(self.granted.get(lease)) and not self.expired.get(lease)

    def has_keys(self, lease: int) -> bool:
        return next(self.keys_of(lease), None) is not None

    def get(self, key: spec.Key) -> EtcdRecord | None:
        return self.records.get(key)

    def count(self, wanted: KeyRange) -> int:
        """Return the number of keys that a range read covers."""
        end = len(self.records) if wanted.end is None else self.records.rank(wanted.end)
        return max(0, end - self.records.rank(wanted.start))

    def covered(self, wanted: KeyRange) -> Iterator[tuple[spec.Key, EtcdRecord]]:
        """Yield the keys that a range read covers, in order and with their records. Its limit is ignored."""
        return islice(self.records.items(wanted.start), self.count(wanted))

    def keys_of(self, lease: int) -> Iterator[spec.Key]:
        pairs = (pair for pair, _ in self.attached.items((lease, "")))
        return (key for _, key in takewhile(lambda pair: pair[0] == lease, pairs))

    def after(self, writes: Writes, revision: int) -> EtcdStore:
        records, attached = self.records, self.attached
        for key, new in writes.items():
            if attached and (old := records.get(key)) and old.lease:
                attached = attached.put((old.lease, key), None)
            if new and new.lease:
                attached = attached.put((new.lease, key), True)
            records = records.put(key, new)
        return EtcdStore(revision, self.compacted, self.granted, self.expired, records, attached)


@dataclass(slots=True)
class EtcdExecution:
    """Executes one request on a store, and holds the outcome. All writes of a request share one revision.

    Attributes:
        store: The store before `writes` are applied.
        numbers: The names of the counters to maintain, such as "version".
        has_lasting_leases: Whether a lease without keys is known not to expire.
        succeeded: Whether all comparisons are true.
        branch: The operations that were executed.
        answers: For each executed operation, whether it succeeded and the key's previous record. A `Maintenance`
            operation has just its result.
        is_refused: Whether the request has no effect, because it grants a live lease or needs one that is not live.
    """

    store: EtcdStore
    numbers: Sequence[str]
    has_lasting_leases: bool = False
    succeeded: bool = True
    branch: Sequence[EtcdOperation] = ()
    answers: list[Any] = field(default_factory=list)
    writes: dict[spec.Key, EtcdRecord | None] = field(default_factory=dict)
    is_refused: bool = False

    def run(self, request: EtcdRequest) -> EtcdExecution:
        store = self.store
        self.succeeded = all(compare.is_true(store.get(compare.key)) for compare in request.compare)
        self.branch = request.success if self.succeeded else request.failure
        self.is_refused = any(isinstance(inner, LeasedPut) and not store.is_live(inner.lease) for inner in self.branch)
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
        elif function == "grant" and number:  # with the id 0, etcd chooses an id that the history does not record
            self._grant_lease(number)
        elif function in ("revoke", EXPIRE):
            self._end_lease(number, is_expiry=function == EXPIRE)
        return None

    def _grant_lease(self, lease: int) -> None:
        store = self.store
        if store.is_live(lease):
            # etcd answers "lease already exists". A lease without keys may have expired, however, because that leaves
            # no trace. Such an expiry matters only here, so the search need not guess it.
            self.is_refused = self.has_lasting_leases or store.has_keys(lease)
        else:
            self.store = replace(store, granted=store.granted.put(lease, True), expired=store.expired.put(lease, None))

    def _end_lease(self, lease: int, is_expiry: bool) -> None:
        store = self.store
        self.writes = dict.fromkeys(store.keys_of(lease))
        if not store.is_live(lease):  # etcd answers "requested lease not found"
            self.is_refused = True
        elif not is_expiry:
            self.store = replace(store, granted=store.granted.put(lease, None))
        elif self.writes:  # see `_grant_lease` for a lease without keys
            self.store = replace(store, expired=store.expired.put(lease, True))
