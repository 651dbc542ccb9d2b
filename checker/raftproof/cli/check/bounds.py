"""The options for the bounds of a cluster, which `check`, `simulate` and `explorer` share.

Typer reads options from the signature of a function. `with_bounds` adds them to a signature, so that three
commands need not repeat them. Each option has the name, the type and the default of a field of `Bounds`.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import Field, fields, replace
from inspect import Parameter, Signature, signature
from typing import Annotated, Any

import typer

from raftproof.checking.raft.bounds import Bounds
from raftproof.cli.options import (
    CLUSTER,
    CRASHES,
    EVENTS,
    FEATURES,
    NETWORK,
    SETTINGS,
    parse_candidates,
    parse_cut,
)
from raftproof.common.errors import UsageError, known_name
from raftproof.model import Network

CommandFunction = Callable[..., int]

BOUND_OPTIONS = {
    "servers": CLUSTER.option("N", "Number of servers."),
    "spares": CLUSTER.option("N", "Number of extra servers that may join the cluster."),
    "terms": CLUSTER.option("N", "Highest term in which an election may start."),
    "writes": EVENTS.option("N", "Maximum number of client writes."),
    "crashes": EVENTS.option("N", "Maximum number of server crashes. Each crash is followed by a restart."),
    "reads": EVENTS.option("N", "Maximum number of linearizable reads."),
    "heartbeats": EVENTS.option("N", "Maximum number of times that a leader's heartbeat timer fires."),
    "compactions": EVENTS.option(
        "N", "Maximum number of log compactions, in which a server replaces log entries with a snapshot."
    ),
    "transfers": EVENTS.option("N", "Maximum number of leadership transfers."),
    "quorum_timeouts": EVENTS.option(
        "N", "Maximum number of times that a leader steps down because it has not heard from a quorum."
    ),
    "changes": EVENTS.option("N", "Maximum number of membership changes, in which a server joins or is removed."),
    "pre_vote": FEATURES.flag(
        "Turn on PreVote: a server starts an election only if it would win. This option also makes a server ignore "
        "vote requests if it has recently heard from a leader."
    ),
    "forwarding": FEATURES.flag("Let clients send requests to followers, which forward them to the leader."),
    "learners": FEATURES.flag("Let servers join as learners, which receive the log but do not vote."),
    "promotions_only": FEATURES.flag(
        "Allow only two kinds of membership change: adding a spare server as a learner, and promoting that learner."
    ),
    "joint": FEATURES.flag("Let a membership change replace several voters at once, by joint consensus."),
    "replacements_only": FEATURES.flag(
        "Allow only membership changes that replace one voter with a new server. Needs --joint and --spares."
    ),
    "redundant_changes": FEATURES.flag(
        "Also try membership changes that have no effect, such as adding a server that is already a member."
    ),
    "crash_points": CRASHES.flag(
        "Let a server crash in the middle of a step, such as between writing to disk and sending a message."
    ),
    "saved_commits": CRASHES.flag(
        "Let a server remember its commit index across a crash. The saved value may be out of date: a server that "
        "crashes with commit index 2 may restart with 0, 1 or 2."
    ),
    "lost_entries": CRASHES.flag(
        "Let a leader crash when it has sent entries to its followers but has not yet written them to its own disk."
    ),
    "batch": SETTINGS.option("N", "Maximum number of entries in one AppendEntries."),
    "batch_bytes": SETTINGS.option(
        "N", "Maximum total size, in bytes, of the commands in one AppendEntries. Each simulated command is 2 bytes."
    ),
    "election_rule": SETTINGS.option(
        "RULE",
        "Use this quorum rule for elections, instead of a majority. `raftproof prove quorum --help` explains the "
        "syntax.",
    ),
    "commit_rule": SETTINGS.option(
        "RULE",
        "Use this quorum rule for commits, instead of a majority. The check then skips the properties that assume "
        "majority quorums.",
    ),
    "network": NETWORK.option(
        "NAME",
        "Kind of network: duplicating (may repeat, reorder and lose messages), unordered (may reorder messages), or "
        "fifo (delivers messages in order).",
    ),
    "lossy": NETWORK.flag("Let an unordered or fifo network lose messages."),
}


def with_bounds(
    defaults: Mapping[str, Any], without: Collection[str] = ()
) -> Callable[[CommandFunction], CommandFunction]:
    """Add the options to a command, before its own. It receives their values in its last parameter, `**bound_options`.

    Args:
        defaults: The defaults that differ from those of `Bounds`.
        without: The names of the bounds that make no sense for the command.
    """

    def add_options(command: CommandFunction) -> CommandFunction:
        fields_by_name = {field.name: field for field in fields(Bounds)}
        added = [parameter_for(fields_by_name[name], defaults) for name in BOUND_OPTIONS if name not in without]
        *own, _bound_options = signature(command).parameters.values()
        parameters = [each.replace(kind=Parameter.KEYWORD_ONLY) for each in (*added, *own)]
        command.__signature__ = Signature(parameters)  # type: ignore[attr-defined]
        return command

    return add_options


def parameter_for(field: Field[Any], defaults: Mapping[str, Any]) -> Parameter:
    value_type: Any = field.type
    default = defaults.get(field.name, field.default)
    if isinstance(default, Network):  # `parse_bounds` converts it, with a better error than typer's
        value_type = str
        default = default.value
    annotation = Annotated[value_type | None, BOUND_OPTIONS[field.name]]
    return Parameter(field.name, Parameter.KEYWORD_ONLY, default=default, annotation=annotation)


def parse_bounds(bound_options: Mapping[str, Any], **more: Any) -> Bounds:
    """Return the bounds with the values of these options, and `more` fields. Raises UsageError."""
    values = {**bound_options, **more}
    if "network" in values:
        values["network"] = parse_network(values["network"])
    return Bounds(**values)


def restrict_bounds(bounds: Bounds, candidates: str | None, cut: str | None, names: Sequence[str]) -> Bounds:
    """Add --candidates and --cut to the bounds. `names` lists the servers as the command's report names them."""
    return replace(bounds, candidates=parse_candidates(candidates, names), cut=parse_cut(cut, names))


def parse_network(name: str) -> Network:
    """Return the network of a name. Raises UsageError."""
    if name.lower() == "ordered":  # Stateright's name; the closest spelling, "unordered", means the opposite
        raise UsageError(f"unknown network {name!r}: did you mean 'fifo'?")
    return Network(known_name("network", name, [network.value for network in Network]))


def named_bounds(context: typer.Context) -> set[str]:
    """Return the bounds that the command line names, even with their default values."""
    sources = {field.name: context.get_parameter_source(field.name) for field in fields(Bounds)}
    return {name for name, source in sources.items() if source and source.name == "COMMANDLINE"}


def refuse_for_model(context: typer.Context, allowed: Collection[str]) -> None:
    """Raise UsageError if the command line has a parameter that does not apply to a model of the user."""
    refuse_options(context, context.params.keys() - allowed, "a model file, which has its own bounds")


def refuse_options(context: typer.Context, names: Collection[str], other: str) -> None:
    """Raise UsageError if the command line has one of the named parameters, which cannot be combined with `other`."""
    for parameter in context.command.params:
        source = context.get_parameter_source(parameter.name or "")
        if source and source.name == "COMMANDLINE" and parameter.name in names:
            raise UsageError(f"{parameter.opts[0]} cannot be combined with {other}")
