"""Resource limits for an exploration. Reaching a limit makes the verdict "inconclusive", never "holds"."""

import enum
import gc
import math
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace

from raftproof.common.capacity import used_memory
from raftproof.common.errors import UsageError
from raftproof.common.interrupts import was_interrupted

PROGRESS_SECONDS = 0.25
"""The shortest time between two reports of progress."""

MAX_ALARM_S = 10**6
"""The longest time limit for which a timer is set, because longer ones overflow the timers of some systems."""


@dataclass(frozen=True)
class SearchProgress:
    """A progress report from a running search.

    To decide liveness or deadlock, `check` may go through the states a second time. That increments `phase` and resets
    the counts. `judge_history` is in phase 2 while it explains a violation that it has found.
    """

    states: int
    transitions: int
    depth: int
    frontier: int
    """The number of states that have been found but not yet expanded."""

    seconds: float
    note: str = ""
    """The name of a slow task, such as compiling, that the search is waiting for. If the note is not empty, the
    statistics in this report should be ignored."""

    phase: int = 1
    is_abstract: bool = False
    """Whether `states` and `depth` refer to abstract states; see `Result.is_abstract`."""

    activity: str = ""
    """What the search does while its counts stand still, such as "verifying the symmetry"."""


@dataclass(frozen=True)
class SearchLimits:
    """Limits of an exploration; None is no limit. Raises UsageError for an invalid one."""

    max_states: int | None = None
    """The maximum number of distinct states to explore."""

    max_depth: int | None = None
    """The maximum number of steps from the initial state."""

    max_seconds: float | None = None
    """The time limit. Compilation does not count, so that a first run has the same verdict as later ones."""

    max_memory: int | None = None
    """The memory limit for the whole Python process, in bytes."""

    def __post_init__(self) -> None:
        _require_at_least("max_states", self.max_states, 1)
        _require_at_least("max_depth", self.max_depth, 0)
        _require_at_least("max_seconds", self.max_seconds, 0)
        _require_at_least("max_memory", self.max_memory, 1)
        if self.max_memory is not None and not used_memory():
            raise UsageError("max_memory is not supported on this system: the memory in use cannot be measured")


def _require_at_least(name: str, value: float | None, least: int) -> None:
    if isinstance(value, float) and not math.isfinite(value):
        raise UsageError(f"{name} must be a finite number, not {value}")
    if value is not None and value < least:
        raise UsageError(f"{name} must be at least {least}, not {value}")


class LimitKind(enum.Enum):
    """The reasons why a search can stop without a verdict."""

    STATES = "max_states"
    DEPTH = "max_depth"
    TIME = "max_seconds"
    MEMORY = "max_memory"
    GROWING_NETWORK = "growing network"
    INTERRUPTED = "interrupted"


@dataclass(frozen=True)
class Limit:
    """Why a search stopped early. Programs should test `kind`, because `text` is meant for people and may change."""

    kind: LimitKind
    text: str

    @staticmethod
    def at(kind: LimitKind, value: float | None) -> Limit:
        """Record that a search stopped because it reached a configured maximum, such as `max_states=1000`.

        `kind` says which maximum was reached, and `value` is the number that it was set to.

        >>> print(Limit.at(LimitKind.STATES, 1000))
        max_states=1000
        """
        return Limit(kind, f"{kind.value}={value:g}" if kind is LimitKind.TIME else f"{kind.value}={value}")

    def __str__(self) -> str:
        return self.text


INTERRUPTED = Limit(LimitKind.INTERRUPTED, "interrupted")
OUT_OF_MEMORY = Limit(LimitKind.MEMORY, "out of memory")


class LimitError(Exception):
    """Ends a search at a limit."""

    def __init__(self, limit: Limit) -> None:
        super().__init__(limit)
        self.limit = limit


class MemoryLimitError(LimitError, MemoryError):
    """Raised instead of allocating memory beyond `max_memory`."""


class SearchClock:
    """A clock that stands still while this process compiles or loads machine code."""

    def __init__(self) -> None:
        self._stopped_s = 0.0

    def now(self) -> float:
        return time.monotonic() - self._stopped_s

    @contextmanager
    def stopped(self) -> Iterator[None]:
        before = self.now()
        try:
            yield
        finally:
            self._stopped_s = time.monotonic() - before


SEARCH_CLOCK = SearchClock()


