"""Read the coverage data of an adapter that was built with `go build -cover`. Go's tools cannot write LCOV."""

import os
import re
import shlex
import shutil
import subprocess
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path, PurePosixPath

from raftproof.judging.adapter.coverage.recording import GO_COUNTERS, GO_METADATA, CoverageRecording
from raftproof.judging.adapter.coverage.source_text import FAILURE, read_source, text_of
from raftproof.judging.adapter.coverage.uncovered_code import CodeBlock, MeasuredFile, MeasuredFunction, NoCoverageError

BLOCK = re.compile(r"^(.+):(\d+)\.(\d+),(\d+)\.(\d+) (\d+) (\d+)$", re.MULTILINE)
"""Matches a line of a Go coverage profile: the file, the block's range, its number of statements and its hit count."""

FUNCTION = re.compile(r"^(.+):(\d+):\s+\*?(\S+)\s+[\d.]+%$", re.MULTILINE)
"""Matches a line of `go tool covdata func`: the file, the line of the function's first block, and its name."""

DECLARATION = re.compile(r"(func|var)\b")
BEFORE_STATEMENT = re.compile(r"[\s{]*(//.*\s+)*")


def read_go_files(recording: CoverageRecording, command: str) -> list[MeasuredFile]:
    """Return the measured files, or only those of the packages that the user has named. Raises NoCoverageError."""
    if not recording.files(GO_COUNTERS):
        raise NoCoverageError("the adapter wrote no counters; it must exit by itself when its stdin ends")
    inputs = "-i=" + ",".join(sorted({file.parent.name for file in recording.files(GO_METADATA)}))
    run_covdata(recording.directory, "textfmt", inputs, "-o=profile")
    if kept := os.environ.get("GOCOVERDIR"):  # the user expects the data there, for Go's own tools
        with suppress(NoCoverageError):
            run_covdata(recording.directory, "merge", inputs, f"-o={Path(kept).absolute()}")
    names: dict[str, dict[int, str]] = defaultdict(dict)
    for file, line, name in FUNCTION.findall(run_covdata(recording.directory, "func", inputs)):
        names[file][int(line)] = name
    blocks: dict[str, list[tuple[int, ...]]] = defaultdict(list)
    for file, *numbers in BLOCK.findall((recording.directory / "profile").read_text(encoding="utf-8")):
        blocks[file].append(tuple(map(int, numbers)))
    prefixes = tuple(package.removesuffix("...").rstrip("/") + "/" for package in recording.packages)
    files = [file for file in names if file.startswith(prefixes or "")]
    if not files:
        wanted = ", ".join(recording.packages) or "the library"
        raise NoCoverageError(f"the adapter measures no package of {wanted}; add its import path to -coverpkg")
    directories = directories_in_program(command)
    measured = [measured_file(file, names[file], blocks[file], directories) for file in files]
    if unknown := {str(PurePosixPath(file.name).parent) for file in measured if not file.source}:
        directories += package_directories(unknown)
        return [measured_file(file, names[file], blocks[file], directories) for file in files]
    return measured


def run_covdata(directory: Path, *arguments: str) -> str:
    try:
        done = subprocess.run(["go", "tool", "covdata", *arguments], cwd=directory, capture_output=True, text=True)
    except OSError as error:
        raise NoCoverageError(f"reading the adapter's counters needs `go` in PATH: {error.strerror}") from error
    if done.returncode:
        raise NoCoverageError(f"`go tool covdata` failed: {' '.join(done.stderr.split())}")
    return done.stdout


def directories_in_program(command: str) -> list[Path]:
    """Return the directories from which the adapter was compiled, so that a report can quote uncovered code.

    Go's coverage data names files only by import path. But a Go binary contains the real paths for its stack traces, so
    we extract them from the binary.
    """
    directories = {Path.cwd()}
    for program in filter(None, map(shutil.which, shlex.split(command))):
        with suppress(OSError):
            paths = re.findall(rb"\0(/[^\0\n]{1,1000})/[^/\0]+\.go(?=\0)", Path(program).read_bytes())
            directories.update(Path(os.fsdecode(path)) for path in paths)
    return sorted(directories)


def package_directories(packages: Iterable[str]) -> list[Path]:
    """Ask the module in the working directory for its packages, because -trimpath removes paths from a binary."""
    command = ["go", "list", "-e", "-f", "{{.Dir}}", "--", *sorted(packages)]
    listed = subprocess.run(command, env=os.environ | {"GOPROXY": "off"}, capture_output=True)
    return [Path(os.fsdecode(line)) for line in listed.stdout.splitlines() if line]


def measured_file(
    file: str, names: Mapping[int, str], blocks: Iterable[tuple[int, ...]], directories: Iterable[Path]
) -> MeasuredFile:
    """Find the source of a file in one of the `directories`, and assign the file's blocks to its functions.

    `names` maps the line of each function's first block to the function's name. A source file is accepted only if those
    lines are in those functions, which rules out other files of the same name.
    """
    for directory in directories:
        source = read_source(directory / PurePosixPath(file).name)
        if all(is_in_function(source, line, name) for line, name in names.items()):
            return MeasuredFile(file, source, list(functions_in(names, blocks, source)), directory)
    return MeasuredFile(file, [], list(functions_in(names, blocks, [])), None)


def is_in_function(source: Sequence[str], line: int, name: str) -> bool:
    declaration = text_of(source, enclosing_declaration(source, line))
    return line <= len(source) and name.rpartition(".")[2] in re.findall(r"\w+", declaration)


def enclosing_declaration(source: Sequence[str], line: int) -> int:
    """Return the line that starts the top-level function or variable around `line`, or `line` without a source."""
    earlier = range(min(line, len(source)), 0, -1)
    return next((number for number in earlier if DECLARATION.match(source[number - 1])), line)


def functions_in(
    names: Mapping[int, str], blocks: Iterable[tuple[int, ...]], source: Sequence[str]
) -> Iterator[MeasuredFunction]:
    starts = sorted(names)
    by_start: dict[int, list[CodeBlock]] = defaultdict(list)
    for line, column, end_line, end_column, statements, count in sorted(blocks):
        position = bisect_right(starts, line) - 1
        # Function literals in package variables have blocks, too, but belong to no function.
        if position >= 0 and not text_of(source, enclosing_declaration(source, line)).startswith("var"):
            text = BEFORE_STATEMENT.sub("", "\n".join(source[line - 1 : end_line])[column - 1 :], count=1)
            last_line = max(line, end_line - 1) if end_column == 1 else end_line  # the end is exclusive
            by_start[starts[position]].append(
                CodeBlock(line, last_line, statements, count > 0, bool(FAILURE.match(text)))
            )
    for start, own in by_start.items():
        has_run = any(block.has_run for block in own)
        yield MeasuredFunction(names[start], enclosing_declaration(source, start), has_run, own)
