"""Check sequential consistency (Lamport 1979), which respects each process's order but ignores real time.

Unlike linearizability, it cannot be checked key by key. So a single depth-first search looks for a valid interleaving
of the operations of all processes. It tries the earliest operations first, because in most stores the valid order is
close to the real-time order.
"""

from collections.abc import Hashable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from raftproof.common.wording import counted
from raftproof.judging.history.events import ClientCall
from raftproof.judging.history.key_groups import HistoryPart
from raftproof.judging.history.linearizability import IMPOSSIBLE, INITIAL_STATE, ModelSteps
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.base import StepCounter

PROCESSES_PER_STEP = 16
"""How many processes and key groups in a search state make it cost one extra step of the search budget."""


class SequentialConfiguration(NamedTuple):
    """One state of the search for a sequentially consistent order.

    Attributes:
        known: How many operations with a known result have taken effect.
        done: For each `CallQueue`, how many of its operations have taken effect.
        states: The ID of the model's state for each group of keys.
    """

    known: int
    done: tuple[int, ...]
    states: tuple[int, ...]


class CallQueue(NamedTuple):
    """Operations that must take effect in order, usually the completed operations of one process.

    A timed-out operation may take effect late or never, so it must not block the rest of its process, and gets a
    separate queue. It must still follow the earlier operations of its process: `after = (q, n)` makes it wait for the
    first `n` operations of queue `q`.
    """

    calls: list[ClientCall]
    after: tuple[int, int] | None = None


def queues_of(calls: Sequence[ClientCall], steps: ModelSteps) -> list[CallQueue]:
    queues: list[CallQueue] = []
    by_process: dict[Hashable, int] = {}
    for call in calls:
        process = call if call.is_stale else call.process  # a stale read keeps no order
        if process not in by_process:
            by_process[process] = len(queues)
            queues.append(CallQueue([]))
        own = by_process[process]
        if call.completed is not None:
            queues[own].calls.append(call)
        elif not steps.effect(call).is_read:
            queues.append(CallQueue([call], (own, len(queues[own].calls))))
    return queues


class SequentialSearch:
    """Searches for a sequentially consistent order of a history, across all of its keys."""

    def __init__(self, parts: Sequence[HistoryPart], steps: ModelSteps) -> None:
        self._part_of = {call.number: number for number, part in enumerate(parts) for call in part.calls}
        calls = sorted((call for part in parts for call in part.calls), key=lambda call: call.number)
        self._effects = {call.number: steps.effect(call) for call in calls}
        self._queues = queues_of(calls, steps)
        self._known = sum(call.completed is not None for call in calls)
        self._start = SequentialConfiguration(0, (0,) * len(self._queues), (INITIAL_STATE,) * len(parts))

    def run(self, count: StepCounter) -> Sequence[ClientCall] | Anomaly:
        """Return a sequentially consistent order, or else an anomaly that shows where the search got stuck."""
        furthest = self._start
        size = 1 + (len(furthest.done) + len(furthest.states)) // PROCESSES_PER_STEP
        seen = set()
        stack = [iter([furthest])]
        path: list[SequentialConfiguration] = []  # the configurations whose successors are on the stack
        while stack and furthest.known < self._known:
            found = next(stack[-1], None)
            if found is None:
                stack.pop()
                del path[-1:]
            elif found not in seen:
                count(size)
                seen.add(found)
                path.append(found)
                stack.append(self._successors(found))
                furthest = found if found.known > furthest.known else furthest
        if furthest.known == self._known:
            return [self._call_between(before, after) for before, after in pairwise(path)]
        most = counted(furthest.known, "operation")
        reason = f"no order respects each process's own order: after at most {most}, none of these can follow"
        blocked = tuple(call for call, _ in self._waiting(furthest) if call.completed is not None)
        return Anomaly("no-sequential-order", reason, blocked)

    def _call_between(self, before: SequentialConfiguration, after: SequentialConfiguration) -> ClientCall:
        moves = zip(self._queues, before.done, after.done, strict=True)
        return next(queue.calls[old] for queue, old, new in moves if new > old)

    def _waiting(self, now: SequentialConfiguration) -> list[tuple[ClientCall, int]]:
        """Return the operations that may take effect next, each with the number of its queue."""
        return [
            (queue.calls[done], number)
            for number, (queue, done) in enumerate(zip(self._queues, now.done, strict=True))
            if done < len(queue.calls) and (queue.after is None or now.done[queue.after[0]] >= queue.after[1])
        ]

    def _successors(self, now: SequentialConfiguration) -> Iterator[SequentialConfiguration]:
        choices = []
        for call, queue in sorted(self._waiting(now), key=lambda pair: (pair[0].completed is None, pair[0].invoked)):
            part = self._part_of[call.number]
            effect = self._effects[call.number]
            after = effect[now.states[part]]
            is_known = call.completed is not None
            if after != IMPOSSIBLE and effect.can_go_first:
                choices = [(queue, part, after, is_known)]  # as for linearizability, a possible read need not wait
                break
            if after != IMPOSSIBLE and (is_known or after != now.states[part]):
                choices.append((queue, part, after, is_known))
        for queue, part, after, is_known in choices:
            done = with_item(now.done, queue, now.done[queue] + 1)
            yield SequentialConfiguration(now.known + is_known, done, with_item(now.states, part, after))


def with_item(items: tuple[int, ...], index: int, item: int) -> tuple[int, ...]:
    return (*items[:index], item, *items[index + 1 :])
