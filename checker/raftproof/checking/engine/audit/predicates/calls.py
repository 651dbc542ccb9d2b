"""Calls on abstract values. The user's functions are interpreted, and common standard functions are known."""

import collections
import functools
import inspect
import itertools
import operator
import sysconfig
from collections.abc import Callable, Hashable, Mapping, Sequence
from types import BuiltinFunctionType, FunctionType, MethodType, MethodWrapperType, ModuleType, UnionType
from typing import Any, Protocol

from raftproof.checking import OWN_PACKAGES
from raftproof.checking.engine.audit.predicates.comparisons import Answer, Comparisons, Site, is_constant, negated
from raftproof.checking.engine.audit.predicates.places import DeclaredPlace, Place
from raftproof.checking.engine.audit.predicates.questions import Is
from raftproof.checking.engine.audit.predicates.values import (
    FALSE,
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
GROWING_METHODS = ("append", "add", "extend", "update")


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
        if is_collection(collection, (collections.Counter, collections.defaultdict)):  # it has a value for any key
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
        if symbol in ("+", "%") and is_collection(one, (str,)) and len(one) == 1:
            return record(str, ())
        if symbol == "|" and all(isinstance(only_constant(side), type | UnionType) for side in (one, other)):
            return record(tuple, [one, other])  # to `isinstance`, it is the same as a union
        if symbol == "|" and is_collection(one, (tuple,)):
            return record(tuple, [*one[0].fields, other]) if len(one) == 1 and isinstance(one[0], Record) else UNKNOWN
        operands = one + other
        are_collections = is_collection(operands, SEQUENCES_AND_SETS) or all(map(is_declared_collection, operands))
        if symbol.rstrip("=") not in ("+", "|", "&", "-") or not are_collections:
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
                if methods := methods_of(owner, name, self._functions.package):
                    return join(*(self._interpret(method, [(owner,), *arguments], keywords) for method in methods))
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
        if isinstance(callee, operator.itemgetter) and len(keys := callee.__reduce__()[1]) == len(arguments) == 1:
            return self.subscript(arguments[0], constant(keys[0]))
        if hasattr(type(callee), "cache_info"):
            return self._call_object(callee.__wrapped__, arguments, keywords)
        if callable(callee) and isinstance(method := type(callee).__call__, FunctionType):
            return self._call_object(method, [constant(callee), *arguments], keywords)
        return self._call_unknown([*arguments, *keywords.values()])

    def _call_standard(self, callee: Any, arguments: Sequence[Value], keywords: Keywords) -> Value:
        counts, function = STANDARD[callee]
        if callee in WITH_KEYWORD and len(arguments) == len(keywords) == 1:
            return WITH_KEYWORD[callee](self, *arguments, *keywords.values())
        if len(arguments) not in counts or (keywords and callee not in (sorted, min, max, zip, enumerate)):
            return UNKNOWN
        if "key" in keywords:
            self.call(keywords["key"], [candidates(arguments)])
        return join(function(self, *arguments), keywords.get("default", ()))

    def _call_method(self, owner: Any, name: str, arguments: Sequence[Value]) -> Value:
        this = (owner,)
        if name in TESTING_METHODS and len(arguments) == 1:
            TESTING_METHODS[name](self, this, *arguments)
            return UNKNOWN
        if (values := values_of(owner)) is not None:
            return self._call_on_mapping(this, values, name, arguments)
        if name in GROWING_METHODS and len(arguments) == 1 and isinstance(owner, Bag):
            owner.add(arguments[0] if name in ("append", "add") else items(arguments[0]))
            return UNKNOWN
        if name == "union":
            return self.collection(items(join(this, *arguments)))
        if name in ("pop", "popleft") and isinstance(owner, Bag):
            return items(this)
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
            case "keys" | "values", []:
                return self.collection(values if name == "values" else items(mapping))
            case "items" | "most_common", _:
                return self.collection(record(tuple, [items(mapping), values]))
        return self._call_unknown([mapping, *arguments])

    # Standard functions

    def get_attribute(self, owner: Value, name: Value, default: Value = ()) -> Value:
        if not all(isinstance(part, Constant) and isinstance(part.value, str) for part in name):
            return UNKNOWN
        found = join(*(attribute(owner, part.value) for part in name))
        # A default such as the owner itself, or another of its attributes, is a fallback.
        has_fallback = any(part in owner or (isinstance(part, Place) and part.owner in owner) for part in default)
        if default and not has_fallback and self.has_attribute(owner, name) == FALSE:
            found = tuple(part for part in found if not isinstance(part, Method))
        return join(found, default)

    def type_of(self, value: Value) -> Value:
        places = [(TypeOf(part),) if isinstance(part, Place) else UNKNOWN for part in value if not is_constant((part,))]
        return join(*places, *(constant(type(part.value)) for part in value if isinstance(part, Constant)))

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

    def tuples_among(self, iterable: Value, *_: Value) -> Value:
        return self.collection(self.collection(items(iterable), tuple))

    def groups(self, iterable: Value, key: Value) -> Value:
        return self.collection(record(tuple, [self.call(key, [items(iterable)]), iterable]))

    def mapping(self, kind: type, keys: Value, values: Value) -> Value:
        (mapping,) = self.collection(keys, kind)
        mapping.values.add(values)
        return (mapping,)

    def dictionary(self, pairs: Value = ()) -> Value:
        if any(values_of(part) is not None for part in pairs):
            return self.mapping(dict, items(pairs), item(pairs, None))
        return self.mapping(dict, item(items(pairs), 0), item(items(pairs), 1))


def copy_as(kind: type | None) -> Callable[..., Value]:
    return lambda operations, *iterables: operations.collection(join(*map(items, iterables)), kind)


def candidates(arguments: Sequence[Value]) -> Value:
    """Return the values that `min`, `max` or `sorted` compares."""
    return items(arguments[0]) if len(arguments) == 1 else join(*arguments)


def is_declared_collection(part: Any) -> bool:
    return isinstance(part, DeclaredPlace) and part.item() is not None


def methods_of(owner: Any, name: str, own_package: str) -> list[FunctionType]:
    """Return the user's methods of a name in the classes that a place or a record may have."""
    classes = owner.classes if isinstance(owner, Place) else [owner.kind] if isinstance(owner, Record) else []
    methods = (inspect.getattr_static(kind, name, None) for kind in classes)
    return [method for method in methods if isinstance(method, FunctionType) and not is_library(method, own_package)]


def getter(kind: type, key_kind: type) -> Callable[..., Value]:
    create = functools.cache(kind)  # a loop would never end if each pass made another constant
    return lambda _, key: constant(create(key[0].value)) if type(only_constant(key)) is key_kind else UNKNOWN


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
    **dict.fromkeys((reversed, iter, collections.deque), ([1], copy_as(None))),
    itertools.chain: (SEVERAL, copy_as(None)),
    itertools.chain.from_iterable: ([1], lambda self, iterables: self.collection(items(items(iterables)))),
    itertools.islice: ([2, 3, 4], lambda self, iterable, *_: self.collection(items(iterable))),
    itertools.groupby: ([2], Operations.groups),
    dict: ([0, 1], Operations.dictionary),
    collections.Counter: ([0, 1], lambda self, keys=(): self.mapping(collections.Counter, items(keys), UNKNOWN)),
    collections.defaultdict: ([1], lambda self, new: self.mapping(collections.defaultdict, (), self.call(new, []))),
    **dict.fromkeys(
        (filter, itertools.filterfalse, itertools.takewhile, itertools.dropwhile), ([2], Operations.filtered)
    ),
    map: (SEVERAL[1:], lambda self, function, *lists: self.collection(self.call(function, [*map(items, lists)]))),
    zip: (SEVERAL, Operations.tuples),
    itertools.zip_longest: (SEVERAL, Operations.tuples),
    enumerate: ([1, 2], lambda self, iterable, *_: self.tuples(UNKNOWN, iterable)),
    itertools.pairwise: ([1], Operations.tuples_among),
    itertools.product: (SEVERAL[1:], Operations.tuples),
    itertools.combinations: ([2], Operations.tuples_among),
    itertools.combinations_with_replacement: ([2], Operations.tuples_among),
    itertools.permutations: ([1, 2], Operations.tuples_among),
    next: ([1, 2], lambda _, iterator, *default: join(items(iterator), *default)),
    **dict.fromkeys((min, max), (SEVERAL, lambda _, *arguments: candidates(arguments))),
    operator.attrgetter: ([1], getter(operator.attrgetter, str)),
    operator.itemgetter: ([1], getter(operator.itemgetter, int)),
    operator.eq: ([2], Operations.equals),
    operator.ne: ([2], lambda self, one, other: negated(self.equals(one, other))),
    operator.is_: ([2], lambda self, one, other: self.equals(one, other, Is)),
    operator.is_not: ([2], lambda self, one, other: negated(self.equals(one, other, Is))),
    operator.contains: ([2], Operations.contains),
}
"""For each known function, the numbers of arguments with which it is understood, and its abstract version."""

WITH_KEYWORD: dict[Any, Callable[..., Value]] = {
    itertools.groupby: Operations.groups,
    itertools.product: Operations.tuples_among,
    itertools.combinations: Operations.tuples_among,
}
"""The abstract versions of calls with an iterable and one keyword, such as `product(states, repeat=2)`."""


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
