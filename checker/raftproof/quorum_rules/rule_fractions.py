"""Rewrites the fractions in a rule as integer arithmetic: `ceil((N + 1) / 2)` becomes `-(-(n + 1) // 2)`.

The result is exact for every n, which Python's floats are not. The provers of quorums and of code both read it.
"""

import ast
import math
import re
from collections.abc import Callable, Sequence
from fractions import Fraction
from typing import NamedTuple

from raftproof.common.errors import UsageError

SIZE_NAMES = ("n", "N")
ROUNDINGS = ("ceil", "floor", "int")
MAX_SHIFT_BITS = 29


class Quotient(NamedTuple):
    """An integer expression, divided by a positive number."""

    numerator: ast.expr
    denominator: int = 1


def function_name(call: ast.Call) -> str:
    """Return the name of the called function, without "math."; "" if it has no such name."""
    match call.func:
        case ast.Name(id=name) | ast.Attribute(value=ast.Name(id="math"), attr="ceil" | "floor" as name):
            return name
    return ""


def times(expression: ast.expr, factor: int) -> ast.expr:
    return expression if factor == 1 else ast.BinOp(ast.Constant(factor), ast.Mult(), expression)


def negated(expression: ast.expr) -> ast.expr:
    return ast.UnaryOp(ast.USub(), expression)


def round_quotient(rounding: str, quotient: Quotient) -> ast.expr:
    numerator, denominator = quotient
    if denominator == 1:
        return numerator
    down = ast.BinOp(numerator, ast.FloorDiv(), ast.Constant(denominator))
    up = negated(ast.BinOp(negated(numerator), ast.FloorDiv(), ast.Constant(denominator)))
    if rounding == "int":  # rounds towards zero
        return ast.IfExp(ast.Compare(numerator, [ast.GtE()], [ast.Constant(0)]), down, up)
    return up if rounding == "ceil" else down


class FractionRewriter(NamedTuple):
    """Rewrites the syntax of one rule. Unknown syntax is left as it is, for the caller to refuse.

    Attributes:
        text: The rule, for the digits of its decimal numbers.
        refusal: Returns the error for a part of the rule, given the reason.
        evaluate: Returns the value of an integer expression that does not contain n.
    """

    text: str
    refusal: Callable[[ast.expr, str], UsageError]
    evaluate: Callable[[ast.expr], int]

    def quotient(self, node: ast.expr) -> Quotient:
        """Return an expression as a quotient. A condition has the denominator 1. Raises UsageError."""
        match node:
            case ast.Name(id=name) if name in SIZE_NAMES:
                return Quotient(ast.Name("n"))
            case ast.Constant(value=float()):
                return self._decimal(node)
            case ast.UnaryOp(op=op, operand=operand):
                numerator, denominator = self.quotient(operand)
                return Quotient(ast.copy_location(ast.UnaryOp(op, numerator), node), denominator)
            case ast.BinOp():
                return self._arithmetic(node)
            case ast.Call(args=[argument], keywords=[]) if function_name(node) in ROUNDINGS:
                return Quotient(round_quotient(function_name(node), self.quotient(argument)))
            case ast.Call(func=ast.Name(id="min" | "max"), args=arguments, keywords=[]):
                numerators, denominator = self._over_common_denominator(arguments)
                return Quotient(ast.copy_location(ast.Call(node.func, numerators, []), node), denominator)
            case ast.IfExp(test=test, body=body, orelse=orelse):
                (then, otherwise), denominator = self._over_common_denominator([body, orelse])
                return Quotient(ast.IfExp(self.quotient(test).numerator, then, otherwise), denominator)
            case ast.Compare(left=left, ops=ops, comparators=others):
                (first, *rest), _ = self._over_common_denominator([left, *others])
                return Quotient(ast.copy_location(ast.Compare(first, ops, rest), node))
            case ast.BoolOp(op=op, values=values):
                conditions = [self.quotient(value).numerator for value in values]
                return Quotient(ast.copy_location(ast.BoolOp(op, conditions), node))
        return Quotient(node)

    def _decimal(self, node: ast.expr) -> Quotient:
        # The parser has rounded 0.1 to a float, so the value is taken from the digits.
        digits = ast.get_source_segment(self.text, node) or ""
        if not re.fullmatch(r"\d*\.\d*", digits):
            raise self.refusal(node, "expected a decimal number such as 0.75")
        value = Fraction(digits)
        return Quotient(ast.Constant(value.numerator), value.denominator)

    def _arithmetic(self, node: ast.BinOp) -> Quotient:
        match node.op, node.right:
            case ast.Add() | ast.Sub() | ast.Mod() | ast.FloorDiv(), _:
                (a, b), denominator = self._over_common_denominator([node.left, node.right])
                return Quotient(ast.BinOp(a, node.op, b), 1 if isinstance(node.op, ast.FloorDiv) else denominator)
            case ast.Mult(), _:
                left, right = self.quotient(node.left), self.quotient(node.right)
                product = ast.BinOp(left.numerator, node.op, right.numerator)
                return Quotient(product, left.denominator * right.denominator)
            case ast.Div(), _:
                left, factor = self.quotient(node.left), self._reciprocal(node.right)
                return Quotient(times(left.numerator, factor.numerator), left.denominator * factor.denominator)
            case ast.RShift(), ast.Constant(value=int(bits)) if bits <= MAX_SHIFT_BITS:
                left = self.quotient(node.left)
                if left.denominator == 1:
                    return Quotient(round_quotient("floor", Quotient(left.numerator, 2**bits)))
        return Quotient(node)

    def _reciprocal(self, divisor: ast.expr) -> Fraction:
        if any(isinstance(part, ast.Name) and part.id in SIZE_NAMES for part in ast.walk(divisor)):
            raise self.refusal(divisor, "after /, expected a divisor that does not depend on n")
        numerator, denominator = self.quotient(divisor)
        try:
            return Fraction(denominator, self.evaluate(numerator))
        except ZeroDivisionError:
            raise self.refusal(divisor, "the rule divides by zero") from None

    def _over_common_denominator(self, nodes: Sequence[ast.expr]) -> tuple[list[ast.expr], int]:
        quotients = [self.quotient(node) for node in nodes]
        common = math.lcm(*(quotient.denominator for quotient in quotients))
        return [times(numerator, common // denominator) for numerator, denominator in quotients], common
