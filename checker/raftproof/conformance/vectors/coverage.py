"""Branch coverage of the core, for every condition within an expression.

A trace function sees every bytecode instruction. A branch is a conditional jump with its outcome. Jumps from the same
place in the source count as one, because the compiler may duplicate code.
"""

import dis
import sys
from collections.abc import Callable, Iterator
from functools import cache
from inspect import CO_OPTIMIZED
from itertools import pairwise
from pathlib import Path
from types import CodeType, FrameType
from typing import Any, NamedTuple, TypeVar

from raftimpl.core import flow, members, raft, types

T = TypeVar("T")

CORE = {str(module.__file__): module.__name__.rpartition(".")[2] for module in (raft, flow, members, types)}
"""The modules whose branches are counted, by file: without the checks of inputs, which fail for no vector."""


class SourceRange(NamedTuple):
    """A part of the source. Columns count bytes from 0; an `end_column` of 0 means the whole line."""

    line: int
    column: int
    end_line: int
    end_column: int


class Jump(NamedTuple):
    """A conditional jump, and the offset of the instruction that follows if it does not jump."""

    place: SourceRange
    next_offset: int


class Branch(NamedTuple):
    """A branch of the core; without a `way` it stands for a call of the function.

    `way` is "jumps" or "goes on" for a condition: which of them means true depends on the compiler.
    """

    module: str
    function: str
    place: SourceRange
    way: str = ""


@cache
def jumps(code: CodeType) -> dict[int, Jump]:
    """Return the conditional jumps by offset."""
    found = {}
    for instruction, following in pairwise(dis.get_instructions(code)):
        is_jump = instruction.opcode in dis.hasjrel or instruction.opcode in dis.hasjabs
        at = instruction.positions
        if is_jump and at is not None and ("_IF_" in instruction.opname or instruction.opname == "FOR_ITER"):
            place = SourceRange(at.lineno or 0, at.col_offset or 0, at.end_lineno or 0, at.end_col_offset or 0)
            found[instruction.offset] = Jump(place, following.offset)
    return found


def call_branch(module: str, code: CodeType) -> Branch:
    return Branch(module, code.co_qualname, SourceRange(code.co_firstlineno, 0, code.co_firstlineno, 0))


def branches_of(call: Callable[[], T]) -> tuple[T, frozenset[Branch]]:
    """Call a function; return its result and the branches of the core that it takes."""
    taken: set[Branch] = set()

    def trace_call(frame: FrameType, event: str, _: Any) -> Callable[..., Any] | None:
        code = frame.f_code
        module = CORE.get(code.co_filename)
        if module is None:
            return None
        taken.add(call_branch(module, code))
        frame.f_trace_opcodes = True
        frame.f_trace_lines = False
        conditions = jumps(code)
        previous = -1

        def trace_instruction(frame: FrameType, event: str, _: Any) -> Callable[..., Any]:
            nonlocal previous
            if event == "opcode":
                if previous in conditions:
                    place, next_offset = conditions[previous]
                    way = "goes on" if frame.f_lasti == next_offset else "jumps"
                    taken.add(Branch(module, code.co_qualname, place, way))
                previous = frame.f_lasti
            return trace_instruction

        return trace_instruction

    before = sys.gettrace()
    sys.settrace(trace_call)
    try:
        result = call()
    finally:
        sys.settrace(before)
    return result, frozenset(taken)


def all_branches() -> Iterator[Branch]:
    for file, module in CORE.items():
        codes = [compile(Path(file).read_text(encoding="utf-8"), file, "exec")]
        while codes:
            code = codes.pop()
            codes += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
            if code.co_flags & CO_OPTIMIZED:  # a function, not the body of a module or class
                yield call_branch(module, code)
                for place, _ in jumps(code).values():
                    yield Branch(module, code.co_qualname, place, "jumps")
                    yield Branch(module, code.co_qualname, place, "goes on")
