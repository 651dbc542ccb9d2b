"""Python's operators on symbolic values."""

import ast
import operator
import sys
from dataclasses import replace
from enum import Enum
from itertools import combinations
from types import GenericAlias, UnionType
from typing import Any

import msgspec

from raftproof.proving.interpreter.path import UnsupportedError, path
from raftproof.proving.interpreter.sequences import as_sequence, best, by_position, exists, greater, offset, truth
from raftproof.proving.interpreter.terms import (
    HOLE,
    Term,
    all_of,
    any_of,
    as_z3,
    if_else,
    implies,
    is_same,
    negation,
    simplified,
)
from raftproof.proving.interpreter.values import (
    ASCENDING,
    Bytes,
    ItemRange,
    Items,
    RecordValue,
    Set,
    Union,
    Value,
    as_range,
    cases,
    distance,
    kind,
    kind_name,
    mapped,
    number,
    parts_of,
    ranged,
    set_of,
    split,
)

MAX_BITS = 4096
"""The greatest supported exponent of `**`, and the greatest supported shift of `<<` and `>>`."""

# Equality


def equal(a: Value, b: Value) -> Term:
    if is_same(a, b):
        return True
    if isinstance(a, Union) or isinstance(b, Union):
        return any_of(*(all_of(c, d, equal(one, other)) for c, one in cases(a) for d, other in cases(b)))
    a = comparable(a)
    b = comparable(b)
    if isinstance(a, Set) and isinstance(b, Set):
        if a.name is not None and b.name is not None:
            return is_same(a.name, b.name) or a.name == b.name
        return all_of(is_subset(a, b), is_subset(b, a))
    if {kind(a), kind(b)} == {int, bool}:
        return number(a) == number(b)
    if kind(a) != kind(b):
        return isinstance(a, str) and isinstance(b, str) and a == b  # a role equals its name
    if isinstance(a, RecordValue):
        return all_of(*(equal(a.fields[name], b.fields[name]) for name in a.fields))
    if isinstance(a, Bytes):
        return all_of(equal(a.size, b.size), any_of(a.size == 0, equal(a.content, b.content)))
    return equal_items(a, b) if isinstance(a, Items) else a == b


def comparable(value: Value) -> Value:
    """Return a value in the form in which == compares it, so that a named tuple becomes a plain tuple."""
    if isinstance(value, RecordValue) and issubclass(value.cls, tuple):
        return as_sequence(value)
    is_struct = isinstance(value, RecordValue) and issubclass(value.cls, msgspec.Struct)
    is_constant = value is None or isinstance(value, str | type | Enum)
    if not (is_struct or is_constant or kind(value) in (int, bool, bytes, tuple, list, set, frozenset)):
        raise UnsupportedError(f"== on {kind_name(value)}")
    return value


def equal_items(a: Items, b: Items) -> Term:
    if not a.parts or not b.parts:
        return negation(any_of(truth(a), truth(b)))
    if a.is_explicit and b.is_explicit:
        pairs = zip(a.parts, b.parts, strict=False)
        return len(a.parts) == len(b.parts) and all_of(*(equal(one.item, other.item) for one, other in pairs))
    if a.sorted_order or b.sorted_order:
        return equals_sorted(b, a) if a.sorted_order else equals_sorted(a, b)
    if a.is_dense and b.is_dense:
        one = as_range(a)
        other = as_range(b)
        shift = distance(one.low, other.low)
        differences = ranged(one.low, one.high, lambda x: negation(equal(one.at(x), other.at(x + shift))))
        has_same_length = simplified(one.high - one.low == other.high - other.low)
        return all_of(has_same_length, negation(exists(Items([differences]), truth)))
    # Strictly ascending sequences are equal if they have the same members.
    path.require("== on filtered sequences that do not ascend", all_of(ascends(a), ascends(b)), "support")
    return equal(as_set(a), as_set(b))


