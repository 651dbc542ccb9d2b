"""The search for a linearization.

As in Knossos, a state of the search is called a configuration. It consists of a position in the history, the state of
the model, the open operations that have not taken effect, and the operations of unknown outcome that have taken effect.
An operation takes effect only when the next event completes an operation that has not yet taken effect ("just in time",
Lowe 2017); every open operation is then a choice (Wing & Gong 1993).

The search is depth first. For the operations of unknown outcome, it alternates between two orders:

- Greedy: using such an operation costs as much as backtracking over a few completions. This finds a linearization of
  a long history.
- Fewest first: try to use no such operation, then one, then two, and so on. This is faster if
  there is no linearization.

If the model has `hints`, only the operations that they allow are tried. If they also say when those operations take
effect, as etcd's revisions do, using them costs nothing, and the search is purely depth first.

These reductions speed up the search without changing its answer:

- Parts without common keys are searched separately (see `key_groups`).
- An open read that is possible now takes effect at once: a linearization with the read at a later place remains valid
  if the read is moved here. (This is not true for a write of the current value, which may change something later.)
  `Model.can_go_first` may name further such operations.
- Open operations with the same request and result are interchangeable, so only the first to complete is tried.
- A configuration is skipped if an otherwise equal one has used only a subset of its operations of unknown outcome,
  because it can do nothing new. The fewest-first order reaches the smaller set first.
- `Model.simplified` drops writes of unknown outcome that no client observed, and gives observed writes a deadline.

A history without concurrency is first replayed by `single_client`, which usually makes the search unnecessary.
Two shortcuts can end a long search of registers: `Model.decide_by_unique_values` and `Model.is_plainly_stale`.

An operation has an unknown outcome if it timed out or its client crashed. Sets of operations are integers with a bit
for each, because the search hashes and compares millions of them.
"""

import math
from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from heapq import heappop, heappush
from itertools import count

from raftproof.common.errors import ModelError
from raftproof.common.resource_limits import Budget, LimitError
from raftproof.judging.history.events import ClientCall
from raftproof.judging.history.models.base import Model, State
from raftproof.judging.history.single_client import changing_read, replay
from raftproof.judging.history.unique_values import Decision
from raftproof.judging.history.values import distinct

CONFIGURATIONS_PER_CHECK = 256
"""The number of configurations that the search visits between two checks of the time and memory limits."""

FIRST_TURN_SIZE = 256
"""How many configurations `search_all` visits in one key group before moving to the next. It doubles each round."""

PRICE = 8
"""The greedy search's penalty for linearizing an operation of unknown outcome, in completions of lost progress."""

DELAY = 16
"""The greedy search's extra penalty if an operation of unknown outcome does not immediately explain a result."""

GREEDY_STEPS = 10_000
"""How many steps the greedy search may take without progress before it is limited to a quarter of further steps."""

MAX_FURTHEST = 64
"""How many of the search states that got furthest through the history are kept for the report."""

INITIAL_STATE = 0
"""The ID of the model's initial state in `ModelSteps`."""

IMPOSSIBLE = -1
"""The value that stands in for a state's ID when the model does not allow a step."""


@dataclass(slots=True, eq=False)
class SearchConfiguration:
    """One state of the search: a partial linearization, and the state of the model after it.

    Attributes:
        position: How far the search has got: the first `position` operations to complete are all linearized.
        pending: A bit set of the running operations that have a result, but have not taken effect. Bit `n` is the
            operation of completion `position + n`, so the integer stays small in a long history. Bit 0 is always set.
        state: The ID of the model's state, assigned by `ModelSteps`.
        used: A bit set of the operations of unknown outcome that have taken effect, in order of invocation.
        call: The operation that took effect last; None at the start.
        parent: The configuration before that operation; None at the start.
    """

    position: int
    pending: int
    state: int
    used: int
    call: ClientCall | None
    parent: SearchConfiguration | None = field(repr=False)

    def order(self) -> tuple[ClientCall, ...]:
        calls = []
        configuration = self
        while configuration.call and configuration.parent:
            calls.append(configuration.call)
            configuration = configuration.parent
        return tuple(reversed(calls))

    @staticmethod
    def after(order: Iterable[ClientCall]) -> SearchConfiguration:
        """Return a configuration that only records an order, which was found without a search."""
        end = SearchConfiguration(0, 0, INITIAL_STATE, 0, None, None)
        for call in order:
            end = SearchConfiguration(0, 0, INITIAL_STATE, 0, call, end)
        return end


