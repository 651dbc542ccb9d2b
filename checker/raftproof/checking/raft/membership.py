"""Configurations and membership changes, computed without the rules under test, so that they can judge those rules."""

from collections.abc import Callable, Iterable
from functools import cache
from itertools import product

from raftimpl.core import types as core
from raftimpl.description import Description
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.state_machine import whole
from raftspec.quorum import majority

KINDS_OF_CHANGE = (core.Membership.VOTER, core.Membership.REMOVED, core.Membership.LEARNER)

LEADER_REMOVES_ITSELF = "A leader removes itself"
"""The situation that a design waives if its leader refuses that change."""


def members_in(entries: core.Entries, bounds: Bounds) -> core.Configuration:
    """Return the last configuration in a whole log, or else the initial one, without using the rules under test."""
    for entry in reversed(entries):
        if entry.configuration:
            return entry.configuration
    return core.Configuration(frozenset(range(bounds.servers)))


def members_rule(bounds: Bounds, design: Description) -> Callable[[core.ServerState], core.Configuration]:
    """Return the function that tells a server's members. Only a design that keeps them outside the log is asked."""
    if design.has_own_members:
        return bounds.raft(design).configuration
    return lambda server: members_in(whole(server.log), bounds)


def has_majorities(servers: Iterable[int | None], members: core.Configuration) -> bool:
    """Return whether `servers` include a majority of each set of voters, without using the rules under test."""
    agreeing = set(servers)
    return all(
        len(agreeing & voters) >= majority(len(voters)) for voters in (members.voters, members.outgoing) if voters
    )


def joint_changes_within(bounds: Bounds) -> Iterable[core.JointChange]:
    if not bounds.replacements_only:
        return joint_changes(bounds.all_servers)
    pairs = product(range(bounds.servers, bounds.all_servers), range(bounds.servers))
    return (core.JointChange(added=frozenset({spare}), removed=frozenset({voter})) for spare, voter in pairs)


@cache
def joint_changes(servers: int) -> tuple[core.JointChange, ...]:
    """Return all requests that add or remove at least two of these servers."""
    changes = (
        core.JointChange(*(frozenset(pid for pid, kind in enumerate(kinds) if kind == wanted) for wanted in "+-"))
        for kinds in product("+-=", repeat=servers)
    )
    return tuple(change for change in changes if len(change.added | change.removed) >= 2)


def changed(members: core.Configuration, change: core.Change | core.JointChange) -> core.Configuration:
    """Return the configuration that a change requests. A server can only move from learner to voter to removed."""
    if isinstance(change, core.JointChange):
        new = (members.voters | change.added) - change.removed - members.removed
        return core.Configuration(new, members.learners - new, members.removed, outgoing=members.voters)

    def with_server(servers: frozenset[int], kind: core.Membership) -> frozenset[int]:
        return servers | {change.server} if change.to is kind else servers

    removed = with_server(members.removed, core.Membership.REMOVED)
    voters = with_server(members.voters, core.Membership.VOTER) - removed
    learners = with_server(members.learners, core.Membership.LEARNER) - removed - voters
    return core.Configuration(voters, learners, removed)


def why_impossible(members: core.Configuration, change: core.Change | core.JointChange) -> str | None:
    """Return why a leader must always refuse a change, or None if the change can be valid.

    A change that merely comes too early is not judged here. The refinement check reports it as a deviation, and the
    checker then searches for the harm that it does.
    """
    if isinstance(change, core.JointChange):
        revives = bool(change.added & members.removed)
    elif change.to is core.Membership.REMOVED and change.server not in members.members | members.removed:
        return "removes a server that never joined"
    else:
        revives = change.to is not core.Membership.REMOVED and change.server in members.removed
    if revives:
        return "adds a removed server again"
    return None if changed(members, change).voters else "leaves no voter"
