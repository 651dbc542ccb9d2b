"""Explain a rejected history: find the first impossible event, and suggest another initial value if that helps.

"No linearization" does not help to find a bug in a log of thousands of lines. So the search is repeated on weaker
histories: `first_impossible` cuts off the end, and `shrinking` forgets outcomes, as long as the history stays rejected.
"""

import shlex
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass

from raftproof.budget import Budget
from raftproof.history.events import UNKNOWN, ClientCall, cut, forgotten
from raftproof.history.linearizability import ModelSteps, SearchResult, search, search_all
from raftproof.history.models.base import Model, SingleValueModel
from raftproof.history.parts import HistoryPart
from raftproof.history.values import distinct

MAX_TRIAL_STEPS = 1 << 15
"""Limit for the search of one set of outcomes."""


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

    def spend(self, steps: int) -> None:
        self._left -= steps

    def search(self, calls: Sequence[ClientCall], max_steps: int | None = None, weight: int = 1) -> SearchResult:
        """Search for a linearization. Each configuration counts as `weight` steps."""
        self.spend(len(calls))
        limit = max(0, self._left if max_steps is None else min(self._left, max_steps))
        found = search(calls, self._steps, self._budget, limit // weight)
        self.spend(found.configurations * weight)
        return found


@dataclass(frozen=True)
class HistoryExplanation:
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

    def nearest(self, count: int) -> list[ClientCall]:
        """Return the needed operations that complete last, in that order. The last is the impossible one."""
        return sorted(self.needed or [self.call], key=lambda call: call.end)[-count:]


def first_impossible(part: HistoryPart, whole: SearchResult, searcher: LimitedSearcher) -> HistoryExplanation:
    """Return the first event after which a part is not linearizable. `whole` is the search result for the whole part.

    That search passed all completions before `whole.blocked`, so the history up to there is linearizable. Every
    beginning of a linearizable history is linearizable, so bisection finds the first event after which it is not. A
    history that ends early has fewer results, so it must be searched again.
    """
    assert whole.blocked is not None
    if not whole.is_searched:  # unique values have shown the event itself
        return HistoryExplanation(part, whole.blocked.end, whole.blocked, whole, is_first=True)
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
    return HistoryExplanation(part, ends[high], call, found_at_high, is_first)


def initial_value_advice(
    rejected: HistoryExplanation,
    parts: Sequence[HistoryPart],
    model: Model,
    text: Callable[[Hashable], str],
    budget: Budget,
    max_configurations: int,
) -> str:
    """Suggest an initial value that makes a rejected part linearizable; "" if none is found.

    An initial value applies to all keys, so the other parts are searched with it as well. `text` writes a value in the
    history's format.
    """
    for_one_part = ""
    calls = rejected.part.calls
    # Most contradictions have nothing to do with the initial value, and their few outcomes show that at once.
    needed = {call.number for call in rejected.needed}
    contradiction = [call if call.number in needed else forgotten(call) for call in cut(calls, rejected.position)]
    for value in initial_values(calls, model):
        steps = ModelSteps(model.with_initial_value(value))
        if search(contradiction, steps, budget, MAX_TRIAL_STEPS).linearizable is False:
            continue
        if not search(calls, steps, budget, max_configurations).linearizable:
            continue
        results = search_all([part.calls for part in parts], steps, budget, max_configurations)
        if all(found.linearizable for found in results):
            return (
                f"the history would be linearizable with the initial value {text(value)}: if that is correct, use "
                f"--initial {shlex.quote(text(value))}"
            )
        for_one_part = (
            f"this key would be linearizable with the initial value {text(value)}, but not all others: if keys began "
            "with different values, use --initial unknown"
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
