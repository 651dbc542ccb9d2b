"""Quorum rules in two forms: a function to call, and a formula to prove, checked to agree."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import z3

from raftproof.common.errors import UsageError
from raftproof.proving.quorum.formulas.rule_functions import (
    FLOATS_EXACT_UP_TO,
    SUPPORTED,
    FunctionFormula,
    NoFormulaError,
    trace_function,
)
from raftproof.proving.quorum.formulas.symbolic_int import SymbolicInt
from raftproof.proving.smtlib import recording
from raftproof.proving.z3_queries import Query, ask
from raftproof.quorum_rules.rule_text import RuleText
from raftproof.quorum_rules.sizes import QuorumRule, executed, function_of

CHECKED_UP_TO = 1_000
"""The largest cluster size for which a rule is checked by calling it, rather than by the solver."""

COMPARED_SIZES = (*range(1, 21), 100, 101, 999, CHECKED_UP_TO)
"""The cluster sizes at which a rule's Z3 formula is cross-checked against calling the rule."""

COMPARED_FUNCTION_SIZES = (*range(1, CHECKED_UP_TO + 1), 9_999, 10_000, FLOATS_EXACT_UP_TO - 1, FLOATS_EXACT_UP_TO)
"""The cluster sizes at which a user's Python function is cross-checked, as it might treat a symbolic n differently."""

n = z3.Int("n")


@dataclass(frozen=True)
class QuorumSizes:
    """A rule and its quorum sizes: `sizes[n]` servers are a quorum of n; `sizes[0]` is unused.

    `formula` is the size for every n, and `defined` the condition for it to exist. If the rule `uses_floats`, the
    formula is about exact fractions, and agrees with the rule up to FLOATS_EXACT_UP_TO servers.
    """

    text: str
    compute: Callable[[Any], Any]
    sizes: tuple[int, ...]
    formula: Any
    defined: Any
    uses_floats: bool = False

    def at(self, servers: int) -> int:
        return self.sizes[servers] if servers < len(self.sizes) else executed(self.compute, self.text, servers)

    def of(self, servers: Any) -> Any:
        """Return the formula for a symbolic number of servers."""
        return z3.substitute(self.formula, (n, servers))


def sizes_of(rule: QuorumRule | None, is_maximum: bool = False) -> QuorumSizes:
    """Read a rule: a text, a function of n, or None for a majority. For `is_maximum`, see `RuleText`.

    It is called with numbers and with a symbolic integer, and the results must agree. Raises UsageError if the rule
    cannot be parsed, does not return an integer, divides by zero, or is a function without a formula.
    """
    compute, text = function_of(rule, is_maximum)
    sizes = (0, *(executed(compute, text, servers) for servers in range(1, CHECKED_UP_TO + 1)))
    result, uses_floats = formula_of(compute, text)
    for servers in COMPARED_FUNCTION_SIZES if callable(rule) else COMPARED_SIZES:
        size = executed(compute, text, servers)
        value = z3.simplify(z3.substitute(result.term, (n, z3.IntVal(servers))))
        if not z3.is_int_value(value) or value.as_long() != size:
            raise UsageError(
                f"invalid rule {text}: it returns {size} for n = {servers}, but its formula gives {value}; "
                "expected the same result for an integer and a symbolic n"
            )
    return QuorumSizes(text, compute, sizes, result.term, z3.simplify(result.defined), uses_floats)


def formula_of(compute: Callable[[Any], Any], text: str) -> FunctionFormula:
    """Return the formula of a rule. Raises UsageError if the rule is a function that cannot be followed."""
    if isinstance(compute, RuleText):
        return FunctionFormula(compute(SymbolicInt(n)), uses_floats=False)
    try:
        return trace_function(compute, n)
    except NoFormulaError as error:
        advice = "; if its decorator does that, as a cache does, remove it" if hasattr(compute, "__wrapped__") else ""
        raise UsageError(f"invalid rule {text}: {error}{advice}") from error
    except Exception as error:
        reason = f"{type(error).__name__}: {error}"
        raise UsageError(f"invalid rule {text}: it fails for a symbolic n ({reason}); {SUPPORTED}") from error


def require_defined(rule: QuorumSizes) -> str:
    """Raise UsageError if a rule divides by zero for some n >= 1.

    Return the reason if Z3 gave up, else "".
    """
    with recording("The rules are defined for every n"):
        answer = ask(Query(f"{rule.text} has a value", rule.defined, (n >= 1,), (("n", n),)))
    if answer.verdict == "refuted":
        servers = least_size(z3.Not(rule.defined), answer.values["n"])
        raise UsageError(f"invalid rule {rule.text}: it divides by zero for n = {servers}")
    return "" if answer.verdict == "proved" else answer.detail


def least_size(condition: Any, known: int) -> int:
    """Return the least n >= 1 that meets a condition, by binary search. `known` meets it.

    If Z3 gives up, return the least size found so far.
    """
    low = 1
    high = known
    while low < high:
        middle = (low + high) // 2
        answer = ask(Query("none so small", z3.Not(condition), (n >= low, n <= middle), (("n", n),)))
        if answer.verdict == "inconclusive":
            break
        if answer.verdict == "refuted":
            high = answer.values["n"]
        else:
            low = middle + 1
    return high
