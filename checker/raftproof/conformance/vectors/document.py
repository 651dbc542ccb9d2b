"""Vectors as JSON lines, for programs in any language: see docs/guides/vectors.md."""

import json
import linecache
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from raftimpl.core.types import Output, ServerState
from raftimpl.trace import text_of
from raftproof.conformance.vectors.coverage import CORE, Branch, all_branches
from raftproof.conformance.vectors.selection import FunctionPath, InputSituation, Selection, rules_in
from raftproof.conformance.vectors.transitions import Input
from raftproof.raft.bounds import Bounds

FORMAT = "raftproof/vectors/2"


class NotReached(msgspec.Struct, frozen=True):
    """A condition in the core that has the same result in all transitions, or a function that is never called."""

    function: str
    line: int
    source: str


class VectorsHeader(msgspec.Struct, frozen=True):
    """The first line. Servers are numbered from 0 to `servers` - 1; `max_append_entries` limits an AppendEntries.

    `transitions` counts the steps within the `bounds`. They take `branches_reached` of the `branches` of the core, on
    different `paths` through its functions and in different `situations` (input and role), and reveal the known `bugs`.
    The `vectors` that follow do the same.
    """

    format: str
    source: str
    servers: int
    max_append_entries: int
    bounds: dict[str, Any]
    transitions: int
    vectors: int
    branches: int
    branches_reached: int
    paths: int
    situations: int
    bugs: tuple[str, ...]
    not_reached: tuple[NotReached, ...]


class Vector(msgspec.Struct, frozen=True):
    """A step of a server from the state `before`, with an `input`, to the state `after`, with `outputs` in order.

    `rules` has the decisions on the way, with the names of the methods of `Raft`.
    """

    name: str
    before: ServerState
    input: Input
    after: ServerState
    outputs: tuple[Output, ...]
    rules: tuple[str, ...]


def lines(selection: Selection, bounds: Bounds, transitions: int, source: str) -> Iterator[dict[str, Any]]:
    """Yield the header and the vectors as plain JSON values."""
    every = set(all_branches())
    header = VectorsHeader(
        format=FORMAT,
        source=source,
        servers=bounds.servers,
        max_append_entries=bounds.batch,
        bounds=bounds.to_dict(),
        transitions=transitions,
        vectors=len(selection.chosen),
        branches=len(every),
        branches_reached=len(selection.branches),
        paths=sum(isinstance(goal, FunctionPath) for goal in selection.reached),
        situations=sum(isinstance(goal, InputSituation) for goal in selection.reached),
        bugs=tuple(selection.bugs),
        not_reached=tuple(not_reached(every - selection.branches)),
    )
    yield plain(header)
    for number, (transition, goals) in enumerate(selection.chosen, 1):
        name = f"{number:03} {transition.input_type}"
        yield plain(Vector(name, *transition, rules=tuple(rules_in(goals))))


def not_reached(branches: Iterable[Branch]) -> Iterator[NotReached]:
    """Yield the function, the line and the source of each branch."""
    files = {module: file for file, module in CORE.items()}
    for module, function, place in sorted({(branch.module, branch.function, branch.place) for branch in branches}):
        text = [
            linecache.getline(files[module], number).rstrip("\n") for number in range(place.line, place.end_line + 1)
        ]
        if place.end_column:
            text[-1] = text[-1].encode()[: place.end_column].decode()
            text[0] = text[0].encode()[place.column :].decode()
        source = " ".join(" ".join(text).split())
        yield NotReached(f"{module}.{function.replace('.<locals>', '')}", place.line, source)


def plain(value: msgspec.Struct) -> dict[str, Any]:
    """Return plain JSON values, with commands as texts like in traces, and sets as sorted lists."""
    known = msgspec.to_builtins(value, order="deterministic", builtin_types=(bytes,))
    document: dict[str, Any] = json.loads(json.dumps(known, default=text_of), object_hook=with_command)
    return document


def with_command(value: dict[str, Any]) -> dict[str, Any]:
    """Return a log entry with its command, also if that is null; any other object as it is."""
    is_entry = "term" in value and value.keys() <= {"term", "command", "configuration"}
    return {"term": value["term"], "command": None} | value if is_entry else value
