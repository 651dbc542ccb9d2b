"""Models of built-in functions and methods. A function as an argument arrives as a Python callable on symbolic values.

An iterator is computed at once. That only adds goals, for items that CPython would never compute.
"""

import ast
import itertools
import sys
from collections.abc import Callable
from dataclasses import replace
from enum import Enum
from functools import partial, reduce
from types import GeneratorType, UnionType
from typing import Any

import msgspec

from raftproof.interpreter.operators import as_set, computed, equal, integer, is_subset
from raftproof.interpreter.path import Choice, UnsupportedError, path
from raftproof.interpreter.sequences import (
    as_sequence,
    backwards,
    before,
    best,
    count,
    exists,
    first,
    first_position,
    greater,
    length,
    lesser,
    offset,
    sliced,
    total,
    truth,
)
from raftproof.interpreter.source import METACLASSES
from raftproof.interpreter.terms import Term, all_of, any_of, if_else, implies, is_same, negation, simplified
from raftproof.interpreter.values import (
    ASCENDING,
    DESCENDING,
    UNORDERED,
    Constant,
    Items,
    Part,
    Record,
    Union,
    Value,
    as_range,
    branch,
    cases,
    distance,
    explicit,
    kind,
    kind_name,
    mapped,
    number,
    parts_of,
    ranged,
    split,
)

MISSING: Any = object()
Callback = Callable[[Value], Value]


def iterator(parts: list[Part]) -> Items:
    return Items(parts, GeneratorType)


# Types and records


def type_of(value: Value, /) -> Value:
    if isinstance(value, Union):
        return split(value, type_of)
    if value is None or isinstance(value, str | Enum):
        return type(value)
    if isinstance(kind(value), Constant) or kind(value) is GeneratorType:
        raise UnsupportedError(f"the type of {kind_name(value)}")
    return value.cls if isinstance(value, Record) else kind(value)


def is_instance(value: Value, classes: Value, /) -> Term:
    if isinstance(classes, Items) and classes.cls is tuple and classes.is_explicit:
        return any_of(*(is_instance(value, part.item) for part in classes.parts))
    if any(
        type(each) not in METACLASSES for each in (classes.__args__ if isinstance(classes, UnionType) else [classes])
    ):
        raise UnsupportedError(f"isinstance with {kind_name(classes)}")
    return any_of(*(all_of(condition, issubclass(type_of(each), classes)) for condition, each in cases(value)))


def replaced(base: type, record: Value, /, **changes: Value) -> Value:
    def changed(each: Value) -> Value:
        path.raises_unless(is_instance(each, base) and changes.keys() <= each.fields.keys(), "TypeError")
        return each.but(**changes)

    return split(record, changed)


def as_dict(record: Value, /) -> Value:
    path.raises_unless(is_instance(record, msgspec.Struct), "TypeError")
    return split(record, lambda each: Record(dict, each.fields))


def as_key(value: Value) -> Value:
    if not isinstance(value, str | type | Enum | None):
        raise UnsupportedError("a dict with keys other than text, classes and members of enums")
    return value


def looked_up(table: Record, key: Value, otherwise: Callable[[], Value]) -> Value:
    def value_at(each: Value) -> Value:
        return table.fields[each] if as_key(each) in table.fields else otherwise()

    return split(key, value_at)


# Searches


def extreme(sign: int, /, *values: Value, default: Value = MISSING, key: Callback | None = None) -> Value:
    """Return the maximum for sign 1, the minimum for -1."""
    path.raises_unless(len(values) == 1 or (len(values) > 1 and default is MISSING), "TypeError")
    items = Items(parts_of(values[0] if len(values) == 1 else explicit(values)))
    is_found: Term = False
    result: Term = 0
    for part in mapped(items, lambda item: (True, integer(key(item) if key else item))):
        candidate = best(part, sign * part.item)
        wins = is_found is False or all_of(
            candidate.is_found, implies(is_found, sign * candidate.value > sign * result)
        )
        result = if_else(path.settled(wins) if len(values) == 1 else wins, candidate.value, result)
        is_found = any_of(is_found, candidate.is_found)

    def otherwise() -> Value:
        return path.raises("ValueError") if default is MISSING else default

    if key:
        return first(mapped(items, lambda item: (integer(key(item)) == result, item)), otherwise)
    return branch(path.knows(is_found) or is_found, lambda: result, otherwise)


