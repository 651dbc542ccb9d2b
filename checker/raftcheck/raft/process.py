"""Runs the implementation in the checker: the real server's `step` function, and its disk.

The disk changes only by the step's Persist outputs, and a restarted server knows only its disk. So the checker also
verifies that the core persists the right data in the right order.

The model's state machine is the list of all applied entries, and a snapshot stores this list. So every entry can be
recovered from a snapshot, and properties and refinement can refer to complete logs.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from types import UnionType
from typing import Any

import msgspec
from msgspec.structs import replace

from raftcheck.explore.symmetry import Permutation
from raftcheck.model import DEFER, Deferral, Deliver, Network, Send, Step
from raftcheck.raft.bounds import Bounds
from raftimpl.core import types as core
from raftimpl.core.raft import Raft, persisted


class Node(core.Value, frozen=True):
    """A server and its disk. It crashes in its next step after `crash_after` outputs."""

    server: core.ServerState
    disk: core.DurableState
    crash_after: int | None = None


class Crash(core.Value, frozen=True, tag=True):
    """The server crashes between two steps and restarts from its disk."""


class CrashWithin(core.Value, frozen=True, tag=True):
    """The server will crash in its next step, after the first `outputs` outputs."""

    outputs: int


class Lost(core.Value, frozen=True, tag=True):
    """The last output of a torn step: the state that the server had in memory when it crashed."""

    server: core.ServerState


ModelInput = core.Input | Crash | CrashWithin


class RaftProcess:
    """One server of a cluster, within bounds. All pids share one object."""

    def __init__(self, raft: Raft, bounds: Bounds) -> None:
        self.raft = raft
        self.bounds = bounds

    def initial(self, pid: int) -> Node:
        return Node(self.raft.start(pid), core.DurableState())

    def inputs(self, node: Node) -> Iterable[ModelInput]:
        """Yield the possible timer events and client requests; the scenario limits their number."""
        server, bounds = node.server, self.bounds
        leads = server.role is core.Role.LEADER
        if not leads and server.current_term < bounds.terms:
            yield core.ElectionTimeout()
        if leads:
            yield from self._inputs_of_leader(server)
        if leads or (bounds.forwarding and server.leader_id is not None):
            for number in range(1, bounds.entries + 1):
                yield core.ClientRequest(command(number))
            for number in range(1, bounds.reads + 1):
                yield core.ReadRequest(number)
        if bounds.compactions:  # up to any applied entry; the content follows in `core_input`
            for index in range(server.log.first_index, server.commit_index + 1):
                yield core.Compact(index, b"")
        if bounds.crashes:
            yield Crash()
            if bounds.torn_steps and node.crash_after is None:
                yield from map(CrashWithin, range(1, 2 * bounds.servers))

    def _inputs_of_leader(self, server: core.ServerState) -> Iterable[ModelInput]:
        if self.bounds.heartbeats:
            yield core.HeartbeatTimeout()
        if self.bounds.quorum_timeouts:
            yield core.CheckQuorum()
        if self.bounds.changes:
            yield from self._possible_changes(server)
        if self.bounds.transfers:
            yield from map(core.TransferLeadership, sorted(self.raft.configuration(server).voters - {server.id}))

    def _possible_changes(self, leader: core.ServerState) -> Iterable[core.ClientRequest]:
        """Yield the requests that change the configuration now. Others would only append a no-op."""
        members = self.raft.configuration(leader)
        kinds = [core.Membership.VOTER, core.Membership.REMOVED, *[core.Membership.LEARNER] * self.bounds.learners]
        for server in range(self.bounds.all_servers):
            for change in (core.Change(server, kind) for kind in kinds):
                with suppress(Exception):  # if a rule raises, the step raises too, and that is reported with its path
                    if self.raft.configuration_after(leader, change) in (None, members):
                        continue
                yield core.ClientRequest(None, change)

    def step(self, node: Node, input: ModelInput | Deliver) -> Step | Deferral:
        """Execute one step of the core and its outputs."""
        if isinstance(input, Crash):
            return self._restart(node.server.id, node.disk)
        if isinstance(input, CrashWithin):
            return Step(Node(node.server, node.disk, input.outputs))
        server, outputs = self.raft.step(node.server, core_input(node.server, input))
        if node.crash_after is not None:
            return self._torn_step(node, server, outputs)
        if server is node.server and not outputs:
            return Step(node)
        return Step(Node(server, disk_after(node.disk, outputs)), sends_of(outputs), outputs)

    def _torn_step(self, node: Node, server: core.ServerState, outputs: tuple[core.Output, ...]) -> Step | Deferral:
        """Execute only the first outputs, then crash.

        Return DEFER if another crash has the same result. This is a crash before the step if the disk is unchanged and
        nothing was sent. It is a crash after the step if the disk is the same as then and the network may lose the
        missing messages.
        """
        done, rest = outputs[: node.crash_after], outputs[node.crash_after :]
        disk = disk_after(node.disk, done)
        has_answered = any(isinstance(output, core.Apply | core.ReadReady) for output in done)
        is_as_before = disk == node.disk and not sends_of(done) and not has_answered
        may_lose = self.bounds.lossy or self.bounds.network is Network.LOSSY_DUPLICATING
        is_as_after = disk == disk_after(node.disk, outputs) and (may_lose or not sends_of(rest))
        if is_as_before or is_as_after:
            return DEFER
        restarted = self._restart(server.id, disk)
        return Step(restarted.state, sends_of(done), (*done, Lost(server)))

    def _restart(self, server: int, disk: core.DurableState) -> Step:
        return Step(Node(self.raft.start(server, disk), disk))


def is_delivery(input: ModelInput | Deliver, message: type | UnionType) -> bool:
    return isinstance(input, Deliver) and isinstance(input.message, message)


DECODER: msgspec.msgpack.Decoder[core.Entries] = msgspec.msgpack.Decoder(core.Entries)


ENCODER = msgspec.msgpack.Encoder(order="deterministic")


def saved(entries: core.Entries) -> bytes:
    """Return the content of a snapshot after these entries."""
    return ENCODER.encode(entries)


@lru_cache(2_000)
def entries_in(content: bytes) -> core.Entries:
    """Return the entries in a snapshot with this content; none if it is empty."""
    return DECODER.decode(content) if content else ()


def whole(log: core.Log) -> core.Entries:
    """Return all entries from index 1 on, including those that a snapshot replaced."""
    return entries_in(log.snapshot.content) + log.entries if log.snapshot.content else log.entries


def core_input(server: core.ServerState, input: core.Input | Deliver) -> core.Input:
    """Return the input for the core. A compaction gets the content of the server's state machine."""
    if isinstance(input, Deliver):
        return core.Receive(input.sender, input.message)  # type: ignore[arg-type]
    if isinstance(input, core.Compact):
        return core.Compact(input.last_included_index, saved(whole(server.log)[: input.last_included_index]))
    return input


