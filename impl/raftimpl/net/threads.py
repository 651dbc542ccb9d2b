"""Threads of our own. The default executor of asyncio belongs to the program, which may keep all its threads busy."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from typing import Any, TypeVar

T = TypeVar("T")

THREAD_NAME = "raftimpl call"

MAX_THREADS = 64
"""For calls of `to_thread`. While a name server is down, lookups may be started faster than they end."""


def started_pool(count: int, name: str) -> Executor:
    """Return a pool whose threads all run already, because later the process may be unable to start any.

    Raises RuntimeError if it is unable now.
    """
    pool = ThreadPoolExecutor(count, name)
    all_started = threading.Event()
    try:
        for _ in range(count):
            pool.submit(all_started.wait)
    except RuntimeError:
        pool.shutdown(wait=False)
        raise
    finally:
        all_started.set()
    return pool


class ThreadPerCall(Executor):
    """Runs each call in a new thread; in the caller's thread if the process cannot start one."""

    def submit(self, function: Callable[..., T], /, *arguments: Any, **options: Any) -> Future[T]:
        if sum(thread.name == THREAD_NAME for thread in threading.enumerate()) >= MAX_THREADS:
            raise BlockingIOError(f"{MAX_THREADS} earlier lookups of host names or reads of snapshots have not ended")
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()

        def call() -> None:
            try:
                future.set_result(function(*arguments, **options))
            except Exception as error:
                future.set_exception(error)

        try:
            threading.Thread(target=call, name=THREAD_NAME, daemon=True).start()
        except RuntimeError:
            call()
        return future


async def to_thread(function: Callable[..., T], *arguments: object) -> T:
    """Like `asyncio.to_thread`, for rare calls, without the default executor. Raises OSError beyond MAX_THREADS."""
    return await asyncio.get_running_loop().run_in_executor(ThreadPerCall(), function, *arguments)