class TooManyTransitionsError(Exception):
    """A search has needed more transitions than `ModelSteps.max_computed`, and cannot be resumed."""


class ModelSteps:
    """A cache of the model's state transitions, shared by all searches of one history.

    A search executes the same operation in the same state many times, and with this cache the model computes the
    outcome only once. Each state gets an integer ID, which is cheaper to hash and compare than the state itself.

    Attributes:
        computed: How many transitions the model has computed.
        max_computed: The number beyond which computing a transition raises `TooManyTransitionsError`.
    """

    def __init__(self, model: Model, max_computed: float = math.inf) -> None:
        self.model = model
        self.computed = 0
        self.max_computed = max_computed
        self.states: list[State] = []
        self._numbers: dict[Hashable, int] = {}
        self._effects: dict[Hashable, Effect] = {}
        self._unlimited: dict[int, int] = {}
        self.number(model.initial())

    def number(self, state: State) -> int:
        """Return the integer ID of a model state, assigning one if it is new. Equivalent states share an ID."""
        try:
            number = self._numbers.setdefault(self.model.observable(state), len(self.states))
        except TypeError as error:
            raise ModelError(f"{self.model.name} has a state that is not hashable: {state!r}") from error
        if number == len(self.states):
            self.states.append(state)
        return number

    def without_assumed_limits(self, number: int) -> int:
        """Apply `Model.without_assumed_limits` to the ID of a state."""
        if number not in self._unlimited:
            self._unlimited[number] = self.number(self.model.without_assumed_limits(self.states[number]))
        return self._unlimited[number]

    def effect(self, call: ClientCall) -> Effect:
        """Return the transition table of `call`, in which the search looks up the state that follows a given state.

        Operations with the same request and result share one table.
        """
        request = call.operation
        label = (request.function, distinct(request.key), distinct(request.value), distinct(call.result))
        if label not in self._effects:
            self._effects[label] = Effect(self, call, number=len(self._effects))
        return self._effects[label]


class Effect(dict[int, int]):
    """The transition table of one operation: maps the ID of a model state to the ID of the state after the operation.

    The entry is IMPOSSIBLE if the operation could not have returned its result in that state. Entries are computed on
    first use and then cached.
    """

    __slots__ = ("_call", "_steps", "can_go_first", "is_read", "number")

    def __init__(self, steps: ModelSteps, call: ClientCall, number: int) -> None:
        self._steps = steps
        self._call = call
        self.number = number
        self.is_read = steps.model.is_read(call.operation, call.result)
        self.can_go_first = steps.model.can_go_first(call.operation, call.result)

    def __missing__(self, before: int) -> int:
        steps = self._steps
        steps.computed += 1
        if steps.computed > steps.max_computed:
            raise TooManyTransitionsError
        state = steps.model.step(steps.states[before], self._call.operation, self._call.result)
        after = IMPOSSIBLE if state is None else steps.number(state)
        if self.is_read and after not in (before, IMPOSSIBLE):
            raise changing_read(steps.model, self._call)
        self[before] = after
        return after


@dataclass(slots=True)
class EqualWrites:
    """A group of timed-out writes with identical requests, of which the search needs to try only one at a time.

    `members` is a bit set with one bit for each operation of unknown outcome, in order of invocation.
    """

    effect: Effect
    members: int = 0