def command(number: int) -> bytes:
    return b"w%d" % number


def disk_after(disk: core.DurableState, outputs: tuple[core.Output, ...]) -> core.DurableState:
    for output in outputs:
        if isinstance(output, core.Persist):
            disk = persisted(disk, output)
    return disk


def sends_of(outputs: tuple[core.Output, ...]) -> tuple[Send, ...]:
    return tuple(Send(output.to, output.message) for output in outputs if isinstance(output, core.Send))


@lru_cache(100_000)
def relabel_server(state: core.ServerState, permutation: Permutation) -> core.ServerState:
    return replace(
        state,
        id=permutation[state.id],
        voted_for=_renamed(state.voted_for, permutation),
        log=relabel_log(state.log, permutation),
        leader_id=_renamed(state.leader_id, permutation),
        votes_granted=frozenset(permutation[server] for server in state.votes_granted),
        next_index=_reordered(state.next_index, permutation),
        match_index=_reordered(state.match_index, permutation),
        acked_round=_reordered(state.acked_round, permutation),
        pending_reads=tuple(replace(r, origin=permutation[r.origin]) for r in state.pending_reads),
    )


@lru_cache(100_000)
def relabel_disk(disk: core.DurableState, permutation: Permutation) -> core.DurableState:
    return replace(disk, voted_for=_renamed(disk.voted_for, permutation), log=relabel_log(disk.log, permutation))


def relabel_log(log: core.Log, permutation: Permutation) -> core.Log:
    """Rename the servers in all configurations of a log."""
    if log.snapshot.configuration is None and not any(entry.configuration for entry in log.entries):
        return log
    return replace(
        log, entries=relabel_entries(log.entries, permutation), snapshot=relabel_snapshot(log.snapshot, permutation)
    )


def relabel_entries(entries: core.Entries, permutation: Permutation) -> core.Entries:
    return tuple([relabel_entry(entry, permutation) if entry.configuration else entry for entry in entries])


def relabel_entry(entry: core.Entry, permutation: Permutation) -> core.Entry:
    return replace(entry, configuration=relabel_configuration(entry.configuration, permutation))


def relabel_snapshot(snapshot: core.Snapshot, permutation: Permutation) -> core.Snapshot:
    if snapshot.configuration is None:
        return snapshot
    content = saved(relabel_entries(entries_in(snapshot.content), permutation))
    configuration = relabel_configuration(snapshot.configuration, permutation)
    return replace(snapshot, content=content, configuration=configuration)


def relabel_configuration(
    configuration: core.Configuration | None, permutation: Permutation
) -> core.Configuration | None:
    if configuration is None:
        return None
    fields = (configuration.voters, configuration.learners, configuration.removed)
    return core.Configuration(*(frozenset(permutation[server] for server in servers) for servers in fields))


@lru_cache(100_000)
def relabel_message(message: Any, permutation: Permutation) -> Any:
    """Rename the servers in a message or an input."""
    match message:
        case core.AppendEntries(entries=entries) if any(entry.configuration for entry in entries):
            return replace(message, entries=relabel_entries(entries, permutation))
        case core.InstallSnapshot(snapshot=snapshot):
            return replace(message, snapshot=relabel_snapshot(snapshot, permutation))
        case core.ForwardedRequest(change=core.Change() as change) | core.ClientRequest(change=core.Change() as change):
            return replace(message, change=replace(change, server=permutation[change.server]))
        case core.TransferLeadership(target):
            return core.TransferLeadership(permutation[target])
    return message


def _renamed(server: int | None, permutation: Permutation) -> int | None:
    return None if server is None else permutation[server]


def _reordered(values: tuple[int, ...], permutation: Permutation) -> tuple[int, ...]:
    """Move each server's item to the position of its new id; only leaders have items."""
    return tuple(values[permutation.index(new)] for new in range(len(values)))
