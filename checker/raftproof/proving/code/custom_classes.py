"""Guesses which subclasses of ServerState and of the messages a user's rules use.

A wrong guess only makes the proof inconclusive, because `custom_fields` assumes these classes before each step, and
requires them after the step. The short trial behind `Description.added_classes` does not suffice, because the proof
needs the classes of each role, under every option.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from random import Random
from types import CodeType, FunctionType, ModuleType
from typing import Any, get_args

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description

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
            for value in random_run(design.for_trial(3, options)):
                seen[value.role if isinstance(value, core.ServerState) else core_class(type(value))].add(type(value))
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


def random_run(rules: Raft) -> Iterator[core.ServerState | core.Message]:
    """Yield the states and messages of a random run of three servers, with timeouts, requests, delays and restarts."""
    random = Random(0)
    servers = [rules.start(server) for server in range(3)]
    yield from servers
    network: list[tuple[int, core.Input]] = []
    for number in range(TRIAL_STEPS):
        server = random.randrange(len(servers))
        if random.random() < 0.02:
            servers[server] = rules.start(server, core.durable(servers[server]))
            yield servers[server]
        if network and random.random() < 0.75:
            server, given = network.pop(random.randrange(len(network)))
        else:
            timeouts = (core.ElectionTimeout(), core.HeartbeatTimeout(), core.CheckQuorum())
            requests = (core.ClientRequest(b"x"), core.ReadRequest(number), core.TransferLeadership(number % 3))
            given = random.choice((*timeouts, *requests, *requests, core.Compact(servers[server].commit_index, b"x")))
        servers[server], outputs = rules.step(servers[server], given)
        sends = [output for output in outputs if isinstance(output, core.Send)]
        network += [(send.to, core.Receive(server, send.message)) for send in sends if random.random() < 0.9]
        yield from (servers[server], *(send.message for send in sends))
