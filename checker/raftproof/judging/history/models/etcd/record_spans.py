"""Combine the facts from all responses, to find the spans of revisions in which each key's record is known.

A revision is *claimed* if a response says that its write created that revision. Any other revision must come from a
write whose revision was not recorded. A key therefore keeps its record at least until its next known write, or until
the next unclaimed revision.
"""

import math
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

from raftproof.judging.history.events import ClientCall
from raftproof.judging.history.models.etcd.facts import Facts, KeyFact, Listing, PartialRecord, are_compatible
from raftproof.judging.history.models.etcd.store import EtcdStore
from raftspec import keyvalue as spec


@dataclass(slots=True)
class RecordSpan:
    """A span of revisions, from `first` to `last`, during which a key is known to hold `record` unchanged.

    Attributes:
        calls: The operations that prove this. Empty if the record comes from the initial store.
        is_new: Whether the record is known to differ from the record of the previous span.
        is_own_write: Whether the span begins with a write whose revision is recorded.
    """

    first: int
    last: float
    record: PartialRecord | None
    calls: tuple[ClientCall, ...]
    is_new: bool = False
    is_own_write: bool = False


class NeededWrite(NamedTuple):
    """A change of a key that only a write without a recorded revision can explain.

    The write turns the record `before` into `after`, at some revision from `earliest` to `after.first`.
    """

    before: RecordSpan
    after: RecordSpan
    earliest: int


class Clash(NamedTuple):
    """A contradiction between a new `fact` about a key and the `span` that other responses have established."""

    key: str
    span: RecordSpan
    fact: KeyFact


