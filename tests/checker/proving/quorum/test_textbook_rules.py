"""Rules as textbooks and programs write them: with fractions, rounding and branches."""

import math
import re
from collections.abc import Callable
from contextlib import suppress
from fractions import Fraction
from functools import partial
from numbers import Integral
from types import MethodType
from typing import Any

import pytest
import z3
from hypothesis import assume, example, given
from hypothesis import strategies as st

from raftimpl.description import STANDARD
from raftproof.cli.main import main
from raftproof.common.errors import UsageError
from raftproof.proving import Deployment, check_quorum_rule
from raftproof.proving.code.quorums import with_quorum_rules
from raftproof.proving.quorum.formulas.rule_functions import FLOATS_EXACT_UP_TO, NoFormulaError, trace_function
from raftproof.proving.quorum.size_rule_forms import n as symbol
from raftproof.proving.quorum.size_rule_safety import EXACT_DIVISION, PURE_FUNCTIONS
from raftproof.quorum_rules.rule_text import RuleText
from tests.checker.proving.quorum.expressions import COMPARISONS, readable

MAJORITIES = [
    "ceil((n+1)/2)",
    "ceil((N+1)/2)",
    "math.ceil((n + 1) / 2)",
    "floor(n/2)+1",
    "floor(N/2 + 1)",
    "int(n/2) + 1",
    "floor(0.5*n) + 1",
    "(n >> 1) + 1",
    "N//2+1",
]


@pytest.mark.slow
@pytest.mark.parametrize("rule", MAJORITIES)
def test_a_majority_is_the_same_rule_for_every_prover(rule: str) -> None:
    result = check_quorum_rule(rule)
    assert result.verdict == "proved"
    assert EXACT_DIVISION not in result.assumptions
    assert [with_quorum_rules(STANDARD, rule, rule)(3).quorum(size) for size in range(1, 7)] == [1, 2, 2, 3, 3, 4]


def test_the_textbook_formula_on_the_command_line(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["prove", "quorum", "--rule", "ceil((n+1)/2)"]) == 0
    assert "PROVED" in capsys.readouterr().out
    assert main(["prove", "quorum", "--rule", "ceil(N/2)"]) == 1
    assert main(["prove", "quorum", "--rule", "ceil((N+1)/2)", "--servers", "4"]) == 0


def test_at_least_takes_a_rounded_fraction() -> None:
    quorums = Deployment(rule="at_least(ceil(2*N/3), a, b, c, d)").quorums["election"]
    assert quorums.is_quorum({"a", "b", "c"})
    assert not quorums.is_quorum({"a", "b"})


@pytest.mark.parametrize(
    ("option", "fraction", "advice"),
    [
        ("rule", "(N+1)/2", "ceil((N+1)/2)"),
        ("rule", "0.75*n", "ceil(0.75*n)"),
        ("byzantine", "(n-1)/3", "floor((n-1)/3)"),
    ],
)
def test_advice_on_a_fraction_keeps_its_meaning(option: str, fraction: str, advice: str) -> None:
    with pytest.raises(UsageError, match=f"write {re.escape(advice)}$") as caught:
        check_quorum_rule(**{option: fraction})  # type: ignore[arg-type]
    assert "//" not in str(caught.value)


def test_the_idiom_of_programs_gets_both_readings() -> None:
    with pytest.raises(UsageError, match="integer division of C, Go or Java, write // instead"):
        check_quorum_rule("n/2 + 1")


@st.composite
def fractions(draw: st.DrawFn, depth: int, roundings: tuple[str, ...]) -> str:
    """Return an expression whose value may be a fraction."""

    def part() -> str:
        return draw(fractions(depth - 1, roundings))

    def pick(*values: object) -> object:
        return draw(st.sampled_from(values))

    match draw(st.integers(0, 7)) if depth else 7:
        case 0:
            return f"({part()} {pick('+', '-')} {part()})"
        case 1 | 2:
            return f"({part()} {pick('/', '/', '*', '//', '%')} {pick(2, 3, 4, 7, 10, -2, -3, 0.5, 1.5, 0.1)})"
        case 3:
            return f"{pick(*roundings)}({part()})"
        case 4:
            return f"{pick('min', 'max')}({part()}, {part()})"
        case 5:
            return f"({part()} if {part()} {pick(*COMPARISONS)} {part()} else {part()})"
        case 6:
            return f"(math.floor({part()}) >> {pick(0, 1, 2)})"
        case _:
            return f"{pick('n', 'n', '-n', '(n / 3)', '((n - 9) / 2)', 1, 5, 0.25)}"


def rounded_rules(*roundings: str) -> st.SearchStrategy[str]:
    return st.builds("{}({})".format, st.sampled_from(roundings), fractions(3, roundings))


SIZES = st.lists(st.integers(1, 40) | st.integers(1, FLOATS_EXACT_UP_TO), min_size=10, max_size=10)


@given(text=rounded_rules("math.ceil", "math.floor", "int").filter(readable), sizes=SIZES)
def test_a_text_computes_with_exact_fractions(text: str, sizes: list[int]) -> None:
    exact = re.sub(r"\d+(\.\d+)?", r"Fraction('\g<0>')", text)
    exact = re.sub(r"(math\.\w+|int)\(", r"whole(\1, ", exact).replace(">>", "// 2 **")
    names = {"math": math, "Fraction": Fraction, "whole": lambda rounding, value: Fraction(rounding(value))}
    for size in (*sizes, 2**60 + 1):
        assert RuleText(text)(size) == eval(exact, names | {"n": Fraction(size)})


