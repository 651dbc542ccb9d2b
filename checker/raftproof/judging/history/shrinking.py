"""Shrink a rejected history to a small counterexample: a few operations whose results contradict each other.

Simply deleting operations would create false violations: without a write, every read of its value looks wrong. So an
operation is taken out of the counterexample by treating it as timed out, which can only make the history easier to
linearize.

Shrinking has two phases. `grown` starts with just the rejected operation, because small sets are cheap to check, and
adds others until they contradict each other. `reduced` then takes out those that are not needed.

Some counterexamples stay large. One for a stale read of 5 must include every earlier write of 5, because any of them,
if treated as timed out, could take effect late and make the read valid.
"""

from collections.abc import Hashable, Iterable
from dataclasses import replace
from itertools import islice
from typing import Any

from raftproof.judging.history.events import UNKNOWN, ClientCall, cut, forgotten
from raftproof.judging.history.explanation import MAX_TRIAL_STEPS, HistoryExplanation, LimitedSearcher
from raftproof.judging.history.linearizability import SearchResult
from raftproof.judging.history.models.base import Model
from raftproof.judging.history.models.registers import KeyValue, Register
from raftproof.judging.history.models.unknown_start import UnknownKeyValue, UnknownRegister
from raftproof.judging.history.values import distinct, same

REQUESTS_PER_STEP = 32
"""How many operations of unknown outcome the search can try in one state for each step that it is charged."""

MAX_SHORT_OUTCOMES = 16
"""The largest candidate counterexample for which a `RepeatingSearch` is tried. It rarely decides larger ones."""

MAX_STALE_STEPS = 10_000
"""The step budget for shrinking a stale read's counterexample. It is small, because there is usually little to gain."""

Numbers = frozenset[int]
"""A set of operations, each identified by its `ClientCall.number`."""


def explain(impossible: HistoryExplanation, model: Model, searcher: LimitedSearcher) -> HistoryExplanation:
    """Find a small set of operations that is enough to show a violation, so that the report is easy to follow.

    `impossible` describes the violation. Return a copy of it with these operations in its field `needed`.
    """
    shrinker = HistoryShrinker(impossible, model, searcher)
    needed = shrinker.grown()
    if shrinker.is_stale_read:
        searcher.lower_limit(MAX_STALE_STEPS)
    # Reads go first. A forgotten read is simply gone, while a forgotten write makes each later search harder.
    others = [call for call in shrinker.calls_of(needed) if call.number != impossible.call.number]
    reads = [call for call in others if model.is_read(call.operation, UNKNOWN)]
    writes = [call for call in others if not model.is_read(call.operation, UNKNOWN)]
    needed = shrinker.reduced(needed, reads)
    needed = shrinker.reduced(needed, writes)
    is_minimal = impossible.is_first and not shrinker.has_reached_limit
    return replace(impossible, needed=tuple(shrinker.calls_of(needed)), is_minimal=is_minimal)


def numbers_of(calls: Iterable[ClientCall]) -> Numbers:
    return frozenset(call.number for call in calls)


def written_value(call: ClientCall) -> Any:
    """Return the value that an operation on a register asks to write, or UNKNOWN for a read."""
    value: Any = call.operation.value
    if call.operation.function == "cas":
        return value[1]
    return value if call.operation.function in ("write", "put") else UNKNOWN


