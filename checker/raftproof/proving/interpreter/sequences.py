"""Operations on sequences and sets of any size: searches, sizes, sums, indexes and slices."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from enum import Enum
from functools import partial

import z3

from raftproof.proving.interpreter.path import Choice, SymbolDefinition, UnsupportedError, choose, for_all, path
from raftproof.proving.interpreter.terms import (
    CARDINALITY,
    FINITE_SET,
    HAS,
    INT,
    Term,
    all_of,
    any_of,
    as_z3,
    if_else,
    implies,
    is_same,
    negation,
    occurs,
    shift_of,
    simplified,
    substitute,
)
from raftproof.proving.interpreter.values import (
    ASCENDING,
    DESCENDING,
    UNORDERED,
    Bytes,
    ItemRange,
    Items,
    RecordValue,
    Set,
    Union,
    Value,
    as_range,
    branch,
    kind,
    kind_name,
    mapped,
    merged,
    number,
    parts_of,
    ranged,
    set_of,
    split,
)

MAX_SUMMED_ITEMS = 8
"""The maximum number of items for which a sum is given its exact value in a concrete example."""

MEMBERS_BELOW = z3.Function("members_below", FINITE_SET, INT, INT)
MEMBER_AT = z3.Function("member_at", FINITE_SET, INT, INT)
"""MEMBER_AT(s, k) is the k-th member of set s, from 0. Its inverse MEMBERS_BELOW(s, x) counts the members below x."""

MEMBER_COUNT = z3.Function("member_count", FINITE_SET, INT)
"""The size of a set, like CARDINALITY, but without triggering the costly axiom that compares all pairs of sets."""


def truth(value: Value) -> Term:
    """Return the symbolic value of `bool(value)`."""
    if kind(value) is bool:
        return value
    match value:
        case Union():
            return any_of(*(all_of(condition, truth(alternative)) for condition, alternative in value.cases))
        case int() | z3.ExprRef():
            return value != 0
        case Bytes():
            return value.size > 0
        case Items() | Set() if value.cls in (tuple, list, range, set, frozenset):
            return length(value) > 0 if isinstance(value, Items) and value.is_dense else exists(value, lambda _: True)
        case RecordValue():
            return bool(value.fields) or not issubclass(value.cls, tuple | dict)
        case None | str() | Enum():
            return bool(value)
    raise UnsupportedError(f"the truth value of {kind_name(value)}")


def lesser(a: Term, b: Term) -> Term:
    if path.knows(a <= b):
        return a
    return b if path.knows(b <= a) else if_else(a <= b, a, b)


def greater(a: Term, b: Term) -> Term:
    if path.knows(a >= b):
        return a
    return b if path.knows(b >= a) else if_else(a >= b, a, b)


# Searches


def choose_in(part: ItemRange, direction: Term = 0) -> Choice:
    """Choose an item of a sequence part, and return its index x. A `direction` of x picks the greatest, -x the least.

    A loop over `range(n)` may read another sequence at x + d. The solver cannot instantiate an axiom about f(x + d), so
    in that case this function chooses the value of x + d, and subtracts d afterwards.
    """
    shift = shift_of(part.x, part.keep) if type(part.low) is int else 0
    if is_same(shift, 0):
        return choose(part.x, part.has(part.x), direction)
    is_found, shifted = choose(part.x, simplified(part.has(part.x - shift)), direction)
    return Choice(is_found, shifted - shift)


def exists(value: Value, test: Callable[[Value], Term]) -> Term:
    """Return `any(test(item) for item in value)`."""
    parts = mapped(value, lambda item: (test(item), None))
    return any_of(*(part.keep if part.is_single else choose_in(part).is_found for part in parts))


def best(part: ItemRange, key: Term) -> Choice:
    """Choose the item of a part that has the greatest `key`, which is a term in the variable `part.x`."""
    if part.is_single:
        return Choice(part.keep, part.item)
    is_found, x = choose(part.x, part.has(part.x), key)
    return Choice(is_found, part.at(x))


def first_position(part: ItemRange) -> Choice:
    """Choose the index x of a part's first item. For a set, any x may be chosen, so that a proof covers every order."""
    if part.order == UNORDERED:
        return choose(part.x, part.has(part.x), is_new=True)
    return choose_in(part, -part.x if part.order == ASCENDING else part.x)


