"""Find the places where our own code takes the truth of a result.

`if result:` looks like a test for None, but a violated result is false, and an inconclusive result raises an error. So
such a line drops exactly the counterexamples. There are two checks, because each has a blind spot:

- `guarded_bool` watches every test. It sees values of any static type, but only in the process of the test.
- `find_truth_tests` reads mypy's types. It sees code that runs in a subprocess or never, but no value of type Any.
  It also misses expressions after a non-ASCII character in their line, where mypy and `ast` count columns differently,
  and functions whose type variable has a list of values.
"""

import ast
import os
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from raftproof.common.verdict import HasVerdict

ROOT = Path(__file__).parent.parent.parent

PRODUCT_FOLDERS = tuple(
    ROOT / name for name in ("spec", "impl", "checker", "server", "examples/libraries", "benchmarks")
)

ADVICE = "takes the truth of a result: write `is not None`, or read its verdict"

REAL_BOOL = HasVerdict.__bool__


def guarded_bool(result: HasVerdict) -> bool:
    """Replace `HasVerdict.__bool__`, and fail the test if the caller is our own code."""
    __tracebackhide__ = True
    caller = sys._getframe(1)
    if any(map(Path(caller.f_code.co_filename).is_relative_to, PRODUCT_FOLDERS)):
        # This raises a BaseException, which the caller cannot swallow with `except Exception`.
        pytest.fail(f"{caller.f_code.co_filename}:{caller.f_lineno} {ADVICE}")
    return REAL_BOOL(result)


def conditions(tree: ast.AST) -> Iterator[ast.expr]:
    """Yield the expressions whose truth Python takes."""
    for node in ast.walk(tree):
        match node:
            case ast.If(test) | ast.While(test) | ast.IfExp(test) | ast.Assert(test) | ast.UnaryOp(ast.Not(), test):
                yield test
            case ast.Call(ast.Name("bool"), [test]) | ast.match_case(guard=ast.expr() as test):
                yield test
            case ast.Call(ast.Name("any" | "all"), [ast.GeneratorExp(item)]):
                yield item
            case ast.Call(ast.Name("filter"), [ast.Constant(None), ast.GeneratorExp(item)]):
                yield item
            case ast.comprehension(ifs=tests):
                yield from tests
            case ast.BoolOp(values=operands):
                yield from operands[:-1]  # the last operand is the value of the whole expression


def collections_of_conditions(tree: ast.AST) -> Iterator[ast.expr]:
    """Yield the iterables of whose items Python takes the truth."""
    for node in ast.walk(tree):
        match node:
            case ast.Call(ast.Name("any" | "all"), [items]):
                yield items
            case ast.Call(ast.Name("filter" | "map"), [ast.Constant(None) | ast.Name("bool"), items]):
                yield items


def may_be_result(mypy_type: Any, in_items: bool = False) -> bool:
    """Return whether a value of a type may be a result or, with `in_items`, may contain one."""
    from mypy import types

    match proper := types.get_proper_type(mypy_type):
        case types.UnionType():
            return any(may_be_result(member, in_items) for member in proper.items)
        case types.TypeVarType():
            return may_be_result(proper.upper_bound, in_items)
        case types.TupleType() if in_items:
            return any(map(may_be_result, proper.items))
        case types.Instance() if in_items:
            return any(map(may_be_result, proper.args))
        case types.Instance():
            return proper.type.has_base(f"{HasVerdict.__module__}.{HasVerdict.__name__}")
    return False


class TruthTest(NamedTuple):
    path: Path
    line: int
    expression: str


def find_truth_tests(paths: Sequence[str]) -> list[TruthTest]:
    """Return the places in some files and folders that take the truth of a result. This takes a minute or two."""
    from mypy.build import build
    from mypy.main import process_options
    from mypy.server.subexpr import get_subexpressions

    sources, options = process_options(["--no-incremental", f"--cache-dir={os.devnull}", *paths])
    options.export_types = True
    options.preserve_asts = True
    checked = build(sources, options)
    found = []
    for source in sources:
        path = Path(source.path)
        if path.suffix != ".py":
            continue
        type_at = {
            (node.line, node.column, node.end_line, node.end_column): checked.types[node]
            for node in get_subexpressions(checked.files[source.module])
            if node in checked.types
        }
        tree = ast.parse(path.read_text(encoding="utf-8"))
        for nodes, in_items in ((conditions(tree), False), (collections_of_conditions(tree), True)):
            for node in nodes:
                place = (node.lineno, node.col_offset, node.end_lineno, node.end_col_offset)
                if may_be_result(type_at.get(place), in_items):
                    found.append(TruthTest(path, node.lineno, ast.unparse(node)))
    return found
