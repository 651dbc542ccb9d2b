"""Defines `Model`, the interface through which the history checker learns how a store should behave."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, NamedTuple, Protocol

from raftproof.judging.history.events import (
    SILENT,
    UNKNOWN,
    ClientCall,
    ClientHistory,
    Operation,
)
from raftproof.judging.history.failure_reasons import Refusal
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.unique_values import Decision
from raftproof.judging.history.values import distinct, short_text, text_of

State = Hashable

StepCounter = Callable[[int], None]
"""A callback that counts steps of work, and raises LimitError at a limit."""

LINEARIZABLE = "linearizable"
SEQUENTIAL = "sequential"
INVARIANTS = "invariants"
FINAL_READS = "final-reads"

MIN_LOST_WRITES = 3
"""The number of unsuccessful writes from which we suspect that the store has no quorum. A few failures are normal."""


def require(is_valid: object, expected: str, value: Any) -> None:
    """Raise ValueError unless `is_valid` is true or `value` is UNKNOWN. This is a helper for `Model.check`."""
    if not is_valid and value is not UNKNOWN:
        raise ValueError(f"expected {expected}, not {short_text(value)}")


class SearchHints(Protocol):
    """Restrictions on when writes of unknown outcome may take effect, derived from the results in a history."""

    are_forced: bool
    """Whether the results determine when writes of unknown outcome take effect, so depth-first search suffices."""

    def next_writes(
        self, state: State, unused: Iterable[ClientCall], pending: Sequence[ClientCall]
    ) -> list[ClientCall]:
        """Return the timed-out writes that the search should try next in `state`, the most likely first.

        `unused` lists the timed-out writes that are not linearized yet, and `pending` the other operations that are
        waiting to be linearized. An implementation may omit a write only if that cannot change the verdict.
        """
        ...


class KeySpan(Protocol):
    """A range of keys that one operation reads."""

    def covers(self, key: Any) -> bool: ...


class AllKeys:
    """The key range that contains every key, for an operation that reads the whole store."""

    def covers(self, key: Any) -> bool:
        return True


ALL_KEYS = AllKeys()


@dataclass(frozen=True)
class InternalKey:
    """Shared state that is no key of the store, such as a lease. It joins operations, but reports do not name it."""

    name: Hashable


class KeyAccess(NamedTuple):
    """The keys that one operation read and wrote, used to warn about writes that no later read verified."""

    read: Sequence[Hashable] = ()
    written: Sequence[Hashable] = ()
    spans: Sequence[KeySpan] = ()


class Model:
    """The sequential behaviour of a store. Derive your own models from this class.

    A model must define `functions`, `initial` and `step`. The other methods validate the input or speed up the search.
    A model must have no mutable state, because `step` is treated as a pure function and its results are cached.

    Examples:
        >>> from raftproof.judging.history import ClientEvent, judge_history
        >>> class Tickets(Model):
        ...     functions = frozenset({"take"})
        ...
        ...     def initial(self):
        ...         return 1
        ...
        ...     def step(self, state, operation, result):
        ...         return state + 1 if result in (state, UNKNOWN) else None
        >>> events = [ClientEvent("invoke", 0, "take"), ClientEvent("ok", 0, "take", result=2)]
        >>> judge_history(events, model=Tickets()).verdict
        'reject'
    """

    name: ClassVar[str] = "a model"
    functions: ClassVar[frozenset[str]] = frozenset()
    """The names of the operations that the model supports, such as "read" and "write"."""

    consistencies: ClassVar[tuple[str, ...]] = (LINEARIZABLE, SEQUENTIAL)
    """The consistency models that can be checked. The first one is the default."""

    needs_search: bool = True
    """Whether checking a history requires a search for a linearization. False if `anomalies` finds all violations."""

    without_value: ClassVar[frozenset[str]] = frozenset()
    """The names of the operations that take no argument, such as "read". A history must not pass them a value."""

    blind: ClassVar[frozenset[str]] = frozenset()
    """The names of the operations whose results `step` ignores, such as "write". A history that records a result for
    such an operation is invalid, unless the result is just an acknowledgement, such as "ok"."""

    together: str = ""
    """The reason why this model cannot check each key separately, or "" if it can."""

    search_cost: int = 1
    """How expensive a search step is with this model, compared with the `Register` model, whose cost is 1. The higher
    the cost, the fewer steps the checker spends on shrinking a counterexample."""

    def initial(self) -> State:
        """Return the initial state. States must be hashable and immutable."""
        raise NotImplementedError

    def step(self, state: State, operation: Operation, result: Any) -> State | None:
        """Apply an operation to `state` and return the next state, or None if `result` is impossible in `state`.

        `result` is the recorded response. If `result` is UNKNOWN, any response is possible.
        """
        raise NotImplementedError

    def keys(self, operation: Operation) -> Iterable[Hashable] | None:
        """Return the keys that an operation reads or writes, or None if it may touch every key.

        The checker splits a history into groups of operations that share no key, and checks each group separately from
        the initial state (P-compositionality: Horn & Kroening 2015).
        """
        return (operation.key,)

    def is_read(self, operation: Operation, result: Any) -> bool:
        """Return True if `operation` cannot change the state when it returns `result`.

        The search uses this method to save work.
        """
        return False

    def can_go_first(self, operation: Operation, result: Any) -> bool:
        """Return True if `operation` may take effect as soon as `result` is possible, without ruling out anything.

        That is true of a read. The search then tries no other order.
        """
        return self.is_read(operation, result)

    def may_write(self, operation: Operation) -> bool:
        """Return whether a request asks to change the data that reads return."""
        return not self.is_read(operation, UNKNOWN)

    def observable(self, state: State) -> Hashable:
        """Return the part of `state` that clients can observe, so that the search can merge equivalent states.

        Two states may give equal values only if they allow exactly the same sequences of operations and results.
        """
        return distinct(state)

    def assumed_calls(self, history: ClientHistory) -> Sequence[ClientCall]:
        """Return the operations that the store may perform unasked, such as the expiry of a lease.

        Their outcomes are unknown, `is_assumed` is true for them, and they are numbered after the history's calls.
        """
        return ()

    def without_assumed_limits(self, state: State) -> State:
        """Return `state` without the marks of assumed calls that only forbid later operations.

        The search skips a state if it has reached the same one with fewer of these marks.
        """
        return state

    def guided(self, calls: Sequence[ClientCall]) -> Model | None:
        """Return a variant of this model that checks `calls` faster, or None if there is no such variant.

        The checker tries the variant first. The variant may reject a valid history, so after a rejection, the checker
        searches again with the original model.
        """
        return None

    def hints(self, calls: Sequence[ClientCall]) -> SearchHints | None:
        """Return hints that speed up the search, or None if this model has no hints.

        A write with an unknown outcome could take effect at any time. The hints narrow down the possible times.
        """
        return None

    def without_unseen_writes(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        """Return `calls` without the timed-out writes that no other operation's result could depend on.

        This makes counterexamples shorter.
        """
        return calls

    def simplified(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        """Return a simplified version of `calls` that is faster to search.

        The result must be linearizable if and only if `calls` is, and each call must keep its `number`.
        """
        return self.without_unseen_writes(calls)

    def is_plainly_stale(self, call: ClientCall, calls: Sequence[ClientCall]) -> bool:
        """Return whether `call` observed a value that it clearly could not have seen.

        Either no operation wrote the value, or the value had already been overwritten when the call began.
        """
        return False

    def decide_by_unique_values(self, calls: Sequence[ClientCall], count: StepCounter) -> Decision | None:
        """Decide `calls` without a search, or return None if that is not possible.

        The built-in models can do so if all calls only read and write registers, and no register gets a value twice.
        """
        return None

    def anomalies(self, calls: Sequence[ClientCall], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        """Yield the violations that can be found without searching for a linearization.

        The checker reports only the first violation.
        """
        return iter(())

    def lacks_evidence(self, history: ClientHistory, consistency: str) -> str:
        """Explain why the history has too little evidence for an "accept" verdict. Return "" if it has enough.

        For example, if every operation timed out, the history contains no violation, but even a store that loses all
        its data could have produced that history. The verdict is then "inconclusive".

        The built-in models lack evidence in these cases:

        - No operation succeeded, or no completed operation reveals the state of the store, as when all of them are
          writes. A serializable read of the initial state reveals nothing.
        - All responses that reveal the state precede the first write, and a later operation failed or timed out.
        - At least three writes failed or timed out, none was acknowledged, and all reads return the initial state.
        - At the level "invariants", acknowledged elements were never seen, but the final read, dequeue or drain is
          missing or has no result, or a drain of unknown outcome may have taken them. The same goes for a bank with
          transfers, only one read and no initial balances.
        """
        answered: list[Any] = [call for call in history.calls if call.completed is not None]
        ends = [call.completed for call in answered if self.observes(call)]
        if not ends:
            return "no completed operation shows the state of the store"
        if len(answered) == history.refused:
            return "no operation succeeded"
        calls = (*history.calls, *history.failed)
        last_observation = max(ends)
        first_write = min((call.invoked for call in calls if self.may_write(call.operation)), default=0)
        is_lost_later = any(call.invoked > last_observation and call.completed is None for call in calls)
        if last_observation < first_write and is_lost_later:
            return "operations began to fail or time out before any client saw the effect of a write"
        lost_writes = sum(call.completed is None and self.may_write(call.operation) for call in calls)
        if lost_writes >= MIN_LOST_WRITES and all(map(self.shows_no_write, answered)):
            return "no write was acknowledged or seen"
        return ""

    def caveats(self, history: ClientHistory, consistency: str) -> Iterator[str]:
        """Yield short descriptions of what this model could not check in the history.

        If the history is accepted, the report lists these descriptions with the verdict.
        """
        return iter(())

    def key_access(self, call: ClientCall) -> KeyAccess:
        """Return which keys a completed operation read, and which keys it wrote.

        The checker uses this information to find keys that were written but never read afterwards.
        """
        if call.is_stale or self.observes(call):
            keys = self.keys(call.operation)
            return KeyAccess(spans=[ALL_KEYS]) if keys is None else KeyAccess(read=list(keys))
        return KeyAccess(written=[] if isinstance(call.result, Refusal) else list(self.keys(call.operation) or ()))

    def shows_no_write(self, call: ClientCall) -> bool:
        """Return whether `call` is a read that saw only the initial state, and so is no proof that any write worked."""
        is_read = self.is_read(call.operation, call.result) or not self.may_write(call.operation)
        return is_read and self.step(self.initial(), call.operation, call.result) is not None

    def observes(self, call: ClientCall) -> bool:
        """Return whether the response to `call` reveals anything about the store's state.

        A read's result does, whereas the acknowledgement of a blind write does not.
        """
        if call.is_stale:  # a stale read may always return the initial state, so that result shows nothing
            return self.step(self.initial(), call.operation, call.result) is None
        function = call.operation.function
        return function not in self.blind and (call.result is not None or function not in SILENT - {"acquire"})

    def refusals(self) -> Mapping[tuple[str, Refusal], Hashable]:
        """Return a table that translates informative errors into results that the model can check.

        For example, a read that fails with "not found" can be checked as a read that returned nil. The table maps each
        pair (operation name, `Refusal`) to such a result.
        """
        return {}

    def earliest_positions(self, stale: Sequence[ClientCall], calls: Sequence[ClientCall]) -> Iterable[int]:
        """Return, for each read in `stale`, the earliest position in the history at which the read could take effect.

        These reads are allowed to return stale data, so the checker lets them take effect before they were invoked.
        """
        # Negative positions precede all events, and differ from each other like those of real events.
        return range(-len(stale), 0)

    def check(self, operation: Operation, result: Any) -> None:
        """Raise ValueError, with the reason, if an operation or its result is invalid."""

    def seen(self, operation: Operation, result: Any) -> Hashable:
        """Return the stored value that an operation observed, or UNKNOWN if `result` does not reveal it."""
        return UNKNOWN

    def with_initial_value(self, value: Any) -> Model:
        """Return a version of this model that starts from `value`. Raises ValueError if the model cannot do so."""
        raise ValueError(f"the {self.name} model does not support an initial value")

    def fitted(self, history: ClientHistory) -> Model:
        """Return a version of this model that is set up for checking `history`.

        It starts from the history's initial value. To speed up the search, it may also ignore parts of the state that
        no response in this history shows. Raises ValueError for an invalid initial value.
        """
        return self if history.initial is UNKNOWN else self.with_initial_value(history.initial)

    def assumptions(self) -> tuple[str, ...]:
        """Return what this model assumes about the store, such as its initial value, as text for the report."""
        return ()

    def show(self, state: State) -> str:
        """Return a state as text."""
        return text_of(state)