def first(parts: list[ItemRange], otherwise: Callable[[], Value]) -> Value:
    """Return the first item; `otherwise()` if there is none."""
    if not parts:
        return otherwise()
    part = parts[0]
    is_found, x = Choice(part.keep, None) if part.is_single else first_position(part)
    return branch(is_found, lambda: part.item if part.is_single else part.at(x), lambda: first(parts[1:], otherwise))


def backwards(parts: list[ItemRange]) -> list[ItemRange]:
    return [replace(part, order=-part.order) for part in reversed(parts)]


def before(part: ItemRange, stop: Choice) -> ItemRange:
    """Return the items that come before the chosen item `stop`, or all items if `stop` was not found."""
    if stop.is_found is False:
        return part
    if part.order == UNORDERED:
        raise UnsupportedError("a result that depends on the order of a set")
    if part.low is None:
        is_earlier = part.x < stop.value if part.order == ASCENDING else part.x > stop.value
        return replace(part, keep=all_of(part.keep, implies(stop.is_found, is_earlier)))
    if part.order == ASCENDING:
        return replace(part, high=if_else(stop.is_found, stop.value, part.high))
    return replace(part, low=if_else(stop.is_found, stop.value + 1, part.low))


def offset(part: ItemRange) -> Term | None:
    """Return the constant d if the item at each index x of a sequence part is x + d, and otherwise None."""
    if part.is_single or isinstance(part.item, Union) or kind(part.item) is not int:
        return None
    difference = simplified(part.item - part.x)
    return None if occurs(part.x, difference) else difference


# Sizes


def name_of(members: Set) -> Term:
    """Return a set as a Z3 term."""
    if members.name is not None:
        return members.name

    def meaning(name: Term) -> SymbolDefinition:
        return SymbolDefinition([for_all(lambda x: HAS(name, x) == members.has(x))])

    return path.define("set", FINITE_SET, members.x, [members.body], meaning)


def cardinality(members: Set) -> Term:
    """Return the size of a set.

    Proofs know only three facts about the size: it is not negative, it is 0 exactly when the set is empty, and a larger
    set has a member that a smaller set lacks (AXIOM).
    """

    def meaning(size: Term) -> SymbolDefinition:
        name = name_of(members)
        known = [size >= 0, size == CARDINALITY(name), size == MEMBER_COUNT(name), (size > 0) == truth(members)]
        return SymbolDefinition([*known, *exact_sum(size, members, lambda _: 1)])

    return path.define("size", INT, members.x, [members.body], meaning)


def exact_sum(result: Term, members: Set, item: Callable[[Term], Term]) -> list[Term]:
    """Return the axiom that gives a sum over a set its value if the set is within `path.small_sets`, if that is set."""
    small = path.small_sets
    if small is None:
        return []
    has_other = exists(members, lambda x: any_of(x < small.start, x >= small.stop))
    return [any_of(has_other, result == sum(if_else(members.has(x), item(x), 0) for x in small))]


def count(part: ItemRange) -> Term:
    if part.is_single:
        return if_else(part.keep, 1, 0)
    return part.high - part.low if part.is_full_range else cardinality(set_of(part.has))


def length(value: Value) -> Term:
    match value:
        case Union():
            return split(value, length)
        case Bytes():
            return value.size
        case Set():
            return cardinality(value)
        case RecordValue() if issubclass(value.cls, tuple | dict):
            return len(value.fields)
        case Items() if value.cls in (tuple, list, range):
            return simplified(sum(map(count, value.parts)))
        case None:
            path.raises("TypeError")
    raise UnsupportedError(f"the length of {kind_name(value)}")


