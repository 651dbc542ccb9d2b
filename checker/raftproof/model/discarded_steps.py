"""Finds a forgotten `return` before `Step(...)` in the source code of a process.

No search can find this mistake: a `step` that returns None rightly says that the input is not enabled. The states
behind the lost step would stay unexplored, and the verdict would be a wrong "holds".
"""

import ast
import inspect
import textwrap
from functools import lru_cache
from types import CodeType

from raftproof.errors import ModelError


def refuse_discarded_steps(process: object) -> None:
    """Raise ModelError if a method of the process has `Step(...)` as a statement of its own."""
    for name, method in inspect.getmembers_static(type(process), inspect.isfunction):
        code = method.__code__
        if "Step" in code.co_names and (line := _line_of_discarded_step(code)):
            raise ModelError(
                f"{code.co_filename}:{line}: {type(process).__name__}.{name} creates a Step and discards it: "
                "expected `return Step(...)`"
            )


@lru_cache(maxsize=1024)
def _line_of_discarded_step(code: CodeType) -> int | None:
    try:
        lines, first_line = inspect.getsourcelines(code)
        tree = ast.parse(textwrap.dedent("".join(lines)))
    except (OSError, SyntaxError):  # typed at a prompt, or a lambda within a longer statement
        return None
    for statement in ast.walk(tree):
        match statement:
            case ast.Expr(value=ast.Call(func=ast.Name(id="Step") | ast.Attribute(attr="Step"))):
                return first_line + statement.lineno - 1
    return None
