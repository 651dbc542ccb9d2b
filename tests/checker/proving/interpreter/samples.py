# mypy: ignore-errors
# ruff: noqa
"""One function for each construct and built-in function that the interpreter supports. Many raise for some arguments."""

import enum
import heapq
import operator
from bisect import bisect_left, bisect_right
from functools import partial
from itertools import accumulate, chain, dropwhile, filterfalse, islice, pairwise, starmap, takewhile
from typing import NamedTuple

from msgspec import Struct, field
from msgspec.structs import asdict, replace

Numbers = tuple[int, ...]
Members = frozenset[int]
LIMITS = (1, 3)


class Color(enum.Enum):
    RED = 1
    GREEN = 2
    BLUE = 3


class Side(str, enum.Enum):
    LEFT = "left"
    RIGHT = "right"


class Point(Struct, frozen=True):
    x: int
    y: int | None = None

    @property
    def sum(self):
        return self.x + self.y

    def moved(self, by=1):
        return replace(self, x=self.x + by)


class Pair(NamedTuple):
    left: int
    right: int = 7


class Base:
    SCALE = 2

    def __init__(self, size):
        self.size = size

    def scaled(self):
        return self.size * self.SCALE

    @staticmethod
    def half(number):
        return number // 2

    @classmethod
    def scale(cls):
        return cls.SCALE


class Derived(Base):
    SCALE = 3

    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **keywords)
        self.other = self.size + 1

    def scaled(self):
        return super().scaled() + self.other


# Numbers and truth


def arithmetic(a: int, b: int):
    return a + b, a - b, a * b, -a, abs(a), 2**3, a << 2, a >> 1, a & 3


def division(a: int, b: int):
    return a // b, a % b, a // -2, a % 3


def bools_are_numbers(p: bool, q: bool, a: int):
    return (
        p + q,
        p == a,
        p & q,
        p | q,
        p ^ q,
        int(p),
        bool(a),
        p is True,
        a is False,
        type(p) is int,
        isinstance(p, int),
    )


def comparisons(a: int, b: int, c: int):
    return a < b <= c, a > b, a >= c, a != b, (a, b) < (b, c), (a, b) >= (c, b), (a,) <= (a, b)


def junctions(a: int, b: int | None, p: bool):
    return a or b, a and b, b or p or a, not b, p and a, a if b else p


def short_circuit(a: int, b: int | None):
    return b is not None and a < b, b is None or b + 1 > a


def none_in_arithmetic(a: int | None):
    return a + 1


def byte_strings(a: bytes, b: bytes | None):
    return len(a), a == b, a == b"a", bool(a), len(b or b"")


def assertion(a: int):
    assert a != 1
    if a == 2:
        raise ValueError(f"invalid {a}")
    return a


# Sequences


def indexes(xs: Numbers, i: int):
    return xs[i]


def ends(xs: Numbers):
    return xs[0], xs[-1]


def slices(xs: Numbers, i: int, j: int | None):
    return xs[i:], xs[:j], xs[i:j], xs[1:][:i]


def concatenation(xs: Numbers, ys: Numbers, i: int):
    return xs + ys, (*xs, 9, *ys)[i], (i,) * i, len(xs + (1,))


def equality(xs: Numbers, ys: Numbers):
    return xs == ys, xs[1:] == ys[:-1], xs == (), list(xs) == xs, [*xs] != [*ys], xs == (1,)


def filtered_equality(a: int, b: int):
    return tuple(i for i in range(a) if i != 1) == tuple(i for i in range(b) if i < 3)


def membership(xs: Numbers, a: int):
    return a in xs, a not in range(len(xs)), a in (None, 1), a in LIMITS


def unpacking(xs: Numbers):
    a, b = xs
    return b, a


def comprehensions(xs: Numbers, a: int):
    return [x + 1 for x in xs if x > a if x != 3], len([x for x in xs if x]), {x for x in xs}


def ends_of_filtered(xs: Numbers):
    even = [x for x in xs if x % 2 == 0]
    return even[0], even[-1]


def nested_comprehensions(xs: Numbers, ys: Numbers):
    return [x for x in xs if any(y > x for y in ys)], tuple(max((y for y in ys if y < x), default=None) for x in xs)


def sequence_methods(xs: Numbers, a: int):
    return xs.count(a), xs.index(a)


def ranges(a: int, b: int):
    return tuple(range(a)), list(range(a, b)), tuple(range(a, b, -1)), len(range(a, b)), range(b, a, -1)[0]


def any_and_all(xs: Numbers):
    return any(xs), all(xs), all(x > 0 for x in xs)


def extremes(xs: Numbers, a: int):
    return max(xs), min(xs), max(a, 2), min(a, 2, 1), max((*xs, a))


def extremes_by_key(xs: Numbers):
    return max(xs, key=lambda x: x % 2, default=None), min(xs, key=abs, default=None)


def next_item(xs: Numbers):
    return next((x for x in reversed(xs) if x > 1), None), next(iter(xs))


