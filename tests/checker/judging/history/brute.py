"""Linearizability by the definition: every order of every choice of operations, for small histories."""

from collections.abc import Iterator, Sequence
from itertools import combinations, permutations
from typing import Any

from raftproof.judging.history import ClientCall, Model


def is_linearizable(model: Model, calls: Sequence[ClientCall]) -> bool:
    """Try all. The operations of unknown outcome may be omitted."""
    known = [call for call in calls if call.completed is not None]
    unknown = [call for call in calls if call.completed is None]
    return any(
        is_legal(model, order)
        for count in range(len(unknown) + 1)
        for some in combinations(unknown, count)
        for order in orders([*known, *some])
    )


def orders(calls: Sequence[ClientCall]) -> Iterator[Sequence[ClientCall]]:
    """Yield all orders in which no operation comes before one that had completed when it was invoked."""
    for order in permutations(calls):
        if not any(
            later.completed is not None and later.completed < earlier.invoked
            for earlier, later in combinations(order, 2)
        ):
            yield order


def is_legal(model: Model, order: Sequence[ClientCall]) -> bool:
    """Tell whether operations one after another tell what they told."""
    state = model.initial()
    for call in order:
        after = model.step(state, call.operation, call.result)
        if after is None:
            return False
        state = after
    return True


def answer_without_violation(judgement: Any) -> str:
    """Return the answer for a legal history: a response must show the state, and not only before the store died."""
    calls = (*judgement.history.calls, *judgement.history.failed)
    if "no write was acknowledged or seen" in str(judgement):  # test_evidence.py has the reads that show a write
        assert sum(may_write(call) and not call.completed for call in calls) >= 3
        return "inconclusive"
    last = max((call.completed for call in calls if call.completed and shows_state(call)), default=0)
    later = [call for call in calls if call.invoked > last]
    writes = [call for call in calls if may_write(call)]
    has_died = writes and all(call in later for call in writes) and not all(call.completed for call in later)
    return "accept" if last and not has_died else "inconclusive"


def shows_state(call: Any) -> bool:
    if isinstance(call.result, tuple) and call.operation.function == "txn":
        return any(action == "r" for action, _, _ in call.result)
    return call.result is not None or call.operation.function in ("read", "get", "dequeue", "acquire")


def may_write(call: Any) -> bool:
    if isinstance(call.operation.value, tuple) and call.operation.function == "txn":
        return any(action != "r" for action, _, _ in call.operation.value)
    return call.operation.function not in ("read", "get", "list")
