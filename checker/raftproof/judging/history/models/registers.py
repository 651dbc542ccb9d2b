"""The models of a register and of a key-value store, which hold one value for each key."""

from bisect import bisect_left
from collections.abc import Hashable, Iterable, Mapping, Sequence
from copy import copy
from itertools import groupby
from typing import Any

from raftproof.judging.history.events import (
    UNKNOWN,
    ClientCall,
    ClientHistory,
    Operation,
    Unknown,
    with_deadlines,
    with_unseen_alike,
)
from raftproof.judging.history.failure_reasons import Refusal
from raftproof.judging.history.models.base import Model, State, StepCounter
from raftproof.judging.history.models.persistent.long_text import LongText, appended
from raftproof.judging.history.unique_values import Decision, UniqueValues
from raftproof.judging.history.values import ResultAtRevision, distinct, same, text_of, to_hashable

SCANS_PER_PASS = 300
"""About how many searches for a substring take as long as one loop over the text in Python."""


class SingleValueModel(Model):
    """The base class of the register and key-value models, in which each key holds a single value.

    It implements reads, writes and compare-and-set, starting from the value `first`. A subclass sets `reads` to the
    name of its read operation, such as "get", and `unit` to the noun for reports, such as "key".

    Each key is checked separately, so a state is just `(value,)`. The tuple is needed because the method `step` returns
    None for an impossible result, and None is also a valid value.
    """

    without_value = frozenset({"read", "get", "delete"})
    blind = frozenset({"write", "put", "append"})
    reads = ""
    unit = ""
    absent: Hashable | None = None

    def __init__(self, first: Hashable | None = None) -> None:
        self.first = first

    def initial(self) -> State:
        return (self.first,)

    def step(self, state: State, operation: Operation, result: Any) -> State | None:
        assert isinstance(state, tuple)
        if result is Refusal.NOT_FOUND:
            return state if same(state[0], self.absent) else None
        match operation.function:
            case "write" | "put":
                return (operation.value,)
            case "cas":
                assert isinstance(operation.value, tuple)
                expected, new = operation.value
                matches = same(state, (expected,))
                if result is not UNKNOWN and result is not matches:
                    return None
                return (new,) if matches else state
        return state if result is UNKNOWN or same(state[0], result) else None

    def is_read(self, operation: Operation, result: Any) -> bool:
        return operation.function == self.reads or result is False or result is Refusal.NOT_FOUND

    def refusals(self) -> Mapping[tuple[str, Refusal], Hashable]:
        return {
            (self.reads, Refusal.NOT_FOUND): self.absent,
            ("cas", Refusal.NOT_FOUND): Refusal.NOT_FOUND,
            ("cas", Refusal.MISMATCH): False,
            ("delete", Refusal.NOT_FOUND): False,
        }

    def without_unseen_writes(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        """Drop most timed-out writes whose values no client observed, to make counterexamples shorter.

        Such a write can still matter: it may be why a compare-and-set failed, or why a delete found the key. So one is
        kept for each completed cas or delete. The earliest ones are kept, because they can stand in for any later one.

        A subclass that changes the meaning of the operations must also override this method.
        """
        if not {call.operation.function for call in calls} <= {self.reads, "write", "put", "cas", "delete"}:
            return calls
        wanted = self._wanted_values(calls)
        spare = sum(call.completed is not None and call.operation.function in ("cas", "delete") for call in calls)
        kept = []
        for call in calls:
            function = call.operation.function
            value: Any = call.operation.value
            if call.completed is None and function == "cas" and wanted.isdisjoint(map(distinct, value)):
                continue
            if call.completed is None and function in ("write", "put") and distinct(value) not in wanted:
                if not spare:
                    continue
                spare -= 1
            kept.append(call)
        return kept

    def _is_register(self, calls: Sequence[ClientCall]) -> bool:
        has_own_step = type(self).step not in (SingleValueModel.step, KeyValue.step)
        return not has_own_step and all(
            call.operation.function in (self.reads, "write", "put", "cas") for call in calls
        )

    def decide_by_unique_values(self, calls: Sequence[ClientCall], count: StepCounter) -> Decision | None:
        if not self._is_register(calls) or any(call.operation.function == "cas" for call in calls):
            return None
        reads = [call for call in calls if call.operation.function == self.reads]
        found = UniqueValues(self.first, [call for call in calls if call.operation.function != self.reads], reads)
        return found.decision() if found.are_unique else None

    def is_plainly_stale(self, call: ClientCall, calls: Sequence[ClientCall]) -> bool:
        value = self.seen(call.operation, call.result)
        if value is UNKNOWN or not self._is_register(calls):
            return False
        writes = [
            other for other in calls if other.invoked < call.end and not self.is_read(other.operation, other.result)
        ]
        certain = [write for write in writes if write.result is not UNKNOWN and write.end < call.invoked]
        overwritten_at = max((write.invoked for write in certain), default=None)
        if overwritten_at is None and same(value, self.first):
            return False
        sources = (write for write in writes if same(value, self._written(write.operation)[0]))
        return all(overwritten_at is not None and (source.completed or call.end) < overwritten_at for source in sources)

    def simplified(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        """Return an equivalent history that is faster to search, by simplifying the writes that timed out.

        If a read returned a value that only one timed-out write wrote, that write is treated as complete by the end of
        the read. Timed-out writes whose values no client saw all get the same value, which makes them interchangeable.
        """
        if type(self).step not in (SingleValueModel.step, KeyValue.step) or all(call.completed for call in calls):
            return calls
        if not self._is_register(calls):
            return self.without_unseen_writes(calls)
        compared = {distinct(call.operation.value[0]) for call in calls if call.operation.function == "cas"}  # type: ignore[index]
        compared |= {distinct(call.result) for call in calls} | {distinct(self.absent)}
        calls = with_unseen_alike(
            self.without_unseen_writes(calls), ("write", "put"), lambda value: distinct(value) in compared
        )
        seen = ((self.seen(call.operation, call.result), call) for call in calls)
        return with_deadlines(calls, self._written, seen, initial=(self.first,))

    def _written(self, operation: Any) -> Sequence[Hashable]:
        if operation.function == self.reads:
            return ()
        return (operation.value[1] if operation.function == "cas" else operation.value,)

    def _wanted_values(self, calls: Sequence[ClientCall]) -> set[Hashable]:
        """Return the values that some result may depend on, so that timed-out writes of these values are not dropped.

        These are the values that a read returned or a completed cas expected. Indirect sources count too: if a read
        returned 2, and a cas from 1 to 2 timed out, then 1 is included.
        """
        todo = [distinct(self.absent)]
        sources: dict[Hashable, list[Hashable]] = {}  # maps a cas's new value to the values that it may replace
        for call in calls:
            if call.operation.function == "cas":
                assert isinstance(call.operation.value, tuple)
                expected, new = map(distinct, call.operation.value)
                if call.completed is None:
                    sources.setdefault(new, []).append(expected)
                else:
                    todo.append(expected)
            elif call.operation.function == self.reads:
                todo.append(distinct(call.result))
        wanted = set()
        while todo:
            value = todo.pop()
            wanted.add(value)
            todo += sources.pop(value, [])
        return wanted

    def earliest_positions(self, stale: Sequence[ClientCall], calls: Sequence[ClientCall]) -> Iterable[int]:
        """Return, for each read that is allowed to be stale, how far back in the history it may be linearized.

        A read that returned 5, for example, need not be tried before the first write of 5 was invoked.
        """
        if any(call.operation.function in ("append", "txn") for call in calls):
            return super().earliest_positions(stale, calls)
        written = {distinct(self.first): -1, distinct(self.absent): -1}
        for call in calls:
            value: Any = call.operation.value
            written.setdefault(distinct(value[1] if call.operation.function == "cas" else value), call.invoked)
        return [min(read.invoked, written.get(distinct(read.result), -1)) for read in stale]

    def check(self, operation: Operation, result: Any) -> None:
        if isinstance(result, ResultAtRevision):
            raise ValueError(f"the {self.name} model does not support revisions; use the model etcd")
        if operation.function == "cas":
            if not (isinstance(operation.value, tuple) and len(operation.value) == 2):
                raise ValueError(f"cas needs [old new], not {text_of(operation.value)}")
            if not isinstance(result, bool | Refusal | Unknown):
                raise ValueError(f"the result of cas must be true or false, not {text_of(result)}")

    def seen(self, operation: Operation, result: Any) -> Hashable:
        """Return the value that a read returned or a successful compare-and-set expected, and otherwise UNKNOWN."""
        if operation.function == self.reads:
            return result  # type: ignore[no-any-return]
        if operation.function == "cas" and result is True:
            assert isinstance(operation.value, tuple)
            return operation.value[0]  # type: ignore[no-any-return]
        return UNKNOWN

    def with_initial_value(self, value: Any) -> Model:
        """Return a copy of this model in which every key starts with `value`."""
        model = copy(self)
        model.first = to_hashable(value)
        return model

    def assumptions(self) -> tuple[str, ...]:
        return (f"a {self.unit} that was never written holds {text_of(self.first)}",)

    def show(self, state: State) -> str:
        assert isinstance(state, tuple)
        return text_of(state[0])


class Register(SingleValueModel):
    """A register that supports the operations `read`, `write` and `cas` (compare-and-set).

    The argument of `cas` is a pair [old new]. If operations have keys, each key is a separate register.

    Args:
        first: The initial value, which is nil by default.

    Examples:
        >>> model = Register(0)
        >>> model.show(model.step(model.initial(), Operation("cas", value=(0, 5)), True))
        '5'
    """

    name = "register"
    functions = frozenset({"read", "write", "cas"})
    reads = "read"
    unit = "register"


class KeyValue(SingleValueModel):
    """A key-value store that supports the operations `get`, `put`, `append`, `delete` and `cas` (compare-and-set).

    The argument of `append` is a string, and the argument of `cas` is a pair [old new].

    Args:
        absent: The value of a deleted or unwritten key: nil, or the empty string as in Porcupine's logs.

    Examples:
        >>> model = KeyValue("")
        >>> print(model.show(model.step(model.initial(), Operation("append", "k", "a"), None)))
        "a"
    """

    name = "keyvalue"
    functions = frozenset({"get", "put", "append", "delete", "cas"})
    reads = "get"
    unit = "key"

    def __init__(self, absent: Hashable | None = None) -> None:
        super().__init__(absent)
        self.absent = absent
        self._compared: list[str] | None = None
        self._shared: list[str] | None = None  # the same, if states may contain a `LongText`

    def fitted(self, history: ClientHistory) -> Model:
        """Return a copy of this model that is optimized for checking the given history.

        The copy remembers every string that a `get` returned or a `cas` expected in that history. The method
        `observable` uses these strings to speed up the search.
        """
        model: Any = copy(super().fitted(history))
        calls: list[Any] = history.calls
        compared = [call.operation.value[0] if call.operation.function == "cas" else call.result for call in calls]
        model._compared = sorted({value for value in (*compared, self.absent) if isinstance(value, str)})
        if type(self) is KeyValue:  # a subclass may expect strings
            model._shared = model._compared
        return model  # type: ignore[no-any-return]

    def without_unseen_writes(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        """Return `calls` with irrelevant writes removed.

        A write is irrelevant if its outcome is unknown and its value was never observed by another operation.
        """
        writes = [call.operation for call in calls if call.operation.function != "get"]
        has_appends = any(write.function == "append" for write in writes)
        has_only_texts = all(write.function in ("put", "append") and isinstance(write.value, str) for write in writes)
        if not (has_appends and has_only_texts and isinstance(self.first, str | None)):
            return super().without_unseen_writes(calls)
        if any(isinstance(call.result, Refusal) for call in calls):
            return calls
        # A write is also kept if its string only appears where two results are joined, which is harmless.
        seen = "".join(call.result for call in calls if isinstance(call.result, str))
        shown = occurring_in(seen, {str(call.operation.value) for call in calls if call.completed is None})
        return [call for call in calls if call.completed is not None or str(call.operation.value) in shown]

    def observable(self, state: Any) -> Hashable:
        """Return the string in `state`, or UNKNOWN if no client ever saw it, so that the search can merge such states.

        Concurrent appends produce a different string for every order, and most of these strings are never read. A
        string counts as seen if it is a prefix of a value that a `get` returned or a `cas` expected.
        """
        (text,) = state
        if isinstance(text, LongText):
            return text if text.continuations else UNKNOWN
        if self._compared is None or not isinstance(text, str):
            return distinct(state)
        at = bisect_left(self._compared, text)
        return text if at < len(self._compared) and self._compared[at].startswith(text) else UNKNOWN

    def step(self, state: State, operation: Operation, result: Any) -> State | None:
        """Apply an operation to `state` and return the next state, or None if `result` is impossible in `state`.

        A state is a 1-tuple that contains the value of one key.
        """
        assert isinstance(state, tuple)
        (value,) = state
        if operation.function == "append":
            if not isinstance(value, str | LongText | None):
                return state if result is UNKNOWN else None
            if self._shared is None:
                return (f"{value or ''}{operation.value}",)
            return (appended(value or "", str(operation.value), self._shared),)
        if isinstance(value, LongText):
            # Only an operation that compares the text with an equal string needs its characters.
            compared = operation.value[0] if operation.function == "cas" else result  # type: ignore[index]
            if value.spells(compared):
                spelled = (compared,)
                after = self.step(spelled, operation, result)
                return state if after is spelled else after
        if operation.function == "delete":
            exists = not same(state[0], self.absent)
            return None if isinstance(result, bool) and result is not exists else (self.absent,)
        return super().step(state, operation, result)

    def show(self, state: Any) -> str:
        """Return a state as text."""
        return super().show((str(state[0]),) if isinstance(state[0], LongText) else state)

    def check(self, operation: Operation, result: Any) -> None:
        """Raise ValueError for an invalid operation or result."""
        super().check(operation, result)
        if operation.function == "append" and not isinstance(operation.value, str):
            raise ValueError(f"append needs a string, not {text_of(operation.value)}")
        if operation.function == "delete" and not isinstance(result, bool | Unknown | None):
            raise ValueError(f"the result of delete must be true, false or nil, not {text_of(result)}")


def occurring_in(text: str, pieces: Iterable[str]) -> set[str]:
    """Return the pieces that occur in a text, without searching the whole text for each of thousands."""
    found: set[str] = set()
    for length, group in groupby(sorted(pieces, key=len), key=len):
        wanted = set(group)
        if len(wanted) < SCANS_PER_PASS:
            found.update(piece for piece in wanted if piece in text)
        else:
            found |= wanted.intersection(text[start : start + length] for start in range(len(text) - length + 1))
    return found
