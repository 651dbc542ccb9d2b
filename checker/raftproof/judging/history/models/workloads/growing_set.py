"""The model of a set that only grows, whose linearizability can be decided without a search.

Elements are never removed, so sorting the reads by size gives the order in which they must have happened. Each addition
belongs just before the first read that contains its element. The history is linearizable if and only if each read
contains the previous one and this order respects real time.
"""

from collections import Counter as Multiset
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence
from itertools import chain, groupby
from typing import Any

from raftproof.judging.history.events import UNKNOWN, ClientCall, ClientHistory, Operation
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.base import FINAL_READS, INVARIANTS, Model, State, StepCounter, require
from raftproof.judging.history.models.workloads.base import (
    Workload,
    answered,
    by_key,
    has_final_answer,
    invocation,
)
from raftproof.judging.history.values import distinct, short_text

Additions = Mapping[Hashable, list[ClientCall]]
"""Maps each element, as `distinct(element)`, to the operations that add it, in order of invocation."""


class GrowingSet(Workload):
    """A grow-only set with the operations `add`, which inserts one element, and `read`, which returns all elements."""

    name = "set"
    functions = frozenset({"add", "read"})
    consistencies = (*Workload.consistencies, FINAL_READS)
    needs_search = False

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        if operation.function == "add":
            return (*state, operation.value)
        is_right = result is UNKNOWN or Multiset(map(distinct, result or ())) == Multiset(set(map(distinct, state)))
        return tuple(state) if is_right else None

    def with_initial_value(self, value: Any) -> Model:
        return super().with_initial_value(frozenset() if value is None else value)

    def observable(self, state: Any) -> Hashable:
        return frozenset(map(distinct, state))

    def check(self, operation: Operation, result: Any) -> None:
        if operation.function == "read":
            require(isinstance(result, tuple | frozenset | None), "a set or a list", result)
        else:
            require(result is None, "no result for an add", result)

    def observes(self, call: Any) -> bool:
        return len(elements_in(call)) > len(self.first) if call.is_stale else super().observes(call)

    def lacks_evidence(self, history: ClientHistory, consistency: str) -> str:
        if consistency == INVARIANTS and any(map(has_unread_elements, by_key(history))):
            return "elements are never read, and no final read shows whether they are lost"
        return super().lacks_evidence(history, consistency)

    def anomalies(self, calls: Sequence[Any], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        """Yield anomalies for elements that are lost, stale, duplicated or were never added.

        With the weaker `consistency` "invariants", only the last read has to be up to date: it must contain every
        element that was added or read before it began.
        """
        reads = answered(calls, "read")
        adds = additions_in(calls)
        if consistency == FINAL_READS:
            for read in (read for read in reads if read.is_final):
                yield from chain(self._disorder([read], adds), read_then_lost(reads, read))
            return
        if consistency == INVARIANTS and reads:
            *earlier_reads, last_read = reads
            yield from read_then_lost(earlier_reads, last_read)
            for read in earlier_reads:
                yield from invented(read, set(map(distinct, self.first)), adds)
            reads = [last_read]
        yield from self._disorder(sorted(reads, key=lambda read: len(elements_in(read))), adds)

    def explains_reads(self, calls: Sequence[ClientCall], count: StepCounter) -> bool:
        first = set(map(distinct, self.first))
        adds = additions_in(calls)
        return all(
            first <= set(map(distinct, elements_in(read))) and not any(invented(read, first, adds))
            for read in answered(calls, "read")
        )

    def _disorder(self, reads: Sequence[Any], adds: Additions) -> Iterator[Anomaly]:
        """Yield the anomalies in `reads`, which must be sorted by size.

        Because the set only grows, this is the only order in which they can have happened. Each read must contain the
        previous read's elements, and the order must agree with real time.
        """
        known = set(map(distinct, self.first))
        latest: ClientCall | None = None  # of the operations so far, the one that was invoked last
        previous_read: list[ClientCall] = []  # at most one
        for _, group in groupby(reads, key=lambda read: len(elements_in(read))):
            equal_reads = list(group)  # these may take effect in any order
            for read in equal_reads:
                elements = dict.fromkeys(map(distinct, elements_in(read)))
                if not known <= elements.keys():
                    reason = (
                        "each read has an element that the other lacks"
                        if previous_read
                        else "an initial element is missing"
                    )
                    yield Anomaly("lost", reason, (*previous_read, read))
                yield from invented(read, known, adds)
                new = [element for element in elements if element not in known]
                yield from missed(latest, [add for element in new for add in adds[element]], "stale")
                latest = invoked_last(latest, [adds[element][0] for element in new])
                known = set(elements)
                previous_read = [read]
            yield from missed(latest, equal_reads, "stale")
            latest = invoked_last(latest, equal_reads)
        never_read = [element for element in adds if element not in known]
        yield from missed(latest, [add for element in never_read for add in adds[element]], "lost", previous_read)


def additions_in(calls: Sequence[ClientCall]) -> Additions:
    adds: dict[Hashable, list[ClientCall]] = {}
    for call in calls:
        if call.operation.function == "add":
            adds.setdefault(distinct(call.operation.value), []).append(call)
    return adds


def elements_in(read: Any) -> Collection[Hashable]:
    """Return the elements that a read saw. A result of nil (no such key yet) means the empty set."""
    return read.result or ()


def invoked_last(latest: ClientCall | None, others: Sequence[ClientCall]) -> ClientCall | None:
    return max([latest, *others] if latest else others, key=invocation, default=None)


def has_unread_elements(calls: Sequence[ClientCall]) -> bool:
    """Return whether an added element may have been lost unnoticed, because the history has no final read."""
    if has_final_answer(calls, "read"):
        return False
    reads = answered(calls, "read")
    seen = set(map(distinct, elements_in(reads[-1]))) if reads else set()
    return any(distinct(add.operation.value) not in seen for add in answered(calls, "add"))


def read_then_lost(earlier_reads: Sequence[Any], last_read: Any) -> Iterator[Anomaly]:
    final = set(map(distinct, elements_in(last_read)))
    for read in earlier_reads:
        if read.end < last_read.invoked:
            for value in elements_in(read):
                if distinct(value) not in final:
                    yield Anomaly(
                        "lost", f"{short_text(value)} was read, but is missing from the final read", (read, last_read)
                    )


def invented(read: Any, known: set[Hashable], adds: Additions) -> Iterator[Anomaly]:
    """Yield an anomaly if a read returns an element twice, or returns an element that nobody had added yet."""
    values = {distinct(value): value for value in elements_in(read)}
    if len(values) < len(elements_in(read)):
        yield Anomaly("duplicated", "an element occurs twice", (read,))
    for key, value in values.items():
        if key not in known and (key not in adds or adds[key][0].invoked > read.completed):
            yield Anomaly("unexpected", f"{short_text(value)} was not added before", (read,))


def missed(
    first: ClientCall | None, later: Sequence[ClientCall], name: str, shown_by: Sequence[ClientCall] = ()
) -> Iterator[Anomaly]:
    """Yield an anomaly wherever the order that the reads imply contradicts real time.

    According to the reads, `first` took effect before all operations in `later`. That is impossible for any of them
    that completed before `first` was invoked.
    """
    if first is None:
        return
    for call in later:
        if call.completed is not None and call.completed < first.invoked:
            reason = f"the reads put line {first.line} before line {call.line}, which had completed before it began"
            yield Anomaly(name, reason, (call, first, *(read for read in shown_by if read is not first)))
