"""Virtual time for ordinary asyncio code without threads and sockets, and machines with faulty clocks and pauses.

When all tasks wait, the clock jumps to the next timer. Everything runs in a reproducible order.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from contextvars import Context
from functools import partial
from heapq import heappop, heappush
from itertools import count
from math import inf
from typing import Any, cast

from raftproof.server_support.user_tests import replacing_running_loop
from raftserver.torture.simulated.threads import DeadlockError, ThreadScheduler, VirtualPool

MAX_VIRTUAL_S = 100_000

UNWINDING_ITERATIONS = 30
"""How many loop iterations cancelled tasks get for their clean-up, which may wait again or start another process."""

THREAD_START_S = 0.0002


class OutOfStepsError(Exception):
    """A simulation has used up its steps, for example because a task spins without letting time pass."""


class VirtualTimeLoop(asyncio.BaseEventLoop):
    """An event loop whose clock starts at 0.

    Attributes:
        steps: The callbacks that this loop and its processes have run. Beyond `max_steps`, it raises OutOfStepsError.
        processes: All processes that have run on this loop.
    """

    _ready: deque[asyncio.Handle]

    def __init__(self, max_steps: float = inf) -> None:
        super().__init__()
        self.steps = 0
        self.max_steps = max_steps
        self.processes: list[ProcessLoop] = []
        self._now = 0.0
        self._timers: list[tuple[float, int, Callable[[Any], object], object]] = []  # a heap
        self._timer_numbers = count()

    def time(self) -> float:
        return self._now

    def call_at(self, when: float, callback: Any, *args: Any, context: Context | None = None) -> asyncio.TimerHandle:  # type: ignore[override]
        handle = asyncio.TimerHandle(when, callback, args, self, context)
        self.schedule(when, self._ready.append, handle)
        return handle

    def schedule[T](self, when: float, callback: Callable[[T], object], argument: T) -> None:
        """Like `call_at`, but cheaper, because the call has no context and cannot be cancelled."""
        heappush(self._timers, (when, next(self._timer_numbers), callback, argument))

    def _run_once(self) -> None:
        if self.steps > self.max_steps:
            error = OutOfStepsError(f"the run has not ended after {self.max_steps:,} steps, at {self._now:.2f} s")
            self.max_steps *= 2  # the cancelled tasks need some more to clean up
            raise error
        ready = self._ready
        timers = self._timers
        while not ready or (timers and timers[0][0] <= self._now):
            if not timers:
                raise DeadlockError("all tasks wait, and no timer is set")
            when, _, callback, argument = heappop(timers)
            if when > MAX_VIRTUAL_S:
                raise DeadlockError(f"the run has not ended after {MAX_VIRTUAL_S:,} seconds of virtual time")
            self._now = max(self._now, when)
            callback(argument)
        self.steps += len(ready)
        for _ in range(len(ready)):
            handle = ready.popleft()
            if not handle.cancelled():
                handle._run()

    def _write_to_self(self) -> None:
        """Do nothing: this loop never sleeps, so `call_soon_threadsafe` need not wake it."""


def run[T](main: Coroutine[Any, Any, T], max_steps: float = inf) -> T:
    """Run a coroutine, and all tasks that it starts, in virtual time. Raises OutOfStepsError and DeadlockError."""
    with replacing_running_loop(None), asyncio.Runner(loop_factory=partial(VirtualTimeLoop, max_steps)) as runner:
        try:
            return runner.run(main)
        except OutOfStepsError, KeyboardInterrupt:
            runner.run(unwind_all())
            raise


async def unwind_all() -> None:
    """End all processes and tasks. Otherwise the garbage collector would run their clean-up within a later run."""
    loop = cast("VirtualTimeLoop", asyncio.get_running_loop())
    for _ in range(UNWINDING_ITERATIONS):
        for process in loop.processes:
            process.kill()
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        await asyncio.sleep(0.1)


class HostClock:
    """The clock of a machine. It runs at `rate` times the real speed and can be set forward."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.true_loop = cast("VirtualTimeLoop", loop)
        self.rate = 1.0
        self._since = loop.time()
        """The simulation's true time when this clock's rate last changed."""
        self._shown = self._since
        """This clock's reading when its rate last changed, plus all jumps since then."""

    def time(self) -> float:
        return self._shown + (self.true_loop.time() - self._since) * self.rate

    def set_rate(self, rate: float) -> None:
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
        clock.true_loop.processes.append(self)
        self.threads = ThreadScheduler(self)
        self.calls: set[asyncio.Task[Any]] = set()
        """The coroutines of `call` that have not returned yet."""
        self.is_killed = False
        self._pauses = 0  # faults overlap, and the end of a short pause must not end a long one
        self._is_scheduled = False  # the true loop has at most one call of `_run_callbacks`
        self._turn = asyncio.Handle(self._run_callbacks, (), clock.true_loop, Context())
        self._callbacks: deque[asyncio.Handle] = deque()  # during a pause, they pile up here
        self._tasks: dict[asyncio.Task[Any], None] = {}  # ordered, so that runs repeat

    def __del__(self) -> None:
        """Do not warn of an open loop: this one has no resources."""

    def pause(self) -> None:
        if not self.is_killed:
            self._pauses += 1

    def resume(self) -> None:
        self._pauses = max(0, self._pauses - 1)
        self._schedule()

    def kill(self) -> None:
        """Cancel all tasks. They still unwind, so the caller must take away the process's files and connections."""
        self.is_killed = True
        for task in self._tasks:
            task.cancel()
        self._pauses = 0
        self._schedule()

    async def call[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in this process, for a task of the true loop. Raises ConnectionResetError if it is killed."""
        task: asyncio.Task[T] = self.create_task(work)
        self.calls.add(task)
        task.add_done_callback(self.calls.remove)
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
        clock = self.clock
        clock.true_loop.schedule(clock.true_loop.time() + (when - clock.time()) / clock.rate, self._add, handle)
        return handle

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        return asyncio.wrap_future(VirtualPool(self.threads, 1, lambda: THREAD_START_S).submit(func, *args), loop=self)

    def _add(self, handle: asyncio.Handle) -> None:
        if not handle.cancelled():
            self._callbacks.append(handle)
            self._schedule()

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self.clock.true_loop._ready.append(self._turn)

    def _run_callbacks(self) -> None:
        true_loop = self.clock.true_loop
        asyncio._set_running_loop(self)
        try:
            while self._callbacks and not self._pauses and true_loop.steps <= true_loop.max_steps:
                true_loop.steps += 1
                handle = self._callbacks.popleft()
                if not handle.cancelled():
                    handle._run()
        finally:
            self._is_scheduled = False
            asyncio._set_running_loop(true_loop)