def equals_sorted(items: Items, result: Items) -> Term:
    """Return `items == result`, where `result` was returned by `sorted`.

    In the special case `x == sorted(x)`, the formula only compares each item with the next one.
    """
    whole = by_position(items)
    unsorted = Items([replace(result.parts[0], order=ASCENDING)])
    if not (unsorted.is_dense and path.knows(equal_items(Items([whole]), unsorted))):
        return equal_items(Items([whole]), Items([by_position(result)]))
    last = greater(whole.high - 1, whole.low)
    steps = ranged(whole.low, last, lambda x: number(whole.at(x + 1)) - number(whole.at(x)))
    return negation(exists(Items([steps]), lambda step: step * result.sorted_order < 0))


def ascends(items: Items) -> Term:
    for part in items.parts:
        if not (kind(part.item) is int if part.is_single else offset(part) is not None and part.order == ASCENDING):
            raise UnsupportedError("== on filtered sequences, other than ascending numbers")
    claims = []
    for earlier, later in combinations(items.parts, 2):
        end = best(earlier, earlier.x)
        start = best(later, None if later.is_single else -later.x)
        claims.append(implies(all_of(end.is_found, start.is_found), end.value < start.value))
    return all_of(*claims)


def identical(a: Value, b: Value) -> Term:
    """Return the symbolic value of `a is b`."""
    pairs = [(all_of(c, d), one, other) for c, one in cases(a) for d, other in cases(b)]
    for _, *values in pairs:
        if not any(value is None or isinstance(value, Enum | type) or kind(value) is bool for value in values):
            raise UnsupportedError("`is`, other than with None, a bool, a class or a member of an enum")
    return any_of(*(all_of(both, equal(one, other)) for both, one, other in pairs if kind(one) == kind(other)))


# Sets

HASHING_CLASSES: tuple[type, ...] = (set, frozenset, dict, type({}.items()))
"""The containers for which `item in container` hashes the item."""


def contains(container: Value, item: Value) -> Term:
    if isinstance(container, Union) or isinstance(item, Union):
        return split(container, lambda whole: split(item, lambda wanted: contains(whole, wanted)))
    is_hashed = isinstance(container, Set | RecordValue | Items) and container.cls in HASHING_CLASSES
    if is_hashed and isinstance(item, Items | RecordValue | Set | GenericAlias):
        raise UnsupportedError(f"the hash of {kind_name(item)}")

    def has_item(part: ItemRange) -> Term:
        shift = offset(part) if kind(item) is int else None
        if shift is not None:
            return part.has(simplified(item - shift))
        return exists(Items([part]), lambda other: equal(other, item))

    return any_of(*map(has_item, parts_of(container)))


def integer(value: Value) -> Term:
    """Return `value` as an integer term.

    A bool is unsupported, because a set or `max` would return it as a bool instead of converting it to an int.
    """
    if isinstance(value, Union):
        return split(value, integer)
    if kind(value) is bool:
        raise UnsupportedError("a bool in a set, a minimum, a maximum or a sorted list")
    return number(value)


def as_set(value: Value, cls: type = frozenset) -> Set:
    if isinstance(value, Set):
        return replace(value, cls=cls)
    numbers = Items(mapped(value, lambda item: (True, integer(item))))
    return set_of(lambda x: contains(numbers, x), cls)


def is_subset(a: Set, b: Set) -> Term:
    return is_same(a.has(HOLE), b.has(HOLE)) or negation(exists(a, lambda x: negation(b.has(x))))


SET_OPERATORS: dict[type, Any] = {
    ast.BitOr: any_of,
    ast.BitAnd: all_of,
    ast.Sub: lambda left, right: all_of(left, negation(right)),
    ast.BitXor: operator.ne,
}

# Comparisons and arithmetic


def compared(sign: ast.cmpop, a: Value, b: Value) -> Term:
    match sign:
        case ast.Eq():
            return equal(a, b)
        case ast.NotEq():
            return negation(equal(a, b))
        case ast.Is():
            return identical(a, b)
        case ast.IsNot():
            return negation(identical(a, b))
        case ast.In():
            return contains(b, a)
        case ast.NotIn():
            return negation(contains(b, a))
        case ast.Lt() | ast.LtE():
            return is_less(a, b, or_equal=isinstance(sign, ast.LtE))
    return is_less(b, a, or_equal=isinstance(sign, ast.GtE))


