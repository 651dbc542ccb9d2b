"""The invariants of a cluster: predicates that must hold in every state, or for every step.

To add an invariant, name it in `raftspec.properties`, and write a predicate with `@invariant` here. A predicate over
the "cluster" gets the views of all servers and the view of the history; one over a "pair" gets the views of two
servers.
"""

from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise
from operator import attrgetter
from typing import Any

from raftimpl.core import types as core
from raftimpl.core.checks import INVARIANTS, one_vote_per_term, persist_first, terms_never_go_back
from raftimpl.core.types import Step as CoreStep
from raftimpl.description import STANDARD, Description
from raftimpl.design import DesignDisk, own_on_disk
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.membership import members_in, members_rule
from raftproof.checking.raft.process import NOT_OF_THE_CORE, ModelInput, ModelNode, durable_part
from raftproof.checking.raft.property_views import (
    LeaderView,
    applied,
    entries_committed,
    entries_on_disk,
    leadership,
    log_of,
    nothing,
)
from raftproof.checking.raft.system import Committed, Election, ModelRead
from raftproof.model import Deliver, Property, Scope, always, always_step
from raftproof.model.properties import Predicate, View
from raftproof.oracle.safety import violates_election_safety, violates_linearizable_reads
from raftspec import properties
from raftspec.quorum import majority

Nothing = tuple[None, ...]
DiskAndVoters = tuple[core.Entries, frozenset[int]]


STATE_INVARIANTS: list[Property] = []
"""All state invariants, in the order in which `@invariant` registers them."""


def invariant[P: Predicate](
    entry: properties.RaftProperty, over: Scope, view: View | None = None, ghost_view: View | None = None
) -> Callable[[P], P]:
    """Return a decorator that registers a predicate as the state invariant for an `entry` of the property catalogue."""

    def add(predicate: P) -> P:
        checked = always(entry.name, predicate, over, source=entry.description, view=view, ghost_view=ghost_view)
        STATE_INVARIANTS.append(replace(checked, symmetric=True))
        return predicate

    return add


# Safety: the paper's Figure 3. Leader Append-Only is about steps, so it is among the core's invariants.


@invariant(properties.ELECTION_SAFETY, "cluster", nothing, attrgetter("elected"))
def election_safety(_: Nothing, elected: tuple[Election, ...]) -> bool:
    return not any(violates_election_safety(one, other) for one, other in pairwise(sorted(elected)))


@invariant(properties.LOG_MATCHING, "pair", log_of)
def log_matching(a: core.Entries, b: core.Entries) -> bool:
    if a[: len(b)] == b[: len(a)]:  # the usual case, and much faster for the long logs of a simulation
        return True
    pairs = list(zip(a, b, strict=False))
    same_term = [index for index, (x, y) in enumerate(pairs, 1) if x.term == y.term]
    return all(x == y for x, y in pairs[: max(same_term, default=0)])


@invariant(properties.LEADER_COMPLETENESS, "cluster", leadership, attrgetter("committed"))
def leader_completeness(leaders: tuple[LeaderView | None, ...], committed: tuple[Committed, ...]) -> bool:
    return all(
        log[index : index + 1] == (known.entry,)
        for term, log in filter(None, leaders)
        for index, known in enumerate(committed)
        if term >= known.term
    )


@invariant(properties.STATE_MACHINE_SAFETY, "cluster", applied, entries_committed)
def state_machine_safety(applied: tuple[core.Entries, ...], committed: core.Entries) -> bool:
    return all(log == committed[: len(log)] for log in applied)


# Guarantees for users


@invariant(properties.APPLIED_ENTRIES_ARE_A_COMMON_PREFIX, "pair", applied)
def applied_entries_are_a_common_prefix(a: core.Entries, b: core.Entries) -> bool:
    shorter = min(len(a), len(b))
    return a[:shorter] == b[:shorter]


