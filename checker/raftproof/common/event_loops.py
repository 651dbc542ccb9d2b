"""Let a simulated event loop run although the caller is a coroutine, as in an async test or a notebook."""

import asyncio
import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def replacing_running_loop(loop: asyncio.AbstractEventLoop | None) -> Iterator[None]:
    """Make `loop`, or none, the running loop during a block, and set the caller's task aside.

    A thread has one current task for all its loops, and no other task can take a step until that one has left. The
    caller's loop must not adopt the asynchronous generators of the block either, or it would run their clean-up.
    """
    outer = asyncio._get_running_loop()
    task = asyncio.current_task(outer) if outer else None
    hooks = sys.get_asyncgen_hooks()
    if task:
        asyncio._leave_task(task.get_loop(), task)
    try:
        sys.set_asyncgen_hooks(None, None)
        asyncio._set_running_loop(loop)
        yield
    finally:
        asyncio._set_running_loop(outer)
        sys.set_asyncgen_hooks(*hooks)
        if task:
            asyncio._enter_task(task.get_loop(), task)
