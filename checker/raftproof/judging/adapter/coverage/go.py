"""Read the coverage data of an adapter that was built with `go build -cover`, through `go tool covdata`."""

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
from raftproof.judging.adapter.coverage.uncovered_code import CodeBlock, MeasuredFunction, NoCoverageError

BLOCK = re.compile(r"^(.+):(\d+)\.(\d+),(\d+)\.(\d+) (\d+) (\d+)$", re.MULTILINE)
"""Matches a line of a Go coverage profile: the file, the block's range, its number of statements and its hit count."""

FUNCTION = re.compile(r"^(.+):(\d+):\s+\*?(\S+)\s+[\d.]+%$", re.MULTILINE)
GENERATED = re.compile(r"// Code generated .* DO NOT EDIT\.")
FAILURE = re.compile(r"[\s{]*(//.*\s+)*[\w.()]*\b(panic|fatal)\w*\(", re.IGNORECASE)


def read_go_functions(recording: CoverageRecording, command: str) -> list[MeasuredFunction]:
    """Return the library's functions, each with the blocks that did and did not run. Raises NoCoverageError."""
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
    directories = source_directories(command)
    sources = {file: find_source(file, names[file], directories) for file in names}
    files = library_files(sources, recording.packages)
    if not files:
        wanted = ", ".join(recording.packages) or "the library"
        raise NoCoverageError(f"the adapter measures no package of {wanted}; add its import path to -coverpkg")
    return [function for file in files for function in functions_in(file, names[file], blocks[file], sources[file])]


def run_covdata(directory: Path, *arguments: str) -> str:
    try:
        done = subprocess.run(["go", "tool", "covdata", *arguments], cwd=directory, capture_output=True, text=True)
    except OSError as error:
        raise NoCoverageError(f"reading the adapter's counters needs `go` in PATH: {error.strerror}") from error
    if done.returncode:
        raise NoCoverageError(f"`go tool covdata` failed: {' '.join(done.stderr.split())}")
    return done.stdout


def source_directories(command: str) -> list[Path]:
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


def find_source(file: str, names: Mapping[int, str], directories: Iterable[Path]) -> list[str]:
    """Search `directories` for the source of a measured file, and return its lines, or [] if it is not found.

    `names` maps line numbers to function names. A file is accepted only if it defines those functions at those lines,
    which rules out other files of the same name.
    """
    for directory in directories:
        with suppress(OSError, IndexError):
            lines = (directory / PurePosixPath(file).name).read_text(encoding="utf-8", errors="replace").split("\n")
            # Go reports the line of the opening brace, which may end a signature of several lines.
            if all("{" in lines[line - 1] and is_declared(name, lines[:line]) for line, name in names.items()):
                return lines
    return []


def is_declared(name: str, lines: Sequence[str]) -> bool:
    return name.rpartition(".")[2] in next((line for line in reversed(lines) if line.startswith("func ")), "")


def library_files(sources: Mapping[str, Sequence[str]], packages: Sequence[str]) -> list[str]:
    """Select the files whose coverage is reported: those of the Raft library, without generated code.

    If the user named `packages`, their files are selected. Otherwise, we omit the adapter's code, which is in the
    packages `kit` and `main`. If that leaves nothing, the library may be part of `main`, so `main` is selected.
    """
    files = [file for file, lines in sources.items() if not any(map(GENERATED.match, lines))]
    if packages:
        prefixes = tuple(package.removesuffix("...").rstrip("/") + "/" for package in packages)
        return [file for file in files if file.startswith(prefixes)]
    files = [file for file in files if "package kit" not in sources[file]]
    return [file for file in files if "package main" not in sources[file]] or files


def functions_in(
    file: str, names: Mapping[int, str], blocks: Iterable[tuple[int, ...]], source: Sequence[str]
) -> Iterator[MeasuredFunction]:
    starts = sorted(names)
    by_start: dict[int, list[CodeBlock]] = defaultdict(list)
    for line, column, end_line, _, statements, count in sorted(blocks):
        position = bisect_right(starts, line) - 1
        # Function literals in package variables have blocks, too, but belong to no function.
        if position >= 0 and not any(text.startswith("var ") for text in source[starts[position] : line]):
            only_fails = bool(FAILURE.match("\n".join(source[line - 1 : end_line])[column - 1 :]))
            by_start[starts[position]].append(CodeBlock(line, end_line, statements, count > 0, only_fails))
    return (MeasuredFunction(file, names[start], start, own, source) for start, own in by_start.items())
