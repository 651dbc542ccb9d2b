"""Determine which writes of unknown outcome could create the next revision, and which of them is most likely."""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from raftproof.judging.history.events import ClientCall, Operation
from raftproof.judging.history.models.etcd.facts import PartialRecord, are_compatible
from raftproof.judging.history.models.etcd.messages import EtcdRecord
from raftproof.judging.history.models.etcd.record_spans import RecordSpans
from raftproof.judging.history.models.etcd.store import EtcdExecution, EtcdStore

Urgency = tuple[int, float]
"""The order in which timed-out writes are tried: NEEDED, HARMLESS or HARMFUL, and a number that breaks ties.

For a needed write, the number is the last revision at which it can happen. Lower priorities are tried first.
"""

NEEDED, HARMLESS, HARMFUL = range(3)
"""How a write affects later responses: they need it, they cannot notice it, or another write must undo it."""


NO_RECORD = EtcdRecord("")

MARGIN_REVISIONS = 2
"""How many unassigned revisions before its deadline a timed-out write is tried first, leaving room for other writes."""

RECENT_EVENTS = 64
"""How far back, in events, a write of unknown outcome still counts as recent, and is therefore tried early.

The distance is measured from the last write whose revision is known.
"""


class RevisionHints:
    """Uses revision numbers to tell the search which writes of unknown outcome are worth trying next.

    A write is excluded only if it would contradict a response. `lease_changes` selects the grants and revocations that
    are worth a step although they create no revision. It is None if the history has none.
    """

    def __init__(
        self,
        record_spans: RecordSpans,
        execute: Callable[[EtcdStore, Operation], EtcdExecution],
        lease_changes: Callable[[EtcdStore, Sequence[ClientCall], Sequence[ClientCall]], Iterable[ClientCall]] | None,
    ) -> None:
        self._lease_changes = lease_changes
        self._record_spans = record_spans
        self._execute = execute
        facts = record_spans.facts
        self._revisions = {call.number: after for call, _, after in facts.answered if after is not None}
        # Compactions of unknown outcome count too: one of them may be the reason why a later compaction was refused.
        self._last_revision = max([*self._revisions.values(), *facts.compactions], default=0)
        self._all_dated = all(
            call.number in self._revisions or call.operation.function == "compact" for call, *_ in facts.answered
        )
        self._writers = {
            key: {call.number for calls in by_document.values() for call in calls}
            for key, by_document in facts.undated_writers.items()
        }
        self._claimed = sorted(record_spans.claims)
        self._taken = sorted({*record_spans.claims, *record_spans.written_at})
        self.are_forced = not facts.has_undated_results

    def next_writes(self, state: Any, unused: Iterable[ClientCall], pending: Sequence[ClientCall]) -> list[ClientCall]:
        revision = state.revision + 1
        is_unclaimed = (
            revision not in self._record_spans.claims
            and (revision <= self._last_revision or not self._all_dated)
            and all(self._revisions.get(call.number, revision) >= revision for call in pending)
        )
        # A compaction can wait until a response shows it. Only then is it worth a step.
        may_compact = any(call.operation.function in ("compact", "has_revision") for call in pending)
        if not (is_unclaimed or may_compact or self._lease_changes):
            return []
        unused = list(unused)
        without_revision = [call for call in unused if call.operation.function == "compact"] if may_compact else []
        if self._lease_changes:
            without_revision += self._lease_changes(state, unused, pending)
        if not is_unclaimed:
            return without_revision
        written = self._record_spans.written_at.get(revision, set())
        ranked = [
            (urgency, call)
            for call in unused
            if all(call.number in self._writers.get(key, ()) for key in written)
            and (urgency := self._urgency(state, call, written))
        ]
        return without_revision + self._in_order(ranked, revision)

    def _in_order(self, candidates: list[tuple[Urgency, ClientCall]], revision: int) -> list[ClientCall]:
        """Sort the timed-out writes that could have created `revision`, so that the search tries the likeliest first.

        First come the writes that must happen within the next few revisions, because a client saw their result by then.
        Next come recently invoked writes, because most writes take effect quickly or never.
        """
        deadlines = sorted(deadline for (kind, deadline), _ in candidates if kind == NEEDED)
        due = max(
            (
                end
                for ahead, end in enumerate(deadlines, 1)
                if self._free_revisions(revision, end) <= ahead + MARGIN_REVISIONS
            ),
            default=0,
        )
        earlier = bisect_left(self._claimed, revision)
        since = self._record_spans.claims[self._claimed[earlier - 1]][0].invoked - RECENT_EVENTS if earlier else 0

        def order(candidate: tuple[Urgency, ClientCall]) -> tuple[Any, ...]:
            (kind, deadline), call = candidate
            is_due = kind == NEEDED and deadline <= due
            return (
                kind == HARMFUL,  # last of all
                not is_due,  # due ones first,
                is_due and deadline,  # and of these the most urgent
                call.invoked < since and not call.is_assumed,  # then recent ones; an expiry is never overdue
                kind,  # needed before harmless
                deadline,
                -call.invoked,
            )

        return [call for _, call in sorted(candidates, key=order)]

    def _free_revisions(self, first: int, last: float) -> float:
        """Count the revisions from `first` to `last` that are still available for any timed-out write.

        A revision is available if no response shows which write created it or which key it changed.
        """
        return last - first + 1 - (bisect_right(self._taken, last) - bisect_left(self._taken, first))

    def _urgency(self, store: EtcdStore, call: ClientCall, written: set[str]) -> Urgency | None:
        """Return the priority of trying `call` as the next write, or None if it cannot create the next revision."""
        writes = self._execute(store, call.operation).writes
        if not writes or not written <= writes.keys():
            return None
        urgencies = []
        for key, new in writes.items():
            urgency = self._urgency_for(key, store.get(key), new, store.revision + 1)
            if urgency is None:
                return None
            urgencies.append(urgency)
        urgency = max(urgencies) if max(urgencies)[0] == HARMFUL else min(urgencies)
        if call.is_assumed and urgency[0] == HARMLESS:
            # Once all its keys are overwritten, a lease can explain no revision, so the others are saved for later.
            spans = (next(self._record_spans.spans_from(key, store.revision + 1), None) for key in writes)
            return HARMLESS, max(span.first if span else math.inf for span in spans)
        return urgency

    def _urgency_for(self, key: str, old: EtcdRecord | None, new: EtcdRecord | None, revision: int) -> Urgency | None:
        record_spans = self._record_spans
        span = next(record_spans.spans_from(key, revision), None)
        fits = span is not None and are_compatible(span.record, PartialRecord.of(new) if new else None)
        if span and (span.first < revision or (span.first == revision and not fits)):
            return None
        document = new and new.document
        needed = record_spans.needed.get((key, document), ())
        if any(write.earliest <= revision <= write.after.first for write in needed):
            assert span is not None
            return (
                (NEEDED, span.first)
                if old is None or old.document != document or span.first == revision
                else (HARMLESS, 0)
            )
        if not self._has_surplus(key, document):
            return None
        if new and (listing := record_spans.absence(key, revision, span.first - 1 if span else math.inf)):
            return (HARMFUL, -listing.revision) if listing.revision > revision and self._can_undo(key, None) else None
        # If the key already has the record of a new span, an overwrite needs a second write of that record.
        awaits_write = span and span.is_new and not are_compatible(span.record, PartialRecord.of(old) if old else None)
        if span and not (awaits_write or span.is_own_write or fits):
            return (HARMFUL, -span.first) if self._can_undo(key, span.record) else None
        versions = [record.version if record else 0 for record in (old, new)]
        if span and fits and span.is_new and span.record and span.record.mod_revision in (None, revision):
            versions[1] -= 1  # this may be the write with which the span begins
        return (
            self._urgency_by_version(key, revision, *versions) if (new or old or NO_RECORD).version else (HARMLESS, 0)
        )

    def _has_surplus(self, key: str, document: str | None) -> bool:
        """Return whether a timed-out write of the value `document` to `key` can be spared.

        For example, if three such writes timed out, and the responses show the key changing to that value twice, then
        one write is left over for the search to place elsewhere. Any write whose revision is unknown counts as timed
        out here.
        """
        writers = self._record_spans.facts.undated_writers[key].get(document, ())
        return len(writers) > len(self._record_spans.needed.get((key, document), ()))

    def _can_undo(self, key: str, record: PartialRecord | None) -> bool:
        """Return whether some write of unknown revision could set `key` back to `record` (None means deleted).

        If a later read saw `record`, the search may overwrite the key now only if such a write exists.
        """
        if record is None:
            return None in self._record_spans.facts.undated_writers[key]
        return record.document is None or self._has_surplus(key, record.document)

    def _urgency_by_version(self, key: str, revision: int, without: int, with_it: int) -> Urgency | None:
        """Return the search priority of a timed-out write to `key`, judging by the version that a client saw later.

        Each put increments the key's version, so that later version tells how many puts must happen before it. The
        priority is high if this write helps to reach that version, and None if it makes that version unreachable.

        `with_it` is the key's version after this write, and `without` is its version if the write does not happen.
        """
        deadline = None
        for span in self._record_spans.spans_from(key, revision):
            if span.record is None:
                break
            deadline = span.first if span.is_new else deadline or span.first
            without, with_it = without + span.is_new, with_it + span.is_new
            is_created = span.record.create_revision == span.first and not self._record_spans.facts.writes_twice
            if version := 1 if is_created else span.record.version:
                if with_it > version:
                    may_restart = self._can_undo(key, None) or self._record_spans.facts.writes_twice
                    return (HARMFUL, -span.first) if may_restart else None
                if without == with_it:
                    break
                return (NEEDED, deadline) if without > version or with_it > without else (HARMFUL, -span.first)
        return HARMLESS, 0