class RecordSpans:
    """What each key is known to have held at which revisions, up to the first contradiction about that key.

    Attributes:
        claims: For each revision, the operations whose responses say that they created it.
        needed: The changes that no such operation explains, by key and new value (None for a deletion).
        written_at: The keys that each revision is known to have written.
    """

    def __init__(self, facts: Facts, initial: EtcdStore) -> None:
        self.facts = facts
        self.initial = initial
        self.claims: dict[int, list[ClientCall]] = defaultdict(list)
        for call, before, after in facts.answered:
            if before is not None and after == before + 1:
                self.claims[after].append(call)
        self._next_unclaimed: dict[int, int] = {}
        for revision in sorted(self.claims, reverse=True):
            self._next_unclaimed[revision] = self._next_unclaimed.get(revision + 1, revision + 1)
        self._listings = sorted(facts.listings, key=lambda listing: listing.revision)
        self._listed_at = [listing.revision for listing in self._listings]
        self.clashes: list[Clash] = []
        self.needed: dict[tuple[str, spec.Document | None], list[NeededWrite]] = defaultdict(list)
        self.written_at: dict[int, set[str]] = defaultdict(set)
        keys = dict.fromkeys((*facts.of_key, *facts.undated_writers, *initial.keys))
        self._spans = {key: self._build_spans(key) for key in keys}

    def spans_from(self, key: str, revision: int) -> Iterator[RecordSpan]:
        """Yield the known records of `key` at `revision` and later, in order."""
        spans = self._spans.get(key, ())
        first = bisect_left(spans, revision, key=lambda span: span.last)
        return (spans[at] for at in range(first, len(spans)))

    def absence(self, key: str, first: int, last: float) -> Listing | None:
        """Return the first range read between revisions `first` and `last` that shows `key` to be absent, or None."""
        for at in range(bisect_left(self._listed_at, first), bisect_right(self._listed_at, last)):
            listing = self._listings[at]
            if key not in listing.keys and listing.range.covers(key):
                return listing
        return None

    def _build_spans(self, key: str) -> list[RecordSpan]:
        start = self.initial.revision
        old = self.initial.get(key)
        facts = [fact for fact in self.facts.of_key.get(key, ()) if max(start, fact.first) <= fact.last]
        facts.sort(key=order_of_facts)
        facts = sorted([*facts, *self._absences(key, facts, old is not None)], key=order_of_facts)
        own_writes = [*(fact.first for fact in facts if fact.is_own_write), math.inf]
        spans = [RecordSpan(start, start, old and PartialRecord.of(old), ())]

        def extend(span: RecordSpan, last: float) -> None:
            unclaimed = self._next_unclaimed.get(last + 1, last + 1) if key in self.facts.undated_writers else math.inf  # type: ignore[call-overload]
            span.last = max(span.last, min(unclaimed, own_writes[bisect_right(own_writes, last)]) - 1)

        extend(spans[0], start)
        for fact in facts:
            if fact.first > spans[-1].last:
                spans.append(self._next_span(key, spans[-1], fact))
            if not add_fact(spans[-1], fact):
                self.clashes.append(Clash(key, spans[-1], fact))
                break
            extend(spans[-1], fact.last)
        self._add_needed(key, spans, set(own_writes))
        return spans

    def _absences(self, key: str, facts: Sequence[KeyFact], is_initial: bool) -> Iterator[KeyFact]:
        """Yield the facts that `key` was absent, as shown by range reads that did not return it.

        To keep the list short, only the first such read after each sighting of the key is used.
        """
        changes = [(self.initial.revision, is_initial), *((fact.first, fact.record is not None) for fact in facts)]
        for (first, is_present), (following, _) in pairwise([*changes, (math.inf, False)]):
            if is_present and first < following and (found := self.absence(key, first, following - 1)):  # type: ignore[arg-type]
                yield KeyFact(found.revision, found.revision, None, found.call)

    def _next_span(self, key: str, before: RecordSpan, fact: KeyFact) -> RecordSpan:
        """Return a new span that starts with `fact`.

        If the fact is a put that directly follows the span `before`, its version and create_revision are derived from
        that span.
        """
        old, new = before.record, fact.record
        if not new or new.mod_revision != fact.first:
            return RecordSpan(fact.first, fact.first, new, (fact.call,))
        self.written_at[fact.first].add(key)
        if (
            before.last + 1 < fact.first
            or self.facts.writes_twice
            or (old and not (old.version or old.create_revision))
        ):
            return RecordSpan(fact.first, fact.first, new, (fact.call,))
        version = (old.version and old.version + 1) if old else 1
        counted = PartialRecord(create_revision=old.create_revision if old else fact.first, version=version)
        return RecordSpan(fact.first, fact.first, counted, (*before.calls[-1:], fact.call))

    def _add_needed(self, key: str, spans: Sequence[RecordSpan], own_writes: set[float]) -> None:
        for before, after in pairwise(spans):
            old, new = before.record, after.record
            is_placed = new is not None and new.mod_revision == after.first
            after.is_new = is_placed or not are_compatible(old, new)
            after.is_own_write = after.first in own_writes
            if after.is_new and not after.is_own_write and (new is None or new.document is not None):
                earliest = after.first if is_placed else int(before.last) + 1
                self.needed[key, new and new.document].append(NeededWrite(before, after, earliest))


def order_of_facts(fact: KeyFact) -> tuple[int, bool, bool, int]:
    is_placed = fact.record is not None and fact.record.mod_revision is not None
    return fact.first, not fact.is_own_write, not is_placed, fact.call.end


def add_fact(span: RecordSpan, fact: KeyFact) -> bool:
    """Merge `fact` into the span in which it begins. Return False if the two contradict each other."""
    old, new = span.record, fact.record
    if not are_compatible(old, new) or (new and (new.mod_revision or 0) > span.first):
        return False
    if old and new and old != new:
        record = PartialRecord(*[b if a is None else a for a, b in zip(old, new, strict=True)])  # type: ignore[arg-type]
        if record != old and fact.call not in span.calls:
            span.calls = (*span.calls, fact.call)
        span.record = record
    if fact.last > span.last:
        span.last = fact.last
        span.calls = (*span.calls[:-1], fact.call) if span.calls[2:] else (*span.calls, fact.call)
    return True
