"""Helpers for Z3 terms. Constants stay plain Python integers and booleans, so that they need no solver.

Some functions call Z3's C interface: its Python wrappers would take most of the time of a proof.
"""

from typing import Any

import z3

Term = Any
"""An integer or a truth value: a Z3 expression, or a Python constant."""

INT = z3.IntSort()
BOOL = z3.BoolSort()
CONTEXT = INT.ctx

HOLE = z3.Int("hole")
"""A placeholder that replaces a bound variable, so that the variable's name does not matter when terms are compared."""

FINITE_SET = z3.DeclareSort("FiniteSet")
HAS = z3.Function("has", FINITE_SET, INT, BOOL)
CARDINALITY = z3.Function("cardinality", FINITE_SET, INT)


def as_z3(term: Term) -> Any:
    if isinstance(term, bool):
        return z3.BoolVal(term)
    return z3.IntVal(term) if isinstance(term, int) else term


def is_same(one: Any, other: Any) -> bool:
    """Return whether two values are syntactically identical, without asking the solver."""
    if isinstance(one, z3.ExprRef) and isinstance(other, z3.ExprRef):
        return bool(one.ast.value == other.ast.value)  # Z3 stores equal terms once
    return one is other or (type(one) is int and type(other) is int and one == other)


def _junction(make: Any, neutral: bool, formulas: tuple[Term, ...]) -> Term:
    kept = [formula for formula in formulas if formula is not neutral]
    if any(formula is (not neutral) for formula in kept):
        return not neutral
    if len(kept) < 2:
        return kept[0] if kept else neutral
    operands = (z3.Ast * len(kept))(*(formula.ast for formula in kept))
    return z3.BoolRef(make(CONTEXT.ref(), len(kept), operands), CONTEXT)


def all_of(*formulas: Term) -> Term:
    return _junction(z3.Z3_mk_and, True, formulas)


def any_of(*formulas: Term) -> Term:
    return _junction(z3.Z3_mk_or, False, formulas)


def negation(formula: Term) -> Term:
    return not formula if isinstance(formula, bool) else z3.BoolRef(z3.Z3_mk_not(CONTEXT.ref(), formula.ast), CONTEXT)


def implies(premise: Term, conclusion: Term) -> Term:
    return any_of(negation(premise), conclusion)


def if_else(condition: Term, then: Term, otherwise: Term) -> Term:
    if condition is True or is_same(then, otherwise):
        return then
    if condition is False:
        return otherwise
    if isinstance(then, bool):
        return any_of(condition, otherwise) if then else all_of(negation(condition), otherwise)
    if isinstance(otherwise, bool):
        return implies(condition, then) if otherwise else all_of(condition, then)
    then = as_z3(then)
    otherwise = as_z3(otherwise)
    wrapper = next(cls for cls in (z3.ArithRef, z3.BoolRef, z3.ExprRef) if isinstance(then, cls))
    return wrapper(z3.Z3_mk_ite(CONTEXT.ref(), condition.ast, then.ast, otherwise.ast), CONTEXT)


def substitute(term: Term, variable: Term, value: Term) -> Term:
    if not isinstance(term, z3.ExprRef):
        return term
    value = as_z3(value)
    one = z3.Ast * 1
    return type(term)(z3.Z3_substitute(CONTEXT.ref(), term.ast, 1, one(variable.ast), one(value.ast)), CONTEXT)


def occurs(variable: Term, term: Term) -> bool:
    return not is_same(substitute(term, variable, HOLE), term)


SIMPLIFIED: dict[int, tuple[Term, Term]] = {}
"""A cache of each term and its simplified form, by the term's id. Z3 may simplify a term differently the next time, but
a repeated execution must build the same terms."""


def shift_of(variable: Term, formula: Term) -> Term:
    """Return the offset d of the first term f(variable + d) in a formula, where f is an uninterpreted function.

    Return 0 if the formula contains no such term.
    """
    waiting = [simplified(formula)]
    seen = set()
    for term in waiting:  # grows meanwhile
        if not z3.is_app(term) or term.get_id() in seen:
            continue
        seen.add(term.get_id())
        operands = [child for child in term.children() if occurs(variable, child)]
        if term.decl().kind() == z3.Z3_OP_UNINTERPRETED and operands and z3.is_int(operands[0]):
            shift = simplified(operands[0] - variable)
            if not occurs(variable, shift):
                return shift
        waiting += operands
    return 0


def simplified(term: Term) -> Term:
    """Return an equivalent, simplified term, which is a Python int or bool if the term simplifies to a constant."""
    if not isinstance(term, z3.ExprRef):
        return term
    key = term.get_id()
    if key not in SIMPLIFIED:
        simple = z3.simplify(term)
        if z3.is_bool(simple):
            truth = z3.Z3_get_bool_value(CONTEXT.ref(), simple.ast)
            simple = simple if truth == z3.Z3_L_UNDEF else truth == z3.Z3_L_TRUE
        elif z3.is_int_value(simple):
            simple = simple.as_long()
        SIMPLIFIED[key] = (term, simple)
    return SIMPLIFIED[key][1]
