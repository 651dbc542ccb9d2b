"""Finds the constants and classes that a model's code refers to, and that it may thus produce under other bounds."""

import inspect
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import partial
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any

from raftproof.checking.engine.audit.predicates.questions import HasAttribute
from raftproof.model import System
from raftproof.model.equality import attributes_of, is_standard
from raftproof.model.system import METHODS

MAX_OBJECTS = 100_000
"""The number of objects after which a model is assumed to mention everything."""


class Mentions:
    """Searches the code of a system, together with the variables, attributes and functions that this code names."""

    def __init__(self, system: System) -> None:
        self._system = system

    def is_in_model(self, wanted: Any) -> bool:
        """Return whether the processes or the constraint refer to a value."""
        constraint = self._system.constraint
        in_constraint = constraint is not None and refers_to(wanted, constraint, ("initial", "observe"))
        return in_constraint or any(refers_to(wanted, process, METHODS) for process in self._system.processes)

    def is_in_inputs(self, wanted: Any) -> bool:
        """Return whether the method `inputs` of some process refers to a value."""
        return any(refers_to(wanted, process, ["inputs"]) for process in self._system.processes)


def refers_to(wanted: Any, owner: Any, methods: Collection[str]) -> bool:
    """Return whether some methods of an object refer to a value, to a class of that name, or to an instance of it.

    `wanted` may also be a `HasAttribute`, which stands for anything with that attribute.
    """
    reached = list(members(owner, methods))
    seen = {id(owner)}
    for value in reached:  # it grows during the loop
        if id(value) in seen:
            continue
        seen.add(id(value))
        kind = value if isinstance(value, type) else type(value)
        if isinstance(wanted, type) and wanted in kind.__mro__:
            return True
        if wanted is value or (isinstance(wanted, str | bytes) and type(value) is type(wanted) and wanted == value):
            return True
        if (type(wanted) is str and wanted == kind.__name__) or len(seen) > MAX_OBJECTS:
            return True
        if isinstance(wanted, HasAttribute) and defines(value, wanted):
            return True
        reached += references_of(value, owner)
    return False


def defines(value: Any, attribute: HasAttribute) -> bool:
    """Return whether a class of the model has an attribute, or a function may set it."""
    if isinstance(value, FunctionType):
        return attribute.wanted in value.__code__.co_names
    return isinstance(value, type) and not is_standard(value) and attribute.may_pass(value)


def members(owner: Any, names: Collection[str]) -> Iterator[Any]:
    """Yield the named attributes of an object, including the methods that a subclass overrides."""
    for namespace in (attributes_of(owner), *map(vars, type(owner).__mro__)):
        yield from (namespace[name] for name in names if name in namespace)


def references_of(value: Any, owner: Any) -> Iterator[Any]:
    """Yield what a value refers to directly. The attributes that a function names are looked up in `owner`."""
    if isinstance(value, FunctionType):
        yield from () if is_standard(value) else references_of_function(value, owner)
    elif isinstance(value, staticmethod | classmethod | MethodType):
        yield value.__func__
    elif isinstance(value, property):
        yield value.fget
    elif isinstance(value, partial):
        yield from (value.func, value.args, value.keywords)
    elif isinstance(value, Mapping):
        yield from (*value, *value.values())
    elif isinstance(value, tuple | list | set | frozenset):
        yield from value
    elif isinstance(value, type):
        yield from () if is_standard(value) else (*vars(value).values(), *value.__bases__)
        yield getattr(value, "__struct_defaults__", None)
    elif not isinstance(value, ModuleType):
        yield from (type(value), *attributes_of(value).values(), getattr(value, "__self__", None))


def references_of_function(function: FunctionType, owner: Any) -> Iterator[Any]:
    codes = [function.__code__]
    for code in codes:  # it grows during the loop
        codes += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
        yield from code.co_consts
    names = {name for code in codes for name in code.co_names}
    variables = [function.__globals__[name] for name in names if name in function.__globals__]
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # not bound yet
            variables.append(cell.cell_contents)
    for module in filter(inspect.ismodule, variables):
        yield from (vars(module)[name] for name in names if name in vars(module))
    yield from (*variables, *members(owner, names), function.__defaults__, function.__kwdefaults__)
