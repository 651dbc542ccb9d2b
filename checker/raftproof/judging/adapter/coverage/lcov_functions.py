"""Turn the records of an LCOV file into functions with their lines, whichever tool has written the file."""

import re
import sys
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from raftproof.judging.adapter.coverage.lcov import LcovFile, LineRange, parse_lcov
from raftproof.judging.adapter.coverage.source_text import (
    FAILURE,
    NO_CODE,
    declaration_line,
    indentation,
    last_line_of_function,
    read_source,
    text_of,
)
from raftproof.judging.adapter.coverage.uncovered_code import CodeBlock, MeasuredFile, MeasuredFunction

ANONYMOUS = re.compile(r"\{(closure|lambda|async_)|\$_\d|'lambda|^<\w+_initializer>$|^\(anonymous_\d+\)$")
"""Matches the name that a tool gives to a closure. Its lines count as part of the function that contains it."""

ASSERTION = re.compile(r"\s*\w*assert\w*\b", re.IGNORECASE)
OPERATOR = re.compile(r"\boperator(\(\)|\[\]|[-<>=*]+)|->")
BRACKETS = re.compile(r"(?<!^)<[^<>]*>|\([^()]*\)|\[[^\[\]]*\]")
HIDDEN_BRACKETS = ("<>()[]", "\x01\x02\x03\x04\x05\x06")


def read_lcov(text: str) -> list[MeasuredFile]:
    """Return the files of an LCOV report, whose paths may be relative to the working directory.

    Raises NoCoverageError for invalid LCOV.
    """
    files = []
    for name, records in parse_lcov(text).items():
        path = Path(name).absolute()
        source = read_source(path)
        files.append(MeasuredFile(str(path), source, list(functions_in(records, source)), path.parent))
    return files


def short_name(name: str) -> str:
    """Reduce the name of a function in C++ or Rust to its last two parts, such as `Raft::step`."""
    if name == "(empty-report)":  # c8's one function for a module that was never loaded
        return "(the whole file)"
    if "::" not in name and not re.match(r"[^(]+\(", name):
        return name
    name = OPERATOR.sub(lambda operator: operator[0].translate(str.maketrans(*HIDDEN_BRACKETS)), name)
    removed = 1
    while removed:
        name, removed = BRACKETS.subn("", name)
    name = re.sub(r"^<(.*?)( as .*)?>", r"\1", name)  # Rust's <Type as Trait>::method
    name = re.sub(r"( const| volatile| &&?| )+(?=::|$)", "", name)
    name = re.sub(r"^(?:(?!operator )\S)*(?: (?:(?!operator )\S)*)* (?=\S)", "", name)  # a template's return type
    parts = [part for part in name.split("::") if part]
    return "::".join(parts[-2:]).translate(str.maketrans(*reversed(HIDDEN_BRACKETS)))


def functions_in(records: LcovFile, source: Sequence[str]) -> Iterator[MeasuredFunction]:
    names = {}
    for lines, instances in sorted(records.names.items()):
        if name := next((name for name in map(short_name, instances) if not ANONYMOUS.search(name)), None):
            names[lines] = name
    # c8 measures every line, and llvm-cov counts a missing `else` at the closing brace.
    measured = sorted(line for line in records.lines if line > len(source) or not NO_CODE.match(source[line - 1]))
    declarations = {lines: declaration_line(source, name, lines.line) for lines, name in names.items()}
    own_lines = assign_lines(measured, {lines: last_line(lines, declarations[lines], source) for lines in names})
    untaken = {line for (line, _), is_taken in records.branches.items() if not is_taken}
    for lines, name in names.items():
        has_run = lines in records.called
        # A declaration may run, as in Python, although its function is never called.
        has_line_run = {line: records.lines[line] for line in own_lines[lines] if has_run or not records.lines[line]}
        yield MeasuredFunction(
            name,
            declarations[lines],
            has_run,
            list(blocks_of(has_line_run, source)),
            one_way_lines(has_line_run, untaken, source),
        )


def last_line(function: LineRange, declaration: int, source: Sequence[str]) -> int:
    if not source:
        return function.end or sys.maxsize  # the next function takes over the later lines
    guess = last_line_of_function(source, declaration)
    # JaCoCo's last line may precede the body of a lambda, so a closing brace is the better evidence.
    is_closed = text_of(source, guess).lstrip().startswith("}")
    return max(function.end, guess) if is_closed or not function.end else function.end


def assign_lines(measured: Sequence[int], ends: Mapping[LineRange, int]) -> Mapping[LineRange, list[int]]:
    """Give each of the sorted lines to the innermost function that contains it. `ends` has their last lines."""
    owners: dict[int, LineRange] = {}
    for function in sorted(ends, key=lambda function: (function.line, -ends[function])):
        inside = measured[bisect_left(measured, function.line) : bisect_right(measured, ends[function])]
        owners |= dict.fromkeys(inside, function)
    own_lines = defaultdict(list)
    for line, function in sorted(owners.items()):
        own_lines[function].append(line)
    return own_lines


def blocks_of(has_line_run: Mapping[int, bool], source: Sequence[str]) -> Iterator[CodeBlock]:
    failure_depth = None  # the indentation of a failing statement, whose arguments may continue on further lines
    for line, has_run in has_line_run.items():
        text = text_of(source, line)
        if failure_depth is None or indentation(text) <= failure_depth:
            failure_depth = indentation(text) if FAILURE.match(text) else None
        yield CodeBlock(line, line, 1, has_run, failure_depth is not None)


def one_way_lines(has_line_run: Mapping[int, bool], untaken: set[int], source: Sequence[str]) -> list[int]:
    """Return the conditions with an untaken branch, except those that explain lines which never ran."""
    conditions: list[int] = []
    has_previous_run = False
    for line, has_run in has_line_run.items():
        text = text_of(source, line)
        if has_run and line in untaken and not ASSERTION.match(text):
            conditions.append(line)
        elif has_previous_run and not has_run:
            enclosing = [own for own in conditions if indentation(text_of(source, own)) <= indentation(text)]
            conditions = [own for own in conditions if own not in enclosing[-1:]]
        has_previous_run = has_run
    return conditions
