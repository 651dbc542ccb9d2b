"""Finds the caveats of an "accept" verdict, such as writes that were never read and so could have been lost."""

from collections.abc import Hashable, Iterator, Mapping
from typing import Any

from raftproof.common.wording import counted, listed_briefly
from raftproof.judging.history.events import UNKNOWN, ClientHistory
from raftproof.judging.history.models.base import FINAL_READS, KeySpan, Model
from raftproof.judging.history.values import distinct

CONDITION_NAMES = ("unknown-fields", "unknown-processes", "skipped-lines", "unread-files", "unchecked-watches")
"""The names that `--allow` accepts. Each is a kind of unchecked input that otherwise prevents a verdict."""

MIN_SUCCESS_SHARE = 0.25
"""The report warns if less than this fraction of the operations succeeded.

The threshold is low, because even a healthy test often loses half of its operations to faults and refusals.
"""

MAX_UNREAD_SHARE = 0.1
"""The report warns if more than this fraction of the writes is never followed by a read.

A few unread writes are normal at the end of a test without final reads.
"""


def find_caveats(history: ClientHistory, model: Model, consistency: str) -> Iterator[str]:
    """Yield the caveats of an accepted history as short clauses for the report, the most important first."""
    yield from success_caveats(history.attempted, history.succeeded)
    yield from history.caveats
    yield from model.caveats(history, consistency)
    if history.unanswered_final_reads:
        yield f"{counted(history.unanswered_final_reads, 'final read')} got no result"
    yield from unread_writes(history, model)


def hardly_succeeded(succeeded: int, attempted: int) -> bool:
    return succeeded < MIN_SUCCESS_SHARE * attempted


def success_caveats(attempted: Mapping[str, int], succeeded: Mapping[str, int]) -> Iterator[str]:
    """Yield a warning if few operations succeeded, or if some kind of operation never succeeded.

    Both arguments map operation names to counts.
    """
    total, successes = sum(attempted.values()), sum(succeeded.values())
    if hardly_succeeded(successes, total):
        yield f"only {successes:,} of {counted(total, 'operation')} succeeded"
    if never := sorted(function for function in attempted if not succeeded.get(function)):
        yield f"no {listed_briefly(never, 'or')} succeeded"


def last_watch_events(history: ClientHistory) -> dict[Hashable, int]:
    """Return, for each key, the last position in the history at which a watch reported a change to it.

    A write that a watch reported was evidently not lost, so it needs no warning that it was never read.
    """
    batches = sorted((batch for watch in history.watches for batch in watch.batches), key=lambda batch: batch.position)
    positions = {event.key: batch.position for batch in batches for event in batch.events}
    return {distinct(key): position for key, position in positions.items()}


def unread_writes(history: ClientHistory, model: Model) -> Iterator[str]:
    """Yield warnings about acknowledged writes that no read follows, because losing them would go unnoticed."""
    answered = [call for call in history.calls if call.completed is not None]
    last_reads = last_watch_events(history)
    last_span_reads: dict[KeySpan, int] = {}
    writes: dict[Hashable, tuple[Any, list[int]]] = {}
    for call in sorted(answered, key=lambda call: call.end):
        access = model.key_access(call)
        for key in access.read:
            # A transaction that reads and writes a key does not show that its own write lasts.
            position = call.invoked if key in access.written else call.end
            last_reads[distinct(key)] = max(position, last_reads.get(distinct(key), position))
        last_span_reads.update(dict.fromkeys(access.spans, call.end))
        for key in access.written:
            writes.setdefault(distinct(key), (key, []))[1].append(call.invoked)

    latest_spans = sorted(last_span_reads.items(), key=lambda item: -item[1])
    unread_keys = unread = total = 0
    for name, (key, invocations) in writes.items():
        last_read = max(last_reads.get(name, -1), next((end for span, end in latest_spans if span.covers(key)), -1))
        total += len(invocations)
        if last_read < 0:
            unread_keys += 1
        else:
            unread += sum(invoked >= last_read for invoked in invocations)
    if unread_keys:
        yield f"{counted(unread_keys, 'written key was', 'written keys were')} never read"
    if unread > (0 if FINAL_READS in model.consistencies else MAX_UNREAD_SHARE * total):
        yield f"{counted(unread, 'acknowledged write was', 'acknowledged writes were')} not checked by a later read"
    # A read whose result reveals an unknown initial value changes the model's state, but it is no write.
    if all(any(model.is_read(call.operation, result) for result in (call.result, UNKNOWN)) for call in history.calls):
        yield "nothing was written"
