"""A base class for designs with timers of their own, on which safety may rest, such as leases and promises.

A design names its timers with their durations. Any rule may start or stop a timer, or ask whether it is running:

    class Patient(TimedDesign):
        durations = {"promise": 1.0}

        def recognize_leader(self, state, leader):
            return self.start_timer(super().recognize_leader(state, leader), "promise")

        def may_campaign(self, state):
            return not self.is_running(state, "promise") and super().may_campaign(state)

A driver must measure each timer on a monotonic clock that also runs while the process is paused, and must report an
expiry before any other input. After a pause, it reports the expiry late, and a timer that the handler starts begins
only then. So a chain of timers may last arbitrarily long. Like the core, this module reads no clock: time is an input.
"""

import math
from collections.abc import Mapping
from typing import Any, ClassVar

from msgspec.structs import replace

from raftimpl.core.types import Input, ServerState, Step, Value
from raftimpl.design import Design

MIN_DURATION = 0.001
"""The shortest timer, in election timeouts."""


class Timer(Value, frozen=True):
    """A running timer. Several timers of one name can run at once if their keys differ, such as one for each round."""

    name: str
    key: int | None = None
    age: float | None = None
    """The election timeouts since its start, for the driver only. The model checker replaces it with None."""

    def matches(self, name: str, key: int | None) -> bool:
        """Return whether the timer has this name and, unless `key` is None, this key."""
        return self.name == name and key in (None, self.key)


class TimedState(ServerState, frozen=True):
    """The state of a server with timers. To add fields, derive the design's `state_class` from this class."""

    timers: tuple[Timer, ...] = ()
    """The running timers, in the order of their latest starts. A crash stops them all."""


class TimerExpired(Value, frozen=True, tag=True):
    """The input for a running timer whose duration has passed."""

    name: str
    key: int | None = None


class TimePassed(Value, frozen=True, tag=True):
    """The input from a driver with a clock. It expires the timers that are due, one after another."""

    election_timeouts: float


class TimedDesign(Design):
    """A design with timers of its own. They keep running when the term or the role changes.

    Attributes:
        durations: The name of each timer, and its duration in election timeouts on the clock of its own server.
    """

    state_class: ClassVar[type[ServerState]] = TimedState
    durations: ClassVar[Mapping[str, float]] = {}

    def __init_subclass__(cls) -> None:
        """Raise TypeError if the class attributes are invalid."""
        super().__init_subclass__()
        if not issubclass(cls.state_class, TimedState):
            raise TypeError(f"`state_class` is {cls.state_class.__name__}: expected a subclass of TimedState")
        if "timers" in cls.durable_fields:
            raise TypeError("`durable_fields` includes the timers, which cannot survive a crash: start them in `start`")
        if not (isinstance(cls.durations, Mapping) and all(map(is_declaration, cls.durations.items()))):
            raise TypeError(
                f"`durations` is {cls.durations!r}: expected a dict from names to numbers of at least {MIN_DURATION}"
            )

    def handle_timer(self, state: Any, name: str, key: int | None) -> Step:
        """React to the expiry of a timer, which has already stopped running. By default, nothing else happens."""
        return Step(state)

    def start_timer[State: ServerState](self, state: State, name: str, key: int | None = None) -> State:
        """Return the state with a timer that starts now, even if that timer was already running."""
        if not (key is None or type(key) is int):
            raise TypeError(f"the key of the timer {name!r} is {key!r}: expected an integer or None")
        others = [timer for timer in self._timers(state, name) if (timer.name, timer.key) != (name, key)]
        return replace(state, timers=(*others, Timer(name, key, age=0)))

    def stop_timer[State: ServerState](self, state: State, name: str, key: int | None = None) -> State:
        """Return the state without a timer, which then never expires. Without a key, all timers of the name stop."""
        return replace(
            state, timers=tuple(timer for timer in self._timers(state, name) if not timer.matches(name, key))
        )

    def is_running(self, state: ServerState, name: str, key: int | None = None) -> bool:
        """Return whether a timer is running. Without a key, any timer of the name counts."""
        return any(timer.matches(name, key) for timer in self._timers(state, name))

    def _timers(self, state: Any, name: str) -> tuple[Timer, ...]:
        """Return all running timers. Raises ValueError for an unknown name, so that a typo cannot go unnoticed."""
        if name not in self.durations:
            raise ValueError(f"unknown timer {name!r}: `durations` has {list(self.durations)}")
        return timers_in(state)

    def step(self, state: ServerState, input: Any) -> Step:
        """Process an input. Each expiry that `TimePassed` causes is a whole step, as it is in the model checker."""
        if isinstance(input, TimePassed):
            return self._pass_time(state, input.election_timeouts)
        return super().step(state, input)

    def is_own_input(self, input: Input) -> bool:
        """Return whether an input is unknown to the core: an own message, or the expiry of a timer."""
        return isinstance(input, TimerExpired) or super().is_own_input(input)

    def handle(self, state: ServerState, input: Any) -> Step:
        """Dispatch an input to its handler."""
        if isinstance(input, TimerExpired):
            return self._expire(state, input.name, input.key)
        return super().handle(state, input)

    def _expire(self, state: ServerState, name: str, key: int | None) -> Step:
        others = tuple(timer for timer in timers_in(state) if (timer.name, timer.key) != (name, key))
        return (
            Step(state) if others == timers_in(state) else self.handle_timer(replace(state, timers=others), name, key)
        )

    def _pass_time(self, state: ServerState, election_timeouts: float) -> Step:
        # Without rounding, ten tenths would be less than one.
        aged = [replace(timer, age=round((timer.age or 0) + election_timeouts, 9)) for timer in timers_in(state)]
        step = Step(replace(state, timers=tuple(aged)))
        for timer in sorted(aged, key=self._time_left):
            if self._time_left(timer) <= 0 and timer in timers_in(step.state):  # an earlier expiry may have stopped it
                expired = self.step(step.state, TimerExpired(timer.name, timer.key))
                step = Step(expired.state, step.outputs + expired.outputs)
        return step

    def _time_left(self, timer: Timer) -> float:
        return self.durations[timer.name] - (timer.age or 0)


def timers_in(state: ServerState) -> tuple[Timer, ...]:
    """Return the running timers of any server."""
    return state.timers if isinstance(state, TimedState) else ()


def is_declaration(item: tuple[object, object]) -> bool:
    name, duration = item
    return isinstance(name, str) and isinstance(duration, int | float) and MIN_DURATION <= duration < math.inf
