"""Reachability properties: situations that a check must reach, as a guard against a vacuous result.

Every invariant holds in a model in which no leader is ever elected. So a check also fails if it never reaches a
situation that its bounds should allow.
"""

from collections.abc import Callable, Collection
from operator import attrgetter
from typing import Any, NamedTuple

from raftimpl.core import types as core
from raftimpl.description import Description
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.membership import LEADER_REMOVES_ITSELF
from raftproof.checking.raft.omissions import without_features
from raftproof.checking.raft.process import Crash, ModelNode, is_delivery
from raftproof.checking.raft.property_views import (
    applied,
    entries_committed,
    is_leader,
    log_of,
    nothing,
)
from raftproof.model import Network, Property, Scope, sometimes
from raftproof.model.properties import Predicate, View


class ReachabilityProperty(NamedTuple):
    """A situation that the exploration must reach, and the bounds within which it is possible."""

    property: Property
    possible: Callable[[Bounds], bool]


def reachable(
    name: str,
    possible: Callable[[Bounds], bool],
    predicate: Predicate,
    over: Scope = "step",
    view: View | None = None,
    ghost_view: View | None = None,
) -> ReachabilityProperty:
    """Return a reachability property. A predicate over steps takes the node before, the input and the step."""
    checked = sometimes(name, predicate, over, view=view, ghost_view=ghost_view, symmetric=True)
    return ReachabilityProperty(checked, possible)


def may_install_snapshots(bounds: Bounds) -> bool:
    """Return whether a follower can fall behind, so that the leader sends it a snapshot.

    If messages arrive in the order of sending, the entries arrive first, unless the snapshot comes from a leader of a
    later term.
    """
    is_sent = max(bounds.writes, bounds.reads, bounds.heartbeats, bounds.transfers) > 0 or bounds.terms >= 2
    in_order = bounds.network is Network.FIFO and not bounds.lossy
    return bounds.compactions >= 1 and bounds.servers >= 3 and is_sent and (bounds.terms >= 2 or not in_order)


def may_batch(bounds: Bounds) -> bool:
    """Return whether several entries can arrive at once.

    Entries collect while a leader waits for the answer to its probe. The probe has the no-op; to send that again, with
    a write of two bytes, it takes a heartbeat or a later leader.
    """
    may_overtake = bounds.lossy or bounds.network is not Network.FIFO
    is_repeated = bounds.heartbeats >= 1 or (bounds.terms >= 2 and bounds.servers >= 3)
    with_no_op = bounds.writes >= 1 and bounds.batch_bytes >= 2 and is_repeated and may_overtake
    two_writes = bounds.writes >= 2 and bounds.batch_bytes >= 4
    return bounds.servers >= 2 and bounds.batch >= 2 and (with_no_op or two_writes)


def may_keep_suffix(bounds: Bounds) -> bool:
    """Return whether a snapshot can arrive after later entries."""
    has_later_entries = bounds.writes >= 2 and bounds.heartbeats >= 1 and may_batch(bounds)
    return may_install_snapshots(bounds) and has_later_entries and bounds.network is not Network.FIFO


def refuses_stale_log(before: ModelNode, input: Any, step: Any) -> bool:
    """Return whether a server with a free vote rejects a candidate whose log is behind (section 5.4.1)."""
    if not is_delivery(input, core.RequestVote):
        return False
    request = input.message
    log = before.server.log
    after = step.state.server
    is_behind = (request.last_log_term, request.last_log_index) < (log.last_term, log.last_index)
    return is_behind and request.term == after.current_term and after.voted_for is None


def learner_steps_down(before: ModelNode, _: Any, step: Any) -> bool:
    """Return whether a leader that is a learner commits an entry, and becomes a follower."""
    was = before.server
    members = was.log.configuration_at(was.log.last_index)
    is_learner = members is not None and was.id in members.learners
    commits = step.state.server.commit_index > was.commit_index and step.state.server.current_term == was.current_term
    return is_learner and is_leader(before) and commits and not is_leader(step.state)


