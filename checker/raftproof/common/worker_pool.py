"""Run functions in other processes, on this machine or a Ray cluster. A task is retried if its worker is lost.

Functions, arguments and results are pickled, so tasks get bounds and names, not systems. Each task carries a hash of
the caller's code, and a worker with different code refuses the task, because its result would be about another program.

`Tasks` runs tasks in this process, `LocalTasks` in child processes, and `RayTasks` on a cluster. Code with independent
tasks takes a `Tasks`, so it needs no separate single-process path. `tasks_on` creates the right runner from --workers
and --ray.

Importing raftproof takes longer than many tasks, so local workers are reused. A task that needs a new process runs in a
fork of a fork server: a worker that has imported our own modules, but never unpickles or executes a task itself.
"""

import gc
import hashlib
import io
import os
import pickle
import re
import signal
import socket
import subprocess
import sys
import sysconfig
import threading
import traceback
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, as_completed, wait
from contextlib import chdir, closing, contextmanager, redirect_stdout, suppress
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from itertools import chain, islice
from pathlib import Path
from tempfile import TemporaryDirectory
from types import FunctionType
from typing import Any, BinaryIO, NamedTuple, NoReturn, TypeVar

from raftproof.common.errors import RaftproofError, UsageError, missing_extra, unexpected_exit
from raftproof.common.resource_limits import available_cores
from raftproof.common.safe_imports import environment_with_import_path, interpreter_command

T = TypeVar("T")
R = TypeVar("R")

PACKAGES = ("raftspec", "raftimpl", "raftproof")

MAX_WORKERS = 1_000

MAX_RETRIES = 3
"""How often the task of a worker that died is repeated."""

TASKS_AHEAD = 32
"""Tasks for each worker that are submitted before their results are needed."""

BEFORE_WORKER_EXITS: list[Callable[[], None]] = []
"""A worker calls these when it is cancelled or has no more tasks, possibly from another thread."""

EXITS_AFTER_TASK = threading.Event()
"""Set in a process that executes only one task, which therefore need not free its memory."""

EXIT_LOCK = threading.Lock()
"""Several threads of a worker may want to exit, and none may cut another's clean-up short."""

ANSWERED_STATUS = 99
"""The exit status of a process that has sent the whole outcome of its only task. A cancelled worker exits with 0."""

READY = b"\0"
"""A fork server sends this byte after its child has answered and exited. No pickle starts with it."""


class WorkerLostError(ChildProcessError):
    """The worker of a task died in every attempt."""


class ErrorParts(NamedTuple):
    """An exception that pickle cannot copy, usually because its constructor takes other arguments than its message."""

    cls: type[Exception]
    arguments: tuple[Any, ...]
    attributes: dict[str, Any]

    def rebuild(self) -> Exception:
        error = self.cls.__new__(self.cls)
        error.args = self.arguments
        vars(error).update(self.attributes)
        return error


def pack_error(error: Exception) -> Exception | ErrorParts:
    """Prepare an exception for pickling, so that the caller can catch the same type with any number of workers."""
    if can_pickle(error) and str(pickle.loads(pickle.dumps(error))) == str(error):
        return error
    arguments = error.args if can_pickle(error.args) else (str(error),)
    attributes = {name: value for name, value in vars(error).items() if can_pickle(value)}
    # Fall back to the nearest base class if the class is local to a function, or needs a value that was dropped above.
    candidates = [ErrorParts(type(error), arguments, attributes)]
    bases = [base for base in type(error).__mro__[1:] if issubclass(base, Exception)]
    candidates += [ErrorParts(base, (str(error),), attributes) for base in bases]
    return next(filter(can_rebuild, candidates))


def can_rebuild(parts: ErrorParts) -> bool:
    try:
        str(parts.rebuild())
    except Exception:
        return False
    return can_pickle(parts)


def can_pickle(value: object) -> bool:
    try:
        pickle.loads(pickle.dumps(value))
    except Exception:
        return False
    return True