def total(part: ItemRange) -> Term:
    """Return the symbolic sum of the items of a sequence part.

    Proofs treat the sum of a range as an arbitrary number, unless its items are bools or all equal one constant.
    """
    if not isinstance(part.item, Union) and kind(part.item) is bool:
        return count_true(part)
    item = number(part.item)
    if part.is_single:
        return if_else(part.keep, item, 0)
    if isinstance(item, int):
        return item * count(part)
    if path.small_sets is not None:
        members = set_of(part.has)

        def exactly(result: Term) -> SymbolDefinition:
            return SymbolDefinition(exact_sum(result, members, partial(substitute, item, part.x)))

        return path.define("total", INT, part.x, (item, part.has(part.x)), exactly)
    if part.low is None:
        raise UnsupportedError("a sum over a set, other than a count")

    def meaning(result: Term) -> SymbolDefinition:
        positions = [part.low + step for step in range(MAX_SUMMED_ITEMS)]
        written_out = sum(if_else(part.has(x), substitute(item, part.x, x), 0) for x in positions)
        return SymbolDefinition([], [implies(part.high - part.low <= MAX_SUMMED_ITEMS, result == written_out)])

    return path.define("sum", INT, part.x, (item, part.keep, part.low, part.high), meaning)


def count_true(part: ItemRange) -> Term:
    """Return the number of true items.

    If the part has no filter, proofs also know that this number equals the length exactly when all items are true.
    """
    counted = count(replace(part, keep=all_of(part.keep, part.item)))
    if not part.is_full_range:
        return counted

    def meaning(result: Term) -> SymbolDefinition:
        has_false = exists(Items([part]), negation)
        is_bounded = all_of(result <= count(part), (result < count(part)) == has_false)
        return SymbolDefinition([result == counted, implies(part.low <= part.high, is_bounded)])

    return path.define("count", INT, part.x, (part.item, part.low, part.high), meaning)


# Positions, indexes and slices


def ordered_name(part: ItemRange) -> Term:
    """Return a Z3 term for the set of integers at which this part of a sequence contains an item.

    The term comes with axioms that define MEMBERS_BELOW and MEMBER_AT for that set.
    """
    if part.order == UNORDERED:
        raise UnsupportedError("a result that depends on the order of a set")
    members = set_of(part.has)

    def meaning(name: Term) -> SymbolDefinition:
        size = MEMBER_COUNT(name)
        with path.bound() as x, path.bound() as y:
            below_x = MEMBERS_BELOW(name, x)
            below_y = MEMBERS_BELOW(name, y)
            up_to_x = below_x + if_else(members.has(x), 1, 0)
            member = MEMBER_AT(name, x)
            is_inverse = all_of(members.has(member), MEMBERS_BELOW(name, member) == x)
        return SymbolDefinition(
            [
                all_of(name == name_of(members), size >= 0),
                z3.ForAll([x], all_of(below_x >= 0, up_to_x <= size)),  # no pattern, so members trigger it too
                z3.ForAll([x, y], implies(x < y, up_to_x <= below_y), patterns=[z3.MultiPattern(below_x, below_y)]),
                z3.ForAll([x], as_z3(implies(all_of(x >= 0, x < size), is_inverse)), patterns=[member]),
            ],
            [size == CARDINALITY(name)],
        )

    return path.define("ordered", FINITE_SET, members.x, [members.body], meaning)


def position_count(part: ItemRange) -> Term:
    return count(part) if Items([part]).is_dense else MEMBER_COUNT(ordered_name(part))


def in_order(part: ItemRange, position: Term) -> Term:
    """Convert an item's position in a part to the position that it would have if the part were ascending.

    The conversion is its own inverse, so this function also converts in the other direction.
    """
    return position_count(part) - 1 - position if part.order == DESCENDING else position


def by_position(value: Value) -> ItemRange:
    """Return the items of any sequence as one ascending part without a filter."""
    if isinstance(value, Items) and value.sorted_order:
        (unsorted,) = value.parts
        last = count(unsorted) - 1
        return ranged(0, last + 1, lambda k: ranked(unsorted, last - k if value.sorted_order == ASCENDING else k))

    def dense(part: ItemRange) -> ItemRange:
        if Items([part]).is_dense:
            return part
        name = ordered_name(part)
        return ranged(0, position_count(part), lambda k: part.at(MEMBER_AT(name, in_order(part, k))))

    return as_range(Items(list(map(dense, parts_of(value)))))


