"""Properties of Raft, named as in the paper, and witnesses against a vacuous check."""

from collections.abc import Callable
from operator import attrgetter
from typing import Any, NamedTuple, TypeVar

from raftimpl.core import types as core
from raftimpl.core.checks import INVARIANTS, one_vote_a_term, terms_never_go_back
from raftimpl.core.raft import Raft
from raftimpl.core.types import Step as CoreStep
from raftproof.errors import unknown_name
from raftproof.model import Deliver, Network, Property, Scope, always, always_step, sometimes
from raftproof.model.properties import Predicate, View
from raftproof.raft.bounds import Bounds
from raftproof.raft.contract import contract
from raftproof.raft.fault_tolerance import availability
from raftproof.raft.process import Announcement, Crash, ModelInput, Node, is_delivery, members_in, whole
from raftproof.raft.progress import progress
from raftproof.raft.refinement import refines
from raftproof.raft.system import Committed, History, Read
from raftspec import properties
from raftspec.quorum import majority

Nothing = tuple[None, ...]
P = TypeVar("P", bound=Predicate)


STATE_INVARIANTS: list[Property] = []
"""Filled by `@invariant`, in the order of this file."""

DEFAULT = Bounds()


def invariant(
    entry: properties.RaftProperty, over: Scope, view: View | None = None, ghost_view: View | None = None
) -> Callable[[P], P]:
    """Register a predicate as the check of a property of the catalogue. It must hold in every state."""

    def add(predicate: P) -> P:
        checked = always(entry.name, predicate, over, source=entry.description, view=view, ghost_view=ghost_view)
        STATE_INVARIANTS.append(checked)
        return predicate

    return add


def is_leader(node: Node) -> bool:
    return node.server.role is core.Role.LEADER


# Views: a predicate is evaluated once per distinct view, not once per combination of states


def log_of(node: Node) -> core.Entries:
    return whole(node.server.log)


def entries_on_disk(node: Node) -> core.Entries:
    return whole(node.disk.log)


def applied(node: Node) -> core.Entries:
    return node.applied


def leadership(node: Node) -> tuple[int, core.Entries] | None:
    return (node.server.current_term, whole(node.server.log)) if is_leader(node) else None


def nothing(_: Any) -> None:
    """Return nothing: the predicate does not depend on it."""


def entries_committed(history: History) -> core.Entries:
    return tuple(committed.entry for committed in history.committed)


# Safety: the five properties of the paper's Figure 3


@invariant(properties.ELECTION_SAFETY, "cluster", nothing, attrgetter("elected"))
def election_safety(_: Nothing, elected: tuple[tuple[int, int], ...]) -> bool:
    terms = [term for term, _ in elected]
    return len(set(terms)) == len(terms)


@invariant(properties.LOG_MATCHING, "pair", log_of)
def log_matching(a: core.Entries, b: core.Entries) -> bool:
    pairs = list(zip(a, b, strict=False))
    same_term = [index for index, (x, y) in enumerate(pairs, 1) if x.term == y.term]
    return all(x == y for x, y in pairs[: max(same_term, default=0)])


@invariant(properties.LEADER_COMPLETENESS, "cluster", leadership, attrgetter("committed"))
def leader_completeness(leaders: tuple[tuple[int, core.Entries] | None, ...], committed: tuple[Committed, ...]) -> bool:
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


def acknowledged_writes_are_never_lost(bounds: Bounds) -> Property:
    """Return the property that an applied entry is never lost, for a cluster within these bounds."""

    def are_kept(disks: tuple[core.Entries, ...], committed: core.Entries) -> bool:
        voters = members_in(committed, bounds).voters
        needed = majority(len(voters))
        if bounds.changes:  # a majority of another configuration may have it, which overlaps with each majority here
            needed = len(voters) - needed + 1
        return all(
            sum(disks[server][index : index + 1] == (entry,) for server in voters) >= needed
            for index, entry in enumerate(committed)
        )

    checked = properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST
    return always(
        checked.name,
        are_kept,
        "cluster",
        source=checked.description,
        view=entries_on_disk,
        ghost_view=entries_committed,
    )


@invariant(properties.LINEARIZABLE_READS, "cluster", nothing, attrgetter("reads"))
def linearizable_reads(_: Nothing, reads: tuple[Read, ...]) -> bool:
    return all(read.answered_from is None or read.answered_from >= read.committed_before for read in reads)


@invariant(properties.DISK_HOLDS_DURABLE_STATE, "process")
def disk_holds_durable_state(node: Node) -> bool:
    return node.disk == core.durable(node.server)


# Witnesses


class Witness(NamedTuple):
    """A situation that the exploration must reach, and the bounds within which it is possible."""

    property: Property
    possible: Callable[[Bounds], bool]


