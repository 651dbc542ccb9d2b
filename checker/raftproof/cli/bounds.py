"""The options for the bounds of a cluster, which `check`, `simulate` and `vectors` share."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import Field, fields
from inspect import Parameter, Signature, signature
from typing import Annotated, Any

import typer

from raftproof.cli.options import option
from raftproof.raft.bounds import Bounds

Command = Callable[..., int]

HELP = {
    "servers": "Number of servers.",
    "terms": "Terms for which elections may start.",
    "entries": "Client entries appended by all leaders.",
    "crashes": "Crashes, each followed by a restart.",
    "reads": "Linearizable reads.",
    "heartbeats": "Heartbeat timeouts of leaders.",
    "compactions": "Log compactions: a snapshot replaces entries.",
    "transfers": "Leadership transfers.",
    "quorum_timeouts": "Leaders that step down because they hear from no quorum.",
    "changes": "Membership changes: a server joins or is removed.",
    "spares": "Additional servers that can join.",
    "forwarding": "Clients ask any server, not only the leader.",
    "learners": "Servers also join as learners, which do not vote.",
    "pre_vote": "Servers start an election only if they would win it, and ignore candidates while they hear a leader.",
    "torn_steps": "Crashes also happen between two outputs of a step.",
    "saved_commits": "Servers may also restart with a commit index that they had before.",
    "batch": "Maximum number of entries in one AppendEntries.",
    "batch_bytes": "Maximum size of the commands in one AppendEntries. A command has 2 bytes.",
    "network": "duplicating: messages may be lost, repeated, reordered; unordered; fifo.",
    "lossy": "Whether unordered and fifo networks may lose messages.",
}


def with_bounds(defaults: Mapping[str, Any], without: Collection[str] = ()) -> Callable[[Command], Command]:
    """Add these options to a command, which receives their values as `**limits`.

    `defaults` has those that differ from the defaults of `Bounds`.
    """

    def add_options(command: Command) -> Command:
        *own, _ = signature(command).parameters.values()
        wanted = [field for field in fields(Bounds) if field.name in HELP and field.name not in without]
        options = [parameter(field, defaults.get(field.name, field.default)) for field in wanted]
        by_keyword = [each.replace(kind=Parameter.KEYWORD_ONLY) for each in (*options, *own)]
        command.__signature__ = Signature(by_keyword)  # type: ignore[attr-defined]
        return command

    return add_options


def has_bounds(context: typer.Context) -> bool:
    """Return whether the command line names a bound, even with its default value."""
    sources = (context.get_parameter_source(field.name) for field in fields(Bounds))
    return any(source and source.name == "COMMANDLINE" for source in sources)


def parameter(field: Field[Any], default: Any) -> Parameter:
    kind: Any = field.type
    annotation = Annotated[kind | None, option(HELP[field.name])]
    return Parameter(field.name, Parameter.POSITIONAL_OR_KEYWORD, default=default, annotation=annotation)
