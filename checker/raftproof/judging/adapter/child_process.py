"""Run an adapter as a child process, with JSON lines on stdin and stdout, and error messages on stderr."""

import mmap
import os
import re
import select
import shlex
import signal
import subprocess
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Any

import msgspec

from raftproof.common.errors import UsageError, require_unix
from raftproof.judging.adapter.coverage.recording import CoverageRecording
from raftproof.judging.adapter.protocol import AdapterError, StoppedError, shown
from raftproof.oracle.errors import NoResponseError

STDERR_LINES = 20
"""How many of the last lines of the adapter's stderr an error message quotes."""

MAX_LINE_BYTES = 16 * 2**20
"""The maximum length of a response, so that a faulty adapter cannot fill the memory."""

STDERR_LINE_BYTES = 2_000
READ_BYTES = 65_536

RESPONSE_TIMEOUT_S = 60.0
MAX_RESPONSE_TIMEOUT_S = 1e6

TIME_CHECKS = 10
"""How often we check the elapsed time while we wait for one response from the adapter."""

MEMORY_CHECK_S = 0.25
MAX_GROWTH_BYTES = 2 * 2**30
"""The most that an adapter's memory may grow during one request. Beyond that, we assume an endless loop and kill it."""

RENEWAL_BYTES = 2**30
"""The memory use above which an adapter process is restarted between tapes, so that a slow leak cannot fill memory."""

EXIT_TIMEOUT_S = 1.0
"""How long an adapter may take to exit by itself after its stdin or stdout is closed."""

RECORDING_TIMEOUT_S = 20.0
"""Additional time for an adapter that writes its coverage data when it ends."""

STDERR_TIMEOUT_S = 10.0
"""How long to wait for a stopped adapter's stderr to close. A child process in another session may keep it open."""


