"""Compute the configuration that results from a membership change (section 6; thesis, chapter 4).

`Raft` decides when a change may happen. A server only moves forward, from learner to voter to removed, so a retried
request cannot undo a later one. The id of a new server must not exceed `greatest_id`. The functions return None if the
change is not possible.
"""

from raftimpl.core.types import Change, Configuration, JointChange, Membership


def after_single_change(members: Configuration, change: Change, greatest_id: int) -> Configuration | None:
    """Add, promote or remove one server, so that every old majority overlaps every new majority (thesis 4.1).

    A change that leaves the configuration as it is still succeeds, because the command in the same log entry may update
    other data, such as the server's address.
    """
    server = frozenset((change.server,))
    if change.to is Membership.REMOVED:
        changed = Configuration(members.voters - server, members.learners - server, members.removed | server)
        return changed if changed.voters and server <= members.members | members.removed else None
    if server <= members.removed or not 0 <= change.server <= greatest_id:
        return None
    if change.to is Membership.VOTER:
        return Configuration(members.voters | server, members.learners - server, members.removed)
    return Configuration(members.voters, members.learners | (server - members.voters), members.removed)


def entering_joint(members: Configuration, change: JointChange, greatest_id: int) -> Configuration | None:
    """Return the joint configuration C_old,new, in which both the old and the new voters must agree (section 6)."""
    voters = (members.voters | change.added) - change.removed
    may_join = all(0 <= server <= greatest_id and server not in members.removed for server in voters - members.voters)
    if not (may_join and voters and voters != members.voters):
        return None
    return Configuration(voters, members.learners - voters, members.removed, outgoing=members.voters)


def leaving_joint(members: Configuration) -> Configuration:
    """Return C_new, in which the new voters decide alone and all other old voters are removed (section 6)."""
    return Configuration(members.voters, members.learners, members.removed | (members.all_voters - members.voters))
