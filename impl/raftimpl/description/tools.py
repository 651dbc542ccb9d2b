"""What each tool can run. A tool refuses a design at its start, rather than run it wrongly."""

from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from typing import NamedTuple

from raftimpl.additions import core_class, describe_addition
from raftimpl.core import types as core
from raftimpl.description.facts import Description
from raftimpl.description.omissions import still_served_text
from raftimpl.features import Feature

Trait = Callable[[Description], Iterable[str]]
"""Yields a phrase, such as "has its own timers", for each part of a design that is of some kind."""


def own_timers(design: Description) -> Iterator[str]:
    if design.is_timed:
        yield f"has its own timers ({', '.join(design.own_timers)})"


def own_messages(design: Description) -> Iterator[str]:
    if design.messages:
        yield f"has its own messages ({', '.join(kind.__name__ for kind in design.messages)})"


def messages_that_are_not_only_messages(design: Description) -> Iterator[str]:
    mixed = (kind for kind in design.messages if issubclass(kind, core.Input | core.ServerState))
    return (f"has a message that is also an input or a state of the core ({kind.__name__})" for kind in mixed)


def durable_fields(design: Description) -> Iterator[str]:
    if design.durable_fields:
        yield f"has its own durable fields ({', '.join(design.durable_fields)})"


def own_members(design: Description) -> Iterator[str]:
    if design.has_own_members:
        yield "keeps its members outside the log"


def own_changing_members(design: Description) -> Iterator[str]:
    # Members that always equal the initial voters agree with a log that has no membership change.
    if design.has_own_members and not design.keeps_initial_voters:
        yield from own_members(design)


def classes_beyond_the_state(design: Description) -> Iterator[str]:
    added = (cls for cls in design.added_classes if not issubclass(cls, core.ServerState))
    return (f"has {describe_addition(cls)}" for cls in added)


def extended_entries_or_outputs(design: Description) -> Iterator[str]:
    extensible = core.ServerState | core.Message | core.Persist
    added = (cls for cls in design.added_classes if core_class(cls) and not issubclass(cls, extensible))
    return (f"has {describe_addition(cls)}" for cls in added)


def witness(design: Description) -> Iterator[str]:
    if design.has_witness:
        yield "has a server that applies no commands"


def no_forwarding(design: Description) -> Iterator[str]:
    if Feature.FORWARDING in design.omits:
        yield "omits forwarding"


class Limits(NamedTuple):
    """What a tool cannot run, and the words of its refusal. `action` contains "{}" for the name of the design."""

    action: str
    refused: tuple[Trait, ...]
    advice: str


class Tool(Limits, Enum):
    """The tools, each with what it cannot run."""

    CHECK = ("check {}", (), "")  # also `simulate`, `explorer` and `replay`
    FAULT_TOLERANCE = (
        "compute the fault tolerance of {}",
        (own_timers, own_members),  # the survivors would wait for their timers, or for servers that do not vote
        "use raftproof check --property recovery",
    )
    PROVE = (
        "prove {}",
        (own_timers, own_changing_members, messages_that_are_not_only_messages),
        "use raftproof check --rules",
    )
    JUDGE = ("judge an implementation against {}", (own_members,), "the judge reads the members from the log")
    REFERENCE_ADAPTER = (
        "judge {}",
        (own_timers, own_members, extended_entries_or_outputs),
        "use raftproof check --rules",
    )
    SERVER = (
        "run {} on a server",
        (own_timers, own_members, own_messages, durable_fields, classes_beyond_the_state, witness),
        "a server can store and send only Raft's own data, and keeps a whole copy of the state",
    )
    ETCD_SERVER = (  # in addition to SERVER
        "serve etcd's API with {}",
        (no_forwarding,),
        "etcd's clients send their requests to any server; use the library, raftserver.node",
    )


def refusal(tool: Tool, design: Description) -> str | None:
    """Return the sentence with which a tool refuses a design, or None if the tool can run it."""
    if design.is_standard:
        return None
    try:
        for feature in design.wrongly_omitted:
            return still_served_text(design.title, feature)
    except TypeError as error:
        return f"invalid design {design.title}: {error}"
    for trait in tool.refused:
        for phrase in trait(design):
            return f"cannot {tool.action.format(design.title)}, because it {phrase}: {tool.advice}"
    return None
