"""Calls on abstract values. The user's functions are interpreted, and common standard functions are known."""

import collections
import functools
import itertools
import operator
import sysconfig
from collections.abc import Callable, Hashable, Mapping, Sequence
from types import BuiltinFunctionType, FunctionType, MethodType, MethodWrapperType, ModuleType, UnionType
from typing import Any, Protocol

from raftproof.checking import OWN_PACKAGES
from raftproof.checking.engine.audit.predicates.comparisons import Answer, Comparisons, Site, negated
from raftproof.checking.engine.audit.predicates.places import DeclaredPlace, Place
from raftproof.checking.engine.audit.predicates.questions import Is
from raftproof.checking.engine.audit.predicates.values import (
    NONE,
    UNKNOWN,
    Bag,
    Closure,
    Constant,
    Heap,
    Method,
    Record,
    TypeOf,
    Value,
    attribute,
    constant,
    field_names,
    forget,
    is_collection,
    item,
    items,
    join,
    of_place,
    only_constant,
    record,
    values_of,
)

Keywords = Mapping[str, Value]

SEQUENCES_AND_SETS = (tuple, list, set, frozenset)


class Functions(Protocol):
    """Interprets functions."""

    heap: Heap
    package: str
    """The top-level package of the predicate."""

    def run(
        self, function: FunctionType | Closure, arguments: Sequence[Value], keywords: Keywords
    ) -> tuple[Value, list[Answer]]:
        """Return the result of a function, and the answers to its tests."""


