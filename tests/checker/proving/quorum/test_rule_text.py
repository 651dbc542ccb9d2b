"""Rules as text mean what Python means by them; whatever else one writes is refused in one line."""

import pytest
import z3
from hypothesis import given
from hypothesis import strategies as st

from raftproof.common.errors import UsageError
from raftproof.proving.quorum.formulas.symbolic_int import SymbolicInt
from raftproof.quorum_rules.rule_text import RuleText
from tests.checker.proving.quorum.expressions import RULES, by_python

n = z3.Int("n")


@given(text=RULES, servers=st.integers(1, 40))
def test_a_rule_evaluates_as_in_python(text: str, servers: int) -> None:
    rule = RuleText(text)
    expected = by_python(text, servers)
    if expected is None:
        with pytest.raises(ZeroDivisionError):
            rule(servers)
    else:
        assert rule(servers) == expected


@given(text=RULES, servers=st.integers(1, 40))
def test_the_formula_says_the_same(text: str, servers: int) -> None:
    result = RuleText(text)(SymbolicInt(n))
    at = [z3.simplify(z3.substitute(term, (n, z3.IntVal(servers)))) for term in (result.defined, result.term)]
    expected = by_python(text, servers)
    assert z3.is_true(at[0]) == (expected is not None)
    assert z3.is_false(at[0]) == (expected is None)
    if expected is not None:
        assert at[1].as_long() == expected


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "invalid rule '': expected an expression"),
        ("   ", "invalid rule '': expected an expression"),
        ("n +", "syntax error"),
        ("(n", "syntax error"),
        ("n n", "syntax error"),
        ("n = 3", "syntax error"),
        ("n\0", "syntax error"),
        ("\ud800", "syntax error"),
        ("n; n", "syntax error"),
        ("0x", "syntax error"),
        ("007", "syntax error"),
        ("n / 2", r"for at least n / 2 servers, write ceil\(n / 2\)$"),
        ("n ** 2", "is not supported"),
        ("9 ** 9 ** 9 ** 9", "is not supported"),
        ("n << 2", "expected an expression of n"),
        ("n & 1", "expected an expression of n"),
        ("~n", "expected an expression of n"),
        ("m + 1", "'m' in the rule 'm [+] 1'"),
        ("M", "invalid rule 'M': expected"),
        ("ceil(10 / n)", "a divisor that does not depend on n"),
        ("ceil(n / (2 - 2))", "divides by zero"),
        ("ceil(n / m)", "'m' in the rule"),
        ("(m + 1) / 2", "'m' in the rule"),
        ("ceil(n * 1e-999999)", "expected a decimal number"),
        ("ceil(n * 0.5000000000000000001)", "expected a number up to"),
        ("ceil(n / 2 >> 1)", "expected an expression of n"),
        ("ceil(n, 2)", "expected an expression of n"),
        ("os.ceil(n / 2)", "expected an expression of n"),
        ("round(n / 2)", "expected an expression of n"),
        ("int(" * 14 + "n" + "/2)" * 14, "too complex"),
        ("True", "expected an expression of n"),
        ("n + True", "'True' in the rule"),
        ("None", "expected an expression of n"),
        ("1.5", "expected a whole number"),
        ("'n'", "expected an expression of n"),
        ("[n]", "expected an expression of n"),
        ("n > 3", "expected an expression of n"),
        ("n and 3", "expected an expression of n"),
        ("not n", "expected an expression of n"),
        ("n if n else 3", "expected a comparison of numbers"),
        ("n if True else 3", "expected a comparison of numbers"),
        ("n if n in (1, 2) else 3", "expected a comparison of numbers"),
        ("n if n is 1 else 3", "expected a comparison of numbers"),
        ("min(n)", "expected an expression of n"),
        ("min()", "expected an expression of n"),
        ("min(n, 3, key=n)", "expected an expression of n"),
        ("min(*n, 3)", "expected an expression of n"),
        ("min", "expected an expression of n"),
        ("abs(n)", "expected an expression of n"),
        ("n.real", "expected an expression of n"),
        ("n[0]", "expected an expression of n"),
        ("n(3)", "expected an expression of n"),
        ("__import__('os')", "expected an expression of n"),
        ("__import__('os').system('true')", "expected an expression of n"),
        ("(lambda: n)()", "expected an expression of n"),
        ("(n := 3)", "expected an expression of n"),
        ("f'{n}'", "expected an expression of n"),
        ("9999999999", "expected a number up to 1,000,000,000"),
        ("n + " + "1 + " * 60 + "1", "characters"),
        ("+".join("n" * 60), "too complex"),
        ("-" * 150 + "n", "too complex"),
        ("(" * 150 + "n", "syntax error"),
        ("9" * 5000, "characters"),
    ],
)
def test_an_invalid_rule_raises_usage_error(text: str, says: str) -> None:
    with pytest.raises(UsageError, match=says) as caught:
        RuleText(text)
    assert len(str(caught.value).splitlines()) == 1


@given(
    st.text() | st.text(alphabet="n0123456789+-*/%()<>=! ,.", max_size=30) | st.text(alphabet="minaxfelsortd n0(),<")
)
def test_any_text_is_a_rule_or_refused(text: str) -> None:
    try:
        value = RuleText(text)(3)
    except UsageError, ZeroDivisionError:
        return
    assert type(value) is int


@pytest.mark.parametrize("text", ["(" * 60 + "n" + ")" * 60, "n\n // 2 \t+ 1", "\uff4e // 2", "n # a comment"])
def test_unusual_but_right(text: str) -> None:
    assert RuleText(text)(4) in (3, 4, 2)


def test_conditions_stop_where_python_stops() -> None:
    assert RuleText("n if n == 1 or 6 // (n - 1) > 2 else 0")(1) == 1
    assert RuleText("n if n > 1 and 6 // (n - 1) > 2 else 0")(1) == 0
    assert RuleText("n if 3 < n < 6 // 0 else 0")(1) == 0
    assert RuleText("1 // 0 if n > 1 else 7")(1) == 7
