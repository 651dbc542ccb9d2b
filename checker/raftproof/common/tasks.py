"""The interface for running independent tasks. A task is retried if its worker is lost.

`Tasks` runs them in this process, `worker_pool` in child processes, and `ray_tasks` on a cluster. Code with independent
tasks takes a `Tasks`, so it needs no separate single-process path. The code inside a worker is in `worker_process`.

Functions, arguments and results are pickled, so tasks get bounds and names, not systems. Each task carries a hash of
the caller's code, and a worker with different code refuses the task, because its result would be about another program.
"""

import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from itertools import islice
from typing import Any

from raftproof.common.capacity import workers_within
from raftproof.common.interrupts import raise_if_interrupted
from raftproof.common.worker_process import (
    TaskOutcome,
)

MAX_RETRIES = 3
"""How many times a task is retried after its worker has died."""

TASKS_AHEAD = 32
"""How many tasks per worker are submitted ahead of the result that the caller is waiting for."""

POLL_SECONDS = 1
"""The longest single wait for a result. Windows delivers Ctrl-C only between waits, and a Ray cluster may grow."""


class WorkerLostError(ChildProcessError):
    """The worker of a task died in every attempt."""


def until_interrupted[T](items: Iterable[T]) -> Iterator[T]:
    """Yield the items, but raise KeyboardInterrupt instead if an earlier task or the caller has caught Ctrl-C."""
    for item in items:
        raise_if_interrupted()
        yield item


class Tasks:
    """Runs tasks one after another in this process. In subclasses, `width` tasks run at a time."""

    shares_memory = True
    """Whether all tasks run on this machine."""

    @property
    def width(self) -> int:
        return 1

    def share_memory(self, memory: int | None, count: int) -> tuple[int, int | None]:
        """Return how many of `count` tasks may run at a time within `memory` bytes, and the memory limit of each.

        On other machines, each task gets the whole limit. None means no limit.
        """
        if not self.shares_memory:
            return count, memory
        width = workers_within(memory, min(self.width, count))
        return width, memory and memory // width

    def map[T, R](self, function: Callable[[T], R], items: Iterable[T], in_new_process: bool = False) -> Iterator[R]:
        """Yield the results in order. There may be endless items. Raises WorkerLostError or WorkerStartError.

        With `in_new_process`, each task gets a process in which no other task has run.
        """
        return map(function, until_interrupted(items))

    def completed[T, R](
        self,
        function: Callable[[T], R],
        items: Iterable[T],
        max_width: int = sys.maxsize,
        in_new_process: bool = True,
        while_waiting: Callable[[], None] | None = None,
    ) -> Iterator[tuple[T, R | None]]:
        """Run at most `max_width` tasks at a time; yield results as they come, None for a lost worker.

        After the last result, workers that may be reused stay for the next call. `while_waiting` is called after each
        second in which other processes have delivered no result. Raises WorkerStartError.
        """
        return ((item, function(item)) for item in until_interrupted(items))


class RemoteTasks(Tasks):
    """Tasks in other processes. They are cancelled when the iterator of their results is closed."""

    def _submit[T, R](self, function: Callable[[T], R], item: T, in_new_process: bool) -> Future[TaskOutcome]:
        raise NotImplementedError

    def close(self) -> None:
        """Cancel all tasks. New ones may be submitted afterwards."""
        raise NotImplementedError

    def map[T, R](self, function: Callable[[T], R], items: Iterable[T], in_new_process: bool = False) -> Iterator[R]:
        futures = (self._submit(function, item, in_new_process) for item in until_interrupted(items))
        try:
            waiting = deque(islice(futures, TASKS_AHEAD * self.width))
            while waiting:
                yield self._result_of(waiting.popleft())
                waiting.extend(islice(futures, max(0, TASKS_AHEAD * self.width - len(waiting))))
        finally:
            self.close()

    def completed[T, R](
        self,
        function: Callable[[T], R],
        items: Iterable[T],
        max_width: int = sys.maxsize,
        in_new_process: bool = True,
        while_waiting: Callable[[], None] | None = None,
    ) -> Iterator[tuple[T, R | None]]:
        futures = ((self._submit(function, item, in_new_process), item) for item in until_interrupted(items))
        running: dict[Future[TaskOutcome], T] = {}
        try:
            while True:
                free_workers = min(max_width, self.width) - len(running)
                running.update(islice(futures, max(0, free_workers)))
                if not running:
                    return
                if done := wait(running, POLL_SECONDS, FIRST_COMPLETED).done:
                    future = next(future for future in running if future in done)
                    try:
                        result = self._result_of(future)
                    except WorkerLostError:
                        result = None
                    yield running.pop(future), result
                elif while_waiting:
                    while_waiting()
        except BaseException:
            self.close()
            raise

    def _result_of(self, future: Future[TaskOutcome]) -> Any:
        """Wait for a task; return its result or raise its exception. Raises WorkerLostError or WorkerStartError."""
        while not future.done():
            wait([future], POLL_SECONDS)
        result, error = future.result()
        if error:
            raise error
        return result
