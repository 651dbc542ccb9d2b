"""Membership decisions, as pure functions: which role each member has, and which changes may be proposed.

Roles are recorded only in the core's configuration. Names, ids and URLs are stored in the replica, and are updated by
the same log entries as the roles. A `MembershipView` combines both sources.

Every change is a compare-and-swap: it names the membership view that it is based on, and the leader appends it only if
that view is still current (`is_current`). As a result, concurrent operators cannot combine two changes that are only
safe separately, and a delayed request cannot undo a later request.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import Configuration, JointChange, Log, MalformedInputError, Membership, Role, ServerState
from raftserver.node.errors import Reason, RequestRefusedError
from raftserver.node.records import Member, MemberChange, VotersChange, decode_member_change
from raftserver.node.replica import Replica
from raftspec.quorum import majority

MAX_READ_ELECTION_TIMEOUTS = 2
"""For how many election timeouts a learner's test read may run if it is to count as caught up: one per round trip."""


class MembershipView(NamedTuple):
    """The cluster's membership as the server `me` knows it, which may be stale.

    - `configuration`: the last configuration that the server has applied, which is therefore committed
    - `members`: the member records, by number. Until a new server has applied its own addition, it uses the list that
      it received when it joined
    - `pending`: the members in later log entries. These changes may never be committed
    """

    me: int
    configuration: Configuration
    members: Mapping[int, Member]
    pending: tuple[Member, ...] = ()

    @property
    def is_joining(self) -> bool:
        return self.me not in self.configuration.members | self.configuration.removed

    def listed(self) -> tuple[Member, ...]:
        """Return the members for clients, ordered by id. Here, `is_learner` is the role in the configuration."""
        members = sorted(self.members.values(), key=lambda member: member.id)
        if self.is_joining:
            return tuple(members)  # as listed by the server that has admitted this one
        voters = self.configuration.all_voters
        return tuple(replace(member, is_learner=member.number not in voters) for member in members)

    def find(self, member: int | str) -> Member:
        """Return the member with the given id or name. Raises RequestRefusedError unless exactly one member matches."""
        found = [candidate for candidate in self.members.values() if member in (candidate.id, candidate.name)]
        if member and len(found) == 1:
            return found[0]
        hint = f", but {len(found)} members have that name: pass the id instead" if member and found else ""
        raise RequestRefusedError(Reason.UNKNOWN_MEMBER, f"{member!r}{hint}")

    def contacts(self) -> dict[int, Member]:
        """Return the servers that Raft may need to reach, each with all its possible URLs, committed URLs first.

        Pending changes only add to these: a server whose removal is not committed may be the next leader.
        """
        contacts = dict(self.members)
        for member in self.pending:
            known = contacts.get(member.number, member)
            contacts[member.number] = replace(known, peer_urls=tuple(dict.fromkeys(known.peer_urls + member.peer_urls)))
        return contacts


def membership_view_of(
    me: int, first: Iterable[Member], configuration: Configuration, replica: Replica, log: Log
) -> MembershipView:
    """Return the membership view of a server whose data directory was created with the members `first`.

    `configuration` is the configuration as of the last entry that `replica` has applied.
    """
    pending = []
    for index in log.changes:
        if index > replica.applied_index:
            with suppress(MalformedInputError):  # the replica will skip it, too
                pending.append(decode_member_change(log.entry_at(index).command or b"").member)
    known = {member.number: member for member in first}
    view = MembershipView(me, configuration, known, tuple(pending))
    if view.is_joining:
        return view  # the applied changes are older than its admission
    known = known | replica.members
    return view._replace(members={number: known[number] for number in sorted(configuration.members & known.keys())})


# Changes. These functions raise RequestRefusedError if the change is refused.


class Proposal(NamedTuple):
    """A proposed change: a member's new record and role. The core ignores a request to make a voter a learner."""

    member: Member
    to: Membership


def addition(
    view: MembershipView, id: int, peer_urls: tuple[str, ...], remains_learner: bool, max_learners: int
) -> Proposal:
    """Add a member under a number that was never used.

    The member starts as a learner, so that a slow or misconfigured server does not count toward quorums (thesis 4.2.1).
    Unless `remains_learner` is set, the member later requests its own promotion.
    """
    require_unused(view, peer_urls, id)
    if remains_learner and sum(member.is_learner for member in view.members.values()) >= max_learners:
        raise RequestRefusedError(Reason.TOO_MANY_LEARNERS)
    number = 1 + max(view.configuration.members | view.configuration.removed)
    return Proposal(Member(number, id, "", peer_urls, remains_learner), Membership.LEARNER)


def removal(view: MembershipView, id: int | str) -> Proposal:
    member = view.find(id)
    if view.configuration.voters == {member.number}:
        raise RequestRefusedError(
            Reason.TOO_FEW_STARTED, f"{described(member)} is the only voter, so none would remain"
        )
    return Proposal(member, Membership.REMOVED)


def update(view: MembershipView, id: int | str, peer_urls: tuple[str, ...]) -> Proposal:
    require_unused(view, peer_urls, id)
    return Proposal(replace(view.find(id), peer_urls=peer_urls), Membership.LEARNER)


def naming(view: MembershipView, id: int, name: str) -> Proposal:
    """Publish the name of a new member. As in etcd, a member with a name counts as started."""
    return Proposal(replace(view.find(id), name=name), Membership.LEARNER)


def move(view: MembershipView, id: int, peer_urls: tuple[str, ...]) -> Proposal:
    """Publish a member's current URLs. They may still be listed for another member that has moved away from them."""
    return Proposal(replace(view.find(id), peer_urls=peer_urls), Membership.LEARNER)