def acknowledged_writes_are_never_lost(bounds: Bounds, design: Description = STANDARD) -> Property:
    """Return the invariant that, for each applied entry, every election quorum includes a server with it on disk.

    During joint consensus, it is enough if the outgoing voters store the entry, because every election also needs a
    majority of them. Libraries in which a configuration takes effect only when it is applied may commit an entry on the
    outgoing voters alone.

    If a design keeps its members outside the log, no log says which members are current. The voters that any server
    has in its configuration may then keep an entry.
    """
    quorums = design.quorums

    def are_kept(disks: tuple[core.Entries, ...], committed: core.Entries) -> bool:
        members = members_in(committed, bounds)
        if members.outgoing and are_kept_by(members.outgoing, disks, committed):
            return True
        return are_kept_by(members.voters, disks, committed)

    def are_kept_by(voters: frozenset[int], disks: tuple[core.Entries, ...], committed: core.Entries) -> bool:
        needed = majority(len(voters))
        if quorums:  # every election quorum must include a server that stores the entry
            needed = len(voters) - quorums.election_size(len(voters)) + 1
        elif bounds.changes:  # another configuration may have committed it, so only require one in each majority
            needed = len(voters) - needed + 1
        if sum(disks[server][: len(committed)] == committed for server in voters) >= needed:
            return True  # usually, the same servers store all entries
        return all(
            sum(disks[server][index : index + 1] == (entry,) for server in voters) >= needed
            for index, entry in enumerate(committed)
        )

    def are_kept_by_own_members(views: tuple[DiskAndVoters, ...], committed: core.Entries) -> bool:
        disks = tuple(disk for disk, _ in views)
        return any(are_kept_by(voters, disks, committed) for _, voters in views)

    source = properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.description
    if not design.has_own_members:
        return invariant_of_disks(are_kept, source)
    members_of = members_rule(bounds, design)
    kept = invariant_of_disks(are_kept_by_own_members, source)
    return replace(kept, view=lambda node: (entries_on_disk(node), members_of(node.server).voters))


def acknowledged_writes_stay_on_a_disk() -> Property:
    """Return Acknowledged Writes Are Never Lost for a design that has waived Majority Storage.

    State Machine Safety adds that no server ever applies another entry in the place of an acknowledged one.
    """

    def are_kept(disks: tuple[core.Entries, ...], committed: core.Entries) -> bool:
        return all(any(disk[index : index + 1] == (entry,) for disk in disks) for index, entry in enumerate(committed))

    return invariant_of_disks(are_kept, "Every applied entry stays on the disk of at least one server.")


def invariant_of_disks(are_kept: Predicate, source: str) -> Property:
    name = properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name
    kept = always(name, are_kept, "cluster", view=entries_on_disk, ghost_view=entries_committed)
    return replace(kept, source=source, symmetric=True)


@invariant(properties.LINEARIZABLE_READS, "cluster", nothing, attrgetter("reads"))
def linearizable_reads(_: Nothing, reads: tuple[ModelRead, ...]) -> bool:
    return not any(
        violates_linearizable_reads(read.answered_from, read.committed_before)
        for read in reads
        if read.answered_from is not None
    )


@invariant(properties.DISK_HOLDS_DURABLE_STATE, "process")
def disk_holds_durable_state(node: ModelNode) -> bool:
    return node.disk == durable_part(node.server, node.disk)


# The invariants of the core's steps, which a real server checks too


def persists_own_fields_first(before: ModelNode, after: ModelNode, outputs: tuple[core.Output, ...]) -> bool:
    """Return the core's `persist_first` for a server whose disk has own fields, whose changes also need a write."""
    must_write = durable_part(before.server, after.disk) != durable_part(after.server, after.disk)
    writes = [position for position, output in enumerate(outputs) if isinstance(output, core.Persist)]
    return writes == ([0] if must_write or own_on_disk(after.disk) != own_on_disk(before.disk) else [])


def core_invariant(
    name: str, holds: Callable[[core.ServerState, CoreStep], bool], also_across_crashes: bool
) -> Property:
    """Convert an invariant of the core's steps to a step property. It skips crashes unless `also_across_crashes`."""

    def predicate(before: ModelNode, input: ModelInput | Deliver, step: Any) -> bool:
        server = step.state.server
        if server is before.server and not step.outputs:
            return True  # nothing happened, so nothing broke
        crashes = isinstance(input, NOT_OF_THE_CORE) or before.crash_after is not None
        if crashes and not also_across_crashes:
            return True
        if holds is persist_first and isinstance(step.state.disk, DesignDisk):
            return persists_own_fields_first(before, step.state, step.outputs)
        return holds(before.server, CoreStep(server, step.outputs))

    return always_step(name, predicate, source=properties.CATALOGUE[name].description, symmetric=True)


ACROSS_CRASHES = (terms_never_go_back, one_vote_per_term)
"""The invariants that must also hold between the states before and after a crash."""

CORE_INVARIANTS = [core_invariant(name, holds, holds in ACROSS_CRASHES) for name, holds in INVARIANTS.items()]