@given(text=rounded_rules("math.ceil", "math.floor", "int", "round"), sizes=SIZES)
@example(text="round(n / 2) + round(-n / 6) + abs(5 - n) + (n & 3) + (n << 2) + (n > 3)", sizes=list(range(1, 20)))
def test_the_formula_of_a_function_gives_what_python_computes(text: str, sizes: list[int]) -> None:
    function = eval(f"lambda n: {text}", {"math": math})
    try:
        formula = trace_function(function, symbol).size
    except NoFormulaError as error:
        assume("rounding errors" not in str(error))
        raise AssertionError(error) from error
    for size in sizes:
        at_size = (symbol, z3.IntVal(size))
        assert z3.is_true(z3.simplify(z3.substitute(formula.defined, at_size)))
        assert z3.simplify(z3.substitute(formula.term, at_size)).as_long() == function(size)


def half_of(n: int) -> int:
    return int(n / 2)


def with_checks(n: int) -> int:
    if not isinstance(n, int) or n < 1:
        raise ValueError(f"{n} servers")
    if n % 2:
        return (n + 1) // 2
    return half_of(n) + 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "uses_floats"),
    [
        (lambda n: math.ceil((n + 1) / 2), True),
        (lambda n: math.floor(n / 2) + 1, True),
        (lambda n: int(n / 2 + 1), True),
        (lambda n: int(float(n) * 0.5) + 1, True),
        (lambda n: math.floor(2 * n / 3 + 1), True),
        (lambda n: max(n // 2 + 1, n - 2), False),
        (lambda n: min(n, n // 2 + 2), False),
        (lambda n: (n >> 1) + 1, False),
        (lambda n: n if n in (1, 2, 3) else n // 2 + 1, False),
        (with_checks, True),
        (partial(lambda parts, n: int(n / parts) + 1, 2), True),
        (MethodType(lambda parts, n: int(n / parts) + 1, 2), True),
    ],
)
def test_a_safe_function_is_proved(rule: Callable[[Any], Any], uses_floats: bool) -> None:
    result = check_quorum_rule(rule)
    assert result.verdict == "proved"
    assert (EXACT_DIVISION in result.assumptions) == uses_floats
    assert PURE_FUNCTIONS in result.assumptions


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "servers"),
    [
        (lambda n: math.ceil(n / 2), 2),
        (lambda n: n // 2 + 1 if n != 123_456 else n >> 1, 123_456),
        (lambda n: min(int(n / 2) + 1, 5_000), 10_000),
        (lambda n: n // 2 + (n < 7_000), 7_000),
        (lambda n: 1 if isinstance(n, Integral) and n == 7_000 else n, 7_000),
    ],
)
def test_an_unsafe_branch_is_found_far_beyond_the_executed_sizes(rule: Callable[[Any], Any], servers: int) -> None:
    counterexample = check_quorum_rule(rule, fixed_members=True).counterexample
    assert counterexample is not None
    assert counterexample.servers == servers


def counts_up(n: int) -> int:
    size = 1
    while 2 * size <= n:
        size += 1
    return size


def hides_a_division_by_zero(n: int) -> int:
    try:
        1 // (n - 5_000)
    except ZeroDivisionError:
        return 0
    return n


def hides_a_refusal(n: int) -> int:
    try:
        return n if math.sqrt(n) < 100 else 0
    except Exception:
        return n


def with_fallback(rule: Callable[[int], int]) -> Callable[[int], int]:
    def quorum(n: int) -> int:
        with suppress(BaseException):
            return rule(n)
        return n

    return quorum


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "says"),
    [
        (lambda n: math.ceil(0.07 * n), "rounding errors of floats"),
        (lambda n: int(n / 49 * 49), "rounding errors of floats"),
        (lambda n: int(n / 3 + n / 6) + 1, "rounding errors of floats"),
        (lambda n: int((n + 2**53 * (n > 5_000)) / 2), "rounding errors of floats"),
        (lambda n: n if len(str(n)) != 5 else 0, "needs the value of n"),
        (lambda n: n if n < 5_000 else n / 2, "expected an int, not a float"),
        (counts_up, "no loop that depends on n"),
        (hides_a_division_by_zero, "divides by zero for n = 5000"),
        (hides_a_refusal, "needs the value of n"),
        (with_fallback(lambda n: {5_000: 1}[n]), "needs the value of n"),
        (with_fallback(lambda n: 1 if n.bit_length() == 13 else n), "the attribute bit_length"),
        (with_fallback(lambda n: 1 if n**2 == 5_000**2 else n), "an operation that has no formula"),
        (with_fallback(lambda n: 1 if min(n, math.inf) == 5_000 else n), "a finite float"),
        (lambda n: 1 if type(n).__name__ == "int" and n > 5_000 else n, "returns 1 for n = 9999"),
        (lambda n: 49 if type(n).__name__ == "int" and n == 50 else n, "returns 49 for n = 50"),
    ],
)
def test_a_function_that_might_differ_from_its_formula_is_refused(rule: Callable[[Any], Any], says: str) -> None:
    with pytest.raises(UsageError, match=says):
        check_quorum_rule(rule)
