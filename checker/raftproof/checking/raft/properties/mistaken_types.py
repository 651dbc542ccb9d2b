"""Refuse a user's step property that tests for a class which its arguments never have.

The core, the model and the trace format each have classes for messages. A test for the wrong class is always false, so
the property would hold whatever the servers do.
"""

import dis
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from inspect import getattr_static, getclosurevars
from itertools import pairwise, takewhile
from types import CodeType, FunctionType, MethodType, UnionType
from typing import Any

from raftimpl.core import types as core
from raftproof.common.errors import UsageError
from raftproof.common.worker_process import PACKAGES
from raftproof.model import Deliver, Property, Send
from raftproof.oracle.trace_format import MessageBase

INPUT = object()
"""Stands for the second argument of a predicate."""


def require_matching_types(checked: Property) -> None:
    """Raise UsageError if the predicate, or a function that it uses, names a wrong class and not the right one."""
    for mentioned in (mentioned_by(checked.function), *tests_of_input(checked.function)):
        if mistake := next(find_mistakes(mentioned), None):
            raise UsageError(f"invalid property {checked.name!r}: {mistake}")


def tests_of_input(predicate: object) -> Iterator[set[type | str]]:
    """Yield the classes of each `isinstance(input, ...)`. No other part of the predicate can make such a test right."""
    if isinstance(predicate, FunctionType) and predicate.__code__.co_argcount > 1:
        code = predicate.__code__
        name = code.co_varnames[1]
        if is_assigned(name, code):  # as in `input = input.message`
            return
        values = loaded_by(code, predicate.__globals__ | {"isinstance": isinstance, name: INPUT})
        for function, argument in pairwise(values):
            if function is isinstance and argument is INPUT:
                operands = takewhile(lambda value: value is not None, values)  # `input.message` ends them at once
                yield {cls for cls in mentioned_by(list(operands)) if isinstance(cls, type)}


def is_assigned(variable: str, code: CodeType) -> bool:
    stores = (store for store in dis.get_instructions(code) if store.opname.startswith(("STORE_FAST", "STORE_DEREF")))
    # Since Python 3.13, one instruction may name two variables.
    return any(variable in (store.argval if type(store.argval) is tuple else [store.argval]) for store in stores)


def find_mistakes(mentioned: set[type | str]) -> Iterator[str]:
    if core.Receive in mentioned and Deliver not in mentioned:
        yield "no input is a raftimpl.core.Receive: expected raftproof.Deliver, which has a sender and a message"
    if {Send, "outputs"} <= mentioned and mentioned.isdisjoint({core.Send, "sends"}):
        yield "no item of step.outputs is a raftproof.Send: expected raftimpl.core.Send, or read step.sends"
    if {core.Send, "sends"} <= mentioned and mentioned.isdisjoint({Send, "outputs"}):
        yield "no item of step.sends is a raftimpl.core.Send: expected raftproof.Send, or read step.outputs"
    reads_messages = not mentioned.isdisjoint({Deliver, Send, core.Send, "message"})
    for cls in sorted((item for item in mentioned if isinstance(item, type)), key=repr):
        if issubclass(cls, MessageBase):
            yield f"its class {cls.__name__} is for traces and raftproof.testing: expected a message of raftimpl.core"
        elif issubclass(cls, core.Message) and not reads_messages:
            yield f"no input or output has the class {cls.__name__}: expected a test of its attribute `message`"


def mentioned_by(predicate: object) -> set[type | str]:
    """Return the classes, the attribute names and the texts that a predicate and its helper functions refer to."""
    seen: dict[int, object] = {}
    waiting = [predicate]
    while waiting:
        value = waiting.pop()
        if id(value) not in seen:
            seen[id(value)] = value
            with suppress(ValueError):  # a function has captured a variable that has no value yet
                waiting += references_of(value)
    return {value for value in seen.values() if isinstance(value, type | str)}


def references_of(value: object) -> list[object]:
    match value:
        case FunctionType() if str(value.__module__).partition(".")[0] not in (*PACKAGES, *sys.stdlib_module_names):
            variables = {**value.__globals__, **getclosurevars(value).nonlocals}
            return [value.__defaults__, value.__kwdefaults__, *loaded_by(value.__code__, variables)]
        case MethodType():
            return [value.__func__, value.__self__]
        case partial():
            return [value.func, value.args, value.keywords]
        case UnionType():
            return list(value.__args__)
        case dict():
            return [*value, *value.values()]
        case tuple() | list() | set() | frozenset():
            return list(value)
    methods = [member for member in vars(type(value)).values() if isinstance(member, FunctionType)]
    return [getattr_static(value, "__wrapped__", None), getattr_static(type(value), "__call__", None), *methods]


def loaded_by(code: CodeType, variables: Mapping[str, Any]) -> Iterator[object]:
    """Yield the values of a function's names, such as `core.Send`, and the names of the attributes that it reads."""
    value = module = None
    for instruction in dis.get_instructions(code):
        name = instruction.argval
        if isinstance(name, CodeType):  # a lambda or a comprehension
            yield from loaded_by(name, variables)
        match instruction.opname:
            case "LOAD_GLOBAL" | "LOAD_DEREF":
                value = variables.get(name)
            case "LOAD_FAST" | "LOAD_FAST_BORROW" if variables.get(name) is INPUT:
                value = INPUT
            case "LOAD_ATTR" | "LOAD_METHOD":
                yield name
                value = getattr(value, name, None)
            case "UNPACK_SEQUENCE" | "BINARY_SUBSCR":  # an item of step.sends is also a pair
                value = "message"
            case "BINARY_OP" if instruction.argrepr == "[]":  # the same since Python 3.14
                value = "message"
            case "IMPORT_NAME":
                module = sys.modules.get(name)
            case "IMPORT_FROM":
                value = getattr(module, name, None)
            case _:
                value = name if instruction.opname == "LOAD_CONST" else None
        yield value