def installs_snapshot(before: ModelNode, input: Any, step: Any) -> bool:
    return is_delivery(input, core.InstallSnapshot) and step.state.server.log.snapshot != before.server.log.snapshot


def appends_before_snapshot(before: ModelNode, input: Any, _: Any) -> bool:
    """Return whether AppendEntries begins before the end of the receiver's snapshot."""
    server = before.server
    return (
        is_delivery(input, core.AppendEntries)
        and input.message.term == server.current_term
        and input.message.prev_log_index < server.log.snapshot.last_included_index
    )


def has_command(entries: core.Entries) -> bool:
    return any(entry.command is not None for entry in entries)


LEADER_IS_ELECTED = reachable("A leader is elected", lambda _: True, is_leader, "process")

COMMITTED_SOMEWHERE = {
    "An entry is committed everywhere": reachable("An entry is committed", lambda _: True, bool, "process", applied),
    "A write is committed everywhere": reachable(
        "A write is committed", lambda bounds: bounds.writes >= 1, has_command, "process", applied
    ),
}
"""The situations that a design must reach instead, if it waives the one that is their key."""

REACHABILITY = (
    LEADER_IS_ELECTED,
    reachable(
        "An entry is committed everywhere", lambda _: True, lambda logs, _: all(logs), "cluster", applied, nothing
    ),
    reachable(
        "A write is committed everywhere",
        lambda bounds: bounds.writes >= 1,
        lambda logs, _: all(map(has_command, logs)),
        "cluster",
        applied,
        nothing,
    ),
    reachable(
        "Leaders of two terms",
        lambda bounds: bounds.terms >= 2 and (bounds.servers > 1 or bounds.crashes > 0),
        lambda _, elected: len({term for term, _ in elected}) >= 2,
        "cluster",
        nothing,
        attrgetter("elected"),
    ),
    reachable(
        "A conflicting suffix is truncated",
        lambda bounds: bounds.terms >= 2 and bounds.servers >= 3,
        lambda before, _, step: log_of(step.state)[: len(log_of(before))] != log_of(before),
    ),
    reachable(
        "A vote is refused for a stale log", lambda bounds: bounds.terms >= 2 and bounds.servers >= 2, refuses_stale_log
    ),
    reachable(
        "Several entries arrive in one message",
        may_batch,
        lambda before, input, step: (
            is_delivery(input, core.AppendEntries)
            and step.state.server.log.last_index >= before.server.log.last_index + 2
        ),
    ),
    reachable(
        "A server restarts after a vote",
        lambda bounds: bounds.crashes >= 1,
        lambda before, input, _: isinstance(input, Crash) and before.server.voted_for is not None,
    ),
    reachable(
        "A linearizable read is answered",  # after a write was acknowledged
        lambda bounds: bounds.reads >= 1,
        lambda _, reads: any(read.answered_from is not None and read.committed_before > 0 for read in reads),
        "cluster",
        nothing,
        attrgetter("reads"),
    ),
    reachable(
        "A forwarded write is appended",
        lambda bounds: bounds.forwarding and bounds.writes >= 1 and bounds.servers >= 2,
        lambda before, input, step: (
            is_delivery(input, core.ForwardedRequest)
            and step.state.server.log.last_index > before.server.log.last_index
        ),
    ),
    reachable(
        "A follower answers a linearizable read",
        lambda bounds: bounds.forwarding and bounds.reads >= 1 and bounds.servers >= 2,
        lambda before, _, step: (
            before.server.role is core.Role.FOLLOWER
            and any(isinstance(output, core.ReadReady) for output in step.outputs)
        ),
    ),
    reachable(
        "A leader sends heartbeats",
        lambda bounds: bounds.heartbeats >= 1,
        lambda _, input, step: isinstance(input, core.HeartbeatTimeout) and is_leader(step.state),
    ),
    reachable("A snapshot is installed", may_install_snapshots, installs_snapshot),
    reachable(
        "A suffix survives an installed snapshot",
        may_keep_suffix,
        lambda before, input, step: installs_snapshot(before, input, step) and step.state.server.log.entries != (),
    ),
    reachable(
        "AppendEntries reaches back behind a snapshot",
        # This takes repeated messages, or several messages in flight at the same time.
        lambda bounds: bounds.compactions >= 1 and bounds.servers >= 2 and bounds.network is Network.DUPLICATING,
        appends_before_snapshot,
    ),
    reachable(
        "An election is started for the leader",
        lambda bounds: bounds.transfers >= 1 and bounds.servers >= 2 and bounds.terms >= 2,
        lambda _, input, step: is_delivery(input, core.TimeoutNow) and step.state.server.role is not core.Role.FOLLOWER,
    ),
    reachable(
        "A leader steps down",
        lambda bounds: bounds.quorum_timeouts >= 1,
        lambda before, input, step: (
            isinstance(input, core.CheckQuorum) and is_leader(before) and step.state.server.role is core.Role.FOLLOWER
        ),
    ),
)


