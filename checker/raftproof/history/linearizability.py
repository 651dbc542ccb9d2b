"""The search for a linearization.

A *configuration* consists of a position in the history, the state of the model, the open operations that have not taken
effect, and the operations of unknown outcome that have. An operation takes effect only when the next event completes
one that has not yet ("just in time", Lowe 2017); every open operation is then a choice (Wing & Gong 1993).

The search has rounds: in the first, no operation of unknown outcome takes effect, in the second one, and so on. Each
round is a depth-first search. These reductions keep it exact:

- Parts without common keys are searched separately (P-compositionality, Horn & Kroening 2015).
- An open read that is possible now takes effect at once: a linearization with the read at a later place is still one if
  the read is moved here. (This is not true for a write of the current value, which may change something later.)
- Open operations with the same request and result are interchangeable, so only the first to complete is tried.
- If two configurations are equal except that one has used more operations of unknown outcome, it can do nothing that
  the other cannot. Because of the rounds, the other one is found first.
"""

import math
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from raftproof.budget import Budget
from raftproof.errors import ModelError
from raftproof.history.events import ClientCall
from raftproof.history.models.base import Model, State
from raftproof.history.values import distinct

CONFIGURATIONS_PER_CHECK = FIRST_TURN_SIZE = 1 << 8
"""Configurations between two checks of the limits, and in the first turn of each part."""

MAX_COMPARED = 64
"""Number of configurations at the furthest event that are kept for the report."""

IMPOSSIBLE = -1
"""In place of the number of a state."""

Configuration = tuple[int, int, int, int, Any, Any]
"""Number of completions passed; open operations, a bit for each following completion; number of the state; used
operations of unknown outcome, as bits; the operation that took effect last; the configuration before that."""


@dataclass(frozen=True)
class HistoryPart:
    """Operations that are judged together, and their keys. Empty `keys` means all keys."""

    keys: tuple[Hashable, ...]
    calls: tuple[ClientCall, ...]


def parts_of(model: Model, calls: Sequence[ClientCall]) -> list[HistoryPart]:
    """Return the parts of a history in the order of their first operations.

    Operations with common keys belong to the same part, also indirectly.
    """
    named: list[dict[Hashable, Hashable]] = []
    for call in calls:
        if (keys := model.keys(call.operation)) is None:
            return [HistoryPart((), tuple(calls))]
        named.append({distinct(key): key for key in keys})
    owners: Any = {key: key for keys in named for key in keys}
    if any(len(keys) > 1 for keys in named):
        from networkx.utils import UnionFind  # slow to import

        owners = UnionFind()
        for keys in named:
            owners.union(*keys)
    groups: dict[Hashable, tuple[dict[Hashable, Hashable], list[ClientCall]]] = defaultdict(lambda: ({}, []))
    for call, own in zip(calls, named, strict=True):
        all_keys, together = groups[owners[next(iter(own))] if own else call]
        all_keys |= own
        together.append(call)
    return [HistoryPart(tuple(sorted(keys.values(), key=repr)), tuple(calls)) for keys, calls in groups.values()]


class ModelSteps:
    """The states of a model as numbers, and its steps, shared by all searches of a history."""

    def __init__(self, model: Model) -> None:
        self.model = model
        self.states: list[State] = []
        self._numbers: dict[Hashable, int] = {}
        self._effects: dict[Hashable, Effect] = {}
        self.number(model.initial())

    def number(self, state: State) -> int:
        try:
            number = self._numbers.setdefault(self.model.observable(state), len(self.states))
        except TypeError as error:
            raise ModelError(f"{self.model.name} has a state that is not hashable: {state!r}") from error
        if number == len(self.states):
            self.states.append(state)
        return number

    def effect(self, call: ClientCall) -> "Effect":
        asked = call.operation
        label = asked.function, distinct(asked.key), distinct(asked.value), distinct(call.result)
        if label not in self._effects:
            self._effects[label] = Effect(self, call)
        return self._effects[label]


class Effect(dict[int, int]):
    """The state after a request with a result, by the state before it. Each is computed on its first use."""

    def __init__(self, steps: ModelSteps, call: ClientCall) -> None:
        self._steps, self._call = steps, call
        self.is_read = steps.model.is_read(call.operation, call.result)

    def __missing__(self, state: int) -> int:
        steps, operation = self._steps, self._call.operation
        after = steps.model.step(steps.states[state], operation, self._call.result)
        number = self[state] = IMPOSSIBLE if after is None else steps.number(after)
        if self.is_read and number not in (state, IMPOSSIBLE):
            raise ModelError(f"{steps.model.name}: is_read returns True for {operation}, but it changes the state")
        return number


@dataclass(frozen=True)
class SearchResult:
    """The result of a search.

    `linearizable` is None if a limit was reached, with the limit in `why`. `blocked` is the first operation whose
    completion cannot be passed. `configurations` counts the configurations in memory.
    """

    linearizable: bool | None
    furthest: Sequence[Configuration] = field(repr=False, compare=False)
    blocked: ClientCall | None = None
    configurations: int = 0
    why: str = ""

    @cached_property
    def order(self) -> tuple[ClientCall, ...]:
        """A linearization, or one of the longest partial ones."""
        return max(map(order_of, self.furthest), key=len, default=())

    def states(self, model: Model) -> Iterator[State]:
        """Yield some of the states that are possible before the blocked completion."""
        for configuration in {each[2]: each for each in self.furthest}.values():
            state = model.initial()
            for call in order_of(configuration):
                state = model.step(state, call.operation, call.result)
            yield state


def order_of(configuration: Configuration) -> tuple[ClientCall, ...]:
    calls = []
    while configuration[-1]:
        call, configuration = configuration[-2:]
        calls.append(call)
    return tuple(reversed(calls))


