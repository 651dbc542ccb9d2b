"""Models of built-in functions and methods. A callback, such as `key`, arrives as a Python callable on symbolic values.

Iterators are evaluated eagerly. This is sound because it only adds goals, for items that CPython would never compute.
"""

import ast
import bisect
import heapq
import itertools
import operator
import sys
from collections.abc import Callable
from dataclasses import replace
from enum import Enum
from functools import partial, reduce
from types import GeneratorType, UnionType
from typing import Any

import msgspec

from raftproof.proving.interpreter.operators import as_set, compared, computed, equal, integer, is_subset
from raftproof.proving.interpreter.path import Choice, SymbolDefinition, UnsupportedError, path
from raftproof.proving.interpreter.sequences import (
    as_sequence,
    backwards,
    before,
    best,
    by_position,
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
from raftproof.proving.interpreter.source_checks import METACLASSES
from raftproof.proving.interpreter.terms import (
    INT,
    Term,
    all_of,
    any_of,
    if_else,
    implies,
    is_same,
    negation,
    simplified,
)
from raftproof.proving.interpreter.values import (
    ASCENDING,
    DESCENDING,
    UNORDERED,
    ConstantKind,
    ItemRange,
    Items,
    RecordValue,
    Union,
    Value,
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
NOTHING = Items([])
Callback = Callable[[Value], Value]


def iterator(parts: list[ItemRange]) -> Items:
    return Items(parts, GeneratorType)


# Types and records


def type_of(value: Value, /) -> Value:
    if isinstance(value, Union):
        return split(value, type_of)
    if value is None or isinstance(value, str | Enum):
        return type(value)
    if isinstance(kind(value), ConstantKind) or kind(value) is GeneratorType:
        raise UnsupportedError(f"the type of {kind_name(value)}")
    return value.cls if isinstance(value, RecordValue) else kind(value)


def is_instance(value: Value, classes: Value, /) -> Term:
    if isinstance(classes, Items) and classes.cls is tuple and classes.is_explicit:
        return any_of(*(is_instance(value, part.item) for part in classes.parts))
    if any(type(cls) not in METACLASSES for cls in (classes.__args__ if isinstance(classes, UnionType) else [classes])):
        raise UnsupportedError(f"isinstance with {kind_name(classes)}")
    return any_of(
        *(all_of(condition, issubclass(type_of(alternative), classes)) for condition, alternative in cases(value))
    )


def replaced(base: type, record: Value, /, **changes: Value) -> Value:
    def changed(alternative: Value) -> Value:
        path.raises_unless(is_instance(alternative, base) and changes.keys() <= alternative.fields.keys(), "TypeError")
        return alternative.but(**changes)

    return split(record, changed)


def as_dict(record: Value, /) -> Value:
    path.raises_unless(is_instance(record, msgspec.Struct), "TypeError")
    return split(record, lambda alternative: RecordValue(dict, alternative.fields))


def as_key(value: Value) -> Value:
    if not isinstance(value, str | type | Enum | None):
        raise UnsupportedError("a dict with keys other than text, classes and members of enums")
    return value


def table_of(pairs: Value, /) -> RecordValue:
    """Model `dict(pairs)`, where the number of pairs is a constant."""
    rows = [] if isinstance(pairs, RecordValue) else [as_arguments(pair) for pair in as_arguments(pairs)]
    if isinstance(pairs, RecordValue) or any(len(row) != 2 for row in rows):
        raise UnsupportedError("dict of something other than pairs")
    return RecordValue(dict, {as_key(key): value for key, value in rows})


def looked_up(table: RecordValue, key: Value, otherwise: Callable[[], Value]) -> Value:
    def value_at(alternative: Value) -> Value:
        return table.fields[alternative] if as_key(alternative) in table.fields else otherwise()

    return split(key, value_at)


# Searches


def extreme(sign: int, /, *values: Value, default: Value = MISSING, key: Callback | None = None) -> Value:
    """Model the built-in `max` if `sign` is 1, or `min` if it is -1."""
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


def first_failure(test: Callback, part: ItemRange) -> Choice:
    failing = mapped(Items([part]), lambda item: (negation(truth(test(item))), None))
    return first_position(failing[0]) if failing else Choice(False, 0)


def taken_while(test: Callback, items: Value, /) -> Items:
    whole = one_part(parts_of(items))
    return iterator([before(whole, first_failure(test, whole))])


def dropped_while(test: Callback, items: Value, /) -> Items:
    whole = by_position(items)
    return iterator([replace(whole, low=if_else(*first_failure(test, whole), whole.high))])


def bisected(
    is_right: bool, items: Value, wanted: Value, /, lo: Value = 0, hi: Value = None, *, key: Callback | None = None
) -> Term:
    """Model a binary search: return a position where `wanted` fits between the previous item and the next one.

    If the items are sorted, there is only one such position.
    """
    whole = by_position(as_sequence(items))
    low = integer(lo)
    size = checked_length(Items([whole], items.cls))
    high = size if hi is None else integer(hi)
    path.raises_unless(all_of(low >= 0, any_of(low <= size, low <= sys.maxsize)), "ValueError or OverflowError")
    path.require("a binary search beyond its sequence", all_of(high >= 0, high <= size), "support")

    def goes_left(item: Value) -> Term:
        return negation(compared(ast.Lt(), wanted, item)) if is_right else compared(ast.Lt(), item, wanted)

    tested = mapped(Items([whole]), lambda item: (True, goes_left(key(item) if key else item)))
    if not tested:
        return low
    (is_left,) = tested

    def meaning(found: Term) -> SymbolDefinition:
        return SymbolDefinition(
            [
                all_of(found >= low, any_of(found == low, found <= high)),
                implies(found > low, is_left.at(whole.low + found - 1)),
                implies(found < high, negation(is_left.at(whole.low + found))),
            ]
        )

    return path.define("bisected", INT, is_left.x, (is_left.item, whole.low, low, high), meaning)


# Sequences


def copied(cls: type, items: Value = NOTHING, /) -> Items:
    return Items(parts_of(items), cls, items.sorted_order if isinstance(items, Items) else UNORDERED)


def one_part(parts: list[ItemRange]) -> ItemRange:
    return parts[0] if len(parts) == 1 and not parts[0].is_single else by_position(Items(parts))


def checked_length(value: Value, /) -> Term:
    if any(kind(case.value) is range for case in cases(value)):  # only a range can be too long for `len`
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
    start = number(start)
    if isinstance(items, Items) and items.is_explicit:
        return explicit((explicit([start + at, part.item]) for at, part in enumerate(parts_of(items))), GeneratorType)
    whole = by_position(items)
    return iterator(
        [ranged(whole.low, whole.high, lambda x: explicit([simplified(x - whole.low + start), whole.at(x)]))]
    )


def zipped(items: Value, /, *more: Value, strict: Value = False) -> Items:
    one = by_position(items)
    others = list(map(by_position, more))
    path.raises_unless(implies(truth(strict), all_of(*(count(one) == count(other) for other in others))), "ValueError")
    if any(is_same(part.low, part.high) for part in (one, *others)):
        return iterator([])
    high = reduce(lesser, (simplified(one.low + count(other)) for other in others), one.high)
    shifts = {other: distance(one.low, other.low) for other in others}

    def row(x: Term) -> Items:
        return explicit([one.at(x), *(other.at(x + shifts[other]) for other in others)])

    return iterator([ranged(one.low, high, row)])


def applied(function: Callable[..., Value], items: Value, /, *more: Value) -> Items:
    if more:
        return applied_to_rows(function, zipped(items, *more))
    return iterator(mapped(items, lambda item: (True, function(item))))


def applied_to_rows(function: Callable[..., Value], rows: Value, /) -> Items:
    return applied(lambda row: function(*as_arguments(row)), rows)


def as_arguments(items: Value) -> list[Value]:
    given = Items(parts_of(items))
    if not given.is_explicit:
        raise UnsupportedError("a call with an unknown number of arguments")
    return [part.item for part in given.parts]


def filtered(wanted: bool, test: Callback | None, items: Value, /) -> Items:
    def is_kept(item: Value) -> Term:
        holds = truth(test(item) if test else item)
        return holds if wanted else negation(holds)

    return iterator(mapped(items, lambda item: (is_kept(item), item)))


def pairs(items: Value, /) -> Items:
    whole = by_position(items)
    high = greater(whole.high - 1, whole.low)
    return iterator([ranged(whole.low, high, lambda x: explicit([whole.at(x), whole.at(x + 1)]))])


def running_totals(items: Value, /, *, initial: Value = None) -> Items:
    start = [] if initial is None else [ItemRange(integer(initial))]
    whole = by_position(Items(start + mapped(items, lambda item: (True, integer(item)))))
    return iterator([ranged(whole.low, whole.high, lambda x: total(replace(whole, high=x + 1)))])


def summed(items: Value, /, start: Value = 0) -> Term:
    parts = mapped(items, lambda item: (True, item if kind(item) is bool else number(item)))
    return sum(map(total, parts), integer(start))


def sorted_items(items: Value, /, *, reverse: Value = False) -> Items:
    if not isinstance(reverse, bool):
        raise UnsupportedError("sorting in an unknown direction")
    if isinstance(items, Items) and items.is_explicit and all(type(part.item) is str for part in items.parts):
        return explicit(sorted(as_arguments(items), reverse=reverse), list)
    order = DESCENDING if reverse else ASCENDING
    parts = mapped(items, lambda item: (True, integer(item)))
    if not parts:
        return Items([], list)
    whole = one_part(parts)
    if offset(whole) is not None:
        return Items([replace(whole, order=order)], list)
    return Items([replace(whole, order=UNORDERED)], list, sorted_order=order)


def extreme_items(reverse: bool, size: Value, items: Value, /) -> Items:
    return sliced(sorted_items(items, reverse=reverse), None, greater(integer(size), 0))


def some_items(items: Value, start: Value, stop: Value = MISSING, /) -> Items:
    if stop is MISSING:
        return some_items(items, None, start)
    bounds = [None if bound is None else number(bound) for bound in (start, stop)]
    path.raises_unless(
        all_of(*(all_of(bound >= 0, bound < 2**63) for bound in bounds if bound is not None)), "ValueError"
    )
    return iterator(sliced(Items(parts_of(items)), *bounds).parts)


def combined(sign: ast.operator, members: Value, /, *others: Value) -> Value:
    return reduce(lambda result, other: computed(sign, result, as_set(other)), others, members)


def binary(model: Callable[..., Value], sign: ast.AST) -> Callable[..., Value]:
    return lambda a, b, /: model(sign, a, b)


FUNCTIONS: dict[Any, Callable[..., Value]] = {
    abs: lambda value, /: if_else(number(value) < 0, -number(value), number(value)),
    all: lambda items, /: negation(exists(items, lambda item: negation(truth(item)))),
    any: lambda items, /: exists(items, truth),
    bool: lambda value, /: truth(value),
    dict: table_of,
    divmod: lambda a, b, /: explicit(computed(sign, a, b) for sign in (ast.FloorDiv(), ast.Mod())),
    enumerate: enumerated,
    filter: partial(filtered, True),
    frozenset: lambda items=NOTHING, /: as_set(items),
    int: lambda value, /: number(value),
    isinstance: is_instance,
    iter: lambda items, /: iterator(parts_of(items)),
    len: checked_length,
    list: partial(copied, list),
    map: applied,
    max: partial(extreme, 1),
    min: partial(extreme, -1),
    next: next_item,
    range: range_of,
    reversed: lambda items, /: iterator(backwards(split(items, as_sequence).parts)),
    set: lambda items=NOTHING, /: as_set(items, set),
    sorted: sorted_items,
    sum: summed,
    tuple: partial(copied, tuple),
    type: type_of,
    zip: zipped,
    bisect.bisect_left: partial(bisected, False),
    bisect.bisect_right: partial(bisected, True),
    heapq.nlargest: partial(extreme_items, True),
    heapq.nsmallest: partial(extreme_items, False),
    itertools.accumulate: running_totals,
    itertools.chain: lambda *chained: iterator([part for items in chained for part in parts_of(items)]),
    itertools.dropwhile: dropped_while,
    itertools.filterfalse: partial(filtered, False),
    itertools.islice: some_items,
    itertools.pairwise: pairs,
    itertools.starmap: applied_to_rows,
    itertools.takewhile: taken_while,
    msgspec.structs.asdict: as_dict,
    msgspec.structs.replace: partial(replaced, msgspec.Struct),
    operator.add: binary(computed, ast.Add()),
    operator.eq: binary(compared, ast.Eq()),
    operator.ge: binary(compared, ast.GtE()),
    operator.gt: binary(compared, ast.Gt()),
    operator.le: binary(compared, ast.LtE()),
    operator.lt: binary(compared, ast.Lt()),
    operator.ne: binary(compared, ast.NotEq()),
    operator.sub: binary(computed, ast.Sub()),
}

FILTERS = (filter, itertools.filterfalse)
CALLBACKS: dict[Any, int | str] = {
    **dict.fromkeys((*FILTERS, map, itertools.starmap, itertools.takewhile, itertools.dropwhile), 0),
    **dict.fromkeys((max, min, bisect.bisect_left, bisect.bisect_right), "key"),
}
"""For each built-in function that takes a callback, the position or the keyword of that argument."""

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
