"""The disk of a simulated server, with its delays and faults."""

import errno
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, Future
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Any

from raftproof.torture.simulated.file_system import Inode, MemoryFileSystem, error
from raftproof.torture.simulated.virtual_time import ProcessLoop

MIN_SYNC_S = 0.0001
MAX_SYNC_S = 0.005
"""Shortest and longest duration of a sync, if the disk is not slow."""


@dataclass
class VirtualDisk:
    """A file system that outlives processes."""

    root: Inode = field(default_factory=lambda: Inode(is_folder=True))
    max_sync_s: float = MAX_SYNC_S
    is_full: bool = False
    before_next_sync: Callable[[], object] | None = None
    """Called once, when data is written but not durable yet."""


class ProcessSystem(MemoryFileSystem):
    """The system calls of one process. They fail once it is killed."""

    def __init__(self, disk: VirtualDisk, process: ProcessLoop, random: Random) -> None:
        super().__init__(disk.root)
        self.random = random
        self._disk = disk
        self._process = process

    def threads(self, count: int, name: str) -> Executor:
        return VirtualThread(self._process, lambda: self.random.uniform(MIN_SYNC_S, self._disk.max_sync_s))

    def _call(self, name: str) -> AbstractContextManager[None]:  # type: ignore[override]
        if self._process.is_killed and name != "close":
            raise error(errno.EIO)
        if self._disk.is_full and name == "pwrite":
            raise error(errno.ENOSPC)
        return nullcontext()

    def _sync(self, name: str, inode: Inode) -> None:
        notify = self._disk.before_next_sync
        if notify and not self._process.is_killed:
            self._disk.before_next_sync = None
            notify()
        with self._call(name):
            inode.sync()


class VirtualThread(Executor):
    """Runs functions in order, each after a delay. The timing of a real thread would not repeat."""

    def __init__(self, process: ProcessLoop, delay_s: Callable[[], float]) -> None:
        self._process = process
        self._delay_s = delay_s
        self._waiting: deque[tuple[Future[Any], Callable[[], Any]]] = deque()

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        future: Future[Any] = Future()
        self._waiting.append((future, partial(fn, *args, **kwargs)))
        self._process.call_later(self._delay_s(), self._run_next)
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        while self._waiting:
            self._run_next()

    def _run_next(self) -> None:
        if self._waiting:
            future, work = self._waiting.popleft()
            try:
                future.set_result(work())
            except Exception as failure:
                future.set_exception(failure)
