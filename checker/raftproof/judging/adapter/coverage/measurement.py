"""Turn the data that the adapter processes have recorded into the coverage of the library."""

import subprocess
from collections.abc import Sequence
from dataclasses import replace

from raftproof.judging.adapter.coverage.go import read_go_files
from raftproof.judging.adapter.coverage.lcov_functions import read_lcov
from raftproof.judging.adapter.coverage.library_files import find_left_out
from raftproof.judging.adapter.coverage.python import python_lcov
from raftproof.judging.adapter.coverage.recording import (
    GO_COUNTERS,
    GO_METADATA,
    NORMAL_EXIT,
    PYTHON_DATA,
    CoverageRecording,
)
from raftproof.judging.adapter.coverage.uncovered_code import (
    CodeCoverage,
    MeasuredFile,
    NoCoverageError,
    Unit,
    summarize_coverage,
)

ADVICE = (
    "the adapter recorded no coverage. For Go, build it with `go build -cover -coverpkg=.,LIBRARY/...`. For Python, "
    "give --coverage PACKAGE. For other languages, run coverage.sh of `raftproof new adapter`, which gives --lcov a "
    "command with gcovr (C and C++), llvm-cov (Rust), JaCoCo (Java) or c8 (JavaScript)"
)

PYTHON_ADVICE = (
    "the adapter recorded no coverage. For Python, install coverage.py 7.13 or later for the adapter, and let the "
    "adapter exit when its stdin ends. For Go, build it with `go build -cover`. For other languages, use --lcov"
)

QUOTED_STDERR_CHARACTERS = 300


def measure_coverage(recording: CoverageRecording, command: str) -> CodeCoverage:
    """Return the library's code coverage. Call this after all adapter processes have ended.

    If coverage cannot be measured, the result says why. No exception is raised, so that the user still gets a verdict.
    """
    try:
        if recording.lcov_command:
            tool, data, files = "LCOV", NORMAL_EXIT, run_lcov_command(recording.lcov_command)
        elif recording.files(GO_METADATA):
            tool, data, files = "go build -cover", GO_COUNTERS, read_go_files(recording, command)
        elif recording.files(f"{PYTHON_DATA}.*"):
            tool, data, files = "coverage.py", f"{PYTHON_DATA}.*", read_lcov(python_lcov(recording))
        else:
            raise NoCoverageError(PYTHON_ADVICE if recording.packages else ADVICE)
        coverage = library_coverage(files)
    except NoCoverageError as error:
        return CodeCoverage(not_measured=str(error))
    unit: Unit = "statement" if data == GO_COUNTERS else "line"
    return replace(coverage, tool=tool, unit=unit, lost_processes=recording.count_processes_without(data))


def run_lcov_command(command: str) -> list[MeasuredFile]:
    """Run the user's shell command, and read the LCOV that it prints. Raises NoCoverageError."""
    done = subprocess.run(
        command, shell=True, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8-sig", errors="replace"
    )
    if done.returncode == 0 and (files := read_lcov(done.stdout)):
        return files
    # A pipeline hides the exit code of its first command, so stderr may also explain an empty output.
    problem = f"ended with exit code {done.returncode}" if done.returncode else "printed no source file as LCOV"
    stderr = " ".join(done.stderr.split())[-QUOTED_STDERR_CHARACTERS:]
    raise NoCoverageError(f"the command of --lcov {problem}" + (f": {stderr}" if stderr else ""))


def library_coverage(files: Sequence[MeasuredFile]) -> CodeCoverage:
    """Summarize the files that belong to the library. Raises NoCoverageError if they have no functions."""
    files = [file for file in files if file.functions]
    if not files:
        raise NoCoverageError("the coverage data names no function")
    left_out = find_left_out(files)
    if not (library := [file for file in files if file.name not in left_out]):
        raise NoCoverageError("only the kit or generated code was measured, and not the library")
    return replace(summarize_coverage(library), left_out=dict(sorted(left_out.items())))