def witness(
    name: str,
    possible: Callable[[Bounds], bool],
    predicate: Predicate,
    over: Scope = "step",
    view: View | None = None,
    ghost_view: View | None = None,
) -> Witness:
    """Return a witness. A predicate over steps takes the node before, the input and the step."""
    return Witness(
        sometimes(name, predicate, over, view=view, ghost_view=ghost_view, symmetric=over == "step"), possible
    )


def may_install_snapshots(bounds: Bounds) -> bool:
    """Return whether a follower can fall behind, so that the leader sends it a snapshot.

    If messages arrive in the order of sending, the entries arrive first, unless the snapshot comes from a leader of a
    later term.
    """
    is_sent = max(bounds.entries, bounds.reads, bounds.heartbeats, bounds.transfers) > 0 or bounds.terms >= 2
    in_order = bounds.network is Network.FIFO and not bounds.lossy
    return bounds.compactions >= 1 and bounds.servers >= 3 and is_sent and (bounds.terms >= 2 or not in_order)


def may_fall_behind(bounds: Bounds) -> bool:
    """Return whether several entries can arrive at once.

    Without loss and reordering, the first entry always arrives before it is sent again with the second.
    """
    return bounds.entries >= 1 and bounds.batch >= 2 and (bounds.lossy or bounds.network is not Network.FIFO)


def refuses_stale_log(before: Node, input: Any, step: Any) -> bool:
    """Return whether a server with a free vote rejects a candidate whose log is behind (section 5.4.1)."""
    if not is_delivery(input, core.RequestVote):
        return False
    request, log, after = input.message, before.server.log, step.state.server
    is_behind = (request.last_log_term, request.last_log_index) < (log.last_term, log.last_index)
    return is_behind and request.term == after.current_term and after.voted_for is None


def installs_snapshot(before: Node, input: Any, step: Any) -> bool:
    return is_delivery(input, core.InstallSnapshot) and step.state.server.log.snapshot != before.server.log.snapshot


def appends_before_snapshot(before: Node, input: Any, _: Any) -> bool:
    """Return whether AppendEntries begins before the end of the receiver's snapshot."""
    server = before.server
    return (
        is_delivery(input, core.AppendEntries)
        and input.message.term == server.current_term
        and input.message.prev_log_index < server.log.snapshot.last_included_index
    )


WITNESSES = (
    witness("A leader is elected", lambda _: True, is_leader, "process"),
    witness("An entry is committed everywhere", lambda _: True, lambda logs, _: all(logs), "cluster", applied, nothing),
    witness(
        "A client entry is committed everywhere",
        lambda bounds: bounds.entries >= 1,
        lambda logs, _: all(any(entry.command is not None for entry in log) for log in logs),
        "cluster",
        applied,
        nothing,
    ),
    witness(
        "Leaders of two terms",
        lambda bounds: bounds.terms >= 2 and (bounds.servers > 1 or bounds.crashes > 0),
        lambda _, elected: len({term for term, _ in elected}) >= 2,
        "cluster",
        nothing,
        attrgetter("elected"),
    ),
    witness(
        "A conflicting suffix is truncated",
        lambda bounds: bounds.terms >= 2 and bounds.servers >= 3,
        lambda before, _, step: log_of(step.state)[: len(log_of(before))] != log_of(before),
    ),
    witness(
        "A vote is refused for a stale log", lambda bounds: bounds.terms >= 2 and bounds.servers >= 2, refuses_stale_log
    ),
    witness(
        "Several entries arrive in one message",
        lambda bounds: may_fall_behind(bounds) and bounds.servers >= 2,
        lambda before, input, step: (
            is_delivery(input, core.AppendEntries)
            and step.state.server.log.last_index >= before.server.log.last_index + 2
        ),
    ),
    witness(
        "A server restarts after a vote",
        lambda bounds: bounds.crashes >= 1,
        lambda before, input, _: isinstance(input, Crash) and before.server.voted_for is not None,
    ),
    witness(
        "A linearizable read is answered",  # after a write was acknowledged
        lambda bounds: bounds.reads >= 1,
        lambda _, reads: any(read.answered_from is not None and read.committed_before > 0 for read in reads),
        "cluster",
        nothing,
        attrgetter("reads"),
    ),
    witness(
        "A forwarded write is appended",
        lambda bounds: bounds.forwarding and bounds.entries >= 1 and bounds.servers >= 2,
        lambda before, input, step: (
            is_delivery(input, core.ForwardedRequest)
            and step.state.server.log.last_index > before.server.log.last_index
        ),
    ),
    witness(
        "A follower answers a linearizable read",
        lambda bounds: bounds.forwarding and bounds.reads >= 1 and bounds.servers >= 2,
        lambda before, _, step: (
            before.server.role is core.Role.FOLLOWER
            and any(isinstance(output, core.ReadReady) for output in step.outputs)
        ),
    ),
    witness(
        "A leader sends heartbeats",
        lambda bounds: bounds.heartbeats >= 1,
        lambda _, input, step: isinstance(input, core.HeartbeatTimeout) and is_leader(step.state),
    ),
    witness("A snapshot is installed", may_install_snapshots, installs_snapshot),
    witness(
        "A suffix survives an installed snapshot",
        lambda bounds: may_install_snapshots(bounds) and may_fall_behind(bounds),
        lambda before, input, step: installs_snapshot(before, input, step) and step.state.server.log.entries != (),
    ),
    witness(
        "AppendEntries reaches back behind a snapshot",
        # This takes repeated messages, or several messages in flight at the same time.
        lambda bounds: bounds.compactions >= 1 and bounds.servers >= 2 and bounds.network is Network.DUPLICATING,
        appends_before_snapshot,
    ),
    witness(
        "An election is started for the leader",
        lambda bounds: bounds.transfers >= 1 and bounds.servers >= 2 and bounds.terms >= 2,
        lambda _, input, step: is_delivery(input, core.TimeoutNow) and step.state.server.role is not core.Role.FOLLOWER,
    ),
    witness(
        "A leader steps aside",
        lambda bounds: bounds.quorum_timeouts >= 1,
        lambda before, input, step: (
            isinstance(input, core.CheckQuorum) and is_leader(before) and step.state.server.role is core.Role.FOLLOWER
        ),
    ),
)