class AdapterProcess:
    """Runs an adapter as a child process, and exchanges requests and responses with it.

    `timeout` is the number of seconds to wait for each response. On Linux, time in which the adapter waits for a CPU
    does not count, so a busy machine causes no timeouts. A process that has failed is restarted for the next test run.
    """

    def __init__(
        self,
        command: str | Sequence[str],
        timeout: float = RESPONSE_TIMEOUT_S,
        recording: CoverageRecording | None = None,
    ) -> None:
        require_unix("an adapter in a process of its own")
        try:
            self._words = shlex.split(command) if isinstance(command, str) else list(command)
        except ValueError as error:
            raise UsageError(f"invalid command {command!r}: {error}") from error
        if not self._words:
            raise UsageError("the command is empty: expected a command that starts an adapter")
        self.name = shlex.join(self._words)
        if not 0 < timeout < MAX_RESPONSE_TIMEOUT_S:
            raise UsageError(f"invalid timeout {timeout}: expected more than 0 and less than 1,000,000 seconds")
        self.timeout = timeout
        self.recording = recording
        self._start()

    def _start(self) -> None:
        self._has_responded = False
        self._has_failed = False
        self._has_said_error = False
        self._next_memory_check = 0.0
        pipe = subprocess.PIPE
        program = self._words[0]
        self._recorded = self.recording.prepare_process() if self.recording else None
        # With Python's random hashes, a library would iterate over a set of peers in another order in each process.
        environment = {"PYTHONHASHSEED": "0", **(self._recorded.environment if self._recorded else os.environ)}
        try:  # in its own session, so that its children can be killed too
            process = subprocess.Popen(
                self._words, stdin=pipe, stdout=pipe, stderr=pipe, env=environment, start_new_session=True
            )
        except FileNotFoundError as error:
            raise UsageError(f"cannot start the adapter: program {program!r} not found") from error
        except OSError as error:
            raise UsageError(f"cannot start the adapter {program!r}: {error.strerror}") from error
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stderr is not None
        self._process = process
        self._stdin = process.stdin
        os.set_blocking(self._stdin.fileno(), False)
        self._stdout = process.stdout
        self._stderr = process.stderr
        self._unread = bytearray()
        self._stderr_lines: deque[bytes] = deque(maxlen=STDERR_LINES)
        self._reader = Thread(target=self._read_stderr, daemon=True)
        self._reader.start()

    def _read_stderr(self) -> None:
        with suppress(ValueError, OSError):  # another thread has closed the pipe
            while line := self._stderr.readline(STDERR_LINE_BYTES):
                if not line.startswith(b"warning: GOCOVERDIR not set"):  # a replay records no coverage, on purpose
                    self._stderr_lines.append(line)

    def ask(self, request: Mapping[str, Any]) -> Any:
        if request["do"] not in ("begin", "play"):
            return self._ask(request)
        if self._has_said_error and not self._has_failed:
            with suppress(StoppedError):  # it may have ended after that
                return self._ask(request)
        if self._has_failed or (request["do"] == "play" and self._has_leaked()):
            self.close()
            self._start()
        return self._ask(request)

    def _has_leaked(self) -> bool:
        """Return whether the adapter uses so much memory that it should be restarted.

        Measuring is slow, so the answer is simply False if the last measurement was recent.
        """
        if time.monotonic() < self._next_memory_check:
            return False
        self._next_memory_check = time.monotonic() + MEMORY_CHECK_S
        return resident_bytes(self._process.pid) > RENEWAL_BYTES

    def _ask(self, request: Mapping[str, Any]) -> Any:
        self._has_failed = True  # until the response has proved valid
        line = self._line(request)
        if len(line) > MAX_LINE_BYTES:
            raise AdapterError(f"{self.name} sent more than {MAX_LINE_BYTES:,} bytes in response to {shown(request)}")
        if self._unread:
            raise AdapterError(f"{self.name} sent more than one line in response to {shown(request)}")
        try:
            response = msgspec.json.decode(line)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            said = line[:200].decode(errors="replace").strip()
            raise AdapterError(f"{self.name} sent invalid JSON {said!r} in response to {shown(request)}") from error
        self._has_responded = True
        self._has_failed = False
        self._has_said_error = isinstance(response, dict) and "error" in response
        return response

    def _line(self, request: Mapping[str, Any]) -> bytes:
        """Send a request, and return the response as a raw line.

        Raises AdapterError if the adapter exits before its first response, StoppedError if it exits later, and
        NoResponseError after a timeout.
        """
        try:
            line = self._exchange(msgspec.json.encode(request) + b"\n")
        except MemoryError as error:
            kill(self._process)
            growth = f"grew by more than {MAX_GROWTH_BYTES / 2**30:g} GiB"
            raise StoppedError(f"{self.name} {growth} in response to {shown(request)}", growth) from error
        if line:
            return line
        if line is None:
            problem = f"still runs but has not responded to {shown(request)} within {self.timeout:g} s"
        else:
            ending = self._end()
            problem = f"{ending} before its response to {shown(request)}"
        stderr = b"".join(self._stderr_lines).decode(errors="replace").strip()
        text = f"{self.name} {problem}" + (f"; last lines on stderr: {stderr}" if stderr else "")
        if line is None:
            raise NoResponseError(text)
        essence = f"{ending}: {extract_error_message(stderr)}"
        # A new process that has only played tapes has started well: the same command has responded before.
        raise StoppedError(text, essence) if self._has_responded or request["do"] == "play" else AdapterError(text)

    def _exchange(self, request: bytes) -> bytes | None:
        """Write a request, and read the next line. Returns b"" at the end of the output, or None after a timeout.

        Neither writing nor reading blocks, so the timeout also applies to an adapter that does not read its input.
        Raises MemoryError if the adapter's memory keeps growing.
        """
        stdin = self._stdin.fileno()
        stdout = self._stdout.fileno()
        timeout = None  # most responses need none
        max_bytes = None
        end = -1
        wait_s = min(MEMORY_CHECK_S, self.timeout / TIME_CHECKS)
        while end < 0 and len(self._unread) <= MAX_LINE_BYTES:
            request = request and unwritten_part(stdin, request)
            readable, _, _ = select.select([stdout], [stdin] if request else [], [], wait_s)
            if readable:
                received = os.read(stdout, READ_BYTES)
                if not received:
                    return b""
                searched = len(self._unread)
                self._unread += received
                end = self._unread.find(b"\n", searched)
                continue
            size = resident_bytes(self._process.pid)
            max_bytes = max_bytes or size + MAX_GROWTH_BYTES
            if size > max_bytes:
                raise MemoryError
            timeout = timeout or CpuTimeout(self._process.pid, self.timeout)
            if timeout.is_over():
                kill(self._process)  # it may be in an endless loop
                return None
        line = bytes(self._unread[: end + 1] if end >= 0 else self._unread)
        del self._unread[: len(line)]
        return line

    def _end(self) -> str:
        """Wait for the process to exit after it has closed its stdout, and describe how it ended."""
        timeout = CpuTimeout(self._process.pid, EXIT_TIMEOUT_S)
        while self._process.poll() is None and not timeout.is_over():
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(timeout.interval)
        code = self._process.returncode
        kill(self._process)  # also its children, so that stderr ends
        self._reader.join(STDERR_TIMEOUT_S)
        if code is None:
            return "closed its stdout"
        return f"ended with exit code {code}" if code >= 0 else f"was ended by {signal_name(-code)}"

    def release(self) -> None:
        """Make sure that the adapter does not outlive this process. Another thread may call this method.

        An idle adapter needs no help, because it exits when its stdin closes. If it measures code coverage, we close
        its stdin now, and wait for it to write its data. An adapter that is busy or has failed is killed.
        """
        if self._has_failed:
            kill(self._process)
        elif self._recorded and self.recording and self.recording.is_active:
            with suppress(OSError, subprocess.TimeoutExpired):
                self._stdin.close()
                self._recorded.note_exit(self._process.wait(RECORDING_TIMEOUT_S))
            kill(self._process)

    def close(self) -> None:
        """End the process and its children: first by closing its stdin, then by SIGKILL."""
        self.release()
        with suppress(OSError):
            self._stdin.close()
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(0 if self._has_failed else EXIT_TIMEOUT_S)
        kill(self._process)
        self._process.wait()
        self._reader.join(STDERR_TIMEOUT_S)
        self._stdout.close()
        self._stderr.close()


