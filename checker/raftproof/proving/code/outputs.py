"""Selects outputs from the result of a step, which may contain any number of them."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from raftimpl.core import types as core
from raftproof.proving.interpreter.path import path
from raftproof.proving.interpreter.sequences import exists
from raftproof.proving.interpreter.terms import Term, all_of, as_z3
from raftproof.proving.interpreter.values import ItemRange, Items, RecordValue, cases


def of_class(parts: list[ItemRange], cls: type) -> list[ItemRange]:
    """Return the parts restricted to those items that are records of class `cls`."""
    return [
        replace(part, item=value, keep=all_of(part.keep, condition))
        for part in parts
        for condition, value in cases(part.item)
        if value.cls is cls
    ]


def sent(outputs: Items, cls: type) -> list[ItemRange]:
    """Return the Send outputs whose message is of class `cls`."""
    return [
        replace(part, item=part.item.but(message=message), keep=all_of(part.keep, condition))
        for part in of_class(outputs.parts, core.Send)
        for condition, message in cases(part.item.message)
        if message.cls is cls
    ]


def sends(outputs: Items, cls: type, test: Callable[[RecordValue], Term] = lambda _: True) -> Term:
    """Return whether the outputs send some message of class `cls` that satisfies `test`."""
    return exists(Items(sent(outputs, cls)), lambda output: test(output.message))


def has_output(outputs: Items, cls: type) -> Term:
    return exists(Items(of_class(outputs.parts, cls)), lambda _: True)


def each_item(parts: list[ItemRange]) -> Iterator[RecordValue]:
    """Yield an arbitrary item of each part. The caller's loop body runs under the guard that this item exists."""
    for part in parts:
        x = None if part.is_single else path.unknown("position")
        with path.under(as_z3(part.keep if part.is_single else part.has(x))):
            yield part.item if part.is_single else part.at(x)