def sums(xs: Numbers):
    return sum(xs), sum(x > 1 for x in xs), sum(2 for x in xs if x), tuple(accumulate(xs)), sum((1, 2), 3)


def enumerated(xs: Numbers, a: int):
    return list(enumerate(xs, a)), list(enumerate(reversed(xs))), [i for i, x in enumerate(xs[1:], start=1) if x]


def zipped(xs: Numbers, ys: Numbers, p: bool):
    return list(zip(xs, ys, strict=p)), list(pairwise(xs))


def iterators(xs: Numbers, a: int):
    return (
        list(map(abs, xs)),
        list(filter(None, xs)),
        list(filter(lambda x: x > a, xs)),
        list(takewhile(lambda x: x != a, xs)),
        list(chain(xs, (a,))),
        list(islice(xs, a)),
    )


def ranks(xs: Numbers, i: int):
    return sorted(xs)[i], sorted(xs, reverse=True)[i], sorted(xs)


def slices_of_ranks(a: int, b: int, i: int):
    return sorted((a, 2, b))[i:]


def largest(a: int, b: int, i: int):
    return heapq.nlargest(i, (a, b))


def smallest(s: Members, i: int):
    return heapq.nsmallest(i, s)


def indexes_of_filtered(xs: Numbers, i: int):
    return [x for x in xs if x != 1][i], [7, *(x for x in reversed(xs) if x)][i]


def slices_of_filtered(xs: Numbers, i: int, j: int | None):
    return [x for x in xs if x != 1][i:j], (7, *(x for x in reversed(xs) if x), *xs)[i:j]


def positions_in_filtered(xs: Numbers, s: Members):
    return list(enumerate(x for x in xs if x)), list(zip(xs, sorted(s), filter(None, xs)))


def starred_targets(xs: Numbers):
    first, *rest = xs
    *others, last = xs
    a, *middle, b = xs
    return first, rest, others, last, a, middle, b, xs[::-1]


