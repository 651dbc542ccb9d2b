"""A simulated asyncio event loop, on which time passes only on request."""

import asyncio
import random
import sys
from collections import deque
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from contextvars import Context
from heapq import heappop, heappush
from typing import Any, NamedTuple, NoReturn
from weakref import WeakKeyDictionary, ref

from raftproof.common.event_loops import replacing_running_loop
from raftproof.kit.python.failures import is_interruption, misuse, user_line
from raftproof.kit.python.unread_exceptions import ErrorContext, UnreadExceptions

MAX_CALLBACKS = 100_000

BRIEF_PAUSE_S = 0.01
"""The total time of short sleeps, such as a simulated disk delay, that are skipped so that they do not end a step."""

ROUND_TRIP_S = 0.001
"""The least time between a message to a peer and the next one from it. A clock that counts milliseconds must see it."""

MAX_WAITING_S = 0.005
"""How long a clock that round trips have advanced may wait for the timers. A longer wait would extend a lease."""

ROUNDING_S = 1e-9

EPOCH_S = 1_700_000_000
"""The Unix time at which simulated clocks start. It is not 0, because libraries use 0 for "long ago"."""

UNWINDING_PASSES = 10
"""How often a stopped server's tasks are cancelled at most, because a cancelled task's clean-up may wait again."""


class Timer(NamedTuple):
    """A scheduled callback. Timers are numbered in the order in which they are set."""

    deadline: float
    number: int
    handle: asyncio.TimerHandle
    delay: float
    place: str

    def __str__(self) -> str:
        return f"{round(self.delay * 1000)} ms at {self.place}"


def refuse_leak(action: str, expected: str) -> NoReturn:
    """End the run with a UsageError, because the user's current line would escape from the simulation."""
    raise misuse(f"{user_line(sys._getframe())} {action}, which is not simulated: expected {expected}")


def refuse_socket(*_: Any, **__: Any) -> NoReturn:
    refuse_leak("uses a socket", "the adapter to replace the transport, with self.call or host.send")


def refuse_process(*_: Any, **__: Any) -> NoReturn:
    refuse_leak("starts a process", "the adapter to do that work in the server itself")