def as_sequence(value: Value) -> Items:
    """Return a tuple, a named tuple, a list or a range as Items."""
    if isinstance(value, RecordValue) and issubclass(value.cls, tuple):
        return Items(parts_of(value))
    if value is None:
        path.raises("TypeError")
    if not isinstance(value, Items) or value.cls not in (tuple, list, range):
        raise UnsupportedError(f"this operation on {kind_name(value)}")
    return value


def item_at(items: Items, index: Term) -> Value:
    index = simplified(index)
    if not (items.is_dense or items.sorted_order):
        if not (is_same(index, 0) or is_same(index, -1)):
            return item_at(Items([by_position(items)]), index)
        if any(part.order == UNORDERED for part in items.parts):
            raise UnsupportedError("a result that depends on the order of a set")
        return first(backwards(items.parts) if index else items.parts, lambda: path.raises("IndexError"))
    size = length(items)
    if not items.parts or not path.knows(all_of(index >= 0, index < size)):
        path.raises_unless(bool(items.parts) and all_of(index >= -size, index < size), "IndexError")
        index = simplified(if_else(path.settled(index < 0), index + size, index))
    if items.sorted_order:
        return ranked(items.parts[0], size - 1 - index if items.sorted_order == ASCENDING else index)
    if items.is_explicit and isinstance(index, int):
        return items.parts[index].item
    last = items.parts[-1]
    if last.is_single and last.keep is True and simplified(index == size - 1) is True:
        return last.item
    whole = as_range(items)
    return whole.at(whole.low + index)


def with_item(items: Items, index: Term, item: Value) -> Items:
    """Return a list after `items[index] = item`."""
    whole = by_position(items)
    path.raises_unless(all_of(index >= -count(whole), index < count(whole)), "IndexError")
    changed = index + if_else(path.settled(index < 0), whole.high, whole.low)
    return Items([ranged(whole.low, whole.high, lambda x: merged(x == changed, item, whole.at(x)))], list)


def ranked(part: ItemRange, rank: Term) -> Term:
    """Return `sorted(part, reverse=True)[rank]`.

    The result is defined by counting: more than `rank` items are at least as great, and at most `rank` are greater.
    """

    def meaning(chosen: Term) -> SymbolDefinition:
        value = part.at(chosen)
        at_least = cardinality(set_of(lambda x: all_of(part.has(x), part.at(x) >= value)))
        above = cardinality(set_of(lambda x: all_of(part.has(x), part.at(x) > value)))
        is_rank = all_of(rank >= 0, rank < count(part))
        return SymbolDefinition([implies(is_rank, all_of(part.has(chosen), at_least > rank, above <= rank))])

    return part.at(path.define("ranked", INT, part.x, (part.has(part.x), part.item, rank), meaning))


def sliced(items: Items, start: Term | None, stop: Term | None) -> Items:
    if not items.parts:
        return items
    if items.is_explicit and not z3.is_expr(start) and not z3.is_expr(stop):
        return Items(items.parts[start:stop], items.cls)
    if not (items.is_dense or items.sorted_order):
        return Items(list(filtered_slice(items, start, stop)), items.cls)
    whole = by_position(items)

    def position(index: Term) -> Term:
        from_start = lesser(simplified(whole.low + index), whole.high)
        if path.knows(index >= 0):
            return from_start
        return if_else(negation(index < 0), from_start, greater(whole.high + index, whole.low))

    low = whole.low if start is None else position(start)
    high = whole.high if stop is None else position(stop)
    if start is not None and stop is not None:
        high = greater(high, low)
    return Items([replace(whole, low=low, high=high)], items.cls)


def filtered_slice(items: Items, start: Term | None, stop: Term | None) -> Iterator[ItemRange]:
    """Yield the parts of a slice of a filtered sequence. The slice becomes another filter, so x keeps its meaning."""

    def is_before(position: Term, index: Term) -> Term:
        return position < if_else(path.settled(index < 0), index + length(items), index)

    earlier = 0
    for part in items.parts:
        position = earlier + (0 if part.is_single else in_order(part, MEMBERS_BELOW(ordered_name(part), part.x)))
        has_begun = start is None or negation(is_before(position, start))
        yield replace(part, keep=all_of(part.keep, has_begun, stop is None or is_before(position, stop)))
        earlier = earlier + position_count(part)
