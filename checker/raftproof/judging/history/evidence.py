"""Record the evidence for the verdict on a history: the violation, the operations behind it, and statistics."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from raftproof.judging.history.events import ClientCall
from raftproof.judging.history.explanation import HistoryExplanation
from raftproof.judging.history.key_groups import HistoryPart
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.base import INVARIANTS, LINEARIZABLE, SEQUENTIAL, Model
from raftproof.judging.history.models.etcd.leases import AssumedExpiry
from raftproof.judging.history.models.registers import SingleValueModel
from raftproof.judging.history.models.workloads import Bank
from raftproof.judging.history.result import HistoryData, PartVerdict
from raftproof.judging.history.values import abridged, distinct, short_text, text_of
from raftproof.judging.judgement import Details, Violation

MAX_KEYS = 5
MAX_OPERATIONS = 20


NO_ORDER = "no operation order consistent with real time explains this result"


def search_violation(explanation: HistoryExplanation, model: Model, advice: str) -> Violation:
    """Build the `Violation` to report for a non-linearizable history: which response is impossible, where, and why."""
    call = explanation.call
    keys = keys_text(explanation.part)
    place = f"line {call.completion_line}, {keys}" if keys else f"line {call.completion_line}"
    reason = describe_stale_read(explanation, model) or NO_ORDER
    return Violation(
        where=f"{place}: impossible {abridged(str(call.operation))}",
        event=f"{call}, invoked in line {call.line}, completed in line {call.completion_line}",
        requirement="linearizability",
        reason=f"{reason}; {advice}" if advice else reason,
        before={"state": str(explanation.legal_states)} if explanation.legal_states else {},
        after={"result": "done" if call.is_silent else short_text(call.result)},
    )


def describe_stale_read(explanation: HistoryExplanation, model: Model) -> str:
    """Describe a read whose value was certainly overwritten before the read began. Return "" for other violations."""
    read = explanation.call
    if not isinstance(model, SingleValueModel) or read.operation.function != model.reads:
        return ""
    writes: list[tuple[ClientCall, Any]] = []
    for call in explanation.part.calls:
        function = call.operation.function
        value: Any = call.operation.value
        if function not in (model.reads, "write", "put", "cas"):  # an append or a delete may also produce the value
            return ""
        if call.operation.key != read.operation.key or call.invoked > read.end:
            continue
        if function in ("write", "put"):
            writes.append((call, value))
        elif function == "cas" and (call.result is True or call.completed is None):
            writes.append((call, value[1]))
    sources = [call for call, value in writes if distinct(value) == distinct(read.result)]
    earlier = [(call, value) for call, value in writes if call.completed is not None and call.end < read.invoked]
    if not sources or not earlier:
        return ""
    latest, value = max(earlier, key=lambda write: write[0].invoked)
    if any(source.completed is None or source.end > latest.invoked for source in sources):
        return ""
    return f"stale read: {short_text(read.result)} had been overwritten by {short_text(value)}"


def anomaly_violation(anomaly: Anomaly, consistency: str) -> Violation:
    call = anomaly.last_call
    where = f"line {call.completion_line or call.line}: anomaly {anomaly.name}"
    requirement = "linearizability" if consistency == LINEARIZABLE else consistency
    return Violation(where, call_line(call), anomaly.requirement or requirement, anomaly.reason)


def reached_limits(judged: Sequence[PartVerdict], model: Model) -> tuple[str, ...]:
    """Return `(message,)` if a limit such as the time limit stopped the search, and `()` otherwise.

    The report gives the message as the reason for an inconclusive verdict.
    """
    inconclusive = [verdict for verdict in judged if verdict.found.linearizable is None]
    if not inconclusive:
        return ()
    first = inconclusive[0]
    reason = f"stopped at {first.found.inconclusive_reason}"
    if keys_text(first.part):
        reason += f" at {keys_text(first.part)}"
    if len(inconclusive) > 1:
        reason += f", {len(inconclusive)} of {len(judged)} keys are inconclusive"
    # A bank's invariants accept balances that no transfer explains, so they are no substitute for the search.
    if INVARIANTS in model.consistencies and not isinstance(model, Bank):
        reason += "; the invariants hold (--consistency invariants)"
    return (reason,)


def keys_text(part: HistoryPart) -> str:
    """Return text such as "keys 1, 2" for a part of a history, or "" if the part covers the whole store."""
    if part.keys in ((), (None,)):
        return ""
    names = [text_of(key) for key in part.keys[:MAX_KEYS]]
    if len(part.keys) > MAX_KEYS:
        names.append("...")
    noun = "key" if len(part.keys) == 1 else "keys"
    return f"{noun} {', '.join(names)}"


@dataclass(frozen=True)
class AnomalyDetails:
    """The operations of an anomaly, and the cycles of dependencies between them."""

    operations: tuple[str, ...]
    dependencies: tuple[str, ...]


@dataclass(frozen=True)
class ContradictionDetails:
    """The evidence that a history has no linearization.

    Attributes:
        is_first: Whether the rejected event is known to be the first impossible event.
        configurations: How many search states were visited, or None if no search was needed.
        outcomes: The operations whose results contradict each other.
        is_minimal: Whether every one of these results is known to be needed for the contradiction.
        longest_order_length: The number of operations in the longest valid order that was found.
        longest_order: The last few operations of that order.
    """

    is_first: bool
    configurations: int | None
    outcomes: tuple[str, ...]
    is_minimal: bool
    longest_order_length: int
    longest_order: tuple[str, ...]


@dataclass(frozen=True)
class HistoryDetails(Details):
    """The evidence for a violation, and statistics about the history.

    Attributes:
        anomaly: The evidence if an invariant or an isolation level is violated.
        contradiction: The evidence if there is no linearization.
        expiries: The expiries of leases that were assumed.
        operations: The number of all operations.
        succeeded: The operations that were neither refused nor failed nor timed out.
        keys: The number of keys that were searched.
        judged_together: Why the keys could not be checked separately; "" if they could.
        groups: The number of groups of keys that were searched separately.
        largest_group: The number of operations in the largest group.
        inconclusive_groups: The groups whose search has reached a limit.
        configurations: The total number of search states that were visited.
        unknown: The operations whose outcome is unknown.
        unfinished: The operations with an unknown outcome that never completed.
        failed: The operations that had no effect.
        refused: The operations that failed for a reason that shows the state.
        stale_reads: The reads that may return any earlier state.
        watches: The number of watches.
        watch_events: The events that all watches together received.
        other_lines: The lines of a log that are not events of clients.
        other_processes: The events of each process that is not a client.
        witness: Whether an independent check has confirmed an accepted history, in words; "" for other verdicts.
    """

    anomaly: AnomalyDetails | None
    contradiction: ContradictionDetails | None
    expiries: tuple[AssumedExpiry, ...]
    operations: int
    succeeded: int
    keys: int
    judged_together: str
    groups: int
    largest_group: int
    inconclusive_groups: int
    configurations: int
    unknown: int
    unfinished: int
    failed: int
    refused: int
    stale_reads: int
    watches: int
    watch_events: int
    other_lines: int
    other_processes: Mapping[str, int]
    witness: str


def details(judgement: HistoryData) -> HistoryDetails:
    history = judgement.history
    anomaly = judgement.anomaly
    parts = judgement.parts
    return HistoryDetails(
        anomaly=AnomalyDetails(anomaly_lines(anomaly), tuple(cycle_lines(anomaly))) if anomaly else None,
        contradiction=contradiction_details(judgement.explanation) if judgement.explanation else None,
        expiries=judgement.expiries,
        operations=history.count(history.calls) + len(history.failed),
        succeeded=history.succeeded.total(),
        keys=len({key for part, _ in parts for key in part.keys} - {None}),
        judged_together=judgement.model.together,
        groups=len(parts),
        largest_group=max((history.count(part.calls) for part, _ in parts), default=0),
        inconclusive_groups=sum(found.linearizable is None for _, found in parts),
        configurations=sum(found.configurations for _, found in parts),
        unknown=sum(call.completed is None for call in history.calls),
        unfinished=history.unfinished,
        failed=len(history.failed),
        refused=history.refused,
        stale_reads=sum(call.is_stale for call in history.calls),
        watches=len(history.watches),
        watch_events=sum(len(watch.events) for watch in history.watches),
        other_lines=history.other_lines,
        other_processes=dict(history.other_processes),
        witness=witness_text(judgement) if judgement.is_accepted else "",
    )


def witness_text(judgement: HistoryData) -> str:
    if judgement.parts:
        return "yes, the order that the search found was checked independently"
    if judgement.consistency == SEQUENTIAL and LINEARIZABLE in judgement.model.consistencies:
        return "only if the history is also linearizable"
    return "no, this check looks for anomalies, and finds no order"


def contradiction_details(explanation: HistoryExplanation) -> ContradictionDetails:
    found = explanation.found
    return ContradictionDetails(
        is_first=explanation.is_first,
        configurations=found.configurations if found.is_searched else None,
        outcomes=needed_lines(explanation),
        is_minimal=explanation.is_minimal,
        longest_order_length=len(found.order),
        longest_order=tuple(call_line(call) for call in found.order[-MAX_OPERATIONS:]),
    )


def needed_lines(explanation: HistoryExplanation) -> tuple[str, ...]:
    """Return one report line for each operation in a counterexample.

    A long counterexample is cut down to the impossible operation and the operations just before it.
    """
    total = len(explanation.needed)
    if total <= MAX_OPERATIONS:
        return call_lines(explanation.needed)
    *others, impossible = explanation.nearest(MAX_OPERATIONS)
    return (
        f"({total:,} operations; only the impossible one and the {len(others)} nearest to it are listed)",
        *map(call_line, others),
        f"{call_line(impossible)}, which is impossible",
    )


def transaction_names(anomaly: Anomaly) -> dict[ClientCall, str]:
    """Name the transactions T1, T2, ... in order of invocation, because line numbers may not be unique."""
    in_order = sorted(anomaly.calls, key=lambda call: call.invoked)
    return {call: f"T{number}" for number, call in enumerate(in_order, 1)}


def anomaly_lines(anomaly: Anomaly) -> tuple[str, ...]:
    """Return one report line for each operation in an anomaly.

    A long list is cut short, unless the anomaly has dependency cycles, which refer to the operations by name.
    """
    if not anomaly.cycles:
        return call_lines(anomaly.calls)
    return tuple(f"{name} = {call_line(call)}" for call, name in transaction_names(anomaly).items())


def cycle_lines(anomaly: Anomaly) -> Iterator[str]:
    names = transaction_names(anomaly)
    for number, cycle in enumerate(anomaly.cycles):
        if len(anomaly.cycles) > 1:
            yield f"{'or' if number else 'either'} {cycle.name}:"
        for edge in cycle.edges:
            yield edge.in_words(names[edge.earlier], names[edge.later])
    if anomaly.has_more_cycles:
        yield "..."


def call_lines(calls: Sequence[ClientCall]) -> tuple[str, ...]:
    earliest = sorted(calls, key=lambda call: call.invoked)[:MAX_OPERATIONS]
    lines = [call_line(call) for call in earliest]
    if len(calls) > MAX_OPERATIONS:
        lines.append("...")
    return tuple(lines)


def call_line(call: ClientCall) -> str:
    return f"{call} ({call.lines})"
