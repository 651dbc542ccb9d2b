"""The timers of a `TimedDesign` at one server of the model. `clocks` relates the timers of different servers.

A server's state says only which timers are running. Their ages would multiply its states, so the model removes them,
and announces each start in a `TimerStarted` output, from which the history keeps track of time.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from msgspec import structs

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftimpl.timed_design import TimedDesign, Timer, TimerExpired, timers_in
from raftproof.checking.raft.bounds import DECLARATIONS, Bounds
from raftproof.checking.raft.clocks import DEFAULT_DRIFT_PERCENT, TimerChanges, TimerId
from raftproof.common.errors import UsageError


class TimerStarted(core.Value, frozen=True, tag=True):
    """An output of the model: the step has started a timer, which runs for `duration` election timeouts."""

    timer: Timer
    duration: float


class LateExpiry(TimerExpired, frozen=True, tag=True):
    """A timer runs out while its server is paused, so the server handles the expiry only when it resumes.

    A driver reports the expiry before any other input, so no input can meet the state with the overdue timer. The model
    therefore changes the server's state at once, and postpones only what depends on the time: until the input `Resume`,
    the server takes no other input, its messages are held back, and its new timers keep the age 0.

    A pause begins only at an expiry that starts a timer. Any other pause looks like a delay of messages and inputs.
    """


def drift_of(bounds: Bounds) -> float:
    return DEFAULT_DRIFT_PERCENT if bounds.drift is None else bounds.drift


def with_drift(bounds: Bounds, design: Description) -> Bounds:
    """Return bounds that name the drift if the rules have timers. Raises UsageError for a drift without timers."""
    if design.is_timed:
        return replace(bounds, drift=drift_of(bounds))
    if bounds.drift is not None:
        raise UsageError(f"a drift has no effect on {design.title}: expected a subclass of TimedDesign")
    return bounds


def drift_clause(design: Description, drift: float | None) -> str:
    """Return the assumption that ends a verdict's claim, or no text if the rules have no timers."""
    percent = DEFAULT_DRIFT_PERCENT if drift is None else drift
    return f", if {str(DECLARATIONS['drift'].words).format(percent)}" if design.is_timed else ""


def older_timers(server: core.ServerState) -> list[Timer]:
    """Return the timers whose start the model has announced. The others come from the latest step, or from a pause."""
    return [timer for timer in timers_in(server) if timer.age is None]


def has_new_timer(server: core.ServerState) -> bool:
    return any(timer.age is not None for timer in timers_in(server))


def without_ages(raft: Raft, server: core.ServerState) -> tuple[core.ServerState, tuple[TimerStarted, ...]]:
    """Return a server as the model stores it, and an output for each timer that its latest step has started."""
    if not (isinstance(raft, TimedDesign) and has_new_timer(server)):
        return server, ()
    new = [Timer(timer.name, timer.key) for timer in timers_in(server) if timer.age is not None]
    new.sort(key=lambda timer: raft.durations[timer.name])  # they start together, so the shorter one ends first
    started = tuple(TimerStarted(timer, raft.durations[timer.name]) for timer in new)
    return structs.replace(server, timers=(*older_timers(server), *new)), started


def possible_expiries(raft: Raft, server: core.ServerState) -> Iterator[TimerExpired]:
    """Yield the timers that may expire next. They share a clock, so none overtakes an earlier one that is no longer."""
    if isinstance(raft, TimedDesign):
        shortest = float("inf")
        for timer in older_timers(server):
            # To find a cause, a step is repeated under a base class, which may not know the timer.
            if raft.durations.get(timer.name, shortest) < shortest:
                shortest = raft.durations[timer.name]
                yield TimerExpired(timer.name, timer.key)


def started_in(outputs: Sequence[object]) -> list[TimerStarted]:
    return [output for output in outputs if isinstance(output, TimerStarted)]


def timer_changes(
    before: core.ServerState, input: object, after: core.ServerState, outputs: Sequence[object], is_restart: bool
) -> TimerChanges | None:
    """Return what a step does to the timers of its server, or None if it leaves them alone."""
    if not (timers_in(before) or timers_in(after)):
        return None

    def id_of(timer: Timer | TimerExpired) -> TimerId:
        return TimerId(before.id, timer.name, () if timer.key is None else (timer.key,))

    started = tuple((id_of(start.timer), start.duration) for start in started_in(outputs))
    continuing = {id_of(timer) for timer in older_timers(after)} - {timer for timer, _ in started}
    ended = frozenset(map(id_of, older_timers(before))) - continuing
    expired = id_of(input) if isinstance(input, TimerExpired) else None
    return TimerChanges(expired, ended, started, is_restart) if expired or ended or started else None
