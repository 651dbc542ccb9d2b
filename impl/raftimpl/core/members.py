"""The configuration after a membership change (section 6; thesis, chapter 4). `Raft` decides when to change it.

Servers only move from learner to voter to removed, so that a repeated request has no effect. A new server has an id up
to `greatest_id`. The result is None if a change is not possible.
"""

from raftimpl.core.types import Change, Configuration, JointChange, Membership


def after_single_change(members: Configuration, change: Change, greatest_id: int) -> Configuration | None:
    """Change one server, so that any old majority shares a server with any new one (thesis 4.1).

    The configuration may stay the same: the command of its entry may change other data, such as an address.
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
    """Return C_old,new of section 6: both the old voters and the new ones decide."""
    voters = (members.voters | change.added) - change.removed
    may_join = all(0 <= server <= greatest_id and server not in members.removed for server in voters - members.voters)
    if not (may_join and voters and voters != members.voters):
        return None
    return Configuration(voters, members.learners - voters, members.removed, outgoing=members.voters)


def leaving_joint(members: Configuration) -> Configuration:
    """Return C_new of section 6: the new voters decide alone, and the other old ones are removed."""
    return Configuration(members.voters, members.learners, members.removed | (members.all_voters - members.voters))
