"""Failure reasons that reveal the state of a store, such as Maelstrom's `:key-does-not-exist`."""

from enum import Enum
from typing import Any

from raftproof.judging.history.values import MappingItems, name_of, to_hashable


class Refusal(Enum):
    """The reason that a store gave for refusing an operation, such as "not found". See `Model.refusals`."""

    NOT_FOUND = "not found"
    MISMATCH = "mismatch"
    EMPTY = "empty"
    INSUFFICIENT_FUNDS = "insufficient funds"

    def __str__(self) -> str:
        return self.value


REFUSALS = {
    "key-does-not-exist": Refusal.NOT_FOUND,
    "key-not-found": Refusal.NOT_FOUND,
    "not-found": Refusal.NOT_FOUND,
    "precondition-failed": Refusal.MISMATCH,
    "compare-failed": Refusal.MISMATCH,
    "cas-mismatch": Refusal.MISMATCH,
    "mismatch": Refusal.MISMATCH,
    "empty": Refusal.EMPTY,
    "exhausted": Refusal.EMPTY,
    "insufficient-funds": Refusal.INSUFFICIENT_FUNDS,
    "negative": Refusal.INSUFFICIENT_FUNDS,
}
"""Maps error names to the `Refusal` that they mean, such as "key not found". A wrong entry rejects correct stores.

`:conflict` and `:cas-failed` may also mean contention. Jepsen's lock clients answer `:not-held` and `:already-held`
from their own memory, without asking the store.
"""


def refusal_of(error: Any) -> Refusal | None:
    """Classify a failed operation's `error`, for example as "key not found". Return None if it is ambiguous or unknown.

    `error` may be a name, a list that starts with a name, or a map with a name among its values.
    """
    error = to_hashable(error)
    match error:
        case tuple():
            names = list(error[:1])
        case MappingItems(pairs):
            names = [value for _, value in pairs]
        case _:
            names = [error]
    found = {REFUSALS.get(normal_form(name)) for name in names} - {None}
    return found.pop() if len(found) == 1 else None


def normal_form(name: Any) -> str:
    return (name_of(name) or "").lower().replace("_", "-").replace(" ", "-")
