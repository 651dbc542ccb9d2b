"""Simulated threads, which interleave in a reproducible order.

Each thread is a greenlet, so it can wait in the middle of a job, such as within an fsync, while the event loop and the
other threads of its process continue.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, Future
from contextvars import copy_context
from functools import partial
from threading import Event
from typing import Any

from greenlet import getcurrent, greenlet

from raftserver.common.net.threads import resolve

MAX_SKIPPED_SLEEPS = 100_000
"""How many thread wake-ups a blocked event loop waits for before the simulation reports a deadlock."""


class DeadlockError(Exception):
    """All tasks or threads wait, and no event can wake them."""


class VirtualThread(greenlet):
    """A thread of a simulated process. Any other greenlet is the event loop."""


def is_in_thread() -> bool:
    return isinstance(getcurrent(), VirtualThread)


class ThreadScheduler:
    """Runs the threads of one process from its event loop, so they also stand still while the process is paused.

    Virtual time cannot pass while the event loop itself blocks. The threads then run without their delays.

    Attributes:
        is_loop_blocked: Whether the event loop is waiting for a thread.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.is_loop_blocked = False
        self._loop = loop
        self._sleeping: dict[greenlet, asyncio.Handle] = {}
        self._blocked: dict[greenlet, Callable[[], bool]] = {}

    def start(self, work: Callable[[], None], delay_s: float) -> None:
        thread = VirtualThread(work)
        thread.gr_context = copy_context()  # it contains the server's name for the log
        self._sleeping[thread] = self._loop.call_later(delay_s, self._resume, thread)

    def sleep(self, seconds: float) -> None:
        """Suspend the calling thread for some time. In the event loop, return at once."""
        if is_in_thread():
            self._sleeping[getcurrent()] = self._loop.call_later(seconds, self._resume, getcurrent())
            self._suspend()

    def wait_until(self, condition: Callable[[], bool]) -> None:
        """Block the calling thread or the event loop until a thread fulfils a condition. Raises DeadlockError."""
        if is_in_thread():
            while not condition():
                self._blocked[getcurrent()] = condition
                self._suspend()
            return
        self._wake_blocked()
        self.is_loop_blocked = True
        try:
            for _ in range(MAX_SKIPPED_SLEEPS):
                if condition():
                    return
                if self._sleeping:
                    self._resume(next(iter(self._sleeping)))
        finally:
            self.is_loop_blocked = False
        raise DeadlockError("the event loop waits for a thread that never finishes")

    def _suspend(self) -> None:
        event_loop = getcurrent().parent
        assert event_loop is not None
        event_loop.switch()

    def _resume(self, thread: greenlet) -> None:
        self._sleeping.pop(thread).cancel()
        running = asyncio._get_running_loop()
        asyncio._set_running_loop(None)  # a real thread has no event loop, and the node relies on that
        try:
            thread.parent = getcurrent()
            thread.switch()
        finally:
            asyncio._set_running_loop(running)
        self._wake_blocked()

    def _wake_blocked(self) -> None:
        for thread, condition in list(self._blocked.items()):
            if condition():
                del self._blocked[thread]
                self._sleeping[thread] = self._loop.call_soon(self._resume, thread)


class VirtualLock:
    """A `threading.Lock` for simulated threads."""

    def __init__(self, scheduler: ThreadScheduler) -> None:
        self._scheduler = scheduler
        self._is_held = False

    def __enter__(self) -> None:
        self._scheduler.wait_until(lambda: not self._is_held)
        self._is_held = True

    def __exit__(self, *_: object) -> None:
        self._is_held = False


class VirtualEvent(Event):
    """A `threading.Event` for simulated threads. A wait needs a timeout, and always uses all of it."""

    def __init__(self, scheduler: ThreadScheduler) -> None:
        super().__init__()
        self._scheduler = scheduler

    def wait(self, timeout: float | None = None) -> bool:
        assert timeout is not None
        self._scheduler.sleep(timeout)
        return self.is_set()


class VirtualFuture(Future[Any]):
    """The result of a job, for which other simulated threads can wait."""

    def __init__(self, scheduler: ThreadScheduler) -> None:
        super().__init__()
        self._scheduler = scheduler

    def result(self, timeout: float | None = None) -> Any:
        if not self.done():
            self._scheduler.wait_until(self.done)
        return super().result()


class VirtualPool(Executor):
    """Runs jobs in up to `size` threads. The jobs begin in order, each after a delay."""

    def __init__(self, scheduler: ThreadScheduler, size: int, delay_s: Callable[[], float]) -> None:
        self._scheduler = scheduler
        self._size = size
        self._delay_s = delay_s
        self._jobs: deque[Callable[[], None]] = deque()
        self._busy_threads = 0
        self._is_shut_down = False

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        if self._is_shut_down:
            raise RuntimeError("the thread pool has been shut down")
        future = VirtualFuture(self._scheduler)
        self._jobs.append(partial(resolve, future, partial(fn, *args, **kwargs)))
        if self._busy_threads < self._size:
            self._busy_threads += 1
            self._scheduler.start(self._serve, self._delay_s())
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        self._is_shut_down = True
        if wait:
            self._scheduler.wait_until(lambda: not self._busy_threads)

    def _serve(self) -> None:
        while self._jobs:
            self._jobs.popleft()()
            if self._jobs:
                self._scheduler.sleep(self._delay_s())
        self._busy_threads -= 1