def is_less(a: Value, b: Value, or_equal: bool) -> Term:
    if isinstance(a, Union) or isinstance(b, Union):
        return split(a, lambda one: split(b, lambda other: is_less(one, other, or_equal)))
    if isinstance(a, Set) and isinstance(b, Set):
        return all_of(is_subset(a, b), or_equal or negation(is_subset(b, a)))
    if isinstance(a, Items | RecordValue) and isinstance(b, Items | RecordValue):
        left = as_sequence(a)
        right = as_sequence(b)
        if not (left.is_explicit and right.is_explicit and left.cls is right.cls is not range):
            raise UnsupportedError("< on sequences of unknown length")
        result = len(left.parts) <= len(right.parts) if or_equal else len(left.parts) < len(right.parts)
        for one, other in reversed(list(zip(left.parts, right.parts, strict=False))):
            result = if_else(equal(one.item, other.item), result, is_less(one.item, other.item, False))
        return result
    return number(a) <= number(b) if or_equal else number(a) < number(b)


def computed(sign: ast.operator, a: Value, b: Value) -> Value:
    """Return the result of a binary operator."""
    match sign, a, b:
        case (_, Union(), _) | (_, _, Union()):
            return split(a, lambda one: split(b, lambda other: computed(sign, one, other)))
        case (ast.BitOr(), type() | UnionType(), type() | UnionType() | None):
            return a | b
        case ast.BitOr(), RecordValue(), RecordValue() if a.cls is dict and b.cls is dict:
            return RecordValue(dict, a.fields | b.fields)
        case _, Set(), Set() if type(sign) in SET_OPERATORS:
            return set_of(lambda x: SET_OPERATORS[type(sign)](a.has(x), b.has(x)), a.cls)
        case ast.BitOr() | ast.BitAnd() | ast.BitXor(), _, _ if kind(a) is bool and kind(b) is bool:
            return SET_OPERATORS[type(sign)](a, b)
        case ast.Add(), Items(), Items() if a.cls is b.cls and a.cls in (tuple, list):
            return Items(a.parts + b.parts, a.cls)
        case ast.Mult(), Items(parts=[part]), _ if a.is_explicit and a.cls in (tuple, list):
            path.raises_unless(number(b) >= -sys.maxsize, "OverflowError")  # running out of memory is not modelled
            return Items([ranged(0, greater(number(b), 0), lambda _: part.item)], a.cls)
    return arithmetic(sign, number(a), simplified(number(b)))


def arithmetic(sign: ast.operator, a: Term, b: Term) -> Term:
    is_exponent = isinstance(b, int) and 0 <= b <= MAX_BITS
    match sign:
        case ast.Add():
            return a + b
        case ast.Sub():
            return a - b
        case ast.Mult():
            return a * b
        case ast.FloorDiv() | ast.Mod():
            path.raises_unless(b != 0, "ZeroDivisionError")
            # Z3 rounds down, as Python does, only for a positive divisor.
            quotient = if_else(b > 0, as_z3(a) / b, as_z3(-a) / -b)
            return simplified(quotient if isinstance(sign, ast.FloorDiv) else a - b * quotient)
        case ast.Pow() if is_exponent and isinstance(a, int) and a.bit_length() * b <= 2 * MAX_BITS:
            return a**b
        case ast.LShift() if is_exponent:
            return a * 2**b
        case ast.RShift() if is_exponent:
            return arithmetic(ast.FloorDiv(), a, 2**b)
        case ast.BitAnd() if isinstance(b, int) and b >= 0 and b & (b + 1) == 0:
            return arithmetic(ast.Mod(), a, b + 1)
    raise UnsupportedError(f"the operator in `{ast.unparse(ast.BinOp(ast.Name('a'), sign, ast.Name('b')))}`")