def reachability_of_changes(servers: int) -> tuple[ReachabilityProperty, ...]:
    """Return reachability properties of membership changes; the initial members are 0 to `servers` - 1."""

    def joined(configuration: core.Configuration) -> bool:
        return max(configuration.voters) >= servers

    return (
        reachable(
            "A server joins, and its vote decides an election",
            lambda bounds: (
                bounds.changes >= (2 if bounds.promotions_only else 1) and bounds.spares >= 1 and bounds.terms >= 2
            ),
            lambda before, input, step: (
                is_delivery(input, core.RequestVoteResponse)
                and input.sender >= servers
                and is_leader(step.state)
                and not is_leader(before)
            ),
        ),
        reachable(
            LEADER_REMOVES_ITSELF,
            lambda bounds: bounds.changes >= 1 and bounds.servers >= 2 and not bounds.promotions_only,
            lambda before, _, step: (
                is_leader(before)
                and any(
                    entry.configuration and before.server.id in entry.configuration.removed
                    for entry in applied(step.state)
                )
            ),
        ),
        reachable(
            "A learner leads, commits and steps down",
            # A term each for the promotion, for a leader that lacks it, for the refused candidate, and for the learner.
            lambda bounds: bounds.promotions_only and bounds.changes >= 2 and bounds.servers >= 3 and bounds.terms >= 4,
            learner_steps_down,
        ),
        reachable(
            "Joint consensus ends",
            lambda bounds: bounds.joint and bounds.all_servers >= 2,
            lambda before, input, step: (
                isinstance(input, core.HeartbeatTimeout) and len(log_of(step.state)) > len(log_of(before))
            ),
        ),
        reachable(
            "A server is replaced",
            lambda bounds: (
                bounds.changes >= 2 and bounds.spares >= 1 and bounds.servers >= 2 and not bounds.promotions_only
            ),
            lambda _, entries: any(
                entry.configuration and entry.configuration.removed and joined(entry.configuration) for entry in entries
            ),
            "cluster",
            nothing,
            entries_committed,
        ),
    )


ESSENTIAL_SITUATIONS = [situation.property.name for situation in (LEADER_IS_ELECTED, *COMMITTED_SOMEWHERE.values())]
"""The names of the situations that no design may waive."""

SITUATIONS = [
    *ESSENTIAL_SITUATIONS,
    *(situation.property.name for situation in (*REACHABILITY, *reachability_of_changes(servers=1))),
]
"""The names of all situations."""


def situations(bounds: Bounds, design: Description, waived: Collection[str]) -> list[Property]:
    """Return the situations that a check of a design must reach within the bounds, apart from the `waived` ones."""
    expected = [
        *REACHABILITY,
        *(() if design.has_own_members else reachability_of_changes(bounds.servers)),  # they read the log
        *(weaker for name, weaker in COMMITTED_SOMEWHERE.items() if name in waived),
    ]
    numbers = without_features(bounds.with_numbers(), design.omits)
    return [checked for checked, is_possible in expected if is_possible(numbers) and checked.name not in waived]
