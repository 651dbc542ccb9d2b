"""Find the failed write whose value a rejected history reads.

Recording a timeout as a failure is a common mistake in a tester's client, and only that write shows it. The write is
no part of the counterexample, because the checker drops failed operations.
"""

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from msgspec import UNSET

from raftproof.judging.history.events import UNKNOWN, ClientCall, process_text
from raftproof.judging.history.models.base import Model
from raftproof.judging.history.models.etcd.leases import leases_in
from raftproof.judging.history.models.etcd.model import Etcd, records_in
from raftproof.judging.history.models.registers import SingleValueModel
from raftproof.judging.history.models.transactions.stores import MultiRegister, actions
from raftproof.judging.history.models.workloads.growing_set import GrowingSet, elements_in
from raftproof.judging.history.models.workloads.queue import Queue, taken_in
from raftproof.judging.history.result import HistoryData
from raftproof.judging.history.values import same, short_text
from raftspec.keyvalue import PutDocument


class KeyedValue(NamedTuple):
    """A value that is read or written. With `is_appended`, it is a string that becomes a part of the key's value."""

    key: Any
    value: Any
    is_appended: bool = False

    def occurs_in(self, other: KeyedValue) -> bool:
        is_part = self.is_appended and isinstance(other.value, str) and self.value in other.value
        return same(self.key, other.key) and (is_part or same(self.value, other.value))


def describe_failed_write(judgement: HistoryData) -> str:
    """Name a failed operation that is the only source of a value or a lease which the violation needs, or return ""."""
    model, history = judgement.model, judgement.history
    if grant := failed_grant(judgement):
        return failure_advice(f"the grant of lease {grant.operation.value}", grant)
    reads = judgement.anomaly.calls if judgement.anomaly else filter(None, [judgement.impossible])
    for read in reads:
        is_answered = read.completed is not None and read.operation.function in model.functions  # not a watch event
        seen = list(values_read(read, model)) if is_answered and history.failed else []
        for write in (call for call in reversed(history.failed) if seen and call.invoked < read.end):
            for written in values_written(write, model):
                if any(map(written.occurs_in, seen)) and not has_other_source(written, read, judgement):
                    value = written.value if isinstance(model, Etcd) else short_text(written.value)
                    return failure_advice(f"the write of {value}", write)
    return ""


def failure_advice(subject: str, failed: ClientCall) -> str:
    return (
        f"{subject} by process {process_text(failed.process)} ({failed.lines}) is recorded as failed; if it may have "
        "taken effect, as after a timeout, record it as info"
    )


def failed_grant(judgement: HistoryData) -> ClientCall | None:
    """Return a failed grant of a lease that the impossible operation uses, if no other grant of it began earlier."""
    model, history = judgement.model, judgement.history
    user = judgement.impossible
    if not isinstance(model, Etcd) or user is None or user.completed is None or user.operation.function == "grant":
        return None

    def grants_among(calls: Iterable[ClientCall]) -> dict[Any, ClientCall]:
        grants = (call for call in calls if call.operation.function == "grant" and call.invoked < user.end)
        return {call.operation.value: call for call in grants}

    failed, others = grants_among(history.failed), grants_among(history.calls)
    used = (lease for lease, _ in leases_in(user, model.messages))
    return next((failed[lease] for lease in used if lease in failed and lease not in others), None)


def has_other_source(written: KeyedValue, read: ClientCall, judgement: HistoryData) -> bool:
    """Return whether a value is the initial one, or is written by an operation that may have preceded `read`."""
    model = judgement.model
    if isinstance(model, SingleValueModel) and same(written.value, model.first):
        return True
    calls = (call for call in judgement.history.calls if call.invoked < read.end and call.result is not False)
    return any(written.occurs_in(other) for call in calls for other in values_written(call, model))


def values_written(call: ClientCall, model: Model) -> Iterator[KeyedValue]:
    """Yield what an operation asks to write. Nothing is yielded for a counter or a bank, whose reads show only sums."""
    function, key = call.operation.function, call.operation.key
    value: Any = call.operation.value
    if isinstance(model, Etcd):
        request = model.messages.request(call.operation)
        puts = (put for put in (*request.success, *request.failure) if isinstance(put, PutDocument))
        yield from (KeyedValue(put.key, put.document) for put in puts)
    elif isinstance(model, MultiRegister):
        yield from (KeyedValue((key, register), new) for _, register, new in actions(call.operation, UNKNOWN))
    elif isinstance(model, SingleValueModel) and function == "cas":
        yield KeyedValue(key, value[1])
    elif isinstance(model, SingleValueModel | GrowingSet | Queue) and function in model.blind:
        yield KeyedValue(key, value, function == "append" and isinstance(value, str))


def values_read(call: ClientCall, model: Model) -> Iterator[KeyedValue]:
    """Yield the values and elements that the result of a completed operation shows."""
    key = call.operation.key
    if isinstance(model, Etcd):
        request = model.messages.request(call.operation)
        response: Any = model.messages.response(call.operation, call.result)
        branch: Any = request.success if response.succeeded else request.failure
        for wanted, result in zip(branch, response.results or (), strict=False):
            records = (record for record in records_in([result]) if record.value is not UNSET)
            yield from (KeyedValue(getattr(record, "key", None) or wanted.key, record.value) for record in records)
    elif isinstance(model, MultiRegister):
        for is_read, register, value in actions(call.operation, call.result):
            elements = model.values_in(value) if is_read else ()
            yield from (KeyedValue((key, register), element) for element in elements)
    elif isinstance(model, GrowingSet) and call.operation.function == "read":
        yield from (KeyedValue(key, element) for element in elements_in(call))
    elif isinstance(model, Queue):
        yield from (KeyedValue(key, taken.value) for taken in taken_in([call]))
    elif (value := model.seen(call.operation, call.result)) is not UNKNOWN:
        yield KeyedValue(key, value)
