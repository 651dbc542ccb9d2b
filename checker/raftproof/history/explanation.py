"""Explain a rejected history: the first impossible event, the operations that contradict it, and a remedy."""

import shlex
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass, replace

from raftproof.budget import Budget
from raftproof.history.events import UNKNOWN, ClientCall, cut, forgotten
from raftproof.history.linearizability import HistoryPart, ModelSteps, SearchResult, search, search_all
from raftproof.history.models.base import Model
from raftproof.history.values import distinct

MAX_CONFIGURATIONS = 1 << 15
"""Limit for each search for a smaller explanation."""


class LimitedSearcher:
    """The remaining budget for the explanation of a rejection, in configurations and operations."""

    def __init__(self, steps: ModelSteps, budget: Budget, left: int) -> None:
        self._steps, self._budget, self._left = steps, budget, left

    @property
    def is_used_up(self) -> bool:
        return self._left <= 0

    def search(self, calls: Sequence[ClientCall], most: int | None = None) -> SearchResult:
        self._left -= len(calls)
        limit = max(0, self._left if most is None else min(self._left, most))
        found = search(calls, self._steps, self._budget, limit)
        self._left -= found.configurations
        return found


@dataclass(frozen=True)
class Explanation:
    """The first event after which the operations of a part are not linearizable, and the reason.

    `position` is that of the event, the completion of `call`; `found` is the search result for the history up to there.
    With `is_first`, the history up to the event before it is linearizable. `needed` has operations whose outcomes
    contradict each other, for any outcomes of all others. With `is_minimal`, the history would be linearizable without
    the outcome of any one of them.
    """

    part: HistoryPart
    position: int
    call: ClientCall
    found: SearchResult
    is_first: bool
    needed: tuple[ClientCall, ...] = ()
    is_minimal: bool = False


def first_impossible(part: HistoryPart, whole: SearchResult, budget: LimitedSearcher) -> Explanation:
    """Return the first event after which a part is not linearizable. `whole` is the search result for the whole part.

    That search passed all completions before `whole.blocked`, so the history up to there is linearizable. Every
    beginning of a linearizable history is linearizable, so bisection finds the first event after which it is not. A
    history that ends early has fewer results, so it must be searched again.
    """
    assert whole.blocked is not None
    assert whole.blocked.completed is not None
    least = whole.blocked.completed
    ends = sorted(call.completed for call in part.calls if call.completed is not None and call.completed >= least)
    low, high = 0, len(ends) - 1  # the history up to ends[high] is not linearizable
    found_at_high, middle, is_first = whole, 0, True
    while low < high or found_at_high is whole:
        found = budget.search(tuple(cut(part.calls, ends[middle])))
        if found.linearizable is None:
            is_first = False
            break
        if found.linearizable:
            low = middle + 1
        else:
            high, found_at_high = middle, found
        middle = (low + high) // 2
    call = next(call for call in part.calls if call.completed == ends[high])
    return Explanation(part, ends[high], call, found_at_high, is_first)


def explain(impossible: Explanation, budget: LimitedSearcher) -> Explanation:
    """Find a small set of operations whose outcomes make an event impossible.

    Operations are not removed; only their outcomes are forgotten. (Without a write, a read of its value would be
    impossible for that reason alone.) An operation that is needed in a larger set is needed in each subset, so every
    single operation is tried only once.
    """
    calls = tuple(cut(impossible.part.calls, impossible.position))
    needed = [call for call in calls if call.completed is not None]
    size, is_minimal = max(1, len(needed) // 2), impossible.is_first
    while size:
        is_minimal = impossible.is_first
        for some in [needed[start : start + size] for start in range(0, len(needed), size)]:
            if budget.is_used_up:
                return replace(impossible, needed=tuple(needed))
            without = {call.number for call in some} - {impossible.call.number}
            kept = [call for call in needed if call.number not in without]
            numbers = {call.number for call in kept}
            weaker = [call if call.number in numbers else forgotten(call) for call in calls]
            answer = budget.search(weaker, MAX_CONFIGURATIONS).linearizable if without else True
            if answer is False:
                needed = kept
            is_minimal &= answer is not None
        size //= 2
    return replace(impossible, needed=tuple(needed), is_minimal=is_minimal)


def initial_value_advice(
    rejected: HistoryPart,
    parts: Sequence[HistoryPart],
    model: Model,
    text: Callable[[Hashable], str],
    budget: Budget,
    max_configurations: int | None,
) -> str:
    """Suggest an initial value that makes a rejected part linearizable; "" if there is none.

    An initial value applies to all keys, so the other parts are searched with it as well. `text` writes a value in the
    history's format.
    """
    for_one_part = ""
    for value in initial_values(rejected.calls, model):
        steps = ModelSteps(model.with_initial_value(value))
        if not search_all([rejected.calls], steps, budget, max_configurations)[0].linearizable:
            continue
        results = search_all([part.calls for part in parts], steps, budget, max_configurations)
        if all(found.linearizable for found in results):
            return (
                f"the history would be linearizable with the initial value {text(value)}: if that is correct, use "
                f"--initial {shlex.quote(text(value))}"
            )
        for_one_part = (
            f"this key would be linearizable with the initial value {text(value)}, but not all others: if keys began "
            "with different values, add a write of each at the beginning of the history"
        )
    return for_one_part


def initial_values(calls: Sequence[ClientCall], model: Model) -> Iterator[Hashable]:
    """Yield the distinct values observed by operations that may have been the first one.

    Those were invoked before any other completed. A failed compare-and-set does not show the value.
    """
    ends = [call.completed for call in calls if call.completed is not None and call.result is not False]
    known, first_end = {distinct(UNKNOWN), distinct(getattr(model, "first", UNKNOWN))}, min(ends, default=0)
    for call in calls:
        value = model.seen(call.operation, call.result)
        if call.invoked < first_end and distinct(value) not in known:
            known.add(distinct(value))
            yield value