class SteppedLoop(asyncio.BaseEventLoop):
    """The event loop of one server, from its start to its crash.

    Attributes:
        now: The time in seconds by which timers are due.
        entropy: Takes the place of the operating system's random numbers.
        callbacks: How many inputs, timers and callbacks have run in all.
        callbacks_in_a_row: How many callbacks have run since the last input or timer.
    """

    _ready: deque[asyncio.Handle]

    def __init__(self, entropy: random.Random) -> None:
        super().__init__()
        self.now = 0.0
        self.entropy = entropy
        self._earliest = 0.0
        """The least time that the library may read, after the round trips and the timers so far."""
        self._lead = 0.0
        """How far the library's clock stays ahead of `now`."""
        self._blocked_s = 0.0
        self.callbacks = 0
        self.callbacks_in_a_row = 0
        self._timers_set = 0
        self._errors: list[BaseException] = []
        self._timers: list[Timer] = []  # a heap
        self._new_timers: list[Timer] = []
        self._tasks: dict[asyncio.Task[Any], None] = {}  # ordered, and safe from the garbage collector
        self._creators = WeakKeyDictionary[asyncio.Task[Any], ref[asyncio.Task[Any]]]()
        self._unread = UnreadExceptions()

    def __del__(self) -> None:
        """Do not warn of an open loop: this one has no resources."""

    def after_crash(self) -> SteppedLoop:
        """Return a loop without tasks and timers, whose clock and random numbers continue those of this loop."""
        loop = SteppedLoop(self.entropy)
        loop.now, loop._earliest, loop._lead = self.now, self._earliest, self._lead
        return loop

    def finish_round_trip(self, sent_at: float) -> None:
        """Let the clock that the library reads run ahead of `now`, if no time has passed since a message was sent.

        No timer comes closer, because the timers of a busy server would otherwise run faster than the others.
        """
        self._show_at_least(sent_at + ROUND_TRIP_S)

    def _show_at_least(self, time: float) -> None:
        self._earliest = max(self._earliest, time)
        self._lead = max(self._lead, time - self.now - MAX_WAITING_S)

    def block(self, seconds: float) -> None:
        """Stand in for `time.sleep`, which would stop the whole loop. Only brief pauses are skipped."""
        if seconds < 0:
            raise ValueError("sleep length must be non-negative")
        self._blocked_s += seconds
        if self._blocked_s > BRIEF_PAUSE_S + ROUNDING_S:
            refuse_leak("blocks the event loop with time.sleep", "asyncio.sleep, or a ThreadedServer")

    @contextmanager
    def running(self) -> Iterator[None]:
        """Execute a block with this loop as the running one, and then all the callbacks that it has made ready."""
        import time_machine  # an adapter without an event loop needs only msgspec

        self.callbacks_in_a_row = 0
        self._blocked_s = 0.0
        try:
            # For the other clocks, see `loop_patches`.
            with replacing_running_loop(self), time_machine.travel(EPOCH_S + self.time(), tick=False):
                yield
                self._run_ready()
        finally:
            self.callbacks += 1 + self.callbacks_in_a_row

    def _run_ready(self) -> None:
        for _ in range(MAX_CALLBACKS):
            if not self._ready:
                break
            self.callbacks_in_a_row += 1
            if not (handle := self._ready.popleft()).cancelled():
                handle._run()
            # Since Python 3.12, the traceback of a failed task keeps this frame. Through the last callback, a forgotten
            # `gather` would then be in a reference cycle, and its exception would never be reported.
            del handle
        else:
            self._ready.clear()
            raise misuse("a task is in a loop in which no time passes: expected it to await a timer or a message")

    def take_errors(self, server: object, fatal: tuple[type[BaseException], ...] = ()) -> list[BaseException]:
        """Return the library's unhandled exceptions since the last call.

        These are the exceptions that asyncio would have logged, plus any unretrieved exception of a type in `fatal`.
        """
        self._errors += self._unread.take_instances(fatal)
        for context in self._unread.take_lost(server):
            with self.running():
                super().call_exception_handler(context)  # the library may have set its own handler
        errors, self._errors = self._errors, []
        return errors

    def start_input(self, work: Coroutine[Any, Any, Any]) -> None:
        """Start a coroutine of the adapter as a task.

        Its exception goes to the kit, bypassing the library's handler.
        """
        self.create_task(work).add_done_callback(self._end_input)

    def _end_input(self, task: asyncio.Task[Any]) -> None:
        if not task.cancelled() and (error := task.exception()):
            self._errors.append(error)

    def report(self, error: BaseException) -> None:
        self._errors.append(error)

    def current_task_and_creators(self) -> Iterator[asyncio.Task[Any]]:
        """Yield the running task, the task that has created it, and so on, as far as they have not ended."""
        task = asyncio.current_task(self)
        while task and not task.done():
            yield task
            task = self._creators[task]() if task in self._creators else None

    def forget_ready(self) -> None:
        self._ready.clear()

    def set_timer(
        self, when: float, callback: Any, place: str, args: Any = (), context: Context | None = None
    ) -> asyncio.TimerHandle:
        """Schedule a callback for a `time()`. Reports name the timer by the `place` in the library that has set it."""
        handle = asyncio.TimerHandle(when, callback, args, self, context)
        # Rounding keeps the order of simultaneous timers independent of round trips. And like a real timer, this one
        # takes some time, or a loop that sleeps for the rounding error would never end.
        delay = max(round(when - self.time(), 12), 1e-6)
        timer = Timer(self.now + delay, self._timers_set, handle, delay, place)
        self._timers_set += 1
        heappush(self._timers, timer)
        self._new_timers.append(timer)
        return handle

    def last_deadline(self, until: float) -> float:
        """Return the deadline of the last timer that is due by `until`, or the current time if that is later."""
        due = (timer for timer in self._timers if timer.deadline <= until + ROUNDING_S)
        return max([self.now, *(timer.deadline for timer in due if not timer.handle.cancelled())])

    def waits_only_for_timer(self, min_delay: float) -> bool:
        """Return whether exactly one timer is set, and it has at least this delay. Each open call has a timer, too."""
        delays = [timer.delay for timer in self._timers if not timer.handle.cancelled()]
        return len(delays) == 1 and delays[0] >= min_delay

    def fire_next(self, until: float) -> Timer | None:
        """Advance to the next timer and run it, unless it is due after `until`.

        If no timer is due, the clock advances to `until`.
        """
        while self._timers and self._timers[0].handle.cancelled():
            heappop(self._timers)
        if not self._timers or self._timers[0].deadline > until + ROUNDING_S:
            self.now = max(self.now, until)
            return None
        timer = heappop(self._timers)
        self.now = max(self.now, timer.deadline)
        self._show_at_least(timer.handle.when())
        self.begin_step()
        self._fire(timer)
        return timer

    def _fire(self, timer: Timer) -> None:
        with self.running():
            timer.handle._run()
            timer.handle.cancel()  # a timer that ends early is still in the heap

    def begin_step(self) -> None:
        """Start a new step, so that `skip_brief_pauses` ignores the timers that were set before."""
        self._new_timers.clear()

    def skip_brief_pauses(self) -> None:
        """End the very short sleeps that began in this step, so that the work after them belongs to the same step.

        The clock does not advance, because a busy server's clock would otherwise run faster than the others.
        """
        due: list[tuple[float, Timer]] = []
        skipped = 0.0
        for _ in range(MAX_CALLBACKS):
            for timer in self._new_timers:
                if skipped + timer.delay <= BRIEF_PAUSE_S + ROUNDING_S:
                    heappush(due, (skipped + timer.delay, timer))
            self._new_timers.clear()
            if not due:
                return
            skipped, timer = heappop(due)
            if not timer.handle.cancelled():
                self._fire(timer)

    def unwind(self) -> None:
        """End all tasks. Otherwise the garbage collector would run their clean-up during a later run."""
        for _ in range(UNWINDING_PASSES):
            if self._tasks:
                with self.running():
                    for task in list(self._tasks):
                        task.cancel()

    # The methods of an event loop

    def time(self) -> float:
        return max(self.now + self._lead, self._earliest)

    def is_running(self) -> bool:
        return asyncio._get_running_loop() is self

    def call_at(self, when: float, callback: Any, *args: Any, context: Context | None = None) -> asyncio.TimerHandle:  # type: ignore[override]
        return self.set_timer(when, callback, user_line(sys._getframe(1)), args, context)

    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        task = super().create_task(coro, **options)
        self._tasks[task] = None
        if creator := asyncio.current_task(self):
            self._creators[task] = ref(creator)
        task.add_done_callback(self._note_end)
        return task

    def _note_end(self, task: asyncio.Task[Any]) -> None:
        del self._tasks[task]
        if is_interruption(task._exception):  # the library may never read it, and would then seem to stall
            raise task._exception
        self._unread.watch(task)

    def create_future(self) -> asyncio.Future[Any]:
        future = super().create_future()
        future.add_done_callback(self._unread.watch)
        return future

    def call_exception_handler(self, context: ErrorContext) -> None:
        if "handle" in context and is_interruption(error := context.get("exception")):
            raise error
        if "future" in context and context.get("message", "").endswith("never retrieved"):
            self._unread.note_destruction(context)
        elif "exception" in context:
            super().call_exception_handler(context)

    def default_exception_handler(self, context: ErrorContext) -> None:
        if context.get("exception") is not None:
            self._errors.append(context["exception"])

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        async def run() -> Any:
            return func(*args)

        return self.create_task(run())

    def add_signal_handler(self, sig: int, callback: Any, *args: Any) -> None:  # type: ignore[override]
        """Do nothing: a simulated server gets no signals."""

    def _write_to_self(self) -> None:
        """Do nothing: this loop never sleeps, so `call_soon_threadsafe` need not wake it."""

    create_server = create_connection = create_datagram_endpoint = getaddrinfo = refuse_socket
    create_unix_server = create_unix_connection = connect_accepted_socket = refuse_socket
    add_reader = add_writer = refuse_socket  # type: ignore[assignment]
    sock_connect = sock_accept = sock_sendall = sock_sendto = sock_recv = sock_recvfrom = refuse_socket
    subprocess_exec = subprocess_shell = refuse_process