def next_item(items: Value, default: Value = MISSING, /) -> Value:
    path.raises_unless(kind(items) is GeneratorType, "TypeError")
    return first(parts_of(items), lambda: path.raises("StopIteration") if default is MISSING else default)


def position_of(items: Value, wanted: Value, /) -> Value:
    matches = mapped(enumerated(items), lambda pair: (equal(pair.parts[1].item, wanted), pair.parts[0].item))
    return first(matches, lambda: path.raises("ValueError"))


def taken_while(test: Callback, items: Value, /) -> Items:
    parts = parts_of(items)
    whole = parts[0] if len(parts) == 1 and not parts[0].is_single else as_range(Items(parts))
    failing = mapped(Items([whole]), lambda item: (negation(truth(test(item))), None))
    return iterator([before(whole, first_position(failing[0]) if failing else Choice(False, 0))])


# Sequences


def checked_length(value: Value, /) -> Term:
    if any(kind(case.value) is range for case in cases(value)):  # all other objects are in memory
        path.raises_unless(length(value) <= sys.maxsize, "OverflowError")
    return length(value)


def range_of(start: Value, stop: Value = MISSING, step: Value = 1, /) -> Items:
    if stop is MISSING:
        return range_of(0, start)
    if not (is_same(step, 1) or is_same(step, -1)):
        raise UnsupportedError("a range with a step other than 1 or -1")
    low = number(start) if step == 1 else number(stop) + 1
    high = number(stop) if step == 1 else number(start) + 1
    if path.knows(high <= low):
        return Items([], range)
    return Items([replace(ranged(low, greater(high, low), lambda x: x), order=step)], range)


def enumerated(items: Value, /, start: Value = 0) -> Items:
    items = Items(parts_of(items))
    start = number(start)
    if items.is_explicit:
        return explicit((explicit([start + at, part.item]) for at, part in enumerate(items.parts)), GeneratorType)
    whole = as_range(items)
    return iterator(
        [ranged(whole.low, whole.high, lambda x: explicit([simplified(x - whole.low + start), whole.at(x)]))]
    )


def zipped(a: Value, b: Value, /, *, strict: Value = False) -> Items:
    one = as_range(a)
    other = as_range(b)
    path.raises_unless(implies(truth(strict), count(one) == count(other)), "ValueError")
    if is_same(one.low, one.high) or is_same(other.low, other.high):
        return iterator([])
    high = lesser(one.high, simplified(one.low + count(other)))
    shift = distance(one.low, other.low)
    return iterator([ranged(one.low, high, lambda x: explicit([one.at(x), other.at(x + shift)]))])


def pairs(items: Value, /) -> Items:
    whole = as_range(items)
    high = greater(whole.high - 1, whole.low)
    return iterator([ranged(whole.low, high, lambda x: explicit([whole.at(x), whole.at(x + 1)]))])


def running_totals(items: Value, /) -> Items:
    whole = as_range(Items(mapped(items, lambda item: (True, integer(item)))))
    return iterator([ranged(whole.low, whole.high, lambda x: total(replace(whole, high=x + 1)))])


def summed(items: Value, /, start: Value = 0) -> Term:
    parts = mapped(items, lambda item: (True, item if kind(item) is bool else number(item)))
    return sum(map(total, parts), integer(start))