def binary_search(xs: Numbers, a: int, i: int):
    totals = list(accumulate(map(abs, xs)))
    return bisect_left(totals, a), bisect_right(totals, a, lo=i), bisect_right(totals, a, key=lambda x: x // 2)


def binary_search_in_filtered(xs: Numbers, a: int):
    positions = [i for i, x in enumerate(xs) if x]
    return positions[: bisect_right(positions, a)], bisect_left(positions, a, 0, len(positions) // 2)


def more_iterators(xs: Numbers, ys: Numbers, a: int):
    return (
        list(dropwhile(lambda x: x != a, xs)),
        list(filterfalse(None, xs)),
        list(starmap(Pair, enumerate(xs))),
        list(accumulate(xs, initial=a)),
        sum(takewhile(bool, map(operator.eq, xs, ys))),
        list(islice(xs, a, None)),
    )


def operators_as_functions(a: int, b: int):
    tests = (operator.eq, operator.ne, operator.lt, operator.le, operator.gt, operator.ge, operator.add, operator.sub)
    return [test(a, b) for test in tests], divmod(a, b)


def partial_functions(point: Point, a: int):
    return partial(point.moved, by=a)(), partial(Pair, a, right=1)(right=2), operator.attrgetter("left.x")(Pair(point))


# Sets


def set_operators(s: Members, t: Members):
    return s | t, s & t, s - t, s ^ t, s <= t, s < t, s >= t, s == t, {1} | s, s == {1}


def set_methods(s: Members, xs: Numbers):
    return s.union(xs), s.intersection(xs), s.difference(xs), s.issubset(xs), s.issuperset(xs), s.isdisjoint(xs)


def set_sizes(s: Members, xs: Numbers):
    return len(s), len(frozenset(xs)), bool(s), len({1, *s}), sum(1 for x in s if x > 1)


def set_order(s: Members):
    return sorted(s), sorted(s, reverse=True), sorted([x % 3 for x in s])[0], max(s)


# Records and classes


def structs(point: Point, a: int):
    return point.moved(), point.moved(by=a) == Point(a), list(asdict(point).items()), bool(point), point.sum


def named_tuples(a: int):
    pair = Pair(a)
    left, right = pair
    return pair, pair[1], pair == (1, 7), pair._replace(right=left), len(pair), pair < Pair(2, 2)


def enums(color: Color):
    return color is Color.RED, color != Color.BLUE, color.value, color in (Color.RED, Color.GREEN)


def enums_that_equal_texts(side: Side, a: int):
    either = "left" if a > 0 else side
    return side == "left", side in ("right", "other"), either is Side.LEFT, either == side, {"left": 1}.get(side, 2)


def classes(a: int):
    made = Derived(size=a)
    return (
        made.scaled(),
        made.half(a),
        made.scale(),
        Base.scaled(made),
        isinstance(made, (int, Base)),
        getattr(made, "size"),
    )


def missing_attribute(point: Point | None):
    return point.x


def tables(color: Color, a: int):
    table = {Color.RED: lambda: a, Color.GREEN: lambda: -a} | {"other": None}
    return {Color.RED: 1}.get(color, a), color in table, table[color]()


def patterns(value: Point | int | None, color: Color):
    match value, color:
        case None, Color.RED | Color.GREEN:
            return 1
        case Point(x, None) as point, _ if x > 1:
            return point
        case Point(y=2), _:
            return 2
        case int(), other:
            return other
    return 0


def closures(a: int):
    def shifted(b: int, *, c: int = a) -> tuple[int, ...]:
        return a + b, c

    return shifted(1), shifted(b=2, c=3), (lambda *xs: xs)(a, 1)


def wrong_arguments(a: int):
    return Point(a).moved(1, 2) if a == 1 else Point() if a == 2 else a


def walrus(xs: Numbers):
    if (first := next((x for x in xs if x > 1), None)) is None or first > 3:
        return -1
    return first


def later_walrus(a: int, b: int | None):
    if b is None or (c := a + b) > 3 or not (d := c - 1):
        return -1
    match c:
        case int() if (e := d * 2) > a:
            return e
    return c, d, e


def inner_walrus(xs: Numbers, a: int):
    return [y for x in xs if x if (y := x + a) > 1], z if (z := a - 1) else None


def sequence_patterns(xs: Numbers):
    match xs:
        case ():
            return None
        case [1, second]:
            return second
        case (first, *middle, 2):
            return first, middle
    return -1


def item_assignment(xs: Numbers, i: int):
    items = list(xs)
    items[i] = 7
    return tuple(items)


def is_sorted(xs: Numbers):
    items = [1, *xs]
    return items == sorted(items), tuple(sorted(xs, reverse=True)) != xs


def equals_other_sorted(a: int, b: int):
    return sorted([a, b]) == [1, 2]


_TABLE = {int: is_sorted, Point: item_assignment}


def dispatch_table(point: Point | None, xs: Numbers):
    return _TABLE[type(point)](xs, 0)


# Loops


def search(xs: Numbers, a: int):
    for position, x in enumerate(xs):
        if x == a:
            return position
        if x < 0:
            break
    else:
        return -1
    return x


def search_downwards(xs: Numbers):
    for position in range(len(xs) - 1, 0, -1):
        if xs[position] > 1:
            return position
    return None


def search_in_a_set(s: Members, a: int):
    for x in s:
        if x > a:
            return False
    return True


def last_assignment(xs: Numbers):
    found = None
    for x in xs:
        if x == 3:
            break
        if x > 0:
            found = x
    return found


def accumulators(xs: Numbers):
    kept = [0]
    seen = set()
    pairs = ()
    count = 0
    for x in xs:
        if x == 0:
            continue
        kept.append(x)
        if x == 3:
            break
        seen.add(x % 2)
        pairs += ((x, x),)
        count += 1
    return kept, seen, pairs, count


def extended_by_a_generator(xs: Numbers, a: int):
    kept = [a]
    seen = {a}
    kept.extend(x + a for x in xs if x > 1)
    seen.update(x % 3 for x in xs)
    return kept, seen


def search_by_position(xs: Numbers):
    rest = xs[1:]
    return next((at for at in range(len(rest)) if rest[at] > 1), -1), any(rest[at] == 0 for at in range(len(rest)))


def partition(xs: Numbers):
    small = []
    others = []
    for x in xs:
        (small if x < 2 else others).append(x)
    return small, others


def running_numbers(xs: Numbers, limit: int):
    total = 1
    greatest = 0
    for x in xs:
        total += x
        if total > limit + 3:
            return total, greatest
        greatest = max(greatest, x)
    for x in reversed(xs):
        total = 2 * total - x
    return total, greatest


def explicit_loop(a: int):
    product = 1
    for factor in (2, a, 3):
        if factor == 0:
            break
        product = product * factor
    return product


def nested_loops(xs: Numbers, ys: Numbers):
    for x in xs:
        for y in ys:
            if x == y:
                return x
    return None


def counting_up(xs: Numbers, i: int):
    while i < len(xs) and xs[i - 1] != 2:
        i += 1
    return i


def counting_down(a: int, b: int):
    total = 0
    while a >= b:
        if a == 2:
            return None
        total += a
        a -= 1
    return a, total


def _generator(xs):
    yield 1
    if not xs:
        return
    for x in xs:
        if x > 0:
            yield x
    yield from xs


def generators(xs: Numbers):
    return tuple(_generator(xs))


def no_generator(a: int):
    if False:

        def unused():
            yield

    return (a,)


def _first_limit():
    return LIMITS[0]


class Bounded(Struct, frozen=True):
    x: int
    limit: int = field(default_factory=_first_limit)


def default_factory(a: int):
    return Bounded(a), Bounded(a, a)


def long_range(a: int):
    return len(range(a * 2**62))


def variable_of_one_branch(a: int):
    if a > 0:
        b = 1
    return b if a > 1 else 0
