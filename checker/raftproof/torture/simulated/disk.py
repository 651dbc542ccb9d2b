"""The disk of a simulated server, with its delays and faults."""

import asyncio
import errno
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable
from concurrent.futures import Executor, Future
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Any, TypeVar, cast

from raftimpl.net.threads import resolve
from raftimpl.node.storage.data_dir import DataDir
from raftproof.torture.simulated.file_system import Inode, MemoryFileSystem, error
from raftproof.torture.simulated.virtual_time import ProcessLoop

T = TypeVar("T")

MIN_SYNC_S = 0.0001
MAX_SYNC_S = 0.005
"""Shortest and longest duration of a sync, if the disk is not slow."""


@dataclass
class VirtualDisk:
    """A file system that outlives processes."""

    root: Inode = field(default_factory=lambda: Inode(is_directory=True))
    max_sync_s: float = MAX_SYNC_S
    is_full: bool = False
    before_next_sync: Callable[[], object] | None = None
    """Called once, when data is written but not durable yet."""
    after_log_sync: Callable[[], object] = lambda: None
    """Called whenever new records of the log are durable."""
    restore_s: float = 0.0
    """The time that the machine needs to load a snapshot of another server."""


class ProcessSystem(MemoryFileSystem):
    """The system calls of one process. They fail once it is killed."""

    def __init__(self, disk: VirtualDisk, process: ProcessLoop, random: Random) -> None:
        super().__init__(disk.root)
        self.random = random
        self.disk = disk
        self._process = process

    def threads(self, count: int, name: str) -> Executor:
        return VirtualThread(self._process, lambda: self.random.uniform(MIN_SYNC_S, self.disk.max_sync_s))

    def _call(self, name: str) -> AbstractContextManager[None]:  # type: ignore[override]
        if self._process.is_killed and name != "close":
            raise error(errno.EIO)
        if self.disk.is_full and name == "pwrite":
            raise error(errno.ENOSPC)
        return nullcontext()

    def _sync(self, name: str, inode: Inode) -> None:
        notify = self.disk.before_next_sync
        if notify and not self._process.is_killed:
            self.disk.before_next_sync = None
            notify()
        with self._call(name):
            inode.sync()


class SimulatedDataDir(DataDir):
    """Follows the `restore_s` and the `after_log_sync` of its virtual disk."""

    @property
    def _disk(self) -> VirtualDisk:
        return cast("ProcessSystem", self._files.system).disk

    async def sync(self) -> None:
        await super().sync()
        self._disk.after_log_sync()

    async def receive_snapshot(
        self, name: bytes, chunks: AsyncIterator[bytes], load: Callable[[Iterable[bytes]], T]
    ) -> T:
        async def then_wait() -> AsyncIterator[bytes]:
            async for chunk in chunks:
                yield chunk
            await asyncio.sleep(self._disk.restore_s)  # `load` itself takes no virtual time

        return await super().receive_snapshot(name, then_wait(), load)


class VirtualFuture(Future[Any]):
    """To wait for it takes no virtual time: its thread runs up to there."""

    def __init__(self, run_next: Callable[[], None]) -> None:
        super().__init__()
        self._run_next = run_next

    def result(self, timeout: float | None = None) -> Any:
        while not self.done():
            self._run_next()
        return super().result()


class VirtualThread(Executor):
    """Runs functions in order, each after a delay. The timing of a real thread would not repeat."""

    def __init__(self, process: ProcessLoop, delay_s: Callable[[], float]) -> None:
        self._process = process
        self._delay_s = delay_s
        self._waiting: deque[tuple[Future[Any], Callable[[], Any]]] = deque()

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        future = VirtualFuture(self._run_next)
        self._waiting.append((future, partial(fn, *args, **kwargs)))
        self._process.call_later(self._delay_s(), self._run_next)
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        while self._waiting:
            self._run_next()

    def _run_next(self) -> None:
        if self._waiting:
            future, work = self._waiting.popleft()
            resolve(future, work)