def sorted_items(items: Value, /, *, reverse: Value = False) -> Items:
    if not isinstance(reverse, bool):
        raise UnsupportedError("sorting in an unknown direction")
    order = DESCENDING if reverse else ASCENDING
    parts = mapped(items, lambda item: (True, integer(item)))
    if not parts:
        return Items([], list)
    whole = parts[0] if len(parts) == 1 and not parts[0].is_single else as_range(Items(parts))
    if offset(whole) is not None:
        return Items([replace(whole, order=order)], list)
    return Items([replace(whole, order=UNORDERED)], list, sorted_order=order)


def first_items(items: Value, stop: Value, /) -> Items:
    path.raises_unless(all_of(number(stop) >= 0, number(stop) < 2**63), "ValueError")
    return iterator(sliced(Items(parts_of(items)), None, number(stop)).parts)


def combined(sign: ast.operator, members: Value, /, *others: Value) -> Value:
    return reduce(lambda result, other: computed(sign, result, as_set(other)), others, members)


NOTHING = Items([])

FUNCTIONS: dict[Any, Callable[..., Value]] = {
    abs: lambda value, /: if_else(number(value) < 0, -number(value), number(value)),
    all: lambda items, /: negation(exists(items, lambda item: negation(truth(item)))),
    any: lambda items, /: exists(items, truth),
    bool: lambda value, /: truth(value),
    enumerate: enumerated,
    filter: lambda test, items, /: iterator(mapped(items, lambda item: (truth(test(item) if test else item), item))),
    frozenset: lambda items=NOTHING, /: as_set(items),
    int: lambda value, /: number(value),
    isinstance: is_instance,
    iter: lambda items, /: iterator(parts_of(items)),
    len: checked_length,
    list: lambda items=NOTHING, /: Items(parts_of(items), list),
    map: lambda function, items, /: iterator(mapped(items, lambda item: (True, function(item)))),
    max: partial(extreme, 1),
    min: partial(extreme, -1),
    next: next_item,
    range: range_of,
    reversed: lambda items, /: iterator(backwards(split(items, as_sequence).parts)),
    set: lambda items=NOTHING, /: as_set(items, set),
    sorted: sorted_items,
    sum: summed,
    tuple: lambda items=NOTHING, /: Items(parts_of(items)),
    type: type_of,
    zip: zipped,
    itertools.accumulate: running_totals,
    itertools.chain: lambda *chained: iterator([part for items in chained for part in parts_of(items)]),
    itertools.islice: first_items,
    itertools.pairwise: pairs,
    itertools.takewhile: taken_while,
    msgspec.structs.asdict: as_dict,
    msgspec.structs.replace: partial(replaced, msgspec.Struct),
}

CALLBACKS = {filter: 0, map: 0, itertools.takewhile: 0, max: "key", min: "key"}
"""The position or the name of the argument that is a function."""

SET_METHODS: dict[str, Callable[..., Value]] = {
    "difference": partial(combined, ast.Sub()),
    "intersection": partial(combined, ast.BitAnd()),
    "isdisjoint": lambda members, other, /: negation(truth(combined(ast.BitAnd(), members, other))),
    "issubset": lambda members, other, /: is_subset(members, as_set(other)),
    "issuperset": lambda members, other, /: is_subset(as_set(other), members),
    "union": partial(combined, ast.BitOr()),
}
SEQUENCE_METHODS: dict[str, Callable[..., Value]] = {
    "count": lambda items, wanted, /: sum(map(count, mapped(items, lambda item: (equal(item, wanted), None)))),
    "index": position_of,
}
DICT_METHODS: dict[str, Callable[..., Value]] = {
    "get": lambda table, key, default=None, /: looked_up(table, key, lambda: default),
    "items": lambda table, /: explicit(map(explicit, table.fields.items()), type({}.items())),
    "values": lambda table, /: explicit(table.fields.values(), type({}.values())),
}
METHODS = {
    frozenset: SET_METHODS,
    set: SET_METHODS,
    tuple: SEQUENCE_METHODS,
    list: SEQUENCE_METHODS,
    dict: DICT_METHODS,
}