class TaskOutcome(NamedTuple):
    """The answer of a worker. An exception travels as a value, so that it differs from the loss of the worker."""

    result: Any = None
    error: Exception | ErrorParts | None = None


class Tasks:
    """Runs tasks one after another in this process. In subclasses, `width` tasks run at a time."""

    width = 1
    shares_memory = True
    """Whether all tasks run on this machine."""

    def map(self, function: Callable[[T], R], items: Iterable[T], in_new_process: bool = False) -> Iterator[R]:
        """Yield the results in order. There may be endless items. Raises WorkerLostError.

        With `in_new_process`, each task gets a process in which no other task has run.
        """
        return map(function, items)

    def completed(
        self,
        function: Callable[[T], R],
        items: Iterable[T],
        width: int,
        in_new_process: bool = True,
        while_waiting: Callable[[], None] | None = None,
    ) -> Iterator[tuple[T, R | None]]:
        """Run `width` tasks at a time; yield results as they come, None for a lost worker.

        After the last result, workers that may be reused stay for the next call. `while_waiting` is called after each
        second in which other processes have delivered no result.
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
                yield result_of(waiting.popleft())
                waiting.extend(islice(futures, 1))
        finally:
            self.close()

    def completed(
        self,
        function: Callable[[T], R],
        items: Iterable[T],
        width: int,
        in_new_process: bool = True,
        while_waiting: Callable[[], None] | None = None,
    ) -> Iterator[tuple[T, R | None]]:
        futures = ((self._submit(function, item, in_new_process), item) for item in items)
        try:
            running = dict(islice(futures, width))
            while running:
                while while_waiting and not wait(running, timeout=1, return_when=FIRST_COMPLETED).done:
                    while_waiting()
                future = next(as_completed(running))
                try:
                    result = result_of(future)
                except WorkerLostError:
                    result = None
                yield running.pop(future), result
                running.update(islice(futures, 1))
        except BaseException:
            self.close()
            raise


def result_of(future: Future[TaskOutcome]) -> Any:
    """Wait for a task; return its result or raise its exception. Raises WorkerLostError."""
    try:
        result, error = future.result()
    except Exception as lost:
        raise WorkerLostError(f"a task failed on its workers: {str(lost).strip().splitlines()[-1]}") from lost
    if error:
        raise error.rebuild() if isinstance(error, ErrorParts) else error
    return result


def call(code: Callable[[], str], expected: str, function: Callable[[T], R], item: T) -> TaskOutcome:
    """Execute a task in a worker; return its result or its exception."""
    try:
        if code() != expected:
            raise UsageError(f"the worker on {socket.gethostname()} has another version of raftproof or of the rules")
        return TaskOutcome(result=function(item))
    except RaftproofError as error:
        return TaskOutcome(error=pack_error(error))
    except Exception as error:
        error.add_note(f"in a worker: {traceback.format_exc()}")
        return TaskOutcome(error=pack_error(error))
    except SystemExit as error:
        # Without this, the worker would end, and its task would be repeated as if it had lacked memory.
        frame, _ = list(traceback.walk_tb(error.__traceback__))[-1]
        if frame.f_globals.get("__name__", "").startswith("ray."):
            raise  # Ray is stopping this worker
        return TaskOutcome(error=unexpected_exit(error))


@cache
def source_digest() -> str:
    """Return a hash of the code of raftproof."""
    packages: list[Any] = [find_spec(name) for name in PACKAGES]
    files: list[Path] = []
    for package in packages:
        files += sorted(Path(package.origin).parent.rglob("[!.]*.py"))
    return digest_of(files)


def digest_of(files: Iterable[Path]) -> str:
    return hashlib.sha256(b"\0".join(file.read_bytes() for file in files)).hexdigest()


class LocalTasks(RemoteTasks):
    """Tasks in `width` child processes."""

    def __init__(self, width: int) -> None:
        self.width = width
        self._pool: WorkerPool | None = None

    def map(self, function: Callable[[T], R], items: Iterable[T], in_new_process: bool = False) -> Iterator[R]:
        if in_new_process:
            return super().map(function, items, in_new_process)
        remaining = iter(items)
        first = list(islice(remaining, 2))
        if self.width == 1 or len(first) == 1:  # nothing could run in parallel, and a worker takes time to start
            return map(function, chain(first, remaining))
        return super().map(function, chain(first, remaining))

    def _submit(self, function: Callable[[T], R], item: T, in_new_process: bool) -> Future[TaskOutcome]:
        self._pool = self._pool or WorkerPool(self.width)
        task = (source_digest, source_digest(), function, item)
        return self._pool.submit(pickle_with_modules(task) if in_new_process else pickle.dumps(task), in_new_process)

    def close(self) -> None:
        pool, self._pool = self._pool, None  # a second Ctrl-C may interrupt the closing, which cannot be repeated
        if pool:
            pool.close()


def pickle_with_modules(task: object) -> bytes:
    """Return a request for a fork server: the names of our own modules that a task refers to, and the pickled task."""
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
    """Child processes that execute tasks. Unlike those of multiprocessing, they end with this one, even after kill -9.

    The workers watch a pipe to which nobody writes. Only this process has its writing end, and each worker
    waits for the end of the file. Closing the pipe also cancels all tasks.
    """

    def __init__(self, width: int) -> None:
        # A cancelled worker ends at once, and cannot delete its temporary files. So they are all in this directory.
        self._temporary = TemporaryDirectory(prefix="raftproof-workers-", ignore_cleanup_errors=True)
        self._threads = ThreadPoolExecutor(width)
        self._exit_pipe_reader, self._exit_pipe_writer = os.pipe()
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
            outcome = exchange(worker, task)
            if outcome is None or (in_new_process and not becomes_ready(worker)):
                stop(worker)
            else:
                idle.append(worker)
            if outcome is not None:
                return pickle.loads(outcome)
            if worker.returncode == 0:  # it was cancelled
                break
        raise WorkerLostError(f"the process ended with status {worker.returncode}")

    def _new_worker(self, main: Callable[[int], None]) -> subprocess.Popen[bytes]:
        exit_pipe = self._exit_pipe_reader
        return subprocess.Popen(
            interpreter_command("-c", f"from {__name__} import {main.__name__}; {main.__name__}({exit_pipe})"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=environment_with_import_path() | {"TMPDIR": self._temporary.name},
            pass_fds=[exit_pipe],
            process_group=0,  # Ctrl-C reaches only this process, which reports the results so far
        )

    def close(self) -> None:
        os.close(self._exit_pipe_writer)
        self._threads.shutdown(cancel_futures=True)
        os.close(self._exit_pipe_reader)
        for worker in (*self._idle_workers, *self._idle_fork_servers):
            stop(worker)
        self._temporary.cleanup()


def exchange(worker: subprocess.Popen[bytes], task: bytes) -> bytes | None:
    """Send a pickled task to a worker; return its pickled outcome, or None if the worker ends before that."""
    assert worker.stdin
    assert worker.stdout
    try:
        worker.stdin.write(task)
        worker.stdin.flush()
        outcome: bytes = pickle.load(worker.stdout)
    except (BrokenPipeError, EOFError, pickle.UnpicklingError):
        return None
    return outcome


def becomes_ready(fork_server: subprocess.Popen[bytes]) -> bool:
    """Wait until the process that has just answered has exited; return whether the server accepts another task."""
    assert fork_server.stdout
    return fork_server.stdout.read(1) == READY


def stop(worker: subprocess.Popen[bytes]) -> None:
    """Tell a worker that no task follows, and wait until it has ended."""
    assert worker.stdin
    assert worker.stdout
    with suppress(BrokenPipeError):
        worker.stdin.close()
    worker.stdout.close()
    worker.wait()


def work(exit_pipe: int) -> None:
    """Execute the tasks on stdin, and write their outcomes to stdout. Stop when `exit_pipe` is closed."""
    exit_when_closed(exit_pipe)
    with task_pipes() as (tasks, outcomes):
        while tasks.peek(1):
            answer(pickle.load(tasks), outcomes)
    exit_worker()


def serve_forks(exit_pipe: int) -> None:
    """Like `work`, but execute each task in a new fork. Where forking is unsafe, execute a single task and exit.

    The server needs no thread for the exit pipe: it waits either for stdin or for a child that watches the exit pipe.
    """
    os.environ["OPENBLAS_NUM_THREADS"] = "1"  # otherwise importing numpy starts threads
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if the caller ignores this signal, exit statuses are discarded
    server_exit_pipe, server_exit_pipe_writer = os.pipe()
    with task_pipes() as (tasks, outcomes):
        while tasks.peek(1):
            modules, task = pickle.load(tasks)
            if can_fork():
                for module in modules:
                    preload(module)
                source_digest()
            if not can_fork():  # an import may have started a thread
                answer_and_exit(task, outcomes, exit_pipe)
            gc.freeze()  # a collection in the child would write to the shared objects, and so copy their pages
            child = os.fork()
            if child == 0:
                os.close(server_exit_pipe_writer)
                exit_when_closed(server_exit_pipe)
                answer_and_exit(task, outcomes, exit_pipe)
            wait_for_answer(child)
            with suppress(BrokenPipeError):
                os.write(outcomes.fileno(), READY)
    exit_worker()


def can_fork() -> bool:
    """Return whether this process can safely fork without executing a new program.

    On macOS, system libraries may crash in the child. On any system, a lock that another thread holds would stay locked
    in the child. Only /proc also lists the threads of native libraries.
    """
    try:
        return sys.platform == "linux" and len(os.listdir("/proc/self/task")) == 1
    except OSError:
        return False


@cache
def preload(module: str) -> None:
    """Import a module. If it defines `prepare_fork_server`, call that to do the work that all of its tasks share."""
    prepare = getattr(import_module(module), "prepare_fork_server", None)
    if prepare:
        prepare()


def wait_for_answer(child: int) -> None:
    """Wait for a fork. If it was lost or cancelled, exit likewise, because the pipe may contain half an outcome."""
    _, wait_status = os.waitpid(child, 0)
    status = os.waitstatus_to_exitcode(wait_status)
    if status != ANSWERED_STATUS:
        os._exit(status if status >= 0 else 128 - status)  # a shell reports a signal in the same way


@contextmanager
def task_pipes() -> Iterator[tuple[io.BufferedReader, BinaryIO]]:
    """Yield the pipes for tasks and outcomes. They move away from stdin and stdout, since a model may read or print."""
    with open(os.dup(0), "rb") as tasks, open(os.dup(1), "wb") as outcomes:
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(2, 1)
        yield tasks, outcomes


def answer(task: tuple[Any, ...], outcomes: BinaryIO) -> None:
    # Pickled twice: the caller reads the outcome to its end, even if it then cannot load it.
    pickle.dump(pickle.dumps(call(*task)), outcomes)
    outcomes.flush()


def answer_and_exit(task: bytes, outcomes: BinaryIO, exit_pipe: int) -> NoReturn:
    exit_when_closed(exit_pipe)
    EXITS_AFTER_TASK.set()
    answer(pickle.loads(task), outcomes)
    exit_worker(ANSWERED_STATUS)


def exit_when_closed(exit_pipe: int) -> None:
    def watch() -> None:
        os.read(exit_pipe, 1)
        exit_worker()

    threading.Thread(target=watch, daemon=True).start()


def exit_worker(status: int = 0) -> NoReturn:
    with EXIT_LOCK:
        for clean_up in BEFORE_WORKER_EXITS:
            clean_up()
        os._exit(status)  # freeing gigabytes of small objects would take long


def call_in_folder(folder: Path, *task: Any) -> TaskOutcome:
    """Execute a task in the caller's current folder, where --rules and relative paths are found."""
    with suppress(OSError):  # another machine may not have that folder
        os.chdir(folder)
    return call(*task)


