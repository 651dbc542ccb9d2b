"""Run functions in other processes, on this machine or a Ray cluster. A task is retried if its worker is lost.

Functions, arguments and results are pickled, so tasks get bounds and names, not systems. Each task carries a hash of
the caller's code, and a worker with different code refuses the task, because its result would be about another program.

`Tasks` runs tasks in this process, `LocalTasks` in child processes, and `RayTasks` on a cluster. Code with independent
tasks takes a `Tasks`, so it needs no separate single-process path. `tasks_on` creates the right runner from --workers
and --ray. The code that runs inside a worker is in `worker_process`.
"""

import io
import os
import pickle
import random
import re
import signal
import socket
import subprocess
import sys
import sysconfig
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, chdir, closing, contextmanager, redirect_stdout, suppress
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from itertools import chain, islice
from pathlib import Path
from tempfile import TemporaryDirectory
from types import FunctionType
from typing import Any, TypeVar

from raftproof.common.capacity import default_workers, workers_within
from raftproof.common.errors import UsageError, missing_extra
from raftproof.common.safe_imports import environment_with_import_path, interpreter_command
from raftproof.common.worker_process import (
    PACKAGES,
    READY,
    STARTED,
    STARTUP_CODE,
    ErrorParts,
    TaskOutcome,
    WorkerStartError,
    call_in_folder,
    read_message,
    serve_forks,
    source_digest,
    with_package,
    work,
    write_message,
)

T = TypeVar("T")
R = TypeVar("R")

MAX_WORKERS = 1_000

MAX_RETRIES = 3
"""How many times a task is retried after its worker has died."""

TASKS_AHEAD = 32
"""How many tasks per worker are submitted ahead of the result that the caller is waiting for."""

POLL_SECONDS = 1
"""The longest single wait for a result. Windows delivers Ctrl-C only between waits, and a Ray cluster may grow."""

KILLED_STATUSES = (-9, -15)
"""The exit statuses after SIGKILL and SIGTERM."""

NEW_PROCESS_GROUP: dict[str, Any] = {"process_group": 0}
"""The Popen arguments that give a worker its own process group, so that Ctrl-C reaches only the main process."""
if sys.platform == "win32":
    NEW_PROCESS_GROUP = {"creationflags": subprocess.CREATE_NEW_PROCESS_GROUP}

RAY_ENVIRONMENT = {
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_COLOR_PREFIX": "0",  # our output would escape the colours
    "RAY_TQDM_PATCH_PRINT": "0",  # a thread of Ray would replace the built-in `print` at some moment, and for good
}
"""Environment variables that turn off features of Ray."""


