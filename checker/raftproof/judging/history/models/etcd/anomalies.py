"""Find the violations that are evident from revision numbers, without a search.

With many timeouts, a search could not find these violations, because it would have to try every way of assigning the
timed-out writes to earlier revisions.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from itertools import chain

from raftproof.common.wording import counted
from raftproof.judging.history.events import ClientCall
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.etcd.facts import Answered, PartialRecord
from raftproof.judging.history.models.etcd.messages import NUMBERS, SIGNS, Comparison
from raftproof.judging.history.models.etcd.record_spans import RecordSpan, RecordSpans
from raftproof.judging.history.values import text_of


def first_anomaly(record_spans: RecordSpans) -> Anomaly | None:
    """Run all checks on revision numbers, and return the anomaly that appears earliest in the history, or None."""
    checks = (against_real_time, wrong_revisions, wrong_records, unwritten_records, wrong_comparisons)
    found = chain.from_iterable(check(record_spans) for check in checks)
    return min(found, key=lambda candidate: candidate.last_call.end, default=None)


def anomaly(name: str, reason: str, *calls: ClientCall) -> Anomaly:
    return Anomaly(name, reason, tuple({call.number: call for call in calls}.values()))


def against_real_time(record_spans: RecordSpans) -> Iterator[Anomaly]:
    """Yield an anomaly wherever etcd's revision goes backwards in real time.

    Once a client has seen revision 7, for example, no operation that begins later may find the store at revision 6.
    Serializable reads are exempt.
    """
    dated = [answer for answer in record_spans.facts.answered if answer.after is not None]
    dated.sort(key=lambda answer: answer.call.end)
    ends = [answer.call.end for answer in dated]
    highest: list[Answered] = []  # of the operations that have completed so far
    for answer in dated:
        highest.append(max([*highest[-1:], answer], key=lambda other: other.after or 0))
        call, before, after = answer
        earlier = 0 if call.is_stale else bisect_left(ends, call.invoked)
        found = after if before is None else before
        if earlier and (other := highest[earlier - 1]).after > found:  # type: ignore[operator]
            verb = "is answered at" if found == after else "makes"
            reason = f"an operation {verb} revision {after}, though revision {other.after} was seen before it began"
            yield anomaly("revision-goes-back", reason, other.call, call)


def wrong_revisions(record_spans: RecordSpans) -> Iterator[Anomaly]:
    """Yield anomalies for impossible revision numbers, such as a revision created by two writes or by none."""
    facts = record_spans.facts
    start = record_spans.initial.revision
    for revision, calls in record_spans.claims.items():
        if calls[1:]:
            twice = sorted(calls, key=lambda call: call.end)[:2]
            yield anomaly("duplicate-revision", f"two writes both created revision {revision}", *twice)
    # A deletion may have made its revision, even if its result does not say so.
    made = sorted(
        {after for _, before, after in facts.answered if after is not None and before != after and after > start}
    )
    invocations = sorted(call.invoked for call in facts.undated)
    for call, before, after in facts.answered:
        if after is not None and (after if before is None else before) < start:
            yield anomaly("revision-goes-back", f"the store began at revision {start}", call)
        elif after is not None:
            unclaimed = after - start - bisect_right(made, after)
            if unclaimed > (undated := bisect_left(invocations, call.end)):
                reason = f"no response explains {counted(unclaimed, 'revision')} up to {after}"
                yield anomaly(
                    "unexplained-revision", f"{reason}, and {counted(undated, 'other write')} had begun", call
                )
    for key, of_key in facts.of_key.items():
        for fact in of_key:
            if fact.first > fact.last:
                reason = f"at revision {fact.last}, {text_of(key)} cannot have mod_revision {fact.first}"
                yield anomaly("future-revision", reason, fact.call)


def wrong_records(record_spans: RecordSpans) -> Iterator[Anomaly]:
    """Yield anomalies for malformed range results, and for responses that disagree about a key at some revision."""
    for call in record_spans.facts.malformed:
        yield anomaly(
            "malformed-range",
            "expected the range's keys in order, and their number to agree with count and limit",
            call,
        )
    for key, span, fact in record_spans.clashes:
        at = max(span.first, fact.first)
        reason = (
            f"at revision {at}, {text_of(key)} cannot be both {described(span.record)} and {described(fact.record)}"
        )
        reason += "" if span.calls else ": no write has changed it since the start"
        yield anomaly("incompatible-records", reason, *span.calls, fact.call)


def unwritten_records(record_spans: RecordSpans) -> Iterator[Anomaly]:
    """Yield an anomaly wherever responses show a change to a key that no write in the history could have made."""
    for (key, document), needed in record_spans.needed.items():
        writers = record_spans.facts.undated_writers.get(key, {}).get(document, ())
        begins = min((call.invoked for call in writers), default=None)
        for number, (before, after, _) in enumerate(needed):
            if begins is None or number == len(writers) or begins > max(call.end for call in after.calls):
                change = f"from {described(before.record)} to {described(after.record)} by revision {after.first}"
                earlier = needed[number - 1].after.calls if number == len(writers) > 0 else ()
                reason = f"{text_of(key)} changes {change}, but no remaining write can explain this"
                yield anomaly("unwritten-record", reason, *earlier, *before.calls[-1:], *after.calls)
                break


def wrong_comparisons(record_spans: RecordSpans) -> Iterator[Anomaly]:
    """Yield an anomaly for each transaction that took the wrong branch, given the known values of its keys."""
    for (call, revision, _), comparisons, succeeded in record_spans.facts.outcomes:
        if revision is None:
            continue
        spans = [next(record_spans.spans_from(comparison.key, revision), None) for comparison in comparisons]
        known = [
            (comparison, span)
            for comparison, span in zip(comparisons, spans, strict=True)
            if span and span.first <= revision
        ]
        true, false = (
            [span for comparison, span in known if truth(comparison, span.record) is value] for value in (True, False)
        )
        if succeeded and false:
            yield anomaly("wrong-branch", f"a comparison is false at revision {revision}", *shown(false[:1]), call)
        elif not succeeded and len(true) == len(comparisons):
            yield anomaly("wrong-branch", f"all comparisons are true at revision {revision}", *shown(true), call)


def truth(comparison: Comparison, record: PartialRecord | None) -> bool | None:
    if record is None:
        return comparison.is_true(None)
    field = record.document if comparison.target == "value" else getattr(record, comparison.target)
    return None if field is None else SIGNS[comparison.sign](field, comparison.value)


def shown(spans: Iterable[RecordSpan]) -> Iterator[ClientCall]:
    return (call for span in spans for call in span.calls)


def described(record: PartialRecord | None) -> str:
    if record is None:
        return "absent"
    numbers = ", ".join(f"{name} {number}" for name in NUMBERS if (number := getattr(record, name)) is not None)
    return (record.document or "present") + (f" ({numbers})" if numbers else "")
