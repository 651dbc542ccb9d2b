"""The model of a counter.

Jepsen only checks that a read lies between the least and the greatest possible sum. This model is stricter: the read
must equal one of the possible sums. For example, while 5 is being added to 0, a read may return 0 or 5, but not 3.
"""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from raftproof.common.wording import listed
from raftproof.judging.history.events import UNKNOWN, ClientCall, Operation
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.base import FINAL_READS, Model, StepCounter, require
from raftproof.judging.history.models.workloads.base import Workload, answered, in_order_of_events

FREE_INTERVALS = 100
"""How many intervals of possible sums are tracked without charging the search budget.

The budget is meant to stop exponential growth, not to penalize long histories.
"""

MAX_LISTED_INTERVALS = 10

Interval = tuple[int, int]
"""An inclusive range of integers, as (low, high). It is a plain tuple, because there may be very many."""


class OpenRead(NamedTuple):
    """A read in progress. Its result must be `completed_sum` plus some subset of the concurrent additions."""

    completed_sum: int
    concurrent: list[int]


class Counter(Workload):
    """An integer counter that supports `add` n and `read`. A read of nil stands for 0."""

    name = "counter"
    functions = frozenset({"add", "read"})
    consistencies = (*Workload.consistencies, FINAL_READS)

    def step(self, state: Any, operation: Operation, result: Any) -> Any:
        if operation.function == "add":
            return state + operation.value
        return state if self._number(result) in (state, UNKNOWN) else None

    def _number(self, result: Any) -> Any:
        """Return the counter value that a read saw. A result of nil (no such key yet) means 0."""
        return 0 if result is None else result

    def is_plainly_stale(self, call: ClientCall, calls: Sequence[Any]) -> bool:
        """Return whether a counter that only grows had certainly passed the result of a read when that read began."""
        amounts = [other.operation.value for other in calls if other.operation.function == "add"]
        if call.operation.function != "read" or min(amounts, default=0) < 0:
            return False
        earlier = [other for other in calls if other.completed is not None and other.completed < call.invoked]
        events = sorted(((at, other) for other in earlier for at in other.positions), key=lambda event: -event[0])
        room = self._number(call.result)  # the most that the counter can have been, going back in time
        for position, other in events:
            if other.operation.function == "add":
                room -= other.operation.value if position == other.invoked else 0
            elif position == other.completed and self._number(other.result) > room:
                return True
        return False

    def with_initial_value(self, value: Any) -> Model:
        return super().with_initial_value(self._number(value))

    def check(self, operation: Operation, result: Any) -> None:
        number = operation.value if operation.function == "add" else self._number(result)
        require(type(number) is int, "a whole number", number)
        require(operation.function == "read" or result is None, "no result for an add", result)

    def anomalies(self, calls: Sequence[Any], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        """Check that each read includes all additions completed before it, plus a subset of the concurrent ones."""
        if consistency == FINAL_READS:
            yield from self._wrong_final_reads(calls, count)
            return
        completed_sum = self.first
        unknown_sums = [(0, 0)]  # of the additions that never complete
        open_additions: dict[int, int] = {}  # the amounts of the others, by the number of the operation
        open_reads: dict[int, OpenRead] = {}
        for position, call in in_order_of_events(calls):
            is_addition = call.operation.function == "add"
            amount = call.operation.value
            if call.completed is None:
                if is_addition:
                    unknown_sums = with_optional(unknown_sums, [amount], count)
            elif is_addition and position == call.invoked:
                open_additions[call.number] = amount
                for read in open_reads.values():
                    read.concurrent.append(amount)
            elif is_addition:
                completed_sum += open_additions.pop(call.number)
            elif position == call.invoked:
                open_reads[call.number] = OpenRead(completed_sum, list(open_additions.values()))
            else:
                read = open_reads.pop(call.number)
                optional = with_optional(unknown_sums, read.concurrent, count)
                yield from wrong_sum(call, self._number(call.result), shifted(optional, read.completed_sum))

    def explains_reads(self, calls: Sequence[ClientCall], count: StepCounter) -> bool:
        sums = [(self.first, self.first)]
        for position, call in in_order_of_events(calls):
            if call.operation.function == "add":
                sums = with_optional(sums, [call.operation.value], count) if position == call.invoked else sums
            elif position == call.completed and any(wrong_sum(call, self._number(call.result), sums)):
                return False
        return True

    def _wrong_final_reads(self, calls: Sequence[Any], count: StepCounter) -> Iterator[Anomaly]:
        """Yield an anomaly for each final read whose total is impossible.

        As in Maelstrom, a final read must include every acknowledged addition, regardless of timing.
        """
        additions = [call for call in calls if call.operation.function == "add"]
        known = self.first + sum(call.operation.value for call in additions if call.completed is not None)
        unknown = [call.operation.value for call in additions if call.completed is None]
        possible = with_optional([(known, known)], unknown, count)
        for read in answered(calls, "read"):
            yield from wrong_sum(read, self._number(read.result), possible) if read.is_final else ()


def wrong_sum(read: Any, seen: int, possible: Sequence[Interval]) -> Iterator[Anomaly]:
    least, _ = possible[0]
    _, most = possible[-1]
    if not least <= seen <= most:
        yield Anomaly("out-of-bounds", f"the additions allow only {allowed_sums(possible)}", (read,))
    elif not any(low <= seen <= high for low, high in possible):
        yield Anomaly("unexpected", f"no subset of the pending additions gives {seen}", (read,))


def allowed_sums(possible: Sequence[Interval]) -> str:
    """Return text such as "0 to 2 or 5". Of many intervals, only the bounds are given."""
    if len(possible) > MAX_LISTED_INTERVALS:
        return f"certain sums from {possible[0][0]} to {possible[-1][1]}"
    return listed([str(low) if low == high else f"{low} to {high}" for low, high in possible], "or")


def shifted(sums: Sequence[Interval], amount: int) -> list[Interval]:
    return [(low + amount, high + amount) for low, high in sums]


def with_optional(sums: list[Interval], amounts: Sequence[int], count: StepCounter) -> list[Interval]:
    """Return all totals that result from adding a subset of `amounts` to one of `sums`.

    Both `sums` and the result are sorted lists of disjoint intervals.
    """
    for amount in amounts:
        count(max(0, len(sums) - FREE_INTERVALS))
        merged: list[Interval] = []
        for low, high in sorted(sums + shifted(sums, amount)):
            if merged and low <= merged[-1][1] + 1:  # it touches the previous interval
                low, previous_high = merged.pop()
                high = max(high, previous_high)
            merged.append((low, high))
        sums = merged
    return sums
