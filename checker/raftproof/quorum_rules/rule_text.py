"""Quorum rules as text: arithmetic expressions in n, the number of servers.

Python's parser reads the text, but it is never executed: only the operations listed here are allowed.
"""

import ast
import operator
import warnings
from collections.abc import Callable
from functools import reduce
from itertools import islice, pairwise
from typing import Any

from raftproof.common.errors import UsageError
from raftproof.quorum_rules.rule_fractions import FractionRewriter

MAX_CHARACTERS = 200
MAX_NODES = 100
MAX_REWRITTEN_NODES = 2_000
"""The maximum number of syntax nodes in a rule after its fractions are rewritten. Each nested int() triples them."""
MAX_NUMBER = 10**9

ARITHMETIC: dict[type, Callable[[Any, Any], Any]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.FloorDiv: operator.floordiv,
    ast.Mod: operator.mod,
}
SIGNS: dict[type, Callable[[Any], Any]] = {ast.USub: operator.neg, ast.UAdd: operator.pos}
COMPARISONS: dict[type, Callable[[Any, Any], Any]] = {
    ast.Lt: operator.lt,
    ast.LtE: operator.le,
    ast.Gt: operator.gt,
    ast.GtE: operator.ge,
    ast.Eq: operator.eq,
    ast.NotEq: operator.ne,
}
CHOICES: dict[str, Callable[[Any, Any], Any]] = {"min": operator.le, "max": operator.ge}

EXPECTED = "expected an expression of n, numbers, + - * / // %, ceil, floor, min, max and 'a if n > 3 else b'"

Compute = Callable[[Any], Any]
"""A compiled rule expression: a function of n, which is an int or a symbolic number.

A symbolic number has the operators of an int, and a method `constant` that converts an int. Its comparisons return a
symbolic condition, whose method `choose` selects one of two values. The prover defines both classes.
"""


class RuleText:
    """A parsed quorum rule, callable with a number of servers or a symbolic one.

    Raises UsageError if the text is invalid. A call may raise ZeroDivisionError. With `is_maximum`, the text says how
    many servers there are at most, instead of at least.

    Attributes:
        text: The rule as the user wrote it.
        tree: The same rule in integer arithmetic.
    """

    def __init__(self, text: str, is_maximum: bool = False) -> None:
        self.text = " ".join(text.split())
        self.tree = without_fractions(parsed(self.text), self.text, is_maximum)
        self._compute = number(self.tree, self.text)

    def __call__(self, n: Any) -> Any:
        return self._compute(n)


def parsed(text: str, max_characters: int = MAX_CHARACTERS, max_nodes: int = MAX_NODES) -> ast.expr:
    if not text:
        raise UsageError(f"invalid rule '': {EXPECTED}")
    if len(text) > max_characters:
        raise UsageError(f"invalid rule {shown(text)}: expected at most {max_characters} characters, got {len(text):,}")
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            tree = ast.parse(text, mode="eval").body
    except (SyntaxError, ValueError, MemoryError, RecursionError) as error:
        raise UsageError(f"invalid rule {shown(text)}: syntax error; {EXPECTED}") from error
    if sum(1 for _ in ast.walk(tree)) > max_nodes:
        raise UsageError(f"invalid rule {shown(text)}: too complex; expected at most {max_nodes} syntax nodes")
    return tree


def shown(text: str) -> str:
    """Return a text escaped and shortened for an error message."""
    return ascii(text) if len(text) <= 60 else ascii(text[:57]) + "..."


def refusal(node: ast.expr, text: str, reason: str = "") -> UsageError:
    part = ast.get_source_segment(text, node) if text.isascii() else None
    where = f"{shown(part)} in the rule {shown(text)}" if part and part != text else f"rule {shown(text)}"
    return UsageError(f"invalid {where}: {reason or EXPECTED}")


def without_fractions(node: ast.expr, text: str, is_maximum: bool = False) -> ast.expr:
    """Return a number of servers in integer arithmetic. Raises UsageError if it is a fraction that is not rounded."""

    def limited(tree: ast.expr) -> ast.expr:
        if any(islice(ast.walk(tree), MAX_REWRITTEN_NODES, None)):
            raise UsageError(f"invalid rule {shown(text)}: too complex; expected fewer nested calls of int()")
        return tree

    rewriter = FractionRewriter(
        text,
        refusal=lambda part, reason: refusal(part, text, reason),
        evaluate=lambda constant: number(limited(constant), text)(0),
    )
    numerator, denominator = rewriter.quotient(node)
    number(limited(numerator), text)  # advice on rounding would not help a rule that has another fault
    if denominator != 1:
        raise refusal(node, text, rounding_advice(node, text, is_maximum))
    return numerator


