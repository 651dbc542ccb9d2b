"""Build a simulation program and run it."""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from raftproof.common.errors import UsageError
from raftproof.judging.findings.suite_judgement import SkippedPart
from raftproof.judging.threads.events import DETAILS, RECORD, RunEvent, events_in
from raftproof.judging.threads.goruntime.overlay import Overlay
from raftproof.judging.threads.goruntime.process import ProcessResult, run_program
from raftproof.judging.threads.goruntime.toolchain import find_toolchain
from raftproof.judging.threads.schedules import FaultSchedule

SOURCES = Path(__file__).parent / "go"

MAX_FOLDERS = 10
MAX_FAILURE_CHARACTERS = 200
MAX_OUTPUT_BYTES = 20_000_000

WORK_OF_A_PROCESS = 3_000
"""Starting a process costs about this number of points."""

WORK_AT_A_LIMIT = 30_000_000
"""The work of a run that has ended at its limit of CPU time."""


class SimulatedRun(NamedTuple):
    """A schedule, and its events.

    Attributes:
        failure: The message of the panic or the exit that has ended it, or "".
        limit: The limit that has ended it, or "".
        output: For a detailed run, all that it has printed.
    """

    schedule: FaultSchedule
    events: Sequence[RunEvent]
    failure: str = ""
    limit: str = ""
    output: bytes = b""

    @property
    def work(self) -> int:
        """A measure of its cost that does not depend on the machine."""
        if self.events[-1].kind == "end" or not self.limit:
            return WORK_OF_A_PROCESS + max(event.work for event in self.events[-2:])
        return WORK_AT_A_LIMIT

    def repeats(self, other: "SimulatedRun") -> bool:
        """Return whether two runs have the same events. One of them may be detailed."""
        own, others = ([event for event in run.events if event.kind not in DETAILS] for run in (self, other))
        return own == others


class Program(NamedTuple):
    """The command of a program that calls simulation.Main.

    Attributes:
        skipped: The things that it cannot test, each with its reason.
        folders: Those that it may expect in its working directory, such as "logs".
    """

    command: tuple[str, ...]
    skipped: tuple[SkippedPart, ...] = ()
    folders: tuple[str, ...] = ()

    def run(self, schedule: FaultSchedule) -> SimulatedRun:
        """Raises UsageError if the program ends before the simulation begins."""
        result = run_program(self.command, msgspec.json.encode(schedule), folders=self.folders)
        events = events_in(result.output)
        if not events:
            lines = result.output[-1_000:].decode(errors="replace").strip().splitlines()
            reason = result.limit or (
                lines[-1] if lines and b"\ngoroutine " not in result.output else failure_in(result)
            )
            raise UsageError(f"the simulation does not begin: {reason}")
        output = result.output[-MAX_OUTPUT_BYTES:] if schedule.is_detailed else b""
        if events[-1].kind == "end":
            return SimulatedRun(schedule, events, limit=events[-1].text, output=output)
        if result.limit:
            return SimulatedRun(schedule, events, limit=result.limit + busy_place(result.output), output=output)
        return SimulatedRun(schedule, events, failure=failure_in(result), output=output)


def failure_in(result: ProcessResult) -> str:
    """Return the message of a panic; for an exit, the last line before it, which is that of log.Fatal."""
    text = RECORD.sub(b"", result.output[-200_000:]).decode(errors="replace")
    panics = re.findall(r"(?m)(?:^|\s)((?:panic|fatal error): .*)", text)
    if panics and result.exit_code == 2:
        return str(panics[-1])[:MAX_FAILURE_CHARACTERS]
    last_line = re.sub(r"^[\d/]+ [\d:.]+ ", "", text.strip().rpartition("\n")[2])
    return f"exit code {result.exit_code}{last_line and f', after the line {last_line!r}'}"[:MAX_FAILURE_CHARACTERS]


def busy_place(output: bytes) -> str:
    """Return the innermost function outside the standard library in the traceback of the running goroutine."""
    running = re.search(
        r"(?s)\ngoroutine [1-9]\d* [^\n]*\[running.*?\n\n", output[-2_000_000:].decode(errors="replace")
    )
    calls = running[0].partition("\ncreated by")[0] if running else ""
    for function, file in re.findall(r"(\w+)\([^()\n]*\)\n\t(\S.*\.go:\d+)", calls):
        if not re.search(r"/src/(runtime|sync|time|internal|math|raftproof)/", file):
            return f", in {function} ({Path(file).name.removesuffix(':1')})"  # Go may give a loop's jump the line 1
    return ""


def simulation_overlay() -> Overlay:
    """Return the deterministic runtime, with the package raftproof/simulation. Raises ToolchainError."""
    overlay = Overlay(find_toolchain())
    overlay.add_package(SOURCES / "simulation")
    return overlay


def require_folder(folder: Path) -> Path:
    """Return the real path of a folder, as Go names its files. Raises UsageError."""
    try:
        if folder.is_dir():
            return folder.resolve()
    except OSError as error:
        raise UsageError(f"invalid FOLDER {folder}: {error.strerror}") from error
    raise UsageError(f"invalid FOLDER {folder}: expected a directory with Go files")


def folders_in(folder: Path) -> tuple[str, ...]:
    return tuple(sorted(path.name for path in folder.glob("[!.]*") if path.is_dir())[:MAX_FOLDERS])


def build_simulation(folder: Path, directory: Path) -> Program:
    """Build the main package in a folder, into a directory. Raises UsageError, ToolchainError and BuildError."""
    folder = require_folder(folder)
    if not any(b'"raftproof/simulation"' in file.read_bytes() for file in folder.glob("*.go") if file.is_file()):
        raise UsageError(
            f'no file in {folder} imports "raftproof/simulation": see `raftproof docs guides/threads`, '
            "or use `judge lab`"
        )
    program = directory / "simulation"
    simulation_overlay().go(folder, "build", "-buildmode=exe", "-ldflags=-w", "-o", str(program))
    if not program.stat().st_mode & 0o100:
        raise UsageError(f"{folder} is not a program: expected package main")
    return Program((str(program),), folders=folders_in(folder))
