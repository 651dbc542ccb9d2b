"""The functions and branches of a library that never ran, independently of its language."""

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Literal, NamedTuple

MAX_EXCERPT_LINES = 8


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
    """A function with its blocks in source order. `source` contains the lines of its file, if the file was found."""

    file: str
    name: str
    line: int
    blocks: Sequence[CodeBlock]
    source: Sequence[str]
    one_way_lines: Sequence[int] = ()
    """The lines of conditions whose untaken branch is empty, such as an always true `if` without an `else`."""


@dataclass(frozen=True)
class CodeGap:
    """Consecutive lines that never ran.

    Attributes:
        kind: A "function" was never called. A "branch" is part of a function that was called. A "condition" ran, but
            always with the same outcome. An "assertion" is a branch that only panics or raises.
        excerpt: The first source lines, by line number. They may begin with the condition before the gap.
    """

    kind: Literal["function", "branch", "condition", "assertion"]
    file: str
    function: str
    line: int
    end_line: int
    excerpt: dict[int, str]


@dataclass(frozen=True)
class CodeCoverage:
    """How much of a library's code the suite has run.

    Attributes:
        not_measured: Why there are no figures, and how to get them; empty if coverage was measured.
        tool: The coverage tool of the library's language.
        root: The common directory or import path of the measured files. Gaps name their files relative to it.
        is_only_main: Whether only Go's package `main` was measured, which may be the adapter without its library.
        lost_processes: The adapter processes that ended without writing data. Code in `gaps` may have run in them.
    """

    not_measured: str = ""
    tool: str = ""
    root: str = ""
    functions: int = 0
    functions_run: int = 0
    statements: int = 0
    statements_run: int = 0
    is_only_main: bool = False
    lost_processes: int = 0
    gaps: tuple[CodeGap, ...] = ()


def summarize_coverage(tool: str, functions: Sequence[MeasuredFunction], lost_processes: int) -> CodeCoverage:
    root = os.path.commonpath([os.path.dirname(function.file) for function in functions])
    functions = [function._replace(file=function.file.removeprefix(f"{root}/")) for function in functions]
    blocks = [block for function in functions for block in function.blocks]
    gaps = sorted((gap for function in functions for gap in find_gaps(function)), key=lambda gap: (gap.file, gap.line))
    return CodeCoverage(
        tool=tool,
        root=root,
        functions=len(functions),
        functions_run=len(functions) - sum(gap.kind == "function" for gap in gaps),
        statements=sum(block.statements for block in blocks),
        statements_run=sum(block.statements for block in blocks if block.has_run),
        is_only_main=all("package main" in function.source for function in functions),
        lost_processes=lost_processes,
        gaps=tuple(gaps),
    )


def find_gaps(function: MeasuredFunction) -> Iterator[CodeGap]:
    file, name, source = function.file, function.name, function.source
    if not any(block.has_run for block in function.blocks):
        yield CodeGap("function", file, name, function.line, function.blocks[-1].end_line, {})
        return
    for has_run, group in groupby(function.blocks, key=lambda block: block.has_run):
        if not has_run:
            blocks = list(group)
            line, end_line = blocks[0].line, blocks[-1].end_line
            is_assertion = all(block.only_fails for block in blocks)
            excerpt = excerpt_of(source, line, end_line)
            yield CodeGap("assertion" if is_assertion else "branch", file, name, line, end_line, excerpt)
    for line in function.one_way_lines:
        yield CodeGap("condition", file, name, line, line, {line: source[line - 1]})


def excerpt_of(source: Sequence[str], line: int, end_line: int) -> dict[int, str]:
    """Return the first few lines of some uncovered code for a report, keyed by line number.

    One line of context is included. Comments and blank lines are omitted.
    """

    def is_code(number: int) -> bool:
        text = source[number - 1].strip() if number <= len(source) else ""
        return bool(text) and not text.startswith(("//", "#"))

    context = next(filter(is_code, range(line - 1, 0, -1)), line)
    numbers = list(filter(is_code, range(context, end_line + 1)))
    return {number: source[number - 1] for number in numbers[:MAX_EXCERPT_LINES]}
