"""Run long state machine operations in slices, so that they do not block heartbeats and reads."""

import time
from asyncio import AbstractEventLoop, BaseEventLoop
from collections import deque
from collections.abc import Callable

from raftserver.common.time_slicing import Steps
from raftserver.node.limits import Timing


def running_clock(loop: AbstractEventLoop) -> Callable[[], float]:
    """Return a thread-safe clock that, unlike uvloop's clock, keeps advancing while the event loop is blocked."""
    return loop.time if isinstance(loop, BaseEventLoop) else time.monotonic


class WorkQueue:
    """Runs jobs in order, pausing long jobs so that they do not block the event loop.

    A short job finishes within the call to `run`. A longer job resumes after a pause, or when another thread has done
    its part. If a job raises an exception, the exception is passed to `fail` and all work stops.
    """

    def __init__(self, loop: AbstractEventLoop, timing: Timing, fail: Callable[[Exception], None]) -> None:
        self._loop = loop
        self._now = running_clock(loop)
        self._timing = timing
        self._fail = fail
        self._jobs: deque[Steps[None]] = deque()  # only the first one has begun
        self._is_paused = False  # new jobs wait for the end of a pause
        self._is_stopped = False

    def __len__(self) -> int:
        return len(self._jobs)

    def run(self, job: Steps[None]) -> None:
        self._jobs.append(job)
        if not self._is_paused:
            self._run_slice()

    def stop(self) -> None:
        self._is_stopped = True

    def _run_slice(self) -> None:
        self._is_paused = False
        end = self._now() + self._timing.work_slice
        try:
            while self._jobs and not self._is_stopped:
                for awaited in self._jobs[0]:
                    if awaited is not None and not awaited.done():
                        self._is_paused = True
                        awaited.add_done_callback(lambda _: self._loop.call_soon_threadsafe(self._run_slice))
                        return
                    if self._now() >= end:
                        self._is_paused = True
                        self._loop.call_later(self._timing.work_pause, self._run_slice)
                        return
                self._jobs.popleft()
        except Exception as error:  # the event loop would only log it
            self.stop()
            self._fail(error)
