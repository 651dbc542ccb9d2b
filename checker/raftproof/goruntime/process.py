"""Run a program that has the deterministic runtime. Each run is a process: its globals and goroutines end with it."""

import os
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

SETTINGS = {
    "GOMAXPROCS": "1",
    "GOGC": "off",
    "GODEBUG": "asynctimerchan=0,randseednop=1,asyncpreemptoff=1,adaptivestackstart=0",
    "GOTRACEBACK": "single",
    "TZ": "UTC",
}
"""Virtual time needs the timer channels of Go 1.23. `rand.Seed` has no effect: programs call it with the time."""

MAX_WAIT_S = 600
"""Only for a program that waits for the real world. The runtime limits its CPU time, memory and output."""

SIGNS_OF_A_LIMIT = {
    b"SIGXCPU: cpu limit exceeded": "the run exceeds its CPU time, perhaps in a loop that never waits",
    b"fatal error: runtime: out of memory": "the run exceeds its memory",
    b"fatal error: runtime: cannot allocate memory": "the run exceeds its memory",
    b"fatal error: out of memory": "the run exceeds its memory",
}


class ProcessResult(NamedTuple):
    """The standard output and error of a run, in their order. `limit` says which limit has ended it, if any."""

    output: bytes
    exit_code: int
    limit: str


def run_program(
    command: Sequence[str], input: bytes = b"", variables: Mapping[str, str] | None = None
) -> ProcessResult:
    """Run a program in a new, empty directory, which gets the files that it writes."""
    with tempfile.TemporaryDirectory(prefix="raftproof-run-") as directory, tempfile.TemporaryFile() as output:
        working_directory = Path(directory, "src")  # some programs find their files from this name
        working_directory.mkdir()
        environment = {**os.environ, **SETTINGS, "TMPDIR": directory, **(variables or {})}
        exit_code = None
        with suppress(subprocess.TimeoutExpired):
            exit_code = subprocess.run(
                command,
                input=input,
                stdout=output,
                stderr=output,
                cwd=working_directory,
                env=environment,
                timeout=MAX_WAIT_S,
                start_new_session=True,  # Ctrl-C must not look like a failure of the program
                check=False,
            ).returncode
        output.seek(0)
        text = output.read()
    if exit_code is None:
        return ProcessResult(text, -1, "the run waits for something outside virtual time, such as a socket")
    if exit_code < 0:
        return ProcessResult(text, exit_code, f"the run was ended by signal {-exit_code}")
    limit = next((reason for sign, reason in SIGNS_OF_A_LIMIT.items() if exit_code and sign in text), "")
    return ProcessResult(text, exit_code, limit)
