"""Explain a rejected history: find the first impossible event.

"No linearization" does not help to find a bug in a log of thousands of lines. So the search is repeated on weaker
histories: `first_impossible` cuts off the end, and `shrinking` forgets outcomes, as long as the history stays rejected.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from raftproof.common.budget import Budget
from raftproof.judging.history.events import ClientCall, cut
from raftproof.judging.history.key_groups import HistoryPart
from raftproof.judging.history.linearizability import (
    Effect,
    LinearizationSearch,
    ModelSteps,
    SearchConfiguration,
    SearchResult,
    search,
)

MAX_TRIAL_STEPS = 1 << 15
"""Limit for the search of one set of outcomes."""

MAX_REPEATING_STEPS = 1 << 12
"""Limit for a `RepeatingSearch`, which is only worthwhile if the model has few states."""


class RepeatingSearch(LinearizationSearch):
    """A search in which an operation of unknown outcome may take effect any number of times.

    This allows more orders, so only a rejection is meaningful. In return, the search visits each state once, instead of
    once for each of the exponentially many sets of operations that lead to the state.
    """

    def __init__(self, calls: Sequence[ClientCall], steps: ModelSteps, budget: Budget) -> None:
        super().__init__(calls, steps, budget)
        self._hints = None  # hints assume that each operation takes effect at most once
        self._reachable = self._explore()

    def _is_new(self, position: int, pending: int, state: int, used: int) -> bool:
        return super()._is_new(position, pending, state, 0)

    def _unknown_steps(
        self, before: SearchConfiguration, blocked: Sequence[Effect] = ()
    ) -> Iterator[SearchConfiguration]:
        return super()._unknown_steps(replace(before, used=0), blocked)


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

    def lower_limit(self, steps: int) -> None:
        self._left = min(self._left, steps)

    def spend(self, steps: int) -> None:
        self._left -= steps

    def search(self, calls: Sequence[ClientCall], max_steps: int | None = None, weight: int = 1) -> SearchResult:
        """Search for a linearization. Each configuration counts as `weight` steps."""
        self.spend(len(calls))
        limit = max(0, self._left if max_steps is None else min(self._left, max_steps))
        found = search(calls, self._steps, self._budget, limit // weight)
        self.spend(found.configurations * weight)
        return found

    def search_with_repetition(self, calls: Sequence[ClientCall], weight: int) -> SearchResult:
        """Run a short `RepeatingSearch`. Each configuration counts as `weight` steps."""
        limit = min(self._left, MAX_REPEATING_STEPS) // weight
        found = RepeatingSearch(calls, self._steps, self._budget).resume(limit)
        self.spend(len(calls) + found.configurations * weight)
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