@dataclass(frozen=True)
class SearchResult:
    """The result of a search.

    Attributes:
        linearizable: The answer; None if the search has not ended.
        furthest: Some of the partial linearizations that got furthest through the history.
        blocked: If there is no linearization: the operation at whose response the search got stuck.
        configurations: How many configurations the search has in memory.
        inconclusive_reason: The limit that stopped the search, or "".
        is_searched: False if a fast check gave the answer without a search. `furthest` then holds only an order.
    """

    linearizable: bool | None
    furthest: Sequence[SearchConfiguration] = field(repr=False, compare=False)
    blocked: ClientCall | None = None
    configurations: int = 0
    inconclusive_reason: str = ""
    is_searched: bool = True

    @cached_property
    def order(self) -> tuple[ClientCall, ...]:
        """A linearization or, if none was found, one of the longest partial linearizations."""
        return max((configuration.order() for configuration in self.furthest), key=len, default=())

    def states(self, model: Model) -> Iterator[State]:
        """Yield some states that the store could be in where the search got stuck, for the report of a violation."""
        # The steps are repeated, because one number may stand for several states, see `Model.observable`.
        by_state = {configuration.state: configuration for configuration in self.furthest}
        for configuration in by_state.values():
            state = model.initial()
            for call in configuration.order():
                state = model.step(state, call.operation, call.result)
            yield state


def search(
    calls: Sequence[ClientCall], steps: ModelSteps, budget: Budget, max_configurations: int | None = None
) -> SearchResult:
    """Search for a linearization of `calls`. The result is inconclusive only if the search reaches a limit."""
    return search_all([calls], steps, budget, max_configurations)[0]


def search_all(
    groups: Sequence[Sequence[ClientCall]], steps: ModelSteps, budget: Budget, max_configurations: int | None = None
) -> list[SearchResult]:
    """Search each group of operations for a linearization, stopping as soon as one group proves to have none.

    The searches are interleaved, so that a slow search does not delay finding a violation in another group.
    `max_configurations` limits the total number of search states.
    """
    unfinished: dict[int, LinearizationSearch] = {}
    results: dict[int, SearchResult] = {}
    left = math.inf if max_configurations is None else max_configurations
    for number, calls in enumerate(groups):
        if replayed := replay_within(calls, steps, budget, left):
            results[number] = replayed
            left -= replayed.configurations
        else:
            unfinished[number] = LinearizationSearch(calls, steps, budget)
    turn_size = FIRST_TURN_SIZE
    while unfinished:
        for number, one_search in list(unfinished.items()):
            before = one_search.configurations
            # Even an easy group needs a configuration for each operation. It should finish in its first turn.
            result = one_search.resume(min(turn_size + len(groups[number]), before + left))
            if result.linearizable is None and not result.inconclusive_reason:
                result = one_search.with_shortcuts(result)
            results[number] = result
            left -= one_search.configurations - before
            if result.linearizable is not None or result.inconclusive_reason:
                del unfinished[number]
        if left <= 0 or any(result.linearizable is False for result in results.values()):
            break
        turn_size *= 2
    for number in unfinished:
        results[number] = replace(results[number], inconclusive_reason=f"max_configurations={max_configurations}")
    return [results[number] for number in range(len(groups))]


def replay_within(
    calls: Sequence[ClientCall], steps: ModelSteps, budget: Budget, max_configurations: float
) -> SearchResult | None:
    """Decide a history without concurrency. Return None at a limit too, which the search then reports."""

    def may_continue(done: int) -> bool:
        is_due = done % CONFIGURATIONS_PER_CHECK == 0
        return done + 1 < max_configurations and not (is_due and budget.limit_reached(done, 0, done, len(calls)))

    found = replay(calls, steps.model, may_continue)
    if found is None:
        return None
    steps.number(found.state)  # so that a state which is not hashable is an error in every history
    end = SearchConfiguration.after(found.order)
    return SearchResult(found.blocked is None, [end], found.blocked, configurations=len(found.order) + 1)


Candidates = tuple[int, int, Iterator[SearchConfiguration]]
"""An item in the search's priority queue: a cost, a serial number to break ties, and one configuration's successors."""


