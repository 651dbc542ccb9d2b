"""Numbers that stand for any number compute as Python's do."""

import operator
from collections.abc import Callable
from typing import Any

import pytest
import z3
from hypothesis import given
from hypothesis import strategies as st

from raftproof.common.errors import UsageError
from raftproof.proving.quorum.formulas.symbolic_int import SymbolicBool, SymbolicInt

ARITHMETIC = [operator.add, operator.sub, operator.mul, operator.floordiv, operator.mod]
COMPARISONS = [operator.lt, operator.le, operator.gt, operator.ge, operator.eq, operator.ne]

a, b = z3.Ints("a b")


def value(term: Any, of_a: int, of_b: int) -> Any:
    found = z3.simplify(z3.substitute(term, (a, z3.IntVal(of_a)), (b, z3.IntVal(of_b))))
    return found.as_long() if z3.is_int_value(found) else z3.is_true(found)


def by_python(operation: Callable[[int, int], int], left: int, right: int) -> int | None:
    try:
        return operation(left, right)
    except ZeroDivisionError:
        return None


@pytest.mark.parametrize("operation", ARITHMETIC)
@given(left=st.integers(-50, 50), right=st.integers(-12, 12))
def test_arithmetic_is_that_of_python(operation: Callable[[Any, Any], Any], left: int, right: int) -> None:
    expected = by_python(operation, left, right)
    for result in (
        operation(SymbolicInt(a), SymbolicInt(b)),
        operation(SymbolicInt(a), right),
        operation(left, SymbolicInt(b)),
        operation(SymbolicInt(z3.IntVal(left)), SymbolicInt(z3.IntVal(right))),
    ):
        assert value(result.defined, left, right) == (expected is not None)
        if expected is not None:
            assert value(result.term, left, right) == expected


@pytest.mark.parametrize("operation", COMPARISONS)
@given(left=st.integers(-9, 9), right=st.integers(-9, 9))
def test_comparisons_are_those_of_python(operation: Callable[[Any, Any], Any], left: int, right: int) -> None:
    for result in (
        operation(SymbolicInt(a), SymbolicInt(b)),
        operation(SymbolicInt(a), right),
        operation(left, SymbolicInt(b)),
    ):
        assert isinstance(result, SymbolicBool)
        assert value(result.term, left, right) == operation(left, right)


@given(left=st.integers(-9, 9))
def test_signs(left: int) -> None:
    assert value((-SymbolicInt(a)).term, left, 0) == -left
    assert value((+SymbolicInt(a)).term, left, 0) == left


def test_rounding_down_is_right_for_every_number() -> None:
    """Not only for those that were tried: the quotient is the one number with a remainder between 0 and the divisor."""
    for divisor in (-7, -1, 1, 2, 7):
        quotient = (SymbolicInt(a) // divisor).term
        remainder = (SymbolicInt(a) % divisor).term
        sign = 1 if divisor > 0 else -1
        between = z3.And(sign * remainder >= 0, sign * remainder < abs(divisor))
        solver = z3.Solver()
        solver.add(z3.Not(z3.And(a == divisor * quotient + remainder, between)))
        assert solver.check() == z3.unsat


@given(left=st.integers(-3, 3), right=st.integers(-3, 3))
def test_an_unreached_operand_may_be_undefined(left: int, right: int) -> None:
    quotient = SymbolicInt(a) // SymbolicInt(b)
    guarded = (SymbolicInt(b) != 0).choose(quotient, 5)
    assert value(guarded.defined, left, right)
    assert value(guarded.term, left, right) == (left // right if right != 0 else 5)
    both = (SymbolicInt(b) != 0).choose(quotient > 0, False)
    assert value(both.defined, left, right)
    assert value(both.term, left, right) == (right != 0 and left // right > 0)
    either = (SymbolicInt(b) == 0).choose(True, quotient > 0)
    assert value(either.defined, left, right)
    assert value(either.term, left, right) == (right == 0 or left // right > 0)
    assert value((quotient > 0).choose(False, True).defined, left, right) == (right != 0)


@pytest.mark.parametrize(
    ("use", "says"),
    [
        (bool, "branches on n"),
        (lambda n: n if n > 3 else 3, "branches on n"),
        (lambda n: min(n, 3), "branches on n"),
        (lambda n: n == 3 and n, "branches on n"),
        (lambda n: n + 0.5, "invalid value 0.5 in the rule"),
        (lambda n: n * True, "invalid value True in the rule"),
        (lambda n: "n" + n, "invalid value 'n' in the rule"),
    ],
)
def test_operations_that_need_a_concrete_number_are_refused(use: Callable[[Any], Any], says: str) -> None:
    with pytest.raises(UsageError, match=says):
        use(SymbolicInt(a))
