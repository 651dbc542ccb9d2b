"""Work out from all etcd responses which value each key held during which ranges of revisions.

Suppose that a read shows x = 1 at revision 5, and that acknowledged writes to other keys created revisions 6 and 7.
Then x was still 1 at revision 7. Such a range ends at the next known write to x, or at the next revision that a
timed-out write to x could have created.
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
    """A range of revisions, `first` to `last`, during which a key is known to have kept the value in `record`.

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
    """A change to a key that clients observed, but that matches no write with a known revision.

    Some other write, usually one that timed out, must have made the change. `before` and `after` describe the key on
    either side of the change, which happened at a revision from `earliest` to `after.first`.
    """

    before: RecordSpan
    after: RecordSpan
    earliest: int


class Clash(NamedTuple):
    """A disagreement between responses about what `key` held at some revision.

    `fact` is what one response shows, and `span` is what the others imply.
    """

    key: str
    span: RecordSpan
    fact: KeyFact


class RecordSpans:
    """The value of each key over ranges of revisions, as far as the responses reveal it.

    If responses contradict each other about a key, the contradiction is added to `clashes`, and later revisions of that
    key are not analysed.

    Attributes:
        claims: For each revision, the operations whose responses say that they created it.
        needed: The observed changes that none of those operations made, by key and new value (None for a deletion).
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
        keys = dict.fromkeys((*facts.of_key, *facts.undated_writers, *dict(initial.records.items())))
        self._spans = {key: self._build_spans(key) for key in keys}

    def spans_from(self, key: str, revision: int) -> Iterator[RecordSpan]:
        """Yield, in order, the ranges of revisions in which the value of `key` is known, from `revision` onwards."""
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
        spans = informative(spans)
        self._add_needed(key, spans, set(own_writes))
        return spans

    def _absences(self, key: str, facts: Sequence[KeyFact], is_initial: bool) -> Iterator[KeyFact]:
        """Yield a fact "`key` did not exist at this revision" for range reads that covered the key but lacked it.

        If several reads in a row show the key to be missing, only the first one after it disappeared is used.
        """
        changes = [(self.initial.revision, is_initial), *((fact.first, fact.record is not None) for fact in facts)]
        for (first, is_present), (following, _) in pairwise([*changes, (math.inf, False)]):
            if is_present and first < following and (found := self.absence(key, first, following - 1)):  # type: ignore[arg-type]
                yield KeyFact(found.revision, found.revision, None, found.call)

    def _next_span(self, key: str, before: RecordSpan, fact: KeyFact) -> RecordSpan:
        """Start a new range of revisions for `key`, because `fact` lies beyond the end of the previous range `before`.

        If exactly one put separates the two ranges, the key's new metadata can be predicted: for an existing key, the
        version grows by one and the create_revision stays the same. The new range then holds this prediction, so that
        the caller can check the response against it.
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


def informative(spans: Sequence[RecordSpan]) -> list[RecordSpan]:
    """Drop each span that only says that the key still exists, as a failed creation does.

    Such a span agrees with both of its neighbours, so it would hide that a write is needed between them.
    """
    padded = [None, *(span.record for span in spans), None]
    return [
        span
        for span, before, after in zip(spans, padded, padded[2:], strict=False)
        if not (span.record == PartialRecord() and before and after)
    ]


def order_of_facts(fact: KeyFact) -> tuple[int, bool, bool, int]:
    is_placed = fact.record is not None and fact.record.mod_revision is not None
    return fact.first, not fact.is_own_write, not is_placed, fact.call.end


def add_fact(span: RecordSpan, fact: KeyFact) -> bool:
    """Add what one response shows about a key (`fact`) to what is already known for those revisions (`span`).

    This may fill in unknown fields of `span`, or extend it to later revisions. Return False if the two disagree.
    """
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
