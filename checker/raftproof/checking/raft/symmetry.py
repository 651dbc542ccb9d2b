"""Permute the servers in the values of the model.

States that differ only in the names of their servers behave alike, so a check visits only one of them. For this, every
field with a server id must be renamed here: when you add such a field to the core, add it here too.

In a variant's own fields, only ids of the type `ServerId` are renamed. Any other id makes the renamed step differ from
the step of the renamed server. The engine compares the two for every step, and the check then runs without symmetry.
"""

from functools import lru_cache, partial
from operator import attrgetter
from typing import Any

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.design import DesignDisk
from raftproof.checking.engine.permutations import Permutation
from raftproof.checking.raft.own_values import renamed_field, with_own_ids_renamed
from raftproof.checking.raft.process import ModelNode
from raftproof.checking.raft.state_machine import entries_in, saved, whole


@lru_cache(100_000)
def permute_node(node: ModelNode, permutation: Permutation) -> ModelNode:
    disk = permute_disk(node.disk, permutation)
    if isinstance(disk, DesignDisk):  # the state's class has the types of the disk's own fields
        rename = partial(_permute_own, permutation)
        own = tuple((name, renamed_field(type(node.server), name, value, rename)) for name, value in disk.own)
        disk = replace(disk, own=own)
    held = (core.Send(permutation[send.to], permute_message(send.message, permutation)) for send in node.held or ())
    return replace(
        node,
        server=permute_server(node.server, permutation),
        disk=disk,
        applied=permute_entries(node.applied, permutation),
        held=node.held and tuple(sorted(held, key=attrgetter("to"))),
        unlisted_reads=frozenset(read._replace(origin=permutation[read.origin]) for read in node.unlisted_reads),
    )


@lru_cache(100_000)
def permute_server(state: core.ServerState, permutation: Permutation) -> core.ServerState:
    renamed: core.ServerState = with_own_ids_renamed(state, partial(_permute_own, permutation))
    return replace(
        renamed,
        id=permutation[state.id],
        voted_for=_renamed(state.voted_for, permutation),
        log=permute_log(state.log, permutation),
        leader_id=_renamed(state.leader_id, permutation),
        votes_granted=_renamed_set(state.votes_granted, permutation),
        next_index=_reordered(state.next_index, permutation),
        match_index=_reordered(state.match_index, permutation),
        flow=_reordered(state.flow, permutation),
        acked_round=_reordered(state.acked_round, permutation),
        pending_reads=tuple(replace(read, origin=permutation[read.origin]) for read in state.pending_reads),
    )


@lru_cache(100_000)
def permute_disk(disk: core.DurableState, permutation: Permutation) -> core.DurableState:
    return replace(disk, voted_for=_renamed(disk.voted_for, permutation), log=permute_log(disk.log, permutation))


def permute_log(log: core.Log, permutation: Permutation) -> core.Log:
    if log.snapshot.configuration is None and not any(entry.configuration for entry in whole(log)):
        return log
    return replace(
        log, entries=permute_entries(log.entries, permutation), snapshot=permute_snapshot(log.snapshot, permutation)
    )


def permute_entries(entries: core.Entries, permutation: Permutation) -> core.Entries:
    return tuple([permute_entry(entry, permutation) if entry.configuration else entry for entry in entries])


def permute_entry(entry: core.Entry, permutation: Permutation) -> core.Entry:
    return replace(entry, configuration=permute_configuration(entry.configuration, permutation))


def permute_snapshot(snapshot: core.Snapshot, permutation: Permutation) -> core.Snapshot:
    content = snapshot.content and saved(permute_entries(entries_in(snapshot.content), permutation))
    configuration = permute_configuration(snapshot.configuration, permutation)
    return replace(snapshot, content=content, configuration=configuration)


def permute_configuration(
    configuration: core.Configuration | None, permutation: Permutation
) -> core.Configuration | None:
    if configuration is None:
        return None
    return core.Configuration(
        voters=_renamed_set(configuration.voters, permutation),
        learners=_renamed_set(configuration.learners, permutation),
        removed=_renamed_set(configuration.removed, permutation),
        outgoing=configuration.outgoing and _renamed_set(configuration.outgoing, permutation),
    )


@lru_cache(100_000)
def permute_message(message: Any, permutation: Permutation) -> Any:
    message = with_own_ids_renamed(message, partial(_permute_own, permutation))
    match message:
        case core.AppendEntries(entries=entries) if any(entry.configuration for entry in entries):
            return replace(message, entries=permute_entries(entries, permutation))
        case core.InstallSnapshot(snapshot=snapshot):
            return replace(message, snapshot=permute_snapshot(snapshot, permutation))
        case core.ForwardedRequest(change=core.Change() as change) | core.ClientRequest(change=core.Change() as change):
            return replace(message, change=replace(change, server=permutation[change.server]))
        case core.ForwardedRequest(change=(*sets,)) | core.ClientRequest(change=(*sets,)):
            return replace(message, change=core.JointChange(*(_renamed_set(servers, permutation) for servers in sets)))
        case core.HeartbeatTimeout(in_flight):
            return core.HeartbeatTimeout(tuple(sorted(permutation[server] for server in in_flight)))
        case core.TransferLeadership(target):
            return core.TransferLeadership(permutation[target])
    return message


def permute_outputs(outputs: tuple[Any, ...], permutation: Permutation) -> list[Any]:
    """Rename the servers in the outputs of a step, and replace each Send with None.

    A broadcast goes out in the order of server ids, which renaming would change. So only the positions of the sends are
    kept here, and the engine compares the messages themselves as a set.
    """
    return [None if type(output) is core.Send else _permute_output(output, permutation) for output in outputs]


@lru_cache(100_000)
def _permute_output(output: Any, permutation: Permutation) -> Any:
    match output:
        case core.Persist():
            return replace(
                output,
                voted_for=_renamed(output.voted_for, permutation),
                entries=permute_entries(output.entries, permutation),
                snapshot=output.snapshot and permute_snapshot(output.snapshot, permutation),
            )
        case core.Apply():
            return replace(output, entry=permute_entry(output.entry, permutation))
        case core.Restore():
            return replace(output, snapshot=permute_snapshot(output.snapshot, permutation))
    return output


def _permute_own(permutation: Permutation, value: Any) -> Any:
    """Rename a server id, or the servers in one of the core's records, that is part of an own field."""
    match value:
        case int():
            return permutation[value] if 0 <= value < len(permutation) else value  # -1 may stand for no server
        case core.Configuration():
            return permute_configuration(value, permutation)
        case core.Entry():
            return permute_entry(value, permutation)
    return permute_message(value, permutation)


def _renamed(server: int | None, permutation: Permutation) -> int | None:
    return None if server is None else permutation[server]


def _renamed_set(servers: frozenset[int], permutation: Permutation) -> frozenset[int]:
    return frozenset(permutation[server] for server in servers)


def _reordered(values: tuple[Any, ...], permutation: Permutation) -> tuple[Any, ...]:
    """Reorder a leader's per-server tuple, such as match_index, to match the renamed servers."""
    return tuple(values[permutation.index(new)] for new in range(len(values)))