def rounding_advice(node: ast.expr, text: str, is_maximum: bool) -> str:
    """Return how to write a fraction as a whole number of servers without changing its meaning.

    The rounding is not applied silently, because `(n+1)/2` is a majority in a textbook, but is unsafe in a Go program.
    """
    rounding, bound = ("floor", "at most") if is_maximum else ("ceil", "at least")
    fraction = ast.get_source_segment(text, node)
    advice = f"expected a whole number of servers; for {bound} {fraction} servers, write {rounding}({fraction})"
    match node:
        case (
            ast.BinOp(left=ast.BinOp(op=ast.Div()), op=ast.Add())
            | ast.BinOp(op=ast.Add(), right=ast.BinOp(op=ast.Div()))
        ):
            # Textbooks do not write n/2 + 1, but programs do.
            return f"{advice}. If your / is the integer division of C, Go or Java, write // instead"
    return advice


def number(node: ast.expr, text: str) -> Compute:
    """Compile a numeric expression into a function of n. Raises UsageError if the expression is not supported."""
    match node:
        case ast.Constant(value=int(value)) if not isinstance(value, bool):
            if value > MAX_NUMBER:
                raise refusal(node, text, f"expected a number up to {MAX_NUMBER:,}")
            return lambda n: value if isinstance(n, int) else n.constant(value)
        case ast.Name(id="n"):
            return lambda n: n
        case ast.UnaryOp(op=op, operand=operand) if type(op) in SIGNS:
            sign = SIGNS[type(op)]
            unsigned = number(operand, text)
            return lambda n: sign(unsigned(n))
        case ast.BinOp(left=left, op=op, right=right):
            if type(op) not in ARITHMETIC:
                raise refusal(node, text, f"** is not supported; {EXPECTED}" if isinstance(op, ast.Pow) else "")
            operation = ARITHMETIC[type(op)]
            a = number(left, text)
            b = number(right, text)
            return lambda n: operation(a(n), b(n))
        case ast.Call(func=ast.Name(id=name), args=[_, _, *_] as arguments, keywords=[]) if name in CHOICES:
            return best_of(CHOICES[name], [number(argument, text) for argument in arguments])
        case ast.IfExp(test=test, body=body, orelse=orelse):
            return if_else(condition(test, text), number(body, text), number(orelse, text))
        case _:
            raise refusal(node, text)


def condition(node: ast.expr, text: str) -> Compute:
    """Compile a condition into a function of n. Raises UsageError if the condition is not supported."""
    match node:
        case ast.Compare(left=left, ops=ops, comparators=others) if all(type(op) in COMPARISONS for op in ops):
            numbers = pairwise([number(part, text) for part in (left, *others)])
            return all_of([comparison(COMPARISONS[type(op)], a, b) for op, (a, b) in zip(ops, numbers, strict=True)])
        case ast.BoolOp(op=ast.And(), values=values):
            return all_of([condition(value, text) for value in values])
        case ast.BoolOp(values=values):
            return any_of([condition(value, text) for value in values])
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            return if_else(condition(operand, text), lambda _: False, lambda _: True)
        case _:
            raise refusal(node, text, "expected a comparison of numbers, with < <= > >= == !=, and, or, not")


def best_of(is_better: Callable[[Any, Any], Any], operands: list[Compute]) -> Compute:
    """Return a function of n that computes a minimum or a maximum. Python's own `min` and `max` would branch on n."""

    def better(a: Any, b: Any) -> Any:
        return choose(is_better(a, b), lambda _: a, lambda _: b, None)

    return lambda n: reduce(better, [operand(n) for operand in operands])


def comparison(compare: Callable[[Any, Any], Any], a: Compute, b: Compute) -> Compute:
    return lambda n: compare(a(n), b(n))


def all_of(conditions: list[Compute]) -> Compute:
    """Return the conjunction. As in Python, a condition is computed only if those before it hold."""
    return reduce(lambda rest, first: if_else(first, rest, lambda _: False), reversed(conditions))


def any_of(conditions: list[Compute]) -> Compute:
    return reduce(lambda rest, first: if_else(first, lambda _: True, rest), reversed(conditions))


def if_else(condition: Compute, then: Compute, otherwise: Compute) -> Compute:
    return lambda n: choose(condition(n), then, otherwise, n)


def choose(decided: Any, then: Compute, otherwise: Compute, n: Any) -> Any:
    """Compute one of two values, or both if the condition is symbolic."""
    if isinstance(decided, bool):
        return (then if decided else otherwise)(n)
    return decided.choose(then(n), otherwise(n))