class HistoryShrinker:
    """Searches for a small set of operations whose results alone make a history non-linearizable.

    Afterwards, `has_reached_limit` is True if a search ran out of budget, so that the set may not be minimal.
    """

    def __init__(self, impossible: HistoryExplanation, model: Model, searcher: LimitedSearcher) -> None:
        self._impossible = impossible.call
        self._model = model
        self._searcher = searcher
        self._calls = list(cut(impossible.part.calls, impossible.position))
        self._known = [call for call in self._calls if call.completed is not None]
        self._by_number = {call.number: call for call in self._known}
        self._forgotten_writes: dict[Hashable, list[ClientCall]] = {}  # grouped by request
        for call in self._calls:
            if not model.is_read(call.operation, UNKNOWN):
                request = (call.operation.function, distinct(call.operation.value))
                self._forgotten_writes.setdefault(request, []).append(forgotten(call))
        # Whether each request can only change the state to one fixed value, unlike an addition or an append.
        self._only_overwrites = type(model) in (Register, KeyValue, UnknownRegister, UnknownKeyValue) and all(
            call.operation.function != "append" for call in self._calls
        )
        # Without repeated requests, the ordinary search has better shortcuts than a `RepeatingSearch`. That search
        # would also use up the budget of a model that counts revisions, in which each repetition makes a new state.
        has_repeated_requests = any(len(writes) > 1 for writes in self._forgotten_writes.values())
        self._tries_repetition = has_repeated_requests and model.search_cost == 1
        self.is_stale_read = model.is_plainly_stale(self._impossible, self._calls)
        self.has_reached_limit = False

    def calls_of(self, numbers: Numbers) -> list[ClientCall]:
        return [self._by_number[number] for number in sorted(numbers)]

    def grown(self) -> Numbers:
        """Build a counterexample: start with the rejected operation, and add others until no linearization exists.

        Operations outside the set are treated as timed out. If the search finds a linearization that relies on some of
        them, these are added next. Otherwise, the operations nearest to the rejected one are added, twice as many each
        time.

        If the budget runs out, return all operations, which are known to be a counterexample.
        """
        everything = numbers_of(self._known)
        # Those that precede the impossible operation force an order. With many clients, they are not the latest ones.
        preceding = [call for call in self._known if call.end < self._impossible.invoked]
        # The last write is the likeliest cause of a stale read, however many other reads have followed that write.
        writes = [call for call in preceding if not self._model.is_read(call.operation, call.result)]
        by_completion = sorted(self._known, key=lambda call: call.end)
        kept = numbers_of([self._impossible])
        if self.is_stale_read:
            seen = self._model.seen(self._impossible.operation, self._impossible.result)
            if seen is UNKNOWN:  # a counter's read has no single source
                return self._latest_outdating(preceding)
            sources = [call for call in self._known if same(written_value(call), seen)]
            kept |= numbers_of(sources + writes[-1:])
        window = 1
        while kept != everything and not self._searcher.is_used_up:
            found = self.search(kept)
            if found.linearizable is None:
                break
            if not found.linearizable:
                return kept
            # All operations with the same request are added at once, or the next search would just use another.
            requests = {call.operation for call in found.order if call.completed is None}
            used = numbers_of(call for call in self._known if call.operation in requests)
            if used <= kept:
                kept |= numbers_of(writes[-1:] + preceding[-window:] + by_completion[-window:])
                window *= 2
            else:
                kept |= used
        return everything

    def _latest_outdating(self, preceding: list[ClientCall]) -> Numbers:
        """Return the stale read, with enough of the latest operations before it to show that it is stale."""
        count = 1
        while count < len(preceding) and not self._model.is_plainly_stale(self._impossible, preceding[-count:]):
            count *= 2
        return numbers_of([*preceding[-count:], self._impossible])

    def reduced(self, needed: Numbers, candidates: list[ClientCall]) -> Numbers:
        """Remove as many `candidates` as possible from the counterexample `needed`, and return what remains.

        Candidates are removed in chunks, oldest first, and the chunk size is halved after each pass. One pass over
        single operations is enough, because a necessary operation stays necessary when others are removed.
        """
        chunk_size = len(candidates)
        while chunk_size:
            left = [call for call in candidates if call.number in needed]
            for start in range(0, len(left), chunk_size):
                if self._searcher.is_used_up:
                    self.has_reached_limit = True
                    return needed
                kept = needed - numbers_of(left[start : start + chunk_size])
                linearizable = self.search(kept).linearizable
                if linearizable is False:
                    needed = kept
                elif linearizable is None and chunk_size == 1:
                    self.has_reached_limit = True
            chunk_size //= 2
        return needed

    def search(self, kept: Numbers) -> SearchResult:
        """Search for a linearization, treating every operation that is not in `kept` as if it had timed out."""
        # No state needs to occur twice between two outcomes, so one copy of an overwriting request for each outcome is
        # enough. The earliest copies can take effect whenever later ones can.
        copies = len(kept) if self._only_overwrites else None
        weaker = self.calls_of(kept)
        for writes in self._forgotten_writes.values():
            weaker += islice((call for call in writes if call.number not in kept), copies)
        weaker.sort(key=lambda call: (call.invoked, call.number))
        may_be_stale = self.is_stale_read and self._impossible.number in kept
        if may_be_stale and self._model.is_plainly_stale(self._impossible, weaker):
            self._searcher.spend(len(weaker))
            return SearchResult(False, (), self._impossible)
        relevant = self._model.without_unseen_writes(weaker)
        self._searcher.spend(len(weaker) - len(relevant))
        requests = {call.operation for call in relevant if call.completed is None}
        weight = max(1, len(requests) // REQUESTS_PER_STEP)
        if self._tries_repetition and len(kept) <= MAX_SHORT_OUTCOMES:
            found = self._searcher.search_with_repetition(relevant, weight)
            is_real_order = found.linearizable and len(numbers_of(found.order)) == len(found.order)
            if found.linearizable is False or is_real_order:
                return found
            self._tries_repetition = found.linearizable is not None  # otherwise the model has too many states
        return self._searcher.search(relevant, MAX_TRIAL_STEPS, weight)
