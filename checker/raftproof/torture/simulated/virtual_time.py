"""Virtual time for ordinary asyncio code without threads and sockets, and machines with faulty clocks and pauses.

When all tasks wait, the clock jumps to the next timer. Everything runs in a repeatable order.
"""

import asyncio
import selectors
from collections import deque
from collections.abc import Coroutine
from contextvars import Context
from typing import Any, TypeVar

T = TypeVar("T")


class DeadlockError(Exception):
    """All tasks wait, and no event can wake them."""


class _VirtualSelector(selectors.SelectSelector):
    """Advances the virtual time instead of waiting for sockets; there are none."""

    def __init__(self, end: float) -> None:
        super().__init__()
        self.now = 0.0
        self._end = end

    def select(self, timeout: float | None = None) -> list[Any]:
        if timeout is None:
            raise DeadlockError("all tasks wait, and no timer is set")
        self.now += max(timeout, 0.0)
        if self.now > self._end:
            raise DeadlockError(f"the run has not ended after {self._end:,.0f} seconds of virtual time")
        return []


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock starts at 0 and stops with an error at `end`."""

    def __init__(self, end: float = 100_000) -> None:
        self._virtual = _VirtualSelector(end)
        super().__init__(self._virtual)

    def time(self) -> float:
        return self._virtual.now


def run(main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine, and all tasks that it starts, in virtual time."""
    with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
        return runner.run(main)


class HostClock:
    """The clock of a machine. It runs at `rate` times the real speed and can be set forward."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.true_loop = loop
        self.rate = 1.0
        self._since = loop.time()
        """The true time of the last change of rate."""
        self._shown = self._since
        """The time that the clock showed then, plus all jumps since."""

    def time(self) -> float:
        return self._shown + (self.true_loop.time() - self._since) * self.rate

    def set_rate(self, rate: float) -> None:
        """Change the speed of the clock from now on."""
        self._shown = self.time()
        self._since = self.true_loop.time()
        self.rate = rate

    def jump(self, seconds: float) -> None:
        """Set the clock forward, as after a suspend; timers that are already set keep their time."""
        self._shown += seconds


class ProcessLoop(asyncio.BaseEventLoop):
    """The event loop of one process on a host, which can be paused and killed.

    The true loop runs its callbacks, with this loop as the running one. So all code of the process, unchanged, has the
    host's clock, and belongs to the process.
    """

    def __init__(self, clock: HostClock) -> None:
        super().__init__()
        self.clock = clock
        self.is_killed = False
        self._is_paused = False
        self._is_scheduled = False  # the true loop has at most one call of `_run_callbacks`
        self._callbacks: deque[asyncio.Handle] = deque()  # during a pause, they pile up here
        self._tasks: dict[asyncio.Task[Any], None] = {}  # ordered, so that runs repeat

    def __del__(self) -> None:
        """Do not warn of an open loop: this one has no resources."""

    def pause(self) -> None:
        self._is_paused = not self.is_killed

    def resume(self) -> None:
        self._is_paused = False
        self._schedule()

    def kill(self) -> None:
        """Cancel all tasks. They still unwind, so the caller must take away the process's files and connections."""
        self.is_killed = True
        for task in self._tasks:
            task.cancel()
        self.resume()

    async def call(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in this process, for a task of the true loop. Raises ConnectionResetError if it is killed."""
        task: asyncio.Task[T] = self.create_task(work)
        ended = asyncio.Event()
        task.add_done_callback(lambda _: ended.set())
        try:
            await ended.wait()
        finally:
            task.cancel()
        if self.is_killed:
            raise ConnectionResetError("the connection ended")
        return task.result()

    # The methods of an event loop

    def time(self) -> float:
        return self.clock.time()

    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        task = super().create_task(coro, **options)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def call_soon(self, callback: Any, *args: Any, context: Context | None = None) -> asyncio.Handle:  # type: ignore[override]
        handle = asyncio.Handle(callback, args, self, context)
        self._add(handle)
        return handle

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_at(self, when: float, callback: Any, *args: Any, context: Context | None = None) -> asyncio.TimerHandle:  # type: ignore[override]
        handle = asyncio.TimerHandle(when, callback, args, self, context)
        self.clock.true_loop.call_later((when - self.time()) / self.clock.rate, self._add, handle)
        return handle

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        async def without_thread() -> Any:
            return func(*args)

        return self.create_task(without_thread())

    def _add(self, handle: asyncio.Handle) -> None:
        if not handle.cancelled():
            self._callbacks.append(handle)
            self._schedule()

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self.clock.true_loop.call_soon(self._run_callbacks)

    def _run_callbacks(self) -> None:
        asyncio._set_running_loop(self)
        try:
            while self._callbacks and not self._is_paused:
                handle = self._callbacks.popleft()
                if not handle.cancelled():
                    handle._run()
        finally:
            self._is_scheduled = False
            asyncio._set_running_loop(self.clock.true_loop)
