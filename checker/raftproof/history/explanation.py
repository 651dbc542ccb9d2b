"""Explain a rejected history: the first impossible event, the operations that contradict it, and a remedy.

"No linearization" does not help to find a bug in a log of thousands of lines. So the search is repeated on weaker
histories: `first_impossible` cuts off the end, and `explain` forgets outcomes, as long as the history stays rejected.
"""

import shlex
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass, replace

from raftproof.budget import Budget
from raftproof.history.events import UNKNOWN, ClientCall, cut, forgotten
from raftproof.history.linearizability import ModelSteps, SearchResult, search, search_all
from raftproof.history.models.base import Model, SingleValueModel
from raftproof.history.parts import HistoryPart
from raftproof.history.values import distinct

MAX_SHRINK_CONFIGURATIONS = 1 << 15
"""Limit for each search for a smaller explanation."""


class LimitedSearcher:
    """Runs the searches for an explanation, until they have together taken `max_steps` steps.

    A step is a configuration, or an operation that is prepared for a search. The verdict is known by then, so this
    limit only makes the explanation less sharp. It counts steps, not seconds, so the report is the same on every
    machine.
    """

    def __init__(self, steps: ModelSteps, budget: Budget, max_steps: int) -> None:
        self._steps = steps
        self._budget = budget
        self._left = max_steps

    @property
    def is_used_up(self) -> bool:
        return self._left <= 0

    def search(self, calls: Sequence[ClientCall], max_configurations: int | None = None) -> SearchResult:
        self._left -= len(calls)
        limit = max(0, self._left if max_configurations is None else min(self._left, max_configurations))
        found = search(calls, self._steps, self._budget, limit)
        self._left -= found.configurations
        return found


@dataclass(frozen=True)
class Explanation:
    """The first event after which the operations of a part are not linearizable, and the reason.

    Attributes:
        part: The rejected part of the history.
        position: The position of the event.
        call: The operation that completes there.
        found: The search result for the history up to the event.
        is_first: Whether the history up to the previous event is known to be linearizable.
        needed: Operations whose outcomes contradict each other, for any outcomes of all others. Empty before `explain`.
        is_minimal: Whether the history is known to be linearizable without the outcome of any one of them.
    """

    part: HistoryPart
    position: int
    call: ClientCall
    found: SearchResult
    is_first: bool
    needed: tuple[ClientCall, ...] = ()
    is_minimal: bool = False


def first_impossible(part: HistoryPart, whole: SearchResult, searcher: LimitedSearcher) -> Explanation:
    """Return the first event after which a part is not linearizable. `whole` is the search result for the whole part.

    That search passed all completions before `whole.blocked`, so the history up to there is linearizable. Every
    beginning of a linearizable history is linearizable, so bisection finds the first event after which it is not. A
    history that ends early has fewer results, so it must be searched again.
    """
    assert whole.blocked is not None
    ends = sorted(call.end for call in part.calls if call.completed is not None and call.end >= whole.blocked.end)
    low = 0
    high = len(ends) - 1  # the history up to ends[high] is not linearizable
    found_at_high = whole
    middle = 0  # the blocked completion itself is the likeliest answer, so it is tried first
    is_first = True
    while low < high or found_at_high is whole:
        found = searcher.search(tuple(cut(part.calls, ends[middle])))
        if found.linearizable is None:
            is_first = False
            break
        if found.linearizable:
            low = middle + 1
        else:
            high = middle
            found_at_high = found
        middle = (low + high) // 2
    call = next(call for call in part.calls if call.completed == ends[high])
    return Explanation(part, ends[high], call, found_at_high, is_first)


def explain(impossible: Explanation, searcher: LimitedSearcher) -> Explanation:
    """Find a small set of operations whose outcomes make an event impossible.

    Operations are not removed; only their outcomes are forgotten. (Without a write, a read of its value would be
    impossible for that reason alone.) An operation that is needed in a larger set is needed in each subset, so every
    single operation is tried only once.
    """
    calls = tuple(cut(impossible.part.calls, impossible.position))
    needed = [call for call in calls if call.completed is not None]
    is_minimal = False
    chunk_size = max(1, len(needed) // 2)
    while chunk_size:
        is_minimal = impossible.is_first  # only the last pass, over single operations, decides this
        chunks = [needed[start : start + chunk_size] for start in range(0, len(needed), chunk_size)]
        for chunk in chunks:
            if searcher.is_used_up:
                return replace(impossible, needed=tuple(needed))
            dropped = {call.number for call in chunk} - {impossible.call.number}
            if not dropped:
                continue
            kept = [call for call in needed if call.number not in dropped]
            kept_numbers = {call.number for call in kept}
            weaker = [call if call.number in kept_numbers else forgotten(call) for call in calls]
            linearizable = searcher.search(weaker, MAX_SHRINK_CONFIGURATIONS).linearizable
            if linearizable is None:
                is_minimal = False
            elif not linearizable:
                needed = kept
        chunk_size //= 2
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
        if not search(rejected.calls, steps, budget, max_configurations).linearizable:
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
    first_end = min(ends, default=0)
    known = {distinct(UNKNOWN)}
    if isinstance(model, SingleValueModel):
        known.add(distinct(model.first))
    for call in calls:
        value = model.seen(call.operation, call.result)
        if call.invoked < first_end and distinct(value) not in known:
            known.add(distinct(value))
            yield value