class LinearizationSearch:
    """A resumable search for a linearization of `calls`, which must be in the order of their invocations."""

    def __init__(self, calls: Sequence[ClientCall], steps: ModelSteps, budget: Budget) -> None:
        self._calls = calls
        self._steps = steps
        self._budget = budget
        self._originals = {call.number: call for call in calls}
        self._simplified = calls = steps.model.simplified(calls)
        self._known = sorted((call for call in calls if call.completed is not None), key=lambda call: call.end)
        self._unknown = [call for call in calls if call.completed is None]
        self._effects = [steps.effect(call) for call in self._known]
        self._unknown_writes = equal_writes(self._unknown, steps)
        self._hints = steps.model.hints(calls) if self._unknown_writes else None
        self._ignores_limits = any(call.is_assumed for call in self._unknown)
        self._opened_at = opened_operations(self._known)
        # By position: how many unknown operations were invoked before the next completion.
        invocations = [call.invoked for call in self._unknown]
        self._unknown_count_at = [bisect_left(invocations, call.end) for call in self._known]

        # For each (position, pending, state), the values of `used` with which the search has reached it.
        self._seen: dict[tuple[int, int, int], tuple[int, ...]] = {}
        self._fewest_first: list[Candidates] = []
        self._greedy: list[Candidates] = []
        self._serials = count(0, -1)
        self._reachable = self._explore_forced() if self._hints and self._hints.are_forced else self._explore()
        self._progress_at = 0  # the number of configurations when the furthest position was reached
        self._furthest: list[SearchConfiguration] = []
        self._furthest_position = 0
        self.configurations = 0

    def resume(self, max_configurations: float) -> SearchResult:
        """Continue the search until it has an answer, reaches `max_configurations`, or exceeds its budget."""
        furthest = self._furthest
        end = len(self._known)
        while self.configurations < max_configurations:
            if self.configurations % CONFIGURATIONS_PER_CHECK == 0:
                limit = self._budget.limit_reached(self.configurations, 0, self._furthest_position, end)
                if limit:
                    return SearchResult(
                        None, furthest, configurations=self.configurations, inconclusive_reason=limit.text
                    )
            found = next(self._reachable, None)
            if found is None:
                return self._not_linearizable()
            self.configurations += 1
            if found.position < self._furthest_position:
                continue
            if found.position > self._furthest_position:
                self._furthest_position = found.position
                self._progress_at = self.configurations
                furthest.clear()
            if len(furthest) < MAX_FURTHEST:
                furthest.append(found)
            if found.position == end:
                return SearchResult(True, furthest, configurations=self.configurations)
        return SearchResult(None, furthest, configurations=self.configurations)

    def _not_linearizable(self) -> SearchResult:
        rest = (self._originals[call.number] for call in self._known[self._furthest_position :])
        blocked = next(call for call in rest if call.completed is not None)
        return SearchResult(False, self._furthest, blocked, configurations=self.configurations)

    def with_shortcuts(self, undecided: SearchResult) -> SearchResult:
        """Try to settle an unfinished search with two fast checks for registers. Return `undecided` if neither helps.

        If no value is written twice, linearizability can be decided directly. Otherwise, the history is rejected if the
        search is stuck at an obviously stale read.
        """
        try:
            decision = self._by_unique_values
        except LimitError as error:
            return replace(undecided, inconclusive_reason=error.limit.text)
        if decision:
            order, blocked = decision
            return SearchResult(blocked is None, [SearchConfiguration.after(order)], blocked, is_searched=False)
        if self._steps.model.is_plainly_stale(self._known[self._furthest_position], self._simplified):
            return self._not_linearizable()
        return undecided

    @cached_property
    def _by_unique_values(self) -> Decision | None:
        steps = 0

        def count_steps(more: int) -> None:
            nonlocal steps
            steps += more
            if steps % CONFIGURATIONS_PER_CHECK < more:  # the count has just passed a multiple
                self._budget.require_within_limits(self.configurations, 0, self._furthest_position, len(self._known))

        return self._steps.model.decide_by_unique_values(self._calls, count_steps)

    def _explore(self) -> Iterator[SearchConfiguration]:
        """Yield every reachable search state, alternating between two strategies for timed-out writes.

        The greedy strategy readily assumes that such writes took effect, which is quick to find a linearization. The
        other assumes that as few as possible did, which is quick to show that there is none. The two share their
        progress, so no state is visited twice.
        """
        found: SearchConfiguration | None
        found = SearchConfiguration(0, self._opened_at[0], INITIAL_STATE, used=0, call=None, parent=None)
        self._is_new(found.position, found.pending, found.state, found.used)
        while True:
            if found:
                yield found
                self._push(self._known_steps(found, self._push_unknown_steps), found.position, found.used.bit_count())
            stuck = self.configurations - self._progress_at
            heap = (
                self._greedy
                if self._unknown_writes and (stuck < GREEDY_STEPS or stuck % 4 == 0)
                else self._fewest_first
            )
            if not heap:
                return
            found = next(heap[0][-1], None)  # anything this iterator pushes costs more, so the iterator stays on top
            if found is None:
                heappop(heap)

    def _explore_forced(self) -> Iterator[SearchConfiguration]:
        """Yield every reachable search state with a plain depth-first search.

        Usually the search must guess when each timed-out write took effect, and `_explore` tries the best guesses
        first. Some histories need no guessing: in etcd, for example, the revision in a response shows how many writes
        came before it. This simpler method is for those histories.
        """
        first = SearchConfiguration(0, self._opened_at[0], INITIAL_STATE, used=0, call=None, parent=None)
        stack: list[Iterator[SearchConfiguration]] = [iter([first])]
        while stack:
            found = next(stack[-1], None)
            if found is None:
                stack.pop()
            else:
                yield found
                stack.append(self._known_steps(found, lambda before: stack.insert(-1, self._unknown_steps(before))))

    def _push_unknown_steps(self, before: SearchConfiguration) -> None:
        if self._unknown_writes:
            unknown = before.used.bit_count() + 1
            self._push(self._unknown_steps(before), before.position, unknown, DELAY)
            heappush(
                self._greedy, (PRICE * unknown - before.position, next(self._serials), self._helpful_steps(before))
            )

    def _push(self, steps: Iterator[SearchConfiguration], position: int, unknown: int, delay: int = 0) -> None:
        serial = next(self._serials)
        heappush(self._fewest_first, (unknown, serial, steps))
        if self._unknown_writes:
            heappush(self._greedy, (PRICE * unknown + delay - position, serial, steps))

    def _is_new(self, position: int, pending: int, state: int, used: int) -> bool:
        """Return whether a search state still needs to be explored, and if so, mark it as visited.

        `used` is the set of timed-out operations that have been linearized. A state is skipped if the search has
        visited the same state with a subset of `used`, because that visit had all the same options and possibly more.
        """
        # This takes the fields, not the record, because most candidates are not new and need no record.
        key = (position, pending, self._steps.without_assumed_limits(state) if self._ignores_limits else state)
        others = self._seen.get(key, ())
        for other in others:
            if (other & used) == other:
                return False
        self._seen[key] = (*others, used)
        return True

    def _known_steps(
        self, before: SearchConfiguration, postpone_unknown: Callable[[SearchConfiguration], None]
    ) -> Iterator[SearchConfiguration]:
        """Yield the ways to extend the partial linearization `before` by one operation whose result is known.

        If a pending read matches the current state, only that read is tried, because linearizing it now is always safe.
        Otherwise, the pending writes are tried in order of completion, and `postpone_unknown` is called so that
        timed-out operations are tried later.
        """
        state = before.state
        choices: dict[int, int] = {}  # for each effect, the bit of the first open operation that has it
        rest = before.pending
        while rest:
            bit = (rest & -rest).bit_length() - 1  # the lowest set bit
            rest &= rest - 1
            effect = self._effects[before.position + bit]
            if not effect.can_go_first:
                choices.setdefault(effect.number, bit)
            elif effect[state] != IMPOSSIBLE:
                choices = {effect.number: bit}  # a possible read is the only choice, so no unknown operation is tried
                break
        else:
            postpone_unknown(before)

        for bit in choices.values():
            number = before.position + bit
            after = self._effects[number][state]
            if after == IMPOSSIBLE:
                continue
            position = before.position
            pending = before.pending ^ (1 << bit)
            while not pending & 1:  # pass each completion whose operation has taken effect
                position += 1
                pending = (pending >> 1) | self._opened_at[position]
            if self._is_new(position, pending, after, before.used):
                call = self._originals[self._known[number].number]
                yield SearchConfiguration(position, pending, after, before.used, call, before)

    def _helpful_steps(self, before: SearchConfiguration) -> Iterator[SearchConfiguration]:
        """Yield the ways to extend the partial linearization `before` by a timed-out write that is useful right now.

        A write is useful if it makes the result of a pending operation possible: for example, a write of 5 when a
        pending read returned 5 but the register holds 3.
        """
        pending = (self._effects[before.position + bit] for bit in bits_of(before.pending))
        blocked = [effect for effect in pending if effect[before.state] == IMPOSSIBLE]
        if blocked:
            yield from self._unknown_steps(before, blocked)

    def _unknown_steps(
        self, before: SearchConfiguration, blocked: Sequence[Effect] = ()
    ) -> Iterator[SearchConfiguration]:
        """Yield the ways to extend the partial linearization `before` by one operation of unknown outcome.

        `blocked` optionally lists pending operations whose results are impossible in the current state. Only extensions
        that make one of those results possible are then yielded.
        """
        invoked = (1 << self._unknown_count_at[before.position]) - 1
        unused = invoked & ~before.used
        for writes in self._hinted(before, unused) if self._hints else self._unknown_writes:
            free = unused & writes.members
            if not free:
                continue
            after = writes.effect[before.state]
            if after in (before.state, IMPOSSIBLE) or (
                blocked and all(effect[after] == IMPOSSIBLE for effect in blocked)
            ):
                continue
            # These equal writes have all been invoked, so any of them will do. With hints, take the latest write,
            # because the hints prefer recent writes and must see that the write they chose has been used.
            chosen = 1 << (free.bit_length() - 1) if self._hints else free & -free
            used = before.used | chosen
            if self._is_new(before.position, before.pending, after, used):
                call = self._originals[self._unknown[chosen.bit_length() - 1].number]
                yield SearchConfiguration(before.position, before.pending, after, used, call, before)

    def _hinted(self, before: SearchConfiguration, unused: int) -> list[EqualWrites]:
        assert self._hints is not None
        groups: dict[int, EqualWrites] = {}

        def latest_unused() -> Iterator[ClientCall]:
            for writes in self._unknown_writes:
                if free := unused & writes.members:
                    call = self._unknown[free.bit_length() - 1]
                    groups[call.number] = writes
                    yield call

        pending = [self._known[before.position + bit] for bit in bits_of(before.pending)]
        allowed = self._hints.next_writes(self._steps.states[before.state], latest_unused(), pending)
        return [groups[call.number] for call in allowed]


def bits_of(number: int) -> Iterator[int]:
    while number:
        yield (number & -number).bit_length() - 1
        number &= number - 1


def opened_operations(known: Sequence[ClientCall]) -> list[int]:
    """Return, for each completion event, the operations that were invoked since the previous completion.

    The search uses this table to update its set of pending operations as it moves through the history. `known` lists
    the operations in order of completion. Entry `i` of the result is a bit set in which bit `n` stands for `known[i +
    n]`.
    """
    completions = [call.end for call in known]
    opened = [0] * len(known)
    for number, call in enumerate(known):
        position = bisect_left(completions, call.invoked)
        opened[position] |= 1 << (number - position)
    # A sentinel that never takes effect stops the search at the end of the history.
    return [*opened, 1]


def equal_writes(unknown: Sequence[ClientCall], steps: ModelSteps) -> list[EqualWrites]:
    """Group identical writes of unknown outcome, so that the search need not try each of them separately.

    Reads of unknown outcome are dropped, because they affect nothing.
    """
    groups: dict[int, EqualWrites] = {}
    for number, call in enumerate(unknown):
        effect = steps.effect(call)
        if not effect.is_read:
            groups.setdefault(effect.number, EqualWrites(effect)).members |= 1 << number
    return list(groups.values())
