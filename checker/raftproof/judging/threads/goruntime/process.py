"""Run a program built with the deterministic runtime. Each run is a new process, with fresh globals and goroutines."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from raftproof.common.worker_process import BEFORE_WORKER_EXITS

SETTINGS = {
    "GOMAXPROCS": "1",
    "GOGC": "off",
    "GODEBUG": "asynctimerchan=0,randseednop=1,asyncpreemptoff=1,adaptivestackstart=0",
    "GOTRACEBACK": "single",
    "TZ": "UTC",
}
"""The environment variables that a deterministic run needs.

Virtual time needs the timer channels of Go 1.23. `rand.Seed` is disabled, because programs call it with the time.
"""

MAX_WAIT_S = 600
"""The wall-clock limit for a run, which catches programs that block on real I/O.

The runtime itself limits CPU time, memory and output.
"""

SIGNS_OF_A_LIMIT = {
    b"SIGXCPU: cpu limit exceeded": "the run exceeds its CPU time, perhaps in a loop that never waits",
    b"fatal error: runtime: out of memory": "the run exceeds its memory limit",
    b"fatal error: runtime: cannot allocate memory": "the run exceeds its memory limit",
    b"fatal error: out of memory": "the run exceeds its memory limit",
}


class ProcessResult(NamedTuple):
    """The result of running a program.

    `output` interleaves stdout and stderr. `limit` describes the limit that stopped the program, or is empty.
    """

    output: bytes
    exit_code: int
    limit: str


def run_program(
    command: Sequence[str], input: bytes = b"", variables: Mapping[str, str] | None = None, folders: Iterable[str] = ()
) -> ProcessResult:
    """Run a program in a temporary directory, so that the files it writes affect nothing else.

    `folders` names empty subdirectories to create there, and `variables` adds environment variables.
    """
    with tempfile.TemporaryDirectory(prefix="raftproof-run-") as directory, tempfile.TemporaryFile() as output:
        working_directory = Path(directory, "src")  # some programs find their files from this name
        for folder in ("", *folders):
            (working_directory / folder).mkdir()
        process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            cwd=working_directory,
            env={**os.environ, **SETTINGS, "TMPDIR": directory, **(variables or {})},
            start_new_session=True,  # Ctrl-C must not look like a failure of the program
        )
        exit_code = exit_code_of(process, input, directory)
        output.seek(0)
        text = output.read()
    if exit_code is None:
        return ProcessResult(text, -1, "the run waits for something outside virtual time, such as a socket")
    if exit_code < 0:
        return ProcessResult(text, exit_code, f"the run was ended by signal {-exit_code}")
    limit = next((reason for sign, reason in SIGNS_OF_A_LIMIT.items() if exit_code and sign in text), "")
    return ProcessResult(text, exit_code, limit)


def exit_code_of(process: subprocess.Popen[bytes], input: bytes, directory: str) -> int | None:
    """Send `input` to a process and return its exit code, or None if it does not exit in time.

    The process is always killed afterwards, even if the calling worker is cancelled.
    """

    def abandon() -> None:
        process.kill()
        shutil.rmtree(directory, ignore_errors=True)

    BEFORE_WORKER_EXITS.append(abandon)
    try:
        with suppress(subprocess.TimeoutExpired):
            process.communicate(input, MAX_WAIT_S)
        return process.returncode
    finally:
        BEFORE_WORKER_EXITS.remove(abandon)
        process.kill()
        process.wait()
