"""Guesses which subclasses of ServerState and of the messages a user's rules use.

A wrong guess only makes the proof inconclusive, because `custom_fields` assumes these classes before each step, and
requires them after the step. The short trial behind `Description.added_classes` does not suffice, because the proof
needs the classes of each role, under every option.
"""

from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from types import CodeType, FunctionType, ModuleType
from typing import Any, get_args

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftproof.proving.code.trial_runs import SERVERS, random_run

MESSAGES: tuple[type, ...] = get_args(core.Message)

EXTENSIBLE = (core.ServerState, *MESSAGES)

TRIAL_STEPS = 3_000
"""The number of steps in one random run on CPython, which discovers the custom classes that the rules use."""

CustomClasses = Mapping[core.Role | type, tuple[type, ...]]
"""The possible classes of a state in each role, and of each kind of message."""


def core_class(cls: type) -> type:
    """Return the core's state or message class that `cls` extends, or `cls` itself if it extends none of them."""
    return next((base for base in EXTENSIBLE if issubclass(cls, base)), cls)


def custom_classes(design: Description) -> CustomClasses:
    """Return the possible classes for each role and message, collected from random runs and from names in the code."""
    named = {cls for cls in named_classes(design.rules) if core_class(cls) is not cls}
    seen: dict[core.Role | type, set[type]] = defaultdict(set)
    for options in design.trial_options if named else ():
        with suppress(Exception):  # the proof itself will report the exception
            for state, sends in random_run(design.for_trial(SERVERS, options), 0, TRIAL_STEPS):
                seen[state.role].add(type(state))
                for cls in (type(send.message) for send in sends):
                    seen[core_class(cls)].add(cls)
    anywhere = set().union(*seen.values())
    bases: dict[Any, type] = dict.fromkeys(core.Role, core.ServerState) | {cls: cls for cls in MESSAGES}
    found = {}
    for key, base in bases.items():
        usual = seen[key] or {cls for cls in anywhere if issubclass(cls, base)} or {base}
        rare = {cls for cls in named - anywhere if issubclass(cls, base)}
        found[key] = tuple(sorted(usual | rare, key=lambda cls: (len(cls.__mro__), cls.__module__, cls.__qualname__)))
    return found


def named_classes(rules: type[Raft]) -> set[type]:
    """Return the classes that the code of `rules` refers to, directly or through other functions and modules."""
    reached: list[Any] = list(rules.__mro__)
    for owner in reached:  # grows meanwhile
        for value in named_by(owner):
            inner = value.fget if isinstance(value, property) else getattr(value, "__func__", value)
            if isinstance(inner, type | FunctionType) and inner not in reached:
                reached.append(inner)
    return {owner for owner in reached if isinstance(owner, type)}


def named_by(owner: type | FunctionType) -> list[Any]:
    if isinstance(owner, type):
        return list(vars(owner).values())
    codes = [owner.__code__]
    for code in codes:  # grows meanwhile
        codes += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
    names = {name for code in codes for name in code.co_names}
    values = [owner.__globals__.get(name) for name in names]
    return values + [vars(value).get(name) for value in values if isinstance(value, ModuleType) for name in names]
