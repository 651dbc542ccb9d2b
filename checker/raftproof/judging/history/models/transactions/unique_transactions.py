"""Decide the linearizability of transactions from their dependency graph, if no key gets a value twice.

The search for a linearization must guess the order of concurrent writes, and a wrong guess may show only at a read that
comes thousands of operations later. The graph takes that order from the reads.
"""

from bisect import bisect_left
from collections.abc import Callable, Sequence

from raftproof.judging.history.events import ClientCall, cut
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.base import StepCounter
from raftproof.judging.history.unique_values import Decision

MAX_STEPS_PER_CALL = 50
"""Ordering the writes that no read reveals can take exponential time, so the graph gives up beyond this work."""

SerialOrder = Callable[[Sequence[ClientCall], StepCounter], list[ClientCall] | Anomaly]
"""A function that returns a strictly serial order of some transactions, or the anomaly that rules one out."""


class TooManyStepsError(Exception):
    """The graph has used up its steps."""


def decide_transactions(calls: Sequence[ClientCall], serial_order: SerialOrder, count: StepCounter) -> Decision | None:
    """Decide whether `calls` are linearizable, or return None if that takes too many steps."""
    try:
        whole = limited(serial_order, calls, count)
        return rejection(calls, serial_order, whole, count) if isinstance(whole, Anomaly) else Decision(whole, None)
    except TooManyStepsError:
        return None


def limited(serial_order: SerialOrder, calls: Sequence[ClientCall], count: StepCounter) -> list[ClientCall] | Anomaly:
    left = MAX_STEPS_PER_CALL * len(calls)

    def spend(steps: int) -> None:
        nonlocal left
        count(steps)
        left -= steps
        if left < 0:
            raise TooManyStepsError

    return serial_order(calls, spend)


def rejection(calls: Sequence[ClientCall], serial_order: SerialOrder, anomaly: Anomaly, count: StepCounter) -> Decision:
    """Find the first completion that makes the history non-linearizable, and an order of what precedes it."""
    completed = sorted((call for call in calls if call.completed is not None), key=lambda call: call.end)
    low = 0  # the history is linearizable before this completion, in the following order
    order: list[ClientCall] = []
    high = len(completed) - 1  # and it is not linearizable after this one
    # The anomaly's last transaction is the likeliest answer, and two graphs confirm it.
    guess = bisect_left(completed, anomaly.last_call.completed or 0, key=lambda call: call.end)
    guesses = [guess, guess - 1]
    while low < high:
        middle = guesses.pop() if guesses else (low + high) // 2
        if not low <= middle < high:
            continue
        found = limited(serial_order, list(cut(calls, completed[middle].end)), count)
        if isinstance(found, Anomaly):
            high = middle
        else:
            low = middle + 1
            order = found
    return Decision(order, completed[high])
