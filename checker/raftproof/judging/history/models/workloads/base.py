"""The base class for workloads with invariants, and the history queries that these workloads share."""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import Any, ClassVar

from raftproof.common.wording import counted
from raftproof.judging.history.events import ClientCall, ClientHistory, Operation
from raftproof.judging.history.models.base import FINAL_READS, INVARIANTS, LINEARIZABLE, SEQUENTIAL, Model, StepCounter
from raftproof.judging.history.values import distinct, short_text


class Workload(Model):
    """The base class of models for Jepsen workloads that have invariants, such as a bank's constant total.

    Invariants can be checked without searching for a linearization. `first` is the initial state.
    """

    consistencies: ClassVar[tuple[str, ...]] = (LINEARIZABLE, SEQUENTIAL, INVARIANTS)
    without_value = frozenset({"read", "dequeue", "drain"})
    blind = frozenset({"add", "enqueue", "transfer"})

    def __init__(self, first: Any) -> None:
        self.first = first

    def initial(self) -> Any:
        return self.first

    def is_read(self, operation: Operation, result: Any) -> bool:
        return operation.function == "read"

    def with_initial_value(self, value: Any) -> Model:
        self.check(Operation("read"), value)
        return type(self)(value)

    def explains_reads(self, calls: Sequence[ClientCall], count: StepCounter) -> bool:
        """Return whether some of the writes that began before each read's response produce exactly its result.

        A replica that only lags cannot return anything else. `calls` are the operations of one key. Only a model with
        the level "final-reads" needs this method.
        """
        raise NotImplementedError

    def lacks_evidence(self, history: ClientHistory, consistency: str) -> str:
        if consistency == FINAL_READS and not all(any(call.is_final for call in calls) for calls in by_key(history)):
            return 'no read with a result is marked as final (:final? true, or "final": true)'
        return super().lacks_evidence(history, consistency)

    def caveats(self, history: ClientHistory, consistency: str) -> Iterator[str]:
        if consistency == INVARIANTS:
            yield "only invariants were checked"
        elif consistency == FINAL_READS and (early := sum(not c.is_final for c in answered(history.calls, "read"))):
            yield f"{counted(early, 'non-final read was', 'non-final reads were')} not checked"

    def assumptions(self) -> tuple[str, ...]:
        first = "any balances that explain its first read" if self.first is None else short_text(self.first)
        return (f"the {self.name} begins with {first}",)


def invocation(call: ClientCall) -> int:
    return call.invoked


def answered(calls: Sequence[ClientCall], *functions: str) -> list[Any]:
    return [call for call in calls if call.operation.function in functions and call.completed is not None]


def by_key(history: ClientHistory) -> Iterable[list[ClientCall]]:
    """Return the operations of each key in the order of their invocations, including the failed ones."""
    groups: dict[Hashable, list[ClientCall]] = {}
    for call in sorted((*history.calls, *history.failed), key=invocation):
        groups.setdefault(distinct(call.operation.key), []).append(call)
    return groups.values()


def has_final_answer(calls: Sequence[ClientCall], *functions: str) -> bool:
    """Return whether the history's last read could have revealed lost writes.

    For that, it must have returned a result, and must have completed after the first write began. `functions` names the
    operations that count as reads.
    """
    tried = [call for call in calls if call.operation.function in functions and not call.is_stale]
    first_other = next((call.invoked for call in calls if call.operation.function not in functions), 0)
    return bool(tried) and (tried[-1].completed or 0) > first_other


def in_order_of_events(calls: Sequence[ClientCall]) -> list[tuple[int, Any]]:
    """Return all invocations and completions in history order, as pairs (position, call).

    An operation of unknown outcome appears only with its invocation.
    """
    by_position = {position: call for call in calls for position in call.positions}
    return sorted(by_position.items())
