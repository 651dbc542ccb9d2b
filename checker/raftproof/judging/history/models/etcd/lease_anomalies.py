"""Find the misuse of leases that is evident without a search.

A search finds these violations too, but in a long history it must first try every place for each earlier timeout.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from typing import Any

from raftproof.judging.history.events import ClientCall
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.etcd.leases import leased_puts
from raftproof.judging.history.models.etcd.messages import EtcdMessages, LeasedPut
from raftproof.judging.history.models.etcd.record_spans import RecordSpans
from raftproof.judging.history.values import text_of
from raftspec import keyvalue as spec


def uses_of_dead_leases(
    calls: Sequence[ClientCall], messages: EtcdMessages, older: Collection[Any]
) -> Iterator[Anomaly]:
    """Yield an anomaly for each put or revocation that succeeds although every grant of its lease has been revoked.

    `older` lists the leases from before the history.
    """
    grants: dict[Any, list[int]] = defaultdict(list)  # their invocations
    for call in calls:
        if call.operation.function == "grant" and call.operation.value:
            grants[call.operation.value].append(call.invoked)
    revocations: dict[Any, list[ClientCall]] = defaultdict(list)
    for call in sorted((call for call in calls if call.completed is not None), key=lambda call: call.end):
        is_revocation = call.operation.function == "revoke"
        for lease in [call.operation.value] if is_revocation else [put.lease for put in leased_puts(call, messages)]:
            lives = (lease in older) + bisect_left(grants[lease], call.end)
            # A put may precede a concurrent revocation, but each revocation needs a life of its own.
            ended = bisect_left(
                revocations[lease], call.end if is_revocation else call.invoked, key=lambda one: one.end
            )
            if ended >= lives:
                state = "has been revoked as often as it was granted" if lives else "has not been granted"
                yield Anomaly("dead-lease", f"lease {lease} {state}", (*revocations[lease][:ended], call))
        if is_revocation:
            revocations[call.operation.value].append(call)


def grants_of_live_leases(record_spans: RecordSpans, messages: EtcdMessages) -> Iterator[Anomaly]:
    """Yield an anomaly for each grant at a revision at which a key is known to be attached to that lease."""
    dated = [(call, revision) for call, _, revision in record_spans.facts.answered if revision is not None]
    grants: dict[Any, list[tuple[int, ClientCall]]] = defaultdict(list)
    for call, revision in sorted(dated, key=lambda pair: pair[1]):
        if call.operation.function == "grant":
            grants[call.operation.value].append((revision, call))
    for call, revision in dated:
        for put in lasting_puts(call, messages):
            later = bisect_left(grants[put.lease], revision, key=lambda pair: pair[0])
            span = next(record_spans.spans_from(put.key, revision), None)
            for granted_at, grant in grants[put.lease][later : later + 1]:
                if span and span.first == revision and granted_at <= span.last:
                    reason = f"lease {put.lease} is granted at revision {granted_at}, but still has {text_of(put.key)}"
                    yield Anomaly("live-lease", reason, tuple(dict.fromkeys((call, grant, *span.calls))))


def lasting_puts(call: ClientCall, messages: EtcdMessages) -> list[LeasedPut]:
    """Return the puts with a lease that a completed request has executed, unless it has written the key again."""
    response: Any = messages.response(call.operation, call.result)
    request = messages.request(call.operation)
    branch = request.success if response.succeeded else request.failure
    last_writes = {write.key: write for write in branch if isinstance(write, spec.Write)}
    return [write for write in last_writes.values() if isinstance(write, LeasedPut)]
