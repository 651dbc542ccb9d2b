"""Symbolic integers, to extract formulas from the functions of the specification.

The operators build Z3 terms. Called with a symbolic integer, a function that only computes (`servers // 2 + 1`) returns
its own formula, so the proof is about the code that runs. A function that branches on a value (`if n > 3`) is refused;
`rule_functions` follows the branches of a user's function.
"""

import operator
from collections.abc import Callable
from typing import Any, NoReturn

import z3

from raftproof.common.errors import UsageError

Operation = Callable[[Any, Any], Any]
"""A binary operation on Z3 terms."""


def floor_quotient(a: Any, b: Any) -> Any:
    """Return a // b with Python's rounding (down).

    Z3 rounds so that the remainder is not negative, which is the same only for positive divisors. a/b equals (-a)/(-b),
    and one of the two has a positive divisor.
    """
    if z3.is_int_value(b):
        return a / b if b.as_long() > 0 else (-a) / -b
    return z3.If(b > 0, a / b, (-a) / (-b))


class SymbolicValue:
    """A Z3 term, and the condition that no division by zero occurred in its computation."""

    __hash__ = None  # type: ignore[assignment]

    def __init__(self, term: Any, defined: Any = None) -> None:
        self.term = term
        self.defined = z3.BoolVal(True) if defined is None else defined

    def __bool__(self) -> NoReturn:
        raise UsageError("invalid rule: it branches on n, so it has no formula")


class SymbolicBool(SymbolicValue):
    """A symbolic truth value: the result of comparing symbolic integers."""

    def choose(self, then: object, otherwise: object) -> Any:
        """Return `then if self else otherwise`, two numbers or two truth values.

        Only the chosen value must be defined: `a and b` is `a.choose(b, False)`, and `a or b` is `a.choose(True, b)`.
        """
        yes = symbolic_value(then)
        no = symbolic_value(otherwise)
        return type(yes)(
            z3.If(self.term, yes.term, no.term),
            z3.And(self.defined, z3.If(self.term, yes.defined, no.defined)),
        )


def compared(operation: Operation) -> Any:
    """Return a comparison method for `SymbolicInt`, such as `__lt__`, that applies `operation`."""

    def method(self: SymbolicInt, other: object) -> SymbolicBool:
        right = symbolic_int(other)
        return SymbolicBool(operation(self.term, right.term), z3.And(self.defined, right.defined))

    return method


def computed(operation: Operation, divides: bool = False) -> tuple[Any, Any]:
    """Return the two methods of an arithmetic operator, with the symbolic integer on the left and on the right."""

    def result(a: object, b: object) -> SymbolicInt:
        left = symbolic_int(a)
        right = symbolic_int(b)
        defined = z3.And(left.defined, right.defined, *([right.term != 0] if divides else []))
        return SymbolicInt(operation(left.term, right.term), defined)

    return lambda self, other: result(self, other), lambda self, other: result(other, self)


class SymbolicInt(SymbolicValue):
    """A symbolic integer, with + - * // % and comparisons."""

    __add__, __radd__ = computed(operator.add)
    __sub__, __rsub__ = computed(operator.sub)
    __mul__, __rmul__ = computed(operator.mul)
    __floordiv__, __rfloordiv__ = computed(floor_quotient, divides=True)
    __mod__, __rmod__ = computed(lambda a, b: a - b * floor_quotient(a, b), divides=True)
    __lt__ = compared(operator.lt)
    __le__ = compared(operator.le)
    __gt__ = compared(operator.gt)
    __ge__ = compared(operator.ge)
    __eq__ = compared(operator.eq)
    __ne__ = compared(operator.ne)
    __hash__ = None

    @staticmethod
    def constant(value: int) -> SymbolicInt:
        return symbolic_int(value)

    def __neg__(self) -> SymbolicInt:
        return SymbolicInt(-self.term, self.defined)

    def __pos__(self) -> SymbolicInt:
        return self


def symbolic_int(value: object) -> SymbolicInt:
    """Convert an integer to a symbolic one. Raises UsageError for other values."""
    if isinstance(value, SymbolicInt):
        return value
    if isinstance(value, int) and not isinstance(value, bool):
        return SymbolicInt(z3.IntVal(value))
    raise UsageError(f"invalid value {value!r} in the rule: expected an integer")


def symbolic_value(value: object) -> SymbolicValue:
    """Convert an integer or a truth value to a symbolic one. Raises UsageError for other values."""
    if isinstance(value, bool):
        return SymbolicBool(z3.BoolVal(value))
    return value if isinstance(value, SymbolicBool) else symbolic_int(value)


def formula(function: Callable[[Any], Any], servers: Any) -> Any:
    """Return the Z3 term of a function that only does integer arithmetic."""
    return symbolic_int(function(SymbolicInt(servers))).term