def promotion(view: MembershipView, id: int | str, read_s: float | None, election_timeout_s: float) -> Proposal:
    """Make a learner a voter if it has caught up.

    `read_s` is how long a linearizable read just took on the learner, or None if the read failed. That read serves as
    the last catch-up round of thesis 4.2.1, because it ends when the learner has all entries that were committed at its
    start. Unlike a match index, it also shows that the learner is alive, and any server can request it.
    """
    member = view.find(id)
    if member.number in view.configuration.voters:
        raise RequestRefusedError(Reason.NOT_A_LEARNER)
    if not member.name or read_s is None or read_s > MAX_READ_ELECTION_TIMEOUTS * election_timeout_s:
        raise RequestRefusedError(Reason.LEARNER_BEHIND)
    return Proposal(replace(member, is_learner=False), Membership.VOTER)


def joint_change(
    view: MembershipView,
    reads_s: Mapping[int | str, float | None],
    removed: Collection[int | str],
    election_timeout_s: float,
) -> JointChange:
    """Promote learners and remove voters at once. `reads_s` has the `read_s` of each learner: see `promotion`."""
    promoted = (promotion(view, id, read_s, election_timeout_s).member for id, read_s in reads_s.items())
    change = JointChange(
        frozenset(member.number for member in promoted), frozenset(view.find(id).number for id in removed)
    )
    if not change.removed <= view.configuration.voters:
        raise RequestRefusedError(Reason.NOT_A_VOTER, "use remove_member for a learner")
    if change.removed == view.configuration.voters and not change.added:
        raise RequestRefusedError(Reason.TOO_FEW_STARTED, "the change removes every voter, and promotes no learner")
    return change


def require_unused(view: MembershipView, peer_urls: tuple[str, ...], id: int | str) -> None:
    others = [member for member in view.members.values() if id not in (member.id, member.name)]
    if any(set(member.peer_urls) & set(peer_urls) for member in others):
        raise RequestRefusedError(Reason.URL_IN_USE)


def require_quorum_after(view: MembershipView, proposal: Proposal | JointChange, connected: Collection[int]) -> None:
    """Refuse a change that could cost the quorum, as etcd's --strict-reconfig-check does.

    `connected` contains the numbers of this server and of the servers that it hears from.
    """
    voters = view.configuration.voters
    if isinstance(proposal, JointChange):
        require_connected(view, (voters | proposal.added) - proposal.removed, connected)
        return
    number = proposal.member.number
    if proposal.to is Membership.REMOVED and number in voters:
        require_connected(view, voters - {number}, connected)
    future_voters = [member for member in view.members.values() if not member.is_learner]
    # One that remains a learner changes no quorum. It is how a failed server is replaced by joint consensus.
    if number not in view.members and not proposal.member.is_learner and len(future_voters) > 1:
        needed = majority(len(future_voters) + 1)
        unstarted = [member for member in future_voters if not member.name]
        if len(future_voters) - len(unstarted) < needed:
            raise refusal_for(Reason.TOO_FEW_STARTED, unstarted, view)
        unreachable = [member for member in future_voters if member.number not in connected]
        if len(future_voters) - len(unreachable) < needed:
            raise refusal_for(Reason.TOO_FEW_CONNECTED, unreachable, view)


def require_connected(view: MembershipView, voters: frozenset[int], connected: Collection[int]) -> None:
    if len(voters.intersection(connected)) < majority(len(voters)):
        missing = voters.difference(connected)
        unreachable = [member for member in view.members.values() if member.number in missing]
        raise refusal_for(Reason.TOO_FEW_CONNECTED, unreachable, view)


def refusal_for(reason: Reason, absent: Iterable[Member], view: MembershipView) -> RequestRefusedError:
    """Return a refusal that names the members whose absence causes it."""
    voters = view.configuration.voters
    names = (described(member) + ("" if member.number in voters else " (a future voter)") for member in absent)
    return RequestRefusedError(reason, f"first start or remove {', '.join(names)}")


def described(member: Member) -> str:
    return member.name or f"the never started member {member.id:x} at {','.join(member.peer_urls)}"


# The leader


def is_current(change: MemberChange | VotersChange, replica: Replica, log: Log) -> bool:
    """Return whether a change was decided on the latest membership view in a log."""
    is_applied = max(log.changes, default=log.snapshot.last_included_index) <= replica.applied_index
    return is_applied and change.last_change == replica.last_change


def lagging_learner_progress(view: MembershipView, before: ServerState, now: ServerState) -> list[range]:
    """Return the indexes of the entries received by each future voter that is more than an election timeout behind.

    `before` and `now` are the leader's states, at least an election timeout apart. A learner that needs a snapshot is
    ignored, because throttling writes would not help it.
    """
    return [
        range(earlier + 1, later + 1)
        for number, (earlier, later) in enumerate(zip(before.match_index, now.match_index, strict=False))
        if number in view.configuration.learners & view.members.keys() and not view.members[number].is_learner
        if now.log.snapshot.last_included_index <= earlier <= later < before.commit_index
    ]


def needless_guests(
    raft: Raft, state: ServerState, guests: Collection[int], has_answered: Callable[[int], bool]
) -> list[int]:
    """Return the guests to forget now that there is a leader: all but the leader, and voters that its quorum needs."""
    needless = set(guests) - {state.leader_id}
    if state.role is Role.LEADER:
        others = (peer for peer in raft.peers(state) if peer not in needless)
        answering = [peer for peer in others if state.match_index[peer] and has_answered(peer)]
        if not raft.is_quorum(state, {state.id, *answering}):
            needless -= raft.configuration(state).all_voters
    return sorted(needless)
