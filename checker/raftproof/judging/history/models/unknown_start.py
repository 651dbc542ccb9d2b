"""Models for `--initial unknown`, which is for histories that do not say what each key held at the start.

A read of a key that nobody has written yet may return any value. The model then remembers that value, and later
operations must agree with it. So, unlike in other models, a read can change the model's state.
"""

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any

from raftproof.common.wording import listed
from raftproof.judging.history.events import UNKNOWN, ClientCall, Operation
from raftproof.judging.history.failure_reasons import Refusal
from raftproof.judging.history.models.base import Model, State
from raftproof.judging.history.models.registers import KeyValue, Register, SingleValueModel
from raftproof.judging.history.models.transactions.stores import MultiRegister, actions
from raftproof.judging.history.models.workloads import Bank
from raftproof.judging.history.values import MappingItems, distinct, same, text_of


class Arbitrary(Enum):
    """The `initial` argument of `judge_history` which says that each key began with an unknown value."""

    ARBITRARY = "unknown"


ARBITRARY = Arbitrary.ARBITRARY


@dataclass(frozen=True)
class UnseenValue:
    """What is known about the value of a key that no operation has read or overwritten yet.

    Attributes:
        excluded: The values that the key cannot hold, because a compare-and-set that expected them failed. Each is
            a pair (distinct(value), value).
        suffix: The text that was appended to the initial value, or None if there was no append.
    """

    excluded: frozenset[tuple[Hashable, Hashable]] = frozenset()
    suffix: str | None = None

    def may_be(self, value: Any) -> bool:
        has_suffix = self.suffix is None or (isinstance(value, str) and value.endswith(self.suffix))
        return has_suffix and (distinct(value), value) not in self.excluded

    def after_append(self, text: str) -> UnseenValue:
        excluded = {value + text for _, value in self.excluded if isinstance(value, str)}
        if self.may_be(None):  # appending to a missing key gives the same result as appending to ""
            excluded.discard(text)
        return UnseenValue(frozenset((value, value) for value in excluded), (self.suffix or "") + text)

    def __str__(self) -> str:
        others = sorted(text_of(value) for _, value in self.excluded)
        return (
            "an unknown value"
            + (f" (not {listed(others, 'or')})" if others else "")
            + ("" if self.suffix is None else f" that ends with {text_of(self.suffix)}")
        )


class UnknownStart(SingleValueModel):
    """The base class of models with unknown initial values.

    It disables the search optimizations that rely on knowing the initial value.
    """

    def is_read(self, operation: Operation, result: Any) -> bool:
        return result is UNKNOWN and super().is_read(operation, result)

    def shows_no_write(self, call: ClientCall) -> bool:
        return super().is_read(call.operation, call.result)  # any result may be the initial value

    def without_unseen_writes(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        return SingleValueModel.without_unseen_writes(self, calls)

    def simplified(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        return self.without_unseen_writes(calls)

    def earliest_positions(self, stale: Sequence[ClientCall], calls: Sequence[ClientCall]) -> Iterable[int]:
        return Model.earliest_positions(self, stale, calls)

    def assumptions(self) -> tuple[str, ...]:
        return (f"each {self.unit} began with an unknown value",)


class UnknownSingleValue(UnknownStart):
    """The model of a register or key whose initial value is unknown.

    The state holds the placeholder `UnseenValue` until an operation reveals or overwrites the value.
    """

    def initial(self) -> State:
        return (UnseenValue(),)

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        (value,) = state
        if not isinstance(value, UnseenValue):
            return super().step(state, operation, result)
        if result is Refusal.NOT_FOUND or (operation.function == "delete" and result is False):
            return (self.absent,) if value.may_be(self.absent) else None
        return self._step_from_unseen(value, operation, result)

    def _step_from_unseen(self, value: UnseenValue, operation: Any, result: Any) -> State | None:
        match operation.function:
            case "write" | "put":
                return (operation.value,)
            case "delete":
                return (self.absent,)
            case "append":
                return (value.after_append(operation.value),)
            case "cas":
                expected, new = operation.value
                if result is False:
                    return (replace(value, excluded=value.excluded | {(distinct(expected), expected)}),)
                # If the outcome is unknown, the search also tries the order in which the operation has no effect.
                if value.may_be(expected):
                    return (new,)
        if result is UNKNOWN:
            return (value,)
        return (result,) if operation.function == self.reads and value.may_be(result) else None


class UnknownRegister(UnknownSingleValue, Register):
    """The `register` model with an unknown initial value."""


class UnknownKeyValue(UnknownSingleValue, KeyValue):
    """The `keyvalue` model with an unknown initial value for each key."""


class UnknownMultiRegister(UnknownStart, MultiRegister):
    """The `multi-register` model with unknown initial values. Its state contains only the keys with known values."""

    def step(self, state: Any, operation: Operation, result: Any) -> Any:
        for is_read, key, value in actions(operation, result):
            if is_read and not same(value, state.get(key, value)):
                return None
            state = state.put(key, value)
        return state

    def without_unseen_writes(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        return MultiRegister.without_unseen_writes(self, calls)

    def show(self, state: Any) -> str:
        pairs = state.pairs()
        return text_of(MappingItems(pairs)) if pairs else "an unknown value for every key"


def with_unknown_start(model: Model) -> Model:
    """Return the variant of a built-in model that starts from unknown values. Raises ValueError if there is none."""
    if type(model) is Register:
        return UnknownRegister()
    if type(model) is KeyValue:
        return UnknownKeyValue(model.absent)
    if type(model) is MultiRegister:
        return UnknownMultiRegister()
    if isinstance(model, Bank):
        return type(model)(None)
    raise ValueError(
        f"the {model.name} model needs a known initial state; only register, keyvalue, multi-register and the banks "
        "can start from unknown values. Choose one of these with --model, or give the initial value"
    )
