"""Release a stopping node's port and files, even if its disk hangs."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

from raftserver.common.net.threads import to_thread
from raftserver.node.driver.driver import Driver
from raftserver.node.errors import DiskError, StopTimeoutError
from raftserver.node.storage.files import SystemCalls


async def shut_down(
    driver: Driver,
    tasks: Sequence[asyncio.Task[None]],
    close_port: Callable[[], Awaitable[None]],
    files: ExitStack,
    system: SystemCalls,
    data_dir: Path,
) -> None:
    """Finish the last iteration, and release the port and the files. The first of the `tasks` runs the driver."""
    driver_task = tasks[0]
    deadline = asyncio.get_running_loop().time() + driver.timing.request_timeout
    driver.stop()
    try:
        await asyncio.wait([driver_task], timeout=driver.timing.request_timeout)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(driver_task, close_port(), return_exceptions=True)
        closed = close_in_thread(files, system)
    await wait_closed(closed, driver, data_dir, deadline)


def close_in_thread(files: ExitStack, system: SystemCalls) -> asyncio.Future[None]:
    """Close a node's files without blocking the event loop, because closing waits for all their pending calls."""
    try:
        thread = system.threads(1, "close")
    except DiskError:  # the process cannot start another thread
        return asyncio.ensure_future(to_thread(files.close))
    closed = thread.submit(files.close)
    thread.shutdown(wait=False)
    return asyncio.wrap_future(closed)


async def wait_closed(closed: asyncio.Future[None], driver: Driver, data_dir: Path, deadline: float) -> None:
    """Wait for the files to close. At the deadline, in the event loop's time, fail the node with StopTimeoutError.

    The `close` of a `DiskMachine` has no deadline, because it may have much to flush, and an exit would cut it off.
    """
    timing = driver.timing
    on_disk = driver.replica.on_disk
    timeout_s = max(deadline - asyncio.get_running_loop().time(), timing.heartbeat_interval)
    is_machine_closing = False
    while not (await asyncio.wait([closed], timeout=timeout_s))[0]:
        was_machine_closing = is_machine_closing
        is_machine_closing = on_disk is not None and on_disk.thread.is_closing
        if not (was_machine_closing or is_machine_closing):
            silence = f"its disk or its state machine has not responded for {timing.request_timeout:g} s"
            lock = f"{data_dir} stays locked until it responds, or until this process exits"
            driver.fail(StopTimeoutError(f"the node has stopped, but {silence}: {lock}"))
            return
        timeout_s = timing.request_timeout
    closed.result()
