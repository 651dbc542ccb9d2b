"""Limits of an exploration: reaching one makes the verdict "inconclusive", never "holds"."""

import math
import os
import resource
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace

from raftproof.errors import UsageError

PROGRESS_SECONDS = 0.25


def available_cores() -> int:
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def default_memory() -> int:
    """Return three quarters of the memory of this machine or container, in bytes."""
    size = os.sysconf("SC_PHYS_PAGES") * resource.getpagesize()
    with suppress(OSError, ValueError), open("/sys/fs/cgroup/memory.max", encoding="ascii") as limit:
        size = min(size, int(limit.read()))
    return size * 3 // 4


def peak_memory() -> int:
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024


def used_memory() -> int:
    """Return the resident memory of this process in bytes, or its peak where unavailable.

    So memory that was used only for compiling does not count against a limit.
    """
    try:
        with open("/proc/self/statm", encoding="ascii") as pages:
            return int(pages.read().split()[1]) * resource.getpagesize()
    except OSError:
        return peak_memory()


@dataclass(frozen=True)
class Progress:
    """Progress of an exploration; `note` names a slow task other than the exploration itself.

    In covering mode, the figures restart with each `round`.
    """

    states: int
    transitions: int
    depth: int
    frontier: int
    seconds: float
    note: str = ""
    round: int = 1


@dataclass(frozen=True)
class Limits:
    """Limits of an exploration; None is no limit.

    `max_states` distinct states, `max_depth` steps from the initial state, `max_seconds`, `max_memory` bytes (of the
    whole Python process). Seconds do not count before the explorer is compiled.
    """

    max_states: int | None = None
    max_depth: int | None = None
    max_seconds: float | None = None
    max_memory: int | None = None

    def __post_init__(self) -> None:
        for name, least in (("max_states", 1), ("max_depth", 0), ("max_seconds", 0), ("max_memory", 1)):
            value = getattr(self, name)
            if value is not None and not least <= value < math.inf:
                raise UsageError(f"{name} must be at least {least}, not {value}")


class LimitError(Exception):
    """Ends a search at a limit; its text is the limit."""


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
    """Checks time and memory regularly, and reports progress."""

    def __init__(self, limits: Limits, progress: Callable[[Progress], None] | None) -> None:
        self._limits = limits
        self._progress = progress
        self._start = time.monotonic()
        self._reported = self._start
        self._counted_from = SEARCH_CLOCK.now()
        self._paused_at: float | None = None
        self.round = 1

    def continue_from(self, earlier: "Budget") -> None:
        """Count the time of an earlier search too."""
        self._start, self._counted_from = earlier._start, earlier._counted_from

    def pause(self) -> None:
        """Stop counting time for `max_seconds`."""
        self._paused_at = SEARCH_CLOCK.now()

    def resume(self) -> None:
        if self._paused_at is not None:
            self._counted_from += SEARCH_CLOCK.now() - self._paused_at
            self._paused_at = None

    @property
    def seconds(self) -> float:
        return time.monotonic() - self._start

    def remaining_limits(self) -> Limits:
        """Return the limits with the time that is left."""
        most = self._limits.max_seconds
        return replace(self._limits, max_seconds=most and max(0, most - self.seconds))

    def note(self, text: str) -> bool:
        """Report a slow task; return whether anybody gets reports."""
        if self._progress:
            self._progress(Progress(0, 0, 0, 0, self.seconds, text))
        return self._progress is not None

    def limit_reached(self, states: int, transitions: int, depth: int, frontier: int) -> str | None:
        """Report progress if it is due; return the limit that is reached, if any."""
        limits, now = self._limits, time.monotonic()
        if self._progress and now - self._reported >= PROGRESS_SECONDS:
            self._reported = now
            self._progress(Progress(states, transitions, depth, frontier, now - self._start, round=self.round))
        if limits.max_states is not None and states > limits.max_states:
            return f"max_states={limits.max_states}"
        counted_s = (self._paused_at or SEARCH_CLOCK.now()) - self._counted_from
        if limits.max_seconds is not None and counted_s >= limits.max_seconds:
            return f"max_seconds={limits.max_seconds:g}"
        if limits.max_memory is not None and used_memory() >= limits.max_memory:
            return f"max_memory={limits.max_memory}"
        return None

    def require_within_limits(self, states: int, transitions: int, depth: int, frontier: int) -> None:
        """Report progress if it is due. Raises LimitError if a limit is reached."""
        if limit := self.limit_reached(states, transitions, depth, frontier):
            raise LimitError(limit)

    def afford(self, more: int) -> None:
        """Raise MemoryLimitError if `more` bytes would exceed the memory limit."""
        most = self._limits.max_memory
        if most is not None and used_memory() + more > most:
            raise MemoryLimitError(f"max_memory={most}")
