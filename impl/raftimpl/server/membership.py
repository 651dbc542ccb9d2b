"""The decisions of a server about members, as pure functions: their roles, and the changes that may be proposed.

The core's configuration is the only record of roles. Names, ids and URLs are in the state machine, and change in the
same log entries. A `Roster` joins the two.

Every change is a compare-and-swap: it names the roster on which it was decided, and the leader appends it only if that
is still the latest one (`is_current`). So concurrent operators cannot combine two changes that are only safe alone, and
a delayed request cannot undo a later one.
"""

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from raftimpl.core.types import Configuration, Log, MalformedInputError, Membership, ServerState
from raftimpl.store import errors
from raftimpl.store.machine import Machine, decode_member_change
from raftimpl.store.requests import Member, MemberChange
from raftspec.quorum import majority

MAX_READ_ELECTION_TIMEOUTS = 2
"""Time for the read by which a learner shows that it has caught up: an election timeout for each round trip."""


class Roster(NamedTuple):
    """The members, as the server `me` knows them. Its knowledge may be old.

    - `configuration`: the last one that it has applied, so a committed one
    - `members`: their data by number. A new server that has not applied its own addition has the list of its admission
    - `pending`: the members in later entries of its log. These changes may never be committed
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
        return tuple(replace(member, is_learner=member.number not in self.configuration.voters) for member in members)

    def with_id(self, id: int) -> Member:
        """Return a member. Raises RequestError if there is none with this id."""
        for member in self.members.values():
            if member.id == id:
                return member
        raise errors.member_not_found()

    def contacts(self) -> dict[int, Member]:
        """Return the servers that Raft may need, with all URLs at which they may be, the committed ones first.

        Pending changes only add to these: a server whose removal is not committed may be the next leader.
        """
        contacts = dict(self.members)
        for member in self.pending:
            known = contacts.get(member.number, member)
            contacts[member.number] = replace(known, peer_urls=tuple(dict.fromkeys(known.peer_urls + member.peer_urls)))
        return contacts


def roster_of(me: int, first: Iterable[Member], configuration: Configuration, machine: Machine, log: Log) -> Roster:
    """Return the roster of a server whose data folder was created with the members `first`.

    `configuration` is that after the last entry that `machine` has applied.
    """
    pending = []
    for index in log.changes:
        if index > machine.applied_index:
            with suppress(MalformedInputError):  # the state machine will skip it, too
                pending.append(decode_member_change(log.entry_at(index).command or b"").member)
    known = {member.number: member for member in first}
    roster = Roster(me, configuration, known, tuple(pending))
    if roster.is_joining:
        return roster  # the applied changes are older than its admission
    known = known | machine.members
    return roster._replace(members={number: known[number] for number in sorted(configuration.members & known.keys())})


# Changes. These functions raise RequestError, with etcd's texts, if the change is refused.


class Proposal(NamedTuple):
    """A change: the data of a member afterwards, and its new role. The core keeps a voter that is made a learner."""

    member: Member
    to: Membership


def addition(roster: Roster, id: int, peer_urls: tuple[str, ...], remains_learner: bool) -> Proposal:
    """Add a member under a number that was never used.

    It is a learner at first, so that a slow or misconfigured server does not count for quorums (thesis 4.2.1). Unless
    it `remains_learner`, it requests its own promotion.
    """
    require_unused(roster, peer_urls, id)
    if remains_learner and any(member.is_learner for member in roster.members.values()):
        raise errors.too_many_learners()
    number = 1 + max(roster.configuration.members | roster.configuration.removed)
    return Proposal(Member(number, id, "", peer_urls, remains_learner), Membership.LEARNER)


def removal(roster: Roster, id: int) -> Proposal:
    member = roster.with_id(id)
    if roster.configuration.voters == {member.number}:
        raise errors.not_enough_started()
    return Proposal(member, Membership.REMOVED)


def update(roster: Roster, id: int, peer_urls: tuple[str, ...]) -> Proposal:
    require_unused(roster, peer_urls, id)
    return Proposal(replace(roster.with_id(id), peer_urls=peer_urls), Membership.LEARNER)


def naming(roster: Roster, id: int, name: str) -> Proposal:
    """Publish the name of a new member. As in etcd, a member with a name counts as started."""
    return Proposal(replace(roster.with_id(id), name=name), Membership.LEARNER)


def promotion(roster: Roster, id: int, read_s: float | None, election_timeout_s: float) -> Proposal:
    """Make a learner a voter if it has caught up.

    `read_s` is the time that it has just needed for a linearizable read; None if that failed. Such a read is the last
    round of thesis 4.2.1: it ends when the learner has all entries that were committed at its start. Unlike a match
    index, it also shows that the learner is alive, and any server can ask for it.
    """
    member = roster.with_id(id)
    if member.number in roster.configuration.voters:
        raise errors.member_not_learner()
    if not member.name or read_s is None or read_s > MAX_READ_ELECTION_TIMEOUTS * election_timeout_s:
        raise errors.learner_not_ready()
    return Proposal(replace(member, is_learner=False), Membership.VOTER)


def require_unused(roster: Roster, peer_urls: tuple[str, ...], id: int) -> None:
    if any(set(member.peer_urls) & set(peer_urls) for member in roster.members.values() if member.id != id):
        raise errors.peer_url_exists()


def require_quorum_after(roster: Roster, proposal: Proposal, connected: Collection[int]) -> None:
    """Refuse a change that could cost the quorum, as etcd's --strict-reconfig-check does.

    `connected` are the numbers of the servers that this one hears, and its own.
    """
    number = proposal.member.number
    if proposal.to is Membership.REMOVED and number in roster.configuration.voters:
        left = roster.configuration.voters - {number}
        if len(left.intersection(connected)) < majority(len(left)):
            raise errors.unhealthy()
    future_voters = [member for member in roster.members.values() if not member.is_learner]
    if number not in roster.members and len(future_voters) > 1:
        needed = majority(len(future_voters) + 1)
        if not proposal.member.is_learner and sum(bool(member.name) for member in future_voters) < needed:
            raise errors.not_enough_started()
        if sum(member.number in connected for member in future_voters) < needed:
            raise errors.unhealthy()


# The leader


def is_current(change: MemberChange, machine: Machine, log: Log) -> bool:
    """Return whether a change was decided on the latest roster in a log."""
    is_applied = max(log.changes, default=log.snapshot.last_included_index) <= machine.applied_index
    return is_applied and change.last_change == machine.last_change


def outruns_joiner(roster: Roster, before: ServerState, now: ServerState) -> bool:
    """Return whether a future voter receives entries, but is more than an election timeout behind.

    `before` and `now` are states of the leader, that time apart. The leader must then append fewer entries: under
    steady writes, a distant learner would never catch up.
    """
    return any(
        earlier < later < before.commit_index
        for number, (earlier, later) in enumerate(zip(before.match_index, now.match_index, strict=False))
        if number in roster.configuration.learners & roster.members.keys() and not roster.members[number].is_learner
    )