class WorkerLostError(ChildProcessError):
    """The worker of a task died in every attempt."""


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

    def map(self, function: Callable[[T], R], items: Iterable[T], in_new_process: bool = False) -> Iterator[R]:
        """Yield the results in order. There may be endless items. Raises WorkerLostError or WorkerStartError.

        With `in_new_process`, each task gets a process in which no other task has run.
        """
        return map(function, items)

    def completed(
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
        return ((item, function(item)) for item in items)


class RemoteTasks(Tasks):
    """Tasks in other processes. They are cancelled when the iterator of their results is closed."""

    def _submit(self, function: Callable[[T], R], item: T, in_new_process: bool) -> Future[TaskOutcome]:
        raise NotImplementedError

    def close(self) -> None:
        """Cancel all tasks. New ones may be submitted afterwards."""
        raise NotImplementedError

    def map(self, function: Callable[[T], R], items: Iterable[T], in_new_process: bool = False) -> Iterator[R]:
        futures = (self._submit(function, item, in_new_process) for item in items)
        try:
            waiting = deque(islice(futures, TASKS_AHEAD * self.width))
            while waiting:
                yield self._result_of(waiting.popleft())
                waiting.extend(islice(futures, max(0, TASKS_AHEAD * self.width - len(waiting))))
        finally:
            self.close()

    def completed(
        self,
        function: Callable[[T], R],
        items: Iterable[T],
        max_width: int = sys.maxsize,
        in_new_process: bool = True,
        while_waiting: Callable[[], None] | None = None,
    ) -> Iterator[tuple[T, R | None]]:
        futures = ((self._submit(function, item, in_new_process), item) for item in items)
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
            raise error.rebuild() if isinstance(error, ErrorParts) else error
        return result


class LocalTasks(RemoteTasks):
    """Tasks in `width` child processes. `code` returns a hash of the sources, which a worker must share."""

    def __init__(self, width: int, code: Callable[[], str] = source_digest) -> None:
        self._width = width
        self._code = code
        self._pool: WorkerPool | None = None

    @property
    def width(self) -> int:
        return self._width

    def map(self, function: Callable[[T], R], items: Iterable[T], in_new_process: bool = False) -> Iterator[R]:
        if in_new_process:
            return super().map(function, items, in_new_process)
        remaining = iter(items)
        first = list(islice(remaining, 2))
        if self.width == 1 or len(first) == 1:  # nothing could run in parallel, and a worker takes time to start
            return map(function, chain(first, remaining))
        return super().map(function, chain(first, remaining))

    def _submit(self, function: Callable[[T], R], item: T, in_new_process: bool) -> Future[TaskOutcome]:
        task = (self._code, self._code(), function, item)
        pickled = pickle_with_modules(task) if in_new_process else pickle.dumps(task)
        try:
            self._pool = self._pool or WorkerPool(self.width)
            return self._pool.submit(pickled, in_new_process)
        except (OSError, RuntimeError) as error:  # there is no temporary directory, or no further thread is allowed
            raise WorkerStartError.caused_by(error) from error

    def close(self) -> None:
        pool, self._pool = self._pool, None  # a second Ctrl-C may interrupt the closing, which cannot be repeated
        if pool:
            pool.close()


def pickle_with_modules(task: object) -> bytes:
    """Pickle a task for a fork server, with the names of our modules that the server should import first."""
    modules: list[str] = []

    class RecordingPickler(pickle.Pickler):
        def reducer_override(self, value: object) -> Any:
            if isinstance(value, type | FunctionType) and str(value.__module__).partition(".")[0] in PACKAGES:
                modules.append(value.__module__)
            return NotImplemented

    pickled = io.BytesIO()
    RecordingPickler(pickled).dump(task)
    return pickle.dumps((modules, pickled.getvalue()))


class WorkerPool:
    """Child processes that execute tasks. Unlike multiprocessing's, they end with this one, even after kill -9."""

    def __init__(self, width: int) -> None:
        # A cancelled worker ends at once, and cannot delete its temporary files. So they are all in this directory.
        self._temporary = TemporaryDirectory(prefix="raftproof-workers-", ignore_cleanup_errors=True)
        self._threads = ThreadPoolExecutor(width)
        self._is_closed = False
        self._workers: set[subprocess.Popen[bytes]] = set()
        self._idle_workers: list[subprocess.Popen[bytes]] = []
        self._idle_fork_servers: list[subprocess.Popen[bytes]] = []

    def submit(self, task: bytes, in_new_process: bool) -> Future[TaskOutcome]:
        return self._threads.submit(self._run, task, in_new_process)

    def _run(self, task: bytes, in_new_process: bool) -> Any:
        idle = self._idle_fork_servers if in_new_process else self._idle_workers
        for _ in range(1 + MAX_RETRIES):
            try:
                worker = idle.pop()
            except IndexError:
                worker = self._new_worker(serve_forks if in_new_process else work)
            outcome = None if self._is_closed else exchange(worker, task)  # `close` may have missed a new worker
            if outcome is None or (in_new_process and not becomes_ready(worker)):
                stop(worker)
                self._workers.remove(worker)
            else:
                idle.append(worker)
            if outcome is not None:
                return pickle.loads(outcome)
            if self._is_closed:
                break
        raise WorkerLostError(f"a task lost its worker: the process ended with status {worker.returncode}")

    def _new_worker(self, main: Callable[[], None]) -> subprocess.Popen[bytes]:
        """Start a worker, and wait until it accepts tasks. Raises WorkerStartError."""
        # By default, importing numpy starts a thread for each core of the host, which would also prevent forking.
        environment = {"TMPDIR": self._temporary.name, "OPENBLAS_NUM_THREADS": "1"}
        try:
            worker = subprocess.Popen(
                interpreter_command("-c", f"{STARTUP_CODE}; worker.{main.__name__}()"),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=None if sys.__stderr__ else subprocess.DEVNULL,  # or else a pipe would get its descriptor
                env=environment_with_import_path() | environment,
                **NEW_PROCESS_GROUP,
            )
        except OSError as error:
            raise WorkerStartError.caused_by(error) from error
        self._workers.add(worker)
        wait_for_start(worker)
        return worker

    def close(self) -> None:
        self._is_closed = True
        self._threads.shutdown(wait=False, cancel_futures=True)
        for worker in list(self._workers):
            cancel(worker)
        self._threads.shutdown()
        for worker in self._workers:
            stop(worker)
        self._temporary.cleanup()


def wait_for_start(worker: subprocess.Popen[bytes]) -> None:
    """Wait until a new worker has started. Raises WorkerStartError if it fails, but not if it is merely killed."""
    assert worker.stdout
    output = ""
    for line in worker.stdout:
        if line.endswith(STARTED):
            return
        output += line.decode(errors="replace")
    if worker.wait() not in KILLED_STATUSES:
        raise WorkerStartError.caused_by(output.strip() or f"Python ended with status {worker.returncode}")


def exchange(worker: subprocess.Popen[bytes], task: bytes) -> bytes | None:
    """Send a pickled task to a worker; return its pickled outcome, or None if the worker ends before that."""
    assert worker.stdin
    assert worker.stdout
    try:
        write_message(worker.stdin, task)
    except (OSError, ValueError):  # the worker has died, or another thread has cancelled it
        return None
    return read_message(worker.stdout)


def becomes_ready(fork_server: subprocess.Popen[bytes]) -> bool:
    """Wait until a fork server's child has exited, and return whether the fork server is ready for another task."""
    assert fork_server.stdout
    return fork_server.stdout.read(1) == READY


def cancel(worker: subprocess.Popen[bytes]) -> None:
    assert worker.stdin
    with suppress(OSError):
        worker.stdin.close()


def stop(worker: subprocess.Popen[bytes]) -> None:
    assert worker.stdout
    cancel(worker)
    worker.stdout.close()
    worker.wait()


class RayTasks(RemoteTasks):
    """Tasks of a Ray cluster, one for each of its CPUs."""

    def __init__(self, ray: Any, code: Callable[[], str], shares_memory: bool) -> None:
        self._ray = ray
        self._code = code
        self._digest = code()
        self.shares_memory = shares_memory
        self._call_in_any_process = ray.remote(max_retries=MAX_RETRIES, max_calls=0)(call_in_folder)
        self._call_in_new_process = ray.remote(max_retries=MAX_RETRIES, max_calls=1)(call_in_folder)
        self._running: set[Any] = set()

    @property
    def width(self) -> int:
        """The number of CPUs that the cluster has now. Nodes may join or leave during a run."""
        return max(1, int(self._ray.cluster_resources().get("CPU", 1)))

    def _result_of(self, future: Future[TaskOutcome]) -> Any:
        errors = self._ray.exceptions
        try:
            return super()._result_of(future)
        except (errors.RayTaskError, errors.RuntimeEnvSetupError) as error:  # a task's own exceptions arrive as values
            raise WorkerStartError.caused_by(error) from error
        except errors.RayError as error:
            raise WorkerLostError(f"a task lost its worker: {str(error).strip().splitlines()[-1]}") from error

    def _submit(self, function: Callable[[T], R], item: T, in_new_process: bool) -> Future[TaskOutcome]:
        remote_call = self._call_in_new_process if in_new_process else self._call_in_any_process
        task = remote_call.remote(Path.cwd(), self._code, self._digest, function, item)
        self._running.add(task)
        future: Future[TaskOutcome] = task.future()
        future.add_done_callback(lambda _: self._running.discard(task))
        return future

    def close(self) -> None:
        if not self._ray.is_initialized():
            return
        for task in list(self._running):
            self._ray.cancel(task, force=True)


@contextmanager
def tasks_on(
    workers: int | None = None,
    address: str | None = None,
    code: Callable[[], str] = source_digest,
    package: str | None = None,
) -> Iterator[Tasks]:
    """Yield a pool of local or Ray workers, as --workers and --ray ask. `default_workers` gives the default size.

    The address of Ray is HOST:PORT, "auto", or "local[:WORKERS]" for a new cluster. `code` must return the same hash on
    all its machines. If the tasks belong to another `package` than raftproof, every worker must also have the same
    version of that package. Raises UsageError for invalid options, or if Ray is not installed or does not answer.
    """
    require_valid_workers(workers)
    if address is None:
        with closing(LocalTasks(workers or default_workers(), partial(with_package, source_digest, package))) as tasks:
            yield tasks
        return
    if workers:
        raise UsageError("--workers cannot be combined with --ray: give --ray local:WORKERS")
    options: dict[str, Any] = {"address": address}
    local = re.fullmatch(r"local(?::(?P<workers>[1-9]\d{0,2}))?", address)
    if local:
        workers = int(local["workers"]) if local["workers"] else default_workers()
        options = {"address": "local", "num_cpus": workers, "include_dashboard": False}
    elif address != "auto":
        require_reachable(address)
    if not find_spec("ray"):
        raise missing_extra("--ray", "distributed")
    with running_ray(address, options) as ray:
        yield RayTasks(ray, partial(with_package, code, package), shares_memory=bool(local))


@contextmanager
def running_ray(address: str, options: dict[str, Any]) -> Iterator[Any]:
    """Yield the module `ray`, connected to a cluster. Restore the global state that Ray itself would leave changed."""
    with ExitStack() as undo:
        for name in (*RAY_ENVIRONMENT, "PYTHONBREAKPOINT"):
            undo.callback(set_variable, name, os.environ.get(name))
        for name, value in RAY_ENVIRONMENT.items():
            os.environ.setdefault(name, value)
        ray = import_module("ray")
        if threading.current_thread() is threading.main_thread():
            undo.callback(signal.signal, signal.SIGTERM, signal.getsignal(signal.SIGTERM))
        undo.callback(random.setstate, random.getstate())
        undo.callback(ray.shutdown)
        undo.enter_context(redirect_stdout(sys.stderr))  # Ray reports lost workers there
        try:
            # Ray puts the current folder first on the import path of its workers, and has no option against that.
            with chdir(sysconfig.get_path("stdlib")):
                ray.init(**options, logging_level="ERROR")
        except (OSError, ValueError, RuntimeError, ImportError) as error:
            raise UsageError(f"cannot use --ray {address}: {error}") from error
        yield ray


def set_variable(name: str, value: str | None) -> None:
    if value is None:
        os.environ.pop(name, None)
    else:
        os.environ[name] = value


def require_valid_workers(workers: int | None) -> None:
    if workers is not None and not 1 <= workers <= MAX_WORKERS:
        raise UsageError(f"invalid --workers {workers}: expected 1 to {MAX_WORKERS}")


def require_reachable(address: str) -> None:
    """Raise UsageError if no Ray cluster answers at the address, because Ray itself would retry for many minutes."""
    found = re.fullmatch(r"(?:ray://)?(?P<host>[\w.-]+):(?P<port>\d{1,5})", address)
    if not found or found["host"] == "local":
        raise UsageError(f"invalid --ray {address!r}: expected HOST:PORT, auto, local or local:WORKERS")
    try:
        with socket.create_connection((found["host"], int(found["port"])), timeout=10) as connection:
            # The head of a cluster speaks gRPC, so it answers the preface of HTTP/2. Its dashboard does not.
            connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            if not os.environ.get("RAY_USE_TLS") and connection.recv(1) != b"\0":  # a short frame of HTTP/2
                raise ConnectionError("expected the port of Ray's head node, usually 6379")
    except (OSError, UnicodeError) as error:
        raise UsageError(f"cannot connect to --ray {address}: {error}") from error
