"""Find the events that a stalled cluster keeps repeating, so that a report can end with one pass through them."""

from collections.abc import Hashable, Sequence
from itertools import pairwise
from typing import NamedTuple

from raftproof.judging.adapter.record import Executed

MAX_LOOP_EVENTS = 30


class EventPattern(NamedTuple):
    """What two events must have in common to count as a repetition. Terms and counters may keep growing."""

    server: str
    sender: str | None
    action: Hashable


def repeating_events(executed: Sequence[Executed], round_starts: Sequence[int]) -> range:
    """Return the indexes in `executed` of the first pass through the loop, shortened if it is too long to show.

    We assume that whatever still happens in the second half of the liveness test belongs to the loop.
    """
    rounds = [range(start, end) for start, end in pairwise(round_starts)]
    visible = [[executed[at] for at in events if not executed[at].is_idle] for events in rounds]
    patterns = [set(map(pattern_of, events)) for events in visible]
    late = set().union(*patterns[len(patterns) // 2 :])
    first = first_round_of_loop(visible, patterns, late)
    start = end = round_starts[first]
    shown = [at for at in range(start, len(executed)) if not executed[at].is_idle]
    limit = shown[MAX_LOOP_EVENTS] if len(shown) > MAX_LOOP_EVENTS else len(executed)
    unseen = set(late)
    for events, its_patterns in zip(rounds[first:], patterns[first:], strict=True):
        if end > start and (not unseen or events.stop > limit or not its_patterns <= late):
            break
        if end == start or its_patterns & unseen:
            end = events.stop
        unseen -= its_patterns
    return range(start, min(end, limit))


def first_round_of_loop(
    rounds: Sequence[Sequence[Executed]], patterns: Sequence[set[EventPattern]], late: set[EventPattern]
) -> int:
    """Return the round from which only the `late` patterns occur, unless a rare event would postpone it for long.

    Random timers can cause a new pattern hundreds of rounds after the cluster got stuck. Such an event is passed over
    if it changes no state, or if other servers do the same for ever.
    """
    exact = max((number + 1 for number, its_patterns in enumerate(patterns) if not its_patterns <= late), default=0)
    endless = {pattern.action for pattern in late}

    def is_final(executed: Executed) -> bool:
        has_changed = any(step.log or step.state != executed.before for step in executed.steps)
        return has_changed and pattern_of(executed).action not in endless

    stuck = max((number + 1 for number, events in enumerate(rounds) if any(map(is_final, events))), default=0)
    early = next((number for number in range(stuck, exact) if set() < patterns[number] <= late), exact)
    return early if sum(map(len, rounds[early:exact])) > MAX_LOOP_EVENTS else exact


def pattern_of(executed: Executed) -> EventPattern:
    message = executed.message
    is_positive = getattr(message, "success", None) or getattr(message, "granted", None)
    # An entry is stored or committed only once, although the same kind of message keeps arriving.
    is_progress = any(step.log or step.state.commit != executed.before.commit for step in executed.steps)
    event = executed.event
    failed_calls = frozenset(type(step.failed_call) for step in executed.steps if step.failed_call)
    steps_down = executed.before.role != "follower" and any(step.state.role == "follower" for step in executed.steps)
    action = event.do, type(message).__name__, is_positive, is_progress, failed_calls, steps_down
    return EventPattern(event.server, event.sender, action)