class RayTasks(RemoteTasks):
    """Tasks of a Ray cluster, one for each of its CPUs."""

    def __init__(self, ray: Any, code: Callable[[], str], shares_memory: bool) -> None:
        self._ray = ray
        self._code = code
        self._digest = code()
        self.shares_memory = shares_memory
        self.width = max(1, int(ray.cluster_resources().get("CPU", 1)))
        self._call_in_any_process = ray.remote(max_retries=MAX_RETRIES, max_calls=0)(call_in_folder)
        self._call_in_new_process = ray.remote(max_retries=MAX_RETRIES, max_calls=1)(call_in_folder)
        self._running: set[Any] = set()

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
    workers: int | None = None, address: str | None = None, code: Callable[[], str] = source_digest
) -> Iterator[Tasks]:
    """Yield the tasks for the options --workers and --ray. By default, there is a worker for each core.

    The address of Ray is HOST:PORT, "auto", or "local[:WORKERS]" for a new cluster. `code` must return the same hash on
    all its machines. Raises UsageError for invalid options, or if Ray is not installed or does not answer.
    """
    require_valid_workers(workers)
    if address is None:
        with closing(LocalTasks(workers or available_cores())) as tasks:
            yield tasks
        return
    if workers:
        raise UsageError("--workers cannot be combined with --ray: give --ray local:WORKERS")
    options: dict[str, Any] = {"address": address}
    local = re.fullmatch(r"local(?::(?P<workers>[1-9]\d{0,2}))?", address)
    if local:
        workers = int(local["workers"]) if local["workers"] else None
        options = {"address": "local", "num_cpus": workers, "include_dashboard": False}
    elif address != "auto":
        require_reachable(address)
    if not find_spec("ray"):
        raise missing_extra("--ray", "distributed")
    os.environ.setdefault("RAY_USAGE_STATS_ENABLED", "0")
    ray = import_module("ray")
    try:
        with redirect_stdout(sys.stderr):  # Ray reports lost workers there
            try:
                # Ray puts the current folder first on the import path of its workers, and has no option against that.
                with chdir(sysconfig.get_path("stdlib")):
                    ray.init(**options, logging_level="ERROR")
            except (OSError, ValueError, RuntimeError, ImportError) as error:
                raise UsageError(f"cannot use --ray {address}: {error}") from error
            yield RayTasks(ray, code, shares_memory=bool(local))
    finally:
        ray.shutdown()


def require_valid_workers(workers: int | None) -> None:
    if workers is not None and not 1 <= workers <= MAX_WORKERS:
        raise UsageError(f"invalid --workers {workers}: expected 1 to {MAX_WORKERS}")


def require_reachable(address: str) -> None:
    """Raise UsageError at once: Ray would try for many minutes."""
    found = re.fullmatch(r"(?:ray://)?(?P<host>[\w.-]+):(?P<port>\d{1,5})", address)
    if not found or found["host"] == "local":
        raise UsageError(f"invalid --ray {address!r}: expected HOST:PORT, auto, local or local:WORKERS")
    try:
        with socket.create_connection((found["host"], int(found["port"])), timeout=10) as connection:
            # The head of a cluster speaks gRPC, so it answers the preface of HTTP/2. Its dashboard does not.
            connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            if not os.environ.get("RAY_USE_TLS") and connection.recv(1) != b"\0":  # a short frame of HTTP/2
                raise ConnectionError("expected the port of the head, usually 6379")
    except (OSError, UnicodeError) as error:
        raise UsageError(f"cannot connect to --ray {address}: {error}") from error
