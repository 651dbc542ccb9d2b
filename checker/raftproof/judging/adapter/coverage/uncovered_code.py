"""The functions and branches of a library that never ran, independently of its language."""

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path
from typing import Literal, NamedTuple

from raftproof.judging.adapter.coverage.source_text import NO_CODE, text_of

MAX_EXCERPT_LINES = 8

GapKind = Literal["function", "branch", "condition", "assertion"]
LeftOutReason = Literal["generated", "kit", "adapter"]
Unit = Literal["statement", "line"]


class NoCoverageError(Exception):
    """Raised when there is no coverage data. The message says why, and what to do."""


class CodeBlock(NamedTuple):
    """Statements that always run together. `only_fails` marks a block that merely panics or raises."""

    line: int
    end_line: int
    statements: int
    has_run: bool
    only_fails: bool = False


class MeasuredFunction(NamedTuple):
    """A function with its blocks in source order."""

    name: str
    line: int
    has_run: bool
    blocks: Sequence[CodeBlock]
    one_way_lines: Sequence[int] = ()
    """The lines of conditions whose untaken branch is empty, such as an always true `if` without an `else`."""


class MeasuredFile(NamedTuple):
    """The functions of one file. `name` is its path, or in Go its import path. `source` is [] if it was not found."""

    name: str
    source: Sequence[str]
    functions: Sequence[MeasuredFunction]
    directory: Path | None

    def is_in_main(self) -> bool:
        """Return whether the file is in Go's package `main`."""
        return self.name.endswith(".go") and any(text.split()[:2] == ["package", "main"] for text in self.source)


@dataclass(frozen=True)
class CodeGap:
    """Consecutive lines that never ran.

    Attributes:
        kind: A "function" was never called. A "branch" is part of a function that was called. A "condition" ran, but
            always with the same outcome. An "assertion" is a branch that only panics or raises.
        statements: The size of the gap, in the `unit` of the coverage.
        excerpt: The first source lines, by line number. They may begin with the condition before the gap.
    """

    kind: GapKind
    file: str
    function: str
    line: int
    end_line: int
    statements: int
    excerpt: dict[int, str]


@dataclass(frozen=True)
class CodeCoverage:
    """How much of a library's code the suite has run.

    Attributes:
        not_measured: Why there are no figures, and how to get them; empty if coverage was measured.
        tool: Where the figures come from: the coverage tool of the library's language, or "LCOV".
        unit: What `statements` counts. LCOV has only lines.
        root: The common directory or import path of the measured files. Gaps name their files relative to it.
        is_only_main: Whether only Go's package `main` was measured, which may be the adapter without its library.
        lost_processes: The adapter processes that were killed, or wrote no data. Code in `gaps` may have run in them.
        gaps: First the functions that never ran, the largest first, and then the other gaps, by file and line.
        left_out: The measured files that do not count, each with the reason.
        without_source: The files whose source was not found. They may be generated, or belong to the adapter.
    """

    not_measured: str = ""
    tool: str = ""
    unit: Unit = "statement"
    root: str = ""
    functions: int = 0
    functions_run: int = 0
    statements: int = 0
    statements_run: int = 0
    is_only_main: bool = False
    lost_processes: int = 0
    gaps: tuple[CodeGap, ...] = ()
    left_out: dict[str, LeftOutReason] = field(default_factory=dict)
    without_source: tuple[str, ...] = ()


def summarize_coverage(files: Sequence[MeasuredFile]) -> CodeCoverage:
    """Return the figures and the gaps of the library's files, of which there must be at least one."""
    root = os.path.commonpath([os.path.dirname(file.name) for file in files])
    files = [file._replace(name=file.name.removeprefix(root).removeprefix("/")) for file in files]
    functions = [function for file in files for function in file.functions]
    blocks = [block for function in functions for block in function.blocks]
    gaps = [gap for file in files for function in file.functions for gap in find_gaps(file, function)]
    gaps.sort(key=lambda gap: (-gap.statements if gap.kind == "function" else 1, gap.file, gap.line))
    return CodeCoverage(
        root=root,
        functions=len(functions),
        functions_run=sum(function.has_run for function in functions),
        statements=sum(block.statements for block in blocks),
        statements_run=sum(block.statements for block in blocks if block.has_run),
        is_only_main=all(file.is_in_main() for file in files),
        gaps=tuple(gaps),
        without_source=tuple(sorted(file.name for file in files if not file.source)),
    )


def find_gaps(file: MeasuredFile, function: MeasuredFunction) -> Iterator[CodeGap]:
    def gap_of(kind: GapKind, line: int, blocks: Sequence[CodeBlock], excerpt_line: int) -> CodeGap:
        end_line = max([line, *(block.end_line for block in blocks)])
        size = sum(block.statements for block in blocks)
        excerpt = excerpt_of(file.source, excerpt_line, end_line)
        return CodeGap(kind, file.name, function.name, line, end_line, size, excerpt)

    if not function.has_run:
        yield gap_of("function", function.line, function.blocks, function.line)
        return
    for has_run, group in groupby(function.blocks, key=lambda block: block.has_run):
        if not has_run:
            blocks = list(group)
            line = blocks[0].line
            earlier = range(1, min(line, len(file.source)))
            context = next((number for number in reversed(earlier) if is_code(file.source, number)), line)
            yield gap_of("assertion" if all(block.only_fails for block in blocks) else "branch", line, blocks, context)
    for line in function.one_way_lines:
        yield gap_of("condition", line, [], line)


def is_code(source: Sequence[str], line: int) -> bool:
    return not NO_CODE.match(text_of(source, line))


def excerpt_of(source: Sequence[str], line: int, end_line: int) -> dict[int, str]:
    """Return the first few lines of some code, keyed by line number, without comments and blank lines."""
    lines = range(line, min(end_line, len(source)) + 1)
    numbers = [number for number in lines if is_code(source, number) or source[number - 1].strip().startswith("}")]
    return {number: source[number - 1] for number in numbers[:MAX_EXCERPT_LINES]}
