"""Finds the variables of a model that change during a search, and resets them.

A process that writes `self.vote` once gives the same results when its calls are repeated. Only a call with the variable
as it was at the start reveals the mistake. A change alone is not a mistake: the variable may be a cache or a counter.
"""

from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from copy import copy
from functools import partial
from types import CellType, FunctionType, ModuleType
from typing import Any, NamedTuple

from raftproof.model import System
from raftproof.model.equality import attributes_of, is_identical, is_standard

MAX_DEPTH = 4
"""How many references deep the audit looks for mutable state, starting from a process or a variable."""

MUTABLE = (dict, list, set, deque, bytearray)

UNSET = object()
"""A placeholder for the value of a variable that does not exist."""


class Namespace(NamedTuple):
    """An object, class, closure cell or module. Of a module, only the variables in `names` count."""

    owner: Any
    title: str
    names: tuple[str, ...] | None = None

    def variables(self) -> dict[str, Any]:
        if self.names is not None:
            return {name: getattr(self.owner, name, UNSET) for name in self.names}
        found = dict(vars(self.owner)) if isinstance(self.owner, type) else attributes_of(self.owner)
        return {name: value for name, value in found.items() if not name.startswith("__")}


class ChangedVariable(NamedTuple):
    """A variable, its value at the start of a search, and its value now."""

    namespace: Namespace
    name: str
    first: Any
    last: Any

    def __str__(self) -> str:
        title = self.namespace.title
        return title if isinstance(self.namespace.owner, CellType) else f"{title}.{self.name}"

    @property
    def size(self) -> int:
        """The number of items that `set_to_first` copies, roughly."""
        return 1 + (len(self.first) if isinstance(self.first, MUTABLE) else 0)

    def set_to_first(self) -> None:
        self._assign(copy_of(self.first))

    def set_to_last(self) -> None:
        self._assign(self.last)

    def _assign(self, value: Any) -> None:
        owner = self.namespace.owner
        base: Any = type if isinstance(owner, type) else object  # the owner may be frozen
        with suppress(AttributeError, TypeError):
            if value is UNSET:
                base.__delattr__(owner, self.name)
            else:
                base.__setattr__(owner, self.name, value)


class Variables:
    """The variables of the processes and the constraint: attributes, and the globals and closures in their code."""

    def __init__(self, system: System) -> None:
        seen: set[int] = set()
        self._first: list[tuple[Namespace, dict[str, Any]]] = []
        for root in (*system.processes, system.constraint):
            for namespace in namespaces_of(root, seen, MAX_DEPTH):
                self._first.append((namespace, copy_of(namespace.variables(), MAX_DEPTH + 1)))

    def changes(self) -> Iterator[ChangedVariable]:
        """Yield the variables that have changed since this object was created."""
        for namespace, first in self._first:
            last = namespace.variables()
            for name in first | last:
                change = ChangedVariable(namespace, name, first.get(name, UNSET), last.get(name, UNSET))
                if (change.first is UNSET) != (change.last is UNSET) or not is_identical(change.first, change.last):
                    yield change


def namespaces_of(value: Any, seen: set[int], depth: int) -> Iterator[Namespace]:
    """Yield the namespaces of a value and of the values in its variables, except for those that were `seen`."""
    if not depth or value is object or id(value) in seen or isinstance(value, ModuleType | int | str | None):
        return
    seen.add(id(value))
    if isinstance(value, partial):
        yield from namespaces_of(value.func, seen, depth)
    if is_standard(value if isinstance(value, FunctionType | type) else type(value)):
        return  # resetting a logger or a lock could break it
    if isinstance(value, FunctionType):
        namespaces = list(namespaces_of_function(value))
    elif isinstance(value, type):
        namespaces = [Namespace(value, value.__name__), *namespaces_of_classes(value.__mro__[1:], seen)]
    else:
        namespaces = [Namespace(value, type(value).__name__), *namespaces_of_classes(type(value).__mro__, seen)]
    for namespace in namespaces:
        yield namespace
        for inner in namespace.variables().values():
            yield from namespaces_of(inner, seen, depth - 1)


def namespaces_of_classes(classes: tuple[type, ...], seen: set[int]) -> Iterator[Namespace]:
    for cls in classes:
        if cls is not object and id(cls) not in seen and not is_standard(cls):
            seen.add(id(cls))
            yield Namespace(cls, cls.__name__)


def namespaces_of_function(function: FunctionType) -> Iterator[Namespace]:
    """Yield the globals that a function names, and the cells of its closure."""
    module = ModuleVariables()
    module.__dict__ = function.__globals__
    yield Namespace(module, function.__module__, function.__code__.co_names)
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # an empty cell
            _ = cell.cell_contents
            yield Namespace(cell, name, ("cell_contents",))


class ModuleVariables:
    """The globals of a function as attributes. Its module may not be in `sys.modules`."""


def copy_of(value: Any, depth: int = MAX_DEPTH) -> Any:
    """Return a copy of mutable containers. Other objects keep their identity; they have their own namespaces."""
    if not depth or not isinstance(value, MUTABLE):
        return value
    copied = copy(value)
    if isinstance(copied, dict):
        for key in list(copied):
            copied[key] = copy_of(copied[key], depth - 1)
    elif isinstance(copied, list):
        for position in range(len(copied)):
            copied[position] = copy_of(copied[position], depth - 1)
    return copied