class Operations(Comparisons):
    """The calls and tests of one instruction. `origin` identifies the collections that it creates."""

    def __init__(self, functions: Functions, site: Site, origin: Hashable) -> None:
        super().__init__(site)
        self._functions = functions
        self._origin = origin

    def collection(self, members: Value, kind: type | None = None) -> Value:
        return (self._functions.heap.bag(self._origin, members, kind),)

    def subscript(self, collection: Value, index: Value) -> Value:
        if isinstance(only_constant(index), slice):
            return self.collection(items(collection))
        if is_collection(collection, (collections.Counter,)):  # it has a count for any key
            self.contains(collection, index)
        return item(collection, only_constant(index))

    def store(self, collection: Value, index: Value, value: Value) -> None:
        """Execute `collection[index] = value`."""
        for bag in collection:
            if isinstance(bag, Bag) and bag.values:
                bag.add(index)
                bag.values.add(value)
            else:
                forget((bag, *value))

    def binary(self, symbol: str, one: Value, other: Value) -> Value:
        """Apply a binary operator to classes or collections. The result for any other operands is unknown."""
        if symbol == "[]":
            return self.subscript(one, other)
        if symbol in ("+", "%") and is_collection(one, (str,)) and len(one) == 1:
            return record(str, ())
        if symbol == "|" and all(isinstance(only_constant(side), type | UnionType) for side in (one, other)):
            return record(tuple, [one, other])  # to `isinstance`, it is the same as a union
        if symbol == "|" and is_collection(one, (tuple,)):
            return record(tuple, [*one[0].fields, other]) if len(one) == 1 and isinstance(one[0], Record) else UNKNOWN
        if symbol.rstrip("=") not in ("+", "|", "&", "-") or not is_collection(one + other, SEQUENCES_AND_SETS):
            forget(one)
            return UNKNOWN
        if symbol == "&":
            self.overlaps(one, other)
        if symbol.endswith("="):
            for bag in one:
                self._call_method(bag, "extend", [other])
        # Only a collection that is changed in place keeps its identity, so that later changes reach it.
        return join(self.collection(join(items(one), items(other))), one if symbol.endswith("=") else ())

    def call(self, callee: Value, arguments: Sequence[Value], keywords: Keywords | None = None) -> Value:
        return join(*(self._call(part, arguments, keywords or {}) for part in callee))

    def _call(self, callee: Any, arguments: Sequence[Value], keywords: Keywords) -> Value:
        match callee:
            case Closure():
                return self._interpret(callee, arguments, keywords)
            case Method(owner, name) | Place(owner=Place() as owner, name=name):
                return self._call_method(owner, name, arguments)
            case Constant():
                return self._call_object(callee.value, arguments, keywords)
        return self._call_unknown([*arguments, *keywords.values()])

    def _interpret(self, function: FunctionType | Closure, arguments: Sequence[Value], keywords: Keywords) -> Value:
        result, answers = self._functions.run(function, arguments, keywords)
        self.answers += answers
        return result

    def _call_unknown(self, arguments: Sequence[Value]) -> Value:
        for part in itertools.chain(*arguments):
            forget((part,))
            if isinstance(part, Closure):  # it may change the variables around it
                self._interpret(part, [UNKNOWN] * part.code.co_argcount, {})
        return UNKNOWN

    def _call_object(self, callee: Any, arguments: Sequence[Value], keywords: Keywords) -> Value:
        if isinstance(callee, FunctionType) and not is_library(callee, self._functions.package):
            return self._interpret(callee, arguments, keywords)
        if isinstance(callee, MethodType):
            return self._call_object(callee.__func__, [constant(callee.__self__), *arguments], keywords)
        if isinstance(callee, functools.partial):
            bound = {name: constant(value) for name, value in callee.keywords.items()}
            return self._call_object(callee.func, [*map(constant, callee.args), *arguments], {**bound, **keywords})
        if isinstance(callee, type | BuiltinFunctionType) and callee in STANDARD:
            return self._call_standard(callee, arguments, keywords)
        if isinstance(callee, BuiltinFunctionType | MethodWrapperType):
            if not isinstance(callee.__self__, ModuleType):
                return self._call_method(Constant(callee.__self__), callee.__name__, arguments)
            if callee.__module__ == "builtins":  # such as `len` and `all`, which change nothing
                return UNKNOWN
        if isinstance(callee, type) and (names := field_names(callee)) is not None:
            given = {**dict(zip(names, arguments, strict=False)), **keywords}
            return record(callee, [given.get(name, UNKNOWN) for name in names], names)
        return self._call_wrapper(callee, arguments, keywords)

    def _call_wrapper(self, callee: Any, arguments: Sequence[Value], keywords: Keywords) -> Value:
        """Call an object that stands for a function."""
        if isinstance(callee, operator.attrgetter) and len(paths := callee.__reduce__()[1]) == len(arguments) == 1:
            return functools.reduce(attribute, paths[0].split("."), arguments[0])
        if hasattr(type(callee), "cache_info"):
            return self._call_object(callee.__wrapped__, arguments, keywords)
        if callable(callee) and isinstance(method := type(callee).__call__, FunctionType):
            return self._call_object(method, [constant(callee), *arguments], keywords)
        return self._call_unknown([*arguments, *keywords.values()])

    def _call_standard(self, callee: Any, arguments: Sequence[Value], keywords: Keywords) -> Value:
        counts, function = STANDARD[callee]
        if len(arguments) not in counts:
            return UNKNOWN
        if "key" in keywords:
            self.call(keywords["key"], [items(arguments[0])])
        return join(function(self, *arguments), keywords.get("default", ()))

    def _call_method(self, owner: Any, name: str, arguments: Sequence[Value]) -> Value:
        this = (owner,)
        if name in TESTING_METHODS and len(arguments) == 1:
            TESTING_METHODS[name](self, this, *arguments)
            return UNKNOWN
        if (values := values_of(owner)) is not None:
            return self._call_on_mapping(this, values, name, arguments)
        if name in ("append", "add", "extend", "update") and len(arguments) == 1 and isinstance(owner, Bag):
            owner.add(arguments[0] if name in ("append", "add") else items(arguments[0]))
            return UNKNOWN
        if isinstance(owner, DeclaredPlace):
            return of_place(owner.result_of_method(name))
        is_text = name == "format" and is_collection(this, (str,))
        return record(str, ()) if is_text else self._call_unknown([this, *arguments])

    def _call_on_mapping(self, mapping: Value, values: Value, name: str, arguments: Sequence[Value]) -> Value:
        match name, arguments:
            case "get", [key, *default]:
                self.looks_up(mapping, key)
                return join(values, *(default or [NONE]))
            case "setdefault", [key, default]:
                self.store(mapping, key, default)
                return join(values, default)
            case "keys" | "values" | "items", []:
                pairs = record(tuple, [items(mapping), values])
                return self.collection({"keys": items(mapping), "values": values, "items": pairs}[name])
        return self._call_unknown([mapping, *arguments])

    # Standard functions

    def get_attribute(self, owner: Value, name: Value, default: Value = ()) -> Value:
        if not all(isinstance(part, Constant) and isinstance(part.value, str) for part in name):
            return UNKNOWN
        if default:
            self.has_attribute(owner, name)
        return join(*(attribute(owner, part.value) for part in name), default)

    def type_of(self, value: Value) -> Value:
        return join(*((TypeOf(part),) if isinstance(part, Place) else UNKNOWN for part in value))

    def is_subclass(self, kind: Value, classes: Value) -> Value:
        if all(isinstance(part, TypeOf) for part in kind):
            return self.is_instance(tuple(part.place for part in kind), classes)
        try:
            return constant(issubclass(only_constant(kind), only_constant(classes)))
        except TypeError:  # one of them is not known
            return UNKNOWN

    def text_of(self, value: Value) -> Value:
        """Return `str(value)`."""
        place = value[0] if len(value) == 1 else None
        texts = place.mapped(f"str({place.path})", str) if isinstance(place, DeclaredPlace) else None
        return (texts,) if texts else record(str, ())

    def filtered(self, function: Value, iterable: Value) -> Value:
        self.call(function, [items(iterable)])
        return self.collection(items(iterable))

    def tuples(self, *iterables: Value) -> Value:
        return self.collection(record(tuple, map(items, iterables)))

    def pairs_among(self, iterable: Value, length: Value) -> Value:
        return self.tuples(iterable, iterable) if only_constant(length) == 2 else UNKNOWN