def witnesses_of_changes(servers: int) -> tuple[Witness, ...]:
    """Return the witnesses of membership changes in a cluster that begins with the servers 0 to `servers` - 1."""

    def joined(configuration: core.Configuration) -> bool:
        return max(configuration.voters) >= servers

    return (
        witness(
            "A server joins, and its vote decides an election",
            lambda bounds: bounds.changes >= 1 and bounds.spares >= 1 and bounds.terms >= 2,
            lambda before, input, step: (
                is_delivery(input, core.RequestVoteResponse)
                and input.sender >= servers
                and is_leader(step.state)
                and not is_leader(before)
            ),
        ),
        witness(
            "A leader removes itself",
            lambda bounds: bounds.changes >= 1 and bounds.servers >= 2,
            lambda before, _, step: (
                is_leader(before)
                and any(
                    entry.configuration and before.server.id in entry.configuration.removed
                    for entry in applied(step.state)
                )
            ),
        ),
        witness(
            "A server is replaced",
            lambda bounds: bounds.changes >= 2 and bounds.spares >= 1 and bounds.servers >= 2,
            lambda _, entries: any(
                entry.configuration and entry.configuration.removed and joined(entry.configuration) for entry in entries
            ),
            "cluster",
            nothing,
            entries_committed,
        ),
    )


# All properties


def core_invariant(
    name: str, holds: Callable[[core.ServerState, CoreStep], bool], also_across_crashes: bool
) -> Property:
    """Return an invariant of the core's steps as a property of the model's steps."""

    def predicate(before: Node, input: ModelInput | Deliver, step: Any) -> bool:
        server = step.state.server
        if server is before.server and not step.outputs:
            return True  # nothing happened, so nothing broke
        crashes = isinstance(input, Crash | Announcement) or before.crash_after is not None
        return (crashes and not also_across_crashes) or holds(before.server, CoreStep(server, step.outputs))

    return always_step(name, predicate, source=properties.CATALOGUE[name].description, symmetric=True)


ACROSS_CRASHES = (terms_never_go_back, one_vote_a_term)

CORE_INVARIANTS = [core_invariant(name, holds, holds in ACROSS_CRASHES) for name, holds in INVARIANTS.items()]


def safety(bounds: Bounds = DEFAULT) -> tuple[Property, ...]:
    """Return a cluster's safety properties: guarantees for users, refinement, then the rest of the core's contract.

    If a step breaks several properties, the first one is reported.
    """
    return (
        *STATE_INVARIANTS,
        *CORE_INVARIANTS,
        acknowledged_writes_are_never_lost(bounds),
        refines(bounds.servers, bounds.spares),
        *contract(bounds),
    )


def on_request(bounds: Bounds, variant: type[Raft] = Raft) -> tuple[Property, ...]:
    """Return the properties that need a run or a search from every state. They suit only small bounds."""
    return progress(bounds, variant), availability(bounds, variant)


def property_named(name: str, bounds: Bounds, variant: type[Raft] = Raft) -> Property:
    """Return a safety property, or one that is checked only on request. Raises UsageError."""
    known = {checked.name: checked for checked in (*safety(bounds), *on_request(bounds, variant))}
    if name not in known:
        raise unknown_name("property", name, known)
    return known[name]


SAFETY = safety()
"""The safety properties of a cluster within the default bounds."""


def raft_properties(bounds: Bounds) -> tuple[Property, ...]:
    """Return all properties within these bounds: safety properties and possible witnesses.

    Linearizable Reads is left out without reads, because nothing could violate it.
    """
    checked = [each for each in safety(bounds) if bounds.reads or each.name != properties.LINEARIZABLE_READS.name]
    witnesses = (*WITNESSES, *witnesses_of_changes(bounds.servers))
    return (*checked, *(witness.property for witness in witnesses if witness.possible(bounds)))