class Budget:
    """The limits of one search. The search calls it regularly; it checks time, memory and Ctrl-C, and reports progress.

    It has two clocks. `seconds` is the time that the user has waited. `max_seconds` counts on `SEARCH_CLOCK`.
    """

    def __init__(
        self, limits: SearchLimits, progress: Callable[[SearchProgress], None] | None, is_abstract: bool = False
    ) -> None:
        self.limits = limits
        self._is_abstract = is_abstract
        self._progress = progress
        self._start = time.monotonic()
        self._reported = self._start
        self._counted_from = SEARCH_CLOCK.now()
        self.phase = 1
        self.activity = ""

    def continue_from(self, earlier: Budget) -> None:
        """Start this budget's clock where an earlier search's clock started, so that both share one time limit."""
        self._start = earlier._start
        self._counted_from = earlier._counted_from

    @property
    def seconds(self) -> float:
        return time.monotonic() - self._start

    def _counted_seconds(self) -> float:
        return SEARCH_CLOCK.now() - self._counted_from

    def remaining_limits(self) -> SearchLimits:
        """Return the search limits, with `max_seconds` reduced by the time already used."""
        most = self.limits.max_seconds
        return replace(self.limits, max_seconds=most and max(0, most - self._counted_seconds()))

    def note(self, text: str) -> bool:
        """Announce a slow task, such as compiling, to the progress callback. Return whether there is a callback."""
        if self._progress:
            self._progress(
                SearchProgress(states=0, transitions=0, depth=0, frontier=0, seconds=self.seconds, note=text)
            )
        return self._progress is not None

    def limit_reached(self, states: int, transitions: int, depth: int, frontier: int) -> Limit | None:
        """Report progress if it is due; return the limit that is reached, if any."""
        limits = self.limits
        now = time.monotonic()
        if self._progress and now - self._reported >= PROGRESS_SECONDS:
            self._reported = now
            self._progress(
                SearchProgress(
                    states,
                    transitions,
                    depth,
                    frontier,
                    now - self._start,
                    phase=self.phase,
                    is_abstract=self._is_abstract,
                    activity=self.activity,
                )
            )
        if was_interrupted():
            return INTERRUPTED
        if limits.max_states is not None and states > limits.max_states:
            return Limit.at(LimitKind.STATES, limits.max_states)
        if limits.max_seconds is not None and self._counted_seconds() >= limits.max_seconds:
            return Limit.at(LimitKind.TIME, limits.max_seconds)
        if limits.max_memory is not None and used_memory() >= limits.max_memory:
            return Limit.at(LimitKind.MEMORY, limits.max_memory)
        return None

    def require_within_limits(self, states: int, transitions: int, depth: int, frontier: int) -> None:
        """Report progress if it is due. Raises LimitError if a limit is reached."""
        limit = self.limit_reached(states, transitions, depth, frontier)
        if limit:
            raise LimitError(limit)

    def require_time_left(self) -> None:
        """Raise LimitError if the time is used up, or after Ctrl-C. This is for work that adds no states."""
        if was_interrupted():
            raise LimitError(INTERRUPTED)
        most = self.limits.max_seconds
        if most is not None and self._counted_seconds() >= most:
            raise LimitError(Limit.at(LimitKind.TIME, most))

    def afford(self, more: int) -> None:
        """Raise MemoryLimitError if `more` bytes would exceed the memory limit."""
        most = self.limits.max_memory
        if most is not None and used_memory() + more > most:
            raise MemoryLimitError(Limit.at(LimitKind.MEMORY, most))


@contextmanager
def interrupt_after(seconds: float | None, counts_cpu_time: bool = False) -> Iterator[None]:
    """Raise KeyboardInterrupt in a block that takes too long, such as a rule that never returns. None is no limit.

    The block must run in the main thread. Windows has no timer for CPU time, so there the elapsed time always counts.
    """
    if seconds is None or seconds > MAX_ALARM_S:
        yield
        return
    with ExitStack() as undo:
        if hasattr(signal, "setitimer"):
            alarm = signal.SIGPROF if counts_cpu_time else signal.SIGALRM
            timer = signal.ITIMER_PROF if counts_cpu_time else signal.ITIMER_REAL
            undo.callback(signal.signal, alarm, signal.signal(alarm, signal.default_int_handler))
            undo.callback(signal.setitimer, timer, *signal.setitimer(timer, seconds))
        else:
            undo.callback(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
            thread = threading.Timer(seconds, signal.raise_signal, [signal.SIGINT])
            undo.callback(thread.cancel)
            thread.start()
        yield


@contextmanager
def without_garbage_collection() -> Iterator[None]:
    """Suspend garbage collection: it finds no cycles here, but scans millions of objects."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()