def copy_as(kind: type | None) -> Callable[..., Value]:
    return lambda operations, *iterables: operations.collection(join(*map(items, iterables)), kind)


def counter(operations: Operations, iterable: Value) -> Value:
    (counts,) = operations.collection(items(iterable), collections.Counter)
    counts.values.add(UNKNOWN)
    return (counts,)


TESTING_METHODS: dict[str, Callable[[Operations, Value, Value], object]] = {
    **dict.fromkeys(("count", "index", "__contains__"), Operations.contains),
    **dict.fromkeys(("__eq__", "__ne__"), Operations.equals),
    **dict.fromkeys(("startswith", "endswith"), Operations.has_substring),
    **dict.fromkeys(("issubset", "issuperset", "isdisjoint", "intersection"), Operations.overlaps),
}
"""The methods that compare their object with their argument."""

SEVERAL = range(1, 10)

STANDARD: dict[Any, tuple[Sequence[int], Callable[..., Value]]] = {
    isinstance: ([2], Operations.is_instance),
    issubclass: ([2], Operations.is_subclass),
    type: ([1], Operations.type_of),
    str: ([1], Operations.text_of),
    hasattr: ([2], Operations.has_attribute),
    getattr: ([2, 3], Operations.get_attribute),
    **{kind: ([0, 1], copy_as(kind)) for kind in (tuple, list, set, frozenset)},
    sorted: ([1], copy_as(list)),
    reversed: ([1], copy_as(None)),
    iter: ([1], copy_as(None)),
    itertools.chain: (SEVERAL, copy_as(None)),
    collections.Counter: ([1], counter),
    filter: ([2], Operations.filtered),
    map: (SEVERAL[1:], lambda self, function, *lists: self.collection(self.call(function, [*map(items, lists)]))),
    zip: (SEVERAL, Operations.tuples),
    enumerate: ([1, 2], lambda self, iterable, *_: self.tuples(UNKNOWN, iterable)),
    itertools.pairwise: ([1], lambda self, iterable: self.tuples(iterable, iterable)),
    itertools.product: (SEVERAL[1:], Operations.tuples),
    itertools.combinations: ([2], Operations.pairs_among),
    itertools.permutations: ([2], Operations.pairs_among),
    next: ([1, 2], lambda _, iterator, *default: join(items(iterator), *default)),
    min: ([1], lambda _, iterable: items(iterable)),
    max: ([1], lambda _, iterable: items(iterable)),
    operator.eq: ([2], Operations.equals),
    operator.ne: ([2], lambda self, one, other: negated(self.equals(one, other))),
    operator.is_: ([2], lambda self, one, other: self.equals(one, other, Is)),
    operator.is_not: ([2], lambda self, one, other: negated(self.equals(one, other, Is))),
    operator.contains: ([2], Operations.contains),
}
"""For each known function, the numbers of arguments with which it is understood, and its abstract version."""


def package_of(function: Any) -> str:
    """Return the top-level package of a function, or of the class of another callable object."""
    while isinstance(function, functools.partial):
        function = function.func
    return str(getattr(function, "__module__", "")).partition(".")[0]


def is_library(function: FunctionType, own_package: str) -> bool:
    """Return whether a function belongs to raftproof, to Python, or to an installed package other than the user's.

    Such a function is written for many kinds of argument, so a test in it that never succeeds is no mistake.
    """
    package = package_of(function)
    if package == own_package and package not in OWN_PACKAGES:
        return False
    return package in OWN_PACKAGES or function.__code__.co_filename.startswith(library_directories())


@functools.cache
def library_directories() -> tuple[str, ...]:
    return ("<frozen", *(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib")))