def search(
    calls: Sequence[ClientCall], steps: ModelSteps, budget: Budget, max_configurations: int | None = None
) -> SearchResult:
    """Search for a linearization. Without a limit, the answer is exact."""
    return search_all([calls], steps, budget, max_configurations)[0]


def search_all(
    groups: Sequence[Sequence[ClientCall]], steps: ModelSteps, budget: Budget, max_configurations: int | None = None
) -> list[SearchResult]:
    """Search for a linearization of each group, in turns, until one group has none.

    With turns, a hard group does not delay the rejection of another one. `max_configurations` is the limit for all
    groups together.
    """
    runs = {number: LinearizationSearch(calls, steps, budget) for number, calls in enumerate(groups)}
    results: dict[int, SearchResult] = {}
    left, turn = math.inf if max_configurations is None else max_configurations, FIRST_TURN_SIZE
    while runs:
        for number, run in list(runs.items()):
            before = run.configurations
            results[number] = result = run.resume(min(turn + len(groups[number]), before + left))
            left -= run.configurations - before
            if result.linearizable is not None or result.why:
                del runs[number]
        if left <= 0 or any(result.linearizable is False for result in results.values()):
            break
        turn *= 2
    why = f"max_configurations={max_configurations}"
    return [replace(result, why=why) if number in runs else result for number, result in results.items()]


class LinearizationSearch:
    """One search, which can be interrupted. `calls` are in the order of their invocations."""

    def __init__(self, calls: Sequence[ClientCall], steps: ModelSteps, budget: Budget) -> None:
        self._known = sorted((call for call in calls if call.completed is not None), key=lambda c: c.completed or 0)
        self._unknown = [call for call in calls if call.completed is None]
        self._effects = [steps.effect(call) for call in self._known]
        ends, begins = [call.completed or 0 for call in self._known], [call.invoked for call in self._unknown]
        self._offered = [bisect_left(begins, end) for end in ends]
        self._invoked = [0] * len(ends) + [1]  # by position: the operations that become open; the end stays open
        for number, call in enumerate(self._known):
            position = bisect_left(ends, call.invoked)
            self._invoked[position] |= 1 << number - position
        self._kinds: dict[int, tuple[Effect, int]] = {}  # equal operations of unknown outcome, as bits
        for number, effect in enumerate(map(steps.effect, self._unknown)):
            if not effect.is_read:
                self._kinds[id(effect)] = effect, self._kinds.get(id(effect), (effect, 0))[1] | 1 << number
        self._budget, self._found = budget, self._explore()
        self._furthest: list[Configuration] = []
        self._position = self.configurations = 0

    def resume(self, max_configurations: float) -> SearchResult:
        """Continue until the search is decided, has this many configurations, or reaches a limit of the budget."""
        furthest, end = self._furthest, len(self._known)
        while (count := self.configurations) < max_configurations:
            if count % CONFIGURATIONS_PER_CHECK == 0 and (
                why := self._budget.limit_reached(count, 0, self._position, end)
            ):
                return SearchResult(None, furthest, configurations=count, why=why)
            if (found := next(self._found, None)) is None:
                return SearchResult(False, furthest, self._known[self._position], count)
            self.configurations += 1
            if found[0] > self._position:
                self._position = found[0]
                furthest.clear()
            if found[0] == self._position and len(furthest) < MAX_COMPARED:
                furthest.append(found)
            if found[0] == end:
                return SearchResult(True, furthest, configurations=count + 1)
        return SearchResult(None, furthest, configurations=count)

    def _explore(self) -> Iterator[Configuration]:
        """Yield all reachable configurations."""
        seen: dict[tuple[int, int, int], tuple[int, ...]] = {}
        stack: list[Iterator[Configuration]] = [iter([(0, self._invoked[0], 0, 0, None, None)])]
        next_round: list[Configuration] = []
        while stack:
            for found in stack[-1]:
                key, used = found[:3], found[3]
                others = seen.get(key, ())
                for other in others:
                    if other & used == other:
                        break
                else:
                    seen[key] = (*others, used)
                    yield found
                    stack.append(self._known_steps(found, next_round))
                    break
            else:
                stack.pop()
                if not stack and next_round:
                    stack, next_round = [self._unknown_steps(next_round)], []

    def _known_steps(self, before: Configuration, next_round: list[Configuration]) -> Iterator[Configuration]:
        """Yield the configurations after an open operation. The first to complete has often taken effect first."""
        start, rest, state, used, _, _ = before
        choices: dict[int, int] = {}
        while rest:
            number = start + (rest & -rest).bit_length() - 1
            rest &= rest - 1
            effect = self._effects[number]
            if not effect.is_read:
                choices.setdefault(id(effect), number)
            elif effect[state] == state:
                choices = {0: number}
                break
        else:
            next_round.append(before)
        for number in choices.values():
            if (after := self._effects[number][state]) != IMPOSSIBLE:
                position, pending = start, before[1] ^ 1 << number - start
                while not pending & 1:
                    position += 1
                    pending = pending >> 1 | self._invoked[position]
                yield position, pending, after, used, self._known[number], before

    def _unknown_steps(self, last_round: list[Configuration]) -> Iterator[Configuration]:
        """Yield the configurations after one more operation of unknown outcome."""
        for before in reversed(last_round):
            position, pending, state, used, _, _ = before
            unused = (1 << self._offered[position]) - 1 & ~used
            for effect, equal in self._kinds.values():
                if (free := unused & equal) and (after := effect[state]) not in (state, IMPOSSIBLE):
                    first = free & -free
                    yield position, pending, after, used | first, self._unknown[first.bit_length() - 1], before