def extract_error_message(stderr: str) -> str:
    """Extract the error message from a dead process's stderr, without the stack trace or advice that follows it."""
    complaints = re.findall(r"(?im)^(?!\s).*(?:panic|assert|fatal|error|exception)(?:.*:\n)?.*", stderr)
    return " ".join(" ".join(complaints or stderr.splitlines()[-1:]).split())


def signal_name(number: int) -> str:
    return next((known.name for known in signal.Signals if known == number), f"signal {number}")


def unwritten_part(pipe: int, data: bytes) -> bytes:
    """Write as much data to a pipe as is possible without blocking, and return the rest."""
    try:
        return data[os.write(pipe, data) :]
    except BlockingIOError:
        return data
    except BrokenPipeError:  # the adapter has ended; the end of its stdout shows it
        return b""


class CpuTimeout:
    """A timeout for a process and its children that excludes the time in which they wait for a CPU.

    `session` is the id of their session (the pid of its first process), `interval` the seconds between two checks.
    """

    def __init__(self, session: int, seconds: float) -> None:
        self._session = session
        self._left = seconds
        self.interval = seconds / TIME_CHECKS
        self._counted = time.monotonic()
        self._waited: float | None = None

    def is_over(self) -> bool:
        now = time.monotonic()
        if now - self._counted >= self.interval:
            self._counted = now
            waited = cpu_wait_seconds(self._session)
            newly_waited = 0.0 if self._waited is None else max(0.0, waited - self._waited)
            self._waited = waited
            # One check counts as one interval at most, because this process may have waited for a CPU as well.
            self._left -= max(0.0, self.interval - newly_waited)
        return self._left <= 0


def cpu_wait_seconds(session: int) -> float:
    """Return how long the threads in a Unix session have waited for a CPU; 0 if unknown."""
    return sum_over(session, lambda process: sum(map(waited_nanoseconds, process.glob("task/*/schedstat")))) / 1e9


def resident_bytes(session: int) -> int:
    """Return the memory that the processes in a Unix session use; 0 if unknown."""
    return mmap.PAGESIZE * sum_over(session, lambda process: int((process / "statm").read_bytes().split()[1]))


def sum_over(session: int, measure: Callable[[Path], int]) -> int:
    """Add up a figure, such as memory use, over all processes in a Unix session.

    `measure` reads the figure for one process, given that process's directory in /proc.
    """
    total = 0
    for status in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError, IndexError):  # the process has ended, or the kernel lacks these figures
            if session_of(status) == session:
                total += measure(status.parent)
    return total


def session_of(stat: Path) -> int:
    """Return a process's session id, which is the fourth field after the name in /proc/PID/stat."""
    _, _, after_name = stat.read_bytes().rpartition(b")")
    return int(after_name.split()[3])


def waited_nanoseconds(schedstat: Path) -> int:
    """Return how long a thread has waited for a CPU, which is the second field in its schedstat file."""
    return int(schedstat.read_bytes().split()[1])


def kill(process: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)
